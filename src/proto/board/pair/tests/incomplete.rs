//! A board that is left alone with the records of files, but without their blocks.

use super::scenario::{forget, with_file};
use super::*;
use roundel_base::integrity::{Action, Dismissal};
use roundel_base::object::key;

fn restic(folder: &str) -> String {
    format!("laptop/{folder}/{}", "a".repeat(64))
}

/// Returns a home in which board 0 has died while board 1 was catching up on two files.
fn interrupted(seed: u64) -> Home {
    let mut home = with_file(seed);
    home.stop(1);
    home.put(0, "photo", 2).unwrap();
    home.put(0, &restic("data/aa"), 3).unwrap();
    home.world.kill(0);
    let mut records = home.world.nodes[0].storage.items.clone();
    records.retain(|it, _| !key::is_block(it));
    home.world.nodes[1].storage.items.extend(records);
    home.world.start(1);
    home.wait(8);
    home
}

fn dismiss(home: &mut Home) {
    let call = Call::Survey(Action::Dismiss(Dismissal::Files));
    home.world.request(1, call).unwrap();
    home.wait(3);
}

#[test]
fn files_are_named_before_the_owner_decides_and_hidden_until_they_are_complete() {
    for seed in 0..2 {
        let mut home = interrupted(seed);
        let troubles = format!("{:?}", home.world.overview(1).health.problems);
        assert!(troubles.contains("FilesOffline(2)"), "{troubles}");
        let files = home.run(1, async |it| it.incomplete().await).unwrap();
        assert_eq!(files.names[1], "album/photo");
        assert!(home.carry_on(1));
        assert_eq!(home.list(1), Some(["old".into()].into()));
        home.world.kill(1);
        home.world.start(1);
        for _ in 0..100 {
            assert!(home.list(1).is_none_or(|it| it.len() == 1));
            home.world.run_for(SECOND / 20);
        }
        home.put(1, "photo", 2).unwrap();
        assert_eq!(home.list(1).unwrap().len(), 2);
        home.reunite();
        assert_eq!(home.list(1).unwrap().len(), 3);
        home.put(1, &restic("snapshots"), 4).unwrap();
    }
}

#[test]
fn snapshot_of_restic_is_refused_until_its_index_is_rewritten_without_the_pack() {
    for (seed, is_hidden) in [(0, true), (1, true), (0, false), (1, false)] {
        let mut home = interrupted(seed);
        let rewrite_index = |home: &mut Home| {
            home.put(1, &restic("snapshots"), 4).unwrap_err();
            home.put(1, &restic("index"), 5).unwrap();
            home.remove(1, &restic("index")).unwrap();
        };
        if is_hidden {
            assert!(home.carry_on(1));
        } else {
            forget(&mut home, 1, 0);
            home.wait(2);
            rewrite_index(&mut home);
            home.remove(1, &restic("data/aa")).unwrap();
        }
        dismiss(&mut home);
        home.world.start(2);
        home.wait(10);
        assert!(is_hidden || home.put(2, &restic("snapshots"), 4).is_err());
        home.put(1, &restic("other/snapshots"), 4).unwrap();
        rewrite_index(&mut home);
        home.put(1, &restic("snapshots"), 4).unwrap();
        if is_hidden {
            forget(&mut home, 1, 0);
        }
        home.world.kill(1);
        home.world.start(1);
        home.wait(30);
        for at in [1, 2] {
            home.put(at, &restic("snapshots"), 4).unwrap();
            assert!(!home.world.board(at).integrity.has_broken_repository());
        }
        assert_eq!(home.list(1).unwrap().contains("photo"), !is_hidden);
    }
}

#[test]
fn paired_board_that_lacks_content_gives_its_mandate_up() {
    let mut home = with_file(0);
    home.stop(0);
    home.world.nodes[1]
        .storage
        .items
        .retain(|it, _| !key::is_block(it));
    home.wait(70);
    assert_eq!(home.list(1), None);
    assert!(home.carry_on(1));
    assert_eq!(home.list(1), Some([].into()));
}
