//! Generic third-party JSON-RPC libraries call a board at `/jsonrpc`.

use roundel_test_support::lab::Lab;

use crate::ROUNDEL;
use crate::client::{installed, script, start_on_loopback};

#[test]
fn json_rpc_libraries_parse_results_and_errors() {
    let lab = Lab::new(ROUNDEL, "cp-library", 1);
    let node = start_on_loopback(&lab);
    let (at, board) = (node.endpoint().to_string(), lab.board(0));
    let python = board.output(
        &installed("venv/bin/python"),
        &[&script("library.py"), &at, &installed("jsonrpcclient4")],
    );
    let node_js = board.output("node", &[&script("library.js"), &at, &installed("library")]);
    let output = format!("{python}{node_js}");
    for name in [
        "jsonrpcclient 3",
        "tinyrpc",
        "jsonrpcclient 4",
        "jayson",
        "ethers",
    ] {
        let line = output
            .lines()
            .find(|line| line.starts_with(&format!("{name}: ")));
        let line = line.unwrap_or_else(|| panic!("{name} is missing in {output}"));
        println!("{line}");
        assert!(line.to_lowercase().contains("not found"), "{line}");
    }
}

#[test]
fn discovery_document_conforms_to_the_openrpc_meta_schema() {
    let lab = Lab::new(ROUNDEL, "cp-openrpc", 1);
    let node = start_on_loopback(&lab);
    let at = node.endpoint().to_string();
    let arguments = [&script("openrpc.js"), &at, &installed("library")];
    let output = lab.board(0).output("node", &arguments.map(String::as_str));
    let methods = roundel::node::method_table().methods().len();
    let expected = format!("{methods} methods, valid: true\nwith a wrong type, valid: false\n");
    assert!(output.contains(&expected), "{output}");
}
