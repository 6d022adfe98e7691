//! The leader: appends entries, advances the commit index and confirms reads.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Command, Entry, LogId, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use super::voters::Quorum;
use super::{Event, Group, Role};

/// The bytes of entries in one message; the rest follows in the next. Tests send one or two entries
/// at a time.
const PART_BYTES_MAX: usize = match cfg!(test) {
    true => 100,
    false => limit::PAGE_BYTES_MAX,
};

/// A log that lags by at most this many entries counts as caught up. Under steady load the
/// followers always lag a little, and giving one a vote changes nothing that is committed.
const LAG_MAX: u64 = match cfg!(test) {
    true => 0,
    false => 256,
};

/// The leader's record of its followers' progress.
#[derive(Debug)]
pub(super) struct LeaderState {
    /// For each log, the highest index known to match the leader's.
    matched: BTreeMap<Voter, u64>,
    /// The log id in each board's latest message.
    logs: BTreeMap<Id, LogId>,
    /// The highest index sent to each board.
    sent: BTreeMap<Id, u64>,
    /// The last log index at the time when this board became leader.
    start_index: u64,
    /// The latest round of heartbeats, which confirm that this board still leads.
    round: u64,
    /// The latest round that each voter has acknowledged.
    acked_rounds: BTreeMap<Voter, u64>,
    /// Pending reads: the round that must be confirmed first, and the read's number.
    reads: VecDeque<(u64, u64)>,
    /// A new round is needed, for example because reads have arrived since the last one.
    needs_heartbeat: bool,
    /// The last commit index that was sent to the followers.
    announced_commit: u64,
}

impl LeaderState {
    pub(super) fn new(start_index: u64) -> Self {
        LeaderState {
            matched: BTreeMap::new(),
            logs: BTreeMap::new(),
            sent: BTreeMap::new(),
            start_index,
            round: 0,
            acked_rounds: BTreeMap::new(),
            reads: VecDeque::new(),
            needs_heartbeat: true,
            announced_commit: 0,
        }
    }

    /// Returns the highest index that a board is known to have. Until it replies, it is assumed to
    /// have the entries from before this leader.
    fn match_index(&self, board: &Id) -> u64 {
        let log = self.logs.get(board);
        let voter = log.map(|log| Voter {
            board: *board,
            log: *log,
        });
        let matched = voter.and_then(|voter| self.matched.get(&voter));
        matched.copied().unwrap_or_default().max(self.start_index)
    }
}

impl Group {
    /// Appends a change to the log and returns its index, or `None` if this board is not the
    /// leader.
    pub fn propose(&mut self, change: Bytes) -> Option<u64> {
        self.is_leading()
            .then(|| self.append_command(Command::Act(change)))
    }

    /// Starts a linearizable read. [`Event::Read`] with this number signals that the committed
    /// state may be read. Returns false if this board is not the leader. A leader that steps down
    /// drops its pending reads.
    pub fn read(&mut self, number: u64) -> bool {
        let Role::Leader(leader) = &mut self.role else {
            return false;
        };
        leader.reads.push_back((leader.round + 1, number));
        // Reads are confirmed in order, and an earlier one is already waiting for a reply.
        if leader.reads.len() == 1 {
            self.confirm_reads();
        }
        if let Role::Leader(leader) = &mut self.role {
            leader.needs_heartbeat |= !leader.reads.is_empty();
        }
        true
    }

    /// Returns the logs that have caught up with the commit index and so may be given a vote. For a
    /// board that has lost a log, only the new one counts.
    pub fn eligible_voters(&self) -> Vec<Voter> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let is_latest = |voter: &Voter| leader.logs.get(&voter.board) == Some(&voter.log);
        let matched = leader.matched.iter();
        let has_all = matched
            .filter(|(voter, index)| **index + LAG_MAX >= self.commit_index && is_latest(voter));
        let others = has_all.map(|(voter, _)| *voter);
        others.chain(std::iter::once(self.voter())).collect()
    }

    /// Returns the voters that could take over at once: those with the complete log, while every
    /// entry is committed.
    pub fn transfer_targets(&self) -> Vec<Id> {
        let Role::Leader(leader) = &self.role else {
            return Vec::new();
        };
        let (end, voters) = (self.log.end().place, &self.log.voters().0.now);
        let matched = |voter: &&Voter| leader.matched.get(voter) == Some(&end);
        match self.commit_index == end {
            true => voters.iter().filter(matched).map(|it| it.board).collect(),
            false => Vec::new(),
        }
    }

    /// Starts a change of the voters; of two, the first has the casting vote. Returns false if this
    /// board cannot change them now, or if a new voter has not caught up.
    pub fn change_voters(&mut self, now: Vec<Voter>) -> bool {
        let (voters, _) = self.log.voters();
        let Role::Leader(leader) = &self.role else {
            return false;
        };
        // The entry that ends a change is appended once the change is committed.
        let is_settled = voters.before.is_empty();
        // A new leader's commit index may be stale, so no new voter is eligible yet.
        let eligible = match self.commit_index > leader.start_index {
            true => self.eligible_voters(),
            false => Vec::new(),
        };
        let are_eligible = now
            .iter()
            .all(|voter| eligible.contains(voter) || voters.includes(voter));
        if !is_settled || !are_eligible || now.is_empty() {
            return false;
        }
        if now != voters.now {
            let before = voters.now.clone();
            self.append_command(Command::Voters(Voters { before, now }));
        }
        true
    }

    /// Reduces two voters to the one with the casting vote. The quorums stay the same, so this does
    /// not wait for earlier entries to commit. Without the second board nothing could commit, not
    /// even the end of a change in progress.
    pub fn drop_second_voter(&mut self) {
        let (voters, _) = self.log.voters();
        if let (true, [casting, _]) = (self.is_leading(), &voters.now[..]) {
            let (before, now) = (voters.before.clone(), vec![*casting]);
            self.append_command(Command::Voters(Voters { before, now }));
        }
    }

    /// Whether this board is the leader and has committed an entry of its own, so that it knows all
    /// earlier commits.
    pub fn is_current(&self) -> bool {
        matches!(&self.role, Role::Leader(leader) if self.commit_index > leader.start_index)
    }

    /// Returns the number of logs that are durable up to `index`, as far as the leader knows.
    pub fn copies(&self, index: u64) -> usize {
        let Role::Leader(leader) = &self.role else {
            return 0;
        };
        let others = leader.matched.values().filter(|matched| **matched >= index);
        others.count() + usize::from(self.writes.end().place >= index)
    }

    /// Whether replies are outstanding: to entries, reads, vote requests or the check-in.
    pub fn is_waiting(&self) -> bool {
        match &self.role {
            Role::Leader(leader) => {
                self.log.end().place > self.commit_index || !leader.reads.is_empty()
            }
            Role::Candidate(_) => true,
            Role::Follower => self.check_in.is_some(),
        }
    }

    /// Schedules a heartbeat, so that a board that has just started learns of the leader and does
    /// not campaign.
    pub(super) fn request_heartbeat(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            leader.needs_heartbeat = true;
        }
    }

    /// Resends everything that is unacknowledged. The caller calls this when replies are overdue.
    pub fn retransmit(&mut self) {
        if let Role::Leader(leader) = &mut self.role {
            leader.sent.clear();
            for (voter, index) in &leader.matched {
                let sent = leader.sent.entry(voter.board).or_default();
                *sent = (*sent).max(*index);
            }
            leader.needs_heartbeat = true;
        }
    }

    /// Sends a snapshot of the committed state to a board that lacks compacted entries.
    pub fn install(&mut self, board: Id, state: Bytes) {
        let snapshot = self.log.snapshot(self.commit_index);
        let (Role::Leader(leader), Some(snapshot)) = (&mut self.role, snapshot) else {
            return;
        };
        leader.sent.insert(board, snapshot.end.place);
        let message = Consensus::Install {
            ballot: self.promised,
            voter: Voter {
                board: self.me,
                log: self.log_id,
            },
            snapshot,
            state,
            round: leader.round,
        };
        self.send(board, message);
    }

    pub(super) fn append_command(&mut self, command: Command) -> u64 {
        self.push(Entry {
            ballot: self.promised,
            command,
        });
        self.log.end().place
    }

    /// Sends each board the entries that it has not been sent yet, if there are any.
    pub fn replicate(&mut self) {
        let (end, others, voter) = (self.log.end().place, self.others(), self.voter());
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        if leader.needs_heartbeat {
            leader.round += 1;
        }
        // The last message of a burst announces the commit index.
        let must_send = leader.needs_heartbeat
            || self.commit_index > leader.announced_commit && self.commit_index == end;
        (leader.needs_heartbeat, leader.announced_commit) = (false, self.commit_index);
        for board in others {
            let sent = *leader.sent.entry(board).or_insert(leader.start_index);
            // While a follower is still storing entries, later ones accumulate and are sent as one
            // batch.
            let is_busy = sent > leader.match_index(&board);
            if (sent >= end || is_busy) && !must_send {
                continue;
            }
            let Some(before) = self.log.end_at(sent) else {
                self.events.push_back(Event::Lacks(board));
                continue;
            };
            let entries = match is_busy {
                true => Vec::new(),
                false => self.log.part(sent, PART_BYTES_MAX),
            };
            leader.sent.insert(board, sent + entries.len() as u64);
            let message = Consensus::Append {
                ballot: self.promised,
                voter,
                kept: self.writes.end(),
                before,
                entries,
                decided: self.commit_index,
                round: leader.round,
            };
            self.sends.push_back(super::Send {
                to: board,
                message,
                after: None,
            });
        }
    }

    pub(super) fn on_appended(
        &mut self,
        voter: Voter,
        matched: Option<u64>,
        hint: u64,
        round: u64,
    ) {
        let end = self.log.end().place;
        let index = matched.map(|index| index.min(end));
        let acked = index.and_then(|index| self.log.end_at(index));
        self.remember(voter, self.promised, acked.unwrap_or_default());
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        leader.logs.insert(voter.board, voter.log);
        let answered = leader.acked_rounds.entry(voter).or_default();
        *answered = (*answered).max(round.min(leader.round));
        match index {
            Some(index) => {
                let known = leader.matched.entry(voter).or_default();
                *known = (*known).max(index);
                let sent = leader.sent.entry(voter.board).or_default();
                *sent = (*sent).max(index);
            }
            None => {
                leader.sent.insert(voter.board, hint.min(end));
            }
        }
        self.confirm_reads();
        self.advance_commit();
    }

    /// Commits the entries that a quorum has, provided that the last of them is of the leader's own
    /// ballot.
    pub(super) fn advance_commit(&mut self) {
        let Role::Leader(leader) = &self.role else {
            return;
        };
        let me = self.voter();
        let durable = self.writes.end();
        // The durable position may belong to entries that are no longer in this log.
        let is_durable = self.log.ballot(durable.place) == Some(durable.ballot);
        let own = if is_durable { durable.place } else { 0 };
        let copies = |voter: &Voter| match *voter == me {
            true => own,
            false => leader.matched.get(voter).copied().unwrap_or_default(),
        };
        let (voters, since) = self.log.voters();
        let is_change = !voters.before.is_empty();
        let mut indexes: Vec<_> = leader.matched.values().copied().chain([own]).collect();
        indexes.sort_unstable_by(|a, b| b.cmp(a));
        let committed = indexes.into_iter().find(|index| {
            let has = |voter: &Voter| copies(voter) >= *index;
            // An entry of an older ballot can still be overwritten by a later ballot.
            let is_own = self.log.ballot(*index) == Some(self.promised);
            *index > self.commit_index
                && is_own
                && voters.is_quorum(has)
                && voters.is_redundant(has)
        });
        let Some(committed) = committed else {
            return;
        };
        self.commit_index = committed;
        if since <= committed && is_change {
            let now = voters.now.clone();
            let before = Vec::new();
            self.append_command(Command::Voters(Voters { before, now }));
        } else if since <= committed && !voters.includes(&me) {
            // The others learn from the next leader that this entry is committed.
            self.replicate();
            self.role = Role::Follower;
        }
        self.confirm_reads();
    }

    /// Completes the reads that a quorum has confirmed. A new leader's commit index may be stale
    /// until it has committed an entry of its own.
    fn confirm_reads(&mut self) {
        let me = self.voter();
        let Role::Leader(leader) = &mut self.role else {
            return;
        };
        let voters = self.log.voters().0;
        let mut confirmed_round = None;
        while let Some((round, number)) = leader.reads.front().copied() {
            let answered = |voter: &Voter| leader.acked_rounds.get(voter) >= Some(&round);
            let is_confirmed = confirmed_round == Some(round)
                || voters.is_quorum(|voter| *voter == me || answered(voter));
            let is_current = self.commit_index > leader.start_index && is_confirmed;
            if !is_current {
                break;
            }
            confirmed_round = Some(round);
            leader.reads.pop_front();
            self.events.push_back(Event::Read(number));
        }
    }
}
