//! The trash that every bucket has without a setting.

use roundel_base::object::history::{BucketRecord, Counter, is_history_key};
use roundel_base::object::{BucketName, key};
use roundel_base::store::META_HISTORY;
use serde_json::{Value, json};

use crate::client::{http, insist, rpc, until};
use crate::executor::sleep;
use crate::world::{Board, SECOND, add_ring, boards, run};

const MONTH_S: u64 = 30 * 86_400;
const MIB: usize = 1 << 20;

fn board(index: usize) -> Board {
    Board { ring: 0, index }
}

async fn put(path: &str, content: impl Into<Vec<u8>>) -> bool {
    let body = content.into().into();
    http(0, &format!("PUT /files/{path}"), body).await.is_some()
}

async fn remove(path: &str) {
    let line = format!("DELETE /files/{path}");
    http(0, &line, Default::default()).await.unwrap();
}

async fn row(bucket: &str) -> Value {
    insist(0, "get_history", json!({"bucket": bucket})).await["buckets"][0].clone()
}

/// Returns the contents of a file's versions, from the newest.
async fn contents(bucket: &str, key: &str) -> Vec<String> {
    let listing = insist(0, "list_versions", json!({"bucket": bucket, "key": key})).await;
    let mut all = Vec::new();
    for version in listing["versions"].as_array().unwrap() {
        if version["size"].is_u64() {
            let file = json!({"bucket": bucket, "key": key, "version": version["version"],
                "encoding": "text"});
            let text = insist(0, "get_object", file).await["text"].take();
            all.push(text.as_str().unwrap().to_owned());
        }
    }
    all
}

fn formats_4() -> Vec<bool> {
    board(0).with_ring(|ring| {
        let metas = ring.nodes.iter().map(|it| &it.storage.metas);
        metas.map(|it| it.contains_key(META_HISTORY)).collect()
    })
}

/// Stops all boards, and leaves their stores as the last release has: without any history.
fn stop_with_format_3() {
    boards(0).into_iter().for_each(Board::kill);
    board(0).with_ring(|ring| {
        for node in &mut ring.nodes {
            node.storage.metas.remove(META_HISTORY);
            node.storage.items.retain(|key, _| !is_history_key(key));
        }
    });
}

#[test]
fn bucket_that_is_made_with_a_board_offline_keeps_what_any_board_replaces() {
    for size in [1, 2, 3, 5] {
        run(size as u64, 2, async move {
            add_ring(size).await;
            insist(0, "raise_ring", json!({})).await;
            sleep(SECOND * 60).await;
            assert_eq!(formats_4(), vec![true; size]);
            let absent = (size > 1).then(|| board(size - 1));
            absent.into_iter().for_each(Board::kill);
            sleep(SECOND * 30).await;
            assert!(put("photos/a", "one").await, "{size}");
            assert!(put("photos/a", "two").await, "{size}");
            absent.into_iter().for_each(Board::start);
            for content in ["three", "four"] {
                until("an upload", async || {
                    put("photos/a", content).await.then_some(())
                })
                .await;
            }
            remove("photos/a").await;
            let mut versions = contents("photos", "a").await;
            versions.dedup();
            assert_eq!(versions, ["four", "three", "two", "one"], "{size}");
            let row = row("photos").await;
            assert!(row["keep_s"] == MONTH_S && row["chosen"] == false, "{row}");
        });
    }
}

#[test]
fn first_upload_after_a_power_cut_needs_no_third_board() {
    run(1, 1, async {
        add_ring(3).await;
        assert!(put("photos/a", "one").await);
        boards(0).into_iter().for_each(Board::kill);
        (0..2).for_each(|it| board(it).start());
        sleep(SECOND / 2).await;
        assert!(put("papers/a", "one").await && put("photos/a", "two").await);
        assert_eq!(row("papers").await["keep_s"], MONTH_S);
    });
}

#[test]
fn board_that_waits_for_the_other_still_knows_its_folders() {
    run(1, 1, async {
        add_ring(2).await;
        assert!(put("photos/2026/a", "one").await);
        boards(0).into_iter().for_each(Board::kill);
        board(0).start();
        sleep(SECOND * 30).await;
        assert_eq!(rpc(0, "list_objects", &json!(["photos"])).await, None);
        let found = insist(0, "resolve_paths", json!(["photos", ["2026", "2026/a/b"]])).await;
        assert_eq!(found["checked"], false);
        assert_eq!(found["paths"][0]["kind"], "folder");
        assert_eq!(found["paths"][1]["below_file"], "2026/a");
    });
}

#[test]
fn three_boards_of_five_take_uploads_and_keep_what_they_replace() {
    run(1, 1, async {
        add_ring(5).await;
        for number in 0..10 {
            assert!(put(&format!("photos/{number}"), "one").await);
        }
        (3..5).for_each(|it| board(it).kill());
        sleep(SECOND * 30).await;
        for number in 0..20 {
            assert!(put(&format!("photos/{number}"), "two").await, "{number}");
        }
        (3..5).for_each(|it| board(it).start());
        sleep(SECOND * 60).await;
        for number in 0..20 {
            let expected = &["two", "one"][..2 - number / 10];
            assert_eq!(contents("photos", &number.to_string()).await, expected);
        }
    });
}

#[test]
fn replica_that_lacks_the_records_of_a_new_bucket_still_logs_a_write() {
    run(1, 1, async {
        add_ring(3).await;
        assert!(put("photos/a", "one").await);
        board(2).with_ring(|ring| {
            let items = &mut ring.nodes[2].storage.items;
            items.retain(|it, _| key::rest(it, "h").is_none());
        });
        let removed = board(2).spawn(async |service| {
            let line = "PUT /files/photos/a";
            for content in ["two", "three"] {
                assert_eq!(
                    crate::client::open(&service, line, content.into())
                        .await
                        .status,
                    201
                );
            }
        });
        removed.await.unwrap();
        sleep(SECOND * 60).await;
        assert_eq!(contents("photos", "a").await, ["three", "two", "one"]);
    });
}

#[test]
fn choice_of_the_owner_lasts_and_a_default_covers_only_later_buckets() {
    run(1, 2, async {
        add_ring(3).await;
        assert!(put("photos/a", "one").await && put("camera/a", "one").await);
        insist(0, "set_history", json!({"bucket": "camera", "keep_s": 0})).await;
        insist(0, "set_history", json!({"bucket": "photos", "warn": false})).await;
        insist(0, "set_history", json!({"default": true, "keep_s": 0})).await;
        assert!(put("scratch/a", "one").await);
        insist(0, "set_history", json!({"default": true, "keep_s": 600})).await;
        assert!(put("later/a", "one").await);
        insist(0, "set_bucket", json!({"bucket": "camera"})).await;
        sleep(SECOND * 1_300).await;
        let mut found = Vec::new();
        for bucket in ["photos", "camera", "scratch", "later"] {
            let row = row(bucket).await;
            found.push(json!([row["keep_s"], row["chosen"]]));
        }
        let expected = json!([[MONTH_S, false], [0, true], [null, null], [600, true]]);
        assert_eq!(Value::from(found), expected);
    });
}

#[test]
fn updated_ring_gets_the_trash_once_every_board_is_back_and_past_its_trial() {
    run(1, 2, async {
        add_ring(3).await;
        insist(0, "set_history", json!({"default": true, "keep_s": 0})).await;
        assert!(put("photos/a", "one").await);
        sleep(SECOND * 5).await;
        stop_with_format_3();
        (0..2).for_each(|it| board(it).start());
        sleep(SECOND * 60).await;
        assert!(put("papers/a", "one").await);
        assert_eq!(formats_4(), [false; 3]);
        let state = insist(0, "get_history", json!({})).await;
        assert!(state["default_keep_s"].is_null(), "{state}");

        board(2).with_ring(|ring| ring.nodes[2].is_on_trial = true);
        board(2).start();
        sleep(SECOND * 120).await;
        assert_eq!(formats_4(), [false; 3]);
        assert!(board(0).with_ring(|ring| ring.is_converged(&[0, 1, 2])));

        board(2).with_ring(|ring| ring.board_mut(2).handle_trial_end());
        sleep(SECOND * 10).await;
        assert_eq!(formats_4(), [true; 3]);
        for bucket in ["photos", "papers"] {
            let row = row(bucket).await;
            assert!(
                row["keep_s"] == MONTH_S && row["protected"] == true,
                "{row}"
            );
            remove(&format!("{bucket}/a")).await;
            assert_eq!(contents(bucket, "a").await, ["one"]);
        }
    });
}

fn set_capacity() {
    board(0).with_ring(|ring| {
        for node in &mut ring.nodes {
            node.capacity_bytes = Some(100 << 20);
        }
    });
}

/// Uploads a clip, and removes the one before it. All are equal, as those of a dark room may be.
async fn record(clip: usize) -> bool {
    let is_stored = put(&format!("camera/{clip}"), vec![0; 2 * MIB]).await;
    if is_stored && clip > 0 {
        remove(&format!("camera/{}", clip - 1)).await;
    }
    sleep(SECOND * 10).await;
    is_stored
}

#[test]
fn recorder_is_reported_and_then_refused_while_the_backup_goes_on() {
    let codes = async || {
        let health = insist(0, "get_health", json!({})).await;
        let alerts = health["alerts"].as_array().unwrap().iter();
        Vec::from_iter(alerts.map(|it| it["code"].as_str().unwrap().to_owned()))
    };
    run(1, 2, async move {
        add_ring(2).await;
        set_capacity();
        assert!(put("laptop/first", vec![1; 4 * MIB]).await);
        let (mut clips, mut was_reported) = (0, false);
        while record(clips).await {
            clips += 1;
            was_reported |= codes().await.contains(&"trash_large".to_owned());
        }
        assert!(was_reported && (25..35).contains(&clips), "{clips}");
        assert!(put("laptop/second", vec![2; 16 * MIB]).await);
        assert!(put("camera/lock", "small").await);
        sleep(SECOND * 30).await;
        let found = codes().await;
        assert!(found.contains(&"trash_full".to_owned()), "{found:?}");
        assert!(!found.contains(&"ring_full".to_owned()), "{found:?}");
        assert_eq!(removed_count("camera").await, clips - 1);

        insist(
            0,
            "purge_history",
            json!({"bucket": "camera", "force": true}),
        )
        .await;
        sleep(SECOND * 1_800).await;
        assert!(put("camera/next", vec![0; 2 * MIB]).await);
        assert!(!codes().await.iter().any(|it| it.starts_with("trash")));
    });
}

/// Fills a ring until the bucket `camera` is refused, and returns the next clip's number.
async fn record_until_refused(size: usize) -> usize {
    add_ring(size).await;
    set_capacity();
    for clip in 0..50 {
        if !record(clip).await {
            return clip;
        }
    }
    panic!("the recorder is never refused");
}

#[test]
fn recorder_without_a_trash_gets_its_room_back_and_goes_on() {
    run(1, 6, async {
        let first = record_until_refused(1).await;
        let none = json!({"bucket": "camera", "keep_s": 0, "force": true});
        insist(0, "set_history", none).await;
        sleep(SECOND * 30).await;
        assert_eq!(removed_count("camera").await, 0);
        assert!(!record(first).await);
        sleep(SECOND * 1_800).await;
        for clip in first..first + 60 {
            assert!(record(clip).await, "{clip}");
            sleep(SECOND * 290).await;
        }
    });
}

#[test]
fn recorder_without_a_trash_is_refused_first_while_a_board_is_offline() {
    run(1, 2, async {
        add_ring(3).await;
        set_capacity();
        assert!(record(0).await);
        insist(0, "set_history", json!({"bucket": "camera", "keep_s": 0})).await;
        board(2).kill();
        sleep(SECOND * 30).await;
        let mut clip = 1;
        while clip < 60 && record(clip).await {
            clip += 1;
        }
        assert!(put("laptop/pack", vec![2; 16 * MIB]).await, "{clip}");
    });
}

#[test]
fn recorder_stays_refused_while_its_emptied_trash_cannot_be_freed() {
    run(1, 2, async {
        let clip = record_until_refused(3).await;
        board(2).kill();
        sleep(SECOND * 30).await;
        // Each board knows only of its own refusals.
        for _ in 0..10 {
            assert!(!record(clip).await);
        }
        insist(
            0,
            "purge_history",
            json!({"bucket": "camera", "force": true}),
        )
        .await;
        sleep(SECOND * 30).await;
        assert_eq!(row("camera").await["bytes"], 0);
        assert!(!record(clip).await);
        assert!(put("laptop/pack", vec![2; 16 * MIB]).await);
        board(2).start();
        sleep(SECOND * 1_800).await;
        assert!(record(clip).await);
    });
}

async fn removed_count(bucket: &str) -> usize {
    let listing = insist(
        0,
        "list_versions",
        json!({"bucket": bucket, "removed": true}),
    )
    .await;
    listing["versions"].as_array().unwrap().len()
}

#[test]
fn records_of_a_removed_bucket_end_with_its_trash_unless_the_owner_has_chosen_them() {
    run(1, 60, async {
        add_ring(1).await;
        for bucket in ["emptied", "chosen", "empty"] {
            insist(0, "set_bucket", json!([bucket])).await;
        }
        assert!(put("full/a", "one").await);
        remove("full/a").await;
        insist(0, "set_history", json!({"bucket": "chosen", "keep_s": 600})).await;
        for bucket in ["emptied", "chosen", "full"] {
            insist(0, "remove_bucket", json!([bucket])).await;
        }
        sleep(SECOND * 50 * 3_600).await;
        let state = insist(0, "get_history", json!({})).await;
        let names = state["buckets"]
            .as_array()
            .unwrap()
            .iter()
            .map(|it| &it["name"]);
        assert_eq!(Vec::from_iter(names), ["chosen", "empty", "full"]);
        let counter = Counter::key(Some(&BucketName::new("emptied").unwrap()));
        let record = board(0).with_ring(|it| it.nodes[0].storage.items.get(&counter).cloned());
        assert!(record.is_none_or(|it| it.value.is_none()));
        assert!(put("emptied/b", "two").await);
        assert_eq!(row("emptied").await["keep_s"], MONTH_S);
    });
}
