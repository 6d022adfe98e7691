//! The reader thread, which serves loads: single items and pages, including tombstones.
//!
//! A record that cannot be decoded is counted and never served. Loading it alone is an error. A
//! page omits it, so that one bad record does not hide all later ones from repair.

use std::iter;
use std::ops::Bound;
use std::path::{Path, PathBuf};
use std::sync::{Arc, mpsc};
use std::time::Duration;

use bytes::Bytes;
use fjall::Keyspace;
use tokio::sync::mpsc::UnboundedSender;

use roundel_base::call::directed;
use roundel_base::item::{Item, Key, Record};
use roundel_base::limit;
use roundel_base::object::StoreUsage;
use roundel_base::object::key::is_block;
use roundel_base::store::{ItemFilter, Load, LoadId, Loaded, StoreError};
use roundel_base::sync::{lock, read_lock};

use super::block_writer::Job;
use super::format::FormatError;
use super::large::{self, ReadError};
use super::scrub::Scrubber;
use super::space::{FreeSpaceLevels, Space};
use super::{Shared, StoreReply, format, probe, salvage};

/// Replies to loads of single keys that are sent together, so that the driver wakes once for all.
const REPLIES_HELD_MAX: usize = 32;
/// After this long without a load, the thread returns the memory of the last pages.
const IDLE_TIME: Duration = Duration::from_secs(2);

/// The record filter of [`Load::Page`] and [`Load::Heads`].
struct Filter<'a> {
    /// The walk starts beyond this key.
    cursor: Option<&'a Key>,
    is_reverse: bool,
    prefix: &'a str,
    which: &'a ItemFilter,
}

impl Filter<'_> {
    /// Decides by the record's head, so that an unwanted value is not copied. An unreadable record
    /// matches; it is counted and omitted later.
    fn matches(&self, key: &Key, record: &[u8]) -> bool {
        matches!(
            self.which,
            ItemFilter::All | ItemFilter::Client | ItemFilter::Own
        ) || format::decode_head(record).map_or(true, |head| self.which.wants(key, head.tombstone))
    }
}

/// Serves loads until the handle is dropped.
pub(super) struct Reader {
    path: PathBuf,
    levels: FreeSpaceLevels,
    shared: Arc<Shared>,
    queue: mpsc::Receiver<(LoadId, Load)>,
    replies: UnboundedSender<StoreReply>,
}

impl Reader {
    pub fn new(
        path: &Path,
        levels: FreeSpaceLevels,
        shared: Arc<Shared>,
        queue: mpsc::Receiver<(LoadId, Load)>,
        replies: UnboundedSender<StoreReply>,
    ) -> Self {
        Reader {
            path: path.to_owned(),
            levels,
            shared,
            queue,
            replies,
        }
    }

    pub fn run(self) {
        self.shared.wait_for_opening();
        let mut replies = Vec::new();
        while let Some(first) = self.next_load() {
            for (id, load) in iter::once(first).chain(self.queue.try_iter()) {
                self.shared.loads_waiting.release(0);
                if let Load::Scrub(step) = load {
                    self.scrubber().start(id, step);
                    continue;
                }
                let is_quick = matches!(&load, Load::Item(key) | Load::Head(key) if !key.is_own());
                if !is_quick || replies.len() == REPLIES_HELD_MAX {
                    self.send(&mut replies);
                }
                replies.push(StoreReply::Loaded(id, self.serve(load)));
                if !is_quick {
                    self.send(&mut replies);
                }
            }
            self.send(&mut replies);
        }
    }

    fn next_load(&self) -> Option<(LoadId, Load)> {
        self.queue.recv_timeout(IDLE_TIME).ok().or_else(|| {
            crate::allocator::give_back_pages();
            self.queue.recv().ok()
        })
    }

    fn send(&self, replies: &mut Vec<StoreReply>) {
        for reply in replies.drain(..) {
            // The driver may have stopped first.
            let _ = self.replies.send(reply);
        }
    }

    fn scrubber(&self) -> Scrubber {
        Scrubber {
            path: self.path.clone(),
            levels: self.levels,
            shared: self.shared.clone(),
            replies: self.replies.clone(),
        }
    }

    // Long function: one arm for each kind of load.
    pub fn serve(&self, load: Load) -> Result<Loaded, StoreError> {
        if let Load::Probe(level) = load {
            let space = Space::new(self.path.clone(), self.levels);
            return Ok(Loaded::Disk(probe::disk_state(
                &self.shared,
                &self.path,
                space,
                level,
            )));
        }
        let db = read_lock(&self.shared.db);
        let Some(db) = db.as_ref() else {
            return Err(StoreError::Closed(self.shared.status().reason.clone()));
        };
        match load {
            Load::Item(key) if is_block(&key) => self.block(&db.items, &key).map(Loaded::Item),
            Load::Item(key) => {
                let record = self.item(&db.items, &key, format::decode);
                record.map(Loaded::Item)
            }
            Load::Head(key) => {
                let decode = |bytes: &[u8]| format::decode_in_part(bytes, 0);
                self.item(&db.items, &key, decode).map(Loaded::Head)
            }
            Load::Page {
                after: ref cursor,
                ref prefix,
                ref which,
                items_max,
                bytes_max,
            }
            | Load::ReversePage {
                before: ref cursor,
                ref prefix,
                ref which,
                items_max,
                bytes_max,
            } => {
                let wanted = Filter {
                    cursor: cursor.as_ref(),
                    is_reverse: matches!(load, Load::ReversePage { .. }),
                    prefix,
                    which,
                };
                self.page(&db.items, &wanted, items_max, bytes_max)
            }
            Load::Heads {
                after,
                prefix,
                which,
                items_max,
                whole_max,
            } => {
                let wanted = Filter {
                    cursor: after.as_ref(),
                    is_reverse: false,
                    prefix: &prefix,
                    which: &which,
                };
                self.heads(&db.items, &wanted, items_max, whole_max)
            }
            Load::Tree => Ok(Loaded::Tree {
                tree: self.shared.tree().clone(),
                tombstones: self.shared.status().tombstones,
            }),
            Load::Usage => {
                let [_, _, bytes, _] = lock(&self.shared.counts).totals();
                let room_bytes = Space::new(self.path.clone(), self.levels).block_room_bytes();
                Ok(Loaded::Usage(StoreUsage { bytes, room_bytes }))
            }
            Load::Rows { after, bytes_max } => self.rows(db.rows(), after, bytes_max),
            Load::Aside { after, items_max } => self.aside(&db.metas, after, items_max),
            Load::Probe(_) | Load::Scrub(_) => unreachable!("these need no database"),
        }
    }

    fn aside(
        &self,
        metas: &Keyspace,
        after: Option<Key>,
        items_max: usize,
    ) -> Result<Loaded, StoreError> {
        let after = after
            .as_ref()
            .map_or(format::ASIDE_PREFIX.to_vec(), format::aside_name);
        let range = (
            Bound::Excluded(&after[..]),
            Bound::Excluded(&format::ASIDE_END[..]),
        );
        let (mut items, mut bytes) = (Vec::<Item>::new(), 0);
        for guard in metas.range::<&[u8], _>(range) {
            let (name, record) = guard
                .into_inner()
                .map_err(|error| self.unreadable(&error))?;
            bytes += name.len() + record.len();
            let is_full = items.len() >= items_max || bytes > limit::PAGE_BYTES_MAX;
            if let next @ Some(_) = items.last().filter(|_| is_full).map(|it| it.key.clone()) {
                return Ok(Loaded::Page { items, next });
            }
            let key = Key::from_bytes(&name[format::ASIDE_PREFIX.len()..]);
            let item = key.zip(format::decode(&record).ok());
            items.extend(item.map(|(key, record)| Item { key, record }));
        }
        Ok(Loaded::Page { items, next: None })
    }

    /// Reads a block of a file. A damaged one is dropped, so that repair replaces it.
    fn block(&self, items: &Keyspace, key: &Key) -> Result<Option<Record>, StoreError> {
        let head = self.item(items, key, format::decode_head)?;
        let Some(version) = head.filter(|it| it.is_large).map(|it| it.version) else {
            return self.item(items, key, format::decode);
        };
        match large::read(&self.path, key) {
            Ok(record) => Ok(Some(Record { version, ..record })),
            // The block was dropped meanwhile.
            Err(_) if self.item(items, key, format::decode_head)?.is_none() => Ok(None),
            Err(error) => {
                self.shared.report_bad_block(key, &error);
                if matches!(error, ReadError::Damaged) {
                    self.shared.blocks.send(Job::Damaged(key.clone(), version));
                }
                Err(StoreError::Corrupt(error.to_string()))
            }
        }
    }

    /// Reads the record of a key and decodes it with `decode`.
    fn item<T>(
        &self,
        items: &Keyspace,
        key: &Key,
        decode: impl Fn(&[u8]) -> Result<T, FormatError>,
    ) -> Result<Option<T>, StoreError> {
        let generation = lock(&self.shared.cache).generation();
        let Some(bytes) = items
            .get(key.to_bytes())
            .map_err(|error| self.unreadable(&error))?
        else {
            return Ok(None);
        };
        match decode(&bytes) {
            Ok(wanted) => {
                lock(&self.shared.cache).fill(generation, key, &bytes);
                Ok(Some(wanted))
            }
            Err(error) => {
                self.shared.report_corrupt(key, &error);
                Err(StoreError::Corrupt(error.to_string()))
            }
        }
    }

    fn page(
        &self,
        items: &Keyspace,
        wanted: &Filter<'_>,
        items_max: usize,
        bytes_max: usize,
    ) -> Result<Loaded, StoreError> {
        let mut page: Vec<Item> = Vec::new();
        let mut bytes = 0;
        let next = self.walk(items, wanted, |key, record| {
            let record = format::decode(record)?;
            let item = Item {
                key: key.clone(),
                record,
            };
            bytes += item.bytes();
            let is_full = page.len() >= items_max || bytes > bytes_max;
            if is_full && !page.is_empty() {
                return Ok(false);
            }
            page.push(item);
            Ok(true)
        })?;
        Ok(Loaded::Page { items: page, next })
    }

    fn heads(
        &self,
        items: &Keyspace,
        wanted: &Filter<'_>,
        items_max: usize,
        whole_max: usize,
    ) -> Result<Loaded, StoreError> {
        let mut heads = Vec::new();
        let next = self.walk(items, wanted, |key, record| {
            if heads.len() >= items_max && !heads.is_empty() {
                return Ok(false);
            }
            let head = format::decode_in_part(record, whole_max)?;
            heads.push((key.clone(), head));
            Ok(true)
        })?;
        Ok(Loaded::Heads { heads, next })
    }

    /// Passes the matching records to `take` in order, until it returns false for a full page.
    /// Returns the key beyond which to continue, or `None` at the end.
    fn walk(
        &self,
        items: &Keyspace,
        wanted: &Filter<'_>,
        mut take: impl FnMut(&Key, &[u8]) -> Result<bool, FormatError>,
    ) -> Result<Option<Key>, StoreError> {
        let own: &[u8] = &[Key::OWN_MARK];
        let prefix = match wanted.which {
            ItemFilter::Own => [own, wanted.prefix.as_bytes()].concat(),
            _ => wanted.prefix.as_bytes().to_vec(),
        };
        // No text contains this byte, so the end follows every key with the prefix.
        let end = [&prefix, own].concat();
        let cursor = wanted.cursor.map(Key::to_bytes);
        let start = Bound::Included(&prefix[..]);
        let range = match (cursor.as_deref(), wanted.is_reverse) {
            (Some(before), true) if before <= &prefix[..] => return Ok(None),
            (before, true) => (start, Bound::Excluded(before.unwrap_or(&end).min(&end))),
            (Some(after), false) if after >= &prefix[..] => {
                (Bound::Excluded(after), Bound::Unbounded)
            }
            (_, false) => (start, Bound::Unbounded),
        };
        let (mut last, mut examined) = (None, 0);
        for guard in directed(items.range::<&[u8], _>(range), wanted.is_reverse) {
            let (name, record) = guard
                .into_inner()
                .map_err(|error| self.unreadable(&error))?;
            let is_past = *wanted.which == ItemFilter::Client && name.starts_with(own);
            if is_past || !name.starts_with(&prefix) {
                break;
            }
            examined += 1;
            let Some(key) = Key::from_bytes(&name) else {
                self.shared
                    .report_corrupt(&String::from_utf8_lossy(&name), &"not a valid key");
                continue;
            };
            if !wanted.matches(&key, &record) {
                if examined >= limit::PAGE_LOOKED_AT_MAX {
                    return Ok(Some(key));
                }
                continue;
            }
            match take(&key, &record) {
                Ok(true) => last = Some(key),
                Ok(false) => return Ok(last),
                Err(error) => self.shared.report_corrupt(&key, &error),
            }
        }
        Ok(None)
    }

    fn rows(
        &self,
        rows: Option<&Keyspace>,
        after: Option<Bytes>,
        bytes_max: usize,
    ) -> Result<Loaded, StoreError> {
        let from = after.map_or(Bound::Unbounded, Bound::Excluded);
        let mut page = Vec::new();
        let mut bytes = 0;
        let all = rows
            .into_iter()
            .flat_map(|rows| rows.range((from.clone(), Bound::Unbounded)));
        for row in all {
            let (name, value) = row.into_inner().map_err(|error| self.unreadable(&error))?;
            bytes += name.len() + value.len();
            if bytes > bytes_max && !page.is_empty() {
                let rows = page;
                return Ok(Loaded::Rows { rows, more: true });
            }
            page.push((
                Bytes::copy_from_slice(&name),
                Bytes::copy_from_slice(&value),
            ));
        }
        Ok(Loaded::Rows {
            rows: page,
            more: false,
        })
    }

    fn unreadable(&self, error: &fjall::Error) -> StoreError {
        self.shared.report_corrupt(&"a block", error);
        if let Some(restart) = salvage::request(&self.path, error) {
            // The driver may have stopped first.
            let _ = self.replies.send(StoreReply::Opened(Err(restart)));
        }
        StoreError::Corrupt(error.to_string())
    }
}
