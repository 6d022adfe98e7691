//! Callers with a bearer token.

use std::sync::atomic::Ordering;

use roundel::security::token::Token;

use super::*;

fn with_token(token: &str, call: &Value) -> Request {
    let authorization = format!("Bearer {token}");
    request(
        "POST",
        "/rpc",
        &[JSON, ("Authorization", &authorization)],
        call.to_string(),
    )
}

fn leave() -> Value {
    json!({"jsonrpc": "2.0", "id": 1, "method": "leave_ring"})
}

fn token(byte: u8, scope: Scope, expires: Option<u64>) -> String {
    Token::new(&key(byte), [7; 8], scope, expires).to_text()
}

#[tokio::test]
async fn a_token_grants_its_scope_and_no_more() {
    let harness = keyed_harness();
    for (scope, allowed) in [
        (Scope::Read, [true, false, false]),
        (Scope::Write, [true, true, false]),
        (Scope::Admin, [true, true, true]),
    ] {
        let token = token(1, scope, Some(WALL_CLOCK_MS / 1_000 + 60));
        for (call, allowed) in [get(1, "a"), put(2, "a"), leave()].iter().zip(allowed) {
            // The token limits access even on the board itself, where a request without one may do
            // everything.
            let here = from_local(with_token(&token, call));
            let mut secure = with_token(&token, call);
            secure.secure = true;
            for request in [here, secure] {
                let status = harness.handle(&request).await.status;
                assert_eq!(status != 401, allowed, "{scope}: {call}");
            }
        }
    }
}

#[tokio::test]
async fn a_starting_board_calls_no_token_revoked_and_no_webhook_unknown() {
    let harness = keyed_harness();
    let token = Token::revocable(&key(1), [7; 8], Scope::Read, None).to_text();
    let requests = [
        with_token(&token, &get(1, "a")),
        request("GET", "/hook/a", &[], ""),
        request("GET", "/link/a/description.xml", &[], ""),
    ]
    .map(from_local);
    for statuses in [[401, 404, 404], [503; 3]] {
        for (request, status) in requests.iter().zip(statuses) {
            assert_eq!(harness.handle(request).await.status, status);
        }
        harness.unserved.service.failover_state().await_store();
    }
}

#[tokio::test]
async fn a_token_of_another_cluster_is_refused() {
    let harness = keyed_harness();
    let foreign = token(2, Scope::Admin, None);
    for request in [get(1, "a"), put(1, "a")].map(|call| from_local(with_token(&foreign, &call))) {
        assert_unauthorised(&harness.handle(&request).await);
    }
    for text in ["", "x", "roundel-token-1.", "roundel-token-1.AAAA"] {
        let answer = harness
            .handle(&from_local(with_token(text, &get(1, "a"))))
            .await;
        assert_unauthorised(&answer);
    }
}

#[tokio::test]
async fn an_expired_token_is_refused_and_so_is_one_on_a_board_without_a_clock() {
    let harness = keyed_harness();
    let expiring = token(1, Scope::Write, Some(WALL_CLOCK_MS / 1_000 + 60));
    let put_at = async |ms: u64| {
        harness.wall_ms.store(ms, Ordering::Relaxed);
        harness
            .handle(&from_local(with_token(&expiring, &put(1, "a"))))
            .await
    };
    assert_eq!(put_at(WALL_CLOCK_MS).await.status, 200);
    for (ms, expected) in [
        (WALL_CLOCK_MS + 60_000, "has expired"),
        // The year 2038.
        (2_145_916_800_000, "has expired"),
        // The year 1970.
        (5_000, "clock is not set"),
    ] {
        let answer = put_at(ms).await;
        assert_unauthorised(&answer);
        assert!(
            refusal(&answer).2.contains(expected),
            "{ms}: {}",
            refusal(&answer).2
        );
    }
}

#[tokio::test]
async fn token_in_clear_text_is_refused_without_being_checked() {
    let harness = keyed_harness();
    let good = token(1, Scope::Admin, None);
    let refused = harness.handle(&with_token(&good, &put(1, "a"))).await;
    assert_unauthorised(&refused);
    assert!(refusal(&refused).2.contains("TLS"));
    let nonsense = harness.handle(&with_token("nonsense", &put(1, "a"))).await;
    assert_eq!(
        refused, nonsense,
        "whoever listens learns nothing of the token"
    );
    assert_eq!(harness.writes(), 0);
}

#[tokio::test]
async fn an_authorization_of_another_scheme_is_refused() {
    let harness = keyed_harness();
    for authorization in ["Basic eDp5", "Bearer", "RND1", "rnd1 kid=", ""] {
        let call = put(1, "a").to_string();
        let request = request(
            "POST",
            "/rpc",
            &[JSON, ("Authorization", authorization)],
            &call,
        );
        assert_unauthorised(&harness.handle(&from_local(request)).await);
    }
    assert_eq!(harness.writes(), 0);
}
