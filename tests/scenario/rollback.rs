//! Rings with strong keys in which a board is rolled back to the first release, which has none.

use roundel_base::call::{CallError, Event, HealthProblem, WriteOutcome};
use roundel_base::store::META_RECONCILED;

use super::strong::{leader, voters, wait_for_voters};
use super::{SECOND, all, formed, problems};
use crate::driver::World;

fn restart(world: &mut World, board: usize, is_first_release: bool) {
    world.kill(board);
    world.nodes[board].is_first_release = is_first_release;
    world.start(board);
}

fn with_strong_key(count: usize) -> World {
    let mut world = formed(count);
    world.put(0, "strong/a", "1").unwrap();
    world.run_for(SECOND * 3);
    world
}

fn not_adopted(world: &mut World, at: usize) -> Vec<String> {
    let names = problems(world, at).into_iter().flat_map(|it| match it {
        HealthProblem::StrongPutsNotAdopted { names, .. } => names,
        _ => Vec::new(),
    });
    names.collect()
}

#[test]
fn two_voters_continue_beside_a_rolled_back_board() {
    // The leader may stop before or after it notices the rollback, and the old board may have been
    // the leader.
    for (old, pause_s) in [(0, 0), (0, 12), (1, 0), (1, 12), (2, 0), (2, 12)] {
        let mut world = with_strong_key(3);
        let good: Vec<_> = all(3).into_iter().filter(|it| *it != old).collect();
        let first = leader(&mut world, 0);
        restart(&mut world, old, true);
        world.converge(&all(3), SECOND * 10);
        world.run_for(SECOND * pause_s);
        let (stops, stays) = match good[0] == first {
            true => (good[0], good[1]),
            false => (good[1], good[0]),
        };
        world.stop(stops, SECOND * 20);
        world.run_for(SECOND * 8);
        world.kill(stops);
        world.put(stays, "strong/a", "2").expect("one board votes");
        world.start(stops);
        world.converge(&all(3), SECOND * 20);
        wait_for_voters(&mut world, stays, &good);
        world.put(stops, "strong/a", "3").expect("two boards vote");

        restart(&mut world, old, false);
        world.run_for(SECOND * 10);
        wait_for_voters(&mut world, stays, &all(3));
        assert_eq!(world.get(old, "strong/a").as_deref(), Ok("\"3\""));
    }
}

/// After a power cut only `spare` and one voter start, and that voter is rolled back.
fn assert_put_is_refused(world: &mut World, spare: usize) {
    let count = world.nodes.len();
    let old = (spare + 1) % count;
    (0..count).for_each(|board| world.kill(board));
    restart(world, old, true);
    world.start(spare);
    world.run_for(SECOND * 10);
    let put = world.put(spare, "strong/a", "2");
    let Err(CallError::NotServed { reason, outcome }) = put else {
        panic!("{put:?}");
    };
    assert_eq!(outcome, Some(WriteOutcome::NotWritten));
    assert!(reason.to_string().contains("Update"), "{reason}");
    let offline = (0..count).filter(|it| ![old, spare].contains(it));
    offline.for_each(|board| world.start(board));
    world.converge(&all(count), SECOND * 20);
    assert_eq!(world.get(spare, "strong/a").as_deref(), Ok("\"1\""));
}

#[test]
fn non_voter_refuses_a_put_beside_an_old_board() {
    let mut world = with_strong_key(4);
    let voters = voters(&mut world, 0).voters;
    let spare = world.nodes.iter().position(|it| !voters.contains(&it.id));
    assert_put_is_refused(&mut world, spare.expect("three of four vote"));
}

#[test]
fn a_board_that_joins_later_learns_that_the_ring_has_strong_keys() {
    let mut world = World::new(4);
    (0..3).for_each(|board| world.start(board));
    world.converge(&all(3), SECOND * 4);
    world.put(0, "strong/a", "1").unwrap();
    wait_for_voters(&mut world, 0, &all(3));
    world.start(3);
    world.converge(&all(4), SECOND * 10);
    wait_for_voters(&mut world, 3, &all(3));
    assert_put_is_refused(&mut world, 3);
}

#[test]
fn puts_on_an_old_board_are_adopted_or_reported_after_its_update() {
    let mut world = World::new(3);
    world.nodes[2].is_first_release = true;
    world.start_all();
    world.converge(&all(3), SECOND * 4);
    world.put(2, "strong/removed", "early").unwrap();
    world
        .put(0, "strong/changed", "early")
        .expect("it is ordinary");
    restart(&mut world, 2, false);
    world.run_for(SECOND * 10);
    assert_eq!(world.remove(0, "strong/removed"), Ok(true));
    world.put(0, "strong/changed", "strong").unwrap();
    world.put(0, "strong/same", "1").unwrap();
    world.run_for(SECOND * 3);

    restart(&mut world, 2, true);
    world.run_for(SECOND * 10);
    for name in ["strong/changed", "strong/new", "strong/same"] {
        world.put(2, name, "1").unwrap();
    }
    restart(&mut world, 2, false);
    world.run_for(SECOND * 20);
    assert_eq!(world.get(0, "strong/new").as_deref(), Ok("\"1\""));
    assert_eq!(world.get(0, "strong/changed").as_deref(), Ok("\"strong\""));
    assert_eq!(world.get(0, "strong/removed"), Err(CallError::NotFound));
    assert_eq!(not_adopted(&mut world, 2), ["strong/changed"]);
    let is_reported = |(_, event): &(_, Event)| match event {
        Event::Conflict { key, .. } => key.as_str() == "strong/changed",
        _ => false,
    };
    assert!(world.events.iter().any(is_reported));

    // Each put is reconciled once.
    assert_eq!(world.remove(0, "strong/new"), Ok(true));
    restart(&mut world, 2, false);
    world.run_for(SECOND * 20);
    assert_eq!(world.get(0, "strong/new"), Err(CallError::NotFound));
    assert!(not_adopted(&mut world, 2).is_empty());
}

#[test]
fn board_without_a_reconciliation_mark_reports_its_puts() {
    let mut world = with_strong_key(3);
    restart(&mut world, 2, true);
    // The first release with strong keys stores no mark.
    assert!(
        world.nodes[2]
            .storage
            .metas
            .remove(META_RECONCILED)
            .is_some()
    );
    world.run_for(SECOND * 10);
    world.put(2, "strong/new", "1").unwrap();
    restart(&mut world, 2, false);
    world.run_for(SECOND * 20);
    assert_eq!(world.get(0, "strong/new"), Err(CallError::NotFound));
    assert_eq!(not_adopted(&mut world, 2), ["strong/new"]);
}
