//! Counting the ring, in mode `partial`, before an absent board is given up.
//!
//! Its neighbourhood has voted, but a minority of the ring has neighbourhoods of its own, and must
//! give nobody up: the other side goes on with these boards. So the first board that is there
//! behind the absent one asks its way round the ring, from neighbour to neighbour, how many boards
//! belong and how many of them are there. Only with more than half of them there is the absent one
//! struck off.
//!
//! Distress: a board does not answer, or eight in a row are absent; then nobody is given up, and
//! the votes that are cast again begin another count.

use super::*;

/// A count goes on at this one of the boards an answer names, or at a later one: what a roster
/// says of the outermost boards it knows is the least certain.
const STEP: usize = limit::NEIGHBOURS_PER_SIDE / 2;

/// A count on its way round the ring.
#[derive(Debug)]
pub(super) struct Census {
    /// Whom it is about.
    entry: Entry,
    counted: usize,
    present: usize,
}

impl Member {
    /// The boards that follow this one as far as the next step of a count, and where that is.
    fn followers(&self, cx: &Context) -> (Vec<(Id, bool)>, Option<Contact>) {
        let mut holders = cx.holder_ids();
        let after = holders.partition_point(|id| *id <= cx.me);
        holders.rotate_left(after);
        holders.retain(|id| *id != cx.me);
        let near = holders.into_iter().take(limit::NEIGHBOURS_PER_SIDE);
        let mut boards: Vec<(Id, bool)> = near.map(|id| (id, cx.is_present(&id))).collect();
        let present = |at: &usize| boards[*at].1;
        let far = (STEP - 1..boards.len()).find(present);
        let Some(last) = far.or_else(|| (0..boards.len()).rfind(present)) else {
            return (boards, None);
        };
        boards.truncate(last + 1);
        let roster = cx.roster.as_ref();
        let next = roster.and_then(|roster| roster.contact(&boards[last].0));
        (boards, next.cloned())
    }

    /// Another board counts the ring.
    pub(in crate::board) fn answer_count(&self, cx: &Context, cluster: ClusterId) -> RingReply {
        let mine = cx.roster.as_ref().map(|roster| roster.cluster().id);
        if cx.phase != Phase::Joined || !cx.is_partial() || mine != Some(cluster) {
            return RingReply::Refused("this board is not in that ring".into());
        }
        let (boards, next) = self.followers(cx);
        RingReply::Counted { boards, next }
    }

    /// Counts the ring if that is this board's to do: it is the first behind the absent one.
    pub(in crate::board) fn begin_census(&mut self, cx: &mut Context, absent: &Entry) {
        let mut holders = cx.holder_ids();
        let after = holders.partition_point(|id| *id <= absent.id);
        holders.rotate_left(after);
        let first = (holders.iter()).find(|id| **id == cx.me || cx.is_present(id));
        if first != Some(&cx.me) || self.membership.census.is_some() {
            return;
        }
        cx.counters.count("censuses");
        self.membership.census = Some(Census {
            entry: absent.clone(),
            counted: 1,
            present: 1,
        });
        let (boards, next) = self.followers(cx);
        self.count_on(cx, cx.me, &boards, next);
    }

    /// The board that the count had come to answers, or does not.
    pub(in crate::board) fn counted(
        &mut self,
        cx: &mut Context,
        from: Id,
        reply: Option<RingReply>,
    ) {
        match reply {
            Some(RingReply::Counted { boards, next }) => self.count_on(cx, from, &boards, next),
            _ => self.membership.census = None,
        }
    }

    fn count_on(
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
        for (id, is_present) in boards {
            if !id.is_in_open(&last, &me) {
                return self.end_census(cx);
            }
            census.counted += 1;
            census.present += usize::from(*is_present);
            last = *id;
        }
        let cluster = cx.roster.as_ref().map(|roster| roster.cluster().id);
        match (next, cluster) {
            (Some(next), Some(cluster)) if next.id == last && last != from => {
                cx.learn(next);
                cx.call(&last, RingCall::Count { cluster }, CallPurpose::Count);
            }
            _ => self.membership.census = None,
        }
    }

    /// The count has come round: with the majority here the absent board is given up, unless it
    /// came back meanwhile.
    fn end_census(&mut self, cx: &mut Context) {
        let Some(census) = self.membership.census.take() else {
            return;
        };
        let entry = census.entry;
        let known = cx.roster_entry(&entry.id);
        let (votes, needed) = self.give_up_votes(cx, &entry.id);
        if census.present < majority(census.counted) {
            cx.counters.count("censuses_of_a_minority");
        } else if known == Some(&entry) && votes >= needed {
            self.give_up(cx, entry);
        }
    }
}
