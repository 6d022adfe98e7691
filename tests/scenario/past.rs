//! Scenarios of cards that are put back from a copy: boards that have forgotten starts of theirs.

use std::time::Duration;

use crate::SECOND;
use crate::driver::{Medium, World};
use roundel_base::call::CallError;

/// A ring of so many boards that holds `gone` and `kept`, and board 1's card as it is after it
/// stopped.
fn formed(count: usize) -> (World, Medium) {
    let mut world = World::new(count);
    world.start_all();
    world.converge(&(0..count).collect::<Vec<_>>(), SECOND * 4);
    world.put(0, "gone", "old").unwrap();
    world.put(0, "kept", "old").unwrap();
    world.run_for(SECOND * 5);
    world.kill(1);
    let copy = world.nodes[1].medium.clone();
    world.start(1);
    world.run_for(SECOND * 5);
    (world, copy)
}

fn together(world: &mut World) -> Duration {
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    let took = world.converge(&all, SECOND * 30);
    world.run_for(SECOND * 15);
    took
}

/// Asserts that every board has the new value of `kept` and none of `gone`.
fn assert_nothing_came_back(world: &mut World, count: usize) {
    for at in 0..count {
        assert_eq!(
            world.get(at, "gone"),
            Err(CallError::NotFound),
            "{count}, at {at}"
        );
        assert_eq!(
            world.get(at, "kept"),
            Ok("\"new\"".to_owned()),
            "{count}, at {at}"
        );
    }
}

#[test]
fn a_card_put_back_from_a_copy_brings_no_removed_key_back() {
    for count in [2, 3, 5] {
        let (mut world, copy) = formed(count);
        assert!(world.remove(0, "gone").unwrap());
        drop(world.put(0, "kept", "new").unwrap());
        world.run_for(SECOND * 5);
        world.collect_tombstones();
        for _ in 0..2 {
            world.kill(1);
            world.start(1);
            world.run_for(SECOND * 5);
        }
        world.kill(1);
        world.nodes[1].medium = copy;
        world.start(1);
        together(&mut world);
        assert_nothing_came_back(&mut world, count);
        assert_eq!(world.copies_of("kept"), count.min(3));
        assert!(!world.is_marked(1), "the mark goes once it is filled");
        assert!(world.overview(0).health.filling.is_empty());
    }
}

/// Copied while it ran: no start is forgotten, only what was acknowledged since.
#[test]
fn a_card_put_back_as_it_was_in_this_very_start_brings_nothing_back() {
    for count in [2, 3] {
        let (mut world, _) = formed(count);
        let copy = world.nodes[1].medium.clone();
        assert!(world.remove(0, "gone").unwrap());
        drop(world.put(0, "kept", "new").unwrap());
        world.run_for(SECOND * 5);
        world.collect_tombstones();
        world.kill(1);
        world.nodes[1].medium = copy;
        world.start(1);
        together(&mut world);
        assert_nothing_came_back(&mut world, count);
    }
}

#[test]
fn a_copy_that_is_one_start_old_is_back_within_seconds() {
    for count in [2, 3] {
        let (mut world, copy) = formed(count);
        world.kill(1);
        world.nodes[1].medium = copy;
        world.start(1);
        let took = together(&mut world);
        println!("{count} boards: together after {took:?}");
        assert!(took < SECOND * 10, "{took:?}");
        world.put(0, "after", "1").unwrap();
        world.put(1, "after", "2").unwrap();
        assert_eq!(world.get(0, "kept"), Ok("\"old\"".to_owned()));
    }
}

#[test]
fn so_many_cards_put_back_that_they_may_be_the_only_copies_are_kept() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.put(0, "kept", "old").unwrap();
    world.run_for(SECOND * 5);
    let copies: Vec<Medium> = [1, 2]
        .map(|at| {
            world.kill(at);
            world.nodes[at].medium.clone()
        })
        .into();
    world.start(1);
    world.start(2);
    world.run_for(SECOND * 5);
    for (at, copy) in [1, 2].into_iter().zip(copies) {
        world.kill(at);
        world.nodes[at].medium = copy;
    }
    world.start(1);
    world.start(2);
    together(&mut world);
    assert_eq!(world.get(1, "kept"), Ok("\"old\"".to_owned()));
    let counters = world.overview(1).counters;
    assert!(
        counters.iter().all(|(name, _)| *name != "stores_emptied"),
        "{counters:?}"
    );
}

#[test]
fn a_board_that_is_filled_is_named_until_it_has_all() {
    let (mut world, copy) = formed(3);
    for number in 0..400 {
        world.put(0, &format!("k{number}"), "1").unwrap();
    }
    world.kill(1);
    world.nodes[1].medium = copy;
    world.start(1);
    let mut named = false;
    for _ in 0..600 {
        world.run_for(Duration::from_millis(50));
        for at in [0, 1, 2] {
            let overview = world.overview(at);
            let lacks = world.nodes[1].medium.items.len() < 402;
            named |= lacks && !overview.health.filling.is_empty();
            assert!(
                !(lacks && overview.health.risk.is_none()),
                "board {at} says what is not true: {:?}",
                overview.health
            );
        }
    }
    assert!(named);
    assert_eq!(world.nodes[1].medium.items.len(), 402);
}
