//! A segment: consecutive readings of one key that one board has taken.
//!
//! Only that board writes it, so a later version has all readings of an earlier one. Its own key is
//! `k`, the client's key, NUL, the inverted timestamp at which it was opened, and the first 8 bytes
//! of the board's id, the last two in hex. A key's newest segment thus sorts first. A segment lies
//! in the cell of its client's key, so both have the same replicas.
//!
//! The value is a sequence of readings in postcard: the milliseconds since the opening and the
//! counter of the timestamp, 0 for JSON or 1 for bytes, and the bytes with their length.

use bytes::Bytes;

use crate::id::Id;
use crate::item::{Key, Value};
use crate::version::Stamp;

/// The first letter of the keys of segments.
pub const LETTER: &str = crate::item::SEGMENT_LETTER;
/// The readings of a segment are less than this many milliseconds after its opening. So a reader
/// knows which segments a range of time needs.
pub const SPAN_MS: u64 = 3_600_000;

/// One value of a key's past.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reading {
    /// The timestamp of the write.
    pub stamp: Stamp,
    /// The value as a get would have returned it.
    pub value: Value,
}

/// A reading that borrows its value from a segment.
#[derive(Clone, Copy, Debug)]
pub struct Encoded<'a> {
    /// The timestamp of the write.
    pub stamp: Stamp,
    /// The value is not JSON.
    pub is_binary: bool,
    /// The value.
    pub bytes: &'a [u8],
}

impl Encoded<'_> {
    /// Returns a reading that shares the buffer of its segment.
    ///
    /// # Panics
    /// If the value is not part of `segment`.
    pub fn to_reading(self, segment: &Bytes) -> Reading {
        let bytes = segment.slice_ref(self.bytes);
        Reading {
            stamp: self.stamp,
            value: match self.is_binary {
                true => Value::Binary(bytes),
                false => Value::Json(bytes),
            },
        }
    }
}

/// The parts of a segment's key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SegmentName<'a> {
    /// The client's key.
    pub key: &'a str,
    /// The timestamp at which the segment was opened. No reading is earlier.
    pub opened: Stamp,
    /// The beginning of the writer's id.
    pub writer: u64,
}

impl<'a> SegmentName<'a> {
    /// Names a segment that a board opens.
    pub fn new(key: &'a Key, opened: Stamp, board: &Id) -> Self {
        let (first, _) = board.as_bytes().as_chunks();
        SegmentName {
            key: key.as_str(),
            opened,
            writer: u64::from_be_bytes(first[0]),
        }
    }

    /// Parses the key of a segment.
    pub fn of(key: &'a Key) -> Option<Self> {
        let client_key = key.client_key()?;
        let numbers = key.as_str().get(LETTER.len() + client_key.len() + 1..)?;
        let (opened, writer) = numbers.split_at_checked(16)?;
        Some(SegmentName {
            key: client_key,
            opened: Stamp(!u64::from_str_radix(opened, 16).ok()?),
            writer: u64::from_str_radix(writer, 16).ok()?,
        })
    }

    /// Returns the own key.
    ///
    /// # Panics
    /// If the client's key is too long to be one.
    pub fn to_key(self) -> Key {
        let (prefix, opened) = (prefix_of(self.key), !self.opened.0);
        let text = format!("{prefix}{opened:016x}{:016x}", self.writer);
        Key::own(&text).expect("a client's key leaves room for the suffix")
    }
}

/// Returns the text with which the segments of a client's key begin.
pub fn prefix_of(key: &str) -> String {
    format!("{LETTER}{key}\0")
}

/// Returns the key after which a scan finds the segments that were opened at `latest` or earlier.
///
/// # Panics
/// If the client's key is too long to be one.
pub fn start_at(key: &str, latest: Stamp) -> Key {
    let text = format!("{}{:016x}", prefix_of(key), !latest.0);
    Key::own(&text).expect("a client's key leaves room for the suffix")
}

/// Encodes the readings of a segment that spans them.
pub fn encode<'a>(opened: Stamp, readings: impl Iterator<Item = &'a Reading> + Clone) -> Value {
    let size: usize = readings.clone().map(|it| it.value.bytes().len() + 8).sum();
    let encoded = readings.fold(Vec::with_capacity(size), |out, it| {
        let offset_ms = it.stamp.wall_ms().saturating_sub(opened.wall_ms());
        let entry = (offset_ms, it.stamp.counter(), &it.value);
        postcard::serialize_with_flavor(&entry, out).expect("a vector has room")
    });
    Value::Binary(encoded.into())
}

/// Decodes the readings of a segment, up to any that is malformed.
pub fn decode(opened: Stamp, mut segment: &[u8]) -> impl Iterator<Item = Encoded<'_>> {
    std::iter::from_fn(move || {
        let entry = postcard::take_from_bytes::<(u32, u16, bool, &[u8])>(segment);
        let ((offset_ms, counter, is_binary, bytes), rest) = entry.ok()?;
        segment = rest;
        Some(Encoded {
            stamp: Stamp::new(opened.wall_ms() + u64::from(offset_ms), counter),
            is_binary,
            bytes,
        })
    })
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;

    proptest! {
        #[test]
        fn name_round_trips_and_lies_in_the_cell_of_its_key(
            text in "[k\0aé0-9]{1,40}", opened in 1..u64::MAX, board: [u8; 32]
        ) {
            let key = Key::new(&text).unwrap();
            let name = SegmentName::new(&key, Stamp(opened), &Id::from_bytes(board));
            let own = name.to_key();
            prop_assert_eq!(SegmentName::of(&own), Some(name));
            prop_assert_eq!(own.cell(), key.cell());
            prop_assert!(start_at(&text, Stamp(opened)) < own);
            prop_assert!(own < start_at(&text, Stamp(opened - 1)));
        }

        #[test]
        fn readings_round_trip(
            opened_ms in 0..1_u64 << 47,
            entries in prop::collection::vec((0..SPAN_MS, any::<(u16, bool, Vec<u8>)>()), 0..9),
        ) {
            let readings = entries.into_iter().map(|(offset_ms, (counter, is_json, bytes))| {
                let value = if is_json { Value::Json } else { Value::Binary }(bytes.into());
                Reading { stamp: Stamp::new(opened_ms + offset_ms, counter), value }
            });
            let (opened, readings) = (Stamp::new(opened_ms, 0), Vec::from_iter(readings));
            let encoded = encode(opened, readings.iter());
            let decoded = decode(opened, encoded.bytes()).map(|it| it.to_reading(encoded.bytes()));
            prop_assert_eq!(Vec::from_iter(decoded), readings);
        }
    }

    #[test]
    fn layout_matches_the_documentation() {
        let (key, opened) = (Key::new("t").unwrap(), Stamp::new(1, 0));
        let name = SegmentName::new(&key, opened, &Id::from_bytes([7; 32]));
        let expected = "kt\0fffffffffffeffff0707070707070707";
        assert_eq!(name.to_key().as_str(), expected);
        let (stamp, value) = (Stamp::new(6, 2), Value::Json("21".into()));
        let encoded = encode(opened, [Reading { stamp, value }].iter());
        assert_eq!(encoded.bytes()[..], [5, 2, 0, 2, b'2', b'1']);
        let longest = Key::new(&"k".repeat(crate::limit::KEY_BYTES_MAX)).unwrap();
        SegmentName::new(&longest, opened, &Id::ZERO).to_key();
    }
}
