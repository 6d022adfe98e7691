//! Expiring keys and the history of keys in off-site copies.

use std::collections::BTreeMap;
use std::rc::Rc;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::expiry::deadline_ms;
use roundel_base::item::{self, Key};
use roundel_base::reading::segment::{self, Reading, SegmentName};
use roundel_base::version::Stamp;
use roundel_offsite::Name;
use roundel_service::reading::Segments;
use roundel_site::Protocol;
use serde_json::{Value, json};

use crate::client::{insist, rpc, until};
use crate::executor::{sleep, spawn};
use crate::line;
use crate::world::{self, Board, SECOND, add_ring, any_board, boards, pause, random, run};

const HOME: usize = 0;
const KEEPER: usize = 1;
const NEW_HOME: usize = 2;
const HOUR_MS: u64 = 3_600_000;
const SENSORS: [&str; 3] = ["s/attic", "s/attic 2", "s/cellar"];

async fn site(ring: usize, what: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    until(what, async || {
        let site = rpc(ring, "get_sites", &json!({})).await?["sites"][0].take();
        is_reached(&site).then_some(site)
    })
    .await
}

async fn now_ms() -> u64 {
    let board = any_board(KEEPER).await;
    board.with_ring(|it| it.clock_of(board.index).wall.0)
}

async fn set_up(sizes: [usize; 2]) {
    for size in sizes {
        add_ring(size).await;
    }
    line::pair(HOME, KEEPER).await;
    insist(HOME, "set_key_history", json!(["s/", 30 * 86_400])).await;
    insist(HOME, "put", json!({"key": "lamp", "value": "on"})).await;
}

/// Shares the ring, and returns the key on its sheet.
async fn share() -> Value {
    insist(HOME, "set_site", json!({"name": "site1", "share": "*"})).await;
    insist(HOME, "get_copy_key", json!({"site": "site1"})).await["key"].take()
}

async fn request_pass() {
    let keep = json!({"site": "site0", "share": "*", "max_bytes": 1 << 30, "now": true});
    insist(KEEPER, "set_copy", keep).await;
}

/// Waits until every part has had a new pass, which must not hold it.
async fn copy() {
    sleep(SECOND * 20).await;
    let began_ms = now_ms().await;
    request_pass().await;
    site(KEEPER, "a complete pass", |site| {
        let copy = &site["ring_copy"];
        assert_ne!(copy["held"], true, "{copy}");
        copy["whole_at"].as_u64() >= Some(began_ms) && copy["problem"].is_null()
    })
    .await;
}

/// Returns the sizes of the files with readings that the keeper has.
async fn kept() -> BTreeMap<String, u64> {
    let params = json!({"bucket": "site0.keys-history"});
    let listed = insist(KEEPER, "list_objects", params).await;
    let files = listed["objects"]
        .as_array()
        .unwrap()
        .iter()
        .filter_map(|it| {
            let (key, size) = (it["key"].as_str()?, it["size"].as_u64()?);
            assert!(Name::parse(key).is_some(), "{key} is not encrypted");
            (!Name::is_inventory(key)).then(|| (key.to_owned(), size))
        });
    files.collect()
}

async fn segments(ring: usize) -> Vec<(Key, bytes::Bytes)> {
    let read = any_board(ring).await.spawn(async |service| {
        let (mut walk, mut all) = (Segments::below(""), Vec::new());
        while let Some(page) = walk.next(service.board()).await.unwrap() {
            all.extend(page.into_iter().map(|it| (it.name, it.bytes)));
        }
        all
    });
    read.await.unwrap()
}

/// Stores a segment with one reading, as if a board had taken that long ago.
async fn add_segment(key: &str, opened_ms: u64, bytes: usize) {
    let (opened, writer) = (Stamp::new(opened_ms, 0), 7);
    let value = item::Value::Binary(vec![key.len() as u8; bytes].into());
    let stamp = opened;
    let put = Call::Put {
        key: SegmentName {
            key,
            opened,
            writer,
        }
        .to_key(),
        value: segment::encode(opened, [Reading { stamp, value }].iter()),
        consistency: Consistency::Quorum,
        ttl_s: None,
    };
    any_board(HOME).await.execute(put).await.unwrap();
}

/// Gives each sensor a segment for every `step_ms` of some whole days. Returns their start.
async fn add_days(days: u64, step_ms: u64) -> u64 {
    let end_ms = (now_ms().await / (24 * HOUR_MS) - 1) * 24 * HOUR_MS;
    let start_ms = end_ms - days * 24 * HOUR_MS;
    for opened_ms in (start_ms..end_ms).step_by(step_ms as usize) {
        for key in SENSORS {
            add_segment(key, opened_ms, 600).await;
        }
    }
    start_ms
}

async fn report(values: std::ops::Range<u64>) {
    for value in values {
        for key in SENSORS {
            insist(HOME, "put", json!({"key": key, "value": value})).await;
        }
    }
}

/// Burns the source, and begins its restore in a new ring.
async fn replace_ring(key: &Value) {
    boards(HOME).into_iter().for_each(Board::kill);
    add_ring(random(1..4)).await;
    let invitation = line::invite(NEW_HOME, KEEPER).await;
    let params = json!({"invitation": invitation, "name": "site0"});
    insist(KEEPER, "add_site", params).await;
    let unlock = json!({"site": "site1", "secret": key});
    insist(NEW_HOME, "unlock_copy", unlock).await;
    let everything = json!({"site": "site1", "share": "*"});
    insist(NEW_HOME, "restore_copy", everything).await;
}

async fn wait_for_restore(ring: usize) {
    let done = site(ring, "the restore", |it| it["ring_restore"]["done"] == true).await;
    assert!(done["ring_restore"]["problem"].is_null(), "{done}");
}

async fn deadline(ring: usize, key: &str) -> Option<Option<u64>> {
    let (key, consistency) = (Key::new(key).unwrap(), Consistency::Quorum);
    let get = any_board(ring)
        .await
        .execute(Call::Get { key, consistency });
    match get.await {
        Ok(Reply::Value { version, .. }) => Some(deadline_ms(&version)),
        _ => None,
    }
}

/// Boards of all three rings restart during the copy and the restore.
pub async fn run_burnt() {
    set_up([random(1..4), random(1..3)]).await;
    let start_ms = add_days(2, 2 * HOUR_MS).await;
    for offset_ms in 1..4 {
        add_segment("s/camera", start_ms + offset_ms, 256 * 1_024).await;
    }
    insist(HOME, "set_published", json!(["s/", true])).await;
    let key = share().await;
    for round in 0..3 {
        report(round * 30..round * 30 + 30).await;
        request_pass().await;
        pause(0..5_000).await;
        any_board(random(HOME..KEEPER + 1)).await.restart().await;
    }
    for (key, ttl_s) in [("guest", 86_400), ("brief", 300)] {
        insist(HOME, "put", json!({"key": key, "value": 1, "ttl_s": ttl_s})).await;
    }
    copy().await;
    let (history, guest) = (segments(HOME).await, deadline(HOME, "guest").await);
    let (files, rules) = (
        kept().await,
        insist(HOME, "list_key_histories", json!({})).await,
    );
    boards(HOME).into_iter().for_each(Board::kill);
    sleep(SECOND * 300).await;

    replace_ring(&key).await;
    pause(0..4_000).await;
    any_board(random(KEEPER..NEW_HOME + 1))
        .await
        .restart()
        .await;
    wait_for_restore(NEW_HOME).await;
    sleep(SECOND * 20).await;
    assert!(segments(NEW_HOME).await == history);
    assert_eq!(
        insist(NEW_HOME, "list_key_histories", json!({})).await,
        rules
    );
    let published = insist(NEW_HOME, "get_published", json!({})).await;
    assert_eq!(published["prefixes"], json!(["public/"]));
    let note = site(NEW_HOME, "its note", |_| true).await["ring_restore"]["note"].to_string();
    assert!(note.contains(r#"again under Keys: \"s/\""#), "{note}");
    let past = insist(NEW_HOME, "get_key_history", json!({"key": SENSORS[0]})).await;
    assert!(past["readings"].as_array().unwrap().len() >= 24 + 90);
    let restored = deadline(NEW_HOME, "guest").await.flatten().unwrap();
    assert!(restored.abs_diff(guest.flatten().unwrap()) < 2_000);
    assert_eq!(deadline(NEW_HOME, "brief").await, None);

    copy().await;
    assert_eq!(kept().await, files, "the history has travelled again");
    let keys = json!({"site": "site1", "share": "keys:"});
    insist(NEW_HOME, "restore_copy", keys).await;
    sleep(SECOND * 20).await;
    wait_for_restore(NEW_HOME).await;
    assert!(segments(NEW_HOME).await == history);
}

/// Counts the bytes of the segments that the source's service scans.
fn count_reads() -> Arc<AtomicUsize> {
    let total = Arc::new(AtomicUsize::new(0));
    let counter = total.clone();
    let on_call = move |board: Board, call: Call| -> world::CallFuture {
        let counter = counter.clone();
        Box::pin(async move {
            let reply = board.execute(call).await;
            if let (HOME, Ok(Reply::Page { items, .. })) = (board.ring, &reply) {
                let segments = items.iter().filter(|it| SegmentName::of(&it.key).is_some());
                let values = segments.filter_map(|it| it.record.value.as_ref());
                counter.fetch_add(values.map(|it| it.bytes().len()).sum(), Relaxed);
            }
            reply
        })
    };
    world::with(|it| it.on_call = Rc::new(on_call));
    total
}

#[test]
fn pass_reads_and_sends_only_new_history_and_its_removal_holds_nothing() {
    run(1, 1, async {
        set_up([1, 1]).await;
        let start_ms = add_days(8, HOUR_MS / 4).await;
        share().await;
        copy().await;
        let (files, read) = (kept().await, count_reads());
        assert_eq!(files.len(), 8 * SENSORS.len());
        report(0..10).await;
        copy().await;
        let (mut new, total) = (kept().await, files.values().sum::<u64>());
        new.retain(|name, _| !files.contains_key(name));
        assert!(
            new.len() == SENSORS.len() && new.values().sum::<u64>() < 1_000,
            "{new:?}"
        );
        assert!(
            read.load(Relaxed) < total as usize / 8,
            "{read:?} of {total}"
        );

        // Six days age, and a part of the seventh.
        let limit = Stamp::new(start_ms + (6 * 24 + 5) * HOUR_MS, 0);
        for (key, _) in segments(HOME).await {
            if SegmentName::of(&key).unwrap().opened < limit {
                let consistency = Consistency::Quorum;
                let remove = Call::Remove { key, consistency };
                any_board(HOME).await.execute(remove).await.unwrap();
            }
        }
        copy().await;
        assert_eq!(kept().await.len(), 3 * SENSORS.len());

        let before_ms = now_ms().await;
        insist(HOME, "purge_key_history", json!(["s/"])).await;
        copy().await;
        assert!(kept().await.is_empty() && segments(HOME).await.is_empty());
        let undo = json!({"site": "site1", "share": "keys:", "as_of": before_ms});
        insist(HOME, "restore_copy", undo).await;
        wait_for_restore(HOME).await;
        assert!(segments(HOME).await.len() > 4 * 43 * SENSORS.len());
    });
}

#[test]
fn history_that_changes_between_its_listing_and_its_transfer_still_arrives() {
    run(1, 1, async {
        set_up([1, 1]).await;
        let start_ms = add_days(1, HOUR_MS).await;
        share().await;
        let keep = json!({"site": "site0", "share": "*", "max_bytes": 12_000});
        sleep(SECOND * 20).await;
        insist(KEEPER, "set_copy", keep).await;
        sleep(SECOND * 60).await;
        assert!(kept().await.is_empty());
        // The restart empties the memory of listed files.
        any_board(HOME).await.restart().await;
        sleep(SECOND * 20).await;
        add_segment(SENSORS[0], start_ms + 1, 5_000).await;
        copy().await;
        assert_eq!(kept().await.values().filter(|it| **it > 19_000).count(), 1);
    });
}

#[test]
fn keys_that_expire_or_keep_changing_neither_hold_nor_busy_the_copy() {
    run(1, 1, async {
        set_up([2, 1]).await;
        for number in 0..40 {
            let put = json!({"key": format!("visit/{number}"), "value": number, "ttl_s": 120});
            insist(HOME, "put", put).await;
        }
        let _sensors = spawn(async {
            for value in 0..3_000 {
                report(value..value + 1).await;
                pause(100..200).await;
            }
        });
        share().await;
        let keys = async || {
            let parts = site(KEEPER, "the copy", |_| true).await["ring_copy"]["parts"].take();
            parts[0]["objects"].clone()
        };
        copy().await;
        assert_eq!(keys().await, 44);
        sleep(SECOND * 120).await;
        copy().await;
        assert_eq!(keys().await, 4);
    });
}

#[test]
fn single_share_leaves_out_keys_that_expire() {
    run(1, 1, async {
        set_up([1, 1]).await;
        insist(
            HOME,
            "put",
            json!({"key": "guest", "value": 1, "ttl_s": 999}),
        )
        .await;
        insist(HOME, "set_site", json!({"name": "site1", "share": "keys:"})).await;
        let keep = json!({"site": "site0", "share": "keys:", "max_bytes": 1 << 20});
        insist(KEEPER, "set_copy", keep).await;
        let is_whole = |it: &Value| it["copies"][0]["whole_at"].is_u64();
        assert_eq!(
            site(KEEPER, "the copy", is_whole).await["copies"][0]["objects"],
            1
        );
        let history = json!({"name": "site1", "share": "keys:\u{1}history"});
        assert_eq!(rpc(HOME, "set_site", &history).await, None);
    });
}

#[test]
fn keeper_with_the_last_protocol_is_only_asked_to_update() {
    run(1, 1, async {
        line::PROTOCOL.set(Protocol::Previous);
        set_up([1, 1]).await;
        report(0..1).await;
        share().await;
        request_pass().await;
        for _ in 0..10 {
            sleep(SECOND * 10).await;
            let health = insist(HOME, "get_health", json!({})).await;
            let alerts = health["alerts"].as_array().unwrap().iter();
            let codes = alerts.filter_map(|it| it["code"].as_str());
            let codes = Vec::from_iter(codes.filter(|it| it.starts_with("site_")));
            assert_eq!(codes, ["site_copy_waiting"]);
        }
        let kept = site(KEEPER, "the copy", |_| true).await.to_string();
        assert!(
            !kept.contains("does not share") && !kept.contains("history"),
            "{kept}"
        );
        line::PROTOCOL.set(Protocol::Current);
    });
}
