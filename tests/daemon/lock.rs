//! `roundel lock --once-per` against a real board.

use std::process::{Child, Output, Stdio};
use std::thread::sleep;
use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;
use crate::keyed::keyed;

const RECORD: &str = "strong/lock/once-per/backup";

/// Starts `roundel lock` under the host name `device`, so that it behaves as on a separate device
/// with its own clocks.
fn start(board: &Daemon, device: &str, period: &str, command: &[&str]) -> Child {
    let mut lock = process::command("unshare");
    lock.args(["--uts", "sh", "-c", r#"hostname "$0" && exec "$@""#, device]);
    lock.args([ROUNDEL, "lock", "backup"]);
    lock.args([
        "--once-per",
        period,
        "--node",
        &board.address.to_string(),
        "--",
    ]);
    lock.args(command).stdin(Stdio::piped());
    lock.stdout(Stdio::piped()).stderr(Stdio::piped());
    lock.spawn().unwrap()
}

fn has_run(lock: Child) -> bool {
    let Output {
        status,
        stdout,
        stderr,
    } = lock.wait_with_output().unwrap();
    let errors = String::from_utf8(stderr).unwrap();
    assert!(status.success(), "{errors}");
    assert_eq!(
        stdout.is_empty(),
        errors.contains("already ran the command in this period")
    );
    !stdout.is_empty()
}

#[test]
fn only_one_device_runs_per_period() {
    keyed(|board| {
        let together = ["a", "b", "c"].map(|it| start(board, it, "1d", &["echo"]));
        assert_eq!(together.map(has_run).iter().filter(|it| **it).count(), 1);
        for device in ["a", "b", "c", "d"] {
            assert!(!has_run(start(board, device, "1d", &["echo"])));
        }
        board.call("remove", json!({"key": RECORD})).unwrap();
        assert!(has_run(start(board, "d", "1d", &["echo"])));
    });
}

#[test]
fn record_expires_before_period_ends_so_another_device_can_run() {
    keyed(|board| {
        assert!(has_run(start(board, "a", "1m", &["echo"])));
        let listed = board.call("scan_items", json!({"prefix": RECORD})).unwrap();
        let ttl_s = listed["items"][0]["ttl_s"].as_u64().unwrap();
        assert!((24..=54).contains(&ttl_s), "{listed}");
        board.call("remove", json!({"key": RECORD})).unwrap();

        assert!(has_run(start(board, "a", "2s", &["echo"])));
        until("the record expires", Duration::from_secs(20), || {
            let record = board.call("get", json!({"key": RECORD}));
            record.map_or(Ok(()), |record| Err(record.to_string()))
        });
        assert!(has_run(start(board, "b", "2s", &["echo"])));
    });
}

#[test]
fn late_expiry_does_not_delay_device_that_wrote_record() {
    keyed(|board| {
        assert!(has_run(start(board, "a", "1d", &["echo"])));
        // Simulate the record of a short period that the ring keeps for too long.
        let mut record = board.call("get", json!({"key": RECORD})).unwrap()["value"].take();
        record["ttl_s"] = 1.into();
        board
            .call("put", json!({"key": RECORD, "value": record}))
            .unwrap();
        sleep(Duration::from_millis(1_100));
        assert!(!has_run(start(board, "b", "1d", &["echo"])));
        assert!(has_run(start(board, "a", "1d", &["echo"])));
    });
}

#[test]
fn failed_command_uses_period_but_missing_command_does_not() {
    keyed(|board| {
        let code = |command| start(board, "a", "1d", command).wait().unwrap().code();
        assert_eq!(code(&["/no/such/program"]), Some(1));
        assert_eq!(code(&["sh", "-c", "exit 9"]), Some(9));
        assert!(!has_run(start(board, "b", "1d", &["echo"])));
    });
}
