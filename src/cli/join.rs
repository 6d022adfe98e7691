//! `roundel join`: makes a board join another board's ring when discovery cannot find it.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::client::args::ClientArgs;
use super::client::roster::short;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, escaped};
use super::output::progress::Progress;
use roundel_service::method::ring::{Joined, Node};

/// The reply timeout. It is long because the board fetches its key ranges before it replies.
const JOIN_TIMEOUT: Duration = Duration::from_secs(120);

/// Arguments of `roundel join`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Boards with the same cluster name on one LAN join each other automatically. Use this command if \
the network does not carry multicast. The board that joins is the one on this machine, or the \
one given by --node.

Example:
  roundel join 192.168.1.20:38400")]
pub struct Args {
    /// The address or URL of any board in the ring to join. The default port is 38400.
    #[arg(value_name = "HOST:PORT")]
    address: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Makes the board join, and prints its predecessor and successor.
///
/// # Errors
/// Fails if the address is invalid, no board is found or the call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    // An invalid address is reported before the search for a board.
    target::look_up(&args.address).await?;
    let client = target::connect(&args.client).await?;
    let sponsor = target::resolve_for(&args.address, client.address()).await?;
    let mut client = client.with_answer_time_max(JOIN_TIMEOUT);
    let params = json!({"sponsoring_node": sponsor.to_string()});
    let call = client.call("join_ring", &params);
    let result = Progress::new("joining", "", None).during(call).await?;
    if args.client.json {
        return Ok(writeln!(out, "{}", result.get())?);
    }
    match serde_json::from_str::<Joined>(result.get()) {
        Ok(joined) => {
            let label = |it: &Node| escaped(it.name.as_deref().unwrap_or(&short(&it.id)));
            let next = joined.successors.first().map_or("itself".into(), label);
            let previous = label(&joined.predecessor);
            writeln!(out, "joined the ring between {previous} and {next}")?;
        }
        Err(_) => writeln!(out, "joined the ring")?,
    }
    Ok(())
}
