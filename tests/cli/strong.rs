//! `roundel lock` and `roundel watch`, against boards that fall silent, refuse or have forgotten.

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

use crate::fake::Fake;
use crate::{ROUNDEL, code, command, error, result, text};

const TTL: Duration = Duration::from_secs(5);
/// Starts a process that heeds no SIGTERM, and has the output open for as long as it lives.
const STUBBORN: &str = "trap '' TERM; sleep 30 & echo in; wait";

pub fn cluster(other: Option<SocketAddr>) -> String {
    let node = |at: SocketAddr| {
        json!({"hash": "ab", "addr": at.ip(), "port": at.port(), "state": "active",
            "alive": true, "for_ms": 1})
    };
    let nodes: Vec<_> = other.into_iter().map(node).collect();
    result(json!({"cluster": {"name": "home", "nodes": nodes}}))
}

/// A board that grants every lock, and falls silent after so many renewals. Also when it renewed
/// first.
fn granting(renewals: usize, other: Option<SocketAddr>) -> (Fake, Arc<OnceLock<Instant>>) {
    let (count, first) = (AtomicUsize::new(0), Arc::new(OnceLock::new()));
    let renewed = first.clone();
    let board = Fake::new(move |method, _| {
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

/// The program, with signals set by this option of `env`, whatever the tests have inherited.
pub fn with_signals(option: &str) -> Command {
    let mut command = process::command("env");
    command.args([option, ROUNDEL]);
    command.stdin(Stdio::null());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    command
}

fn lock(board: &Fake, script: &str) -> Child {
    let at = board.address.to_string();
    let mut lock = with_signals("--default-signal");
    lock.args(["lock", "backup", "--ttl", "5s", "--node", &at]);
    lock.args(["--", "sh", "-c", script]).spawn().unwrap()
}

/// Waits until the command says that it is in, does this, and waits until all of it has ended.
fn after_start(holder: &mut Child, act: impl FnOnce(Pid)) -> String {
    let mut output = BufReader::new(holder.stdout.take().unwrap());
    let mut said = String::new();
    output.read_line(&mut said).unwrap();
    act(Pid::from_raw(holder.id() as i32));
    output.read_to_string(&mut said).unwrap();
    said
}

#[test]
fn a_command_that_will_not_end_is_killed_before_its_lease_is_over() {
    let (board, renewed) = granting(1, None);
    let mut holder = lock(&board, STUBBORN);
    assert_eq!(after_start(&mut holder, drop), "in\n");
    let lived = renewed.get().unwrap().elapsed();
    assert!(lived < TTL, "{lived:?}");
    assert_eq!(holder.wait().unwrap().code(), Some(6));
}

#[test]
fn a_command_does_not_outlive_the_lease_of_a_holder_that_is_killed() {
    let (board, renewed) = granting(usize::MAX, None);
    let mut holder = lock(&board, &format!("sleep 0.5; {STUBBORN}"));
    let said = after_start(&mut holder, |id| kill(id, Signal::SIGKILL).unwrap());
    assert_eq!(said, "in\n");
    let lived = renewed.get().unwrap().elapsed();
    assert!(lived < TTL, "{lived:?}");
    holder.wait().unwrap();
}

#[test]
fn a_hangup_goes_to_the_command_and_the_lock_is_given_back() {
    let (board, _) = granting(usize::MAX, None);
    let script = "trap 'echo out; exit 3' HUP; sleep 30 & sleep 1; echo in; wait";
    let mut holder = lock(&board, script);
    let said = after_start(&mut holder, |id| kill(id, Signal::SIGHUP).unwrap());
    assert_eq!(said, "in\nout\n");
    assert_eq!(holder.wait().unwrap().code(), Some(3));
    assert!(board.requests().iter().any(|it| it.contains("end_lease")));
}

#[test]
fn another_board_renews_the_lease_when_the_first_falls_silent() {
    let (other, _) = granting(usize::MAX, None);
    let (board, _) = granting(1, Some(other.address));
    let output = lock(&board, "sleep 4; echo done").wait_with_output();
    let output = output.unwrap();
    assert_eq!((code(&output), &*text(&output.stdout)), (0, "done\n"));
    assert!(other.requests().iter().any(|it| it.contains("end_lease")));
}

#[test]
fn a_lock_that_stays_taken_is_asked_for_once() {
    let board = Fake::new(|method, params| match method {
        "get_cluster_state" => cluster(None),
        _ => {
            thread::sleep(Duration::from_secs(params["wait_s"].as_u64().unwrap()));
            error(-32_010, json!({"reason": "another holds the lock"}))
        }
    });
    let at = board.address.to_string();
    let mut lock = command(&["lock", "a", "--wait", "1s", "--node", &at, "--", "true"]);
    assert_eq!(code(&lock.output().unwrap()), 6);
    assert_eq!(board.requests().len(), 2, "{:?}", board.requests());
}

/// What a watch prints that is given these answers, and is refused then.
fn watched(answers: &[Value], more: &[&str]) -> String {
    let (answers, count) = (answers.to_vec(), AtomicUsize::new(0));
    let board = Fake::new(move |method, _| match method {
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
fn a_watch_tells_null_and_bytes_from_a_key_that_is_gone() {
    let seen = [json!({"since": 1, "whole": false, "items": [
        {"key": "a", "value": null, "version": "1"},
        {"key": "b", "value_base64": "eA==", "version": "1"},
        {"key": "c", "removed": true, "version": "1"},
    ]})];
    assert_eq!(watched(&seen, &[]), "a null\nb 1 bytes\nc removed\n");
    let run = [
        "--",
        "sh",
        "-c",
        "echo $ROUNDEL_KEY=$(cat),$ROUNDEL_REMOVED",
    ];
    assert_eq!(watched(&seen, &run), "a=null,\nb=x,\nc=,1\n");
    let lines = watched(&seen, &["--json"]);
    let read = |line| serde_json::from_str::<Value>(line).unwrap();
    assert_eq!(lines.lines().map(read).collect::<Value>(), seen[0]["items"]);
}

#[test]
fn a_watch_that_fell_behind_says_what_has_changed_and_what_is_gone() {
    let item = |key: &str, n: u8| json!({"key": key, "value": n, "version": n.to_string()});
    let seen = [
        json!({"since": 1, "whole": true, "items": [item("a", 1), item("b", 1), item("c", 1)]}),
        json!({"since": 8, "whole": true, "items": [item("a", 1)], "next": "a"}),
        json!({"since": 8, "whole": true, "items": [item("c", 9)]}),
        json!({"since": 9, "whole": false, "items": [item("c", 9)]}),
    ];
    assert_eq!(watched(&seen, &[]), "a 1\nb 1\nc 1\nc 9\nb removed\n");
}

#[test]
fn a_key_that_no_environment_can_hold_does_not_end_a_watch() {
    let item = |key: &str| json!({"key": key, "value": 1, "version": "1"});
    let seen = [json!({"since": 1, "whole": true, "items": [item("a\0"), item("b")]})];
    let run = ["--", "sh", "-c", "echo $ROUNDEL_KEY"];
    assert_eq!(watched(&seen, &run), "b\n");
}

#[test]
fn an_exact_watch_filters_by_itself_at_a_board_that_lacks_the_parameter() {
    let board = Fake::new(|method, params| {
        let item = |key: &str| json!({"key": key, "value": 1, "version": "1"});
        let items = [item("strong/door"), item("strong/doorbell")];
        match method {
            "get_cluster_state" => cluster(None),
            _ if params["exact"] == true => error(-32_602, json!({"reason": "unknown parameter"})),
            _ if params["since"] == 1 => error(-32_602, json!({"reason": "that was all"})),
            _ => result(json!({"since": 1, "whole": true, "items": items})),
        }
    });
    let output = board.run(&["watch", "--exact", "strong/door"]);
    assert_eq!(text(&output.stdout), "strong/door 1\n");
    assert!(text(&output.stderr).contains("that was all"));
}

#[test]
fn a_lock_waits_for_a_board_only_as_long_as_it_was_told_to() {
    let closed = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let at = closed.local_addr().unwrap().to_string();
    drop(closed);
    for (wait, least_s) in [(&[][..], 0), (&["--wait", "2s"], 2)] {
        let began = Instant::now();
        let mut lock = command(&["lock", "a", "--node", &at]);
        let output = lock.args(wait).args(["--", "true"]).output().unwrap();
        assert_eq!(code(&output), 4);
        assert!(began.elapsed().as_secs() >= least_s);
        assert_eq!(text(&output.stderr).contains("asked again"), least_s > 0);
    }
}

#[test]
fn a_run_is_not_skipped_because_of_its_own_record_whose_answer_was_lost() {
    let record = OnceLock::new();
    let board = Fake::new(move |method, params| match (method, record.get()) {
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
