//! Key ranges: a fixed division of the keys in their stored order.
//!
//! A cell is a hash of the key, so only a scan finds the keys of a cell. Replicas that also compare
//! a digest for each range need to scan only the ranges that differ.
//!
//! | Range | Keys |
//! |---|---|
//! | 0 | those of clients |
//! | 1 | own keys other than blocks |
//! | 2 to 257 | blocks, by the first byte of their extent |

use serde::{Deserialize, Serialize};

use super::item::Key;
use super::object::key::BLOCKS;

/// The keys after one boundary, up to and including the next.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct KeyRange(pub u16);

/// The text of the own keys after which the ranges of blocks begin.
const BOUNDARIES: [[u8; 3]; 256] = {
    let (mut all, mut byte, hex) = ([[0; 3]; 256], 0, b"0123456789abcdef");
    while byte < all.len() {
        all[byte] = [BLOCKS.as_bytes()[0], hex[byte / 16], hex[byte % 16]];
        byte += 1;
    }
    all
};
/// The text of the lowest own key.
const OWN_BOUNDARY: &str = "\0";

impl KeyRange {
    /// The first range of blocks.
    const FIRST_BLOCKS: u16 = 2;

    /// Returns all ranges, in order.
    pub fn all() -> impl Iterator<Item = Self> {
        (0..Self::FIRST_BLOCKS + BOUNDARIES.len() as u16).map(KeyRange)
    }

    /// Returns the range of a key.
    pub fn of(key: &Key) -> Self {
        if !key.is_own() || key.as_str() == OWN_BOUNDARY {
            return KeyRange(0);
        }
        let passed = BOUNDARIES.partition_point(|it| &it[..] < key.as_str().as_bytes());
        KeyRange(1 + passed as u16)
    }

    /// Returns whether this is a range of blocks.
    pub fn has_blocks(self) -> bool {
        self.0 >= Self::FIRST_BLOCKS
    }

    /// Returns the key after which the range begins; none for the first range.
    pub fn after(self) -> Option<Key> {
        match usize::from(self.0).checked_sub(Self::FIRST_BLOCKS.into()) {
            Some(index) => Key::own(str::from_utf8(BOUNDARIES.get(index)?).ok()?).ok(),
            None => Key::own(OWN_BOUNDARY).ok().filter(|_| self.0 > 0),
        }
    }
}

#[cfg(test)]
mod tests {
    use proptest::prelude::*;

    use super::*;
    use crate::object::{Extent, key};

    proptest! {
        #[test]
        fn key_lies_between_the_boundaries_of_its_range(
            text in "[\0bowxy][0-9a-g]{0,3}",
            is_own: bool,
        ) {
            let key = if is_own { Key::own(&text) } else { Key::new(&text) }.unwrap();
            let range = KeyRange::of(&key);
            prop_assert!(KeyRange::all().any(|it| it == range));
            prop_assert!(range.after().is_none_or(|it| it < key));
            prop_assert!(KeyRange(range.0 + 1).after().is_none_or(|it| key <= it));
        }

        #[test]
        fn block_is_in_the_range_of_its_first_byte(extent: [u8; 16], number: u32) {
            let range = KeyRange::of(&key::block(Extent(extent), number));
            prop_assert_eq!(range, KeyRange(2 + u16::from(extent[0])));
            prop_assert!(range.has_blocks());
        }
    }
}
