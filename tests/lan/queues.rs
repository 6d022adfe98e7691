//! Every queue that an unauthenticated client can fill, filled at once on a board of 128 MB.

use std::net::{SocketAddr, TcpListener, UdpSocket};

use roundel_test_support::client::request;
use roundel_test_support::lab::node::call;
use roundel_test_support::lab::ring;
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::caller::{PATIENCE, Pending, post, watch, zeromq};
use crate::flood::{ATTACKER, Cage, LAPTOP, MEMORY_MAX, lab, resident};
use crate::zre_load::{self, LOG_PORT};

/// Where the attacker accepts connections and never reads.
const SINK_PORT: u16 = 9_000;

/// Watches of all forms, more than a board takes.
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

/// Requests whose answers are large and never read, and requests that never end.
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
fn all_queues_of_unauthenticated_clients_filled_at_once_fit_a_board_of_128_mb() {
    let lab = lab("queues");
    let settings = zre_load::SETTINGS;
    std::fs::write(lab.directory().join("n1.toml"), settings).expect("the lab's directory");
    let mut nodes = ring::form(&lab, 0..2);
    let _cage = Cage::around(&nodes[0]);
    let to = nodes[0].endpoint();
    nodes[0].put("large", &"x".repeat(400_000)).expect("a put");
    nodes[0].put("strong/other", "0").expect("a put");
    let watch = watch(&nodes[0], "strong/lamp");
    let (_open, mut held) = lab.board(ATTACKER).agent().run(move || {
        let sink = TcpListener::bind(("0.0.0.0", SINK_PORT)).expect("a free port");
        let from = |last: u8| std::net::IpAddr::from([10, 77, 8, last]);
        let deaf = zre_load::unread_gets(from(34), to, "large");
        let peers = (deaf, zre_load::huge_hellos(from(35), to));
        let mut held = fill_waits(to, &watch);
        held.extend((9..33).flat_map(|from| fill_transfers(to, from, &watch)));
        held.extend((0..300).map(|_| Pending::send(33, to, b"GET ")));
        let loud = zre_load::large_whispers(from(36), to);
        ((sink, peers, loud), held)
    });
    wait::until("the waits are full", PATIENCE, || {
        let is_refused = |it: &mut Pending| it.has("too many calls") || it.has("too much memory");
        let is_full = held[1_000..1_100].iter_mut().any(is_refused);
        is_full.then_some(()).ok_or_else(String::new)
    });
    // One change of the largest size wakes every watch, and nobody reads the answers.
    let changed = nodes[1].put("strong/lamp", &"x".repeat(500_000));
    changed.expect("the ring takes it");
    let laptop = lab.board(LAPTOP).agent();
    wait::until("the laptop is served", PATIENCE, || {
        let put = laptop.run(move || call(to, "put", json!({"key": "mine", "value": 1})));
        put.map_err(|error| error.message)
    });
    assert_eq!(
        nodes[0].get("large").expect("loopback is served").len(),
        400_000
    );
    assert!(nodes[0].is_running(), "128 MB were not enough");
    let peak = resident(&nodes[0]).1;
    println!("queues: {peak} bytes resident at most");
    assert!(peak < MEMORY_MAX, "{peak} bytes");
    drop(held);
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
}
