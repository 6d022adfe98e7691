//! What is private to a board, and others see only by what comes of it: its timers and its links.

use std::time::Duration;

use super::Timer;
use super::world::World;
use roundel_base::call::Trouble;
use roundel_base::limit;

const SECOND: Duration = Duration::from_secs(1);

/// So many of the boards that run count the time somebody is absent.
fn counting(world: &World, boards: usize) -> usize {
    let counts = |index: &usize| world.board(*index).cx.is_armed(Timer::GiveUp);
    (0..boards).filter(counts).count()
}

#[test]
fn ring_without_anybody_absent_has_nothing_due_for_it() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.run_for(limit::GRACE_TIME * 2);
    assert_eq!(counting(&world, 3), 0);
    world.kill(2);
    world.run_for(SECOND * 10);
    assert_eq!(counting(&world, 2), 2);
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 20);
    assert_eq!(counting(&world, 3), 0);
}

#[test]
fn a_board_of_an_older_release_is_named_once_there_are_strong_keys() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.run_for(SECOND * 10);
    let older = world.nodes[2].id;
    let told = |world: &mut World, knows_heads| {
        let linked = world.board_mut(0).cx.linked.get_mut(&older);
        linked.unwrap().knows_heads = knows_heads;
        world.overview(0).health.troubles
    };
    assert_eq!(told(&mut world, false), []);
    world.put(0, "strong/a", "1").unwrap();
    world.run_for(SECOND * 10);
    assert_eq!(told(&mut world, true), []);
    let name = world.board(0).cx.name_of(&older);
    let named = Trouble::StrongKeysPassedOver(vec![name]);
    assert_eq!(told(&mut world, false), [named]);
}
