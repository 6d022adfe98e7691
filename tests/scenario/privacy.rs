//! Encrypted links and the setting "private".

use crate::SECOND;
use crate::driver::{Captured, World};
use roundel_base::call::{Call, HealthProblem, Reply};

fn formed(count: usize, older: Option<usize>) -> World {
    let mut world = World::new(count);
    if let Some(older) = older {
        world.nodes[older].is_outdated = true;
    }
    world.start_all();
    world.converge(&(0..count).collect::<Vec<_>>(), SECOND * 30);
    world
}

fn private(world: &World, boards: usize) -> Vec<bool> {
    let boards = 0..boards;
    boards
        .map(|at| world.board(at).keys().is_private())
        .collect()
}

/// Changes the setting, and returns how many members have not acknowledged it.
fn set_private(world: &mut World, at: usize, is_on: bool) -> usize {
    match world.request(at, Call::SetPrivate(is_on)).unwrap() {
        Reply::Keys(view) => view.waiting.len(),
        other => panic!("{other:?}"),
    }
}

fn is_readable_on_the_wire(world: &mut World) -> bool {
    world.captured = Some(Vec::new());
    drop(world.put(0, "diary", "my secret").unwrap());
    world.run_for(SECOND * 5);
    let captured = world.captured.take().unwrap();
    captured.iter().any(|it| {
        let bytes = match it {
            Captured::Frame(_, _, frame) => &frame.payload,
            Captured::Datagram(_, bytes) => bytes,
        };
        (bytes.windows(5)).any(|part| part == b"diary" || part == b"secre")
    })
}

#[test]
fn values_cross_the_wire_in_clear_text_only_to_older_boards() {
    assert!(!is_readable_on_the_wire(&mut formed(3, None)));
    assert!(is_readable_on_the_wire(&mut formed(3, Some(2))));
}

#[test]
fn setting_is_stored_on_every_online_board_before_the_reply() {
    let mut world = formed(4, None);
    world.kill(3);
    world.run_for(SECOND * 30);
    assert_eq!(set_private(&mut world, 1, true), 1);
    for (at, node) in world.nodes[..3].iter().enumerate() {
        let stored = node.storage.keyring.as_ref().unwrap();
        assert!(stored.privacy.is_on, "board {at}");
    }
    world.start(3);
    world.converge(&[0, 1, 2, 3], SECOND * 30);
    assert_eq!(private(&world, 4), [true; 4]);
    world.kill(0);
    world.start(0);
    assert!(world.board(0).keys().is_private());
    world.converge(&[0, 1, 2, 3], SECOND * 30);
    assert_eq!(set_private(&mut world, 0, false), 0);
    assert_eq!(private(&world, 4), [false; 4]);
}

#[test]
fn a_new_board_is_private_before_it_is_a_member() {
    let mut world = World::new(2);
    world.start(0);
    world.run_for(SECOND * 5);
    set_private(&mut world, 0, true);
    world.start(1);
    for _ in 0..5_000 {
        world.run_for(SECOND / 1_000);
        let is_member = world.nodes[1]
            .storage
            .metas
            .contains_key(roundel_base::store::META_ROSTER);
        assert!(!is_member || world.board(1).keys().is_private());
    }
    assert_eq!(world.overview(1).members.len(), 2);
}

#[test]
fn an_older_member_prevents_a_private_ring_even_while_it_is_offline() {
    let mut world = formed(3, Some(2));
    world.kill(2);
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 30);
    let refused = world.request(0, Call::SetPrivate(true)).unwrap_err();
    assert!(refused.to_string().contains("board2"), "{refused}");
    world.nodes[2].is_outdated = false;
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 30);
    world.run_for(SECOND * 5);
    assert_eq!(set_private(&mut world, 0, true), 0);
}

#[test]
fn a_private_ring_refuses_and_names_a_member_that_was_rolled_back() {
    let mut world = formed(3, None);
    set_private(&mut world, 0, true);
    world.kill(2);
    world.nodes[2].is_outdated = true;
    // Older software does not know the setting.
    world.nodes[2].storage.keyring.as_mut().unwrap().privacy = Default::default();
    world.start(2);
    world.run_for(SECOND * 30);
    assert!(!is_readable_on_the_wire(&mut world));
    let named = HealthProblem::Unencrypted("board2".parse().unwrap());
    assert!(world.overview(0).health.troubles.contains(&named));
    world.kill(2);
    world.nodes[2].is_outdated = false;
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 30);
    assert_eq!(private(&world, 3), [true; 3]);
    assert!(!world.overview(0).health.troubles.contains(&named));
}

#[test]
fn a_ring_that_trusts_its_lan_cannot_be_private() {
    let mut world = World::new(1);
    world.key = None;
    world.start(0);
    world.run_for(SECOND * 5);
    let refused = world.request(0, Call::SetPrivate(true)).unwrap_err();
    assert!(refused.to_string().contains("key confirm"), "{refused}");
}
