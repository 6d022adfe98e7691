//! A cloned SD card becomes a new board, and neither card loses anything.

use std::time::Duration;

use roundel_base::call::{Call, Event};
use roundel_proto::object::ObjectError;

use crate::driver::{Node, World};
use crate::joining::run_searches;
use crate::merged::count;
use crate::{SECOND, all, file};

/// A ring of `count` with a key, a strong key and a file. Board 0 is switched off, and board
/// `count` has a copy of its card.
fn cloned(count: usize) -> World {
    let mut world = World::new(count + 1);
    world.key = None;
    world
        .nodes
        .iter_mut()
        .for_each(|it| it.reaches_router = Some(true));
    (0..count).for_each(|index| world.start(index));
    world.converge(&all(count), SECOND * 5);
    world.request(0, Call::Confirm { seen: None }).unwrap();
    store(&mut world, 0, "old");
    world.run_for(SECOND * 20);
    world.kill(0);
    world.clone_card(0, count);
    world
}

fn store(world: &mut World, at: usize, name: &str) {
    drop(world.put(at, name, "1").unwrap());
    drop(world.put(at, &format!("strong/{name}"), "1").unwrap());
    file::put(world, at, name, (name.len() as u64, 100)).unwrap();
}

/// Asserts that all boards are one ring in which each has what was stored under `names`.
fn assert_has_all(world: &mut World, names: &[&str], case: &str) {
    let boards = all(world.nodes.len());
    assert!(world.is_converged(&boards), "{case}");
    for (at, name) in boards
        .iter()
        .flat_map(|at| names.iter().map(move |it| (*at, it)))
    {
        let case = format!("{case}: {name} at {at}");
        assert_eq!(world.get(at, name).as_deref(), Ok("\"1\""), "{case}");
        assert!(world.get(at, &format!("strong/{name}")).is_ok(), "{case}");
        assert_eq!(file::get(world, at, name), Ok(name.len() as u64), "{case}");
    }
}

fn assert_no_loss(world: &mut World, case: &str) {
    for at in 0..world.nodes.len() {
        assert!(!crate::reports_lost_records(world, at), "{case}");
    }
}

fn yielded(world: &World) -> Vec<usize> {
    let events = world.events.iter();
    let yields = events.filter(|it| matches!(it.1, Event::ClonedCard { yields: true, .. }));
    yields.map(|it| it.0).collect()
}

#[test]
fn clone_joins_as_a_new_board_whichever_starts_first_and_has_newer_files() {
    for (count, is_clone_first) in (1..=3).flat_map(|it| [(it, false), (it, true)]) {
        let case = format!("ring of {count}, clone first: {is_clone_first}");
        let mut world = cloned(count);
        let (first, second) = if is_clone_first {
            (count, 0)
        } else {
            (0, count)
        };
        world.start(first);
        run_searches(&mut world, 1);
        store(&mut world, first, "newer");
        world.start(second);
        run_searches(&mut world, 2);
        assert_eq!(yielded(&world), [count], "{case}");
        assert_has_all(&mut world, &["old", "newer"], &case);
        for at in 0..=count {
            let troubles = world.overview(at).health.problems;
            assert!(
                troubles.is_empty() || (count, first) == (1, 1),
                "{case}: {troubles:?}"
            );
        }
    }
}

#[test]
fn two_copies_that_both_ran_alone_keep_the_writes_of_both() {
    let mut world = cloned(1);
    for (index, name) in [(1, "on the clone"), (0, "on the original")] {
        world.start(index);
        world.run_for(SECOND * 5);
        store(&mut world, index, name);
        world.kill(index);
    }
    world.start_all();
    run_searches(&mut world, 2);
    assert_eq!(yielded(&world), [1]);
    assert_has_all(&mut world, &["old", "on the clone", "on the original"], "");
}

#[test]
fn counts_of_two_copies_that_ran_apart_add_up() {
    let mut world = cloned(1);
    world.start(0);
    world.run_for(SECOND * 5);
    count(&mut world, 0, "visits", 1).unwrap();
    world.kill(0);
    world.clone_card(0, 1);
    for (index, by) in [(1, 10), (0, 100)] {
        world.start(index);
        world.run_for(SECOND * 5);
        count(&mut world, index, "visits", by).unwrap();
        world.kill(index);
    }
    world.start_all();
    run_searches(&mut world, 2);
    for at in 0..2 {
        assert_eq!(world.get(at, "visits").as_deref(), Ok("111"));
    }
}

#[test]
fn old_copy_in_place_of_either_board_of_two_rolls_back_no_strong_key() {
    for (replaced, alone_s) in (0..2).flat_map(|it| [0, 3, 15].map(|s| (it, s))) {
        let mut world = cloned(2);
        world.start(0);
        run_searches(&mut world, 1);
        world.kill(replaced);
        world.clone_card(replaced, 2);
        world.start(replaced);
        run_searches(&mut world, 1);
        drop(world.put(0, "strong/old", "2").unwrap());
        world.run_for(SECOND * 20);
        world.kill(replaced);
        world.partition(&[&[0, 1], &[2]]);
        world.start(2);
        world.run_for(SECOND * alone_s);
        world.heal();
        run_searches(&mut world, 2);
        for at in [1 - replaced, 2] {
            let value = world.get(at, "strong/old");
            assert_eq!(value.as_deref(), Ok("\"2\""), "{replaced}, {alone_s}");
        }
    }
}

#[test]
fn exactly_one_yields_if_both_start_at_almost_the_same_time() {
    for delay_us in (0..12_000).step_by(700) {
        let mut world = cloned(2);
        world.start(2);
        world.run_for(Duration::from_micros(delay_us));
        world.start(0);
        run_searches(&mut world, 2);
        assert_eq!(yielded(&world).len(), 1, "{delay_us}");
        assert_has_all(&mut world, &["old"], &delay_us.to_string());
    }
}

#[test]
fn old_clone_brings_back_no_removed_file_and_gets_the_current_key() {
    let mut world = cloned(2);
    world.tombstone_age = SECOND * 10;
    world.start(0);
    run_searches(&mut world, 1);
    file::delete(&mut world, 0, "old");
    assert!(world.remove(0, "old").unwrap());
    world.request(0, Call::Rotate { without: None }).unwrap();
    run_searches(&mut world, 1);
    world.collect_tombstones();
    world.start(2);
    run_searches(&mut world, 2);
    assert!(world.is_converged(&all(3)));
    assert_eq!(file::get(&mut world, 2, "old"), Err(ObjectError::NoSuchKey));
    assert!(world.get(2, "old").is_err());
}

#[test]
fn power_cut_at_any_time_of_the_takeover_loses_nothing() {
    for delay_ms in (0..30).chain([100, 300, 1_000, 5_000]) {
        let mut world = cloned(1);
        world.start(1);
        world.run_for(SECOND * 5);
        store(&mut world, 1, "newer");
        world.start(0);
        world.run_for(Duration::from_millis(delay_ms));
        world.kill(1);
        world.start(1);
        run_searches(&mut world, 2);
        assert_has_all(&mut world, &["old", "newer"], &delay_ms.to_string());
    }
}

#[test]
fn card_that_is_moved_to_another_board_keeps_its_identity() {
    let mut world = cloned(2);
    world.start(2);
    run_searches(&mut world, 1);
    assert!(yielded(&world).is_empty() && world.is_converged(&[1, 2]));
    assert_eq!(world.overview(1).members.len(), 2);
}

#[test]
fn store_that_the_ring_knows_keeps_the_identity_if_both_cards_were_moved() {
    for (first, second) in [(2, 3), (3, 2)] {
        let mut world = cloned(2);
        world.nodes.push(Node::new(3));
        world.clone_card(0, 3);
        world.start(first);
        run_searches(&mut world, 1);
        store(&mut world, first, "newer");
        world.start(second);
        run_searches(&mut world, 2);
        assert_eq!(yielded(&world), [second]);
        assert!(world.is_converged(&[1, 2, 3]));
    }
}

#[test]
fn clones_of_both_boards_that_ran_as_a_ring_of_their_own_keep_their_writes() {
    let mut world = cloned(2);
    world.nodes.push(Node::new(3));
    world.clone_card(1, 3);
    world.partition(&[&[0, 1], &[2, 3]]);
    [0, 2, 3].into_iter().for_each(|index| world.start(index));
    run_searches(&mut world, 1);
    for (at, key) in [(0, "originals"), (2, "clones")] {
        drop(world.put(at, key, "1").unwrap());
        file::put(&mut world, at, key, (at as u64, 100)).unwrap();
    }
    run_searches(&mut world, 1);
    world.heal();
    run_searches(&mut world, 4);
    assert!(world.is_converged(&all(4)));
    for (at, key) in [(0, "originals"), (2, "clones")] {
        assert!(world.get(1, key).is_ok(), "{key}");
        assert_eq!(file::get(&mut world, 3, key), Ok(at as u64));
    }
}

#[test]
fn clone_from_before_the_ring_was_formed_reports_no_loss() {
    for (original, apart_ms) in (0..2).flat_map(|it| [0, 50, 5_000].map(|ms| (it, ms))) {
        let mut world = World::new(3);
        world.key = None;
        for index in 0..2 {
            world.start(index);
            world.run_for(SECOND * 5);
            drop(world.put(index, &format!("key{index}"), "1").unwrap());
            world.kill(index);
        }
        world.clone_card(original, 2);
        (0..2).for_each(|index| world.start(index));
        run_searches(&mut world, 2);
        // The clone meets the other board first.
        world.partition(&[&[original], &[1 - original, 2]]);
        world.start(2);
        world.run_for(Duration::from_millis(apart_ms));
        world.heal();
        run_searches(&mut world, 3);
        assert!(world.is_converged(&all(3)));
        assert_no_loss(&mut world, &format!("{original}, {apart_ms}"));
    }
}

#[test]
fn original_that_ran_without_its_cable_while_the_clone_served_reports_no_loss() {
    // The original meets its ring before the clone, or both at once.
    for apart_s in [0, 1, 10, 60] {
        let mut world = cloned(2);
        world.partition(&[&[0], &[1, 2]]);
        [0, 2].into_iter().for_each(|index| world.start(index));
        run_searches(&mut world, 1);
        let files = [(0, "original"), (2, "clone")];
        for (at, name) in files {
            file::put(&mut world, at, name, (at as u64, 100)).unwrap();
        }
        world.partition(&[&[0, 1], &[2]]);
        world.run_for(SECOND * apart_s);
        world.heal();
        run_searches(&mut world, 3);
        assert_has_all(&mut world, &["old"], &apart_s.to_string());
        for (at, name) in files {
            assert_eq!(file::get(&mut world, 1, name), Ok(at as u64));
        }
        assert_no_loss(&mut world, &apart_s.to_string());
    }
}

#[test]
fn clone_whose_own_store_was_damaged_still_reports_the_loss() {
    let mut world = cloned(1);
    world.start(1);
    run_searches(&mut world, 1);
    let earlier = world.nodes[1].storage.clone();
    drop(world.put(1, "lost", "1").unwrap());
    world.kill(1);
    world.damage(1, earlier);
    world.start(1);
    world.start(0);
    run_searches(&mut world, 3);
    assert_eq!(yielded(&world), [1]);
    assert!(crate::reports_lost_records(&mut world, 1));
}
