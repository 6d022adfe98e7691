//! In a ring of more than three, all replicas of a record can be offline together. For example, the
//! owner unplugs three boards that had only SD cards, and removes them.
//!
//! This module notices that, in a ring with files. No board is then removed automatically.
//!
//! The blocks of such files may be intact on the other boards. So a removal is reported as a loss,
//! which keeps those blocks, and no board that stays is a witness for the offline ones. If they
//! return, their records are restored.

use super::horizon::VOID;
use super::{Integrity, KEEP_HOURS};
use crate::board::context::Context;
use roundel_base::id::Id;
use roundel_base::member::Standing;

impl Integrity {
    /// Handles the removal of another board.
    pub(super) fn note_removal(&mut self, cx: &mut Context, id: Id) {
        if cx.standing_of(&cx.me) != Some(Standing::Member) {
            return;
        }
        if let Some(offline) = cx.only_holders(id) {
            (self.ledger.horizons).extend(offline.into_iter().map(|id| (id, VOID)));
            self.ledger.damage_kept_until = Some(self.ledger.hours + KEEP_HOURS);
            (self.ledger.has_lost, self.ledger.is_loss_dismissed) = (true, false);
            self.save(cx);
        }
    }
}
