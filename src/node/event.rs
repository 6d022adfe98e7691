//! Log lines for the board's events.

use roundel_base::call::Event;
use roundel_base::strong::is_strong;

/// Writes an event to the log.
pub fn log(event: &Event) {
    match event {
        Event::Founded(cluster) => tracing::info!(%cluster, "founded a ring"),
        Event::Joined(cluster) => tracing::info!(%cluster, "joined a ring"),
        Event::ModeAdopted(mode) => {
            let mode = mode.as_str();
            tracing::info!(
                mode,
                "using the ring's mode instead of this board's ring_mode"
            );
        }
        Event::Merged { survivor, ended } => {
            tracing::info!(%survivor, %ended, "two rings merged");
        }
        Event::NodeAdded(id) => tracing::info!(node = %id.short(), "board added"),
        Event::NodeRemoved(id, _) => tracing::info!(node = %id.short(), "board removed"),
        Event::NodeSuspected(id) => tracing::info!(node = %id.short(), "board suspected"),
        Event::NodeDown(id) => tracing::warn!(node = %id.short(), "board offline"),
        Event::NodeUp(id) => tracing::info!(node = %id.short(), "board online"),
        Event::ClonedCard { endpoint, yields } => {
            let board = if *yields { "this" } else { "the other" };
            tracing::info!(%endpoint, "after a clone or reset, {board} board takes a new identity");
        }
        Event::Conflict { key, kept, lost } if is_strong(key) => {
            tracing::warn!(
                %key,
                %kept,
                %lost,
                "conflicting writes to a strong key; one value was kept"
            );
        }
        Event::Conflict { key, kept, lost } => {
            tracing::warn!(
                %key,
                %kept,
                %lost,
                "conflicting writes to a key; the later one was kept"
            );
        }
        Event::Recovered { from, keys } => {
            tracing::warn!(
                log = ?from,
                keys,
                "too many voters were lost; strong keys were recovered on this board"
            );
        }
        Event::OwnerChanged(_) => tracing::info!("the owner's password was updated from the ring"),
        Event::Fingerprint { digits, members } => tracing::info!(
            "fingerprint {digits} (boards: {members}): every board should show the same"
        ),
        Event::Departed => tracing::info!("left the ring"),
    }
}
