//! `roundel remove`: removes one key, or all keys with a prefix.
//!
//! A removal by prefix first lists the keys, so that the user confirms their number. It then
//! removes exactly those keys, one call each. It is therefore not atomic, and a key that is created
//! in the meantime stays.

use std::io::{IsTerminal, Write, stderr, stdin};

use serde::Serialize;
use serde_json::json;
use tokio::task::JoinSet;

use super::client::args::{ClientArgs, Consistency};
use super::client::item::Written;
use super::client::pages::{Method, Pages};
use super::client::rpc::Client;
use super::client::target;
use super::failure::{Failure, Kind};
use super::output::out::{Out, counted, escaped, note, write_remark};
use super::output::progress::Progress;

/// The number of concurrent removals; enough for several to share each fsync of an SD card.
const REMOVALS_MAX: usize = 16;

/// Arguments of `roundel remove`.
#[derive(Debug, clap::Args)]
#[command(group = clap::ArgGroup::new("keys").required(true))]
#[command(after_help = "\
--prefix and --all count the keys and ask for confirmation; in a script, add --yes. They remove \
strong keys too, but skip locks that are held and the keys attached to them. The exit code is 3 if \
there is nothing to remove.

Examples:
  roundel remove lamp
  roundel remove --prefix sensor/
  roundel remove --prefix sensor/ --yes")]
pub struct Args {
    /// The key to remove.
    #[arg(group = "keys")]
    key: Option<String>,
    /// Remove every key that starts with this prefix, which must not be empty.
    #[arg(long, value_name = "PREFIX", group = "keys")]
    prefix: Option<String>,
    /// Remove every key in the ring.
    #[arg(long, group = "keys")]
    all: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// How many replicas must confirm the removal [default: quorum].
    #[arg(long, value_name = "LEVEL")]
    consistency: Option<Consistency>,
    /// Strong keys only: remove the key only if it has this version (see `get --json`).
    #[arg(long, value_name = "VERSION", conflicts_with_all = ["prefix", "all"])]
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

/// The keys that match a prefix.
#[derive(Default)]
struct Selection {
    /// The keys to remove.
    keys: Vec<String>,
    /// The number of locks and keys attached to them. These are skipped, because removing a lock
    /// would let a second holder take it.
    locked: u64,
    /// Whether a board was offline, so that keys may be missing.
    is_incomplete: bool,
}

/// Removes the keys.
///
/// # Errors
/// Fails if no board is found, a call fails or the user does not confirm, and with "not found" if
/// there is nothing to remove.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    // An unset shell variable must not select every key.
    if args.prefix.as_deref() == Some("") {
        return Err(Failure::usage(
            "the prefix is empty and would match every key; nothing was removed",
            "give a prefix, or use `roundel remove --all` to remove every key",
        ));
    }
    let mut client = target::connect(&args.client).await?;
    match &args.key {
        Some(key) => remove_one(&mut client, key, &args, out).await,
        None => remove_many(&mut client, &args, out).await,
    }
}

async fn remove_one(
    client: &mut Client,
    key: &str,
    args: &Args,
    out: &mut Out,
) -> Result<(), Failure> {
    let params = Params {
        key,
        consistency: args.consistency,
        expect: args.expect.as_deref(),
    };
    let result = client.call("remove", &params).await?;
    let removed =
        serde_json::from_str::<Written>(result.get()).is_ok_and(|it| it.removed == Some(true));
    if args.client.json {
        writeln!(out, "{}", result.get())?;
    } else if removed {
        writeln!(out, "removed {}", escaped(key))?;
    }
    if removed {
        return Ok(());
    }
    Err(Failure::new(
        Kind::NotFound,
        format!("the key '{}' does not exist", escaped(key)),
        match key.starts_with("ring:") {
            true => "`remove` removes keys; for a file, use `roundel rm ring:BUCKET/KEY`",
            false => "list the keys with `roundel scan`; to remove several, use --prefix",
        },
    ))
}

async fn remove_many(client: &mut Client, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let prefix = args.prefix.as_deref().unwrap_or_default();
    let scope = match args.all {
        true => "in the whole ring".to_owned(),
        false => format!("with the prefix '{}'", escaped(prefix)),
    };
    let selection = select(client, prefix).await?;
    let (matched, locked) = (selection.keys.len() as u64, selection.locked);
    if locked > 0 {
        let keys = counted(locked, "key");
        note(&format!("skipping {keys} in use by a lock"));
    }
    if matched == 0 && !selection.is_incomplete {
        return Err(Failure::new(
            Kind::NotFound,
            format!("there are no keys to remove {scope}"),
            "list the keys with `roundel scan`",
        ));
    }
    if matched > 0 && !args.yes {
        confirm(&format!("{} {scope}", counted(matched, "key")))?;
    }
    let (removed, failure) = remove_keys(client, selection.keys, args.consistency).await;
    let summary = match args.client.json {
        true => json!({"matched": matched, "removed": removed, "locked": locked}).to_string(),
        false => format!("removed {} {scope}", counted(removed, "key")),
    };
    // A closed pipe must not hide that keys are left.
    let printed = writeln!(out, "{summary}");
    if let Some(failure) = failure {
        return Err(failure);
    }
    if selection.is_incomplete {
        return Err(Failure::new(
            Kind::Unavailable,
            "a board is offline, so some keys may not have been found and removed",
            "run the command again when the board is back; `roundel nodes` shows which it is",
        ));
    }
    Ok(printed?)
}

async fn select(client: &mut Client, prefix: &str) -> Result<Selection, Failure> {
    let mut pages = Pages::new(Method::Scan, prefix.to_owned(), None);
    let mut progress = Progress::new("counting", "keys", None);
    let mut selection = Selection::default();
    while let Some(items) = pages.next(client).await? {
        progress.advance(items.len() as u64);
        for item in items {
            match item.locked {
                true => selection.locked += 1,
                false => selection.keys.push(item.key),
            }
        }
    }
    selection.is_incomplete = pages.degraded;
    Ok(selection)
}

/// Asks on the terminal whether to remove `keys`. Any answer but yes cancels.
pub(crate) fn confirm(keys: &str) -> Result<(), Failure> {
    if !can_ask() {
        return Err(Failure::usage(
            format!("removing {keys} needs confirmation, but there is no terminal to ask on"),
            "nothing was removed; add --yes to confirm",
        ));
    }
    let question = format!("Remove {keys}? This cannot be undone.");
    ask(&question).map_err(|failure| failure.with_what("cancelled; nothing was removed"))
}

/// Returns whether there is a terminal on which to ask.
pub(crate) fn can_ask() -> bool {
    stdin().is_terminal() && stderr().is_terminal()
}

/// Like [`ask`], but continues if there is no terminal.
pub(crate) fn ask_on_terminal(question: &str) -> Result<(), Failure> {
    if can_ask() { ask(question) } else { Ok(()) }
}

/// Asks a question on the terminal. Fails unless the answer is yes.
pub(crate) fn ask(question: &str) -> Result<(), Failure> {
    if !can_ask() {
        return Err(Failure::usage(
            format!("there is no terminal on which to ask: {question}"),
            "nothing was changed; add --yes to confirm",
        ));
    }
    let mut answer = String::new();
    let asked =
        write_remark(&format!("{question} [y/N] ")).and_then(|()| stdin().read_line(&mut answer));
    if asked.is_ok() && matches!(answer.trim().to_ascii_lowercase().as_str(), "y" | "yes") {
        return Ok(());
    }
    let what = "cancelled; nothing was changed";
    Err(Failure::new(Kind::Failed, what, ""))
}

/// Removes the keys, and starts no further removal after one has failed. Returns the number of keys
/// that were removed, and the first error.
async fn remove_keys(
    template: &Client,
    keys: Vec<String>,
    consistency: Option<Consistency>,
) -> (u64, Option<Failure>) {
    let remove = |mut client: Client, key: String| async move {
        let params = Params {
            key: &key,
            consistency,
            expect: None,
        };
        let result = client.call_as::<Written, _>("remove", &params).await;
        (client, key, result)
    };
    let mut progress = Progress::new("removing", "keys", Some(keys.len() as u64));
    let mut keys = keys.into_iter();
    let first = keys.by_ref().take(REMOVALS_MAX);
    let mut in_flight: JoinSet<_> = first.map(|key| remove(template.another(), key)).collect();
    let (mut removed, mut failure) = (0, None);
    while let Some(done) = in_flight.join_next().await {
        let (client, key, result) = done.expect("a call does not panic");
        progress.advance(1);
        match result {
            Ok(result) => removed += u64::from(result.removed == Some(true)),
            Err(error) => {
                let location = format!("stopped at the key '{}'", escaped(&key));
                failure.get_or_insert(Failure::from(error).at(&location));
            }
        }
        if failure.is_none()
            && let Some(key) = keys.next()
        {
            in_flight.spawn(remove(client, key));
        }
    }
    (removed, failure)
}
