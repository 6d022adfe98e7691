//! A power cut at each system call of the raise to the format for history.

use std::path::Path;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::board::{READY_TIME_MAX, copy, kill_board, launch};
use crate::card::Card;
use crate::crash_point::{self, CrashPoint};
use crate::home::content;

const POINTS_IN_CI: usize = 8;
const FILE_BYTES: usize = 70_000;

fn call(board: &Daemon, method: &str, params: Value) -> Result<Value, String> {
    let result = board.client().try_call(method, params);
    result
        .map_err(|it| it.to_string())?
        .map_err(|it| it.to_string())
}

/// Switches history on and removes the file. Returns whether the board lived that long.
fn raise_and_remove(data: &Path, wrapper: &[&str]) -> bool {
    let mut board = launch(data).wrapper(wrapper).spawn(READY_TIME_MAX);
    let steps = [
        ("set_history", json!({"bucket": "album", "keep_s": 600})),
        ("remove_object", json!({"bucket": "album", "key": "a"})),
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
    let (template, trial) = (directory.path().join("0"), directory.path().join("1"));
    let points = isolated(|| {
        let mut board = launch(&template).spawn(READY_TIME_MAX);
        board.wait_ready();
        let file = json!({"bucket": "album", "key": "a", "text": content("a", FILE_BYTES)});
        until("an upload", READY_TIME_MAX, || {
            call(&board, "put_object", file.clone())
        });
        kill_board(board);
        copy(&template, &trial);
        crash_point::enumerate(|strace| raise_and_remove(&trial, strace))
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
        let file = board.client().get("/files/album/a").unwrap();
        assert!(
            file.body == content("a", FILE_BYTES),
            "{point:?}: {}",
            board.log()
        );
    });
}
