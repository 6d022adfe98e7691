//! `roundel watch`: says what changes below a prefix of strong keys, or runs a command each time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::process::Stdio;
use std::time::Duration;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::AsyncWriteExt;
use tokio::process::Command;

use super::args::ClientArgs;
use super::failure::{Failure, Kind};
use super::fleet::Fleet;
use super::out::{Out, note, shown};
use super::shape::Item;
use roundel_base::strong::request::Revision;
use roundel_base::version::Version;

/// A board waits so long for a change. A board that lost its power is missed no sooner.
const WAIT_S: u64 = 10;
/// And answers within this.
const ANSWER_TIME_MAX: Duration = Duration::from_secs(WAIT_S + 10);
/// When nobody can answer, it is asked again after this.
const AGAIN_TIME: Duration = Duration::from_secs(1);

/// Arguments of `roundel watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
First it says what is there, then each change, until it is ended. It goes on through the death of \
the board that it asks.

COMMAND is run for each of these, one after the other. It has the value on its standard input, \
ROUNDEL_KEY and ROUNDEL_VERSION in its environment, and ROUNDEL_REMOVED=1 where the key is gone:

  roundel watch strong/heating/
  roundel watch strong/heating/target -- ./set-valve.sh")]
pub struct Args {
    /// What the names begin with: strong/, or more of them.
    prefix: String,
    /// Run this for each key that has changed.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

#[derive(Debug, Deserialize)]
struct Seen {
    /// An item without a value is one that was removed.
    items: Vec<Item>,
    since: u64,
    /// These are not changes, but a page of all that is there.
    whole: bool,
    next: Option<String>,
}

/// What was said of the keys so far. A watcher that fell behind is sent all keys, and finds the
/// changes by this.
#[derive(Debug, Default)]
struct Told {
    versions: BTreeMap<String, Option<String>>,
    /// The keys on the pages so far, while all keys are sent.
    listed: BTreeSet<String>,
}

impl Told {
    /// The changes in an answer.
    fn news(&mut self, seen: Seen) -> Vec<Item> {
        let mut items = seen.items;
        if seen.whole {
            self.listed.extend(items.iter().map(|it| it.key.clone()));
        }
        if seen.whole && seen.next.is_none() {
            let listed = std::mem::take(&mut self.listed);
            let gone = self.versions.keys().filter(|key| !listed.contains(*key));
            items.extend(gone.map(|key| Item {
                key: key.clone(),
                version: Some(Version::from(Revision(seen.since)).to_string()),
                ..Item::default()
            }));
        }
        items.retain(|item| {
            let before = match is_removed(item) {
                true => self.versions.remove(&item.key),
                false => self.versions.insert(item.key.clone(), item.version.clone()),
            };
            is_removed(item) || before.as_ref() != Some(&item.version)
        });
        items
    }
}

/// A line of `--json`.
#[derive(Serialize)]
struct Row<'a> {
    #[serde(flatten)]
    item: &'a Item,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
}

fn is_removed(item: &Item) -> bool {
    item.value.is_none() && item.value_base64.is_none()
}

fn bytes_of(item: &Item) -> Vec<u8> {
    match (&item.value, &item.value_base64) {
        (Some(value), _) => value.get().as_bytes().to_vec(),
        (None, Some(text)) => BASE64_STANDARD.decode(text).unwrap_or_default(),
        (None, None) => Vec::new(),
    }
}

/// Says what changes until it is ended.
///
/// # Errors
/// [`Failure`] of the target, the call or the command.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut fleet = Fleet::connect(&args.client, ANSWER_TIME_MAX).await?;
    let (mut since, mut after) = (None, None);
    let mut told = Told::default();
    let mut has_warned = false;
    loop {
        let params = json!({
            "prefix": args.prefix, "since": since, "after": after, "wait_s": WAIT_S,
        });
        let seen: Seen = match fleet.call("watch_items", &params).await {
            Ok(seen) => seen,
            Err(error) => {
                let failure = Failure::from(error);
                if failure.kind() != Kind::Unavailable {
                    return Err(failure);
                }
                if !std::mem::replace(&mut has_warned, true) {
                    note(&format!("{}; it is asked again", failure.what()));
                }
                // Another board may be on the larger side of a split.
                fleet.go_on();
                tokio::time::sleep(AGAIN_TIME).await;
                continue;
            }
        };
        has_warned = false;
        (since, after) = (Some(seen.since), seen.next.clone());
        for item in told.news(seen) {
            tell(&args, &item, out).await?;
        }
        out.flush()?;
    }
}

async fn tell(args: &Args, item: &Item, out: &mut Out) -> Result<(), Failure> {
    if let Some((program, arguments)) = args.command.split_first() {
        return run_for(item, program, arguments).await;
    }
    if args.client.json {
        let removed = is_removed(item);
        let text = serde_json::to_string(&Row { item, removed }).expect("an item is JSON");
        return Ok(writeln!(out, "{}", text.replace(['\n', '\r'], " "))?);
    }
    let key = shown(&item.key);
    match (&item.value, &item.value_base64) {
        (Some(value), _) => {
            let value = value.get().replace(['\n', '\r'], " ");
            writeln!(out, "{key} {}", shown(&value))?;
        }
        (None, Some(_)) => writeln!(out, "{key} {} bytes", bytes_of(item).len())?,
        (None, None) => writeln!(out, "{key} removed")?,
    }
    Ok(())
}

async fn run_for(item: &Item, program: &str, arguments: &[String]) -> Result<(), Failure> {
    if item.key.contains('\0') {
        let key = shown(&item.key);
        note(&format!(
            "{key} is passed over: ROUNDEL_KEY cannot hold its zero byte"
        ));
        return Ok(());
    }
    let mut command = Command::new(program);
    command
        .args(arguments)
        .env("ROUNDEL_KEY", &item.key)
        .env(
            "ROUNDEL_VERSION",
            item.version.as_deref().unwrap_or_default(),
        )
        .env_remove("ROUNDEL_REMOVED")
        .envs(is_removed(item).then_some(("ROUNDEL_REMOVED", "1")))
        .stdin(Stdio::piped());
    let mut child = command
        .spawn()
        .map_err(|error| cannot_run(program, &error))?;
    if let Some(mut stdin) = child.stdin.take() {
        // A command need not read it.
        let _ = stdin.write_all(&bytes_of(item)).await;
    }
    let status = child.wait().await?;
    if !status.success() {
        note(&format!(
            "{program} ended with {status} for {}",
            shown(&item.key)
        ));
    }
    Ok(())
}

/// A program that does not start.
pub(super) fn cannot_run(program: &str, error: &std::io::Error) -> Failure {
    Failure::new(
        Kind::Failed,
        format!("{program} cannot be run: {error}"),
        "check its name and whether it may be executed",
    )
}
