//! `roundel council`: keys that several sites agree on, their proofs, and the council's members.

mod entry;
mod member;
mod proof;
mod status;

use std::time::Duration;

use clap::Subcommand;
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, RpcError};
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped};
use crate::output::progress::Progress;
use roundel_wire::jsonrpc::Code;

/// The reply timeout. A change waits 30 s for its decision, and a busy board may add 10 s.
const REPLY_TIMEOUT: Duration = Duration::from_secs(45);
const CHECK_STATUS: &str = "`roundel council` shows the members and their problems";
const CHECK_OUTCOME: &str = "the change may still be decided; check with `roundel council` or \
                             `roundel council get KEY`";
const LIST_KEYS: &str = "list the keys with `roundel council list`";

/// Arguments of `roundel council`.
#[derive(Debug, clap::Args)]
#[command(
    args_conflicts_with_subcommands = true,
    after_help = "\
A council is a group of sites (see `roundel site`) that agree on a set of keys, even if one of \
them lies. A key belongs to the site that created it. Changes of the members require admin access: \
run the command on a board, or add --key FILE.

Example:
  ann$ roundel council found --as ann
  bob$ roundel council join ann ID
  ann$ roundel council admit bob
  bob$ roundel council put charger/friday-18 bob"
)]
pub struct Args {
    #[command(subcommand)]
    verb: Option<Verb>,
    #[command(flatten)]
    client: ClientArgs,
}

#[derive(Debug, Subcommand)]
enum Verb {
    /// Show the members, open motions and problems (the default).
    Status(ClientArgs),
    /// Found a council with this site as its only member, and print its id.
    Found(member::FoundArgs),
    /// Ask to join the council of a paired site.
    Join(member::JoinArgs),
    /// Open a motion to admit a site, or to give a member new boards.
    Admit(member::AdmitArgs),
    /// Open a motion to remove a member and its keys.
    Dismiss(member::DismissArgs),
    /// Agree to an open motion.
    Agree(member::AgreeArgs),
    /// Let this site vote again after it has stopped. Read `roundel council status` first.
    Resume(ClientArgs),
    /// Leave the council, which removes this site's keys.
    Leave(member::LeaveArgs),
    /// Store a value under a key that is free, or that this site holds.
    Put(entry::PutArgs),
    /// Print the value of a key.
    Get(entry::GetArgs),
    /// Remove a key that this site holds.
    Remove(entry::RemoveArgs),
    /// List the keys with their holders and values.
    List(entry::ListArgs),
    /// Print the keys with their holders and values, and then each change.
    Watch(entry::WatchArgs),
    /// Print a proof of a key's value and holder.
    Prove(proof::ProveArgs),
    /// Check a proof. Needs no ring and no network.
    Verify(proof::VerifyArgs),
}

/// Runs the subcommand.
///
/// # Errors
/// Fails if no board is found, a call fails, or a proof is not valid.
pub async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    match &args.verb {
        None => status::run(&args.client, out).await,
        Some(Verb::Status(client)) => status::run(client, out).await,
        Some(Verb::Found(args)) => member::found(args, out).await,
        Some(Verb::Join(args)) => member::join(args, out).await,
        Some(Verb::Admit(args)) => member::admit(args, out).await,
        Some(Verb::Dismiss(args)) => member::dismiss(args, out).await,
        Some(Verb::Agree(args)) => member::agree(args, out).await,
        Some(Verb::Resume(client)) => member::resume(client, out).await,
        Some(Verb::Leave(args)) => member::leave(args, out).await,
        Some(Verb::Put(args)) => entry::put(args, out).await,
        Some(Verb::Get(args)) => entry::get(args, out).await,
        Some(Verb::Remove(args)) => entry::remove(args, out).await,
        Some(Verb::List(args)) => entry::list(args, out).await,
        Some(Verb::Watch(args)) => entry::watch(args, out).await,
        Some(Verb::Prove(args)) => proof::prove(args, out).await,
        Some(Verb::Verify(args)) => proof::verify(args, out),
    }
}

async fn connect(client: &ClientArgs) -> Result<Client, Failure> {
    let board = target::connect(client).await?;
    Ok(board.with_answer_time_max(REPLY_TIMEOUT))
}

/// Calls a method of the council, which may wait for the other sites.
async fn call<T: DeserializeOwned>(
    board: &mut Client,
    method: &str,
    params: &impl Serialize,
) -> Result<T, Failure> {
    let progress = Progress::new("waiting for the council", "", None);
    let result = progress.during(board.call_as(method, params)).await;
    result.map_err(failure_of)
}

/// Converts the error of a council method. The usual next steps would lead to the ring's own keys
/// and boards. The reason may quote another site, and is escaped.
fn failure_of(error: RpcError) -> Failure {
    let answer = match &error {
        RpcError::Answer(answer) => answer.clone(),
        RpcError::Silent { .. } | RpcError::Broken { .. } => {
            let next = "check with `roundel council` or `roundel council get KEY` whether a change \
                        was made";
            return Failure::from(error).with_next(next);
        }
        _ => return error.into(),
    };
    let mut failure = Failure::from(error);
    if answer.code == Code::BadDestination.number() {
        failure = failure.with_kind(Kind::NotFound);
    }
    let usual = match failure.kind() {
        Kind::Unauthorised => return failure,
        Kind::Unmet => "`roundel council get --json KEY` shows the key's holder and version",
        Kind::NotFound => LIST_KEYS,
        _ if answer.data["outcome"] == "unknown" => CHECK_OUTCOME,
        _ => CHECK_STATUS,
    };
    let reason = escaped(answer.data["reason"].as_str().unwrap_or(&answer.message));
    let (what, next) = reason.rsplit_once("; ").unwrap_or((&reason, usual));
    failure.with_what(what).with_next(next)
}
