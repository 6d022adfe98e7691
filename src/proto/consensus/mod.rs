//! Consensus for the strong keys: the voters replicate one log and agree on its order.
//!
//! ```text
//! check-in ──all have replied──▶ Follower ──campaign──▶ Candidate ──a quorum──▶ Leader
//!    ╰─they remember more─▶ (an empty log) ▲───────────a higher ballot────────────╯
//! ```
//!
//! At start, a voter asks the others what they remember of it. If that shows that its storage has
//! lost data, it starts an empty log, which has no vote.
//!
//! In the steady state the leader appends entries, the followers persist and acknowledge them, and
//! an entry that a quorum has is committed. An idle group sends and writes nothing.
//!
//! A board that gets no response from the leader calls [`Group::campaign`]. The log with the later
//! last position is more up to date. A candidate that meets a more up-to-date log adopts it (Paxos)
//! or withdraws (Raft). That is the only difference, and boards of both kinds can vote together.
//!
//! The machine has no clock. Its caller reports when a reply is overdue.

mod check_in;
mod electability;
mod election;
mod follower;
mod leader;
mod log;
pub mod state;
#[cfg(test)]
mod tests;
mod voters;
mod write_queue;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::strong::{Ballot, Command, Entry, LogId, LogPosition, Snapshot, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use check_in::{CheckInState, VoterRecord};
use election::Vote;
use leader::LeaderState;
use write_queue::WriteQueue;

pub use electability::Logs;
pub use log::Log;
pub use roundel_base::strong::Election;
pub use write_queue::Write;

/// Bounds on rounds and log indexes that no group reaches; a message that exceeds them is corrupt.
/// A board that adopted such a ballot could never follow another leader.
const ROUNDS_MAX: u64 = 1 << 53;
const INDEX_MAX: u64 = 1 << 40;

fn is_damaged(message: &Consensus) -> bool {
    match message {
        Consensus::RequestVote { ballot, .. }
        | Consensus::Append { ballot, .. }
        | Consensus::Install { ballot, .. }
        | Consensus::Refused { promised: ballot } => ballot.round >= ROUNDS_MAX,
        _ => false,
    }
}

/// The persistent state of a voter: its vote and its log.
#[derive(Clone, Debug)]
pub struct DurableState {
    /// The id of the log.
    pub log: LogId,
    /// The highest ballot that the voter has promised.
    pub promised: Ballot,
    /// The snapshot metadata and the entries.
    pub entries: Log,
}

impl DurableState {
    /// Creates an empty log with a new id.
    pub fn empty(rng: &mut Rng) -> Self {
        DurableState {
            log: LogId(rng.random()),
            promised: Ballot::default(),
            entries: Log::default(),
        }
    }

    /// Creates the log of the board that bootstraps a group, with that board as the only voter.
    pub fn founder(board: Id, rng: &mut Rng) -> Self {
        let mut durable = DurableState::empty(rng);
        durable.promised = Ballot { round: 1, board };
        let log = durable.log;
        durable.entries.push(Entry {
            ballot: durable.promised,
            command: Command::Voters(Voters {
                before: Vec::new(),
                now: vec![Voter { board, log }],
            }),
        });
        durable
    }

    /// A log that starts with a snapshot at `end`. The board of that ballot is its only voter.
    pub fn sole_voter(log: LogId, end: LogPosition) -> Self {
        let board = end.ballot.board;
        let voters = Voters {
            before: Vec::new(),
            now: vec![Voter { board, log }],
        };
        DurableState {
            log,
            promised: end.ballot,
            entries: Log::new(Snapshot { end, voters }, []),
        }
    }
}

/// A message for another board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// The destination board.
    pub to: Id,
    /// The message to send.
    pub message: Consensus,
    /// The batch of writes that must be durable before the message is sent.
    pub after: Option<u64>,
}

/// An event that the caller must handle.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The read with this number may proceed: everything committed before it was requested is
    /// committed here.
    Read(u64),
    /// A board lacks compacted entries and needs a snapshot, sent with [`Group::install`].
    Lacks(Id),
    /// This board is a candidate, and the given board has a more up-to-date log and could lead
    /// instead.
    Ahead(Id),
}

#[derive(Debug)]
enum Role {
    Follower,
    /// Waiting for votes; holds those received so far.
    Candidate(BTreeMap<Voter, Vote>),
    Leader(LeaderState),
}

/// The consensus state machine of one board.
#[derive(Debug)]
pub struct Group {
    me: Id,
    election: Election,
    log_id: LogId,
    promised: Ballot,
    log: Log,
    commit_index: u64,
    role: Role,
    writes: WriteQueue,
    /// The state that other voters have reported as durable, in case one of them loses it.
    voter_records: BTreeMap<Voter, VoterRecord>,
    /// `Some` until all other voters have replied to the check-in.
    check_in: Option<CheckInState>,
    /// The latest log position that the others reported at check-in. A log behind it cannot lead.
    floor: LogPosition,
    /// An `Append` received during the check-in. It is saved because the leader may not send
    /// another.
    early_append: Option<(Id, Consensus)>,
    /// The other boards that receive the log, whether they vote or not.
    learners: BTreeSet<Id>,
    rng: Rng,
    sends: VecDeque<Send>,
    events: VecDeque<Event>,
}

impl Group {
    /// Creates the machine from a board's durable state. `learners` receive the log in addition to
    /// the voters. The check-in goes to `voters` and to the voters in the board's own log.
    pub fn new(
        me: Id,
        election: Election,
        durable: DurableState,
        learners: impl IntoIterator<Item = Id>,
        voters: impl IntoIterator<Item = Id>,
        rng: Rng,
    ) -> Self {
        let decided = durable.entries.start().end.place;
        let writes = WriteQueue::new(durable.promised, durable.entries.end());
        let mut group = Group {
            me,
            election,
            log_id: durable.log,
            promised: durable.promised,
            log: durable.entries,
            commit_index: decided,
            role: Role::Follower,
            writes,
            voter_records: BTreeMap::new(),
            check_in: Some(CheckInState::default()),
            floor: LogPosition::default(),
            early_append: None,
            learners: learners.into_iter().filter(|board| *board != me).collect(),
            rng,
            sends: VecDeque::new(),
            events: VecDeque::new(),
        };
        group.send_check_in(voters);
        group
    }

    /// Returns this board's identity as a voter, whether or not it has a vote.
    pub fn voter(&self) -> Voter {
        Voter {
            board: self.me,
            log: self.log_id,
        }
    }

    /// The highest log index that this board knows to be committed.
    pub fn commit_index(&self) -> u64 {
        self.commit_index
    }

    /// Returns this board's log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// Whether this board is the leader.
    pub fn is_leading(&self) -> bool {
        matches!(self.role, Role::Leader(_))
    }

    /// Returns the leader of the highest ballot that this board knows, if there is one.
    pub fn leader(&self) -> Option<Id> {
        let board = self.promised.board;
        let is_known = self.promised.round > 0 && (board != self.me || self.is_leading());
        is_known.then_some(board)
    }

    /// Whether this board still waits for replies to its check-in.
    pub fn is_checking_in(&self) -> bool {
        self.check_in.is_some()
    }

    /// Sets the boards that receive the log in addition to the voters.
    pub fn set_learners(&mut self, learners: impl IntoIterator<Item = Id>) {
        self.learners = learners
            .into_iter()
            .filter(|board| *board != self.me)
            .collect();
    }

    /// Handles a message from another board.
    pub fn handle(&mut self, from: Id, message: Consensus) {
        self.dispatch_early();
        self.dispatch(from, message);
        self.dispatch_early();
    }

    /// Handles the saved `Append` once the check-in is complete.
    fn dispatch_early(&mut self) {
        if self.check_in.is_none()
            && let Some((from, message)) = self.early_append.take()
        {
            self.dispatch(from, message);
        }
    }

    // Long function: one arm for each message.
    fn dispatch(&mut self, from: Id, message: Consensus) {
        match message {
            _ if is_damaged(&message) => {}
            Consensus::CheckIn { voter } => {
                self.on_check_in(from, voter);
                self.request_heartbeat();
            }
            Consensus::Known {
                voter,
                promised,
                acked,
                end,
            } => self.on_check_in_reply(from, voter, &VoterRecord { promised, acked }, end),
            Consensus::Append { .. } if self.check_in.is_some() => {
                self.early_append = Some((from, message));
            }
            // A board that does not know what it has promised must not vote or acknowledge.
            _ if self.check_in.is_some() => {}
            Consensus::RequestVote {
                ballot,
                voter,
                end,
                decided,
            } => self.on_request_vote(from, ballot, voter, end, decided),
            Consensus::Vote {
                ballot,
                voter,
                end,
                from,
                tail,
            } => {
                self.remember(voter, ballot, LogPosition::default());
                self.on_vote(ballot, voter, Vote { end, from, tail });
            }
            Consensus::Append {
                ballot,
                voter,
                kept: durable,
                before,
                entries,
                decided,
                round,
            } => {
                self.remember(voter, ballot, durable);
                if self.accept_leader(from, ballot) {
                    self.on_append(from, before, entries, decided, round);
                }
            }
            Consensus::Install {
                ballot,
                voter,
                snapshot,
                state,
                round,
            } => {
                self.remember(voter, ballot, LogPosition::default());
                if self.accept_leader(from, ballot) {
                    self.on_install(from, snapshot, state, round);
                }
            }
            Consensus::Appended {
                ballot,
                voter,
                matched,
                hint,
                round,
            } => {
                if ballot == self.promised {
                    self.on_appended(voter, matched, hint, round);
                }
            }
            Consensus::Refused { promised } => self.on_refused(promised),
        }
    }

    /// Handles the completion of a batch of writes, and of all batches before it.
    pub fn handle_stored(&mut self, ticket: u64) {
        self.writes.on_stored(ticket);
        // A candidate's own vote and a leader's own entries count once they are durable.
        if self.writes.promised() == self.promised && self.promised.board == self.me {
            self.tally_votes();
            self.advance_commit();
        }
    }

    /// Replaces the committed entries up to `index` by a snapshot. The caller must have persisted
    /// their effects.
    pub fn compact(&mut self, index: u64) {
        let is_new = index > self.log.start().end.place && index <= self.commit_index;
        if let Some(start) = self.log.snapshot(index).filter(|_| is_new) {
            self.writes.write(Write::Compact(start.clone()));
            self.log.compact(start);
        }
    }

    /// Returns the next batch of writes, with the ticket for [`Group::handle_stored`]. After all
    /// inputs of a turn, the caller polls the writes, then the events, then the messages.
    pub fn poll_store(&mut self) -> Option<(u64, Vec<Write>)> {
        self.replicate();
        self.check_invariants();
        self.writes.take_batch(self.promised, self.log.end())
    }

    /// Returns the next message to send.
    pub fn poll_send(&mut self) -> Option<Send> {
        self.sends.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Checks the machine's invariants.
    ///
    /// # Panics
    /// When an invariant is broken.
    pub fn check_invariants(&self) {
        let (start, end) = (self.log.start().end, self.log.end());
        assert!(
            start.place <= self.commit_index,
            "only committed entries are compacted"
        );
        assert!(
            self.commit_index <= end.place,
            "committed entries are in the log"
        );
        assert!(
            end.ballot <= self.promised,
            "no entry has a ballot above the promised one"
        );
        let is_own = self.promised.board == self.me;
        assert!(
            is_own || matches!(self.role, Role::Follower),
            "a leader's ballot is its own"
        );
    }

    fn send(&mut self, to: Id, message: Consensus) {
        self.sends.push_back(Send {
            to,
            message,
            after: None,
        });
    }

    /// Sends a message that depends on the current state, once that state is durable.
    fn send_after_sync(&mut self, to: Id, message: Consensus) {
        self.sends.push_back(Send {
            to,
            message,
            after: self.writes.sync_ticket(),
        });
    }

    fn push(&mut self, entry: Entry) {
        let index = self.log.end().place + 1;
        self.writes.write(Write::Entry(index, entry.clone()));
        self.log.push(entry);
    }

    fn truncate(&mut self, index: u64) {
        assert!(
            index >= self.commit_index,
            "committed entries are never truncated"
        );
        self.log.cut(index);
        self.writes.write(Write::Cut(self.log.end()));
    }

    fn promise(&mut self, ballot: Ballot) {
        if ballot != self.promised {
            self.promised = ballot;
            self.writes.write(Write::Vote(self.log_id, ballot));
        }
    }
}
