//! Members that are offline, idle or growing.

use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::{self, UNAVAILABLE};
use roundel_test_support::lab::router::Internet;
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::member::{self, elements, put, run, wait_for_council, wait_for_equal_state};
use super::proof;
use crate::ROUNDEL;
use crate::keys::give_key;
use crate::site::home::{Home, until};

/// The time without traffic or writes after which a decision counts as finished.
const SETTLE_TIME: Duration = Duration::from_secs(2);
/// Longer than the first repetition of a message, and shorter than a link waits before it pings.
const IDLE_TIME: Duration = Duration::from_secs(8);
/// The same with ROUNDEL_LONG.
const IDLE_TIME_LONG: Duration = Duration::from_secs(40);

#[test]
fn offline_site_catches_up_and_changes_wait_while_too_few_are_online() {
    let internet = Internet::new(ROUNDEL, "council-offline");
    let labs = member::labs("council-offline", [1, 1, 1, 1]);
    let homes = member::start(&internet, &labs);
    let id = member::form(&homes);
    let [ann, bob, mut cem, mut dan] = homes;
    put(&ann, "kept", "old");
    put(&ann, "removed", "old");
    wait_for_equal_state(&[&ann, &dan]);

    dan.nodes[0].kill();
    put(&ann, "kept", "new");
    run(&ann, "council remove removed");
    let added = bob.call("put_entry", json!({"key": "added", "value": "new"}));
    assert!(added["signers"] == 3 && added["sites"] == 4, "{added}");
    let state = wait_for_equal_state(&[&ann, &bob, &cem]);

    cem.nodes[0].kill();
    let waiting = json!({"key": "waiting", "value": "late"});
    let waiting = member::submit(&ann.nodes[0], "put_entry", waiting);
    if wait::is_long() {
        let error = waiting.recv().unwrap().unwrap_err();
        assert_eq!(error["code"], UNAVAILABLE, "{error}");
        assert_eq!(error["data"]["outcome"], "unknown", "{error}");
        assert_eq!(error["data"]["absent"], json!(["cem", "dan"]), "{error}");
        ann.wait_for_problem(&["cem", "dan"]);
    }
    assert_eq!(bob.call("list_entries", json!({})), state);
    proof::assert_valid(&run(&bob, "council prove kept"), &id);

    cem.nodes[0] = Node::start(&labs[2], 0);
    until("the change that waited is decided", || {
        let entry = cem.try_call("get_entry", json!({"key": "waiting"}));
        entry.map_err(|error| error.to_string())
    });
    dan.nodes[0] = Node::start(&labs[3], 0);
    let state = wait_for_equal_state(&[&ann, &bob, &cem, &dan]);
    let keys: Vec<_> = (elements(&state["items"]).iter().map(|it| &it["key"])).collect();
    assert_eq!(keys, ["added", "kept", "waiting"]);
    proof::assert_valid(&run(&dan, "council prove kept"), &id);
    put(&dan, "returned", "dan");
}

#[test]
fn idle_council_sends_and_writes_nothing() {
    let internet = Internet::new(ROUNDEL, "council-idle");
    let labs = member::labs("council-idle", [3, 1]);
    let homes = member::start(&internet, &labs);
    member::form(&homes);
    let counters = || {
        let of_home = |home: &Home| {
            let written = home.nodes.iter().map(|node| node.usage().write_bytes);
            (home.router.received_bytes(), written.sum::<u64>())
        };
        homes.each_ref().map(of_home)
    };
    let before = counters();
    put(&homes[0], "key", "value");

    let (mut last, mut since) = (counters(), Instant::now());
    until("the decision ends", || {
        let now = counters();
        if now != last {
            (last, since) = (now, Instant::now());
        }
        let is_over = since.elapsed() >= SETTLE_TIME;
        is_over.then_some(()).ok_or_else(|| format!("{now:?}"))
    });
    for (before, after) in before.iter().zip(last) {
        assert!(after.0 > before.0 && after.1 > before.1, "a put is counted");
    }
    let time = [IDLE_TIME, IDLE_TIME_LONG][usize::from(wait::is_long())];
    wait::holds("silence", time, Duration::from_secs(1), || {
        // Reads need no other site either.
        for home in &homes {
            home.call("get_entry", json!({"key": "key"}));
            home.call("get_council", json!({}));
        }
        match counters() {
            now if now == last => Ok(()),
            now => Err(format!("bytes received and written: {last:?}, {now:?}")),
        }
    });
}

#[test]
fn ring_that_gains_a_board_updates_its_seat() {
    let internet = Internet::new(ROUNDEL, "council-growth");
    let labs = member::labs("council-growth", [1, 1]);
    let homes = member::start(&internet, &labs);
    let id = member::form(&homes);
    let [mut ann, bob] = homes;
    let boards = |council: &Value| json!([0, 1].map(|seat| &council["sites"][seat]["boards"]));
    assert_eq!(boards(&bob.call("get_council", json!({}))), json!([1, 1]));

    // The laptop's host becomes the second board.
    give_key(&labs[0], 1, 1);
    ann.nodes.push(Node::start(&labs[0], 1));
    ring::wait_for_ring(&ann.nodes, ring::SETTLE_TIMEOUT);
    ring::wait_until_settled(&ann.nodes);
    // The new board may have founded a ring first, and that ring may have survived the merge.
    if ann.nodes[0].log().contains("two rings merged") {
        println!("the strong keys came from a merged ring");
        ann.wait_for_problem(&["council resume"]);
        run(&ann, "council resume");
    }
    wait_for_council(&bob, "the new board", |it| boards(it) == json!([2, 1]));
    let stored = member::submit(
        &ann.nodes[1],
        "put_entry",
        json!({"key": "key", "value": 1}),
    );
    assert_eq!(stored.recv().unwrap().unwrap()["sites"], 2);
    wait_for_equal_state(&[&ann, &bob]);
    proof::assert_valid(&run(&bob, "council prove key"), &id);
}
