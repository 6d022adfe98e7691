//! The short answer to "is the ring well?", for `get_health` and UPnP's events.

use serde_json::Value;

use roundel_base::call::{HealthProblem, Overview};

/// The counter with the room for files, which `notify::health` adds to an overview.
pub(crate) const ROOM_COUNTER: &str = "file_room_bytes";
pub(crate) const VERDICTS: [&str; 3] = ["healthy", "degraded", "needs_you"];

/// A ring is degraded if it works, but is not known to have all its replicas.
pub(crate) fn verdict(overview: &Overview) -> &'static str {
    let health = &overview.health;
    let can_wait = |problem: &HealthProblem| match problem {
        HealthProblem::Absent { names, holders, .. } => names.len() * 2 <= *holders,
        other => matches!(other, HealthProblem::Lacking(_)),
    };
    let [healthy, degraded, needs_you] = VERDICTS;
    match health.troubles.iter().all(can_wait) {
        true if health.troubles.is_empty() && health.risk.is_none() => healthy,
        true => degraded,
        false => needs_you,
    }
}

pub(crate) fn problems(overview: &Overview) -> Value {
    overview
        .health
        .troubles
        .iter()
        .map(super::describe_problem)
        .collect()
}

/// Before a ring stores files, the room is the free space of this board.
pub(crate) fn room_mib(overview: &Overview) -> u32 {
    let counter = |name| {
        overview
            .counters
            .iter()
            .find(|it| it.0 == name)
            .map(|it| it.1)
    };
    let bytes = counter(ROOM_COUNTER).or(counter("store_free_bytes"));
    u32::try_from(bytes.unwrap_or(0) >> 20).unwrap_or(u32::MAX)
}
