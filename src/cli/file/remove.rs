//! `roundel rm`: removes files, folders and buckets.

use serde_json::json;

use super::batch::{Batch, Detail};
use super::job::{Action, Job};
use super::listing::Listing;
use super::location::Location;
use super::meter::{Amount, Meter};
use super::overwrite::has_trash;
use super::plan::{Plan, Selection, Target};
use super::session::Session;
use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, format_bytes, note};
use crate::remove::{can_ask, confirm};
use roundel_service::file::bucket::DroppedUploads;

const FOR_KEYS: &str = "`roundel rm` removes files; to remove keys, use `roundel remove KEY` or \
    `roundel remove --prefix PREFIX`";

/// Arguments of `roundel rm`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
On a terminal, -r asks for confirmation if the bucket has no trash. ring:BUCKET without a slash \
also removes the bucket itself. The space is freed later, while all boards are online. To remove \
keys and values, use `roundel remove`.

Examples:
  roundel rm ring:photos/2026/a.jpg
  roundel rm -r ring:photos/2026
  roundel rm -r ring:photos")]
pub(crate) struct Args {
    /// The files, folders or buckets to remove.
    #[arg(value_name = "ring:BUCKET/KEY", required_unless_present = "unfinished")]
    locations: Vec<String>,
    /// Drop all unfinished multipart uploads instead, including those that are running.
    #[arg(long, conflicts_with_all = ["locations", "recursive"])]
    unfinished: bool,
    /// Remove everything below a folder.
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// Do not ask for confirmation.
    #[arg(short, long)]
    yes: bool,
    /// Do not ask for confirmation, and ignore names that do not exist.
    #[arg(short, long)]
    force: bool,
    /// Print each file that was removed.
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

async fn drop_uploads(session: &mut Session, json: bool, out: &mut Out) -> Result<(), Failure> {
    let result = session.call("drop_uploads", &json!({})).await?;
    let result: Parsed<DroppedUploads> = session.client().parse(&result)?;
    let uploads = counted(result.typed.dropped, "unfinished upload");
    Ok(out.report(json, result.json, &format!("dropped {uploads}"))?)
}

/// Removes the files, and then the buckets that were named.
///
/// # Errors
/// Fails if no board is found, the user does not confirm, or a removal fails. If a name does not
/// exist, fails with "not found" before anything is removed.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let locations = args
        .locations
        .iter()
        .map(|it| Location::parse(it, FOR_KEYS));
    let mut locations = locations.collect::<Result<Vec<_>, _>>()?;
    let mut session = Session::connect(&args.client).await?;
    if args.unfinished {
        return drop_uploads(&mut session, args.client.json, out).await;
    }
    for location in &mut locations {
        location.respell(&mut session, false).await?;
    }
    let (mut selections, mut buckets) = (Vec::new(), Vec::new());
    for (location, text) in locations.iter().zip(&args.locations) {
        let is_bucket = !text.contains('/');
        match select(&mut session, location, is_bucket, args.recursive).await {
            Ok(selected) => selections.extend(selected),
            Err(failure) if failure.kind() == Kind::NotFound && args.force => continue,
            Err(failure) => return Err(failure),
        }
        buckets.extend(is_bucket.then_some(location.bucket.as_str()));
    }
    let mut total = None;
    if args.recursive && Meter::is_visible() {
        let amount = Plan::new(&selections).measure(&mut session).await?;
        if can_ask() && amount.files > 0 && !args.yes && !args.force {
            confirm_unless_kept(&mut session, &locations, amount).await?;
        }
        total = Some(amount);
    }
    let detail = match (args.client.json, args.verbose) {
        (true, _) => Detail::Json,
        (false, true) => Detail::Text,
        (false, false) => Detail::Nothing,
    };
    let mut batch = Batch::new(out, detail, args.client.json);
    batch.run(&mut session, Plan::new(&selections), total).await;
    if batch.failed > 0 {
        buckets.clear();
    }
    for bucket in &buckets {
        let params = json!({"bucket": bucket});
        session.call("remove_bucket", &params).await?;
    }
    let Amount { files, bytes } = batch.done;
    let mut summary = format!(
        "removed {} ({})",
        counted(files, "file"),
        format_bytes(bytes)
    );
    if args.client.json {
        let failed = batch.failed;
        let all = json!({"files": files, "bytes": bytes, "buckets": buckets, "failed": failed});
        summary = all.to_string();
    } else if !buckets.is_empty() {
        summary += &format!(" and {}", counted(buckets.len(), "bucket"));
    }
    if files > 0 || batch.failed == 0 {
        batch.print(&summary);
    }
    batch.finish("removed")
}

/// Asks before a removal on a terminal, unless a trash can undo it.
async fn confirm_unless_kept(
    session: &mut Session,
    locations: &[Location],
    Amount { files, bytes }: Amount,
) -> Result<(), Failure> {
    for location in locations {
        if !has_trash(session, &location.bucket).await {
            return confirm(&format!(
                "{} ({})",
                counted(files, "file"),
                format_bytes(bytes)
            ));
        }
    }
    note("the files go to the trash; `roundel undo` brings them back");
    Ok(())
}

/// Finds the file with this name and, with `-r`, the folder.
async fn select(
    session: &mut Session,
    location: &Location,
    is_bucket: bool,
    is_recursive: bool,
) -> Result<Vec<Selection>, Failure> {
    let mut selections = Vec::new();
    // With -r, a key that ends in a slash is listed as part of its folder.
    if !(location.key.is_empty() || (is_recursive && location.is_folder())) {
        let name = location.name("")?;
        // Unlike a listing, this works while one of two boards is offline.
        let size = match session.stat(&name).await? {
            Some(stored) => Some(stored.size),
            None => Listing::find(session, location).await?.map(|it| it.size),
        };
        let action = Action::Remove;
        selections.extend(size.map(|size| Selection::One(Job { name, size, action })));
        if !is_recursive && !selections.is_empty() {
            return Ok(selections);
        }
    }
    let has_files = Listing::has_files(session, location).await?;
    if has_files && !is_recursive {
        let what = format!("{location} contains files; nothing was removed");
        return Err(Failure::usage(what, "add -r to remove everything in it"));
    }
    if has_files {
        selections.push(Selection::Stored(location.as_folder(), Target::Nowhere));
    }
    if selections.is_empty() && !is_bucket && !(is_recursive && location.key.is_empty()) {
        let what = format!("there is no file or folder {location}; nothing was removed");
        let next = "list the files with `roundel ls`";
        return Err(Failure::new(Kind::NotFound, what, next));
    }
    Ok(selections)
}
