//! The days of a backup, the entries of a folder, and the versions of a file, as lines of JSON.

use serde::Serialize;
use serde_json::json;

use roundel_service::file::JOB_REPORT;

use crate::backup::Backup;
use crate::day::Day;
use crate::error::Error;
use crate::reader::Reader;
use crate::response::Response;
use crate::wire::Hash;
use crate::wire::tree::{Content, Node};

const REPORT_BYTES_MAX: u64 = 4_096;
/// The folders with nothing but one folder that are skipped at the start.
const SKIPPED_FOLDERS_MAX: usize = 32;
const TARGET_CHARS_MAX: usize = 1_000;

/// A file, folder or link.
#[derive(Serialize)]
pub(crate) struct Row<'a> {
    /// From the listed folder; for a search, from the root.
    name: &'a str,
    kind: &'static str,
    size: Option<u64>,
    time_ms: i64,
    #[serde(skip_serializing_if = "Option::is_none")]
    target: Option<String>,
    /// The day that has it.
    #[serde(skip_serializing_if = "Option::is_none")]
    day: Option<Hash>,
}

/// The content that a file had on consecutive days.
#[derive(Serialize)]
struct Version {
    #[serde(skip)]
    blobs: Hash,
    /// The newest and the oldest of those days.
    day: Hash,
    first_day: Hash,
    /// Its path on `day`.
    path: String,
    size: u64,
    time_ms: i64,
}

impl<'a> Row<'a> {
    pub(crate) fn new(name: &'a str, node: &Node, day: Option<Hash>) -> Self {
        let (kind, size, target) = match &node.content {
            Content::Folder(_) => ("folder", None, None),
            Content::Link(target) => ("link", None, Some(String::from_utf8_lossy(target))),
            Content::File(_) | Content::Special => ("file", Some(node.size), None),
        };
        Row {
            name,
            kind,
            size,
            time_ms: node.time_ms,
            target: target.map(|it| it.chars().take(TARGET_CHARS_MAX).collect()),
            day,
        }
    }
}

/// Sends the days, the newest first. The last line names the one to show first.
pub(crate) async fn days(backup: &Backup, response: &mut Response) -> Result<(), Error> {
    let (days, unreadable) = backup.days().await?;
    let report = match backup {
        Backup::Restic(it) => it.store.read(JOB_REPORT, REPORT_BYTES_MAX).await.ok(),
        Backup::Copy(_) => None,
    };
    let report = String::from_utf8_lossy(report.as_deref().unwrap_or_default());
    let value = |name| report.lines().find_map(|it| it.strip_prefix(name));
    // The job reports its last good snapshot. Earlier versions of restic abbreviate the id.
    let is_good = |id: Hash| {
        value("snapshot=").is_some_and(|good| !good.is_empty() && id.to_string().starts_with(good))
    };
    let good =
        (days.iter()).position(|it| is_good(it.id) || it.snapshot.original.is_some_and(is_good));
    let has_failed = value("state=").is_some_and(|it| !matches!(it, "good" | "unscheduled"));
    let doubtful = if has_failed { good.unwrap_or(0) } else { 0 };
    for (at, Day { id, snapshot }) in days.iter().enumerate() {
        let line = json!({
            "day": id, "time_ms": snapshot.time_ms, "host": snapshot.host,
            "folder": snapshot.folder, "may_lack_files": at < doubtful,
        });
        response.line(&line).await;
    }
    let chosen = days.get(doubtful).map(|it| it.id);
    let end = json!({"end": true, "chosen": chosen, "unreadable": unreadable});
    response.line(&end).await;
    Ok(())
}

/// Sends the entries of a folder. Without a path, that is the first with more than one folder in
/// it, such as the user's home. The last line has the path.
pub(crate) async fn folder(
    reader: &mut Reader,
    day: &Day,
    path: Option<&str>,
    response: &mut Response,
) -> Result<(), Error> {
    let skips = path.map_or(SKIPPED_FOLDERS_MAX, |_| 0);
    let mut path = path.unwrap_or_default().to_owned();
    let mut tree = reader.folder(day, &path).await?;
    for _ in 0..skips {
        let [
            Node {
                name,
                content: Content::Folder(_),
                ..
            },
        ] = &tree.nodes[..]
        else {
            break;
        };
        path = format!("{path}{name}/");
        tree = reader.folder(day, &path).await?;
    }
    for node in &tree.nodes {
        response.line(&Row::new(&node.name, node, None)).await;
    }
    response.line(&json!({"end": true, "path": path})).await;
    Ok(())
}

/// Returns the folder that a day holds, as the start of a path in its tree.
fn root_of(day: &Day) -> String {
    // The tree has `C/Users` for `C:\Users`.
    let folder = day
        .snapshot
        .folder
        .replacen(":\\", "/", 1)
        .replace('\\', "/");
    format!("{}/", folder.trim_matches('/'))
}

/// Sends the versions of a file, the newest first. The computer that a day is from may have had its
/// home folder elsewhere, so a day that lacks the path is searched below its own folder.
pub(crate) async fn versions(
    reader: &mut Reader,
    path: &str,
    response: &mut Response,
) -> Result<(), Error> {
    let (days, mut unreadable) = reader.backup().days().await?;
    let mut versions: Vec<Version> = Vec::new();
    let relative = days.iter().find_map(|it| path.strip_prefix(&root_of(it)));
    for day in days {
        let mut path = path.to_owned();
        let mut entry = reader.file(&day, &path).await;
        if let (Err(Error::NoSuchPath), Some(relative)) = (&entry, relative)
            && !path.starts_with(&root_of(&day))
        {
            path = root_of(&day) + relative;
            entry = reader.file(&day, &path).await;
        }
        let entry = match entry {
            Ok(entry) => entry,
            Err(error) => {
                unreadable += usize::from(error != Error::NoSuchPath);
                continue;
            }
        };
        let node = entry.node();
        match versions
            .last_mut()
            .filter(|it| it.blobs == content_id(node))
        {
            Some(same) => same.first_day = day.id,
            None => versions.push(Version {
                blobs: content_id(node),
                day: day.id,
                first_day: day.id,
                path,
                size: node.size,
                time_ms: node.time_ms,
            }),
        }
    }
    for version in &versions {
        response.line(version).await;
    }
    let end = json!({"end": true, "unreadable": unreadable});
    response.line(&end).await;
    Ok(())
}

/// Returns a hash that identifies the content of a file.
pub(crate) fn content_id(node: &Node) -> Hash {
    Hash::of(&Vec::from_iter(node.blobs().iter().flat_map(|it| it.0)))
}
