//! Chosen faults, and the rule that each of them needs.

use super::*;
use roundel_base::call::{LeaveMode, Risk};
use roundel_base::health::{Membership, Problem};
use roundel_base::integrity::Dismissal;
use roundel_base::store::{META_DAMAGE, META_ROSTER};

/// A ring with the keys `k0` to `k9` and the files 0 to 2.
fn filled(boards: usize) -> World {
    let mut world = formed_with(boards, 0);
    world.fill(0, "k", 10);
    for number in 0..3 {
        put_file(&mut world, 0, number).unwrap();
    }
    world.run_for(SECOND);
    world
}

fn named(name: &str) -> Key {
    Key::new(name).unwrap()
}

fn has_file(world: &mut World, at: usize, number: u8) -> bool {
    read(world, at, file_key(number)).is_ok() && read(world, at, block_key(number)).is_ok()
}

#[test]
fn damaged_board_beside_a_blank_one_keeps_its_records() {
    let mut world = filled(2);
    let id = world.nodes[1].id;
    world.kill(1);
    lose_record(&mut world, 0, &named("k0"));
    world.change_identity(1, identity(9));
    world.start_all();
    world.run_for(SECOND * 15);
    assert_ne!(world.get(0, "k1"), Err(CallError::NotFound));
    // The old board is unknown if the blank board's ring has survived the merge.
    let _ = world.request(0, Call::Forget { id });
    world.run_for(SECOND * 60);
    assert_eq!(world.replicas_of("k1"), 2);
    assert!(has_file(&mut world, 1, 0));
    assert!(findings(&mut world, 1).contains(&Finding::RecordsLost));
}

#[test]
fn blank_boards_are_no_witnesses_even_if_their_rings_merge_during_the_review() {
    for (first, second, is_already_aside) in [(1, 2, false), (2, 1, false), (1, 2, true)] {
        let mut world = filled(3);
        lose_record(&mut world, 0, &named("k0"));
        let store = &mut world.nodes[0].storage;
        store.metas.remove(META_ROSTER);
        if is_already_aside {
            store.metas.remove(META_DAMAGE);
            let items = std::mem::take(&mut store.items).into_iter();
            (store.items, store.aside) = items.partition(|(key, _)| key::is_block(key));
        }
        world.partition(&[&[0, first], &[second]]);
        for board in [1, 2] {
            world.kill(board);
            world.change_identity(board, identity(9 + board));
            world.start(board);
        }
        world.run_for(SECOND * 5);
        // A ring without files would yield in the merge.
        let raise = Call::File(FileCall::Raise);
        world.request(second, raise).unwrap();
        world.delays.load = SECOND / 2;
        world.start(0);
        // Before it joins, the board loads a page for each first letter of its records.
        assert!((0..200).any(|_| {
            world.announce(0);
            world.run_for(SECOND / 10);
            world.board(0).cx.roster.is_some()
        }));
        world.heal();
        world.announce(second);
        world.run_for(SECOND * 90);
        assert_eq!(world.replicas_of("k1"), 3);
    }
}

#[test]
fn board_that_lost_its_identity_hands_over_its_items_before_it_is_safe_to_unplug() {
    let mut world = filled(2);
    let store = world.nodes[0].storage.clone();
    for board in [0, 1] {
        world.kill(board);
        world.change_identity(board, identity(9 + board));
    }
    world.nodes[0].storage = store;
    world.start(1);
    world.run_for(SECOND * 5);
    world.start(0);
    world.announce(0);
    for _ in 0..200 {
        world.run_for(SECOND / 20);
        assert!(world.overview(0).health.risk.is_some() || world.replicas_of("k1") == 2);
    }
    assert_eq!(world.overview(0).health.risk, None);
}

#[test]
fn boards_that_left_in_turn_wait_for_the_last_and_then_continue() {
    let mut world = filled(3);
    (0..3).for_each(|board| terminate(&mut world, board));
    world.start(0);
    world.start(1);
    world.run_for(SECOND * 10);
    let problems = world.overview(0).health.problems;
    assert!(
        matches!(
            problems[0],
            Problem::Membership(Membership::AwaitsRing(..) | Membership::AwaitsRingEmpty)
        ),
        "{problems:?}"
    );
    assert!(world.get(0, "k1").unwrap_err().is_unavailable());
    world.run_for(GRACE_TIME);
    assert_eq!(world.replicas_of("k1"), 2);
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 60);
    world.run_for(SECOND * 5);
    assert_eq!(world.replicas_of("k1"), 3);
}

#[test]
fn board_that_ran_alone_after_leaving_brings_back_only_its_new_writes() {
    let mut world = filled(2);
    terminate(&mut world, 1);
    world.remove(0, "k1").unwrap();
    world.collect_tombstones();
    world.partition(&[&[0], &[1]]);
    world.start(1);
    world.run_for(SECOND);
    world.request(1, Call::Resume).unwrap();
    world.run_for(SECOND);
    world.get(1, "k1").unwrap();
    world.put(1, "new", "v").unwrap();
    world.heal();
    world.announce(1);
    world.converge(&[0, 1], SECOND * 30);
    world.run_for(SECOND * 5);
    assert_eq!(
        ["k1", "k2", "new"].map(|it| world.replicas_of(it)),
        [0, 2, 2]
    );
}

#[test]
fn write_that_a_board_took_alone_survives_damage_beside_it() {
    let mut world = filled(2);
    world.kill(1);
    world.run_for(SECOND * 10);
    world.put(0, "alone", "v").unwrap();
    lose_record(&mut world, 0, &named("k0"));
    world.start_all();
    world.run_for(SECOND * 15);
    assert_eq!(["k0", "alone"].map(|it| world.replicas_of(it)), [2, 2]);
}

#[test]
fn restored_record_is_replicated_before_its_board_is_safe_to_unplug() {
    for (network_ms, load_ms) in (1..40).flat_map(|it| [(it, 0), (it, 9), (1, it)]) {
        let mut world = filled(2);
        world.kill(1);
        world.run_for(SECOND * 10);
        world.put(0, "alone", "v").unwrap();
        lose_record(&mut world, 0, &named("k0"));
        world.delays.network = Duration::from_millis(network_ms);
        world.delays.load = Duration::from_millis(load_ms);
        world.start_all();
        assert!((0..300).any(|_| {
            world.run_for(SECOND / 10);
            world.overview(0).health.risk.is_none()
        }));
        assert_eq!(world.replicas_of("alone"), 2, "{network_ms} {load_ms}");
    }
}

#[test]
fn board_that_lost_a_record_is_no_witness_of_its_removal() {
    let mut world = filled(2);
    terminate(&mut world, 1);
    lose_record(&mut world, 0, &named("k0"));
    world.start_all();
    world.run_for(SECOND * 15);
    assert_eq!(world.replicas_of("k0"), 2);
}

#[test]
fn removed_file_of_an_old_image_is_kept_with_its_blocks_until_restored_or_accepted() {
    let mut world = filled(2);
    let image = world.nodes[1].storage.clone();
    for number in [0, 1] {
        write(&mut world, 0, file_key(number), None).unwrap();
    }
    world.collect_tombstones();
    world.kill(1);
    world.damage(1, image);
    world.start(1);
    world.run_for(SECOND * 90);
    assert_eq!(read(&mut world, 1, file_key(0)), Err(CallError::NotFound));
    assert_eq!(findings(&mut world, 0), []);
    survey(&mut world, 0, Action::Restore("ring:album/0".into()));
    world.run_for(SECOND * 2);
    assert!(has_file(&mut world, 0, 0));
    survey(&mut world, 0, Action::Accept);
    world.run_for(SECOND * 90);
    let store = &world.nodes[1].storage;
    assert!(store.aside.is_empty() && !store.items.contains_key(&block_key(1)));
}

#[test]
fn others_keep_the_blocks_of_a_file_that_a_small_board_has_set_aside() {
    let mut world = filled(3);
    world.nodes[1].blocks_max = 3;
    put_file(&mut world, 0, 3).unwrap();
    world.run_for(SECOND);
    let image = world.nodes[1].storage.clone();
    write(&mut world, 0, file_key(3), None).unwrap();
    world.run_for(SECOND);
    world.collect_tombstones();
    world.kill(1);
    world.damage(1, image);
    world.start(1);
    world.run_for(SECOND * 90);
    survey(&mut world, 0, Action::Restore("ring:album/3".into()));
    world.run_for(SECOND * 2);
    assert!(has_file(&mut world, 0, 3));
}

#[test]
fn lone_write_survives_damage_that_hides_the_partition() {
    let mut world = filled(2);
    let roster = world.nodes[0].storage.metas[META_ROSTER].clone();
    world.kill(1);
    world.run_for(SECOND * 10);
    world.put(0, "alone", "v").unwrap();
    lose_record(&mut world, 0, &named("k0"));
    world.nodes[0].storage.metas.insert(META_ROSTER, roster);
    world.start_all();
    world.run_for(SECOND * 15);
    assert_eq!(world.replicas_of("alone"), 2);
}

#[test]
#[ignore = "simulates every second of a month: ./tests/run --long"]
fn blocks_of_a_lost_record_stay_for_thirty_days() {
    let mut world = filled(1);
    lose_record(&mut world, 0, &file_key(0));
    world.start(0);
    let day = SECOND * 86_400;
    let has_block = |world: &World| world.nodes[0].storage.items.contains_key(&block_key(0));
    world.run_for(SECOND * 90);
    assert!(has_block(&world));
    world.run_for(day * 29);
    assert!(has_block(&world));
    world.run_for(day * 2);
    assert!(!has_block(&world));
    assert_eq!(findings(&mut world, 0), [Finding::RecordsLost]);
}

#[test]
fn dismissed_loss_keeps_its_blocks_and_hides_no_later_one() {
    let mut world = filled(1);
    for key in [file_key(0), named("k0")] {
        lose_record(&mut world, 0, &key);
        world.start(0);
        world.run_for(SECOND * 90);
        survey(&mut world, 0, Action::Dismiss(Dismissal::Board));
        assert_eq!(findings(&mut world, 0), [Finding::RecordsLost]);
        survey(&mut world, 0, Action::Dismiss(Dismissal::Records));
        world.run_for(SECOND * 2 * 86_400);
        assert_eq!(findings(&mut world, 0), []);
        assert!(world.nodes[0].storage.items.contains_key(&block_key(0)));
    }
}

#[test]
fn ring_of_two_reports_a_removed_board_until_it_is_replaced_but_not_one_that_leaves() {
    let mut world = filled(2);
    let id = world.nodes[1].id;
    world.kill(1);
    world.run_for(SECOND * 20);
    world.request(0, Call::Forget { id }).unwrap();
    world.run_for(SECOND * 5);
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 20);
    assert!(matches!(
        findings(&mut world, 0)[..],
        [Finding::BoardRemoved(_)]
    ));
    world.change_identity(1, identity(9));
    world.start(1);
    world.run_for(SECOND * 30);
    assert_eq!(findings(&mut world, 0), []);
    world.request(1, Call::Leave(LeaveMode::Orderly)).unwrap();
    world.run_for(SECOND * 20);
    assert_eq!(findings(&mut world, 0), []);
}

#[test]
fn dead_disk_is_named_by_its_peer_and_stops_a_leave() {
    let mut world = filled(2);
    assert!(
        survey(&mut world, 1, Action::Probe)
            .iter()
            .all(|it| it.state.is_ok())
    );
    assert_eq!(world.overview(1).health.risk, None);
    world.nodes[0].is_disk_dead = true;
    let refused = world
        .request(1, Call::Leave(LeaveMode::Orderly))
        .unwrap_err();
    assert!(refused.to_string().contains("has failed"), "{refused}");
    assert!(matches!(
        world.overview(1).health.risk,
        Some(Risk::Unwritable(_))
    ));
    assert_eq!(findings(&mut world, 1), [Finding::DiskFailed("EIO".into())]);
}

#[test]
fn leaving_board_first_replaces_the_damaged_blocks_of_the_others() {
    let mut world = filled(3);
    for board in [0, 1] {
        world.nodes[board].storage.bad_blocks.insert(block_key(1));
    }
    world.request(2, Call::Leave(LeaveMode::Orderly)).unwrap();
    world.kill(2);
    assert!(has_file(&mut world, 0, 1));
}

#[test]
fn scrub_resumes_after_restarts_and_names_the_lost_file_until_it_is_removed() {
    let mut world = filled(1);
    (3..40).for_each(|number| drop(put_file(&mut world, 0, number)));
    world.nodes[0].storage.bad_blocks.insert(block_key(39));
    let usual = std::mem::replace(&mut world.delays.load, SECOND * 10);
    survey(&mut world, 0, Action::Scrub);
    for _ in 0..6 {
        world.run_for(SECOND * 130);
        world.kill(0);
        world.start(0);
    }
    assert!(world.nodes[0].storage.bad_blocks.is_empty());
    world.delays.load = usual;
    world.run_for(SECOND * 30);
    assert!(findings(&mut world, 0).contains(&Finding::FilesDamaged(1)));
    assert_eq!(
        survey(&mut world, 0, Action::List)[0].files[0].name,
        "album/39"
    );
    write(&mut world, 0, file_key(39), None).unwrap();
    world.run_for(SECOND * 2);
    assert_eq!(findings(&mut world, 0), []);
}

#[test]
fn idle_ring_verifies_itself_daily_with_a_few_writes() {
    let mut world = filled(1);
    world.run_for(SECOND * 60);
    let before = world.commits;
    world.run_for(SECOND * 86_400 * 2);
    // The empty batches of the daily freeing cycle count too.
    assert!(world.commits - before <= 10, "{}", world.commits - before);
    let state = survey(&mut world, 0, Action::Report)
        .remove(0)
        .state
        .unwrap();
    assert!(state.verified_ms.is_some());
}

#[test]
fn full_disks_are_named_in_the_status_and_in_a_strong_timeout() {
    let mut world = filled(3);
    world.put(0, "strong/a", "v").unwrap();
    world.run_for(SECOND * 5);
    (world.nodes[1].full, world.nodes[2].full) = (true, true);
    let value = Some(Value::Json("1".into()));
    let error = write(&mut world, 0, named("strong/a"), value).unwrap_err();
    assert!(error.to_string().contains("disk is full"), "{error}");
    assert_eq!(
        findings(&mut world, 0),
        [Finding::DiskFull, Finding::DiskFull]
    );
    (world.nodes[1].full, world.nodes[2].full) = (false, false);
    world.run_for(SECOND * 10);
    assert_eq!(findings(&mut world, 0), []);
}

#[test]
fn automatic_removal_is_reported_until_a_board_takes_its_place() {
    let mut world = filled(3);
    world.kill(2);
    world.run_for(GRACE_TIME * 2);
    for restarted in [None, Some(0), Some(1)] {
        if let Some(at) = restarted {
            let leave = Call::Leave(LeaveMode::Orderly);
            world.request_within(at, leave, SECOND * 20).unwrap();
            world.run_for(SECOND * 5);
            world.kill(at);
            world.start(at);
            world.run_for(SECOND * 30);
        }
        for at in [0, 1] {
            let found = findings(&mut world, at);
            assert!(
                matches!(found[..], [Finding::BoardRemoved(_)]),
                "{restarted:?} {at}: {found:?}"
            );
        }
    }
    world.start(2);
    world.run_for(SECOND * 20);
    assert_eq!(findings(&mut world, 0), []);
}
