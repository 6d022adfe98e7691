//! Encrypted links and private rings, observed from another host and on the wire.

use std::io::{Read, Write};
use std::net::TcpStream;
use std::process::{Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::client::request;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;
use crate::pending::{self, TIMEOUT, post, zeromq};
use crate::zre_load::{self, Peer};

/// Index of the lab host that runs no board.
const LAPTOP: usize = 3;

fn form_keyed_ring(lab: &Lab) -> Vec<Node<'_>> {
    (0..3).for_each(|board| give_key(lab, board, 1));
    ring::form(lab, 0..3)
}

/// Runs the command line on the laptop, with or without the cluster key.
fn roundel(lab: &Lab, node: &Node, has_key: bool, arguments: &[&str]) -> String {
    let at = node.endpoint().to_string();
    let key = lab.directory().join("data1/cluster.key");
    let mut arguments = [arguments, &["--node", &at]].concat();
    if has_key {
        arguments.extend(["--key", key.to_str().unwrap()]);
    }
    let laptop = lab.board(LAPTOP);
    laptop.output(ROUNDEL, &arguments)
}

/// Sends bytes from the laptop, and returns the open connection.
fn send(lab: &Lab, node: &Node, bytes: Vec<u8>) -> TcpStream {
    let to = node.endpoint();
    lab.board(LAPTOP).agent().run(move || {
        let mut stream = TcpStream::connect(to).unwrap();
        stream.set_read_timeout(Some(TIMEOUT)).unwrap();
        stream.write_all(&bytes).unwrap();
        stream
    })
}

/// Reads until `text` has arrived, and returns all that was read.
fn read_until(stream: &mut TcpStream, text: &str) -> String {
    let mut read = String::new();
    while !read.contains(text) {
        let mut buffer = [0; 4_096];
        let length = stream.read(&mut buffer).unwrap_or(0);
        assert!(length > 0, "no {text:?} in {read:?}");
        read += &String::from_utf8_lossy(&buffer[..length]);
    }
    read
}

fn count(bytes: &[u8], text: &str) -> usize {
    let parts = bytes.windows(text.len());
    parts.filter(|part| *part == text.as_bytes()).count()
}

#[test]
fn packet_capture_under_load_contains_no_key_or_value() {
    let lab = Lab::new(ROUNDEL, "capture", 4);
    let file = lab.directory().join("lan.pcapng");
    let mut capture = Command::new("tshark");
    capture.args(["-q", "-i", "any", "-w"]).arg(&file);
    capture.stdout(Stdio::null()).stderr(Stdio::null());
    let mut capture = lab.hub().run(move || capture.spawn()).unwrap();
    let captured = || std::fs::read(&file).unwrap_or_default();
    let nodes = form_keyed_ring(&lab);
    // Clear text from a client shows that the capture runs, and that the search would find a key.
    let wait_for = |marker: &str| {
        wait::until("the capture has the marker", TIMEOUT, || {
            roundel(&lab, &nodes[0], false, &["get", marker]);
            std::thread::sleep(Duration::from_millis(100));
            let is_there = count(&captured(), marker) > 0;
            is_there.then_some(()).ok_or_else(String::new)
        });
    };
    wait_for("first-marker");
    for number in 0..300 {
        let prefix = if number % 3 == 0 { "strong/" } else { "" };
        let key = format!("{prefix}hidden-key-{number}");
        let value = "hidden-value ".repeat(100);
        nodes[number % 3].put(&key, &value).unwrap();
        assert_eq!(nodes[(number + 1) % 3].get(&key).unwrap(), value);
    }
    nodes[0].call("scan_items", json!({})).unwrap();
    nodes[0].call("set_private", json!({"on": true})).unwrap();
    roundel(
        &lab,
        &nodes[1],
        true,
        &["put", "hidden-key", "hidden-value"],
    );
    let got = roundel(&lab, &nodes[2], true, &["get", "hidden-key"]);
    assert!(got.contains("hidden-value"), "{got}");
    wait_for("last-marker");
    kill(Pid::from_raw(capture.id() as i32), Signal::SIGINT).unwrap();
    capture.wait().unwrap();
    let bytes = captured();
    println!("{} bytes captured", bytes.len());
    assert!(bytes.len() > 300 * 1_300, "{} bytes", bytes.len());
    assert_eq!(count(&bytes, "hidden-"), 0);
}

#[test]
fn cli_makes_ring_private_and_then_uses_tls() {
    let lab = Lab::new(ROUNDEL, "private", 4);
    let mut nodes = form_keyed_ring(&lab);
    nodes[0].put("diary", "dear").unwrap();
    (nodes[0].call("set_published", json!(["diary", true]))).unwrap();
    let expect = |node: &Node, has_key, arguments: &[&str], text: &str| {
        let output = roundel(&lab, node, has_key, arguments);
        assert!(output.contains(text), "{arguments:?}: {output}");
    };
    expect(&nodes[0], false, &["key", "private"], "not private");
    expect(&nodes[0], false, &["key", "private", "on"], "roundel login");
    expect(&nodes[0], true, &["key", "private", "on"], "clients need");
    nodes[1].kill();
    nodes[1] = Node::start(&lab, 1);
    for node in &nodes {
        expect(node, false, &["get", "diary"], "this ring is private");
    }
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    expect(&nodes[1], true, &["get", "diary"], "dear");
    expect(&nodes[1], true, &["status"], "private: clients need");
    let downgrade = json!({"head_base64": "AAAA", "downgrade": true});
    let refused = nodes[0].call("begin_update", downgrade).unwrap_err();
    assert!(format!("{refused:?}").contains("refuses downgrades"));
    expect(&nodes[2], true, &["key", "private", "off"], "not private");
    expect(&nodes[0], false, &["get", "diary"], "dear");
}

#[test]
fn private_ring_closes_unauthenticated_endpoints_and_open_connections() {
    let lab = Lab::new(ROUNDEL, "closed", 4);
    std::fs::write(lab.directory().join("n1.toml"), zre_load::SETTINGS).unwrap();
    let nodes = form_keyed_ring(&lab);
    let (node, to) = (&nodes[0], nodes[0].endpoint());
    let http = |line: &str| {
        let text = format!("{line} HTTP/1.1\r\nHost: {to}\r\n\r\n");
        send(&lab, node, text.into_bytes())
    };
    node.put("strong/other", "0").unwrap();
    (node.call("set_published", json!(["strong/", true]))).unwrap();
    let watch = pending::watch(node, "strong/diary").to_string();
    let mut watcher = send(&lab, node, post(to, "/rpc", "", &watch));
    let mut feed = http("GET /presentation/events");
    read_until(&mut feed, "event: node");
    let (laptop, from) = (lab.board(LAPTOP).agent(), lab.board(LAPTOP).address());
    let mut peer = laptop.run(move || Peer::enter(from.into(), to, "peer").unwrap());

    node.call("set_private", json!({"on": true})).unwrap();
    node.put("strong/diary", "dear").unwrap();
    assert!(!read_until(&mut watcher, "private").contains("dear"));
    read_until(&mut feed, "0\r\n\r\n");
    assert!(peer.receive().is_err(), "the board hangs up on ZRE peers");
    assert!(node.call("get_peers", json!({})).is_err());
    let get = request("get", json!({"key": "strong/diary"})).to_string();
    for mut refused in [
        http("GET /presentation/events"),
        http("GET /rpc?method=list_items"),
        http("POST /service/ring/control"),
        http("SUBSCRIBE /service/ring/event"),
        send(&lab, node, post(to, "/jsonrpc", "", &get)),
        send(&lab, node, post(to, "/chord", "", r#"{"do":"list-items"}"#)),
        send(&lab, node, zeromq(b"", &[&[get.as_bytes()]])),
    ] {
        read_until(&mut refused, "this ring is private");
    }
    read_until(&mut http("GET /service/ring/description.xml"), "</scpd>");
    let page = read_until(&mut http("GET /presentation"), "</html>");
    let other = nodes[1].endpoint().to_string();
    assert!(page.contains("data-locked") && !page.contains(&other));

    node.call("set_private", json!({"on": false})).unwrap();
    let mut peer = laptop.run(move || Peer::enter(from.into(), to, "again").unwrap());
    peer.send_request("get", json!({"key": "strong/diary"}))
        .unwrap();
    assert_eq!(count(&peer.receive().unwrap(), "dear"), 1);
}

#[test]
fn claimed_board_brings_no_password_session_or_pending_call_into_keyed_ring() {
    let lab = Lab::new(ROUNDEL, "claimed", 4);
    give_key(&lab, 0, 1);
    let nodes = [0, 1].map(|board| Node::start(&lab, board));
    let (ring, card) = (&nodes[0], &nodes[1]);
    // On a board that has not chosen to join, the password would confirm a ring of its own.
    card.call("confirm_cluster", json!({})).unwrap();
    card.call("ask_to_join", json!({})).unwrap();
    let at = card.endpoint();
    let port = at.port().to_string();
    let arguments = ["key", "owner-code", "--port", &port];
    let code = card.board().output(ROUNDEL, &arguments);
    let jar = lab.directory().join("jar").display().to_string();
    let curl = |url: String, body: serde_json::Value| {
        let mut curl = Command::new("curl");
        curl.args(["-sk", "-b", &jar, "-c", &jar, "--json", &body.to_string()]);
        curl.arg(url).stdout(Stdio::piped());
        lab.board(LAPTOP).agent().run(move || curl.spawn()).unwrap()
    };
    let output = |child: std::process::Child| {
        String::from_utf8(child.wait_with_output().unwrap().stdout).unwrap()
    };
    let claim = json!({"code": code.trim(), "password": "an intruder's"});
    let claimed = output(curl(format!("https://{at}/presentation/claim"), claim));
    assert!(claimed.contains(r#""may":"admin""#), "{claimed}");

    let id = wait::until("the card asks to join", TIMEOUT, || {
        let state = ring.call("get_key_state", json!({})).unwrap();
        let asking = state["asking"].get(0).ok_or(state.to_string())?;
        Ok(asking["id"].clone())
    });
    // The batch is authorised before the board is accepted, and its second call runs afterwards.
    card.put("strong/other", "0").unwrap();
    let watch = pending::watch(card, "strong/none");
    let publish = request("set_published", json!(["leaked/", true]));
    let waiting = curl(format!("https://{at}/rpc"), json!([watch, publish]));
    std::thread::sleep(Duration::from_secs(1));
    ring.call("accept_node", json!({"node": id})).unwrap();
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    wait::until("a change ends the watch", TIMEOUT, || {
        ring.put("strong/none", "0").map_err(|it| it.message)
    });
    let waited: serde_json::Value = serde_json::from_str(&output(waiting)).unwrap();
    assert_eq!(waited["error"]["code"], -32_002, "{waited}");
    let published = card.call("get_published", json!({})).unwrap();
    assert_eq!(published["prefixes"], json!(["public/"]));
    let rotated = output(curl(
        format!("https://{at}/rpc"),
        request("rotate_key", json!({})),
    ));
    assert!(rotated.contains("-32002"), "{rotated}");
    for node in &nodes {
        let url = format!("https://{}/presentation/login", node.endpoint());
        let login = output(curl(url, json!({"password": "an intruder's"})));
        assert!(login.contains("no owner's password yet"), "{login}");
    }
    assert!(!lab.directory().join("data2/owner").exists());
}
