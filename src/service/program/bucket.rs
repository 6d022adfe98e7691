//! S3 keys and the marks of public buckets.
//!
//! Both are definitions, so every board knows them without asking another, they outlive a rotation
//! of the cluster key, and a board that joins brings none in.

use roundel_base::call::CallError;
use roundel_base::health::Refusal;
use roundel_base::object::BucketName;
use roundel_base::sync::lock;

use super::catalog::{PublicBucket, S3Key};
use crate::context::CallContext;
use crate::{Failure, Service};

impl Service {
    /// Records a request with a valid signature.
    pub fn note_s3_use(&self, access_key: &str) {
        let mut uses = lock(&self.shared.files.key_uses);
        if uses
            .insert(access_key.to_owned(), self.now().time)
            .is_none()
        {
            uses.retain(|key, _| key == access_key || self.s3_key(key).is_some());
        }
    }

    /// Records the outcome of a request that has proved the secret of an S3 key.
    pub fn note_key_outcome(&self, access_key: &str, refusal: Option<Refusal>) {
        self.health().note_key_outcome(access_key, refusal);
    }

    /// Returns the S3 key with this access key.
    pub fn s3_key(&self, access_key: &str) -> Option<S3Key> {
        let stored = || self.catalog()?.s3_keys.get(access_key).cloned();
        self.restore_key(access_key).or_else(stored)
    }

    /// Returns this board's restore key, if it has this access key.
    pub fn restore_key(&self, access_key: &str) -> Option<S3Key> {
        let own = lock(&self.shared.files.restore_key);
        own.as_ref()
            .filter(|(id, _)| id == access_key)
            .map(|(_, key)| key.clone())
    }

    /// Returns whether the owner has made a bucket public.
    pub fn is_bucket_marked(&self, bucket: &BucketName) -> bool {
        let catalog = self.catalog();
        catalog.is_some_and(|catalog| catalog.public_buckets.contains(bucket))
    }

    /// Returns the buckets that the owner has made public, in order. In an open ring, every bucket
    /// is public without being listed here.
    pub fn public_buckets(&self) -> Vec<BucketName> {
        let catalog = self.catalog().unwrap_or_default();
        catalog.public_buckets.iter().cloned().collect()
    }

    /// Returns the prefixes of keys that the owner has published.
    pub(crate) fn published_prefixes(&self) -> Vec<String> {
        (self.catalog()).map_or_else(Vec::new, |it| it.published_prefixes.clone())
    }

    /// Checks that the ring can keep S3 keys and marks.
    pub fn check_confirmed(&self) -> Result<(), Failure> {
        self.confirmed_key().map(drop)
    }

    /// Makes a bucket public or private. The caller is an administrator.
    pub async fn mark_bucket(
        &self,
        bucket: &BucketName,
        is_public: bool,
        context: &CallContext,
    ) -> Result<(), Failure> {
        let (settings, name) = (self.settings(), bucket.as_str());
        if is_public {
            return settings
                .set(
                    name,
                    &PublicBucket {
                        bucket: name.into(),
                    },
                    context,
                )
                .await;
        }
        settings
            .remove::<PublicBucket>(name, context.dry.is_some())
            .await?;
        Ok(())
    }

    /// Removes the mark of a bucket that is about to be removed.
    pub(crate) async fn unmark_bucket(&self, bucket: &BucketName) -> Result<(), CallError> {
        self.settings()
            .remove::<PublicBucket>(bucket.as_str(), false)
            .await
            .map(drop)
    }
}
