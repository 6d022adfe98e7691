//! L2: Byzantine fault tolerant agreement between sites, by Tendermint (Buchman, Kwon and
//! Milosevic, 2018). It shares nothing with the state machines of a ring, and is a crate of its own
//! so that it can be optimised for size.
//!
//! One board of each site runs a [`Council`]. It is idle until a valid change waits. It then runs
//! the rounds of one height, each with Propose, PreVote and Vote, until a quorum has voted for a
//! block. It stores the block, sends Commit, and is idle again. A site that is further behind
//! fetches a snapshot. Messages may be lost, repeated or reordered.
//!
//! The host stores each [`Write`] on the condition that the row [`RECORD`] has not changed. A
//! site's own messages wait for that, so of two boards that run at once only one can send. After a
//! failed write the host loads the rows again, and creates a new machine.
//!
//! | Module | Purpose |
//! |---|---|
//! | `state`, `ledger` | the agreed state, and the blocks that change it |
//! | `verifier`, `proof` | signatures, certificates, the chain of charters, proofs |
//! | `row`, `record`, `outbox` | storage and snapshots; persist before send |
//! | `context`, `round` | Malachite's driver, which has the rules of locking |
//! | `message`, `tally` | checks, limits and counts the messages of a height |
//! | `voting` | signs this site's messages, and applies decisions |
//! | `peer`, `snapshot` | links to other sites, repetition, and catching up |
//! | `queue`, `report` | the changes of clients; the state for the owner |

mod context;
mod ledger;
mod message;
mod outbox;
mod peer;
mod proof;
mod queue;
mod record;
mod report;
mod round;
mod row;
mod snapshot;
mod state;
mod tally;
#[cfg(test)]
mod tests;
mod verifier;
mod voting;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;

pub use ledger::Ledger;
pub use outbox::Transmit;
pub use proof::{ProofError, verify_proof};
pub use queue::{Decision, Progress, Submission};
pub use record::{RECORD, Write};
pub use report::{Member, Problem};
pub use row::Rows;
pub use state::{Motion, Outcome};
pub use verifier::{Verify, quorum};

use crate::wire::{Evidence, Octets, SignedChange, Statement, encode};
use outbox::Outbox;
use peer::Peer;
use queue::Queue;
use record::{EVIDENCE, Record};
use round::Round;
use roundel_base::id::Id;
use roundel_base::pace::Pace;
use roundel_base::site::SiteName;
use roundel_base::time::Time;
use roundel_security::identity::Signer;
use snapshot::Download;
use tally::Tally;
use verifier::{Chain, Verifier};

/// The surroundings of a [`Council`].
pub struct Config {
    /// The council's id.
    pub council: Id,
    /// Identifies the history of the store. It differs whenever writes may have been lost.
    pub epoch: Id,
    /// The identity of this board.
    pub signer: Box<dyn Signer>,
    /// The check of signatures.
    pub verify: Verify,
    /// The keys that this site asks for if it is admitted: one to five.
    pub keys: Vec<Octets>,
}

/// One site's part in a council.
pub struct Council {
    verifier: Verifier,
    signer: Box<dyn Signer>,
    keys: Vec<Octets>,
    now: Time,
    /// The latest state. `None` until a snapshot arrives, if the stored rows are incomplete.
    ledger: Option<Arc<Ledger>>,
    /// The charters among incomplete rows. A snapshot must continue them.
    chain: Option<Arc<Chain>>,
    record: Record,
    /// The record as it was loaded or last written.
    written_record: Bytes,
    /// The evidence against each site, with the height at which it was found.
    evidence: BTreeMap<SiteName, (u64, Evidence)>,
    stored: Option<Arc<Ledger>>,
    /// The ledger of the write in progress.
    storing: Option<Arc<Ledger>>,
    /// Rows for the next write, apart from those of the ledger.
    unsaved: Rows,
    outbox: Outbox,
    /// The position of this site's seat, if this board signs for one.
    seat: Option<u8>,
    /// The next change of each site.
    pool: BTreeMap<SiteName, SignedChange>,
    /// The rate of each site's decided changes.
    paces: BTreeMap<SiteName, Pace>,
    tally: Tally,
    /// The tally of the last decided height, against which late messages are checked.
    last_tally: Tally,
    /// `None` until the height begins.
    round: Option<Round>,
    queue: Queue,
    peers: BTreeMap<Id, Peer>,
    /// The last time at which a message of each site arrived.
    heard: BTreeMap<SiteName, Time>,
    /// The time of the next repetition, and the pause before it.
    repetition: Option<(Time, Duration)>,
    download: Option<Download>,
    /// The pairing that was last asked for a snapshot.
    last_source: Id,
}

impl Council {
    /// Continues from the stored rows.
    pub fn new(now: Time, config: Config, rows: &Rows) -> Self {
        let (council, verify) = (config.council, config.verify);
        let chain = Chain::from_rows(council, None, rows, None).map(Arc::new);
        let ledger = (chain.clone()).and_then(|chain| Ledger::from_rows(chain, rows, None));
        let ledger = ledger.map(Arc::new);
        // The first snapshot replaces all rows of an incomplete ledger.
        let stale = rows
            .keys()
            .filter(|name| ledger.is_none() && *name != RECORD && *name != EVIDENCE);
        let record = Record::load(rows, config.epoch);
        let mut council = Council {
            verifier: Verifier { council, verify },
            signer: config.signer,
            keys: config.keys,
            now,
            ledger: None,
            chain,
            written_record: encode(&record),
            record,
            evidence: row::read(rows, EVIDENCE).unwrap_or_default(),
            stored: ledger.clone(),
            storing: None,
            unsaved: stale.map(|name| (name.clone(), None)).collect(),
            outbox: Outbox::default(),
            seat: None,
            pool: BTreeMap::new(),
            paces: BTreeMap::new(),
            tally: Tally::default(),
            last_tally: Tally::default(),
            round: None,
            queue: Queue::default(),
            peers: BTreeMap::new(),
            heard: BTreeMap::new(),
            repetition: None,
            download: None,
            last_source: Id::ZERO,
        };
        if let Some(ledger) = ledger {
            council.adopt(ledger);
        }
        council.settle();
        council
    }

    /// Queues a client's change, or returns its outcome once that is stored.
    pub fn submit(&mut self, now: Time, submission: Submission) -> Progress {
        self.now = now;
        let since = submission.since;
        let progress = self.queue.submit(now, submission);
        self.settle();
        let stored = self.stored.as_ref().map_or(0, |it| it.height());
        match progress {
            Progress::Decided(decision) if decision.height > stored => {
                Progress::Waiting(since.unwrap_or(0))
            }
            // The block may yet be lost, so the client's number must not pass it.
            Progress::Waiting(serial) if serial > stored => {
                (since.or_else(|| self.stored_serial())).map_or(Progress::NoSeat, Progress::Waiting)
            }
            progress => progress,
        }
    }

    /// Returns this site's next serial number, once its seat is stored.
    fn stored_serial(&self) -> Option<u64> {
        let accounts = &self.stored.as_ref()?.state.members.accounts;
        Some(accounts.get(self.record.name.as_ref()?)?.serial)
    }

    /// Lets this site vote again after a lost record or a fork, at the owner's request.
    pub fn resume(&mut self, now: Time) {
        self.now = now;
        if self.record.abstention > 0 || self.record.fork.is_some() {
            (self.record.abstention, self.record.fork) = (0, None);
            self.outbox.note_change();
            self.round = None;
            self.ask_all();
        }
        self.settle();
    }

    /// Handles the timers that are due.
    pub fn handle_timeout(&mut self, now: Time) {
        self.now = now;
        if let Some(round) = &mut self.round {
            round.handle_timeout(now);
        }
        self.expire_snapshots();
        self.repeat_if_due();
        self.settle();
    }

    /// Returns the time at which [`Council::handle_timeout`] is due. An idle council has none.
    pub fn poll_timeout(&self) -> Option<Time> {
        let times = [
            self.round.as_ref().and_then(Round::poll_timeout),
            self.begin_time(),
            self.snapshot_timeout(),
            self.repetition.map(|(at, _)| at),
        ];
        times.into_iter().flatten().min()
    }

    /// Returns the next write. There is none until [`Council::handle_stored`] ends it.
    pub fn poll_store(&mut self) -> Option<Write> {
        if !self.outbox.begin_write() {
            return None;
        }
        let mut rows = Rows::new();
        if let Some(ledger) = &self.ledger {
            rows = std::mem::take(&mut self.unsaved);
            if !self.is_ledger_stored() {
                rows.extend(ledger.changed_rows(self.stored.as_deref()));
            }
        }
        self.storing = self.ledger.clone();
        let record = encode(&self.record);
        Some(Write {
            previous_record: std::mem::replace(&mut self.written_record, record.clone()),
            record,
            rows,
        })
    }

    /// Handles the success of all transactions of the last write.
    pub fn handle_stored(&mut self, now: Time) {
        self.now = now;
        self.stored = self.storing.take().or(self.stored.take());
        self.outbox.finish_write();
        self.settle();
    }

    /// Returns the next message to send.
    pub fn poll_transmit(&mut self) -> Option<Transmit> {
        self.outbox.poll()
    }

    /// Returns the stored state, which clients may read.
    pub fn ledger(&self) -> Option<&Arc<Ledger>> {
        self.stored.as_ref()
    }

    fn is_ledger_stored(&self) -> bool {
        self.ledger.as_ref().map(Arc::as_ptr) == self.stored.as_ref().map(Arc::as_ptr)
    }

    fn sign(&self, statement: &Statement) -> Octets {
        Octets(self.signer.sign(&self.verifier.bytes(statement)).into())
    }

    /// Does everything that the last input has made possible.
    fn settle(&mut self) {
        while self.advance() {}
        self.begin_download();
        self.schedule_repetition();
    }
}
