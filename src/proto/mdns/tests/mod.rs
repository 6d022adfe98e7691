//! Tests of the content and timing of replies to a phone and to a legacy DNS resolver.

mod conflict;

use roundel_wire::mdns::{Data, DnsQuestion, Kind};

use super::query::LEGACY_TTL;
use super::record::{HOST_TTL, addresses};
use super::*;

const SECOND: Duration = Duration::from_secs(1);

const OURS: [&str; 2] = ["192.0.2.7", "fe80::7"];

fn ours() -> Vec<IpAddr> {
    OURS.map(|text| text.parse().unwrap()).to_vec()
}

fn phone() -> SocketAddr {
    "192.0.2.50:5353".parse().unwrap()
}

fn responder() -> Responder {
    Responder::new(Settings {
        name: "calm-heron".into(),
        port: 38400,
        path: "/presentation",
    })
}

fn sent(responder: &mut Responder) -> Vec<(Option<SocketAddr>, Message)> {
    let all = std::iter::from_fn(|| responder.poll_transmit());
    all.map(|it| (it.to, Message::parse(&it.bytes).unwrap()))
        .collect()
}

/// Runs until nothing is due. Returns the final time and the packets sent.
fn settle(responder: &mut Responder, mut now: Time) -> (Time, Vec<(Option<SocketAddr>, Message)>) {
    let mut all = sent(responder);
    while let Some(due) = responder.poll_timeout() {
        now = due;
        responder.handle_timeout(now);
        all.extend(sent(responder));
    }
    (now, all)
}

fn settled() -> (Responder, Time) {
    let mut responder = responder();
    responder.handle_links(Time::ZERO, vec![(2, ours())]);
    let (now, _) = settle(&mut responder, Time::ZERO);
    (responder, now)
}

fn query(name: &str, kind: Kind) -> Message {
    Message {
        questions: vec![DnsQuestion {
            name: name.split('.').map(str::to_owned).collect(),
            kind,
            unicast: false,
        }],
        ..Message::default()
    }
}

fn answers(responder: &mut Responder, now: Time, question: &Message) -> Vec<Data> {
    responder.handle_datagram(now, 2, phone(), &question.emit());
    let all = sent(responder).into_iter().flat_map(|(_, it)| it.answers);
    all.map(|record| record.data).collect()
}

#[test]
fn probes_then_announces_then_stays_quiet() {
    let mut responder = responder();
    assert_eq!(responder.poll_timeout(), None);
    responder.handle_links(Time::ZERO, vec![(2, ours())]);
    let (_, all) = settle(&mut responder, Time::ZERO);
    let is_response: Vec<bool> = all.iter().map(|(_, it)| it.is_response).collect();
    assert_eq!(is_response, [false, false, false, true, true]);
    assert!(all.iter().all(|(to, _)| to.is_none()));
    assert_eq!(responder.poll_timeout(), None);
}

#[test]
fn host_and_service_queries_are_answered() {
    let (mut responder, now) = settled();
    let address = |text: &str| Data::Address(text.parse().unwrap());
    let v4 = answers(&mut responder, now, &query("Calm-Heron.local", Kind::V4));
    assert_eq!(v4, [address(OURS[0])]);
    let now = now + SECOND;
    let v6 = answers(&mut responder, now, &query("calm-heron.local", Kind::V6));
    assert_eq!(v6, [address(OURS[1])]);
    assert_eq!(
        answers(&mut responder, now, &query("other.local", Kind::V4)),
        []
    );
    let none = answers(&mut responder, now, &query("calm-heron.local", Kind::Text));
    assert_eq!(none, [Data::Only(vec![Kind::V4, Kind::V6])]);
    let browse = query("_http._tcp.local", Kind::Pointer).emit();
    responder.handle_datagram(now + SECOND, 2, phone(), &browse);
    let (_, reply) = settle(&mut responder, now).1.pop().unwrap();
    assert_eq!(reply.answers.len(), 1);
    let has = |data: &Data| reply.others.iter().any(|record| record.data == *data);
    assert!(has(&Data::Text("path=/presentation".into())), "{reply:?}");
    let host = vec!["calm-heron".into(), "local".into()];
    assert!(has(&Data::Service { host, port: 38400 }));
    assert!(has(&address(OURS[0])) && has(&address(OURS[1])));
}

#[test]
fn one_board_answers_for_the_ring() {
    let (mut responder, now) = settled();
    let ring = query("roundel.local", Kind::V4);
    assert_eq!(answers(&mut responder, now, &ring), []);
    responder.handle_speaker(now, true);
    let (now, all) = settle(&mut responder, now);
    assert_eq!(all.len(), 2, "it says so by itself");
    assert_eq!(answers(&mut responder, now, &ring).len(), 1);
    responder.handle_speaker(now, false);
    assert_eq!(answers(&mut responder, now, &ring), []);
}

#[test]
fn board_that_answers_for_the_ring_announces_its_drive() {
    let (mut responder, now) = settled();
    let kinds = ["_webdav._tcp.local", "_webdavs._tcp.local"].map(|it| query(it, Kind::Any));
    let ask = |responder: &mut Responder, now: Time, question: &Message| {
        let from = "192.0.2.50:40000".parse().unwrap();
        responder.handle_datagram(now, 2, from, &question.emit());
        sent(responder).len()
    };
    assert_eq!(ask(&mut responder, now, &kinds[0]), 0);
    responder.handle_speaker(now, true);
    let (now, all) = settle(&mut responder, now);
    let (announced, host) = (&all[0].1.answers, local(&["roundel"]));
    assert!(announced.iter().all(|it| it.name != host || it.ttl == 10));
    for data in [
        Data::Service { host, port: 38400 },
        Data::Text("path=/dav/".into()),
    ] {
        assert!(announced.iter().any(|it| it.data == data), "{data:?}");
    }
    assert_eq!(
        kinds.each_ref().map(|it| ask(&mut responder, now, it)),
        [1, 0]
    );
    responder.handle_privacy(now, true);
    let (now, all) = settle(&mut responder, now);
    assert!(all[0].1.answers.iter().all(|it| it.ttl == 0));
    assert_eq!(
        kinds.each_ref().map(|it| ask(&mut responder, now, it)),
        [0, 1]
    );
}

#[test]
fn known_answers_are_suppressed() {
    let (mut responder, now) = settled();
    let mut question = query("calm-heron.local", Kind::V4);
    question.answers = addresses(&local(&["calm-heron"]), &ours()[..1]);
    assert_eq!(answers(&mut responder, now, &question), []);
    question.answers[0].ttl = HOST_TTL / 2 - 1;
    assert_eq!(answers(&mut responder, now, &question).len(), 1);
}

#[test]
fn legacy_dns_client_gets_a_unicast_reply() {
    let (mut responder, now) = settled();
    let question = Message {
        id: 77,
        ..query("calm-heron.local", Kind::V4)
    };
    let from = "192.0.2.50:40000".parse().unwrap();
    responder.handle_datagram(now, 2, from, &question.emit());
    let (to, reply) = sent(&mut responder).pop().unwrap();
    assert_eq!(
        (to, reply.id, &reply.questions),
        (Some(from), 77, &question.questions)
    );
    assert!(
        reply
            .answers
            .iter()
            .all(|it| it.ttl <= LEGACY_TTL && !it.unique)
    );
}

#[test]
fn missing_type_is_denied_only_for_unique_names() {
    const HTTPS: Kind = Kind::Other(65);
    let (host, page) = ([Kind::V4, Kind::V6], [Kind::Service, Kind::Text]);
    for (name, kind, expected) in [
        ("calm-heron.local", HTTPS, Some(host)),
        ("calm-heron.local", Kind::Other(65_280), Some(host)),
        ("calm-heron._http._tcp.local", Kind::V4, Some(page)),
        ("_http._tcp.local", HTTPS, None),
        ("other.local", HTTPS, None),
    ] {
        let (mut responder, now) = settled();
        let expected = Vec::from_iter(expected.map(|kinds| Data::Only(kinds.to_vec())));
        assert_eq!(answers(&mut responder, now, &query(name, kind)), expected);
        assert_eq!(responder.poll_timeout(), None);
    }
}

#[test]
fn an_address_comes_with_a_denial_of_the_missing_family() {
    let mut responder = responder();
    responder.handle_links(Time::ZERO, vec![(2, ours()[..1].to_vec())]);
    let (now, _) = settle(&mut responder, Time::ZERO);
    responder.handle_datagram(now, 2, phone(), &query("calm-heron.local", Kind::V4).emit());
    let (_, reply) = sent(&mut responder).pop().unwrap();
    assert_eq!(reply.others[0].data, Data::Only(vec![Kind::V4]));
}

#[test]
fn a_shared_record_is_sent_once_after_a_random_delay() {
    let (mut responder, mut now) = settled();
    let mut delays = std::collections::BTreeSet::new();
    for _ in 0..50 {
        for _ in 0..3 {
            let browse = query("_http._tcp.local", Kind::Pointer);
            assert_eq!(answers(&mut responder, now, &browse), []);
        }
        let (at, all) = settle(&mut responder, now);
        assert_eq!(all.len(), 1);
        delays.insert(at.since(now).as_millis());
        now = at + SECOND;
    }
    assert!(delays.len() > 10 && delays.iter().all(|ms| (20..=120).contains(ms)));
}

#[test]
fn a_truncated_query_waits_for_the_rest_of_its_known_answers() {
    const TRUNCATED: u8 = 2;
    for (sender, replies) in [("192.0.2.50:5353", 0), ("192.0.2.51:5353", 1)] {
        let (mut responder, now) = settled();
        let mut first = query("_http._tcp.local", Kind::Pointer).emit();
        first[2] |= TRUNCATED;
        responder.handle_datagram(now, 2, phone(), &first);
        let delay = responder.poll_timeout().unwrap().since(now);
        assert!((400..=500).contains(&delay.as_millis()));
        let rest = Message {
            answers: responder.names.service_records(),
            ..Message::default()
        };
        responder.handle_datagram(now, 2, sender.parse().unwrap(), &rest.emit());
        assert_eq!(settle(&mut responder, now).1.len(), replies);
    }
}

#[test]
fn a_record_is_multicast_once_a_second_and_a_defence_is_delayed_not_dropped() {
    let (mut responder, now) = settled();
    let mut question = query("calm-heron.local", Kind::Any);
    assert_eq!(answers(&mut responder, now, &question).len(), 2);
    let soon = now + Duration::from_millis(100);
    assert_eq!(answers(&mut responder, soon, &question), []);
    assert_eq!(responder.poll_timeout(), None);
    question.questions[0].unicast = true;
    question.others = addresses(&local(&["calm-heron"]), &[phone().ip()]);
    assert_eq!(answers(&mut responder, soon, &question), []);
    let (at, all) = settle(&mut responder, soon);
    assert_eq!(at.since(now), Duration::from_millis(250));
    assert_eq!((all.len(), all[0].0), (1, None), "by multicast");
}

#[test]
fn a_direct_query_is_answered_directly_and_only_on_the_link() {
    let (mut responder, now) = settled();
    let question = query("calm-heron.local", Kind::V4).emit();
    for (from, is_answered) in [
        ("192.0.2.50:5353", true),
        ("192.0.2.50:40000", true),
        ("198.51.100.1:5353", false),
        ("198.51.100.1:40000", false),
    ] {
        let from = from.parse().unwrap();
        responder.handle_unicast(now, 2, from, &question);
        let receivers = Vec::from_iter(sent(&mut responder).into_iter().map(|(to, _)| to));
        assert_eq!(receivers, Vec::from_iter(is_answered.then_some(Some(from))));
    }
}

#[test]
fn a_program_on_the_boards_own_machine_is_answered_by_multicast() {
    for unicast in [false, true] {
        let (mut responder, now) = settled();
        let mut question = query("calm-heron.local", Kind::V4);
        question.questions[0].unicast = unicast;
        responder.handle_datagram(now, 2, (ours()[0], PORT).into(), &question.emit());
        let (to, reply) = sent(&mut responder).pop().unwrap();
        assert_eq!((to, reply.answers.len()), (None, 1));
    }
}

#[test]
fn stop_sends_goodbyes() {
    let (mut responder, _) = settled();
    responder.handle_stop();
    let (_, reply) = sent(&mut responder).pop().unwrap();
    assert!(reply.answers.iter().all(|record| record.ttl == 0));
    assert_eq!(responder.poll_timeout(), None);
}
