//! Expiry, history and followers against a model, in rings of one to six whose boards are killed
//! and cut off, and of which one may have a wrong clock.
//!
//! After each round the ring is mended. Then every key has its latest value unless that has
//! expired, every follower has the same, and the history has each acknowledged write once.
//!
//! `ROUNDEL_SEEDS` sets the number of seeds and `ROUNDEL_FIRST_SEED` the first. `ROUNDEL_LONG=1`
//! runs 10,000.

use std::collections::BTreeMap;
use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Reply, WriteOutcome};
use roundel_base::expiry::deadline_ms;
use roundel_base::rng::{Rng, RngExt};
use roundel_base::version::Version;

use crate::driver::World;
use crate::expiry::put_call;
use crate::follow::{Follower, run_with};
use crate::joining_campaign::{run_seeds, seeded_world_of};
use crate::reading::{keep_history, readings};
use crate::strong::key;
use crate::{SECOND, all};

const KEYS: [&str; 5] = ["s/kept/a", "s/kept/b", "s/fast/a", "s/plain/a", "s/plain/b"];
const ROUNDS: usize = 2;
const STEPS: usize = 30;
/// Longer than the short times to live, a buffer, and the turns of three replicas.
const SETTLE_TIME: Duration = Duration::from_secs(70);
const SHORT_TTL_S_MAX: u32 = 12;
/// Seeds that have found a fault.
const SAVED_SEEDS: [u64; 1] = [827];

/// A put or a remove that may have taken effect.
#[derive(Debug)]
struct Write {
    key: &'static str,
    /// The number that a put wrote. No two are the same.
    value: Option<u64>,
    /// `None` unless it was acknowledged, and cannot have been lost since.
    version: Option<Version>,
    is_short_lived: bool,
    buffered_on: Option<usize>,
}

struct Home {
    world: World,
    rng: Rng,
    followers: Vec<Follower>,
    writes: Vec<Write>,
    /// The board whose clock may be wrong.
    unreliable: Option<usize>,
    last_value: u64,
}

impl Home {
    fn new(seed: u64) -> Self {
        let size = 1 + seed as usize % 6;
        let (mut world, mut rng) = seeded_world_of(seed, size);
        world.key = World::new(0).key;
        // Nobody corrects the clock of one board of two that writes alone.
        world.refuses_alone = size == 2 && rng.random_bool(0.5);
        let is_outvoted = size > 2 || world.refuses_alone;
        world.start_all();
        world.converge(&all(size), SECOND * 10);
        keep_history(&mut world, "s/kept/", 0);
        keep_history(&mut world, "s/fast/", 5);
        let followers = ["s/", "s/plain/"].map(|it| Follower::new(rng.random_range(0..size), it));
        Home {
            unreliable: is_outvoted.then(|| rng.random_range(0..size)),
            world,
            rng,
            followers: followers.into(),
            writes: Vec::new(),
            last_value: 0,
        }
    }

    /// Returns the true time, in milliseconds since 1970.
    fn now_ms(&self) -> u64 {
        let reliable = usize::from(self.unreliable == Some(0));
        self.world.clock_of(reliable).wall.0
    }

    fn run_for(&mut self, time: Duration) {
        run_with(&mut self.world, &mut self.followers, time);
    }

    fn request(&mut self, at: usize, call: Call) -> Result<Reply, CallError> {
        let id = self.world.call(at, call);
        for _ in 0..2_000 {
            if let Some(reply) = self.world.reply(id) {
                return reply;
            }
            self.run_for(SECOND / 50);
        }
        panic!("a call is answered in time");
    }

    fn step(&mut self, has_faults: bool) {
        let size = self.world.nodes.len();
        let (at, name) = (
            self.rng.random_range(0..size),
            KEYS[self.rng.random_range(0..5)],
        );
        let consistency = Consistency::Quorum;
        match self.rng.random_range(0..if has_faults { 16 } else { 11 }) {
            _ if !self.world.is_running(at) => self.world.start(at),
            0..=3 => self.put(at, name, None),
            4 | 5 => {
                let ttl_s = self.rng.random_range(1..=SHORT_TTL_S_MAX);
                self.put(at, name, Some(ttl_s));
            }
            6 => self.put(at, name, Some(86_400)),
            7 => {
                let key = key(name);
                let result = self.request(at, Call::Remove { key, consistency });
                self.note(at, name, None, false, &result);
            }
            8 => self.check_get(at, name),
            9 | 10 => {
                let time = Duration::from_millis(self.rng.random_range(0..9_000));
                self.run_for(time);
            }
            11 => self.kill(at),
            12 | 13 => {
                let (one, other): (Vec<_>, Vec<_>) =
                    (0..size).partition(|_| self.rng.random_bool(0.5));
                self.world.partition(&[&one, &other]);
            }
            14 => self.world.heal(),
            _ => self.break_clock(),
        }
    }

    fn kill(&mut self, at: usize) {
        self.world.kill(at);
        let buffered = (self.writes.iter_mut()).filter(|it| it.buffered_on == Some(at));
        buffered.for_each(|it| it.version = None);
    }

    fn break_clock(&mut self) {
        if let Some(at) = self.unreliable {
            // A Pi's clock is wrong from its start on.
            self.kill(at);
            let node = &mut self.world.nodes[at];
            match self.rng.random_range(0..3) {
                0 => node.is_clock_unset = true,
                1 => node.wall_ahead_ms = 60_000,
                _ => node.wall_ahead_ms = 365 * 86_400_000,
            }
            self.world.start(at);
        }
    }

    fn put(&mut self, at: usize, name: &'static str, ttl_s: Option<u32>) {
        self.last_value += 1;
        let (value, began_ms) = (self.last_value, self.now_ms());
        let result = self.request(at, put_call(name, value, ttl_s));
        if let (Ok(Reply::Written { version, .. }), Some(ttl_s)) = (&result, ttl_s) {
            let set_ms = deadline_ms(version).unwrap() - u64::from(ttl_s) * 1_000;
            let allowed = began_ms - 500..=self.now_ms() + 500;
            assert!(allowed.contains(&set_ms), "{set_ms} is not in {allowed:?}");
        }
        let is_short_lived = ttl_s.is_some_and(|it| it <= SHORT_TTL_S_MAX);
        self.note(at, name, Some(value), is_short_lived, &result);
    }

    fn note(
        &mut self,
        at: usize,
        key: &'static str,
        value: Option<u64>,
        is_short_lived: bool,
        result: &Result<Reply, CallError>,
    ) {
        let (version, is_buffered) = match result {
            Ok(Reply::Written {
                version, coverage, ..
            }) => (Some(*version), coverage.is_buffered),
            Err(CallError::Unavailable { outcome, .. } | CallError::NotServed { outcome, .. }) => {
                match outcome {
                    Some(WriteOutcome::Unknown) => (None, false),
                    _ => return,
                }
            }
            other => panic!("{other:?}"),
        };
        self.writes.push(Write {
            key,
            value,
            version,
            is_short_lived,
            buffered_on: is_buffered.then_some(at),
        });
    }

    fn check_get(&mut self, at: usize, name: &str) {
        let (key, consistency, began_ms) = (key(name), Consistency::Quorum, self.now_ms());
        if let Ok(Reply::Value { version, .. }) = self.request(at, Call::Get { key, consistency })
            && !self.world.nodes[at].is_clock_unset
        {
            let is_live = deadline_ms(&version).is_none_or(|it| it + 500 > began_ms);
            assert!(is_live, "{name} has expired");
        }
    }

    fn mend(&mut self) {
        self.world.heal();
        for index in all(self.world.nodes.len()) {
            let node = &mut self.world.nodes[index];
            (node.is_clock_unset, node.wall_ahead_ms) = (false, 0);
            if !self.world.is_running(index) {
                self.world.start(index);
            }
        }
        self.run_for(SETTLE_TIME);
    }

    fn check(&mut self) {
        let (mut current, now_ms) = (BTreeMap::new(), self.now_ms());
        for node in &self.world.nodes {
            let mut deadlines = node
                .storage
                .items
                .values()
                .filter_map(|it| deadline_ms(&it.version));
            assert!(
                deadlines.all(|it| it > now_ms),
                "an expired value is stored"
            );
        }
        let followed = Vec::from_iter(self.followers.iter().map(|it| it.values.clone()));
        for name in KEYS {
            let found = match self.world.get(0, name) {
                Err(CallError::NotFound) => None,
                found => Some(found.unwrap()),
            };
            let writes = Vec::from_iter(self.writes.iter().filter(|it| it.key == name));
            let latest = writes.iter().filter_map(|it| it.version).max();
            let possible =
                (writes.iter()).filter(|it| it.version.is_none() || it.version == latest);
            let mut possible = possible.map(|it| it.value.filter(|_| !it.is_short_lived));
            let is_possible = possible.any(|it| it.map(|it| it.to_string()) == found);
            let is_unwritten = latest.is_none() && found.is_none();
            assert!(
                is_possible || is_unwritten,
                "{name} is {found:?} after {writes:#?}"
            );
            current.extend(found.map(|it| (name.to_owned(), it)));
            check_history(&readings(&mut self.world, 0, name), &writes, name);
        }
        for (follower, values) in self.followers.iter().zip(followed) {
            let mut expected = current.clone();
            expected.retain(|name, _| name.starts_with(&follower.prefix));
            assert_eq!(values, expected, "the follower of {}", follower.prefix);
        }
    }
}

fn check_history(history: &[(roundel_base::version::Stamp, u64)], writes: &[&Write], name: &str) {
    let is_written = |value| writes.iter().any(|it| it.value == Some(value));
    assert!(
        history.iter().all(|it| is_written(it.1)),
        "{name}: {history:?}"
    );
    for write in writes {
        let kept = history.iter().filter(|it| Some(it.1) == write.value);
        let stamps = Vec::from_iter(kept.map(|it| it.0));
        match write.version.filter(|_| write.value.is_some()) {
            _ if name.starts_with("s/plain/") => assert_eq!(stamps, []),
            Some(version) => assert_eq!(stamps, [version.stamp], "{write:?}"),
            None => assert!(stamps.len() <= 1, "{write:?}"),
        }
    }
}

fn run(seed: u64) {
    let mut home = Home::new(seed);
    // Without faults, no gap lets a follower make up for a change that it has missed.
    for has_faults in [true; ROUNDS].into_iter().chain([false]) {
        (0..STEPS).for_each(|_| home.step(has_faults));
        home.mend();
        home.check();
    }
}

#[test]
fn expiry_history_and_followers_match_the_model() {
    run_seeds(&SAVED_SEEDS, run);
}
