//! Boards start, reboot, are cloned, split and confirmed in an order that is drawn from a seed.
//!
//! No board may ever hold a confirmed ring's key that the owner has not seen or accepted. Once the
//! network is whole, the unconfirmed boards must be one ring, and no acknowledged write is lost.
//! Clients also change a few files and keys, and each change may take only what its own ring has.
//! A board with an outdated store first waits the grace time for a former ring with another key.
//!
//! `ROUNDEL_SEEDS` sets the number of seeds and `ROUNDEL_FIRST_SEED` the first. `ROUNDEL_LONG=1`
//! runs 10,000.

use std::collections::{BTreeMap, BTreeSet};
use std::panic::catch_unwind;
use std::time::Duration;

use roundel_base::call::{Call, Consistency, Event};
use roundel_base::health::{Membership, Problem, Release};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_security::key::Kid;

use crate::SECOND;
use crate::contents::{Change, attempt, read_files, read_keys};
use crate::driver::World;
use crate::joining::waiting;
use crate::key::current_kid;

const BOARDS: usize = 5;
const STEPS: usize = 24;
const SEEDS: u64 = 20;
const SEEDS_LONG: u64 = 10_000;
/// Seeds that have found a fault.
const SAVED_SEEDS: [u64; 13] = [
    89, 201, 1_025, 1_170, 1_680, 2_807, 3_242, 3_399, 9_379, 40, 875, 921, 1_056,
];
/// The searches of discovery within which the boards must have found their rings.
const SEARCHES_MAX: usize = 6;

struct Home {
    world: World,
    rng: Rng,
    /// The boards that have a card, with the identities that the card has had.
    cards: BTreeMap<usize, BTreeSet<Id>>,
    /// The boards that the owner has seen at a confirmation, or has accepted.
    approved: BTreeSet<Id>,
    acknowledged: Vec<String>,
    /// The acknowledged puts that no change in their ring has followed, with their contents.
    contents: Vec<(Change, u64, BTreeSet<ClusterId>)>,
    /// The last ring of each card, and the number of events that show it.
    last_rings: (BTreeMap<usize, ClusterId>, usize),
}

/// Returns boards without a key file, whose identities and random choices follow from the seed.
pub fn seeded_world(seed: u64) -> (World, Rng) {
    seeded_world_of(seed, BOARDS)
}

/// The same, with this many boards.
pub fn seeded_world_of(seed: u64, boards: usize) -> (World, Rng) {
    let lines = include_str!("../sim/identity.txt").lines().cycle();
    let lines = lines.skip(seed as usize % 48).take(boards + STEPS);
    let mut keys = Vec::from_iter(lines.map(|it| hex::decode(it).unwrap().to_vec()));
    let spare_identities = keys.split_off(boards);
    let mut world = World::with_keys(&keys);
    (world.key, world.spare_identities) = (None, spare_identities);
    let mut rng = seeded([9; 32], seed);
    for node in &mut world.nodes {
        // This seeds the board's keys and ring ids.
        node.incarnation = rng.random_range(0..1 << 32);
        node.store_delay = Duration::from_millis(rng.random_range(1..30));
    }
    (world, rng)
}

impl Home {
    fn new(seed: u64) -> Self {
        let (world, rng) = seeded_world(seed);
        Home {
            world,
            rng,
            cards: BTreeMap::new(),
            approved: BTreeSet::new(),
            acknowledged: Vec::new(),
            contents: Vec::new(),
            last_rings: Default::default(),
        }
    }

    fn step(&mut self, number: usize) {
        let (at, other) = (
            self.rng.random_range(0..BOARDS),
            self.rng.random_range(0..BOARDS),
        );
        let world = &mut self.world;
        let done = match self.rng.random_range(0..20) {
            0..10 if !self.cards.contains_key(&at) && self.cards.contains_key(&other) => {
                world.clone_card(other, at);
                let ring = self.last_rings.0.get(&other).copied();
                self.last_rings.0.extend(ring.map(|it| (at, it)));
                self.cards.insert(at, self.cards[&other].clone());
                format!("clone {other} to")
            }
            _ if !world.is_running(at) => {
                world.start(at);
                self.cards.entry(at).or_default();
                "start".into()
            }
            0..3 => {
                world.kill(at);
                world.start(at);
                "reboot".into()
            }
            3..5 => {
                world.kill(at);
                "switch off".into()
            }
            5..8 => {
                let (one, two): (Vec<_>, Vec<_>) = (0..BOARDS).partition(|_| self.rng.random());
                world.heal();
                world.partition(&[&one, &two]);
                format!("split {one:?} from {two:?}; not")
            }
            8..10 => {
                world.heal();
                world.announce(at);
                "heal, and announce".into()
            }
            10 => format!("confirm ({})", self.confirm(at)),
            13.. => self.change(at, number as u64 + 1),
            _ => {
                let key = format!("key{number}");
                let put = Call::Put {
                    key: Key::new(&key).unwrap(),
                    value: Value::Json("1".into()),
                    consistency: Consistency::Quorum,
                    ttl_s: None,
                };
                let is_done = succeeds(world, at, put);
                self.acknowledged.extend(is_done.then(|| key.clone()));
                format!("put {key} ({is_done})")
            }
        };
        println!("{:?}: {done} {at}", self.world.now);
        let most = [10, 500, 6_000][self.rng.random_range(0..3)];
        let pause = Duration::from_millis(self.rng.random_range(0..most));
        self.run_for(pause);
    }

    fn change(&mut self, at: usize, id: u64) -> String {
        let (change, before) = (Change::draw(&mut self.rng), self.ring_of(at));
        let is_done = change.apply(&mut self.world, at, id);
        // The board may change its ring meanwhile, and a change that fails may take effect.
        let rings = BTreeSet::from_iter(before.into_iter().chain(self.ring_of(at)));
        self.contents
            .retain(|(put, _, known)| !change.takes(*put) || known.is_disjoint(&rings));
        if is_done && matches!(change, Change::PutFile(..) | Change::PutKey(_)) {
            self.contents.push((change, id, rings));
        }
        format!("{change:?} {id} ({is_done})")
    }

    /// Returns a card's last ring. A ring knows what the former rings of its boards have known.
    fn ring_of(&mut self, at: usize) -> Option<ClusterId> {
        let (rings, seen) = &mut self.last_rings;
        for (board, event) in &self.world.events[*seen..] {
            let ring = match event {
                Event::Founded(ring) | Event::Joined(ring) => ring,
                Event::Merged { survivor, .. } => survivor,
                _ => continue,
            };
            let former = rings.insert(*board, *ring);
            for (_, _, known) in &mut self.contents {
                known.extend(former.filter(|it| known.contains(it)).map(|_| *ring));
            }
        }
        *seen = self.world.events.len();
        rings.get(&at).copied()
    }

    /// Returns a put that a board of the one ring lacks.
    fn lost_content(&mut self, at: usize) -> Option<String> {
        let Some(files) = read_files(&mut self.world, at) else {
            return Some(format!("the files cannot be read at {at}"));
        };
        let keys = read_keys(&mut self.world, at);
        let lost = self.contents.iter().find(|(put, id, _)| match put {
            Change::PutKey(key) => !keys.contains(key),
            _ => !files.values().flat_map(|it| it.values()).any(|it| it == id),
        });
        lost.map(|it| format!("{it:?} is lost at {at}: {files:?}"))
    }

    fn confirm(&mut self, at: usize) -> bool {
        let shown = self.world.overview(at).members;
        let was_confirmed = self.is_confirmed(at);
        let is_done = succeeds(&mut self.world, at, Call::Confirm { seen: None });
        if is_done && !was_confirmed {
            let present = shown.iter().filter(|it| it.alive);
            self.approved.extend(present.map(|it| it.id));
            self.approved.insert(self.world.nodes[at].id);
        }
        is_done
    }

    fn is_confirmed(&self, at: usize) -> bool {
        self.world.board(at).keys().is_confirmed()
    }

    /// Runs, and then checks who holds a confirmed ring's key.
    fn run_for(&mut self, time: Duration) {
        for (at, ids) in &mut self.cards {
            ids.insert(self.world.nodes[*at].id);
        }
        self.world.run_for(time);
        self.ring_of(0);
        let stored = |at: &usize| self.world.nodes[*at].storage.keyring.as_ref();
        let confirmed = self
            .cards
            .keys()
            .filter_map(stored)
            .filter(|it| it.confirmed);
        let secret = Vec::from_iter(confirmed.map(|it| it.keyring.current.kid()));
        for (at, ids) in &self.cards {
            let mut keys = stored(at).into_iter().flat_map(|it| it.keyring.keys());
            let has_secret = keys.any(|it| secret.contains(&it.kid()));
            let is_approved = !ids.is_disjoint(&self.approved)
                || self.approved.contains(&self.world.nodes[*at].id);
            assert!(
                !has_secret || is_approved,
                "board {at} has a confirmed ring's key"
            );
        }
    }

    /// Returns the boards by their confirmed key. All unconfirmed boards count as one ring.
    fn rings(&self) -> BTreeMap<Option<Kid>, Vec<usize>> {
        let mut rings = BTreeMap::<_, Vec<usize>>::new();
        for &at in self.cards.keys() {
            let key = self.is_confirmed(at).then(|| current_kid(&self.world, at));
            rings.entry(key).or_default().push(at);
        }
        rings
    }

    /// Returns the boards that report waiting for their former ring, if that may have another key.
    fn outdated(&mut self) -> Vec<usize> {
        let boards = (self.rings().len() > 1).then(|| self.cards.keys().copied());
        let waits = |it: &_| {
            matches!(
                it,
                Problem::Membership(Membership::AwaitsRing(..) | Membership::AwaitsRingEmpty)
                    | Problem::Membership(Membership::Quarantined)
            )
        };
        let reports = |at: &usize| self.world.overview(*at).health.problems.iter().any(waits);
        boards.into_iter().flatten().filter(reports).collect()
    }

    /// Returns what is wrong with the rings on a whole network.
    fn fault(&mut self) -> Option<String> {
        let rings = self.rings();
        let ids = BTreeSet::from_iter(self.cards.keys().map(|at| self.world.nodes[*at].id));
        if ids.len() < self.cards.len() {
            return Some("two boards have one identity".into());
        }
        let outdated = self.outdated();
        for (key, mut boards) in rings.clone() {
            // A board that knows that a confirmation has removed it waits for that ring alone. One
            // that does not know it reports that it cannot upgrade its format for another ring.
            let is_removed = |world: &mut World, at: usize| {
                let (overview, id) = (world.overview(at), world.nodes[at].id);
                let is_listed = overview.members.iter().any(|it| it.id == id);
                let is_apart = |it: &_| matches!(it, Problem::Release(Release::CannotMerge(_)));
                let is_out = !is_listed || overview.health.problems.iter().any(is_apart);
                key.is_none() && rings.len() > 1 && overview.cluster.is_some() && is_out
            };
            boards.retain(|at| !outdated.contains(at) && !is_removed(&mut self.world, *at));
            let ids = BTreeSet::from_iter(boards.iter().map(|at| self.world.nodes[*at].id));
            for at in &boards {
                let members = self.world.overview(*at).members.into_iter();
                let online = BTreeSet::from_iter(members.filter(|it| it.alive).map(|it| it.id));
                if online != ids {
                    return Some(format!(
                        "{at} is not in one ring with {boards:?}: {rings:?}"
                    ));
                }
            }
        }
        let new = rings.get(&None).map_or(0, Vec::len);
        for at in rings.iter().filter(|it| it.0.is_some()).flat_map(|it| it.1) {
            if waiting(&mut self.world, *at).len() < new {
                return Some(format!("{at} does not list all waiting boards: {rings:?}"));
            }
        }
        // A ring that has lost boards to another may lack a quorum, but must keep its replicas.
        let is_kept = |world: &mut World, key: &str| match rings.len() {
            1 => rings
                .values()
                .flatten()
                .all(|at| world.get(*at, key).is_ok()),
            _ => world.replicas_of(key) > 0 || world.is_set_aside(key),
        };
        let lost = self
            .acknowledged
            .iter()
            .find(|key| !is_kept(&mut self.world, key));
        let lost = lost.map(|key| format!("{key} is lost: {rings:?}"));
        let mut boards = rings.values().flatten().filter(|_| rings.len() == 1);
        lost.or_else(|| boards.find_map(|at| self.lost_content(*at)))
    }

    /// Describes the boards, for a failed seed.
    fn describe(&mut self) -> String {
        let mut text = String::new();
        for (at, ids) in &self.cards {
            let it = self.world.overview(*at);
            let members = Vec::from_iter(
                it.members
                    .iter()
                    .map(|it| (it.id.short(), it.standing, it.alive)),
            );
            let (ring, problems) = (it.cluster.map(|it| it.id), it.health.problems);
            text += &format!(
                "{at}: {} of {ids:?} in {ring:?} with {members:?}\n  {problems:?}\n  {:?}\n",
                it.id.short(),
                it.counters
            );
        }
        text
    }

    fn settle(&mut self) {
        for search in 1.. {
            (0..BOARDS).for_each(|at| self.world.announce(at));
            self.run_for(SECOND * 20);
            match self.fault() {
                None => return,
                Some(fault) => assert!(search < SEARCHES_MAX, "{fault}\n{}", self.describe()),
            }
        }
    }

    /// Accepts all waiting boards in one step, if exactly one ring is confirmed.
    fn accept_all(&mut self) {
        let rings = Vec::from_iter(self.rings());
        let [(None, new), (Some(_), ring)] = &rings[..] else {
            return;
        };
        println!("{:?}: accept {new:?} at {}", self.world.now, ring[0]);
        for id in waiting(&mut self.world, ring[0]) {
            self.approved.insert(id);
            self.world.request(ring[0], Call::Accept { id }).unwrap();
        }
        self.settle();
        if self.rings().len() > 1 {
            // Boards of two formats meet only once the key from before the confirmation has ended.
            self.run_for(limit::REVOKED_KEY_TIME);
            self.settle();
        }
        assert_eq!(self.rings().len(), 1, "{}", self.describe());
    }
}

fn succeeds(world: &mut World, at: usize, call: Call) -> bool {
    attempt(world, at, call).is_some_and(|it| it.is_ok())
}

fn run(seed: u64) {
    let mut home = Home::new(seed);
    (0..STEPS).for_each(|number| home.step(number));
    home.world.heal();
    for at in Vec::from_iter(home.cards.keys().copied()) {
        if !home.world.is_running(at) {
            home.world.start(at);
        }
    }
    home.settle();
    // With the other seeds, the owner accepts those boards while they wait.
    if seed % 2 == 1 && !home.outdated().is_empty() {
        home.run_for(home.world.grace_time);
        home.settle();
        assert_eq!(home.outdated(), [0; 0], "{}", home.describe());
    }
    home.accept_all();
}

/// Runs the seeds that the environment selects.
pub fn run_seeds(saved: &[u64], run: fn(u64)) {
    let number = |name| std::env::var(name).ok()?.parse().ok();
    let count = std::env::var_os("ROUNDEL_LONG").map_or(SEEDS, |_| SEEDS_LONG);
    let (first, count) = (
        number("ROUNDEL_FIRST_SEED").unwrap_or(0),
        number("ROUNDEL_SEEDS").unwrap_or(count),
    );
    let saved = saved
        .iter()
        .copied()
        .filter(|_| number("ROUNDEL_SEEDS").is_none());
    let seeds = (first..first + count).chain(saved);
    let failed = Vec::from_iter(seeds.filter(|seed| {
        println!("seed {seed}");
        catch_unwind(|| run(*seed)).is_err()
    }));
    assert!(
        failed.is_empty(),
        "replay with ROUNDEL_SEEDS=1 ROUNDEL_FIRST_SEED=N: {failed:?}"
    );
}

#[test]
fn unconfirmed_boards_become_one_ring_and_only_approved_ones_get_a_confirmed_key() {
    run_seeds(&SAVED_SEEDS, run);
}
