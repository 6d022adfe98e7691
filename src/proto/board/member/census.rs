//! A board that knows only its neighbours cannot tell whether it is in the majority. For example, a
//! failed switch cuts 20 boards off from 200.
//!
//! The census: counts the ring in mode `partial` before an offline board is removed.
//!
//! The board's neighbourhood has voted, but the minority side of a partition has neighbourhoods
//! too. It must not remove boards that are still working on the other side. So the first online
//! successor of the offline board walks round the ring, from neighbour to neighbour, and counts the
//! members and how many are online. The board is removed only if more than half are online.
//!
//! If a board does not reply, or eight consecutive boards are offline, the census is aborted and no
//! board is removed. The next round of votes starts another census.

use super::*;

/// The census continues at this position in a reply's list of boards, or at a later one. A roster
/// is least reliable about the outermost boards that it knows.
const STEP: usize = limit::NEIGHBOURS_PER_SIDE / 2;

/// A census in progress.
#[derive(Debug)]
pub(super) struct Census {
    /// The entry of the board to remove.
    entry: Entry,
    counted: usize,
    online: usize,
}

impl Member {
    /// Returns this board's successors up to the next census step, each with its liveness, and the
    /// contact for that step.
    fn census_successors(&self, cx: &Context) -> (Vec<(Id, bool)>, Option<Contact>) {
        let mut members = cx.storage_member_ids();
        let after = members.partition_point(|id| *id <= cx.me);
        members.rotate_left(after);
        members.retain(|id| *id != cx.me);
        let near = members.into_iter().take(limit::NEIGHBOURS_PER_SIDE);
        let mut boards: Vec<(Id, bool)> = near.map(|id| (id, cx.is_online(&id))).collect();
        let online = |at: &usize| boards[*at].1;
        let far = (STEP - 1..boards.len()).find(online);
        let Some(last) = far.or_else(|| (0..boards.len()).rfind(online)) else {
            return (boards, None);
        };
        boards.truncate(last + 1);
        let roster = cx.roster.as_ref();
        let next = roster.and_then(|roster| roster.contact(&boards[last].0));
        (boards, next.cloned())
    }

    /// Handles a census request from another board.
    pub(in crate::board) fn handle_census_request(
        &self,
        cx: &Context,
        cluster: ClusterId,
    ) -> RingReply {
        let mine = cx.roster.as_ref().map(|roster| roster.cluster().id);
        if cx.phase != Phase::Joined || !cx.is_partial() || mine != Some(cluster) {
            return RingReply::Refused("this board is not a member of that ring".into());
        }
        let (boards, next) = self.census_successors(cx);
        RingReply::Counted { boards, next }
    }

    /// Starts a census if this board is the first online successor of the offline one.
    pub(in crate::board) fn begin_census(&mut self, cx: &mut Context, offline: &Entry) {
        let mut members = cx.storage_member_ids();
        let after = members.partition_point(|id| *id <= offline.id);
        members.rotate_left(after);
        let first = (members.iter()).find(|id| **id == cx.me || cx.is_online(id));
        if first != Some(&cx.me) || self.membership.census.is_some() {
            return;
        }
        cx.counters.count("censuses");
        self.membership.census = Some(Census {
            entry: offline.clone(),
            counted: 1,
            online: 1,
        });
        let (boards, next) = self.census_successors(cx);
        self.continue_census(cx, cx.me, &boards, next);
    }

    /// Handles the reply to a census step, or its timeout.
    pub(in crate::board) fn on_census_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        reply: Option<RingReply>,
    ) {
        match reply {
            Some(RingReply::Counted { boards, next }) => {
                self.continue_census(cx, from, &boards, next)
            }
            _ => self.membership.census = None,
        }
    }

    fn continue_census(
        &mut self,
        cx: &mut Context,
        from: Id,
        boards: &[(Id, bool)],
        next: Option<Contact>,
    ) {
        let me = cx.me;
        let Some(census) = self.membership.census.as_mut() else {
            return;
        };
        let mut last = from;
        for (id, is_online) in boards {
            if !id.is_in_open(&last, &me) {
                return self.end_census(cx);
            }
            census.counted += 1;
            census.online += usize::from(*is_online);
            last = *id;
        }
        let cluster = cx.roster.as_ref().map(|roster| roster.cluster().id);
        match (next, cluster) {
            (Some(next), Some(cluster)) if next.id == last && last != from => {
                cx.learn(next);
                cx.call(&last, RingCall::Count { cluster }, CallPurpose::Census);
            }
            _ => self.membership.census = None,
        }
    }

    /// Ends a census that has gone round the ring. If a majority is online, removes the offline
    /// board unless it has returned.
    fn end_census(&mut self, cx: &mut Context) {
        let Some(census) = self.membership.census.take() else {
            return;
        };
        let entry = census.entry;
        let known = cx.roster_entry(&entry.id);
        let (votes, needed) = self.removal_votes(cx, &entry.id);
        if census.online < majority(census.counted) {
            cx.counters.count("censuses_of_a_minority");
        } else if known == Some(&entry) && votes >= needed {
            self.remove_offline(cx, entry);
        }
    }
}
