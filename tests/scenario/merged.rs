//! Counters, sets and maps in a ring: splits, restarts, wrong clocks and foreign deltas.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Event, PageRequest, Reply, WriteOutcome};
use roundel_base::item::{Record, Value};
use roundel_base::limit;
use roundel_base::merge::{self, MergeError, Merged, Mutation};
use roundel_base::version::Stamp;

use super::strong::{key, text};
use super::{SECOND, all, formed};
use crate::driver::World;

const YEARS_MS: u64 = 12 * 365 * 86_400_000;

fn mutate(name: &str, mutation: Mutation, consistency: Consistency) -> Call {
    Call::Mutate {
        key: key(name),
        mutation,
        consistency,
    }
}

fn shown(reply: Reply) -> String {
    match reply {
        Reply::Mutated { value, .. } => value.map_or("none".into(), |value| {
            String::from_utf8(value.bytes().to_vec()).unwrap()
        }),
        other => panic!("{other:?}"),
    }
}

pub fn count(world: &mut World, at: usize, name: &str, by: i64) -> Result<String, CallError> {
    let call = mutate(name, Mutation::Count(by), Consistency::Quorum);
    world.request(at, call).map(shown)
}

fn change_alone(world: &mut World, at: usize, name: &str, mutation: Mutation) -> String {
    let call = mutate(name, mutation, Consistency::One);
    shown(world.request(at, call).unwrap())
}

/// Returns the record of a key, which all three replicas must agree on.
fn agreed(world: &World, name: &str) -> Record {
    let nodes = world.nodes.iter();
    let held = nodes.filter_map(|node| node.storage.items.get(&key(name)));
    let held: Vec<&Record> = held.collect();
    assert_eq!(held, [held[0]; 3], "{name}");
    held[0].clone()
}

fn conflicts(world: &World) -> Vec<String> {
    let events = world.events.iter();
    let keys = events.filter_map(|(_, event)| match event {
        Event::Conflict { key, .. } => Some(key.to_string()),
        _ => None,
    });
    let mut keys: Vec<String> = keys.collect();
    keys.sort();
    keys.dedup();
    keys
}

#[test]
fn sides_of_a_split_add_up_without_a_read_and_only_losses_are_conflicts() {
    let mut world = formed(3);
    for name in ["sum", "reset"] {
        count(&mut world, 0, name, 1).unwrap();
    }
    world.run_for(SECOND);
    world.partition(&[&[0, 1], &[2]]);
    world.run_for(SECOND * 20);
    world.put(0, "reset", "plain").unwrap();
    change_alone(
        &mut world,
        0,
        "types",
        Mutation::AddElements(vec!["x".into()]),
    );
    assert_eq!(count(&mut world, 1, "sum", 2).unwrap(), "3");
    world.run_for(SECOND);
    let refused = count(&mut world, 2, "sum", 100).unwrap_err();
    let not_written = Some(WriteOutcome::NotWritten);
    assert!(matches!(refused, CallError::Unavailable { outcome, .. } if outcome == not_written));
    assert_eq!(change_alone(&mut world, 2, "sum", Mutation::Count(4)), "5");
    for name in ["reset", "types"] {
        change_alone(&mut world, 2, name, Mutation::Count(4));
    }
    world.heal();
    world.converge(&all(3), SECOND * 30);
    world.run_for(SECOND * 10);
    for (name, expected) in [("sum", "7"), ("reset", "\"plain\""), ("types", "[\"x\"]")] {
        let record = agreed(&world, name);
        let value = merge::shown(record.value.unwrap(), &record.version);
        assert_eq!(value, Value::Json(expected.into()), "{name}");
    }
    assert_eq!(conflicts(&world), ["reset", "types"]);
}

#[test]
fn concurrent_counts_share_writes_and_each_gets_its_own_total() {
    let mut world = formed(3);
    count(&mut world, 0, "hits", 0).unwrap();
    for node in &mut world.nodes {
        node.store_delay = Duration::from_millis(100);
    }
    let call = |at: u64| match at {
        500 => mutate(
            "hits",
            Mutation::AddElements(vec!["x".into()]),
            Consistency::Quorum,
        ),
        _ => mutate("hits", Mutation::Count(1), Consistency::Quorum),
    };
    let calls: Vec<_> = (0..=1_000).map(|at| world.call(0, call(at))).collect();
    world.run_for(SECOND * 2);
    let replies = calls.into_iter().map(|call| world.reply(call).unwrap());
    let totals: Vec<String> = replies.filter_map(|it| it.ok().map(shown)).collect();
    assert_eq!(totals, Vec::from_iter((1..=1_000).map(|it| it.to_string())));
    assert_eq!(world.get(1, "hits").unwrap(), "1000");
}

#[test]
fn counter_of_a_thousand_starts_stays_below_a_kibibyte() {
    let mut world = formed(3);
    count(&mut world, 0, "starts", 0).unwrap();
    for start in 0..1_000 {
        let board = start % 3;
        world.kill(board);
        world.start(board);
        // The board counts as early as it can, before it has caught up.
        let is_counted = (0..400).any(|_| {
            world.run_for(Duration::from_millis(10));
            count(&mut world, board, "starts", 1).is_ok()
        });
        assert!(is_counted, "start {start}");
    }
    world.run_for(SECOND * 10);
    assert_eq!(world.get(0, "starts").unwrap(), "1000");
    let bytes = agreed(&world, "starts").value.unwrap().bytes().len();
    assert!(bytes < 1_024, "{bytes}");
}

#[test]
fn counts_of_a_board_with_a_future_clock_are_restamped_and_kept() {
    let mut world = formed(3);
    count(&mut world, 0, "old", 1).unwrap();
    world.run_for(SECOND * 60);
    let then_ms = agreed(&world, "old").version.stamp.wall_ms();
    world.partition(&[&[0, 1], &[2]]);
    world.run_for(limit::CLOCK_SAMPLE_AGE_MAX + SECOND * 10);
    world.nodes[2].wall_ahead_ms = YEARS_MS;
    for name in ["old", "new"] {
        change_alone(&mut world, 2, name, Mutation::Count(2));
        count(&mut world, 0, name, 4).unwrap();
    }
    world.nodes[2].wall_ahead_ms = 0;
    world.heal();
    world.converge(&all(3), SECOND * 30);
    world.run_for(SECOND * 120);
    for (name, total) in [("old", "15"), ("new", "14")] {
        assert_eq!(count(&mut world, 2, name, 8).unwrap(), total);
        world.run_for(SECOND);
        assert!(agreed(&world, name).version.stamp.wall_ms() < then_ms + YEARS_MS / 2);
        assert_eq!(world.remove(1, name), Ok(true));
        assert_eq!(count(&mut world, 2, name, 1).unwrap(), "1");
    }
}

#[test]
fn foreign_write_applies_only_if_later_and_cannot_advance_the_clock_far() {
    let mut world = formed(3);
    world.put(0, "k", "ours").unwrap();
    world.run_for(SECOND);
    let ours_ms = agreed(&world, "k").version.stamp.wall_ms();
    let mut assign = |ms: u64| {
        let (value, stamp) = (Some(text("theirs")), Stamp::new(ms, 0));
        let call = mutate("k", Mutation::Assign { value, stamp }, Consistency::Quorum);
        world.request(1, call).map(shown)
    };
    assert_eq!(assign(ours_ms - 1).unwrap(), "\"ours\"");
    assert_eq!(assign(ours_ms + 240_000).unwrap(), "\"theirs\"");
    assert_eq!(assign(ours_ms + 480_000), Err(MergeError::Future.into()));
    world.put(2, "k", "again").unwrap();
    assert_eq!(world.get(0, "k").unwrap(), "\"again\"");
}

#[test]
fn scans_show_values_and_record_scans_add_tombstones_and_states() {
    let mut world = formed(3);
    count(&mut world, 0, "a", 5).unwrap();
    for name in ["b", "strong/c"] {
        world.put(0, name, "1").unwrap();
    }
    world.remove(0, "b").unwrap();
    let items = world.scan(1, 1);
    assert_eq!(items.len(), 2);
    assert_eq!(items[0].record.value, Some(Value::Json("5".into())));
    let page = PageRequest {
        limit: 10,
        ..PageRequest::default()
    };
    let Ok(Reply::Page { items, .. }) = world.request(1, Call::ScanRecords(page)) else {
        panic!("a scan returns a page");
    };
    assert_eq!(
        Vec::from_iter(items.iter().map(|it| it.key.as_str())),
        ["a", "b"]
    );
    assert_eq!(Merged::of(&items[0].record).unwrap().total(), 5);
    assert_eq!(items[1].record.value, None);
    let strong = count(&mut world, 0, "strong/c", 1);
    assert_eq!(strong, Err(MergeError::StrongKey.into()));
}
