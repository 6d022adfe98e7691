//! Cluster key events: pairing, the keyring file on each SD card, and an owner who confirms and
//! rotates the key, accepts boards, and gives the key to boards that cannot obtain it themselves.
//!
//! These events use a separate generator, so a seed without a plan is unaffected by them. As in the
//! daemon, only the last of the queued keyrings is written. An interrupted write leaves the old
//! file or the new one, and on a lying disk a power cut may bring the old one back.

use std::collections::BTreeSet;
use std::time::Duration;

use roundel_base::access::Access;
use roundel_base::call::{Call, CallError, CallId, Reply};
use roundel_base::id::Id;
use roundel_proto::board::Transmit;
use roundel_proto::keyring::{Keys, StoredKeyring};
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::frame::Frame;
use roundel_wire::peer::Message;

use crate::fault::Fault;
use crate::mutant::Mutant;
use crate::node::Power;
use crate::replay::Recorded;
use crate::rng::SimRng;
use crate::thief::{self, Theft, Thief};
use crate::world::{SimEvent, World};

/// The cluster key preinstalled on every SD card, unless the boards pair.
pub const IMAGE_KEY: [u8; 32] = [0x5e; 32];
/// Interval at which the owner checks for join requests.
const OWNER_INTERVAL: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(9));
/// Smallest ring whose key the owner confirms.
const CONFIRMED_BOARDS_MIN: usize = 3;
/// Downtime of a board that crashed during a handshake.
const DOWNTIME: (Duration, Duration) = (Duration::from_millis(100), Duration::from_secs(20));

/// The cluster key events planned for a world.
#[derive(Clone, Debug)]
pub struct Plan {
    /// Whether boards start without a key.
    pub pairing: bool,
    /// Boards without a key pair. Otherwise the owner accepts them.
    is_automatic: bool,
    /// Duration of an initial partition into two groups.
    partition: Option<Duration>,
    confirm_at: Option<Duration>,
    rotate_at: Vec<Duration>,
    pub theft: Option<Theft>,
    /// Probability per million that a board crashes when a handshake frame arrives.
    hello_crash: u32,
    /// Interval between replays of recorded traffic.
    pub replay: Option<(Duration, Duration)>,
    /// Latency of a keyring write.
    write: (Duration, Duration),
    write_error: u32,
}

/// A scheduled event of a plan.
#[derive(Clone, Debug)]
pub enum Step {
    Confirm,
    Rotate,
    Owner,
    Thief,
    Replay,
}

/// Counts of the key events that occurred, printed to show that a campaign covered them.
#[derive(Clone, Debug, Default)]
pub struct KeyStats {
    pub pairings: usize,
    pub confirmed: usize,
    pub rotated: usize,
    pub accepted: usize,
    pub given: usize,
    pub writes_interrupted: usize,
    pub hello_crashes: usize,
    pub revoked: usize,
    pub thieves: usize,
    pub sleepers: usize,
    pub replayed: usize,
    pub claims: usize,
}

impl KeyStats {
    pub fn add(&mut self, other: &KeyStats) {
        self.pairings += other.pairings;
        self.confirmed += other.confirmed;
        self.rotated += other.rotated;
        self.accepted += other.accepted;
        self.given += other.given;
        self.writes_interrupted += other.writes_interrupted;
        self.hello_crashes += other.hello_crashes;
        self.revoked += other.revoked;
        self.thieves += other.thieves;
        self.sleepers += other.sleepers;
        self.replayed += other.replayed;
        self.claims += other.claims;
    }
}

/// The state of a world's cluster key events.
pub struct Keying {
    pub plan: Option<Plan>,
    pub rng: SimRng,
    pub thief: Thief,
    /// The board that was offline when the stolen one was revoked, until it has rejoined.
    pub sleeper: Option<usize>,
    pub recorded: Recorded,
    pub stats: KeyStats,
    /// Pending calls that change keys, each with whether it is a confirmation.
    pending_calls: Vec<(CallId, bool)>,
    /// Whether the owner received a reply that the key is confirmed.
    pub confirmed: bool,
}

fn seconds(rng: &mut SimRng, low: u64, high: u64) -> Duration {
    Duration::from_millis(rng.between(low * 1_000, high * 1_000))
}

impl Plan {
    /// Draws a plan, or `None` for half of all worlds.
    pub fn draw(rng: &mut SimRng) -> Option<Plan> {
        if rng.coin() {
            return None;
        }
        let pairing = rng.coin();
        let confirm_at = rng.coin().then(|| seconds(rng, 4, 150));
        let rotations = rng.below(4);
        let theft = match rng.below(3) {
            0 => Some(Theft::Early),
            1 => Some(Theft::Late),
            _ => None,
        };
        Some(Plan {
            pairing,
            is_automatic: rng.coin() || rng.coin(),
            partition: rng.coin().then(|| seconds(rng, 1, 30)),
            confirm_at: confirm_at.filter(|_| pairing),
            rotate_at: (0..rotations).map(|_| seconds(rng, 6, 198)).collect(),
            theft,
            hello_crash: if rng.coin() {
                rng.below(8_000) as u32
            } else {
                0
            },
            replay: rng.coin().then(|| {
                let most = rng.between(1_000, 8_000);
                (Duration::from_millis(200), Duration::from_millis(most))
            }),
            write: {
                let most = 5 << rng.below(10);
                (Duration::from_millis(1), Duration::from_millis(most))
            },
            write_error: if rng.coin() {
                rng.below(20_000) as u32
            } else {
                0
            },
        })
    }
}

impl Keying {
    /// Uses a generator that is independent of the world's.
    pub fn new(seed: u64) -> Keying {
        Keying {
            plan: None,
            rng: SimRng::new(seed.rotate_left(17) ^ 0x6b65_7973),
            thief: Thief::default(),
            sleeper: None,
            recorded: Recorded::default(),
            stats: KeyStats::default(),
            pending_calls: Vec::new(),
            confirmed: false,
        }
    }
}

impl World {
    /// Draws and schedules the key events. Call it before any board starts.
    pub fn plan_key_events(&mut self) {
        let Some(mut plan) = Plan::draw(&mut self.keying.rng) else {
            return;
        };
        // With two boards, the stolen one may hold the only replica of a value.
        plan.theft = plan.theft.filter(|_| self.faults.nodes > 2);
        self.log(|| format!("{plan:?}"));
        if plan.pairing {
            for node in &mut self.nodes {
                node.card.given = None;
                node.card.pairs = plan.is_automatic;
            }
            self.keying.stats.pairings += 1;
            if let Some(time) = plan.partition {
                let mut order: Vec<usize> = (0..self.nodes.len()).collect();
                self.keying.rng.shuffle(&mut order);
                let other = order.split_off(order.len() / 2);
                self.apply(Fault::Partition(vec![order, other]));
                self.schedule(time, SimEvent::Fault(Fault::Heal));
            }
        }
        let at = |step| SimEvent::Key(step);
        if let Some(when) = plan.confirm_at {
            self.schedule(when, at(Step::Confirm));
        }
        for when in &plan.rotate_at {
            self.schedule(*when, at(Step::Rotate));
        }
        if plan.theft == Some(Theft::Early) {
            let when = seconds(&mut self.keying.rng, 4, 9);
            self.schedule(when, at(Step::Thief));
        }
        if plan.replay.is_some() {
            self.schedule(Duration::from_secs(3), at(Step::Replay));
        }
        self.schedule(Duration::from_secs(2), at(Step::Owner));
        self.keying.plan = Some(plan);
    }

    pub fn key_step(&mut self, step: &Step) {
        match step {
            Step::Confirm => self.request_confirm(),
            Step::Rotate => {
                if let Some(node) = self.any_up() {
                    self.send_key_call(node, Call::Rotate { without: None });
                }
            }
            Step::Owner => self.accept_join_requests(),
            Step::Thief => self.thief_step(),
            Step::Replay => self.replay(),
        }
    }

    /// Whether the boards of this world start without a key.
    pub fn pairs(&self) -> bool {
        self.keying.plan.as_ref().is_some_and(|plan| plan.pairing)
    }

    /// A random running board, drawn with the generator of the key events.
    pub fn any_up(&mut self) -> Option<usize> {
        let up = self.up();
        self.keying.rng.pick(&up)
    }

    pub fn keys_of(&self, node: usize) -> Option<&Keys> {
        let running = self.nodes[node].running.as_ref();
        running.map(|running| running.process.board.keys())
    }

    /// Sends a call that changes keys.
    pub fn send_key_call(&mut self, node: usize, call: Call) {
        self.log(|| format!("{node} is asked: {call:?}"));
        let confirms = matches!(call, Call::Confirm { .. });
        // Register the call first: the reply may come at once.
        let id = self.peek_call_id();
        self.keying.pending_calls.push((id, confirms));
        self.call(node, call, None);
    }

    fn request_confirm(&mut self) {
        let size = |world: &World, node: usize| {
            let roster = world.nodes[node].roster();
            roster.map_or(0, |roster| roster.members().count())
        };
        match self
            .any_up()
            .filter(|node| size(self, *node) >= CONFIRMED_BOARDS_MIN)
        {
            Some(node) => self.send_key_call(node, Call::Confirm { seen: None }),
            None => self.schedule(Duration::from_secs(2), SimEvent::Key(Step::Confirm)),
        }
    }

    /// Accepts the join requests of the owner's boards.
    fn accept_join_requests(&mut self) {
        let wait = self.keying.rng.duration(OWNER_INTERVAL);
        self.schedule(wait, SimEvent::Key(Step::Owner));
        let Some(node) = self.any_up() else {
            return;
        };
        let requests = self.keys_of(node).map(|keys| keys.join_requests());
        let requests: Vec<Id> = requests.into_iter().flatten().map(|(id, _)| *id).collect();
        let own: Vec<Id> = self
            .up()
            .iter()
            .map(|up| self.nodes[*up].card.id())
            .collect();
        for id in requests.into_iter().filter(|id| own.contains(id)) {
            self.keying.stats.accepted += 1;
            let card = self
                .up()
                .into_iter()
                .find(|up| self.nodes[*up].card.id() == id);
            card.into_iter().for_each(|card| self.intruder_claims(card));
            self.call(node, Call::Accept { id }, None);
        }
    }

    /// Handles the reply to a call that is not a client operation.
    ///
    /// # Panics
    /// If the reply reports keys that the board's keyring file does not hold.
    pub fn on_key_reply(&mut self, node: usize, id: CallId, result: &Result<Reply, CallError>) {
        let Some(at) = self
            .keying
            .pending_calls
            .iter()
            .position(|(asked, _)| *asked == id)
        else {
            return;
        };
        let (_, confirms) = self.keying.pending_calls.swap_remove(at);
        self.log(|| format!("{node} answers of its keys: {result:?}"));
        let Ok(Reply::Keys(view)) = result else {
            return;
        };
        match confirms {
            true => self.keying.stats.confirmed += 1,
            false => self.keying.stats.rotated += 1,
        }
        self.keying.confirmed |= confirms;
        let file = &mut self.nodes[node].card.keyring;
        let stored = file.stored.as_ref();
        let holds = stored.is_some_and(|stored| {
            stored.keyring.current.kid().to_string() == view.current.kid
                && stored.confirmed == (view.access == Access::Keyed)
        });
        assert!(
            holds,
            "board {node} answers {view:?}, which its keyring's file does not hold"
        );
        file.acknowledged = file.number;
    }

    /// Checks that a key that a board acknowledges is in its keyring file.
    ///
    /// # Panics
    /// If it is not.
    pub fn check_key_ack(&self, node: usize, transmit: &Transmit) {
        let bytes = &transmit.bytes;
        if self.keying.plan.is_none() || bytes[1] != REKEYED {
            return;
        }
        let frame = Frame {
            kind: bytes[1],
            payload: bytes.slice(FRAME_HEADER_BYTES..),
        };
        if let Ok(Message::Rekeyed { kid }) = Message::from_frame(&frame) {
            let has = self.nodes[node].card.keyring.has(&Kid(kid));
            assert!(
                has,
                "board {node} says that it holds a key its file does not"
            );
        }
    }

    /// Handles the machine's request to persist a keyring.
    pub fn queue_keyring(&mut self, index: usize, stored: StoredKeyring) {
        let now = self.clock_of(index);
        let node = &mut self.nodes[index];
        let running = node.running.as_mut().expect("it runs");
        let generation = running.process.board.keys().generation();
        if std::mem::replace(&mut running.generation, generation) != generation {
            node.card.owner = None;
        }
        if self.keying.plan.is_none() {
            node.card.keyring.write(stored, false);
            running.process.board.handle_keyring(now, Ok(()));
            return;
        }
        let keys = &stored.keyring;
        let current = keys.current.kid();
        let next = keys.next.as_ref().map(|key| key.kid().to_string());
        running.keyrings.push(stored);
        self.log(|| format!("{index} signs with {current}, next {next:?}"));
        self.write_keyring(index);
    }

    fn write_keyring(&mut self, index: usize) {
        let node = &mut self.nodes[index];
        let Some(running) = &mut node.running else {
            return;
        };
        if running.keyring_in_flight.is_some() {
            return;
        }
        let waiting = std::mem::take(&mut running.keyrings);
        let count = waiting.len();
        let Some(last) = waiting.into_iter().next_back() else {
            return;
        };
        running.keyring_in_flight = Some((last, count));
        let write = self.keying.plan.as_ref().expect("there is one").write;
        let wait = self.keying.rng.duration(write) + node.card.disk.extra_latency;
        let incarnation = node.incarnation;
        self.schedule(wait, SimEvent::KeyringWritten(index, incarnation));
    }

    /// Completes the keyring write in progress.
    pub fn on_keyring_written(&mut self, index: usize, incarnation: u64) {
        let now = self.clock_of(index);
        let error = self.keying.plan.as_ref().map_or(0, |plan| plan.write_error);
        let node = &mut self.nodes[index];
        let (true, Some(running)) = (node.incarnation == incarnation, &mut node.running) else {
            return;
        };
        let Some((stored, count)) = running.keyring_in_flight.take() else {
            return;
        };
        let fails = self.nemesis_on && self.keying.rng.chance(error);
        // A failed write may or may not have reached the file.
        if self.mutant != Mutant::KeyringSkipped && (!fails || self.keying.rng.coin()) {
            node.card.keyring.write(stored, node.card.disk.lies);
        }
        for _ in 0..count {
            let result = match fails {
                true => Err("EIO".to_owned()),
                false => Ok(()),
            };
            running.process.board.handle_keyring(now, result);
        }
        self.trace_word(index as u64 ^ 0x6b00 ^ u64::from(fails));
        self.write_keyring(index);
        self.after_input(index);
    }

    /// Interrupts the keyring write in progress, because the process ends.
    pub fn interrupt_keyring_write(&mut self, index: usize, power: Power) {
        if self.keying.plan.is_none() {
            return;
        }
        let node = &mut self.nodes[index];
        let running = node.running.as_mut();
        let in_flight = running.and_then(|running| running.keyring_in_flight.take());
        if let Some((stored, _)) = in_flight {
            self.keying.stats.writes_interrupted += 1;
            if self.keying.rng.coin() && self.mutant != Mutant::KeyringSkipped {
                node.card.keyring.write(stored, node.card.disk.lies);
            }
        }
        if power == Power::Off {
            node.card.keyring.cut_power(&mut self.keying.rng);
        }
    }

    /// Checks before a start that the keyring file holds every keyring that the board acknowledged.
    ///
    /// # Panics
    /// If it does not, unless this board was chosen for storage damage.
    pub fn check_acknowledged_keyring(&mut self, index: usize) {
        let damaged = self.damaged.is_some_and(|(node, _)| node == index);
        let file = &self.nodes[index].card.keyring;
        assert!(
            damaged || file.number >= file.acknowledged,
            "board {index} has promised keyring {}, its file holds {}",
            file.acknowledged,
            file.number
        );
        let is_new = file.stored.is_none() && self.nodes[index].card.may_lack_key;
        if self.keying.plan.is_some() && is_new {
            // The owner puts the key into the SD card image.
            let key = self.most_common_key();
            self.nodes[index].card.given = key;
        }
    }

    /// The key that most boards hold; in a tie, the newer one.
    fn most_common_key(&self) -> Option<ClusterKey> {
        let held = |node: &&crate::node::Node| !node.retired && !node.thief;
        let stored = self.nodes.iter().filter(held);
        let stored: Vec<&StoredKeyring> = stored
            .filter_map(|node| node.card.keyring.stored.as_ref())
            .collect();
        let count = |key: &ClusterKey| {
            stored
                .iter()
                .filter(|it| it.keyring.current == *key)
                .count()
        };
        let keys = stored.iter().map(|stored| &stored.keyring.current);
        keys.max_by_key(|key| (count(key), key.epoch(), key.kid().0))
            .cloned()
    }

    /// May crash the board after a handshake frame, leaving the peer in mid-handshake.
    pub fn maybe_crash_in_hello(&mut self, index: usize) {
        let chance = self.keying.plan.as_ref().map_or(0, |plan| plan.hello_crash);
        if self.nemesis_on && !self.nodes[index].thief && self.keying.rng.chance(chance) {
            self.keying.stats.hello_crashes += 1;
            let fault = match self.keying.rng.coin() {
                true => Fault::Kill(index),
                false => Fault::PowerCut(index),
            };
            self.apply(fault);
            let wait = self.keying.rng.duration(DOWNTIME);
            self.schedule(wait, SimEvent::FollowUp(Fault::Start(index)));
        }
    }
}

/// The frame type that acknowledges a key, and the size of a frame header.
const REKEYED: u8 = 0x1b;
const FRAME_HEADER_BYTES: usize = 8;

/// Checks that all boards sign with one key, have persisted it, and agree on whether it is
/// confirmed.
pub fn check_keys(world: &World) -> Result<(), String> {
    if world.keying.plan.is_none() {
        return Ok(());
    }
    thief::check_thief_removed(world)?;
    let mut seen = BTreeSet::new();
    let mut named = Vec::new();
    for node in world.up() {
        let Some(keys) = world.keys_of(node) else {
            continue;
        };
        let current = &keys.keyring().current;
        let file = &world.nodes[node].card.keyring;
        let stored = file.stored.as_ref();
        if stored.map(|stored| (&stored.keyring.current, stored.confirmed))
            != Some((current, keys.is_confirmed()))
        {
            return Err(format!("board {node} does not hold its key in its file"));
        }
        if world.keying.confirmed && !keys.is_confirmed() {
            return Err(format!("board {node} has not heard of the owner's word"));
        }
        seen.insert((current.kid().0, keys.is_confirmed()));
        let names = (node, current.kid().to_string(), current.epoch());
        named.push((names, keys.is_confirmed()));
    }
    match seen.len() {
        0 | 1 => Ok(()),
        count => Err(format!("{count} keys: {named:?}")),
    }
}
