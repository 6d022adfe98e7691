//! Faults drawn from a seed, while a backup program and a person use the files.
//!
//! In three seeds of four, boards that reach the router reach each other, and the owner is right:
//!
//! - At most one disk has the mandate.
//! - A listing has every acknowledged file, except those that the other board took while it waited.
//!
//! In all seeds, once the faults have ended:
//!
//! - The boards pair again, and either can then serve alone within 17 seconds.
//! - Every acknowledged file has its last content, and every snapshot has all its packs.
//! - In three seeds of seven, boards restart with a guessed clock. The last content may then be in
//!   a copy of the file.
//! - An acknowledged save is lost only to a write on a board that had it. A copy is reported.
//! - A removed file is back only if both boards had the mandate or wrote alone, and that is
//!   reported.

use std::collections::BTreeMap;

use super::*;
use crate::board::pair::conflict::object_of;
use roundel_base::rng::{Rng, RngExt, seeded};

struct Run {
    home: Home,
    rng: Rng,
    is_honest: bool,
    has_guesses: bool,
    /// The acknowledged saves, by their content, that no board has knowingly overwritten.
    saves: BTreeMap<u64, String>,
    /// The acknowledged files, each with its content and those of later unacknowledged writes.
    owed: BTreeMap<String, Vec<u64>>,
    /// The names that a waiting board has written since the boards were last paired.
    unshared: BTreeSet<String>,
    removed: BTreeSet<String>,
    /// The packs of each snapshot.
    snapshots: BTreeMap<String, Vec<String>>,
    wrote_alone: [bool; 2],
    last_id: u64,
}

impl Run {
    fn pick<T: Copy>(&mut self, items: &[T]) -> T {
        items[self.rng.random_range(0..items.len())]
    }

    fn is_awake(&self, at: usize) -> bool {
        let world = &self.home.world;
        world.is_running(at) && world.nodes[at].paused_until <= world.now
    }

    fn check_mandates(&mut self) {
        let mandates = [0, 1].map(|at| self.home.has_meta(at, META_MANDATE));
        assert!(
            !self.is_honest || mandates != [true; 2],
            "both boards have the mandate"
        );
        (0..2).for_each(|at| self.wrote_alone[at] |= self.home.has_meta(at, META_WRITTEN));
        if mandates == [true; 2] {
            self.wrote_alone = mandates;
        }
        if self.home.is_paired() {
            self.unshared.clear();
        }
    }

    /// Returns the content that each disk has under a name.
    fn stored(&self, key: &str) -> [Option<u64>; 2] {
        let key = roundel_base::object::key::object(&name(key));
        [0, 1].map(|at| {
            let object = object_of(self.home.world.nodes[at].storage.items.get(&key)?)?;
            Some(u128::from_be_bytes(object.md5) as u64)
        })
    }

    /// Saves a file that a person edits.
    fn edit(&mut self, at: usize, key: &str) {
        let before = self.stored(key);
        let is_done = self.write(at, key, false);
        for (old, new) in before.into_iter().zip(self.stored(key)) {
            // A failed write may still be on its way to a disk.
            if !is_done || new == Some(self.last_id) {
                self.saves.retain(|id, _| Some(*id) != old);
            }
        }
        self.saves
            .extend(is_done.then(|| (self.last_id, key.into())));
    }

    /// Writes or removes a file, and returns whether that was acknowledged.
    fn write(&mut self, at: usize, key: &str, is_removal: bool) -> bool {
        self.last_id += 1;
        let is_waiting = |it: &Home| matches!(it.state(at), PairState::Waiting { .. });
        let was_waiting = is_waiting(&self.home);
        let result = match is_removal {
            true => self.home.remove(at, key),
            false => self.home.put(at, key, self.last_id),
        };
        println!(
            "  {at} writes {key} {}, removal {is_removal}: {}",
            self.last_id,
            result.is_ok()
        );
        self.check_mandates();
        if was_waiting || is_waiting(&self.home) {
            self.unshared.insert(key.into());
        }
        match (is_removal, result.is_ok()) {
            (true, is_done) => {
                self.owed.remove(key);
                self.removed.extend(is_done.then(|| key.into()));
            }
            (false, true) => drop(self.owed.insert(key.into(), vec![self.last_id])),
            (false, false) => self
                .owed
                .get_mut(key)
                .into_iter()
                .for_each(|it| it.push(self.last_id)),
        }
        result.is_ok()
    }

    fn list(&mut self, at: usize) -> Option<BTreeSet<String>> {
        let listed = self.home.list(at)?;
        for key in self
            .owed
            .keys()
            .filter(|it| self.is_honest && !self.unshared.contains(*it))
        {
            assert!(listed.contains(key), "the listing of {at} omits {key}");
        }
        Some(listed)
    }

    /// Writes a snapshot that shares all packs that the board lists.
    fn back_up(&mut self, at: usize) {
        let Some(listed) = self.list(at) else { return };
        let [pack, snapshot] = ["pack", "snapshot"].map(|it| format!("{it}/{:03}", self.last_id));
        let mut packs = Vec::from_iter(listed.into_iter().filter(|it| it.starts_with("pack/")));
        // restic's index names no pack whose removal has begun and failed.
        packs.retain(|it| self.owed.contains_key(it) || self.removed.contains(it));
        packs.push(pack.clone());
        self.snapshots.insert(snapshot.clone(), packs);
        let _ = self.write(at, &pack, false) && self.write(at, &snapshot, false);
    }

    /// Removes all snapshots that the board lists, and then their packs.
    fn prune(&mut self, at: usize) {
        let state = self.home.state(at);
        let listed = self.list(at).into_iter().flatten().rev();
        for key in listed.filter(|it| it.contains('/')) {
            // With two mandates, a prune that lists before a reunion and removes after it is
            // unsafe.
            if (!self.is_honest && self.home.state(at) != state) || !self.write(at, &key, true) {
                return;
            }
        }
    }

    fn work(&mut self) {
        for at in 0..3 {
            let note = self.pick(&["a", "b", "c"]);
            match self.rng.random_range(0..8) {
                _ if !self.is_awake(at) => {}
                0..=2 => self.back_up(at),
                3 => self.prune(at),
                4 => self.edit(at, note),
                6 | 7 if self.has_guesses => self.edit(at, "a"),
                5 => drop(self.list(at)),
                _ => {}
            }
        }
    }

    fn inject(&mut self) {
        let (at, kind) = (self.rng.random_range(0..2), self.rng.random_range(0..14));
        let (seconds, steps) = (self.pick(&[3, 7, 20, 45]), self.rng.random_range(0..60));
        let (is_awake, is_quiet) = (
            self.is_awake(at),
            (0..2).all(|it| self.is_awake(it) == self.home.world.is_running(it)),
        );
        let (home, until) = (&mut self.home, SECOND * seconds);
        println!(
            "{:?}: fault {kind} on {at}, {seconds} s, {steps} steps",
            home.world.now
        );
        match kind {
            0 | 1 => home.world.kill(at),
            2 if is_awake => home.stop(at),
            3 | 4 if !home.world.is_running(at) && is_quiet => {
                home.world.nodes[at].paused_until = home.world.now;
                home.start_behind(at, until * 60 * u32::from(self.has_guesses));
            }
            5 => home.unplug(at),
            6 => home.heal(),
            7 if is_awake => home.world.nodes[at].paused_until = home.world.now + until,
            8 => {
                home.world.nodes[at].hung_until =
                    (home.world.now + until).max(home.world.nodes[at].hung_until)
            }
            9 if is_awake => {
                let is_other_off =
                    !home.world.is_running(1 - at) && !home.has_meta(1 - at, META_MANDATE);
                let _ = (is_other_off || !self.is_honest) && home.carry_on(at);
            }
            10 | 11 if is_quiet => {
                home.heal();
                home.start_both();
                home.world.announce(0);
                if kind == 11 {
                    let _ = (0..steps).all(|_| home.step());
                    home.world.kill(at);
                }
            }
            12 | 13 if !self.is_honest => home.world.partition(&[&[at], &[1 - at, 2]]),
            _ => {}
        }
    }

    fn check_result(&mut self) {
        for _ in 0..45 {
            self.home.wait(1);
            self.check_mandates();
        }
        self.home.reunite();
        self.check_mandates();
        let (is_reported, at) = (self.home.reports_returns(), self.rng.random_range(0..2));
        // Without history there is nothing to tidy.
        let _ = self.home.run(at, async |it| it.tidy(&bucket(), true).await);
        self.home.world.kill(1 - at);
        self.home.wait(17);
        let listed = self.home.list(at).expect("the survivor lists");
        for (key, ids) in self.owed.clone() {
            let mut found = self.home.get(at, &key);
            if self.has_guesses && self.saves.values().any(|it| *it == key) {
                let mut versions = self.home.versions(at, &key).into_iter();
                found = versions.find(|it| ids.contains(it)).map_or(found, Ok);
            }
            assert!(
                found.as_ref().is_ok_and(|it| ids.contains(it)),
                "{key} is {found:?}, not {ids:?}"
            );
            for pack in self.snapshots.get(&key).into_iter().flatten() {
                assert!(self.home.get(at, pack).is_ok(), "{key} has lost {pack}");
            }
        }
        for (id, key) in &self.saves {
            let found = self.home.versions(at, key);
            assert!(found.contains(id), "{key} has lost {id}, and is {found:?}");
        }
        let has_copy = listed.iter().any(|it| it.contains(".conflict-"));
        assert_eq!(has_copy, !self.home.remarks(at).is_empty());
        if let Some(key) = self.removed.intersection(&listed).next() {
            assert!(
                is_reported && self.wrote_alone == [true; 2],
                "{key} has come back"
            );
        }
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut run = Run {
        home: Home::new(seed, seed % 3 == 1),
        rng: seeded([8; 32], seed),
        is_honest: seed % 4 != 3,
        has_guesses: seed % 7 >= 4,
        saves: BTreeMap::new(),
        owed: BTreeMap::new(),
        unshared: BTreeSet::new(),
        removed: BTreeSet::new(),
        snapshots: BTreeMap::new(),
        wrote_alone: [false; 2],
        last_id: 0,
    };
    if seed % 5 == 2 {
        run.home.world.nodes[2].diskless = true;
        run.home.world.start(2);
        run.home.wait(2);
    }
    run.back_up(0);
    for _ in 0..12 {
        run.inject();
        for _ in 0..run.pick(&[0, 1, 4, 7, 18, 18]) {
            run.home.wait(1);
            run.check_mandates();
        }
        run.work();
    }
    run.check_result();
}

/// Runs 10 seeds, 10,000 with `ROUNDEL_LONG`, `ROUNDEL_SEEDS` of them, or only `ROUNDEL_SEED`.
#[test]
fn no_listing_omits_a_file_and_no_prune_destroys_a_backup() {
    let number = |name| std::env::var(name).ok()?.parse().ok();
    let count = std::env::var_os("ROUNDEL_LONG").map_or(10, |_| 10_000);
    let (count, one) = (
        number("ROUNDEL_SEEDS").unwrap_or(count),
        number("ROUNDEL_SEED"),
    );
    let seeds = one.map_or(0..count, |seed| seed..seed + 1);
    let failed = seeds.filter(|seed| std::panic::catch_unwind(|| run(*seed)).is_err());
    let replay = "ROUNDEL_SEED=N cargo test -p roundel-proto --lib no_listing_omits";
    assert_eq!(
        Vec::from_iter(failed.take(40)),
        [0; 0],
        "replay a seed with {replay}"
    );
}

#[test]
fn backup_that_has_only_listed_keeps_its_packs_when_two_mandates_meet() {
    run(8_051);
}
