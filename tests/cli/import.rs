//! The concurrency of an import: its connections, and the order of its puts.

use std::collections::{BTreeMap, HashSet};
use std::sync::{Arc, Mutex};

use super::*;

/// The puts that a board received.
#[derive(Default)]
struct Received {
    /// The fake board has one thread for each connection.
    connections: HashSet<std::thread::ThreadId>,
    /// The values of each key, in order of arrival.
    values: BTreeMap<String, Vec<Value>>,
}

/// Imports the items into a board that answers every other method than `put` with `other`.
fn import(items: impl Iterator<Item = (usize, Value)>, other: String) -> Received {
    let received = Arc::new(Mutex::new(Received::default()));
    let shared = received.clone();
    let fake = FakeBoard::new(move |method, params| {
        if method != "put" {
            return other.clone();
        }
        let mut received = shared.lock().unwrap();
        received.connections.insert(std::thread::current().id());
        let key = params["key"].as_str().unwrap().to_owned();
        let values = received.values.entry(key).or_default();
        values.push(params["value"].clone());
        result(Value::Null)
    });
    let line = |(key, value): (usize, Value)| json!({"key": key.to_string(), "value": value});
    let lines: Vec<String> = items.map(|item| line(item).to_string()).collect();
    let output = fake.run_with(&["import"], lines.join("\n").as_bytes());
    let summary = format!("{} items stored, 0 left out\n", lines.len());
    assert_eq!((code(&output), text(&output.stdout)), (0, summary));
    std::mem::take(&mut *received.lock().unwrap())
}

#[test]
fn long_import_opens_more_connections_and_keeps_the_order_of_each_key() {
    let items = (0..3_000).map(|line| (line % 100, json!(line)));
    let received = import(items, result(json!({})));
    assert!((17..=128).contains(&received.connections.len()));
    for key in 0..100 {
        let expected: Vec<Value> = (key..3_000).step_by(100).map(|line| json!(line)).collect();
        assert_eq!(received.values[&key.to_string()], expected);
    }
}

#[test]
fn import_completes_when_further_connections_are_refused() {
    let items = (0..1_000).map(|line| (line, json!(line)));
    let received = import(items, error(-32_003, Value::Null));
    assert_eq!(
        (received.connections.len(), received.values.len()),
        (16, 1_000)
    );
}

#[test]
fn large_values_in_flight_stay_within_the_limit_of_one_source() {
    let items = (0..16).map(|line| (line, json!("x".repeat(500_000))));
    let received = import(items, result(json!({})));
    assert_eq!((received.connections.len(), received.values.len()), (8, 16));
}
