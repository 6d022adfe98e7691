//! mDNS name conflicts between boards and Avahi: the first claimant keeps the `.local` name, and
//! the page is served under the name that the second one gets.

use std::collections::BTreeSet;
use std::net::{Ipv4Addr, UdpSocket};
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use roundel::wire::mdns::{Data, DnsQuestion, Kind, Message, Record};
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Board, Lab};
use roundel_test_support::wait;

use crate::ROUNDEL;
use crate::client::{BackgroundProgram, installed, script};

const GROUP: Ipv4Addr = Ipv4Addr::new(224, 0, 0, 251);
const SETTINGS: &str = "mdns = true\n";
const DEADLINE: Duration = Duration::from_secs(40);

/// Sets the host name of the programs that start on a host from now on, and starts Avahi there.
fn start_avahi(lab: &Lab, at: usize, host: &'static str) -> BackgroundProgram {
    lab.board(at).agent().run(move || {
        unshare(CloneFlags::CLONE_NEWUTS).expect("root may make namespaces");
        nix::unistd::sethostname(host).expect("the namespace is ours");
    });
    let arguments = ["--mount", &script("avahi.sh"), &installed("avahi")];
    let avahi = BackgroundProgram::start(lab, at, &format!("avahi{at}"), "unshare", &arguments);
    avahi.wait_until("Avahi has its names", |output| {
        output.contains("successfully established")
    });
    avahi
}

/// Sends a query as a plain DNS client would, and returns the answers of all responders as text.
fn lookup(client: &Board, to: Ipv4Addr, name: &str, kind: Kind) -> BTreeSet<String> {
    let socket = client.agent().run(|| UdpSocket::bind("0.0.0.0:0")).unwrap();
    let question = DnsQuestion {
        name: name.split('.').map(str::to_owned).collect(),
        kind,
        unicast: false,
    };
    let query = Message {
        questions: vec![question],
        ..Message::default()
    };
    socket
        .set_read_timeout(Some(Duration::from_millis(300)))
        .unwrap();
    socket.send_to(&query.emit(), (to, 5_353)).unwrap();
    let (mut answers, mut buffer) = (BTreeSet::new(), [0; 9_000]);
    while let Ok((length, from)) = socket.recv_from(&mut buffer) {
        assert!(to == GROUP || from.ip() == to, "{from} answers for {to}");
        let reply = Message::parse(&buffer[..length]).expect("a DNS packet");
        // Avahi puts additional records among the answers.
        let fits = |it: &Record| it.data.kind().is_none_or(|found| found == kind);
        answers.extend(
            reply
                .answers
                .into_iter()
                .filter(fits)
                .map(|record| match record.data {
                    Data::Address(address) => address.to_string(),
                    Data::Service { host, .. } => host.join("."),
                    other => format!("{other:?}"),
                }),
        );
    }
    answers
}

/// Waits until `answer` is the only answer to the query.
fn expect(client: &Board, to: Ipv4Addr, (name, kind): (&str, Kind), answer: &str) {
    wait::until(&format!("{name} is {answer}"), DEADLINE, || {
        let answers = lookup(client, to, name, kind);
        let is_right = answers.iter().eq([answer]);
        is_right.then_some(()).ok_or(format!("{answers:?}"))
    });
}

/// Waits until the host name resolves to `owner`, and the service name to that host name.
fn expect_names(client: &Board, host: &str, service: &str, owner: &Board) {
    let (host, service) = (
        format!("{host}.local"),
        format!("{service}._http._tcp.local"),
    );
    expect(
        client,
        GROUP,
        (&host, Kind::V4),
        &owner.address().to_string(),
    );
    expect(client, GROUP, (&service, Kind::Service), &host);
}

/// Returns the HTTP status of the page when it is requested under `name`.
fn page_status(client: &Board, node: &Node, name: &str) -> String {
    let url = format!("http://{}/presentation", node.endpoint());
    let host = format!("Host: {name}:{}", node.endpoint().port());
    let status = ["-so", "/dev/null", "-w", "%{http_code}", "-H", &host, &url];
    client.output("curl", &status)
}

#[test]
fn second_board_with_same_name_takes_next_name() {
    let lab = Lab::new(ROUNDEL, "cp-conflict", 3);
    let phone = lab.board(2);
    let rule = "add table ip t; add chain ip t c { type filter hook input priority 0; }; \
                add rule ip t c udp sport 5353 ip ttl != 255 drop";
    assert_eq!(phone.output("nft", &[rule]), "");
    let _first = Node::start_configured(&lab, 0, "kitchen", SETTINGS);
    expect_names(phone, "kitchen", "kitchen", lab.board(0));
    let second = Node::start_configured(&lab, 1, "kitchen", SETTINGS);
    expect_names(phone, "kitchen-2", "kitchen (2)", lab.board(1));
    expect_names(phone, "kitchen", "kitchen", lab.board(0));
    assert_eq!(page_status(phone, &second, "kitchen-2.local"), "200");

    let first = lab.board(0).address();
    expect(
        phone,
        first,
        ("kitchen.local", Kind::V4),
        &first.to_string(),
    );
    let https = ("kitchen.local", Kind::Other(65));
    expect(phone, first, https, "Only([V4, V6])");
    for client in [phone, lab.board(0)] {
        let arguments = [&script("name.py"), &client.address().to_string(), "kitchen"];
        let output = client.output(&installed("venv/bin/python"), &arguments);
        assert!(
            output.contains(&format!("host kitchen.local. {first}")),
            "{output}"
        );
    }
}

#[test]
fn first_of_board_and_avahi_keeps_its_names() {
    let lab = Lab::new(ROUNDEL, "cp-avahi", 5);
    let phone = lab.board(4);
    let _attic = Node::start_configured(&lab, 0, "attic", SETTINGS);
    let _avahi = start_avahi(&lab, 1, "kitchen");
    expect_names(phone, "attic", "attic", lab.board(0));
    let _kitchen = Node::start_configured(&lab, 2, "kitchen", SETTINGS);
    let _later_avahi = start_avahi(&lab, 3, "attic");
    expect_names(phone, "kitchen-2", "kitchen (2)", lab.board(2));
    expect_names(phone, "attic-2", "attic #2", lab.board(3));
    expect_names(phone, "kitchen", "kitchen", lab.board(1));
    expect_names(phone, "attic", "attic", lab.board(0));
}

#[test]
fn page_is_served_under_name_that_avahi_chose() {
    let lab = Lab::new(ROUNDEL, "cp-renamed", 2);
    let _both = [0, 1].map(|at| start_avahi(&lab, at, "raspberrypi"));
    let (node, phone) = (Node::start(&lab, 1), lab.board(0));
    let address = lab.board(1).address().to_string();
    expect(phone, GROUP, ("raspberrypi-2.local", Kind::V4), &address);
    for (name, status) in [
        ("raspberrypi-2.local", "200"),
        ("raspberrypi-2.example", "421"),
        ("raspberrypi-2.local.example", "421"),
        ("printer-2.local", "421"),
    ] {
        assert_eq!(page_status(phone, &node, name), status, "{name}");
    }
}
