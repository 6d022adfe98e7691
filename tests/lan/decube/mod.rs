//! A foreign peer on another host exchanges deltas with real boards.
//!
//! The peer is the Python in this folder. It follows `docs/reference/decube.md` and shares no code
//! with the boards, so it also checks that page. The scripts `check_*.py` use it. They find the
//! boards in the variable `BOARDS`, as `ID@ADDRESS:PORT` separated by commas.

use std::fs;
use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::process::{self, Process};
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;
use crate::merged::{replica, wait_for_equal_replicas};

const ROOT: &str = env!("CARGO_MANIFEST_DIR");
/// Deadline for a script. Its own timeouts are shorter, and report more.
const SCRIPT_TIMEOUT: Duration = Duration::from_secs(180);

/// Starts a script on a host, with the Python packages that `tests/install.sh` has installed.
fn start(lab: &Lab, host: usize, nodes: &[Node], script: &str, arguments: &[&str]) -> Process {
    let board = |node: &Node| format!("{}@{}", node.id, node.endpoint());
    let boards: Vec<_> = nodes.iter().map(board).collect();
    let mut command = process::command(format!("{ROOT}/target/venv/bin/python"));
    command
        .arg("-B")
        .arg(format!("{ROOT}/tests/lan/decube/{script}"))
        .args(arguments)
        .env_remove("PYTHONOPTIMIZE")
        .env("BOARDS", boards.join(","));
    let spawn = move || Process::spawn(&mut command);
    lab.board(host).agent().run(spawn)
}

fn finish(mut script: Process) {
    let status = script.wait_exit(SCRIPT_TIMEOUT);
    assert!(status.success(), "{}{}", script.stdout(), script.log());
}

#[test]
fn python_peers_sync_in_both_directions_by_frames_and_http() {
    let lab = Lab::new(ROUNDEL, "decube-sync", 6);
    let nodes = ring::form(&lab, 0..3);
    let peers = [(3, "1.0"), (4, "1.1"), (5, "http")]
        .map(|(host, transport)| start(&lab, host, &nodes, "check_sync.py", &[transport]));
    peers.into_iter().for_each(finish);
    let stored = wait_for_equal_replicas(&nodes);
    let counters = stored.iter().filter(|item| item["value"] == 1_100);
    assert_eq!(counters.count(), 3, "each peer's counter is on every board");
}

#[test]
fn bad_deltas_and_frames_from_another_host_change_nothing() {
    let lab = Lab::new(ROUNDEL, "decube-refusal", 3);
    let nodes = ring::form(&lab, 0..2);
    let snapshot = |node: &Node| {
        let format = format!("data{}/store/format", node.index() + 1);
        let format = fs::read_to_string(lab.directory().join(format)).unwrap();
        let strong = node.call("get", json!({"key": "strong/target"})).unwrap();
        (format, replica(node), strong["version"].clone())
    };
    let check = || {
        assert!(!wait_for_equal_replicas(&nodes).is_empty());
        let before: Vec<_> = nodes.iter().map(snapshot).collect();
        finish(start(&lab, 2, &nodes, "check_refusal.py", &[]));
        assert_eq!(nodes.iter().map(snapshot).collect::<Vec<_>>(), before);
    };
    // A refused delta must not upgrade the storage format either.
    nodes[0].put("target", "plain").unwrap();
    nodes[0].put("strong/target", "strong").unwrap();
    check();
    nodes[0].call("remove", json!({"key": "target"})).unwrap();
    let count = json!({"key": "target", "by": 1});
    nodes[0].call("add_count", count).unwrap();
    check();
}

#[test]
fn python_peer_of_a_private_ring_needs_tls_and_a_token() {
    let lab = Lab::new(ROUNDEL, "decube-token", 2);
    give_key(&lab, 0, 1);
    let nodes = ring::form(&lab, 0..1);
    let [read, write] = ["read", "write"].map(|scope| {
        let created = nodes[0].call("create_token", json!({"name": scope, "scope": scope}));
        created.unwrap()["token"].as_str().unwrap().to_owned()
    });
    nodes[0].call("set_private", json!({"on": true})).unwrap();
    let authority = nodes[0].call("get_authority", json!({})).unwrap();
    let arguments = [authority["pem"].as_str().unwrap(), &read, &write];
    finish(start(&lab, 1, &nodes, "check_token.py", &arguments));
}

#[test]
#[ignore = "writes 65,537 keys"]
fn sync_of_too_many_keys_is_refused_and_http_lists_them() {
    let lab = Lab::in_memory(ROUNDEL, "decube-size", 3);
    let nodes = ring::form(&lab, 0..2);
    let mut script = start(&lab, 2, &nodes, "check_size.py", &[]);
    let status = script.wait_exit(10 * SCRIPT_TIMEOUT);
    assert!(status.success(), "{}", script.log());
}
