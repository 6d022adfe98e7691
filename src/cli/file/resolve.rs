//! Finds typed paths in the ring, by the rule of `service/file/path`, and keeps a copy from giving
//! a file and a folder the same name.

use std::collections::BTreeSet;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use serde_json::json;

use super::job::{Action, Job};
use super::listing::Listing;
use super::location::Location;
use super::session::Session;
use super::spelling::path_of;
use crate::client::args::ClientArgs;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;
use roundel_base::object::{BucketName, KEY_BYTES_MAX};
use roundel_service::file::path::{PathKind, Resolved, ResolvedPaths};
use roundel_wire::jsonrpc::Code;

/// Within this time, a board whose neighbour has died begins to answer from its own files.
const OUTAGE_NOTICE_TIME: Duration = Duration::from_secs(6);

/// Calls `resolve_paths`. With `trash`, removed files and folders are found too.
async fn resolve(
    session: &mut Session,
    bucket: &BucketName,
    paths: &[&str],
    trash: bool,
) -> Result<Vec<Resolved>, Failure> {
    let params = json!({"bucket": bucket.as_str(), "paths": paths, "trash": trash});
    let deadline = Instant::now() + OUTAGE_NOTICE_TIME;
    loop {
        let reply = match session.call("resolve_paths", &params).await {
            // A board that is not updated yet must still take and serve files.
            Err(failure) if failure.has_code(Code::MethodNotFound) => {
                return Ok(paths.iter().copied().map(Resolved::unchecked).collect());
            }
            reply => serde_json::from_str::<ResolvedPaths>(reply?.get()).ok(),
        };
        let reply = reply.filter(|it| it.paths.len() == paths.len());
        let reply = reply.ok_or_else(|| Failure::failed("the board sent invalid paths"))?;
        if reply.checked || reply.synced_ms.is_some() || Instant::now() >= deadline {
            return Ok(reply.paths);
        }
        tokio::time::sleep(OUTAGE_NOTICE_TIME / 10).await;
    }
}

impl Location {
    /// Gives each existing part of the key its stored spelling. With `trash`, removed files and
    /// folders count as existing.
    pub(super) async fn respell(
        &mut self,
        session: &mut Session,
        trash: bool,
    ) -> Result<(), Failure> {
        if !self.key.is_ascii() {
            self.find(session, trash).await?;
        }
        Ok(())
    }

    /// Like [`Location::respell`], for a verb that has no session.
    pub(super) async fn connect_and_respell(
        &mut self,
        client: &ClientArgs,
        trash: bool,
    ) -> Result<(), Failure> {
        if !self.key.is_ascii() {
            self.find(&mut Session::connect(client).await?, trash)
                .await?;
        }
        Ok(())
    }

    /// Like [`Location::respell`], for the target of a copy. A folder then ends in a slash.
    pub(super) async fn resolve_target(&mut self, session: &mut Session) -> Result<(), Failure> {
        // S3 allows these names, but nobody who types them means a file.
        let path = self.key.trim_end_matches('/');
        match path.rsplit('/').next() {
            Some(".") => self.key.truncate(path.len() - 1),
            Some("..") => {
                let failure = Failure::usage("a target cannot end in '..'", "name the folder");
                return Err(failure.at(&self.to_string()));
            }
            _ => {}
        }
        if self.is_folder() {
            return self.respell(session, false).await;
        }
        if self.find(session, false).await? == Some(PathKind::Folder) {
            *self = self.as_folder();
        }
        Ok(())
    }

    async fn find(
        &mut self,
        session: &mut Session,
        trash: bool,
    ) -> Result<Option<PathKind>, Failure> {
        if self.key.len() > KEY_BYTES_MAX {
            return Ok(None);
        }
        let rows = resolve(session, &self.bucket, &[&self.key], trash).await;
        let row = rows.map_err(|it| it.at(&self.to_string()))?.remove(0);
        self.key = row.key;
        Ok(row.kind)
    }
}

/// The files that a command copies into the ring.
///
/// S3 can store a name in two spellings, or as a file and as a folder. Such a pair in the source is
/// copied as it is, because one of the two would otherwise be lost.
#[derive(Debug)]
pub(super) enum Origin {
    /// The targets of the files that the user has named.
    Files(BTreeSet<String>),
    /// A local folder, and the key of the folder that it is copied to.
    Local(PathBuf, String),
    /// A folder in the ring, and the key of the folder that it is copied to.
    Stored(Location, String),
}

impl Origin {
    /// Gives the jobs' targets, which are all in one bucket, their stored spelling. A job that
    /// would make a file and a folder of one name becomes a failure.
    ///
    /// # Errors
    /// The targets cannot be checked, or a file is in the way of all of them.
    pub(super) async fn check(
        &self,
        session: &mut Session,
        jobs: Vec<Job>,
    ) -> Result<Vec<Result<Job, Failure>>, Failure> {
        let targets = Vec::from_iter(jobs.iter().filter_map(Job::target));
        let Some(bucket) = targets.first().map(|target| target.bucket().clone()) else {
            return Ok(Vec::new());
        };
        let keys = Vec::from_iter(targets.iter().map(|target| target.key()));
        let rows = resolve(session, &bucket, &keys, false).await?;
        let at = |key: &str| Location {
            bucket: bucket.clone(),
            key: key.to_owned(),
        };
        let mut checked = Vec::new();
        for (job, row) in jobs.into_iter().zip(rows) {
            let is_respelled = job.target().is_some_and(|target| target.key() != row.key);
            if is_respelled && self.has(session, &job, &row.key, PathKind::File).await? {
                checked.push(Ok(job));
                continue;
            }
            let obstacle = match (&row.below_file, row.kind) {
                (Some(file), _) => Some((file, PathKind::File, "a file, not a folder")),
                (None, Some(PathKind::Folder)) if !row.key.ends_with('/') => {
                    Some((&row.key, PathKind::Folder, "a folder, not a file"))
                }
                _ => None,
            };
            let name = match obstacle {
                Some((key, kind, what)) if !self.has(session, &job, key, kind).await? => {
                    let next = "rename it with `roundel mv`, or choose another target";
                    let failure =
                        Failure::new(Kind::Failed, format!("{} is {what}", at(key)), next);
                    match self {
                        Origin::Local(_, to) | Origin::Stored(_, to) if key.len() < to.len() => {
                            return Err(failure);
                        }
                        _ => Err(failure),
                    }
                }
                _ => at(&row.key).name(""),
            };
            let name = name.map_err(|failure| failure.at(&escaped(&job.ends().0)));
            checked.push(name.map(|name| job.with_target(name)));
        }
        Ok(checked)
    }

    /// Returns whether the source, besides the file of `job`, has something that goes to this key.
    async fn has(
        &self,
        session: &mut Session,
        job: &Job,
        key: &str,
        kind: PathKind,
    ) -> Result<bool, Failure> {
        let rest = |to: &str| key.strip_prefix(to);
        match self {
            Origin::Files(targets) => Ok(kind == PathKind::File && targets.contains(key)),
            Origin::Local(root, to) => {
                Ok(rest(to).is_some_and(|rest| has_local(root, rest, kind, job)))
            }
            Origin::Stored(from, to) => {
                let Some(rest) = rest(to) else {
                    return Ok(false);
                };
                let (bucket, key) = (from.bucket.clone(), format!("{}{rest}", from.key));
                let place = Location { bucket, key };
                match kind {
                    PathKind::File => Ok(Listing::find(session, &place).await?.is_some()),
                    PathKind::Folder => Listing::has_files(session, &place).await,
                }
            }
        }
    }
}

fn has_local(root: &Path, key: &str, kind: PathKind, job: &Job) -> bool {
    // Some file systems find one file under both spellings.
    let own = match &job.action {
        Action::Upload(path) => path.metadata().ok().map(|it| (it.dev(), it.ino())),
        _ => None,
    };
    [false, true].into_iter().any(|is_also_folder| {
        let found = root.join(path_of(key, is_also_folder)).symlink_metadata();
        found.is_ok_and(|found| match kind {
            PathKind::File => found.is_file() && own != Some((found.dev(), found.ino())),
            PathKind::Folder => found.is_dir(),
        })
    })
}
