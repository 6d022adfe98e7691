//! Disks that return errors: the board keeps doing what it can, and reports the problem.

use std::fs::{self, File};
use std::os::unix::fs::MetadataExt;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::board::{READY_TIME_MAX, UNAVAILABLE, kill_board, launch, run_cli};
use crate::card::Card;

const DEADLINE: Duration = Duration::from_secs(10);

/// An strace attached to a running board, which makes system calls fail until it is dropped.
pub struct Fault {
    strace: Child,
    _directory: tempfile::TempDir,
}

impl Fault {
    /// Attaches to `board`. `inject` has the syntax of strace's `-e inject=`.
    pub fn start(board: &Daemon, inject: &str) -> Self {
        let directory = tempfile::tempdir().expect("a directory");
        let path = directory.path().join("said");
        let call = inject.split(':').next().expect("a split has a first part");
        let strace = Command::new("strace")
            .args(["-f", "-o", "/dev/null", "-p", &board.pid().to_string()])
            .args([
                "-e",
                &format!("trace={call}"),
                "-e",
                &format!("inject={inject}"),
            ])
            .stdin(Stdio::null())
            .stderr(File::create(&path).expect("our file"))
            .spawn()
            .expect("strace runs; tests/install.sh installs it");
        until("strace is attached", DEADLINE, || {
            let text = fs::read_to_string(&path).unwrap_or_default();
            text.contains("attached").then_some(()).ok_or(text)
        });
        Fault {
            strace,
            _directory: directory,
        }
    }
}

impl Drop for Fault {
    fn drop(&mut self) {
        // On SIGTERM strace detaches. SIGKILL would leave the board stopped.
        let _ = kill(Pid::from_raw(self.strace.id() as i32), Signal::SIGTERM);
        let _ = self.strace.wait();
    }
}

fn put(board: &Daemon, key: &str) -> Result<Value, Value> {
    board.call("put", json!({"key": key, "value": key}))
}

fn assert_holds(board: &Daemon, key: &str) {
    let read = board.call("get", json!({"key": key}));
    assert_eq!(
        read.as_ref().map(|read| &read["value"]),
        Ok(&json!(key)),
        "{}",
        board.log()
    );
}

/// Returns the state of the store and the problems that the board reports.
fn health(board: &Daemon) -> (String, String) {
    let stats = board.call("get_node_stats", json!({}));
    let stats = stats.expect("every board says how it is");
    let text = |name: &str| match &stats[name] {
        Value::String(text) => text.clone(),
        other => other.to_string(),
    };
    (text("store"), text("problems"))
}

/// Asserts that both `status` and `doctor` report `what`.
fn assert_reported(board: &Daemon, what: &str) {
    let (_, status) = run_cli(board, &["status"]);
    assert!(
        status.contains(what),
        "status does not say {what:?}: {status}"
    );
    let (code, doctor) = run_cli(board, &["doctor"]);
    assert!(
        doctor.contains(what),
        "doctor does not say {what:?}: {doctor}"
    );
    assert_ne!(code, Some(0), "doctor finds something wrong: {doctor}");
}

#[test]
fn single_sync_failure_leaves_put_indeterminate_and_reopens_store() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let board = launch(&directory.path().join("data")).start(READY_TIME_MAX);
        put(&board, "before").expect("all is well");
        let journal = File::open(directory.path().join("data/store/db/0.jnl")).unwrap();
        let fault = Fault::start(&board, "fdatasync:error=EIO:when=1");
        let error = put(&board, "meanwhile").expect_err("its sync failed");
        assert_eq!(error["code"], UNAVAILABLE, "{error}");
        assert_eq!(error["data"]["outcome"], "unknown", "{error}");
        let (store, problems) = health(&board);
        println!("after one EIO: store {store}, {problems}");
        assert!(
            store == "open" && problems.contains("a commit failed"),
            "{store}: {problems}"
        );
        assert_reported(&board, "a commit failed");
        drop(fault);
        put(&board, "after").expect("the store was opened anew");
        let links = journal.metadata().unwrap().nlink();
        assert_eq!(
            links, 0,
            "nothing is appended after pages that may be unwritten"
        );
        for key in ["before", "after"] {
            assert_holds(&board, key);
        }
        assert_eq!(health(&board), ("open".to_owned(), "[]".to_owned()));
        assert_eq!(
            board.log().matches("reopening the store").count(),
            1,
            "{}",
            board.log()
        );
        kill_board(board);
        let board = launch(&directory.path().join("data")).start(READY_TIME_MAX);
        for key in ["before", "after"] {
            assert_holds(&board, key);
        }
    });
}

#[test]
fn repeated_sync_failure_makes_store_read_only_and_is_reported() {
    isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let board = launch(&directory.path().join("data")).start(READY_TIME_MAX);
        put(&board, "before").expect("all is well");
        let fault = Fault::start(&board, "fdatasync:error=EIO");
        put(&board, "meanwhile").expect_err("its sync failed");
        let error = put(&board, "again").expect_err("the store is read-only");
        assert_eq!(error["code"], UNAVAILABLE, "{error}");
        assert!(error.to_string().contains("worn out"), "{error}");
        drop(fault);
        assert_holds(&board, "before");
        let (store, problems) = health(&board);
        println!("after EIO twice: store {store}, {problems}");
        assert_eq!(store, "read-only", "{problems}");
        assert_reported(&board, "read-only");
        kill_board(board);
        let board = launch(&directory.path().join("data")).start(READY_TIME_MAX);
        assert_holds(&board, "before");
        put(&board, "after").expect("the medium is well again");
    });
}

#[test]
fn status_finds_a_read_only_file_system_without_a_put() {
    isolated(|| {
        let card = Card::new(512);
        let board = launch(&card.path().join("data")).start(READY_TIME_MAX);
        let status = || run_cli(&board, &["status"]).1;
        assert!(!status().contains("Read-only file system"));
        card.turn_read_only();
        until("the disk is reported", DEADLINE, || {
            let status = status();
            status
                .contains("Read-only file system")
                .then_some(())
                .ok_or(status)
        });
        kill_board(board);
    });
}

#[test]
fn read_only_file_system_stops_puts_and_is_reported() {
    isolated(|| {
        let card = Card::new(512);
        let mut board = launch(&card.path().join("data")).start(READY_TIME_MAX);
        put(&board, "before").expect("all is well");
        card.turn_read_only();
        let first = put(&board, "meanwhile").expect_err("nothing can be written");
        let error = put(&board, "again").expect_err("nothing can be written");
        println!("on a read-only card: {first}, then {error}");
        assert_eq!(error["code"], UNAVAILABLE, "{error}");
        let (store, problems) = health(&board);
        println!("on a read-only card: store {store}, {problems}");
        assert!(
            matches!(store.as_str(), "read-only" | "closed"),
            "{store}: {problems}"
        );
        assert_reported(&board, &store);
        assert!(board.is_running());
        // The board restarts without its disk, which drops a request that it has just accepted.
        until("the board reads the disk", READY_TIME_MAX * 2, || {
            let read = board.client().try_call("get", json!({"key": "before"}));
            read.map_err(|it| it.to_string())?
                .map_err(|it| it.to_string())
        });
        assert_holds(&board, "before");
        kill_board(board);
        card.remount();
        let board = launch(&card.path().join("data")).start(READY_TIME_MAX);
        assert_holds(&board, "before");
        put(&board, "after").expect("the card is well again");
    });
}
