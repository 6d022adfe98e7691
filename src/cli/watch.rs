//! `roundel watch`: prints the changes of the keys under a prefix, or runs a command for each.

use std::io::Write;
use std::pin::pin;
use std::process::Stdio;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use nix::sys::signal::Signal;
use serde::Serialize;
use tokio::io::AsyncWriteExt;

use super::client::args::ClientArgs;
use super::client::feed::{Feed, Watched};
use super::failure::Failure;
use super::output::out::{Out, escaped, note, one_line};
use super::put::PutValue;
use super::supervisor::{CaughtSignal, Event, GRACE, Launch, Signals, Supervisor};
use roundel_base::strong::PREFIX;
use roundel_base::strong::request::Revision;
use roundel_base::text::counted;
use roundel_base::version::Version;
use roundel_service::follow::{Change, Changes};

/// Arguments of `roundel watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the current values, then each change, until interrupted. If a key changes several times in \
quick succession, only its latest value may be reported. The command waits for a board to start, \
and switches to another board if that one fails.

If COMMAND is given, it runs once for each reported key, one run at a time. It receives the value \
on standard input, and ROUNDEL_KEY and ROUNDEL_VERSION in its environment. ROUNDEL_REMOVED=1 is \
set if the key was removed or has expired; the version may then be empty. \
With --json, each change is also printed before COMMAND runs.

  roundel watch sensor/
  roundel watch --exact strong/heating/target -- ./set-valve.sh")]
pub struct Args {
    /// The key prefix to watch.
    prefix: String,
    /// Treat PREFIX as a complete key, and watch only that key.
    #[arg(long)]
    exact: bool,
    /// A command to run for each change.
    #[arg(last = true, value_name = "COMMAND")]
    command: Vec<String>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

impl Watched for Change {
    const METHOD: &str = "watch_items";
    type Result = Changes;

    fn changes(result: Changes) -> Changes {
        result
    }

    fn removal(key: String, since: u64) -> Self {
        // The version of an ordinary key's removal is unknown.
        let version = key
            .starts_with(PREFIX)
            .then(|| Version::from(Revision(since)).to_string());
        Change {
            key,
            removed: true,
            version: version.unwrap_or_default(),
            ..Change::default()
        }
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn live_version(&self) -> Option<String> {
        (!self.removed).then(|| self.version.clone())
    }
}

/// One line of `--json` output.
#[derive(Serialize)]
struct Row<'a> {
    key: &'a str,
    #[serde(flatten)]
    value: PutValue<'a>,
    version: &'a str,
    #[serde(skip_serializing_if = "std::ops::Not::not")]
    removed: bool,
}

fn value_bytes(item: &Change) -> Vec<u8> {
    match (&item.value, &item.value_base64) {
        (Some(value), _) => value.get().as_bytes().to_vec(),
        (None, Some(text)) => BASE64_STANDARD.decode(text).unwrap_or_default(),
        (None, None) => Vec::new(),
    }
}

/// Reports changes until the process is terminated.
///
/// # Errors
/// Fails if no board is found, a call fails, or the command cannot be run.
pub async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut feed = Feed::<Change>::connect(&args.client, &args.prefix, args.exact).await?;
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
            if args.client.json {
                print(&args, &item, out)?;
                out.flush()?;
            }
            run_for(&item, &args.command, &mut signals).await?;
        }
    }
}

fn print(args: &Args, item: &Change, out: &mut Out) -> Result<(), Failure> {
    if args.client.json {
        let row = Row {
            key: &item.key,
            value: PutValue {
                value: item.value.as_deref(),
                value_base64: item.value_base64.as_deref(),
            },
            version: &item.version,
            removed: item.removed,
        };
        let text = serde_json::to_string(&row).expect("an item is JSON");
        return Ok(writeln!(out, "{}", one_line(&text))?);
    }
    let key = escaped(&item.key);
    match (&item.value, &item.value_base64) {
        (Some(value), _) => writeln!(out, "{key} {}", escaped(&one_line(value.get())))?,
        (None, Some(_)) => writeln!(out, "{key} {}", counted(value_bytes(item).len(), "byte"))?,
        (None, None) => writeln!(out, "{key} removed")?,
    }
    Ok(())
}

/// Terminates the command and its descendants, and then this process.
async fn terminate(supervisor: Supervisor, caught: CaughtSignal) -> ! {
    supervisor.end(Some(caught.signal), GRACE).await;
    caught.exit()
}

/// Runs the command for one change. A signal terminates the command, its descendants and this
/// process.
async fn run_for(item: &Change, command: &[String], signals: &mut Signals) -> Result<(), Failure> {
    if item.key.contains('\0') {
        let key = escaped(&item.key);
        note(&format!(
            "skipped {key}: ROUNDEL_KEY cannot contain a NUL byte"
        ));
        return Ok(());
    }
    let mut supervisor = Supervisor::spawn(Launch {
        command,
        variables: &[
            ("ROUNDEL_KEY", Some(&item.key)),
            ("ROUNDEL_VERSION", Some(&item.version)),
            ("ROUNDEL_REMOVED", item.removed.then_some("1")),
        ],
        stdin: Stdio::piped(),
        has_own_group: false,
        deadline: None,
    })?;
    if let Err(failure) = supervisor.start().await {
        return match signals.pending().await {
            Some(caught) => terminate(supervisor, caught).await,
            None => Err(failure),
        };
    }
    let mut stdin = supervisor.take_stdin().expect("the input is a pipe");
    // The command is free not to read its input.
    let mut input = pin!(async move { drop(stdin.write_all(&value_bytes(item)).await) });
    let mut is_written = false;
    let status = loop {
        tokio::select! {
            biased;
            caught = signals.next() => terminate(supervisor, caught).await,
            () = &mut input, if !is_written => is_written = true,
            event = supervisor.event() => match event {
                Event::Exited(status) => {
                    if let Some(caught) = signals.pending().await {
                        terminate(supervisor, caught).await;
                    }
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
        let (program, key) = (&command[0], escaped(&item.key));
        note(&format!("{program} failed for {key} ({status})"));
    }
    Ok(())
}
