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

use roundel_base::call::Trouble;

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
