//! The log of this board, which may have a vote, and the keys that follow from it.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::Rng;
use roundel_base::store::StoreId;
use roundel_base::strong::request::Revision;
use roundel_base::strong::{Command, Snapshot};
use roundel_base::time::Time;

use crate::consensus::state::{State, Unreadable};
use crate::consensus::{Election, Group, Kept, Send, Write};

/// Entries after which what they did is stored in their place. A key that is put again before then
/// is written once, so a longer log spares the card. A start runs through all of it.
const ENTRIES_MAX: u64 = 8_192;
/// The same by what they take in memory.
const BYTES_MAX: usize = 2 * 1_024 * 1_024;

/// A call that has run.
#[derive(Clone, Copy, Debug)]
pub(super) struct Ran {
    pub(super) board: Id,
    pub(super) number: u64,
    pub(super) place: u64,
}

/// See the module.
#[derive(Debug)]
pub(super) struct Voter {
    pub(super) group: Group,
    pub(super) state: State,
    /// When it was read from the card.
    pub(super) since: Time,
    epoch: u16,
    /// Everything up to this place is in the keys.
    applied: u64,
    /// The batch that is on its way to the card. The next one waits for it: had the card only that,
    /// the log would have a gap.
    storing: Option<(u64, StoreId)>,
    /// The last batch that went there.
    last: u64,
    /// Messages that wait for a later one.
    waiting: VecDeque<Send>,
}

/// All keys as a new voter is sent them.
pub(super) fn pack(state: &State) -> Bytes {
    let bytes = postcard::to_allocvec(&state.rows());
    bytes.expect("rows have a plain form").into()
}

impl Voter {
    pub(super) fn new(
        me: Id,
        election: Election,
        (kept, state): (Kept, State),
        epoch: u16,
        others: impl IntoIterator<Item = Id>,
        now: Time,
        rng: Rng,
    ) -> Self {
        let applied = kept.entries.start().end.place;
        Voter {
            group: Group::new(me, election, kept, [], others, rng),
            state,
            since: now,
            epoch,
            applied,
            storing: None,
            last: 0,
            waiting: VecDeque::new(),
        }
    }

    /// A board that has no log yet.
    pub(super) fn empty(me: Id, election: Election, epoch: u16, now: Time, mut rng: Rng) -> Self {
        let kept = Kept::empty(&mut rng);
        let state = State::new(Revision::new(epoch, 0));
        Voter::new(me, election, (kept, state), epoch, [], now, rng)
    }

    /// The log has a vote.
    pub(super) fn votes(&self) -> bool {
        let voters = self.group.log().voters().0;
        let me = self.group.voter();
        voters.now.contains(&me) || voters.before.contains(&me)
    }

    /// This board leads, and knows all that was decided before it did.
    pub(super) fn is_current(&self) -> bool {
        self.group.is_current() && self.applied == self.group.decided()
    }

    /// Has the keys follow the log. Returns the calls that have run.
    ///
    /// # Errors
    /// [`Unreadable`]: this board must not go on.
    pub(super) fn follow(&mut self) -> Result<Vec<Ran>, Unreadable> {
        let mut ran = Vec::new();
        if self.group.log().start().end.place > self.applied {
            // The keys come with the next writes.
            return Ok(ran);
        }
        while self.applied < self.group.decided() {
            let place = self.applied + 1;
            let entry = self.group.log().entry(place);
            let entry = entry.expect("what is not in the keys is in the log");
            let revision = Revision::new(self.epoch, place);
            match &entry.command {
                Command::Act(call) => {
                    let (board, number) = self.state.apply(revision, call)?;
                    ran.push(Ran {
                        board,
                        number,
                        place,
                    });
                }
                Command::Begin | Command::Voters(_) => self.state.pass(revision),
            }
            self.applied = place;
        }
        Ok(ran)
    }

    /// Has the keys take the place of entries once there are many. They are written at once.
    fn compact(&mut self) {
        let log = self.group.log();
        let is_long = self.applied >= log.start().end.place + ENTRIES_MAX;
        if (is_long || log.bytes() > BYTES_MAX) && self.applied == self.group.decided() {
            self.group.compact(self.applied);
        }
    }

    /// The next writes, unless the last ones have not returned. Keys that begin anew with them are
    /// here.
    pub(super) fn poll_store(&mut self) -> Option<(u64, Vec<Write>)> {
        self.group.replicate();
        if self.storing.is_some() {
            return None;
        }
        self.compact();
        let (ticket, writes) = self.group.poll_store()?;
        for write in &writes {
            if let Write::Begin(snapshot, state) = write {
                self.begin(snapshot, state);
            }
        }
        Some((ticket, writes))
    }

    fn begin(&mut self, snapshot: &Snapshot, state: &Bytes) {
        let revision = Revision::new(self.epoch, snapshot.end.place);
        let rows: Vec<(Bytes, Bytes)> = postcard::from_bytes(state).unwrap_or_default();
        // A leader that sends something else sends nothing that is worth to be kept.
        let state = State::load(revision, rows).unwrap_or_else(|_| State::new(revision));
        (self.state, self.applied) = (state, snapshot.end.place);
    }

    pub(super) fn storing(&mut self, ticket: u64, store: StoreId) {
        (self.storing, self.last) = (Some((ticket, store)), ticket);
    }

    /// The messages that may go, each with the store that has to return first.
    pub(super) fn take_sends(&mut self) -> Vec<(Send, Option<StoreId>)> {
        let mut sends = std::mem::take(&mut self.waiting);
        sends.extend(std::iter::from_fn(|| self.group.poll_send()));
        let (late, free) = sends
            .into_iter()
            .partition(|send| send.after.is_some_and(|ticket| ticket > self.last));
        self.waiting = late;
        let free: VecDeque<Send> = free;
        let store_of = |send: &Send| {
            let storing = self
                .storing
                .filter(|(ticket, _)| send.after == Some(*ticket));
            storing.map(|(_, store)| store)
        };
        free.into_iter()
            .map(|send| {
                let store = store_of(&send);
                (send, store)
            })
            .collect()
    }

    pub(super) fn stored(&mut self, ticket: u64) {
        self.storing = None;
        self.group.handle_stored(ticket);
    }
}
