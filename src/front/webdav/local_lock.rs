//! The WebDAV locks that only this board knows: those beyond their key's share of the strong keys.
//! davfs2 locks every file that it has yet to upload, which may be thousands.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::time::Time;
use roundel_proto::object::folder::Lock;

/// The memory for the locks of one key, and for all.
const HOLDER_BYTES_MAX: usize = 6 << 20;
const BYTES_MAX: usize = 16 << 20;
/// The locks below a folder that a query returns. An If header names fewer.
const BELOW_MAX: usize = 128;

#[derive(Default)]
pub(crate) struct LocalLocks {
    /// Each lock and its end, by its path with a final slash, and its id.
    locks: BTreeMap<(String, [u8; 16]), (Lock, Time)>,
    bytes: BTreeMap<String, usize>,
    next_sweep: Time,
}

fn path_of(bucket: &str, key: &str) -> String {
    format!("{bucket}/{key}{}", if key.is_empty() { "" } else { "/" })
}

fn bytes_of(lock: &Lock) -> usize {
    384 + 2 * lock.key.len() + lock.owner.len()
}

impl LocalLocks {
    /// Returns the locks on a name and on its folders, and with `is_deep` some of those below it.
    pub(crate) fn around(
        &mut self,
        (bucket, key): (&str, &str),
        is_deep: bool,
        now: Time,
    ) -> Vec<Lock> {
        if now >= self.next_sweep {
            self.next_sweep = now + Duration::from_secs(1);
            let ended = self.locks.values().filter(|(_, end)| *end <= now);
            Vec::from_iter(ended.map(|(lock, _)| lock.clone()))
                .iter()
                .for_each(|lock| _ = self.remove(lock));
        }
        let path = path_of(bucket, key);
        let on = |path: &str| {
            self.locks
                .range((path.to_owned(), [0; 16])..=(path.to_owned(), [0xff; 16]))
                .take(BELOW_MAX)
        };
        let above = path.match_indices('/').flat_map(|(at, _)| on(&path[..=at]));
        let below = self
            .locks
            .range((path.clone(), [0xff; 16])..)
            .take_while(|((locked, _), _)| is_deep && locked.starts_with(&path));
        above
            .chain(below.take(BELOW_MAX))
            .map(|(_, (lock, _))| lock.clone())
            .collect()
    }

    /// Adds or renews a lock. Returns false if it exceeds a limit, and must be removed again.
    pub(crate) fn insert(&mut self, lock: &Lock, now: Time) -> bool {
        self.remove(lock);
        let end = now + Duration::from_secs(lock.timeout_s.into());
        self.locks.insert(
            (path_of(&lock.bucket, &lock.key), lock.id),
            (lock.clone(), end),
        );
        let own = self.bytes.entry(lock.holder.clone()).or_default();
        *own += bytes_of(lock);
        *own <= HOLDER_BYTES_MAX && self.bytes.values().sum::<usize>() <= BYTES_MAX
    }

    /// Returns whether this board had the lock.
    pub(crate) fn remove(&mut self, lock: &Lock) -> bool {
        let existed = self
            .locks
            .remove(&(path_of(&lock.bucket, &lock.key), lock.id))
            .is_some();
        self.bytes.retain(|holder, bytes| {
            *bytes -= bytes_of(lock) * usize::from(existed && *holder == lock.holder);
            *bytes > 0
        });
        existed
    }
}
