//! Fills every queue that an unauthenticated client can reach, all at once, on a board with 128 MB.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use roundel_test_support::client::request;
use roundel_test_support::lab::node::{Node, call};
use roundel_test_support::lab::ring;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::flood::{ATTACKER, LAPTOP, MEMORY_MAX, MemoryCgroup, lab, resident_bytes};
use crate::pending::{Pending, TIMEOUT, post, watch, zeromq};
use crate::zre_load::{self, LOG_PORT};

/// Port on which the attacker accepts connections and never reads.
const SINK_PORT: u16 = 9_000;

/// More than the resident code of a release, which is about 15 MB.
const SHIPPED_CODE_BYTES: u64 = 20 << 20;

/// Returns the peak of the resident memory, with the code of a release in place of this build's.
/// The test binary is three times as large, and the page cache decides how much of it is mapped.
fn peak_as_shipped(node: &Node) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", node.pid())).unwrap();
    let mapped = status
        .lines()
        .find_map(|it| it.strip_prefix("RssFile:"))
        .unwrap();
    let mapped_kib: u64 = mapped.trim().trim_end_matches(" kB").parse().unwrap();
    resident_bytes(node).1 - 1_024 * mapped_kib + SHIPPED_CODE_BYTES
}

/// Opens more watches than a board accepts, in every request format.
fn fill_waits(to: SocketAddr, watch: &Value) -> Vec<Pending> {
    let text = watch.to_string() + &" ".repeat(7_000);
    let forms = [
        post(to, "/rpc", "", &text),
        post(to, "/rpc", "", &format!("[{text}]")),
        zeromq(b"", &[&[text.as_bytes()]]),
    ];
    let send = |number: usize| Pending::send(1 + (number % 8) as u8, to, &forms[number % 3]);
    (0..1_100).map(send).collect()
}

/// Sends requests whose large responses are never read, and requests that are never completed.
fn fill_transfers(to: SocketAddr, from: u8, watch: &Value) -> Vec<Pending> {
    let get = request("get", json!({"key": "large"}));
    let batch = json!(vec![&get; 10]).to_string();
    let sink = format!("10.77.8.{from}:{SINK_PORT}");
    let posted = format!("X-Async-Location: http://{sink}/\r\n");
    let padded = watch.to_string() + &" ".repeat(1_000_000);
    let ring_message = json!({"do": "get", "data": {"key": "large"}, "reply-to": sink});
    let cut = |mut bytes: Vec<u8>| {
        bytes.pop();
        bytes
    };
    let subscribe = format!(
        "SUBSCRIBE /service/ring/event HTTP/1.1\r\nHost: {to}\r\nNT: upnp:event\r\n\
         CALLBACK: <http://{sink}/>\r\n\r\n"
    );
    let requests = [
        post(to, "/rpc", "", &batch),
        post(to, "/rpc", &posted, &batch),
        post(to, "/rpc", &posted, &padded),
        post(to, "/chord", "", &ring_message.to_string()).repeat(8),
        cut(post(to, "/rpc", "", &padded)),
        zeromq(b"", &[&[batch.as_bytes()]]),
        cut(zeromq(b"", &[&[padded.as_bytes()]])),
        format!("GET /presentation/events HTTP/1.1\r\nHost: {to}\r\n\r\n").into_bytes(),
        subscribe.repeat(4).into_bytes(),
        [&b"\x16\x03\x01\x3f\x00"[..], &[0; 16_000]].concat(),
    ];
    let socket = UdpSocket::bind(format!("10.77.8.{from}:0")).expect("its own address");
    let datagram = post(to, "/rpc", "", &(batch + &" ".repeat(30_000)));
    for _ in 0..4 {
        socket.send_to(&datagram, to).expect("it is sent");
    }
    let log = SocketAddr::new(to.ip(), LOG_PORT);
    let idle = (0..4).map(|_| Pending::send(from, log, b"a line without an end"));
    let sent = requests.iter().map(|bytes| Pending::send(from, to, bytes));
    sent.chain(idle).collect()
}

#[test]
fn all_unauthenticated_queues_full_at_once_fit_in_128_mb() {
    let lab = lab("queues");
    let settings = zre_load::SETTINGS;
    std::fs::write(lab.directory().join("n1.toml"), settings).expect("the lab's directory");
    let mut nodes = ring::form(&lab, 0..2);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    nodes[0].put("large", &"x".repeat(400_000)).expect("a put");
    nodes[0].put("strong/other", "0").expect("a put");
    let watch = watch(&nodes[0], "strong/lamp");
    let (_open, mut held) = lab.board(ATTACKER).agent().run(move || {
        let sink = TcpListener::bind(("0.0.0.0", SINK_PORT)).expect("a free port");
        let from = |last: u8| std::net::IpAddr::from([10, 77, 8, last]);
        let non_readers = zre_load::unread_gets(from(34), to, "large");
        let peers = (non_readers, zre_load::huge_hellos(from(35), to));
        let mut held = fill_waits(to, &watch);
        held.extend((9..33).flat_map(|from| fill_transfers(to, from, &watch)));
        held.extend((0..300).map(|_| Pending::send(33, to, b"GET ")));
        let senders = zre_load::large_whispers(from(36), to);
        ((sink, peers, senders), held)
    });
    wait::until("the waits are full", TIMEOUT, || {
        let is_refused = |it: &mut Pending| {
            it.has_received("too many calls") || it.has_received("too much memory")
        };
        let is_full = held[1_000..1_100].iter_mut().any(is_refused);
        is_full.then_some(()).ok_or_else(String::new)
    });
    // One maximum-size change wakes every watch, and no client reads the response.
    let changed = nodes[1].put("strong/lamp", &"x".repeat(500_000));
    changed.expect("the ring takes it");
    let laptop = lab.board(LAPTOP).agent();
    wait::until("the laptop is served", TIMEOUT, || {
        let put = laptop.run(move || call(to, "put", json!({"key": "mine", "value": 1})));
        put.map_err(|error| error.message)
    });
    assert_eq!(
        nodes[0].get("large").expect("loopback is served").len(),
        400_000
    );
    assert!(nodes[0].is_running(), "128 MB were not enough");
    let peak = peak_as_shipped(&nodes[0]);
    println!("queues: {peak} bytes resident at most");
    assert!(peak < MEMORY_MAX, "{peak} bytes");
    drop(held);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
}
