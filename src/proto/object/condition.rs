//! Conditional writes. Of those that race for one object, at most one is acknowledged for each
//! state that they saw.
//!
//! Objects are too many to be strong keys. Only a short-lived *claim* on the name is strong:
//!
//! 1. Read the record from a majority, and check the condition. Choose a higher version.
//! 2. Create the claim, which holds that version.
//! 3. Read and check again. If the record has reached the chosen version, go back to step 1.
//! 4. Write exactly that version to a majority of the replicas. Hints do not count.
//! 5. Remove the claim, expecting its revision. Only if that succeeds is the write acknowledged.
//!
//! A claim that stays unchanged for [`TAKEOVER_TIME`] is taken over, with a higher version. Its
//! former holder may be slow and not dead, but then fails step 5, and its late write loses against
//! the new one. So safety needs no clock. While such a write may still arrive, the claim is not
//! removed until a higher version is written, or its lease ends.
//!
//! Conditional writes are atomic only among themselves: a plain write at the same moment may be
//! overwritten. They need a quorum of the voters and a majority of the replicas.

use std::time::Duration;

use super::{Change, ObjectError, Objects, Ring, decode, unexpected_reply, version_and_copies};
use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply, Unavailability};
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::object::history::Head;
use roundel_base::object::{FileCall, FileReply, Object, ObjectName, Stored, key};
use roundel_base::rate::Backoff;
use roundel_base::strong::request::{self, Answer, LeaseBinding, Outcome, Revision, Step};
use roundel_base::version::Version;

/// A claim that another writer has held for this long is taken over.
const TAKEOVER_TIME: Duration = Duration::from_secs(4);
/// A writer gives up after it has waited this long for others.
const WAIT_TIME_MAX: Duration = Duration::from_secs(8);
/// The pauses between attempts.
const PAUSES: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(320));
/// The lease of a claim in seconds. No message between boards is that old.
const CLAIM_TTL_S: u32 = 600;

/// The state that an object must have for a write to happen.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub enum Condition {
    /// Any state.
    #[default]
    None,
    /// There is no object: `If-None-Match: *`.
    Absent,
    /// There is an object: `If-Match: *`.
    Exists,
    /// There is an object with one of these entity tags, given without quotes: `If-Match`.
    Matches(Vec<String>),
}

impl Condition {
    /// Checks the condition against the current object.
    ///
    /// # Errors
    /// [`ObjectError::PreconditionFailed`], or [`ObjectError::NoSuchKey`] if an object is expected.
    pub fn check(&self, current: Option<&Object>) -> Result<(), ObjectError> {
        match (self, current) {
            (Condition::None, _) | (Condition::Absent, None) | (Condition::Exists, Some(_)) => {
                Ok(())
            }
            (Condition::Matches(etags), Some(object)) if etags.contains(&object.etag()) => Ok(()),
            (_, Some(_)) => Err(ObjectError::PreconditionFailed),
            (_, None) => Err(ObjectError::NoSuchKey),
        }
    }
}

/// A claim as it is stored.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
struct Claim {
    revision: Revision,
    /// The version that its holder may write.
    version: Version,
}

impl<R: Ring> Objects<R> {
    /// Writes an object or a tombstone, if the condition holds.
    pub(super) async fn write_if(
        &self,
        name: &ObjectName,
        change: Change<'_>,
        condition: &Condition,
    ) -> Result<(Version, usize), ObjectError> {
        let (claim, record_key) = (key::claim(name), key::object(name));
        let (revision, version) = self.claim(&claim, &record_key, condition).await?;
        let mut value = change.object.map(Stored::to_value);
        if change.at.is_some() {
            Box::pin(self.log_head(name, change.hold)).await?;
            (value, _) = Box::pin(self.log_change(name, change, version)).await?;
        }
        let extents = change
            .object
            .map_or_else(Vec::new, |it| it.content.extents());
        if !extents.is_empty() || change.at.is_some() {
            self.hold(extents, change.hold).await?;
        }
        let item = Item {
            key: record_key,
            record: Record { version, value },
        };
        let reply = self
            .ring
            .call(Call::File(FileCall::WriteStrictly(item)))
            .await?;
        match self.change_claim(&claim, Some(revision), None).await? {
            Ok(_) => version_and_copies(reply),
            Err(_) => Err(CallError::from(Unavailability::ClaimLost).into()),
        }
    }

    /// Takes steps 1 to 3. Returns the revision of the claim, and the version to write.
    async fn claim(
        &self,
        claim: &Key,
        record_key: &Key,
        condition: &Condition,
    ) -> Result<(Revision, Version), ObjectError> {
        let mut newest = self.check(record_key, condition).await?;
        // The claim to replace, and whether another writer's version may still arrive.
        let (mut replaced, mut is_taken_over): (Option<Claim>, bool) = (None, false);
        // The other writer's claim, and the value of `waited` when it was first seen.
        let mut seen: Option<(Claim, Duration)> = None;
        let (mut waited, mut pauses) = (Duration::ZERO, PAUSES);
        while waited < WAIT_TIME_MAX {
            let floor = newest.max(replaced.map(|claim| claim.version));
            let FileReply::Version(version) = self.file_call(FileCall::NextVersion(floor)).await?
            else {
                return Err(unexpected_reply());
            };
            let expected = replaced.map(|claim| claim.revision);
            match self.change_claim(claim, expected, Some(version)).await? {
                Ok(revision) => {
                    let checked = self.check(record_key, condition).await;
                    if checked.is_err() && !is_taken_over {
                        // A claim that remains is taken over by the next writer.
                        let _ = self.change_claim(claim, Some(revision), None).await;
                    }
                    newest = checked?;
                    if newest < Some(version) {
                        return Ok((revision, version));
                    }
                    replaced = Some(Claim { revision, version });
                    waited += PAUSES.after(0);
                }
                Err(other) => {
                    seen = other
                        .map(|other| seen.filter(|it| it.0 == other).unwrap_or((other, waited)));
                    let pause = pauses.advance();
                    self.ring.sleep(pause).await;
                    waited += pause;
                    newest = self.check(record_key, condition).await?;
                    let stale = seen.filter(|(_, since)| waited - *since >= TAKEOVER_TIME);
                    replaced = stale.map(|(claim, _)| claim);
                    is_taken_over = replaced.is_some();
                }
            }
        }
        Err(ObjectError::Conflict)
    }

    /// Checks the condition against a majority of the replicas. Returns the newest version.
    async fn check(
        &self,
        key: &Key,
        condition: &Condition,
    ) -> Result<Option<Version>, ObjectError> {
        let FileReply::Record(record) = self.file_call(FileCall::ReadStrictly(key.clone())).await?
        else {
            return Err(unexpected_reply());
        };
        let value = record.as_ref().and_then(|record| record.value.as_ref());
        let current = match (value, key::object_name(key)) {
            (Some(value), Some(name)) if Head::is_lookup(value) => {
                let first = Box::pin(self.first_entry(&name, false)).await?;
                first.and_then(|row| row.entry.object)
            }
            _ => value.map(decode::<Object>).transpose()?,
        };
        condition.check(current.as_ref())?;
        Ok(record.map(|record| record.version))
    }

    /// Sets the claim to `version`, or removes it, if it has the `expected` revision. Returns the
    /// new revision, or else the claim that was found.
    async fn change_claim(
        &self,
        key: &Key,
        expected: Option<Revision>,
        version: Option<Version>,
    ) -> Result<Result<Revision, Option<Claim>>, ObjectError> {
        let step = match version {
            Some(version) => {
                let value = Value::Binary(version.to_string().into());
                Step::Put(key.clone(), value, LeaseBinding::Granted(CLAIM_TTL_S))
            }
            None => Step::Remove(key.clone()),
        };
        let transaction = request::Transaction {
            conditions: vec![request::Condition::Version(key.clone(), expected)],
            then: vec![step],
            otherwise: vec![Step::Get(key.clone())],
        };
        let reply = self
            .claims_call(StrongCall::Transact(transaction), self.has_strict_claims)
            .await?;
        let Reply::Strong(StrongReply::Done {
            answer: Answer::Done {
                revision, results, ..
            },
            ..
        }) = reply
        else {
            return Err(unexpected_reply());
        };
        match results.first() {
            Some(Outcome::Found(None)) => Ok(Err(None)),
            Some(Outcome::Found(Some((value, revision)))) => {
                let text = std::str::from_utf8(value.bytes()).unwrap_or_default();
                let version = text.parse().map_err(|_| ObjectError::Unreadable)?;
                let revision = *revision;
                Ok(Err(Some(Claim { revision, version })))
            }
            _ => Ok(Ok(revision)),
        }
    }
}
