//! A record that rots on one board's flash: never served, fetched from a copy, reported.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;

/// Fills the journals until the record lies in a table alone.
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

/// Files that hold these bytes, and where.
fn holders(directory: &Path, bytes: &[u8]) -> Vec<(PathBuf, usize)> {
    let place = |path: PathBuf| {
        let content = fs::read(&path).ok()?;
        let at = content
            .windows(bytes.len())
            .position(|window| window == bytes)?;
        Some((path, at))
    };
    files_below(directory)
        .into_iter()
        .filter_map(place)
        .collect()
}

/// Fills the journals until the value lies in tables alone.
fn sink(node: &Node, store: &Path, value: &str) {
    let filler = "x".repeat(100_000);
    let is_journal = |path: &Path| path.extension().is_some_and(|ending| ending == "jnl");
    for number in 0..FILLER_MAX {
        node.put(&format!("filler {}", number % 50), &filler)
            .expect("a put");
        if number % 100 == 99 {
            let held = holders(store, value.as_bytes());
            if !held.is_empty() && !held.iter().any(|(path, _)| is_journal(path)) {
                return;
            }
        }
    }
    panic!("the record stays in a journal");
}

/// Changes one bit of the value wherever it lies.
pub fn flip(store: &Path, value: &str) {
    for (path, at) in holders(store, value.as_bytes()) {
        println!("flips a byte of {}", path.display());
        let mut content = fs::read(&path).expect("our file");
        content[at + 3] ^= 1;
        fs::write(&path, content).expect("our file");
    }
}

#[test]
fn board_whose_store_is_damaged_again_at_once_ends_and_says_what_to_do() {
    let lab = Lab::new(ROUNDEL, "worn", 1);
    let mut node = Node::start(&lab, 0);
    let store = lab.directory().join("data1/store/db");
    for (round, value) in ["the first of two values", "the second of two values"]
        .into_iter()
        .enumerate()
    {
        let put = || node.put(value, value).map_err(|error| format!("{error:?}"));
        wait::until("a put", Duration::from_secs(20), put);
        sink(&node, &store, value);
        flip(&store, value);
        println!("whoever asked was told {:?}", node.get(value));
        if round == 0 {
            wait::until("it starts anew", Duration::from_secs(20), || {
                let said = node.log();
                let is_anew = said.contains("the rest was written anew");
                is_anew.then_some(()).ok_or(said)
            });
        }
    }
    assert!(!node.wait_exit(Duration::from_secs(20)).success());
    let said = node.log();
    assert!(said.contains("the card is worn out. Replace it"), "{said}");
}

#[test]
fn corrupt_record_is_fetched_from_a_copy_and_reported_and_never_served() {
    let lab = Lab::new(ROUNDEL, "damage", 3);
    let mut nodes = ring::form(&lab, 0..3);
    let value = "a value that is found on the medium";
    let put = json!({"key": "rotten", "value": value, "consistency": "all"});
    nodes[0].call("put", put).expect("all three are there");
    let store = lab.directory().join("data2/store/db");
    sink(&nodes[0], &store, value);
    nodes[1].kill();
    flip(&store, value);
    nodes[1] = Node::start(&lab, 1);
    // Whoever comes to the bad block first, this read or the merging of tables, ends the board and
    // not the process: it starts anew without the block.
    println!("whoever asked was told {:?}", nodes[1].get("rotten"));
    let anew = wait::until_timed("the board starts anew", Duration::from_secs(20), || {
        let said = nodes[1].log();
        let is_anew = said.contains("the board starts anew");
        is_anew.then_some(()).ok_or(said)
    });
    println!("it started anew after {:?}", anew.1);
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
    let alone = json!({"key": "rotten", "consistency": "one"});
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
    let problems = stats["problems"].to_string();
    assert!(problems.contains("store was damaged"), "{problems}");
    assert_eq!(nodes[1].printed().matches("ready ").count(), 1);
    // Healed: the board has it with nobody else to ask.
    nodes[0].kill();
    nodes[2].kill();
    wait::until("it is read there alone", ring::SETTLED_MAX, || {
        let got = nodes[1].call("get", alone.clone());
        let got = got.map_err(|error| format!("{error:?}"))?;
        assert_eq!(got["value"], value);
        Ok(())
    });
    assert!(nodes[1].is_running() && nodes[1].terminate().success());
}

#[test]
fn board_with_a_damaged_log_brings_nothing_back_and_is_filled_by_the_others() {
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
    let held = holders(&store, b"value number 7 of the log");
    let (path, at) = held.first().expect("a young store has it in its journal");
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
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
    assert!(
        nodes[1].log().contains("the log of the store is damaged"),
        "{}",
        nodes[1].log()
    );
    let stats = nodes[1].call("get_node_stats", json!({}));
    let stats = stats.expect("it says how it is").to_string();
    assert!(stats.contains("stores_emptied"), "{stats}");
    // Filled: it has everything that is left with nobody else to ask.
    wait::until("it is filled", ring::SETTLED_MAX, || {
        let list = nodes[1].call("list_items", json!({}));
        let list = list.map_err(|error| format!("{error:?}"))?;
        let held = list["items"].as_array().map_or(0, Vec::len);
        (held == 15).then_some(()).ok_or(format!("{held} items"))
    });
    nodes[0].kill();
    nodes[2].kill();
    for number in 5..20 {
        let alone = json!({"key": format!("k{number}"), "consistency": "one"});
        wait::until("it is read there alone", ring::SETTLED_MAX, || {
            let got = nodes[1].call("get", alone.clone());
            let got = got.map_err(|error| format!("k{number}: {error:?}"))?;
            assert_eq!(got["value"], format!("value number {number} of the log"));
            Ok(())
        });
    }
    for number in 0..5 {
        let alone = json!({"key": format!("k{number}"), "consistency": "one"});
        let got = nodes[1].call("get", alone);
        assert!(got.is_err(), "k{number} came back: {got:?}");
    }
}
