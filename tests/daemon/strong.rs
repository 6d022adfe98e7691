//! Strong keys on a real board: the errors for failed conditions, invalid requests and exceeded
//! limits.

use std::io::{Read, Write};
use std::net::{Shutdown, SocketAddr, TcpStream};

use roundel_test_support::{client, process};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keyed::{code, keyed, reason};

#[test]
fn failed_condition_reports_current_version() {
    keyed(|board| {
        let put = |expect: &Value| {
            let params = json!({"key": "strong/a", "value": 1, "expect": expect});
            board
                .call("put", params)
                .map(|done| done["version"].clone())
        };
        let first = put(&Value::Null).unwrap();
        let second = put(&first).unwrap();
        for stale in [Value::Null, first] {
            let error = put(&stale).unwrap_err();
            assert_eq!(
                (code(&error), &error["data"]["version"]),
                (-32_010, &second)
            );
            assert!(reason(&error).contains(second.as_str().unwrap()), "{error}");
        }
    });
}

#[test]
fn transaction_stores_null_and_explains_invalid_condition() {
    keyed(|board| {
        let then = json!([{"put": {"key": "strong/a", "value": null}}]);
        board.call("transact", json!({"then": then})).unwrap();
        let got = board.call("get", json!({"key": "strong/a"})).unwrap();
        assert_eq!(got.get("value"), Some(&Value::Null));
        let wrong = json!({"if": [{"key": "strong/a", "version": 3}], "then": then});
        let error = board.call("transact", wrong).unwrap_err();
        assert!(
            reason(&error).contains("'version' (from an earlier response"),
            "{error}"
        );
    });
}

#[test]
fn full_store_rejects_puts_and_accepts_removes() {
    keyed(|board| {
        let value = "x".repeat(500_000);
        let put = |n: u8| board.call("put", json!({"key": format!("strong/{n}"), "value": value}));
        for number in 0..16 {
            put(number).unwrap();
        }
        let error = put(16).unwrap_err();
        assert_eq!(code(&error), -32_005, "{error}");
        board.call("remove", json!({"key": "strong/0"})).unwrap();
        put(16).unwrap();
    });
}

#[test]
fn restore_keeps_ttl_keys_and_drops_locks_and_leased_keys() {
    keyed(|board| {
        let directory = tempfile::tempdir().unwrap();
        let roundel = |verb: &str| {
            let mut command = process::command(ROUNDEL);
            command.arg(verb).arg(directory.path().join("backup"));
            let done = command
                .args(["--node", &board.address.to_string()])
                .output();
            assert!(done.as_ref().unwrap().status.success(), "{done:?}");
        };
        let lock = json!({"name": "backup", "ttl_s": 600});
        let lease = board.call("take_lock", lock.clone()).unwrap()["lease"].clone();
        for put in [
            json!({"key": "strong/kept", "value": 1}),
            json!({"key": "strong/leader", "value": 1, "lease": lease}),
            json!({"key": "strong/visitor", "value": 1, "ttl_s": 900}),
        ] {
            board.call("put", put).unwrap();
        }
        roundel("export");
        board.call("end_lease", json!({"lease": lease})).unwrap();
        for key in ["strong/kept", "strong/visitor"] {
            board.call("remove", json!({"key": key})).unwrap();
        }
        roundel("import");
        let page = board.call("scan_items", json!({})).unwrap();
        let items = page["items"].as_array().unwrap().iter();
        let items: Vec<_> = items.map(|it| json!([it["key"], it["ttl_s"]])).collect();
        assert_eq!(
            json!(items),
            json!([["strong/kept", null], ["strong/visitor", 900]])
        );
        board.call("take_lock", lock).expect("nobody holds it");
    });
}

/// Sends a call that waits for the lock, without reading its response.
fn begin_to_wait(at: SocketAddr) -> TcpStream {
    let params = json!({"name": "a", "ttl_s": 3_600, "wait_s": 30});
    let body = client::request("take_lock", params);
    let body = body.to_string();
    let request = format!(
        "POST /rpc HTTP/1.1\r\nHost: {at}\r\nContent-Type: application/json\r\n\
         Connection: close\r\nContent-Length: {}\r\n\r\n{body}",
        body.len()
    );
    let mut stream = TcpStream::connect(at).unwrap();
    stream.write_all(request.as_bytes()).unwrap();
    stream
}

#[test]
fn lock_skips_disconnected_waiter() {
    keyed(|board| {
        let lease = board
            .call("take_lock", json!({"name": "a", "ttl_s": 600}))
            .unwrap();
        // A call that times out shows that the earlier ones have been waiting for a second.
        let wait_a_second = || {
            let params = json!({"name": "a", "wait_s": 1, "value": "probe"});
            assert_eq!(code(&board.call("take_lock", params).unwrap_err()), -32_010);
        };
        let hangs_up = begin_to_wait(board.address);
        wait_a_second();
        let mut half_closed = begin_to_wait(board.address);
        half_closed.shutdown(Shutdown::Write).unwrap();
        wait_a_second();
        drop(hangs_up);
        board
            .call("end_lease", json!({"lease": lease["lease"]}))
            .unwrap();
        let mut answer = String::new();
        half_closed.read_to_string(&mut answer).unwrap();
        assert!(answer.contains("\"ttl_s\":3600"), "{answer}");
    });
}
