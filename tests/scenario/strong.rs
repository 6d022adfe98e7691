//! Strong keys in rings of one or more boards: the choice of voters, availability while boards are
//! offline, and durability.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{
    Call, CallError, CallId, Event, Reply, StrongCall, StrongReply, VotersView,
};
use roundel_base::health::{Problem, Strong};
use roundel_base::item::{Key, Value};
use roundel_base::strong::request::{Answer, Condition, LeaseBinding, Revision, Step, Transaction};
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

/// Puts a value if the key has none. Returns whether it did.
pub fn put_new(world: &mut World, at: usize, name: &str, value: &str) -> Result<bool, CallError> {
    let call = StrongCall::Transact(Transaction {
        conditions: vec![Condition::Version(key(name), None)],
        then: vec![Step::Put(key(name), text(value), LeaseBinding::Free)],
        ..Transaction::default()
    });
    match world.request(at, Call::Strong(call))? {
        Reply::Strong(StrongReply::Done {
            answer: Answer::Done { unmet, .. },
            ..
        }) => Ok(unmet.is_none()),
        other => panic!("{other:?}"),
    }
}

/// Sends a put without waiting for the reply.
pub fn start_put(world: &mut World, at: usize, name: &str, value: &str) -> CallId {
    let put = Call::Put {
        key: key(name),
        value: text(value),
        consistency: Default::default(),
        ttl_s: None,
    };
    world.call(at, put)
}

pub fn voters(world: &mut World, at: usize) -> VotersView {
    world.overview(at).strong
}

/// Waits until exactly these boards are the voters.
pub fn wait_for_voters(world: &mut World, at: usize, boards: &[usize]) {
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
fn single_board_keeps_the_first_of_two_conditional_puts() {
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
fn ring_has_no_voters_until_a_strong_key_is_used() {
    let mut world = formed(3);
    world.put(0, "a", "1").expect("an ordinary key");
    assert!(voters(&mut world, 0).voters.is_empty());
    assert!(world.nodes.iter().all(|node| node.storage.rows.is_empty()));
}

#[test]
fn idle_voters_neither_send_nor_write() {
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
fn three_voters_tolerate_any_one_failure() {
    for offline in 0..3 {
        let mut world = formed(3);
        world.put(1, "strong/a", "1").expect("it is decided");
        wait_for_voters(&mut world, 1, &all(3));
        world.kill(offline);
        let left = (offline + 1) % 3;
        let sent_at = world.now;
        world.put(left, "strong/a", "2").expect("two are left");
        assert!(world.now.since(sent_at) < SECOND * 2, "{offline}");
        assert_eq!(
            world.get((offline + 2) % 3, "strong/a").as_deref(),
            Ok("\"2\"")
        );
        // A second failure loses the quorum.
        world.kill((offline + 2) % 3);
        assert!(is_unavailable(&world.put(left, "strong/a", "3")));
        world.start(offline);
        world.converge(&[left, offline], SECOND * 20);
        let found = world.get(offline, "strong/a").expect("two are there again");
        assert!(["\"2\"", "\"3\""].contains(&&found[..]), "{found}");
    }
}

#[test]
fn returning_board_that_lags_far_lets_another_lead() {
    for offline in 0..3 {
        let mut world = formed(3);
        world.put(offline, "strong/a", "1").expect("it is decided");
        wait_for_voters(&mut world, 0, &all(3));
        world.kill(offline);
        // Write more than fits into one message.
        let large = "x".repeat(400_000);
        world.run_for(SECOND);
        for number in 0..4 {
            let name = format!("strong/{number}");
            let put = world.put((offline + 1) % 3, &name, &large);
            put.expect("two are left");
        }
        world.start(offline);
        // Send a request to it at once and to no other board, so that it does not learn who leads.
        let sent_at = world.now;
        assert_eq!(world.get(offline, "strong/a").as_deref(), Ok("\"1\""));
        let took = world.now.since(sent_at);
        assert!(took < SECOND / 2, "{offline}: {took:?}");
    }
}

#[test]
fn power_cut_of_all_boards_loses_nothing() {
    let mut world = formed(3);
    for number in 0..30 {
        let value = number.to_string();
        world.put(number % 3, "strong/a", &value).expect("decided");
    }
    wait_for_voters(&mut world, 0, &all(3));
    all(3).into_iter().for_each(|index| world.kill(index));
    world.run_for(SECOND);
    world.start_all();
    world.converge(&all(3), SECOND * 10);
    assert_eq!(world.get(2, "strong/a").as_deref(), Ok("\"29\""));
}

#[test]
fn board_with_the_casting_vote_continues_alone() {
    let mut world = formed(2);
    world.put(0, "strong/a", "1").expect("it is decided");
    wait_for_voters(&mut world, 0, &[0, 1]);
    let first = voters(&mut world, 0).voters[0];
    let first = usize::from(world.nodes[1].id == first);
    let second = 1 - first;
    world.kill(second);
    world.run_for(SECOND * 5);
    world.put(first, "strong/a", "2").expect("it decides alone");
    world.start(second);
    wait_for_voters(&mut world, first, &[0, 1]);
    assert_eq!(world.get(second, "strong/a").as_deref(), Ok("\"2\""));
    // Without the first board the second commits nothing, until the owner removes the first.
    world.kill(first);
    world.run_for(SECOND * 5);
    assert!(is_unavailable(&world.put(second, "strong/a", "3")));
    let id = world.nodes[first].id;
    assert_eq!(world.request(second, Call::Forget { id }), Ok(Reply::Done));
    world.run_for(SECOND * 2);
    // The outcome of the last put was unknown. It was stored on the remaining board.
    let found = world.get(second, "strong/a").expect("it goes on");
    assert!(["\"2\"", "\"3\""].contains(&&found[..]), "{found}");
    world.put(second, "strong/a", "4").expect("it goes on");
    assert!(voters(&mut world, second).epoch > 1);
}

#[test]
fn boards_that_join_later_serve_strong_keys_and_become_voters() {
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
fn merged_ring_has_the_strong_keys_of_both() {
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
    let winner = world.get(0, "strong/a").expect("it is there");
    assert!(["\"left\"", "\"right\""].contains(&&winner[..]), "{winner}");
}

#[test]
fn own_strong_keys_never_seem_missing_during_a_merge() {
    let mut world = World::new(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.start_all();
    let sides = [(0, "strong/left"), (2, "strong/right")];
    for (at, name) in sides {
        world.converge(&[at, at + 1], SECOND * 4);
        world.put(at, name, "1").expect("it is decided");
        wait_for_voters(&mut world, at, &[at, at + 1]);
    }
    world.heal();
    (0..4).for_each(|index| world.announce(index));
    for _ in 0..100 {
        for (at, name) in sides {
            assert_ne!(world.get(at, name), Err(CallError::NotFound));
            assert_ne!(put_new(&mut world, at + 1, name, "2"), Ok(true));
        }
        world.run_for(SECOND / 5);
    }
    for (at, name) in sides {
        assert_eq!(world.get(2 - at, name).as_deref(), Ok("\"1\""));
    }
}

#[test]
fn merged_keys_over_the_limit_wait_until_there_is_room() {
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
        let troubles = (0..4).flat_map(|index| world.overview(index).health.problems);
        let waiting = troubles.filter_map(|it| match it {
            Problem::Strong(Strong::Waiting(count)) => Some(count),
            _ => None,
        });
        waiting.max()
    };
    let fitting = world.scan(0, 1_000).len();
    assert_eq!(waiting(&mut world), Some(160 - fitting), "{fitting} fit");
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
fn scan_lists_strong_keys_among_ordinary_ones() {
    let mut world = formed(3);
    let names = ["a", "strong/1", "strong/2", "strong/3", "t", "z"];
    for name in names {
        world.put(0, name, "1").expect("it is stored");
    }
    world.remove(1, "strong/2").expect("it is decided");
    wait_for_voters(&mut world, 2, &all(3));
    assert_eq!(world.scan_keys(2), ["a", "strong/1", "strong/3", "t", "z"]);
    // Write more keys than fit into a page.
    for number in 0..20 {
        world
            .put(1, &format!("strong/x{number:02}"), "1")
            .expect("it is decided");
    }
    assert_eq!(world.scan_keys(1).len(), 25);
}

/// The index of the leader, as board `at` knows it.
pub fn leader(world: &mut World, at: usize) -> usize {
    let leader = voters(world, at).leader.expect("somebody leads");
    let position = world.nodes.iter().position(|node| node.id == leader);
    position.expect("a board")
}

#[test]
fn graceful_stop_interrupts_no_client() {
    for count in [2, 3, 5] {
        for behind_leader in 0..count {
            let mut world = formed(count);
            world.put(0, "strong/a", "1").expect("it is decided");
            wait_for_voters(&mut world, 0, &all(count));
            let stopped = (leader(&mut world, 0) + behind_leader) % count;
            let other = (stopped + 1) % count;
            let began = world.now;
            // A client sends a put during the leadership transfer.
            let pending = start_put(&mut world, other, "strong/a", "2");
            assert_eq!(world.request(stopped, Call::Pause), Ok(Reply::Done));
            let mut slowest = world.now.since(began);
            world.kill(stopped);
            for value in ["3", "4"] {
                let sent_at = world.now;
                world.put(other, "strong/a", value).expect("it goes on");
                slowest = slowest.max(world.now.since(sent_at));
            }
            println!("{count} boards, {behind_leader} behind the leader: {slowest:?}");
            assert!(slowest < SECOND / 2, "{slowest:?}");
            world.run_for(SECOND / 2);
            let reply = world.reply(pending);
            assert!(matches!(reply, Some(Ok(_))), "{reply:?}");
            assert_eq!(world.get(other, "strong/a").as_deref(), Ok("\"4\""));
            world.start(stopped);
            wait_for_voters(&mut world, other, &all(count));
            assert_eq!(world.get(stopped, "strong/a").as_deref(), Ok("\"4\""));
        }
    }
}

#[test]
fn silent_peer_does_not_delay_a_stop() {
    let mut world = formed(2);
    world.put(0, "strong/a", "1").expect("it is decided");
    wait_for_voters(&mut world, 0, &[0, 1]);
    let stopped = leader(&mut world, 0);
    world.cut_one_way(1 - stopped, &[stopped]);
    let began = world.now;
    assert_eq!(world.request(stopped, Call::Pause), Ok(Reply::Done));
    assert!(world.now.since(began) < SECOND);
}

/// Two separate rings of three boards: first the one that ends when they merge, then the survivor.
fn separate_rings() -> (World, [usize; 3], [usize; 3]) {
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
fn late_voter_merges_newer_keys_and_resurrects_none() {
    let (mut world, ended, stays) = separate_rings();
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
    wait_for_voters(&mut world, ended[0], &ended);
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

/// Puts a value with a TTL in seconds.
pub fn put_with_ttl(world: &mut World, at: usize, name: &str, ttl_s: u32) -> Revision {
    let call = StrongCall::Write {
        conditions: Vec::new(),
        step: Step::Put(key(name), text("1"), LeaseBinding::Granted(ttl_s)),
    };
    match world.request(at, Call::Strong(call)) {
        Ok(Reply::Written { version, .. }) => version.into(),
        other => panic!("{other:?}"),
    }
}

/// Polls a key once a second until it has expired, and returns the time from `since`.
pub fn wait_for_expiry(world: &mut World, at: usize, name: &str, since: Time) -> Duration {
    while world.get(at, name) != Err(CallError::NotFound) {
        assert!(world.now.since(since) < SECOND * 4_000, "it stays");
        world.run_for(SECOND);
    }
    world.now.since(since)
}

#[test]
fn long_lease_expires_at_most_a_quarter_late_per_leader_failure() {
    let mut world = formed(3);
    world.put(0, "strong/a", "1").expect("it is decided");
    wait_for_voters(&mut world, 0, &all(3));
    let began = world.now;
    put_with_ttl(&mut world, 0, "strong/short", 240);
    let renewed = put_with_ttl(&mut world, 0, "strong/renewed", 1_200);
    put_with_ttl(&mut world, 0, "strong/long", 1_200);
    let first = leader(&mut world, 0);
    let other = (first + 1) % 3;
    world.run_for(SECOND * 230);
    assert!(world.get(other, "strong/short").is_ok());
    // Two quarters of the long leases have passed, and part of the third.
    world.run_for(SECOND * 470);
    let again = world.now;
    let renewal = world.request(other, Call::Strong(StrongCall::Renew(renewed)));
    assert!(renewal.is_ok(), "{renewal:?}");
    world.run_for(SECOND * 50);
    world.kill(first);
    assert_eq!(world.get(other, "strong/short"), Err(CallError::NotFound));
    let whole = SECOND * 1_200;
    let took = wait_for_expiry(&mut world, other, "strong/long", began);
    assert!((whole..whole + SECOND * 310).contains(&took), "{took:?}");
    let took = wait_for_expiry(&mut world, other, "strong/renewed", again);
    assert!((whole..whole + SECOND * 310).contains(&took), "{took:?}");
}
