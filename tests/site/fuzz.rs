//! Runs the fuzz targets of sites on valid, mutated and random inputs, without instrumentation.
//!
//! The valid inputs are also the seeds in `tests/corpus`. `ROUNDEL_RENEW=1` writes them there.

use std::panic::catch_unwind;
use std::path::Path;

use bytes::Bytes;

use crate::target::{self, call, hello, read};
use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::site::{CopyProblem, CopyStatus, Share, SiteName};
use roundel_site::wire::{
    Address, Chunk, Comparison, Description, Greeting, Head, Hello, Invitation, Message, Origin,
    Refusal, Request,
};
use roundel_wire::frame::HEADER_BYTES;

pub type Inputs = Vec<(&'static str, Vec<u8>)>;

/// Returns a message's type and payload.
fn unframed(message: &Message) -> Vec<u8> {
    let frame = message.encode();
    [&frame[1..2], &frame[HEADER_BYTES..]].concat()
}

fn messages() -> Inputs {
    let (share, id) = (Share::parse("photos").unwrap(), Id::of(b"a"));
    let status = CopyStatus {
        problem: Some(CopyProblem::Object("a".into())),
        ..CopyStatus::default()
    };
    let hello = Hello {
        shares: vec![share.clone(), Share::Keys("lamp/".into())],
        copies: vec![(share.clone(), status)],
        ..hello(256)
    };
    let compare = Request::Compare {
        origin: Origin::Old(share),
        after: Some("a".into()),
        until: None,
        digest: id,
    };
    let (secret, boards, bytes) = ([7; 16], vec![id], Bytes::from("content"));
    let messages = [
        ("hello", Message::Hello(Box::new(hello))),
        ("join", Message::Greeting(Greeting::Join { secret, boards })),
        ("call", Message::Request(1, call(9))),
        ("compare", Message::Request(2, compare)),
        ("read", Message::Request(3, read(9))),
        ("shout", Message::Shout("lamps".into(), bytes.clone())),
        (
            "piece",
            Message::Piece {
                number: 1,
                is_last: true,
                bytes,
            },
        ),
        (
            "failed",
            Message::Failed(2, Refusal::Unavailable("offline".into())),
        ),
        ("called", Message::Called(id)),
    ];
    messages
        .iter()
        .map(|(name, it)| (*name, unframed(it)))
        .collect()
}

fn message_inputs() -> Inputs {
    let head = |key: &str| Head {
        key: key.into(),
        size: 7,
        etag: "e".into(),
        time_ms: 1,
        metadata_bytes: 22,
    };
    let comparison = Comparison {
        now_ms: 2,
        heads: Some(vec![head(".."), head("a/ä")]),
        has_more: false,
        ..Comparison::default()
    };
    let description = Some(Description {
        size: 6 << 20,
        etag: "e-2".into(),
        time_ms: 1,
        metadata: vec![("content-type".into(), "text/plain".into())],
        checksum: None,
        parts: vec![5 << 20, 1 << 20],
    });
    let invitation = Invitation {
        secret: [7; 16],
        name: SiteName::new("home").unwrap(),
        boards: vec![Id::of(b"a")],
        addresses: vec![Address::parse("home.example.net", 38_480).unwrap()],
        ticket: Some(Id::of(b"b")),
    };
    let bytes = Bytes::from("content");
    let others = [
        (
            "frames",
            [Message::Ping.encode(), Message::Pong.encode()].concat(),
        ),
        ("comparison", comparison.encode().into()),
        ("chunk", Chunk { description, bytes }.encode().into()),
        ("invitation", invitation.to_text().into()),
        ("invitation_fields", postcard::to_vec(&invitation).unwrap()),
        ("address", b"[2001:db8::1]:38480".into()),
    ];
    messages().into_iter().chain(others).collect()
}

/// Returns lists of steps. The actions are those of `Driver::step`.
fn link_inputs() -> Inputs {
    let steps = |steps: &[[u8; 3]]| -> Vec<u8> {
        let all = [[2, 5, 0]].iter().chain(steps);
        all.flat_map(|[action, a, b]| [*action, 2, *a, *b])
            .collect()
    };
    let asking = [[6, 0, 9], [7, 0, 60], [10, 9, 0]];
    let answered = [&asking[..], &[[5, 2, 51], [5, 1, 20], [5, 2, 30]]].concat();
    let serving = [
        [4, 1, 70],
        [4, 2, 9],
        [3, 3, 9],
        [8, 0, 70],
        [8, 0, 1],
        [9, 0, 9],
    ];
    let paced = [
        [10, 9, 0],
        [11, 30, 0],
        [8, 0, 9],
        [10, 9, 0],
        [11, 255, 0],
        [10, 9, 0],
    ];
    let mut framed = steps(&asking);
    for (_, message) in messages().into_iter().filter(|it| it.0 != "join") {
        framed.extend([1, message.len() as u8].into_iter().chain(message));
    }
    vec![
        ("asking", steps(&answered)),
        ("serving", steps(&[serving, paced].concat())),
        ("messages", framed),
    ]
}

/// Returns steps that fill every buffer of a link at once.
fn congestion() -> Vec<u8> {
    let mut steps = vec![
        [2, 15, 0],
        [6, 0, 0],
        [7, 0, 255],
        [10, 9, 0],
        [5, 1, 255],
        [5, 2, 201],
    ];
    steps.extend((0..16).flat_map(|number| [[4, number, 255], [8, 0, 200]]));
    steps.extend((16..64).flat_map(|number| [[3, number, 0], [8, 0, 255], [9, 0, 60]]));
    steps.extend([[6, 0, 255]; 4]);
    steps
        .iter()
        .flat_map(|[action, a, b]| [*action, 2, *a, *b])
        .collect()
}

/// Changes a byte, or replaces a few bytes with a part of `other`.
fn mutate(input: &mut Vec<u8>, other: &[u8], rng: &mut Rng) {
    let at = rng.random_range(0..=input.len());
    match (rng.random_range(0..4), input.get_mut(at)) {
        (0, Some(byte)) => *byte = rng.random(),
        (1, Some(byte)) => *byte ^= 1 << rng.random_range(0..8),
        _ => {
            let removed = at..input.len().min(at + rng.random_range(0..5));
            let inserted = other.iter().skip(rng.random_range(0..other.len()));
            input.splice(removed, inserted.take(rng.random_range(0..25)).copied());
        }
    }
}

pub fn run(name: &str, target: fn(&[u8]), inputs: &Inputs, rounds: usize) {
    let corpus = Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/corpus");
    for (file, input) in inputs {
        let path = corpus.join(name).join(file);
        if std::env::var_os("ROUNDEL_RENEW").is_some() {
            std::fs::create_dir_all(corpus.join(name)).unwrap();
            std::fs::write(&path, input).unwrap();
        }
        let is_current = std::fs::read(&path).is_ok_and(|stored| stored == *input);
        assert!(
            is_current,
            "{name}/{file} is outdated; run this test with ROUNDEL_RENEW=1"
        );
        target(input);
    }
    let (mut rng, is_long) = (
        seeded([1; 32], 0),
        std::env::var_os("ROUNDEL_LONG").is_some(),
    );
    for round in 0..rounds * if is_long { 20 } else { 1 } {
        let pick = |rng: &mut Rng| &inputs[rng.random_range(0..inputs.len())].1;
        let mut input = pick(&mut rng).clone();
        for _ in 0..rng.random_range(1..4) {
            mutate(&mut input, pick(&mut rng), &mut rng);
        }
        if round.is_multiple_of(8) {
            input.truncate(rng.random_range(0..=input.len()));
            input.extend((0..rng.random_range(0..200)).map(|_| rng.random::<u8>()));
        }
        let result = catch_unwind(|| target(&input));
        assert!(result.is_ok(), "{name} fails on {}", input.escape_ascii());
    }
}

#[test]
fn messages_survive_mutated_and_random_input() {
    run("site_message", target::message, &message_inputs(), 50_000);
}

#[test]
fn link_survives_mutated_and_random_input() {
    run("site_link", target::link, &link_inputs(), 4_000);
}

#[test]
fn congested_link_stays_within_its_memory() {
    let inputs = vec![("congestion", congestion())];
    run("site_link", target::link, &inputs, 40);
}
