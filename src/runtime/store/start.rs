//! Store start-up: checks and repairs the files, then creates or opens the database.
//!
//! ```text
//! format file ──► journals repaired ──► lists and tables checked ──► database opened
//!   missing: create the database          damaged, or it does not open: `salvage`, else `rescue`
//! ```
//!
//! Any damage found is recorded in the database, so that the board can report it to its ring.

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use nix::fcntl::{Flock, FlockArg};

use super::db::{
    DAMAGE, Db, FORMAT_PREFIX, OpenError, USED, database_error, io_error, record_damage,
};
use super::format::{
    self, STORE_FORMAT, STORE_FORMAT_FILES, STORE_FORMAT_HISTORY, STORE_FORMAT_UNRAISED,
};
use super::{committed, found, journal, large, manifest, names, rescue, salvage};
use crate::datadir::is_storage_failure;
use roundel_base::item::Key;
use roundel_base::object::history;
use roundel_base::object::key;
use roundel_base::reading::segment;
use roundel_base::store::META_DAMAGE;

/// The log target of this module. It is fixed, because log filters refer to it.
const TARGET: &str = "roundel_runtime::store::medium";

/// The version assumed for a format file that has lost its number. The store is then upgraded like
/// an old one.
const FORMAT_LOST: u32 = 0;
/// An empty file beside the format file of format 4, which stands in for it if it is lost.
const HISTORY_MARKER: &str = "history";
/// The same for format 5.
const READINGS_MARKER: &str = "readings";

/// Opens the store below `path`, or creates one if there is none.
///
/// After heavy use this takes a second, since the journal is replayed. With `keep_format` a store
/// of an older format is refused.
///
/// # Errors
/// [`OpenError`]; nothing was changed unless it is `Damaged`.
pub(super) fn open(path: &Path, keep_format: bool) -> Result<Db, OpenError> {
    let opened = open_once(path, keep_format);
    let reason = match &opened {
        Err(OpenError::Damaged {
            source: fjall::Error::Io(source),
            ..
        }) => Some(source.to_string()),
        Err(OpenError::Damaged { source, .. }) => Some(source.to_string()),
        Err(OpenError::Io { source, .. }) if is_storage_failure(source) => {
            let file = manifest::find_unreadable(&path.join("db"));
            file.map(|it| format!("{} cannot be read", it.display()))
        }
        _ => None,
    };
    let Some(reason) = reason else { return opened };
    if !salvage::run(path, &reason) {
        rescue::rebuild(path, &reason)?;
    }
    open_once(path, keep_format)
}

fn open_once(path: &Path, keep_format: bool) -> Result<Db, OpenError> {
    let fail = |error| io_error(path, error);
    fs::create_dir_all(path).map_err(fail)?;
    salvage::restore_old(path).map_err(fail)?;
    found::restore_database(path).map_err(fail)?;
    if let Some(got) = manifest::other_version(&path.join("db")).map_err(fail)? {
        let path = path.to_owned();
        return Err(OpenError::OtherDatabase { path, got });
    }
    let found = check_format(path)?;
    let needs_no_upgrade = |got: &u32| *got >= STORE_FORMAT_UNRAISED || *got == FORMAT_LOST;
    if let Some(got) = found.filter(|got| keep_format && !needs_no_upgrade(got)) {
        let path = path.to_owned();
        return Err(OpenError::OnTrial { path, got });
    }
    if found.is_none() {
        create(path)?;
    }
    let last = repair(path)?;
    let mut db = Db::open_database(path, &path.join("db"))?;
    found::restore_blocks(&db, path).map_err(fail)?;
    let imported =
        detect_lost_writes(&db, path, last).and_then(|()| import_damage_marker(&db, path));
    db.is_newly_damaged = imported.map_err(|error| database_error(path, error))?;
    settle_format(&mut db, path, found)?;
    // A store on a full disk must still open. The first commit tries again.
    let _ = committed::ensure(path, &db);
    Ok(db)
}

/// Determines the format from its file and the store's contents, and mends the files that record
/// it.
fn settle_format(db: &mut Db, path: &Path, found: Option<u32>) -> Result<(), OpenError> {
    let large = fs::read_dir(path.join(large::DIRECTORY));
    let (has_large, has_blocks) = (large.is_ok(), large.is_ok_and(|mut it| it.next().is_some()));
    let has_own_keys = || db.items.prefix([Key::OWN_MARK]).next().is_some();
    let has_marker = path.join(HISTORY_MARKER).exists();
    let has_keys = |letter| {
        let mut keys = db.items.prefix(key::before(letter).to_bytes());
        keys.next().is_some()
    };
    // The marker or an empty directory may be left from a raise that a power cut interrupted.
    let has_readings_marker = path.join(READINGS_MARKER).exists();
    db.has_readings = match found {
        Some(STORE_FORMAT) => true,
        Some(FORMAT_LOST) | None if has_readings_marker => true,
        _ => has_keys(segment::LETTER),
    };
    db.has_history = match found {
        _ if db.has_readings => true,
        Some(STORE_FORMAT_HISTORY) => true,
        Some(FORMAT_LOST) | None => has_marker || has_keys(history::RECORDS),
        _ => has_keys(history::RECORDS),
    };
    db.is_raised = match found {
        _ if db.has_history => true,
        Some(STORE_FORMAT_FILES) => true,
        Some(STORE_FORMAT_UNRAISED) => has_blocks || (has_large && has_own_keys()),
        _ => has_large || has_own_keys(),
    };
    let format = match (db.has_history, db.is_raised) {
        _ if db.has_readings => STORE_FORMAT,
        (true, _) => STORE_FORMAT_HISTORY,
        (_, true) => STORE_FORMAT_FILES,
        _ => STORE_FORMAT_UNRAISED,
    };
    if found.is_some_and(|format| format < STORE_FORMAT_UNRAISED) {
        let added = db.write_tree(&db.scan_tree());
        added.map_err(|error| database_error(path, error))?;
    }
    if db.has_readings && !has_readings_marker {
        raise_for_readings(path)?;
    } else if db.has_history && !db.has_readings && !has_marker {
        raise_for_history(path)?;
    } else if found.is_some_and(|found| found != format) {
        write_format(path, format)?;
    }
    if db.is_raised && !has_large {
        large::create_directory(&path.join(large::DIRECTORY))
            .map_err(|error| io_error(path, error))?;
    }
    Ok(())
}

/// Changes the store to format 3. The directory of the large blocks comes first, because it stands
/// in for a format file that is lost.
pub(super) fn raise(path: &Path) -> Result<(), OpenError> {
    large::create_directory(&path.join(large::DIRECTORY)).map_err(|error| io_error(path, error))?;
    write_format(path, STORE_FORMAT_FILES)
}

/// Changes the store from format 3 to 4. The marker comes first, for the same reason.
pub(super) fn raise_for_history(path: &Path) -> Result<(), OpenError> {
    write_marked_format(path, HISTORY_MARKER, STORE_FORMAT_HISTORY)
}

/// Changes the store from format 4 to 5.
pub(super) fn raise_for_readings(path: &Path) -> Result<(), OpenError> {
    write_marked_format(path, READINGS_MARKER, STORE_FORMAT)
}

fn write_marked_format(path: &Path, marker: &str, format: u32) -> Result<(), OpenError> {
    let marked = crate::datadir::write_atomically(&path.join(marker), b"");
    marked.map_err(|error| io_error(path, error))?;
    write_format(path, format)
}

/// Returns the format of the store below `path`, for deciding which releases can open it.
pub fn format_in_use(path: &Path) -> u32 {
    match check_format(path) {
        Ok(Some(format)) if format != FORMAT_LOST => format.max(STORE_FORMAT_UNRAISED),
        _ if path.join(READINGS_MARKER).exists() => STORE_FORMAT,
        _ if path.join(HISTORY_MARKER).exists() => STORE_FORMAT_HISTORY,
        _ if path.join(large::DIRECTORY).exists() => STORE_FORMAT_FILES,
        _ => STORE_FORMAT_UNRAISED,
    }
}

/// Records damage that shows only once the database is open: journals that end before the tables
/// do, or no data although items were stored. `last` is the sequence number of the last write in
/// the journals.
fn detect_lost_writes(db: &Db, path: &Path, last: Option<u64>) -> fjall::Result<()> {
    let persisted = db.persisted_seqno();
    let reason = if persisted.is_none() && last.is_none() && path.join(USED).exists() {
        "the stored data is missing: the journals are empty"
    // A journal is removed once all of it is in tables, which is harmless. But if the trees differ,
    // the tables hold digests of items that only the journals had.
    } else if persisted.max(last) < committed::read(path)
        || (persisted > last && db.tree()? != db.scan_tree())
    {
        "the end of the journal is missing"
    } else {
        return Ok(());
    };
    tracing::warn!(
        target: TARGET,
        reason,
        "the store has lost writes; check its device (`dmesg`)"
    );
    record_damage(path, reason).map_err(Into::into)
}

/// Moves the contents of the damage file into the database. Returns whether there was such a file.
fn import_damage_marker(db: &Db, path: &Path) -> fjall::Result<bool> {
    let file = path.join(DAMAGE);
    let reason = match fs::read(&file) {
        Ok(reason) => reason,
        Err(error) if error.kind() == ErrorKind::NotFound => return Ok(false),
        Err(error) => return Err(error.into()),
    };
    names::restore(db, path)?;
    // The tree and the counts may include groups that are now lost.
    db.write_tree(&db.scan_tree())?;
    let mut batch = db.batch();
    batch.remove(&db.metas, format::COUNTS);
    batch.insert(&db.metas, META_DAMAGE, reason);
    batch.insert(
        &db.metas,
        format::HIGH_WATER,
        db.newest_stamp()?.to_be_bytes(),
    );
    batch.commit()?;
    committed::clear(path)?;
    fs::remove_file(&file)?;
    Ok(true)
}

/// Repairs the journals and checks the lists of tables before the database reads them. Returns
/// the sequence number of the last write in the journals.
fn repair(path: &Path) -> Result<Option<u64>, OpenError> {
    let database = path.join("db");
    let fail = |error| io_error(path, error);
    // Take the lock first: a write in progress by another process would look torn.
    let lock = fs::File::options()
        .write(true)
        .create(true)
        .truncate(false)
        .open(database.join("lock"))
        .map_err(fail)?;
    let Ok(_lock) = Flock::lock(lock, FlockArg::LockExclusiveNonblock) else {
        return Ok(None);
    };
    manifest::restore_version(&database).map_err(fail)?;
    if let Ok(reason) = fs::read_to_string(path.join(salvage::UNREADABLE)) {
        salvage::run(path, &reason);
    }
    let keep = |reason: &str, journal: &Path| {
        // The repair replaces the file, so a link keeps what it cuts out.
        let kept = salvage::next_damaged(path);
        let _ = fs::create_dir(&kept).and_then(|()| fs::hard_link(journal, kept.join("0.jnl")));
        record_damage(path, reason)
    };
    let report = journal::repair(&database, keep).map_err(fail)?;
    if let Some(file) = manifest::find_damage(&database).map_err(fail)? {
        let file = file.strip_prefix(&database).unwrap_or(&file);
        let reason = format!("{} is corrupt", file.display());
        return Err(database_error(
            path,
            io::Error::new(ErrorKind::InvalidData, reason).into(),
        ));
    }
    if let Some(damage) = report.damage {
        tracing::warn!(
            target: TARGET,
            damage,
            "the store's journal is damaged; check its device (`dmesg`)"
        );
    }
    if report.torn_bytes > 0 {
        tracing::info!(
            target: TARGET,
            bytes = report.torn_bytes,
            "discarded an incomplete write that was never acknowledged"
        );
    }
    if let Err(error) = super::migrate::enlarge_memtables(&database) {
        // The store works with the old sizes too, and the next start tries again.
        tracing::debug!(target: TARGET, %error, "cannot enlarge the memtables");
    }
    Ok(report.last)
}

/// Reads the format file. Returns `None` if there is no store yet, and [`FORMAT_LOST`] if the file
/// is unreadable, empty, zeroed or truncated beside one of our databases.
fn check_format(path: &Path) -> Result<Option<u32>, OpenError> {
    let is_ours = || manifest::is_database(&path.join("db"));
    let text = match fs::read_to_string(path.join("format")) {
        Ok(text) if is_remnant(&text) && is_ours() => return Ok(Some(FORMAT_LOST)),
        Ok(text) => text,
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return match path.join("db").exists() {
                true if is_ours() => Ok(Some(FORMAT_LOST)),
                true => Err(OpenError::Foreign(path.to_owned())),
                false => Ok(None),
            };
        }
        Err(error) if error.kind() == ErrorKind::InvalidData => {
            return Err(OpenError::Foreign(path.to_owned()));
        }
        Err(error) if is_storage_failure(&error) && is_ours() => return Ok(Some(FORMAT_LOST)),
        Err(error) => return Err(io_error(path, error)),
    };
    let version = text.strip_prefix(FORMAT_PREFIX).map(str::trim_end);
    match version.and_then(|version| version.parse::<u32>().ok()) {
        None | Some(0) => Err(OpenError::Foreign(path.to_owned())),
        Some(got) if got > STORE_FORMAT => Err(OpenError::NewerFormat {
            path: path.to_owned(),
            got,
        }),
        // The format file is written first, and the database is renamed into place last.
        Some(format) => Ok(path.join("db").exists().then_some(format)),
    }
}

/// Returns whether the text is the remnant of a damaged format file: empty, zeros, or part of its
/// prefix.
fn is_remnant(text: &str) -> bool {
    FORMAT_PREFIX.starts_with(text) || text.bytes().all(|byte| byte == 0)
}

/// Creates the database under a temporary name and renames it into place. A power cut then leaves a
/// complete database or none; fjall cannot open a half-created one.
fn create(path: &Path) -> Result<(), OpenError> {
    let fail = |error| io_error(path, error);
    let new = path.join("db.new");
    match fs::remove_dir_all(&new) {
        Err(error) if error.kind() != ErrorKind::NotFound => return Err(fail(error)),
        _ => {}
    }
    write_format(path, format_in_use(path))?;
    drop(Db::open_database(path, &new)?);
    fs::rename(&new, path.join("db")).map_err(fail)?;
    fs::File::open(path)
        .and_then(|directory| directory.sync_all())
        .map_err(fail)
}

fn write_format(path: &Path, format: u32) -> Result<(), OpenError> {
    let text = format!("{FORMAT_PREFIX}{format}\n");
    crate::datadir::write_atomically(&path.join("format"), text.as_bytes())
        .map_err(|error| io_error(path, error))
}
