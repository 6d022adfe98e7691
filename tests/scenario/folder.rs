//! Moves, changes of metadata and locks, with a crash or a rival at each of their calls.

use std::cell::Cell;
use std::rc::Rc;

use roundel_base::object::history::Settings;
use roundel_proto::object::folder::{Lock, Relocation};
use roundel_proto::object::{Condition, ObjectError, Objects};

use crate::driver::World;
use crate::driver::task::{self, TaskRing};
use crate::file::{bucket, get, name, put, ring, run, run_with};
use crate::{SECOND, all};

const SIZE: usize = 9_000;
/// More calls than any of these procedures makes.
const CALLS_MAX: usize = 400;

fn world(has_history: bool) -> World {
    let mut world = ring(3);
    put(&mut world, 0, "first", (0, 0)).unwrap();
    if has_history {
        let settings = Settings {
            keep_s: 600,
            warns: false,
            is_copy: false,
            is_default: false,
        };
        run(&mut world, 0, async move |it| {
            it.set_history(Some(&bucket()), settings).await
        })
        .unwrap();
    }
    world
}

/// Runs a procedure on board 0, and `event` before its call with this number. Returns the result,
/// or `None` if it made fewer calls.
fn interrupted<T: 'static>(
    world: &mut World,
    number: usize,
    mut event: impl FnMut(&mut World),
    procedure: impl AsyncFnOnce(&Objects<TaskRing>) -> T + 'static,
) -> Option<T> {
    let mut calls = 0;
    let count = |world: &mut World, _: &_| {
        if calls == number {
            event(world);
        }
        calls += 1;
    };
    let result = run_with(world, 0, count, procedure);
    assert!(calls < CALLS_MAX);
    (calls > number).then_some(result)
}

/// Moves the folder `from…` to `to…`. Returns whether nothing has failed.
async fn move_folder(objects: &Objects<TaskRing>, round: usize) -> Result<bool, ObjectError> {
    let (from, to) = (name(&format!("from{round}")), name(&format!("to{round}")));
    let relocation = Relocation {
        is_left_out: false,
        from: &from,
        to: &to,
        keys: &objects.contents(&from).await?.unwrap(),
        is_move: true,
        time_ms: 1,
    };
    Ok(objects.relocate(relocation).await.failed.is_empty())
}

#[test]
fn file_is_at_its_source_or_destination_after_any_failure_and_a_retry_completes_the_move() {
    for has_history in [false, true] {
        let mut world = world(has_history);
        for round in 0..CALLS_MAX {
            let files = [(1, "a"), (2, "b/c")];
            for (id, key) in files {
                put(&mut world, 0, &format!("from{round}/{key}"), (id, SIZE)).unwrap();
            }
            put(&mut world, 0, &format!("to{round}/other"), (3, SIZE)).unwrap();
            let cut = |world: &mut World| world.partition(&[&[0], &[1, 2]]);
            if interrupted(&mut world, round, cut, async move |it| {
                move_folder(it, round).await
            })
            .is_none()
            {
                break;
            }
            world.heal();
            world.converge(&all(3), SECOND * 60);
            // A removal that has failed may be on one replica, until anti-entropy spreads it.
            world.run_for(SECOND * 60);
            let places = |world: &mut World, key: &str| {
                ["from", "to"].map(|it| get(world, 1, &format!("{it}{round}/{key}")).ok())
            };
            assert!(
                files
                    .iter()
                    .all(|(id, key)| places(&mut world, key).contains(&Some(*id)))
            );
            assert_eq!(
                run(&mut world, 2, async move |it| move_folder(it, round).await),
                Ok(true)
            );
            for (id, key) in files.into_iter().chain([(3, "other")]) {
                assert_eq!(places(&mut world, key), [None, Some(id)], "{round}");
            }
        }
    }
}

#[test]
fn upload_survives_a_move_of_its_name() {
    for (has_history, is_upload_first) in [(false, false), (true, false), (true, true)] {
        let mut world = world(has_history);
        for round in 0..CALLS_MAX {
            let [from, to] = ["from", "to"].map(|it| format!("{it}{round}/a"));
            put(&mut world, 0, &from, (1, SIZE)).unwrap();
            let step = |is_upload: bool| {
                let from = name(&from);
                async move |it: &Objects<TaskRing>| match is_upload {
                    true => task::put(it, &from, (2, SIZE), &Condition::None)
                        .await
                        .is_ok(),
                    false => move_folder(it, round).await.unwrap(),
                }
            };
            let rival = |world: &mut World| assert!(run(world, 1, step(!is_upload_first)));
            let Some(is_done) = interrupted(&mut world, round, rival, step(is_upload_first)) else {
                break;
            };
            assert!(
                is_done && [from, to].iter().any(|it| get(&mut world, 2, it) == Ok(2)),
                "{round}"
            );
        }
    }
}

#[test]
fn upload_survives_a_change_of_metadata() {
    for has_history in [false, true] {
        let mut world = world(has_history);
        for round in 0..CALLS_MAX {
            put(&mut world, 0, "a", (1, SIZE)).unwrap();
            let amend = async |it: &Objects<TaskRing>| {
                let resource = it.resource(&name("a")).await?.unwrap();
                for value in ["1", "2"] {
                    let add = |all: &mut Vec<_>| {
                        all.push(("x-amz-meta-a".to_owned(), value.to_owned()));
                        Ok(())
                    };
                    it.amend((&name("a"), &resource), 1, add).await?;
                }
                it.get(&name("a")).await
            };
            let upload = |world: &mut World| put(world, 1, "a", (2, SIZE)).unwrap();
            if interrupted(&mut world, round, upload, amend).is_none() {
                let object = run(&mut world, 2, async |it| it.get(&name("a")).await).unwrap();
                assert_eq!(object.metadata.len(), 2);
                break;
            }
            assert_eq!(get(&mut world, 2, "a"), Ok(2), "{round}");
        }
    }
}

async fn take(objects: &Objects<TaskRing>, key: String, is_shared: bool) -> bool {
    let mut lock = Lock {
        id: [0; 16],
        bucket: bucket().to_string(),
        key,
        is_deep: true,
        is_shared,
        holder: String::new(),
        owner: String::new(),
        timeout_s: 30,
    };
    objects.lock(&mut lock).await.unwrap().is_ok()
}

#[test]
fn conflicting_locks_are_never_both_granted_and_end_with_their_time() {
    let mut world = world(false);
    for round in 0..CALLS_MAX {
        let has_rival = Rc::new(Cell::new(false));
        let rival = |world: &mut World| {
            has_rival.set(run(world, 1, async move |it| {
                take(it, format!("{round}/a"), true).await
            }));
        };
        let first = async move |it: &Objects<TaskRing>| take(it, round.to_string(), false).await;
        let Some(is_granted) = interrupted(&mut world, round, rival, first) else {
            break;
        };
        assert_ne!(is_granted, has_rival.get(), "{round}");
    }
    for (key, is_shared, is_granted) in [
        ("s", true, true),
        ("s", true, true),
        ("s", false, false),
        ("st", false, true),
    ] {
        assert_eq!(
            run(&mut world, 2, async move |it| take(
                it,
                key.into(),
                is_shared
            )
            .await),
            is_granted
        );
    }
    world.run_for(SECOND * 40);
    assert_eq!(
        run(&mut world, 1, async |it| it.locks(None).await),
        Ok(Vec::new())
    );
}
