//! Restamping: rewrites an item that the replicas refuse because its timestamp is too far in the
//! future.
//!
//! A board that ran alone with a clock years ahead has stamped its writes accordingly. It reads the
//! key from the replicas. If they hold nothing that it did not know at the time of the write, it
//! rewrites its item (or tombstone) with a timestamp between then and now. Otherwise their version
//! wins, and the loss is reported as a conflict. Locally, the old version is dropped in the same
//! commit that stores its replacement.
//!
//! Accepting the timestamp would advance every clock in the ring, and doing nothing would leave the
//! write with one replica. A timestamp that another board has accepted is never withdrawn, because
//! its write may have been acknowledged.

use super::background::BackgroundKind;
use super::*;
use roundel_base::call::Event;

/// An item that is being restamped.
#[derive(Clone, Debug)]
pub(super) struct Restamp {
    /// The local record with the future timestamp.
    pub(super) old: Record,
    /// The new version. It is older than client writes that happen while the replicas are queried.
    fresh: Version,
    /// This board knew all versions up to this timestamp when it wrote the item.
    known: Stamp,
}

impl Restamp {
    /// Removes the old version from a replica's reply.
    pub(super) fn without_old(&self, result: ReadResult) -> ReadResult {
        let is_other = |record: &Record| record.version != self.old.version;
        match result {
            ReadResult::Found(record) => ReadResult::Found(record.filter(is_other)),
            ReadResult::Behind(record) => ReadResult::Behind(record.filter(is_other)),
            other => other,
        }
    }
}

/// Returns a timestamp above `known` and somewhat below `issued`. Concurrent client writes get a
/// later one, even on a board whose clock is behind this one's.
fn between(known: Stamp, issued: Stamp) -> Stamp {
    let drift = Stamp::new(limit::CLOCK_DRIFT_MAX.as_millis() as u64, 0);
    let half_gap = issued.0.saturating_sub(known.0) / 2;
    Stamp(issued.0 - half_gap.min(drift.0))
}

impl Bucket {
    /// Starts restamping if a write lost against a local version with a future timestamp.
    pub(in crate::board) fn check_future_stamp(
        &mut self,
        cx: &mut Context,
        purpose: &StorePurpose,
        outcome: &Result<Outcome, StoreError>,
    ) {
        let (StorePurpose::LocalWrite { accepted, .. } | StorePurpose::PeerWrite { accepted, .. }) =
            purpose
        else {
            return;
        };
        if let Ok(Outcome::Newer(version)) = outcome
            && cx.is_future(version.stamp)
        {
            self.start_restamp(cx, &accepted.key);
        }
    }

    /// Starts restamping the local item under `key`, whose timestamp the other boards refuse.
    pub(in crate::board) fn start_restamp(&mut self, cx: &mut Context, key: &Key) {
        let background = &self.operations.background;
        if background.is_full() || background.has_key(key) || !cx.knows_replicas(key) {
            return;
        }
        self.operations.background.loading.insert(key.clone());
        cx.load(Load::Item(key.clone()), LoadPurpose::Restamp(key.clone()));
    }

    /// Queries the replicas once the item to restamp is loaded.
    pub(in crate::board) fn on_restamp_loaded(
        &mut self,
        cx: &mut Context,
        key: Key,
        result: Result<Loaded, StoreError>,
    ) {
        self.operations.background.loading.remove(&key);
        let Ok(Loaded::Item(Some(old))) = result else {
            return;
        };
        if !cx.is_future(old.version.stamp) || cx.may_repeat_stamps() {
            return;
        }
        let fresh = cx.next_version();
        if cx.is_future(fresh.stamp) {
            // This board's clock is just as far ahead, and has not been corrected yet.
            return;
        }
        let known = Some(cx.known_until()).filter(|known| !cx.is_future(*known));
        let known = known.unwrap_or_default();
        let version = old.version;
        let restamp = Restamp {
            old,
            fresh: Version {
                stamp: between(known, fresh.stamp),
                ..fresh
            },
            known,
        };
        self.start_background(
            cx,
            BackgroundKind::Restamp,
            OperationKind::Restamp(Box::new(restamp)),
            key,
            version,
        );
    }

    /// Writes the winning record after the replicas have reported their versions.
    pub(super) fn finish_restamp(&mut self, cx: &mut Context, id: u64, theirs: Option<Record>) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let OperationKind::Restamp(restamp) = &operation.kind else {
            return;
        };
        let (key, restamp) = (operation.key.clone(), restamp.clone());
        let (old, fresh) = (restamp.old, restamp.fresh);
        let unknown = |it: &Record| it.version.stamp > restamp.known || it.version >= fresh;
        let is_future = |stamp| cx.is_future(stamp);
        let record = match theirs {
            // Nothing of a merged value is lost: only its timestamps move.
            _ if merge::kind_of(&old.version).is_some() => {
                let ours = merge::restamped(old, fresh.stamp, &is_future);
                let joined = theirs.iter().fold(ours, |a, b| merge::join(&a, b));
                merge::restamped(joined, fresh.stamp, &is_future)
            }
            Some(theirs) if unknown(&theirs) => {
                if theirs.value != old.value
                    && let Some(key) = object::key::shown_in_conflict(&key)
                {
                    let (kept, lost) = (theirs.version, old.version);
                    cx.counters.count("conflicts");
                    let event = Event::Conflict { key, kept, lost };
                    cx.out.events.push_back(event);
                }
                theirs
            }
            _ => Record {
                version: roundel_base::expiry::carry_over(&old.version, fresh),
                value: old.value,
            },
        };
        self.start_write(cx, id, None, Some((record, Coverage::default())));
    }
}
