//! A database with a table that cannot be read, written anew from what can.
//!
//! Where a card loses a bit or a block, reads around it go on. But the database never again merges
//! that table, and after a merge that failed it takes no writes: one bad block stops a board in
//! time. So the board that meets one starts anew, and at that start the database is copied:
//!
//! ```text
//! unreadable  a file beside it that says why; written when the block was met
//! db.new/     every range of keys that can be read
//! db.old/     the old one, while the copy takes its place
//! ```
//!
//! Of a range in which one table cannot be read nothing is taken from the others either: what they
//! have is older. So the copy lacks some records and has none that is out of date. It carries the
//! mark of that ([`META_DAMAGE`]); other boards fill it. After a power cut on the way the old
//! database is there, or the copy, and the file, by which it is done again.

use std::fs;
use std::io::{self, ErrorKind};
use std::ops::Bound;
use std::path::Path;

use fjall::Keyspace;

use super::format;
use super::medium::{Medium, OpenError};
use super::space::{FreeSpaceLevels, Kind, Space};
use roundel_base::store::{DAMAGE_EMPTIED, META_DAMAGE, META_ROSTER};

/// The file that asks for it.
const UNREADABLE: &str = "unreadable";
/// Bytes copied with one write.
const COPY_BYTES: usize = 1_024 * 1_024;
/// A gap is halved so often without finding a record in it before it is given up: each look at a
/// bad block may take a card a good part of a second.
const HALVINGS_MAX: u32 = 4;

/// Asks the next start for a copy; what to tell the board, which starts anew. None when that was
/// asked before, and could not be done, or cannot be noted: then it goes on as it is.
pub(super) fn ask(path: &Path, error: &fjall::Error) -> Option<OpenError> {
    let file = path.join(UNREADABLE);
    let reason = error.to_string();
    let is_new = !file.exists();
    let noted = is_new && crate::datadir::write_atomically(&file, reason.as_bytes()).is_ok();
    noted.then(|| OpenError::Unreadable {
        path: path.to_owned(),
        reason,
    })
}

/// Puts the old database back that a power cut left without its name.
///
/// # Errors
/// What the system says.
pub(super) fn put_back(path: &Path) -> io::Result<()> {
    let (place, old) = (path.join("db"), path.join("db.old"));
    match !place.exists() && old.exists() {
        true => fs::rename(&old, &place),
        false => Ok(()),
    }
}

/// Copies the database below `path` if that was asked for. When it cannot be done, for want of room
/// as a rule, the database stays as it is and serves what it can. Whether something was lost.
pub(super) fn renew(path: &Path) -> bool {
    let file = path.join(UNREADABLE);
    let Ok(reason) = fs::read_to_string(&file) else {
        return false;
    };
    match copy(path).and_then(|lost| Ok((lost, fs::remove_file(&file)?))) {
        Ok((lost, ())) => {
            tracing::warn!(
                reason,
                lost,
                "a part of the store could not be read; the rest was written anew. If this comes \
                 again, replace the card"
            );
            lost
        }
        Err(error) => {
            // What there is of it takes room that is wanted.
            let _ = remove(&path.join("db.new"));
            tracing::warn!(
                reason,
                %error,
                "a part of the store cannot be read, and the rest cannot be written anew: free \
                 some space, or replace the card, and start this board again"
            );
            false
        }
    }
}

/// Whether something was lost.
fn copy(path: &Path) -> Result<bool, fjall::Error> {
    let (place, new, aside) = (path.join("db"), path.join("db.new"), path.join("db.old"));
    remove(&new)?;
    remove(&aside)?;
    let old = open(path, &place)?;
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
    let own = |name: &[u8]| name.starts_with(&format::CELL) || name == format::COUNTS.as_bytes();
    let metas = copy_all(&old.metas, &copy, &copy.metas, |name, _| !own(name))?;
    let rows = match old.rows() {
        Some(rows) => copy_all(rows, &copy, copy.make_rows()?, |_, _| true)?,
        None => true,
    };
    drop(old);
    let kept = copy.note(format::HIGH_WATER)?;
    let kept = kept.and_then(|bytes| format::decode_u64(&bytes));
    let mut batch = copy.batch();
    let high_water = high_water.max(kept.unwrap_or(0));
    batch.insert(&copy.metas, format::HIGH_WATER, high_water.to_be_bytes());
    let is_lost = !(items && metas && rows);
    if !metas && copy.note(META_ROSTER)?.is_none() && copy.items.first_key_value().is_some() {
        // A board that does not know its ring would bring back what was removed there.
        let lost = "the part that says which ring the board belongs to cannot be read";
        return Err(io::Error::other(lost).into());
    }
    if is_lost && copy.note(META_DAMAGE)?.is_none() {
        batch.insert(&copy.metas, META_DAMAGE, DAMAGE_EMPTIED);
    }
    batch.commit()?;
    copy.write_tree(&copy.scan_tree())?;
    drop(copy);
    fs::rename(&place, &aside)?;
    fs::rename(&new, &place)?;
    fs::File::open(path)?.sync_all()?;
    remove(&aside)?;
    Ok(is_lost)
}

fn open(path: &Path, database: &Path) -> Result<Medium, fjall::Error> {
    Medium::open_database(path, database).map_err(|error| match error {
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

/// Copies what can be read and is wanted; whether that was all there is.
fn copy_all(
    from: &Keyspace,
    medium: &Medium,
    to: &Keyspace,
    mut wants: impl FnMut(&[u8], &[u8]) -> bool,
) -> fjall::Result<bool> {
    // The last write makes all of them durable.
    let begin = || medium.batch().durability(None);
    let mut batch = begin();
    let mut bytes = 0;
    let is_whole = read_around(from, |key, value| {
        if !wants(&key, &value) {
            return Ok(());
        }
        bytes += key.len() + value.len();
        batch.insert(to, key, value);
        if bytes < COPY_BYTES {
            return Ok(());
        }
        bytes = 0;
        medium.wait_for_worker()?;
        std::mem::replace(&mut batch, begin()).commit()
    })?;
    batch.commit()?;
    Ok(is_whole)
}

/// A range of keys, and how often it was halved since a record was found in it.
struct Gap {
    from: Bound<Vec<u8>>,
    to: Bound<Vec<u8>>,
    halvings: u32,
}

/// Hands over every record that can be read: from both ends up to what cannot be, and then between
/// two such places. The record next to one may be lost with it. Whether that was all.
fn read_around(
    from: &Keyspace,
    mut take: impl FnMut(fjall::Slice, fjall::Slice) -> fjall::Result<()>,
) -> fjall::Result<bool> {
    let mut gaps = vec![Gap {
        from: Bound::Unbounded,
        to: Bound::Unbounded,
        halvings: 0,
    }];
    let mut is_whole = true;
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
        is_whole = false;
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
    Ok(is_whole)
}

/// A key about half way through the gap; none when there is no room between its ends.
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
