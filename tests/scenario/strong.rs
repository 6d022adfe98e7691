//! Strong keys in homes of one board and of more: who votes, what a board that is gone stops, and
//! what is kept.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{
    Call, CallError, CallId, Event, Reply, StrongCall, StrongReply, Trouble, VotersView,
};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, Revision, Step, Tie, Transaction};
use roundel_base::time::Time;
use roundel_wire::peer::Message;

use super::{SECOND, all, formed};
use crate::driver::World;

pub fn key(name: &str) -> Key {
    Key::new(name).expect("a key")
}

pub fn text(value: &str) -> Value {
    Value::Json(Bytes::from(format!("{value:?}")))
}

/// Puts a value where there is none yet.
pub fn put_new(world: &mut World, at: usize, name: &str, value: &str) -> Result<bool, CallError> {
    let call = StrongCall::Transact(Transaction {
        conditions: vec![Condition::Version(key(name), None)],
        then: vec![Step::Put(key(name), text(value), Tie::Free)],
        ..Transaction::default()
    });
    match world.ask(at, Call::Strong(call))? {
        Reply::Strong(StrongReply::Done {
            answer: Answer::Done { unmet, .. },
            ..
        }) => Ok(unmet.is_none()),
        other => panic!("{other:?}"),
    }
}

/// Puts a value, and does not wait for the answer.
pub fn put_begun(world: &mut World, at: usize, name: &str, value: &str) -> CallId {
    let put = Call::Put {
        key: key(name),
        value: text(value),
        consistency: Default::default(),
    };
    world.call(at, put)
}

pub fn voters(world: &mut World, at: usize) -> VotersView {
    world.overview(at).strong
}

/// Waits until the boards that vote are these.
pub fn vote(world: &mut World, at: usize, boards: &[usize]) {
    let mut ids: Vec<_> = boards.iter().map(|board| world.nodes[*board].id).collect();
    ids.sort();
    let until = world.now + SECOND * 10;
    loop {
        let mut seen = voters(world, at).voters;
        seen.sort();
        if seen == ids {
            return;
        }
        assert!(world.now < until, "{seen:?} vote, not {ids:?}");
        world.run_for(Duration::from_millis(50));
    }
}

fn is_unavailable<T>(result: &Result<T, CallError>) -> bool {
    result.as_ref().is_err_and(CallError::is_unavailable)
}

#[test]
fn a_board_alone_keeps_the_first_of_two_values() {
    let mut world = formed(1);
    assert_eq!(put_new(&mut world, 0, "strong/a", "1"), Ok(true));
    assert_eq!(put_new(&mut world, 0, "strong/a", "2"), Ok(false));
    assert_eq!(world.get(0, "strong/a").as_deref(), Ok("\"1\""));
    world.kill(0);
    world.run_for(SECOND);
    world.start(0);
    world.run_for(SECOND);
    assert_eq!(put_new(&mut world, 0, "strong/a", "3"), Ok(false));
    assert_eq!(world.get(0, "strong/a").as_deref(), Ok("\"1\""));
    assert_eq!(world.remove(0, "strong/a"), Ok(true));
    assert_eq!(world.remove(0, "strong/a"), Ok(false));
    assert_eq!(world.get(0, "strong/a"), Err(CallError::NotFound));
}

#[test]
fn a_ring_that_nobody_asks_for_strong_keys_keeps_none() {
    let mut world = formed(3);
    world.put(0, "a", "1").expect("an ordinary key");
    assert!(voters(&mut world, 0).voters.is_empty());
    assert!(world.nodes.iter().all(|node| node.medium.rows.is_empty()));
}

#[test]
fn voters_at_rest_neither_send_nor_write() {
    for count in [2, 3, 4] {
        let mut world = formed(count);
        world.put(0, "strong/a", "1").expect("it is decided");
        world.run_for(SECOND * 30);
        let spent = |world: &World| (world.sent[&Message::STRONG], world.commits);
        let before = spent(&world);
        world.run_for(SECOND * 600);
        assert_eq!(spent(&world), before, "{count} boards");
    }
}

#[test]
fn three_boards_go_on_without_any_one_of_them() {
    for gone in 0..3 {
        let mut world = formed(3);
        world.put(1, "strong/a", "1").expect("it is decided");
        vote(&mut world, 1, &all(3));
        world.kill(gone);
        let left = (gone + 1) % 3;
        let asked = world.now;
        world.put(left, "strong/a", "2").expect("two are left");
        assert!(world.now.since(asked) < SECOND * 2, "{gone}");
        assert_eq!(
            world.get((gone + 2) % 3, "strong/a").as_deref(),
            Ok("\"2\"")
        );
        // A second one is too many.
        world.kill((gone + 2) % 3);
        assert!(is_unavailable(&world.put(left, "strong/a", "3")));
        world.start(gone);
        world.converge(&[left, gone], SECOND * 20);
        let found = world.get(gone, "strong/a").expect("two are there again");
        assert!(["\"2\"", "\"3\""].contains(&&found[..]), "{found}");
    }
}

#[test]
fn a_board_that_comes_back_far_behind_has_others_lead() {
    for gone in 0..3 {
        let mut world = formed(3);
        world.put(gone, "strong/a", "1").expect("it is decided");
        vote(&mut world, 0, &all(3));
        world.kill(gone);
        // More than one message has.
        let large = "x".repeat(400_000);
        world.run_for(SECOND);
        for number in 0..4 {
            let name = format!("strong/{number}");
            let put = world.put((gone + 1) % 3, &name, &large);
            put.expect("two are left");
        }
        world.start(gone);
        // It is asked at once, and nobody else is, so that it does not hear who leads.
        let asked = world.now;
        assert_eq!(world.get(gone, "strong/a").as_deref(), Ok("\"1\""));
        let took = world.now.since(asked);
        assert!(took < SECOND / 2, "{gone}: {took:?}");
    }
}

#[test]
fn power_that_fails_for_all_loses_nothing() {
    let mut world = formed(3);
    for number in 0..30 {
        let value = number.to_string();
        world.put(number % 3, "strong/a", &value).expect("decided");
    }
    vote(&mut world, 0, &all(3));
    all(3).into_iter().for_each(|index| world.kill(index));
    world.run_for(SECOND);
    world.start_all();
    world.converge(&all(3), SECOND * 10);
    assert_eq!(world.get(2, "strong/a").as_deref(), Ok("\"29\""));
}

#[test]
fn of_two_boards_the_one_with_the_casting_vote_goes_on() {
    let mut world = formed(2);
    world.put(0, "strong/a", "1").expect("it is decided");
    vote(&mut world, 0, &[0, 1]);
    let first = voters(&mut world, 0).voters[0];
    let first = usize::from(world.nodes[1].id == first);
    let second = 1 - first;
    world.kill(second);
    world.run_for(SECOND * 5);
    world.put(first, "strong/a", "2").expect("it decides alone");
    world.start(second);
    vote(&mut world, first, &[0, 1]);
    assert_eq!(world.get(second, "strong/a").as_deref(), Ok("\"2\""));
    // Without the first the second decides nothing, until the owner gives that up for lost.
    world.kill(first);
    world.run_for(SECOND * 5);
    assert!(is_unavailable(&world.put(second, "strong/a", "3")));
    let id = world.nodes[first].id;
    assert_eq!(world.ask(second, Call::Forget { id }), Ok(Reply::Done));
    world.run_for(SECOND * 2);
    // Nobody knew what became of the last put. It was on the card that is left.
    let found = world.get(second, "strong/a").expect("it goes on");
    assert!(["\"2\"", "\"3\""].contains(&&found[..]), "{found}");
    world.put(second, "strong/a", "4").expect("it goes on");
    assert!(voters(&mut world, second).epoch > 1);
}

#[test]
fn a_board_that_comes_later_is_asked_like_the_others() {
    let mut world = World::new(6);
    (0..3).for_each(|index| world.start(index));
    world.converge(&all(3), SECOND * 4);
    world.put(0, "strong/a", "1").expect("it is decided");
    (3..6).for_each(|index| world.start(index));
    world.converge(&all(6), SECOND * 10);
    for index in 0..6 {
        assert_eq!(world.get(index, "strong/a").as_deref(), Ok("\"1\""));
    }
    let until = world.now + SECOND * 10;
    while voters(&mut world, 0).voters.len() < 5 {
        assert!(world.now < until, "{:?}", voters(&mut world, 0));
        world.run_for(SECOND / 10);
    }
}

#[test]
fn rings_that_meet_have_the_keys_of_both() {
    let mut world = World::new(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.start_all();
    world.converge(&[0, 1], SECOND * 4);
    world.converge(&[2, 3], SECOND * 4);
    world.put(0, "strong/a", "left").expect("it is decided");
    world.put(2, "strong/a", "right").expect("it is decided");
    world.put(0, "strong/left", "1").expect("it is decided");
    world.put(2, "strong/right", "1").expect("it is decided");
    world.heal();
    (0..4).for_each(|index| world.announce(index));
    world.converge(&all(4), SECOND * 30);
    world.run_for(SECOND * 20);
    for index in 0..4 {
        assert_eq!(world.get(index, "strong/left").as_deref(), Ok("\"1\""));
        assert_eq!(world.get(index, "strong/right").as_deref(), Ok("\"1\""));
    }
    let stands = world.get(0, "strong/a").expect("it is there");
    assert!(["\"left\"", "\"right\""].contains(&&stands[..]), "{stands}");
}

#[test]
fn keys_of_a_ring_that_do_not_fit_wait_until_there_is_room() {
    let mut world = World::new(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.start_all();
    world.converge(&[0, 1], SECOND * 4);
    world.converge(&[2, 3], SECOND * 4);
    let large = "x".repeat(60_000);
    for number in 0..80 {
        for (at, side) in [(0, "l"), (2, "r")] {
            let put = world.put(at, &format!("strong/{side}{number:02}"), &large);
            put.expect("it is decided");
        }
    }
    world.heal();
    (0..4).for_each(|index| world.announce(index));
    world.converge(&all(4), SECOND * 30);
    world.run_for(SECOND * 60);
    let waiting = |world: &mut World| {
        let troubles = (0..4).flat_map(|index| world.overview(index).health.troubles);
        let waiting = troubles.filter_map(|it| match it {
            Trouble::StrongKeysWait(count) => Some(count),
            _ => None,
        });
        waiting.max()
    };
    let held = world.scan(0, 1_000).len();
    assert_eq!(waiting(&mut world), Some(160 - held), "{held} fit");
    let kept = match world.get(0, "strong/l00") {
        Ok(_) if world.get(0, "strong/l79").is_ok() => "l",
        _ => "r",
    };
    for number in 0..40 {
        let key = format!("strong/{kept}{number:02}");
        assert_eq!(world.remove(1, &key), Ok(true));
    }
    world.run_for(SECOND * 1_300);
    assert_eq!(world.scan(0, 1_000).len(), 120);
    assert_eq!(waiting(&mut world), None);
}

#[test]
fn a_scan_shows_strong_keys_among_the_others() {
    let mut world = formed(3);
    let names = ["a", "strong/1", "strong/2", "strong/3", "t", "z"];
    for name in names {
        world.put(0, name, "1").expect("it is stored");
    }
    world.remove(1, "strong/2").expect("it is decided");
    vote(&mut world, 2, &all(3));
    assert_eq!(world.scan_keys(2), ["a", "strong/1", "strong/3", "t", "z"]);
    // More than a page has.
    for number in 0..20 {
        world
            .put(1, &format!("strong/x{number:02}"), "1")
            .expect("it is decided");
    }
    assert_eq!(world.scan_keys(1).len(), 25);
}

/// The board that leads the voters.
pub fn leader(world: &mut World, at: usize) -> usize {
    let leader = voters(world, at).leader.expect("somebody leads");
    let place = world.nodes.iter().position(|node| node.id == leader);
    place.expect("a board")
}

#[test]
fn a_board_that_only_stops_interrupts_nobody() {
    for count in [2, 3, 5] {
        for behind_leader in 0..count {
            let mut world = formed(count);
            world.put(0, "strong/a", "1").expect("it is decided");
            vote(&mut world, 0, &all(count));
            let stopped = (leader(&mut world, 0) + behind_leader) % count;
            let other = (stopped + 1) % count;
            let began = world.now;
            // A client asks while the lead is passed on.
            let under_way = put_begun(&mut world, other, "strong/a", "2");
            assert_eq!(world.ask(stopped, Call::Pause), Ok(Reply::Done));
            let mut slowest = world.now.since(began);
            world.kill(stopped);
            for value in ["3", "4"] {
                let asked = world.now;
                world.put(other, "strong/a", value).expect("it goes on");
                slowest = slowest.max(world.now.since(asked));
            }
            println!("{count} boards, {behind_leader} behind the leader: {slowest:?}");
            assert!(slowest < SECOND / 2, "{slowest:?}");
            world.run_for(SECOND / 2);
            let reply = world.reply(under_way);
            assert!(matches!(reply, Some(Ok(_))), "{reply:?}");
            assert_eq!(world.get(other, "strong/a").as_deref(), Ok("\"4\""));
            world.start(stopped);
            vote(&mut world, other, &all(count));
            assert_eq!(world.get(stopped, "strong/a").as_deref(), Ok("\"4\""));
        }
    }
}

#[test]
fn nobody_who_is_silent_holds_up_a_stop() {
    let mut world = formed(2);
    world.put(0, "strong/a", "1").expect("it is decided");
    vote(&mut world, 0, &[0, 1]);
    let stopped = leader(&mut world, 0);
    world.cut_one_way(1 - stopped, &[stopped]);
    let began = world.now;
    assert_eq!(world.ask(stopped, Call::Pause), Ok(Reply::Done));
    assert!(world.now.since(began) < SECOND);
}

/// Two rings of three boards that do not see each other: first the one that ends when they do.
fn apart() -> (World, [usize; 3], [usize; 3]) {
    let mut world = World::new(6);
    world.partition(&[&[0, 1, 2], &[3, 4, 5]]);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.converge(&[3, 4, 5], SECOND * 4);
    let ring = |world: &mut World, at| world.overview(at).cluster.expect("it has one").id;
    match ring(&mut world, 0) < ring(&mut world, 3) {
        true => (world, [3, 4, 5], [0, 1, 2]),
        false => (world, [0, 1, 2], [3, 4, 5]),
    }
}

#[test]
fn a_voter_that_comes_late_brings_what_is_newer_and_nothing_that_was_removed() {
    let (mut world, ended, stays) = apart();
    for name in [
        "strong/changed",
        "strong/removed",
        "strong/ended",
        "strong/both",
    ] {
        world.put(ended[0], name, "1").expect("it is decided");
    }
    world
        .put(stays[0], "strong/both", "2")
        .expect("it is decided");
    vote(&mut world, ended[0], &ended);
    let leader = leader(&mut world, ended[0]);
    let behind = ended.into_iter().find(|it| *it != leader).expect("two");
    let ahead = ended.into_iter().filter(|it| *it != behind);
    let ahead: Vec<_> = ahead.collect();
    world.kill(behind);
    world
        .put(leader, "strong/changed", "2")
        .expect("two are left");
    world.put(leader, "strong/late", "2").expect("two are left");
    world.remove(leader, "strong/ended").expect("two are left");
    ahead.iter().for_each(|it| world.kill(*it));
    world.heal();
    world.start(behind);
    let together = [stays[0], stays[1], stays[2], behind];
    together.iter().for_each(|it| world.announce(*it));
    world.converge(&together, SECOND * 30);
    world.run_for(SECOND * 20);
    for name in ["strong/changed", "strong/removed", "strong/ended"] {
        assert_eq!(world.get(stays[0], name).as_deref(), Ok("\"1\""), "{name}");
    }
    world
        .remove(stays[1], "strong/removed")
        .expect("it is decided");
    ahead.iter().for_each(|it| world.start(*it));
    (0..6).for_each(|it| world.announce(it));
    world.converge(&all(6), SECOND * 30);
    world.run_for(SECOND * 20);
    for name in ["strong/changed", "strong/late", "strong/both"] {
        assert_eq!(world.get(ended[0], name).as_deref(), Ok("\"2\""), "{name}");
    }
    for name in ["strong/removed", "strong/ended"] {
        assert_eq!(
            world.get(ended[0], name),
            Err(CallError::NotFound),
            "{name}"
        );
    }
    let conflicts = world.events.iter().filter_map(|(_, event)| match event {
        Event::Conflict { key, .. } => Some(key.as_str()),
        _ => None,
    });
    assert_eq!(conflicts.collect::<Vec<_>>(), ["strong/both"], "told once");
}

/// Stores a value that goes after so many seconds.
pub fn put_for(world: &mut World, at: usize, name: &str, ttl_s: u32) -> Revision {
    let call = StrongCall::Write {
        conditions: Vec::new(),
        step: Step::Put(key(name), text("1"), Tie::Granted(ttl_s)),
    };
    match world.ask(at, Call::Strong(call)) {
        Ok(Reply::Written { version, .. }) => version.into(),
        other => panic!("{other:?}"),
    }
}

/// When a key has gone, asked for once a second.
pub fn gone_at(world: &mut World, at: usize, name: &str, since: Time) -> Duration {
    while world.get(at, name) != Err(CallError::NotFound) {
        assert!(world.now.since(since) < SECOND * 4_000, "it stays");
        world.run_for(SECOND);
    }
    world.now.since(since)
}

#[test]
fn a_long_lease_ends_at_most_a_quarter_late_for_each_leader_that_is_gone() {
    let mut world = formed(3);
    world.put(0, "strong/a", "1").expect("it is decided");
    vote(&mut world, 0, &all(3));
    let began = world.now;
    put_for(&mut world, 0, "strong/short", 240);
    let renewed = put_for(&mut world, 0, "strong/renewed", 1_200);
    put_for(&mut world, 0, "strong/long", 1_200);
    let first = leader(&mut world, 0);
    let other = (first + 1) % 3;
    world.run_for(SECOND * 230);
    assert!(world.get(other, "strong/short").is_ok());
    // Two quarters of the long ones are over, and a part of the third.
    world.run_for(SECOND * 470);
    let again = world.now;
    let renewal = world.ask(other, Call::Strong(StrongCall::Renew(renewed)));
    assert!(renewal.is_ok(), "{renewal:?}");
    world.run_for(SECOND * 50);
    world.kill(first);
    assert_eq!(world.get(other, "strong/short"), Err(CallError::NotFound));
    let whole = SECOND * 1_200;
    let took = gone_at(&mut world, other, "strong/long", began);
    assert!((whole..whole + SECOND * 310).contains(&took), "{took:?}");
    let took = gone_at(&mut world, other, "strong/renewed", again);
    assert!((whole..whole + SECOND * 310).contains(&took), "{took:?}");
}
