//! Tests of private board state that is not directly visible from outside: timers and links.

use std::time::Duration;

use super::Timer;
use super::world::World;
use roundel_base::call::HealthProblem;
use roundel_base::limit;

const SECOND: Duration = Duration::from_secs(1);

/// Returns how many of the first `boards` boards have the removal timer armed.
fn removal_timers(world: &World, boards: usize) -> usize {
    let counts = |index: &usize| world.board(*index).cx.is_armed(Timer::Removal);
    (0..boards).filter(counts).count()
}

#[test]
fn removal_timer_runs_only_while_a_board_is_offline() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.run_for(limit::GRACE_TIME * 2);
    assert_eq!(removal_timers(&world, 3), 0);
    world.kill(2);
    world.run_for(SECOND * 10);
    assert_eq!(removal_timers(&world, 2), 2);
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 20);
    assert_eq!(removal_timers(&world, 3), 0);
}

#[test]
fn older_release_is_reported_once_strong_keys_exist() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.run_for(SECOND * 10);
    let older = world.nodes[2].id;
    let problems = |world: &mut World, supports_heads| {
        let linked = world.board_mut(0).cx.linked.get_mut(&older);
        linked.unwrap().supports_heads = supports_heads;
        world.overview(0).health.troubles
    };
    assert_eq!(problems(&mut world, false), []);
    world.put(0, "strong/a", "1").unwrap();
    world.run_for(SECOND * 10);
    assert_eq!(problems(&mut world, true), []);
    let name = world.board(0).cx.name_of(&older);
    let named = HealthProblem::StrongKeysPassedOver(vec![name]);
    assert_eq!(problems(&mut world, false), [named]);
}

/// With the clone's contact, the original would count as rolled back, and its votes be ignored.
#[test]
fn older_link_keeps_its_own_contact_when_the_link_to_a_clone_closes() {
    let mut world = World::new(3);
    (0..2).for_each(|at| world.start(at));
    world.converge(&[0, 1], SECOND * 10);
    world.clone_card(0, 2);
    world.partition(&[&[0], &[2]]);
    let id = world.nodes[0].id;
    let linked = |world: &World| world.board(1).cx.linked.get(&id).cloned().unwrap();
    let original = linked(&world).contact.life;
    world.start(2);
    assert!((0..10_000).any(|_| {
        world.run_for(SECOND / 10_000);
        linked(&world).contact.life != original
    }));
    let link = linked(&world).link;
    world.with_board(1, |it, _| it.links.drop_link(&mut it.cx, link, true));
    assert_eq!(linked(&world).contact.life, original);
}
