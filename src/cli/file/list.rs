//! `roundel ls`: lists the buckets, or the files of a folder.

use std::io::Write;

use serde_json::{Value, json};

use super::earlier::{self, EarlierArgs};
use super::listing::Listing;
use super::location::{Location, SCHEME};
use super::session::Session;
use super::state;
use super::undo::never_existed;
use crate::client::args::ClientArgs;
use crate::client::rpc::Parsed;
use crate::failure::{Failure, Kind};
use crate::output::out::{Out, escaped, format_bytes, note};
use roundel_base::mtime;
use roundel_service::file::history::method::{FileVersion, Versions};
use roundel_service::file::method::{Buckets, FileEntry};
use roundel_service::file::total::Total;

const FOR_KEYS: &str = "`roundel ls` lists files, as in `roundel ls ring:BUCKET`; to list keys, \
    use `roundel scan` or `roundel scan --prefix PREFIX`";

/// Arguments of `roundel ls`.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Prints the date (UTC), the size and the key of each file. Folders end in a slash. In a pipe, the \
date is that of the upload, sizes are in bytes, and tabs separate the columns. To list keys and \
values, use `roundel scan`.

Examples:
  roundel ls
  roundel ls ring:photos/2026
  roundel ls -r ring:photos
  roundel ls --removed ring:photos
  roundel ls --versions ring:photos/2026/a.jpg")]
pub(crate) struct Args {
    /// The bucket, folder or file to list [default: the buckets].
    #[arg(value_name = "ring:BUCKET/FOLDER")]
    location: Option<String>,
    /// List the files of all subfolders too.
    #[arg(short, long, short_alias = 'R')]
    recursive: bool,
    /// Add up the files of each bucket or folder. On a terminal, buckets always show their size.
    #[arg(short, long)]
    sizes: bool,
    /// List the trash: the removed files, each with the time of its removal.
    #[arg(long, requires = "location", conflicts_with_all = ["as_of", "sizes", "versions"])]
    removed: bool,
    /// List all versions of a file or of the files in a folder, from the newest, with their ids.
    #[arg(long, requires = "location", conflicts_with_all = ["as_of", "sizes"])]
    versions: bool,
    #[command(flatten)]
    earlier: EarlierArgs,
    /// Has no effect: the listing is always long.
    #[arg(short, hide = true)]
    long: bool,
    #[command(flatten)]
    pub(crate) client: ClientArgs,
}

/// Prints the listing page by page.
///
/// # Errors
/// Fails if no board is found or a call fails, and with "not found" if nothing has this name.
pub(crate) async fn run(args: Args, out: &mut Out) -> Result<(), Failure> {
    let location = args.location.as_deref().filter(|it| *it != SCHEME);
    let location = location.map(|it| Location::parse(it, FOR_KEYS));
    let mut location = location.transpose()?;
    let mut session = Session::connect(&args.client).await?;
    session.allow_degraded();
    if args.earlier.as_of.is_some() && (location.is_none() || args.sizes) {
        let what = "--as-of needs a bucket, and cannot add up folders";
        return Err(Failure::usage(
            what,
            "name ring:BUCKET, and leave out --sizes",
        ));
    }
    let earlier = args.earlier.resolve(session.client()).await?;
    if let Some(location) = &mut location {
        let is_earlier = args.removed || args.versions || !earlier.is_empty();
        location.respell(&mut session, is_earlier).await?;
    }
    session.read_earlier(earlier);
    let has_sizes = args.sizes || (location.is_none() && out.is_terminal && !args.client.json);
    let mut printer = Printer {
        summing: has_sizes.then(|| session.another()),
        out,
        json: args.client.json,
        lines: 0,
    };
    if !args.client.json && location.as_ref().is_none_or(|it| it.key.is_empty()) {
        let files = state::space(session.client()).await;
        state::unfinished(&files).inspect(|text| note(text));
    }
    let Some(location) = location else {
        return list_buckets(&mut session, &mut printer).await;
    };
    let bucket = location.bucket.as_str();
    if args.removed || args.versions {
        return list_versions(&mut session, &location, args.removed, &mut printer).await;
    }
    if let Some(entry) = Listing::find(&mut session, &location).await? {
        printer.file(bucket, &entry)?;
    }
    let mut listing = Listing::new(&location, args.recursive);
    while let Some(page) = listing.next(&mut session).await? {
        let mut folders = page.folders.iter().peekable();
        for entry in &page.objects {
            while let Some(folder) = folders.next_if(|folder| **folder < entry.key) {
                printer.folder(bucket, folder).await?;
            }
            printer.file(bucket, entry)?;
        }
        for folder in folders {
            printer.folder(bucket, folder).await?;
        }
        printer.out.flush()?;
    }
    session.check_complete()?;
    if printer.lines == 0 && !location.key.is_empty() {
        return Err(Failure::new(
            Kind::NotFound,
            format!("there is no file or folder {location}"),
            format!("list the bucket with `roundel ls ring:{bucket}`"),
        ));
    }
    Ok(())
}

/// Prints the versions, or the last ones if they are removed, of a file and of all below it.
async fn list_versions(
    session: &mut Session,
    location: &Location,
    is_removed: bool,
    printer: &mut Printer<'_>,
) -> Result<(), Failure> {
    let file = (!location.is_folder()).then(|| ("key", location.key.clone()));
    for (member, text) in file
        .into_iter()
        .chain([("prefix", location.as_folder().key)])
    {
        let mut params =
            json!({"bucket": location.bucket.as_str(), member: text, "removed": is_removed});
        loop {
            let Parsed::<Versions> { typed: page, json } =
                earlier::call(session.client(), "list_versions", params.clone()).await?;
            session.note_synced(page.synced_ms);
            for (index, row) in page.versions.iter().enumerate() {
                printer.version(row, &json["versions"][index], is_removed)?;
            }
            if page.next.as_deref() <= params["after"].as_str() {
                break;
            }
            params["after"] = page.next.into();
        }
    }
    session.check_complete()?;
    match (printer.lines, is_removed) {
        (0, true) if !has_existed(session, location).await? => return Err(never_existed(location)),
        (0, true) if !printer.json => note(&format!("the trash has no file of {location}")),
        (0, false) => {
            let what = format!("there is no version of {location}");
            return Err(Failure::new(
                Kind::NotFound,
                what,
                "list the files with `roundel ls`",
            ));
        }
        _ => {}
    }
    Ok(())
}

/// Returns whether the history knows a file or a folder.
async fn has_existed(session: &mut Session, location: &Location) -> Result<bool, Failure> {
    for (member, text) in [
        ("key", location.key.clone()),
        ("prefix", location.as_folder().key),
    ] {
        let params = json!({"bucket": location.bucket.as_str(), member: text, "limit": 1});
        let page = earlier::call::<Versions>(session.client(), "list_versions", params);
        if text.is_empty() || !page.await?.versions.is_empty() {
            return Ok(true);
        }
    }
    Ok(false)
}

async fn list_buckets(session: &mut Session, printer: &mut Printer<'_>) -> Result<(), Failure> {
    let result = session.list(json!({})).await;
    let result = result.map_err(|failure| match failure.kind() {
        Kind::Failed => failure.with_next(FOR_KEYS),
        _ => failure,
    })?;
    let mut list: Parsed<Buckets> = serde_json::from_str(result.get())
        .map_err(|_| Failure::failed("the board sent an invalid list of buckets"))?;
    for (index, bucket) in list.typed.buckets.iter().enumerate() {
        let access = if bucket.public { "public" } else { "private" };
        let row = &mut list.json["buckets"][index];
        let detail = match printer.sum(&bucket.name, "", row).await {
            Some(size) if printer.out.is_terminal => format!("{access:>7}  {size:>10}"),
            Some(size) => format!("{access}\t{size}"),
            None => access.to_owned(),
        };
        let name = format!("{SCHEME}{}", bucket.name);
        printer.line(row, Some(bucket.time_ms as i64), &detail, &name)?;
    }
    if list.typed.buckets.is_empty() && !printer.json {
        note("there are no buckets that you may read; to list keys and values, use `roundel scan`");
    }
    session.check_complete()
}

struct Printer<'a> {
    out: &'a mut Out,
    json: bool,
    lines: u64,
    /// The session that adds up folders, if their sizes are wanted.
    summing: Option<Session>,
}

impl Printer<'_> {
    fn file(&mut self, bucket: &str, entry: &FileEntry) -> Result<(), Failure> {
        let object = json!({
            "bucket": bucket, "key": entry.key, "size": entry.size, "etag": entry.etag,
            "time_ms": entry.time_ms,
        });
        let size = self.size(entry.size);
        let own_date = (entry.early_ms.or(entry.modified_ms)).filter(|_| self.out.is_terminal);
        self.line(
            &object,
            own_date.or(Some(entry.time_ms as i64)),
            &size,
            &entry.key,
        )
    }

    fn version(
        &mut self,
        row: &FileVersion,
        json: &Value,
        is_removed: bool,
    ) -> Result<(), Failure> {
        let size = row.size.map_or("removed".to_owned(), |it| self.size(it));
        let version = escaped(&row.version);
        let (time, detail) = match (is_removed, self.out.is_terminal) {
            (true, _) => (row.removed_ms, size),
            (false, true) => (Some(row.written_ms), format!("{size:>10}  {version}")),
            (false, false) => (Some(row.written_ms), format!("{size}\t{version}")),
        };
        let name = match &row.author {
            Some(by) if self.out.is_terminal && !is_removed => {
                format!("{}  (by {})", row.key, by.text)
            }
            _ => row.key.clone(),
        };
        self.line(json, time.map(|it| it as i64), &detail, &name)
    }

    async fn folder(&mut self, bucket: &str, folder: &str) -> Result<(), Failure> {
        let mut object = json!({"bucket": bucket, "folder": folder});
        let size = self.sum(bucket, folder, &mut object).await;
        self.line(&object, None, size.as_deref().unwrap_or("folder"), folder)
    }

    fn size(&self, bytes: u64) -> String {
        match self.out.is_terminal {
            true => format_bytes(bytes),
            false => bytes.to_string(),
        }
    }

    /// Returns a folder's size if it is wanted, and adds it to `object`. An unknown size is `?`.
    async fn sum(&mut self, bucket: &str, prefix: &str, object: &mut Value) -> Option<String> {
        let client = self.summing.as_mut()?.client();
        let (mut params, mut bytes) = (json!({"bucket": bucket, "prefix": prefix}), 0_u64);
        while let Ok(page) = client.call_as::<Total, _>("sum_objects", &params).await {
            bytes = bytes.saturating_add(page.bytes);
            if page.next.as_deref() <= params["after"].as_str() {
                object["size"] = bytes.into();
                return Some(self.size(bytes));
            }
            params["after"] = page.next.into();
        }
        Some("?".to_owned())
    }

    fn line(
        &mut self,
        object: &Value,
        time_ms: Option<i64>,
        detail: &str,
        name: &str,
    ) -> Result<(), Failure> {
        self.lines += 1;
        // A terminal's times can be given to --as-of. Several versions may share a second.
        let time = time_ms.map(|ms| match (self.out.is_terminal, object.get("version")) {
            (false, _) => mtime::show(ms),
            (true, None) => format!("{} UTC", mtime::show(ms)),
            (true, Some(_)) => format!("{}.{:03} UTC", mtime::show(ms), ms % 1_000),
        });
        let (time, name) = (time.unwrap_or_default(), escaped(name));
        Ok(match (self.json, self.out.is_terminal) {
            (true, _) => writeln!(self.out, "{object}"),
            (false, true) => writeln!(self.out, "{time:<23}  {detail:>10}  {name}"),
            (false, false) => writeln!(self.out, "{time}\t{detail}\t{name}"),
        }?)
    }
}
