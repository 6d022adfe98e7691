//! The media server as a strict third-party control point finds, browses and subscribes to it.

use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Board, Lab};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, installed, json_lines, script, upnp_client};

/// Long enough for a failed board to be noticed, and for a few searches on a busy machine.
const TIMEOUT: Duration = Duration::from_secs(60);
/// `0123456789` in base64.
const CONTENT: &str = "MDEyMzQ1Njc4OQ==";

fn control_point(television: &Board, arguments: &[&str]) -> Vec<Value> {
    let script = script("media.py");
    let arguments = [&[script.as_str()], arguments].concat();
    let output = television.output(&installed("venv/bin/python"), &arguments);
    assert!(!output.contains("Traceback"), "{output}");
    json_lines(&output)
}

fn location(node: &Node) -> String {
    format!("http://{}/media/description.xml", node.endpoint())
}

/// Waits until only `node` answers a search, and returns the USN.
fn wait_for_server(television: &Board, node: &Node) -> Value {
    until(
        "one board announces the server",
        TIMEOUT,
        || match control_point(television, &["search"]).as_slice() {
            [found] if found["location"] == location(node) => Ok(found["usn"].clone()),
            other => Err(format!("{other:?}")),
        },
    )
}

fn call(node: &Node, method: &str, params: Value) {
    let result = node.call(method, params);
    result.unwrap_or_else(|error| panic!("{method}: {error:?}"));
}

fn set_public(node: &Node, bucket: &str, public: bool) {
    call(
        node,
        "set_bucket",
        json!({"bucket": bucket, "public": public}),
    );
}

fn put(node: &Node, bucket: &str, key: &str) {
    let params = json!({"bucket": bucket, "key": key, "value_base64": CONTENT});
    call(node, "put_object", params);
}

/// Starts a board with a confirmed cluster key, and two private buckets.
fn start_with_buckets(lab: &Lab) -> Node<'_> {
    let node = Node::start(lab, 0);
    call(&node, "confirm_cluster", json!({}));
    for bucket in ["films", "secret"] {
        call(&node, "set_bucket", json!({"bucket": bucket}));
        put(&node, bucket, "first.mp4");
    }
    node
}

/// Waits for an advertisement of the media server with this NTS, later than any other.
fn wait_for_notification(listener: &BackgroundProgram, nts: &str) {
    listener.wait_until(nts, |output| {
        let mut lines = output.lines().rev();
        let last = lines.find(|line| line.contains("device:MediaServer:1"));
        last.is_some_and(|line| line.contains(nts))
    });
}

#[test]
fn control_point_browses_odd_names_pages_and_fetches_ranges() {
    let lab = Lab::new(ROUNDEL, "cp-media", 2);
    let (node, television) = (start_with_buckets(&lab), lab.board(1));
    let odd = [
        "a//b/x.mkv",
        "a+b (1)/x+y (2).mp3",
        "Ünï/Ünï.JPG",
        "<&>/<&>\".mp4",
        "../x.png",
    ];
    let many: Vec<_> = (0..205).map(|number| format!("{number:03}.mp4")).collect();
    for key in odd.into_iter().chain(["notes.txt", "a/"]) {
        put(&node, "films", key);
    }
    for name in &many {
        put(&node, "films", &format!("many/{name}"));
    }
    set_public(&node, "films", true);
    wait_for_server(television, &node);

    let lines = control_point(television, &["walk", &location(&node)]);
    let line = |member: &str, value: Value| {
        let found = lines.iter().find(|line| line[member] == value);
        found.unwrap_or_else(|| panic!("{value} in {lines:?}"))
    };
    assert_eq!(line("folder", json!([]))["children"], json!(["films"]));
    assert_eq!(
        line("folder", json!(["films"]))["children"],
        json!(["..", "<&>", "a+b (1)", "a", "first.mp4", "many", "Ünï"])
    );
    let paged = line("folder", json!(["films", "many"]));
    assert_eq!(paged["pages"], json!([200, 5]));
    assert_eq!(paged["children"], json!(many));
    for (titles, content_type) in [
        (
            json!(["films", "a", "(no name)", "b", "x.mkv"]),
            "video/x-matroska",
        ),
        (json!(["films", "a+b (1)", "x+y (2).mp3"]), "audio/mpeg"),
        (json!(["films", "Ünï", "Ünï.JPG"]), "image/jpeg"),
        (json!(["films", "<&>", "<&>\".mp4"]), "video/mp4"),
        (json!(["films", "..", "x.png"]), "image/png"),
    ] {
        let file = line("file", titles);
        let got = json!([file["size"], file["status"], file["body"], file["type"]]);
        assert_eq!(got, json!(["10", 206, "2345", content_type]));
    }
    let features = &line("action", json!("X_GetFeatureList"))["result"]["FeatureList"];
    assert!(features.to_string().contains("samsung.com_BASICVIEW"));
    let formats = &line("action", json!("GetProtocolInfo"))["result"]["Source"];
    assert!(formats.to_string().contains("http-get:*:video/mp4:*"));
}

#[test]
fn private_buckets_stay_hidden_and_the_server_exists_only_while_one_is_public() {
    let lab = Lab::new(ROUNDEL, "cp-media-private", 2);
    let (mut node, television) = (start_with_buckets(&lab), lab.board(1));
    let url = location(&node);
    let listener = BackgroundProgram::start(&lab, 1, "ssdp", &upnp_client(), &["advertisements"]);
    let browse = |path| control_point(television, &["browse", &url, path]);
    assert_eq!(control_point(television, &["search"]), [] as [Value; 0]);
    assert_eq!(browse("films/"), [json!({"status": 404})]);

    // A private ring still serves its public buckets, and their events, without TLS.
    let local = format!("127.0.0.1:{}", node.endpoint().port());
    node.set_endpoint(local.parse().unwrap());
    call(&node, "set_private", json!({"on": true}));
    set_public(&node, "films", true);
    set_public(&node, "secret", true);
    wait_for_notification(&listener, "ssdp:alive");
    let arguments = ["--strict", "subscribe", &url, "*"];
    let subscriber = BackgroundProgram::start(&lab, 1, "events", &upnp_client(), &arguments);
    subscriber.wait_until("the initial events", |output| {
        output.contains("SystemUpdateID") && output.contains("SourceProtocolInfo")
    });
    assert_eq!(
        browse("secret/"),
        [json!({"total": 1}), json!({"total": 1})]
    );

    // The folder is in the cache now.
    set_public(&node, "secret", false);
    let missing = browse("missing/");
    assert_eq!([&missing[0]["code"], &missing[1]["code"]], [701, 701]);
    assert_eq!(browse("secret/"), missing);
    assert_eq!(browse("secret/first.mp4"), missing);

    set_public(&node, "films", false);
    wait_for_notification(&listener, "ssdp:byebye");
    assert_eq!(browse("films/"), [json!({"status": 404})]);
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn next_board_announces_the_server_of_an_open_ring_after_a_failure() {
    let lab = Lab::new(ROUNDEL, "cp-media-takeover", 4);
    let start = |at| Node::start_configured(&lab, at, &format!("n{at}"), "open = true\n");
    let mut nodes = [0, 1, 2].map(start);
    nodes.sort_by_key(|node| node.id.clone());
    let ids = nodes.each_ref().map(|node| node.id.clone());
    until("a ring of three", TIMEOUT, || {
        nodes.iter().try_for_each(|node| node.sees_ring(&ids))
    });
    until("the first bucket", TIMEOUT, || {
        let made = nodes[2].call("set_bucket", json!({"bucket": "films"}));
        made.map_err(|error| error.message)
    });
    put(&nodes[2], "films", "first.mp4");
    let television = lab.board(3);
    let usn = wait_for_server(television, &nodes[0]);

    nodes[0].kill();
    assert_eq!(wait_for_server(television, &nodes[1]), usn);
    let browsed = control_point(television, &["browse", &location(&nodes[1]), "films/"]);
    assert_eq!(browsed, [json!({"total": 1}), json!({"total": 1})]);
}
