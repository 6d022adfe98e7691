//! The check-in at start: a voter learns from the others whether its storage has lost data.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::strong::{Ballot, LogId, LogPosition, Snapshot, Voter};
use roundel_wire::peer::strong::Consensus;

use super::log::Log;
use super::voters::Quorum;
use super::write_queue::{Write, WriteQueue};
use super::{Group, Role};

/// The number of logs that are remembered: five voters, and the logs that each of them lost.
const VOTER_RECORDS_MAX: usize = 64;

/// The state that a voter has reported as durable.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct VoterRecord {
    /// The highest ballot that the voter has promised.
    pub(super) promised: Ballot,
    /// The position that the voter has acknowledged to the leader of that ballot. Earlier
    /// acknowledgements do not count: a later leader may have truncated those entries, and storage
    /// that has the promise also received all writes before it.
    pub(super) acked: LogPosition,
}

impl VoterRecord {
    /// Whether storage with this state has lost something that the record remembers.
    fn is_ahead_of(&self, promised: Ballot, end: LogPosition) -> bool {
        self.promised > promised || self.promised == promised && self.acked > end
    }
}

/// The progress of the check-in: which boards were queried, and which have replied.
#[derive(Debug, Default)]
pub(super) struct CheckInState {
    queried: BTreeSet<Id>,
    replied: BTreeSet<Id>,
}

impl Group {
    /// Sends the check-in to the boards that have not replied, and also to `voters`, which the
    /// roster may have learned since.
    pub fn send_check_in(&mut self, voters: impl IntoIterator<Item = Id>) {
        let voter = self.voter();
        let Some(check_in) = &mut self.check_in else {
            return;
        };
        let own = self.log.voters().0.boards();
        let queried = own.chain(voters).filter(|board| *board != self.me);
        check_in.queried.extend(queried);
        let missing = check_in.queried.difference(&check_in.replied);
        let missing: Vec<_> = missing.copied().collect();
        if missing.is_empty() {
            self.check_in = None;
        }
        for board in missing {
            self.send(board, Consensus::CheckIn { voter });
        }
    }

    /// Returns the boards that have not replied to the check-in.
    pub fn awaited_boards(&self) -> impl Iterator<Item = Id> {
        let check_in = self.check_in.iter();
        check_in.flat_map(|check_in| check_in.queried.difference(&check_in.replied).copied())
    }

    /// Stops waiting for replies, because the remaining boards are offline. A log that others
    /// reported is still waited for.
    pub fn stop_waiting_for_offline(&mut self) {
        self.check_in = None;
    }

    /// Ends the check-in, five seconds after the start. The voter stops waiting for any board, and
    /// for a reported log that no board has supplied.
    pub fn end_check_in(&mut self) {
        self.check_in = None;
        self.floor = LogPosition::default();
    }

    /// Records the state that a voter has reported as durable.
    pub(super) fn remember(&mut self, voter: Voter, promised: Ballot, acked: LogPosition) {
        if self.voter_records.len() >= VOTER_RECORDS_MAX && !self.voter_records.contains_key(&voter)
        {
            let (voters, _) = self.log.voters();
            self.voter_records.retain(|known, _| voters.includes(known));
        }
        let record = self.voter_records.entry(voter).or_default();
        match promised.cmp(&record.promised) {
            Ordering::Greater => *record = VoterRecord { promised, acked },
            Ordering::Equal => record.acked = record.acked.max(acked),
            Ordering::Less => {}
        }
    }

    pub(super) fn on_check_in(&mut self, from: Id, voter: Voter) {
        let record = self.voter_records.get(&voter).copied().unwrap_or_default();
        let message = Consensus::Known {
            voter,
            promised: record.promised,
            acked: record.acked,
            end: self.writes.end(),
        };
        self.send(from, message);
    }

    pub(super) fn on_check_in_reply(
        &mut self,
        from: Id,
        voter: Voter,
        record: &VoterRecord,
        end: LogPosition,
    ) {
        let me = self.voter();
        let Some(check_in) = self.check_in.as_mut().filter(|_| voter == me) else {
            return;
        };
        if record.is_ahead_of(self.promised, self.log.end()) {
            return self.reset_log();
        }
        check_in.replied.insert(from);
        if check_in.queried.is_subset(&check_in.replied) {
            self.check_in = None;
        }
        if self.log.voters().0.boards().any(|board| board == from) {
            self.floor = self.floor.max(end);
        }
    }

    /// Starts a new log without a vote, because the storage has lost acknowledged data.
    fn reset_log(&mut self) {
        self.log_id = LogId(self.rng.random());
        (self.promised, self.log) = (Ballot::default(), Log::default());
        (self.commit_index, self.role) = (0, Role::Follower);
        self.check_in = None;
        self.writes = WriteQueue::reset_from(&self.writes);
        self.writes.write(Write::Vote(self.log_id, self.promised));
        self.writes
            .write(Write::Begin(Snapshot::default(), Bytes::new()));
    }
}
