//! A board that joins only adds: it removes nothing, replaces no file, and mixes no two buckets.
//!
//! The campaign takes boards apart from a home ring in each possible way. Both sides then store and
//! remove files, buckets and keys of the same few names, and are plugged together while the power
//! fails. `ROUNDEL_SEEDS` and `ROUNDEL_FIRST_SEED` work as in `joining_campaign`.

use std::collections::BTreeSet;
use std::time::Duration;

use roundel_base::call::{Call, LeaveMode};
use roundel_base::remark::Remark;
use roundel_base::rng::{Rng, RngExt};
use roundel_security::key::ClusterKey;

use crate::SECOND;
use crate::contents::{Change, Files, attempt, read_files, read_keys};
use crate::driver::World;
use crate::joining::waiting;
use crate::joining_campaign::{run_seeds, seeded_world};

/// The searches of discovery within which the boards must be one ring with all data.
const SEARCHES_MAX: usize = 12;
/// Seeds that have found a fault.
const SAVED_SEEDS: [u64; 11] = [
    3, 282, 583, 629, 1_021, 1_030, 1_081, 1_175, 3_072, 3_476, 3_574,
];

/// A way in which boards can be apart from a ring.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Apart {
    /// New boards form a ring of their own.
    Tried,
    /// Each new board is tried alone, and all are plugged in together.
    TriedSingly,
    /// A new board is confirmed, and later asks to join.
    Confirmed,
    /// A new board is tried under another cluster name.
    Renamed,
    Cloned,
    /// A member leaves, and continues as a ring of its own.
    Left,
    /// A member is revoked while it is cut off, and is reset later.
    Revoked,
    /// A member is removed by hand while it is cut off, and removes the other members too.
    Removed,
}

impl Apart {
    /// Returns whether the board has had the home ring's data.
    fn is_related(self) -> bool {
        use Apart::{Confirmed, Renamed, Tried, TriedSingly};
        !matches!(self, Tried | TriedSingly | Confirmed | Renamed)
    }
}

/// The state of one side before the join.
#[derive(Debug)]
struct Side {
    files: Files,
    keys: Vec<&'static str>,
}

pub struct House {
    pub world: World,
    rng: Rng,
    home: Vec<usize>,
    last_id: u64,
}

impl House {
    /// Starts a home ring of `size` boards. With `has_key`, all boards have one key file.
    pub fn new(seed: u64, size: usize, has_key: bool) -> Self {
        let (mut world, rng) = seeded_world(seed);
        world.key = has_key.then(|| ClusterKey::new(0, [7; 32]));
        let home = Vec::from_iter(0..size);
        home.iter().for_each(|at| world.start(*at));
        world.converge(&home, SECOND * 20);
        House {
            world,
            rng,
            home,
            last_id: 0,
        }
    }

    /// Returns the id of the content, if the change was acknowledged.
    pub fn change(&mut self, at: usize, change: Change) -> Option<u64> {
        self.last_id += 1;
        let is_done = change.apply(&mut self.world, at, self.last_id);
        let (now, id) = (self.world.now, self.last_id);
        println!("{now:?}: {change:?} {id} at {at}: {is_done}");
        is_done.then_some(id)
    }

    fn change_randomly(&mut self, boards: &[usize], count_max: usize) {
        for _ in 0..self.rng.random_range(0..=count_max) {
            let at = boards[self.rng.random_range(0..boards.len())];
            let change = Change::draw(&mut self.rng);
            self.change(at, change);
        }
    }

    /// Cuts the network into these sides.
    pub fn separate(&mut self, sides: &[Vec<usize>]) {
        self.world.heal();
        let sides = Vec::from_iter(sides.iter().map(Vec::as_slice));
        self.world.partition(&sides);
    }

    fn request(&mut self, at: usize, call: Call) {
        self.world.request_within(at, call, SECOND * 60).unwrap();
    }

    /// Takes boards apart, and returns the new sides.
    fn take_apart(&mut self, way: Apart) -> Vec<Vec<usize>> {
        let (new, size) = (self.home.len(), self.rng.random_range(1..=2));
        let sides = match way {
            Apart::Tried => vec![Vec::from_iter(new..new + size)],
            Apart::TriedSingly => vec![vec![new], vec![new + 1]],
            Apart::Confirmed | Apart::Renamed | Apart::Cloned => vec![vec![new]],
            _ => vec![vec![self.home.pop().unwrap()]],
        };
        let (at, id) = (sides[0][0], self.world.nodes[sides[0][0]].id);
        match way {
            Apart::Renamed => self.world.nodes[at].cluster = "trial".parse().unwrap(),
            Apart::Cloned => self.world.clone_card(0, at),
            Apart::Left => {
                self.request(at, Call::Leave(LeaveMode::Orderly));
                self.world.kill(at);
            }
            _ => {}
        }
        self.separate(&[std::slice::from_ref(&self.home), &sides[..]].concat());
        for &at in sides.iter().flatten() {
            if !self.world.is_running(at) {
                self.world.start(at);
            }
        }
        self.world.run_for(SECOND * 8);
        match way {
            Apart::Confirmed => self.request(at, Call::Confirm { seen: None }),
            Apart::Left => self.request(at, Call::Resume),
            Apart::Revoked => self.request(0, Call::Rotate { without: Some(id) }),
            Apart::Removed => self.request(0, Call::Forget { id }),
            _ => {}
        }
        // The board must serve its files alone.
        if matches!(way, Apart::Cloned | Apart::Revoked | Apart::Removed) {
            for id in Vec::from_iter(self.home.iter().map(|it| self.world.nodes[*it].id)) {
                attempt(&mut self.world, at, Call::Forget { id });
            }
        }
        self.world.run_for(SECOND * 2);
        sides
    }

    /// Does what the owner does to bring a board back.
    fn bring_back(&mut self, way: Apart, at: usize) {
        self.world.heal();
        match way {
            Apart::Confirmed => self.request(at, Call::AskIn),
            Apart::Renamed => {
                self.world.kill(at);
                self.world.nodes[at].cluster = self.world.nodes[0].cluster.clone();
                self.world.start(at);
            }
            Apart::Revoked => {
                self.world.announce(at);
                self.world.run_for(SECOND * 10);
                if self.rng.random() {
                    self.request(at, Call::StartNewRing);
                    self.world.run_for(SECOND * 15);
                }
                self.request(at, Call::AskIn);
                self.world.run_for(SECOND);
            }
            _ => {}
        }
    }

    /// Runs one search of discovery, after which the owner accepts whatever waits.
    fn search(&mut self, boards: &[usize], has_power_cuts: bool) {
        boards.iter().for_each(|at| self.world.announce(*at));
        for _ in 0..3 {
            self.pause(has_power_cuts, boards);
            if self.world.board(0).keys().is_confirmed() {
                for id in waiting(&mut self.world, 0) {
                    attempt(&mut self.world, 0, Call::Accept { id });
                }
            }
        }
        self.world.run_for(SECOND * 4);
    }

    fn pause(&mut self, has_power_cuts: bool, boards: &[usize]) {
        let most = [30, 300, 2_000][self.rng.random_range(0..3)];
        let time = Duration::from_millis(self.rng.random_range(0..most));
        self.world.run_for(time);
        if has_power_cuts && self.rng.random() {
            let at = boards[self.rng.random_range(0..boards.len())];
            println!("{:?}: power cut at {at}", self.world.now);
            self.world.kill(at);
            self.world.start(at);
        }
    }

    /// Plugs all boards together, and waits until `fault` finds nothing.
    pub fn join(
        &mut self,
        boards: &[usize],
        has_power_cuts: bool,
        fault: impl Fn(&mut World, usize) -> Option<String>,
    ) {
        self.world.heal();
        for search in 1.. {
            self.search(boards, has_power_cuts && search <= 2);
            let world = &mut self.world;
            let found = match world.is_converged(boards) {
                true => boards.iter().find_map(|at| fault(world, *at)),
                false => Some("the boards are not one ring".to_owned()),
            };
            let Some(found) = found else {
                return self.home = boards.to_vec();
            };
            assert!(
                search < SEARCHES_MAX,
                "{found}\n{}",
                describe(world, boards)
            );
            world.run_for(SECOND * 2 * search as u32);
        }
    }

    fn read(&mut self, at: usize) -> Side {
        self.world.run_for(SECOND);
        Side {
            files: read_files(&mut self.world, at).unwrap_or_default(),
            keys: read_keys(&mut self.world, at),
        }
    }

    fn episode(&mut self) {
        let (has_key, size) = (self.world.key.is_some(), self.home.len());
        let mut ways = vec![
            Apart::Tried,
            Apart::TriedSingly,
            Apart::Renamed,
            Apart::Cloned,
        ];
        ways.extend(
            (size > 1)
                .then_some([Apart::Left, Apart::Removed])
                .into_iter()
                .flatten(),
        );
        if !has_key && self.world.board(0).keys().is_confirmed() {
            ways.push(Apart::Confirmed);
            ways.extend((size > 1).then_some(Apart::Revoked));
        }
        let way = ways[self.rng.random_range(0..ways.len())];
        println!("{:?}: {way:?} from {size} boards", self.world.now);
        self.change_randomly(&self.home.clone(), 6);
        self.world.run_for(SECOND * 2);
        let (before, shared_until) = (self.read(0), self.last_id);
        let mut sides = self.take_apart(way);
        sides.insert(0, self.home.clone());
        for _ in 0..2 {
            for side in &sides {
                self.change_randomly(side, 4);
            }
        }
        let mut had = Vec::from_iter(sides.iter().map(|side| self.read(side[0])));
        // What the home ring has removed or replaced stays so, if the other board only had a copy.
        let is_related = way.is_related();
        if is_related && way != Apart::Removed {
            had[1].keys.retain(|key| !before.keys.contains(key));
            let files = had[1].files.values_mut();
            files.for_each(|it| it.retain(|_, id| *id > shared_until));
        }
        println!("{had:?}");
        self.bring_back(way, sides[1][0]);
        let has_power_cuts = self.rng.random();
        // A board that has left with nothing has no reason to yield.
        let stays = match way {
            Apart::Left => !before.files.is_empty(),
            Apart::Removed => self.world.board(0).keys().is_confirmed(),
            _ => is_related || self.world.board(0).keys().is_confirmed() && !has_key,
        };
        self.join(&sides.concat(), has_power_cuts, |world, at| {
            fault(world, at, &had, (way, stays))
        });
    }
}

/// Returns what a ring lacks of the sides that have joined. With `stays`, the first keeps its
/// names.
fn fault(
    world: &mut World,
    at: usize,
    had: &[Side],
    (way, stays): (Apart, bool),
) -> Option<String> {
    let Some(now) = read_files(world, at) else {
        return Some(format!("the files cannot be read at {at}"));
    };
    let keys = read_keys(world, at);
    if let Some(key) = had
        .iter()
        .flat_map(|it| &it.keys)
        .find(|it| !keys.contains(it))
    {
        return Some(format!("the key {key} is missing at {at}"));
    }
    let is_foreign = !way.is_related();
    for (index, side) in had.iter().enumerate() {
        for (bucket, files) in side.files.iter().filter(|it| !it.1.is_empty()) {
            let has_all = |(name, there): (&String, &_)| {
                let there: &std::collections::BTreeMap<_, _> = there;
                let is_whole = |(file, id)| there.get(file) == Some(id);
                let is_named = name == bucket || (index > 0 || !stays) && name.starts_with(bucket);
                is_named && files.iter().all(is_whole) && (!is_foreign || there == files)
            };
            if !now.iter().any(has_all) {
                return Some(format!(
                    "{bucket} of side {index} is not whole at {at}: {now:?}"
                ));
            }
        }
    }
    None
}

fn describe(world: &mut World, boards: &[usize]) -> String {
    let mut text = String::new();
    for &at in boards {
        let it = world.overview(at);
        let members = it.members.iter();
        let members = Vec::from_iter(members.map(|it| (it.id.short(), it.standing, it.alive)));
        let (ring, storage) = (it.cluster.map(|it| it.id), &world.nodes[at].storage);
        let items = storage
            .items
            .iter()
            .filter(|it| !it.0.as_str().starts_with('x'));
        let items = Vec::from_iter(items.map(|(key, it)| (key, it.value.is_some())));
        text += &format!(
            "{at}: {} in {ring:?} with {members:?}\n  {:?}\n  {items:?}\n  aside: {:?}\n",
            it.id.short(),
            it.health.problems,
            storage.aside.keys(),
        );
    }
    text
}

#[test]
fn no_join_takes_a_file_or_a_key_from_either_side() {
    run_seeds(&SAVED_SEEDS, |seed| {
        let mut house = House::new(seed, 1 + seed as usize % 3, seed % 4 == 0);
        if seed % 4 > 1 {
            house.request(0, Call::Confirm { seen: None });
        }
        house.episode();
        if house.home.len() <= 3 {
            house.episode();
        }
    });
}

/// Board 0 at home and board 1 on a desk, each as a ring of its own.
fn home_and_desk(seed: u64, has_key: bool) -> House {
    let mut house = House::new(seed, 1, has_key);
    house.separate(&[vec![0], vec![1]]);
    house.world.start(1);
    house.world.run_for(SECOND * 2);
    house
}

fn renamed(world: &World, at: usize) -> BTreeSet<(String, String)> {
    let remarks = Remark::all(&world.nodes[at].program).into_iter();
    let pairs = remarks.filter_map(|(_, remark)| match remark {
        Remark::BucketRenamed { from, to, .. } => Some((from, to)),
        _ => None,
    });
    pairs.collect()
}

#[test]
fn heavier_ring_keeps_its_strong_values_its_key_and_its_names() {
    for seed in 0..12 {
        let mut house = home_and_desk(seed, seed % 2 == 0);
        let real = ["config", "data"].map(|it| house.change(0, Change::PutFile("laptop", it)));
        let trial = house.change(1, Change::PutFile("laptop", "config"));
        // Removed files weigh nothing.
        for change in [
            Change::PutFile("photos", "config"),
            Change::PutFile("photos", "data"),
            Change::RemoveBucket("photos"),
        ] {
            house.change(1, change).unwrap();
        }
        for (at, value) in [(0, "real"), (1, "trial")] {
            house.world.put(at, "strong/a", value).unwrap();
        }
        let kid = crate::key::current_kid(&house.world, 0);
        house.join(&[0, 1], false, |world, at| {
            let count = read_files(world, at).map(|it| it.len());
            (count != Some(2)).then(|| format!("{count:?} buckets"))
        });
        let world = &mut house.world;
        world.run_for(SECOND * 10);
        assert_eq!(world.get(1, "strong/a").unwrap(), "\"real\"");
        assert_eq!(crate::key::current_kid(world, 1), kid);
        let files = read_files(world, 0).unwrap();
        assert_eq!(
            files["laptop"]
                .values()
                .map(|it| Some(*it))
                .collect::<Vec<_>>(),
            real
        );
        assert_eq!(Some(files["laptop-board1"]["config"]), trial);
        let expected = BTreeSet::from([("laptop".to_owned(), "laptop-board1".to_owned())]);
        assert_eq!(
            [renamed(world, 0), renamed(world, 1)],
            [expected.clone(), expected]
        );
        let dismiss = Call::DismissRemarks;
        world.request(0, dismiss).unwrap();
        world.run_for(SECOND);
        assert!(renamed(world, 1).is_empty());
    }
}

/// Returns the buckets with the ids of their files.
fn buckets(world: &mut World, at: usize) -> Vec<(String, Vec<u64>)> {
    let files = read_files(world, at).unwrap_or_default().into_iter();
    Vec::from_iter(files.map(|(name, it)| (name, Vec::from_iter(it.into_values()))))
}

/// Joins the boards, and expects buckets whose names begin like these, with these files.
fn expect_buckets(house: &mut House, boards: &[usize], expected: &[(&str, Vec<u64>)]) {
    house.join(boards, false, |world, at| {
        let found = buckets(world, at);
        let mut pairs = found.iter().zip(expected);
        let is_same = pairs.all(|(it, want)| it.0.starts_with(want.0) && it.1 == want.1);
        (!is_same || found.len() != expected.len()).then(|| format!("{found:?}"))
    });
}

#[test]
fn board_that_has_removed_its_ring_and_all_data_takes_nothing_from_home() {
    for (seed, size) in (0..16).map(|it| (it, 2 + it as usize % 2)) {
        let (mut house, away) = (House::new(seed, size, seed % 4 < 2), size - 1);
        let real = house
            .change(0, Change::PutFile("laptop", "config"))
            .unwrap();
        for key in ["key", "strong/a"] {
            house.world.put(0, key, "home").unwrap();
        }
        house.world.run_for(SECOND * 5);
        house.take_apart(Apart::Removed);
        house.world.run_for(SECOND * 10);
        house.change(away, Change::RemoveBucket("laptop")).unwrap();
        let other = house
            .change(away, Change::PutFile("laptop", "config"))
            .unwrap();
        for key in ["key", "strong/a"] {
            house.world.remove(away, key).unwrap();
        }
        // Without an owner, the board that arrives last joins by itself.
        house.world.kill(away);
        house.world.start(away);
        let expected = [("laptop", vec![real]), ("laptop-", vec![other])];
        expect_buckets(&mut house, &crate::all(size), &expected);
        house.world.run_for(SECOND * 20);
        for (at, key) in [
            (0, "key"),
            (away, "key"),
            (0, "strong/a"),
            (away, "strong/a"),
        ] {
            let value = house.world.get(at, key);
            assert_eq!(value.as_deref(), Ok("\"home\""), "{seed} {key}");
        }
    }
}

#[test]
fn second_board_of_a_trial_ring_stays_out_of_a_new_bucket_of_the_same_name() {
    for seed in 0..6 {
        let mut house = House::new(seed, 1, seed % 2 == 0);
        house.separate(&[vec![0], vec![1, 2]]);
        (1..3).for_each(|at| house.world.start(at));
        house.world.converge(&[1, 2], SECOND * 20);
        let mut put = |at, bucket, file| house.change(at, Change::PutFile(bucket, file)).unwrap();
        let photos = vec![put(0, "photos", "config"), put(0, "photos", "data")];
        let trial = vec![put(1, "laptop", "config")];
        house.world.run_for(SECOND * 5);
        house.world.kill(2);
        let expected = [("laptop", trial.clone()), ("photos", photos.clone())];
        expect_buckets(&mut house, &[0, 1], &expected);
        house.change(0, Change::RemoveBucket("laptop")).unwrap();
        let real = ["config", "data"].map(|it| house.change(0, Change::PutFile("laptop", it)));
        house.world.start(2);
        let real = Vec::from_iter(real.into_iter().flatten());
        let expected = [("laptop", real), ("laptop-", trial), ("photos", photos)];
        expect_buckets(&mut house, &[0, 1, 2], &expected);
    }
}

#[test]
fn backup_that_was_continued_apart_keeps_the_files_that_home_has_pruned() {
    let mut house = House::new(1, 3, true);
    let old = house
        .change(0, Change::PutFile("laptop", "config"))
        .unwrap();
    let other = ["config", "data"].map(|it| house.change(0, Change::PutFile("photos", it)));
    house.world.run_for(SECOND * 5);
    house.take_apart(Apart::Left);
    let new = house.change(2, Change::PutFile("laptop", "data")).unwrap();
    house
        .change(0, Change::RemoveFile("laptop", "config"))
        .unwrap();
    let other = Vec::from_iter(other.into_iter().flatten());
    let expected = [
        ("laptop", vec![]),
        ("laptop-", vec![old, new]),
        ("photos", other),
    ];
    expect_buckets(&mut house, &[0, 1, 2], &expected);
}
