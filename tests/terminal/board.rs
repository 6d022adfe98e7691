//! Boards of one cluster on `lo`.

use std::process::Stdio;
use std::time::Duration;

use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::Value;
use tempfile::TempDir;

use crate::ROUNDEL;

/// Everything here happens within this, even on a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(30);
/// The board that is asked listens here.
pub const ASKED: &str = "127.0.0.1:38400";

/// A board that runs; killed when this goes out of scope.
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

    /// Ends it as a power cut does.
    pub fn kill(&mut self) {
        self.daemon.kill();
    }

    /// Starts it again with what it had.
    pub fn restart(&mut self) {
        self.daemon = self.launch.start(DEADLINE);
    }
}

/// Runs a verb without a terminal: exit code, standard output, standard error.
pub fn roundel(args: &[&str]) -> (i32, String, String) {
    let output = process::command(ROUNDEL)
        .args(args)
        .env("ROUNDEL_NODE", ASKED)
        .stdin(Stdio::null())
        .output()
        .expect("the program runs");
    let text = |bytes: Vec<u8>| String::from_utf8(bytes).expect("it prints text");
    let code = output.status.code().expect("no signal ended it");
    (code, text(output.stdout), text(output.stderr))
}

/// Three boards that have become one ring: attic (which is asked), cellar and roof.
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
