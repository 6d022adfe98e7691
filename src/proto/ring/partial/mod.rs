//! The ring in mode `partial`: classical Chord by Zave's rules, each board knowing only its
//! neighbourhood (Chord 2001; P. Zave, "Reasoning about identifier spaces: How to make Chord
//! correct", IEEE TSE 2017: operations Join, StabilizeFromSuccessor, StabilizeFromPredecessor,
//! Rectify, Fail).
//!
//! The rules, named as in the paper's Alloy model (`pred Join`, `pred Fail` and so on under STATE
//! TRANSITIONS; August 2016), and the functions that implement them. "Live" means "replies to this
//! request".
//!
//! - **Join**: look up this board's id through any member. Request the pointers of m, the member
//!   found before it. Only if m < me < m's first successor, and that successor replies, adopt m's
//!   whole list and m as predecessor (`handle_join_lookup`, `handle_join_state`,
//!   `handle_join_ping`).
//! - **StabilizeFromSuccessor**: request the first successor's pointers. If it is live, the list
//!   becomes that successor followed by its list without the last entry. If it is dead, drop it and
//!   try the next (`handle_successor`).
//! - **StabilizeFromPredecessor**: the successor's predecessor, when strictly between and live,
//!   becomes the first successor, with its list behind it; then the first successor is notified
//!   (`handle_between`).
//! - **Rectify**, at the notified board: the notifier becomes predecessor if it is strictly between
//!   the old predecessor and this board, or if the old one is dead (`rectify`).
//! - **Fail**, and an immediate leave: nothing is sent. The precondition is that every board
//!   retains a live successor, so no whole list may fail before a round repairs it. r is chosen
//!   accordingly.
//!
//! A successor list has r entries in ring order and excludes the board itself (`in_order`).
//! `tests/scale` checks the global part of the paper's invariant over all boards: one ordered ring,
//! appendages that lead into it, and r + 1 principals.
//!
//! The founder starts alone ([`Partial::found`]), a former member resumes ([`Partial::resume`]),
//! and every other board joins. Each [`Partial::handle_tick`] runs one round of both stabilisations
//! and refreshes some fingers. A board whose whole list is dead reports [`Event::Isolated`] and
//! must rejoin. A graceful leave notifies both neighbours; an immediate one counts as a failure.
//!
//! Fingers only speed up lookups and never affect their correctness (`lookup.rs`).
//!
//! Departures from the paper: it assumes at least r+1 boards from the start, and pads a list after
//! a dead successor. Here a small ring has shorter lists (all other boards), and a list stays short
//! from a successor's failure until the next one replies. A board may also learn of a neighbour
//! from outside ([`Partial::handle_hint`]), which it checks like its successor's predecessor, and
//! it resumes with its old pointers after a restart. The machine has no clock: the driver supplies
//! ticks and timeouts.
//!
//! A restarted board resumes because there is no ring to join after a power cut on all boards. For
//! Zave's rules it was merely slow. Hints from the roster let a split ring merge again.

mod lookup;
mod stabilise;

use std::collections::{BTreeMap, BTreeSet, VecDeque};

pub use self::lookup::Found;
use self::lookup::{Lookup, LookupAction, distance};
use roundel_base::id::Id;
pub use roundel_base::pointer::{QueryId, Reply, Request};

/// The limit on closer boards in the reply to a lookup step: a successor list and the nearest
/// fingers.
const STEP_NAMES_MAX: usize = 32;
/// Fingers refreshed per tick. In a ring of 10,000 boards the table is refreshed in five ticks.
const FINGERS_PER_TICK: u32 = 3;
/// The limit on concurrent lookups on one board; further ones are refused.
const LOOKUPS_MAX: usize = 8_192;

/// An event for the driver.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// The board has joined the ring.
    Joined,
    /// This attempt to join failed; retry.
    JoinFailed,
    /// No successor replies, so the board must rejoin.
    Isolated,
    /// The lookup with this number ended; `None` if it failed.
    Lookup(u64, Option<Found>),
}

/// The reason for a pending request.
#[derive(Clone, Copy, Debug)]
enum Purpose {
    Lookup(u64),
    /// Join: fetch the pointers of m.
    JoinAt(Id),
    /// Join: check that m's first successor is live.
    JoinBefore,
    Successor(Id),
    Between(Id),
    /// Rectify: check whether `old` is still live, since `new` claims to be the predecessor.
    Rectify {
        old: Id,
        new: Id,
    },
    Notification,
}

/// The consumer of a lookup's result.
#[derive(Clone, Copy, Debug)]
enum LookupPurpose {
    Caller,
    Join,
    Finger(u32),
}

/// One board's Chord pointers and the state that maintains them.
#[derive(Debug)]
pub struct Partial {
    me: Id,
    /// The length of the successor list (r).
    length: usize,
    is_member: bool,
    predecessor: Option<Id>,
    /// Nearest first; never contains this board.
    successors: Vec<Id>,
    /// Fingers by exponent; only those beyond the successor list.
    fingers: BTreeMap<u32, Id>,
    finger_next: u32,
    joining: Option<Vec<Id>>,
    stabilising: bool,
    rectifying: bool,
    lookups: BTreeMap<u64, (LookupPurpose, Lookup)>,
    pending: BTreeMap<QueryId, Purpose>,
    next_id: u64,
    out: VecDeque<(QueryId, Id, Request)>,
    events: VecDeque<Event>,
}

impl Partial {
    /// Creates the state of a board that is in no ring and maintains `length` successors (r).
    ///
    /// # Panics
    /// When `length` is 0.
    pub fn new(me: Id, length: usize) -> Self {
        assert!(length > 0, "a ring needs successors");
        Partial {
            me,
            length,
            is_member: false,
            predecessor: None,
            successors: Vec::new(),
            fingers: BTreeMap::new(),
            finger_next: 0,
            joining: None,
            stabilising: false,
            rectifying: false,
            lookups: BTreeMap::new(),
            pending: BTreeMap::new(),
            next_id: 0,
            out: VecDeque::new(),
            events: VecDeque::new(),
        }
    }

    /// Founds a ring of one.
    pub fn found(&mut self) {
        self.is_member = true;
        self.finger_next = Id::BITS;
    }

    /// Resumes after a restart with the previous pointers, so to the others the board was merely
    /// slow. Stabilisation repairs any pointers that have become stale.
    pub fn resume(&mut self, predecessor: Option<Id>, successors: impl IntoIterator<Item = Id>) {
        self.is_member = true;
        self.predecessor = predecessor.filter(|id| *id != self.me);
        self.successors = stabilise::in_order(self.me, successors, self.length);
    }

    /// Handles an outside report that a board exists. If it lies between this board and its
    /// successor, it is checked like the successor's predecessor. This merges a ring that was
    /// partitioned.
    pub fn handle_hint(&mut self, id: Id) {
        let first = self
            .successor()
            .filter(|_| self.is_member && !self.stabilising);
        if first.is_some_and(|first| id.is_in_open(&self.me, &first)) {
            self.stabilising = true;
            self.send_request(id, Request::State, Purpose::Between(id));
        } else if first.is_none() && self.is_member && id != self.me && !self.stabilising {
            // Any member will do, because stabilisation walks back from it to the correct
            // successor.
            self.successors.push(id);
            self.stabilise();
        }
    }

    /// Returns whether a round of stabilisation is in progress.
    pub fn is_stabilising(&self) -> bool {
        self.stabilising
    }

    /// Joins the ring `sponsor` belongs to; ends in [`Event::Joined`] or [`Event::JoinFailed`].
    pub fn join(&mut self, sponsor: Id) {
        self.is_member = false;
        self.predecessor = None;
        self.successors.clear();
        self.fingers.clear();
        self.joining = None;
        self.start_lookup(LookupPurpose::Join, self.me, vec![sponsor]);
    }

    /// Notifies the neighbours and leaves the ring, without waiting for their replies.
    pub fn leave_orderly(&mut self) {
        let neighbours: BTreeSet<Id> = self
            .predecessor
            .into_iter()
            .chain(self.successor())
            .collect();
        for id in neighbours {
            let request = Request::Leaving {
                predecessor: self.predecessor,
                successors: self.successors.clone(),
            };
            self.send_request(id, request, Purpose::Notification);
        }
        self.leave_immediately();
    }

    /// Leaves without notice, which the other boards treat as a failure.
    pub fn leave_immediately(&mut self) {
        self.is_member = false;
        self.predecessor = None;
        self.successors.clear();
        self.fingers.clear();
    }

    /// Returns this board's id.
    pub fn id(&self) -> Id {
        self.me
    }

    /// Returns whether this board belongs to a ring.
    pub fn is_member(&self) -> bool {
        self.is_member
    }

    /// Returns the predecessor, if known.
    pub fn predecessor(&self) -> Option<Id> {
        self.predecessor
    }

    /// Returns the successors, nearest first; empty if this board is alone.
    pub fn successors(&self) -> &[Id] {
        &self.successors
    }

    /// Returns the fingers beyond the successor list, by exponent.
    pub fn fingers(&self) -> &BTreeMap<u32, Id> {
        &self.fingers
    }

    fn successor(&self) -> Option<Id> {
        self.successors.first().copied()
    }

    /// Starts a lookup of `point` and returns its number, which [`Event::Lookup`] will carry.
    /// Returns `None` if the board is in no ring or has too many lookups in progress.
    pub fn find(&mut self, point: Id) -> Option<u64> {
        let free = self.is_member && self.lookups.len() < LOOKUPS_MAX;
        free.then(|| self.start_lookup(LookupPurpose::Caller, point, vec![self.me]))
    }

    /// Runs a round of stabilisation and refreshes some fingers.
    pub fn handle_tick(&mut self) {
        if !self.is_member {
            return;
        }
        self.stabilise();
        for _ in 0..FINGERS_PER_TICK {
            self.fix_finger();
        }
    }

    /// Refreshes the whole finger table.
    pub fn fix_every_finger(&mut self) {
        self.fingers.clear();
        self.finger_next = 0;
        self.fix_finger();
        while self.finger_next > 0 && self.finger_next < Id::BITS {
            self.fix_finger();
        }
    }

    /// Refreshes the next finger.
    pub fn fix_finger(&mut self) {
        let Some(last) = self.successors.last().copied() else {
            return;
        };
        let beyond = |exponent: &u32| {
            let start = self.me.plus_power_of_two(*exponent);
            !start.is_in_half_open(&self.me, &last)
        };
        let below = (0..Id::BITS).rev().take_while(beyond).last();
        let Some(lowest) = below else {
            self.fingers.clear();
            return;
        };
        self.fingers.retain(|exponent, _| *exponent >= lowest);
        let exponent = match self.finger_next {
            next if (lowest..Id::BITS).contains(&next) => next,
            _ => lowest,
        };
        self.finger_next = exponent + 1;
        let start = self.me.plus_power_of_two(exponent);
        self.start_lookup(LookupPurpose::Finger(exponent), start, vec![self.me]);
    }

    /// Handles another board's request.
    pub fn handle_request(&mut self, from: Id, request: Request) -> Reply {
        if !self.is_member {
            return Reply::NotMember;
        }
        match request {
            Request::Ping => Reply::Ok,
            Request::State => Reply::State {
                predecessor: self.predecessor,
                successors: self.successors.clone(),
            },
            Request::Step(point) => self.step(&point),
            Request::Confirm(point) => self.confirm(&point),
            Request::Notify => {
                self.rectify(from);
                Reply::Ok
            }
            Request::Leaving {
                predecessor,
                successors,
            } => {
                self.handle_leaving(from, predecessor, &successors);
                Reply::Ok
            }
        }
    }

    /// Handles the reply to a request; `None` means a timeout. Late replies are dropped.
    pub fn handle_reply(&mut self, query: QueryId, reply: Option<Reply>) {
        let Some(purpose) = self.pending.remove(&query) else {
            return;
        };
        let reply = reply.filter(|reply| *reply != Reply::NotMember);
        match purpose {
            Purpose::Lookup(number) => self.handle_lookup_reply(number, reply),
            Purpose::JoinAt(at) => self.handle_join_state(at, reply),
            Purpose::JoinBefore => self.handle_join_ping(reply.is_some()),
            Purpose::Successor(peer) => self.handle_successor(peer, reply),
            Purpose::Between(peer) => self.handle_between(peer, reply),
            Purpose::Rectify { old, new } => self.handle_rectify(old, new, reply.is_some()),
            Purpose::Notification => {}
        }
    }

    /// Returns the next request to send: its id, recipient and content.
    pub fn poll_ask(&mut self) -> Option<(QueryId, Id, Request)> {
        self.out.pop_front()
    }

    /// Returns the next event.
    pub fn poll_event(&mut self) -> Option<Event> {
        self.events.pop_front()
    }

    /// Asserts the invariants that hold on one board after every step.
    ///
    /// # Panics
    /// If an invariant is violated, which is a bug in this machine.
    pub fn check_invariants(&self) {
        assert!(self.successors.len() <= self.length, "a list longer than r");
        let mut before = self.me;
        for id in &self.successors {
            assert!(
                id.is_in_open(&before, &self.me),
                "a list out of order at {id:?}"
            );
            before = *id;
        }
        assert_ne!(self.predecessor, Some(self.me), "its own predecessor");
        assert!(self.is_member || self.successors.is_empty());
        let refers = |number: &u64| self.lookups.contains_key(number);
        let mut pending = self.pending.values();
        assert!(pending.all(|p| !matches!(p, Purpose::Lookup(number) if !refers(number))));
    }

    fn send_request(&mut self, to: Id, request: Request, purpose: Purpose) {
        let id = QueryId(self.next_id);
        self.next_id += 1;
        self.pending.insert(id, purpose);
        self.out.push_back((id, to, request));
    }

    fn step(&self, point: &Id) -> Reply {
        let reached = |id: &&Id| point.is_in_half_open(&self.me, id);
        let owners: Vec<Id> = match self.successors.is_empty() {
            true => vec![self.me],
            false => self.successors.iter().filter(reached).copied().collect(),
        };
        let known = self.successors.iter().chain(self.fingers.values());
        let known = known.chain(&self.predecessor);
        let between = known.filter(|id| id.is_in_open(&self.me, point));
        let nearest: BTreeMap<Id, Id> = between.map(|id| (distance(id, point), *id)).collect();
        Reply::Step {
            owners,
            closer: nearest.into_values().take(STEP_NAMES_MAX).collect(),
        }
    }

    fn confirm(&self, point: &Id) -> Reply {
        match self.predecessor {
            Some(predecessor) if !point.is_in_half_open(&predecessor, &self.me) => {
                Reply::Earlier(predecessor)
            }
            predecessor => Reply::Mine(predecessor),
        }
    }

    fn start_lookup(&mut self, purpose: LookupPurpose, point: Id, from: Vec<Id>) -> u64 {
        let number = self.next_id;
        self.next_id += 1;
        let lookup = Lookup::new(self.me, point, from);
        self.lookups.insert(number, (purpose, lookup));
        self.drive_lookup(number);
        number
    }

    /// Sends the lookup's next request. Requests to this board itself are handled locally.
    fn drive_lookup(&mut self, number: u64) {
        loop {
            let Some((_, lookup)) = self.lookups.get_mut(&number) else {
                return;
            };
            match lookup.next() {
                LookupAction::Failed => return self.end_lookup(number, None),
                LookupAction::Send(to, request) if to == self.me && self.is_member => {
                    let reply = self.handle_request(to, request);
                    if let Some(found) = self.reply_to_lookup(number, Some(reply)) {
                        return self.end_lookup(number, Some(found));
                    }
                }
                LookupAction::Send(to, _) if to == self.me => {
                    // A joining board has previously failed in this ring, so a pointer to it is
                    // stale.
                    self.reply_to_lookup(number, None);
                }
                LookupAction::Send(to, request) => {
                    return self.send_request(to, request, Purpose::Lookup(number));
                }
            }
        }
    }

    fn reply_to_lookup(&mut self, number: u64, reply: Option<Reply>) -> Option<Found> {
        let (_, lookup) = self.lookups.get_mut(&number)?;
        lookup.handle(reply)
    }

    fn handle_lookup_reply(&mut self, number: u64, reply: Option<Reply>) {
        match self.reply_to_lookup(number, reply) {
            Some(found) => self.end_lookup(number, Some(found)),
            None => self.drive_lookup(number),
        }
    }

    fn end_lookup(&mut self, number: u64, found: Option<Found>) {
        let Some((purpose, _)) = self.lookups.remove(&number) else {
            return;
        };
        match purpose {
            LookupPurpose::Caller => self.events.push_back(Event::Lookup(number, found)),
            LookupPurpose::Join => self.handle_join_lookup(found),
            LookupPurpose::Finger(exponent) => match found {
                Some(found) if found.owner != self.me => {
                    self.fingers.insert(exponent, found.owner);
                }
                _ => {
                    self.fingers.remove(&exponent);
                }
            },
        }
    }
}
