//! `roundel nodes`: lists the boards of the ring; `--forget` removes one.

mod failover;
mod removal;

use std::io::Write;

use serde_json::json;

use super::client::args::ClientArgs;
use super::client::roster::{self, is_diskless, short};
use super::client::rpc::Client;
use super::client::target;
use super::failure::{Failure, Kind};
use super::file::state;
use super::output::out::{Out, Paint, escaped, format_ms, note, table};
use super::output::picture::Mark;
use roundel_base::id::Id;
use roundel_service::method::state::{Cluster, Member};
use roundel_service::method::strong::StrongState;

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
    let state: StrongState = client.fetch("get_strong_state").await.ok()?;
    let absent = state.absent.iter().map(|id| (id.as_str(), None));
    find_board(absent, query, NAME_REMEDY).ok()
}

/// Finds a board that has been removed from the roster but that the freeing of space waits for.
async fn find_awaited(client: &mut Client, query: &str) -> Result<String, Failure> {
    let files = state::space(client).await;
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
    let all = client.cluster().await?;
    let mut members = all.nodes.clone();
    // A board that runs without its disk, or a replacement, may have the offline one's name.
    let is_meant = |it: &Member| !it.alive && it.node.name.as_deref() == Some(query);
    if members.iter().any(is_meant) {
        members.retain(is_meant);
    }
    let id = match find_board(ids_and_names(&members), query, NAME_REMEDY) {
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
        let removed = ids_and_names(&members).find(|it| it.0 == id);
        let name = removed.and_then(|it| it.1).unwrap_or(query);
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
                 NEW_BUCKET --as-of TIME`, with a time before the removal. For a single share \
                 without history, use --old in place of --as-of",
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
    let (cluster, this) = fetch_sorted(&mut client).await?;
    print_table(&cluster, &this, out)
}

/// Returns the ring with its boards sorted by id, and the id of the queried board.
pub(super) async fn fetch_sorted(client: &mut Client) -> Result<(Cluster, String), Failure> {
    let this = client.node_state().await?.node.hash;
    let mut cluster = client.cluster().await?;
    cluster.nodes.sort_by(|a, b| a.node.hash.cmp(&b.node.hash));
    Ok((cluster, this))
}

/// Prints the table of the boards, with a note if it does not cover the whole ring.
pub(super) fn print_table(cluster: &Cluster, this: &str, out: &mut Out) -> Result<(), Failure> {
    write!(out, "{}", format_table(&cluster.nodes, this, out.paint))?;
    if let Some(caveat) = roster::caveat(cluster) {
        writeln!(out, "{caveat}")?;
    }
    Ok(())
}

/// Returns the marker for `member`. `this` is the id of the queried board.
pub(super) fn mark(member: &Member, this: &str) -> Mark {
    match (member.node.hash == this, member.alive, member.suspect) {
        (true, ..) => Mark::This,
        (_, false, _) => Mark::Dead,
        (_, true, true) => Mark::Suspect,
        _ if is_diskless(member) => Mark::Diskless,
        _ => Mark::Alive,
    }
}

/// Describes a board's state in a few words.
pub(super) fn describe_state(member: &Member) -> String {
    match (member.alive, member.suspect, member.standing.as_str()) {
        (false, ..) => match &member.giving_up {
            Some(it) => format!("offline, {}", roster::describe_removal(it)),
            None => "offline".to_owned(),
        },
        _ if member.clone.is_some() => {
            let at = member.clone.as_deref().map(escaped).unwrap_or_default();
            format!("a clone of its SD card is running at {at}")
        }
        (true, true, _) => "suspected".to_owned(),
        (true, false, "" | "member") => escaped(&member.node.state),
        (true, false, standing) => escaped(standing),
    }
}

/// Formats a table with one row for each board, numbered in the given order.
fn format_table(nodes: &[Member], this: &str, paint: Paint) -> String {
    let header = [
        "#", "", "NAME", "ID", "ADDRESS", "STATE", "SINCE", "VERSION",
    ];
    let rows = nodes.iter().enumerate().map(|(index, member)| {
        let state = match member.alive && !member.suspect && is_diskless(member) {
            true => paint.bad(&describe_state(member)),
            false => describe_state(member),
        };
        vec![
            (index + 1).to_string(),
            mark(member, this).sign().to_string(),
            escaped(&roster::label(&member.node)),
            short(&member.node.hash),
            roster::address(&member.node).unwrap_or_else(|| "unknown".to_owned()),
            state,
            format_ms(member.for_ms),
            escaped(member.node.version.as_deref().unwrap_or_default()),
        ]
    });
    table(&header, rows, paint)
}

/// The next step to suggest when no board of the ring has the given name.
pub(super) const NAME_REMEDY: &str =
    "give a name or at least 4 digits of an id, as listed by `roundel nodes`";

/// Returns the boards' ids and names, for [`find_board`].
pub(super) fn ids_and_names(nodes: &[Member]) -> impl Iterator<Item = (&str, Option<&str>)> {
    nodes
        .iter()
        .map(|member| (member.node.hash.as_str(), member.node.name.as_deref()))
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

    fn node(name: &str, id: char, alive: bool) -> Member {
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
