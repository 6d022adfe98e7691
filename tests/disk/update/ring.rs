//! A ring on loopback whose boards may each run another program.

use std::fs;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::Duration;

use nix::sys::signal::Signal::SIGTERM;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::namespace::run;
use roundel_test_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

/// The timeout of every wait, long enough for a busy machine.
pub const DEADLINE: Duration = Duration::from_secs(90);
/// The setting of the SD card image and the Debian package: a stopped board stays a member.
pub const STAYS_MEMBER: &str = "on_terminate = 'stop'";

/// A store format, with its number in the file `store/format`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Keys = 2,
    Files = 3,
    History = 4,
}

/// Boards with one cluster key. They must run in a network namespace of their own.
pub struct Ring {
    boards: Vec<Daemon>,
    cluster: &'static str,
    first_port: u16,
    directory: TempDir,
}

impl Ring {
    /// Starts `size` boards of `program` with the settings `config`, and waits for their ring.
    pub fn start(
        cluster: &'static str,
        first_port: u16,
        size: usize,
        program: &Path,
        config: &str,
    ) -> Self {
        let mut ring = Ring {
            boards: Vec::new(),
            cluster,
            first_port,
            directory: tempfile::tempdir().unwrap(),
        };
        fs::write(ring.path("roundel.toml"), config).unwrap();
        let key_file = ring.path("cluster.key");
        let arguments = ["key", "new", key_file.to_str().unwrap()];
        run(program.to_str().unwrap(), &arguments);
        ring.boards = (0..size).map(|at| ring.launch(at, program)).collect();
        ring.wait_until_complete();
        ring
    }

    pub fn size(&self) -> usize {
        self.boards.len()
    }

    pub fn name(&self, at: usize) -> String {
        format!("{}-{at}", self.cluster)
    }

    /// The address of a board, which stays the same across restarts.
    pub fn address(&self, at: usize) -> SocketAddr {
        ([127, 0, 0, 1], self.first_port + at as u16).into()
    }

    pub fn client(&self, at: usize) -> Client {
        Client::new(self.address(at), DEADLINE)
    }

    /// Calls a method, and retries while the ring recovers.
    pub fn call(&self, at: usize, method: &str, params: Value) -> Value {
        let what = format!("{method} {params} through {}", self.name(at));
        until(&what, DEADLINE, || {
            let result = self.client(at).call(method, params.clone());
            result.map_err(|error| error.to_string())
        })
    }

    /// Repeats a call until its result meets a condition.
    pub fn wait_for(&self, at: usize, method: &str, params: Value, is: impl Fn(&Value) -> bool) {
        let what = format!("the result of {method} {params} through {}", self.name(at));
        until(&what, DEADLINE, || {
            let result = self.call(at, method, params.clone());
            is(&result).then_some(()).ok_or_else(|| result.to_string())
        });
    }

    /// Gives a ring of an earlier release this format, and the bucket `load` if it can have one.
    pub fn raise_to(&self, format: Format) {
        if format != Format::Keys {
            self.call(0, "set_bucket", json!({"bucket": "load"}));
        }
        if format == Format::History {
            self.call(
                0,
                "set_history",
                json!({"bucket": "load", "keep_s": 86_400}),
            );
        }
        self.wait_for_format(format);
    }

    pub fn wait_for_format(&self, format: Format) {
        let expected = (format as u8).to_string();
        for at in 0..self.size() {
            until(
                &format!("{} has {format:?}", self.name(at)),
                DEADLINE,
                || {
                    let found =
                        fs::read_to_string(self.path(&format!("{at}/store/format"))).unwrap();
                    let is_reached = found.split_whitespace().last() == Some(&expected);
                    is_reached.then_some(()).ok_or(found)
                },
            );
        }
    }

    /// Replaces the program of a board, by the steps of `docs/operating/upgrading.md`.
    pub fn install(&mut self, at: usize, program: &Path) {
        if self.size() > 1 {
            self.wait_for(at, "get_node_stats", json!({}), |it| {
                it["safe_to_unplug"] == true
            });
        }
        self.stop(at);
        self.resume(at, program);
        self.wait_until_complete();
    }

    pub fn stop(&mut self, at: usize) {
        self.boards[at].signal(SIGTERM);
        assert!(self.boards[at].wait_exit(DEADLINE).success());
    }

    /// Starts a stopped board.
    pub fn resume(&mut self, at: usize, program: &Path) {
        self.boards[at] = self.launch(at, program);
    }

    /// Waits until each board lists all of them as active.
    pub fn wait_until_complete(&self) {
        for at in 0..self.size() {
            self.wait_for(at, "get_cluster_state", json!({}), |state| {
                let nodes = state["cluster"]["nodes"].as_array().into_iter().flatten();
                let active = nodes.filter(|it| it["state"] == "active" && it["alive"] == true);
                active.count() == self.size() && state["cluster"]["settled"] == true
            });
        }
    }

    /// Waits until no board reports a problem about releases, except for those with these codes.
    pub fn wait_for_no_release_problem(&self, except: &[&str]) {
        for at in 0..self.size() {
            until("no problem is about releases", DEADLINE, || {
                let mut problems = self.release_problems(at);
                problems.retain(|it| !except.iter().any(|code| it["code"] == *code));
                let report = || format!("{}: {}", self.name(at), json!(problems));
                problems.is_empty().then_some(()).ok_or_else(report)
            });
        }
    }

    /// Returns the problems about releases and formats that a board reports. It must run a release
    /// whose problems have codes.
    fn release_problems(&self, at: usize) -> Vec<Value> {
        let mut health = self.call(at, "get_health", json!({}));
        let mut alerts: Vec<Value> = serde_json::from_value(health["alerts"].take()).unwrap();
        alerts.retain(|alert| {
            let code = alert["code"].as_str().unwrap();
            code.starts_with("release_") || code.starts_with("format_")
        });
        alerts
    }

    fn path(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn launch(&self, at: usize, program: &Path) -> Daemon {
        Launch::new(program, self.path(&at.to_string()))
            .cluster(self.cluster)
            .name(&self.name(at))
            .interface("lo")
            .port(self.address(at).port())
            .option("--config", self.path("roundel.toml"))
            .option("--key-file", self.path("cluster.key"))
            .start(DEADLINE)
    }
}
