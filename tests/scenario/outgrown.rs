//! A ring with one more board, or one larger disk, is never worse than the same ring without it.
//!
//! The campaign adds, enlarges, fills, kills and retires boards with room for 1 to 500 blocks, and
//! compares the disks with the rule after each step:
//!
//! - An upload succeeds if any online board has room, so no smaller ring would take more.
//! - A block has three replicas, or one on every board with room, so none would keep more.
//! - A new or larger disk costs no block a replica, and no other board room.
//! - A board drops a block only while three others have it.
//!
//! `ROUNDEL_SEEDS` and `ROUNDEL_FIRST_SEED` work as in `joining_campaign`.

use std::collections::{BTreeMap, BTreeSet};

use roundel_base::call::{Call, LeaveMode};
use roundel_base::item::Key;
use roundel_base::object::key::is_block;
use roundel_base::rng::{Rng, RngExt};
use roundel_security::key::ClusterKey;

use crate::SECOND;
use crate::driver::{SMALL_BLOCK_BYTES, World};
use crate::file::{get, list, put, run};
use crate::joining_campaign::{run_seeds, seeded_world_of};

const BOARDS_MAX: usize = 6;
const STEPS: usize = 10;
/// Seeds that have found a fault.
const SAVED_SEEDS: [u64; 1] = [4567];

pub struct Shelf {
    pub world: World,
    rng: Rng,
    members: Vec<usize>,
    /// The number of boards that have ever started.
    started: usize,
    /// The ids of the acknowledged files, each of which has one block.
    files: Vec<u64>,
    uploads: u64,
}

impl Shelf {
    /// Forms a ring of boards with room for this many blocks.
    pub fn new(seed: u64, sizes: &[usize]) -> Self {
        let (mut world, rng) = seeded_world_of(seed, BOARDS_MAX + STEPS);
        world.key = Some(ClusterKey::new(0, [7; 32]));
        let mut shelf = Shelf {
            world,
            rng,
            members: Vec::new(),
            started: 0,
            files: Vec::new(),
            uploads: 0,
        };
        sizes.iter().for_each(|size| shelf.plug_in(*size));
        shelf
    }

    pub fn plug_in(&mut self, size: usize) {
        let (board, world) = (self.started, &mut self.world);
        (world.nodes[board].blocks_max, self.started) = (size, board + 1);
        world.nodes[board].reaches_router = Some(true);
        self.members.push(board);
        self.start(board);
    }

    fn start(&mut self, board: usize) {
        self.world.start(board);
        self.world.run_for(SECOND / 2);
        self.world.announce(board);
        self.world.converge(&self.members, SECOND * 60);
    }

    fn online(&self) -> Vec<usize> {
        let members = self.members.iter().copied();
        members.filter(|it| self.world.is_running(*it)).collect()
    }

    fn room(&self, board: usize) -> usize {
        let node = &self.world.nodes[board];
        node.blocks_max - node.block_count()
    }

    fn pick(&mut self, boards: &[usize]) -> usize {
        boards[self.rng.random_range(0..boards.len())]
    }

    /// Returns the members that have each block.
    pub fn holders(&self) -> BTreeMap<Key, BTreeSet<usize>> {
        let mut holders: BTreeMap<_, BTreeSet<_>> = BTreeMap::new();
        for board in &self.members {
            let keys = self.world.nodes[*board].storage.items.keys();
            for block in keys.filter(|it| is_block(it)) {
                holders.entry(block.clone()).or_default().insert(*board);
            }
        }
        holders
    }

    /// Uploads until `count` files are stored or no online board has room.
    pub fn fill(&mut self, count: usize) {
        for _ in 0..count {
            let online = self.online();
            if online.iter().all(|it| self.room(*it) == 0) {
                return;
            }
            let (at, id) = (self.pick(&online), self.uploads);
            self.uploads += 1;
            match put(
                &mut self.world,
                at,
                &id.to_string(),
                (id, SMALL_BLOCK_BYTES),
            ) {
                Ok(()) => self.files.push(id),
                // A repair may have taken the last room.
                Err(_) if online.iter().all(|it| self.room(*it) == 0) => {}
                Err(error) => panic!("{error}; {}", self.describe()),
            }
        }
    }

    fn describe(&self) -> String {
        let board = |it: &usize| (*it, self.world.nodes[*it].block_count(), self.room(*it));
        let boards = Vec::from_iter(self.members.iter().map(board));
        format!("(board, blocks, room): {boards:?}")
    }

    /// Returns a block that has too few replicas or too many.
    fn misplaced(&self) -> Option<(Key, BTreeSet<usize>)> {
        let with_room = Vec::from_iter(self.members.iter().filter(|it| self.room(**it) > 0));
        self.holders().into_iter().find(|(_, holders)| {
            let is_everywhere = with_room.iter().all(|it| holders.contains(it));
            holders.len() > 3 || (holders.len() < 3 && !is_everywhere)
        })
    }

    /// Waits until every block is where it belongs.
    pub fn settle(&mut self) {
        let deadline = self.world.now + SECOND * 120;
        loop {
            let before = self.holders();
            self.world.run_for(SECOND * 3);
            let misplaced = self.misplaced();
            if misplaced.is_none() && before == self.holders() {
                return;
            }
            let state = self.describe();
            assert!(self.world.now < deadline, "{misplaced:?}; {state}");
        }
    }

    /// Checks that a change which brings room takes nothing away.
    fn gain(&mut self, change: impl FnOnce(&mut Self)) {
        let (before, members) = (self.holders(), self.members.clone());
        let rooms = Vec::from_iter(members.iter().map(|it| self.room(*it)));
        change(self);
        self.settle();
        let after = self.holders();
        assert!(before.iter().all(|it| after[it.0].len() >= it.1.len()));
        for (board, room) in members.into_iter().zip(rooms) {
            assert!(self.room(board) >= room.min(1), "{}", self.describe());
        }
    }

    fn outage(&mut self) {
        let dead = self.pick(&self.members.clone());
        self.world.kill(dead);
        // One board of two takes over after 15 seconds.
        let wait_s = if self.members.len() == 2 { 20 } else { 4 };
        self.world.run_for(SECOND * wait_s);
        let is_dispensable = self.holders().values().all(|it| *it != [dead].into());
        let at = self.pick(&self.online());
        if is_dispensable {
            let listed = list(&mut self.world, at, ("", ""), 1_000).unwrap();
            assert_eq!(listed.len(), self.files.len());
        }
        let count = self.rng.random_range(1..8);
        self.fill(count);
        if is_dispensable && self.rng.random_bool(0.4) {
            let id = self.world.nodes[dead].id;
            self.world.request(at, Call::Forget { id }).unwrap();
            self.members.retain(|it| *it != dead);
            self.world.converge(&self.members, SECOND * 60);
        } else {
            self.start(dead);
        }
    }

    fn retire(&mut self) {
        let (board, before) = (self.pick(&self.members.clone()), self.holders());
        let (others, leave) = (self.members.len() - 1, Call::Leave(LeaveMode::Orderly));
        let has_room = |it: &&usize| **it != board && self.room(**it) > before.len();
        let must_succeed = self.members.iter().filter(has_room).count() >= others.min(2);
        match self.world.request_within(board, leave, SECOND * 120) {
            Ok(_) => {
                self.world.kill(board);
                self.members.retain(|it| *it != board);
                let after = self.holders();
                for (block, holders) in before {
                    assert!(after[&block].len() >= holders.len().min(others).min(2));
                }
            }
            Err(error) => assert!(!must_succeed, "{error}; {}", self.describe()),
        }
        self.world.converge(&self.members, SECOND * 60);
    }

    fn size(&mut self) -> usize {
        let max = self.pick(&[4, 12, 40, 500]);
        self.rng.random_range(1..=max)
    }

    fn step(&mut self) {
        let (size, board) = (self.size(), self.pick(&self.members.clone()));
        let kind = self.rng.random_range(0..8);
        println!("step {kind}, {size}, {board}; {}", self.describe());
        if self.rng.random_bool(0.05) {
            // After an idle time, a board needs another one to accept its next timestamp.
            self.world.run_for(SECOND * 330);
        }
        match kind {
            0 | 1 if self.members.len() < BOARDS_MAX => self.gain(|it| it.plug_in(size)),
            2 => self.gain(|it| {
                let blocks_max = &mut it.world.nodes[board].blocks_max;
                *blocks_max = (*blocks_max + size).min(500);
            }),
            3 | 4 if self.members.len() > 1 => self.outage(),
            5 if self.members.len() > 1 => self.retire(),
            _ => self.fill(size.min(20)),
        }
        self.settle();
        // The block of a refused upload is freed on every board. The last check reads all files.
        let (holders, drops) = (self.holders(), self.world.block_drops.iter());
        assert!(holders.len() >= self.files.len());
        let mut drops = drops.filter(|it| holders.contains_key(&it.0));
        assert_eq!(drops.find(|it| it.1 < 3), None, "a drop with few replicas");
        self.check_figures();
    }

    /// Compares the ring's figures with the disks. Returns the reported room, in blocks.
    pub fn check_figures(&mut self) -> [usize; 2] {
        let at = self.pick(&self.members.clone());
        let files = run(&mut self.world, at, async |it| it.replicas().await).unwrap();
        let blocks = |bytes: u64| (bytes as f64 / SMALL_BLOCK_BYTES as f64).round() as usize;
        let holders = self.holders();
        let full = self.members.iter().filter(|it| self.room(**it) == 0);
        let mut full = Vec::from_iter(full.map(|it| self.world.nodes[*it].blocks_max));
        full.sort_unstable();
        // The figures do not show which blocks the full boards have in common.
        let unknown = match self.members.len() {
            ..=3 => 2 * full.iter().rev().nth(1).copied().unwrap_or(0),
            _ => 2 + full.iter().rev().take(2).sum::<usize>(),
        };
        // The records of the files take some room too.
        let tolerance = 1 + holders.len() / 50 + unknown;
        let counted = |count| holders.values().filter(|it| it.len() == count).count();
        let classes = (1..).map(counted).zip(files.bytes_by_replicas.clone());
        for (real, shown) in classes.chain([(holders.len(), files.usage.bytes)]) {
            assert!(
                real.abs_diff(blocks(shown)) <= tolerance,
                "{real}: {files:?}"
            );
        }
        let has_room = self.members.iter().any(|it| self.room(*it) > 0);
        assert_eq!(files.usage.writable_bytes > 0, has_room, "{files:?}");
        [files.usage.room_bytes, files.usage.writable_bytes].map(blocks)
    }
}

#[test]
fn no_board_and_no_larger_disk_makes_a_ring_worse() {
    run_seeds(&SAVED_SEEDS, |seed| {
        let mut shelf = Shelf::new(seed, &[]);
        for _ in 0..=seed % 3 {
            let size = shelf.size();
            shelf.plug_in(size);
        }
        shelf.fill(6);
        shelf.settle();
        (0..STEPS).for_each(|_| shelf.step());
        let at = shelf.members[0];
        for id in shelf.files.clone() {
            assert_eq!(get(&mut shelf.world, at, &id.to_string()), Ok(id));
        }
    });
}

#[test]
fn unequal_disks_hold_three_quarters_of_what_two_replicas_allow_and_say_so() {
    let rings: [(&[usize], &[usize]); 3] = [
        (&[30, 60, 60], &[]),
        (&[30, 30, 120, 120], &[]),
        (&[30, 30], &[120, 120]),
    ];
    for (first, later) in rings {
        let mut shelf = Shelf::new(1, first);
        shelf.fill(30);
        later.iter().for_each(|size| shelf.plug_in(*size));
        shelf.settle();
        let [room, _] = shelf.check_figures();
        shelf.fill(1_000);
        shelf.settle();
        let twice = shelf.holders().values().filter(|it| it.len() >= 2).count();
        let possible = first.iter().chain(later).sum::<usize>() / 2;
        assert!(twice * 4 >= possible * 3, "{twice} of {possible}");
        assert!((30 + room).abs_diff(twice) <= twice / 20, "{room}, {twice}");
    }
}
