//! A peer that completes the hello but is not a member. Its messages may close its link, but never
//! harm the board.

use std::collections::BTreeSet;

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::item::{Item, Key, Record, Value};
use roundel::base::limit;
use roundel::base::member::{Cluster, ClusterId, Entry, Incarnation, RingMode, Standing};
use roundel::base::rng::{RngExt, seeded};
use roundel::base::version::{Stamp, Version};
use roundel::security::identity::Signer;
use roundel::wire::frame::HEADER_BYTES;
use roundel::wire::peer::{
    Hello, Message, PlacementDigest, RangePage, ReadResult, ReplicaWrite, RingCall, RingReply,
    RosterDigest, RosterState, Suspicion, WriteResult,
};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;

use crate::peer::{Peer, hello, install_key, new_identity};
use crate::process::{CLUSTER, assert_healthy, assert_memory_bounded, id_of, start_board};

fn with_board(work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        install_key(data.path());
        let mut daemon = start_board(data.path(), &[]);
        assert_healthy(&mut daemon);
        let before_bytes = daemon.anonymous_bytes();
        work(&daemon);
        assert_memory_bounded(&daemon, before_bytes);
        assert_healthy(&mut daemon);
    });
}

fn key(text: &str) -> Key {
    Key::new(text).expect("a key")
}

fn item() -> Item {
    let version = Version {
        stamp: Stamp(7),
        node: Id::of(b"stranger"),
    };
    let value = Some(Value::Json(Bytes::from_static(b"1")));
    let record = Record { version, value };
    Item {
        key: key("k"),
        record,
    }
}

fn cluster(points: u32, copies: u8) -> Cluster {
    Cluster {
        // The lowest cluster id survives a merge.
        id: ClusterId([0; 16]),
        name: CLUSTER.parse().expect("a name"),
        copies,
        points,
        mode: RingMode::Full,
    }
}

/// One well-formed message of each kind. None is the reply to an actual request.
// Long function: a message of each kind.
fn one_of_each(hello: Hello) -> Vec<Message> {
    let record = item().record;
    let body = RingCall::Digest(RosterDigest(1));
    let reply = |body| Message::RingReply { call: 9, body };
    let page = Message::RangePage;
    let operation = 9;
    vec![
        Message::Hello(hello),
        Message::HelloAck {
            signature: vec![1],
            mac: None,
        },
        Message::Suspect(Suspicion {
            board: Incarnation {
                id: Id::ZERO,
                boot: 1,
                renewal: 1,
            },
            refuted: 0,
            second: None,
        }),
        Message::Swim {
            knowledge: RosterDigest::default(),
            wall_ms: 0,
            packet: Bytes::from_static(b"\xff\xff\xff"),
        },
        Message::RingCall { call: 1, body },
        reply(RingReply::Same),
        reply(RingReply::Items {
            items: vec![item()],
            more: true,
        }),
        reply(RingReply::Relayed(Some(Bytes::from_static(b"{")))),
        Message::ReplicaWrite(ReplicaWrite {
            operation,
            agreement: PlacementDigest(1),
            taken: false,
            patient: false,
            hint: true,
            item: item(),
            segment: None,
        }),
        Message::WriteAck {
            operation,
            result: WriteResult::Newer(record.version),
        },
        Message::Read {
            operation,
            agreement: PlacementDigest(1),
            key: key("k"),
            whole: true,
        },
        Message::ReadReply {
            operation,
            result: ReadResult::Found(Some(record.clone())),
        },
        page(RangePage::Versions {
            operation,
            agreement: PlacementDigest(1),
            items: vec![(key("k"), record.version)],
        }),
        page(RangePage::Missing {
            operation,
            positions: Some(vec![0, u32::MAX]),
        }),
        page(RangePage::Done { operation }),
        Message::Error {
            kind: 1,
            text: "x".into(),
        },
    ]
}

#[test]
fn malformed_payload_closes_only_its_link() {
    with_board(|daemon| {
        let me = new_identity();
        let mut rng = seeded([1; 32], 1);
        let mut kinds = BTreeSet::new();
        for message in one_of_each(hello(&me)) {
            let whole = message.encode();
            let (kind, payload) = (whole[1], &whole[HEADER_BYTES..]);
            let (cut, longer) = (&payload[..payload.len() - 1], [payload, b"\0"].concat());
            let mut cases: Vec<Vec<u8>> = vec![vec![], vec![0xff; 12]];
            if !matches!(message, Message::Swim { .. }) {
                cases.extend([cut.to_vec(), longer]);
            }
            for case in cases {
                let closed = daemon.log_count("is malformed");
                let mut peer = Peer::greet(daemon.address, &me, hello(&me));
                peer.send_payload(kind, &case);
                peer.wait_closed();
                let reason = format!("payload of frame type {kind:#04x} is malformed");
                daemon.wait_for_log(&reason);
                assert_eq!(
                    daemon.log_count("is malformed"),
                    closed + 1,
                    "{kind:#04x} {case:?}"
                );
            }
            kinds.insert(kind);
            let mut peer = Peer::greet(daemon.address, &me, hello(&me));
            for _ in 0..40 {
                let length = rng.random_range(0..200);
                let noise: Vec<u8> = (0..length).map(|_| rng.random()).collect();
                peer.send_payload(kind, &noise);
            }
            // Once the board has replied or closed the link, it has processed and logged the noise.
            peer.send_payload(0x2a, b"");
            peer.receive_until(|message| matches!(message, Message::Error { .. }));
        }
        assert_eq!(kinds.len(), 11, "{kinds:?}");
    });
}

#[test]
fn unsolicited_replies_are_ignored() {
    with_board(|daemon| {
        let me = new_identity();
        let mut peer = Peer::greet(daemon.address, &me, hello(&me));
        for message in one_of_each(hello(&me)) {
            peer.send(&message);
        }
        // The link is still up: an unknown frame type gets an error reply.
        peer.send_payload(0x2a, b"");
        let error_reply = peer.receive_until(|message| matches!(message, Message::Error { .. }));
        assert!(
            matches!(error_reply, Some(Message::Error { kind: 0x2a, .. })),
            "{error_reply:?}"
        );
    });
}

#[test]
fn unknown_frame_type_gets_error_and_link_stays_up() {
    with_board(|daemon| {
        let me = new_identity();
        let mut peer = Peer::greet(daemon.address, &me, hello(&me));
        for kind in [0x00, 0x01, 0x06, 0x0f, 0x20, 0xff] {
            peer.send_payload(kind, b"anything");
            let error_reply =
                peer.receive_until(|message| matches!(message, Message::Error { .. }));
            let text = format!("unknown frame type {kind:#04x}");
            assert_eq!(error_reply, Some(Message::Error { kind, text }));
        }
    });
}

#[test]
fn roster_with_invalid_cluster_parameters_is_rejected() {
    // A board computes every point of every member, so this many would exhaust its memory.
    let many = limit::POINTS_PER_BOARD * 8_192;
    with_board(|daemon| {
        for (points, copies) in [(many, 3), (0, 3), (128, 0), (128, u8::MAX)] {
            let me = new_identity();
            let mut mine = hello(&me);
            (mine.cluster, mine.established_ms) = (Some(cluster(128, 3)), 1);
            let mut peer = Peer::greet_with_callback(daemon.address, &me, mine);
            let request = peer.receive_until(|message| match message {
                Message::RingCall { body, .. } => matches!(body, RingCall::Digest(_)),
                _ => false,
            });
            let Some(Message::RingCall { call, .. }) = request else {
                panic!("the board compares rosters: {request:?}");
            };
            let members = [me.id(), id_of(daemon)];
            let state = RosterState {
                cluster: cluster(points, copies),
                entries: members
                    .map(|id| Entry {
                        id,
                        generation: 100,
                        standing: Standing::Member,
                    })
                    .to_vec(),
                contacts: vec![],
            };
            let body = RingReply::Roster(state);
            let refused = daemon.log_count("is malformed");
            peer.send(&Message::RingReply { call, body });
            peer.wait_closed();
            assert_eq!(
                daemon.log_count("is malformed"),
                refused + 1,
                "{points} {copies}"
            );
        }
    });
}
