//! Proptest strategies that generate every valid message between boards.

mod block;
mod etcd;
mod file;
mod follow;
mod integrity;
mod program;
mod strong;

use bytes::Bytes;
use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use crate::peer::*;
use roundel_base::call::{Consistency, Coverage, WriteOutcome};
use roundel_base::cell::Cell;
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::member::{
    Cluster, ClusterId, Contact, Entry, Incarnation, IncarnationId, RingMode, Standing,
};
use roundel_base::pointer;
use roundel_base::version::{Stamp, Version};

pub(super) fn bytes(max: usize) -> impl Strategy<Value = Bytes> {
    vec(any::<u8>(), 0..max).prop_map(Bytes::from)
}

fn id() -> impl Strategy<Value = Id> {
    any::<[u8; 32]>().prop_map(Id::from_bytes)
}

fn name() -> impl Strategy<Value = Name> {
    let characters = prop::sample::select(b"abcXYZ019-_.".to_vec());
    vec(characters, 1..=limit::NAME_BYTES_MAX).prop_map(|bytes| {
        let text = String::from_utf8(bytes).unwrap();
        text.parse().unwrap()
    })
}

fn text(max: usize) -> impl Strategy<Value = String> {
    vec(any::<char>(), 0..max).prop_map(String::from_iter)
}

fn key() -> impl Strategy<Value = Key> {
    // A character has four bytes at most.
    let text = vec(any::<char>(), 1..limit::KEY_BYTES_MAX / 4).prop_map(String::from_iter);
    let short = vec(any::<char>(), 1..9).prop_map(String::from_iter);
    (prop_oneof![short, text], 0..4).prop_map(|(text, kind)| match kind {
        0 => Key::own(&text).unwrap(),
        _ => Key::new(&text).unwrap(),
    })
}

fn version() -> impl Strategy<Value = Version> {
    (any::<u64>(), id()).prop_map(|(stamp, node)| Version {
        stamp: Stamp(stamp),
        node,
    })
}

fn record() -> impl Strategy<Value = Record> {
    let value = prop_oneof![
        bytes(300).prop_map(Value::Json),
        bytes(300).prop_map(Value::Binary),
    ];
    (version(), option::of(value)).prop_map(|(version, value)| Record { version, value })
}

fn item() -> impl Strategy<Value = Item> {
    (key(), record()).prop_map(|(key, record)| Item { key, record })
}

pub(super) fn cluster() -> impl Strategy<Value = Cluster> {
    let copies = 1..=limit::COPIES_MAX as u8;
    let full = (1..=limit::POINTS_PER_BOARD).prop_map(|points| (points, RingMode::Full));
    let ring = prop_oneof![full, Just((1, RingMode::Partial))];
    (any::<[u8; 16]>(), name(), copies, ring).prop_map(|(id, name, copies, (points, mode))| {
        Cluster {
            id: ClusterId(id),
            name,
            copies,
            points,
            mode,
        }
    })
}

fn contact() -> impl Strategy<Value = Contact> {
    let counters = (any::<u64>(), any::<u32>());
    // An IPv6 scope id is local to one board and is not encoded.
    let endpoint = (any::<std::net::IpAddr>(), any::<u16>()).prop_map(Into::into);
    (id(), name(), counters, any::<[u8; 16]>(), endpoint, text(8)).prop_map(
        |(id, name, (boot, renewal), life, endpoint, version)| Contact {
            id,
            name,
            boot,
            life: IncarnationId(life),
            renewal,
            endpoint,
            version,
        },
    )
}

pub(super) fn hello() -> impl Strategy<Value = Hello> {
    let fresh = (vec(any::<u8>(), 0..4), any::<[u8; 32]>());
    let pairing_states = vec![
        PairingState::Shut,
        PairingState::Closed,
        PairingState::Asks,
        PairingState::Window,
        PairingState::Code,
    ];
    let keys = (
        vec(any::<[u8; 8]>(), 0..4),
        any::<[u8; 32]>(),
        prop::sample::select(pairing_states),
    );
    let ring = (
        option::of(cluster()),
        any::<u64>(),
        any::<u64>(),
        any::<u64>(),
        any::<u64>(),
    );
    let board = (vec(any::<u8>(), 0..100), name(), contact());
    (fresh, ring, keys, board).prop_map(
        |(
            (versions, nonce),
            (cluster, established_ms, knowledge, stamp, wall_ms),
            (kids, share, door),
            (public_key, name, contact),
        )| {
            Hello {
                versions,
                nonce,
                public_key,
                cluster_name: name,
                cluster,
                established_ms,
                high_water: Stamp(stamp),
                wall_ms,
                knowledge: RosterDigest(knowledge),
                doubtful: knowledge & 1 == 1,
                kids,
                share,
                door,
                contact,
            }
        },
    )
}

fn roster_state() -> impl Strategy<Value = RosterState> {
    let standing = prop::sample::select(vec![
        Standing::Joining,
        Standing::Member,
        Standing::Leaving,
        Standing::Left,
        Standing::Forgotten,
        Standing::Diskless,
    ]);
    let entry = (id(), any::<u32>(), standing).prop_map(|(id, generation, standing)| Entry {
        id,
        generation,
        standing,
    });
    let parts = (cluster(), vec(entry, 0..5), vec(contact(), 0..5));
    parts.prop_map(|(cluster, entries, contacts)| RosterState {
        cluster,
        entries,
        contacts,
    })
}

fn incarnation() -> impl Strategy<Value = Incarnation> {
    (id(), any::<u64>(), any::<u32>()).prop_map(|(id, boot, renewal)| Incarnation {
        id,
        boot,
        renewal,
    })
}

fn chord_request() -> impl Strategy<Value = pointer::Request> {
    use pointer::Request;
    prop_oneof![
        Just(Request::Ping),
        Just(Request::State),
        id().prop_map(Request::Step),
        id().prop_map(Request::Confirm),
        Just(Request::Notify),
        (option::of(id()), vec(id(), 0..9)).prop_map(|(predecessor, successors)| {
            Request::Leaving {
                predecessor,
                successors,
            }
        }),
    ]
}

fn chord_reply() -> impl Strategy<Value = pointer::Reply> {
    use pointer::Reply;
    prop_oneof![
        Just(Reply::Ok),
        Just(Reply::NotMember),
        (option::of(id()), vec(id(), 0..9)).prop_map(|(predecessor, successors)| Reply::State {
            predecessor,
            successors,
        }),
        (vec(id(), 0..9), vec(id(), 0..33))
            .prop_map(|(owners, closer)| Reply::Step { owners, closer }),
        option::of(id()).prop_map(Reply::Mine),
        id().prop_map(Reply::Earlier),
    ]
}

fn operation_request() -> impl Strategy<Value = OperationRequest> {
    let goal = prop_oneof![
        bytes(300).prop_map(|bytes| OperationKind::Put(Value::Json(bytes))),
        Just(OperationKind::Get),
        Just(OperationKind::Remove),
    ];
    let consistency = prop::sample::select(vec![
        Consistency::One,
        Consistency::Quorum,
        Consistency::All,
    ]);
    (key(), goal, consistency).prop_map(|(key, goal, consistency)| OperationRequest {
        key,
        goal,
        consistency,
    })
}

fn operation_result() -> impl Strategy<Value = OperationResult> {
    let coverage =
        (0..4usize, 0..4usize, any::<bool>()).prop_map(|(acks, hinted, degraded)| Coverage {
            acks,
            hinted,
            degraded,
            is_buffered: false,
        });
    let value = bytes(300).prop_map(Value::Binary);
    let outcomes = vec![
        None,
        Some(WriteOutcome::Unknown),
        Some(WriteOutcome::NotWritten),
    ];
    let outcome = prop::sample::select(outcomes);
    let failed = (text(80), outcome, any::<[u32; 2]>(), vec(id(), 0..4));
    prop_oneof![
        (id(), version(), any::<bool>(), coverage.clone()).prop_map(
            |(node, version, existed, coverage)| OperationResult::Written {
                node,
                version,
                existed,
                coverage,
            }
        ),
        (value, version(), coverage).prop_map(|(value, version, coverage)| {
            OperationResult::Value {
                value,
                version,
                coverage,
            }
        }),
        Just(OperationResult::NotFound),
        failed.prop_map(
            |(reason, outcome, [acks, needed], absent)| OperationResult::Unavailable {
                reason,
                outcome,
                acks,
                needed,
                absent,
            }
        ),
        Just(OperationResult::Elsewhere),
    ]
}

fn ring_call() -> impl Strategy<Value = RingCall> {
    prop_oneof![
        any::<(u32, Option<[u8; 16]>, bool)>().prop_map(|(generation, cluster, diskless)| {
            RingCall::Join {
                generation,
                cluster: cluster.map(ClusterId),
                diskless,
            }
        }),
        (roster_state(), roster_digest())
            .prop_map(|(state, digest)| RingCall::Roster { state, digest }),
        roster_digest().prop_map(RingCall::Digest),
        (text(40), option::of(key()), any::<u32>()).prop_map(|(prefix, after, limit)| {
            RingCall::List {
                prefix,
                after,
                limit,
            }
        }),
        (text(40), option::of(key()), option::of(key()), any::<u32>()).prop_map(
            |(prefix, after, before, limit)| RingCall::ListReverse {
                prefix,
                after,
                before,
                limit
            }
        ),
        bytes(300).prop_map(RingCall::Relay),
        (id(), any::<u32>()).prop_map(|(board, generation)| RingCall::GiveUp { board, generation }),
        (any::<[u8; 16]>(), chord_request()).prop_map(|(cluster, request)| RingCall::Ask {
            cluster: ClusterId(cluster),
            request,
        }),
        operation_request().prop_map(RingCall::Operate),
        any::<[u8; 16]>().prop_map(|cluster| RingCall::Count {
            cluster: ClusterId(cluster),
        }),
        (
            text(40),
            option::of(key()),
            option::of(key()),
            any::<u32>(),
            vec(any::<[u8; 8]>(), 0..9)
        )
            .prop_map(|(prefix, after, until, limit, held)| RingCall::Differing {
                prefix,
                after,
                until,
                limit,
                held,
            }),
    ]
}

fn ring_reply() -> impl Strategy<Value = RingReply> {
    prop_oneof![
        roster_state().prop_map(RingReply::Roster),
        Just(RingReply::Same),
        (vec(item(), 0..4), any::<bool>())
            .prop_map(|(items, more)| RingReply::Items { items, more }),
        option::of(bytes(300)).prop_map(RingReply::Relayed),
        text(80).prop_map(RingReply::Refused),
        (chord_reply(), vec(contact(), 0..3))
            .prop_map(|(reply, contacts)| RingReply::Told { reply, contacts }),
        operation_result().prop_map(RingReply::Operated),
        contact().prop_map(RingReply::Nearer),
        (vec((id(), any::<bool>()), 0..9), option::of(contact()))
            .prop_map(|(boards, next)| RingReply::Counted { boards, next }),
        (vec(item(), 0..4), option::of(key()))
            .prop_map(|(items, next)| RingReply::Differing { items, next }),
    ]
}

fn write_result() -> impl Strategy<Value = WriteResult> {
    prop_oneof![
        Just(WriteResult::Stored),
        version().prop_map(WriteResult::Newer),
        Just(WriteResult::OtherView),
        any::<u64>().prop_map(|wall_ms| WriteResult::Future { wall_ms }),
        text(80).prop_map(WriteResult::Refused),
        Just(WriteResult::Unknown),
    ]
}

fn read_result() -> impl Strategy<Value = ReadResult> {
    prop_oneof![
        option::of(record()).prop_map(ReadResult::Found),
        option::of(record()).prop_map(ReadResult::Behind),
        Just(ReadResult::OtherView),
        text(80).prop_map(ReadResult::Failed),
        Just(ReadResult::Corrupt),
    ]
}

fn version_list() -> impl Strategy<Value = (u64, PlacementDigest, Vec<(Key, Version)>)> {
    let items = proptest::collection::vec((key(), version()), 0..4);
    (any::<u64>(), placement_digest(), items)
}

fn roster_digest() -> impl Strategy<Value = RosterDigest> {
    any::<u64>().prop_map(RosterDigest)
}

fn placement_digest() -> impl Strategy<Value = PlacementDigest> {
    any::<u64>().prop_map(PlacementDigest)
}

fn sync_request() -> impl Strategy<Value = SyncRequest> {
    let root = (placement_digest(), any::<[u8; 32]>());
    let cells = proptest::collection::vec((any::<u8>(), any::<[u8; 8]>()), 0..4);
    let blocks = proptest::collection::vec((any::<u8>(), cells), 0..4);
    prop_oneof![
        root.prop_map(|(agreement, root)| SyncRequest::Root { agreement, root }),
        (placement_digest(), any::<bool>(), blocks).prop_map(|(agreement, repair, blocks)| {
            SyncRequest::Cells {
                agreement,
                repair,
                blocks,
            }
        }),
    ]
}

fn sync_response() -> impl Strategy<Value = SyncResponse> {
    let blocks = proptest::collection::vec((any::<u8>(), any::<[u8; 8]>()), 0..4);
    let cells = proptest::collection::vec(any::<u16>().prop_map(Cell), 0..4);
    prop_oneof![
        Just(SyncResponse::Same),
        blocks.prop_map(SyncResponse::Blocks),
        cells.prop_map(SyncResponse::Differ),
        Just(SyncResponse::OtherView),
        text(80).prop_map(SyncResponse::Failed),
    ]
}

fn range_page() -> impl Strategy<Value = RangePage> {
    let versions = version_list();
    prop_oneof![
        any::<u64>().prop_map(|operation| RangePage::Ask { operation }),
        versions.prop_map(|(operation, agreement, items)| RangePage::Versions {
            operation,
            agreement,
            items,
        }),
        (any::<u64>(), option::of(vec(any::<u32>(), 0..20))).prop_map(|(operation, positions)| {
            RangePage::Missing {
                operation,
                positions,
            }
        }),
        any::<u64>().prop_map(|operation| RangePage::Done { operation }),
        version_list().prop_map(|(operation, agreement, items)| RangePage::Tombstones {
            operation,
            agreement,
            items,
        }),
        version_list().prop_map(|(_, agreement, items)| RangePage::Collect { agreement, items }),
    ]
}

fn code_step() -> impl Strategy<Value = CodeStep> {
    prop_oneof![
        any::<[u8; 32]>().prop_map(CodeStep::Share),
        any::<[u8; 32]>().prop_map(CodeStep::Tag),
        any::<u8>().prop_map(|left| CodeStep::Refused { left }),
    ]
}

fn note() -> impl Strategy<Value = mark::Note> {
    let hashes = any::<([u8; 32], [u8; 8], [u8; 32], Option<[u8; 32]>)>();
    (hashes, any::<(u32, Option<mark::Mark>, bool)>()).prop_map(
        |((set, kid, commitment, outcome), (round, mark, want))| mark::Note {
            set,
            kid,
            round,
            commitment,
            mark,
            outcome,
            want,
        },
    )
}

// Long function: one arm for each message.
pub(super) fn any_message() -> impl Strategy<Value = Message> {
    let write = (
        any::<u64>(),
        placement_digest(),
        any::<(bool, bool, bool)>(),
        item(),
    );
    prop_oneof![
        strong::strong().prop_map(Message::Strong),
        program::program().prop_map(Message::Program),
        integrity::message().prop_map(Message::Integrity),
        block::message().prop_map(Message::Block),
        file::message().prop_map(Message::File),
        hello().prop_map(Message::Hello),
        (vec(any::<u8>(), 0..80), option::of(any::<[u8; 32]>()))
            .prop_map(|(signature, mac)| Message::HelloAck { signature, mac }),
        (any::<u64>(), vec(any::<u8>(), 0..80))
            .prop_map(|(number, sealed)| Message::Rekey { number, sealed }),
        (any::<u64>(), vec(any::<u8>(), 0..80))
            .prop_map(|(number, sealed)| Message::Owner { number, sealed }),
        any::<[u8; 8]>().prop_map(|kid| Message::Rekeyed { kid }),
        any::<(u64, bool, bool)>().prop_map(|(version, is_on, is_stored)| Message::Privacy {
            privacy: roundel_base::keys::Privacy { version, is_on },
            is_stored,
        }),
        code_step().prop_map(Message::Code),
        note().prop_map(Message::Mark),
        (incarnation(), any::<u16>(), option::of(id())).prop_map(|(board, refuted, second)| {
            Message::Suspect(Suspicion {
                board,
                refuted,
                second,
            })
        }),
        (roster_digest(), any::<u64>(), bytes(300)).prop_map(|(knowledge, wall_ms, packet)| {
            Message::Swim {
                knowledge,
                wall_ms,
                packet,
            }
        }),
        (any::<u64>(), ring_call()).prop_map(|(call, body)| Message::RingCall { call, body }),
        (any::<u64>(), ring_reply()).prop_map(|(call, body)| Message::RingReply { call, body }),
        follow::message().prop_map(Message::Follow),
        (write, option::of(item())).prop_map(
            |((operation, agreement, (hint, taken, patient), item), segment)| {
                Message::ReplicaWrite(ReplicaWrite {
                    operation,
                    agreement,
                    hint,
                    taken,
                    patient,
                    item,
                    segment: segment.map(Box::new),
                })
            }
        ),
        (any::<u64>(), write_result())
            .prop_map(|(operation, result)| Message::WriteAck { operation, result }),
        (any::<u64>(), placement_digest(), key(), any::<bool>()).prop_map(
            |(operation, agreement, key, whole)| Message::Read {
                operation,
                agreement,
                key,
                whole,
            }
        ),
        (any::<u64>(), read_result())
            .prop_map(|(operation, result)| Message::ReadReply { operation, result }),
        range_page().prop_map(Message::RangePage),
        (any::<u64>(), sync_request())
            .prop_map(|(operation, body)| Message::SyncRequest { operation, body }),
        (any::<u64>(), sync_response())
            .prop_map(|(operation, body)| Message::SyncResponse { operation, body }),
        (any::<u8>(), text(80)).prop_map(|(kind, text)| Message::Error { kind, text }),
    ]
}
