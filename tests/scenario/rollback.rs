//! Stores of boards that have run the first release, which has no strong keys, in a ring that has.

use roundel_base::call::{CallError, Event};
use roundel_base::health::{Problem, Strong};
use roundel_base::store::META_RECONCILED;

use super::strong::{key, voters, wait_for_voters};
use super::{SECOND, all, formed, problems};
use crate::driver::World;

/// Restarts a board with the ordinary items that its puts have stored in that release.
fn restart_with_puts(world: &mut World, board: usize, names: &[&str], value: &str) {
    world.put(board, "plain", value).unwrap();
    world.run_for(SECOND);
    let record = world.nodes[board].storage.items[&key("plain")].clone();
    world.kill(board);
    let items = &mut world.nodes[board].storage.items;
    items.extend(names.iter().map(|name| (key(name), record.clone())));
    world.start(board);
    world.run_for(SECOND * 20);
}

fn with_strong_key(count: usize) -> World {
    let mut world = formed(count);
    world.put(0, "strong/a", "1").unwrap();
    world.run_for(SECOND * 3);
    world
}

fn not_adopted(world: &mut World, at: usize) -> Vec<String> {
    let names = problems(world, at).into_iter().flat_map(|it| match it {
        Problem::Strong(Strong::NotAdopted(names, _)) => names,
        _ => Vec::new(),
    });
    names.collect()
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
    assert!(voters(&mut world, 3).epoch > 0);
}

#[test]
fn puts_on_an_old_board_are_adopted_or_reported_after_its_update() {
    let mut world = formed(3);
    restart_with_puts(
        &mut world,
        2,
        &["strong/removed", "strong/changed"],
        "early",
    );
    assert_eq!(world.remove(0, "strong/removed"), Ok(true));
    world.put(0, "strong/changed", "strong").unwrap();
    world.put(0, "strong/same", "1").unwrap();
    world.run_for(SECOND * 3);

    restart_with_puts(
        &mut world,
        2,
        &["strong/changed", "strong/new", "strong/same"],
        "1",
    );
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
    restart_with_puts(&mut world, 2, &[], "1");
    assert_eq!(world.get(0, "strong/new"), Err(CallError::NotFound));
    assert!(not_adopted(&mut world, 2).is_empty());
}

#[test]
fn board_without_a_reconciliation_mark_reports_its_puts() {
    let mut world = with_strong_key(3);
    // The first release with strong keys stores no mark.
    let metas = &mut world.nodes[2].storage.metas;
    assert!(metas.remove(META_RECONCILED).is_some());
    restart_with_puts(&mut world, 2, &["strong/new"], "1");
    assert_eq!(world.get(0, "strong/new"), Err(CallError::NotFound));
    assert_eq!(not_adopted(&mut world, 2), ["strong/new"]);
}
