//! The simulator's counterpart of `runtime/driver`: feeds inputs to the state machine and processes
//! its outputs (`tests/driver/process.rs`). It also implements the mutants that act in the driver.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{Call, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::item::{Item, Key};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::merge::Merged;
use roundel_base::pair::META_WRITTEN;
use roundel_base::store::{Batch, Change, Load, LoadId, META_DAMAGE, StoreId};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_proto::board::{Answer, LinkCommand, LinkEvent, LinkId, Route, Transmit};
use roundel_wire::peer::Message;
use roundel_wire::peer::file::FileMessage;

use crate::mutant::Mutant;
use crate::network::{Arrival, End};
use crate::node::Power;
use crate::process::{Output, frame_of};
use crate::store::GROUP_BATCHES_MAX;
use crate::world::{SimEvent, World};

/// Frame types of the link handshake. The second carries a signature.
const HELLO: u8 = 0x10;
const HELLO_ACK: u8 = 0x11;
/// Frame type that distributes a cluster key, signed by the board that generated it.
const REKEY: u8 = 0x1a;
/// Range of the latency of a load.
const LOAD_TIME: (Duration, Duration) = (Duration::from_micros(20), Duration::from_micros(400));
/// Range of the delay before a duplicated request arrives.
const DUPLICATE_DELAY: (Duration, Duration) = (Duration::from_millis(5), Duration::from_secs(8));

impl World {
    /// Processes all pending outputs of a board.
    pub fn drain_outputs(&mut self, index: usize) {
        loop {
            let Some(running) = &mut self.nodes[index].running else {
                return;
            };
            let Some(output) = running.process.poll() else {
                break;
            };
            match output {
                Output::Store(id, batch) => self.queue_batch(index, id, batch),
                Output::Load(id, load) => {
                    let wait = self.rng.duration(LOAD_TIME);
                    let incarnation = self.incarnation_of(index);
                    self.schedule(wait, SimEvent::Loaded(index, incarnation, id, load));
                }
                Output::Link(command) => self.on_link_command(index, command),
                Output::Transmit(transmit) => self.transmit(index, transmit),
                Output::Keyring(keyring) => self.queue_keyring(index, keyring),
                Output::Answer(answer) => self.on_reply(index, answer),
                Output::Relayed(relayed) => {
                    let now = self.clock_of(index);
                    let running = self.nodes[index].running.as_mut().expect("it runs");
                    let (board, answer) = (&mut running.process.board, relayed.request);
                    board.handle_relayed(now, relayed.token, Some(answer));
                }
                Output::Event(Event::OwnerChanged(owner)) => {
                    self.on_password_changed(index, &owner)
                }
                Output::Event(event) => {
                    let stores = self.nodes.iter().flat_map(|it| &it.store);
                    let flags = stores.filter_map(|it| it.meta(META_WRITTEN));
                    self.both_wrote_alone |= flags.count() > 1;
                    self.on_event(index, event);
                }
                Output::Program(program) => running.program = program,
                // Only methods are defined here. The scheduler's tests have their own simulation.
                Output::Due(firing) => panic!("{firing:?} is due"),
            }
        }
        let Some(running) = &mut self.nodes[index].running else {
            return;
        };
        let due = running.process.board.poll_timeout();
        if due != running.due || running.wake.is_none() {
            running.due = due;
            let lag = self.faults.timer_lag;
            running.wake = due.map(|due| due.max(self.now) + self.rng.duration(lag));
        }
    }

    fn queue_batch(&mut self, index: usize, id: StoreId, mut batch: Batch) {
        if self.mutant.rewrites_lanes() {
            self.rewrite_batch(index, &mut batch);
        }
        if self.verbose {
            log_changes(self.now, index, &batch);
        }
        if let Some(clients) = &mut self.merging {
            clients.note_batch(&batch);
        }
        let running = self.nodes[index].running.as_mut().expect("it runs");
        running.batches.push_back((id, batch));
        self.commit(index);
    }

    /// Starts the next group commit, unless one is in progress.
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
                restamp_batch(batch, |version| node.restamps.restamp(version, wall));
            }
        }
        let disk = &mut node.card.disk;
        let batching_delay = match group.iter().all(|(_, batch)| batch.patient) {
            true => self.rng.duration((Duration::ZERO, limit::COMMIT_WAIT_MAX)),
            false => Duration::ZERO,
        };
        store.begin(disk, group);
        let wait = batching_delay + self.rng.duration(self.faults.flush) + disk.extra_latency;
        disk.fails_next_flush = self.rng.chance(self.faults.flush_error);
        let incarnation = node.incarnation;
        self.schedule(wait, SimEvent::Flushed(index, incarnation));
    }

    /// Completes the group commit in progress, reports its results and starts the next one.
    pub fn on_flushed(&mut self, index: usize, incarnation: u64) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        if node.incarnation != incarnation || node.running.is_none() {
            return;
        }
        let Ok(store) = &mut node.store else {
            return;
        };
        let answers = store.finish(&mut node.card.disk, &mut self.rng);
        if store.rolled_back {
            self.stop(index, Power::On);
            self.start(index);
            return;
        }
        for (id, result) in answers {
            self.trace_word(id.0 << 1 | u64::from(result.is_ok()));
            let Some(running) = &mut self.nodes[index].running else {
                return;
            };
            for transmit in running.process.complete_store(id, result.is_ok()) {
                self.transmit(index, transmit);
            }
            if let Some(running) = &mut self.nodes[index].running {
                running.process.board.handle_stored(now, id, result);
            }
            self.after_input(index);
        }
        self.commit(index);
    }

    pub fn on_loaded(&mut self, index: usize, incarnation: u64, id: LoadId, load: &Load) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        let (true, Some(running)) = (node.incarnation == incarnation, &mut node.running) else {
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
        self.trace_word(sum);
        self.after_input(index);
    }

    fn on_link_command(&mut self, index: usize, command: LinkCommand) {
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

    /// Connects to an address. The attempt succeeds after a round trip, is refused if the system is
    /// up without the process, or times out.
    fn open(&mut self, index: usize, link: LinkId, to: SocketAddr) {
        let here = End {
            node: index,
            incarnation: self.incarnation_of(index),
            link,
        };
        let target = self.node_at(&to).filter(|to| {
            let cut = self.network.is_cut(index, *to) || self.network.is_cut(*to, index);
            self.nodes[*to].power == Power::On && !cut
        });
        let round_trip =
            self.rng.duration(self.faults.delay) + self.rng.duration(self.faults.delay);
        let Some(target) = target else {
            self.schedule(
                limit::LINK_OPEN_TIME_MAX,
                SimEvent::Link(here, LinkEvent::Closed),
            );
            return;
        };
        if !self.nodes[target].is_up() {
            self.schedule(round_trip, SimEvent::Link(here, LinkEvent::Closed));
            return;
        }
        let there = End {
            node: target,
            incarnation: self.incarnation_of(target),
            link: self.next_incoming_link(),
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

    /// Delivers an event to one end of a stream. If the process that had the stream is gone, the
    /// system replies with a reset.
    pub fn on_stream_arrival(&mut self, arrival: Arrival) {
        let Arrival {
            stream,
            side,
            event,
            ..
        } = arrival;
        let end = self.network.end(stream, side);
        let node = &self.nodes[end.node];
        let known = match &node.running {
            Some(running) => {
                node.incarnation == end.incarnation && running.process.links.contains_key(&end.link)
            }
            None => false,
        };
        if !known {
            if node.power == Power::On && event != LinkEvent::Closed {
                self.send_stream((stream, 1 - side), LinkEvent::Closed);
            }
            return;
        }
        self.on_link_event(end, event);
    }

    pub fn on_link_event(&mut self, end: End, event: LinkEvent) {
        let now = self.clock_of(end.node);
        if self.nodes[end.node].incarnation != end.incarnation {
            return;
        }
        let mut hello = false;
        match &event {
            LinkEvent::Frame(frame) => {
                hello = [HELLO, HELLO_ACK].contains(&frame.kind);
                // Signatures are not deterministic, so they stay out of the trace.
                if ![HELLO_ACK, REKEY].contains(&frame.kind) {
                    self.trace_bytes(&frame.payload);
                }
                self.record_frame(end, frame);
            }
            LinkEvent::Accepted { remote } => self.record_handshake(end, *remote),
            _ => {}
        }
        let Some(running) = &mut self.nodes[end.node].running else {
            return;
        };
        if event == LinkEvent::Closed {
            running.process.links.remove(&end.link);
        }
        running.process.board.handle_link(now, end.link, event);
        self.after_input(end.node);
        if hello {
            self.maybe_crash_in_hello(end.node);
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
                if self.mutant.rewrites_lanes() {
                    transmit.bytes = self.rewrite_frame(index, transmit.bytes);
                }
                if self.mutant == Mutant::FiltersLost {
                    transmit.bytes = empty_filter(transmit.bytes);
                }
                self.check_key_ack(index, &transmit);
                if let Some(bytes) = self.seal(index, &transmit) {
                    let frame = frame_of(&bytes);
                    self.send_stream((stream, 1 - side), LinkEvent::Frame(frame));
                }
            }
        }
    }

    fn send_datagram(&mut self, index: usize, to: SocketAddr, bytes: &Bytes) {
        let Some(target) = self.node_at(&to).filter(|to| self.nodes[*to].is_up()) else {
            return;
        };
        let path = (index, target);
        let copies = self.network.datagram(&self.faults, &mut self.rng, path);
        let end = End {
            node: target,
            incarnation: self.incarnation_of(target),
            link: LinkId(0),
        };
        for wait in copies.into_iter().flatten() {
            let bytes = bytes.clone();
            self.schedule(wait, SimEvent::Datagram { to: end, bytes });
        }
    }

    fn on_reply(&mut self, index: usize, answer: Answer) {
        self.trace_word(answer.call.0 << 1 | u64::from(answer.result.is_ok()));
        let running = self.nodes[index].running.as_mut().expect("it runs");
        let cluster = running.cluster;
        let Some(operation) = running.waiting.remove(&answer.call) else {
            self.on_key_reply(index, answer.call, &answer.result);
            self.replies.push((answer.call, answer.result));
            return;
        };
        self.log(|| format!("{index} answers {operation}: {:?}", answer.result));
        let now = self.now;
        if let Err(violation) = self.model.complete(operation, now, cluster, &answer.result) {
            panic!("{violation}");
        }
        // A timestamp that a board assigned while alone is checked by the others as soon as they
        // are reachable. Until then the write can be read.
        if let Ok(Reply::Written { coverage, .. }) = &answer.result {
            self.wrote_alone |= coverage.degraded && coverage.acks == 1;
        }
        if self.wrote_alone {
            self.model.note_future_stamps(self.true_wall_ms());
        }
        if let Some((key, version)) = self.model.removed(operation)
            && self.is_in_other_ring(cluster, &key, version)
        {
            self.model.note_in_other_ring(operation);
        }
    }

    /// Whether a board of another ring stores a version of the key older than `removed`.
    fn is_in_other_ring(&self, cluster: Option<ClusterId>, key: &Key, removed: Version) -> bool {
        let others = self.nodes.iter().filter(|node| !node.thief);
        let mut holders = others.filter(|node| {
            let store = node.store.as_ref().ok();
            let stored = store.and_then(|store| store.indexed(key));
            stored.is_some_and(|stored| stored < removed)
        });
        holders.any(|node| {
            let other = node.roster().map(|roster| roster.cluster().id);
            other.is_some() && other != cluster
        })
    }

    fn on_event(&mut self, index: usize, event: Event) {
        self.log(|| format!("{index} {event:?}"));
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
                // Once faults have begun a ring exists, even if all of its boards are offline.
                if is_founded && (is_other || self.nemesis_on) {
                    self.second_ring = Some(self.now);
                }
            }
            Event::Merged { survivor, ended } => {
                running.cluster = Some(survivor);
                self.on_ring_ended(ended);
                self.model.note_future_stamps(self.true_wall_ms());
            }
            Event::Conflict {
                key,
                kept: keyring,
                lost,
            } => self.model.note_conflict(&key, keyring, lost),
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

    /// A ring has ended by merging into another. Its offline boards are not in the surviving
    /// roster, so they may miss a key rotation there.
    fn on_ring_ended(&mut self, ended: ClusterId) {
        for node in self.nodes.iter_mut().filter(|node| !node.is_up()) {
            let cluster = node.roster().map(|roster| roster.cluster().id);
            node.card.may_lack_key |= cluster == Some(ended);
        }
    }

    /// Under the mutant `Duplicates`, schedules an undetected duplicate of a request.
    pub fn maybe_duplicate(&mut self, index: usize, call: &Call) {
        if self.mutant == Mutant::Duplicates && !matches!(call, Call::Get { .. }) {
            let wait = self.rng.duration(DUPLICATE_DELAY);
            self.schedule(wait, SimEvent::Duplicate(index, call.clone()));
        }
    }

    /// Replaces the timestamp of the board's own write by its wall-clock time.
    fn restamp_frame(&mut self, index: usize, bytes: Bytes) -> Bytes {
        let Ok(Message::ReplicaWrite(mut write)) = Message::from_frame(&frame_of(&bytes)) else {
            return bytes;
        };
        let wall = self.clock_of(index).wall.0;
        let node = &mut self.nodes[index];
        let version = write.item.record.version;
        write.item.record.version = node.restamps.restamp(version, wall);
        Message::ReplicaWrite(write).encode()
    }
}

/// Clears the filter in a board's answer to a freeing cycle.
fn empty_filter(bytes: Bytes) -> Bytes {
    let Ok(Message::File(FileMessage::InUse { cycle, filter })) =
        Message::from_frame(&frame_of(&bytes))
    else {
        return bytes;
    };
    let filter = vec![0; filter.len()].into();
    Message::File(FileMessage::InUse { cycle, filter }).encode()
}

/// Prints the items that a batch stores and drops, for a replay.
fn log_changes(now: Time, index: usize, batch: &Batch) {
    let now = now.0 as f64 / 1e6;
    for change in &batch.changes {
        match change {
            Change::Merge(Item { key, record }) => {
                let what = match (Merged::of(record), &record.value) {
                    (Some(state), _) => format!("value {state:x?}"),
                    (None, Some(_)) => "value".to_owned(),
                    (None, None) => "tombstone".to_owned(),
                };
                println!(
                    "{now:>12.6} {index} stores {key} {}, a {what}",
                    record.version
                );
            }
            Change::Drop { key, version } | Change::SetAside { key, version } => {
                println!("{now:>12.6} {index} drops {key} {version}");
            }
            Change::Meta { name, value } if *name == META_DAMAGE => {
                println!("{now:>12.6} {index} sets its damage flag to {value:?}");
            }
            Change::Meta { .. }
            | Change::Row { .. }
            | Change::ClearRows
            | Change::Release { .. } => {}
        }
    }
}

fn restamp_batch(batch: &mut Batch, mut restamp: impl FnMut(Version) -> Version) {
    for change in &mut batch.changes {
        match change {
            Change::Merge(item) => item.record.version = restamp(item.record.version),
            Change::Drop { version, .. } | Change::SetAside { version, .. } => {
                *version = restamp(*version)
            }
            Change::Meta { .. }
            | Change::Row { .. }
            | Change::ClearRows
            | Change::Release { .. } => {}
        }
    }
}
