//! The history of one key: the clients' operations, their replies, and what the stores were sent.
//!
//! Each write has a *slot*, and leaves a mark from which any later value shows whether it includes
//! that write. A count adds or subtracts 3^slot, so that a count that is applied twice cannot pass
//! for another. An add also adds the element `m<slot>`, and a write of a field also sets the field
//! `m<slot>`. No client removes these marks.

use std::collections::BTreeMap;

use bytes::Bytes;
use roundel_base::call::{Call, CallError, Consistency, Coverage, Reply, WriteOutcome};
use roundel_base::item::{Key, Record, Value};
use roundel_base::member::ClusterId;
use roundel_base::merge::{self, Kind, MergeError, Merged, Mutation, Summary};
use roundel_base::version::{Stamp, Version};
use serde_json::json;

/// The most writes of one key. The sum of their counts stays below 2^53.
pub const SLOTS: usize = 34;
/// The elements and fields that clients write and remove.
pub const NAMES: [&str; 2] = ["a", "b"];

/// A set of slots.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Slots(u64);

impl Slots {
    pub fn has(self, slot: usize) -> bool {
        self.0 >> slot & 1 == 1
    }

    pub fn iter(self) -> impl Iterator<Item = usize> {
        (0..SLOTS).filter(move |slot| self.has(*slot))
    }

    fn insert(&mut self, slot: usize) {
        self.0 |= 1 << slot;
    }
}

/// The request of a client. A `usize` is an index into [`NAMES`].
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Action {
    /// Counts, adds an element or sets a field.
    Write(usize),
    /// Removes an element or a field.
    Discard(usize),
    /// Puts a new merged value.
    Replace,
    /// Puts a plain value.
    Put,
    Remove,
    Get,
}

impl Action {
    /// Whether the action replaces the whole value.
    pub fn is_reset(self) -> bool {
        matches!(self, Action::Replace | Action::Put | Action::Remove)
    }

    fn has_mark(self) -> bool {
        matches!(self, Action::Write(_) | Action::Replace | Action::Put)
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    Pending,
    Acknowledged,
    /// The call failed, and promised that nothing was written.
    Refused,
    Unknown,
}

/// A decoded value.
#[derive(Clone, Debug, Default)]
pub struct Content {
    /// `None` for a plain value, and for no value.
    pub kind: Option<Kind>,
    /// The writes that the value includes.
    pub slots: Slots,
    /// The [`NAMES`] that are present. A field has the slot of the write that is shown.
    pub names: BTreeMap<usize, Option<usize>>,
}

/// One call of a client. Its start and end are positions in the order of all starts and ends.
#[derive(Clone, Debug)]
pub struct Operation {
    pub action: Action,
    pub kind: Kind,
    pub consistency: Consistency,
    pub node: usize,
    /// The board's ring, if it was the same at the start and at the end.
    pub cluster: Option<ClusterId>,
    pub slot: Option<usize>,
    pub started: u64,
    pub ended: u64,
    pub status: Status,
    /// A quorum of replicas took part, and none was offline.
    pub is_strict: bool,
    /// The board knew that a replica was offline.
    pub is_degraded: bool,
    /// The number of SD cards that had the result when it was acknowledged.
    pub cards: usize,
    /// For an acknowledged put or remove: the values that were born until then have ended.
    pub ends_until: Option<Stamp>,
    /// The earliest and the latest `born` under which the write was sent to a store.
    pub born: Option<(Stamp, Stamp)>,
    /// The value in the reply.
    pub saw: Option<Content>,
}

impl Operation {
    pub fn new(action: Action, kind: Kind, consistency: Consistency, node: usize) -> Self {
        Operation {
            action,
            kind,
            consistency,
            node,
            cluster: None,
            slot: None,
            started: 0,
            ended: u64::MAX,
            status: Status::Pending,
            is_strict: false,
            is_degraded: false,
            cards: 0,
            ends_until: None,
            born: None,
            saw: None,
        }
    }

    fn acknowledge(&mut self, coverage: Coverage) {
        let is_quorum = self.consistency != Consistency::One && self.cluster.is_some();
        self.status = Status::Acknowledged;
        self.is_strict = is_quorum && !coverage.degraded && coverage.hinted == 0;
        self.is_degraded = coverage.degraded;
        self.cards = coverage.acks + coverage.hinted;
    }
}

/// Everything that has happened to one key.
#[derive(Debug)]
pub struct KeyHistory {
    pub key: Key,
    /// The type that clients write. With `None`, each board writes a type of its own.
    pub kind: Option<Kind>,
    /// Whether clients also put and remove the key.
    pub has_resets: bool,
    pub operations: Vec<Operation>,
    /// The index of each slot's operation.
    pub slots: Vec<usize>,
    /// The latest timestamp of a put or remove that was sent to a store.
    pub reset_max: Stamp,
    /// The timestamps of the plain values and tombstones that a board has dropped.
    pub dropped: Vec<Stamp>,
}

impl KeyHistory {
    pub fn new(key: Key, kind: Option<Kind>, has_resets: bool) -> Self {
        KeyHistory {
            key,
            kind,
            has_resets,
            operations: Vec::new(),
            slots: Vec::new(),
            reset_max: Stamp(0),
            dropped: Vec::new(),
        }
    }

    /// Records a new operation, and returns its call.
    pub fn begin(&mut self, mut operation: Operation) -> Call {
        let slot = self.slots.len();
        if operation.action.has_mark() {
            assert!(slot < SLOTS, "the key has a free slot");
            operation.slot = Some(slot);
            self.slots.push(self.operations.len());
        }
        let call = call_of(self.key.clone(), &operation, slot);
        self.operations.push(operation);
        call
    }

    /// Records the reply to an operation.
    pub fn complete(&mut self, index: usize, result: &Result<Reply, CallError>) {
        let saw = match result {
            Ok(Reply::Value { value, version, .. }) => Some(self.decode(Some(value), version)),
            Ok(Reply::Mutated { value, version, .. }) => Some(self.decode(value.as_ref(), version)),
            Err(CallError::NotFound) => Some(Content::default()),
            _ => None,
        };
        let is_put = |it: &Operation| it.action == Action::Put;
        let may_have_other_type = self.kind.is_none() || self.operations.iter().any(is_put);
        let operation = &mut self.operations[index];
        operation.saw = saw;
        match result {
            Ok(Reply::Value { coverage, .. }) => operation.acknowledge(*coverage),
            Err(CallError::NotFound) => operation.acknowledge(Coverage::default()),
            Ok(Reply::Mutated {
                version, coverage, ..
            }) => {
                operation.acknowledge(*coverage);
                let new = Summary::of(version).filter(|_| operation.action == Action::Replace);
                operation.ends_until = new.map(|it| Stamp(it.born.0 - 1));
            }
            // An earlier attempt of this remove may have written a tombstone.
            Ok(Reply::Written { existed: false, .. }) if operation.action == Action::Remove => {
                operation.status = Status::Unknown;
            }
            Ok(Reply::Written {
                version, coverage, ..
            }) if operation.action.is_reset() => {
                operation.acknowledge(*coverage);
                operation.ends_until = Some(version.stamp);
            }
            Err(CallError::Unavailable { outcome, .. } | CallError::NotServed { outcome, .. }) => {
                operation.status = match outcome {
                    Some(WriteOutcome::Unknown) => Status::Unknown,
                    Some(WriteOutcome::NotWritten) | None => Status::Refused,
                };
            }
            Err(CallError::Merge(MergeError::WrongType { .. })) if may_have_other_type => {
                operation.status = Status::Refused;
            }
            other => panic!("no client should be told {other:?}: {operation:?}"),
        }
    }

    /// Records that a board was asked to store a record of this key.
    pub fn note_stored(&mut self, record: &Record) {
        let Some(state) = Merged::of(record) else {
            let stamp = record.version.stamp;
            self.reset_max = self.reset_max.max(stamp);
            let put = self.decode(record.value.as_ref(), &record.version);
            return self.note_born(put.slots, stamp);
        };
        self.reset_max = self.reset_max.max(state.since);
        for part in &state.parts {
            for lane in &part.lanes {
                let mut slots = self.counted(i128::from(lane.plus) - i128::from(lane.minus));
                let entries = part.entries.iter();
                let own = entries.filter(|entry| (lane.from..=lane.to).contains(&entry.number));
                own.filter_map(|entry| slot_of(&entry.name))
                    .for_each(|slot| slots.insert(slot));
                self.note_born(slots, lane.born);
            }
        }
    }

    fn note_born(&mut self, slots: Slots, born: Stamp) {
        for slot in slots.iter() {
            let range = &mut self.operations[self.slots[slot]].born;
            let (earliest, latest) = range.unwrap_or((born, born));
            *range = Some((earliest.min(born), latest.max(born)));
        }
    }

    /// Decodes a value as clients see it.
    pub fn decode(&self, value: Option<&Value>, version: &Version) -> Content {
        let Some(value) = value else {
            return Content::default();
        };
        let json: serde_json::Value = serde_json::from_slice(value.bytes()).expect("it is JSON");
        let mut content = Content {
            kind: merge::kind_of(version),
            ..Content::default()
        };
        let text = |json: &serde_json::Value| json.as_str().expect("it is a text").to_owned();
        let entries: Vec<(String, Option<usize>)> = match (content.kind, &json) {
            (None, _) => vec![(text(&json), None)],
            (Some(Kind::Counter), _) => {
                content.slots = self.counted(json.as_i64().expect("it is a number").into());
                Vec::new()
            }
            (Some(Kind::Set), serde_json::Value::Array(elements)) => {
                elements.iter().map(|it| (text(it), None)).collect()
            }
            (Some(Kind::Map), serde_json::Value::Object(fields)) => {
                let slot = |it: &serde_json::Value| it.as_u64().map(|slot| slot as usize);
                let fields = fields.iter();
                fields.map(|(name, it)| (name.clone(), slot(it))).collect()
            }
            (Some(kind), _) => panic!("{}: {json} is not a {kind:?}", self.key),
        };
        for (name, shown) in entries {
            match (slot_of(&name), NAMES.iter().position(|it| *it == name)) {
                (Some(slot), _) if slot < self.slots.len() => content.slots.insert(slot),
                (_, Some(name)) => drop(content.names.insert(name, shown)),
                _ => panic!("{}: nobody wrote {name}", self.key),
            }
        }
        content
    }

    /// Returns the counts that add up to `total`, and panics unless each is included at most once.
    fn counted(&self, total: i128) -> Slots {
        let (mut slots, mut rest) = (Slots::default(), total);
        for slot in 0..self.slots.len() {
            let sign = i128::from(count_of(slot).signum());
            match (rest * sign).rem_euclid(3) {
                0 => {}
                1 => {
                    slots.insert(slot);
                    rest -= sign;
                }
                _ => panic!("{}: {total} includes slot {slot} twice", self.key),
            }
            rest /= 3;
        }
        assert_eq!(rest, 0, "{}: nobody counted {total}", self.key);
        slots
    }
}

fn count_of(slot: usize) -> i64 {
    let sign = if slot % 3 == 2 { -1 } else { 1 };
    sign * 3_i64.pow(slot as u32)
}

fn slot_of(mark: &str) -> Option<usize> {
    mark.strip_prefix('m')?.parse().ok()
}

fn call_of(key: Key, operation: &Operation, slot: usize) -> Call {
    let (mark, consistency) = (format!("m{slot}"), operation.consistency);
    let bytes = |json: serde_json::Value| Bytes::from(json.to_string());
    let mutation = match (operation.action, operation.kind) {
        (Action::Get, _) => return Call::Get { key, consistency },
        (Action::Remove, _) => return Call::Remove { key, consistency },
        (Action::Put, _) => {
            return Call::Put {
                key,
                value: Value::Json(bytes(json!(mark))),
                consistency,
                ttl_s: None,
            };
        }
        (Action::Write(_), Kind::Counter) => Mutation::Count(count_of(slot)),
        (Action::Write(name), Kind::Set) => Mutation::AddElements(vec![NAMES[name].into(), mark]),
        (Action::Write(name), Kind::Map) => {
            let fields = [NAMES[name].into(), mark].map(|name| (name, bytes(json!(slot))));
            Mutation::SetFields(fields.into())
        }
        (Action::Discard(_), Kind::Counter) => unreachable!("a counter has no elements"),
        (Action::Discard(name), Kind::Set) => Mutation::RemoveElements(vec![NAMES[name].into()]),
        (Action::Discard(name), Kind::Map) => Mutation::RemoveFields(vec![NAMES[name].into()]),
        (Action::Replace, kind) => {
            let json = bytes(match kind {
                Kind::Counter => json!(count_of(slot)),
                Kind::Set => json!([mark]),
                Kind::Map => json!({ mark: slot }),
            });
            Mutation::Replace { kind, json }
        }
    };
    Call::Mutate {
        key,
        mutation,
        consistency,
    }
}
