//! A retired board can bring removed data back, for example if it is plugged in a month later,
//! founds a ring, and merges with its former one.
//!
//! A board that left its ring or was removed, and starts again with that ring's records set aside.
//!
//! Only its ring knows which of them were removed since, so the board waits for it. After the grace
//! time, or at the owner's command, it founds a ring and restores them all. If it meets its former
//! ring after that, it yields to it, and has those records judged again.
//!
//! A member with a new disk waits too, and only the owner can end that. An empty ring under the
//! usual name would tell backup programs that their files do not exist.

use super::*;
use roundel_base::health::Membership;

impl Member {
    /// Returns the problem of a board without a ring that waits for its former one.
    pub(in crate::board) fn awaited_ring(&self, cx: &Context) -> Option<Membership> {
        let others = cx
            .storage_member_ids()
            .into_iter()
            .filter(|id| *id != cx.me);
        if self.membership.has_new_disk {
            return Some(Membership::AwaitsRingEmpty);
        }
        let wait = (self.membership.since + cx.settings.grace_time).since(cx.now.time);
        let boards = others.map(|id| cx.named(&id));
        (cx.data.awaits_ring).then(|| Membership::AwaitsRing(boards.collect(), wait))
    }

    /// Continues with the local data at once, if this board is waiting for its ring.
    pub(in crate::board) fn stop_waiting(&mut self, cx: &mut Context) {
        let is_busy = cx.is_discarding || self.membership.founding;
        if cx.phase != Phase::Alone || is_busy {
            return;
        }
        if self.has_outdated_store() {
            self.resume_with_items(cx);
        } else if self.awaited_ring(cx).is_some() && !self.membership.is_quarantined() {
            self.found_cluster(cx);
        }
    }
}
