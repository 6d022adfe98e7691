//! A campaign of removals by hand, on either side or on both. Both sides then edit, clean out and
//! revoke. They are plugged together while a client keeps writing, and while the power fails.
//!
//! `ROUNDEL_SEED` runs one seed, and `ROUNDEL_LONG=1` runs 10,000.

#[allow(dead_code)]
#[path = "../../../../../tests/scenario/contents.rs"]
mod contents;

use std::collections::BTreeSet;
use std::time::Duration;

use self::contents::{Change, Files, attempt, read_files, read_keys};
use super::{SECOND, identity, run_seeds};
use crate::board::world::{self as driver, World};
use roundel_base::activity::{Activity, Wait};
use roundel_base::call::Call;
use roundel_base::pair::Front;
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Slot};
use roundel_base::remark::Remark;
use roundel_base::rng::{Rng, RngExt, seeded};

const SEEDS: u64 = 36;
/// Seeds that have found a fault.
const SAVED_SEEDS: [u64; 6] = [131, 206, 422, 745, 1_574, 1_658];
/// The tokens that both sides have at first.
const TOKENS: [&str; 3] = ["token/a", "token/b", "token/c"];
const SCRIPTS: [&str; 2] = ["home", "desk"];
const STRONG: &str = "strong/side";
/// The searches of discovery within which the boards must be one ring with all data.
const SEARCHES_MAX: u32 = 12;

/// One side, and what it had before the join.
#[derive(Debug, Default)]
struct Side {
    boards: Vec<usize>,
    /// `None` if it cannot read them all.
    files: Option<Files>,
    keys: Vec<&'static str>,
    /// Its own script, token and strong value, each if it was acknowledged.
    own: [bool; 3],
    revoked: BTreeSet<&'static str>,
}

struct House {
    world: World,
    rng: Rng,
    last_id: u64,
    has_owner: bool,
    sides: [Side; 2],
    /// The side that replaces the cluster key.
    rotates: Option<usize>,
    /// The last content that was written before the sides parted.
    shared_until: u64,
}

impl House {
    fn new(seed: u64) -> Self {
        let (size, mut rng) = (2 + seed as usize % 4, seeded([6; 32], seed));
        let first = rng.random_range(0..40);
        let mut world = World::with_keys(&Vec::from_iter((first..first + size).map(identity)));
        world.key.take_if(|_| !seed.is_multiple_of(3));
        world.tombstone_age = SECOND * 10;
        for node in &mut world.nodes {
            node.incarnation = rng.random_range(0..1 << 32);
            node.store_delay = Duration::from_millis(rng.random_range(1..30));
        }
        let mut home = Vec::from_iter(0..size);
        world.start_all();
        world.converge(&home, SECOND * 20);
        if seed % 3 == 1 {
            world.request(0, Call::Confirm { seen: None }).unwrap();
            world.run_for(SECOND);
        }
        let desk = home.split_off(size - rng.random_range(1..=size / 2));
        let sides = [home, desk].map(|boards| Side {
            boards,
            ..Side::default()
        });
        let has_owner = seed % 3 < 2;
        House {
            world,
            rng,
            last_id: 0,
            has_owner,
            sides,
            rotates: Some(seed as usize % 7).filter(|it| *it < 2 && has_owner),
            shared_until: 0,
        }
    }

    fn change(&mut self, at: usize, change: Change) -> bool {
        self.last_id += 1;
        let is_done = change.apply(&mut self.world, at, self.last_id);
        println!(
            "{:?}: {change:?} {} at {at}: {is_done}",
            self.world.now, self.last_id
        );
        is_done
    }

    fn change_randomly(&mut self, at: usize, count_max: usize) {
        for _ in 0..self.rng.random_range(0..=count_max) {
            let change = Change::draw(&mut self.rng);
            self.change(at, change);
        }
    }

    /// Defines or removes a token or a script. Returns whether that was acknowledged.
    fn define(&mut self, at: usize, name: &str, is_defined: bool) -> bool {
        let (by, key, board) = (Authority::Key, [0; 8], self.world.nodes[at].id);
        let (shelf, kind) = match name.starts_with("token/") {
            true => (Namespace::Setting, Kind::Token),
            false => (Namespace::Named, Kind::Method),
        };
        let text = if self.shared_until == 0 {
            "first"
        } else {
            "later"
        };
        let (author, text) = (Author { by, key, board }, text.to_owned());
        let definition = is_defined.then_some(Definition {
            kind,
            author,
            text,
            duty: None,
        });
        let change = (
            Slot {
                shelf,
                name: name.to_owned(),
            },
            definition,
        );
        attempt(&mut self.world, at, Call::Define(vec![change])).is_some_and(|it| it.is_ok())
    }

    /// Fills the ring, cuts it in two, and lets one side or both remove the other.
    fn separate(&mut self) {
        assert!(self.change(0, Change::PutFile("laptop", "config")));
        self.change_randomly(0, 8);
        TOKENS
            .iter()
            .for_each(|it| assert!(self.define(0, it, true)));
        self.world.put(0, STRONG, "both").unwrap();
        // Old files have been confirmed, and the tombstones of the others collected.
        self.world
            .run_for(SECOND * [6, 90][self.rng.random_range(0..2)]);
        self.shared_until = self.last_id;
        self.world
            .partition(&[&self.sides[0].boards, &self.sides[1].boards]);
        for at in self.sides[1].boards.clone() {
            if self.rng.random() {
                self.world.kill(at);
                self.world.start(at);
            }
        }
        self.world.run_for(SECOND * 20);
        let removes = [[true, false], [false, true], [true, true]][self.rng.random_range(0..3)];
        println!(
            "{:?} from {:?}: {removes:?}",
            self.sides[0].boards, self.sides[1].boards
        );
        for (index, removes) in removes.into_iter().enumerate() {
            let at = self.sides[index].boards[0];
            for other in self.sides[1 - index]
                .boards
                .clone()
                .into_iter()
                .filter(|_| removes)
            {
                let id = self.world.nodes[other].id;
                self.world.request(at, Call::Forget { id }).unwrap();
            }
            self.world.run_for(SECOND * 12);
            self.use_side(index);
            if self.rotates == Some(index) {
                attempt(&mut self.world, at, Call::Rotate { without: None });
            }
        }
        self.world
            .run_for(SECOND * [2, 90][self.rng.random_range(0..2)]);
        for side in &mut self.sides {
            side.files = read_files(&mut self.world, side.boards[0]);
            side.keys = read_keys(&mut self.world, side.boards[0]);
        }
        println!("{:?}", self.sides);
    }

    fn use_side(&mut self, index: usize) {
        let (at, name) = (self.sides[index].boards[0], SCRIPTS[index]);
        if read_files(&mut self.world, at).is_some() {
            self.change_randomly(at, 5);
        }
        self.sides[index].own = [
            self.define(at, name, true),
            self.define(at, &format!("token/{name}"), true),
            self.world.put(at, STRONG, name).is_ok(),
        ];
        // A token that is replaced is revoked too.
        let (token, is_replaced) = (TOKENS[index], self.rng.random());
        if self.rng.random() && self.define(at, token, is_replaced) {
            self.sides[index].revoked.insert(token);
        }
    }

    fn announce(&mut self) {
        (0..self.world.nodes.len()).for_each(|at| self.world.announce(at));
    }

    fn waits(&self, at: usize) -> bool {
        self.world.board(at).activity() == Activity::Waits(Wait::Choice)
    }

    /// Checks that the sides stay two rings, of which one waits and the other is as it was.
    fn assert_apart(&mut self) {
        for _ in 0..3 {
            self.announce();
            self.world.run_for(SECOND * 6);
        }
        let waits = |side: &Side| side.boards.iter().all(|at| self.waits(*at));
        let waiting = [0, 1].map(|it| waits(&self.sides[it]));
        let index = waiting.iter().position(|it| *it).expect("one side waits");
        assert!(!waiting[1 - index], "both sides wait");
        assert!(self.sides[index].boards.len() <= self.sides[1 - index].boards.len());
        for at in self.sides[index].boards.clone() {
            assert_eq!(self.world.board(at).front(), Front::Other);
            assert!(self.world.put(at, "refused", "1").is_err());
        }
        for side in &self.sides {
            assert!(
                read_files(&mut self.world, side.boards[0]) == side.files || side.files.is_none()
            );
        }
    }

    fn is_renamed(&self, at: usize) -> bool {
        let mut remarks = Remark::all(&self.world.nodes[at].program).into_iter();
        remarks.any(|it| matches!(it.1, Remark::BucketRenamed { from, .. } if from == "laptop"))
    }

    /// Accepts the other side as often as the owner is asked.
    fn accept(&mut self, kept: usize) {
        let at = self.sides[kept].boards[0];
        let board = self.world.board(at);
        let waiting = board.trust.separated_boards(&board.cx).next();
        if let Some(id) = waiting.map(|it| it.id) {
            println!("{:?}: {at} accepts {id:?}", self.world.now);
            attempt(&mut self.world, at, Call::Accept { id });
        }
    }

    /// Writes files until the service would refuse this client, because its bucket was renamed.
    fn keep_writing(&mut self, at: usize) {
        for number in 0..20 {
            if self.is_renamed(at) {
                return;
            }
            self.change(
                at,
                Change::PutFile("laptop", format!("running-{number}").leak()),
            );
            self.world
                .run_for(Duration::from_millis(self.rng.random_range(0..100)));
        }
    }

    fn cut_power(&mut self) {
        let most = [30, 300, 2_000][self.rng.random_range(0..3)];
        self.world
            .run_for(Duration::from_millis(self.rng.random_range(0..most)));
        let at = self.rng.random_range(0..self.world.nodes.len());
        println!("{:?}: power cut at {at}", self.world.now);
        self.world.kill(at);
        self.world.start(at);
    }

    fn join(&mut self) {
        let (kept, has_power_cuts) = (self.rng.random_range(0..2), self.rng.random::<bool>());
        self.world.heal();
        if self.has_owner {
            self.assert_apart();
        }
        let all = Vec::from_iter(0..self.world.nodes.len());
        for search in 1.. {
            self.announce();
            if self.has_owner {
                self.world.run_for(SECOND * 3);
                self.accept(kept);
            }
            let other = &self.sides[1 - kept];
            let has_laptop = other
                .files
                .as_ref()
                .is_some_and(|it| it.contains_key("laptop"));
            match search {
                1 if self.has_owner && has_laptop && !has_power_cuts => {
                    self.keep_writing(other.boards[0])
                }
                1 | 2 if has_power_cuts => (0..3).for_each(|_| self.cut_power()),
                _ => {}
            }
            self.world.run_for(SECOND * 4 * search);
            let fault = match self.world.is_converged(&all) {
                true if self.has_owner => self.fault(kept),
                true => self
                    .fault(0)
                    .and_then(|one| Some(format!("{one}; or {}", self.fault(1)?))),
                false => Some("the boards are not one ring".to_owned()),
            };
            let Some(fault) = fault else {
                return;
            };
            assert!(
                search < SEARCHES_MAX,
                "{kept} stays: {fault}\n{}",
                self.describe()
            );
        }
    }

    fn describe(&mut self) -> String {
        let describe = |at| {
            let it = self.world.overview(at);
            let members =
                Vec::from_iter(it.members.iter().map(|it| (it.id, it.standing, it.alive)));
            let ring = it.cluster.map(|it| it.id);
            format!(
                "{at}: {:?} in {ring:?} {:?} {members:?}\n  {:?}\n",
                it.id, it.activity, it.health.problems
            )
        };
        (0..self.sides.iter().map(|it| it.boards.len()).sum())
            .map(describe)
            .collect()
    }

    /// Returns what is wrong with the ring, if this side has stayed.
    fn fault(&mut self, kept: usize) -> Option<String> {
        (0..self.world.nodes.len()).find_map(|at| {
            let fault = self
                .program_fault(at, kept)
                .or_else(|| self.data_fault(at, kept));
            fault.map(|it| format!("{it}, at {at}"))
        })
    }

    fn program_fault(&self, at: usize, kept: usize) -> Option<String> {
        let names = self.world.nodes[at]
            .program
            .definitions()
            .map(|it| it.0.name.clone());
        let found = BTreeSet::from_iter(names.filter(|it| !it.starts_with("token//")));
        let (stays, other, name) = (&self.sides[kept], &self.sides[1 - kept], SCRIPTS[kept]);
        // The side that stays may have replaced its token.
        let optional = |token: &str| stays.revoked.contains(token);
        let tokens = TOKENS
            .into_iter()
            .filter(|it| !other.revoked.contains(it) && !optional(it));
        let own = [name.to_owned(), format!("token/{name}")]
            .into_iter()
            .zip(stays.own);
        let own = own.filter_map(|(name, is_defined)| is_defined.then_some(name));
        let expected = BTreeSet::from_iter(tokens.map(str::to_owned).chain(own));
        let is_old = |token: &str| {
            let found = self.world.nodes[at].program.get(Namespace::Setting, token);
            found.is_some_and(|it| it.0.text == "first")
        };
        let rest = BTreeSet::from_iter(
            found
                .iter()
                .filter(|it| !optional(it) || is_old(it))
                .cloned(),
        );
        (rest != expected).then(|| format!("the program is {found:?}, and not {expected:?}"))
    }

    fn data_fault(&mut self, at: usize, kept: usize) -> Option<String> {
        let Some(now) = read_files(&mut self.world, at) else {
            return Some("the files cannot be read".to_owned());
        };
        let (stays, other) = (&self.sides[kept], &self.sides[1 - kept]);
        let keys = read_keys(&mut self.world, at);
        if let Some(key) = stays
            .keys
            .iter()
            .chain(&other.keys)
            .find(|it| !keys.contains(it))
        {
            return Some(format!("the key {key} is missing"));
        }
        let strong = self.world.get(at, STRONG);
        if strong.is_err() || stays.own[2] && strong != Ok(format!("{:?}", SCRIPTS[kept])) {
            return Some(format!("the strong key is {strong:?}"));
        }
        let is_whole = self.world.nodes.len() <= 3;
        for (bucket, files) in stays.files.iter().flatten() {
            let Some(there) = now.get(bucket) else {
                return Some(format!("{bucket} is missing: {now:?}"));
            };
            let is_back =
                |(name, id): (&String, &u64)| !files.contains_key(name) && *id <= self.shared_until;
            let is_mixed = bucket == "laptop"
                && self.is_renamed(at)
                && is_whole
                && there.keys().any(|it| it.starts_with("running"));
            if !files.iter().all(|(name, id)| there.get(name) == Some(id))
                || is_mixed
                || is_whole && there.iter().any(is_back)
            {
                return Some(format!("{bucket} has changed: {now:?}"));
            }
        }
        for (bucket, files) in other.files.iter().flatten() {
            let named = || {
                now.iter()
                    .filter(|it| it.0.starts_with(bucket))
                    .map(|it| it.1)
            };
            let has =
                |there: &std::collections::BTreeMap<_, _>, (name, id)| there.get(name) == Some(id);
            // In a larger ring, each board brings only a part of a bucket.
            let exists = match is_whole {
                true => {
                    files.is_empty() || named().any(|there| files.iter().all(|it| has(there, it)))
                }
                false => files.iter().all(|it| named().any(|there| has(there, it))),
            };
            if !exists {
                return Some(format!("{bucket} of the other side is not whole: {now:?}"));
            }
        }
        None
    }
}

fn run(seed: u64) {
    let mut house = House::new(seed);
    house.separate();
    house.join();
}

#[test]
fn ring_that_stays_keeps_everything_and_the_other_only_adds() {
    run_seeds(SEEDS, &SAVED_SEEDS, run);
}

/// Boards may then change sides in both directions, and no log of the strong keys may be left.
#[test]
fn owner_who_accepts_on_both_sides_at_once_gets_one_ring_with_all_files() {
    for seed in [0, 1, 3, 6, 10, 18, 22, 30, 34] {
        let mut house = House::new(seed);
        house.separate();
        house.world.heal();
        house.assert_apart();
        let all = Vec::from_iter(0..house.world.nodes.len());
        for (kept, search) in [0, 1].into_iter().cycle().zip(1..=SEARCHES_MAX * 2) {
            let at = house.sides[kept].boards[0];
            let board = house.world.board(at);
            let waiting = board.trust.separated_boards(&board.cx).next();
            if let Some(id) = waiting.map(|it| it.id) {
                house.world.call(at, Call::Accept { id });
            }
            if search % 2 == 0 {
                house.announce();
                house.world.run_for(SECOND * 10);
            }
        }
        assert!(
            house.world.is_converged(&all),
            "{seed}: {}",
            house.describe()
        );
        let now = read_files(&mut house.world, 0).unwrap();
        let had = house.sides.iter().flat_map(|it| it.files.iter().flatten());
        for id in had.flat_map(|it| it.1.values()) {
            assert!(
                now.values().any(|it| it.values().any(|it| it == id)),
                "{seed}: {id} {now:?}"
            );
        }
        house.world.get(0, STRONG).unwrap();
    }
}
