//! A board without storage must still be able to say what is wrong, for example that its SD card
//! has become read-only.
//!
//! Diskless boards, which store no replicas because their data partition is missing or not
//! writable.
//!
//! A diskless board is a normal member: it is gossiped, probed and listed, and it coordinates
//! client operations. But it is not a storage member. Placement, quorums, majorities and
//! anti-entropy ignore it, so whether it is online does not affect the ring's guarantees. The
//! roster marks it with [`Standing::Diskless`].
//!
//! A diskless board only joins rings and never founds one. It tells boards without a ring so, and
//! they do not wait for it. A ring admits it at once, because there is nothing to hand off. It
//! issues timestamps for the writes that it coordinates. After a restart it therefore waits until
//! enough storage members have reported their high-water timestamps in their hellos.
//!
//! While no storage member of its ring is online, the board is *stranded*: it admits no boards, and
//! joins any other ring that it meets. It leaves without a handoff. If it is removed, its standing
//! becomes `Left`, because no replicas are lost.
//!
//! Mode `partial` refuses diskless boards, because pointers and neighbourhoods assume that every
//! board stores replicas.
//!
//! The board does not exit, because a supervisor would restart it in a loop and the web page could
//! not show the problem. It keeps no replicas in memory, because one power cut would erase them on
//! all such boards.

use super::*;
use roundel_base::call::{MemberView, Unavailability};
use roundel_base::health::{self, Disk, Problem};

impl Member {
    /// Tells a board without a ring not to wait for this one to found, by sending it a diskless
    /// join request.
    pub(in crate::board) fn announce_diskless(&mut self, cx: &mut Context, peer: &Id) {
        if cx.is_diskless() {
            let body = RingCall::Join {
                generation: 0,
                cluster: None,
                diskless: true,
            };
            cx.call(peer, body, CallPurpose::Exchange);
        }
    }

    /// Records that a board that requested to join is diskless.
    pub(in crate::board) fn note_diskless(&mut self, cx: &mut Context, id: &Id) {
        if let Some(discovered) = self.membership.discovered.get_mut(id) {
            discovered.diskless = true;
        }
        if cx.phase == Phase::Alone {
            cx.rearm(cx.now.time, Timer::Bootstrap);
        }
    }

    /// Returns the reason to refuse a join request because this board or the joiner is diskless.
    pub(in crate::board) fn diskless_refusal(
        &self,
        cx: &Context,
        diskless: bool,
    ) -> Option<String> {
        if cx.is_stranded() {
            let reason = "this board stores no replicas, and all boards of its ring that do are \
                offline";
            return Some(reason.to_owned());
        }
        (diskless && cx.is_partial()).then(|| {
            "a ring in mode \"partial\" does not admit a board without a data partition, because \
             every board in it must store replicas"
                .to_owned()
        })
    }

    /// Counts a member's hello as a sync. A diskless board needs only the high-water timestamp,
    /// which the hello contains.
    pub(in crate::board) fn on_member_hello(&mut self, cx: &mut Context, peer: &Id) {
        if cx.is_diskless() && cx.unsynced.remove(peer) {
            self.check_caught_up(cx);
        }
    }

    /// Removes the offline diskless members whose address or name an online one has: a board that
    /// starts with its disk again, or with yet another temporary identity.
    pub(in crate::board) fn remove_former_identities(&mut self, cx: &mut Context) {
        let members = || cx.roster.iter().flat_map(Roster::members);
        let is_replaced = |old: &Contact| {
            let online = members().filter(|it| cx.is_online(&it.id));
            let mut contacts = online.filter_map(|it| cx.roster_contact(&it.id));
            contacts.any(|it| it.endpoint == old.endpoint || it.name == old.name)
        };
        let offline =
            members().filter(|it| it.standing == Standing::Diskless && !cx.is_online(&it.id));
        let former = offline.filter(|it| cx.roster_contact(&it.id).is_some_and(is_replaced));
        for entry in Vec::from_iter(former.cloned()) {
            self.remove_offline(cx, entry);
        }
    }

    /// Performs an orderly leave without a handoff.
    pub(in crate::board) fn leave_diskless(
        &mut self,
        cx: &mut Context,
        call: Option<CallId>,
    ) -> Result<Option<Reply>, CallError> {
        let mine = cx.roster_entry(&cx.me);
        let Some(mine) = mine.cloned() else {
            return Err(Unavailability::NoRoster.into());
        };
        cx.leaving = Leaving::HandingOff(call);
        cx.notify(Notice::DisklessLeave);
        let left = Entry {
            standing: Standing::Left,
            ..mine
        };
        self.change_entry(cx, left);
        self.flush_changes(cx);
        cx.rearm(cx.now.time + LEAVE_CONFIRM_TIME, Timer::LeaveDeadline);
        Ok(None)
    }

    /// Returns whether this entry's board is the only one with the ring's data. Joiners have none
    /// yet.
    pub(in crate::board) fn is_last_with_data(&self, cx: &Context, entry: &Entry) -> bool {
        let has_data =
            |it: &Entry| it.standing.is_storage_member() && it.standing != Standing::Joining;
        let others = cx.roster.iter().flat_map(Roster::holders);
        has_data(entry)
            && !others
                .into_iter()
                .any(|it| it.id != entry.id && has_data(it))
    }

    /// Returns the problems to report while no ring has admitted this board.
    pub(in crate::board) fn waiting_problems(&self) -> Vec<Problem> {
        let refused = self.membership.refused.iter();
        let refused = refused.map(|(reason, _)| health::Membership::NotAdmitted(reason.clone()));
        std::iter::once(health::Membership::NoRingToFound)
            .chain(refused)
            .map(Problem::from)
            .collect()
    }

    /// Returns a problem for each diskless board that is online, including this one.
    pub(in crate::board) fn diskless_problems(
        &self,
        cx: &Context,
        members: &[MemberView],
    ) -> Vec<Problem> {
        let missing = |id, reason| Disk::Missing {
            board: cx.named(id),
            reason,
            former: None,
        };
        let own = (cx.settings.diskless.clone()).map(|reason| missing(&cx.me, Some(reason)));
        let others = members.iter().filter(|m| m.id != cx.me && m.alive);
        let others = others.filter(|m| m.standing == Standing::Diskless);
        own.into_iter()
            .chain(others.map(|m| missing(&m.id, None)))
            .map(Problem::from)
            .collect()
    }
}
