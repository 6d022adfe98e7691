//! The history of keys, as the boards write it.

use roundel_base::call::{Call, CallError, PageRequest, Reply};
use roundel_base::item::Key;
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Slot, When};
use roundel_base::reading::segment::{self, SegmentName};
use roundel_base::reading::{RULES, Rule, VALUE_BYTES_MAX};
use roundel_base::version::Stamp;

use crate::driver::World;
use crate::expiry::put_call;
use crate::{SECOND, all, formed};

pub fn keep_history(world: &mut World, prefix: &str, buffer_s: u64) {
    let (prefix, keep_s) = (prefix.to_owned(), 86_400);
    let slot = Slot {
        shelf: Namespace::Setting,
        name: format!("{RULES}{}", hex::encode(&prefix)),
    };
    let rule = Rule {
        prefix,
        keep_s,
        buffer_s,
    };
    let definition = Definition {
        kind: Kind::Token,
        author: Author {
            by: Authority::Key,
            key: [0; 8],
            board: world.nodes[0].id,
        },
        text: serde_json::to_string(&rule).unwrap(),
        duty: None,
    };
    world.request(0, Call::PrepareReadings).unwrap();
    let define = Call::Define(vec![(slot, Some(definition))]);
    world.request(0, define).unwrap();
    world.run_for(SECOND);
}

/// Returns the readings of a key, whose values are numbers, oldest first.
pub fn readings(world: &mut World, at: usize, name: &str) -> Vec<(Stamp, u64)> {
    let page = PageRequest {
        prefix: segment::prefix_of(name),
        after: Key::own(segment::LETTER).ok(),
        limit: 1_000,
        ..PageRequest::default()
    };
    let Ok(Reply::Page { items, next, .. }) = world.request(at, Call::ScanItems(page)) else {
        panic!("the ring lists its segments");
    };
    assert_eq!(next, None);
    let mut all = Vec::new();
    for item in items {
        let opened = SegmentName::of(&item.key).unwrap().opened;
        for it in segment::decode(opened, item.record.value.unwrap().bytes()) {
            all.push((it.stamp, serde_json::from_slice(it.bytes).unwrap()));
        }
    }
    all.sort();
    all
}

fn values(world: &mut World, at: usize, name: &str) -> Vec<u64> {
    Vec::from_iter(readings(world, at, name).into_iter().map(|it| it.1))
}

/// Puts a number, and returns whether it was buffered.
fn put(world: &mut World, at: usize, name: &str, value: u64) -> bool {
    match world.request(at, put_call(name, value, None)) {
        Ok(Reply::Written { coverage, .. }) => coverage.is_buffered,
        other => panic!("{other:?}"),
    }
}

#[test]
fn every_write_is_kept_in_order_whichever_board_takes_it() {
    for size in [1, 2, 3, 5] {
        let mut world = formed(size);
        keep_history(&mut world, "s/", 0);
        for value in 0..200 {
            assert!(!put(&mut world, value as usize % size, "s/a", value));
        }
        put(&mut world, 0, "other", 1);
        crate::merged::count(&mut world, 0, "s/count", 2).unwrap();
        crate::merged::count(&mut world, size - 1, "s/count", 3).unwrap();
        world.remove(0, "s/a").unwrap();
        assert_eq!(values(&mut world, 0, "s/a"), Vec::from_iter(0..200));
        assert_eq!(values(&mut world, 0, "s/count"), [2, 5]);
        assert_eq!(values(&mut world, 0, "other"), [0; 0]);
        assert_eq!(world.scan_keys(0), ["other", "s/count"]);
    }
}

#[test]
fn reading_shares_the_commits_and_the_replicas_of_its_key() {
    let mut world = formed(5);
    keep_history(&mut world, "s/", 0);
    let mut commits_of = |name| {
        world.run_for(SECOND * 3);
        let before = world.commits;
        put(&mut world, 0, name, 1);
        world.run_for(SECOND);
        world.commits - before
    };
    commits_of("first");
    assert_eq!(commits_of("s/a"), commits_of("other"));
    // Repair has had no time to bring a missing segment.
    put(&mut world, 0, "s/b", 1);
    for node in &world.nodes {
        let mut keys = node.storage.items.keys();
        let has_segment = keys.any(|it| it.client_key() == Some("s/b"));
        assert_eq!(
            has_segment,
            node.storage.items.contains_key(&crate::strong::key("s/b"))
        );
    }
}

#[test]
fn value_that_cannot_be_kept_is_refused() {
    let mut world = formed(3);
    keep_history(&mut world, "s/", 0);
    let mut put = |bytes| world.request(0, put_call("s/a", "1".repeat(bytes), None));
    put(VALUE_BYTES_MAX).unwrap();
    assert!(matches!(
        put(VALUE_BYTES_MAX + 1),
        Err(CallError::TooLarge { .. })
    ));
}

#[test]
fn buffered_readings_are_written_together_and_read_back_through_their_board() {
    for size in [1, 2, 3, 5] {
        let mut world = formed(size);
        keep_history(&mut world, "s/", 60);
        world.run_for(SECOND * 5);
        for value in 0..100 {
            assert!(put(&mut world, 0, "s/a", value));
        }
        world.run_for(SECOND * 58);
        assert_eq!(world.replicas_of("s/a"), 0);
        assert_eq!(world.get(0, "s/a").unwrap(), "99");
        world.run_for(SECOND * 3);
        world.kill(0);
        world.start(0);
        world.converge(&all(size), SECOND * 10);
        assert_eq!(world.get(size - 1, "s/a").unwrap(), "99");
        assert_eq!(values(&mut world, 0, "s/a"), Vec::from_iter(0..100));
    }
}

#[test]
fn buffered_value_outlives_no_later_write_or_removal() {
    let mut world = formed(3);
    keep_history(&mut world, "s/", 10);
    for name in ["s/removed", "s/replaced"] {
        assert!(put(&mut world, 0, name, 1));
    }
    world.run_for(SECOND);
    world.remove(1, "s/removed").unwrap();
    put(&mut world, 1, "s/replaced", 2);
    assert_eq!(world.get(0, "s/removed"), Err(CallError::NotFound));
    world.run_for(SECOND * 15);
    assert_eq!(world.scan_keys(2), ["s/replaced"]);
    assert_eq!(world.get(0, "s/replaced").unwrap(), "2");
    assert_eq!(values(&mut world, 2, "s/removed"), [1]);
}

#[test]
fn buffer_is_written_before_a_stop_and_after_an_outage() {
    let mut world = formed(3);
    keep_history(&mut world, "s/", 10);
    assert!(put(&mut world, 0, "s/a", 1));
    world.partition(&[&[0], &[1, 2]]);
    world.run_for(SECOND * 30);
    assert!(world.request(0, put_call("s/a", 2, None)).is_err());
    world.heal();
    world.run_for(SECOND * 30);
    assert!(put(&mut world, 0, "s/a", 3));
    world.request(0, Call::Pause).unwrap();
    world.kill(0);
    assert_eq!(values(&mut world, 1, "s/a"), [1, 3]);
}

#[test]
fn board_that_is_shut_down_last_keeps_its_buffer() {
    for size in [2, 3, 5] {
        let mut world = formed(size);
        keep_history(&mut world, "s/", 600);
        let names = ["s/a", "s/b", "s/c", "s/d", "s/e"];
        assert!(names.iter().all(|name| put(&mut world, 0, name, 1)));
        for board in (0..size).rev() {
            world.request(board, Call::Pause).unwrap();
            world.kill(board);
            world.run_for(SECOND * 5);
        }
        (0..size).for_each(|board| world.start(board));
        world.run_for(SECOND * 90);
        for name in names {
            assert_eq!(values(&mut world, 1, name), [1], "{name} of {size}");
        }
    }
}

#[test]
fn board_that_leaves_writes_its_buffer_first() {
    let mut world = formed(3);
    keep_history(&mut world, "s/", 600);
    assert!(put(&mut world, 0, "s/a", 1));
    let leave = Call::Leave(roundel_base::call::LeaveMode::Orderly);
    world.request_within(0, leave, SECOND * 20).unwrap();
    assert_eq!(values(&mut world, 1, "s/a"), [1]);
}

#[test]
fn key_with_a_trigger_is_never_buffered() {
    let mut world = formed(3);
    keep_history(&mut world, "s/", 10);
    let (prefix, sweep) = ("s/door".into(), false);
    crate::schedule::define(&mut world, "door", When::Touched { prefix, sweep });
    assert!(!put(&mut world, 0, "s/door", 1) && put(&mut world, 0, "s/a", 1));
}
