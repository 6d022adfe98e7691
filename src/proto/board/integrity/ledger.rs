//! Checks that take weeks must not start again with every boot. For example, a board that is
//! switched off each night would never finish its scrub.
//!
//! The state of the integrity part that survives a restart, and when it is stored.
//!
//! Periods are counted in hours of running time, because a board may have no clock.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::horizon::IN_SYNC;
use super::import::Import;
use super::scrub::Position;
use super::wear::Wear;
use super::{Integrity, Retry};
use crate::board::context::{AsideReason, Context, DataStore, PartitionRecord, StorePurpose};
use roundel_base::id::Id;
use roundel_base::integrity::META_INTEGRITY;
use roundel_base::member::{ClusterId, Entry};
use roundel_base::store::{Batch, Change};
use roundel_base::version::Stamp;

/// The value of the meta [`META_INTEGRITY`]. New fields are appended, and have their defaults in
/// the ledgers of earlier releases.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Ledger {
    /// Hours of running time.
    pub(super) hours: u32,
    /// For each other board, the timestamp up to which this one has received its records.
    pub(super) horizons: BTreeMap<Id, Stamp>,
    /// The ring as this board knew it when its store was damaged or its records were set aside.
    pub(super) origin: Option<Origin>,
    /// Since then, a ring has admitted this board as a new one, or has run with a copy of its
    /// store. So only the members of the origin can be witnesses.
    pub(super) was_taken_for_new: bool,
    /// Set while some record that is set aside has no verdict.
    pub(super) undecided: Option<AsideReason>,
    /// The newest timestamp among those records.
    pub(super) newest_aside: Option<Stamp>,
    /// Boards that the ring removed together with this one, or while it was undecided.
    pub(super) removed_meanwhile: BTreeSet<Id>,
    /// The number of records that the last review left aside.
    pub(super) aside_count: u64,
    /// The hour at which the records that count as removed are released.
    pub(super) kept_until: Option<u32>,
    /// Records that were restored without a witness, until the owner accepts that.
    pub(super) restored_count: u64,
    /// The ring whose records were restored in another, and their newest timestamp.
    pub(super) former_ring: Option<(ClusterId, Stamp)>,
    /// Set while it is unknown whether damage cost any records: the store's newest timestamp then.
    pub(super) unrepaired: Option<Stamp>,
    /// Records are lost, and the owner has not accepted that.
    pub(super) has_lost: bool,
    /// The hour until which damaged databases are kept and, after a loss, no block is freed.
    pub(super) damage_kept_until: Option<u32>,
    /// How often damage was found.
    pub(super) damage_count: u64,
    /// The last board whose removal left fewer than `expected_replicas`, with its name.
    pub(super) removed: Option<(Id, String)>,
    pub(super) scrub: Position,
    /// The most replicas that the ring has had since the owner last accepted fewer; 0 if unknown.
    pub(super) expected_replicas: usize,
    /// The owner has dismissed the report of `has_lost`.
    pub(super) is_loss_dismissed: bool,
    /// The undecided records are those of this board's store, which its ring had confirmed up to
    /// this timestamp.
    pub(super) taken_from: Option<(Id, Stamp)>,
    /// The cause of `unrepaired` or `has_lost`.
    pub(super) cause: Cause,
    /// The owner has carried on without the content of some files, which is still missing.
    pub(super) hides_files: bool,
    /// A rollback is the only reason for `was_taken_for_new`.
    pub(super) is_only_rolled_back: bool,
    /// What is known about the undecided records that were written outside the ring.
    pub(super) import: Import,
    pub(super) wear: Wear,
    /// The undecided records are from another side of this ring, which parted at this timestamp.
    pub(super) parted_at: Option<Stamp>,
}

/// The reason why a store lacks records that it once had.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) enum Cause {
    /// The store has found damage, or an older release has recorded no cause.
    #[default]
    Damage,
    /// The store is only older than its ring expects.
    Rollback,
    /// As `Rollback`, and the copy that ran in its place has been met.
    Clone,
}

impl Ledger {
    pub(super) fn decode(bytes: &[u8]) -> Option<Self> {
        crate::migrate::appended::decode(bytes)
    }

    pub(super) fn reports_loss(&self) -> bool {
        self.has_lost && !self.is_loss_dismissed
    }
}

/// Returns whether a stored ledger knows of no records that its store has lost or may restore.
pub fn has_all_records(ledger: &[u8]) -> bool {
    Ledger::decode(ledger)
        .is_some_and(|it| it.undecided.is_none() && it.unrepaired.is_none() && !it.has_lost)
}

/// Returns whether a stored ledger has a report of lost records that the owner has not dismissed.
pub fn reports_loss(ledger: &[u8]) -> bool {
    Ledger::decode(ledger).is_some_and(|it| it.reports_loss())
}

/// A ring at some earlier time.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Origin {
    pub(super) ring: ClusterId,
    /// The other storage members with which the store had been in sync.
    pub(super) members: Vec<Entry>,
    pub(super) partition: Option<PartitionRecord>,
}

/// What the store has of the ledger.
#[derive(Debug, Default)]
pub(super) struct Saved {
    bytes: Bytes,
    pub(super) retry: Retry,
}

impl Integrity {
    /// Restores the ledger. An undecodable one is replaced by one that claims nothing.
    pub(super) fn restore_ledger(&mut self, stored: Option<&Bytes>, known: &[Id]) {
        match stored {
            Some(bytes) => {
                self.ledger = Ledger::decode(bytes).unwrap_or_default();
                self.saved.bytes = bytes.clone();
            }
            // An older release kept this store in sync without recording it.
            None => self.ledger.horizons = known.iter().map(|id| (*id, IN_SYNC)).collect(),
        }
    }

    /// Records the current ring as the origin, unless an earlier one is still needed.
    pub(super) fn note_origin(&mut self, cx: &Context) {
        let ledger = &mut self.ledger;
        if ledger.undecided.is_none() && ledger.unrepaired.is_none() {
            (ledger.was_taken_for_new, ledger.is_only_rolled_back) = (false, false);
            // A member that is known only from a roster may have met only a clone of this store.
            let has_met = |id: &Id| cx.is_partial() || ledger.horizons.contains_key(id);
            let is_witness = |it: &&Entry| it.id != cx.me && has_met(&it.id);
            ledger.origin = cx.roster.as_ref().map(|roster| Origin {
                ring: roster.cluster().id,
                members: Vec::from_iter(roster.holders().filter(is_witness).cloned()),
                partition: cx.partition.clone(),
            });
        } else if let (Some(origin), Some(now)) = (&mut ledger.origin, &cx.partition) {
            let partition = origin.partition.get_or_insert_with(|| now.clone());
            partition.since = partition.since.min(now.since);
            partition.from.extend(&now.from);
        }
    }

    /// Stores the ledger, if it has changed, before any batch that is queued later.
    pub(super) fn save(&mut self, cx: &mut Context) {
        self.saved.retry.due = None;
        let bytes = postcard::to_vec(&self.ledger).expect("the ledger can be serialized");
        if bytes == self.saved.bytes || cx.is_diskless() {
            self.saved.retry = Retry::default();
            return;
        }
        self.saved.bytes = bytes.into();
        let batch = Batch::deferred(vec![Change::Meta {
            name: META_INTEGRITY,
            value: Some(self.saved.bytes.clone()),
        }]);
        cx.store(batch, StorePurpose::Data(DataStore::Ledger));
    }

    /// Stores the ledger after a short delay. For changes whose loss is harmless.
    pub(super) fn save_soon(&mut self, cx: &Context) {
        if self.saved.retry.due.is_none() {
            self.saved.retry.schedule(cx.now.time);
        }
    }

    pub(super) fn save_if_due(&mut self, cx: &mut Context) {
        if self.saved.retry.due.is_some_and(|at| at <= cx.now.time) {
            self.save(cx);
        }
    }

    pub(super) fn on_saved(&mut self, cx: &Context, is_stored: bool) {
        if is_stored {
            self.saved.retry.count = 0;
        } else {
            self.saved.bytes.clear();
            self.save_soon(cx);
        }
    }
}
