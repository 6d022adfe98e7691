//! Compares what the ring says and serves with what is on its disks.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::wait::poll;
use serde_json::Value;

use super::Year;
use super::family::{make_s3_key, restic_environment};
use crate::home::{extract, files_below};
use crate::house::{Defect, TIME_MAX, shell};

/// The last replica of a write may follow its acknowledgement by this much.
const REPLICA_DELAY: Duration = Duration::from_secs(10);
/// Every board knows of a defect after this time.
const DETECTION_TIME: Duration = Duration::from_secs(20);
/// A board has returned the freed buffers of a transfer to the kernel after this time.
const TRIM_TIME: Duration = Duration::from_secs(30);
/// The store's caches and write buffers may fill up to this.
const CACHE_BYTES: u64 = 8 << 20;
/// The offset of a block's content in its file.
const CONTENT_OFFSET: u64 = 57;

/// The anonymous memory and the open files of the largest board.
#[derive(Clone, Copy, Debug)]
pub struct Footprint {
    bytes: u64,
    files: usize,
}

impl Year<'_> {
    /// Asks each running board for its status, and asserts that it is true. Returns whether all
    /// boards report that all is well, or else what one of them reports.
    pub(super) fn audit_status(&self, defect_since: Instant) -> Result<(), String> {
        let mut verdict = Ok(());
        for (at, machine) in self.house.machines.iter().enumerate() {
            let asked = Instant::now();
            let status = match machine.daemon {
                Some(_) => self.house.status(at),
                None => Value::Null,
            };
            let is_clean = status["problems"].as_array().is_some_and(Vec::is_empty);
            let defect = self.house.machines.iter().find_map(|it| it.defect);
            // A ring that has removed a board has a replica on each of the others.
            let has_shrunk = status["problems"].to_string().contains("was removed, so");
            let is_replicated = status["replicated"] == "yes" && !has_shrunk;
            let is_detected = asked > defect_since + DETECTION_TIME;
            if is_detected && defect == Some(Defect::SmallDisk) {
                // Two replicas are no problem, and the files that were there have kept theirs.
                let spare = self.house.machines.len() - 2;
                assert!(!is_clean || spare > 0, "despite a small disk: {status}");
                let missing = self.missing_replicas(asked - REPLICA_DELAY);
                let lacking = |photo| missing.iter().filter(|it| it.1 == photo).count();
                // A board speaks only of the data that it has.
                let is_own = |photo| !missing.contains(&(machine.name, photo));
                let has_two = missing
                    .iter()
                    .all(|it| lacking(it.1) <= spare || !is_own(it.1));
                assert!(has_two || !is_replicated, "{missing:?}, despite {status}");
            } else if is_detected && defect.is_some() {
                assert!(!is_clean && !is_replicated, "despite {defect:?}: {status}");
            } else if is_replicated && defect.is_none() && !self.has_blundered {
                let missing = self.missing_replicas(asked - REPLICA_DELAY);
                assert_eq!(missing, [], "boards lack these photos, despite {status}");
            }
            if !(is_clean && status["safe_to_unplug"] == true && defect.is_none()) {
                verdict = Err(format!("{} ({defect:?}): {status}", machine.name));
            }
        }
        verdict
    }

    /// Returns the boards and the photos for which they have no block.
    fn missing_replicas(&self, before: Instant) -> Vec<(&str, u64)> {
        let mut missing = Vec::new();
        for machine in &self.house.machines {
            let blocks = files_below(&machine.disk.data().join("store/large"));
            let stored = BTreeSet::from_iter(blocks.iter().filter_map(|path| {
                let mut head = [0; 13];
                let file = File::open(path).ok()?;
                file.read_exact_at(&mut head, CONTENT_OFFSET).ok()?;
                let number = head.strip_prefix(b"photo ")?;
                str::from_utf8(number).ok()?.parse::<u64>().ok()
            }));
            let photos = self.family.photos_before(before).into_iter();
            missing.extend(
                photos
                    .filter(|it| !stored.contains(it))
                    .map(|it| (machine.name, it)),
            );
        }
        missing
    }

    /// Returns the open files and sockets of the board that has the most.
    fn open_files(&self) -> Vec<PathBuf> {
        let daemons = self.house.machines.iter().flat_map(|it| &it.daemon);
        let lists = daemons.map(|it| {
            let entries = fs::read_dir(format!("/proc/{}/fd", it.pid())).unwrap();
            Vec::from_iter(entries.flatten().flat_map(|it| fs::read_link(it.path())))
        });
        lists.max_by_key(Vec::len).unwrap()
    }

    pub(super) fn footprint(&self) -> Footprint {
        let daemons = self.house.machines.iter().flat_map(|it| &it.daemon);
        Footprint {
            bytes: daemons.map(|it| it.anonymous_bytes()).max().unwrap(),
            files: self.open_files().len(),
        }
    }

    /// Asserts that the ring serves everything that it has acknowledged.
    pub(super) fn assert_ring_is_complete(&self, label: &str) {
        let (family, now) = (&self.family, Instant::now());
        let acknowledged = family.counts_acknowledged.load(Ordering::Relaxed);
        let count = self.house.command("get litres").trim().parse().unwrap();
        let sent = family.counts_sent.load(Ordering::Relaxed) + 1;
        assert!(
            (acknowledged..=sent).contains(&count),
            "{acknowledged} <= {count} <= {sent}"
        );
        self.house.command(&format!("cp -r ring:photos {label}"));
        let folder = self.house.lab.directory().join(label);
        family.assert_photos_in(&folder, now, "in the ring");
        fs::remove_dir_all(folder).unwrap();
    }

    /// The checks at the end of the year, when nothing is written any more.
    pub(super) fn audit_year(&mut self, before: Footprint) {
        let (family, now) = (self.family, Instant::now());
        self.assert_ring_is_complete("final");
        let restore = "restic --no-cache --no-lock check --read-data; rm -rf restored
            restic --no-cache --no-lock restore latest --target restored
            diff -r papers restored/papers";
        family.restic(&self.house, restore);
        self.wait_until_garbage_is_freed();
        let busy = self.footprint();
        std::thread::sleep(TRIM_TIME);
        let after = self.footprint();
        super::say(&format!(
            "{before:?} at the start, {busy:?} after the last transfer, {after:?} at the end"
        ));
        assert!(after.bytes <= before.bytes + CACHE_BYTES);
        // The search for a replaced board leaves spare links, which close when they are idle.
        let closed = poll(TIME_MAX, Duration::from_secs(2), || {
            let files = self.open_files();
            (files.len() <= before.files + 4).then_some(()).ok_or(files)
        });
        closed.expect("no more files are open than at the start");

        self.wait_for_copies();
        self.aunt.command("cp -r ring:home.photos photos");
        let copy = self.aunt.lab.directory().join("photos");
        family.assert_photos_in(&copy, now, "in the off-site copy");
        let key = make_s3_key(&self.aunt);
        let script = restic_environment(&key, [127, 0, 0, 1].into(), "home.backup") + restore;
        shell(self.aunt.lab.board(0), &family.directory, &script).unwrap();

        self.house.command("cp -r ring:backup backup");
        let backup = self.house.lab.directory().join("backup");
        assert!(backup.join("config").exists());
        self.house
            .boards()
            .for_each(|at| self.house.power_off(at, SIGKILL));
        for machine in &self.house.machines {
            let saved = self.house.lab.directory().join(machine.name);
            let (_, text) = extract(&[&machine.disk.data()], &saved);
            for file in files_below(&backup) {
                let extracted = saved
                    .join("files/backup")
                    .join(file.strip_prefix(&backup).unwrap());
                let is_same = fs::read(&extracted).ok() == Some(fs::read(&file).unwrap());
                assert!(is_same, "{extracted:?} is missing or wrong: {text}");
            }
            family.assert_photos_in(&saved.join("files/photos"), now, machine.name);
        }
    }

    /// Waits until no disk has a block or a tombstone that nothing needs.
    fn wait_until_garbage_is_freed(&self) {
        let bytes = |bucket: &str| {
            let sum = (self.house).command(&format!("call _sum_objects '[\"{bucket}\"]'"));
            serde_json::from_str::<Value>(&sum).expect(&sum)["bytes"]
                .as_u64()
                .expect(&sum)
        };
        let files = self.house.command("call _get_file_state");
        let files: Value = serde_json::from_str(&files).unwrap();
        for board in files["awaited"].as_array().into_iter().flatten() {
            super::say(
                &self
                    .house
                    .command(&format!("nodes --forget {}", board["id"])),
            );
        }
        // This starts a cycle in place of the daily one, which finds what nobody has reported.
        self.house.command("cp laptop/photo ring:backup/garbage");
        self.house.command("rm ring:backup/garbage");
        self.house
            .command("history ring:backup --purge --force --yes");
        // History keeps an upload that was cut off between its log entry and its head.
        let kept = self
            .house
            .command("ls --removed ring:photos 2>/dev/null | cut -f2");
        let kept: u64 = kept.lines().map(|it| it.parse::<u64>().expect(it)).sum();
        let used = bytes("photos") + bytes("backup") + kept;
        let freed = poll(TIME_MAX, Duration::from_secs(2), || {
            self.house.boards().try_for_each(|at| {
                let store = self.house.machines[at].disk.data().join("store/large");
                let sizes = files_below(&store).into_iter().flat_map(fs::metadata);
                let stored: u64 = sizes
                    .map(|it| it.len().saturating_sub(CONTENT_OFFSET))
                    .sum();
                let status = self.house.status(at);
                let is_freed = stored <= used && status["tombstones"] == 0;
                is_freed
                    .then_some(())
                    .ok_or(format!("{stored} bytes for {used}: {status}"))
            })
        });
        freed.expect("the garbage is freed");
    }

    /// Waits until the relative's copies have the same files as the ring.
    pub(super) fn wait_for_copies(&mut self) {
        for bucket in ["photos", "backup"] {
            let list = |name: &str| format!("call _sum_objects '[\"{name}\"]' | cut -d, -f1,2");
            let own = self.house.command(&list(bucket));
            let is_equal = poll(TIME_MAX, Duration::from_secs(2), || {
                // A pass that had to wait for the link may hold the copy only now.
                self.follow_notifications();
                let _ = self
                    .aunt
                    .try_command(0, &format!("site keep home {bucket} --now"));
                let copy = self.aunt.command(&list(&format!("home.{bucket}")));
                let sites = || self.aunt.command("site");
                (copy == own)
                    .then_some(())
                    .ok_or_else(|| format!("{copy}{own}{}", sites()))
            });
            is_equal.expect("the off-site copy is complete");
        }
    }
}
