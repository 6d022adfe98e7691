//! A full SD card: puts are rejected with a reason while other operations continue, and they
//! succeed again once there is space.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;
use std::thread;
use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{DEADLINE, assert_healthy, start_board};

/// Size of the simulated SD card: slightly more than the free space that a board requires.
const CARD_MIB: u64 = 130;

fn put(daemon: &Daemon, key: &str) -> Result<Value, Value> {
    daemon.call("put", json!({"key": key, "value": "v"}))
}

fn fill(path: &Path, mib: u64) {
    let mut file = File::create(path).expect("there is room still");
    let zeros = vec![0; 1_024 * 1_024];
    for _ in 0..mib {
        file.write_all(&zeros).expect("there is room still");
    }
}

/// Runs a board on its own tmpfs, which is mounted only in the test's namespace.
fn with_card(work: impl FnOnce(&mut Daemon, &Path) + Send) {
    isolated(|| {
        let card = tempfile::tempdir().expect("a directory");
        let path = card.path().display().to_string();
        let size = format!("size={CARD_MIB}m");
        run("mount", &["-t", "tmpfs", "-o", &size, "card", &path]);
        let mut daemon = start_board(&card.path().join("data"), &[]);
        assert_healthy(&mut daemon);
        work(&mut daemon, &card.path().join("ballast"));
    });
}

/// Fills the SD card and puts until a put is rejected. Returns that put's key and error.
fn fill_until_rejected(daemon: &Daemon, ballast: &Path) -> (String, Value) {
    fill(ballast, CARD_MIB - 96 + 4);
    // The board checks free space once a second, so the first puts may succeed.
    let mut tried = 0;
    until("a put is refused", DEADLINE, || {
        tried += 1;
        let key = format!("c{tried}");
        match put(daemon, &key) {
            Ok(result) => Err(result.to_string()),
            Err(error) => Ok((key, error)),
        }
    })
}

#[test]
fn full_disk_rejects_only_puts_and_recovers() {
    with_card(|daemon, ballast| {
        for key in ["a", "b"] {
            put(daemon, key).expect("there is room");
        }
        let (refused, error) = fill_until_rejected(daemon, ballast);
        assert_eq!(error["code"], -32003, "{error}");
        daemon.wait_for_log("the disk is nearly full");
        let read = daemon.call("get", json!({"key": "a"})).expect("a get");
        assert_eq!(read["value"], "v");
        let removed = daemon
            .call("remove", json!({"key": "b"}))
            .expect("a remove");
        assert_eq!(removed["removed"], true);
        for key in ["b", &refused] {
            let none = daemon.call("get", json!({"key": key})).unwrap_err();
            assert_eq!(none["code"], -32004, "{key}");
        }
        fs::remove_file(ballast).expect("our file");
        until("puts are taken again", DEADLINE, || {
            put(daemon, &refused).map_err(|error| error.to_string())
        });
        assert_healthy(daemon);
    });
}

#[test]
fn put_on_full_disk_reports_reason() {
    with_card(|daemon, ballast| {
        let (_, error) = fill_until_rejected(daemon, ballast);
        assert_eq!(error["data"]["outcome"], "not_written", "{error}");
        let reason = error["data"]["reason"].as_str().unwrap_or_default();
        assert!(reason.contains("the disk is nearly full"), "{error}");
    });
}

#[test]
fn status_follows_a_disk_that_another_program_fills_and_frees() {
    with_card(|daemon, ballast| {
        let wait_for_problem = |is_expected: bool| {
            until("the status follows the disk", DEADLINE, || {
                let stats = daemon.call("get_node_stats", json!({})).unwrap();
                let problems = stats["problems"].to_string();
                let is_shown = problems.contains("disk is nearly full");
                (is_shown == is_expected).then_some(()).ok_or(problems)
            });
        };
        // Outlast the measurement after the start and the age of its sample, so that no write
        // succeeds on the full disk.
        thread::sleep(Duration::from_secs(4));
        fill(ballast, CARD_MIB - 96 + 4);
        put(daemon, "a").unwrap_err();
        wait_for_problem(true);
        fs::remove_file(ballast).unwrap();
        wait_for_problem(false);
    });
}
