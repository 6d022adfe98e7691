//! The examples of the JSON-RPC 2.0 specification, §7, each over HTTP and HTTPU, with the methods
//! that they assume. Further tests cover ids and batches.
//!
//! Responses are compared with those in the specification, after removing `ts` and `error.data`,
//! which it leaves open.

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::service::context::CallContext;
use roundel::service::method::{Outcome, Table};
use roundel::service::{Environment, methods, params};
use roundel::wire::httpu::{Headers, Request, Response};
use serde_json::value::RawValue;
use serde_json::{Value, json};
use tokio::net::UdpSocket;
use tokio::time::timeout;

use crate::fake::{DEADLINE, ServedBoard, Setup, served, served_with};

// The methods that the specification's examples call; `foobar` and `foo.get` are not among them.
methods! {
    /// Subtracts.
    subtract: Read, Ring, Reads, Plain;
    /// Adds.
    sum: Read, Ring, Reads, Plain;
    /// Returns a constant.
    get_data: Read, Ring, Reads, Plain;
    /// Returns null.
    silent as "update": Read, Ring, Reads, Plain;
    /// Returns null.
    silent as "notify_hello": Read, Ring, Reads, Plain;
    /// Returns null.
    silent as "notify_sum": Read, Ring, Reads, Plain;
}

params! {
    struct Numbers {
        /// a number
        minuend: u32,
        /// a number
        subtrahend: u32,
    }
}

async fn subtract(_: &Environment, params: Numbers, _: &CallContext) -> Outcome<i64> {
    Ok(i64::from(params.minuend) - i64::from(params.subtrahend))
}

async fn sum(_: &Environment, params: Box<RawValue>, _: &CallContext) -> Outcome<i64> {
    let terms: Vec<i64> = serde_json::from_str(params.get()).unwrap();
    Ok(terms.iter().sum())
}

async fn get_data(_: &Environment, (): (), _: &CallContext) -> Outcome<Value> {
    Ok(json!(["hello", 5]))
}

async fn silent(_: &Environment, _: Box<RawValue>, _: &CallContext) -> Outcome<()> {
    Ok(())
}

fn table() -> Table {
    Table::of(METHODS)
}

/// The transport over which a document is sent.
#[derive(Clone, Copy, Debug)]
enum Transport {
    Http,
    Httpu,
}

/// Sends a document and returns the response, or `None` if there is none.
async fn send(served: &ServedBoard, transport: Transport, document: &str) -> Option<Value> {
    let text = match transport {
        Transport::Http => {
            let (status, text) = served.rpc(document).await;
            assert_eq!(
                status == 204,
                text.is_empty(),
                "204 has no body, everything else has one"
            );
            text
        }
        Transport::Httpu => send_httpu(served, document).await,
    };
    (!text.is_empty()).then(|| serde_json::from_str(&text).unwrap())
}

/// Sends a document as a datagram, followed by a marker request that always gets a response.
/// Datagrams are handled in order, so the first response shows whether the document got one.
async fn send_httpu(served: &ServedBoard, document: &str) -> String {
    let socket = UdpSocket::bind("127.0.0.1:0").await.unwrap();
    let marker = r#"{"jsonrpc":"2.0","method":"get_data","id":"marker"}"#;
    for body in [document, marker] {
        let request = Request {
            method: "POST".into(),
            target: "/rpc".into(),
            minor: 1,
            headers: Headers(vec![
                ("Host".into(), served.at.to_string()),
                ("Content-Type".into(), "application/json-rpc".into()),
            ]),
            body: Bytes::copy_from_slice(body.as_bytes()),
        };
        socket.send_to(&request.emit(), served.at).await.unwrap();
    }
    let mut buffer = [0; 2_048];
    let received = timeout(DEADLINE, socket.recv(&mut buffer))
        .await
        .unwrap()
        .unwrap();
    let answer = Response::parse(&Bytes::copy_from_slice(&buffer[..received])).unwrap();
    let text = String::from_utf8(answer.body.to_vec()).unwrap();
    if text.contains("marker") {
        String::new()
    } else {
        text
    }
}

/// Removes the members of a response that the specification leaves open.
fn without_extensions(mut answer: Value) -> Value {
    let responses = match &mut answer {
        Value::Array(responses) => responses.iter_mut().collect(),
        single => vec![single],
    };
    for response in responses {
        let response = response.as_object_mut().unwrap();
        assert!(
            response.remove("ts").is_some_and(|ts| ts.is_u64()),
            "every answer has ts"
        );
        if let Some(error) = response.get_mut("error") {
            error.as_object_mut().unwrap().remove("data");
        }
    }
    answer
}

/// Sends each document over both transports, and compares the response with the specification's.
async fn check_examples(examples: &[(&str, Option<&str>)]) {
    let served = served_with(Setup {
        table: table(),
        ..Setup::default()
    })
    .await;
    for transport in [Transport::Http, Transport::Httpu] {
        for (document, expected) in examples {
            let expected = expected.map(|text| serde_json::from_str::<Value>(text).unwrap());
            let answer = send(&served, transport, document)
                .await
                .map(without_extensions);
            assert_eq!(answer, expected, "{transport:?}: {document}");
        }
    }
}

#[tokio::test]
async fn rpc_call_with_positional_parameters() {
    check_examples(&[
        (
            r#"{"jsonrpc": "2.0", "method": "subtract", "params": [42, 23], "id": 1}"#,
            Some(r#"{"jsonrpc": "2.0", "result": 19, "id": 1}"#),
        ),
        (
            r#"{"jsonrpc": "2.0", "method": "subtract", "params": [23, 42], "id": 2}"#,
            Some(r#"{"jsonrpc": "2.0", "result": -19, "id": 2}"#),
        ),
    ])
    .await;
}

#[tokio::test]
async fn rpc_call_with_named_parameters() {
    check_examples(&[
        (
            r#"{"jsonrpc": "2.0", "method": "subtract",
                "params": {"subtrahend": 23, "minuend": 42}, "id": 3}"#,
            Some(r#"{"jsonrpc": "2.0", "result": 19, "id": 3}"#),
        ),
        (
            r#"{"jsonrpc": "2.0", "method": "subtract",
                "params": {"minuend": 42, "subtrahend": 23}, "id": 4}"#,
            Some(r#"{"jsonrpc": "2.0", "result": 19, "id": 4}"#),
        ),
    ])
    .await;
}

#[tokio::test]
async fn a_notification() {
    check_examples(&[
        (
            r#"{"jsonrpc": "2.0", "method": "update", "params": [1,2,3,4,5]}"#,
            None,
        ),
        (r#"{"jsonrpc": "2.0", "method": "foobar"}"#, None),
    ])
    .await;
}

#[tokio::test]
async fn rpc_call_of_non_existent_method() {
    check_examples(&[(
        r#"{"jsonrpc": "2.0", "method": "foobar", "id": "1"}"#,
        Some(
            r#"{"jsonrpc": "2.0", "error": {"code": -32601, "message": "Method not found"},
                "id": "1"}"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_with_invalid_json() {
    check_examples(&[(
        r#"{"jsonrpc": "2.0", "method": "foobar, "params": "bar", "baz]"#,
        Some(
            r#"{"jsonrpc": "2.0", "error": {"code": -32700, "message": "Parse error"},
                "id": null}"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_with_invalid_request_object() {
    check_examples(&[(
        r#"{"jsonrpc": "2.0", "method": 1, "params": "bar"}"#,
        Some(
            r#"{"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"},
                "id": null}"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_batch_invalid_json() {
    check_examples(&[(
        r#"[
  {"jsonrpc": "2.0", "method": "sum", "params": [1,2,4], "id": "1"},
  {"jsonrpc": "2.0", "method"
]"#,
        Some(
            r#"{"jsonrpc": "2.0", "error": {"code": -32700, "message": "Parse error"},
                "id": null}"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_with_an_empty_array() {
    check_examples(&[(
        "[]",
        Some(
            r#"{"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"},
                "id": null}"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_with_an_invalid_batch() {
    check_examples(&[
        (
            "[1]",
            Some(
                r#"[
  {"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"}, "id": null}
]"#,
            ),
        ),
        (
            "[1,2,3]",
            Some(
                r#"[
  {"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"}, "id": null},
  {"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"}, "id": null},
  {"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"}, "id": null}
]"#,
            ),
        ),
    ])
    .await;
}

#[tokio::test]
async fn rpc_call_batch() {
    check_examples(&[(
        r#"[
        {"jsonrpc": "2.0", "method": "sum", "params": [1,2,4], "id": "1"},
        {"jsonrpc": "2.0", "method": "notify_hello", "params": [7]},
        {"jsonrpc": "2.0", "method": "subtract", "params": [42,23], "id": "2"},
        {"foo": "boo"},
        {"jsonrpc": "2.0", "method": "foo.get", "params": {"name": "myself"}, "id": "5"},
        {"jsonrpc": "2.0", "method": "get_data", "id": "9"}
    ]"#,
        Some(
            r#"[
        {"jsonrpc": "2.0", "result": 7, "id": "1"},
        {"jsonrpc": "2.0", "result": 19, "id": "2"},
        {"jsonrpc": "2.0", "error": {"code": -32600, "message": "Invalid Request"}, "id": null},
        {"jsonrpc": "2.0", "error": {"code": -32601, "message": "Method not found"}, "id": "5"},
        {"jsonrpc": "2.0", "result": ["hello", 5], "id": "9"}
    ]"#,
        ),
    )])
    .await;
}

#[tokio::test]
async fn rpc_call_batch_all_notifications() {
    check_examples(&[(
        r#"[
        {"jsonrpc": "2.0", "method": "notify_sum", "params": [1,2,4]},
        {"jsonrpc": "2.0", "method": "notify_hello", "params": [7]}
    ]"#,
        None,
    )])
    .await;
}

#[tokio::test]
async fn ids_come_back_character_for_character() {
    let served = served_with(Setup {
        table: table(),
        ..Setup::default()
    })
    .await;
    for id in [
        "1e400",
        "1.0",
        "-0",
        r#""\u0041\/""#,
        "12345678901234567890123",
        "null",
    ] {
        let request = format!(r#"{{"jsonrpc":"2.0","method":"get_data","id":{id}}}"#);
        let (status, text) = served.rpc(&request).await;
        assert_eq!(status, 200);
        assert!(text.contains(&format!("\"id\":{id},")), "{text}");
    }
}

#[tokio::test]
async fn single_errors_carry_their_status_and_batches_are_always_200() {
    let served = served_with(Setup {
        table: table(),
        ..Setup::default()
    })
    .await;
    let request = r#"{"jsonrpc":"2.0","method":"nothing","id":1}"#;
    assert_eq!(served.rpc(request).await.0, 404);
    assert_eq!(served.rpc(&format!("[{request}]")).await.0, 200);
    assert_eq!(served.rpc("{").await.0, 400);
    assert_eq!(served.rpc("[]").await.0, 400);
}

#[tokio::test]
async fn the_lamport_clock_moves_only_for_requests_with_ts() {
    let served = served_with(Setup {
        table: table(),
        ..Setup::default()
    })
    .await;
    let ts = async |member: &str| {
        let request = format!(r#"{{"jsonrpc":"2.0","method":"get_data","id":1{member}}}"#);
        let (_, text) = served.rpc(&request).await;
        serde_json::from_str::<Value>(&text).unwrap()["ts"]
            .as_u64()
            .unwrap()
    };
    assert_eq!(ts("").await, 0);
    assert_eq!(ts(",\"ts\":5").await, 7, "received at 6, answered at 7");
    assert_eq!(ts("").await, 7);
    assert_eq!(ts(",\"ts\":2").await, 9);
}

/// For client libraries, /jsonrpc sends only the members of JSON-RPC 2.0, and status 200 also for
/// errors.
#[tokio::test]
async fn jsonrpc_path_follows_the_specification_strictly() {
    let served = served().await;
    let ask = async |body: &str| {
        let answer = served.post("/jsonrpc", "application/json", body).await;
        (answer.0, answer.1)
    };
    for (request, answer) in [
        (
            r#"{"jsonrpc":"2.0","method":"echo","params":[1],"id":1}"#,
            r#"{"jsonrpc":"2.0","result":[1],"id":1}"#,
        ),
        (
            "\u{feff}{\"jsonrpc\":\"2.0\",\"method\":\"echo\",\"params\":[1],\"id\":\"a\"}",
            r#"{"jsonrpc":"2.0","result":[1],"id":"a"}"#,
        ),
        (
            r#"[{"jsonrpc":"2.0","method":"echo","params":[1],"id":1},
                {"jsonrpc":"2.0","method":"echo","params":[2]}]"#,
            r#"[{"jsonrpc":"2.0","result":[1],"id":1}]"#,
        ),
    ] {
        assert_eq!(ask(request).await, (200, answer.to_owned()), "{request}");
    }
    for (request, code) in [
        ("{", -32_700),
        ("[]", -32_600),
        (r#"{"jsonrpc":"2.0","method":"nothing","id":1}"#, -32_601),
        (
            r#"{"jsonrpc":"2.0","method":"get","params":{"kee":1},"id":1}"#,
            -32_602,
        ),
    ] {
        let (status, answer) = ask(request).await;
        let answer: Value = serde_json::from_str(&answer).unwrap();
        assert_eq!(
            (status, &answer["error"]["code"]),
            (200, &json!(code)),
            "{request}"
        );
        let members: Vec<&String> = answer.as_object().unwrap().keys().collect();
        assert_eq!(members, ["error", "id", "jsonrpc"], "{request}");
    }
    let notified = ask(r#"{"jsonrpc":"2.0","method":"echo"}"#).await;
    assert_eq!(notified, (204, String::new()));
    // The response has `ts` only if the request had one.
    let (_, response) = ask(r#"{"jsonrpc":"2.0","method":"echo","id":1,"ts":5}"#).await;
    assert!(response.contains(r#""ts":"#), "{response}");
}

#[tokio::test]
async fn vector_time_is_merged_and_sent_with_each_response() {
    let vector = Setup {
        env: Box::new(|facts| facts.has_vector_clock = true),
        ..Setup::default()
    };
    let (served, without) = (served_with(vector).await, served().await);
    let far = Id::of(b"far").to_string();
    let request = json!({"jsonrpc": "2.0", "id": 1, "method": "echo", "vts": {&far: 9}});
    let (_, answer) = served.rpc(&request.to_string()).await;
    let response: Value = serde_json::from_str(&answer).unwrap();
    let own = Id::of(b"fake").to_string();
    assert_eq!(
        (&response["vts"][&far], response["vts"][&own].as_u64()),
        (&json!(9), Some((4 << 32) + 1))
    );
    let (_, next) = served
        .rpc(r#"{"jsonrpc":"2.0","id":2,"method":"echo"}"#)
        .await;
    assert!(
        next.contains(&format!("\"{own}\":{}", (4u64 << 32) + 2)),
        "{next}"
    );
    let (_, refused) = without.rpc(&request.to_string()).await;
    assert!(
        refused.contains("-32602") && refused.contains("clock = "),
        "{refused}"
    );
    let (_, plain) = without
        .rpc(r#"{"jsonrpc":"2.0","id":2,"method":"echo"}"#)
        .await;
    assert!(!plain.contains("vts"), "{plain}");
}
