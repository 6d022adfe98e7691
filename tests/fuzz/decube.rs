//! Fuzz targets for the input of foreign peers, and for the stored records of merged values.

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::item::{Item, Key, Record, Value};
use roundel::base::limit;
use roundel::base::member::ClusterId;
use roundel::base::merge::{BoardTag, Merged, Mutation, Writer, join, shown};
use roundel::base::version::Stamp;
use roundel::decube::wire::frame::{DELTA, Frame, Header, Version};
use roundel::decube::wire::{Batch, Change, Delta, Sender, SyncRequest, emit_deltas, token};
use roundel::wire::jsonrpc::Json;

/// A frame. A fuzzer rarely finds a checksum, so the input is also tried as a payload.
pub fn frame(bytes: &[u8]) {
    if let Some((header, payload)) = bytes.split_first_chunk()
        && let Ok(header) = Header::parse(*header)
        && header.payload_bytes() == payload.len()
        && let Ok(frame) = header.with_payload(Bytes::copy_from_slice(payload))
    {
        assert_eq!(frame.encode(), bytes);
        payload_of(&frame);
    }
    payload_of(&Frame {
        version: Version::V1_1,
        kind: DELTA,
        payload: Bytes::copy_from_slice(bytes),
    });
}

fn payload_of(frame: &Frame) {
    if let Ok(message) = frame.message() {
        assert!(message.len() <= limit::MESSAGE_BYTES_MAX);
        let again = Frame::new(frame.version, frame.kind, message.to_vec());
        assert_eq!(again.message().as_ref(), Ok(&message));
        delta(&message);
    }
}

/// The message of a frame, or the body of a request. Its deltas are applied to one key in turn,
/// each followed by the board's own changes.
pub fn delta(bytes: &[u8]) {
    let Ok(json) = Json::parse_bytes(bytes) else {
        return;
    };
    let _ = (SyncRequest::parse(json), token(json));
    let deltas = Batch::parse(json).map_or(vec![json], |batch| batch.operations);
    let mut record = None;
    for delta in deltas.into_iter().filter_map(|it| Delta::parse(it).ok()) {
        let Change::Merge(mutation) = delta.change else {
            continue;
        };
        if mutation.check().is_ok() && apply(&mut record, &mutation) {
            let mut twice = record.clone();
            apply(&mut twice, &mutation);
            assert_eq!(twice, record, "a delta is idempotent");
            if let Some(record) = &record {
                check_deltas(record);
                change(record);
            }
        }
    }
}

/// Two encoded states of a merged value, as a damaged SD card or another board may supply them.
pub fn record(bytes: &[u8]) {
    let Ok((first, rest)) = postcard::take_from_bytes::<Merged>(bytes) else {
        return;
    };
    let second = postcard::from_bytes::<Merged>(rest).unwrap_or_else(|_| first.clone());
    let (Some(a), Some(b)) = (first.to_record(), second.to_record()) else {
        return;
    };
    let joined = join(&a, &b);
    change(&joined);
    let _ = deltas_of(&joined);
    let _ = joined.value.clone().map(|it| shown(it, &joined.version));
    let is_valid = |state: &Merged| state.clone().validated().as_ref() == Ok(state);
    if is_valid(&first) && is_valid(&second) {
        assert_eq!(Merged::of(&a), Some(first));
        assert_eq!(join(&b, &a), joined, "the join is commutative");
    }
}

/// Applies a mutation as a board does. Returns false if it is refused.
fn apply(record: &mut Option<Record>, mutation: &Mutation) -> bool {
    let mut writer = Writer {
        board: BoardTag::new(&Id::ZERO, ClusterId(Default::default())),
        remembered: None,
        number_min: 0,
        is_complete: true,
    };
    let stamp = record.as_ref().map_or(Stamp(0), |it| it.version.stamp);
    let applied = writer.apply(record.as_ref(), mutation, stamp.next());
    applied.map(|applied| *record = applied.record).is_ok()
}

/// Tries every kind of change on a record.
fn change(record: &Record) {
    let names = || vec!["a".to_owned()];
    for mutation in [
        Mutation::Count(-1),
        Mutation::AddElements(names()),
        Mutation::RemoveElements(names()),
        Mutation::SetFields(vec![("a".to_owned(), "1".into())]),
        Mutation::RemoveFields(names()),
    ] {
        apply(&mut Some(record.clone()), &mutation);
    }
}

fn deltas_of(record: &Record) -> String {
    let item = Item {
        key: Key::new("k").expect("a key"),
        record: record.clone(),
    };
    let sender = Sender {
        id: Id::ZERO,
        public_key: &[],
        sign: &|_| None,
    };
    format!("[{}]", emit_deltas(&item, sender).expect("it was encoded"))
}

/// Checks that the deltas of a record give an empty board the same value.
fn check_deltas(record: &Record) {
    let text = deltas_of(record);
    // The array can make the text too deep.
    let Ok(list) = Json::parse(&text) else {
        return assert!(serde_json::from_str::<&serde_json::value::RawValue>(&text).is_ok());
    };
    let mut copy = None;
    for json in list.elements(3).expect("an array") {
        let change = Delta::parse(json).expect("a board's delta is valid").change;
        match change {
            Change::Merge(mutation) => assert!(apply(&mut copy, &mutation)),
            // A timestamp that rounds to zero is sent as none.
            Change::Write(value) => return assert_eq!(value, record.value),
        }
    }
    let value = |record: &Record| -> Option<Value> { record.value.clone() };
    assert_eq!(copy.as_ref().and_then(value), record.value);
}
