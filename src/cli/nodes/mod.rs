//! `roundel nodes`: lists the boards of the ring; `--forget` removes one.

mod failover;
mod removal;

use std::io::Write;

use serde_json::{Value, json};

use super::client::args::ClientArgs;
use super::client::rpc::Client;
use super::client::shape::{ClusterState, Node, NodeState, short};
use super::client::target;
use super::failure::{Failure, Kind};
use super::file::state::{self, FileState};
use super::output::out::{Out, Paint, escaped, format_ms, note, table};
use super::output::picture::Mark;
use roundel_base::id::Id;

/// Arguments of `roundel nodes`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The second column marks each board: @ the one that answered, o online, ? suspected, ! without \
storage, x offline.

Use --forget for a board that will not come back. Make sure it is powered off first. The other \
boards take over its keys and restore the missing replicas. --forget also ends the wait for a \
board that was removed automatically, so that the space of deleted files is freed. To remove a \
board that is still running, use `roundel leave` instead. If a board that you have removed does \
come back, you have to accept it.")]
pub struct Args {
    /// Permanently remove this offline board from the ring. Give its name, its id, or at least the
    /// first 4 digits of the id.
    #[arg(long, value_name = "ID|NAME")]
    forget: Option<String>,
    /// With --forget or --carry-on: do not ask, even if data could be lost.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    failover: failover::Options,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Finds a board that has been removed from the roster but that strong keys still wait for.
async fn find_removed_voter(client: &mut Client, query: &str) -> Option<String> {
    let state: Value = client.call_as("get_strong_state", &json!({})).await.ok()?;
    let absent = state["absent"].as_array()?.iter().filter_map(Value::as_str);
    find_board(absent.map(|id| (id, None)), query, NAME_REMEDY).ok()
}

/// Finds a board that has been removed from the roster but that the freeing of space waits for.
async fn find_awaited(client: &mut Client, query: &str) -> Result<String, Failure> {
    let files = FileState::parse(state::fetch(client).await.as_deref());
    // The name of a removed board is followed by the start of its id, in parentheses.
    let boards = files.awaited.iter().map(|board| {
        let name = board.name.rsplit_once(" (").map(|(name, _)| name);
        (board.id.as_str(), name.or(Some(&board.name)))
    });
    find_board(boards, query, NAME_REMEDY)
}

/// Removes the board that `query` names.
async fn forget(
    client: &mut Client,
    query: &str,
    args: &Args,
    out: &mut Out,
) -> Result<(), Failure> {
    let mut state: ClusterState = client.call_as("get_cluster_state", &json!({})).await?;
    let all = state.cluster.clone();
    // A board that runs without its disk, or a replacement, may have the offline one's name.
    let is_meant = |it: &Node| !it.alive && it.name.as_deref() == Some(query);
    if state.cluster.nodes.iter().any(is_meant) {
        state.cluster.nodes.retain(is_meant);
    }
    let id = match find_board(ids_and_names(&state.cluster.nodes), query, NAME_REMEDY) {
        Err(unknown) if unknown.kind() == Kind::NotFound => {
            match find_removed_voter(client, query).await {
                Some(id) => id,
                None => find_awaited(client, query).await?,
            }
        }
        found => found?,
    };
    if !args.yes {
        removal::confirm(client, &all, &id).await?;
    }
    let result = client.call("remove_node", &json!({"node": id})).await?;
    if args.client.json {
        writeln!(out, "{}", result.get())?;
    } else {
        let removed = state.cluster.nodes.iter().find(|node| node.hash == id);
        let name = removed
            .and_then(|node| node.name.as_deref())
            .unwrap_or(query);
        writeln!(
            out,
            "removed {} ({}) from the ring",
            escaped(name),
            short(&id)
        )?;
        out.flush()?;
        note(&format!(
            "if it was lost or stolen, also run `roundel key revoke {}`",
            short(&id)
        ));
        note(
            "keep its disk until `roundel status` shows no problems and you have checked \
                 your newest files. What it stored alone is only there. If you have an off-site \
                 copy, that keeps it for a while: run `roundel site restore SITE SHARE --to \
                 NEW_BUCKET`, and again with --old",
        );
    }
    Ok(())
}

/// Lists the boards, or removes one.
///
/// # Errors
/// Fails if no board is found or a call fails, and with "not found" if the board to remove is
/// unknown.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    if args
        .failover
        .run(&mut client, (args.client.json, args.yes), out)
        .await?
    {
        return Ok(());
    }
    if let Some(query) = &args.forget {
        return forget(&mut client, query, &args, out).await;
    }
    if args.client.json {
        let result = client.call("get_cluster_state", &json!({})).await?;
        return Ok(writeln!(out, "{}", result.get())?);
    }
    let this: NodeState = client.call_as("get_node_state", &json!({})).await?;
    let mut state: ClusterState = client.call_as("get_cluster_state", &json!({})).await?;
    state.cluster.nodes.sort_by(|a, b| a.hash.cmp(&b.hash));
    write!(
        out,
        "{}",
        format_table(&state.cluster.nodes, &this.hash, out.paint)
    )?;
    if let Some(caveat) = state.cluster.caveat() {
        writeln!(out, "{caveat}")?;
    }
    Ok(())
}

/// Returns the marker for `node`. `this` is the id of the queried board.
pub(super) fn mark(node: &Node, this: &str) -> Mark {
    match (node.hash == this, node.alive, node.suspect) {
        (true, ..) => Mark::This,
        (_, false, _) => Mark::Dead,
        (_, true, true) => Mark::Suspect,
        _ if node.is_diskless() => Mark::Diskless,
        _ => Mark::Alive,
    }
}

/// Describes a board's state in a few words.
pub(super) fn describe_state(node: &Node) -> String {
    match (node.alive, node.suspect, node.standing.as_str()) {
        (false, ..) => match &node.giving_up {
            Some(it) => format!("offline, {}", it.describe()),
            None => "offline".to_owned(),
        },
        _ if node.clone.is_some() => {
            let at = node.clone.as_deref().map(escaped).unwrap_or_default();
            format!("a clone of its SD card is running at {at}")
        }
        (true, true, _) => "suspected".to_owned(),
        (true, false, "" | "member") => escaped(&node.state),
        (true, false, standing) => escaped(standing),
    }
}

/// Formats a table with one row for each board, numbered in the given order.
pub(super) fn format_table(nodes: &[Node], this: &str, paint: Paint) -> String {
    let header = [
        "#", "", "NAME", "ID", "ADDRESS", "STATE", "SINCE", "VERSION",
    ];
    let mut rows = vec![header.map(str::to_owned).to_vec()];
    rows.extend(nodes.iter().enumerate().map(|(index, node)| {
        let state = match node.alive && !node.suspect && node.is_diskless() {
            true => paint.bad(&describe_state(node)),
            false => describe_state(node),
        };
        vec![
            (index + 1).to_string(),
            mark(node, this).sign().to_string(),
            escaped(&node.label()),
            short(&node.hash),
            node.address().unwrap_or_else(|| "unknown".to_owned()),
            state,
            format_ms(node.for_ms),
            node.version.as_deref().map(escaped).unwrap_or_default(),
        ]
    }));
    table(&rows, paint)
}

/// The next step to suggest when no board of the ring has the given name.
pub(super) const NAME_REMEDY: &str =
    "give a name or at least 4 digits of an id, as listed by `roundel nodes`";

/// Returns the boards' ids and names, for [`find_board`].
pub(super) fn ids_and_names(nodes: &[Node]) -> impl Iterator<Item = (&str, Option<&str>)> {
    nodes
        .iter()
        .map(|node| (node.hash.as_str(), node.name.as_deref()))
}

/// Resolves a full id, an id prefix or a name to the id of the one board that matches.
///
/// # Errors
/// "Not found" with the next step `next` if no board matches; a usage error if several do.
pub(super) fn find_board<'a>(
    boards: impl Iterator<Item = (&'a str, Option<&'a str>)>,
    query: &str,
    next: &'static str,
) -> Result<String, Failure> {
    if let Ok(id) = query.parse::<Id>() {
        return Ok(id.to_string());
    }
    let lower = query.to_ascii_lowercase();
    let mut matching = boards
        .filter(|(id, name)| *name == Some(query) || (lower.len() >= 4 && id.starts_with(&lower)));
    match (matching.next(), matching.next()) {
        (Some((id, _)), None) => Ok(id.to_owned()),
        (None, _) => Err(Failure::new(
            Kind::NotFound,
            format!("no board matches '{}'", escaped(query)),
            next,
        )),
        _ => Err(Failure::usage(
            format!("more than one board matches '{}'", escaped(query)),
            "give more digits of the id; `roundel nodes --json` shows the full ids",
        )),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn node(name: &str, id: char, alive: bool) -> Node {
        serde_json::from_value(json!({
            "name": name, "hash": id.to_string().repeat(64), "addr": "10.0.0.1", "port": 38400,
            "state": if alive { "active" } else { "stop" }, "standing": "member",
            "alive": alive, "for_ms": 5000, "version": "0.1.0",
        }))
        .unwrap()
    }

    #[test]
    fn board_is_found_by_name_or_id_prefix() {
        let nodes = [node("attic", 'a', true), node("cellar", 'b', true)];
        let find_board =
            |nodes, query: &str| super::find_board(ids_and_names(nodes), query, NAME_REMEDY);
        assert_eq!(find_board(&nodes, "cellar").unwrap(), "b".repeat(64));
        assert_eq!(find_board(&nodes, "AAAA").unwrap(), "a".repeat(64));
        assert_eq!(find_board(&nodes, &"C".repeat(64)).unwrap(), "c".repeat(64));
        assert_eq!(find_board(&nodes, "aaa").unwrap_err().exit_code(), 3);
        assert_eq!(find_board(&nodes, "roof").unwrap_err().exit_code(), 3);
    }

    #[test]
    fn ambiguous_name_is_a_usage_error() {
        let nodes = [node("attic", 'a', true), node("attic", 'b', true)];
        let picked = find_board(ids_and_names(&nodes), "attic", NAME_REMEDY);
        assert_eq!(picked.unwrap_err().exit_code(), 2);
    }

    #[test]
    fn diskless_board_is_coloured_and_columns_stay_aligned() {
        let mut nodes = [node("attic", 'a', true), node("cellar", 'b', true)];
        nodes[1].standing = "diskless".to_owned();
        let plain = format_table(&nodes, &"a".repeat(64), Paint::PLAIN);
        assert!(
            plain.lines().nth(2).unwrap().starts_with("2  !  cellar"),
            "{plain}"
        );
        let coloured = format_table(&nodes, &"a".repeat(64), Paint::COLOURED);
        let fault = Paint::COLOURED.bad("diskless");
        assert!(coloured.contains(&fault), "{coloured}");
        let since = |text: &str| text.lines().nth(2).unwrap().replace(&fault, "diskless");
        assert_eq!(since(&coloured), since(&plain));
    }

    #[test]
    fn table_marks_queried_and_offline_boards() {
        let nodes = [node("attic", 'a', true), node("cellar", 'b', false)];
        let table = format_table(&nodes, &"a".repeat(64), Paint::PLAIN);
        let lines: Vec<&str> = table.lines().collect();
        assert!(lines[1].starts_with("1  @  attic"), "{table}");
        assert!(lines[2].starts_with("2  x  cellar"), "{table}");
        assert!(
            lines[2].contains("offline") && lines[2].contains("5 s"),
            "{table}"
        );
    }
}
