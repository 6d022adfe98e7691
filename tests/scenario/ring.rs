//! The life cycle of a ring: founding, joining, leaving, crashes, partitions and merges.

use std::time::Duration;

use crate::driver::World;
use crate::{SECOND, all, formed};
use roundel_base::call::{Call, CallError, Event, LeaveMode, Reply, WriteOutcome};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::member::{Contact, Entry, IncarnationId, Standing};
use roundel_wire::peer::{Message, RingCall, RosterState};

fn is_unavailable(result: &Result<String, CallError>) -> bool {
    result.as_ref().is_err_and(CallError::is_unavailable)
}

#[test]
fn single_board_founds_a_ring_and_serves() {
    let mut world = formed(1);
    world.put(0, "k", "v").unwrap();
    assert_eq!(world.get(0, "k").unwrap(), "\"v\"");
    assert_eq!(world.get(0, "none"), Err(CallError::NotFound));
    assert!(world.remove(0, "k").unwrap());
    assert!(!world.remove(0, "k").unwrap());
    assert_eq!(world.get(0, "k"), Err(CallError::NotFound));
}

#[test]
fn three_boards_form_one_ring_within_a_second() {
    let mut world = World::new(3);
    world.start_all();
    let took = world.converge(&all(3), SECOND);
    assert!(took <= SECOND, "took {took:?}");
    world.fill(0, "k", 20);
    for i in 0..20 {
        assert_eq!(world.get(2, &format!("k{i}")).unwrap(), format!("\"v{i}\""));
    }
    assert_eq!(
        world
            .events
            .iter()
            .filter(|e| matches!(e.1, Event::Founded(_)))
            .count(),
        1
    );
}

#[test]
fn hint_neither_hastens_nor_postpones_founding() {
    let mut world = World::new(2);
    let lower = usize::from(world.nodes[1].id < world.nodes[0].id);
    let has_founded = |world: &World| {
        let mut events = world.events.iter();
        events.any(|(_, event)| matches!(event, Event::Founded(_)))
    };
    world.start(lower);
    world.run_for(Duration::from_millis(270));
    world.start(1 - lower);
    world.run_for(Duration::from_millis(29));
    assert!(!has_founded(&world));
    world.run_for(Duration::from_millis(30));
    assert!(has_founded(&world));
}

#[test]
fn thirty_boards_started_together_form_one_ring() {
    let mut world = World::new(30);
    world.start_all();
    let took = world.converge(&all(30), SECOND * 5);
    assert!(took <= SECOND * 2, "took {took:?}");
    world.fill(7, "k", 30);
    assert_eq!(world.scan_keys(11).len(), 30);
}

#[test]
fn boards_that_wait_for_a_founder_do_not_call_each_other_back() {
    let mut world = World::new(10);
    let mut by_id = all(10);
    by_id.sort_by_key(|index| world.nodes[*index].id);
    for index in by_id {
        world.start(index);
        world.run_for(Duration::from_millis(20));
    }
    world.converge(&all(10), SECOND * 2);
    assert!(world.opened < 10 * 9, "{} links", world.opened);
}

#[test]
fn late_board_joins_and_takes_over_its_ranges() {
    let mut world = World::new(5);
    for index in 0..4 {
        world.start(index);
    }
    world.converge(&all(4), SECOND * 2);
    world.fill(0, "k", 200);
    world.start(4);
    let took = world.converge(&all(5), SECOND * 2);
    assert!(took <= SECOND, "took {took:?}");
    world.run_for(SECOND * 3);
    let replicas: usize = world
        .nodes
        .iter()
        .map(|node| node.storage.items.len())
        .sum();
    assert_eq!(replicas, 600, "three copies of each, none left behind");
    assert!(world.nodes[4].storage.items.len() > 60);
}

#[test]
fn orderly_leave_loses_nothing() {
    let mut world = formed(4);
    world.fill(0, "k", 100);
    let reply = world
        .request_within(1, Call::Leave(LeaveMode::Orderly), SECOND * 10)
        .unwrap();
    assert!(matches!(reply, Reply::Left { transferred, .. } if transferred > 0));
    world.kill(1);
    world.converge(&[0, 2, 3], SECOND * 4);
    world.run_for(SECOND * 2);
    for other in [0, 2, 3] {
        assert_eq!(world.nodes[other].storage.items.len(), 100);
    }
    world.start(1);
    world.converge(&all(4), SECOND * 4);
    world.run_for(SECOND * 3);
    let replicas: usize = world
        .nodes
        .iter()
        .map(|node| node.storage.items.len())
        .sum();
    assert_eq!(replicas, 300);
}

#[test]
fn crash_of_any_board_loses_no_acknowledged_put_and_puts_continue() {
    for victim in 0..5 {
        let mut world = formed(5);
        world.fill(0, "before", 30);
        world.kill(victim);
        let other = (victim + 1) % 5;
        for i in 0..40 {
            world
                .put(other, &format!("after{i}"), "x")
                .expect("quorum puts go on");
            world.run_for(Duration::from_millis(100));
        }
        for i in 0..30 {
            assert_eq!(
                world.get(other, &format!("before{i}")).unwrap(),
                format!("\"v{i}\"")
            );
        }
        assert_eq!(world.get(other, "never"), Err(CallError::NotFound));
        world.start(victim);
        world.converge(&all(5), SECOND * 12);
        world.run_for(SECOND * 4);
        for i in 0..40 {
            assert_eq!(world.get(victim, &format!("after{i}")).unwrap(), "\"x\"");
        }
        let replicas: usize = world
            .nodes
            .iter()
            .map(|node| node.storage.items.len())
            .sum();
        assert_eq!(
            replicas, 210,
            "three copies of each, hints delivered and dropped"
        );
    }
}

#[test]
fn restart_of_all_keeps_everything() {
    let mut world = formed(4);
    world.fill(0, "k", 50);
    for index in 0..4 {
        world.kill(index);
    }
    world.run_for(SECOND * 5);
    world.start_all();
    world.converge(&all(4), SECOND * 4);
    for i in 0..50 {
        assert_eq!(world.get(3, &format!("k{i}")).unwrap(), format!("\"v{i}\""));
    }
}

#[test]
fn both_sides_of_a_partition_accept_writes_and_merge_them_after_healing() {
    let mut world = formed(5);
    world.fill(0, "before", 30);
    world.partition(&[&[0, 1, 2], &[3, 4]]);
    world.run_for(SECOND * 6);
    assert_eq!(world.overview(0).successors.len(), 2);
    assert_eq!(world.overview(3).successors.len(), 1);
    let mut acknowledged = Vec::new();
    for i in 0..30 {
        let (left, right) = (format!("left{i}"), format!("right{i}"));
        if world.put(0, &left, "l").is_ok() {
            acknowledged.push((left, 3));
        }
        if world.put(3, &right, "r").is_ok() {
            acknowledged.push((right, 0));
        }
    }
    assert!(acknowledged.len() > 40, "both sides go on writing");
    for i in 0..30 {
        let key = format!("before{i}");
        for side in [0, 3] {
            let got = world.get(side, &key);
            assert!(
                got.is_ok() || is_unavailable(&got),
                "{key} at {side}: {got:?}"
            );
        }
    }
    for (key, other_side) in &acknowledged {
        let got = world.get(*other_side, key);
        assert!(is_unavailable(&got), "{key} at {other_side}: {got:?}");
    }
    world.heal();
    world.converge(&all(5), SECOND * 30);
    world.run_for(SECOND * 5);
    for (key, _) in &acknowledged {
        for at in [0, 4] {
            assert!(world.get(at, key).is_ok(), "{key} at {at} after healing");
        }
    }
    let replicas: usize = world
        .nodes
        .iter()
        .map(|node| node.storage.items.len())
        .sum();
    assert_eq!(replicas, 3 * (30 + acknowledged.len()));
}

#[test]
fn separately_formed_rings_merge_with_all_keys() {
    let mut world = World::new(6);
    world.partition(&[&[0, 1, 2], &[3, 4, 5]]);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 2);
    world.converge(&[3, 4, 5], SECOND * 2);
    world.fill(0, "left", 20);
    world.fill(3, "right", 20);
    world.heal();
    world.announce(1);
    world.converge(&all(6), SECOND * 30);
    world.run_for(SECOND * 5);
    assert_eq!(world.scan_keys(5).len(), 40);
    for i in 0..20 {
        assert!(world.get(4, &format!("left{i}")).is_ok());
        assert!(world.get(2, &format!("right{i}")).is_ok());
    }
}

#[test]
fn clusters_of_different_names_stay_apart() {
    let mut world = World::new(4);
    world.nodes[2].cluster = "work".parse().unwrap();
    world.nodes[3].cluster = "work".parse().unwrap();
    world.start_all();
    world.converge(&[0, 1], SECOND * 2);
    world.converge(&[2, 3], SECOND * 2);
    world.run_for(SECOND * 5);
    assert!(world.is_converged(&[0, 1]) && world.is_converged(&[2, 3]));
}

#[test]
fn lone_board_of_two_refuses_quorum_puts_and_names_the_offline_board() {
    let mut world = formed(2);
    world.put(0, "k", "v").unwrap();
    world.kill(1);
    world.run_for(SECOND * 5);
    let missing = world.nodes[1].id;
    match world.put(0, "k", "w") {
        Err(CallError::Unavailable {
            outcome,
            absent,
            reason,
            ..
        }) => {
            assert_eq!(outcome, Some(WriteOutcome::NotWritten));
            assert_eq!(absent, vec![missing]);
            assert!(
                reason.contains("board1") && reason.contains("--forget"),
                "{reason}"
            );
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(world.get(0, "k").unwrap(), "\"v\"");
    assert!(is_unavailable(&world.get(0, "other")));
    world.request(0, Call::Forget { id: missing }).unwrap();
    world.put(0, "k", "w").unwrap();
    assert_eq!(world.get(0, "other"), Err(CallError::NotFound));
    world.start(1);
    world.accept_separated(0, 1);
    world.converge(&[0, 1], SECOND * 5);
    assert_eq!(world.get(1, "k").unwrap(), "\"w\"");
}

#[test]
fn board_that_lost_its_boot_count_rejoins() {
    let mut world = formed(3);
    world.put(0, "k", "v").unwrap();
    for start in 2..6 {
        world.kill(2);
        world.run_for(SECOND * 4);
        if start == 5 {
            world.nodes[2].storage.boot = 0;
        }
        world.start(2);
        world.converge(&all(3), SECOND * 8);
    }
    let known = world.overview(0).members;
    assert!(
        known
            .iter()
            .all(|member| member.id != world.nodes[2].id || member.boot == 5)
    );
    assert_eq!(world.get(2, "k").unwrap(), "\"v\"");
}

#[test]
fn leave_is_refused_with_a_reason_while_another_board_is_offline() {
    let mut world = formed(3);
    world.fill(0, "k", 10);
    world.kill(2);
    world.run_for(SECOND * 5);
    match world.request_within(1, Call::Leave(LeaveMode::Orderly), SECOND * 5) {
        Err(CallError::NotServed { reason, .. }) => {
            assert!(reason.to_string().contains("board2"), "{reason}")
        }
        other => panic!("{other:?}"),
    }
    world.run_for(SECOND);
    world.put(1, "k1", "still a member").unwrap();
    world.start(2);
    world.converge(&all(3), SECOND * 8);
}

#[test]
fn online_board_cannot_be_removed() {
    let mut world = formed(2);
    let id = world.nodes[1].id;
    assert!(matches!(
        world.request(0, Call::Forget { id }),
        Err(CallError::Rejected(_))
    ));
}

#[test]
fn stop_of_all_at_once_keeps_everything() {
    let mut world = formed(3);
    world.fill(0, "k", 30);
    for index in 0..3 {
        world.stop(index, SECOND * 5);
    }
    world.run_for(SECOND * 8);
    for index in 0..3 {
        let departed = world
            .events
            .iter()
            .any(|e| e.0 == index && e.1 == Event::Departed);
        assert!(departed, "board {index} stops in the end");
        world.kill(index);
    }
    world.start_all();
    world.converge(&all(3), SECOND * 10);
    for i in 0..30 {
        assert_eq!(world.get(1, &format!("k{i}")).unwrap(), format!("\"v{i}\""));
    }
}

#[test]
fn put_tolerates_one_full_disk_but_not_two() {
    let mut world = formed(3);
    world.nodes[2].full = true;
    world.put(0, "k", "v").unwrap();
    world.nodes[1].full = true;
    match world.put(0, "k", "w") {
        Err(
            CallError::Unavailable {
                outcome: Some(WriteOutcome::Unknown),
                ..
            }
            | CallError::NotServed {
                outcome: Some(WriteOutcome::Unknown),
                ..
            },
        ) => {}
        other => panic!("{other:?}"),
    }
}

#[test]
fn concurrent_writers_of_one_key_leave_one_newest_value() {
    let mut world = formed(3);
    let calls: Vec<_> = (0..3)
        .map(|index| {
            let key = roundel_base::item::Key::new("k").unwrap();
            let value = roundel_base::item::Value::Json(format!("{index}").into());
            let consistency = Default::default();
            world.call(
                index,
                Call::Put {
                    key,
                    value,
                    consistency,
                    ttl_s: None,
                },
            )
        })
        .collect();
    world.run_for(SECOND);
    for call in calls {
        world.reply(call).expect("the put is answered").unwrap();
    }
    let seen: Vec<String> = (0..3).map(|index| world.get(index, "k").unwrap()).collect();
    assert!(seen.iter().all(|value| *value == seen[0]), "{seen:?}");
}

#[test]
fn missed_roster_change_arrives_with_the_next_probes() {
    let mut world = formed(5);
    world.run_for(SECOND * 3);
    world.kill(4);
    world.run_for(SECOND * 4);
    // The partition is too short for any board to be declared down.
    world.partition(&[&[3], &[0, 1, 2]]);
    let id = world.nodes[4].id;
    world.request(0, Call::Forget { id }).unwrap();
    world.run_for(SECOND * 7 / 10);
    world.heal();
    world.run_for(SECOND * 8 / 10);
    let members = world.overview(3).members;
    assert!(!members.iter().any(|member| member.id == id));
}

#[test]
fn entry_and_contact_of_a_member_may_come_separately() {
    let mut world = formed(2);
    let cluster = world.overview(0).cluster.expect("it belongs to one");
    let mut send_roster = |entries: &[Entry], contacts: &[Contact]| {
        let state = RosterState {
            cluster: cluster.clone(),
            entries: entries.to_vec(),
            contacts: contacts.to_vec(),
        };
        let body = RingCall::Roster {
            state,
            digest: roundel_wire::peer::RosterDigest(0),
        };
        world.send_as(1, 0, &Message::RingCall { call: 0, body });
        world.run_for(Duration::from_millis(1));
        let members = world.overview(0).members.into_iter();
        let alive = members.filter(|member| member.alive);
        alive.map(|member| member.id).collect::<Vec<_>>()
    };
    let (known, unknown) = (Id::of(b"a third board"), Id::of(b"a fourth board"));
    let contact = |id| Contact {
        id,
        name: "other".parse().unwrap(),
        boot: 1,
        life: IncarnationId([9; 16]),
        renewal: 0,
        endpoint: SocketAddr::from(([10, 0, 9, 9], 38400)),
        version: "test".into(),
    };
    let entry = |id, generation, standing| Entry {
        id,
        generation,
        standing,
    };
    // This board left and is a member again, so its address is already known.
    assert!(!send_roster(&[entry(known, 1, Standing::Left)], &[contact(known)]).contains(&known));
    assert!(send_roster(&[entry(known, 2, Standing::Member)], &[]).contains(&known));
    assert!(!send_roster(&[entry(unknown, 1, Standing::Member)], &[]).contains(&unknown));
    assert!(send_roster(&[], &[contact(unknown)]).contains(&unknown));
}
