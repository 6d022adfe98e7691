//! `roundel undo`: brings back removed files, or an earlier state of a bucket.

use std::io::Write;

use serde_json::{Value, json};

use super::earlier::{EarlierArgs, call};
use super::location::Location;
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::Failure;
use crate::output::out::{Out, counted, escaped, format_bytes, note};
use crate::output::progress::Progress;
use crate::remove::ask;

/// The method, and the members of its result that are added up.
const UNDO: (&str, [&str; 4]) = ("_undo_objects", ["restored", "reverted", "bytes", "newer"]);

/// Arguments of `roundel undo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows what it will do, and asks. Without --as-of it restores the removed files; but if `roundel \
status` warns of a large change, it goes back to the time of that warning. No data is copied, and \
an undo can itself be undone. The bucket needs history: see `roundel history`.

Examples:
  roundel undo ring:photos
  roundel undo ring:photos/2026/ --as-of tuesday
  roundel undo ring:backup --as-of \"yesterday 18:00\" --remove-new --yes")]
pub(crate) struct Args {
    /// The bucket, folder or file.
    #[arg(value_name = "ring:BUCKET/PATH")]
    location: String,
    #[command(flatten)]
    earlier: EarlierArgs,
    /// Also remove the files that did not exist at that time.
    #[arg(long, conflicts_with = "partial")]
    remove_new: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Counts the changes, asks, and makes them.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let location = Location::parse(
        &args.location,
        "write it as ring:BUCKET or ring:BUCKET/PATH",
    )?;
    let (client, bucket) = (
        &mut target::connect(&args.client).await?,
        location.bucket.as_str(),
    );
    let mut params = json!({"bucket": bucket, "path": location.key, "remove_new": args.remove_new});
    for (name, value) in args.earlier.resolve(client).await? {
        params[name] = value;
    }
    if args.earlier.as_of.is_none() {
        let state = call(client, "_get_history", json!({"bucket": bucket})).await?;
        let warning = &state["buckets"][0]["warning"];
        params["as_of"] = warning["time_ms"].clone();
        match warning["text"].as_str() {
            Some(time) => note(&format!(
                "as of {}, before the change that the warning reports",
                escaped(time)
            )),
            None if args.remove_new => {
                return Err(Failure::usage(
                    "--remove-new needs a time",
                    "add --as-of TIME",
                ));
            }
            None => {}
        }
    }
    let mut counts = match args.yes {
        true => None,
        false => Some(repeat(client, UNDO, &params, false).await?),
    };
    let plan =
        counts.and_then(|it| describe(it, args.remove_new, ["bring back", "revert", "remove"]));
    if let Some(plan) = &plan {
        note(&format!("in {location}, this will {plan}"));
        ask("Go on?")?;
    }
    if args.yes || plan.is_some() {
        counts = Some(repeat(client, UNDO, &params, true).await?);
    }
    let counts @ [restored, reverted, bytes, newer] = counts.unwrap_or_default();
    if args.client.json {
        let result = json!({"restored": restored, "reverted": reverted, "bytes": bytes,
            "newer": newer, "as_of": params["as_of"]});
        return Ok(writeln!(out, "{result}")?);
    }
    match describe(
        counts,
        args.remove_new,
        ["brought back", "reverted", "removed"],
    ) {
        Some(done) => writeln!(out, "{done}")?,
        None if params["as_of"].is_null() => writeln!(
            out,
            "nothing was removed from {location}; for replaced files, add --as-of TIME"
        )?,
        None => writeln!(out, "no file in {location} has changed since")?,
    }
    if newer > 0 && !args.remove_new {
        note(&format!(
            "kept {}; --remove-new removes such files",
            counted(newer, "newer file")
        ));
    }
    Ok(())
}

/// Describes the changes, or returns `None` if there are none.
fn describe(
    [restored, reverted, bytes, newer]: [u64; 4],
    removes_new: bool,
    verbs: [&str; 3],
) -> Option<String> {
    let counts = [
        (restored, "removed file"),
        (reverted, "changed file"),
        (newer * u64::from(removes_new), "newer file"),
    ];
    let parts = counts
        .into_iter()
        .zip(verbs)
        .filter(|((count, _), _)| *count > 0);
    let parts = Vec::from_iter(
        parts.map(|((count, noun), verb)| format!("{verb} {}", counted(count, noun))),
    );
    let size = (bytes > 0).then(|| format!(" ({} restored)", format_bytes(bytes)));
    (!parts.is_empty()).then(|| parts.join(", ") + &size.unwrap_or_default())
}

/// Calls a method that works in steps until it is done, and adds up some members of its results.
pub(super) async fn repeat<const N: usize>(
    client: &mut Client,
    (method, members): (&str, [&str; N]),
    params: &Value,
    is_applied: bool,
) -> Result<[u64; N], Failure> {
    let (mut params, mut sums) = (params.clone(), [0_u64; N]);
    let mut progress = Progress::new(
        if is_applied { "working" } else { "counting" },
        "files",
        None,
    );
    params["count"] = (!is_applied).into();
    loop {
        let step = call(client, method, params.clone()).await?;
        let counts = members.map(|member| step[member].as_u64().unwrap_or(0));
        sums = std::array::from_fn(|at| sums[at].saturating_add(counts[at]));
        progress.advance(counts[0]);
        if step["next"].is_null() {
            return Ok(sums);
        } else if step["next"].as_str() <= params["after"].as_str() && counts[0] == 0 {
            return Err(Failure::failed("the board makes no progress"));
        }
        params["after"] = step["next"].clone();
    }
}
