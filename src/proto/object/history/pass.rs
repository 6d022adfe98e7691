//! The pass: one walk over a bucket that does all the upkeep of its history.
//!
//! 1. It logs the files that are older than the log, and computes the totals and the warning.
//! 2. It makes an entry current whose writer crashed, and clears a lookup that has no entries.
//! 3. It retires the entries that are replaced, and a marker once nothing is left that it hides.
//! 4. It thins the trash, and drops what has been there for longer than the owner keeps it.
//!
//! Step 1 needs only a complete listing, and the others that a freeing cycle could run. An entry is
//! *settled* once that has held for the freeing delay since its write. All its replicas then have
//! it, and no older write is still on its way. Several passes may run at once.

use std::future::Future;
use std::time::Duration;

use super::History;
use super::moves::SharedBlocks;
use super::survey::Survey;
use super::thinning::{Thinning, hour_of};
use super::undo::CONCURRENT_WRITES_MAX;
use super::walk::{Name, Place, Row, Walk};
use crate::object::pipeline::Pipeline;
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::object::history::{
    Reason, Role, RunningTime, TRASH, Totals, Versioning, Warning, entry_key,
};
use roundel_base::object::{BucketName, Extent, Hold, Object, ObjectName, key, metadata_bytes};
use roundel_base::version::{Stamp, Version};

/// Names that are read under one hold.
const CHUNK_NAMES: usize = 4_000;
/// The horizon of a site's copy is rounded up by less than the pause between two of its passes.
pub const COPY_HORIZON_STEP_MS: u64 = 400;
/// Bytes of an entry besides its key, metadata and content.
const RECORD_BYTES: u64 = 128;
/// The number of a name's newer objects whose content is not counted again.
const SHARED_MAX: usize = 16;

/// The result of a pass.
#[derive(Clone, Copy, Debug, Default)]
pub struct Tidied {
    /// The totals, as they are stored now.
    pub totals: Totals,
    /// The warning, if this pass is the first to give it.
    pub new_warning: Option<Warning>,
    /// The bytes of the entries that are not current, without their content.
    pub record_bytes: u64,
    /// The timestamp of the newest entry.
    pub newest: Stamp,
}

/// A pass in progress.
struct Pass<'a, R> {
    objects: &'a Objects<R>,
    may_expire: bool,
    shared: SharedBlocks,
    survey: Survey,
    /// The next horizon is rounded up by this much. It doubles with each, so that few are written.
    horizon_step_ms: u64,
    result: Tidied,
    writes: Pipeline<Result<(), ObjectError>>,
    has_dropped: bool,
    /// The bytes of the current files so far.
    file_bytes: u64,
    chunk: Chunk,
}

/// The state of the ring before some names were read.
struct Chunk {
    hold: Hold,
    drawn: Version,
    role: Role,
    history: History,
    has_warning: bool,
}

/// Everything that the newer entries of a name have shown.
#[derive(Default)]
struct Newer {
    /// The time of the previous entry, and whether an undo wrote it.
    last: Option<(u64, bool)>,
    /// The first entry of the log, and the number of all.
    first: Option<Row>,
    logged: usize,
    /// An entry that is not numbered is durable, and replaces all older such entries.
    has_durable_null: bool,
    has_null: bool,
    /// An entry leaves the log in this pass.
    has_left: bool,
    /// The newest entry with a wrong date is a marker.
    is_misdated_removal: Option<bool>,
    extents: Vec<Extent>,
    thinning: Thinning,
    /// The end of an expired marker. No state is lost with it, unless an older file stays.
    expired_marker_ms: Option<u64>,
}

impl Chunk {
    async fn read<R: Ring>(objects: &Objects<R>, bucket: &BucketName) -> Result<Self, ObjectError> {
        let hold = objects.hold(Vec::new(), None).await?;
        let (mut role, history) = (objects.role(bucket).await?, objects.history(bucket).await?);
        // One of these is written before the counter. If both are lost, so is the time to keep.
        role.is_whole &= history.settings.is_some()
            || history.versioning.is_some_and(|it| it != Versioning::Off);
        Ok(Chunk {
            hold,
            drawn: objects.next_version().await?,
            role,
            has_warning: history.warning().is_some(),
            history,
        })
    }

    fn is_settled(&self, at: RunningTime) -> bool {
        let age = self.history.age(at, &self.role);
        self.role.is_whole && age.is_none_or(|age| age >= self.role.delay)
    }

    /// Returns the place in the trash of an entry that is retired now.
    fn trash(&self, reason: Reason) -> Option<(RunningTime, Reason)> {
        (self.history.keep_s() > 0).then_some((self.history.counter.now, reason))
    }

    fn is_expired(&self, at: RunningTime) -> bool {
        let keep_s = self.history.keep_s() << u32::from(self.has_warning);
        let age = self.history.age(at, &self.role).unwrap_or_default();
        self.history.settings.is_some() && age >= Duration::from_secs(keep_s)
    }

    fn is_copy(&self) -> bool {
        self.history.settings.is_some_and(|it| it.is_copy)
    }
}

impl<R: Ring> Objects<R> {
    /// Runs a pass over a bucket. Without `may_expire`, the trash keeps what has expired.
    ///
    /// # Errors
    /// As [`Objects::history`], [`Objects::list`] and [`Objects::put`]. The work so far remains.
    pub async fn tidy(&self, bucket: &BucketName, may_expire: bool) -> Result<Tidied, ObjectError> {
        let chunk = Chunk::read(self, bucket).await?;
        let (history, now_ms) = (&chunk.history, chunk.drawn.stamp.wall_ms());
        let mut pass = Pass {
            objects: self,
            may_expire,
            shared: self.shared_blocks(bucket, history.oldest_ms()).await?,
            survey: Survey::new(history, now_ms),
            horizon_step_ms: 1,
            result: Tidied::default(),
            writes: Pipeline::new(),
            has_dropped: false,
            file_bytes: 0,
            chunk,
        };
        let walked = pass.walk(bucket).await;
        if pass.has_dropped {
            self.note_garbage().await;
        }
        walked?;
        let (mut stored, mut result) = (self.history(bucket).await?, pass.result);
        let known_ms = stored.warning().map(|it| it.time_ms);
        let findings = pass
            .survey
            .finish(&stored, self.next_version().await?.stamp.wall_ms());
        if stored.findings != findings {
            self.write_record(Some(bucket), &findings, Consistency::Quorum)
                .await?;
            stored.findings = findings;
        }
        result.totals.warning = stored.warning();
        result.totals.file_bytes = Some(pass.file_bytes);
        result.new_warning = stored.warning().filter(|it| Some(it.time_ms) != known_ms);
        if stored.totals != Some(result.totals) {
            self.write_record(Some(bucket), &result.totals, Consistency::Quorum)
                .await?;
        }
        Ok(result)
    }
}

impl<R: Ring> Pass<'_, R> {
    async fn walk(&mut self, bucket: &BucketName) -> Result<(), ObjectError> {
        let mut last = Some(String::new());
        while let Some(after) = last.take() {
            self.chunk = Chunk::read(self.objects, bucket).await?;
            let mut walk = Walk::new(self.objects, bucket, "");
            walk.skip_key(&after);
            for count in 1..=CHUNK_NAMES {
                let Some(name) = walk.next_name().await? else {
                    break;
                };
                self.visit(&mut walk, &name).await?;
                last = (count == CHUNK_NAMES).then(|| name.name.key().to_owned());
            }
            while self.writes.pop().await.transpose()?.is_some() {}
        }
        Ok(())
    }

    async fn visit(&mut self, walk: &mut Walk<'_, R>, name: &Name) -> Result<(), ObjectError> {
        let (mut newer, mut decided) = (Newer::default(), Vec::new());
        let content = name.object().and_then(|it| it.content.parts().first());
        newer.extents.extend(content.map(|it| it.extent));
        self.file_bytes = (self.file_bytes).saturating_add(name.object().map_or(0, Object::size));
        while let Some(row) = walk.next_row().await? {
            if let Some(may_thin) = self.examine(name, &row, &mut newer).await? {
                let mut decide = |row, is_dropped| decided.push((row, is_dropped));
                newer.thinning.add(&row, may_thin, &mut decide);
            }
            self.carry_out(name, &mut decided, &mut newer.extents)
                .await?;
        }
        let thinning = std::mem::take(&mut newer.thinning);
        thinning.finish(&mut |row, is_dropped| decided.push((row, is_dropped)));
        self.carry_out(name, &mut decided, &mut newer.extents)
            .await?;
        self.reconcile_head(name, &newer).await?;
        self.survey.end_name(name);
        Ok(())
    }

    /// Handles an entry. Returns whether the thinning decides about it, or `None` if it is dropped
    /// or has no place among the others.
    async fn examine(
        &mut self,
        name: &Name,
        row: &Row,
        newer: &mut Newer,
    ) -> Result<Option<bool>, ObjectError> {
        let (ended_ms, is_undone) = (
            row.ended_ms(newer.last.map(|it| it.0)),
            newer.last.is_some_and(|it| it.1),
        );
        if !row.is_misdated() {
            newer.last = Some((row.id.time_ms(), row.entry.is_undo));
            self.result.newest = self.result.newest.max(row.id.stamp);
        }
        let is_replaced = self.note_place(name, row, newer);
        let (is_whole, is_copy) = (self.chunk.role.is_whole, self.chunk.is_copy());
        let now = hour_of(self.chunk.drawn.stamp, self.chunk.history.counter.now);
        // The longest-lived content of an hour is known only once that is over.
        let may_thin = is_whole
            && hour_of(row.id.stamp, row.entry.at) != now
            && !(is_copy || is_undone || row.entry.is_undo || row.entry.is_numbered);
        let is_dropped = match row.place {
            Place::Trash(at, _) => is_whole && self.may_expire && self.chunk.is_expired(at),
            _ => is_replaced && self.chunk.history.keep_s() == 0,
        };
        let (bucket, dated_ms) = (name.name.bucket(), ended_ms.filter(|_| !row.is_misdated()));
        match (is_dropped, &row.entry.object) {
            (true, None) => newer.expired_marker_ms = newer.expired_marker_ms.max(dated_ms),
            (true, Some(_)) => self.advance_horizon(bucket, dated_ms).await?,
            (false, Some(_)) => {
                self.advance_horizon(bucket, newer.expired_marker_ms.take())
                    .await?
            }
            (false, None) => {}
        }
        if is_dropped {
            self.drop_entry(&name.name, row).await?;
            return Ok(None);
        } else if !row.is_misdated() {
            self.survey.add(name, row);
        }
        match row.place {
            Place::Log if is_replaced && may_thin => return Ok(Some(true)),
            Place::Trash(_, Reason::Replaced) if may_thin => return Ok(Some(true)),
            Place::Log if is_replaced => self.retire(&name.name, row, Reason::Replaced).await?,
            Place::Misdated if is_replaced => {
                self.retire(&name.name, row, Reason::Misdated).await?
            }
            Place::Head { .. }
                if row.id.stamp < self.chunk.drawn.stamp
                    || row.place == (Place::Head { is_logged: false }) =>
            {
                let (name, row) = (name.name.clone(), row.clone());
                let Chunk { drawn, hold, .. } = self.chunk;
                self.write(|it| async move { it.adopt(&name, &row, drawn, Some(hold)).await })
                    .await?;
            }
            _ => {}
        }
        self.keep(name, row, &mut newer.extents).await?;
        Ok((!row.is_misdated()).then_some(false))
    }

    /// Records an entry's place in the log. Returns whether it may leave the log now.
    fn note_place(&mut self, name: &Name, row: &Row, newer: &mut Newer) -> bool {
        let is_head = name.lookup.is_none() && name.head == Some(row.id);
        let is_null = !row.entry.is_numbered;
        let (is_replaced, is_due) = match row.place {
            Place::Trash(..) | Place::Head { is_logged: false } => return false,
            Place::Misdated => {
                newer
                    .is_misdated_removal
                    .get_or_insert(row.entry.object.is_none());
                // Without a head, it may be needed to explain why the name was removed.
                let is_needed =
                    name.is_current(row) || (name.head.is_none() && row.entry.object.is_none());
                (is_null && !is_needed, self.chunk.is_settled(row.entry.at))
            }
            Place::Log | Place::Head { is_logged: true } => {
                newer.logged += 1;
                newer.first.get_or_insert_with(|| row.clone());
                let is_below_head = name.lookup.is_some() || name.head.is_none_or(|it| row.id < it);
                let state = (
                    is_null && newer.has_null,
                    newer.has_durable_null && is_below_head,
                );
                newer.has_null |= is_null;
                // An entry is on a quorum before its head is written.
                let is_durable =
                    is_head || (row.place == Place::Log && self.chunk.is_settled(row.entry.at));
                // Without a trash, the removal of the head is all that the owner wants to remain.
                let is_final = name.head.is_none()
                    && row.entry.object.is_none()
                    && (self.chunk.history.settings).is_some_and(|it| it.keep_s == 0);
                newer.has_durable_null |= is_null && (is_durable || is_final);
                state
            }
        };
        let may_leave = is_replaced && is_due && self.chunk.role.is_whole;
        self.result.totals.has_waiting |= is_replaced && !may_leave;
        newer.has_left |= may_leave;
        may_leave
    }

    /// Drops or keeps the entries that the thinning has decided about.
    async fn carry_out(
        &mut self,
        name: &Name,
        decided: &mut Vec<(Row, bool)>,
        extents: &mut Vec<Extent>,
    ) -> Result<(), ObjectError> {
        for (row, is_dropped) in decided.drain(..) {
            if is_dropped {
                self.drop_entry(&name.name, &row).await?;
                continue;
            } else if row.place == Place::Log {
                self.retire(&name.name, &row, Reason::Replaced).await?;
            }
            self.keep(name, &row, extents).await?;
        }
        Ok(())
    }

    /// Counts an entry that stays. If another counter has dated it, its time begins again.
    async fn keep(
        &mut self,
        name: &Name,
        row: &Row,
        extents: &mut Vec<Extent>,
    ) -> Result<(), ObjectError> {
        let now = self.chunk.history.counter.now;
        if let Place::Trash(at, reason) = row.place {
            self.result.totals.has_trash = true;
            if at.epoch != now.epoch && self.chunk.role.is_whole {
                let (key, hold) = (entry_key(TRASH, &name.name, row.id), Some(self.chunk.hold));
                let value = row.clone().into_trash(now, reason);
                self.write(|it| async move { it.write_held(key, value, hold).await.map(drop) })
                    .await?;
            }
        }
        if name.is_current(row) {
            return Ok(());
        }
        let record = name.name.key().len()
            + row
                .entry
                .object
                .as_ref()
                .map_or(0, |it| metadata_bytes(&it.metadata));
        self.result.record_bytes += record as u64 + RECORD_BYTES;
        let Some(object) = &row.entry.object else {
            return Ok(());
        };
        let extent = object.content.parts().first().map(|it| it.extent);
        let is_moved = !self.chunk.is_copy() && self.shared.has(object);
        let totals = &mut self.result.totals;
        totals.versions += 1;
        if extent.is_none_or(|it| !extents.contains(&it) && !is_moved) {
            totals.bytes = totals.bytes.saturating_add(object.size());
            extents.extend(extent.filter(|_| extents.len() < SHARED_MAX));
        }
        Ok(())
    }

    /// Makes the head agree with the log, and ends the log of a removed name.
    async fn reconcile_head(&mut self, name: &Name, newer: &Newer) -> Result<(), ObjectError> {
        let (Chunk { hold, drawn, .. }, object_name) = (&self.chunk, name.name.clone());
        let (hold, now) = (*hold, self.chunk.history.counter.now);
        let Some(first) = newer.first.as_ref().filter(|it| it.id.stamp < drawn.stamp) else {
            if let (Some(at), Some(head), None) = (name.lookup, name.head, &name.current)
                && self.has_waited(at)
            {
                // The tombstone replaces only this lookup, and no write since.
                let (key, [_, version]) = (key::object(&object_name), head.versions_above());
                self.write(|it| async move {
                    it.write_at(key, None, version, Some(hold)).await.map(drop)
                })
                .await?;
            }
            self.result.totals.has_waiting |= newer.first.is_some();
            return Ok(());
        };
        let (id, is_marker) = (first.id, first.entry.object.is_none());
        let is_ahead = name.lookup.is_none() && name.head.map_or(!is_marker, |head| id > head);
        let is_versioned = self.chunk.history.versioning.unwrap_or_default() != Versioning::Off;
        let is_removed =
            is_marker && name.object().is_none() && !is_versioned && !first.entry.is_numbered;
        let is_final = is_removed && newer.logged == 1;
        self.result.totals.has_waiting |= is_removed && newer.has_left;
        if !(is_ahead || is_final) || !self.has_waited(first.entry.at) {
            Ok(())
        } else if is_final {
            self.retire(&name.name, first, Reason::Replaced).await
        } else if name.head.is_none() && newer.is_misdated_removal == Some(true) {
            self.write(|it| async move {
                let change = it.change(&object_name, None, Some(hold)).await?;
                let version = it.next_version().await?;
                it.log_change(&object_name, change, version).await.map(drop)
            })
            .await
        } else {
            self.write(|it| async move { it.write_lookup(&object_name, (id, now), hold).await })
                .await
        }
    }

    /// Returns whether a record is settled. In either case, the next pass may have more to do.
    fn has_waited(&mut self, at: RunningTime) -> bool {
        self.result.totals.has_waiting = true;
        self.chunk.is_settled(at)
    }

    /// Records that a state is about to become incomplete. The time is rounded up, to write less.
    async fn advance_horizon(
        &mut self,
        bucket: &BucketName,
        ended_ms: Option<u64>,
    ) -> Result<(), ObjectError> {
        let Chunk {
            history,
            drawn,
            role,
            ..
        } = &mut self.chunk;
        if let Some(ended_ms) = ended_ms.filter(|it| *it > history.oldest_ms()) {
            let step_ms = match history.settings.is_some_and(|it| it.is_copy) {
                true => COPY_HORIZON_STEP_MS,
                false => role.period().as_millis() as u64,
            };
            self.horizon_step_ms = (2 * self.horizon_step_ms).min(step_ms);
            let rounded_ms = (ended_ms + self.horizon_step_ms).min(drawn.stamp.wall_ms());
            history.horizon_ms = rounded_ms.max(ended_ms);
            self.objects
                .advance_horizon(bucket, history.horizon_ms)
                .await?;
        }
        Ok(())
    }

    async fn retire(
        &mut self,
        name: &ObjectName,
        row: &Row,
        reason: Reason,
    ) -> Result<(), ObjectError> {
        let (name, row, hold, trash) = (
            name.clone(),
            row.clone(),
            self.chunk.hold,
            self.chunk.trash(reason),
        );
        self.result.totals.has_trash |= trash.is_some();
        self.write(|it| async move { it.retire(&name, row, trash, hold).await })
            .await
    }

    /// Removes an entry that is replaced, and that has expired or that the thinning excludes.
    async fn drop_entry(&mut self, name: &ObjectName, row: &Row) -> Result<(), ObjectError> {
        self.has_dropped = true;
        let key = entry_key(row.letter(), name, row.id);
        self.write(|it| async move { it.remove(key).await.map(drop) })
            .await
    }

    async fn write<F>(&mut self, write: impl FnOnce(Objects<R>) -> F) -> Result<(), ObjectError>
    where
        F: Future<Output = Result<(), ObjectError>> + Send + 'static,
    {
        if self.writes.len() == CONCURRENT_WRITES_MAX {
            self.writes.pop().await.transpose()?;
        }
        self.writes
            .push(Box::pin(write(self.objects.clone())))
            .await;
        Ok(())
    }
}
