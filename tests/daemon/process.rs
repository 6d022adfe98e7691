//! Starts, observes and stops a roundel process.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use roundel::base::id::Id;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process::Process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;

/// Timeout for anything that a single board does, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(15);
/// Limit on a board's memory growth while it receives invalid input.
pub const GROWTH_BYTES_MAX: u64 = 24 * 1_024 * 1_024;
/// Cluster name of all boards in these tests.
pub const CLUSTER: &str = "daemon";

/// The result of a process that was expected to exit.
#[derive(Debug)]
pub struct Exit {
    pub code: Option<i32>,
    pub stderr: String,
}

/// Builds a `roundel run` command for a data directory. Uses `lo` unless `more` names an interface.
pub fn launch(data: &Path, more: &[&str]) -> Launch {
    let launch = Launch::new(ROUNDEL, data).cluster(CLUSTER).name("board");
    match more.contains(&"--interface") {
        true => launch.args(more),
        false => launch.args(more).interface("lo"),
    }
}

/// The command of [`launch`], with debug logs.
pub fn command(data: &Path, more: &[&str]) -> Command {
    let mut command = launch(data, more).command();
    command.env("RUST_LOG", "roundel=debug");
    command
}

/// Runs a command that must exit before the deadline.
pub fn run_to_exit(mut command: Command) -> Exit {
    let mut process = Process::spawn(&mut command);
    Exit {
        code: process.wait_exit(DEADLINE).code(),
        stderr: process.log(),
    }
}

/// Starts a board and waits until it is ready.
pub fn start_board(data: &Path, more: &[&str]) -> Daemon {
    start_logging(data, more, "roundel=debug")
}

/// As [`start_board`], with this in RUST_LOG.
pub fn start_logging(data: &Path, more: &[&str], filter: &str) -> Daemon {
    let process = Process::spawn(command(data, more).env("RUST_LOG", filter));
    let mut daemon = Daemon::new(process, DEADLINE);
    daemon.wait_ready();
    daemon
}

/// The id of a board that is ready.
pub fn id_of(daemon: &Daemon) -> Id {
    let id = daemon.ready_field("id").expect("the board is ready");
    id.parse().expect("an id")
}

/// Asserts that the board is running, reports itself healthy, stores and returns a value, and has
/// logged no error.
pub fn assert_healthy(daemon: &mut Daemon) {
    if let Some(status) = daemon.exit_status() {
        panic!("it ended with {status}: {}", daemon.log());
    }
    let log = daemon.log();
    assert!(
        !log.contains(" ERROR ") && !log.contains("panicked"),
        "{log}"
    );
    // On a busy machine the board may be ready some time before it has founded its ring.
    let value = json!(format!("value of {:?}", Instant::now()));
    until("the board is healthy and takes a value", DEADLINE, || {
        let health = daemon.client().get("/healthz").unwrap();
        if health.status != 200 {
            return Err(format!("{}: {}", health.status, health.body));
        }
        let put = daemon.call("put", json!({"key": "well", "value": value}));
        put.map_err(|error| format!("{error:?}"))
    });
    let read = daemon.call("get", json!({"key": "well"})).expect("a get");
    assert_eq!(read["value"], value);
}

/// Asserts that memory has grown by less than `GROWTH_BYTES_MAX` since `before_bytes` was measured.
pub fn assert_memory_bounded(daemon: &Daemon, before_bytes: u64) {
    let rss_bytes = daemon.anonymous_bytes();
    assert!(
        rss_bytes < before_bytes + GROWTH_BYTES_MAX,
        "it grew from {before_bytes} to {rss_bytes} bytes"
    );
}
