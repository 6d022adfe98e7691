//! Gives each problem of `status` a key that stays the same while it lasts, and a text that names
//! its board. A kind of problem that is not listed here is sent as `status` describes it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use roundel_base::call::{HealthProblem, MemberView, Overview};
use roundel_base::integrity::Finding;
use roundel_base::text::counted;
use roundel_base::time::WallTime;
use roundel_proto::schedule::zone;

use super::Notifier;
use super::format::Format;
use crate::Backend;
use crate::method::labels;
use crate::program::ring_zone;
use crate::words::data::{describe_finding, outage_remedy};
use crate::words::describe_problem;

/// The prefix of the keys of offline boards.
pub(super) const OUTAGE: &str = "offline ";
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
    /// Prefixes of the keys whose absence proves nothing.
    pub(super) undecided: Vec<String>,
}

impl Problems {
    pub(super) fn is_known(&self, key: &str) -> bool {
        self.texts.contains_key(key) || !self.undecided.iter().any(|it| key.starts_with(it))
    }

    /// Adds a problem, unless it is described already.
    pub(super) fn add(&mut self, key: String, text: &str) {
        let kept = text.char_indices().take_while(|it| it.0 < TEXT_BYTES_MAX);
        let line = kept.map(|(_, it)| {
            if it.is_control() || it.is_whitespace() {
                ' '
            } else {
                it
            }
        });
        self.texts.entry(key).or_insert_with(|| line.collect());
    }
}

/// Returns a board's name as problems have it.
pub(super) fn name_of(member: &MemberView) -> String {
    let id = member.id.short();
    member
        .name
        .as_ref()
        .map_or(id.clone(), |name| format!("{name} ({id})"))
}

/// Returns the prefix of the keys of one board's own problems.
pub(super) fn prefix_of(board: &str) -> String {
    format!("board {board}/")
}

impl<B: Backend> Notifier<'_, B> {
    /// Returns the stale buckets and the failing targets, with their keys, for `status`.
    pub(crate) fn problems(&self) -> Vec<(String, String)> {
        let ledger = self.ledger();
        let mut all = Vec::from_iter(ledger.stale.iter().map(|(bucket, written_ms)| {
            let text = format!(
                "Nothing has been written to the bucket {bucket} since {}. Newer data is not \
                 backed up. Check the computer and the program that write to it.",
                self.local_time(*written_ms)
            );
            (format!("bucket {bucket}"), text)
        }));
        for (id, outbox) in ledger
            .outboxes
            .iter()
            .filter(|it| it.1.failures >= FAILURES_MAX)
        {
            let mut targets = self.definitions().targets.into_iter();
            // The receiver of a heartbeat raises that alarm itself.
            if let Some(target) = targets.find(|it| it.id == *id && it.service != Format::Heartbeat)
            {
                let text = format!(
                    "Notifications to {} have failed {} times. See the reason under Settings, or \
                     with `roundel notify list`.",
                    target.name, outbox.failures
                );
                all.push((format!("{UNDELIVERED}{id}"), text));
            }
        }
        all
    }

    /// Returns all problems that this board sees.
    pub(super) fn collect(&self, overview: &Overview) -> Problems {
        let mut problems = Problems::default();
        let me = &format!("{} ({})", overview.name, overview.id.short());
        let mut named = self.host.site_problems();
        named.extend(self.problems());
        named.extend(self.host.histories().problems());
        named.extend(self.host.certificate_problem());
        // A board without a disk has a temporary identity, which ends when it is repaired.
        for member in overview
            .members
            .iter()
            .filter(|it| !it.alive && it.standing.is_storage_member())
        {
            let text = self.describe_outage(overview, member);
            problems.add(format!("{OUTAGE}{}", name_of(member)), &text);
        }
        let has_outage = !problems.texts.is_empty();
        let own = |text: &str| format!("{}: {text}", self.label(overview, me));
        for problem in &overview.health.troubles {
            let text = match problem {
                HealthProblem::Site(text) if named.iter().any(|it| it.1 == *text) => continue,
                HealthProblem::Absent { .. } | HealthProblem::NoRingToFound => continue,
                _ if has_outage && follows_from_outage(problem) => continue,
                HealthProblem::Data { board, finding } => {
                    let board = self.label(overview, board.as_deref().unwrap_or(me));
                    describe_finding(Some(&board), finding)
                }
                HealthProblem::DisklessMember(_) | HealthProblem::Replaced { .. } => {
                    describe_problem(problem)
                }
                other => own(&describe_problem(other)),
            };
            problems.add(key_of(problem, me), &text);
        }
        for text in self.host.env().problem_texts() {
            problems.add(prefix_of(me) + &letters(&text), &own(&text));
        }
        named
            .into_iter()
            .for_each(|(key, text)| problems.add(key, &text));
        // The state of a site's copies is known only while it has a link.
        problems.undecided = self.host.unlinked_sites();
        problems
    }

    fn describe_outage(&self, overview: &Overview, member: &MemberView) -> String {
        let stores = overview
            .members
            .iter()
            .filter(|it| it.standing.is_storage_member());
        let copies = overview
            .cluster
            .as_ref()
            .map_or(1, |it| usize::from(it.copies));
        let wanted = copies.min(stores.clone().count());
        let data = if stores.clone().count() > wanted {
            "Some of your data"
        } else {
            "Your data"
        };
        let left = wanted.saturating_sub(stores.filter(|it| !it.alive).count());
        let mut text = self.label(overview, &name_of(member));
        // After a restart, this board does not know when the outage began.
        let has_seen = member.for_time.as_secs() + 10 < overview.uptime.as_secs();
        let began_ms = self
            .host
            .now()
            .wall
            .0
            .saturating_sub(member.for_time.as_millis() as u64);
        text += &match has_seen && (self.host.env().entrance.is_clock_set)() {
            true => format!(" has been offline since {}.", self.local_time(began_ms)),
            false => " is offline.".to_owned(),
        };
        text += &format!(
            " {data} has {} instead of {wanted}.",
            counted(left, "replica")
        );
        text += &format!(" {}", outage_remedy(&name_of(member)));
        use HealthProblem::{LogsAbsent, VotersAbsent};
        if overview
            .health
            .troubles
            .iter()
            .any(|it| matches!(it, VotersAbsent { .. } | LogsAbsent(_)))
        {
            text += " Strong keys and locks are unavailable until it is back.";
        }
        text
    }

    /// Describes the end of the problem with this key, if it is an outage.
    pub(super) fn ending(&self, overview: &Overview, key: &str) -> Option<String> {
        let name = key.strip_prefix(OUTAGE)?;
        Some(
            match overview.members.iter().any(|it| name_of(it) == name) {
                true => format!("{} is back online.", self.label(overview, name)),
                false => format!("{name} is no longer part of the ring."),
            },
        )
    }

    /// Returns the owner's label for a board, followed by the name that commands take.
    fn label(&self, overview: &Overview, name: &str) -> String {
        let member = overview.members.iter().find(|it| name_of(it) == name);
        let label = member.and_then(|it| labels(&self.host.env().program.borrow()).remove(&it.id));
        let name = name.rsplit_once(" (").map_or(name, |it| it.0);
        label.map_or(name.to_owned(), |label| format!("{label} ({name})"))
    }

    /// Formats a time in the ring's zone, with its date: a message may be delivered days later.
    fn local_time(&self, ms: u64) -> String {
        let zone = ring_zone(&self.host.env().program.borrow());
        match zone.and_then(|it| zone::to_local(&it, WallTime(ms))) {
            Some(local) => format!("{:.16}", local.to_string()),
            None => format!("{:.16} UTC", WallTime(ms).to_string()),
        }
    }
}

fn follows_from_outage(problem: &HealthProblem) -> bool {
    use HealthProblem::{Lacking, LogsAbsent, VotersAbsent};
    matches!(problem, Lacking(_) | VotersAbsent { .. } | LogsAbsent(_))
}

/// Returns the key of a problem that the board `me` sees. Boards agree on it.
fn key_of(problem: &HealthProblem, me: &str) -> String {
    use HealthProblem as P;
    let (board, subject) = match problem {
        P::Data { board, finding } => {
            let subject = match finding {
                Finding::BoardRemoved(name) => return format!("{OUTAGE}{name}"),
                Finding::FilesDamaged(_) => return variant(finding),
                Finding::DiskFailed(_) => "disk".into(),
                Finding::DiskFull | Finding::DiskFullForFiles => "full".into(),
                other => variant(other),
            };
            (board.as_deref().unwrap_or(me), subject)
        }
        P::Diskless(_) | P::Store { .. } | P::StoreUnusable(_) => (me, "disk".into()),
        P::DisklessMember(name) => (name.as_str(), "disk".into()),
        P::MediumFull { .. } => (me, "full".into()),
        P::Site(text) => return letters(text),
        P::ScriptFails { name, .. }
        | P::TriggerOverflowed(name)
        | P::Replaced { old: name, .. } => {
            return format!("{} {name}", variant(problem));
        }
        P::NamesUnknown(_) | P::StrongKeysNearLimit { .. } | P::Unreached { .. } => {
            return variant(problem);
        }
        other => (me, variant(other)),
    };
    prefix_of(board) + &subject
}

fn variant(value: &dyn std::fmt::Debug) -> String {
    format!("{value:?}")
        .chars()
        .take_while(char::is_ascii_alphabetic)
        .collect()
}

/// Returns a key for a text whose figures may change.
fn letters(text: &str) -> String {
    text.chars()
        .filter(char::is_ascii_alphabetic)
        .take(48)
        .collect()
}
