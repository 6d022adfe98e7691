//! Buckets. A bucket exists while it has a record or an object, so an object that is written while
//! its bucket is deleted brings the bucket back and is never hidden.

use std::collections::BTreeMap;

use super::history::View;
use super::list::{Cursor, ListRequest};
use super::{ObjectError, Objects, Ring, decode};
use roundel_base::call::Consistency;
use roundel_base::limit;
use roundel_base::object::history::{Head, Versioning};
use roundel_base::object::{Bucket, BucketName, Stored, key};

/// The record of a bucket that exists only because it has objects.
const UNRECORDED: Bucket = Bucket { time_ms: 0 };

impl<R: Ring> Objects<R> {
    /// Raises the ring and gives it an owner, as its first bucket needs.
    ///
    /// # Errors
    /// As [`Objects::raise`].
    pub async fn prepare_bucket(&self) -> Result<(), ObjectError> {
        self.raise().await?;
        Ok(self.ring.require_owner().await?)
    }

    /// Creates a bucket. Returns false if it existed.
    ///
    /// # Errors
    /// As [`Objects::prepare_bucket`], or if too few replicas answer.
    pub async fn create_bucket(
        &self,
        name: &BucketName,
        time_ms: u64,
    ) -> Result<bool, ObjectError> {
        self.create_bucket_with(name, time_ms, true).await
    }

    /// Like [`Objects::create_bucket`], with or without the ring's default history.
    pub async fn create_bucket_with(
        &self,
        name: &BucketName,
        time_ms: u64,
        has_default_history: bool,
    ) -> Result<bool, ObjectError> {
        self.prepare_bucket().await?;
        // In a ring of two with one board offline the read is uncertain, but the write succeeds.
        let known = self
            .read::<Bucket>(key::bucket(name), Consistency::Quorum)
            .await;
        if let Ok(Some(_)) = known {
            return Ok(false);
        }
        // This comes first, so that no bucket exists without its default.
        if has_default_history && (known.is_ok() || self.check_bucket(name).await.is_err()) {
            let default = self.default_history().await?;
            Box::pin(self.apply_default(name, default)).await?;
        }
        self.write(key::bucket(name), Bucket { time_ms }.to_value())
            .await?;
        Ok(true)
    }

    /// Reads a bucket by quorum.
    ///
    /// # Errors
    /// [`ObjectError::NoSuchBucket`] only if that is certain.
    pub async fn bucket(&self, name: &BucketName) -> Result<Bucket, ObjectError> {
        match self.read(key::bucket(name), Consistency::Quorum).await? {
            Some(bucket) => Ok(bucket),
            None if self.has_objects(name).await? => Ok(UNRECORDED),
            None => Err(ObjectError::NoSuchBucket),
        }
    }

    /// Checks that a bucket exists, usually without asking another board. A bucket that was deleted
    /// a moment ago may pass.
    ///
    /// # Errors
    /// As [`Objects::bucket`].
    pub async fn check_bucket(&self, name: &BucketName) -> Result<(), ObjectError> {
        match self.read_value(key::bucket(name), Consistency::One).await {
            Ok(Some(_)) => Ok(()),
            _ => self.bucket(name).await.map(drop),
        }
    }

    /// Deletes an empty bucket, and aborts its multipart uploads. Its trash stays.
    ///
    /// # Errors
    /// [`ObjectError::BucketNotEmpty`], or as [`Objects::bucket`].
    pub async fn delete_bucket(&self, name: &BucketName) -> Result<(), ObjectError> {
        let is_versioned = self.versioning(name).await? != Versioning::Off;
        if self.has_objects(name).await? || (is_versioned && self.has_versions(name).await?) {
            return Err(ObjectError::BucketNotEmpty);
        }
        self.abort_all(name).await?;
        if is_versioned {
            self.write_record(Some(name), &Versioning::Off, Consistency::Quorum)
                .await?;
        }
        let removed = self.remove(key::bucket(name)).await?;
        removed.map(drop).ok_or(ObjectError::NoSuchBucket)
    }

    /// Aborts all multipart uploads of a bucket, and returns their number.
    pub async fn abort_all(&self, name: &BucketName) -> Result<usize, ObjectError> {
        let mut count = 0;
        let mut request = ListRequest::first(limit::PAGE_ITEMS_MAX);
        loop {
            let uploads = self.list_uploads(name, &request).await?;
            for (object, id, _) in &uploads.entries {
                self.end_upload(object, *id).await?;
                self.note_garbage().await;
            }
            count += uploads.entries.len();
            request.after = uploads.next;
            if request.after.is_none() {
                return Ok(count);
            }
        }
    }

    /// Lists all buckets by name.
    ///
    /// # Errors
    /// [`ObjectError::ListIncomplete`] if one could be missing.
    pub async fn buckets(&self) -> Result<Vec<(BucketName, Bucket)>, ObjectError> {
        let mut all = BTreeMap::new();
        let mut records = Cursor::new(key::BUCKETS, "");
        while let Some(page) = records.next_page(self, limit::PAGE_ITEMS_MAX).await? {
            for (name, value) in page {
                let bucket: Bucket = decode(&value)?;
                all.extend(BucketName::new(&name).ok().map(|name| (name, bucket)));
            }
        }
        let mut objects = Cursor::new(key::OBJECTS, "");
        // More than one item, so that a run of tombstones does not take a scan each.
        while let Some(page) = objects.next_page(self, 64).await? {
            let mut last = "";
            for (name, head) in &page {
                let bucket = name.split('/').next().unwrap_or_default();
                if std::mem::replace(&mut last, bucket) != bucket
                    && let Ok(name) = BucketName::new(bucket)
                    && !all.contains_key(&name)
                    && (!Head::is_lookup(head) || self.has_objects(&name).await?)
                {
                    all.insert(name, UNRECORDED);
                }
                objects.skip_all(&format!("{bucket}/"));
            }
        }
        Ok(all.into_iter().collect())
    }

    /// Returns whether the ring has a bucket or an object.
    ///
    /// # Errors
    /// If none is found, and too few boards answer to rule one out.
    pub async fn has_files(&self) -> Result<bool, ObjectError> {
        for accepts_degraded in [true, false] {
            for letter in [key::BUCKETS, key::OBJECTS] {
                let mut records = Cursor::new(letter, "").accepting_degraded(accepts_degraded);
                while let Some(page) = records.next_page(self, 64).await? {
                    if !page.is_empty() {
                        return Ok(true);
                    }
                }
            }
        }
        Ok(false)
    }

    async fn has_versions(&self, name: &BucketName) -> Result<bool, ObjectError> {
        let mut request = ListRequest::first(1);
        loop {
            let listing = self.list_history(name, &request, View::S3).await?;
            request.after = listing.next;
            if !listing.entries.is_empty() || request.after.is_none() {
                return Ok(!listing.entries.is_empty());
            }
        }
    }

    pub(super) async fn has_objects(&self, name: &BucketName) -> Result<bool, ObjectError> {
        let listing = self.list(name, &ListRequest::first(1)).await?;
        Ok(!listing.entries.is_empty())
    }
}
