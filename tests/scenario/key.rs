//! Cluster keys: pairing, admission, rotation, revocation, replays and forged announcements.

use std::time::Duration;

use crate::SECOND;
use crate::driver::{Captured, World};
use roundel_base::call::{Call, CallError, CallId, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::hint::{Hint, HintKind};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_proto::board::Board;
use roundel_security::key::{ClusterKey, Kid};

/// Starts boards without a cluster key, all at once.
fn pairing(count: usize) -> World {
    let mut world = World::new(count);
    world.key = None;
    world.start_all();
    world
}

pub fn current_kid(world: &World, index: usize) -> Kid {
    world.board(index).keys().keyring().current.kid()
}

/// Whether `boards` form one ring with one cluster key.
pub fn is_one_ring(world: &mut World, boards: &[usize]) -> bool {
    let kid = current_kid(world, boards[0]);
    boards.iter().all(|board| {
        current_kid(world, *board) == kid && world.overview(*board).members.len() == boards.len()
    })
}

#[test]
fn keyless_boards_agree_on_a_key_and_form_a_ring_at_once() {
    // The winning key and the founder depend on the identities, which are random in each round.
    for _ in 0..20 {
        let mut world = pairing(3);
        world.run_for(Duration::from_millis(500));
        assert!(is_one_ring(&mut world, &[0, 1, 2]));
        for index in 0..3 {
            let stored = world.nodes[index].storage.keyring.as_ref().unwrap();
            assert_eq!(stored.keyring.current.kid(), current_kid(&world, index));
            assert!(!stored.confirmed);
        }
    }
}

#[test]
fn twelve_fresh_boards_agree_on_one_key() {
    let mut world = pairing(12);
    world.run_for(SECOND * 4);
    assert!(is_one_ring(&mut world, &(0..12).collect::<Vec<_>>()));
}

#[test]
fn rings_that_meet_while_pairing_merge_under_one_key() {
    let mut world = World::new(6);
    world.key = None;
    world.partition(&[&[0, 1, 2], &[3, 4, 5]]);
    world.start_all();
    world.run_for(SECOND * 3);
    let before = [current_kid(&world, 0), current_kid(&world, 3)];
    assert_ne!(before[0], before[1]);
    world.heal();
    (0..6).for_each(|index| world.announce(index));
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3, 4, 5]));
    assert!(before.contains(&current_kid(&world, 0)));
}

#[test]
fn board_that_arrives_after_the_confirmation_must_be_accepted() {
    let mut world = World::new(3);
    world.key = None;
    world.start(0);
    world.start(1);
    world.run_for(SECOND * 3);
    world.request(0, Call::Confirm { seen: None }).unwrap();
    assert!(is_one_ring(&mut world, &[0, 1]));
    world.start(2);
    world.run_for(SECOND * 5);
    assert_eq!(world.overview(2).members.len(), 1);
    assert!(is_one_ring(&mut world, &[0, 1]));
    let id = world.nodes[2].id;
    let asking: Vec<Id> = world
        .board(0)
        .keys()
        .join_requests()
        .map(|(id, _)| *id)
        .collect();
    assert_eq!(asking, [id]);
    // A refused board is listed apart, and can still be accepted.
    world.request(0, Call::Refuse { id }).unwrap();
    world.kill(2);
    world.start(2);
    world.run_for(SECOND * 5);
    assert_eq!(world.board(0).keys().join_requests().count(), 0);
    let Ok(Reply::Keys(view)) = world.request(0, Call::KeyState) else {
        panic!("no state of the keys");
    };
    assert_eq!(Vec::from_iter(view.refused.iter().map(|it| it.id)), [id]);
    world.request(0, Call::Accept { id }).unwrap();
    world.run_for(SECOND * 5);
    (0..3).for_each(|index| world.announce(index));
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    assert_eq!(world.board(0).keys().join_requests().count(), 0);
}

#[test]
fn boards_with_another_key_or_none_never_join() {
    let mut world = World::new(4);
    world.start(0);
    world.start(1);
    world.key = Some(ClusterKey::new(0, [8; 32]));
    world.start(2);
    world.key = None;
    world.start(3);
    world.run_for(SECOND * 10);
    (0..4).for_each(|index| world.announce(index));
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1]));
    for alone in [2, 3] {
        assert_eq!(world.overview(alone).members.len(), 1, "board {alone}");
    }
}

#[test]
fn replayed_traffic_is_rejected() {
    let mut world = World::new(3);
    world.captured = Some(Vec::new());
    world.start_all();
    world.run_for(SECOND * 3);
    world.put(0, "k", "1").unwrap();
    world.run_for(SECOND * 2);
    let captured = world.captured.take().unwrap();
    assert!(captured.len() > 100, "{}", captured.len());
    let refusals = |world: &mut World| -> u64 {
        let names = [
            "frames_replayed",
            "frames_with_bad_tag",
            "datagrams_dropped",
        ];
        let counters = (0..3).flat_map(|index| world.overview(index).counters);
        let refused = counters.filter(|(name, _)| names.contains(name));
        refused.map(|(_, count)| count).sum()
    };
    let before = refusals(&mut world);
    let members = world.overview(0).members.len();
    let datagrams = captured
        .iter()
        .filter(|it| matches!(it, Captured::Datagram(..)));
    let datagrams: Vec<_> = datagrams.cloned().collect();
    for again in &datagrams {
        world.replay(again.clone());
    }
    // Each counts as replayed and as dropped.
    assert_eq!(refusals(&mut world) - before, 2 * datagrams.len() as u64);
    // Any replayed frame closes its link.
    for again in captured
        .iter()
        .filter(|it| matches!(it, Captured::Frame(..)))
    {
        world.replay(again.clone());
    }
    world.run_for(SECOND * 5);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    assert_eq!(world.overview(0).members.len(), members);
    // After a restart, datagrams for the old incarnation are rejected too.
    world.kill(1);
    world.run_for(SECOND);
    world.start(1);
    world.run_for(SECOND * 5);
    let to_restarted = |it: &&Captured| matches!(it, Captured::Datagram(1, ..));
    let before = refusals(&mut world);
    let again: Vec<_> = datagrams.iter().filter(to_restarted).cloned().collect();
    for it in &again {
        world.replay(it.clone());
    }
    assert_eq!(refusals(&mut world) - before, 2 * again.len() as u64);
}

pub fn rotate(world: &mut World, at: usize, without: Option<usize>) -> roundel_base::keys::KeyView {
    let without = without.map(|index| world.nodes[index].id);
    match world.request(at, Call::Rotate { without }) {
        Ok(Reply::Keys(view)) => *view,
        other => panic!("{other:?}"),
    }
}

#[test]
fn key_rotation_does_not_interrupt_calls() {
    let mut world = World::new(5);
    world.start_all();
    world.run_for(SECOND * 4);
    let before = current_kid(&world, 0);
    let call = world.call(0, Call::Rotate { without: None });
    for round in 0..40 {
        world.put(round % 5, &format!("k{round}"), "v").unwrap();
    }
    world.run_for(SECOND);
    let reply = world.reply(call).unwrap();
    assert!(
        matches!(reply, Ok(Reply::Keys(view)) if view.waiting.is_empty() && view.current.epoch == 1)
    );
    assert_ne!(current_kid(&world, 0), before);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3, 4]));
    for index in 0..5 {
        let stored = world.nodes[index].storage.keyring.as_ref().unwrap();
        assert_eq!(stored.keyring.current.kid(), current_kid(&world, 0));
        assert_eq!(
            stored.keyring.previous.as_ref().map(ClusterKey::kid),
            Some(before)
        );
        assert_eq!(stored.keyring.next, None);
    }
    // A day later the previous key is gone, and the ring is intact.
    world.run_for(SECOND * 10);
    world.suspend(limit::PREVIOUS_KEY_TIME);
    world.run_for(Duration::ZERO);
    for index in 0..5 {
        assert_eq!(world.board(index).keys().keyring().previous, None);
    }
    world.run_for(SECOND * 5);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3, 4]));
    world.put(3, "later", "v").unwrap();
}

#[test]
fn offline_board_receives_the_rotated_key_on_return() {
    let mut world = World::new(4);
    world.start_all();
    world.run_for(SECOND * 4);
    world.kill(3);
    world.run_for(SECOND * 5);
    // After two rotations the first key is gone, so the board is admitted by its identity.
    rotate(&mut world, 0, None);
    rotate(&mut world, 1, None);
    world.run_for(SECOND);
    // The board's image still has the original key, but its stored keyring takes precedence.
    world.start(3);
    world.run_for(SECOND * 15);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3]));
    assert_eq!(world.board(3).keys().keyring().current.epoch(), 2);
}

#[test]
fn board_that_misses_the_key_switch_catches_up_on_its_next_link() {
    let mut world = World::new(3);
    world.start_all();
    world.run_for(SECOND * 4);
    let call = world.call(0, Call::Rotate { without: None });
    while world.board(2).keys().keyring().next.is_none() {
        world.run_for(Duration::from_micros(50));
    }
    world.partition(&[&[0, 1], &[2]]);
    world.run_for(SECOND * 5);
    assert!(matches!(world.reply(call), Some(Ok(_))));
    assert_ne!(
        current_kid(&world, 2),
        current_kid(&world, 0),
        "it missed it"
    );
    world.heal();
    world.run_for(SECOND * 20);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
}

#[test]
fn sides_of_a_partition_agree_on_one_key_once_it_heals() {
    let mut world = World::new(5);
    world.start_all();
    world.run_for(SECOND * 4);
    world.partition(&[&[0, 1, 2], &[3, 4]]);
    world.run_for(SECOND * 6);
    rotate(&mut world, 0, None);
    rotate(&mut world, 4, None);
    assert_ne!(current_kid(&world, 0), current_kid(&world, 4));
    world.heal();
    world.run_for(SECOND * 30);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3, 4]));
}

#[test]
fn revoked_board_is_removed_at_once_and_cannot_rejoin() {
    let mut world = World::new(4);
    world.start_all();
    world.run_for(SECOND * 4);
    world.put(0, "k", "v").unwrap();
    let stolen = world.nodes[3].id;
    let view = rotate(&mut world, 0, Some(3));
    assert_eq!(view.revoked, [stolen]);
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    for _ in 0..3 {
        (0..4).for_each(|index| world.announce(index));
        world.run_for(SECOND * 20);
    }
    world.kill(3);
    world.start(3);
    world.run_for(SECOND * 30);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    assert_ne!(current_kid(&world, 3), current_kid(&world, 0));
    assert_eq!(world.get(1, "k").as_deref(), Ok("\"v\""));
    // With a new identity, the same SD card still has only the replaced key and is not admitted.
    world.kill(3);
    let pkcs8 = roundel_security::identity::Identity::generate().unwrap();
    world.change_identity(3, pkcs8);
    world.start(3);
    world.run_for(SECOND * 30);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    // The board cannot be accepted by mistake, and the revocation is persisted.
    let refused = world.request(0, Call::Accept { id: stolen });
    assert!(
        matches!(refused, Err(CallError::Rejected(_))),
        "{refused:?}"
    );
    for node in &world.nodes[..3] {
        assert!(
            node.storage
                .keyring
                .as_ref()
                .unwrap()
                .revoked
                .contains(&stolen)
        );
    }
}

#[test]
fn board_revoked_by_another_ring_is_removed_when_the_rings_merge() {
    // Which ring joins the other is random in each round.
    for _ in 0..10 {
        let mut world = World::new(5);
        world.key = None;
        world.partition(&[&[0, 1], &[2, 3, 4]]);
        world.start_all();
        world.run_for(SECOND * 3);
        assert!(is_one_ring(&mut world, &[2, 3, 4]));
        let stolen = world.nodes[4].id;
        assert_eq!(rotate(&mut world, 0, Some(4)).revoked, [stolen]);
        world.kill(4);
        world.heal();
        (0..4).for_each(|index| world.announce(index));
        world.run_for(SECOND * 5);
        // A ring that has revoked a board no longer pairs automatically, since a newcomer might be
        // that board.
        assert!(is_one_ring(&mut world, &[0, 1]));
        for index in [2, 3] {
            let id = world.nodes[index].id;
            drop(world.request(0, Call::Accept { id }));
            world.run_for(SECOND * 2);
        }
        (0..4).for_each(|index| world.announce(index));
        world.run_for(SECOND * 10);
        assert!(is_one_ring(&mut world, &[0, 1, 2, 3]));
    }
}

#[test]
fn confirmation_ends_pairing_on_every_board() {
    let mut world = pairing(3);
    world.run_for(SECOND);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    let answer = world.request(1, Call::Confirm { seen: None }).unwrap();
    assert!(
        matches!(answer, Reply::Keys(view) if view.access == roundel_base::access::Access::Keyed)
    );
    world.run_for(SECOND);
    for index in 0..3 {
        assert!(world.board(index).keys().is_confirmed(), "board {index}");
        assert!(
            world.nodes[index]
                .storage
                .keyring
                .as_ref()
                .unwrap()
                .confirmed
        );
    }
}

#[test]
fn key_changes_are_acknowledged_only_after_the_keyring_is_written() {
    let mut world = pairing(1);
    world.run_for(SECOND);
    let (mut stored, mut replies) = (Vec::new(), Vec::new());
    let mut ask = |board: &mut Board, now, call, written: Result<(), String>| {
        board.handle_call(now, CallId(900), call);
        // A rotation persists the key first as the next one, then as the current one.
        while let Some(text) = board.poll_keyring() {
            stored.push(text);
            assert!(board.poll_reply().is_none(), "answered before it was kept");
            board.handle_keyring(now, written.clone());
        }
        replies.push(board.poll_reply().expect("it is answered then").result);
    };
    world.with_board(0, |board, now| {
        ask(
            board,
            now,
            Call::Confirm { seen: None },
            Err("no space".to_owned()),
        );
        ask(board, now, Call::Confirm { seen: None }, Ok(()));
        ask(board, now, Call::Rotate { without: None }, Ok(()));
        ask(board, now, Call::Confirm { seen: None }, Ok(()));
    });
    let error = replies[0].as_ref().unwrap_err().to_string();
    assert!(
        error.contains("in effect") && error.contains("no space"),
        "{error}"
    );
    assert!(replies[1..].iter().all(Result::is_ok), "{replies:?}");
    let last = stored.last().unwrap();
    assert!(last.confirmed);
    // The confirmation generates a key as well.
    let last = &last.keyring.current;
    assert_eq!((last.epoch(), last.kid()), (3, current_kid(&world, 0)));
}

#[test]
fn failed_keyring_write_is_not_acknowledged_and_is_retried() {
    let mut world = World::new(3);
    world.start_all();
    world.run_for(SECOND * 4);
    world.keyring_write_fails = Some(2);
    let begun = world.now;
    rotate(&mut world, 0, None);
    let took = world.now.since(begun);
    assert!(took >= SECOND * 4, "it waits for the one board, {took:?}");
    world.run_for(SECOND);
    assert_eq!(current_kid(&world, 2), current_kid(&world, 0));
    let stored = |world: &World| {
        let stored = world.nodes[2].storage.keyring.as_ref().unwrap();
        stored.keyring.current.kid()
    };
    assert_ne!(stored(&world), current_kid(&world, 0));
    world.keyring_write_fails = None;
    world.run_for(limit::KEYRING_RETRY_INTERVAL + SECOND);
    assert_eq!(stored(&world), current_kid(&world, 0));
}

#[test]
fn forged_announcements_and_chosen_ids_add_no_member() {
    let mut world = World::new(3);
    world.start_all();
    world.run_for(SECOND * 3);
    let forged = |number: u32| Hint {
        endpoint: SocketAddr::from(([10, 9, (number >> 8) as u8, number as u8], 38400)),
        cluster: "home".parse().unwrap(),
        node: Id::of(&number.to_be_bytes()),
        boot: None,
        mac: None,
        kind: HintKind::Alive,
    };
    for number in 0..10_000 {
        world.with_board(0, |board, now| board.handle_hint(now, &forged(number)));
    }
    // Ids that the attacker chose to be next to the board's own.
    let near = world.nodes[0].id;
    for number in 0..1_000 {
        let mut hint = forged(number);
        hint.node = near.plus_power_of_two(number % 256);
        world.with_board(0, |board, now| board.handle_hint(now, &hint));
    }
    world.run_for(SECOND * 20);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
    assert_eq!(world.board(0).keys().join_requests().count(), 0);
    assert_eq!(world.misdirected, 0, "it probes none of them");
    assert!(
        world.unauthenticated_links(0) <= 64,
        "{}",
        world.unauthenticated_links(0)
    );
}

#[test]
fn keyed_board_ignores_announcements_without_a_valid_mac() {
    let mut world = World::new(2);
    world.start_all();
    world.run_for(SECOND * 3);
    let opened = world.opened;
    let mac = world.board(1).hint_mac();
    let hint = |mac| Hint {
        endpoint: SocketAddr::from(([10, 9, 9, 9], 38400)),
        cluster: "home".parse().unwrap(),
        node: Id::of(b"a stranger"),
        boot: None,
        mac,
        kind: HintKind::Alive,
    };
    // No MAC, another board's MAC, and a MAC under another key.
    let other = ClusterKey::new(0, [8; 32]);
    let of = |key: &ClusterKey| {
        let home = "home".parse().unwrap();
        Some(roundel_proto::keyring::hint_mac(
            key,
            &Id::of(b"a stranger"),
            &home,
        ))
    };
    for shown in [None, mac, of(&other)] {
        world.with_board(0, |board, now| board.handle_hint(now, &hint(shown)));
        world.run_for(SECOND * 3);
    }
    assert_eq!(world.opened, opened);
    let right = of(&ClusterKey::new(0, [7; 32]));
    world.with_board(0, |board, now| board.handle_hint(now, &hint(right)));
    world.run_for(SECOND * 3);
    assert_eq!(
        world.opened,
        opened + 1,
        "it is worth a link, which then proves nothing"
    );
}

#[test]
fn imported_key_does_not_admit_a_board_that_had_only_paired() {
    // Either ring may survive the merge.
    for _ in 0..8 {
        let mut world = World::new(4);
        (0..2).for_each(|it| world.start(it));
        world.partition(&[&[0, 1], &[2, 3]]);
        let key = world.key.take();
        (2..4).for_each(|it| world.start(it));
        world.run_for(SECOND * 3);
        assert!(is_one_ring(&mut world, &[2, 3]));
        world.key = key;
        world.heal();
        for imported in [2, 3] {
            assert_ne!(current_kid(&world, 3), current_kid(&world, 0));
            world.kill(imported);
            world.start(imported);
            for at in (0..4).cycle().take(12) {
                world.announce(at);
                world.run_for(SECOND * 2);
            }
            assert!(is_one_ring(&mut world, &Vec::from_iter(0..=imported)));
        }
    }
}
