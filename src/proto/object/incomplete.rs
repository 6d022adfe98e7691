//! Keeps backup programs from relying on a file whose content the ring does not have.
//!
//! Once the owner carries on without the board that has the content, such a file is not listed, so
//! programs upload it again. restic trusts its index instead of a listing. Its next snapshot would
//! refer to the missing packs, and is refused.

use std::time::Duration;

use super::detector::name::Restic;
use super::{Entry, ListRequest, Listing, ObjectError, Objects, Ring};
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::integrity::{CheckCall, CheckReply, IncompleteFiles};
use roundel_base::object::{BucketName, Object, ObjectName};

/// A request waits this often, and this long each time, for the audit.
const POLLS: (u32, Duration) = (100, Duration::from_millis(100));

impl<R: Ring> Objects<R> {
    /// Returns the incomplete files, or `None` while the board is still looking for them.
    #[doc(hidden)]
    pub async fn poll_incomplete(&self) -> Option<IncompleteFiles> {
        if R::HAS_CLAIMS
            && let Ok(Reply::Check(CheckReply::Incomplete(files))) =
                self.ring.call(Call::Check(CheckCall::Incomplete)).await
        {
            return files.map(|it| *it);
        }
        Some(IncompleteFiles::default())
    }

    /// Returns the incomplete files.
    ///
    /// # Errors
    /// If the board is still looking for them after ten seconds.
    #[doc(hidden)]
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
    #[doc(hidden)]
    pub async fn check_complete(&self, object: &Object) -> Result<(), ObjectError> {
        match !object.content.parts().is_empty() && self.incomplete().await?.hides(object) {
            true => Err(ObjectError::NoSuchKey),
            false => Ok(()),
        }
    }

    /// Like [`Objects::list`], for a client. A page that is not the last may be empty.
    #[doc(hidden)]
    pub async fn list_complete(
        &self,
        bucket: &BucketName,
        request: &ListRequest,
    ) -> Result<Listing<Entry>, ObjectError> {
        self.list_complete_with(bucket, request, Entry::new).await
    }

    pub(super) async fn list_complete_with<T>(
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

    /// Fails if this is a snapshot of a restic repository that lacks a pack.
    pub(super) async fn check_snapshot(&self, name: &ObjectName) -> Result<(), CallError> {
        let name = name.to_string();
        match Restic::Snapshot.repository_of(&name) {
            Some(folder) if self.incomplete().await?.repositories.contains(folder) => {
                Err(CallError::unavailable(
                    "files of this restic repository are missing, so this backup could not be \
                     restored; see `roundel status` for the repair",
                ))
            }
            _ => Ok(()),
        }
    }
}
