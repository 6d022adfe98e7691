//! Verifies the checksums of the database's manifests before the database reads them.
//!
//! The database reads counts from these files and allocates memory for that many entries before it
//! verifies a checksum, if it ever does. A flipped bit in a count requests gigabytes, and a failed
//! allocation aborts the process. The database trusts two structures in this way:
//!
//! ```text
//! keyspaces/N/current    version (u64), checksum of its file (u128), checksum type (u8)
//! keyspaces/N/vVERSION   the tables of the keyspace; checksummed as a whole
//! keyspaces/N/tables/T   …, contents ("TOC!", …; checksummed), trailer of 38 bytes:
//!                        "SFA!", format (u8), checksum type (u8), checksum of the contents
//!                        (u128), their offset (u64), their length (u64)
//! ```
//!
//! All numbers are little-endian, and the checksums are 128-bit XXH3. The rest of a table consists
//! of blocks, which the database verifies with their own checksums before use. A table without a
//! valid trailer may be half-written after a power cut; the database refuses or removes it by
//! itself. This module writes only the file `version`, whose contents are fully known.
//!
//! Source: lsm-tree 3.1, `src/version/{persist,recovery}.rs`; sfa 1.0,
//! `src/{toc,trailer}/reader.rs`.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, ErrorKind, Read, Seek, SeekFrom};
use std::path::{Path, PathBuf};

use xxhash_rust::xxh3::{Xxh3, xxh3_128};

/// Size of the file `current`, which names the version.
const CURRENT_BYTES: usize = 25;
const TRAILER_BYTES: u64 = 38;
const TRAILER_MAGIC: &[u8] = b"SFA!";
const CONTENTS_MAGIC: &[u8] = b"TOC!";
/// Files are checksummed in chunks of this size.
const CHUNK_BYTES: usize = 16 * 1_024;

/// The name and the magic of the file that records which database version wrote the store.
const VERSION: &str = "version";
const VERSION_MAGIC: &[u8] = b"FJL";
/// The database version that this release reads and writes.
pub(super) const DATABASE_VERSION: u8 = 3;

/// Returns the database's version if it differs from ours. Returns `None` also if the file is
/// missing or unrecognisable.
pub(super) fn other_version(database: &Path) -> io::Result<Option<u8>> {
    let contents = match fs::read(database.join(VERSION)) {
        Ok(contents) => contents,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(None),
        Err(error) => return Err(error),
    };
    let version = contents
        .strip_prefix(VERSION_MAGIC)
        .and_then(|it| it.first());
    Ok(version
        .copied()
        .filter(|version| *version != DATABASE_VERSION))
}

/// Rewrites the `version` file if it is missing or damaged.
pub(super) fn restore_version(database: &Path) -> io::Result<()> {
    let (file, expected) = (
        database.join(VERSION),
        [VERSION_MAGIC, &[DATABASE_VERSION]].concat(),
    );
    match fs::read(&file) {
        Ok(contents) if contents.starts_with(&expected) => Ok(()),
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => crate::datadir::write_atomically(&file, &expected),
    }
}

/// Returns whether a directory is a database, even a damaged one.
pub(super) fn is_database(path: &Path) -> bool {
    path.join("keyspaces").is_dir()
}

/// Returns the valid tables of a keyspace, each with its number and the checksum of its file.
pub(super) fn valid_tables(keyspace: &Path) -> io::Result<Vec<(PathBuf, u64, u128)>> {
    let mut tables = Vec::new();
    for path in entries(&keyspace.join("tables"))? {
        let Some(number) = number_of(&path).filter(|_| path.is_file()) else {
            continue;
        };
        if has_trailer(&path)? && verify_table(&path)? {
            let checksum = checksum(&mut File::open(&path)?)?;
            tables.push((path, number, checksum));
        }
    }
    Ok(tables)
}

/// Returns the number of a keyspace or a table.
pub(super) fn number_of(path: &Path) -> Option<u64> {
    path.file_name()?.to_str()?.parse().ok()
}

/// Lists the directories of the keyspaces, including missing ones that every database has.
pub(super) fn keyspaces(database: &Path) -> io::Result<BTreeSet<PathBuf>> {
    let directory = database.join("keyspaces");
    let found = entries(&directory)?.into_iter().filter(|it| it.is_dir());
    Ok(found
        .chain(["0", "1", "2"].map(|it| directory.join(it)))
        .collect())
}

/// Returns the tables of a keyspace with the checksums of their files, unless the list is damaged.
pub fn listed_tables(keyspace: &Path) -> Option<Vec<(PathBuf, u128)>> {
    let current = fs::read(keyspace.join("current")).ok()?;
    let (version, rest) = current.split_first_chunk()?;
    let list = fs::read(keyspace.join(format!("v{}", u64::from_le_bytes(*version)))).ok()?;
    if xxh3_128(&list) != u128::from_le_bytes(*rest.first_chunk()?) {
        return None;
    }
    let archive = sfa::Reader::from_reader(&mut io::Cursor::new(&list)).ok()?;
    let at = usize::try_from(archive.toc().section(b"tables")?.pos()).ok()?;
    let tables = parse_levels(list.get(at..)?)?.into_iter();
    let path = |number: u64| keyspace.join(format!("tables/{number}"));
    Some(tables.map(|(number, sum)| (path(number), sum)).collect())
}

/// Parses the section of a list that has the number and checksum of each table, by level and run.
pub(super) fn parse_levels(mut bytes: &[u8]) -> Option<Vec<(u64, u128)>> {
    let mut tables = Vec::new();
    for _ in 0..*bytes.split_off_first()? {
        for _ in 0..*bytes.split_off_first()? {
            for _ in 0..u32::from_le_bytes(*bytes.split_off(..4)?.first_chunk()?) {
                let table = bytes.split_off(..33)?;
                let number = u64::from_le_bytes(*table.first_chunk()?);
                tables.push((number, u128::from_le_bytes(*table[9..].first_chunk()?)));
            }
        }
    }
    Some(tables)
}

/// Returns a file of the database that the disk cannot read.
pub(super) fn find_unreadable(directory: &Path) -> Option<PathBuf> {
    let is_bad = |path: &Path| {
        let read = File::open(path).and_then(|mut it| checksum(&mut it));
        read.is_err_and(|error| crate::datadir::is_storage_failure(&error))
    };
    entries(directory)
        .ok()?
        .into_iter()
        .find_map(|path| match path.is_dir() {
            true => find_unreadable(&path),
            false => is_bad(&path).then_some(path),
        })
}

fn has_trailer(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let Some(end) = file.metadata()?.len().checked_sub(TRAILER_BYTES) else {
        return Ok(false);
    };
    file.seek(SeekFrom::Start(end))?;
    let mut magic = [0; TRAILER_MAGIC.len()];
    file.read_exact(&mut magic)?;
    Ok(magic == TRAILER_MAGIC)
}

/// Returns the first file in the database that does not match its checksum.
///
/// # Errors
/// Any I/O error.
pub(super) fn find_damage(database: &Path) -> io::Result<Option<PathBuf>> {
    for keyspace in keyspaces(database)? {
        if let Some(file) = find_damaged_version(&keyspace)? {
            return Ok(Some(file));
        }
        for table in entries(&keyspace.join("tables"))? {
            if !table.is_file() || !verify_table(&table)? {
                return Ok(Some(table));
            }
        }
    }
    Ok(None)
}

/// Lists a directory, sorted by name. Empty if the directory does not exist.
pub(super) fn entries(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let found = match fs::read_dir(directory) {
        Ok(found) => found,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Vec::new()),
        Err(error) => return Err(error),
    };
    let paths = found.map(|entry| entry.map(|entry| entry.path()));
    let mut paths = paths.collect::<io::Result<Vec<_>>>()?;
    paths.sort();
    Ok(paths)
}

fn find_damaged_version(keyspace: &Path) -> io::Result<Option<PathBuf>> {
    let current = keyspace.join("current");
    let named = match fs::read(&current) {
        Ok(named) => named,
        // The database would take the keyspace for half-created, and delete its tables.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Some(current)),
        Err(error) => return Err(error),
    };
    let Ok(named) = <[u8; CURRENT_BYTES]>::try_from(named) else {
        return Ok(Some(current));
    };
    let version = u64::from_le_bytes(*named.first_chunk().expect("eight bytes"));
    let expected = u128::from_le_bytes(*named[8..].first_chunk().expect("sixteen bytes"));
    let path = keyspace.join(format!("v{version}"));
    let mut file = match File::open(&path) {
        Ok(file) => file,
        // A version file is synced before `current` names it, so a missing one means damage.
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(Some(current)),
        Err(error) => return Err(error),
    };
    let checksum = checksum(&mut file)?;
    Ok((checksum != expected).then_some(path))
}

/// Returns whether a table's contents match its trailer. True also if it has no trailer.
fn verify_table(path: &Path) -> io::Result<bool> {
    let mut file = File::open(path)?;
    let Some(end) = file.metadata()?.len().checked_sub(TRAILER_BYTES) else {
        return Ok(true);
    };
    file.seek(SeekFrom::Start(end))?;
    let mut trailer = [0; TRAILER_BYTES as usize];
    file.read_exact(&mut trailer)?;
    let expected = u128::from_le_bytes(*trailer[6..].first_chunk().expect("sixteen bytes"));
    let offset = u64::from_le_bytes(*trailer[22..].first_chunk().expect("eight bytes"));
    if !trailer.starts_with(TRAILER_MAGIC) || offset >= end {
        return Ok(true);
    }
    let mut magic = [0; CONTENTS_MAGIC.len()];
    file.seek(SeekFrom::Start(offset))?;
    file.read_exact(&mut magic)?;
    if magic != CONTENTS_MAGIC {
        return Ok(true);
    }
    file.seek(SeekFrom::Start(offset))?;
    Ok(checksum(&mut file.take(end - offset))? == expected)
}

pub(super) fn checksum(reader: &mut impl Read) -> io::Result<u128> {
    let mut checksum = Xxh3::new();
    let mut chunk = [0; CHUNK_BYTES];
    loop {
        match reader.read(&mut chunk)? {
            0 => return Ok(checksum.digest128()),
            length => checksum.update(&chunk[..length]),
        }
    }
}
