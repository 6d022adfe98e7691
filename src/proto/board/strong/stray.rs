//! Stray puts: values that this board accepted below `strong/` while it ran a release without
//! strong keys, although the ring had them. That release stored them as ordinary items.
//!
//! Once after each start, the board scans for ordinary items below `strong/` that it stamped
//! itself. It adopts each one whose strong key does not exist, and reports each one whose strong
//! key has another value.
//!
//! Items from before the ring had strong keys were adopted by the first leader, and are still
//! stored. They must not bring back a key that was removed since. So the board stores a watermark:
//! its own stamps up to the watermark are reconciled. A board without a watermark cannot tell the
//! two kinds apart, and only reports.
//!
//! ```text
//! Idle ─the ring has strong keys─▶ Due ─▶ Scanning ⇄ Comparing ─▶ Done
//!                                   ▲────────a failure────╯
//! ```

use std::collections::BTreeSet;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::health::{self};
use roundel_base::item::{Item, Key};
use roundel_base::member::ClusterId;
use roundel_base::store::{Batch, META_RECONCILED};
use roundel_base::strong::LOCKS;
use roundel_base::strong::request::{
    Answer, Condition, LeaseBinding, Request, Revision, Step, Transaction,
};
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_wire::peer::strong::{ClientOp, ClientReply};

use super::scan;
use crate::board::context::{Context, StorePurpose};

/// The first scan waits this long, so that boards that start together have found each other.
const START_DELAY: Duration = Duration::from_secs(5);
/// The delay after a failure, and while a board that may have a stray put is offline.
const RETRY_DELAY: Duration = Duration::from_secs(30);
/// Puts that were not adopted are listed among the board's problems for this long.
const REPORT_TIME: Duration = Duration::from_secs(24 * 3_600);
/// The maximum number of keys that are named in [`health::Strong::NotAdopted`].
const NAMED_KEYS_MAX: usize = 8;
/// The maximum number of rejected keys that are remembered, and for which an event is raised.
const REJECTED_MAX: usize = 1_000;

/// This board's ordinary puts with stamps up to `stamp` are reconciled with the keys of `ring`.
#[derive(Clone, Copy, Debug, Serialize, Deserialize)]
struct Watermark {
    ring: ClusterId,
    stamp: Stamp,
}

#[derive(Debug, Default)]
enum Stage {
    #[default]
    Idle,
    Due(Time),
    Scanning(CallId),
    /// The last of `items` is being compared or adopted. The next page begins after `next`.
    Comparing {
        items: Vec<Item>,
        next: Option<Key>,
    },
    Done,
}

/// The reconciliation of this board's stray puts.
#[derive(Debug, Default)]
pub(super) struct StrayPuts {
    stage: Stage,
    watermark: Option<Watermark>,
    /// This board took part in founding the voters, whose first leader adopts all earlier puts.
    expects_adoption: bool,
    /// A stray put was found, so the watermark has to advance.
    has_found: bool,
    /// The keys of the puts that were not adopted.
    rejected: BTreeSet<Key>,
    /// The end of [`REPORT_TIME`].
    report_until: Time,
}

impl StrayPuts {
    pub(super) fn due(&self) -> Option<Time> {
        match self.stage {
            Stage::Due(at) => Some(at),
            _ => None,
        }
    }

    /// Returns the call of the running scan.
    pub(super) fn scan(&self) -> Option<CallId> {
        match self.stage {
            Stage::Scanning(call) => Some(call),
            _ => None,
        }
    }

    pub(super) fn expect_adoption(&mut self) {
        self.expects_adoption = true;
    }

    /// Starts over in another ring. A running scan finishes first.
    pub(super) fn reset(&mut self) {
        self.expects_adoption = false;
        if !matches!(self.stage, Stage::Scanning(_)) {
            self.stage = Stage::Idle;
        }
    }

    pub(super) fn retry_later(&mut self, now: Time) {
        self.stage = Stage::Due(now + RETRY_DELAY);
    }

    pub(super) fn problem(&self, now: Time) -> Option<health::Strong> {
        (now < self.report_until).then(|| {
            let names = self
                .rejected
                .iter()
                .take(NAMED_KEYS_MAX)
                .map(Key::to_string);
            health::Strong::NotAdopted(names.collect(), self.rejected.len())
        })
    }

    /// Restores the watermark from storage. One that cannot be decoded counts as missing.
    pub(super) fn restore_watermark(&mut self, bytes: &[u8]) {
        self.watermark = postcard::from_bytes(bytes).ok();
    }

    /// Schedules the scan, once. The caller knows that the ring has strong keys.
    pub(super) fn schedule(&mut self, cx: &mut Context) {
        if !matches!(self.stage, Stage::Idle) {
            return;
        }
        self.stage = if cx.is_diskless() {
            Stage::Done
        } else if self.expects_adoption {
            self.store_watermark(cx);
            Stage::Done
        } else {
            Stage::Due(cx.now.time + START_DELAY)
        };
    }

    /// Starts the scan if it is due and all boards that store replicas are online.
    pub(super) fn handle_timeout(&mut self, cx: &mut Context, is_founded: bool) {
        if self.due().is_none_or(|at| at > cx.now.time) {
            return;
        }
        if cx.ring_id().is_none() || !is_founded {
            self.stage = Stage::Idle;
        } else if cx.offline_storage_peers().is_empty() {
            self.stage = Stage::Scanning(scan::request_page(cx, None));
        } else {
            self.retry_later(cx.now.time);
        }
    }

    /// Handles a page of the scan. Returns the next operation to submit.
    pub(super) fn handle_page(
        &mut self,
        cx: &mut Context,
        result: Result<Reply, CallError>,
        is_founded: bool,
    ) -> Option<ClientOp> {
        match result {
            Ok(Reply::Page {
                mut items,
                next,
                degraded: false,
                ..
            }) if is_founded => {
                let reconciled = self.reconciled_stamp(cx);
                items.retain(|item| {
                    let version = item.record.version;
                    version.node == cx.me && Some(version.stamp) > reconciled
                });
                self.has_found |= !items.is_empty();
                self.stage = Stage::Comparing { items, next };
                self.compare_next(cx)
            }
            _ => {
                self.retry_later(cx.now.time);
                None
            }
        }
    }

    /// Handles the voters' reply to the read or the adoption of the current item. Returns the next
    /// operation to submit.
    pub(super) fn handle_reply(
        &mut self,
        cx: &mut Context,
        reply: ClientReply,
    ) -> Option<ClientOp> {
        let has_watermark = self.reconciled_stamp(cx).is_some();
        let Stage::Comparing { items, .. } = &mut self.stage else {
            return None;
        };
        let item = items.pop()?;
        // The key of a lock would never expire.
        let may_adopt = has_watermark && !item.key.as_str().starts_with(LOCKS);
        match (reply, item.record.value.clone()) {
            (ClientReply::Value { found: None, .. }, Some(value)) if may_adopt => {
                let key = item.key.clone();
                items.push(item);
                let request = Request::Transact(Transaction {
                    conditions: vec![Condition::Version(key.clone(), None)],
                    then: vec![Step::Put(key, value, LeaseBinding::Free)],
                    ..Transaction::default()
                });
                return Some(ClientOp::Act(request));
            }
            (ClientReply::Value { found, .. }, value) => {
                let (found, kept) = found.unzip();
                if found != value {
                    self.reject(cx, item, kept);
                }
            }
            (ClientReply::Done { answer, .. }, _) => match answer {
                Answer::Done { unmet: None, .. } => {}
                Answer::Done {
                    unmet: Some((_, kept)),
                    ..
                } => self.reject(cx, item, kept),
                _ => self.reject(cx, item, None),
            },
            (ClientReply::NoRoom(_), _) => self.reject(cx, item, None),
            // The key had no room among the strong keys, so the put is in effect.
            (ClientReply::Ordinary, _) => {}
            _ => {
                self.retry_later(cx.now.time);
                return None;
            }
        }
        self.compare_next(cx)
    }

    /// Returns the read of the next item's strong key. At the end of a page it continues the scan.
    fn compare_next(&mut self, cx: &mut Context) -> Option<ClientOp> {
        let Stage::Comparing { items, next } = &mut self.stage else {
            return None;
        };
        if let Some(item) = items.last() {
            let (key, may_be_old) = (item.key.clone(), false);
            return Some(ClientOp::Read { key, may_be_old });
        }
        if let Some(after) = next.take() {
            self.stage = Stage::Scanning(scan::request_page(cx, Some(after)));
        } else {
            if self.has_found || self.reconciled_stamp(cx).is_none() {
                self.store_watermark(cx);
            }
            self.stage = Stage::Done;
        }
        None
    }

    fn reconciled_stamp(&self, cx: &Context) -> Option<Stamp> {
        let watermark = self
            .watermark
            .filter(|watermark| cx.is_own_ring(&watermark.ring));
        watermark.map(|watermark| watermark.stamp)
    }

    /// Reports a put that is not adopted. `kept` is the version of the strong key, if it exists.
    fn reject(&mut self, cx: &mut Context, item: Item, kept: Option<Revision>) {
        self.report_until = cx.now.time + REPORT_TIME;
        if self.rejected.len() < REJECTED_MAX && self.rejected.insert(item.key.clone()) {
            cx.counters.count("conflicts");
            cx.out.events.push_back(Event::Conflict {
                key: item.key,
                kept: kept.unwrap_or_default().into(),
                lost: item.record.version,
            });
        }
    }

    fn store_watermark(&mut self, cx: &mut Context) {
        let Some(ring) = cx.ring_id() else {
            return;
        };
        let stamp = cx.clock.high_water();
        let watermark = Watermark { ring, stamp };
        self.watermark = Some(watermark);
        let bytes = postcard::to_vec(&watermark).expect("a watermark can be serialized");
        let batch = Batch::meta(META_RECONCILED, Some(bytes.into())).with_high_water(stamp);
        cx.store(batch, StorePurpose::StrongMeta);
    }
}
