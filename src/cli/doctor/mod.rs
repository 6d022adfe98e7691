//! `roundel doctor`: diagnoses why a board sees no neighbours.
//!
//! The verb checks whether a board runs on this machine and responds, which boards it knows and has
//! discovered, and whether multicast can reach it (interfaces, routes, port 1900, the firewall). It
//! changes nothing, joins nothing, and reports only what it could observe.

use std::collections::BTreeSet;
use std::io::Write;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::client::args::ClientArgs;
use super::client::rpc::{Client, RpcError};
use super::client::{roster, target};
use super::failure::{Failure, Kind};
use super::output::out::{Out, Paint, escaped};
use super::output::progress::Progress;
use roundel_base::mount::Mount;
use roundel_base::text::counted;
use roundel_config::valid::PORT_DEFAULT;
use roundel_runtime::probe::probe;
use roundel_service::method::key::KeyState;
use roundel_service::method::state::{Cluster, NetworkState, Node};
use roundel_service::method::stats::NodeStats;

mod network;

/// How long to listen for replies: MX 1, plus a margin for slow devices.
const LISTEN_TIME: Duration = Duration::from_secs(4);

/// Arguments of `roundel doctor`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this on the board that cannot find the others. It checks the board and the network, and \
changes nothing. The exit code is 1 if any check fails.")]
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
            Level::Odd => paint.warn("warn"),
            Level::Bad => paint.bad("fail"),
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
        None if args.client.cluster.is_some() => target::connect(&args.client).await?.address(),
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
            format!("{bad} of {} failed", counted(findings.len(), "check")),
            "follow the advice under each failed check, then run `roundel doctor` again",
        )),
    }
}

/// Returns the interfaces to check: those named, or else those configured on this machine's board.
/// An empty list means all that discovery would choose.
async fn interfaces(named: &[String], client: &mut Client) -> Vec<String> {
    if !named.is_empty() || !client.address().ip().is_loopback() {
        return named.to_vec();
    }
    let config: Result<BoardConfig, RpcError> = client.fetch("get_node_config").await;
    config.map(|config| config.interfaces).unwrap_or_default()
}

/// Queries the board and returns the findings about it.
async fn board_findings(client: &mut Client) -> Vec<Finding> {
    let state = match client.node_state().await {
        Ok(state) => state,
        Err(error) => return vec![unreachable_finding(&error)],
    };
    let stats = client.fetch("get_node_stats").await;
    let problems = stats.map_or_else(|_| Vec::new(), |it: NodeStats| it.problems);
    // If its ring refuses the board, that explains all other symptoms.
    if roster::is_excluded(&state)
        && let Some((fact, remedy)) = problems.first().and_then(|it| it.split_once(". "))
    {
        return vec![Finding::bad(fact, remedy)];
    }
    let mut findings = vec![check_state(&state.node, client)];
    findings.extend(state.medium.as_ref().map(check_store));
    let mut is_alone = false;
    if let Ok(cluster) = client.cluster().await {
        is_alone = cluster.nodes.len() <= 1;
        findings.push(check_neighbours(&cluster));
    }
    if let Ok(network) = client.fetch("get_network_state").await {
        let has_revoked = is_alone && has_revoked(client).await;
        let isolation_remedy = is_alone.then_some(match problems.is_empty() {
            _ if has_revoked => {
                "switch off any board that you have revoked, and take no key from it. To add a new \
                 board, run `roundel key code` here"
            }
            true => {
                "they may have a different cluster key: run `roundel key code` on a board of your \
                 ring, then `roundel key enter CODE` on the new board. If you have confirmed the \
                 new board, choose Join them on its web page instead, or run `roundel key join`"
            }
            false => "see the problems listed below for the cause",
        });
        findings.push(check_discovery(&state.node, &network, isolation_remedy));
    }
    let odd = |problem| Finding::odd(problem, "run `roundel status` for details");
    findings.extend(problems.into_iter().map(odd));
    findings
}

/// Returns whether the board knows of a revocation.
async fn has_revoked(client: &mut Client) -> bool {
    let state = client.fetch("get_key_state").await;
    state.is_ok_and(|it: KeyState| !it.revoked.is_empty())
}

fn unreachable_finding(error: &RpcError) -> Finding {
    let next = match error {
        RpcError::Connect { .. } => {
            "start a board with `roundel run`, or pass --node HOST:PORT if it uses another port"
        }
        RpcError::Silent { .. } | RpcError::Broken { .. } => {
            "check the board's log; a full or failing SD card or disk is the usual cause"
        }
        RpcError::OtherBoard { .. } => {
            "run `roundel status` on the board to see its id, and pass that id to --tls"
        }
        RpcError::Challenge { .. } | RpcError::Unproved { .. } => {
            "run this on the board itself without --key, and check the board's log"
        }
        RpcError::Foreign { .. } | RpcError::NoTls { .. } | RpcError::Answer(_) => {
            "another program may be using this port; pass the board's port with --node \
             127.0.0.1:PORT"
        }
    };
    Finding::bad(error.to_string(), next)
}

fn check_state(node: &Node, client: &Client) -> Finding {
    let name = node.name.as_deref().unwrap_or("a board");
    let found = format!(
        "{name} of cluster {} responds at {} (state: {})",
        node.cluster,
        client.address(),
        node.state
    );
    match node.state.as_str() {
        "active" => Finding::good(found),
        "stop" => Finding::odd(
            found,
            "the board has left its ring; run `roundel join HOST:PORT` or restart it to rejoin",
        ),
        _ => Finding::odd(
            found,
            "wait until the board is active; its log shows what it is waiting for",
        ),
    }
}

fn check_store(medium: &Mount) -> Finding {
    let found = format!("data is stored {}", roster::describe_mount(medium));
    match roster::is_memory(medium) {
        true => Finding::odd(
            found,
            "this data is lost when the power goes off; run `roundel status` to see why, or start \
             the board with --data DIR on a disk",
        ),
        false => Finding::good(found),
    }
}

fn check_neighbours(cluster: &Cluster) -> Finding {
    let others = cluster.nodes.len().saturating_sub(1);
    let online = cluster.nodes.iter().filter(|node| node.alive).count();
    let online = online.saturating_sub(1);
    match (others, online) {
        (0, _) => Finding::bad(
            "this board is alone in its ring",
            "see the checks below; if multicast is blocked, run `roundel join HOST:PORT`",
        ),
        (_, 0) => Finding::bad(
            format!("cannot reach any other board in the ring ({others} offline)"),
            "check this board's cable or Wi-Fi connection, then the other boards",
        ),
        (_, online) if online < others => Finding::odd(
            format!("can reach only {online} of the {others} other boards in the ring"),
            "run `roundel nodes` to see which boards are offline",
        ),
        (1, _) => Finding::good("the other board in the ring is reachable"),
        _ => Finding::good(format!(
            "all {others} other boards in the ring are reachable"
        )),
    }
}

/// The part of the result of `get_node_config` that lists the interfaces.
#[derive(Debug, Deserialize)]
struct BoardConfig {
    #[serde(default)]
    interfaces: Vec<String>,
}

/// Checks which boards this one has discovered. `isolation_remedy` is set if it is in a ring with
/// none of them.
fn check_discovery(
    node: &Node,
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
            "no other board was discovered on the LAN",
            "if another board is running, multicast is probably blocked; see the checks below",
        ),
        (0, false) => Finding::bad(
            format!(
                "discovered only boards of other clusters: {foreign} (this board's cluster is {})",
                node.cluster
            ),
            "use the same cluster name on all boards: `roundel run --cluster NAME`",
        ),
        (ours, _) if isolation_remedy.is_some() => Finding::bad(
            format!(
                "discovered {} of this cluster, but this board has not joined their ring",
                counted(ours, "other board")
            ),
            isolation_remedy.unwrap_or_default(),
        ),
        (ours, _) => Finding::good(format!(
            "discovered {} of this cluster on the LAN",
            counted(ours, "other board")
        )),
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
    use serde_json::json;

    fn node(state: &str) -> Node {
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
            check_store(&Mount {
                path: "/data/store".into(),
                device: device.into(),
                file_system: file_system.into(),
            })
        };
        let disk = of("/dev/sda1", "ext4");
        assert_eq!(disk.level, Level::Good);
        assert_eq!(
            disk.found,
            "data is stored on /dev/sda1 (ext4), /data/store"
        );
        let memory = of("none", "tmpfs");
        assert_eq!(memory.level, Level::Odd);
        assert!(memory.next.unwrap().contains("--data"));
    }

    #[test]
    fn findings_other_than_good_have_a_remedy() {
        let line = Finding::odd("a\u{1b}b", "do it").line(Paint::PLAIN);
        assert_eq!(line, "warn a\\u{1b}b\n       next: do it");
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
        let state = |alive: &[bool]| -> Cluster {
            let nodes = Vec::from_iter(alive.iter().map(|alive| json!({"alive": alive})));
            serde_json::from_value(json!({"nodes": nodes})).unwrap()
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
