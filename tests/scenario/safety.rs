//! Things that a ring must never do: lose or deny an acknowledged write, leave an operation
//! unanswered, or keep working while idle. `random` adds random faults.
//!
//! The identities are fixed, so that every run places the keys alike.

use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Consistency, Event, LeaveMode, Reply, Target};
use roundel_base::item::{Key, Record, Value};
use roundel_base::version::Version;

use crate::driver::World;
use crate::{SECOND, all};

pub const MILLISECOND: Duration = Duration::from_millis(1);

/// Private keys for tests only.
const IDENTITIES: [&str; 5] = [
    "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b0201010420542b75f8\
     1f52bad936d6ee718f3f35159804f7d60c71c281736f53179d83e256a14403420004e44060bbfa86\
     4114c884c4e17fc63f97e83eb1aad994e0e032f1c21cb985bd1abceca7745d4eb392563da560d2da\
     f761f98bcea1896b054792fa6f2363c13030",
    "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b020101042080b2ff53\
     0afb43bb2c88cf7c915652aabc7f946d68e10e865fdb55f2e3a8e920a144034200042a13331b925a\
     1b58f429b56bcf1bd0f3db56081f2f0e0b0cdcf7506ff809adff208467ffa2fb7e25950544a90cc1\
     6ea61711353cd3d791ae51a00baba7edccb4",
    "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b0201010420c2a060fc\
     eb8f84c38b955d2f1d884dcf5dc64e2c99d58501f92343827b653f94a14403420004299540d99196\
     66d57357d720c7c278f9a19cf667583ce254375ad216dd7966936b3eadb4269cab21a0723029ff18\
     d57a4837c50d9712ac721cffc87dc1f6221f",
    "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b0201010420d22974b8\
     098034e3f3ac436fe34f89669cbe68fbfc684ce19528710c06b58c41a14403420004c612b79d90be\
     e21b03ca78b624f9cf6d6e8d8e9e2dd0aa2d573b6911025f2c2b1856851a181875bfdabacc002b4c\
     b39be24b68d99e3a93983460ae63fa76b078",
    "308187020100301306072a8648ce3d020106082a8648ce3d030107046d306b020101042042f58362\
     bd5a58bf59b4721560cd31de13a2ba1f5cadb1de57229ba5ae6a4912a144034200041ff37707c709\
     79532bcf9416254ffa30f0e6afdc07ec00e2f2ed31845c22a7a1953d92627100dd53e95f8ff1dd75\
     854f836d6707f03a7c96fef7ce43f01173cf",
];

fn world(count: usize) -> World {
    let bytes = |text: &str| -> Vec<u8> {
        let digits = text.as_bytes().chunks(2);
        let pair = |pair: &[u8]| u8::from_str_radix(std::str::from_utf8(pair).unwrap(), 16);
        digits.map(|digits| pair(digits).unwrap()).collect()
    };
    let keys: Vec<Vec<u8>> = IDENTITIES[..count].iter().map(|key| bytes(key)).collect();
    let keys: Vec<&[u8]> = keys.iter().map(|key| &key[..]).collect();
    World::with_keys(&keys)
}

pub fn formed(count: usize) -> World {
    let mut world = world(count);
    world.start_all();
    world.converge(&all(count), SECOND * 4);
    world.run_for(SECOND);
    world
}

/// The replicas of a key, primary first, and the remaining boards.
pub fn placement_of(world: &mut World, key: &str) -> (Vec<usize>, Vec<usize>) {
    let target = Some(Target::Key(Key::new(key).unwrap()));
    let Ok(Reply::Lookup { copies, .. }) = world.request(0, Call::FindSuccessor(target)) else {
        panic!("a lookup is answered")
    };
    let index = |id| world.nodes.iter().position(|node| node.id == id).unwrap();
    let replicas: Vec<usize> = copies.into_iter().map(|copy| index(copy.id)).collect();
    let others = (0..world.nodes.len()).filter(|i| !replicas.contains(i));
    let others = others.collect();
    (replicas, others)
}

fn put_call(key: &str, value: &str) -> Call {
    Call::Put {
        key: Key::new(key).unwrap(),
        value: Value::Json(format!("{value:?}").into()),
        consistency: Consistency::Quorum,
        ttl_s: None,
    }
}

fn wait(world: &mut World, call: CallId) -> Option<Result<Reply, CallError>> {
    for _ in 0..8_000 {
        if let Some(reply) = world.reply(call) {
            return Some(reply);
        }
        world.run_for(MILLISECOND);
    }
    None
}

fn is_unavailable_or(result: &Result<String, CallError>, value: &str) -> bool {
    match result {
        Ok(found) => *found == format!("{value:?}"),
        Err(error) => error.is_unavailable(),
    }
}

#[test]
fn returning_replicas_serve_no_stale_reads() {
    let mut wrong = Vec::new();
    for i in 0..10 {
        let key = format!("k{i}");
        let mut world = formed(5);
        let (replicas, others) = placement_of(&mut world, &key);
        world.put(others[0], &key, "old").unwrap();
        world.kill(replicas[1]);
        world.kill(replicas[2]);
        world.run_for(SECOND * 5);
        world.put(others[0], &key, "new").unwrap();
        world.start(replicas[1]);
        world.start(replicas[2]);
        for _ in 0..40 {
            for at in [replicas[1], replicas[2], others[0]] {
                let got = world.get(at, &key);
                if !is_unavailable_or(&got, "new") {
                    wrong.push((key.clone(), at, got));
                }
            }
            world.run_for(MILLISECOND);
        }
    }
    assert!(
        wrong.is_empty(),
        "{} stale reads, first {:?}",
        wrong.len(),
        wrong[0]
    );
}

#[test]
fn slow_storage_does_not_hide_acknowledged_writes() {
    let mut wrong = Vec::new();
    for i in 0..10 {
        let key = format!("k{i}");
        let mut world = formed(5);
        let (replicas, others) = placement_of(&mut world, &key);
        for slow in [replicas[0], replicas[1]] {
            world.nodes[slow].store_delay = MILLISECOND * 800;
        }
        world.put(others[0], &key, "new").unwrap();
        for at in [replicas[0], replicas[1], others[0]] {
            let got = world.get(at, &key);
            if !is_unavailable_or(&got, "new") {
                wrong.push((key.clone(), at, got));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} wrong reads, first {:?}",
        wrong.len(),
        wrong[0]
    );
}

#[test]
fn late_refusal_of_an_acknowledged_put_does_not_write_it_again() {
    // A leaving board and one replica cannot reach each other, so that replica's roster lags.
    let mut tried = 0;
    for i in 0..40 {
        let key = format!("k{i}");
        let mut world = formed(5);
        let (replicas, others) = placement_of(&mut world, &key);
        let (lagging, writer, leaver) = (replicas[2], others[0], others[1]);
        world.partition(&[&[leaver], &[lagging]]);
        for other in all(5) {
            world.lag.insert((lagging, other), MILLISECOND * 30);
        }
        world.call(leaver, Call::Leave(LeaveMode::Orderly));
        world.run_for(MILLISECOND * 8);
        let first = world.call(writer, put_call(&key, "first"));
        world.run_for(MILLISECOND * 6);
        let Some(Ok(Reply::Written { .. })) = world.reply(first) else {
            continue;
        };
        tried += 1;
        // By now the refusal has arrived, and the two have exchanged rosters.
        world.run_for(MILLISECOND * 28);
        world.put(writer, &key, "second").unwrap();
        world.run_for(SECOND * 2);
        assert_eq!(world.get(writer, &key).unwrap(), "\"second\"", "{key}");
    }
    assert!(tried > 0, "the case came up");
}

#[test]
fn manual_removal_restores_replicas_and_hides_no_value() {
    let mut world = formed(4);
    world.fill(0, "k", 60);
    world.kill(1);
    world.run_for(SECOND * 5);
    let id = world.nodes[1].id;
    world.request(0, Call::Forget { id }).unwrap();
    for i in 0..60 {
        let got = world.get([0, 2, 3][i % 3], &format!("k{i}"));
        assert!(is_unavailable_or(&got, &format!("v{i}")), "k{i}: {got:?}");
    }
    world.run_for(SECOND * 60);
    for other in [0, 2, 3] {
        assert_eq!(world.nodes[other].storage.items.len(), 60, "board {other}");
    }
}

#[test]
fn removing_one_of_two_confirmed_replicas_hides_no_value() {
    let mut wrong = Vec::new();
    for i in 0..20 {
        let key = format!("k{i}");
        let mut world = formed(4);
        let (replicas, others) = placement_of(&mut world, &key);
        // One replica misses the write and its coordinator stops, so only two boards store it.
        world.put(others[0], &key, "v").unwrap();
        let key_ = Key::new(&key).unwrap();
        world.nodes[replicas[2]].storage.items.remove(&key_);
        world.kill(replicas[1]);
        world.run_for(SECOND * 5);
        let id = world.nodes[replicas[1]].id;
        world.request(others[0], Call::Forget { id }).unwrap();
        for at in [others[0], replicas[2]] {
            let got = world.get(at, &key);
            if !is_unavailable_or(&got, "v") {
                wrong.push((key.clone(), at, got));
            }
        }
    }
    assert!(
        wrong.is_empty(),
        "{} wrong reads, first {:?}",
        wrong.len(),
        wrong[0]
    );
}

#[test]
fn immediate_leave_causes_no_false_failure_detection() {
    let mut world = formed(4);
    world.request(3, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(SECOND * 20);
    let gone = world.nodes[3].id;
    let false_deaths: Vec<_> = world
        .events
        .iter()
        .filter(|(at, e)| *at != 3 && matches!(e, Event::NodeDown(id) if *id != gone))
        .collect();
    assert!(false_deaths.is_empty(), "{false_deaths:?}");
}

#[test]
fn board_with_a_future_clock_can_write_and_blocks_no_other() {
    let mut world = formed(4);
    world.nodes[3].wall_ahead_ms = 365 * 86_400_000;
    for i in 0..10 {
        let written = world.put(3, &format!("k{i}"), "ahead");
        assert!(written.is_ok(), "k{i} at the board ahead: {written:?}");
    }
    for i in 0..10 {
        let _ = world.get(0, &format!("k{i}"));
        let written = world.put(1, &format!("k{i}"), "right");
        assert!(written.is_ok(), "k{i}: {written:?}");
        let written = world.put(0, &format!("other{i}"), "right");
        assert!(written.is_ok(), "other{i}: {written:?}");
    }
}

#[test]
fn ring_with_one_full_disk_becomes_idle() {
    let mut world = formed(3);
    world.fill(0, "k", 50);
    world.nodes[2].full = true;
    world.put(0, "one more", "v").unwrap();
    world.run_for(SECOND * 10);
    let before: usize = world.nodes.iter().map(|node| node.loads).sum();
    world.run_for(SECOND * 60);
    let after: usize = world.nodes.iter().map(|node| node.loads).sum();
    assert!(
        after - before < 600,
        "{} loads in an idle minute",
        after - before
    );
}

#[test]
fn ring_with_one_offline_board_becomes_idle() {
    let mut world = formed(5);
    world.fill(0, "k", 50);
    world.kill(4);
    world.run_for(SECOND * 5);
    for i in 0..20 {
        world.put(0, &format!("k{i}"), "hinted").unwrap();
    }
    world.run_for(SECOND * 10);
    let before: usize = world.nodes.iter().map(|node| node.loads).sum();
    world.run_for(SECOND * 60);
    let after: usize = world.nodes.iter().map(|node| node.loads).sum();
    assert!(
        after - before < 50,
        "{} loads in an idle minute",
        after - before
    );
}

#[test]
fn partition_that_stalled_the_streams_heals_within_thirty_seconds() {
    let mut world = formed(5);
    world.streams_stall = true;
    world.partition(&[&[0, 1, 2], &[3, 4]]);
    world.run_for(SECOND * 60);
    for i in 0..20 {
        let _ = world.put(0, &format!("left{i}"), "l");
        let _ = world.put(3, &format!("right{i}"), "r");
    }
    world.heal();
    world.run_for(SECOND * 30);
    assert!(world.is_converged(&all(5)), "one ring");
    for i in 0..20 {
        let call = Call::Put {
            key: Key::new(&format!("all{i}")).unwrap(),
            value: Value::Json("1".into()),
            consistency: Consistency::All,
            ttl_s: None,
        };
        let written = world.request(0, call);
        assert!(written.is_ok(), "all{i}: {written:?}");
    }
}

#[test]
fn partial_remove_is_completed_before_it_is_acknowledged() {
    for i in 0..10 {
        let mut world = formed(5);
        let key = format!("k{i}");
        let (replicas, _) = placement_of(&mut world, &key);
        world.put(0, &key, "v").unwrap();
        world.run_for(SECOND);
        // Simulate a coordinator that crashed after writing the tombstone to the first replica.
        let name = Key::new(&key).unwrap();
        let stored = world.nodes[replicas[0]].storage.items[&name].clone();
        let stamp = stored.version.stamp.next();
        let tombstone = Record {
            version: Version {
                stamp,
                ..stored.version
            },
            value: None,
        };
        world.nodes[replicas[0]]
            .storage
            .items
            .insert(name.clone(), tombstone);
        let removed = world.remove(replicas[0], &key);
        assert!(removed.is_ok(), "{removed:?}");
        world.kill(replicas[0]);
        world.run_for(SECOND * 5);
        for at in [replicas[1], replicas[2]] {
            let after = world.get(at, &key);
            assert!(
                matches!(
                    after,
                    Err(CallError::NotFound
                        | CallError::Unavailable { .. }
                        | CallError::NotServed { .. })
                ),
                "{key}: removed, then {after:?} at {at}"
            );
        }
    }
}

#[test]
fn join_through_a_board_without_a_ring_is_answered() {
    let mut world = formed(3);
    world.request(1, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.request(2, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(SECOND * 5);
    let before = world.opened;
    let sponsor = "10.0.0.3:38400".parse().unwrap();
    let call = world.call(1, Call::Join { sponsor });
    let reply = wait(&mut world, call);
    assert!(
        reply.is_some(),
        "never answered; {} streams opened",
        world.opened - before
    );
    assert!(
        world.opened - before < 100,
        "{} streams opened",
        world.opened - before
    );
}

#[test]
fn join_of_a_member_through_a_board_without_a_ring_is_answered() {
    let mut world = formed(3);
    world.request(2, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(SECOND * 5);
    let sponsor = "10.0.0.3:38400".parse().unwrap();
    let call = world.call(0, Call::Join { sponsor });
    assert!(wait(&mut world, call).is_some(), "never answered");
}

#[test]
fn board_rejoins_after_an_orderly_leave_without_a_restart() {
    let mut world = formed(3);
    world.fill(0, "k", 20);
    world
        .request_within(2, Call::Leave(LeaveMode::Orderly), SECOND * 10)
        .unwrap();
    world.run_for(SECOND * 5);
    let sponsor = "10.0.0.1:38400".parse().unwrap();
    let call = world.call(2, Call::Join { sponsor });
    let joined = wait(&mut world, call);
    assert!(
        matches!(joined, Some(Ok(Reply::Joined { .. }))),
        "{joined:?}"
    );
    world.converge(&all(3), SECOND * 20);
}

#[test]
fn board_rejoins_after_an_immediate_leave_without_a_restart() {
    let mut world = formed(3);
    world.fill(0, "k", 20);
    world.request(2, Call::Leave(LeaveMode::Immediate)).unwrap();
    world.run_for(SECOND * 5);
    let sponsor = "10.0.0.1:38400".parse().unwrap();
    let call = world.call(2, Call::Join { sponsor });
    let joined = wait(&mut world, call);
    assert!(
        matches!(joined, Some(Ok(Reply::Joined { .. }))),
        "{joined:?}"
    );
    world.converge(&all(3), SECOND * 20);
}

#[test]
fn founder_whose_first_store_fails_founds_later() {
    let mut world = world(1);
    world.nodes[0].full = true;
    world.start(0);
    world.run_for(SECOND * 3);
    world.nodes[0].full = false;
    world.converge(&[0], SECOND * 20);
}

#[test]
fn stop_during_an_orderly_leave_waits_for_it() {
    let mut world = formed(4);
    world.fill(0, "k", 100);
    world.call(1, Call::Leave(LeaveMode::Orderly));
    world.run_for(MILLISECOND * 5);
    world.stop(1, SECOND * 20);
    while !world.events.contains(&(1, Event::Departed)) {
        world.run_for(MILLISECOND);
    }
    world.kill(1);
    world.converge(&[0, 2, 3], SECOND * 10);
}

#[test]
fn board_with_slow_storage_notifies_peers_before_it_stops() {
    let mut world = formed(3);
    world.fill(0, "k", 20);
    world.run_for(SECOND * 5);
    world.nodes[1].store_delay = SECOND * 4;
    world.stop(1, SECOND * 30);
    while !world.events.contains(&(1, Event::Departed)) {
        world.run_for(MILLISECOND);
    }
    world.kill(1);
    world.run_for(SECOND);
    for at in [0, 2] {
        assert_eq!(world.overview(at).members.len(), 2, "board {at}");
    }
}

#[test]
fn replicas_converge_after_a_coordinator_crash() {
    let mut world = formed(5);
    world.fill(0, "k", 10);
    world.run_for(SECOND);
    let (replicas, others) = placement_of(&mut world, "k3");
    let name = Key::new("k3").unwrap();
    // Simulate a coordinator that crashed after reaching only one replica.
    let mut record = world.nodes[replicas[0]].storage.items[&name].clone();
    record.version.stamp = record.version.stamp.next();
    world.nodes[replicas[0]]
        .storage
        .items
        .insert(name.clone(), record.clone());
    world.kill(others[0]);
    world.run_for(SECOND * 10);
    world.start(others[0]);
    world.converge(&all(5), SECOND * 20);
    world.run_for(SECOND * 60);
    for at in replicas {
        assert_eq!(
            world.nodes[at].storage.items.get(&name),
            Some(&record),
            "board {at}"
        );
    }
}

#[test]
fn short_lived_clone_does_not_displace_the_original() {
    for uptime_ms in [5, 20, 50, 100, 300] {
        let mut world = World::new(4);
        (0..3).for_each(|index| world.start(index));
        world.converge(&[0, 1, 2], SECOND * 2);
        world.clone_card(1, 3);
        // The clone stops before the original board learns of it.
        world.partition(&[&[1], &[3]]);
        world.start(3);
        world.run_for(Duration::from_millis(uptime_ms));
        world.kill(3);
        world.heal();
        world.run_for(SECOND * 15);
        let id = world.nodes[1].id;
        for index in 0..3 {
            let members = world.overview(index).members;
            let board = members.iter().find(|member| member.id == id).unwrap();
            let place = (board.endpoint, board.alive);
            let expected = (Some(world.nodes[1].endpoint), true);
            assert_eq!(place, expected, "at board {index}, after {uptime_ms} ms");
        }
        world.put(1, "key", "value").unwrap();
    }
}
