//! Boards and pyre peers discover each other, whisper and shout.

use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, installed, script};

/// Lifetime of a pyre peer, longer than any of these tests.
const SECONDS: &str = "40";

fn start_peer(lab: &Lab, at: usize, name: &str, more: &[&str]) -> BackgroundProgram {
    let script = script("zre.py");
    let arguments = [&[script.as_str(), name, SECONDS], more].concat();
    BackgroundProgram::start(lab, at, name, &installed("venv/bin/python"), &arguments)
}

/// Waits until a peer has printed an event that satisfies `fits`, and returns the latest such
/// event.
fn wait_for_event(peer: &BackgroundProgram, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
    let check = || {
        let content = peer.output();
        let events = content
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let found = events.filter(|it| fits(it)).last();
        found.ok_or_else(|| content.clone())
    };
    wait::until(what, Duration::from_secs(30), check)
}

#[test]
fn boards_and_pyre_peers_whisper_and_shout() {
    let lab = Lab::new(ROUNDEL, "cp-zre", 3);
    let mut node = Node::start_configured(&lab, 0, "kitchen", "[zre]\non = true\n");
    let ask = r#"{"do":"get","data":{"key":"nothing"}}"#;
    let alpha = start_peer(&lab, 1, "alpha", &["--ask", ask]);
    let beta = start_peer(&lab, 2, "beta", &[]);
    let is = |kind: &str, name: &str| {
        let (kind, name) = (json!(kind), json!(name));
        move |it: &Value| it["event"] == kind && it["name"] == name
    };
    for it in [&alpha, &beta] {
        wait_for_event(it, "the board enters", is("ENTER", "kitchen"));
        wait_for_event(it, "the board is in its group", is("JOIN", "kitchen"));
    }
    let answer = wait_for_event(
        &alpha,
        "a whispered request is answered",
        is("WHISPER", "kitchen"),
    );
    let reply: Value = serde_json::from_str(answer["content"][0].as_str().expect("text")).unwrap();
    assert_eq!(reply["status"], "not-found", "{reply}");

    let call = |method: &str, params: Value| node.call(method, params).expect("it is answered");
    let peers = wait::until("the board knows both", Duration::from_secs(20), || {
        let peers = call("get_peers", json!({}));
        let count = peers["peers"].as_array().map_or(0, Vec::len);
        if count == 2 {
            Ok(peers)
        } else {
            Err(peers.to_string())
        }
    });
    println!("{peers}");
    assert_eq!(
        peers["peers"][0]["headers"]["X-TEST"],
        peers["peers"][0]["name"]
    );
    assert_eq!(
        call("whisper", json!({"peer": "beta", "text": "hello"}))["heard"],
        1
    );
    assert_eq!(
        call("shout", json!({"group": "boards", "text": "all of you"}))["heard"],
        2
    );
    let content = |text: &'static str| move |it: &Value| it["content"].to_string().contains(text);
    wait_for_event(&beta, "a whisper", content("hello"));
    wait_for_event(&beta, "a shout", content("all of you"));
    wait_for_event(&alpha, "a shout", content("all of you"));
    assert!(
        !alpha.output().contains("\"hello\""),
        "whispers are for one"
    );
    node.terminate();
    let began = std::time::Instant::now();
    wait_for_event(&beta, "the board goes", is("EXIT", "kitchen"));
    assert!(
        began.elapsed() < Duration::from_secs(5),
        "its farewell was heard"
    );
}

#[test]
fn electing_peer_is_answered_after_each_crash_and_restart() {
    let lab = Lab::new(ROUNDEL, "cp-zre-crash", 2);
    let node = Node::start_configured(&lab, 0, "kitchen", "[zre]\non = true\n");
    let (script, to) = (script("zre_crash.py"), format!("tcp://{}", node.endpoint()));
    for start in 0..3 {
        let content = (lab.board(1)).output(&installed("venv/bin/python"), &[&script, &to]);
        assert!(
            content.contains(r#""result":["elected"]"#),
            "{start}: {content}"
        );
    }
    let metrics = format!("http://{}/metrics", node.endpoint());
    let metrics = lab.board(0).output("curl", &["-s", &metrics]);
    assert!(metrics.contains("roundel_zre_messages_skipped_total 6\n"));
}

#[test]
fn once_server_introduces_peers_to_each_other() {
    let lab = Lab::new(ROUNDEL, "cp-once", 3);
    let _node = Node::start_configured(&lab, 0, "server", "[zre]\nserver = true\n");
    let first = start_peer(&lab, 1, "first", &["--port", "5671"]);
    wait_for_event(&first, "the server", |it| {
        it["event"] == "ENTER" && it["name"] == "server"
    });
    let second = start_peer(&lab, 2, "second", &["--port", "5671", "--once"]);
    let list = wait_for_event(&second, "a list", |it| {
        it["event"] == "WHISPER" && it["content"].to_string().contains("tcp://")
    });
    let list = list["content"].to_string();
    let first_at = lab.board(1).address().to_string();
    let own = lab.board(2).address().to_string();
    assert!(list.contains(&first_at) && !list.contains(&own), "{list}");
    // A peer that sends no request gets a challenge, as the reference clients expect.
    wait_for_event(&first, "a challenge", |it| {
        it["content"].to_string().contains("SIMPLE")
    });
}

/// Two ZRE networks on one LAN, distinguished by their beacon ports, with a server between them.
#[test]
fn once_bridges_join_two_networks() {
    let lab = Lab::new(ROUNDEL, "cp-bridge", 5);
    let server =
        Node::start_configured(&lab, 0, "server", "cluster = \"s\"\n[zre]\nserver = true\n");
    let at = server.endpoint().ip();
    let bridge = |port: u16| {
        format!("[zre]\non = true\nport = {port}\njoin = [\"{at}\"]\ncarry = [\"chat\"]\n")
    };
    let _bridges = [
        Node::start_configured(&lab, 1, "west", &bridge(5_680)),
        Node::start_configured(&lab, 2, "east", &bridge(5_690)),
    ];
    let east = start_peer(&lab, 4, "beta", &["--port", "5690", "--group", "chat"]);
    wait_for_event(&east, "its bridge", |it| {
        it["event"] == "ENTER" && it["name"] == "east"
    });
    let content = ["--port", "5680", "--group", "chat", "--shout", "over there"];
    let west = start_peer(&lab, 3, "alpha", &content);
    wait_for_event(&west, "its bridge", |it| {
        it["event"] == "ENTER" && it["name"] == "west"
    });
    let shout = wait_for_event(&east, "what is said in the other network", |it| {
        it["event"] == "SHOUT" && it["content"].to_string().contains("over there")
    });
    assert_eq!(shout["name"], "east", "its own bridge says it");
    wait_for_event(&east, "who is there", |it| {
        it["event"] == "SHOUT" && it["content"].to_string().contains("alpha")
    });
}
