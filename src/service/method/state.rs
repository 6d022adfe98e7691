//! The status methods: echo, node, cluster and network state, configuration and statistics.
//!
//! Names and results follow Round, with additional members.

use serde::Serialize;
use serde_json::value::RawValue;

use crate::Environment;
use crate::journal::Entry;
use roundel_base::access::Access;
use roundel_base::call::{Call, Overview, Reply};
use roundel_base::endpoint::{Name, SocketAddr};
use roundel_base::id::Id;

use super::ServiceMethod;
use super::argument::Args;
use super::label::labels;
use super::shape::{
    ClusterRow, FingerprintRow, NodeStateRow, OwnRow, StatsRow, json, unexpected_reply,
};
use super::{Method, Outcome, Param, Run, Scope, Takes};

/// Defines a method without parameters that renders the overview.
const fn view(
    name: &'static str,
    aliases: &'static [&'static str],
    result: &'static str,
    doc: &'static str,
    show: fn(&Environment, &Args<'_>, Reply) -> Outcome,
) -> Method {
    Method {
        name,
        aliases,
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result,
        doc,
        run: Run::Board {
            call: |_| Ok(Call::Overview),
            result: show,
        },
    }
}

/// The status methods.
pub(super) const METHODS: &[Method] = &[
    Method {
        name: "echo",
        aliases: &[],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Anything,
        result: "the parameters",
        doc: "Returns its parameters unchanged.",
        run: Run::Here(|_, args| {
            Ok(args
                .text()
                .map_or_else(|| RawValue::NULL.to_owned(), |params| params.to_raw()))
        }),
    },
    view(
        "get_node_state",
        &["get-node-state"],
        "{name, version, cluster, hash, addr, port, state, access, members, fingerprint, \
         medium?, clock_set, activity, waiting_to_join?, problems, image?}",
        "Shows this board's identity and state.",
        |env, _, reply| with_overview(reply, |overview| render_view(View::Node, env, overview)),
    ),
    view(
        "get_cluster_state",
        &["get-cluster-state"],
        "{cluster: {name, id, settled, copies, points, mode, access, private?, nodes: […], \
         labels?}}",
        "Shows the boards of this board's cluster.",
        |env, _, reply| with_overview(reply, |overview| render_view(View::Cluster, env, overview)),
    ),
    view(
        "get_network_state",
        &["get-network-state"],
        "{clusters: [{name, nodes: […]}]}",
        "Shows every cluster that this board has discovered on the LAN.",
        |env, _, reply| with_overview(reply, |overview| network(overview, &(env.discovered)())),
    ),
    view(
        "get_node_stats",
        &["get-node-stats"],
        "{hash, name, uptime_ms, state, items, …, safe_to_unplug, problems, store, counters}",
        "Shows this board's statistics and problems.",
        |env, _, reply| with_overview(reply, |overview| render_view(View::Stats, env, overview)),
    ),
    Method {
        name: "get_node_events",
        aliases: &["get-node-events"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[Param::optional("after", "an event's sequence number")]),
        result: "{events: [{number, uptime_ms, time_ms, event, node, text, name?}]}",
        doc: "Shows recent events in the ring, as observed by this board since it started.",
        run: Run::Service(ServiceMethod::GetNodeEvents),
    },
    Method {
        name: "get_node_config",
        aliases: &["get-node-config"],
        reads: true,
        scope: Scope::Read,
        takes: Takes::Params(&[]),
        result: "the configuration",
        doc: "Shows the configuration this board runs with.",
        run: Run::Here(|env, _| Ok(env.config.clone())),
    },
];

/// A view of the board's state that both a method and the page's feed return.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum View {
    /// The result of `get_node_state`.
    Node,
    /// The result of `get_cluster_state`.
    Cluster,
    /// The result of `get_node_stats`.
    Stats,
}

impl View {
    /// Returns the name of its event in the feed.
    pub(crate) fn as_str(self) -> &'static str {
        match self {
            View::Node => "node",
            View::Cluster => "cluster",
            View::Stats => "stats",
        }
    }
}

/// Writes a view as JSON.
pub(crate) fn render_view(view: View, env: &Environment, overview: &Overview) -> Outcome {
    #[derive(Serialize)]
    struct State<'a> {
        cluster: ClusterRow<'a>,
    }
    let access = env.entrance.keys.borrow().access;
    match view {
        View::Node => json(&NodeStateRow {
            own: Some(OwnRow {
                access: access.as_str(),
                members: overview.members.len().max(1),
                fingerprint: FingerprintRow::new(&overview.fingerprint),
                medium: env.medium.as_ref(),
                problems: &env.system_problems(),
                clock_set: (env.entrance.is_clock_set)(),
                activity: overview.activity.as_str(),
                waiting_to_join: is_waiting_to_join(env, overview),
                image: env.installer.image(),
            }),
            ..node_state(overview)
        }),
        View::Cluster => json(&State {
            cluster: ClusterRow::new(overview, access, labels(&env.program.borrow())),
        }),
        View::Stats => json(&StatsRow::new(overview, env)),
    }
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

/// Implements `get_node_events`. With `hides_names`, no event names a key or a bucket.
pub(crate) fn node_events(env: &Environment, args: &super::Args<'_>, hides_names: bool) -> Outcome {
    let after = args.number("after", 0, u64::MAX)?.unwrap_or_default();
    events(&env.journal, &env.journal.read(after, hides_names))
}

/// Renders the result of `get_node_events`.
pub(crate) fn events(journal: &crate::journal::Journal, entries: &[Entry]) -> Outcome {
    #[derive(Serialize)]
    struct Row<'a> {
        #[serde(flatten)]
        entry: &'a Entry,
        #[serde(skip_serializing_if = "Option::is_none")]
        name: Option<String>,
    }
    #[derive(Serialize)]
    struct Events<'a> {
        events: Vec<Row<'a>>,
    }
    let name_of = |entry: &Entry| Some(journal.name_of(&entry.node?)?.to_string());
    let events = entries
        .iter()
        .map(|entry| Row {
            entry,
            name: name_of(entry),
        })
        .collect();
    json(&Events { events })
}

fn with_overview(reply: Reply, show: impl FnOnce(&Overview) -> Outcome) -> Outcome {
    match reply {
        Reply::Overview(overview) => show(&overview),
        _ => Err(unexpected_reply()),
    }
}

fn node_state(overview: &Overview) -> NodeStateRow<'_> {
    let this = overview.members.iter().find(|m| m.id == overview.id);
    NodeStateRow {
        name: Some(overview.name.as_str()),
        version: Some(
            this.and_then(|member| member.version.as_deref())
                .unwrap_or(env!("CARGO_PKG_VERSION")),
        ),
        cluster: overview.cluster_name.as_str(),
        hash: overview.id,
        addr: Some(overview.endpoint.ip().to_string()),
        port: Some(overview.endpoint.port()),
        state: overview.state.as_str(),
        own: None,
    }
}

/// Renders the result of `get_network_state`: this board's cluster first, then the others by name.
fn network(overview: &Overview, discovered: &[(Name, Id, SocketAddr)]) -> Outcome {
    #[derive(Serialize)]
    struct Network<'a> {
        clusters: Vec<Cluster<'a>>,
    }
    #[derive(Serialize)]
    struct Cluster<'a> {
        name: &'a str,
        nodes: Vec<NodeStateRow<'a>>,
    }
    let mut nodes: Vec<_> = overview
        .members
        .iter()
        .map(|member| NodeStateRow::of_member(overview, member))
        .collect();
    if nodes.is_empty() {
        nodes.push(node_state(overview));
    }
    let mut clusters = vec![Cluster {
        name: overview.cluster_name.as_str(),
        nodes,
    }];
    let mut boards: Vec<_> = discovered.iter().collect();
    boards.sort();
    for (cluster, id, endpoint) in boards {
        let at = clusters
            .iter()
            .position(|known| known.name == cluster.as_str())
            .unwrap_or_else(|| {
                clusters.push(Cluster {
                    name: cluster.as_str(),
                    nodes: Vec::new(),
                });
                clusters.len() - 1
            });
        if clusters[at].nodes.iter().any(|node| node.hash == *id) {
            continue;
        }
        clusters[at].nodes.push(NodeStateRow {
            name: None,
            version: None,
            cluster: cluster.as_str(),
            hash: *id,
            addr: Some(endpoint.ip().to_string()),
            port: Some(endpoint.port()),
            state: "unknown",
            own: None,
        });
    }
    json(&Network { clusters })
}
