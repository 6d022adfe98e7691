//! Turns the arguments of `cp` and `rm` into jobs, a few at a time, so that a command never holds
//! all of them in memory.

use std::collections::VecDeque;
use std::path::PathBuf;

use super::destination::Destination;
use super::job::{Action, Job};
use super::listing::Files;
use super::location::Location;
use super::meter::Amount;
use super::resolve::Origin;
use super::session::Session;
use super::spelling::path_of;
use super::walk::{Found, Walk, shown};
use crate::failure::Failure;
use crate::output::progress::Progress;
use roundel_service::file::method::FileEntry;
use roundel_service::file::path::PATHS_MAX;

/// Files to work on.
#[derive(Clone, Debug)]
pub(super) enum Selection {
    /// A single file.
    One(Job),
    /// Everything below a local folder, and the folder in the ring to upload it to.
    Local(PathBuf, Location),
    /// Everything below a folder in the ring.
    Stored(Location, Target),
}

/// Where the files of a folder in the ring go.
#[derive(Clone, Debug)]
pub(super) enum Target {
    Local(PathBuf),
    Stored(Location),
    /// They are removed.
    Nowhere,
}

/// The next thing to do or to report.
#[derive(Debug)]
pub(super) enum Step {
    Run(Job),
    /// Something is left out, as this note explains.
    Skip(String),
    /// One file cannot be copied.
    Fail(Failure),
}

/// A cursor over the steps of a command.
#[derive(Debug)]
pub(super) struct Plan {
    selections: VecDeque<Selection>,
    /// The position in the first selection, if that is a local folder.
    walk: Option<Walk>,
    /// The position in the first selection, if that is a folder in the ring.
    files: Option<Files>,
    origin: Origin,
    /// The jobs that write into the ring, before and after the check of their targets.
    unchecked: Vec<Job>,
    checked: VecDeque<Result<Job, Failure>>,
}

impl Plan {
    pub(super) fn new(selections: &[Selection]) -> Self {
        Plan {
            selections: selections.iter().cloned().collect(),
            walk: None,
            files: None,
            origin: origin_of(selections),
            unchecked: Vec::new(),
            checked: VecDeque::new(),
        }
    }

    /// Counts the files and bytes of all jobs.
    pub(super) async fn measure(mut self, session: &mut Session) -> Result<Amount, Failure> {
        let mut progress = Progress::new("counting", "files", None);
        let mut total = Amount::default();
        while let Some(step) = self.next_unchecked(session).await? {
            if let Step::Run(job) = step {
                total.files += 1;
                total.bytes = total.bytes.saturating_add(job.size);
                progress.advance(1);
            }
        }
        Ok(total)
    }

    /// Returns the next step, or `None` at the end.
    ///
    /// # Errors
    /// A folder that the user named cannot be listed, or the targets cannot be checked.
    pub(super) async fn next(&mut self, session: &mut Session) -> Result<Option<Step>, Failure> {
        if self.checked.is_empty() {
            // Targets in the ring are checked, many in one call.
            while self.unchecked.len() < PATHS_MAX
                && let Some(step) = self.next_unchecked(session).await?
            {
                match step {
                    Step::Run(job) if job.target().is_some() => self.unchecked.push(job),
                    other => return Ok(Some(other)),
                }
            }
            let jobs = std::mem::take(&mut self.unchecked);
            self.checked = self.origin.check(session, jobs).await?.into();
        }
        let job = self.checked.pop_front();
        Ok(job.map(|job| job.map_or_else(Step::Fail, Step::Run)))
    }

    async fn next_unchecked(&mut self, session: &mut Session) -> Result<Option<Step>, Failure> {
        while let Some(selection) = self.selections.front() {
            let step = match selection {
                Selection::One(job) => {
                    let step = Step::Run(job.clone());
                    self.selections.pop_front();
                    return Ok(Some(step));
                }
                Selection::Local(root, to) => {
                    let walk = match &mut self.walk {
                        Some(walk) => walk,
                        none => none.insert(Walk::new(root)?),
                    };
                    let found = walk.next().transpose();
                    found.map(|found| found.and_then(|found| local_step(found, to)))
                }
                Selection::Stored(folder, target) => {
                    let files = self.files.get_or_insert_with(|| Files::below(folder));
                    let file = files.next(session).await?;
                    file.map(|(entry, is_folder)| stored_step(&entry, is_folder, folder, target))
                }
            };
            if let Some(step) = step {
                return Ok(Some(step.unwrap_or_else(Step::Fail)));
            }
            (self.walk, self.files) = (None, None);
            self.selections.pop_front();
        }
        Ok(None)
    }
}

fn origin_of(selections: &[Selection]) -> Origin {
    let target = |selection: &Selection| match selection {
        Selection::One(job) => Some(job.target()?.key().to_owned()),
        _ => None,
    };
    match selections {
        [Selection::Local(root, to)] => Origin::Local(root.clone(), to.key.clone()),
        [Selection::Stored(from, Target::Stored(to))] => {
            Origin::Stored(from.clone(), to.key.clone())
        }
        _ => Origin::Files(selections.iter().filter_map(target).collect()),
    }
}

fn local_step(found: Found, to: &Location) -> Result<Step, Failure> {
    Ok(match found {
        Found::File { path, key, size } => Step::Run(Job {
            name: to.name(&key)?,
            size,
            action: Action::Upload(path),
        }),
        Found::Unsupported(path, kind) => {
            Step::Skip(format!("skipping {}: it is {kind}", shown(&path)))
        }
    })
}

fn stored_step(
    entry: &FileEntry,
    is_also_folder: bool,
    folder: &Location,
    target: &Target,
) -> Result<Step, Failure> {
    let rest = &entry.key[folder.key.len()..];
    let name = folder.name(rest)?;
    let action = match target {
        Target::Local(root) => {
            let (root, relative) = (root.clone(), path_of(rest, is_also_folder));
            Action::Download(Destination { root, relative }, Some(entry.into()))
        }
        Target::Stored(to) => Action::Copy(to.name(rest)?),
        Target::Nowhere => Action::Remove,
    };
    let size = entry.size;
    Ok(Step::Run(Job { name, size, action }))
}
