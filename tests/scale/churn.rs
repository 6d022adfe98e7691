//! Boards join, leave and fail while requests are delivered in any order. Then the churn stops and
//! the ring must become ideal.

use roundel_base::id::Id;
use roundel_base::rng::RngExt;

use crate::world::World;

/// Rounds within which a ring without churn must become ideal. Each round corrects one more of the
/// r entries of a successor list; joins into the same gap and the fingers need some more.
const ROUNDS_MAX: usize = 150;

fn rounds_until_ideal(world: &mut World) -> usize {
    for round in 0..ROUNDS_MAX {
        if world.is_ideal() && world.has_ideal_fingers() {
            return round;
        }
        world.tick();
        world.settle();
    }
    panic!("not ideal after {ROUNDS_MAX} rounds");
}

fn churn_once(world: &mut World) {
    let members = world.members();
    match world.rng.random_range(0..4) {
        0 | 1 => world.start_joins(1),
        choice if members.len() > 3 * world.r => {
            let victim: Id = members[world.rng.random_range(0..members.len())];
            match choice {
                2 => world.kill(&victim),
                _ => world.leave_orderly(&victim),
            }
        }
        _ => {}
    }
}

fn run_churn(seed: u8) -> usize {
    let mut world = World::new(4, seed);
    for _ in 0..12 {
        world.start_joins(1);
        world.settle();
        world.tick();
        world.settle();
    }
    rounds_until_ideal(&mut world);
    for _ in 0..60 {
        world.tick();
        for _ in 0..world.rng.random_range(0..200) {
            world.deliver();
        }
        churn_once(&mut world);
        world.check_one_ring();
        for _ in 0..50 {
            world.deliver();
            world.check_one_ring();
        }
        world.settle();
        world.check_one_ring();
    }
    let rounds = rounds_until_ideal(&mut world);
    world.check_one_ring();
    world.check_lists_and_principals();
    rounds
}

#[test]
fn ring_stays_connected_under_churn_and_becomes_ideal_afterwards() {
    let rounds: Vec<usize> = (1..=20).map(run_churn).collect();
    println!("20 seeds: ideal after {rounds:?} rounds without churn");
}

#[test]
fn ring_grows_from_one_board_beyond_the_successor_list_length() {
    for count in 1..12 {
        let mut world = World::new(4, 99);
        world.start_joins(count);
        world.settle();
        rounds_until_ideal(&mut world);
        world.check_one_ring();
        world.check_lists_and_principals();
    }
}

#[test]
fn orderly_leave_leaves_no_gap_behind() {
    let mut world = World::new(4, 7);
    world.start_joins(15);
    world.settle();
    rounds_until_ideal(&mut world);
    let victim = world.any_member();
    world.leave_orderly(&victim);
    world.settle();
    let owner = world.true_primary(&victim);
    let before = world.boards[&owner].predecessor().unwrap();
    assert_eq!(world.boards[&before].successors()[0], owner);
    assert_eq!(world.unanswered, 0, "nobody had to find out by asking");
}
