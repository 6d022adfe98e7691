//! Scenario tests: the required behaviour of rings, step by step, with boards in memory.
//!
//! `ring` covers a board's normal life cycle. Each other file has one theme, such as offline
//! boards, cluster keys, join codes, repair or mode `partial`. Random faults drawn from a seed are
//! in `tests/sim`.

#[path = "../driver/mod.rs"]
mod driver;

mod absence;
mod block;
mod capacity;
mod clone;
mod code;
mod confirmation;
mod contents;
mod diskless;
mod exclusion;
mod expiry;
mod file;
mod fingerprint;
mod folder;
mod follow;
mod future_clock;
mod history;
mod import;
mod joining;
mod joining_campaign;
mod key;
mod key_campaign;
mod large;
mod legacy;
mod lock;
mod mdns;
mod merged;
mod outgrown;
mod outsider;
mod oversize;
mod owner;
mod pair;
mod partial;
mod privacy;
mod program;
mod quarantine;
mod queue;
mod raise;
mod random;
mod reachability;
mod reading;
mod reading_campaign;
mod recovery;
mod rejoin;
mod repair;
mod reset;
mod restore;
mod revoked;
mod ring;
mod rollback;
mod room;
mod safety;
mod scan;
mod schedule;
mod slow_disk;
mod strong;
mod undo;
mod version;

use std::time::Duration;

use roundel_base::call::Call;
use roundel_base::health::{Data, Outage, Problem};
use roundel_base::limit;

use crate::driver::World;

const SECOND: Duration = Duration::from_secs(1);

/// The indexes of the first `count` boards.
fn all(count: usize) -> Vec<usize> {
    (0..count).collect()
}

/// Starts `count` boards and waits until they form one ring.
fn formed(count: usize) -> World {
    let mut world = World::new(count);
    world.start_all();
    world.converge(&all(count), SECOND * 4);
    world
}

/// Boards 0 and 1 as one ring and board 2 as another, cut off from them. None was given a key.
fn pair_and_outsider() -> World {
    let mut world = World::new(3);
    world.key = None;
    world.partition(&[&[0, 1], &[2]]);
    world.start_all();
    world.run_for(SECOND * 4);
    world
}

/// Confirms the ring of [`pair_and_outsider`], admits board 2 and waits until it has joined.
fn admit_outsider(world: &mut World) {
    world.request(0, Call::Confirm { seen: None }).unwrap();
    world.run_for(limit::REVOKED_KEY_TIME);
    let id = world.nodes[2].id;
    world.request(0, Call::Accept { id }).unwrap();
    world.heal();
    world.announce(2);
    world.converge(&all(3), SECOND * 60);
}

/// What a board finds wrong with itself and its ring.
fn problems(world: &mut World, at: usize) -> Vec<Problem> {
    world.overview(at).health.problems
}

/// Whether a removal is reported with `present` of `total` storage members online, where `needed`
/// must agree.
fn is_removal_blocked(problems: &[Problem], present: usize, total: usize, needed: usize) -> bool {
    let holds = |it: &Problem| match it {
        Problem::Outage(Outage::Offline(it)) => it.votes == Some([present, total, needed]),
        _ => false,
    };
    problems.iter().any(holds)
}

fn reports_lost_records(world: &mut World, at: usize) -> bool {
    let is_loss = |it: &Problem| matches!(it, Problem::Data(Data::Lost { .. }));
    problems(world, at).iter().any(is_loss)
}
