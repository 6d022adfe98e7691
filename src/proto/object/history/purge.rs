//! Drops old versions for good, at the owner's request. It only removes records, so it works on a
//! full ring.

use super::AuthorTag;
use super::undo::CONCURRENT_WRITES_MAX;
use super::walk::{Name, Place, Row, Walk};
use crate::object::pipeline::Pipeline;
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::item::Key;
use roundel_base::object::BucketName;
use roundel_base::object::history::entry_key;
use roundel_base::version::Stamp;

/// One step examines at most this many names, and removes about that many entries.
const NAMES_MAX: usize = 5_000;
const REMOVALS_MAX: usize = 256;

/// A step of a purge.
#[derive(Clone, Debug)]
pub struct Purge<'a> {
    /// Drops only what was written after this time, which includes S3's numbered versions.
    pub written_after: Option<Stamp>,
    /// Spares the versions of all other known authors, unless it is empty.
    pub by: &'a [AuthorTag],
    /// Without this, the versions are only counted.
    pub is_applied: bool,
    /// The key after which the step begins.
    pub after: Option<&'a str>,
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Purged {
    /// The number of objects.
    pub versions: u64,
    /// Their bytes, which they may share with others.
    pub bytes: u64,
    /// If more follows: the key to pass as `after`. It may be the same again.
    pub next: Option<String>,
}

impl<R: Ring> Objects<R> {
    /// Takes one step of a purge.
    ///
    /// # Errors
    /// As [`Objects::list`] and [`Objects::delete`]. The step may then be repeated.
    pub async fn purge(
        &self,
        bucket: &BucketName,
        purge: &Purge<'_>,
    ) -> Result<Purged, ObjectError> {
        if purge.is_applied && purge.written_after.is_none_or(|it| it == Stamp(0)) {
            let now_ms = self.next_version().await?.stamp.wall_ms();
            match self.advance_horizon(bucket, now_ms).await {
                Err(_) if self.usage().await?.writable_bytes == 0 => {}
                advanced => advanced?,
            }
        }
        let (mut walk, mut done) = (Walk::new(self, bucket, ""), Purged::default());
        let mut last = purge.after.unwrap_or_default().to_owned();
        walk.skip_key(&last);
        let (mut removals, mut counts) = (Pipeline::new(), (0, 0));
        while done.next.is_none()
            && let Some(name) = walk.next_name().await?
        {
            let (keys, is_whole) = purge.select(&mut walk, &name, &mut done).await?;
            counts = (counts.0 + 1, counts.1 + keys.len());
            if removals.len() == CONCURRENT_WRITES_MAX {
                removals.pop().await.transpose()?;
            }
            let objects = self.clone();
            // The owner has asked for this, and none is current. A marker goes after what it hides.
            let remove = async move {
                for key in keys.into_iter().rev() {
                    objects.remove(key).await?;
                }
                Ok::<(), ObjectError>(())
            };
            removals.push(Box::pin(remove)).await;
            if is_whole {
                name.name.key().clone_into(&mut last);
            }
            if !is_whole || counts.0 == NAMES_MAX || counts.1 >= REMOVALS_MAX {
                done.next = Some(last.clone());
            }
        }
        while removals.pop().await.transpose()?.is_some() {}
        if counts.1 > 0 {
            self.note_garbage().await;
        }
        Ok(done)
    }
}

impl Purge<'_> {
    /// Returns the keys to remove under the walk's name, newest first, and whether these are all.
    async fn select<R: Ring>(
        &self,
        walk: &mut Walk<'_, R>,
        name: &Name,
        done: &mut Purged,
    ) -> Result<(Vec<Key>, bool), ObjectError> {
        // Each key, with whether it is that of a marker.
        let mut chosen: Vec<(Key, bool)> = Vec::new();
        let (mut has_newer, mut has_newer_null, mut is_whole) = (false, false, true);
        while is_whole && let Some(row) = walk.next_row().await? {
            let is_marker = row.entry.object.is_none();
            let is_chosen = self.is_chosen(name, &row, (has_newer, has_newer_null));
            if row.place == Place::Log || name.is_current(&row) {
                (has_newer, has_newer_null) = (true, has_newer_null || !row.entry.is_numbered);
            }
            if !is_chosen {
                // The markers so far say when this version was removed.
                chosen.retain(|(_, is_marker)| !is_marker);
                continue;
            }
            done.versions += u64::from(!is_marker);
            let bytes = row.entry.object.as_ref().map_or(0, |it| it.size());
            done.bytes = done.bytes.saturating_add(bytes);
            let markers = chosen.iter().filter(|it| it.1).count();
            if self.is_applied && !(is_marker && markers == REMOVALS_MAX) {
                chosen.push((entry_key(row.letter(), &name.name, row.id), is_marker));
            }
            is_whole = chosen.len() - markers <= REMOVALS_MAX;
        }
        let keys = chosen.into_iter().filter(|it| is_whole || !it.1);
        Ok((keys.map(|it| it.0).collect(), is_whole))
    }

    fn is_chosen(&self, name: &Name, row: &Row, (has_newer, has_newer_null): (bool, bool)) -> bool {
        let is_below_head = name.lookup.is_some() || name.head.is_none_or(|head| row.id < head);
        let is_numbered_marker = row.entry.is_numbered && row.entry.object.is_none();
        match (row.place, self.written_after) {
            (_, Some(time)) if row.id.stamp <= time => false,
            _ if row.writer().is_outside(self.by) => false,
            (Place::Trash(..), _) => true,
            _ if name.is_current(row) && row.entry.object.is_some() => false,
            (Place::Misdated, time) => time.is_some() || !row.entry.is_numbered,
            (Place::Log, Some(Stamp(0))) => {
                is_below_head && (has_newer || row.entry.object.is_none())
            }
            (Place::Log, Some(_)) => is_below_head && (has_newer || is_numbered_marker),
            (Place::Log, None) => is_below_head && has_newer_null && !row.entry.is_numbered,
            (Place::Head { .. }, _) => false,
        }
    }
}
