//! `roundel cp` copies files to, from and within the ring. `roundel mv` moves them within it.

use std::collections::BTreeSet;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use serde_json::json;
use tokio::signal::unix::{SignalKind, signal};

use super::batch::{Batch, Detail};
use super::destination::Destination;
use super::earlier::EarlierArgs;
use super::job::{Action, Job};
use super::listing::Listing;
use super::location::{Location, SCHEME};
use super::meter::Meter;
use super::overwrite::Overwrite;
use super::plan::{Plan, Selection, Target};
use super::session::Session;
use super::spelling::{key_of, path_of};
use super::walk::{shown, text_of, unreadable};
use crate::client::args::ClientArgs;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, counted, escaped, format_bytes, format_ms, note};
use crate::output::progress::clear_line;
use crate::output::terminal::Ending;
use crate::path::is_stream;

/// Arguments of `roundel cp`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
A file in the ring is written ring:BUCKET/KEY, and - is standard input or output. A missing bucket \
is created. If TO is a folder or ends in a slash, files keep their names. With -r, the contents of \
the folder FROM are copied into the folder TO.

Files that are already equal are skipped, so an interrupted copy can be run again. Another file \
is replaced if TO names it, or if the ring keeps its content in a trash. Otherwise cp asks; \
without a terminal it skips and names the file, and the exit code is 1. Files keep their dates.

Examples:
  roundel cp holiday.mp4 ring:videos/
  roundel cp -r photos ring:photos/2026
  roundel cp -r ring:photos/2026 restored
  roundel cp -r --as-of tuesday ring:photos old
  tar cz notes | roundel cp - ring:backup/notes.tar.gz")]
pub(crate) struct Args {
    /// The files to copy, or with -r a folder.
    #[arg(required = true, num_args = 1..)]
    from: Vec<PathBuf>,
    /// The new name, or the folder to copy into.
    #[arg(required = true)]
    to: PathBuf,
    /// Copy everything below a folder.
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// Replace files without asking.
    #[arg(short, long)]
    yes: bool,
    /// Print each file that was copied.
    #[arg(short, long)]
    verbose: bool,
    /// Print no progress and no summary.
    #[arg(short, long, conflicts_with_all = ["verbose", "json"])]
    quiet: bool,
    #[command(flatten)]
    earlier: EarlierArgs,
    /// Copy this version of a file, as `roundel ls --versions` names it.
    #[arg(long, value_name = "ID", conflicts_with_all = ["as_of", "recursive"])]
    version_id: Option<String>,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
    #[arg(skip)]
    is_move: bool,
}

/// Arguments of `roundel mv`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
No data is transferred. If TO is a folder or ends in a slash, files keep their names, and replace \
others as with `roundel cp`.

The contents of a folder FROM go into the folder TO. Without --yes they replace no file there: \
such files stay where they are and are named, and the exit code is 1.

Examples:
  roundel mv ring:photos/a.jpg ring:photos/2026/
  roundel mv ring:photos/new ring:archive/2026")]
pub(crate) struct MoveArgs {
    /// The files or the folder to move, as ring:BUCKET/KEY.
    #[arg(required = true, num_args = 1..)]
    from: Vec<PathBuf>,
    /// The new name, or the folder to move into.
    #[arg(required = true)]
    to: PathBuf,
    /// Replace files without asking.
    #[arg(short, long)]
    yes: bool,
    /// Print each file that was moved.
    #[arg(short, long)]
    verbose: bool,
    #[command(flatten)]
    client: ClientArgs,
}

/// Moves the files.
pub(crate) async fn run_move(args: MoveArgs, out: &mut Out) -> Result<(), Failure> {
    let MoveArgs {
        from,
        to,
        yes,
        verbose,
        client,
    } = args;
    for path in from.iter().chain([&to]) {
        if let End::Local(path) = End::parse(path)? {
            let what = format!("{} is not in the ring", shown(path));
            return Err(Failure::usage(
                what,
                "write ring:BUCKET/KEY; for local files, use `roundel cp`",
            ));
        }
    }
    run(
        Args {
            from,
            to,
            recursive: true,
            yes,
            verbose,
            quiet: false,
            earlier: EarlierArgs::default(),
            version_id: None,
            client,
            is_move: true,
        },
        out,
    )
    .await
}

/// One side of a copy.
enum End<'a> {
    Local(&'a Path),
    Stored(Location),
}

impl<'a> End<'a> {
    fn parse(argument: &'a Path) -> Result<Self, Failure> {
        let bytes = argument.as_os_str().as_bytes();
        match bytes.starts_with(SCHEME.as_bytes()) {
            true => Location::parse(text_of(argument)?, "").map(End::Stored),
            false => Ok(End::Local(argument)),
        }
    }

    /// Returns whether files that are copied here keep their names.
    fn is_folder(&self) -> bool {
        match self {
            End::Local(path) if is_pipe(path) => false,
            End::Local(path) => path.as_os_str().as_bytes().ends_with(b"/") || path.is_dir(),
            End::Stored(location) => location.is_folder(),
        }
    }
}

/// Copies the files.
///
/// # Errors
/// Fails if the arguments do not fit together, no board is found, or any file is not copied.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let mut to = End::parse(&args.to)?;
    let sources = args.from.iter().map(|from| End::parse(from));
    let mut sources = sources.collect::<Result<Vec<_>, _>>()?;
    check_usage(&sources, &to, args.recursive)?;
    let is_earlier = args.earlier.as_of.is_some() || args.version_id.is_some();
    if is_earlier && sources.iter().any(|it| matches!(it, End::Local(_))) {
        let what = "only files in the ring have earlier versions";
        return Err(Failure::usage(what, "leave out --as-of and --version-id"));
    }
    let mut session = Session::connect(&args.client).await?;
    let mut earlier = args.earlier.resolve(session.client()).await?;
    earlier.extend(args.version_id.as_deref().map(|id| ("version", id.into())));
    session.read_earlier(earlier);
    if matches!(to, End::Local(_)) {
        session.allow_degraded();
    }
    if let End::Stored(to) = &mut to {
        to.resolve_target(&mut session).await?;
    }
    check_target(&sources, &to)?;
    let mut selections = Vec::new();
    for from in &mut sources {
        if let End::Stored(from) = from {
            from.respell(&mut session, is_earlier).await?;
        }
        selections.push(select(&mut session, from, &to, args.recursive).await?);
    }
    check_selections(&selections)?;
    copy(&args, &mut session, (&selections, &to), out).await
}

async fn copy(
    args: &Args,
    session: &mut Session,
    (selections, to): (&[Selection], &End<'_>),
    out: &mut Out,
) -> Result<(), Failure> {
    let is_streamed = matches!(to, End::Local(path) if is_pipe(path) || is_stream(path));
    let total = match Meter::is_visible() && !args.quiet && !(is_streamed && out.is_terminal) {
        true => Some(Plan::new(selections).measure(session).await?),
        false => None,
    };
    // A stream may be standard output, where a report would become part of the file.
    let detail = match (args.client.json, args.verbose) {
        _ if is_streamed => Detail::Nothing,
        (true, _) => Detail::Json,
        (false, true) => Detail::Text,
        (false, false) => Detail::Nothing,
    };
    let started = Instant::now();
    let mut batch = Batch::new(out, detail, args.client.json);
    batch.is_move = args.is_move;
    batch.overwrite = match selections {
        _ if args.yes => Overwrite::Always,
        [Selection::One(_)] if !to.is_folder() => Overwrite::Always,
        // Two folders often have namesakes, and nobody expects a move to lose one of them.
        [Selection::Stored(..)] if args.is_move => Overwrite::Never,
        _ => Overwrite::IfKept(Arc::default()),
    };
    let verb = if args.is_move { "moved" } else { "copied" };
    let has_part_files = matches!(to, End::Local(_)) && !is_streamed;
    let work = async {
        batch.run(session, Plan::new(selections), total).await;
        if !matches!(batch.overwrite, Overwrite::Never) {
            batch.offer_withheld(session, total.is_some()).await;
        }
    };
    tokio::select! {
        () = work => {}
        failure = interruption(), if has_part_files => return Err(failure),
    }
    let is_single_failure = batch.failed > 0 && batch.done.files + batch.unchanged == 0;
    if !(is_streamed || args.quiet || is_single_failure) {
        let summary = summary(&batch, started.elapsed().as_millis() as u64, detail, verb);
        batch.print(&summary);
    }
    session.report_new_owner().await;
    batch.finish(verb)?;
    session.check_complete()
}

fn is_pipe(path: &Path) -> bool {
    path.as_os_str() == "-"
}

/// Checks what depends on whether the target is a folder.
fn check_target(sources: &[End<'_>], to: &End<'_>) -> Result<(), Failure> {
    if sources.len() > 1 && !to.is_folder() {
        let what = "several files can only be copied into a folder";
        return Err(Failure::usage(what, "end the target with a slash"));
    }
    if to.is_folder() && (sources.iter()).any(|it| matches!(it, End::Local(it) if is_pipe(it))) {
        let what = "the target is a folder, and standard input has no file name";
        return Err(Failure::usage(
            what,
            "give the whole key, as in ring:BUCKET/KEY",
        ));
    }
    Ok(())
}

/// Checks what can be checked without a board.
fn check_usage(sources: &[End<'_>], to: &End<'_>, is_recursive: bool) -> Result<(), Failure> {
    for from in sources {
        let (what, next) = match (from, to) {
            (End::Local(_), End::Local(_)) => (
                "neither side of the copy is in the ring".to_owned(),
                "write one side as ring:BUCKET/KEY, for example `roundel cp a.jpg ring:photos/`",
            ),
            (End::Local(path), _) if is_pipe(path) => continue,
            (End::Local(path), _) => match path.metadata() {
                Err(error) => return Err(unreadable(path, &error)),
                Ok(found) if found.is_dir() && !is_recursive => {
                    (format!("{} is a folder", shown(path)), ADD_RECURSION)
                }
                Ok(_) => continue,
            },
            (End::Stored(from), _) if from.key.is_empty() && !is_recursive => {
                (format!("{from} is a bucket"), ADD_RECURSION)
            }
            (End::Stored(_), End::Local(path)) if is_pipe(path) && is_recursive => (
                "a folder cannot be written to standard output".to_owned(),
                "omit -r, or give a local folder",
            ),
            (End::Stored(_), _) => continue,
        };
        return Err(Failure::usage(what, next));
    }
    Ok(())
}

const ADD_RECURSION: &str = "add -r to copy everything in it";

/// Refuses several sources that could overwrite each other.
fn check_selections(selections: &[Selection]) -> Result<(), Failure> {
    let mut targets = BTreeSet::new();
    for selection in selections.iter().filter(|_| selections.len() > 1) {
        let Selection::One(job) = selection else {
            let what = "a folder cannot be copied together with other sources";
            let next = "copy each folder separately, or copy the folder that contains them";
            return Err(Failure::usage(what, next));
        };
        if let Some(target) = targets.replace(job.ends().1.unwrap_or_default()) {
            let what = format!("two files would be copied to {}", escaped(&target));
            return Err(Failure::usage(what, "copy them to different names"));
        }
    }
    Ok(())
}

async fn select(
    session: &mut Session,
    from: &End<'_>,
    to: &End<'_>,
    is_recursive: bool,
) -> Result<Selection, Failure> {
    let from = match (from, to) {
        (End::Local(path), End::Stored(to)) => return select_upload(path, to),
        (End::Local(_), End::Local(_)) => unreachable!("the usage was checked"),
        (End::Stored(from), _) => from,
    };
    if is_recursive {
        let file = Listing::find(session, from).await?;
        if from.key.is_empty() || Listing::has_files(session, from).await? {
            if file.is_some() {
                note(&format!(
                    "{from} is both a folder and a file; to copy the file, omit -r"
                ));
            }
            return select_folder(from.as_folder(), to);
        }
        if file.is_none() {
            session.check_complete()?;
            let what = format!("there is no file or folder {from}");
            let next = "list the files with `roundel ls`";
            return Err(Failure::new(Kind::NotFound, what, next));
        }
    }
    let name = from.name("")?;
    let stored = session.stat(&name).await?;
    let size = stored.as_ref().map_or(0, |stored| stored.size);
    let own_name = from.key.rsplit('/').next().filter(|_| to.is_folder());
    let action = match to {
        End::Stored(to) => Action::Copy(to.name(own_name.unwrap_or_default())?),
        End::Local(path) => {
            let relative = own_name.map(|it| path_of(it, false)).unwrap_or_default();
            let root = path.to_path_buf();
            Action::Download(Destination { root, relative }, stored)
        }
    };
    Ok(Selection::One(Job { name, size, action }))
}

fn select_upload(path: &Path, to: &Location) -> Result<Selection, Failure> {
    let found = path.metadata().ok().filter(|_| !is_pipe(path));
    if found.as_ref().is_some_and(|found| found.is_dir()) {
        return Ok(Selection::Local(path.to_owned(), to.as_folder()));
    }
    let own_name = path.file_name().filter(|_| to.is_folder());
    let own_name = text_of(Path::new(own_name.unwrap_or_default()))?;
    Ok(Selection::One(Job {
        name: to.name(&key_of(own_name))?,
        size: found.map_or(0, |found| found.len()),
        action: Action::Upload(path.to_owned()),
    }))
}

fn select_folder(from: Location, to: &End<'_>) -> Result<Selection, Failure> {
    let target = match to {
        End::Local(path) if path.exists() && !path.is_dir() || path.as_os_str().is_empty() => {
            let what = format!("'{}' is not a folder", shown(path));
            return Err(Failure::usage(what, "give a folder, which may be new"));
        }
        End::Local(path) => Target::Local(path.to_path_buf()),
        End::Stored(to) => {
            let to = to.as_folder();
            let is_nested = to.key.starts_with(&from.key) || from.key.starts_with(&to.key);
            if is_nested && to.bucket == from.bucket {
                let what = format!("one of {from} and {to} contains the other");
                return Err(Failure::usage(what, "copy to another folder or bucket"));
            }
            Target::Stored(to)
        }
    };
    Ok(Selection::Stored(from, target))
}

/// Waits for a signal that ends the command. Catching it lets the downloads remove their temporary
/// files.
async fn interruption() -> Failure {
    let (Ok(mut ending), Ok(mut interrupt)) = (Ending::new(), signal(SignalKind::interrupt()))
    else {
        return std::future::pending().await;
    };
    tokio::select! {
        () = ending.came() => {}
        _ = interrupt.recv() => {}
    }
    clear_line();
    let next = "run the command again to copy the remaining files";
    Failure::new(Kind::Failed, "interrupted", next)
}

fn summary(batch: &Batch<'_>, ms: u64, detail: Detail, verb: &str) -> String {
    let (done, skipped) = (batch.done, batch.skipped + batch.withheld.len() as u64);
    if detail == Detail::Json {
        let summary = json!({
            "files": done.files, "bytes": done.bytes, "equal": batch.unchanged,
            "skipped": skipped, "failed": batch.failed, "replaced": batch.replaced, "ms": ms,
        });
        return summary.to_string();
    }
    let mut text = format!("{verb} {}", counted(done.files, "file"));
    if done.files > 0 {
        text += &format!(" ({}) in {}", format_bytes(done.bytes), format_ms(ms));
    }
    for (count, what) in [
        (batch.replaced, "replaced"),
        (batch.unchanged, "already equal"),
        (skipped, "skipped"),
        (batch.failed, "failed"),
    ] {
        if count > 0 {
            text += &format!(", {count} {what}");
        }
    }
    text
}
