//! `roundel script zone`: shows or sets the time zone that `Date` uses on every board.

use serde_json::json;

use super::program::Program;
use super::warn;
use crate::client::args::ClientArgs;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped};

/// Arguments of `roundel script zone`.
#[derive(Debug, clap::Args)]
pub(super) struct Args {
    /// An IANA name such as Europe/Berlin, or a POSIX TZ rule [default: show the current zone].
    zone: Option<String>,
    /// Remove the setting, so that `Date` uses each board's system time zone.
    #[arg(long, conflicts_with = "zone")]
    remove: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let zone = match args.zone.as_deref().or(args.remove.then_some("")) {
        Some(zone) => {
            let params = json!({ "zone": zone });
            warn(&client.call_as("set_program", &params).await?);
            Some(zone.to_owned()).filter(|zone| !zone.is_empty())
        }
        None => Program::fetch(&mut client).await?.zone().map(str::to_owned),
    };
    let unset = "no time zone is set; Date uses each board's system time zone";
    let text = escaped(zone.as_deref().unwrap_or(unset));
    Ok(out.report(args.client.json, json!({ "zone": zone }), &text)?)
}
