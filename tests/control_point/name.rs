//! A phone knows no UPnP: it finds boards and their page by names, which a foreign client of
//! multicast DNS looks up here.

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::client::{PATIENCE, installed, script};

#[test]
fn a_phone_finds_each_board_and_one_that_speaks_for_the_ring() {
    let lab = Lab::new(ROUNDEL, "cp-name", 3);
    for name in ["n1", "n2"] {
        let path = lab.directory().join(format!("{name}.toml"));
        std::fs::write(path, "mdns = true\n").expect("the lab's directory is there");
    }
    let nodes = [0, 1].map(|at| Node::start(&lab, at));
    let ids = nodes.each_ref().map(|node| node.id.clone());
    let look = || nodes[0].sees_ring(&ids).and(nodes[1].sees_ring(&ids));
    wait::until("a ring of two", PATIENCE, look);
    let phone = lab.board(2);
    let from = phone.address().to_string();
    let ask = |name: &str| {
        let script = script("name.py");
        phone.output(&installed("venv/bin/python"), &[&script, &from, name])
    };
    // Of the two the one with the lower id.
    let speaker = usize::from(ids[1] < ids[0]);
    wait::until("the ring's name is told", PATIENCE, || {
        let said = ask("n1");
        let line = said
            .lines()
            .find_map(|it| it.strip_prefix("host roundel.local. "));
        match line.map(str::to_owned) {
            Some(at) if at.starts_with(&lab.board(speaker).address().to_string()) => Ok(()),
            _ => Err(said),
        }
    });
    for (number, node) in nodes.iter().enumerate() {
        let name = format!("n{}", number + 1);
        let (said, address) = (ask(&name), lab.board(number).address());
        println!("{said}");
        assert!(
            said.contains(&format!("host {name}.local. {address}")),
            "{said}"
        );
        let page = format!("http://{}/presentation at {name}.local.", node.endpoint());
        assert!(said.contains(&page), "{page} in {said}");
    }
    // Without a port a browser asks at 80.
    let at = lab.board(speaker).address();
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
    let said = phone.output("curl", &page);
    assert!(said.contains("<title>"), "{said}");
}
