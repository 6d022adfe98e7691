//! A board that returns must not answer as if it were current. For example, it would report that a
//! key from last night does not exist.
//!
//! Catching up after being offline. Until it has synced with enough other boards, this board may
//! lack writes that they acknowledged.

use super::*;

impl Member {
    /// Resumes membership in the ring that this board was in when it stopped.
    pub(in crate::board) fn resume(&mut self, cx: &mut Context) {
        cx.phase = Phase::Joined;
        let Some(roster) = cx.roster.as_mut() else {
            return;
        };
        let Some(mine) = roster.entry(&cx.me).cloned() else {
            return;
        };
        if mine.standing == Standing::Leaving {
            // A leaving board drops no items, so it can simply become a member again.
            let generation = mine.generation + 1;
            roster.set(Entry {
                generation,
                standing: Standing::Member,
                ..mine
            });
        }
        self.begin_catch_up(cx);
        cx.resumed_at = cx.now.time;
        cx.notify(Notice::RingResumed);
        self.partition_at_start(cx);
        self.update_offline(cx);
        let changes = Changes {
            entries: vec![],
            contacts: vec![cx.my_contact()],
        };
        self.roster_changed(cx, changes, false);
        cx.notify(Notice::HandoffWanted);
        cx.arm(
            cx.now.time + Duration::from_millis(50),
            Timer::RequestRanges,
        );
    }

    /// Marks this board as behind until enough other boards have sent the items that it should
    /// hold.
    pub(in crate::board) fn begin_catch_up(&mut self, cx: &mut Context) {
        let me = cx.me;
        let others = cx.storage_member_ids().into_iter().filter(|id| *id != me);
        cx.unsynced = others.collect();
        self.membership.confirmed.clear();
        self.membership.requested.clear();
        cx.is_catching_up = true;
    }

    /// Checks whether this board has caught up, after a board has synced with it or left the
    /// roster.
    pub(in crate::board) fn check_caught_up(&mut self, cx: &mut Context) {
        let members: BTreeSet<Id> = cx.storage_member_ids().into_iter().collect();
        cx.unsynced.retain(|id| members.contains(id));
        if cx.unsynced_partners() < cx.unsynced_limit() {
            cx.is_catching_up = false;
            if cx.is_resyncing {
                self.end_quarantine(cx);
            }
            let waits = cx.unsynced.iter().any(|id| cx.is_online(id));
            let split = cx.offline_storage_peers().len() >= cx.write_quorum();
            cx.was_split &= waits || split;
        }
    }
}
