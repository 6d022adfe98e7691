//! Corruption on one board's disk: the record is never served, is restored from a replica, and is
//! reported.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;

/// Most filler puts that may be needed to move a record out of the journals and into a table.
const FILLER_MAX: usize = 1_500;

fn files_below(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory).expect("a directory");
    let paths = entries.flatten().map(|entry| entry.path());
    let below = paths.flat_map(|path| match path.is_dir() {
        true => files_below(&path),
        false => vec![path],
    });
    below.collect()
}

/// Returns the files that contain `bytes`, each with the offset.
fn files_containing(directory: &Path, bytes: &[u8]) -> Vec<(PathBuf, usize)> {
    let locate = |path: PathBuf| {
        let content = fs::read(&path).ok()?;
        Some((path, memchr::memmem::find(&content, bytes)?))
    };
    files_below(directory)
        .into_iter()
        .filter_map(locate)
        .collect()
}

/// Writes filler until `value` is stored only in tables and in no journal.
fn flush_to_table(node: &Node, store: &Path, value: &str) {
    let filler = "x".repeat(100_000);
    let is_journal = |path: &Path| path.extension().is_some_and(|ending| ending == "jnl");
    for number in 0..FILLER_MAX {
        node.put(&format!("filler {}", number % 50), &filler)
            .expect("a put");
        if number % 100 == 99 {
            let found = files_containing(store, value.as_bytes());
            if !found.is_empty() && !found.iter().any(|(path, _)| is_journal(path)) {
                return;
            }
        }
    }
    panic!("the record stays in a journal");
}

/// Waits until no file has changed for two seconds. A compaction that has already read a table
/// would replace it with an intact copy after the test has damaged it.
fn wait_for_compaction(store: &Path) {
    let size = |path: PathBuf| (fs::metadata(&path).map(|it| it.len()).ok(), path);
    let (mut before, mut changed_at) = (Vec::new(), Instant::now());
    wait::until("the compaction ends", Duration::from_secs(20), || {
        let now = Vec::from_iter(files_below(store).into_iter().map(size));
        if now != before {
            (before, changed_at) = (now, Instant::now());
        }
        let is_quiet = changed_at.elapsed() > Duration::from_secs(2);
        is_quiet.then_some(()).ok_or(format!("{before:?}"))
    });
}

/// Flips one bit of `value` in every file that contains it.
pub fn flip_bit(store: &Path, value: &str) {
    for (path, at) in files_containing(store, value.as_bytes()) {
        println!("flips a byte of {}", path.display());
        let mut content = fs::read(&path).expect("our file");
        content[at + 3] ^= 1;
        fs::write(&path, content).expect("our file");
    }
}

#[test]
fn board_exits_with_advice_when_store_is_corrupted_twice_in_a_row() {
    let lab = Lab::new(ROUNDEL, "worn", 1);
    let mut node = Node::start(&lab, 0);
    // The journals are left out: filling them can take longer than the minute between two restarts.
    let store = lab.directory().join("data1/store/db/keyspaces");
    for (round, key) in ["first", "second"].into_iter().enumerate() {
        // Too large for the record cache, which would answer without reading the damaged block.
        let value = &format!("the {key} of two values{}", "-".repeat(2_000));
        let put = || node.put(key, value).map_err(|error| format!("{error:?}"));
        wait::until("a put", Duration::from_secs(20), put);
        flush_to_table(&node, &store, value);
        wait_for_compaction(&store);
        flip_bit(&store, value);
        println!("whoever asked was told {:?}", node.get(key));
        if round == 0 {
            wait::until("it starts anew", Duration::from_secs(20), || {
                let log = node.log();
                let has_restarted = log.contains("rebuilt from the rest");
                has_restarted.then_some(()).ok_or(log)
            });
        }
    }
    assert!(!node.wait_exit(Duration::from_secs(20)).success());
    let log = node.log();
    assert!(log.contains("is probably worn out. Replace it"), "{log}");
}

#[test]
fn corrupt_record_is_restored_from_replica_reported_and_never_served() {
    let lab = Lab::new(ROUNDEL, "damage", 3);
    let mut nodes = ring::form(&lab, 0..3);
    let value = "a value that is found on the medium";
    let put = json!({"key": "rotten", "value": value, "consistency": "all"});
    nodes[0].call("put", put).expect("all three are there");
    let store = lab.directory().join("data2/store/db");
    flush_to_table(&nodes[0], &store, value);
    nodes[1].kill();
    flip_bit(&store, value);
    nodes[1] = Node::start(&lab, 1);
    // The first reader of the bad block, this get or a compaction, stops the board but not the
    // process. The board restarts without that block.
    println!("whoever asked was told {:?}", nodes[1].get("rotten"));
    let restart = wait::until_timed("the board starts anew", Duration::from_secs(20), || {
        let log = nodes[1].log();
        let has_restarted = log.contains("restarting the board");
        has_restarted.then_some(()).ok_or(log)
    });
    println!("it started anew after {:?}", restart.1);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    let local_get = json!({"key": "rotten", "consistency": "one"});
    for _ in 0..3 {
        let got = wait::until("it is read", Duration::from_secs(20), || {
            nodes[1].get("rotten").map_err(|error| format!("{error:?}"))
        });
        assert_eq!(got, value);
    }
    let stats = nodes[1]
        .call("get_node_stats", json!({}))
        .expect("it says how it is");
    assert_eq!(stats["counters"]["logs_damaged"], 1, "{stats}");
    wait::until(
        "the repair ends, and is counted",
        ring::SETTLE_TIMEOUT,
        || {
            let state = nodes[1].call("get_data_state", json!({})).unwrap();
            let mut boards = state["boards"].as_array().unwrap().iter();
            let is_repaired =
                boards.any(|it| it["damage_found"] == 1 && it["problems"] == json!([]));
            is_repaired.then_some(()).ok_or(state.to_string())
        },
    );
    assert_eq!(nodes[1].stdout().matches("ready ").count(), 1);
    // The record is repaired: the board serves it with the other two offline.
    nodes[0].kill();
    nodes[2].kill();
    wait::until("it is read there alone", ring::SETTLE_TIMEOUT, || {
        let got = nodes[1].call("get", local_get.clone());
        let got = got.map_err(|error| format!("{error:?}"))?;
        assert_eq!(got["value"], value);
        Ok(())
    });
    assert!(nodes[1].is_running() && nodes[1].terminate().success());
}

#[test]
fn board_with_corrupt_journal_resynchronises_without_resurrecting_keys() {
    let lab = Lab::new(ROUNDEL, "damage", 3);
    let mut nodes = ring::form(&lab, 0..3);
    for number in 0..20 {
        let put = json!({
            "key": format!("k{number}"),
            "value": format!("value number {number} of the log"),
            "consistency": "all",
        });
        nodes[0].call("put", put).expect("all three are there");
    }
    nodes[1].kill();
    let store = lab.directory().join("data2/store/db");
    let found = files_containing(&store, b"value number 7 of the log");
    let (path, at) = found.first().expect("a young store has it in its journal");
    let mut content = fs::read(path).expect("our file");
    content[at + 3] ^= 1;
    fs::write(path, content).expect("our file");
    for number in 0..5 {
        let remove = json!({"key": format!("k{number}")});
        nodes[0]
            .call("remove", remove)
            .expect("two of three are there");
    }
    nodes[1] = Node::start(&lab, 1);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    assert!(
        nodes[1].log().contains("the store's journal is damaged"),
        "{}",
        nodes[1].log()
    );
    let stats = nodes[1].call("get_node_stats", json!({}));
    let stats = stats.expect("it says how it is").to_string();
    assert!(stats.contains("stores_emptied"), "{stats}");
    // Once resynchronised, the board serves every remaining key with the other two offline.
    wait::until("it is filled", ring::SETTLE_TIMEOUT, || {
        let list = nodes[1].call("list_items", json!({}));
        let list = list.map_err(|error| format!("{error:?}"))?;
        let found = list["items"].as_array().map_or(0, Vec::len);
        (found == 15).then_some(()).ok_or(format!("{found} items"))
    });
    nodes[0].kill();
    nodes[2].kill();
    for number in 5..20 {
        let local_get = json!({"key": format!("k{number}"), "consistency": "one"});
        wait::until("it is read there alone", ring::SETTLE_TIMEOUT, || {
            let got = nodes[1].call("get", local_get.clone());
            let got = got.map_err(|error| format!("k{number}: {error:?}"))?;
            assert_eq!(got["value"], format!("value number {number} of the log"));
            Ok(())
        });
    }
    for number in 0..5 {
        let local_get = json!({"key": format!("k{number}"), "consistency": "one"});
        let got = nodes[1].call("get", local_get);
        assert!(got.is_err(), "k{number} came back: {got:?}");
    }
}
