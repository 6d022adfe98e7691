//! Finds the time before the losses that have caused an alarm.
//!
//! The search goes back from the middle of the losses. Each earlier loss or move by the same
//! authors is a reason to go on. Each write of an original that was lost too is a reason to stop,
//! since an undo to before it would miss that file. The search never passes a new snapshot of
//! restic, or an index that is lost.
//!
//! The owner's last overwrites can look like the beginning of a slow attack. The time is then too
//! early, which is the safer error: an undo puts those versions into the trash, and says so.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use serde::{Deserialize, Serialize};

use super::life::Life;
use super::name::Restic;
use super::{HOUR_MS, Losses, MINUTE_MS};
use crate::object::author::AuthorTag;

/// A warning is about at least this many files.
const FILES_MIN: u64 = 3;
/// A program's own steps follow each other within this time.
const PAUSE_MS: u64 = 10 * MINUTE_MS;
/// Changes of under a twentieth of the files belong to a burst only within this time of it.
const PRELUDE_MS: u64 = 36 * HOUR_MS;

/// Much of a bucket was replaced or removed. All times are in milliseconds since 1970.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Burst {
    /// The last time before the first loss.
    pub time_ms: u64,
    /// The last time before the main part, from which on nothing of value is likely to have been
    /// written. `None` if an older release has found the burst.
    pub main_ms: Option<u64>,
    /// The last loss.
    pub end_ms: u64,
    /// The last write of any of the lost files.
    pub newest_ms: u64,
    /// The number of files that existed at `time_ms`, and are lost.
    pub files: u64,
    /// Their bytes.
    pub bytes: u64,
}

impl Losses {
    /// Adds the bursts that follow the known ones.
    pub fn extend(&self, bursts: &mut Vec<Burst>) {
        let since_ms = |all: &[Burst]| all.last().map_or(0, |it| it.end_ms).max(self.0.since_ms);
        while let Some(new) = self.burst(since_ms(bursts)) {
            match bursts.last_mut() {
                // The last one was still running when it was found, and the owner has not answered.
                Some(last)
                    if last.end_ms >= self.0.since_ms
                        && new.time_ms < last.end_ms + MINUTE_MS
                        && new.newest_ms <= last.time_ms =>
                {
                    (last.end_ms, last.files) = (new.end_ms, last.files + new.files);
                    last.bytes = last.bytes.saturating_add(new.bytes);
                }
                _ => bursts.push(new),
            }
        }
    }

    fn burst(&self, since_ms: u64) -> Option<Burst> {
        let alarm_ms = self.alarm(since_ms, FILES_MIN)?;
        let mut lost = Vec::from_iter(self.0.ended.lives.iter().filter(|it| it.is_lost()));
        lost.sort_unstable_by_key(|it| it.ended_ms);
        let is_cause = |it: &&&Life| {
            it.born_ms <= alarm_ms
                && (alarm_ms + 1..=alarm_ms + 1 + reach_ms(it)).contains(&it.ended_ms)
        };
        let causes = Vec::from_iter(lost.iter().filter(is_cause).copied());
        let (middle_ms, last_ms) = (
            causes.get(causes.len() * 3 / 4)?.ended_ms,
            causes.last()?.ended_ms,
        );
        let count = causes.iter().map(|it| it.weight() as i64).sum();
        let backups = self.backups();
        let from_ms = backups
            .iter()
            .filter(|it| **it < middle_ms)
            .fold(since_ms, |a, b| a.max(*b));
        let until_ms = backups
            .into_iter()
            .filter(|it| *it > middle_ms)
            .min()
            .unwrap_or(u64::MAX);
        let ends = lost
            .iter()
            .map(|it| it.ended_ms)
            .filter(|it| (middle_ms..until_ms).contains(it));
        let end_ms = ends.fold(middle_ms, |end, it| {
            if it <= last_ms.max(end + PAUSE_MS) {
                it
            } else {
                end
            }
        });
        let early_ms = causes[causes.len() / 4].ended_ms.max(from_ms + 1);
        keep_originals(&mut lost, early_ms..last_ms, end_ms);
        let patterns = self.patterns(alarm_ms + 1..=end_ms);
        let culprits = Vec::from_iter(patterns.iter().map(|pattern| pattern.author));
        let search = |lost: &[&Life]| {
            go_back(
                &self.steps(lost, &culprits, from_ms + 1..=middle_ms),
                middle_ms,
                count,
            )
        };
        // A first wave may be the owner's edits, so an undo takes it back but a purge spares it.
        let (without_waves_ms, main_ms) = search(&lost);
        self.drop_first_waves(&mut lost, &causes, &culprits, middle_ms);
        let time_ms = search(&lost).0.min(without_waves_ms);
        let [earlier, later] =
            [time_ms, without_waves_ms].map(|time_ms| self.count_losses(time_ms, main_ms, end_ms));
        // Changes from before many of the files existed are ordinary use, and no wave.
        Some(if 10 * earlier.files >= 9 * later.files {
            earlier
        } else {
            later
        })
    }

    fn count_losses(&self, time_ms: u64, main_ms: u64, end_ms: u64) -> Burst {
        let mut burst = Burst {
            time_ms,
            main_ms: Some(main_ms),
            end_ms,
            ..Burst::default()
        };
        for life in &self.0.ended.lives {
            if life.lost_ms.is_some() && life.includes(time_ms) && life.ended_ms <= end_ms {
                burst.files += life.weight();
                burst.bytes = burst
                    .bytes
                    .saturating_add(life.bytes.saturating_mul(life.weight()));
                burst.newest_ms = burst.newest_ms.max(life.born_ms);
            }
        }
        burst
    }

    /// Drops the files that the culprits have written over others, during the run of the alarm's
    /// `causes` that leads up to `middle_ms`. They are no originals, even if a second wave has
    /// replaced them again.
    fn drop_first_waves(
        &self,
        lost: &mut Vec<&Life>,
        causes: &[&Life],
        culprits: &[AuthorTag],
        middle_ms: u64,
    ) {
        let is_in_run = |life: &Life, start_ms: u64| {
            // An earlier change of a key's own file is more likely to be an ordinary edit.
            let pause_ms = if life.is_foreign { HOUR_MS } else { PAUSE_MS };
            !life.ended_by.is_outside(culprits) && life.ended_ms + pause_ms >= start_ms
        };
        let mut start_ms = middle_ms;
        for cause in causes.iter().rev() {
            if is_in_run(cause, start_ms) {
                start_ms = start_ms.min(cause.ended_ms);
            }
        }
        let run = lost.iter().filter(|life| is_in_run(life, start_ms));
        // A file that is saved again and again counts once.
        let mut paths = BTreeSet::new();
        let firsts = run.filter(|life| paths.insert(life.path.whole));
        let ends = BTreeSet::from_iter(firsts.map(|life| life.ended_ms));
        lost.retain(|life| match self.0.ended.level {
            0 => !ends.contains(&life.born_ms),
            // A sample rarely has both a file and its successor.
            _ => life.born_ms < start_ms,
        });
    }

    /// Returns the times of restic's snapshots and indexes, unless they have overwritten another.
    fn backups(&self) -> Vec<u64> {
        let all = self.0.ended.lives.iter().chain(&self.0.recent.lives);
        let snapshots = all.filter(|it| it.role >= Some(Restic::Index));
        // An index that is still there may be the work of the prune that is to be undone.
        let snapshots =
            snapshots.filter(|it| it.role > Some(Restic::Index) || it.ended_ms < u64::MAX);
        let ends = BTreeSet::from_iter(snapshots.clone().map(|it| it.ended_ms));
        // A sample may omit the overwritten one. restic itself overwrites no file.
        let sampled = self.0.ended.lives.iter().chain(self.0.minutes.values());
        let sampled =
            sampled.filter(|it| self.0.ended.level > 0 && !it.is_removal && it.role.is_some());
        let overwrites = BTreeSet::from_iter(sampled.map(|it| it.ended_ms));
        snapshots
            .map(|it| it.born_ms)
            .filter(|it| {
                overwrites
                    .range(it.saturating_sub(PAUSE_MS)..=*it)
                    .next()
                    .is_none()
            })
            .filter(|it| !ends.contains(it))
            .collect()
    }

    /// Returns the culprits' changes and the writes of lost files within a span, from the latest.
    fn steps(
        &self,
        lost: &[&Life],
        culprits: &[AuthorTag],
        span: RangeInclusive<u64>,
    ) -> Vec<Step> {
        let omitted = self.0.minutes.values().filter(|_| self.0.ended.level > 0);
        let mut last_ends = BTreeMap::new();
        for it in self.0.ended.lives.iter().chain(&self.0.recent.lives) {
            let last_ms = last_ends.entry((it.content, it.path.leaf)).or_insert(0);
            *last_ms = it.ended_ms.max(*last_ms);
        }
        // A file that has lived on under its name in another folder was sorted by the owner.
        let is_sorted = |it: &Life| {
            let last_ms = last_ends.get(&(it.content, it.path.leaf));
            it.is_removal && last_ms.is_some_and(|last| *last > it.ended_ms + PAUSE_MS)
        };
        let changes = self.0.ended.lives.iter().chain(omitted);
        let changes = changes.filter(|life| !life.ended_by.is_outside(culprits));
        // An attack may begin with losses that look normal.
        let written_ms = lost.iter().map(|it| it.born_ms).max().unwrap_or(0);
        let changes = changes.filter(|it| !it.is_normal || it.ended_ms > written_ms + PAUSE_MS);
        let changes = changes.map(|it| Step {
            time_ms: it.ended_ms,
            gain: it.weight() as i64 * if is_sorted(it) { -3 } else { 1 },
            reach_ms: if it.is_normal { PAUSE_MS } else { reach_ms(it) },
        });
        let writes = lost.iter().map(|it| Step {
            time_ms: it.born_ms,
            // A file that has lasted is probably the owner's, and worth more than its predecessor.
            gain: -(it.weight() as i64)
                * if it.ended_ms < it.born_ms + PAUSE_MS {
                    1
                } else {
                    3
                },
            reach_ms: u64::MAX,
        });
        let mut steps = Vec::from_iter(changes.chain(writes));
        steps.retain(|it| span.contains(&it.time_ms));
        steps.sort_unstable_by_key(|it| std::cmp::Reverse(it.time_ms));
        steps
    }
}

/// Keeps the losses up to `end_ms` that are not of the malware's own files. Most originals were
/// lost during `main`.
fn keep_originals(lost: &mut Vec<&Life>, main: std::ops::Range<u64>, end_ms: u64) {
    let keys = BTreeSet::from_iter(lost.iter().map(|it| it.path.whole));
    let stems = BTreeSet::from_iter(lost.iter().map(|it| it.path.stem));
    let tidied = lost
        .iter()
        .filter(|it| it.born_ms >= main.start && it.ended_ms > main.end);
    let is_tidied = tidied.clone().next().is_some();
    let is_only_removed = tidied.clone().all(|it| it.is_removal);
    lost.retain(|it| {
        // Such as NAME.locked beside NAME.
        let is_derived = it.born_ms == it.written_ms && keys.contains(&it.path.stem);
        let is_replaced = stems.contains(&it.path.whole) || (is_only_removed && !it.is_removal);
        !is_derived
            && it.ended_ms
                <= if is_tidied && !is_replaced {
                    main.end
                } else {
                    end_ms
                }
    });
}

/// An event, and the files that an undo gains by going back to before it.
struct Step {
    time_ms: u64,
    gain: i64,
    /// The event counts only within this time of the burst.
    reach_ms: u64,
}

fn reach_ms(life: &Life) -> u64 {
    life.window_ms().max(life.paced_window_ms())
}

/// Returns [`Burst::time_ms`] and [`Burst::main_ms`] for a burst of about `count` files.
fn go_back(steps: &[Step], middle_ms: u64, count: i64) -> (u64, u64) {
    let (mut score, mut main_ms, few) = (0, None, count / 20);
    // A score and its time: the best, and the last that was better by more than a few files.
    let (mut best, mut large) = ((0, middle_ms), (0, middle_ms));
    for steps in steps.chunk_by(|a, b| a.time_ms == b.time_ms) {
        let time_ms = steps[0].time_ms;
        let counted = steps.iter().filter(|it| best.1 - time_ms <= it.reach_ms);
        score += counted.map(|it| it.gain).sum::<i64>();
        if best.1 - time_ms > MINUTE_MS || score < best.0 - 1 {
            main_ms.get_or_insert(best.1);
        }
        if score > best.0 + few * i64::from(large.1 - time_ms > PRELUDE_MS) {
            best = (score, time_ms);
            large = if score > large.0 + few { best } else { large };
        } else if score < best.0 - few.max(8) {
            break;
        }
    }
    (best.1 - 1, main_ms.unwrap_or(best.1) - 1)
}
