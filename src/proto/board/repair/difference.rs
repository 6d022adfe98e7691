//! The keys in which a replica may differ from this board.

use std::collections::BTreeSet;

use roundel_base::cell::CellSet;
use roundel_base::item::Key;
use roundel_base::range::KeyRange;

/// The keys that are in one of the cells and also in one of the ranges, and perhaps all blocks.
#[derive(Clone, Debug)]
pub(in crate::board) struct Difference {
    pub(super) cells: CellSet,
    pub(super) ranges: BTreeSet<KeyRange>,
    /// Blocks were not compared, and the replica has room for those that it lacks.
    pub(super) has_all_blocks: bool,
}

impl Default for Difference {
    fn default() -> Self {
        Difference {
            cells: CellSet::empty(),
            ranges: BTreeSet::new(),
            has_all_blocks: false,
        }
    }
}

impl Difference {
    /// Returns the smallest difference that covers a key.
    pub(super) fn of(key: &Key) -> Self {
        Difference {
            cells: CellSet::from_iter([key.cell()]),
            ranges: BTreeSet::from([KeyRange::of(key)]),
            has_all_blocks: false,
        }
    }

    pub(super) fn all_blocks() -> Self {
        Difference {
            has_all_blocks: true,
            ..Difference::default()
        }
    }

    pub(super) fn extend(&mut self, other: &Difference) {
        self.cells.extend(&other.cells);
        self.ranges.extend(&other.ranges);
        self.has_all_blocks |= other.has_all_blocks;
    }

    pub(super) fn covers(&self, key: &Key) -> bool {
        let range = KeyRange::of(key);
        (self.has_all_blocks && range.has_blocks())
            || (self.ranges.contains(&range) && self.cells.contains(key.cell()))
    }

    /// Returns whether some key of a range may be covered.
    pub(super) fn touches(&self, range: KeyRange) -> bool {
        (self.has_all_blocks && range.has_blocks()) || self.ranges.contains(&range)
    }
}
