//! Callers without credentials.

use bytes::Bytes;
use roundel::base::access::{Access, Scope};
use roundel::base::id::Id;
use roundel::wire::jsonrpc::Message;
use serde_json::{Value, json};

use super::*;
use crate::fake::member;

#[tokio::test]
async fn unauthenticated_client_reads_a_keyed_cluster_but_cannot_write() {
    let harness = keyed_harness();
    let state = json!({"jsonrpc": "2.0", "id": 1, "method": "get_node_state"});
    let answer = harness.handle(&rpc_request(&state)).await;
    let body: Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!(body["result"]["access"], "keyed");
    let table = roundel::node::method_table();
    let restricted = table.methods().iter().filter(|it| it.scope > Scope::Read);
    for method in restricted {
        for name in [method.name.to_owned(), method.name.replace('_', "-")] {
            let call = json!({"jsonrpc": "2.0", "id": 1, "method": name, "params": {}});
            let answer = harness.handle(&rpc_request(&call)).await;
            assert_unauthorised(&answer);
            assert!(header(&answer, "WWW-Authenticate").is_some());
            let ring = json!({"do": name, "data": {"key": "a", "value": 1}}).to_string();
            let answer = harness
                .handle(&request("POST", "/chord", &[JSON], &ring))
                .await;
            assert_eq!(answer.status, 401, "{name}");
        }
    }
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn a_cluster_that_trusts_its_lan_accepts_writes_only_from_it() {
    for access in [Access::Provisional, Access::Open] {
        let harness = harness_with(access, None, |_| {});
        assert_eq!(
            harness.handle(&rpc_request(&put(1, "a"))).await.status,
            200,
            "{access:?}"
        );
        let leave = json!({"jsonrpc": "2.0", "id": 1, "method": "leave_ring"});
        assert_unauthorised(&harness.handle(&rpc_request(&leave)).await);
        assert_eq!(
            harness
                .handle(&from_local(rpc_request(&leave)))
                .await
                .status,
            200
        );
    }
    let far = harness_with(Access::Provisional, None, |env| {
        env.entrance.on_link = Arc::new(|_| false);
    });
    let answer = far.handle(&rpc_request(&put(1, "a"))).await;
    assert_unauthorised(&answer);
    assert!(refusal(&answer).2.contains("LAN"));
    assert_eq!(far.writes(), 0);
}

#[tokio::test]
async fn unauthenticated_client_never_changes_the_ring() {
    let table = roundel::node::method_table();
    let methods = table.methods().iter();
    let restricted: Vec<_> = methods.filter(|it| it.scope == Scope::Admin).collect();
    for name in [
        "join_ring",
        "leave_ring",
        "retire_board",
        "erase_board",
        "remove_node",
        "revoke_node",
    ] {
        assert!(restricted.iter().any(|it| it.name == name), "{name}");
    }
    for access in [Access::Keyed, Access::Provisional, Access::Open] {
        let harness = harness_with(access, None, |_| {});
        for method in &restricted {
            let call = json!({"jsonrpc": "2.0", "id": 1, "method": method.name, "params": {}});
            assert_unauthorised(&harness.handle(&rpc_request(&call)).await);
        }
        assert_eq!(harness.writes(), 0, "{access:?}");
    }
}

#[tokio::test]
async fn loopback_does_what_the_configuration_grants() {
    let writes = json!({"jsonrpc": "2.0", "id": 1, "method": "leave_ring"});
    for (scope, statuses) in [
        (Scope::Admin, [200, 200]),
        (Scope::Write, [200, 401]),
        (Scope::Read, [401, 401]),
    ] {
        let harness = harness_with(Access::Keyed, Some(Keyring::new(key(1))), move |env| {
            env.entrance.loopback = scope;
        });
        for (call, status) in [put(1, "a"), writes.clone()].iter().zip(statuses) {
            let answer = harness.handle(&from_local(rpc_request(call))).await;
            assert_eq!(answer.status, status, "{scope} {call}");
        }
    }
}

#[tokio::test]
async fn batch_runs_permitted_calls_and_refuses_the_rest() {
    let harness = keyed_harness();
    harness
        .handle(&from_local(rpc_request(&put(1, "public/a"))))
        .await;
    let batch = json!([get(1, "public/a"), put(2, "public/a"), get(3, "public/a"),
        {"jsonrpc": "2.0", "method": "put", "params": {"key": "b", "value": 1}}]);
    let answer = harness.handle(&rpc_request(&batch)).await;
    let body: Value = serde_json::from_slice(&answer.body).unwrap();
    assert_eq!(answer.status, 200);
    let each = body.as_array().unwrap().iter();
    let codes: Vec<_> = each.map(|it| it["error"]["code"].as_i64()).collect();
    assert_eq!(codes, [None, Some(-32002), None]);
    assert_eq!(harness.writes(), 1);
}

#[tokio::test]
async fn the_get_form_writes_nothing() {
    let harness = keyed_harness();
    let target = "/rpc?jsonrpc=2.0&method=put&id=1&encode=none&params=%5B%22a%22%2C1%5D";
    assert_eq!(
        harness
            .handle(&request("GET", target, &[], ""))
            .await
            .status,
        405
    );
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn forwarding_does_not_escalate_privileges() {
    let (near, far) = (keyed_harness(), keyed_harness());
    let far_id = Id::of(b"far");
    {
        let mut state = near.unserved.board.state();
        state
            .members
            .push(member(far_id, "192.0.2.9:38400".parse().unwrap(), true));
        state.others.insert(far_id, far.unserved.service.clone());
    }
    for dest in [far_id.to_string(), "*".to_owned(), "?".to_owned()] {
        let mut call = put(1, "a");
        (call["dest"], call["forward"]) = (json!(dest), json!(true));
        for _ in 0..8 {
            let answer = near.handle(&rpc_request(&call)).await;
            let body = String::from_utf8_lossy(&answer.body).into_owned();
            assert!(
                body.contains("-32002") && !body.contains("version"),
                "{body}"
            );
        }
    }
    let mut claimed = put(1, "a");
    claimed["granted"] = json!("admin");
    let answer = near.handle(&rpc_request(&claimed)).await;
    assert_eq!(
        refusal(&answer).1,
        -32602,
        "only boards say what was granted"
    );
    assert_eq!((near.writes(), far.writes()), (0, 0));
}

#[tokio::test]
async fn forwarded_request_runs_with_the_granted_scope() {
    let harness = keyed_harness();
    let relayed = |granted: Option<&str>| {
        let mut call = put(1, "a");
        (call["hops"], call["forward"]) = (json!(1), json!(true));
        if let Some(granted) = granted {
            call["granted"] = json!(granted);
        }
        Bytes::from(call.to_string())
    };
    for granted in [None, Some("read")] {
        let answer = harness
            .unserved
            .service
            .handle_relayed(relayed(granted))
            .await
            .unwrap();
        let text = String::from_utf8_lossy(&answer).into_owned();
        assert!(text.contains("-32002"), "{granted:?}: {text}");
    }
    assert_eq!(harness.writes(), 0);
    harness
        .unserved
        .service
        .handle_relayed(relayed(Some("write")))
        .await
        .unwrap();
    assert_eq!(harness.writes(), 1);
    let text = relayed(Some("write"));
    assert!(matches!(Message::parse(&text), Ok(Message::Single(Ok(_)))));
}

#[tokio::test]
async fn soap_changes_nothing_unless_it_is_configured() {
    let harness = harness_with(Access::Provisional, None, |env| {
        env.entrance.soap_writes = false
    });
    let soap = |action: &str, arguments: &str| {
        let kind = "urn:roundel-org:service:Bucket:1";
        let body = format!(
            "<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\"><s:Body>\
             <u:{action} xmlns:u=\"{kind}\">{arguments}</u:{action}></s:Body></s:Envelope>"
        );
        let named = format!("\"{kind}#{action}\"");
        let fields = [("Content-Type", "text/xml"), ("SOAPACTION", named.as_str())];
        from_local(request("POST", "/service/bucket/control", &fields, &body))
    };
    let put =
        "<Key>a</Key><Value>1</Value><ValueBytes></ValueBytes><Consistency>quorum</Consistency>";
    let answer = harness.handle(&soap("Put", put)).await;
    let text = String::from_utf8_lossy(&answer.body).into_owned();
    assert!(answer.status == 500 && text.contains(">606<"), "{text}");
    assert!(text.contains("soap_writes = true"), "{text}");
    let list = "<Prefix></Prefix><After></After><Limit>0</Limit>";
    assert_eq!(harness.handle(&soap("ListItems", list)).await.status, 200);
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn soap_refusal_names_a_step_that_the_user_of_a_control_point_can_take() {
    let put = "<Key>a</Key><Value>1</Value><ValueBytes></ValueBytes><Consistency></Consistency>";
    let (put, leave) = (("Bucket", "Put", put), ("Ring", "Leave", "<Mode></Mode>"));
    for (access, soap_writes, (service, action, arguments), step) in [
        (Access::Provisional, false, put, "soap_writes = true"),
        (Access::Keyed, false, put, "create a link"),
        (Access::Keyed, true, put, "create a link"),
        (Access::Open, false, leave, "`sudo roundel leave`"),
        (Access::Open, true, leave, "`sudo roundel leave`"),
    ] {
        let harness = harness_with(access, None, move |env| {
            env.entrance.soap_writes = soap_writes;
            env.entrance.on_link = std::sync::Arc::new(|_| true);
        });
        let kind = format!("urn:roundel-org:service:{service}:1");
        let body = format!(
            "<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\"><s:Body>\
             <u:{action} xmlns:u=\"{kind}\">{arguments}</u:{action}></s:Body></s:Envelope>"
        );
        let named = format!("\"{kind}#{action}\"");
        let fields = [("Content-Type", "text/xml"), ("SOAPACTION", named.as_str())];
        let path = format!("/service/{}/control", service.to_lowercase());
        let answer = harness
            .handle(&request("POST", &path, &fields, &body))
            .await;
        let text = String::from_utf8_lossy(&answer.body);
        assert!(text.contains(">606<") && text.contains(step), "{text}");
        assert!(!text.contains("--key") && harness.writes() == 0, "{text}");
    }
}

#[tokio::test]
async fn keyed_cluster_replies_only_to_an_unauthenticated_clients_own_address() {
    let harness = keyed_harness();
    let reply_to_request = |to: &str| {
        let body = json!({"do": "get", "id": 1, "data": {"key": "a"}, "reply-to": to}).to_string();
        request("POST", "/chord", &[JSON], &body)
    };
    let answer = harness.handle(&reply_to_request(BOARD_ADDRESS)).await;
    assert!(
        answer.status == 401 && answer.post.is_none(),
        "a member's address"
    );
    let own = format!("{}:9", CLIENT_ADDRESS.split(':').next().unwrap());
    assert!(
        harness.handle(&reply_to_request(&own)).await.post.is_some(),
        "its own, over TCP"
    );
    let mut over_udp = reply_to_request(&own);
    over_udp.transport = Transport::Udp;
    assert!(harness.handle(&over_udp).await.post.is_none());
}
