//! Boards among peers of pyre: they see each other, whisper and shout.

use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{Listening, installed, script};

/// Longer than any of these conversations takes.
const SECONDS: &str = "40";

fn peer(lab: &Lab, at: usize, name: &str, more: &[&str]) -> Listening {
    let script = script("zre.py");
    let arguments = [&[script.as_str(), name, SECONDS], more].concat();
    Listening::start(lab, at, name, &installed("venv/bin/python"), &arguments)
}

/// Waits until a peer has printed an event that fits.
fn heard(peer: &Listening, what: &str, fits: impl Fn(&Value) -> bool) -> Value {
    let look = || {
        let said = peer.said();
        let events = said
            .lines()
            .filter_map(|line| serde_json::from_str::<Value>(line).ok());
        let found = events.filter(|it| fits(it)).last();
        found.ok_or_else(|| said.clone())
    };
    wait::until(what, Duration::from_secs(30), look)
}

#[test]
fn boards_and_pyre_peers_whisper_and_shout() {
    let lab = Lab::new(ROUNDEL, "cp-zre", 3);
    let mut node = Node::start_configured(&lab, 0, "kitchen", "[zre]\non = true\n");
    let ask = r#"{"do":"get","data":{"key":"nothing"}}"#;
    let alpha = peer(&lab, 1, "alpha", &["--ask", ask]);
    let beta = peer(&lab, 2, "beta", &[]);
    let is = |kind: &str, name: &str| {
        let (kind, name) = (json!(kind), json!(name));
        move |it: &Value| it["event"] == kind && it["name"] == name
    };
    for it in [&alpha, &beta] {
        heard(it, "the board enters", is("ENTER", "kitchen"));
        heard(it, "the board is in its group", is("JOIN", "kitchen"));
    }
    let answer = heard(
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
    let said = |text: &'static str| move |it: &Value| it["content"].to_string().contains(text);
    heard(&beta, "a whisper", said("hello"));
    heard(&beta, "a shout", said("all of you"));
    heard(&alpha, "a shout", said("all of you"));
    assert!(!alpha.said().contains("\"hello\""), "whispers are for one");
    node.terminate();
    let began = std::time::Instant::now();
    heard(&beta, "the board goes", is("EXIT", "kitchen"));
    assert!(
        began.elapsed() < Duration::from_secs(5),
        "its farewell was heard"
    );
}

#[test]
fn peer_that_holds_elections_and_crashes_is_answered_at_each_start() {
    let lab = Lab::new(ROUNDEL, "cp-zre-crash", 2);
    let node = Node::start_configured(&lab, 0, "kitchen", "[zre]\non = true\n");
    let (script, to) = (script("zre_crash.py"), format!("tcp://{}", node.endpoint()));
    for start in 0..3 {
        let said = (lab.board(1)).output(&installed("venv/bin/python"), &[&script, &to]);
        assert!(said.contains(r#""result":["elected"]"#), "{start}: {said}");
    }
    let metrics = format!("http://{}/metrics", node.endpoint());
    let metrics = lab.board(0).output("curl", &["-s", &metrics]);
    assert!(metrics.contains("roundel_zre_messages_skipped_total 6\n"));
}

#[test]
fn server_of_once_tells_peers_of_each_other() {
    let lab = Lab::new(ROUNDEL, "cp-once", 3);
    let _node = Node::start_configured(&lab, 0, "server", "[zre]\nserver = true\n");
    let first = peer(&lab, 1, "first", &["--port", "5671"]);
    heard(&first, "the server", |it| {
        it["event"] == "ENTER" && it["name"] == "server"
    });
    let second = peer(&lab, 2, "second", &["--port", "5671", "--once"]);
    let list = heard(&second, "a list", |it| {
        it["event"] == "WHISPER" && it["content"].to_string().contains("tcp://")
    });
    let list = list["content"].to_string();
    let first_at = lab.board(1).address().to_string();
    let own = lab.board(2).address().to_string();
    assert!(list.contains(&first_at) && !list.contains(&own), "{list}");
    // Whoever asks nothing is challenged, as the reference's clients want it.
    heard(&first, "a challenge", |it| {
        it["content"].to_string().contains("SIMPLE")
    });
}

/// Two networks on one cable, told apart by the port of their beacons, and a server between them.
#[test]
fn bridges_of_once_join_two_networks() {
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
    let east = peer(&lab, 4, "beta", &["--port", "5690", "--group", "chat"]);
    heard(&east, "its bridge", |it| {
        it["event"] == "ENTER" && it["name"] == "east"
    });
    let said = ["--port", "5680", "--group", "chat", "--shout", "over there"];
    let west = peer(&lab, 3, "alpha", &said);
    heard(&west, "its bridge", |it| {
        it["event"] == "ENTER" && it["name"] == "west"
    });
    let shout = heard(&east, "what is said in the other network", |it| {
        it["event"] == "SHOUT" && it["content"].to_string().contains("over there")
    });
    assert_eq!(shout["name"], "east", "its own bridge says it");
    heard(&east, "who is there", |it| {
        it["event"] == "SHOUT" && it["content"].to_string().contains("alpha")
    });
}
