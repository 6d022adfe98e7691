//! `roundel key code`, run on a board of the ring, and `roundel key enter`, run on a new board. The
//! owner carries the eight-digit join code from one to the other.
//!
//! Neither verb talks to another machine in clear text, because an eavesdropper could use the code
//! first.

use std::io::Write;
use std::time::Duration;

use serde_json::json;

use super::ring;
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped, format_ms, note};
use roundel_base::code::JoinCode;
use roundel_base::limit;
use roundel_base::text::counted;
use roundel_runtime::client::Tls;
use roundel_service::method::key::IssuedCode;

/// Timeout for a board to report whether the code was accepted.
const REPLY_TIMEOUT: Duration = limit::JOIN_CODE_TRIED_MAX.saturating_add(Duration::from_secs(5));

/// Arguments of `roundel key code`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this on a board that is already in the ring, then run `roundel key enter CODE` on the new \
board. The code admits one board and is valid for ten minutes or five attempts. Creating another \
code or restarting the board cancels it. `roundel key show` shows how many attempts are left.")]
pub struct CodeArgs {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel key enter`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run this on the new board, which must be running and not yet in a ring with other boards. The \
command returns when the board has joined, or reports why it could not after about 30 seconds.")]
pub struct EnterArgs {
    /// The join code that `roundel key code` printed.
    #[arg(value_name = "CODE")]
    code: JoinCode,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Requests a join code from a board and prints it.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub async fn make(args: &CodeArgs, out: &mut Out) -> Result<(), Failure> {
    let mut board = connect(&args.client).await?;
    let result = board.call("make_join_code", &json!({})).await?;
    match serde_json::from_str::<IssuedCode>(result.get()) {
        Ok(issued) if !args.client.json => {
            writeln!(out, "{}", escaped(&issued.code))?;
            note(&format!(
                "the code admits one board and is valid for {} or {}; on the new board, run \
                 `roundel key enter {}`",
                format_ms(issued.left_s * 1_000),
                counted(issued.attempts, "attempt"),
                escaped(&issued.code)
            ));
        }
        _ => writeln!(out, "{}", result.get())?,
    }
    Ok(())
}

/// Makes a board join with a code, and prints its key state afterwards.
///
/// # Errors
/// Fails if no board is found or the call fails. The message explains why a code was refused.
pub async fn enter(args: &EnterArgs, out: &mut Out) -> Result<(), Failure> {
    let mut board = connect(&args.client).await?;
    let params = json!({"code": args.code.text()});
    let result = board.call("enter_join_code", &params).await?;
    ring::show_result(&result, args.client.json, out)?;
    Ok(())
}

async fn connect(args: &ClientArgs) -> Result<Client, Failure> {
    let board = target::connect(args).await?;
    let address = board.address();
    if args.tls == Tls::Off && !address.ip().to_canonical().is_loopback() {
        return Err(Failure::new(
            Kind::Usage,
            format!("cannot send a join code unencrypted to another machine ({address})"),
            "run this on the board itself (--node 127.0.0.1), or add --tls ID (`roundel nodes` \
             shows the ids)",
        ));
    }
    Ok(board.with_answer_time_max(REPLY_TIMEOUT))
}
