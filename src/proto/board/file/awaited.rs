//! Boards outside the ring that may return with the only record of an object: those that were
//! removed while offline, and the members of a ring that merged into this one.
//!
//! No block is freed while one is awaited. The wait ends when the board has joined, when the owner
//! removes or revokes it by hand, or after the ring has run for 30 days. Each board stores the
//! list, and members merge their lists entry by entry.

use std::collections::BTreeMap;

use bytes::Bytes;

use super::{Files, HOUR};
use crate::board::context::{Context, Phase, StorePurpose};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::Standing;
use roundel_base::store::{Batch, Change, META_AWAITED};
use roundel_base::time::Time;
use roundel_wire::peer::file::{FileMessage, Wait};

/// The hours after which a board is no longer awaited.
const HOURS_MAX: u16 = 30 * 24;

/// The list of awaited boards. Entries stay when their wait ends, so that merging is monotone.
#[derive(Debug, Default)]
pub(super) struct Awaited {
    waits: BTreeMap<Id, Wait>,
    /// The time at which an hour was last counted.
    counted: Time,
}

impl Awaited {
    /// Restores the stored list. Without it, every removed board of the roster is awaited again.
    pub(super) fn restore(&mut self, stored: Option<&Bytes>) {
        self.waits = stored
            .and_then(|it| postcard::from_bytes(it).ok())
            .unwrap_or_default();
    }

    /// Returns the change that stores the list.
    pub(super) fn change(&self) -> Change {
        let bytes = postcard::to_vec(&self.waits).expect("ids and numbers can be serialized");
        Change::Meta {
            name: META_AWAITED,
            value: Some(bytes.into()),
        }
    }

    /// Iterates over the boards that are awaited now.
    pub(super) fn active<'a>(&'a self, cx: &'a Context) -> impl Iterator<Item = Id> + 'a {
        let is_outside = |id: &Id| {
            cx.standing_of(id)
                .is_none_or(|it| it == Standing::Forgotten)
        };
        let waits = self.waits.iter().filter(|(_, wait)| wait.hours < HOURS_MAX);
        waits.map(|(id, _)| *id).filter(is_outside)
    }

    /// Ends the wait for the boards that were removed before the raise, which have no files.
    pub(super) fn ignore_earlier_removals(&mut self, cx: &Context) {
        for (id, generation) in removed_boards(cx) {
            self.merge(id, generation, HOURS_MAX);
        }
    }

    /// Returns whether the list changed.
    fn merge(&mut self, id: Id, generation: u32, hours: u16) -> bool {
        let wait = Wait { generation, hours };
        let is_newer = match self.waits.get(&id) {
            Some(known) => *known < wait,
            None => self.waits.len() < 4 * limit::ROSTER_MAX,
        };
        if is_newer {
            self.waits.insert(id, wait);
        }
        is_newer
    }

    fn list(&self) -> Vec<(Id, Wait)> {
        self.waits.iter().map(|(id, wait)| (*id, *wait)).collect()
    }
}

/// Returns the boards that were removed from the roster without a handoff, with their generations.
fn removed_boards(cx: &Context) -> Vec<(Id, u32)> {
    let entries = cx.roster.iter().flat_map(|roster| roster.state().entries);
    let removed = entries.filter(|it| it.standing == Standing::Forgotten && it.id != cx.me);
    removed.map(|entry| (entry.id, entry.generation)).collect()
}

impl Files {
    /// Awaits the boards that were newly removed, unless they can never return.
    pub(in crate::board) fn on_roster_changed<'a>(
        &mut self,
        cx: &mut Context,
        revoked: impl Iterator<Item = &'a Id>,
    ) {
        if cx.files.is_raised {
            let revoked: Vec<Id> = revoked.copied().collect();
            let removed = removed_boards(cx).into_iter().map(|(id, generation)| {
                let hours = if revoked.contains(&id) { HOURS_MAX } else { 0 };
                (id, Wait { generation, hours })
            });
            self.update_awaited(cx, removed.collect());
            self.note_garbage(cx);
        }
    }

    /// Awaits the other storage members of the ring that this board has left in a merge.
    pub(in crate::board) fn await_former_ring(&mut self, cx: &mut Context, boards: Vec<Id>) {
        if cx.files.is_raised {
            let wait = Wait {
                generation: 0,
                hours: 0,
            };
            self.update_awaited(cx, boards.into_iter().map(|id| (id, wait)).collect());
        }
    }

    /// Ends the wait for a board that the owner has removed. Returns whether it was awaited.
    pub(in crate::board) fn stop_awaiting(&mut self, cx: &mut Context, id: &Id) -> bool {
        let was_awaited = self.awaited.active(cx).any(|it| it == *id);
        let removed = cx
            .roster_entry(id)
            .filter(|it| it.standing == Standing::Forgotten);
        let listed = self.awaited.waits.get(id).filter(|_| was_awaited);
        let generation = removed
            .map(|it| it.generation)
            .max(listed.map(|it| it.generation));
        if let Some(generation) = generation.filter(|_| cx.files.is_raised) {
            let hours = HOURS_MAX;
            self.update_awaited(cx, vec![(*id, Wait { generation, hours })]);
        }
        was_awaited
    }

    /// Empties the list, whose generations mean nothing in the ring that this board is to join.
    pub(in crate::board) fn forget_awaited(&mut self, cx: &mut Context) {
        if !std::mem::take(&mut self.awaited.waits).is_empty() {
            self.store_awaited(cx);
        }
    }

    fn store_awaited(&self, cx: &mut Context) {
        let batch = Batch::new(vec![self.awaited.change()]);
        cx.store(batch, StorePurpose::Awaited);
    }

    /// Sends the list to a member, unless it is empty.
    pub(in crate::board) fn send_awaited(&mut self, cx: &mut Context, to: Id) {
        if !self.awaited.waits.is_empty() && to != cx.me && cx.is_member(&to) {
            self.send(cx, to, FileMessage::Awaited(self.awaited.list()));
        }
    }

    pub(super) fn merge_awaited(&mut self, cx: &mut Context, from: Id, theirs: Vec<(Id, Wait)>) {
        let known: BTreeMap<Id, Wait> = theirs.iter().copied().collect();
        let mut own = self.awaited.waits.iter();
        let has_news = own.any(|(id, wait)| known.get(id).is_none_or(|it| it < wait));
        if !self.update_awaited(cx, theirs) && has_news && known.len() < 4 * limit::ROSTER_MAX {
            self.send_awaited(cx, from);
        }
    }

    pub(super) fn tick_awaited(&mut self, cx: &mut Context) {
        if cx.now.time.since(self.awaited.counted) < HOUR || cx.phase != Phase::Joined {
            return;
        }
        self.awaited.counted = cx.now.time;
        // Only one board counts, or the merged count would run several times too fast.
        if cx.online_peers().iter().all(|other| *other > cx.me) {
            let later = self.awaited.active(cx).map(|id| {
                let Wait { generation, hours } = self.awaited.waits[&id];
                (
                    id,
                    Wait {
                        generation,
                        hours: hours + 1,
                    },
                )
            });
            self.update_awaited(cx, later.collect());
        }
    }

    /// Merges entries into the list. If it changes, stores it and sends it to the members.
    fn update_awaited(&mut self, cx: &mut Context, entries: Vec<(Id, Wait)>) -> bool {
        let mut has_changed = false;
        for (id, wait) in entries {
            has_changed |= self.awaited.merge(id, wait.generation, wait.hours);
        }
        if has_changed {
            self.store_awaited(cx);
            for other in cx.online_peers() {
                self.send_awaited(cx, other);
            }
        }
        has_changed
    }
}
