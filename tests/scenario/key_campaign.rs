//! An owner rotates, revokes, removes, accepts, imports and carries on, in an order that is drawn
//! from a seed. The power fails during those steps, and old images of the cards come back.
//!
//! A board that was never revoked is never out. A revoked one gets no key that was made with
//! knowledge of that, and is out once it has met its ring. In every fourth seed, one board behaves
//! like a release without refusals.
//!
//! `ROUNDEL_SEEDS` sets the number of seeds and `ROUNDEL_FIRST_SEED` the first. `ROUNDEL_LONG=1`
//! runs 10,000.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::time::Duration;

use roundel_base::activity::Activity;
use roundel_base::call::Call;
use roundel_base::pair::META_LOCKED_OUT;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_proto::keyring::StoredKeyring;
use roundel_security::key::{ClusterKey, Kid};

use crate::SECOND;
use crate::driver::{MemoryStore, World};
use crate::exclusion::discover;
use crate::key::current_kid;

const STEPS: usize = 16;
const SEEDS: u64 = 20;
const SEEDS_LONG: u64 = 10_000;
/// The board that the owner may revoke.
const STOLEN: usize = 0;

struct Home {
    world: World,
    rng: Rng,
    key_files: Vec<Option<ClusterKey>>,
    images: Vec<(MemoryStore, Option<ClusterKey>)>,
    was_revoked: bool,
    /// Whether the first board with each key knew of the revocation.
    is_later: BTreeMap<Kid, bool>,
    /// Every key that the stolen board has had.
    stolen_keys: BTreeSet<Kid>,
}

impl Home {
    fn new(seed: u64) -> Self {
        let count = 2 + seed as usize % 2;
        let lines = include_str!("../sim/identity.txt").lines().cycle();
        let lines = lines.skip(seed as usize % 47).take(count);
        let mut world = World::with_keys(&Vec::from_iter(lines.map(|it| hex::decode(it).unwrap())));
        let mut rng = seeded([10; 32], seed);
        for node in &mut world.nodes {
            node.incarnation = rng.random_range(0..1 << 32);
            node.store_delay = Duration::from_millis(rng.random_range(1..30));
        }
        world.nodes[rng.random_range(0..count)].is_on_trial = seed / 2 % 4 == 3;
        world.start_all();
        world.converge(&Vec::from_iter(0..count), SECOND * 30);
        world.run_for(SECOND);
        let key_file = world.key.clone().filter(|_| rng.random());
        Home {
            images: Vec::from_iter(
                world
                    .nodes
                    .iter()
                    .map(|it| (it.storage.clone(), key_file.clone())),
            ),
            key_files: vec![key_file; count],
            is_later: [(current_kid(&world, 0), false)].into(),
            stolen_keys: [current_kid(&world, 0)].into(),
            was_revoked: false,
            world,
            rng,
        }
    }

    fn stored(&self, at: usize) -> &StoredKeyring {
        self.world.nodes[at].storage.keyring.as_ref().unwrap()
    }

    fn knows_revocation(&self, at: usize) -> bool {
        self.stored(at)
            .revoked
            .contains(&self.world.nodes[STOLEN].id)
    }

    fn restart(&mut self, at: usize) {
        if self.world.is_running(at) {
            self.world.kill(at);
        }
        self.world.key.clone_from(&self.key_files[at]);
        self.world.start(at);
    }

    /// Sends a call without waiting for it, so that a power cut can follow at any point.
    fn send(&mut self, at: usize, call: Call) -> String {
        let text = format!("{call:?}");
        self.world.call(at, call);
        text
    }

    fn import(&mut self, at: usize, key: ClusterKey) {
        self.world.kill(at);
        if self.stored(at).keyring.current != key {
            self.world.nodes[at].storage.keyring =
                Some(self.stored(at).clone().imported(key.clone()));
        }
        // The owner decides who gets a key in a file.
        self.is_later.insert(key.kid(), false);
        self.key_files[at] = Some(key);
        self.restart(at);
    }

    fn act(&mut self, at: usize, other: usize) -> String {
        let id = self.world.nodes[other].id;
        let done = match self.rng.random_range(0..16) {
            0..2 => return self.send(at, Call::Rotate { without: None }),
            2 => return self.send(at, Call::RotateNow),
            3..5 if at != STOLEN => {
                self.was_revoked = true;
                let without = Some(self.world.nodes[STOLEN].id);
                return self.send(at, Call::Rotate { without });
            }
            3..7 => return self.send(at, Call::Forget { id }),
            7 => return self.send(at, Call::Accept { id }),
            8 => return self.send(at, Call::CarryOn),
            9 => {
                let new = ClusterKey::new(0, self.rng.random());
                let is_copied = at != STOLEN && self.knows_revocation(other);
                let exported = self.stored(other).keyring.current.clone();
                self.import(at, if is_copied { exported } else { new });
                "import"
            }
            10 => {
                self.images[at] = (
                    self.world.nodes[at].storage.clone(),
                    self.key_files[at].clone(),
                );
                "take an image"
            }
            11 => {
                self.world.kill(at);
                let storage = &mut self.world.nodes[at].storage;
                (*storage, self.key_files[at]) = self.images[at].clone();
                storage
                    .metas
                    .entry(META_LOCKED_OUT)
                    .or_insert(vec![1].into());
                self.restart(at);
                "write the image, with an old lock"
            }
            12 => {
                self.world.kill(at);
                "switch off"
            }
            13 => {
                let others = Vec::from_iter((0..self.images.len()).filter(|it| *it != at));
                self.world.partition(&[&[at], &others]);
                "unplug"
            }
            _ => {
                self.world.heal();
                self.world.announce(at);
                "plug in all"
            }
        };
        done.into()
    }

    fn step(&mut self) {
        let count = self.images.len();
        let at = self.rng.random_range(0..count);
        let other = (at + self.rng.random_range(1..count)) % count;
        if !self.world.is_running(at) {
            self.restart(at);
        }
        let done = self.act(at, other);
        self.check();
        self.pause(&[3, 20, 2_000]);
        let cut = Vec::from_iter((0..count).filter(|_| self.rng.random_ratio(1, 5)));
        cut.iter().for_each(|at| self.restart(*at));
        self.pause(&[10, 3_000, 40_000]);
        println!(
            "{at}: {done} ({other}); power cut {cut:?}\n  {}",
            self.describe()
        );
    }

    fn pause(&mut self, most_ms: &[u64; 3]) {
        let most_ms = most_ms[self.rng.random_range(0..3)];
        self.world.run_for(Duration::from_micros(
            self.rng.random_range(0..most_ms * 1_000),
        ));
        self.check();
    }

    fn describe(&self) -> String {
        let board = |at: usize| {
            let keys = self.stored(at).keyring.keys();
            let keys = Vec::from_iter(
                keys.map(|it| format!("{}/{:.3}", it.epoch(), it.kid().to_string())),
            );
            let activity = self
                .world
                .is_running(at)
                .then(|| self.world.board(at).activity());
            format!(
                "{} {} {activity:?} | ",
                keys.join(" "),
                self.knows_revocation(at)
            )
        };
        format!(
            "{:?} {}",
            self.world.now,
            String::from_iter((0..self.images.len()).map(board))
        )
    }

    fn check(&mut self) {
        for at in 0..self.images.len() {
            let is_out =
                self.world.is_running(at) && self.world.board(at).activity() == Activity::Out;
            assert!(!is_out || (at == STOLEN && self.was_revoked), "{at} is out");
            let knows = self.knows_revocation(at);
            for kid in Vec::from_iter(self.stored(at).keyring.keys().map(ClusterKey::kid)) {
                let is_later = *self.is_later.entry(kid).or_insert(knows);
                assert!(
                    at != STOLEN || !is_later,
                    "the revoked board has a later key"
                );
                self.stolen_keys.extend((at == STOLEN).then_some(kid));
            }
        }
    }

    fn finish(&mut self) {
        self.world.heal();
        for at in Vec::from_iter((0..self.images.len()).filter(|at| !self.world.is_running(*at))) {
            self.restart(at);
        }
        discover(&mut self.world);
        println!("  {}", self.describe());
        self.check();
        let members = self.world.overview(STOLEN).members;
        for at in Vec::from_iter((1..self.images.len()).filter(|at| self.knows_revocation(*at))) {
            let (nodes, kid) = (&self.world.nodes, current_kid(&self.world, at));
            let is_owners = self.key_files.iter().flatten().any(|key| key.kid() == kid);
            assert!(
                is_owners || !self.stolen_keys.contains(&kid),
                "{at} uses a stolen key"
            );
            let is_believed = members.len() <= 1 || members.iter().any(|it| it.id == nodes[at].id);
            if is_believed {
                assert_eq!(self.world.board(STOLEN).activity(), Activity::Out);
                assert!(self.world.put(STOLEN, "key", "value").is_err());
            }
        }
    }
}

fn run(seed: u64) {
    println!("seed {seed}");
    let mut home = Home::new(seed);
    (0..STEPS).for_each(|_| home.step());
    home.finish();
}

#[test]
fn old_card_takes_the_key_of_a_quarantined_board_that_knows_of_a_revocation() {
    [2_383, 2_503, 5_715].into_iter().for_each(run);
}

#[test]
fn only_a_revoked_board_is_out_and_it_gets_no_later_key() {
    let number = |name| std::env::var(name).ok()?.parse().ok();
    let count = std::env::var_os("ROUNDEL_LONG").map_or(SEEDS, |_| SEEDS_LONG);
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds = first..first + number("ROUNDEL_SEEDS").unwrap_or(count);
    let failed = Vec::from_iter(seeds.filter(|seed| catch_unwind(|| run(*seed)).is_err()));
    assert!(
        failed.is_empty(),
        "replay with ROUNDEL_SEEDS=1 ROUNDEL_FIRST_SEED=N: {failed:?}"
    );
}
