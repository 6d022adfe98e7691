//! Strong keys under random faults, with five sequential clients. Their history must be
//! linearizable (`read_write`), and no lock may have two holders (`lock`). `etcd` has the clients
//! of etcd's API.

use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::health::{Membership, Problem};
use roundel_base::item::Key;
use roundel_base::strong::Election::{Paxos, Raft};
use roundel_base::time::Time;

use crate::campaign::{Outcome, end_faults, run_workload};
use crate::etcd::EtcdClients;
use crate::fault::Faults;
use crate::lock::LockClients;
use crate::mutant::Mutant;
use crate::read_write::ReadWriteClients;
use crate::rng::SimRng;
use crate::world::{SimEvent, World};

pub const CLIENTS: usize = 5;
/// Time after which a client stops waiting for a reply.
pub const REQUEST_TIMEOUT: Duration = Duration::from_secs(12);
/// Interval at which clients are polled.
pub const TICK: Duration = Duration::from_millis(5);
/// Latest time at which the faults end.
const NEMESIS_UNTIL: Time = Time(240 * 1_000_000);
/// Deadline for all boards to form one ring.
const FORMED_BY: Time = Time(60 * 1_000_000);
/// Time allowed from the end of the faults until clients make progress.
const HEALED_WITHIN: Duration = Duration::from_secs(15);

/// Interval at which the owner checks a board while strong keys are unavailable.
const OWNER_INTERVAL: Duration = Duration::from_secs(6);

/// Longest quarantine: the grace time plus a minute.
const QUARANTINE_TIME_MAX: Duration = Duration::from_secs(660);

/// A workload of strong key clients.
pub trait Clients {
    /// Collects replies, and lets each idle client send its next request.
    fn step(&mut self, world: &mut World);
    /// Whether the clients have sent enough requests.
    fn are_done(&self) -> bool;
    /// Whether the clients have made progress after `since`.
    fn made_progress(&self, since: Time) -> bool;
    /// # Panics
    /// If the observed history is invalid.
    fn check(&mut self, world: &World);
}

/// A call that a client waits for.
#[derive(Debug)]
pub struct PendingCall {
    pub call: CallId,
    pub called: Time,
    pub node: usize,
    incarnation: u64,
    timeout: Duration,
}

/// The status of a pending call.
#[derive(Debug)]
pub enum CallStatus {
    /// A reply may still arrive.
    Pending,
    /// The call timed out, or its board has stopped.
    Abandoned,
    Replied(Result<Reply, CallError>),
}

impl PendingCall {
    pub fn new(world: &mut World, node: usize, call: Call, timeout: Duration) -> PendingCall {
        world.maybe_duplicate(node, &call);
        PendingCall {
            called: world.now,
            call: world.call(node, call, None),
            node,
            incarnation: world.incarnation_of(node),
            timeout,
        }
    }

    pub fn poll(&self, world: &mut World) -> CallStatus {
        let mut replies = world.replies.iter();
        if let Some(position) = replies.position(|(call, _)| *call == self.call) {
            return CallStatus::Replied(world.replies.swap_remove(position).1);
        }
        let is_gone =
            world.incarnation_of(self.node) != self.incarnation || !world.nodes[self.node].is_up();
        match is_gone || world.now.since(self.called) > self.timeout {
            true => CallStatus::Abandoned,
            false => CallStatus::Pending,
        }
    }
}

/// Runs one seed whose clients use single keys.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, ReadWriteClients::of_keys())
}

/// Runs one seed whose clients use transactions over three keys.
pub fn run_transactions(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, ReadWriteClients::of_transactions())
}

/// Runs one seed whose clients use locks.
pub fn run_locks(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, LockClients::default())
}

/// Runs one seed in which any SD cards may fail. Writes may be lost with them, but strong keys must
/// become available again.
pub fn run_storage_faults(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = draw_faults(seed);
    faults.nodes = 2 + (seed % 4) as usize;
    (faults.damages_any, faults.weights.damage) = (true, 4);
    run_workload(seed, faults, mutant, verbose, |world| {
        workload(world, &mut ReadWriteClients::of_keys());
    })
}

/// Runs one seed whose clients use etcd's API beside roundel's own. In every seventh, any SD cards
/// may fail; the replies are then checked up to the first damage, and progress after it.
pub fn run_etcd(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = draw_faults(seed);
    // These clients finish sooner than the others, so the faults come faster.
    faults.interval = faults.interval.map(|(low, high)| (low, high / 4));
    faults.weights.damage *= u32::from(faults.nodes == 5);
    if seed % 7 == 6 && faults.nodes > 1 {
        (faults.damages_any, faults.weights.damage) = (true, 4);
    }
    let mut clients = EtcdClients::new(seed);
    run_workload(seed, faults, mutant, verbose, |world| {
        workload(world, &mut clients);
        clients.check(world);
    })
}

fn draw_faults(seed: u64) -> Faults {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    faults.nodes = 1 + (seed % 5) as usize;
    faults.elections = [[Paxos, Paxos], [Paxos, Raft], [Raft, Raft]][(seed % 3) as usize];
    faults
}

fn run_with(seed: u64, mutant: Mutant, verbose: bool, mut clients: impl Clients) -> Outcome {
    let mut faults = draw_faults(seed);
    // Damage storage only in rings of five: in a smaller one, the card may have held the only
    // replica.
    faults.weights.damage *= u32::from(faults.nodes == 5);
    run_workload(seed, faults, mutant, verbose, |world| {
        workload(world, &mut clients);
        clients.check(world);
    })
}

/// Runs a world whose clients use only strong keys.
fn workload(world: &mut World, clients: &mut impl Clients) {
    world.start_all();
    world.run_until(Time(8_000_000));
    while !world.is_one_ring() {
        assert!(world.now < FORMED_BY, "the boards do not find each other");
        world.run_for(Duration::from_secs(1));
    }
    world.nemesis_on = true;
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    world.second_ring = None;
    while !clients.are_done() && world.now < NEMESIS_UNTIL {
        world.run_for(TICK);
        clients.step(world);
        // A board with a replaced SD card found no peer and founded a second ring. That ring has
        // its own order, and only one ring's writes survive the merge.
        if world.second_ring.is_some() {
            return;
        }
    }
    let damages_any = world.faults.damages_any;
    end_faults(world);
    if damages_any {
        wait_out_quarantine(world);
    }
    let healed = world.now;
    let mut made_progress = false;
    let mut until = healed + HEALED_WITHIN + REQUEST_TIMEOUT;
    let mut next_check = healed + OWNER_INTERVAL;
    while !made_progress || world.now.since(healed) < Duration::from_secs(5) {
        world.run_for(TICK);
        clients.step(world);
        if world.second_ring.is_some() {
            break;
        }
        if !made_progress && world.now >= next_check {
            let began = world.now;
            if !follow_advice(world) {
                break;
            }
            // The clients sent nothing in the meantime, so extend their deadline.
            until = until + world.now.since(began);
            next_check = world.now + OWNER_INTERVAL;
        }
        made_progress |= clients.made_progress(healed);
        assert!(
            made_progress || world.now <= until,
            "strong keys stand still after all faults have ended"
        );
    }
}

/// Waits for quarantines to end. A damaged board that finds no peer of its ring is in no ring until
/// the grace time is over.
fn wait_out_quarantine(world: &mut World) {
    let until = world.now + QUARANTINE_TIME_MAX;
    world.run_for(Duration::from_secs(1));
    for node in world.up() {
        while world.overview(node).is_some_and(|it| {
            it.health
                .problems
                .contains(&Problem::Membership(Membership::Quarantined))
        }) {
            assert!(world.now < until, "board {node} stays in doubt");
            world.run_for(Duration::from_secs(1));
        }
    }
}

/// Reads a strong key as the owner would, and follows the error's advice to remove lost boards.
/// Returns false if every SD card with the ring's data is lost, and the advice is to found a new
/// ring.
fn follow_advice(world: &mut World) -> bool {
    let up = world.up();
    let Some(node) = world.rng.pick(&up) else {
        return true;
    };
    let get = Call::Get {
        key: Key::new("strong/owner").expect("a key"),
        consistency: Default::default(),
    };
    let Some(Err(CallError::NotServed {
        reason: Unavailability::NoQuorum(timeout),
        ..
    })) = world.request(node, get, REQUEST_TIMEOUT)
    else {
        return true;
    };
    let advises_removal = timeout.to_string().contains("--forget");
    for id in timeout.offline.into_iter().filter(|_| advises_removal) {
        let boards = world.nodes.iter().filter(|it| it.card.id() == id);
        if boards.flat_map(|it| &it.running).all(|it| it.departed) {
            let answer = world.request(node, Call::Forget { id }, REQUEST_TIMEOUT);
            world.log(|| format!("{node} is told to forget {id:?}: {answer:?}"));
            if let Some(Err(CallError::Rejected(Rejection::LastReplica(_)))) = answer {
                return false;
            }
        }
    }
    true
}
