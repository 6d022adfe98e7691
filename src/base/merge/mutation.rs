//! The changes that clients and foreign peers can make to a key, and their validation.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde_json::value::RawValue;

use super::state::check_name;
use super::{Actor, Entry, Field, Lane, Part};
use super::{COUNT_MAX, JOINED_BYTES_MAX, Kind, MergeError, Merged, NAMES_MAX, RECORD_BYTES_MAX};
use crate::id::Id;
use crate::item::{Record, Value};
use crate::version::{Stamp, Version};

/// A change of a key that is applied to its current record.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Mutation {
    /// Adds a number to a counter.
    Count(i64),
    /// Adds elements to a set.
    AddElements(Vec<String>),
    /// Removes elements from a set. A key without a value is not created.
    RemoveElements(Vec<String>),
    /// Sets fields of a map, each to valid JSON text. Of a repeated name, the last counts.
    SetFields(Vec<(String, Bytes)>),
    /// Removes fields from a map. A key without a value is not created.
    RemoveFields(Vec<String>),
    /// Replaces whatever the key holds by a new merged value, as when a backup is restored.
    Replace {
        /// The type of the new value.
        kind: Kind,
        /// Its content, in the form that a get returns.
        json: Bytes,
    },
    /// Joins a foreign peer's state, whole or in part. Its lanes and entries may be in any order.
    Join(Merged),
    /// A foreign peer's put or remove, which is applied if it is later than the stored value.
    Assign {
        /// The plain value, or `None` to remove the key.
        value: Option<Value>,
        /// The time of the write.
        stamp: Stamp,
    },
}

/// The content of a [`Mutation::Replace`].
pub(super) enum Content {
    Count(i64),
    /// Elements, or fields with their JSON text.
    Entries(Vec<(String, Option<Bytes>)>),
}

impl Mutation {
    /// Returns the type that the change applies to. `None` for an assignment or an empty state.
    pub fn kind(&self) -> Option<Kind> {
        match self {
            Mutation::Count(_) => Some(Kind::Counter),
            Mutation::AddElements(_) | Mutation::RemoveElements(_) => Some(Kind::Set),
            Mutation::SetFields(_) | Mutation::RemoveFields(_) => Some(Kind::Map),
            Mutation::Replace { kind, .. } => Some(*kind),
            Mutation::Join(state) => state.parts.iter().map(|part| part.kind).max(),
            Mutation::Assign { .. } => None,
        }
    }

    /// Returns the change that joins a copied value, in the form that a get returns, with whatever
    /// the key holds. All restores share one actor, so a repetition counts once. The fields that
    /// the key has already stay.
    ///
    /// # Errors
    /// If the JSON does not fit the type.
    pub fn restoring(kind: Kind, json: &[u8], now: Stamp) -> Result<Self, MergeError> {
        let (count, entries) = match Content::parse(kind, json)? {
            Content::Count(count) => (count, Vec::new()),
            Content::Entries(entries) => (0, entries),
        };
        let lane = Lane {
            from: 0,
            to: entries.len() as u64,
            plus: count.max(0).unsigned_abs(),
            minus: count.min(0).unsigned_abs(),
            born: now,
            last: now,
        };
        let entries = (1..).zip(entries).map(|(number, (name, json))| Entry {
            number,
            name,
            field: json.map(|json| Field {
                stamp: Stamp(1),
                json,
            }),
        });
        // The numbers of entries depend on the content, so other content needs another actor.
        let content = if kind == Kind::Counter { &[] } else { json };
        let part = Part {
            kind,
            actor: Actor::named(&format!("restore {}", Id::of(content))),
            lanes: vec![lane],
            entries: entries.collect(),
        };
        Ok(Mutation::Join(Merged {
            since: Stamp(0),
            parts: vec![part],
        }))
    }

    /// Returns the approximate size of the change in bytes.
    pub fn bytes(&self) -> usize {
        match self {
            Mutation::Count(_) => 0,
            Mutation::AddElements(names)
            | Mutation::RemoveElements(names)
            | Mutation::RemoveFields(names) => names.iter().map(String::len).sum(),
            Mutation::SetFields(fields) => fields.iter().map(|it| it.0.len() + it.1.len()).sum(),
            Mutation::Replace { json, .. } => json.len(),
            Mutation::Join(state) => {
                postcard::serialized_size(state).expect("vectors have known lengths")
            }
            Mutation::Assign { value, .. } => value.as_ref().map_or(0, |it| it.bytes().len()),
        }
    }

    /// Returns the latest timestamp that a foreign peer has supplied, if any.
    pub fn foreign_stamp(&self) -> Option<Stamp> {
        match self {
            Mutation::Join(state) => {
                let entries = state.parts.iter().flat_map(|part| &part.entries);
                let fields = entries.filter_map(|entry| Some(entry.field.as_ref()?.stamp));
                state.lanes().map(|lane| lane.last).chain(fields).max()
            }
            Mutation::Assign { stamp, .. } => Some(*stamp),
            _ => None,
        }
    }

    /// Checks all that does not depend on the key's current record or on the time.
    ///
    /// # Errors
    /// The first rule that the change breaks.
    pub fn check(&self) -> Result<(), MergeError> {
        let max = match self {
            Mutation::Count(by) if by.unsigned_abs() > 2 * COUNT_MAX.unsigned_abs() => {
                return Err(MergeError::OutOfRange);
            }
            Mutation::AddElements(_) | Mutation::SetFields(_) => RECORD_BYTES_MAX,
            _ => JOINED_BYTES_MAX,
        };
        match self {
            Mutation::AddElements(names)
            | Mutation::RemoveElements(names)
            | Mutation::RemoveFields(names) => check_names(&mut names.iter())?,
            Mutation::SetFields(fields) => check_names(&mut fields.iter().map(|it| &it.0))?,
            _ => {}
        }
        match (self.kind(), self.bytes()) {
            (Some(kind), got) if got > max => return Err(MergeError::TooLarge { kind, got, max }),
            _ => {}
        }
        match self {
            Mutation::Replace { kind, json } => Content::parse(*kind, json).map(drop),
            Mutation::Join(state) => state.clone().validated().map(drop),
            _ => Ok(()),
        }
    }
}

fn check_names(names: &mut dyn ExactSizeIterator<Item = &String>) -> Result<(), MergeError> {
    if !(1..=NAMES_MAX).contains(&names.len()) {
        return Err(MergeError::NameCount(names.len()));
    }
    for name in names {
        check_name(name)?;
    }
    Ok(())
}

impl Content {
    pub(super) fn parse(kind: Kind, json: &[u8]) -> Result<Content, MergeError> {
        let wrong = |_| MergeError::WrongShape(kind);
        let entries: Vec<(String, Option<Bytes>)> = match kind {
            Kind::Counter => {
                return serde_json::from_slice(json)
                    .map(Content::Count)
                    .map_err(wrong);
            }
            Kind::Set => {
                let elements: Vec<String> = serde_json::from_slice(json).map_err(wrong)?;
                elements.into_iter().map(|name| (name, None)).collect()
            }
            Kind::Map => {
                let fields: BTreeMap<String, Box<RawValue>> =
                    serde_json::from_slice(json).map_err(wrong)?;
                let text = |value: &RawValue| Some(Bytes::copy_from_slice(value.get().as_bytes()));
                fields
                    .into_iter()
                    .map(|(name, value)| (name, text(&value)))
                    .collect()
            }
        };
        entries.iter().try_for_each(|(name, _)| check_name(name))?;
        Ok(Content::Entries(entries))
    }
}

/// Returns the record of a [`Mutation::Assign`]. A hash of the value stands in for the writer, so
/// that all boards break a tie alike and a version still identifies its value.
pub(super) fn assigned(value: Option<Value>, stamp: Stamp) -> Record {
    let bytes = value.as_ref().map_or(&[][..], |value| value.bytes());
    let mut node = *Id::of(bytes).as_bytes();
    // The first byte also keeps the version from looking like that of a merged record.
    node[0] = match &value {
        None => 0,
        Some(Value::Json(_)) => 1,
        Some(Value::Binary(_)) => 2,
    };
    let node = Id::from_bytes(node);
    Record {
        version: Version { stamp, node },
        value,
    }
}
