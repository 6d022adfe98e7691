//! A ring of real boards on the loopback interface.

use std::net::{TcpListener, UdpSocket};
use std::path::PathBuf;
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::ROUNDEL;

/// The timeout of every wait, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(60);
/// The size of a usual ring.
pub const BOARDS: usize = 3;

/// Boards with one cluster name. They are told no address of each other.
pub struct Ring {
    pub boards: Vec<Daemon>,
    pub cluster: String,
    pub launches: Vec<Launch>,
    key_file: Option<PathBuf>,
    directory: TempDir,
}

impl Ring {
    /// Starts boards that have no cluster key, as from newly flashed SD cards.
    pub fn unconfigured(test: &str, boards: usize) -> Self {
        Ring::empty(test).start(boards)
    }

    /// Starts three boards that share a cluster key.
    pub fn with_key(test: &str) -> Self {
        let mut ring = Ring::empty(test);
        let key_file = ring.directory.path().join("cluster.key");
        std::fs::write(&key_file, ClusterKey::new(0, [7; 32]).to_text()).unwrap();
        ring.key_file = Some(key_file);
        ring.start(BOARDS)
    }

    /// Starts one more board, and waits until it has joined.
    pub fn add_board(&mut self) {
        self.spawn_board();
        self.wait_until_complete();
    }

    /// Kills all boards, and starts them again from their disks.
    pub fn kill_and_restart(&mut self) {
        self.boards.iter_mut().for_each(|board| board.kill());
        self.boards = self.launches.iter().map(|it| it.start(DEADLINE)).collect();
        self.wait_until_complete();
    }

    /// Returns the data directory of a board.
    pub fn data(&self, board: usize) -> PathBuf {
        self.directory.path().join(board.to_string())
    }

    /// Calls a method, and retries while the ring recovers.
    pub fn call(&self, board: usize, method: &str, params: Value) -> Value {
        until(method, DEADLINE, || {
            let result = self.boards[board].call(method, params.clone());
            result.map_err(|error| error.to_string())
        })
    }

    pub fn put(&self, board: usize, key: &str, value: u32) {
        self.call(board, "put", json!({"key": key, "value": value}));
    }

    pub fn get(&self, board: usize, key: &str) -> Value {
        self.call(board, "get", json!({"key": key}))["value"].take()
    }

    fn empty(test: &str) -> Self {
        Ring {
            boards: Vec::new(),
            cluster: format!("{test}-{}", std::process::id()),
            launches: Vec::new(),
            key_file: None,
            directory: tempfile::tempdir().unwrap(),
        }
    }

    fn start(mut self, boards: usize) -> Self {
        (0..boards).for_each(|_| self.spawn_board());
        self.wait_until_complete();
        self
    }

    fn spawn_board(&mut self) {
        let data = self.data(self.boards.len());
        let launch = Launch::new(ROUNDEL, data)
            .cluster(&self.cluster)
            .interface("lo")
            .port(free_port())
            .optional("--key-file", self.key_file.as_ref());
        self.boards.push(launch.start(DEADLINE));
        self.launches.push(launch);
    }

    /// Waits until each board lists all of them as active.
    pub fn wait_until_complete(&self) {
        for board in 0..self.boards.len() {
            until("the ring is complete", DEADLINE, || {
                let state = self.call(board, "get_cluster_state", json!({}));
                let nodes = state["cluster"]["nodes"].as_array().into_iter().flatten();
                let active = nodes.filter(|it| it["state"] == "active" && it["alive"] == true);
                let is_settled = state["cluster"]["settled"] == true;
                let is_complete = active.count() == self.boards.len() && is_settled;
                is_complete.then_some(()).ok_or(state.to_string())
            });
        }
    }
}

/// Returns an unused port below Linux's ephemeral range, so that no client takes it while its
/// board restarts.
pub fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 20_000 + (std::process::id() % 250) as u16 * 40;
    let is_free = |port: &u16| {
        let at = ("0.0.0.0", *port);
        TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok()
    };
    let mut ports = (0..100).map(|_| first + NEXT.fetch_add(1, Ordering::Relaxed));
    ports.find(is_free).expect("a free port")
}
