//! Writes in a bucket with history.
//!
//! 1. Read the head. If its object is older than the log, add an entry for it.
//! 2. Draw a version above the head's, and write the entry with it.
//! 3. Write the head with the same version; for a marker, a tombstone. Then acknowledge.
//!
//! A crash between steps 2 and 3 leaves an entry that was never acknowledged, which a pass makes
//! current. A conditional write takes steps 1 and 2 under its claim.
//!
//! An entry is *retired* by writing it to the trash and then removing it from the log. If it may be
//! current, the head first becomes a lookup, so no pointer can go stale.

use super::walk::{Authors, Place, Row, Stream, Walk};
use super::{HistoryError, Selector};
use crate::object::{
    Change, Condition, ObjectError, Objects, Ring, unexpected_reply, version_and_copies,
};
use roundel_base::call::{Call, CallError, Consistency, Reply};
use roundel_base::item::{Item, Key, Record, Value};
use roundel_base::limit;
use roundel_base::object::history::{
    BucketRecord, Counter, Entry, Head, HistoryCall, LOG, LogTag, Reason, RunningTime, Settings,
    TRASH, Totals, VersionId, Versioning, entry_key,
};
use roundel_base::object::{
    BucketName, Hold, Object, ObjectName, Stored, extended, extents_of, key,
};
use roundel_base::version::Version;

impl<R: Ring> Objects<R> {
    /// Describes a client's write, with what it must know about the bucket.
    pub(in crate::object) async fn change<'a>(
        &self,
        name: &ObjectName,
        object: Option<&'a Object>,
        hold: Option<Hold>,
    ) -> Result<Change<'a>, ObjectError> {
        let mut change = Change {
            object,
            hold,
            at: self.counter(name.bucket()).await?.map(|it| it.now),
            versioning: Versioning::Off,
            is_undo: false,
            may_use_reserve: false,
        };
        if change.at.is_some() {
            change.versioning = self.versioning(name.bucket()).await?;
            if hold.is_none() {
                change.hold = Some(self.hold(Vec::new(), None).await?);
            }
        }
        Ok(change)
    }

    /// Returns the counter of a bucket, if it logs its writes.
    async fn counter(&self, bucket: &BucketName) -> Result<Option<Counter>, ObjectError> {
        let nearest = self.nearest::<Counter>(bucket).await?;
        if nearest.is_some() || self.has_no_trash(bucket).await? {
            return Ok(nearest);
        }
        // A quorum has the records of a new bucket, but the nearest replica may not have them yet.
        let key = Counter::key(Some(bucket));
        match Box::pin(self.read(key, Consistency::Quorum)).await {
            Err(ObjectError::Ring(error)) if error.is_unavailable() => Ok(None),
            read => read,
        }
    }

    /// Returns whether the ring's format, or the owner's choice, rules out a trash.
    async fn has_no_trash(&self, bucket: &BucketName) -> Result<bool, ObjectError> {
        Ok(match self.nearest::<Settings>(bucket).await? {
            Some(settings) => settings.keep_s == 0,
            None => !self.role(bucket).await?.has_history,
        })
    }

    /// Writes in a bucket with history. Returns the version and its number of replicas, or `None`
    /// if there was nothing to remove.
    pub(in crate::object) async fn write_logged(
        &self,
        name: &ObjectName,
        change: Change<'_>,
        condition: &Condition,
    ) -> Result<Option<(Version, usize)>, ObjectError> {
        if change.object.is_some() && !change.may_use_reserve {
            self.check_reserve().await?;
        }
        if *condition != Condition::None {
            return self.write_if(name, change, condition).await.map(Some);
        }
        let exists = match self.log_head(name, change.hold).await {
            Err(error) if change.object.is_some() && self.may_skip_head(name, &error).await => {
                false
            }
            exists => exists?,
        };
        if !exists && change.object.is_none() {
            match change.versioning {
                Versioning::Off => return Ok(None),
                _ => self.check_reserve().await?,
            }
        }
        let mut version = self.next_version().await?;
        let (mut head, mut copies) = self.log_change(name, change, version).await?;
        // Either a move finds this entry (`remove_moved`), or this read finds the move's removal.
        if exists
            && head.is_some()
            && change.versioning != Versioning::Enabled
            && matches!(
                self.read_record(key::object(name)).await,
                Err(CallError::NotFound)
            )
        {
            version = self.next_version().await?;
            (head, copies) = self.log_change(name, change, version).await?;
        }
        let written = self.write_at(key::object(name), head, version, change.hold);
        Ok(Some((version, written.await?.min(copies))))
    }

    /// Returns whether an upload may go on although only offline boards could have its head. A pass
    /// has logged all older files, so such a head has an entry, and replacing it loses nothing.
    async fn may_skip_head(&self, name: &ObjectName, error: &ObjectError) -> bool {
        let ObjectError::Ring(CallError::Unavailable { acks, absent, .. }) = error else {
            return false;
        };
        acks + absent.len() >= limit::COPIES_MAX
            && matches!(self.nearest::<Totals>(name.bucket()).await, Ok(Some(_)))
    }

    /// Removes the version that a move has copied. An upload that came between them stays current.
    pub(in crate::object) async fn remove_moved(
        &self,
        name: &ObjectName,
        source: VersionId,
        change: Change<'_>,
    ) -> Result<Option<Version>, ObjectError> {
        self.log_head(name, change.hold).await?;
        if self.current(name).await?.is_none_or(|it| it.id != source) {
            return Ok(None);
        }
        // The second version replaces only the marker, and no write that follows it.
        let (version, above) = (self.next_version().await?, self.next_version().await?);
        self.log_change(name, change, version).await?;
        self.write_at(key::object(name), None, version, change.hold)
            .await?;
        let mut log = Stream::new(LOG, &format!("{name}\0"), true);
        let older = log
            .entry_before(self, &name.to_string(), Some(VersionId::of(version)))
            .await?;
        let Some((upload, author)) = older
            .filter(|it| it.id > source)
            .and_then(|it| Some((it.entry.object?, it.authors.writer)))
        else {
            return Ok(Some(version));
        };
        let change = Change {
            object: Some(&upload),
            ..change
        };
        let uploader = self.clone().by(author.map(|it| *it));
        let (head, _) = uploader.log_change(name, change, above).await?;
        self.write_at(key::object(name), head, above, change.hold)
            .await?;
        Ok(None)
    }

    /// Refuses to add a record where blocks are refused, so that room is left for an undo.
    async fn check_reserve(&self) -> Result<(), ObjectError> {
        let usage = self.recent_usage().await?;
        let full = usage.limited_by.filter(|_| usage.writable_bytes == 0);
        full.map_or(Ok(()), |board| Err(ObjectError::Full(board)))
    }

    /// Takes step 1. Returns whether the name has a head.
    pub(in crate::object) async fn log_head(
        &self,
        name: &ObjectName,
        hold: Option<Hold>,
    ) -> Result<bool, ObjectError> {
        let mut drawn = None;
        loop {
            let found = match self.read_record(key::object(name)).await {
                Err(error) if error.is_unavailable() => {
                    let alone = HistoryCall::ReadAlone(key::object(name));
                    match self.history_call(alone).await {
                        Err(ObjectError::Ring(CallError::NotFound)) => Err(CallError::NotFound),
                        reply => reply.map_err(|_| error),
                    }
                }
                found => found,
            };
            let (head, version, _) = match Self::decode_head(found)? {
                Some(found) => found,
                None => return Ok(false),
            };
            let Head::Object(object, tag) = head else {
                return Ok(true);
            };
            let row = Row::of_head(object, tag, version);
            match (row.place, drawn) {
                (Place::Head { is_logged: true }, _) => return Ok(true),
                (_, Some(drawn)) => {
                    return self.adopt(name, &row, drawn, hold).await.map(|()| true);
                }
                // The head is read again after the version is drawn; see `adopt`.
                (_, None) => drawn = Some(self.next_version().await?),
            }
        }
    }

    /// Logs a file that is older than the log, under the id of its head.
    ///
    /// The record gets a new version, which a board that was cut off offers to its ring. That was
    /// drawn before the head was read, so a later removal of the entry replaces it, unless the
    /// remover's clock is behind. A deletion by id then shows in the trash, and is repeated.
    pub(super) async fn adopt(
        &self,
        name: &ObjectName,
        row: &Row,
        drawn: Version,
        hold: Option<Hold>,
    ) -> Result<(), ObjectError> {
        let (key, value) = (entry_key(LOG, name, row.id), row.entry.to_value());
        self.write_at(key.clone(), Some(value), drawn, hold).await?;
        if self.versioning(name.bucket()).await? != Versioning::Off
            && self
                .read_record(entry_key(TRASH, name, row.id))
                .await
                .is_ok()
        {
            self.remove(key).await?;
        }
        Ok(())
    }

    /// Takes step 2. Returns the value of the head, and the number of boards that have the entry.
    pub(in crate::object) async fn log_change(
        &self,
        name: &ObjectName,
        change: Change<'_>,
        version: Version,
    ) -> Result<(Option<Value>, usize), ObjectError> {
        let (id, is_numbered) = (
            VersionId::of(version),
            change.versioning == Versioning::Enabled,
        );
        let entry = Entry {
            object: change.object.cloned(),
            at: change.at.unwrap_or_default(),
            is_numbered,
            is_undo: change.is_undo,
        };
        let authors = Authors {
            writer: self.author.as_deref().cloned().map(Box::new),
            deleter: None,
        };
        let (key, value) = (
            entry_key(LOG, name, id),
            extended::encode(entry.clone(), authors),
        );
        let copies = self
            .write_at(key, Some(value), version, change.hold)
            .await?;
        let tag = Some(LogTag { id, is_numbered });
        Ok((
            entry.object.map(|it| Head::Object(it, tag).to_value()),
            copies,
        ))
    }

    /// Writes exactly this version, unless the hold has expired: what the caller has read may then
    /// have been collected. Returns the number of boards that have the record.
    pub(in crate::object) async fn write_at(
        &self,
        key: Key,
        value: Option<Value>,
        version: Version,
        hold: Option<Hold>,
    ) -> Result<usize, ObjectError> {
        let extents = value.as_ref().and_then(|value| extents_of(&key, value));
        self.hold(extents.unwrap_or_default(), hold).await?;
        let record = Record { version, value };
        let reply = self.history_call(HistoryCall::WriteAt(Item { key, record }));
        Ok(version_and_copies(reply.await?)?.1)
    }

    /// Makes the head a lookup, unless it is newer than this entry.
    pub(super) async fn write_lookup(
        &self,
        name: &ObjectName,
        (above, at): (VersionId, RunningTime),
        hold: Hold,
    ) -> Result<(), ObjectError> {
        let (value, [version, _]) = (Head::Lookup(at).to_value(), above.versions_above());
        let written = self.write_at(key::object(name), Some(value), version, Some(hold));
        written.await.map(drop)
    }

    /// Moves an entry that is not current to the trash, or drops it if `trash` is `None`.
    pub(super) async fn retire(
        &self,
        name: &ObjectName,
        mut row: Row,
        trash: Option<(RunningTime, Reason)>,
        hold: Hold,
    ) -> Result<(), ObjectError> {
        let id = row.id;
        if let Some((at, reason)) = trash {
            if let Reason::Deleted(_) = reason {
                row.authors.deleter = self.author.as_deref().cloned().map(Box::new);
            }
            let value = row.into_trash(at, reason);
            self.write_held(entry_key(TRASH, name, id), value, Some(hold))
                .await?;
        }
        // A quorum has the entry in the trash, or the owner's settings do not keep it.
        self.remove(entry_key(LOG, name, id)).await.map(drop)
    }

    /// Deletes a version as an S3 client sees it. The owner's trash still keeps it. Returns the
    /// entry, or `None` if there is none.
    ///
    /// # Errors
    /// If too few boards answer. The version may then be deleted or not.
    pub async fn delete_version(
        &self,
        name: &ObjectName,
        selector: Selector,
    ) -> Result<Option<Row>, ObjectError> {
        let hold = self.hold(Vec::new(), None).await?;
        let history = self.history(name.bucket()).await?;
        self.log_head(name, Some(hold)).await?;
        let row = match self.find_version(name, selector).await {
            Err(ObjectError::History(HistoryError::NoSuchVersion)) => return Ok(None),
            row => row?,
        };
        let (at, now) = (history.counter.now, self.next_version().await?.stamp);
        let trash = (history.keep_s() > 0).then_some((at, Reason::Deleted(now)));
        if !row.is_misdated() {
            self.write_lookup(name, (row.id, at), hold).await?;
        }
        if !row.entry.is_numbered {
            // The entries that this one has replaced must not take its place.
            let mut walk = Walk::one(self, name).without_trash();
            walk.next_name().await?;
            walk.skip_newer(row.id);
            while let Some(older) = walk.next_row().await? {
                if !older.entry.is_numbered {
                    self.retire(name, older, trash, hold).await?;
                }
            }
        }
        self.retire(name, row.clone(), trash, hold).await?;
        if trash.is_none() && row.entry.object.is_some() {
            self.note_garbage().await;
        }
        Ok(Some(row))
    }

    /// Reads a record by quorum.
    pub(in crate::object) async fn read_record(&self, key: Key) -> Result<Reply, CallError> {
        let consistency = Consistency::Quorum;
        self.ring.call(Call::Get { key, consistency }).await
    }

    /// Returns a head with its version, and whether too few replicas have confirmed it.
    fn decode_head(
        reply: Result<Reply, CallError>,
    ) -> Result<Option<(Head, Version, bool)>, ObjectError> {
        match reply {
            Ok(Reply::Value {
                value,
                version,
                coverage,
            }) => {
                let head = Head::from_value(&value).ok_or(ObjectError::Unreadable)?;
                Ok(Some((
                    head,
                    version,
                    coverage.degraded || coverage.acks < 2,
                )))
            }
            Ok(_) => Err(unexpected_reply()),
            Err(CallError::NotFound) => Ok(None),
            Err(error) => Err(error.into()),
        }
    }

    /// Reads the current entry of a name, in a bucket with or without history. It may be a marker.
    ///
    /// # Errors
    /// If too few boards answer.
    pub async fn current(&self, name: &ObjectName) -> Result<Option<Row>, ObjectError> {
        Ok(self.current_with_time(name).await?.map(|it| it.0))
    }

    /// Also returns the time of the name's last write, even if that has been deleted by its id.
    pub(super) async fn current_with_time(
        &self,
        name: &ObjectName,
    ) -> Result<Option<(Row, u64)>, ObjectError> {
        let found = Self::decode_head(self.read_record(key::object(name)).await)?;
        let Some((head, version, is_degraded)) = found else {
            return Ok(None);
        };
        let row = match head {
            Head::Object(object, tag) => Some(Row::of_head(object, tag, version)),
            // The log need not be more certain than the head.
            Head::Lookup(_) => Box::pin(self.first_entry(name, is_degraded)).await?,
        };
        Ok(row.map(|row| {
            let time_ms = row.id.time_ms().max(version.stamp.wall_ms());
            (row, time_ms)
        }))
    }

    /// Returns the entry that a lookup finds.
    ///
    /// # Errors
    /// [`ObjectError::ListIncomplete`], unless `accepts_degraded`.
    pub async fn first_entry(
        &self,
        name: &ObjectName,
        accepts_degraded: bool,
    ) -> Result<Option<Row>, ObjectError> {
        let mut log = Stream::new(LOG, &format!("{name}\0"), accepts_degraded);
        log.first_entry(self, &name.to_string()).await
    }

    /// Replaces the lookups in a page of heads by their objects, or leaves them out.
    pub(in crate::object) async fn resolve_lookups(
        &self,
        page: Vec<(String, Value)>,
    ) -> Result<Vec<(String, Value)>, ObjectError> {
        if !page.iter().any(|(_, value)| Head::is_lookup(value)) {
            return Ok(page);
        }
        let (mut log, mut resolved) = (Stream::new(LOG, "", false), Vec::new());
        for (name, value) in page {
            if !Head::is_lookup(&value) {
                resolved.push((name, value));
            } else if let Some(row) = log.first_entry(self, &name).await? {
                resolved.extend(row.entry.object.map(|it| (name, it.to_value())));
            }
        }
        Ok(resolved)
    }
}
