//! Two faults drawn from a seed, in rings of one to four, with writes before, between and after.
//!
//! The oracle knows every acknowledged write and looks into every disk. Its invariants:
//!
//! - No board deletes the last intact replica of a current item, and the ring serves it in the end.
//! - A removed key does not return while a board has seen everything, and never without a report.
//! - "Safe to unplug" is true, except for damage that no read or probe has met.
//! - One scrub repairs or lists all damage, and a lost record is reported.
//! - Once the faults have ended, every board becomes safe to unplug.

use std::collections::{BTreeMap, BTreeSet};

use super::*;
use roundel_base::call::LeaveMode;
use roundel_base::id::Id;
use roundel_base::member::ClusterId;
use roundel_base::rng::{Rng, RngExt, seeded};

/// Seeds that have found a fault.
const REGRESSIONS: [u64; 10] = [
    271, 511, 636, 2_414, 3_639, 4_418, 4_843, 5_671, 7_069, 7_861,
];

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Fault {
    BadBit,
    OldImage,
    BadBlock,
    BlankCard,
    Offline,
    CutOff,
    Terminate,
    Leave,
    DeadDisk,
}

struct Run {
    world: World,
    rng: Rng,
    /// The ring before the faults.
    ring: ClusterId,
    /// The acknowledged version of each item that is intact on some disk.
    owed: BTreeMap<Key, Version>,
    removed: BTreeSet<Key>,
    /// Items whose last replica was damaged, as opposed to thrown away with a disk.
    damaged: BTreeSet<Key>,
    images: Vec<MemoryStore>,
    dead_ids: Vec<Id>,
    faults: Vec<(Fault, usize)>,
    next: u8,
    next_identity: usize,
}

fn holds(store: &MemoryStore, key: &Key, version: Version) -> bool {
    let mut records = store.items.get(key).into_iter().chain(store.aside.get(key));
    records.any(|it| it.version >= version) && !store.bad_blocks.contains(key)
}

impl Run {
    fn pick<T: Clone>(&mut self, items: &[T]) -> T {
        items[self.rng.random_range(0..items.len())].clone()
    }

    fn running(&self) -> Vec<usize> {
        Vec::from_iter((0..self.images.len()).filter(|it| self.world.is_running(*it)))
    }

    fn missing(&self, without: Option<usize>) -> Vec<Key> {
        let nodes = self.world.nodes.iter().enumerate();
        let disks = nodes.filter(|(at, it)| !it.is_disk_dead && Some(*at) != without);
        let is_held = |key, version| disks.clone().any(|it| holds(&it.1.storage, key, version));
        let missing = self
            .owed
            .iter()
            .filter(|(key, version)| !is_held(key, **version));
        missing.map(|(key, _)| key.clone()).collect()
    }

    fn wait(&mut self, seconds: u32) {
        self.world.run_for(SECOND * seconds);
        assert_eq!(self.missing(None), [], "the last replica was deleted");
    }

    fn disown(&mut self, key: &Key) {
        self.owed.remove(key);
        let number = key::rest(key, "oalbum/").map(|it| it.parse().unwrap());
        if let Some(block) = number.map(block_key) {
            self.owed.remove(&block);
            self.damaged.remove(&block);
        }
    }

    /// Adds a key and a file, and removes an earlier one.
    fn work(&mut self) {
        let running = self.running();
        if running.is_empty() {
            return;
        }
        let (at, number) = (self.pick(&running), self.next);
        self.next += 1;
        let key = Key::new(&format!("k{number}")).unwrap();
        let victims = Vec::from_iter(self.owed.keys().filter(|it| !key::is_block(it)).cloned());
        if let Ok(version) = write(
            &mut self.world,
            at,
            key.clone(),
            Some(Value::Json("1".into())),
        ) {
            self.owed.insert(key, version);
        }
        if let Ok(versions) = put_file(&mut self.world, at, number) {
            self.owed.extend(
                [block_key(number), file_key(number)]
                    .into_iter()
                    .zip(versions),
            );
        }
        if victims.len() > 3 {
            let victim = self.pick(&victims);
            self.disown(&victim);
            println!("{at} removes {victim:?}");
            // A blank board that has not met the ring yet finds nothing to remove.
            if write(&mut self.world, at, victim.clone(), None).is_ok_and(|it| it.stamp.0 > 0) {
                self.removed.insert(victim);
            }
        }
    }

    fn replace_card(&mut self, board: usize) {
        self.world.kill(board);
        self.dead_ids.push(self.world.nodes[board].id);
        self.next_identity += 1;
        self.world
            .change_identity(board, identity(self.next_identity));
        self.world.nodes[board].is_disk_dead = false;
    }

    fn inject(&mut self, fault: Fault, board: usize) {
        println!("{:?}: {fault:?} on {board}", self.world.now);
        self.faults.push((fault, board));
        let world = &mut self.world;
        match fault {
            Fault::BadBit => {
                let number = self.rng.random_range(0..self.next);
                lose_record(world, board, &file_key(number));
            }
            Fault::OldImage => {
                world.kill(board);
                world.damage(board, self.images[board].clone());
            }
            Fault::BadBlock => {
                let store = &mut world.nodes[board].storage;
                store
                    .bad_blocks
                    .extend(Some(block_key(2)).filter(|it| store.items.contains_key(it)));
            }
            Fault::BlankCard => self.replace_card(board),
            Fault::Offline => world.kill(board),
            Fault::CutOff => {
                world.partition(&[&[board], &Vec::from_iter((0..4).filter(|it| *it != board))])
            }
            Fault::DeadDisk => world.nodes[board].is_disk_dead = true,
            Fault::Terminate | Fault::Leave if !world.is_running(board) => {}
            Fault::Terminate => terminate(world, board),
            Fault::Leave => {
                let left =
                    world.request_within(board, Call::Leave(LeaveMode::Orderly), SECOND * 200);
                if left.is_ok() {
                    assert_eq!(
                        self.missing(Some(board)),
                        [],
                        "the leave took the last replica"
                    );
                    self.replace_card(board);
                } else {
                    world.kill(board);
                }
            }
        }
        self.note_losses(fault);
    }

    /// Stops expecting the writes that a fault has destroyed.
    fn note_losses(&mut self, fault: Fault) {
        // No disk has a trace of what a board wrote while it was cut off, once it has an old image.
        let is_disk_lost = matches!(fault, Fault::BlankCard | Fault::DeadDisk)
            || (fault == Fault::OldImage && self.faults[0].0 == Fault::CutOff);
        for key in self.missing(None) {
            assert!(!matches!(fault, Fault::Terminate | Fault::Leave), "{key:?}");
            if self.owed.contains_key(&key) && !is_disk_lost {
                self.damaged.insert(key.clone());
            }
            self.disown(&key);
        }
        // A removal that only the destroyed disk knew of is a lost write like any other.
        let nodes = &self.world.nodes;
        let is_known = |key: &Key| {
            let intact = nodes
                .iter()
                .filter(|it| !it.is_disk_dead)
                .filter_map(|it| it.storage.items.get(key));
            intact
                .max_by_key(|it| it.version)
                .is_none_or(|it| it.value.is_none())
        };
        if is_disk_lost {
            self.removed.retain(is_known);
        }
    }

    fn check_unplug(&mut self) {
        for at in self.running() {
            survey(&mut self.world, at, Action::Probe);
            if self.world.overview(at).health.risk.is_none() {
                let mut missing = self.missing(Some(at));
                missing.retain(|key| {
                    !self
                        .world
                        .nodes
                        .iter()
                        .any(|it| it.storage.bad_blocks.contains(key))
                });
                assert_eq!(missing, [], "{at} is not safe to unplug");
            }
        }
    }

    /// Does what `status` advises: replaces dead disks, starts all boards, removes the lost ones.
    /// Returns false if every member is lost. A board that was joining then needs `extract`.
    fn recover(&mut self) -> bool {
        let mut boards = Vec::from_iter(0..self.images.len());
        boards.rotate_left(self.rng.random_range(0..self.images.len()));
        self.world.heal();
        for &board in &boards {
            if self.world.nodes[board].is_disk_dead {
                self.replace_card(board);
            }
            if !self.world.is_running(board) {
                println!("{:?}: {board} starts", self.world.now);
                self.world.start(board);
                let seconds = self.pick(&[0, 0, 1, 5, 45]);
                self.wait(seconds);
            }
        }
        for round in 0..=30 {
            for &board in &boards {
                self.world.announce(board);
                for id in self.dead_ids.clone() {
                    let _ = self.world.request(board, Call::Forget { id });
                }
            }
            self.wait(5);
            let risks =
                Vec::from_iter(boards.iter().map(|at| self.world.overview(*at).health.risk));
            if self.world.is_converged(&boards)
                && (boards.len() == 1 || risks.iter().all(Option::is_none))
            {
                return true;
            }
            let is_lost = self.dead_ids.len() == boards.len();
            assert!(
                round < 30 || is_lost,
                "the ring does not recover: {risks:?}"
            );
        }
        false
    }

    fn check_result(&mut self) {
        let boards = self.running();
        for &at in &boards {
            survey(&mut self.world, at, Action::Scrub);
        }
        self.wait(15);
        let found = Vec::from_iter(boards.iter().flat_map(|at| findings(&mut self.world, *at)));
        assert!(self.world.nodes.iter().all(|it| {
            !it.storage
                .bad_blocks
                .iter()
                .any(|key| it.storage.items.contains_key(key))
        }));
        for (key, version) in self.owed.clone() {
            let read = read(&mut self.world, 0, key.clone());
            assert!(
                read.as_ref().is_ok_and(|it| *it >= version),
                "{key:?} is intact, but {read:?}"
            );
        }
        let has_loss = found.contains(&Finding::RecordsLost);
        let has_doubt = has_loss || found.iter().any(|it| matches!(it, Finding::Restored(_)));
        // A board that merges into a third ring never learns that its own has removed it.
        let is_merged = boards.len() > 2
            && !self.world.board(0).cx.is_own_ring(&self.ring)
            && self
                .faults
                .iter()
                .any(|it| matches!(it.0, Fault::CutOff | Fault::Offline));
        for key in self.removed.clone() {
            if !is_merged && read(&mut self.world, 0, key.clone()).is_ok() {
                assert!(has_doubt, "{key:?} has returned without a report");
                assert!(
                    !self.has_witness(),
                    "{key:?} has returned despite a witness"
                );
            }
        }
        let has_files = found
            .iter()
            .any(|it| matches!(it, Finding::FilesDamaged(_)));
        for key in &self.damaged {
            // A board with a dead disk may have sent it from memory.
            let is_saved = read(&mut self.world, 0, key.clone()).is_ok();
            assert!(
                is_saved || has_loss || (has_files && key::is_block(key)),
                "the loss of {key:?} is not reported"
            );
        }
    }

    /// Whether a replica of every key ran throughout, within reach and in the same ring.
    fn has_witness(&self) -> bool {
        let is_damage = |it: &(Fault, usize)| matches!(it.0, Fault::BadBit | Fault::OldImage);
        if self.faults.iter().all(is_damage) {
            // These two are a write quorum, so no third board is sure to have seen their writes.
            return false;
        }
        let harmful = self
            .faults
            .iter()
            .filter(|(fault, _)| *fault != Fault::BadBlock);
        let hit: BTreeSet<usize> = harmful.map(|(_, board)| *board).collect();
        self.world.board(0).cx.is_own_ring(&self.ring)
            && hit.len() < self.images.len().min(3)
            && self.faults.iter().all(|it| it.0 != Fault::CutOff)
    }
}

fn run(seed: u64) {
    use Fault::*;
    let mut rng = seeded([7; 32], seed);
    let boards = [2, 3, 2, 3, 2, 1, 2, 3, 2, 4][seed as usize % 10];
    let first = rng.random_range(0..40);
    let world = formed_with(boards, first);
    let mut run = Run {
        images: vec![MemoryStore::default(); boards],
        ring: world.board(0).cx.roster.as_ref().unwrap().cluster().id,
        world,
        rng,
        owed: BTreeMap::new(),
        removed: BTreeSet::new(),
        damaged: BTreeSet::new(),
        dead_ids: Vec::new(),
        faults: Vec::new(),
        next: 0,
        next_identity: first + boards,
    };
    (0..3).for_each(|_| run.work());
    run.wait(1);
    run.images = run
        .world
        .nodes
        .iter()
        .map(|it| it.storage.clone())
        .collect();
    (0..2).for_each(|_| run.work());
    let seconds = run.pick(&[1, 40]);
    run.wait(seconds);
    let victim = run.rng.random_range(0..boards);
    for board in [victim, victim + 1]
        .into_iter()
        .take(boards)
        .map(|it| it % boards)
    {
        let fault = run.pick(&[
            BadBit, BadBit, OldImage, BadBlock, BlankCard, Offline, CutOff, Terminate, Terminate,
            Leave, DeadDisk,
        ]);
        run.inject(fault, board);
        if !run.world.is_running(board) && run.rng.random_bool(0.3) {
            println!("{:?}: {board} starts", run.world.now);
            run.world.start(board);
        }
        for seconds in run.pick(&[&[][..], &[1], &[8], &[8, 45]]) {
            run.wait(*seconds);
            run.check_unplug();
            run.work();
        }
    }
    if run.recover() {
        run.check_result();
    }
}

#[test]
fn no_intact_record_is_lost_under_any_two_faults() {
    run_seeds(20, &REGRESSIONS, run);
}
