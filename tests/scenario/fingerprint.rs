//! The pairing fingerprint: paired boards show the same six digits, and new digits whenever there
//! is something new to compare.

use std::collections::BTreeSet;

use roundel_base::call::{Call, CallError, Event, LeaveMode, Reply};
use roundel_base::keys::{Digits, Fingerprint as View};
use roundel_base::limit;
use roundel_base::member::RingMode;
use roundel_base::rng::seeded;
use roundel_security::identity::Signer;

use crate::SECOND;
use crate::driver::World;

const MARK: u8 = 0x1d;

fn pairing(count: usize) -> World {
    let mut world = World::new(count);
    world.key = None;
    world
}

/// Asserts that `boards` all show the same digits and count exactly each other, and returns the
/// digits.
fn common_digits(world: &mut World, boards: &[usize]) -> Digits {
    let mut all = Vec::new();
    for board in boards {
        let overview = world.overview(*board);
        assert_eq!(overview.members.len(), boards.len(), "board {board}");
        let Ok(Reply::Keys(keys)) = world.request(*board, Call::KeyState) else {
            panic!("keys are told");
        };
        assert_eq!(keys.fingerprint, overview.fingerprint);
        all.push(overview.fingerprint);
    }
    assert!(all.iter().all(|it| *it == all[0]), "{all:?}");
    all[0].digits().unwrap_or_else(|| panic!("{all:?}"))
}

fn view(world: &mut World, board: usize) -> View {
    world.overview(board).fingerprint
}

fn marks_sent(world: &World) -> usize {
    world.sent.get(&MARK).copied().unwrap_or_default()
}

#[test]
fn paired_boards_show_the_same_digits_and_report_them_once() {
    let mut world = pairing(3);
    world.start_all();
    world.run_for(SECOND * 3);
    let digits = common_digits(&mut world, &[0, 1, 2]);
    for board in 0..3 {
        let reported: Vec<_> = (world.events.iter())
            .filter(|(at, event)| *at == board && matches!(event, Event::Fingerprint { .. }))
            .collect();
        let expected = Event::Fingerprint { digits, members: 3 };
        assert_eq!(reported, [&(board, expected)]);
    }
    // Nothing is sent once the exchange is complete.
    let sent = marks_sent(&world);
    world.run_for(SECOND * 120);
    assert_eq!(marks_sent(&world), sent);
    assert_eq!(common_digits(&mut world, &[0, 1, 2]), digits);
}

#[test]
fn restart_or_new_board_changes_the_digits() {
    let mut world = pairing(4);
    (0..3).for_each(|index| world.start(index));
    world.run_for(SECOND * 3);
    let mut seen = vec![common_digits(&mut world, &[0, 1, 2])];
    world.kill(1);
    world.start(1);
    world.run_for(SECOND * 10);
    seen.push(common_digits(&mut world, &[0, 1, 2]));
    world.start(3);
    world.run_for(SECOND * 10);
    seen.push(common_digits(&mut world, &[0, 1, 2, 3]));
    let distinct: BTreeSet<_> = seen.iter().collect();
    assert_eq!(distinct.len(), 3, "{seen:?}");
}

#[test]
fn new_diskless_board_changes_the_digits() {
    let mut world = pairing(4);
    (0..3).for_each(|index| world.start(index));
    world.run_for(SECOND * 3);
    let before = common_digits(&mut world, &[0, 1, 2]);
    world.nodes[3].diskless = true;
    world.start(3);
    world.run_for(SECOND * 10);
    assert_ne!(common_digits(&mut world, &[0, 1, 2, 3]), before);
}

#[test]
fn offline_board_is_named_as_awaited_and_sent_nothing() {
    let mut world = pairing(3);
    world.start_all();
    world.run_for(SECOND * 3);
    world.kill(2);
    world.run_for(SECOND * 10);
    // The agreed digits stay valid until one of the boards has something new.
    world.kill(1);
    world.start(1);
    world.run_for(SECOND * 10);
    let name = format!("board2 ({})", world.nodes[2].id.short());
    for board in [0, 1] {
        assert_eq!(view(&mut world, board), View::Waiting(vec![name.clone()]));
    }
    let sent = marks_sent(&world);
    world.run_for(SECOND * 60);
    assert_eq!(marks_sent(&world), sent);
    world.start(2);
    world.run_for(SECOND * 10);
    common_digits(&mut world, &[0, 1, 2]);
}

#[test]
fn confirmed_ring_needs_no_fingerprint() {
    let mut world = pairing(2);
    world.start_all();
    assert_eq!(view(&mut world, 0), View::Unneeded);
    world.run_for(SECOND * 3);
    common_digits(&mut world, &[0, 1]);
    world.request(1, Call::Confirm { seen: None }).unwrap();
    world.run_for(SECOND * 5);
    for board in [0, 1] {
        assert_eq!(view(&mut world, board), View::Unneeded);
    }
    // Boards with a preinstalled key need no fingerprint either.
    let mut world = World::new(2);
    world.start_all();
    world.run_for(SECOND * 5);
    assert_eq!(view(&mut world, 0), View::Unneeded);
    assert_eq!(marks_sent(&world), 0);
}

#[test]
fn partial_ring_reports_the_fingerprint_as_unavailable() {
    let mut world = pairing(3);
    world.ring_mode = RingMode::Partial;
    world.start_all();
    world.run_for(SECOND * 5);
    let view = view(&mut world, 0);
    assert_eq!(view, View::Unavailable("in ring mode partial"));
    assert_eq!(marks_sent(&world), 0);
}

#[test]
fn digits_agree_despite_losing_a_third_of_the_datagrams() {
    for seed in 0..5 {
        let mut world = pairing(5);
        world.loss = Some((seeded([seed; 32], 1), 33));
        world.start_all();
        world.run_for(SECOND * 30);
        common_digits(&mut world, &[0, 1, 2, 3, 4]);
    }
}

#[test]
fn thirty_boards_agree_within_seconds_and_with_few_datagrams() {
    let mut world = pairing(30);
    world.start_all();
    world.run_for(SECOND * 10);
    common_digits(&mut world, &(0..30).collect::<Vec<_>>());
    // Each board sends every other a commitment, a mark and an outcome, and some replies, of at
    // most 150 bytes each.
    let bytes = marks_sent(&world);
    assert!(bytes < 30 * 29 * 5 * 150, "{bytes}");
}

fn key_names(world: &World, boards: &[usize]) -> BTreeSet<(u32, String)> {
    let current = |board: &usize| &world.board(*board).keys().keyring().current;
    let keys = boards.iter().map(current);
    keys.map(|key| (key.epoch(), key.kid().to_string()))
        .collect()
}

#[test]
fn confirmation_excludes_boards_that_paired_and_left() {
    let mut world = pairing(3);
    world.start_all();
    world.run_for(SECOND * 3);
    common_digits(&mut world, &[0, 1, 2]);
    let paired = key_names(&world, &[0, 1, 2]);
    // Accept a spare identity in advance, for use below.
    let pkcs8 = roundel_security::identity::Identity::generate().unwrap();
    let spare = roundel_security::identity::Identity::from_pkcs8(&pkcs8);
    let spare = spare.unwrap().id();
    world.request(2, Call::Leave(LeaveMode::Orderly)).unwrap();
    world.request(0, Call::Accept { id: spare }).unwrap();
    world.run_for(SECOND * 2);
    world.kill(2);
    world.run_for(SECOND * 5);
    let seen = Some(common_digits(&mut world, &[0, 1]));
    let other = Digits::of(&[3; 32]);
    let refused = world.request(0, Call::Confirm { seen: Some(other) });
    let Err(CallError::Rejected(reason)) = refused else {
        panic!("{refused:?}");
    };
    let text = reason.to_string();
    assert!(text.contains("(boards: 2)"), "{text}");
    let Ok(Reply::Keys(keys)) = world.request(0, Call::Confirm { seen }) else {
        panic!("it is confirmed");
    };
    assert_eq!((keys.current.epoch, keys.members), (2, 2));
    world.run_for(SECOND);
    let confirmed = key_names(&world, &[0, 1]);
    assert_eq!(confirmed.len(), 1);
    assert!(confirmed.is_disjoint(&paired));
    for board in [0, 1] {
        let keys = world.board(board).keys();
        assert!(keys.is_confirmed());
        assert_eq!(keys.client_keyring().previous, None);
    }
    // Board 2 still holds the pairing key, which admits it neither now nor later.
    world.start(2);
    for _ in 0..4 {
        world.run_for(SECOND * 20);
        (0..3).for_each(|board| world.announce(board));
    }
    for board in [0, 1] {
        assert_eq!(world.overview(board).members.len(), 2);
        assert_eq!(world.board(board).keys().keyring().previous, None);
    }
    // The identity that was accepted before the confirmation is not admitted either.
    world.kill(2);
    world.change_identity(2, pkcs8);
    world.start(2);
    world.run_for(SECOND * 20);
    assert_eq!(world.overview(0).members.len(), 2);
    assert!(
        world
            .board(0)
            .keys()
            .join_requests()
            .any(|(id, _)| *id == spare)
    );
}

#[test]
fn confirmation_fails_if_a_board_joins_meanwhile() {
    let mut world = pairing(3);
    world.start(0);
    world.start(1);
    world.run_for(SECOND * 3);
    let seen = Some(common_digits(&mut world, &[0, 1]));
    world.lag.insert((0, 1), SECOND * 3);
    let call = world.call(0, Call::Confirm { seen });
    world.run_for(SECOND / 10);
    world.start(2);
    world.run_for(SECOND * 5);
    let refused = world.reply(call);
    let Some(Err(CallError::Rejected(reason))) = refused else {
        panic!("{refused:?}");
    };
    let text = reason.to_string();
    assert!(text.contains("compare the fingerprint again"), "{text}");
    assert!(!world.board(0).keys().is_confirmed());
    world.lag.clear();
    world.run_for(SECOND * 10);
    let seen = Some(common_digits(&mut world, &[0, 1, 2]));
    world.request(1, Call::Confirm { seen }).unwrap();
    world.run_for(SECOND);
    assert_eq!(key_names(&world, &[0, 1, 2]).len(), 1);
}

#[test]
fn offline_member_receives_the_confirmed_key_only_once_it_is_accepted() {
    let mut world = pairing(3);
    world.start_all();
    world.run_for(SECOND * 3);
    world.kill(2);
    world.run_for(SECOND * 5);
    world.request(0, Call::Confirm { seen: None }).unwrap();
    world.run_for(limit::REVOKED_KEY_TIME + SECOND);
    world.start(2);
    world.run_for(SECOND * 15);
    assert_eq!(key_names(&world, &[0, 1, 2]).len(), 2);
    let id = world.nodes[2].id;
    world.request(0, Call::Accept { id }).unwrap();
    world.run_for(SECOND * 15);
    assert_eq!(key_names(&world, &[0, 1, 2]).len(), 1);
    assert!(world.board(2).keys().is_confirmed());
}
