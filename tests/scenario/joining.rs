//! The rule of joining: boards pair until their ring is confirmed, and wait for the owner after
//! that.

use std::collections::BTreeSet;

use roundel_base::activity::Activity;
use roundel_base::call::{Call, LeaveMode, Reply};
use roundel_base::health::{Data, Problem};
use roundel_base::id::Id;
use roundel_base::object::history::Settings;

use crate::contents::read_files;
use crate::driver::World;
use crate::key::{current_kid, is_one_ring};
use crate::owner::credential;
use crate::{SECOND, all, file};

fn unconfigured(count: usize) -> World {
    let mut world = World::new(count);
    world.key = None;
    world
}

/// Runs for this many of discovery's searches.
pub fn run_searches(world: &mut World, count: usize) {
    for _ in 0..count {
        (0..world.nodes.len()).for_each(|index| world.announce(index));
        world.run_for(SECOND * 20);
    }
}

fn reboot(world: &mut World, boards: &[usize]) {
    boards.iter().for_each(|index| world.kill(*index));
    boards.iter().for_each(|index| world.start(*index));
    run_searches(world, 1);
}

fn confirm(world: &mut World, at: usize) {
    world.request(at, Call::Confirm { seen: None }).unwrap();
}

/// Returns the boards that wait for the ring of a board.
pub fn waiting(world: &mut World, at: usize) -> Vec<Id> {
    match world.request(at, Call::KeyState) {
        Ok(Reply::Keys(view)) => view.asking.iter().map(|it| it.id).collect(),
        other => panic!("{other:?}"),
    }
}

/// Boards 0 and 1 as a confirmed ring, and boards 2 and 3 as a rebooted pair with a key.
fn ring_and_new_pair() -> World {
    let mut world = unconfigured(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.start_all();
    world.run_for(SECOND * 4);
    confirm(&mut world, 0);
    drop(world.put(2, "brought", "1").unwrap());
    world.heal();
    reboot(&mut world, &[2, 3]);
    world
}

#[test]
fn boards_that_were_tried_alone_join_with_their_keys_and_files() {
    for _ in 0..4 {
        let mut world = unconfigured(3);
        for index in 0..3 {
            world.start(index);
            world.run_for(SECOND * 2);
            drop(world.put(index, &format!("key{index}"), "1").unwrap());
            drop(world.put(index, &format!("strong/{index}"), "1").unwrap());
            file::put(
                &mut world,
                index,
                &format!("file{index}"),
                (index as u64, 100),
            )
            .unwrap();
            world.kill(index);
        }
        reboot(&mut world, &[0, 1]);
        reboot(&mut world, &[0, 1]);
        assert!(is_one_ring(&mut world, &[0, 1]));
        let kid = current_kid(&world, 0);
        reboot(&mut world, &[2]);
        assert!(is_one_ring(&mut world, &all(3)));
        assert_eq!(world.overview(2).health.problems, []);
        for index in 0..3 {
            assert_eq!(world.get(2, &format!("key{index}")).unwrap(), "\"1\"");
            assert_eq!(world.get(2, &format!("strong/{index}")).unwrap(), "\"1\"");
        }
        let files = read_files(&mut world, 0).unwrap();
        let ids = files.values().flat_map(|it| it.values().copied());
        assert_eq!(BTreeSet::from_iter(ids), BTreeSet::from([0, 1, 2]));
        assert!(files.len() == 3 && files.contains_key("abc"), "{files:?}");
        confirm(&mut world, 2);
        assert_ne!(current_kid(&world, 2), kid);
    }
}

#[test]
fn board_that_joins_brings_its_files_but_not_its_default_trash() {
    let mut world = World::new(3);
    world.partition(&[&[0, 1], &[2]]);
    world.start_all();
    world.run_for(SECOND * 6);
    (0..20).for_each(|id| file::put(&mut world, 0, &format!("{id}"), (id, 9_000)).unwrap());
    file::put(&mut world, 2, "clip", (20, 10)).unwrap();
    let none = Settings {
        keep_s: 0,
        is_default: false,
        ..Settings::DEFAULT
    };
    file::run(&mut world, 2, async move |it| {
        it.set_history(None, none).await
    })
    .unwrap();
    world.heal();
    run_searches(&mut world, 3);
    world.converge(&all(3), SECOND * 60);
    for at in 0..3 {
        let default = file::run(&mut world, at, async |it| it.default_history().await);
        assert_eq!(default, Ok(Settings::DEFAULT));
    }
    let buckets = read_files(&mut world, 0).unwrap();
    assert_eq!(buckets.values().flatten().count(), 21);
}

#[test]
fn new_board_does_not_cost_a_ring_its_key_or_its_password() {
    for _ in 0..8 {
        let mut world = unconfigured(2);
        world.partition(&[&[0], &[1]]);
        world.start_all();
        world.run_for(SECOND * 2);
        world.set_owner(0, &credential(1, "owner"));
        let kid = current_kid(&world, 0);
        world.heal();
        run_searches(&mut world, 1);
        assert!(is_one_ring(&mut world, &[0, 1]));
        assert_eq!(current_kid(&world, 1), kid);
        let owner = world.nodes[0].storage.owner.as_ref();
        assert_eq!(owner.map(|it| it.phc.as_str()), Some("owner"));
    }
}

#[test]
fn ring_whose_pairing_had_ended_before_an_update_admits_no_board_by_itself() {
    let mut world = unconfigured(3);
    world.nodes[0].pairs = false;
    world.start(0);
    world.run_for(SECOND * 2);
    // The update: the key stays, and the default setting applies.
    world.nodes[0].pairs = true;
    reboot(&mut world, &[0, 1]);
    assert_eq!(waiting(&mut world, 0), [world.nodes[1].id]);
    let id = world.nodes[1].id;
    world.request(0, Call::Accept { id }).unwrap();
    world.converge(&[0, 1], SECOND * 10);
    // The accepted board does not reopen the ring, before or after a reboot.
    for boards in [&[2][..], &[1, 2]] {
        reboot(&mut world, boards);
        assert!(is_one_ring(&mut world, &[0, 1]));
        assert_eq!(waiting(&mut world, 1), [world.nodes[2].id]);
        assert!(world.overview(2).admission.is_asking);
    }
}

#[test]
fn rebooted_pair_is_reported_on_both_sides_and_accepted_in_one_step() {
    let mut world = ring_and_new_pair();
    for index in 0..2 {
        assert_eq!(world.overview(index).admission.waiting_count, 2);
        assert!(world.overview(index + 2).admission.is_asking);
    }
    for id in waiting(&mut world, 0) {
        world.request(0, Call::Accept { id }).unwrap();
    }
    world.converge(&all(4), SECOND * 10);
    world.run_for(SECOND);
    assert_eq!(world.get(1, "brought").unwrap(), "\"1\"");
    for index in 0..4 {
        assert_eq!(world.overview(index).admission.waiting_count, 0);
        assert!(!world.overview(index).admission.is_asking);
    }
}

#[test]
fn board_whose_peer_was_accepted_waits_and_is_not_locked_out() {
    let mut world = ring_and_new_pair();
    let id = world.nodes[2].id;
    world.request(0, Call::Accept { id }).unwrap();
    run_searches(&mut world, 2);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    assert_ne!(world.board(3).activity(), Activity::Out);
    assert!(world.overview(3).admission.is_left_behind);
    assert_eq!(waiting(&mut world, 2), [world.nodes[3].id]);
}

#[test]
fn reports_end_when_the_other_side_is_unplugged() {
    let mut world = ring_and_new_pair();
    run_searches(&mut world, 5);
    assert_eq!(world.overview(0).admission.waiting_count, 2);
    world.partition(&[&[0, 1], &[2, 3]]);
    run_searches(&mut world, 3);
    assert_eq!(world.overview(0).admission.waiting_count, 0);
    assert!(!world.overview(2).admission.is_asking);
}

/// Which ring survives the pairing depends on ids that are random in each round.
#[test]
fn board_that_missed_the_confirmation_brings_no_other_board_and_no_password() {
    for round in 0..12 {
        let mut world = unconfigured(3);
        reboot(&mut world, &[0, 1]);
        world.partition(&[&[0], &[1, 2]]);
        reboot(&mut world, &[2]);
        world.set_owner(2, &credential(7, "stranger"));
        confirm(&mut world, 0);
        run_searches(&mut world, 2 * (round % 2));
        world.heal();
        run_searches(&mut world, 3);
        let id = world.nodes[1].id;
        assert!(waiting(&mut world, 0).contains(&id));
        world.request(0, Call::Accept { id }).unwrap();
        run_searches(&mut world, 2);
        assert!(is_one_ring(&mut world, &[0, 1]));
        assert_ne!(current_kid(&world, 2), current_kid(&world, 0));
        assert_ne!(world.board(2).activity(), Activity::Out);
        let id = world.nodes[2].id;
        assert_eq!(waiting(&mut world, 0), [id]);
        world.request(0, Call::Accept { id }).unwrap();
        run_searches(&mut world, 2);
        assert!(is_one_ring(&mut world, &all(3)) && world.is_converged(&all(3)));
        assert!(world.nodes.iter().all(|it| it.storage.owner.is_none()));
    }
}

#[test]
fn board_that_left_with_only_strong_keys_waits_for_its_ring() {
    let mut world = crate::formed(2);
    for key in ["strong/changed", "strong/removed"] {
        drop(world.put(0, key, "1").unwrap());
    }
    let leave = Call::Leave(LeaveMode::Orderly);
    world.request_within(1, leave, SECOND * 10).unwrap();
    world.kill(1);
    drop(world.put(0, "strong/changed", "2").unwrap());
    world.remove(0, "strong/removed").unwrap();
    world.partition(&[&[0], &[1]]);
    world.start(1);
    world.run_for(SECOND * 20);
    assert!(world.get(1, "strong/changed").is_err());
    world.heal();
    run_searches(&mut world, 2);
    assert!(world.is_converged(&[0, 1]));
    assert_eq!(world.get(1, "strong/changed").as_deref(), Ok("\"2\""));
    assert!(world.get(1, "strong/removed").is_err());
}

#[test]
fn board_that_resumes_with_outdated_strong_keys_reports_them() {
    let mut world = crate::formed(2);
    drop(world.put(0, "strong/removed", "1").unwrap());
    let leave = Call::Leave(LeaveMode::Orderly);
    world.request_within(1, leave, SECOND * 10).unwrap();
    world.kill(1);
    world.remove(0, "strong/removed").unwrap();
    world.partition(&[&[0], &[1]]);
    world.start(1);
    world.run_for(SECOND);
    world.request(1, Call::Resume).unwrap();
    world.run_for(SECOND * 10);
    world.heal();
    run_searches(&mut world, 2);
    let problems = world.overview(0).health.problems;
    let is_restored = |it: &_| matches!(it, Problem::Data(Data::Restored(_, 1)));
    assert!(problems.iter().any(is_restored), "{problems:?}");
}
