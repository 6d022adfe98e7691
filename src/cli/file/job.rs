//! The work on one file: an upload, a download, a copy within the ring, or a removal.

use std::fs::File;
use std::path::{Path, PathBuf};

use hyper::Method;
use hyper::header::{HeaderValue, IF_MATCH};
use serde_json::json;
use tokio::time::timeout;

use super::destination::{Destination, PartFile};
use super::download::{download, unwritable};
use super::location::SCHEME;
use super::meter::Gauge;
use super::overwrite::Overwrite;
use super::session::{STALL_TIMEOUT, Session, Stat, request};
use super::source::Source;
use super::upload::{send, unreadable};
use crate::failure::{Failure, Kind};
use crate::output::out::Out;
use crate::path::is_stream;
use roundel_base::object::ObjectName;
use roundel_service::file::method::{self, RemovedFile};

/// The work on one file.
#[derive(Clone, Debug)]
pub(super) struct Job {
    /// The file in the ring; for a copy within the ring, the original.
    pub(super) name: ObjectName,
    /// The expected number of bytes; 0 if unknown.
    pub(super) size: u64,
    pub(super) action: Action,
}

/// The operation of a [`Job`].
#[derive(Clone, Debug)]
pub(super) enum Action {
    /// Uploads this file, or standard input for `-`.
    Upload(PathBuf),
    /// Downloads to this place, or to standard output for `-`, unless it has this content.
    Download(Destination, Option<Stat>),
    /// Copies to this name. No data is transferred.
    Copy(ObjectName),
    Remove,
}

/// The result of a [`Job`] that has not failed.
#[derive(Clone, Copy, Debug)]
pub(super) enum Outcome {
    Done {
        size: u64,
        /// The target existed before.
        replaces: bool,
    },
    /// There was nothing to do.
    Unchanged,
    /// The target has other content, and may not be replaced.
    Withheld,
}

impl Job {
    /// Returns the source and, unless the file is removed, the target, in the form of arguments.
    pub(super) fn ends(&self) -> (String, Option<String>) {
        let stored = format!("{SCHEME}{}", self.name);
        match &self.action {
            Action::Upload(path) => (path.to_string_lossy().into_owned(), Some(stored)),
            Action::Download(to, _) => (stored, Some(to.path().to_string_lossy().into_owned())),
            Action::Copy(to) => (stored, Some(format!("{SCHEME}{to}"))),
            Action::Remove => (stored, None),
        }
    }

    /// Returns the file in the ring that the job writes.
    pub(super) fn target(&self) -> Option<&ObjectName> {
        match &self.action {
            Action::Upload(_) => Some(&self.name),
            Action::Copy(to) => Some(to),
            Action::Download(..) | Action::Remove => None,
        }
    }

    /// Changes the name that [`Job::target`] has returned.
    pub(super) fn with_target(mut self, name: ObjectName) -> Self {
        match &mut self.action {
            Action::Copy(to) => *to = name,
            _ => self.name = name,
        }
        self
    }

    /// Does the work.
    pub(super) async fn run(
        &self,
        session: &mut Session,
        gauge: &mut Gauge,
        is_move: bool,
        overwrite: &Overwrite,
    ) -> Result<Outcome, Failure> {
        let name = &self.name;
        let mut params = json!({"bucket": name.bucket().as_str(), "key": name.key()});
        match &self.action {
            Action::Upload(path) => upload(session, path, name, gauge, overwrite).await,
            Action::Download(to, stored) => {
                let saved = save(session, name, stored.as_ref(), to, gauge, overwrite).await;
                saved.map_err(suggest_recursion)
            }
            Action::Copy(to) if is_move && to == name => Err(Failure::usage(
                "it would be moved onto itself",
                "give another name or folder",
            )),
            Action::Copy(to) => {
                params["to"] = to.to_string().into();
                session.add_earlier(&mut params);
                let old = session.stat_of(to, false).await?;
                if let Some(old) = &old
                    && !overwrite.allows_stored(session, to).await
                    && session
                        .stat(name)
                        .await?
                        .is_none_or(|new| new.etag != old.etag)
                {
                    return Ok(Outcome::Withheld);
                }
                let copied = session.call("copy_object", &params).await;
                let copied = copied.map_err(suggest_recursion)?;
                if is_move {
                    remove_original(session, name, copied.get()).await?;
                }
                Ok(done(self.size, old.is_some()))
            }
            Action::Remove => match session.call("remove_object", &params).await {
                Ok(result) => Ok(match serde_json::from_str(result.get()) {
                    Ok(RemovedFile { removed: false, .. }) => Outcome::Unchanged,
                    _ => done(self.size, false),
                }),
                Err(failure) if failure.kind() == Kind::NotFound => Ok(Outcome::Unchanged),
                Err(failure) => Err(failure),
            },
        }
    }
}

async fn save(
    session: &mut Session,
    name: &ObjectName,
    stored: Option<&Stat>,
    destination: &Destination,
    gauge: &mut Gauge,
    overwrite: &Overwrite,
) -> Result<Outcome, Failure> {
    let root = &destination.root;
    if root == Path::new("-") {
        let mut out = Out::stdout();
        return Ok(done(
            download(session, name, &mut out, gauge).await?.size,
            false,
        ));
    }
    if destination.relative.is_empty() && is_stream(root) {
        let stream = File::options().append(true).open(root);
        let mut stream = stream.map_err(unwritable)?;
        return Ok(done(
            download(session, name, &mut stream, gauge).await?.size,
            false,
        ));
    }
    let path = destination.prepare()?;
    // The marker of a folder stands for that folder, which now exists.
    if name.key().ends_with('/')
        && stored.is_some_and(|it| it.size == 0)
        && !destination.relative.is_empty()
    {
        return Ok(Outcome::Unchanged);
    }
    let replaces = path.exists();
    let stored = match stored {
        // A listing lacks the sizes of the parts.
        Some(listed) if replaces && listed.is_multipart() => session.stat(name).await?,
        stored => stored.cloned(),
    };
    // A local file that cannot be read counts as different.
    if let Some(stored) = stored
        && let Ok(mut local) = Source::open(&path).await
        && let Ok(true) = local.equals(&stored).await
    {
        return Ok(Outcome::Unchanged);
    }
    if replaces && !overwrite.allows_local(session, name, &path).await {
        return Ok(Outcome::Withheld);
    }
    let mut part = PartFile::create(&path).map_err(unwritable)?;
    let stored = download(session, name, &mut part.file, gauge).await?;
    stored.modified.inspect(|it| part.set_date(*it));
    part.finish(destination).await?;
    Ok(done(stored.size, replaces))
}

/// Uploads a file or, for `-`, standard input, unless the ring has its content under this name.
async fn upload(
    session: &mut Session,
    path: &Path,
    name: &ObjectName,
    gauge: &mut Gauge,
    overwrite: &Overwrite,
) -> Result<Outcome, Failure> {
    let mut source = Source::open(path).await.map_err(unreadable)?;
    let stored = session.stat(name).await?;
    if let Some(stored) = &stored
        && source.equals(stored).await.map_err(unreadable)?
    {
        return Ok(Outcome::Unchanged);
    }
    if stored.is_some() && !overwrite.allows_stored(session, name).await {
        return Ok(Outcome::Withheld);
    }
    Ok(done(
        send(session, source, name, gauge).await?,
        stored.is_some(),
    ))
}

/// Removes a file only if it still has the content that a quorum has stored under the new name.
async fn remove_original(
    session: &mut Session,
    name: &ObjectName,
    copy: &str,
) -> Result<(), Failure> {
    let copy = serde_json::from_str::<method::File>(copy).ok();
    let etag = copy.and_then(|it| HeaderValue::try_from(format!("\"{}\"", it.etag)).ok());
    let etag = etag.ok_or_else(|| Failure::failed("the board sent an invalid entity tag"))?;
    let mut delete = request(Method::DELETE, name);
    delete.headers_mut().insert(IF_MATCH, etag);
    // One board of two that serves alone may then check the condition by itself.
    delete
        .headers_mut()
        .insert("x-roundel-moved", HeaderValue::from_static("1"));
    let removed = timeout(STALL_TIMEOUT, session.send(delete)).await;
    let removed = removed.unwrap_or_else(|_| Err(session.stalled()));
    removed
        .map(drop)
        .map_err(|it| it.with_next("it was copied, but not removed; run the command again"))
}

fn done(size: u64, replaces: bool) -> Outcome {
    Outcome::Done { size, replaces }
}

fn suggest_recursion(failure: Failure) -> Failure {
    match failure.kind() {
        Kind::NotFound => {
            failure.with_next("list the files with `roundel ls`; to copy a folder, add -r")
        }
        _ => failure,
    }
}
