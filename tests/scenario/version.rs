//! Buckets with history: the raise, earlier states, undo, the warning, expiry and a full ring.

use std::time::Duration;

use roundel_base::call::Call;
use roundel_base::health::{Problem, Release};
use roundel_base::object::history::{HistoryCall, Settings, VersionId, Versioning};
use roundel_base::object::{FileCall, key};
use roundel_base::store::META_HISTORY;
use roundel_base::time::Time;
use roundel_base::version::Stamp;
use roundel_proto::object::history::{
    HistoryError, Purge, Selector, Stopwatch, Tidied, Undo, Undone, View,
};
use roundel_proto::object::{ListRequest, ObjectError};

use crate::driver::World;
use crate::file::{
    CYCLES, blocks, bucket, copy, delete, get, list, name, put, ring, run, run_with,
};
use crate::{SECOND, all, problems};

/// The size of a file with one block.
pub const SIZE: usize = 9_000;
/// The most that one step adds to the counter, with the freeing delay of [`ring`].
pub const PERIOD: Duration = Duration::from_secs(120);
pub const KEEP_PERIODS: u32 = 5;

fn switch_on(world: &mut World, at: usize) -> Result<(), ObjectError> {
    let settings = Settings {
        keep_s: (PERIOD * KEEP_PERIODS).as_secs(),
        warns: true,
        is_copy: false,
        is_default: false,
    };
    run(world, at, async move |it| {
        it.set_history(Some(&bucket()), settings).await
    })
}

/// A ring whose files `0`, `1`, ... are older than its history. Each has its number as its id.
pub fn with_files(boards: usize, files: u64) -> World {
    let mut world = ring(boards);
    (0..files).for_each(|id| put(&mut world, 0, &id.to_string(), (id, SIZE)).unwrap());
    switch_on(&mut world, 0).unwrap();
    world.run_for(SECOND);
    world
}

fn raised(world: &World) -> Vec<bool> {
    let metas = world.nodes.iter().map(|node| &node.storage.metas);
    metas.map(|it| it.contains_key(META_HISTORY)).collect()
}

/// Returns a time after all writes so far, and before all later ones.
pub fn moment(world: &mut World) -> Stamp {
    world.run_for(SECOND);
    put(world, 0, "clock", (0, 0)).unwrap();
    let row = run(world, 0, async |it| it.current(&name("clock")).await);
    delete(world, 0, "clock");
    world.run_for(SECOND);
    Stamp::new(row.unwrap().unwrap().id.time_ms() + 500, 0)
}

pub fn tidy(world: &mut World) -> Tidied {
    run(world, 0, async |it| it.tidy(&bucket(), true).await).unwrap()
}

/// Lets the counter advance by some periods, and runs a pass.
pub fn pass_after(world: &mut World, periods: u32) -> Tidied {
    count(world, periods);
    tidy(world)
}

fn count(world: &mut World, periods: u32) {
    run(world, 0, async move |it| {
        let mut stopwatch = Stopwatch::default();
        for step in 0..=periods {
            let now = Time::default() + PERIOD * step;
            it.count_time(&bucket(), &mut stopwatch, now).await.unwrap();
        }
    });
}

pub fn undo(world: &mut World, path: &'static str, time: Option<Stamp>) -> Undone {
    let done = run(world, 0, async move |it| {
        let undo = Undo {
            by: &[],
            path,
            time,
            moves: &it.moves(&bucket(), "", 0).await?,
            removes_new: time.is_some(),
            is_applied: true,
            may_use_reserve: true,
            after: None,
        };
        it.undo(&bucket(), &undo).await
    });
    done.unwrap()
}

/// Lists a view in pages of two. Returns each entry's key, id, and whether it has a file.
fn view(world: &mut World, view: View) -> Vec<(String, VersionId, bool)> {
    run(world, 0, async move |objects| {
        let (mut request, mut all) = (ListRequest::first(2), Vec::new());
        loop {
            let page = objects
                .list_history(&bucket(), &request, view)
                .await
                .unwrap();
            all.extend(
                page.entries
                    .into_iter()
                    .map(|it| (it.key, it.id, it.file.is_some())),
            );
            request.after = page.next;
            if request.after.is_none() {
                return all;
            }
        }
    })
}

fn keys(world: &mut World, wanted: View) -> Vec<String> {
    view(world, wanted)
        .into_iter()
        .map(|it| it.0)
        .filter(|it| it != "clock")
        .collect()
}

#[test]
fn raise_names_a_board_that_is_offline_or_on_trial_and_changes_nothing() {
    let mut world = World::new(3);
    world.nodes[2].is_on_trial = true;
    world.start_all();
    world.converge(&all(3), SECOND * 4);
    let enabled = run(&mut world, 0, async |it| {
        it.set_versioning(&bucket(), Versioning::Enabled).await
    });
    assert_eq!(enabled, Err(HistoryError::NotRaised.into()));
    for at in [0, 2] {
        let error = switch_on(&mut world, at).unwrap_err().to_string();
        assert!(
            error.contains("board2") && error.contains("update"),
            "{error}"
        );
    }
    world.kill(2);
    world.run_for(SECOND * 10);
    let error = switch_on(&mut world, 0).unwrap_err().to_string();
    assert!(error.contains("offline: board2"), "{error}");
    assert_eq!(raised(&world), [false; 3]);

    world.nodes[2].is_on_trial = false;
    world.start(2);
    world.converge(&all(3), SECOND * 10);
    world.run_for(SECOND * 5);
    switch_on(&mut world, 0).unwrap();
    world.run_for(SECOND);
    assert_eq!(raised(&world), [true; 3]);
    put(&mut world, 0, "a", (1, SIZE)).unwrap();
    assert_eq!(get(&mut world, 2, "a"), Ok(1));
}

#[test]
fn board_on_trial_stays_outside_and_is_named_and_a_new_one_joins() {
    let mut world = World::new(3);
    world.nodes[2].is_on_trial = true;
    world.start(0);
    world.converge(&[0], SECOND * 6);
    put(&mut world, 0, "a", (1, SIZE)).unwrap();
    switch_on(&mut world, 0).unwrap();
    let before = world.overview(0).cluster;
    world.start(1);
    world.converge(&[0, 1], SECOND / 4);
    assert_eq!(world.overview(1).cluster, before);
    world.start(2);
    world.run_for(SECOND * 30);
    world.announce(2);
    world.run_for(SECOND * 5);
    assert!(world.is_converged(&[0, 1]) && world.is_converged(&[2]));
    assert_eq!(raised(&world), [true, true, false]);
    let is_named = |it: &Problem| matches!(it, Problem::Release(Release::WithoutFormat(_)));
    assert!((0..2).any(|at| problems(&mut world, at).iter().any(is_named)));
}

#[test]
fn ring_whose_joiner_has_vanished_merges_with_a_raised_one() {
    let mut world = World::new(3);
    world.partition(&[&[0], &[1, 2]]);
    (0..2).for_each(|it| world.start(it));
    world.run_for(SECOND * 5);
    put(&mut world, 0, "a", (1, SIZE)).unwrap();
    world.start(2);
    assert!((0..5_000).any(|_| {
        world.run_for(SECOND / 1_000);
        world.overview(1).members.len() == 2
    }));
    world.kill(2);
    world.run_for(SECOND * 10);
    world.heal();
    for at in [0, 1, 0, 1] {
        world.announce(at);
        world.run_for(SECOND * 5);
    }
    assert_eq!(get(&mut world, 1, "a"), Ok(1));
}

#[test]
fn undo_brings_back_files_that_are_older_than_the_log_and_can_be_undone() {
    for boards in 1..=3 {
        let mut world = with_files(boards, 3);
        let before = moment(&mut world);
        put(&mut world, boards - 1, "0", (10, SIZE)).unwrap();
        delete(&mut world, 0, "1");
        put(&mut world, 0, "new", (11, SIZE)).unwrap();
        let after = moment(&mut world);
        pass_after(&mut world, 3);
        world.run_for(CYCLES);
        assert_eq!(keys(&mut world, View::Removed), ["1"]);
        assert_eq!(keys(&mut world, View::AsOf(before)), ["0", "1", "2"]);

        let state = |world: &mut World| ["0", "1", "2", "new"].map(|key| get(world, 0, key).ok());
        let done = undo(&mut world, "", Some(before));
        assert_eq!((done.restored, done.reverted, done.newer), (1, 1, 1));
        assert_eq!(state(&mut world), [Some(0), Some(1), Some(2), None]);
        assert_eq!(undo(&mut world, "", Some(before)).written, []);
        undo(&mut world, "", Some(after));
        assert_eq!(state(&mut world), [Some(10), None, Some(2), Some(11)]);
        assert_eq!(blocks(&world), vec![5; boards]);
    }
}

#[test]
fn undo_of_a_folder_leaves_names_that_only_begin_alike() {
    let mut world = with_files(1, 1);
    for (id, key) in (1..).zip(["a", "a/b", "ab", "a/._b"]) {
        // Only an empty file comes back beside a folder of its name.
        put(&mut world, 0, key, (id, SIZE * usize::from(key != "a"))).unwrap();
        delete(&mut world, 0, key);
    }
    undo(&mut world, "a", None);
    assert_eq!(
        list(&mut world, 0, ("", ""), 10).unwrap(),
        ["0", "a", "a/b"]
    );
}

#[test]
fn trash_ages_only_by_counted_time_with_all_boards_online() {
    let mut world = with_files(3, 2);
    put(&mut world, 0, "0", (10, SIZE)).unwrap();
    delete(&mut world, 0, "1");
    pass_after(&mut world, 3);
    let totals = pass_after(&mut world, 3).totals;
    assert_eq!((totals.versions, totals.bytes), (2, 2 * SIZE as u64));

    world.run_for(PERIOD * KEEP_PERIODS * 3);
    assert_eq!(tidy(&mut world).totals.versions, 2);
    world.kill(2);
    world.run_for(SECOND * 10);
    assert_eq!(pass_after(&mut world, 20).totals.versions, 2);
    world.start(2);
    world.converge(&all(3), SECOND * 10);
    world.run_for(CYCLES);
    assert_eq!(pass_after(&mut world, 1).totals.versions, 2);
    assert_eq!(blocks(&world), [3; 3]);

    let before = moment(&mut world);
    (0..3).for_each(|_| _ = pass_after(&mut world, KEEP_PERIODS + 2));
    world.run_for(CYCLES * 2);
    assert_eq!(
        (keys(&mut world, View::All), blocks(&world)),
        (vec!["0".into()], vec![1; 3])
    );
    let commits = world.commits;
    let totals = tidy(&mut world).totals;
    assert!(!totals.has_trash && !totals.has_waiting && world.commits == commits);
    for (time_ms, is_partial, is_valid) in [
        (0, false, false),
        (0, true, true),
        (before.wall_ms() << 1, true, false),
    ] {
        let found = run(&mut world, 0, async move |it| {
            it.moment(&bucket(), time_ms, is_partial).await
        });
        assert_eq!(found.is_ok(), is_valid, "{found:?}");
    }
}

#[test]
fn one_board_of_two_keeps_taking_uploads_and_loses_no_version() {
    let mut world = with_files(2, 2);
    let before = moment(&mut world);
    world.kill(1);
    world.run_for(SECOND * 60);
    put(&mut world, 0, "0", (10, SIZE)).unwrap();
    put(&mut world, 0, "new", (11, SIZE)).unwrap();
    delete(&mut world, 0, "1");
    let listed = run(&mut world, 0, async |it| {
        it.list_history(&bucket(), &ListRequest::first(9), View::All)
            .await
    });
    assert_eq!(listed, Err(ObjectError::ListIncomplete));
    world.start(1);
    world.converge(&all(2), SECOND * 30);
    world.run_for(CYCLES * 2);
    undo(&mut world, "", Some(before));
    assert_eq!(
        ["0", "1"].map(|key| get(&mut world, 1, key)),
        [Ok(0), Ok(1)]
    );
}

#[test]
fn many_overwrites_are_thinned_and_never_displace_the_original() {
    let mut world = with_files(1, 1);
    let before = moment(&mut world);
    (1..=40).for_each(|id| put(&mut world, 0, "0", (id, SIZE)).unwrap());
    (41..=60).for_each(|id| put(&mut world, 0, "0", (id, 0)).unwrap());
    // An hour is thinned once it is over. Ten empty entries stay, ten contents, and the oldest.
    count(&mut world, 30);
    tidy(&mut world);
    let versions = keys(&mut world, View::All).len();
    assert!((21..=23).contains(&versions), "{versions}");
    world.run_for(CYCLES * 2);
    undo(&mut world, "", Some(before));
    assert_eq!(get(&mut world, 0, "0"), Ok(0));
}

#[test]
fn rewriting_warns_and_renaming_does_not() {
    let mut world = with_files(1, 6);
    for id in 0..6 {
        copy(&mut world, 0, &id.to_string(), &format!("moved/{id}"));
        delete(&mut world, 0, &id.to_string());
    }
    let tidied = tidy(&mut world);
    assert_eq!((tidied.new_warning, tidied.totals.bytes), (None, 0));
    assert_eq!(undo(&mut world, "", None).written, []);

    let mut world = with_files(1, 6);
    let before = moment(&mut world);
    (0..3).for_each(|id| put(&mut world, 0, &id.to_string(), (10 + id, SIZE)).unwrap());
    (20..50).for_each(|id| put(&mut world, 0, &id.to_string(), (id, SIZE)).unwrap());
    let warning = tidy(&mut world)
        .new_warning
        .expect("half of the files are replaced");
    assert!(
        warning.files == 3 && warning.time_ms > before.wall_ms(),
        "{warning:?}"
    );
    // The warning stays, and doubles the time to keep.
    let tidied = pass_after(&mut world, 2 * KEEP_PERIODS);
    assert_eq!(
        (tidied.new_warning, tidied.totals.warning),
        (None, Some(warning))
    );
    let done = undo(&mut world, "", Some(Stamp::new(warning.time_ms, u16::MAX)));
    assert_eq!((done.reverted, done.newer), (3, 30));
}

#[test]
fn full_ring_keeps_its_history_and_allows_the_undo_and_the_purge() {
    let mut world = with_files(3, 2);
    let before = moment(&mut world);
    world.nodes.iter_mut().for_each(|node| node.blocks_max = 6);
    (0..2).for_each(|id| put(&mut world, 0, &id.to_string(), (10 + id, SIZE)).unwrap());
    (2..4).for_each(|id| put(&mut world, 0, &id.to_string(), (10 + id, SIZE)).unwrap());
    pass_after(&mut world, 3);
    world.run_for(CYCLES * 2);
    assert!(put(&mut world, 0, "junk", (20, SIZE)).is_err());

    undo(&mut world, "", Some(before));
    let purge = Purge {
        by: &[],
        written_after: Some(before),
        is_applied: true,
        after: None,
    };
    let purged = run(&mut world, 1, async move |it| {
        it.purge(&bucket(), &purge).await
    });
    assert_eq!(purged.unwrap().versions, 4);
    world.run_for(CYCLES * 2);
    assert_eq!(blocks(&world), [2; 3]);
    assert_eq!(
        ["0", "1"].map(|key| get(&mut world, 2, key)),
        [Ok(0), Ok(1)]
    );
    assert_eq!(keys(&mut world, View::AsOf(before)), ["0", "1"]);
}

#[test]
fn time_that_share_links_sign_is_not_set_back_by_deleting_a_version() {
    let mut world = with_files(3, 1);
    run(&mut world, 0, async |it| {
        it.set_versioning(&bucket(), Versioning::Enabled).await
    })
    .unwrap();
    let written = |world: &mut World| {
        run(world, 0, async |it| it.get_written(&name("0"), None).await).unwrap()
    };
    let mut before = written(&mut world);
    for is_removal in [true, false] {
        moment(&mut world);
        match is_removal {
            true => delete(&mut world, 1, "0"),
            false => put(&mut world, 1, "0", (1, SIZE)).unwrap(),
        }
        let newest = Selector::Numbered(view(&mut world, View::S3)[0].1);
        run(&mut world, 2, async move |it| {
            it.delete_version(&name("0"), newest).await
        })
        .unwrap();
        let after = written(&mut world);
        assert!(after.0 == before.0 && after.1 > before.1, "{after:?}");
        pass_after(&mut world, 1);
        assert_eq!(written(&mut world), after);
        before = after;
    }
}

#[test]
fn deleting_by_id_uncovers_the_older_version_and_leaves_the_owners_trash() {
    let mut world = with_files(3, 1);
    run(&mut world, 0, async |it| {
        it.set_versioning(&bucket(), Versioning::Enabled).await
    })
    .unwrap();
    put(&mut world, 1, "0", (1, SIZE)).unwrap();
    let before = moment(&mut world);
    delete(&mut world, 2, "0");
    let ids = view(&mut world, View::S3);
    let selectors = [
        Selector::Numbered(ids[0].1),
        Selector::Numbered(ids[1].1),
        Selector::Null,
    ];
    for (selector, expected) in selectors.into_iter().zip([Some(1), Some(0), None]) {
        let deleted = run(&mut world, 0, async move |it| {
            it.delete_version(&name("0"), selector).await
        });
        assert!(deleted.unwrap().is_some());
        assert_eq!(get(&mut world, 1, "0").ok(), expected);
        assert_eq!(
            list(&mut world, 2, ("", ""), 10).unwrap().len(),
            usize::from(expected.is_some())
        );
        // A lookup must not stop the freeing cycle, which must not free the trash.
        world.run_for(CYCLES);
    }
    assert_eq!(keys(&mut world, View::S3), [""; 0]);
    pass_after(&mut world, 3);
    let head = &world.nodes[0].storage.items.get(&key::object(&name("0")));
    assert!(
        head.is_none_or(|it| it.value.is_none()),
        "the lookup is cleared"
    );
    undo(&mut world, "0", Some(before));
    assert_eq!(get(&mut world, 2, "0"), Ok(1));
}

#[test]
fn lookup_is_cleared_after_a_wait_and_never_with_an_upload_that_races() {
    let mut world = with_files(1, 1);
    put(&mut world, 0, "0", (1, SIZE)).unwrap();
    let deleted = run(&mut world, 0, async |it| {
        it.set_versioning(&bucket(), Versioning::Suspended).await?;
        it.delete_version(&name("0"), Selector::Null).await
    });
    assert!(deleted.unwrap().is_some());
    // The version that it had replaced does not take its place.
    assert_eq!(get(&mut world, 0, "0"), Err(ObjectError::NoSuchKey));
    let head = key::object(&name("0"));
    tidy(&mut world);
    assert!(world.nodes[0].storage.items[&head].value.is_some());

    count(&mut world, 3);
    let race = |world: &mut World, call: &Call| {
        let key = match call {
            Call::File(FileCall::History(HistoryCall::WriteAt(item))) => &item.key,
            Call::Remove { key, .. } => key,
            _ => return,
        };
        if *key == head {
            put(world, 0, "0", (2, SIZE)).unwrap();
        }
    };
    run_with(&mut world, 0, race, async |it| {
        it.tidy(&bucket(), true).await
    })
    .unwrap();
    assert_eq!(get(&mut world, 0, "0"), Ok(2));
}
