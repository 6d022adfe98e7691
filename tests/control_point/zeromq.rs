//! libzmq and JeroMQ clients call a board over ZeroMQ.

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{TIMEOUT, installed, json_lines, script, start_on_loopback};

#[test]
fn libzmq_sockets_put_get_and_call() {
    let lab = Lab::new(ROUNDEL, "cp-zeromq", 1);
    let node = start_on_loopback(&lab);
    let to = format!("tcp://{}", node.endpoint());
    let output = (lab.board(0)).output(&installed("venv/bin/python"), &[&script("zeromq.py"), &to]);
    println!("{output}");
    let frames = |name: &str| -> Vec<String> {
        let mut lines = output.lines().filter_map(|line| line.strip_prefix(name));
        let line = lines
            .next_back()
            .unwrap_or_else(|| panic!("no {name} in {output}"));
        serde_json::from_str(line).expect("frames")
    };
    let answer = |name: &str| -> Value {
        let frames = frames(name);
        serde_json::from_str(frames.last().expect("a frame")).expect("JSON")
    };
    assert_eq!(answer("put ")["status"], "ok");
    for name in [
        "get ",
        "envelope ",
        "heartbeats ",
        "reply-to ROUTER ",
        "reply-to REP ",
    ] {
        let reply = answer(name);
        let value = (&reply["reply"], &reply["data"]["value"]);
        assert_eq!(value, (&json!("get"), &json!([1, "ü"])), "{name}");
    }
    assert_eq!(frames("envelope ")[..2], ["mine", ""]);
    assert_eq!(answer("rpc ")["result"]["value"], json!([1, "ü"]));
    assert_eq!(answer("rpc ")["id"], 7);
    assert_eq!(frames("notification "), [""]);
    assert_eq!(answer("foreign ")["status"], "error");
    assert_eq!(answer("large ")["status"], "ok");
    let ring = output.lines().filter(|line| line.starts_with("ring "));
    assert_eq!(
        ring.clone().count(),
        13,
        "each of the seed's messages has its reply"
    );
    assert!(
        ring.clone().filter(|line| line.ends_with(" ok")).count() >= 7,
        "{output}"
    );
}

#[test]
fn jeromq_client_with_zmtp_2_is_served() {
    let lab = Lab::new(ROUNDEL, "cp-jeromq", 1);
    let node = start_on_loopback(&lab);
    let to = format!("tcp://{}", node.endpoint());
    let put = r#"{"do":"put","data":{"key":"j","value":5}}"#;
    let get = r#"{"do":"get","data":{"key":"j"}}"#;
    let jar = "/usr/share/java/jeromq.jar";
    let program = script("Zeromq.java");
    let output = (lab.board(0)).output("java", &["-cp", jar, &program, &to, put, get]);
    println!("{output}");
    let last: Value =
        serde_json::from_str(output.lines().last().expect("an answer")).expect("JSON");
    assert_eq!(last["data"]["value"], 5);
}

#[test]
fn heartbeats_are_answered_during_a_watch_and_a_probe_is_skipped() {
    let lab = Lab::new(ROUNDEL, "cp-heartbeat", 2);
    let node = Node::start(&lab, 0);
    let params = json!({"prefix": "strong/"});
    let watch = wait::until("strong keys work", TIMEOUT, || {
        let watch = node.call("watch_items", params.clone());
        watch.map_err(|error| error.message)
    });
    let to = format!("tcp://{}", node.endpoint());
    let arguments = [script("heartbeat.py"), to, watch["since"].to_string()];
    let arguments = arguments.each_ref().map(String::as_str);
    let output = (lab.board(1)).output(&installed("venv/bin/python"), &arguments);
    let answered = |count: u64| Vec::from_iter(0..count);
    let expected = json!({
        "REQ": answered(1),
        "DEALER": answered(1),
        "pipelined": answered(4),
        "beyond the read-ahead": answered(200),
        "large": answered(2),
        "probing DEALER": answered(2),
        "probing REQ": answered(1),
    });
    assert_eq!(json_lines(&output), [expected], "{output}");
}
