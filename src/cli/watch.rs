//! `roundel watch`: says what changes below a prefix of strong keys, or runs a command each time.

use std::collections::{BTreeMap, BTreeSet};
use std::io::Write;
use std::pin::pin;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nix::sys::signal::Signal;
use serde::{Deserialize, Serialize};
use serde_json::json;
use tokio::io::AsyncWriteExt;

use super::client::args::ClientArgs;
use super::client::fleet::Fleet;
use super::client::shape::Item;
use super::failure::Failure;
use super::output::out::{Out, note, shown};
use super::supervisor::{Event, GRACE, Launch, Signals, Supervisor};
use roundel_base::strong::request::Revision;
use roundel_base::version::Version;

/// Arguments of `roundel watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
First it says what is there, then what has changed, until it is ended. Of a key that changes \
several times in quick succession it may say only the newest value. It waits for a board that is \
not up yet, and moves to another when its board fails.

COMMAND is run for each of these, one after the other. It has the value on its standard input, \
ROUNDEL_KEY and ROUNDEL_VERSION in its environment, and ROUNDEL_REMOVED=1 where the key is gone:

  roundel watch strong/heating/
  roundel watch --exact strong/heating/target -- ./set-valve.sh")]
pub struct Args {
    /// What the names begin with: strong/, or more of them.
    prefix: String,
    /// Watch only the key of exactly this name.
    #[arg(long)]
    exact: bool,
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

/// The changes of the watched keys, from whichever board answers.
struct Feed<'a> {
    args: &'a Args,
    fleet: Fleet,
    since: Option<u64>,
    after: Option<String>,
    /// The board is asked for one key. An older one is asked for the prefix instead.
    is_exact: bool,
    told: Told,
}

impl Feed<'_> {
    /// Waits for the next answer, and returns the changes in it.
    async fn next(&mut self) -> Result<Vec<Item>, Failure> {
        let prefix = &self.args.prefix;
        loop {
            let mut params = json!({"prefix": prefix, "since": self.since, "after": self.after});
            if self.is_exact {
                params["exact"] = true.into();
            }
            match self.fleet.poll::<Seen>(params).await {
                Ok(mut seen) => {
                    (self.since, self.after) = (Some(seen.since), seen.next.clone());
                    seen.items
                        .retain(|it| !self.args.exact || it.key == *prefix);
                    return Ok(self.told.news(seen));
                }
                Err(failure) if failure.is_transient() => self.fleet.recover(&failure).await,
                // If the parameter was not the cause, the failure repeats without it.
                Err(_) if self.is_exact => self.is_exact = false,
                Err(failure) => return Err(failure),
            }
        }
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
    let mut feed = Feed {
        args: &args,
        fleet: Fleet::connect_until(&args.client, None).await?,
        since: None,
        after: None,
        is_exact: args.exact,
        told: Told::default(),
    };
    if args.command.is_empty() {
        loop {
            for item in feed.next().await? {
                print(&args, &item, out)?;
            }
            out.flush()?;
        }
    }
    let mut signals = Signals::unless_ignored()?;
    loop {
        let items = tokio::select! {
            biased;
            caught = signals.next() => caught.exit(),
            items = feed.next() => items?,
        };
        for item in items {
            run_for(&item, &args.command, &mut signals).await?;
        }
    }
}

fn print(args: &Args, item: &Item, out: &mut Out) -> Result<(), Failure> {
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

/// Runs the command for one change. A signal ends the command, its descendants and this program.
async fn run_for(item: &Item, command: &[String], signals: &mut Signals) -> Result<(), Failure> {
    if item.key.contains('\0') {
        let key = shown(&item.key);
        note(&format!(
            "{key} is passed over: ROUNDEL_KEY cannot hold its zero byte"
        ));
        return Ok(());
    }
    let mut supervisor = Supervisor::spawn(Launch {
        command,
        variables: &[
            ("ROUNDEL_KEY", Some(&item.key)),
            ("ROUNDEL_VERSION", item.version.as_deref().or(Some(""))),
            ("ROUNDEL_REMOVED", is_removed(item).then_some("1")),
        ],
        stdin: Stdio::piped(),
        has_own_group: false,
        deadline: None,
    })?;
    supervisor.start().await?;
    let mut stdin = supervisor.take_stdin().expect("the input is a pipe");
    // A command need not read it.
    let mut input = pin!(async move { drop(stdin.write_all(&bytes_of(item)).await) });
    let mut is_written = false;
    let status = loop {
        tokio::select! {
            biased;
            caught = signals.next() => {
                supervisor.end(Some(caught.signal), GRACE).await;
                caught.exit();
            }
            () = &mut input, if !is_written => is_written = true,
            event = supervisor.event() => match event {
                Event::Exited(status) => {
                    supervisor.release().await;
                    break status;
                }
                Event::Interrupted(status) => {
                    supervisor.end(Some(Signal::SIGTERM), GRACE).await;
                    break status;
                }
                Event::Stopped(_) | Event::Expired => {}
            },
        }
    };
    if !status.success() {
        let (program, key) = (&command[0], shown(&item.key));
        note(&format!("{program} ended with {status} for {key}"));
    }
    Ok(())
}
