//! `roundel key hook`: creates, lists and revokes webhooks.

use std::io::Write;

use serde_json::{Value, json};

use crate::client::address;
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note, table};
use roundel_service::program::credential::Credentials;
use roundel_service::program::hook::IssuedHook;

/// A kind of secret URL.
#[derive(Clone, Copy)]
pub(super) struct Kind {
    /// Its name in the API.
    pub(super) id: &'static str,
    /// Its name in a sentence.
    pub(super) word: &'static str,
}

const HOOK: Kind = Kind {
    id: "hook",
    word: "webhook",
};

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
    let Some(name) = &args.name else {
        let all = client.fetch("get_credentials").await?;
        return list(&all, args.client.json, out);
    };
    let (text, result) = if args.remove {
        remove(client, HOOK, name).await?
    } else {
        create(client, HOOK, &definition(name, args)).await?
    };
    Ok(out.report(args.client.json, result, &text)?)
}

/// Creates a secret URL. Returns the URL, and the result as JSON.
pub(super) async fn create(
    mut client: Client,
    kind: Kind,
    params: &Value,
) -> Result<(String, Value), Failure> {
    let (mut client, method) = (client.confidential().await?, format!("create_{}", kind.id));
    let mut issued: Parsed<IssuedHook> = client.call_as(&method, params).await?;
    // The devices that need such a URL have no TLS.
    let host = address::for_others(&mut client).await?;
    let url = format!("http://{host}{}", issued.typed.path);
    issued.json["url"] = json!(url);
    Ok((url, issued.json))
}

/// Revokes a secret URL. Returns the message, and the result as JSON.
pub(super) async fn remove(
    mut client: Client,
    kind: Kind,
    name: &str,
) -> Result<(String, Value), Failure> {
    let method = format!("revoke_{}", kind.id);
    let result = client.call_as(&method, &json!({"name": name})).await?;
    Ok((
        format!("removed the {} {}", kind.word, escaped(name)),
        result,
    ))
}

/// Returns the parameters of `create_hook`.
fn definition(name: &str, args: &Args) -> Value {
    let mut params = json!({"name": name});
    let targets = [&args.count, &args.put, &args.prefix, &args.method];
    let members = ["count", "key", "prefix", "method"];
    for (member, target) in members.into_iter().zip(targets) {
        if let Some(target) = target {
            params[member] = json!(target);
        }
    }
    params
}

fn list(all: &Parsed<Credentials>, json: bool, out: &mut Out) -> Result<(), Failure> {
    if json {
        return Ok(writeln!(out, "{}", json!({"hooks": all.json["hooks"]}))?);
    }
    if all.typed.hooks.is_empty() {
        note("there are no webhooks; see `roundel key hook --help`");
        return Ok(());
    }
    let rows = all.typed.hooks.iter().map(|hook| {
        let targets = [&hook.count, &hook.key, &hook.prefix, &hook.method];
        let verbs = ["counts in", "writes", "writes below", "calls"];
        let action = std::iter::zip(verbs, targets)
            .find_map(|(verb, target)| Some(format!("{verb} {}", target.as_ref()?)));
        vec![escaped(&hook.name), escaped(&action.unwrap_or_default())]
    });
    write!(out, "{}", table(&["NAME", "ACTION"], rows, out.paint))?;
    note_exposed(&all.typed, HOOK, out)
}

/// Names the secret URLs that are older than a revocation.
pub(super) fn note_exposed(all: &Credentials, kind: Kind, out: &mut Out) -> Result<(), Failure> {
    for exposed in all.exposed.iter().filter(|it| it.kind == kind.id) {
        let name = escaped(&exposed.name);
        let keep = format!("roundel key exposed --keep {}/{name}", kind.id);
        writeln!(
            out,
            "{name} is older than a revocation; replace it, or run `{keep}`"
        )?;
    }
    Ok(())
}
