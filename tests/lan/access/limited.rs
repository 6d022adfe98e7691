//! The rows of the matrix for tokens that are limited to a key prefix or a bucket, and the ends of
//! share links. All requests come from another host.

use std::collections::BTreeSet;

use roundel_test_support::client::request;
use roundel_test_support::lab::{Lab, ring};
use serde_json::{Value, json};

use super::{Caller, NEEDS, Route, Transport};
use crate::ROUNDEL;
use crate::keys::give_key;

/// Each row lists the tokens that may make a request, then the request.
/// Token `k` is limited to the prefix `a/`, `s` to `strong/a/`, `b` to the bucket
/// `own`, and `r` only reads that bucket. In base64, `YS8=` is `a/`, `YTA=` is `a0`, `Yg==` is `b`.
const REQUESTS: &str = r#"
k--- PUT /kv/a/1 1
k--- GET /kv/a/1
k--- GET /kv/?prefix=a/
k--- GET /kv/a/1?history
---- GET /kv/b?history
k--- RPC watch_items "params":{"prefix":"a/"}
---- RPC watch_items "params":{"prefix":"a"}
---- GET /kv/
---- GET /kv/b
---- DELETE /kv/b
--b- PUT /files/own/1 1
--br GET /files/own/1
---- GET /files/backup/1
---- GET /files/backup?zip
--br RPC sum_objects "params":["own"]
---- RPC sum_objects "params":["backup"]
--br RPC resolve_paths "params":["own",["1"]]
---- RPC resolve_paths "params":["backup",["1"]]
--b- RPC resolve_paths "params":["own",["1"],true]
---- DELETE /files/backup/1
---- DELETE /cas/chunks/0000000000000000000000000000000000000000000000000000000000000000
---- GET /metrics
---- GET /presentation/events
---- GET /crdt/delta
---- POST /chord {"do":"get","data":{"key":"b"}}
-s-- POST /v3/kv/put {"key":"YS8="}
-s-- POST /v3/kv/range {"key":"YS8=","range_end":"YTA="}
---- POST /v3/kv/deleterange {"key":"YS8=","range_end":"AA=="}
---- POST /v3/kv/txn {"failure":[{"request_txn":{"success":[{"request_put":{"key":"Yg=="}}]}}]}
---- POST /v3/kv/txn {"compare":[{"key":"Yg=="}]}
---- POST /v3/watch {"create_request":{"key":"Yg=="}}
---- POST /v3/lease/revoke {"ID":LEASE}
---- POST /v3/lease/leases {}
k--- RPC add_count "params":{"key":"a/n"}
---- RPC add_count "params":{"key":"n"}
---- RPC scan_items "params":{"prefix":"a"}
---- RPC get "params":["b"],"dest":"*"
---- RPC get "params":["b"],"dry":true
---- RPC get "params":["a/1"],"cond":"ring.remove('b')"
-s-- RPC put "params":["strong/a/1",1]
-s-- RPC watch_items "params":{"prefix":"strong/a/"}
---- RPC watch_items "params":{"prefix":"strong/"}
---- RPC take_lock "params":["job"]
---- RPC end_lease "params":[LEASE]
--br RPC list_objects "params":["own"]
---- RPC list_objects "params":["backup"]
--b- RPC copy_object "params":["own","1","own/2"]
---- RPC copy_object "params":["own","1","backup/1"]
---- RPC copy_object "params":["backup","1","own/1"]
---- RPC share_object "params":["backup","1"]
---- RPC remove_object "params":["backup","1"]
--b- RPC list_versions "params":["own"]
---- RPC list_versions "params":["backup"]
--b- RPC undo_objects "params":["own"]
---- RPC undo_objects "params":["backup"]
---- RPC get_history "params":["backup"]
--b- RPC list_objects "params":{"bucket":"own","as_of":1,"partial":true}
---- RPC list_objects "params":{"bucket":"backup","as_of":1,"partial":true}
---- GET /files/backup/1?as_of=1s
---- RPC set_history "params":{"bucket":"own","keep_s":0}
---- RPC purge_history "params":["own"]
"#;
/// The methods that succeed for the token `b` without parameters.
const STATES: [&str; 8] = [
    "get_cluster_state",
    "get_data_state",
    "get_health",
    "get_node_stats",
    "get_file_state",
    "get_history",
    "get_node_state",
    "list_objects",
];

fn send(
    caller: &mut Caller,
    token: &Value,
    method: &'static str,
    target: &str,
    body: &str,
) -> (u16, String) {
    let field = (
        "Authorization",
        format!("Bearer {}", token["token"].as_str().unwrap()),
    );
    caller.request_with(method, target, vec![field], body)
}

#[test]
fn limited_tokens_reach_only_their_prefix_or_bucket() {
    let lab = Lab::new(ROUNDEL, "limited", 2);
    give_key(&lab, 0, 1);
    let nodes = ring::form(&lab, 0..1);
    let call = |method, params| nodes[0].call(method, params).expect(method);
    call(
        "put_object",
        json!({"bucket": "backup", "key": "1", "text": "1"}),
    );
    call("set_history", json!({"default": true, "keep_s": 600}));
    call("set_history", json!({"bucket": "backup", "keep_s": 600}));
    call("set_key_history", json!({"prefix": "a/", "keep_s": 3_600}));
    call("put", json!(["b", 1]));
    let lease = call("take_lock", json!({"name": "other", "ttl_s": 600}))["lease"].to_string();
    let tokens = [
        json!({"name": "k", "scope": "write", "prefix": "a/"}),
        json!({"name": "s", "scope": "write", "prefix": "strong/a/"}),
        json!({"name": "b", "scope": "write", "bucket": "own"}),
        json!({"name": "r", "scope": "read", "bucket": "own"}),
    ]
    .map(|params| call("create_token", params));
    let route = Route {
        column: "lan-tls",
        transport: Transport::Tls,
        to: nodes[0].endpoint(),
    };
    let caller = &mut Caller::anonymous(lab.board(1).agent(), &route);
    let mut wrong = Vec::new();
    for line in REQUESTS.trim().lines() {
        let words = Vec::from_iter(line.split(' '));
        let body = words.get(3).unwrap_or(&"").replace("LEASE", &lease);
        let (method, target, body) = match words[1] {
            "RPC" => (
                "POST",
                "/rpc",
                format!(
                    r#"{{"jsonrpc":"2.0","id":1,"method":"{}",{body}}}"#,
                    words[2]
                ),
            ),
            method => (method, words[2], body),
        };
        for (token, cell) in tokens.iter().zip(words[0].chars()) {
            let (status, text) = send(caller, token, method, target, &body);
            let is_refused = status == 401 || text.contains("permission denied");
            if is_refused != (cell == '-') || !is_refused && status >= 300 {
                wrong.push(format!("{} for {line}: {status} {text}", token["name"]));
            }
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));
    let methods = NEEDS.iter().flat_map(|(_, names)| names.split_whitespace());
    let allowed = methods.filter(|it| {
        let body = request(it, json!({})).to_string();
        send(caller, &tokens[2], "POST", "/rpc", &body).0 == 200
    });
    assert_eq!(BTreeSet::from_iter(allowed), STATES.into());

    let locks = call(
        "create_token",
        json!({"name": "l", "scope": "write", "prefix": "strong/"}),
    );
    let end = request("end_lease", json!([lease.parse::<Value>().unwrap()]));
    assert_eq!(
        send(caller, &locks, "POST", "/rpc", &end.to_string()).0,
        200
    );
}

#[test]
fn share_link_ends_with_its_token_and_its_file_or_by_the_owner() {
    let lab = Lab::new(ROUNDEL, "links", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..2);
    let call = |method, params| nodes[0].call(method, params).expect(method);
    let store = || {
        call(
            "put_object",
            json!({"bucket": "box", "key": "a", "text": "hello"}),
        )
    };
    let route = Route {
        column: "lan-tls",
        transport: Transport::Tls,
        to: nodes[0].endpoint(),
    };
    let caller = || Caller::anonymous(lab.board(2).agent(), &route);
    let works = |link: &Value| caller().request("GET", link["url"].as_str().unwrap(), "").0 == 200;
    store();
    for dest in [".", &nodes[1].id] {
        let token = call("create_token", json!(["phone", "write", 3_600]));
        let mut share = request("share_object", json!(["box", "a", 0]));
        (share["dest"], share["forward"]) = (dest.into(), true.into());
        let made = send(&mut caller(), &token, "POST", "/rpc", &share.to_string()).1;
        let link = made.parse::<Value>().unwrap()["result"].take();
        assert!(link["expires"].is_u64() && works(&link), "{made}");
        call("revoke_token", json!(["phone"]));
        assert!(!works(&link));
    }
    let link = call("share_object", json!(["box", "a"]));
    call("remove_object", json!(["box", "a"]));
    store();
    assert!(!works(&link));

    let url = "/files/box/a?expires=0&share=k9LvBZbAzhdOpFbgrY_uukxYfmpIOCgG3EwTpy_SroU";
    let released = json!({"url": url});
    let link = call("share_object", json!(["box", "a"]));
    assert!(works(&link) && !works(&released));
    call("end_shares", json!({}));
    assert!(!works(&link));
    assert!(works(&call("share_object", json!(["box", "a"]))));
}
