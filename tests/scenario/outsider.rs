//! Other rings of the same name.

use roundel_base::call::{Call, Reply};
use roundel_base::hint::{Hint, HintKind};
use roundel_base::id::Id;
use roundel_base::outsider::MergeStep;

use crate::driver::World;
use crate::joining::{run_searches, waiting};
use crate::{SECOND, all};

pub fn confirm(world: &mut World, at: usize) {
    let call = Call::Confirm { seen: None };
    world.request_within(at, call, SECOND * 10).unwrap();
}

pub fn accept(world: &mut World, at: usize, board: usize) {
    let id = world.nodes[board].id;
    world.request(at, Call::Accept { id }).unwrap();
    run_searches(world, 2);
}

/// Returns the board that is named for each other ring, and the step.
pub fn other_rings(world: &mut World, at: usize) -> Vec<(usize, MergeStep)> {
    let Ok(Reply::OtherRings(rings)) = world.request(at, Call::OtherRings) else {
        panic!("no list of rings");
    };
    assert_eq!(world.overview(at).admission.other_ring_count, rings.len());
    let index = |id| world.nodes.iter().position(|it| it.id == id).unwrap();
    Vec::from_iter(rings.iter().map(|it| (index(it.board), it.step)))
}

/// Starts the boards below `first_count` and the others as two rings that cannot reach each other.
fn apart(world: &mut World, first_count: usize) {
    let boards = all(world.nodes.len());
    world.partition(&[&boards[..first_count], &boards[first_count..]]);
    world.start_all();
    world.run_for(SECOND * 4);
}

fn meet(world: &mut World) {
    world.heal();
    run_searches(world, 2);
}

#[test]
fn both_rings_report_each_other_and_agree_on_the_board_that_asks() {
    use MergeStep::{ImportEverywhere, JoinEither, JoinHere, JoinThere};
    for (sizes, with_data, steps) in [
        ([1, 1], &[][..], [JoinEither; 2]),
        ([1, 1], &[0, 1], [JoinEither; 2]),
        ([1, 1], &[0], [JoinThere, JoinHere]),
        ([2, 1], &[2], [JoinThere, JoinHere]),
        ([2, 2], &[0], [ImportEverywhere; 2]),
    ] {
        let mut world = World::new(sizes[0] + sizes[1]);
        world.key = None;
        apart(&mut world, sizes[0]);
        for at in with_data {
            drop(world.put(*at, "key", "1").unwrap());
        }
        confirm(&mut world, 0);
        confirm(&mut world, sizes[0]);
        meet(&mut world);
        for at in all(world.nodes.len()) {
            let is_second = at >= sizes[0];
            let [(board, step)] = other_rings(&mut world, at)[..] else {
                panic!("{sizes:?}: board {at} does not report one ring");
            };
            assert_eq!(step, steps[usize::from(is_second)], "{sizes:?}");
            assert_ne!(board >= sizes[0], is_second);
            assert_eq!(waiting(&mut world, at), []);
        }
    }
}

#[test]
fn report_of_another_ring_writes_nothing_and_ends_when_it_leaves_or_asks() {
    let mut world = World::new(2);
    world.key = None;
    apart(&mut world, 1);
    (0..2).for_each(|at| confirm(&mut world, at));
    run_searches(&mut world, 6);
    let stored = |world: &World| {
        let stores = world.nodes.iter().map(|it| &it.storage);
        Vec::from_iter(stores.map(|it| (it.metas.clone(), it.keyring.clone(), it.high_water)))
    };
    let before = stored(&world);
    meet(&mut world);
    for _ in 0..6 {
        run_searches(&mut world, 1);
        assert_eq!(other_rings(&mut world, 0).len(), 1);
    }
    assert_eq!(stored(&world), before);
    world.partition(&[&[0], &[1]]);
    run_searches(&mut world, 3);
    assert_eq!(other_rings(&mut world, 0), []);
    meet(&mut world);
    world.request(1, Call::AskIn).unwrap();
    run_searches(&mut world, 1);
    assert!((0..2).all(|at| other_rings(&mut world, at).is_empty()));
    accept(&mut world, 0, 1);
    assert!(world.is_converged(&[0, 1]));
}

#[test]
fn rings_of_several_boards_merge_when_one_imports_the_key_of_the_other() {
    let mut world = World::new(4);
    world.key = None;
    apart(&mut world, 2);
    for at in [0, 2] {
        confirm(&mut world, at);
        drop(world.put(at, &format!("key{at}"), "1").unwrap());
    }
    meet(&mut world);
    let key = world.board(0).keys().keyring().current.clone();
    for at in 2..4 {
        world.kill(at);
        let stored = &mut world.nodes[at].storage.keyring;
        *stored = stored.take().map(|it| it.imported(key.clone()));
        world.start(at);
        run_searches(&mut world, 2);
    }
    assert!(world.is_converged(&all(4)));
    for at in 0..4 {
        assert_eq!(world.scan_keys(at), ["key0", "key2"]);
        assert_eq!(other_rings(&mut world, at), []);
    }
}

#[test]
fn repeated_forged_hints_cause_few_links_and_no_report() {
    let mut world = crate::formed(1);
    let (opened, mac) = (world.opened, world.board(0).hint_mac());
    for _ in 0..60 {
        for number in 0..200_u8 {
            let hint = Hint {
                endpoint: ([10, 9, 9, number], 38400).into(),
                cluster: "home".parse().unwrap(),
                node: Id::of(&[number]),
                boot: None,
                mac,
                kind: HintKind::Alive,
            };
            world.with_board(0, |board, now| board.handle_hint(now, &hint));
        }
        world.run_for(SECOND);
    }
    assert!((1..=6 * 8).contains(&(world.opened - opened)));
    assert_eq!(other_rings(&mut world, 0), []);
}
