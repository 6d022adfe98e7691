//! Boards join one ring by themselves, and each answers JSON-RPC for all of it.

use std::net::UdpSocket;

use roundel_test_support::client::{self, Response};
use roundel_test_support::process;
use serde_json::json;

use crate::ROUNDEL;
use crate::ring::{BOARDS, DEADLINE, Ring};

#[test]
fn boards_without_configuration_join_and_serve_earlier_values() {
    let mut ring = Ring::unconfigured("join", 1);
    ring.put(0, "lamp", 1);
    for board in 1..BOARDS {
        ring.add_board();
        assert_eq!(ring.get(board, "lamp"), 1);
    }
}

#[test]
fn value_that_is_put_over_httpu_is_read_over_http_and_httpu() {
    let ring = Ring::unconfigured("httpu", BOARDS);
    let call_over_udp = |board: usize, method: &str, params| {
        let (to, body) = (ring.boards[board].address, client::request(method, params));
        let body = body.to_string();
        let request = format!(
            "POST /rpc HTTP/1.1\r\nHost: {to}\r\nContent-Type: application/json\r\n\
             Content-Length: {}\r\n\r\n{body}",
            body.len()
        );
        let socket = UdpSocket::bind("127.0.0.1:0").unwrap();
        socket.set_read_timeout(Some(DEADLINE)).unwrap();
        socket.send_to(request.as_bytes(), to).unwrap();
        let mut datagram = [0; 2_048];
        let length = socket.recv(&mut datagram).unwrap();
        let response = Response::parse(&datagram[..length]).unwrap();
        assert_eq!(response.status, 200, "{response:?}");
        response.json()["result"].take()
    };
    call_over_udp(0, "put", json!({"key": "lamp", "value": 7}));
    assert_eq!(ring.get(1, "lamp"), 7);
    assert_eq!(call_over_udp(2, "get", json!({"key": "lamp"}))["value"], 7);
}

#[test]
fn a_script_defined_on_one_board_runs_on_the_others() {
    let ring = Ring::with_key("script");
    let code = "function double(n) { return 2 * n }";
    ring.call(0, "set_method", json!({"name": "double", "code": code}));
    for board in 1..BOARDS {
        assert_eq!(ring.call(board, "double", json!(21)), 42);
    }
}

#[test]
fn boards_show_each_other_the_build_that_the_program_prints() {
    let program = process::command(ROUNDEL).arg("--version").output();
    let printed = String::from_utf8(program.unwrap().stdout).unwrap();
    let version = printed.trim().strip_prefix("roundel ").unwrap();
    let id = version.strip_prefix(concat!(env!("CARGO_PKG_VERSION"), "+"));
    assert!(id.is_some_and(|id| id.len() == 7), "{version}");
    let state = Ring::unconfigured("build", 2).call(0, "get_cluster_state", json!({}));
    for node in state["cluster"]["nodes"].as_array().unwrap() {
        assert_eq!(node["version"], version);
    }
}
