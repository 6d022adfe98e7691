//! `roundel key join` and `apart`: the two answers to another ring of this name on the LAN.

use std::io::Write;

use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_base::health::COST_OF_JOINING;
use roundel_service::setting::separate::KeptApart;

/// Arguments of `roundel key join`.
#[derive(Debug, clap::Args)]
pub(super) struct JoinArgs {
    /// Do not ask.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel key apart`.
#[derive(Debug, clap::Args)]
pub(super) struct ApartArgs {
    /// Report all other rings again.
    #[arg(long)]
    undo: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Makes a board that is alone ask to join another ring.
pub(super) async fn join(args: &JoinArgs, out: &mut Out) -> Result<(), Failure> {
    let mut board = target::connect(&args.client).await?;
    note(COST_OF_JOINING);
    if !args.yes {
        let address = board.address();
        crate::remove::ask(&format!("Let the board at {address} join another ring?"))?;
    }
    let result = board.call("ask_to_join", &json!({})).await?;
    let text = "accept the board on the other ring's web page, or with `roundel key accept`";
    Ok(out.report(args.client.json, result, text)?)
}

/// Ends the report of the other rings that are on the LAN now, or starts it again.
pub(super) async fn keep_apart(args: &ApartArgs, out: &mut Out) -> Result<(), Failure> {
    let mut board = target::connect(&args.client).await?;
    let params = json!({"undo": args.undo});
    let result: Parsed<KeptApart> = board.call_as("keep_apart", &params).await?;
    let names = result.typed.names.join(", ");
    let text = match (args.client.json, args.undo) {
        (true, _) => result.json.to_string(),
        (false, true) => "other rings are reported again".to_owned(),
        _ if names.is_empty() => "this board sees no other ring; nothing was changed".to_owned(),
        _ => format!("no longer reported: the ring of {}", escaped(&names)),
    };
    Ok(writeln!(out, "{text}")?)
}
