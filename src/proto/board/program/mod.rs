//! This board's replica of the ring's program: persisted, changed by the owner, and identical on
//! every board.
//!
//! ```text
//! define ─▶ store ─▶ applied, broadcast, answered
//! a link comes up, or a gossip round ─▶ compare digests ─▶ each sends what the other lacks
//! ```
//!
//! A local change is durable before any other board receives it. A change from another board
//! applies at once, because it is durable there. A ring that never had a program sends, writes and
//! waits for nothing.
//!
//! A board that adopts another ring's key drops its program, so that an admitted board cannot
//! inject code.

mod gossip;
mod remark;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use bytes::Bytes;

use super::context::{Context, Phase, StorePurpose, Timer};
use crate::program::Definitions;
use roundel_base::call::{CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::program::{
    CredentialState, Definition, Namespace, PUBLIC_BUCKETS, Program, SHARE_SALT, Slot,
};
use roundel_base::remark::PREFIX as REMARKS;
use roundel_base::store::{Batch, META_PROGRAM, StoreId};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::program::Entry;

/// Delay before a failed store of the program is retried.
const RETRY_TIME: Duration = Duration::from_secs(10);

/// The prefix of the settings that a ring has only once.
const RING_SETTINGS: &str = "token//";

/// Returns whether a setting stays when its board joins another ring: the files do, and share links
/// that were ended stay so.
fn outlasts_ring(slot: &Slot) -> bool {
    slot.name == SHARE_SALT || slot.name.starts_with(REMARKS)
}

/// A requested change of the program.
#[derive(Debug)]
enum PendingChange {
    /// A change by the owner.
    Define(CallId, Vec<(Slot, Option<Definition>)>),
    /// Removal of a timer that has fired for the last time, if it still has this version.
    Expire(Slot, Version),
    /// A remark for the owner, if its slot has never been used.
    Remark(Slot, Definition),
}

/// Changes that are being stored.
#[derive(Debug)]
struct PendingStore {
    id: StoreId,
    entries: Vec<Entry>,
    calls: Vec<CallId>,
}

/// The local replica of the program, with its pending changes and gossip state.
#[derive(Debug, Default)]
pub(super) struct ProgramReplica {
    /// The definitions in effect.
    definitions: Definitions,
    storing: Option<PendingStore>,
    /// Changes that wait for the pending store.
    pending: VecDeque<PendingChange>,
    /// The stored program differs from the one in effect.
    is_dirty: bool,
    /// Time at which to retry a failed store.
    retry_at: Option<Time>,
    /// The program has changed since the driver last polled it.
    has_changed: bool,
    /// The last changes were received through a comparison, so other boards may lack them too.
    should_gossip: bool,
    /// The digest that each member has sent last.
    digests: BTreeMap<Id, [u8; 16]>,
    /// The members at the last check. Empty while nothing is defined.
    members: BTreeSet<Id>,
    /// The board with which a comparison is in progress, and its start time.
    comparing: Option<(Id, Time)>,
}

/// Inputs.
impl ProgramReplica {
    /// Restores the stored program.
    pub(super) fn restore(&mut self, cx: &mut Context, stored: Option<&Bytes>) {
        match stored.map(|bytes| Definitions::from_bytes(bytes)) {
            Some(Ok(definitions)) => self.definitions = definitions,
            // Other boards have the program too, and their copy will overwrite this one.
            Some(Err(error)) => {
                tracing::debug!(%error, "cannot read the program");
                cx.counters.count("programs_unreadable");
            }
            None => {}
        }
        self.has_changed = !self.definitions.is_empty();
    }

    /// Queues a change of the program by the owner.
    pub(super) fn define(
        &mut self,
        cx: &mut Context,
        call: CallId,
        changes: Vec<(Slot, Option<Definition>)>,
    ) -> Result<(), CallError> {
        cx.check_ring()?;
        if cx.is_partial() {
            return Err(Rejection::ProgramNeedsFullMode.into());
        }
        if self.pending.len() >= limit::DEFINES_WAITING_MAX {
            return Err(Unavailability::ProgramBusy.into());
        }
        self.pending.push_back(PendingChange::Define(call, changes));
        self.store_pending(cx);
        Ok(())
    }

    /// Queues the removal of a timer of this version that has fired for the last time.
    pub(super) fn expire(&mut self, cx: &mut Context, name: String, version: Version) {
        let shelf = Namespace::Named;
        let slot = Slot { shelf, name };
        let is_known =
            |change: &PendingChange| matches!(change, PendingChange::Expire(it, _) if *it == slot);
        if self.definitions.version(&slot) == Some(version) && !self.pending.iter().any(is_known) {
            self.pending.push_back(PendingChange::Expire(slot, version));
            self.store_pending(cx);
        }
    }

    /// Handles the result of storing the program.
    pub(super) fn on_stored(&mut self, cx: &mut Context, id: StoreId, is_durable: bool) {
        let Some(storing) = self.storing.take_if(|storing| storing.id == id) else {
            return;
        };
        if is_durable {
            let changed = self.definitions.merge(storing.entries);
            if !changed.is_empty() {
                self.broadcast_change(cx, &changed);
            }
        } else {
            self.is_dirty = true;
            self.retry_at = Some(cx.now.time + RETRY_TIME);
            cx.arm(cx.now.time + RETRY_TIME, Timer::Program);
        }
        for call in storing.calls {
            let result = match is_durable {
                true => Ok(Reply::Done),
                false => Err(Unavailability::ProgramNotStored.into()),
            };
            cx.out.answer(call, result);
        }
        self.store_pending(cx);
    }

    /// Drops the program, which belongs to the old ring, when this board adopts another ring's key.
    /// Remarks stay, because the files do.
    pub(super) fn drop_all(&mut self, cx: &mut Context) {
        self.reduce(cx, &|it| it.retain(&|slot| slot.name.starts_with(REMARKS)));
    }

    /// Drops what would take something from the ring that this board enters: all removals, the
    /// settings that a ring has only once, and the marks of public buckets, whose names may mean
    /// other buckets there.
    pub(super) fn prepare_for_ring(&mut self, cx: &mut Context) {
        let is_wanted = |slot: &Slot| match slot.name.starts_with(RING_SETTINGS) {
            true => outlasts_ring(slot),
            false => !slot.name.starts_with(PUBLIC_BUCKETS),
        };
        self.reduce(cx, &|it| it.retain(&is_wanted));
    }

    /// Drops the program of a side that another side of the ring has accepted. What it has revoked
    /// stays revoked.
    pub(super) fn keep_revocations(&mut self, cx: &mut Context) {
        self.reduce(cx, &|it| it.retain_with_revocations(&outlasts_ring));
    }

    pub(super) fn credentials(&self) -> Vec<CredentialState> {
        self.definitions.program().credentials()
    }

    /// Applies a change to the definitions in effect, and to those that are being stored.
    fn reduce(&mut self, cx: &mut Context, change: &dyn Fn(&mut Definitions)) {
        let before = self.definitions.digest();
        change(&mut self.definitions);
        let storing = self.storing.as_mut().filter(|it| !it.entries.is_empty());
        if let Some(storing) = storing {
            let mut pending = Definitions::default();
            pending.merge(std::mem::take(&mut storing.entries));
            change(&mut pending);
            self.definitions.merge(pending.compare(Vec::new()).0);
        } else if self.definitions.digest() == before {
            return;
        }
        self.members.clear();
        (self.is_dirty, self.has_changed) = (true, true);
        self.store_pending(cx);
    }

    /// Returns the bytes of the definitions, without the settings that boards make by themselves.
    pub(super) fn owner_bytes(&self) -> usize {
        let program = self.definitions.program();
        let own = (program.definitions()).filter(|it| !it.0.name.starts_with(RING_SETTINGS));
        own.map(|it| it.1.text.len()).sum()
    }

    pub(super) fn handle_timeout(&mut self, cx: &mut Context) {
        self.store_pending(cx);
    }

    /// Returns the program if it has changed since the last poll.
    pub(super) fn poll(&mut self) -> Option<Program> {
        let has_changed = std::mem::take(&mut self.has_changed);
        has_changed.then(|| self.definitions.program())
    }
}

/// Helpers for the inputs.
impl ProgramReplica {
    /// Stores pending changes, one batch at a time.
    fn store_pending(&mut self, cx: &mut Context) {
        let is_due = self.is_dirty && self.retry_at.is_none_or(|retry_at| retry_at <= cx.now.time);
        let collects = self.retry_at.is_none() && self.may_collect(cx);
        let is_wanted = collects || !self.pending.is_empty();
        if self.storing.is_some() || !(is_due || is_wanted) {
            return;
        }
        let mut next = self.definitions.clone();
        let (entries, calls) = match is_wanted {
            true => self.apply_pending(cx, &mut next),
            false => (vec![], vec![]),
        };
        if entries.is_empty() && !is_due {
            return;
        }
        (self.is_dirty, self.retry_at) = (false, None);
        let value = (!next.is_empty()).then(|| next.to_bytes());
        let batch = Batch::meta(META_PROGRAM, value).with_high_water(cx.clock.high_water());
        let id = cx.store(batch, StorePurpose::Program);
        self.storing = Some(PendingStore { id, entries, calls });
    }

    /// Applies the pending changes to `next`. Returns the new entries and the calls that wait for
    /// them, and answers all other calls at once.
    fn apply_pending(
        &mut self,
        cx: &mut Context,
        next: &mut Definitions,
    ) -> (Vec<Entry>, Vec<CallId>) {
        let refusal = cx.check_ring().err();
        let mut new_entries = BTreeMap::new();
        let mut calls = Vec::new();
        if self.may_collect(cx) {
            let floor = next.collect(cx.me).pop();
            new_entries.extend(floor.map(|it| (it.place.clone(), it)));
        }
        for change in std::mem::take(&mut self.pending) {
            let version = cx.next_version();
            let (call, defined) = match change {
                PendingChange::Define(call, changes) => match &refusal {
                    Some(refusal) => (Some(call), Err(refusal.clone())),
                    None => (Some(call), next.define(&changes, version)),
                },
                PendingChange::Expire(slot, fired) if next.version(&slot) == Some(fired) => {
                    (None, next.define(&[(slot, None)], version))
                }
                PendingChange::Remark(slot, text) if remark::is_wanted(next, &slot) => {
                    (None, next.define(&[(slot, Some(text))], version))
                }
                PendingChange::Expire(..) | PendingChange::Remark(..) => continue,
            };
            match (call, defined) {
                (Some(call), Ok(entries)) if entries.is_empty() => {
                    cx.out.answer(call, Ok(Reply::Done));
                }
                (call, Ok(entries)) => {
                    new_entries.extend(entries.into_iter().map(|it| (it.place.clone(), it)));
                    calls.extend(call);
                }
                (Some(call), Err(error)) => cx.out.answer(call, Err(error)),
                (None, Err(_)) => {}
            }
        }
        (new_entries.into_values().collect(), calls)
    }

    /// Returns the member that collects tombstones, if that is due.
    fn collector(&self, cx: &Context) -> Option<Id> {
        let is_due = cx.phase == Phase::Joined && self.definitions.is_crowded();
        is_due.then(|| cx.member_ids().into_iter().min())?
    }

    /// Returns whether this board is that member, and every other one has the same entries.
    fn may_collect(&self, cx: &Context) -> bool {
        if self.collector(cx) != Some(cx.me) {
            return false;
        }
        let own = self.definitions.digest();
        let is_ready = |id: &Id| self.digests.get(id) == Some(&own);
        cx.member_ids()
            .iter()
            .all(|id| *id == cx.me || is_ready(id))
    }
}
