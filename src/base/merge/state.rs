//! The state of a merged value, and its join.
//!
//! Each actor numbers its changes. A [`Lane`] records that a range of those numbers has been seen,
//! with the sums that they counted. An [`Entry`] is an element or field under the number that wrote
//! it. This is an observed-remove set with its causal context in ranges (Almeida, Shoker and
//! Baquero 2018), so a removal leaves no marker to collect.
//!
//! The join keeps the lanes that no other lane of their actor spans. It drops an entry if the other
//! state lacks it although it has seen its number.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::{Actor, Kind, MergeError, NAME_BYTES_MAX, NUMBER_MAX};
use crate::version::Stamp;

/// The state of a merged value. Its stored form is the postcard encoding of these types.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Merged {
    /// The timestamp of the latest put or remove of the key that this state has seen, or zero.
    /// Every lane is born after it.
    pub since: Stamp,
    /// The changes of each actor, sorted by type and actor.
    pub parts: Vec<Part>,
}

/// The changes of one actor.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Part {
    /// The type of value that the actor changed.
    pub kind: Kind,
    /// The writer.
    pub actor: Actor,
    /// At least one lane, in ascending order. None spans another.
    pub lanes: Vec<Lane>,
    /// The actor's elements or fields that were not removed, sorted by number. A lane spans each.
    pub entries: Vec<Entry>,
}

/// A range of one actor's changes.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Lane {
    /// The first change number.
    pub from: u64,
    /// The last change number, inclusive.
    pub to: u64,
    /// The sum of the positive counts.
    pub plus: u64,
    /// The sum of the magnitudes of the negative counts.
    pub minus: u64,
    /// When the value that these changes belong to was created. A put or remove of the key at this
    /// time or later ends the lane.
    pub born: Stamp,
    /// The time of the last change; not before `born`.
    pub last: Stamp,
}

/// An element of a set, or a field of a map.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Entry {
    /// The number of the change that wrote it.
    pub number: u64,
    /// The element, or the name of the field.
    pub name: String,
    /// The content of a field; `None` for an element.
    pub field: Option<Field>,
}

/// The content of a field. Of concurrent writes, the greatest is shown.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Field {
    /// The time of the write.
    pub stamp: Stamp,
    /// Valid JSON text, exactly as it was received.
    pub json: Bytes,
}

impl Merged {
    /// Returns the type that is shown, or `None` if there is no lane.
    pub fn kind(&self) -> Option<Kind> {
        self.parts.last().map(|part| part.kind)
    }

    /// Returns the parts of the type that is shown.
    pub fn shown_parts(&self) -> &[Part] {
        let kind = self.kind();
        &self.parts[self.parts.partition_point(|part| Some(part.kind) < kind)..]
    }

    /// Returns the lanes of all parts.
    pub fn lanes(&self) -> impl Iterator<Item = &Lane> {
        self.parts.iter().flat_map(|part| &part.lanes)
    }

    /// Returns the sum of all counts.
    pub fn total(&self) -> i128 {
        let net = |lane: &Lane| i128::from(lane.plus) - i128::from(lane.minus);
        self.lanes().map(net).sum()
    }

    /// Returns the least state that includes both. Commutative, associative and idempotent.
    pub fn join(mut self, mut other: Merged) -> Merged {
        self.end_until(other.since);
        other.end_until(self.since);
        let mut parts = Vec::with_capacity(self.parts.len().max(other.parts.len()));
        let mut others = other.parts.into_iter().peekable();
        for mut part in self.parts {
            while let Some(earlier) = others.next_if(|other| other.id() < part.id()) {
                parts.push(earlier);
            }
            if let Some(same) = others.next_if(|other| other.id() == part.id()) {
                part.join(same);
            }
            parts.push(part);
        }
        parts.extend(others);
        Merged { parts, ..self }
    }

    /// Applies a put or remove of the key with this timestamp.
    pub(super) fn end_until(&mut self, since: Stamp) {
        if since <= self.since {
            return;
        }
        self.since = since;
        for Part { lanes, entries, .. } in &mut self.parts {
            lanes.retain(|lane| lane.born > since);
            entries.retain(|entry| spans(lanes, entry.number));
        }
        self.parts.retain(|part| !part.lanes.is_empty());
    }

    /// Returns the value as JSON: a number, a sorted array, or an object with sorted members.
    pub fn to_json(&self) -> Bytes {
        let (open, close) = match self.kind() {
            Some(Kind::Counter) | None => return self.total().to_string().into(),
            Some(Kind::Set) => (b'[', b']'),
            Some(Kind::Map) => (b'{', b'}'),
        };
        let parts = self.shown_parts().iter();
        let mut entries: Vec<&Entry> = parts.flat_map(|part| &part.entries).collect();
        entries.sort_unstable_by(|a, b| (&a.name, &b.field).cmp(&(&b.name, &a.field)));
        entries.dedup_by(|a, b| a.name == b.name);
        let mut json = vec![open];
        for entry in entries {
            if json.len() > 1 {
                json.push(b',');
            }
            serde_json::to_writer(&mut json, &entry.name).expect("a vector accepts any text");
            if let Some(field) = &entry.field {
                json.push(b':');
                json.extend_from_slice(&field.json);
            }
        }
        json.push(close);
        json.into()
    }

    /// Sorts a state that was built from outside data, and checks its invariants. An actor may
    /// have several parts; they are concatenated.
    ///
    /// # Errors
    /// [`MergeError::InvalidDelta`] or [`MergeError::NameLength`], for the first broken rule.
    pub fn validated(mut self) -> Result<Merged, MergeError> {
        self.parts.sort_unstable_by_key(Part::id);
        self.parts.dedup_by(|later, first| {
            let is_same = later.id() == first.id();
            if is_same {
                first.lanes.append(&mut later.lanes);
                first.entries.append(&mut later.entries);
            }
            is_same
        });
        for part in &mut self.parts {
            part.lanes.sort_unstable();
            part.entries.sort_unstable();
            part.check(self.since)?;
        }
        Ok(self)
    }

    /// Returns whether two lanes of an actor share a number, whose count would be added twice.
    pub(super) fn has_overlap(&self) -> bool {
        self.parts.iter().any(Part::has_overlap)
    }
}

impl Part {
    pub(super) fn id(&self) -> (Kind, Actor) {
        (self.kind, self.actor)
    }

    fn join(&mut self, other: Part) {
        let survives = |entry: &Entry, against: &Part| match against.entry(entry.number) {
            Some(theirs) => entry >= theirs,
            None => !spans(&against.lanes, entry.number),
        };
        let theirs = other.entries.iter().filter(|entry| survives(entry, self));
        let theirs = theirs.filter(|entry| self.entry(entry.number) != Some(entry));
        let theirs: Vec<Entry> = theirs.cloned().collect();
        self.entries.retain(|entry| survives(entry, &other));
        self.entries.extend(theirs);
        self.entries.sort_unstable();

        self.lanes.extend(other.lanes);
        self.lanes.sort_unstable();
        // Of the lanes that begin at one number, the last spans the others.
        self.lanes.reverse();
        self.lanes.dedup_by_key(|lane| lane.from);
        self.lanes.reverse();
        self.lanes.dedup_by(|later, kept| later.to <= kept.to);
    }

    fn entry(&self, number: u64) -> Option<&Entry> {
        let at = self.entries.binary_search_by_key(&number, |it| it.number);
        self.entries.get(at.ok()?)
    }

    fn has_overlap(&self) -> bool {
        self.lanes.windows(2).any(|pair| pair[0].to >= pair[1].from)
    }

    fn check(&self, since: Stamp) -> Result<(), MergeError> {
        let require = |holds: bool, rule| holds.then_some(()).ok_or(MergeError::InvalidDelta(rule));
        require(!self.lanes.is_empty(), "every actor needs a lane")?;
        for lane in &self.lanes {
            let is_range = lane.from <= lane.to && lane.to <= NUMBER_MAX;
            require(is_range, "a lane needs from <= to < 2^63")?;
            let is_ordered = since < lane.born && lane.born <= lane.last;
            require(is_ordered, "a lane needs since < born <= last")?;
            let may_count = self.kind == Kind::Counter || (lane.plus, lane.minus) == (0, 0);
            require(may_count, "only the lanes of a counter have plus and minus")?;
        }
        require(
            !self.has_overlap(),
            "the lanes of one actor must not overlap",
        )?;
        let is_repeated = |pair: &[Entry]| pair[0].number == pair[1].number;
        let is_unique = !self.entries.windows(2).any(is_repeated);
        require(is_unique, "the entries of one actor need different numbers")?;
        for entry in &self.entries {
            require(self.kind != Kind::Counter, "a counter has no entries")?;
            let fits = entry.field.is_some() == (self.kind == Kind::Map);
            require(
                fits,
                "the entries of a map need a value, and those of a set have none",
            )?;
            let is_seen = spans(&self.lanes, entry.number);
            require(
                is_seen,
                "the number of an entry must be in a lane of its actor",
            )?;
            check_name(&entry.name)?;
        }
        Ok(())
    }
}

/// Returns whether one of an actor's sorted lanes includes a change number.
fn spans(lanes: &[Lane], number: u64) -> bool {
    let first = lanes.get(lanes.partition_point(|lane| lane.to < number));
    first.is_some_and(|lane| lane.from <= number)
}

/// Checks the length of an element or a field name.
pub(super) fn check_name(name: &str) -> Result<(), MergeError> {
    match name.len() {
        1..=NAME_BYTES_MAX => Ok(()),
        got => Err(MergeError::NameLength(got)),
    }
}
