//! `roundel key hook`: creates, lists and revokes webhooks.

use std::io::Write;

use serde_json::{Value, json};

use crate::client::address;
use crate::client::args::ClientArgs;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note, table};

/// The members of a webhook that name its target, and the words for them in the list.
const TARGETS: [(&str, &str); 4] = [
    ("count", "counts in"),
    ("key", "writes"),
    ("prefix", "writes below"),
    ("method", "calls"),
];

/// Arguments of `roundel key hook`.
#[derive(Debug, clap::Args)]
#[command(
    group = clap::ArgGroup::new("action").required(true),
    after_help = "\
Prints a secret URL that any device on the LAN can request with GET or POST. The URL is shown only \
once, and works with the address of any board. Requires admin access: run it on a board, or after \
`roundel login`.

Examples:
  roundel key hook doorbell --count door/rings
  roundel key hook shed --prefix shed/
  roundel key hook doorbell --remove"
)]
pub(super) struct Args {
    /// A name by which to recognise and remove the webhook.
    #[arg(required_unless_present = "list", conflicts_with = "list")]
    name: Option<String>,
    /// Each request adds 1, or the number that it sends, to this counter.
    #[arg(long, value_name = "KEY", group = "action")]
    count: Option<String>,
    /// Each request stores its value under this key.
    #[arg(long, value_name = "KEY", group = "action")]
    put: Option<String>,
    /// Each request stores its values under keys with this prefix.
    #[arg(long, value_name = "PREFIX", group = "action")]
    prefix: Option<String>,
    /// Each request calls this script.
    #[arg(long, value_name = "SCRIPT", group = "action")]
    method: Option<String>,
    /// List the webhooks, without their URLs.
    #[arg(long, group = "action")]
    list: bool,
    /// Revoke the webhook, so that its URL stops working.
    #[arg(long, group = "action")]
    remove: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Creates, lists or revokes a webhook.
///
/// # Errors
/// Fails if no board is found or a call fails.
pub(super) async fn run(args: &Args, out: &mut Out) -> Result<(), Failure> {
    let mut client = target::connect(&args.client).await?;
    let (method, params) = match &args.name {
        None => ("get_credentials", json!({})),
        Some(name) if args.remove => ("revoke_hook", json!({"name": name})),
        Some(name) => {
            client = client.confidential().await?;
            ("create_hook", definition(name, args))
        }
    };
    let mut result: Value = client.call_as(method, &params).await?;
    if args.list {
        return list(&result, args.client.json, out);
    }
    // Webhooks work without TLS, also in a private ring.
    let url = match result["path"].as_str() {
        Some(path) => Some(format!(
            "http://{}{path}",
            address::for_others(&mut client).await?
        )),
        None => None,
    };
    if let Some(url) = &url {
        result["url"] = json!(url);
    }
    match (args.client.json, url) {
        (true, _) => writeln!(out, "{result}")?,
        (false, Some(url)) => writeln!(out, "{url}")?,
        (false, None) => {
            let name = escaped(args.name.as_deref().unwrap_or_default());
            writeln!(out, "removed the webhook {name}")?;
        }
    }
    Ok(())
}

/// Returns the parameters of `create_hook`.
fn definition(name: &str, args: &Args) -> Value {
    let mut params = json!({"name": name});
    let targets = [&args.count, &args.put, &args.prefix, &args.method];
    for ((member, _), target) in TARGETS.into_iter().zip(targets) {
        if let Some(target) = target {
            params[member] = json!(target);
        }
    }
    params
}

fn list(all: &Value, json: bool, out: &mut Out) -> Result<(), Failure> {
    let hooks = &all["hooks"];
    if json {
        return Ok(writeln!(out, "{}", json!({"hooks": hooks}))?);
    }
    let mut rows = vec![vec!["NAME".to_owned(), "ACTION".to_owned()]];
    for hook in hooks.as_array().into_iter().flatten() {
        let action = TARGETS
            .iter()
            .find_map(|(member, verb)| Some(format!("{verb} {}", hook[member].as_str()?)));
        let name = hook["name"].as_str().unwrap_or_default();
        rows.push(vec![escaped(name), escaped(&action.unwrap_or_default())]);
    }
    if rows.len() == 1 {
        note("there are no webhooks; see `roundel key hook --help`");
        return Ok(());
    }
    write!(out, "{}", table(&rows, out.paint))?;
    let exposed = all["exposed"].as_array().into_iter().flatten();
    for hook in exposed.filter(|it| it["kind"] == "hook") {
        let name = escaped(hook["name"].as_str().unwrap_or_default());
        let keep = format!("roundel key exposed --keep hook/{name}");
        writeln!(
            out,
            "{name} is older than a revocation; replace it, or run `{keep}`"
        )?;
    }
    Ok(())
}
