//! The fingerprint protocol: boards that paired automatically agree on six digits, which the owner
//! compares.
//!
//! ```text
//! members change ──stable for 1 s──▶ committed ──all commitments──▶ revealed
//!                                                                      │ all nonces
//!                          complete ◀──all outcomes are equal── outcome sent
//!
//! a second commitment of a board, a different outcome or a higher round ──▶ new round
//! ```
//!
//! Once the member set S has been stable for [`SETTLE_TIME`], each board generates a 16-byte nonce
//! (`mark` in the messages) and publishes a commitment to it. It reveals the nonce only when it has
//! every member's commitment. With all nonces it publishes the outcome, a hash over them in id
//! order. The digits are shown once all members have published the same outcome, so no board is
//! left showing different ones.
//!
//! ```text
//! set        = SHA-256("roundel members 1" ‖ ids in order)
//! commitment = SHA-256("roundel mark 1" ‖ set ‖ kid ‖ round ‖ id ‖ nonce)
//! outcome    = SHA-256("roundel fingerprint 1" ‖ set ‖ kid ‖ round ‖ (id ‖ nonce)…)
//! ```
//!
//! The digits are the first eight bytes of the outcome, modulo one million. Nothing is sent once
//! the round is complete. Until then, a board polls the members whose data it lacks once a second,
//! and they reply with their own state. An offline member is waited for.
//!
//! A restarted board generates a different nonce for the same S. The others see a second commitment
//! or a different outcome and start the next round, which every board joins when it learns of it. A
//! restart therefore changes the digits everywhere. The protocol ends when the owner confirms the
//! ring, or when only one board remains.
//!
//! Security argument: a man in the middle presents a separate ring to each of two boards A and B,
//! and wants both to show the same digits. A records only the first commitment of each member, so
//! all of the attacker's input to A is fixed before A reveals its unpredictable nonce. The same
//! holds for B. If A reveals first, B's digits depend only on B's nonce and are uniform over a
//! million values.
//!
//! The attacker can withhold its nonces and force a new round when it dislikes the result, or
//! change the member set. Each is one more attempt. Every new nonce, whatever the reason, therefore
//! takes a token from a bucket of [`limit::FINGERPRINT_DRAWS_MAX`], refilled by one per
//! [`limit::FINGERPRINT_DRAW_TIME`]. Nonces are fresh in each round and nothing carries over, so
//! earlier rounds reveal nothing about later ones.
//!
//! Equal digits prove that the boards see the same set of identities. They do not prove that nobody
//! else holds the cluster key, which is why the owner's confirmation rotates it
//! (`board/trust/rotation`). The protocol does not run in mode `partial`, where no board knows the
//! full set, nor with more than [`limit::FINGERPRINT_MEMBERS_MAX`] boards, which nobody would
//! compare by eye.
//!
//! Digits of the cluster key's id would not do: an attacker who runs two rings could try keys until
//! both show the same.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use sha2::{Digest, Sha256};

use roundel_base::id::Id;
use roundel_base::keys::Digits;
use roundel_base::limit;
use roundel_base::rate::TokenBucket;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::time::Time;
use roundel_security::key::Kid;
use roundel_wire::peer::mark::{Mark as Nonce, Note};

/// How long the member set must be stable before a nonce is generated. Thirty boards form a ring in
/// 0.8 s.
pub const SETTLE_TIME: Duration = Duration::from_secs(1);
/// The interval at which missing data is requested.
const REQUEST_INTERVAL: Duration = Duration::from_secs(1);

/// The boards and the cluster key that a fingerprint covers.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Group {
    /// All boards of the ring, ordered by id.
    pub members: Vec<Id>,
    /// The id of their cluster key.
    pub kid: Kid,
}

/// The status of the fingerprint.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Progress {
    /// There is nothing to compare.
    Idle,
    /// Waiting for data from these boards. An empty list means that the round has not started.
    Waiting(Vec<Id>),
    /// All boards show these digits.
    Complete(Digits),
}

/// One board's state in the fingerprint protocol.
#[derive(Debug)]
pub struct Fingerprint {
    me: Id,
    rng: Rng,
    tokens: TokenBucket,
    group: Option<(Group, [u8; 32])>,
    /// No nonce is generated before this time, which follows the last change of members.
    settled_at: Time,
    /// The round to start as soon as a token is available.
    pending_round: Option<u32>,
    round: Option<Round>,
    request_at: Time,
    transmits: VecDeque<(Id, Note)>,
    completed: Option<Digits>,
    refused: u64,
}

/// One round of commit and reveal.
#[derive(Debug)]
struct Round {
    number: u32,
    /// This board's nonce.
    nonce: Nonce,
    /// The first commitment of each board, including this one.
    commitments: BTreeMap<Id, [u8; 32]>,
    /// The nonces that match their commitments; this board's own once it is revealed.
    nonces: BTreeMap<Id, Nonce>,
    /// Each board's outcome; this board's own once all nonces are known.
    outcomes: BTreeMap<Id, [u8; 32]>,
    digits: Option<Digits>,
}

impl Fingerprint {
    /// Creates the state without a group.
    pub fn new(me: Id, rng: Rng) -> Self {
        Fingerprint {
            me,
            rng,
            tokens: TokenBucket::new(limit::FINGERPRINT_DRAWS_MAX, limit::FINGERPRINT_DRAW_TIME),
            group: None,
            settled_at: Time::ZERO,
            pending_round: None,
            round: None,
            request_at: Time::ZERO,
            transmits: VecDeque::new(),
            completed: None,
            refused: 0,
        }
    }

    /// Sets the ring's members and cluster key. `None` means that there is nothing to compare.
    pub fn handle_group(&mut self, now: Time, group: Option<Group>) {
        let group = group.filter(|it| it.members.len() > 1);
        if self.group.as_ref().map(|(group, _)| group) == group.as_ref() {
            return;
        }
        self.pending_round = group.as_ref().map(|_| 0);
        self.settled_at = now + SETTLE_TIME;
        self.abandon();
        self.group = group.map(|group| {
            let set = set_digest(&group.members);
            (group, set)
        });
    }

    /// Handles a member's message with its state in the round.
    pub fn handle_note(&mut self, now: Time, from: &Id, note: &Note) {
        let Some((group, set)) = &self.group else {
            return;
        };
        let member = group.members.binary_search(from).is_ok() && *from != self.me;
        if note.set != *set || note.kid != group.kid.0 || !member {
            // The sender currently has a different view of the ring.
            return;
        }
        if note.round > limit::FINGERPRINT_ROUND_MAX {
            self.refused += 1;
            return;
        }
        let current = self.round.as_ref().map(|round| round.number);
        if current.is_none_or(|number| note.round > number) {
            self.schedule_round(now, note.round);
        }
        match &mut self.round {
            Some(round) if round.number == note.round => {}
            Some(_) if note.want => return self.reply(from),
            _ => return,
        }
        if !self.record_commitment(from, &note.commitment) {
            // The sender restarted and lost its nonce.
            self.refused += 1;
            return self.schedule_round(now, note.round.saturating_add(1));
        }
        self.record_nonce(from, note.mark);
        if let (Some(outcome), Some(round)) = (note.outcome, &mut self.round) {
            round.outcomes.insert(*from, outcome);
        }
        // If the round advanced, all members were just sent this board's state.
        if !self.advance(now) && note.want {
            self.reply(from);
        }
    }

    /// Starts a pending round and requests missing data, if either is due.
    pub fn handle_timeout(&mut self, now: Time) {
        self.start_round(now);
        if self.is_incomplete() && now >= self.request_at {
            self.request_at = now + REQUEST_INTERVAL;
            for id in self.missing_members() {
                self.transmits.push_back((id, self.note(true)));
            }
        }
    }

    /// Returns when [`Fingerprint::handle_timeout`] is due.
    pub fn poll_timeout(&self) -> Option<Time> {
        let start_round = self
            .pending_round
            .map(|_| self.settled_at.max(self.tokens.ready_at()));
        let request = self.is_incomplete().then_some(self.request_at);
        start_round.into_iter().chain(request).min()
    }

    /// Returns the next message and its recipient. Delivery need not be reliable.
    pub fn poll_transmit(&mut self) -> Option<(Id, Note)> {
        self.transmits.pop_front()
    }

    /// Returns the agreed digits, once per completed round.
    pub fn poll_complete(&mut self) -> Option<Digits> {
        self.completed.take()
    }

    /// Returns the current status.
    pub fn progress(&self) -> Progress {
        match (&self.group, &self.round) {
            (None, _) => Progress::Idle,
            (Some(_), None) => Progress::Waiting(Vec::new()),
            (Some(_), Some(round)) => match round.digits {
                Some(digits) => Progress::Complete(digits),
                None => Progress::Waiting(self.missing_members()),
            },
        }
    }

    /// Counts rejected input: second commitments, nonces that match no commitment, differing
    /// outcomes and round numbers above the limit.
    pub fn refused(&self) -> u64 {
        self.refused
    }

    /// Abandons the current round and schedules one with at least this number.
    fn schedule_round(&mut self, now: Time, number: u32) {
        if number > limit::FINGERPRINT_ROUND_MAX {
            return;
        }
        self.pending_round = self.pending_round.max(Some(number));
        self.abandon();
        self.start_round(now);
    }

    fn abandon(&mut self) {
        self.round = None;
        self.completed = None;
        self.transmits.clear();
    }

    /// Starts the scheduled round, if the members are stable and a token is available.
    fn start_round(&mut self, now: Time) {
        let Some((group, set)) = &self.group else {
            return;
        };
        let Some(number) = self.pending_round.filter(|_| now >= self.settled_at) else {
            return;
        };
        if !self.tokens.take(now) {
            return;
        }
        self.pending_round = None;
        let nonce = self.rng.random();
        let context = HashContext {
            set,
            kid: &group.kid,
            round: number,
        };
        let commitment = context.commitment(&self.me, &nonce);
        self.round = Some(Round {
            number,
            nonce,
            commitments: BTreeMap::from([(self.me, commitment)]),
            nonces: BTreeMap::new(),
            outcomes: BTreeMap::new(),
            digits: None,
        });
        self.broadcast(now, true);
    }

    /// Records a board's first commitment in this round. Returns false if it differs from an
    /// earlier one.
    fn record_commitment(&mut self, from: &Id, commitment: &[u8; 32]) -> bool {
        let Some(round) = &mut self.round else {
            return false;
        };
        *round.commitments.entry(*from).or_insert(*commitment) == *commitment
    }

    fn record_nonce(&mut self, from: &Id, nonce: Option<Nonce>) {
        let (Some((group, set)), Some(round)) = (&self.group, &mut self.round) else {
            return;
        };
        let Some(nonce) = nonce.filter(|_| !round.nonces.contains_key(from)) else {
            return;
        };
        let context = HashContext {
            set,
            kid: &group.kid,
            round: round.number,
        };
        if round.commitments.get(from) == Some(&context.commitment(from, &nonce)) {
            round.nonces.insert(*from, nonce);
        } else {
            self.refused += 1;
        }
    }

    /// Advances the round: reveals the nonce once all commitments are known, publishes the outcome
    /// once all nonces are, and completes once all outcomes agree. Returns true if no separate
    /// reply is needed, because the state was broadcast or the round abandoned.
    fn advance(&mut self, now: Time) -> bool {
        let (Some((group, set)), Some(round)) = (&self.group, &mut self.round) else {
            return false;
        };
        let count = group.members.len();
        if round.commitments.len() < count || round.digits.is_some() {
            return false;
        }
        let mut advanced = round.nonces.insert(self.me, round.nonce).is_none();
        if round.nonces.len() == count {
            let context = HashContext {
                set,
                kid: &group.kid,
                round: round.number,
            };
            let outcome = context.outcome(&round.nonces);
            advanced |= round.outcomes.insert(self.me, outcome).is_none();
            if round.outcomes.values().any(|other| *other != outcome) {
                // Some board used an earlier nonce of a board that has restarted.
                self.refused += 1;
                let next = round.number.saturating_add(1);
                self.schedule_round(now, next);
                return true;
            }
            if round.outcomes.len() == count {
                let digits = Digits::of(&outcome);
                round.digits = Some(digits);
                self.completed = Some(digits);
            }
        }
        if advanced {
            self.broadcast(now, false);
        }
        advanced
    }

    /// Sends this board's state to all members. With `want`, it also requests theirs.
    fn broadcast(&mut self, now: Time, want: bool) {
        let others = self.group.iter().flat_map(|(group, _)| &group.members);
        let others: Vec<Id> = others.filter(|id| **id != self.me).copied().collect();
        for id in others {
            self.transmits.push_back((id, self.note(want)));
        }
        self.request_at = now + REQUEST_INTERVAL;
    }

    fn reply(&mut self, to: &Id) {
        let note = self.note(false);
        self.transmits.push_back((*to, note));
    }

    /// Builds this board's message for the current round.
    fn note(&self, want: bool) -> Note {
        let (group, set) = self.group.as_ref().expect("a round has a group");
        let round = self
            .round
            .as_ref()
            .expect("messages are built only during a round");
        Note {
            set: *set,
            kid: group.kid.0,
            round: round.number,
            commitment: round.commitments[&self.me],
            mark: round.nonces.get(&self.me).copied(),
            outcome: round.outcomes.get(&self.me).copied(),
            want,
        }
    }

    fn is_incomplete(&self) -> bool {
        self.round.as_ref().is_some_and(|it| it.digits.is_none())
    }

    /// Returns the members that this board is waiting for: first for commitments, then nonces, then
    /// outcomes.
    fn missing_members(&self) -> Vec<Id> {
        let (Some((group, _)), Some(round)) = (&self.group, &self.round) else {
            return Vec::new();
        };
        let count = group.members.len();
        let lacks = |id: &&Id| {
            if round.commitments.len() < count {
                !round.commitments.contains_key(id)
            } else if round.nonces.len() < count {
                !round.nonces.contains_key(id)
            } else {
                !round.outcomes.contains_key(id)
            }
        };
        let others = group.members.iter().filter(|id| **id != self.me);
        others.filter(lacks).copied().collect()
    }
}

/// The common prefix of all hashes in a round.
struct HashContext<'a> {
    set: &'a [u8; 32],
    kid: &'a Kid,
    round: u32,
}

impl HashContext<'_> {
    /// Starts a hash. All fields have a fixed length, so the encoding is unambiguous.
    fn hash(&self, domain: &[u8]) -> Sha256 {
        let mut hash = Sha256::new();
        hash.update(domain);
        hash.update(self.set);
        hash.update(self.kid.0);
        hash.update(self.round.to_be_bytes());
        hash
    }

    fn commitment(&self, id: &Id, nonce: &Nonce) -> [u8; 32] {
        let hash = self.hash(b"roundel mark 1");
        hash.chain_update(id.as_bytes())
            .chain_update(nonce)
            .finalize()
            .into()
    }

    fn outcome(&self, nonces: &BTreeMap<Id, Nonce>) -> [u8; 32] {
        let mut hash = self.hash(b"roundel fingerprint 1");
        for (id, nonce) in nonces {
            hash.update(id.as_bytes());
            hash.update(nonce);
        }
        hash.finalize().into()
    }
}

/// Hashes a set of boards, which must be ordered by id.
fn set_digest(members: &[Id]) -> [u8; 32] {
    let mut hash = Sha256::new();
    hash.update(b"roundel members 1");
    for id in members {
        hash.update(id.as_bytes());
    }
    hash.finalize().into()
}

#[cfg(test)]
mod tests;
