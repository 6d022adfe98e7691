//! ZeroMQ messages: the same access rules as over HTTP, with the credentials in the document.

use super::*;

fn message(body: impl Into<String>) -> Request {
    let (from, at) = (
        CLIENT_ADDRESS.parse().unwrap(),
        BOARD_ADDRESS.parse().unwrap(),
    );
    Request::of_message(body.into().into(), from, at)
}

fn json_body(answer: &Answer) -> Value {
    serde_json::from_slice(&answer.body).unwrap()
}

/// Builds a signed message. `open` is the document without its closing brace.
fn signed(client: &mut Client, open: &str, target: &str) -> Request {
    let with = |text: &str| format!("{open},\"digest\":\"{text}\"}}");
    let zeros = "0".repeat(client.credentials_bytes());
    client.host = String::new();
    let credentials = client.sign("ZMQ", target, "", with(&zeros));
    message(with(&credentials))
}

#[tokio::test]
async fn unauthenticated_clients_have_the_same_rights_as_over_http() {
    let harness = keyed_harness();
    let put_it = message(r#"{"do":"put","data":{"key":"public/a","value":1}}"#);
    let refused = json_body(&harness.handle(&put_it).await);
    assert_eq!(refused["data"]["code"], -32002, "{refused}");
    let get_it = message(r#"{"do":"get","data":{"key":"public/a"}}"#);
    assert_eq!(
        json_body(&harness.handle(&get_it).await)["status"],
        "not-found"
    );
    let rpc = harness.handle(&message(put(1, "a").to_string())).await;
    assert_eq!(json_body(&rpc)["error"]["code"], -32002);
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn client_with_the_cluster_key_signs_the_document() {
    let harness = keyed_harness();
    let challenge = harness.handle(&message(r#"{"do":"rnd1"}"#)).await;
    assert_eq!(json_body(&challenge)["data"]["scheme"], "RND1");
    let mut client = Client::begin(&harness, &key(1), Transport::Zmq).await;
    let ring = r#"{"do":"put","data":{"key":"a","value":1}"#;
    let request = signed(&mut client, ring, "/chord");
    assert_eq!(json_body(&harness.handle(&request).await)["status"], "ok");
    let again = harness.handle(&request).await;
    assert_eq!(again.status, 401, "a recorded message is taken once");
    let rpc = r#"{"jsonrpc":"2.0","id":1,"method":"put","params":["b",1]"#;
    let request = signed(&mut client, rpc, "/rpc");
    assert_eq!(json_body(&harness.handle(&request).await)["id"], 1);
    assert_eq!(harness.writes(), 2);
    // Credentials that were signed for HTTP are refused here.
    let mut other = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let request = signed(&mut other, ring, "/chord");
    assert_eq!(harness.handle(&request).await.status, 401);
}

#[tokio::test]
async fn reply_to_gets_a_copy_of_the_reply() {
    let harness = keyed_harness();
    let own = r#"{"do":"get","data":{"key":"a"},"reply-to":"tcp://192.0.2.7:5555"}"#;
    let answer = harness
        .handle(&message(own.replace("192.0.2.7", ip(CLIENT_ADDRESS))))
        .await;
    let post = answer.post.clone().expect("a copy");
    assert_eq!((post.transport, &post.body), (Transport::Zmq, &answer.body));
    let others = harness
        .handle(&message(own.replace("192.0.2.7", "203.0.113.9")))
        .await;
    assert!(others.post.is_none() && json_body(&others)["status"] == "error");
}

fn ip(endpoint: &str) -> &str {
    endpoint.rsplit_once(':').unwrap().0
}
