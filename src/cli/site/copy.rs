//! `roundel site keep`: starts, changes and stops the copy of another ring's share.

use serde_json::json;

use super::{EVERYTHING, call, report, size};
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::failure::Failure;
use crate::output::out::{Out, escaped, note};
use roundel_site::result::CopyChange;

/// Arguments of `roundel site keep`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
The copy is brought up to date every hour. A whole ring is kept encrypted, under one limit, with a \
history of removed and replaced files, and takes over the site's single copies. The copy of a \
single share moves such files to the bucket BUCKET.old, unless it has --history. It stops if the \
other ring is replaced by a new one, until this command is repeated.")]
pub(super) struct Args {
    /// The site's name.
    site: String,
    /// A single share: the name of a bucket, or keys:PREFIX [default: the whole ring].
    share: Option<String>,
    /// The size limit, old files included, such as 200G. Required for a new copy.
    #[arg(long, value_name = "SIZE", value_parser = size::bytes)]
    max: Option<u64>,
    /// The bucket that holds the copy [default: SITE.SHARE].
    #[arg(long, value_name = "BUCKET", requires = "share")]
    bucket: Option<String>,
    /// Keep removed and replaced files for this many days. A new copy has 30.
    #[arg(long, value_name = "DAYS")]
    keep_days: Option<u32>,
    /// Keep a history instead of BUCKET.old, so that the other ring can restore an earlier state.
    #[arg(long)]
    history: bool,
    /// Bring the copy up to date now.
    #[arg(long)]
    now: bool,
    /// End the hold of a copy, so that the files from before a large change expire as usual.
    #[arg(long)]
    accept_removals: bool,
    /// End the hold, and begin no other for such a change.
    #[arg(long, conflicts_with_all = ["stop", "forget_normal"])]
    normal: bool,
    /// Hold the copy at every large change again.
    #[arg(long, conflicts_with = "stop")]
    forget_normal: bool,
    /// Stop copying. The files stay, in an ordinary bucket.
    #[arg(long)]
    #[arg(conflicts_with_all = ["max", "bucket", "keep_days", "history", "now", "accept_removals"])]
    stop: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Defines the copy, without waiting for its data.
pub(super) async fn run(board: &mut Client, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let (site, share) = (&args.site, args.share.as_deref().unwrap_or(EVERYTHING));
    let params = json!({
        "history": args.history.then_some(true),
        "site": site, "share": share, "max_bytes": args.max, "bucket": args.bucket,
        "keep_days": args.keep_days, "now": args.now.then_some(true),
        "accept_removals": args.accept_removals.then_some(true), "stop": args.stop.then_some(true),
        "normal": (args.normal || args.forget_normal).then_some(args.normal),
    });
    let result: Parsed<CopyChange> =
        super::retry_until_announced(async || call(board, "set_copy", params.clone()).await)
            .await?;
    let bucket = result.typed.bucket.unwrap_or_default();
    let text = match args.stop {
        true if share == EVERYTHING => format!("stopped copying {site}; what has arrived stays"),
        false if share == EVERYTHING => format!("keeping a copy of {site} in the buckets {site}.*"),
        true => format!("stopped copying {share} from {site}; what has arrived stays"),
        false => format!("keeping a copy of {share} from {site} in ring:{bucket}"),
    };
    report(&result.json, &text, &args.client, out)?;
    let accepted = result.typed.accepted.unwrap_or_default().join(", ");
    if !accepted.is_empty() && !args.client.json {
        note(&escaped(&format!("accepted the removals in {accepted}")));
    } else if !args.stop && !args.client.json {
        note("`roundel site` shows the progress");
    }
    Ok(())
}
