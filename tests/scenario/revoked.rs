//! A board is stolen and revoked while others are offline. The thief rotates its own keys, and the
//! boards meet again in every order.

use roundel_security::identity::Identity;

use crate::SECOND;
use crate::driver::World;
use crate::key::{current_kid, is_one_ring, rotate};

const HOME: usize = 0;
const SHED: usize = 1;
const STOLEN: usize = 2;
const ATTIC: usize = 3;

/// `HOME` has revoked the stolen board while `SHED` was offline, then rotated its key `rotations`
/// times. The isolated thief has rotated more often.
fn stolen(rotations: usize) -> World {
    stolen_with(rotations, rotations + 4)
}

fn stolen_with(rotations: usize, by_thief: usize) -> World {
    let mut world = World::new(4);
    for index in [HOME, SHED, STOLEN] {
        world.start(index);
    }
    world.run_for(SECOND * 4);
    assert!(is_one_ring(&mut world, &[HOME, SHED, STOLEN]));
    world.put(HOME, "k", "v").unwrap();
    world.run_for(SECOND * 2);
    world.kill(SHED);
    world.partition(&[&[HOME, ATTIC], &[SHED, STOLEN]]);
    rotate(&mut world, HOME, Some(STOLEN));
    for _ in 0..rotations {
        rotate(&mut world, HOME, None);
    }
    for _ in 0..by_thief {
        rotate(&mut world, STOLEN, None);
    }
    // Wait until the replaced key is no longer accepted.
    world.run_for(SECOND * 40);
    let epoch = |index| world.board(index).keys().keyring().current.epoch();
    assert_eq!(epoch(STOLEN) > epoch(HOME), by_thief > 0);
    world
}

/// Asserts that the owner's boards form a ring with the key of `HOME`, without the thief.
fn assert_home_key_wins(world: &mut World, key: roundel_security::key::Kid, own: &[usize]) {
    for _ in 0..4 {
        (0..4)
            .filter(|index| world.is_running(*index))
            .collect::<Vec<_>>()
            .into_iter()
            .for_each(|index| world.announce(index));
        world.run_for(SECOND * 20);
    }
    assert_eq!(current_kid(world, HOME), key);
    assert!(is_one_ring(world, own));
    assert!(world.board(STOLEN).keys().keyring().find(&key).is_none());
    assert_eq!(world.get(HOME, "k").as_deref(), Ok("\"v\""));
}

#[test]
fn thief_that_returns_before_the_offline_board_takes_over_no_board() {
    for rotations in [0, 2] {
        let mut world = stolen(rotations);
        let key = current_kid(&world, HOME);
        world.heal();
        world.announce(STOLEN);
        world.run_for(SECOND * 10);
        world.start(SHED);
        assert_home_key_wins(&mut world, key, &[HOME, SHED]);
    }
}

#[test]
fn board_that_followed_the_thief_rejoins_without_the_thiefs_key() {
    for rotations in [0, 2] {
        let mut world = stolen(rotations);
        let key = current_kid(&world, HOME);
        world.start(SHED);
        world.run_for(SECOND * 10);
        assert_eq!(
            current_kid(&world, SHED),
            current_kid(&world, STOLEN),
            "it cannot know better"
        );
        // A restart does not change that.
        world.kill(SHED);
        world.start(SHED);
        world.run_for(SECOND * 5);
        world.heal();
        assert_home_key_wins(&mut world, key, &[HOME, SHED]);
    }
}

/// The order in which the two links come up depends on ids that are random in each round.
#[test]
fn board_that_meets_the_thief_and_its_ring_at_once_passes_no_key_on() {
    for _ in 0..20 {
        let mut world = stolen_with(0, 5);
        let key = current_kid(&world, HOME);
        world.kill(HOME);
        world.heal();
        world.start(HOME);
        world.start(SHED);
        assert_home_key_wins(&mut world, key, &[HOME, SHED]);
    }
}

#[test]
fn board_that_rejoins_first_ignores_the_thief() {
    let mut world = stolen(2);
    let key = current_kid(&world, HOME);
    world.heal();
    world.partition(&[&[HOME, SHED, ATTIC], &[STOLEN]]);
    world.start(SHED);
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[HOME, SHED]));
    world.heal();
    assert_home_key_wins(&mut world, key, &[HOME, SHED]);
}

#[test]
fn board_that_missed_a_revocation_and_later_rotations_receives_the_key() {
    let mut world = stolen(0);
    world.heal();
    world.partition(&[&[HOME, SHED, ATTIC], &[STOLEN]]);
    world.start(SHED);
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[HOME, SHED]));
    // `SHED` knows of the revocation and goes offline again. A board that it has never met
    // generates the next keys.
    world.kill(SHED);
    let first = world.key.clone();
    world.key = Some(world.board(HOME).keys().keyring().current.clone());
    world.start(ATTIC);
    world.run_for(SECOND * 10);
    world.key = first;
    for _ in 0..3 {
        rotate(&mut world, ATTIC, None);
    }
    world.run_for(SECOND * 40);
    let key = current_kid(&world, ATTIC);
    world.start(SHED);
    world.heal();
    assert_home_key_wins(&mut world, key, &[HOME, SHED, ATTIC]);
}

#[test]
fn thief_with_a_new_identity_cannot_follow_a_rejoining_board() {
    for rotations in [0, 2] {
        let mut world = stolen_with(rotations, 0);
        let key = current_kid(&world, HOME);
        world.kill(STOLEN);
        world.change_identity(STOLEN, Identity::generate().unwrap());
        world.start(STOLEN);
        world.start(SHED);
        world.run_for(SECOND * 10);
        let thief = world.nodes[STOLEN].id;
        let members = world.overview(SHED).members;
        assert!(
            members.iter().any(|member| member.id == thief),
            "it knows the key"
        );
        world.heal();
        assert_home_key_wins(&mut world, key, &[HOME, SHED]);
        assert_ne!(current_kid(&world, STOLEN), key);
    }
}

/// Boards that started without a key pair with any board. That would include the
/// thief, with a new identity and none of the ring's data.
#[test]
fn revocation_ends_pairing_for_a_new_identity() {
    let mut world = World::new(3);
    world.key = None;
    world.start_all();
    world.run_for(SECOND * 3);
    assert!(is_one_ring(&mut world, &[HOME, SHED, STOLEN]));
    world.put(HOME, "k", "v").unwrap();
    rotate(&mut world, HOME, Some(STOLEN));
    world.run_for(SECOND * 10);
    let key = current_kid(&world, HOME);
    world.kill(STOLEN);
    world.insert_fresh_card(STOLEN);
    world.start(STOLEN);
    for _ in 0..4 {
        (0..3).for_each(|index| world.announce(index));
        world.run_for(SECOND * 10);
    }
    assert_eq!(current_kid(&world, HOME), key);
    assert_ne!(current_kid(&world, STOLEN), key);
    assert!(is_one_ring(&mut world, &[HOME, SHED]));
}
