//! Boards that are suspected, stay offline, are removed and come back.

use std::time::Duration;

use roundel_base::call::{Call, Consistency, Event};
use roundel_base::item::{Key, Value};

use crate::driver::World;
use crate::{SECOND, all, formed, is_removal_blocked, problems};

const GRACE: Duration = Duration::from_secs(600);

/// Number of boards in a board's roster.
fn members(world: &mut World, at: usize) -> usize {
    world.overview(at).members.len()
}

#[test]
fn all_boards_suspect_a_dead_board_before_declaring_it_down() {
    let mut world = formed(6);
    let dead = world.nodes[2].id;
    world.kill(2);
    world.converge(&[0, 1, 3, 4, 5], SECOND * 4);
    for at in [0, 1, 3, 4, 5] {
        let position_of =
            |event: Event| world.events.iter().position(|e| *e == (at, event.clone()));
        let suspected = position_of(Event::NodeSuspected(dead));
        let down = position_of(Event::NodeDown(dead));
        assert!(suspected.is_some(), "{at} tells the suspicion");
        assert!(suspected < down, "{at}");
    }
}

#[test]
fn board_that_receives_nothing_gets_no_other_board_suspected() {
    let mut world = formed(5);
    for other in 1..5 {
        world.cut_one_way(other, &[0]);
    }
    let deaf = world.nodes[0].id;
    world.run_for(SECOND * 20);
    let wrong = world.events.iter().filter(|(at, event)| {
        *at != 0 && matches!(event, Event::NodeDown(id) | Event::NodeSuspected(id) if *id != deaf)
    });
    assert_eq!(wrong.count(), 0);
    world.fill(3, "k", 20);
    world.heal();
    world.converge(&all(5), SECOND * 30);
}

#[test]
fn majority_removes_offline_board_and_restores_its_replicas() {
    let mut world = formed(5);
    world.fill(0, "k", 60);
    world.kill(3);
    world.run_for(GRACE - SECOND * 5);
    assert_eq!(
        members(&mut world, 0),
        5,
        "not before the grace time is over"
    );
    let seen = world.overview(0).members;
    let reported = seen.iter().find(|m| !m.alive).unwrap().giving_up.unwrap();
    assert!(
        reported.after < SECOND * 10 && !reported.after.is_zero(),
        "{reported:?}"
    );
    assert_eq!((reported.present, reported.needed), (4, 3));
    world.run_for(SECOND * 20);
    for at in [0, 1, 2, 4] {
        assert_eq!(members(&mut world, at), 4, "board {at}");
    }
    world.run_for(SECOND * 10);
    for i in 0..60 {
        assert_eq!(world.replicas_of(&format!("k{i}")), 3, "k{i}");
    }
    let removals: u64 = [0, 1, 2, 4]
        .iter()
        .map(|at| world.counter(*at, "boards_given_up"))
        .sum();
    assert!(removals >= 1);
}

#[test]
fn minority_removes_no_board() {
    let mut world = formed(5);
    world.partition(&[&[0, 1], &[2, 3, 4]]);
    world.run_for(GRACE * 2);
    assert_eq!(members(&mut world, 0), 5);
    assert_eq!(members(&mut world, 1), 5);
    let reported = problems(&mut world, 0);
    assert!(is_removal_blocked(&reported, 2, 5, 3), "{reported:?}");
    for at in [2, 3, 4] {
        assert_eq!(members(&mut world, at), 3, "the majority gave up the two");
    }
}

#[test]
fn half_of_a_ring_removes_no_board() {
    let mut world = formed(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.run_for(GRACE * 2);
    for at in 0..4 {
        assert_eq!(members(&mut world, at), 4, "board {at}");
    }
    world.heal();
    world.converge(&all(4), SECOND * 30);
}

#[test]
fn board_that_returns_within_the_grace_time_stays_a_member() {
    let mut world = formed(3);
    for _ in 0..3 {
        world.kill(2);
        world.run_for(GRACE - SECOND * 30);
        world.start(2);
        world.converge(&all(3), SECOND * 20);
    }
    assert_eq!(members(&mut world, 0), 3);
}

#[test]
fn restart_resets_the_grace_timer_for_offline_boards() {
    let mut world = formed(5);
    world.kill(4);
    world.run_for(GRACE / 2);
    for at in [0, 1] {
        world.kill(at);
        world.start(at);
    }
    world.converge(&all(4), SECOND * 20);
    world.run_for(GRACE / 2 + SECOND * 20);
    assert_eq!(members(&mut world, 2), 5, "only two of five have waited");
    world.run_for(GRACE / 2);
    assert_eq!(members(&mut world, 2), 4);
}

/// Size and number of the values in the test of repair pacing.
const VALUE_BYTES: usize = 20_000;
const VALUE_COUNT: usize = 600;

/// A ring of four with slow storage, in which one board has died and its replicas must be restored.
fn ring_with_dead_board() -> World {
    let mut world = formed(4);
    let value = "x".repeat(VALUE_BYTES);
    for i in 0..VALUE_COUNT {
        world.put(0, &format!("k{i}"), &value).unwrap();
    }
    world.kill(3);
    world.converge(&[0, 1, 2], SECOND * 5);
    for node in &mut world.nodes {
        node.store_rate = Some(2 * 1_024 * 1_024);
    }
    world
}

#[test]
fn clients_are_served_quickly_while_replicas_are_restored() {
    let mut world = ring_with_dead_board();
    let id = world.nodes[3].id;
    // Clients are already active when the repair begins.
    world.put(0, "first", "v").unwrap();
    world.request(0, Call::Forget { id }).unwrap();
    let mut slowest = Duration::ZERO;
    for i in 0..200 {
        let start = world.now;
        let put = Call::Put {
            key: Key::new(&format!("client{i}")).unwrap(),
            value: Value::Json("1".into()),
            consistency: Consistency::Quorum,
            ttl_s: None,
        };
        world.request(i % 3, put).unwrap();
        slowest = slowest.max(world.now.since(start));
        world.run_for(SECOND / 50);
    }
    println!("slowest put while copies are restored: {slowest:?}");
    assert!(slowest <= SECOND / 5, "{slowest:?}");
    // Without clients, the rest of the repair runs as fast as the storage allows.
    world.run_for(SECOND * 15);
    for i in 0..VALUE_COUNT {
        assert_eq!(world.replicas_of(&format!("k{i}")), 3, "k{i}");
    }
}

#[test]
fn joining_boards_that_crash_together_are_removed() {
    let mut world = World::new(6);
    world.grace_time = SECOND * 60;
    for at in 0..3 {
        world.start(at);
    }
    world.converge(&[0, 1, 2], SECOND * 4);
    world.fill(0, "k", 200);
    for at in 3..6 {
        // The handoff to these boards never completes.
        world.nodes[at].store_delay = SECOND * 5;
        world.start(at);
    }
    while members(&mut world, 0) < 6 {
        world.run_for(Duration::from_millis(1));
    }
    for at in 3..6 {
        world.kill(at);
    }
    world.run_for(SECOND * 90);
    for at in 0..3 {
        assert_eq!(members(&mut world, at), 3, "board {at}");
    }
}
