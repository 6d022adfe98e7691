//! Boards that rejoin after they were removed, and rings that merge.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Consistency, Event, LeaveMode, Reply, Risk};
use roundel_base::item::{Key, Value};
use roundel_base::member::{Entry, Standing};
use roundel_base::version::Version;
use roundel_wire::peer::{Message, RingCall, RosterDigest, RosterState};

use crate::driver::World;
use crate::{SECOND, all};

const GRACE: Duration = Duration::from_secs(60);

fn formed(count: usize) -> World {
    let mut world = World::new(count);
    world.grace_time = GRACE;
    world.start_all();
    world.converge(&all(count), SECOND * 4);
    world
}

/// Two separately formed rings: the first `split` boards, and the rest.
fn formed_separately(count: usize, split: usize) -> World {
    let mut world = World::new(count);
    let (low, high) = (all(split), (split..count).collect::<Vec<_>>());
    world.partition(&[&low, &high]);
    world.start_all();
    world.converge(&low, SECOND * 6);
    world.converge(&high, SECOND * 6);
    world
}

/// Ends the partition and announces every running board.
fn heal(world: &mut World) {
    world.heal();
    for index in 0..world.nodes.len() {
        if world.is_running(index) {
            world.announce(index);
        }
    }
}

fn put(world: &mut World, at: usize, key: &str, value: &str, consistency: Consistency) -> Version {
    let value = Value::Json(format!("{value:?}").into());
    let key = Key::new(key).unwrap();
    let call = Call::Put {
        key,
        value,
        consistency,
        ttl_s: None,
    };
    match world.request(at, call) {
        Ok(Reply::Written { version, .. }) => version,
        other => panic!("a put is answered by written, not {other:?}"),
    }
}

/// Finds a key with this prefix that has replicas on both sides, and writes it to all of them.
fn on_both_sides(world: &mut World, prefix: &str, split: usize) -> String {
    (0..)
        .map(|i| format!("{prefix}{i}"))
        .find(|key| {
            put(world, 0, key, "before", Consistency::All);
            let here = |at: usize| {
                world.nodes[at]
                    .storage
                    .items
                    .contains_key(&Key::new(key).unwrap())
            };
            (0..split).any(here) && (split..world.nodes.len()).any(here)
        })
        .unwrap()
}

fn conflicts(world: &World, key: &str) -> Vec<(usize, Version, Version)> {
    let of_key = |(at, event): &(usize, Event)| match event {
        Event::Conflict {
            key: it,
            kept,
            lost,
        } if it.as_str() == key => Some((*at, *kept, *lost)),
        _ => None,
    };
    world.events.iter().filter_map(of_key).collect()
}

#[test]
fn removed_board_rejoins_without_resurrecting_keys() {
    let mut world = formed(5);
    for i in 0..60 {
        world.put(0, &format!("k{i}"), "v").unwrap();
    }
    world.run_for(SECOND * 5);
    world.kill(3);
    world.run_for(GRACE + SECOND * 20);
    assert_eq!(world.overview(0).members.len(), 4);
    for i in 0..30 {
        assert!(world.remove(1, &format!("k{i}")).unwrap());
    }
    world.run_for(SECOND * 5);
    world.collect_tombstones();
    world.start(3);
    let took = world.converge(&all(5), SECOND * 30);
    println!("back after {took:?}");
    world.run_for(SECOND * 20);
    for i in 0..60 {
        let key = format!("k{i}");
        let removed = i < 30;
        assert_eq!(
            world.replicas_of(&key),
            if removed { 0 } else { 3 },
            "{key}"
        );
        let found = world.get(3, &key);
        assert_eq!(
            found == Err(CallError::NotFound),
            removed,
            "{key}: {found:?}"
        );
    }
}

#[test]
fn board_removed_during_a_partition_brings_back_only_its_own_writes() {
    let mut world = formed(5);
    for i in 0..40 {
        world.put(0, &format!("k{i}"), "v").unwrap();
    }
    world.run_for(SECOND * 20);
    world.partition(&[&[0, 1], &[2, 3, 4]]);
    world.run_for(SECOND * 10);
    let mut written = Vec::new();
    for i in 0..40 {
        let key = format!("own{i}");
        if world.put(i % 2, &key, "v").is_ok() {
            written.push(key);
        }
    }
    assert!(
        written.len() > 5,
        "some keys have two copies among two boards"
    );
    world.run_for(GRACE + SECOND * 20);
    assert_eq!(world.overview(2).members.len(), 3);
    for i in 0..40 {
        world.remove(2 + i % 3, &format!("k{i}")).unwrap();
    }
    world.run_for(SECOND * 5);
    for at in [2, 3, 4] {
        world.nodes[at]
            .storage
            .items
            .retain(|_, r| r.value.is_some());
    }
    heal(&mut world);
    let took = world.converge(&all(5), SECOND * 60);
    println!("both back after {took:?}");
    world.run_for(SECOND * 30);
    for key in &written {
        assert!(world.get(3, key).is_ok(), "{key} was acknowledged");
        assert_eq!(world.replicas_of(key), 3, "{key}");
    }
    for i in 0..40 {
        assert_eq!(world.replicas_of(&format!("k{i}")), 0, "k{i} was removed");
    }
}

#[test]
fn removed_board_rejoins_with_an_empty_store() {
    let mut world = formed(4);
    for i in 0..30 {
        world.put(0, &format!("k{i}"), "v").unwrap();
    }
    world.kill(2);
    world.converge(&[0, 1, 3], SECOND * 5);
    world.run_for(world.grace_time + SECOND * 5);
    assert_eq!(world.overview(0).members.len(), 3);
    for i in 0..30 {
        world.remove(0, &format!("k{i}")).unwrap();
    }
    world.collect_tombstones();
    // At the first start, the stored roster does not yet show the removal. At the second it does.
    world.start(2);
    world.run_for(Duration::from_millis(30));
    world.kill(2);
    world.start(2);
    world.converge(&all(4), SECOND * 30);
    world.run_for(SECOND * 10);
    assert_eq!(world.scan_keys(2), [""; 0]);
}

#[test]
fn partition_record_is_cleared_after_sync_and_idle_boards_write_nothing() {
    let mut world = formed(4);
    world.put(0, "k", "v").unwrap();
    world.run_for(SECOND * 20);
    assert!(
        (0..4).all(|at| !world.was_partitioned(at)),
        "nobody was apart"
    );
    world.kill(1);
    world.converge(&[0, 2, 3], SECOND * 5);
    world.run_for(SECOND);
    assert!([0, 2, 3].iter().all(|at| world.was_partitioned(*at)));
    world.start(1);
    world.converge(&all(4), SECOND * 20);
    world.run_for(SECOND * 20);
    assert!(
        (0..4).all(|at| !world.was_partitioned(at)),
        "all is confirmed"
    );
    // The checkpoint of the last write follows within this time.
    world.run_for(world.tombstone_age / 2);
    let before = world.commits;
    world.run_for(SECOND * 600);
    assert_eq!(world.commits, before, "an idle ring writes nothing");
}

#[test]
fn writes_on_both_sides_of_a_partition_report_one_conflict_and_the_later_wins() {
    let mut world = formed(5);
    let both = on_both_sides(&mut world, "both", 2);
    let left = on_both_sides(&mut world, "left", 2);
    let (both, left) = (both.as_str(), left.as_str());
    world.partition(&[&[0, 1], &[2, 3, 4]]);
    world.converge(&[0, 1], SECOND * 5);
    world.converge(&[2, 3, 4], SECOND * 5);
    let lost = put(&mut world, 0, both, "left", Consistency::One);
    put(&mut world, 1, left, "again", Consistency::One);
    put(&mut world, 0, left, "and again", Consistency::One);
    world.run_for(SECOND);
    let kept = put(&mut world, 2, both, "right", Consistency::One);
    heal(&mut world);
    world.converge(&all(5), SECOND * 30);
    world.run_for(SECOND * 10);
    assert_eq!(world.get(1, both).unwrap(), "\"right\"");
    assert_eq!(world.get(3, left).unwrap(), "\"and again\"");
    let reported = conflicts(&world, both);
    assert!(!reported.is_empty(), "somebody saw both");
    assert!(
        reported.iter().all(|(_, k, l)| (*k, *l) == (kept, lost)),
        "{reported:?}"
    );
    let mut boards: Vec<usize> = reported.iter().map(|(at, ..)| *at).collect();
    boards.sort();
    boards.dedup();
    assert_eq!(boards.len(), reported.len(), "each board tells it once");
    assert_eq!(conflicts(&world, left), [], "written on one side only");
    let counters = world.overview(boards[0]).counters;
    assert!(counters.contains(&("conflicts", 1)), "{counters:?}");
}

#[test]
fn overwriting_a_write_of_an_offline_board_is_no_conflict() {
    let mut world = formed(4);
    for i in 0..20 {
        put(&mut world, 3, &format!("k{i}"), "first", Consistency::All);
    }
    world.kill(3);
    world.converge(&[0, 1, 2], SECOND * 5);
    for i in 0..20 {
        put(
            &mut world,
            i % 3,
            &format!("k{i}"),
            "second",
            Consistency::Quorum,
        );
    }
    world.start(3);
    world.converge(&all(4), SECOND * 20);
    world.run_for(SECOND * 10);
    for i in 0..20 {
        assert_eq!(world.get(3, &format!("k{i}")).unwrap(), "\"second\"");
        assert_eq!(conflicts(&world, &format!("k{i}")), []);
    }
}

#[test]
fn separately_formed_rings_merge_and_report_conflicts() {
    let mut world = formed_separately(6, 3);
    for i in 0..20 {
        world.put(i % 3, &format!("a{i}"), "v").unwrap();
        world.put(3 + i % 3, &format!("b{i}"), "v").unwrap();
    }
    put(&mut world, 0, "both", "low", Consistency::Quorum);
    world.run_for(SECOND);
    let kept = put(&mut world, 4, "both", "high", Consistency::Quorum);
    heal(&mut world);
    world.converge(&all(6), SECOND * 30);
    world.run_for(SECOND * 10);
    let merges = world.events.iter();
    assert!(
        merges
            .filter(|e| matches!(e.1, Event::Merged { .. }))
            .count()
            >= 1
    );
    for i in 0..20 {
        for key in [format!("a{i}"), format!("b{i}")] {
            assert!(world.get(1, &key).is_ok(), "{key}");
            assert_eq!(world.replicas_of(&key), 3, "{key}");
            assert_eq!(conflicts(&world, &key), []);
        }
    }
    assert_eq!(world.get(5, "both").unwrap(), "\"high\"");
    let reported = conflicts(&world, "both");
    assert!(!reported.is_empty());
    assert!(
        reported.iter().all(|(_, winner, _)| *winner == kept),
        "{reported:?}"
    );
}

#[test]
fn partition_during_a_join_heals_without_data_loss() {
    for cut_after_ms in [1, 5, 20, 60, 150] {
        let mut world = World::new(5);
        world.grace_time = GRACE;
        for index in 0..4 {
            world.start(index);
        }
        world.converge(&all(4), SECOND * 4);
        for i in 0..40 {
            world.put(0, &format!("k{i}"), "v").unwrap();
        }
        world.start(4);
        world.run_for(Duration::from_millis(cut_after_ms));
        world.partition(&[&[0, 1, 4], &[2, 3]]);
        world.run_for(SECOND * 20);
        heal(&mut world);
        let took = world.converge(&all(5), SECOND * 30);
        println!("cut after {cut_after_ms} ms: one ring {took:?} after the heal");
        world.run_for(SECOND * 10);
        for i in 0..40 {
            let key = format!("k{i}");
            assert!(world.get(i % 5, &key).is_ok(), "{key}");
            assert_eq!(
                world.replicas_of(&key),
                3,
                "{key}, cut after {cut_after_ms} ms"
            );
        }
    }
}

#[test]
fn rings_merge_while_boards_of_both_leave() {
    let mut left = 0;
    // A board refuses to leave while its ring imports records, so the last round comes after that.
    for leave_after_ms in [0, 10, 100, 500, 20_000] {
        let mut world = formed_separately(7, 3);
        for i in 0..20 {
            world.put(i % 3, &format!("a{i}"), "v").unwrap();
            world.put(3 + i % 4, &format!("b{i}"), "v").unwrap();
        }
        heal(&mut world);
        world.run_for(Duration::from_millis(leave_after_ms));
        let leaves = [1, 5].map(|at| (at, world.call(at, Call::Leave(LeaveMode::Orderly))));
        world.run_for(SECOND * 60);
        let mut stay = all(7);
        for (at, leave) in leaves {
            match world.reply(leave) {
                Some(Ok(Reply::Left { .. })) => {
                    stay.retain(|other| *other != at);
                    world.kill(at);
                    left += 1;
                }
                // During a merge no board may be able to take over, so the board stays a member.
                Some(Err(CallError::Unavailable { .. } | CallError::NotServed { .. })) => {}
                other => panic!("{leave_after_ms} ms after the heal: {other:?}"),
            }
        }
        world.converge(&stay, SECOND * 30);
        world.run_for(SECOND * 20);
        for i in 0..20 {
            for key in [format!("a{i}"), format!("b{i}")] {
                assert!(world.get(0, &key).is_ok(), "{key}, {leave_after_ms} ms");
                assert_eq!(world.replicas_of(&key), 3, "{key}, {leave_after_ms} ms");
            }
        }
    }
    assert!(left > 0, "no board of five times two left");
}

#[test]
fn board_removed_after_an_immediate_leave_resurrects_nothing() {
    let mut world = formed(4);
    for i in 0..40 {
        world.put(0, &format!("k{i}"), "v").unwrap();
    }
    world.run_for(SECOND * 5);
    world.request(3, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(GRACE + SECOND * 20);
    assert_eq!(world.overview(0).members.len(), 3);
    for i in 0..20 {
        assert!(world.remove(1, &format!("k{i}")).unwrap());
    }
    world.run_for(SECOND * 5);
    world.collect_tombstones();
    let sponsor = world.nodes[0].endpoint;
    let joined = world.request_within(3, Call::Join { sponsor }, SECOND * 10);
    assert!(matches!(joined, Ok(Reply::Joined { .. })), "{joined:?}");
    world.converge(&all(4), SECOND * 30);
    world.run_for(SECOND * 60);
    for i in 0..40 {
        let key = format!("k{i}");
        assert_eq!(world.replicas_of(&key), if i < 20 { 0 } else { 3 }, "{key}");
    }
}

#[test]
fn board_that_lost_only_its_store_never_causes_not_found() {
    let mut world = formed(3);
    world.run_for(SECOND * 5);
    world.kill(1);
    world.run_for(SECOND * 5);
    put(&mut world, 0, "k", "v", Consistency::Quorum);
    world.run_for(SECOND);
    world.kill(2);
    world.lose_store(2);
    world.start(2);
    while world.overview(2).members.len() < 3 {
        world.run_for(Duration::from_millis(1));
    }
    world.kill(0);
    world.start(1);
    for _ in 0..60 {
        world.run_for(SECOND / 2);
        for at in [1, 2] {
            assert_ne!(world.get(at, "k"), Err(CallError::NotFound), "board {at}");
        }
    }
    world.start(0);
    world.converge(&all(3), SECOND * 30);
    for at in all(3) {
        assert!(world.get(at, "k").is_ok(), "board {at}");
    }
}

#[test]
fn departed_board_drops_all_data_before_rejoining_even_with_slow_storage() {
    let mut world = formed(4);
    for i in 0..1_600 {
        world.put(i % 3, &format!("k{i}"), "v").unwrap();
    }
    world.run_for(SECOND * 5);
    let leave = Call::Leave(LeaveMode::Orderly);
    let left = world.request_within(3, leave, SECOND * 60);
    assert!(matches!(left, Ok(Reply::Left { .. })), "{left:?}");
    world.run_for(SECOND);
    let departed = world.nodes[3].endpoint;
    let joined = world.request_within(0, Call::Join { sponsor: departed }, SECOND * 10);
    assert!(joined.is_err(), "there is no ring: {joined:?}");
    for i in 0..1_600 {
        assert!(world.remove(i % 3, &format!("k{i}")).unwrap());
    }
    world.run_for(SECOND * 5);
    world.collect_tombstones();
    assert!(world.nodes[3].storage.items.len() > 1_000);
    world.nodes[3].store_delay = SECOND;
    let sponsor = world.nodes[0].endpoint;
    let joined = world.request_within(3, Call::Join { sponsor }, SECOND * 60);
    assert!(matches!(joined, Ok(Reply::Joined { .. })), "{joined:?}");
    world.converge(&all(4), SECOND * 60);
    world.run_for(SECOND * 60);
    assert!(world.nodes.iter().all(|node| node.storage.items.is_empty()));
}

#[test]
fn removed_boards_with_a_bad_block_keep_their_own_writes() {
    let mut world = formed(5);
    world.run_for(SECOND * 20);
    world.partition(&[&[0, 1], &[2, 3, 4]]);
    world.run_for(SECOND * 10);
    let keys = (0..40).map(|i| format!("own{i}"));
    let written: Vec<String> = keys.filter(|key| world.put(0, key, "v").is_ok()).collect();
    assert!(written.len() > 5, "some have two copies among two boards");
    world.run_for(GRACE + SECOND * 20);
    heal(&mut world);
    for at in [0, 1] {
        world.kill(at);
        world.lose_table(at);
        world.start(at);
    }
    world.converge(&all(5), SECOND * 60);
    world.run_for(SECOND * 30);
    for key in &written {
        assert_eq!(world.replicas_of(key), 3, "{key}");
    }
}

#[test]
fn immediate_leave_fails_a_pending_orderly_leave() {
    let mut world = formed(3);
    let orderly = world.call(1, Call::Leave(LeaveMode::Orderly));
    world.request(1, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(SECOND);
    assert!(matches!(
        world.reply(orderly),
        Some(Err(
            CallError::Unavailable { .. } | CallError::NotServed { .. }
        ))
    ));
    let health = world.overview(1).health;
    assert_eq!(
        health.risk,
        Some(Risk::LeftAtOnce),
        "it handed nothing over"
    );
}

#[test]
fn board_refutes_a_false_report_that_it_is_leaving() {
    let mut world = formed(3);
    let id = world.nodes[0].id;
    let leaving = Entry {
        id,
        generation: 2,
        standing: Standing::Leaving,
    };
    let state = RosterState {
        cluster: world.overview(0).cluster.expect("it belongs to one"),
        entries: vec![leaving],
        contacts: vec![],
    };
    let digest = RosterDigest(0);
    let body = RingCall::Roster { state, digest };
    for to in [0, 2] {
        let body = body.clone();
        world.send_as(1, to, &Message::RingCall { call: 0, body });
    }
    world.run_for(SECOND);
    for at in 0..3 {
        let overview = world.overview(at);
        let members = overview.members.iter();
        let mut standings = members.map(|member| member.standing);
        assert!(standings.all(|it| it == Standing::Member) && overview.settled);
    }
}
