//! What `runtime/driver` does, in this world: it hands the machine what arrives and carries out
//! what it asks (`tests/driver/process.rs`). The mutants that lie in the driver's place are here as
//! well.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{Call, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::store::{Batch, Change, Load, LoadId};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_proto::board::{Answer, LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_wire::peer::Message;

use crate::mutant::Mutant;
use crate::network::{Arrival, End};
use crate::node::Power;
use crate::process::{Output, frame_of};
use crate::store::GROUP_BATCHES_MAX;
use crate::world::{Happening, World};

/// The types of frames that begin a link; the second is a signature.
const HELLO: u8 = 0x10;
const HELLO_ACK: u8 = 0x11;
/// The type of frames that tell a key, with the signature of whoever drew it.
const REKEY: u8 = 0x1a;
/// A read of the store takes this long.
const LOAD_TIME: (Duration, Duration) = (Duration::from_micros(20), Duration::from_micros(400));
/// A request that is repeated comes after this.
const REPEATED_AFTER: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(8));

impl World {
    /// Carries out everything the machine has asked for.
    pub fn carry_out(&mut self, index: usize) {
        loop {
            let Some(running) = &mut self.nodes[index].running else {
                return;
            };
            let Some(output) = running.process.poll() else {
                break;
            };
            match output {
                Output::Store(id, batch) => {
                    if self.verbose {
                        tell_changes(self.now, index, &batch);
                    }
                    running.batches.push_back((id, batch));
                    self.commit(index);
                }
                Output::Load(id, load) => {
                    let wait = self.dice.duration(LOAD_TIME);
                    let life = self.life_of(index);
                    self.schedule(wait, Happening::Loaded(index, life, id, load));
                }
                Output::Link(command) => self.link(index, command),
                Output::Transmit(transmit) => self.transmit(index, transmit),
                Output::Keyring(kept) => self.keep_keyring(index, kept),
                Output::Answer(answer) => self.answered(index, answer),
                Output::Relayed(relayed) => {
                    let now = self.clock_of(index);
                    let running = self.nodes[index].running.as_mut().expect("it runs");
                    let (board, answer) = (&mut running.process.board, relayed.request);
                    board.handle_relayed(now, relayed.token, Some(answer));
                }
                Output::Event(Event::OwnerChanged(owner)) => self.password_taken(index, &owner),
                Output::Event(event) => self.event(index, event),
                Output::Program(program) => running.program = program,
                // Only methods are defined here; `proto/duty` has a world of its own.
                Output::Due(occasion) => panic!("{occasion:?} is due"),
            }
        }
        let Some(running) = &mut self.nodes[index].running else {
            return;
        };
        let due = running.process.board.poll_timeout();
        if due != running.due || running.wake.is_none() {
            running.due = due;
            let lag = self.faults.timer_lag;
            running.wake = due.map(|due| due.max(self.now) + self.dice.duration(lag));
        }
    }

    /// Starts the next group, unless one is on its way.
    fn commit(&mut self, index: usize) {
        let mutant = self.mutant;
        let wall = self.clock_of(index).wall.0;
        let node = &mut self.nodes[index];
        let Some(running) = &mut node.running else {
            return;
        };
        let Ok(store) = &mut node.store else {
            return;
        };
        if store.is_busy() || running.batches.is_empty() {
            return;
        }
        let count = running.batches.len().min(GROUP_BATCHES_MAX);
        let mut group: Vec<_> = running.batches.drain(..count).collect();
        if mutant == Mutant::WallClock {
            for (_, batch) in &mut group {
                restamp_batch(batch, |version| node.lies.restamp(version, wall));
            }
        }
        let disk = &mut node.card.disk;
        let company = match group.iter().all(|(_, batch)| batch.patient) {
            true => self.dice.duration((Duration::ZERO, limit::COMMIT_WAIT_MAX)),
            false => Duration::ZERO,
        };
        store.begin(disk, group);
        let wait = company + self.dice.duration(self.faults.flush) + disk.slowness;
        disk.fails_next_flush = self.dice.chance(self.faults.flush_error);
        let life = node.life;
        self.schedule(wait, Happening::Flushed(index, life));
    }

    /// The group under way is flushed: it is answered, and the next one starts.
    pub fn flushed(&mut self, index: usize, life: u64) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        if node.life != life || node.running.is_none() {
            return;
        }
        let Ok(store) = &mut node.store else {
            return;
        };
        let answers = store.finish(&mut node.card.disk, &mut self.dice);
        if store.fell_back {
            self.stop(index, Power::On);
            self.start(index);
            return;
        }
        for (id, result) in answers {
            self.note(id.0 << 1 | u64::from(result.is_ok()));
            let Some(running) = &mut self.nodes[index].running else {
                return;
            };
            for transmit in running.process.stored(id, result.is_ok()) {
                self.transmit(index, transmit);
            }
            if let Some(running) = &mut self.nodes[index].running {
                running.process.board.handle_stored(now, id, result);
            }
            self.touched(index);
        }
        self.commit(index);
    }

    pub fn loaded(&mut self, index: usize, life: u64, id: LoadId, load: &Load) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        let (true, Some(running)) = (node.life == life, &mut node.running) else {
            return;
        };
        let result = match &node.store {
            Ok(store) => store.load(&node.card.disk, load),
            Err(error) => Err(error.clone()),
        };
        if node.card.disk.is_unreadable.get() {
            self.stop(index, Power::On);
            self.start(index);
            return;
        }
        let sum = id.0 << 1 | u64::from(result.is_ok());
        running.process.board.handle_loaded(now, id, result);
        self.note(sum);
        self.touched(index);
    }

    fn link(&mut self, index: usize, command: LinkCommand) {
        match command {
            LinkCommand::Open(id, to) => self.open(index, id, to),
            LinkCommand::Close(id) => {
                let running = self.nodes[index].running.as_mut();
                if let Some((stream, side)) = running.and_then(|r| r.process.links.remove(&id)) {
                    self.send_stream((stream, 1 - side), LinkEvent::Closed);
                }
            }
        }
    }

    /// Connecting: answered after a round trip, refused at once by a system without the process,
    /// or met by silence.
    fn open(&mut self, index: usize, link: LinkId, to: SocketAddr) {
        let here = End {
            node: index,
            life: self.life_of(index),
            link,
        };
        let target = self.at(&to).filter(|to| {
            let cut = self.network.is_cut(index, *to) || self.network.is_cut(*to, index);
            self.nodes[*to].power == Power::On && !cut
        });
        let way = self.dice.duration(self.faults.delay) + self.dice.duration(self.faults.delay);
        let Some(target) = target else {
            self.schedule(
                limit::LINK_OPEN_TIME_MAX,
                Happening::Link(here, LinkEvent::Closed),
            );
            return;
        };
        if !self.nodes[target].is_up() {
            self.schedule(way, Happening::Link(here, LinkEvent::Closed));
            return;
        }
        let there = End {
            node: target,
            life: self.life_of(target),
            link: self.draw_incoming(),
        };
        let stream = self.network.open([here, there]);
        let remote = self.nodes[index].endpoint;
        for (end, side) in [(here, 0), (there, 1)] {
            if let Some(running) = &mut self.nodes[end.node].running {
                running.process.links.insert(end.link, (stream, side));
            }
        }
        self.send_stream((stream, 1), LinkEvent::Accepted { remote });
        self.send_stream((stream, 0), LinkEvent::Opened);
    }

    /// Something reaches an end of a stream. Where the process is another one than the stream was
    /// made with, the system answers with a reset.
    pub fn stream_arrived(&mut self, arrival: Arrival) {
        let Arrival {
            stream,
            side,
            event,
            ..
        } = arrival;
        let end = self.network.end(stream, side);
        let node = &self.nodes[end.node];
        let known = match &node.running {
            Some(running) => node.life == end.life && running.process.links.contains_key(&end.link),
            None => false,
        };
        if !known {
            if node.power == Power::On && event != LinkEvent::Closed {
                self.send_stream((stream, 1 - side), LinkEvent::Closed);
            }
            return;
        }
        self.link_event(end, event);
    }

    pub fn link_event(&mut self, end: End, event: LinkEvent) {
        let now = self.clock_of(end.node);
        if self.nodes[end.node].life != end.life {
            return;
        }
        let mut hello = false;
        match &event {
            LinkEvent::Frame(frame) => {
                hello = [HELLO, HELLO_ACK].contains(&frame.kind);
                // Signatures differ each time.
                if ![HELLO_ACK, REKEY].contains(&frame.kind) {
                    self.note_bytes(&frame.payload);
                }
                self.record_frame(end, frame);
            }
            LinkEvent::Accepted { remote } => self.record_beginning(end, *remote),
            _ => {}
        }
        let Some(running) = &mut self.nodes[end.node].running else {
            return;
        };
        if event == LinkEvent::Closed {
            running.process.links.remove(&end.link);
        }
        running.process.board.handle_link(now, end.link, event);
        self.touched(end.node);
        if hello {
            self.may_die_in_hello(end.node);
        }
    }

    pub fn seal(&mut self, index: usize, transmit: &Transmit) -> Option<Bytes> {
        self.nodes[index]
            .running
            .as_mut()?
            .process
            .board
            .seal(transmit)
    }

    fn transmit(&mut self, index: usize, mut transmit: Transmit) {
        match transmit.to {
            Route::Datagram(to, _) => {
                if let Some(bytes) = self.seal(index, &transmit) {
                    self.send_datagram(index, to, &bytes);
                }
            }
            Route::Link(link) => {
                let running = self.nodes[index].running.as_ref();
                let Some((stream, side)) =
                    running.and_then(|r| r.process.links.get(&link).copied())
                else {
                    return;
                };
                if self.mutant == Mutant::QuorumSkipped
                    && self.forge(index, (stream, side), &transmit.bytes)
                {
                    return;
                }
                if self.mutant == Mutant::WallClock {
                    transmit.bytes = self.restamp_frame(index, transmit.bytes);
                }
                self.check_held(index, &transmit);
                if let Some(bytes) = self.seal(index, &transmit) {
                    let frame = frame_of(&bytes);
                    self.send_stream((stream, 1 - side), LinkEvent::Frame(frame));
                }
            }
        }
    }

    fn send_datagram(&mut self, index: usize, to: SocketAddr, bytes: &Bytes) {
        let Some(target) = self.at(&to).filter(|to| self.nodes[*to].is_up()) else {
            return;
        };
        let path = (index, target);
        let copies = self.network.datagram(&self.faults, &mut self.dice, path);
        let end = End {
            node: target,
            life: self.life_of(target),
            link: LinkId(0),
        };
        for wait in copies.into_iter().flatten() {
            let bytes = bytes.clone();
            self.schedule(wait, Happening::Datagram { to: end, bytes });
        }
    }

    fn answered(&mut self, index: usize, answer: Answer) {
        self.note(answer.call.0 << 1 | u64::from(answer.result.is_ok()));
        let running = self.nodes[index].running.as_mut().expect("it runs");
        let cluster = running.cluster;
        let Some(operation) = running.waiting.remove(&answer.call) else {
            self.keys_answered(index, answer.call, &answer.result);
            self.replies.push((answer.call, answer.result));
            return;
        };
        self.tell(|| format!("{index} answers {operation}: {:?}", answer.result));
        let now = self.now;
        if let Err(broken) = self.model.answer(operation, now, cluster, &answer.result) {
            panic!("{broken}");
        }
        // What one board has stamped by itself, others judge as soon as they are there, and it may
        // be read until then.
        if let Ok(Reply::Written { coverage, .. }) = &answer.result {
            self.wrote_alone |= coverage.degraded && coverage.acks == 1;
        }
        if self.wrote_alone {
            self.model.note_judged(self.true_wall_ms());
        }
        if let Some((key, version)) = self.model.removed(operation)
            && self.is_held_apart(cluster, &key, version)
        {
            self.model.note_held_apart(operation);
        }
    }

    /// Whether a ring other than this cluster's holds something older under the key.
    fn is_held_apart(&self, cluster: Option<ClusterId>, key: &Key, removed: Version) -> bool {
        let others = self.nodes.iter().filter(|node| !node.thief);
        let mut holders = others.filter(|node| {
            let store = node.store.as_ref().ok();
            let held = store.and_then(|store| store.claimed(key));
            held.is_some_and(|held| held < removed)
        });
        holders.any(|node| {
            let other = node.roster().map(|roster| roster.cluster().id);
            other.is_some() && other != cluster
        })
    }

    fn event(&mut self, index: usize, event: Event) {
        self.tell(|| format!("{index} {event:?}"));
        let Some(running) = &mut self.nodes[index].running else {
            return;
        };
        match event {
            Event::Founded(cluster) | Event::Joined(cluster) => {
                let is_founded = matches!(event, Event::Founded(_));
                running.cluster = Some(cluster);
                running.departed = false;
                let others = self.nodes.iter().filter_map(|node| node.running.as_ref());
                let is_other = others.filter_map(|it| it.cluster).any(|it| it != cluster);
                // Later there is a ring, though all who know of it may be off.
                if is_founded && (is_other || self.mischief) {
                    self.second_ring = Some(self.now);
                }
            }
            Event::Merged { survivor, ended } => {
                running.cluster = Some(survivor);
                self.forget_absent(ended);
                self.model.note_judged(self.true_wall_ms());
            }
            Event::Conflict { key, kept, lost } => self.model.note_conflict(&key, kept, lost),
            Event::ClonedCard { yields: true, .. } => {
                self.nodes[index].retired = true;
                self.stop(index, Power::On);
            }
            Event::Departed => {
                running.departed = true;
                self.nodes[index].card.may_lack_key = true;
            }
            Event::NodeDown(id) if self.mutant == Mutant::PlacementByLiveness => {
                self.call(index, Call::Forget { id }, None);
            }
            _ => {}
        }
    }

    /// A ring has ended, since it met another: whoever is off meanwhile is in no roster of that
    /// one, and may miss a rotation there.
    fn forget_absent(&mut self, ended: ClusterId) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_up()) {
            let cluster = node.roster().map(|roster| roster.cluster().id);
            node.card.may_lack_key |= cluster == Some(ended);
        }
    }

    /// A request that is repeated without anybody noticing.
    pub fn repeat(&mut self, index: usize, call: &Call) {
        if self.mutant == Mutant::Duplicates && !matches!(call, Call::Get { .. }) {
            let wait = self.dice.duration(REPEATED_AFTER);
            self.schedule(wait, Happening::Again(index, call.clone()));
        }
    }

    /// Replaces the stamp of a write this board draws by its wall clock's.
    fn restamp_frame(&mut self, index: usize, bytes: Bytes) -> Bytes {
        let Ok(Message::ReplicaWrite(mut write)) = Message::from_frame(&frame_of(&bytes)) else {
            return bytes;
        };
        let wall = self.clock_of(index).wall.0;
        let node = &mut self.nodes[index];
        let version = write.item.record.version;
        write.item.record.version = node.lies.restamp(version, wall);
        Message::ReplicaWrite(write).encode()
    }
}

/// What a board stores and drops, for the story of a seed.
fn tell_changes(now: Time, index: usize, batch: &Batch) {
    let now = now.0 as f64 / 1e6;
    for change in &batch.changes {
        match change {
            Change::Merge(Item { key, record }) => {
                let what = if record.value.is_some() {
                    "value"
                } else {
                    "tombstone"
                };
                println!(
                    "{now:>12.6} {index} stores {key} {}, a {what}",
                    record.version
                );
            }
            Change::Drop { key, version } => {
                println!("{now:>12.6} {index} drops {key} {version}");
            }
            Change::Meta { .. } | Change::Row { .. } | Change::ClearRows => {}
        }
    }
}

fn restamp_batch(batch: &mut Batch, mut restamp: impl FnMut(Version) -> Version) {
    for change in &mut batch.changes {
        match change {
            Change::Merge(item) => item.record.version = restamp(item.record.version),
            Change::Drop { version, .. } => *version = restamp(*version),
            Change::Meta { .. } | Change::Row { .. } | Change::ClearRows => {}
        }
    }
}
