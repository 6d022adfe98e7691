//! The list of backups, and the problems of those that cannot run.

use std::cell::Cell;
use std::rc::Rc;

use roundel::base::call::{Call, Reply};
use serde_json::{Value, json};

use super::table::upload;
use super::{FIRST, PRIVATE, SECOND_BOARD, credential, in_ring, read, settle};
use crate::client::{insist, rpc, until};
use crate::executor::sleep;
use crate::line;
use crate::world::{self, Board, SECOND, add_ring, boards};

const KEEPER: Board = Board { ring: 1, index: 0 };

/// Returns the access key of a new key for the bucket.
pub(super) async fn make_key(name: &str) -> String {
    sleep(SECOND).await;
    let params = json!({"scope": "write", "bucket": PRIVATE, "name": name});
    let key = insist(0, "make_s3_key", params).await;
    key["access_key"].as_str().unwrap().to_owned()
}

async fn put(key: &str, text: &str) {
    let params = json!({"bucket": PRIVATE, "key": key, "text": text});
    insist(0, "put_object", params).await;
}

async fn write_repository() {
    for name in ["config", "keys/#", "snapshots/#"] {
        until(name, async || upload(name, 9).await).await;
    }
}

/// Writes what the job writes.
pub(super) async fn run_job(key: &str, state: &str) {
    write_repository().await;
    let good_s = FIRST.with_ring(|it| it.clock_of(0).wall.0) / 1_000;
    let lines = format!("key={key}\ngood_s={good_s}\nfiles=88\nbytes=900\ncomputer=anna");
    put("roundel-report.txt", &format!("state={state}\n{lines}")).await;
}

/// Sets up a good backup whose sheet is confirmed, and returns its key.
pub(super) async fn set_up() -> String {
    let key = make_key(PRIVATE).await;
    insist(0, "expect_writes", json!([PRIVATE, 3_000])).await;
    run_job(&key, "good").await;
    insist(0, "confirm_sheet", json!([PRIVATE])).await;
    assert_eq!(settle().await, [""; 0]);
    key
}

pub(super) async fn revoke(key: &str) {
    insist(0, "remove_s3_key", json!([key])).await;
}

pub(super) async fn row() -> Value {
    insist(0, "get_backups", json!({})).await["backups"]
        .get(0)
        .cloned()
        .unwrap_or_default()
}

async fn keys() -> Vec<String> {
    let keys = insist(0, "list_s3_keys", json!({})).await;
    let names = keys["keys"].as_array().unwrap().iter();
    let mut names = Vec::from_iter(names.map(|it| it["name"].as_str().unwrap().to_owned()));
    names.sort();
    names
}

/// Asserts the state in the list, and the codes of the backup's problems on every board.
pub(super) async fn assert_state(state: &str, codes: &[&str]) {
    sleep(SECOND * 10).await;
    for board in boards(0) {
        let health = read(board).await;
        let alerts = health["alerts"].as_array().unwrap().iter();
        let own = alerts.filter(|it| it["subject"] == PRIVATE);
        assert_eq!(Vec::from_iter(own.map(|it| &it["code"])), codes, "{health}");
    }
    assert_eq!(row().await["state"], state);
}

#[test]
fn stopped_backup_is_reported_once_until_it_is_set_up_again() {
    for size in 1..=3 {
        in_ring(size, async || {
            let key = set_up().await;
            let good = row().await;
            let figures = ["computer", "files", "bytes", "kind"].map(|it| &good[it]);
            assert_eq!(json!(figures), json!(["anna", 88, 900, "job"]));
            assert_eq!(good["keys"][0]["in_use"], true);
            revoke(&key).await;
            assert_state("stopped", &["backup_stopped"]).await;
            sleep(SECOND * 3_100).await;
            for board in boards(0) {
                board.restart().await;
                sleep(SECOND * 30).await;
            }
            let mut sent = settle().await;
            sent.retain(|it| it.contains(PRIVATE));
            assert!(
                matches!(&sent[..], [it] if it.contains("has stopped")),
                "{sent:?}"
            );
            // A key alone is no backup.
            let key = make_key(PRIVATE).await;
            assert_state("stopped", &["backup_stopped"]).await;
            run_job(&key, "good").await;
            assert_state("good", &[]).await;
        });
    }
}

#[test]
fn backup_without_a_record_is_found_after_a_start() {
    in_ring(2, async || {
        // The files are there and the settings are not, as when a board has joined another ring.
        run_job("RK0123", "good").await;
        sleep(SECOND * 10).await;
        let program = FIRST.with_ring(|it| it.nodes[0].program.clone());
        let slots = program.definitions().map(|it| it.0.clone());
        let records = slots.filter(|it| it.name.contains("//backup"));
        let removals = Vec::from_iter(records.map(|it| (it, None)));
        assert_eq!(removals.len(), 1);
        let removal = roundel_base::call::Call::Define(removals);
        FIRST.execute(removal).await.unwrap();
        SECOND_BOARD.restart().await;
        sleep(SECOND * 70).await;
        assert_state("stopped", &["backup_stopped", "sheet_missing"]).await;
    });
}

#[test]
fn report_with_a_new_key_ends_only_the_earlier_keys_of_the_job() {
    in_ring(3, async || {
        make_key("rclone").await;
        let lost = set_up().await;
        let [_, new] = [make_key("private-2").await, make_key("private-3").await];
        make_key("private-4").await;
        // The lost computer cannot end the key of its successor.
        run_job(&lost, "good").await;
        assert_state("good", &[]).await;
        assert_eq!(keys().await.len(), 5);
        SECOND_BOARD.kill();
        run_job(&new, "good").await;
        sleep(SECOND * 30).await;
        assert_eq!(keys().await, ["private-3", "private-4", "rclone"]);
        assert_state("good", &[]).await;
    });
}

#[test]
fn retired_backup_keeps_its_files_and_raises_nothing_until_it_runs_again() {
    in_ring(2, async || {
        let key = make_key(PRIVATE).await;
        insist(0, "expect_writes", json!([PRIVATE, 3_000])).await;
        run_job(&key, "shrunk").await;
        assert_state("failed", &["backup_failed", "sheet_missing"]).await;
        let retired = insist(0, "retire_backup", json!([PRIVATE])).await;
        assert_eq!(retired["removed_keys"], json!([key]));
        sleep(SECOND * 3_100).await;
        assert_state("retired", &[]).await;
        assert_eq!(insist(0, "sum_objects", json!([PRIVATE])).await["files"], 4);
        let key = make_key(PRIVATE).await;
        assert_state("retired", &[]).await;
        run_job(&key, "good").await;
        assert_state("good", &["sheet_missing"]).await;
        revoke(&key).await;
        assert_state("stopped", &["backup_stopped", "sheet_missing"]).await;
    });
}

#[test]
fn sheet_counts_only_for_its_repository_and_lost_snapshots_are_damage() {
    in_ring(1, async || {
        assert_eq!(rpc(0, "confirm_sheet", &json!([PRIVATE])).await, None);
        set_up().await;
        put("config", "another password").await;
        // Until a job has opened it, that is an overwritten backup and no new one.
        assert_state("failed", &["backup_failed"]).await;
        put("roundel-report.txt", "state=good\ngood_s=1\nfiles=88").await;
        insist(
            0,
            "remove_object",
            json!([PRIVATE, format!("snapshots/{}", "0a".repeat(32))]),
        )
        .await;
        assert_state("failed", &["backup_failed", "sheet_missing"]).await;
    });
}

#[test]
fn program_without_reports_stops_with_the_last_key_that_has_written() {
    for (is_restic, bucket) in [(false, json!(PRIVATE)), (true, json!(null))] {
        in_ring(2, async move || {
            let make = async || {
                insist(
                    0,
                    "make_s3_key",
                    json!({"scope": "write", "bucket": bucket}),
                )
                .await
            };
            let [first, second, unused] = [make().await, make().await, make().await];
            let write = async |board, key| {
                let line = "PUT /dav/private/photo.jpg";
                assert!(credential::send(board, line, key, true).await < 300);
            };
            if is_restic {
                write_repository().await;
            } else {
                insist(0, "expect_writes", json!([PRIVATE, 3_000])).await;
                assert_state("waiting", &[]).await;
            }
            let state = if is_restic { "unverified" } else { "good" };
            for (board, key) in [(FIRST, &first), (SECOND_BOARD, &second)] {
                write(board, key).await;
                assert_state(state, &[]).await;
            }
            revoke(first["access_key"].as_str().unwrap()).await;
            assert_state(state, &[]).await;
            revoke(second["access_key"].as_str().unwrap()).await;
            // A key that merely could write changes nothing.
            for line in [
                "PROPFIND /dav/private/",
                "DELETE /dav/private/a",
                "PUT /dav/private/a/b",
            ] {
                credential::send(FIRST, line, &unused, true).await;
            }
            insist(0, "make_s3_key", json!(["write"])).await;
            assert_state("stopped", &["backup_stopped"]).await;
            write(FIRST, &unused).await;
            assert_state(state, &[]).await;
        });
    }
}

#[test]
fn key_stays_known_when_another_board_records_a_new_backup_later() {
    in_ring(2, async || {
        // A new key has every board read all buckets a second later.
        let key = insist(0, "make_s3_key", json!(["write"])).await;
        world::with(|it| {
            it.on_call = Rc::new(|board, call| {
                Box::pin(async move {
                    if board == SECOND_BOARD && matches!(call, Call::Define(_)) {
                        sleep(SECOND * 2).await;
                    }
                    board.execute(call).await
                })
            });
        });
        write_repository().await;
        let line = "PUT /dav/private/photo.jpg";
        assert!(credential::send(FIRST, line, &key, true).await < 300);
        assert_state("unverified", &[]).await;
        revoke(key["access_key"].as_str().unwrap()).await;
        assert_state("stopped", &["backup_stopped"]).await;
    });
}

#[test]
fn key_that_is_revoked_before_the_first_record_stops_its_backup() {
    in_ring(2, async || {
        let key = insist(0, "make_s3_key", json!(["write"])).await;
        let line = "PUT /dav/private/photo.jpg";
        assert!(credential::send(FIRST, line, &key, true).await < 300);
        revoke(key["access_key"].as_str().unwrap()).await;
        write_repository().await;
        assert_state("stopped", &["backup_stopped"]).await;
    });
}

/// Removes every file of the bucket.
pub(super) async fn empty() {
    let all = json!({"bucket": PRIVATE, "delimiter": ""});
    let listed = insist(0, "list_objects", all).await;
    for file in listed["objects"].as_array().unwrap() {
        insist(0, "remove_object", json!([PRIVATE, file["key"]])).await;
    }
}

#[test]
fn backups_are_listed_although_the_other_board_stalls_for_a_moment() {
    in_ring(2, async || {
        set_up().await;
        assert_state("good", &[]).await;
        // The first scan waits in vain, and no board counts as offline yet.
        let has_stalled = Rc::new(Cell::new(false));
        world::with(|it| {
            let has_stalled = has_stalled.clone();
            it.on_call = Rc::new(move |board, call| {
                let is_scan = matches!(call, Call::ScanItems(_) | Call::ScanRecords(_));
                let stalls = is_scan && !has_stalled.replace(true);
                Box::pin(async move {
                    let mut reply = board.execute(call).await;
                    if let (true, Ok(Reply::Page { degraded, .. })) = (stalls, &mut reply) {
                        sleep(SECOND * 3 / 2).await;
                        *degraded = true;
                    }
                    reply
                })
            });
        });
        let listed = rpc(0, "get_backups", &json!({})).await;
        assert!(has_stalled.get() && listed.is_some());
    });
}

#[test]
fn backup_whose_bucket_is_removed_stays_a_problem_until_it_is_retired() {
    for has_job in [true, false] {
        in_ring(2, async move || {
            match has_job {
                true => drop(set_up().await),
                false => write_repository().await,
            }
            let state = if has_job { "good" } else { "unverified" };
            for is_undone in [true, false] {
                assert_state(state, &[]).await;
                empty().await;
                sleep(SECOND * 10).await;
                insist(0, "remove_bucket", json!([PRIVATE])).await;
                assert_state("failed", &["backup_failed"]).await;
                assert_eq!(row().await["label"], "Its folder was removed");
                if is_undone {
                    insist(0, "undo_objects", json!({"bucket": PRIVATE})).await;
                }
            }
            FIRST.restart().await;
            sleep(SECOND * 90).await;
            assert_state("failed", &["backup_failed"]).await;
            insist(0, "retire_backup", json!([PRIVATE])).await;
            sleep(SECOND * 10).await;
            assert_eq!(row().await, json!(null));
            assert!(!read(FIRST).await.to_string().contains("backup_"));
        });
    }
}

#[test]
fn undo_that_brings_back_an_old_report_does_not_stop_the_backup() {
    in_ring(2, async || {
        let old = set_up().await;
        let time_ms = FIRST.with_ring(|it| it.clock_of(0).wall.0);
        let new = make_key("private-2").await;
        run_job(&new, "good").await;
        assert_state("good", &[]).await;
        assert_eq!(keys().await, ["private-2"]);
        insist(
            0,
            "undo_objects",
            json!({"bucket": PRIVATE, "as_of": time_ms}),
        )
        .await;
        let file = json!({"bucket": PRIVATE, "key": "roundel-report.txt", "encoding": "text"});
        assert!(
            insist(0, "get_object", file)
                .await
                .to_string()
                .contains(&old)
        );
        assert_state("good", &[]).await;
        revoke(&new).await;
        assert_state("stopped", &["backup_stopped"]).await;
    });
}

#[test]
fn emptied_backup_stays_a_problem_until_it_is_retired() {
    in_ring(1, async || {
        set_up().await;
        empty().await;
        assert_state("failed", &["backup_failed"]).await;
        insist(0, "retire_backup", json!([PRIVATE])).await;
        sleep(SECOND * 10).await;
        assert_eq!(
            (row().await, &read(FIRST).await["alerts"]),
            (json!(null), &json!([]))
        );
    });
}

#[test]
fn copy_for_another_ring_is_never_stopped() {
    in_ring(1, async || {
        set_up().await;
        add_ring(1).await;
        line::pair(0, 1).await;
        insist(0, "set_site", json!({"name": "site1", "share": PRIVATE})).await;
        let keep = json!({"site": "site0", "share": PRIVATE, "bucket": "copy",
            "max_bytes": 1 << 30, "now": true});
        insist(1, "set_copy", keep).await;
        sleep(SECOND * 120).await;
        KEEPER.restart().await;
        sleep(SECOND * 120).await;
        let kept = insist(1, "get_backups", json!({})).await;
        let facts = ["label", "computer", "needs_sheet"].map(|it| &kept["backups"][0][it]);
        assert_eq!(json!(facts), json!(["Kept for site0", "anna", false]));
        assert_eq!(
            insist(1, "get_health", json!({})).await["alerts"],
            json!([])
        );
        assert_eq!(rpc(1, "retire_backup", &json!(["copy"])).await, None);

        // Neither a restore beside the original nor a copy that has ended needs the owner.
        let restore = json!({"site": "site1", "share": PRIVATE, "to": "rescue"});
        insist(0, "restore_copy", restore).await;
        sleep(SECOND * 120).await;
        let stop = json!({"site": "site0", "share": PRIVATE, "stop": true});
        insist(1, "set_copy", stop).await;
        insist(1, "make_s3_key", json!(["read"])).await;
        sleep(SECOND * 30).await;
        for (ring, index) in [(0, 1), (1, 0)] {
            let all = insist(ring, "get_backups", json!({})).await;
            assert_eq!(all["backups"][index]["state"], "retired", "{all}");
            let health = insist(ring, "get_health", json!({})).await.to_string();
            assert!(
                !health.contains("backup_") && !health.contains("sheet"),
                "{health}"
            );
        }
    });
}

#[test]
fn new_ring_reports_a_restored_phone_as_stopped_and_keeps_a_computer_retired() {
    for is_phone in [true, false] {
        in_ring(1, async move || {
            if is_phone {
                let key = insist(0, "make_s3_key", json!(["write"])).await;
                insist(0, "expect_writes", json!([PRIVATE, 3_000])).await;
                assert!(credential::send(FIRST, "PUT /dav/private/a.jpg", &key, true).await < 300);
                assert_state("good", &[]).await;
            } else {
                set_up().await;
                insist(0, "retire_backup", json!([PRIVATE])).await;
            }
            add_ring(1).await;
            line::pair(0, 1).await;
            insist(0, "set_site", json!({"name": "site1", "share": "*"})).await;
            let keep = json!({"site": "site0", "share": "*", "max_bytes": 1 << 30});
            insist(1, "set_copy", keep).await;
            sleep(SECOND * 120).await;
            let key = insist(0, "get_copy_key", json!(["site1"])).await["key"].take();
            FIRST.kill();

            let home = add_ring(2).await;
            let invitation = line::invite(home, 1).await;
            let again = json!({"invitation": invitation, "name": "site0"});
            insist(1, "add_site", again).await;
            insist(home, "unlock_copy", json!({"site": "site1", "secret": key})).await;
            insist(home, "restore_copy", json!({"site": "site1", "share": "*"})).await;
            sleep(SECOND * 180).await;
            let list = insist(home, "get_backups", json!({})).await;
            let state = if is_phone { "stopped" } else { "retired" };
            assert_eq!(list["backups"][0]["state"], state, "{list}");
            let health = insist(home, "get_health", json!({})).await;
            let alerts = health["alerts"].as_array().unwrap().iter();
            let own = alerts.filter(|it| it["subject"] == PRIVATE);
            let codes = Vec::from_iter(own.map(|it| &it["code"]));
            assert_eq!(codes, ["backup_stopped"][..usize::from(is_phone)]);
        });
    }
}
