//! The first copy of a whole ring over a slow line: it survives interruptions, and a restore names
//! what has not arrived.

use serde_json::{Value, json};

use crate::client::{http, insist, rpc, until};
use crate::line;
use crate::world::{add_ring, any_board, boards, pause};

const HOME: usize = 0;
const KEEPER: usize = 1;
const NEW_HOME: usize = 2;
/// The line carries one of these in five seconds.
const FILE_BYTES: usize = 40_000;

/// Begins the copy of buckets with one file each, and returns its key.
async fn begin(buckets: usize) -> Value {
    for _ in [HOME, KEEPER] {
        add_ring(1).await;
    }
    line::pair(HOME, KEEPER).await;
    for number in 0..buckets {
        let (line, content) = (
            format!("PUT /files/box{number}/file"),
            vec![number as u8; FILE_BYTES],
        );
        until(&line, async || {
            http(HOME, &line, content.clone().into()).await
        })
        .await;
    }
    insist(HOME, "put", json!({"key": "lamp", "value": "on"})).await;
    insist(
        HOME,
        "set_site",
        json!({"name": "site1", "share": "*", "rate_kib": 8}),
    )
    .await;
    let keep = json!({"site": "site0", "share": "*", "max_bytes": 1 << 30});
    insist(KEEPER, "set_copy", keep).await;
    insist(HOME, "get_copy_key", json!(["site1"])).await["key"].take()
}

async fn row(ring: usize, name: &str) -> Value {
    insist(ring, "get_sites", json!({})).await["sites"][0][name].take()
}

pub async fn run_interrupted() {
    begin(110).await;
    let mut arrived = 0;
    for round in 0..5 {
        pause(35_000..35_001).await;
        any_board(HOME).await.restart().await;
        let objects = row(KEEPER, "ring_copy").await["objects"].as_u64().unwrap();
        assert!(
            objects > arrived || round == 0,
            "{objects} files after round {round}"
        );
        arrived = objects;
    }
}

pub async fn run_burnt() {
    const BUCKETS: usize = 8;
    let key = begin(BUCKETS).await;
    pause(5_000..30_000).await;
    boards(HOME).into_iter().for_each(|it| it.kill());
    any_board(KEEPER).await.restart().await;
    add_ring(1).await;
    let invitation = line::invite(NEW_HOME, KEEPER).await;
    insist(
        KEEPER,
        "add_site",
        json!({"invitation": invitation, "name": "site0"}),
    )
    .await;
    insist(
        NEW_HOME,
        "unlock_copy",
        json!({"site": "site1", "secret": key}),
    )
    .await;
    insist(
        NEW_HOME,
        "restore_copy",
        json!({"site": "site1", "share": "*"}),
    )
    .await;
    let restore = until("the restore", async || {
        Some(row(NEW_HOME, "ring_restore").await).filter(|it| it["done"] == true)
    })
    .await;
    let problem = restore["problem"].as_str().expect("something is missing");
    for bucket in (0..BUCKETS).map(|number| format!("box{number}")) {
        let file = http(NEW_HOME, &format!("GET /files/{bucket}/file"), "".into()).await;
        assert_eq!(
            file.is_none(),
            problem.contains(&bucket),
            "{bucket}: {problem}"
        );
    }
    let lamp = rpc(NEW_HOME, "get", &json!({"key": "lamp"})).await;
    assert_eq!(lamp.is_none(), problem.contains("keys"), "{problem}");
}
