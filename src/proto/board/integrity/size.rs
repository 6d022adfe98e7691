//! A ring looks healthy again once it has removed a dead board. For example, the last board of two
//! has no offline member, but every file now exists only once.
//!
//! This module notices that the ring has fewer replicas than it had, because it has lost a board.
//!
//! Every member decides that from its roster, whoever has removed the board. It lasts until as many
//! boards are members again, or the owner dismisses it. An orderly leave is no loss, but does not
//! end an earlier one, because a board may leave just to restart.

use super::{Integrity, replica_count};
use crate::board::context::{Context, Phase};
use roundel_base::id::Id;
use roundel_base::member::{Entry, Standing};

/// Returns the number of replicas that the chosen members hold. A joiner holds none yet.
fn replicas(cx: &Context, is_chosen: impl Fn(&Id) -> bool) -> usize {
    let members = cx.roster.iter().flat_map(|it| it.holders());
    let chosen = members.filter(|it| it.standing != Standing::Joining && is_chosen(&it.id));
    chosen.take(replica_count(cx)).count()
}

impl Integrity {
    /// Records the size of a ring that has grown.
    pub(super) fn note_ring_size(&mut self, cx: &Context) {
        if cx.phase != Phase::Joined || !cx.is_member(&cx.me) {
            return;
        }
        let (all, ledger) = (replicas(cx, |_| true), &mut self.ledger);
        if ledger.expected_replicas == 0 {
            // After its leave, this board may be in another ring.
            ledger
                .removed
                .take_if(|(id, _)| cx.roster_entry(id).is_none());
        }
        let expected = match ledger.expected_replicas {
            0 if ledger.removed.is_some() => replica_count(cx),
            0 if all < 2 => 0,
            0 => all,
            // A dead board and its successor may both be members for a while.
            known => known.max(replicas(cx, |id| *id == cx.me || cx.is_online(id))),
        };
        let has_ended = ledger.removed.take_if(|_| all >= expected).is_some();
        if std::mem::replace(&mut ledger.expected_replicas, expected) != expected || has_ended {
            self.save_soon(cx);
        }
    }

    /// Handles a changed entry of the roster. `has_stored` excludes boards without storage.
    pub(super) fn note_departure(&mut self, cx: &Context, entry: &Entry, has_stored: bool) {
        let is_smaller = replicas(cx, |_| true) < self.ledger.expected_replicas;
        match entry.standing {
            Standing::Left if entry.id == cx.me => {
                let expected = std::mem::take(&mut self.ledger.expected_replicas);
                self.ledger
                    .removed
                    .take_if(|_| (1..replica_count(cx)).contains(&expected));
            }
            Standing::Left if has_stored && self.ledger.removed.is_none() => {
                self.accept_ring_size(cx)
            }
            Standing::Forgotten if is_smaller && cx.is_member(&cx.me) => {
                self.ledger.removed = Some((entry.id, cx.name_of(&entry.id)));
            }
            _ => return,
        }
        self.save_soon(cx);
    }

    pub(super) fn accept_ring_size(&mut self, cx: &Context) {
        let ledger = &mut self.ledger;
        ledger.expected_replicas = ledger.expected_replicas.min(replicas(cx, |_| true));
        ledger.removed = None;
    }
}
