//! SD card faults: a card restored from an old image, and truncated store files.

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
/// Deadline for resynchronising an emptied board, even on a slow machine.
const RESYNC_TIMEOUT: Duration = Duration::from_secs(60);

fn form_filled_ring(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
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

fn wait_until_resynchronised(nodes: &[Node<'_>], board: usize, items: usize) {
    wait::until("it holds all again, and says so", RESYNC_TIMEOUT, || {
        let stats = nodes[board].call("get_node_stats", json!({}));
        let stats = stats.map_err(|error| format!("{error:?}"))?;
        let is_complete = stats["items"] == items && stats["state"] == "active";
        let is_safe = stats["safe_to_unplug"] == true || nodes.len() == 1;
        (is_complete && is_safe)
            .then_some(())
            .ok_or_else(|| stats.to_string())
    });
}

#[test]
fn card_restored_from_old_image_resynchronises_without_resurrecting_keys() {
    for boards in [2, 3] {
        let lab = Lab::new(ROUNDEL, "copied", boards);
        let mut nodes = form_filled_ring(&lab, boards);
        nodes[1].kill();
        let (data, image) = (lab.directory().join("data2"), lab.directory().join("copy"));
        copy(&data, &image);
        nodes[1] = Node::start(&lab, 1);
        ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
        nodes[0]
            .call("remove", json!({"key": "k0000"}))
            .expect("it is removed");
        nodes[1].kill();
        fs::remove_dir_all(&data).expect("our directory");
        copy(&image, &data);
        nodes[1] = Node::start(&lab, 1);
        ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
        wait_until_resynchronised(&nodes, 1, KEYS - 1);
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

/// Truncates each kind of store file in turn, as a failing SD card would.
#[test]
fn truncated_store_is_resynchronised_or_reports_loss_when_alone() {
    for boards in [1, 2, 3] {
        let lab = Lab::new(ROUNDEL, "cut", boards);
        let mut nodes = form_filled_ring(&lab, boards);
        let (last, mut items_before) = (boards - 1, json!(KEYS));
        for (name, divisor) in [("current", 0), ("0.jnl", 2), ("format", 0)] {
            nodes[last].kill();
            let mut files = Vec::new();
            files_below(
                &lab.directory().join(format!("data{boards}/store")),
                &mut files,
            );
            for file in files.iter().filter(|file| file.ends_with(name)) {
                let bytes = fs::read(file).expect("our file");
                let left = bytes.len().checked_div(divisor).unwrap_or(0);
                fs::write(file, &bytes[..left]).expect("our file");
            }
            nodes[last] = Node::start(&lab, last);
            ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
            if boards > 1 {
                wait_until_resynchronised(&nodes, last, KEYS);
            } else {
                let stats = nodes[0]
                    .call("get_node_stats", json!({}))
                    .expect("it answers");
                let problems = stats["problems"].to_string();
                let is_complete = stats["items"] == items_before;
                items_before = stats["items"].clone();
                assert!(
                    is_complete || problems.contains("may be lost"),
                    "{name}: {stats}"
                );
            }
        }
    }
}
