//! The ring's former boards, and `roundel key reset`, with which a revoked board starts afresh.

use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::roster::short;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::nodes;
use crate::output::out::{Out, escaped};
use roundel_service::erasure::former::{FormerNode, FormerNodes};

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

/// Describes a board that the ring lists, or has listed.
pub(super) fn describe(board: &FormerNode) -> String {
    let name = board.name.as_deref().unwrap_or("unnamed");
    escaped(&format!("{name} ({}), {}", short(&board.id), board.state))
}

/// Returns the removed and revoked boards.
pub(super) async fn former_boards(board: &mut Client) -> Vec<FormerNode> {
    let result = board.fetch::<FormerNodes>("get_former_nodes").await;
    result.unwrap_or_default().nodes
}

/// Returns the id of the one present or former board that matches.
pub(super) async fn find_board(board: &mut Client, query: &str) -> Result<String, Failure> {
    let cluster = board.cluster().await?;
    let mut all = former_boards(board).await;
    all.extend(cluster.nodes.into_iter().map(|it| FormerNode {
        id: it.node.hash,
        name: it.node.name,
        state: if it.alive { "online" } else { "offline" }.into(),
        ..FormerNode::default()
    }));
    let namesakes = all.iter().filter(|it| it.name.as_deref() == Some(query));
    let namesakes = Vec::from_iter(namesakes.map(describe));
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
    if board.node_state().await?.activity != "out" {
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
    let text = format!("the board restarts with a new id; {text}\n{DROPPED}");
    Ok(out.report(args.client.json, result, &text)?)
}
