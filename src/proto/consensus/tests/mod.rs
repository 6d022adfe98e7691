//! Seeded random walks of five boards. Every step checks that no committed entry is lost.
//!
//! `ROUNDEL_SEEDS` sets the number of seeds, and `ROUNDEL_SEED` runs a single one.

mod message;
mod walk;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use world::{Fault, Stats, World};

/// Each injected fault must be detected within this many seeds.
const SEEDS_MAX: u64 = 2_000;

fn env_number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Runs the walk of a seed. Returns the panic message if a check fails.
fn walk(seed: u64, fault: Option<Fault>) -> Result<Stats, String> {
    let run = AssertUnwindSafe(|| World::new(seed, fault).walk());
    catch_unwind(run).map_err(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        let text = text.or_else(|| cause.downcast_ref::<&str>().map(ToString::to_string));
        text.unwrap_or_default()
    })
}

#[test]
fn no_committed_entry_is_lost() {
    let seeds = match env_number("ROUNDEL_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=env_number("ROUNDEL_SEEDS").unwrap_or(500),
    };
    let mut total = Stats::default();
    for seed in seeds.clone() {
        match walk(seed, None) {
            Ok(stats) => total.add(&stats),
            Err(why) => panic!("seed {seed}: {why}"),
        }
    }
    println!("{seeds:?}: {total:?}");
    if seeds.start() != seeds.end() {
        // A walk in which nothing happens proves nothing.
        assert!(total.is_eventful(), "{total:?}");
    }
}

/// Returns the first seed that fails, with its message.
fn find_failing_seed(fault: Option<Fault>) -> Option<(u64, String)> {
    let most = env_number("ROUNDEL_SEEDS").unwrap_or(SEEDS_MAX);
    (1..=most).find_map(|seed| walk(seed, fault).err().map(|why| (seed, why)))
}

#[test]
fn every_driver_fault_is_detected() {
    for fault in [Fault::SentEarly, Fault::StartedAlone, Fault::LostLogVotes] {
        let found = find_failing_seed(Some(fault));
        println!("{fault:?}: {found:?}");
        assert!(found.is_some(), "nobody noticed {fault:?}");
    }
}
