//! Two sides of a ring may have removed each other. For example, a board is taken elsewhere, where
//! its owner removes the absent boards and then all files. At home it has been removed too.
//!
//! Merging the two rosters would remove every board, and then all would return with their removals.
//! So the side with more storage members stays the ring. Both sides derive the same entries from
//! the two rosters. The boards of the other side join it again, and only add (`integrity/import`).
//! Between sides of equal size, the side with the highest board id stays.

use super::*;
use crate::board::context::{DataEvent, Rejoin};

/// The outcome of a meeting with a side of the ring that this one has removed.
pub(super) struct Resolution {
    /// The other side's roster, with entries that decide for the larger side.
    pub(super) state: RosterState,
    pub(super) is_smaller: bool,
}

fn storage_members(entries: &[Entry]) -> Vec<&Entry> {
    Vec::from_iter(entries.iter().filter(|it| it.standing.is_storage_member()))
}

fn find<'a>(entries: &'a [Entry], board: &Entry) -> Option<&'a Entry> {
    entries.iter().find(|it| it.id == board.id)
}

/// Returns the outcome, if this roster and `theirs` have removed each other's members.
pub(super) fn resolve(cx: &Context, theirs: &RosterState) -> Option<Resolution> {
    let there = storage_members(&theirs.entries);
    let is_shared = there.iter().any(|it| cx.is_storage_member(&it.id));
    if is_shared || cx.is_partial() {
        return None;
    }
    let mine = cx.roster.as_ref()?.state().entries;
    let here = storage_members(&mine);
    let removal = |entries: &[Entry], board: &Entry| {
        let entry = find(entries, board).filter(|it| it.standing == Standing::Forgotten);
        entry.map(|it| it.generation)
    };
    let is_removed = |it: &&Entry| removal(&theirs.entries, it) >= Some(it.generation);
    let has_removed = there.iter().any(|it| removal(&mine, it).is_some());
    if !has_removed || !here.iter().any(is_removed) {
        return None;
    }
    let size = |side: &[&Entry]| (side.len(), side.iter().map(|it| it.id).max());
    let is_smaller = size(&here) < size(&there);
    let (larger, smaller, its_roster) = match is_smaller {
        true => (there, here, &mine),
        false => (here, there, &theirs.entries),
    };
    let kept = larger.into_iter().map(|it| Entry {
        generation: removal(its_roster, it).map_or(it.generation, |removed| {
            it.generation.max(removed.saturating_add(1))
        }),
        ..it.clone()
    });
    let removed = smaller.into_iter().map(|it| Entry {
        standing: Standing::Forgotten,
        ..it.clone()
    });
    let decided = Vec::from_iter(kept.chain(removed));
    let mut state = theirs.clone();
    let rank = |it: &Entry| (it.generation, it.standing);
    let is_outranked = |old: &Entry| find(&decided, old).is_some_and(|it| rank(it) > rank(old));
    state.entries.retain(|it| !is_outranked(it));
    state.entries.extend(decided);
    Some(Resolution { state, is_smaller })
}

impl Member {
    /// Sets all records aside without offering any, because this board is on the smaller side.
    pub(super) fn rejoin_larger_side(&mut self, cx: &mut Context) {
        let is_removed = cx.standing_of(&cx.me) == Some(Standing::Forgotten);
        if is_removed && cx.leaving == Leaving::No && !cx.is_rejoining() {
            cx.counters.count("returns");
            cx.rejoin = Rejoin::Discarding;
            cx.notify(Notice::HandoffAborted);
            cx.notify(Notice::Data(DataEvent::WasOutside));
            cx.discard(AsideReason::Removed);
        }
    }
}
