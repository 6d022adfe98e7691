//! Rebuilds the log and the keys from their stored rows.

use std::collections::VecDeque;

use bytes::Bytes;

use roundel_base::item::{Key, Value};
use roundel_base::strong::Command;
use roundel_base::strong::request::Revision;

use super::segment::Segment;
use super::{DAMAGE_ROW, HEADER_ROW, KEY_PREFIX, LogHeader, SEGMENT_PREFIX, Storage};
use crate::consensus::state::{Damaged, State};
use crate::consensus::{DurableState, Log};

/// Collects the rows page by page.
#[derive(Debug, Default)]
pub(super) struct RowReader {
    header: Option<LogHeader>,
    /// Each with its first index.
    segments: VecDeque<(u64, Segment)>,
    keys: Vec<(Bytes, Bytes)>,
    has_damage_flag: bool,
    last_row: Option<Bytes>,
}

impl RowReader {
    /// Returns the name of the row that the next page follows.
    pub(super) fn last_row(&self) -> Option<Bytes> {
        self.last_row.clone()
    }

    /// # Errors
    /// [`Damaged`] if a row is unknown or cannot be decoded.
    pub(super) fn add_rows(&mut self, rows: Vec<(Bytes, Bytes)>) -> Result<(), Damaged> {
        self.last_row = rows.last().map(|(name, _)| name.clone());
        for (name, value) in rows {
            match name.first() {
                Some(&HEADER_ROW) => {
                    self.header = postcard::from_bytes(&value).map_err(|_| Damaged)?;
                }
                Some(&SEGMENT_PREFIX) => {
                    let first = name[1..].try_into().map_err(|_| Damaged)?;
                    let segment = postcard::from_bytes(&value).map_err(|_| Damaged)?;
                    self.segments
                        .push_back((u64::from_be_bytes(first), segment));
                }
                Some(&KEY_PREFIX) => self.keys.push((name.slice(1..), value)),
                Some(&DAMAGE_ROW) => self.has_damage_flag = true,
                _ => return Err(Damaged),
            }
        }
        Ok(())
    }

    /// Updates `storage`, and returns the log and the keys. A log with a gap ends before the gap.
    /// The log of a damaged store is not returned, but kept in `storage` for recovery.
    ///
    /// # Errors
    /// [`Damaged`] if the rows are inconsistent.
    pub(super) fn finish(
        self,
        storage: &mut Storage,
    ) -> Result<Option<(DurableState, State)>, Damaged> {
        let is_damaged = self.has_damage_flag || storage.is_damaged;
        storage.reset();
        let Some(header) = self.header else {
            return if is_damaged { Err(Damaged) } else { Ok(None) };
        };
        let start = header.start.end.place;
        let state = State::load(Revision::new(header.epoch, start), self.keys)?;
        let mut entries = Log::new(header.start.clone(), []);
        let mut segments = self.segments;
        while let Some((first, segment)) = segments.pop_front() {
            if !append_segment(&mut entries, first, segment)? {
                let later = segments.into_iter().map(|(first, _)| first);
                storage.orphans = [first].into_iter().chain(later).collect();
                break;
            }
            storage.segments.push_back(first);
        }
        storage.end = entries.end();
        let durable = DurableState {
            log: header.log_id,
            promised: header.promised,
            entries,
        };
        storage.header = Some(header);
        if is_damaged {
            storage.damaged_log = Some(Box::new((durable.entries, state)));
            return Ok(None);
        }
        Ok(Some((durable, state)))
    }
}

/// Replaces the log from index `first` on by the segment. Returns `false` if the segment does not
/// connect to the log.
fn append_segment(log: &mut Log, first: u64, segment: Segment) -> Result<bool, Damaged> {
    let previous = first.checked_sub(1).ok_or(Damaged)?;
    let (ballot, entries) = segment.decode()?;
    // The snapshot may already cover the first entries of the segment.
    let start = log.start().end.place;
    let compacted = start.saturating_sub(previous) as usize;
    let ballot = match compacted {
        0 => Some(ballot),
        _ => entries.get(compacted - 1).map(|entry| entry.ballot),
    };
    if ballot.is_none() || log.ballot(previous.max(start)) != ballot {
        return Ok(false);
    }
    log.cut(previous.max(start));
    for entry in entries.into_iter().skip(compacted) {
        log.push(entry);
    }
    Ok(true)
}

/// Returns the strong keys without a lease that the rows of a store hold, as of the end of its log.
/// Its last entries may not have been committed. Returns `None` if the rows are damaged.
pub fn stored_strong_keys(rows: Vec<(Bytes, Bytes)>) -> Option<(Revision, Vec<(Key, Value)>)> {
    let mut reader = RowReader::default();
    reader.add_rows(rows).ok()?;
    reader.has_damage_flag = false;
    let epoch = reader.header.as_ref()?.epoch;
    let (DurableState { entries, .. }, mut state) =
        reader.finish(&mut Storage::default()).ok()??;
    for index in entries.start().end.place + 1..=entries.end().place {
        let revision = Revision::new(epoch, index);
        match &entries.entry(index)?.command {
            Command::Act(bytes) => drop(state.apply(revision, bytes).ok()?),
            Command::Begin | Command::Voters(_) => state.skip_entry(revision),
        }
    }
    let items = state.unleased_items().filter(|(key, ..)| !key.is_own());
    let items = items.map(|(key, value, _)| (key.clone(), value.clone()));
    Some((state.revision(), items.collect()))
}
