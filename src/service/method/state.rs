//! The status methods: echo, node, cluster and network state, events and configuration.
//!
//! Names and results follow Round, with additional members.

use std::collections::BTreeMap;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::value::RawValue;
use serde_json::{Value, json};

use roundel_base::access::Access;
use roundel_base::call::{MemberView, Overview};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::mount::Mount;

use super::label::labels;
use super::result::{is_default, millis, texts};
use super::{Calls, Outcome};
use crate::context::CallContext;
use crate::journal::{Entry, Journal};
use crate::update::Image;
use crate::{Environment, Service, methods, params};

methods! {
    /// Returns its parameters unchanged.
    echo: Read, Ring, Reads, Plain;
    /// Shows this board's identity and state.
    get_node_state: Read, Board, Reads, Plain;
    /// Shows the boards of this board's cluster.
    get_cluster_state: Read, Board, Reads, Plain;
    /// Shows every cluster that this board has discovered on the LAN.
    get_network_state: Read, Board, Reads, Plain;
    /// Shows recent events in the ring, as observed by this board since it started.
    get_node_events: Read, Ring, Reads, Plain;
    /// Shows the configuration this board runs with.
    get_node_config: Read, Ring, Reads, Plain;
}

params! {
    struct After {
        /// an event's sequence number
        after: Option<u64>,
    }
}

/// A board, as Round's node state describes it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Node {
    pub name: Option<String>,
    pub version: Option<String>,
    pub cluster: String,
    /// The board's id.
    pub hash: String,
    pub addr: Option<String>,
    pub port: Option<u16>,
    pub state: String,
}

/// The result of `get_node_state`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct NodeState {
    #[serde(flatten)]
    pub node: Node,
    /// The ring's access level.
    pub access: String,
    /// The number of members, including this board.
    pub members: usize,
    /// Six digits like `123 456`, which all boards of a paired ring display.
    pub fingerprint: Option<String>,
    /// The reason why there is no fingerprint although one is needed.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub fingerprint_note: Option<String>,
    /// The mount that holds the store.
    #[serde(skip_serializing_if = "Option::is_none")]
    #[schemars(with = "Option<Value>")]
    pub medium: Option<Mount>,
    pub clock_set: bool,
    pub activity: String,
    /// The board is alone, and waits until a ring on the LAN accepts it.
    #[serde(skip_serializing_if = "is_default")]
    pub waiting_to_join: bool,
    /// Problems found at startup.
    pub problems: Vec<Value>,
    /// The image, if the board was booted from one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub image: Option<Image>,
}

/// The result of `get_cluster_state`.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct ClusterState {
    pub cluster: Cluster,
}

/// The ring as one of its boards sees it.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Cluster {
    pub name: String,
    pub id: Option<String>,
    /// Whether no board is joining or leaving.
    pub settled: bool,
    pub copies: Option<u8>,
    pub points: Option<u32>,
    /// "full": `nodes` lists all boards. "partial": only the neighbours of this one.
    pub mode: Option<String>,
    pub access: String,
    #[serde(skip_serializing_if = "is_default")]
    pub private: bool,
    /// The voters of the strong keys, once a strong key has been used.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub strong: Option<Voters>,
    pub nodes: Vec<Member>,
    /// The labels of boards, by id.
    #[serde(skip_serializing_if = "is_default")]
    pub labels: BTreeMap<String, String>,
}

/// The voters of the strong keys.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Voters {
    pub deciding: bool,
    pub leader: Option<String>,
    pub voters: Vec<String>,
    pub absent: Vec<String>,
}

/// A board of the roster.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Member {
    #[serde(flatten)]
    pub node: Node,
    pub standing: String,
    pub alive: bool,
    pub suspect: bool,
    /// The time since `alive` last changed.
    pub for_ms: u64,
    pub boot: u64,
    pub location: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub giving_up: Option<Removal>,
    /// The address at which another board ran with a clone of this member's SD card.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub clone: Option<String>,
}

/// The progress of the vote to remove an offline board.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct Removal {
    pub after_ms: u64,
    pub votes: usize,
    pub present: usize,
    pub needed: usize,
}

/// The result of `get_network_state`: this board's cluster first, then the others by name.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct NetworkState {
    pub clusters: Vec<DiscoveredCluster>,
}

/// The boards with one cluster name.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
#[serde(default)]
pub struct DiscoveredCluster {
    pub name: String,
    pub nodes: Vec<Node>,
}

/// The result of `get_node_events`.
#[derive(Serialize, JsonSchema)]
pub(crate) struct Events {
    events: Vec<Event>,
}

#[derive(Serialize, JsonSchema)]
struct Event {
    #[serde(flatten)]
    entry: Entry,
    #[serde(skip_serializing_if = "Option::is_none")]
    name: Option<String>,
}

impl Node {
    fn of_member(overview: &Overview, member: &MemberView) -> Self {
        Node {
            name: member.name.as_ref().map(ToString::to_string),
            version: member.version.as_deref().map(Into::into),
            cluster: overview.cluster_name.to_string(),
            hash: member.id.to_string(),
            addr: member.endpoint.map(|it| it.ip().to_string()),
            port: member.endpoint.map(|it| it.port()),
            state: member.state().as_str().into(),
        }
    }

    fn of_own(overview: &Overview) -> Self {
        let member = overview.members.iter().find(|it| it.id == overview.id);
        let version = member.and_then(|it| it.version.as_deref());
        Node {
            name: Some(overview.name.to_string()),
            version: Some(version.unwrap_or(env!("CARGO_PKG_VERSION")).into()),
            cluster: overview.cluster_name.to_string(),
            hash: overview.id.to_string(),
            addr: Some(overview.endpoint.ip().to_string()),
            port: Some(overview.endpoint.port()),
            state: overview.state.as_str().into(),
        }
    }
}

impl NodeState {
    pub(crate) fn new(env: &Environment, overview: &Overview) -> Self {
        let access = env.entrance.keys.borrow().access;
        NodeState {
            node: Node::of_own(overview),
            access: access.as_str().into(),
            members: overview.members.len().max(1),
            fingerprint: overview.fingerprint.digits().map(|it| it.to_string()),
            fingerprint_note: overview.fingerprint.note(),
            medium: env.medium.clone(),
            clock_set: (env.entrance.is_clock_set)(),
            activity: overview.activity.as_str().into(),
            waiting_to_join: is_waiting_to_join(env, overview),
            problems: env.system_problems().iter().map(|it| json!(it)).collect(),
            image: env.installer.image(),
        }
    }
}

impl ClusterState {
    pub(crate) fn new(env: &Environment, overview: &Overview) -> Self {
        let (ring, strong) = (overview.cluster.as_ref(), &overview.strong);
        let labels = labels(&env.program.borrow()).into_iter();
        let cluster = Cluster {
            name: overview.cluster_name.to_string(),
            id: ring.map(|it| it.id.to_string()),
            settled: overview.settled,
            copies: ring.map(|it| it.copies),
            points: ring.map(|it| it.points),
            mode: ring.map(|it| it.mode.as_str().into()),
            access: env.entrance.keys.borrow().access.as_str().into(),
            private: overview.is_private,
            strong: (!strong.voters.is_empty()).then(|| Voters {
                deciding: strong.can_decide,
                leader: strong.leader.map(|it| it.to_string()),
                voters: texts(&strong.voters),
                absent: texts(&strong.absent),
            }),
            nodes: Vec::from_iter(overview.members.iter().map(|it| Member::new(overview, it))),
            labels: labels.map(|(id, label)| (id.to_string(), label)).collect(),
        };
        ClusterState { cluster }
    }
}

impl Member {
    fn new(overview: &Overview, member: &MemberView) -> Self {
        Member {
            node: Node::of_member(overview, member),
            standing: standing(member.standing).into(),
            alive: member.alive,
            suspect: member.suspect,
            for_ms: millis(member.for_time),
            boot: member.boot,
            location: (member.endpoint).map(|it| format!("http://{it}/description.xml")),
            giving_up: member.giving_up.map(|it| Removal {
                after_ms: millis(it.after),
                votes: it.votes,
                present: it.present,
                needed: it.needed,
            }),
            clone: member.clone.map(|it| it.to_string()),
        }
    }
}

impl Events {
    pub(crate) fn new(journal: &Journal, entries: Vec<Entry>) -> Self {
        let name_of = |entry: &Entry| Some(journal.name_of(&entry.node?)?.to_string());
        let events = entries.into_iter().map(|entry| Event {
            name: name_of(&entry),
            entry,
        });
        Events {
            events: events.collect(),
        }
    }
}

async fn echo(_: &Environment, params: Box<RawValue>, _: &CallContext) -> Outcome {
    Ok(params)
}

async fn get_node_state(calls: Calls<'_>, (): (), context: &CallContext) -> Outcome<NodeState> {
    let overview = calls.overview(context).await?;
    Ok(NodeState::new(calls.env(), &overview))
}

async fn get_cluster_state(
    calls: Calls<'_>,
    (): (),
    context: &CallContext,
) -> Outcome<ClusterState> {
    let overview = calls.overview(context).await?;
    Ok(ClusterState::new(calls.env(), &overview))
}

async fn get_network_state(
    calls: Calls<'_>,
    (): (),
    context: &CallContext,
) -> Outcome<NetworkState> {
    let overview = calls.overview(context).await?;
    let mut nodes = Vec::from_iter(
        overview
            .members
            .iter()
            .map(|it| Node::of_member(&overview, it)),
    );
    if nodes.is_empty() {
        nodes.push(Node::of_own(&overview));
    }
    let name = overview.cluster_name.to_string();
    let mut clusters = vec![DiscoveredCluster { name, nodes }];
    let mut boards = (calls.env().discovered)();
    boards.sort();
    for (cluster, id, endpoint) in boards {
        let node = Node {
            cluster: cluster.to_string(),
            hash: id.to_string(),
            addr: Some(endpoint.ip().to_string()),
            port: Some(endpoint.port()),
            state: "unknown".into(),
            ..Node::default()
        };
        match clusters.iter_mut().find(|it| it.name == node.cluster) {
            Some(known) if known.nodes.iter().any(|it| it.hash == node.hash) => {}
            Some(known) => known.nodes.push(node),
            None => clusters.push(DiscoveredCluster {
                name: node.cluster.clone(),
                nodes: vec![node],
            }),
        }
    }
    Ok(NetworkState { clusters })
}

async fn get_node_events(
    service: &Service,
    params: After,
    context: &CallContext,
) -> Outcome<Events> {
    let hides_names = service.publication().restricts(context.caller);
    let journal = &service.env().journal;
    Ok(Events::new(
        journal,
        journal.read(params.after.unwrap_or(0), hides_names),
    ))
}

async fn get_node_config(env: &Environment, (): (), _: &CallContext) -> Outcome {
    Ok(env.config.clone())
}

/// Returns whether a board without a confirmed cluster key is alone, although it has discovered
/// others of its cluster. Their ring has not accepted it yet.
pub(crate) fn is_waiting_to_join(env: &Environment, overview: &Overview) -> bool {
    let is_other = |(cluster, id, _): &(Name, Id, _)| *cluster == env.cluster_name && *id != env.id;
    (overview.members.len() <= 1 || awaits_admission(env, overview))
        && asks(env, overview)
        && (env.discovered)().iter().any(is_other)
}

fn asks(env: &Environment, overview: &Overview) -> bool {
    match env.entrance.keys.borrow().access {
        Access::Provisional => true,
        Access::Closed => overview.admission.is_asking,
        Access::Keyed | Access::Open => false,
    }
}

/// Returns whether this board has asked to join a ring that is still on the LAN.
pub fn awaits_admission(env: &Environment, overview: &Overview) -> bool {
    let is_outside = |(cluster, id, _): &(Name, Id, _)| {
        *cluster == env.cluster_name && overview.members.iter().all(|it| it.id != *id)
    };
    overview.admission.is_asking && (env.discovered)().iter().any(is_outside)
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
