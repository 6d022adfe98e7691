//! Sets the records aside before a board yields to another ring, and drops its removals.
//!
//! A bucket is set aside under a name that includes its ring. The board may still have a bucket of
//! the same name aside from an earlier ring, and the two must not be mixed. That name is valid, so
//! an earlier release would restore the bucket under it.
//!
//! In mode `partial`, which has no files, only the removals are dropped.

use std::time::Duration;

use super::bucket_key::{BucketKey, with_label};
use super::{Integrity, RingTag, Source, naming};
use crate::board::context::{
    AsideReason, Context, DataLoad, DataStore, LoadPurpose, RecordWalk, StorePurpose, Timer,
};
use roundel_base::id::Id;
use roundel_base::item::Item;
use roundel_base::member::ClusterId;
use roundel_base::object::key;
use roundel_base::store::{Batch, Change, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Stamp;

/// The delay before the walk starts again after a failure of the store.
const RETRY_TIME: Duration = Duration::from_secs(1);

/// The walk over the store.
#[derive(Debug, Default)]
pub(in crate::board::integrity) struct Stage {
    walk: RecordWalk,
    /// The last page has been loaded.
    is_complete: bool,
    pub(in crate::board::integrity) retry_at: Option<Time>,
}

impl Integrity {
    /// Begins to set the records aside, because the board yields to `ring`.
    pub(in crate::board::integrity) fn begin_stage(&mut self, cx: &mut Context, ring: ClusterId) {
        let ledger = &mut self.ledger;
        if let Some((_, until)) = ledger.former_ring.filter(|it| it.0 == ring) {
            ledger.import.home = Some((RingTag::of(ring), until));
        } else if let (Some(origin), Some(until)) = (&ledger.origin, ledger.newest_aside) {
            ledger.import.set_home(origin.ring, until);
        } else if ledger.unrepaired.is_none() {
            ledger.origin = None;
        }
        ledger.import.set_label(stored_ring(cx), cx.ring_label());
        if !cx.is_partial() {
            ledger.undecided = None;
            self.begin_aside(cx, AsideReason::Yielded(Stamp(0)));
        }
        self.stage = Some(Stage::default());
        // The walk must see the writes that are still being committed.
        cx.store(Batch::default(), StorePurpose::Data(DataStore::Stage));
    }

    pub(in crate::board::integrity) fn on_staged(&mut self, cx: &mut Context, is_stored: bool) {
        let Some(stage) = &mut self.stage else {
            return;
        };
        if !is_stored {
            *stage = Stage::default();
            stage.retry_at = Some(cx.now.time + RETRY_TIME);
        } else if stage.is_complete {
            (cx.is_discarding, cx.data.has_records) = (false, false);
            self.stage = None;
            cx.rearm(cx.now.time, Timer::Bootstrap);
        } else {
            load_page(cx, &stage.walk);
        }
    }

    pub(in crate::board::integrity) fn advance_stage(&mut self, cx: &mut Context) {
        let retry_at = self.stage.as_mut().map(|it| &mut it.retry_at);
        if retry_at.is_some_and(|it| it.take_if(|at| *at <= cx.now.time).is_some()) {
            load_page(cx, &RecordWalk::default());
        }
    }

    pub(in crate::board::integrity) fn on_stage_page(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) {
        let (Some(stage), Ok(Loaded::Page { items, next })) = (&mut self.stage, result) else {
            return self.on_staged(cx, false);
        };
        // The blocks stay, because only a record makes them visible.
        stage.is_complete = !stage.walk.advance(cx, next);
        let (mut changes, mut newest) = (Vec::new(), None);
        for item in items {
            let (key, version) = (item.key.clone(), item.record.version);
            // Neither holds data, and both apply only to the ring that this board leaves.
            if item.record.value.is_none() || key::rest(&key, naming::CLAIMS).is_some() {
                changes.push(Change::Drop { key, version });
            } else if !cx.is_partial() {
                newest = newest.max(Some(version.stamp));
                self.stage_record(cx, item, &mut changes);
            }
        }
        if changes.is_empty() {
            return self.on_staged(cx, true);
        }
        // The names are stored before the records that have them.
        newest.inspect(|it| self.note_aside(cx, *it));
        cx.store(Batch::new(changes), StorePurpose::Data(DataStore::Stage));
    }

    fn stage_record(&mut self, cx: &Context, item: Item, changes: &mut Vec<Change>) {
        let (mut key, version) = (item.key.clone(), item.record.version);
        if let Some(parts) = BucketKey::of(&item.key) {
            let ring = RingTag::of(stored_ring(cx));
            let hash = Id::of(format!("{}{}", ring.0, parts.bucket).as_bytes());
            let staged = with_label(parts.bucket, &hash.short(), 1);
            let renamed = parts.with_bucket(&staged);
            let import = &mut self.ledger.import;
            let source = Source {
                ring,
                name: parts.bucket.to_owned(),
                label: import.label.clone().map(|it| it.1).unwrap_or_default(),
                is_claimed: false,
            };
            import.buckets.insert(staged, source);
            // The same batch stores the record under its new key.
            let old = std::mem::replace(&mut key, renamed);
            changes.push(Change::Drop { key: old, version });
            let (key, record) = (key.clone(), item.record);
            changes.push(Change::Merge(Item { key, record }));
        }
        changes.push(Change::SetAside { key, version });
    }
}

fn stored_ring(cx: &Context) -> ClusterId {
    (cx.roster.as_ref()).map_or_else(|| super::own_ring(cx), |it| it.cluster().id)
}

fn load_page(cx: &mut Context, walk: &RecordWalk) {
    cx.load(walk.load(), LoadPurpose::Data(DataLoad::Stage));
}
