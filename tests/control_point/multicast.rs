//! One datagram to a cluster's multicast group queries all its boards (`httpmu = true`).

use std::net::{SocketAddr, UdpSocket};
use std::time::{Duration, Instant};

use roundel::runtime::httpmu::group;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Board, Lab};

use crate::ROUNDEL;

/// How long to collect responses. Boards respond within a second, but a busy machine is slower.
const RESPONSE_WINDOW: Duration = Duration::from_secs(6);

/// Sends a request to the multicast group of the lab's cluster. Returns each response with its
/// sender.
fn multicast_request(board: &Board, body: String) -> Vec<(SocketAddr, String)> {
    let address = board.address();
    board.agent().run(move || {
        let group = group(&"lab".parse().expect("a name"));
        let socket = UdpSocket::bind((address, 0)).expect("the address is there");
        let head = format!(
            "POST /rpc HTTP/1.1\r\nHost: {group}:38400\r\nMX: 1\r\n\
             Content-Type: application/json\r\nContent-Length: {}\r\n\r\n",
            body.len()
        );
        socket
            .send_to((head + &body).as_bytes(), (group, 38_400))
            .expect("there is a route");
        let until = Instant::now() + RESPONSE_WINDOW;
        let mut answers = Vec::new();
        let mut buffer = [0; 2_048];
        while let Some(left) = until.checked_duration_since(Instant::now()) {
            let wait = Some(left.max(Duration::from_millis(1)));
            socket.set_read_timeout(wait).expect("it is no zero");
            if let Ok((length, from)) = socket.recv_from(&mut buffer) {
                let text = String::from_utf8_lossy(&buffer[..length]).into_owned();
                answers.push((from, text));
            }
        }
        answers
    })
}

#[test]
fn multicast_read_is_answered_by_enabled_boards_and_write_by_none() {
    let lab = Lab::new(ROUNDEL, "cp-question", 4);
    for name in ["n1", "n2"] {
        let path = lab.directory().join(format!("{name}.toml"));
        std::fs::write(path, "httpmu = true\n").expect("the lab's directory is there");
    }
    // The third board does not have `httpmu` enabled.
    let nodes: Vec<Node> = (0..3).map(|board| Node::start(&lab, board)).collect();
    let read = r#"{"jsonrpc":"2.0","id":7,"method":"get_node_state"}"#;
    let mut answers = multicast_request(lab.board(3), read.to_owned());
    answers.sort();
    let from: Vec<SocketAddr> = answers.iter().map(|(from, _)| *from).collect();
    assert_eq!(
        from,
        [nodes[0].endpoint(), nodes[1].endpoint()],
        "{answers:?}"
    );
    for (_, answer) in answers {
        assert!(
            answer.starts_with("HTTP/1.1 200 ") && answer.contains("\"id\":7"),
            "{answer}"
        );
    }
    let command = r#"{"jsonrpc":"2.0","id":8,"method":"put","params":{"key":"a","value":1}}"#;
    assert_eq!(multicast_request(lab.board(3), command.to_owned()), []);
    let got = nodes[0].call("get", serde_json::json!({"key": "a"}));
    assert!(got.is_err(), "{got:?}");
}
