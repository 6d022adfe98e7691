//! Boards that keep no copies, because their data partition is missing or cannot be written.
//!
//! Such a board is a member like any other (it is gossiped, probed, listed, and coordinates for
//! clients) but no holder: placement, quorums, majorities and comparisons leave it out, so that
//! neither its presence nor its absence changes what the ring promises. The roster's standing
//! [`Standing::Diskless`] says so to everybody.
//!
//! Start: it hears of others and asks to join; it founds nothing, and tells boards that belong to
//! nothing so that they do not wait for it. A ring admits it at once: there is nothing to hand
//! over. Steady state: it draws stamps for the writes it coordinates; after a restart it waits
//! until enough holders have said in their hellos how far stamps have come. Distress: when no
//! holder of its ring is there it is *stranded*: it sponsors nobody, and follows any other ring.
//! End: it leaves at once; struck off, it is `Left`, since it took nothing with it.
//!
//! In mode `partial` it is refused: pointers and neighbourhoods take every board for a holder.

use super::*;
use roundel_base::call::{MemberView, Trouble, Unavailability};

impl Member {
    /// Tells a board that belongs to nothing that it need not wait for this one to found: asking
    /// to join says it.
    pub(in crate::board) fn tell_diskless(&mut self, cx: &mut Context, peer: &Id) {
        if cx.is_diskless() {
            let body = RingCall::Join {
                generation: 0,
                cluster: None,
                diskless: true,
            };
            cx.call(peer, body, CallPurpose::Exchange);
        }
    }

    /// A board that asks to join has said that it keeps nothing.
    pub(in crate::board) fn note_diskless(&mut self, cx: &mut Context, id: &Id) {
        if let Some(heard) = self.membership.heard.get_mut(id) {
            heard.diskless = true;
        }
        if cx.phase == Phase::Alone {
            cx.rearm(cx.now.time, Timer::Consider);
        }
    }

    /// Why the ring cannot take a board in through this one, for all that concerns copies.
    pub(in crate::board) fn why_not_diskless(
        &self,
        cx: &Context,
        diskless: bool,
    ) -> Option<String> {
        if cx.is_stranded() {
            let reason = "this board keeps no copies, and none of its ring that does is there";
            return Some(reason.to_owned());
        }
        (diskless && cx.is_partial()).then(|| {
            "a ring of mode \"partial\" takes no board without a data partition, since every board \
             of it keeps what lies next to it"
                .to_owned()
        })
    }

    /// A member has said hello. A board that keeps no copies has nothing else to be told: it knows
    /// how far that holder's stamps have come.
    pub(in crate::board) fn hello_heard(&mut self, cx: &mut Context, peer: &Id) {
        if cx.is_diskless() && cx.unheard.remove(peer) {
            self.heard_enough(cx);
        }
    }

    /// An orderly leave with nothing to hand over.
    pub(in crate::board) fn leave_with_nothing(
        &mut self,
        cx: &mut Context,
        call: Option<CallId>,
    ) -> Result<Option<Reply>, CallError> {
        let mine = cx.roster_entry(&cx.me);
        let Some(mine) = mine.cloned() else {
            return Err(Unavailability::NoRoster.into());
        };
        cx.leaving = Leaving::HandingOver(call);
        cx.notify(Notice::LeavesWithNothing);
        let gone = Entry {
            standing: Standing::Left,
            ..mine
        };
        self.change_entry(cx, gone);
        self.flush_changes(cx);
        cx.rearm(cx.now.time + LEAVE_CONFIRM_TIME, Timer::LeaveDeadline);
        Ok(None)
    }

    /// Without this board no other has the ring's data: joiners have none yet.
    pub(in crate::board) fn is_last_word(&self, cx: &Context, entry: &Entry) -> bool {
        let counted = |it: &Entry| it.standing.holds() && it.standing != Standing::Joining;
        let others = cx.roster.iter().flat_map(Roster::holders);
        counted(entry)
            && !others
                .into_iter()
                .any(|it| it.id != entry.id && counted(it))
    }

    /// What an owner is told while no ring has admitted this board.
    pub(in crate::board) fn why_waiting(&self) -> Vec<Trouble> {
        let refused = self.membership.refused.iter();
        let refused = refused.map(|(reason, _)| Trouble::NotAdmitted(reason.clone()));
        std::iter::once(Trouble::NoRingToFound)
            .chain(refused)
            .collect()
    }

    /// What an owner is told of boards without a data partition, this one and the others.
    pub(in crate::board) fn diskless_troubles(
        &self,
        cx: &Context,
        members: &[MemberView],
    ) -> Vec<Trouble> {
        let own = cx.settings.diskless.iter().cloned().map(Trouble::Diskless);
        let others = members.iter().filter(|m| m.id != cx.me && m.alive);
        let others = others.filter(|m| m.standing == Standing::Diskless);
        own.chain(others.map(|m| Trouble::DisklessMember(cx.name_of(&m.id))))
            .collect()
    }
}
