//! Locks and watches of strong keys.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::strong::request::{LeaseBinding, Revision, Step, Transaction};

use super::strong::{key, leader, text, wait_for_voters};
use super::{SECOND, all, formed};
use crate::driver::World;

pub fn lock(
    world: &mut World,
    at: usize,
    ttl_s: u32,
    wait: Duration,
) -> Result<Revision, CallError> {
    let call = StrongCall::Lock {
        key: key("strong/lock/backup"),
        value: text("me"),
        ttl_s,
        wait,
    };
    let time_max = wait + SECOND * 10;
    match world.request_within(at, Call::Strong(call), time_max)? {
        Reply::Strong(StrongReply::Lease { lease, .. }) => Ok(lease),
        other => panic!("{other:?}"),
    }
}

#[test]
fn leader_knows_the_times_of_its_own_writes_and_bounds_the_others() {
    let mut world = formed(3);
    let lease = lock(&mut world, 0, 3_600, Duration::ZERO).expect("it is free");
    wait_for_voters(&mut world, 0, &all(3));
    let times = |world: &mut World, at| match world
        .request(at, Call::StrongTimes(vec![key("strong/lock/backup")]))
    {
        Ok(Reply::Strong(StrongReply::Times { mut keys, .. })) => keys.pop(),
        other => panic!("{other:?}"),
    };
    let first = leader(&mut world, 0);
    let (before, began) = (times(&mut world, first).unwrap(), world.now);
    assert_eq!(times(&mut world, (first + 1) % 3), None);
    // The leader drops the times that no key needs.
    for _ in 0..300 {
        world.run_for(SECOND);
        world.put(first, "strong/busy", "1").unwrap();
    }
    let after = times(&mut world, first).unwrap();
    let passed = world.now.since(began);
    assert!(!after.is_older && after.age.abs_diff(before.age + passed) < SECOND);
    let (held, left) = after.lease.unwrap();
    assert!(held == lease && (left + after.age).abs_diff(SECOND * 3_600) < SECOND * 2);

    world.kill(first);
    world.run_for(SECOND * 20);
    let second = leader(&mut world, (first + 1) % 3);
    let bounded = times(&mut world, second).unwrap();
    assert!(
        bounded.is_older && bounded.age <= SECOND * 20,
        "{bounded:?}"
    );
}

#[test]
fn lock_has_one_holder_and_expires() {
    let mut world = formed(3);
    let first = lock(&mut world, 0, 5, Duration::ZERO).expect("it is free");
    let refused = lock(&mut world, 1, 5, Duration::ZERO);
    assert!(
        matches!(refused, Err(CallError::Unmet { .. })),
        "{refused:?}"
    );
    // The lock is held as long as it is renewed.
    for _ in 0..4 {
        world.run_for(SECOND * 3);
        let renewed = world.request(0, Call::Strong(StrongCall::Renew(first)));
        assert!(renewed.is_ok(), "{renewed:?}");
    }
    let began = world.now;
    let second = lock(&mut world, 1, 5, SECOND * 20).expect("the first has gone");
    assert!(second > first, "a fence");
    let waited = world.now.since(began);
    assert!((SECOND * 4..SECOND * 8).contains(&waited), "{waited:?}");
    let renewed = world.request(0, Call::Strong(StrongCall::Renew(first)));
    assert_eq!(renewed, Err(CallError::Over(first.0)));
}

#[test]
fn held_lock_is_refused_after_the_wait() {
    let mut world = formed(3);
    let first = lock(&mut world, 0, 600, Duration::ZERO).expect("it is free");
    // Make so many changes that the history no longer reaches back to the lock's revision.
    let name = |number: u32| key(&format!("strong/{number}"));
    for page in 0..65 {
        let puts = (page * 64..page * 64 + 64)
            .map(|at| Step::Put(name(at), text("1"), LeaseBinding::Free));
        let transaction = Transaction {
            then: puts.collect(),
            ..Transaction::default()
        };
        let done = world.request(0, Call::Strong(StrongCall::Transact(transaction)));
        assert!(done.is_ok(), "{done:?}");
    }
    let revision = |world: &mut World| match world.request(0, Call::Strong(StrongCall::State)) {
        Ok(Reply::Strong(StrongReply::State(state))) => state.revision.0,
        other => panic!("{other:?}"),
    };
    let (before, began) = (revision(&mut world), world.now);
    let refused = lock(&mut world, 1, 5, SECOND * 8);
    let Err(CallError::Unmet {
        key: of, version, ..
    }) = refused
    else {
        panic!("{refused:?}");
    };
    assert_eq!(
        (of, version),
        (Some(key("strong/lock/backup")), Some(first.into()))
    );
    let waited = world.now.since(began);
    assert!((SECOND * 8..SECOND * 9).contains(&waited), "{waited:?}");
    // The only log entry is the last attempt, at the end of the wait.
    assert_eq!(revision(&mut world), before + 1, "waiting writes nothing");
}

#[test]
fn lock_expires_after_the_leader_fails() {
    let mut world = formed(3);
    lock(&mut world, 0, 5, Duration::ZERO).expect("it is free");
    wait_for_voters(&mut world, 0, &all(3));
    let leader = leader(&mut world, 0);
    world.kill(leader);
    let other = (leader + 1) % 3;
    lock(&mut world, other, 5, SECOND * 25).expect("it has run out");
}

#[test]
fn watcher_receives_changes_under_its_prefix() {
    let mut world = formed(3);
    world.put(0, "strong/a/1", "1").expect("it is decided");
    let watch = |since, wait| StrongCall::Watch {
        prefix: "strong/a/".into(),
        since,
        after: None,
        wait,
    };
    let page = |reply| match reply {
        Ok(Reply::Strong(StrongReply::Seen(page))) => page,
        other => panic!("{other:?}"),
    };
    let first = page(world.request(1, Call::Strong(watch(None, SECOND))));
    assert!(first.whole && first.items.len() == 1, "{first:?}");
    let began = world.now;
    let nothing = page(world.request(1, Call::Strong(watch(Some(first.since), SECOND * 2))));
    assert!(!nothing.whole && nothing.items.is_empty(), "{nothing:?}");
    assert!(world.now.since(began) >= SECOND * 2);
    world.put(2, "strong/b", "1").expect("not watched");
    world.put(2, "strong/a/2", "1").expect("it is decided");
    world.remove(2, "strong/a/1").expect("it is decided");
    let change = page(world.request(0, Call::Strong(watch(Some(nothing.since), SECOND * 9))));
    let items = change.items.iter();
    let names: Vec<_> = items
        .map(|(key, value, _)| (key.as_str(), value.is_some()))
        .collect();
    assert_eq!(names, [("strong/a/2", true), ("strong/a/1", false)]);
}
