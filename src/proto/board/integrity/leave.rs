//! A board that leaves may take the only good replica with it. For example, the owner retires one
//! board of two, while the other has a bad sector that nobody has read yet.
//!
//! This module checks the boards that will hold this board's data, before it announces a leave.
//!
//! Equal hash trees prove too little: a board whose disk has died answers from memory, and a tree
//! knows nothing of a damaged block. So every receiver must pass a probe with a write. That
//! suffices for a shutdown, after which this board still has its data. Before a leave that the
//! owner asks for, the receivers also scrub everything. They drop what is damaged, and the handoff
//! then replaces it.

use std::collections::BTreeMap;
use std::time::Duration;

use super::survey::Purpose;
use super::{Integrity, Retry};
use crate::board::context::{Context, Leaving, Notice};
use roundel_base::call::Unavailability;
use roundel_base::id::Id;
use roundel_base::integrity::{Action, Finding};
use roundel_wire::peer::integrity::Report;

/// The longest interval at which the receivers are asked whether they have finished.
const POLL_INTERVAL_MAX: Duration = Duration::from_secs(2);

/// The check before a leave.
#[derive(Debug)]
pub(super) struct Leave {
    /// `Scrub`, then `Report` until the scrubs have ended, then `ProbeWrite`.
    action: Action,
    pub(super) poll: Retry,
}

impl Integrity {
    /// Starts the check. [`Notice::ReceiversChecked`] has its result.
    pub(in crate::board) fn check_receivers(&mut self, cx: &mut Context) {
        let is_for_good = matches!(cx.leaving, Leaving::HandingOff(Some(_)));
        let action = match is_for_good {
            true => Action::Scrub,
            false => Action::ProbeWrite,
        };
        self.surveys
            .retain(|_, it| !matches!(it.purpose, Purpose::Leave));
        self.ask_receivers(cx, action);
        self.advance(cx);
    }

    fn ask_receivers(&mut self, cx: &mut Context, action: Action) {
        self.leave = Some(Leave {
            action: action.clone(),
            poll: Retry::default(),
        });
        self.begin_survey(cx, Purpose::Leave, action);
    }

    pub(super) fn advance_leave(&mut self, cx: &mut Context) {
        self.leave.take_if(|_| !cx.is_leaving());
        if let Some(leave) = &mut self.leave
            && leave.poll.due.take_if(|at| *at <= cx.now.time).is_some()
        {
            let action = leave.action.clone();
            self.begin_survey(cx, Purpose::Leave, action);
        }
    }

    pub(super) fn on_receivers_surveyed(
        &mut self,
        cx: &mut Context,
        answers: &BTreeMap<Id, Report>,
    ) {
        let Some(mut leave) = self.leave.take().filter(|_| cx.is_leaving()) else {
            return;
        };
        let has_failed = |report: &Report| {
            let mut findings = report.state.findings.iter();
            findings.any(|it| matches!(it, Finding::DiskFailed(_)))
        };
        let failed = answers.iter().filter(|(_, report)| has_failed(report));
        let failed: Vec<String> = failed.map(|(id, _)| cx.name_of(id)).collect();
        let mut peers = cx.online_storage_peers().into_iter();
        let has_all = peers.all(|id| answers.contains_key(&id));
        let is_last = leave.action == Action::ProbeWrite;
        let is_scrubbing = !is_last && answers.values().any(|it| it.state.is_busy);
        let result = if !failed.is_empty() {
            Err(Unavailability::ReceiverFailed(failed))
        } else if has_all && self.lacks_witness(cx) {
            Err(Unavailability::RecordsUndecided)
        } else if has_all && is_last {
            Ok(())
        } else if has_all && !is_scrubbing {
            return self.ask_receivers(cx, Action::ProbeWrite);
        } else {
            if has_all {
                leave.action = Action::Report;
                cx.notify(Notice::LeaveProgress);
            }
            leave.poll.schedule(cx.now.time);
            leave.poll.due = leave.poll.due.min(Some(cx.now.time + POLL_INTERVAL_MAX));
            self.leave = Some(leave);
            return;
        };
        cx.notify(Notice::ReceiversChecked(result));
    }
}
