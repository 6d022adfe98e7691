//! What happens to cards: they are put back from a copy, and their files are cut short.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;
use std::time::Duration;

use roundel_test_support::lab::node::{Node, RpcError};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;

const KEYS: usize = 300;
/// A board that was emptied is filled within a minute, however slow the machine.
const FILLED_MAX: Duration = Duration::from_secs(60);

fn filled(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
    let nodes = ring::form(lab, 0..boards);
    for number in 0..KEYS {
        nodes[0]
            .put(&format!("k{number:04}"), "1")
            .expect("it is stored");
    }
    nodes
}

fn copy(from: &Path, to: &Path) {
    let status = Command::new("cp")
        .arg("-a")
        .arg("-T")
        .args([from, to])
        .status();
    assert!(status.expect("cp runs").success());
}

fn wait_until_whole(nodes: &[Node<'_>], board: usize, items: usize) {
    wait::until("it holds all again, and says so", FILLED_MAX, || {
        let stats = nodes[board].call("get_node_stats", json!({}));
        let stats = stats.map_err(|error| format!("{error:?}"))?;
        let is_whole = stats["items"] == items && stats["state"] == "active";
        let is_said = stats["safe_to_unplug"] == true || nodes.len() == 1;
        (is_whole && is_said)
            .then_some(())
            .ok_or_else(|| stats.to_string())
    });
}

#[test]
fn card_put_back_from_a_copy_brings_nothing_back_and_is_a_member_within_seconds() {
    for boards in [2, 3] {
        let lab = Lab::new(ROUNDEL, "copied", boards);
        let mut nodes = filled(&lab, boards);
        nodes[1].kill();
        let (data, kept) = (lab.directory().join("data2"), lab.directory().join("copy"));
        copy(&data, &kept);
        nodes[1] = Node::start(&lab, 1);
        ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
        nodes[0]
            .call("remove", json!({"key": "k0000"}))
            .expect("it is removed");
        nodes[1].kill();
        fs::remove_dir_all(&data).expect("our directory");
        copy(&kept, &data);
        nodes[1] = Node::start(&lab, 1);
        ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
        wait_until_whole(&nodes, 1, KEYS - 1);
        for node in &nodes {
            let got = node.get("k0000");
            assert!(matches!(got, Err(RpcError { code: -32004, .. })), "{got:?}");
        }
    }
}

fn files_below(directory: &Path, found: &mut Vec<PathBuf>) {
    for entry in fs::read_dir(directory).expect("our directory").flatten() {
        match entry.path() {
            path if path.is_dir() => files_below(&path, found),
            path => found.push(path),
        }
    }
}

/// Every kind of file of a store, and what a card makes of it.
#[test]
fn store_with_a_file_cut_short_is_filled_by_the_others_and_goes_on_alone() {
    for boards in [1, 2, 3] {
        let lab = Lab::new(ROUNDEL, "cut", boards);
        let mut nodes = filled(&lab, boards);
        let (last, mut held) = (boards - 1, json!(KEYS));
        for (name, parts) in [("current", 0), ("0.jnl", 2), ("format", 0)] {
            nodes[last].kill();
            let mut files = Vec::new();
            files_below(
                &lab.directory().join(format!("data{boards}/store")),
                &mut files,
            );
            for file in files.iter().filter(|file| file.ends_with(name)) {
                let bytes = fs::read(file).expect("our file");
                let left = bytes.len().checked_div(parts).unwrap_or(0);
                fs::write(file, &bytes[..left]).expect("our file");
            }
            nodes[last] = Node::start(&lab, last);
            ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
            if boards > 1 {
                wait_until_whole(&nodes, last, KEYS);
            } else {
                let stats = nodes[0]
                    .call("get_node_stats", json!({}))
                    .expect("it answers");
                let problems = stats["problems"].to_string();
                let is_whole = stats["items"] == held;
                held = stats["items"].clone();
                assert!(is_whole || problems.contains("is lost"), "{name}: {stats}");
            }
        }
    }
}
