//! A joining board must not remove or replace the ring's files. For example, the owner tries a new
//! board with a copy of the bucket `photos`, removes that copy, and plugs the board in.
//!
//! This module imports the records that a board has written outside its present ring: in another
//! ring, as a clone, or after its revocation. They are set aside before the board joins, and the
//! review in `aside` then takes three steps:
//!
//! 1. It compares the buckets with those of the ring ([`Integrity::note_in_plan`]).
//! 2. It gives each bucket its name in the ring (`naming`). That is the old name if it is free, or
//!    if the ring has the same bucket and no file of either side would be replaced.
//! 3. It adds the records under those names (`addition`), and drops the removals.
//!
//! Each step can be repeated after a power cut. `stage` sets the records aside before a merge.

mod addition;
mod bucket_key;
mod naming;
mod stage;

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

pub(super) use self::addition::{Addition, addition};
use self::bucket_key::BucketKey;
pub(super) use self::naming::Naming;
pub(super) use self::stage::Stage;
use super::Integrity;
use super::horizon::IN_SYNC;
use super::lookup::Answer;
use crate::board::context::{AsideReason, Context};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key};
use roundel_base::member::ClusterId;
use roundel_base::object::key;
use roundel_base::version::Stamp;

/// The last four bytes of a ring's id. They stay the same when another ring accepts its boards.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(super) struct RingTag(u32);

impl RingTag {
    pub(super) fn of(ring: ClusterId) -> Self {
        RingTag(u128::from_be_bytes(ring.0) as u32)
    }
}

/// A bucket of a certain ring.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
struct Source {
    ring: RingTag,
    name: String,
    /// The end of its new name, if the old one is taken.
    label: String,
    /// The name was free in `ring`, and is claimed for this bucket.
    is_claimed: bool,
}

/// The stored state of an import.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(super) struct Import {
    /// The records up to this timestamp are from this ring, which judges them as its own.
    home: Option<(RingTag, Stamp)>,
    /// The label of the ring that this board leaves. Its roster is gone once it is accepted.
    label: Option<(RingTag, String)>,
    /// By the name under which a bucket is set aside. Once it has its name, that is the source.
    buckets: BTreeMap<String, Source>,
}

/// The result of comparing an imported bucket with the ring's bucket of the same name.
#[derive(Clone, Copy, Debug, Default)]
struct Evidence {
    /// The ring has this very bucket.
    is_shared: bool,
    /// An imported record would replace one of the ring's, or be replaced.
    has_clash: bool,
    /// The imported bucket has a file that was written outside the ring.
    has_new: bool,
    /// The imported bucket has an older file that the ring has removed since.
    has_removed: bool,
}

impl Evidence {
    /// Returns whether the new files can go into the ring's bucket. A new backup may rely on older
    /// files, so the ring must still have those.
    fn may_share(self) -> bool {
        self.is_shared && !self.has_clash && !(self.has_new && self.has_removed)
    }
}

/// The buckets that need a name, with the names under which they are set aside.
#[derive(Debug, Default)]
pub(super) struct Plan(BTreeMap<Source, (Evidence, Vec<String>)>);

impl Import {
    /// Records that the store has been apart from this ring since a timestamp.
    pub(super) fn set_home(&mut self, ring: ClusterId, since: Stamp) {
        self.home.get_or_insert((RingTag::of(ring), since));
    }

    /// Returns the timestamp up to which the records are from a ring, if it is their home.
    pub(super) fn home_until(&self, ring: Option<ClusterId>) -> Option<Stamp> {
        let home = self.home.filter(|it| Some(it.0) == ring.map(RingTag::of));
        home.map(|it| it.1)
    }

    /// Records the label of the ring that this board leaves, unless it has one for that ring.
    pub(super) fn set_label(&mut self, ring: ClusterId, label: String) {
        if self
            .label
            .as_ref()
            .is_none_or(|it| it.0 != RingTag::of(ring))
        {
            self.label = Some((RingTag::of(ring), label));
        }
    }

    /// Returns the key that a record which is set aside has in its source.
    pub(super) fn key_of(&self, key: &Key) -> Key {
        let Some(parts) = BucketKey::of(key) else {
            return key.clone();
        };
        let source = self.buckets.get(parts.bucket);
        source.map_or_else(|| key.clone(), |it| parts.with_bucket(&it.name))
    }

    /// Returns whether a record is in a bucket that is new to the ring.
    pub(super) fn is_in_new_bucket(&self, key: &Key) -> bool {
        let source = BucketKey::of(key).and_then(|it| self.buckets.get(it.bucket));
        source.is_some_and(|it| it.is_claimed)
    }
}

impl Plan {
    pub(super) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }
}

/// Returns an id for records that are from no ring, or that only this board has brought from one.
fn own_ring(cx: &Context) -> ClusterId {
    ClusterId(std::array::from_fn(|at| cx.me.as_bytes()[at]))
}

/// Returns whether a record decides about the name of its bucket.
pub(super) fn is_compared(item: &Item) -> bool {
    let has_letter = |letter| key::rest(&item.key, letter).is_some();
    item.record.value.is_some() && (has_letter(key::BUCKETS) || has_letter(key::OBJECTS))
}

impl Integrity {
    /// Returns the timestamp up to which this board has received the records of an offline one.
    pub(in crate::board) fn horizon_for(&self, id: &Id) -> Option<Stamp> {
        self.ledger
            .horizons
            .get(id)
            .copied()
            .filter(|it| *it != IN_SYNC)
    }

    /// Records up to when the ring that this board is to join has had its records.
    pub(in crate::board) fn note_parting(&mut self, cx: &mut Context, horizon: Option<Stamp>) {
        self.ledger.parted_at = Some(horizon.unwrap_or(Stamp(0)));
        self.save(cx);
    }

    /// Returns the timestamp after which the undecided records were written outside this ring, or
    /// `None` if all are from it.
    pub(super) fn outside_since(&self, cx: &Context) -> Option<Stamp> {
        let (ledger, ring) = (&self.ledger, cx.ring_id().map(RingTag::of));
        let origin = ledger.origin.as_ref().map(|it| RingTag::of(it.ring));
        let is_outside = match ledger.undecided? {
            _ if cx.is_partial() => false,
            AsideReason::Yielded(_) => true,
            // The owner has not asked for these records to be copied.
            AsideReason::Moved => false,
            _ => ledger.import.home.is_some() || origin.is_some_and(|it| Some(it) != ring),
        };
        let home = ledger.import.home_until(cx.ring_id());
        is_outside.then(|| home.unwrap_or(Stamp(0)))
    }

    /// Returns where a bucket that is set aside comes from, unless it has its name in this ring.
    fn source_of(&self, cx: &Context, bucket: &str) -> Option<Source> {
        if let Some(source) = self.ledger.import.buckets.get(bucket) {
            let is_named = Some(source.ring) == cx.ring_id().map(RingTag::of);
            let is_claimed = false;
            return (!is_named).then(|| Source {
                is_claimed,
                ..source.clone()
            });
        }
        // The buckets of two clones have nothing to do with each other.
        let origin = (self.ledger.origin.as_ref()).filter(|_| self.ledger.taken_from.is_none());
        let ring = match origin.map(|it| it.ring) {
            // Each return to the same ring gets its own tag, so that it reuses no earlier grant.
            Some(ring) if Some(ring) == cx.ring_id() => {
                let newest = self.ledger.newest_aside.map_or(0, |it| it.0);
                RingTag(RingTag::of(own_ring(cx)).0 ^ (newest ^ newest >> 32) as u32)
            }
            ring => RingTag::of(ring.unwrap_or_else(|| own_ring(cx))),
        };
        Some(Source {
            ring,
            name: bucket.to_owned(),
            label: cx.settings.name.to_string(),
            is_claimed: false,
        })
    }

    /// Adds a record to the plan, with the answers of its replicas if it [`is_compared`].
    pub(super) fn note_in_plan(
        &self,
        cx: &Context,
        plan: &mut Plan,
        item: &Item,
        answers: &[(Id, Answer)],
    ) {
        let parts = BucketKey::of(&item.key).filter(|_| item.record.value.is_some());
        let Some((source, parts)) = parts.and_then(|it| Some((self.source_of(cx, it.bucket)?, it)))
        else {
            return;
        };
        let (evidence, names) = plan.0.entry(source).or_default();
        if !names.iter().any(|it| it == parts.bucket) {
            names.push(parts.bucket.to_owned());
        }
        let version = item.record.version;
        let is_new = self.outside_since(cx).is_some_and(|it| version.stamp > it);
        let is_bucket = key::rest(&item.key, key::BUCKETS).is_some();
        evidence.is_shared |= self.ledger.import.home_until(cx.ring_id()).is_some();
        let is_file = is_compared(item) && !is_bucket;
        match Answer::newest(answers) {
            // A board that parts from a ring of more than three may lack the bucket's own record.
            Answer::Has(theirs) if theirs == version => {
                evidence.is_shared |= is_bucket || self.ledger.parted_at.is_some();
            }
            // A client may have written it again since another board of this side has joined.
            Answer::Has(_) if is_bucket && self.ledger.parted_at.is_some() => {}
            // An older record is one that the ring has had, and has replaced since.
            Answer::Has(_) => evidence.has_clash |= is_new || is_bucket,
            // The ring has removed this file since the two sides parted.
            _ if self.ledger.parted_at >= Some(version.stamp) => evidence.has_clash |= is_file,
            _ if is_new => evidence.has_new |= is_file,
            _ => evidence.has_removed |= is_file,
        }
    }
}
