//! A revoked board is out, and one that has only missed a rotation is not.

use super::scenario::{assert_serves, with_file};
use super::*;

fn start_new_ring(home: &mut Home) {
    home.world.request(1, Call::StartNewRing).unwrap();
    home.wait(30);
    assert_serves(home, 1);
}

#[test]
fn revoked_board_takes_neither_the_mandate_nor_the_address() {
    let mut home = with_file(0);
    let without = Some(home.world.nodes[1].id);
    home.world.request(0, Call::Rotate { without }).unwrap();
    home.wait(30);
    home.stop(0);
    home.wait(30);
    assert_eq!(
        home.world.board(1).front(),
        roundel_base::pair::Front::Other
    );
    assert!(!home.carry_on(1));
    home.world.kill(1);
    home.world.start(1);
    home.wait(30);
    let id = home.world.nodes[0].id;
    assert!(home.world.request(1, Call::Forget { id }).is_err());
    assert_eq!(
        home.world.board(1).front(),
        roundel_base::pair::Front::Other
    );
    assert!(home.put(1, "stranded", 3).is_err());
    assert!(home.world.put(1, "key", "stranded").is_err());
    assert!(home.world.remove(1, "key").is_err());
    assert!(!home.carry_on(1));
    start_new_ring(&mut home);
}

#[test]
fn revoked_board_with_the_new_key_stays_locked_while_its_ring_is_alive() {
    let mut home = with_file(0);
    let without = Some(home.world.nodes[1].id);
    home.world.request(0, Call::Rotate { without }).unwrap();
    home.wait(60);
    home.world.kill(1);
    let keyring = |at: usize| home.world.nodes[at].storage.keyring.clone().unwrap();
    let imported = keyring(1).imported(keyring(0).keyring.current);
    home.world.nodes[1].storage.keyring = Some(imported);
    home.world.start(1);
    home.wait(60);
    assert!(!home.carry_on(1) && home.put(1, "stranded", 3).is_err());
}

#[test]
fn revoked_board_of_two_without_files_takes_no_writes() {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], SECOND * 30);
    let (id, without) = (world.nodes[0].id, Some(world.nodes[1].id));
    world.request(0, Call::Rotate { without }).unwrap();
    world.run_for(SECOND * 30);
    world.put(0, "key", "value").unwrap();
    assert!(world.put(1, "key", "stranded").is_err());
    assert!(world.request(1, Call::Forget { id }).is_err());
}

#[test]
fn board_that_missed_two_rotations_never_locks_its_peer_out() {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], SECOND * 30);
    world.kill(1);
    for _ in 0..2 {
        world.run_for(SECOND * 10);
        world.request(0, Call::Rotate { without: None }).unwrap();
    }
    world.start(1);
    for _ in 0..50_000 {
        world.run_for(SECOND / 10_000);
        assert!(!world.board(0).trust.is_out());
    }
    assert!(world.is_converged(&[0, 1]));
}

#[test]
fn revoked_board_of_three_serves_no_files_and_removes_no_board() {
    let mut home = with_file(0);
    home.world.start(2);
    home.wait(10);
    let (id, without) = (home.world.nodes[0].id, Some(home.world.nodes[1].id));
    home.world.request(0, Call::Rotate { without }).unwrap();
    home.wait(30);
    assert!(home.get(1, "old").is_err() && !home.carry_on(1));
    assert!(home.world.request(1, Call::Forget { id }).is_err());
    assert_serves(&mut home, 0);
    (0..3).for_each(|at| home.world.kill(at));
    home.world.start(1);
    home.wait(30);
    assert!(home.get(1, "old").is_err() && !home.carry_on(1));
    start_new_ring(&mut home);
}

#[test]
fn revoked_board_stays_locked_after_a_restart_beside_its_ring() {
    for count in [2, 3] {
        let mut home = with_file(0);
        if count == 3 {
            home.world.start(2);
        }
        home.wait(10);
        let (id, without) = (home.world.nodes[0].id, Some(home.world.nodes[1].id));
        home.world.request(0, Call::Rotate { without }).unwrap();
        home.wait(30);
        // After a power cut, it is the first to start.
        (0..count).for_each(|at| home.world.kill(at));
        home.world.start(1);
        for second in 0..40 {
            home.wait(1);
            assert!(!home.carry_on(1), "{count} boards, {second} s");
            let removed = home.world.request(1, Call::Forget { id });
            assert!(removed.is_err(), "{count} boards, {second} s");
            if second == 2 {
                home.world.start(0);
            }
        }
    }
}

#[test]
fn board_of_three_that_missed_a_rotation_serves_again() {
    let mut home = with_file(0);
    home.world.start(2);
    home.wait(10);
    home.world.kill(1);
    home.wait(10);
    home.world
        .request(0, Call::Rotate { without: None })
        .unwrap();
    home.wait(30);
    home.world.start(1);
    home.wait(30);
    (0..3).for_each(|at| assert_serves(&mut home, at));
}
