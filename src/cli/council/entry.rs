//! `roundel council put`, `get`, `remove`, `list` and `watch`: the keys of the council.

use std::io::{self, Write};

use serde::Serialize;
use serde_json::json;
use serde_json::value::RawValue;

use super::{LIST_KEYS, call, connect};
use crate::client::args::{ClientArgs, Consistency};
use crate::client::feed::{Feed, Watched};
use crate::client::rpc::Parsed;
use crate::failure::{Failure, Kind};
use crate::get::print_value;
use crate::list::format_value;
use crate::output::out::{Out, counted, escaped, note, one_line, shortened};
use crate::put::PutValue;
use crate::site::report;
use crate::value::{self, ReadOptions};
use roundel_base::limit;
use roundel_council::entry::Decided;
use roundel_council::page::{EntryView, Listing};
use roundel_service::follow::Changes;

/// Arguments of `roundel council put`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
VALUE is read as by `roundel put`. The command waits up to 30 s for the other sites. The exit code \
is 6 if another site holds the key, and 4 if too few sites are online. In that case the change may \
still be decided later.")]
pub(super) struct PutArgs {
    /// The key: 1 to 1,024 bytes of UTF-8.
    key: String,
    /// JSON, a string, @FILE, or - for standard input (at most 4 KiB).
    #[arg(allow_negative_numbers = true)]
    value: String,
    /// Store VALUE as a string, even if it looks like JSON, @FILE or -.
    #[arg(long, conflicts_with = "json_value")]
    string: bool,
    /// Store VALUE, or the content of @FILE or -, as JSON; fail if it is not valid JSON.
    #[arg(long)]
    json_value: bool,
    /// Store the value only if the key does not exist.
    #[arg(long, conflicts_with = "expect")]
    new: bool,
    /// Store the value only if the key has this version (see `get --json`).
    #[arg(long, value_name = "VERSION")]
    expect: Option<u64>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council get`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The value is printed as by `roundel get`. --json adds the holder and the version. The exit code is \
3 if the key does not exist.")]
pub(super) struct GetArgs {
    /// The key to read.
    key: String,
    /// Print only the content: a string without quotes, bytes unchanged, no newline.
    #[arg(long, conflicts_with = "json")]
    raw: bool,
    /// With `all`, the other sites first confirm that this one is up to date.
    #[arg(long, value_name = "LEVEL", hide_possible_values = true)]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council remove`.
#[derive(Debug, clap::Args)]
pub(super) struct RemoveArgs {
    /// The key to remove.
    key: String,
    /// Remove the key only if it has this version (see `get --json`).
    #[arg(long, value_name = "VERSION")]
    expect: Option<u64>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council list`.
#[derive(Debug, clap::Args)]
pub(super) struct ListArgs {
    /// List only the keys that start with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    /// List at most this many keys [default: all].
    #[arg(long, value_name = "N")]
    limit: Option<usize>,
    /// With `all`, the other sites first confirm that this one is up to date.
    #[arg(long, value_name = "LEVEL", hide_possible_values = true)]
    consistency: Option<Consistency>,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Arguments of `roundel council watch`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Runs until it is interrupted. If a key changes several times in quick succession, only its latest \
value may be reported.")]
pub(super) struct WatchArgs {
    /// Watch only the keys that start with this prefix.
    #[arg(default_value = "", hide_default_value = true)]
    prefix: String,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Parameters of the methods for entries. Each method gets only those that are set.
#[derive(Default, Serialize)]
struct Params<'a> {
    #[serde(skip_serializing_if = "Option::is_none")]
    key: Option<&'a str>,
    #[serde(flatten)]
    value: Option<PutValue<'a>>,
    /// The expected version. `Some(None)`: the key must not exist.
    #[serde(skip_serializing_if = "Option::is_none")]
    expect: Option<Option<u64>>,
    #[serde(skip_serializing_if = "Option::is_none")]
    consistency: Option<Consistency>,
}

/// Prints the entry on one line. In a pipe, tabs separate the key, the holder and the value.
fn print(entry: &EntryView, client: &ClientArgs, out: &mut Out) -> io::Result<()> {
    if client.json {
        return writeln!(out, "{}", one_line(&serde_json::to_string(entry)?));
    }
    let key = escaped(&entry.key);
    let by = escaped(entry.by.as_deref().unwrap_or_default());
    let value = match entry.removed {
        true => "removed".to_owned(),
        false => format_value(entry.value.as_deref(), entry.value_base64.as_deref()),
    };
    let line = match out.is_terminal {
        true => shortened(&format!("{key:<24}  {by:<16}  {value}"), out.width()),
        false => format!("{key}\t{by}\t{value}"),
    };
    writeln!(out, "{line}")
}

impl Watched for EntryView {
    const METHOD: &str = "watch_entries";
    type Result = Listing;

    fn changes(page: Listing) -> Changes<Self> {
        Changes {
            items: page.items,
            since: page.since.unwrap_or(page.height),
            whole: page.whole == Some(true),
            next: page.next,
        }
    }

    fn removal(key: String, since: u64) -> Self {
        EntryView {
            key,
            removed: true,
            version: since,
            ..EntryView::default()
        }
    }

    fn key(&self) -> &str {
        &self.key
    }

    fn live_version(&self) -> Option<String> {
        (!self.removed).then(|| self.version.to_string())
    }
}

/// Stores a value, and prints how the change was decided.
pub(super) async fn put(args: &PutArgs, out: &mut Out) -> Result<(), Failure> {
    let options = ReadOptions {
        string: args.string,
        json: args.json_value,
    };
    let encoded = value::read_within(&args.value, options, roundel_council::wire::VALUE_BYTES_MAX)?;
    let params = Params {
        key: Some(&args.key),
        value: Some(PutValue::from(&encoded)),
        expect: (args.new || args.expect.is_some()).then_some(args.expect),
        ..Params::default()
    };
    let board = &mut connect(&args.client).await?;
    let Parsed { typed, json } = call(board, "put_entry", &params).await?;
    report(&json, &decision(&typed), &args.client, out)
}

/// Prints a value.
pub(super) async fn get(args: &GetArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(&args.client).await?;
    let params = Params {
        key: Some(&args.key),
        consistency: args.consistency,
        ..Params::default()
    };
    if args.client.json {
        let result: Box<RawValue> = call(board, "get_entry", &params).await?;
        return Ok(writeln!(out, "{}", one_line(result.get()))?);
    }
    let entry: EntryView = call(board, "get_entry", &params).await?;
    let (json, base64) = (entry.value.as_deref(), entry.value_base64.as_deref());
    print_value(json, base64, args.raw, "council get", board.address(), out)
}

/// Removes a key. Fails with "not found" if it did not exist.
pub(super) async fn remove(args: &RemoveArgs, out: &mut Out) -> Result<(), Failure> {
    let params = Params {
        key: Some(&args.key),
        expect: args.expect.map(Some),
        ..Params::default()
    };
    let board = &mut connect(&args.client).await?;
    let result: Parsed<Decided> = call(board, "remove_entry", &params).await?;
    let is_removed = result.typed.removed == Some(true);
    if is_removed || args.client.json {
        let text = format!("removed {}: {}", args.key, decision(&result.typed));
        report(&result.json, &text, &args.client, out)?;
    }
    if is_removed {
        return Ok(());
    }
    let what = format!("the key '{}' does not exist", escaped(&args.key));
    Err(Failure::new(Kind::NotFound, what, LIST_KEYS))
}

/// Prints the entries page by page.
pub(super) async fn list(args: &ListArgs, out: &mut Out) -> Result<(), Failure> {
    let board = &mut connect(&args.client).await?;
    let (mut count, count_max) = (0, args.limit.unwrap_or(usize::MAX));
    let mut params = json!({"prefix": args.prefix});
    if let Some(consistency) = args.consistency {
        params["consistency"] = json!(consistency);
    }
    while count < count_max {
        params["limit"] = (count_max - count).min(limit::PAGE_ITEMS_MAX).into();
        let page: Listing = call(board, "list_entries", &params).await?;
        for entry in &page.items {
            print(entry, &args.client, out)?;
        }
        count += page.items.len();
        // A cursor that does not advance would request the same page forever.
        match page.next.filter(|next| params["after"] != *next) {
            // The first page has brought this site up to date, so the others need no decision.
            Some(next) => params = json!({"prefix": args.prefix, "after": next}),
            None => break,
        }
    }
    if count == 0 && !args.client.json {
        note("no such keys");
    }
    Ok(())
}

/// Prints changes until the process is terminated.
pub(super) async fn watch(args: &WatchArgs, out: &mut Out) -> Result<(), Failure> {
    let mut feed = Feed::<EntryView>::connect(&args.client, &args.prefix, false).await?;
    loop {
        for entry in feed.next().await? {
            print(&entry, &args.client, out)?;
        }
        out.flush()?;
    }
}

/// Describes the decision of a change. A site that has caught up does not know the signers.
fn decision(result: &Decided) -> String {
    let agreed = format!("agreed at height {}", result.version);
    match result.signers.zip(result.sites) {
        Some((signers, sites)) => format!("{agreed} by {signers} of {}", counted(sites, "site")),
        None => agreed,
    }
}
