//! Requests whose parsed form or reply could be far larger than their text. Those that need no
//! credentials come from another host, to a board with 128 MB of memory.

use std::time::Duration;

use roundel_test_support::client::{Client, Response};
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::flood::{MemoryCgroup, reset_peak, resident_bytes};

const DEADLINE: Duration = Duration::from_secs(60);
/// The most that one request of up to 1 MiB may add to a board's resident memory, for a moment.
const GROWTH_BYTES_MAX: u64 = 32 << 20;
/// Far above the work of a linear parser, and far below that of a quadratic one.
const CPU_MAX: Duration = Duration::from_secs(5);
const JSON: &str = "Content-Type: application/json";

fn start<'a>(lab: &'a Lab, settings: &str) -> Node<'a> {
    let node = Node::start_configured(lab, 0, "n1", settings);
    wait::until_true("it stores", DEADLINE, || node.put("strong/a", "b").is_ok());
    node
}

/// Runs `work`, and checks what it has cost the board.
fn bounded<T>(node: &Node, what: &str, work: impl FnOnce() -> T) -> T {
    reset_peak(node);
    let (bytes, cpu) = (resident_bytes(node).0, node.cpu());
    let result = work();
    let (bytes, cpu) = (
        resident_bytes(node).1.saturating_sub(bytes),
        node.cpu() - cpu,
    );
    assert!(
        bytes < GROWTH_BYTES_MAX && cpu < CPU_MAX,
        "{what}: {bytes} bytes, {cpu:?}"
    );
    result
}

/// Sends a request from the lab's host `from`.
fn send(lab: &Lab, node: &Node, from: usize, head: [&'static str; 2], body: String) -> Response {
    let (what, bytes) = (format!("{} {body:.100}", head[0]), body.len());
    let client = Client::new(node.endpoint(), DEADLINE);
    let host = format!("Host: {}", node.endpoint());
    let request = move || client.request(head[0], &[head[1], &host], body.as_bytes());
    let response = bounded(node, &what, || lab.board(from).agent().run(request)).expect(&what);
    assert!(
        response.body.len() < 2 * bytes,
        "{what}: {}",
        response.body.len()
    );
    response
}

/// Returns JSON values of `bytes` bytes, each the most costly for one kind of parser.
fn costly_values(bytes: usize) -> [String; 6] {
    let list = |item: &str| {
        format!(
            "[{}{item}]",
            format!("{item},").repeat(bytes / (item.len() + 1))
        )
    };
    let members = String::from_iter((0..bytes / 10).map(|it| format!("\"{it:05}\":0,")));
    [
        list(&format!("{}0{}", "{\"\":".repeat(40), "}".repeat(40))),
        format!(
            "[{}]",
            list(&format!("{}{}", "[".repeat(40), "]".repeat(40)))
        ),
        list("0"),
        list("\"a\""),
        format!("{{{members}\"\":0}}"),
        format!("\"{}\"", "\x7f".repeat(bytes)),
    ]
}

fn call(method: &str, is_dry: bool, params: &str) -> String {
    format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{method}","dry":{is_dry},"params":{params}}}"#)
}

#[test]
fn long_namespace_of_many_elements_is_refused_by_soap_and_webdav() {
    let lab = Lab::new(ROUNDEL, "namespace", 2);
    let node = start(&lab, "open = true");
    let _cgroup = MemoryCgroup::around(&node);
    let body = format!(
        "<a xmlns='{}'>{}</a>",
        "n".repeat(32_000),
        "<b/>".repeat(8_000)
    );
    for (line, status) in [
        ("POST /service/ring/control", 413),
        ("PROPFIND /dav/", 400),
        ("PROPPATCH /dav/album/a", 400),
        ("LOCK /dav/album/a", 400),
    ] {
        let response = send(
            &lab,
            &node,
            1,
            [line, "Content-Type: text/xml"],
            body.clone(),
        );
        assert_eq!(response.status, status, "{line}: {}", response.body);
        assert!(response.body.contains("use fewer elements"), "{response:?}");
    }
}

#[test]
fn folder_listing_has_each_property_once_and_comes_in_small_pieces() {
    let lab = Lab::new(ROUNDEL, "listing", 1);
    let node = start(&lab, "open = true");
    let client = Client::new(node.endpoint(), DEADLINE);
    let host = format!("Host: {}", node.endpoint());
    let listing = lab.board(0).agent().run(move || {
        let kind = format!("Content-Type: a/{}", "&".repeat(2_000));
        let status = |line: &str| client.request(line, &[&host, &kind], b"").unwrap().status;
        wait::until_true("a bucket", DEADLINE, || status("MKCOL /dav/album") == 201);
        (0..150).for_each(|it| assert!(status(&format!("PUT /files/album/f{it}")) < 300));
        let names = "<getcontenttype/>".repeat(20);
        let body = format!("<propfind xmlns='DAV:'><prop>{names}</prop></propfind>");
        let listed = client.request("PROPFIND /dav/album", &[&host], body.as_bytes());
        listed.unwrap().body
    });
    assert_eq!(listing.matches(">a/&amp;").count(), 150);
    assert!((0..150).all(|it| listing.contains(&format!("/f{it}<"))));
    let pieces = listing
        .lines()
        .filter_map(|it| usize::from_str_radix(it, 16).ok());
    assert!(pieces.max().expect("it is chunked") < 300_000);
}

#[test]
fn costly_json_takes_bounded_memory_time_and_reply() {
    let lab = Lab::new(ROUNDEL, "json", 2);
    let node = start(&lab, "");
    let _cgroup = MemoryCgroup::around(&node);
    for value in costly_values(1_000_000) {
        let rpc = |from, body| send(&lab, &node, from, ["POST /rpc", JSON], body).body;
        assert!(rpc(1, call("echo", false, &value)).contains(&value));
        for (method, params) in [
            ("get", value.clone()),
            ("transact", format!(r#"{{"then":[],"if":{value}}}"#)),
            ("transact", format!(r#"{{"then":{value}}}"#)),
        ] {
            assert!(rpc(1, call(method, false, &params)).contains("\"code\":-3260"));
        }
        let device = format!(r#"{{"name":"a","headers":{value}}}"#);
        assert!(rpc(0, call("set_device", true, &device)).contains("\"error\""));
        let message = format!(r#"{{"do":"get","data":{value}}}"#);
        let response = send(&lab, &node, 1, ["POST /chord", JSON], message);
        assert!(response.body.contains("-32602"), "{response:?}");
    }
}

#[test]
fn trigger_receives_a_costly_value_in_bounded_memory() {
    let lab = Lab::new(ROUNDEL, "event", 1);
    crate::keys::give_key(&lab, 0, 1);
    let node = start(&lab, "");
    let trigger = json!({"name": "note", "prefix": "in", "method": "put",
        "params": {"key": "out", "value": "seen"}});
    node.call("set_trigger", trigger).unwrap();
    let [value, ..] = costly_values(500_000);
    bounded(&node, "a trigger", || {
        send(&lab, &node, 0, ["PUT /kv/in", JSON], value);
        wait::until_true("it runs", DEADLINE, || node.get("out").is_ok());
    });
}
