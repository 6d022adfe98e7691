//! Guesses which removed files were only renamed.
//!
//! Files are matched by content, because S3 clients rename a file by a copy and a removal. Their
//! room is matched by extent, because a second upload of equal content has blocks of its own.

use std::cmp::Reverse;

use crate::object::detector::{HOUR_MS, hash};
use crate::object::list::Cursor;
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::object::history::Head;
use roundel_base::object::{BucketName, Object, key};
use roundel_base::{limit, mtime};

/// The recent writes that are remembered, at 16 bytes each. Older moves count as removals.
const MOVES_MAX: usize = 131_072;

/// Identifies a content. A client cannot choose other bytes that have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint(u64);

impl Fingerprint {
    pub(super) fn of(object: &Object) -> Self {
        let md5 = u128::from_le_bytes(object.md5);
        Fingerprint(md5 as u64 ^ (md5 >> 64) as u64 ^ object.size().rotate_left(32))
    }

    /// Identifies the blocks of an object, if it has any.
    fn of_blocks(object: &Object) -> Option<Self> {
        let extent = object.content.parts().first()?.extent;
        Some(Fingerprint(hash(0, &extent.0)))
    }

    /// Identifies a file, unless it is empty, or a folder's marker.
    fn of_file_or_marker(key: &str, object: &Object) -> Option<Self> {
        match object.size() {
            0 => key.ends_with('/').then(|| Fingerprint::of_marker(object)),
            _ => Some(Fingerprint::of(object)),
        }
    }

    /// Identifies a folder's marker, which is empty, by its date. A move keeps that.
    fn of_marker(object: &Object) -> Self {
        let nanos = object.header(mtime::FIELD).and_then(mtime::parse);
        Fingerprint(nanos.map_or(object.time_ms, |it| (it / 1_000_000) as u64))
    }
}

/// The contents that were written lately, each with the time of its last write. Clients move a
/// file by a copy and a removal, so only its content shows that it still exists.
#[derive(Debug, Default)]
pub struct Moves(Vec<(Fingerprint, u64)>);

impl Moves {
    /// Returns whether a file or a folder's marker was copied after its write, and then removed.
    pub(super) fn is_renamed(
        &self,
        (key, object): (&str, &Object),
        written_ms: u64,
        removed_ms: Option<u64>,
    ) -> bool {
        let copied_ms = Fingerprint::of_file_or_marker(key, object)
            .and_then(|it| self.last_write_ms(it))
            .filter(|it| *it >= written_ms);
        let times = copied_ms.zip(removed_ms);
        times.is_some_and(|(copied_ms, removed_ms)| copied_ms + HOUR_MS >= removed_ms)
    }

    fn last_write_ms(&self, fingerprint: Fingerprint) -> Option<u64> {
        let last = self.0[..self.0.partition_point(|it| it.0 <= fingerprint)].last();
        last.filter(|it| it.0 == fingerprint).map(|it| it.1)
    }
}

/// The blocks of the current files that were written lately.
pub(super) struct SharedBlocks(Moves);

impl SharedBlocks {
    /// Returns whether an old version takes no room, because a current file has its blocks.
    pub(super) fn has(&self, object: &Object) -> bool {
        Fingerprint::of_blocks(object).is_some_and(|it| self.0.last_write_ms(it).is_some())
    }
}

impl<R: Ring> Objects<R> {
    /// Collects the current contents with a prefix that were written after a time.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn moves(
        &self,
        bucket: &BucketName,
        prefix: &str,
        since_ms: u64,
    ) -> Result<Moves, ObjectError> {
        self.recent_writes((bucket, prefix), since_ms, Fingerprint::of_file_or_marker)
            .await
    }

    /// Collects the blocks of the current files that were written after a time.
    pub(super) async fn shared_blocks(
        &self,
        bucket: &BucketName,
        since_ms: u64,
    ) -> Result<SharedBlocks, ObjectError> {
        let writes = self.recent_writes((bucket, ""), since_ms, |_, it| Fingerprint::of_blocks(it));
        writes.await.map(SharedBlocks)
    }

    async fn recent_writes(
        &self,
        (bucket, prefix): (&BucketName, &str),
        since_ms: u64,
        identify: fn(&str, &Object) -> Option<Fingerprint>,
    ) -> Result<Moves, ObjectError> {
        let (mut heads, mut moves) = (
            Cursor::new(key::OBJECTS, &format!("{bucket}/{prefix}")),
            Vec::new(),
        );
        while let Some(page) = heads.next_records(self, limit::PAGE_ITEMS_MAX).await? {
            if moves.len() + page.len() > MOVES_MAX {
                moves.sort_unstable_by_key(|(_, time_ms)| Reverse(*time_ms));
                moves.truncate(MOVES_MAX / 2);
            }
            for (name, value, version) in page {
                let time_ms = version.stamp.wall_ms();
                if time_ms + HOUR_MS >= since_ms
                    && let Some(Head::Object(object, Some(_))) = Head::from_value(&value)
                {
                    moves.extend(identify(&name, &object).map(|it| (it, time_ms)));
                }
            }
        }
        moves.sort_unstable();
        Ok(Moves(moves))
    }
}
