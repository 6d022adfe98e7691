//! Rebuilds a database that does not open, from those of its files that are valid.
//!
//! The database keeps a list of tables for each keyspace (`manifest`). If that list or a table is
//! truncated, zeroed or missing, nothing opens, although the other tables and the journals are
//! intact. All of these are therefore added to a fresh database, which `salvage` then rewrites in
//! order:
//!
//! ```text
//! db.new/      the fresh database
//! db.old/      the database that did not open, while the fresh one replaces it
//! db.damaged/  the same afterwards; removed at the next clean start, or if space is short
//! ```
//!
//! The result may be a rollback, because a lost table may have held newer data, and it is marked as
//! such. A board with peers discards the data and is resynchronised by them; a lone board continues
//! with it. A power cut during the rebuild leaves the old or the new database.
//!
//! Source: lsm-tree 3.1, `src/version/{mod,persist}.rs`.

use std::fs;
use std::io::{self, Cursor, ErrorKind, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::db::{self, Db, OpenError};
use super::space::{FreeSpaceLevels, Kind, Space};
use super::{manifest, salvage};
use roundel_base::store::META_ROSTER;

/// The directory names of the keyspaces, which are always created in this order.
const KEYSPACES: [&str; 3] = ["1", "2", ROWS];
/// The directory of the rows keyspace, which may be missing.
const ROWS: &str = "3";
/// The version number of the table list written here. A new keyspace has `v0`.
const LIST_NUMBER: u64 = 1;
const LEVELS: usize = 7;
/// Maximum number of runs per level, here one table each. All levels together hold about 7 GB.
const RUNS_MAX: usize = 255;

/// Replaces the database below `path` with one that opens, and records `reason` as damage.
///
/// # Errors
/// [`OpenError`] from the storage. The old database is then still in place.
pub(super) fn rebuild(path: &Path, reason: &str) -> Result<(), OpenError> {
    let fail = |error| db::io_error(path, error);
    tracing::warn!(
        reason,
        "the store is damaged; rebuilding it from the readable data"
    );
    db::record_damage(path, reason).map_err(fail)?;
    let (live, new) = (path.join("db"), path.join("db.new"));
    create_empty(path, &new)?;
    let imported = import_files(&live, &new).map_err(fail);
    if imported.is_err() || !is_usable(path, &new) {
        create_empty(path, &new)?;
    }
    let (old, aside) = (path.join("db.old"), path.join("db.damaged"));
    salvage::remove(&old).map_err(fail)?;
    salvage::remove(&aside).map_err(fail)?;
    fs::rename(&live, &old).map_err(fail)?;
    fs::rename(&new, &live).map_err(fail)?;
    fs::rename(&old, &aside).map_err(fail)?;
    fs::File::open(path)
        .and_then(|it| it.sync_all())
        .map_err(fail)?;
    if Space::new(path.to_owned(), FreeSpaceLevels::default())
        .admit(Kind::Put)
        .is_err()
    {
        remove_damaged(path);
    }
    // The tables are not ordered yet, so request a salvage.
    let _ = salvage::request(path, &io::Error::other(reason.to_owned()).into());
    Ok(())
}

/// Removes the damaged database that was set aside.
pub(super) fn remove_damaged(path: &Path) {
    let _ = salvage::remove(&path.join("db.damaged"));
}

fn create_empty(path: &Path, new: &Path) -> Result<(), OpenError> {
    salvage::remove(new).map_err(|error| db::io_error(path, error))?;
    let db = Db::open_database(path, new)?;
    if path.join("db").join("keyspaces").join(ROWS).exists() {
        let made = db.make_rows().map(drop);
        made.map_err(|error| db::database_error(path, error))?;
    }
    Ok(())
}

/// Returns whether the database opens and, if it has items, also has its roster. A board with items
/// but no ring would resurrect keys that the ring has removed.
fn is_usable(path: &Path, database: &Path) -> bool {
    Db::open_database(path, database).is_ok_and(|db| {
        let roster = db.meta(META_ROSTER);
        roster.is_ok_and(|roster| roster.is_some()) || db.items.first_key_value().is_none()
    })
}

fn import_files(from: &Path, to: &Path) -> io::Result<()> {
    for name in KEYSPACES {
        let (from, to) = (
            from.join("keyspaces").join(name),
            to.join("keyspaces").join(name),
        );
        if !to.exists() {
            continue;
        }
        let mut tables = manifest::valid_tables(&from)?;
        // Newer ones first.
        tables.sort_by_key(|(_, number, _)| std::cmp::Reverse(*number));
        tables.truncate(LEVELS * RUNS_MAX);
        for (path, number, _) in &tables {
            link_or_copy(path, &to.join("tables").join(number.to_string()))?;
        }
        write_table_list(&to, &tables)?;
    }
    for path in journals(to)? {
        fs::remove_file(path)?;
    }
    for path in journals(from)? {
        // Journals are copied, not linked, because the database writes to them.
        fs::copy(&path, to.join(path.file_name().unwrap_or_default()))?;
    }
    Ok(())
}

/// Hard-links a file, or copies it if the file system has no hard links.
fn link_or_copy(from: &Path, to: &Path) -> io::Result<()> {
    fs::hard_link(from, to).or_else(|_| fs::copy(from, to).map(drop))
}

fn journals(database: &Path) -> io::Result<Vec<PathBuf>> {
    let entries = match fs::read_dir(database) {
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        entries => entries?,
    };
    let paths = entries.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.retain(|path| path.extension().is_some_and(|it| it == "jnl"));
    Ok(paths)
}

/// Writes the list of a keyspace's tables, and the `current` file that names it.
fn write_table_list(keyspace: &Path, tables: &[(PathBuf, u64, u128)]) -> io::Result<()> {
    let mut levels = vec![LEVELS as u8];
    for level in 0..LEVELS {
        let runs = tables.iter().skip(level * RUNS_MAX).take(RUNS_MAX);
        levels.push(runs.len() as u8);
        for (_, number, checksum) in runs {
            levels.extend(1_u32.to_le_bytes());
            levels.extend(number.to_le_bytes());
            levels.push(0);
            levels.extend(checksum.to_le_bytes());
            levels.extend(0_u64.to_le_bytes());
        }
    }
    let mut bytes = Cursor::new(Vec::new());
    let mut archive = sfa::Writer::from_writer(&mut bytes);
    let sections: [(&str, &[u8]); 8] = [
        ("format_version", &[manifest::DATABASE_VERSION]),
        ("crate_version", b"3.1"),
        ("tree_type", &[0]),
        ("level_count", &[LEVELS as u8]),
        ("filter_hash_type", &[0]),
        ("tables", &levels),
        ("blob_files", &[0; 4]),
        ("blob_gc_stats", &[0; 4]),
    ];
    for (name, content) in sections {
        archive.start(name)?;
        archive.write_all(content)?;
    }
    archive.finish().map_err(io::Error::other)?;
    let bytes = bytes.into_inner();
    let mut current = LIST_NUMBER.to_le_bytes().to_vec();
    current.extend(xxh3_128(&bytes).to_le_bytes());
    current.push(0);
    crate::datadir::write_atomically(&keyspace.join(format!("v{LIST_NUMBER}")), &bytes)?;
    crate::datadir::write_atomically(&keyspace.join("current"), &current)
}
