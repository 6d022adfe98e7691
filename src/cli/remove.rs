//! `roundel remove`: removes a key.

use std::io::Write;

use serde::Serialize;

use super::client::args::{ClientArgs, Consistency};
use super::client::shape::Removed;
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, escaped};

/// Arguments of `roundel remove`.
#[derive(Debug, clap::Args)]
#[command(after_help = "Ends with exit code 3 when nothing was stored under the key.")]
pub struct Args {
    /// The key.
    key: String,
    /// How many copies must have taken note [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// Of a strong key (strong/…): only if this version stands there, as `get --json` says it.
    #[arg(long, value_name = "VERSION")]
    expect: Option<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Serialize)]
struct Params<'a> {
    key: &'a str,
    #[serde(skip_serializing_if = "Option::is_none")]
    consistency: Option<Consistency>,
    #[serde(skip_serializing_if = "Option::is_none")]
    expect: Option<&'a str>,
}

/// Removes the key.
///
/// # Errors
/// Fails if no board is found or the call fails, and with "not found" if the key had no value.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let params = Params {
        key: &args.key,
        consistency: args.consistency,
        expect: args.expect.as_deref(),
    };
    let result = client.call("remove", &params).await?;
    let removed = serde_json::from_str::<Removed>(result.get()).is_ok_and(|r| r.removed);
    if args.client.json {
        writeln!(out, "{}", result.get())?;
    } else if removed {
        writeln!(out, "removed {}", escaped(&args.key))?;
    }
    if removed {
        return Ok(());
    }
    Err(Failure::new(
        Kind::NotFound,
        format!("nothing was stored under '{}'", escaped(&args.key)),
        "`roundel scan` lists the keys",
    ))
}
