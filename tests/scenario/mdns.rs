//! The mDNS responder against malformed names, name conflicts, and queries that are too many or
//! come from another network.

use std::net::{IpAddr, SocketAddr};

use roundel_base::time::Time;
use roundel_proto::mdns::{Responder, Settings, Transmit};
use roundel_wire::mdns::{Data, DnsQuestion, Kind, Message, Record};

use crate::SECOND;

const LINK: u32 = 2;

struct Board {
    responder: Responder,
    now: Time,
}

impl Board {
    /// A board at 10.1.0.7/16 that has claimed its name.
    fn named(name: &str) -> Self {
        let (name, port, path) = (name.into(), 38_400, "/");
        let mut responder = Responder::new(Settings { name, port, path });
        let address = IpAddr::from([10, 1, 0, 7]);
        responder.handle_subnets([(LINK, vec![(address, 16)])].into());
        responder.handle_links(Time::ZERO, vec![(LINK, vec![address])]);
        let now = Time::ZERO;
        let mut board = Board { responder, now };
        board.settle();
        board
    }

    fn settle(&mut self) {
        while let Some(due) = self.responder.poll_timeout() {
            self.now = due;
            self.responder.handle_timeout(due);
        }
        while self.responder.poll_transmit().is_some() {}
    }

    fn receive(&mut self, from: &str, bytes: &[u8]) -> Vec<Transmit> {
        let from: SocketAddr = from.parse().unwrap();
        self.responder.handle_datagram(self.now, LINK, from, bytes);
        std::iter::from_fn(|| self.responder.poll_transmit()).collect()
    }
}

fn query(host: &str, kind: Kind, unicast: bool) -> Message {
    let name = vec![host.into(), "local".into()];
    let questions = vec![DnsQuestion {
        name,
        kind,
        unicast,
    }];
    Message {
        questions,
        ..Message::default()
    }
}

#[test]
fn a_query_with_any_bytes_in_a_label_is_answered() {
    let mut board = Board::named("heron");
    for byte in 0..=u8::MAX {
        for length in [1, 21, 22, 23, 63] {
            let mut bytes = query("heron", Kind::V4, false).emit();
            bytes[5] = 2;
            bytes.push(length);
            bytes.extend(vec![byte; length.into()]);
            bytes.extend([0, 0, 1, 0, 1]);
            board.now = board.now + SECOND;
            let replies = board.receive("10.1.0.50:40000", &bytes);
            assert_eq!(replies.len(), 1, "{length} times {byte}");
            assert_eq!(Message::parse(&replies[0].bytes).unwrap().answers.len(), 1);
        }
    }
}

#[test]
fn a_long_name_stays_a_valid_label_through_conflicts() {
    for length in 60..=63 {
        let mut board = Board::named(&"a".repeat(length));
        for number in 2..=12 {
            let claim = Record {
                name: vec![board.responder.host(), "local".into()],
                ttl: 120,
                unique: true,
                data: Data::Address([10, 1, 0, 9].into()),
            };
            let claim = Message {
                is_response: true,
                answers: vec![claim],
                ..Message::default()
            };
            // The first claim makes the board probe again, and the second answers its probe.
            board.receive("10.1.0.9:5353", &claim.emit());
            board.now = board.responder.poll_timeout().unwrap();
            board.responder.handle_timeout(board.now);
            board.receive("10.1.0.9:5353", &claim.emit());
            board.settle();
            let host = board.responder.host();
            assert!(
                host.len() <= 63 && host.ends_with(&format!("a-{number}")),
                "{host}"
            );
            let request = query(&host, Kind::V4, false).emit();
            assert_eq!(board.receive("10.1.0.50:5353", &request).len(), 1);
        }
    }
}

#[test]
fn no_mdns_reply_is_sent_to_an_address_off_the_link() {
    let mut board = Board::named("heron");
    let request = query("heron", Kind::V4, true).emit();
    for from in ["10.1.200.1:40000", "10.1.200.1:5353", "169.254.3.4:40000"] {
        assert_eq!(board.receive(from, &request)[0].to, from.parse().ok());
    }
    assert_eq!(board.receive("10.2.0.1:40000", &request), []);
    assert_eq!(board.receive("10.2.0.1:5353", &request)[0].to, None);
}

#[test]
fn mdns_replies_are_limited_per_source_and_in_total() {
    let mut board = Board::named("heron");
    let request = query("heron", Kind::V4, false).emit();
    for _ in 0..2 {
        let mut flood = |from: &dyn Fn(u16) -> String| -> usize {
            (0..1_000)
                .map(|n| board.receive(&from(n), &request).len())
                .sum()
        };
        assert_eq!(flood(&|n| format!("10.1.0.50:{}", 40_000 + n)), 32);
        assert_eq!(flood(&|n| format!("10.1.{}.1:40000", n % 256)), 256 - 32);
        assert_eq!(flood(&|n| format!("10.2.{}.1:5353", n % 256)), 1);
        board.now = board.now + SECOND;
    }
}

#[test]
fn a_repeated_question_is_answered_once() {
    let mut request = query("heron", Kind::Text, false);
    request.questions = vec![request.questions[0].clone(); 200];
    let replies = Board::named("heron").receive("10.1.0.50:5353", &request.emit());
    assert_eq!(Message::parse(&replies[0].bytes).unwrap().answers.len(), 1);
}
