//! Operations on stored records, each of which is a plain value, a tombstone or a merged value.

use super::summary::version_of;
use super::{Merged, includes, kind_of};
use crate::item::{Record, Value};
use crate::limit;
use crate::store::Outcome;
use crate::version::{Stamp, Version};

impl Merged {
    /// Decodes a record. Returns `None` if it is not merged, or was read without its value.
    pub fn of(record: &Record) -> Option<Merged> {
        kind_of(&record.version)?;
        postcard::from_bytes(record.value.as_ref()?.bytes()).ok()
    }

    /// Encodes the state. Returns `None` if it has no lane.
    pub fn to_record(&self) -> Option<Record> {
        let encoded = postcard::to_vec(self).expect("vectors have known lengths");
        Some(Record {
            version: version_of(self, &encoded)?,
            value: Some(Value::Binary(encoded.into())),
        })
    }
}

/// Returns the record that results when two records of a key meet. Of two that are not merged, that
/// is the one with the higher version.
///
/// The higher version also wins if a merged record cannot be decoded, or if the result would not
/// fit in a value.
pub fn join(a: &Record, b: &Record) -> Record {
    if includes(&a.version, &b.version) {
        return a.clone();
    }
    if includes(&b.version, &a.version) {
        return b.clone();
    }
    let state = |record: &Record| match kind_of(&record.version) {
        Some(_) => Merged::of(record),
        None => Some(Merged {
            since: record.version.stamp,
            parts: Vec::new(),
        }),
    };
    let fits = |record: &Record| {
        let value = record.value.as_ref();
        value.is_some_and(|value| value.bytes().len() <= limit::VALUE_BYTES_MAX)
    };
    let joined = state(a)
        .zip(state(b))
        .and_then(|(a, b)| a.join(b).to_record());
    let higher = || if a.version > b.version { a } else { b }.clone();
    joined.filter(fits).unwrap_or_else(higher)
}

/// Applies a write to a store that holds `stored`. Returns the record to store in its place, if
/// any, and the outcome for the writer. The value of `stored` matters only if it is merged.
///
/// A put or remove can end a merged value that has a later change. It is then reported as
/// [`Outcome::Newer`], so that the writer repeats it and the key's version does not go back.
pub fn apply_to_stored(stored: &Record, written: &Record) -> (Option<Record>, Outcome) {
    if stored.version == written.version {
        return (None, Outcome::Stored);
    }
    let joined = join(stored, written);
    if joined.version == stored.version {
        return (None, Outcome::Newer(stored.version));
    }
    let is_stored = kind_of(&written.version).is_some()
        || (joined.version == written.version && written.version > stored.version);
    let outcome = match is_stored {
        true => Outcome::Stored,
        false => Outcome::Newer(stored.version.max(joined.version)),
    };
    (Some(joined), outcome)
}

/// Returns a value as clients see it: a merged value as JSON, and any other unchanged.
#[inline]
pub fn shown(value: Value, version: &Version) -> Value {
    match kind_of(version) {
        Some(_) => render(value),
        None => value,
    }
}

fn render(value: Value) -> Value {
    match postcard::from_bytes::<Merged>(value.bytes()) {
        Ok(state) => Value::Json(state.to_json()),
        Err(_) => value,
    }
}

/// Moves the timestamps of a merged record that are too far ahead back to `fresh`. Actors and
/// change numbers stay, so that the result still joins with copies of the original.
pub fn restamped(record: Record, fresh: Stamp, is_future: &dyn Fn(Stamp) -> bool) -> Record {
    let state = is_future(record.version.stamp).then(|| Merged::of(&record));
    let Some(mut state) = state.flatten() else {
        return record;
    };
    if is_future(state.since) {
        state.since = Stamp(fresh.0.saturating_sub(1));
    }
    let fresh = fresh.max(state.since.next());
    let moved = |stamp: Stamp| if is_future(stamp) { fresh } else { stamp };
    for part in &mut state.parts {
        for lane in &mut part.lanes {
            lane.born = moved(lane.born);
            lane.last = moved(lane.last).max(lane.born);
        }
        for field in part.entries.iter_mut().filter_map(|it| it.field.as_mut()) {
            field.stamp = moved(field.stamp);
        }
    }
    state.to_record().unwrap_or(record)
}

/// Prepares a merged record for another ring, whose put or remove of the key has the timestamp
/// `ended`, or 0. Neither that nor a removal in the record's own ring then ends any change.
pub fn imported(record: Record, ended: Stamp) -> Record {
    let Some(mut state) = Merged::of(&record) else {
        return record;
    };
    state.since = ended;
    for lane in state.parts.iter_mut().flat_map(|part| &mut part.lanes) {
        lane.born = lane.born.max(ended.next());
        lane.last = lane.last.max(lane.born);
    }
    state.to_record().unwrap_or(record)
}
