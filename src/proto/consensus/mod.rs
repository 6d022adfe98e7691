//! Strong keys: the boards that vote keep one log, and agree on its order.
//!
//! ```text
//! Asking ──all have answered──▶ Following ──campaign──▶ Standing ──a quorum──▶ Leading
//!    ╰─they remember more─▶ (an empty log) ▲───────────a higher ballot────────────╯
//! ```
//!
//! Start: a voter asks the others what they remember of it. Whatever its card has forgotten it
//! finds out so, and begins an empty log, which has no vote. Steady state: the leader appends, the
//! others store and say so, and what a quorum has is decided. Nobody sends or writes while nobody
//! wants anything. Distress: whoever misses the leader calls [`Group::campaign`]. The better log is
//! the one that ends later. A candidate that meets a better one than its own takes it over (Paxos)
//! or gives up (Raft); that is the only difference, and boards of both kinds vote together.
//!
//! The machine has no clock. Its caller says when an answer is overdue.

mod ballot;
mod card;
mod follow;
mod lead;
mod log;
mod rule;
mod start;
pub mod state;
#[cfg(test)]
mod tests;
mod verdict;
mod voters;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::strong::{Ballot, Command, End, Entry, LogId, Snapshot, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use ballot::Vote;
use card::Card;
use lead::Lead;
use start::{Asking, Memory};

pub use card::Write;
pub use log::Log;
pub use roundel_base::strong::Election;
pub use verdict::Logs;

/// Rounds and places that no group reaches: a message that names one is damaged. Whoever took such
/// a ballot over could never follow another leader.
const ROUNDS_MAX: u64 = 1 << 53;
const PLACES_MAX: u64 = 1 << 40;

fn is_damaged(message: &Consensus) -> bool {
    match message {
        Consensus::RequestVote { ballot, .. }
        | Consensus::Append { ballot, .. }
        | Consensus::Install { ballot, .. }
        | Consensus::Refused { promised: ballot } => ballot.round >= ROUNDS_MAX,
        _ => false,
    }
}

/// What a card has of a log.
#[derive(Clone, Debug)]
pub struct Kept {
    /// Its name.
    pub log: LogId,
    /// The highest ballot that it has promised.
    pub promised: Ballot,
    /// The log.
    pub entries: Log,
}

impl Kept {
    /// A log that has just begun.
    pub fn empty(rng: &mut Rng) -> Self {
        Kept {
            log: LogId(rng.random()),
            promised: Ballot::default(),
            entries: Log::default(),
        }
    }

    /// The log of the board that founds a group, of which it is the only voter.
    pub fn founder(board: Id, rng: &mut Rng) -> Self {
        let mut kept = Kept::empty(rng);
        kept.promised = Ballot { round: 1, board };
        let log = kept.log;
        kept.entries.push(Entry {
            ballot: kept.promised,
            command: Command::Voters(Voters {
                before: Vec::new(),
                now: vec![Voter { board, log }],
            }),
        });
        kept
    }

    /// A log that starts with a snapshot at `end`. The board of that ballot is its only voter.
    pub fn sole_voter(log: LogId, end: End) -> Self {
        let board = end.ballot.board;
        let voters = Voters {
            before: Vec::new(),
            now: vec![Voter { board, log }],
        };
        Kept {
            log,
            promised: end.ballot,
            entries: Log::new(Snapshot { end, voters }, []),
        }
    }
}

/// A message for another board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Send {
    /// The board.
    pub to: Id,
    /// The message.
    pub message: Consensus,
    /// The batch of writes that has to return first.
    pub after: Option<u64>,
}

/// What the caller has to know.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// All that was decided before the read of this number was asked for is decided here.
    Read(u64),
    /// A board lacks entries that are gone: it needs the state, by [`Group::install`].
    Lacks(Id),
    /// This board stands, and that one could lead in its place.
    Ahead(Id),
}

#[derive(Debug)]
enum Role {
    Following,
    /// Waits for votes; those that have come.
    Standing(BTreeMap<Voter, Vote>),
    Leading(Lead),
}

/// The machine of one board.
#[derive(Debug)]
pub struct Group {
    me: Id,
    election: Election,
    name: LogId,
    promised: Ballot,
    log: Log,
    decided: u64,
    role: Role,
    card: Card,
    /// What others have said that their cards have, for the day when one of them has forgotten it.
    memory: BTreeMap<Voter, Memory>,
    /// Some: the others have not all said what they remember.
    asking: Option<Asking>,
    /// The longest log that the others spoke of at the start. None behind it leads.
    floor: End,
    /// What a leader said before all had answered. It may not say more.
    early: Option<(Id, Consensus)>,
    /// The boards that keep copies, whether they vote or not.
    boards: BTreeSet<Id>,
    rng: Rng,
    sends: VecDeque<Send>,
    events: VecDeque<Event>,
}

impl Group {
    /// A board that starts with what its card has. `boards` are all that keep copies; those of
    /// `voters` are asked what they remember, beside those who vote by its own log.
    pub fn new(
        me: Id,
        election: Election,
        kept: Kept,
        boards: impl IntoIterator<Item = Id>,
        voters: impl IntoIterator<Item = Id>,
        rng: Rng,
    ) -> Self {
        let decided = kept.entries.start().end.place;
        let card = Card::new(kept.promised, kept.entries.end());
        let mut group = Group {
            me,
            election,
            name: kept.log,
            promised: kept.promised,
            log: kept.entries,
            decided,
            role: Role::Following,
            card,
            memory: BTreeMap::new(),
            asking: Some(Asking::default()),
            floor: End::default(),
            early: None,
            boards: boards.into_iter().filter(|board| *board != me).collect(),
            rng,
            sends: VecDeque::new(),
            events: VecDeque::new(),
        };
        group.ask(voters);
        group
    }

    /// This board's log, which may have a vote.
    pub fn voter(&self) -> Voter {
        Voter {
            board: self.me,
            log: self.name,
        }
    }

    /// Everything up to this place is decided, as far as this board knows.
    pub fn decided(&self) -> u64 {
        self.decided
    }

    /// The log.
    pub fn log(&self) -> &Log {
        &self.log
    }

    /// This board leads.
    pub fn is_leading(&self) -> bool {
        matches!(self.role, Role::Leading(_))
    }

    /// Whoever leads by the highest ballot that this board knows of; none: nobody does.
    pub fn leader(&self) -> Option<Id> {
        let board = self.promised.board;
        let is_known = self.promised.round > 0 && (board != self.me || self.is_leading());
        is_known.then_some(board)
    }

    /// The others have not all said what they remember of this board.
    pub fn is_asking(&self) -> bool {
        self.asking.is_some()
    }

    /// These boards are to have the log beside the voters.
    pub fn invite(&mut self, boards: impl IntoIterator<Item = Id>) {
        self.boards = boards
            .into_iter()
            .filter(|board| *board != self.me)
            .collect();
    }

    /// A message of another board.
    pub fn handle(&mut self, from: Id, message: Consensus) {
        self.take_early();
        self.take(from, message);
        self.take_early();
    }

    /// What came too early is heard once the others have answered.
    fn take_early(&mut self) {
        if self.asking.is_none()
            && let Some((from, message)) = self.early.take()
        {
            self.take(from, message);
        }
    }

    // Long function: one arm for each message.
    fn take(&mut self, from: Id, message: Consensus) {
        match message {
            _ if is_damaged(&message) => {}
            Consensus::CheckIn { voter } => {
                self.tell_memory(from, voter);
                self.say_who_leads();
            }
            Consensus::Known {
                voter,
                promised,
                acked,
                end,
            } => self.on_memory(from, voter, &Memory { promised, acked }, end),
            Consensus::Append { .. } if self.asking.is_some() => {
                self.early = Some((from, message));
            }
            // A board that does not know what it has promised promises and confirms nothing.
            _ if self.asking.is_some() => {}
            Consensus::RequestVote {
                ballot,
                voter,
                end,
                decided,
            } => self.on_request(from, ballot, voter, end, decided),
            Consensus::Vote {
                ballot,
                voter,
                end,
                from,
                tail,
            } => {
                self.note(voter, ballot, End::default());
                self.on_vote(ballot, voter, Vote { end, from, tail });
            }
            Consensus::Append {
                ballot,
                voter,
                kept,
                before,
                entries,
                decided,
                round,
            } => {
                self.note(voter, ballot, kept);
                if self.follows(from, ballot) {
                    self.on_entries(from, before, entries, decided, round);
                }
            }
            Consensus::Install {
                ballot,
                voter,
                snapshot,
                state,
                round,
            } => {
                self.note(voter, ballot, End::default());
                if self.follows(from, ballot) {
                    self.on_state(from, snapshot, state, round);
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

    /// A batch of writes has returned, and all before it.
    pub fn handle_stored(&mut self, ticket: u64) {
        self.card.returned(ticket);
        // A candidate is its own voter and a leader its own copy, once the card has that.
        if self.card.promised() == self.promised && self.promised.board == self.me {
            self.count();
            self.advance();
        }
    }

    /// Has a snapshot stand for what is decided up to a place. The caller has stored what that did.
    pub fn compact(&mut self, place: u64) {
        let is_new = place > self.log.start().end.place && place <= self.decided;
        if let Some(start) = self.log.snapshot(place).filter(|_| is_new) {
            self.card.write(Write::Compact(start.clone()));
            self.log.compact(start);
        }
    }

    /// The next writes, and the number that [`Group::handle_stored`] takes. The caller asks for
    /// them once all inputs of a turn are in, then for the events, then for the messages.
    pub fn poll_store(&mut self) -> Option<(u64, Vec<Write>)> {
        self.replicate();
        self.check_invariants();
        self.card.batch(self.promised, self.log.end())
    }

    /// The next message.
    pub fn poll_send(&mut self) -> Option<Send> {
        self.sends.pop_front()
    }

    /// The next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// # Panics
    /// When the machine contradicts itself.
    pub fn check_invariants(&self) {
        let (start, end) = (self.log.start().end, self.log.end());
        assert!(start.place <= self.decided, "what is gone was decided");
        assert!(self.decided <= end.place, "what is decided is in the log");
        assert!(
            end.ballot <= self.promised,
            "entries are of promised ballots"
        );
        let is_own = self.promised.board == self.me;
        assert!(
            is_own || matches!(self.role, Role::Following),
            "one leads by its own ballot"
        );
    }

    fn send(&mut self, to: Id, message: Consensus) {
        self.sends.push_back(Send {
            to,
            message,
            after: None,
        });
    }

    /// Sends what tells of the state as it is now, once the card has that.
    fn send_kept(&mut self, to: Id, message: Consensus) {
        self.sends.push_back(Send {
            to,
            message,
            after: self.card.mark(),
        });
    }

    fn push(&mut self, entry: Entry) {
        let place = self.log.end().place + 1;
        self.card.write(Write::Entry(place, entry.clone()));
        self.log.push(entry);
    }

    fn cut(&mut self, place: u64) {
        assert!(place >= self.decided, "what is decided stays");
        self.log.cut(place);
        self.card.write(Write::Cut(self.log.end()));
    }

    fn promise(&mut self, ballot: Ballot) {
        if ballot != self.promised {
            self.promised = ballot;
            self.card.write(Write::Vote(self.name, ballot));
        }
    }
}
