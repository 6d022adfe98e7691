//! Scenarios: what rings of boards must do, told step by step over boards in memory.
//!
//! `ring` tells of a board's usual life. The other files have a theme each: boards that are away,
//! keys, codes, repair, mode `partial`. Worlds whose faults are drawn from a seed are `tests/sim`.

#[path = "../driver/mod.rs"]
mod driver;

mod absence;
mod ahead;
mod capacity;
mod code;
mod diskless;
mod doubt;
mod duty;
mod fingerprint;
mod history;
mod homecoming;
mod key;
mod large;
mod legacy;
mod lock;
mod mdns;
mod oversize;
mod owner;
mod pair;
mod partial;
mod past;
mod privacy;
mod program;
mod queue;
mod random;
mod recovery;
mod repair;
mod review;
mod revoked;
mod ring;
mod rollback;
mod strong;
mod way;

use std::time::Duration;

use roundel_base::call::{Call, Trouble};
use roundel_base::limit;

use crate::driver::World;

const SECOND: Duration = Duration::from_secs(1);

/// So many boards, by their places in a world.
fn all(count: usize) -> Vec<usize> {
    (0..count).collect()
}

/// Boards that have become one ring.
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
    world.ask(0, Call::Confirm { seen: None }).unwrap();
    world.run_for(limit::PAIRING_TIME);
    let id = world.nodes[2].id;
    world.ask(0, Call::Accept { id }).unwrap();
    world.heal();
    world.announce(2);
    world.converge(&all(3), SECOND * 60);
}

/// What a board finds wrong with itself and its ring.
fn troubles(world: &mut World, at: usize) -> Vec<Trouble> {
    world.overview(at).health.troubles
}

/// So many of the boards that keep copies are there, and so many would have to agree.
fn nobody_is_given_up(troubles: &[Trouble], there: usize, of: usize, needed: usize) -> bool {
    let holds = |it: &Trouble| match it {
        Trouble::Absent {
            giving_up: Some(it),
            holders,
            ..
        } => (it.present, *holders, it.needed) == (there, of, needed),
        _ => false,
    };
    troubles.iter().any(holds)
}
