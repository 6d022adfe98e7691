//! The line `Replicated` of `roundel status`.

use crate::client::roster::is_diskless;
use crate::file::state::{has_accepted_two, lacks_replicas};
use crate::output::out::{Paint, escaped};
use roundel_base::text::counted;
use roundel_service::file::bucket::FileSpace;
use roundel_service::method::state::Cluster;
use roundel_service::method::stats::NodeStats;

/// Describes the replicas for a board that has no storage itself.
fn replicated_elsewhere(storage_members: usize, copies: usize, stats: &NodeStats) -> String {
    match (storage_members, stats.replicated.as_str()) {
        (0, _) => "no: nothing can be stored, because no board in the ring has storage".to_owned(),
        (_, "no") => "no: this board has no storage, and another board is offline".to_owned(),
        _ => format!(
            "not here: this board has no storage; each key is on {}",
            counted(copies, "other board")
        ),
    }
}

pub(super) fn replicated(
    cluster: &Cluster,
    stats: &NodeStats,
    files: &FileSpace,
    paint: Paint,
) -> String {
    let storage_members = cluster.nodes.iter().filter(|it| !is_diskless(it));
    let storage_members = storage_members.count();
    let copies = usize::from(cluster.copies.unwrap_or(1));
    let copies = copies.min(storage_members).max(1);
    if stats.store == "diskless" {
        return paint.warn(&replicated_elsewhere(storage_members, copies, stats));
    }
    let pending = match stats.handover_pending {
        0 => String::new(),
        n => format!("; {} waiting to move to other boards", counted(n, "key")),
    };
    let keys = counted(stats.items, "key");
    if stats.under_replicated > 0 {
        let text = format!(
            "no: replicas are missing for {} of {keys} on this board{pending}",
            stats.under_replicated
        );
        return paint.warn(&text);
    }
    if !stats.filling.is_empty() {
        let names: Vec<String> = stats.filling.iter().map(|name| escaped(name)).collect();
        let text = format!(
            "not yet: replicas are being copied to {}{pending}",
            names.join(", ")
        );
        return paint.warn(&text);
    }
    if lacks_replicas(files) && copies > 1 {
        return paint.warn(&format!("no: replicas are missing for some files{pending}"));
    }
    let word = stats.replicated.as_str();
    if !matches!(word, "" | "yes") && storage_members != 1 {
        let reason = Some(stats.unplug_reason.as_str()).filter(|it| !it.is_empty());
        let reason = reason.unwrap_or(match word {
            "no" => "a board has no working disk",
            _ => "a disk has no room for files",
        });
        return paint.warn(&escaped(&format!("{word}: {reason}")));
    }
    let files = match has_accepted_two(files) {
        true => "; files on at least 2",
        false => "",
    };
    match copies {
        1 => paint.warn(&format!(
            "no: {keys}, stored on this board only; add a second board"
        )),
        _ => paint.good(&format!(
            "yes: {keys} here, each on {copies} boards{files}{pending}"
        )),
    }
}
