//! Experiments on a large ring: growing it, measuring lookups, and killing half of its boards.

use roundel_base::id::Id;
use roundel_base::rng::RngExt;

use crate::world::World;

/// Length of the successor list, for a ring that must survive losing half of its boards at once.
/// All 20 entries of a list fail with a probability of one in a million.
const R: usize = 20;
/// Rounds within which a ring without churn must reach the awaited state.
const ROUNDS_MAX: usize = 100;

/// The results of a series of lookups.
pub struct Outcome {
    /// Hop counts of the lookups that found a board, sorted.
    pub hops: Vec<usize>,
    /// Number of lookups that found no board or not the primary.
    pub bad: usize,
}

impl Outcome {
    /// The mean hop count.
    pub fn mean(&self) -> f64 {
        self.hops.iter().sum::<usize>() as f64 / self.hops.len() as f64
    }

    /// The 99th percentile of the hop count.
    pub fn p99(&self) -> usize {
        self.hops[self.hops.len() * 99 / 100]
    }
}

/// Grows a ring to `boards` boards.
pub fn grow(boards: usize) -> World {
    let mut world = World::new(R, 5);
    while world.boards.len() < boards {
        let more = world.boards.len().min(boards - world.boards.len());
        world.start_joins(more);
        world.settle();
        for _ in 0..6 {
            world.tick();
            world.settle();
        }
    }
    world
}

/// Runs rounds until `condition` holds, and returns their number.
///
/// # Panics
/// If it does not hold within `ROUNDS_MAX` rounds.
pub fn rounds_until(world: &mut World, condition: impl Fn(&World) -> bool) -> usize {
    let mut rounds = 0;
    while !condition(world) {
        assert!(rounds < ROUNDS_MAX, "not reached in {ROUNDS_MAX} rounds");
        world.tick();
        world.settle();
        rounds += 1;
    }
    rounds
}

/// Looks up random points from random boards.
pub fn look_up(world: &mut World, lookups: usize) -> Outcome {
    let members = world.members();
    let mut hops = Vec::new();
    let mut bad = 0;
    for _ in 0..lookups {
        let point = Id::of(&world.rng.random::<[u8; 16]>());
        let from = members[world.rng.random_range(0..members.len())];
        let lookup = world.find(from, point);
        world.settle();
        let found = world.found.remove(&lookup).expect("the lookup ended");
        let right = world.true_primary(&point);
        bad += usize::from(found.as_ref().is_none_or(|found| found.owner != right));
        hops.extend(found.map(|found| found.hops()));
    }
    hops.sort_unstable();
    Outcome { hops, bad }
}

/// Kills a random half of the boards.
pub fn kill_half(world: &mut World) {
    let mut victims = world.members();
    for at in 0..victims.len() / 2 {
        let other = world.rng.random_range(at..victims.len());
        victims.swap(at, other);
        world.kill(&victims[at]);
    }
    world.unanswered = 0;
}
