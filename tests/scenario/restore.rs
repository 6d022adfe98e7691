//! SD cards that are restored from a backup, which rolls a board's state back to an earlier start.

use std::time::Duration;

use crate::SECOND;
use crate::driver::{MemoryStore, World};
use roundel_base::call::CallError;

/// A ring of `count` boards that stores `gone` and `kept`, and a backup of board 1's SD card taken
/// while it was stopped.
fn formed(count: usize) -> (World, MemoryStore) {
    let mut world = World::new(count);
    world.start_all();
    world.converge(&(0..count).collect::<Vec<_>>(), SECOND * 4);
    world.put(0, "gone", "old").unwrap();
    world.put(0, "kept", "old").unwrap();
    world.run_for(SECOND * 5);
    world.kill(1);
    let backup = world.nodes[1].storage.clone();
    world.start(1);
    world.run_for(SECOND * 5);
    (world, backup)
}

fn settle(world: &mut World) -> Duration {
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
fn restored_card_resurrects_no_removed_key() {
    for count in [2, 3, 5] {
        let (mut world, backup) = formed(count);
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
        world.nodes[1].storage = backup;
        world.start(1);
        settle(&mut world);
        assert_nothing_came_back(&mut world, count);
        assert_eq!(world.replicas_of("kept"), count.min(3));
        assert!(!world.has_damage_flag(1), "the flag goes once it is filled");
        assert!(world.overview(0).health.filling.is_empty());
    }
}

/// The backup is taken while the board runs, so the restore loses no start, only the writes
/// acknowledged since.
#[test]
fn card_restored_from_the_same_incarnation_resurrects_nothing() {
    for count in [2, 3] {
        let (mut world, _) = formed(count);
        let backup = world.nodes[1].storage.clone();
        assert!(world.remove(0, "gone").unwrap());
        drop(world.put(0, "kept", "new").unwrap());
        world.run_for(SECOND * 5);
        world.collect_tombstones();
        world.kill(1);
        world.nodes[1].storage = backup;
        world.start(1);
        settle(&mut world);
        assert_nothing_came_back(&mut world, count);
    }
}

#[test]
fn board_restored_to_its_previous_start_rejoins_within_seconds() {
    for count in [2, 3] {
        let (mut world, backup) = formed(count);
        world.kill(1);
        world.nodes[1].storage = backup;
        world.start(1);
        let took = settle(&mut world);
        println!("{count} boards: together after {took:?}");
        assert!(took < SECOND * 10, "{took:?}");
        world.put(0, "after", "1").unwrap();
        world.put(1, "after", "2").unwrap();
        assert_eq!(world.get(0, "kept"), Ok("\"old\"".to_owned()));
    }
}

#[test]
fn restored_cards_keep_their_data_if_they_may_be_the_only_replicas() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.put(0, "kept", "old").unwrap();
    world.run_for(SECOND * 5);
    let backups: Vec<MemoryStore> = [1, 2]
        .map(|at| {
            world.kill(at);
            world.nodes[at].storage.clone()
        })
        .into();
    world.start(1);
    world.start(2);
    world.run_for(SECOND * 5);
    for (at, backup) in [1, 2].into_iter().zip(backups) {
        world.kill(at);
        world.nodes[at].storage = backup;
    }
    world.start(1);
    world.start(2);
    settle(&mut world);
    assert_eq!(world.get(1, "kept"), Ok("\"old\"".to_owned()));
    let counters = world.overview(1).counters;
    assert!(
        counters.iter().all(|(name, _)| *name != "stores_emptied"),
        "{counters:?}"
    );
}

#[test]
fn resynchronising_board_is_reported_until_it_has_all_data() {
    let (mut world, backup) = formed(3);
    for number in 0..400 {
        world.put(0, &format!("k{number}"), "1").unwrap();
    }
    world.kill(1);
    world.nodes[1].storage = backup;
    world.start(1);
    let mut named = false;
    for _ in 0..600 {
        world.run_for(Duration::from_millis(50));
        for at in [0, 1, 2] {
            let overview = world.overview(at);
            let lacks = world.nodes[1].storage.items.len() < 402;
            named |= lacks && !overview.health.filling.is_empty();
            assert!(
                !(lacks && overview.health.risk.is_none()),
                "board {at} says what is not true: {:?}",
                overview.health
            );
        }
    }
    assert!(named);
    assert_eq!(world.nodes[1].storage.items.len(), 402);
}
