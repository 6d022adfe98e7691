//! Large rings: the hop count of lookups, and the simultaneous failure of half of the boards.

use std::time::Instant;

use crate::survey::{Outcome, grow, kill_half, look_up, rounds_until};
use crate::world::World;

const LOOKUPS: usize = 10_000;

fn report(label: &str, outcome: &Outcome) {
    let most = outcome.hops[outcome.hops.len() - 1];
    println!(
        "{label}: {LOOKUPS} lookups, {} wrong or failed",
        outcome.bad
    );
    println!(
        "{label}: hops mean {:.2}, p99 {}, most {most}",
        outcome.mean(),
        outcome.p99()
    );
}

#[test]
#[ignore = "takes half a minute: ./tests/run --long"]
fn ring_of_2000_looks_up_in_few_hops_and_survives_the_loss_of_half() {
    look_up_and_lose_half(2_000, 5.0, 8);
}

#[test]
#[ignore = "takes minutes: ./tests/run --long"]
fn ring_of_10000_looks_up_in_few_hops_and_survives_the_loss_of_half() {
    look_up_and_lose_half(10_000, 6.0, 10);
}

fn look_up_and_lose_half(boards: usize, mean_hops_max: f64, p99_hops_max: usize) {
    let began = Instant::now();
    let mut world = grow(boards);
    let rounds = rounds_until(&mut world, |w| w.is_ideal() && w.has_ideal_fingers());
    println!(
        "{boards} boards joined; ideal after {rounds} more rounds; {:?}",
        began.elapsed()
    );
    world.check_one_ring();
    world.check_lists_and_principals();
    let whole = look_up(&mut world, LOOKUPS);
    report("whole ring", &whole);
    assert!(whole.bad == 0 && whole.mean() <= mean_hops_max && whole.p99() <= p99_hops_max);

    kill_half(&mut world);
    let half = look_up(&mut world, LOOKUPS);
    report("half failed, nothing repaired", &half);
    println!("questions without an answer: {}", world.unanswered);
    assert_eq!(half.bad, 0);

    let rounds = rounds_until(&mut world, World::is_ideal);
    let fingers = rounds_until(&mut world, World::has_ideal_fingers);
    println!(
        "ideal after {rounds} rounds, fingers after {} more; {:?}",
        fingers,
        began.elapsed()
    );
    world.check_one_ring();
    world.check_lists_and_principals();
    let repaired = look_up(&mut world, LOOKUPS);
    report("repaired", &repaired);
    assert_eq!(repaired.bad, 0);
}
