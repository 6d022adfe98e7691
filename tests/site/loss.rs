//! A source that loses files over days, and a copy that runs out of room.

use std::time::Duration;

use crate::copy::{count, pass_with, problem};
use crate::world::{World, bucket};
use roundel_base::id::Id;
use roundel_base::object::{Stored, key};
use roundel_base::site::CopyProblem;
use roundel_site::machine::copy::{CopyState, HOLD_DAYS, Outcome};

const HOUR: Duration = Duration::from_secs(3_600);
const DAY: Duration = Duration::from_secs(86_400);

fn copied(files: usize) -> World {
    let mut world = World::new(0, "photos");
    (0..files).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
    assert_eq!(world.pass(), Outcome::Whole);
    world
}

fn is_held(world: &World) -> bool {
    matches!(problem(world), Some(CopyProblem::Held(_)))
}

/// Harms `step` of the files before each pass. All must stay in the copy or among the old objects,
/// for as long as nobody accepts that.
fn assert_held(files: usize, step: usize, pause: Duration, harm: fn(&mut World, &str)) {
    let mut world = copied(files);
    let good = world.ring.store().objects(&bucket("home.copy"));
    for names in Vec::from_iter(good.keys()).chunks(step) {
        world.wait(pause);
        names.iter().for_each(|name| harm(&mut world, name));
        world.pass();
        world.kill(0);
    }
    world.rules().keep_days = 1;
    for pause in [HOUR; 40].into_iter().chain([DAY * 60]) {
        world.wait(pause);
        world.pass();
        assert!(is_held(&world));
    }
    let now = world.ring.store().objects(&bucket("home.copy"));
    let left = good
        .iter()
        .filter(|(name, it)| now.get(*name) == Some(it))
        .count();
    assert_eq!(left + count(&world, "home.copy.old"), files);
    world.rules().acceptance += 1;
    assert_eq!([world.pass(), world.pass()], [Outcome::Whole; 2]);
}

#[test]
fn held_copy_follows_each_night_and_keeps_the_originals_until_its_days_are_over() {
    let mut world = copied(8);
    world.rules().keep_days = 1;
    let good = world.ring.store().objects(&bucket("home.copy"));
    for hour in (0..HOLD_DAYS * 24).step_by(2) {
        if hour % 24 == 0 && hour < 72 {
            (0..8).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
        }
        world.wait(HOUR * 2);
        world.pass();
        assert!(is_held(&world), "hour {hour}");
        world.check_equal();
    }
    let old = world.ring.store().objects(&bucket("home.copy.old"));
    let state = world
        .ring
        .store()
        .value(&key::copy_state(&bucket("home.copy")))
        .cloned();
    assert_eq!(
        CopyState::from_value(&state.unwrap())
            .unwrap()
            .status
            .problem,
        Some(CopyProblem::Held(8))
    );
    let pinned = old
        .iter()
        .filter_map(|(key, it)| Some((key.split_once(".before/")?.1, it)));
    assert!(pinned.eq(good.iter().map(|(key, it)| (key.as_str(), it))));
    for left in [24, 0] {
        for _ in 0..20 {
            world.wait(HOUR);
            world.pass();
        }
        assert_eq!(
            (is_held(&world), count(&world, "home.copy.old")),
            (false, left)
        );
    }
}

#[test]
fn acceptance_does_not_cover_a_later_attack() {
    for has_pass in [false, true] {
        let mut world = copied(20);
        world.rules().max_bytes = 100_000;
        world.source.put("film", &[200_000]);
        (0..11).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
        world.pass();
        assert!(is_held(&world));
        world.rules().acceptance += 1;
        if has_pass {
            world.pass();
            assert!(!is_held(&world));
        }
        world.wait(DAY);
        (0..20).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
        world.pass();
        assert!(is_held(&world));
    }
}

#[test]
fn outdated_source_only_adds_and_neither_begins_nor_ends_a_hold() {
    for (edits, was_held) in [(1, false), (19, false), (19, true)] {
        let mut world = copied(20);
        world.wait(DAY);
        (0..edits).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
        world.source.remove("19.jpg");
        if was_held {
            world.pass();
        }
        let whole_at = world.keepers[0].status().whole_at;
        world.server.is_stale = true;
        world.source.put("new", &[1_000]);
        assert_eq!(world.pass(), Outcome::Failed);
        let status = world.keepers[0].status();
        assert_eq!((status.whole_at, status.lacking), (whole_at, 0));
        assert_eq!(status.problem, Some(CopyProblem::SourceOutdated));
        assert_eq!(
            ["home.copy", "home.copy.old"].map(|it| count(&world, it)),
            [21, edits * usize::from(was_held)]
        );
        world.server.is_stale = false;
        world.pass();
        assert_eq!(
            problem(&world),
            (edits > 1).then_some(CopyProblem::Held(20))
        );
    }
}

#[test]
fn gradual_overwriting_is_held() {
    let overwrite = |world: &mut World, name: &str| world.source.put(name, &[1_000]);
    assert_held(10, 4, HOUR, overwrite);
    assert_held(10, 1, DAY, overwrite);
    assert_held(10, 2, HOUR, |world, name| world.source.put(name, &[1]));
}

#[test]
fn gradual_renaming_or_removal_is_held() {
    assert_held(20, 1, DAY, |world, name| world.source.remove(name));
    assert_held(20, 2, DAY, |world, name| {
        world.source.remove(name);
        world.source.put(&format!("{name}.locked"), &[1_100]);
    });
    assert_held(20, 2, HOUR, |world, name| {
        world.source.remove(name);
        world
            .source
            .put(&Id::of(name.as_bytes()).to_string(), &[3_000]);
    });
}

#[test]
fn overwriting_the_small_files_beside_a_large_one_is_held() {
    let mut world = copied(30);
    world.source.put("film", &[400_000]);
    assert_eq!(world.pass(), Outcome::Whole);
    (0..30).for_each(|it| world.source.put(&format!("{it:02}.jpg"), &[1_000]));
    world.pass();
    assert!(is_held(&world));
}

#[test]
fn month_of_rotating_dumps_and_a_few_edits_is_not_held() {
    let mut world = copied(10);
    for night in 0..30 {
        world.wait(DAY);
        world.source.put(&format!("dump.{}", night + 7), &[20_000]);
        world.source.remove(&format!("dump.{night}"));
        world.source.put(&format!("{:02}.jpg", night % 3), &[1_000]);
        assert_eq!(world.pass(), Outcome::Whole, "night {night}");
    }
}

#[test]
fn originals_that_are_removed_one_pass_after_their_encrypted_copies_are_held() {
    let mut world = copied(20);
    (0..20).for_each(|it| world.source.put(&format!("{it:02}.jpg.locked"), &[1_100]));
    world.wait(HOUR);
    assert_eq!(world.pass(), Outcome::Whole);
    (0..20).for_each(|it| world.source.remove(&format!("{it:02}.jpg")));
    world.wait(HOUR);
    world.pass();
    assert!(is_held(&world));
}

#[test]
fn one_large_archive_may_rotate_but_not_vanish() {
    let mut world = copied(10);
    for night in 0..5 {
        world.source.put(&format!("{}.tar", night + 1), &[100_000]);
        world.source.remove(&format!("{night}.tar"));
        world.wait(DAY);
        assert_eq!(world.pass(), Outcome::Whole, "night {night}");
    }
    world.source.remove("5.tar");
    world.pass();
    assert!(is_held(&world));
}

#[test]
fn hold_of_an_older_release_stays_in_force() {
    let mut world = copied(10);
    let key = key::copy_state(&bucket("home.copy"));
    let mut state = CopyState::from_value(world.ring.store().value(&key).unwrap()).unwrap();
    state.held_cost = Some(12_000);
    world.ring.store().set(&key, Some(state.to_value()));
    world.source.remove("00.jpg");
    world.wait(DAY * 30);
    assert_eq!([world.pass(), world.pass()], [Outcome::Blocked; 2]);
}

#[test]
fn passing_failure_does_not_hide_a_hold() {
    let mut world = copied(10);
    (0..10).for_each(|number| world.source.remove(&format!("{number:02}.jpg")));
    world.pass();
    assert!(is_held(&world));
    world.ring.store().failure_rate = 1.0;
    assert_eq!(world.pass(), Outcome::Failed);
    assert!(is_held(&world));
}

/// The pack, index and snapshot of a night.
fn restic_files(night: u8) -> [String; 3] {
    ["data/ab", "index", "snapshots"].map(|folder| format!("{folder}/{}", Id::of(&[night])))
}

fn back_up(world: &mut World, night: u8, bytes: usize) {
    for (name, size) in restic_files(night).iter().zip([bytes, 100, 100]) {
        world.source.put(name, &[size]);
        world.wait(HOUR);
    }
}

#[test]
fn repacking_is_not_held_but_forgetting_every_snapshot_is() {
    let mut world = World::new(0, "photos");
    for night in 2..32 {
        world.wait(DAY);
        back_up(&mut world, night, 50_000);
        let ([pack, index, _], [.., snapshot]) = (restic_files(night - 1), restic_files(night - 2));
        [pack, index, snapshot]
            .iter()
            .for_each(|it| world.source.remove(it));
        assert_eq!(world.pass(), Outcome::Whole, "night {night}");
    }
    back_up(&mut world, 32, 50_000);
    [30, 31]
        .into_iter()
        .flat_map(restic_files)
        .for_each(|it| world.source.remove(&it));
    world.pass();
    assert!(is_held(&world));
}

#[test]
fn no_index_or_snapshot_is_ever_without_its_pack() {
    let mut world = World::new(0, "photos");
    world.rules().max_bytes = 100_000;
    let check = |world: &mut World| {
        let copy = world.ring.store().objects(&bucket("home.copy"));
        for night in 0..5 {
            let is_absent = restic_files(night).map(|it| !copy.contains_key(&it));
            assert!(is_absent.is_sorted(), "night {night}");
        }
    };
    (0..4).for_each(|night| back_up(&mut world, night, 1_000));
    assert_eq!(pass_with(&mut world, check), Outcome::Whole);
    restic_files(0)
        .iter()
        .for_each(|it| world.source.remove(it));
    assert_eq!(pass_with(&mut world, check), Outcome::Whole);
    back_up(&mut world, 4, 200_000);
    assert_eq!(pass_with(&mut world, check), Outcome::Blocked);
}

#[test]
fn full_copy_recovers_once_the_source_has_removed_files() {
    for full in [CopyProblem::LimitReached, CopyProblem::DiskFull] {
        let mut world = copied(10);
        world.rules().keep_days = 1;
        match full {
            CopyProblem::DiskFull => world.ring.store().disk_bytes = Some(11_000),
            _ => world.rules().max_bytes = 12_000,
        }
        world.source.put("new", &[1_000]);
        ["00.jpg", "01.jpg"]
            .iter()
            .for_each(|it| world.source.remove(it));
        assert_eq!(
            (world.pass(), problem(&world)),
            (Outcome::Blocked, Some(full))
        );
        assert!((0..32).any(|_| {
            world.wait(HOUR);
            world.pass() == Outcome::Whole
        }));
        world.check_equal();
    }
}

#[test]
fn file_above_the_limit_is_named_and_later_ones_are_copied() {
    let mut world = World::new(0, "photos");
    world.rules().max_bytes = 10_000;
    world.source.put("film", &[20_000]);
    world.wait(HOUR);
    world.source.put("note", &[10]);
    assert_eq!(
        [world.pass(), world.pass()],
        [Outcome::More, Outcome::Blocked]
    );
    assert_eq!(problem(&world), Some(CopyProblem::too_large("film")));
    let status = world.keepers[0].status();
    assert_eq!(
        (status.objects, status.lacking, status.whole_at),
        (1, 1, None)
    );
}
