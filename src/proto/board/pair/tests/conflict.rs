//! A file that is written on both boards while they are apart.

use super::scenario::{forget, with_file};
use super::*;

/// A save with this content, or a removal.
type Write = Option<u64>;

fn write(home: &mut Home, at: usize, write: Write) {
    match write {
        Some(id) => home.put(at, "old", id).unwrap(),
        None => home.remove(at, "old").unwrap(),
    }
}

/// How board 0 continues after the blackout.
#[derive(Clone, Copy, Debug, PartialEq)]
enum Start {
    CarriesOn,
    Waits,
    RemovesPeer,
}

const STARTS: [Start; 3] = [Start::CarriesOn, Start::Waits, Start::RemovesPeer];

/// Has board 1 write alone, and after a blackout board 0.
fn diverged(seed: u64, start: Start, is_guessed: bool, [first, second]: [Write; 2]) -> Home {
    println!("{seed} {start:?}, guessed {is_guessed}, {first:?} {second:?}");
    let mut home = with_file(seed);
    home.put(1, "other", 9).unwrap();
    home.wait(10);
    home.world.kill(0);
    home.wait(600);
    write(&mut home, 1, first);
    home.put(1, "other", 10).unwrap();
    home.world.kill(1);
    home.wait(60);
    home.start_behind(0, SECOND * if is_guessed { 650 } else { 0 });
    home.wait(8);
    match start {
        Start::CarriesOn => assert!(home.carry_on(0)),
        Start::Waits => {}
        Start::RemovesPeer => forget(&mut home, 0, 1),
    }
    write(&mut home, 0, second);
    home
}

/// Asserts that both boards have exactly these versions of the file, and report a second one.
fn assert_keeps(home: &mut Home, ids: &[u64]) {
    home.reunite();
    home.wait(5);
    for at in [0, 1] {
        assert_eq!(home.versions(at, "old"), ids);
        assert_eq!(home.versions(at, "other"), [10]);
        let names = home.list(at).unwrap().into_iter();
        let copies = names.filter(|it| it.starts_with("old.conflict-"));
        let expected = copies.map(|example| Remark::FilesKeptTwice {
            bucket: "album".into(),
            example,
            count: 1,
        });
        assert_eq!(home.remarks(at), Vec::from_iter(expected));
    }
}

#[test]
fn both_saves_are_kept_and_reported_whatever_the_clocks_show() {
    for (seed, start) in (0..4).flat_map(|seed| STARTS.map(|it| (seed, it))) {
        for is_guessed in [true, false] {
            let mut home = diverged(seed, start, is_guessed, [Some(2), Some(3)]);
            assert_keeps(&mut home, &[2, 3]);
            assert_eq!(home.get(0, "old"), Ok(if is_guessed { 2 } else { 3 }));
            assert!(!home.reports_returns());
        }
    }
}

#[test]
fn equal_saves_leave_one_file() {
    for start in STARTS {
        assert_keeps(&mut diverged(0, start, true, [Some(2), Some(2)]), &[2]);
    }
}

#[test]
fn save_beats_a_removal_in_either_order_and_is_reported_once() {
    for (seed, start) in (0..4).flat_map(|seed| STARTS.map(|it| (seed, it))) {
        for writes in [[Some(2), None], [None, Some(2)]] {
            let mut home = diverged(seed, start, true, writes);
            assert_keeps(&mut home, &[2]);
            assert_eq!(home.returns(), [1]);
        }
    }
}

#[test]
fn copy_outlasts_the_freeing_of_blocks_and_the_removal_of_the_other_version() {
    for seed in 0..2 {
        let mut home = diverged(seed, Start::CarriesOn, true, [Some(2), Some(3)]);
        home.reunite();
        home.remove(0, "old").unwrap();
        let _ = home.run(0, async |it| it.tidy(&bucket(), true).await);
        home.wait(3_000);
        home.stop(0);
        assert_eq!(home.versions(1, "old"), [3]);
    }
}

#[test]
fn interrupted_save_does_not_replace_a_later_one() {
    for (carries_on, restarts) in [(true, false), (false, false), (false, true)] {
        let mut home = with_file(0);
        home.put(1, "other", 10).unwrap();
        home.wait(600);
        // Only board 1 stores this save before the power fails.
        let before = home.world.nodes[0].storage.clone();
        home.put(1, "old", 2).unwrap();
        (0..2).for_each(|at| home.world.kill(at));
        home.world.nodes[0].storage = before;
        home.wait(20);
        home.start_behind(0, SECOND * 500);
        home.wait(8);
        assert!(!carries_on || home.carry_on(0));
        home.put(0, "old", 3).unwrap();
        if restarts {
            home.world.kill(0);
        }
        assert_keeps(&mut home, &[2, 3]);
    }
}

#[test]
fn ordinary_failover_compares_nothing_and_leaves_no_copy() {
    let mut home = with_file(0);
    home.put(0, "other", 10).unwrap();
    home.stop(1);
    home.put(0, "old", 2).unwrap();
    home.start_both();
    for _ in 0..1_000 {
        assert!(home.world.board(0).cx.pair.compared.is_empty());
        if home.is_paired() || !home.step() {
            break;
        }
    }
    assert_keeps(&mut home, &[2]);
}

#[test]
fn conflicts_on_many_pages_are_reported_together() {
    let mut home = with_file(0);
    home.wait(10);
    home.world.partition(&[&[0], &[1]]);
    home.wait(17);
    for (at, number) in (0..2).flat_map(|at| (0..1_100).map(move |it| (at, it))) {
        let (name, id) = (name(&format!("f{number}.txt")), 2 + at as u64);
        home.run(at, async move |it| {
            task::put(&it, &name, (id, 8), &Condition::None).await
        })
        .unwrap();
    }
    home.reunite();
    let keys = home.world.nodes[1].storage.items.keys();
    let copies = keys.filter(|it| it.as_str().contains(".conflict-"));
    assert_eq!(copies.count(), 1_100);
    let remarks = home.remarks(1);
    let is_whole = matches!(remarks[..], [Remark::FilesKeptTwice { count: 1_100, .. }]);
    assert!(is_whole, "{remarks:?}");
}

#[test]
fn power_cut_at_any_step_of_the_comparison_keeps_both_saves() {
    let is_long = std::env::var_os("ROUNDEL_LONG").is_some();
    for (seed, start) in [
        (0, STARTS[0]),
        (1, STARTS[0]),
        (2, STARTS[2]),
        (3, STARTS[2]),
    ] {
        let is_complete = (0..1_000)
            .step_by(if is_long { 1 } else { 7 })
            .any(|number| {
                println!("step {number}");
                let mut home = diverged(seed, start, true, [Some(2), Some(3)]);
                home.start_both();
                let _ = (0..number / 3).all(|_| home.step());
                let is_last = home.is_paired();
                for at in [&[0][..], &[1], &[0, 1]][number % 3] {
                    home.world.kill(*at);
                }
                assert_keeps(&mut home, &[2, 3]);
                is_last
            });
        assert!(is_complete);
    }
}
