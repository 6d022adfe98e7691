//! How quickly a board announces itself and answers searches. Asserted at five times the goal.

use std::net::{Ipv4Addr, UdpSocket};
use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::wait::median_and_p99;

use crate::ROUNDEL;
use crate::client::TIMEOUT;

const GROUP: Ipv4Addr = Ipv4Addr::new(239, 255, 255, 250);
const SECOND: Duration = Duration::from_secs(1);

fn receive(socket: &UdpSocket, deadline: Instant) -> Option<String> {
    let left = deadline.checked_duration_since(Instant::now())?;
    let left = left.max(Duration::from_millis(1));
    socket.set_read_timeout(Some(left)).expect("it is not zero");
    let mut buffer = [0; 2_048];
    let (length, _) = socket.recv_from(&mut buffer).ok()?;
    Some(String::from_utf8_lossy(&buffer[..length]).into_owned())
}

fn search(host: &str, mx: &str) -> String {
    format!(
        "M-SEARCH * HTTP/1.1\r\nHOST: {host}\r\nMAN: \"ssdp:discover\"\r\n{mx}\
         ST: urn:roundel-org:service:Bucket:1\r\n\r\n"
    )
}

#[test]
fn alive_is_announced_soon_after_exec() {
    const GOAL: Duration = Duration::from_millis(150);
    let lab = Lab::in_memory(ROUNDEL, "cp-alive", 2);
    let mut times = Vec::new();
    for start in 0..5 {
        let socket = lab.board(1).agent().run(|| {
            // A child that another test has forked holds the previous socket until its exec.
            let bind = || UdpSocket::bind((GROUP, 1_900)).map_err(|error| error.to_string());
            let socket = roundel_test_support::wait::until("the port is free", TIMEOUT, bind);
            let any = Ipv4Addr::UNSPECIFIED;
            socket
                .join_multicast_v4(&GROUP, &any)
                .expect("there is a route");
            socket
        });
        let mut start = StartOptions {
            name: format!("alive{start}"),
            data: format!("alive{start}"),
            ..StartOptions::on(0)
        };
        start.cluster = "lab";
        let mut node = Node::spawn(&lab, 0, start);
        let deadline = Instant::now() + TIMEOUT;
        let is_received = std::iter::from_fn(|| receive(&socket, deadline))
            .any(|text| text.contains("NTS: ssdp:alive"));
        let after = node.age();
        assert!(is_received, "an alive within {TIMEOUT:?}");
        times.push(after);
        node.kill();
    }
    let (median, worst) = median_and_p99(times);
    println!("ssdp:alive heard {median:?} after exec (worst of 5 {worst:?}; goal {GOAL:?})");
    assert!(median <= GOAL * 5, "{median:?}");
}

#[test]
fn searches_are_answered_in_time() {
    const GOAL: Duration = Duration::from_millis(20);
    let lab = Lab::new(ROUNDEL, "cp-answers", 2);
    let _node = Node::start(&lab, 0);
    let address = lab.board(1).address();
    let socket = lab
        .board(1)
        .agent()
        .run(move || UdpSocket::bind((address, 0)));
    let socket = socket.expect("the address is there");
    let time_search = |to: Ipv4Addr, text: String, timeout| {
        // Discard late responses to earlier searches.
        while receive(&socket, Instant::now() + Duration::from_millis(5)).is_some() {}
        let start = Instant::now();
        socket
            .send_to(text.as_bytes(), (to, 1_900))
            .expect("there is a route");
        let answer = receive(&socket, start + timeout);
        let answer = answer.unwrap_or_else(|| panic!("no answer within {timeout:?} to {text}"));
        assert!(
            answer.contains("ST: urn:roundel-org:service:Bucket:1\r\n"),
            "{answer}"
        );
        start.elapsed()
    };
    let host = format!("{GROUP}:1900");
    let multicast = (0..5).map(|_| time_search(GROUP, search(&host, "MX: 1\r\n"), SECOND * 5));
    let (median, worst) = median_and_p99(multicast.collect());
    println!("an M-SEARCH with MX 1 answered after {median:?} (worst of 5 {worst:?}; goal 1 s)");
    assert!(worst <= SECOND * 5);
    let board = lab.board(0).address();
    let unicast =
        (0..20).map(|_| time_search(board, search(&format!("{board}:1900"), ""), SECOND * 5));
    let (median, worst) = median_and_p99(unicast.collect());
    println!("a unicast M-SEARCH answered after {median:?} (worst of 20 {worst:?}; goal {GOAL:?})");
    assert!(median <= GOAL * 5, "{median:?}");
}
