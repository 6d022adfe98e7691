//! The part of the files' state that other parts need: whether the board is raised, and the filters
//! in which they note the extents that are in use.

use std::collections::BTreeMap;

use super::Context;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::object::key::is_block;
use roundel_base::object::{Extent, ExtentFilter, extents_of};

/// The state of the files that all parts share.
#[derive(Debug, Default)]
pub(in crate::board) struct FileState {
    /// The store has format 3, or will before its next commit.
    pub(in crate::board) is_raised: bool,
    /// The same for format 4.
    pub(in crate::board) has_history: bool,
    /// The same for format 5.
    pub(in crate::board) has_readings: bool,
    /// A filter for each freeing cycle in progress, by the board that leads it.
    pub(in crate::board) filters: BTreeMap<Id, ExtentFilter>,
    /// Unused blocks are being dropped. Anti-entropy pauses, or it would copy them back.
    pub(in crate::board) is_freeing: bool,
}

impl FileState {
    /// Keeps the cycles in progress from freeing these extents.
    pub(in crate::board) fn note_extents(&mut self, extents: &[Extent]) {
        for filter in self.filters.values_mut() {
            extents.iter().for_each(|extent| filter.insert(*extent));
        }
    }

    /// Notes the extents of a record or block. An undecodable record ends all cycles.
    pub(in crate::board) fn note_item(&mut self, key: &Key, value: Option<&Value>) {
        if let Some(value) = value.filter(|_| !self.filters.is_empty()) {
            match extents_of(key, value) {
                Some(extents) => self.note_extents(&extents),
                None => self.filters.clear(),
            }
        }
    }
}

impl Context {
    /// Returns whether this key is a block for which that board has no room.
    pub(in crate::board) fn lacks_room_for(&self, board: &Id, key: &Key) -> bool {
        self.data.without_room.contains(board) && is_block(key)
    }

    /// Returns the storage members that have not reported a lack of room, offline ones included.
    pub(in crate::board) fn boards_with_room(&self) -> impl Iterator<Item = Id> {
        self.storage_members()
            .filter(|id| !self.data.without_room.contains(id))
    }

    /// Returns whether a block may be acknowledged with one replica, for lack of room elsewhere.
    pub(in crate::board) fn may_store_once(&self) -> bool {
        self.settings.writes_alone || self.write_quorum() == 1
    }

    /// Returns how many storage members may be missing from a scan that is still certain to find
    /// every acknowledged write. In a ring of two, either board may have written alone.
    pub(in crate::board) fn missing_boards_max(&mut self) -> usize {
        match self.view().map_or(0, |view| view.old_boards().len()) {
            0..=2 => 0,
            _ => self.write_quorum() - 1,
        }
    }
}
