//! Draws a world from a seed, and runs it: formation, faults, recovery and rest.
//!
//! `ROUNDEL_COUNCIL_SEEDS`, or else `ROUNDEL_SEEDS`, sets the number of seeds.
//! `ROUNDEL_COUNCIL_SEED` replays one, and prints each message.

use std::ops::Range;
use std::panic::{AssertUnwindSafe, catch_unwind};

use roundel_base::rng::{Rng, RngExt, seeded};

use super::key::{Key, name, seat};
use super::liar::{LIES, Lie};
use super::world::{Event, Faults, World};
use crate::machine::{RECORD, Rows};
use crate::wire::{Action, Subject, VALUE_BYTES_MAX};

/// The seconds for which faults occur.
const FAULT_TIME_S: u64 = 50;
const OUTAGE_MS_MAX: u64 = 15_000;
/// Seeds that have found faults: a write cut short, and a newcomer's first change.
const FIXED_SEEDS: [u64; 2] = [73, 1_084];

/// The sites of a world, in the order of their numbers: the honest ones that stay, at most one
/// that goes, the faulty ones, and at most one newcomer.
#[derive(Debug)]
struct Plan {
    staying: usize,
    faulty: Range<usize>,
    sites: usize,
    /// The lies of each faulty site. One without lies loses its record.
    lies: Vec<Vec<Lie>>,
    /// The probability of each link that is not part of the circle.
    density: f64,
    faults: Faults,
    /// The probabilities in each second that a link or a board fails, and that a client comes.
    outage: f64,
    load: f64,
    value_bytes: usize,
    /// The site of which two boards drive.
    doubled: Option<usize>,
    /// The site whose writes have several transactions.
    splitting: Option<usize>,
    /// The site that replaces a board.
    renewing: Option<usize>,
}

fn pick<T: Copy>(rng: &mut Rng, choices: &[T]) -> T {
    choices[rng.random_range(0..choices.len())]
}

impl Plan {
    fn draw(rng: &mut Rng) -> Self {
        let sites = pick(rng, &[1, 2, 3, 3, 4, 4, 4, 4, 4, 4, 4, 4, 5, 5, 6, 7]);
        let members = sites - usize::from(sites > 1 && rng.random_bool(0.2));
        let lasting = members - usize::from(members > 1 && rng.random_bool(0.2));
        let faulty = ((lasting - 1) / 3).saturating_sub(rng.random_bool(0.15).into());
        let staying = lasting - faulty;
        let mut lies =
            |_| Vec::from_iter((0..pick(rng, &[0, 1, 1, 1, 1, 2, 3])).map(|_| pick(rng, &LIES)));
        let lies = (0..faulty).map(&mut lies).collect();
        let mut any = |share| rng.random_bool(share).then(|| rng.random_range(0..staying));
        Plan {
            staying,
            faulty: members - faulty..members,
            sites,
            lies,
            doubled: any(0.3),
            // A site whose write is cut short needs the state of another.
            splitting: any(0.3).filter(|_| lasting > 1),
            renewing: any(0.3),
            density: pick(rng, &[0.0, 0.0, 0.4, 1.0]),
            faults: Faults {
                loss: pick(rng, &[0.0, 0.03, 0.1, 0.3]),
                repetition: pick(rng, &[0.0, 0.1]),
                delay_ms_max: pick(rng, &[10, 100, 700, 2_500]),
                write_ms_max: pick(rng, &[5, 50, 500]),
                crash: pick(rng, &[0.0, 0.03, 0.1, 0.25]),
            },
            outage: pick(rng, &[0.0, 0.05, 0.2]),
            load: pick(rng, &[0.1, 0.3]),
            value_bytes: pick(rng, &[1, 1, 1, 1, 1, 1, 1, VALUE_BYTES_MAX]),
        }
    }

    /// Closes the circle. Every site gets a link to an honest one that stays.
    fn connect(&self, world: &mut World) {
        world.link(0, self.sites - 1, true);
        for site in 1..self.sites {
            world.link(site - 1, site, true);
            for other in 0..site {
                if world.chance(self.density) {
                    world.link(site, other, true);
                }
            }
        }
        for site in self.staying..self.sites {
            if world.neighbours(site)[0] >= self.staying {
                world.link(site, site % self.staying, true);
            }
        }
    }

    fn begin_faults(&self, world: &mut World) {
        world.faults = self.faults;
        world.oracle.faulty = self.faulty.clone().collect();
        for (site, lies) in self.faulty.clone().zip(&self.lies) {
            world.sites[site].lies = lies.clone();
            if lies.contains(&Lie::Twins) {
                world.add_board(site, true);
            }
        }
        if let Some(site) = self.splitting {
            world.sites[site].bytes_max = pick(&mut world.rng, &[1, 1, 5_000]);
        }
        if let Some(site) = self.renewing {
            world.sites[site].drivers = vec![1];
            world.restart(site, 0);
        }
        if let Some(site) = self.doubled {
            world.add_board(site, false);
        }
    }

    /// Requests the change of the charter with this number, if the plan has it.
    fn amend(&self, world: &mut World, number: usize) {
        let is_own = world.chance(0.5);
        let subject = match (number, self.renewing) {
            (0, _) if self.faulty.end < self.sites => {
                Subject::Admit(seat(self.faulty.end, &[0, 1]))
            }
            (1, _) if self.staying < self.faulty.start => match is_own {
                true => return world.request(self.staying, Action::Leave),
                false => Subject::Dismiss(name(self.staying)),
            },
            (2, Some(site)) => match is_own {
                true => return world.request(site, Action::SetKeys(seat(site, &[1, 2]).keys)),
                false => Subject::Admit(seat(site, &[1, 2])),
            },
            _ => return,
        };
        (0..self.faulty.start).for_each(|site| world.request(site, Action::Move(subject.clone())));
    }

    /// Causes the faults and requests of one second. `backups` has earlier rows of each site.
    fn disturb(&self, world: &mut World, backups: &mut [Rows]) {
        let site = world.rng.random_range(0..self.sites);
        if world.chance(self.load) {
            let action = world.random_write(self.value_bytes);
            world.request(site, action);
        }
        let neighbours = world.neighbours(site);
        if world.chance(self.outage) && !neighbours.is_empty() {
            let other = pick(&mut world.rng, &neighbours);
            world.link(site, other, false);
            world.schedule(OUTAGE_MS_MAX, Event::Link(site, other, true));
        } else if world.chance(self.outage) {
            for other in neighbours {
                world.link(site, other, false);
                world.schedule(OUTAGE_MS_MAX, Event::Link(site, other, true));
            }
            world.restart(site, 8_000);
        }
        if self.faulty.contains(&site) && world.sites[site].lies.is_empty() && world.chance(0.3) {
            let mut rows = std::mem::replace(&mut backups[site], world.stores[site].rows.clone());
            if world.chance(0.3) {
                rows.remove(RECORD);
            }
            world.recover(site, rows);
        }
        // The new board drives only once its ring has stored the charter with its key.
        if let Some(site) = self.renewing
            && let Some(ledger) = world.boards[site]
                .council
                .as_ref()
                .and_then(|it| it.ledger())
            && let Some(seat) = ledger.charter().seat(&name(site))
            && seat.keys.contains(&Key::new(site, 2).public())
        {
            world.sites[site].drivers = vec![1, 2];
        }
    }

    fn run(&self, world: &mut World) {
        world.form(self.faulty.end);
        self.connect(world);
        self.begin_faults(world);
        let mut backups: Vec<Rows> = world.stores.iter().map(|it| it.rows.clone()).collect();
        let times = [0; 3].map(|_| world.rng.random_range(0..FAULT_TIME_S));
        for second in 0..FAULT_TIME_S {
            (0..3)
                .filter(|it| times[*it] == second)
                .for_each(|it| self.amend(world, it));
            self.disturb(world, &mut backups);
            world.tick();
        }
        // The liars go on, and the second board of a site stops.
        world.faults = Faults::default();
        if self.doubled.is_some() {
            world.retire(world.boards.len() - 1);
        }
        let (site, action) = (
            world.rng.random_range(0..self.staying),
            world.random_write(1),
        );
        world.request(site, action);
        (0..OUTAGE_MS_MAX / 1_000 + 1).for_each(|_| world.tick());
        world.converge();
        world.rest();
        check_totals(world);
    }
}

/// Checks all proofs, and that writes and traffic follow the rounds instead of the liars' messages.
fn check_totals(world: &World) {
    let ledger = world.machine(0).ledger().unwrap();
    (ledger.entries("")).for_each(|it| world.oracle.check_proof(ledger, &it.key));
    let rounds = world.oracle.rounds.len() + ledger.height() as usize;
    for number in world.honest_members() {
        let (site, sites) = (&world.sites[number], world.sites.len());
        assert!(
            site.writes <= 3 * rounds + 2 * site.starts + sites,
            "{number} writes too often"
        );
        let bytes_max = (rounds + site.starts) * sites * 64 * 1_024;
        assert!(site.sent_bytes <= bytes_max, "{number} sends too much");
    }
}

/// A defect that the worlds must detect. Those of the machine are patches in `tests/mutant`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Mutant {
    /// The store does not check the version of the record.
    AnyVersion,
}

/// Runs a seed, and returns the message of its failure.
fn run(seed: u64, mutant: Option<Mutant>, is_traced: bool) -> Option<String> {
    let plan = Plan::draw(&mut seeded([3; 32], seed));
    let result = catch_unwind(AssertUnwindSafe(|| {
        let mut world = World::new(seed, plan.sites);
        world.is_version_expected = mutant != Some(Mutant::AnyVersion);
        world.is_traced = is_traced;
        plan.run(&mut world);
    }));
    let panic = result.err()?;
    let text = panic.downcast_ref::<&str>().map(|it| (*it).to_owned());
    let text = text.or_else(|| panic.downcast_ref::<String>().cloned());
    Some(format!("{}\n{plan:?}", text.unwrap_or_default()))
}

fn variable(name: &str) -> Option<u64> {
    std::env::var(name).ok().map(|it| it.parse().expect(name))
}

fn is_long() -> bool {
    std::env::var_os("ROUNDEL_LONG").is_some()
}

#[test]
fn worlds_keep_the_invariants() {
    let count = variable("ROUNDEL_COUNCIL_SEEDS").or_else(|| variable("ROUNDEL_SEEDS"));
    let count = count.unwrap_or(if is_long() { 5_000 } else { 30 });
    let replayed = variable("ROUNDEL_COUNCIL_SEED");
    let seeds = (0..count).chain(FIXED_SEEDS.into_iter().filter(|it| *it >= count));
    for seed in replayed.map_or(seeds.collect(), |it| vec![it]) {
        if let Some(failure) = run(seed, None, replayed.is_some()) {
            panic!(
                "{failure}\nreplay: ROUNDEL_COUNCIL_SEED={seed} \
                 cargo test -p roundel-council tests::seed::worlds -- --nocapture"
            );
        }
    }
}

#[test]
fn worlds_detect_a_store_that_ignores_the_version() {
    // The first seed that detects it, so that the search is short.
    let mut seeds = if is_long() { 0 } else { 36 }..2_000;
    let found = seeds.find(|seed| run(*seed, Some(Mutant::AnyVersion), false).is_some());
    let seed = found.expect("no seed detects the mutant");
    assert_eq!(run(seed, None, false), None, "seed {seed} fails by itself");
}
