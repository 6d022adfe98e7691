//! A restore whose share is still shared and kept.

use bytes::Bytes;
use serde_json::{Value, json};

use crate::client::{http, insist, rpc, until};
use crate::line;
use crate::world::{add_ring, pause, random};

const HOME: usize = 0;
const KEEPER: usize = 1;
const FILES: usize = 10;

async fn wait_for(ring: usize, list: &str, is_reached: impl Fn(&Value) -> bool) -> Value {
    until(list, async || {
        let copy = rpc(ring, "get_sites", &json!({})).await?["sites"][0][list][0].take();
        is_reached(&copy).then_some(copy)
    })
    .await
}

async fn for_files(method: &str, content: Bytes) {
    for number in 0..FILES {
        let line = format!("{method} /files/photos/{number}");
        until(&line, async || http(HOME, &line, content.clone()).await).await;
    }
}

pub async fn run() {
    for _ in [HOME, KEEPER] {
        add_ring(random(1..3)).await;
    }
    line::pair(HOME, KEEPER).await;
    for_files("PUT", vec![7; 30_000].into()).await;
    insist(HOME, "set_bucket", json!(["photos", true])).await;
    insist(
        HOME,
        "set_site",
        json!({"name": "site1", "share": "photos", "rate_kib": 16}),
    )
    .await;
    let keep = json!({"site": "site0", "share": "photos", "max_bytes": 400_000});
    insist(KEEPER, "set_copy", keep.clone()).await;
    wait_for(KEEPER, "copies", |it| it["public"] == true).await;

    // In some worlds, one file never reaches the copy.
    let missing = random(0..2);
    for _ in 0..missing {
        http(HOME, "PUT /files/photos/large", vec![7; 500_000].into())
            .await
            .unwrap();
        insist(KEEPER, "set_copy", keep.clone()).await;
        wait_for(HOME, "remote_copies", |it| {
            it["problem"].to_string().contains("large")
        })
        .await;
        http(HOME, "DELETE /files/photos/large", Bytes::new())
            .await
            .unwrap();
    }
    wait_for(HOME, "remote_copies", |it| it["objects"] == FILES).await;
    pause(5_000..6_000).await;
    for_files("DELETE", Bytes::new()).await;
    insist(HOME, "remove_bucket", json!(["photos"])).await;

    insist(
        HOME,
        "restore_copy",
        json!({"site": "site1", "share": "photos"}),
    )
    .await;
    wait_for(HOME, "copies", |it| it["objects"].as_u64() >= Some(6)).await;
    insist(KEEPER, "set_copy", keep).await;
    let restore = wait_for(HOME, "copies", |it| it["done"] == true).await;
    assert!(
        restore["objects"] == FILES && restore["missing"] == missing,
        "{restore}"
    );
    assert_eq!(restore["problem"].is_null(), missing == 0);
    assert_eq!(
        insist(HOME, "set_bucket", json!(["photos"])).await["public"],
        true
    );
    let is_whole = |it: &Value| it["problem"].is_null() && it["objects"] == FILES;
    assert_eq!(wait_for(KEEPER, "copies", is_whole).await["old_bytes"], 0);
}
