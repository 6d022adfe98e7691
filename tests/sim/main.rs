//! The deterministic simulator. It runs five of the daemon's state machines through 300 virtual
//! seconds of packet loss, partitions, crashes, wrong clocks and failing disks, all drawn from one
//! seed.
//!
//! To replay a seed and print its events (add `ROUNDEL_KEYED=1` for a regression seed marked
//! `keyed`, which runs without cluster key events):
//!
//! ```text
//! ROUNDEL_SEED=N cargo test --release -p roundel-proto --test sim replay -- --nocapture
//! ```
//!
//! `ROUNDEL_SEEDS` sets the number of seeds in a campaign, and `ROUNDEL_LONG=1` runs 30,000. Half
//! of them are fixed and count up from `ROUNDEL_FIRST_SEED` (default 0), so that a long campaign
//! can be run in parts.
//!
//! Half of the worlds also draw cluster key events from a separate generator (`key`): pairing; an
//! owner who confirms, rotates and accepts boards; crashes during a hello or a keyring write; a
//! stolen SD card that keeps running after its revocation (`thief`); and replayed traffic
//! (`replay`). A separate campaign restores SD cards from a backup (`restore`); replay its seeds
//! with `ROUNDEL_COPIED=1`.

mod aside;
mod campaign;
mod checker;
mod claim;
mod client;
mod disk;
mod driver;
mod early_expiry;
mod entry;
mod etcd;
mod fault;
mod file;
mod folder;
mod forge;
mod history;
mod history_tests;
mod key;
mod key_file;
mod key_owner;
mod lease;
#[path = "../driver/listing.rs"]
mod listing;
mod lock;
mod merge;
mod model;
mod mutant;
mod nemesis;
mod network;
mod node;
#[path = "../driver/process.rs"]
mod process;
mod program;
mod read_write;
mod replay;
mod restore;
mod rng;
mod scheduled;
mod script;
mod store;
mod strong;
#[path = "../driver/task.rs"]
mod task;
mod thief;
mod version;
mod world;
mod zave;

use std::time::{Duration, Instant};

use crate::fault::Faults;
use crate::mutant::Mutant;
use crate::rng::SimRng;
use crate::world::World;

/// Allocation takes a tenth of a world's run time, so use a fast allocator.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

/// Number of seeds in a campaign. The smallest share of a workload is a tenth.
const SEEDS: usize = 10;
const SEEDS_LONG: usize = 30_000;
/// Seeds that are run twice, to compare their traces.
const REPEATED_SEEDS: u64 = 2;
const REPEATED_SEEDS_LONG: u64 = 8;
/// A mutant must be caught within this many seeds.
const MUTANT_SEEDS: u64 = 2_000;
/// Number of seeds under which thirty boards form a ring, and the longest that may take.
const FORMING_SEEDS: u64 = 2;
const FORMING_SEEDS_LONG: u64 = 20;
const FORMING_TIME_MAX: Duration = Duration::from_secs(10);
/// Number of seeds under which each scenario is played.
const SCENARIO_SEEDS: u64 = 1;
const SCENARIO_SEEDS_LONG: u64 = 5;
/// Number of random seeds that may fail in a run. One in several thousand finds a bug, which is
/// printed for investigation, and bad luck should not block an unrelated change. A long campaign
/// allows no failure.
const FRESH_FAILURES_MAX: usize = 1;
/// A campaign stops after this many failures.
const FAILURES_MAX: usize = 10;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Returns `long` if `ROUNDEL_LONG` is set, and otherwise `short`.
fn by_length<T>(short: T, long: T) -> T {
    std::env::var_os("ROUNDEL_LONG").map_or(short, |_| long)
}

fn campaign_seeds() -> usize {
    let default = by_length(SEEDS, SEEDS_LONG);
    env_number("ROUNDEL_SEEDS").map_or(default, |seeds| seeds as usize)
}

#[test]
fn invariants_hold_under_random_faults() {
    let count = campaign_seeds() as u64;
    let mut fresh = SimRng::new(std::time::UNIX_EPOCH.elapsed().unwrap().as_nanos() as u64);
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let fixed = first..first + count / 2;
    let drawn = (count / 2..count).map(|_| fresh.next_u64());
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
    println!("of keys: {:?}", tally.key_stats);
    let known = |(seed, _): &&(u64, String)| fixed.contains(seed);
    assert_eq!(
        tally.failures.iter().filter(known).count(),
        0,
        "fixed seeds failed, see above"
    );
    let allowed = by_length(FRESH_FAILURES_MAX, 0);
    let failed = tally.failures.len();
    assert!(
        failed <= allowed,
        "{failed} fresh seeds failed, see above; {allowed} may"
    );
}

/// One in this many seeds of a campaign is also run with a restored SD card, and in a ring of two
/// boards.
const SEEDS_PER_VARIANT: u64 = 5;

#[test]
fn invariants_hold_with_a_restored_card() {
    let count = campaign_seeds() as u64 / SEEDS_PER_VARIANT;
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, campaign::run_restored, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_COPIED=1 replays them"
    );
}

#[test]
fn invariants_hold_in_a_ring_of_two() {
    let count = campaign_seeds() as u64 / SEEDS_PER_VARIANT;
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, campaign::run_pair, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_PAIR=1 replays them"
    );
}

/// The strong key workloads: the name in `ROUNDEL_STRONG`, the runner, and the share of seeds
/// relative to `locks`.
const STRONG_WORKLOADS: [(&str, campaign::Run, u64); 5] = [
    ("keys", strong::run, 2),
    ("transactions", strong::run_transactions, 1),
    ("locks", strong::run_locks, 1),
    ("ruins", strong::run_storage_faults, 1),
    ("etcd", strong::run_etcd, 2),
];

fn strong_run(name: &str) -> campaign::Run {
    let found = STRONG_WORKLOADS.iter().find(|(known, ..)| *known == name);
    found.unwrap_or(&STRONG_WORKLOADS[0]).1
}

/// Runs the named workload on an eighth of a campaign's seeds per share.
fn run_strong_campaign(name: &str) {
    let share = STRONG_WORKLOADS.iter().find(|(known, ..)| *known == name);
    let (_, run, share) = share.expect("it is one of them");
    let count = campaign_seeds() as u64 * share / 8;
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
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
fn programs_converge_under_random_faults() {
    let count = campaign_seeds() as u64 / 10;
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let tally = campaign::run_many(&seeds, program::run, Mutant::None, FAILURES_MAX);
    println!("{} seeds, {} failures", tally.runs, tally.failures.len());
    assert!(
        tally.failures.is_empty(),
        "see above; ROUNDEL_PROGRAM=1 replays them"
    );
}

#[test]
fn files_survive_random_faults_and_unused_blocks_are_freed() {
    run_file_campaign(file::run, "ROUNDEL_FILES");
}

#[test]
fn history_keeps_each_version_for_its_time_under_random_faults() {
    run_file_campaign(version::run, "ROUNDEL_HISTORY");
}

#[test]
fn folders_lose_no_file_and_grant_no_conflicting_locks_under_random_faults() {
    run_file_campaign(folder::run, "ROUNDEL_FOLDERS");
}

fn run_file_campaign(run: campaign::Run, variable: &str) {
    let count = env_number("ROUNDEL_FILE_SEEDS").unwrap_or(campaign_seeds() as u64 / 5);
    let first = env_number("ROUNDEL_FIRST_SEED").unwrap_or(0);
    let seeds: Vec<u64> = (first..first + count).collect();
    let start = Instant::now();
    let tally = campaign::run_many(&seeds, run, Mutant::None, FAILURES_MAX);
    let took = start.elapsed().as_secs_f64();
    println!(
        "{} seeds in {took:.1} s, {} failures",
        tally.runs,
        tally.failures.len()
    );
    assert!(
        tally.failures.is_empty(),
        "see above; {variable}=1 replays them"
    );
}

#[test]
fn strong_keys_are_linearizable_under_random_faults() {
    run_strong_campaign("keys");
}

#[test]
fn transactions_are_linearizable_under_random_faults() {
    run_strong_campaign("transactions");
}

#[test]
fn locks_are_exclusive_under_random_faults() {
    run_strong_campaign("locks");
}

#[test]
fn strong_keys_recover_from_any_storage_faults() {
    run_strong_campaign("ruins");
}

#[test]
fn calls_and_events_of_etcd_follow_the_log_under_random_faults() {
    run_strong_campaign("etcd");
}

#[test]
fn the_same_seed_gives_the_same_trace() {
    for seed in 0..by_length(REPEATED_SEEDS, REPEATED_SEEDS_LONG) {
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
    let seed = env_number("ROUNDEL_SEED");
    let (seed, verbose) = (seed.unwrap_or(0), seed.is_some());
    let is_set = |name| std::env::var_os(name).is_some();
    let outcome = match (is_set("ROUNDEL_KEYED"), is_set("ROUNDEL_COPIED")) {
        (true, _) => campaign::run_keyed(seed, verbose),
        (_, true) => campaign::run_restored(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_PAIR") => campaign::run_pair(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_FILES") => file::run(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_HISTORY") => version::run(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_FOLDERS") => folder::run(seed, Mutant::None, verbose),
        _ if is_set("ROUNDEL_MERGE") => merge::run(seed, Mutant::None, verbose),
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
    if let Some(violation) = outcome.violation {
        panic!("{violation}");
    }
}

/// Plays every script in `scenario/` under a few seeds.
#[test]
fn scenario_scripts_pass() {
    let mut scripts: Vec<_> = std::fs::read_dir(folder("scenario"))
        .unwrap()
        .map(|entry| entry.unwrap().path())
        .collect();
    scripts.sort();
    assert!(scripts.len() >= 9, "scripts were found");
    let chosen = std::env::var("ROUNDEL_SCENARIO").ok();
    let seeds = by_length(SCENARIO_SEEDS, SCENARIO_SEEDS_LONG);
    for path in scripts {
        let name = path.file_stem().unwrap().to_string_lossy().into_owned();
        if chosen.as_ref().is_some_and(|chosen| *chosen != name) {
            continue;
        }
        let text = std::fs::read_to_string(&path).unwrap();
        for seed in 0..seeds {
            let verbose = env_number("ROUNDEL_SEED") == Some(seed);
            println!("{name}, seed {seed}");
            script::play(&text, seed, verbose);
        }
    }
}

/// Power returns for thirty boards at once, and discovery loses a third of its messages.
#[test]
fn thirty_boards_that_start_at_once_form_one_ring() {
    let count = env_number("ROUNDEL_SEEDS").unwrap_or(by_length(FORMING_SEEDS, FORMING_SEEDS_LONG));
    let mut took: Vec<(Duration, u64)> =
        (0..count).map(|seed| (time_to_form(seed), seed)).collect();
    took.sort();
    let slow: Vec<_> = took.iter().rev().take(5).collect();
    println!(
        "{count} seeds: median {:?}, slowest {slow:?}",
        took[took.len() / 2].0
    );
    assert!(took[took.len() - 1].0 <= FORMING_TIME_MAX, "{slow:?}");
}

fn time_to_form(seed: u64) -> Duration {
    let mut faults = Faults::none(30);
    faults.start_spread = Duration::from_millis(50);
    faults.hint_loss = 330_000;
    faults.loss = 10_000;
    let mut world = World::new(seed, faults, Mutant::None);
    world.verbose = env_number("ROUNDEL_SEED") == Some(seed);
    world.start_all();
    world.run_for(world.faults.start_spread);
    let until = world.now + FORMING_TIME_MAX * 2;
    campaign::wait(&mut world, until, checker::check_one_ring);
    Duration::from_micros(world.now.0)
}

/// Replays the seeds that once found a bug; each file in `seed/` describes its bug. A seed marked
/// `keyed` runs without cluster key events, `pair` in a ring of two boards, and `files`, `merge`,
/// `strong`, `transactions`, `locks` or `etcd` with that workload.
#[test]
fn regression_seeds_pass() {
    let mut count = 0;
    for entry in std::fs::read_dir(folder("seed")).unwrap() {
        let path = entry.unwrap().path();
        let text = std::fs::read_to_string(&path).unwrap();
        for line in text.lines().filter(|line| !line.starts_with('#')) {
            let (seed, run): (&str, campaign::Run) = match line.trim().split_once(' ') {
                Some((seed, "keyed")) => {
                    (seed, |seed, _, verbose| campaign::run_keyed(seed, verbose))
                }
                Some((seed, "files")) => (seed, file::run),
                Some((seed, "folders")) => (seed, folder::run),
                Some((seed, "history")) => (seed, version::run),
                Some((seed, "merge")) => (seed, merge::run),
                Some((seed, "pair")) => (seed, campaign::run_pair),
                Some((seed, "strong")) => (seed, strong::run),
                Some((seed, name)) if STRONG_WORKLOADS.iter().any(|(known, ..)| *known == name) => {
                    (seed, strong_run(name))
                }
                other => (line.trim(), {
                    assert!(other.is_none(), "{line}");
                    campaign::run
                }),
            };
            let seed: u64 = seed.parse().unwrap();
            let outcome = run(seed, Mutant::None, false);
            if let Some(violation) = outcome.violation {
                panic!(
                    "{}: {}",
                    path.display(),
                    campaign::failure_message(seed, &violation)
                );
            }
            count += 1;
        }
    }
    assert!(count > 0, "seeds are kept");
}

/// Asserts that the mutant violates an invariant under some seed that the real code passes.
fn assert_caught(mutant: Mutant) {
    assert_caught_in(campaign::run, mutant);
}

fn assert_caught_in(run: campaign::Run, mutant: Mutant) {
    let seeds: Vec<u64> = (0..MUTANT_SEEDS).collect();
    let tally = campaign::run_many(&seeds, run, mutant, 1);
    let (seed, violation) = tally.failures.first().unwrap_or_else(|| {
        panic!("{mutant:?} was not caught within {} seeds", tally.runs);
    });
    println!(
        "{mutant:?} caught after {} seeds: seed {seed} {violation}",
        tally.runs
    );
    assert_eq!(run(*seed, Mutant::None, false).violation, None);
}

/// Consensus has its own tests that break its rules one by one. These mutants are faults of the
/// driver and the storage.
#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutants_of_strong_keys_are_caught() {
    for mutant in [
        Mutant::SyncSkipped,
        Mutant::QuorumSkipped,
        Mutant::Duplicates,
    ] {
        assert_caught_in(strong::run, mutant);
    }
}

#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutants_of_etcd_are_caught() {
    for mutant in [
        Mutant::CreateRevisionReset,
        Mutant::PagesOfTwoRevisions,
        Mutant::RevisionSplit,
        Mutant::TxnHalfApplied,
        Mutant::VersionsBeforeRaise,
        Mutant::Duplicates,
    ] {
        assert_caught_in(strong::run_etcd, mutant);
    }
}

#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutants_of_files_are_caught() {
    for mutant in [
        Mutant::HoldsIgnored,
        Mutant::FiltersLost,
        Mutant::ClaimRemovedBlindly,
    ] {
        assert_caught_in(file::run, mutant);
    }
}

#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutants_of_leases_are_caught() {
    for mutant in [
        Mutant::LeasesForgotten,
        Mutant::LeasesOfThePast,
        Mutant::HeldIgnored,
    ] {
        assert_caught_in(strong::run_locks, mutant);
    }
}

#[test]
fn mutant_that_skips_the_sync_is_caught() {
    assert_caught(Mutant::SyncSkipped);
}

#[test]
fn mutant_that_skips_the_quorum_is_caught() {
    assert_caught(Mutant::QuorumSkipped);
}

#[test]
fn mutant_that_orders_by_wall_clock_is_caught() {
    assert_caught(Mutant::WallClock);
}

#[test]
fn mutant_that_runs_duplicates_is_caught() {
    assert_caught(Mutant::Duplicates);
}

#[test]
fn mutant_that_drops_tombstones_early_is_caught() {
    assert_caught(Mutant::TombstonesDropped);
}

#[test]
fn mutant_that_skips_the_keyring_is_caught() {
    assert_caught(Mutant::KeyringSkipped);
}

#[test]
#[ignore = "searches many seeds: ./tests/run --long"]
fn mutant_that_forgets_revocations_is_caught() {
    assert_caught(Mutant::RevocationsForgotten);
}

#[test]
fn mutant_that_places_by_liveness_is_caught() {
    assert_caught(Mutant::PlacementByLiveness);
}

fn folder(name: &str) -> std::path::PathBuf {
    [env!("CARGO_MANIFEST_DIR"), "../../tests/sim", name]
        .iter()
        .collect()
}
