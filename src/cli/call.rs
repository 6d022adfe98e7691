//! `roundel call`: calls any JSON-RPC method, including those without a verb of their own.

use std::io::Write;

use serde_json::value::RawValue;

use super::client::args::ClientArgs;
use super::client::rpc::Route;
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, one_line};

/// The next step after a refusal, which may have come from either ring.
const SITE_REFUSAL: &str = "the call needs the scope write here, and the other ring's owner must \
                            allow it with `roundel site set SITE --allow SCOPE`";

/// Arguments of `roundel call`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  roundel call get_node_stats
  roundel call find_ring_successor '{\"key\": \"lamp\"}'
  roundel call echo '{\"a\": 1}' --dest '*'
  roundel call get_node_state --dest ID --forward
  roundel call get_node_stats --dest @aunt")]
pub struct Args {
    /// The name of the method.
    method: String,
    /// The parameters, as a JSON object or array. Scripts and aliases accept any JSON.
    #[arg(value_name = "PARAMS", default_value = "{}")]
    params: String,
    /// Where to run the method: `.` (this board), `?` (any board), `*` (all boards), `key:KEY` (the
    /// board responsible for KEY), a board's id, or at another site `@SITE` (any board),
    /// `@SITE/ID` or `@SITE/*`.
    #[arg(long, value_name = "DEST")]
    dest: Option<String>,
    /// Let the board forward the call to its destination instead of redirecting you.
    #[arg(long)]
    forward: bool,
    /// Run the method on this many boards.
    #[arg(long, value_name = "COUNT")]
    quorum: Option<usize>,
    /// Run the method only if this JavaScript expression is true. It can use `params`.
    #[arg(long, value_name = "JS")]
    cond: Option<String>,
    /// Dry run: show what would change, without changing anything.
    #[arg(long)]
    dry: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Calls the method and prints its result unchanged.
///
/// # Errors
/// A usage error if the parameters are not JSON. Also fails if no board is found or the call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let next = "enclose the JSON in single quotes: '{\"key\": \"lamp\"}'";
    let params: Box<RawValue> = serde_json::from_str(&args.params)
        .map_err(|error| Failure::usage(format!("the parameters are not JSON: {error}"), next))?;
    let mut client = target::connect(&args.client).await?;
    let route = Route {
        dest: args.dest,
        forward: args.forward,
        cond: args.cond,
        quorum: args.quorum,
        dry: args.dry,
    };
    let result = client.call_routed(&args.method, &params, &route).await;
    let is_for_site = route.dest.is_some_and(|dest| dest.starts_with('@'));
    let result = result.map_err(|error| match Failure::from(error) {
        failure if is_for_site && failure.kind() == Kind::Unauthorised => {
            failure.with_next(SITE_REFUSAL)
        }
        failure => failure,
    })?;
    if args.client.json {
        writeln!(out, "{}", one_line(result.get()))?;
    } else {
        writeln!(out, "{}", result.get())?;
    }
    Ok(())
}
