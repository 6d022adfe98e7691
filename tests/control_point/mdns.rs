//! Phones have no UPnP and find boards and their page by mDNS names. A third-party mDNS client
//! looks those up here.

use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::process::{Process, bound_command};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::client::{TIMEOUT, installed, script};

#[test]
fn mdns_resolves_each_board_and_the_ring_name() {
    let lab = Lab::new(ROUNDEL, "cp-name", 3);
    for name in ["n1", "n2"] {
        let path = lab.directory().join(format!("{name}.toml"));
        std::fs::write(path, "mdns = true\n").expect("the lab's directory is there");
    }
    let nodes = [0, 1].map(|at| Node::start(&lab, at));
    let ids = nodes.each_ref().map(|node| node.id.clone());
    let check = || nodes[0].sees_ring(&ids).and(nodes[1].sees_ring(&ids));
    wait::until("a ring of two", TIMEOUT, check);
    let phone = lab.board(2);
    let from = phone.address().to_string();
    let lookup = |name: &str| {
        let script = script("name.py");
        phone.output(&installed("venv/bin/python"), &[&script, &from, name])
    };
    // The board with the lower id answers for the ring.
    let responder = usize::from(ids[1] < ids[0]);
    wait::until("the ring's name is told", TIMEOUT, || {
        let output = lookup("n1");
        let line = output
            .lines()
            .find_map(|it| it.strip_prefix("host roundel.local. "));
        match line.map(str::to_owned) {
            Some(at) if at.starts_with(&lab.board(responder).address().to_string()) => Ok(()),
            _ => Err(output),
        }
    });
    for (number, node) in nodes.iter().enumerate() {
        let name = format!("n{}", number + 1);
        let (output, address) = (lookup(&name), lab.board(number).address());
        println!("{output}");
        assert!(
            output.contains(&format!("host {name}.local. {address}")),
            "{output}"
        );
        let page = format!("http://{}/presentation at {name}.local.", node.endpoint());
        assert!(output.contains(&page), "{page} in {output}");
    }
    // A browser uses port 80 when the URL has no port.
    let at = lab.board(responder).address();
    let resolve = format!("roundel.local:80:{at},roundel.local:38400:{at}");
    let (first, second) = resolve.split_once(',').expect("two");
    let page = [
        "-sSL",
        "--resolve",
        first,
        "--resolve",
        second,
        "http://roundel.local/",
    ];
    let output = phone.output("curl", &page);
    assert!(output.contains("<title>"), "{output}");
}

#[test]
fn board_that_waits_to_be_accepted_leaves_the_ring_name_alone() {
    let lab = Lab::new(ROUNDEL, "cp-waits", 3);
    // Only the waiting board has mDNS, so any answer is its own.
    let ring = Node::start(&lab, 0);
    ring.call("confirm_cluster", serde_json::json!({})).unwrap();
    let waiting = Node::start_configured(&lab, 1, "n2", "mdns = true\n");
    let phone = lab.board(2);
    let arguments: [&str; 3] = [&script("name.py"), &phone.address().to_string(), "n2"];
    wait::until("only its own name is answered", TIMEOUT, || {
        let output = phone.output(&installed("venv/bin/python"), &arguments);
        let has =
            |name| output.contains(&format!("host {name}.local. {}", waiting.board().address()));
        (has("n2") && !has("roundel"))
            .then_some(())
            .ok_or(output.clone())
    });
}

#[test]
fn drive_is_found_by_dns_sd_and_answers_on_port_80_after_its_board_has_failed() {
    let lab = Lab::new(ROUNDEL, "cp-drive", 4);
    let start = |at: usize| {
        Node::start_configured(&lab, at, &format!("n{at}"), "mdns = true\nopen = true\n")
    };
    let mut nodes = [0, 1, 2].map(start);
    ring::wait_for_ring(&nodes, TIMEOUT);
    ring::wait_until_settled(&nodes);
    nodes.sort_by_key(|node| node.id.clone());
    let laptop = lab.board(3);
    let mut command = bound_command(installed("venv/bin/python"));
    command.args([script("drive.py"), laptop.address().to_string()]);
    let client = laptop.agent().run(move || Process::spawn(&mut command));
    let wait_for = |node: &Node, deadline| {
        let line = format!("207 from {}\n", node.board().address());
        // The lines for the board's other addresses follow at once.
        let seen = client.stdout().len();
        wait::until_timed(&line, deadline, || {
            let output = client.stdout();
            output[seen..].contains(&line).then_some(()).ok_or(output)
        })
    };
    wait_for(&nodes[0], TIMEOUT);
    assert!(
        client
            .stdout()
            .starts_with("found roundel.local.:38400/dav/")
    );
    lab.set_cable(nodes[0].index(), false);
    let (_, took) = wait_for(&nodes[1], Duration::from_secs(15));
    println!("the drive answered again after {took:?}");
}
