//! `roundel leave`: takes a board out of its ring.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::client::args::ClientArgs;
use super::client::shape::Left;
use super::client::target;
use super::failure::Failure;
use super::output::out::Out;
use super::output::progress::Progress;

/// The reply timeout. It exceeds the longest leave timeout of a board, which the handoff may
/// overrun somewhat.
const LEAVE_TIMEOUT: Duration = Duration::from_secs(3_700);

/// Arguments of `roundel leave`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The board hands everything it holds to the others and then tells them; nothing is lost. With \
--immediate it stops taking part at once and tells nobody: to the others it is absent, and they \
make new copies of what it held only when it is struck off (`roundel nodes --forget`). A board \
that left comes back with `roundel join`, or when it is started again.")]
pub struct Args {
    /// Hand nothing over and tell nobody.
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
    let params = json!({"mode": mode});
    let call = client.call("leave_ring", &params);
    let result = Progress::new("handing over", "", None).during(call).await?;
    if args.client.json {
        return Ok(writeln!(out, "{}", result.get())?);
    }
    match serde_json::from_str::<Left>(result.get()) {
        Ok(left) if !left.to.is_empty() => {
            let boards = match left.to.len() {
                1 => "another board".to_owned(),
                boards => format!("{boards} other boards"),
            };
            writeln!(out, "left; {} items handed to {boards}", left.transferred)?;
        }
        _ => writeln!(out, "left")?,
    }
    Ok(())
}
