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
            tracing::info!(mode, "the ring's mode holds, not this board's ring_mode");
        }
        Event::Merged { survivor, ended } => {
            tracing::info!(%survivor, %ended, "two rings became one");
        }
        Event::NodeAdded(id) => tracing::info!(node = %id.short(), "board added"),
        Event::NodeRemoved(id, _) => tracing::info!(node = %id.short(), "board removed"),
        Event::NodeSuspected(id) => tracing::info!(node = %id.short(), "board suspected"),
        Event::NodeDown(id) => tracing::warn!(node = %id.short(), "board absent"),
        Event::NodeUp(id) => tracing::info!(node = %id.short(), "board present"),
        Event::ClonedCard { endpoint, yields } => {
            tracing::warn!(%endpoint, yields, "another board runs with this board's card");
        }
        Event::Conflict { key, kept, lost } if is_strong(key) => {
            tracing::warn!(%key, %kept, %lost, "a strong key was written apart; one value stands");
        }
        Event::Conflict { key, kept, lost } => {
            tracing::warn!(%key, %kept, %lost, "written on both sides; the later write stands");
        }
        Event::Recovered { from, keys } => {
            tracing::warn!(log = ?from, keys, "too many voters are lost; strong keys go on here");
        }
        Event::OwnerChanged(_) => tracing::info!("the owner's password is that of the ring"),
        Event::Fingerprint { digits, members } => tracing::info!(
            "fingerprint {digits} over {members} boards: compare it on each of them, then: roundel \
             key confirm"
        ),
        Event::Departed => tracing::info!("left the ring"),
    }
}
