//! `roundel status`: a summary of the board and its data for the owner.

use std::io::Write;

use serde::Deserialize;
use serde_json::value::RawValue;

use super::client::args::ClientArgs;
use super::client::shape::{ClusterState, NodeState, NodeStats, short};
use super::client::target;
use super::failure::Failure;
use super::file::state::{self, FileState, Severity};
use super::key::ring::JoinCodeState;
use super::output::out::{Out, Paint, escaped, format_ms};
use roundel_base::text::counted;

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
    let mut results: Vec<Box<RawValue>> = Vec::new();
    for method in ["get_node_state", "get_cluster_state", "get_node_stats"] {
        results.push(client.call(method, &serde_json::json!({})).await?);
    }
    let raw_files = state::fetch(&mut client).await;
    let files = FileState::parse(raw_files.as_deref());
    if args.client.json {
        let (node, cluster, stats) = (&results[0], &results[1], &results[2]);
        let files = state::json_member(raw_files.as_deref());
        let all = format!(
            "{{\"node\":{},\"cluster_state\":{},\"stats\":{}{files}}}",
            node.get(),
            cluster.get(),
            stats.get()
        );
        return Ok(writeln!(out, "{all}")?);
    }
    let malformed = |_| super::client::rpc::RpcError::Foreign {
        address: client.address(),
        status: 200,
        excerpt: "a status in an unexpected format".to_owned(),
    };
    let node: NodeState = serde_json::from_str(results[0].get()).map_err(malformed)?;
    let cluster: ClusterState = serde_json::from_str(results[1].get()).map_err(malformed)?;
    let stats: NodeStats = serde_json::from_str(results[2].get()).map_err(malformed)?;
    for line in status_lines(&node, &cluster, &stats, &files, out.paint) {
        writeln!(out, "{line}")?;
    }
    // A board that does not know this method has no join code.
    let keys = client.call("get_key_state", &serde_json::json!({})).await;
    let keys = keys.ok().and_then(|it| serde_json::from_str(it.get()).ok());
    if let Some(KeyState { code: Some(code) }) = keys {
        writeln!(out, "{:<15} {}", "Join code", code.describe())?;
    }
    Ok(())
}

/// The part of the result of `get_key_state` that `status` shows.
#[derive(Deserialize)]
struct KeyState {
    code: Option<JoinCodeState>,
}

fn status_lines(
    node: &NodeState,
    state: &ClusterState,
    stats: &NodeStats,
    files: &FileState,
    paint: Paint,
) -> Vec<String> {
    let name = node.name.clone().unwrap_or_else(|| short(&node.hash));
    let at = super::client::shape::address(node.addr.as_deref(), node.port);
    let mut lines = vec![format!(
        "{} ({}) is {}, up {}{}",
        paint.strong(&escaped(&name)),
        short(&node.hash),
        describe_state(&node.state),
        format_ms(stats.uptime_ms),
        at.map(|at| format!(", at http://{at}")).unwrap_or_default(),
    )];
    lines.push(format!("{:<15} {}", "Ring", ring(node, state, paint)));
    lines.push(format!(
        "{:<15} {}",
        "Replicated",
        replicated(state, stats, files, paint)
    ));
    lines.push(format!("{:<15} {}", "Safe to unplug", unplug(stats, paint)));
    for (index, (severity, text)) in files.describe().into_iter().enumerate() {
        let text = match severity {
            Severity::Normal => text,
            Severity::Warning => paint.warn(&text),
            Severity::Problem => paint.bad(&text),
        };
        lines.push(format!(
            "{:<15} {text}",
            if index == 0 { "Files" } else { "" }
        ));
    }
    lines.extend(strong(state, paint).map(|text| format!("{:<15} {text}", "Strong keys")));
    lines.push(format!("{:<15} {} (board id)", "Fingerprint", node.hash));
    lines.extend(image(node, paint).map(|(name, text)| format!("{name:<15} {text}")));
    lines.extend(access(state, paint).map(|text| format!("{:<15} {text}", "Access")));
    lines.extend(pairing(node, paint).map(|text| format!("{:<15} {text}", "Pairing")));
    lines.extend(store(node, stats, paint).map(|text| format!("{:<15} {text}", "Store")));
    if node.clock_set == Some(false) {
        let text = "not set since power-on, so tokens with an expiry date are rejected";
        lines.push(format!("{:<15} {}", "Clock", paint.warn(text)));
    }
    let mut problems = stats.problems.iter();
    match problems.next() {
        None => lines.push(format!("{:<15} {}", "Problems", paint.good("none"))),
        Some(first) => {
            lines.push(format!("{:<15} {}", "Problems", paint.bad(&escaped(first))));
            lines.extend(problems.map(|p| format!("{:<15} {}", "", paint.bad(&escaped(p)))));
        }
    }
    lines
}

/// Describes the store's state and location. `None` for an older board whose store is open.
fn store(node: &NodeState, stats: &NodeStats, paint: Paint) -> Option<String> {
    let location = node
        .medium
        .as_ref()
        .map(|medium| escaped(&medium.describe()));
    if stats.store == "open" {
        return location;
    }
    let state = paint.bad(&escaped(&stats.store));
    Some(location.map_or_else(|| state.clone(), |location| format!("{state}, {location}")))
}

/// Describes the voters, if strong keys are in use.
fn strong(state: &ClusterState, paint: Paint) -> Option<String> {
    let strong = state.cluster.strong.as_ref()?;
    let text = escaped(&strong.describe(&state.cluster.nodes));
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

/// Describes the access of unauthenticated clients, and what the owner can do about it.
fn access(state: &ClusterState, paint: Paint) -> Option<String> {
    Some(match state.cluster.access.as_deref()? {
        _ if state.cluster.private => paint.good(crate::key::private::PRIVATE),
        "keyed" => paint.good("keyed: unauthenticated clients can only read"),
        "provisional" => paint.warn(
            "provisional: anyone on this LAN can read and write until you run `roundel \
                key confirm`",
        ),
        "open" => paint.bad("open: anyone on this LAN can join, read and write"),
        other => escaped(other),
    })
}

/// Describes the fingerprint that all paired boards show, and how to confirm it.
fn pairing(node: &NodeState, paint: Paint) -> Option<String> {
    let boards = counted(node.members?, "board");
    match (&node.fingerprint, &node.fingerprint_note) {
        (Some(digits), _) => Some(format!(
            "fingerprint {}, {boards}; if every board shows the same, run `roundel key confirm`",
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

fn ring(node: &NodeState, state: &ClusterState, paint: Paint) -> String {
    // A board that was out of its ring while the cluster key was replaced finds no neighbours, so
    // add a hint about the key.
    let key = match state.cluster.access.as_deref() {
        Some("keyed") => "; if the cluster key has changed, see `roundel key show`",
        _ => "",
    };
    if node.state == "stop" {
        return paint.warn(&format!(
            "none; run `roundel join HOST:PORT` to rejoin cluster {}{key}",
            escaped(&node.cluster)
        ));
    }
    let nodes = &state.cluster.nodes;
    let offline: Vec<String> = nodes
        .iter()
        .filter(|node| !node.alive)
        .map(|node| {
            let since = format!("{} for {}", escaped(&node.label()), format_ms(node.for_ms));
            match &node.giving_up {
                Some(it) => format!("{since} ({})", it.describe()),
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
    let boards = if nodes.len() == 1 { "board" } else { "boards" };
    let near = match state.cluster.caveat() {
        Some(_) => " (ring mode partial: only this board and its neighbours are counted)",
        None => "",
    };
    let all = format!(
        "{} {boards} of cluster {}{near}",
        nodes.len(),
        escaped(&node.cluster)
    );
    match (offline.is_empty(), state.cluster.settled) {
        (false, _) => format!(
            "{all}; {}",
            paint.warn(&format!("offline: {}", offline.join(", ")))
        ),
        (true, false) => format!("{all}, all present; boards are joining or leaving"),
        (true, true) if nodes.len() == 1 => {
            format!(
                "{all}; {}",
                paint.warn(&format!(
                    "no other board found, run `roundel doctor` to see why{key}"
                ))
            )
        }
        (true, true) => format!("{all}, all present"),
    }
}

fn replicated(state: &ClusterState, stats: &NodeStats, files: &FileState, paint: Paint) -> String {
    let storage_members = state.cluster.nodes.iter().filter(|n| !n.is_diskless());
    let storage_members = storage_members.count();
    let copies = state
        .cluster
        .copies
        .unwrap_or(1)
        .min(storage_members)
        .max(1);
    if stats.store == "diskless" && storage_members == 0 {
        return paint.warn("no: nothing can be stored, because no board in the ring has storage");
    }
    if stats.store == "diskless" {
        let text = format!(
            "not here: this board has no storage; each key is on {}",
            counted(copies, "other board")
        );
        return paint.warn(&text);
    }
    let pending = match stats.handover_pending {
        0 => String::new(),
        n => format!("; {} waiting to move to other boards", counted(n, "key")),
    };
    let keys = counted(stats.items, "key");
    if stats.under_replicated > 0 {
        let text = format!(
            "no: replicas are missing for {} of {keys} on this board{pending}",
            stats.under_replicated
        );
        return paint.warn(&text);
    }
    if !stats.filling.is_empty() {
        let names: Vec<String> = stats.filling.iter().map(|name| escaped(name)).collect();
        let text = format!(
            "not yet: replicas are being copied to {}{pending}",
            names.join(", ")
        );
        return paint.warn(&text);
    }
    if files.under_replicated_bytes > 0 && copies > 1 {
        return paint.warn(&format!("no: replicas are missing for some files{pending}"));
    }
    let text = match copies {
        1 => format!("no: {keys}, stored on this board only; add a second board"),
        _ => format!("yes: {keys} here, each on {copies} boards{pending}"),
    };
    if copies == 1 {
        paint.warn(&text)
    } else {
        paint.good(&text)
    }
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
mod tests {
    use super::*;
    use serde_json::json;

    fn render(nodes: serde_json::Value, stats: serde_json::Value) -> String {
        render_in_mode("full", nodes, stats)
    }

    fn render_in_mode(mode: &str, nodes: serde_json::Value, stats: serde_json::Value) -> String {
        let id = "ab".repeat(32);
        let node = json!({"name": "calm-heron", "version": "0.1.0", "cluster": "home", "hash": id,
            "addr": "10.0.0.1", "port": 38400, "state": "active"});
        let cluster = json!({"cluster": {"name": "home", "id": null, "settled": true,
            "copies": 3, "points": 128, "mode": mode, "nodes": nodes}});
        let mut all = json!({"uptime_ms": 65000, "items": 7, "handover_pending": 0,
            "under_replicated": 0, "safe_to_unplug": true, "unplug_reason": "",
            "problems": [], "store": "open"});
        for (key, value) in stats.as_object().unwrap() {
            all[key] = value.clone();
        }
        let read = |value| serde_json::from_value(value).unwrap();
        let cluster: ClusterState = serde_json::from_value(cluster).unwrap();
        let stats: NodeStats = serde_json::from_value(all).unwrap();
        let node: NodeState = read(node);
        status_lines(&node, &cluster, &stats, &FileState::default(), Paint::PLAIN).join("\n")
    }

    fn node(name: &str, alive: bool) -> serde_json::Value {
        json!({"name": name, "hash": name, "addr": null, "port": null, "state": "active",
            "alive": alive, "for_ms": 3000})
    }

    #[test]
    fn access_level_is_described() {
        let of = |access: Option<&str>| {
            let mut cluster = json!({"cluster": {"name": "home", "nodes": []}});
            cluster["cluster"]["access"] = json!(access);
            super::access(&serde_json::from_value(cluster).unwrap(), Paint::PLAIN)
        };
        assert!(of(Some("keyed")).unwrap().contains("can only read"));
        assert!(
            of(Some("provisional"))
                .unwrap()
                .contains("can read and write until you run")
        );
        assert!(of(Some("open")).unwrap().contains("can join"));
        assert_eq!(of(None), None, "an older board says nothing");
    }

    #[test]
    fn lone_keyed_board_hints_at_a_replaced_key() {
        let present = node("a", true);
        let of = |state: &str, access: &str| {
            let node = json!({"cluster": "home", "hash": "ab", "state": state});
            let cluster = json!({"cluster": {"name": "home", "settled": true, "access": access,
                "nodes": [present]}});
            let node = serde_json::from_value(node).unwrap();
            ring(
                &node,
                &serde_json::from_value(cluster).unwrap(),
                Paint::PLAIN,
            )
        };
        for state in ["stop", "active"] {
            assert!(of(state, "keyed").contains("see `roundel key show`"));
            assert!(!of(state, "provisional").contains("key show"));
        }
        assert!(of("stop", "keyed").contains("`roundel join HOST:PORT`"));
    }

    #[test]
    fn store_is_shown_with_its_location() {
        let of = |state: &str, medium: serde_json::Value| {
            let node =
                json!({"cluster": "home", "hash": "ab", "state": "active", "medium": medium});
            let stats = json!({"uptime_ms": 1, "items": 0, "under_replicated": 0,
                "safe_to_unplug": true, "store": state});
            let stats = serde_json::from_value(stats).unwrap();
            super::store(&serde_json::from_value(node).unwrap(), &stats, Paint::PLAIN)
        };
        let disk = json!({"path": "/data/store", "device": "/dev/sda1", "file_system": "ext4"});
        let text = of("open", disk.clone());
        assert_eq!(text.as_deref(), Some("on /dev/sda1 (ext4), /data/store"));
        let text = of("read-only", disk);
        assert_eq!(
            text.as_deref(),
            Some("read-only, on /dev/sda1 (ext4), /data/store")
        );
        let memory = json!({"path": "/run/r", "device": "none", "file_system": "tmpfs"});
        assert_eq!(
            of("diskless", memory).as_deref(),
            Some("diskless, in memory, /run/r")
        );
        assert_eq!(of("closed", json!(null)).as_deref(), Some("closed"));
        assert_eq!(of("open", json!(null)), None, "an older board says nothing");
    }

    #[test]
    fn image_is_shown_with_last_update_outcome() {
        let of = |image: serde_json::Value| {
            let node = json!({"cluster": "home", "hash": "ab", "state": "active", "image": image});
            let node = serde_json::from_value(node).unwrap();
            let lines = super::image(&node, Paint::PLAIN).map(|(name, it)| format!("{name}: {it}"));
            lines.collect::<Vec<_>>()
        };
        let mut image = json!({"board": "rpi4", "version": "0.2.0", "commit": "c".repeat(40),
            "slot": "a", "trial": true});
        assert_eq!(
            of(image.clone()),
            ["Image: 0.2.0 (cccccccc) for rpi4, slot a, on trial"]
        );
        image["last_update"] = json!({"outcome": "back", "version": "0.3.0", "reason": "a panic"});
        let text = of(image)[1].clone();
        assert_eq!(
            text,
            "Last update: 0.3.0 failed and was rolled back: a panic"
        );
        assert_eq!(of(json!(null)).len(), 0, "it was not started from one");
    }

    #[test]
    fn pairing_shows_board_count_and_fingerprint_or_note() {
        let of = |more: serde_json::Value| {
            let mut node = json!({"cluster": "home", "hash": "ab", "state": "active"});
            for (name, value) in more.as_object().unwrap() {
                node[name] = value.clone();
            }
            super::pairing(&serde_json::from_value(node).unwrap(), Paint::PLAIN)
        };
        assert_eq!(
            of(json!({"members": 3, "fingerprint": "012 345"})).as_deref(),
            Some(
                "fingerprint 012 345, 3 boards; if every board shows the same, run `roundel \
                 key confirm`"
            )
        );
        assert_eq!(
            of(json!({"members": 2, "fingerprint": null, "fingerprint_note": "waits for b"})),
            Some("fingerprint waits for b, 2 boards".to_owned())
        );
        assert_eq!(of(json!({"members": 3, "fingerprint": null})), None);
        assert_eq!(of(json!({})), None, "an older board says nothing");
    }

    #[test]
    fn healthy_ring_reports_no_problems() {
        let text = render(json!([node("a", true), node("b", true)]), json!({}));
        assert!(
            text.contains("up 1 min 5 s, at http://10.0.0.1:38400"),
            "{text}"
        );
        assert!(
            text.contains("2 boards of cluster home, all present"),
            "{text}"
        );
        assert!(
            text.contains("yes: 7 keys here, each on 2 boards"),
            "{text}"
        );
        assert!(text.contains("Safe to unplug  yes"), "{text}");
        assert!(text.contains("Problems        none"), "{text}");
    }

    #[test]
    fn single_key_is_counted_in_the_singular() {
        let nodes = json!([node("a", true), node("b", true)]);
        let text = render(nodes, json!({"items": 1, "handover_pending": 1}));
        assert!(text.contains("yes: 1 key here"), "{text}");
        assert!(text.contains("; 1 key waiting"), "{text}");
    }

    #[test]
    fn unplug_caveat_is_shown() {
        let text = render(json!([]), json!({"unplug_caveat": "locks stop"}));
        assert!(text.contains("unplug  yes, but locks stop"), "{text}");
    }

    #[test]
    fn partial_mode_is_labelled_as_neighbourhood() {
        let text = render_in_mode(
            "partial",
            json!([node("a", true), node("b", true)]),
            json!({}),
        );
        let near = "2 boards of cluster home (ring mode partial: only this board and its";
        assert!(text.contains(near), "{text}");
    }

    #[test]
    fn problems_are_shown_with_their_reasons() {
        let text = render(
            json!([node("a", true), node("b", false)]),
            json!({"under_replicated": 3, "safe_to_unplug": false, "unplug_reason": "b is absent",
                "problems": ["b is absent; bring it back", "disk full"], "store": "read-only"}),
        );
        assert!(text.contains("offline: b for 3 s"), "{text}");
        assert!(
            text.contains("no: replicas are missing for 3 of 7 keys"),
            "{text}"
        );
        assert!(text.contains("no: b is absent"), "{text}");
        assert!(
            text.contains("disk full") && text.contains("read-only"),
            "{text}"
        );
    }

    #[test]
    fn diskless_board_is_not_counted_as_replica() {
        let mut diskless = node("c", true);
        diskless["standing"] = json!("diskless");
        let nodes = json!([node("a", true), node("b", true), diskless]);
        let own = render(
            nodes.clone(),
            json!({"store": "diskless", "problems": ["No data partition."]}),
        );
        assert!(
            own.contains("no storage; each key is on 2 other boards"),
            "{own}"
        );
        assert!(own.contains("Store           diskless"), "{own}");
        assert!(own.contains("Safe to unplug  yes"), "{own}");
        let other = render(nodes, json!({}));
        assert!(other.contains("each on 2 boards"), "{other}");
    }

    #[test]
    fn lone_board_reports_no_replication() {
        let text = render(json!([node("a", true)]), json!({}));
        assert!(text.contains("on this board only"), "{text}");
        assert!(text.contains("roundel doctor"), "{text}");
    }
}
