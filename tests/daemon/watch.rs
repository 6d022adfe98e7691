//! Watches of one strong key on a real board.

use std::io::{BufRead, BufReader, Write};
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::client::{self, Client};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keyed::{code, keyed, reason, rpc};
use crate::process::DEADLINE;

fn put(board: &Daemon, key: &str, value: impl Into<Value>) {
    board
        .call("put", json!({"key": key, "value": value.into()}))
        .unwrap();
}

fn keys(page: &Value) -> Vec<&str> {
    let items = page["items"].as_array().unwrap().iter();
    items.map(|item| item["key"].as_str().unwrap()).collect()
}

#[test]
fn exact_watch_ignores_longer_keys() {
    keyed(|board| {
        put(board, "strong/door", 0);
        for key in ["strong/door1", "strong/door2"] {
            put(board, key, "x".repeat(400_000));
        }
        let mut params = json!({"prefix": "strong/door", "exact": true});
        let all = board.call("watch_items", params.clone()).unwrap();
        assert_eq!(
            (keys(&all), &all["next"]),
            (vec!["strong/door"], &Value::Null)
        );

        (params["since"], params["wait_s"]) = (all["since"].clone(), 1.into());
        put(board, "strong/doorbell", 1);
        let began = Instant::now();
        let quiet = board.call("watch_items", params.clone()).unwrap();
        assert!(keys(&quiet).is_empty() && began.elapsed() > Duration::from_millis(900));

        params["wait_s"] = 30.into();
        let plain = client::request("watch_items", params.clone());
        let mut everywhere = plain.clone();
        everywhere["dest"] = "*".into();
        let at = board.address;
        let waiting = [plain, everywhere]
            .map(|it| thread::spawn(move || rpc(Client::new(at, DEADLINE), &it).to_string()));
        for value in 2..10 {
            put(board, "strong/doorbell", value);
        }
        put(board, "strong/door", "open");
        for answer in waiting.map(|it| it.join().unwrap()) {
            assert!(
                answer.contains("open") && !answer.contains("bell"),
                "{answer}"
            );
        }
    });
}

#[test]
fn exact_watch_names_invalid_parameters() {
    keyed(|board| {
        for params in [
            json!({"prefix": "strong/a", "exact": "yes"}),
            json!({"prefix": "strong/a", "exact": true, "after": "strong/a"}),
        ] {
            let error = board.call("watch_items", params).unwrap_err();
            assert!(code(&error) == -32_602 && reason(&error).contains("'exact'"));
        }
    });
}

#[test]
fn cli_watch_follows_key_to_newest_value_and_removal() {
    keyed(|board| {
        put(board, "strong/door", 0);
        let mut watch = process::command(ROUNDEL);
        watch.args([
            "watch",
            "--exact",
            "strong/door",
            "--node",
            &board.address.to_string(),
        ]);
        let mut watch = watch.stdout(Stdio::piped()).spawn().unwrap();
        let mut lines = BufReader::new(watch.stdout.take().unwrap()).lines();
        let mut read_until = |last: &str| {
            let lines = lines.by_ref().map(Result::unwrap);
            let mut lines = lines.inspect(|it| assert!(it.starts_with("strong/door "), "{it}"));
            assert!(lines.any(|line| line.ends_with(last)));
        };
        read_until(" 0");
        for value in 1..=4 {
            put(board, "strong/doorbell", value);
            put(board, "strong/door", value);
        }
        read_until(" 4");
        board.call("remove", json!({"key": "strong/door"})).unwrap();
        read_until(" removed");
        watch.kill().unwrap();
        watch.wait().unwrap();
    });
}

#[test]
fn a_waiting_watch_gets_no_value_after_its_token_is_revoked() {
    keyed(|board| {
        for key in ["a", "strong/a"] {
            let created = board.call("create_token", json!({"name": "reader", "scope": "read"}));
            let token = created.unwrap()["token"].take();
            let fields = [
                format!("Authorization: Bearer {}", token.as_str().unwrap()),
                format!("Host: {}", board.address),
                "Content-Type: application/json".to_owned(),
            ];
            put(board, key, "known");
            let since = board.call("watch_items", json!({"prefix": key})).unwrap()["since"].take();
            let watch = client::request("watch_items", json!({"prefix": key, "since": since}));
            let client = board.client();
            let waiting = thread::spawn(move || {
                let fields = fields.each_ref().map(String::as_str);
                client.request("POST /rpc", &fields, watch.to_string().as_bytes())
            });
            thread::sleep(Duration::from_millis(100));
            let name = json!({"name": "reader"});
            board.call("revoke_token", name).unwrap();
            put(board, key, "secret");
            let answer = waiting.join().unwrap().unwrap();
            assert!(answer.body.contains("revoked"), "{}", answer.body);
        }
    });
}

#[test]
fn an_etcd_watch_ends_when_its_token_is_revoked() {
    keyed(|board| {
        let created = board.call("create_token", json!({"name": "reader", "scope": "read"}));
        let token = created.unwrap()["token"].as_str().unwrap().to_owned();
        let body = r#"{"create_request": {"key": "YQ=="}}"#;
        let mut stream = board.client().connect().unwrap();
        let (host, length) = (board.address, body.len());
        let request = format!(
            "POST /v3/watch HTTP/1.1\r\nHost: {host}\r\nAuthorization: {token}\r\n\
             Content-Length: {length}\r\n\r\n{body}"
        );
        stream.write_all(request.as_bytes()).unwrap();
        let lines = BufReader::new(stream).lines().map(Result::unwrap);
        let mut messages = lines.filter(|line| line.starts_with('{'));
        let mut expect = |text: &str| {
            let message = messages.next().unwrap();
            assert!(message.contains(text), "{message}");
        };
        expect(r#""created":true"#);
        let put = json!({"key": "strong/a", "value": 1});
        board.call("put", put).unwrap();
        expect(r#""value":"MQ==""#);
        let name = json!({"name": "reader"});
        board.call("revoke_token", name).unwrap();
        expect("etcdserver: invalid auth token");
    });
}
