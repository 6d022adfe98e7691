//! `roundel status`: a summary of the board and its data for the owner.

pub(crate) mod ask;
mod backup;
mod replica;

use std::io::Write;

use serde::Deserialize;
use serde_json::value::RawValue;
use unicode_width::UnicodeWidthStr;

use self::replica::replicated;
use super::check;
use super::client::args::ClientArgs;
use super::client::roster::{self, label, short};
use super::client::rpc::{Client, Parsed, RpcError};
use super::client::target;
use super::failure::Failure;
use super::file::state::{self, Severity};
use super::key::ring::describe_code;
use super::output::out::{Out, Paint, escaped, format_ms};
use roundel_base::text::counted;
use roundel_service::backup::list::Row;
use roundel_service::backup::method::BackupList;
use roundel_service::file::bucket::FileSpace;
use roundel_service::health::{AlertView, HealthView};
use roundel_service::method::key::KeyState;
use roundel_service::method::machine::MachineState;
use roundel_service::method::state::{Cluster, ClusterState, Node, NodeState};
use roundel_service::method::stats::NodeStats;

/// Arguments of `roundel status`.
#[derive(Debug, clap::Args)]
pub struct Args {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Prints the board's state, whether everything is replicated, whether it is safe to unplug, and
/// any problems with their remedies.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    // First, so that the statistics include the results of the probes.
    let data = client.fetch("get_data_state").await.ok();
    let mut results: Vec<Box<RawValue>> = Vec::new();
    for method in ["get_node_state", "get_cluster_state", "get_node_stats"] {
        results.push(client.call(method, &serde_json::json!({})).await?);
    }
    let raw_files = state::fetch(&mut client).await;
    let files = state::parse(raw_files.as_deref());
    let backups = fetch_backups(&mut client, &files).await;
    if args.client.json {
        let (node, cluster, stats) = (&results[0], &results[1], &results[2]);
        let mut files = state::json_member(raw_files.as_deref());
        files.extend(backups.map(|it| format!(",\"backups\":{}", it.json["backups"])));
        let all = format!(
            "{{\"node\":{},\"cluster_state\":{},\"stats\":{}{files}}}",
            node.get(),
            cluster.get(),
            stats.get()
        );
        return Ok(writeln!(out, "{all}")?);
    }
    let malformed = |_| RpcError::Foreign {
        address: client.address(),
        status: 200,
        excerpt: "a status in an unexpected format".to_owned(),
    };
    let node: NodeState = serde_json::from_str(results[0].get()).map_err(malformed)?;
    let ClusterState { cluster } = serde_json::from_str(results[1].get()).map_err(malformed)?;
    let stats: NodeStats = serde_json::from_str(results[2].get()).map_err(malformed)?;
    let evidence = Evidence {
        verified: data.as_ref().map(check::verified),
        kept: data.iter().flat_map(check::kept).collect(),
        backups: backups.map(|it| it.typed.backups).unwrap_or_default(),
        health: client.fetch("get_health").await.ok(),
    };
    let mut lines = status_lines(&node, &cluster, &stats, &files, &evidence, out.paint);
    if let Some(image) = lines.iter().position(|line| line.starts_with("Image ")) {
        lines.splice(image + 1..image + 1, age_line(&mut client, out.paint).await);
    }
    // What a board knows of a ring that refuses it is out of date.
    if roster::is_excluded(&node) {
        let problems = problem_lines(&stats.problems, evidence.alerts(), out.paint);
        lines.splice(1.., problems);
    }
    for line in lines {
        let width = if out.is_terminal {
            out.width()
        } else {
            usize::MAX
        };
        writeln!(out, "{}", wrapped(&line, width))?;
    }
    // Only an administrator may read the state of the join code.
    let keys: KeyState = client.fetch("get_key_state").await.unwrap_or_default();
    if let Some(code) = &keys.code {
        writeln!(out, "{}", row("Join code", &describe_code(code)))?;
    }
    Ok(())
}

/// Returns the backups, if there are any. Only an administrator may list them.
async fn fetch_backups(client: &mut Client, files: &FileSpace) -> Option<Parsed<BackupList>> {
    state::has_files(files).then_some(())?;
    let list: Parsed<BackupList> = client.fetch("get_backups").await.ok()?;
    (!list.typed.backups.is_empty()).then_some(list)
}

/// Describes the age of the SD card's software.
async fn age_line(client: &mut Client, paint: Paint) -> Option<String> {
    let MachineState { software, .. } = client.fetch("get_machine").await.ok()?;
    let age = escaped(&software.age);
    let age = if software.is_old {
        paint.warn(&age)
    } else {
        age
    };
    Some(row("Age", &age))
}

/// Formats one line, with its value in the second column.
fn row(name: &str, value: &str) -> String {
    format!("{name:<15} {value}")
}

/// Breaks a line between words, and continues it below its value.
fn wrapped(line: &str, width: usize) -> String {
    const INDENT: usize = 16;
    let (mut text, mut column) = (String::new(), 0);
    for word in line.split_inclusive(' ') {
        // A colour is set by an escape character and what follows up to an `m`.
        let mut parts = word.trim_end().split('\x1b');
        let first = parts.next().unwrap_or_default().width();
        let length = first
            + parts
                .filter_map(|it| Some(it.split_once('m')?.1.width()))
                .sum::<usize>();
        if column > INDENT && column + length > width {
            text = format!("{}\n{:INDENT$}", text.trim_end(), "");
            column = INDENT;
        }
        text += word;
        column += length + 1;
    }
    text
}

/// What `status` learns besides the board's state.
#[derive(Default)]
struct Evidence {
    verified: Option<String>,
    kept: Vec<String>,
    backups: Vec<Row>,
    health: Option<HealthView>,
}

impl Evidence {
    fn alerts(&self) -> &[AlertView] {
        self.health.as_ref().map_or(&[], |it| &it.alerts)
    }

    fn alert(&self, kind: &str) -> Option<&AlertView> {
        self.alerts().iter().find(|alert| alert.kind == kind)
    }
}

fn file_lines(files: &FileSpace, evidence: &Evidence, paint: Paint) -> Vec<String> {
    let mut lines = Vec::new();
    for (index, (severity, text)) in state::describe(files).into_iter().enumerate() {
        let text = match severity {
            // The alerts have the problems of files, so their figures are shown without a verdict.
            _ if evidence.health.is_some() => text,
            Severity::Normal => text,
            Severity::Warning => paint.warn(&text),
            Severity::Problem => paint.bad(&text),
        };
        lines.push(row(if index == 0 { "Files" } else { "" }, &text));
    }
    lines
}

fn status_lines(
    state: &NodeState,
    cluster: &Cluster,
    stats: &NodeStats,
    files: &FileSpace,
    evidence: &Evidence,
    paint: Paint,
) -> Vec<String> {
    let node = &state.node;
    let at = roster::address(node);
    let mut lines = vec![format!(
        "{} ({}) is {}, up {}{}",
        paint.strong(&escaped(&label(node))),
        short(&node.hash),
        describe_state(if roster::is_excluded(state) {
            "outside its ring"
        } else {
            &node.state
        }),
        format_ms(stats.uptime_ms),
        at.map(|at| format!(", at http://{at}")).unwrap_or_default(),
    )];
    lines.push(row("Ring", &ring(node, cluster, evidence, paint)));
    // A board outside a ring has only the figures from before it left.
    let is_member = node.state != "stop";
    let replicas = match is_member {
        true => replicated(cluster, stats, files, paint),
        false => paint.warn("not known: this board is in no ring"),
    };
    lines.push(row("Replicated", &replicas));
    lines.push(row("Safe to unplug", &unplug(stats, paint)));
    if is_member {
        lines.extend(file_lines(files, evidence, paint));
        let now_ms = crate::system::now().as_millis() as u64;
        lines.extend(backup::lines(&evidence.backups, now_ms, paint));
        lines.extend(strong(cluster, paint).map(|text| row("Strong keys", &text)));
    }
    lines.push(row("Fingerprint", &format!("{} (board id)", node.hash)));
    lines.extend(image(state, paint).map(|(name, text)| row(name, &text)));
    // The alert has a subject if this board waits. The node state may not say so yet.
    let waiting = evidence.alert("board_waiting");
    if state.waiting_to_join || waiting.is_some_and(|alert| alert.subject.is_string()) {
        let text = match cluster.access.as_str() {
            "closed" => "closed: only published keys can be read while this board waits",
            _ => "provisional: anyone on this LAN can read and write keys while this board waits",
        };
        lines.push(row("Access", &paint.warn(text)));
    } else {
        let release = node.version.as_deref().unwrap_or_default();
        lines.extend(access(cluster, release, paint).map(|text| row("Access", &text)));
        lines.extend(pairing(state, paint).map(|text| row("Pairing", &text)));
    }
    lines.extend(store(state, stats, paint).map(|text| row("Store", &text)));
    let verified = evidence.verified.iter().map(|it| ("Verified", it));
    let data = verified.chain(evidence.kept.iter().map(|it| ("Kept", it)));
    lines.extend(data.map(|(name, text)| row(name, text)));
    if !state.clock_set {
        let text = "not set since power-on, so tokens with an expiry date are rejected";
        lines.push(row("Clock", &paint.warn(text)));
    }
    lines.extend(problem_lines(&stats.problems, evidence.alerts(), paint));
    lines
}

/// Returns the lines in which `status` shows the problems of a result of `get_health`.
pub fn lines_of_health(health: &serde_json::Value) -> Vec<String> {
    let health = HealthView::deserialize(health).unwrap_or_default();
    problem_lines(&[], &health.alerts, Paint::default())
}

/// Gives each problem a line with its headline and advice, and one with any further details.
fn problem_lines(texts: &[String], alerts: &[AlertView], paint: Paint) -> Vec<String> {
    let mut values = Vec::new();
    for alert in alerts {
        let headline = paint.bad(&escaped(&format!("{}.", alert.headline)));
        values.push(format!("{headline} {}", escaped(&alert.advice)));
        let rest = &alert.explanation;
        values.extend((!rest.is_empty()).then(|| format!("Details: {}", escaped(rest))));
    }
    if alerts.is_empty() {
        values.extend(texts.iter().map(|text| paint.bad(&escaped(text))));
    }
    if values.is_empty() {
        values.push(paint.good("none"));
    }
    let names = std::iter::once("Problems").chain(std::iter::repeat(""));
    let rows = names.zip(values).map(|(name, it)| row(name, it.trim_end()));
    rows.collect()
}

/// Describes the store's state and location. `None` if it is open, and its location unknown.
fn store(node: &NodeState, stats: &NodeStats, paint: Paint) -> Option<String> {
    let location = node.medium.as_ref().map(roster::describe_mount);
    let location = location.as_deref().map(escaped);
    if stats.store == "open" {
        return location;
    }
    let state = paint.bad(&escaped(&stats.store));
    Some(location.map_or_else(|| state.clone(), |location| format!("{state}, {location}")))
}

/// Describes the voters, if strong keys are in use.
fn strong(cluster: &Cluster, paint: Paint) -> Option<String> {
    let strong = cluster.strong.as_ref()?;
    let text = escaped(&roster::describe_voters(strong, cluster));
    Some(match strong.deciding {
        true => text,
        false => paint.bad(&text),
    })
}

/// Describes the booted image and the outcome of the last update.
fn image(node: &NodeState, paint: Paint) -> impl Iterator<Item = (&'static str, String)> {
    let own = node.image.as_ref().map(|image| {
        let trial_note = if image.trial { ", on trial" } else { "" };
        let (version, board) = (escaped(&image.version), escaped(&image.board));
        let (commit, slot) = (escaped(&short(&image.commit)), escaped(&image.slot));
        (
            "Image",
            format!("{version} ({commit}) for {board}, slot {slot}{trial_note}"),
        )
    });
    let last = node
        .image
        .as_ref()
        .and_then(|image| image.last_update.as_ref());
    let last = last.map(|last| {
        let version = escaped(&last.version);
        let reason = last.reason.as_deref().map(escaped).unwrap_or_default();
        let text = match last.outcome.as_str() {
            "good" => paint.good(&format!("{version} was installed successfully")),
            "back" => paint.bad(&format!("{version} failed and was rolled back: {reason}")),
            "refused" => paint.bad(&format!("{version} was rejected: {reason}")),
            "waiting" => format!("{version} is waiting to be installed"),
            _ => format!("{version} is being tested"),
        };
        ("Last update", text)
    });
    own.into_iter().chain(last)
}

/// The start of the version of the last release, whose rings have no owner.
const LAST_RELEASE: &str = "0.2.";
/// The description of a ring without an owner.
const PROVISIONAL: &str = "provisional: no owner yet, so anyone on this LAN can read \
    and write keys; the first password, bucket or secret ends that, as does `roundel key confirm`";
/// The description of a ring that has an owner, but no confirmed cluster key.
const CLOSED: &str = "closed: unauthenticated clients can read only what is published; unless it \
    asks to join another, the ring confirms itself once all its boards are online and updated";

/// Describes the access of unauthenticated clients, and what the owner can do about it.
fn access(cluster: &Cluster, release: &str, paint: Paint) -> Option<String> {
    Some(match cluster.access.as_str() {
        "" => return None,
        _ if cluster.private => paint.good(crate::key::private::PRIVATE),
        level @ ("keyed" | "provisional") if release.starts_with(LAST_RELEASE) => {
            let verbs = if level == "keyed" {
                "read"
            } else {
                "read and write"
            };
            paint.warn(&format!(
                "{level}: this board's older software lets anyone on this LAN {verbs} all keys, \
                 and perhaps files; update it"
            ))
        }
        "keyed" => paint.good("keyed: unauthenticated clients can read only what is published"),
        "closed" => paint.good(CLOSED),
        "provisional" => paint.warn(PROVISIONAL),
        "open" => paint.bad("open: anyone on this LAN can join, read and write"),
        other => escaped(other),
    })
}

/// Describes the fingerprint that all paired boards show.
fn pairing(node: &NodeState, paint: Paint) -> Option<String> {
    let boards = counted(node.members, "board");
    match (&node.fingerprint, &node.fingerprint_note) {
        (Some(digits), _) => Some(format!(
            "fingerprint {}, {boards}; every board should show the same",
            paint.strong(&escaped(digits))
        )),
        (None, Some(note)) => Some(format!("fingerprint {}, {boards}", escaped(note))),
        (None, None) => None,
    }
}

/// Translates a state of the Round API for a reader who does not know its terms.
fn describe_state(state: &str) -> String {
    let text = match state {
        "activating" => "not in a ring yet",
        "terminating" => "leaving its ring",
        "stop" => "not in a ring (it has left)",
        other => return escaped(other),
    };
    text.to_owned()
}

fn ring(node: &Node, cluster: &Cluster, evidence: &Evidence, paint: Paint) -> String {
    // A board that was out of its ring while the cluster key was replaced finds no neighbours, so
    // add a hint about the key.
    let key = match cluster.access.as_str() {
        "keyed" => "; if the cluster key has changed, see `roundel key show`",
        _ => "",
    };
    if node.state == "stop" {
        return paint.warn(&format!(
            "none; run `roundel join HOST:PORT` to rejoin cluster {}{key}",
            escaped(&node.cluster)
        ));
    }
    let nodes = &cluster.nodes;
    let offline: Vec<String> = nodes
        .iter()
        .filter(|member| !member.alive)
        .map(|member| {
            let name = escaped(&label(&member.node));
            let since = format!("{name} for {}", format_ms(member.for_ms));
            match &member.giving_up {
                Some(it) => format!("{since} ({})", roster::describe_removal(it)),
                None => since,
            }
        })
        .collect();
    if nodes.is_empty() {
        let text = format!(
            "none yet; searching for boards of cluster {}",
            escaped(&node.cluster)
        );
        return paint.warn(&text);
    }
    let boards = counted(nodes.len(), "board");
    let near = match roster::caveat(cluster) {
        Some(_) => " (ring mode partial: only this board and its neighbours are counted)",
        None => "",
    };
    let all = format!("{boards} of cluster {}{near}", escaped(&node.cluster));
    let warning = match (offline.is_empty(), cluster.settled) {
        (true, _) if evidence.alert("board_waiting").is_some() => {
            "a board is waiting to be accepted".to_owned()
        }
        (false, _) => format!("offline: {}", offline.join(", ")),
        (true, false) => return format!("{all}, all present; boards are joining or leaving"),
        _ if evidence.alert("other_ring").is_some() => "another ring has the same name".to_owned(),
        _ if nodes.len() == 1 => {
            format!("if another should have joined, run `roundel doctor`{key}")
        }
        _ => return format!("{all}, all present"),
    };
    format!("{all}; {}", paint.warn(&warning))
}

fn unplug(stats: &NodeStats, paint: Paint) -> String {
    if stats.safe_to_unplug {
        return match &stats.unplug_caveat {
            Some(caveat) => paint.warn(&format!("yes, but {}", escaped(caveat))),
            None => paint.good("yes"),
        };
    }
    match stats.unplug_reason.as_str() {
        "" => paint.bad("no"),
        reason => paint.bad(&format!("no: {}", escaped(reason))),
    }
}

#[cfg(test)]
mod tests;
