//! SIGKILL at each system call that changes the disk. With ROUNDEL_LONG every crash point is tried;
//! otherwise a sample.
//!
//! The workload starts on an empty directory, forms a ring of one, and puts and removes keys. A
//! second run repeats it on the directory that the first left, which exercises recovery.

use std::path::Path;
use std::time::Duration;

use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;

use crate::board::{self, READY_TIME_MAX, StoreModel, kill_board, launch};
use crate::crash_point::{self, CrashPoint};

/// Number of writes in the workload.
const WRITES: usize = 50;
/// Number of crash points tried without ROUNDEL_LONG.
const POINTS_IN_CI: usize = 25;

/// Runs the workload under strace. Returns true if it ran to completion.
fn run_workload(data: &Path, strace: &[&str], model: &mut StoreModel, second_run: bool) -> bool {
    let mut board = launch(data).wrapper(strace).spawn(READY_TIME_MAX);
    if !board.wait_ready_or_exit() {
        return false;
    }
    for number in 0..WRITES {
        let key = format!("key {}", number % 20);
        let removes = number % 3 == 2;
        let value = format!("{second_run} {number} {}", "x".repeat(number * 40));
        if !model.write(board.address, &key, (!removes).then_some(value)) {
            // The lock on the directory is released only when the last thread has exited.
            until("the board has died", READY_TIME_MAX, || {
                board
                    .exit_status()
                    .is_some()
                    .then_some(())
                    .ok_or_else(|| board.log())
            });
            return false;
        }
    }
    let ended = board.exit_status().is_some();
    kill_board(board);
    !ended
}

/// Returns the crash points of one run.
fn crash_points(data: &Path, model: &mut StoreModel, second_run: bool) -> Vec<(bool, CrashPoint)> {
    let points = crash_point::enumerate(|strace| run_workload(data, strace, model, second_run));
    points.into_iter().map(|at| (second_run, at)).collect()
}

/// Crashes at the point, restarts the board and checks its data. Returns the startup time, or
/// `None` if the point was not reached.
fn try_point(
    (second_run, point): &(bool, CrashPoint),
    first_run: &(tempfile::TempDir, StoreModel),
) -> Option<Duration> {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let mut model = StoreModel::default();
    if *second_run {
        board::copy(&first_run.0.path().join("data"), &data);
        model = first_run.1.clone();
    }
    let completed = point.kill(|strace| run_workload(&data, strace, &mut model, *second_run));
    let board = launch(&data).start(READY_TIME_MAX);
    let age = board.age();
    model.check(&board, &format!("{point:?}"));
    assert!(
        model
            .clone()
            .write(board.address, "after", Some("it takes writes".to_owned())),
        "{point:?}: {}",
        board.log()
    );
    (!completed).then_some(age)
}

#[test]
fn every_crash_point_of_workload_keeps_acknowledged_writes() {
    let first = tempfile::tempdir().expect("a directory");
    let (points, first_run) = isolated(|| {
        let data = first.path().join("data");
        let mut model = StoreModel::default();
        let mut points = crash_points(&data, &mut model, false);
        // Count the second run on a copy, because its crash points must start from what the first
        // run left.
        let copy = tempfile::tempdir().expect("a directory");
        let path = copy.path().join("data");
        board::copy(&data, &path);
        points.extend(crash_points(&path, &mut model.clone(), true));
        (points, (first, model))
    });
    let all = points.len();
    let boots = crash_point::try_all(points, (POINTS_IN_CI, crash_point::WORKERS), |point| {
        try_point(point, &first_run)
    });
    let mut crashed: Vec<_> = boots.iter().flatten().collect();
    crashed.sort();
    let slowest = crashed.last().expect("some points were reached");
    println!(
        "{} of {all} crash points run, {} crashed there, each boots with every acknowledged \
         record; slowest boot {slowest:?} with {} at once",
        boots.len(),
        crashed.len(),
        crash_point::WORKERS
    );
    assert!(
        crashed.len() * 10 >= boots.len() * 8,
        "most points are reached"
    );
}
