//! Compares the digests that another board has sent with this board's hash tree.

use std::collections::BTreeMap;

use roundel_base::cell::{Cell, CellSet};
use roundel_base::limit;
use roundel_base::range::KeyRange;
use roundel_base::tree::{NodeDigest, Sum, Tree};
use roundel_wire::peer::block::Blocks;
use roundel_wire::peer::{BlockCells, SyncResponse};

/// A truncated digest, sent for the levels below the root. If two digests differ only in the
/// omitted part, the roots keep differing until a later write reveals the cell.
type ShortDigest = [u8; 8];

pub(super) fn short(digest: &[u8]) -> ShortDigest {
    *digest.first_chunk().expect("a digest has eight bytes")
}

fn short_blocks(blocks: &[(u8, NodeDigest)]) -> Vec<(u8, ShortDigest)> {
    let shorten = |(block, digest): &(u8, NodeDigest)| (*block, short(digest));
    blocks.iter().map(shorten).collect()
}

pub(super) fn compare_roots(tree: &Tree, shared: &CellSet, root: &NodeDigest) -> SyncResponse {
    let blocks = tree.blocks(shared);
    match Tree::root(&blocks) == *root {
        true => SyncResponse::Same,
        false => SyncResponse::Blocks(short_blocks(&blocks)),
    }
}

/// Returns the cells of these blocks that differ locally.
pub(super) fn compare_cells(tree: &Tree, shared: &CellSet, theirs: &[BlockCells]) -> Vec<Cell> {
    let mut differing = Vec::new();
    for (block, cells) in theirs.iter().take(limit::SYNC_BLOCKS_MAX) {
        let cell = |low: u8| Cell(u16::from(*block) << 8 | u16::from(low));
        let theirs: BTreeMap<Cell, ShortDigest> =
            cells.iter().map(|(low, sum)| (cell(*low), *sum)).collect();
        let numbers = (0..=u8::MAX).map(cell);
        differing.extend(numbers.filter(|cell| {
            let theirs = theirs.get(cell).copied().unwrap_or_default();
            shared.contains(*cell) && theirs != short(&tree.cell(*cell).to_be_bytes())
        }));
    }
    differing
}

/// Returns the blocks that one side lacks or whose digests differ.
pub(super) fn differing_blocks(mine: &[(u8, NodeDigest)], theirs: &[(u8, ShortDigest)]) -> Vec<u8> {
    let mine: BTreeMap<u8, ShortDigest> = short_blocks(mine).into_iter().collect();
    let theirs: BTreeMap<u8, ShortDigest> = theirs.iter().copied().collect();
    let all = 0..=u8::MAX;
    all.filter(|block| mine.get(block) != theirs.get(block))
        .collect()
}

/// Returns the part of a tree that a comparison covers.
pub(super) fn compared_part(tree: Tree, blocks: Blocks) -> Tree {
    match blocks {
        Blocks::Compared => tree,
        Blocks::Ignored | Blocks::Requested => tree.without_file_blocks(),
    }
}

/// Returns the digests of all key ranges, or none if they are out of date.
pub(super) fn range_digests(tree: &Tree) -> Vec<ShortDigest> {
    let ranges = tree
        .is_consistent()
        .then(KeyRange::all)
        .into_iter()
        .flatten();
    let sums = ranges.map(|range| tree.sum(Sum::Range(range)));
    sums.map(|sum| short(&sum.to_be_bytes())).collect()
}

/// Returns the key ranges that are not known to be equal.
pub(super) fn differing_ranges(tree: &Tree, theirs: &[ShortDigest]) -> Vec<KeyRange> {
    let mine = range_digests(tree);
    let is_equal = |at: usize| mine.get(at).is_some_and(|it| theirs.get(at) == Some(it));
    KeyRange::all()
        .filter(|it| !is_equal(it.0.into()))
        .collect()
}
