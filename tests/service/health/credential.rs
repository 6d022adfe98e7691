//! S3 keys that are refused, and secrets that are older than a revocation.

use base64::Engine;
use serde_json::{Value, json};

use super::{FIRST, PRIVATE, SECOND_BOARD, in_ring, read, settle};
use crate::client::{self, insist};
use crate::executor::sleep;
use crate::world::{Board, SECOND, boards};

pub(super) async fn make_key() -> Value {
    insist(0, "make_s3_key", json!({"scope": "write", "name": PRIVATE})).await
}

/// Lists the drive from another host, with the password itself. Returns the status.
pub(super) async fn log_in(board: Board, key: &Value, is_secure: bool) -> u16 {
    send(board, "PROPFIND /dav/", key, is_secure).await
}

pub(super) async fn send(board: Board, line: &str, key: &Value, is_secure: bool) -> u16 {
    sleep(SECOND).await;
    let pair = ["access_key", "secret_key"].map(|it| key[it].as_str().unwrap());
    let basic = base64::engine::general_purpose::STANDARD.encode(pair.join(":"));
    let mut head = client::request(line, Default::default());
    (head.from, head.secure) = ("10.0.0.99:9".parse().unwrap(), is_secure);
    let fields = [
        ("authorization", format!("Basic {basic}")),
        ("depth", "0".into()),
    ];
    let fields = fields.map(|(name, value)| (name.to_owned(), value)).into();
    let answer = board.spawn(async move |it| client::send(&it, head, fields, None).await.status);
    answer.await.unwrap()
}

/// Asserts the codes of the problems of credentials on every board.
pub(super) async fn assert_codes(codes: &[&str]) {
    sleep(SECOND * 20).await;
    for board in boards(0) {
        let health = read(board).await;
        let alerts = health["alerts"].as_array().unwrap().iter();
        let own = alerts.filter(|it| it["kind"] == "key_refused" || it["kind"] == "secret_exposed");
        assert_eq!(Vec::from_iter(own.map(|it| &it["code"])), codes, "{health}");
    }
}

#[test]
fn refusal_ends_with_a_success_at_any_board_and_not_with_a_restart() {
    in_ring(2, async || {
        let key = make_key().await;
        let guess = json!({"access_key": key["access_key"], "secret_key": "a guess"});
        assert_eq!(log_in(FIRST, &guess, false).await, 403);
        assert_codes(&[]).await;
        assert_eq!(log_in(FIRST, &key, false).await, 403);
        assert_codes(&["key_refused"]).await;
        assert_eq!(log_in(FIRST, &guess, true).await, 401);
        assert_eq!(settle().await.len(), 1);
        assert_eq!(log_in(SECOND_BOARD, &key, true).await, 207);
        assert_codes(&[]).await;
        assert_eq!(settle().await.len(), 1);
        SECOND_BOARD.restart().await;
        assert_codes(&[]).await;
        log_in(SECOND_BOARD, &key, false).await;
        assert_eq!(settle().await.len(), 1);
        SECOND_BOARD.restart().await;
        assert_codes(&["key_refused"]).await;
        boards(0).into_iter().for_each(Board::kill);
        [FIRST, SECOND_BOARD].into_iter().for_each(Board::start);
        assert_eq!(settle().await, [""; 0]);
    });
}

#[test]
fn secrets_are_reported_after_a_revocation_until_each_is_replaced_or_kept() {
    for size in [2, 3] {
        in_ring(size, async || {
            let [replaced, kept] = [make_key().await, make_key().await];
            insist(0, "rotate_key", json!({})).await;
            assert_codes(&[]).await;
            SECOND_BOARD.kill();
            insist(0, "revoke_node", json!([SECOND_BOARD.id()])).await;
            assert_codes(&["keys_exposed", "target_exposed"]).await;
            make_key().await;
            insist(0, "remove_s3_key", json!([replaced["access_key"]])).await;
            insist(0, "keep_credential", json!({"target": "webhook"})).await;
            // An ordinary rotation neither ends a report nor begins one.
            insist(0, "rotate_key", json!({})).await;
            assert_codes(&["keys_exposed"]).await;
            insist(0, "keep_credential", json!([kept["access_key"]])).await;
            assert_codes(&[]).await;
            assert_eq!(log_in(FIRST, &kept, true).await, 207);
            insist(0, "rotate_key", json!({"now": true})).await;
            assert_codes(&["keys_exposed", "target_exposed"]).await;
        });
    }
}
