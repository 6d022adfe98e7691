//! `roundel key code`, run on a board of the ring, and `roundel key enter`, run on a new board. The
//! owner carries the eight-digit join code from one to the other.
//!
//! Neither verb talks to another machine in clear text, because an eavesdropper could use the code
//! first.

use std::io::Write;
use std::time::Duration;

use serde::Deserialize;
use serde_json::json;

use super::ring;
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::client::tls::Tls;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped, format_ms, note};
use roundel_base::code::JoinCode;
use roundel_base::limit;

/// Timeout for a board to report whether the code was accepted.
const REPLY_TIMEOUT: Duration = limit::JOIN_CODE_TRIED_MAX.saturating_add(Duration::from_secs(5));

/// Arguments of `roundel key code`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The code holds for ten minutes, for five attempts and for one board; another replaces it, and so \
does a restart. `roundel key show` says how many attempts are left. Run it on a board of the ring, \
then `roundel key enter CODE` on the new board.")]
pub struct CodeArgs {
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel key enter`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Run it on the new board, which runs already (`roundel run`) and is alone. It answers once the \
board is in, or after half a minute with what was wrong.")]
pub struct EnterArgs {
    /// The code, as `roundel key code` printed it.
    #[arg(value_name = "CODE")]
    code: JoinCode,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Deserialize)]
struct IssuedCode {
    code: String,
    left_s: u64,
    attempts: u8,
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
                "it holds for {}, {} attempts, one board; on the new board: roundel key enter {}",
                format_ms(issued.left_s * 1_000),
                issued.attempts,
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
            format!("a code is not sent in the clear, and {address} is another machine"),
            "run this on the board itself (--node 127.0.0.1), or add --tls ID (`roundel nodes` \
             shows ids)",
        ));
    }
    Ok(board.with_answer_time_max(REPLY_TIMEOUT))
}
