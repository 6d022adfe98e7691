//! Calls, whispers and shouts across a link.

use std::collections::BTreeSet;
use std::fs;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::{NOT_FOUND, UNAVAILABLE};
use roundel_test_support::lab::router::Internet;
use roundel_test_support::process::{Process, bound_command};
use serde_json::{Value, json};

use super::home::{Home, assert_error, call_from, until};
use crate::ROUNDEL;

const UNKNOWN_DESTINATION: i64 = -32_000;
const UNAUTHORIZED: i64 = -32_002;

#[test]
fn calls_whispers_and_shouts_cross_a_link_as_far_as_both_owners_allow() {
    let internet = Internet::new(ROUNDEL, "site-call");
    let labs = ["site-call-home", "site-call-aunt"].map(|test| Home::lab(test, 2));
    for lab in &labs {
        for file in ["n1.toml", "n2.toml"] {
            fs::write(lab.directory().join(file), "[zre]\non = true\n").unwrap();
        }
    }
    let home = Home::start(&internet, &labs[0], "home", 1);
    let mut aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);

    for (from, to) in [(&home, &aunt), (&aunt, &home)] {
        check_rights(from, to);
        check_destinations(from, to);
    }
    check_zre(&home, &aunt);

    let caller = board_without_link(&home, "aunt");
    aunt.nodes.clear();
    home.wait_for_site("aunt", |site| site["linked"] == false);
    let outcome = call(caller, "@aunt", "echo", json!([1]));
    assert_error(outcome, UNAVAILABLE, "aunt");
}

fn call(at: &Node, dest: &str, method: &str, params: Value) -> Result<Value, Value> {
    call_from(at.board(), at, dest, method, params)
}

fn board_without_link<'h, 'a>(home: &'h Home<'a>, site: &str) -> &'h Node<'a> {
    let site = home.wait_for_site(site, |site| site["board"].is_string());
    let mut others = home.nodes.iter().filter(|it| site["board"] != it.name);
    others.next().expect("the ring has two boards")
}

/// Lowers and raises `allow`, and checks the effects of one call for each scope. Ends with `write`.
fn check_rights(from: &Home, to: &Home) {
    let (caller, dest) = (board_without_link(from, to.name), format!("@{}", to.name));
    to.call("put", json!({"key": "owner", "value": to.name}));
    let read = || call(caller, &dest, "get", json!({"key": "owner"}));
    assert_error(read(), UNAUTHORIZED, "");
    for (allow, granted) in [("admin", 3), ("none", 0), ("read", 1), ("write", 2)] {
        to.call("set_site", json!({"name": from.name, "allow": allow}));
        let key = format!("{}-{allow}", from.name);
        let calls = [
            ("get", json!({"key": "owner"})),
            ("put", json!({"key": key, "value": 1})),
            ("get_program", json!({})),
        ];
        let error_code = |(method, params): (&str, Value)| {
            let error = call(caller, &dest, method, params).err();
            error.unwrap_or_default()["code"].clone()
        };
        let mut expected = vec![Value::Null; granted];
        expected.resize(calls.len(), json!(UNAUTHORIZED));
        // The setting takes a moment to reach the board that holds the link.
        until(&format!("allow {allow} applies"), || {
            let found = calls.clone().map(error_code);
            (found[..] == expected)
                .then_some(())
                .ok_or(format!("{found:?}"))
        });
        let key = format!("{key}-applied");
        let written = call(caller, &dest, "put", json!({"key": key, "value": 1}));
        assert_eq!(written.is_ok(), granted >= 2, "{allow}: {written:?}");
        let stored = |home: &Home| home.try_call("get", json!({"key": key}));
        assert_eq!(stored(to).is_ok(), granted >= 2, "{allow}");
        assert_error(stored(from), NOT_FOUND, "");
    }
    assert_eq!(read().unwrap()["value"], to.name);
}

fn check_destinations(from: &Home, to: &Home) {
    let caller = board_without_link(from, to.name);
    let state = |dest: String| call(caller, &dest, "get_node_state", json!({}));
    for node in &to.nodes {
        let found = state(format!("@{}/{}", to.name, node.id)).unwrap();
        assert_eq!(found["hash"], node.id);
    }
    let all = state(format!("@{}/*", to.name)).unwrap();
    let entries = all.as_array().unwrap().iter();
    let ids: BTreeSet<_> = entries
        .flat_map(|it| it["result"]["hash"].as_str())
        .collect();
    assert_eq!(ids, to.nodes.iter().map(|it| &*it.id).collect(), "{all}");

    assert_error(state("@uncle".into()), UNKNOWN_DESTINATION, to.name);
    let own_board = format!("@{}/{}", to.name, caller.id);
    assert_error(state(own_board), UNKNOWN_DESTINATION, "");
    let second_hop = state(format!("@{}/@{}", to.name, from.name));
    assert!(second_hop.is_err(), "{second_hop:?}");
}

/// Starts a Pyre peer on the laptop, and waits until all boards of the home know it.
fn start_peer(home: &Home, name: &str) -> Process {
    let root = env!("CARGO_MANIFEST_DIR");
    let mut command = bound_command(format!("{root}/target/venv/bin/python"));
    command.args(["-B", &format!("{root}/tests/lan/site/zre_peer.py")]);
    command.args([name, "neighbours", "family"]);
    let peer = home
        .laptop
        .agent()
        .run(move || Process::spawn(&mut command));
    for node in &home.nodes {
        until("the board knows the peer", || {
            let peers = node.call("get_peers", json!({})).unwrap().to_string();
            peers.contains(name).then_some(()).ok_or(peers)
        });
    }
    peer
}

fn wait_for_line(peer: &Process, line: &str) {
    until(line, || {
        let output = peer.stdout();
        let is_found = output.lines().any(|it| it == line);
        is_found.then_some(()).ok_or(output)
    });
}

fn check_zre(home: &Home, aunt: &Home) {
    let carried = json!({"name": "aunt", "carry": ["family", "neighbours"]});
    home.call("set_site", carried);
    aunt.call("set_site", json!({"name": "home", "carry": ["family"]}));
    let (alice, berta) = (start_peer(home, "alice"), start_peer(aunt, "berta"));
    // A peer shouts only to members of the group, so a board must have joined.
    for peer in [&alice, &berta] {
        wait_for_line(peer, "JOIN family");
    }
    let caller = board_without_link(home, "aunt");
    let peers = call(caller, "@aunt", "get_peers", json!({})).unwrap();
    assert!(peers.to_string().contains("berta"), "{peers}");

    let from_board = json!({"group": "family", "text": "from a board"});
    home.call("shout", from_board);
    wait_for_line(&alice, "SHOUT family from a board");
    for round in ["first", "second"] {
        let whisper = json!({"peer": "berta", "text": format!("shout {round} of berta")});
        call(caller, "@aunt", "whisper", whisper).unwrap();
        wait_for_line(&alice, &format!("SHOUT family {round} of berta"));
        let whisper = json!({"peer": "alice", "text": format!("shout {round} of alice")});
        home.call("whisper", whisper);
        wait_for_line(&berta, &format!("SHOUT family {round} of alice"));
    }
    // A duplicate, an echo or a shout of another group would have arrived before the second round.
    let shouts = |peer: &Process| -> Vec<String> {
        let output = peer.stdout();
        let shouts = output.lines().filter_map(|it| it.strip_prefix("SHOUT "));
        shouts.map(str::to_owned).collect()
    };
    let at_home = ["from a board", "first of berta", "second of berta"];
    assert_eq!(shouts(&alice), at_home.map(|it| format!("family {it}")));
    let at_aunt = ["first of alice", "second of alice"];
    assert_eq!(shouts(&berta), at_aunt.map(|it| format!("family {it}")));
}
