//! A board that was isolated with its clock years ahead. When it returns, its writes get new
//! timestamps, undo no other write, and do not advance other boards' clocks.

use std::time::Duration;

use roundel_base::call::{Call, Consistency, Event};
use roundel_base::item::{Key, Record, Value};
use roundel_base::limit;

use crate::SECOND;
use crate::driver::World;

const YEARS_MS: u64 = 12 * 365 * 86_400_000;
const REST: [usize; 4] = [0, 1, 2, 3];

fn key(name: &str) -> Key {
    Key::new(name).unwrap()
}

/// Puts at the isolated board, or removes if `value` is `None`. Returns false if the board is not a
/// replica of the key.
fn write_alone(world: &mut World, name: &str, value: Option<&str>) -> bool {
    let (key, consistency) = (key(name), Consistency::One);
    let call = match value {
        Some(value) => Call::Put {
            key,
            value: Value::Json(format!("{value:?}").into()),
            consistency,
            ttl_s: None,
        },
        None => Call::Remove { key, consistency },
    };
    world.request(4, call).is_ok()
}

/// The stored records of a key, in board order.
fn records(world: &World, name: &str) -> Vec<Record> {
    let nodes = world.nodes.iter();
    let records = nodes.filter_map(|node| node.storage.items.get(&key(name)));
    records.cloned().collect()
}

/// Asserts that all three replicas store the same record, and returns its wall-clock time.
fn stamp_of_all(world: &World, name: &str) -> u64 {
    let held = records(world, name);
    assert_eq!(held.len(), 3, "{name}: {held:?}");
    assert!(
        held.iter().all(|record| *record == held[0]),
        "{name}: {held:?}"
    );
    held[0].version.stamp.wall_ms()
}

#[test]
fn future_writes_of_an_isolated_board_are_restamped_and_undo_nothing() {
    let mut world = World::new(5);
    world.start_all();
    world.converge(&[0, 1, 2, 3, 4], SECOND * 4);
    let names = |prefix: &str| {
        (0..12)
            .map(move |n| format!("{prefix}{n}"))
            .collect::<Vec<_>>()
    };
    for name in names("both")
        .iter()
        .chain(&names("gone"))
        .chain(&names("mine"))
    {
        world.put(0, name, "before").unwrap();
    }
    world.run_for(SECOND * 60);
    let then = records(&world, "gone0")[0].version.stamp.wall_ms();
    world.partition(&[&REST, &[4]]);
    // Samples of the other boards' clocks stay valid for a while.
    world.run_for(limit::CLOCK_SAMPLE_AGE_MAX + SECOND * 10);
    world.nodes[4].wall_ahead_ms = YEARS_MS;
    let alone = |world: &mut World, prefix: &str, value: Option<&str>| -> Vec<String> {
        let mut written = names(prefix);
        written.retain(|name| write_alone(world, name, value));
        assert!(!written.is_empty(), "it holds copies of some of {prefix}");
        written
    };
    let new = alone(&mut world, "new", Some("alone"));
    let mine = alone(&mut world, "mine", Some("alone"));
    let both = alone(&mut world, "both", Some("alone"));
    let gone = alone(&mut world, "gone", None);
    let late = alone(&mut world, "late", Some("alone"));
    let far = records(&world, &new[0])[0].version.stamp.wall_ms();
    assert!(far > then + YEARS_MS / 2, "the board believes its clock");
    for name in &both {
        world.put(1, name, "others").unwrap();
    }
    // No clock is exact.
    world.nodes[4].wall_ahead_ms = 2_000;
    world.heal();
    world.converge(&[0, 1, 2, 3, 4], SECOND * 30);
    // A put that meets a future timestamp at one replica is stamped above the other replicas only.
    // It must win, although that replica restamps its write at the same moment with a clock that is
    // ahead of the put's.
    for replica in REST {
        world.nodes[replica].store_delay = Duration::from_millis(20);
    }
    for name in &late {
        world.put(2, name, "later").unwrap();
    }
    world.run_for(SECOND * 120);
    for (names, expected) in [
        (&new, Some("\"alone\"")),
        (&late, Some("\"later\"")),
        (&mine, Some("\"alone\"")),
        (&both, Some("\"others\"")),
        (&gone, None),
    ] {
        for name in names {
            let stamp_ms = stamp_of_all(&world, name);
            assert!(stamp_ms < far - YEARS_MS / 2, "{name}: {stamp_ms}");
            let got = world.get(3, name).ok();
            assert_eq!(got.as_deref(), expected, "{name}");
        }
    }
    let conflicts = world.events.iter();
    let conflicts = conflicts.filter(|(_, event)| matches!(event, Event::Conflict { .. }));
    assert!(conflicts.count() >= both.len());
}
