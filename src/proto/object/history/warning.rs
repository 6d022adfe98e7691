//! Detects that much of a bucket was replaced or removed, and finds the time before that.
//!
//! Each name counts with the first content that it had since a week ago. That content is *lost* if
//! it is no longer current under any name. A warning is due if, at some time, at least three files
//! and over a third of the files or bytes had a content that is lost now. Files that came later do
//! not dilute that share.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use super::walk::Row;
use crate::object::list::Cursor;
use crate::object::{ObjectError, Objects, Ring};
use roundel_base::object::history::{Head, Warning};
use roundel_base::object::{BucketName, Object, key};
use roundel_base::{limit, mtime};

const HOUR_MS: u64 = 3_600_000;
/// Changes count for this long.
pub(super) const WINDOW_MS: u64 = 7 * 24 * HOUR_MS;
const FILES_MIN: u64 = 3;
/// Times are rounded so that they have at most this many values.
const BINS_MAX: usize = 8_192;
/// The recent writes that are remembered, at 16 bytes each. Older moves count as removals.
const MOVES_MAX: usize = 131_072;

/// Identifies a content. A client cannot choose other bytes that have the same one.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Fingerprint(u64);

impl Fingerprint {
    pub(super) fn of(object: &Object) -> Self {
        let md5 = u128::from_le_bytes(object.md5);
        Fingerprint(md5 as u64 ^ (md5 >> 64) as u64 ^ object.size().rotate_left(32))
    }

    /// Identifies a folder's marker, which is empty, by its date. A move keeps that.
    fn of_marker(object: &Object) -> Self {
        let nanos = object.header(mtime::FIELD).and_then(mtime::parse);
        Fingerprint(nanos.map_or(object.time_ms, |it| (it / 1_000_000) as u64))
    }
}

/// Returns whether programs create and remove this file all the time: macOS's, and restic's locks.
pub(super) fn is_scratch_file(key: &str) -> bool {
    let mut names = key.rsplit('/');
    let name = names.next().unwrap_or_default();
    name.starts_with("._")
        || name == ".DS_Store"
        || (names.next() == Some("locks") && name.len() == 64)
}

/// The contents that were written lately, each with the time of its last write. Clients move a
/// file by a copy and a removal, so only its content shows that it still exists.
#[derive(Debug, Default)]
pub struct Moves(Vec<(Fingerprint, u64)>);

impl Moves {
    /// Returns whether an object that was removed at this time lives on under another name.
    pub(super) fn has(&self, object: &Object, removed_ms: Option<u64>) -> bool {
        self.has_fingerprint(Fingerprint::of(object), removed_ms)
    }

    /// As [`Moves::has`], for the marker of a folder.
    pub(super) fn has_marker(&self, object: &Object, removed_ms: Option<u64>) -> bool {
        self.has_fingerprint(Fingerprint::of_marker(object), removed_ms)
    }

    fn has_fingerprint(&self, fingerprint: Fingerprint, removed_ms: Option<u64>) -> bool {
        let last = self.0[..self.0.partition_point(|it| it.0 <= fingerprint)].last();
        let copied = last.filter(|it| it.0 == fingerprint).zip(removed_ms);
        copied.is_some_and(|((_, copied_ms), removed_ms)| copied_ms + HOUR_MS >= removed_ms)
    }
}

impl<R: Ring> Objects<R> {
    /// Collects the current contents that were written after a time.
    ///
    /// # Errors
    /// As [`Objects::list`].
    pub async fn moves(&self, bucket: &BucketName, since_ms: u64) -> Result<Moves, ObjectError> {
        let (mut heads, mut moves) = (Cursor::new(key::OBJECTS, &format!("{bucket}/")), Vec::new());
        while let Some(page) = heads.next_records(self, limit::PAGE_ITEMS_MAX).await? {
            if moves.len() + page.len() > MOVES_MAX {
                moves.sort_unstable_by_key(|(_, time_ms)| Reverse(*time_ms));
                moves.truncate(MOVES_MAX / 2);
            }
            for (name, value, version) in page {
                let time_ms = version.stamp.wall_ms();
                if time_ms + HOUR_MS >= since_ms
                    && let Some(Head::Object(object, Some(_))) = Head::from_value(&value)
                {
                    if object.size() > 0 {
                        moves.push((Fingerprint::of(&object), time_ms));
                    } else if name.ends_with('/') {
                        moves.push((Fingerprint::of_marker(&object), time_ms));
                    }
                }
            }
        }
        moves.sort_unstable();
        Ok(Moves(moves))
    }
}

/// Finds the first content of a name since a time, given its entries from the newest.
#[derive(Debug, Default)]
pub(super) struct FirstContent {
    /// The previous entry: its time, its content, and when that content was replaced.
    newer: Option<(u64, Option<Fingerprint>, Option<u64>)>,
    /// The oldest so far: the object, the time of its write and that of its replacement.
    first: Option<(Object, u64, Option<u64>)>,
}

impl FirstContent {
    pub(super) fn add(&mut self, row: &Row, since_ms: u64) {
        let (object, written_ms) = (row.entry.object.as_ref(), row.id.time_ms());
        let content = object.map(Fingerprint::of);
        let ended_ms = match self.newer {
            Some((_, newer, ended_ms)) if newer == content => ended_ms,
            newer => row.ended_ms(newer.map(|it| it.0)),
        };
        self.newer = Some((written_ms, content, ended_ms));
        if let Some(object) = object.filter(|it| it.size() > 0)
            && ended_ms.is_none_or(|ended_ms| ended_ms > since_ms)
        {
            self.first = Some((object.clone(), written_ms.max(since_ms), ended_ms));
        }
    }

    /// Counts the name, whose object is now `current`.
    pub(super) fn count(self, current: Option<&Object>, moves: &Moves, losses: &mut Losses) {
        let Some((first, written_ms, ended_ms)) = self.first else {
            return;
        };
        let is_current = current.map(Fingerprint::of) == Some(Fingerprint::of(&first));
        let lost_ms = ended_ms.filter(|_| !is_current && !moves.has(&first, ended_ms));
        losses.add(written_ms, lost_ms, first.size());
    }
}

/// A number of files, and their bytes.
type Amount = [u64; 2];

fn add(sum: &mut Amount, more: Amount) {
    *sum = [sum[0] + more[0], sum[1].saturating_add(more[1])];
}

/// The events within a short time.
#[derive(Clone, Copy, Debug, Default)]
struct Bin {
    /// Contents that were written, and are still current.
    intact: Amount,
    /// Contents that were written, and are lost now.
    written: Amount,
    /// Contents that were lost, and the time of the first of them.
    lost: Amount,
    first_loss_ms: Option<u64>,
}

/// The first contents of all names, over time.
#[derive(Debug, Default)]
pub(super) struct Losses {
    /// By the time in milliseconds, shifted right by `shift`.
    bins: BTreeMap<u64, Bin>,
    shift: u32,
}

impl Losses {
    fn add(&mut self, written_ms: u64, lost_ms: Option<u64>, bytes: u64) {
        let mut bin = Bin::default();
        match lost_ms {
            Some(_) => bin.written = [1, bytes],
            None => bin.intact = [1, bytes],
        }
        self.merge(written_ms >> self.shift, bin);
        if let Some(lost_ms) = lost_ms.map(|it| it.max(written_ms)) {
            let bin = Bin {
                lost: [1, bytes],
                first_loss_ms: Some(lost_ms),
                ..Bin::default()
            };
            self.merge(lost_ms >> self.shift, bin);
        }
        while self.bins.len() > BINS_MAX {
            self.shift += 1;
            for (at, bin) in std::mem::take(&mut self.bins) {
                self.merge(at >> 1, bin);
            }
        }
    }

    fn merge(&mut self, at: u64, more: Bin) {
        let bin = self.bins.entry(at).or_default();
        add(&mut bin.intact, more.intact);
        add(&mut bin.written, more.written);
        add(&mut bin.lost, more.lost);
        bin.first_loss_ms = bin
            .first_loss_ms
            .into_iter()
            .chain(more.first_loss_ms)
            .min();
    }

    /// Returns the first run of times, each just before a loss, at which too much was present that
    /// is lost now.
    fn alarming(&self) -> Vec<Warning> {
        let (mut intact, mut doomed, mut run) = (Amount::default(), Amount::default(), Vec::new());
        for bin in self.bins.values() {
            add(&mut intact, bin.intact);
            add(&mut doomed, bin.written);
            if let Some(lost_ms) = bin.first_loss_ms {
                let [files, bytes] = doomed;
                if files >= FILES_MIN && (files > intact[0] / 2 || bytes > intact[1] / 2) {
                    let time_ms = lost_ms.saturating_sub(1);
                    run.push(Warning {
                        time_ms,
                        files,
                        bytes,
                    });
                } else if !run.is_empty() {
                    break;
                }
            }
            doomed = [0, 1].map(|it| doomed[it].saturating_sub(bin.lost[it]));
        }
        run
    }

    /// Returns the warning, if one is due. Its time precedes the burst in which nearly all losses
    /// happened, so that an undo keeps the ordinary changes of the days before.
    pub(super) fn warning(&self) -> Option<Warning> {
        let run = self.alarming();
        let (peak, most) = run
            .iter()
            .map(|it| it.files)
            .enumerate()
            .max_by_key(|it| it.1)?;
        let mut at = run.iter().rposition(|it| it.files >= most - most / 20)?;
        while at > peak && run[at].time_ms - run[at - 1].time_ms < HOUR_MS {
            at -= 1;
        }
        Some(run[at])
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_MS: u64 = 24 * HOUR_MS;

    /// Each group is a number of files, the time of their write and that of the first one's loss.
    fn warning(groups: &[(u64, u64, Option<u64>)]) -> Option<(u64, u64)> {
        let mut losses = Losses::default();
        for &(count, written_ms, lost_ms) in groups {
            (0..count).for_each(|it| losses.add(written_ms, lost_ms.map(|ms| ms + it * 50), 10));
        }
        assert!(losses.bins.len() <= BINS_MAX);
        losses.warning().map(|it| (it.time_ms, it.files))
    }

    #[test]
    fn over_a_third_and_three_files_cause_a_warning() {
        assert_eq!(warning(&[(2, 0, Some(9))]), None);
        assert_eq!(warning(&[(3, 0, Some(9)), (6, 0, None)]), None);
        assert_eq!(warning(&[(3, 0, Some(9)), (5, 0, None)]), Some((8, 3)));
    }

    #[test]
    fn new_files_do_not_dilute_the_loss() {
        assert_eq!(
            warning(&[(10, 0, Some(9)), (1_000, 600, None)]),
            Some((8, 10))
        );
    }

    #[test]
    fn time_follows_the_last_backup_and_the_edits_of_earlier_days() {
        let attack = 5 * DAY_MS;
        let groups = [
            (50_000, 0, Some(attack)),
            (40, 0, Some(DAY_MS)),
            (7, attack - 5_000, Some(attack + 700)),
        ];
        assert_eq!(warning(&groups), Some((attack - 1, 50_007)));
    }

    #[test]
    fn junk_that_comes_and_goes_afterwards_does_not_move_the_time() {
        assert_eq!(
            warning(&[(10, 0, Some(9)), (500, 900, Some(1_000))]),
            Some((8, 10))
        );
    }
}
