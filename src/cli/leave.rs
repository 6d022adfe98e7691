//! `roundel leave`: takes a board out of its ring.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::check;
use super::client::args::ClientArgs;
use super::client::target;
use super::failure::Failure;
use super::output::out::{Out, counted, note};
use super::output::progress::Progress;
use roundel_service::method::ring::Left;

/// The reply timeout. A leave lasts as long as the other boards need to read their disks.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(7 * 24 * 3_600);

/// Arguments of `roundel leave`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The other boards first verify their data, which can take hours. The board then hands over what \
they lack and leaves the ring. After Ctrl-C the leave goes on; run the command again to wait for it.

With --immediate, the board stops at once without notifying the others. They treat it as \
offline, and restore its replicas only after it has been removed (`roundel nodes --forget`).

A board that has left joins again when it restarts, or with `roundel join`. It keeps its files and \
the cluster key. Before you give it away, run `roundel erase`.")]
pub struct Args {
    /// Leave at once, without handing over data or notifying the other boards.
    #[arg(long)]
    immediate: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Makes the board leave, and prints how many items it handed off.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let client = target::connect(&args.client).await?;
    let mut client = client.with_answer_time_max(LEAVE_TIMEOUT);
    let mode = if args.immediate {
        "immediate"
    } else {
        "orderly"
    };
    if !args.immediate
        && let Ok(state) = client.fetch("get_data_state").await
    {
        check::unknown(&state).for_each(|it| note(&format!("cannot verify the data of {it}")));
    }
    let params = json!({"mode": mode});
    let call = client.call("leave_ring", &params);
    let result = Progress::new("verifying and handing over", "", None)
        .during(call)
        .await?;
    if args.client.json {
        return Ok(writeln!(out, "{}", result.get())?);
    }
    match serde_json::from_str::<Left>(result.get()) {
        Ok(left) if !left.to.is_empty() => {
            let items = counted(left.transferred, "item");
            let boards = counted(left.to.len(), "other board");
            writeln!(out, "left the ring; handed over {items} to {boards}")?;
        }
        _ => writeln!(out, "left the ring")?,
    }
    note("the board still has its files and the cluster key; `roundel erase` overwrites them");
    Ok(())
}
