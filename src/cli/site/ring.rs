//! The notes that follow the sharing and the restore of a whole ring.

use serde_json::{Value, json};

use super::state::{CopyState, Site};
use super::{call, sites};
use crate::client::rpc::Client;
use crate::output::out::{escaped, note};

/// Returns a site's state. A note is left out if that fails.
pub(super) async fn find(board: &mut Client, name: &str) -> Option<Site> {
    let all = sites(board).await.ok()?.sites;
    all.into_iter().find(|site| site.name == name)
}

/// Says what the keeper can read: everything but the backups of restic.
pub(super) async fn note_readable(board: &mut Client, site: &Site) {
    let kept = sites(board)
        .await
        .map(|it| it.kept_buckets)
        .unwrap_or_default();
    let mut rows = async |method, list: &str| match call(board, method, json!({})).await {
        Ok(Value::Object(mut result)) => result.remove(list)?.as_array().cloned(),
        _ => None,
    };
    let backups = rows("get_backups", "backups").await.unwrap_or_default();
    let buckets = rows("list_objects", "buckets").await;
    let is_hidden = |name: &str| {
        let is_encrypted = |it: &Value| it["bucket"] == name && it["kind"] != "files";
        site.left_out.iter().chain(&kept).any(|it| it == name) || backups.iter().any(is_encrypted)
    };
    let names = buckets
        .iter()
        .flatten()
        .filter_map(|it| it["name"].as_str());
    let mut readable = Vec::from_iter(names.filter(|name| !is_hidden(name)));
    readable.extend(
        buckets
            .is_none()
            .then_some("every bucket that is not encrypted"),
    );
    readable.extend((!is_hidden("keys:")).then_some("your keys and scripts"));
    readable.push("later buckets");
    note(&escaped(&format!(
        "{0} can read {1}. It cannot read the backups of restic. To leave a bucket out, run \
         `roundel site share {0} BUCKET --stop`",
        site.name,
        readable.join(", ")
    )));
}

/// Says where the files are, and what is left to do.
pub(super) async fn note_restored(board: &mut Client, name: &str, restore: &CopyState) {
    if !restore.beside.is_empty() {
        let buckets = restore.beside.join(", ");
        note(&escaped(&format!(
            "buckets that had files got their copy beside them: {buckets}"
        )));
    }
    restore.note.iter().for_each(|it| note(&escaped(it)));
    if find(board, name).await.is_some_and(|site| site.shares_ring) {
        note("the off-site copy goes on by itself");
    }
    note(
        "a copy has no S3 keys, tokens, webhooks, devices or notifications. On a new ring, set up \
         each computer and phone again under Backups on the web page",
    );
}
