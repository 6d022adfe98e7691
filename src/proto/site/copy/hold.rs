//! Decides whether the source has lost so much that the copy must wait for its owner.
//!
//! A pass that finds losses records what the copy holds, as a *baseline*. The copy is held if the
//! losses since a baseline, with those of the pass, are over half of it.
//!
//! | A file that is | Counts |
//! |---|---|
//! | overwritten, or renamed by adding an extension | for [`WINDOW_MS`] |
//! | removed | for [`REMOVAL_WINDOW_MS`], and then as far as the source has shrunk |
//! | pruned from a restic repository that keeps a snapshot | as far as the source has shrunk |

use serde::{Deserialize, Serialize};

use roundel_base::object::Stored;

const HOUR_MS: u64 = 3_600_000;
/// Two weeks, so that the first losses are still among the old objects when the hold begins.
const WINDOW_MS: u64 = 14 * 24 * HOUR_MS;
/// Three nightly runs, so that a week of rotating dumps is not held.
const REMOVAL_WINDOW_MS: u64 = 60 * HOUR_MS;
/// Baselines are this far apart, unless the copy has grown by an eighth.
const SPACING_MS: u64 = 12 * HOUR_MS;
const BASELINES_MAX: usize = 64;
/// Fewer files than this change in ordinary use, whatever their size.
const FILES_MIN: u64 = 5;
/// From this many on, half of the files count like half of the bytes.
const MANY_FILES: u64 = 20;

/// How a file leaves the copy.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Departure {
    Rewritten,
    Removed,
    Pruned,
}

/// The losses of a baseline.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Losses {
    /// Both are indexed by [`Departure`].
    objects: [u64; 3],
    cost: [u64; 3],
    /// The cost of the largest rewritten file, which may be a nightly dump.
    largest: u64,
}

/// An earlier state of the copy, against which later changes are measured.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Baseline {
    /// The keeper's wall clock then.
    at_ms: u64,
    /// The source's date of the newest file then.
    newest_ms: u64,
    objects: u64,
    cost: u64,
    lost: Losses,
}

/// The baselines of a copy, oldest first.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Baselines(Vec<Baseline>);

impl Stored for Baselines {}

impl Baselines {
    /// Drops the baselines that have left the window.
    pub(super) fn expire(&mut self, now_ms: u64) {
        self.0.retain(|it| now_ms.abs_diff(it.at_ms) <= WINDOW_MS);
    }

    /// Returns the time of the newest baseline.
    pub(super) fn newest_at(&self) -> Option<u64> {
        self.0.last().map(|it| it.at_ms)
    }

    /// Adds a baseline for the copy as it is, against which all that a comparison finds is counted.
    pub(super) fn open(&mut self) {
        self.0.push(Baseline {
            newest_ms: u64::MAX,
            ..Baseline::default()
        });
    }

    /// Gives that baseline its time and size, after the comparison.
    pub(super) fn close(&mut self, at_ms: u64, objects: u64, cost: u64) {
        if let Some(last) = self.0.last_mut() {
            (last.at_ms, last.objects, last.cost) = (at_ms, objects, cost);
        }
    }

    /// Adds a baseline, unless a recent one is like it.
    pub(super) fn begin(&mut self, at_ms: u64, newest_ms: u64, objects: u64, cost: u64) {
        let is_like =
            |it: &Baseline| at_ms.abs_diff(it.at_ms) < SPACING_MS && cost <= it.cost + it.cost / 8;
        if !self.0.last().is_some_and(is_like) {
            self.0.truncate(BASELINES_MAX - 1);
            let lost = Losses::default();
            self.0.push(Baseline {
                at_ms,
                newest_ms,
                objects,
                cost,
                lost,
            });
        }
    }

    /// Counts a file of this date against the baselines that had it. Returns whether one did.
    pub(super) fn add(&mut self, departure: Departure, time_ms: u64, cost: u64) -> bool {
        let mut is_counted = false;
        for Baseline { lost, .. } in self.0.iter_mut().filter(|it| time_ms <= it.newest_ms) {
            lost.objects[departure as usize] += 1;
            lost.cost[departure as usize] += cost;
            if departure == Departure::Rewritten {
                lost.largest = lost.largest.max(cost);
            }
            is_counted = true;
        }
        is_counted
    }

    /// Returns whether over half of a baseline is lost. The source now has `source_cost`.
    pub(super) fn is_half_lost(&self, now_ms: u64, source_cost: u64) -> bool {
        self.0.iter().any(|it| {
            let Losses {
                objects,
                cost,
                largest,
            } = it.lost;
            let in_full = 1 + usize::from(now_ms.abs_diff(it.at_ms) <= REMOVAL_WINDOW_MS);
            let sum = |all: &[u64]| all.iter().sum::<u64>();
            let shrunk = it.cost.saturating_sub(source_cost);
            let lost = sum(&cost[..in_full]).max(sum(&cost).min(shrunk + cost[0]));
            let files = sum(&objects[..in_full]);
            sum(&objects) >= FILES_MIN && lost - largest > it.cost.saturating_sub(largest) / 2
                || files >= MANY_FILES && files > it.objects / 2
        })
    }
}

/// The role of a file in a restic repository. Each refers only to those before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Restic {
    Pack,
    Index,
    Snapshot,
    Lock,
}

impl Restic {
    pub(super) fn of(key: &str) -> Option<Self> {
        let mut names = key.rsplit('/');
        names
            .next()
            .filter(|it| it.len() == 64 && it.bytes().all(|it| it.is_ascii_hexdigit()))?;
        match (names.next()?, names.next()) {
            ("index", _) => Some(Restic::Index),
            ("snapshots", _) => Some(Restic::Snapshot),
            ("locks", _) => Some(Restic::Lock),
            (_, Some("data")) => Some(Restic::Pack),
            _ => None,
        }
    }
}
