//! The message log: any device can write to any board, and every board that stays online has each
//! message exactly once.

use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::time::Duration;

use roundel_test_support::lab::node::{self, Node};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;

const PORT: u16 = 55_552;
const TIMEOUT: Duration = Duration::from_secs(20);

fn form_ring_with_log(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
    for board in 1..=boards {
        let path = lab.directory().join(format!("n{board}.toml"));
        std::fs::write(path, "[relay]\non = true\n").expect("the lab's directory is there");
    }
    ring::form(lab, 0..boards)
}

/// Sends `bytes` from host `from` to the log port of board `to`. Returns the reply, read until
/// there is one line per line sent, the connection closes, or a second passes in silence.
fn send_lines(lab: &Lab, from: usize, to: usize, bytes: &[u8]) -> String {
    let (at, bytes) = (lab.board(to).address(), bytes.to_vec());
    lab.board(from).agent().run(move || {
        let mut stream = TcpStream::connect(SocketAddr::from((at, PORT))).expect("it listens");
        stream
            .set_read_timeout(Some(Duration::from_secs(1)))
            .expect("a socket");
        stream.write_all(&bytes).expect("it takes them");
        let (mut reply, mut part) = (Vec::new(), [0; 256]);
        while let Ok(length @ 1..) = stream.read(&mut part) {
            reply.extend_from_slice(&part[..length]);
            if reply.iter().filter(|byte| **byte == b'\n').count()
                == bytes.iter().filter(|byte| **byte == b'\n').count()
            {
                break;
            }
        }
        String::from_utf8_lossy(&reply).into_owned()
    })
}

/// Returns how often each text occurs in the board's in-memory log.
fn counts(node: &Node) -> BTreeMap<String, usize> {
    let reply = node.call("get_messages", json!({"limit": 1000}));
    let reply = reply.unwrap_or_else(|error| panic!("{}: {error:?}", node.name));
    let mut counts = BTreeMap::new();
    for message in reply["messages"].as_array().expect("a list") {
        let text = message["text"].as_str().expect("a text").to_owned();
        *counts.entry(text).or_default() += 1;
    }
    counts
}

/// Waits until every board has each of `texts` exactly once.
fn wait_for_messages(nodes: &[&Node], texts: &[String]) {
    wait::until("every board has each message once", TIMEOUT, || {
        for node in nodes {
            let counts = counts(node);
            let wrong = texts.iter().find(|text| counts.get(*text) != Some(&1));
            if let Some(text) = wrong {
                let count = counts.get(text).copied().unwrap_or_default();
                return Err(format!("{} has {text:?} {count} times", node.name));
            }
        }
        Ok(())
    });
}

#[test]
fn five_boards_log_each_message_once_despite_a_crash() {
    let lab = Lab::new(ROUNDEL, "relay", 5);
    let mut nodes = form_ring_with_log(&lab, 5);
    let mut texts = Vec::new();
    for number in 0..40 {
        if number == 20 {
            nodes[2].kill();
        }
        let to = [0, 1, 3, 4][number % 4];
        let text = format!("message {number} of {to}");
        let reply = send_lines(&lab, (to + 1) % 2, to, format!("{text}\r\n").as_bytes());
        assert_eq!(reply, "ok\r\n");
        texts.push(text);
    }
    let left: Vec<&Node> = [0, 1, 3, 4].map(|at| &nodes[at]).into_iter().collect();
    wait_for_messages(&left, &texts);
    // The files are written within five seconds.
    wait::until("the files have it", TIMEOUT, || {
        for node in &left {
            let path = lab
                .directory()
                .join(format!("data{}/access.log", node.index() + 1));
            let log = std::fs::read_to_string(&path).unwrap_or_default();
            let mut counts = texts
                .iter()
                .map(|text| log.matches(&format!(" {text}\n")).count());
            if !counts.all(|count| count == 1) {
                return Err(format!("{}: {} lines", path.display(), log.lines().count()));
            }
            assert!(
                log.lines()
                    .all(|line| line.starts_with("20") && &line[10..11] == " ")
            );
        }
        Ok(())
    });
}

#[test]
fn clients_are_acknowledged_and_invalid_lines_go_to_error_log() {
    let lab = Lab::new(ROUNDEL, "relay-client", 2);
    let nodes = form_ring_with_log(&lab, 1);
    let reply = send_lines(
        &lab,
        1,
        0,
        b"Hello\r\nkeepalive\nMSG one\nsecond \x1b[2J\r\nquit\r\n",
    );
    assert_eq!(reply, "ok\r\nack\r\nok\r\nok\r\nok\r\n");
    assert_eq!(send_lines(&lab, 1, 0, &[b'x'; 600]), "");
    assert_eq!(send_lines(&lab, 1, 0, b"\xff\xfe\r\n"), "");
    wait_for_messages(&[&nodes[0]], &["one".into(), "second \\u{1b}[2J".into()]);
    let path = lab.directory().join("data1/error.log");
    wait::until("wrong lines are written down", TIMEOUT, || {
        let log = std::fs::read_to_string(&path).unwrap_or_default();
        let sender = lab.board(1).address().to_string();
        let has = |what: &str| {
            log.lines()
                .any(|it| it.contains(&sender) && it.contains(what))
        };
        if has("too long") && has("not UTF-8") {
            Ok(())
        } else {
            Err(log)
        }
    });
    // Administrative calls are logged too.
    let refused = nodes[0].call("remove_node", json!({"node": nodes[0].id}));
    assert!(refused.is_err());
    let audited = counts(&nodes[0]);
    assert!(
        audited
            .keys()
            .any(|it| it.starts_with("remove_node by a process on this board")),
        "{audited:?}"
    );
    let after: Value = nodes[0]
        .call("get_messages", json!({"after": 1, "limit": 1}))
        .unwrap();
    assert_eq!(after["messages"][0]["number"], 2);
}

/// Reads one line from a daemon's connection.
fn line(reader: &mut impl BufRead) -> String {
    let mut line = String::new();
    reader.read_line(&mut line).expect("a line comes in time");
    line
}

#[test]
fn third_party_daemons_exchange_messages_with_boards() {
    let lab = Lab::new(ROUNDEL, "relay-daemon", 3);
    let daemon = lab.board(1).address();
    let settings = format!("[relay]\non = true\npeers = [\"{daemon}\"]\n");
    std::fs::write(lab.directory().join("n1.toml"), settings).expect("the lab's directory");
    let listener = lab
        .board(1)
        .agent()
        .run(|| TcpListener::bind("0.0.0.0:55551"));
    let listener = listener.expect("the port is free");
    let nodes = ring::form(&lab, 0..1);
    let (stream, _) = listener.accept().expect("the board connects");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
    let mut from_board = BufReader::new(stream);
    assert_eq!(line(&mut from_board), "HELLO\r\n");

    assert_eq!(send_lines(&lab, 2, 0, b"for everybody\r\n"), "ok\r\n");
    assert_eq!(line(&mut from_board), "0for everybody\r\n");

    let send_as_daemon = |from: usize, bytes: &'static [u8]| {
        let to = SocketAddr::from((lab.board(0).address(), 55_551));
        lab.board(from).agent().run(move || {
            let mut stream = TcpStream::connect(to).expect("it listens");
            stream.set_read_timeout(Some(TIMEOUT)).expect("a socket");
            stream.write_all(bytes).expect("it takes them");
            let mut answer = String::new();
            // The board may reset the connection of a host that is not a configured daemon.
            let _ = BufReader::new(stream).read_line(&mut answer);
            answer
        })
    };
    assert_eq!(send_as_daemon(1, b"2from the daemon\r\n"), "ok\r\n");
    assert_eq!(send_as_daemon(2, b"2from a stranger\r\n"), "");
    wait_for_messages(
        &[&nodes[0]],
        &["for everybody".into(), "from the daemon".into()],
    );
    assert!(!counts(&nodes[0]).contains_key("from a stranger"));
    // The daemon's own message is not echoed to it: the next line is the next message.
    assert_eq!(send_lines(&lab, 2, 0, b"the next\r\n"), "ok\r\n");
    assert_eq!(line(&mut from_board), "0the next\r\n");
}

#[test]
fn relay_send_rotates_through_boards_and_relay_log_shows_messages() {
    let lab = Lab::new(ROUNDEL, "relay-verb", 3);
    let nodes = form_ring_with_log(&lab, 3);
    let program = node::binary(ROUNDEL);
    let at = nodes[0].endpoint().to_string();
    let run = |arguments: &[&str]| {
        let all = [&["relay"], arguments, &["--node", &at]].concat();
        lab.board(0).output(&program, &all)
    };
    let sent = run(&["send", "-r", "-i", "0.1", "-n", "3"]);
    let texts: Vec<String> = sent
        .lines()
        .map(|line| line.split_once(": ").expect("HOST: TEXT").1.to_owned())
        .collect();
    let hosts = |board: usize| sent.contains(&format!("{}: ", lab.board(board).address()));
    assert!(texts.len() == 3 && (0..3).all(hosts), "{sent}");
    assert!(
        texts.iter().all(|text| (32..=60).contains(&text.len())),
        "{sent}"
    );
    let to = lab.board(2).address().to_string();
    let one = run(&["send", "just this", "-s", &to]);
    assert_eq!(one, format!("{to}: just this\n"));
    let all: Vec<String> = texts.into_iter().chain(["just this".to_owned()]).collect();
    wait_for_messages(&nodes.iter().collect::<Vec<_>>(), &all);
    let shown = run(&["log"]);
    assert!(
        all.iter()
            .all(|text| shown.matches(text.as_str()).count() == 1),
        "{shown}"
    );
    assert!(run(&["log", "-n", "1"]).lines().count() == 1);
}
