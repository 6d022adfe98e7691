//! Foreign peers against a real board: deltas over HTTP and in frames, good and bad.

use std::io::{Read, Write};
use std::net::{Shutdown, TcpStream};
use std::time::{Duration, SystemTime};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use roundel::base::item::Key;
use roundel::base::limit;
use roundel::base::tree::item_digest;
use roundel::decube::wire::Delta;
use roundel::decube::wire::frame::{
    ACK, BATCH, DELTA, ERROR, Frame, Header, SYNC_REQUEST, SYNC_RESPONSE, Version,
};
use roundel::security::identity::verify;
use roundel::wire::jsonrpc::Json;
use roundel_test_support::client::read_to_end;
use roundel_test_support::daemon::Daemon;
use serde_json::{Value, json};

use crate::keyed::{code, keyed, reason};
use crate::kv::{curl, stored};
use crate::process::id_of;

const SECOND: u64 = 1_000_000_000;

fn now() -> u64 {
    SystemTime::UNIX_EPOCH.elapsed().unwrap().as_secs() * SECOND
}

fn put(key: &str, value: Value, timestamp: u64) -> Value {
    json!({"type": "lww", "key": key, "timestamp": timestamp, "data": {"value": value}})
}

fn post(board: &Daemon, body: &Value) -> (u16, Value) {
    let body = body.to_string();
    let response = (board.client()).send_json("POST", "/crdt/delta", body.as_bytes());
    let response = response.unwrap();
    (response.status, response.json())
}

fn encode(version: Version, kind: u8, message: &Value) -> Vec<u8> {
    let frame = Frame::new(version, kind, message.to_string().into_bytes());
    frame.encode().to_vec()
}

fn receive(stream: &mut TcpStream) -> (Frame, Value) {
    let mut header = [0; 8];
    stream.read_exact(&mut header).unwrap();
    let header = Header::parse(header).unwrap();
    let mut payload = vec![0; header.payload_bytes()];
    stream.read_exact(&mut payload).unwrap();
    let frame = header.with_payload(payload.into()).unwrap();
    let message = serde_json::from_slice(&frame.message().unwrap()).unwrap();
    (frame, message)
}

/// Sends a frame of version 1.1, and returns the answer, which must have the type `expected`.
fn exchange(stream: &mut TcpStream, kind: u8, message: &Value, expected: u8) -> Value {
    let request = encode(Version::V1_1, kind, message);
    stream.write_all(&request).unwrap();
    let (frame, answer) = receive(stream);
    let found = (frame.version, frame.kind);
    assert_eq!(found, (Version::V1_1, expected), "{answer}");
    answer
}

/// Returns a delta of the board's, with a value that its signature does not cover.
fn tampered(board: &Daemon) -> Value {
    board.call("put", json!({"key": "x", "value": 1})).unwrap();
    let mut delta = board.client().get("/crdt/delta?prefix=x").unwrap().json()[0].take();
    assert_eq!(post(board, &delta), (200, json!({"applied": 0})));
    delta["data"]["value"] = json!(2);
    delta
}

#[test]
fn bad_delta_refuses_a_whole_request_but_only_itself_in_a_batch() {
    keyed(|board| {
        let lane = json!({"actor": "a", "from": 0, "to": 1});
        let overlap = json!({"type": "pncounter", "key": "k", "timestamp": now(),
            "data": {"lanes": [lane, lane]}});
        let large = "x".repeat(limit::VALUE_BYTES_MAX);
        let mut stream = board.client().connect().unwrap();
        let cases = [
            (tampered(board), 400, "the signature is wrong"),
            (overlap, 400, "must not overlap"),
            (put("k", json!(1), now() + 360 * SECOND), 400, "ahead"),
            (put("strong/k", json!(1), now()), 400, "below strong/"),
            (put("strong/k", json!(1), 0), 400, "below strong/"),
            (put("k", json!(large), now()), 413, "the limit is"),
            (json!([]), 400, "must be a JSON object"),
        ];
        for (index, (bad, status, cause)) in cases.into_iter().enumerate() {
            let key = format!("good/{index}");
            let deltas = json!([put(&key, json!(1), SECOND), bad, put(&key, json!(2), now())]);
            let (found, body) = post(board, &deltas);
            let text = reason(&body["error"]);
            assert!(text.contains("delta 1") && text.contains(cause), "{text}");
            assert_eq!((found, stored(board, &key)), (status, None), "{text}");

            let error = exchange(&mut stream, DELTA, &bad, ERROR);
            assert!(reason(&error).contains(cause), "{error}");
            let answer = exchange(&mut stream, BATCH, &json!({"operations": deltas}), ACK);
            let errors = json!([{"index": 1, "error": error}]);
            assert_eq!(answer, json!({"applied": 2, "errors": errors}));
            assert_eq!(stored(board, &key), Some(json!(2)));
        }
        let found = ["k", "strong/k", "x"].map(|key| stored(board, key));
        assert_eq!(found, [None, None, Some(json!(1))]);
        let many = vec![put("k", json!(1), now()); limit::BATCH_MAX + 1];
        assert_eq!(post(board, &json!(many)).0, 413);
        let forged = json!({"operations": [many[0]], "public_key": "AA==", "signature": "AA=="});
        assert_eq!(code(&exchange(&mut stream, BATCH, &forged, ERROR)), -32602);
        assert_eq!(stored(board, "k"), None);
    });
}

#[test]
fn bad_payload_keeps_the_connection_and_bad_header_closes_it() {
    keyed(|board| {
        let good = encode(Version::V1_0, DELTA, &put("k", json!(1), now()));
        let mut stream = board.client().connect().unwrap();
        // The board must wait for the second byte to tell a peer from another board.
        stream.set_nodelay(true).unwrap();
        stream.write_all(&good[..1]).unwrap();
        std::thread::sleep(Duration::from_millis(50));
        stream.write_all(&good[1..]).unwrap();
        assert_eq!(receive(&mut stream).1, json!({"applied": 1, "errors": []}));
        let deep = [&[0][..], &[b'['; 100_000]].concat();
        for (kind, payload, expected) in [
            (0x04, &b"\0{}"[..], -32600),
            (0x10, b"\0{}", -32600),
            (DELTA, b"", -32600),
            (DELTA, b"\x01\0\0\0\x09\x20{}", -32600),
            (DELTA, b"\x01\0\x10\0\x01\x20{}", -32005),
            (BATCH, &deep, -32700),
            (SYNC_REQUEST, b"\0{\"prefx\": \"a\"}", -32602),
        ] {
            let (version, payload) = (Version::V1_1, payload.to_vec().into());
            let frame = Frame {
                version,
                kind,
                payload,
            };
            stream.write_all(&frame.encode()).unwrap();
            let (answer, error) = receive(&mut stream);
            assert_eq!((answer.kind, code(&error)), (ERROR, expected), "{error}");
        }
        let removal = json!({"type": "lww", "key": "k", "data": {"removed": true}});
        let removal = encode(Version::V1_0, DELTA, &removal);
        for (at, bit, cause) in [
            (0, 4, "version 0x05"),
            (3, 0x10, "the limit is"),
            (7, 1, "checksum"),
            (4, 0x10, "incomplete"),
        ] {
            let mut bad = removal.clone();
            bad[at] ^= bit;
            let mut stream = board.client().connect().unwrap();
            (stream.write_all(&[&good[..], &bad, &removal].concat())).unwrap();
            stream.shutdown(Shutdown::Write).unwrap();
            assert_eq!(receive(&mut stream).1["applied"], 0);
            let error = receive(&mut stream).1;
            assert!(reason(&error).contains(cause), "{error}");
            assert_eq!(read_to_end(&mut stream).unwrap(), b"");
        }
        assert_eq!(stored(board, "k"), Some(json!(1)));
    });
}

/// Reads all pages of a prefix over HTTP, and verifies the signature of each delta.
fn list(board: &Daemon, prefix: &str) -> Vec<Value> {
    let (mut deltas, mut after) = (Vec::new(), String::new());
    let id = json!(id_of(board));
    for _ in 0..10 {
        let line = format!("GET /crdt/delta?prefix={prefix}&after={after}");
        let page = curl(board, &line, &[], None);
        let elements = Json::parse_bytes(&page.body).unwrap().elements(1_000);
        let elements = elements.unwrap();
        assert!(page.body.len() <= limit::PAGE_BYTES_MAX || elements.len() == 1);
        for json in elements {
            let signed = Delta::parse(json).unwrap().signed.unwrap();
            let is_valid = verify(&signed.public_key, &signed.message, &signed.signature);
            let delta: Value = serde_json::from_str(json.text()).unwrap();
            assert!(is_valid && delta["node_id"] == id, "{delta}");
            deltas.push(delta);
        }
        after = page.field("x-next").to_owned();
        if after.is_empty() {
            return deltas;
        }
    }
    panic!("the pages do not end");
}

#[test]
fn sync_pages_have_every_key_once_and_equal_roots_send_nothing() {
    keyed(|board| {
        let call = |method, params| board.call(method, params).unwrap();
        let mut keys: Vec<String> = (10..40).map(|it| format!("s/{it} &ü")).collect();
        for (index, key) in keys.iter().enumerate() {
            let value = "x".repeat(if index == 7 { 400_000 } else { 20_000 });
            call("put", json!({"key": key, "value": value}));
        }
        call("remove", json!({"key": keys[3]}));
        call("add_count", json!({"key": "s/count", "by": -4}));
        keys.push("s/count".to_owned());
        for key in ["t", "strong/s"] {
            call("put", json!({"key": key, "value": 1}));
        }
        let listed = list(board, "s");
        let found: Vec<_> = listed.iter().map(|it| it["key"].clone()).collect();
        assert_eq!(found, keys);

        let mut stream = board.client().connect().unwrap();
        let mut sync =
            |request: Value| exchange(&mut stream, SYNC_REQUEST, &request, SYNC_RESPONSE);
        let mut page = sync(json!({"prefix": "s"}));
        let (root, mut synced) = (page["merkle_root"].take(), Vec::new());
        for _ in 0..10 {
            let deltas = page["deltas"].as_array().unwrap();
            synced.extend(deltas.iter().map(|it| it["data"].clone()));
            if page["next"].is_null() {
                break;
            }
            page = sync(json!({"prefix": "s", "after": page["next"]}));
        }
        assert!(synced.iter().eq(listed.iter().map(|it| &it["data"])));

        let values = listed.iter().filter(|it| it["data"]["removed"] != true);
        let sum = values.fold(0_u128, |sum, delta| {
            let key = Key::new(delta["key"].as_str().unwrap()).unwrap();
            let version = delta["data"]["version"].as_str().unwrap().parse().unwrap();
            sum.wrapping_add(item_digest(&key, version))
        });
        assert_eq!(root, STANDARD.encode(sum.to_be_bytes()));
        let request = json!({"prefix": "s", "merkle_root": root});
        let expected = json!({"deltas": [], "merkle_root": root, "full_sync": false,
            "next": null, "degraded": false});
        assert_eq!(sync(request.clone()), expected);
        call("add_count", json!({"key": "s/count", "by": 1}));
        assert_eq!(sync(request)["full_sync"], true);
    });
}

#[test]
fn key_that_exceeds_a_frame_is_named_and_served_over_http() {
    keyed(|board| {
        for actor in ["a", "b"] {
            let entry = |it| json!({"actor": actor, "number": it, "name": format!("{actor}{it}")});
            let data = json!({"lanes": [{"actor": actor, "from": 0, "to": 8_000}],
                "entries": (0..8_000).map(entry).collect::<Value>()});
            let delta = json!({"type": "orset", "key": "big", "timestamp": now(), "data": data});
            assert_eq!(post(board, &delta), (200, json!({"applied": 1})));
        }
        let mut stream = board.client().connect().unwrap();
        let error = exchange(&mut stream, SYNC_REQUEST, &json!({}), ERROR);
        assert_eq!(
            (code(&error), &error["data"]["key"]),
            (-32005, &json!("big"))
        );
        let page = board.client().get("/crdt/delta?limit=1").unwrap().json();
        assert_eq!(page[0]["data"]["entries"].as_array().unwrap().len(), 16_000);
    });
}
