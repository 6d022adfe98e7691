//! One item of a handoff pass: which boards must confirm it, and whether this board may drop it.
//!
//! If a board lacks a block and has no room for it, the next board clockwise takes its place. If
//! that is this board, it keeps the block. So a board drops a block only for three boards that come
//! before it, and the first three that have the block never drop it, whatever they know of each
//! other's room.

use std::collections::{BTreeSet, VecDeque};

use crate::replication::needed;
use roundel_base::call::Consistency;
use roundel_base::id::Id;
use roundel_base::item::{Head, Key};
use roundel_base::object::key::is_block;

/// Boards that must have a block before a board that holds it leaves the ring.
const REPLICAS_AFTER_LEAVE_MIN: usize = 2;

#[derive(Debug)]
pub(super) struct OfferedItem {
    pub(super) key: Key,
    pub(super) head: Head,
    /// The item belongs on other boards only.
    pub(super) displaced: bool,
    /// This board does not know the item's replicas.
    pub(super) stray: bool,
    /// Number of replicas that the item should have.
    pub(super) replicas: usize,
    pub(super) unconfirmed: BTreeSet<Id>,
    /// The boards that take this block in place of one without room, in order.
    pub(super) overflow: VecDeque<Id>,
    /// Number of replicas of this block for which no board has room.
    pub(super) without_room: usize,
    /// This board was removed, and a replica has taken the item from it.
    pub(super) is_brought_back: bool,
}

impl OfferedItem {
    /// Returns an item that is offered to no board, and stays.
    pub(super) fn new(key: Key, head: Head) -> Self {
        OfferedItem {
            key,
            head,
            displaced: false,
            stray: false,
            replicas: 0,
            unconfirmed: BTreeSet::new(),
            overflow: VecDeque::new(),
            without_room: 0,
            is_brought_back: false,
        }
    }

    /// Returns the bytes that the item is charged, with this discount if it is a block.
    pub(super) fn bytes(&self, block_discount: usize) -> usize {
        match (is_block(&self.key), self.head.size.unwrap_or(0)) {
            (true, size) => size.div_ceil(block_discount),
            (false, size) => self.key.as_str().len() + size,
        }
    }

    /// Replaces a board that lacks this block and has no room. Returns whether another board must
    /// be offered it.
    pub(super) fn replace_full_board(&mut self, me: &Id) -> bool {
        match self.overflow.pop_front() {
            None => self.without_room += 1,
            Some(next) if next == *me => self.displaced = false,
            Some(next) => return self.unconfirmed.insert(next),
        }
        false
    }

    /// Returns whether a displaced item may be dropped. If it is `old` and no block, a quorum of
    /// confirmations suffices.
    pub(super) fn may_drop(&self, old: bool) -> bool {
        let is_quorum = self.confirmed() >= needed(self.replicas, Consistency::Quorum);
        self.confirmed() == self.replicas || (old && is_quorum && !is_block(&self.key))
    }

    /// Returns whether the other boards need nothing more of this item from a board that leaves.
    pub(super) fn is_handed_off(&self) -> bool {
        self.unconfirmed.is_empty()
            && self.confirmed() >= self.replicas.min(REPLICAS_AFTER_LEAVE_MIN)
    }

    fn confirmed(&self) -> usize {
        (self.replicas).saturating_sub(self.unconfirmed.len() + self.without_room)
    }
}
