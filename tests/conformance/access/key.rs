//! Callers that have the cluster key, and attackers that only recorded their requests.

use std::sync::atomic::Ordering;

use roundel::base::id::Id;

use super::*;

#[tokio::test]
async fn cluster_key_allows_everything_and_verifies_responses() {
    let harness = keyed_harness();
    for transport in [Transport::Tcp, Transport::Udp] {
        let mut client = Client::begin(&harness, &key(1), transport).await;
        let leave = json!({"jsonrpc": "2.0", "id": 9, "method": "leave_ring"});
        let batch = json!([put(1, "a"), get(2, "a")]);
        for (call, status) in [
            (put(1, "a"), 200),
            (get(2, "a"), 200),
            (get(3, "nothing"), 404),
            (batch, 200),
            (leave, 200),
        ] {
            let signed = client.post(&call);
            let mut answer = harness.handle(&signed).await;
            assert_eq!(answer.status, status, "{call}");
            assert!(client.verifies(&signed, &answer), "{call}");
            answer.status ^= 1;
            assert!(!client.verifies(&signed, &answer), "another status");
            answer.status ^= 1;
            let mut body = answer.body.to_vec();
            body[0] ^= 1;
            answer.body = body.into();
            assert!(!client.verifies(&signed, &answer), "another body");
        }
        let target = "/rpc?jsonrpc=2.0&method=get&id=1&encode=none&params=%5B%22a%22%5D";
        let signed = client.signed_request("GET", target, "", "");
        let answer = harness.handle(&signed).await;
        assert!(answer.status == 200 && client.verifies(&signed, &answer));
        let body = json!({"do": "put", "id": 1, "data": {"key": "b", "value": 2}}).to_string();
        let signed = client.signed_request("PUT", "/chord", "application/json", &body);
        let answer = harness.handle(&signed).await;
        assert!(answer.status == 200 && client.verifies(&signed, &answer));
    }
}

#[tokio::test]
async fn response_to_another_request_does_not_verify() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let (first, second) = (client.post(&get(1, "a")), client.post(&get(1, "a")));
    let answer = harness.handle(&first).await;
    harness.handle(&second).await;
    assert!(client.verifies(&first, &answer) && !client.verifies(&second, &answer));
}

/// Signed requests of every kind, as an eavesdropper on the LAN would record them.
async fn recorded(harness: &Harness) -> Vec<Request> {
    let mut all = Vec::new();
    for transport in [Transport::Tcp, Transport::Udp] {
        let mut client = Client::begin(harness, &key(1), transport).await;
        for number in 0..40 {
            all.push(client.post(&put(number, &format!("key-{number}"))));
            all.push(client.post(&get(number, "a")));
        }
        let target = "/rpc?jsonrpc=2.0&method=get&id=1&encode=none&params=%5B%22a%22%5D";
        all.push(client.signed_request("GET", target, "", ""));
        let body = json!({"do": "put", "data": {"key": "c", "value": 1}}).to_string();
        all.push(client.signed_request("POST", "/chord", "application/json", &body));
        all.push(with_digest_member(
            &mut client,
            r#"{"jsonrpc":"2.0","id":1,"method":"put","params":["m",1]"#,
        ));
    }
    all
}

/// Builds a request with its credentials in the member `digest`. `open` is the document without its
/// closing brace.
fn with_digest_member(client: &mut Client, open: &str) -> Request {
    let blank = |text: &str| format!("{open},\"digest\":\"{text}\"}}");
    // The length of the credentials depends only on the number of digits in the sequence number.
    let zeros = "0".repeat(client.credentials_bytes());
    let credentials = client.sign("POST", "/rpc", "application/json", blank(&zeros));
    assert_eq!(credentials.len(), zeros.len());
    let mut request = request("POST", "/rpc", &[JSON], blank(&credentials));
    request.transport = client.transport;
    request
}

#[tokio::test]
async fn replayed_requests_are_never_accepted() {
    let harness = keyed_harness();
    let all = recorded(&harness).await;
    for request in &all {
        assert_ne!(harness.handle(request).await.status, 401);
    }
    let writes = harness.writes();
    assert!(writes >= 80);
    let mut accepted = 0;
    for seconds in [0, 5, 61, 100_000] {
        harness
            .micros
            .fetch_add(seconds * 1_000_000, Ordering::Relaxed);
        for request in all.iter().chain(all.iter().rev()) {
            accepted += usize::from(harness.handle(request).await.status != 401);
            let mut moved = request.clone();
            moved.transport = match request.transport {
                Transport::Tcp => Transport::Udp,
                Transport::Udp | Transport::Zmq => Transport::Tcp,
            };
            accepted += usize::from(harness.handle(&moved).await.status != 401);
        }
    }
    assert_eq!((accepted, harness.writes()), (0, writes));
    // The requests are also refused after a restart, and by any other board of the cluster.
    for (boot, id) in [(5, "fake"), (4, "other")] {
        let mut env = harness.unserved.service.env().clone();
        (env.boot, env.id, env.seed) = (boot, Id::of(id.as_bytes()), [7; 32]);
        let service =
            crate::fake::service_of(&harness.unserved.board, env, roundel::node::method_table());
        for request in &all {
            assert_eq!(service.handle(request).await.status, 401, "{boot} {id}");
        }
    }
    assert_eq!(harness.writes(), writes);
}

#[tokio::test]
async fn all_invalid_credentials_get_the_same_refusal() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let replayed = client.post(&get(1, "a"));
    assert_eq!(harness.handle(&replayed).await.status, 404);
    let mut forged = client.post(&get(1, "a"));
    forged.body = get(1, "b").to_string().into();
    let unknown = Client::begin(&harness, &key(2), Transport::Tcp)
        .await
        .post(&get(1, "a"));
    let malformed = request("POST", "/rpc", &[JSON, ("Authorization", "RND1 x")], "{}");
    let refused = harness.handle(&replayed).await;
    assert_unauthorised(&refused);
    for request in [forged, unknown, malformed] {
        // Refused even on the board itself, where a request without credentials may do everything.
        assert_eq!(harness.handle(&request).await, refused);
        assert_eq!(harness.handle(&from_local(request)).await, refused);
    }
    let keyless = super::harness_with(Access::Open, None, |_| {});
    assert_eq!(
        keyless.handle(&replayed).await,
        refused,
        "a board without a key"
    );
}

#[tokio::test]
async fn tampered_request_is_refused() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let changes: [fn(&mut Request); 7] = [
        |it| it.method = "PUT".into(),
        |it| it.target = "/rpc?".into(),
        |it| it.target = "/chord".into(),
        |it| it.body = put(1, "b").to_string().into(),
        |it| it.fields.as_mut().unwrap().host = Some("192.0.2.1".into()),
        |it| it.fields.as_mut().unwrap().content_type = Some("application/json-rpc".into()),
        |it| it.transport = Transport::Udp,
    ];
    for (number, change) in changes.into_iter().enumerate() {
        let mut changed = client.post(&put(1, "a"));
        change(&mut changed);
        let status = harness.handle(&changed).await.status;
        assert_eq!(status, 401, "change {number}");
    }
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn the_member_digest_carries_credentials_as_a_header_does() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let open = r#"{"jsonrpc":"2.0","id":1,"method":"put","params":{"key":"a","value":1}"#;
    let good = with_digest_member(&mut client, open);
    let answer = harness.handle(&good).await;
    assert_eq!(answer.status, 200, "{answer:?}");
    assert!(header(&answer, Seal::FIELD).is_some());
    assert_unauthorised(&harness.handle(&good).await);
    let text = |request: &Request| String::from_utf8(request.body.to_vec()).unwrap();
    let mut changed = with_digest_member(&mut client, open);
    changed.body = text(&changed).replace("\"a\"", "\"b\"").into();
    assert_unauthorised(&harness.handle(&changed).await);
    let mut escaped = with_digest_member(&mut client, open);
    escaped.body = text(&escaped).replace("RND1", "\\u0052ND1").into();
    assert_unauthorised(&harness.handle(&escaped).await);
    let mut twice = with_digest_member(&mut client, open);
    twice.body = text(&twice)
        .replace("\"id\":1", "\"digest\":\"x\",\"id\":1")
        .into();
    assert_eq!(
        harness.handle(&twice).await.status,
        400,
        "a name twice is no JSON of ours"
    );
    let mut both = client.post(&put(1, "a"));
    both.body = text(&with_digest_member(&mut client, open)).into();
    let refused = harness.handle(&both).await;
    assert_unauthorised(&refused);
    assert!(refusal(&refused).2.contains("twice"));
    let batch = json!([{"jsonrpc": "2.0", "id": 1, "method": "echo", "digest": "x"}]);
    let answer = harness.handle(&rpc_request(&batch)).await;
    assert!(String::from_utf8_lossy(&answer.body).contains("-32602"));
    assert_eq!(harness.writes(), 1);
}

#[tokio::test]
async fn retried_request_runs_once() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let first = harness.handle(&client.post(&put(1, "a"))).await;
    let again = client.post(&put(1, "a"));
    let second = harness.handle(&again).await;
    assert!(client.verifies(&again, &second), "under its own number");
    assert_eq!((harness.writes(), &first.body), (1, &second.body));
    let signed = [client.post(&put(7, "b")), client.post(&put(7, "b"))];
    let answers = tokio::join!(harness.handle(&signed[0]), harness.handle(&signed[1]));
    assert_eq!(
        (harness.writes(), answers.0.body),
        (2, answers.1.body),
        "side by side"
    );
    harness.handle(&client.post(&put(2, "a"))).await;
    harness.handle(&client.post(&put(2, "b"))).await;
    harness.handle(&client.post(&put(2, "a"))).await;
    assert_eq!(harness.writes(), 5, "another request between them");
    let batch = json!([put(3, "a"), put(4, "a")]);
    harness.handle(&client.post(&batch)).await;
    harness.handle(&client.post(&batch)).await;
    assert_eq!(harness.writes(), 7);
    let mut other = Client::begin(&harness, &key(1), Transport::Udp).await;
    harness.handle(&other.post(&put(1, "a"))).await;
    assert_eq!(harness.writes(), 8, "another session");
    harness.handle(&from_local(rpc_request(&put(1, "a")))).await;
    harness.handle(&from_local(rpc_request(&put(1, "a")))).await;
    assert_eq!(harness.writes(), 10, "callers without a session");
}

#[tokio::test]
async fn retried_count_is_not_repeated_when_its_response_is_lost() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    let count =
        |id: u64| json!({"jsonrpc": "2.0", "id": id, "method": "add_count", "params": ["n"]});
    let assert_unknown = |answer: Answer| {
        let body: Value = serde_json::from_slice(&answer.body).unwrap();
        assert_eq!(body["error"]["data"]["outcome"], "unknown", "{body}");
    };
    let first = harness.handle(&client.post(&count(1))).await;
    let second = harness.handle(&client.post(&count(1))).await;
    assert_eq!((first.status, first.body), (200, second.body));

    let large = json!({"jsonrpc": "2.0", "id": 3, "method": "echo", "params": ["x".repeat(5_000)]});
    let batch = json!([count(2), large]);
    assert_eq!(harness.handle(&client.post(&batch)).await.status, 200);
    assert_unknown(harness.handle(&client.post(&batch)).await);

    // The client disconnects while the second request of its batch waits for another board.
    let other = Id::of(b"other");
    {
        let mut state = harness.unserved.board.state();
        let member = crate::fake::member(other, state.endpoint, true);
        state.members.push(member);
        state.unresponsive.insert(other);
        state.real_sleep = true;
    }
    let stuck =
        json!({"jsonrpc": "2.0", "id": 5, "method": "echo", "dest": other, "forward": true});
    let batch = json!([count(4), stuck]);
    let (request, time) = (client.post(&batch), std::time::Duration::from_millis(50));
    let attempt = tokio::time::timeout(time, harness.handle(&request));
    assert!(attempt.await.is_err());
    assert_unknown(harness.handle(&client.post(&batch)).await);

    let total = harness.handle(&client.post(&get(6, "n"))).await;
    let total: Value = serde_json::from_slice(&total.body).unwrap();
    assert_eq!(total["result"]["value"], 3);
}

#[tokio::test]
async fn a_rotation_keeps_sessions_through_its_overlap_and_then_ends_them() {
    let harness = keyed_harness();
    let mut client = Client::begin(&harness, &key(1), Transport::Tcp).await;
    assert_eq!(harness.handle(&client.post(&put(1, "a"))).await.status, 200);
    let mut keyring = Keyring::new(key(2));
    keyring.previous = Some(key(1));
    let rotate = |keyring: &Keyring| {
        harness.keys.send_replace(Arc::new(Keys {
            is_private: false,
            generation: 0,
            access: Access::Keyed,
            keyring: Some(keyring.clone()),
        }));
    };
    rotate(&keyring);
    assert_eq!(harness.handle(&client.post(&put(2, "a"))).await.status, 200);
    let mut late = Client::begin(&harness, &key(1), Transport::Tcp).await;
    assert_eq!(harness.handle(&late.post(&put(3, "a"))).await.status, 200);
    keyring.previous = None;
    rotate(&keyring);
    assert_unauthorised(&harness.handle(&client.post(&put(4, "a"))).await);
    let mut fresh = Client::begin(&harness, &key(2), Transport::Tcp).await;
    assert_eq!(harness.handle(&fresh.post(&put(5, "a"))).await.status, 200);
}
