//! Kills a board at each disk write while it repairs its journal.
//!
//! The journal is either corrupt in the middle or has a torn last write. Wherever the repair is
//! interrupted, the next start repeats it or finds it done. Records with a valid checksum survive,
//! corrupt ones are never served, and corruption is always reported.

use std::fs;
use std::path::{Path, PathBuf};
use std::sync::atomic::{AtomicUsize, Ordering};

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::board::{self, READY_TIME_MAX, StoreModel, UNAVAILABLE, kill_board, launch, run_cli};
use crate::crash_point::{self, CrashPoint};

/// Number of writes before the damage, each to its own key.
const WRITES: usize = 20;
/// Index of the write that is corrupted.
const CORRUPTED: usize = 7;
/// Number of crash points tried without ROUNDEL_LONG.
const POINTS_IN_CI: usize = 24;
/// Number of quarantined boards that run in parallel.
const QUARANTINE_WORKERS: usize = 8;
/// The log message for a corrupt journal.
const DAMAGE_MESSAGE: &str = "the store's journal is damaged";
/// The problem that a quarantined board reports.
const QUARANTINE_MESSAGE: &str = "storage was damaged or restored from a backup";

fn key(number: usize) -> String {
    format!("key {number}")
}

fn value(number: usize) -> String {
    format!("value number {number} of this log")
}

fn fill(board: &Daemon, consistency: &str) -> StoreModel {
    let mut model = StoreModel::default();
    for number in 0..WRITES {
        let (key, value) = (key(number), Some(value(number)));
        assert!(
            model.write_at(board.address, &key, value, consistency),
            "{}",
            board.log()
        );
    }
    assert_eq!(model.acknowledged, WRITES);
    model
}

fn stats(board: &Daemon) -> String {
    match board.client().try_call("get_node_stats", json!({})) {
        Ok(Ok(stats)) => stats.to_string(),
        other => format!("{other:?}"),
    }
}

/// Returns the journal that contains `value`: its path, its bytes, and the value's offset.
fn journal_with(data: &Path, value: &str) -> (PathBuf, Vec<u8>, usize) {
    let files = fs::read_dir(data.join("store/db")).expect("a store");
    let paths = files.map(|entry| entry.expect("a file").path());
    let journals = paths.filter(|path| path.extension().is_some_and(|e| e == "jnl"));
    let mut found = journals.filter_map(|path| {
        let bytes = fs::read(&path).expect("our file");
        let at = memchr::memmem::find(&bytes, value.as_bytes())?;
        Some((path, bytes, at))
    });
    found.next().expect("a young store has it in its journal")
}

/// Flips one bit of a write in the middle of the journal. Intact writes follow it.
fn damage(data: &Path) {
    let (path, mut bytes, at) = journal_with(data, &value(CORRUPTED));
    bytes[at + 3] ^= 1;
    fs::write(path, bytes).expect("our file");
}

/// Zeroes the end of the last write.
fn tear(data: &Path) {
    let (path, mut bytes, at) = journal_with(data, &value(WRITES - 1));
    bytes[at + 5..].fill(0);
    fs::write(path, bytes).expect("our file");
}

/// Starts a board under strace and lets it repair. Returns whether it finished, and its log.
fn repair(data: &Path, strace: &[&str], done: impl Fn(&str) -> bool) -> (bool, String) {
    let mut board = launch(data).wrapper(strace).spawn(READY_TIME_MAX);
    if !board.wait_ready_or_exit() {
        return (false, board.log());
    }
    let survived = until("the log is mended", READY_TIME_MAX, || {
        let stats = stats(&board);
        match (done(&stats), board.exit_status().is_some()) {
            (_, true) => Ok(false),
            (true, false) => Ok(true),
            (false, false) => Err(stats),
        }
    });
    let log = board.log();
    kill_board(board);
    (survived, log)
}

/// A damaged data directory, with the data that it must have after the repair.
struct DamagedStore {
    directory: tempfile::TempDir,
    model: StoreModel,
}

impl DamagedStore {
    fn copy(&self, to: &Path) {
        board::copy(&self.directory.path().join("data"), to);
    }

    /// Returns the crash points of the repair.
    fn points(&self, done: impl Fn(&str) -> bool) -> Vec<CrashPoint> {
        let copy = tempfile::tempdir().expect("a directory");
        let data = copy.path().join("data");
        self.copy(&data);
        crash_point::enumerate(|strace| repair(&data, strace, done).0)
    }
}

/// Fills a ring of one, kills it, and applies `spoil` to its data directory.
fn damaged_ring_of_one(spoil: impl Fn(&Path)) -> DamagedStore {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let board = launch(&data).start(READY_TIME_MAX);
    let model = fill(&board, "quorum");
    kill_board(board);
    spoil(&data);
    DamagedStore { directory, model }
}

/// Runs `attempt` on a fresh copy of the directory for each point, and asserts that most points
/// were reached.
fn run(
    (what, in_ci, workers): (&str, usize, usize),
    store: &DamagedStore,
    points: Vec<CrashPoint>,
    attempt: impl Fn(&DamagedStore, &CrashPoint, &Path) -> bool + Sync,
) {
    let all = points.len();
    let crashed = crash_point::try_all(points, (in_ci, workers), |point| {
        let directory = tempfile::tempdir().expect("a directory");
        let data = directory.path().join("data");
        store.copy(&data);
        attempt(store, point, &data)
    });
    let died = crashed.iter().filter(|died| **died).count();
    println!(
        "{what}: {} of {all} crash points run, {died} died there",
        crashed.len()
    );
    assert!(died * 10 >= crashed.len() * 8, "most points are reached");
}

/// Restarts the board after a crash, and checks that it has lost nothing that it must keep.
fn restart_and_check(store: &DamagedStore, point: &CrashPoint, data: &Path) -> Daemon {
    let board = launch(data).start(READY_TIME_MAX);
    store.model.clone().check(&board, &format!("{point:?}"));
    board
}

#[test]
fn every_crash_point_of_repairing_corrupt_journal_keeps_valid_records() {
    let counted = |stats: &str| stats.contains("logs_damaged");
    let (mut store, points) = isolated(|| {
        let store = damaged_ring_of_one(damage);
        let points = store.points(counted);
        (store, points)
    });
    store.model.may_have_lost(&key(CORRUPTED));
    run(
        ("damage", POINTS_IN_CI, crash_point::WORKERS),
        &store,
        points,
        |store, point, data| {
            let (completed, log) = point.kill(|strace| repair(data, strace, counted));
            let board = restart_and_check(store, point, data);
            let again =
                board.log().contains(DAMAGE_MESSAGE) || stats(&board).contains("logs_damaged");
            assert!(
                again || log.contains(DAMAGE_MESSAGE),
                "{point:?}: nobody was told"
            );
            !completed
        },
    );
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn every_crash_point_of_repairing_torn_journal_loses_only_torn_write() {
    let counted = |stats: &str| stats.contains("counters");
    let (mut store, points) = isolated(|| {
        let store = damaged_ring_of_one(tear);
        let points = store.points(counted);
        (store, points)
    });
    store.model.may_have_lost(&key(WRITES - 1));
    run(
        ("torn", POINTS_IN_CI, crash_point::WORKERS),
        &store,
        points,
        |store, point, data| {
            let (completed, log) = point.kill(|strace| repair(data, strace, counted));
            let board = restart_and_check(store, point, data);
            let reported = board.log().contains(DAMAGE_MESSAGE) || log.contains(DAMAGE_MESSAGE);
            assert!(!reported, "{point:?}: a torn write is no damage");
            !completed
        },
    );
}

/// Prepares one board of a ring of two with a corrupt journal. Started alone, it stays in
/// quarantine until it reaches the other.
fn damaged_ring_of_two() -> DamagedStore {
    let directory = tempfile::tempdir().expect("a directory");
    let [data, other] = ["data", "other"].map(|name| directory.path().join(name));
    let (board, other) = (
        launch(&data).start(READY_TIME_MAX),
        launch(&other).start(READY_TIME_MAX),
    );
    until("two are one ring", READY_TIME_MAX, || {
        let (_, nodes) = run_cli(&board, &["nodes", "--json"]);
        let alive = nodes.matches("\"alive\":true").count();
        (alive == 2).then_some(()).ok_or(nodes)
    });
    let model = fill(&board, "all");
    kill_board(board);
    kill_board(other);
    damage(&data);
    DamagedStore { directory, model }
}

#[test]
fn every_crash_point_of_repair_leaves_board_quarantined() {
    let is_quarantined = |stats: &str| stats.contains(QUARANTINE_MESSAGE);
    let (mut store, points) = isolated(|| {
        let store = damaged_ring_of_two();
        let points = store.points(is_quarantined);
        (store, points)
    });
    store.model.may_have_lost(&key(CORRUPTED));
    let config = store.directory.path().join("short.toml");
    fs::write(&config, "grace_time_s = 6\n").expect("our directory");
    let config = config.display().to_string();
    let refusals = AtomicUsize::new(0);
    run(
        ("doubt", POINTS_IN_CI, QUARANTINE_WORKERS),
        &store,
        points,
        |store, point, data| {
            let (completed, _) = point.kill(|strace| repair(data, strace, is_quarantined));
            let mut board = launch(data)
                .option("--config", &config)
                .spawn(READY_TIME_MAX);
            assert!(board.wait_ready_or_exit(), "{point:?}: {}", board.log());
            let read = board
                .client()
                .try_call("get", json!({"key": key(0), "consistency": "one"}));
            let status = stats(&board);
            let is_refused = |error: &Value| error["code"] == UNAVAILABLE;
            let refused = matches!(&read, Ok(Err(error)) if is_refused(error));
            assert!(refused || !is_quarantined(&status), "{point:?}: {read:?}");
            refusals.fetch_add(usize::from(refused), Ordering::Relaxed);
            // After the grace time without reaching another board, it serves the valid records that
            // it has.
            until("it continues with the data it has", READY_TIME_MAX, || {
                let stats = stats(&board);
                let is_serving = !is_quarantined(&stats) && stats.contains("doubts_dismissed");
                is_serving.then_some(()).ok_or(stats)
            });
            store
                .model
                .clone()
                .check_at(&board, "one", &format!("{point:?}"));
            !completed
        },
    );
    assert!(refusals.into_inner() > 0, "boards were met in doubt");
}
