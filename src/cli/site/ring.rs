//! The notes that follow the sharing and the restore of a whole ring.

use super::sites;
use super::state::{describe_encryption, details, lacks_encryption};
use crate::client::rpc::Client;
use crate::output::out::{escaped, note};
use roundel_site::result::{Restored, SiteRow};

/// Returns a site's state. It is empty if that fails, so that a note is left out.
pub(super) async fn find(board: &mut Client, name: &str) -> SiteRow {
    let mut all = sites(board).await.unwrap_or_default().sites.into_iter();
    all.find(|site| site.name == name).unwrap_or_default()
}

/// Says whether the copy is encrypted, and where its key is.
pub(super) fn note_encryption(site: &SiteRow) {
    let name = &site.name;
    let text = match &details(site).ring.encryption {
        _ if lacks_encryption(site) => format!(
            "this board's release does not encrypt the copy, so {name} can read it until both \
             rings are updated"
        ),
        Some(state) if state.has_sheet || state.is_locked => describe_encryption(state, name),
        Some(state) => format!(
            "{}. Print its key with `roundel site sheet {name}`",
            describe_encryption(state, name)
        ),
        None => return,
    };
    note(&escaped(&text));
}

/// Says where the files are, and what is left to do.
pub(super) async fn note_restored(board: &mut Client, name: &str, restore: &Restored) {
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
    if details(&find(board, name).await).ring.shares_ring {
        note("the off-site copy goes on by itself");
    }
    note(
        "a copy has no S3 keys, tokens, webhooks, devices or notifications. On a new ring, set up \
         each computer and phone again under Backups on the web page",
    );
}
