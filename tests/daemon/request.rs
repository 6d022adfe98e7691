//! Rejected requests: each gets a JSON body with an error code and a helpful reason.

use base64::Engine;
use roundel_test_support::client::{self, Response};
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use serde_json::{Value, json};

use crate::process::{assert_healthy, assert_memory_bounded, start_board};

fn with_board(work: impl FnOnce(&Daemon) + Send) {
    isolated(|| {
        let data = tempfile::tempdir().expect("a directory");
        let mut daemon = start_board(data.path(), &[]);
        assert_healthy(&mut daemon);
        let before_bytes = daemon.anonymous_bytes();
        work(&daemon);
        assert_memory_bounded(&daemon, before_bytes);
        assert_healthy(&mut daemon);
    });
}

fn assert_refused(answer: &Response, status: u16, code: i64, hint: &str) {
    let body = answer.json();
    assert_eq!(answer.status, status, "{body}");
    assert_eq!(body["error"]["code"], code, "{body}");
    let reason = body["error"]["data"]["reason"].as_str().unwrap_or_default();
    assert!(reason.contains(hint), "{hint:?} is not in {body}");
}

fn request(method: &str, params: &Value) -> Vec<u8> {
    let request = client::request(method, params.clone());
    request.to_string().into_bytes()
}

#[test]
fn malformed_requests_are_rejected() {
    with_board(|daemon| {
        let deep = "[".repeat(100_000);
        let nested = format!(r#"{{"jsonrpc":"2.0","id":1,"method":"echo","params":{deep}"#);
        let twice = r#"{"jsonrpc":"2.0","method":"echo","method":"echo","id":1}"#;
        let twice_inside =
            r#"{"jsonrpc":"2.0","method":"put","params":{"key":"a","key":"b","value":1},"id":1}"#;
        let cases: [(&[u8], i64); 11] = [
            (b"", -32700),
            (b"{", -32700),
            (b"\xff\xfe", -32700),
            (b"{\"jsonrpc\":\"2.0\" \"method\":\"echo\"}", -32700),
            (b"{'jsonrpc':'2.0'}", -32700),
            (b"null", -32600),
            (b"[]", -32600),
            (
                b"{\"jsonrpc\":\"1.0\",\"method\":\"echo\",\"id\":1}",
                -32600,
            ),
            (b"{\"jsonrpc\":\"2.0\",\"method\":7,\"id\":1}", -32600),
            (twice.as_bytes(), -32600),
            (twice_inside.as_bytes(), -32600),
        ];
        for (body, code) in cases {
            let answer = daemon.client().post(body);
            assert_refused(&answer, 400, code, "");
        }
        for body in [deep.as_bytes(), nested.as_bytes()] {
            let answer = daemon.client().post(body);
            assert_eq!(answer.status, 400, "{answer:?}");
        }
        let whole_batch: Vec<Value> = (0..65).map(|_| json!({"jsonrpc": "2.0"})).collect();
        let answer = daemon
            .client()
            .post(json!(whole_batch).to_string().as_bytes());
        assert_refused(&answer, 400, -32600, "64");
    });
}

#[test]
fn oversized_keys_and_values_are_rejected_and_not_stored() {
    with_board(|daemon| {
        let put = |key: &str, value: Value| {
            let params = json!({"key": key, "value": value});
            daemon.client().post(&request("put", &params))
        };
        // The quotes around the string count as two bytes.
        let largest = "v".repeat(512 * 1_024 - 2);
        assert_eq!(put(&"k".repeat(1_024), json!(largest)).status, 200);
        assert_refused(
            &put("k", json!(format!("{largest}v"))),
            413,
            -32005,
            "524288",
        );
        assert_refused(&put(&"k".repeat(1_025), json!(1)), 413, -32005, "1024");
        assert_refused(&put("", json!(1)), 400, -32602, "key");
        let bytes = base64::engine::general_purpose::STANDARD.encode(vec![0; 512 * 1_024 + 1]);
        let params = json!({"key": "k", "value_base64": bytes});
        let answer = daemon.client().post(&request("put", &params));
        assert_refused(&answer, 413, -32005, "524288");
        let params = json!({"key": "k", "value": 1, "value_base64": "MQ=="});
        let answer = daemon.client().post(&request("put", &params));
        assert_refused(&answer, 400, -32602, "value");
        let params = json!({"key": "k", "value_base64": "not base64!"});
        let answer = daemon.client().post(&request("put", &params));
        assert_refused(&answer, 400, -32602, "base64");
        // The body as a whole has a limit too.
        let answer = daemon.client().post(&vec![b' '; 1_024 * 1_024 + 1]);
        assert_eq!(answer.status, 413, "{answer:?}");
        let error = daemon.call("get", json!({"key": "k"})).unwrap_err();
        assert_eq!(error["code"], -32004);
    });
}

#[test]
fn unknown_names_get_closest_suggestion() {
    with_board(|daemon| {
        let send = |method: &str, params: Value| daemon.client().post(&request(method, &params));
        assert_refused(&send("putt", json!({})), 404, -32601, "'put'");
        assert_refused(
            &send("find_ring_succesor", json!({})),
            404,
            -32601,
            "'find_ring_successor'",
        );
        assert_refused(
            &send("\u{1F600}".repeat(500).as_str(), json!({})),
            404,
            -32601,
            "",
        );
        assert_refused(&send("get", json!({"kye": "k"})), 400, -32602, "'key'");
        let params = json!({"key": "k", "consistency": "qourum"});
        assert_refused(&send("get", params), 400, -32602, "quorum");
        let params = json!({"key": "k", "value": 1, "expect": "x"});
        assert_refused(&send("put", params), 400, -32602, "expect");
        // Running shell commands is deliberately unsupported.
        assert_refused(&send("exec", json!({})), 404, -32601, "");
        for method in ["set_method", "set_timer", "set_route", "set_alias"] {
            assert_refused(&send(method, json!({})), 400, -32602, "add it");
        }
        for (member, status, code, hint) in [
            (
                "cond",
                412,
                -32010,
                "line 1: ReferenceError: x is not defined",
            ),
            ("quorum", 400, -32602, "quorum"),
            ("type", 400, -32602, "type"),
        ] {
            let mut request = json!({"jsonrpc": "2.0", "id": 1, "method": "echo"});
            request[member] = json!("x");
            let answer = daemon.client().post(request.to_string().as_bytes());
            assert_refused(&answer, status, code, hint);
        }
    });
}

#[test]
fn foreign_content_types_hosts_and_origins_are_rejected() {
    with_board(|daemon| {
        let host = format!("Host: {}", daemon.address);
        let body = request("echo", &json!([1]));
        let send = |fields: &[&str]| daemon.client().request("POST /rpc", fields, &body).unwrap();
        let json = "Content-Type: application/json";
        assert_eq!(send(&[&host, json]).status, 200);
        for kind in ["text/plain", "application/x-www-form-urlencoded"] {
            let answer = send(&[&host, &format!("Content-Type: {kind}")]);
            assert_refused(
                &answer,
                415,
                answer.json()["error"]["code"].as_i64().unwrap(),
                kind,
            );
        }
        assert_eq!(send(&[&host]).status, 415);
        assert_eq!(send(&[&host, json, "Content-Encoding: gzip"]).status, 415);
        assert_eq!(send(&[&host, json, "Accept: text/html"]).status, 406);
        assert_eq!(send(&["Host: evil.example", json]).status, 421);
        assert_eq!(send(&[json]).status, 400);
        for origin in ["http://evil.example", "null", "https://127.0.0.1:38400"] {
            let answer = send(&[&host, json, &format!("Origin: {origin}")]);
            assert_eq!(answer.status, 403, "{origin}");
            assert!(answer.json()["error"]["data"]["reason"].is_string());
        }
        let own = format!("Origin: http://{}", daemon.address);
        assert_eq!(send(&[&host, json, &own]).status, 200);
    });
}
