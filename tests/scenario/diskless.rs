//! Diskless boards: members of a ring that store no replicas.

use std::time::Duration;

use roundel_base::call::{
    Call, CallError, Consistency, Event, LeaveMode, NodeState, Reply, Target,
};
use roundel_base::health::{Disk, Membership, Outage, Problem};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::{RingMode, Standing};

use crate::driver::World;
use crate::{SECOND, all, problems};

const GRACE: Duration = Duration::from_secs(600);

/// A ring of `count` boards, of which the last `diskless` are diskless.
fn formed(count: usize, diskless: usize) -> World {
    let mut world = World::new(count);
    for node in &mut world.nodes[count - diskless..] {
        node.diskless = true;
    }
    world.start_all();
    world.converge(&all(count), SECOND * 6);
    world
}

/// The standing of board `of` in the roster of board `at`.
fn standing(world: &mut World, at: usize, of: usize) -> Option<Standing> {
    let id = world.nodes[of].id;
    let seen = world.overview(at).members;
    seen.iter().find(|m| m.id == id).map(|m| m.standing)
}

#[test]
fn diskless_board_joins_coordinates_and_stores_nothing() {
    let mut world = formed(4, 1);
    for at in 0..4 {
        assert_eq!(standing(&mut world, at, 3), Some(Standing::Diskless));
    }
    world.fill(3, "k", 40);
    for i in 0..40 {
        let key = format!("k{i}");
        assert_eq!(world.replicas_of(&key), 3, "{key}");
        assert_eq!(world.get(3, &key).unwrap(), format!("\"v{i}\""));
    }
    for i in 0..10 {
        assert!(world.remove(3, &format!("k{i}")).unwrap());
        assert!(matches!(
            world.get(3, &format!("k{i}")),
            Err(CallError::NotFound)
        ));
    }
    assert_eq!(world.scan_keys(3).len(), 30);
    assert_eq!(world.scan_keys(0).len(), 30);
    assert!(world.nodes[3].storage.items.is_empty());
    let own = world.overview(3);
    assert_eq!(own.state, NodeState::Active);
    assert_eq!(own.health.risk, None);
    let reason = "the card is read-only".to_owned();
    let (board, reason, former) = (roundel_base::health::Board::own(&own), Some(reason), None);
    assert_eq!(
        own.health.problems,
        [Disk::Missing {
            board,
            reason,
            former
        }
        .into()]
    );
    let health = world.overview(0).health;
    assert_eq!(health.risk, None);
    let reported = &health.problems[..];
    let [Problem::Disk(Disk::Missing { board, .. })] = reported else {
        panic!("{reported:?}");
    };
    assert!(board.to_string().starts_with("board3 "));
}

#[test]
fn lookups_return_only_storage_members() {
    let mut world = formed(4, 1);
    let diskless = world.nodes[3].id;
    for at in 0..4 {
        for i in 0..50u32 {
            let target = match i % 2 {
                0 => Target::Id(Id::of(&i.to_be_bytes())),
                _ => Target::Key(key_of(&format!("k{i}"))),
            };
            for call in [
                Call::FindSuccessor(Some(target.clone())),
                Call::FindPredecessor(Some(target.clone())),
            ] {
                let Ok(Reply::Lookup { node, copies, .. }) = world.request(at, call) else {
                    panic!("a lookup is answered by one");
                };
                assert_ne!(node.id, diskless);
                assert!(copies.iter().all(|copy| copy.id != diskless));
            }
        }
        let Ok(Reply::Fingers {
            predecessor,
            successors,
            fingers,
        }) = world.request(at, Call::Fingers)
        else {
            panic!("fingers are answered by fingers");
        };
        let rows = fingers.iter().map(|finger| &finger.node);
        let mut named = rows.chain(&successors).chain([&predecessor]);
        assert!(named.all(|node| node.id != diskless), "board {at}");
        assert_eq!(successors.len(), if at == 3 { 3 } else { 2 });
    }
}

#[test]
fn operations_continue_while_a_storage_member_is_offline() {
    let mut world = formed(4, 1);
    world.fill(0, "k", 20);
    world.kill(1);
    world.converge(&[0, 2, 3], SECOND * 5);
    world.fill(3, "later", 20);
    assert_eq!(world.get(3, "k7").unwrap(), "\"v7\"");
    assert!(world.remove(3, "k8").unwrap());
    assert!(matches!(world.get(3, "never"), Err(CallError::NotFound)));
    assert!(world.overview(0).health.risk.is_some());
    // Two of three storage members are offline, and a diskless board does not count towards the
    // quorum.
    world.kill(2);
    world.converge(&[0, 3], SECOND * 5);
    assert!(
        world
            .put(3, "refused", "v")
            .as_ref()
            .is_err_and(CallError::is_unavailable)
    );
    world.start(1);
    world.start(2);
    world.converge(&all(4), SECOND * 10);
    world.fill(3, "again", 5);
    world.run_for(SECOND * 5);
    for i in 0..20 {
        assert_eq!(world.replicas_of(&format!("later{i}")), 3);
    }
}

#[test]
fn offline_diskless_board_causes_no_repair_and_is_removed() {
    let mut world = World::new(4);
    world.nodes[3].diskless = true;
    world.tombstone_age = SECOND * 60;
    world.start_all();
    world.converge(&all(4), SECOND * 6);
    world.fill(0, "k", 20);
    world.run_for(SECOND * 15);
    let busy = world.nodes[0].loads;
    world.kill(3);
    world.converge(&[0, 1, 2], SECOND * 5);
    let loads = world.nodes[0].loads - busy;
    assert!(loads < 20, "nothing is looked for, but {loads} loads");
    world.fill(0, "later", 10);
    let health = world.overview(0).health;
    assert_eq!(health.risk, None);
    let key = Key::new("k1").unwrap();
    let remove = Call::Remove {
        key: key.clone(),
        consistency: Consistency::All,
    };
    world.request(1, remove).expect("all copies are there");
    world.run_for(SECOND * 120);
    for at in 0..3 {
        assert_eq!(standing(&mut world, at, 3), Some(Standing::Diskless));
        assert!(!world.was_partitioned(at));
        let items = &world.nodes[at].storage.items;
        assert!(
            !items.contains_key(&key),
            "nothing is left of what was removed"
        );
    }
    world.run_for(GRACE - SECOND * 90);
    for at in 0..3 {
        assert_eq!(standing(&mut world, at, 3), None, "board {at}");
    }
    // The board is admitted again, whether it returns with its old state or as a new one.
    world.start(3);
    world.converge(&all(4), SECOND * 10);
    assert_eq!(standing(&mut world, 0, 3), Some(Standing::Diskless));
}

fn key_of(key: &str) -> Key {
    Key::new(key).unwrap()
}

#[test]
fn diskless_boards_have_no_vote_on_removing_a_storage_member() {
    let mut world = formed(4, 2);
    world.fill(0, "k", 10);
    world.kill(1);
    world.converge(&[0, 2, 3], SECOND * 5);
    world.run_for(GRACE * 2);
    for at in [0, 2, 3] {
        assert_eq!(standing(&mut world, at, 1), Some(Standing::Member));
    }
    let reported = problems(&mut world, 2);
    let is_alone = |it: &_| matches!(it, Problem::Outage(Outage::Offline(it)) if it.leaves_one);
    assert!(reported.iter().any(is_alone), "{reported:?}");
    let removal = world
        .overview(2)
        .members
        .iter()
        .find_map(|it| it.giving_up)
        .unwrap();
    assert_eq!((removal.present, removal.needed), (1, 2));
    world.start(1);
    world.converge(&all(4), SECOND * 10);
    assert_eq!(world.get(1, "k3").unwrap(), "\"v3\"");
}

#[test]
fn diskless_boards_never_remove_the_only_storage_member() {
    let mut world = formed(3, 2);
    world.fill(1, "k", 10);
    world.kill(0);
    world.converge(&[1, 2], SECOND * 5);
    world.run_for(GRACE * 2);
    assert_eq!(standing(&mut world, 1, 0), Some(Standing::Member));
    let id = world.nodes[0].id;
    let refused = world.request(1, Call::Forget { id });
    assert!(
        matches!(&refused, Err(CallError::Rejected(reason))
            if reason.to_string().contains("no other board")),
        "{refused:?}"
    );
    world.start(0);
    world.converge(&all(3), SECOND * 10);
    assert_eq!(world.get(2, "k3").unwrap(), "\"v3\"");
}

#[test]
fn ring_recovers_when_all_storage_members_restart() {
    let mut world = formed(4, 1);
    world.fill(3, "k", 20);
    for at in 0..3 {
        world.kill(at);
    }
    world.run_for(SECOND * 10);
    for at in 0..3 {
        world.start(at);
    }
    world.converge(&all(4), SECOND * 15);
    for i in 0..20 {
        assert_eq!(world.get(3, &format!("k{i}")).unwrap(), format!("\"v{i}\""));
    }
    world.fill(3, "later", 5);
}

#[test]
fn diskless_board_leaves_immediately() {
    let mut world = formed(3, 1);
    world.fill(2, "k", 10);
    let before = world.now;
    let left = world.request(2, Call::Leave(LeaveMode::Orderly));
    assert!(
        matches!(left, Ok(Reply::Left { transferred: 0, .. })),
        "{left:?}"
    );
    assert!(world.now.since(before) < SECOND * 2);
    world.converge(&[0, 1], SECOND * 2);
    for at in 0..2 {
        assert_eq!(standing(&mut world, at, 2), None);
    }
    let sponsor = world.nodes[0].endpoint;
    world.request(2, Call::Join { sponsor }).unwrap();
    world.converge(&all(3), SECOND * 5);
    // A stop request is just as fast.
    world.stop(2, SECOND * 60);
    world.run_for(SECOND * 2);
    assert!(world.events.contains(&(2, Event::Departed)));
    assert_eq!(standing(&mut world, 1, 2), None);
    assert_eq!(world.get(0, "k3").unwrap(), "\"v3\"");
}

#[test]
fn diskless_board_waits_for_a_ring_instead_of_founding_one() {
    for lowest_first in [true, false] {
        let mut world = World::new(3);
        // A board with the lowest id would normally found the ring, and one with the highest would
        // wait.
        let mut order = all(3);
        order.sort_by_key(|i| world.nodes[*i].id);
        if !lowest_first {
            order.reverse();
        }
        let (holder, first, second) = (order[2], order[0], order[1]);
        world.nodes[first].diskless = true;
        world.nodes[second].diskless = true;
        world.start(first);
        world.start(second);
        world.run_for(SECOND * 20);
        for at in [first, second] {
            let overview = world.overview(at);
            assert!(overview.cluster.is_none());
            assert_eq!(overview.state, NodeState::Activating);
            let reported = overview.health.problems;
            assert!(
                reported.contains(&Problem::Membership(Membership::NoRingToFound)),
                "{reported:?}"
            );
        }
        world.start(holder);
        let took = world.converge(&all(3), SECOND * 6);
        assert!(took < SECOND * 2, "{took:?}");
        world.fill(first, "k", 3);
    }
}

#[test]
fn stranded_diskless_board_joins_a_new_founder_and_wins_no_merge() {
    // Board ids and cluster ids are random in each round, so either ring may have the lower id.
    for round in 0..6 {
        let mut world = World::new(3);
        world.nodes[1].diskless = true;
        world.start(0);
        world.start(1);
        world.converge(&[0, 1], SECOND * 6);
        world.fill(1, "k", 3);
        world.kill(0);
        world.run_for(SECOND * 10);
        // A new board finds only the diskless one, and founds a ring.
        world.start(2);
        world.converge(&[1, 2], SECOND * 10);
        let clusters = [1, 2].map(|at| world.overview(at).cluster.map(|c| c.id));
        assert_eq!(clusters[0], clusters[1], "round {round}");
        assert_eq!(world.overview(2).members.len(), 2);
        assert!(matches!(world.get(1, "k1"), Err(CallError::NotFound)));
        world.fill(1, "new", 3);
        // The offline board returns, and both rings merge with all their data.
        world.start(0);
        world.converge(&all(3), SECOND * 20);
        for at in all(3) {
            assert_eq!(world.get(at, "k1").unwrap(), "\"v1\"");
            assert_eq!(world.get(at, "new1").unwrap(), "\"v1\"");
        }
    }
}

#[test]
fn rings_with_diskless_boards_merge() {
    let mut world = World::new(6);
    for at in [2, 5] {
        world.nodes[at].diskless = true;
    }
    world.partition(&[&[0, 1, 2], &[3, 4, 5]]);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 6);
    world.converge(&[3, 4, 5], SECOND * 6);
    world.fill(2, "a", 10);
    world.fill(5, "b", 10);
    world.heal();
    for at in all(6) {
        world.announce(at);
    }
    world.converge(&all(6), SECOND * 30);
    world.run_for(SECOND * 10);
    for at in all(6) {
        assert_eq!(world.get(at, "a3").unwrap(), "\"v3\"");
        assert_eq!(world.get(at, "b3").unwrap(), "\"v3\"");
        assert_eq!(standing(&mut world, at, 2), Some(Standing::Diskless));
    }
}

#[test]
fn restarted_diskless_board_never_reuses_a_stamp_with_an_unset_clock() {
    let mut world = formed(4, 1);
    for node in &mut world.nodes {
        node.is_clock_unset = true;
    }
    let mut drawn = Vec::new();
    for round in 0..3 {
        for i in 0..5 {
            let key = key_of(&format!("r{round}-{i}"));
            let put = Call::Put {
                key,
                value: Value::Json("1".into()),
                consistency: Consistency::Quorum,
                ttl_s: None,
            };
            // Send the put from the moment of the start, until enough other boards are reachable.
            let until = world.now + SECOND * 10;
            let version = loop {
                match world.request(3, put.clone()) {
                    Ok(Reply::Written { version, .. }) => break version,
                    other => assert!(world.now < until, "{other:?}"),
                }
                world.run_for(Duration::from_millis(1));
            };
            drawn.push(version);
        }
        world.kill(3);
        world.run_for(SECOND);
        world.start(3);
    }
    let mut distinct = drawn.clone();
    distinct.sort();
    distinct.dedup();
    assert_eq!(distinct.len(), drawn.len());
    assert!(drawn.is_sorted(), "and each above the last");
}

#[test]
fn partial_ring_rejects_a_diskless_board_and_reports_why() {
    let mut world = World::new(3);
    world.ring_mode = RingMode::Partial;
    world.nodes[2].diskless = true;
    world.start(0);
    world.start(1);
    world.converge(&[0, 1], SECOND * 10);
    world.start(2);
    world.run_for(SECOND * 5);
    assert!(world.overview(2).cluster.is_none());
    let reported = problems(&mut world, 2);
    let is_named = |it: &Problem| match it {
        Problem::Membership(Membership::NotAdmitted(it)) => it.contains("partial"),
        _ => false,
    };
    assert!(reported.iter().any(is_named), "{reported:?}");
    assert_eq!(standing(&mut world, 0, 2), None);
    let sponsor = world.nodes[0].endpoint;
    let refused = world.request(2, Call::Join { sponsor });
    assert!(
        refused.as_ref().is_err_and(CallError::is_unavailable),
        "{refused:?}"
    );
}
