//! Guesses which removed files were only renamed.
//!
//! Files are matched by content, because S3 clients rename a file by a copy and a removal.

use std::cmp::Reverse;

use crate::object::detector::HOUR_MS;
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
    /// Returns whether an object that was removed at this time lives on under another name.
    pub(super) fn has(&self, object: &Object, removed_ms: Option<u64>) -> bool {
        self.has_since(Fingerprint::of(object), 0, removed_ms)
    }

    /// Returns whether a file or a folder's marker was copied after its write, and then removed.
    pub(super) fn is_renamed(
        &self,
        (key, object): (&str, &Object),
        written_ms: u64,
        removed_ms: Option<u64>,
    ) -> bool {
        let fingerprint = match key.ends_with('/') && object.size() == 0 {
            true => Fingerprint::of_marker(object),
            false => Fingerprint::of(object),
        };
        self.has_since(fingerprint, written_ms, removed_ms)
    }

    fn has_since(&self, fingerprint: Fingerprint, since_ms: u64, removed_ms: Option<u64>) -> bool {
        let last = self.0[..self.0.partition_point(|it| it.0 <= fingerprint)].last();
        let copied = last
            .filter(|it| it.0 == fingerprint && it.1 >= since_ms)
            .zip(removed_ms);
        copied.is_some_and(|((_, copied_ms), removed_ms)| copied_ms + HOUR_MS >= removed_ms)
    }
}

impl<R: Ring> Objects<R> {
    /// Collects the current contents that were written after a time.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn moves(&self, bucket: &BucketName, since_ms: u64) -> Result<Moves, ObjectError> {
        self.moves_within(bucket, "", since_ms).await
    }

    /// Like [`Objects::moves`], for the keys with a prefix.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn moves_within(
        &self,
        bucket: &BucketName,
        prefix: &str,
        since_ms: u64,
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
                    if object.size() > 0 {
                        moves.push((Fingerprint::of(&object), time_ms));
                    } else if name.ends_with('/') {
                        moves.push((Fingerprint::of_marker(&object), time_ms));
                    }
                }
            }
        }
        moves.sort_unstable();
        Ok(Moves(moves))
    }
}
