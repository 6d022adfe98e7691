//! The space of removed values returns without further writes.

use super::*;
use crate::store::compaction::Compactor;
use crate::store::db::allocated_bytes;

#[test]
fn removed_values_leave_the_tables_and_the_others_stay() {
    remove_and_wait(false);
}

#[test]
fn start_with_little_room_frees_what_was_removed_before_it() {
    remove_and_wait(true);
}

fn remove_and_wait(restarts: bool) {
    let temp = tempfile::tempdir().unwrap();
    let mut fixture = Fixture::open(temp.path());
    let value = "v".repeat(50_000);
    for number in 0..400 {
        let put = put(&number.to_string(), 1, &value);
        fixture.commit(vec![put]).unwrap();
    }
    let table_bytes = || allocated_bytes(&temp.path().join("db/keyspaces"));
    assert!(table_bytes() > 12 << 20, "{}", table_bytes());
    let removals = (10..400).map(|number| remove(&number.to_string(), 2));
    fixture.commit(removals.collect()).unwrap();
    if restarts {
        drop(fixture);
        fixture = Fixture::open(temp.path());
        Compactor::default().check(&fixture.store.shared, 4 << 20);
    }
    let deadline = std::time::Instant::now() + 2 * REPLY_TIMEOUT;
    while table_bytes() > 1 << 20 {
        assert!(std::time::Instant::now() < deadline, "{}", table_bytes());
        std::thread::sleep(Duration::from_millis(100));
    }
    drop(fixture);
    let mut fixture = Fixture::open(temp.path());
    for number in 0..400 {
        let record = fixture.get(&number.to_string()).unwrap();
        assert_eq!(record.value.is_some(), number < 10, "{number}");
    }
}
