//! Makes a damaged database open on a disk that has no room for a `salvage`.
//!
//! The database keeps a list of tables for each keyspace (`manifest`). If that list or a table is
//! truncated, zeroed or missing, nothing opens, although the other tables and the journals are
//! intact. All of these are therefore linked into a fresh database, which a later salvage rewrites.
//!
//! The result may be a rollback, because a lost table may have held newer data, and it is marked as
//! such. A power cut during the rebuild leaves the old or the new database.
//!
//! Source: lsm-tree 3.1, `src/version/{mod,persist}.rs`.

use std::fs;
use std::io::{self, Cursor, Write};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::xxh3_128;

use super::db::{self, Db, OpenError};
use super::{journal, large, manifest, recover, salvage};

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
    import_files(&live, &new).map_err(fail)?;
    drop(Db::open_database(path, &new)?);
    salvage::swap(path).map_err(fail)?;
    // The tables are not ordered yet.
    let _ = salvage::request(path, &reason);
    Ok(())
}

fn create_empty(path: &Path, new: &Path) -> Result<(), OpenError> {
    recover::remove(new).map_err(|error| db::io_error(path, error))?;
    let db = Db::open_database(path, new)?;
    if path.join("db").join("keyspaces").join(ROWS).exists() {
        let made = db.make_rows().map(drop);
        made.map_err(|error| db::database_error(path, error))?;
    }
    Ok(())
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
            large::link(path, &to.join("tables").join(number.to_string()))?;
        }
        write_table_list(&to, &tables)?;
    }
    for path in journal::list(to)? {
        fs::remove_file(path)?;
    }
    for path in journal::list(from)? {
        // Journals are copied, not linked, because the database writes to them.
        fs::copy(&path, to.join(path.file_name().unwrap_or_default()))?;
    }
    Ok(())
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
