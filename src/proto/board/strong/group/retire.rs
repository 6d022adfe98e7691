//! Retirement of a log whose ring has merged into another one.
//!
//! The surviving ring inherits the keys without a lease, unless it already has them. Each former
//! voter offers the keys of its own log in batches. Until the last batch is accepted it keeps that
//! log on disk, and so cannot vote. The surviving ring records where each offered log ended, which
//! tells it whose keys are the newest.
//!
//! The log of a board that has yielded its identity to a clone is retired in the same way, and so
//! is that of a board that parts from its side of a ring (`trust/separation`).

use std::time::Duration;

use roundel_base::call::{CallError, Event, Reply, StrongReply, Unavailability};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::rng::RngExt;
use roundel_base::strong::request::{
    Answer, EpochPosition, MergeChunk, MergeConflict, Request, Revision,
};
use roundel_base::time::Time;
use roundel_wire::peer::strong::{Body, ClientOp};

use super::apply_whole_log;
use crate::board::context::{Context, DataEvent, Notice, StorePurpose};
use crate::board::strong::Strong;
use crate::board::strong::client::{ReplyKind, Submission};
use crate::board::strong::storage::{Metadata, Voter};
use crate::consensus::DurableState;
use crate::consensus::state::State;

/// The timeout of an offer, and the delay before the first one and after a failed one.
const OFFER_INTERVAL: Duration = Duration::from_secs(5);
/// The delay before keys are offered again that did not fit.
const FULL_RETRY_DELAY: Duration = Duration::from_secs(600);
/// Bytes of keys and values in one offer.
const BATCH_BYTES_MAX: usize = 256 * 1_024;

/// The keys of a retired log that the surviving ring has not yet accepted.
#[derive(Debug)]
struct RetiredKeys {
    ring: ClusterId,
    end: EpochPosition,
    /// All keys up to this one are accepted.
    after: Option<Key>,
    /// The remaining keys, ascending.
    items: Vec<(Key, Value, Revision)>,
}

impl RetiredKeys {
    /// Returns `None` if the log has nothing to pass on.
    fn from_log(mut voter: Voter, ring: ClusterId, epoch: u16) -> Option<Self> {
        let log = voter.group.log();
        apply_whole_log(&mut voter.state, log, epoch);
        let items = voter.state.unleased_items();
        let items = items.map(|(key, value, revision)| (key.clone(), value.clone(), revision));
        let end = log.end();
        let keys = RetiredKeys {
            ring,
            end: EpochPosition { epoch, end },
            after: None,
            items: items.collect(),
        };
        // Even an empty set matters if another voter may offer keys that were removed since.
        (!keys.items.is_empty() || log.voters().0.now.len() > 1).then_some(keys)
    }

    /// Returns the next keys, up to `bytes_max` but at least one.
    fn batch(&self, bytes_max: usize) -> MergeChunk {
        let mut bytes = 0;
        let fits = |(key, value, _): &&(Key, Value, Revision)| {
            bytes += key.as_str().len() + value.bytes().len();
            bytes <= bytes_max
        };
        let count = self.items.iter().take_while(fits).count().max(1);
        let items = self.items.iter().take(count);
        let items: Vec<_> = items.map(|it| (it.0.clone(), it.1.clone())).collect();
        let last = items.last().map(|(key, _)| key.clone());
        MergeChunk {
            ring: self.ring,
            end: self.end,
            after: self.after.clone(),
            until: last.filter(|_| items.len() < self.items.len()),
            items,
        }
    }

    /// Reports the keys as restored if this board has stopped waiting for their ring, which may
    /// have removed them.
    fn report_if_outdated(&self, cx: &mut Context) {
        let is_former = cx.data.former_ring.is_some_and(|it| it.0 == self.ring);
        if cx.data.awaits_ring || is_former {
            cx.notify(Notice::Data(DataEvent::Revived(self.items.len() as u64)));
        }
    }

    /// Raises an event for each key of which the surviving ring has kept its own value.
    fn report_conflicts(&self, cx: &mut Context, conflicts: Vec<MergeConflict>) {
        for MergeConflict { key, kept } in conflicts {
            if let Some((_, _, lost)) = self.items.iter().find(|(name, ..)| *name == key) {
                let (kept, lost) = (kept.into(), (*lost).into());
                cx.counters.count("conflicts");
                cx.out.events.push_back(Event::Conflict { key, kept, lost });
            }
        }
    }
}

/// The state of a retirement after the result of an offer.
#[derive(Debug)]
enum Progress {
    /// The next offer is scheduled, if any keys are left.
    Waiting,
    /// A batch was accepted, and the next one can be offered.
    BatchAccepted,
    /// The last batch was accepted.
    Finished,
}

/// The transfer of a retired log's keys to the surviving ring.
#[derive(Debug, Default)]
pub(in crate::board) struct Retirement {
    keys: Option<RetiredKeys>,
    /// Set while an offer is in flight: its last key, or `None` if it has all remaining keys.
    offered_until: Option<Option<Key>>,
    offer_at: Option<Time>,
    /// The surviving ring had no room for the last offer.
    is_target_full: bool,
    /// The leader that was told that this board cannot vote yet.
    declined_leader: Option<Id>,
}

impl Retirement {
    pub(in crate::board) fn due(&self) -> Option<Time> {
        self.offer_at
    }

    /// Returns whether an offer is due, and clears its timer if so.
    pub(in crate::board) fn take_due(&mut self, now: Time) -> bool {
        self.offer_at.take_if(|at| *at <= now).is_some()
    }

    /// Returns whether a retired log is on disk. No other log can be stored meanwhile.
    pub(in crate::board) fn has_keys(&self) -> bool {
        self.keys.is_some()
    }

    /// Returns the number of remaining keys if the surviving ring has no room for them.
    pub(in crate::board) fn blocked_keys(&self) -> Option<usize> {
        let keys = self.keys.as_ref().filter(|_| self.is_target_full);
        keys.map(|keys| keys.items.len())
    }

    /// Records the leader to notify when this board can vote again.
    pub(in crate::board) fn decline_vote(&mut self, leader: Id) {
        self.declined_leader = Some(leader);
    }

    pub(in crate::board) fn check_invariants(&self) {
        assert!(
            self.has_keys() || self.offered_until.is_none(),
            "keys are kept until their offer is accepted"
        );
    }

    /// Returns all remaining keys, for a group that this board founds itself.
    pub(super) fn take_all(&mut self) -> Option<MergeChunk> {
        (self.offer_at, self.offered_until) = (None, None);
        self.keys.take().map(|keys| keys.batch(usize::MAX))
    }

    fn start(&mut self, now: Time, keys: RetiredKeys) {
        (self.keys, self.offer_at) = (Some(keys), Some(now + OFFER_INTERVAL));
    }

    fn next_offer(&mut self, now: Time) -> Option<MergeChunk> {
        // Each attempt is written to the voters' logs, so a full ring is offered a single key.
        let bytes_max = if self.is_target_full {
            0
        } else {
            BATCH_BYTES_MAX
        };
        let batch = self.keys.as_ref()?.batch(bytes_max);
        self.offered_until = Some(batch.until.clone());
        self.offer_at = Some(now + OFFER_INTERVAL * 2);
        Some(batch)
    }

    fn handle_result(&mut self, cx: &mut Context, result: Result<Reply, CallError>) -> Progress {
        let offered_until = self.offered_until.take();
        if let Err(CallError::Full) = result {
            // A single key may still fit, so the first retry is immediate.
            let was_full = std::mem::replace(&mut self.is_target_full, true);
            let delay = if was_full {
                FULL_RETRY_DELAY
            } else {
                Duration::ZERO
            };
            self.offer_at = Some(cx.now.time + delay);
            return Progress::Waiting;
        }
        let Some(keys) = &mut self.keys else {
            return Progress::Waiting;
        };
        let (Some(until), Some(conflicts)) = (offered_until, result.ok().and_then(conflicts_of))
        else {
            self.offer_at = Some(cx.now.time + OFFER_INTERVAL);
            return Progress::Waiting;
        };
        self.is_target_full = false;
        keys.report_conflicts(cx, conflicts);
        let Some(until) = until else {
            (self.offer_at, self.keys) = (None, None);
            return Progress::Finished;
        };
        keys.items.retain(|(key, ..)| *key > until);
        keys.after = Some(until);
        Progress::BatchAccepted
    }
}

impl Strong {
    /// Records that the log which is being loaded belongs to a `former` identity of this board.
    pub(in crate::board) fn disown_log(&mut self, former: Option<Id>, is_needed: bool) {
        self.needs_former_log = is_needed;
        self.former = former.filter(|_| !self.loader.is_loaded());
    }

    pub(in crate::board) fn is_disowning_log(&self) -> bool {
        self.former.is_some()
    }

    /// Retires the log as that of another ring, because this board has carried on without the side
    /// that stays. Its epoch may be the later one, and would void the logs of that side.
    /// Returns false if the log has to be loaded first.
    pub(in crate::board) fn retire_own_log(&mut self, cx: &mut Context) -> bool {
        if !self.loader.is_loaded() {
            self.loader.start(cx);
            return false;
        }
        if !self.is_unused() && !self.retirement.has_keys() {
            self.step_down(cx);
            if self.storage.header.is_some() {
                let ring = ClusterId(cx.rng.random());
                self.storage.reassign_log(cx, ring);
            }
            self.storage.meta.ring = None;
            self.follow_ring(cx);
            self.storage.save_meta(cx, StorePurpose::StrongMeta);
            self.process(cx);
        }
        true
    }

    /// Like [`Strong::retire_own_log`], for a board that cannot wait before it parts.
    pub(in crate::board) fn retire_own_log_when_loaded(&mut self, cx: &mut Context) {
        self.has_parted = !self.retire_own_log(cx);
    }

    /// Retires the log of a former identity as that of a ring of its own.
    pub(in crate::board::strong) fn retire_former_log(
        &mut self,
        cx: &mut Context,
        log: (DurableState, State),
        former: Id,
    ) {
        let voters = &log.0.entries.voters().0.now;
        let commits_alone =
            voters.len() <= 2 && voters.first().is_some_and(|it| it.board == former);
        let ring = ClusterId(std::array::from_fn(|at| cx.me.as_bytes()[at]));
        let Some(header) = self.storage.header.clone() else {
            return;
        };
        // A log that was retired before is still on its way into the ring.
        let is_retired = self.storage.meta.ring != Some(header.ring);
        let ring = if is_retired { header.ring } else { ring };
        let voter = Voter::start(cx, log, header.epoch, []);
        match RetiredKeys::from_log(voter, ring, header.epoch) {
            Some(keys) if commits_alone || is_retired || self.needs_former_log => {
                self.storage.reassign_log(cx, ring);
                self.retirement.start(cx.now.time, keys);
            }
            // Every committed entry is in the log of another voter too.
            _ => self.storage.clear(cx),
        }
    }

    /// Resets the metadata and retires the log if they belong to another ring than this board does.
    pub(in crate::board::strong) fn follow_ring(&mut self, cx: &mut Context) {
        let Some(ring) = cx.ring_id().filter(|_| self.loader.is_loaded()) else {
            return;
        };
        if self.storage.meta.ring != Some(ring) {
            self.storage.meta = Metadata {
                ring: Some(ring),
                ..Metadata::default()
            };
            self.reset_ring_state();
            self.strays.reset();
        }
        let header = self.storage.header.as_ref();
        let Some(old) = header.filter(|it| it.ring != ring && !self.retirement.has_keys()) else {
            return;
        };
        self.leader = None;
        let voter = self.voter.take();
        match voter.and_then(|voter| RetiredKeys::from_log(*voter, old.ring, old.epoch)) {
            Some(keys) => {
                keys.report_if_outdated(cx);
                // A retry would reach the new ring before the keys do.
                self.with_client(cx, |client, _, _| client.abort_all(&Unavailability::Busy));
                self.retirement.start(cx.now.time, keys);
            }
            None => self.storage.clear(cx),
        }
    }

    pub(in crate::board::strong) fn offer_retired_keys(&mut self, cx: &mut Context) {
        self.follow_ring(cx);
        if let Some(batch) = self.retirement.next_offer(cx.now.time) {
            let op = ClientOp::Act(Request::Inherit(batch));
            // If the client is busy, the timer of the offer causes a retry.
            let _ = self.submit(
                cx,
                Submission::internal(ReplyKind::Merge, op, OFFER_INTERVAL),
            );
        }
    }

    pub(in crate::board::strong) fn handle_merge_result(
        &mut self,
        cx: &mut Context,
        result: Result<Reply, CallError>,
    ) {
        match self.retirement.handle_result(cx, result) {
            Progress::Waiting => {}
            Progress::BatchAccepted => self.offer_retired_keys(cx),
            Progress::Finished => {
                self.storage.clear(cx);
                if let Some(leader) = self.retirement.declined_leader.take() {
                    self.send(cx, leader, Body::Votes(true));
                }
            }
        }
    }
}

/// Returns the conflicts if the reply accepts an offer.
fn conflicts_of(reply: Reply) -> Option<Vec<MergeConflict>> {
    match reply {
        Reply::Strong(StrongReply::Done {
            answer: Answer::Inherited(conflicts),
            ..
        }) => Some(conflicts),
        _ => None,
    }
}
