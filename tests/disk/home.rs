//! Boards on `lo` that a test starts, stops and damages one by one, as their owner would.

use std::fs;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use roundel_test_support::{namespace, process};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::board::{READY_TIME_MAX, launch, run_cli};

pub const DEADLINE: Duration = Duration::from_secs(60);

/// Boards with a common cluster key.
pub struct Home {
    pub boards: Vec<Option<Daemon>>,
    /// The data directory of each board.
    pub data: Vec<PathBuf>,
    pub directory: tempfile::TempDir,
}

/// Returns text of this length in which every part of 40 bytes is unique.
pub fn content(name: &str, bytes: usize) -> String {
    let mut text = String::with_capacity(bytes + 64);
    while text.len() < bytes {
        text += &format!("<{name}@{}>", text.len());
    }
    text.truncate(bytes);
    text
}

/// Lists the files below a directory, sorted.
pub fn files_below(directory: &Path) -> Vec<PathBuf> {
    let paths = fs::read_dir(directory)
        .into_iter()
        .flatten()
        .map(|it| it.unwrap().path());
    let mut all: Vec<_> = paths
        .flat_map(|it| {
            if it.is_dir() {
                files_below(&it)
            } else {
                vec![it]
            }
        })
        .collect();
    all.sort();
    all
}

/// Runs `roundel extract`, and returns its exit code and output.
pub fn extract(directories: &[&Path], to: &Path) -> (Option<i32>, String) {
    let mut command = process::command(ROUNDEL);
    let output = command
        .arg("extract")
        .args(directories)
        .arg("--to")
        .arg(to)
        .output()
        .unwrap();
    (output.status.code(), namespace::text(&output))
}

impl Home {
    /// Prepares boards without starting them.
    pub fn new(boards: usize) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key = directory.path().join("cluster.key");
        namespace::run(ROUNDEL, &["key", "new", key.to_str().unwrap()]);
        Home {
            boards: (0..boards).map(|_| None).collect(),
            data: (0..boards)
                .map(|at| directory.path().join(at.to_string()))
                .collect(),
            directory,
        }
    }

    pub fn formed(boards: usize) -> Self {
        let mut home = Home::new(boards);
        home.start_all();
        home
    }

    pub fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    /// Starts a board. If `path("roundel.toml")` exists, that is its configuration.
    pub fn spawn(&mut self, at: usize) -> &mut Daemon {
        let launch = launch(&self.data[at]).port(38_400 + at as u16);
        let launch = launch.option("--key-file", self.path("cluster.key"));
        let config = Some(self.path("roundel.toml")).filter(|it| it.exists());
        let launch = launch.optional("--config", config);
        self.boards[at].insert(launch.spawn(READY_TIME_MAX))
    }

    pub fn start(&mut self, at: usize) {
        self.spawn(at).wait_ready();
    }

    pub fn start_all(&mut self) {
        (0..self.boards.len()).for_each(|at| self.start(at));
        self.settle();
    }

    pub fn stop(&mut self, at: usize, signal: Signal) {
        if let Some(mut board) = self.boards[at].take() {
            board.signal(signal);
            board.wait_exit(DEADLINE);
        }
    }

    pub fn kill_all(&mut self) {
        (0..self.boards.len()).for_each(|at| self.stop(at, Signal::SIGKILL));
    }

    pub fn board(&self, at: usize) -> &Daemon {
        self.boards[at].as_ref().expect("it runs")
    }

    pub fn running(&self) -> Vec<usize> {
        Vec::from_iter((0..self.boards.len()).filter(|at| self.boards[*at].is_some()))
    }

    /// Calls a method. Any failure yields null, because the board may be restarting.
    pub fn call(&self, at: usize, method: &str, params: Value) -> Value {
        let result = self.board(at).client().try_call(method, params);
        result.ok().and_then(Result::ok).unwrap_or_default()
    }

    pub fn cli(&self, at: usize, arguments: &[&str]) -> (Option<i32>, String) {
        run_cli(self.board(at), arguments)
    }

    /// Waits until `roundel status` has this text, and returns all of it.
    pub fn wait_for_status(&self, at: usize, text: &str) -> String {
        until(text, DEADLINE, || {
            let (_, status) = self.cli(at, &["status"]);
            if status.contains(text) {
                Ok(status)
            } else {
                Err(status)
            }
        })
    }

    /// Removes the members that do not run, and waits until the rest has replicated everything.
    pub fn settle(&self) {
        let running = self.running();
        let ids = Vec::from_iter(
            running
                .iter()
                .map(|at| self.board(*at).ready_field("id").unwrap()),
        );
        let is_settled = |&at: &usize| {
            let cluster = self.call(at, "get_cluster_state", json!({}));
            let nodes = cluster["cluster"]["nodes"]
                .as_array()
                .cloned()
                .unwrap_or_default();
            for id in nodes.iter().filter_map(|it| it["hash"].as_str()) {
                if !ids.iter().any(|it| id.starts_with(it)) {
                    self.cli(at, &["nodes", "--forget", id]);
                }
            }
            let stats = self.call(at, "get_node_stats", json!({}));
            let is_safe =
                stats["safe_to_unplug"] == true || (ids.len() == 1 && stats["state"] == "active");
            (nodes.len() == ids.len() && is_safe)
                .then_some(())
                .ok_or(stats.to_string())
        };
        until("the ring has settled", DEADLINE, || {
            Vec::from_iter(running.iter().map(is_settled))
                .into_iter()
                .collect::<Result<(), _>>()
        });
    }

    /// Uploads `album/NAME`. Its record has the content type `text/x-NAME`.
    pub fn upload(&self, at: usize, name: &str, bytes: usize) {
        let (line, kind) = (
            format!("PUT /files/album/{name}"),
            format!("Content-Type: text/x-{name}"),
        );
        let client = self.board(at).client();
        let response = client
            .request(
                &line,
                &["Host: localhost", &kind],
                content(name, bytes).as_bytes(),
            )
            .unwrap();
        assert!(response.status < 300, "{}", response.body);
    }

    pub fn has_file(&self, at: usize, name: &str, bytes: usize) -> bool {
        let response = self.board(at).client().get(&format!("/files/album/{name}"));
        response.is_ok_and(|it| it.body == content(name, bytes))
    }

    /// Returns the file of the first block of an upload.
    pub fn first_block(&self, at: usize, name: &str) -> PathBuf {
        let is_it = |path: &PathBuf| {
            fs::read(path).unwrap()[57..].starts_with(content(name, 40).as_bytes())
        };
        files_below(&self.data[at].join("store/large"))
            .into_iter()
            .find(is_it)
            .expect("the block")
    }
}
