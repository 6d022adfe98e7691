//! Tests of frames and messages. The expected bytes are spelt out, so that they pin the format.

use bytes::Bytes;
use proptest::prelude::*;
use proptest::test_runner::RngSeed;

use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit::MESSAGE_BYTES_MAX;
use roundel_base::merge::{Actor, Entry, Field, Kind, Lane, Merged, Mutation, Part};
use roundel_base::version::{Stamp, Version as ItemVersion};
use roundel_wire::jsonrpc::Json;

use super::frame::{DELTA, Frame, FrameError, Header, PayloadError, Version};
use super::object::{nanos_of, stamp_of};
use super::{Batch, Change, Delta, MessageError, Sender, SyncRequest, emit_deltas};

fn decode(bytes: &Bytes) -> Result<Frame, FrameError> {
    let header = Header::parse(*bytes.first_chunk().unwrap())?;
    header.with_payload(bytes.slice(8..))
}

fn message_of(payload: &[u8]) -> Result<Bytes, PayloadError> {
    let frame = Frame {
        version: Version::V1_1,
        kind: DELTA,
        payload: Bytes::copy_from_slice(payload),
    };
    frame.message()
}

fn parse(text: &str) -> Result<Delta, MessageError> {
    Delta::parse(Json::parse(text).unwrap())
}

fn state_of(delta: Delta) -> Merged {
    match delta.change {
        Change::Merge(Mutation::Join(state)) => state,
        other => panic!("{other:?}"),
    }
}

/// Encodes a record with the signed bytes in place of a signature, and parses its deltas.
fn round_trip(record: Record) -> Vec<Delta> {
    let sender = Sender {
        id: Id::of(b"key"),
        public_key: b"key",
        sign: &|message| Some(message.to_vec()),
    };
    let key = Key::new("a \"quoted\"\nkey").unwrap();
    let item = Item { key, record };
    let text = format!("[{}]", emit_deltas(&item, sender).unwrap());
    let list = Json::parse(&text).unwrap().elements(3).unwrap();
    let deltas: Vec<Delta> = list.iter().map(|it| Delta::parse(*it).unwrap()).collect();
    for delta in &deltas {
        let signed = delta.signed.as_ref().unwrap();
        assert_eq!(
            (&delta.key, &signed.message),
            (&item.key, &signed.signature)
        );
    }
    deltas
}

fn any_stamp() -> impl Strategy<Value = Stamp> {
    (1..1_u64 << 42, any::<u16>()).prop_map(|(ms, counter)| Stamp::new(ms, counter))
}

fn any_part() -> impl Strategy<Value = Part> {
    let names = prop::collection::vec("\\PC{1,6}|[\"\\\\\n]", 0..4);
    let numbers = (0..1_u64 << 62, any::<u64>(), any::<u64>());
    let parts = (0..3_usize, any::<[u8; 16]>(), numbers, any_stamp(), names);
    parts.prop_map(|(kind, actor, (from, plus, minus), born, names)| {
        let kind = Kind::ALL[kind];
        let is_counter = kind == Kind::Counter;
        let (plus, minus) = if is_counter { (plus, minus) } else { (0, 0) };
        let lane = |from| Lane {
            from,
            to: from + 4,
            plus,
            minus,
            born,
            last: born.next(),
        };
        let entry = |(number, name)| Entry {
            number,
            name,
            field: (kind == Kind::Map).then(|| Field {
                stamp: born,
                json: ["null", "{\"a\": [1.50]}"][number as usize % 2].into(),
            }),
        };
        let names = names.into_iter().filter(|_| !is_counter);
        Part {
            kind,
            actor: Actor(actor),
            lanes: vec![lane(from), lane(from + 5)],
            entries: (from + 3..).zip(names).map(entry).collect(),
        }
    })
}

proptest! {
    #![proptest_config(ProptestConfig { rng_seed: RngSeed::Fixed(1), ..Default::default() })]

    #[test]
    fn frames_round_trip_in_both_versions(
        kind: u8,
        piece in prop::collection::vec(any::<u8>(), 0..400),
        repeats in 1..5_usize,
    ) {
        let message = piece.repeat(repeats);
        for version in [Version::V1_0, Version::V1_1] {
            let frame = Frame::new(version, kind, message.clone());
            prop_assert!(frame.payload.len() <= message.len() + 1);
            prop_assert_eq!(decode(&frame.encode()).unwrap(), frame.clone());
            prop_assert_eq!(frame.message().unwrap(), &message);
        }
    }

    #[test]
    fn timestamps_round_trip_and_keep_their_order(stamp in any_stamp(), nanos in 0..1_u64 << 62) {
        prop_assert_eq!(stamp_of(nanos_of(stamp)), stamp);
        prop_assert!(nanos_of(stamp) < nanos_of(stamp.next()));
        prop_assert!(stamp_of(nanos) <= stamp_of(nanos + 1));
        prop_assert!(nanos_of(stamp_of(nanos)) <= nanos);
    }

    #[test]
    fn merged_values_round_trip(parts in prop::collection::vec(any_part(), 1..6), since: u16) {
        let state = Merged { since: Stamp(since.into()), parts }.validated().unwrap();
        let states = round_trip(state.to_record().unwrap()).into_iter().map(state_of);
        prop_assert_eq!(states.reduce(Merged::join).unwrap(), state);
    }

    #[test]
    fn plain_values_round_trip(stamp in any_stamp(), bytes: Vec<u8>) {
        let json = |text: &'static str| Some(Value::Json(text.into()));
        for value in [None, json("null"), json("[1.0, 2]"), Some(Value::Binary(bytes.into()))] {
            let version = ItemVersion { stamp, node: Id::ZERO };
            let deltas = round_trip(Record { version, value: value.clone() });
            prop_assert_eq!(&deltas[0].change, &Change::Merge(Mutation::Assign { value, stamp }));
        }
    }
}

#[test]
fn bad_headers_and_checksums_are_refused() {
    let good = Frame::new(Version::V1_0, DELTA, b"{}".to_vec()).encode();
    let changed = |at: usize, byte| {
        let mut bytes = good.to_vec();
        bytes[at] = byte;
        decode(&bytes.into()).unwrap_err()
    };
    assert_eq!(changed(0, 3), FrameError::Version(3));
    assert_eq!(changed(3, 0x10), FrameError::TooLong(MESSAGE_BYTES_MAX + 2));
    assert!(matches!(changed(1, 2), FrameError::Checksum { .. }));
    assert!(matches!(changed(9, b']'), FrameError::Checksum { .. }));
}

#[test]
fn inflated_length_is_checked_before_inflating_and_must_be_exact() {
    // One literal, nine copies of it, and five literals.
    let block = b"\x15a\x01\x00\x50bcdef";
    let inflate = |length: u32| message_of(&[&[1], &length.to_be_bytes()[..], block].concat());
    assert_eq!(inflate(15).unwrap(), "aaaaaaaaaabcdef");
    for length in [0, 14, 16, 1 << 20] {
        assert_eq!(inflate(length), Err(PayloadError::Block), "{length}");
    }
    for length in [(1 << 20) + 1, u32::MAX] {
        assert_eq!(inflate(length), Err(PayloadError::TooLong(length as usize)));
    }
    assert_eq!(message_of(b"\x01\0\0"), Err(PayloadError::Block));
    assert_eq!(message_of(b"{}"), Err(PayloadError::Flag));
    assert_eq!(message_of(b""), Err(PayloadError::Flag));
    let largest = Frame::new(Version::V1_1, DELTA, vec![b' '; MESSAGE_BYTES_MAX]);
    assert!(largest.is_compressed());
    assert_eq!(largest.message().unwrap().len(), MESSAGE_BYTES_MAX);
}

#[test]
fn signatures_cover_the_documented_bytes() {
    let id = Id::of(b"key");
    let proof = r#""public_key": "a2V5", "signature": "AQ==""#;
    let delta = parse(&format!(
        r#"{{"node_id": "{id}", "type": "lww", "key": "\u006b", "data": {{ "value": 1 }},
            "timestamp": 258, "vector_clock": {{"b": 2, "a": 1}}, {proof}}}"#
    ));
    let expected = format!(
        "decube delta 1\0\0\0\x40{id}\0\0\0\x03lww\0\0\0\x01k\0\0\0\x0e{{ \"value\": 1 }}\
         \0\0\0\x08\0\0\0\0\0\0\x01\x02\
         \0\0\0\x01a\0\0\0\x08\0\0\0\0\0\0\0\x01\0\0\0\x01b\0\0\0\x08\0\0\0\0\0\0\0\x02"
    );
    assert_eq!(delta.unwrap().signed.unwrap().message, expected.as_bytes());
    let batch = format!(r#"{{"operations": [ 1], {proof}}}"#);
    let batch = Batch::parse(Json::parse(&batch).unwrap()).unwrap();
    let expected = b"decube batch 1\0\0\0\x04[ 1]";
    assert_eq!(batch.signed.unwrap().message, expected);
}

#[test]
fn totals_by_node_are_lanes_from_zero() {
    let counter = |data: &str| {
        let head = r#""type": "pncounter", "key": "k", "timestamp": 9000000"#;
        state_of(parse(&format!("{{{head}, \"data\": {data}}}")).unwrap())
    };
    let totals = counter(r#"{"p": {"a": 5, "b": 1}, "n": {"c": 4, "a": 2}, "born": 1000000}"#);
    let lanes = counter(
        r#"{"born": 1000000, "lanes": [{"actor": "a", "from": 0, "to": 7, "plus": 5, "minus": 2},
            {"actor": "b", "from": 0, "to": 1, "plus": 1},
            {"actor": "c", "from": 0, "to": 4, "minus": 4, "born": 1000000, "last": 9000000}]}"#,
    );
    assert_eq!(totals, lanes);
}

#[test]
fn decubes_own_examples_are_read() {
    let delta = parse(
        r#"{"type": "delta", "node_id": "node-001", "vector_clock": {"node-001": 5},
            "data": {"key": "snapshots:1", "value": {}}, "signature": null, "timestamp": 0}"#,
    );
    let Delta { key, change, .. } = delta.unwrap();
    let value = Some(Value::Json("{}".into()));
    assert_eq!(
        (key.as_str(), change),
        ("snapshots:1", Change::Write(value))
    );
    let request = r#"{"node_id": "node-001", "vector_clock": null, "merkle_root": "AAAA"}"#;
    let request = SyncRequest::parse(Json::parse(request).unwrap()).unwrap();
    assert_eq!((&*request.prefix, request.merkle_root), ("", None));
}

#[test]
fn bad_deltas_are_refused_with_the_broken_rule() {
    let lane = r#"{"actor": "a", "from": 0, "to": 5}"#;
    let entry = |members: &str| format!(r#"{{"lanes": [{lane}], "entries": [{{{members}}}]}}"#);
    #[rustfmt::skip]
    let cases = [
        ("gcounter", "{}".into(), "member 'type' must be lww"),
        ("lww", "7".into(), "must be a JSON object"),
        ("lww", "{}".into(), "exactly one of"),
        ("lww", r#"{"value": 1, "removed": true}"#.into(), "exactly one of"),
        ("lww", r#"{"value": 1, "key": "other"}"#.into(), "member 'key'"),
        ("lww", r#"{"value_base64": "a"}"#.into(), "base64"),
        ("lww", r#"{"valeu": 1}"#.into(), "no member 'valeu'"),
        ("orset", r#"{"p": {"a": 1}}"#.into(), "with lanes"),
        ("pncounter", r#"{"p": {"a": -1}}"#.into(), "whole numbers"),
        ("pncounter", r#"{"p": {"a": 18446744073709551615}, "n": {"a": 9}}"#.into(), "2^63"),
        ("pncounter", r#"{"lanes": {}}"#.into(), "an array"),
        ("pncounter", r#"{"lanes": [{"actor": "a", "to": 1}]}"#.into(), "member 'from'"),
        ("pncounter", format!(r#"{{"lanes": [{lane}, {lane}]}}"#), "overlap"),
        ("pncounter", format!(r#"{{"lanes": [{lane}], "since": 9000000}}"#), "since < born"),
        ("pncounter", format!(r#"{{"lanes": [{lane}], "born": 1e6}}"#), "nanoseconds"),
        ("orset", entry(r#""actor": "a", "number": 6, "name": "x""#), "in a lane"),
        ("orset", entry(r#""actor": "b", "number": 1, "name": "x""#), "needs a lane"),
        ("orset", entry(r#""actor": "a", "number": 1, "name": "\ud800""#), "must be text"),
        ("lwwmap", entry(r#""actor": "a", "number": 1, "name": "x""#), "need a value"),
    ];
    for (kind, data, rule) in cases {
        let text = format!(r#"{{"type":"{kind}","key":"k","timestamp":9000000,"data":{data}}}"#);
        let error = parse(&text).unwrap_err().to_string();
        assert!(error.contains(rule), "{text}: {error}");
    }
    let plain = r#""type": "lww", "data": {"value": 1}"#;
    for (members, rule) in [
        (r#""key": """#, "1 to 1024 bytes"),
        (r#""key": "k", "signature": "AQ==""#, "member 'public_key'"),
        (r#""key":"k","signature":"AQ==","public_key":"""#, "node_id"),
        (r#""key": "k", "timestamp": 9223372036854775808"#, "2^63"),
    ] {
        let error = parse(&format!("{{{plain}, {members}}}")).unwrap_err();
        assert!(error.to_string().contains(rule), "{members}: {error}");
    }
}
