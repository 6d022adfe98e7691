//! In a ring of more than three, all replicas of a record can be offline together. For example, the
//! owner unplugs three boards that had only SD cards, and removes them.
//!
//! This module notices that, in a ring with files. No board is then removed automatically.
//!
//! The blocks of such files may be intact on the other boards. So a removal is reported as a loss,
//! which keeps those blocks, and no board that stays is a witness for the offline ones. If they
//! return, their records are restored.

use std::collections::BTreeSet;

use super::horizon::VOID;
use super::{Integrity, KEEP_HOURS, replica_count};
use crate::board::context::Context;
use crate::placement::Circle;
use roundel_base::id::Id;
use roundel_base::member::Standing;

/// Returns the offline boards and the removed one, if some records have replicas only on them.
pub(in crate::board) fn only_holders(cx: &Context, removed: Id) -> Option<BTreeSet<Id>> {
    let (roster, copies) = (cx.roster.as_ref()?, replica_count(cx));
    let placed = roster
        .holders()
        .filter(|it| it.standing != Standing::Joining);
    let boards: BTreeSet<Id> = placed.map(|it| it.id).chain([removed]).collect();
    let offline = BTreeSet::from_iter(boards.iter().copied().filter(|id| !cx.is_online(id)));
    let is_possible = cx.files.is_raised && boards.len() > copies && offline.len() >= copies;
    let circle = is_possible.then(|| Circle::new(boards, roster.cluster().points))?;
    circle.has_range_within(&offline, copies).then_some(offline)
}

impl Integrity {
    /// Handles the removal of another board.
    pub(super) fn note_removal(&mut self, cx: &mut Context, id: Id) {
        if cx.standing_of(&cx.me) != Some(Standing::Member) {
            return;
        }
        if let Some(offline) = only_holders(cx, id) {
            (self.ledger.horizons).extend(offline.into_iter().map(|id| (id, VOID)));
            self.ledger.damage_kept_until = Some(self.ledger.hours + KEEP_HOURS);
            (self.ledger.has_lost, self.ledger.is_loss_dismissed) = (true, false);
            self.save(cx);
        }
    }
}
