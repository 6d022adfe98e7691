//! `roundel undo`: brings back removed files, or an earlier state of a bucket.

use std::io::Write;

use serde::de::DeserializeOwned;
use serde_json::{Value, json};

use super::earlier::{EarlierArgs, THINNED, call};
use super::location::Location;
use super::warning;
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, format_bytes, note};
use crate::output::progress::Progress;
use crate::remove::ask;
use roundel_service::file::history::undo::Undone;

/// Arguments of `roundel undo`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Shows what it will do and what it leaves out, and asks. Without --as-of it restores the removed \
files. It goes back to the time of a warning instead with --remove-new, or for a whole bucket from \
which nothing was removed since. No data is copied, and an undo can itself be undone.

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
    /// Undo only the changes of this key or token, or `all` [default: at the time of a warning,
    /// those that it names].
    #[arg(long, value_name = "KEY")]
    by: Option<String>,
    /// Also restore locks, temporary files, files that seem to have been renamed, and files that
    /// have the name of a folder.
    #[arg(long)]
    all: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Counts the changes, asks, and makes them.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut location = Location::parse(
        &args.location,
        "write it as ring:BUCKET or ring:BUCKET/PATH",
    )?;
    location.connect_and_respell(&args.client, true).await?;
    let (client, bucket) = (
        &mut target::connect(&args.client).await?,
        location.bucket.as_str(),
    );
    let mut params = json!({"bucket": bucket, "path": location.key, "remove_new": args.remove_new,
        "all": args.all.then_some(true), "by": args.by});
    for (name, value) in args.earlier.resolve(client).await? {
        params[name] = value;
    }
    if args.earlier.as_of.is_none() {
        params["as_of"] = time_of_warning(client, &location, &params).await?;
    } else {
        // A burst that no pass has seen yet must be known, so that no purge drops its files.
        warning::fresh_state(client, bucket).await?;
    }
    let mut counts = undo(client, &params, args.yes).await?;
    if counts.names == 0 && !location.key.is_empty() {
        return Err(never_existed(&location));
    }
    if !counts.by.is_empty() {
        let by = warning::by(&counts.by);
        note(&format!("only the changes{by} are undone"));
    }
    let plan = describe(&counts, args.remove_new, ["bring back", "revert", "remove"]);
    let mut left_out = account(&counts, &args, bucket);
    if let Some(plan) = plan.filter(|_| !args.yes) {
        note(&format!("in {location}, this will {plan}"));
        left_out.drain(..).for_each(|it| note(&it));
        ask("Go on?")?;
        counts = undo(client, &params, true).await?;
    }
    if args.client.json {
        let result = json!({"restored": counts.restored, "reverted": counts.reverted,
            "bytes": counts.bytes, "newer": counts.newer, "names": counts.names,
            "renamed": counts.renamed, "temporary": counts.temporary, "earlier": counts.earlier,
            "later": counts.later, "thinned": counts.thinned, "others": counts.others,
            "blocked": counts.blocked, "as_of": params["as_of"]});
        return Ok(writeln!(out, "{result}")?);
    }
    let verbs = ["brought back", "reverted", "removed"];
    match describe(&counts, args.remove_new, verbs) {
        Some(done) => writeln!(out, "{done}")?,
        None if counts.renamed + counts.temporary + counts.others + counts.blocked > 0 => {
            writeln!(out, "nothing was brought back")?
        }
        None if params["as_of"].is_null() => writeln!(
            out,
            "nothing was removed from {location}; for replaced files, add --as-of TIME"
        )?,
        None => writeln!(out, "no file in {location} has changed since")?,
    }
    out.flush()?;
    if let Ok(state) = warning::counted_state(client, Some(bucket)).await {
        left_out.extend(warning::advice(&warning::first(&state)));
    }
    left_out.iter().for_each(|it| note(it));
    Ok(())
}

/// Returns the time of the bucket's one warning if the undo is about that, or else null.
async fn time_of_warning(
    client: &mut Client,
    location: &Location,
    params: &Value,
) -> Result<Value, Failure> {
    let (bucket, removes_new) = (location.bucket.as_str(), params["remove_new"] == true);
    let known = warning::first(&warning::fetch(client, Some(bucket)).await?);
    if !removes_new && (!location.key.is_empty() || known.warnings.is_empty()) {
        return Ok(Value::Null);
    }
    let row = &warning::first(&warning::fresh_state(client, bucket).await?);
    let end_ms = row.warnings.last().and_then(|it| it.end_ms);
    if !removes_new
        && params["by"].is_null()
        && undo(client, params, false).await?.removed_ms > end_ms
    {
        return Ok(Value::Null);
    }
    match &row.warnings[..] {
        [] if removes_new => Err(Failure::usage(
            "--remove-new needs a time",
            "add --as-of TIME",
        )),
        [] => Ok(Value::Null),
        [one] => {
            let time = escaped(&one.text);
            note(&format!(
                "as of {time}, before the change that the warning reports"
            ));
            Ok(one.time_ms.into())
        }
        several => {
            warning::advice(row).iter().for_each(|it| note(it));
            let what = format!(
                "ring:{bucket} has {} warnings, and nothing was changed",
                several.len()
            );
            Err(Failure::usage(what, "choose one with --as-of TIME"))
        }
    }
}

pub(super) fn never_existed(location: &Location) -> Failure {
    let next = format!(
        "check its name with `roundel ls --removed ring:{}`",
        location.bucket
    );
    Failure::new(
        Kind::NotFound,
        format!("there is no {location}, now or in the history"),
        next,
    )
}

/// Names each kind of file that the undo leaves out, with the way to get it.
fn account(counts: &Undone, args: &Args, bucket: &str) -> Vec<String> {
    let all = "add --all to bring back such files";
    let times = format!("`roundel history ring:{bucket} --changes` shows the times for --as-of");
    let kinds = [
        (
            counts.others,
            "that another key has replaced or removed since",
            "to undo that too, use --by all in place of any other --by, without --remove-new",
        ),
        (
            counts.renamed,
            "with the same content as a newer file, as after a rename",
            all,
        ),
        (
            counts.blocked,
            "with the name of a folder, or in a folder with the name of a file",
            "`roundel ls --removed` lists such files; rename what is in their way with `roundel \
             mv`, and undo again",
        ),
        (
            counts.temporary,
            "named like a lock or a temporary file",
            all,
        ),
        (
            counts.earlier,
            "replaced or removed in the two weeks before that time",
            &times,
        ),
        (
            counts.later,
            "written after that time, and then replaced or removed",
            &times,
        ),
    ];
    let kinds = kinds.into_iter().filter(|it| it.0 > 0);
    let kept = (counts.newer > 0 && !args.remove_new).then(|| {
        format!(
            "kept {}; --remove-new removes such files",
            counted(counts.newer, "newer file")
        )
    });
    let lines = kinds
        .map(|(count, kind, next)| format!("left out: {} {kind}; {next}", counted(count, "file")));
    lines
        .chain((counts.thinned > 0).then(|| THINNED.to_owned()))
        .chain(kept)
        .collect()
}

/// Describes the changes, or returns `None` if there are none.
fn describe(undone: &Undone, removes_new: bool, verbs: [&str; 3]) -> Option<String> {
    let counts = [
        (undone.restored, "removed file"),
        (undone.reverted, "changed file"),
        (undone.newer * u64::from(removes_new), "newer file"),
    ];
    let parts = counts
        .into_iter()
        .zip(verbs)
        .filter(|((count, _), _)| *count > 0);
    let parts = Vec::from_iter(
        parts.map(|((count, noun), verb)| format!("{verb} {}", counted(count, noun))),
    );
    let size = (undone.bytes > 0).then(|| format!(" ({} restored)", format_bytes(undone.bytes)));
    (!parts.is_empty()).then(|| parts.join(", ") + &size.unwrap_or_default())
}

/// Counts or makes the changes. The totals have the authors of the step with the latest removal.
async fn undo(client: &mut Client, params: &Value, is_applied: bool) -> Result<Undone, Failure> {
    let position = |it: &Undone| (it.restored, it.next.clone());
    let steps = repeat(client, "undo_objects", params, is_applied, position).await?;
    let latest = steps.iter().max_by_key(|it| it.removed_ms);
    Ok(Undone {
        restored: sum(&steps, |it| it.restored),
        reverted: sum(&steps, |it| it.reverted),
        bytes: sum(&steps, |it| it.bytes),
        newer: sum(&steps, |it| it.newer),
        names: sum(&steps, |it| it.names),
        renamed: sum(&steps, |it| it.renamed),
        temporary: sum(&steps, |it| it.temporary),
        earlier: sum(&steps, |it| it.earlier),
        later: sum(&steps, |it| it.later),
        thinned: sum(&steps, |it| it.thinned),
        others: sum(&steps, |it| it.others),
        blocked: sum(&steps, |it| it.blocked),
        ..latest.cloned().unwrap_or_default()
    })
}

/// Adds up one count of all steps.
pub(super) fn sum<T>(steps: &[T], count: fn(&T) -> u64) -> u64 {
    steps.iter().map(count).fold(0, u64::saturating_add)
}

/// Calls a method that works in steps until it is done, and returns their results. `position`
/// returns the number of files in a step, and its cursor.
pub(super) async fn repeat<T: DeserializeOwned>(
    client: &mut Client,
    method: &str,
    params: &Value,
    is_applied: bool,
    position: fn(&T) -> (u64, Option<String>),
) -> Result<Vec<T>, Failure> {
    let (mut params, mut steps) = (params.clone(), Vec::new());
    let activity = if is_applied { "working" } else { "counting" };
    let mut progress = Progress::new(activity, "files", None);
    params["count"] = (!is_applied).into();
    loop {
        let step = call(client, method, params.clone()).await?;
        let (files, next) = position(&step);
        progress.advance(files);
        steps.push(step);
        if next.is_none() {
            return Ok(steps);
        } else if next.as_deref() <= params["after"].as_str() && files == 0 {
            return Err(Failure::failed("the board makes no progress"));
        }
        params["after"] = next.into();
    }
}
