//! Quarantine of boards whose journal was damaged, so that their store opens in an earlier state.

use roundel_base::call::CallError;

use crate::driver::{MemoryStore, World};
use crate::{SECOND, all};

const KEYS: usize = 60;

fn formed(count: usize) -> World {
    let mut world = World::new(count);
    world.start_all();
    world.converge(&all(count), SECOND * 4);
    for i in 0..KEYS {
        world.put(0, &format!("k{i}"), "old").unwrap();
    }
    world.run_for(SECOND * 5);
    world
}

/// Removes a third of the keys and collects their tombstones, and overwrites another third.
fn change_keys(world: &mut World) {
    for i in 0..KEYS {
        let key = format!("k{i}");
        match i % 3 {
            0 => assert!(world.remove(1, &key).unwrap()),
            1 => drop(world.put(1, &key, "new").unwrap()),
            _ => {}
        }
    }
    world.run_for(SECOND * 5);
    world.collect_tombstones();
}

fn assert_latest_state(world: &mut World, at: usize, replicas: usize) {
    for i in 0..KEYS {
        let key = format!("k{i}");
        let (expected, replicas) = match i % 3 {
            0 => (Err(CallError::NotFound), 0),
            1 => (Ok("\"new\"".to_owned()), replicas),
            _ => (Ok("\"old\"".to_owned()), replicas),
        };
        assert_eq!(world.get(at, &key), expected, "{key} at {at}");
        assert_eq!(world.replicas_of(&key), replicas, "copies of {key}");
    }
}

#[test]
fn damaged_board_is_resynchronised_and_resurrects_nothing() {
    let mut world = formed(5);
    let earlier = world.nodes[3].storage.clone();
    change_keys(&mut world);
    world.kill(3);
    world.damage(3, earlier);
    world.start(3);
    let took = world.converge(&all(5), SECOND * 20);
    println!("a member again after {took:?}");
    world.run_for(SECOND * 20);
    for at in [0, 3] {
        assert_latest_state(&mut world, at, 3);
    }
    assert_eq!(world.counter(3, "stores_emptied"), 1);
    assert!(!world.has_damage_flag(3), "the flag goes once it is filled");
}

#[test]
fn isolated_quarantined_board_serves_no_reads() {
    let mut world = formed(3);
    let earlier = world.nodes[2].storage.clone();
    change_keys(&mut world);
    world.kill(2);
    world.damage(2, earlier);
    world.partition(&[&[0, 1], &[2]]);
    world.start(2);
    world.run_for(SECOND * 30);
    for i in [0, 1, 2] {
        let answer = world.get(2, &format!("k{i}"));
        assert!(
            answer.as_ref().is_err_and(CallError::is_unavailable),
            "k{i}: {answer:?}"
        );
    }
    world.heal();
    for at in all(3) {
        world.announce(at);
    }
    world.converge(&all(3), SECOND * 20);
    world.run_for(SECOND * 10);
    assert_latest_state(&mut world, 2, 3);
}

#[test]
fn isolated_quarantined_board_serves_its_data_after_the_grace_time() {
    let mut world = formed(2);
    let earlier = world.nodes[1].storage.clone();
    change_keys(&mut world);
    world.kill(0);
    world.kill(1);
    world.damage(1, earlier);
    world.start(1);
    let grace = world.grace_time;
    world.run_for(grace + SECOND * 5);
    assert_eq!(world.get(1, "k1"), Ok("\"old\"".to_owned()));
    assert!(!world.has_damage_flag(1));
}

#[test]
fn single_board_keeps_the_data_that_survived_the_damage() {
    let mut world = formed(1);
    let earlier = world.nodes[0].storage.clone();
    world.kill(0);
    world.damage(0, earlier);
    world.start(0);
    world.run_for(SECOND * 5);
    assert_eq!(world.get(0, "k5"), Ok("\"old\"".to_owned()));
    assert!(!world.has_damage_flag(0));
}

/// A ring whose founder is stopped, with its store rolled back to before the other boards joined.
fn rolled_back_founder() -> World {
    let mut world = World::new(3);
    world.start(0);
    world.converge(&[0], SECOND * 4);
    world.put(0, "early", "old").unwrap();
    let earlier = world.nodes[0].storage.clone();
    world.start(1);
    world.start(2);
    world.converge(&all(3), SECOND * 10);
    world.put(1, "late", "new").unwrap();
    assert!(world.remove(1, "early").unwrap());
    world.run_for(SECOND * 5);
    world.collect_tombstones();
    world.kill(0);
    world.damage(0, earlier);
    world
}

#[test]
fn rolled_back_founder_serves_no_reads_while_isolated() {
    let mut world = rolled_back_founder();
    world.partition(&[&[0], &[1, 2]]);
    world.start(0);
    world.run_for(SECOND * 30);
    for key in ["early", "late"] {
        let answer = world.get(0, key);
        let is_refused = answer.as_ref().is_err_and(CallError::is_unavailable);
        assert!(is_refused, "{key}: {answer:?}");
    }
    // The same holds after another restart.
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 5);
    assert!(world.get(0, "late").is_err());
    world.heal();
    for at in all(3) {
        world.announce(at);
    }
    world.converge(&all(3), SECOND * 20);
    world.run_for(SECOND * 10);
    for at in all(3) {
        assert_eq!(world.get(at, "early"), Err(CallError::NotFound), "at {at}");
        assert_eq!(world.get(at, "late"), Ok("\"new\"".to_owned()), "at {at}");
    }
    assert_eq!(world.replicas_of("late"), 3);
    assert!(!world.has_damage_flag(0));
}

#[test]
fn rolled_back_founder_is_resynchronised_when_peers_are_reachable() {
    let mut world = rolled_back_founder();
    world.start(0);
    world.converge(&all(3), SECOND * 20);
    world.run_for(SECOND * 10);
    assert_eq!(world.get(0, "early"), Err(CallError::NotFound));
    assert_eq!(world.replicas_of("late"), 3);
}

#[test]
fn no_data_is_dropped_when_all_boards_are_damaged() {
    let mut world = formed(3);
    for at in all(3) {
        let now = world.nodes[at].storage.clone();
        world.kill(at);
        world.damage(at, now);
    }
    world.start_all();
    let took = world.converge(&all(3), SECOND * 20);
    println!("together again after {took:?}");
    world.run_for(SECOND * 10);
    for i in 0..KEYS {
        let key = format!("k{i}");
        assert_eq!(world.get(i % 3, &key), Ok("\"old\"".to_owned()), "{key}");
        assert_eq!(world.replicas_of(&key), 3, "{key}");
    }
    assert_eq!(world.counter(0, "stores_emptied"), 0);
}

#[test]
fn emptied_board_counts_in_no_quorum_until_synced_with_all_peers() {
    let mut world = formed(3);
    let earlier = world.nodes[2].storage.clone();
    // Board 1, the other replica of what board 2 acknowledged, is offline. Only board 0 is
    // reachable.
    world.kill(2);
    world.damage(2, earlier);
    world.kill(1);
    world.start(2);
    world.run_for(SECOND * 20);
    assert_eq!(world.counter(2, "stores_emptied"), 1);
    let absent = world.get(2, "never written");
    assert!(
        absent.as_ref().is_err_and(CallError::is_unavailable),
        "what board 1 may hold decides, not an emptied board: {absent:?}"
    );
    world.kill(2);
    world.start(2);
    world.run_for(SECOND * 5);
    let absent = world.get(2, "never written");
    assert!(
        absent.as_ref().is_err_and(CallError::is_unavailable),
        "nor after another start: {absent:?}"
    );
    world.start(1);
    world.converge(&all(3), SECOND * 20);
    world.run_for(SECOND * 10);
    assert_eq!(world.get(2, "never written"), Err(CallError::NotFound));
    assert!(!world.has_damage_flag(2));
}

/// The others ask the board for its items just before it joins again, and a restart loses that.
#[test]
fn replicas_are_confirmed_although_a_board_with_a_new_disk_restarts_while_it_joins() {
    for boards in [2, 3] {
        for restart_ms in (20..200).step_by(20) {
            let mut world = crate::formed(boards);
            world.fill(1, "k", 300);
            world.run_for(SECOND * 3);
            world.kill(1);
            world.run_for(SECOND * 15);
            world.damage(1, MemoryStore::default());
            world.nodes[1].store_delay = SECOND / 3;
            for other in [0, 2] {
                world.lag.insert((1, other), SECOND / 20);
            }
            world.start(1);
            world.run_for(SECOND / 1_000 * restart_ms);
            world.kill(1);
            world.start(1);
            world.run_for(SECOND * 60);
            for at in all(boards) {
                let risk = world.overview(at).health.risk;
                assert_eq!(risk, None, "{boards} boards, restart after {restart_ms} ms");
            }
        }
    }
}
