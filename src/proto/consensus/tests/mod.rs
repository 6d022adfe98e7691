//! Random walks of five boards from a seed. Every step checks that nothing decided is lost.
//!
//! `ROUNDEL_SEEDS` sets how many a run takes, `ROUNDEL_SEED` walks one.

mod message;
mod walk;
mod world;

use std::panic::{AssertUnwindSafe, catch_unwind};

use super::rule::{BROKEN, Rule};
use world::{Fault, Stats, World};

/// Each planted fault has to show within so many seeds.
const SEEDS_MAX: u64 = 2_000;

fn number(name: &str) -> Option<u64> {
    std::env::var(name).ok()?.parse().ok()
}

/// Why the walk of a seed ended, if a check failed.
fn walk(seed: u64, fault: Option<Fault>) -> Result<Stats, String> {
    let run = AssertUnwindSafe(|| World::new(seed, fault).walk());
    catch_unwind(run).map_err(|cause| {
        let text = cause.downcast_ref::<String>().cloned();
        let text = text.or_else(|| cause.downcast_ref::<&str>().map(ToString::to_string));
        text.unwrap_or_default()
    })
}

#[test]
fn nothing_decided_is_lost() {
    let seeds = match number("ROUNDEL_SEED") {
        Some(seed) => seed..=seed,
        None => 1..=number("ROUNDEL_SEEDS").unwrap_or(500),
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

/// The seed that shows a fault, and what it showed.
fn find(fault: Option<Fault>) -> Option<(u64, String)> {
    let most = number("ROUNDEL_SEEDS").unwrap_or(SEEDS_MAX);
    (1..=most).find_map(|seed| walk(seed, fault).err().map(|why| (seed, why)))
}

#[test]
fn every_broken_rule_is_noticed() {
    for rule in [
        Rule::CastingVote,
        Rule::BothMajorities,
        Rule::NoneAhead,
        Rule::OwnCopyKept,
        Rule::OwnBallotCounted,
        Rule::ReadsConfirmed,
    ] {
        BROKEN.set(Some(rule));
        let found = find(None);
        BROKEN.set(None);
        println!("{rule:?}: {found:?}");
        assert!(found.is_some(), "nobody noticed that {rule:?} was broken");
    }
}

#[test]
fn every_fault_of_a_driver_is_noticed() {
    for fault in [Fault::SentEarly, Fault::StartedAlone, Fault::LostLogVotes] {
        let found = find(Some(fault));
        println!("{fault:?}: {found:?}");
        assert!(found.is_some(), "nobody noticed {fault:?}");
    }
}
