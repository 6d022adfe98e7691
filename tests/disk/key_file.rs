//! Kills a board at each disk write while it creates, rotates and confirms its cluster key. After a
//! restart it has either the old or the new keyring and the same identity, and no acknowledged
//! change is undone.

use std::fs;
use std::path::Path;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::board::{READY_TIME_MAX, kill_board, launch, run_cli};
use crate::crash_point::{self, CrashPoint};

/// Number of crash points tried without ROUNDEL_LONG.
const POINTS_IN_CI: usize = 40;

/// A cluster key's epoch and id.
type KeyVersion = (u64, String);

/// The key state that a board has reported, and the call that it left unanswered.
#[derive(Debug, Default)]
struct ReportedState {
    id: Option<String>,
    key: Option<KeyVersion>,
    confirmed: bool,
    pending: Option<&'static str>,
}

fn key_version(state: &Value) -> KeyVersion {
    let epoch = state["epoch"].as_u64().expect("every answer has it");
    (epoch, state["kid"].as_str().expect("likewise").to_owned())
}

impl ReportedState {
    /// Runs the workload under strace. Returns true if it ran to completion.
    fn run_workload(&mut self, data: &Path, strace: &[&str]) -> bool {
        let mut board = launch(data).wrapper(strace).spawn(READY_TIME_MAX);
        if !board.wait_ready_or_exit() {
            return false;
        }
        self.id = board.ready_field("id");
        self.key = board.ready_field("key").map(|kid| (0, kid));
        let methods = [
            "get_key_state",
            "rotate_key",
            "put",
            "confirm_cluster",
            "rotate_key",
        ];
        for method in methods {
            self.pending = Some(method);
            let params = match method {
                "put" => json!({"key": "k", "value": "v"}),
                _ => json!({}),
            };
            let answer = board.client().try_call(method, params);
            let Ok(Ok(answer)) = answer else {
                until("the board has died", READY_TIME_MAX, || {
                    board
                        .exit_status()
                        .is_some()
                        .then_some(())
                        .ok_or_else(|| format!("{answer:?}"))
                });
                return false;
            };
            if method != "put" {
                self.key = Some(key_version(&answer));
                self.confirmed |= answer["access"] == "keyed";
            }
            self.pending = None;
        }
        kill_board(board);
        true
    }

    fn check(&self, board: &Daemon, what: &str) {
        let id = board.ready_field("id");
        assert!(
            self.id.is_none() || self.id == id,
            "{what}: {self:?}, and then {id:?}"
        );
        let state = match board.client().try_call("get_key_state", json!({})) {
            Ok(Ok(state)) => state,
            other => panic!("{what}: {other:?}: {}", board.log()),
        };
        let found = key_version(&state);
        if let Some(key) = &self.key {
            // Confirming skips an epoch, so that its key outranks one that is rotated in elsewhere
            // meanwhile.
            let next = match self.pending {
                Some("rotate_key") => Some(key.0 + 1),
                Some("confirm_cluster") => Some(key.0 + 2),
                _ => None,
            };
            assert!(
                found == *key || next == Some(found.0),
                "{what}: {self:?}, and then {found:?}"
            );
        }
        let confirmed = state["access"] == "keyed";
        let may_be = self.confirmed || self.pending == Some("confirm_cluster");
        let must_be = self.confirmed;
        assert!(
            confirmed <= may_be && confirmed >= must_be,
            "{what}: {self:?}: {state}"
        );
    }
}

fn try_point(point: &CrashPoint) -> bool {
    let directory = tempfile::tempdir().expect("a directory");
    let data = directory.path().join("data");
    let mut reported = ReportedState::default();
    let completed = point.kill(|strace| reported.run_workload(&data, strace));
    let file = |name| fs::read(data.join(name)).ok();
    let (identity, keyring) = (file("identity.pk8"), file("keyring"));
    let board = launch(&data).start(READY_TIME_MAX);
    let what = format!("{point:?}");
    reported.check(&board, &what);
    assert!(
        identity.is_none() || file("identity.pk8") == identity,
        "{what}: another identity"
    );
    let text = keyring.map(|text| String::from_utf8(text).expect("a keyring is text"));
    if let Some(text) = text {
        let kid = board.ready_field("key");
        let (code, shown) = run_cli(&board, &["key", "show"]);
        assert_eq!(code, Some(0), "{what}: {shown}");
        let (epoch, _) = key_version(&board.call("get_key_state", json!({})).expect("it is asked"));
        let line = format!("\ncurrent {epoch} ");
        assert!(
            text.contains(&line),
            "{what}: the keyring of before was not taken; now {kid:?}"
        );
    }
    let put = board
        .client()
        .try_call("put", json!({"key": "after", "value": "v"}));
    assert!(matches!(put, Ok(Ok(_))), "{what}: {put:?}");
    !completed
}

#[test]
fn every_crash_point_of_key_changes_leaves_old_or_new_keyring() {
    let points = isolated(|| {
        let directory = tempfile::tempdir().expect("a directory");
        let data = directory.path().join("data");
        crash_point::enumerate(|strace| ReportedState::default().run_workload(&data, strace))
    });
    let all = points.len();
    let died = crash_point::try_all(points, (POINTS_IN_CI, crash_point::WORKERS), try_point);
    let count = died.iter().filter(|died| **died).count();
    println!(
        "{} of {all} crash points run, {count} died there",
        died.len()
    );
    assert!(count * 10 >= died.len() * 8, "most points are reached");
}
