//! The JSON form of results: boards, fingers, items and coverage.
//!
//! Field names are part of the protocol, and must not change.

use std::collections::BTreeMap;

use base64::Engine;
use serde::Serialize;
use serde_json::value::{RawValue, to_raw_value};

use crate::update::Image;
use crate::{Environment, Failure, health};
use roundel_base::access::Access;
use roundel_base::call::{Coverage, Finger, MemberView, NodeRef, Overview};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;
use roundel_base::item::{Item, Key, Value};
use roundel_base::keys::Fingerprint;
use roundel_base::member::Standing;
use roundel_base::merge::{Kind, kind_of};
use roundel_base::mount::Mount;
use roundel_base::problem::StartupProblem;
use roundel_base::strong::request::LeaseInfo;
use roundel_base::version::Version;
use roundel_telemetry::operation::{self, Operation, Operations};
use roundel_wire::jsonrpc::Code;

use super::Outcome;

/// Serialises a result.
pub(crate) fn json(result: &impl Serialize) -> Outcome {
    to_raw_value(result).map_err(|error| {
        Failure::new(
            Code::InternalError,
            format!("the result cannot be serialised ({error}); please report this"),
        )
    })
}

/// Returns the internal error for a reply that does not match its call.
pub fn unexpected_reply() -> Failure {
    Failure::new(
        Code::InternalError,
        "the board returned the wrong type of result; please report this with its log",
    )
}

/// A board, as it appears in lookups and fingers.
#[derive(Serialize)]
pub(super) struct Node<'a> {
    id: Id,
    name: Option<&'a str>,
    address: Option<SocketAddr>,
    alive: bool,
}

impl<'a> From<&'a NodeRef> for Node<'a> {
    fn from(node: &'a NodeRef) -> Self {
        Node {
            id: node.id,
            name: node.name.as_ref().map(Name::as_str),
            address: node.endpoint,
            alive: node.alive,
        }
    }
}

/// Converts a list of boards.
pub(super) fn nodes(nodes: &[NodeRef]) -> Vec<Node<'_>> {
    nodes.iter().map(Node::from).collect()
}

/// One row of the finger table.
#[derive(Serialize)]
pub(super) struct FingerRow {
    index: u32,
    start: Id,
    id: Id,
    address: Option<SocketAddr>,
}

impl From<&Finger> for FingerRow {
    fn from(finger: &Finger) -> Self {
        FingerRow {
            index: finger.index,
            start: finger.start,
            id: finger.node.id,
            address: finger.node.endpoint,
        }
    }
}

/// The members with which every result of put, get and remove ends.
#[derive(Serialize)]
pub(super) struct CoverageRow {
    acks: usize,
    hinted: usize,
    degraded: bool,
}

impl From<Coverage> for CoverageRow {
    fn from(coverage: Coverage) -> Self {
        CoverageRow {
            acks: coverage.acks,
            hinted: coverage.hinted,
            degraded: coverage.degraded,
        }
    }
}

/// `value` as it was stored, or `value_base64`.
#[derive(Serialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Content<'a> {
    /// JSON, verbatim.
    Value(&'a RawValue),
    /// Bytes, in base64.
    ValueBase64(String),
}

impl<'a> Content<'a> {
    /// Returns the JSON form of a stored value.
    ///
    /// # Errors
    /// -32603 if a value that another board stored as JSON is not valid JSON.
    pub(super) fn of(value: &'a Value) -> Result<Self, Failure> {
        match value {
            Value::Binary(bytes) => {
                let text = base64::engine::general_purpose::STANDARD.encode(bytes);
                Ok(Content::ValueBase64(text))
            }
            Value::Json(bytes) => serde_json::from_slice(bytes)
                .map(Content::Value)
                .map_err(|_| {
                    Failure::new(
                        Code::InternalError,
                        "a stored value is marked as JSON but is not valid JSON; put it again",
                    )
                }),
        }
    }
}

/// Returns the `type` of the value with this version, or `None` for a plain value.
pub(crate) fn type_name(version: &Version) -> Option<&'static str> {
    kind_of(version).map(Kind::as_str)
}

/// One item of a page.
#[derive(Serialize)]
pub(super) struct ItemRow<'a> {
    key: &'a Key,
    #[serde(flatten)]
    content: Content<'a>,
    #[serde(rename = "type", skip_serializing_if = "Option::is_none")]
    kind: Option<&'static str>,
    version: Version,
    #[serde(skip_serializing_if = "Option::is_none")]
    ttl_s: Option<u32>,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    locked: bool,
}

/// Converts the items of a page, omitting tombstones.
pub(super) fn items<'a>(
    items: &'a [Item],
    leased: &BTreeMap<Key, LeaseInfo>,
) -> Result<Vec<ItemRow<'a>>, Failure> {
    items
        .iter()
        .filter_map(|item| Some((item, item.record.value.as_ref()?)))
        .map(|(item, value)| {
            let lease = leased.get(&item.key);
            Ok(ItemRow {
                key: &item.key,
                content: Content::of(value)?,
                kind: type_name(&item.record.version),
                version: item.record.version,
                ttl_s: lease.map(|it| it.ttl_s),
                locked: lease.is_some_and(|it| it.is_locked),
            })
        })
        .collect()
}

/// Round's node state.
#[derive(Serialize)]
pub(super) struct NodeStateRow<'a> {
    pub(super) name: Option<&'a str>,
    pub(super) version: Option<&'a str>,
    pub(super) cluster: &'a str,
    pub(super) hash: Id,
    pub(super) addr: Option<String>,
    pub(super) port: Option<u16>,
    pub(super) state: &'static str,
    /// Present only for the board that handles the request.
    #[serde(flatten)]
    pub(super) own: Option<OwnRow<'a>>,
}

/// The part of the node state that a board reports only about itself.
#[derive(Serialize)]
pub(super) struct OwnRow<'a> {
    /// The ring's access level.
    pub(super) access: &'static str,
    /// The number of members, including this board.
    pub(super) members: usize,
    #[serde(flatten)]
    pub(super) fingerprint: FingerprintRow,
    /// The mount that holds the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) medium: Option<&'a Mount>,
    /// Whether the wall clock is set.
    pub(super) clock_set: bool,
    pub(super) activity: &'static str,
    /// The board is alone, and waits until a ring on the LAN accepts it.
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    pub(super) waiting_to_join: bool,
    /// Problems found at startup.
    pub(super) problems: &'a [StartupProblem],
    /// The image, if the board was booted from one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) image: Option<Image>,
}

/// The fingerprint that all boards of a paired ring display.
#[derive(Serialize)]
pub(super) struct FingerprintRow {
    /// Six digits like `123 456`, or null if there is no fingerprint.
    fingerprint: Option<String>,
    /// The reason why there is no fingerprint although one is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    fingerprint_note: Option<String>,
}

impl FingerprintRow {
    pub(super) fn new(fingerprint: &Fingerprint) -> Self {
        FingerprintRow {
            fingerprint: fingerprint.digits().map(|digits| digits.to_string()),
            fingerprint_note: fingerprint.note(),
        }
    }
}

impl<'a> NodeStateRow<'a> {
    pub(super) fn of_member(overview: &'a Overview, member: &'a MemberView) -> Self {
        NodeStateRow {
            name: member.name.as_ref().map(Name::as_str),
            version: member.version.as_deref(),
            cluster: overview.cluster_name.as_str(),
            hash: member.id,
            addr: member.endpoint.map(|endpoint| endpoint.ip().to_string()),
            port: member.endpoint.map(|endpoint| endpoint.port()),
            state: member.state().as_str(),
            own: None,
        }
    }
}

/// A board in the cluster state: Round's members and roundel's additions.
#[derive(Serialize)]
struct MemberRow<'a> {
    #[serde(flatten)]
    node: NodeStateRow<'a>,
    standing: &'static str,
    alive: bool,
    suspect: bool,
    for_ms: u64,
    boot: u64,
    location: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    giving_up: Option<RemovalRow>,
    /// The address at which another board ran with a clone of this member's SD card.
    #[serde(skip_serializing_if = "Option::is_none")]
    clone: Option<String>,
}

/// The progress of the vote to remove an offline board.
#[derive(Serialize)]
struct RemovalRow {
    after_ms: u64,
    votes: usize,
    present: usize,
    needed: usize,
}

/// Returns the JSON name of a roster state.
pub(crate) fn standing(standing: Standing) -> &'static str {
    match standing {
        Standing::Joining => "joining",
        Standing::Member => "member",
        Standing::Leaving => "leaving",
        Standing::Left => "left",
        Standing::Forgotten => "forgotten",
        Standing::Diskless => "diskless",
    }
}

/// The cluster's state.
#[derive(Serialize)]
pub(super) struct ClusterRow<'a> {
    name: &'a str,
    id: Option<String>,
    settled: bool,
    copies: Option<u8>,
    points: Option<u32>,
    mode: Option<&'static str>,
    access: &'static str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    private: bool,
    /// The voters of the strong keys, once a strong key has been used.
    #[serde(skip_serializing_if = "Option::is_none")]
    strong: Option<VotersRow<'a>>,
    nodes: Vec<MemberRow<'a>>,
    /// The labels of boards, by id.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    labels: BTreeMap<Id, String>,
}

/// The voters of the strong keys.
#[derive(Serialize)]
struct VotersRow<'a> {
    deciding: bool,
    leader: Option<Id>,
    voters: &'a [Id],
    absent: &'a [Id],
}

impl<'a> ClusterRow<'a> {
    /// Builds the cluster state from a board's overview and access level.
    pub(super) fn new(
        overview: &'a Overview,
        access: Access,
        labels: BTreeMap<Id, String>,
    ) -> Self {
        let cluster = overview.cluster.as_ref();
        ClusterRow {
            labels,
            name: overview.cluster_name.as_str(),
            id: cluster.map(|cluster| cluster.id.to_string()),
            settled: overview.settled,
            copies: cluster.map(|cluster| cluster.copies),
            points: cluster.map(|cluster| cluster.points),
            mode: cluster.map(|cluster| cluster.mode.as_str()),
            access: access.as_str(),
            private: overview.is_private,
            strong: (!overview.strong.voters.is_empty()).then(|| VotersRow {
                deciding: overview.strong.can_decide,
                leader: overview.strong.leader,
                voters: &overview.strong.voters,
                absent: &overview.strong.absent,
            }),
            nodes: overview
                .members
                .iter()
                .map(|member| MemberRow {
                    node: NodeStateRow::of_member(overview, member),
                    standing: standing(member.standing),
                    alive: member.alive,
                    suspect: member.suspect,
                    for_ms: u64::try_from(member.for_time.as_millis()).unwrap_or(u64::MAX),
                    boot: member.boot,
                    clone: member.clone.map(|endpoint| endpoint.to_string()),
                    location: member
                        .endpoint
                        .map(|endpoint| format!("http://{endpoint}/description.xml")),
                    giving_up: member.giving_up.map(|it| RemovalRow {
                        after_ms: u64::try_from(it.after.as_millis()).unwrap_or(u64::MAX),
                        votes: it.votes,
                        present: it.present,
                        needed: it.needed,
                    }),
                })
                .collect(),
        }
    }
}

/// A board's statistics.
#[derive(Serialize)]
pub(super) struct StatsRow<'a> {
    hash: Id,
    name: &'a str,
    uptime_ms: u64,
    state: &'static str,
    items: u64,
    tombstones: u64,
    tree_digest: String,
    handover_pending: u64,
    under_replicated: u64,
    /// Boards that are currently receiving their share of the data.
    #[serde(skip_serializing_if = "<[String]>::is_empty")]
    filling: &'a [String],
    replicated: &'static str,
    safe_to_unplug: bool,
    unplug_reason: String,
    #[serde(skip_serializing_if = "Option::is_none")]
    unplug_caveat: Option<String>,
    problems: Vec<String>,
    store: &'a str,
    counters: BTreeMap<&'static str, u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    memory_bytes: Option<u64>,
    /// Bytes written to storage since the process started.
    #[serde(skip_serializing_if = "Option::is_none")]
    written_bytes: Option<u64>,
    operations: OperationsRow,
}

/// The client operations that this board has handled since it started, and their latencies.
#[derive(Serialize)]
struct OperationsRow {
    put: u64,
    get: u64,
    remove: u64,
    failed: u64,
    /// Non-empty histogram buckets: the upper bound in microseconds (null: unbounded), and the
    /// count.
    latency_us: Vec<(Option<u64>, u64)>,
}

impl From<Operations> for OperationsRow {
    fn from(operations: Operations) -> Self {
        OperationsRow {
            put: operations.done(Operation::Put),
            get: operations.done(Operation::Get),
            remove: operations.done(Operation::Remove),
            failed: operations.failed(),
            latency_us: operations.latencies().collect(),
        }
    }
}

impl<'a> StatsRow<'a> {
    pub(super) fn new(overview: &'a Overview, env: &Environment) -> Self {
        let health = &overview.health;
        StatsRow {
            hash: overview.id,
            name: overview.name.as_str(),
            uptime_ms: u64::try_from(overview.uptime.as_millis()).unwrap_or(u64::MAX),
            state: overview.state.as_str(),
            items: health.items,
            tombstones: health.tombstones,
            tree_digest: format!("{:032x}", health.tree_digest),
            handover_pending: health.handover_pending,
            under_replicated: health.under_replicated,
            filling: &health.filling,
            replicated: health::replicated(health, &overview.members),
            safe_to_unplug: health.risk.is_none(),
            unplug_reason: health::unplug_reason(health.risk.as_ref()),
            unplug_caveat: health::unplug_caveat(overview),
            problems: health::problems(overview),
            store: &health.store,
            counters: (overview.counters.iter().copied())
                .chain([
                    ("store_disk_bytes", health.disk_bytes),
                    ("store_free_bytes", health.free_bytes),
                ])
                .collect(),
            memory_bytes: (env.memory_bytes)(),
            written_bytes: (env.written_bytes)(),
            operations: operation::read().into(),
        }
    }
}
