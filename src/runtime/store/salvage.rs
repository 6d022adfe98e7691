//! Salvages a database with an unreadable table by copying everything that can be read.
//!
//! If an SD card loses a bit or a block, reads of other blocks still work. But the database can
//! never compact that table, and it accepts no writes after a failed compaction, so one bad block
//! eventually stops the board. A board that finds one therefore restarts, and copies the database
//! during that start:
//!
//! ```text
//! unreadable  marker file with the reason; written when the bad block was found
//! db.new/     the copy: every range of keys that can be read
//! db.old/     the old database, while the copy replaces it
//! ```
//!
//! If one table is unreadable in a key range, that range is not taken from other tables either,
//! because their data is older. The copy thus lacks some records but has no stale ones. It is
//! marked accordingly ([`META_DAMAGE`]), and other boards refill it. A power cut leaves the old
//! database or the copy, along with the marker, so the salvage is repeated.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;

use fjall::Keyspace;

use super::db::{Db, OpenError};
use super::format;
use super::space::{FreeSpaceLevels, Kind, Space};
use roundel_base::store::{DAMAGE_EMPTIED, META_DAMAGE, META_ROSTER};

/// The marker file that requests a salvage.
const UNREADABLE: &str = "unreadable";
/// Bytes copied with one write.
const COPY_BYTES: usize = 1_024 * 1_024;
/// A gap is abandoned after this many halvings without a record: each read of a bad block may take
/// an SD card a good part of a second.
const HALVINGS_MAX: u32 = 4;

/// Requests a salvage at the next start, and returns the error that makes the board restart.
/// Returns `None` if an earlier request could not be fulfilled or the marker cannot be written; the
/// board then continues as it is.
pub(super) fn request(path: &Path, error: &fjall::Error) -> Option<OpenError> {
    let file = path.join(UNREADABLE);
    let reason = error.to_string();
    let is_new = !file.exists();
    let written = is_new && crate::datadir::write_atomically(&file, reason.as_bytes()).is_ok();
    written.then(|| OpenError::Unreadable {
        path: path.to_owned(),
        reason,
    })
}

/// Restores `db.old` if a power cut left no `db`.
///
/// # Errors
/// Any I/O error.
pub(super) fn restore_old(path: &Path) -> io::Result<()> {
    let (live, old) = (path.join("db"), path.join("db.old"));
    match !live.exists() && old.exists() {
        true => fs::rename(&old, &live),
        false => Ok(()),
    }
}

/// Salvages the database below `path` if that was requested, and returns whether data was lost. If
/// copying fails, usually for lack of space, the database stays as it is and serves what it can.
pub(super) fn run_if_requested(path: &Path) -> bool {
    let file = path.join(UNREADABLE);
    let Ok(reason) = fs::read_to_string(&file) else {
        return false;
    };
    match copy(path).and_then(|lost| Ok((lost, fs::remove_file(&file)?))) {
        Ok((lost, ())) => {
            tracing::warn!(
                reason,
                lost,
                "part of the store was unreadable, so it was rebuilt from the rest; replace its \
                 device if this happens again"
            );
            lost
        }
        Err(error) => {
            // The partial copy uses space that is needed.
            let _ = remove(&path.join("db.new"));
            tracing::warn!(
                reason,
                %error,
                "part of the store is unreadable and rebuilding it failed; free some space or \
                 replace its device, then restart this board"
            );
            false
        }
    }
}

/// Copies the database and swaps the copy in. Returns whether data was lost.
fn copy(path: &Path) -> Result<bool, fjall::Error> {
    let (live, new, aside) = (path.join("db"), path.join("db.new"), path.join("db.old"));
    remove(&new)?;
    remove(&aside)?;
    let old = open(path, &live)?;
    let mut space = Space::new(path.to_owned(), FreeSpaceLevels::default());
    let free_bytes = space.free_bytes().unwrap_or(0);
    if space.admit(Kind::Remove).is_err() || free_bytes < 2 * old.disk_bytes() {
        return Err(io::Error::from(ErrorKind::StorageFull).into());
    }
    let copy = open(path, &new)?;
    let mut high_water = 0;
    let items = copy_all(&old.items, &copy, &copy.items, |_, value| {
        let head = format::decode_head(value);
        let stamp = head.map_or(0, |head| head.version.stamp.0);
        high_water = high_water.max(stamp);
        true
    })?;
    let is_derived =
        |name: &[u8]| name.starts_with(&format::CELL_PREFIX) || name == format::COUNTS.as_bytes();
    let metas = copy_all(&old.metas, &copy, &copy.metas, |name, _| !is_derived(name))?;
    let rows = match old.rows() {
        Some(rows) => copy_all(rows, &copy, copy.make_rows()?, |_, _| true)?,
        None => true,
    };
    drop(old);
    let stored = copy.meta(format::HIGH_WATER)?;
    let stored = stored.and_then(|bytes| format::decode_u64(&bytes));
    let mut batch = copy.batch();
    let high_water = high_water.max(stored.unwrap_or(0));
    batch.insert(&copy.metas, format::HIGH_WATER, high_water.to_be_bytes());
    let is_lost = !(items && metas && rows);
    if !metas && copy.meta(META_ROSTER)?.is_none() && copy.items.first_key_value().is_some() {
        // A board that does not know its ring would resurrect keys that the ring has removed.
        let lost = "the record of which ring this board belongs to cannot be read";
        return Err(io::Error::other(lost).into());
    }
    if is_lost && copy.meta(META_DAMAGE)?.is_none() {
        batch.insert(&copy.metas, META_DAMAGE, DAMAGE_EMPTIED);
    }
    batch.commit()?;
    copy.write_tree(&copy.scan_tree())?;
    drop(copy);
    fs::rename(&live, &aside)?;
    fs::rename(&new, &live)?;
    fs::File::open(path)?.sync_all()?;
    remove(&aside)?;
    Ok(is_lost)
}

fn open(path: &Path, database: &Path) -> Result<Db, fjall::Error> {
    Db::open_database(path, database).map_err(|error| match error {
        OpenError::Damaged { source, .. } => source,
        other => io::Error::other(other).into(),
    })
}

pub(super) fn remove(directory: &Path) -> io::Result<()> {
    match fs::remove_dir_all(directory) {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error),
        _ => Ok(()),
    }
}

/// Copies the readable records that `wants` accepts. Returns whether all records were readable.
fn copy_all(
    from: &Keyspace,
    db: &Db,
    to: &Keyspace,
    mut wants: impl FnMut(&[u8], &[u8]) -> bool,
) -> fjall::Result<bool> {
    // The final commit makes all of these batches durable.
    let begin = || db.batch().durability(None);
    let mut batch = begin();
    let mut bytes = 0;
    let is_complete = read_around(from, |key, value| {
        if !wants(&key, &value) {
            return Ok(());
        }
        bytes += key.len() + value.len();
        batch.insert(to, key, value);
        if bytes < COPY_BYTES {
            return Ok(());
        }
        bytes = 0;
        db.wait_for_worker()?;
        std::mem::replace(&mut batch, begin()).commit()
    })?;
    batch.commit()?;
    Ok(is_complete)
}

/// A range of keys, and how often it was halved since a record was found in it.
struct Gap {
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    halvings: u32,
}

/// Passes every readable record to `take`: reads from both ends up to the first error, then bisects
/// the gap. A record next to a bad block may be lost with it. Returns whether all records were
/// readable.
fn read_around(
    from: &Keyspace,
    mut take: impl FnMut(fjall::Slice, fjall::Slice) -> fjall::Result<()>,
) -> fjall::Result<bool> {
    let mut gaps = vec![Gap {
        from: Bound::Unbounded,
        to: Bound::Unbounded,
        halvings: 0,
    }];
    let mut is_complete = true;
    while let Some(mut gap) = gaps.pop() {
        let mut found = false;
        let mut is_read = true;
        for guard in from.range::<Vec<u8>, _>((gap.from.clone(), gap.to.clone())) {
            let Ok((key, value)) = guard.into_inner() else {
                is_read = false;
                break;
            };
            gap.from = Bound::Excluded(key.to_vec());
            found = true;
            take(key, value)?;
        }
        if is_read {
            continue;
        }
        is_complete = false;
        for guard in from
            .range::<Vec<u8>, _>((gap.from.clone(), gap.to.clone()))
            .rev()
        {
            let Ok((key, value)) = guard.into_inner() else {
                break;
            };
            gap.to = Bound::Excluded(key.to_vec());
            found = true;
            take(key, value)?;
        }
        let halvings = if found { 0 } else { gap.halvings + 1 };
        if let Some(middle) = middle(&gap).filter(|_| halvings <= HALVINGS_MAX) {
            gaps.push(Gap {
                to: Bound::Excluded(middle.clone()),
                from: gap.from,
                halvings,
            });
            gaps.push(Gap {
                from: Bound::Included(middle),
                to: gap.to,
                halvings,
            });
        }
    }
    Ok(is_complete)
}

/// Returns a key about halfway through the gap, or `None` if there is no room between its ends.
fn middle(gap: &Gap) -> Option<Vec<u8>> {
    let (from, to) = (key_of(&gap.from).unwrap_or_default(), key_of(&gap.to));
    let same = from.iter().zip(to.unwrap_or_default());
    let common = same.take_while(|(a, b)| a == b).count();
    let number = |key: &[u8]| {
        let mut bytes = [0; 8];
        let rest = key[common..].iter();
        bytes
            .iter_mut()
            .zip(rest)
            .for_each(|(to, byte)| *to = *byte);
        u64::from_be_bytes(bytes)
    };
    let (low, high) = (number(from), to.map_or(u64::MAX, number));
    let middle = low.midpoint(high);
    let key = [&from[..common], &middle.to_be_bytes()].concat();
    (middle > low && middle < high).then_some(key)
}

fn key_of(bound: &Bound<Vec<u8>>) -> Option<&[u8]> {
    match bound {
        Bound::Included(key) | Bound::Excluded(key) => Some(key),
        Bound::Unbounded => None,
    }
}
