//! One board on a data directory, perhaps under strace, and what it was told to keep.

use std::collections::BTreeMap;
use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::{namespace, process};
use serde_json::json;

use crate::ROUNDEL;

/// A board is ready, or has ended, within this.
pub const READY_TIME_MAX: Duration = Duration::from_secs(30);
/// "The key has no value".
pub const NOT_FOUND: i64 = -32_004;
/// "Unavailable", with the reason.
pub const UNAVAILABLE: i64 = -32_003;

/// Copies a data directory whose board does not run.
pub fn copy(from: &Path, to: &Path) {
    let [from, to] = [from, to].map(|path| path.display().to_string());
    namespace::run("cp", &["-a", &from, &to]);
}

/// `roundel run` on `lo`. The board is alone in its ring unless others are started beside it.
pub fn launch(data: &Path) -> Launch {
    let launch = Launch::new(ROUNDEL, data).cluster("disk");
    launch.name("board").interface("lo")
}

/// A command of the program that asks this board; its exit code, and both its outputs.
pub fn ask(board: &Daemon, arguments: &[&str]) -> (Option<i32>, String) {
    let output = process::command(ROUNDEL)
        .args(arguments)
        .args(["--node", &board.at.to_string()])
        .output()
        .expect("the program runs");
    (output.status.code(), namespace::text(&output))
}

/// Kills it: no farewell, no sync. What traces it ends by itself then.
pub fn kill_board(mut board: Daemon) {
    let pid = board.pid();
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    match children
        .ok()
        .and_then(|children| children.trim().parse().ok())
    {
        Some(traced) => {
            // It may die of its own crash point meanwhile.
            let _ = kill(Pid::from_raw(traced), Signal::SIGKILL);
            board.wait();
        }
        None => board.kill(),
    }
}

/// Enough of a value to tell it from others.
fn start_of(value: &str) -> &str {
    &value[..value.len().min(24)]
}

/// What a key may hold: the last acknowledged value, or one whose write was not answered.
#[derive(Clone, Debug, Default)]
struct Held {
    acknowledged: Option<String>,
    uncertain: Vec<Option<String>>,
}

/// Every key that was written, with what may be under it.
#[derive(Clone, Debug, Default)]
pub struct Kept {
    keys: BTreeMap<String, Held>,
    /// Writes that were acknowledged.
    pub acknowledged: usize,
}

impl Kept {
    /// Puts, or with no value removes; false when the board does not answer any more.
    pub fn write(&mut self, to: SocketAddr, key: &str, value: Option<String>) -> bool {
        self.write_unless(to, key, value, "quorum", || false)
    }

    /// The same, on as many copies as `consistency` says.
    pub fn write_at(
        &mut self,
        to: SocketAddr,
        key: &str,
        value: Option<String>,
        consistency: &str,
    ) -> bool {
        self.write_unless(to, key, value, consistency, || false)
    }

    /// The same; an answer is no acknowledgement when `is_void` holds once it has come.
    pub fn write_unless(
        &mut self,
        to: SocketAddr,
        key: &str,
        value: Option<String>,
        consistency: &str,
        is_void: impl FnOnce() -> bool,
    ) -> bool {
        let client = Client::new(to, READY_TIME_MAX);
        let answer = match &value {
            Some(value) => {
                let put = json!({"key": key, "value": value, "consistency": consistency});
                client.try_call("put", put)
            }
            None => client.try_call("remove", json!({"key": key, "consistency": consistency})),
        };
        let held = self.keys.entry(key.to_owned()).or_default();
        match answer {
            Ok(Ok(_)) if !is_void() => {
                *held = Held {
                    acknowledged: value,
                    uncertain: Vec::new(),
                };
                self.acknowledged += 1;
                true
            }
            Ok(Err(error)) if value.is_none() && error["code"] == NOT_FOUND => true,
            answer => {
                held.uncertain.push(value);
                answer.is_ok()
            }
        }
    }

    /// The medium has lost what this key was last given: what it held before is there as well.
    pub fn may_have_lost(&mut self, key: &str) {
        let held = self.keys.get_mut(key).expect("it was written");
        held.uncertain.push(None);
    }

    /// How many keys there are.
    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Reads every key; what is there is settled from then on.
    ///
    /// # Panics
    /// When one holds what it may not.
    pub fn check(&mut self, board: &Daemon, what: &str) {
        self.check_at(board, "quorum", what);
    }

    /// The same, of as many copies as `consistency` says.
    pub fn check_at(&mut self, board: &Daemon, consistency: &str, what: &str) {
        for (key, held) in &mut self.keys {
            let get = json!({"key": key, "consistency": consistency});
            let read = board.client().try_call("get", get);
            let found = match read {
                Ok(Ok(read)) => read["value"].as_str().map(str::to_owned),
                Ok(Err(error)) if error["code"] == NOT_FOUND => None,
                other => panic!("{what}: {key}: {other:?}: {}", board.log()),
            };
            let allowed = held.acknowledged == found || held.uncertain.contains(&found);
            assert!(
                allowed,
                "{what}: LOST: {key} was acknowledged as {:?}, holds {found:?}; \
                 unanswered {:?}",
                held.acknowledged.as_deref().map(start_of),
                held.uncertain
                    .iter()
                    .map(|value| value.as_deref().map(start_of))
                    .collect::<Vec<_>>(),
                found = found.as_deref().map(start_of)
            );
            *held = Held {
                acknowledged: found,
                uncertain: Vec::new(),
            };
        }
    }
}
