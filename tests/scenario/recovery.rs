//! Recovery of strong keys when voters lose their SD cards or logs, both while idle and during a
//! reconfiguration.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Event, LeaveMode, Reply, Unavailability};
use roundel_base::health::{Problem, Strong};
use roundel_base::strong::{Election, RecoverySource};

use super::strong::{key, start_put, voters, wait_for_voters};
use super::{SECOND, all, formed, problems};
use crate::driver::World;

/// A ring with one strong key, and its boards: the voters first, in their order.
fn ring_with_voters(count: usize) -> (World, Vec<usize>) {
    let mut world = formed(count);
    world.put(0, "strong/a", "1").expect("it is decided");
    world.run_for(SECOND * 2);
    let ids = voters(&mut world, 0).voters;
    let mut boards = all(count);
    let position = |at: &usize| ids.iter().position(|id| *id == world.nodes[*at].id);
    boards.sort_by_key(|at| position(at).unwrap_or(count));
    (world, boards)
}

/// Cuts the power so that the store opens damaged.
fn damage(world: &mut World, at: usize) {
    world.kill(at);
    world.damage(at, world.nodes[at].storage.clone());
}

fn remove_board(world: &mut World, at: usize, lost: usize) -> Result<Reply, CallError> {
    let id = world.nodes[lost].id;
    world.request(at, Call::Forget { id })
}

/// Asserts that a get and a put succeed at the first attempt and that the key survived. Returns the
/// epoch.
#[track_caller]
fn assert_available(world: &mut World, at: usize) -> u16 {
    assert_eq!(world.get(at, "strong/a").as_deref(), Ok("\"1\""));
    world.put(at, "strong/b", "2").expect("it goes on");
    voters(world, at).epoch
}

/// Each reported recovery, with its number of keys.
fn recoveries(world: &World) -> Vec<(RecoverySource, usize)> {
    let reported = world.events.iter().filter_map(|(_, event)| match event {
        Event::Recovered { from, keys } => Some((*from, *keys)),
        _ => None,
    });
    reported.collect()
}

/// Runs until the board's log lists `count` voters.
fn wait_for_voter_count(world: &mut World, at: usize, count: usize) {
    let until = world.now + SECOND * 10;
    while voters(world, at).voters.len() != count {
        assert!(world.now < until, "the voters do not change");
        world.run_for(Duration::from_micros(100));
    }
}

#[test]
fn strong_keys_survive_damage_to_any_subset_of_cards() {
    for count in [2, 3] {
        for damaged in 1_u32..1 << count {
            println!("{count} boards, damaged: {damaged:b}");
            let (mut world, boards) = ring_with_voters(count);
            for (position, at) in boards.iter().enumerate() {
                match damaged >> position & 1 {
                    1 => damage(&mut world, *at),
                    _ => world.kill(*at),
                }
            }
            world.start_all();
            world.converge(&all(count), SECOND * 20);
            let has_quorum = damaged == 0b10 || count == 3 && damaged.count_ones() == 1;
            assert_eq!(
                assert_available(&mut world, 0),
                if has_quorum { 1 } else { 2 }
            );
            wait_for_voters(&mut world, 0, &all(count));
            let reported = match damaged.count_ones() as usize {
                _ if has_quorum => vec![],
                cards if cards == count => vec![(RecoverySource::Damaged, 1)],
                _ => vec![(RecoverySource::Whole, 1)],
            };
            assert_eq!(recoveries(&world), reported);
        }
    }
}

#[test]
fn damaged_log_stays_untrusted_after_a_restart() {
    let (mut world, boards) = ring_with_voters(2);
    world.put(0, "strong/a", "0").expect("it is decided");
    let earlier = world.nodes[boards[0]].storage.clone();
    world.put(0, "strong/a", "1").expect("it is decided");
    world.kill(boards[0]);
    world.damage(boards[0], earlier);
    world.start(boards[0]);
    world.converge(&boards, SECOND * 20);
    boards.iter().for_each(|at| world.kill(*at));
    world.start(boards[0]);
    world.run_for(SECOND * 10);
    assert!(world.get(boards[0], "strong/a").is_err());
    world.start(boards[1]);
    world.converge(&boards, SECOND * 20);
    assert_available(&mut world, boards[0]);
}

#[test]
fn recovery_reports_and_awaits_an_offline_board_with_possibly_newer_keys() {
    for comes_back in [true, false] {
        let (mut world, boards) = ring_with_voters(3);
        world.kill(boards[0]);
        damage(&mut world, boards[1]);
        world.start(boards[1]);
        world.run_for(SECOND * 20);
        let Err(CallError::NotServed {
            reason: Unavailability::NoQuorum(reason),
            ..
        }) = world.get(boards[2], "strong/a")
        else {
            panic!("one log of three decides");
        };
        assert_eq!(reason.offline, [world.nodes[boards[0]].id]);
        assert!(reason.to_string().contains("--forget"), "{reason}");
        let is_reported = |world: &mut World| {
            let problems = problems(world, boards[2]);
            problems
                .iter()
                .any(|it| matches!(it, Problem::Strong(Strong::LogsOffline(_))))
        };
        assert!(is_reported(&mut world));
        match comes_back {
            true => world.start(boards[0]),
            false => assert_eq!(
                remove_board(&mut world, boards[2], boards[0]),
                Ok(Reply::Done)
            ),
        }
        world.run_for(SECOND * 5);
        assert!(!is_reported(&mut world));
        assert_eq!(assert_available(&mut world, boards[2]) == 1, comes_back);
    }
}

#[test]
fn crash_of_the_second_board_during_its_promotion_blocks_nothing() {
    let (mut world, boards) = ring_with_voters(2);
    world.kill(boards[1]);
    wait_for_voters(&mut world, boards[0], &boards[..1]);
    world.start(boards[1]);
    wait_for_voter_count(&mut world, boards[0], 2);
    world.kill(boards[1]);
    assert_eq!(assert_available(&mut world, boards[0]), 1);
}

#[test]
fn board_that_crashes_while_handing_over_the_casting_vote_can_be_removed() {
    let (mut world, boards) = ring_with_voters(2);
    world.call(boards[0], Call::Pause);
    wait_for_voter_count(&mut world, boards[1], 1);
    world.kill(boards[0]);
    world.run_for(SECOND * 5);
    assert!(world.get(boards[1], "strong/a").is_err());
    let absent = voters(&mut world, boards[1]).absent;
    assert_eq!(absent, [world.nodes[boards[0]].id]);
    assert_eq!(
        remove_board(&mut world, boards[1], boards[0]),
        Ok(Reply::Done)
    );
    assert_eq!(assert_available(&mut world, boards[1]), 2);
}

#[test]
fn lost_voters_can_be_removed_at_different_boards() {
    let (mut world, boards) = ring_with_voters(4);
    world.kill(boards[0]);
    world.kill(boards[1]);
    world.run_for(SECOND * 10);
    assert_eq!(
        remove_board(&mut world, boards[2], boards[0]),
        Ok(Reply::Done)
    );
    assert!(world.get(boards[3], "strong/a").is_err());
    assert_eq!(
        remove_board(&mut world, boards[3], boards[1]),
        Ok(Reply::Done)
    );
    assert_eq!(assert_available(&mut world, boards[3]), 2);
}

#[test]
fn live_voter_is_never_removed() {
    let (mut world, boards) = ring_with_voters(2);
    assert!(remove_board(&mut world, boards[1], boards[0]).is_err());
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 5);
    assert!(world.put(boards[1], "strong/a", "2").is_err());
    assert_eq!(assert_available(&mut world, boards[0]), 1);
}

#[test]
fn removed_voter_that_rejoins_counts_in_the_quorum_again() {
    let (mut world, boards) = ring_with_voters(3);
    for offline in &boards[..2] {
        world.kill(*offline);
        world.run_for(SECOND * 5);
        assert_eq!(
            remove_board(&mut world, boards[2], *offline),
            Ok(Reply::Done)
        );
        world.run_for(SECOND * 5);
        world.start(*offline);
        world.accept_separated(boards[2], *offline);
        world.converge(&boards, SECOND * 30);
        // It offers the keys of its former log before it votes.
        world.run_for(SECOND * 10);
        wait_for_voters(&mut world, boards[2], &boards);
    }
    world.partition(&[&boards[..2], &boards[2..]]);
    let call = start_put(&mut world, boards[2], "strong/a", "2");
    world.run_for(SECOND * 20);
    assert!(matches!(world.reply(call), Some(Err(_))));
    assert_eq!(voters(&mut world, boards[2]).epoch, 1);
    assert_available(&mut world, boards[0]);
}

#[test]
fn recovery_without_any_log_is_reported() {
    let (mut world, boards) = ring_with_voters(4);
    let (lost, spare) = (&boards[..3], boards[3]);
    assert_eq!(assert_available(&mut world, spare), 1);
    lost.iter().for_each(|at| world.kill(*at));
    world.run_for(SECOND * 20);
    for at in lost {
        assert_eq!(remove_board(&mut world, spare, *at), Ok(Reply::Done));
    }
    assert_eq!(world.get(spare, "strong/a"), Err(CallError::NotFound));
    assert_eq!(recoveries(&world), [(RecoverySource::Nothing, 0)]);
}

#[test]
fn lagging_voter_serves_reads_after_the_leader_fails() {
    for election in [Election::Paxos, Election::Raft] {
        let (mut world, boards) = ring_with_voters(3);
        let lagging = boards[2];
        world.kill(lagging);
        world.put(boards[0], "strong/c", "3").expect("two decide");
        world.kill(boards[0]);
        world.nodes[lagging].election = election;
        world.start(lagging);
        world.run_for(SECOND * 20);
        assert_eq!(world.get(lagging, "strong/c").as_deref(), Ok("\"3\""));
        assert_eq!(assert_available(&mut world, lagging), 1);
    }
}

#[test]
fn voter_with_slow_storage_can_be_unplugged_right_after_leaving() {
    for (leaver, slow) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        println!("voter {leaver} leaves, voter {slow} is slow");
        let (mut world, boards) = ring_with_voters(2);
        world.nodes[boards[slow]].store_delay = Duration::from_millis(200);
        let call = world.call(boards[leaver], Call::Leave(LeaveMode::Orderly));
        let left = (0..200_000).find_map(|_| {
            world.run_for(Duration::from_micros(100));
            world.reply(call)
        });
        assert!(matches!(left, Some(Ok(_))), "{left:?}");
        world.kill(boards[leaver]);
        assert_eq!(assert_available(&mut world, boards[1 - leaver]), 1);
    }
}

#[test]
fn board_with_the_only_replica_of_a_strong_key_is_not_safe_to_unplug() {
    for restarts in [false, true] {
        let (mut world, boards) = ring_with_voters(2);
        world.kill(boards[1]);
        wait_for_voters(&mut world, boards[0], &boards[..1]);
        world.put(boards[0], "strong/c", "3").expect("it decides");
        if restarts {
            world.kill(boards[0]);
            world.start(boards[0]);
        }
        world.start(boards[1]);
        let is_safe = (0..20_000).any(|_| {
            world.run_for(Duration::from_millis(1));
            world.overview(boards[0]).health.risk.is_none()
        });
        assert!(is_safe, "restarts: {restarts}");
        world.kill(boards[0]);
        world.run_for(SECOND * 10);
        assert_eq!(
            remove_board(&mut world, boards[1], boards[0]),
            Ok(Reply::Done)
        );
        assert_eq!(world.get(boards[1], "strong/c").as_deref(), Ok("\"3\""));
    }
}

#[test]
fn only_a_possibly_stale_read_is_marked_degraded() {
    let (mut world, boards) = ring_with_voters(2);
    world.kill(boards[1]);
    wait_for_voters(&mut world, boards[0], &boards[..1]);
    for (consistency, may_be_old) in [(Consistency::Quorum, false), (Consistency::One, true)] {
        let key = key("strong/a");
        match world.request(boards[0], Call::Get { key, consistency }) {
            Ok(Reply::Value { coverage, .. }) => assert_eq!(coverage.degraded, may_be_old),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn idle_keys_survive_replacing_each_card_in_turn() {
    for count in [2, 3] {
        let (mut world, boards) = ring_with_voters(count);
        for at in &boards {
            world.kill(*at);
            world.run_for(SECOND * 20);
            assert_eq!(
                remove_board(&mut world, (at + 1) % count, *at),
                Ok(Reply::Done)
            );
            world.run_for(SECOND * 20);
            let others = boards.iter().filter(|other| *other != at);
            others.for_each(|other| world.kill(*other));
            world.insert_fresh_card(*at);
            world.start_all();
            world.run_for(SECOND * 60);
        }
        assert_available(&mut world, 0);
    }
}

#[test]
fn lost_log_is_resynchronised_without_client_requests() {
    for (count, all_fail) in [(2, false), (2, true), (3, false), (3, true)] {
        println!("{count} boards, all fail: {all_fail}");
        let (mut world, boards) = ring_with_voters(count);
        for at in &boards {
            let failing = boards.iter().filter(|it| all_fail || *it == at);
            failing.clone().for_each(|it| world.kill(*it));
            world.lose_store(*at);
            failing.for_each(|it| world.start(*it));
            world.run_for(SECOND * 60);
        }
        assert_available(&mut world, 0);
    }
}

#[test]
fn voters_stop_writing_while_a_board_is_offline() {
    for (count, offline) in [(2, 0), (2, 1), (3, 0), (3, 2), (4, 0)] {
        for is_damaged in [false, true] {
            println!("{count} boards, voter {offline} is gone, another is damaged: {is_damaged}");
            let (mut world, mut boards) = ring_with_voters(count);
            world.kill(boards.remove(offline));
            if is_damaged {
                damage(&mut world, boards[0]);
                world.start(boards[0]);
            }
            let mut later = || {
                world.run_for(SECOND * 120);
                let cards = world.nodes.iter().map(|node| &node.storage);
                cards
                    .map(|it| (it.rows.clone(), it.stored_metas()))
                    .collect::<Vec<_>>()
            };
            assert!(later() == later());
        }
    }
}

#[test]
fn new_board_on_a_lone_boards_store_takes_over_its_strong_keys_unasked() {
    let (mut world, _) = ring_with_voters(1);
    world.kill(0);
    let mut store = world.nodes[0].storage.clone();
    store.keyring = None;
    world.insert_fresh_card(0);
    world.nodes[0].storage = store;
    world.start(0);
    world.run_for(SECOND * 30);
    assert_eq!(voters(&mut world, 0).voters, [world.nodes[0].id]);
    assert_available(&mut world, 0);
}
