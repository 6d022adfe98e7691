//! The alerts and the verdict of a ring, and the forms in which readers get them.

use serde_json::{Value, json};

use roundel_base::call::{HealthProblem, Overview, Risk};
use roundel_base::integrity::Finding;

use super::alert::{Alert, Severity, Subject};
use super::board;
use super::room::Room;
use super::text::describe_problem;

/// The verdicts, of which the last two are the names of the severities.
pub(crate) const VERDICTS: [&str; 3] = ["healthy", "degraded", "needs_you"];
/// UPnP's events are computed from an overview, which carries these figures as counters.
const ROOM_COUNTER: &str = "file_room_bytes";
const VERDICT_COUNTER: &str = "verdict";

/// Everything that one board knows about the health of its ring.
pub struct Report {
    /// The board's state. Its `troubles` are the alerts.
    pub(crate) overview: Box<Overview>,
    pub alerts: Vec<Alert>,
    /// The prefixes of the keys whose source has not answered, so that their absence resolves
    /// nothing. One that ends in `$` matches a whole key.
    pub undecided: Vec<String>,
    /// Events of which the owner is told once. They are no problems.
    pub(crate) notices: Vec<Alert>,
    pub(super) room: Room,
    /// Another ring is on the LAN, as the owner means it to be.
    pub(super) is_kept_apart: bool,
}

impl Report {
    /// Starts a report with the problems of the board itself.
    pub(super) fn new(overview: Box<Overview>, room: Room) -> Self {
        Report {
            alerts: board::alerts(&overview),
            undecided: Vec::new(),
            notices: Vec::new(),
            overview,
            room,
            is_kept_apart: false,
        }
    }

    /// Gives the alerts to released callers, whose type has no other variant for a sentence.
    pub(super) fn fill_troubles(&mut self) {
        let trouble =
            |it: &Alert| (it.source.clone()).unwrap_or(HealthProblem::Site(it.text.clone()));
        self.overview.health.troubles = self.alerts.iter().map(trouble).collect();
    }

    /// Returns the number of alerts that need the owner.
    pub(crate) fn urgent_count(&self) -> usize {
        self.alerts
            .iter()
            .filter(|it| it.severity == Severity::NeedsYou)
            .count()
    }

    /// Returns the names of the boards whose disks fail their probes.
    pub(crate) fn failed_disks(&self) -> impl Iterator<Item = &str> {
        self.alerts
            .iter()
            .filter_map(|it| match (&it.source, &it.subject) {
                (
                    Some(HealthProblem::Data {
                        finding: Finding::DiskFailed(_),
                        ..
                    }),
                    Subject::Board(name),
                ) => Some(name.as_str()),
                _ => None,
            })
    }

    /// Returns the number of replicas on the boards that are online.
    pub(crate) fn replicas(&self) -> usize {
        let (members, cluster) = (self.overview.members.iter(), &self.overview.cluster);
        let online = members.filter(|it| it.alive && it.standing.is_storage_member());
        let copies = cluster.as_ref().map_or(1, |it| it.copies.into());
        (online.count().min(copies)).min(self.file_replicas().unwrap_or(copies))
    }

    /// Returns the fewest replicas that files have on those boards, if some board is full.
    pub(crate) fn file_replicas(&self) -> Option<usize> {
        self.room.file_replicas()
    }

    /// Returns the reason why a ring without alerts is not known to have all its replicas.
    pub(crate) fn note(&self) -> Option<&'static str> {
        match self.overview.health.risk {
            _ if !self.alerts.is_empty() => None,
            None if !self.room.lacks_replicas => None,
            Some(Risk::OnlyHolder | Risk::NoRing) => Some(
                "This board is alone, so nothing is replicated. Plug a second board into the same \
                 network.",
            ),
            _ => Some("Replicas are being copied. Do not unplug a board yet."),
        }
    }

    /// Returns an index into [`VERDICTS`].
    fn verdict(&self) -> usize {
        let worst = self.alerts.iter().map(|it| it.severity as usize).max();
        worst.unwrap_or(self.note().is_some().into())
    }

    /// Returns the result of `get_health`.
    pub(crate) fn to_json(&self) -> Value {
        let members = self
            .overview
            .members
            .iter()
            .map(|it| (it.id, board::name_of(it)));
        let boards = members.chain(self.room.awaited().iter().cloned());
        let rows = self.alerts.iter().map(|it| {
            let mut row = json!({"kind": it.kind, "subject": it.subject,
                "severity": VERDICTS[it.severity as usize], "text": it.text});
            let is_cause = |other: &Alert| it.cause.as_ref() == Some(&other.key);
            let cause = self.alerts.iter().position(is_cause);
            row["headline"] = it.headline().into();
            row["advice"] = it.advice(cause.map(|index| &self.alerts[index])).into();
            if let Some(index) = cause {
                row["cause"] = index.into();
            }
            if let Some(details) = &it.details {
                row["details"] = details.clone();
            }
            match &it.subject {
                Subject::Hidden => row["hidden"] = true.into(),
                Subject::Board(name) => {
                    row["node"] = json!(boards.clone().find(|it| it.1 == *name).map(|it| it.0));
                }
                _ => {}
            }
            row
        });
        let mut result = json!({"verdict": VERDICTS[self.verdict()],
            "problems": problems(&self.overview), "alerts": Value::from_iter(rows),
            "note": self.note(), "room_mib": mib_or_free(self.room.bytes(), &self.overview)});
        if let Some(replicas) = self.file_replicas() {
            result["file_replicas"] = replicas.into();
        }
        if self.is_kept_apart {
            result["kept_apart"] = true.into();
        }
        result
    }

    /// Returns the overview from which [`verdict`] and [`room_mib`] read this report.
    pub(super) fn into_evented(self) -> Box<Overview> {
        let (verdict, mut overview) = (self.verdict() as u64, self.overview);
        overview.counters.push((VERDICT_COUNTER, verdict));
        (overview.counters).extend(self.room.bytes().map(|it| (ROOM_COUNTER, it)));
        overview
    }
}

/// Returns the texts of the problems in an overview.
pub(crate) fn problems(overview: &Overview) -> Vec<String> {
    overview
        .health
        .troubles
        .iter()
        .map(describe_problem)
        .collect()
}

/// Returns the verdict of an overview, which may come straight from a board.
pub(crate) fn verdict(overview: &Overview) -> &'static str {
    let known = counter(overview, VERDICT_COUNTER).and_then(|it| VERDICTS.get(it as usize));
    let of_board = || VERDICTS[Report::new(overview.clone().into(), Room::default()).verdict()];
    known.copied().unwrap_or_else(of_board)
}

pub(crate) fn room_mib(overview: &Overview) -> u32 {
    mib_or_free(counter(overview, ROOM_COUNTER), overview)
}

/// Before a ring stores files, the room is the free space of this board.
fn mib_or_free(room_bytes: Option<u64>, overview: &Overview) -> u32 {
    let bytes = room_bytes.or(counter(overview, "store_free_bytes"));
    u32::try_from(bytes.unwrap_or(0) >> 20).unwrap_or(u32::MAX)
}

pub(super) fn counter(overview: &Overview, name: &str) -> Option<u64> {
    overview
        .counters
        .iter()
        .find(|it| it.0 == name)
        .map(|it| it.1)
}
