//! Rings with unequal disks: a board without room for files, and the blocks that it should hold.

use std::collections::BTreeSet;

use roundel_base::call::{Call, HealthProblem, LeaveMode, Risk};
use roundel_base::integrity::{Action, FileReplicas, Finding};
use roundel_base::internal::InternalCall;
use roundel_base::item::Key;
use roundel_base::object::key::is_block;
use roundel_base::rng::{RngExt, seeded};

use crate::driver::World;
use crate::file::{blocks, get, put, run};
use crate::{SECOND, all, formed, problems};

const FILE_BYTES: usize = 9_000;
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
    let is_full = |it: &&HealthProblem| {
        matches!(
            it,
            HealthProblem::Data {
                finding: Finding::DiskFullForFiles,
                ..
            }
        )
    };
    problems(world, at).iter().filter(is_full).count()
}

fn replicas(world: &mut World, at: usize) -> FileReplicas {
    run(world, at, async |it| it.replicas().await).unwrap()
}

fn accept_two(world: &mut World, accepts: bool) {
    let call = Call::Check(InternalCall::Survey(Action::AcceptTwoReplicas(accepts)));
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
        assert_eq!(full_disks(&mut world, board), 1);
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
fn acceptance_of_two_replicas_survives_a_restart_and_ends_with_a_second_full_disk() {
    let mut world = with_small_disk();
    accept_two(&mut world, true);
    world.kill(2);
    world.start(2);
    assert_quiet(&mut world);
    for board in 0..3 {
        assert_eq!(problems(&mut world, board), []);
        assert!(replicas(&mut world, board).accepts_two);
    }
    accept_two(&mut world, false);
    assert_eq!(full_disks(&mut world, 1), 1);
    accept_two(&mut world, true);

    world.nodes[1].blocks_max = 20;
    put(&mut world, 0, "too much", (99, FILE_BYTES)).unwrap_err();
    world.run_for(SECOND * 5);
    assert_eq!(full_disks(&mut world, 0), 2);
    assert!(!replicas(&mut world, 0).accepts_two);
    assert!(matches!(
        world.overview(0).health.risk,
        Some(Risk::Unwritable(_))
    ));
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
    assert!(refusal.to_string().contains("too full"), "{refusal}");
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

fn holders(world: &World, block: &Key) -> BTreeSet<usize> {
    let has = |board: &usize| world.nodes[*board].storage.items.contains_key(block);
    (0..world.nodes.len()).filter(has).collect()
}

/// Boards with disks of random sizes join one large board at random times.
#[test]
fn moved_block_is_dropped_only_while_two_other_boards_hold_it() {
    let mut drops = 0;
    for seed in 0..8 {
        let (mut world, mut rng) = (World::new(5), seeded([seed; 32], 0));
        world.start(0);
        world.converge(&[0], SECOND * 4);
        upload(&mut world, 0, 0..30);
        let keys = world.nodes[0]
            .storage
            .items
            .keys()
            .filter(|it| is_block(it));
        let mut held = Vec::from_iter(keys.map(|it| (it.clone(), BTreeSet::from([0]))));
        for board in 1..5 {
            world.nodes[board].blocks_max = [0, 4, 12, 30][rng.random_range(0..4)];
            world.start(board);
            world.run_for(SECOND / 10);
            world.announce(board);
            for _ in 0..rng.random_range(1..400) + 1_000 * (board / 4) {
                world.run_for(SECOND / 100);
                for (block, before) in &mut held {
                    let now = holders(&world, block);
                    drops += before.difference(&now).count();
                    assert!(
                        before.is_subset(&now) || now.len() >= 2,
                        "seed {seed}: {now:?}"
                    );
                    *before = now;
                }
            }
        }
        world.converge(&all(5), SECOND * 30);
        for number in 0..30 {
            assert_eq!(get(&mut world, 4, &number.to_string()), Ok(number));
        }
        if seed == 0 {
            assert_quiet(&mut world);
        }
        world.run_for(SECOND * 60);
        world.nodes.iter_mut().for_each(|it| it.blocks_max = 100);
        world.run_for(SECOND * 20);
        for (block, before) in &held {
            let now = holders(&world, block);
            assert_eq!(now.len(), 3, "seed {seed}: {before:?}, then {now:?}");
        }
    }
    assert!(drops > 20, "{drops}");
}
