//! Interfaces, addresses and routes that appear late, change or are missing, and several clusters
//! on one LAN.

use std::net::SocketAddr;
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::lab::ring::{self, Bucket};
use roundel_test_support::wait;

use crate::ROUNDEL;

#[test]
fn interface_that_appears_later_is_used() {
    let lab = Lab::unplugged(ROUNDEL, "interface", 3);
    lab.plug(0..2);
    let mut nodes = ring::form(&lab, 0..2);
    let mut third = Node::spawn(&lab, 2, StartOptions::on(2));
    wait::until(
        "the third says that it waits",
        Duration::from_secs(5),
        || {
            let log = third.log();
            log.contains("eth0").then_some(()).ok_or(log)
        },
    );
    assert!(third.is_running());
    let start = Instant::now();
    lab.plug([2]);
    third.wait_ready();
    let address = SocketAddr::from((lab.board(2).address(), third.endpoint().port()));
    third.set_endpoint(address);
    nodes.push(third);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    println!(
        "in the ring {:?} after the interface appeared",
        start.elapsed()
    );
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 20);
    bucket.check(&nodes, Duration::from_secs(10));
}

#[test]
fn address_change_moves_and_loses_no_key() {
    let lab = Lab::new(ROUNDEL, "address", 3);
    let mut nodes = ring::form(&lab, 0..3);
    let ids = ring::ids(&nodes);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 50);
    let old = lab.board(1).address();
    lab.board(1).ip(&format!(
        "addr del {old}/16 dev eth0\naddr add 10.77.9.9/16 dev eth0\n"
    ));
    lab.board(1).ip("route replace default dev eth0\n");
    let port = nodes[1].endpoint().port();
    nodes[1].set_endpoint(SocketAddr::from(([10, 77, 9, 9], port)));
    let start = Instant::now();
    wait::until(
        "the others know the new address",
        ring::SETTLE_TIMEOUT,
        || {
            let state = nodes[0].call("get_cluster_state", serde_json::json!({}));
            let state = state.map_err(|error| format!("{error:?}"))?;
            let nodes = state["cluster"]["nodes"].to_string();
            nodes.contains("10.77.9.9").then_some(()).ok_or(nodes)
        },
    );
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    println!("one ring {:?} after an address changed", start.elapsed());
    assert_eq!(ring::ids(&nodes), ids);
    bucket.fill(&nodes, 20);
    bucket.check(&nodes, Duration::from_secs(20));
}

#[test]
fn ring_heals_after_cable_is_replugged() {
    let lab = Lab::new(ROUNDEL, "pulled", 3);
    let nodes = ring::form(&lab, 0..3);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 20);
    lab.set_cable(2, false);
    let two = ring::ids(&nodes[..2]);
    wait::until("two are left", ring::SETTLE_TIMEOUT, || {
        nodes[..2].iter().try_for_each(|node| node.sees_ring(&two))
    });
    bucket.fill(&nodes[..2], 20);
    lab.set_cable(2, true);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    bucket.check(&nodes, Duration::from_secs(20));
}

#[test]
fn board_without_a_multicast_route_joins() {
    let lab = Lab::new(ROUNDEL, "route", 4);
    for board in [1, 2] {
        lab.board(board).ip("route del default dev eth0\n");
    }
    let mut nodes = ring::spawn(&lab, 0..2);
    // Of the two boards without a route, board 1 was given its interface and board 2 must find it.
    for board in [2, 3] {
        let start = StartOptions {
            interface: None,
            ..StartOptions::on(board)
        };
        nodes.push(Node::spawn(&lab, board, start));
    }
    nodes.iter_mut().for_each(Node::wait_ready);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 20);
    bucket.check(&nodes, Duration::from_secs(10));
}

#[test]
fn clusters_with_different_names_stay_separate() {
    let lab = Lab::new(ROUNDEL, "apart", 5);
    let start = |board: usize| {
        let cluster = if board < 3 { "red" } else { "blue" };
        Node::spawn(
            &lab,
            board,
            StartOptions {
                cluster,
                ..StartOptions::on(board)
            },
        )
    };
    let mut nodes: Vec<_> = (0..5).map(start).collect();
    nodes.iter_mut().for_each(Node::wait_ready);
    let (red, blue) = nodes.split_at(3);
    ring::wait_for_ring(red, ring::SETTLE_TIMEOUT);
    ring::wait_for_ring(blue, ring::SETTLE_TIMEOUT);
    red[0].put("colour", "red").expect("red is whole");
    blue[0].put("colour", "blue").expect("blue is whole");
    let (reds, blues) = (ring::ids(red), ring::ids(blue));
    let interval = Duration::from_millis(500);
    wait::holds("they stay apart", Duration::from_secs(5), interval, || {
        red.iter().try_for_each(|node| node.sees_ring(&reds))?;
        blue.iter().try_for_each(|node| node.sees_ring(&blues))
    });
    assert_eq!(red[2].get("colour").as_deref(), Ok("red"));
    assert_eq!(blue[1].get("colour").as_deref(), Ok("blue"));
}

#[test]
fn lan_address_returns_after_an_outage_beside_a_vpn() {
    let lab = Lab::new(ROUNDEL, "vpn", 2);
    let host = lab.board(0);
    host.ip(
        "link add podman0 type veth peer name vethp\naddr add 10.88.0.1/16 dev podman0\n\
             link set podman0 up\nlink set vethp up\n",
    );
    let options = StartOptions {
        interface: None,
        ..StartOptions::on(0)
    };
    let mut nodes = vec![Node::spawn(&lab, 0, options), Node::start(&lab, 1)];
    nodes[0].wait_ready();
    let advertises = |address: &str| {
        wait::until(address, ring::SETTLE_TIMEOUT, || {
            let status = host.output(ROUNDEL, &["status", "--node", "127.0.0.1"]);
            let has_it = status.contains(&format!("at http://{address}:"));
            has_it.then_some(()).ok_or(status)
        });
    };
    let lan = host.address().to_string();
    advertises(&lan);
    host.ip("addr flush dev eth0\n");
    advertises("10.88.0.1");
    host.ip(&format!("addr add {lan}/16 dev eth0\n"));
    advertises(&lan);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
}

#[test]
fn program_that_holds_the_ssdp_port_is_a_problem_until_it_stops() {
    let lab = Lab::new(ROUNDEL, "ssdp-port", 2);
    let bind = || std::net::UdpSocket::bind("0.0.0.0:1900").unwrap();
    let holder = lab.board(0).agent().run(bind);
    let nodes = [0, 1].map(|board| Node::start(&lab, board));
    let status = || (lab.board(0)).output(ROUNDEL, &["status", "--node", "127.0.0.1"]);
    assert!(
        status().contains("exclusive use of UDP port 1900"),
        "{}",
        status()
    );
    assert!(!nodes[0].log().contains("waiting for a network interface"));
    drop(holder);
    wait::until("the ring forms", ring::SETTLE_TIMEOUT, || {
        let status = status();
        let is_healthy = status.contains("2 boards") && !status.contains("port 1900");
        is_healthy.then_some(()).ok_or(status)
    });
}
