//! The method `get_node_stats`.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use roundel_base::call::Overview;
use roundel_telemetry::operation::{self, Operation};

use super::result::millis;
use super::{Calls, Outcome};
use crate::context::CallContext;
use crate::{Environment, health, methods};

methods! {
    /// Shows this board's statistics and problems.
    get_node_stats: Read, Board, Reads, Plain;
}

/// A board's statistics and problems.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeStats {
    pub hash: String,
    pub name: String,
    pub uptime_ms: u64,
    pub state: String,
    pub items: u64,
    pub tombstones: u64,
    pub tree_digest: String,
    /// The items that await handoff to their replicas.
    pub handover_pending: u64,
    /// The items in the board's store that lack a replica.
    pub under_replicated: u64,
    /// The boards that are currently receiving their share of the data.
    #[serde(skip_serializing_if = "Vec::is_empty")]
    pub filling: Vec<String>,
    pub replicated: String,
    /// Whether every acknowledged write stays readable without this board.
    pub safe_to_unplug: bool,
    pub unplug_reason: String,
    /// The service that would stop without this board, even though the data is safe.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub unplug_caveat: Option<String>,
    pub problems: Vec<String>,
    pub store: String,
    pub counters: BTreeMap<String, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub memory_bytes: Option<u64>,
    /// Bytes written to storage since the process started.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub written_bytes: Option<u64>,
    pub operations: Operations,
}

/// The client operations that a board has handled since it started.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Operations {
    pub put: u64,
    pub get: u64,
    pub remove: u64,
    pub failed: u64,
    /// Non-empty histogram buckets: the upper bound (null: unbounded), and the count.
    pub latency_us: Vec<(Option<u64>, u64)>,
}

impl NodeStats {
    pub(crate) fn new(env: &Environment, overview: &Overview) -> Self {
        let (health, operations) = (&overview.health, operation::read());
        let counters = overview.counters.iter().copied().chain([
            ("store_disk_bytes", health.disk_bytes),
            ("store_free_bytes", health.free_bytes),
        ]);
        NodeStats {
            hash: overview.id.to_string(),
            name: overview.name.to_string(),
            uptime_ms: millis(overview.uptime),
            state: overview.state.as_str().into(),
            items: health.items,
            tombstones: health.tombstones,
            tree_digest: format!("{:032x}", health.tree_digest),
            handover_pending: health.handover_pending,
            under_replicated: health.under_replicated,
            filling: health.filling.clone(),
            replicated: health::replicated(health, &overview.members).into(),
            safe_to_unplug: health.risk.is_none(),
            unplug_reason: health::unplug_reason(health.risk.as_ref()),
            unplug_caveat: health::unplug_caveat(overview),
            problems: health::problems(overview),
            store: health.store.to_string(),
            counters: counters.map(|(name, count)| (name.into(), count)).collect(),
            memory_bytes: (env.memory_bytes)(),
            written_bytes: (env.written_bytes)(),
            operations: Operations {
                put: operations.done(Operation::Put),
                get: operations.done(Operation::Get),
                remove: operations.done(Operation::Remove),
                failed: operations.failed(),
                latency_us: operations.latencies().collect(),
            },
        }
    }
}

async fn get_node_stats(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<NodeStats> {
    let overview = calls.overview(context).await?;
    Ok(NodeStats::new(calls.env(), &overview))
}
