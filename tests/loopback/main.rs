//! Real boards on the loopback interface. These tests need neither root nor other programs, so they
//! are part of `cargo test`. Each ring has its own cluster name and ports.

use std::net::{TcpListener, UdpSocket};
use std::sync::atomic::{AtomicU16, Ordering};
use std::time::Duration;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

const ROUNDEL: &str = roundel_test_support::program!();
const DEADLINE: Duration = Duration::from_secs(60);
const BOARDS: usize = 3;

/// Returns an unused port below Linux's ephemeral range, so that no client takes it while its
/// board restarts.
fn free_port() -> u16 {
    static NEXT: AtomicU16 = AtomicU16::new(0);
    let first = 20_000 + (std::process::id() % 500) as u16 * 20;
    let is_free = |port: &u16| {
        let at = ("0.0.0.0", *port);
        TcpListener::bind(at).is_ok() && UdpSocket::bind(at).is_ok()
    };
    let mut ports = (0..100).map(|_| first + NEXT.fetch_add(1, Ordering::Relaxed));
    ports.find(is_free).expect("a free port")
}

/// Three boards that share a cluster key.
struct Ring {
    boards: Vec<Daemon>,
    launches: Vec<Launch>,
    _directory: TempDir,
}

impl Ring {
    fn form(test: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let key_file = directory.path().join("cluster.key");
        let key = ClusterKey::new(0, [7; 32]).to_text();
        std::fs::write(&key_file, key).unwrap();
        let launch = |index: usize| {
            Launch::new(ROUNDEL, directory.path().join(index.to_string()))
                .cluster(&format!("{test}-{}", std::process::id()))
                .interface("lo")
                .port(free_port())
                .option("--key-file", &key_file)
        };
        let mut ring = Ring {
            boards: Vec::new(),
            launches: (0..BOARDS).map(launch).collect(),
            _directory: directory,
        };
        ring.start();
        ring
    }

    /// Starts all boards and waits until each lists all of them as active.
    fn start(&mut self) {
        self.boards = self.launches.iter().map(|it| it.start(DEADLINE)).collect();
        for board in 0..BOARDS {
            until("the ring is complete", DEADLINE, || {
                let state = self.call(board, "get_cluster_state", json!({}));
                let nodes = state["cluster"]["nodes"].as_array().into_iter().flatten();
                let active = nodes.filter(|it| it["state"] == "active" && it["alive"] == true);
                let is_complete = active.count() == BOARDS && state["cluster"]["settled"] == true;
                is_complete.then_some(()).ok_or(state.to_string())
            });
        }
    }

    /// Calls a method, and retries while the ring recovers.
    fn call(&self, board: usize, method: &str, params: Value) -> Value {
        until(method, DEADLINE, || {
            let result = self.boards[board].call(method, params.clone());
            result.map_err(|error| error.to_string())
        })
    }

    fn put(&self, board: usize, key: &str, value: u32) {
        self.call(board, "put", json!({"key": key, "value": value}));
    }

    fn get(&self, board: usize, key: &str) -> Value {
        self.call(board, "get", json!({"key": key}))["value"].take()
    }
}

#[test]
fn values_survive_a_crash_of_the_board_that_wrote_them() {
    let mut ring = Ring::form("crash");
    ring.put(0, "lamp", 1);
    ring.boards[0].kill();
    assert_eq!(ring.get(1, "lamp"), 1);
    ring.put(1, "lamp", 2);
    assert_eq!(ring.get(2, "lamp"), 2);
}

#[test]
fn ordinary_and_strong_keys_survive_a_crash_of_all_boards() {
    let mut ring = Ring::form("outage");
    ring.put(0, "lamp", 1);
    ring.put(1, "strong/door", 2);
    ring.boards.iter_mut().for_each(|board| board.kill());
    ring.start();
    for board in 0..BOARDS {
        assert_eq!(ring.get(board, "lamp"), 1);
        assert_eq!(ring.get(board, "strong/door"), 2);
    }
}

#[test]
fn a_script_defined_on_one_board_runs_on_the_others() {
    let ring = Ring::form("script");
    let code = "function double(n) { return 2 * n }";
    ring.call(0, "set_method", json!({"name": "double", "code": code}));
    for board in 1..BOARDS {
        assert_eq!(ring.call(board, "double", json!(21)), 42);
    }
}

#[test]
fn the_demo_runs_to_its_end() {
    let mut demo = process::bound_command(ROUNDEL);
    let output = demo.args(["demo", "--once"]).output().unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{printed}{errors}");
    assert!(printed.contains("no data is lost"), "{printed}");
    assert!(printed.contains("read the file back"), "{printed}");
}
