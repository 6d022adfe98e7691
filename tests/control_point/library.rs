//! JSON-RPC libraries that know nothing of this product call it at `/jsonrpc`.

use roundel_test_support::lab::Lab;

use crate::ROUNDEL;
use crate::client::{installed, script, start_on_loopback};

#[test]
fn json_rpc_libraries_read_answers_and_errors() {
    let lab = Lab::new(ROUNDEL, "cp-library", 1);
    let node = start_on_loopback(&lab);
    let (at, board) = (node.endpoint().to_string(), lab.board(0));
    let python = board.output(
        &installed("venv/bin/python"),
        &[&script("library.py"), &at, &installed("jsonrpcclient4")],
    );
    let script_of_node = board.output("node", &[&script("library.js"), &at, &installed("library")]);
    let said = format!("{python}{script_of_node}");
    for name in [
        "jsonrpcclient 3",
        "tinyrpc",
        "jsonrpcclient 4",
        "jayson",
        "ethers",
    ] {
        let line = said
            .lines()
            .find(|line| line.starts_with(&format!("{name}: ")));
        let line = line.unwrap_or_else(|| panic!("{name} is missing in {said}"));
        println!("{line}");
        assert!(line.to_lowercase().contains("not found"), "{line}");
    }
}
