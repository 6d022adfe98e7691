//! Scenarios of the program that a ring's owner defines: every board has it, what was removed does
//! not come back, and boards that are let in bring none along.

use crate::driver::World;
use crate::{SECOND, admit_outsider, all, formed, pair_and_outsider, troubles};
use roundel_base::call::{Call, CallError, Reply, Trouble};
use roundel_base::member::RingMode;
use roundel_base::program::{Author, By, Definition, Kind, Shelf, Slot};
use roundel_wire::peer::Message;

fn change(world: &World, name: &str, text: Option<&str>) -> (Slot, Option<Definition>) {
    let author = Author {
        by: By::Key,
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
        shelf: Shelf::Named,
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
    world.ask(at, Call::Define(vec![change]))
}

/// Names and texts that a board knows of.
fn known(world: &World, at: usize) -> Vec<(String, String)> {
    let program = &world.nodes[at].program;
    let definitions = program.definitions();
    definitions
        .map(|(slot, definition, _)| (slot.name.clone(), definition.text.clone()))
        .collect()
}

fn all_know(world: &World, boards: &[usize], what: &[(&str, &str)]) -> bool {
    let what: Vec<(String, String)> = what
        .iter()
        .map(|(name, text)| ((*name).to_owned(), (*text).to_owned()))
        .collect();
    boards.iter().all(|at| known(world, *at) == what)
}

#[test]
fn a_definition_reaches_every_board_and_outlives_a_power_cut_of_all() {
    let mut world = formed(5);
    define(&mut world, 2, "wake", Some("1")).unwrap();
    world.run_for(SECOND / 10);
    assert!(all_know(&world, &all(5), &[("wake", "1")]));
    define(&mut world, 4, "wake", Some("2")).unwrap();
    (0..5).for_each(|at| world.kill(at));
    world.start_all();
    world.converge(&all(5), SECOND * 10);
    world.run_for(SECOND * 15);
    assert!(all_know(&world, &all(5), &[("wake", "2")]));
}

#[test]
fn a_removed_definition_does_not_come_back_with_a_board_that_was_away() {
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
    assert!(all_know(&world, &all(4), &[("sleep", "1")]));
}

#[test]
fn programs_of_rings_that_meet_become_one() {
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
    assert!(all_know(&world, &all(4), &[("sleep", "2"), ("wake", "1")]));
}

#[test]
fn a_board_that_is_let_in_brings_no_program_along() {
    let mut world = pair_and_outsider();
    for (at, name) in [(0, "ours"), (2, "planted")] {
        define(&mut world, at, name, Some("1")).unwrap();
    }
    admit_outsider(&mut world);
    world.run_for(SECOND * 15);
    assert!(all_know(&world, &all(3), &[("ours", "1")]));
    world.kill(2);
    world.start(2);
    world.run_for(SECOND * 15);
    assert!(all_know(&world, &all(3), &[("ours", "1")]));
}

#[test]
fn nothing_is_sent_or_written_where_nothing_is_defined() {
    let mut world = formed(3);
    world.run_for(SECOND * 60);
    assert!(!world.sent.contains_key(&Message::PROGRAM));
    let metas = world.nodes.iter().flat_map(|node| node.medium.metas.keys());
    assert!(!metas.into_iter().any(|name| *name == "program"));
}

#[test]
fn a_definition_that_is_not_on_the_medium_is_refused_and_told_to_nobody() {
    let mut world = formed(3);
    world.nodes[1].full = true;
    let refused = define(&mut world, 1, "wake", Some("1"));
    assert!(
        refused.as_ref().is_err_and(CallError::is_unavailable),
        "{refused:?}"
    );
    world.run_for(SECOND * 15);
    assert!(all_know(&world, &all(3), &[]));
    world.nodes[1].full = false;
    define(&mut world, 1, "wake", Some("2")).unwrap();
    world.run_for(SECOND);
    assert!(all_know(&world, &all(3), &[("wake", "2")]));
}

#[test]
fn an_older_board_in_the_ring_keeps_owners_from_defining_until_it_is_gone() {
    let mut world = formed(3);
    world.older.insert(2);
    let refused = define(&mut world, 0, "wake", Some("1"));
    let text = refused.unwrap_err().to_string();
    assert!(
        text.contains("board2") && text.contains("update it"),
        "{text}"
    );
    assert_eq!(world.nodes[0].program.older, [world.nodes[2].id]);
    world.older.clear();
    define(&mut world, 0, "wake", Some("1")).unwrap();
    world.run_for(SECOND);
    assert!(all_know(&world, &all(3), &[("wake", "1")]));
    assert!(world.nodes[0].program.older.is_empty());
}

#[test]
fn a_board_that_goes_back_to_an_older_release_is_named_while_there_is_a_program() {
    let mut world = formed(3);
    assert_eq!(troubles(&mut world, 0), []);
    define(&mut world, 0, "wake", Some("1")).unwrap();
    world.run_for(SECOND);
    assert_eq!(troubles(&mut world, 0), []);
    world.older.insert(2);
    world.kill(2);
    world.start(2);
    world.run_for(10 * SECOND);
    let told = troubles(&mut world, 0);
    let [Trouble::ProgramPassedOver(names)] = &told[..] else {
        panic!("{told:?}")
    };
    assert!(
        names.len() == 1 && names[0].starts_with("board2"),
        "{names:?}"
    );
}

#[test]
fn a_ring_in_mode_partial_takes_no_program() {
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
fn a_damaged_program_on_the_card_keeps_no_board_from_starting() {
    let mut world = formed(2);
    define(&mut world, 0, "wake", Some("1")).unwrap();
    world.run_for(SECOND);
    world.kill(1);
    let metas = &mut world.nodes[1].medium.metas;
    metas.insert("program", vec![1, 0xff, 0xff].into());
    world.start(1);
    world.converge(&all(2), SECOND * 10);
    world.run_for(SECOND * 2);
    assert!(all_know(&world, &all(2), &[("wake", "1")]));
}
