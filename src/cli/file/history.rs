//! `roundel history`: shows the trash of a bucket, sets how long it keeps files, and empties it.
//! [`reading`] has the same for keys.

use std::io::{IsTerminal, Write, stdin};

use serde_json::{Value, json};

use super::earlier::{call, resolve};
use super::location::Location;
use super::reading::{self, KeyArgs, Request};
use super::undo::{repeat, sum};
use super::warning;
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, counted, escaped, format_bytes, note};
use crate::remove::ask;
use crate::span::{DAY_S, format_keep, parse_keep};
use roundel_base::time::WallTime;
use roundel_service::file::history::method::{BucketHistory, HistoryView};
use roundel_service::file::history::undo::Purged;

/// The hours with changes that are shown without `--changes`.
const HOURS_SHOWN: usize = 12;

/// Arguments of `roundel history`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Every bucket keeps removed and replaced files in its trash for 30 days, unless you choose another \
time. `roundel undo` brings them back, and `roundel ls` and `roundel cp` read them with --as-of. \
Without options, this command shows how much each trash holds, and which keys have a history.

Keys have none until you give keys:PREFIX a time with --keep. keys:KEY then prints the past values \
of a key, oldest first, with times in UTC. With --json, each value or step is one line.

Examples:
  roundel history ring:photos --keep 1y
  roundel history ring:camera --keep 0
  roundel history --default --keep 7d
  roundel history ring:photos --purge --written-after 2h
  roundel history keys:sensor/ --keep 30d --buffer 60s
  roundel history keys:sensor/attic --last 10
  roundel history keys:sensor/attic --after 7d --step 1h --csv")]
#[command(group = clap::ArgGroup::new("answer").args(["dismiss", "normal"]).multiple(true))]
pub(crate) struct Args {
    /// A bucket, or keys:PREFIX or keys:KEY [default: show all].
    #[arg(value_name = "ring:BUCKET")]
    bucket: Option<String>,
    /// Keep removed and replaced files, or values, for this long, such as 30d, 4w, 6mo or 1y. With
    /// 0, keep no files, or no further values.
    #[arg(long, value_name = "TIME", value_parser = parse_keep)]
    keep: Option<u64>,
    /// Apply --keep to all buckets that are created later.
    #[arg(long, conflicts_with = "bucket", requires = "keep")]
    default: bool,
    /// Give no warning when much of the bucket changes at once. This suits recorders.
    #[arg(long, conflicts_with = "warn")]
    no_warn: bool,
    /// Give that warning again.
    #[arg(long)]
    warn: bool,
    /// Accept the changes that the warnings report.
    #[arg(long, requires = "bucket")]
    dismiss: bool,
    /// Accept the change of a warning, and all later ones like it by the same key.
    #[arg(long, requires = "bucket", conflicts_with_all = ["purge", "forget_normal"])]
    normal: bool,
    /// Warn again about the changes that were called normal.
    #[arg(long, requires = "bucket", conflicts_with = "purge")]
    forget_normal: bool,
    /// Answer only the warning that has this time.
    #[arg(long, value_name = "TIME", requires = "answer")]
    as_of: Option<String>,
    /// Show all recent changes by hour.
    #[arg(long, requires = "bucket")]
    changes: bool,
    /// Count the old versions and look for a large change now. Otherwise that is done hourly.
    #[arg(long, requires = "bucket")]
    now: bool,
    /// Drop the removed and replaced files, or the past values, for good.
    #[arg(long, requires = "bucket", conflicts_with_all = ["keep", "no_warn", "warn", "dismiss"])]
    purge: bool,
    /// Purge only what was written after this time, such as 2h or "yesterday 18:00".
    #[arg(long, value_name = "TIME", requires = "purge")]
    written_after: Option<String>,
    /// Purge only what this key or token wrote, or `all` [default: those of the undone warning].
    #[arg(long, value_name = "KEY", requires = "written_after")]
    by: Option<String>,
    /// Also purge the old versions that S3 versioning keeps.
    #[arg(long, requires = "purge")]
    versions: bool,
    /// Drop versions from before a large change, although they may be the only good ones.
    #[arg(long, requires = "bucket")]
    force: bool,
    #[command(flatten)]
    keys: KeyArgs,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Runs the command for keys or for buckets.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let name = args.bucket.as_ref().and_then(|it| it.strip_prefix("keys:"));
    let flags = [
        args.warn,
        args.no_warn,
        args.dismiss,
        args.normal,
        args.forget_normal,
        args.changes,
        args.now,
        args.versions,
        args.force,
    ];
    let is_for_files = flags.contains(&true) || args.written_after.is_some();
    let what = match name {
        Some(_) if is_for_files => "one of these options applies only to a bucket",
        None if args.keys != KeyArgs::default() => "one of these options needs keys:NAME",
        None => return run_for_buckets(args, out).await,
        Some(name) => {
            let request = Request {
                name,
                args: &args.keys,
                keep_s: args.keep,
                purge: args.purge,
                yes: args.yes,
                json: args.client.json,
            };
            let mut client = target::connect(&args.client).await?;
            return request.run(&mut client, out).await;
        }
    };
    Err(Failure::usage(what, "see `roundel history --help`"))
}

/// Changes or purges the history if the options say so, and then shows it.
async fn run_for_buckets(args: Args, out: &mut Out) -> Result<(), Failure> {
    let bucket = args.bucket.as_deref().map(parse_bucket).transpose()?;
    let warn = (args.warn || args.no_warn).then_some(args.warn);
    let normal = (args.normal || args.forget_normal).then_some(args.normal);
    let is_change = args.keep.is_some() || warn.or(normal).is_some() || args.dismiss || args.now;
    if is_change && bucket.is_none() && !args.default {
        return Err(Failure::usage(
            "no bucket is named",
            "add ring:BUCKET, keys:PREFIX or --default",
        ));
    }
    let client = &mut target::connect(&args.client).await?;
    let mut state = warning::fetch(client, bucket.as_deref()).await?;
    let row = warning::first(&state);
    // The owner must not decide on a count that lacks the last hour.
    let is_asked = !args.yes && stdin().is_terminal();
    let drops = args.purge || is_shorter(&row, &args);
    let needs_count = args.changes
        || args.by.is_some()
        || args.forget_normal
        || (drops && (is_asked || !row.warnings.is_empty() || row.unwanted_after_ms.is_some()))
        || (args.dismiss && is_asked);
    if let Some(bucket) = bucket.as_deref().filter(|_| needs_count) {
        state = warning::fresh_state(client, bucket).await?;
    }
    if let Some(bucket) = bucket.as_deref().filter(|_| args.purge) {
        purge(client, bucket, &args).await?;
    } else if is_change {
        confirm_change(&warning::first(&state), &args, is_asked)?;
        let params = json!({"bucket": bucket, "default": args.default, "keep_s": args.keep,
            "warn": warn, "dismiss": args.dismiss, "now": args.now, "as_of": args.as_of,
            "force": args.force.then_some(true), "normal": normal});
        call::<Value>(client, "set_history", params).await?;
    }
    if is_change || args.purge {
        state = warning::counted_state(client, bucket.as_deref()).await?;
    }
    let prefixes = match bucket.is_none() && !is_change {
        true => reading::prefixes(client).await,
        false => Vec::new(),
    };
    if args.client.json {
        if !prefixes.is_empty() {
            state.json["prefixes"] = json!(prefixes);
        }
        return Ok(writeln!(out, "{}", state.json)?);
    }
    show(&state.typed, bucket.as_deref(), out)?;
    reading::show(&prefixes, out)?;
    let hours_max = if args.changes {
        usize::MAX
    } else {
        HOURS_SHOWN
    };
    if args.changes || out.is_terminal || !warning::first(&state).warnings.is_empty() {
        for line in warning::changes(&state.typed, hours_max) {
            writeln!(out, "  {line}")?;
        }
    }
    Ok(())
}

fn parse_bucket(text: &str) -> Result<String, Failure> {
    let next = "write it as ring:BUCKET, or as keys:PREFIX";
    let location = Location::parse(text, next)?;
    match location.key.is_empty() {
        true => Ok(location.bucket.to_string()),
        false => Err(Failure::usage("a trash belongs to a whole bucket", next)),
    }
}

/// A shorter time drops old versions, like a purge.
fn is_shorter(row: &BucketHistory, args: &Args) -> bool {
    args.bucket.is_some() && args.keep.is_some_and(|keep_s| keep_s < row.keep_s)
}

fn confirm_change(row: &BucketHistory, args: &Args, is_asked: bool) -> Result<(), Failure> {
    if let Some(keep_s @ 1..DAY_S) = args.keep.filter(|_| is_asked) {
        ask(&format!(
            "Keep old files for only {}? (Months are written as 6mo.)",
            format_keep(keep_s)
        ))?;
    }
    // A script that sets up a bucket makes the first choice, and has nobody to ask.
    if is_shorter(row, args) && (is_asked || (!args.yes && row.chosen)) {
        ask("Keep old versions for a shorter time? Those that are older are dropped for good.")?;
    }
    if args.dismiss && args.as_of.is_none() && is_asked && row.warnings.len() > 1 {
        warning::advice(row).iter().for_each(|it| note(it));
        ask("Accept all these changes?")?;
    }
    Ok(())
}

async fn purge(client: &mut Client, bucket: &str, args: &Args) -> Result<(), Failure> {
    let mut params = json!({"bucket": bucket, "versions": args.versions.then_some(true),
        "force": args.force.then_some(true), "by": args.by});
    if let Some(text) = &args.written_after {
        params["written_after"] = resolve(client, "written after", text).await?.into();
    }
    let mut describe = async |is_applied| {
        let position = |it: &Purged| (it.versions, it.next.clone());
        let steps = repeat(client, "purge_history", &params, is_applied, position).await?;
        let versions = counted(sum(&steps, |it| it.versions), "old version");
        let bytes = format_bytes(sum(&steps, |it| it.bytes));
        let by = steps.last().map(|it| warning::by(&it.by));
        Ok::<_, Failure>(format!("{versions} ({bytes}){}", by.unwrap_or_default()))
    };
    if !args.yes {
        let versions = describe(false).await?;
        ask(&format!(
            "Drop {versions} of ring:{bucket}? This cannot be undone."
        ))?;
    }
    let versions = describe(true).await?;
    note(&format!(
        "dropped {versions}; the space is freed later, while all boards are online"
    ));
    Ok(())
}

fn show(state: &HistoryView, bucket: Option<&str>, out: &mut Out) -> Result<(), Failure> {
    for row in &state.buckets {
        writeln!(out, "{}", describe(row))?;
    }
    let text = match (state.default_keep_s, bucket) {
        (_, Some(_)) if !state.buckets.is_empty() => return Ok(()),
        (None, _) if !state.raised => {
            "no bucket has a trash until every board is online and has finished its update; see \
             `roundel nodes`"
                .to_owned()
        }
        (_, Some(bucket)) => format!("ring:{bucket} keeps no removed or replaced files"),
        (None, None) => "new buckets keep no removed or replaced files".to_owned(),
        (Some(keep_s), None) => format!(
            "new buckets keep removed and replaced files for {}",
            format_keep(keep_s)
        ),
    };
    Ok(writeln!(out, "{text}")?)
}

fn describe(row: &BucketHistory) -> String {
    let name = format!("ring:{}", escaped(&row.name));
    let mut lines = vec![match row.keep_s {
        0 => format!("{name} keeps no removed or replaced files"),
        keep_s => format!(
            "{name} keeps removed and replaced files for {}",
            format_keep(keep_s)
        ),
    }];
    lines.push(match row.protected {
        true => format!(
            "{} ({}) at the last count; complete since {} UTC",
            counted(row.versions, "old version"),
            format_bytes(row.bytes),
            WallTime(row.oldest_ms + 999)
        ),
        false => "not yet protected: its files are still being added to the history".to_owned(),
    });
    lines.extend(
        (row.versioning != "off").then(|| format!("S3 versioning is {}", escaped(&row.versioning))),
    );
    lines.extend((!row.warn).then(|| "large changes cause no warning".to_owned()));
    let error = row.error.as_deref().map(escaped);
    lines.extend(error.map(|it| format!("the last count failed: {it}")));
    lines.extend((row.numbered > 0).then(|| {
        format!(
            "S3 versioning keeps {} ({}) without a time limit; `roundel history {name} --purge \
             --versions` drops all old versions",
            counted(row.numbered, "old version"),
            format_bytes(row.numbered_bytes)
        )
    }));
    lines.extend(row.normal.iter().map(|it| {
        let (by, files) = (warning::by(&it.by), counted(it.files_max, "file"));
        format!("normal: the usual changes{by}, of up to {files}; --forget-normal warns again")
    }));
    lines.extend(warning::advice(row));
    lines.join("\n  ")
}
