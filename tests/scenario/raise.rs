//! The raise to the store format and protocol for files, beside boards that cannot follow.

use roundel_base::call::{CallError, Rejection, Unavailability};
use roundel_base::health::{Problem, Release};
use roundel_base::member::RingMode;
use roundel_base::store::META_RAISED;
use roundel_proto::object::ObjectError;
use roundel_wire::peer::Message;

use crate::driver::World;
use crate::file::{get, put, run};
use crate::{SECOND, all, formed, problems};

fn raise(world: &mut World, at: usize) -> Result<(), ObjectError> {
    run(world, at, async |objects| objects.raise().await)
}

fn raised(world: &World) -> Vec<bool> {
    let metas = world.nodes.iter().map(|node| &node.storage.metas);
    metas.map(|metas| metas.contains_key(META_RAISED)).collect()
}

fn reason(result: Result<(), ObjectError>) -> Unavailability {
    match result {
        Err(ObjectError::Ring(CallError::NotServed { reason, .. })) => reason,
        other => panic!("{other:?}"),
    }
}

#[test]
fn reading_raises_nothing_and_the_first_bucket_raises_every_board() {
    let mut world = formed(3);
    world.run_for(SECOND * 5);
    assert_eq!(get(&mut world, 0, "a"), Err(ObjectError::NoSuchBucket));
    assert_eq!(
        run(&mut world, 1, async |it| it.buckets().await),
        Ok(vec![])
    );
    assert!(
        !run(&mut world, 2, async |it| it.usage().await)
            .unwrap()
            .is_raised
    );
    assert_eq!(raised(&world), [false; 3]);
    assert_eq!(world.sent.get(&Message::FILE), None);

    put(&mut world, 0, "a", (1, 10)).unwrap();
    world.run_for(SECOND);
    assert_eq!(raised(&world), [true; 3]);
    world.kill(1);
    world.start(1);
    world.converge(&all(3), SECOND * 10);
    assert_eq!(get(&mut world, 1, "a"), Ok(1));
}

#[test]
fn raise_waits_for_an_offline_board_and_for_the_end_of_a_trial() {
    let mut world = World::new(3);
    world.nodes[2].is_on_trial = true;
    world.start_all();
    world.converge(&all(3), SECOND * 4);
    let older = reason(raise(&mut world, 0));
    assert!(
        matches!(&older, Unavailability::RaiseNeedsUpdate(_)),
        "{older}"
    );
    assert_eq!(reason(raise(&mut world, 2)), older);

    world.kill(2);
    world.run_for(SECOND * 10);
    assert!(matches!(
        reason(raise(&mut world, 0)),
        Unavailability::RaiseNeedsBoards(_)
    ));
    assert_eq!(raised(&world), [false; 3]);

    world.nodes[2].is_on_trial = false;
    world.start(2);
    world.converge(&all(3), SECOND * 10);
    raise(&mut world, 0).unwrap();
    world.run_for(SECOND);
    assert_eq!(raised(&world), [true; 3]);
}

#[test]
fn board_that_is_not_ready_stays_outside_with_its_data_until_it_is() {
    let mut world = World::new(3);
    world.nodes[2].is_on_trial = true;
    world.start(0);
    world.start(1);
    world.converge(&[0, 1], SECOND * 4);
    put(&mut world, 0, "a", (1, 10_000)).unwrap();
    world.start(2);
    world.run_for(SECOND * 30);
    world.put(2, "own", "value").unwrap();
    world.announce(2);
    world.run_for(SECOND * 5);
    assert!(world.is_converged(&[0, 1]) && world.is_converged(&[2]));
    assert_eq!(raised(&world), [true, true, false]);
    let is_named = |it: &Problem| matches!(it, Problem::Release(Release::WithoutFormat(_)));
    assert!((0..2).any(|at| problems(&mut world, at).iter().any(is_named)));

    world.board_mut(2).handle_trial_end();
    world.announce(2);
    world.converge(&all(3), SECOND * 60);
    assert_eq!(get(&mut world, 2, "a"), Ok(1));
    assert_eq!(world.get(0, "own").unwrap(), "\"value\"");
}

#[test]
fn ring_with_a_board_on_trial_stays_apart_from_a_raised_one() {
    let mut world = World::new(3);
    world.nodes[2].is_on_trial = true;
    world.partition(&[&[0], &[1, 2]]);
    world.start_all();
    world.converge(&[1, 2], SECOND * 6);
    world.converge(&[0], SECOND * 6);
    put(&mut world, 0, "a", (1, 10_000)).unwrap();
    world.heal();
    world.announce(0);
    world.run_for(SECOND * 20);
    assert!(world.is_converged(&[1, 2]) && world.is_converged(&[0]));
    assert_eq!(raised(&world), [true, false, false]);
    let is_apart = |it: &Problem| matches!(it, Problem::Release(Release::CannotMerge(_)));
    assert!(problems(&mut world, 1).iter().any(is_apart));

    world.board_mut(2).handle_trial_end();
    for _ in 0..3 {
        world.announce(0);
        world.run_for(SECOND * 10);
    }
    world.converge(&all(3), SECOND * 60);
    assert_eq!(get(&mut world, 2, "a"), Ok(1));
}

#[test]
fn partial_ring_refuses_files_and_says_why() {
    let mut world = World::new(2);
    world.ring_mode = RingMode::Partial;
    world.start_all();
    world.converge(&all(2), SECOND * 10);
    let refusal = ObjectError::Ring(Rejection::FilesNeedFullMode.into());
    assert_eq!(raise(&mut world, 0), Err(refusal));
}

#[test]
fn new_board_joins_a_raised_ring_without_founding_its_own() {
    for members in [1, 2].repeat(8) {
        let mut world = World::new(members + 1);
        (0..members).for_each(|board| world.start(board));
        world.converge(&all(members), SECOND * 4);
        put(&mut world, 0, "a", (1, 10_000)).unwrap();
        let before = world.overview(0).cluster;
        world.start(members);
        world.converge(&all(members + 1), SECOND / 4);
        assert_eq!(world.overview(members).cluster, before);
        assert_eq!(crate::file::blocks(&world), vec![1; members + 1]);
    }
}

/// Sites and councils depend on the ring's id. Which id is lower is random in each round.
#[test]
fn ring_with_files_keeps_its_id_when_a_board_that_ran_alone_joins() {
    for round in 0..16 {
        let mut world = World::new(2);
        world.partition(&[&[0], &[1]]);
        world.start_all();
        world.run_for(SECOND * 10);
        raise(&mut world, 0).unwrap();
        crate::file::put(&mut world, 0, "file", (1, 100)).unwrap();
        drop(world.put(1, "brought", "1").unwrap());
        let before = world.overview(0).cluster;
        world.heal();
        // The raise ends the first link.
        for from in [round % 2, round / 2 % 2] {
            world.announce(from);
            world.run_for(SECOND * 3);
        }
        world.converge(&all(2), SECOND * 30);
        assert_eq!(world.overview(1).cluster, before);
        assert_eq!(world.get(0, "brought").unwrap(), "\"1\"");
    }
}
