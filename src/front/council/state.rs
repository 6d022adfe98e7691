//! The state of the ring's council on one board.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::Duration;

use bytes::Bytes;
use tokio::sync::watch;

use roundel_base::id::Id;
use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_service::front::site::Membership;
use roundel_service::wait;
use roundel_service::{Failure, race};

use super::CouncilDriver;
use crate::machine::{Council, Ledger};

/// Bytes of the frames that wait for another board, for one link or one board. Further ones are
/// dropped; the council repeats them.
const QUEUE_BYTES_MAX: usize = 256 * 1_024;
/// The bytes that a frame counts besides its content.
const FRAME_OVERHEAD_BYTES: usize = 64;
/// Removed keys that are kept for watches.
const REMOVALS_MAX: usize = 1_024;

/// Frames, each with its pairing.
#[derive(Default)]
pub(super) struct FrameQueue {
    pub(super) frames: Vec<(Id, Bytes)>,
    bytes: usize,
}

impl FrameQueue {
    pub(super) fn push(&mut self, pairing: Id, frame: Bytes) {
        if self.bytes < QUEUE_BYTES_MAX {
            self.bytes += frame.len() + FRAME_OVERHEAD_BYTES;
            self.frames.push((pairing, frame));
        }
    }
}

/// The links of one board to sites of the council: the time at which each pairing's was opened.
pub(super) type Links = BTreeMap<Id, u64>;

#[derive(Default)]
pub struct CouncilFrontEnd {
    /// Serialises this board's changes of the membership, each of which reads it first.
    pub(super) editing: tokio::sync::Mutex<()>,
    tables: Mutex<Tables>,
    /// Signalled when the stored state has changed, for waiting clients.
    pub(super) changes: watch::Sender<()>,
    /// Signalled after each input, for the tasks of the driving board.
    pub(super) inputs: watch::Sender<()>,
    /// Signalled when there is something to report to the driving board.
    pub(super) arrivals: watch::Sender<()>,
}

#[derive(Default)]
pub(super) struct Tables {
    /// The board that drives, as far as this one knows.
    pub(super) driver: Option<Id>,
    /// The problems for `status`, from the driving board.
    pub(super) problems: Vec<String>,
    /// The same as values, which may include some that have ended.
    pub(super) causes: Vec<crate::problem::CouncilProblem>,
    /// The received frames of each link.
    pub(super) inbox: BTreeMap<Id, FrameQueue>,
    /// The board that last accepted this one's links, and those links.
    pub(super) reported: Option<(Id, Links)>,
    /// Set while this board drives.
    pub(super) driving: Option<Box<Driving>>,
}

/// The state of the driving board.
#[derive(Default)]
pub(super) struct Driving {
    /// `None` until the rows are loaded.
    pub(super) machine: Option<Council>,
    /// The reason why the rows cannot be loaded or stored. The machine only serves reads then.
    pub(super) error: Option<String>,
    /// The board that has the link of each pairing, and the time at which it was opened.
    pub(super) routes: BTreeMap<Id, (Id, u64)>,
    /// The frames to send, by the board that has their link.
    pub(super) outbox: BTreeMap<Id, FrameQueue>,
    /// The ring's boards have changed, but the seat may not follow without a motion.
    pub(super) needs_motion: bool,
    /// The ledger that `removals` leads to.
    ledger: Option<Arc<Ledger>>,
    /// The removed keys with their heights, complete after the height `removals_since`.
    pub(super) removals: BTreeMap<String, u64>,
    pub(super) removals_since: u64,
}

impl Driving {
    /// Returns the machine, unless it has stopped.
    pub(super) fn running(&mut self) -> Option<&mut Council> {
        self.machine.as_mut().filter(|_| self.error.is_none())
    }

    /// Queues the machine's messages, and returns whether its stored ledger has changed.
    fn drain(&mut self) -> bool {
        while let Some(transmit) = self.running().and_then(Council::poll_transmit) {
            if let Some((board, _)) = self.routes.get(&transmit.to) {
                let queue = self.outbox.entry(*board).or_default();
                queue.push(transmit.to, transmit.bytes);
            }
        }
        let new = self.machine.as_ref().and_then(Council::ledger);
        let is_same = |new: &&Arc<Ledger>| self.ledger.iter().any(|old| Arc::ptr_eq(old, new));
        let Some(new) = new.filter(|new| !is_same(new)).cloned() else {
            return false;
        };
        let old = self.ledger.replace(new.clone());
        self.removals.retain(|key, _| new.get(key).is_none());
        let removed = old.iter().flat_map(|ledger| ledger.entries(""));
        let removed = removed.filter(|entry| new.get(&entry.key).is_none());
        (self.removals).extend(removed.map(|entry| (entry.key.clone(), new.height())));
        if self.removals.len() > REMOVALS_MAX || old.is_none_or(|old| old.height() > new.height()) {
            (self.removals, self.removals_since) = (BTreeMap::new(), new.height());
        }
        true
    }
}

impl CouncilDriver<'_> {
    /// Returns the id of the ring's council.
    pub fn council_id(&self) -> Option<Id> {
        self.sites.councils().first().map(|it| it.id)
    }

    /// Returns the ring's membership, or an error that names the next step.
    pub(super) fn membership(&self) -> Result<Membership, Failure> {
        let reason = "this ring is in no council; run `roundel council found` or `join`";
        let membership = self.sites.councils().first().cloned();
        membership.ok_or_else(|| Failure::params(reason))
    }

    pub(super) fn tables(&self) -> MutexGuard<'_, Tables> {
        lock(&self.state.tables)
    }

    /// Calls `work` with the state of the driving board, if this is it.
    pub(super) fn with_driving<T>(&self, work: impl FnOnce(&mut Driving) -> T) -> Option<T> {
        self.tables().driving.as_deref_mut().map(work)
    }

    /// Like [`Self::with_driving`], for work that gives the machine an input.
    pub(super) fn drive<T>(&self, work: impl FnOnce(&mut Driving, Time) -> T) -> Option<T> {
        let now = self.service.now().time;
        let result = self.with_driving(|driving| work(driving, now))?;
        self.drain_council();
        Some(result)
    }

    fn drain_council(&self) {
        if self.with_driving(Driving::drain) == Some(true) {
            self.state.changes.send_replace(());
        }
        self.state.inputs.send_replace(());
    }

    /// Waits for a signal, at most for `time_max`.
    pub(super) async fn wait_for(&self, signal: &mut watch::Receiver<()>, time_max: Duration) {
        race(wait(signal), self.service.sleep(time_max)).await;
    }
}
