//! The locks of WebDAV clients. Each is a strong own key under a lease: `sl`, its bucket and its
//! id.
//!
//! A client creates its key, lists all, and withdraws if another conflicts. Of two that conflict,
//! the later one therefore sees the earlier. If both see each other, neither is granted.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::is_below;
use crate::object::{ObjectError, Objects, Ring, unexpected_reply};
use roundel_base::call::{Reply, StrongCall, StrongReply};
use roundel_base::item::Key;
use roundel_base::object::{BucketName, Stored};
use roundel_base::strong::request::{Answer, Condition, LeaseBinding, Revision, Step, Transaction};

/// The most locks in a ring.
pub const LOCKS_MAX: usize = 256;
const PREFIX: &str = "sl";

/// A lock on a file or a folder.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Lock {
    /// A random number.
    pub id: [u8; 16],
    /// The name of the bucket.
    pub bucket: String,
    /// The key, without a final slash. It is empty for the bucket.
    pub key: String,
    /// The lock also covers everything in the folder (`Depth: infinity`).
    pub is_deep: bool,
    /// Other shared locks may exist beside it.
    pub is_shared: bool,
    /// The access key of its holder, which is empty without a login.
    pub holder: String,
    /// The client's description of the holder.
    pub owner: String,
    /// The seconds after which it ends, unless it is renewed.
    pub timeout_s: u32,
}

impl Stored for Lock {}

/// The reason why a lock is not granted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Refused {
    /// Another lock conflicts with it.
    Conflict,
    /// The ring has [`LOCKS_MAX`] locks, or no room for strong keys.
    TooMany,
}

impl Lock {
    /// Returns whether it applies to this key of its bucket.
    pub fn covers(&self, key: &str) -> bool {
        self.key == key || (self.is_deep && is_below(key, &self.key))
    }

    /// Returns whether two locks exclude each other.
    pub fn conflicts_with(&self, other: &Lock) -> bool {
        self.id != other.id
            && self.bucket == other.bucket
            && !(self.is_shared && other.is_shared)
            && (self.covers(&other.key) || other.covers(&self.key))
    }

    fn record_key(&self) -> Key {
        let text = format!(
            "{PREFIX}{}/{:032x}",
            self.bucket,
            u128::from_be_bytes(self.id)
        );
        Key::own(&text).expect("a bucket's name is short")
    }

    fn put(&self) -> Step {
        Step::Put(
            self.record_key(),
            self.to_value(),
            LeaseBinding::Granted(self.timeout_s),
        )
    }
}

impl<R: Ring> Objects<R> {
    /// Lists the locks of a bucket, or all, each with its revision.
    ///
    /// # Errors
    /// If the voters have no quorum.
    pub async fn locks(
        &self,
        bucket: Option<&BucketName>,
    ) -> Result<Vec<(Lock, Revision)>, ObjectError> {
        let prefix = bucket.map_or(PREFIX.to_owned(), |it| format!("{PREFIX}{it}/"));
        let (mut after, mut all) = (Key::own(PREFIX).ok(), Vec::new());
        while after.is_some() {
            let (prefix, since, wait) = (prefix.clone(), None, Duration::ZERO);
            let call = StrongCall::Watch {
                prefix,
                since,
                after,
                wait,
            };
            let Reply::Strong(StrongReply::Seen(page)) = self.claims_call(call, false).await?
            else {
                return Err(unexpected_reply());
            };
            let items = page.items.into_iter();
            all.extend(items.filter_map(|(_, value, at)| Some((Lock::from_value(&value?)?, at))));
            after = page.next;
        }
        Ok(all)
    }

    /// Takes a lock, and gives it its id.
    ///
    /// # Errors
    /// If the voters have no quorum. The lock may then exist until its time ends.
    pub async fn lock(&self, lock: &mut Lock) -> Result<Result<(), Refused>, ObjectError> {
        lock.id = self.ring().random();
        if !self.transact(None, lock.put()).await? {
            return Ok(Err(Refused::TooMany));
        }
        let refused = match self.locks(None).await {
            Ok(all) if all.iter().any(|it| it.0.conflicts_with(lock)) => Ok(Refused::Conflict),
            Ok(all) if all.len() > LOCKS_MAX => Ok(Refused::TooMany),
            Ok(_) => return Ok(Ok(())),
            Err(error) => Err(error),
        };
        self.unlock(lock).await?;
        refused.map(Err)
    }

    /// Grants a lock its time again. Returns false if it no longer has this revision.
    ///
    /// # Errors
    /// If the voters have no quorum.
    pub async fn renew_lock(&self, lock: &Lock, revision: Revision) -> Result<bool, ObjectError> {
        let condition = Condition::Version(lock.record_key(), Some(revision));
        self.transact(Some(condition), lock.put()).await
    }

    /// Ends a lock.
    ///
    /// # Errors
    /// If the voters have no quorum.
    pub async fn unlock(&self, lock: &Lock) -> Result<(), ObjectError> {
        self.transact(None, Step::Remove(lock.record_key()))
            .await
            .map(drop)
    }

    /// Returns whether the step was taken.
    async fn transact(
        &self,
        condition: Option<Condition>,
        step: Step,
    ) -> Result<bool, ObjectError> {
        let transaction = Transaction {
            conditions: Vec::from_iter(condition),
            then: vec![step],
            otherwise: Vec::new(),
        };
        match self
            .claims_call(StrongCall::Transact(transaction), false)
            .await?
        {
            Reply::Strong(StrongReply::Done { answer, .. }) => {
                Ok(matches!(answer, Answer::Done { unmet: None, .. }))
            }
            _ => Err(unexpected_reply()),
        }
    }
}
