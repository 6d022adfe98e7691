//! A verdict needs each board's own answer, and not a quorum's. For example, a block is lost only
//! if every board denies having it.
//!
//! This module reads the versions of a list of keys, each from chosen boards. It uses the reads of
//! replicas.

use std::collections::BTreeMap;
use std::time::Duration;

use super::Integrity;
use crate::board::context::{Context, DataLoad, LoadPurpose};
use roundel_base::id::Id;
use roundel_base::item::{Key, Record};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_base::version::Version;
use roundel_wire::peer::{Message, ReadResult};

/// Keys of one lookup.
pub(super) const KEYS_MAX: usize = 128;
/// A lookup ends after this time without an answer.
const SILENCE_MAX: Duration = Duration::from_secs(3);

/// One board's answer for one key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Answer {
    /// The board is offline, did not answer, or could not read its store.
    Unknown,
    Nothing,
    Has(Version),
    /// The board has a tombstone.
    Removed(Version),
}

impl Answer {
    pub(super) fn local(result: Result<Loaded, StoreError>) -> Self {
        match result {
            Ok(Loaded::Head(head)) => {
                head.map_or(Answer::Nothing, |it| Answer::of(&it.into_bare()))
            }
            _ => Answer::Unknown,
        }
    }

    fn of(record: &Record) -> Self {
        match record.value {
            Some(_) => Answer::Has(record.version),
            None => Answer::Removed(record.version),
        }
    }

    /// Returns the answer with the highest version.
    pub(super) fn newest(answers: &[(Id, Answer)]) -> Self {
        let newest = answers.iter().map(|it| it.1).max_by_key(|it| it.version());
        newest.unwrap_or(Answer::Unknown)
    }

    pub(super) fn version(self) -> Option<Version> {
        match self {
            Answer::Has(version) | Answer::Removed(version) => Some(version),
            Answer::Unknown | Answer::Nothing => None,
        }
    }
}

/// A lookup in progress.
#[derive(Debug, Default)]
pub(super) struct Lookup {
    /// For each key, in the order in which they were added: the boards and their answers.
    pub(super) answers: Vec<Vec<(Id, Answer)>>,
    /// The place in `answers` of each outstanding read.
    pending: BTreeMap<u64, (usize, usize)>,
    deadline: Time,
}

impl Lookup {
    /// Asks `boards` for the version of a key.
    pub(super) fn add(&mut self, cx: &mut Context, key: &Key, boards: &[Id]) {
        for (column, board) in boards.iter().enumerate() {
            let (operation, key) = (cx.out.next_id(), key.clone());
            if *board == cx.me {
                let purpose = LoadPurpose::Data(DataLoad::Version(operation));
                cx.load(Load::Head(key), purpose);
            } else if cx.is_online(board) {
                let read = Message::Read {
                    operation,
                    agreement: cx.agreement([&key]),
                    whole: false,
                    key,
                };
                cx.send(board, &read);
            } else {
                continue;
            }
            self.pending.insert(operation, (self.answers.len(), column));
        }
        let unknown = boards.iter().map(|id| (*id, Answer::Unknown));
        self.answers.push(unknown.collect());
        self.deadline = cx.now.time + SILENCE_MAX;
    }

    /// Returns the time at which the lookup ends, if it has outstanding reads.
    pub(super) fn due(&self) -> Option<Time> {
        (!self.pending.is_empty()).then_some(self.deadline)
    }

    pub(super) fn is_done(&self, now: Time) -> bool {
        self.due().is_none_or(|at| at <= now)
    }

    /// Records an answer. Returns whether it was the last outstanding one.
    fn record(&mut self, now: Time, from: Id, operation: u64, answer: Answer) -> bool {
        let place = self.pending.get(&operation).copied();
        let Some((row, column)) = place.filter(|(row, at)| self.answers[*row][*at].0 == from)
        else {
            return false;
        };
        self.answers[row][column].1 = answer;
        self.pending.remove(&operation);
        self.deadline = now + SILENCE_MAX;
        self.pending.is_empty()
    }
}

impl Integrity {
    /// Returns whether a read belongs to a lookup.
    pub(in crate::board) fn awaits_read(&self, operation: u64) -> bool {
        self.review.lookup.pending.contains_key(&operation)
            || self.shed.lookup.pending.contains_key(&operation)
            || self.audit.lookup.pending.contains_key(&operation)
    }

    pub(in crate::board) fn on_read_reply(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        result: ReadResult,
    ) {
        let answer = match result {
            ReadResult::Found(Some(it)) | ReadResult::Behind(Some(it)) => Answer::of(&it),
            ReadResult::Found(None) => Answer::Nothing,
            _ => Answer::Unknown,
        };
        self.on_version(cx, from, operation, answer);
    }

    pub(super) fn on_version(
        &mut self,
        cx: &mut Context,
        from: Id,
        operation: u64,
        answer: Answer,
    ) {
        let now = cx.now.time;
        if self.review.lookup.record(now, from, operation, answer)
            || self.shed.lookup.record(now, from, operation, answer)
            || self.audit.lookup.record(now, from, operation, answer)
        {
            self.advance(cx);
        }
    }
}
