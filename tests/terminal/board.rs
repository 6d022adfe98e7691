//! Boards of one cluster on `lo`.

use std::process::Stdio;
use std::time::Duration;

use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::ROUNDEL;

/// Timeout for every wait, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// Address of the board that the commands connect to.
pub const NODE_ADDRESS: &str = "127.0.0.1:38400";

/// A running board, killed on drop.
pub struct Board {
    daemon: Daemon,
    launch: Launch,
    _directory: TempDir,
}

impl Board {
    /// Starts a board and waits until it is ready.
    pub fn start(name: &str, port: u16) -> Self {
        let directory = tempfile::tempdir().expect("there is room");
        let launch = Launch::new(ROUNDEL, directory.path().join("data"))
            .cluster("terminal")
            .interface("lo")
            .name(name)
            .port(port);
        Board {
            daemon: launch.start(DEADLINE),
            launch,
            _directory: directory,
        }
    }

    /// Kills the process, as a power cut would.
    pub fn kill(&mut self) {
        self.daemon.kill();
    }

    /// Starts the board again on the same data directory.
    pub fn restart(&mut self) {
        self.daemon = self.launch.start(DEADLINE);
    }
}

/// Runs a subcommand without a terminal. Returns the exit code, standard output and standard error.
pub fn roundel(args: &[&str]) -> (i32, String, String) {
    let output = process::command(ROUNDEL)
        .args(args)
        .env("ROUNDEL_NODE", NODE_ADDRESS)
        .stdin(Stdio::null())
        .output()
        .expect("the program runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it prints text");
    let code = output.status.code().expect("no signal ended it");
    (code, text(output.stdout), text(output.stderr))
}

/// Starts attic (at `NODE_ADDRESS`), cellar and roof, and waits until they form one ring.
pub fn ring() -> [Board; 3] {
    let boards = [
        Board::start("attic", 38_400),
        Board::start("cellar", 38_401),
        Board::start("roof", 38_402),
    ];
    until("the boards are one ring", DEADLINE, || {
        let (_, state, _) = roundel(&["call", "get_cluster_state"]);
        let state: Value = serde_json::from_str(&state).unwrap_or_default();
        let nodes = state["cluster"]["nodes"].as_array().map_or(0, Vec::len);
        match (nodes, state["cluster"]["settled"] == true) {
            (3, true) => Ok(()),
            _ => Err(state.to_string()),
        }
    });
    boards
}
