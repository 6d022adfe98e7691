//! Keeps backup programs from relying on a file whose content the ring does not have.
//!
//! Once the owner carries on without the board that has the content, such a file is not listed, so
//! programs upload it again. restic trusts its index instead of a listing. Its next snapshot would
//! refer to the missing packs, and is refused until the index has been rewritten without them.
//!
//! The evidence is the removal of an index file while those packs are not listed. It is kept as an
//! empty *marker* file in the repository, so that it holds on every board, also on a later one.

use std::time::Duration;

use super::detector::name::Restic;
use super::{Condition, Entry, ListRequest, Listing, ObjectError, Objects, Ring};
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::integrity::IncompleteFiles;
use roundel_base::object::{BucketName, Object, ObjectName};

/// A request waits this often, and this long each time, for the audit.
const POLLS: (u32, Duration) = (100, Duration::from_millis(100));
/// The folder of the markers within a repository.
pub(crate) const MARKERS: &str = "roundel-index/";

/// Names the marker of an index that still refers to a damaged pack that was removed.
pub(crate) fn outdated_marker(repository: &str) -> String {
    format!("{repository}{MARKERS}outdated")
}

/// Names the marker of an index that was rewritten without the packs with this digest.
pub(crate) fn repaired_marker(repository: &str, digest: u128) -> String {
    format!("{repository}{MARKERS}without-{digest:032x}")
}

/// Returns the name of a marker, which is shorter than that of any file of its repository.
fn beside(file: &ObjectName, marker: &str) -> ObjectName {
    let key = marker.split_once('/').map_or(marker, |it| it.1);
    ObjectName::new(file.bucket().clone(), key).expect("a shorter key is valid")
}

impl<R: Ring> Objects<R> {
    /// Returns the incomplete files, or `None` while the board is still looking for them.
    pub async fn poll_incomplete(&self) -> Option<IncompleteFiles> {
        if let Ok(Reply::Incomplete(files)) = self.ring.call(Call::Incomplete).await {
            return files.map(|it| *it);
        }
        Some(IncompleteFiles::default())
    }

    /// Returns the incomplete files.
    ///
    /// # Errors
    /// If the board is still looking for them after ten seconds.
    pub async fn incomplete(&self) -> Result<IncompleteFiles, CallError> {
        for _ in 0..POLLS.0 {
            match self.poll_incomplete().await {
                Some(files) => return Ok(files),
                None => self.ring.sleep(POLLS.1).await,
            }
        }
        Err(CallError::unavailable(
            "this board is checking which files it has; try again in a minute",
        ))
    }

    /// Fails with [`ObjectError::NoSuchKey`] for a file that listings leave out.
    pub async fn check_complete(&self, object: &Object) -> Result<(), ObjectError> {
        match !object.content.parts().is_empty() && self.incomplete().await?.hides(object) {
            true => Err(ObjectError::NoSuchKey),
            false => Ok(()),
        }
    }

    /// Like [`Objects::list`], for a client. A page that is not the last may be empty.
    pub async fn list_complete(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
    ) -> Result<Listing<Entry>, ObjectError> {
        self.list_complete_with(bucket, request, Entry::new).await
    }

    /// Like [`Objects::list_complete`], with what `entry` makes of each object.
    ///
    /// # Errors
    /// As that.
    pub async fn list_complete_with<T>(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
        entry: impl Fn(&str, Object) -> T,
    ) -> Result<Listing<T>, ObjectError> {
        let incomplete = self.incomplete().await?;
        let shown = |key: &str, object| (!incomplete.hides(&object)).then(|| entry(key, object));
        let page = self.list_with(bucket, request, shown).await?;
        Ok(Listing {
            entries: page.entries.into_iter().flatten().collect(),
            folders: page.folders,
            next: page.next,
        })
    }

    async fn exists(&self, name: &ObjectName) -> Result<bool, ObjectError> {
        match self.get(name).await {
            Err(ObjectError::NoSuchKey | ObjectError::NoSuchBucket) => Ok(false),
            found => found.map(|_| true),
        }
    }

    /// Returns whether the index of the repository of `name` may refer to its missing packs.
    async fn lacks_packs(
        &self,
        name: &ObjectName,
        folder: &str,
        files: &IncompleteFiles,
    ) -> Result<bool, ObjectError> {
        match files.repositories.get(folder) {
            Some(digest) => Ok(!self
                .exists(&beside(name, &repaired_marker(folder, *digest)))
                .await?),
            None => Ok(false),
        }
    }

    /// Fails if the repository of this snapshot lacks a pack.
    pub(super) async fn check_snapshot(&self, name: &ObjectName) -> Result<(), ObjectError> {
        let text = name.to_string();
        if let Some(folder) = Restic::Snapshot.repository_of(&text)
            && (self
                .lacks_packs(name, folder, &self.incomplete().await?)
                .await?
                || self.exists(&beside(name, &outdated_marker(folder))).await?)
        {
            let reason = "files of this restic repository are missing, so this backup could not be \
                restored; see `roundel status` for the repair";
            return Err(CallError::unavailable(reason).into());
        }
        Ok(())
    }

    /// Updates the markers before a pack or an index file is removed.
    pub(super) async fn note_removal(&self, name: &ObjectName) -> Result<(), ObjectError> {
        let (text, files) = (name.to_string(), self.incomplete().await?);
        let marker = if let Some(folder) = Restic::Index.repository_of(&text) {
            let outdated = beside(name, &outdated_marker(folder));
            if self.exists(&outdated).await? {
                self.delete_record(&outdated, &Condition::None).await?;
            }
            let digest = files.repositories.get(folder).filter(|_| files.are_hidden);
            digest.map(|it| repaired_marker(folder, *it))
        } else if let Some(folder) = Restic::Pack.repository_of(&text) {
            let is_needed = self.lacks_packs(name, folder, &files).await?
                && self.get(name).await.is_ok_and(|it| files.includes(&it));
            is_needed.then(|| outdated_marker(folder))
        } else {
            None
        };
        if let Some(marker) = marker {
            self.put_empty(&beside(name, &marker), 0, &Condition::None)
                .await?;
        }
        Ok(())
    }
}
