//! SSDP discovery: third-party control points find every device and service of a board, without
//! warnings.

use std::collections::BTreeSet;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::wait;
use serde_json::Value;

use crate::ROUNDEL;
use crate::client::{
    BackgroundProgram, json_lines, run_strict_client, start_on_loopback, upnp_client,
};

/// The types that a board must announce, besides its two UDNs.
const TYPES: [&str; 7] = [
    "upnp:rootdevice",
    "urn:roundel-org:device:RingNode:1",
    "urn:roundel-org:service:Ring:1",
    "urn:roundel-org:service:Bucket:1",
    "urn:roundel-org:service:Cluster:1",
    "urn:cybergarage-org:device:round:1",
    "urn:cybergarage-org:service:round:1",
];

/// Returns the values of the header `name` in these SSDP messages, and checks each message's other
/// headers.
fn targets(lines: &[Value], name: &str, address: &str) -> BTreeSet<String> {
    let target = |line: &Value| {
        let text = |name: &str| line[name].as_str().unwrap_or_default().to_owned();
        assert_eq!(
            text("Location"),
            format!("http://{address}:38400/description.xml")
        );
        assert!(text("Server").contains(" UPnP/1.1 roundel/"), "{line}");
        assert!(text("USN").starts_with("uuid:"), "{line}");
        for counter in ["BOOTID.UPNP.ORG", "CONFIGID.UPNP.ORG"] {
            assert!(text(counter).parse::<u32>().is_ok(), "{counter}: {line}");
        }
        text(name)
    };
    lines.iter().map(target).collect()
}

fn assert_all_targets(found: &BTreeSet<String>) {
    for kind in TYPES {
        assert!(found.contains(kind), "{kind} in {found:?}");
    }
    let udns = found.iter().filter(|target| target.starts_with("uuid:"));
    assert_eq!((udns.count(), found.len()), (2, 9), "3+2d+k: {found:?}");
}

#[test]
fn strict_search_finds_every_device_and_service() {
    let lab = Lab::new(ROUNDEL, "cp-search", 2);
    let node = Node::start(&lab, 0);
    let output = run_strict_client(
        lab.board(1),
        &["--timeout", "4", "search", "--bind", "10.77.0.2"],
    );
    assert_all_targets(&targets(&json_lines(&output), "ST", "10.77.0.1"));
    assert_eq!(
        output.lines().count(),
        json_lines(&output).len(),
        "nothing else is said: {output}"
    );
    let round = "urn:cybergarage-org:service:round:1";
    let arguments = [
        "--timeout",
        "3",
        "search",
        "--bind",
        "10.77.0.2",
        "--search_target",
        round,
    ];
    let output = run_strict_client(lab.board(1), &arguments);
    let found = targets(&json_lines(&output), "ST", "10.77.0.1");
    assert_eq!(found, [round.to_owned()].into(), "{output}");
    drop(node);
}

#[test]
fn strict_search_finds_everything_on_loopback() {
    let lab = Lab::unplugged(ROUNDEL, "cp-lo", 1);
    let _node = start_on_loopback(&lab);
    let output = run_strict_client(
        lab.board(0),
        &["--timeout", "4", "search", "--bind", "127.0.0.1"],
    );
    assert_all_targets(&targets(&json_lines(&output), "ST", "127.0.0.1"));
}

#[test]
fn strict_client_receives_alive_and_byebye() {
    let lab = Lab::new(ROUNDEL, "cp-advertise", 2);
    let arguments = [
        "--strict",
        "--timeout",
        "60",
        "advertisements",
        "--bind",
        "10.77.0.2",
    ];
    let client = upnp_client();
    let listening = BackgroundProgram::start(&lab, 1, "advertisements", &client, &arguments);
    wait_for_group_join(&lab, 1);
    let mut node = Node::start(&lab, 0);
    let kind = |output: &str, nts: &str| {
        let lines = json_lines(complete_lines(output));
        let kind = |line: &&Value| line["NTS"] == nts;
        lines.iter().filter(kind).cloned().collect::<Vec<_>>()
    };
    let has_all = |output: &str, nts: &str| {
        let lines = kind(output, nts);
        let names = lines.iter().filter_map(|line| line["NT"].as_str());
        names.collect::<BTreeSet<_>>().len() == 9
    };
    listening.wait_until("every alive", |output| has_all(output, "ssdp:alive"));
    let alive = kind(&listening.output(), "ssdp:alive");
    assert_all_targets(&targets(&alive, "NT", "10.77.0.1"));
    node.terminate();
    listening.wait_until("every byebye", |output| has_all(output, "ssdp:byebye"));
}

/// Waits until the host has joined the SSDP multicast group.
fn wait_for_group_join(lab: &Lab, board: usize) {
    let check = || {
        let output = lab.board(board).output("cat", &["/proc/net/igmp"]);
        // 239.255.255.250, as the kernel prints it.
        output.contains("FAFFFFEF").then_some(()).ok_or(output)
    };
    wait::until("the client listens", crate::client::TIMEOUT, check);
}

/// Returns `output` up to the end of its last complete line.
fn complete_lines(output: &str) -> &str {
    &output[..output.rfind('\n').map_or(0, |end| end + 1)]
}

#[test]
fn gssdp_finds_every_device_and_service() {
    let lab = Lab::unplugged(ROUNDEL, "cp-gssdp", 2);
    lab.plug(0..2);
    let _node = Node::start(&lab, 0);
    gssdp(&lab, 1, "eth0", "10.77.0.1");
}

#[test]
fn gssdp_finds_everything_on_loopback() {
    let lab = Lab::unplugged(ROUNDEL, "cp-gssdp-lo", 1);
    let _node = start_on_loopback(&lab);
    gssdp(&lab, 0, "lo", "127.0.0.1");
}

fn gssdp(lab: &Lab, board: usize, interface: &str, address: &str) {
    let arguments = ["-i", interface, "-n", "4", "-t", "ssdp:all"];
    let output = lab.board(board).output("gssdp-discover", &arguments);
    for kind in TYPES {
        assert!(
            output.contains(&format!("::{kind}\n")),
            "{kind} in {output}"
        );
    }
    let location = format!("Location: http://{address}:38400/description.xml");
    assert!(output.matches(&location).count() >= 9, "{output}");
}

#[test]
fn board_without_a_route_is_found() {
    let lab = Lab::new(ROUNDEL, "cp-route", 2);
    lab.board(0).ip("route del default dev eth0\n");
    let mut node = Node::spawn(&lab, 0, StartOptions::on(0));
    node.wait_ready();
    let output = run_strict_client(
        lab.board(1),
        &["--timeout", "3", "search", "--bind", "10.77.0.2"],
    );
    assert_all_targets(&targets(&json_lines(&output), "ST", "10.77.0.1"));
}
