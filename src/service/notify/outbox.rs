//! Decides what one target is told, and when. Times are seconds of the ledger's clock.
//!
//! A problem *opens* when it has been present for the target's delay, and *closes* when it has been
//! absent for as long. One that keeps coming back is *flapping*: it opens at once, and closes only
//! after a quiet hour. No messages are queued. Each attempt describes the difference between the
//! problems and what the owner was last told, so an outage of the receiver takes no memory.
//!
//! A problem is announced only while it is present. One that has ended before it could be sent is
//! mentioned once it closes, unless it opened on a board that reached neither a peer nor a router.
//!
//! A *notice* is sent only when it first opens. It has no reminder and no resolution.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::format::{Event, Undelivered};
use super::problem::Problems;
use roundel_base::health::NOTICE;
use roundel_base::health::{OUTAGE, Wording};

const REPEAT_S: u64 = 7 * 86_400;
const QUIET_S: u64 = 3_600;
/// Each appearance counts one, and each opening one more.
const FLAPPING_SCORE: u32 = 6;
/// Closed problems stay too, so that an older ledger cannot bring them back.
const ENTRIES_MAX: usize = 48;
/// Discord takes 2,000 characters.
const MESSAGE_BYTES_MAX: usize = 1_700;
const RETRY_S_MAX: u64 = 900;
const RETRY_AFTER_S_MAX: u64 = 86_400;

/// The history of one problem.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
struct Entry {
    /// The forms that earlier releases read. The oldest have no summary.
    text: String,
    summary: String,
    /// `None` if a board of an earlier release has described the problem. Kept only while it is
    /// needed, so that closed problems take little room.
    wording: Option<Wording>,
    /// The problem opened while the sender reached neither a peer nor a router.
    is_unconfirmed: bool,
    is_present: bool,
    /// The last change of `is_present`.
    changed_s: u64,
    is_open: bool,
    /// The problem has opened since the last message about it.
    is_unsent: bool,
    /// The last message said that it is open.
    is_reported: bool,
    sent_s: Option<u64>,
    /// The score towards [`FLAPPING_SCORE`] since the last quiet hour.
    score: u32,
}

impl Entry {
    fn is_due(&self, now_s: u64, after_s: u64) -> bool {
        let delay_s = match (self.score >= FLAPPING_SCORE, self.is_present) {
            (false, _) => after_s,
            (true, true) => 0,
            (true, false) => QUIET_S,
        };
        self.is_present != self.is_open && now_s.saturating_sub(self.changed_s) >= delay_s
    }

    fn line(&self, now_s: u64, ending: Option<String>) -> Option<String> {
        // A phone shows the first line, and folds the rest away.
        let (text, headline) = match &self.wording {
            Some(it) if it.details.is_empty() => (it.summary(), format!("{}.", it.headline)),
            Some(it) => (
                format!("{}\nDetails: {}", it.summary(), it.details),
                format!("{}.", it.headline),
            ),
            None if self.summary.is_empty() => (self.text.clone(), format!("“{}”", self.text)),
            None => (
                format!("{}\nDetails: {}", self.summary, self.text),
                format!("“{}”", self.summary),
            ),
        };
        let is_old = self
            .sent_s
            .is_some_and(|it| now_s.saturating_sub(it) >= REPEAT_S);
        Some(match (self.is_open, self.is_unsent) {
            (true, _) if !self.is_present => return None,
            (true, true) if self.score >= FLAPPING_SCORE => format!(
                "{text} This keeps coming and going, so it counts as resolved only after a quiet \
                 hour."
            ),
            (true, true) => text,
            (true, false) if is_old => format!("Still open: {text}"),
            (false, true) => format!("Resolved before it could be sent: {headline}"),
            (false, false) if self.is_reported => ending.unwrap_or(format!("Resolved: {headline}")),
            _ => return None,
        })
    }
}

/// A message, and the problems that it covers.
pub(super) struct Message {
    pub(super) event: Event,
    pub(super) text: String,
    /// The keys, and whether each is described as open.
    covered: Vec<(String, bool)>,
}

impl Message {
    /// Returns the keys of the problems that it describes as open.
    pub(super) fn open_keys(&self) -> impl Iterator<Item = &String> {
        self.covered.iter().filter(|it| it.1).map(|it| &it.0)
    }
}

/// The state of one target.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub(super) struct Outbox {
    entries: BTreeMap<String, Entry>,
    /// Consecutive failed attempts, and the reason for the last one.
    pub(super) failures: u32,
    pub(super) error: Option<String>,
    /// No attempt is made before this time.
    pub(super) next_s: u64,
    /// The wall time of the last delivery.
    pub(super) delivered_ms: Option<u64>,
}

impl Outbox {
    /// Records the current problems. Returns whether one has opened or closed.
    pub(super) fn observe(&mut self, now_s: u64, after_s: u64, problems: &Problems) -> bool {
        for (key, text) in &problems.texts {
            if self.entries.contains_key(key) || self.make_room() {
                let new = Entry {
                    is_present: true,
                    changed_s: now_s,
                    score: 1,
                    ..Entry::default()
                };
                let entry = self.entries.entry(key.clone()).or_insert(new);
                entry.text.clone_from(text);
                entry.summary = problems.summaries.get(key).cloned().unwrap_or_default();
                entry.wording = problems.wordings.get(key).cloned();
            }
        }
        let mut known = Vec::new();
        for (key, entry) in self.entries.iter_mut().filter(|it| problems.is_known(it.0)) {
            if entry.is_present != problems.texts.contains_key(key) {
                let was_steady = now_s.saturating_sub(entry.changed_s) >= QUIET_S;
                (entry.is_present, entry.changed_s) = (!entry.is_present, now_s);
                let score = if was_steady {
                    0
                } else {
                    entry.score.min(FLAPPING_SCORE)
                };
                entry.score = score + u32::from(entry.is_present);
            }
            known.push(entry);
        }
        // The problems of one fault appear moments apart. They wait for each other briefly, so
        // that they share a message.
        let is_near = |it: &Entry| it.is_due(now_s, after_s / 2) && !it.is_due(now_s, after_s);
        let wait_s = if known.iter().any(|it| is_near(it)) {
            after_s / 2
        } else {
            0
        };
        let has_changed = known.iter().any(|it| it.is_due(now_s, after_s + wait_s));
        for entry in known
            .into_iter()
            .filter(|it| has_changed && it.is_due(now_s, after_s))
        {
            entry.is_open = entry.is_present;
            entry.is_unsent = entry.is_open || (entry.is_unsent && !entry.is_unconfirmed);
            entry.is_unconfirmed = entry.is_open && problems.is_isolated;
            entry.score = entry.score.saturating_add(entry.is_open.into());
        }
        has_changed
    }

    /// Drops the oldest finished entry of a full outbox. Returns whether there is room.
    fn make_room(&mut self) -> bool {
        let is_finished = |it: &Entry| !(it.is_present || it.is_unsent || it.is_reported);
        let finished = self.entries.iter().filter(|it| is_finished(it.1));
        let oldest = finished
            .min_by_key(|it| it.1.changed_s)
            .map(|it| it.0.clone());
        self.entries.len() < ENTRIES_MAX || oldest.and_then(|it| self.entries.remove(&it)).is_some()
    }

    pub(super) fn is_open(&self, key: &str) -> bool {
        self.entries.get(key).is_some_and(|it| it.is_open)
    }

    pub(super) fn has_open_problem(&self) -> bool {
        (self.entries.iter()).any(|(key, it)| it.is_open && !key.starts_with(NOTICE))
    }

    /// Returns what the owner has yet to learn. `ending` may describe the end of a problem.
    pub(super) fn message(&self, now_s: u64, ending: impl Fn(&str) -> Option<String>) -> Message {
        let (mut text, mut covered) = (String::new(), Vec::new());
        let mut entries = Vec::from_iter(&self.entries);
        entries.retain(|(key, it)| !key.starts_with(NOTICE) || (it.is_open && it.sent_s.is_none()));
        entries.sort_by_key(|it| !it.1.is_open);
        for (key, entry) in entries {
            if let Some(line) = entry.line(now_s, ending(key))
                && (text.is_empty() || text.len() + line.len() <= MESSAGE_BYTES_MAX)
            {
                text.extend([if text.is_empty() { "" } else { "\n\n" }, &line]);
                covered.push((key.clone(), entry.is_open));
            }
        }
        let open = covered.iter().filter(|it| it.1);
        let event = match open.map(|it| it.0.starts_with(NOTICE)).min() {
            Some(false) => Event::Problem,
            Some(true) => Event::Notice,
            None => Event::Resolved,
        };
        Message {
            event,
            text,
            covered,
        }
    }

    pub(super) fn note_delivered(&mut self, now_s: u64, message: &Message) {
        (self.failures, self.error) = (0, None);
        for (key, is_open) in &message.covered {
            if let Some(entry) = self.entries.get_mut(key) {
                entry.is_unsent = entry.is_open && !is_open;
                (entry.is_reported, entry.sent_s) = (*is_open, Some(now_s));
                entry.wording.take_if(|_| !entry.is_open);
            }
        }
    }

    /// Records a failure. The wait doubles with each, beginning with `period_s`.
    pub(super) fn note_failed(&mut self, now_s: u64, period_s: u64, failure: Undelivered) {
        let wait_s = (period_s << self.failures.min(10)).min(RETRY_S_MAX);
        let wait_s = failure
            .retry_after_s
            .saturating_add(1)
            .clamp(wait_s, RETRY_AFTER_S_MAX);
        self.next_s = now_s.saturating_add(wait_s);
        (self.failures, self.error) = (self.failures.saturating_add(1), Some(failure.reason));
    }

    /// Adopts what the other side of a split has sent or has yet to send. Its unsent outages are
    /// dropped: a board whose own cable was pulled takes all others for offline.
    pub(super) fn absorb(&mut self, other: Outbox) {
        for (key, entry) in other.entries {
            let rank = |it: &Entry| {
                (
                    it.sent_s,
                    it.is_unsent && !it.is_unconfirmed && !key.starts_with(OUTAGE),
                )
            };
            let own = self.entries.get(&key).map(rank);
            if rank(&entry) > own.unwrap_or_default() && (own.is_some() || self.make_room()) {
                self.entries.insert(key, entry);
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const DAY_S: u64 = 86_400;

    fn problems(keys: &[String]) -> Problems {
        let mut problems = Problems::default();
        for key in keys {
            problems.add(key, &Wording::new(format!("{key} fails"), "Fix it.", ""));
        }
        problems
    }

    /// Returns the messages of eight days. `state` says whether a problem is present, if known.
    fn messages(state: impl Fn(u64) -> Option<bool>, receives_from_s: u64) -> Vec<String> {
        let (mut outbox, mut sent) = (Outbox::default(), Vec::new());
        for now_s in (0..8 * DAY_S).step_by(10) {
            let mut now = problems(state(now_s).filter(|it| *it).map(|_| "a".into()).as_slice());
            now.undecided
                .extend(state(now_s).is_none().then(|| "a".into()));
            outbox.observe(now_s, 120, &now);
            let message = outbox.message(now_s, |_| None);
            if !message.text.is_empty() && now_s >= receives_from_s {
                outbox.note_delivered(now_s, &message);
                sent.push(format!("{now_s} {:.27}", message.text));
            }
        }
        sent
    }

    #[test]
    fn week_of_reboots_sends_nothing() {
        let is_down = |it| Some(it % (DAY_S / 4) < 900 && it % 300 < 110);
        assert_eq!(messages(is_down, 0), [""; 0]);
    }

    #[test]
    fn problem_is_sent_once_repeated_weekly_and_resolved_only_on_evidence() {
        let state = |it| (!(500..5_000).contains(&it)).then_some(it < 650_000);
        let expected = [
            "120 a fails. Fix it.",
            "604920 Still open: a fails. Fix it",
            "650120 Resolved: a fails.",
        ];
        assert_eq!(messages(state, 0), expected);
    }

    #[test]
    fn notice_is_sent_once_and_keeps_no_heartbeat_from_being_sent() {
        let (mut outbox, mut sent) = (Outbox::default(), Vec::new());
        for day in 0..30 {
            let key = (day != 20).then(|| format!("{NOTICE}a"));
            outbox.observe(day * DAY_S, 0, &problems(key.as_slice()));
            let message = outbox.message(day * DAY_S, |_| None);
            outbox.note_delivered(day * DAY_S, &message);
            sent.extend((!message.text.is_empty()).then_some(day));
            assert!(!outbox.has_open_problem());
        }
        assert_eq!(sent, [0]);
    }

    #[test]
    fn message_and_resolution_keep_the_headline_whole() {
        let (mut outbox, mut now) = (Outbox::default(), Problems::default());
        now.add(
            "a",
            &Wording::new("Dr. Pi 1: attic is offline", "Look.", "Fix it."),
        );
        for expected in [
            "Dr. Pi 1: attic is offline. Look.\nDetails: Fix it.",
            "Resolved: Dr. Pi 1: attic is offline.",
        ] {
            outbox.observe(0, 0, &std::mem::take(&mut now));
            let message = outbox.message(0, |_| None);
            assert_eq!(message.text, expected);
            outbox.note_delivered(0, &message);
        }
    }

    #[test]
    fn problem_that_has_ended_is_not_announced_as_open() {
        let sent = messages(|it| Some(it < 300), 310);
        assert_eq!(sent, ["420 Resolved before it could be"]);
    }

    #[test]
    fn belief_of_an_isolated_board_is_no_news_on_either_side() {
        let (mut outbox, mut other) = (Outbox::default(), Outbox::default());
        let isolated = Problems {
            is_isolated: true,
            ..problems(&["backups".into()])
        };
        outbox.observe(0, 0, &isolated);
        other.absorb(outbox.clone());
        for mut outbox in [outbox, other] {
            outbox.observe(10, 0, &problems(&[]));
            assert_eq!(outbox.message(10, |_| None).text, "");
        }
    }

    #[test]
    fn flapping_is_summarised() {
        let flaps = |period| messages(|it| Some(it < DAY_S && it % period < period / 2), 0);
        assert_eq!(
            flaps(60),
            [
                "300 a fails. Fix it. This keeps",
                "89970 Resolved: a fails."
            ]
        );
        assert_eq!(
            flaps(600)[4..],
            [
                "1320 a fails. Fix it. This keeps",
                "89700 Resolved: a fails."
            ]
        );
    }

    #[test]
    fn problem_that_ends_while_the_receiver_is_down_is_not_lost() {
        assert_eq!(
            messages(|it| Some(it < 300), 900),
            ["900 Resolved before it could be"]
        );
    }

    #[test]
    fn many_problems_take_several_messages() {
        let all = problems(&Vec::from_iter((0..100).map(|it| format!("{it:100}"))));
        let (mut outbox, mut count) = (Outbox::default(), 0);
        outbox.observe(0, 0, &all);
        for _ in 0..10 {
            let message = outbox.message(0, |_| None);
            assert!(message.text.len() < 1_800);
            outbox.note_delivered(0, &message);
            count += message.covered.len();
        }
        assert_eq!(count, ENTRIES_MAX);
    }
}
