//! The campaign for merged values, its mutants, and the growth of a counter's record.

use std::time::{Duration, Instant};

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::item::Key;
use roundel_base::merge::Mutation;

use super::{joined_state, run, settle};
use crate::campaign;
use crate::checker;
use crate::fault::{Fault, Faults, TO_2038_MS};
use crate::mutant::Mutant;
use crate::world::World;
use crate::{FAILURES_MAX, MUTANT_SEEDS, campaign_seeds, env_number};

/// Number of seeds between two lines of progress.
const SEEDS_PER_REPORT: usize = 500;

#[test]
fn merged_values_keep_every_change_under_random_faults() {
    let count = env_number("ROUNDEL_MERGE_SEEDS").unwrap_or(campaign_seeds() as u64);
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let start = Instant::now();
    let (mut runs, mut operations, mut failures) = (0, 0, 0);
    for seeds in seeds.chunks(SEEDS_PER_REPORT) {
        let totals = campaign::run_many(seeds, run, Mutant::None, FAILURES_MAX - failures);
        runs += totals.runs;
        operations += totals.operations;
        failures += totals.failures.len();
        let took = start.elapsed().as_secs_f64();
        println!("{runs} seeds in {took:.1} s: {operations} operations, {failures} failures");
        if failures >= FAILURES_MAX {
            break;
        }
    }
    assert_eq!(failures, 0, "see above; ROUNDEL_MERGE=1 replays them");
}

/// Asserts that the mutant loses or repeats a change under a seed that the real code passes.
fn assert_loses_change(mutant: Mutant) {
    let seeds: Vec<u64> = (0..MUTANT_SEEDS).collect();
    let totals = campaign::run_many(&seeds, run, mutant, 1);
    let caught = totals.failures.first();
    let (seed, violation) = caught.unwrap_or_else(|| panic!("{mutant:?} was not caught"));
    println!("{mutant:?} caught: seed {seed} {violation}");
    assert!(
        violation.contains("is lost") || violation.contains("twice"),
        "for another reason"
    );
    assert_eq!(run(*seed, Mutant::None, false).violation, None);
}

#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutant_that_folds_after_a_quorum_is_caught() {
    assert_loses_change(Mutant::FoldedAfterQuorum);
}

#[test]
fn mutant_that_extends_a_forgotten_lane_is_caught() {
    assert_loses_change(Mutant::ForgottenLaneExtended);
}

fn key() -> Key {
    Key::new("counter").expect("it is short")
}

/// A healthy ring of three boards, each of which has counted once.
fn counting_ring() -> World {
    let mut world = World::new(0, Faults::none(3), Mutant::None);
    world.start_all();
    world.run_for(Duration::from_secs(3));
    settle(&mut world, checker::check_one_ring);
    (0..3).for_each(|node| count(&mut world, node));
    world
}

fn count(world: &mut World, node: usize) {
    count_with(world, node, Consistency::Quorum);
}

fn count_with(world: &mut World, node: usize, consistency: Consistency) {
    let call = Call::Mutate {
        key: key(),
        mutation: Mutation::Count(1),
        consistency,
    };
    let reply = world.request(node, call, Duration::from_secs(10));
    assert!(
        matches!(reply, Some(Ok(Reply::Mutated { .. }))),
        "{reply:?}"
    );
}

fn assert_small(world: &World, total: u64) {
    let state = joined_state(world, &key());
    assert_eq!(state.total(), total.into());
    let value = state.to_record().and_then(|record| record.value);
    let bytes = value.expect("it has a value").bytes().len();
    println!("{} lanes, {bytes} bytes", state.lanes().count());
    assert!(bytes < 1_024, "the counter takes {bytes} bytes");
}

/// Restarts the boards in turn. Each counts once, `delay` after its start.
fn count_after_restarts(delay: Duration) {
    let restarts = match std::env::var_os("ROUNDEL_LONG") {
        Some(_) => 1_000,
        None => 45,
    };
    let mut world = counting_ring();
    for node in (0..3).cycle().take(restarts) {
        world.apply(Fault::PowerCut(node));
        world.apply(Fault::Start(node));
        world.run_for(delay);
        count(&mut world, node);
        world.run_for(Duration::from_secs(3));
    }
    assert_small(&world, 3 + restarts as u64);
    let lanes = joined_state(&world, &key()).lanes().count();
    assert_eq!(lanes, 3, "each board has one lane");
}

#[test]
fn counter_stays_small_across_restarts() {
    count_after_restarts(Duration::from_secs(3));
}

#[test]
fn counter_of_boots_stays_small() {
    count_after_restarts(Duration::from_millis(100));
}

#[test]
fn counter_stays_small_while_a_board_is_offline() {
    let mut world = counting_ring();
    world.apply(Fault::PowerCut(2));
    world.run_for(Duration::from_secs(5));
    (0..100).for_each(|turn| count(&mut world, turn % 2));
    assert_small(&world, 103);
}

/// Restarts board 0 out of reach of the others, counts there, and reconnects it.
fn count_alone(world: &mut World, clock_off_ms: i64) {
    world.apply(Fault::PowerCut(0));
    world.apply(Fault::Partition(vec![vec![0]]));
    world.apply(Fault::Clock(0, clock_off_ms));
    world.apply(Fault::Full(0, false));
    world.apply(Fault::Start(0));
    world.run_for(Duration::from_secs(4));
    count_with(world, 0, Consistency::One);
    world.apply(Fault::Clock(0, 0));
    world.apply(Fault::Heal);
    world.run_for(Duration::from_secs(45));
}

#[test]
fn change_numbers_do_not_repeat_after_a_clock_was_ahead() {
    let mut world = counting_ring();
    count_alone(&mut world, TO_2038_MS);
    // Only the other boards store this count, so board 0 does not find it after its restart.
    world.apply(Fault::Full(0, true));
    count(&mut world, 0);
    count_alone(&mut world, 0);
    assert_small(&world, 6);
}
