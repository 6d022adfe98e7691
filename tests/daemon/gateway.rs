//! etcd's JSON gateway at a running board, and the setting that turns etcd's API off.

use std::io::{BufRead, BufReader, Write};

use roundel_test_support::client::Response;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::http2::Http2;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{DEADLINE, GROWTH_BYTES_MAX, assert_healthy, start_board};

/// Runs `work` at a board with these settings, which must stay healthy and within its memory.
fn with_board(settings: &str, work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        let data = tempfile::tempdir().unwrap();
        let file = data.path().join("roundel.toml");
        std::fs::write(&file, settings).unwrap();
        let mut board = start_board(data.path(), &["--config", file.to_str().unwrap()]);
        assert_healthy(&mut board);
        let before_bytes = heap_bytes(&board);
        work(&board);
        assert!(heap_bytes(&board) < before_bytes + GROWTH_BYTES_MAX);
        assert_healthy(&mut board);
    });
}

/// Returns the resident memory without the program's code, of which a debug build loads over 20 MB
/// on first use.
fn heap_bytes(board: &Daemon) -> u64 {
    let status = std::fs::read_to_string(format!("/proc/{}/status", board.pid())).unwrap();
    let mut words = status.split_whitespace().skip_while(|it| *it != "RssAnon:");
    words.nth(1).unwrap().parse::<u64>().unwrap() * 1_024
}

/// Posts without a content type, as some clients do.
fn post(board: &Daemon, path: &str, fields: &[&str], body: &str) -> Response {
    let line = format!("POST {path}");
    let fields = [&["Host: localhost"], fields].concat();
    board
        .client()
        .request(&line, &fields, body.as_bytes())
        .unwrap()
}

/// Opens a streaming call, and returns its messages. Each must be one line in one chunk.
fn stream(
    board: &Daemon,
    path: &str,
    fields: &str,
    body: &str,
) -> impl Iterator<Item = Value> + use<> {
    let mut socket = board.client().connect().unwrap();
    let head = format!("POST {path} HTTP/1.1\r\nHost: localhost\r\n{fields}");
    write!(socket, "{head}Content-Length: {}\r\n\r\n{body}", body.len()).unwrap();
    let mut lines = BufReader::new(socket).lines().map(Result::unwrap);
    assert_eq!(lines.next().unwrap(), "HTTP/1.1 200 OK");
    lines.find(String::is_empty).unwrap();
    std::iter::from_fn(move || {
        let size = usize::from_str_radix(&lines.next()?, 16).unwrap();
        let line = lines.next().filter(|_| size > 0)?;
        assert_eq!((line.len() + 1, lines.next()?.len()), (size, 0));
        Some(serde_json::from_str(&line).unwrap())
    })
}

#[test]
fn gateway_serves_calls_and_streams() {
    with_board("", |board| {
        until("the board is healthy", DEADLINE, || {
            let health = board.client().get("/health").unwrap();
            let is_healthy = health.status == 200 && health.json()["health"] == "true";
            is_healthy.then_some(()).ok_or(health.body)
        });
        let version = board.client().get("/version").unwrap().json();
        assert_eq!(
            version,
            json!({"etcdserver": "3.5.13", "etcdcluster": "3.5.0"})
        );

        let watches = r#"{"create_request":{"key":"YQ=="}} {"createRequest":{"key":"Yg=="}}"#;
        let mut events = stream(board, "/v3/watch", "", watches);
        for _ in 0..2 {
            assert_eq!(events.next().unwrap()["result"]["created"], true);
        }
        let lease = post(board, "/v3/lease/grant", &[], r#"{"TTL":600,"ID":"7"}"#);
        assert_eq!(lease.json()["TTL"], "600", "{lease:?}");
        let put = post(
            board,
            "/v3/kv/put",
            &[],
            r#"{"key":"Yg==","value":"MQ==","lease":7}"#,
        );
        let revision = &put.json()["header"]["revision"];
        let kv = json!({"key": "Yg==", "value": "MQ==", "version": "1", "lease": "7",
            "create_revision": revision, "mod_revision": revision});
        let event = events.next().unwrap();
        assert_eq!(event["result"]["events"], json!([{"kv": kv}]));
        assert_eq!(event["result"]["watch_id"], "1");
        let range = post(board, "/v3beta/kv/range", &[], r#"{"key":"Yg=="}"#);
        assert_eq!(range.json()["kvs"], json!([kv]));

        let renewals = stream(board, "/v3/lease/keepalive", "", r#"{"ID":7}{"ID":8}"#);
        let lifetimes: Vec<_> = renewals.map(|it| it["result"]["TTL"].clone()).collect();
        assert_eq!(lifetimes, [json!("600"), Value::Null]);
        let timed = stream(board, "/v3/watch", "Grpc-Timeout: 50m\r\n", watches);
        let error = &timed.last().unwrap()["error"];
        assert_eq!(
            (&error["grpc_code"], &error["http_code"]),
            (&json!(4), &json!(504))
        );

        let missing = post(board, "/v3/kv/lease/revoke", &[], r#"{"ID":8}"#);
        let body = missing.json();
        assert_eq!((missing.status, &body["code"]), (404, &json!(5)));
        assert_eq!(body["error"], "etcdserver: requested lease not found");
        assert!(body["message"] == body["error"] && body["reason"].is_string());
    });
}

#[test]
fn gateway_refuses_bad_requests_with_a_reason() {
    with_board("", |board| {
        let large = " ".repeat(1_024 * 1_024 + 1);
        let deep = r#"{"success":[{"request_txn":"#.repeat(20_000) + "{}" + &"}]}".repeat(20_000);
        let many = format!(r#"{{"success":[{}{{}}]}}"#, "{},".repeat(300_000));
        let cases: [(&str, &[&str], &str, u16, &str); 11] = [
            ("/v3/kv/put", &[], r#"{"key":"?"}"#, 400, "Base64"),
            ("/v3/kv/put", &[], "{}{}", 400, "exactly one message"),
            ("/v3/kv/put", &[], &large, 400, "request is too large"),
            ("/v3/kv/txn", &[], &deep, 400, "nested too deeply"),
            ("/v3/kv/txn", &[], &many, 400, "too many operations"),
            (
                "/v3/kv/put",
                &["Content-Encoding: gzip"],
                "",
                501,
                "compress",
            ),
            (
                "/v3/kv/put",
                &["Origin: http://other.example"],
                "",
                403,
                "other sites",
            ),
            ("/v3/auth/user/add", &[], "", 501, "roundel key token"),
            ("/v3/kv/other", &[], "", 404, "/v3/kv/range"),
            ("/v2/keys/a", &[], "", 404, "v3 API"),
            ("/version", &[], "", 405, "GET"),
        ];
        for (path, fields, body, status, hint) in cases {
            let answer = post(board, path, fields, body);
            assert!(
                answer.status == status && answer.body.contains(hint),
                "{answer:?}"
            );
        }
        assert_eq!(board.client().get("/v3/kv/range").unwrap().status, 405);
        let foreign = b"GET /version HTTP/1.1\r\nHost: other.example\r\nConnection: close\r\n\r\n";
        let answer = Response::parse(&board.client().exchange(foreign).unwrap());
        assert_eq!(answer.unwrap().status, 421);
    });
}

#[test]
fn setting_turns_both_transports_off() {
    for (settings, is_served) in [("", true), ("etcd = false\n", false)] {
        with_board(settings, |board| {
            let answer = post(board, "/v3/cluster/member/list", &[], "");
            assert_eq!(
                answer.body.contains("etcd = false"),
                !is_served,
                "{answer:?}"
            );
            assert_eq!(answer.status, if is_served { 200 } else { 404 });
            let mut client = Http2::new(board.client().connect().unwrap());
            let call = client.call("/etcdserverpb.Cluster/MemberList", b"");
            assert_eq!(client.response(call).is_empty(), !is_served);
        });
    }
}
