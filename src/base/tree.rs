//! The hash tree over a board's items, with which two replicas find their differences without
//! listing all keys.
//!
//! ```text
//! root   SHA-256(0x01 ‖ level 0 ‖ (block number ‖ block digest)…)   over blocks with items
//! block  SHA-256(0x01 ‖ level 1 ‖ (cell number ‖ cell digest)…)     over cells with items
//! cell   the sum, modulo 2^128, of its items' digests
//! item   SHA-256(0x00 ‖ key length u32be ‖ key ‖ stamp u64be ‖ node id), its first 128 bits
//! ```
//!
//! The tree depends only on the state, not on the order in which items arrived. A cell is a sum (an
//! incremental multiset hash: Bellare and Micciancio 1997, AdHASH), so a put updates the sixteen
//! bytes of one cell and reads nothing else. The store persists them in the put's own commit.
//! Blocks and root are hashed on demand, over only the cells that both boards should hold. That set
//! changes with the roster, but no stored digest does. A version identifies its value, so the value
//! itself is not hashed; the storage's own checksums protect it.
//!
//! Two more sets of sums serve stores with many files: one for each [`KeyRange`], and the part of
//! each cell that is due to blocks of files. Older releases do not update them in a store. They are
//! current exactly if they add up to the same total as the cells.
//!
//! Sums give no protection from a member that forges items; members are trusted (SECURITY).

use std::fmt;
use std::sync::Arc;

use sha2::{Digest, Sha256};

use super::cell::{Cell, CellSet};
use super::item::Key;
use super::range::KeyRange;
use super::version::Version;

const ITEM: u8 = 0x00;
const NODE: u8 = 0x01;
const CELLS_PER_BLOCK: usize = 256;

/// Digest of a block or of the root.
pub type NodeDigest = [u8; 32];

/// Returns the digest of one item. A cell's digest is the sum of these.
pub fn item_digest(key: &Key, version: Version) -> u128 {
    let mut hash = Sha256::new();
    hash.update([ITEM]);
    let key = key.to_bytes();
    hash.update((key.len() as u32).to_be_bytes());
    hash.update(key);
    hash.update(version.stamp.0.to_be_bytes());
    hash.update(version.node.as_bytes());
    let digest: [u8; 32] = hash.finalize().into();
    u128::from_be_bytes(digest[..16].try_into().expect("sixteen bytes of a digest"))
}

/// One of the sums that a tree keeps.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Sum {
    /// All items of a cell.
    Cell(Cell),
    /// The blocks of files in a cell.
    FileBlocks(Cell),
    /// All items of a key range.
    Range(KeyRange),
}

impl Sum {
    /// Returns the sums that include a key.
    pub fn of(key: &Key) -> impl Iterator<Item = Sum> + use<> {
        let (cell, range) = (key.cell(), KeyRange::of(key));
        let file_blocks = range.has_blocks().then_some(Sum::FileBlocks(cell));
        [Sum::Cell(cell), Sum::Range(range)]
            .into_iter()
            .chain(file_blocks)
    }

    /// Returns all sums, the cells first.
    pub fn all() -> impl Iterator<Item = Sum> {
        let cells = || (0..=u16::MAX).map(Cell);
        let of_cells = cells().map(Sum::Cell).chain(cells().map(Sum::FileBlocks));
        of_cells.chain(KeyRange::all().map(Sum::Range))
    }
}

/// Up to 65,536 sums, in blocks that are allocated on first use. A clone shares the blocks.
#[derive(Clone, Default)]
struct Sums {
    blocks: Vec<Option<Arc<[u128; CELLS_PER_BLOCK]>>>,
    total: u128,
}

impl Sums {
    fn get(&self, index: u16) -> u128 {
        let block = self.blocks.get(usize::from(index >> 8));
        let sums = block.and_then(Option::as_ref);
        sums.map_or(0, |sums| sums[usize::from(index & 0xff)])
    }

    fn set(&mut self, index: u16, digest: u128) {
        let (before, block) = (self.get(index), usize::from(index >> 8));
        if digest == before {
            return;
        }
        self.total = self.total.wrapping_sub(before).wrapping_add(digest);
        if self.blocks.len() <= block {
            self.blocks.resize(block + 1, None);
        }
        let sums = self.blocks[block].get_or_insert_with(|| Arc::new([0; CELLS_PER_BLOCK]));
        Arc::make_mut(sums)[usize::from(index & 0xff)] = digest;
    }
}

/// The hash tree of 65,536 cells. A clone is a cheap snapshot. Trees are equal if their cells are.
#[derive(Clone, Default)]
pub struct Tree {
    cells: Sums,
    file_blocks: Sums,
    ranges: Sums,
}

impl Tree {
    /// Returns a cell's digest; 0 if the cell is empty.
    pub fn cell(&self, cell: Cell) -> u128 {
        self.cells.get(cell.0)
    }

    /// The sum over all cells: equal where exactly the same versions of the same keys are held.
    pub fn total(&self) -> u128 {
        self.cells.total
    }

    /// Sets a cell's digest.
    pub fn set(&mut self, cell: Cell, digest: u128) {
        self.cells.set(cell.0, digest);
    }

    /// Returns any sum.
    pub fn sum(&self, sum: Sum) -> u128 {
        match sum {
            Sum::Cell(cell) => self.cells.get(cell.0),
            Sum::FileBlocks(cell) => self.file_blocks.get(cell.0),
            Sum::Range(range) => self.ranges.get(range.0),
        }
    }

    /// Sets any sum.
    pub fn set_sum(&mut self, sum: Sum, digest: u128) {
        match sum {
            Sum::Cell(cell) => self.cells.set(cell.0, digest),
            Sum::FileBlocks(cell) => self.file_blocks.set(cell.0, digest),
            Sum::Range(range) => self.ranges.set(range.0, digest),
        }
    }

    /// Returns whether all sums describe the same items as the cells.
    pub fn is_consistent(&self) -> bool {
        let of_blocks = KeyRange::all().filter(|it| it.has_blocks());
        let of_blocks = of_blocks.fold(0, |sum, it| self.ranges.get(it.0).wrapping_add(sum));
        self.ranges.total == self.cells.total && self.file_blocks.total == of_blocks
    }

    /// Returns the tree of all items except the blocks of files.
    pub fn without_file_blocks(&self) -> Tree {
        let mut rest = Tree::default();
        for index in 0..=u16::MAX {
            let digest = self
                .cells
                .get(index)
                .wrapping_sub(self.file_blocks.get(index));
            rest.cells.set(index, digest);
        }
        for range in KeyRange::all().filter(|it| !it.has_blocks()) {
            rest.ranges.set(range.0, self.ranges.get(range.0));
        }
        rest
    }

    /// Replaces the version `before` of a key by `after`. Returns the key's cell.
    pub fn replace(&mut self, key: &Key, before: Option<Version>, after: Option<Version>) -> Cell {
        let digest = |version: Option<Version>| version.map_or(0, |it| item_digest(key, it));
        let difference = digest(after).wrapping_sub(digest(before));
        for sum in Sum::of(key) {
            self.set_sum(sum, self.sum(sum).wrapping_add(difference));
        }
        key.cell()
    }

    /// Returns the digest of a block over its non-empty cells that are in `cells`, or `None` if
    /// there are none.
    pub fn block(&self, block: u8, cells: &CellSet) -> Option<NodeDigest> {
        let sums = self.cells.blocks.get(usize::from(block))?.as_ref()?;
        let mut hash = None;
        for (low, sum) in sums.iter().enumerate().filter(|(_, sum)| **sum != 0) {
            let cell = Cell(u16::from(block) << 8 | low as u16);
            if cells.contains(cell) {
                let hash = hash.get_or_insert_with(|| Sha256::new_with_prefix([NODE, 1]));
                hash.update([low as u8]);
                hash.update(sum.to_be_bytes());
            }
        }
        hash.map(|hash| hash.finalize().into())
    }

    /// The digests of all blocks with items in `cells`, ascending.
    pub fn blocks(&self, cells: &CellSet) -> Vec<(u8, NodeDigest)> {
        (0..=u8::MAX)
            .filter_map(|block| Some((block, self.block(block, cells)?)))
            .collect()
    }

    /// Computes the root digest from the result of [`Tree::blocks`].
    pub fn root(blocks: &[(u8, NodeDigest)]) -> NodeDigest {
        let mut hash = Sha256::new_with_prefix([NODE, 0]);
        for (block, digest) in blocks {
            hash.update([*block]);
            hash.update(digest);
        }
        hash.finalize().into()
    }

    /// A block's cells that are in `cells` and hold items.
    pub fn cells_of(&self, block: u8, cells: &CellSet) -> Vec<(Cell, u128)> {
        (0..=u8::MAX)
            .map(|low| Cell(u16::from(block) << 8 | u16::from(low)))
            .map(|cell| (cell, self.cell(cell)))
            .filter(|(cell, sum)| *sum != 0 && cells.contains(*cell))
            .collect()
    }
}

impl PartialEq for Tree {
    fn eq(&self, other: &Self) -> bool {
        let mut cells = (0..=u16::MAX).map(Cell);
        self.total() == other.total() && cells.all(|cell| self.cell(cell) == other.cell(cell))
    }
}

impl Eq for Tree {}

impl fmt::Debug for Tree {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "tree {:032x}", self.total())
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::id::Id;
    use crate::version::Stamp;
    use proptest::prelude::*;

    fn version(stamp: u64) -> Version {
        Version {
            stamp: Stamp(stamp),
            node: Id::of(b"board"),
        }
    }

    fn key(number: u8) -> Key {
        Key::new(&format!("key {number}")).unwrap()
    }

    fn root(tree: &Tree) -> NodeDigest {
        Tree::root(&tree.blocks(&CellSet::full()))
    }

    proptest! {
        #[test]
        fn tree_is_independent_of_write_order(
            writes in proptest::collection::vec((0u8..20, 1u64..50), 0..60),
        ) {
            let mut newest = std::collections::BTreeMap::<u8, u64>::new();
            let mut tree = Tree::default();
            for (number, stamp) in writes {
                let before = newest.get(&number).copied();
                if before.is_none_or(|held| held < stamp) {
                    tree.replace(&key(number), before.map(version), Some(version(stamp)));
                    newest.insert(number, stamp);
                }
            }
            let mut straight = Tree::default();
            for (number, stamp) in newest.iter().rev() {
                straight.replace(&key(*number), None, Some(version(*stamp)));
            }
            prop_assert_eq!(root(&tree), root(&straight));
            for (number, stamp) in newest {
                tree.replace(&key(number), Some(version(stamp)), None);
            }
            prop_assert_eq!(root(&tree), root(&Tree::default()));
        }
    }

    #[test]
    fn differing_cell_changes_only_its_block_and_the_root() {
        let mut one = Tree::default();
        for number in 0..=255 {
            one.replace(&key(number), None, Some(version(1)));
        }
        let mut other = one.clone();
        let cell = other.replace(&key(7), Some(version(1)), Some(version(2)));
        let all = CellSet::full();
        assert_ne!(root(&one), root(&other));
        for block in 0..=255 {
            let same = one.block(block, &all) == other.block(block, &all);
            assert_eq!(same, block != cell.block());
        }
        let mut without = CellSet::full();
        without.remove(cell);
        assert_eq!(one.blocks(&without), other.blocks(&without));
    }

    #[test]
    fn blocks_of_files_can_be_left_out_and_outdated_sums_are_noticed() {
        let block = crate::object::key::block(crate::object::Extent([7; 16]), 0);
        let mut records = Tree::default();
        records.replace(&key(1), None, Some(version(1)));
        let mut all = records.clone();
        let cell = all.replace(&block, None, Some(version(1)));
        assert_eq!(all.without_file_blocks(), records);
        assert!(all.is_consistent() && all.without_file_blocks().is_consistent());
        for outdated in Sum::of(&block) {
            let mut tree = all.clone();
            tree.set_sum(outdated, records.sum(outdated));
            assert!(!tree.is_consistent(), "{outdated:?} of {cell:?}");
        }
    }

    #[test]
    fn snapshot_does_not_follow_later_writes() {
        let mut tree = Tree::default();
        tree.replace(&key(1), None, Some(version(1)));
        let snapshot = tree.clone();
        tree.replace(&key(1), Some(version(1)), Some(version(2)));
        assert_ne!(snapshot, tree);
        assert_eq!(
            snapshot.cell(key(1).cell()),
            item_digest(&key(1), version(1))
        );
    }
}
