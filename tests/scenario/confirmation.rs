//! A confirmation covers the boards that are present. The others wait to be accepted.

use std::time::Duration;

use roundel_base::access::Access;
use roundel_base::activity::Activity;
use roundel_base::call::Call;
use roundel_base::outsider::MergeStep;

use crate::driver::World;
use crate::file::{self, CYCLES};
use crate::joining::{run_searches, waiting};
use crate::key::current_kid;
use crate::outsider::{accept, confirm, other_rings};
use crate::owner::credential;
use crate::{SECOND, all};

fn paired(count: usize) -> World {
    let mut world = World::new(count);
    (world.key, world.tombstone_age) = (None, SECOND * 20);
    world.start_all();
    world.converge(&all(count), SECOND * 10);
    world
}

fn passwords(world: &World) -> Vec<&str> {
    let owners = world.nodes.iter().map(|it| it.storage.owner.as_ref());
    Vec::from_iter(owners.map(|it| it.map_or("", |it| it.phc.as_str())))
}

/// The visitor leaves long before the confirmation, or so shortly that it still counts as online.
#[test]
fn absent_board_gets_no_key_and_never_replaces_the_password() {
    for (count, absence) in [(2, 20), (2, 0), (3, 20), (3, 0)] {
        let (mut world, visitor) = (paired(count), count - 1);
        world.partition(&[&all(visitor), &[visitor]]);
        world.run_for(SECOND * absence);
        world.set_owner(visitor, &credential(9, "visitor"));
        world.set_owner(0, &credential(1, "owner"));
        confirm(&mut world, 0);
        world.run_for(SECOND);
        assert!(world.is_converged(&all(visitor)));
        world.heal();
        for _ in 0..2 {
            run_searches(&mut world, 2);
            assert!(!world.board(visitor).keys().is_confirmed());
            assert!(world.overview(visitor).admission.is_asking);
            for at in 0..visitor {
                assert_eq!(waiting(&mut world, at), [world.nodes[visitor].id]);
                world.kill(at);
                world.start(at);
            }
        }
        run_searches(&mut world, 1);
        accept(&mut world, 0, visitor);
        assert!(world.is_converged(&all(count)));
        assert_eq!(passwords(&world), vec!["owner"; count]);
    }
}

#[test]
fn absent_board_that_was_confirmed_elsewhere_must_give_up_its_key_first() {
    let mut world = paired(2);
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 20);
    world.set_owner(0, &credential(1, "owner"));
    world.set_owner(1, &credential(9, "visitor"));
    (0..2).for_each(|at| confirm(&mut world, at));
    world.heal();
    accept(&mut world, 0, 1);
    accept(&mut world, 1, 0);
    assert_ne!(current_kid(&world, 0), current_kid(&world, 1));
    assert_eq!(other_rings(&mut world, 0), [(1, MergeStep::JoinEither)]);
    assert_eq!(passwords(&world), ["owner", "visitor"]);
    world.request(1, Call::AskIn).unwrap();
    accept(&mut world, 0, 1);
    assert!(world.is_converged(&[0, 1]));
    assert_eq!(passwords(&world), ["owner"; 2]);
}

#[test]
fn ring_of_two_goes_on_and_its_other_board_returns_with_one_accept_and_all_data() {
    for absence in [Duration::ZERO, CYCLES * 3] {
        let mut world = paired(2);
        for (key, id) in [("shared", 1), ("original", 2)] {
            file::put(&mut world, 0, key, (id, 9_000)).unwrap();
        }
        drop(world.put(0, "removed", "1").unwrap());
        world.run_for(SECOND * 30);
        // Only the absent board knows of this copy, which shares the blocks of its original.
        world.kill(0);
        world.run_for(SECOND * 30);
        let carry_on = Call::CarryOn;
        drop(world.request(1, carry_on));
        world.run_for(SECOND * 5);
        file::copy(&mut world, 1, "original", "copy");
        drop(world.put(1, "alone", "1").unwrap());
        world.kill(1);
        world.start(0);
        world.run_for(SECOND * 20);
        let ring = world.overview(0).cluster;
        confirm(&mut world, 0);
        world.run_for(SECOND * 5);
        file::put(&mut world, 0, "new", (3, 9_000)).unwrap();
        file::delete(&mut world, 0, "original");
        world.remove(0, "removed").unwrap();
        world.run_for(absence);
        assert_eq!(file::blocks(&world)[0], 3);
        world.start(1);
        run_searches(&mut world, 1);
        accept(&mut world, 0, 1);
        world.run_for(CYCLES * 2);
        assert!(world.is_converged(&[0, 1]));
        assert_eq!(world.overview(1).cluster, ring);
        assert_eq!(
            world.counter(1, "returns"),
            1,
            "as a member, not a newcomer"
        );
        for at in 0..2 {
            for (key, id) in [("shared", 1), ("copy", 2), ("new", 3)] {
                assert_eq!(file::get(&mut world, at, key), Ok(id), "{key}");
            }
            assert_eq!(world.scan_keys(at), ["alone"]);
        }
    }
}

/// The absent board may have the newest strong keys, so only the owner can declare it lost.
#[test]
fn strong_keys_return_with_the_absent_board_or_once_the_owner_removes_it() {
    for (absent, returns) in [(0, true), (1, true), (0, false), (1, false)] {
        let (mut world, at) = (paired(2), 1 - absent);
        drop(world.put(0, "strong/a", "1").unwrap());
        world.run_for(SECOND * 20);
        world.kill(absent);
        world.run_for(SECOND * 20);
        confirm(&mut world, at);
        if returns {
            world.start(absent);
            run_searches(&mut world, 1);
            accept(&mut world, at, absent);
        } else if world.put(at, "strong/b", "1").is_err() {
            let id = world.nodes[absent].id;
            world.request(at, Call::Forget { id }).unwrap();
            world.run_for(SECOND * 10);
        }
        assert_eq!(world.get(at, "strong/a").unwrap(), "\"1\"");
        drop(world.put(at, "strong/b", "2").unwrap());
    }
}

#[test]
fn keys_whose_replicas_were_all_absent_return_with_them() {
    for (count, absence) in [(4, 0), (4, 20), (5, 0), (5, 20)] {
        let mut world = paired(count);
        world.fill(0, "key", 40);
        world.run_for(SECOND * 30);
        drop(world.put(0, "last", "1").unwrap());
        world.partition(&[&[0], &all(count)[1..]]);
        world.run_for(SECOND * absence);
        world.kill(0);
        world.start(0);
        confirm(&mut world, 0);
        world.heal();
        run_searches(&mut world, 1);
        for id in waiting(&mut world, 0) {
            world.request(0, Call::Accept { id }).unwrap();
        }
        run_searches(&mut world, 3);
        assert!(world.is_converged(&all(count)));
        assert_eq!(world.scan_keys(0).len(), 41, "{count} {absence}");
        assert_eq!(crate::problems(&mut world, 0), []);
    }
}

#[test]
fn two_absent_boards_are_accepted_one_by_one() {
    let mut world = paired(3);
    file::put(&mut world, 0, "shared", (1, 9_000)).unwrap();
    world.run_for(SECOND * 20);
    world.partition(&[&[0], &[1, 2]]);
    world.run_for(SECOND * 20);
    file::put(&mut world, 1, "apart", (2, 9_000)).unwrap();
    confirm(&mut world, 0);
    world.heal();
    run_searches(&mut world, 1);
    accept(&mut world, 0, 1);
    assert!(world.is_converged(&[0, 1]));
    assert!(!world.board(2).keys().is_confirmed());
    accept(&mut world, 0, 2);
    assert!(world.is_converged(&all(3)));
    for (key, id) in [("shared", 1), ("apart", 2)] {
        assert_eq!(file::get(&mut world, 0, key), Ok(id));
    }
}

#[test]
fn absent_board_that_was_confirmed_elsewhere_cannot_revoke_the_owners_board() {
    let mut world = paired(2);
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 20);
    (0..2).for_each(|at| confirm(&mut world, at));
    let without = Some(world.nodes[0].id);
    world.request(1, Call::Rotate { without }).unwrap();
    world.heal();
    run_searches(&mut world, 3);
    drop(world.put(0, "key", "1").unwrap());
    assert_ne!(world.board(0).activity(), Activity::Out);
}

fn key_call(world: &mut World, at: usize, call: Call) -> Result<(), String> {
    let reply = world.request(at, call);
    reply.map(drop).map_err(|error| error.to_string())
}

fn access(world: &World, at: usize) -> Access {
    world.board(at).keys().access()
}

#[test]
fn ring_does_not_confirm_itself_without_a_board() {
    for (count, absence) in [(2, 20), (2, 0), (3, 0), (5, 20)] {
        let (mut world, last) = (paired(count), count - 1);
        world.kill(last);
        world.run_for(SECOND * absence);
        let refusal = key_call(&mut world, 0, Call::ConfirmAll).unwrap_err();
        assert!(refusal.contains("offline: "), "{refusal}");
        world.run_for(SECOND * 20);
        assert!((0..last).all(|at| access(&world, at) == Access::Provisional));
        world.start(last);
        world.converge(&all(count), SECOND * 30);
        key_call(&mut world, 0, Call::ConfirmAll).unwrap();
        world.run_for(SECOND * 5);
        assert!(world.is_converged(&all(count)));
        assert!((0..count).all(|at| access(&world, at) == Access::Keyed));
    }
}

/// The second board stands for one that is not updated yet, and so is not closed itself.
#[test]
fn closed_board_ends_the_pairing_of_its_ring_with_a_new_key() {
    let mut world = World::new(3);
    world.key = None;
    (0..2).for_each(|at| world.start(at));
    world.converge(&[0, 1], SECOND * 10);
    key_call(&mut world, 0, Call::CloseRing).unwrap();
    world.request(0, Call::Rotate { without: None }).unwrap();
    world.kill(0);
    world.start(0);
    world.start(2);
    run_searches(&mut world, 2);
    assert_eq!(access(&world, 0), Access::Closed);
    assert!(world.is_converged(&[0, 1]));
    assert_eq!(waiting(&mut world, 1), [world.nodes[2].id]);
}

#[test]
fn closed_board_that_a_confirmation_has_left_out_returns_with_one_accept() {
    let mut world = paired(3);
    world.put(0, "lamp", "on").unwrap();
    (0..3).for_each(|at| key_call(&mut world, at, Call::CloseRing).unwrap());
    world.kill(2);
    world.run_for(SECOND * 20);
    confirm(&mut world, 0);
    world.run_for(SECOND * 60);
    world.start(2);
    run_searches(&mut world, 2);
    assert_eq!(access(&world, 2), Access::Closed);
    assert_eq!(waiting(&mut world, 0), [world.nodes[2].id]);
    accept(&mut world, 0, 2);
    world.converge(&all(3), SECOND * 30);
    assert_eq!(access(&world, 2), Access::Keyed);
    assert_eq!(world.get(2, "lamp").unwrap(), "\"on\"");
}
