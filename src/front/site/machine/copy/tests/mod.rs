//! The detector on generated traces of 90 days, as a history sees them and as a copy does.

mod normal;

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_proto::object::author::AuthorTag;
use roundel_proto::object::detector::*;

use super::past::Past;
use crate::wire::Head;

const DAY_MS: u64 = 24 * HOUR_MS;
const START_MS: u64 = 20_000 * DAY_MS;
const EARLY: &str = "the owner's last changes are undone too";
/// The long traces whose last saves or prune cannot be told from the beginning of some attacks.
/// The owner then has to take a later time from the changes by hour, as the manual says.
const AMBIGUOUS: [(&str, u64, &[u64]); 4] = [
    ("office", 10, &[20]),
    ("office", 100, &[5, 7, 8, 10, 14]),
    ("office", 1_000, &[0]),
    ("restic, pruned weekly", 10, &[37, 45]),
];

/// A bucket with history, and its copy. Both have a pass in the hour after each change.
#[derive(Clone, Default)]
struct Bucket {
    now_ms: u64,
    files: BTreeMap<String, Head>,
    ended: Vec<(Head, End)>,
    bursts: Vec<Burst>,
    copy: BTreeMap<String, Head>,
    past: Past,
    is_held: bool,
    holds: usize,
    /// The key that writes now, and the last writer of each name.
    author: AuthorTag,
    writers: BTreeMap<String, AuthorTag>,
    /// The patterns of the first alarm, if both owners call that normal.
    calls_normal: bool,
    normal: Vec<Pattern>,
    copy_normal: Vec<Pattern>,
    /// The authors of the last warning.
    named: Vec<AuthorTag>,
}

fn file(head: &Head) -> File<'_> {
    File {
        key: &head.key,
        content: hash(0, head.etag.as_bytes()),
        bytes: head.size,
        written_ms: head.time_ms,
    }
}

impl Bucket {
    fn write(&mut self, key: &str, content: Option<(String, u64)>) {
        self.now_ms += 3;
        let (time_ms, is_removal) = (self.now_ms, content.is_none());
        let writer = self.writers.insert(key.into(), self.author);
        self.ended.extend(self.files.remove(key).map(|it| {
            (
                it,
                End {
                    time_ms,
                    is_removal,
                    author: self.author,
                    is_foreign: writer != Some(self.author),
                },
            )
        }));
        if let Some((etag, size)) = content {
            self.files.insert(
                key.into(),
                Head {
                    key: key.into(),
                    size,
                    etag,
                    time_ms,
                    metadata_bytes: 0,
                },
            );
        }
    }

    fn put(&mut self, key: &str, size: u64) {
        self.write(key, Some((self.now_ms.to_string(), size)));
    }

    fn rename(&mut self, from: &str, to: &str) {
        let Head { etag, size, .. } = self.files[from].clone();
        self.write(to, Some((etag, size)));
        self.write(from, None);
    }

    fn below(&self, prefix: &str) -> Vec<String> {
        let keys = self.files.range(prefix.to_owned()..).map(|it| it.0.clone());
        keys.take_while(|it| it.starts_with(prefix)).collect()
    }

    fn remove_all(&mut self, prefix: &str) {
        self.below(prefix)
            .iter()
            .for_each(|it| self.write(it, None));
    }

    /// Runs both passes. `accepts` is the keeper's answer to a hold; warnings are ignored.
    fn pass(&mut self, accepts: bool) {
        self.now_ms += HOUR_MS - self.now_ms % HOUR_MS;
        let since_ms = self
            .bursts
            .last()
            .map_or(0, |it| it.end_ms)
            .max(self.now_ms - WINDOW_MS);
        let mut detector = Detector::new(since_ms, Sample::default());
        self.ended
            .retain(|it| it.1.time_ms + 2 * WINDOW_MS > self.now_ms);
        self.files
            .values()
            .for_each(|it| detector.add(file(it), None));
        for (head, end) in self.ended.iter().filter(|it| it.1.time_ms > since_ms) {
            detector.add(file(head), Some(*end));
        }
        let known = self.bursts.len();
        let losses = detector.finish((known == 0).then_some(START_MS), &self.normal);
        losses.extend(&mut self.bursts);
        if let Some(new) = self.bursts.get(known) {
            let patterns = losses.patterns(new.time_ms + 1..=new.end_ms);
            self.named = patterns.iter().map(|it| it.author).collect();
            if self.calls_normal && known == 0 {
                self.normal = patterns;
                // The answer ends the warnings that it covers.
                let is_covered = |it: &Pattern| self.normal[0].covers(it);
                while let [first, next, ..] = &mut self.bursts[..]
                    && losses
                        .patterns(next.time_ms + 1..=next.end_ms)
                        .iter()
                        .all(is_covered)
                {
                    first.end_ms = next.end_ms;
                    self.bursts.remove(1);
                }
            }
        }
        self.copy_pass(accepts);
    }

    fn copy_pass(&mut self, accepts: bool) {
        let (mut census, mut changed) = (self.past.census(self.now_ms, false), Vec::new());
        let added = self.files.keys().filter(|it| !self.copy.contains_key(*it));
        for key in self.copy.keys().chain(added) {
            let (mine, theirs) = (self.copy.get(key), self.files.get(key));
            census.add(mine, theirs);
            changed.extend((mine != theirs).then(|| (key.clone(), theirs.cloned())));
        }
        let begun = self.past.judge(census, &self.copy_normal);
        self.is_held |= begun.is_some();
        self.copy_normal.extend(
            begun
                .filter(|_| self.calls_normal && self.holds == 0)
                .map(|(_, patterns)| patterns)
                .unwrap_or_default(),
        );
        for (key, theirs) in changed {
            if !self.is_held || accepts || theirs.is_some() {
                self.copy
                    .remove(&key)
                    .inspect(|it| self.past.add(it, self.now_ms, theirs.is_none()));
                self.copy.extend(theirs.map(|it| (key, it)));
            }
        }
        if self.is_held && accepts {
            (self.past, self.is_held, self.holds) = (Past::accepted(), false, self.holds + 1);
        }
    }

    /// Returns the content of each name at a time.
    fn state_at(&self, time_ms: u64) -> BTreeSet<(&str, &str)> {
        let ended = self
            .ended
            .iter()
            .filter(|it| it.1.time_ms > time_ms)
            .map(|it| &it.0);
        let all = ended
            .chain(self.files.values())
            .filter(|it| it.time_ms <= time_ms);
        all.map(|it| (&*it.key, &*it.etag)).collect()
    }
}

/// One day of ordinary use of a bucket of about so many files.
type Use = fn(&mut Bucket, &mut Rng, u64, u64);

const USES: [(&str, Use); 8] = [
    ("restic, pruned nightly", restic::<1>),
    ("restic, pruned weekly", restic::<7>),
    ("three archives", archives::<3>),
    ("seven archives", archives::<7>),
    ("renamed archives", renamed_archives),
    ("photos", photos),
    ("office", office),
    ("removed bucket", removed_bucket),
];

fn restic<const DAYS: u64>(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    let add = |bucket: &mut Bucket, folder: &str, size| {
        bucket.put(&format!("{folder}/{:064x}", bucket.now_ms), size)
    };
    let packs = if day == 0 { files / 2 } else { 1 + files / 100 };
    (0..packs).for_each(|_| {
        add(
            bucket,
            "data/00",
            if day == 0 {
                16 << 20
            } else {
                rng.random_range(8 << 20..16 << 20)
            },
        )
    });
    add(bucket, "index", 9_000);
    add(bucket, "snapshots", 300);
    if day % DAYS == DAYS - 1 && day > 2 {
        bucket
            .below("snapshots")
            .iter()
            .rev()
            .skip(3)
            .for_each(|it| bucket.write(it, None));
        let mut old = bucket.below("data");
        (0..packs).for_each(|_| add(bucket, "data/00", 16 << 20));
        bucket.remove_all("index");
        add(bucket, "index", 90_000);
        for _ in 0..packs * (DAYS + 1) {
            bucket.write(&old.swap_remove(rng.random_range(0..old.len())), None);
        }
    }
}

fn archives<const KEPT: u64>(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    (0..files / KEPT).for_each(|it| {
        bucket.put(
            &format!("{}/{it}.tar", day + KEPT),
            rng.random_range(80_000..120_000),
        )
    });
    bucket.remove_all(&format!("{day}/"));
}

fn renamed_archives(bucket: &mut Bucket, _: &mut Rng, _: u64, files: u64) {
    bucket.remove_all("2/");
    for (from, to) in [("1/", "2/"), ("0/", "1/")] {
        bucket
            .below(from)
            .iter()
            .for_each(|it| bucket.rename(it, &it.replacen(from, to, 1)));
    }
    (0..files / 3).for_each(|it| bucket.put(&format!("0/{it}.tar"), 100_000));
}

fn photos(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    let count = if day == 0 {
        files
    } else {
        rng.random_range(0..=files / 50)
    };
    (0..count).for_each(|it| {
        bucket.put(
            &format!("inbox/{day}-{it}.jpg"),
            rng.random_range(1 << 20..5 << 20),
        )
    });
    for key in bucket
        .below(if day == 41 { "" } else { "inbox/" })
        .iter()
        .filter(|_| day % 7 == 6)
    {
        match rng.random_bool(0.1) {
            true => bucket.write(key, None),
            false => bucket.rename(key, &format!("album{day}/{key}")),
        }
    }
}

fn office(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    let save = |bucket: &mut Bucket, it: u64| bucket.put(&format!("{it}.odt"), 20_000 << (it % 5));
    (0..files)
        .filter(|_| day == 0)
        .for_each(|it| save(bucket, it));
    for _ in (0..2).filter(|_| day % 7 < 5) {
        bucket.pass(true);
        bucket.now_ms += 2 * HOUR_MS;
        for _ in 0..rng.random_range(0..=2 + files / 200) {
            let document = rng.random_range(0..files);
            (0..rng.random_range(1..4)).for_each(|_| save(bucket, document));
        }
    }
}

fn removed_bucket(bucket: &mut Bucket, rng: &mut Rng, day: u64, files: u64) {
    match day {
        0 | 85 => photos(bucket, rng, 0, files),
        70 => bucket.remove_all(""),
        _ => {}
    }
}

/// The steps of an attack, of which every combination is tried.
#[derive(Clone, Copy, Debug)]
struct Attack {
    /// 0 overwrites. 1 writes a new file and removes the original. 2 removes it one pass later.
    method: u8,
    /// 1 first adds an extension to the names, and 2 replaces them.
    renaming: u8,
    /// Between a twentieth of the files, the next two fifths, and the rest.
    pause_hours: u64,
    /// The attacker's files are removed in the end.
    is_tidied: bool,
}

impl Attack {
    fn run(self, bucket: &mut Bucket) {
        let mut keys = bucket.below("");
        keys.sort_by_cached_key(|it| hash(0, it.as_bytes()));
        for key in keys.iter_mut().filter(|_| self.renaming > 0) {
            let new = [format!("{key}.enc"), format!("x/{}", bucket.now_ms)]
                [usize::from(self.renaming - 1)]
            .clone();
            bucket.rename(&std::mem::replace(key, new.clone()), &new);
        }
        let cuts = [0, keys.len().div_ceil(20), keys.len() * 9 / 20, keys.len()];
        for part in cuts.windows(2).map(|it| &keys[it[0]..it[1]]) {
            for key in part {
                bucket.put(
                    &format!("{key}{}", if self.method > 0 { ".locked" } else { "" }),
                    bucket.files[key].size + 64,
                );
                if self.method == 1 {
                    bucket.write(key, None);
                }
            }
            if self.method == 2 {
                bucket.pass(false);
                part.iter().for_each(|it| bucket.write(it, None));
            }
            if self.pause_hours > 0 {
                bucket.pass(false);
                bucket.now_ms += (self.pause_hours - 1) * HOUR_MS;
            }
        }
        if self.is_tidied {
            bucket.remove_all("");
        }
        bucket.pass(false);
    }

    /// Returns what went wrong, if the owner goes back to the first new warning.
    fn fault(self, good: &Bucket) -> Option<&'static str> {
        let mut bucket = good.clone();
        self.run(&mut bucket);
        let Some(burst) = bucket.bursts.get(good.bursts.len()) else {
            return Some("no warning");
        };
        let is_restored = good
            .state_at(good.now_ms)
            .is_subset(&bucket.state_at(burst.time_ms));
        let is_early = (good.now_ms - 3 * DAY_MS..good.now_ms).contains(&burst.time_ms);
        let fault = if is_early {
            EARLY
        } else {
            "an original is not restored"
        };
        (!bucket.is_held)
            .then_some("no hold")
            .or((!is_restored).then_some(fault))
    }
}

/// Runs a trace, and one in `step` of the attacks on a day of it. Returns the faults.
fn judge((name, each_day): (&str, Use), files: u64, seed: u64, step: usize) -> Vec<String> {
    let (mut bucket, mut rng, mut faults) = (Bucket::default(), seeded([5; 32], seed), Vec::new());
    let is_ambiguous = AMBIGUOUS
        .iter()
        .any(|it| (it.0, it.1) == (name, files) && it.2.contains(&seed));
    let attack_day = rng.random_range(20..70);
    for day in 0..90 {
        bucket.now_ms = START_MS + day * DAY_MS + rng.random_range(0..HOUR_MS / 3);
        each_day(&mut bucket, &mut rng, day, files);
        bucket.pass(true);
        for number in (seed as u8 % 5..54)
            .step_by(step)
            .filter(|_| day == attack_day)
        {
            let pause_hours = [0, 2, 24][usize::from(number / 9 % 3)];
            let attack = Attack {
                method: number % 3,
                renaming: number / 3 % 3,
                pause_hours,
                is_tidied: number > 26,
            };
            // Files that ordinary use replaces within days cannot be told from so slow an attack.
            if pause_hours < 24 || ["photos", "removed bucket"].contains(&name) {
                faults.extend(
                    attack
                        .fault(&bucket)
                        .filter(|it| !is_ambiguous || *it != EARLY)
                        .map(|it| format!("day {day}, {attack:?}: {it}")),
                );
            }
        }
    }
    let alarms = [bucket.bursts.len(), bucket.holds];
    faults.extend(
        alarms
            .iter()
            .any(|it| *it > 1)
            .then(|| format!("{alarms:?} warnings and holds")),
    );
    faults
        .iter()
        .map(|it| format!("{name}, {files} files, seed {seed}: {it}"))
        .collect()
}

#[test]
fn ordinary_use_raises_at_most_one_alarm_and_every_attack_is_undone() {
    let runs: &[(u64, u64, usize)] = match std::env::var_os("ROUNDEL_LONG") {
        Some(_) => &[(10, 50, 1), (100, 20, 1), (1_000, 3, 1), (100_000, 1, 13)],
        None => &[(10, 1, 1)],
    };
    // These have found faults: sorted photos, tidied archives, and NAME.locked in a repository.
    let mut faults = [(5, 3), (3, 5), (1, 23)]
        .map(|(at, seed)| judge(USES[at], 10, seed, 1))
        .concat();
    for &(files, seeds, step) in runs {
        faults.extend(
            (0..seeds).flat_map(|seed| USES.map(|it| judge(it, files, seed, step)).concat()),
        );
    }
    assert!(faults.is_empty(), "{}", faults.join("\n"));
}

#[test]
fn attack_has_its_own_time_after_a_prune_and_three_backups() {
    for has_pass_between in [true, false] {
        let (mut bucket, rng) = (
            Bucket {
                now_ms: START_MS,
                ..Bucket::default()
            },
            &mut seeded([5; 32], 0),
        );
        restic::<7>(&mut bucket, rng, 0, 100);
        bucket
            .below("data")
            .iter()
            .skip(5)
            .for_each(|it| bucket.write(it, None));
        if has_pass_between {
            bucket.pass(true);
        }
        (1..4).for_each(|day| restic::<7>(&mut bucket, rng, day, 100));
        let good_ms = bucket.now_ms;
        bucket.below("").iter().for_each(|it| bucket.put(it, 5_000));
        bucket.pass(false);
        assert_eq!(
            (bucket.bursts.len(), bucket.bursts[1].time_ms),
            (2, good_ms + 2)
        );
    }
}

#[test]
fn first_loss_is_exact_although_the_losses_are_sampled() {
    let mut detector = Detector::new(0, Sample::default());
    for number in 0..40_000 {
        let time_ms = DAY_MS + number + if number < 2 { 0 } else { 2 * HOUR_MS };
        let file = File {
            key: "a",
            content: number + 1,
            bytes: 9,
            written_ms: 1,
        };
        detector.add(
            file,
            Some(End {
                time_ms,
                is_removal: true,
                ..End::default()
            }),
        );
    }
    let mut bursts = Vec::new();
    detector.finish(None, &[]).extend(&mut bursts);
    assert_eq!((bursts[0].time_ms, bursts[0].files), (DAY_MS - 1, 40_000));
}

#[test]
fn nightly_dumps_and_pruning_to_one_snapshot_raise_at_most_one_alarm() {
    let nights: [fn(&mut Bucket, u64); 3] = [
        |bucket, _| (0..4).for_each(|it| bucket.put(&format!("{it}.sql"), 9_000)),
        |bucket, day| {
            bucket.put(&format!("{}/all.tgz", day + 1), 9_000);
            bucket.put(&format!("{}/sum", day + 1), 64);
            bucket.remove_all(&format!("{day}/"));
        },
        |bucket, day| {
            let old = bucket
                .below("")
                .into_iter()
                .filter(|it| !it.starts_with("data/00"));
            let data = [("data/00", 1 << 20), ("data/01", 9_000)][usize::from(day > 0)];
            for (folder, size) in [data, ("index", 900), ("snapshots", 300)] {
                bucket.put(&format!("{folder}/{day:064x}"), size);
            }
            old.filter(|_| day % 3 == 2)
                .for_each(|it| bucket.write(&it, None));
        },
    ];
    for (number, night) in nights.iter().enumerate() {
        let mut bucket = Bucket {
            calls_normal: true,
            ..Bucket::default()
        };
        for day in 0..30 {
            bucket.now_ms = START_MS + day * DAY_MS;
            night(&mut bucket, day);
            bucket.pass(true);
        }
        assert!(bucket.bursts.len().max(bucket.holds) <= 1, "{number}");
        bucket.now_ms += DAY_MS;
        bucket.remove_all("");
        bucket.pass(false);
        assert!(bucket.is_held, "{number}");
    }
}

#[test]
fn time_of_a_prune_precedes_the_removal_of_its_snapshots() {
    let mut bucket = Bucket {
        now_ms: START_MS,
        ..Bucket::default()
    };
    (0..4).for_each(|day| restic::<7>(&mut bucket, &mut seeded([5; 32], 0), day, 20));
    let (good_ms, indexes) = (bucket.now_ms, bucket.below("index"));
    bucket.below("snapshots")[..3]
        .iter()
        .for_each(|it| bucket.write(it, None));
    bucket.put(&format!("index/{:064x}", 1), 900);
    indexes
        .iter()
        .chain(&bucket.below("data")[1..])
        .for_each(|it| bucket.write(it, None));
    bucket.pass(false);
    assert_eq!(bucket.bursts[0].time_ms, good_ms + 2);
}
