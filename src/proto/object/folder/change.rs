//! Copies, moves and removes files and folders, and changes the metadata of a file.
//!
//! A move copies all records, and then removes each source. There is no journal: after a crash
//! every file is in at least one place, and a retry merges the two folders.
//!
//! An upload that races with a move or a change of metadata wins. These write a version directly
//! above the one that they have read, which is below that of any later upload. A bucket with
//! history must record when a name was removed, so there the source is read again and removed as
//! usual. An upload that is in flight just then may go to the trash.

use std::future::Future;

use super::{Resource, below, marker_of, parent_of};
use crate::object::pipeline::Pipeline;
use crate::object::{Condition, ListRequest, ObjectError, Objects, Ring, check_metadata};
use roundel_base::call::{CallError, Reply};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::object::history::{Entry, Head, LOG, VersionId, entry_key};
use roundel_base::object::{Hold, Metadata, ObjectName, Stored, key};
use roundel_base::site::mark_left_out;
use roundel_base::version::Version;

/// The most files that [`Objects::contents`] lists.
pub const FILES_MAX: usize = 10_000;
const CONCURRENT_MAX: usize = 8;
/// The files that one step of a removal takes.
const REMOVALS_MAX: usize = 256;

/// The result of a procedure on many names.
#[derive(Clone, Debug, Default)]
pub struct Changes {
    /// The names that were written, each with whether it was removed, and its version.
    pub written: Vec<(ObjectName, bool, Version)>,
    /// The names on which it has failed.
    pub failed: Vec<(ObjectName, ObjectError)>,
}

/// A copy or a move. Neither name lies below the other.
#[derive(Clone, Copy, Debug)]
pub struct Relocation<'a> {
    /// The source.
    pub from: &'a ObjectName,
    /// The destination. A folder of that name is merged with the source.
    pub to: &'a ObjectName,
    /// The keys to take, relative to the source: the empty text for a file, or else those of
    /// [`Objects::contents`].
    pub keys: &'a [String],
    /// The source is removed.
    pub is_move: bool,
    /// The time of the writes, in milliseconds since 1970.
    pub time_ms: u64,
    /// The source's bucket is left out of an off-site copy, and so the copies must be.
    pub is_left_out: bool,
}

/// A file that was copied, with the write that was its content and the version of the copy.
struct Copied {
    to: ObjectName,
    source: VersionId,
    version: Version,
}

impl<R: Ring> Objects<R> {
    /// Lists the keys of a folder, relative to its name, or returns `None` if it has too many.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn contents(&self, folder: &ObjectName) -> Result<Option<Vec<String>>, ObjectError> {
        let (mut after, mut all) = (None, Vec::new());
        loop {
            let (keys, next) = self.contents_after(folder, after).await?;
            all.extend(keys);
            after = next;
            if all.len() > FILES_MAX || after.is_none() {
                return Ok((all.len() <= FILES_MAX).then_some(all));
            }
        }
    }

    /// Lists one page of those keys. Also returns the position of the next page.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn contents_after(
        &self,
        folder: &ObjectName,
        after: Option<String>,
    ) -> Result<(Vec<String>, Option<String>), ObjectError> {
        let request = ListRequest {
            after,
            ..below(folder.key(), limit::PAGE_ITEMS_MAX)
        };
        let relative = |key: &str, _| key[folder.key().len()..].to_owned();
        let page = self.list_with(folder.bucket(), &request, relative).await?;
        Ok((page.entries, page.next))
    }

    /// Copies or moves. A file that cannot be copied stays where it is.
    pub async fn relocate(&self, relocation: Relocation<'_>) -> Changes {
        let Relocation {
            from,
            to,
            time_ms,
            is_left_out,
            ..
        } = relocation;
        let join = |base: &ObjectName, rest: &str| {
            ObjectName::new(base.bucket().clone(), &format!("{}{rest}", base.key())).ok()
        };
        let pairs = relocation
            .keys
            .iter()
            .filter_map(|it| join(from, it).zip(join(to, it)));
        let mut changes = Changes::default();
        let copy = |objects: Self, from, to| objects.copy_current(from, to, time_ms, is_left_out);
        let copies = self.for_each(pairs, &mut changes, copy).await;
        let written = copies
            .iter()
            .map(|(_, it)| (it.to.clone(), false, it.version));
        changes.written.extend(written);
        if relocation.is_move && !copies.is_empty() {
            self.keep_parent(from, time_ms).await;
            let removals = self
                .for_each(copies, &mut changes, Self::remove_copied)
                .await;
            changes
                .written
                .extend(removals.into_iter().map(|(name, it)| (name, true, it)));
        }
        changes
    }

    /// Runs a procedure on each name, several at a time. Returns the results that are not `None`.
    async fn for_each<A, T: Send + 'static, F>(
        &self,
        all: impl IntoIterator<Item = (ObjectName, A)>,
        changes: &mut Changes,
        procedure: impl Fn(Self, ObjectName, A) -> F,
    ) -> Vec<(ObjectName, T)>
    where
        F: Future<Output = Result<Option<T>, ObjectError>> + Send + 'static,
    {
        let (mut running, mut results) = (Pipeline::new(), Vec::new());
        let mut all = Vec::from_iter(all).into_iter();
        loop {
            // After a failure the ring is probably full or unavailable, so the rest is not tried.
            if running.len() < CONCURRENT_MAX
                && changes.failed.len() < CONCURRENT_MAX
                && let Some((name, argument)) = all.next()
            {
                let work = procedure(self.clone(), name.clone(), argument);
                running
                    .push(Box::pin(async move { (name, work.await) }))
                    .await;
                continue;
            }
            match running.pop().await {
                Some((name, Ok(result))) => results.extend(result.map(|it| (name, it))),
                Some((name, Err(error))) => changes.failed.push((name, error)),
                None => return results,
            }
        }
    }

    async fn copy_current(
        self,
        from: ObjectName,
        to: ObjectName,
        time_ms: u64,
        is_left_out: bool,
    ) -> Result<Option<Copied>, ObjectError> {
        let hold = self.hold(Vec::new(), None).await?;
        let current = self.current(&from).await?;
        let Some((source, mut object)) = current.and_then(|it| Some((it.id, it.entry.object?)))
        else {
            return Ok(None);
        };
        object.set_copy_time(time_ms);
        if is_left_out {
            mark_left_out(&mut object.metadata, from.bucket().as_str());
            crate::object::check_metadata(&object.metadata)?;
        }
        let version = self
            .commit(&to, object, Some(hold), &Condition::None)
            .await?
            .version;
        Ok(Some(Copied {
            to,
            source,
            version,
        }))
    }

    /// Removes the source of a move, unless it was written again.
    async fn remove_copied(
        self,
        name: ObjectName,
        copied: Copied,
    ) -> Result<Option<Version>, ObjectError> {
        let change = self.change(&name, None, None).await?;
        if change.at.is_some() {
            return self.remove_moved(&name, copied.source, change).await;
        }
        let [_, version] = copied.source.versions_above();
        self.write_at(key::object(&name), None, version, None)
            .await?;
        Ok(Some(version))
    }

    /// Gives the folder around a name a marker, if that name is its only entry. If this fails, the
    /// empty folder disappears, which must not prevent the removal.
    pub async fn keep_parent(&self, name: &ObjectName, time_ms: u64) {
        let request = ListRequest {
            delimiter: "/".to_owned(),
            ..below(parent_of(name.key()), 2)
        };
        if let Ok(marker) = ObjectName::new(name.bucket().clone(), &request.prefix)
            && let Ok(page) = self.list(name.bucket(), &request).await
            && page.entries.len() + page.folders.len() == 1
        {
            let _ = self.put_empty(&marker, time_ms, &Condition::None).await;
        }
    }

    /// Removes the first files of a folder after a key. Returns the key after which more follow.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn remove_some(
        &self,
        folder: &ObjectName,
        after: Option<String>,
        changes: &mut Changes,
    ) -> Result<Option<String>, ObjectError> {
        let request = ListRequest {
            after,
            ..below(folder.key(), REMOVALS_MAX)
        };
        let name = |key: &str, _| {
            ObjectName::new(folder.bucket().clone(), key)
                .ok()
                .zip(Some(()))
        };
        let page = self.list_with(folder.bucket(), &request, name).await?;
        let remove = |it: Self, name, ()| async move { it.delete(&name, &Condition::None).await };
        let names = Vec::from_iter(page.entries.into_iter().flatten());
        let removals = self.for_each(names, changes, remove).await;
        changes
            .written
            .extend(removals.into_iter().map(|(name, it)| (name, true, it)));
        Ok(page.next.filter(|_| changes.failed.is_empty()))
    }

    /// Changes the metadata of a file or a folder. It makes no new version, so an entry of the log
    /// changes too. Of two such changes at the same time, one may be lost.
    ///
    /// # Errors
    /// As [`Objects::get`] and [`Objects::put`], or the error of `change`.
    pub async fn amend(
        &self,
        (name, resource): (&ObjectName, &Resource),
        time_ms: u64,
        change: impl Fn(&mut Metadata) -> Result<(), ObjectError>,
    ) -> Result<(), ObjectError> {
        let marker = marker_of(name).filter(|_| resource.is_folder());
        let (name, hold) = (
            marker.as_ref().unwrap_or(name),
            self.hold(Vec::new(), None).await?,
        );
        if *resource == Resource::Folder(None) {
            self.put_empty(name, time_ms, &Condition::None).await?;
        }
        let (value, version) = self
            .read_versioned(key::object(name))
            .await?
            .ok_or(ObjectError::NoSuchKey)?;
        let (mut head, mut logged) = (
            Head::from_value(&value).ok_or(ObjectError::Unreadable)?,
            None,
        );
        if let Head::Object(object, tag) = &mut head {
            change(&mut object.metadata)?;
            check_metadata(&object.metadata)?;
            logged = Some(tag.map_or(VersionId::of(version), |it| it.id));
            self.write_above(key::object(name), head.to_value(), version, hold)
                .await?;
        }
        if self.change(name, None, Some(hold)).await?.at.is_none() {
            return Ok(());
        } else if logged.is_none() {
            logged = self.first_entry(name, false).await?.map(|it| it.id);
        }
        let key = entry_key(LOG, name, logged.ok_or(ObjectError::NoSuchKey)?);
        let Some((value, version)) = self.read_versioned(key.clone()).await? else {
            return Ok(());
        };
        let mut entry = Entry::from_value(&value).ok_or(ObjectError::Unreadable)?;
        let object = entry.object.as_mut().ok_or(ObjectError::NoSuchKey)?;
        change(&mut object.metadata)?;
        check_metadata(&object.metadata)?;
        self.write_above(key, entry.to_value(), version, hold).await
    }

    async fn read_versioned(&self, key: Key) -> Result<Option<(Value, Version)>, ObjectError> {
        match self.read_record(key).await {
            Ok(Reply::Value { value, version, .. }) => Ok(Some((value, version))),
            Ok(_) | Err(CallError::NotFound) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Writes a new version that has the same [`VersionId`]. It counts up in the bytes of the board
    /// that follow the id, and ends in random ones.
    async fn write_above(
        &self,
        key: Key,
        value: Value,
        read: Version,
        hold: Hold,
    ) -> Result<(), ObjectError> {
        let mut node = *read.node.as_bytes();
        let count = u64::from_be_bytes(std::array::from_fn(|at| node[8 + at])).saturating_add(1);
        node[8..16].copy_from_slice(&count.to_be_bytes());
        node[16..].copy_from_slice(&self.ring().random());
        let version = Version {
            node: Id::from_bytes(node),
            ..read
        };
        self.write_at(key, Some(value), version, Some(hold))
            .await
            .map(drop)
    }
}
