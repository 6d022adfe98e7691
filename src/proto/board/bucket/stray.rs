//! Strays: local items whose replicas this board does not know.
//!
//! In mode `partial`, so many boards may join at once that a board no longer knows the replicas of
//! some of its items. It then reads each of these keys from the ring. It drops the item if the ring
//! holds the same or a newer version. It also drops the item if the ring once had it and now has
//! nothing. That item was removed, and must not reappear when the boards in between leave again.

use super::background::BackgroundKind;
use super::*;

impl Bucket {
    /// Starts a background read for each stray.
    pub(in crate::board) fn resolve_strays(
        &mut self,
        cx: &mut Context,
        strays: Vec<(Key, Version)>,
    ) {
        if cx.is_rejoining() {
            return;
        }
        for (key, version) in strays {
            let background = &self.operations.background;
            if background.is_full() {
                return;
            }
            if !background.has_key(&key) {
                self.start_background(cx, BackgroundKind::Stray, OperationKind::Get, key, version);
            }
        }
    }
}
