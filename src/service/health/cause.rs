//! Problems that another problem causes or blocks. They show that one's remedy first.

use roundel_base::member::Standing;

use super::alert::{Alert, AlertKind};
use super::report::Report;

/// Problems of some kinds that cannot be solved while one of certain others lasts.
struct Dependency {
    effects: &'static [AlertKind],
    is_cause: fn(&Report, &Alert) -> bool,
    /// Introduces the text of the cause.
    reason: &'static str,
}

const ROUTER: Dependency = Dependency {
    effects: &[AlertKind::BoardOffline, AlertKind::BackupsStopped],
    is_cause: |_, it| it.key == super::NO_ROUTER_KEY,
    reason: "Solve this first, because it can separate the boards",
};
const FREEING: Dependency = Dependency {
    effects: &[AlertKind::RingFull, AlertKind::RoomLow, AlertKind::DiskFull],
    is_cause: blocks_freeing,
    reason: "Removing files frees no space until this is solved",
};
const DISK: Dependency = Dependency {
    effects: &[
        AlertKind::RingFull,
        AlertKind::RoomLow,
        AlertKind::DiskFull,
        AlertKind::DiskSmall,
    ],
    is_cause: |_, it| it.kind == AlertKind::DiskUnused,
    reason: "More room is at hand",
};
const BACKUPS: Dependency = Dependency {
    effects: &[AlertKind::BackupOverdue, AlertKind::BackupFailed],
    is_cause: |_, it| it.stops_backups(),
    reason: "Solve this first, because it can stop backups",
};

fn blocks_freeing(report: &Report, alert: &Alert) -> bool {
    let mut awaited = report.room.awaited().iter();
    match alert.kind {
        // The outage of a board without a disk is not sent, and blocks nothing.
        AlertKind::BoardOffline => alert.is_sent,
        AlertKind::BoardRemoved => awaited.any(|it| alert.key.ends_with(&it.1)),
        AlertKind::RecordsLost => alert.key.ends_with("/RecordsLost"),
        AlertKind::Repairing => alert.key.ends_with("/Undecided"),
        kind => kind == AlertKind::BoardAwaited,
    }
}

impl Alert {
    fn stops_backups(&self) -> bool {
        let keys = [
            super::outage::KEY,
            super::outage::REPOSITORY_KEY,
            super::NO_ROUTER_KEY,
        ];
        matches!(self.kind, AlertKind::RingAddress | AlertKind::RingFull)
            || keys.contains(&self.key.as_str())
    }
}

impl Dependency {
    fn cause<'a>(&self, report: &'a Report) -> Option<&'a Alert> {
        report.alerts.iter().find(|it| (self.is_cause)(report, it))
    }

    fn join(&self, fact: &str, cause: &Alert, remedy: &str) -> String {
        format!(
            "{fact} {}: {} If the problem remains: {remedy}",
            self.reason, cause.text
        )
    }
}

/// Drops the outage of a board that runs without its disk, under a temporary identity. The alert
/// about the disk has the remedy.
fn drop_outages_of_disks(report: &mut Report) {
    let members = &report.overview.members;
    for running in members
        .iter()
        .filter(|it| it.alive && it.standing == Standing::Diskless)
    {
        let offline = members
            .iter()
            .find(|it| !it.alive && it.endpoint == running.endpoint);
        let Some(name) = &offline.unwrap_or(running).name else {
            continue;
        };
        let prefix = format!("{}{name} (", super::OUTAGE);
        let exact = offline.map(|it| format!("{prefix}{})", it.id.short()));
        report.alerts.retain(|alert| match alert.kind {
            AlertKind::BoardOffline => exact.as_ref() != Some(&alert.key),
            AlertKind::BoardRemoved => !alert.key.starts_with(&prefix),
            _ => true,
        });
        // The failure of the disk is not resolved when the earlier identity is removed.
        report.undecided.extend([prefix, format!("board {name} (")]);
    }
}

/// Puts the text of each cause between the fact and the remedy of its effects.
pub(super) fn link(report: &mut Report) {
    drop_outages_of_disks(report);
    for dependency in [ROUTER, FREEING, DISK, BACKUPS] {
        let Some(cause) = dependency.cause(report).cloned() else {
            continue;
        };
        let effects = report.alerts.iter_mut();
        for alert in effects.filter(|it| dependency.effects.contains(&it.kind)) {
            if let Some((fact, remedy)) = alert.fact_and_remedy() {
                alert.text = dependency.join(fact, &cause, remedy);
                alert.cause = cause.cause.clone().or(Some(cause.key.clone()));
                alert.source = None;
            }
        }
    }
}

impl Report {
    /// Adds whatever blocks the freeing of space to an error of the form `FACT; REMEDY`.
    pub(crate) fn explain_full(&self, message: &str) -> Option<String> {
        let (fact, remedy) = message.split_once("; ")?;
        Some(FREEING.join(&format!("{fact}."), FREEING.cause(self)?, remedy))
    }
}
