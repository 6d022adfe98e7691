//! The warnings of a bucket, and the owner's answers to them. `object/detector` finds the bursts.
//!
//! Passes write the [`Findings`] and the owner's calls the [`Answers`], so neither undoes the
//! other. Older releases ignore both, and read the latest warning from the totals.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::History;
use super::walk::{Name, Place, Row};
use crate::object::detector::name::{Restic, is_temporary};
use crate::object::detector::{Burst, Detector, End, File, HOUR_MS, Sample, WINDOW_MS, hash};
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::object::history::{BucketRecord, Dismissal, Warning};
use roundel_base::object::{BucketName, Stored};

/// Beyond this number of bursts, the first and the latest stay.
const BURSTS_MAX: usize = 16;
/// The latest hours with changes that are stored.
const HOURS_MAX: usize = 336;

/// The changes of one hour, without temporary and empty files.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Changes {
    /// The last time before the first replacement or removal, in milliseconds since 1970.
    pub before_ms: Option<u64>,
    /// The number of files that were written, including those that replaced another.
    pub written: u64,
    /// The number of files that were overwritten.
    pub replaced: u64,
    /// The number of files that were removed or renamed.
    pub removed: u64,
}

/// The results of the passes, besides the totals.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Findings {
    /// The oldest write that the first pass with any file has found.
    first_ms: Option<u64>,
    /// From the oldest. One that the owner has answered stays for [`WINDOW_MS`].
    bursts: Vec<Burst>,
    /// By the hour's beginning, in milliseconds since 1970.
    hours: BTreeMap<u64, Changes>,
    /// The number and the bytes of S3's numbered versions that are not current.
    numbered: (u64, u64),
    /// The last write of an old version that lies between an undone burst and its undo.
    displaced_ms: Option<u64>,
    /// The last write of any old version.
    newest_old_ms: u64,
}

/// The owner's answers to single warnings. A [`Dismissal`] answers all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answers {
    /// The times of the bursts that are accepted or undone.
    ended: Vec<u64>,
    /// The last undo of the whole bucket: the time that it went back to, and its own.
    undo: Option<(u64, u64)>,
    /// The versions that this undo has displaced were dropped.
    is_purged: bool,
}

impl Stored for Findings {}
impl BucketRecord for Findings {
    const KIND: char = 'f';
}

impl Stored for Answers {}
impl BucketRecord for Answers {
    const KIND: char = 'a';
}

impl From<Burst> for Warning {
    fn from(
        Burst {
            time_ms,
            files,
            bytes,
            ..
        }: Burst,
    ) -> Self {
        Warning {
            time_ms,
            files,
            bytes,
        }
    }
}

impl History {
    /// Returns the latest warning that the owner has not answered.
    pub fn warning(&self) -> Option<Warning> {
        self.warnings().pop().map(Warning::from)
    }

    /// Returns the bursts that the owner has not answered, from the oldest.
    pub fn warnings(&self) -> Vec<Burst> {
        self.bursts()
            .into_iter()
            .filter(|it| self.stands(it))
            .collect()
    }

    /// Returns the changes of the latest hours that had any, by the hour's beginning.
    pub fn changes(&self) -> &BTreeMap<u64, Changes> {
        &self.findings.hours
    }

    /// Returns the number and the bytes of the old versions that only a deletion by id ends.
    pub fn numbered(&self) -> (u64, u64) {
        self.findings.numbered
    }

    /// Returns the time before which old versions may be the only good files: that of the latest
    /// warning, or of the latest files that an undo to an earlier burst has not restored.
    pub fn needed_until_ms(&self) -> Option<u64> {
        let skipped = self.undone().into_iter().skip(1);
        let is_open = !self.undone().is_empty() && !self.answers.is_purged;
        let times = skipped.chain(self.warnings()).map(|it| it.time_ms);
        times
            .chain(self.findings.displaced_ms.filter(|_| is_open))
            .max()
    }

    /// Returns the time from which the old versions are the work of a burst that was undone.
    pub fn unwanted_after_ms(&self) -> Option<u64> {
        let is_outdated =
            self.answers.is_purged || self.findings.newest_old_ms > self.answers.undo?.1;
        let last = self.undone().pop().filter(|_| !is_outdated)?;
        last.main_ms
            .or(Some(last.time_ms))
            .filter(|it| Some(*it) >= self.needed_until_ms())
    }

    fn undone(&self) -> Vec<Burst> {
        let undo = self.answers.undo.filter(|it| it.1 >= self.dismissed_ms);
        let is_undone =
            |it: &Burst| undo.is_some_and(|(from, to)| (from..to).contains(&it.time_ms));
        self.bursts().into_iter().filter(is_undone).collect()
    }

    /// Returns the stored bursts, with the warning that an older release has stored.
    fn bursts(&self) -> Vec<Burst> {
        let mut bursts = self.findings.bursts.clone();
        if let Some(Warning {
            time_ms,
            files,
            bytes,
        }) = self.totals.and_then(|it| it.warning)
            && bursts.iter().all(|it| it.end_ms.max(it.time_ms) < time_ms)
        {
            bursts.push(Burst {
                time_ms,
                end_ms: time_ms + HOUR_MS,
                files,
                bytes,
                ..Burst::default()
            });
        }
        bursts
    }

    fn stands(&self, burst: &Burst) -> bool {
        self.settings.is_some_and(|it| it.warns && it.keep_s > 0)
            && burst.time_ms >= self.answered_ms(burst)
            && !self.answers.ended.contains(&burst.time_ms)
    }

    /// Returns the time of the last answer that covers a burst without naming it.
    fn answered_ms(&self, burst: &Burst) -> u64 {
        let undo = self.answers.undo.filter(|it| it.0 <= burst.time_ms);
        self.dismissed_ms.max(undo.map_or(0, |it| it.1))
    }
}

impl<R: Ring> Objects<R> {
    /// Ends all warnings. Changes until now cause no other.
    ///
    /// # Errors
    /// If too few replicas answer.
    pub async fn dismiss(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        let now = Dismissal(self.next_version().await?.stamp.wall_ms());
        self.write_record(Some(bucket), &now, Consistency::Quorum)
            .await
    }

    /// Ends the warning of one time, if there is one.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn dismiss_one(&self, bucket: &BucketName, time_ms: u64) -> Result<(), ObjectError> {
        self.answer(bucket, |it| it.ended.push(time_ms)).await
    }

    /// Ends the warnings that an undo of the whole bucket has covered. The undo causes no other.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn note_undo(&self, bucket: &BucketName, time_ms: u64) -> Result<(), ObjectError> {
        let undo = Some((time_ms, self.next_version().await?.stamp.wall_ms()));
        self.answer(bucket, |it| (it.undo, it.is_purged) = (undo, false))
            .await
    }

    /// Records that the versions from [`History::unwanted_after_ms`] on are dropped.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn note_purge(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        self.answer(bucket, |it| it.is_purged = true).await
    }

    async fn answer(
        &self,
        bucket: &BucketName,
        change: impl FnOnce(&mut Answers),
    ) -> Result<(), ObjectError> {
        let mut history = self.history(bucket).await?;
        let ended = history
            .bursts()
            .into_iter()
            .filter(|it| !history.stands(it));
        history.answers.ended = ended.map(|it| it.time_ms).collect();
        change(&mut history.answers);
        self.write_record(Some(bucket), &history.answers, Consistency::Quorum)
            .await?;
        // Older releases know only the dismissal.
        let last_ms = history.bursts().last().map_or(0, |it| it.time_ms + 1);
        let until_ms = history.answers.undo.map_or(0, |it| it.1).max(last_ms);
        if history.warning().is_none() && until_ms > history.dismissed_ms {
            self.write_record(Some(bucket), &Dismissal(until_ms), Consistency::Quorum)
                .await?;
        }
        Ok(())
    }
}

/// Collects the findings of a pass.
pub(super) struct Survey {
    detector: Detector,
    found: Findings,
    /// The oldest content of the current name so far, which older entries may prolong.
    open: Option<(File<'static>, Option<End>)>,
    /// The end that the previous entry gives to the next older one.
    newer: Option<End>,
    /// Whether an undo has written the previous entry, and whether one has ended `open`.
    by_undo: (bool, bool),
    /// The bursts that were known before this pass.
    known: Vec<Burst>,
    /// The end of the last burst that was undone, and the time of that undo.
    undone: Option<(u64, u64)>,
}

impl Survey {
    pub(super) fn new(history: &History, now_ms: u64) -> Self {
        let times = [
            history.oldest_ms(),
            history.dismissed_ms,
            history.answers.undo.map_or(0, |it| it.1),
            // The rest of a burst that the owner has accepted is a new one.
            history
                .bursts()
                .last()
                .map_or(0, |it| it.end_ms + u64::from(!history.stands(it))),
        ];
        let since_ms = times
            .into_iter()
            .fold(now_ms.saturating_sub(WINDOW_MS), u64::max);
        Survey {
            detector: Detector::new(since_ms, Sample::default()),
            found: Findings::default(),
            open: None,
            newer: None,
            by_undo: (false, false),
            known: history.bursts(),
            undone: history
                .undone()
                .pop()
                .zip(history.answers.undo)
                .map(|(burst, undo)| (burst.end_ms, undo.1)),
        }
    }

    /// Takes the entries of a name, from the newest.
    pub(super) fn add(&mut self, name: &Name, row: &Row) {
        let (object, written_ms) = (row.entry.object.as_ref(), row.id.time_ms());
        let is_removal = self.newer.is_none_or(|it| it.is_removal);
        let ended_ms = row
            .ended_ms(self.newer.map(|it| it.time_ms))
            .filter(|_| !name.is_current(row));
        self.newer = Some(End {
            time_ms: written_ms,
            is_removal: object.is_none(),
        });
        if let Some(object) = object
            .filter(|_| row.entry.is_numbered && row.place == Place::Log && !name.is_current(row))
        {
            let (count, bytes) = self.found.numbered;
            self.found.numbered = (count + 1, bytes.saturating_add(object.size()));
        }
        let file = object.filter(|it| it.size() > 0).map(|it| File {
            key: "",
            content: hash(it.size(), &it.md5),
            bytes: it.size(),
            written_ms,
        });
        let is_undone = std::mem::replace(&mut self.by_undo.0, row.entry.is_undo);
        match (&mut self.open, file) {
            (Some((open, _)), Some(file)) if open.content == file.content => *open = file,
            _ => {
                self.close(name);
                self.by_undo.1 = is_undone;
                self.open = file.map(|it| {
                    (
                        it,
                        ended_ms.map(|time_ms| End {
                            time_ms,
                            is_removal,
                        }),
                    )
                });
            }
        }
    }

    pub(super) fn end_name(&mut self, name: &Name) {
        self.close(name);
        (self.newer, self.by_undo.0) = (None, false);
    }

    fn close(&mut self, name: &Name) {
        let key = name.name.key();
        let Some((file, end)) = self.open.take().filter(|_| !is_temporary(key)) else {
            return;
        };
        // Undoing the work of a burst is no loss.
        let has_written =
            |it: &Burst| (it.time_ms + 1..=it.end_ms + HOUR_MS).contains(&file.written_ms);
        if !(self.by_undo.1 && self.known.iter().any(has_written)) {
            self.detector.add(File { key, ..file }, end);
        }
        if end.is_some() {
            self.note_old(key, file.written_ms);
        }
        let Findings {
            first_ms, hours, ..
        } = &mut self.found;
        *first_ms = Some(first_ms.unwrap_or(u64::MAX).min(file.written_ms));
        hours
            .entry(file.written_ms / HOUR_MS * HOUR_MS)
            .or_default()
            .written += 1;
        if let Some(End {
            time_ms,
            is_removal,
        }) = end
        {
            let hour = hours.entry(time_ms / HOUR_MS * HOUR_MS).or_default();
            hour.before_ms = Some(
                hour.before_ms
                    .unwrap_or(u64::MAX)
                    .min(time_ms.saturating_sub(1)),
            );
            hour.removed += u64::from(is_removal);
            hour.replaced += u64::from(!is_removal);
        }
        while hours.len() > HOURS_MAX {
            hours.pop_first();
        }
    }

    /// Malware may go on writing after the last loss, but it makes no backups.
    fn note_old(&mut self, key: &str, written_ms: u64) {
        let found = &mut self.found;
        found.newest_old_ms = found.newest_old_ms.max(written_ms);
        let pause_ms = HOUR_MS * u64::from(Restic::of(key) != Some(Restic::Snapshot));
        if self
            .undone
            .is_some_and(|(end_ms, undo_ms)| (end_ms + pause_ms + 1..undo_ms).contains(&written_ms))
        {
            found.displaced_ms = found.displaced_ms.max(Some(written_ms));
        }
    }

    /// Returns the findings. `history` was read after the walk.
    pub(super) fn finish(self, history: &History, now_ms: u64) -> Findings {
        let (mut bursts, first_ms) = (
            history.bursts(),
            history.findings.first_ms.or(self.found.first_ms),
        );
        // A clock that was ahead must not hide the bursts that follow.
        bursts
            .iter_mut()
            .for_each(|it| it.end_ms = it.end_ms.min(now_ms));
        if history.settings.is_some_and(|it| it.warns && it.keep_s > 0) {
            let is_first = bursts.is_empty() && history.dismissed_ms == 0;
            self.detector
                .finish(first_ms.filter(|_| is_first))
                .extend(&mut bursts);
        }
        bursts.retain(|it| {
            history.stands(it) || it.end_ms.max(history.answered_ms(it)) + WINDOW_MS > now_ms
        });
        while bursts.len() > BURSTS_MAX {
            bursts.remove(
                bursts
                    .iter()
                    .position(|it| !history.stands(it))
                    .unwrap_or(1),
            );
        }
        Findings {
            first_ms,
            bursts,
            ..self.found
        }
    }
}
