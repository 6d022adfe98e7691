//! Restamping: a write that the copies refuse, because its stamp is too far ahead, is written
//! again.
//!
//! A board that was alone with a clock years ahead stamps its writes accordingly. It reads the key
//! where the others hold it. If they have nothing that it did not know when it wrote, it writes its
//! item (or tombstone) again with a stamp from between then and now. Otherwise theirs stands, and
//! the loss is told as a conflict. In its own store the old version goes in the commit that brings
//! what takes its place.

use super::errand::Kind;
use super::*;
use roundel_base::call::Event;

/// An item to be stamped anew.
#[derive(Clone, Debug)]
pub(super) struct Renewal {
    /// As it is here.
    pub(super) old: Record,
    /// Older than what clients write while the copies are asked.
    fresh: Version,
    /// What the copies hold up to this stamp was known when it was written.
    known: Stamp,
}

impl Renewal {
    /// The answer of a copy, to which the old version is nothing.
    pub(super) fn without_old(&self, result: ReadResult) -> ReadResult {
        let is_other = |record: &Record| record.version != self.old.version;
        match result {
            ReadResult::Found(record) => ReadResult::Found(record.filter(is_other)),
            ReadResult::Behind(record) => ReadResult::Behind(record.filter(is_other)),
            other => other,
        }
    }
}

/// A stamp above what was known. Clients that write in this moment, perhaps at a board whose clock
/// is behind this one's, draw a later one.
fn between(known: Stamp, drawn: Stamp) -> Stamp {
    let drift = Stamp::new(limit::CLOCK_DRIFT_MAX.as_millis() as u64, 0);
    let past = drawn.0.saturating_sub(known.0) / 2;
    Stamp(drawn.0 - past.min(drift.0))
}

impl Bucket {
    /// A write was refused by something newer here: perhaps that is stamped too far ahead.
    pub(in crate::board) fn look_for_ahead(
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
            self.renew(cx, &accepted.key);
        }
    }

    /// What is here under the key is stamped too far ahead for the others.
    pub(in crate::board) fn renew(&mut self, cx: &mut Context, key: &Key) {
        let errands = &self.operations.errands;
        if errands.is_full() || errands.is_about(key) || !cx.knows_copies(key) {
            return;
        }
        self.operations.errands.loading.insert(key.clone());
        cx.load(Load::Item(key.clone()), LoadPurpose::Renewal(key.clone()));
    }

    /// The item to be stamped anew is read.
    pub(in crate::board) fn renewal_loaded(
        &mut self,
        cx: &mut Context,
        key: Key,
        result: Result<Loaded, StoreError>,
    ) {
        self.operations.errands.loading.remove(&key);
        let Ok(Loaded::Item(Some(old))) = result else {
            return;
        };
        let unsure = !cx.clock.is_set(cx.now.wall) && cx.is_behind();
        if !cx.is_future(old.version.stamp) || unsure {
            return;
        }
        let fresh = cx.draw_version();
        if cx.is_future(fresh.stamp) {
            // This board's clock is as far ahead, and nobody has set it right yet.
            return;
        }
        let known = Some(cx.known_until()).filter(|known| !cx.is_future(*known));
        let known = known.unwrap_or_default();
        let version = old.version;
        let renewal = Renewal {
            old,
            fresh: Version {
                stamp: between(known, fresh.stamp),
                ..fresh
            },
            known,
        };
        self.run_errand(
            cx,
            Kind::Renewal,
            Goal::Renew(Box::new(renewal)),
            key,
            version,
        );
    }

    /// The copies have said what they hold under the key of a renewal.
    pub(super) fn renew_over(&mut self, cx: &mut Context, id: u64, theirs: Option<Record>) {
        let Some(operation) = self.operations.running.get(&id) else {
            return;
        };
        let Goal::Renew(renewal) = &operation.goal else {
            return;
        };
        let (key, renewal) = (operation.key.clone(), renewal.clone());
        let (old, fresh) = (renewal.old, renewal.fresh);
        let unknown = |it: &Record| it.version.stamp > renewal.known || it.version >= fresh;
        let record = match theirs.filter(unknown) {
            Some(theirs) => {
                if theirs.value != old.value {
                    let (kept, lost) = (theirs.version, old.version);
                    cx.counters.count("conflicts");
                    let event = Event::Conflict { key, kept, lost };
                    cx.out.events.push_back(event);
                }
                theirs
            }
            None => Record {
                version: fresh,
                value: old.value,
            },
        };
        self.start_write(cx, id, None, Some((record, Coverage::default())));
    }
}
