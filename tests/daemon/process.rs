//! A roundel process: started, watched and ended.

use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use roundel::base::id::Id;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process::Process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;

/// Everything a board on its own does is done within this, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(15);
/// What a board may grow by while it is sent rubbish.
pub const GROWTH_BYTES_MAX: u64 = 24 * 1_024 * 1_024;
/// The cluster of every board here.
pub const CLUSTER: &str = "daemon";

/// How a process ended that was not meant to run on.
#[derive(Debug)]
pub struct Ended {
    /// The exit code.
    pub code: Option<i32>,
    /// Standard error.
    pub said: String,
}

/// `roundel run` on a data directory, on `lo` unless told otherwise.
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

/// Starts a process that must end by itself.
pub fn ends(mut command: Command) -> Ended {
    let mut process = Process::spawn(&mut command);
    Ended {
        code: process.wait_exit(DEADLINE).code(),
        said: process.log(),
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

/// It lives, says that it is well, takes a value and gives it back, and has logged no error.
pub fn assert_well(daemon: &mut Daemon) {
    if let Some(status) = daemon.exit_status() {
        panic!("it ended with {status}: {}", daemon.log());
    }
    let log = daemon.log();
    assert!(
        !log.contains(" ERROR ") && !log.contains("panicked"),
        "{log}"
    );
    // On a busy machine it may be ready a while before it has founded its ring.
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

/// It has not grown beyond bounds since `before_bytes` was measured.
pub fn assert_small(daemon: &Daemon, before_bytes: u64) {
    let rss_bytes = daemon.rss_bytes();
    assert!(
        rss_bytes < before_bytes + GROWTH_BYTES_MAX,
        "it grew from {before_bytes} to {rss_bytes} bytes"
    );
}
