//! BSON instead of JSON: the same calls and refusals, with credentials that cover the BSON bytes.

use ::bson::spec::BinarySubtype;
use ::bson::{Binary, Bson, DateTime, Document, doc};
use roundel::base::limit;
use roundel::wire::httpu::Response;

use super::udp::{datagram, send_datagram};
use super::*;

const BSON: &str = "application/bson";

fn call(id: impl Into<Bson>, method: &str, params: Document) -> Document {
    doc! {"jsonrpc": "2.0", "id": id.into(), "method": method, "params": params}
}

/// A request that posts a BSON document from the board itself.
fn bson_request(document: &Document) -> Request {
    let fields = [("Content-Type", BSON)];
    from_local(request("POST", "/rpc", &fields, document.to_vec().unwrap()))
}

fn parse_bson(answer: &Answer) -> Document {
    assert_eq!(answer.content_type, BSON, "{answer:?}");
    Document::from_reader(&answer.body[..]).unwrap()
}

/// The status, code and reason of a BSON error response.
fn bson_refusal(answer: &Answer) -> (u16, i32, String) {
    let document = parse_bson(answer);
    let error = document.get_document("error").unwrap();
    let data = error.get_document("data").unwrap();
    let reason = data.get_str("reason").unwrap().to_owned();
    (answer.status, error.get_i32("code").unwrap(), reason)
}

#[tokio::test]
async fn a_value_put_in_one_encoding_is_read_in_the_other() {
    let harness = keyed_harness();
    let value = doc! {
        "whole": 7, "long": i64::MAX, "half": 0.5, "text": "ä\n", "list": [true, Bson::Null, {}],
    };
    let put = call("a", "put", doc! {"key": "public/k", "value": value.clone()});
    let answer = parse_bson(&harness.handle(&bson_request(&put)).await);
    assert_eq!(answer.get("id"), Some(&Bson::from("a")));
    assert_eq!(
        answer.get_document("result").unwrap().get("acks"),
        Some(&Bson::Int32(1))
    );

    let answer = harness.handle(&rpc_request(&get(1, "public/k"))).await;
    assert_eq!(answer.content_type, "application/json");
    let text = std::str::from_utf8(&answer.body).unwrap();
    let stored = concat!(
        r#""value":{"whole":7,"long":9223372036854775807,"half":0.5,"text":"ä\n","#,
        r#""list":[true,null,{}]}"#
    );
    assert!(text.contains(stored), "{text}");

    // A JSON request can ask for a BSON response.
    let fields = [JSON, ("Accept", BSON)];
    let answer = harness
        .handle(&request(
            "POST",
            "/rpc",
            &fields,
            get(1, "public/k").to_string(),
        ))
        .await;
    let answer = parse_bson(&answer);
    let result = answer.get_document("result").unwrap();
    assert_eq!(result.get_document("value").ok(), Some(&value));
    let form = "/rpc?jsonrpc&method=get&encode=none&params=%5B%22public%2Fk%22%5D";
    let answer = harness
        .handle(&request("GET", form, &[("Accept", BSON)], ""))
        .await;
    let result = parse_bson(&answer);
    let result = result.get_document("result").unwrap();
    assert_eq!(result.get_document("value").ok(), Some(&value));
}

#[tokio::test]
async fn base64_members_are_binary_in_bson() {
    let harness = keyed_harness();
    let bytes = Binary {
        subtype: BinarySubtype::Generic,
        bytes: vec![0, 1, 2, 255],
    };
    let put = call(
        1,
        "put",
        doc! {"key": "public/k", "value_base64": bytes.clone()},
    );
    assert_eq!(harness.handle(&bson_request(&put)).await.status, 200);
    let answer = harness.handle(&rpc_request(&get(1, "public/k"))).await;
    let text = std::str::from_utf8(&answer.body).unwrap();
    assert!(text.contains(r#""value_base64":"AAEC/w==""#), "{text}");
    let answer = parse_bson(
        &harness
            .handle(&bson_request(&call(2, "get", doc! {"key": "public/k"})))
            .await,
    );
    let result = answer.get_document("result").unwrap();
    assert_eq!(result.get("value_base64"), Some(&Bson::Binary(bytes)));
}

#[tokio::test]
async fn batch_and_its_response_are_numbered_documents() {
    let harness = keyed_harness();
    let batch = doc! {
        "0": call(1, "put", doc! {"key": "k", "value": 5}),
        "1": {"jsonrpc": "2.0", "method": "echo"},
        "2": call(2, "get", doc! {"key": "k"}),
        "3": call(3, "nothing", doc! {}),
    };
    let answer = harness.handle(&bson_request(&batch)).await;
    assert_eq!(answer.status, 200);
    let answer = parse_bson(&answer);
    assert_eq!(answer.keys().collect::<Vec<_>>(), ["0", "1", "2"]);
    let second = answer.get_document("1").unwrap();
    let value = second.get_document("result").unwrap().get_i32("value");
    assert_eq!((second.get_i32("id").ok(), value.ok()), (Some(2), Some(5)));
    assert!(answer.get_document("2").unwrap().contains_key("error"));
    let notification = doc! {"jsonrpc": "2.0", "method": "echo"};
    let silent = harness.handle(&bson_request(&notification)).await;
    assert_eq!((silent.status, silent.body.len()), (204, 0));
}

#[tokio::test]
async fn bson_is_refused_wherever_json_is() {
    let harness = keyed_harness();
    let deep = (0..70).fold(doc! {}, |inner, _| doc! {"a": inner});
    let many = (0..=limit::BATCH_MAX).map(|number| {
        let request = call(1, "echo", doc! {});
        (number.to_string(), Bson::Document(request))
    });
    let now = DateTime::from_millis(0);
    let fields = [("Content-Type", BSON)];
    let raw = |body: &[u8]| from_local(request("POST", "/rpc", &fields, body));
    let duplicate = b"\x13\0\0\0\x10a\0\x01\0\0\0\x10a\0\x01\0\0\0\0";
    for (request, expected, part) in [
        (
            raw(b"{}"),
            (400, -32700),
            "not exactly one valid BSON document",
        ),
        (raw(duplicate), (400, -32600), "'a' occurs twice"),
        (bson_request(&doc! {}), (400, -32600), "jsonrpc"),
        (bson_request(&deep), (400, -32600), "nests more than 64"),
        (
            bson_request(&many.collect()),
            (400, -32600),
            "limited to 64",
        ),
        (
            bson_request(&call(1, "put", doc! {"key": "k", "value": now})),
            (400, -32600),
            "'value' is a BSON DateTime",
        ),
        (
            bson_request(&call(1, "put", doc! {"kye": "k"})),
            (400, -32602),
            "did you mean 'key'?",
        ),
        (
            bson_request(&doc! {"jsonrpc": "2.0", "id": 1, "method": "echo", "type": "1"}),
            (400, -32602),
            "type",
        ),
    ] {
        let (status, code, reason) = bson_refusal(&harness.handle(&request).await);
        assert_eq!((status, code), expected, "{reason}");
        assert!(reason.contains(part), "{reason}");
    }
    let packed = [("Content-Type", BSON), ("Content-Encoding", "gzip")];
    let answer = harness.handle(&request("POST", "/rpc", &packed, "")).await;
    assert_eq!(bson_refusal(&answer).0, 415);
    // Ring messages at /chord must be JSON.
    let answer = harness
        .handle(&request("POST", "/chord", &fields, ""))
        .await;
    assert_eq!(refusal(&answer).0, 415);
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn unrepresentable_response_is_an_error_with_the_request_id() {
    let harness = keyed_harness();
    let body = r#"{"jsonrpc":"2.0","id":7,"method":"echo","params":[18446744073709551615]}"#;
    let fields = [JSON, ("Accept", BSON)];
    let answer = harness
        .handle(&request("POST", "/rpc", &fields, body))
        .await;
    assert_eq!(parse_bson(&answer).get_i32("id").ok(), Some(7));
    let (status, _, reason) = bson_refusal(&answer);
    assert_eq!(status, 406);
    assert!(reason.contains("more than 64 bits"), "{reason}");
    assert!(reason.contains("use Accept: application/json"), "{reason}");
    let body = body.replace("\"id\":7", "\"id\":18446744073709551615");
    let answer = harness
        .handle(&request("POST", "/rpc", &fields, body))
        .await;
    assert_eq!(parse_bson(&answer).get("id"), Some(&Bson::Null));
}

#[tokio::test]
async fn credentials_cover_the_bson_bytes() {
    let harness = keyed_harness();
    let put = call(1, "put", doc! {"key": "k", "value": 5_i64});
    let body = put.to_vec().unwrap();
    let unsigned = request("POST", "/rpc", &[("Content-Type", BSON)], &body);
    assert_eq!(bson_refusal(&harness.handle(&unsigned).await).0, 401);
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let good = client.signed_request("POST", "/rpc", BSON, &body);
    let answer = harness.handle(&good).await;
    assert_eq!(answer.status, 200);
    assert!(
        client.verifies(&good, &answer),
        "the proof is over the BSON"
    );
    assert_eq!(
        bson_refusal(&harness.handle(&good).await).0,
        401,
        "a replay"
    );
    // A body that converts to the same JSON but has other bytes is refused.
    let mut other = client.signed_request("POST", "/rpc", BSON, &body);
    let shorter = call(1, "put", doc! {"key": "k", "value": 5_i32});
    other.body = shorter.to_vec().unwrap().into();
    assert_eq!(bson_refusal(&harness.handle(&other).await).0, 401);
    assert_eq!(harness.writes(), 1);
}

#[tokio::test]
async fn the_member_digest_of_a_bson_document_carries_credentials() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let mut put = call(1, "put", doc! {"key": "k", "value": 5});
    put.insert("digest", "0".repeat(client.credentials_bytes()));
    let credentials = client.sign("POST", "/rpc", BSON, put.to_vec().unwrap());
    put.insert("digest", credentials);
    let fields = [("Content-Type", BSON)];
    let good = request("POST", "/rpc", &fields, put.to_vec().unwrap());
    assert_eq!(harness.handle(&good).await.status, 200);
    put.insert("digest", 5);
    let none = request("POST", "/rpc", &fields, put.to_vec().unwrap());
    assert_eq!(bson_refusal(&harness.handle(&none).await).0, 401);
    assert_eq!(harness.writes(), 1);
}

#[tokio::test]
async fn a_datagram_of_bson_is_answered_in_bson() {
    let harness = keyed_harness();
    let long = "v".repeat(2_000);
    let put = call(1, "put", doc! {"key": "k", "value": long});
    assert_eq!(harness.handle(&bson_request(&put)).await.status, 200);
    let mut client = Client::begin(&harness, &key(1), Transport::Udp).await;
    for (id, method, expected) in [(2, "get_node_state", 200), (3, "get", 413)] {
        let params = if method == "get" {
            doc! {"key": "k"}
        } else {
            doc! {}
        };
        let body = call(id, method, params).to_vec().unwrap();
        let signed = client.signed_request("POST", "/rpc", BSON, &body);
        let answer = send_datagram(&harness, &datagram(&signed, &[]))
            .await
            .answer
            .unwrap();
        assert!(answer.len() <= limit::DATAGRAM_BYTES_MAX);
        let answer = Response::parse(&answer).unwrap();
        assert_eq!(answer.status, expected);
        assert_eq!(answer.headers.only("content-type"), Ok(Some(BSON)));
        let document = Document::from_reader(&answer.body[..]).unwrap();
        assert_eq!(document.get_i32("id").ok(), Some(id));
    }
}
