//! The directory `kept`: the blocks that only records need which are set aside.
//!
//! Each is a file as in `large`, whatever its size. It is no item, so no other board learns of it.

use std::fs;
use std::path::PathBuf;

use fjall::Readable;

use super::{STEP_BLOCKS, Scrubber};
use crate::store::db::{Db, KEPT};
use crate::store::{format, large};
use roundel_base::item::{Item, Key};
use roundel_base::object::{Extent, extents_of, key};
use roundel_base::store::Change;

/// The records that refer to an extent.
#[derive(Clone, Copy, PartialEq, Eq)]
enum User {
    None,
    Aside,
    Live,
}

/// Returns the extents of a stored record.
fn extents(name: &[u8], record: &[u8]) -> Option<Vec<Extent>> {
    extents_of(
        &Key::from_bytes(name)?,
        &format::decode(record).ok()?.value?,
    )
}

impl Scrubber {
    fn kept_files(&self) -> impl Iterator<Item = (Key, PathBuf)> + use<> {
        let entries = fs::read_dir(self.path.join(KEPT))
            .into_iter()
            .flatten()
            .map_while(Result::ok);
        entries.filter_map(|it| Some((large::key_of(it.file_name().to_str()?)?, it.path())))
    }

    /// Lists, in order, the extents that are kept or that a record needs which is set aside.
    fn users(&self, db: &Db) -> fjall::Result<Vec<(Extent, User)>> {
        let (snapshot, mut all) = (db.snapshot(), Vec::new());
        for guard in snapshot.prefix(&db.metas, format::ASIDE_PREFIX) {
            let (name, record) = guard.into_inner()?;
            let used = extents(&name[format::ASIDE_PREFIX.len()..], &record).unwrap_or_default();
            all.extend(used.into_iter().map(|it| (it, User::Aside)));
        }
        all.extend(
            self.kept_files()
                .filter_map(|it| Some((key::extent_of(&it.0)?, User::None))),
        );
        all.sort_by_key(|it| it.0);
        all.dedup_by_key(|it| it.0);
        if all.is_empty() {
            return Ok(all);
        }
        // Blocks sort last.
        let records = vec![Key::OWN_MARK]..key::before(key::BLOCKS).to_bytes().to_vec();
        for guard in snapshot.range(&db.items, records) {
            self.check_open()?;
            let (name, record) = guard.into_inner()?;
            for extent in extents(&name, &record).unwrap_or_default() {
                if let Ok(at) = all.binary_search_by_key(&extent, |it| it.0) {
                    all[at].1 = User::Live;
                }
            }
        }
        Ok(all)
    }

    /// Executes `ScrubStep::KeptBlocks`.
    pub(super) fn sort_kept(&self, db: &Db, separates: bool) -> fjall::Result<u64> {
        let (users, mut changes, mut bytes) = (self.users(db)?, Vec::new(), 0);
        let user_of = |block: &Key| {
            let at = users.binary_search_by_key(&key::extent_of(block), |it| Some(it.0));
            at.map_or(User::Aside, |at| users[at].1)
        };
        let mut add = |change: Option<Change>| {
            changes.extend(change);
            match changes.len() < STEP_BLOCKS {
                true => self.check_open(),
                false => self.commit_moves(db, std::mem::take(&mut changes)),
            }
        };
        for (extent, _) in users.iter().filter(|it| separates && it.1 == User::Aside) {
            let blocks = db.blocks_after(&key::before(&format!("{}{extent}", key::BLOCKS)));
            for (block, head) in blocks.take_while(|it| key::extent_of(&it.0) == Some(*extent)) {
                add(self.keep(db, block, head)?)?;
            }
        }
        for (block, file) in self.kept_files().filter(|it| user_of(&it.0) == User::Live) {
            if !db.items.contains_key(block.to_bytes())? {
                add(self.link_block(block, &file)?)?;
            }
        }
        self.commit_moves(db, changes)?;
        for (block, file) in self.kept_files() {
            match user_of(&block) {
                // Its record was released, or it is an item again.
                User::None => fs::remove_file(file)?,
                User::Live if db.items.contains_key(block.to_bytes())? => fs::remove_file(file)?,
                _ => bytes += file.metadata()?.len(),
            }
        }
        Ok(bytes)
    }

    /// Puts a block into the directory, and returns the drop of its item. An item that another
    /// board has sent again stays until the ring frees it.
    fn keep(&self, db: &Db, key: Key, head: format::Head) -> fjall::Result<Option<Change>> {
        let (from, directory) = (large::path(&self.path, &key), self.path.join(KEPT));
        let to = directory.join(from.file_name().unwrap_or_default());
        let small = db
            .items
            .get(key.to_bytes())?
            .and_then(|it| format::decode(&it).ok());
        match small.and_then(|it| Some((it.value.clone()?, it))) {
            _ if large::read_file(&to, &key).is_ok() => return Ok(None),
            Some((value, record)) => {
                fs::create_dir_all(directory)?;
                large::write(
                    &to,
                    &Item {
                        key: key.clone(),
                        record,
                    },
                    value.bytes(),
                )?;
            }
            None if from.exists() => large::link(&from, &to)?,
            None => return Ok(None),
        }
        Ok(Some(Change::Drop {
            key,
            version: head.version,
        }))
    }
}
