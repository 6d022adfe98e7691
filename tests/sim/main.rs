//! The seeded simulator: the machine of the daemon, five at a time, through 300 virtual seconds of
//! loss, partitions, crashes, lying clocks and failing disks, all drawn from one number.
//!
//! One seed tells its story (with `ROUNDEL_KEYED=1` as a seed that is kept as `keyed`, without what
//! befalls keys):
//!
//! ```text
//! ROUNDEL_SEED=N cargo test --release -p roundel-proto --test sim replay -- --nocapture
//! ```
//!
//! `ROUNDEL_SEEDS` sets how many a campaign runs, `ROUNDEL_LONG=1` 30,000 of them; half are fixed,
//! counted from `ROUNDEL_FIRST_SEED` (0), so that a long campaign can be run in parts.
//!
//! Half of the worlds draw from dice of their own what keys do (`key`): boards that pair, an owner
//! who confirms, rotates and lets in, deaths in the middle of a hello and of a keyring's write, a
//! stolen card that lives on after it was revoked (`thief`), and traffic that is recorded and sent
//! again (`replay`). A campaign of its own puts cards back from a copy (`copied`), which
//! `ROUNDEL_COPIED=1` does in a replay.

mod campaign;
mod checker;
mod claim;
mod client;
mod copied;
mod dice;
mod disk;
mod driver;
mod entry;
mod fault;
mod forge;
mod haste;
mod history;
mod key;
mod key_file;
mod key_owner;
mod lease;
#[path = "../driver/listing.rs"]
mod listing;
mod lock;
mod mischief;
mod model;
mod mutant;
mod network;
mod node;
mod order;
mod planted;
#[path = "../driver/process.rs"]
mod process;
mod program;
mod replay;
mod script;
mod store;
mod strong;
mod thief;
mod world;
mod zave;

use std::time::{Duration, Instant};

use crate::dice::Dice;
use crate::fault::Faults;
use crate::mutant::Mutant;
use crate::world::World;

/// A tenth of a world's time is blocks that come and go.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Seeds of a campaign; a debug build is slow.
const SEEDS: usize = if cfg!(debug_assertions) { 16 } else { 1_000 };
const SEEDS_LONG: usize = 30_000;
/// Seeds within which a mutant is caught.
const MUTANT_SEEDS: u64 = 2_000;
/// Seeds under which thirty boards form a ring, and the longest that may take.
const FORMING_SEEDS: u64 = if cfg!(debug_assertions) { 1 } else { 20 };
const FORMING_TIME_MAX: Duration = Duration::from_secs(10);
/// Seeds each scenario is played under.
const SCENARIO_SEEDS: u64 = if cfg!(debug_assertions) { 1 } else { 5 };
/// Fresh seeds that may fail in a run: one in several thousand finds something, which is printed to
/// be looked into, and no change is to be refused by the luck of the draw. None may in a long
/// campaign.
const FRESH_FAILURES_MAX: usize = 1;
/// Failures after which a campaign ends.
const FAILURES_MAX: usize = 10;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

fn campaign_seeds() -> usize {
    let default = match std::env::var_os("ROUNDEL_LONG") {
        Some(_) => SEEDS_LONG,
        None => SEEDS,
    };
    number("ROUNDEL_SEEDS").map_or(default, |seeds| seeds as usize)
}

#[test]
fn worlds_of_many_seeds_keep_every_promise() {
    let count = campaign_seeds() as u64;
    let mut fresh = Dice::new(std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64);
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let fixed = first..first + count / 2;
    let drawn = (count / 2..count).map(|_| fresh.draw());
    let seeds: Vec<u64> = fixed.clone().chain(drawn).collect();
    let start = Instant::now();
    let tally = campaign::run_many(&seeds, campaign::run, Mutant::None, FAILURES_MAX);
    let took = start.elapsed().as_secs_f64();
    println!(
        "{} seeds in {took:.1} s ({:.0} a minute): {} steps, {} operations, {} failures",
        tally.runs,
        tally.runs as f64 * 60.0 / took,
        tally.steps,
        tally.operations,
        tally.failures.len()
    );
    println!("of keys: {:?}", tally.deeds);
    let known = |(seed, _): &&(u64, String)| fixed.contains(seed);
    assert_eq!(
        tally.failures.iter().filter(known).count(),
        0,
        "fixed seeds failed, see above"
    );
    let allowed = match std::env::var_os("ROUNDEL_LONG") {
        Some(_) => 0,
        None => FRESH_FAILURES_MAX,
    };
    let failed = tally.failures.len();
    assert!(
        failed <= allowed,
        "{failed} fresh seeds failed, see above; {allowed} may"
    );
}

/// One in so many seeds of a campaign is run once more, with a card put back from a copy, and in a
/// home of two boards.
const SEEDS_PER_COPY: u64 = 5;

#[test]
fn a_card_put_back_from_a_copy_breaks_no_promise() {
    let count = campaign_seeds() as u64 / SEEDS_PER_COPY;
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, campaign::run_copied, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_COPIED=1 replays them"
    );
}

#[test]
fn a_home_of_two_boards_breaks_no_promise() {
    let count = campaign_seeds() as u64 / SEEDS_PER_COPY;
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, campaign::run_pair, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_PAIR=1 replays them"
    );
}

/// What the clients of worlds with strong keys do, as `ROUNDEL_STRONG` names it in a replay, and
/// how many such worlds there are for one that uses locks.
const STRONG: [(&str, campaign::Run, u64); 4] = [
    ("keys", strong::run, 2),
    ("transactions", strong::run_transactions, 1),
    ("locks", strong::run_locks, 1),
    ("ruins", strong::run_ruins, 1),
];

fn strong_run(name: &str) -> campaign::Run {
    let found = STRONG.iter().find(|(known, ..)| *known == name);
    found.unwrap_or(&STRONG[0]).1
}

/// An eighth of a campaign's worlds for each share.
fn strong_worlds_keep_every_promise(name: &str) {
    let share = STRONG.iter().find(|(known, ..)| *known == name);
    let (_, run, share) = share.expect("it is one of them");
    let count = campaign_seeds() as u64 * share / 8;
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let start = Instant::now();
    let tally = campaign::run_many(&seeds, *run, Mutant::None, FAILURES_MAX);
    println!(
        "{} seeds in {:.1} s, {} failures",
        tally.runs,
        start.elapsed().as_secs_f64(),
        tally.failures.len()
    );
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_STRONG={name} replays them"
    );
}

#[test]
fn all_boards_end_with_the_program_that_their_owner_defined() {
    let count = campaign_seeds() as u64 / 10;
    let first = number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, program::run, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_PROGRAM=1 replays them"
    );
}

#[test]
fn strong_keys_have_one_order_under_every_fault() {
    strong_worlds_keep_every_promise("keys");
}

#[test]
fn transactions_have_one_order_under_every_fault() {
    strong_worlds_keep_every_promise("transactions");
}

#[test]
fn locks_have_one_holder_under_every_fault() {
    strong_worlds_keep_every_promise("locks");
}

#[test]
fn strong_keys_go_on_under_every_fault_of_cards() {
    strong_worlds_keep_every_promise("ruins");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..8 {
        let first = campaign::run(seed, Mutant::None, false);
        let second = campaign::run(seed, Mutant::None, false);
        assert_eq!(
            (first.trace, first.steps),
            (second.trace, second.steps),
            "seed {seed}"
        );
    }
}

/// Runs the seed `ROUNDEL_SEED` and prints every event, or runs seed 0 quietly.
#[test]
fn replay() {
    let seed = number("ROUNDEL_SEED");
    let (seed, verbose) = (seed.unwrap_or(0), seed.is_some());
    let is_set = |name| std::env::var_os(name).is_some();
    let outcome = match (is_set("ROUNDEL_KEYED"), is_set("ROUNDEL_COPIED")) {
        (true, _) => campaign::run_keyed(seed, verbose),
        (_, true) => campaign::run_copied(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_PAIR") => campaign::run_pair(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_PROGRAM") => program::run(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_STRONG") => {
            let name = std::env::var("ROUNDEL_STRONG").unwrap_or_default();
            strong_run(&name)(seed, Mutant::None, verbose)
        }
        _ => campaign::run(seed, Mutant::None, verbose),
    };
    println!(
        "seed {seed}: {} steps, trace {:016x}",
        outcome.steps, outcome.trace
    );
    if let Some(broken) = outcome.broken {
        panic!("{broken}");
    }
}

/// Every script of `scenario/`, under a few seeds each.
#[test]
fn scenarios_come_out_as_written() {
    let mut scripts: Vec<_> = std::fs::read_dir(folder("scenario"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    scripts.sort();
    assert!(scripts.len() >= 9, "scripts were found");
    let chosen = std::env::var("ROUNDEL_SCENARIO").ok();
    for path in scripts {
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        if chosen.as_ref().is_some_and(|chosen| *chosen != name) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for seed in 0..SCENARIO_SEEDS {
            let verbose = number("ROUNDEL_SEED") == Some(seed);
            println!("{name}, seed {seed}");
            script::play(&text, seed, verbose);
        }
    }
}

/// The power comes back for thirty boards at once, and discovery loses a third of what it sends.
#[test]
fn thirty_boards_that_start_at_once_form_one_ring() {
    let count = number("ROUNDEL_SEEDS").unwrap_or(FORMING_SEEDS);
    let mut took: Vec<(Duration, u64)> = (0..count).map(|seed| (forming(seed), seed)).collect();
    took.sort();
    let slow: Vec<_> = took.iter().rev().take(5).collect();
    println!(
        "{count} seeds: median {:?}, slowest {slow:?}",
        took[took.len() / 2].0
    );
    assert!(took[took.len() - 1].0 <= FORMING_TIME_MAX, "{slow:?}");
}

fn forming(seed: u64) -> Duration {
    let mut faults = Faults::none(30);
    faults.start_spread = Duration::from_millis(50);
    faults.hint_loss = 330_000;
    faults.loss = 10_000;
    let mut world = World::new(seed, faults, Mutant::None);
    world.verbose = number("ROUNDEL_SEED") == Some(seed);
    world.start_all();
    world.run_for(world.faults.start_spread);
    let until = world.now + FORMING_TIME_MAX * 2;
    campaign::wait(&mut world, until, checker::check_one_ring);
    Duration::from_micros(world.now.0)
}

/// Seeds that once found something; each file says what. One that is `keyed` was found before
/// worlds drew what befalls keys, and is played without; a `pair` is a home of two boards, and in a
/// `strong` one clients use strong keys, or `transactions` or `locks`.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn kept_seeds_stay_found() {
    let mut count = 0;
    for entry in std::fs::read_dir(folder("seed")).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (seed, run): (&str, campaign::Run) = match line.trim().split_once(' ') {
                Some((seed, "keyed")) => (seed, |seed, _, said| campaign::run_keyed(seed, said)),
                Some((seed, "pair")) => (seed, campaign::run_pair),
                Some((seed, "strong")) => (seed, strong::run),
                Some((seed, name)) if STRONG.iter().any(|(known, ..)| *known == name) => {
                    (seed, strong_run(name))
                }
                other => (line.trim(), {
                    assert!(other.is_none(), "{line}");
                    campaign::run
                }),
            };
            let seed: u64 = seed.parse().unwrap();
            let outcome = run(seed, Mutant::None, false);
            if let Some(broken) = outcome.broken {
                panic!("{}: {}", path.display(), campaign::failure(seed, &broken));
            }
            count += 1;
        }
    }
    assert!(count > 0, "seeds are kept");
}

/// Each mutant breaks a promise under some seed under which the product keeps them all.
fn catch(mutant: Mutant) {
    catch_in(campaign::run, mutant);
}

fn catch_in(run: campaign::Run, mutant: Mutant) {
    let seeds: Vec<u64> = (0..MUTANT_SEEDS).collect();
    let tally = campaign::run_many(&seeds, run, mutant, 1);
    let (seed, broken) = tally.failures.first().unwrap_or_else(|| {
        panic!("{mutant:?} was not caught within {} seeds", tally.runs);
    });
    println!(
        "{mutant:?} caught after {} seeds: seed {seed} {broken}",
        tally.runs
    );
    assert_eq!(run(*seed, Mutant::None, false).broken, None);
}

/// What decides on strong keys has tests that break its rules one by one. These are the lies of a
/// driver and a card.
#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutants_of_strong_keys_are_caught() {
    for mutant in [
        Mutant::SyncSkipped,
        Mutant::QuorumSkipped,
        Mutant::Duplicates,
    ] {
        catch_in(strong::run, mutant);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutants_of_leases_are_caught() {
    for mutant in [
        Mutant::LeasesForgotten,
        Mutant::LeasesOfThePast,
        Mutant::HeldIgnored,
    ] {
        catch_in(strong::run_locks, mutant);
    }
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_skips_the_sync_is_caught() {
    catch(Mutant::SyncSkipped);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_skips_the_quorum_is_caught() {
    catch(Mutant::QuorumSkipped);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_orders_by_wall_clock_is_caught() {
    catch(Mutant::WallClock);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_runs_duplicates_is_caught() {
    catch(Mutant::Duplicates);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_drops_tombstones_early_is_caught() {
    catch(Mutant::TombstonesDropped);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_skips_the_keyring_is_caught() {
    catch(Mutant::KeyringSkipped);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_forgets_revocations_is_caught() {
    catch(Mutant::RevocationsForgotten);
}

#[test]
#[cfg_attr(debug_assertions, ignore = "slow in a debug build: ./tests/run sim")]
fn mutant_that_places_by_liveness_is_caught() {
    catch(Mutant::PlacementByLiveness);
}

fn folder(name: &str) -> std::path::PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../tests/sim", name]
        .iter()
        .collect()
}
