//! Tests of a link against an honest and a lying other side.

use std::time::Duration;

use bytes::{Bytes, BytesMut};

use crate::target::{BUFFERED_BYTES_MAX, call, hello, read};
use roundel_base::id::Id;
use roundel_base::limit::MESSAGE_BYTES_MAX;
use roundel_base::object::BLOCK_BYTES;
use roundel_base::time::Time;
use roundel_site::machine::link::{BULK_REQUESTS_MAX, CALLS_MAX, Event, Link, LinkError};
use roundel_site::wire::{
    Greeting, Hello, Message, MessageError, PIECE_BYTES_MAX, Refusal, Verdict,
};
use roundel_wire::frame::Frame;

const START: Time = Time(1_000_000_000);

fn after(seconds: u64) -> Time {
    START + Duration::from_secs(seconds)
}

fn zeros(bytes: usize) -> Bytes {
    vec![0; bytes].into()
}

fn piece(number: u32, is_last: bool, bytes: usize) -> Message {
    let bytes = zeros(bytes);
    Message::Piece {
        number,
        is_last,
        bytes,
    }
}

fn receive(link: &mut Link, message: Message) -> Result<(), LinkError> {
    link.handle_bytes(START, &message.encode())
}

/// Returns the messages that a link sends now.
fn sent(link: &mut Link, now: Time) -> Vec<Message> {
    let frames = std::iter::from_fn(|| link.poll_transmit(now));
    let decode = |frame: Bytes| {
        Message::take(&mut BytesMut::from(&frame[..]))
            .unwrap()
            .unwrap()
    };
    frames.map(decode).collect()
}

fn events(link: &mut Link) -> Vec<Event> {
    std::iter::from_fn(|| link.poll_event()).collect()
}

/// Returns a link that has exchanged hellos.
fn linked(has_dialled: bool, own_kib: u32, their_kib: u32) -> Link {
    let mut link = Link::new(START, has_dialled, hello(own_kib));
    receive(&mut link, Message::Hello(Box::new(hello(their_kib)))).unwrap();
    assert_eq!(
        sent(&mut link, START),
        [Message::Hello(Box::new(hello(own_kib)))]
    );
    assert_eq!(events(&mut link), [Event::Hello]);
    link
}

/// Gives a link a response of one block to send.
fn serve_block(link: &mut Link, number: u32) {
    receive(link, Message::Request(number, read(BLOCK_BYTES))).unwrap();
    assert_eq!(events(link), [Event::Request(number, read(BLOCK_BYTES))]);
    link.respond(number, Ok(zeros(BLOCK_BYTES)));
}

/// Sends all that the rate holds back. Returns the time of the last frame.
fn drain(link: &mut Link, mut now: Time) -> Time {
    while let Some(at) = link.transmit_time() {
        now = now.max(at);
        assert!(!sent(link, now).is_empty());
    }
    now
}

/// Returns the seconds after which a link that receives nothing pings, and ends.
fn ping_and_end(mut link: Link) -> [u64; 2] {
    sent(&mut link, START);
    let ping = link.poll_timeout();
    link.handle_timeout(Time(ping.0 - 1)).unwrap();
    assert_eq!(sent(&mut link, ping), []);
    link.handle_timeout(ping).unwrap();
    assert_eq!(sent(&mut link, ping), [Message::Ping]);
    let end = link.poll_timeout();
    link.handle_timeout(Time(end.0 - 1)).unwrap();
    assert_eq!(link.handle_timeout(end), Err(LinkError::Silent));
    [ping, end].map(|at| at.since(START).as_secs())
}

#[test]
fn calls_and_their_responses_overtake_the_pieces_of_a_copy() {
    let mut link = linked(true, 1_000_000, 1_000_000);
    serve_block(&mut link, 7);
    assert!(link.poll_transmit(START).is_some());
    receive(&mut link, Message::Request(8, call(2))).unwrap();
    link.respond(8, Ok(zeros(3)));
    let number = link.request(call(5)).unwrap();
    let expected = [
        Message::Request(number, call(5)),
        piece(8, true, 3),
        piece(7, false, PIECE_BYTES_MAX),
    ];
    assert!(sent(&mut link, START)[..3] == expected);
}

#[test]
fn response_to_a_call_does_not_wait_for_the_rate() {
    let mut link = linked(true, 8, 8);
    serve_block(&mut link, 7);
    assert_eq!(sent(&mut link, START), [piece(7, false, 1_024)]);
    receive(&mut link, Message::Request(8, call(2))).unwrap();
    link.respond(8, Ok(zeros(PIECE_BYTES_MAX + 1)));
    assert!(sent(&mut link, START) == [piece(8, false, PIECE_BYTES_MAX), piece(8, true, 1)]);
}

#[test]
fn rate_is_the_lower_of_both_sides() {
    for (own_kib, their_kib) in [(64, 4_096), (4_096, 64), (64, 64)] {
        let mut link = linked(true, own_kib, their_kib);
        serve_block(&mut link, 1);
        let ms = drain(&mut link, START).since(START).as_millis();
        assert!((7_900..8_100).contains(&ms), "512 KiB took {ms} ms");
    }
}

#[test]
fn changed_hello_changes_the_rate() {
    let mut link = linked(true, 64, 64);
    link.set_hello(hello(4_096));
    receive(&mut link, Message::Hello(Box::new(hello(256)))).unwrap();
    assert_eq!(events(&mut link), [Event::Hello]);
    serve_block(&mut link, 1);
    let ms = drain(&mut link, START).since(START).as_millis();
    assert!((1_900..2_100).contains(&ms), "512 KiB took {ms} ms");
}

#[test]
fn side_that_ignores_the_rate_gets_the_next_request_later() {
    let mut link = linked(true, 8, 1_000_000);
    let number = link.request(read(BLOCK_BYTES)).unwrap();
    sent(&mut link, START);
    for index in 1..=32 {
        receive(&mut link, piece(number, index == 32, PIECE_BYTES_MAX)).unwrap();
    }
    link.request(read(1)).unwrap();
    assert_eq!(sent(&mut link, after(61)), []);
    assert_eq!(sent(&mut link, after(64)).len(), 1);
}

#[test]
fn silent_link_ends_after_two_minutes_or_half_a_minute_in_use() {
    assert_eq!(ping_and_end(linked(true, 8, 8)), [50, 120]);
    assert_eq!(ping_and_end(Link::new(START, true, hello(8))), [5, 30]);
    let mut asking = linked(true, 8, 8);
    asking.request(call(1)).unwrap();
    assert_eq!(ping_and_end(asking), [5, 30]);
    let mut serving = linked(true, 8, 8);
    receive(&mut serving, Message::Request(1, read(1))).unwrap();
    assert_eq!(ping_and_end(serving), [5, 30]);
}

#[test]
fn only_the_side_that_dialled_pings_an_idle_link() {
    let mut ends = [linked(true, 8, 8), linked(false, 8, 8)];
    let (mut arriving, mut pings) = ([Vec::<Message>::new(), Vec::new()], [0, 0]);
    // Each message takes a second.
    for now in (0..3_600).map(after) {
        let arrived = std::mem::take(&mut arriving);
        for (index, (end, messages)) in ends.iter_mut().zip(arrived).enumerate() {
            for message in messages {
                end.handle_bytes(now, &message.encode()).unwrap();
            }
            end.handle_timeout(now).unwrap();
            arriving[1 - index] = sent(end, now);
            pings[index] += usize::from(arriving[1 - index].contains(&Message::Ping));
        }
    }
    assert_eq!(pings, [3_600 / 52, 0]);
}

#[test]
fn each_violation_ends_the_link() {
    let calls = |count| {
        (0..count as u32)
            .map(|it| Message::Request(it, call(1)))
            .collect()
    };
    let reads = |count| {
        (0..count as u32)
            .map(|it| Message::Request(it, read(1)))
            .collect()
    };
    let (unrequested, too_many) = ("a response without a request", "too many requests");
    let too_large = "a response that is too large";
    // The link has the open calls 1 and 2, and the open reads 3 and 4.
    let cases: [(Vec<Message>, &str); 12] = [
        (
            vec![Message::Greeting(Greeting::Link(Id::ZERO))],
            "a second greeting",
        ),
        (
            vec![Message::Verdict(Verdict::Accepted)],
            "a second greeting",
        ),
        (vec![piece(5, true, 1)], unrequested),
        (vec![Message::Failed(5, Refusal::Busy)], unrequested),
        (vec![piece(1, true, 1), piece(1, true, 1)], unrequested),
        (calls(CALLS_MAX + 1), too_many),
        (reads(BULK_REQUESTS_MAX + 1), too_many),
        (
            vec![Message::Request(1, call(1)), Message::Request(1, read(1))],
            too_many,
        ),
        (
            vec![piece(1, false, 1), piece(3, false, 1), piece(2, false, 1)],
            "interleaved responses",
        ),
        (
            vec![piece(3, false, 1), piece(1, false, 1), piece(4, true, 1)],
            "interleaved responses",
        ),
        (vec![piece(1, false, PIECE_BYTES_MAX); 65], too_large),
        (vec![piece(3, false, PIECE_BYTES_MAX); 7], too_large),
    ];
    for (mut messages, reason) in cases {
        let mut link = linked(true, 8, 8);
        for request in [call(1), call(1), read(1), read(1)] {
            link.request(request).unwrap();
        }
        sent(&mut link, START);
        let last = messages.pop().unwrap();
        for message in messages {
            assert_eq!(receive(&mut link, message), Ok(()), "{reason}");
        }
        assert_eq!(receive(&mut link, last), Err(LinkError::Unexpected(reason)));
    }
}

#[test]
fn link_must_begin_with_a_hello_of_a_known_version() {
    let first = |message| receive(&mut Link::new(START, true, hello(8)), message);
    assert_eq!(first(Message::Ping), Err(LinkError::Unexpected("no hello")));
    let of_versions = |versions| {
        Message::Hello(Box::new(Hello {
            versions,
            ..hello(8)
        }))
    };
    assert_eq!(first(of_versions(vec![1, 2])), Err(LinkError::Version));
    assert_eq!(first(of_versions(vec![1, 2, 3])), Err(LinkError::Version));
    assert_eq!(
        first(of_versions(vec![roundel_site::wire::VERSION])),
        Ok(())
    );
}

#[test]
fn malformed_or_oversized_message_ends_the_link() {
    for message in [
        Message::Hello(Box::new(hello(0))),
        Message::Request(1, read(roundel_offsite::READ_BYTES_MAX as usize + 1)),
        Message::Shout("a".into(), zeros(PIECE_BYTES_MAX + 1)),
        piece(1, true, PIECE_BYTES_MAX + 1),
    ] {
        let error = MessageError::Payload(message.encode()[1]);
        assert_eq!(receive(&mut linked(true, 8, 8), message), Err(error.into()));
    }
    let result = linked(true, 8, 8).handle_bytes(START, b"GET / HTTP/1.1\r\n");
    assert!(matches!(result, Err(LinkError::Malformed(_))));
}

#[test]
fn unknown_frame_is_answered_and_the_link_goes_on() {
    let mut link = linked(true, 8, 8);
    let (kind, payload) = (0x3b, zeros(100));
    link.handle_bytes(START, &Frame { kind, payload }.encode())
        .unwrap();
    assert_eq!(sent(&mut link, START), [Message::Unsupported(kind)]);
}

#[test]
fn own_requests_and_shouts_never_break_the_limits_of_the_other_side() {
    let (mut link, mut other) = (linked(true, 8, 8), linked(false, 8, 8));
    assert_eq!(
        link.request(call(MESSAGE_BYTES_MAX)),
        Err(Refusal::TooLarge)
    );
    assert!(!link.shout("a", zeros(PIECE_BYTES_MAX + 1)));
    assert!(!link.shout(&"a".repeat(256), zeros(1)));
    let calls = (0..100).filter(|_| link.request(call(1)).is_ok());
    assert_eq!(calls.count(), CALLS_MAX);
    assert!((0..100).all(|_| link.request(read(1)).is_ok()));
    let messages = sent(&mut link, START);
    assert_eq!(messages.len(), CALLS_MAX + BULK_REQUESTS_MAX);
    assert!(
        messages
            .into_iter()
            .all(|it| receive(&mut other, it).is_ok())
    );
}

#[test]
fn flood_of_shouts_is_thinned_out() {
    let mut link = linked(true, 8, 8);
    for _ in 0..1_000 {
        receive(&mut link, Message::Shout("a".into(), zeros(1))).unwrap();
    }
    assert!((50..=51).contains(&events(&mut link).len()));
}

#[test]
fn memory_stays_bounded_against_a_side_that_never_reads() {
    let mut link = linked(true, 1_000_000, 1_000_000);
    let large = MESSAGE_BYTES_MAX - 64;
    let numbers = [call(1), read(BLOCK_BYTES)].map(|it| link.request(it).unwrap());
    sent(&mut link, START);
    for (number, pieces) in numbers.into_iter().zip([64, 38]) {
        (0..pieces)
            .for_each(|_| receive(&mut link, piece(number, false, PIECE_BYTES_MAX)).unwrap());
    }
    let mut served = 0;
    for number in 0..(CALLS_MAX + BULK_REQUESTS_MAX) as u32 {
        let request = if number.is_multiple_of(4) {
            read(BLOCK_BYTES)
        } else {
            call(1)
        };
        receive(&mut link, Message::Request(number, request)).unwrap();
        for event in events(&mut link) {
            let Event::Request(number, request) = event else {
                panic!("{event:?}");
            };
            served += usize::from(request.is_bulk());
            link.respond(number, Ok(zeros(request.response_bytes_max())));
        }
        link.send_council(zeros(PIECE_BYTES_MAX));
        link.shout("a", zeros(PIECE_BYTES_MAX));
        let _ = link.request(call(if number < 4 { large } else { 1 }));
    }
    for _ in 0..10_000 {
        receive(&mut link, Message::Ping).unwrap();
        receive(&mut link, Message::Unknown(0x3b)).unwrap();
    }
    let unfinished = Message::Request(99, call(large)).encode();
    link.handle_bytes(START, &unfinished[..large]).unwrap();
    assert_eq!(served, 1, "blocks are read although none was sent");
    assert!(link.buffered_bytes() <= BUFFERED_BYTES_MAX);
    let messages = sent(&mut link, START);
    assert_eq!(
        messages.iter().filter(|it| **it == Message::Pong).count(),
        1
    );
}
