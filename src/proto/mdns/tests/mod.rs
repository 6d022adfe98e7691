//! What a phone, a resolver of plain DNS and a device of the same name are told.

use super::*;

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

/// Runs until nothing is due; what was sent, and when that was.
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

fn ask(name: &str, kind: Kind) -> Message {
    Message {
        questions: vec![Asked {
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
fn a_name_is_asked_for_before_it_is_told_and_then_nothing_is_sent() {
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
fn a_phone_is_told_where_the_board_and_its_page_are() {
    let (mut responder, now) = settled();
    let address = |text: &str| Data::Address(text.parse().unwrap());
    let v4 = answers(&mut responder, now, &ask("Calm-Heron.local", Kind::V4));
    assert_eq!(v4, [address(OURS[0])]);
    let v6 = answers(&mut responder, now, &ask("calm-heron.local", Kind::V6));
    assert_eq!(v6, [address(OURS[1])]);
    assert_eq!(
        answers(&mut responder, now, &ask("other.local", Kind::V4)),
        []
    );
    let none = answers(&mut responder, now, &ask("calm-heron.local", Kind::Text));
    assert_eq!(none, [Data::Only(vec![Kind::V4, Kind::V6])]);
    responder.handle_datagram(
        now,
        2,
        phone(),
        &ask("_http._tcp.local", Kind::Pointer).emit(),
    );
    let (_, told) = sent(&mut responder).pop().unwrap();
    assert_eq!(told.answers.len(), 1);
    let has = |data: &Data| told.others.iter().any(|record| record.data == *data);
    assert!(has(&Data::Text("path=/presentation".into())), "{told:?}");
    let host = vec!["calm-heron".into(), "local".into()];
    assert!(has(&Data::Service { host, port: 38400 }));
}

#[test]
fn one_board_answers_for_the_ring() {
    let (mut responder, now) = settled();
    let ring = ask("roundel.local", Kind::V4);
    assert_eq!(answers(&mut responder, now, &ring), []);
    responder.handle_speaker(now, true);
    let (now, all) = settle(&mut responder, now);
    assert_eq!(all.len(), 2, "it says so by itself");
    assert_eq!(answers(&mut responder, now, &ring).len(), 1);
    responder.handle_speaker(now, false);
    assert_eq!(answers(&mut responder, now, &ring), []);
}

#[test]
fn what_the_asker_knows_is_not_told_again() {
    let (mut responder, now) = settled();
    let mut question = ask("calm-heron.local", Kind::V4);
    question.answers = responder.addresses_of(&local("calm-heron"), &ours()[..1], HOST_TTL);
    assert_eq!(answers(&mut responder, now, &question), []);
    question.answers[0].ttl = HOST_TTL / 2 - 1;
    assert_eq!(answers(&mut responder, now, &question).len(), 1);
}

#[test]
fn a_client_of_plain_dns_gets_an_answer_of_its_own() {
    let (mut responder, now) = settled();
    let question = Message {
        id: 77,
        ..ask("calm-heron.local", Kind::V4)
    };
    let from = "192.0.2.50:40000".parse().unwrap();
    responder.handle_datagram(now, 2, from, &question.emit());
    let (to, told) = sent(&mut responder).pop().unwrap();
    assert_eq!(
        (to, told.id, &told.questions),
        (Some(from), 77, &question.questions)
    );
    assert!(
        told.answers
            .iter()
            .all(|it| it.ttl <= LEGACY_TTL && !it.unique)
    );
}

#[test]
fn a_name_that_another_device_has_stays_with_it() {
    for late in [false, true] {
        let mut responder = responder();
        responder.handle_links(Time::ZERO, vec![(2, ours())]);
        let mut now = Time::ZERO;
        if late {
            (now, _) = settle(&mut responder, now);
        }
        let theirs = ["192.0.2.9".parse().unwrap()];
        let told = Message {
            is_response: true,
            answers: responder.addresses_of(&local("CALM-heron"), &theirs, HOST_TTL),
            ..Message::default()
        };
        responder.handle_datagram(now, 2, phone(), &told.emit());
        let (now, all) = settle(&mut responder, now);
        assert_eq!(responder.host(), "calm-heron-2", "{late}");
        assert!(!all.is_empty());
        assert_eq!(
            answers(&mut responder, now, &ask("calm-heron.local", Kind::V4)),
            []
        );
        assert_eq!(
            answers(&mut responder, now, &ask("calm-heron-2.local", Kind::V4)).len(),
            1
        );
    }
}

#[test]
fn names_are_taken_back_at_the_end() {
    let (mut responder, _) = settled();
    responder.handle_stop();
    let (_, told) = sent(&mut responder).pop().unwrap();
    assert!(told.answers.iter().all(|record| record.ttl == 0));
    assert_eq!(responder.poll_timeout(), None);
}
