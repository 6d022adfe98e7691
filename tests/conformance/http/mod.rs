//! HTTP as the transport of JSON-RPC: request heads, refusals, the GET form and other paths.

mod connection;

use std::time::{Duration, Instant};

use bytes::Bytes;
use roundel::base::call::NodeState;
use roundel::base::limit;
use roundel::runtime::client::Connection;
use roundel::runtime::reception::Options;
use serde_json::{Value, json};
use tokio::io::{AsyncReadExt, AsyncWriteExt};
use tokio::net::TcpStream;
use tokio::time::timeout;

use crate::fake::{DEADLINE, ServedBoard, Setup, parse_error, served, served_with};

pub const ECHO: &str = r#"{"jsonrpc":"2.0","method":"echo","params":[1],"id":1}"#;

/// Writes bytes to a fresh connection and reads until the other side closes it.
async fn exchange_raw(served: &ServedBoard, text: &str) -> String {
    let mut stream = TcpStream::connect(served.at).await.unwrap();
    stream.write_all(text.as_bytes()).await.unwrap();
    read_to_end(&mut stream).await
}

async fn read_to_end(stream: &mut TcpStream) -> String {
    let mut answer = Vec::new();
    // A reset after the response also counts as the end.
    let _ = timeout(DEADLINE, stream.read_to_end(&mut answer))
        .await
        .expect("the other side ends");
    String::from_utf8(answer).unwrap()
}

pub fn post(path: &str, headers: &str, body: &str) -> String {
    let length = body.len();
    format!(
        "POST {path} HTTP/1.1\r\nConnection: close\r\nContent-Length: \
            {length}\r\n{headers}\r\n{body}"
    )
}

fn status(answer: &str) -> u16 {
    let line = answer.lines().next().unwrap_or_default();
    line.split(' ')
        .nth(1)
        .unwrap_or_else(|| panic!("no status in {answer:?}"))
        .parse()
        .unwrap()
}

fn body(answer: &str) -> &str {
    answer.split_once("\r\n\r\n").unwrap().1
}

pub const JSON: &str = "Content-Type: application/json\r\n";

#[tokio::test]
async fn requests_of_one_connection_are_answered_in_order_even_when_pipelined() {
    let served = served().await;
    let mut text = String::new();
    for id in 0..20 {
        let body = format!(r#"{{"jsonrpc":"2.0","method":"echo","id":{id}}}"#);
        let close = if id == 19 { "close" } else { "keep-alive" };
        let length = body.len();
        text.push_str(&format!(
            "POST /rpc HTTP/1.1\r\nHost: localhost\r\nConnection: \
                {close}\r\n{JSON}Content-Length: {length}\r\n\r\n{body}"
        ));
    }
    let answer = exchange_raw(&served, &text).await;
    let ids: Vec<&str> = answer
        .split("\"id\":")
        .skip(1)
        .map(|rest| rest.split(',').next().unwrap())
        .collect();
    let expected: Vec<String> = (0..20).map(|id| id.to_string()).collect();
    assert_eq!(ids, expected);
    assert!(
        answer.contains("\r\nContent-Type: application/json\r\n"),
        "title case: {answer}"
    );
}

#[tokio::test]
async fn keep_alive_connection_serves_many_requests_and_survives_bad_ones() {
    let served = served().await;
    let mut connection = Connection::new(served.at);
    for (body, expected) in [
        (ECHO, 200),
        ("{", 400),
        (ECHO, 200),
        ("[]", 400),
        (ECHO, 200),
    ] {
        let body = Bytes::from_static(body.as_bytes());
        let answer = connection
            .post("/rpc", "application/json", body, DEADLINE)
            .await
            .unwrap();
        assert_eq!(answer.0, expected);
    }
}

#[tokio::test]
async fn http_1_0_needs_no_host_and_http_1_1_does() {
    let served = served().await;
    let answer = exchange_raw(&served, "GET /healthz HTTP/1.0\r\n\r\n").await;
    assert_eq!(status(&answer), 200, "{answer}");
    let answer = exchange_raw(
        &served,
        "GET /healthz HTTP/1.1\r\nConnection: close\r\n\r\n",
    )
    .await;
    assert_eq!(status(&answer), 400);
    assert!(parse_error(400, body(&answer)).2.contains("Host"));
}

#[tokio::test]
async fn head_is_answered_like_get_without_the_body() {
    let served = served().await;
    let host = "Host: localhost\r\nConnection: close\r\n\r\n";
    let answer = exchange_raw(&served, &format!("HEAD /healthz HTTP/1.1\r\n{host}")).await;
    assert_eq!((status(&answer), body(&answer)), (200, ""));
    let get = exchange_raw(&served, &format!("GET /healthz HTTP/1.1\r\n{host}")).await;
    let length = format!("Content-Length: {}\r\n", body(&get).len());
    assert!(answer.contains(&length), "{answer}");
}

#[tokio::test]
async fn put_means_the_same_as_post() {
    let served = served().await;
    let text = post("/rpc", &format!("Host: localhost\r\n{JSON}"), ECHO).replacen("POST", "PUT", 1);
    let answer = exchange_raw(&served, &text).await;
    assert_eq!(status(&answer), 200);
    assert!(body(&answer).contains(r#""result":[1]"#));
}

#[tokio::test]
async fn only_the_boards_own_host_names_are_accepted() {
    let served = served().await;
    let at = served.at;
    for (host, expected) in [
        (at.to_string(), 200),
        (at.ip().to_string(), 200),
        ("localhost".into(), 200),
        ("LOCALHOST:9000".into(), 200),
        ("[::1]:38400".into(), 200),
        ("kitchen.local".into(), 200),
        ("kitchen.local.:38400".into(), 200),
        ("kitchen-2.local:38400".into(), 200),
        ("boards.example".into(), 200),
        ("boards-2.example".into(), 421),
        ("kitchen-2.local.evil.example".into(), 421),
        ("evil-2.local".into(), 421),
        ("fake".into(), 200),
        ("evil.example".into(), 421),
        ("evil.example:38400".into(), 421),
        ("evil.local:38400".into(), 421),
        (".local".into(), 421),
        ("notlocal".into(), 421),
        ("192.0.2.1".into(), 421),
        ("localhost.evil.example".into(), 421),
        ("user@localhost".into(), 421),
        ("".into(), 421),
    ] {
        let answer = exchange_raw(
            &served,
            &post("/rpc", &format!("Host: {host}\r\n{JSON}"), ECHO),
        )
        .await;
        assert_eq!(status(&answer), expected, "{host}");
        if expected == 421 {
            assert_eq!(parse_error(421, body(&answer)).1, -32600);
        }
    }
    let twice = format!("Host: localhost\r\nHost: localhost\r\n{JSON}");
    assert_eq!(
        status(&exchange_raw(&served, &post("/rpc", &twice, ECHO)).await),
        400
    );
    let absolute = post(
        "http://evil.example/rpc",
        &format!("Host: localhost\r\n{JSON}"),
        ECHO,
    );
    assert_eq!(status(&exchange_raw(&served, &absolute).await), 421);
}

#[tokio::test]
async fn cross_origin_requests_are_refused() {
    let served = served().await;
    for (origin, expected) in [
        ("http://localhost:38400", 200),
        ("http://LOCALHOST:38400", 200),
        ("http://localhost", 403),
        ("https://localhost:38400", 403),
        ("http://evil.example", 403),
        ("null", 403),
    ] {
        let headers = format!("Host: localhost:38400\r\nOrigin: {origin}\r\n{JSON}");
        let answer = exchange_raw(&served, &post("/rpc", &headers, ECHO)).await;
        assert_eq!(status(&answer), expected, "{origin}");
    }
    let preflight = "OPTIONS /rpc HTTP/1.1\r\nHost: localhost\r\nOrigin: \
        http://evil.example\r\nConnection: close\r\n\r\n";
    assert_eq!(status(&exchange_raw(&served, preflight).await), 403);
}

#[tokio::test]
async fn bodies_of_another_type_are_refused_as_415() {
    let served = served().await;
    for kind in ["text/plain", "application/x-www-form-urlencoded"] {
        let (got, answer) = served.post("/rpc", kind, ECHO).await;
        assert_eq!((got, parse_error(got, &answer).1), (415, -32600), "{kind}");
    }
    let none = exchange_raw(&served, &post("/rpc", "Host: localhost\r\n", ECHO)).await;
    assert_eq!(status(&none), 415);
    assert!(
        none.contains("\r\nAccept: application/json, application/json-rpc\r\n"),
        "{none}"
    );
    for kind in ["application/json-rpc", "application/json; charset=utf-8"] {
        assert_eq!(served.post("/rpc", kind, ECHO).await.0, 200, "{kind}");
    }
    let html = format!("Host: localhost\r\nAccept: text/html\r\n{JSON}");
    assert_eq!(
        status(&exchange_raw(&served, &post("/rpc", &html, ECHO)).await),
        406
    );
}

#[tokio::test]
async fn async_response_is_posted_only_to_its_client() {
    let served = served().await;
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let at = listener.local_addr().unwrap();
    let headers = format!("Host: localhost\r\nX-Async-Location: http://{at}/mine\r\n{JSON}");
    let answer = exchange_raw(&served, &post("/rpc", &headers, ECHO)).await;
    assert_eq!(status(&answer), 202);
    let (mut stream, _) = listener.accept().await.unwrap();
    let mut posted = String::new();
    while !posted.contains("\"result\"") {
        let mut part = [0; 1024];
        let length = stream.read(&mut part).await.unwrap();
        assert_ne!(length, 0, "{posted}");
        posted.push_str(std::str::from_utf8(&part[..length]).unwrap());
    }
    assert!(posted.starts_with("POST /mine HTTP/1.1\r\n"), "{posted}");
    for header in ["X-Async-Location", "X-Aync-Location"] {
        let headers = format!("Host: localhost\r\n{header}: http://192.0.2.1:9\r\n{JSON}");
        let answer = exchange_raw(&served, &post("/rpc", &headers, ECHO)).await;
        assert_eq!(status(&answer), 400);
        assert_eq!(parse_error(400, body(&answer)).1, -32602);
    }
}

#[tokio::test]
async fn get_form_calls_read_only_methods() {
    let served = served().await;
    served
        .result("put", json!({"key": "k", "value": {"a": 1}}))
        .await;
    // {"key":"k"} in base64, and URL-encoded.
    for query in [
        "jsonrpc&method=get&params=eyJrZXkiOiJrIn0%3D&id=1",
        "jsonrpc=2.0&method=get&params=%7B%22key%22%3A%22k%22%7D&encode=none&id=1",
        "jsonrpc&method=_get&params=eyJrZXkiOiJrIn0&id=1",
    ] {
        let (status, answer) = served.get(&format!("/rpc?{query}")).await;
        assert_eq!(status, 200, "{query}: {answer}");
        assert!(answer.contains(r#""value":{"a":1},"#), "{answer}");
        assert!(answer.contains(r#""id":1"#), "{answer}");
    }
    let (status, answer) = served
        .get("/rpc?jsonrpc&method=get_node_state&ts=5&dest=.")
        .await;
    let answer: Value = serde_json::from_str(&answer).unwrap();
    assert_eq!(
        (status, &answer["ts"], &answer["id"]),
        (200, &json!(7), &Value::Null)
    );
}

#[tokio::test]
async fn get_form_refuses_methods_that_write() {
    let served = served().await;
    for method in ["put", "remove", "leave-ring", "_join_ring", "remove_node"] {
        let (status, answer) = served
            .get(&format!("/rpc?jsonrpc&method={method}&id=1"))
            .await;
        assert_eq!(
            (status, parse_error(status, &answer).1),
            (405, -32600),
            "{method}"
        );
    }
    assert!(served.board.state().calls.is_empty());
    for (query, expected) in [
        ("", 400),
        ("?method=get", 400),
        ("?jsonrpc&method=nothing", 404),
        ("?jsonrpc&method=get&params=!!!", 400),
        ("?jsonrpc&method=get_node_state&cond=1", 400),
    ] {
        let (status, answer) = served.get(&format!("/rpc{query}")).await;
        assert_eq!(status, expected, "{query}: {answer}");
        parse_error(status, &answer);
    }
}

#[tokio::test]
async fn unknown_paths_and_methods_get_404_and_405() {
    let served = served().await;
    let (status_, document) = served.get("/description.xml").await;
    assert_eq!(
        (status_, document),
        (200, format!("<root>{}</root>", served.at))
    );
    for path in [
        "/nothing",
        "/presentations",
        "/presentation/nothing",
        "/rpc/",
    ] {
        let (status, answer) = served.get(path).await;
        assert_eq!(
            (status, parse_error(status, &answer).1),
            (404, -32600),
            "{path}"
        );
    }
    let delete = "DELETE /rpc HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";
    let answer = exchange_raw(&served, delete).await;
    assert_eq!(status(&answer), 405);
    assert!(
        answer.contains("\r\nAllow: GET, HEAD, POST, PUT\r\n"),
        "{answer}"
    );
    let answer = exchange_raw(&served, &post("/metrics", "Host: localhost\r\n", "")).await;
    assert_eq!(status(&answer), 405);
    assert!(answer.contains("\r\nAllow: GET, HEAD\r\n"), "{answer}");
}

#[tokio::test]
async fn health_distinguishes_live_from_ready() {
    let served = served().await;
    let health = async || {
        let (status, body) = served.get("/healthz").await;
        (status, serde_json::from_str::<Value>(&body).unwrap())
    };
    let ready = json!({"live": true, "ready": true, "state": "active", "problems": 0,
        "store": "open", "boards": 1});
    assert_eq!(health().await, (200, ready));
    served.board.state().store = "starting".into();
    served.board.state().state = NodeState::Activating;
    let starting = json!({"live": true, "ready": false, "state": "activating", "problems": 0,
        "store": "starting", "boards": 1});
    assert_eq!(health().await, (503, starting.clone()));
    let failure = roundel::base::call::CallError::unavailable("starting; wait");
    served.board.state().failure = Some(failure);
    assert_eq!(health().await, (503, starting));
}

#[tokio::test]
async fn metrics_are_prometheus_text() {
    let served = served().await;
    served.result("echo", json!([])).await;
    let (status, page) = served.get("/metrics").await;
    assert_eq!(status, 200);
    for line in [
        "roundel_syncs_total 12",
        "roundel_members 1",
        "# TYPE roundel_items gauge",
        // A counter is listed even while it is zero.
        "roundel_conflicts_total 0",
    ] {
        assert!(page.lines().any(|l| l == line), "{line} is not in {page}");
    }
    assert!(
        page.contains(r#"roundel_rpc_requests_total{method="echo",outcome="ok"}"#),
        "{page}"
    );
    let lines: Vec<&str> = page.lines().collect();
    for (before, line) in lines.iter().zip(&lines[1..]) {
        if let Some(rest) = line.strip_prefix("# TYPE ") {
            let name = rest.split(' ').next().unwrap();
            assert!(before.starts_with(&format!("# HELP {name} ")), "{line}");
        }
    }
    for line in page
        .lines()
        .filter(|line| !line.starts_with('#') && !line.is_empty())
    {
        assert!(
            line.rsplit(' ').next().unwrap().parse::<f64>().is_ok(),
            "{line}"
        );
    }
}

#[tokio::test]
async fn a_request_over_1_mib_is_refused_and_the_listener_lives_on() {
    let served = served().await;
    let declared = "POST /rpc HTTP/1.1\r\nHost: localhost\r\nContent-Type: \
        application/json\r\nContent-Length: 1048577\r\n\r\n";
    let answer = exchange_raw(&served, declared).await;
    assert_eq!(status(&answer), 413, "{answer}");
    assert_eq!(parse_error(413, body(&answer)).1, -32005);

    let mut stream = TcpStream::connect(served.at).await.unwrap();
    let head = "POST /rpc HTTP/1.1\r\nHost: localhost\r\nContent-Type: \
        application/json\r\nTransfer-Encoding: chunked\r\n\r\n";
    stream.write_all(head.as_bytes()).await.unwrap();
    let chunk = format!("10000\r\n{}\r\n", " ".repeat(0x1_0000));
    for _ in 0..20 {
        if stream.write_all(chunk.as_bytes()).await.is_err() {
            break;
        }
    }
    let answer = read_to_end(&mut stream).await;
    // The reset that unread bytes cause may discard the response. If one arrives, it must be 413.
    assert!(answer.is_empty() || status(&answer) == 413, "{answer}");
    assert_eq!(served.rpc(ECHO).await.0, 200);
}

#[tokio::test]
async fn a_request_of_1_mib_is_accepted() {
    let served = served().await;
    let padding = " ".repeat(1_024 * 1_024 - ECHO.len());
    assert_eq!(served.rpc(&format!("{ECHO}{padding}")).await.0, 200);
}
