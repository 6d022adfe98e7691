//! This board's sync state, which every part needs: which writes of the ring it may lack, and which
//! of its own writes the ring may lack.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Context, Rejoin, Timer};
use crate::placement::View;
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::merge;
use roundel_base::time::Time;
use roundel_base::version::{Stamp, Version};

/// Time after resuming within which the other boards report what they know about this one.
const ROLLBACK_CHECK_TIME: Duration = Duration::from_secs(2);

/// Progress of an orderly leave.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub(in crate::board) enum Leaving {
    /// The board is not leaving.
    #[default]
    No,
    /// Handoff is in progress. Holds the call to answer, if a call requested the leave.
    HandingOff(Option<CallId>),
    /// The leave is complete.
    Done,
}

/// The boards that this board is partitioned from, and the timestamp at which that began.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::board) struct PartitionRecord {
    pub(in crate::board) since: u64,
    pub(in crate::board) from: BTreeSet<Id>,
}

impl Context {
    /// Encodes the partition record, which is stored after the roster.
    pub(in crate::board) fn partition_bytes(&self) -> Vec<u8> {
        postcard::to_vec(&self.partition).expect("ids and a number have known lengths")
    }

    /// Returns whether this board was removed and is rejoining.
    pub(in crate::board) fn is_rejoining(&self) -> bool {
        self.rejoin != Rejoin::No
    }

    /// Returns whether this board has left and handed off all its items.
    pub(in crate::board) fn has_handed_off(&self) -> bool {
        self.leaving == Leaving::Done
    }

    /// Returns whether this board is handing off its items in order to leave.
    pub(in crate::board) fn is_leaving(&self) -> bool {
        matches!(self.leaving, Leaving::HandingOff(_))
    }

    /// Returns the number of unsynced boards that share keys with this one.
    pub(in crate::board) fn unsynced_partners(&self) -> usize {
        let unsynced = &self.unsynced;
        let roster = self.roster.as_ref().filter(|_| self.is_partial());
        let cached = self.view.clone();
        let view = roster.and_then(|roster| {
            let current = cached.filter(|view| view.digest() == roster.digest());
            current.or_else(|| View::of(roster).map(Arc::new))
        });
        match view {
            Some(view) => unsynced.intersection(&view.partners(&self.me)).count(),
            None => unsynced.len(),
        }
    }

    /// Returns the smallest number of unsynced boards that could have acknowledged a write on their
    /// own. This board counts as one of them if it has lost its items.
    pub(in crate::board) fn unsynced_limit(&self) -> usize {
        let lost = usize::from(self.is_resyncing);
        self.write_quorum().saturating_sub(lost).max(1)
    }

    /// Returns whether this replica may lack acknowledged writes. Every such write is on a write
    /// quorum, so with fewer unsynced boards than that, this board has synced with at least one
    /// that has it.
    pub(in crate::board) fn is_behind(&self) -> bool {
        // A diskless board holds no replicas. It requests none, and so would never catch up.
        if self.is_diskless() {
            return false;
        }
        let unsynced = &self.unsynced;
        (self.is_catching_up && self.unsynced_partners() >= self.unsynced_limit())
            || (self.was_split && unsynced.iter().any(|id| self.is_online(id)))
    }

    /// Returns whether this board has just resumed and online peers have not yet reported what they
    /// know about it. Its store may have been rolled back (`member/rollback.rs`), so it must not
    /// offer any items yet.
    pub(in crate::board) fn awaits_rollback_check(&self) -> bool {
        let is_fresh = self.now.time.since(self.resumed_at) < ROLLBACK_CHECK_TIME;
        is_fresh && self.is_behind() && self.unsynced.iter().any(|id| self.is_online(id))
    }

    /// Returns whether this store has moved to other hardware, and has just reached a board. It may
    /// be a clone, which must meet its original before it offers any items.
    pub(in crate::board) fn awaits_clone_check(&self) -> bool {
        let is_recent = |at: &Time| self.now.time.since(*at) < ROLLBACK_CHECK_TIME;
        self.moved_to.is_some() && self.linked_at.as_ref().is_some_and(is_recent)
    }

    /// Returns whether a version was written on this side of a partition that not all members have
    /// confirmed yet. The ring may never have seen such a version.
    pub(in crate::board) fn is_unseen_by_ring(&self, version: &Version) -> bool {
        let record = self.partition.as_ref();
        record.is_some_and(|record| {
            let is_writer = |id: &Id| merge::is_written_by(version, id);
            version.stamp.0 > record.since && !record.from.iter().any(is_writer)
        })
    }

    /// Returns the timestamp up to which this board had received all of the ring's writes,
    /// regardless of what it wrote later.
    pub(in crate::board) fn known_until(&self) -> Stamp {
        let record = self.partition.as_ref();
        record.map_or(Stamp(0), |record| Stamp(record.since))
    }

    /// Returns whether a version may be offered. A removed board offers only versions that the ring
    /// cannot have seen.
    pub(in crate::board) fn may_offer(&self, version: &Version) -> bool {
        self.rejoin == Rejoin::No || self.is_unseen_by_ring(version)
    }

    /// Returns how many replicas may be unconfirmed when a removed board drops an item.
    pub(in crate::board) fn unconfirmed_max(&self) -> usize {
        match self.is_rejoining() {
            true => {
                let roster = self.roster.as_ref();
                let copies = roster.map_or(1, |roster| usize::from(roster.cluster().copies));
                copies.min(self.storage_member_ids().len()) - self.write_quorum()
            }
            false => 0,
        }
    }

    /// Returns whether another online board is staying in the ring and can take over items.
    pub(in crate::board) fn has_handoff_target(&self) -> bool {
        self.online_peers().iter().any(|id| {
            let entry = self.roster_entry(id);
            entry.is_some_and(|e| matches!(e.standing, Standing::Member | Standing::Joining))
        })
    }

    /// Expires the leave deadline at once, because no board can take over.
    pub(in crate::board) fn expire_leave(&mut self) {
        if self.is_leaving() {
            self.rearm(self.now.time, Timer::LeaveDeadline);
        }
    }
}
