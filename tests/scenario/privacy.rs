//! Encrypted links and the setting "private".

use crate::SECOND;
use crate::driver::{Captured, World};
use roundel_base::call::{Call, Reply};

fn formed(count: usize) -> World {
    let mut world = World::new(count);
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
fn values_never_cross_the_wire_in_clear_text() {
    assert!(!is_readable_on_the_wire(&mut formed(3)));
}

#[test]
fn setting_is_stored_on_every_online_board_before_the_reply() {
    let mut world = formed(4);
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
fn a_ring_that_trusts_its_lan_cannot_be_private() {
    let mut world = World::new(1);
    world.key = None;
    world.start(0);
    world.run_for(SECOND * 5);
    let refused = world.request(0, Call::SetPrivate(true)).unwrap_err();
    assert!(refused.to_string().contains("key confirm"), "{refused}");
}
