//! A ring of two boards, the most common size: one is unplugged and the other continues.

use crate::driver::World;
use crate::{SECOND, problems};

/// Whether the first board reports that its writes have only one replica.
fn has_one_replica(world: &mut World) -> bool {
    let is_alone = |it: &Problem| {
        matches!(
            it,
            Problem::Outage(Outage::Offline(Offline {
                leaves_one: true,
                ..
            }))
        )
    };
    problems(world, 0).iter().any(is_alone)
}
use roundel_base::call::{CallError, Event, Reply};
use roundel_base::health::{Offline, Outage, Problem};

fn formed() -> World {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], SECOND * 4);
    drop(world.put(0, "both", "old").unwrap());
    drop(world.put(0, "gone", "old").unwrap());
    world.run_for(SECOND * 5);
    world
}

#[test]
fn remaining_board_accepts_writes_and_hands_them_off() {
    let mut world = formed();
    world.kill(1);
    world.run_for(SECOND * 8);
    let Ok(Reply::Written { coverage, .. }) = world.put(0, "new", "v") else {
        panic!("it is alone, and takes it");
    };
    assert!(coverage.degraded && coverage.acks == 1, "{coverage:?}");
    drop(world.put(0, "both", "newer").unwrap());
    assert!(world.remove(0, "gone").unwrap());
    assert!(has_one_replica(&mut world));
    world.start(1);
    world.converge(&[0, 1], SECOND * 10);
    world.run_for(SECOND * 10);
    // Any value that only the first board stores would be lost with it now.
    world.kill(0);
    world.run_for(SECOND);
    assert_eq!(world.get(1, "new").unwrap(), "\"v\"");
    assert_eq!(world.get(1, "both").unwrap(), "\"newer\"");
    assert!(world.get(1, "gone").is_err());
}

#[test]
fn board_that_starts_alone_accepts_writes() {
    let mut world = formed();
    world.kill(0);
    world.kill(1);
    world.start(1);
    world.run_for(SECOND * 8);
    drop(world.put(1, "new", "v").unwrap());
    assert_eq!(world.get(1, "both").unwrap(), "\"old\"");
    world.start(0);
    world.converge(&[0, 1], SECOND * 10);
    assert_eq!(world.get(0, "new").unwrap(), "\"v\"");
}

#[test]
fn later_write_wins_after_a_partition_and_the_conflict_is_reported() {
    let mut world = formed();
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 10);
    drop(world.put(0, "both", "here").unwrap());
    world.run_for(SECOND);
    drop(world.put(1, "both", "there").unwrap());
    drop(world.put(0, "mine", "v").unwrap());
    world.heal();
    world.announce(0);
    world.converge(&[0, 1], SECOND * 20);
    world.run_for(SECOND * 15);
    for at in [0, 1] {
        assert_eq!(world.get(at, "both").unwrap(), "\"there\"");
        assert_eq!(world.get(at, "mine").unwrap(), "\"v\"");
    }
    let mut named = world.events.iter().filter_map(|(_, event)| match event {
        Event::Conflict { key, .. } => Some(key.as_str()),
        _ => None,
    });
    assert!(named.any(|key| key == "both"));
    assert!(named.all(|key| key == "both"));
}

#[test]
fn lone_writes_are_refused_at_first_and_when_disabled() {
    let mut world = formed();
    world.kill(1);
    world.run_for(SECOND);
    assert!(
        world
            .put(0, "new", "v")
            .as_ref()
            .is_err_and(CallError::is_unavailable)
    );
    let mut world = World::new(2);
    world.refuses_alone = true;
    world.start_all();
    world.converge(&[0, 1], SECOND * 4);
    world.kill(1);
    world.run_for(SECOND * 20);
    assert!(
        world
            .put(0, "new", "v")
            .as_ref()
            .is_err_and(CallError::is_unavailable)
    );
    assert!(!has_one_replica(&mut world));
}
