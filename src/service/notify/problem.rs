//! Collects the problems of one board for a phone, and supplies those of notifications themselves.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::call::Overview;
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;

use super::Notifier;
use super::definition::TARGETS_MAX;
use super::format::Format;
use crate::health::Report;
use crate::method::labels;
use crate::program::ring_zone;
use roundel_base::health::{Access, Backup, Table};
use roundel_base::health::{Board, OUTAGE, Reader, Wording};

/// A target is a problem after this many failures in a row.
const FAILURES_MAX: u32 = 5;
const TEXT_BYTES_MAX: usize = 1_000;

/// The problems that one or more boards see.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub(super) struct Problems {
    /// All sentences of each, by key.
    pub(super) texts: BTreeMap<String, String>,
    /// The address of each on the web page of a board that sees it.
    pub(super) links: BTreeMap<String, String>,
    /// The headline and the advice of each.
    pub(super) summaries: BTreeMap<String, String>,
    /// The parts of each text.
    pub(super) wordings: BTreeMap<String, Wording>,
    /// As [`Report::undecided`].
    pub(super) undecided: Vec<String>,
    /// The sender reaches neither a peer nor a router.
    #[serde(skip)]
    pub(super) is_isolated: bool,
}

impl Problems {
    pub(super) fn is_known(&self, key: &str) -> bool {
        let whole = format!("{key}$");
        self.texts.contains_key(key) || !self.undecided.iter().any(|it| whole.starts_with(it))
    }

    /// Adds a problem, unless it is described already.
    pub(super) fn add(&mut self, key: &str, wording: &Wording) {
        if !self.texts.contains_key(key) {
            let wording = Wording {
                headline: one_line(&wording.headline),
                advice: one_line(&wording.advice),
                details: one_line(&wording.details),
            };
            self.texts.insert(key.to_owned(), one_line(&wording.text()));
            self.summaries.insert(key.to_owned(), wording.summary());
            self.wordings.insert(key.to_owned(), wording);
        }
    }

    /// Adds the problems of another board that are not described already.
    pub(super) fn merge(&mut self, other: Problems) {
        for (key, text) in other.texts {
            if let Some(link) = other.links.get(&key) {
                self.links.entry(key.clone()).or_insert(link.clone());
            }
            if let Some(wording) = other.wordings.get(&key) {
                self.add(&key, wording);
            } else if !self.texts.contains_key(&key) {
                let summary = other.summaries.get(&key);
                (self.summaries).extend(summary.map(|it| (key.clone(), one_line(it))));
                self.texts.insert(key, one_line(&text));
            }
        }
    }
}

fn one_line(text: &str) -> String {
    let kept = &text[..text.ceil_char_boundary(TEXT_BYTES_MAX)];
    let end = if kept.len() < text.len() { "…" } else { "" };
    kept.replace(|it: char| it.is_control() || it.is_whitespace(), " ") + end
}

impl Notifier<'_> {
    /// Adds the overdue backups, and the targets that fail.
    pub(crate) fn add_problems(&self, report: &mut Report) {
        let (definitions, ledger) = (self.definitions(), self.ledger());
        for name in definitions.expectations.into_iter().map(|it| it.bucket) {
            if let Some(written_ms) = ledger.stale.get(&name) {
                report.add(Backup::Overdue {
                    bucket: name,
                    since: self.local_time(*written_ms),
                });
            }
        }
        report.add_all(Access::near_limit(
            Table::Targets,
            definitions.targets.len(),
            TARGETS_MAX,
        ));
        for target in definitions.targets {
            let failures = ledger.outboxes.get(&target.id).map_or(0, |it| it.failures);
            // The receiver of a heartbeat raises that alarm itself.
            if failures >= FAILURES_MAX && target.service != Format::Heartbeat {
                report.add(Access::TargetFails {
                    name: target.name,
                    id: target.id,
                    failures,
                });
            }
        }
    }

    /// Returns the problems that this board would send.
    pub(super) fn collect(&self, report: &Report) -> Problems {
        let (overview, mut problems) = (&report.overview, Problems::default());
        for (alert, former_key) in report.news(&self.labels(overview)) {
            // A problem that an earlier release has announced keeps its key until it ends.
            let ledger = self.ledger();
            let numbered = former_key.iter().flat_map(|key| {
                [key.clone()]
                    .into_iter()
                    .chain((2..10).map(move |it| format!("{key} {it}")))
            });
            let mut open =
                numbered.filter(|key| ledger.outboxes.values().any(|it| it.is_open(key)));
            let key = open
                .find(|it| !problems.texts.contains_key(it))
                .unwrap_or(alert.key);
            if let Some(kind) = serde_json::json!(alert.kind).as_str() {
                let link = format!("http://{}/presentation#/overview/{kind}", overview.endpoint);
                problems.links.entry(key.clone()).or_insert(link);
            }
            problems.add(&key, &alert.wording);
        }
        problems.undecided.clone_from(&report.undecided);
        problems.is_isolated = report.overview.uplink.is_isolated;
        problems
    }

    /// Describes the end of the problem with this key, if it is an outage.
    pub(super) fn ending(&self, report: &Report, key: &str) -> Option<String> {
        let (board, labels) = (
            Board::parse(key.strip_prefix(OUTAGE)?),
            self.labels(&report.overview),
        );
        let reader = Reader {
            me: &report.me,
            labels: Some(&labels),
        };
        let fact = match labels.iter().any(|it| it.0 == board) {
            true => format!("{} is back online.", reader.name(&board)),
            false => format!("{board} is no longer part of the ring."),
        };
        let replicas = counted(report.replicas(), "replica");
        let note = report.note().map(|it| format!(" {it}")).unwrap_or_default();
        Some(format!(
            "{fact} The ring keeps {replicas} of your data.{note}"
        ))
    }

    /// Returns the members, each with the owner's label for it.
    fn labels(&self, overview: &Overview) -> Vec<(Board, Option<String>)> {
        let mut labels = labels(&self.service.env().program.borrow());
        Vec::from_iter(
            overview
                .members
                .iter()
                .map(|it| (Board::of(it), labels.remove(&it.id))),
        )
    }

    /// Formats a time in the ring's zone, with its date: a message may be delivered days later.
    pub(crate) fn local_time(&self, ms: u64) -> String {
        let zone = ring_zone(&self.service.env().program.borrow());
        match zone.and_then(|it| zone::to_local(&it, WallTime(ms))) {
            Some(local) => format!("{:.16}", local.to_string()),
            None => format!("{:.16} UTC", WallTime(ms).to_string()),
        }
    }
}
