//! `roundel undo`: brings back removed files, or an earlier state of a bucket.

use std::io::Write;

use serde_json::{Value, json};

use super::earlier::{EarlierArgs, THINNED, call};
use super::location::Location;
use super::warning::{self, warnings};
use crate::client::args::ClientArgs;
use crate::client::rpc::Client;
use crate::client::target;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, format_bytes, note};
use crate::output::progress::Progress;
use crate::remove::ask;

/// The method, and the members of its result that are added up.
const UNDO: (&str, [&str; 12]) = (
    "undo_objects",
    [
        "restored",
        "reverted",
        "bytes",
        "newer",
        "names",
        "renamed",
        "temporary",
        "earlier",
        "later",
        "thinned",
        "others",
        "blocked",
    ],
);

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
    let (mut counts, last) = repeat(client, UNDO, &params, args.yes).await?;
    if counts[4] == 0 && last["names"].is_u64() && !location.key.is_empty() {
        return Err(never_existed(&location));
    }
    if last["by"][0].is_object() {
        note(&format!(
            "only the changes{} are undone",
            warning::by(&last)
        ));
    }
    let plan = describe(counts, args.remove_new, ["bring back", "revert", "remove"]);
    let mut left_out = account(counts, &args, bucket);
    if let Some(plan) = plan.filter(|_| !args.yes) {
        note(&format!("in {location}, this will {plan}"));
        left_out.drain(..).for_each(|it| note(&it));
        ask("Go on?")?;
        counts = repeat(client, UNDO, &params, true).await?.0;
    }
    if args.client.json {
        let mut result = Value::from_iter(UNDO.1.into_iter().zip(counts));
        result["as_of"] = params["as_of"].clone();
        return Ok(writeln!(out, "{result}")?);
    }
    match describe(
        counts,
        args.remove_new,
        ["brought back", "reverted", "removed"],
    ) {
        Some(done) => writeln!(out, "{done}")?,
        None if counts[5] + counts[6] + counts[10] + counts[11] > 0 => {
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
        left_out.extend(warning::advice(&state["buckets"][0]));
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
    let known = call(client, "get_history", json!({"bucket": bucket})).await?;
    if !removes_new && (!location.key.is_empty() || warnings(&known["buckets"][0]).is_empty()) {
        return Ok(Value::Null);
    }
    let row = &warning::fresh_state(client, bucket).await?["buckets"][0];
    let end_ms = warnings(row).last().and_then(|it| it["end_ms"].as_u64());
    if !removes_new
        && params["by"].is_null()
        && repeat(client, UNDO, params, false).await?.1["removed_ms"].as_u64() > end_ms
    {
        return Ok(Value::Null);
    }
    match warnings(row) {
        [] if removes_new => Err(Failure::usage(
            "--remove-new needs a time",
            "add --as-of TIME",
        )),
        [] => Ok(Value::Null),
        [one] => {
            let time = escaped(one["text"].as_str().unwrap_or_default());
            note(&format!(
                "as of {time}, before the change that the warning reports"
            ));
            Ok(one["time_ms"].clone())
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
fn account(
    [
        ..,
        newer,
        _,
        renamed,
        temporary,
        earlier,
        later,
        thinned,
        others,
        blocked,
    ]: [u64; 12],
    args: &Args,
    bucket: &str,
) -> Vec<String> {
    let all = "add --all to bring back such files";
    let times = format!("`roundel history ring:{bucket} --changes` shows the times for --as-of");
    let kinds = [
        (
            others,
            "that another key has replaced or removed since",
            "to undo that too, use --by all in place of any other --by, without --remove-new",
        ),
        (
            renamed,
            "with the same content as a newer file, as after a rename",
            all,
        ),
        (
            blocked,
            "with the name of a folder, or in a folder with the name of a file",
            "`roundel ls --removed` lists such files; rename what is in their way with `roundel \
             mv`, and undo again",
        ),
        (temporary, "named like a lock or a temporary file", all),
        (
            earlier,
            "replaced or removed in the two weeks before that time",
            &times,
        ),
        (
            later,
            "written after that time, and then replaced or removed",
            &times,
        ),
    ];
    let kinds = kinds.into_iter().filter(|it| it.0 > 0);
    let kept = (newer > 0 && !args.remove_new).then(|| {
        format!(
            "kept {}; --remove-new removes such files",
            counted(newer, "newer file")
        )
    });
    let lines = kinds
        .map(|(count, kind, next)| format!("left out: {} {kind}; {next}", counted(count, "file")));
    lines
        .chain((thinned > 0).then(|| THINNED.to_owned()))
        .chain(kept)
        .collect()
}

/// Describes the changes, or returns `None` if there are none.
fn describe(
    [restored, reverted, bytes, newer, ..]: [u64; 12],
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
/// Also returns the step that has the latest `removed_ms`.
pub(super) async fn repeat<const N: usize>(
    client: &mut Client,
    (method, members): (&str, [&str; N]),
    params: &Value,
    is_applied: bool,
) -> Result<([u64; N], Value), Failure> {
    let (mut params, mut sums, mut latest) = (params.clone(), [0_u64; N], Value::Null);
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
        if step["removed_ms"].as_u64() >= latest["removed_ms"].as_u64() {
            latest = step.clone();
        }
        if step["next"].is_null() {
            return Ok((sums, latest));
        } else if step["next"].as_str() <= params["after"].as_str() && counts[0] == 0 {
            return Err(Failure::failed("the board makes no progress"));
        }
        params["after"] = step["next"].clone();
    }
}
