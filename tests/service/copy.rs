//! One ring copies a bucket of another, while boards of both restart in the middle of passes.
//!
//! The invariants are those of `tests/site/oracle.rs`, seen from outside: each version in the copy
//! once was the source's, and is whole. It leaves the copy only by way of the old objects.

use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use roundel_base::call::Call;
use roundel_base::object::{BLOCK_BYTES, FileCall, Object, Stored, key};
use serde_json::{Value, json};
use tokio::sync::Notify;

use crate::client::{http, insist, rpc, until};
use crate::executor::timeout;
use crate::line;
use crate::world::{self, Board, SECOND, add_ring, any_board, pause, random};

const SOURCE: usize = 0;
const KEEPER: usize = 1;
const ROUNDS: usize = 4;

/// A file's name and entity tag.
type Version = (String, String);

/// The writes of passes.
#[derive(Default)]
struct Writes {
    versions: Mutex<BTreeSet<Version>>,
    begun: Notify,
}

pub async fn run() {
    for _ in [SOURCE, KEEPER] {
        add_ring(random(1..4)).await;
    }
    let inviting = random(0..2);
    line::pair(inviting, 1 - inviting).await;
    insist(SOURCE, "set_bucket", json!({"bucket": "photos"})).await;
    insist(
        SOURCE,
        "set_site",
        json!({"name": "site1", "share": "photos"}),
    )
    .await;
    let (writes, mut history) = (watch_writes(), BTreeMap::new());
    let keep = |flag: &str| {
        json!({"site": "site0", "share": "photos", "bucket": "copy", "max_bytes": 1 << 30,
            flag: true})
    };
    for _ in 0..ROUNDS {
        change_source(&mut history).await;
        insist(KEEPER, "set_copy", keep("now")).await;
        timeout(SECOND * 20, writes.begun.notified()).await;
        pause(0..150).await;
        any_board(random(0..2)).await.restart().await;
    }
    let current = until("the copy equals its source", async || {
        pause(1_000..5_000).await;
        rpc(KEEPER, "set_copy", &keep("accept_removals")).await;
        let copy = list(KEEPER, "copy").await;
        (copy == list(SOURCE, "photos").await).then_some(copy)
    })
    .await;
    let mut left = writes.versions.lock().unwrap().clone();
    assert!(!left.is_empty(), "no write was seen");
    for (bucket, files) in [
        ("copy", current),
        ("copy.old", list(KEEPER, "copy.old").await),
    ] {
        for (path, etag) in files {
            let version = (path.rsplit('/').next().unwrap().to_owned(), etag);
            let line = format!("GET /files/{bucket}/{path}");
            let content = until(&line, async || http(KEEPER, &line, Bytes::new()).await).await;
            assert!(
                history.get(&version) == Some(&content),
                "the source never had this {path}"
            );
            left.remove(&version);
        }
    }
    assert!(left.is_empty(), "{left:?} left the copy, and were not kept");
}

/// Removes a file, and adds or replaces a few.
async fn change_source(history: &mut BTreeMap<Version, Bytes>) {
    let line = format!("DELETE /files/photos/f{}", random(0..6));
    http(SOURCE, &line, Bytes::new()).await;
    for _ in 0..3 {
        let size = [10, 100, 9_000, 30_000, 50_000, BLOCK_BYTES + 9_000][random(0..6)];
        let content = Bytes::from(format!("{:07}", history.len()).repeat(size / 7));
        let name = format!("f{}", random(0..6));
        let line = format!("PUT /files/photos/{name}");
        let response = until(&line, async || http(SOURCE, &line, content.clone()).await).await;
        let response: Value = serde_json::from_slice(&response).unwrap();
        history.insert((name, text(&response["etag"])), content);
    }
}

fn text(value: &Value) -> String {
    value.as_str().unwrap().to_owned()
}

async fn list(ring: usize, bucket: &str) -> Vec<Version> {
    // The bucket of old objects may not exist yet.
    insist(ring, "set_bucket", json!({"bucket": bucket})).await;
    let page = insist(ring, "list_objects", json!({"bucket": bucket})).await;
    let objects = page["objects"].as_array().unwrap().iter();
    objects
        .map(|it| (text(&it["key"]), text(&it["etag"])))
        .collect()
}

fn watch_writes() -> Arc<Writes> {
    let writes = Arc::new(Writes::default());
    let shared = writes.clone();
    let on_call = move |board: Board, call: Call| -> world::CallFuture {
        let (key, value) = match &call {
            Call::Put { key, value, .. } => (key, Some(value)),
            Call::File(FileCall::WriteStrictly(item)) => (&item.key, item.record.value.as_ref()),
            _ => return Box::pin(board.execute(call)),
        };
        let name = key::object_name(key).filter(|it| it.bucket().as_str() == "copy");
        let version =
            name.and_then(|it| Some((it.key().into(), Object::from_value(value?)?.etag())));
        let writes = shared.clone();
        writes.begun.notify_waiters();
        Box::pin(async move {
            let reply = board.execute(call).await?;
            writes.versions.lock().unwrap().extend(version);
            Ok(reply)
        })
    };
    world::with(|it| it.on_call = Rc::new(on_call));
    writes
}
