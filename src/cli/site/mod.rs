//! `roundel site`: pairs the ring with other rings, and keeps off-site copies.

mod copy;
mod key;
mod list;
mod pairing;
mod restore;
mod ring;
mod setting;
mod size;
mod state;

use std::io::Write;
use std::time::Duration;

use clap::Subcommand;
use serde::de::DeserializeOwned;
use serde_json::Value;

use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, RpcError};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped};
use roundel_site::result::SiteList;
use roundel_wire::jsonrpc::Code;

pub(crate) use list::ago;

const GET_SITES: &str = "get_sites";
/// The share that stands for the whole ring.
const EVERYTHING: &str = "*";
/// The share of all keys. In a whole ring, it includes the strong keys and the scripts.
const KEYS: &str = "keys:";

/// Arguments of `roundel site`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
A site is another ring, such as one at a relative's home. Both rings need a confirmed cluster key. \
Changes require admin access: run the command on a board, or add --key FILE.

Example:
  home$ roundel site invite aunt --reach home.example.net
  aunt$ roundel site add INVITATION
  home$ roundel site share aunt
  home$ roundel site sheet aunt
  aunt$ roundel site keep home --max 200G"
)]
pub struct Args {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the sites, and the progress of the copies in both directions (the default).
    List(ClientArgs),
    /// Print an invitation with which another ring pairs with this one.
    Invite(pairing::InviteArgs),
    /// Pair with the ring that made an invitation.
    Add(pairing::AddArgs),
    /// Let a site copy this whole ring, or a part of it.
    Share(setting::ShareArgs),
    /// Print the recovery sheet, with the key of a site's encrypted copy of this ring.
    Sheet(key::SheetArgs),
    /// Ask a site to bring its copy of this ring up to date.
    CopyNow(setting::CopyNowArgs),
    /// Change a site's rights, rate or addresses.
    Set(setting::SetArgs),
    /// Keep a copy of what a site shares, or change that copy.
    Keep(copy::Args),
    /// Fetch this ring's data back from a site that keeps a copy of it.
    Restore(restore::Args),
    /// End the pairing with a site. Its copies stay, as ordinary buckets.
    Remove(pairing::RemoveArgs),
}

impl Args {
    fn client(&self) -> &ClientArgs {
        match &self.verb {
            None => &self.client,
            Some(Verb::List(client)) => client,
            Some(Verb::Invite(args)) => &args.client,
            Some(Verb::Add(args)) => &args.client,
            Some(Verb::Share(args)) => &args.client,
            Some(Verb::Sheet(args)) => &args.client,
            Some(Verb::CopyNow(args)) => &args.client,
            Some(Verb::Set(args)) => &args.client,
            Some(Verb::Keep(args)) => &args.client,
            Some(Verb::Restore(args)) => &args.client,
            Some(Verb::Remove(args)) => &args.client,
        }
    }
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if no board is found, a call fails, or a restore cannot finish.
pub async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let board = &mut target::connect(args.client()).await?;
    match &args.verb {
        None | Some(Verb::List(_)) => list::run(board, args.client().json, out).await,
        Some(Verb::Invite(args)) => pairing::invite(board, args, out).await,
        Some(Verb::Add(args)) => pairing::add(board, args, out).await,
        Some(Verb::Share(args)) => setting::share(board, args, out).await,
        Some(Verb::Sheet(args)) => key::sheet(board, args, out).await,
        Some(Verb::CopyNow(args)) => setting::copy_now(board, args, out).await,
        Some(Verb::Set(args)) => setting::set(board, args, out).await,
        Some(Verb::Keep(args)) => copy::run(board, args, out).await,
        Some(Verb::Restore(args)) => restore::run(board, args, out).await,
        Some(Verb::Remove(args)) => pairing::remove(board, args, out).await,
    }
}

async fn sites(board: &mut Client) -> Result<SiteList, Failure> {
    board.fetch(GET_SITES).await.map_err(failure_of)
}

/// Calls a method. Members of `params` that are null are left out.
async fn call<T: DeserializeOwned>(
    board: &mut Client,
    method: &str,
    mut params: Value,
) -> Result<T, Failure> {
    if let Some(members) = params.as_object_mut() {
        members.retain(|_, value| !value.is_null());
    }
    board.call_as(method, &params).await.map_err(failure_of)
}

/// Prints a method's result as JSON, or else the text that describes it.
pub(crate) fn report(
    result: &Value,
    text: &str,
    client: &ClientArgs,
    out: &mut Out,
) -> Result<(), Failure> {
    out.report(client.json, result, &escaped(text))?;
    // Notes about the next step follow on standard error.
    Ok(out.flush()?)
}

/// Converts the error of a site method. Its reason may quote another site, and is escaped.
fn failure_of(error: RpcError) -> Failure {
    const CHECK: &str = "`roundel site` shows the sites and their problems";
    let (code, reason) = match &error {
        RpcError::Answer(answer) => (answer.code, answer.data["reason"].as_str().map(escaped)),
        RpcError::Silent { .. } | RpcError::Broken { .. } => {
            let next = "check with `roundel site` whether the change was made";
            return Failure::from(error).with_next(next);
        }
        _ => return error.into(),
    };
    let mut failure = Failure::from(error);
    if code == Code::BadDestination.number() {
        failure = failure.with_kind(Kind::NotFound);
    }
    match reason.filter(|_| failure.kind() != Kind::Unauthorised) {
        Some(reason) => {
            let (what, next) = reason.rsplit_once("; ").unwrap_or((&reason, CHECK));
            failure.with_what(what).with_next(next)
        }
        None => failure,
    }
}

/// Repeats a request for three seconds while it finds nothing. A site announces a new share or its
/// copies a moment after the command that has changed them, which a script does not wait for.
async fn retry_until_announced<T>(
    mut request: impl AsyncFnMut() -> Result<T, Failure>,
) -> Result<T, Failure> {
    for _ in 0..6 {
        match request().await {
            Err(failure) if failure.kind() == Kind::NotFound => {}
            outcome => return outcome,
        }
        tokio::time::sleep(Duration::from_millis(500)).await;
    }
    request().await
}
