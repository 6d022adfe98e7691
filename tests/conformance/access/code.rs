//! One-time join codes: which callers may create or enter one, and over which transports.

use bytes::Bytes;
use roundel::base::call::Call;
use roundel::base::id::Id;
use roundel::service::exchange::{Request, Transport};
use serde_json::{Value, json};

use super::{
    Client, Harness, JSON, assert_unauthorised, from_local, key, keyed_harness, refusal, request,
    rpc_request,
};
use crate::fake::member;

fn make_code_call() -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": "make_join_code"})
}

fn enter_code_call(code: &str) -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": "enter_join_code", "params": {"code": code}})
}

/// The number of calls to create or enter a code that have reached the board.
fn code_calls(harness: &Harness) -> usize {
    let state = harness.unserved.board.state();
    let codes = |call: &&Call| matches!(call, Call::MakeCode | Call::EnterCode { .. });
    state.calls.iter().filter(codes).count()
}

async fn result(harness: &Harness, request: &Request) -> Value {
    let answer = harness.handle(request).await;
    assert_eq!(answer.status, 200);
    let mut body: Value = serde_json::from_slice(&answer.body).unwrap();
    body["result"].take()
}

#[tokio::test]
async fn a_code_is_made_and_entered_on_the_board_itself_and_over_tls() {
    let harness = keyed_harness();
    let shape = json!({"code": "1234-5678", "left_s": 599, "attempts": 5});
    assert_eq!(
        result(&harness, &from_local(rpc_request(&make_code_call()))).await,
        shape
    );
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let mut secure = client.post(&make_code_call());
    secure.secure = true;
    assert_eq!(result(&harness, &secure).await, shape);
    let state = result(
        &harness,
        &from_local(rpc_request(&enter_code_call("12345678"))),
    )
    .await;
    assert_eq!(state["kid"], "0011223344556677");
    assert_eq!(state["code"], json!({"left_s": 7, "attempts": 2}));
    let calls = harness.unserved.board.state().calls.clone();
    let entered = Call::EnterCode {
        code: "1234-5678".parse().unwrap(),
    };
    assert!(calls.contains(&entered));
}

#[tokio::test]
async fn malformed_code_is_refused_with_an_example() {
    let harness = keyed_harness();
    for wrong in ["", "1234", "1234-567x", "123456789"] {
        let answer = harness
            .handle(&from_local(rpc_request(&enter_code_call(wrong))))
            .await;
        let (_, code, reason) = refusal(&answer);
        assert_eq!(code, -32602);
        assert!(reason.contains("1234-5678"), "{reason}");
    }
    let mut nothing = enter_code_call("");
    nothing["params"] = json!({});
    let answer = harness.handle(&from_local(rpc_request(&nothing))).await;
    assert_eq!(refusal(&answer).1, -32602);
    assert_eq!(code_calls(&harness), 0);
}

#[tokio::test]
async fn code_never_crosses_the_lan_in_clear_text() {
    let harness = keyed_harness();
    // Refused without credentials. Also refused when signed but in clear text, alone or in a batch.
    assert_unauthorised(&harness.handle(&rpc_request(&make_code_call())).await);
    for body in [
        make_code_call(),
        enter_code_call("1234-5678"),
        json!([super::get(2, "a"), make_code_call()]),
    ] {
        for transport in [Transport::Tcp, Transport::Udp] {
            let mut client = Client::begin(&harness, &key(1), transport).await;
            let answer = harness.handle(&client.post(&body)).await;
            assert_unauthorised(&answer);
            let (_, _, reason) = refusal(&answer);
            assert!(reason.contains("https://"), "{reason}");
        }
    }
    // Refused as a ring message even on the board itself, because the reply may go elsewhere.
    let body = json!({"do": "make_join_code", "id": 1}).to_string();
    let local_request = from_local(request("POST", "/chord", &[JSON], &body));
    let text = String::from_utf8_lossy(&harness.handle(&local_request).await.body).into_owned();
    assert!(
        text.contains("-32002") && !text.contains("1234-5678"),
        "{text}"
    );
    // Refused by GET, because URLs are stored in histories.
    let target = "/rpc?jsonrpc=2.0&method=make_join_code&id=1&encode=none";
    let local_request = from_local(request("GET", target, &[], ""));
    assert_eq!(harness.handle(&local_request).await.status, 405);
    assert_eq!(code_calls(&harness), 0);
}

#[tokio::test]
async fn code_calls_are_never_forwarded() {
    let (near, far) = (keyed_harness(), keyed_harness());
    let far_id = Id::of(b"far");
    {
        let mut state = near.unserved.board.state();
        let far_at = "192.0.2.9:38400".parse().unwrap();
        state.members.push(member(far_id, far_at, true));
        state.others.insert(far_id, far.unserved.service.clone());
    }
    let mut call = make_code_call();
    (call["dest"], call["forward"]) = (json!(far_id.to_string()), json!(true));
    let answer = near.handle(&from_local(rpc_request(&call))).await;
    assert_unauthorised(&answer);
    // The receiver refuses it too, if a member forwards it anyway.
    (call["granted"], call["hops"]) = (json!("admin"), json!(1));
    let relayed = Bytes::from(call.to_string());
    let answer = far.unserved.service.handle_relayed(relayed).await.unwrap();
    let text = String::from_utf8_lossy(&answer).into_owned();
    assert!(text.contains("-32002"), "{text}");
    assert_eq!((code_calls(&near), code_calls(&far)), (0, 0));
}
