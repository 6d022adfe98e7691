//! `roundel doctor`: diagnoses why a board sees no neighbours.
//!
//! The verb checks whether a board runs on this machine and responds, which boards it knows and has
//! discovered, and whether multicast can reach it (interfaces, routes, port 1900, the firewall). It
//! changes nothing, joins nothing, and reports only what it could observe.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Serialize};
use serde_json::json;

use super::client::args::ClientArgs;
use super::client::rpc::{Client, RpcError};
use super::client::shape::{ClusterState, MediumState, NodeState, NodeStats};
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, Paint, escaped};
use super::output::progress::Progress;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::probe::probe;

mod network;

/// How long to listen for replies: MX 1, plus a margin for slow devices.
const LISTEN_TIME: Duration = Duration::from_secs(4);

/// Arguments of `roundel doctor`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it on the board that sees no neighbours. Ends with exit code 1 when something is wrong.")]
pub struct Args {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// The severity of a finding.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    /// No problem.
    Good,
    /// Unusual, but possibly intended.
    Odd,
    /// A cause of seeing no neighbours.
    Bad,
}

/// The result of one check.
#[derive(Clone, Debug, Serialize)]
pub(super) struct Finding {
    /// The severity.
    pub(super) level: Level,
    /// The observation, as a sentence.
    pub(super) found: String,
    /// The remedy, unless the level is `Good`.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(super) next: Option<String>,
}

impl Finding {
    pub(super) fn good(found: impl Into<String>) -> Self {
        Finding {
            level: Level::Good,
            found: found.into(),
            next: None,
        }
    }

    pub(super) fn odd(found: impl Into<String>, next: impl Into<String>) -> Self {
        Finding {
            level: Level::Odd,
            found: found.into(),
            next: Some(next.into()),
        }
    }

    pub(super) fn bad(found: impl Into<String>, next: impl Into<String>) -> Self {
        Finding {
            level: Level::Bad,
            found: found.into(),
            next: Some(next.into()),
        }
    }

    fn line(&self, paint: Paint) -> String {
        let sign = match self.level {
            Level::Good => paint.good("ok  "),
            Level::Odd => paint.warn("odd "),
            Level::Bad => paint.bad("bad "),
        };
        match &self.next {
            None => format!("{sign} {}", escaped(&self.found)),
            Some(next) => format!(
                "{sign} {}\n       next: {}",
                escaped(&self.found),
                escaped(next)
            ),
        }
    }
}

/// Prints the findings for the board, then those for the network.
///
/// # Errors
/// Fails if any finding is bad, or the address is invalid.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let node = args.client.node.as_deref().filter(|node| !node.is_empty());
    let address = match node {
        Some(node) => target::resolve(node).await?,
        None => ([127, 0, 0, 1], PORT_DEFAULT).into(),
    };
    let mut client = target::client(&args.client, address)?;
    let mut findings = board_findings(&mut client).await;
    let interfaces = interfaces(&args.client.interfaces, &mut client).await;
    findings.extend(network_findings(&interfaces).await);
    for finding in &findings {
        if args.client.json {
            let line = serde_json::to_string(finding).expect("a finding is JSON");
            writeln!(out, "{line}")?;
        } else {
            writeln!(out, "{}", finding.line(out.paint))?;
        }
    }
    match findings.iter().filter(|f| f.level == Level::Bad).count() {
        0 => Ok(()),
        bad => Err(Failure::new(
            Kind::Failed,
            format!(
                "{bad} of {} things are not as they should be",
                findings.len()
            ),
            "do what stands below each of them, then ask again",
        )),
    }
}

/// Returns the interfaces to check: those named, or else those configured on this machine's board.
/// An empty list means all that discovery would choose.
async fn interfaces(named: &[String], client: &mut Client) -> Vec<String> {
    if !named.is_empty() || !client.address().ip().is_loopback() {
        return named.to_vec();
    }
    let config: Result<BoardConfig, RpcError> = client.call_as("get_node_config", &json!({})).await;
    config.map(|config| config.interfaces).unwrap_or_default()
}

/// Queries the board and returns the findings about it.
async fn board_findings(client: &mut Client) -> Vec<Finding> {
    let node: NodeState = match client.call_as("get_node_state", &json!({})).await {
        Ok(node) => node,
        Err(error) => return vec![unreachable_finding(&error)],
    };
    let mut findings = vec![check_state(&node, client)];
    findings.extend(node.medium.as_ref().map(check_store));
    let mut is_alone = false;
    if let Ok(state) = client
        .call_as::<ClusterState, _>("get_cluster_state", &json!({}))
        .await
    {
        is_alone = state.cluster.nodes.len() <= 1;
        findings.push(check_neighbours(&state));
    }
    let stats = client.call_as("get_node_stats", &json!({})).await;
    let problems = stats.map_or_else(|_| Vec::new(), |it: NodeStats| it.problems);
    if let Ok(network) = client.call_as("get_network_state", &json!({})).await {
        let isolation_remedy = is_alone.then_some(match problems.is_empty() {
            true => {
                "they may have another key: `roundel key code` on one of them makes a code, with \
                 which `roundel key enter` brings this board in"
            }
            false => "what keeps them apart stands next",
        });
        findings.push(check_discovery(&node, &network, isolation_remedy));
    }
    let odd = |problem| Finding::odd(problem, "`roundel status` tells more");
    findings.extend(problems.into_iter().map(odd));
    findings
}

fn unreachable_finding(error: &RpcError) -> Finding {
    let next = match error {
        RpcError::Connect { .. } => {
            "start one with `roundel run`; if one runs on another port, name it with --node"
        }
        RpcError::Silent { .. } | RpcError::Broken { .. } => {
            "its log says what it is doing; a full or failing card is the usual cause"
        }
        RpcError::OtherBoard { .. } => {
            "`roundel status` on the board shows its id; name that one with --tls ID"
        }
        RpcError::Challenge { .. } | RpcError::Unproved { .. } => {
            "ask without --key, on the board itself; its log says more"
        }
        RpcError::Foreign { .. } | RpcError::NoTls { .. } | RpcError::Answer(_) => {
            "another program has the port; name the board with --node 127.0.0.1:PORT"
        }
    };
    Finding::bad(error.to_string(), next)
}

fn check_state(node: &NodeState, client: &Client) -> Finding {
    let name = node.name.as_deref().unwrap_or("a board");
    let found = format!(
        "{name} of cluster {} answers at {}, {}",
        node.cluster,
        client.address(),
        node.state
    );
    match node.state.as_str() {
        "active" => Finding::good(found),
        "stop" => Finding::odd(
            found,
            "it is out of its ring: `roundel join HOST:PORT` brings it back, so does a new start",
        ),
        _ => Finding::odd(
            found,
            "wait until it is active; its log says what it waits for",
        ),
    }
}

fn check_store(medium: &MediumState) -> Finding {
    let found = format!("its store is {}", medium.describe());
    match medium.is_memory() {
        true => Finding::odd(
            found,
            "what it keeps is gone when the power is: `roundel status` says why, or name a \
             directory on a disk with --data",
        ),
        false => Finding::good(found),
    }
}

fn check_neighbours(state: &ClusterState) -> Finding {
    let others = state.cluster.nodes.len().saturating_sub(1);
    let online = state.cluster.nodes.iter().filter(|node| node.alive).count();
    let online = online.saturating_sub(1);
    match (others, online) {
        (0, _) => Finding::bad(
            "its ring has no other board",
            "see below for what it hears; where multicast does not reach, `roundel join HOST:PORT`",
        ),
        (_, 0) => Finding::bad(
            format!("none of the {others} other boards of its ring is reachable"),
            "check the cable or the radio of this board, then the others",
        ),
        (_, online) if online < others => Finding::odd(
            format!("it reaches {online} of the {others} other boards of its ring"),
            "`roundel nodes` shows who is absent",
        ),
        (1, _) => Finding::good("it reaches the other board of its ring"),
        _ => Finding::good(format!("it reaches all {others} other boards of its ring")),
    }
}

/// The part of the result of `get_node_config` that lists the interfaces.
#[derive(Debug, Deserialize)]
struct BoardConfig {
    #[serde(default)]
    interfaces: Vec<String>,
}

/// The result of `get_network_state`.
#[derive(Debug, Deserialize)]
struct NetworkState {
    clusters: Vec<DiscoveredCluster>,
}

#[derive(Debug, Deserialize)]
struct DiscoveredCluster {
    name: String,
    nodes: Vec<DiscoveredNode>,
}

#[derive(Debug, Deserialize)]
struct DiscoveredNode {
    hash: String,
}

/// Checks which boards this one has discovered. `isolation_remedy` is set if it is in a ring with
/// none of them.
fn check_discovery(
    node: &NodeState,
    network: &NetworkState,
    isolation_remedy: Option<&'static str>,
) -> Finding {
    let of = |own: bool| {
        network
            .clusters
            .iter()
            .filter(move |cluster| (cluster.name == node.cluster) == own)
    };
    let ours = of(true)
        .flat_map(|cluster| &cluster.nodes)
        .filter(|peer| peer.hash != node.hash)
        .count();
    let foreign: BTreeSet<&str> = of(false).map(|cluster| cluster.name.as_str()).collect();
    let foreign = foreign.into_iter().collect::<Vec<_>>().join(", ");
    match (ours, foreign.is_empty()) {
        (0, true) => Finding::bad(
            "it knows no other board on the LAN, of any cluster",
            "is another one running? Then multicast does not come through: see what follows",
        ),
        (0, false) => Finding::bad(
            format!(
                "it hears boards of other clusters only: {foreign} (its own is {})",
                node.cluster
            ),
            "give both the same name: `roundel run --cluster NAME`",
        ),
        (ours, _) if isolation_remedy.is_some() => Finding::bad(
            format!("{ours} more of its cluster are on the LAN, and it is in no ring with them"),
            isolation_remedy.unwrap_or_default(),
        ),
        (1, _) => Finding::good("it knows 1 other board of its cluster on the LAN"),
        (ours, _) => Finding::good(format!("it knows {ours} other boards of its cluster")),
    }
}

/// Probes the network from this machine.
async fn network_findings(interfaces: &[String]) -> Vec<Finding> {
    let progress = Progress::new("listening", "", None);
    match progress.during(probe(interfaces, LISTEN_TIME)).await {
        Ok(report) => network::findings(&report, interfaces),
        Err(error) => vec![network::probe_failed(&error)],
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(state: &str) -> NodeState {
        serde_json::from_value(json!({"name": "attic", "cluster": "home", "hash": "aa",
            "addr": null, "port": null, "state": state}))
        .unwrap()
    }

    fn network_of(clusters: serde_json::Value) -> NetworkState {
        serde_json::from_value(json!({"clusters": clusters})).unwrap()
    }

    #[test]
    fn other_cluster_name_is_reported_as_the_cause() {
        let own = json!({"name": "home", "nodes": [{"hash": "aa"}]});
        let other = json!({"name": "hoem", "nodes": [{"hash": "bb"}]});
        let finding = check_discovery(&node("active"), &network_of(json!([own, other])), None);
        assert_eq!(finding.level, Level::Bad);
        assert!(finding.found.contains("hoem"), "{finding:?}");
        assert!(finding.next.unwrap().contains("--cluster"));
    }

    #[test]
    fn discovering_no_board_is_bad() {
        let own = json!({"name": "home", "nodes": [{"hash": "aa"}]});
        assert_eq!(
            check_discovery(&node("active"), &network_of(json!([own])), None).level,
            Level::Bad
        );
        let own = json!({"name": "home", "nodes": [{"hash": "aa"}, {"hash": "bb"}]});
        assert_eq!(
            check_discovery(&node("active"), &network_of(json!([own])), None).level,
            Level::Good
        );
    }

    #[test]
    fn store_in_memory_is_odd_and_on_disk_good() {
        let of = |device: &str, file_system: &str| {
            check_store(&MediumState {
                path: "/data/store".into(),
                device: device.into(),
                file_system: file_system.into(),
            })
        };
        let disk = of("/dev/sda1", "ext4");
        assert_eq!(disk.level, Level::Good);
        assert_eq!(disk.found, "its store is on /dev/sda1 (ext4), /data/store");
        let memory = of("none", "tmpfs");
        assert_eq!(memory.level, Level::Odd);
        assert!(memory.next.unwrap().contains("--data"));
    }

    #[test]
    fn findings_other_than_good_have_a_remedy() {
        let line = Finding::odd("a\u{1b}b", "do it").line(Paint::PLAIN);
        assert_eq!(line, "odd  a\\u{1b}b\n       next: do it");
        assert_eq!(
            check_state(&node("active"), &Client::new(([127, 0, 0, 1], 1).into())).next,
            None
        );
        assert!(
            check_state(
                &node("activating"),
                &Client::new(([127, 0, 0, 1], 1).into())
            )
            .next
            .is_some()
        );
    }

    #[test]
    fn level_depends_on_how_many_neighbours_are_online() {
        let state = |alive: &[bool]| -> ClusterState {
            let nodes: Vec<_> = alive
                .iter()
                .map(|alive| {
                    json!({"name": "n", "hash": "x", "addr": null, "port": null,
                    "state": "active", "alive": alive})
                })
                .collect();
            serde_json::from_value(json!({"cluster": {"name": "home", "nodes": nodes}})).unwrap()
        };
        assert_eq!(check_neighbours(&state(&[true])).level, Level::Bad);
        assert_eq!(check_neighbours(&state(&[true, false])).level, Level::Bad);
        assert_eq!(
            check_neighbours(&state(&[true, true, false])).level,
            Level::Odd
        );
        assert_eq!(check_neighbours(&state(&[true, true])).level, Level::Good);
    }
}
