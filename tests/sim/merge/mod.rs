//! Counters, sets and maps under random faults, in rings of two to five boards.
//!
//! Clients change a few keys at any board and at every consistency level, and also put and remove
//! some of them. After the faults all replicas must become equal, every reply and the final values
//! must agree with the history (`check`), and one change by each board must fold its lanes.
//!
//! A world is short, so that thousands can run. `ROUNDEL_MERGE_SEEDS` sets their number.

mod check;
mod client;
mod history;
mod mutant;
mod plan;
mod tests;

use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::item::Key;
use roundel_base::merge::{BoardTag, Merged};
use roundel_base::store::{Load, Loaded};
use roundel_base::time::Time;
use roundel_base::version::Stamp;

use self::check::Circumstances;
pub use self::client::Clients;
use self::history::{Action, Content, Operation};
use self::plan::{Plan, Theme};
use crate::campaign::{self, Outcome};
use crate::checker;
use crate::mutant::Mutant;
use crate::rng::SimRng;
use crate::world::{SimEvent, World};

/// Time for the boards to form their rings.
const FORMING_TIME: Duration = Duration::from_secs(2);
/// Time for a board that is cut off to be detected as offline.
const DETECTION_TIME: Duration = Duration::from_secs(4);
/// Time for tombstones to be collected.
const REST_TIME: Duration = Duration::from_secs(50);
/// Duration of the random faults.
const FAULT_TIME: Duration = Duration::from_secs(12);
/// Range of the pause between two bursts of operations, and between the operations of a burst.
const BURST_PAUSE: (Duration, Duration) = (Duration::from_millis(20), Duration::from_millis(900));
const OPERATION_PAUSE: (Duration, Duration) = (Duration::ZERO, Duration::from_millis(15));
/// Probability, per million, that a fault strikes while an operation is being written.
const STRIKE_CHANCE: u32 = 60_000;
/// Time allowed for each step after the faults.
const SETTLED_WITHIN: Duration = Duration::from_secs(60);
/// For this long after a replica was slow, a board does not query it only in order to fold.
const SLOW_TIME: Duration = Duration::from_secs(2);
/// The most lanes that a change leaves to a board: the product's `UNSETTLED_LANES_MAX`. Until the
/// others have confirmed a board's items, one of its lanes may exist only on a former replica. To
/// fold safely it must then query the whole ring, which it does only above this number.
const LANES_MAX: usize = 4;
/// A timestamp this far ahead of the true time comes from a wrong clock.
const FUTURE_MS: u64 = 3_600_000;

/// Runs one seed.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut rng = SimRng::new(seed.rotate_left(32));
    let (plan, faults) = Plan::draw(&mut rng);
    let mut operations = 0;
    let outcome = campaign::run_workload(seed, faults, mutant, verbose, |world| {
        world.log(|| format!("{plan:?} {:?}", world.faults));
        world.merging = Some(Clients::draw(&mut rng));
        workload(world, &plan);
        let keys = world.merge_clients().keys.iter();
        operations = keys.map(|it| it.operations.len()).sum();
    });
    Outcome {
        operations,
        ..outcome
    }
}

fn workload(world: &mut World, plan: &Plan) {
    plan.start(world);
    world.run_for(FORMING_TIME);
    // The first change raises the ring, for which all of its boards must be online.
    run_clients(world, plan, Duration::from_secs(1));
    world.nemesis_on = true;
    plan.begin_theme(world);
    if matches!(plan.theme, Theme::Removal | Theme::ClockAhead) {
        run_clients(world, plan, DETECTION_TIME);
    }
    let is_removed = plan.remove_board(world);
    if plan.has_rest {
        remove_keys(world);
        world.run_for(REST_TIME);
    }
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    run_clients(world, plan, FAULT_TIME);
    // Boards are asked to rejoin at whole seconds.
    world.run_until(Time(world.now.0.next_multiple_of(1_000_000)));
    campaign::end_faults(world);
    campaign::recover(world);
    await_replies(world);
    let is_restored = plan.theme == Theme::Restore && world.damaged.is_some();
    let circumstances = Circumstances {
        is_card_damaged: world.damaged.is_some(),
        is_restore_unnoticed: is_restored && !world.merge_clients().is_damage_noticed,
        removed_board: is_removed.then_some(plan.board),
        had_other_ring: world.second_ring.is_some(),
        future: Stamp::new(world.true_wall_ms() + FUTURE_MS, 0),
    };
    check_values(world, &circumstances);
    check_lanes_fold(world);
    check_values(world, &circumstances);
    settle(world, |world| checker::check_equal(world));
}

/// Sends bursts of operations. Most of a burst goes to one board, where they wait for each other.
fn run_clients(world: &mut World, plan: &Plan, time: Duration) {
    let until = world.now + time;
    while world.now < until {
        let mut node = world.rng.below(world.faults.nodes);
        for _ in 0..world.rng.between(1, 5) {
            if world.rng.below(3) == 0 || !is_responsive(world, node) {
                node = world.rng.below(world.faults.nodes);
            }
            if !is_responsive(world, node) {
                continue;
            }
            let consistency = match world.rng.below(100) {
                share if share < plan.one_percent => Consistency::One,
                92.. => Consistency::All,
                _ => Consistency::Quorum,
            };
            if world.nemesis_on && world.rng.chance(STRIKE_CHANCE) {
                plan::strike(world, node);
            }
            world.send_random_change(node, consistency);
            pause(world, OPERATION_PAUSE);
        }
        pause(world, BURST_PAUSE);
    }
}

fn is_responsive(world: &World, node: usize) -> bool {
    world.nodes[node].is_up() && world.nodes[node].paused_until <= world.now
}

fn pause(world: &mut World, range: (Duration, Duration)) {
    let time = world.rng.duration(range);
    world.run_for(time);
    world.collect_replies();
}

/// Removes the keys that clients may remove, so that there are tombstones to collect.
fn remove_keys(world: &mut World) {
    for key in 0..world.merge_clients().keys.len() {
        let node = world.rng.below(world.faults.nodes);
        let history = &world.merge_clients().keys[key];
        if let Some(kind) = history.kind.filter(|_| history.has_resets)
            && is_responsive(world, node)
        {
            let remove = Operation::new(Action::Remove, kind, Consistency::Quorum, node);
            world.send_change(key, remove);
        }
    }
}

fn settle(world: &mut World, condition: impl Fn(&mut World) -> Result<(), String>) {
    campaign::wait(world, world.now + SETTLED_WITHIN, condition);
}

fn await_replies(world: &mut World) {
    settle(world, |world| {
        world.collect_replies();
        let is_idle = world.merge_clients().is_idle();
        is_idle.then_some(()).ok_or("a call is not answered".into())
    });
}

/// Reads every key from all of its replicas, and checks its history.
fn check_values(world: &mut World, circumstances: &Circumstances) {
    for index in 0..world.merge_clients().keys.len() {
        let last = read_final(world, index);
        let history = &world.merge_clients().keys[index];
        if let Err(violation) = check::check_key(history, &last, circumstances) {
            panic!("{violation}");
        }
    }
}

fn read_final(world: &mut World, index: usize) -> Content {
    let until = world.now + SETTLED_WITHIN;
    loop {
        let call = Call::Get {
            key: world.merge_clients().keys[index].key.clone(),
            consistency: Consistency::All,
        };
        let node = world.rng.pick(&world.up()).expect("a board runs");
        // A read that meets a damaged value restarts its board, and is not answered.
        match world.request(node, call, Duration::from_secs(6)) {
            Some(Ok(Reply::Value { value, version, .. })) => {
                return world.merge_clients().keys[index].decode(Some(&value), &version);
            }
            Some(Err(CallError::NotFound)) => return Content::default(),
            other => assert!(
                world.now < until,
                "merged{index} stays unreadable: {other:?}"
            ),
        }
        world.run_for(Duration::from_millis(500));
    }
}

/// The state of a key on the SD card of a board.
fn stored_state(world: &World, node: usize, key: &Key) -> Option<Merged> {
    let node = &world.nodes[node];
    node.version(key)?;
    let store = node.store.as_ref().ok()?;
    match store.load(&node.card.disk, &Load::Item(key.clone())) {
        Ok(Loaded::Item(record)) => Merged::of(&record?),
        other => panic!("{key} is readable, but loads as {other:?}"),
    }
}

/// The join of all replicas of a key.
fn joined_state(world: &World, key: &Key) -> Merged {
    let states = world.up().into_iter();
    let states = states.filter_map(|node| stored_state(world, node, key));
    states.fold(Merged::default(), Merged::join)
}

/// The number of lanes of the actor under which a board would make its next change.
fn own_lanes(world: &World, node: usize, state: &Merged) -> usize {
    let cluster = world.nodes[node].running.as_ref().and_then(|it| it.cluster);
    let tag = BoardTag::new(
        &world.nodes[node].card.id(),
        cluster.expect("it is in a ring"),
    );
    let own = state.shown_parts().iter().filter(|it| tag.owns(&it.actor));
    let newest = own.max_by_key(|part| part.lanes.last().map(|lane| lane.born));
    newest.map_or(0, |part| part.lanes.len())
}

/// In a healthy ring, a change by a board with several lanes leaves it with few. The folded lanes
/// are then checked like all others.
fn check_lanes_fold(world: &mut World) {
    for index in 0..world.merge_clients().keys.len() {
        let key = world.merge_clients().keys[index].key.clone();
        for node in world.up() {
            let state = joined_state(world, &key);
            let Some(kind) = state.kind().filter(|_| own_lanes(world, node, &state) > 1) else {
                continue;
            };
            if own_lanes(world, node, &state) >= LANES_MAX {
                world.run_for(SLOW_TIME);
            }
            let write = Operation::new(Action::Write(0), kind, Consistency::Quorum, node);
            world.send_change(index, write);
            await_replies(world);
            let lanes = own_lanes(world, node, &joined_state(world, &key));
            assert!(
                lanes <= LANES_MAX,
                "board {node} keeps {lanes} lanes in {key}"
            );
        }
    }
}
