//! The notes that follow the sharing and the restore of a whole ring.

use super::sites;
use super::state::{CopyState, Site};
use crate::client::rpc::Client;
use crate::output::out::{escaped, note};

/// Returns a site's state. A note is left out if that fails.
pub(super) async fn find(board: &mut Client, name: &str) -> Option<Site> {
    let all = sites(board).await.ok()?.sites;
    all.into_iter().find(|site| site.name == name)
}

/// Says whether the copy is encrypted, and where its key is.
pub(super) fn note_encryption(site: &Site) {
    let name = &site.name;
    let text = match &site.encryption {
        _ if site.lacks_encryption() => format!(
            "this board's release does not encrypt the copy, so {name} can read it until both \
             rings are updated"
        ),
        Some(state) if state.has_sheet || state.is_locked => state.describe(name),
        Some(state) => format!(
            "{}. Print its key with `roundel site sheet {name}`",
            state.describe(name)
        ),
        None => return,
    };
    note(&escaped(&text));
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
    if let Some(folder) = &restore.report {
        note(&escaped(&format!(
            "the report is in ring:{folder}; list it with `roundel ls -r ring:{folder}`"
        )));
    }
    if restore.only_keys {
        return;
    }
    if find(board, name).await.is_some_and(|site| site.shares_ring) {
        note("the off-site copy goes on by itself");
    }
    note(
        "a copy has no S3 keys, tokens, webhooks, devices or notifications. On a new ring, set up \
         each computer and phone again under Backups on the web page",
    );
}
