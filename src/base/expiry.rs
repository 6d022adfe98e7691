//! The deadline of an ordinary value.
//!
//! The deadline is part of the value's version, so whatever compares or copies records keeps it,
//! and finds it without loading the value. In place of a board's id, such a version has:
//!
//! ```text
//! offset  0  a fixed marker, 6 bytes
//!         6  the first 17 bytes of the writer's id
//!        23  the deadline in milliseconds since 1970, u64 big-endian
//!        31  0 for the value, 1 for the tombstone that ends it
//! ```
//!
//! No version lies between those two, so the tombstone removes no later write.

use std::ops::{Range, RangeInclusive};

use crate::id::Id;
use crate::version::Version;

/// The range of an ordinary key's time to live in seconds: up to ten years.
pub const TTL_S: RangeInclusive<u64> = 1..=3_650 * 86_400;

const MARKER: [u8; 6] = *b"\xffuntil";
const WRITER: Range<usize> = 6..23;
const DEADLINE: Range<usize> = 23..31;
const IS_TOMBSTONE: usize = 31;

/// Returns a board's new version with a deadline, in milliseconds since 1970.
pub fn with_deadline(version: Version, deadline_ms: u64) -> Version {
    let mut node = [0; Id::BYTES];
    node[..MARKER.len()].copy_from_slice(&MARKER);
    node[WRITER].copy_from_slice(&version.node.as_bytes()[..WRITER.len()]);
    node[DEADLINE].copy_from_slice(&deadline_ms.to_be_bytes());
    Version {
        node: Id::from_bytes(node),
        ..version
    }
}

/// Returns the version `new` for the value that had the version `old`, with the same deadline.
pub fn carry_over(old: &Version, new: Version) -> Version {
    deadline_ms(old).map_or(new, |deadline_ms| with_deadline(new, deadline_ms))
}

/// Returns the deadline of the value with this version, in milliseconds since 1970.
#[inline]
pub fn deadline_ms(version: &Version) -> Option<u64> {
    let node = version.node.as_bytes();
    let is_live = node.starts_with(&MARKER) && node[IS_TOMBSTONE] == 0;
    is_live.then(|| u64::from_be_bytes(node[DEADLINE].try_into().expect("eight bytes")))
}

/// Returns the version of the tombstone that ends an expiring value.
pub fn tombstone_of(version: Version) -> Version {
    let mut node = *version.node.as_bytes();
    node[IS_TOMBSTONE] = 1;
    Version {
        node: Id::from_bytes(node),
        ..version
    }
}

/// Returns the beginning of the id of the board that wrote an expiring value.
#[inline]
pub(crate) fn writer_of(version: &Version) -> Option<&[u8]> {
    let node = version.node.as_bytes();
    node.starts_with(&MARKER).then(|| &node[WRITER])
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::merge::{is_written_by, kind_of};
    use crate::version::Stamp;

    proptest! {
        #[test]
        fn tombstone_lies_directly_above_its_value(
            stamp: u64, boards: [[u8; 32]; 2], deadlines: [u64; 2]
        ) {
            let plain = boards.map(|it| Version { stamp: Stamp(stamp), node: Id::from_bytes(it) });
            let [value, other] = [0, 1].map(|at| with_deadline(plain[at], deadlines[at]));
            let tombstone = tombstone_of(value);
            prop_assert_eq!(deadline_ms(&value), Some(deadlines[0]));
            prop_assert_eq!([deadline_ms(&tombstone), deadline_ms(&plain[0])], [None; 2]);
            prop_assert_eq!(deadline_ms(&carry_over(&value, plain[1])), Some(deadlines[0]));
            prop_assert!(value < tombstone && kind_of(&value).is_none());
            prop_assert!([other, plain[1]].iter().all(|it| (*it < value) == (*it < tombstone)));
            prop_assert!(is_written_by(&value, &plain[0].node));
            prop_assert!(!is_written_by(&value, &plain[1].node));
        }
    }
}
