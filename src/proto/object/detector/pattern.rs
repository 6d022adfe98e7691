//! The kind and size of one author's losses. Once the owner calls a pattern normal, the losses that
//! resemble it count for no alarm.

use std::collections::BTreeMap;
use std::ops::{Range, RangeInclusive};

use serde::{Deserialize, Serialize};

use super::life::Life;
use super::{HOUR_MS, Losses, WINDOW_MS, has_shrunk};
use crate::object::author::AuthorTag;

/// Files that exist together and are lost within this time belong to one change.
const CHANGE_MS: u64 = 10 * HOUR_MS;

/// What one author has done in a large change.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Pattern {
    /// Who has made the change.
    pub author: AuthorTag,
    replaces: bool,
    removes: bool,
    /// Another author had written some of the files.
    has_foreign: bool,
    /// The age of the oldest file.
    age_ms: u64,
    /// The most files of one change.
    files: u64,
    /// The size of the bucket afterwards.
    left_bytes: u64,
}

impl Pattern {
    /// Returns the most files of a change that resembles this one.
    pub fn files_max(&self) -> u64 {
        self.files.saturating_mul(3).saturating_add(4)
    }

    /// Returns whether the change has only removed files of others, all younger than this.
    pub(crate) fn is_cleanup(&self, age_ms: u64) -> bool {
        !self.replaces && self.has_foreign && self.age_ms < age_ms
    }

    pub fn covers(&self, other: &Pattern) -> bool {
        self.author == other.author
            && self.replaces >= other.replaces
            && self.removes >= other.removes
            && self.has_foreign >= other.has_foreign
            // A nightly job must be able to pause for a holiday.
            && other.age_ms <= self.age_ms.saturating_mul(2).max(2 * WINDOW_MS)
            && other.files <= self.files_max()
            && !has_shrunk(self.left_bytes.into(), other.left_bytes.into())
    }

    /// Adds this to a list that has one pattern for each author.
    pub fn merge_into(self, all: &mut Vec<Pattern>) {
        let Some(known) = all.iter_mut().find(|it| it.author == self.author) else {
            return all.push(self);
        };
        known.replaces |= self.replaces;
        known.removes |= self.removes;
        known.has_foreign |= self.has_foreign;
        known.age_ms = known.age_ms.max(self.age_ms);
        known.files = known.files.max(self.files);
        known.left_bytes = known.left_bytes.min(self.left_bytes);
    }

    fn of(life: &Life, files: u64, left_bytes: u64) -> Self {
        Pattern {
            author: life.ended_by,
            replaces: !life.is_removal,
            removes: life.is_removal,
            has_foreign: life.is_foreign,
            age_ms: life.age_ms(),
            files,
            left_bytes,
        }
    }
}

/// A sum, at each time at which it changes.
struct Curve(BTreeMap<u64, i128>);

impl Curve {
    /// Adds up amounts, each of which counts during its span.
    fn new(parts: impl Iterator<Item = (Range<u64>, i128)>) -> Self {
        let (mut steps, mut sum) = (BTreeMap::new(), 0);
        for (span, amount) in parts.filter(|(span, _)| !span.is_empty()) {
            *steps.entry(span.start).or_default() += amount;
            *steps.entry(span.end).or_default() -= amount;
        }
        for step in steps.values_mut() {
            sum += *step;
            *step = sum;
        }
        Curve(steps)
    }

    /// Returns the number of the files that are about to be lost.
    fn of_changes<'a>(lives: impl Iterator<Item = &'a Life>) -> Self {
        Curve::new(lives.map(|it| (change_span(it), it.weight().into())))
    }

    fn at(&self, time_ms: u64) -> u64 {
        let last = self.0.range(..=time_ms).next_back();
        last.map_or(0, |(_, sum)| u64::try_from(*sum).unwrap_or(u64::MAX))
    }
}

fn change_span(life: &Life) -> Range<u64> {
    life.ended_ms.saturating_sub(CHANGE_MS).max(life.written_ms)..life.ended_ms
}

impl Losses {
    /// Returns the patterns of the fewest authors who have caused two thirds of the losses in a
    /// span. Files and bytes count alike.
    pub fn patterns(&self, span: RangeInclusive<u64>) -> Vec<Pattern> {
        let lives = self.0.ended.lives.iter();
        let mut lost = Vec::from_iter(lives.filter(|it| it.is_lost()));
        lost.retain(|it| span.contains(&it.ended_ms));
        lost.sort_unstable_by_key(|it| it.ended_by);
        // A file that its author saves again and again counts once.
        let totals = |lives: &[&Life]| {
            let earlier = lives.iter().filter(|it| it.born_ms < *span.start());
            earlier.fold((0, 0), |(files, bytes), it| {
                (files + it.weight(), bytes + it.total_bytes())
            })
        };
        let ((all_files, all_bytes), left_bytes) = (totals(&lost), self.sizes().at(*span.end()));
        let share = |lives: &[&Life]| {
            let (files, bytes) = totals(lives);
            (files as f64 / all_files.max(1) as f64)
                .midpoint(bytes as f64 / all_bytes.max(1) as f64)
        };
        let each = lost.chunk_by(|a, b| a.ended_by == b.ended_by);
        let mut each = Vec::from_iter(each.map(|lives| (share(lives), lives)));
        each.sort_by(|(a, _), (b, _)| b.total_cmp(a));
        let (mut patterns, mut named) = (Vec::new(), 0.0);
        for (share, lives) in each {
            let peak = Curve::of_changes(lives.iter().copied())
                .0
                .into_values()
                .max();
            for life in lives {
                Pattern::of(life, peak.unwrap_or(0) as u64, left_bytes).merge_into(&mut patterns);
            }
            named += share;
            if named >= 2.0 / 3.0 {
                break;
            }
        }
        patterns
    }

    /// Stops counting the losses that one of these patterns covers.
    pub(super) fn excuse(&mut self, normal: &[Pattern]) {
        let sizes = (!normal.is_empty()).then(|| self.sizes());
        for (pattern, sizes) in normal.iter().zip(sizes.iter().cycle()) {
            let is_own = |it: &Life| it.is_lost() && it.ended_by == pattern.author;
            let mut too_many =
                Curve::of_changes(self.0.ended.lives.iter().filter(|it| is_own(it))).0;
            too_many.retain(|_, files| *files > pattern.files_max().into());
            let lives = self.0.ended.lives.iter_mut();
            for life in lives.chain(self.0.minutes.values_mut()) {
                // A job may remove its files before it writes the new ones.
                let later_ms = life.ended_ms.saturating_add(HOUR_MS);
                let left_bytes = sizes.at(life.ended_ms).max(sizes.at(later_ms));
                let span = change_span(life);
                if is_own(life)
                    && pattern.covers(&Pattern::of(life, 1, left_bytes))
                    && (span.is_empty() || too_many.range(span).next().is_none())
                {
                    (life.lost_ms, life.is_normal) = (None, true);
                }
            }
        }
    }

    /// Returns the bytes of the bucket.
    fn sizes(&self) -> Curve {
        let lives = self.0.ended.lives.iter().chain(&self.0.recent.lives);
        let ends = self.0.ended.lives.iter().map(|it| it.ended_ms);
        let others = [
            (0..u64::MAX, self.0.earlier.bytes),
            (ends.max().unwrap_or(0)..u64::MAX, self.0.pending_bytes),
        ];
        let spans = lives.map(|it| (it.written_ms..it.ended_ms, it.total_bytes()));
        Curve::new(spans.chain(others))
    }
}
