//! The reset of a revoked board ends the definitions and the name of its former ring.

use std::time::Duration;

use roundel_base::activity::Activity;
use roundel_base::call::Call;
use roundel_base::pair::{Front, META_FORMER_RING};
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Slot};
use roundel_base::store::META_PROGRAM;

use crate::SECOND;
use crate::driver::World;
use crate::exclusion::discover;
use crate::key::{current_kid, is_one_ring, rotate};

const RESETS: [Call; 2] = [Call::StartNewRing, Call::AskIn];
const MINUTE: Duration = Duration::from_secs(60);

/// Returns a ring with an S3 key, whose board 1 is revoked and knows it.
fn with_revoked_board() -> World {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], SECOND * 30);
    world.key = None;
    let slot = Slot {
        shelf: Namespace::Setting,
        name: "s3/laptop".into(),
    };
    let definition = Definition {
        kind: Kind::S3Key,
        author: Author {
            by: Authority::Key,
            key: [0; 8],
            board: world.nodes[0].id,
        },
        text: "{}".into(),
        duty: None,
    };
    let define = Call::Define(vec![(slot, Some(definition))]);
    world.request(0, define).unwrap();
    world.put(0, "k", "v").unwrap();
    world.run_for(SECOND * 15);
    rotate(&mut world, 0, Some(1));
    discover(&mut world);
    restart(&mut world, 1);
    assert!(has_program(&world, 1) && world.board(1).activity() == Activity::Out);
    world
}

fn restart(world: &mut World, at: usize) {
    world.kill(at);
    world.start(at);
    world.run_for(SECOND);
}

fn has_program(world: &World, at: usize) -> bool {
    world.nodes[at].storage.metas.contains_key(META_PROGRAM)
}

#[test]
fn reset_board_has_no_definition_of_its_former_ring() {
    for reset in RESETS {
        let mut world = with_revoked_board();
        world.request(1, reset).unwrap();
        assert_eq!(world.nodes[1].program.definitions().count(), 0);
        discover(&mut world);
        assert_ne!(world.board(1).activity(), Activity::Out);
        assert_eq!([0, 1].map(|at| has_program(&world, at)), [true, false]);
    }
}

#[test]
fn no_power_cut_leaves_the_former_program_beside_the_new_key() {
    for reset in RESETS {
        for cut_ms in [0, 100, 250, 350, 600, 900, 1_300, 2_000] {
            let mut world = with_revoked_board();
            let (old_key, old_id) = (current_kid(&world, 1), world.nodes[1].id);
            // The keyring is on the SD card, and may be written long before the store.
            world.nodes[1].store_delay = Duration::from_millis(300);
            world.call(1, reset.clone());
            world.run_for(Duration::from_millis(cut_ms));
            restart(&mut world, 1);
            let has_new_key = current_kid(&world, 1) != old_key;
            assert!(!(has_new_key && has_program(&world, 1)), "{cut_ms} ms");
            if world.nodes[1].id == old_id {
                assert_eq!(world.board(1).activity(), Activity::Out, "{cut_ms} ms");
                world.request(1, reset.clone()).unwrap();
            }
            discover(&mut world);
            assert_ne!(world.nodes[1].id, old_id, "{cut_ms} ms");
            assert_eq!(world.board(1).front(), Front::Other, "{cut_ms} ms");
        }
    }
}

#[test]
fn reset_changes_no_key_while_the_program_cannot_be_removed() {
    let mut world = with_revoked_board();
    let old_key = current_kid(&world, 1);
    world.nodes[1].is_disk_dead = true;
    let error = world.request(1, RESETS[0].clone()).unwrap_err();
    assert!(error.to_string().contains("was not reset"), "{error}");
    world.run_for(SECOND * 5);
    assert_eq!(current_kid(&world, 1), old_key);
    assert_eq!(world.board(1).activity(), Activity::Out);
}

#[test]
fn reset_board_takes_the_rings_name_only_while_its_former_ring_stays_off() {
    for reset in RESETS {
        let mut world = with_revoked_board();
        let is_silent = |world: &World| world.board(1).front() == Front::Other;
        world.request(1, reset).unwrap();
        for _ in 0..3 {
            world.run_for(MINUTE * 30);
            assert!(is_silent(&world));
            world.announce(0);
        }
        // After a blackout it is the first to start.
        world.kill(0);
        restart(&mut world, 1);
        world.run_for(MINUTE * 59);
        assert!(is_silent(&world));
        world.run_for(MINUTE * 2);
        assert!(!is_silent(&world));
        restart(&mut world, 1);
        assert!(!is_silent(&world));
        world.start(0);
        discover(&mut world);
        assert!(is_silent(&world));
        restart(&mut world, 1);
        assert!(is_silent(&world));
    }
}

#[test]
fn board_that_is_accepted_again_gets_the_program_and_may_serve_the_name() {
    let mut world = with_revoked_board();
    world.request(1, Call::AskIn).unwrap();
    discover(&mut world);
    let id = world.nodes[1].id;
    world.request(0, Call::Accept { id }).unwrap();
    discover(&mut world);
    assert!(is_one_ring(&mut world, &[0, 1]) && has_program(&world, 1));
    assert!(!world.nodes[1].storage.metas.contains_key(META_FORMER_RING));
    world.kill(0);
    world.run_for(MINUTE);
    assert_ne!(world.board(1).front(), Front::Other);
}
