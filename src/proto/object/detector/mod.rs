//! Decides whether a bucket has lost so much that its owner must look. The warning of a history and
//! the hold of a site's copy both ask this. It reads no clock and no record.
//!
//! A file is *lost* if its content is under no other name, or only under one with an extension
//! added. An alarm is due if, of the files that the bucket had at some moment:
//!
//! 1. over half of the files or bytes are lost within an hour;
//! 2. over a third are lost within two weeks, counting only *old* files: those of the first upload,
//!    and those that had lasted for 60 days; or
//! 3. half of the files and four more are lost slowly. A loss counts if it comes within ten hours,
//!    or within a fifth of the age that the file had at that moment. For example, of 100 files that
//!    were ten days old, 54 are lost within two days.
//!
//! No steady turnover reaches the last two, however fast it is. One or two files count only if they
//! are all, or if the bucket shrinks by 60 %. The removals of restic count only if they take every
//! snapshot, or 60 % of the repository. Any other program that turns its files over causes one
//! alarm, which the owner can call normal (`pattern`). `burst` finds the time before the losses.
//!
//! With one fixed window for all files, every rotating archive would look like an attack. So would
//! a prune of restic, which can rewrite most of a small repository. Above 32,768 changes (4,096 in
//! a copy), a sample is judged.

mod burst;
mod life;
pub mod name;
mod pattern;

use std::collections::BTreeMap;

pub use burst::Burst;
use life::Life;
pub use life::{End, File, Sample, hash};
use name::Restic;
pub use pattern::Pattern;

pub(crate) const MINUTE_MS: u64 = 60_000;
pub const HOUR_MS: u64 = 60 * MINUTE_MS;
/// No loss counts for longer.
pub const WINDOW_MS: u64 = 14 * 24 * HOUR_MS;
const OLD_AGE_MS: u64 = 60 * 24 * HOUR_MS;
const FIRST_UPLOAD_MS: u64 = 12 * HOUR_MS;
/// The size of a sample, at 88 bytes for each life.
const LIVES_MAX: usize = 32_768;
/// The hashes of current files, at 8 bytes each. A move to any further file counts as a loss.
const HASHES_MAX: usize = 524_288;

/// Collects the files of a bucket, in any order.
#[derive(Debug, Default)]
pub struct Detector {
    /// Nothing that has ended by this time counts.
    since_ms: u64,
    ended: Sample,
    /// The current files that were written after `since_ms`, and the sum of the others.
    recent: Sample,
    earlier: Present,
    now: Present,
    /// For each current file its content, and the [`Life::name`] that it has without its extension.
    hashes: Vec<u64>,
    /// The first life that ends in each minute, because a sample may omit the first loss.
    minutes: BTreeMap<u64, Life>,
    /// The bytes of the files that the bucket is about to get.
    pending_bytes: i128,
}

/// A detector that has all files.
pub struct Losses(Detector);

/// The files at a moment.
#[derive(Clone, Copy, Debug, Default)]
struct Present {
    files: i128,
    bytes: i128,
    restic_bytes: i128,
    /// The same, with a quarter for short-lived packs: a weekly prune may remove most of a small
    /// repository.
    lasting_restic_bytes: i128,
    snapshots: i128,
}

/// Those of the files at a moment that are lost within their windows.
#[derive(Clone, Copy, Debug, Default)]
struct Lost {
    files: i128,
    bytes: i128,
    squared_bytes: i128,
    /// Old files count three times, and the others twice.
    weighted_files: i128,
    weighted_bytes: i128,
    paced_files: i128,
    paced_snapshots: i128,
}

/// A span of time in which a life is counted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Span {
    Present,
    Window,
    PacedWindow,
}

/// The beginning or the end of a span.
#[derive(Clone, Copy)]
struct Event<'a> {
    time_ms: u64,
    life: &'a Life,
    span: Span,
    is_end: bool,
}

impl Event<'_> {
    /// Returns the change in the number of files.
    fn count(&self) -> i128 {
        i128::from(self.life.weight()) * if self.is_end { -1 } else { 1 }
    }
}

/// The verdict on the files that existed just before a time.
#[derive(Clone, Copy)]
struct Moment {
    time_ms: u64,
    files: i128,
    is_alarming: bool,
    is_alarming_without_prune: bool,
}

impl Detector {
    /// `ended` are the losses that an earlier run has stored.
    pub fn new(since_ms: u64, ended: Sample) -> Self {
        Detector {
            since_ms,
            ended,
            ..Detector::default()
        }
    }

    /// Adds a file that the bucket has, or had until `end`.
    pub fn add(&mut self, file: File<'_>, end: Option<End>) {
        match end {
            None => {
                self.add_current(file);
                match file.written_ms > self.since_ms {
                    true => self.recent.add(file, None, LIVES_MAX),
                    false => self.earlier.add(&Life::new(file, None), 1),
                }
            }
            Some(End { time_ms, .. }) if time_ms > self.since_ms => {
                self.ended.add(file, end, LIVES_MAX);
                let life = Life::new(file, end);
                let first = self.minutes.entry(time_ms / MINUTE_MS).or_insert(life);
                if time_ms < first.ended_ms {
                    *first = life;
                }
            }
            Some(_) => {}
        }
    }

    /// Adds a file that the bucket is about to get.
    pub fn add_pending(&mut self, file: File<'_>) {
        self.pending_bytes += i128::from(file.bytes);
        self.add_current(file);
    }

    fn add_current(&mut self, file: File<'_>) {
        self.now.add(&Life::new(file, None), 1);
        if self.hashes.len() < HASHES_MAX - 5 {
            self.hashes.push(file.content);
            self.hashes
                .extend(name::stems(file.key).map(|it| hash(file.content, it.as_bytes())));
        }
    }

    /// Tells the moves from the losses. `first_ms` is the beginning of the first upload, until the
    /// owner has answered an alarm.
    pub fn finish(mut self, first_ms: Option<u64>, normal: &[Pattern]) -> Losses {
        let mut hashes = std::mem::take(&mut self.hashes);
        hashes.sort_unstable();
        let is_current = |hash: u64| hashes.binary_search(&hash).is_ok();
        self.ended.lives.sort_unstable_by_key(|it| it.content);
        let groups = self.ended.lives.chunk_by_mut(|a, b| a.content == b.content);
        for lives in groups.chain(self.minutes.values_mut().map(std::slice::from_mut)) {
            let (born_ms, last_ms) = lives.iter().fold((u64::MAX, 0), |(born, last), it| {
                (born.min(it.written_ms), it.ended_ms.max(last))
            });
            for life in lives {
                life.born_ms = born_ms;
                life.lost_ms = match is_current(life.name) {
                    true => Some(life.ended_ms),
                    false => (!is_current(life.content)).then_some(last_ms),
                };
                life.is_old = life.age_ms() >= OLD_AGE_MS
                    || first_ms.is_some_and(|it| born_ms <= it.saturating_add(FIRST_UPLOAD_MS));
            }
        }
        let mut losses = Losses(self);
        losses.excuse(normal);
        losses
    }
}

impl Losses {
    /// Returns the number of files that were lost at a time.
    pub fn at(&self, time_ms: u64) -> u64 {
        let lives = self.0.ended.lives.iter();
        let lost = lives.filter(|it| it.is_lost() && it.ended_ms == time_ms);
        lost.map(Life::weight).sum()
    }

    /// Returns the first moment from `since_ms` on whose files cause an alarm, of which at least
    /// `files_min` are lost.
    ///
    /// The moments are those before a loss, and those before new files arrive after half an hour of
    /// rest: malware may write all its files before it removes the originals.
    pub fn alarm(&self, since_ms: u64, files_min: u64) -> Option<u64> {
        let (mut present, mut all, mut unpruned) =
            (self.0.earlier, Lost::default(), Lost::default());
        let (mut changed_ms, mut at_rest) = (0, Vec::new());
        let events = self.events();
        let backups = self.sizes_at_backups(&events);
        for events in events.chunk_by(|a, b| a.time_ms == b.time_ms) {
            let (time_ms, now) = (events[0].time_ms, &self.0.now);
            let next_backup = backups.range(time_ms.saturating_add(1)..).next();
            let next_bytes = next_backup.map_or(now.restic_bytes, |(_, bytes)| *bytes);
            // A copy sees a new snapshot together with the removal of all older ones.
            let is_renewed = now.snapshots > 0 && 3 * all.bytes < present.bytes;
            let is_prune = (all.paced_snapshots < present.snapshots || is_renewed)
                && !has_shrunk(present.lasting_restic_bytes, next_bytes);
            let is_due = |lost: &Lost| {
                time_ms > since_ms && lost.is_alarming(&present, now, files_min.into())
            };
            let moment = Moment {
                time_ms,
                files: present.files,
                is_alarming: is_due(&all),
                is_alarming_without_prune: is_due(&unpruned),
            };
            if events
                .iter()
                .any(|it| it.is_end && it.life.lost_ms.is_some())
            {
                let moments = at_rest.drain(..).chain([moment]);
                // A few trial files say nothing about a bucket that has grown since.
                let mut moments = moments.filter(|it| present.files <= 4 * it.files);
                let found = moments.find(|it| match is_prune {
                    true => it.is_alarming_without_prune,
                    false => it.is_alarming,
                });
                if let Some(found) = found {
                    return Some(found.time_ms - 1);
                }
            }
            if events.iter().any(|it| it.span == Span::Present) {
                at_rest.extend((time_ms >= changed_ms + HOUR_MS / 2).then_some(moment));
                changed_ms = time_ms;
            }
            for event @ &Event { life, span, .. } in events {
                if span == Span::Present {
                    present.add(life, event.count());
                }
                all.add(life, span, event.count());
                if !life.is_removal || life.role.is_none() {
                    unpruned.add(life, span, event.count());
                }
            }
        }
        None
    }

    /// Returns the bytes of restic at each new snapshot. A later attack must not make a prune
    /// count.
    fn sizes_at_backups(&self, events: &[Event<'_>]) -> BTreeMap<u64, i128> {
        let (mut present, mut sizes) = (self.0.earlier, BTreeMap::new());
        for event in events.iter().filter(|it| it.span == Span::Present) {
            present.add(event.life, event.count());
            if !event.is_end && event.life.role == Some(Restic::Snapshot) {
                sizes.entry(event.time_ms).or_insert(present.restic_bytes);
            }
        }
        sizes
    }

    /// Returns the beginnings and the ends of all spans, by time.
    fn events(&self) -> Vec<Event<'_>> {
        let mut events = Vec::new();
        let mut add = |time_ms, life, span, is_end| {
            events.push(Event {
                time_ms,
                life,
                span,
                is_end,
            })
        };
        for life in &self.0.recent.lives {
            add(life.written_ms, life, Span::Present, false);
        }
        for life in &self.0.ended.lives {
            let spans = [
                (Span::Present, u64::MAX),
                (Span::Window, life.window_ms()),
                (Span::PacedWindow, life.paced_window_ms()),
            ];
            for (span, length_ms) in spans {
                let from_ms = life
                    .lost_ms
                    .unwrap_or(u64::MAX)
                    .saturating_sub(length_ms)
                    .max(life.written_ms);
                if from_ms < life.ended_ms {
                    add(from_ms, life, span, false);
                    add(life.ended_ms, life, span, true);
                }
            }
        }
        events.sort_unstable_by_key(|it| it.time_ms);
        events
    }
}

impl Present {
    fn add(&mut self, life: &Life, count: i128) {
        self.files += count;
        self.bytes += count * i128::from(life.bytes);
        self.restic_bytes += life.role.map_or(0, |_| count * i128::from(life.bytes));
        let divisor = if life.is_old || life.age_ms() > WINDOW_MS {
            1
        } else {
            4
        };
        self.lasting_restic_bytes += life
            .role
            .map_or(0, |_| count * i128::from(life.bytes / divisor));
        self.snapshots += count * i128::from(life.role == Some(Restic::Snapshot));
    }
}

impl Lost {
    fn add(&mut self, life: &Life, span: Span, count: i128) {
        let (bytes, factor) = (count * i128::from(life.bytes), 2 + i128::from(life.is_old));
        if span == Span::Window {
            self.files += count;
            self.bytes += bytes;
            self.squared_bytes += count.signum() * bytes.abs().min(1 << 50).pow(2);
            self.weighted_files += factor * count;
            self.weighted_bytes += factor * bytes;
        } else if span == Span::PacedWindow {
            self.paced_files += count;
            self.paced_snapshots += count * i128::from(life.role == Some(Restic::Snapshot));
        }
    }

    fn is_alarming(&self, then: &Present, now: &Present, files_min: i128) -> bool {
        // The quotient is the number of files if they are of one size, and 1 if one has nearly all.
        let is_spread = (self.bytes as f64).powi(2) > 2.5 * self.squared_bytes as f64;
        let by_files = self.weighted_files > then.files && self.files >= then.files.clamp(2, 3);
        let by_bytes =
            self.weighted_bytes > then.bytes && (is_spread || has_shrunk(then.bytes, now.bytes));
        let by_pace = self.paced_files >= (then.files / 2 + 4).min(then.files).max(5);
        (self.files >= files_min && (by_files || by_bytes)) || by_pace
    }
}

fn has_shrunk(bytes_then: i128, bytes_now: i128) -> bool {
    5 * bytes_now < 2 * bytes_then
}
