//! Takes the blocks and records of the store in the directory `previous`, as the board directs
//! (`proto/board/integrity/takeover.rs`).

use std::collections::BTreeMap;
use std::fs;

use bytes::Bytes;

use super::{STEP_BLOCKS, Scrubber};
use crate::store::db::{Db, PREVIOUS, PREVIOUS_NEW};
use crate::store::{format, found, large, recover, shadow};
use roundel_base::integrity::{BOARD_FILE, META_INTEGRITY, ScrubStep, TakeoverStep};
use roundel_base::item::{Item, Key, Record};
use roundel_base::object::key::is_block;
use roundel_base::store::{Change, Loaded, META_ROSTER};
use roundel_base::sync::lock;
use roundel_base::{limit, merge};

impl Scrubber {
    pub(super) fn take_over(&self, db: &Db, step: TakeoverStep) -> fjall::Result<Loaded> {
        let (path, mut slot) = (self.path.join(PREVIOUS), lock(&self.shared.previous));
        let previous = match slot.take() {
            Some(previous) => previous,
            None => {
                found::restore_database(&path)?;
                let previous = shadow::open(&path, &path.join("db.shadow"), true)?;
                found::restore_blocks(&previous, &path)?;
                previous
            }
        };
        let (next, bytes) = match step {
            // The database is closed again, since this board may never join that ring.
            TakeoverStep::Identify => {
                let mut rows = Vec::from_iter(
                    fs::read(path.join(BOARD_FILE)).map(|it| (BOARD_FILE.into(), it.into())),
                );
                for name in [META_ROSTER, META_INTEGRITY] {
                    rows.extend(
                        previous
                            .meta(name)?
                            .map(|it| (name.into(), Bytes::copy_from_slice(&it))),
                    );
                }
                return Ok(Loaded::Rows { rows, more: false });
            }
            TakeoverStep::Blocks(after) => {
                (self.take_blocks(db, slot.insert(previous), &after)?, 0)
            }
            TakeoverStep::Records => (None, self.take_records(db, slot.insert(previous))?),
            TakeoverStep::Delete => {
                // Its valid blocks are items now, and its records are set aside or outdated.
                let rest = self.path.join(PREVIOUS_NEW);
                drop(previous);
                recover::remove(&rest)?;
                fs::rename(path, &rest)?;
                recover::remove(&rest)?;
                (None, 0)
            }
        };
        let next = next.map(|it| ScrubStep::Takeover(TakeoverStep::Blocks(it)));
        Ok(Loaded::Scrubbed { next, bytes })
    }

    /// Takes the next blocks, and returns the last.
    fn take_blocks(&self, db: &Db, previous: &Db, after: &Key) -> fjall::Result<Option<Key>> {
        let (mut last, mut changes) = (None, Vec::new());
        for (key, head) in previous.blocks_after(after).take(STEP_BLOCKS) {
            last = Some(key.clone());
            if db.items.contains_key(key.to_bytes())? {
                continue;
            } else if head.is_large {
                let file = large::path(&self.path.join(PREVIOUS), &key);
                changes.extend(self.link_block(key, &file)?);
            } else if let Some(Ok(record)) = previous
                .items
                .get(key.to_bytes())?
                .map(|it| format::decode(&it))
            {
                changes.push(Change::Merge(Item { key, record }));
            }
        }
        self.commit_moves(db, changes)?;
        Ok(last)
    }

    /// Sets aside the records that this store lacks, and returns their newest timestamp.
    fn take_records(&self, db: &Db, previous: &Db) -> fjall::Result<u64> {
        let aside = previous
            .metas
            .prefix(format::ASIDE_PREFIX)
            .map(|it| (format::ASIDE_PREFIX.len(), it));
        let (mut newest, mut pending, mut pending_bytes) = (0, BTreeMap::new(), 0);
        for (skipped, guard) in aside.chain(previous.items.iter().map(|it| (0, it))) {
            self.check_open()?;
            let (name, bytes) = guard.into_inner()?;
            let (key, record) = match (Key::from_bytes(&name[skipped..]), format::decode(&bytes)) {
                // Blocks sort last.
                (Some(key), _) if is_block(&key) => break,
                (Some(key), Ok(record)) => (key, record),
                _ => continue,
            };
            let live = db
                .items
                .get(key.to_bytes())?
                .and_then(|it| format::decode_head(&it).ok());
            if live.is_some_and(|it| merge::includes(&it.version, &record.version)) {
                continue;
            }
            newest = newest.max(record.version.stamp.0);
            pending_bytes += name.len() + bytes.len();
            let joined = merge::join(pending.get(&key).unwrap_or(&record), &record);
            pending.insert(key, joined);
            if pending_bytes >= limit::PAGE_BYTES_MAX {
                set_aside(db, std::mem::take(&mut pending))?;
                pending_bytes = 0;
            }
        }
        set_aside(db, pending)?;
        Ok(newest)
    }
}

fn set_aside(db: &Db, records: BTreeMap<Key, Record>) -> fjall::Result<()> {
    let mut batch = db.batch();
    for (key, record) in records {
        let name = format::aside_name(&key);
        let known = db.metas.get(&name)?.and_then(|it| format::decode(&it).ok());
        let joined = merge::join(known.as_ref().unwrap_or(&record), &record);
        batch.insert(&db.metas, name, format::encode(&joined));
    }
    db.wait_for_worker()?;
    batch.commit()
}
