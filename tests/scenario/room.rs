//! Rings with unequal disks: a board without room for files, and the blocks that it should hold.

use roundel_base::call::{Call, LeaveMode, Risk};
use roundel_base::health::Problem;
use roundel_base::integrity::{Action, FileReplicas};
use roundel_base::item::Key;
use roundel_base::object::key::is_block;
use roundel_proto::object::ObjectError;

use crate::driver::{SMALL_BLOCK_BYTES, World};
use crate::file::{blocks, get, list, put, run};
use crate::outgrown::Shelf;
use crate::{SECOND, all, formed, problems};

const FILE_BYTES: usize = crate::driver::SMALL_BLOCK_BYTES;
/// The types of the frames of replica writes and of offers.
const WRITE_AND_OFFER: [u8; 2] = [0x15, 0x19];

fn upload(world: &mut World, at: usize, numbers: std::ops::Range<u64>) {
    for number in numbers {
        put(world, at, &number.to_string(), (number, FILE_BYTES)).unwrap();
    }
}

/// Two boards with 20 files, which a third with room for five has joined.
fn with_small_disk() -> World {
    let mut world = World::new(3);
    (0..2).for_each(|board| world.start(board));
    world.converge(&[0, 1], SECOND * 4);
    upload(&mut world, 0, 0..20);
    world.fill(0, "key", 10);
    world.nodes[2].blocks_max = 5;
    world.start(2);
    world.converge(&all(3), SECOND * 10);
    world.run_for(SECOND * 10);
    world
}

fn full_disks(world: &mut World, at: usize) -> usize {
    let is_full = |it: &&Problem| {
        matches!(
            it,
            Problem::Disk(roundel_base::health::Disk::FullForFiles {
                costs_replicas: true,
                ..
            })
        )
    };
    problems(world, at).iter().filter(is_full).count()
}

fn replicas(world: &mut World, at: usize) -> FileReplicas {
    run(world, at, async |it| it.replicas().await).unwrap()
}

fn accept_two(world: &mut World, accepts: bool) {
    let call = Call::Survey(Action::AcceptTwoReplicas(accepts));
    world.request(0, call).unwrap();
    world.run_for(SECOND);
}

/// Asserts that nothing is offered, sent or stored, once the cycle after a start has ended.
fn assert_quiet(world: &mut World) {
    world.run_for(SECOND * 1_300);
    let commits = world.commits;
    world.sent.clear();
    world.run_for(SECOND * 700);
    assert_eq!(WRITE_AND_OFFER.map(|kind| world.sent.get(&kind)), [None; 2]);
    assert_eq!(world.commits, commits);
}

#[test]
fn small_board_joins_keeps_the_records_stays_quiet_and_catches_up_with_room() {
    let mut world = with_small_disk();
    upload(&mut world, 2, 20..25);
    world.put(2, "strong/vote", "1").unwrap();
    assert_eq!(blocks(&world), [25, 25, 5]);
    assert_quiet(&mut world);
    assert_eq!(world.overview(2).strong.voters.len(), 3);
    for board in 0..3 {
        assert_eq!(problems(&mut world, board), []);
        assert_eq!(world.overview(board).health.risk, None);
        assert_eq!(get(&mut world, board, "24"), Ok(24));
    }
    let state = replicas(&mut world, 2);
    assert_eq!(state.bytes_by_replicas[..2], [0, 20 * FILE_BYTES as u64]);
    assert_eq!(state.usage.under_replicated_bytes, 20 * FILE_BYTES as u64);

    // Anti-entropy still repairs its records.
    let lost = Key::new("key3").unwrap();
    let record = world.nodes[2].storage.items.remove(&lost).unwrap();
    world.run_for(SECOND * 60);
    assert_eq!(world.nodes[2].storage.items.get(&lost), Some(&record));

    world.nodes[2].blocks_max = 100;
    world.run_for(SECOND * 4);
    assert_eq!(blocks(&world), [25; 3]);
    for board in 0..3 {
        assert_eq!(problems(&mut world, board), []);
        assert_eq!(world.overview(board).health.risk, None);
    }
}

#[test]
fn wish_for_three_replicas_survives_a_restart_and_one_replica_is_always_a_problem() {
    let mut world = with_small_disk();
    accept_two(&mut world, false);
    world.kill(2);
    world.start(2);
    assert_quiet(&mut world);
    for board in 0..3 {
        assert_eq!(full_disks(&mut world, board), 1);
        assert!(!replicas(&mut world, board).accepts_two);
    }
    accept_two(&mut world, true);
    assert_eq!(problems(&mut world, 1), []);
    assert!(replicas(&mut world, 1).accepts_two);

    world.nodes[1].blocks_max = 20;
    upload(&mut world, 1, 20..22);
    world.run_for(SECOND * 5);
    assert_eq!(blocks(&world), [22, 20, 5]);
    assert_eq!(full_disks(&mut world, 0), 2);
    assert!(!replicas(&mut world, 0).accepts_two);
    assert!(matches!(
        world.overview(0).health.risk,
        Some(Risk::Unwritable(_))
    ));
    assert_eq!(world.overview(1).health.risk, None);
}

#[test]
fn first_block_after_an_idle_time_is_stored_although_no_other_board_takes_it() {
    for card_size in [1, 2] {
        let mut shelf = Shelf::new(0, &[100, card_size]);
        shelf.fill(2);
        shelf.world.run_for(SECOND * 600);
        let began = shelf.world.now;
        upload(&mut shelf.world, 0, 10..11);
        assert!(shelf.world.now.since(began) < SECOND);
    }
}

#[test]
fn removing_all_replicas_of_names_is_reported_frees_nothing_and_ends_when_they_return() {
    for (disks, cards) in [(1, 3), (2, 3), (1, 4)] {
        let sizes = [vec![100; disks], vec![0; cards]].concat();
        let mut shelf = Shelf::new(0, &sizes);
        shelf.fill(40);
        shelf.settle();
        let (world, cards) = (&mut shelf.world, disks..sizes.len());
        cards.clone().for_each(|card| world.kill(card));
        world.run_for(SECOND * 10);
        for card in cards.clone() {
            let id = world.nodes[card].id;
            world.request(0, Call::Forget { id }).unwrap();
        }
        world.run_for(SECOND * 2_000);
        assert!(list(world, 0, ("", ""), 100).unwrap().len() < 40);
        assert!(crate::reports_lost_records(world, 0));
        assert_eq!(blocks(world)[0], 40);
        for card in cards {
            world.start(card);
            world.accept_separated(0, card);
            world.run_for(SECOND * 60);
        }
        assert_eq!(
            list(world, 0, ("", ""), 100).unwrap().len(),
            40,
            "{sizes:?}"
        );
    }
}

#[test]
fn boards_with_all_replicas_of_names_are_not_removed_automatically() {
    let mut shelf = Shelf::new(0, &[100, 100, 100, 100, 0, 0, 0]);
    shelf.fill(20);
    shelf.settle();
    let world = &mut shelf.world;
    (4..7).for_each(|card| world.kill(card));
    world.run_for(world.grace_time * 2);
    let members = world.overview(0).members;
    assert_eq!(members.len(), 7);
    assert!(
        members.iter().all(|it| it.giving_up.is_none()),
        "{members:?}"
    );
    // With one of them back, the others can go.
    world.start(4);
    world.run_for(world.grace_time * 2);
    world.converge(&[0, 1, 2, 3, 4], SECOND * 60);
    assert_eq!(list(world, 0, ("", ""), 100).unwrap().len(), 20);
}

#[test]
fn offline_cards_are_not_taken_for_disks_by_a_board_that_was_never_asked() {
    let mut shelf = Shelf::new(0, &[100, 100, 0, 0, 0]);
    shelf.fill(20);
    shelf.settle();
    let world = &mut shelf.world;
    (2..5).for_each(|card| world.kill(card));
    world.run_for(SECOND * 10);
    let blocks = replicas(world, 1).usage.bytes / SMALL_BLOCK_BYTES as u64;
    assert_eq!(blocks, 20);
}

#[test]
fn owner_who_forbids_lone_writes_gets_no_file_with_one_replica() {
    let mut world = World::new(2);
    (world.refuses_alone, world.nodes[1].blocks_max) = (true, 2);
    world.start_all();
    world.converge(&all(2), SECOND * 4);
    upload(&mut world, 0, 0..2);
    let refused = put(&mut world, 0, "third", (2, FILE_BYTES));
    assert!(matches!(refused, Err(ObjectError::Full(_))), "{refused:?}");
}

#[test]
fn uploads_go_on_beside_a_card_when_the_disk_of_another_board_fails() {
    let mut world = with_small_disk();
    world.nodes[1].is_disk_dead = true;
    world.put(0, "lamp", "1").unwrap();
    upload(&mut world, 2, 20..23);
    assert_eq!(blocks(&world), [23, 20, 5]);
}

#[test]
fn card_without_room_for_records_lets_the_other_board_of_two_go_on() {
    let mut shelf = Shelf::new(0, &[100, 2]);
    shelf.fill(4);
    shelf.settle();
    shelf.world.nodes[1].full = true;
    shelf.world.run_for(SECOND * 5);
    shelf.fill(4);
    assert_eq!(list(&mut shelf.world, 1, ("", ""), 100).unwrap().len(), 8);
    shelf.world.nodes[1].full = false;
    shelf.world.run_for(SECOND * 20);
    assert_eq!(shelf.world.overview(1).health.risk, None);
}

#[test]
fn blocks_that_an_earlier_release_left_with_two_replicas_get_their_third() {
    let mut shelf = Shelf::new(0, &[100, 100, 100, 3]);
    shelf.fill(20);
    shelf.settle();
    let lacking = Vec::from_iter(shelf.holders().into_iter().filter(|it| !it.1.contains(&3)));
    (0..4).for_each(|board| shelf.world.kill(board));
    for (index, (block, _)) in lacking.iter().enumerate() {
        shelf.world.nodes[index % 3].storage.items.remove(block);
    }
    (0..4).for_each(|board| shelf.world.start(board));
    shelf.settle();
    assert!(shelf.holders().values().all(|it| it.len() == 3));
    assert_quiet(&mut shelf.world);
}

#[test]
fn damaged_block_that_has_overflowed_is_replaced() {
    let mut shelf = Shelf::new(0, &[100, 100, 100, 1]);
    shelf.fill(12);
    shelf.settle();
    for board in 0..3 {
        let storage = &mut shelf.world.nodes[board].storage;
        let blocks = Vec::from_iter(storage.items.keys().filter(|it| is_block(it)).cloned());
        storage.bad_blocks.extend(blocks);
        let scrub = Call::Survey(Action::Scrub);
        shelf.world.request(0, scrub).unwrap();
        shelf.settle();
        assert!(shelf.world.nodes[board].storage.bad_blocks.is_empty());
        assert_eq!(shelf.holders().len(), 12);
        assert!(shelf.world.overview(board).health.wear_count >= Some(11));
    }
}

#[test]
fn full_board_gives_the_last_replica_of_a_block_to_one_with_room() {
    let mut world = with_small_disk();
    let kept = world.nodes[2].storage.items.keys().find(|it| is_block(it));
    let kept = kept.unwrap().clone();
    for board in 0..2 {
        world.kill(board);
        world.nodes[board].storage.items.remove(&kept);
    }
    world.start(0);
    world.run_for(SECOND * 10);
    assert_eq!(blocks(&world), [20, 19, 5]);
}

#[test]
fn small_board_may_leave_but_a_large_one_stays_if_files_would_have_one_replica() {
    let mut world = with_small_disk();
    let leave = || Call::Leave(LeaveMode::Orderly);
    let refusal = world.request_within(0, leave(), SECOND * 10).unwrap_err();
    assert!(refusal.to_string().contains("too small"), "{refusal}");
    world.converge(&all(3), SECOND * 10);
    world.request_within(2, leave(), SECOND * 10).unwrap();
}

#[test]
fn small_board_in_a_ring_of_two_joins_and_the_large_one_is_not_safe_to_unplug() {
    let mut world = World::new(2);
    world.start(0);
    world.converge(&[0], SECOND * 4);
    upload(&mut world, 0, 0..10);
    world.nodes[1].blocks_max = 3;
    world.start(1);
    world.run_for(SECOND);
    world.announce(1);
    world.converge(&all(2), SECOND * 10);
    accept_two(&mut world, true);
    assert_quiet(&mut world);
    assert_eq!(full_disks(&mut world, 0), 1);
    assert!(matches!(
        world.overview(0).health.risk,
        Some(Risk::Unwritable(_))
    ));
    assert_eq!(world.overview(1).health.risk, None);
    assert_eq!(
        replicas(&mut world, 1).bytes_by_replicas[0],
        7 * FILE_BYTES as u64
    );
    assert_eq!(get(&mut world, 1, "9"), Ok(9));
}

#[test]
fn old_hint_of_a_block_waits_for_its_offline_replica() {
    let mut world = formed(4);
    upload(&mut world, 0, 0..1);
    world.run_for(SECOND);
    let before = blocks(&world)[..3].iter().sum::<usize>();
    world.kill(3);
    world.run_for(SECOND * 10);
    upload(&mut world, 0, 1..21);
    world
        .nodes
        .iter_mut()
        .for_each(|it| it.wall_ahead_ms = 2 * 3_600_000);
    world.run_for(SECOND * 5);
    world.fill(0, "later", 10);
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 30);
    assert_eq!(blocks(&world)[..3].iter().sum::<usize>(), before + 3 * 20);
}

#[test]
fn only_keys_count_among_the_keys_that_lack_a_replica() {
    let mut shelf = Shelf::new(0, &[100; 5]);
    shelf.fill(40);
    let world = &mut shelf.world;
    world.fill(0, "key", 100);
    world.run_for(SECOND * 5);
    world.kill(4);
    world.run_for(SECOND * 30);
    let stored = |at: usize| &world.nodes[at].storage.items;
    let shared = (stored(0).keys()).filter(|it| !it.is_own() && stored(4).contains_key(it));
    let shared = shared.count() as u64;
    assert!(shared > 0);
    assert_eq!(world.overview(0).health.under_replicated, shared);
}
