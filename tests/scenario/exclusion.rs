//! Former boards that return, and changes of the cluster key that a power cut interrupts.

use std::time::Duration;

use roundel_base::activity::{Activity, Exclusion, Wait};
use roundel_base::call::{Call, Reply};
use roundel_base::pair::META_LOCKED_OUT;
use roundel_security::key::ClusterKey;

use crate::SECOND;
use crate::driver::World;
use crate::joining::waiting;
use crate::key::{current_kid, is_one_ring, rotate};

/// Returns a confirmed ring that has the key `k`.
fn ring(count: usize) -> World {
    let mut world = World::new(count);
    world.start_all();
    world.converge(&Vec::from_iter(0..count), SECOND * 30);
    world.key = None;
    world.put(0, "k", "v").unwrap();
    world.run_for(SECOND * 15);
    world
}

/// Lets discovery search twice.
pub fn discover(world: &mut World) {
    for _ in 0..2 {
        (0..world.nodes.len()).for_each(|at| world.announce(at));
        world.run_for(SECOND * 15);
    }
}

fn restart(world: &mut World, at: usize) {
    world.kill(at);
    world.start(at);
}

fn forget(world: &mut World, at: usize, board: usize) {
    world.run_for(SECOND * 20);
    let id = world.nodes[board].id;
    world.request(at, Call::Forget { id }).unwrap();
}

fn accept(world: &mut World, board: usize) {
    let id = world.nodes[board].id;
    assert_eq!(waiting(world, 0), [id]);
    world.request(0, Call::Accept { id }).unwrap();
    discover(world);
    assert!(is_one_ring(world, &Vec::from_iter(0..world.nodes.len())));
}

/// Returns the state of each excluded board, and whether it is running.
fn excluded(world: &mut World, at: usize) -> Vec<(Exclusion, bool)> {
    let reply = world.request(at, Call::Excluded);
    let Ok(Reply::Excluded(boards)) = reply else {
        panic!("{reply:?}");
    };
    assert!(boards.iter().all(|board| board.name.is_some()));
    Vec::from_iter(boards.iter().map(|it| (it.exclusion, it.is_running)))
}

#[test]
fn removed_board_is_revoked_and_stays_out_although_it_has_removed_its_ring() {
    let mut world = ring(2);
    world.partition(&[&[0], &[1]]);
    forget(&mut world, 0, 1);
    forget(&mut world, 1, 0);
    assert_eq!(excluded(&mut world, 0), [(Exclusion::Removed, false)]);
    rotate(&mut world, 0, Some(1));
    world.run_for(SECOND * 60);
    world.heal();
    discover(&mut world);
    assert_eq!(excluded(&mut world, 0), [(Exclusion::Revoked, true)]);
    world.kill(0);
    restart(&mut world, 1);
    assert_eq!(world.board(1).activity(), Activity::Out);
    for call in [Call::CarryOn, Call::Define(vec![]), Call::MakeCode] {
        let error = world.request(1, call).unwrap_err().to_string();
        assert!(error.contains("was revoked"), "{error}");
    }
}

#[test]
fn revoked_board_that_asks_again_is_accepted_and_reports_what_it_brings_back() {
    for wait in [Duration::ZERO, SECOND * 700] {
        let mut world = ring(3);
        rotate(&mut world, 0, Some(2));
        world.remove(0, "k").unwrap();
        discover(&mut world);
        world.collect_tombstones();
        restart(&mut world, 2);
        world.request(2, Call::AskIn).unwrap();
        world.run_for(wait);
        discover(&mut world);
        accept(&mut world, 2);
        assert_eq!(world.board(2).activity(), Activity::Serves);
        // After the grace time it has served alone, so nothing proves the removal.
        let overview = format!("{:?}", world.request(2, Call::Overview));
        let is_back = world.scan_keys(2) == ["k"];
        assert_eq!(
            [is_back, overview.contains("Restored")],
            [!wait.is_zero(); 2]
        );
    }
}

#[test]
fn board_that_was_removed_during_a_rotation_waits_to_be_accepted() {
    // With the previous key, the board can compare sides, and finds that there are two rings.
    for (count, rotations, wait) in [
        (2, 1, Wait::Choice),
        (3, 1, Wait::Choice),
        (3, 2, Wait::Acceptance),
    ] {
        let mut world = ring(count);
        world.kill(1);
        forget(&mut world, 0, 1);
        for _ in 0..rotations {
            rotate(&mut world, 0, None);
        }
        world.start(1);
        discover(&mut world);
        assert_eq!(world.board(1).activity(), Activity::Waits(wait));
        assert_ne!(current_kid(&world, 1), current_kid(&world, 0));
        accept(&mut world, 1);
    }
}

/// Returns a ring whose first `kept` boards and the others have removed each other. Each side has
/// then written its name to a strong key.
fn two_rings(count: usize, kept: usize) -> World {
    let mut world = ring(count);
    let (home, desk) = (Vec::from_iter(0..kept), Vec::from_iter(kept..count));
    world.partition(&[&home, &desk]);
    for (at, others, name) in [(0, &desk, "home"), (kept, &home, "desk")] {
        others.iter().for_each(|it| forget(&mut world, at, *it));
        world.run_for(SECOND * 20);
        world.put(at, "strong/side", name).unwrap();
        world.put(at, name, "v").unwrap();
    }
    world
}

/// Accepts a board once, and checks that the side of board 0 stays and the other adds its key.
fn assert_home_stays(world: &mut World, board: usize) {
    let (id, generation) = (world.nodes[board].id, world.board(0).keys().generation());
    assert!(waiting(world, 0).contains(&id));
    world.request(0, Call::Accept { id }).unwrap();
    discover(world);
    discover(world);
    assert!(is_one_ring(world, &Vec::from_iter(0..world.nodes.len())));
    assert_eq!(world.board(0).keys().generation(), generation);
    assert_eq!(world.get(board, "strong/side").unwrap(), r#""home""#);
    assert_eq!(world.scan_keys(0), ["desk", "home", "k", "strong/side"]);
}

#[test]
fn ring_that_stays_keeps_its_key_although_the_other_side_has_rotated() {
    for (count, kept) in [(2, 1), (3, 1), (3, 2), (4, 2)] {
        let mut world = two_rings(count, kept);
        let kid = current_kid(&world, 0);
        rotate(&mut world, kept, None);
        world.heal();
        discover(&mut world);
        assert_home_stays(&mut world, kept);
        assert!((0..count).all(|at| current_kid(&world, at) == kid));
    }
}

#[test]
fn power_cut_while_a_board_returns_to_the_previous_key_loses_nothing() {
    for (count, kept) in [(2, 1), (4, 2)] {
        for delay_ms in [0, 2, 5, 10, 20, 50, 200] {
            let mut world = two_rings(count, kept);
            rotate(&mut world, kept, None);
            world.heal();
            discover(&mut world);
            let id = world.nodes[kept].id;
            world.call(0, Call::Accept { id });
            world.run_for(Duration::from_millis(delay_ms));
            restart(&mut world, kept);
            for _ in 0..3 {
                discover(&mut world);
                // After a power cut, the owner may be asked again.
                if let Some(&id) = waiting(&mut world, 0).first() {
                    world.request(0, Call::Accept { id }).unwrap();
                }
            }
            discover(&mut world);
            if current_kid(&world, kept) != current_kid(&world, 0) {
                // A board that starts without a clock drops its previous key.
                assert!(world.board(kept).keys().keyring().previous.is_none());
                assert_eq!(world.get(0, "strong/side").unwrap(), r#""home""#);
                assert_eq!(
                    world.get(kept, "desk").unwrap(),
                    r#""v""#,
                    "{count} {delay_ms}"
                );
                continue;
            }
            let all = Vec::from_iter(0..count);
            assert!(is_one_ring(&mut world, &all), "{count} {delay_ms}");
            assert_eq!(world.get(kept, "strong/side").unwrap(), r#""home""#);
            assert_eq!(world.scan_keys(0), ["desk", "home", "k", "strong/side"]);
        }
    }
}

#[test]
fn one_acceptance_is_enough_after_both_sides_have_rotated() {
    for (count, kept) in [(2, 1), (3, 1), (3, 2), (4, 2)] {
        let mut world = two_rings(count, kept);
        rotate(&mut world, 0, None);
        rotate(&mut world, kept, None);
        world.heal();
        discover(&mut world);
        assert_home_stays(&mut world, kept);
    }
}

/// Returns two rings without a common key, because board `rotates` has ended the old one.
fn two_rings_without_common_key(count: usize, kept: usize, rotates: usize) -> World {
    let mut world = two_rings(count, kept);
    world.request(rotates, Call::RotateNow).unwrap();
    world.run_for(SECOND * 60);
    world.heal();
    discover(&mut world);
    world
}

#[test]
fn side_without_a_common_key_imports_that_of_the_ring_that_stays() {
    for (count, kept, rotates) in [(2, 1, 1), (2, 1, 0), (3, 1, 1), (4, 2, 2), (4, 2, 0)] {
        let mut world = two_rings_without_common_key(count, kept, rotates);
        let key = world.board(0).keys().keyring().current.clone();
        world.key = Some(key.clone());
        for at in kept..count {
            world.kill(at);
            let stored = &mut world.nodes[at].storage.keyring;
            *stored = stored.take().map(|it| it.imported(key.clone()));
        }
        (kept..count).for_each(|at| world.start(at));
        discover(&mut world);
        assert_home_stays(&mut world, kept);
        assert_eq!(current_kid(&world, 0), key.kid());
    }
}

#[test]
fn board_without_a_common_key_that_asks_to_join_only_adds() {
    for (count, rotates) in [(2, 1), (2, 0), (3, 2), (3, 0)] {
        let mut world = two_rings_without_common_key(count, count - 1, rotates);
        // It starts without its key file.
        restart(&mut world, count - 1);
        discover(&mut world);
        world.request(count - 1, Call::AskIn).unwrap();
        discover(&mut world);
        assert_home_stays(&mut world, count - 1);
    }
}

#[test]
fn revocation_by_a_thief_ends_when_the_board_meets_its_ring() {
    let mut world = ring(3);
    world.partition(&[&[0], &[1, 2]]);
    rotate(&mut world, 0, Some(2));
    rotate(&mut world, 2, Some(1));
    discover(&mut world);
    assert_eq!(world.board(1).activity(), Activity::Out);
    world.heal();
    discover(&mut world);
    assert!(is_one_ring(&mut world, &[0, 1]));
    assert_eq!(world.board(2).activity(), Activity::Out);
}

#[test]
fn lock_of_an_older_release_holds_only_with_a_proof() {
    let mut world = ring(3);
    rotate(&mut world, 0, Some(2));
    for at in [1, 2] {
        world.kill(at);
        (world.nodes[at].storage.metas).insert(META_LOCKED_OUT, vec![1].into());
        world.start(at);
    }
    discover(&mut world);
    assert!(!world.nodes[1].storage.metas.contains_key(META_LOCKED_OUT));
    let activities = [1, 2].map(|at| world.board(at).activity());
    assert_eq!(activities, [Activity::Serves, Activity::Out]);
}

#[test]
fn revocation_is_finished_by_whichever_board_has_stored_it() {
    for survivor in [0, 1] {
        let mut world = ring(4);
        let (stolen, without) = (current_kid(&world, 2), Some(world.nodes[2].id));
        // The rotation waits for this board.
        world.kill(3);
        world.call(0, Call::Rotate { without });
        world.run_for(SECOND);
        assert_eq!(current_kid(&world, survivor), stolen);
        world.kill(1 - survivor);
        if survivor == 0 {
            restart(&mut world, 0);
        }
        world.run_for(SECOND * 10);
        assert!(
            world
                .board(survivor)
                .keys()
                .client_keyring()
                .find(&stolen)
                .is_none()
        );
    }
}

#[test]
fn imported_key_stays_on_its_board_and_is_reported_until_all_have_it() {
    for epoch in [0, 1, 9] {
        let (mut world, key) = (ring(2), ClusterKey::new(epoch, [epoch as u8 + 40; 32]));
        rotate(&mut world, 0, None);
        let import = |world: &mut World, at: usize| {
            world.kill(at);
            let stored = &mut world.nodes[at].storage.keyring;
            *stored = stored.take().map(|it| it.imported(key.clone()));
            world.key = Some(key.clone());
            world.start(at);
            discover(world);
        };
        import(&mut world, 1);
        assert_eq!(
            [0, 1].map(|at| current_kid(&world, at) == key.kid()),
            [false, true]
        );
        for at in [0, 1] {
            assert_eq!(excluded(&mut world, at), [(Exclusion::OtherKey, true)]);
        }
        import(&mut world, 0);
        assert!(is_one_ring(&mut world, &[0, 1]));
        assert_eq!(excluded(&mut world, 0), []);
    }
}

#[test]
fn urgent_rotation_ends_all_earlier_keys_on_every_board() {
    let mut world = ring(3);
    rotate(&mut world, 0, None);
    world.kill(2);
    world.request(0, Call::RotateNow).unwrap();
    world.start(2);
    world.run_for(SECOND * 3);
    assert!((0..3).all(|at| world.board(at).keys().client_keyring().keys().count() == 1));
    discover(&mut world);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
}

#[test]
fn strong_keys_work_in_the_ring_and_on_the_reset_board_whichever_is_revoked() {
    for (count, revoked, other) in [(2, 0, 1), (2, 1, 0), (3, 2, 0)] {
        let mut world = ring(count);
        world.put(0, "strong/x", "v").unwrap();
        discover(&mut world);
        world.kill(revoked);
        world.run_for(SECOND * 20);
        rotate(&mut world, other, Some(revoked));
        world.start(revoked);
        discover(&mut world);
        let reset = Call::StartNewRing;
        world.request(revoked, reset).unwrap();
        discover(&mut world);
        for at in [other, revoked] {
            assert_eq!(world.get(at, "strong/x").unwrap(), r#""v""#, "{count} {at}");
            world.put(at, "strong/y", "v").unwrap();
        }
    }
}

/// The owner's removal is not stored, but a revocation is.
#[test]
fn strong_keys_do_not_wait_for_a_revoked_board_after_a_restart() {
    for (revoked, other) in [(0, 1), (1, 0)] {
        let mut world = ring(2);
        world.put(0, "strong/x", "v").unwrap();
        discover(&mut world);
        world.kill(revoked);
        world.run_for(SECOND * 20);
        // The power fails once the revocation is stored, and before the strong keys are recovered.
        let before = world.nodes[other].storage.clone();
        rotate(&mut world, other, Some(revoked));
        world.kill(other);
        let keyring = world.nodes[other].storage.keyring.take();
        world.nodes[other].storage = before;
        world.nodes[other].storage.keyring = keyring;
        world.start(other);
        discover(&mut world);
        let put = (0..3).find_map(|_| world.put(other, "strong/y", "v").ok());
        assert!(put.is_some());
        assert_eq!(world.get(other, "strong/x").unwrap(), r#""v""#);
    }
}
