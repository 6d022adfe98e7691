//! A plain part of a whole copy becomes encrypted, and a keeper tampers with an encrypted one.

use std::rc::Rc;

use bytes::Bytes;
use roundel_base::call::{Call, Reply};
use roundel_base::object::{BucketName, FileReply, ObjectName};
use roundel_offsite::{Name, encrypted_size};
use roundel_proto::object::Condition;
use serde_json::{Value, json};

use crate::client::{http, insist, request, send, until};
use crate::line;
use crate::world::{self, Board, add_ring, any_board, pause, run};

const HOME: usize = 0;
const KEEPER: usize = 1;
const FILE_BYTES: usize = 60_000;
const PHOTOS: [&str; 6] = ["a", "b", "c", "d", "e", "f"];

fn content(key: &str, bytes: usize) -> Bytes {
    key.repeat(bytes / key.len()).into()
}

async fn put(bucket: &str, key: &str, bytes: usize) {
    let line = format!("PUT /files/{bucket}/{key}");
    until(&line, async || http(HOME, &line, content(key, bytes)).await).await;
}

async fn site(ring: usize) -> Value {
    insist(ring, "get_sites", json!({})).await["sites"][0].take()
}

/// Returns the names and sizes of the keeper's plain files, and of its encrypted ones.
async fn kept() -> [Vec<(String, u64)>; 2] {
    let listed = insist(KEEPER, "list_objects", json!({"bucket": "site0.photos"})).await;
    let objects = listed["objects"].as_array().unwrap().iter();
    let objects = objects.map(|it| {
        (
            it["key"].as_str().unwrap().to_owned(),
            it["size"].as_u64().unwrap(),
        )
    });
    let files = objects.filter(|(key, _)| !Name::is_inventory(key));
    files
        .partition(|(key, _)| Name::parse(key).is_none())
        .into()
}

async fn wait_for_files(counts: [usize; 2]) {
    until(&format!("{counts:?} files"), async || {
        (kept().await.map(|it| it.len()) == counts).then_some(())
    })
    .await;
}

async fn codes(ring: usize) -> Vec<Value> {
    let health = insist(ring, "get_health", json!({})).await;
    let codes = health["alerts"]
        .as_array()
        .unwrap()
        .iter()
        .map(|it| it["code"].clone());
    Vec::from_iter(codes.filter(|it| it.as_str().unwrap().starts_with("site_")))
}

/// Lets the keeper copy the whole ring, with room for the photos once and two more files.
async fn keep_photos(is_plain: bool) {
    for _ in [HOME, KEEPER] {
        add_ring(1).await;
    }
    line::pair(HOME, KEEPER).await;
    for key in PHOTOS {
        put("photos", key, FILE_BYTES).await;
    }
    if is_plain {
        insist(
            HOME,
            "set_site",
            json!({"name": "site1", "share": "photos"}),
        )
        .await;
    }
    insist(
        HOME,
        "set_site",
        json!({"name": "site1", "share": "*", "has_sheet": true}),
    )
    .await;
    insist(
        KEEPER,
        "set_copy",
        json!({"site": "site0", "share": "*", "max_bytes": 8 * FILE_BYTES}),
    )
    .await;
    wait_for_files(if is_plain { [6, 0] } else { [0, 6] }).await;
    pause(5_000..5_001).await;
}

/// Ends the share by name, which leaves the bucket a part like any other.
async fn convert() {
    let params = json!({"name": "site1", "unshare": "photos", "share": "photos", "rate_kib": 8});
    insist(HOME, "set_site", params).await;
}

#[test]
fn new_file_is_encrypted_first_and_plain_files_take_nothing_of_the_limit() {
    run(1, 1, async {
        keep_photos(true).await;
        put("photos", "n", FILE_BYTES / 2).await;
        convert().await;
        wait_for_files([6, 1]).await;
        let [_, encrypted] = kept().await;
        assert_eq!(encrypted[0].1, encrypted_size(FILE_BYTES as u64 / 2));
        wait_for_files([0, 7]).await;
        // The plain files are in the history now, and still take nothing.
        put("photos", "o", FILE_BYTES).await;
        insist(HOME, "set_site", json!({"name": "site1", "copy_now": true})).await;
        wait_for_files([0, 8]).await;
        pause(20_000..20_001).await;
        let copy = site(KEEPER).await["ring_copy"].take();
        assert!(copy["problem"].is_null() && copy["held"] == false, "{copy}");
        assert!(
            copy["old_bytes"].as_u64() >= Some(6 * FILE_BYTES as u64),
            "{copy}"
        );
    });
}

#[test]
fn plain_files_stay_during_a_hold() {
    run(1, 1, async {
        keep_photos(true).await;
        for key in &PHOTOS[1..] {
            insist(
                HOME,
                "remove_object",
                json!({"bucket": "photos", "key": key}),
            )
            .await;
        }
        convert().await;
        wait_for_files([6, 1]).await;
        pause(600_000..600_001).await;
        assert_eq!(kept().await[0].len(), 6);
        assert_eq!(codes(HOME).await, ["site_copy_held"]);
        let accept = json!({"site": "site0", "share": "*", "accept_removals": true});
        insist(KEEPER, "set_copy", accept).await;
        wait_for_files([0, 1]).await;
    });
}

#[test]
fn plain_files_stay_on_a_full_disk_and_both_owners_are_told() {
    run(1, 1, async {
        keep_photos(true).await;
        let without_room = |board: Board, call: Call| -> world::CallFuture {
            Box::pin(async move {
                let mut reply = board.execute(call).await;
                if let (KEEPER, Ok(Reply::File(FileReply::Usage(usage)))) = (board.ring, &mut reply)
                {
                    (usage.bytes, usage.room_bytes) = (0, FILE_BYTES as u64 / 2);
                }
                reply
            })
        };
        world::with(|it| it.on_call = Rc::new(without_room));
        convert().await;
        pause(120_000..120_001).await;
        assert_eq!(kept().await.map(|it| it.len()), [6, 0]);
        for ring in [HOME, KEEPER] {
            assert_eq!(codes(ring).await, ["site_copy_incomplete"]);
        }
        let problem = site(HOME).await["remote_ring_copy"]["problem"].to_string();
        assert!(problem.contains("too full"), "{problem}");
    });
}

#[test]
fn restore_names_what_the_keeper_has_swapped_or_dropped_and_takes_nothing_planted() {
    run(1, 1, async {
        keep_photos(false).await;
        let [_, files] = kept().await;
        let tampered = any_board(KEEPER).await.spawn(async move |service| {
            let name =
                |key: &str| ObjectName::new(BucketName::new("site0.photos").unwrap(), key).unwrap();
            let objects = service.objects();
            for target in [&files[1].0, "planted"] {
                let source = objects.source(&name(&files[0].0)).await.unwrap();
                objects
                    .copy(source, &name(target), &Condition::None)
                    .await
                    .unwrap();
            }
            objects
                .delete(&name(&files[2].0), &Condition::None)
                .await
                .unwrap();
        });
        tampered.await.unwrap();
        insist(
            HOME,
            "restore_copy",
            json!({"site": "site1", "share": "photos", "to": "back"}),
        )
        .await;
        let restore = until("the restore", async || {
            Some(site(HOME).await["copies"][0].take()).filter(|it| it["done"] == true)
        })
        .await;
        assert_eq!(restore["missing"], 2, "{restore}");
        let report = insist(HOME, "list_objects", json!({"bucket": "restore-report"})).await;
        let line = format!(
            "GET /files/restore-report/{}",
            report["objects"][0]["key"].as_str().unwrap()
        );
        let missing = http(HOME, &line, Bytes::new()).await.unwrap();
        let missing = Vec::from_iter(std::str::from_utf8(&missing).unwrap().lines());
        for key in PHOTOS.into_iter().chain(["planted"]) {
            let expected =
                (key != "planted" && !missing.contains(&key)).then(|| content(key, FILE_BYTES));
            assert!(
                http(HOME, &format!("GET /files/back/{key}"), Bytes::new()).await == expected,
                "{key}"
            );
        }
    });
}

#[test]
fn file_that_the_drive_moves_out_of_a_left_out_bucket_stays_at_home() {
    run(1, 1, async {
        keep_photos(false).await;
        put("diary", "secret", FILE_BYTES).await;
        insist(
            HOME,
            "set_site",
            json!({"name": "site1", "unshare": "diary"}),
        )
        .await;
        let moved = any_board(HOME).await.spawn(async |service| {
            let fields = vec![("destination".to_owned(), "/dav/photos/secret".to_owned())];
            let head = request("MOVE /dav/diary/secret", Bytes::new());
            send(&service, head, fields, None).await.status
        });
        assert_eq!(moved.await.unwrap(), 201);
        insist(HOME, "set_site", json!({"name": "site1", "copy_now": true})).await;
        pause(30_000..30_001).await;
        let at_home = insist(HOME, "get_sites", json!({})).await["files_only_at_home"].take();
        assert_eq!((at_home, kept().await[1].len()), (json!({"photos": 1}), 6));
    });
}
