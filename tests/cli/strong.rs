//! `roundel lock` and `roundel watch` against boards that stop responding, reject requests or have
//! discarded old changes.

use std::io::{BufRead, BufReader, Read};
use std::net::SocketAddr;
use std::process::{Child, Command, Stdio};
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::process;
use serde_json::{Value, json};

use crate::fake::FakeBoard;
use crate::{ROUNDEL, code, command, error, result, text};

const TTL: Duration = Duration::from_secs(5);
/// Starts a process that ignores SIGTERM and keeps standard output open while it runs.
const IGNORES_SIGTERM: &str = "trap '' TERM; sleep 30 & echo in; wait";

pub fn cluster(other: Option<SocketAddr>) -> String {
    let node = |at: SocketAddr| {
        json!({"hash": "ab", "addr": at.ip(), "port": at.port(), "state": "active",
            "alive": true, "for_ms": 1})
    };
    let nodes: Vec<_> = other.into_iter().map(node).collect();
    result(json!({"cluster": {"name": "home", "nodes": nodes}}))
}

/// A fake board that grants every lock and stops responding after `renewals` renewals. Also returns
/// the time of the first renewal.
fn granting_board(
    renewals: usize,
    other: Option<SocketAddr>,
) -> (FakeBoard, Arc<OnceLock<Instant>>) {
    let (count, first) = (AtomicUsize::new(0), Arc::new(OnceLock::new()));
    let renewed = first.clone();
    let board = FakeBoard::new(move |method, _| {
        if method == "get_cluster_state" {
            return cluster(other);
        }
        if method == "renew_lease" {
            renewed.get_or_init(Instant::now);
            if count.fetch_add(1, Ordering::Relaxed) >= renewals {
                thread::sleep(6 * TTL);
            }
        }
        result(json!({"lease": 7, "ttl_s": 5}))
    });
    (board, first)
}

/// Runs roundel under `env` with this signal option, so that the signal dispositions that the tests
/// inherited do not matter.
pub fn with_signals(option: &str) -> Command {
    let mut command = process::command("env");
    command.args([option, ROUNDEL]);
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn lock(board: &FakeBoard, script: &str) -> Child {
    let at = board.address.to_string();
    let mut lock = with_signals("--default-signal");
    lock.args(["lock", "backup", "--ttl", "5s", "--node", &at]);
    lock.args(["--", "sh", "-c", script]).spawn().unwrap()
}

/// Waits for the command's first line, runs `act`, and reads the output until all its processes
/// have exited.
fn after_start(holder: &mut Child, act: impl FnOnce(Pid)) -> String {
    let mut output = BufReader::new(holder.stdout.take().unwrap());
    let mut printed = String::new();
    output.read_line(&mut printed).unwrap();
    act(Pid::from_raw(holder.id() as i32));
    output.read_to_string(&mut printed).unwrap();
    printed
}

#[test]
#[ignore = "depends on real time: ./tests/run lab"]
fn unresponsive_command_is_killed_before_lease_expires() {
    let (board, renewed) = granting_board(1, None);
    let mut holder = lock(&board, IGNORES_SIGTERM);
    assert_eq!(after_start(&mut holder, drop), "in\n");
    let lived = renewed.get().unwrap().elapsed();
    assert!(lived < TTL, "{lived:?}");
    assert_eq!(holder.wait().unwrap().code(), Some(6));
}

#[test]
#[ignore = "depends on real time: ./tests/run lab"]
fn command_does_not_outlive_lease_of_killed_holder() {
    let (board, renewed) = granting_board(usize::MAX, None);
    let mut holder = lock(&board, &format!("sleep 0.5; {IGNORES_SIGTERM}"));
    let printed = after_start(&mut holder, |id| kill(id, Signal::SIGKILL).unwrap());
    assert_eq!(printed, "in\n");
    let lived = renewed.get().unwrap().elapsed();
    assert!(lived < TTL, "{lived:?}");
    holder.wait().unwrap();
}

#[test]
fn sighup_is_forwarded_and_lock_released() {
    let (board, _) = granting_board(usize::MAX, None);
    let script = "trap 'echo out; exit 3' HUP; sleep 30 & sleep 1; echo in; wait";
    let mut holder = lock(&board, script);
    let printed = after_start(&mut holder, |id| kill(id, Signal::SIGHUP).unwrap());
    assert_eq!(printed, "in\nout\n");
    assert_eq!(holder.wait().unwrap().code(), Some(3));
    assert!(board.requests().iter().any(|it| it.contains("end_lease")));
}

#[test]
#[ignore = "depends on real time: ./tests/run lab"]
fn lease_renewal_fails_over_to_another_board() {
    let (other, _) = granting_board(usize::MAX, None);
    let (board, _) = granting_board(1, Some(other.address));
    let output = lock(&board, "sleep 4; echo done").wait_with_output();
    let output = output.unwrap();
    assert_eq!((code(&output), &*text(&output.stdout)), (0, "done\n"));
    assert!(other.requests().iter().any(|it| it.contains("end_lease")));
}

#[test]
fn contended_lock_is_requested_once() {
    let board = FakeBoard::new(|method, params| match method {
        "get_cluster_state" => cluster(None),
        _ => {
            thread::sleep(Duration::from_secs(params["wait_s"].as_u64().unwrap()));
            error(-32_010, json!({"reason": "is held by another client"}))
        }
    });
    let at = board.address.to_string();
    let mut lock = command(&["lock", "a", "--wait", "1s", "--node", &at, "--", "true"]);
    assert_eq!(code(&lock.output().unwrap()), 6);
    assert_eq!(board.requests().len(), 2, "{:?}", board.requests());
}

#[test]
fn skipped_run_is_reported_as_json() {
    let board = FakeBoard::new(|method, _| match method {
        "get_cluster_state" => cluster(None),
        _ => result(json!({"value": {"holder": "attic:7", "ttl_s": 60,
            "clocks": {"wall_ms": 0, "uptime_ms": 0}}})),
    });
    let at = board.address.to_string();
    let mut lock = command(&["lock", "a", "--once-per", "1d", "--json", "--node", &at]);
    let output = lock.args(["--", "false"]).output().unwrap();
    assert_eq!(code(&output), 0, "{}", text(&output.stderr));
    let report: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(report["lock"], "a");
    assert!(report["skipped"].as_str().unwrap().contains("attic:7"));
}

/// Returns the output of a watch that receives these replies and then an error.
fn watch_output(answers: &[Value], more: &[&str]) -> String {
    let (answers, count) = (answers.to_vec(), AtomicUsize::new(0));
    let board = FakeBoard::new(move |method, _| match method {
        "get_cluster_state" => cluster(None),
        _ => match answers.get(count.fetch_add(1, Ordering::Relaxed)) {
            Some(answer) => result(answer.clone()),
            None => error(-32_602, json!({"reason": "that was all"})),
        },
    });
    let mut watch = command(&["watch", "strong/", "--node", &board.address.to_string()]);
    text(&watch.args(more).output().unwrap().stdout)
}

#[test]
fn watch_distinguishes_null_bytes_and_removal() {
    let pages = [json!({"since": 1, "whole": false, "items": [
        {"key": "a", "value": null, "version": "1"},
        {"key": "b", "value_base64": "eA==", "version": "1"},
        {"key": "c", "removed": true, "version": "1"},
    ]})];
    assert_eq!(watch_output(&pages, &[]), "a null\nb 1 byte\nc removed\n");
    let run = [
        "--",
        "sh",
        "-c",
        "echo $ROUNDEL_KEY=$(cat),$ROUNDEL_REMOVED",
    ];
    assert_eq!(watch_output(&pages, &run), "a=null,\nb=x,\nc=,1\n");
    let lines = watch_output(&pages, &["--json"]);
    let read = |line| serde_json::from_str::<Value>(line).unwrap();
    assert_eq!(
        lines.lines().map(read).collect::<Value>(),
        pages[0]["items"]
    );
    assert_eq!(watch_output(&pages, &["--json", "--", "true"]), lines);
}

#[test]
fn lagging_watch_reports_changes_and_removals() {
    let item = |key: &str, n: u8| json!({"key": key, "value": n, "version": n.to_string()});
    let pages = [
        json!({"since": 1, "whole": true, "items": [item("a", 1), item("b", 1), item("c", 1)]}),
        json!({"since": 8, "whole": true, "items": [item("a", 1)], "next": "a"}),
        json!({"since": 8, "whole": true, "items": [item("c", 9)]}),
        json!({"since": 9, "whole": false, "items": [item("c", 9)]}),
    ];
    assert_eq!(watch_output(&pages, &[]), "a 1\nb 1\nc 1\nc 9\nb removed\n");
}

#[test]
fn watch_skips_key_that_is_invalid_in_environment() {
    let item = |key: &str| json!({"key": key, "value": 1, "version": "1"});
    let pages = [json!({"since": 1, "whole": true, "items": [item("a\0"), item("b")]})];
    let run = ["--", "sh", "-c", "echo $ROUNDEL_KEY"];
    assert_eq!(watch_output(&pages, &run), "b\n");
}

#[test]
#[ignore = "depends on real time: ./tests/run lab"]
fn lock_retries_unreachable_board_only_during_wait() {
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = closed.local_addr().unwrap().to_string();
    drop(closed);
    for (wait, least_s) in [(&[][..], 0), (&["--wait", "2s"], 2)] {
        let began = Instant::now();
        let mut lock = command(&["lock", "a", "--node", &at]);
        let output = lock.args(wait).args(["--", "true"]).output().unwrap();
        assert_eq!(code(&output), 4);
        assert!(began.elapsed().as_secs() >= least_s);
        assert_eq!(text(&output.stderr).contains("; retrying"), least_s > 0);
    }
}

#[test]
fn once_per_runs_after_own_record_with_lost_reply() {
    let record = OnceLock::new();
    let board = FakeBoard::new(move |method, params| match (method, record.get()) {
        ("get_cluster_state", _) => cluster(None),
        ("get", None) => error(-32_004, json!({"reason": "no such key"})),
        ("get", Some(value)) => result(json!({"value": value})),
        ("put", None) | ("remove", _) => {
            record.get_or_init(|| params["value"].clone());
            error(
                -32_003,
                json!({"reason": "no quorum", "outcome": "unknown"}),
            )
        }
        _ => result(json!({"lease": 7})),
    });
    let mut lock = command(&["lock", "a", "--once-per", "1d", "--wait", "1m", "--node"]);
    lock.args([&board.address.to_string(), "--", "echo", "ran"]);
    assert_eq!(text(&lock.output().unwrap().stdout), "ran\n");
}
