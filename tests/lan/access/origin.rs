//! The rows of the matrix for a page of another origin, in a browser on the board and on the LAN.

use std::net::SocketAddr;

use roundel_test_support::lab::{Lab, ring};
use serde_json::{Value, json};

use super::{Caller, Route, Transport, claim_ring, send, status_and_body};
use crate::ROUNDEL;
use crate::keys::give_key;

/// The status over TLS, whether the page may read the response, the credential, and the request.
/// The token `read` reads all keys, and `a` writes those below `a/`.
const REQUESTS: &str = r#"
204 yes none   OPTIONS /kv/a/1
204 yes none   OPTIONS /rpc
204 yes none   OPTIONS /jsonrpc
200 yes a      PUT /kv/a/1 1
200 yes read   GET /kv/a/1
200 yes read   GET /kv/?prefix=a/
404 yes read   GET /kv/b
401 yes a      GET /kv/b
401 yes read   PUT /kv/a/1 2
401 yes wrong  GET /kv/a/1
200 yes read   POST /jsonrpc {"jsonrpc":"2.0","id":1,"method":"get","params":["a/1"]}
401 yes read   POST /rpc {"jsonrpc":"2.0","id":1,"method":"export_key"}
403 yes none   POST /rpc {"jsonrpc":"2.0","id":1,"method":"export_key"}
403 yes none   GET /kv/public/1
403 no  none   OPTIONS /files/a/1
403 no  read   GET /files/a/1
403 no  read   GET /metrics
403 no  read   GET /presentation/session
403 no  read   POST /presentation/owner-code {}
"#;

#[test]
fn page_of_another_origin_has_only_the_rights_of_its_token() {
    let lab = Lab::new(ROUNDEL, "origin", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..2);
    let here = SocketAddr::from(([127, 0, 0, 1], nodes[0].endpoint().port()));
    let [cookie, _] = claim_ring(&lab, &nodes[1], here);
    let call = |method, params| nodes[0].call(method, params).expect(method);
    let tokens = json!({
        "read": call("create_token", json!({"name": "read", "scope": "read"})),
        "a": call("create_token", json!({"name": "a", "scope": "write", "prefix": "a/"})),
        "wrong": {"token": "wrong"},
    });
    for (is_private, from, to, transport) in [
        (false, 0, here, Transport::Tcp),
        (false, 0, here, Transport::Tls),
        (false, 2, nodes[0].endpoint(), Transport::Tcp),
        (false, 2, nodes[0].endpoint(), Transport::Tls),
        (true, 2, nodes[0].endpoint(), Transport::Tls),
    ] {
        call("set_private", json!({"on": is_private}));
        let (from, column) = (lab.board(from).agent(), "");
        let route = Route {
            column,
            transport,
            to,
        };
        for line in REQUESTS.trim().lines() {
            let words = Vec::from_iter(line.split_whitespace());
            let mut head = Caller::anonymous(from, &route).head(words[3], words[4]);
            let token = tokens[words[2]]["token"].as_str();
            head.fields = vec![
                ("Origin", "https://dashboard.example".to_owned()),
                ("Cookie", cookie.clone()),
            ];
            (head.fields).extend(token.map(|it| ("Authorization", format!("Bearer {it}"))));
            let answer = send(from, &route, &head, words.get(5).unwrap_or(&""));
            let is_readable = answer.contains("Access-Control-Allow-Origin: *");
            let expected = match transport {
                Transport::Tls => (words[0].parse().unwrap(), words[1] == "yes"),
                _ => (403, false),
            };
            let found = (status_and_body(&answer).0, is_readable);
            assert_eq!(found, expected, "{line} to {to}: {answer}");
            assert!(!answer.contains("Allow-Credentials"), "{answer}");
        }
    }
    follow_keys(&lab, nodes[0].endpoint(), &tokens["a"]);
}

/// Checks a response that is streamed.
fn follow_keys(lab: &Lab, to: SocketAddr, token: &Value) {
    let bearer = format!("Authorization: Bearer {}", token["token"].as_str().unwrap());
    for (prefix, expected) in [("a/", "\"key\":\"a/1\""), ("b/", "HTTP/1.1 401")] {
        let url = format!("https://{to}/kv/?prefix={prefix}");
        let fields = [
            "-HOrigin: null",
            "-HAccept: text/event-stream",
            "-H",
            &bearer,
        ];
        let arguments = [&["-skiN", "--max-time", "3", &url][..], &fields].concat();
        let answer = lab.board(2).output("curl", &arguments);
        assert!(answer.contains(expected), "{answer}");
        assert!(answer.contains("Allow-Origin: *"), "{answer}");
    }
}
