//! One board process on a data directory, optionally under strace, and a model of the writes sent
//! to it.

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

/// Deadline for a board to be ready or to exit.
pub const READY_TIME_MAX: Duration = Duration::from_secs(30);
/// Error code for "the key has no value".
pub const NOT_FOUND: i64 = -32_004;
/// Error code for "unavailable".
pub const UNAVAILABLE: i64 = -32_003;

/// Copies a data directory. Its board must not be running.
pub fn copy(from: &Path, to: &Path) {
    let [from, to] = [from, to].map(|path| path.display().to_string());
    namespace::run("cp", &["-a", &from, &to]);
}

/// `roundel run` on `lo`. The board is alone in its ring unless others are started beside it.
pub fn launch(data: &Path) -> Launch {
    let launch = Launch::new(ROUNDEL, data).cluster("disk");
    launch.name("board").interface("lo")
}

/// Runs a `roundel` command against this board. Returns its exit code, and its stdout followed by
/// its stderr.
pub fn run_cli(board: &Daemon, arguments: &[&str]) -> (Option<i32>, String) {
    let output = process::command(ROUNDEL)
        .args(arguments)
        .args(["--node", &board.address.to_string()])
        .output()
        .expect("the program runs");
    (output.status.code(), namespace::text(&output))
}

/// Kills the board with SIGKILL: no goodbye and no sync. A tracer then exits by itself.
pub fn kill_board(mut board: Daemon) {
    let pid = board.pid();
    let children = fs::read_to_string(format!("/proc/{pid}/task/{pid}/children"));
    match children
        .ok()
        .and_then(|children| children.trim().parse().ok())
    {
        Some(traced) => {
            // The board may have died at its crash point in the meantime.
            let _ = kill(Pid::from_raw(traced), Signal::SIGKILL);
            board.wait();
        }
        None => board.kill(),
    }
}

/// Returns a prefix that is long enough to identify the value in a message.
fn prefix_of(value: &str) -> &str {
    &value[..value.len().min(24)]
}

/// The values that a key may have: the last acknowledged one, or any whose write was not
/// acknowledged.
#[derive(Clone, Debug, Default)]
struct AllowedValues {
    acknowledged: Option<String>,
    uncertain: Vec<Option<String>>,
}

/// A model of the store: every key that was written, with the values that it may have.
#[derive(Clone, Debug, Default)]
pub struct StoreModel {
    keys: BTreeMap<String, AllowedValues>,
    /// Number of acknowledged writes.
    pub acknowledged: usize,
}

impl StoreModel {
    /// Puts `value`, or removes the key if it is `None`. Returns false if the board no longer
    /// responds.
    pub fn write(&mut self, to: SocketAddr, key: &str, value: Option<String>) -> bool {
        self.write_unless(to, key, value, "quorum", || false)
    }

    /// Like `write`, at the given consistency level.
    pub fn write_at(
        &mut self,
        to: SocketAddr,
        key: &str,
        value: Option<String>,
        consistency: &str,
    ) -> bool {
        self.write_unless(to, key, value, consistency, || false)
    }

    /// Like `write_at`, but a reply does not count as an acknowledgement if `is_void` is true when
    /// it arrives.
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
        let entry = self.keys.entry(key.to_owned()).or_default();
        match answer {
            Ok(Ok(_)) if !is_void() => {
                *entry = AllowedValues {
                    acknowledged: value,
                    uncertain: Vec::new(),
                };
                self.acknowledged += 1;
                true
            }
            Ok(Err(error)) if value.is_none() && error["code"] == NOT_FOUND => true,
            answer => {
                entry.uncertain.push(value);
                answer.is_ok()
            }
        }
    }

    /// Allows `key` to be missing, because the test has destroyed its write on disk.
    pub fn may_have_lost(&mut self, key: &str) {
        let entry = self.keys.get_mut(key).expect("it was written");
        entry.uncertain.push(None);
    }

    pub fn len(&self) -> usize {
        self.keys.len()
    }

    /// Reads every key. The value found becomes the only allowed one.
    ///
    /// # Panics If a key has a value that the model does not allow.
    pub fn check(&mut self, board: &Daemon, what: &str) {
        self.check_at(board, "quorum", what);
    }

    /// Like `check`, at the given consistency level.
    pub fn check_at(&mut self, board: &Daemon, consistency: &str, what: &str) {
        for (key, entry) in &mut self.keys {
            let get = json!({"key": key, "consistency": consistency});
            let read = board.client().try_call("get", get);
            let found = match read {
                Ok(Ok(read)) => read["value"].as_str().map(str::to_owned),
                Ok(Err(error)) if error["code"] == NOT_FOUND => None,
                other => panic!("{what}: {key}: {other:?}: {}", board.log()),
            };
            let allowed = entry.acknowledged == found || entry.uncertain.contains(&found);
            assert!(
                allowed,
                "{what}: LOST: {key} was acknowledged as {:?}, holds {found:?}; \
                 unanswered {:?}",
                entry.acknowledged.as_deref().map(prefix_of),
                entry
                    .uncertain
                    .iter()
                    .map(|value| value.as_deref().map(prefix_of))
                    .collect::<Vec<_>>(),
                found = found.as_deref().map(prefix_of)
            );
            *entry = AllowedValues {
                acknowledged: found,
                uncertain: Vec::new(),
            };
        }
    }
}
