//! `roundel bench` against a fake board: it removes the keys that it stored, reports failures, and
//! shuts down cleanly on Ctrl-C.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::process;
use roundel_test_support::wait::until_true;
use serde_json::Value;

use crate::{FakeBoard, ROUNDEL, roundel};

/// A fake board on which every call succeeds.
fn accepting_board() -> FakeBoard {
    FakeBoard::new(|_, _| r#""result":{"key":"k","value":"v","acks":2}"#.to_owned())
}

/// Returns the keys in all received calls of `method`.
fn keys(fake: &FakeBoard, method: &str) -> BTreeSet<String> {
    let calls = fake.requests().into_iter().filter_map(|request| {
        let request: Value = serde_json::from_str(&request).ok()?;
        let key = request["params"]["key"].as_str()?.to_owned();
        (request["method"] == method).then_some(key)
    });
    calls.collect()
}

#[test]
fn bench_reports_puts_and_gets_and_cleans_up() {
    let fake = accepting_board();
    let output = fake.run(&[
        "bench",
        "--seconds",
        "1",
        "--clients",
        "3",
        "--keys",
        "20",
        "--json",
    ]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).expect("a JSON object");
    for operation in ["put", "get"] {
        let stats = &report[operation];
        assert!(stats["count"].as_u64() > Some(0), "{report}");
        assert!(stats["p50_ms"].as_f64() <= stats["max_ms"].as_f64());
    }
    assert_eq!((&report["failed"], &report["left"]), (&0.into(), &0.into()));
    let put = keys(&fake, "put");
    assert_eq!(put.len(), 20);
    assert!(put.iter().all(|key| key.starts_with("bench/")));
    assert_eq!(put, keys(&fake, "remove"));
    assert!(keys(&fake, "get").is_subset(&put));
}

#[test]
fn bench_respects_rate_limit() {
    let fake = accepting_board();
    let output = fake.run(&[
        "bench",
        "--seconds",
        "1",
        "--rate",
        "20",
        "--operation",
        "put",
        "--json",
    ]);
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).expect("a JSON object");
    let sent = report["put"]["count"].as_u64().expect("a count");
    assert!((1..=20).contains(&sent), "{report}");
    assert!(report.get("get").is_none());
}

#[test]
fn bench_reports_failed_requests_in_output_and_exit_code() {
    let fake = FakeBoard::new(|method, _| match method {
        "put" => r#""error":{"code":-32003,"message":"Unavailable","data":"too few"}"#.to_owned(),
        _ => r#""result":{}"#.to_owned(),
    });
    let output = fake.run(&["bench", "--seconds", "1", "--operation", "put"]);
    assert_eq!(output.status.code(), Some(4), "{output:?}");
    let printed = String::from_utf8_lossy(&output.stdout);
    assert!(printed.contains("failed; first error: "), "{printed}");
    // A failed put may still have taken effect.
    assert_eq!(keys(&fake, "put"), keys(&fake, "remove"));
}

#[test]
fn bench_rejects_unreachable_board_and_invalid_arguments() {
    let none = roundel(&["bench", "--node", "127.0.0.1:1"], b"");
    assert_eq!(none.status.code(), Some(4), "{none:?}");
    for wrong in [["--clients", "0"], ["--rate", "0"], ["--operation", "sing"]] {
        let output = roundel(&[&["bench"], &wrong[..]].concat(), b"");
        assert_eq!(output.status.code(), Some(2), "{output:?}");
    }
}

#[test]
fn bench_cleans_up_on_interrupt() {
    let fake = accepting_board();
    let address = fake.address.to_string();
    let child = process::command(ROUNDEL)
        .args(["bench", "--seconds", "600", "--keys", "10", "--node"])
        .args([&address, "--json", "--operation", "put"])
        .stdout(Stdio::piped())
        .stderr(Stdio::piped())
        .spawn()
        .expect("the program runs");
    until_true("it puts a key", Duration::from_secs(20), || {
        !keys(&fake, "put").is_empty()
    });
    let pid = Pid::from_raw(child.id().cast_signed());
    kill(pid, Signal::SIGINT).expect("it is our child");
    let output = child.wait_with_output().expect("it is our child");
    assert_eq!(output.status.code(), Some(0), "{output:?}");
    let report: Value = serde_json::from_slice(&output.stdout).expect("a JSON object");
    assert_eq!(report["interrupted"], true);
    assert_eq!(report["left"], 0);
    assert_eq!(keys(&fake, "put"), keys(&fake, "remove"));
}
