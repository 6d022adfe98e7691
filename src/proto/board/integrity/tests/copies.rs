//! Disks are cloned, put on a shelf and brought back in an order drawn from a seed, while boards go
//! off and the owner accepts every report. One disk of three may be small.
//!
//! - A file that is intact on some disk stays so, and is served once each disk has been back.
//! - If only one board changes its disks, no removed file returns without a report.
//! - In the end all boards are in sync, and no file is called damaged.

use std::collections::BTreeSet;

use super::*;
use roundel_base::rng::{Rng, RngExt, seeded};

/// Seeds that have found a fault.
const REGRESSIONS: [u64; 2] = [2_245, 6_661];

struct Run {
    world: World,
    rng: Rng,
    /// The only board that changes its disks, unless all do.
    victim: Option<usize>,
    shelf: Vec<(usize, MemoryStore)>,
    owed: BTreeSet<u8>,
    /// The files whose removal has reached all boards.
    removed: BTreeSet<u8>,
    has_doubt: bool,
    next: u8,
}

fn is_intact(disk: &MemoryStore, file: u8) -> bool {
    let has = |key: Key| {
        [&disk.items, &disk.aside, &disk.kept]
            .iter()
            .any(|it| it.contains_key(&key))
    };
    has(file_key(file)) && has(block_key(file))
}

impl Run {
    fn boards(&self) -> std::ops::Range<usize> {
        0..self.world.nodes.len()
    }

    fn is_intact(&self, file: u8) -> bool {
        let attached = self.world.nodes.iter().map(|it| &it.storage);
        attached
            .chain(self.shelf.iter().map(|it| &it.1))
            .any(|it| is_intact(it, file))
    }

    fn wait(&mut self, seconds: u32) {
        self.world.run_for(SECOND * seconds);
        for file in &self.owed {
            assert!(self.is_intact(*file), "file {file} was destroyed");
        }
        for at in self.boards().filter(|it| self.world.is_running(*it)) {
            let ledger = &self.world.board(at).integrity.ledger;
            self.has_doubt |= ledger.has_lost || ledger.restored_count > 0;
        }
    }

    fn work(&mut self, at: usize) {
        self.next += 1;
        if put_file(&mut self.world, at, self.next).is_ok() {
            println!("  {at} has put {}", self.next);
            self.owed.insert(self.next);
        }
        let file = self.rng.random_range(0..self.next);
        if self.rng.random_bool(0.4) && self.owed.remove(&file) {
            let _ = write(&mut self.world, at, file_key(file), None);
            self.wait(1);
            let mut records = self
                .world
                .nodes
                .iter()
                .map(|it| it.storage.items.get(&file_key(file)));
            if records.all(|it| it.is_some_and(|it| it.value.is_none())) {
                println!("  {at} has removed {file}");
                self.removed.insert(file);
            }
        }
    }

    fn bring_back(&mut self, place: usize) {
        let (board, disk) = self.shelf[place].clone();
        let (boot, is_card) = (disk.boot, self.rng.random_bool(0.5));
        println!(
            "{:?}: {board} gets disk {place}, with its card: {is_card}",
            self.world.now
        );
        self.shelf[place].1 = swap_disk(&mut self.world, board, disk);
        if is_card {
            self.world.nodes[board].storage.boot = boot;
        }
        self.world.start(board);
    }

    fn clone_disk(&mut self, at: usize) {
        let board = self.victim.unwrap_or(at);
        self.shelf
            .push((board, self.world.nodes[board].storage.clone()));
        // Snapshots of running boards hide the last writes if all boards go back to them at once.
        if self.world.is_running(board) && (self.victim.is_none() || self.rng.random_bool(0.5)) {
            self.world.kill(board);
            self.world.start(board);
        }
    }

    fn inject(&mut self) {
        let (at, kind) = (
            self.rng.random_range(self.boards()),
            self.rng.random_range(0..9),
        );
        println!("{:?}: event {kind} on {at}", self.world.now);
        match (kind, self.world.is_running(at)) {
            (0, _) if self.shelf.len() < 3 => self.clone_disk(at),
            (1..=3, _) => {
                let place = self.rng.random_range(0..self.shelf.len());
                self.bring_back(place);
            }
            (_, false) => self.world.start(at),
            (4 | 5, _) => self.world.kill(at),
            (6, _) => {
                self.world.kill(at);
                self.world.start(at);
            }
            _ => {
                self.wait(0);
                survey(&mut self.world, at, Action::Accept);
            }
        }
    }

    /// Starts all boards, and waits until they are in sync.
    fn settle(&mut self) {
        let mut risks = Vec::new();
        for _ in 0..40 {
            for at in self.boards() {
                match self.world.is_running(at) {
                    true => self.world.announce(at),
                    false => self.world.start(at),
                }
            }
            self.wait(5);
            risks = Vec::from_iter(self.boards().map(|at| self.world.overview(at).health.risk));
            if risks.iter().all(Option::is_none) {
                return;
            }
        }
        panic!("the ring does not recover: {risks:?}");
    }

    fn check_result(&mut self) {
        self.settle();
        for place in 0..self.shelf.len() {
            self.bring_back(place);
            self.settle();
        }
        self.wait(3);
        for file in self.owed.clone() {
            let found = [file_key(file), block_key(file)].map(|it| read(&mut self.world, 0, it));
            assert!(
                found.iter().all(Result::is_ok),
                "file {file} is intact, but {found:?}"
            );
        }
        for file in self.removed.clone() {
            let is_back = read(&mut self.world, 0, file_key(file)).is_ok();
            assert!(
                !is_back || self.has_doubt || self.victim.is_none(),
                "file {file} is back in silence"
            );
        }
        for listed in survey(&mut self.world, 0, Action::List)
            .into_iter()
            .flat_map(|it| it.files)
        {
            assert!(
                self.owed
                    .iter()
                    .all(|it| listed.name != format!("album/{it}")),
                "{listed:?}"
            );
        }
    }
}

fn run(seed: u64) {
    let (mut rng, boards) = (seeded([9; 32], seed), 2 + seed as usize % 2);
    let mut run = Run {
        world: formed_with(boards, rng.random_range(0..40)),
        victim: (seed % 5 < 3).then(|| rng.random_range(0..boards)),
        rng,
        shelf: Vec::new(),
        owed: BTreeSet::new(),
        removed: BTreeSet::new(),
        has_doubt: false,
        next: 0,
    };
    if seed % 6 == 1 {
        run.world.nodes[2].blocks_max = 2;
    }
    (0..3).for_each(|_| run.work(0));
    run.wait(6);
    run.clone_disk(0);
    for _ in 0..8 {
        let seconds = [1, 1, 8, 8, 8, 50][run.rng.random_range(0..6)];
        run.wait(seconds);
        let at = run.rng.random_range(run.boards());
        if run.world.is_running(at) {
            run.work(at);
        }
        run.inject();
    }
    run.check_result();
}

#[test]
fn no_file_is_lost_when_old_disks_come_back() {
    run_seeds(6, &REGRESSIONS, run);
}

#[test]
fn counts_that_one_board_of_two_took_alone_survive_a_start_from_its_older_clone() {
    let mut world = formed_with(2, 0);
    let count = |world: &mut World, by| {
        world.run_for(SECOND * 60);
        let (key, mutation) = (
            Key::new("litres").unwrap(),
            roundel_base::merge::Mutation::Count(by),
        );
        match world.request(
            0,
            Call::Mutate {
                key,
                mutation,
                consistency: Consistency::Quorum,
            },
        ) {
            Ok(Reply::Mutated { value, .. }) => value.unwrap().bytes().to_vec(),
            other => panic!("{other:?}"),
        }
    };
    count(&mut world, 1);
    let clone = world.nodes[0].storage.clone();
    world.kill(1);
    count(&mut world, 20);
    let original = swap_disk(&mut world, 0, clone);
    (0..2).for_each(|it| world.start(it));
    world.run_for(SECOND * 600);
    assert_eq!(count(&mut world, 300), b"301");
    swap_disk(&mut world, 0, original);
    world.start(0);
    assert_eq!(count(&mut world, 4_000), b"4321");
}
