//! This board's replica: its consensus state machine, and the keys to which the log is applied.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::store::StoreId;
use roundel_base::strong::request::{Call, Revision};
use roundel_base::strong::{Command, Snapshot};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{ClientReply, Stats};

use crate::board::context::Context;
use crate::board::strong::request::RequestId;
use crate::consensus::state::{State, Unreadable};
use crate::consensus::{DurableState, Election, Group, Send, Write};

/// The log is compacted after this many entries. A key that is put several times before then is
/// written once, so a longer log spares the SD card, but a start has to replay all of it.
const LOG_ENTRIES_MAX: u64 = 8_192;
/// The log is also compacted when it takes more memory than this.
const LOG_BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// A client request whose log entry was applied.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) struct AppliedRequest {
    pub(in crate::board) id: RequestId,
    pub(in crate::board) index: u64,
}

/// A replica of the log and the keys. It is a learner until the log gives it a vote.
#[derive(Debug)]
pub(in crate::board) struct Voter {
    pub(in crate::board) group: Group,
    pub(in crate::board) state: State,
    /// When it was loaded or created.
    pub(in crate::board) started: Time,
    epoch: u16,
    /// The index of the last entry that is applied to `state`.
    applied: u64,
    /// The ticket and the store of the batch that is being written. There is at most one: if only
    /// a later batch reached the disk, the log would have a gap.
    storing: Option<(u64, StoreId)>,
    /// The ticket of the last batch that was handed to the store.
    last_ticket: u64,
    /// Messages that depend on a later batch.
    blocked: VecDeque<Send>,
}

impl Voter {
    /// Creates the replica of this board from a stored log. `others` are the boards of the ring.
    pub(in crate::board) fn start(
        cx: &mut Context,
        log: (DurableState, State),
        epoch: u16,
        others: impl IntoIterator<Item = Id>,
    ) -> Self {
        let rng = fork_rng(cx);
        Voter::new(
            cx.me,
            cx.settings.election,
            log,
            epoch,
            others,
            cx.now.time,
            rng,
        )
    }

    /// Creates a replica with an empty log.
    pub(in crate::board) fn empty(cx: &mut Context, epoch: u16) -> Self {
        let mut rng = fork_rng(cx);
        let log = (
            DurableState::empty(&mut rng),
            State::new(Revision::new(epoch, 0)),
        );
        Voter::new(
            cx.me,
            cx.settings.election,
            log,
            epoch,
            [],
            cx.now.time,
            rng,
        )
    }

    pub(super) fn new(
        me: Id,
        election: Election,
        (durable, state): (DurableState, State),
        epoch: u16,
        others: impl IntoIterator<Item = Id>,
        now: Time,
        rng: Rng,
    ) -> Self {
        let applied = durable.entries.start().end.place;
        Voter {
            group: Group::new(me, election, durable, [], others, rng),
            state,
            started: now,
            epoch,
            applied,
            storing: None,
            last_ticket: 0,
            blocked: VecDeque::new(),
        }
    }

    /// Returns whether the log names itself as a voter, in either half of a joint configuration.
    pub(in crate::board) fn has_vote(&self) -> bool {
        let voters = self.group.log().voters().0;
        let me = self.group.voter();
        voters.now.contains(&me) || voters.before.contains(&me)
    }

    /// Returns whether this board is the leader, and has applied all entries of earlier leaders.
    pub(in crate::board) fn is_up_to_date_leader(&self) -> bool {
        self.group.is_current() && self.applied == self.group.commit_index()
    }

    /// Appends a request to the log. Returns its index, or `None` if this board is not the leader.
    pub(in crate::board) fn propose(&mut self, call: &Call) -> Option<u64> {
        let bytes = postcard::to_vec(call).expect("a call can be serialized");
        self.group.propose(bytes.into())
    }

    /// Returns the reply to a read of the local keys. `replicas` voters vouch for it.
    pub(in crate::board) fn read(&self, key: &Key, replicas: u8) -> ClientReply {
        if self.state.is_ordinary(key) {
            return ClientReply::Ordinary;
        }
        let found = self.state.get(key);
        let found = found.map(|(value, revision)| (value.clone(), revision));
        ClientReply::Value {
            found,
            copies: replicas,
        }
    }

    pub(in crate::board) fn stats(&self) -> Stats {
        let (items, bytes) = self.state.size();
        Stats {
            revision: self.state.revision(),
            items: items as u64,
            bytes: bytes as u64,
            leases: self.state.leases().count() as u64,
        }
    }

    /// Sends all keys to a follower that needs entries which were compacted.
    pub(in crate::board) fn send_snapshot(&mut self, to: Id) {
        let bytes = postcard::to_vec(&self.state.rows()).expect("rows can be serialized");
        self.group.install(to, bytes.into());
    }

    /// Applies all committed entries, and returns the client requests among them.
    ///
    /// # Errors
    /// [`Unreadable`] if a newer release wrote an entry. This board must then stop taking part.
    pub(in crate::board) fn apply_committed(&mut self) -> Result<Vec<AppliedRequest>, Unreadable> {
        let mut requests = Vec::new();
        if self.group.log().start().end.place > self.applied {
            // A snapshot has arrived, and is installed by the next `poll_store`.
            return Ok(requests);
        }
        while self.applied < self.group.commit_index() {
            let index = self.applied + 1;
            let entry = self.group.log().entry(index);
            let entry = entry.expect("an entry is not compacted before it is applied");
            let revision = Revision::new(self.epoch, index);
            match &entry.command {
                Command::Act(call) => {
                    let (board, number) = self.state.apply(revision, call)?;
                    let id = RequestId { board, number };
                    requests.push(AppliedRequest { id, index });
                }
                Command::Begin | Command::Voters(_) => self.state.skip_entry(revision),
            }
            self.applied = index;
        }
        Ok(requests)
    }

    /// Returns the next batch of writes with its ticket, unless one is being written. A snapshot in
    /// the batch is installed in the keys first.
    pub(in crate::board) fn poll_store(&mut self) -> Option<(u64, Vec<Write>)> {
        self.group.replicate();
        if self.storing.is_some() {
            return None;
        }
        self.compact();
        let (ticket, writes) = self.group.poll_store()?;
        for write in &writes {
            if let Write::Begin(snapshot, state) = write {
                self.install_snapshot(snapshot, state);
            }
        }
        Some((ticket, writes))
    }

    /// Records that the batch with this ticket was handed to the store.
    pub(in crate::board) fn begin_store(&mut self, ticket: u64, store: StoreId) {
        assert!(self.storing.is_none(), "one batch is written at a time");
        (self.storing, self.last_ticket) = (Some((ticket, store)), ticket);
    }

    pub(in crate::board) fn handle_stored(&mut self, ticket: u64) {
        self.storing = None;
        self.group.handle_stored(ticket);
    }

    /// Returns the messages that can be queued, each with the store that must be durable first.
    pub(in crate::board) fn take_sends(&mut self) -> Vec<(Send, Option<StoreId>)> {
        let mut sends = std::mem::take(&mut self.blocked);
        sends.extend(std::iter::from_fn(|| self.group.poll_send()));
        let is_blocked = |send: &Send| send.after.is_some_and(|ticket| ticket > self.last_ticket);
        let (blocked, ready): (VecDeque<_>, _) = sends.into_iter().partition(is_blocked);
        self.blocked = blocked;
        let with_store = |send: Send| {
            let storing = self
                .storing
                .filter(|(ticket, _)| send.after == Some(*ticket));
            (send, storing.map(|(_, store)| store))
        };
        ready.into_iter().map(with_store).collect()
    }

    /// Compacts a long log. The changed keys are written in the same batch.
    fn compact(&mut self) {
        let log = self.group.log();
        let is_long = self.applied >= log.start().end.place + LOG_ENTRIES_MAX;
        if (is_long || log.bytes() > LOG_BYTES_MAX) && self.applied == self.group.commit_index() {
            self.group.compact(self.applied);
        }
    }

    /// Decodes the keys of a snapshot. Returns `None` if it is damaged, or from a newer release.
    pub(in crate::board) fn decode_snapshot(revision: Revision, state: &[u8]) -> Option<State> {
        let rows: Vec<(Bytes, Bytes)> = postcard::from_bytes(state).ok()?;
        State::load(revision, rows).ok()
    }

    fn install_snapshot(&mut self, snapshot: &Snapshot, state: &Bytes) {
        let revision = Revision::new(self.epoch, snapshot.end.place);
        let state = match snapshot.end.place {
            // Consensus has reset a log that lost acknowledged entries.
            0 => Some(State::new(revision)),
            _ => Voter::decode_snapshot(revision, state),
        };
        let state = state.expect("a snapshot is decoded before consensus accepts it");
        (self.state, self.applied) = (state, snapshot.end.place);
    }
}

fn fork_rng(cx: &mut Context) -> Rng {
    seeded(cx.rng.random(), 3)
}
