//! The backups that are open on a board. Each belongs to one login of the owner.
//!
//! Closing a backup ends its requests, and its key is wiped when the last of them has let go.

use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Serialize;
use tokio::sync::{Notify, watch};

use roundel_base::sync::lock;
use roundel_base::time::Time;
use roundel_runtime::allocator::give_back_pages;
use roundel_service::Service;
use roundel_service::owner::OwnerSession;
use roundel_service::stream::GRANT_PERIOD;

use crate::backup::Backup;
use crate::error::Error;
use crate::store::Place;
use crate::wire::Hash;

/// A backup closes after this time without a request, and without progress of a download.
const IDLE_TIME_MAX: Duration = Duration::from_secs(15 * 60);
/// The backups that may be open at the same time.
const OPEN_MAX: usize = 4;
/// The failed files that the page is told of.
const FAILURES_MAX: usize = 50;
const PATH_CHARS_MAX: usize = 1_000;

/// The open backups.
#[derive(Default)]
pub(crate) struct Sessions {
    open: Mutex<Vec<Arc<Session>>>,
    opened: Notify,
}

/// An open backup.
pub(crate) struct Session {
    owner: OwnerSession,
    place: Place,
    pub(crate) backup: Backup,
    used_at: Mutex<Time>,
    is_closed: watch::Sender<bool>,
    downloads: AtomicUsize,
    failures: Mutex<Vec<Failure>>,
}

/// A file or folder that a download could not deliver.
#[derive(Clone, PartialEq, Eq, Serialize)]
pub(crate) struct Failure {
    day: Hash,
    path: String,
    reason: String,
}

/// Counts a download while it runs.
pub(crate) struct Downloading(Arc<Session>);

impl Sessions {
    pub(crate) fn find(&self, owner: &OwnerSession, place: &Place) -> Option<Arc<Session>> {
        let open = lock(&self.open);
        let found = (open.iter()).find(|it| it.owner == *owner && it.place == *place);
        found.cloned()
    }

    /// Makes room for one more backup, by closing the one that has been idle longest.
    pub(crate) fn make_room(&self) -> Result<(), Error> {
        let open = lock(&self.open).clone();
        if open.len() >= OPEN_MAX {
            let idle = open.iter().filter(|it| it.downloads() == 0);
            let oldest = idle.min_by_key(|it| *lock(&it.used_at));
            self.close(oldest.ok_or(Error::Busy)?);
        }
        Ok(())
    }

    pub(crate) fn add(&self, owner: OwnerSession, place: Place, backup: Backup) {
        lock(&self.open).push(Arc::new(Session {
            owner,
            place,
            used_at: Mutex::new(backup.store().service.now().time),
            backup,
            is_closed: watch::Sender::new(false),
            downloads: AtomicUsize::new(0),
            failures: Mutex::default(),
        }));
        self.opened.notify_one();
    }

    pub(crate) fn close(&self, session: &Arc<Session>) {
        lock(&self.open).retain(|it| !Arc::ptr_eq(it, session));
        session.is_closed.send_replace(true);
    }

    /// Closes the backups that are idle, or whose login has ended. It sleeps while none is open.
    pub(crate) async fn keep(&self, service: &Service) {
        loop {
            self.opened.notified().await;
            while !lock(&self.open).is_empty() {
                service.sleep(GRANT_PERIOD).await;
                let open = lock(&self.open).clone();
                for session in open {
                    let idle = service.now().time.since(*lock(&session.used_at));
                    if idle >= IDLE_TIME_MAX || !session.owner.is_live(service) {
                        self.close(&session);
                    }
                }
            }
            service.sleep(GRANT_PERIOD).await;
            give_back_pages();
        }
    }
}

impl Session {
    /// Postpones the end of the session.
    pub(crate) fn touch(&self) {
        *lock(&self.used_at) = self.backup.store().service.now().time;
    }

    /// Returns a future that completes when the backup is closed.
    pub(crate) fn closed(&self) -> impl Future<Output = ()> + Send + use<> {
        let mut is_closed = self.is_closed.subscribe();
        async move { _ = is_closed.wait_for(|it| *it).await }
    }

    pub(crate) fn downloads(&self) -> usize {
        self.downloads.load(Ordering::Relaxed)
    }

    pub(crate) fn begin_download(self: &Arc<Self>) -> Downloading {
        self.downloads.fetch_add(1, Ordering::Relaxed);
        Downloading(self.clone())
    }

    pub(crate) fn failures(&self) -> Vec<Failure> {
        lock(&self.failures).clone()
    }

    /// Records that a download lacks a file, since a browser shows no reason.
    pub(crate) fn note_failure(&self, day: Hash, path: &str, error: &Error) {
        let path = String::from_iter(path.chars().take(PATH_CHARS_MAX));
        let mut failures = lock(&self.failures);
        failures.retain(|it| it.day != day || it.path != path);
        if failures.len() == FAILURES_MAX {
            failures.remove(0);
        }
        let reason = error.to_string();
        failures.push(Failure { day, path, reason });
    }
}

impl Drop for Downloading {
    fn drop(&mut self) {
        self.0.downloads.fetch_sub(1, Ordering::Relaxed);
    }
}
