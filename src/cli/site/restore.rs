//! `roundel site restore`: fetches a copy back, and waits until it has arrived.
//!
//! The ring does the work, so the restore continues if this command ends.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use serde_json::{Value, json};

use super::state::{self, contents, details, findings};
use super::{EVERYTHING, KEYS, call, key, report, retry_until_announced, ring, sites};
use crate::client::args::ClientArgs;
use crate::client::rpc::{Client, Parsed};
use crate::failure::{Failure, Kind};
use crate::file::earlier;
use crate::output::out::{Out, counted, escaped, format_ms, note};
use crate::output::progress::{StatusLine, clear_line};
use roundel_base::time::WallTime;
use roundel_site::result::{CopyChange, CopyRow, SiteRow};

/// Each poll makes the board ask all other boards.
const POLL_INTERVAL: Duration = Duration::from_secs(2);
/// The command keeps waiting for this long while its board does not reply, as during a restart.
const OUTAGE_MAX: Duration = Duration::from_secs(120);
/// A problem is final after this long without progress. The ring retries twice in that time.
const STALL_MAX: Duration = Duration::from_secs(20);

/// Arguments of `roundel site restore`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Without a share, this brings everything back, and the copy then resumes. Nothing is replaced: a \
bucket that has files gets its copy beside it, as NAME-restored. The share keys: of a whole ring \
brings its keys, strong keys and scripts. If anything is missing or skipped, the command names it \
and exits with 1.

A new ring must first be paired again, under the old one's name. It then asks for the key on the \
recovery sheet, or the old ring's password:
  home$ roundel site invite aunt --reach home.example.net
  aunt$ roundel site add INVITATION --name home
  home$ roundel site restore aunt

The restore continues if you interrupt this command. To cancel it, add --stop.")]
pub(super) struct Args {
    /// The site that keeps the copy.
    site: String,
    /// What this ring shared: the name of a bucket, or keys:PREFIX [default: all that the site
    /// keeps].
    share: Option<String>,
    /// Restore into this bucket [default: the share's own].
    #[arg(long, value_name = "BUCKET", requires = "share")]
    to: Option<String>,
    /// Restore the removed and replaced files instead, each with a date in its path. An encrypted
    /// copy needs --as-of instead.
    #[arg(long, requires = "share")]
    old: bool,
    /// Restore the last complete copy before this time, such as tuesday or 3d. The copy of a
    /// single share needs --history.
    #[arg(long, value_name = "TIME", conflicts_with = "old")]
    as_of: Option<String>,
    /// Accept a time whose files have partly expired, or had not all arrived.
    #[arg(long, requires = "as_of")]
    partial: bool,
    /// Restore only the files whose keys begin with this, such as 2026/.
    #[arg(long, requires = "share", conflicts_with = "old")]
    prefix: Option<String>,
    /// If the copy of the whole ring is held: restore the state before the large change.
    #[arg(long, conflicts_with_all = ["share", "as_of", "latest"])]
    before_change: bool,
    /// If it is held: restore the latest state.
    #[arg(long, conflicts_with_all = ["share", "as_of"])]
    latest: bool,
    /// Read the copy's key or the earlier ring's password from the first line of this file, instead
    /// of asking for it.
    #[arg(long, value_name = "FILE", conflicts_with = "stop")]
    password_file: Option<PathBuf>,
    /// Return at once. `roundel site` shows the progress.
    #[arg(long)]
    no_wait: bool,
    /// Cancel a restore. What has arrived stays.
    #[arg(long)]
    #[arg(conflicts_with_all = ["to", "old", "as_of", "prefix", "no_wait"])]
    stop: bool,
    #[command(flatten)]
    pub(super) client: ClientArgs,
}

/// Starts the restores and, unless told otherwise, waits for their ends.
pub(super) async fn run(board: &mut Client, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let shares = match &args.share {
        Some(share) => vec![share.clone()],
        None if args.stop => vec![EVERYTHING.to_owned()],
        None => retry_until_announced(async || kept_shares(board, args).await).await?,
    };
    if !args.stop {
        key::unlock(board, &args.site, args.password_file.as_deref()).await?;
    }
    if shares == [EVERYTHING] {
        return restore_ring(board, args, out).await;
    }
    let as_of = match &args.as_of {
        Some(text) => Some(earlier::resolve(board, "as of", text).await?),
        None => None,
    };
    // All are started first, so that an interruption of this command stops none of them.
    let (mut started, mut refused) = (Vec::new(), Ok(()));
    for share in &shares {
        let params = json!({"site": args.site, "share": share, "to": args.to,
            "as_of": as_of, "prefix": args.prefix, "partial": args.partial.then_some(true),
            "old": args.old.then_some(true), "stop": args.stop.then_some(true)});
        match call(board, "restore_copy", params).await {
            Ok(result) => started.push((share, result)),
            Err(failure) => {
                if let Err(earlier) = std::mem::replace(&mut refused, Err(failure)) {
                    earlier.report(args.client.json);
                }
            }
        }
    }
    for (share, result) in started {
        if let Err(failure) = finish(board, args, (share, result), out).await
            && let Err(earlier) = std::mem::replace(&mut refused, Err(failure))
        {
            earlier.report(args.client.json);
        }
    }
    let site = ring::find(board, &args.site).await;
    let ring = &details(&site).ring;
    let is_whole = ring.remote_ring_copy.is_some();
    if refused.is_ok() && args.share.is_none() && !args.client.json {
        note(match is_whole && ring.encryption.is_some() {
            true => "a copy has no S3 keys, tokens, webhooks or share links",
            false => "a copy has no S3 keys, tokens, webhooks, share links, scripts or strong keys",
        });
    }
    if refused.is_ok()
        && args.to.is_none()
        && !(is_whole || args.old || args.stop || args.client.json)
    {
        note(
            "on a new ring, protect each restored bucket again: share it with `roundel site \
             share`, and have the other owner repeat `roundel site keep`",
        );
    }
    refused
}

/// Restores the whole ring, or stops that.
async fn restore_ring(board: &mut Client, args: &Args, out: &mut Out) -> Result<(), Failure> {
    let site = &args.site;
    let params = json!({"site": site, "share": EVERYTHING, "stop": args.stop.then_some(true),
        "before_change": (args.before_change || args.latest).then_some(args.before_change)});
    let result = call(board, "restore_copy", params).await?;
    if args.stop || args.no_wait {
        let text = match args.stop {
            true => format!("stopped restoring from {site}; what has arrived stays"),
            false => format!("restoring everything from {site}; `roundel site` shows the progress"),
        };
        return report(&result, &text, &args.client, out);
    }
    let copy = wait(board, args, EVERYTHING).await?;
    finish_ring(board, args, (&copy, result), out).await
}

/// Prints the result of the restore of a whole ring, or of its keys and scripts.
async fn finish_ring(
    board: &mut Client,
    args: &Args,
    (copy, mut result): (&CopyRow, Value),
    out: &mut Out,
) -> Result<(), Failure> {
    let (site, found) = (&args.site, findings(copy));
    // The totals of a whole ring count only files.
    let (objects, bytes) = match state::parts(copy).last() {
        Some(keys) if found.only_keys => (keys.objects, keys.bytes),
        _ => (copy.objects, copy.bytes),
    };
    if let Some(members) = result.as_object_mut() {
        members.insert("objects".to_owned(), objects.into());
        members.insert("bytes".to_owned(), bytes.into());
    }
    let text = match found.only_keys {
        true => format!("restored the keys and scripts from {site}"),
        false if copy.objects == 0 && !state::is_partial(copy) => {
            format!("restored the keys and settings from {site}; the ring had no files")
        }
        false => format!("restored {} from {site}", contents(copy)),
    };
    if !args.client.json {
        ring::note_restored(board, site, found).await;
    }
    if state::is_partial(copy) {
        let what = match copy.missing.unwrap_or(0) {
            0 => format!("{text}, but not all"),
            // The copy does not know how many files such a part had.
            _ if found.only_keys || !found.missing_parts.is_empty() => {
                format!("{text}, but not all")
            }
            count => format!("{text}, but {} did not come back", counted(count, "file")),
        };
        let next = escaped(copy.problem.as_deref().unwrap_or_default());
        return Err(Failure::new(Kind::Failed, escaped(&what), next));
    }
    report(&result, &text, &args.client, out)
}

/// Returns the shares of which a site keeps a copy. An earlier time is restored bucket by bucket.
async fn kept_shares(board: &mut Client, args: &Args) -> Result<Vec<String>, Failure> {
    let (name, all) = (&args.site, sites(board).await?.sites);
    let site = all.into_iter().find(|site| site.name == *name);
    let site = site.and_then(|it| it.details).unwrap_or_default();
    if args.as_of.is_none() && site.ring.remote_ring_copy.is_some() {
        return Ok(vec![EVERYTHING.to_owned()]);
    }
    let shares = Vec::from_iter(site.remote_copies.into_iter().map(|copy| copy.share));
    let what = format!(
        "no site {} that keeps copies of this ring is linked",
        escaped(name)
    );
    let next = "`roundel site` shows the sites, their links and their copies";
    match shares.is_empty() {
        true => Err(Failure::new(Kind::NotFound, what, next)),
        false => Ok(shares),
    }
}

/// Waits for one restore if the arguments ask for that, and prints its result.
async fn finish(
    board: &mut Client,
    args: &Args,
    (share, change): (&String, Parsed<CopyChange>),
    out: &mut Out,
) -> Result<(), Failure> {
    let (site, bucket, mut result) = (&args.site, change.typed.bucket, change.json);
    let target = match &bucket {
        Some(bucket) => format!("ring:{bucket}"),
        None => share.clone(),
    };
    if args.stop {
        let text = format!("stopped restoring {target} from {site}; what has arrived stays");
        return report(&result, &text, &args.client, out);
    } else if args.no_wait {
        let text = format!("restoring {target} from {site}; `roundel site` shows the progress");
        if !args.old && !args.client.json {
            note_gaps(board, args, share).await?;
        }
        return report(&result, &text, &args.client, out);
    }
    let copy = wait(board, args, share).await?;
    if findings(&copy).only_keys {
        return finish_ring(board, args, (&copy, result), out).await;
    }
    if let Some(members) = result.as_object_mut() {
        members.insert("objects".to_owned(), copy.objects.into());
        members.insert("bytes".to_owned(), copy.bytes.into());
    }
    let mut text = format!("restored {} from {site} to {target}", contents(&copy));
    if let Some(time_ms) = copy.whole_at.filter(|_| args.as_of.is_some()) {
        text += &format!(", as the copy was at {} UTC", WallTime(time_ms));
        result["as_of"] = time_ms.into();
    }
    if copy.missing > Some(0) {
        let next = escaped(copy.problem.as_deref().unwrap_or_default());
        return Err(Failure::new(
            Kind::Failed,
            escaped(&format!("{text}, but not all")),
            next,
        ));
    }
    report(&result, &text, &args.client, out)?;
    if !args.old && !args.client.json {
        note_gaps(board, args, share).await?;
    }
    if copy.public == Some(true) && !args.client.json {
        note(&escaped(&match bucket.as_ref() == Some(share) {
            true => format!("{target} is public again"),
            false => format!("the original was public; see `roundel share {target} --public`"),
        }));
    }
    Ok(())
}

/// Says what the restored state may lack.
async fn note_gaps(board: &mut Client, args: &Args, share: &str) -> Result<(), Failure> {
    let all = sites(board).await?.sites;
    let site = all.iter().filter(|it| it.name == args.site);
    let mut copies = site.flat_map(|it| &details(it).remote_copies);
    let kept = copies.find(|it| it.share == share);
    let is_part = kept.is_some_and(|it| it.part == Some(true));
    // Another problem, such as that this is a new ring, can hide a hold.
    let has_old = kept.is_some_and(|it| it.problem.is_some() && it.old_bytes > 0) && !is_part;
    if has_old && !args.old && args.as_of.is_none() {
        note(
            "check the files: overwritten ones have their latest content, also after an attack. \
             For the originals, restore into another bucket with --old, and see the folders that \
             end in .before, or the day of the attack. If the keeper has switched history on, \
             --as-of TIME works too",
        );
    }
    match kept {
        Some(kept) if kept.held && is_part && args.as_of.is_none() => note(
            "the copy is held, and this is its latest state. For the one before the change, \
             restore everything with --before-change",
        ),
        Some(kept) if kept.held && kept.lacking == 0 => {
            note("the copy is held, so it still has removed files")
        }
        Some(kept) if kept.lacking > 0 => note(&escaped(&format!(
            "the copy is incomplete, and may have been then. {}",
            kept.problem.as_deref().unwrap_or_default()
        ))),
        Some(kept) if kept.problem.is_some() && !kept.earlier_ring => {
            note("the copy may lack recent changes; `roundel site list` says why")
        }
        _ if args.as_of.is_some() => {
            note("files that were above the copy's size limit then are not included")
        }
        _ => {}
    }
    Ok(())
}

/// Polls until the restore is done. An interrupted link only delays it.
async fn wait(board: &mut Client, args: &Args, share: &str) -> Result<CopyRow, Failure> {
    let mut watch = Watch::default();
    let mut replied_at = Instant::now();
    loop {
        match sites(board).await {
            Ok(state) => {
                replied_at = Instant::now();
                let (site, copy) = find(&state.sites, &args.site, share)?;
                if copy.done {
                    return Ok(copy.clone());
                }
                watch.check(site, copy)?;
                if !args.client.json {
                    watch.show(site, copy);
                }
            }
            Err(failure) if failure.is_transient() && replied_at.elapsed() < OUTAGE_MAX => {}
            Err(failure) => {
                return Err(failure.with_next("the restore continues; `roundel site` shows it"));
            }
        }
        tokio::time::sleep(POLL_INTERVAL).await;
    }
}

fn find<'a>(
    sites: &'a [SiteRow],
    name: &str,
    share: &str,
) -> Result<(&'a SiteRow, &'a CopyRow), Failure> {
    let is_ours = |copy: &&CopyRow| copy.restore && copy.share == share;
    let site = sites.iter().find(|site| site.name == name);
    let found = site.and_then(|site| {
        let whole = details(site).ring.ring_restore.as_ref();
        let is_wanted = |it: &&CopyRow| match findings(it).only_keys {
            true => share == KEYS,
            false => share == EVERYTHING,
        };
        let copy = match whole.filter(is_wanted) {
            Some(whole) => Some(whole).filter(|it| !findings(it).stopped),
            None => details(site).copies.iter().find(is_ours),
        };
        Some((site, copy?))
    });
    let next = match share {
        EVERYTHING => "what has arrived stays; repeat this command to continue",
        _ => "what has arrived stays; to start again, use --to BUCKET",
    };
    found.ok_or_else(|| Failure::new(Kind::Failed, "the restore was cancelled", next))
}

/// What earlier polls have shown.
#[derive(Default)]
struct Watch {
    line: StatusLine,
    /// The bytes that had arrived at the last poll.
    bytes: u64,
    /// When a problem first appeared since the last progress.
    stalled_at: Option<Instant>,
    /// Whether the current problem has been printed.
    is_noted: bool,
    /// The limit on the speed that was printed last.
    limited_by: Option<String>,
}

impl Watch {
    /// Fails if the restore makes no progress although there is a link.
    fn check(&mut self, site: &SiteRow, copy: &CopyRow) -> Result<(), Failure> {
        if std::mem::replace(&mut self.bytes, copy.bytes) != copy.bytes || !site.linked {
            self.stalled_at = None;
        }
        let problem = copy.problem.as_ref();
        let Some(problem) = problem.filter(|_| site.linked && !copy.running) else {
            return Ok(());
        };
        if self.stalled_at.get_or_insert_with(Instant::now).elapsed() < STALL_MAX {
            return Ok(());
        }
        let what = format!("the restore cannot finish: {problem}");
        let only_keys = findings(copy).only_keys;
        let share = if only_keys { KEYS } else { &copy.share };
        let next = format!(
            "the ring keeps trying, and `roundel site` shows it; to cancel it, run `{}`",
            state::command(site, "restore", share, "--stop")
        );
        Err(Failure::new(Kind::Failed, escaped(&what), escaped(&next)))
    }

    fn show(&mut self, site: &SiteRow, copy: &CopyRow) {
        let problem = details(site).problem.as_ref().or(copy.problem.as_ref());
        if let Some(problem) = problem.filter(|_| !self.is_noted) {
            clear_line();
            note(&escaped(problem));
        }
        self.is_noted = problem.is_some();
        let progress = state::progress(copy).unwrap_or_else(|| contents(copy));
        // The cause is too long for a line that is redrawn.
        if copy.limited_by.is_some() && self.limited_by != copy.limited_by {
            clear_line();
            note(&escaped(&state::pace(copy).unwrap_or_default()));
            self.limited_by = copy.limited_by.clone();
        }
        let left = copy
            .left_s
            .map(|it| format!(", {} left", format_ms(it.saturating_mul(1_000))));
        self.line.show(&match site.linked {
            true => format!("restoring, {progress}{}", left.unwrap_or_default()),
            false => format!("waiting for the link, {progress}"),
        });
    }
}
