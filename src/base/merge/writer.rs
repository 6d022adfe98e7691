//! Applies a board's change to the record that it has read.
//!
//! A lane replaces every lane of its actor that it spans. A board may therefore span a range of
//! numbers only if its lane includes all acknowledged changes in that range. It has three choices:
//!
//! | The board knows | It |
//! |---|---|
//! | that the record has all its acknowledged changes | folds its lanes into one from zero |
//! | that its newest lane in the record is the last one it wrote | extends that lane |
//! | neither | opens a new lane |
//!
//! So no restart, stale replica or unknown outcome loses an acknowledged change, and lanes do not
//! accumulate while all replicas answer.
//!
//! One total for each board would be overwritten after a stale read, and one for each start would
//! grow without limit. After a start or a partition, a lane may exist only on a former replica. A
//! board then keeps up to four lanes, and folding needs a reply from the whole ring.

use std::collections::BTreeSet;

use bytes::Bytes;

use super::mutation::{Content, assigned};
use super::{
    BoardTag, COUNT_MAX, Entry, Field, JOINED_BYTES_MAX, Kind, Lane, MergeError, Merged, Mutation,
    Part, RECORD_BYTES_MAX, join, kind_of, shown,
};
use crate::item::{Record, Value};
use crate::version::Stamp;

/// A board that changes one key.
#[derive(Clone, Copy, Debug)]
pub struct Writer {
    /// The board, in its current ring.
    pub board: BoardTag,
    /// The last change number that the board has tried to write under the key, if it remembers.
    pub remembered: Option<u64>,
    /// The lowest change number to use. It is above all that the board has used and forgotten,
    /// because the record may lack the lanes that span those.
    pub number_min: u64,
    /// The record includes every acknowledged change that the board has made to the key.
    pub is_complete: bool,
}

/// The result of a [`Mutation`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Applied {
    /// The key's record after the change.
    pub record: Option<Record>,
    /// The value of that record as clients see it.
    pub value: Option<Value>,
    /// False if the change had no effect, such as the removal of a missing element.
    pub is_changed: bool,
}

impl Applied {
    fn new(record: Option<Record>, is_changed: bool) -> Self {
        let value = record.as_ref();
        let value = value.and_then(|it| Some(shown(it.value.clone()?, &it.version)));
        Applied {
            record,
            value,
            is_changed,
        }
    }

    fn of_state(state: &Merged) -> Self {
        Applied {
            record: state.to_record(),
            value: Some(Value::Json(state.to_json())),
            is_changed: true,
        }
    }

    /// Returns the size of the stored or the shown form, whichever is larger.
    pub fn bytes(&self) -> usize {
        let stored = self.record.as_ref().and_then(|it| it.value.as_ref());
        let forms = stored.into_iter().chain(&self.value);
        forms.map(|value| value.bytes().len()).max().unwrap_or(0)
    }
}

impl Writer {
    /// Applies a checked mutation to the key's record. `now` is a fresh timestamp, later than that
    /// of a record that is not merged.
    ///
    /// # Errors
    /// The key has another type, or the result would exceed a limit. The writer is unchanged.
    pub fn apply(
        &mut self,
        current: Option<&Record>,
        mutation: &Mutation,
        now: Stamp,
    ) -> Result<Applied, MergeError> {
        let mut writer = *self;
        let (applied, max) = match mutation {
            Mutation::Assign { value, stamp } => return Ok(assign(current, value.clone(), *stamp)),
            Mutation::RemoveElements(names) => return self.remove(current, Kind::Set, names, now),
            Mutation::RemoveFields(names) => return self.remove(current, Kind::Map, names, now),
            Mutation::Join(state) => (join_foreign(current, state.clone())?, JOINED_BYTES_MAX),
            Mutation::Replace { kind, json } => {
                let content = Content::parse(*kind, json)?;
                (writer.replace(*kind, content, now)?, JOINED_BYTES_MAX)
            }
            Mutation::Count(by) => (writer.count(current, *by, now)?, RECORD_BYTES_MAX),
            Mutation::AddElements(names) => {
                let entries = names.iter().map(|name| (name.clone(), None)).collect();
                let mut state = open(current, Kind::Set)?;
                writer.insert(&mut state, Kind::Set, entries, now);
                (Applied::of_state(&state), RECORD_BYTES_MAX)
            }
            Mutation::SetFields(fields) => {
                let entries = fields
                    .iter()
                    .cloned()
                    .map(|(name, json)| (name, Some(json)));
                let mut state = open(current, Kind::Map)?;
                writer.insert(&mut state, Kind::Map, entries.collect(), now);
                (Applied::of_state(&state), RECORD_BYTES_MAX)
            }
        };
        let got = applied.bytes();
        let grows = || got > Applied::new(current.cloned(), false).bytes();
        match mutation.kind() {
            Some(kind) if got > max && grows() => Err(MergeError::TooLarge { kind, got, max }),
            _ => {
                *self = writer;
                Ok(applied)
            }
        }
    }

    /// Returns how many lanes this board has in a record after its next change, unless they are
    /// folded.
    pub fn lanes_after_change(&self, record: &Record) -> usize {
        let state = Merged::of(record).unwrap_or_default();
        let own = state.kind().and_then(|kind| self.own_part(&state, kind));
        let lanes = own.map_or(&[][..], |at| &state.parts[at].lanes);
        let extends = lanes
            .last()
            .is_some_and(|it| Some(it.to) == self.remembered);
        lanes.len() + usize::from(!extends)
    }

    fn count(
        &mut self,
        current: Option<&Record>,
        by: i64,
        now: Stamp,
    ) -> Result<Applied, MergeError> {
        let mut state = open(current, Kind::Counter)?;
        let (before, after) = (state.total(), state.total() + i128::from(by));
        // Replicas that counted separately can be out of range together. They may count back.
        if after.abs() > before.abs().max(COUNT_MAX.into()) {
            return Err(MergeError::OutOfRange);
        }
        self.add_count(&mut state, by, now)?;
        Ok(Applied::of_state(&state))
    }

    fn add_count(&mut self, state: &mut Merged, by: i64, now: Stamp) -> Result<(), MergeError> {
        let (part, _) = self.advance(state, Kind::Counter, 1, now);
        let lane = part.lanes.last_mut().expect("the part was just advanced");
        let (plus, minus) = match by < 0 {
            true => (0, by.unsigned_abs()),
            false => (by.unsigned_abs(), 0),
        };
        *lane = with_sums(*lane, plus, minus).ok_or(MergeError::OutOfRange)?;
        Ok(())
    }

    fn replace(&mut self, kind: Kind, content: Content, now: Stamp) -> Result<Applied, MergeError> {
        let mut state = Merged {
            since: Stamp(now.0.saturating_sub(1)),
            parts: Vec::new(),
        };
        match content {
            Content::Count(total) => self.add_count(&mut state, total, now)?,
            Content::Entries(entries) => self.insert(&mut state, kind, entries, now),
        }
        Ok(Applied::of_state(&state))
    }

    /// Writes entries under new numbers, in place of the entries of their names.
    fn insert(
        &mut self,
        state: &mut Merged,
        kind: Kind,
        mut entries: Vec<(String, Option<Bytes>)>,
        now: Stamp,
    ) {
        let mut names = BTreeSet::new();
        entries.reverse();
        entries.retain(|(name, _)| names.insert(name.clone()));
        remove_entries(state, &|name| names.contains(name));
        let (part, first) = self.advance(state, kind, entries.len().max(1) as u64, now);
        for (number, (name, json)) in (first..=u64::MAX).zip(entries) {
            let field = json.map(|json| Field { stamp: now, json });
            part.entries.push(Entry {
                number,
                name,
                field,
            });
        }
    }

    fn remove(
        &mut self,
        current: Option<&Record>,
        kind: Kind,
        names: &[String],
        now: Stamp,
    ) -> Result<Applied, MergeError> {
        let mut state = open(current, kind)?;
        if !remove_entries(&mut state, &|name| names.iter().any(|it| it == name)) {
            return Ok(Applied::new(current.cloned(), false));
        }
        // The removal needs no number, but the record's version must show it as the latest change.
        self.advance(&mut state, kind, 1, now);
        Ok(Applied::of_state(&state))
    }

    /// Returns the position of this board's part of the most recently created value.
    fn own_part(&self, state: &Merged, kind: Kind) -> Option<usize> {
        let parts = state.parts.iter().enumerate();
        let own = parts.filter(|(_, part)| part.kind == kind && self.board.owns(&part.actor));
        let newest = own.max_by_key(|(_, part)| part.lanes.last().map(|lane| lane.born));
        newest.map(|(at, _)| at)
    }

    /// Takes `count` new change numbers. Returns this board's part, whose last lane ends with
    /// them, and the first number.
    fn advance<'a>(
        &mut self,
        state: &'a mut Merged,
        kind: Kind,
        count: u64,
        now: Stamp,
    ) -> (&'a mut Part, u64) {
        let born = state.lanes().map(|lane| lane.born).max().unwrap_or(now);
        let at = self.own_part(state, kind).unwrap_or_else(|| {
            let part = Part {
                kind,
                actor: self.board.actor(born),
                lanes: Vec::new(),
                entries: Vec::new(),
            };
            let at = state.parts.partition_point(|other| other.id() < part.id());
            state.parts.insert(at, part);
            at
        });
        let part = &mut state.parts[at];
        let newest = part.lanes.last().copied();
        let used = newest.map(|lane| lane.to).max(self.remembered);
        let next = used.map_or(0, |to| to.saturating_add(1));
        let first = next.max(self.number_min);
        let born = newest.map_or(born, |lane| lane.born);
        let mut lane = Lane {
            from: first,
            to: first.saturating_add(count - 1),
            plus: 0,
            minus: 0,
            born,
            last: now.max(born),
        };
        let add = |sum: Lane, lane: &Lane| with_sums(sum, lane.plus, lane.minus);
        let folded = part.lanes.iter().try_fold(Lane { from: 0, ..lane }, add);
        match (folded, newest) {
            (Some(folded), _) if self.is_complete => {
                lane = folded;
                part.lanes.clear();
            }
            (_, Some(newest)) if Some(newest.to) == self.remembered => {
                (lane.from, lane.plus, lane.minus) = (newest.from, newest.plus, newest.minus);
                part.lanes.pop();
            }
            _ => {}
        }
        part.lanes.push(lane);
        self.remembered = Some(lane.to);
        (part, first)
    }
}

/// Returns the state that a change of this type starts from.
fn open(current: Option<&Record>, wanted: Kind) -> Result<Merged, MergeError> {
    let Some(record) = current else {
        return Ok(Merged::default());
    };
    match kind_of(&record.version) {
        Some(kind) if kind == wanted => Merged::of(record).ok_or(MergeError::Unreadable),
        None if record.value.is_none() => Ok(Merged {
            since: record.version.stamp,
            parts: Vec::new(),
        }),
        found => Err(MergeError::WrongType { found, wanted }),
    }
}

/// Removes the shown entries with matching names. Returns whether there were any.
fn remove_entries(state: &mut Merged, matches: &dyn Fn(&str) -> bool) -> bool {
    let (kind, mut removed) = (state.kind(), false);
    for part in state.parts.iter_mut().filter(|it| Some(it.kind) == kind) {
        let before = part.entries.len();
        part.entries.retain(|entry| !matches(&entry.name));
        removed |= part.entries.len() < before;
    }
    removed
}

/// Adds to the sums of a lane. If one overflows, only their difference is kept.
fn with_sums(lane: Lane, plus: u64, minus: u64) -> Option<Lane> {
    let plus = u128::from(lane.plus) + u128::from(plus);
    let minus = u128::from(lane.minus) + u128::from(minus);
    let common = match plus.max(minus) > u128::from(u64::MAX) {
        true => plus.min(minus),
        false => 0,
    };
    Some(Lane {
        plus: (plus - common).try_into().ok()?,
        minus: (minus - common).try_into().ok()?,
        ..lane
    })
}

fn assign(current: Option<&Record>, value: Option<Value>, stamp: Stamp) -> Applied {
    let written = assigned(value, stamp);
    match current {
        // A peer returns our own write under its timestamp, but without its version.
        Some(stored) if stored.version.stamp == stamp && stored.value == written.value => {
            Applied::new(current.cloned(), false)
        }
        Some(stored) => {
            let joined = join(stored, &written);
            let is_changed = joined.version == written.version;
            Applied::new(Some(joined), is_changed)
        }
        None => Applied::new(Some(written), true),
    }
}

fn join_foreign(current: Option<&Record>, state: Merged) -> Result<Applied, MergeError> {
    let Some(delta) = state.validated()?.to_record() else {
        return Ok(Applied::new(current.cloned(), false));
    };
    let joined = current.map_or(delta.clone(), |stored| join(stored, &delta));
    let size = |record| Merged::of(record).map_or(0, |state| state.total().abs());
    if size(&joined) > current.map_or(0, size).max(COUNT_MAX.into()) {
        return Err(MergeError::OutOfRange);
    }
    let Some(stored) = current else {
        return Ok(Applied::new(Some(joined), true));
    };
    let overlaps = |record| Merged::of(record).is_some_and(|state| state.has_overlap());
    if overlaps(&joined) && !overlaps(stored) {
        return Err(MergeError::InvalidDelta(
            "a lane overlaps a stored lane of its actor without spanning it",
        ));
    }
    let is_changed = joined.version != stored.version;
    Ok(Applied::new(Some(joined), is_changed))
}
