//! How far this board is with belonging, as every part has to know it: what it may lack of the
//! others' writes, and what they may lack of its own.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Context, Returning, Timer};
use crate::placement::View;
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::version::{Stamp, Version};

/// A board that has come back is told within this what others know of it.
const FIRST_WORD_TIME: Duration = Duration::from_secs(2);

/// How far a leave is.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::board) enum Leaving {
    /// The board stays.
    #[default]
    No,
    /// Handing over; the call to answer, if one asked for it.
    HandingOver(Option<CallId>),
    /// Told to stop; events say when that is done.
    Done,
}

/// From whom this board is apart, and since when.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::board) struct Apart {
    pub(in crate::board) since: u64,
    pub(in crate::board) from: BTreeSet<Id>,
}

impl Context {
    /// From whom the board is apart, as it follows the roster on flash.
    pub(in crate::board) fn apart_bytes(&self) -> Vec<u8> {
        postcard::to_allocvec(&self.apart).expect("ids and a number have known lengths")
    }

    /// Struck off, and on its way back.
    pub(in crate::board) fn is_returning(&self) -> bool {
        self.returning != Returning::No
    }

    /// It has left, and others have all that it held.
    pub(in crate::board) fn has_handed_over(&self) -> bool {
        self.leaving == Leaving::Done
    }

    /// It hands over what it holds.
    pub(in crate::board) fn is_leaving(&self) -> bool {
        matches!(self.leaving, Leaving::HandingOver(_))
    }

    /// Unheard boards with which this one shares keys.
    pub(in crate::board) fn unheard_partners(&self) -> usize {
        let unheard = &self.unheard;
        let roster = self.roster.as_ref().filter(|_| self.is_partial());
        let laid_out = self.view.clone();
        let view = roster.and_then(|roster| {
            let current = laid_out.filter(|view| view.digest() == roster.digest());
            current.or_else(|| View::of(roster).map(Arc::new))
        });
        match view {
            Some(view) => unheard.intersection(&view.partners(&self.me)).count(),
            None => unheard.len(),
        }
    }

    /// So many boards unheard may together be all that acknowledged a write, but for this one,
    /// which counts as one of them when it lost what it held.
    pub(in crate::board) fn unheard_harmful(&self) -> usize {
        let lost = usize::from(self.is_emptied);
        self.write_quorum().saturating_sub(lost).max(1)
    }

    /// This copy may lack acknowledged writes. Every acknowledged write lies on a write quorum of
    /// boards, so with fewer than that unheard at least one of its boards has been heard.
    pub(in crate::board) fn is_behind(&self) -> bool {
        let unheard = &self.unheard;
        (self.resumed && self.unheard_partners() >= self.unheard_harmful())
            || (self.was_split && unheard.iter().any(|id| self.is_present(id)))
    }

    /// This board has just come back, and others that are there have not said what they know of it
    /// yet: what it holds may be its past (`past.rs`), so it offers none of it.
    pub(in crate::board) fn waits_for_a_word(&self) -> bool {
        let is_fresh = self.now.time.since(self.back) < FIRST_WORD_TIME;
        is_fresh && self.is_behind() && self.unheard.iter().any(|id| self.is_present(id))
    }

    /// It was written on this side while members were missing, and not all of them have confirmed
    /// what was: the ring may never have heard of it.
    pub(in crate::board) fn is_news(&self, version: &Version) -> bool {
        let note = self.apart.as_ref();
        note.is_some_and(|note| version.stamp.0 > note.since && !note.from.contains(&version.node))
    }

    /// Up to this stamp the ring had nothing that this board had not been told, whatever this
    /// board wrote since.
    pub(in crate::board) fn known_until(&self) -> Stamp {
        let note = self.apart.as_ref();
        note.map_or(Stamp(0), |note| Stamp(note.since))
    }

    /// A board that was struck off offers only what the ring cannot know.
    pub(in crate::board) fn may_offer(&self, version: &Version) -> bool {
        self.returning == Returning::No || self.is_news(version)
    }

    /// Copies that may be missing when a board that was struck off lets go of an item.
    pub(in crate::board) fn may_lack(&self) -> usize {
        match self.is_returning() {
            true => {
                let roster = self.roster.as_ref();
                let copies = roster.map_or(1, |roster| usize::from(roster.cluster().copies));
                copies.min(self.holder_ids().len()) - self.write_quorum()
            }
            false => 0,
        }
    }

    /// Another board is there that stays.
    pub(in crate::board) fn has_takers(&self) -> bool {
        self.present_others().iter().any(|id| {
            let entry = self.roster_entry(id);
            entry.is_some_and(|e| matches!(e.standing, Standing::Member | Standing::Joining))
        })
    }

    /// Nobody is left to take over: stop waiting for it.
    pub(in crate::board) fn leave_is_hopeless(&mut self) {
        if self.is_leaving() {
            self.rearm(self.now.time, Timer::LeaveDeadline);
        }
    }
}
