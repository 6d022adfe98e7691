//! The ring's former boards, and `roundel key reset`, with which a revoked board starts afresh.

use std::io::Write;

use serde::Deserialize;
use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::shape::{ClusterState, short};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::nodes;
use crate::output::out::{Out, escaped};

const NAME_REMEDY: &str =
    "`roundel nodes` lists the boards, and `roundel key show` the former ones";
const DROPPED: &str = "\
A reset board keeps its keys, files and password. It drops the old ring's S3 keys, tokens, \
webhooks, share links, certificates, scripts, devices, notifications, sites and address, so \
backups to it fail until you set them up again. It leaves roundel.local to the old ring until that \
has been off for an hour.";

/// Arguments of `roundel key reset`.
#[derive(Debug, clap::Args)]
#[command(after_help = DROPPED)]
pub(super) struct ResetArgs {
    /// Ask the ring to accept the board again.
    #[arg(long)]
    join: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// A board that the ring lists, or has listed.
#[derive(Deserialize)]
pub(super) struct KnownBoard {
    id: String,
    name: Option<String>,
    state: String,
}

impl KnownBoard {
    pub(super) fn describe(&self) -> String {
        let name = self.name.as_deref().unwrap_or("unnamed");
        escaped(&format!("{name} ({}), {}", short(&self.id), self.state))
    }
}

/// Returns the removed and revoked boards.
pub(super) async fn former_boards(board: &mut Client) -> Vec<KnownBoard> {
    let result = board.call_as("get_former_nodes", &json!({})).await;
    let result: serde_json::Value = result.unwrap_or_default();
    Vec::deserialize(&result["nodes"]).unwrap_or_default()
}

/// Returns the id of the one present or former board that matches.
pub(super) async fn find_board(board: &mut Client, query: &str) -> Result<String, Failure> {
    let state: ClusterState = board.call_as("get_cluster_state", &json!({})).await?;
    let mut all = former_boards(board).await;
    all.extend(state.cluster.nodes.into_iter().map(|node| KnownBoard {
        id: node.hash,
        name: node.name,
        state: if node.alive { "online" } else { "offline" }.into(),
    }));
    let namesakes = all.iter().filter(|it| it.name.as_deref() == Some(query));
    let namesakes = Vec::from_iter(namesakes.map(KnownBoard::describe));
    if namesakes.len() > 1 {
        let what = format!(
            "more than one board has this name: {}",
            namesakes.join("; ")
        );
        return Err(Failure::usage(what, "give the id of the one that you mean"));
    }
    let names = all.iter().map(|it| (it.id.as_str(), it.name.as_deref()));
    nodes::find_board(names, query, NAME_REMEDY)
}

/// Resets a revoked board.
pub(super) async fn reset(args: &ResetArgs, out: &mut Out) -> Result<(), Failure> {
    let mut board = target::connect(&args.client).await?;
    let node: serde_json::Value = board.call_as("get_node_state", &json!({})).await?;
    if node["activity"] != "out" {
        let what = format!("the board at {} is not revoked", board.address());
        return Err(Failure::new(
            Kind::Failed,
            what,
            "run this on the revoked board",
        ));
    }
    let (method, text) = match args.join {
        true => (
            "ask_to_join",
            "accept it on the ring's web page, or with `roundel key accept`",
        ),
        false => (
            "start_new_ring",
            "it is now a ring of its own, with a new cluster key",
        ),
    };
    let result = board.call(method, &json!({})).await?;
    Ok(match args.client.json {
        true => writeln!(out, "{}", result.get()),
        false => writeln!(out, "the board restarts with a new id; {text}\n{DROPPED}"),
    }?)
}
