//! Strong keys whose voters lose cards and logs, at rest and while the voters change.

use std::time::Duration;

use roundel_base::call::{
    Call, CallError, Consistency, Event, LeaveMode, Reply, Trouble, Unavailability,
};
use roundel_base::strong::{Election, Salvage};

use super::strong::{key, put_begun, vote, voters};
use super::{SECOND, all, formed, troubles};
use crate::driver::World;

/// A ring that has a strong key, and its boards: the voters first, in their order.
fn voting(count: usize) -> (World, Vec<usize>) {
    let mut world = formed(count);
    world.put(0, "strong/a", "1").expect("it is decided");
    world.run_for(SECOND * 2);
    let ids = voters(&mut world, 0).voters;
    let mut boards = all(count);
    let place = |at: &usize| ids.iter().position(|id| *id == world.nodes[*at].id);
    boards.sort_by_key(|at| place(at).unwrap_or(count));
    (world, boards)
}

/// The power fails, and the store opens damaged.
fn damage(world: &mut World, at: usize) {
    world.kill(at);
    world.damage(at, world.nodes[at].medium.clone());
}

fn forget(world: &mut World, at: usize, lost: usize) -> Result<Reply, CallError> {
    let id = world.nodes[lost].id;
    world.ask(at, Call::Forget { id })
}

/// The first calls succeed, and the key is kept. Returns the epoch.
#[track_caller]
fn goes_on(world: &mut World, at: usize) -> u16 {
    assert_eq!(world.get(at, "strong/a").as_deref(), Ok("\"1\""));
    world.put(at, "strong/b", "2").expect("it goes on");
    voters(world, at).epoch
}

/// Each recovery that was told, with its number of keys.
fn recoveries(world: &World) -> Vec<(Salvage, usize)> {
    let told = world.events.iter().filter_map(|(_, event)| match event {
        Event::Recovered { from, keys } => Some((*from, *keys)),
        _ => None,
    });
    told.collect()
}

/// Runs up to the moment at which the board's log names so many voters.
fn until_named(world: &mut World, at: usize, count: usize) {
    let until = world.now + SECOND * 10;
    while voters(world, at).voters.len() != count {
        assert!(world.now < until, "the voters do not change");
        world.run_for(Duration::from_micros(100));
    }
}

#[test]
fn any_cards_of_a_home_may_be_damaged_by_one_power_cut() {
    for count in [2, 3] {
        for damaged in 1_u32..1 << count {
            println!("{count} boards, damaged: {damaged:b}");
            let (mut world, boards) = voting(count);
            for (place, at) in boards.iter().enumerate() {
                match damaged >> place & 1 {
                    1 => damage(&mut world, *at),
                    _ => world.kill(*at),
                }
            }
            world.start_all();
            world.converge(&all(count), SECOND * 20);
            let has_quorum = damaged == 0b10 || count == 3 && damaged.count_ones() == 1;
            assert_eq!(goes_on(&mut world, 0), if has_quorum { 1 } else { 2 });
            vote(&mut world, 0, &all(count));
            let told = match damaged.count_ones() as usize {
                _ if has_quorum => vec![],
                cards if cards == count => vec![(Salvage::Damaged, 1)],
                _ => vec![(Salvage::Whole, 1)],
            };
            assert_eq!(recoveries(&world), told);
        }
    }
}

#[test]
fn a_damaged_log_stays_void_through_another_start() {
    let (mut world, boards) = voting(2);
    world.put(0, "strong/a", "0").expect("it is decided");
    let past = world.nodes[boards[0]].medium.clone();
    world.put(0, "strong/a", "1").expect("it is decided");
    world.kill(boards[0]);
    world.damage(boards[0], past);
    world.start(boards[0]);
    world.converge(&boards, SECOND * 20);
    boards.iter().for_each(|at| world.kill(*at));
    world.start(boards[0]);
    world.run_for(SECOND * 10);
    assert!(world.get(boards[0], "strong/a").is_err());
    world.start(boards[1]);
    world.converge(&boards, SECOND * 20);
    goes_on(&mut world, boards[0]);
}

#[test]
fn an_absent_board_that_may_have_newer_keys_is_named_and_waited_for() {
    for comes_back in [true, false] {
        let (mut world, boards) = voting(3);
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
        let is_told = |world: &mut World| {
            let troubles = troubles(world, boards[2]);
            troubles
                .iter()
                .any(|it| matches!(it, Trouble::LogsAbsent(_)))
        };
        assert!(is_told(&mut world));
        match comes_back {
            true => world.start(boards[0]),
            false => assert_eq!(forget(&mut world, boards[2], boards[0]), Ok(Reply::Done)),
        }
        world.run_for(SECOND * 5);
        assert!(!is_told(&mut world));
        assert_eq!(goes_on(&mut world, boards[2]) == 1, comes_back);
    }
}

#[test]
fn a_second_board_that_dies_while_it_is_given_its_vote_stops_nothing() {
    let (mut world, boards) = voting(2);
    world.kill(boards[1]);
    vote(&mut world, boards[0], &boards[..1]);
    world.start(boards[1]);
    until_named(&mut world, boards[0], 2);
    world.kill(boards[1]);
    assert_eq!(goes_on(&mut world, boards[0]), 1);
}

#[test]
fn a_board_that_dies_while_it_passes_the_casting_vote_on_can_be_struck_off() {
    let (mut world, boards) = voting(2);
    world.call(boards[0], Call::Pause);
    until_named(&mut world, boards[1], 1);
    world.kill(boards[0]);
    world.run_for(SECOND * 5);
    assert!(world.get(boards[1], "strong/a").is_err());
    let absent = voters(&mut world, boards[1]).absent;
    assert_eq!(absent, [world.nodes[boards[0]].id]);
    assert_eq!(forget(&mut world, boards[1], boards[0]), Ok(Reply::Done));
    assert_eq!(goes_on(&mut world, boards[1]), 2);
}

#[test]
fn lost_voters_may_be_struck_off_at_different_boards() {
    let (mut world, boards) = voting(4);
    world.kill(boards[0]);
    world.kill(boards[1]);
    world.run_for(SECOND * 10);
    assert_eq!(forget(&mut world, boards[2], boards[0]), Ok(Reply::Done));
    assert!(world.get(boards[3], "strong/a").is_err());
    assert_eq!(forget(&mut world, boards[3], boards[1]), Ok(Reply::Done));
    assert_eq!(goes_on(&mut world, boards[3]), 2);
}

#[test]
fn a_voter_that_is_alive_is_not_given_up() {
    let (mut world, boards) = voting(2);
    assert!(forget(&mut world, boards[1], boards[0]).is_err());
    world.partition(&[&[0], &[1]]);
    world.run_for(SECOND * 5);
    assert!(world.put(boards[1], "strong/a", "2").is_err());
    assert_eq!(goes_on(&mut world, boards[0]), 1);
}

#[test]
fn a_voter_that_was_struck_off_and_came_back_is_waited_for_again() {
    let (mut world, boards) = voting(3);
    for gone in &boards[..2] {
        world.kill(*gone);
        world.run_for(SECOND * 5);
        assert_eq!(forget(&mut world, boards[2], *gone), Ok(Reply::Done));
        world.run_for(SECOND * 5);
        world.start(*gone);
        world.converge(&boards, SECOND * 30);
        vote(&mut world, boards[2], &boards);
    }
    world.partition(&[&boards[..2], &boards[2..]]);
    let call = put_begun(&mut world, boards[2], "strong/a", "2");
    world.run_for(SECOND * 20);
    assert!(matches!(world.reply(call), Some(Err(_))));
    assert_eq!(voters(&mut world, boards[2]).epoch, 1);
    goes_on(&mut world, boards[0]);
}

#[test]
fn strong_keys_that_begin_empty_say_so() {
    let (mut world, boards) = voting(4);
    let (lost, spare) = (&boards[..3], boards[3]);
    assert_eq!(goes_on(&mut world, spare), 1);
    lost.iter().for_each(|at| world.kill(*at));
    world.run_for(SECOND * 20);
    for at in lost {
        assert_eq!(forget(&mut world, spare, *at), Ok(Reply::Done));
    }
    assert_eq!(world.get(spare, "strong/a"), Err(CallError::NotFound));
    assert_eq!(recoveries(&world), [(Salvage::Nothing, 0)]);
}

#[test]
fn a_voter_that_lags_gets_an_answer_when_the_leader_is_gone() {
    for election in [Election::Paxos, Election::Raft] {
        let (mut world, boards) = voting(3);
        let lagging = boards[2];
        world.kill(lagging);
        world.put(boards[0], "strong/c", "3").expect("two decide");
        world.kill(boards[0]);
        world.nodes[lagging].election = election;
        world.start(lagging);
        world.run_for(SECOND * 20);
        assert_eq!(world.get(lagging, "strong/c").as_deref(), Ok("\"3\""));
        assert_eq!(goes_on(&mut world, lagging), 1);
    }
}

#[test]
fn a_voter_with_a_slow_card_may_be_unplugged_the_moment_it_has_left() {
    for (leaver, slow) in [(0, 0), (0, 1), (1, 0), (1, 1)] {
        println!("voter {leaver} leaves, voter {slow} is slow");
        let (mut world, boards) = voting(2);
        world.nodes[boards[slow]].store_delay = Duration::from_millis(200);
        let call = world.call(boards[leaver], Call::Leave(LeaveMode::Orderly));
        let left = (0..200_000).find_map(|_| {
            world.run_for(Duration::from_micros(100));
            world.reply(call)
        });
        assert!(matches!(left, Some(Ok(_))), "{left:?}");
        world.kill(boards[leaver]);
        assert_eq!(goes_on(&mut world, boards[1 - leaver]), 1);
    }
}

#[test]
fn a_board_that_alone_has_a_strong_key_is_not_safe_to_unplug() {
    for restarts in [false, true] {
        let (mut world, boards) = voting(2);
        world.kill(boards[1]);
        vote(&mut world, boards[0], &boards[..1]);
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
        assert_eq!(forget(&mut world, boards[1], boards[0]), Ok(Reply::Done));
        assert_eq!(world.get(boards[1], "strong/c").as_deref(), Ok("\"3\""));
    }
}

#[test]
fn only_a_read_that_may_be_old_says_degraded() {
    let (mut world, boards) = voting(2);
    world.kill(boards[1]);
    vote(&mut world, boards[0], &boards[..1]);
    for (consistency, may_be_old) in [(Consistency::Quorum, false), (Consistency::One, true)] {
        let key = key("strong/a");
        match world.ask(boards[0], Call::Get { key, consistency }) {
            Ok(Reply::Value { coverage, .. }) => assert_eq!(coverage.degraded, may_be_old),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn keys_that_nobody_asks_for_outlive_each_card_in_turn() {
    for count in [2, 3] {
        let (mut world, boards) = voting(count);
        for at in &boards {
            world.kill(*at);
            world.run_for(SECOND * 20);
            assert_eq!(forget(&mut world, (at + 1) % count, *at), Ok(Reply::Done));
            world.run_for(SECOND * 20);
            let others = boards.iter().filter(|other| *other != at);
            others.for_each(|other| world.kill(*other));
            world.insert_fresh_card(*at);
            world.start_all();
            world.run_for(SECOND * 60);
        }
        goes_on(&mut world, 0);
    }
}

#[test]
fn a_card_that_lost_its_log_is_filled_though_nobody_asks() {
    for (count, all_fail) in [(2, false), (2, true), (3, false), (3, true)] {
        println!("{count} boards, all fail: {all_fail}");
        let (mut world, boards) = voting(count);
        for at in &boards {
            let failing = boards.iter().filter(|it| all_fail || *it == at);
            failing.clone().for_each(|it| world.kill(*it));
            world.lose_store(*at);
            failing.for_each(|it| world.start(*it));
            world.run_for(SECOND * 60);
        }
        goes_on(&mut world, 0);
    }
}

#[test]
fn voters_that_miss_a_board_come_to_rest_and_wear_no_card() {
    for (count, gone) in [(2, 0), (2, 1), (3, 0), (3, 2), (4, 0)] {
        for is_damaged in [false, true] {
            println!("{count} boards, voter {gone} is gone, another is damaged: {is_damaged}");
            let (mut world, mut boards) = voting(count);
            world.kill(boards.remove(gone));
            if is_damaged {
                damage(&mut world, boards[0]);
                world.start(boards[0]);
            }
            let mut later = || {
                world.run_for(SECOND * 120);
                let cards = world.nodes.iter().map(|node| &node.medium);
                cards
                    .map(|it| (it.rows.clone(), it.metas_kept()))
                    .collect::<Vec<_>>()
            };
            assert!(later() == later());
        }
    }
}
