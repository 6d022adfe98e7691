//! Typical home networks: no DHCP server, two networks, Ethernet alongside Wi-Fi, and a firewall.

use std::collections::BTreeSet;
use std::net::{IpAddr, Ipv4Addr, SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::lab::{Board, Lab, netns, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};
use socket2::SockRef;

use crate::ROUNDEL;

/// Deadline for boards that can reach each other to form one ring.
const FORM_TIMEOUT: Duration = Duration::from_secs(20);

/// Starts a board that uses all interfaces. The test calls it over loopback.
fn start(lab: &Lab, board: usize) -> Node<'_> {
    let start = StartOptions {
        interface: None,
        ..StartOptions::on(board)
    };
    let mut node = Node::spawn(lab, board, start);
    node.wait_ready();
    let port = node.endpoint().port();
    node.set_endpoint(SocketAddr::from(([127, 0, 0, 1], port)));
    node
}

/// Removes the addresses that a DHCP server and a router would have assigned.
fn remove_addresses(board: &Board) {
    board.ip("addr flush dev eth0 scope global\n");
}

fn problems(node: &Node) -> String {
    let stats = node.call("get_node_stats", json!({}));
    stats.map_or_else(
        |error| format!("{error:?}"),
        |it| it["problems"].to_string(),
    )
}

/// Returns the name and text of each report that the owner can read: `status`, `doctor` and the
/// page.
fn read_reports(lab: &Lab, board: usize, node: &Node) -> [(&'static str, String); 3] {
    let at = node.endpoint().to_string();
    let run = |program: &str, arguments: &[&str]| lab.board(board).output(program, arguments);
    let roundel = ROUNDEL;
    let page = run("curl", &["-s", &format!("http://{at}/presentation")]);
    // The page has all its information as text, even without JavaScript.
    let words = page.split('<').filter_map(|part| part.split_once('>'));
    let words: Vec<&str> = words.map(|(_, text)| text.trim()).collect();
    let texts = [
        ("status", run(roundel, &["status", "--node", &at])),
        ("doctor", run(roundel, &["doctor", "--node", &at])),
        ("page", words.join(" ")),
    ];
    for (name, text) in &texts {
        println!("--- {name} of board {board}\n{text}");
    }
    texts
}

/// Asserts that `status`, `doctor` and the page all contain `words`.
fn assert_reported(lab: &Lab, board: usize, node: &Node, words: &str) {
    for (name, text) in read_reports(lab, board, node) {
        assert!(
            text.contains(words),
            "{name} does not say {words:?}: {text}"
        );
    }
}

/// Asserts that `status`, `doctor` and the page report no problem.
fn assert_healthy(lab: &Lab, board: usize, node: &Node) {
    let [(_, status), (_, doctor), (_, page)] = read_reports(lab, board, node);
    assert!(status.contains(", all present") && page.contains(", all present"));
    assert!(doctor.contains(" reachable") && !doctor.contains("fail "));
}

/// Asserts that the boards form one ring, accept writes, and stay together.
fn assert_one_ring(nodes: &[Node]) {
    let took = ring::wait_for_ring(nodes, FORM_TIMEOUT);
    println!("one ring after {took:?}");
    ring::wait_until_settled(nodes);
    let mut bucket = ring::Bucket::default();
    bucket.fill(nodes, 20);
    // By then the failure detectors have probed every board.
    std::thread::sleep(Duration::from_secs(6));
    ring::wait_for_ring(nodes, Duration::from_secs(1));
    bucket.fill(nodes, 20);
    bucket.check(nodes, Duration::from_secs(10));
}

#[test]
fn board_without_lan_address_joins_and_blocks_no_other_board() {
    for own in ["", "addr add 169.254.7.5/16 dev eth0\n"] {
        let lab = Lab::new(ROUNDEL, "home-alone", 2);
        remove_addresses(lab.board(1));
        lab.board(1).ip(own);
        let first = start(&lab, 0);
        first.put("before", "1").expect("it is alone");
        let nodes = [first, start(&lab, 1)];
        assert_one_ring(&nodes);
        for (board, node) in nodes.iter().enumerate() {
            assert_healthy(&lab, board, node);
        }
    }
}

#[test]
fn boards_without_dhcp_form_one_ring() {
    for kinds in [1, 2] {
        let lab = Lab::new(ROUNDEL, "home-link", 3);
        for board in 0..3 {
            remove_addresses(lab.board(board));
            if kinds == 2 {
                let address = format!("addr add 169.254.9.{}/16 dev eth0\n", board + 1);
                lab.board(board).ip(&address);
            }
        }
        let nodes = [0, 1, 2].map(|board| start(&lab, board));
        assert_one_ring(&nodes);
        assert_healthy(&lab, 0, &nodes[0]);
    }
}

/// Connects two boards through a second network.
fn plug_between(lab: &Lab, one: usize, other: usize) {
    let (one, other) = (lab.board(one), lab.board(other));
    one.ip(&format!(
        "link add eth1 type veth peer name eth1 netns {}\n\
         addr add 192.168.7.1/24 dev eth1\nlink set eth1 up\n",
        other.namespace()
    ));
    other.ip("addr add 192.168.7.2/24 dev eth1\nlink set eth1 up\n");
}

#[test]
fn board_reachable_only_through_second_interface_joins() {
    let lab = Lab::new(ROUNDEL, "home-second", 2);
    lab.board(1).ip("link set eth0 down\n");
    plug_between(&lab, 0, 1);
    let nodes = [start(&lab, 0), start(&lab, 1)];
    assert_one_ring(&nodes);
    assert_healthy(&lab, 0, &nodes[0]);
}

/// Sends `times` SSDP searches from the address `from`, each from a new port. Returns the LOCATIONs
/// that each search found.
fn search(board: &Board, from: Ipv4Addr, times: usize) -> Vec<BTreeSet<String>> {
    board.agent().run(move || {
        let mut sockets = Vec::new();
        for _ in 0..times {
            let socket = UdpSocket::bind((from, 0)).expect("it is this board's address");
            let interface = SockRef::from(&socket).set_multicast_if_v4(&from);
            interface.expect("it is an interface's");
            let text = "M-SEARCH * HTTP/1.1\r\nHOST: 239.255.255.250:1900\r\n\
                        MAN: \"ssdp:discover\"\r\nMX: 1\r\nST: upnp:rootdevice\r\n\r\n";
            let sent = socket.send_to(text.as_bytes(), "239.255.255.250:1900");
            sent.expect("there is a route to the group");
            sockets.push(socket);
        }
        let until = Instant::now() + Duration::from_millis(2_500);
        let receive = |socket: UdpSocket| {
            let mut found = BTreeSet::new();
            let mut buffer = [0; 2_000];
            loop {
                let left = until.saturating_duration_since(Instant::now());
                let left = left.max(Duration::from_millis(1));
                socket.set_read_timeout(Some(left)).expect("it is not zero");
                let Ok(length) = socket.recv(&mut buffer) else {
                    return found;
                };
                let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
                let mut lines = text.lines().filter_map(|line| line.split_once(": "));
                let location = lines.find(|(name, _)| name.eq_ignore_ascii_case("location"));
                found.extend(location.map(|(_, value)| value.to_owned()));
            }
        };
        sockets.into_iter().map(receive).collect()
    })
}

#[test]
fn ssdp_search_is_answered_on_both_interfaces() {
    let lab = Lab::new(ROUNDEL, "home-search", 3);
    plug_between(&lab, 0, 2);
    lab.board(2)
        .ip("link set eth0 down\nroute add default dev eth1\n");
    let node = start(&lab, 0);
    let port = node.endpoint().port();
    for (board, from, at) in [
        (1, lab.board(1).address(), lab.board(0).address()),
        (
            2,
            Ipv4Addr::new(192, 168, 7, 2),
            Ipv4Addr::new(192, 168, 7, 1),
        ),
    ] {
        let expected = BTreeSet::from([format!("http://{at}:{port}/description.xml")]);
        for (number, found) in search(lab.board(board), from, 12).iter().enumerate() {
            assert_eq!(*found, expected, "search {number} from {from}");
        }
    }
}

#[test]
fn board_on_ethernet_and_wifi_advertises_one_stable_address() {
    let lab = Lab::new(ROUNDEL, "home-both", 2);
    lab.plug_second(0, "wlan0", "10.77.9.9");
    // The image sets this too. On other systems NetworkManager removes the routes of an unplugged
    // cable.
    let ignore = "net.ipv4.conf.all.ignore_routes_with_linkdown=1";
    lab.board(0).output("sysctl", &["-q", "-w", ignore]);
    let node = start(&lab, 0);
    let port = node.endpoint().port();
    let at = |address: IpAddr| format!("http://{address}:{port}/description.xml");
    let searcher = lab.board(1);
    let cable = BTreeSet::from([at(lab.board(0).address().into())]);
    let all = search(searcher, searcher.address(), 12);
    assert!(all.iter().all(|found| *found == cable), "{all:?}");
    lab.set_cable(0, false);
    // From now on the board is reached over Wi-Fi.
    let wifi = BTreeSet::from([at([10, 77, 9, 9].into())]);
    wait::until("the other address is told", FORM_TIMEOUT, || {
        let found = search(searcher, searcher.address(), 1).remove(0);
        (found == wifi).then_some(()).ok_or(format!("{found:?}"))
    });
    assert_reported(&lab, 0, &node, "10.77.9.9");
}

#[test]
fn a_datagram_is_answered_from_the_address_it_was_sent_to() {
    let lab = Lab::new(ROUNDEL, "home-address", 2);
    lab.board(0).ip("addr add 10.77.5.5/16 dev eth0\n");
    let port = start(&lab, 0).endpoint().port();
    let _node = start(&lab, 0);
    let text = lab.board(1).agent().run(move || -> String {
        let socket = UdpSocket::bind("0.0.0.0:0").expect("there is a port");
        let timeout = Some(Duration::from_secs(5));
        socket.set_read_timeout(timeout).expect("it is not zero");
        let to = SocketAddr::from(([10, 77, 5, 5], port));
        let pad = "x".repeat(600);
        let ask = format!("GET /healthz HTTP/1.1\r\nHost: {to}\r\nPad: {pad}\r\n\r\n");
        socket
            .send_to(ask.as_bytes(), to)
            .expect("there is a route");
        let mut buffer = [0; 2_000];
        let (length, from) = socket.recv_from(&mut buffer).expect("it answers");
        assert_eq!(from, to);
        String::from_utf8_lossy(&buffer[..length]).into_owned()
    });
    assert!(text.starts_with("HTTP/1.1 200"), "{text}");
}

#[test]
fn firewalled_board_blocks_no_other_board_and_reports_ports_to_open() {
    // The name appears in `status`, so it must not be the word that the test looks for.
    let lab = Lab::new(ROUNDEL, "home-blocked", 2);
    let set_firewall = |rules: &str| {
        let table = format!(
            "table inet wall {{}}\ndelete table inet wall\ntable inet wall {{\n\
             chain in {{\ntype filter hook input priority 0\n{rules}\n}}\n}}\n"
        );
        lab.board(1)
            .agent()
            .run(move || netns::run_with_input("nft", &["-f", "-"], &table));
    };
    set_firewall(
        "iif lo accept\nct state established,related accept\nudp dport 1900 accept\n\
         udp sport 1900 accept\ntcp dport 1-65535 drop\nudp dport 38400 drop",
    );
    let first = start(&lab, 0);
    let second = start(&lab, 1);
    let nodes = [first, second];
    let both = || nodes.each_ref().map(problems).join(" ");
    wait::until("both name the ports", Duration::from_secs(60), || {
        let is_reported = nodes.iter().all(|node| problems(node).contains("firewall"));
        is_reported.then_some(()).ok_or_else(both)
    });
    for (number, node) in nodes.iter().enumerate() {
        wait::until("nobody is waited for", FORM_TIMEOUT, || {
            let put = node.put(&format!("own {number}"), "1");
            put.map_err(|error| format!("{error:?}"))
        });
        let alone = node.sees_ring(&ring::ids([node]));
        assert_eq!(alone, Ok(()), "{}", both());
    }
    assert_reported(&lab, 0, &nodes[0], "firewall");
    assert_reported(&lab, 1, &nodes[1], "firewall");
    set_firewall("");
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    for node in &nodes {
        let value: Value = node
            .get("own 1")
            .map(Value::from)
            .expect("it is here as well");
        assert_eq!(value, "1");
    }
}
