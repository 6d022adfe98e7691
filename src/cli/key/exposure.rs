//! `roundel key exposed`: lists the secrets that are older than a revocation, or keeps some.

use std::io::Write;

use serde_json::json;

use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note, table};
use roundel_service::program::credential::Credentials;

/// Arguments of `roundel key exposed`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A revoked board has the ring's S3 keys, notification URLs and other secrets, which keep working. \
The ring reports each until you replace, remove or keep it. Setting the same value again replaces \
nothing. `roundel status` says how to replace each kind.

Examples:
  roundel key exposed
  roundel key exposed --keep password hook/doorbell")]
pub(super) struct Args {
    /// Keep these secrets, and stop reporting them. Do this only if nothing was stolen.
    #[arg(long, value_name = "SECRET", num_args = 1..)]
    keep: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Keeps the named secrets, and lists those that are still exposed.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    for secret in &args.keep {
        let params = json!({"secret": secret});
        client.call("keep_credential", &params).await?;
        note(&format!("kept {}", escaped(secret)));
    }
    let all: Parsed<Credentials> = client.fetch("get_credentials").await?;
    let Some(secrets) = all.json["exposed"].as_array() else {
        return Err(Failure::failed(
            "this board's release does not list such secrets; update it, or see `roundel status`",
        ));
    };
    if args.client.json {
        return Ok(writeln!(out, "{}", json!({"exposed": secrets}))?);
    } else if secrets.is_empty() {
        note("no secret is older than a revocation");
        return Ok(());
    }
    let rows = all.typed.exposed.iter();
    let rows = rows.map(|it| vec![escaped(&it.secret), escaped(&it.name)]);
    write!(out, "{}", table(&["SECRET", "NAME"], rows, out.paint))?;
    out.flush()?;
    note("replace each as `roundel status` says, or keep it with --keep SECRET");
    Ok(())
}
