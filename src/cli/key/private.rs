//! `roundel key private`: shows or changes whether the ring is private.

use std::io::Write;

use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::roster::short;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_service::method::key::KeyState;

/// The description of a private ring in the output.
pub(crate) const PRIVATE: &str =
    "private: clients need the cluster key, a token or the owner's password, and use TLS";
const PUBLIC: &str = "not private: anybody who can reach a board can see its state; \
                      `roundel status` says which keys it may read";

/// Arguments of `roundel key private`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A private ring shows unauthenticated clients only its descriptions, /healthz and the login, so \
UPnP control points can no longer query it. With --key, commands switch to TLS by themselves.")]
pub struct Args {
    /// The new setting [default: show the current one].
    #[arg(value_enum)]
    setting: Option<Setting>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, clap::ValueEnum)]
enum Setting {
    On,
    Off,
}

/// Shows or changes the setting.
///
/// # Errors
/// Fails if no board is found or the call fails.
pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut board = target::connect(&args.client).await?;
    let (method, params) = match args.setting {
        Some(setting) => ("set_private", json!({"on": setting == Setting::On})),
        None => ("get_key_state", json!({})),
    };
    let result = board.call(method, &params).await?;
    let state = match serde_json::from_str::<KeyState>(result.get()) {
        Ok(state) if !args.client.json => state,
        _ => return Ok(writeln!(out, "{}", result.get())?),
    };
    writeln!(out, "{}", if state.private { PRIVATE } else { PUBLIC })?;
    for id in state.waiting.iter().filter(|_| args.setting.is_some()) {
        writeln!(
            out,
            "board {} did not answer; it keeps its former setting until it reconnects",
            escaped(&short(id))
        )?;
    }
    if args.setting == Some(Setting::On) {
        out.flush()?;
        note(
            "backup programs and drives that use http:// are refused from now on. Give each \
             https:// and the file of `roundel certificate authority`, and try a backup",
        );
    }
    Ok(())
}
