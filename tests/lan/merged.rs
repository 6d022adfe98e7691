//! Counters, sets and maps in a ring that is split: both sides keep changing them, and every
//! replica has all changes once the network is healed.

use roundel_test_support::lab::node::{Node, call};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;

/// How often each board counts while the ring is split.
const COUNTS: i64 = 20;

/// A board, and the consistency that its client asks for.
struct Writer<'a> {
    node: &'a Node<'a>,
    consistency: &'static str,
}

impl Writer<'_> {
    /// Makes a call that must succeed, and returns the new value.
    fn change(&self, method: &str, mut params: Value) -> Value {
        params["consistency"] = self.consistency.into();
        let result = self.node.call(method, params);
        let name = &self.node.name;
        result.unwrap_or_else(|error| panic!("{name}: {method}: {error:?}"))["value"].take()
    }

    fn count(&self, key: &str, by: i64) -> Value {
        self.change("add_count", json!({"key": key, "by": by}))
    }

    fn add(&self, elements: &[&str]) -> Value {
        let params = json!({"key": "guests", "elements": elements});
        self.change("add_elements", params)
    }

    fn discard(&self, elements: &[&str]) -> Value {
        let params = json!({"key": "guests", "elements": elements});
        self.change("remove_elements", params)
    }

    fn set_fields(&self, fields: Value) -> Value {
        self.change("set_fields", json!({"key": "lamp", "fields": fields}))
    }
}

/// Returns the items on a board's own disk. Unlike a `get`, this repairs no replica.
pub fn replica(node: &Node) -> Vec<Value> {
    let (mut items, mut params) = (Vec::new(), json!({"limit": 1_000}));
    loop {
        let mut page = node.call("list_items", params.clone()).unwrap();
        items.append(page["items"].as_array_mut().expect("a page has items"));
        if page["next"].is_null() {
            return items;
        }
        params["after"] = page["next"].take();
    }
}

/// Waits until all boards store the same items with the same versions, and returns them.
pub fn wait_for_equal_replicas(nodes: &[Node]) -> Vec<Value> {
    wait::until("equal replicas", ring::SETTLE_TIMEOUT, || {
        let mut replicas: Vec<_> = nodes.iter().map(replica).collect();
        match replicas.iter().all(|items| *items == replicas[0]) {
            true => Ok(replicas.swap_remove(0)),
            false => Err(format!("{:.4000}", json!(replicas).to_string())),
        }
    })
}

/// Changes the values on both sides. Each side sees only its own changes.
fn change_apart([first, second, alone]: &[Writer; 3]) {
    for _ in 0..COUNTS {
        first.count("visits", 1);
        second.count("visits", 100);
        alone.count("visits", 10_000);
    }
    assert_eq!(first.count("visits", -3), 7 + 101 * COUNTS - 3);
    assert_eq!(alone.count("visits", -2), 7 + 10_000 * COUNTS - 2);
    assert_eq!(second.count("new", 5), 5);
    assert_eq!(alone.count("new", 6), 6);

    // Each side discards one element that the other adds again, and one that it leaves alone.
    first.discard(&["ann", "bob"]);
    assert_eq!(second.add(&["cy", "eve"]), json!(["cy", "dan", "eve"]));
    alone.discard(&["cy", "dan"]);
    assert_eq!(alone.add(&["ann", "fay"]), json!(["ann", "bob", "fay"]));

    first.set_fields(json!({"colour": "green", "room": "hall"}));
    second.change("remove_fields", json!({"key": "lamp", "fields": ["level"]}));
    let lamp = alone.set_fields(json!({"colour": "blue", "on": true}));
    assert_eq!(lamp, json!({"colour": "blue", "level": 1, "on": true}));

    first.node.call("remove", json!({"key": "old"})).unwrap();
}

#[test]
fn both_sides_of_a_split_keep_their_changes_to_merged_values() {
    let lab = Lab::new(ROUNDEL, "merged-split", 3);
    let nodes = ring::form(&lab, 0..3);
    let writer = |board: usize, consistency| Writer {
        node: &nodes[board],
        consistency,
    };
    let everywhere = writer(0, "all");
    everywhere.count("visits", 7);
    everywhere.count("old", 1);
    everywhere.add(&["ann", "bob", "cy", "dan"]);
    everywhere.set_fields(json!({"colour": "red", "level": 1}));

    lab.partition(&[&[0, 1], &[2]]);
    ring::wait_for_ring(&nodes[..2], ring::SETTLE_TIMEOUT);
    ring::wait_for_ring(&nodes[2..], ring::SETTLE_TIMEOUT);
    // The totals below show that this refused count is not stored.
    let refused = nodes[2].call("add_count", json!({"key": "visits", "by": 1_000_000}));
    assert_eq!(refused.unwrap_err().code, ring::UNAVAILABLE);
    change_apart(&[writer(0, "quorum"), writer(1, "quorum"), writer(2, "one")]);

    lab.heal();
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    let visits = 7 + 10_101 * COUNTS - 5;
    let lamp = json!({"colour": "blue", "on": true, "room": "hall"});
    let expected = [
        json!(["guests", "orset", ["ann", "cy", "eve", "fay"]]),
        json!(["lamp", "lwwmap", lamp]),
        json!(["new", "pncounter", 11]),
        json!(["visits", "pncounter", visits]),
    ];
    let row = |item: &Value| json!([item["key"], item["type"], item["value"]]);
    let stored: Vec<_> = wait_for_equal_replicas(&nodes).iter().map(row).collect();
    assert_eq!(stored, expected);
    for (board, node) in nodes.iter().enumerate() {
        for expected in &expected[..3] {
            let item = node.call("get", json!({"key": expected[0]})).unwrap();
            assert_eq!(row(&item), *expected, "{}", node.name);
        }
        let counted = writer(board, "quorum").count("visits", 1);
        assert_eq!(counted, visits + 1 + board as i64, "{}", node.name);
    }
}

#[test]
fn trigger_with_each_ends_on_the_total_of_concurrent_counts() {
    let lab = Lab::new(ROUNDEL, "each-total", 3);
    (0..3).for_each(|board| crate::keys::give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..3);
    let code = "function note(params, event) { ring.put('seen/' + event.key, `${event.value}`) }";
    let program = json!({
        "methods": [{"name": "note", "code": code, "timeout": 5_000}],
        "triggers": [{"name": "t", "prefix": "n/", "method": "note", "each": true}],
    });
    nodes[0].call("set_program", program).unwrap();
    nodes[0].call("raise_ring", json!({})).unwrap();
    let keys = Vec::from_iter((0..10).map(|it| format!("n/{it}")));
    let start = std::sync::Arc::new(std::sync::Barrier::new(3));
    let _counting = Vec::from_iter(nodes.iter().map(|node| {
        let (keys, start, to) = (keys.clone(), start.clone(), node.endpoint());
        node.board().agent().submit(move || {
            for key in keys {
                start.wait();
                call(to, "add_count", json!([key])).unwrap();
            }
        })
    }));
    for key in keys {
        wait::until(&key, ring::SETTLE_TIMEOUT, || {
            match nodes[0].get(&format!("seen/{key}")) {
                Ok(seen) if seen == "3" => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
}
