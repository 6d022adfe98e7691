//! Cells: the 65,536 equal parts of the ring, the unit of placement and of anti-entropy.
//!
//! A key is placed at the start of its cell, so all keys of a cell have the same replicas under any
//! roster. Replicas can therefore compare a cell by one digest (`base/tree.rs`), and no digest has
//! to be recomputed when a board joins or leaves. A cell is normally far smaller than the range
//! that one point of a board covers (in the largest ring of mode `full`, 131,072 points share the
//! 65,536 cells).

use std::fmt;

use serde::{Deserialize, Serialize};

use super::id::Id;

/// One part of the ring, identified by the first two bytes of its points.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug, Serialize, Deserialize)]
pub struct Cell(pub u16);

impl Cell {
    /// The number of cells in the ring.
    pub const COUNT: usize = 1 << 16;

    /// Returns the cell that contains a point.
    pub fn of(point: &Id) -> Self {
        let bytes = point.as_bytes();
        Cell(u16::from_be_bytes([bytes[0], bytes[1]]))
    }

    /// Returns the lowest point of the cell.
    pub fn start(self) -> Id {
        let mut bytes = [0; Id::BYTES];
        bytes[..2].copy_from_slice(&self.0.to_be_bytes());
        Id::from_bytes(bytes)
    }

    /// Returns the number of the cell's block. There are 256 blocks of 256 cells.
    pub fn block(self) -> u8 {
        (self.0 >> 8) as u8
    }
}

/// A set of cells, stored as a bitmap.
#[derive(Clone, PartialEq, Eq)]
pub struct CellSet(Box<[u64; Cell::COUNT / 64]>);

impl CellSet {
    /// Creates an empty set.
    pub fn empty() -> Self {
        CellSet(Box::new([0; Cell::COUNT / 64]))
    }

    /// Creates the set of all cells.
    pub fn full() -> Self {
        CellSet(Box::new([u64::MAX; Cell::COUNT / 64]))
    }

    /// Adds a cell.
    pub fn insert(&mut self, cell: Cell) {
        self.0[usize::from(cell.0 / 64)] |= 1 << (cell.0 % 64);
    }

    /// Adds the cells from `first` to `last`, both included.
    pub fn insert_run(&mut self, first: Cell, last: Cell) {
        for word in first.0 / 64..=last.0 / 64 {
            let from = first.0.saturating_sub(word * 64);
            let until = (last.0 - word * 64).min(63);
            self.0[usize::from(word)] |= u64::MAX << from & u64::MAX >> (63 - until);
        }
    }

    /// Removes a cell.
    pub fn remove(&mut self, cell: Cell) {
        self.0[usize::from(cell.0 / 64)] &= !(1 << (cell.0 % 64));
    }

    /// Whether the set contains the cell.
    pub fn contains(&self, cell: Cell) -> bool {
        self.0[usize::from(cell.0 / 64)] & (1 << (cell.0 % 64)) != 0
    }

    /// Whether the set is empty.
    pub fn is_empty(&self) -> bool {
        self.0.iter().all(|word| *word == 0)
    }

    /// The number of cells in the set.
    pub fn len(&self) -> usize {
        self.0.iter().map(|word| word.count_ones() as usize).sum()
    }

    /// Adds every cell of another set.
    pub fn extend(&mut self, other: &CellSet) {
        for (word, more) in self.0.iter_mut().zip(other.0.iter()) {
            *word |= more;
        }
    }

    /// Iterates over the cells in ascending order.
    pub fn iter(&self) -> impl Iterator<Item = Cell> + '_ {
        self.0.iter().enumerate().flat_map(|(index, word)| {
            let mut left = *word;
            std::iter::from_fn(move || {
                let bit = (left != 0).then(|| left.trailing_zeros())?;
                left &= left - 1;
                Some(Cell((index * 64) as u16 + bit as u16))
            })
        })
    }
}

impl FromIterator<Cell> for CellSet {
    fn from_iter<T: IntoIterator<Item = Cell>>(cells: T) -> Self {
        let mut set = CellSet::empty();
        for cell in cells {
            set.insert(cell);
        }
        set
    }
}

impl fmt::Debug for CellSet {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{} cells", self.len())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use proptest::prelude::*;

    proptest! {
        #[test]
        fn point_lies_in_its_cell_and_not_before_its_start(bytes: [u8; 32]) {
            let point = Id::from_bytes(bytes);
            let cell = Cell::of(&point);
            prop_assert!(cell.start() <= point);
            prop_assert_eq!(Cell::of(&cell.start()), cell);
            let last = cell.0 == u16::MAX;
            prop_assert!(last || point < Cell(cell.0 + 1).start());
        }

        #[test]
        fn insert_run_adds_every_cell_of_the_range(ends: (u16, u16), near in 0u16..200) {
            for (first, last) in [ends, (ends.0, ends.0.saturating_add(near))] {
                let (first, last) = (first.min(last), first.max(last));
                let mut set = CellSet::empty();
                set.insert_run(Cell(first), Cell(last));
                prop_assert!(set == (first..=last).map(Cell).collect());
            }
        }

        #[test]
        fn set_contains_the_inserted_cells(
            cells in proptest::collection::btree_set(any::<u16>(), 0..50),
        ) {
            let set: CellSet = cells.iter().copied().map(Cell).collect();
            prop_assert_eq!(set.len(), cells.len());
            prop_assert_eq!(set.is_empty(), cells.is_empty());
            let listed: Vec<u16> = set.iter().map(|cell| cell.0).collect();
            prop_assert_eq!(listed, cells.into_iter().collect::<Vec<_>>());
        }
    }
}
