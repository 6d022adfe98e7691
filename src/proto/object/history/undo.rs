//! Writes an earlier state again. It copies records and no data, and is itself logged, so it can be
//! repeated or undone.

use super::Moves;
use super::walk::{Name, Walk};
use super::warning::is_scratch_file;
use crate::object::pipeline::Pipeline;
use crate::object::{Condition, ObjectError, Objects, Ring};
use roundel_base::object::{BucketName, Hold, Object, ObjectName};
use roundel_base::version::{Stamp, Version};

/// One step examines at most this many names, and writes at most that many.
const NAMES_MAX: usize = 5_000;
const WRITES_MAX: usize = 256;
/// Writes that run at the same time, and share commits.
pub(super) const CONCURRENT_WRITES_MAX: usize = 64;

/// A step of an undo.
#[derive(Clone, Debug)]
pub struct Undo<'a> {
    /// A file or a folder. It is empty for the whole bucket.
    pub path: &'a str,
    /// The time to go back to. Without one, the removed files are restored.
    pub time: Option<Stamp>,
    /// The renamed files, which do not count as removed.
    pub moves: &'a Moves,
    /// Removes the files that did not exist at that time.
    pub removes_new: bool,
    /// Without this, the changes are only counted.
    pub is_applied: bool,
    /// The writes may use the space that blocks leave free.
    pub may_use_reserve: bool,
    /// The key after which the step begins.
    pub after: Option<&'a str>,
}

/// The result of a step.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Undone {
    /// The number of removed files that come back.
    pub restored: u64,
    /// The number of files that get their earlier content.
    pub reverted: u64,
    /// The bytes of both.
    pub bytes: u64,
    /// The number of files that did not exist at that time.
    pub newer: u64,
    /// The names that were written, each with whether it was removed, and its version.
    pub written: Vec<(ObjectName, bool, Version)>,
    /// If more follows: the key to pass as `after`.
    pub next: Option<String>,
}

impl<R: Ring> Objects<R> {
    /// Takes one step of an undo.
    ///
    /// # Errors
    /// As [`Objects::list`] and [`Objects::put`]. The step may then be repeated.
    pub async fn undo(&self, bucket: &BucketName, undo: &Undo<'_>) -> Result<Undone, ObjectError> {
        let hold = self.hold(Vec::new(), None).await?;
        let (mut walk, mut done) = (Walk::new(self, bucket, undo.path), Undone::default());
        undo.after.inspect(|key| walk.skip_key(key));
        let (mut writes, mut counts) = (Pipeline::new(), (0, 0));
        while done.next.is_none()
            && let Some(name) = walk.next_name().await?
        {
            let wanted = undo.wanted(&mut walk, &name, &mut done).await?;
            if let Some(object) = wanted.filter(|_| undo.is_applied) {
                if writes.len() == CONCURRENT_WRITES_MAX {
                    done.written
                        .extend(writes.pop().await.transpose()?.flatten());
                }
                let write =
                    self.clone()
                        .write_again(name.name.clone(), object, hold, undo.may_use_reserve);
                writes.push(Box::pin(write)).await;
                counts.1 += 1;
            }
            counts.0 += 1;
            if counts.0 == NAMES_MAX || counts.1 == WRITES_MAX {
                done.next = Some(name.name.key().to_owned());
            }
        }
        while let Some(written) = writes.pop().await {
            done.written.extend(written?);
        }
        Ok(done)
    }

    async fn write_again(
        self,
        name: ObjectName,
        object: Option<Object>,
        hold: Hold,
        may_use_reserve: bool,
    ) -> Result<Option<(ObjectName, bool, Version)>, ObjectError> {
        let mut change = self.change(&name, object.as_ref(), Some(hold)).await?;
        (change.is_undo, change.may_use_reserve) = (true, may_use_reserve);
        let written = self.write_logged(&name, change, &Condition::None).await?;
        Ok(written.map(|(version, _)| (name, object.is_none(), version)))
    }
}

impl Undo<'_> {
    /// Returns what must be written under the walk's name, if anything, and counts it.
    async fn wanted<R: Ring>(
        &self,
        walk: &mut Walk<'_, R>,
        name: &Name,
        done: &mut Undone,
    ) -> Result<Option<Option<Object>>, ObjectError> {
        let (key, current) = (name.name.key(), name.object());
        let is_named = key == self.path;
        let is_folder = self.path.is_empty() || self.path.ends_with('/');
        if !(is_named || is_folder || key[self.path.len()..].starts_with('/')) {
            return Ok(None);
        }
        let earlier = match self.time {
            Some(time) => walk.row_at(time).await?.and_then(|row| row.entry.object),
            None if current.is_some() => return Ok(None),
            None => walk.last_object().await?.and_then(|(row, removed_ms)| {
                let is_moved = |it: &Object| match key.ends_with('/') && it.size() == 0 {
                    true => self.moves.has_marker(it, removed_ms),
                    false => self.moves.has(it, removed_ms),
                };
                let is_missed = |it: &Object| !is_scratch_file(key) && !is_moved(it);
                row.entry.object.filter(|it| is_named || is_missed(it))
            }),
        };
        let is_same = |one: &Object, other: &Object| {
            (one.md5, one.size(), &one.metadata) == (other.md5, other.size(), &other.metadata)
        };
        Ok(match (earlier, current) {
            (None, None) => None,
            (None, Some(_)) => {
                done.newer += 1;
                self.removes_new.then_some(None)
            }
            (Some(earlier), Some(current)) if is_same(&earlier, current) => None,
            (Some(earlier), current) => {
                done.restored += u64::from(current.is_none());
                done.reverted += u64::from(current.is_some());
                done.bytes = done.bytes.saturating_add(earlier.size());
                Some(Some(earlier))
            }
        })
    }
}
