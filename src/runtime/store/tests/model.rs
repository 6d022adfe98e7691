//! Model test: random batches and restarts must give the same results as an in-memory map.

use std::collections::BTreeMap;

use proptest::prelude::*;

use super::*;
use roundel_base::item::Value;
use roundel_base::tree::Tree;

#[derive(Clone, Debug)]
enum Step {
    Merge(u8, u64, Option<u8>),
    Drop(u8, u64),
    SetAside(u8, u64),
    Restart,
}

fn steps() -> impl Strategy<Value = Vec<Vec<Step>>> {
    let step = prop_oneof![
        8 => (0u8..6, 1u64..8, proptest::option::of(any::<u8>()))
            .prop_map(|(key, stamp, value)| Step::Merge(key, stamp, value)),
        3 => (0u8..6, 1u64..8).prop_map(|(key, stamp)| Step::Drop(key, stamp)),
        2 => (0u8..6, 1u64..8).prop_map(|(key, stamp)| Step::SetAside(key, stamp)),
        1 => Just(Step::Restart),
    ];
    proptest::collection::vec(proptest::collection::vec(step, 1..6), 1..12)
}

/// Applies a change to the in-memory model.
fn model(records: &mut BTreeMap<Key, Record>, change: &Change) -> Outcome {
    match change {
        Change::Merge(Item { key, record }) => {
            match records.get(key).map(|stored| stored.version) {
                Some(stored) if stored > record.version => Outcome::Newer(stored),
                Some(stored) if stored == record.version => Outcome::Stored,
                _ => {
                    records.insert(key.clone(), record.clone());
                    Outcome::Stored
                }
            }
        }
        Change::Drop { key, version } | Change::SetAside { key, version } => {
            match records.get(key).map(|stored| stored.version) {
                Some(stored) if stored != *version => Outcome::Newer(stored),
                _ => {
                    records.remove(key);
                    Outcome::Stored
                }
            }
        }
        Change::Meta { .. } | Change::Row { .. } | Change::ClearRows | Change::Release { .. } => {
            Outcome::Stored
        }
    }
}

fn change_of(step: &Step) -> Option<Change> {
    Some(match step {
        Step::Merge(key, stamp, value) => {
            let value = value.map(|byte| Value::Binary(Bytes::copy_from_slice(&[byte; 3])));
            merge(&format!("k{key}"), *stamp, value)
        }
        Step::Drop(key, stamp) => drop_version(&format!("k{key}"), *stamp),
        Step::SetAside(name, stamp) => Change::SetAside {
            key: key(&format!("k{name}")),
            version: version(*stamp),
        },
        Step::Restart => return None,
    })
}

/// Commits the batches and compares the store with the map after each.
fn compare(batches: Vec<Vec<Step>>) {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let mut records = BTreeMap::new();
    for batch in batches {
        let changes: Vec<_> = batch.iter().filter_map(change_of).collect();
        let expected: Vec<_> = changes.iter().map(|c| model(&mut records, c)).collect();
        assert_eq!(fixture.commit(changes).unwrap(), expected);
        if batch.iter().any(|step| matches!(step, Step::Restart)) {
            drop(fixture);
            fixture = Fixture::open(temp.path());
        }
        let (page, more) = fixture.page(None, "", (100, 10_000));
        let stored = records.iter().map(|(key, record)| Item {
            key: key.clone(),
            record: record.clone(),
        });
        assert_eq!((page, more), (stored.collect(), false));
        let live = records.values().filter(|record| record.value.is_some());
        let live = live.count() as u64;
        let mut tree = Tree::default();
        for (key, record) in &records {
            tree.replace(key, None, Some(record.version));
        }
        let tombstones = records.len() as u64 - live;
        let loaded = fixture.load(Load::Tree).unwrap();
        assert_eq!(loaded, Loaded::Tree { tree, tombstones });
        let status = fixture.store.status();
        assert_eq!((status.items, status.tombstones), (live, tombstones));
    }
}

#[test]
fn tombstone_that_is_dropped_leaves_nothing() {
    compare(vec![vec![Step::Merge(1, 6, None)], vec![Step::Drop(1, 6)]]);
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(40))]
    #[test]
    fn store_matches_the_in_memory_model(batches in steps()) {
        compare(batches);
    }
}
