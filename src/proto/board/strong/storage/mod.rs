//! Persistent state of the strong keys: a metadata record, and rows for the log and the snapshot.
//!
//! | Row | Content |
//! |---|---|
//! | `a` | the [`LogHeader`]: the vote, and the position of the snapshot |
//! | `e` + index | a [`Segment`] of the log that starts at that index |
//! | `k` + name | the snapshot: the keys as of the start of the log |
//! | `v` | the flag of a damaged store |
//!
//! A segment overrides earlier ones from its first index on, so truncating the log rewrites no
//! segment. A write that fails may or may not have reached the disk. Everything that has to be
//! consistent is therefore in rows, which can be read again.
//!
//! The log of a damaged store has no vote. It is kept until a leader replaces it, in case no board
//! has an intact one.

mod load;
mod reader;
mod segment;
#[cfg(test)]
mod tests;
mod voter;

use std::collections::VecDeque;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::store::{Batch, Change, META_VOTE, StoreId};
use roundel_base::strong::{Ballot, Entry, LogId, LogPosition, Snapshot};

pub(super) use self::load::Loader;
pub use self::reader::stored_strong_keys;
use self::segment::Segment;
pub(super) use self::voter::{AppliedRequest, Voter};
use crate::board::context::{Context, StorePurpose};
use crate::consensus::state::State;
use crate::consensus::{DurableState, Log, Write};

/// The first byte of the metadata record. Any other value comes from a newer release.
const LAYOUT_VERSION: u8 = 1;
const HEADER_ROW: u8 = b'a';
const SEGMENT_PREFIX: u8 = b'e';
const KEY_PREFIX: u8 = b'k';
const DAMAGE_ROW: u8 = b'v';

/// The stored state of a log apart from its entries, like Raft's hard state.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct LogHeader {
    pub(super) ring: ClusterId,
    pub(super) epoch: u16,
    log_id: LogId,
    /// The highest ballot that this log has voted for.
    promised: Ballot,
    /// The snapshot that the entries follow.
    start: Snapshot,
}

/// The record that every board stores, whether it has a log or not.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Metadata {
    /// The ring to which the other fields refer.
    pub(super) ring: Option<ClusterId>,
    /// The latest known epoch of its voter group, or 0 if none is known.
    pub(super) epoch: u16,
    /// The only board that this one has allowed to found the group.
    pub(super) grantee: Option<Id>,
    /// A group was founded. Only recovery may start another one.
    pub(super) is_founded: bool,
}

/// A newer release wrote the metadata, so nothing may be overwritten.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct NewerLayout;

/// Mirrors the layout on disk, and translates the writes of consensus into changes of rows.
#[derive(Debug, Default)]
pub(super) struct Storage {
    pub(super) meta: Metadata,
    /// `None` if no log is stored.
    pub(super) header: Option<LogHeader>,
    /// The position of the last stored entry.
    end: LogPosition,
    /// The first index of each stored segment, ascending.
    segments: VecDeque<u64>,
    /// The first indexes of segments after a gap in the log. The next batch deletes them.
    orphans: Vec<u64>,
    /// The store was damaged when it was opened.
    is_damaged: bool,
    /// The log and the keys that were loaded from a damaged store. Only recovery uses them.
    pub(super) damaged_log: Option<Box<(Log, State)>>,
}

impl Storage {
    /// Writes the metadata.
    pub(super) fn save_meta(&self, cx: &mut Context, purpose: StorePurpose) -> StoreId {
        store(cx, vec![self.meta_change()], purpose)
    }

    /// Records durably that the ring has a group in this epoch, so that no other one is founded.
    pub(super) fn record_group(&mut self, cx: &mut Context, epoch: u16) {
        let meta = &mut self.meta;
        if !meta.is_founded || meta.epoch < epoch && self.header.is_none() {
            (meta.is_founded, meta.epoch) = (true, epoch.max(meta.epoch));
            self.save_meta(cx, StorePurpose::StrongMeta);
        }
    }

    /// Makes the stored log that of another ring, so that it never votes again.
    pub(super) fn reassign_log(&mut self, cx: &mut Context, ring: ClusterId) {
        self.header.iter_mut().for_each(|it| it.ring = ring);
        store(cx, vec![self.header_change()], StorePurpose::StrongMeta);
    }

    /// Deletes the log and the keys, and writes the metadata.
    pub(super) fn clear(&mut self, cx: &mut Context) {
        self.reset();
        store(
            cx,
            vec![Change::ClearRows, self.meta_change()],
            StorePurpose::StrongMeta,
        );
    }

    /// Returns the changes that replace all rows by this log and these keys.
    pub(super) fn replace(&mut self, durable: &DurableState, state: &mut State) -> Vec<Change> {
        self.set_header(
            durable.log,
            durable.promised,
            durable.entries.start().clone(),
        );
        let start = durable.entries.start().end;
        let mut writer = RowWriter::default();
        self.restart_rows(start, state, &mut writer);
        let entries = durable.entries.after(start.place).into_iter().flatten();
        entries.for_each(|entry| self.append(entry.clone(), &mut writer));
        let mut changes = writer.finish();
        changes.extend([self.header_change(), self.meta_change()]);
        changes
    }

    /// Returns the changes for a batch of consensus. `state` has all committed entries applied.
    pub(super) fn write(&mut self, writes: Vec<Write>, state: &mut State) -> Vec<Change> {
        let mut writer = RowWriter::default();
        writer
            .changes
            .extend(self.orphans.drain(..).map(delete_segment));
        let mut changes_header = false;
        for write in writes {
            changes_header |= !matches!(write, Write::Cut(_) | Write::Entry(..));
            match write {
                Write::Vote(log_id, promised) => {
                    let start = self.header.take().map(|header| header.start);
                    self.set_header(log_id, promised, start.unwrap_or_default());
                }
                Write::Cut(end) => self.truncate(end, &mut writer),
                Write::Entry(index, entry) => {
                    assert_eq!(index, self.end.place + 1, "the log has no gap");
                    self.append(entry, &mut writer);
                }
                Write::Compact(start) => {
                    self.compact(start.end.place, &mut writer);
                    self.header.as_mut().expect("a log has a header").start = start;
                    let rows = state.take_rows().into_iter();
                    writer.changes.extend(rows.map(key_change));
                }
                Write::Begin(start, _) => {
                    self.restart_rows(start.end, state, &mut writer);
                    self.header.as_mut().expect("a log has a header").start = start;
                }
            }
        }
        let mut changes = writer.finish();
        if changes_header {
            changes.extend([self.header_change(), self.meta_change()]);
        }
        changes
    }

    fn from_meta(bytes: &[u8]) -> Result<Self, NewerLayout> {
        let meta = match bytes.split_first() {
            Some((&LAYOUT_VERSION, rest)) => postcard::from_bytes(rest).map_err(|_| NewerLayout)?,
            _ => return Err(NewerLayout),
        };
        Ok(Storage {
            meta,
            ..Storage::default()
        })
    }

    /// Returns the row that marks the log as damaged. The store has a flag of its own, but may
    /// clear that before the log is replaced.
    fn mark_damaged(&mut self) -> Change {
        self.is_damaged = true;
        Change::Row {
            name: Bytes::from_static(&[DAMAGE_ROW]),
            value: Some(Bytes::from_static(&[DAMAGE_ROW])),
        }
    }

    fn set_header(&mut self, log_id: LogId, promised: Ballot, start: Snapshot) {
        self.header = Some(LogHeader {
            ring: self.meta.ring.expect("a log belongs to a ring"),
            epoch: self.meta.epoch,
            log_id,
            promised,
            start,
        });
    }

    fn meta_change(&self) -> Change {
        let mut bytes = vec![LAYOUT_VERSION];
        bytes.extend(postcard::to_vec(&self.meta).expect("metadata can be serialized"));
        Change::Meta {
            name: META_VOTE,
            value: Some(bytes.into()),
        }
    }

    fn header_change(&self) -> Change {
        let bytes = postcard::to_vec(&self.header).expect("a header can be serialized");
        Change::Row {
            name: Bytes::from_static(&[HEADER_ROW]),
            value: Some(bytes.into()),
        }
    }

    /// Forgets everything but the metadata.
    fn reset(&mut self) {
        *self = Storage {
            meta: std::mem::take(&mut self.meta),
            ..Storage::default()
        };
    }

    /// Replaces all rows, and all earlier changes of this batch, by a snapshot at `start`.
    fn restart_rows(&mut self, start: LogPosition, state: &mut State, writer: &mut RowWriter) {
        (self.end, self.segments, self.orphans) = (start, VecDeque::new(), Vec::new());
        *writer = RowWriter::default();
        writer.changes.push(Change::ClearRows);
        // All keys are written, so none of them is dirty afterwards.
        state.take_rows();
        let rows = state.rows().into_iter();
        writer
            .changes
            .extend(rows.map(|(name, value)| key_change((name, Some(value)))));
    }

    fn append(&mut self, entry: Entry, writer: &mut RowWriter) {
        if writer.open.as_ref().is_some_and(|(_, it)| it.is_full()) {
            writer.close_segment();
        }
        let (_, segment) = writer.open.get_or_insert_with(|| {
            let first = self.end.place + 1;
            if self.segments.back() != Some(&first) {
                self.segments.push_back(first);
            }
            (first, Segment::after(self.end))
        });
        let ballot = entry.ballot;
        segment.push(self.end.ballot, entry);
        self.end = LogPosition {
            ballot,
            place: self.end.place + 1,
        };
    }

    /// Truncates the log after `end` by starting a new segment there, which may stay empty.
    fn truncate(&mut self, end: LogPosition, writer: &mut RowWriter) {
        writer.close_segment();
        let first = end.place + 1;
        let remaining = self.segments.partition_point(|it| *it < first);
        writer
            .changes
            .extend(self.segments.drain(remaining..).map(delete_segment));
        self.segments.push_back(first);
        writer.open = Some((first, Segment::after(end)));
        self.end = end;
    }

    /// Deletes the segments that end at or before `index`.
    fn compact(&mut self, index: u64, writer: &mut RowWriter) {
        writer.close_segment();
        while let Some(first) = self.segments.front().copied() {
            let next = self.segments.get(1).copied();
            if next.unwrap_or(self.end.place + 1) > index + 1 {
                break;
            }
            self.segments.pop_front();
            writer.changes.push(delete_segment(first));
        }
    }
}

/// Collects the changes of one batch.
#[derive(Debug, Default)]
struct RowWriter {
    changes: Vec<Change>,
    /// The segment that takes the next entry, with its first index.
    open: Option<(u64, Segment)>,
}

impl RowWriter {
    fn close_segment(&mut self) {
        if let Some((first, segment)) = self.open.take() {
            let value = postcard::to_vec(&segment).expect("a segment can be serialized");
            self.changes.push(Change::Row {
                name: segment_name(first),
                value: Some(value.into()),
            });
        }
    }

    fn finish(mut self) -> Vec<Change> {
        self.close_segment();
        self.changes
    }
}

/// Queues the changes as one atomic write.
pub(super) fn store(cx: &mut Context, changes: Vec<Change>, purpose: StorePurpose) -> StoreId {
    cx.store(Batch::new(changes), purpose)
}

/// Returns the name of a segment's row. The index is big-endian, so that the store returns the
/// segments in the order of the log.
fn segment_name(first: u64) -> Bytes {
    let mut name = vec![SEGMENT_PREFIX];
    name.extend(first.to_be_bytes());
    name.into()
}

fn delete_segment(first: u64) -> Change {
    Change::Row {
        name: segment_name(first),
        value: None,
    }
}

fn key_change((name, value): (Bytes, Option<Bytes>)) -> Change {
    let name = [&[KEY_PREFIX], &name[..]].concat().into();
    Change::Row { name, value }
}
