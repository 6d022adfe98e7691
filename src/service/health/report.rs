//! The problems and the verdict of a ring, and the result of `get_health`.

use serde_json::json;

use roundel_base::call::{Overview, Risk};
use roundel_base::health::{
    Alert, Board, Disk, Problem, Reader, Severity, Subject, Wording, sentences,
};
use roundel_base::id::Id;
use roundel_base::object::Usage;

use super::room::Space;
use super::rules::{self, Links};
use super::{AlertView, HealthView};
use crate::migrate::problem::former_key;

/// The verdicts, of which the last two are the names of the severities.
pub(crate) const VERDICTS: [&str; 3] = ["healthy", "degraded", "needs_you"];

/// Everything that one board knows about the health of its ring.
pub struct Report {
    /// The board's state. When the report is complete, it has the described problems.
    pub(crate) overview: Box<Overview>,
    /// The board that makes the report.
    pub(crate) me: Board,
    /// The problems that have been found. [`Report::finish`] turns them into the entries.
    pub(super) found: Vec<Problem>,
    pub(crate) entries: Vec<Entry>,
    /// The prefixes of the keys whose source has not answered, so that their absence resolves
    /// nothing. One that ends in `$` matches a whole key.
    pub undecided: Vec<String>,
    /// Events of which the owner is told once. They are no problems.
    pub(crate) notices: Vec<Problem>,
    pub(super) room: Space,
    /// The boards that can never return.
    pub(super) revoked: Vec<Id>,
    /// Another ring is on the LAN, as the owner means it to be.
    pub(super) is_kept_apart: bool,
    /// The ring holds nothing but the copies of other rings, so one board is enough.
    pub has_only_copies: bool,
}

/// A problem that no other hides.
pub(crate) struct Entry {
    pub(super) problem: Problem,
    links: Links,
    /// Its description for a reader who has asked this board.
    pub(crate) alert: Alert,
}

impl Report {
    /// Starts a report without problems.
    pub fn new(overview: Box<Overview>) -> Self {
        Report {
            me: Board::own(&overview),
            found: Vec::new(),
            entries: Vec::new(),
            undecided: Vec::new(),
            notices: Vec::new(),
            overview,
            room: Space::default(),
            revoked: Vec::new(),
            is_kept_apart: false,
            has_only_copies: false,
        }
    }

    /// Adds a problem. Readers show them in this order.
    pub fn add(&mut self, problem: impl Into<Problem>) {
        self.found.push(problem.into());
    }

    pub fn add_all(&mut self, problems: impl IntoIterator<Item = impl Into<Problem>>) {
        problems.into_iter().for_each(|it| self.add(it));
    }

    /// Applies the rules to the problems, and describes those that are left.
    pub fn finish(&mut self) {
        let found = std::mem::take(&mut self.found);
        let all = Vec::from_iter(&found);
        let shown = (0..all.len()).filter(|index| !rules::is_hidden(*index, &all));
        let problems = Vec::from_iter(shown.map(|index| all[index]));
        let links = Vec::from_iter((0..problems.len()).map(|it| rules::links(it, &problems)));
        let reader = Reader {
            me: &self.me,
            labels: None,
        };
        let entry = |index: usize| Entry {
            problem: problems[index].clone(),
            links: links[index],
            alert: describe(index, &|it| (problems[it], links[it]), reader),
        };
        self.entries = (0..problems.len()).map(entry).collect();
    }

    /// Describes what has a notification of its own, each with its key in earlier releases if that
    /// differs. `labels` are as in [`Reader`].
    pub fn news(&self, labels: &[(Board, Option<String>)]) -> Vec<(Alert, Option<String>)> {
        let reader = Reader {
            me: &self.me,
            labels: Some(labels),
        };
        let at = |index: usize| (&self.entries[index].problem, self.entries[index].links);
        let sent = (0..self.entries.len()).filter(|it| at(*it).1.is_sent);
        let problems = sent.map(|it| (describe(it, &at, reader), former_key(at(it).0, &self.me)));
        problems
            .chain(self.notices.iter().map(|it| (it.describe(reader), None)))
            .collect()
    }

    /// Returns the room of the files, as the last survey has found it.
    pub(crate) fn file_usage(&self) -> Option<&Usage> {
        self.room.files().map(|it| &it.usage)
    }

    /// Returns the number of problems that need the owner.
    pub(crate) fn urgent_count(&self) -> usize {
        self.entries
            .iter()
            .filter(|it| it.alert.severity == Severity::NeedsYou)
            .count()
    }

    /// Returns the boards whose disks fail their probes.
    pub(crate) fn failed_disks(&self) -> impl Iterator<Item = &Board> {
        self.entries.iter().filter_map(|it| match &it.problem {
            Problem::Disk(Disk::Failed(board, _)) => Some(board),
            _ => None,
        })
    }

    /// Describes the problem that blocks the freeing of space, if there is one.
    pub(crate) fn freeing_obstacle(&self) -> Option<String> {
        let entry = self
            .entries
            .iter()
            .find(|it| rules::blocks_freeing(&it.problem))?;
        Some(format!(
            "{}: {}",
            rules::BLOCKS_FREEING,
            entry.alert.wording.text()
        ))
    }

    /// Returns the number of replicas on the boards that are online.
    pub(super) fn online_replicas(&self) -> usize {
        let (members, cluster) = (self.overview.members.iter(), &self.overview.cluster);
        let online = members.filter(|it| it.alive && it.standing.is_storage_member());
        online
            .count()
            .min(cluster.as_ref().map_or(1, |it| it.copies.into()))
    }

    /// Returns the number of replicas that new files get, for which those boards need room too.
    pub(crate) fn replicas(&self) -> usize {
        let online = self.online_replicas();
        online.min(self.room.file_replicas().unwrap_or(online))
    }

    /// Returns the reason why a ring without problems is not known to have all its replicas.
    pub(crate) fn note(&self) -> Option<&'static str> {
        match self.overview.health.risk {
            _ if !self.entries.is_empty() => None,
            None if !self.room.lacks_replicas => None,
            Some(Risk::OnlyHolder) if self.has_only_copies => None,
            Some(Risk::OnlyHolder | Risk::NoRing) => Some(
                "This board is alone, so your data has no second copy. Plug a second board into \
                 the same network.",
            ),
            _ => Some("Your data is being copied. Do not unplug a board yet."),
        }
    }

    /// Returns an index into [`VERDICTS`].
    pub(super) fn verdict(&self) -> usize {
        let worst = self
            .entries
            .iter()
            .map(|it| it.alert.severity as usize)
            .max();
        worst.unwrap_or(self.note().is_some().into())
    }

    /// Returns the index of the problem at the end of an entry's chain of causes.
    pub(super) fn root_cause(&self, entry: &Entry) -> Option<usize> {
        let chain = std::iter::successors(entry.links.cause, |it| self.entries[it.0].links.cause);
        chain.take(self.entries.len()).last().map(|it| it.0)
    }

    /// Returns the room for files. Before a ring stores any, that is the free space of this board.
    fn room_mib(&self) -> u32 {
        let bytes = self.room.bytes().unwrap_or(self.overview.health.free_bytes);
        u32::try_from(bytes >> 20).unwrap_or(u32::MAX)
    }

    /// Returns the result of `get_health`.
    pub fn view(&self) -> HealthView {
        let members = self.overview.members.iter().map(|it| it.id);
        let ids = members.chain(self.room.awaited().iter().map(|it| it.0));
        let alerts = self.entries.iter().map(|entry| {
            let (it, wording) = (&entry.alert, &entry.alert.wording);
            AlertView {
                action: json!(it.action),
                advice: wording.advice.to_string(),
                cause: self.root_cause(entry),
                code: it.code.to_string(),
                details: it.data.clone(),
                explanation: wording.details.to_string(),
                headline: wording.headline.to_string(),
                hidden: it.subject == Subject::Hidden,
                kind: json!(it.kind),
                node: match &it.subject {
                    Subject::Board(board) => Some(json!(ids.clone().find(|it| board.is(it)))),
                    _ => None,
                },
                severity: VERDICTS[it.severity as usize].into(),
                subject: json!(it.subject),
                text: wording.text(),
            }
        });
        HealthView {
            alerts: alerts.collect(),
            file_replicas: self.room.file_replicas(),
            kept_apart: self.is_kept_apart,
            note: self.note().map(Into::into),
            problems: Vec::from_iter(self.entries.iter().map(|it| it.alert.wording.text())),
            room_mib: self.room_mib(),
            verdict: VERDICTS[self.verdict()].into(),
        }
    }
}

/// The part of a report from which UPnP's events are made.
pub struct Evented {
    pub overview: Box<Overview>,
    pub(crate) verdict: &'static str,
    pub(crate) problems: Vec<String>,
    pub(crate) room_mib: u32,
}

impl From<Report> for Evented {
    fn from(report: Report) -> Self {
        Evented {
            verdict: VERDICTS[report.verdict()],
            problems: Vec::from_iter(report.entries.iter().map(|it| it.alert.wording.text())),
            room_mib: report.room_mib(),
            overview: report.overview,
        }
    }
}

/// Describes a problem. The remedy of its cause comes before its own. Causes form no cycle.
fn describe<'a>(
    index: usize,
    at: &dyn Fn(usize) -> (&'a Problem, Links),
    reader: Reader<'_>,
) -> Alert {
    let (problem, links) = at(index);
    let mut alert = problem.describe(reader);
    let chain = std::iter::successors(links.cause, |it| at(it.0).1.cause);
    if let Some(((cause, words), (root, _))) = links.cause.zip(chain.last()) {
        let [cause, root] = [cause, root].map(|it| at(it).0.describe(reader).wording);
        let own = alert.wording;
        alert.wording = Wording::new(
            own.headline,
            format!("Solve this first: {}.", root.headline),
            sentences([
                format!("{words}: {}", cause.summary()),
                format!("If the problem remains: {}", own.advice),
                own.details,
            ]),
        );
    }
    alert
}
