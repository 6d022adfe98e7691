//! The changes that this site's clients wait for, and their outcomes.
//!
//! A client polls with its ticket, and may reach another board after a takeover. It passes the
//! serial number before which its change has not run. The change is queued only if all outcomes
//! since that number are known, so it runs at most once.

use std::collections::VecDeque;
use std::time::Duration;

use serde::{Deserialize, Serialize};

use roundel_base::time::Time;

use super::state::{Account, Outcome};
use crate::wire::Action;

/// Changes that wait to be signed.
const WAITING_MAX: usize = 64;
/// Outcomes that are kept for their clients.
const DECISIONS_MAX: usize = 256;
/// A change is no longer signed if its client has not polled for this long.
const POLL_PAUSE_MAX: Duration = Duration::from_secs(5);

/// A change that a client waits for.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Submission {
    /// A random number that identifies the change.
    pub ticket: u64,
    /// The requested effect. It must be valid.
    pub action: Action,
    /// The number of the last [`Progress::Waiting`]. With `None`, nothing is queued yet.
    pub since: Option<u64>,
}

/// A decided change.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Decision {
    /// The height of its block.
    pub height: u64,
    /// The result.
    pub outcome: Outcome,
    /// The sites in the block's certificate, and all sites. Unknown after catching up.
    pub signers: Option<(u8, u8)>,
}

/// The answer to a [`Submission`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Progress {
    /// The change is not decided. The client polls again within seconds, with this number.
    Waiting(u64),
    /// The change is decided.
    Decided(Decision),
    /// The change may have run, but its outcome is no longer known.
    Forgotten,
    /// This board cannot sign for a member.
    NoSeat,
}

#[derive(Debug, Default)]
pub(super) struct Queue {
    /// The changes, oldest first, each with the time of its last poll.
    waiting: VecDeque<(Submission, Time)>,
    /// The serial numbers, tickets and outcomes of this site's last changes.
    decisions: VecDeque<(u64, u64, Decision)>,
    /// The site's next serial number; `None` without a seat.
    serial: Option<u64>,
    /// `decisions` has all changes from this serial number on.
    known_since: u64,
}

impl Queue {
    pub(super) fn submit(&mut self, now: Time, submission: Submission) -> Progress {
        if let Some(decision) = self.decision(submission.ticket) {
            return Progress::Decided(decision.clone());
        }
        let (since, Some(serial)) = (submission.since, self.serial) else {
            return Progress::NoSeat;
        };
        let Some(since) = since else {
            return Progress::Waiting(serial);
        };
        if since < self.known_since {
            return Progress::Forgotten;
        }
        let index =
            (self.waiting.iter()).position(|(queued, _)| queued.ticket == submission.ticket);
        match index {
            Some(index) => self.waiting[index] = (submission, now),
            None if self.waiting.len() < WAITING_MAX => self.waiting.push_back((submission, now)),
            None => {}
        }
        Progress::Waiting(serial.max(since))
    }

    fn decision(&self, ticket: u64) -> Option<&Decision> {
        let found = self
            .decisions
            .iter()
            .find(|(_, decided, _)| *decided == ticket);
        found.map(|(_, _, decision)| decision)
    }

    /// Records the outcome of one of this site's changes.
    pub(super) fn record(&mut self, serial: u64, ticket: u64, decision: Decision) {
        if self.serial != Some(serial) {
            self.known_since = serial;
        }
        self.serial = Some(decision.height);
        self.decisions.push_back((serial, ticket, decision));
        if self.decisions.len() > DECISIONS_MAX
            && let Some((.., oldest)) = self.decisions.pop_front()
        {
            self.known_since = self.known_since.max(oldest.height);
        }
        self.waiting.retain(|(queued, _)| queued.ticket != ticket);
    }

    /// Follows the site's account in a new ledger, which may have skipped changes.
    pub(super) fn follow(&mut self, account: Option<&Account>) {
        match account.filter(|it| Some(it.serial) != self.serial) {
            Some(Account {
                serial,
                last: Some(last),
                ..
            }) => {
                let decision = Decision {
                    height: *serial,
                    outcome: last.outcome.clone(),
                    signers: None,
                };
                self.record(last.serial, last.ticket, decision);
            }
            Some(account) => self.known_since = account.serial,
            None => {}
        }
        self.serial = account.map(|it| it.serial);
    }

    /// Removes the next change, and returns it with its serial number.
    pub(super) fn pop(&mut self, now: Time) -> Option<(u64, Submission)> {
        let (serial, known_since) = (self.serial?, Some(self.known_since));
        let is_wanted = |(submission, polled): &(Submission, Time)| {
            now.since(*polled) <= POLL_PAUSE_MAX && submission.since >= known_since
        };
        self.waiting.retain(is_wanted);
        // A client may have seen a later state on another board.
        let index = (self.waiting.iter()).position(|(queued, _)| queued.since <= Some(serial))?;
        self.waiting.remove(index).map(|(next, _)| (serial, next))
    }
}
