//! An open backup of either kind, and its days.

use std::sync::Arc;

use crate::copy::EncryptedCopy;
use crate::day::Day;
use crate::error::Error;
use crate::repository::Repository;
use crate::store::Store;
use crate::wire::Hash;

/// An unlocked backup.
#[derive(Clone)]
pub(crate) enum Backup {
    Restic(Arc<Repository>),
    Copy(Arc<EncryptedCopy>),
}

impl Backup {
    pub(crate) fn store(&self) -> &Store {
        match self {
            Backup::Restic(repository) => &repository.store,
            Backup::Copy(copy) => &copy.store,
        }
    }

    /// Returns the days, the newest first, and the number of those that cannot be read.
    pub(crate) async fn days(&self) -> Result<(Vec<Day>, usize), Error> {
        match self {
            Backup::Restic(repository) => repository.days().await,
            Backup::Copy(copy) => copy.days().await,
        }
    }

    pub(crate) async fn day(&self, id: Hash) -> Result<Day, Error> {
        match self {
            Backup::Restic(repository) => repository.day(id).await,
            Backup::Copy(copy) => copy.day(id).await,
        }
    }

    /// Returns whether a day has ended. What only that day had is then gone by design.
    pub(crate) async fn has_expired(&self, day: Hash) -> bool {
        match self {
            Backup::Restic(repository) => repository.has_expired(day).await,
            Backup::Copy(copy) => copy.roots(day).await.err() == Some(Error::NoSuchDay),
        }
    }
}
