//! Clients of the message log cannot block other clients, and cannot forge or evict audit lines.

use std::io::{Read, Write};
use std::net::IpAddr;
use std::time::Duration;

use roundel_test_support::client::Client;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, REQUEST_TIMEOUT, binary, call};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::zre::{connect_peer, start_board};
use crate::zre_load::{LOG_PORT, SETTINGS, connect, idle_log_connections};

const TIMEOUT: Duration = Duration::from_secs(20);
const FORGED: &str = "rotate_key by a client with the cluster key: done";

/// Logs a line from one of the lab's hosts, and expects it to be acknowledged.
fn log(lab: &Lab, host: usize, line: String) {
    let (from, to) = (lab.board(host).address(), lab.board(0).address());
    let answer = lab.board(host).agent().run(move || {
        let mut stream = connect(from.into(), (to, LOG_PORT).into())?;
        stream.set_read_timeout(Some(TIMEOUT))?;
        stream.write_all(format!("{line}\n").as_bytes())?;
        let mut answer = [0; 4];
        stream.read_exact(&mut answer).map(|()| answer)
    });
    assert_eq!(&answer.expect("the line is acknowledged"), b"ok\r\n");
}

fn texts(node: &Node, kind: &str) -> Vec<String> {
    let read = node.call("get_messages", json!({"limit": 1_000, "kind": kind}));
    let text = |it: &Value| it["text"].as_str().unwrap().to_owned();
    let messages = read.unwrap()["messages"].clone();
    messages.as_array().unwrap().iter().map(text).collect()
}

#[test]
fn idle_connections_do_not_block_logging() {
    let lab = Lab::new(ROUNDEL, "log-idle", 3);
    let addresses = (1..=64).map(|last| format!("addr add 10.77.8.{last}/16 dev eth0\n"));
    lab.board(1).ip(&addresses.collect::<String>());
    let node = start_board(&lab, SETTINGS);
    let (one, to) = (lab.board(1).address().into(), node.endpoint().ip());
    let many = (1..=64).map(|last| (IpAddr::from([10, 77, 8, last]), 1));
    for sources in [vec![(one, 64)], many.collect()] {
        let open = move |(from, count)| idle_log_connections(from, to, count);
        let agent = lab.board(1).agent();
        let idle: Vec<_> = agent.run(move || sources.into_iter().flat_map(open).collect());
        assert_eq!(idle.len(), 64);
        log(&lab, 2, "from another host".into());
        log(&lab, 1, "from the same host".into());
    }
}

#[test]
fn audit_lines_cannot_be_forged_or_evicted() {
    let lab = Lab::new(ROUNDEL, "log-audit", 3);
    let mut node = start_board(&lab, SETTINGS);
    node.call("confirm_cluster", json!({})).unwrap();
    let alias = json!({"name": "try", "method": "set_program", "defaults": {"dry": true}});
    node.call("set_alias", alias).unwrap();
    // Neither a read nor a dry run is recorded.
    node.call("get_program", json!({})).unwrap();
    node.call("set_program", json!({"dry": true})).unwrap();
    node.call("try", json!({})).unwrap();
    let (to, here) = (node.endpoint(), node.board().agent());
    let dry = r#"{"jsonrpc":"2.0","id":1,"method":"stabilize_ring","dry":true}"#;
    let answer = here
        .run(move || Client::new(to, REQUEST_TIMEOUT).send_json("POST", "/rpc", dry.as_bytes()));
    assert!(answer.unwrap().body.contains("would"));

    let refuse = move || assert!(call(to, "rotate_key", json!({})).is_err());
    lab.board(1).agent().run(move || {
        (0..1_280).for_each(|_| refuse());
    });
    lab.board(2).agent().run(refuse);
    for _ in 0..1_100 {
        node.call("log_message", json!({"text": "noise"})).unwrap();
    }
    let broken = format!("\n2026-01-01 00:00:00  AUDIT     {FORGED}");
    log(&lab, 1, FORGED.into());
    node.call("log_message", json!({"text": broken})).unwrap();
    let passed = json!({"origin": node.id, "number": 1, "wrap": 0, "text": FORGED});
    node.call("pass_message", passed).unwrap();
    let mut peer = connect_peer(&lab, 1, &node, "\nAUDIT");
    peer.whisper(broken.as_bytes()).unwrap();
    wait::until("the forgeries are messages", TIMEOUT, || {
        let texts = texts(&node, "message");
        let count = texts.iter().filter(|it| it.contains(FORGED)).count();
        (count == 4).then_some(()).ok_or(format!("{count} of 4"))
    });

    let genuine = ["confirm_cluster", "set_alias"].map(|method| {
        format!(
            "{method} by a process on this board: done, from {}",
            to.ip()
        )
    });
    assert_eq!(texts(&node, "audit"), genuine);
    let refusals = texts(&node, "refusal");
    let refusals_from = |host| {
        let from = format!("from {}", lab.board(host).address());
        refusals.iter().filter(|it| it.ends_with(&from)).count()
    };
    assert!(
        (5..10).contains(&refusals_from(1)) && refusals_from(2) == 1,
        "{refusals:?}"
    );
    let arguments = ["relay", "log", "-n", "1000", "--node", &to.to_string()];
    let shown = node.board().output(&binary(ROUNDEL), &arguments);
    let origins = shown.lines().filter_map(|it| it.split("  ").nth(1));
    assert_eq!(origins.filter(|it| *it == "AUDIT").count(), 2, "{shown}");
    assert!(node.terminate().success());
    let file = std::fs::read_to_string(lab.directory().join("data1/audit.log")).unwrap();
    assert!(
        file.lines().count() == 2 && file.contains(&genuine[1]),
        "{file}"
    );
}
