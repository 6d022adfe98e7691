//! Triggers with bursts of writes, slow devices, failures and expiring keys.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::keyed::{keyed, reason};
use crate::process::DEADLINE;

/// Sends the cause, the key and the value to the device.
const NOTIFY_CODE: &str = "function tell(params, event) { \
    ring.request('phone', {path: [event.cause, event.key, event.value].join('/')}) }";

/// A mock device that records the path of each request.
struct Phone {
    paths: Arc<Mutex<Vec<String>>>,
    /// While set, the device closes connections without responding.
    is_offline: Arc<AtomicBool>,
}

impl Phone {
    /// Starts a device that responds after `ms`, and defines it together with the method and a
    /// trigger with these members.
    fn start(board: &Daemon, ms: u64, mut trigger: Value) -> Phone {
        let listener = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", listener.local_addr().unwrap());
        let (paths, is_offline) = (
            Arc::<Mutex<Vec<_>>>::default(),
            Arc::<AtomicBool>::default(),
        );
        let (recorded, hangs_up) = (paths.clone(), is_offline.clone());
        thread::spawn(move || {
            for mut stream in listener.incoming().flatten().take(200) {
                let lines = BufReader::new(&stream).lines().map_while(Result::ok);
                let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
                if !hangs_up.load(Ordering::Relaxed) {
                    thread::park_timeout(Duration::from_millis(ms));
                    let path = head[0].split(' ').nth(1).unwrap();
                    recorded.lock().unwrap().push(path[1..].to_owned());
                    let _ = write!(stream, "HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
                }
            }
        });
        (trigger["name"], trigger["method"]) = ("t".into(), "tell".into());
        let program = json!({
            "devices": [{"name": "phone", "url": url}],
            "methods": [{"name": "tell", "code": NOTIFY_CODE, "timeout": 2_000}],
            "triggers": [trigger],
        });
        board.call("set_program", program).unwrap();
        Phone { paths, is_offline }
    }

    fn wait_for(&self, count: usize) -> Vec<String> {
        until("the device has its messages", 2 * DEADLINE, || {
            let paths = self.paths.lock().unwrap().clone();
            (paths.len() >= count)
                .then(|| paths.clone())
                .ok_or(format!("{paths:?}"))
        })
    }
}

fn put(board: &Daemon, key: &str, value: impl Into<Value>) {
    board
        .call("put", json!({"key": key, "value": value.into()}))
        .unwrap();
}

fn wait_for_outcomes(board: &Daemon, outcome: &str, count: usize) {
    until(outcome, 2 * DEADLINE, || {
        let log = board.call("get_script_log", json!({"name": "t"})).unwrap();
        let runs = log["runs"].as_array().unwrap().iter();
        let found = runs.filter(|run| run["outcome"] == outcome).count();
        (found >= count).then_some(()).ok_or(log.to_string())
    });
}

fn schedule_state(board: &Daemon) -> Value {
    board.call("get_program", json!({})).unwrap()["triggers"][0]["duty"].clone()
}

#[test]
fn burst_during_device_outage_causes_no_long_back_off() {
    keyed(|board| {
        let phone = Phone::start(board, 0, json!({"prefix": "s"}));
        phone.is_offline.store(true, Ordering::Relaxed);
        (0..12).for_each(|sensor| put(board, &format!("s{sensor}"), 1));
        wait_for_outcomes(board, "failed", 12);
        assert!(schedule_state(board)["waits_ms"].as_u64() <= Some(1_000));
        phone.is_offline.store(false, Ordering::Relaxed);
        (0..12).for_each(|sensor| put(board, &format!("s{sensor}"), 2));
        phone.wait_for(12);
    });
}

#[test]
fn editing_device_resets_back_off() {
    keyed(|board| {
        let phone = Phone::start(board, 0, json!({"prefix": "s"}));
        phone.is_offline.store(true, Ordering::Relaxed);
        put(board, "s", 1);
        until("the failure is counted", DEADLINE, || {
            let schedule_state = schedule_state(board);
            (schedule_state["failures"] == 1)
                .then_some(())
                .ok_or(schedule_state.to_string())
        });
        let device = json!({"name": "phone", "url": "http://127.0.0.1:9/"});
        board.call("set_device", device).unwrap();
        let schedule_state = schedule_state(board);
        assert_eq!(
            (&schedule_state["failures"], &schedule_state["waits_ms"]),
            (&json!(0), &Value::Null)
        );
    });
}

#[test]
fn every_key_of_burst_reaches_slow_device() {
    keyed(|board| {
        let phone = Phone::start(board, 300, json!({"prefix": "s"}));
        (0..14).for_each(|sensor| put(board, &format!("s{sensor}"), sensor));
        let expected: Vec<_> = (0..14).map(|it| format!("written/s{it}/{it}")).collect();
        assert_eq!(phone.wait_for(14), expected);
    });
}

#[test]
fn burst_over_request_limit_is_paced_without_failures() {
    keyed(|board| {
        let phone = Phone::start(board, 0, json!({"prefix": "strong/"}));
        let put = |it| json!({"put": {"key": format!("strong/{it}"), "value": 1}});
        board
            .call(
                "transact",
                json!({"then": Vec::from_iter((0..63).map(put))}),
            )
            .unwrap();
        phone.wait_for(63);
        assert_eq!(schedule_state(board)["failures"], 0);
    });
}

#[test]
fn each_delivers_every_value_in_order_and_default_the_newest() {
    for (each, expected) in [
        (
            true,
            &[
                "written/door/closed",
                "written/door/open",
                "removed/door/",
                "written/door/shut",
            ][..],
        ),
        (false, &["written/door/shut"][..]),
    ] {
        keyed(move |board| {
            let phone = Phone::start(board, 300, json!({"prefix": "door", "each": each}));
            put(board, "door", "closed");
            put(board, "door", "open");
            board.call("remove", json!({"key": "door"})).unwrap();
            put(board, "door", "shut");
            let paths = until("the last value has run", DEADLINE, || {
                let paths = phone.wait_for(1);
                let is_done = paths.last().is_some_and(|it| it.ends_with("shut"));
                is_done.then(|| paths.clone()).ok_or(format!("{paths:?}"))
            });
            assert_eq!(
                paths[paths.len().saturating_sub(expected.len())..],
                *expected
            );
        });
    }
}

#[test]
fn status_reports_queue_overflow() {
    keyed(|board| {
        // A missing method fails, so the key's changes queue up during the back-off.
        let trigger = json!({"name": "t", "prefix": "big", "each": true, "method": "later"});
        board.call("set_trigger", trigger).unwrap();
        let problems = || board.call("get_node_stats", json!({})).unwrap()["problems"].to_string();
        let value = "x".repeat(500_000);
        until("status reports it", 2 * DEADLINE, || {
            put(board, "big", value.as_str());
            let problems = problems();
            problems
                .contains("Its queue was full")
                .then_some(())
                .ok_or(problems)
        });
        wait_for_outcomes(board, "skipped", 1);
        board.call("remove_trigger", json!({"name": "t"})).unwrap();
        assert_eq!(problems(), "[]");
    });
}

#[test]
fn expiry_fires_only_triggers_that_opt_in() {
    keyed(|board| {
        let phone = Phone::start(board, 0, json!({"prefix": "strong/a", "expired": true}));
        let without_expired = json!({"name": "deaf", "prefix": "strong/b", "method": "tell"});
        board.call("set_trigger", without_expired).unwrap();
        for (key, ttl_s) in [("strong/b", 1), ("strong/a", 2)] {
            board
                .call("put", json!({"key": key, "value": 1, "ttl_s": ttl_s}))
                .unwrap();
        }
        let paths = phone.wait_for(3);
        assert_eq!(paths[2], "expired/strong/a/", "{paths:?}");
        for (trigger, hint) in [
            (
                json!({"name": "x", "event": "node_down", "expired": true}),
                "prefix",
            ),
            (
                json!({"name": "x", "event": "node_down", "each": true}),
                "prefix",
            ),
        ] {
            let error = board.call("set_trigger", trigger).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
        }
    });
}

#[test]
fn writes_through_etcd_fire_triggers_once_and_are_counted() {
    keyed(|board| {
        let phone = Phone::start(board, 0, json!({"prefix": "strong/a", "each": true}));
        // The key is `a`, and the values are 1, 2 and 3.
        let put = |value| json!({"request_put": {"key": "YQ==", "value": value}});
        let nested = json!({"request_txn": {
            "compare": [{"key": "YQ==", "target": "VALUE", "value": "Mg=="}],
            "success": [put("Mw==")],
            "failure": [{"request_range": {"key": "YQ=="}}, put("Mg==")],
        }});
        for (path, request, status) in [
            ("kv/put", json!({"key": "YQ==", "value": "MQ=="}), 200),
            ("kv/put", json!({"key": "YQ==", "lease": 9}), 404),
            ("kv/txn", json!({"success": [nested]}), 200),
            (
                "kv/deleterange",
                json!({"key": "YQ==", "range_end": "AA=="}),
                200,
            ),
            ("lease/grant", json!({"ID": 9, "TTL": 600}), 200),
            ("kv/put", json!({"key": "YQ==", "value": "Mw=="}), 200),
            (
                "kv/put",
                json!({"key": "YQ==", "ignore_value": true, "lease": 9}),
                200,
            ),
            ("lease/revoke", json!({"ID": 9}), 200),
        ] {
            let (path, body) = (format!("/v3/{path}"), request.to_string());
            let response = board.client().send_json("POST", &path, body.as_bytes());
            let response = response.unwrap();
            assert_eq!(response.status, status, "{body}: {}", response.body);
            assert!(!response.body.contains("prev_kv"), "{}", response.body);
        }
        let expected = ["1", "2", "", "3", "3", ""].map(|value| match value {
            "" => "removed/strong/a/".to_owned(),
            value => format!("written/strong/a/{value}"),
        });
        assert_eq!(phone.wait_for(expected.len()), expected);
        let metrics = board.client().get("/metrics").unwrap().body;
        let removals = r#"roundel_rpc_requests_total{method="remove",outcome="ok"} 1"#;
        assert!(metrics.contains(removals), "{metrics}");
    });
}
