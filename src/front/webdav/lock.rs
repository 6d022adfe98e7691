//! LOCK and UNLOCK, the If header, and the locks that a write must hold.
//!
//! If the locks cannot be read, writes proceed unchecked: a board that is offline must not stop the
//! drive. S3 and `/files` ignore locks.

use std::time::Duration;

use roundel_base::access::Scope;
use roundel_base::object::{BucketName, ObjectName};
use roundel_base::rng::RngExt;
use roundel_proto::object::folder::{Lock, Refused, is_below, parent_of};
use roundel_proto::object::{Condition, ObjectError};
use roundel_service::http::file::Rejection;
use roundel_service::race;
use roundel_service::stream::StreamAnswer;

use super::WebDavFrontEnd;
use super::call::{DavCall, Outcome, refused, xml};
use super::local_lock::LocalLocks;
use crate::wire::header::{IfList, Place, State, parse_if, parse_timeout};
use crate::wire::request;
use crate::wire::response::ActiveLock;

/// The longest time for which a lock is granted, in seconds.
const TIMEOUT_S_MAX: u32 = 600;
/// A write waits this long for the list of locks.
const LIST_TIME_MAX: Duration = Duration::from_secs(2);
/// The locks of one key that are stored as strong keys, and the bytes of the texts of each.
const STORED_MAX: usize = 32;
const STORED_BYTES_MAX: usize = 512;
const LOCKED: &str = "another program has locked this file or folder; close it there, or wait for \
    up to ten minutes";

/// The effect of a write on a name.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Write {
    /// The write changes the content or the properties.
    Change,
    /// The write adds the name to its folder.
    Create,
    /// The write removes or replaces the name, and everything below it.
    Remove,
}

fn token(lock: &Lock) -> String {
    let id = format!("{:032x}", u128::from_be_bytes(lock.id));
    format!(
        "opaquelocktoken:{}-{}-{}-{}-{}",
        &id[..8],
        &id[8..12],
        &id[12..16],
        &id[16..20],
        &id[20..]
    )
}

/// Encodes a lock by one of the functions of [`ActiveLock`].
pub(super) fn describe(lock: &Lock, encode: fn(&ActiveLock<'_>) -> String) -> String {
    let place = Place {
        bucket: lock.bucket.clone(),
        key: lock.key.clone(),
    };
    encode(&ActiveLock {
        token: &token(lock),
        href: &place.href(false),
        owner: &lock.owner,
        is_shared: lock.is_shared,
        is_deep: lock.is_deep,
        timeout_s: lock.timeout_s,
    })
}

impl DavCall {
    /// Returns the locks of a bucket, or `None` if the voters do not answer.
    pub(super) async fn known_locks(&self, bucket: &BucketName) -> Option<Vec<Lock>> {
        let listed = race(
            self.objects.locks(Some(bucket)),
            self.service.sleep(LIST_TIME_MAX),
        );
        Some(
            listed
                .await?
                .ok()?
                .into_iter()
                .map(|(lock, _)| lock)
                .collect(),
        )
    }

    fn local(&self) -> std::sync::MutexGuard<'_, LocalLocks> {
        roundel_base::sync::lock(&self.service.front_ends().get::<WebDavFrontEnd>().locks)
    }

    pub(super) fn local_locks(&self, bucket: &str, key: &str, is_deep: bool) -> Vec<Lock> {
        self.local()
            .around((bucket, key), is_deep, self.service.now().time)
    }

    /// Takes a lock in the ring, or on this board if its key has had its share.
    async fn acquire(&self, lock: &mut Lock) -> Result<(), Rejection> {
        /// Removes a local lock that is not granted, also if its client disconnects.
        struct Attempt<'a> {
            call: &'a DavCall,
            lock: Option<Lock>,
        }
        impl Drop for Attempt<'_> {
            fn drop(&mut self) {
                self.lock
                    .iter()
                    .for_each(|lock| _ = self.call.local().remove(lock));
            }
        }
        // Every lock is local at first, so that of two rivals on this board one sees the other.
        let has_room = self.local().insert(lock, self.service.now().time);
        let mut attempt = Attempt {
            call: self,
            lock: Some(lock.clone()),
        };
        let local = self.local_locks(&lock.bucket, &lock.key, lock.is_deep);
        let stored = Vec::from_iter(
            self.objects
                .locks(None)
                .await?
                .into_iter()
                .map(|(lock, _)| lock),
        );
        if local
            .iter()
            .chain(&stored)
            .any(|other| other.conflicts_with(lock))
        {
            return refused(423, LOCKED);
        }
        let (own, id) = (
            stored.iter().filter(|lock| self.is_holder(lock)).count(),
            lock.id,
        );
        if own < STORED_MAX && lock.key.len() + lock.owner.len() <= STORED_BYTES_MAX {
            match self.objects.lock(lock).await? {
                Ok(()) => return Ok(()),
                Err(Refused::Conflict) => return refused(423, LOCKED),
                Err(Refused::TooMany) => lock.id = id,
            }
        }
        match attempt.lock.take_if(|_| has_room) {
            Some(_) => Ok(()),
            None => refused(507, "this key has too many locks; close some files"),
        }
    }

    async fn release(&self, lock: &Lock) -> Result<(), ObjectError> {
        if self.local().remove(lock) {
            return Ok(());
        }
        self.objects.unlock(lock).await
    }

    fn if_lists(&self) -> Result<Vec<IfList>, Rejection> {
        Ok(self
            .request
            .header("if")
            .map(parse_if)
            .transpose()?
            .unwrap_or_default())
    }

    fn is_holder(&self, lock: &Lock) -> bool {
        lock.holder == self.access_key.as_deref().unwrap_or_default()
    }

    /// Returns whether the client has this lock, and names it in the If header.
    fn holds(&self, lock: &Lock, lists: &[IfList]) -> bool {
        let (state, mut all) = (
            State::Token(token(lock)),
            lists.iter().flat_map(|list| &list.conditions),
        );
        self.is_holder(lock) && all.any(|(named, _)| *named == state)
    }

    /// Checks the If header, and that the client holds the locks on these names. Returns the locks
    /// of their buckets.
    pub(super) async fn check_locks(
        &self,
        writes: &[(&ObjectName, Write)],
    ) -> Result<Vec<Lock>, Rejection> {
        let (locks, lists) = (self.locks_for(writes).await, self.if_lists()?);
        let mut holds = lists.is_empty();
        // A lock may end before its upload begins, and davfs2 then drops the content in silence. An
        // entity tag proves as well that nobody else has written.
        let has_etag = self.request.head.method == "PUT"
            && self
                .request
                .header("if-match")
                .is_some_and(|etag| etag != "*");
        for list in &lists {
            holds = holds
                || self
                    .evaluate(list, locks.as_deref().filter(|_| !has_etag))
                    .await?;
        }
        if !holds {
            return refused(
                412,
                "the lock has ended or the file has changed; open it again",
            );
        }
        let locks = locks.unwrap_or_default();
        self.check_tokens(writes, &locks).map(|()| locks)
    }

    /// Checks only that no other client has a lock on these names.
    pub(super) async fn check_holder(
        &self,
        writes: &[(&ObjectName, Write)],
    ) -> Result<(), Rejection> {
        self.check_tokens(writes, &self.locks_for(writes).await.unwrap_or_default())
    }

    async fn locks_for(&self, writes: &[(&ObjectName, Write)]) -> Option<Vec<Lock>> {
        let (mut buckets, mut all) = (
            Vec::from_iter(writes.iter().map(|(name, _)| name.bucket())),
            Vec::new(),
        );
        buckets.dedup();
        for bucket in buckets {
            all.extend(self.known_locks(bucket).await?);
        }
        for (name, write) in writes {
            all.extend(self.local_locks(
                name.bucket().as_str(),
                name.key(),
                *write == Write::Remove,
            ));
        }
        Some(all)
    }

    fn check_tokens(
        &self,
        writes: &[(&ObjectName, Write)],
        locks: &[Lock],
    ) -> Result<(), Rejection> {
        let lists = self.if_lists()?;
        for (name, write) in writes {
            let (key, locks) = (
                name.key(),
                locks
                    .iter()
                    .filter(|lock| lock.bucket == name.bucket().as_str()),
            );
            let applying = Vec::from_iter(locks.filter(|lock| {
                lock.covers(key)
                    || (*write != Write::Change && lock.key == parent_of(key))
                    || (*write == Write::Remove && is_below(&lock.key, key))
            }));
            // Of the shared locks on one name, any will do.
            let is_held = |lock: &&Lock| {
                applying
                    .iter()
                    .any(|other| other.key == lock.key && self.holds(other, &lists))
            };
            if !applying.iter().all(is_held) {
                return refused(423, LOCKED);
            }
        }
        Ok(())
    }

    /// Returns whether all conditions of a list hold. Without `locks`, those on tokens do.
    async fn evaluate(&self, list: &IfList, locks: Option<&[Lock]>) -> Result<bool, Rejection> {
        let place = match &list.url {
            Some(url) => {
                self.stored_spelling(Place::parse(url)?.1.unwrap_or_default())
                    .await?
            }
            None => self.place.clone(),
        };
        for (state, is_expected) in &list.conditions {
            let is_found = match (state, locks) {
                (State::Token(_), None) => *is_expected,
                (State::Token(text), Some(locks)) => locks.iter().any(|lock| {
                    let applies = lock.covers(&place.key) || lock.key == parent_of(&place.key);
                    lock.bucket == place.bucket && applies && token(lock) == *text
                }),
                (State::Etag(etag), _) => match self.name(&place, Scope::Read) {
                    Ok(name) => {
                        let current = self.objects.current(&name).await?;
                        current
                            .and_then(|version| version.entry.object)
                            .is_some_and(|object| object.etag() == *etag)
                    }
                    Err(_) => false,
                },
            };
            if is_found != *is_expected {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Ends the locks on a name that no longer exists. If that fails, they end with their time.
    pub(super) async fn release_below(&self, name: &ObjectName, locks: Vec<Lock>) {
        for lock in locks
            .iter()
            .filter(|lock| lock.bucket == name.bucket().as_str())
        {
            if lock.key == name.key() || is_below(&lock.key, name.key()) {
                let _ = self.release(lock).await;
            }
        }
    }

    pub(super) async fn lock(&mut self) -> Outcome {
        let bucket = self.bucket(&self.place, Scope::Write)?;
        let body = self.document().await?;
        let timeout_s = parse_timeout(self.request.header("timeout"), TIMEOUT_S_MAX);
        if body.trim_ascii().is_empty() {
            return self.renew(&bucket, timeout_s).await;
        }
        let (info, mut missing) = (request::lock(&body)?, None);
        if self.place.key.is_empty() {
            self.objects.bucket(&bucket).await?;
        } else {
            let name = ObjectName::new(bucket.clone(), &self.place.key)?;
            if self.objects.resource(&name).await?.is_none() {
                self.check_parent(&name).await?;
                self.check_locks(&[(&name, Write::Create)]).await?;
                missing = Some(name);
            }
        }
        let mut lock = Lock {
            id: self.service.rng().random(),
            bucket: bucket.to_string(),
            key: self.place.key.clone(),
            is_deep: self.request.header("depth") != Some("0"),
            is_shared: info.is_shared,
            holder: self.access_key.clone().unwrap_or_default(),
            owner: info.owner,
            timeout_s,
        };
        self.acquire(&mut lock).await?;
        if let Some(name) = &missing {
            let time_ms = self.service.write_time_ms().await;
            match self
                .objects
                .put_empty(name, time_ms, &Condition::Absent)
                .await
            {
                Ok(_) | Err(ObjectError::PreconditionFailed) => {}
                Err(error) => {
                    return self
                        .release(&lock)
                        .await
                        .and(Err(error))
                        .map_err(Into::into);
                }
            }
        }
        let answer = xml(
            if missing.is_some() { 201 } else { 200 },
            describe(&lock, |active| active.document()),
        );
        Ok(answer.with("lock-token", format!("<{}>", token(&lock))))
    }

    async fn renew(&self, bucket: &BucketName, timeout_s: u32) -> Outcome {
        let (lists, locks) = (self.if_lists()?, self.objects.locks(Some(bucket)).await?);
        let mut local = self
            .local_locks(&self.place.bucket, &self.place.key, false)
            .into_iter();
        if let Some(lock) =
            local.find(|lock| self.holds(lock, &lists) && lock.covers(&self.place.key))
        {
            let lock = Lock { timeout_s, ..lock };
            self.local().insert(&lock, self.service.now().time);
            return Ok(xml(200, describe(&lock, |active| active.document())));
        }
        let is_locked = locks.iter().any(|(lock, _)| lock.covers(&self.place.key));
        let mut named = locks
            .into_iter()
            .filter(|(lock, _)| self.holds(lock, &lists));
        if let Some((lock, revision)) = named.find(|(lock, _)| lock.covers(&self.place.key)) {
            let lock = Lock { timeout_s, ..lock };
            if self.objects.renew_lock(&lock, revision).await? {
                return Ok(xml(200, describe(&lock, |active| active.document())));
            }
        }
        if !is_locked && let Some(lock) = self.grant_again(&lists, timeout_s).await {
            return Ok(xml(200, describe(&lock, |active| active.document())));
        }
        refused(412, "the lock has ended; open the file again")
    }

    /// Restores an ended lock on a file that still waits for its content.
    async fn grant_again(&self, lists: &[IfList], timeout_s: u32) -> Option<Lock> {
        let (State::Token(text), true) = lists.first()?.conditions.first()? else {
            return None;
        };
        let id = u128::from_str_radix(&text.strip_prefix("opaquelocktoken:")?.replace('-', ""), 16)
            .ok()?;
        let name = self.name(&self.place, Scope::Write).ok()?;
        self.objects
            .get(&name)
            .await
            .ok()
            .filter(|object| object.size() == 0)?;
        let Place { bucket, key } = self.place.clone();
        let (mut local, now) = (self.local(), self.service.now().time);
        if local
            .around((&bucket, &key), false, now)
            .iter()
            .any(|lock| lock.covers(&key))
        {
            return None;
        }
        let lock = Lock {
            id: id.to_be_bytes(),
            bucket,
            key,
            is_deep: false,
            is_shared: false,
            holder: self.access_key.clone().unwrap_or_default(),
            owner: String::new(),
            timeout_s,
        };
        if local.insert(&lock, now) {
            return Some(lock);
        }
        local.remove(&lock);
        None
    }

    pub(super) async fn unlock(&self) -> Outcome {
        let bucket = self.bucket(&self.place, Scope::Write)?;
        let Some(text) = self.request.header("lock-token") else {
            return refused(400, "the request has no Lock-Token; add that header");
        };
        // Windows may leave out the brackets.
        let (text, locks) = (
            text.trim_matches(['<', '>']),
            self.objects.locks(Some(&bucket)).await?,
        );
        let mut all = self.local_locks(&self.place.bucket, &self.place.key, false);
        all.extend(locks.into_iter().map(|(lock, _)| lock));
        match all
            .iter()
            .find(|lock| token(lock) == text && lock.covers(&self.place.key))
        {
            Some(lock) if self.is_holder(lock) => self.release(lock).await?,
            Some(_) => return refused(403, "another key holds this lock; wait until it ends"),
            None => return refused(409, "there is no such lock on this name; it may have ended"),
        }
        Ok(StreamAnswer::empty(204))
    }
}
