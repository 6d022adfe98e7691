//! A power cut at each system call of the raise from store format 3 to 4.

use std::path::Path;

use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::board::{READY_TIME_MAX, copy, kill_board};
use crate::card::Card;
use crate::crash_point::{self, CrashPoint};

const POINTS_IN_CI: usize = 8;
/// A store of format 3, whose bucket `album` has the file `2026/video`.
const STORE: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores/9736fbc.tar.gz");

fn launch(data: &Path) -> Launch {
    let launch = Launch::new(ROUNDEL, data).cluster("release-9736fbc");
    launch.name("board").interface("lo")
}

fn call(board: &Daemon, method: &str, params: Value) -> Result<Value, String> {
    let result = board.client().try_call(method, params);
    result
        .map_err(|it| it.to_string())?
        .map_err(|it| it.to_string())
}

/// Raises the store before the upkeep does, and removes the file.
/// Returns whether the board lived that long.
fn raise_and_remove(data: &Path, wrapper: &[&str]) -> bool {
    let mut board = launch(data).wrapper(wrapper).spawn(READY_TIME_MAX);
    let steps = [
        ("set_history", json!({"bucket": "album", "keep_s": 600})),
        (
            "remove_object",
            json!({"bucket": "album", "key": "2026/video"}),
        ),
    ];
    let is_done = board.wait_ready_or_exit()
        && steps
            .into_iter()
            .all(|(method, params)| call(&board, method, params).is_ok());
    match is_done {
        true => kill_board(board),
        false => _ = board.wait_exit(READY_TIME_MAX),
    }
    is_done
}

#[test]
fn power_cut_during_the_raise_loses_no_file() {
    let directory = tempfile::tempdir().unwrap();
    let [template, trial] = ["data", "trial"].map(|it| directory.path().join(it));
    let home = directory.path().to_str().unwrap();
    run("tar", &["--no-same-owner", "-xzf", STORE, "-C", home]);
    let (video, points) = isolated(|| {
        let key = directory.path().join("cluster.key");
        std::fs::copy(key, template.join("cluster.key")).unwrap();
        copy(&template, &trial);
        let mut board = launch(&trial).spawn(READY_TIME_MAX);
        board.wait_ready();
        let video = board.client().get("/files/album/2026/video").unwrap().body;
        assert_eq!(video.len(), 1_200_000);
        kill_board(board);
        copy(&template, &trial);
        (
            video,
            crash_point::enumerate(|strace| raise_and_remove(&trial, strace)),
        )
    });
    let points = Vec::from_iter(points.into_iter().filter(CrashPoint::is_sync_or_rename));
    crash_point::try_all(points, (POINTS_IN_CI, crash_point::WORKERS), |point| {
        let card = Card::new(1_024);
        copy(&template, &card.data());
        card.check();
        point.kill(|strace| raise_and_remove(&card.data(), strace));
        card.cut_power();
        card.remount();
        let mut board = launch(&card.data()).spawn(READY_TIME_MAX);
        board.wait_ready();
        let keep = json!({"bucket": "album", "keep_s": 600});
        until("the raise", READY_TIME_MAX, || {
            call(&board, "set_history", keep.clone())
        });
        call(&board, "undo_objects", json!(["album"])).unwrap();
        let file = board.client().get("/files/album/2026/video").unwrap();
        assert!(file.body == video, "{point:?}: {}", board.log());
    });
}
