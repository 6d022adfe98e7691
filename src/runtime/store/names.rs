//! The file `names`: a second copy of the records of files, outside the database.
//!
//! Blocks do not name their file, so a lost record would make intact content useless. The scrub
//! replaces the dump once a day if it has changed. Each record is one block in the format of a
//! `table`, with its own checksum.
//!
//! A log of all names would be more current, but would amount to a second storage engine.

use std::fs::{self, File};
use std::io::{self, BufWriter, Write};
use std::path::Path;

use xxhash_rust::xxh3::Xxh3;

use super::db::Db;
use super::entry::{PatchedFile, evict};
use super::space::Space;
use super::{format, large, manifest, table};
use roundel_base::item::{Item, Key};
use roundel_base::object::history;
use roundel_base::object::{extents_of, key};

const FILE: &str = "names";
/// The kinds of records in the dump, in the order of their keys.
const LETTERS: [&str; 4] = [history::RECORDS, key::OBJECTS, history::TRASH, history::LOG];

/// Replaces the dump, unless it is current and intact. It stops once `check` fails.
pub(super) fn dump(
    db: &Db,
    store: &Path,
    space: &mut Space,
    check: &dyn Fn() -> io::Result<()>,
) -> io::Result<()> {
    let each_block = |take: &mut dyn FnMut(&[u8]) -> io::Result<()>| {
        let records = |letter| db.items.prefix(key::before(letter).to_bytes());
        for guard in LETTERS.into_iter().flat_map(records) {
            check()?;
            let (name, record) = guard.into_inner().map_err(io::Error::other)?;
            take(&table::encode_block(&name, &record))?;
        }
        Ok::<(), io::Error>(())
    };
    let (mut checksum, mut bytes) = (Xxh3::new(), 0);
    each_block(&mut |block| {
        checksum.update(block);
        bytes += block.len() as u64;
        Ok(())
    })?;
    let (path, new) = (store.join(FILE), store.join("names.new"));
    evict(&path);
    let stored = File::open(&path).and_then(|mut it| manifest::checksum(&mut it));
    let needed_bytes = space.put_bytes_min().unwrap_or(0).saturating_add(bytes);
    if stored.ok() == Some(checksum.digest128()) || space.free_bytes() < Some(needed_bytes) {
        return Ok(());
    }
    let mut file = BufWriter::new(File::create(&new)?);
    each_block(&mut |block| file.write_all(block))?;
    file.into_inner()?.sync_all()?;
    // After damage, `restore` has taken what the database lacked from the old dump.
    fs::rename(new, path)
}

/// Passes the valid records of the dump to `take`.
pub(super) fn read(store: &Path, take: &mut dyn FnMut(Item) -> io::Result<()>) -> io::Result<()> {
    let Ok(file) = PatchedFile::open(&store.join(FILE)) else {
        return Ok(());
    };
    let read = table::read(file, &mut |entry| {
        let key = Key::from_bytes(entry.key)
            .filter(|it| key::object_name(it).is_some() || history::is_history_key(it));
        let record = entry.value.and_then(|it| format::decode(it).ok());
        key.zip(record)
            .map_or(Ok(()), |(key, record)| take(Item { key, record }))
    });
    read.map(drop)
}

/// Adds the records that a damaged database lacks. Its hash tree must be the stored one still.
///
/// A file that was removed since the dump comes back, unless its blocks are gone and nothing
/// suggests that its record was among the damage.
pub(super) fn restore(db: &Db, store: &Path) -> fjall::Result<()> {
    let (stored, scanned) = (db.tree()?, db.scan_tree());
    let high_water = db.meta(format::HIGH_WATER)?;
    let high_water = high_water.and_then(|it| format::decode_u64(&it));
    let restore = |item: Item| {
        let Item { key, record } = &item;
        let extents = record.value.as_ref().and_then(|it| extents_of(key, it));
        let first = extents.and_then(|it| Some(key::block(*it.first()?, 0)));
        let has_content = match &first {
            Some(it) => large::path(store, it).exists() || db.items.contains_key(it.to_bytes())?,
            None => true,
        };
        let is_suspect = stored.cell(key.cell()) != scanned.cell(key.cell())
            || Some(record.version.stamp.0) > high_water;
        match has_content || is_suspect {
            true => db.merge_unhashed(&item),
            false => Ok(()),
        }
    };
    Ok(read(store, &mut |item| {
        restore(item).map_err(io::Error::other)
    })?)
}
