//! Finds the stores to extract, and refuses what could harm them or mix unrelated data.

use std::collections::BTreeSet;
use std::fs::{self, File, TryLockError};
use std::io::ErrorKind;
use std::path::{Path, PathBuf};

use crate::failure::{Failure, Kind};
use crate::file::walk::shown;
use roundel_proto::roster::Roster;
use roundel_runtime::store::extract::{Source, is_store};

/// Where a store may be: in a data directory, on a board's SD card, or on the root file
/// system of a machine with the package.
const PLACES: [&str; 5] = [
    "",
    "store",
    "roundel/store",
    "var/lib/private/roundel/store",
    "var/lib/roundel/store",
];

/// Describes the old store that a store has not taken over, unless it is among `stores`.
pub(super) fn omitted_previous(store: &Path, stores: &[PathBuf]) -> Option<String> {
    let previous = store.join("previous").canonicalize().ok()?;
    let is_given = stores
        .iter()
        .flat_map(fs::canonicalize)
        .any(|it| it == previous);
    (is_store(&previous) && !is_given).then(|| {
        format!(
            "the old store {} was not read; run `roundel extract` on it too",
            shown(&previous)
        )
    })
}

/// Returns the store in each directory, and the locks that keep boards from starting on them.
pub(super) fn find_stores(directories: &[PathBuf]) -> Result<(Vec<PathBuf>, Vec<File>), Failure> {
    let (mut stores, mut locks) = (Vec::new(), Vec::new());
    for directory in directories {
        let mut places = stores_of_disk(directory);
        if places.len() > 1 {
            let names = Vec::from_iter(places.iter().map(|it| shown(it))).join(", ");
            return Err(Failure::usage(
                format!("this disk has several stores: {names}"),
                "give the one to extract",
            ));
        }
        places.extend(PLACES.map(|place| directory.join(place)));
        let lost = fs::read_dir(directory.join("lost+found"))
            .into_iter()
            .flatten()
            .flatten();
        places.extend(lost.flat_map(|it| [it.path(), it.path().join("store")]));
        let store = places.iter().find(|it| is_store(it));
        let is_denied = |path: &PathBuf| {
            fs::read_dir(path).is_err_and(|it| it.kind() == ErrorKind::PermissionDenied)
        };
        if store.map_or_else(
            || places.iter().any(is_denied),
            |it| is_denied(&it.join("db")),
        ) {
            let what = format!("{} belongs to another user", shown(directory));
            return Err(Failure::new(
                Kind::Failed,
                what,
                "run the command with sudo",
            ));
        }
        let Some(store) = store else {
            let what = format!("there is no store in {}", shown(directory));
            let next = "mount the disk, and give the folder that contains `db` or `large`";
            return Err(Failure::new(Kind::NotFound, what, next));
        };
        for lock in ["db/lock", "../lock"]
            .iter()
            .filter_map(|it| File::open(store.join(it)).ok())
        {
            if let Err(TryLockError::WouldBlock) = lock.try_lock_shared() {
                let what = format!("a board is running on {}", shown(directory));
                let next = "stop it, or copy its files with `roundel cp -r ring:BUCKET FOLDER`";
                return Err(Failure::new(Kind::Failed, what, next));
            }
            locks.push(lock);
        }
        stores.push(store.clone());
    }
    Ok((stores, locks))
}

/// Returns the stores that boards with the SD card image have put on a disk.
fn stores_of_disk(directory: &Path) -> Vec<PathBuf> {
    let entries = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .map_while(Result::ok);
    let folders = entries.filter(|it| it.file_name().to_string_lossy().starts_with("roundel-"));
    folders
        .map(|it| it.path().join("store"))
        .filter(|it| it.is_dir())
        .collect()
}

/// Refuses a target within one of the directories. It need not exist yet.
pub(super) fn check_outside(target: &Path, directories: &[PathBuf]) -> Result<(), Failure> {
    let absolute = std::path::absolute(target).unwrap_or_default();
    let real = absolute.ancestors().find_map(|it| it.canonicalize().ok());
    let contains = |directory: &&PathBuf| {
        let both = directory.canonicalize().ok().zip(real.as_ref());
        both.is_some_and(|(directory, target)| target.starts_with(directory))
    };
    match directories.iter().find(contains) {
        None => Ok(()),
        Some(directory) => Err(Failure::usage(
            format!("{} is within {}", shown(target), shown(directory)),
            "give --to a folder on another disk, because writing may destroy what is left",
        )),
    }
}

/// Refuses stores of different rings. Each store is given as the list of its databases.
pub(super) fn check_one_ring(stores: &[Vec<Source>]) -> Result<(), Failure> {
    let ring = |it: &Source| Some(Roster::from_bytes(it.roster.as_ref()?).ok()?.0.cluster().id);
    let rings: BTreeSet<_> = stores
        .iter()
        .filter_map(|it| it.iter().find_map(ring))
        .collect();
    match rings.len() {
        0 | 1 => Ok(()),
        _ => Err(Failure::usage(
            "these stores belong to different rings",
            "extract them one at a time, or add --merge to keep the newest file of each name",
        )),
    }
}
