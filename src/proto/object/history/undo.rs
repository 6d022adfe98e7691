//! Writes an earlier state again. It copies records and no data, and is itself logged, so it can be
//! repeated or undone.

use super::clash::Ancestors;
use super::walk::{NEWEST_KEPT, Name, Place, State, Walk};
use super::{AuthorTag, Moves};
use crate::object::detector::name::{is_lock, is_temporary};
use crate::object::detector::{HOUR_MS, MINUTE_MS, WINDOW_MS};
use crate::object::pipeline::Pipeline;
use crate::object::{Condition, ObjectError, Objects, Ring};
use roundel_base::mtime;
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
    /// With a time: keeps the changes of all other known authors, unless it is empty.
    pub by: &'a [AuthorTag],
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

/// The files that a step has not restored, although the owner may want them.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct LeftOut {
    /// Removed files whose content was written under another name shortly before.
    pub renamed: u64,
    /// Removed files that have the name of a lock or of a temporary file.
    pub temporary: u64,
    /// Files that were replaced or removed in the two weeks before the time.
    pub earlier: u64,
    /// Files that were written after the time, and then replaced or removed.
    pub later: u64,
    /// Files whose version at that time may have been thinned.
    pub thinned: u64,
    /// Files that another author has replaced or removed after the time.
    pub others: u64,
    /// Removed files that have the name of a folder, or whose folder has the name of a file.
    pub blocked: u64,
    /// The number of names at the path, now or in the history.
    pub names: u64,
    /// Without a time: the last removal that is undone, in milliseconds since 1970.
    pub removed_ms: Option<u64>,
}

/// The result of an undo for one name.
enum Outcome {
    /// The name, whether it was removed, and its version. `None` if nothing was written.
    Written(Option<(ObjectName, bool, Version)>),
    /// A file of this size stays removed, because a folder or a file is in its way.
    Blocked(u64),
}

impl Outcome {
    fn add_to(self, done: &mut Undone, left: &mut LeftOut) {
        match self {
            Outcome::Written(written) => done.written.extend(written),
            Outcome::Blocked(bytes) => {
                done.restored -= 1;
                done.bytes = done.bytes.saturating_sub(bytes);
                left.blocked += 1;
            }
        }
    }
}

impl<R: Ring> Objects<R> {
    /// Takes one step of an undo.
    ///
    /// # Errors
    /// As [`Objects::list`] and [`Objects::put`]. The step may then be repeated.
    pub async fn undo(&self, bucket: &BucketName, undo: &Undo<'_>) -> Result<Undone, ObjectError> {
        Ok(self.undo_with_account(bucket, undo, false).await?.0)
    }

    /// Like [`Objects::undo`]. `wants_all` includes the files that seem renamed or temporary, and
    /// those that are blocked.
    ///
    /// # Errors
    /// As [`Objects::undo`].
    pub async fn undo_with_account(
        &self,
        bucket: &BucketName,
        undo: &Undo<'_>,
        wants_all: bool,
    ) -> Result<(Undone, LeftOut), ObjectError> {
        let (hold, mut left) = (self.hold(Vec::new(), None).await?, LeftOut::default());
        let (mut walk, mut done) = (Walk::new(self, bucket, undo.path), Undone::default());
        undo.after.inspect(|key| walk.skip_key(key));
        let (mut writes, mut counts) = (Pipeline::<Result<Outcome, ObjectError>>::new(), (0, 0));
        let mut ancestors = Ancestors::default();
        while done.next.is_none()
            && let Some(name) = walk.next_name().await?
        {
            let earlier = undo.earlier(&mut walk, &name, wants_all, &mut left).await?;
            let wanted = earlier.and_then(|it| undo.wanted(it, name.object(), &mut done));
            if let Some(object) = wanted {
                if writes.len() == CONCURRENT_WRITES_MAX
                    && let Some(outcome) = writes.pop().await
                {
                    outcome?.add_to(&mut done, &mut left);
                }
                let may_clash = name.object().is_none() && !wants_all;
                let is_below_file = may_clash && ancestors.has_file(self, &name.name).await?;
                // A folder in the way is newer, so `removes_new` removes it later in the walk.
                let may_clash = may_clash && !undo.removes_new;
                let size = object.as_ref().map_or(0, Object::size);
                // With a time, the bucket had this file beside the others that come back.
                ancestors.note_write(&name.name, size > 0 && undo.time.is_none());
                let (objects, name) = (self.clone(), name.name.clone());
                let (is_applied, may_use_reserve) = (undo.is_applied, undo.may_use_reserve);
                let write = async move {
                    let folder = objects.folder(name.bucket(), name.key());
                    if is_below_file || (may_clash && size > 0 && folder.await?.is_some()) {
                        return Ok(Outcome::Blocked(size));
                    } else if !is_applied {
                        return Ok(Outcome::Written(None));
                    }
                    let written = objects.write_again(&name, object, hold, may_use_reserve);
                    written.await.map(Outcome::Written)
                };
                writes.push(Box::pin(write)).await;
                counts.1 += usize::from(undo.is_applied);
            }
            counts.0 += 1;
            if counts.0 == NAMES_MAX || counts.1 == WRITES_MAX {
                done.next = Some(name.name.key().to_owned());
            }
        }
        while let Some(outcome) = writes.pop().await {
            outcome?.add_to(&mut done, &mut left);
        }
        Ok((done, left))
    }

    async fn write_again(
        &self,
        name: &ObjectName,
        mut object: Option<Object>,
        hold: Hold,
        may_use_reserve: bool,
    ) -> Result<Option<(ObjectName, bool, Version)>, ObjectError> {
        // Clients that compare upload times must see the change. Empty objects are skipped,
        // because `Moves` identifies a folder's marker by its exact time.
        if let Some(object) = object.as_mut().filter(|it| it.size() > 0) {
            object.set_copy_time(self.next_version().await?.stamp.wall_ms());
        }
        let mut change = self.change(name, object.as_ref(), Some(hold)).await?;
        (change.is_undo, change.may_use_reserve) = (true, may_use_reserve);
        let written = self.write_logged(name, change, &Condition::None).await?;
        Ok(written.map(|(version, _)| (name.clone(), object.is_none(), version)))
    }
}

impl Undo<'_> {
    /// Returns the object that the walk's name had, if any, or `None` if the name is left as it is.
    async fn earlier<R: Ring>(
        &self,
        walk: &mut Walk<'_, R>,
        name: &Name,
        wants_all: bool,
        left: &mut LeftOut,
    ) -> Result<Option<Option<Object>>, ObjectError> {
        let key = name.name.key();
        let is_folder = self.path.is_empty() || self.path.ends_with('/');
        if !(key == self.path || is_folder || key[self.path.len()..].starts_with('/')) {
            return Ok(None);
        }
        left.names += 1;
        let may_guess = !wants_all && key != self.path && name.object().is_none();
        if let Some(time) = self.time {
            let state = match self.by {
                [] => walk.state_at(time).await?,
                _ => self.state_without_authors(walk, time).await?,
            };
            if let Some(row) = state
                .row
                .as_ref()
                .filter(|it| it.id.stamp > time || it.writer().is_outside(self.by))
            {
                let object = row.entry.object.clone();
                let is_change = row.id.stamp > time && !row.entry.is_undo && !is_temporary(key);
                left.others += u64::from(is_change && is_loss(walk, object.as_ref(), time).await?);
                left.thinned += u64::from(state.is_thinned);
                return Ok((!(may_guess && is_lock(key))).then_some(object));
            }
            let row = state.row.as_ref().filter(|it| !it.entry.is_undo);
            let age_ms = row.map_or(u64::MAX, |it| {
                time.wall_ms().saturating_sub(it.id.time_ms())
            });
            let object = state.row.and_then(|it| it.entry.object);
            // The time of a warning ignores empty and temporary files.
            let mut is_earlier = object.is_none() && age_ms < MINUTE_MS && !is_lock(key);
            if !is_temporary(key) {
                left.thinned += u64::from(state.is_thinned);
                left.later += u64::from(state.has_later_loss);
                is_earlier |= age_ms < WINDOW_MS && has_other(walk, object.as_ref()).await?;
            }
            left.earlier += u64::from(is_earlier);
            let is_left = may_guess && object.is_some() && is_lock(key);
            left.temporary += u64::from(is_left);
            return Ok((!is_left).then_some(object));
        }
        if name.object().is_none()
            && let Some((row, removed_ms)) = walk.last_object().await?
            && let Some(object) = row.entry.object
        {
            if may_guess && is_temporary(key) {
                left.temporary += 1;
            } else if may_guess
                && self
                    .moves
                    .is_renamed((key, &object), row.id.time_ms(), removed_ms)
            {
                left.renamed += 1;
            } else {
                left.removed_ms = left.removed_ms.max(removed_ms);
                return Ok(Some(Some(object)));
            }
        }
        Ok(None)
    }

    /// Returns the state that the walk's name would have without the chosen authors' changes since
    /// a time.
    async fn state_without_authors<R: Ring>(
        &self,
        walk: &mut Walk<'_, R>,
        time: Stamp,
    ) -> Result<State, ObjectError> {
        let (mut state, mut newer, mut is_lost) = (State::default(), 0, false);
        // Another author's removal or undo stands, unless it has only cleared up after the chosen.
        let mut cleanup = None;
        while let Some(row) = walk.next_row().await? {
            let is_gone = |at| at <= time || row.deleter().is_outside(self.by);
            // A head without its entry was written during this walk.
            let is_others =
                row.writer().is_outside(self.by) || row.place == Place::Head { is_logged: true };
            if row.is_misdated() || row.deleted_at().is_some_and(is_gone) {
                continue;
            } else if row.id.stamp > time && !is_others {
                let has_content = row.entry.object.as_ref().is_some_and(|it| it.size() > 0);
                state.has_later_loss |= is_lost && has_content && !row.entry.is_undo;
                (cleanup, newer, is_lost) = (None, newer + 1, !row.entry.is_undo);
                state.is_thinned =
                    newer >= NEWEST_KEPT && row.id.time_ms() / HOUR_MS == time.wall_ms() / HOUR_MS;
            } else if row.id.stamp > time && (row.entry.is_undo || row.entry.object.is_none()) {
                cleanup.get_or_insert(row);
            } else {
                state.row = Some(row);
                break;
            }
        }
        state.row = cleanup.or(state.row);
        state.is_thinned &= state.row.is_some();
        Ok(state)
    }

    /// Returns what must be written under a name, if anything, and counts it.
    fn wanted(
        &self,
        earlier: Option<Object>,
        current: Option<&Object>,
        done: &mut Undone,
    ) -> Option<Option<Object>> {
        match (earlier, current) {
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
        }
    }
}

/// Returns whether a file is as it was, or as an undo has restored it.
fn is_same(earlier: &Object, current: &Object) -> bool {
    let fields = |object: &Object| {
        let all = object.metadata.iter().cloned();
        Vec::from_iter(all.filter(|(name, _)| name != mtime::FIELD))
    };
    (earlier.md5, earlier.size()) == (current.md5, current.size())
        && (earlier.metadata == current.metadata
            || (earlier.modified_ms(), fields(earlier)) == (current.modified_ms(), fields(current)))
}

/// Returns whether a removal or this object has taken the place of other content since a time.
async fn is_loss<R: Ring>(
    walk: &mut Walk<'_, R>,
    object: Option<&Object>,
    time: Stamp,
) -> Result<bool, ObjectError> {
    let Some(object) = object else {
        return Ok(true);
    };
    let then = walk
        .state_at(time)
        .await?
        .row
        .and_then(|it| it.entry.object);
    Ok(then.is_some_and(|it| it.md5 != object.md5))
}

/// Returns whether the next older content that is not empty differs from this one.
async fn has_other<R: Ring>(
    walk: &mut Walk<'_, R>,
    object: Option<&Object>,
) -> Result<bool, ObjectError> {
    while let Some(row) = walk.next_row().await? {
        if let Some(older) = row.entry.object.filter(|it| it.size() > 0) {
            return Ok(object.is_none_or(|it| it.md5 != older.md5));
        }
    }
    Ok(false)
}
