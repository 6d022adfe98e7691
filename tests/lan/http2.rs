//! gRPC and the gateway from other hosts: streams that wait, and clients that never read or never
//! finish. The board runs in a memory cgroup of 128 MB.

use std::net::{SocketAddr, TcpStream};

use roundel_test_support::client::Client;
use roundel_test_support::http2::{
    DATA, HEADERS, Http2, PING, SETTINGS, data, field, frame, framed,
};
use roundel_test_support::lab::node::{Node, REQUEST_TIMEOUT};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;

use crate::flood::{ATTACKER, LAPTOP, MEMORY_MAX, MemoryCgroup, connect, lab, resident_bytes};
use crate::pending::{Pending, TIMEOUT, expect, post};

const PUT: &str = "/etcdserverpb.KV/Put";
const RANGE: &str = "/etcdserverpb.KV/Range";
const WATCH: &str = "/etcdserverpb.Watch/Watch";
const KEEP_ALIVE: &str = "/etcdserverpb.Lease/LeaseKeepAlive";

fn client(from: u8, to: SocketAddr) -> Http2 {
    let connected = || connect(from, to).ok_or_else(|| "no connection".to_owned());
    Http2::new(wait::until("the board accepts", TIMEOUT, connected))
}

/// Asserts that the laptop is served the page, and that it can put and get `lamp` over gRPC.
fn assert_served(lab: &Lab, to: SocketAddr, value: &'static str) {
    lab.board(LAPTOP).agent().run(move || {
        let page = Client::new(to, REQUEST_TIMEOUT).send_json("GET", "/presentation", b"");
        assert_eq!(page.expect("an answer").status, 200);
        let mut client = Http2::new(TcpStream::connect(to).expect("the board accepts"));
        let key = field(1, b"lamp");
        wait::until("a put", TIMEOUT, || {
            let put = client.call(PUT, &[&key[..], &field(2, value.as_bytes())].concat());
            let is_done = !client.response(put).is_empty();
            is_done.then_some(()).ok_or("refused".to_owned())
        });
        let range = client.call(RANGE, &key);
        assert!(String::from_utf8_lossy(&client.response(range)).contains(value));
    });
}

fn assert_memory(test: &str, node: &mut Node) {
    let peak = resident_bytes(node).1;
    println!("{test}: {peak} bytes resident at most");
    assert!(peak < MEMORY_MAX / 4 * 3, "{peak} bytes");
    assert!(node.is_running());
}

/// Opens `count` streams, and returns how many stay open.
fn open_streams(client: &mut Http2, path: &str, count: usize) -> usize {
    for _ in 0..count {
        client.open(path);
    }
    let heads = (0..count).map_while(|_| client.next(|it| it.kind == HEADERS));
    heads.filter(|head| !head.ends_stream()).count()
}

/// Starts a watch of `lamp`.
fn watch(mut client: Http2) -> Http2 {
    let stream = client.open(WATCH);
    client.send(&data(stream, &framed(&field(1, &field(1, b"lamp"))), 0));
    let created = client.next(|it| it.stream == stream && (it.kind == DATA || it.ends_stream()));
    assert_eq!(created.expect("a response").kind, DATA);
    client
}

#[test]
fn open_streams_are_limited_and_keep_no_client_out() {
    let lab = lab("streams");
    let mut nodes = ring::form(&lab, 0..1);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    assert_served(&lab, to, "off");
    let (watchers, held) = lab.board(ATTACKER).agent().run(move || {
        // As many connections as kube-apiserver has, which is more than an address may have idle.
        let watchers: Vec<_> = (0..62).map(|_| watch(client(1, to))).collect();
        let mut held = Vec::new();
        let open = (2..=4).map(|from| {
            let open = (0..6).map(|_| {
                let mut client = client(from, to);
                let open = open_streams(&mut client, KEEP_ALIVE, 128);
                held.push(client);
                open
            });
            open.sum::<usize>()
        });
        let open: Vec<usize> = open.collect();
        assert!(
            (256..600).contains(&open[0]),
            "the source's limit: {open:?}"
        );
        assert!(open[1] > 0 && open[2] == 0, "the board's limit: {open:?}");
        (watchers, held)
    });
    assert_served(&lab, to, "bright");
    for mut watcher in watchers {
        let event = watcher.next(|it| it.kind == DATA).expect("an event");
        assert!(String::from_utf8_lossy(&event.payload).contains("bright"));
    }
    assert_memory("streams", &mut nodes[0]);
    drop(held);
    lab.board(ATTACKER).agent().run(move || {
        let is_free = || open_streams(&mut client(2, to), KEEP_ALIVE, 128) == 128;
        wait::until_true("closed streams are no longer charged", TIMEOUT, is_free);
    });
}

#[test]
fn clients_that_never_read_or_finish_are_bounded_in_bytes() {
    let lab = lab("unread");
    let mut nodes = ring::form(&lab, 0..1);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    assert_served(&lab, to, "off");
    for (key, bytes) in [("strong/small", 15_000), ("strong/large", 200_000)] {
        nodes[0].put(key, &"x".repeat(bytes)).expect("a put");
    }
    let _held = lab.board(ATTACKER).agent().run(move || {
        let unfinished = &framed(&[0; 400_000])[..3_900];
        let padding = "x".repeat(15_000);
        let clients = (0..96_u8).map(|index| {
            let mut client = client(index % 8 + 1, to);
            // SETTINGS_INITIAL_WINDOW_SIZE = 0: the board may send no data.
            client.send(&frame(SETTINGS, 0, 0, &[0, 4, 0, 0, 0, 0]));
            for _ in 0..128 {
                match index / 8 % 4 {
                    0 => _ = client.call(RANGE, &field(1, b"small")),
                    1 => _ = client.call(RANGE, &field(1, b"large")),
                    2 => {
                        let stream = client.open(PUT);
                        client.send(&data(stream, unfinished, 0));
                    }
                    _ => {
                        let (_, head) = client.head(PUT, &[("padding", &padding)]);
                        client.send(&head);
                    }
                }
            }
            client.send(&frame(PING, 0, 0, &[0; 8]));
            client
        });
        let mut clients: Vec<_> = clients.collect();
        for client in &mut clients {
            // Once the ping is answered, the board has seen all calls.
            client.next(|it| it.kind == PING);
        }
        clients
    });
    assert_served(&lab, to, "bright");
    assert_memory("unread", &mut nodes[0]);
}

#[test]
fn gateway_watchers_wait_apart_and_are_released_when_they_disconnect() {
    const WATCHERS: usize = 200;
    let lab = lab("gateway-waits");
    let mut nodes = ring::form(&lab, 0..1);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    assert_served(&lab, to, "off");
    let start_watchers = || {
        let request = post(
            to,
            "/v3/watch",
            "",
            r#"{"create_request":{"key":"bGFtcA=="}}"#,
        );
        let send = move |_| Pending::send(1, to, &request);
        let start = move || (0..WATCHERS).map(send).collect::<Vec<_>>();
        let mut watchers = lab.board(ATTACKER).agent().run(start);
        expect(&mut watchers, "\"created\":true", WATCHERS);
        watchers
    };
    // An address may have 256 waiting connections, so the second round needs those of the first.
    drop(start_watchers());
    let mut watchers = start_watchers();
    assert_served(&lab, to, "bright");
    expect(&mut watchers, "YnJpZ2h0", WATCHERS);
    assert_memory("gateway-waits", &mut nodes[0]);
}
