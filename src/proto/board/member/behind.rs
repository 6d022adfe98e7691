//! Back in a ring after an absence: until enough others have been heard, this board may lack writes
//! that they acknowledged.

use super::*;

impl Member {
    /// Back in the ring this board was in when it stopped.
    pub(in crate::board) fn resume(&mut self, cx: &mut Context) {
        cx.phase = Phase::Joined;
        let Some(roster) = cx.roster.as_mut() else {
            return;
        };
        let Some(mine) = roster.entry(&cx.me).cloned() else {
            return;
        };
        if mine.standing == Standing::Leaving {
            // It dropped nothing while it was leaving, so it is a member as before.
            let generation = mine.generation + 1;
            roster.set(Entry {
                generation,
                standing: Standing::Member,
                ..mine
            });
        }
        self.catch_up(cx);
        cx.back = cx.now.time;
        cx.notify(Notice::RingResumed);
        self.apart_at_start(cx);
        self.count_absence(cx);
        let alone = cx.holder_ids() == [cx.me];
        if alone {
            self.membership.establish(cx.now);
        }
        let changes = Changes {
            entries: vec![],
            contacts: vec![cx.my_contact()],
        };
        self.roster_changed(cx, changes, false);
        cx.notify(Notice::HandoverWanted);
        cx.arm(cx.now.time + Duration::from_millis(50), Timer::Ask);
    }

    /// From here on this board counts as behind, until it has heard of enough others what it
    /// should have.
    pub(in crate::board) fn catch_up(&mut self, cx: &mut Context) {
        let me = cx.me;
        let others = cx.holder_ids().into_iter().filter(|id| *id != me);
        cx.unheard = others.collect();
        self.membership.answered.clear();
        self.membership.asked.clear();
        cx.resumed = true;
    }

    /// Another board has been heard, or is gone: perhaps that was enough.
    pub(in crate::board) fn heard_enough(&mut self, cx: &mut Context) {
        let holders: BTreeSet<Id> = cx.holder_ids().into_iter().collect();
        cx.unheard.retain(|id| holders.contains(id));
        if cx.unheard_partners() < cx.unheard_harmful() {
            cx.resumed = false;
            if cx.is_emptied {
                self.doubt_ends(cx);
            }
            let waits = cx.unheard.iter().any(|id| cx.is_present(id));
            let split = cx.absent_holders().len() >= cx.write_quorum();
            cx.was_split &= waits || split;
        }
    }
}
