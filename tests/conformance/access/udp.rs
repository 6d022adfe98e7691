//! A keyed cluster over UDP, where a caller's address may be forged.

use bytes::Bytes;
use roundel::runtime::http::{Outgoing, answer_datagram, handle_datagram, read_datagram};
use roundel::wire::httpu::{Headers, Response};

use super::*;

/// Encodes a request as a datagram, with `more` as extra header fields.
pub fn datagram(request: &Request, more: &[(&str, &str)]) -> Bytes {
    let fields = request.fields.as_ref().unwrap();
    let mut headers = Headers(vec![("Host".into(), fields.host.clone().unwrap())]);
    for (name, value) in [
        ("Content-Type", &fields.content_type),
        ("Authorization", &fields.authorization),
    ] {
        headers
            .0
            .extend(value.clone().map(|value| (name.to_owned(), value)));
    }
    for (name, value) in more {
        headers.0.push(((*name).to_owned(), (*value).to_owned()));
    }
    roundel::wire::httpu::Request {
        method: request.method.clone(),
        target: request.target.clone(),
        minor: 1,
        headers,
        body: request.body.clone(),
    }
    .emit()
    .into()
}

pub async fn send_datagram(harness: &Harness, bytes: &Bytes) -> Outgoing {
    let (from, at) = (
        CLIENT_ADDRESS.parse().unwrap(),
        BOARD_ADDRESS.parse().unwrap(),
    );
    handle_datagram(&harness.unserved.service, bytes, from, at).await
}

/// Every kind of datagram that an unauthenticated client can send.
fn unauthenticated_datagrams() -> Vec<Bytes> {
    let long = "x".repeat(500);
    let get_form = "/rpc?jsonrpc=2.0&method=get_node_stats&id=1";
    let mut all: Vec<Bytes> = [
        rpc_request(&put(1, "a")),
        rpc_request(&put(1, &long)),
        rpc_request(&get(1, "a")),
        rpc_request(&get(1, "nothing")),
        rpc_request(&json!({"jsonrpc": "2.0", "id": long, "method": "get_cluster_state"})),
        rpc_request(&json!({"jsonrpc": "2.0", "method": "get_cluster_state"})),
        rpc_request(&json!([put(1, "a"), get(2, "a"), {"jsonrpc": "2.0"}])),
        rpc_request(&json!({"jsonrpc": "2.0", "id": 1, "method": "nothing"})),
        rpc_request(&json!(1)),
        request("POST", "/rpc", &[JSON], "{"),
        request("POST", "/rpc", &[("Content-Type", "text/plain")], "{}"),
        request(
            "POST",
            "/chord",
            &[JSON],
            r#"{"do":"get_ring_fingers","id":1}"#,
        ),
        request(
            "POST",
            "/chord",
            &[JSON],
            r#"{"do":"get","reply-to":"192.0.2.1:38400"}"#,
        ),
        request("GET", get_form, &[], ""),
        request("HEAD", get_form, &[], ""),
        request("GET", "/rnd1", &[], ""),
        request("GET", "/", &[], ""),
        request("GET", "/presentation", &[], ""),
        request("GET", "/presentation/events", &[], ""),
        request("GET", "/description.xml", &[], ""),
        request("GET", "/service/ring/description.xml", &[], ""),
        request("GET", "/healthz", &[], ""),
        request("GET", "/metrics", &[], ""),
        request("GET", "/nothing", &[], ""),
        request("DELETE", "/rpc", &[], ""),
        request("POST", "/service/ring/control", &[], ""),
        request("SUBSCRIBE", "/service/ring/event", &[], ""),
        request("GET", "/", &[("Host", "example.org")], ""),
        request("POST", "/rpc", &[JSON, ("Authorization", "RND1 x")], "{}"),
        request("POST", "/rpc", &[JSON, ("Authorization", "Bearer x")], "{}"),
        request("POST", "/rpc", &[JSON], r#"{"digest":"RND1 x"}"#),
    ]
    .iter()
    .map(|request| datagram(request, &[]))
    .collect();
    for broken in [
        "GET /",
        "GET / HTTP/1.1\r\n",
        "GET / HTTP/1.1\r\n\r\n",
        "POST /rpc HTTP/1.1\r\nContent-Length: 9\r\n\r\n",
    ] {
        all.push(broken.into());
    }
    all
}

#[tokio::test]
async fn unauthenticated_client_never_gets_more_bytes_than_it_sent() {
    let harness = keyed_harness();
    harness.handle(&from_local(rpc_request(&put(1, "a")))).await;
    let (mut ratio_max, mut answered) = (0.0_f64, 0);
    for bytes in unauthenticated_datagrams() {
        for padding in [0, 20, 60, 100, 200, 400, 800] {
            let filled = match padding {
                0 => bytes.clone(),
                _ => padded(&bytes, padding),
            };
            let outgoing = send_datagram(&harness, &filled).await;
            let shown = filled.escape_ascii();
            assert!(outgoing.post.is_none(), "{shown}");
            let answer = outgoing.answer.map_or(0, |answer| answer.len());
            assert!(
                answer <= filled.len(),
                "{answer} for {}: {shown}",
                filled.len()
            );
            ratio_max = ratio_max.max(answer as f64 / filled.len() as f64);
            answered += usize::from(answer > 0);
        }
    }
    assert!(
        answered > 150,
        "strangers are told something where there is room: {answered}"
    );
    println!("{answered} answers; the largest is {ratio_max:.2} of its request");
    assert_eq!(harness.writes(), 1);
}

/// Adds a `Padding` header field with `padding` bytes to a datagram.
fn padded(bytes: &Bytes, padding: usize) -> Bytes {
    let text = String::from_utf8_lossy(bytes);
    let field = format!("HTTP/1.1\r\nPadding: {}\r\n", "0".repeat(padding));
    text.replacen("HTTP/1.1\r\n", &field, 1).into_bytes().into()
}

#[tokio::test]
async fn unauthenticated_client_that_pads_its_request_is_answered() {
    let harness = keyed_harness();
    harness
        .handle(&from_local(rpc_request(&put(1, "public/a"))))
        .await;
    let bare = datagram(&rpc_request(&get(1, "public/a")), &[]);
    let answer = send_datagram(&harness, &bare).await.answer.unwrap();
    assert_eq!(Response::parse(&answer).unwrap().status, 413);
    let answer = send_datagram(&harness, &padded(&bare, 300))
        .await
        .answer
        .unwrap();
    let answer = Response::parse(&answer).unwrap();
    assert_eq!(answer.status, 200, "{answer:?}");
    let refused = send_datagram(&harness, &datagram(&rpc_request(&put(1, "public/a")), &[]))
        .await
        .answer
        .unwrap();
    assert_eq!(Response::parse(&refused).unwrap().status, 401);
}

#[tokio::test]
async fn signed_datagram_is_answered_in_full_despite_an_unauthenticated_flood() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Udp).await;
    let (from, at) = (
        CLIENT_ADDRESS.parse().unwrap(),
        BOARD_ADDRESS.parse().unwrap(),
    );
    let service = &harness.unserved.service;
    let call = client.post(&put(1, "a"));
    let bytes = datagram(&call, &[]);
    // `false`: unauthenticated clients are over their limit, so their datagrams are dropped.
    let read = read_datagram(service, &bytes, (from, at), false).unwrap();
    let outgoing = answer_datagram(service, read).await;
    let answer = Response::parse(&outgoing.answer.unwrap()).unwrap();
    assert_eq!(answer.status, 200);
    let proof = answer
        .headers
        .only("Authentication-Info")
        .unwrap()
        .unwrap()
        .to_owned();
    let mut received = Answer::json(answer.status, answer.body);
    received.headers.push((Seal::FIELD, proof));
    assert!(client.verifies(&call, &received));
    for quiet in [bytes, datagram(&rpc_request(&get(1, "a")), &[])] {
        let refused = read_datagram(service, &quiet, (from, at), false).unwrap_err();
        assert_eq!(refused, Outgoing::default(), "a replay is a stranger's");
    }
}

#[tokio::test]
async fn forgeable_source_address_does_not_count_as_local() {
    let harness = harness_with(Access::Keyed, Some(Keyring::new(key(1))), |env| {
        env.entrance.loopback_is_for_all = true;
    });
    let at: SocketAddr = BOARD_ADDRESS.parse().unwrap();
    let own_as_v6 = format!("[::ffff:{}]:50000", at.ip());
    let admits = json!({"jsonrpc": "2.0", "id": 1, "method": "accept_node",
        "params": {"hash": "ab".repeat(32)}});
    for from in ["[::ffff:127.0.0.1]:50000", &own_as_v6] {
        for call in [&put(1, "a"), &admits] {
            let from = from.parse().unwrap();
            let bytes = padded(&datagram(&rpc_request(call), &[]), 400);
            let outgoing = handle_datagram(&harness.unserved.service, &bytes, from, at).await;
            let answer = Response::parse(&outgoing.answer.unwrap()).unwrap();
            assert_eq!(answer.status, 401, "{from}: {answer:?}");
        }
    }
    assert_eq!(harness.writes(), 0);
    // Source addresses that Linux accepts only from this machine still count as local.
    for from in ["127.0.0.1:50000", "[::1]:50000", BOARD_ADDRESS] {
        let bytes = datagram(&rpc_request(&put(1, "a")), &[]);
        let from = from.parse().unwrap();
        let outgoing = handle_datagram(&harness.unserved.service, &bytes, from, at).await;
        let answer = Response::parse(&outgoing.answer.unwrap()).unwrap();
        assert_eq!(answer.status, 200, "{from}: {answer:?}");
    }
    assert_eq!(harness.writes(), 3);
}

#[tokio::test]
async fn get_whose_response_is_larger_succeeds_with_the_advised_padding() {
    let harness = keyed_harness();
    harness
        .handle(&from_local(rpc_request(&put(1, "public/a"))))
        .await;
    let request = rpc_request(&get(1, "public/a"));
    let send = async |bytes: &Bytes| {
        let answer = send_datagram(&harness, bytes).await.answer.unwrap();
        String::from_utf8(answer.to_vec()).unwrap()
    };
    let refusal = send(&datagram(&request, &[])).await;
    let (_, advice) = refusal
        .split_once("use TCP, or pad the request to ")
        .expect(&refusal);
    let wanted: usize = advice.trim_end_matches(" bytes").parse().unwrap();
    let padding = "x".repeat(wanted.saturating_sub(datagram(&request, &[("Pad", "")]).len()));
    let answer = send(&datagram(&request, &[("Pad", &padding)])).await;
    assert!(answer.starts_with("HTTP/1.1 200"), "{answer}");
}
