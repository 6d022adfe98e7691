//! `roundel key link`: creates, lists and revokes links for UPnP control points.

use std::io::Write;

use serde_json::json;

use super::hook::{Kind, create, note_exposed, remove};
use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note, table};
use roundel_service::program::credential::Credentials;

const LINK: Kind = Kind {
    id: "link",
    word: "link",
};

/// Arguments of `roundel key link`.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("action").required(true),
    after_help = "\
Prints a secret description URL for a UPnP control point on the LAN. The URL is shown only once, \
and works with the address of any board. Requires admin access: run it on a board, or after \
`roundel login`.

Examples:
  roundel key link display --read sensor/
  roundel key link panel --write lamp/
  roundel key link panel --remove"
)]
pub(super) struct Args {
    /// A name by which to recognise and remove the link.
    #[arg(required_unless_present = "list", conflicts_with = "list")]
    name: Option<String>,
    /// The control point may read and follow the keys with this prefix.
    #[arg(long, value_name = "PREFIX", group = "action")]
    read: Option<String>,
    /// The control point may also change the keys with this prefix.
    #[arg(long, value_name = "PREFIX", group = "action")]
    write: Option<String>,
    /// List the links, without their URLs.
    #[arg(long, group = "action")]
    list: bool,
    /// Revoke the link, so that its URL stops working and its subscriptions end.
    #[arg(long, group = "action")]
    remove: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Creates, lists or revokes a link.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let Some(name) = &args.name else {
        let all = client.fetch("get_credentials").await?;
        return list(&all, args.client.json, out);
    };
    let params = |scope, prefix| json!({"name": name, "scope": scope, "prefix": prefix});
    let (text, result) = match (&args.read, &args.write) {
        (Some(prefix), _) => create(client, LINK, &params("read", prefix)).await?,
        (_, Some(prefix)) => create(client, LINK, &params("write", prefix)).await?,
        (None, None) => remove(client, LINK, name).await?,
    };
    Ok(out.report(args.client.json, result, &text)?)
}

fn list(all: &Parsed<Credentials>, json: bool, out: &mut Out) -> Result<(), Failure> {
    let links = &all.typed.links;
    if json {
        return Ok(writeln!(out, "{}", json!({"links": links}))?);
    }
    if links.is_empty() {
        note("there are no links; see `roundel key link --help`");
        return Ok(());
    }
    let rows = (links.iter()).map(|it| [&it.name, &it.scope, &it.prefix].map(|it| escaped(it)));
    let head = ["NAME", "SCOPE", "PREFIX"];
    write!(out, "{}", table(&head, rows.map(Vec::from), out.paint))?;
    note_exposed(&all.typed, LINK, out)
}
