//! The state of a phone's backup, which has no reports.

use serde_json::{Value, json};

use super::backup::{assert_state, empty, revoke, row};
use super::{FIRST, PRIVATE, credential, in_ring, settle};
use crate::client::insist;
use crate::executor::sleep;
use crate::world::SECOND;

const EVERY_S: u32 = 1_000;

/// Makes the calls of the page, and returns the key.
async fn set_up(name: &str) -> Value {
    sleep(SECOND).await;
    let params = json!({"scope": "write", "bucket": PRIVATE, "name": name});
    let key = insist(0, "make_s3_key", params).await;
    insist(0, "expect_writes", json!([PRIVATE, EVERY_S])).await;
    key
}

async fn send(key: &Value, method: &str, path: &str) {
    let line = format!("{method} /dav/{PRIVATE}/{path}");
    assert!(credential::send(FIRST, &line, key, true).await < 300);
}

#[test]
fn folders_are_neither_files_nor_a_backup() {
    in_ring(1, async || {
        let key = set_up(PRIVATE).await;
        for month in 1..=12 {
            send(&key, "MKCOL", &month.to_string()).await;
        }
        assert_state("waiting", &[]).await;
        let card = row().await;
        assert_eq!(json!([card["files"], card["good_ms"]]), json!([0, null]));
        send(&key, "PUT", "9/a.jpg").await;
        assert_state("good", &[]).await;
        assert_eq!(row().await["files"], 1);
        sleep(SECOND * (EVERY_S - 100)).await;
        send(&key, "MKCOL", "later").await;
        sleep(SECOND * 200).await;
        assert_state("overdue", &["backup_overdue"]).await;
    });
}

#[test]
fn phone_that_is_set_up_again_waits_for_its_next_photo_until_that_is_overdue() {
    in_ring(2, async || {
        set_up(PRIVATE).await;
        let key = set_up("private-2").await;
        send(&key, "PUT", "a.jpg").await;
        assert_state("good", &[]).await;
        // The key of the first attempt was never used, and is no replacement.
        revoke(key["access_key"].as_str().unwrap()).await;
        assert_state("stopped", &["backup_stopped"]).await;
        sleep(SECOND * EVERY_S).await;
        let key = set_up("private-3").await;
        sleep(SECOND * 60).await;
        assert_state("waiting", &[]).await;
        assert_eq!(row().await["label"], "Waiting for the next upload");
        sleep(SECOND * EVERY_S).await;
        assert_state("overdue", &["backup_overdue"]).await;
        send(&key, "PUT", "b.jpg").await;
        sleep(SECOND * 60).await;
        assert_state("good", &[]).await;
    });
}

#[test]
fn retired_phone_stays_listed_and_is_set_up_again_without_an_alarm() {
    in_ring(2, async || {
        send(&set_up(PRIVATE).await, "PUT", "a.jpg").await;
        assert_state("good", &[]).await;
        insist(0, "retire_backup", json!([PRIVATE])).await;
        sleep(SECOND * EVERY_S * 2).await;
        assert_state("retired", &[]).await;
        let key = set_up(PRIVATE).await;
        assert_state("waiting", &[]).await;
        assert_eq!(settle().await, [""; 0]);
        send(&key, "PUT", "b.jpg").await;
        assert_state("good", &[]).await;
    });
}

#[test]
fn phone_whose_bucket_is_removed_is_a_problem_until_that_is_back() {
    in_ring(2, async || {
        send(&set_up(PRIVATE).await, "PUT", "a.jpg").await;
        assert_state("good", &[]).await;
        empty().await;
        insist(0, "remove_bucket", json!([PRIVATE])).await;
        assert_state("failed", &["backup_failed"]).await;
        insist(0, "undo_objects", json!({"bucket": PRIVATE, "all": true})).await;
        assert_state("good", &[]).await;
    });
}
