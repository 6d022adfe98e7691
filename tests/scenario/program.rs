//! The program that a ring's owner defines: every board has it, removed definitions do not return,
//! and an admitted board does not bring its own.

use crate::driver::World;
use crate::{SECOND, admit_outsider, all, formed, pair_and_outsider};
use roundel_base::call::{Call, CallError, Reply};
use roundel_base::member::RingMode;
use roundel_base::program::{Author, Authority, Definition, Kind, Namespace, Slot};
use roundel_wire::peer::Message;

fn change(world: &World, name: &str, text: Option<&str>) -> (Slot, Option<Definition>) {
    let author = Author {
        by: Authority::Key,
        key: [0; 8],
        board: world.nodes[0].id,
    };
    let definition = text.map(|text| Definition {
        kind: Kind::Method,
        author,
        text: text.to_owned(),
        duty: None,
    });
    let slot = Slot {
        shelf: Namespace::Named,
        name: name.to_owned(),
    };
    (slot, definition)
}

fn define(
    world: &mut World,
    at: usize,
    name: &str,
    text: Option<&str>,
) -> Result<Reply, CallError> {
    let change = change(world, name, text);
    world.request(at, Call::Define(vec![change]))
}

/// The names and texts of a board's definitions.
fn definitions_at(world: &World, at: usize) -> Vec<(String, String)> {
    let program = &world.nodes[at].program;
    let definitions = program.definitions();
    definitions
        .map(|(slot, definition, _)| (slot.name.clone(), definition.text.clone()))
        .collect()
}

fn all_have(world: &World, boards: &[usize], expected: &[(&str, &str)]) -> bool {
    let expected: Vec<(String, String)> = expected
        .iter()
        .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
        .collect();
    boards
        .iter()
        .all(|at| definitions_at(world, *at) == expected)
}

#[test]
fn definition_reaches_every_board_and_survives_a_full_power_cut() {
    let mut world = formed(5);
    define(&mut world, 2, "wake", Some("1")).unwrap();
    world.run_for(SECOND / 10);
    assert!(all_have(&world, &all(5), &[("wake", "1")]));
    define(&mut world, 4, "wake", Some("2")).unwrap();
    (0..5).for_each(|at| world.kill(at));
    world.start_all();
    world.converge(&all(5), SECOND * 10);
    world.run_for(SECOND * 15);
    assert!(all_have(&world, &all(5), &[("wake", "2")]));
}

#[test]
fn offline_board_does_not_resurrect_a_removed_definition() {
    let mut world = formed(4);
    define(&mut world, 0, "wake", Some("1")).unwrap();
    define(&mut world, 0, "sleep", Some("1")).unwrap();
    world.run_for(SECOND);
    world.kill(3);
    world.run_for(SECOND * 5);
    define(&mut world, 1, "wake", None).unwrap();
    world.start(3);
    world.converge(&all(4), SECOND * 10);
    world.run_for(SECOND);
    assert!(all_have(&world, &all(4), &[("sleep", "1")]));
}

#[test]
fn programs_merge_when_rings_merge() {
    let mut world = World::new(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.start_all();
    world.run_for(SECOND * 4);
    define(&mut world, 0, "wake", Some("1")).unwrap();
    define(&mut world, 2, "sleep", Some("2")).unwrap();
    world.heal();
    world.announce(0);
    world.announce(2);
    world.converge(&all(4), SECOND * 30);
    world.run_for(SECOND * 2);
    assert!(all_have(&world, &all(4), &[("sleep", "2"), ("wake", "1")]));
}

#[test]
fn program_of_an_admitted_board_is_discarded() {
    let mut world = pair_and_outsider();
    for (at, name) in [(0, "ours"), (2, "planted")] {
        define(&mut world, at, name, Some("1")).unwrap();
    }
    admit_outsider(&mut world);
    world.run_for(SECOND * 15);
    assert!(all_have(&world, &all(3), &[("ours", "1")]));
    world.kill(2);
    world.start(2);
    world.run_for(SECOND * 15);
    assert!(all_have(&world, &all(3), &[("ours", "1")]));
}

#[test]
fn empty_program_is_neither_sent_nor_stored() {
    let mut world = formed(3);
    world.run_for(SECOND * 60);
    assert!(!world.sent.contains_key(&Message::PROGRAM));
    let metas = world
        .nodes
        .iter()
        .flat_map(|node| node.storage.metas.keys());
    assert!(!metas.into_iter().any(|name| *name == "program"));
}

#[test]
fn definition_that_cannot_be_stored_is_refused_and_not_replicated() {
    let mut world = formed(3);
    world.nodes[1].full = true;
    let refused = define(&mut world, 1, "wake", Some("1"));
    assert!(
        refused.as_ref().is_err_and(CallError::is_unavailable),
        "{refused:?}"
    );
    world.run_for(SECOND * 15);
    assert!(all_have(&world, &all(3), &[]));
    world.nodes[1].full = false;
    define(&mut world, 1, "wake", Some("2")).unwrap();
    world.run_for(SECOND);
    assert!(all_have(&world, &all(3), &[("wake", "2")]));
}

#[test]
fn partial_ring_refuses_definitions() {
    let mut world = World::new(2);
    world.ring_mode = RingMode::Partial;
    world.start_all();
    world.run_for(SECOND * 10);
    let text = define(&mut world, 0, "wake", Some("1"))
        .unwrap_err()
        .to_string();
    assert!(text.contains("mode partial"), "{text}");
}

#[test]
fn board_starts_despite_a_damaged_stored_program() {
    let mut world = formed(2);
    define(&mut world, 0, "wake", Some("1")).unwrap();
    world.run_for(SECOND);
    world.kill(1);
    let metas = &mut world.nodes[1].storage.metas;
    metas.insert("program", vec![1, 0xff, 0xff].into());
    world.start(1);
    world.converge(&all(2), SECOND * 10);
    world.run_for(SECOND * 2);
    assert!(all_have(&world, &all(2), &[("wake", "1")]));
}

#[test]
fn stuck_ring_frees_its_names_once_all_are_online_and_an_old_store_revives_nothing() {
    let mut world = World::new(3);
    (0..3).for_each(|board| world.start(board));
    world.converge(&all(3), SECOND * 10);
    define(&mut world, 0, "kept", Some("1")).unwrap();
    define(&mut world, 0, "0", Some("revoked")).unwrap();
    world.run_for(SECOND);
    let image = world.nodes[2].storage.clone();
    world.kill(1);
    for (first, text) in (0..11).flat_map(|it| [(it * 93, Some("1")), (it * 93, None)]) {
        let changes = (first..first + 93).map(|it| change(&world, &format!("{it}"), text));
        let call = Call::Define(changes.collect());
        world.request(0, call).unwrap();
    }
    define(&mut world, 0, "new", Some("1")).expect_err("an offline board needs the tombstones");
    world.start(1);
    world.run_for(SECOND * 30);
    assert!(world.nodes.iter().all(|it| it.program.entries.len() < 200));
    define(&mut world, 0, "new", Some("1")).unwrap();

    (0..3).for_each(|board| world.kill(board));
    world.nodes[2].storage = image;
    (0..3).for_each(|board| world.start(board));
    world.run_for(SECOND * 60);
    assert!(all_have(&world, &all(3), &[("kept", "1"), ("new", "1")]));
}
