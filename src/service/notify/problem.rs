//! Words the alerts of one board for a phone, and supplies those of notifications themselves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::call::{MemberView, Overview};
use roundel_base::id::Id;
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;

use super::Notifier;
use super::definition::TARGETS_MAX;
use super::format::Format;
use crate::health::{Alert, AlertKind, OUTAGE, Report, Subject, name_of, outage_remedy};
use crate::method::labels;
use crate::program::ring_zone;

/// The prefix of the keys of targets that fail.
pub(super) const UNDELIVERED: &str = "target ";
/// A target is a problem after this many failures in a row.
const FAILURES_MAX: u32 = 5;
const TEXT_BYTES_MAX: usize = 700;

/// The problems that one or more boards see.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Problems {
    /// The descriptions, by key.
    pub(super) texts: BTreeMap<String, String>,
    /// The address of each on the web page of a board that sees it. Older releases send none.
    #[serde(default)]
    pub(super) links: BTreeMap<String, String>,
    /// The headline and the advice of each. Older releases send none.
    #[serde(default)]
    pub(super) summaries: BTreeMap<String, String>,
    /// As [`Report::undecided`].
    pub(super) undecided: Vec<String>,
}

impl Problems {
    pub(super) fn is_known(&self, key: &str) -> bool {
        let whole = format!("{key}$");
        self.texts.contains_key(key) || !self.undecided.iter().any(|it| whole.starts_with(it))
    }

    /// Adds a problem, unless it is described already.
    pub(super) fn add(
        &mut self,
        key: String,
        text: &str,
        summary: Option<&String>,
        link: Option<String>,
    ) {
        if let Some(link) = link {
            self.links.entry(key.clone()).or_insert(link);
        }
        if !self.texts.contains_key(&key) {
            (self.summaries).extend(summary.map(|it| (key.clone(), one_line(it))));
            self.texts.insert(key, one_line(text));
        }
    }
}

fn one_line(text: &str) -> String {
    let kept = &text[..text.ceil_char_boundary(TEXT_BYTES_MAX)];
    kept.replace(|it: char| it.is_control() || it.is_whitespace(), " ")
}

impl Notifier<'_> {
    /// Adds the overdue backups and the failing targets.
    pub(crate) fn add_alerts(&self, report: &mut Report) {
        let (definitions, ledger, alerts) = (self.definitions(), self.ledger(), &mut report.alerts);
        for bucket in definitions.expectations.into_iter().map(|it| it.bucket) {
            if let Some(fault) = ledger.faults.get(&bucket) {
                let text = format!(
                    "The backup of {bucket} {fault} Choose Repair under Backups on the web page."
                );
                let (subject, key) = (Subject::Bucket(bucket.clone()), format!("job {bucket}"));
                alerts.push(Alert::new(AlertKind::BackupFailed, subject, key, text));
            }
            let Some(written_ms) = ledger.stale.get(&bucket) else {
                continue;
            };
            let text = format!(
                "The backup of {bucket} is overdue. No backup has finished in the bucket {bucket} \
                 since {}. Check the computer and the program that write to it.",
                self.local_time(*written_ms)
            );
            let key = format!("bucket {bucket}");
            let mut alert =
                Alert::new(AlertKind::BackupOverdue, Subject::Bucket(bucket), key, text);
            alert.fact_sentences = 2;
            alerts.push(alert);
        }
        let usage = (definitions.targets.len(), TARGETS_MAX);
        alerts.extend(Alert::near_limit(
            "targets",
            usage,
            "Remove unused ones under Settings.",
        ));
        for target in definitions.targets {
            let failures = ledger.outboxes.get(&target.id).map_or(0, |it| it.failures);
            // The receiver of a heartbeat raises that alarm itself.
            if failures >= FAILURES_MAX && target.service != Format::Heartbeat {
                let text = format!(
                    "Notifications to {} have failed {failures} times. See the reason under \
                     Settings, or with `roundel notify list`.",
                    target.name
                );
                let key = format!("{UNDELIVERED}{}", target.id);
                alerts.push(Alert::new(
                    AlertKind::TargetFails,
                    Subject::Setting(target.name),
                    key,
                    text,
                ));
            }
        }
    }

    /// Returns the problems that this board would send.
    pub(super) fn collect(&self, report: &Report) -> Problems {
        let (overview, mut problems) = (&report.overview, Problems::default());
        let alerts = report.alerts.iter().chain(&report.notices);
        for alert in alerts.filter(|it| it.is_sent) {
            let mut members = overview.members.iter();
            let text = match members.find(|it| alert.subject == Subject::Board(name_of(it))) {
                Some(member) if alert.kind == AlertKind::BoardOffline => {
                    self.describe_outage(report, member)
                }
                _ => alert.text_from(overview, |name| self.label(overview, name)),
            };
            let kind = serde_json::json!(alert.kind);
            let link = |kind| format!("http://{}/presentation#/overview/{kind}", overview.endpoint);
            let summary = report.summary(alert, &text);
            problems.add(
                alert.key.clone(),
                &text,
                Some(&summary),
                kind.as_str().map(link),
            );
        }
        problems.undecided.clone_from(&report.undecided);
        problems
    }

    fn describe_outage(&self, report: &Report, member: &MemberView) -> String {
        let overview = &report.overview;
        let stores = overview
            .members
            .iter()
            .filter(|it| it.standing.is_storage_member());
        let copies = overview
            .cluster
            .as_ref()
            .map_or(1, |it| usize::from(it.copies));
        let wanted = copies.min(stores.clone().count());
        let data = if stores.clone().count() > wanted || report.file_replicas().is_some() {
            "Some of your data"
        } else {
            "Your data"
        };
        let left = wanted.saturating_sub(stores.filter(|it| !it.alive).count());
        let left = left.min(report.file_replicas().unwrap_or(left));
        let mut text = self.label(overview, &name_of(member));
        // After a restart, this board does not know when the outage began.
        let has_seen = member.for_time.as_secs() + 10 < overview.uptime.as_secs();
        let began_ms = self
            .service
            .now()
            .wall
            .0
            .saturating_sub(member.for_time.as_millis() as u64);
        text += &match has_seen && (self.service.env().entrance.is_clock_set)() {
            true => format!(" has been offline since {}.", self.local_time(began_ms)),
            false => " is offline.".to_owned(),
        };
        text += &format!(
            " {data} has {} instead of {wanted}.",
            counted(left, "replica")
        );
        text += &format!(" {}", outage_remedy(overview, &name_of(member)));
        text += crate::health::reassurance(overview);
        if overview.strong.trouble(Id::short).is_some() {
            text += " Strong keys and locks are unavailable until it is back.";
        }
        text
    }

    /// Describes the end of the problem with this key, if it is an outage.
    pub(super) fn ending(&self, report: &Report, key: &str) -> Option<String> {
        let (name, overview) = (key.strip_prefix(OUTAGE)?, &report.overview);
        let fact = match overview.members.iter().any(|it| name_of(it) == name) {
            true => format!("{} is back online.", self.label(overview, name)),
            false => format!("{name} is no longer part of the ring."),
        };
        let replicas = counted(report.replicas(), "replica");
        let note = report.note().map(|it| format!(" {it}")).unwrap_or_default();
        Some(format!(
            "{fact} The ring keeps {replicas} of your data.{note}"
        ))
    }

    /// Returns the owner's label for a board, followed by the name that commands take.
    fn label(&self, overview: &Overview, name: &str) -> String {
        let member = overview.members.iter().find(|it| name_of(it) == name);
        let label =
            member.and_then(|it| labels(&self.service.env().program.borrow()).remove(&it.id));
        let name = name.rsplit_once(" (").map_or(name, |it| it.0);
        label.map_or(name.to_owned(), |label| format!("{label} ({name})"))
    }

    /// Formats a time in the ring's zone, with its date: a message may be delivered days later.
    fn local_time(&self, ms: u64) -> String {
        let zone = ring_zone(&self.service.env().program.borrow());
        match zone.and_then(|it| zone::to_local(&it, WallTime(ms))) {
            Some(local) => format!("{:.16}", local.to_string()),
            None => format!("{:.16} UTC", WallTime(ms).to_string()),
        }
    }
}
