//! Ordinary keys that expire.

use roundel_base::call::{
    Call, CallError, Consistency, Rejection, Reply, Unavailability, WriteOutcome,
};
use roundel_base::expiry::{deadline_ms, tombstone_of, with_deadline};
use roundel_base::item::{Record, Value};
use roundel_base::member::RingMode;
use roundel_base::program::When;
use roundel_base::program::firing::Cause;
use roundel_base::store::META_READINGS;

use crate::driver::World;
use crate::schedule::{define, serve};
use crate::strong::key;
use crate::{SECOND, all, formed};

const YEAR_MS: u64 = 365 * 86_400_000;

pub fn put_call(name: &str, value: impl ToString, ttl_s: Option<u32>) -> Call {
    Call::Put {
        key: key(name),
        value: Value::Json(value.to_string().into()),
        consistency: Consistency::Quorum,
        ttl_s,
    }
}

pub fn put_for(world: &mut World, at: usize, name: &str, ttl_s: u32) -> Result<Reply, CallError> {
    world.request(at, put_call(name, 1, Some(ttl_s)))
}

/// Counts the replicas of values that have a deadline.
pub fn expiring_replicas(world: &World) -> usize {
    let records = world.nodes.iter().flat_map(|it| it.storage.items.values());
    records
        .filter(|it| deadline_ms(&it.version).is_some())
        .count()
}

fn formats_5(world: &World) -> usize {
    let nodes = world.nodes.iter();
    nodes
        .filter(|it| it.storage.metas.contains_key(META_READINGS))
        .count()
}

fn watch_expiry(world: &mut World) {
    let when = When::Changed {
        prefix: "k".into(),
        sweep: false,
        each: false,
        expired: true,
    };
    define(world, "silent", when);
    world.run_for(SECOND * 10);
}

fn expired_keys(world: &mut World, seconds: u32) -> Vec<String> {
    let ran = serve(world, SECOND * seconds).into_iter();
    Vec::from_iter(ran.map(|(.., cause)| match cause {
        Cause::Expired { key, .. } => key.to_string(),
        other => panic!("{other:?}"),
    }))
}

#[test]
fn value_is_hidden_at_its_deadline_and_its_removal_fires_once() {
    for size in [1, 2, 3, 5] {
        let mut world = formed(size);
        watch_expiry(&mut world);
        assert_eq!(formats_5(&world), 0);
        put_for(&mut world, 0, "k", 5).unwrap();
        put_for(&mut world, 0, "kept", 5).unwrap();
        world.put(size - 1, "kept", "v").unwrap();
        world.run_for(SECOND * 49 / 10);
        assert_eq!(formats_5(&world), size);
        assert_eq!(world.get(size - 1, "k").unwrap(), "1");
        world.run_for(SECOND / 10);
        assert_eq!(world.get(size - 1, "k"), Err(CallError::NotFound));
        assert_eq!(world.scan_keys(0), ["kept"]);
        assert_eq!(expired_keys(&mut world, 60), ["k"], "{size}");
        assert_eq!(expiring_replicas(&world), 0);
        assert_eq!(world.get(0, "kept").unwrap(), "\"v\"");
    }
}

#[test]
fn expired_value_counts_as_absent_before_it_is_removed() {
    // Nothing is removed in the first seconds after a start.
    let mut world = formed(3);
    for name in ["gone", "count"] {
        put_for(&mut world, 0, name, 1).unwrap();
    }
    world.run_for(SECOND);
    assert_eq!(expiring_replicas(&world), 6);
    assert_eq!(world.remove(1, "gone"), Ok(false));
    assert_eq!(
        crate::merged::count(&mut world, 1, "count", 2).unwrap(),
        "2"
    );
    world.run_for(SECOND * 60);
    assert_eq!(world.get(2, "count").unwrap(), "2");
}

#[test]
fn removal_has_the_version_just_above_the_expired_value() {
    let mut world = formed(3);
    let Ok(Reply::Written { version, .. }) = put_for(&mut world, 0, "k", 5) else {
        panic!("it is written");
    };
    world.run_for(SECOND * 60);
    for node in &world.nodes {
        let stored = &node.storage.items[&key("k")];
        assert_eq!(
            (stored.version, &stored.value),
            (tombstone_of(version), &None)
        );
    }
}

#[test]
fn replica_that_missed_a_later_write_neither_removes_it_nor_fires() {
    for stale in 0..3 {
        let mut world = formed(3);
        watch_expiry(&mut world);
        let Ok(Reply::Written { version, .. }) = put_for(&mut world, 0, "k", 5) else {
            panic!("it is written");
        };
        world.put(0, "k", "later").unwrap();
        world.run_for(SECOND * 2);
        world.kill(stale);
        let value = Some(Value::Json("1".into()));
        let items = &mut world.nodes[stale].storage.items;
        assert!(items[&key("k")].version > tombstone_of(version));
        items.insert(key("k"), Record { version, value });
        world.start(stale);
        assert_eq!(expired_keys(&mut world, 60), [""; 0]);
        assert_eq!(world.get(stale, "k").unwrap(), "\"later\"");
    }
}

#[test]
fn one_wrong_clock_removes_nothing_even_after_a_power_cut() {
    for (size, wrong) in [(2, 0), (2, 1), (3, 0), (3, 1), (3, 2)] {
        let mut world = formed(size);
        put_for(&mut world, 0, "k", 600).unwrap();
        world.run_for(SECOND * 2);
        all(size).into_iter().for_each(|it| world.kill(it));
        world.nodes[wrong].wall_ahead_ms = YEAR_MS;
        world.start(wrong);
        world.run_for(SECOND * 30);
        (all(size).into_iter().filter(|it| *it != wrong)).for_each(|it| world.start(it));
        world.run_for(SECOND * 60);
        for at in all(size) {
            assert_eq!(world.get(at, "k").unwrap(), "1", "{size} {wrong}");
        }
    }
}

#[test]
fn last_board_of_two_still_removes_what_it_has_seen_expire() {
    let mut world = formed(2);
    watch_expiry(&mut world);
    put_for(&mut world, 0, "first", 1).unwrap();
    world.kill(1);
    world.run_for(SECOND * 400);
    put_for(&mut world, 0, "k", 20).unwrap();
    assert_eq!(expired_keys(&mut world, 22), ["k"]);
}

#[test]
fn nothing_expires_while_no_clock_is_set() {
    let mut world = formed(3);
    put_for(&mut world, 0, "k", 5).unwrap();
    for index in 0..3 {
        world.kill(index);
        world.nodes[index].is_clock_unset = true;
    }
    world.start_all();
    world.run_for(SECOND * 60);
    assert_eq!(world.get(0, "k").unwrap(), "1");
    let refused = put_for(&mut world, 0, "other", 5);
    let (reason, outcome) = (Unavailability::NoClock, Some(WriteOutcome::NotWritten));
    assert_eq!(refused, Err(CallError::NotServed { reason, outcome }));
    world.nodes[2].is_clock_unset = false;
    world.run_for(SECOND * 60);
    assert_eq!(world.get(0, "k"), Err(CallError::NotFound));
    assert_eq!(expiring_replicas(&world), 0);
}

#[test]
fn more_deadlines_than_the_queue_holds_are_found_after_a_restart() {
    let mut world = formed(1);
    let Ok(Reply::Written { version, node, .. }) = put_for(&mut world, 0, "k", 40) else {
        panic!("it is written");
    };
    world.kill(0);
    let (deadline, value) = (
        deadline_ms(&version).unwrap(),
        Some(Value::Json("1".into())),
    );
    for number in 0..10_000 {
        let plain = roundel_base::version::Version { node, ..version };
        let (version, value) = (with_deadline(plain, deadline - number), value.clone());
        let items = &mut world.nodes[0].storage.items;
        items.insert(key(&format!("k{number}")), Record { version, value });
    }
    world.start(0);
    world.run_for(SECOND * 25);
    assert_eq!(expiring_replicas(&world), 10_001);
    world.run_for(SECOND * 30);
    assert_eq!(expiring_replicas(&world), 0);
}

#[test]
fn first_use_waits_for_every_board_and_mode_partial_refuses_it() {
    let mut world = formed(3);
    world.kill(2);
    world.run_for(SECOND * 6);
    let refused = put_for(&mut world, 0, "k", 5).unwrap_err().to_string();
    assert!(
        refused.contains("board2") && formats_5(&world) == 0,
        "{refused}"
    );

    let mut world = World::new(2);
    world.ring_mode = RingMode::Partial;
    world.start_all();
    world.run_for(SECOND * 5);
    let refused = Err(Rejection::ReadingsNeedFullMode.into());
    assert_eq!(put_for(&mut world, 0, "k", 5), refused);
    assert_eq!(world.request(0, Call::PrepareReadings), refused);
    assert_eq!(
        world.request(0, crate::follow::follow_call("", None)),
        refused
    );
}
