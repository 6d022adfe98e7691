//! Limits on what a ZRE peer on another host can do to a board.

use std::net::{IpAddr, UdpSocket};
use std::time::Duration;

use roundel::wire::zre::once::Message;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::zre_load::{self, Peer};

const TIMEOUT: Duration = Duration::from_secs(20);
/// Allowed growth of a board's peak memory under the three loads together.
const GROWTH_BYTES_MAX: u64 = 64_000_000;

/// Starts a board with this configuration on the lab's first host.
pub fn start_board<'a>(lab: &'a Lab, settings: &str) -> Node<'a> {
    std::fs::write(lab.directory().join("n1.toml"), settings).expect("the lab's directory");
    ring::form(lab, 0..1).remove(0)
}

/// Connects a ZRE peer from a lab host, and waits until the board has connected back.
pub fn connect_peer(lab: &Lab, host: usize, node: &Node, name: &'static str) -> Peer {
    let (from, to) = (lab.board(host).address().into(), node.endpoint());
    let entered = lab
        .board(host)
        .agent()
        .run(move || Peer::enter(from, to, name));
    entered.expect("the board connects to the peer")
}

fn receive_reply(peer: &mut Peer) -> Value {
    serde_json::from_slice(&peer.receive().expect("an answer comes")).expect("it is JSON")
}

/// Returns the largest resident set that the board has had.
pub fn peak_bytes(node: &Node) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let line = status.lines().find_map(|it| it.strip_prefix("VmHWM:"));
    let kib = line.and_then(|it| it.split_whitespace().next()?.parse::<u64>().ok());
    1_024 * kib.expect("the board runs")
}

#[test]
fn zre_peers_exhaust_neither_memory_nor_the_log_file() {
    let lab = Lab::new(ROUNDEL, "zre-load", 3);
    let mut node = start_board(&lab, zre_load::SETTINGS);
    let value = "v".repeat(500_000);
    node.put("large", &value).unwrap();
    let before = peak_bytes(&node);
    let (from, to) = (lab.board(1).address().into(), node.endpoint());
    let _loads = lab.board(1).agent().run(move || {
        let whispers = zre_load::large_whispers(from, to).expect("whispers are taken");
        let gets = zre_load::unread_gets(from, to, "large").expect("gets are taken");
        (whispers, gets, zre_load::huge_hellos(from, to))
    });
    let mut other = connect_peer(&lab, 2, &node, "other");
    other.send_request("get", json!({"key": "large"})).unwrap();
    assert!(receive_reply(&mut other)["result"]["value"] == value.as_str());
    let growth = peak_bytes(&node) - before;
    println!("the peak of memory grew by {growth} bytes");
    assert!(growth < GROWTH_BYTES_MAX, "{growth} bytes");
    let peers = node.call("get_peers", json!({})).unwrap().to_string();
    assert!(peers.contains("other") && !peers.contains("huge"));
    assert!(node.terminate().success());
    let log = std::fs::read_to_string(lab.directory().join("data1/access.log")).unwrap();
    assert!(log.contains("loud to this board: www") && log.len() < 150 * 1_024);
}

#[test]
fn waiting_zre_calls_delay_no_other_call() {
    let lab = Lab::new(ROUNDEL, "zre-wait", 3);
    let node = start_board(&lab, zre_load::SETTINGS);
    node.put("lamp", "on").unwrap();
    let lock = |wait_s| json!({"name": "door", "ttl_s": 60, "wait_s": wait_s});
    wait::until("the lock is taken", TIMEOUT, || {
        let taken = node.call("take_lock", lock(0));
        taken.map_err(|error| error.message)
    });
    let [mut waiter, mut other] = [1, 2].map(|host| connect_peer(&lab, host, &node, "peer"));
    for _ in 0..40 {
        waiter.send_request("take_lock", lock(30)).unwrap();
    }
    for peer in [&mut waiter, &mut other] {
        peer.send_request("get", json!({"key": "lamp"})).unwrap();
        let answer = receive_reply(peer);
        assert_eq!(answer["result"]["value"], "on", "{answer}");
    }
}

#[test]
fn zre_bridge_accepts_endpoint_lists_only_from_configured_server() {
    let lab = Lab::new(ROUNDEL, "zre-list", 5);
    let address = |host| IpAddr::from(lab.board(host).address());
    let [server, named_by_server, named_by_other] = [1, 3, 4].map(|host| {
        let socket = lab
            .board(host)
            .agent()
            .run(|| UdpSocket::bind("0.0.0.0:5671"));
        let socket = socket.expect("the port is free");
        socket.set_read_timeout(Some(TIMEOUT)).unwrap();
        socket
    });
    let node = start_board(
        &lab,
        &format!("[zre]\non = true\njoin = [\"{}\"]\n", address(1)),
    );
    let beacon = |socket: &UdpSocket| socket.recv(&mut [0; 64]);
    beacon(&server).expect("the server is invited");
    // A beacon to the bridge's port makes the other host a wide-area peer too.
    let _peers = [(2, 4), (1, 3)].map(|(host, named)| {
        let (from, to) = (address(host), node.endpoint());
        let entered = lab
            .board(host)
            .agent()
            .run(move || Peer::enter_wide(from, to));
        let mut peer = entered.expect("the bridge connects to the peer");
        let request = Message::read(&peer.receive().unwrap());
        assert!(matches!(request, Ok(Message::GetPeers { .. })));
        let (token, hosts) = (String::new(), vec![address(named).to_string()]);
        peer.whisper(&Message::ListEndpoints { token, hosts }.emit())
            .unwrap();
        peer
    });
    for _ in 0..2 {
        beacon(&named_by_server).expect("the server's list is taken");
    }
    named_by_other.set_nonblocking(true).unwrap();
    assert!(beacon(&named_by_other).is_err(), "another list was taken");
}
