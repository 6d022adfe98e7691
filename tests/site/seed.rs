//! Worlds that are drawn from a seed, and the mutants that they must detect.
//!
//! A world first has rounds with faults. Then the faults end, and the copy must become complete and
//! its old objects must go. Last, an empty ring restores the copy, again with faults at first.

use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::Duration;

use crate::line::Lie;
use crate::ring::{FREEING_DELAY, Mutant};
use crate::world::{STEPS_MAX, World, bucket};
use roundel_base::member::ClusterId;
use roundel_base::object::{BLOCK_BYTES, KEY_BYTES_MAX, ObjectName, PART_BYTES_MIN, key};
use roundel_base::rng::{RngExt, SeedableRng};
use roundel_base::site::{CopyProblem, Share};
use roundel_site::machine::copy::Outcome;

const SEEDS_DEFAULT: u64 = 30;
const SEEDS_LONG: u64 = 5_000;
const MUTANT_SEEDS_MAX: u64 = 2_000;
const HOUR: Duration = Duration::from_secs(3_600);
const DAY_MS: i64 = 86_400_000;

/// The objects that a world has.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Load {
    /// A few, of at most one short block.
    Small,
    /// Also objects of several blocks.
    Large,
    /// Also multipart uploads.
    Multipart,
    /// More than fit into one range of a comparison.
    Many,
}

/// A world, and the kinds of faults that its seed has chosen.
struct Story {
    world: World,
    load: Load,
    has_two_keepers: bool,
    has_kills: bool,
    failure_rate: f64,
    lie: Option<Lie>,
}

impl Story {
    fn new(seed: u64, mutant: Option<Mutant>) -> Self {
        let share = ["keys:lamp/", "keys:", "photos"][(seed % 8).min(2) as usize];
        let mut world = World::new(seed, share);
        let (rng, is_bucket) = (&mut world.rng, share == "photos");
        let load = match rng.random_range(0..100) {
            0 => Load::Many,
            1..3 if is_bucket => Load::Multipart,
            3..13 if is_bucket => Load::Large,
            _ => Load::Small,
        };
        let lie = match rng.random_range(0..40) {
            0 | 1 => Some(Lie::WrongBytes),
            2 => Some(Lie::ShortChunk),
            3 => Some(Lie::OversizedChunk),
            4 => Some(Lie::UnorderedList),
            // The limit on the objects of a bucket takes too long to reach.
            5 if !is_bucket => Some(Lie::EndlessList),
            _ => None,
        };
        // Two passes write the same unfinished object, so wrong bytes may replace verified ones.
        let has_two_keepers = lie.is_none() && rng.random_ratio(1, 5);
        let (has_kills, failure_rate) =
            (rng.random(), [0.0, 0.0, 0.01, 0.1][rng.random_range(0..4)]);
        let is_slow = load == Load::Small && lie != Some(Lie::EndlessList);
        let rates = if is_slow {
            [8, 64, 256]
        } else {
            [512, 4_096, 1_000_000]
        };
        world.rates_kib = [0; 2].map(|_| rates[rng.random_range(0..3)]);
        world.latency = Duration::from_millis(rng.random_range(1..100));
        let rules = world.plan.rules.as_mut().unwrap();
        if load == Load::Small && rng.random_ratio(1, 20) {
            rules.keep_days = rng.random_range(2..=21);
        }
        // Each of two passes may use all that was left when it began.
        if load != Load::Many && !has_two_keepers && rng.random_ratio(1, 5) {
            rules.max_bytes = rng.random_range(0..if is_slow { 60_000 } else { 4 << 20 });
        }
        if has_two_keepers || failure_rate > 0.0 || lie.is_some() || rules.max_bytes < u64::MAX {
            world.repeated_bytes_max = None;
        }
        world.mutant = mutant;
        (world.ring.store().mutant, world.source.board.store().mutant) = (mutant, mutant);
        Story {
            world,
            load,
            has_two_keepers,
            has_kills,
            failure_rate,
            lie,
        }
    }

    fn run(&mut self) {
        let Story {
            load,
            failure_rate,
            lie,
            ..
        } = *self;
        let plan = &self.world.plan;
        self.world.log(format_args!(
            "{load:?}, {failure_rate} fail, {lie:?}, {plan:?}"
        ));
        if load == Load::Many {
            for number in 0..self.world.rng.random_range(990..2_100) {
                self.world
                    .source
                    .put(&self.name(&format!("c/{number}")), &[number % 20]);
            }
        }
        (0..self.draw(8)).for_each(|_| self.put());
        self.set_faults(true);
        for _ in 0..2 + self.draw(if load == Load::Small { 10 } else { 4 }) {
            self.round();
            self.pause();
            (0..self.draw(4)).for_each(|_| self.change_source());
            self.change_settings();
        }
        self.set_faults(false);
        self.complete_copy();
        self.expire_old_objects();
        self.restore();
    }

    fn draw(&mut self, count: usize) -> usize {
        self.world.rng.random_range(0..count)
    }

    fn set_faults(&mut self, is_on: bool) {
        let rate = if is_on { self.failure_rate } else { 0.0 };
        // Otherwise hardly any pass would get through its thousands of calls.
        let rate = if self.load == Load::Many {
            rate / 50.0
        } else {
            rate
        };
        self.world.cut();
        // A pass whose own calls succeed gets far enough to act on the source's faults.
        self.world.ring.store().failure_rate = if self.draw(3) == 0 { 0.0 } else { rate };
        self.world.server.board.store().failure_rate = rate;
        let is_restore = self.world.plan.rules.is_none();
        let applies = |lie: &Lie| is_on && !(is_restore && *lie == Lie::EndlessList);
        self.world.server.lie = self.lie.filter(applies);
    }

    fn name(&self, name: &str) -> String {
        match &self.world.source.share {
            Share::Keys(prefix) => format!("{prefix}{name}"),
            _ => name.to_owned(),
        }
    }

    /// Writes one of a few names, so that many writes replace an object.
    fn put(&mut self) {
        let names = [
            "a",
            "a/b.1.c",
            "..",
            "../../photos2/a",
            "/",
            "d//ä ",
            "z",
            "z/",
        ];
        let index = self.draw(names.len() + 2);
        let mut name = self.name(names.get(index).unwrap_or(&"long"));
        if index >= names.len() {
            name += &"é".repeat((KEY_BYTES_MAX - 1 - name.len()) / 2);
            name += &index.to_string().repeat(KEY_BYTES_MAX - name.len());
        }
        let sizes = match (self.load, index) {
            (Load::Multipart, 0) => vec![
                PART_BYTES_MIN as usize + self.draw(2) * 70_001,
                self.draw(9),
            ],
            (Load::Large | Load::Multipart, ..3) => {
                vec![
                    [
                        BLOCK_BYTES,
                        BLOCK_BYTES + 1,
                        1_100_000,
                        1_100_000,
                        2_700_000,
                    ][self.draw(5)],
                ]
            }
            _ => vec![[0, 20, 300, 3_000, 4_096, 4_097, 7_000, 20_000][self.draw(8)]],
        };
        self.world
            .log(format_args!("the source puts {name:.40} {sizes:?}"));
        self.world.source.put(&name, &sizes);
    }

    fn change_source(&mut self) {
        if let Some(partial) = self.world.partial().filter(|_| self.draw(3) == 0) {
            self.world
                .log(format_args!("the source replaces the unfinished object"));
            let parts = partial.object.content.parts().iter();
            let sizes: Vec<usize> = parts.map(|part| part.size as usize).collect();
            return self.world.source.put(&partial.key, &sizes);
        }
        let mut names: Vec<String> = self.world.source.current.keys().cloned().collect();
        match self.draw(12) {
            0 => names.retain(|_| self.draw(5) > 0),
            1..4 if !names.is_empty() => names = vec![names[self.draw(names.len())].clone()],
            _ => return self.put(),
        }
        for name in names {
            self.world
                .log(format_args!("the source removes {name:.40}"));
            self.world.source.remove(&name);
        }
    }

    fn change_settings(&mut self) {
        let (choice, ring) = (self.draw(16), ClusterId(self.world.rng.random()));
        let rules = self.world.rules();
        match choice {
            0 => rules.ring = ring,
            1..3 => rules.binding += 1,
            3..6 => rules.acceptance += 1,
            _ => return,
        }
        self.world.cut();
        self.world.log(format_args!("{:?}", self.world.plan.rules));
    }

    /// Runs a pass, and any other that starts meanwhile, with faults at random steps.
    fn round(&mut self) {
        let scale = if self.load == Load::Small { 1 } else { 8 };
        let steps_per_fault = scale * [8, 30, 100, 1_000][self.draw(4)];
        let (index, mut faults) = (usize::from(self.draw(8) == 0), 0);
        self.world.start(index);
        if self.has_two_keepers && self.draw(2) == 0 {
            self.world.start(1 - index);
        }
        for _ in 0..STEPS_MAX {
            if !self.world.step() {
                return self.world.check_content();
            }
            if faults < 8 && self.draw(steps_per_fault) == 0 {
                faults += 1;
                self.fault();
            }
        }
        panic!("a pass does not end");
    }

    fn fault(&mut self) {
        let (choice, index) = (self.draw(12), self.draw(2));
        let world = &mut self.world;
        match choice {
            0 | 1 => world.cut(),
            2 => world.silence(),
            3 | 4 if self.has_kills => world.kill(index),
            5 if self.has_kills => world.stall(),
            6 | 7 if self.has_two_keepers => world.start(index),
            8 => self.jump_wall_clock(),
            _ if world.plan.rules.is_some() => self.change_source(),
            _ => {}
        }
    }

    fn jump_wall_clock(&mut self) {
        let days = [-20_000, -2, 0, 2, 40, 4_000][self.draw(6)];
        self.world
            .log(format_args!("the wall clock is wrong by {days} days"));
        self.world.clock.get().offset_ms = days * DAY_MS;
    }

    /// Lets time pass between two rounds.
    fn pause(&mut self) {
        let seconds = [1, 1, 60, 3_600, 3_600, 86_400, 21 * 86_400][self.draw(7)];
        self.world.wait(Duration::from_secs(seconds));
        let is_cheap = self.load == Load::Small && self.lie.is_none();
        if !is_cheap || self.draw(12) > 0 {
            return;
        }
        // Passes for about a day, or for a few minutes in which the date runs ahead.
        let is_date_wrong = self.draw(2) == 0;
        for _ in 0..20 {
            self.world.clock.get().offset_ms += i64::from(is_date_wrong) * DAY_MS;
            let minutes = if is_date_wrong {
                1
            } else {
                50 + self.draw(100) as u32
            };
            self.world.wait(HOUR / 60 * minutes);
            self.round();
        }
    }

    /// Checks that a quiet, honest source is copied whole once the owner has agreed to everything.
    fn complete_copy(&mut self) {
        let world = &mut self.world;
        world.clock.get().offset_ms = 0;
        let rules = world.rules();
        (rules.binding, rules.acceptance) = (rules.binding + 1, rules.acceptance + 1);
        rules.max_bytes = u64::MAX;
        // A time from a wrong clock must not make an object look new during the pass.
        world.wait(Duration::from_secs(7 * 3_600 + 77));
        // The owner accepts again if more was lost than the hold had reported.
        if world.pass() != Outcome::Whole {
            world.rules().acceptance += 1;
        }
        assert_eq!(
            world.pass(),
            Outcome::Whole,
            "{:?}",
            world.keepers[0].status()
        );
        world.check_equal();
        world.check_content();
        let (status, current) = (world.keepers[0].status(), &world.source.current);
        let bytes = current.values().map(|it| it.bytes.len() as u64).sum();
        assert_eq!(
            (status.objects, status.bytes),
            (current.len() as u64, bytes)
        );
        assert_eq!(
            (status.lacking, status.lacking_bytes, status.problem),
            (0, 0, None)
        );
    }

    /// Checks that the old objects go soon after their days, and that passes then write nothing.
    fn expire_old_objects(&mut self) {
        let world = &mut self.world;
        let old = world.rules().old.clone();
        for _ in 0..(world.rules().keep_days * 24 + 6) / 2 {
            if !world.ring.store().objects(&old).is_empty() {
                world.wait(2 * HOUR);
                assert_eq!(world.pass(), Outcome::Whole);
            }
        }
        assert!(
            world.ring.store().objects(&old).is_empty(),
            "old objects stay"
        );
        world.pass();
        assert_eq!(
            world.keepers[0].last,
            Some((Outcome::Whole, 0)),
            "a pass over equal data"
        );
        world.wait(FREEING_DELAY);
        let store = world.ring.store();
        let objects = store.objects(&bucket("home.copy"));
        let parts = objects.values().flat_map(|object| object.content.parts());
        let needed: u64 = parts
            .map(|part| part.size.div_ceil(BLOCK_BYTES as u64))
            .sum();
        let blocks = store.below(key::before(key::BLOCKS)).count() as u64;
        assert_eq!(blocks, needed, "blocks stay in use");
    }

    fn restore(&mut self) {
        let has_stray_keys = self.draw(4) == 0 && self.add_stray_keys();
        let rng = SeedableRng::from_seed(self.world.rng.random());
        self.world.begin_restore(rng);
        self.set_faults(true);
        for _ in 0..self.draw(3) {
            self.round();
            self.world.wait(HOUR);
        }
        self.set_faults(false);
        let world = &mut self.world;
        let outcome = world.pass();
        world.check_equal();
        if has_stray_keys {
            assert_eq!(world.pass(), Outcome::Blocked);
            let problem = world.keepers[0].status().problem;
            assert!(
                matches!(problem, Some(CopyProblem::Object(_))),
                "{problem:?}"
            );
        } else {
            assert_eq!(outcome, Outcome::Whole);
        }
    }

    /// Adds valid objects to a copy of keys, under names that the share does not cover.
    fn add_stray_keys(&mut self) -> bool {
        let Share::Keys(prefix) = &self.world.source.share else {
            return false;
        };
        let mut store = self.world.ring.store();
        let first = store.below(key::before("ohome.copy/")).next();
        let Some(value) = first.map(|(_, value)| value.clone()) else {
            return false;
        };
        let strays = ["strong/a", "lamp", "other/lamp/a"];
        for name in &strays[..if prefix.is_empty() { 1 } else { 3 }] {
            let name = ObjectName::new(bucket("home.copy"), name).unwrap();
            store.set(&key::object(&name), Some(value.clone()));
        }
        true
    }
}

/// Runs a world. Returns the message of the invariant that it breaks, if any.
fn violation(seed: u64, mutant: Option<Mutant>) -> Option<String> {
    let panic = catch_unwind(AssertUnwindSafe(|| Story::new(seed, mutant).run())).err()?;
    let text = panic.downcast_ref::<&str>().map(|text| text.to_string());
    Some(text.or(panic.downcast_ref().cloned()).unwrap_or_default())
}

fn number_from(variable: &str) -> Option<u64> {
    Some(std::env::var(variable).ok()?.parse().expect("a number"))
}

#[test]
fn worlds_keep_their_invariants() {
    if let Some(seed) = number_from("ROUNDEL_SITE_SEED") {
        let mut story = Story::new(seed, None);
        story.world.is_logged = true;
        return story.run();
    }
    let is_long = std::env::var_os("ROUNDEL_LONG").is_some();
    let default = if is_long { SEEDS_LONG } else { SEEDS_DEFAULT };
    let seeds = 0..number_from("ROUNDEL_SITE_SEEDS").unwrap_or(default);
    let failures = seeds.filter_map(|seed| {
        let replay = "cargo test --test site worlds_keep -- --nocapture";
        violation(seed, None).map(|it| format!("{it:.200}\n    ROUNDEL_SITE_SEED={seed} {replay}"))
    });
    let failures: Vec<String> = failures.take(10).collect();
    assert!(failures.is_empty(), "{}", failures.join("\n"));
}

#[test]
fn each_mutant_breaks_its_invariant() {
    for (mutant, message) in [
        (Mutant::RemoveAfterBrokenList, "the source still has"),
        (Mutant::ResumeUnderAnotherEtag, "fetched twice in one pass"),
        (Mutant::CountDaysByDate, "an old object went after"),
        (Mutant::SkipRingId, "another ring changed the copy"),
        (
            Mutant::ReplaceBeforeKept,
            "left the copy before it was kept",
        ),
        (Mutant::OneFolderForManyPasses, "an old object was replaced"),
    ] {
        let may_show = |seed: &u64| {
            let story = Story::new(*seed, None);
            match mutant {
                Mutant::RemoveAfterBrokenList => story.failure_rate >= 0.1,
                Mutant::ResumeUnderAnotherEtag => story.load == Load::Large,
                _ => story.load == Load::Small,
            }
        };
        let shows =
            |seed: &u64| violation(*seed, Some(mutant)).is_some_and(|it| it.contains(message));
        let seed = (0..MUTANT_SEEDS_MAX).filter(may_show).find(shows);
        let seed = seed.unwrap_or_else(|| panic!("{mutant:?} is not detected"));
        assert_eq!(
            violation(seed, None),
            None,
            "seed {seed} fails without a mutant"
        );
        println!("{mutant:?} is detected by seed {seed}");
    }
}
