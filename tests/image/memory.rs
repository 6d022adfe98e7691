//! The memory of the static binary, whose allocator differs from that of Cargo's own builds.

use std::thread;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};

use crate::guest;

/// Covers the memtables, whose fill differs between two moments.
const GROWTH_BYTES_MAX: u64 = 3 << 20;

#[test]
#[ignore = "builds the static binary for this machine: ./tests/run --long"]
fn memory_stops_growing_under_a_steady_load() {
    let binary = guest::binary("x86_64").display().to_string();
    let lab = Lab::new(&binary, "memory", 3);
    let nodes = ring::form(&lab, 0..3);
    let load = |seconds: &str| {
        let options = "bench --node 127.0.0.1:38400 --clients 4 --keys 200 --value-bytes 10000";
        let arguments = Vec::from_iter(options.split(' ').chain(["--seconds", seconds]));
        thread::scope(|scope| {
            for board in nodes.iter().map(Node::board) {
                scope.spawn(|| board.output(&binary, &arguments));
            }
        });
        nodes.iter().map(|it| it.anonymous_bytes()).sum::<u64>() / 3
    };
    let (before, after) = (load("30"), load("90"));
    println!("a board had {before} bytes, and then {after}");
    assert!(after <= before + GROWTH_BYTES_MAX);
}
