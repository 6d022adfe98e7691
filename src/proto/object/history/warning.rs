//! The warnings of a bucket, and the owner's answers to them. `object/detector` finds the bursts.
//!
//! Passes write the [`Findings`] and the owner's calls the [`Answers`], so neither undoes the
//! other. Older releases ignore both, and read the latest warning from the totals.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};

use super::{Author, AuthorTag, History};
use crate::object::detector::{Burst, HOUR_MS, MINUTE_MS, Pattern};
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::call::Consistency;
use roundel_base::item::Value;
use roundel_base::object::history::{BucketRecord, Dismissal, Warning};
use roundel_base::object::{BucketName, Stored, extended};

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
    pub(super) first_ms: Option<u64>,
    /// From the oldest. One that the owner has answered stays for two weeks.
    pub(super) bursts: Vec<Burst>,
    /// By the hour's beginning, in milliseconds since 1970.
    pub(super) hours: BTreeMap<u64, Changes>,
    /// The number and the bytes of S3's numbered versions that are not current.
    pub(super) numbered: (u64, u64),
    /// The last write of an old version that lies between an undone burst and its undo.
    pub(super) displaced_ms: Option<u64>,
    /// The last write of any old version.
    pub(super) newest_old_ms: u64,
    #[serde(skip)]
    pub(super) by: AuthorFindings,
}

/// The findings about authors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AuthorFindings {
    pub(super) authors: BTreeMap<AuthorTag, Author>,
    /// By the time of their burst.
    pub(super) patterns: BTreeMap<u64, Vec<Pattern>>,
    /// By the hour's beginning.
    pub(super) hours: BTreeMap<u64, BTreeSet<AuthorTag>>,
}

/// The owner's answers to single warnings. A [`Dismissal`] answers all.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Answers {
    /// The times of the bursts that are accepted or undone.
    ended: Vec<u64>,
    /// The last undo of the whole bucket: the time that it went back to, and its own.
    pub(super) undo: Option<(u64, u64)>,
    /// The versions that this undo has displaced were dropped.
    is_purged: bool,
    #[serde(skip)]
    pub(super) by: AuthorAnswers,
}

/// The answers about authors.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct AuthorAnswers {
    /// The changes that cause no warning.
    normal: Vec<Pattern>,
    /// The authors to which the last undo was limited.
    undone: Vec<AuthorTag>,
    /// When the owner last emptied `normal`. The changes until then are not judged again.
    pub(super) forgotten_ms: u64,
}

impl Stored for Findings {
    fn to_value(&self) -> Value {
        extended::encode(self.clone(), self.by.clone())
    }

    fn from_value(value: &Value) -> Option<Self> {
        extended::decode(value).map(|(released, by)| Findings { by, ..released })
    }
}

impl BucketRecord for Findings {
    const KIND: char = 'f';
}

impl Stored for Answers {
    fn to_value(&self) -> Value {
        extended::encode(self.clone(), self.by.clone())
    }

    fn from_value(value: &Value) -> Option<Self> {
        extended::decode(value).map(|(released, by)| Answers { by, ..released })
    }
}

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

    /// Returns the clients that have written the bucket, as of the last pass.
    pub fn authors(&self) -> &BTreeMap<AuthorTag, Author> {
        &self.findings.by.authors
    }

    /// Returns the authors of the changes in the hour that begins at this time.
    pub fn authors_in(&self, hour_ms: u64) -> Vec<AuthorTag> {
        let tags = self.findings.by.hours.get(&hour_ms);
        tags.into_iter().flatten().copied().collect()
    }

    /// Returns the authors of the burst of this time, or none unless all are known.
    pub fn authors_of(&self, time_ms: u64) -> Vec<AuthorTag> {
        let tags = Vec::from_iter(self.patterns(time_ms).iter().map(|it| it.author));
        match tags.iter().all(|it| self.authors().contains_key(it)) {
            true => tags,
            false => Vec::new(),
        }
    }

    /// Returns the authors of the undone and the unanswered bursts that last beyond a time, or
    /// none unless all are known.
    pub fn suspects_after(&self, time_ms: u64) -> Vec<AuthorTag> {
        let bursts = self.undone().into_iter().chain(self.warnings());
        let later = bursts.filter(|it| it.end_ms >= time_ms);
        let each = Vec::from_iter(later.map(|it| self.authors_of(it.time_ms)));
        match each.iter().any(Vec::is_empty) {
            true => Vec::new(),
            false => Vec::from_iter(BTreeSet::from_iter(each.concat())),
        }
    }

    /// Returns what was done in the burst of this time. An older release does not record that.
    pub fn patterns(&self, time_ms: u64) -> &[Pattern] {
        self.findings
            .by
            .patterns
            .get(&time_ms)
            .map_or(&[], Vec::as_slice)
    }

    /// Returns the changes that the owner has called normal.
    pub fn normal(&self) -> &[Pattern] {
        &self.answers.by.normal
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
        let times = skipped
            .chain(self.warnings())
            .map(|it| it.time_ms.max(it.newest_ms));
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

    /// Returns the times of the warnings that only report the removal of what the burst of this
    /// time has written. To undo one would bring that back.
    fn cleanups_after(&self, time_ms: u64) -> Vec<u64> {
        let mut later = self
            .warnings()
            .into_iter()
            .skip_while(|it| it.time_ms != time_ms);
        let written_ms = later.next().map_or(0, |it| it.end_ms + MINUTE_MS);
        let is_cleanup = |it: &Burst| {
            let age_ms = it.end_ms.saturating_sub(time_ms) + MINUTE_MS;
            (time_ms + 1..=written_ms).contains(&it.newest_ms)
                && matches!(self.patterns(it.time_ms), [one] if one.is_cleanup(age_ms))
        };
        later.filter(is_cleanup).map(|it| it.time_ms).collect()
    }

    pub(super) fn undone(&self) -> Vec<Burst> {
        let is_undone = |it: &Burst| {
            self.undo_ms(it)
                .is_some_and(|ms| ms >= self.dismissed_ms && ms > it.time_ms)
        };
        self.bursts().into_iter().filter(is_undone).collect()
    }

    /// Returns the stored bursts, with the warning that an older release has stored.
    pub(super) fn bursts(&self) -> Vec<Burst> {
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

    pub(super) fn stands(&self, burst: &Burst) -> bool {
        self.settings.is_some_and(|it| it.warns && it.keep_s > 0)
            && burst.time_ms >= self.answered_ms(burst)
            && !self.answers.ended.contains(&burst.time_ms)
    }

    /// Returns the time of the last answer that covers a burst without naming it.
    pub(super) fn answered_ms(&self, burst: &Burst) -> u64 {
        self.dismissed_ms.max(self.undo_ms(burst).unwrap_or(0))
    }

    /// Returns the time of the last undo, if that went back to before a burst, for all its authors.
    fn undo_ms(&self, burst: &Burst) -> Option<u64> {
        let ((from_ms, undo_ms), by) = (self.answers.undo?, &self.answers.by.undone);
        let mut patterns = self.patterns(burst.time_ms).iter();
        (from_ms <= burst.time_ms && !patterns.any(|it| it.author.is_outside(by)))
            .then_some(undo_ms)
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

    /// Ends the warnings that these patterns cover, and gives no more for such changes.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn add_normal(
        &self,
        bucket: &BucketName,
        patterns: &[Pattern],
    ) -> Result<(), ObjectError> {
        let history = self.history(bucket).await?;
        let is_covered = |time_ms: &u64| {
            let own = history.patterns(*time_ms);
            !own.is_empty()
                && own
                    .iter()
                    .all(|own| patterns.iter().any(|it| it.covers(own)))
        };
        let change = |answers: &mut Answers| {
            let times = history.warnings().into_iter().map(|it| it.time_ms);
            answers.ended.extend(times.filter(is_covered));
            for pattern in patterns {
                pattern.merge_into(&mut answers.by.normal);
            }
        };
        self.answer(bucket, change).await
    }

    /// Makes every large change cause a warning again. Earlier changes are not judged any more, so
    /// a pass should come first.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn forget_normal(&self, bucket: &BucketName) -> Result<(), ObjectError> {
        if self.history(bucket).await?.normal().is_empty() {
            return Ok(());
        }
        let now_ms = self.next_version().await?.stamp.wall_ms();
        self.answer(bucket, |it| {
            (it.by.normal, it.by.forgotten_ms) = (Vec::new(), now_ms)
        })
        .await
    }

    /// Ends the warnings that an undo of the whole bucket has covered. The undo causes no other.
    ///
    /// # Errors
    /// As [`Objects::history`].
    pub async fn note_undo(
        &self,
        bucket: &BucketName,
        time_ms: u64,
        by: &[AuthorTag],
    ) -> Result<(), ObjectError> {
        let undo = Some((time_ms, self.next_version().await?.stamp.wall_ms()));
        let cleanups = self.history(bucket).await?.cleanups_after(time_ms);
        self.answer(bucket, |it| {
            it.ended.extend(cleanups);
            (it.undo, it.is_purged, it.by.undone) = (undo, false, by.to_vec())
        })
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
