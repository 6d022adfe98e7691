//! Tests of ZRE peers that communicate, and of peers that violate the protocol.

use super::*;

const SECOND: Duration = Duration::from_secs(1);

fn network(number: u8) -> Network {
    let settings = Settings {
        me: Uuid([number; 16]),
        name: format!("board{number}"),
        headers: vec![("X-ROUNDEL".into(), "1".into())],
        groups: vec!["boards".into()],
        port: 38_400,
        beacons: true,
    };
    Network::new(settings, Time::ZERO)
}

fn ip(number: u8) -> IpAddr {
    IpAddr::from([10, 0, 0, number])
}

/// Peers on one LAN, each at the address of its number.
struct Lan {
    now: Time,
    peers: Vec<Network>,
    events: Vec<(u8, Event)>,
    /// The messages sent, in order.
    sent: Vec<(u8, Message)>,
}

impl Lan {
    fn new(count: u8) -> Self {
        Lan {
            now: Time::ZERO,
            peers: (1..=count).map(network).collect(),
            events: Vec::new(),
            sent: Vec::new(),
        }
    }

    fn run(&mut self, time: Duration) {
        let end = self.now + time;
        loop {
            while self.settle() {}
            let due = self.peers.iter().filter_map(Network::poll_timeout).min();
            let Some(due) = due.filter(|due| *due <= end) else {
                break;
            };
            self.now = self.now.max(due);
            for peer in &mut self.peers {
                peer.handle_timeout(self.now);
            }
        }
        self.now = end;
    }

    fn settle(&mut self) -> bool {
        let mut moved = false;
        for from in 0..self.peers.len() {
            let number = from as u8 + 1;
            while let Some(event) = self.peers[from].poll_event() {
                self.events.push((number, event));
            }
            while let Some(output) = self.peers[from].poll_output() {
                moved = true;
                self.carry_out(number, output);
            }
        }
        moved
    }

    fn carry_out(&mut self, from: u8, output: Output) {
        let (now, me) = (self.now, Uuid([from; 16]));
        match output {
            Output::Beacon(beacon) => {
                for other in &mut self.peers {
                    other.handle_beacon(now, ip(from), &beacon.emit());
                }
            }
            Output::Dial(to, endpoint) => {
                let peer = &mut self.peers[usize::from(from) - 1];
                match endpoint.ip() == ip(to.0[0]) {
                    true => peer.handle_open(now, &to, ip(from)),
                    false => peer.handle_closed(now, &to),
                }
            }
            Output::Send(to, frames) => {
                self.sent.push((from, Message::read(&frames[0]).unwrap()));
                let other = &mut self.peers[usize::from(to.0[0]) - 1];
                other.handle_message(now, &me, ip(from), &frames);
            }
            Output::HangUp(_) => {}
        }
    }

    fn present(&self, number: u8) -> usize {
        self.peers[usize::from(number) - 1].peers().len()
    }
}

#[test]
fn peers_discover_each_other_and_exchange_messages() {
    let mut lan = Lan::new(3);
    lan.run(SECOND * 2);
    assert_eq!([1, 2, 3].map(|it| lan.present(it)), [2, 2, 2]);
    lan.events.clear();
    let content = vec![Bytes::from_static(b"hello")];
    assert!(lan.peers[0].whisper(lan.now, &Uuid([2; 16]), content.clone()));
    assert_eq!(lan.peers[2].shout(lan.now, "boards", &content), 2);
    assert_eq!(lan.peers[2].shout(lan.now, "others", &content), 0);
    lan.run(SECOND);
    let shout = |from: u8| Event::Shout(Uuid([from; 16]), "boards".into(), content.clone());
    let whisper = Event::Whisper(Uuid([1; 16]), content.clone());
    assert_eq!(lan.events, [(2, whisper), (1, shout(3)), (2, shout(3))]);
}

#[test]
fn silent_peers_are_pinged_and_then_removed() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 8);
    let pings = lan
        .sent
        .iter()
        .filter(|(_, it)| it.body == Body::Ping)
        .count();
    assert!((1..=4).contains(&pings), "{pings}");
    let mut alone = lan.peers.remove(0);
    for second in 0..40 {
        alone.handle_timeout(lan.now + SECOND * second);
    }
    assert!(alone.peers().is_empty());
}

#[test]
fn farewell_counts_only_from_the_peers_address() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 2);
    let bye = lan.peers[1].farewell().expect("it sends beacons").emit();
    lan.peers[0].handle_beacon(lan.now, ip(9), &bye);
    assert_eq!(lan.present(1), 1);
    lan.peers[0].handle_beacon(lan.now, ip(2), &bye);
    assert_eq!(lan.present(1), 0);
}

#[test]
fn sequence_gap_removes_the_peer_until_its_next_beacon() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 2);
    let skipped = Message {
        sequence: 900,
        body: Body::Whisper,
    };
    let frames = [skipped.emit(), Bytes::from_static(b"x")];
    lan.peers[0].handle_message(lan.now, &Uuid([2; 16]), ip(2), &frames);
    assert_eq!(lan.present(1), 0);
    lan.run(SECOND * 3);
    assert_eq!((lan.present(1), lan.present(2)), (1, 1));
}

#[test]
fn connection_is_reopened_before_sequence_numbers_wrap() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 2);
    let content = vec![Bytes::from_static(b"x")];
    for _ in 0..60_010u32 {
        assert!(lan.peers[0].whisper(lan.now, &Uuid([2; 16]), content.clone()));
        while lan.settle() {}
    }
    let numbers = lan.sent.iter().filter(|(from, _)| *from == 1);
    assert!(
        numbers
            .clone()
            .all(|(_, message)| message.sequence <= SEQUENCE_MAX)
    );
    let whispers = lan
        .events
        .iter()
        .filter(|(_, it)| matches!(it, Event::Whisper(..)));
    assert_eq!(whispers.count(), 60_010);
    assert!(follows(65_534, 0) && follows(65_534, 65_535) && follows(65_535, 0));
    assert!(!follows(5, 5) && !follows(5, 0));
}

#[test]
fn only_the_address_that_a_message_comes_from_is_dialled() {
    let mut board = network(1);
    let hello = Hello {
        endpoint: "tcp://203.0.113.9:80".into(),
        ..Hello::default()
    };
    let first = Message {
        sequence: 1,
        body: Body::Hello(hello),
    };
    let unknown = Uuid([7; 16]);
    board.handle_message(Time::ZERO, &unknown, ip(7), &[first.emit()]);
    let dialled = Output::Dial(unknown, SocketAddr::new(ip(7), 80));
    assert_eq!(board.poll_output(), Some(dialled));
}

#[test]
fn flood_of_beacons_is_bounded() {
    let mut board = network(1);
    for number in 0..5_000u16 {
        let mut id = [0; 16];
        id[..2].copy_from_slice(&number.to_be_bytes());
        let beacon = Beacon {
            peer: Uuid(id),
            port: 1,
        };
        board.handle_beacon(Time::ZERO, ip((number / 100) as u8), &beacon.emit());
    }
    assert_eq!(board.bytes_by_source(None).len(), 4, "one has a quarter");
    let mut dialled = 0;
    while let Some(output) = board.poll_output() {
        dialled += usize::from(matches!(output, Output::Dial(..)));
    }
    assert_eq!(dialled, limit::ZRE_DIALLED_MAX);
}

#[test]
fn refused_endpoint_is_not_redialled_during_backoff() {
    let mut board = network(1);
    let beacon = Beacon {
        peer: Uuid([7; 16]),
        port: 5,
    };
    let mut dials = |at: Time| {
        board.handle_beacon(at, ip(7), &beacon.emit());
        let dialled = matches!(board.poll_output(), Some(Output::Dial(..)));
        board.handle_closed(at, &beacon.peer);
        dialled
    };
    let seconds = [0, 1, 9, 12].map(|second| dials(Time::ZERO + SECOND * second));
    assert_eq!(seconds, [true, false, false, true]);
}

#[test]
fn restarted_peer_exits_and_enters_again() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 2);
    lan.events.clear();
    lan.peers[1] = network(2);
    lan.run(SECOND * 3);
    assert_eq!((lan.present(1), lan.present(2)), (1, 1));
    let other = Uuid([2; 16]);
    let exit = Event::Exit(other, "board2".into());
    assert_eq!(lan.events[..2], [(1, exit), (1, Event::Enter(other))]);
}

/// Sends a HELLO with a header of that size; returns whether the peer is present afterwards.
fn enters(board: &mut Network, (source, number): (u8, u8), header_bytes: usize) -> bool {
    let hello = Hello {
        endpoint: "tcp://x:80".into(),
        headers: vec![("X".into(), "x".repeat(header_bytes))],
        ..Hello::default()
    };
    let first = Message {
        sequence: 1,
        body: Body::Hello(hello),
    };
    let mut id = Uuid([source; 16]);
    id.0[0] = number;
    board.handle_message(Time::ZERO, &id, ip(source), &[first.emit()]);
    board.peer(&id).is_some()
}

#[test]
fn peer_table_is_bounded_and_evicts_from_the_largest_source() {
    let mut board = network(1);
    assert!(!enters(&mut board, (9, 0), HELLO_BYTES_MAX));
    let mut count = |source, bytes| {
        let entered = (0..100).filter(|number| enters(&mut board, (source, *number), bytes));
        entered.count()
    };
    assert_eq!(count(10, 16_000), 4);
    assert_eq!([11, 12, 13].map(|source| count(source, 0)), [64; 3]);
    assert!((20..60).all(|source| count(source, 0) > 0));
    let used = board.bytes_by_source(None);
    assert!(used.values().sum::<usize>() <= TABLE_BYTES_MAX);
}

#[test]
fn another_host_cannot_impersonate_a_peer() {
    let mut lan = Lan::new(2);
    lan.run(SECOND * 2);
    let (board, peer) = (&mut lan.peers[0], Uuid([2; 16]));
    let hello = Hello {
        endpoint: "tcp://x:80".into(),
        ..Hello::default()
    };
    for (sequence, body) in [(2, Body::Whisper), (1, Body::Hello(hello))] {
        let frames = [Message { sequence, body }.emit(), Bytes::from_static(b"x")];
        board.handle_message(lan.now, &peer, ip(9), &frames);
    }
    assert_eq!(
        (board.poll_event(), board.source(&peer)),
        (None, Some(ip(2)))
    );
}

fn hello_from(port: u16) -> [Bytes; 1] {
    let body = Body::Hello(Hello {
        endpoint: format!("tcp://x:{port}"),
        ..Hello::default()
    });
    [Message { sequence: 1, body }.emit()]
}

/// A board with one peer, at port 80 of host 7, and no pending output or event.
fn board_with_peer(peer: Uuid) -> Network {
    let mut board = network(1);
    board.handle_message(Time::ZERO, &peer, ip(7), &hello_from(80));
    board.handle_open(Time::ZERO, &peer, ip(1));
    board.outputs.clear();
    board.events.clear();
    board
}

#[test]
fn peer_that_restarts_on_the_same_port_is_dialled_at_once() {
    let (old, new, now) = (Uuid([7; 16]), Uuid([8; 16]), Time::ZERO + SECOND);
    let beacon = |peer| Beacon { peer, port: 80 }.emit();
    let dialled = Some(Output::Dial(new, SocketAddr::new(ip(7), 80)));

    let mut board = board_with_peer(old);
    board.handle_closed(now, &old);
    board.handle_beacon(now, ip(7), &beacon(new));
    assert_eq!(board.poll_output(), dialled, "by its beacon");

    // A late beacon of the crashed process leads to a refused connection.
    let mut board = board_with_peer(old);
    board.handle_closed(now, &old);
    board.handle_beacon(now, ip(7), &beacon(old));
    board.handle_closed(now, &old);
    board.outputs.clear();
    board.handle_message(now, &new, ip(7), &hello_from(80));
    assert_eq!(board.poll_output(), dialled, "by its HELLO");
    assert!(board.peer(&new).is_some());
}

#[test]
fn peer_whose_endpoint_is_taken_over_is_pinged() {
    let (old, new) = (Uuid([7; 16]), Uuid([8; 16]));
    for (port, is_pinged) in [(80, true), (81, false)] {
        let mut board = board_with_peer(old);
        board.handle_message(Time::ZERO + SECOND, &new, ip(7), &hello_from(port));
        let (sequence, body) = (2, Body::Ping);
        let ping = Output::Send(old, vec![Message { sequence, body }.emit()]);
        assert_eq!(board.outputs.contains(&ping), is_pinged);
    }
}

#[test]
fn unknown_and_malformed_messages_consume_a_sequence_number() {
    let peer = Uuid([7; 16]);
    let mut board = board_with_peer(peer);
    let elect = &b"\xaa\xa1\x08\x02\0\x02\x06boards\x02AB"[..];
    let leader = b"\xaa\xa1\x09\x02\0\x03\x06boards\x02AB";
    let cut_join = b"\xaa\xa1\x04\x02\0\x04\x06bo";
    let whisper = b"\xaa\xa1\x02\x02\0\x05";
    let content = Bytes::from_static(b"x");
    for first in [elect, leader, cut_join, whisper] {
        let frames = [Bytes::from_static(first), content.clone()];
        board.handle_message(Time::ZERO, &peer, ip(7), &frames);
    }
    assert_eq!(board.events, [Event::Whisper(peer, vec![content])]);
    assert_eq!((board.take_skipped(), board.take_skipped()), (3, 0));
}
