//! A small disk must not stop uploads, or cost them a replica. For example, a board with only its
//! SD card joins two boards with large disks.
//!
//! This module chooses the boards for a new block while some board has no room for files.
//!
//! They are the first three clockwise that have room, or as many as there are. A majority of them
//! acknowledges the block. If only one of them works, it does so alone, like one board of two.
//! Reads find a block on any board, so they need no agreement on who has room.

use super::*;
use crate::board::context::ALONE_TIME;

/// A refused block is sent again this often, over 1.5 s, while the refusing board reports why.
const REFUSED_RETRIES_MAX: u32 = 8;

/// The boards for a block.
pub(super) enum Layout {
    /// Its replicas. All have room, or their refusal has the reason why the write fails.
    Replicas,
    /// These sets, and these boards for hints.
    Overflow(CopySets, Vec<Id>),
    /// A board with room has just gone offline, and may only be restarting.
    Undecided,
}

/// Chooses the boards for a write of this key.
pub(super) fn layout(cx: &mut Context, key: &Key) -> Layout {
    let applies = !cx.data.without_room.is_empty() && object::key::is_block(key);
    let Some(view) = applies.then(|| cx.view()).flatten() else {
        return Layout::Replicas;
    };
    let point = key.point();
    let has_room = |id: &Id| !cx.data.without_room.contains(id) && !cx.data.unwritable.contains(id);
    let works = |id: &Id| has_room(id) && cx.is_online(id);
    let working = view.block_sets(&point, works);
    if working.sets.iter().any(|set| set.len() >= 2) {
        // A board that is offline keeps its place, and gets a hint.
        let mut sets = view.block_sets(&point, has_room);
        sets.sets.retain(|set| {
            let online = set.iter().filter(|id| works(id)).count();
            online >= crate::replication::needed(set.len(), Consistency::Quorum)
        });
        let sets = if sets.sets.is_empty() { working } else { sets };
        let chosen = sets.all();
        let others = view.overflow(&point).filter(works);
        let substitutes = others.filter(|id| !chosen.contains(id));
        return Layout::Overflow(sets, substitutes.take(limit::COPIES_MAX).collect());
    }
    let may_restart = |id: &Id| !cx.counters.is_down_for(cx.now.time, id, ALONE_TIME);
    if working.sets.is_empty() || !cx.may_store_once() {
        Layout::Replicas
    } else if cx.offline_storage_peers().iter().any(may_restart) {
        Layout::Undecided
    } else {
        Layout::Overflow(working, Vec::new())
    }
}

/// Returns the boards that a read of a block asks first, if those are not simply its replicas.
pub(super) fn likely_holders(cx: &mut Context, key: &Key) -> Option<CopySets> {
    let view = cx.view().filter(|_| !cx.data.without_room.is_empty())?;
    let sets = view.block_sets(&key.point(), |id| !cx.data.without_room.contains(id));
    (!sets.sets.is_empty()).then_some(sets)
}

/// Returns whether a failed write is that of a block which other boards may take, once the board
/// that has refused it has reported that it is full.
pub(super) fn may_succeed_elsewhere(cx: &Context, operation: &Operation) -> bool {
    operation.is_block
        && matches!(operation.kind, OperationKind::Put(..))
        && operation.refusal.is_some()
        && operation.retries < REFUSED_RETRIES_MAX
        && cx.storage_members().nth(1).is_some()
        && cx.boards_with_room().any(|id| cx.is_online(&id))
}
