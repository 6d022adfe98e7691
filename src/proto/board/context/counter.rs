//! Event counters, and the time at which each board last went online or offline.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use crate::session::SessionError;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::store::StoreError;
use roundel_base::time::Time;

/// Counters and state for status reports, and the time of each board's last liveness change.
#[derive(Debug, Default)]
pub(in crate::board) struct Counters {
    pub(in crate::board) counters: BTreeMap<&'static str, u64>,
    pub(in crate::board) since: BTreeMap<Id, Time>,
    pub(in crate::board) alive: BTreeSet<Id>,
    pub(in crate::board) roster_problem: Option<String>,
}

impl Counters {
    pub(in crate::board) fn count(&mut self, name: &'static str) {
        self.count_many(name, 1);
    }

    pub(in crate::board) fn count_many(&mut self, name: &'static str, by: u64) {
        *self.counters.entry(name).or_default() += by;
    }

    /// Counts a frame that failed verification.
    pub(in crate::board) fn frame_refused(&mut self, error: SessionError) {
        self.count(match error {
            SessionError::Key => "frames_of_unknown_key",
            SessionError::Tag => "frames_with_bad_tag",
            SessionError::Replay => "frames_replayed",
            SessionError::Full => "sessions_full",
        });
    }

    /// Returns whether a board has been offline for at least `time`, or since this board started.
    pub(in crate::board) fn is_down_for(&self, now: Time, id: &Id, time: Duration) -> bool {
        let since = self.since.get(id).copied().unwrap_or_default();
        !self.alive.contains(id) && now.since(since) >= time
    }

    /// Returns whether some board has come online within `time`, and since `offline` went down.
    pub(in crate::board) fn has_arrival_within(
        &self,
        now: Time,
        time: Duration,
        offline: &Id,
    ) -> bool {
        let mut arrivals = self.alive.iter().filter_map(|id| self.since.get(id));
        arrivals.any(|at| now.since(*at) < time && Some(at) > self.since.get(offline))
    }

    pub(in crate::board) fn up(&mut self, now: Time, id: Id) {
        self.alive.insert(id);
        self.since.insert(id, now);
    }

    pub(in crate::board) fn down(&mut self, now: Time, id: Id) {
        self.alive.remove(&id);
        if self.since.len() >= limit::ROSTER_MAX * 2 {
            self.since.pop_first();
        }
        self.since.insert(id, now);
        self.count("members_down");
    }

    pub(in crate::board) fn set_roster_problem(&mut self, error: &StoreError) {
        self.roster_problem = Some(error.to_string());
    }

    pub(in crate::board) fn clear_roster_problem(&mut self) {
        self.roster_problem = None;
    }
}
