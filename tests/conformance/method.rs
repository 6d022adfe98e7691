//! The names, parameters and result format of every method, and the refusal of unsupported
//! features.

use roundel::base::call::{Call, CallError, Consistency, LeaveMode, WriteOutcome};
use roundel::base::id::Id;
use roundel::base::item::Key;
use roundel::base::keys::Digits;
use roundel::base::problem::StartupProblem;
use serde_json::{Value, json};

use crate::fake::{Setup, parse_error, served, served_with};

#[tokio::test]
async fn put_get_and_remove_return_the_documented_results() {
    let served = served().await;
    let id = Id::of(b"fake").to_string();
    let version = |n: u8| format!("{n:016x}-{id}");
    assert_eq!(
        served.result("put", json!({"key": "a", "value": 1})).await,
        json!({"key": "a", "node": id, "version": version(1), "acks": 1, "hinted": 0,
            "degraded": false})
    );
    assert_eq!(
        served.result("get", json!({"key": "a"})).await,
        json!({"key": "a", "value": 1, "version": version(1), "acks": 1, "hinted": 0,
            "degraded": false})
    );
    assert_eq!(
        served.result("remove", json!({"key": "a"})).await,
        json!({"key": "a", "node": id, "removed": true, "version": version(2), "acks": 1,
            "hinted": 0, "degraded": false})
    );
    let (status, code, reason) = served.error("get", json!({"key": "a"})).await;
    assert_eq!((status, code), (404, -32004));
    assert!(reason.contains("roundel scan"), "{reason}");
}

#[tokio::test]
async fn values_are_returned_verbatim() {
    let served = served().await;
    for value in [
        "1.50e+3",
        "123456789012345678901234567890",
        "{\"b\":1,  \"a\":[ ]}",
        "\"\\u00e9\\ud800\"",
        "null",
        "false",
    ] {
        let put = format!(
            r#"{{"jsonrpc":"2.0","method":"put","params":{{"key":"k","value": {value} }},"id":1}}"#
        );
        assert_eq!(served.rpc(&put).await.0, 200, "{value}");
        let get = r#"{"jsonrpc":"2.0","method":"get","params":["k"],"id":2}"#;
        let (_, text) = served.rpc(get).await;
        assert!(text.contains(&format!("\"value\":{value},")), "{text}");
    }
}

#[tokio::test]
async fn bytes_travel_as_base64() {
    let served = served().await;
    served
        .result("put", json!({"key": "b", "value_base64": "AP8="}))
        .await;
    let got = served.result("get", json!({"key": "b"})).await;
    assert_eq!(
        (&got["value_base64"], got.get("value")),
        (&json!("AP8="), None)
    );
    let page = served.result("list_items", json!({})).await;
    assert_eq!(page["items"][0]["value_base64"], "AP8=");
}

#[tokio::test]
async fn listing_is_paginated() {
    let served = served().await;
    for key in ["a1", "a2", "a3", "b"] {
        served
            .result("put", json!({"key": key, "value": key}))
            .await;
    }
    let page = json!({"prefix": "a", "limit": 2});
    let first = served.result("list_items", page).await;
    assert_eq!(first["next"], "a2");
    let rest = json!({"prefix": "a", "limit": 2, "after": "a2"});
    let last = served.result("scan_items", rest).await;
    assert_eq!(last["items"].as_array().unwrap().len(), 1);
    assert_eq!(
        (&last["next"], &last["degraded"]),
        (&Value::Null, &json!(false))
    );
    assert_eq!(first.get("degraded"), None, "only a scan can miss a board");
}

#[tokio::test]
async fn ring_methods_return_the_documented_results() {
    let served = served().await;
    let id = Id::of(b"fake").to_string();
    let node = json!({"id": id, "name": "fake", "address": served.at.to_string(), "alive": true});
    let start = Id::of(b"fake").plus_power_of_two(7).to_string();
    let finger = json!({"index": 7, "start": start, "id": id, "address": served.at.to_string()});
    let lookup = json!({"id": id, "name": "fake", "address": served.at.to_string(), "alive": true,
        "hops": 0, "path": [id]});
    let mut of_key = lookup.clone();
    of_key["copies"] = json!([node]);
    of_key["point"] = json!(Key::new("k").unwrap().point().to_string());
    for (method, params, expected) in [
        ("find_ring_successor", json!({}), lookup.clone()),
        ("find_ring_successor", json!({"id": id}), lookup.clone()),
        ("find_ring_successor", json!({"key": "k"}), of_key.clone()),
        ("find_ring_predecessor", json!({"key": "k"}), of_key),
        ("find_ring_predecessor", json!([]), lookup),
        (
            "stabilize_ring",
            json!({}),
            json!({"successor": node, "successors": [node], "changed": false}),
        ),
        ("init_ring_fingers", json!({}), json!({"count": 256})),
        (
            "fix_ring_fingers",
            json!({}),
            json!({"index": 7, "finger": finger}),
        ),
        (
            "ring_notify",
            json!({"node": served.at.to_string()}),
            json!({"accepted": true, "predecessor": node}),
        ),
        (
            "join_ring",
            json!({"sponsoring_node": "192.0.2.1:38400"}),
            json!({"id": id, "predecessor": node, "successors": [node]}),
        ),
        (
            "leave_ring",
            json!({"mode": "immediate"}),
            json!({"transferred": 3, "to": [id]}),
        ),
        (
            "leave_ring",
            json!({}),
            json!({"transferred": 3, "to": [id]}),
        ),
        (
            "remove_node",
            json!({"node": id.to_uppercase()}),
            json!({"forgotten": id}),
        ),
    ] {
        assert_eq!(served.result(method, params).await, expected, "{method}");
    }
    let calls = served.board.state().calls.clone();
    assert!(calls.contains(&Call::Leave(LeaveMode::Immediate)));
    assert!(calls.contains(&Call::Leave(LeaveMode::Orderly)));
    let fingers = served.result("get_ring_fingers", json!({})).await;
    assert_eq!(
        (&fingers["predecessor"], &fingers["fingers"][7]),
        (&node, &finger)
    );
    assert_eq!(fingers["fingers"].as_array().unwrap().len(), 256);
}

#[tokio::test]
async fn confirmation_names_the_digits_that_were_compared() {
    let served = served().await;
    for (params, seen) in [
        (json!({}), None),
        (json!({"fingerprint": "076 673"}), Some("076673")),
        (json!({"fingerprint": "076673"}), Some("076673")),
    ] {
        let _ = served.error("confirm_cluster", params).await;
        let seen = seen.and_then(Digits::parse);
        let calls = served.board.state().calls.clone();
        assert_eq!(calls.last(), Some(&Call::Confirm { seen }));
    }
    let before = served.board.state().calls.len();
    let params = json!({"fingerprint": "76673"});
    let (status, code, reason) = served.error("confirm_cluster", params).await;
    assert_eq!((status, code), (400, -32602));
    assert!(reason.contains("six digits"), "{reason}");
    assert_eq!(served.board.state().calls.len(), before);
}

#[tokio::test]
async fn state_methods_return_rounds_result_format() {
    let served = served().await;
    let id = Id::of(b"fake").to_string();
    let (addr, port) = (served.at.ip().to_string(), served.at.port());
    let state = json!({"name": "fake", "version": "0.1.0", "cluster": "home", "hash": id,
        "addr": addr, "port": port, "state": "active"});
    let mut own = state.clone();
    own["access"] = json!("provisional");
    own["members"] = json!(1);
    own["fingerprint"] = json!("076 673");
    own["problems"] = json!([]);
    own["clock_set"] = json!(true);
    own["activity"] = json!("serves");
    assert_eq!(served.result("get_node_state", json!({})).await, own);
    let mut node = state.clone();
    for (name, value) in [
        ("standing", json!("member")),
        ("alive", json!(true)),
        ("suspect", json!(false)),
        ("for_ms", json!(250)),
        ("boot", json!(4)),
        (
            "location",
            json!(format!("http://{}/description.xml", served.at)),
        ),
    ] {
        node[name] = value;
    }
    assert_eq!(
        served.result("get_cluster_state", json!({})).await,
        json!({"cluster": {"name": "home", "id": "07".repeat(16), "settled": true, "copies": 3,
            "points": 128, "mode": "full", "access": "provisional", "nodes": [node]}})
    );
    assert_eq!(
        served.result("get_network_state", json!({})).await,
        json!({"clusters": [{"name": "home", "nodes": [state]}, {"name": "barn", "nodes": [{
            "name": null, "version": null, "cluster": "barn", "hash": Id::of(b"far").to_string(),
            "addr": "192.0.2.9", "port": 38400, "state": "unknown"}]}]})
    );
    let mut stats = served.result("get_node_stats", json!({})).await;
    // The driver counts operations for the whole process, so the fake has none.
    assert_eq!(
        stats["operations"].take(),
        json!({"put": 0, "get": 0, "remove": 0, "failed": 0, "latency_us": []})
    );
    assert_eq!(
        stats,
        json!({"hash": id, "name": "fake", "uptime_ms": 1500, "state": "active", "items": 0,
            "tombstones": 0, "tree_digest": "0".repeat(32), "handover_pending": 0,
            "under_replicated": 0, "safe_to_unplug": true, "unplug_reason": "", "problems": [],
            "store": "open", "replicated": "yes",
            "counters": {"syncs": 12, "store_disk_bytes": 0, "store_free_bytes": 0},
            "memory_bytes": 9_000_000, "written_bytes": 70_000,
            "operations": null})
    );
    assert_eq!(
        served.result("get_node_config", json!({})).await,
        json!({"cluster": "home"})
    );
    assert_eq!(
        served.result("echo", json!({"x": [1]})).await,
        json!({"x": [1]})
    );
}

#[tokio::test]
async fn hyphenated_and_underscored_method_names_are_accepted() {
    let served = served().await;
    for name in [
        "get-ring-fingers",
        "_get_ring_fingers",
        "list-items",
        "_put",
    ] {
        let params = match name {
            "_put" => json!({"key": "k", "value": 1}),
            _ => json!({}),
        };
        served.result(name, params).await;
    }
}

/// Calls each method, and expects the given error code and a reason that contains the hint.
async fn assert_all_refused(requests: Vec<(&str, Value, i64, &str)>) {
    let served = served().await;
    for (method, params, code, hint) in requests {
        let (_, got, reason) = served.error(method, params.clone()).await;
        assert_eq!(got, code, "{method} {params}: {reason}");
        assert!(reason.contains(hint), "{method} {params}: {reason}");
    }
    assert!(served.board.state().items.is_empty());
}

#[tokio::test]
async fn bad_put_error_names_the_parameter() {
    assert_all_refused(vec![
        ("put", json!({"key": "k"}), -32602, "value_base64"),
        ("put", json!({"value": 1}), -32602, "'key'"),
        ("put", json!({"key": null, "value": 1}), -32602, "null"),
        ("put", json!({"key": "", "value": 1}), -32602, "1 to 1024"),
        (
            "put",
            json!({"key": "k".repeat(1_025), "value": 1}),
            -32005,
            "1 to 1024",
        ),
        (
            "put",
            json!({"key": "k", "value": 1, "value_base64": "AA=="}),
            -32602,
            "not both",
        ),
        (
            "put",
            json!({"key": "k", "value_base64": "A"}),
            -32602,
            "base64",
        ),
        (
            "put",
            json!({"key": "k", "value": "v".repeat(512 * 1_024)}),
            -32005,
            "smaller",
        ),
        (
            "put",
            json!({"key": "k", "value": 1, "expect": "x"}),
            -32602,
            "only to strong keys; name the key 'strong/k'",
        ),
        ("put", json!({"key": "k", "valeu": 1}), -32602, "'value'"),
        (
            "put",
            json!(["k", 1, "one", null, null, 1, 1, 1, true, null, 5]),
            -32602,
            "at most 10",
        ),
        (
            "put",
            json!({"key": "k", "value": 1, "triggers": "no"}),
            -32602,
            "'triggers'",
        ),
    ])
    .await;
}

#[tokio::test]
async fn bad_read_error_names_the_parameter() {
    assert_all_refused(vec![
        ("get", json!({"key": 7}), -32602, "string"),
        (
            "get",
            json!({"key": "k", "consistency": "strong"}),
            -32602,
            "begin with strong/",
        ),
        (
            "get",
            json!({"key": "k", "consistency": "most"}),
            -32602,
            "quorum",
        ),
        ("list_items", json!({"limit": 0}), -32602, "1 to 1000"),
        ("list_items", json!({"limit": 1_001}), -32602, "1 to 1000"),
        ("list_items", json!({"limit": 1.5}), -32602, "whole number"),
        (
            "list_items",
            json!({"prefix": "p".repeat(1_025)}),
            -32005,
            "shorten",
        ),
    ])
    .await;
}

#[tokio::test]
async fn bad_ring_call_error_names_the_parameter() {
    assert_all_refused(vec![
        ("find_ring_successor", json!({"id": "12"}), -32602, "64 hex"),
        (
            "find_ring_successor",
            json!({"id": "0".repeat(64), "key": "k"}),
            -32602,
            "not both",
        ),
        (
            "join_ring",
            json!({"sponsoring_node": "example.org:80"}),
            -32602,
            "numeric",
        ),
        ("leave_ring", json!({"mode": "quietly"}), -32602, "orderly"),
        ("remove_node", json!({}), -32602, "'node'"),
        (
            "remove_node",
            json!({"node": "1".repeat(64)}),
            -32004,
            "roundel nodes",
        ),
        ("get_node_state", json!({"x": 1}), -32602, "leave it out"),
        ("gett", json!({}), -32601, "'get'"),
    ])
    .await;
}

#[tokio::test]
async fn startup_problems_appear_in_state_stats_and_page() {
    let served = served_with(Setup {
        env: Box::new(|facts| {
            let of_file =
                StartupProblem::of_file("/boot/roundel.toml", Some(3), "<b> is wrong", "mend it");
            let of_script = StartupProblem::from_line("data: it was repaired").unwrap();
            facts.problems = vec![of_file, of_script].into();
        }),
        ..Setup::default()
    })
    .await;
    let state = served.result("get_node_state", json!({})).await;
    assert_eq!(
        state["problems"],
        json!([
            {"file": "/boot/roundel.toml", "line": 3, "reason": "<b> is wrong",
                "remedy": "mend it"},
            {"file": null, "line": null, "reason": "data: it was repaired", "remedy": ""},
        ])
    );
    let stats = served.result("get_node_stats", json!({})).await;
    assert_eq!(
        stats["problems"][0],
        json!("/boot/roundel.toml, line 3: <b> is wrong. Mend it.")
    );
    let (status, page) = served.get("/presentation").await;
    assert_eq!(status, 200);
    let row = "<p>/boot/roundel.toml, line 3: &lt;b&gt; is wrong; mend it</p>";
    assert!(page.contains(row), "{page}");
}

#[tokio::test]
async fn unsupported_features_are_refused_not_ignored() {
    let served = served().await;
    for method in ["add_node", "exec"] {
        let (status, code, _) = served.error(method, json!({})).await;
        assert_eq!((status, code), (404, -32601), "{method}");
    }
    let request = r#"{"jsonrpc":"2.0","method":"put","params":["k",1],"type":"1","id":1}"#;
    let (status, body) = served.rpc(request).await;
    let (status, code, reason) = parse_error(status, &body);
    assert_eq!((status, code), (400, -32602));
    assert!(reason.contains("type must be"), "{reason}");
    assert!(
        served.board.state().items.is_empty(),
        "nothing was carried out"
    );
}

#[tokio::test]
async fn consistency_reaches_the_board() {
    let served = served().await;
    for (text, consistency) in [
        ("one", Consistency::One),
        ("quorum", Consistency::Quorum),
        ("all", Consistency::All),
    ] {
        served
            .result("put", json!({"key": "k", "value": 1, "consistency": text}))
            .await;
        let last = served.board.state().calls.pop();
        assert!(matches!(last, Some(Call::Put { consistency: c, .. }) if c == consistency));
    }
}

#[tokio::test]
async fn unavailable_write_reports_its_outcome() {
    let served = served().await;
    let absent = Id::of(b"absent");
    served.board.state().failure = Some(CallError::Unavailable {
        reason: "one copy is absent; wait, or use consistency one".into(),
        outcome: Some(WriteOutcome::NotWritten),
        acks: 1,
        needed: 2,
        absent: vec![absent],
    });
    let put = r#"{"jsonrpc":"2.0","method":"put","params":{"key":"k","value":1},"id":1}"#;
    let (status, body) = served.rpc(put).await;
    let error: Value = serde_json::from_str::<Value>(&body).unwrap()["error"].take();
    assert_eq!(
        (status, &error["code"], &error["message"]),
        (503, &json!(-32003), &json!("Unavailable"))
    );
    assert_eq!(
        error["data"],
        json!({"reason": "one copy is absent; wait, or use consistency one",
            "outcome": "not_written", "acks": 1, "needed": 2, "absent": [absent.to_string()]})
    );
}

#[tokio::test]
async fn duplicate_keys_and_deep_documents_are_refused() {
    let served = served().await;
    let deep = format!("{}{}", "[".repeat(64), "]".repeat(64));
    for body in [
        r#"{"jsonrpc":"2.0","method":"echo","method":"put","id":1}"#.to_owned(),
        r#"{"jsonrpc":"2.0","method":"put","params":{"key":"a","key":"b","value":1},"id":1}"#
            .into(),
        format!(r#"{{"jsonrpc":"2.0","method":"echo","params":{deep},"id":1}}"#),
    ] {
        let (status, body) = served.rpc(&body).await;
        let (status, code, _) = parse_error(status, &body);
        assert_eq!((status, code), (400, -32600), "{body}");
    }
}
