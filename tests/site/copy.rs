//! Cases of a copy that random worlds rarely reach, or that no invariant of a single write covers.

use std::time::Duration;

use crate::line::Lie;
use crate::world::{STEPS_MAX, World, bucket};
use roundel_base::id::Id;
use roundel_base::object::{BLOCK_BYTES, KEY_BYTES_MAX, Object, Stored, key};
use roundel_base::site::CopyProblem;
use roundel_site::machine::copy::{CopyState, Outcome};

const HOUR: Duration = Duration::from_secs(3_600);

pub fn problem(world: &World) -> Option<CopyProblem> {
    world.keepers[0].status().problem
}

pub fn count(world: &World, name: &str) -> usize {
    world.ring.store().objects(&bucket(name)).len()
}

/// Runs a pass, and calls `each` after every step.
pub fn pass_with(world: &mut World, mut each: impl FnMut(&mut World)) -> Outcome {
    world.start(0);
    for _ in 0..STEPS_MAX {
        if !world.step() {
            return world.keepers[0].last.unwrap().0;
        }
        each(world);
    }
    panic!("a pass does not end");
}

#[test]
fn hold_lasts_although_new_objects_double_the_copy() {
    let mut world = World::new(0, "photos");
    for name in ["a", "b", "c"] {
        world.source.put(name, &[1_000]);
    }
    assert_eq!(world.pass(), Outcome::Whole);
    for name in ["a", "b", "c"] {
        world.source.remove(name);
        world.source.put(&format!("{name}.encrypted"), &[1_100]);
    }
    for _ in 0..3 {
        assert_eq!(world.pass(), Outcome::Blocked);
        assert_eq!(problem(&world), Some(CopyProblem::Held(3)));
        assert_eq!(count(&world, "home.copy"), 6);
        world.kill(0);
    }
    world.rules().acceptance += 1;
    assert_eq!(world.pass(), Outcome::Whole);
    assert_eq!(count(&world, "home.copy.old"), 3);
}

#[test]
fn mass_replacement_is_held_but_a_single_file_is_not() {
    let mut world = World::new(0, "photos");
    for _ in 0..2 {
        world.source.put("dump", &[9_000]);
        assert_eq!(world.pass(), Outcome::Whole);
    }
    world.source.put("other", &[9_000]);
    assert_eq!(world.pass(), Outcome::Whole);
    world.source.put("dump", &[9_000]);
    world.source.put("other", &[9_000]);
    assert_eq!(world.pass(), Outcome::Blocked);
    assert_eq!(problem(&world), Some(CopyProblem::Held(2)));
    assert_eq!(count(&world, "home.copy.old"), 3);
    world.check_equal();
}

#[test]
fn object_with_a_lost_block_is_named_and_not_fetched_again() {
    let mut world = World::new(0, "photos");
    world.source.put("a", &[5 * BLOCK_BYTES]);
    world.source.put("b", &[10]);
    let record = world
        .source
        .board
        .store()
        .value(&world.source.key("a"))
        .cloned();
    let extent = Object::from_value(&record.unwrap())
        .unwrap()
        .content
        .extents()[0];
    world.source.board.store().set(&key::block(extent, 4), None);
    for _ in 0..8 {
        assert_ne!(world.pass(), Outcome::Whole);
    }
    assert_eq!(problem(&world), Some(CopyProblem::Object("a".into())));
    assert_eq!(count(&world, "home.copy"), 1);
}

#[test]
fn object_that_grows_during_the_pass_does_not_exceed_the_limit() {
    let mut world = World::new(0, "photos");
    world.rules().max_bytes = 1_000;
    world.source.put("a", &[100]);
    let outcome = pass_with(&mut world, |world| {
        if world.keepers[0].status().lacking == 1 && world.source.history["a"].len() == 1 {
            world.source.put("a", &[3_000]);
        }
    });
    assert_eq!((outcome, count(&world, "home.copy")), (Outcome::Failed, 0));
    assert_eq!(world.pass(), Outcome::Blocked);
    assert_eq!(problem(&world), Some(CopyProblem::too_large("a")));
}

#[test]
fn busy_key_beyond_the_first_range_is_copied() {
    let mut world = World::new(0, "keys:lamp/");
    for number in 0..1_100 {
        world.source.put(&format!("lamp/{number}"), &[1]);
    }
    assert_eq!(world.pass(), Outcome::Whole);
    // The key changes after each list has begun, and before the next one is requested.
    let mut last = world.now();
    let outcome = pass_with(&mut world, |world| {
        if world.now().since(last) >= world.latency / 2 {
            last = world.now();
            // Every fourth value of the source has the same type.
            (0..4).for_each(|_| world.source.put("lamp/busy", &[1]));
        }
    });
    assert_eq!(outcome, Outcome::Whole);
    assert_eq!(count(&world, "home.copy"), 1_101);
}

#[test]
fn more_objects_than_a_pass_takes_arrive_oldest_first() {
    let mut world = World::new(0, "photos");
    world.source.put("z", &[1]);
    world.wait(HOUR);
    for number in 0..4_096 {
        world.source.put(&format!("{number:04}"), &[1]);
    }
    world.wait(HOUR);
    assert_eq!(world.pass(), Outcome::More);
    let copied = world.ring.store().objects(&bucket("home.copy"));
    assert!(copied.contains_key("z") && !copied.contains_key("4095"));
    assert_eq!(world.pass(), Outcome::Whole);
    world.check_equal();
}

#[test]
fn key_that_equals_a_shortened_one_does_not_replace_its_old_object() {
    let mut world = World::new(0, "photos");
    let long = "a".repeat(KEY_BYTES_MAX);
    let hash = format!("~{}", Id::of(long.as_bytes()));
    let folder = "2026-01-01.4.0123456789abcdef/";
    let twin = format!("{}{hash}", &long[folder.len() + hash.len()..]);
    for name in [&long, &twin] {
        world.source.put(name, &[10]);
    }
    assert_eq!(world.pass(), Outcome::Whole);
    for name in [&long, &twin] {
        world.source.remove(name);
    }
    world.rules().acceptance += 1;
    assert_eq!(world.pass(), Outcome::Whole);
    assert_eq!(count(&world, "home.copy.old"), 2);
}

#[test]
fn time_of_the_last_complete_copy_recovers_from_a_clock_that_was_ahead() {
    let mut world = World::new(0, "photos");
    for offset_ms in [400 * 86_400_000, 0] {
        world.clock.get().offset_ms = offset_ms;
        assert_eq!(world.pass(), Outcome::Whole);
    }
    let record = world
        .ring
        .store()
        .value(&key::copy_state(&bucket("home.copy")))
        .cloned();
    let stored = CopyState::from_value(&record.unwrap()).unwrap();
    assert_eq!(stored.status.whole_at, world.keepers[0].status().whole_at);
}

#[test]
fn endless_list_ends_the_pass_and_removes_nothing() {
    let mut world = World::new(0, "keys:lamp/");
    world.source.put("lamp/a", &[1]);
    assert_eq!(world.pass(), Outcome::Whole);
    world.rules().acceptance += 1;
    world.server.lie = Some(Lie::EndlessList);
    assert_eq!(world.pass(), Outcome::Blocked);
    assert_eq!(problem(&world), Some(CopyProblem::TooMany));
    world.check_equal();
}

#[test]
fn multipart_object_arrives_although_every_link_is_cut() {
    let mut world = World::new(0, "photos");
    world.source.put("a", &[(5 << 20) + 70_001, 3 << 20]);
    let mut cuts = 0;
    let is_whole = (0..20).any(|_| {
        let end = world.now() + Duration::from_millis(1_700);
        let outcome = pass_with(&mut world, |world| {
            if world.now() >= end && world.line.is_some() {
                cuts += 1;
                world.cut();
            }
        });
        world.wait(HOUR);
        outcome == Outcome::Whole
    });
    assert!(is_whole && cuts >= 4, "{cuts} cuts");
    world.check_equal();
}

#[test]
fn one_pass_takes_all_keys_however_many_have_changed() {
    let mut world = World::new(0, "keys:");
    for _ in 0..2 {
        (0..4_200).for_each(|number| world.source.put(&format!("s/{number}"), &[4]));
        assert_eq!(world.pass(), Outcome::Whole);
    }
}
