//! Property tests of all messages between boards: they round-trip, and are refused when truncated
//! or too long.
//!
//! A variant that is missing from `any_message` fails `every_variant_is_generated`.

mod strategy;

use proptest::collection::vec;
use proptest::prelude::*;
use proptest::strategy::ValueTree;
use proptest::test_runner::TestRunner;

use super::*;
use crate::frame::{FrameError, HEADER_BYTES};
use roundel_base::id::Id;
use roundel_base::member::{Contact, IncarnationId};
use strategy::{any_message, bytes, cluster, hello};

/// Numbers the message's kind and the variant of its body. A new variant does not compile until it
/// is numbered here.
fn variant(message: &Message) -> (u8, u8) {
    match message {
        Message::Strong(message) => (22, strong_variant(&message.body)),
        Message::Program(message) => (23, program_variant(&message.body)),
        Message::Privacy { .. } => (24, 0),
        Message::File(message) => (25, postcard::to_vec(message).unwrap()[0]),
        Message::Integrity(message) => (26, postcard::to_vec(message).unwrap()[0]),
        Message::Block(message) => (27, postcard::to_vec(message).unwrap()[0]),
        Message::Follow(message) => (28, postcard::to_vec(message).unwrap()[0]),
        Message::Hello(_) => (0, 0),
        Message::HelloAck { .. } => (1, 0),
        Message::Rekey { .. } => (17, 0),
        Message::Owner { .. } => (18, 0),
        Message::Rekeyed { .. } => (19, 0),
        Message::Mark(_) => (20, 0),
        Message::Code(step) => (21, code_step_variant(step)),
        Message::Swim { .. } => (2, 0),
        Message::Suspect(_) => (3, 0),
        Message::RingCall { body, .. } => (4, ring_call_variant(body)),
        Message::RingReply { body, .. } => {
            let which = match body {
                RingReply::Roster(_) => 0,
                RingReply::Same => 1,
                RingReply::Items { .. } => 2,
                RingReply::Relayed(_) => 3,
                RingReply::Refused(_) => 4,
                RingReply::Told { .. } => 5,
                RingReply::Operated(_) => 6,
                RingReply::Nearer(_) => 7,
                RingReply::Counted { .. } => 8,
                RingReply::Differing { .. } => 9,
            };
            (5, which)
        }
        Message::ReplicaWrite(write) => (6, u8::from(write.segment.is_some())),
        Message::WriteAck { result, .. } => (7, write_result_variant(result)),
        Message::Read { whole, .. } => (8, u8::from(*whole)),
        Message::ReadReply { result, .. } => {
            let which = match result {
                ReadResult::Found(_) => 0,
                ReadResult::OtherView => 1,
                ReadResult::Failed(_) => 2,
                ReadResult::Behind(_) => 3,
                ReadResult::Corrupt => 4,
            };
            (9, which)
        }
        Message::RangePage(page) => (10, range_page_variant(page)),
        Message::Error { .. } => (11, 0),
        Message::SyncRequest { body, .. } => {
            let which = match body {
                SyncRequest::Root { .. } => 0,
                SyncRequest::Cells { .. } => 1,
            };
            (12, which)
        }
        Message::SyncResponse { body, .. } => {
            let which = match body {
                SyncResponse::Same => 0,
                SyncResponse::Blocks(_) => 1,
                SyncResponse::Differ(_) => 2,
                SyncResponse::OtherView => 3,
                SyncResponse::Failed(_) => 4,
            };
            (13, which)
        }
    }
}

fn program_variant(body: &program::Body) -> u8 {
    use program::Body;
    match body {
        Body::Compare(_) => 0,
        Body::Heard => 1,
        Body::Held(_) => 2,
        Body::Want(_) => 3,
        Body::Entries { .. } => 4,
        Body::Duty(duty) => match **duty {
            schedule::ScheduleMessage::Touched { .. } => 5,
            schedule::ScheduleMessage::Begun { .. } => 6,
            schedule::ScheduleMessage::Heard { .. } => 7,
            schedule::ScheduleMessage::Ended(_) => 8,
            schedule::ScheduleMessage::Take { .. } => 9,
            schedule::ScheduleMessage::Counts(_) => 10,
            schedule::ScheduleMessage::Changed { .. } => 11,
            schedule::ScheduleMessage::Blocked { .. } => 12,
            schedule::ScheduleMessage::Overflowed(_) => 13,
            schedule::ScheduleMessage::Delays { .. } => 14,
            schedule::ScheduleMessage::Behind(_) => 15,
            schedule::ScheduleMessage::Fails(..) => 16,
        },
    }
}

fn strong_variant(body: &strong::Body) -> u8 {
    use strong::{Body, ClientOp, ClientReply};
    match body {
        Body::Consensus(_) => 0,
        Body::Part(_) => 1,
        Body::Taken { .. } => 2,
        Body::Who => 3,
        Body::Voters(_) => 4,
        Body::Begin { .. } => 5,
        Body::Granted(_) => 6,
        Body::Found => 7,
        Body::Recover => 8,
        Body::Heard { .. } => 9,
        Body::Ask(ask) => match ask.wish {
            ClientOp::Act(_) => 10,
            ClientOp::Read { .. } => 11,
            ClientOp::Watch { .. } => 12,
            ClientOp::Renew(_) => 13,
            ClientOp::Figures => 14,
            ClientOp::Queue { .. } => 29,
            ClientOp::Etcd(_) => 31,
            ClientOp::Chunk { .. } => 32,
            ClientOp::ListReverse { .. } => 40,
        },
        Body::Told { told, .. } => match **told {
            ClientReply::Done { .. } => 15,
            ClientReply::Value { .. } => 16,
            ClientReply::Seen(_) => 17,
            ClientReply::Lease(_) => 18,
            ClientReply::Figures(_) => 19,
            ClientReply::Refused(_) => 20,
            ClientReply::Ordinary => 24,
            ClientReply::NoRoom(_) => 27,
            ClientReply::Turn => 30,
            ClientReply::Etcd(..) => 33,
            ClientReply::Chunk { .. } => 34,
        },
        Body::Pauses => 21,
        Body::Lead => 22,
        Body::Votes(_) => 23,
        Body::Inquire(_) => 25,
        Body::Account(_) => 26,
        Body::Usage(_) => 28,
    }
}

fn write_result_variant(result: &WriteResult) -> u8 {
    match result {
        WriteResult::Stored => 0,
        WriteResult::Newer(_) => 1,
        WriteResult::OtherView => 2,
        WriteResult::Future { .. } => 3,
        WriteResult::Refused(_) => 4,
        WriteResult::Unknown => 5,
    }
}

fn code_step_variant(step: &CodeStep) -> u8 {
    match step {
        CodeStep::Share(_) => 0,
        CodeStep::Tag(_) => 1,
        CodeStep::Refused { .. } => 2,
    }
}

fn ring_call_variant(call: &RingCall) -> u8 {
    match call {
        RingCall::Join { .. } => 0,
        RingCall::Roster { .. } => 1,
        RingCall::Digest(_) => 2,
        RingCall::List { .. } => 3,
        RingCall::Relay(_) => 4,
        RingCall::GiveUp { .. } => 5,
        RingCall::Ask { .. } => 6,
        RingCall::Operate(_) => 7,
        RingCall::Count { .. } => 8,
        RingCall::Differing { .. } => 9,
        RingCall::ListReverse { .. } => 10,
    }
}

fn range_page_variant(page: &RangePage) -> u8 {
    match page {
        RangePage::Ask { .. } => 0,
        RangePage::Versions { .. } => 1,
        RangePage::Missing { .. } => 2,
        RangePage::Done { .. } => 3,
        RangePage::Tombstones { .. } => 4,
        RangePage::Collect { .. } => 5,
    }
}

fn frame(message: &Message) -> Frame {
    Frame::from_datagram(&message.encode()).expect("a frame of ours is whole")
}

#[test]
fn every_variant_is_generated() {
    let mut runner = TestRunner::deterministic();
    let strategy = any_message();
    let draw = |_| variant(&strategy.new_tree(&mut runner).unwrap().current());
    let drawn: std::collections::BTreeSet<_> = (0..20_000).map(draw).collect();
    assert_eq!(
        drawn.len(),
        18 + 9 + 8 + 5 + 4 + 5 + 1 + 4 + 3 + 36 + 17 + 3 + 1 + 15 + 4 + 3 + 2 + 2 + 3 + 3 + 1,
        "{drawn:?}"
    );
}

#[test]
fn only_the_write_of_a_block_may_be_overtaken() {
    use roundel_base::item::{Item, Record};
    use roundel_base::object::{Extent, key};
    let (stamp, node) = (Default::default(), Id::of(b"board"));
    let version = roundel_base::version::Version { stamp, node };
    let (operation, agreement) = (u64::MAX, PlacementDigest::default());
    let write = |key: Key| {
        let record = Record {
            version,
            value: None,
        };
        let (hint, taken, patient, item) = (true, false, true, Item { key, record });
        Message::ReplicaWrite(ReplicaWrite {
            operation,
            agreement,
            hint,
            taken,
            patient,
            item,
            segment: None,
        })
    };
    let key = key::block(Extent([1; 16]), 2);
    assert!(block::is_block_write(&write(key.clone()).encode()));
    for other in [
        write(Key::new(key.as_str()).unwrap()),
        write(key::before(key::OBJECTS)),
        Message::Read {
            operation,
            agreement,
            key,
            whole: true,
        },
    ] {
        assert!(!block::is_block_write(&other.encode()), "{other:?}");
    }
}

#[test]
fn full_block_is_decoded_like_any_write_but_without_a_copy() {
    use roundel_base::item::{Item, Record, Value};
    use roundel_base::object::{BLOCK_BYTES, Extent, key};
    let (stamp, node) = (Default::default(), Id::of(b"board"));
    let version = roundel_base::version::Version { stamp, node };
    let bytes = Bytes::from(vec![7; BLOCK_BYTES]);
    let values = [
        Value::Binary(bytes.clone()),
        Value::Binary(bytes.slice(1..)),
        Value::Json(bytes),
    ];
    for (case, flag) in (0..3).flat_map(|case| [0, 1, 2].map(|flag| (case, flag))) {
        let (key, value) = (key::block(Extent([1; 16]), 2), Some(values[case].clone()));
        let write = ReplicaWrite {
            operation: 300,
            agreement: PlacementDigest(9),
            hint: flag == 0,
            taken: flag == 1,
            patient: flag == 2,
            item: Item {
                key,
                record: Record { version, value },
            },
            segment: None,
        };
        let message = Message::ReplicaWrite(write);
        let mut frame = Frame::from_datagram(&message.encode()).unwrap();
        let decoded = Message::from_frame(&frame).unwrap();
        assert!(decoded == message);
        assert_eq!(frame.payload.is_unique(), case != 0);
        frame.payload = [&frame.payload[..], &[0]].concat().into();
        assert!(Message::from_frame(&frame).is_err());
    }
}

#[test]
fn huge_length_is_refused_without_allocating() {
    // A varint of 2^32 - 1 where a count is expected.
    let huge = [0xff, 0xff, 0xff, 0xff, 0x0f];
    for (kind, before) in [
        (HELLO, &[][..]),
        (HELLO_ACK, &[]),
        (SWIM, &[1]),
        (RING_CALL, &[0, 4]),
        (RING_REPLY, &[0, 2]),
        (READ, &[0, 0]),
        (RANGE_PAGE, &[1, 0, 0]),
        (ERROR, &[0]),
    ] {
        let payload = [before, &huge].concat().into();
        let refused = Message::from_frame(&Frame { kind, payload });
        assert_eq!(refused, Err(MessageError::Payload { kind }));
    }
}

#[test]
fn overlong_software_version_is_refused() {
    let contact = |length: usize| Contact {
        id: Id::of(b"a board"),
        name: "board".parse().unwrap(),
        boot: 1,
        life: IncarnationId([1; 16]),
        renewal: 0,
        endpoint: ([10, 0, 0, 1], 38400).into(),
        version: "1".repeat(length),
    };
    let read = |length| {
        let bytes = postcard::to_vec(&contact(length)).unwrap();
        postcard::from_bytes::<Contact>(&bytes).is_ok()
    };
    assert!(read(limit::VERSION_BYTES_MAX));
    assert!(!read(limit::VERSION_BYTES_MAX + 1));
}

#[test]
fn a_key_that_is_empty_or_too_long_is_refused() {
    for key in ["".to_owned(), "k".repeat(limit::KEY_BYTES_MAX + 1)] {
        let payload = write(&(0u64, 0u64, key)).unwrap().into();
        let refused = Message::from_frame(&Frame {
            kind: READ,
            payload,
        });
        assert_eq!(refused, Err(MessageError::Payload { kind: READ }));
    }
}

#[test]
fn reserved_and_unassigned_types_are_reported_by_number() {
    let known: Vec<u8> = (HELLO..=MARK)
        .chain([SYNC_REQUEST, SYNC_RESPONSE, STRONG, PROGRAM, READ_HEAD])
        .chain([CODE, ERROR, PRIVACY, FILE, INTEGRITY, BLOCK])
        .chain([READING_WRITE, FOLLOW])
        .collect();
    for kind in 0..=u8::MAX {
        let payload = Bytes::new();
        let refused = Message::from_frame(&Frame { kind, payload }).unwrap_err();
        let expected = match known.contains(&kind) {
            true => MessageError::Payload { kind },
            false => MessageError::Kind { kind },
        };
        assert_eq!(refused, expected);
    }
}

proptest! {
    #[test]
    fn invalid_cluster_parameters_are_refused(
        cluster in cluster(),
        mut hello in hello(),
        (copies, points) in prop_oneof![
            (prop_oneof![Just(0), 4..=u8::MAX], Just(128u32)),
            (Just(3u8), prop_oneof![Just(0), 129..=u32::MAX]),
        ],
    ) {
        let cluster = Cluster { copies, points, ..cluster };
        let state = RosterState { cluster, entries: vec![], contacts: vec![] };
        hello.cluster = Some(state.cluster.clone());
        let body = RingCall::Roster { state: state.clone(), digest: RosterDigest(1) };
        let messages = [
            Message::Hello(hello),
            Message::RingCall { call: 1, body },
            Message::RingReply { call: 1, body: RingReply::Roster(state) },
        ];
        for message in messages {
            let frame = frame(&message);
            let refused = Err(MessageError::Payload { kind: frame.kind });
            prop_assert_eq!(Message::from_frame(&frame), refused);
        }
    }

    #[test]
    fn messages_round_trip(message in any_message()) {
        prop_assert_eq!(Message::from_frame(&frame(&message)), Ok(message));
    }

    #[test]
    fn truncated_payloads_are_refused(message in any_message(), cut: prop::sample::Index) {
        let Frame { kind, payload } = frame(&message);
        let payload = payload.slice(..cut.index(payload.len()));
        let read = Message::from_frame(&Frame { kind, payload: payload.clone() });
        match message {
            // The detector, not the parser, checks the contents of a SWIM packet.
            Message::Swim { knowledge, wall_ms, packet } if payload.len() >= 17 => {
                let packet = packet.slice(..payload.len() - 17);
                prop_assert_eq!(read, Ok(Message::Swim { knowledge, wall_ms, packet }));
            }
            _ => prop_assert_eq!(read, Err(MessageError::Payload { kind })),
        }
    }

    #[test]
    fn trailing_bytes_are_refused(
        message in any_message(),
        more in vec(any::<u8>(), 1..20),
    ) {
        let Frame { kind, payload } = frame(&message);
        let payload = Bytes::from([&payload[..], &more].concat());
        let read = Message::from_frame(&Frame { kind, payload: payload.clone() });
        match message {
            Message::Swim { knowledge, wall_ms, .. } => {
                let packet = payload.slice(17..);
                prop_assert_eq!(read, Ok(Message::Swim { knowledge, wall_ms, packet }));
            }
            _ => prop_assert_eq!(read, Err(MessageError::Payload { kind })),
        }
    }

    #[test]
    fn truncated_datagrams_are_refused(message in any_message(), cut: prop::sample::Index) {
        let bytes = message.encode();
        let bytes = bytes.slice(..cut.index(bytes.len()));
        let refused = Frame::from_datagram(&bytes).unwrap_err();
        prop_assert!(matches!(refused, FrameError::Length { .. }), "{refused}");
    }

    #[test]
    fn any_payload_of_any_type_is_a_message_or_an_error(
        kind in prop_oneof![HELLO..=OWNER, Just(ERROR), any::<u8>()],
        payload in bytes(400),
    ) {
        if let Ok(message) = Message::from_frame(&Frame { kind, payload }) {
            prop_assert_eq!(Message::from_frame(&frame(&message)), Ok(message));
        }
    }

    #[test]
    fn corrupted_messages_never_panic(
        message in any_message(),
        changes in vec((any::<prop::sample::Index>(), any::<u8>()), 1..6),
    ) {
        let mut bytes = message.encode()[HEADER_BYTES..].to_vec();
        for (position, byte) in changes {
            if !bytes.is_empty() {
                let position = position.index(bytes.len());
                bytes[position] = byte;
            }
        }
        let changed = Frame { kind: frame(&message).kind, payload: bytes.into() };
        if let Ok(message) = Message::from_frame(&changed) {
            prop_assert_eq!(Message::from_frame(&frame(&message)), Ok(message));
        }
    }
}
