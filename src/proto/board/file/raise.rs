//! The raise: the one-time change of a ring to store format 3 and protocol 4.
//!
//! Older releases cannot read own keys, so a ring is raised only when it first needs one, and never
//! by an update. A board is *ready* unless its image is on trial, because a rollback must still
//! open the store.
//!
//! 1. The board that is asked probes every member. One that is offline or not ready ends the call.
//! 2. It raises itself: the store changes its format, and the hello lists protocol 4 but not 2 or
//!    3.
//! 3. Every board that is raised tells all members, which raise themselves. So does a board that
//!    meets a raised member's hello. The store commits in order, and refuses own keys before its
//!    raise, so no link has to wait.
//!
//! A board that is not ready has no protocol in common with a raised one, and stays outside with
//! its data. A ring that meets a raised ring raises itself first, and stays apart until it can.

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::Files;
use crate::board::context::{Context, Notice, StorePurpose};
use crate::session::VERSION_RAISED;
use roundel_base::call::{
    Call, CallError, CallId, HealthProblem, Rejection, Reply, Unavailability,
};
use roundel_base::endpoint::Name;
use roundel_base::id::Id;
use roundel_base::store::{Batch, Change, META_RAISED, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::file::FileMessage;

/// Members have this long to answer a probe.
const PROBE_TIME_MAX: Duration = Duration::from_secs(4);
/// Delay before a raise that could not be stored is repeated.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// A board or ring that stays apart is reported for this long. It tries again more often.
const PROBLEM_SHOWN_TIME: Duration = Duration::from_secs(120);

/// The state of the raise on this board.
#[derive(Debug, Default)]
pub(super) struct Raise {
    /// The members that have not answered the probe, and the deadline.
    probe: Option<(BTreeSet<Id>, Time)>,
    /// The calls that wait for the raise, each with the call to run afterwards, if any.
    calls: Vec<(CallId, Option<Box<Call>>)>,
    is_storing: bool,
    retry_at: Option<Time>,
    /// The probe was started by a meeting with a raised ring.
    is_for_merge: bool,
    problem: Option<(HealthProblem, Time)>,
}

impl Raise {
    pub(super) fn is_busy(&self) -> bool {
        self.probe.is_some() || self.retry_at.is_some()
    }
}

/// Returns whether this board is raised or may be.
pub(super) fn is_ready(cx: &Context) -> bool {
    cx.files.is_raised || (cx.protocols.contains(&VERSION_RAISED) && !cx.is_partial())
}

impl Files {
    /// Resumes as a raised board.
    pub(in crate::board) fn restore(&mut self, cx: &mut Context, awaited: Option<&Bytes>) {
        cx.files.is_raised = true;
        self.awaited.restore(awaited);
        self.note_garbage(cx);
    }

    /// Raises the ring for a client, and then runs `next`. With `next`, it must not be raised yet.
    pub(in crate::board) fn raise_ring(
        &mut self,
        cx: &mut Context,
        call: CallId,
        next: Option<Box<Call>>,
    ) -> Result<Option<Reply>, CallError> {
        if cx.files.is_raised && !self.raise.is_storing {
            return Ok(Some(Reply::Done));
        }
        self.probe(cx)?;
        self.raise.calls.push((call, next));
        Ok(None)
    }

    /// Probes the members, unless a raise is in progress.
    fn probe(&mut self, cx: &mut Context) -> Result<(), CallError> {
        cx.check_ring()?;
        if self.raise.probe.is_some() || cx.files.is_raised {
            return Ok(());
        }
        if cx.is_partial() {
            return Err(Rejection::FilesNeedFullMode.into());
        }
        if !is_ready(cx) {
            return Err(Unavailability::RaiseNeedsUpdate(cx.name_of(&cx.me)).into());
        }
        let offline = cx.offline_members();
        if !offline.is_empty() {
            return Err(needs_boards(cx, &offline));
        }
        let others: BTreeSet<Id> = cx.online_peers().into_iter().collect();
        if others.is_empty() {
            self.raise_self(cx);
            return Ok(());
        }
        for other in &others {
            self.send(cx, *other, FileMessage::Probe);
        }
        self.raise.probe = Some((others, cx.now.time + PROBE_TIME_MAX));
        self.tick_soon(cx);
        Ok(())
    }

    /// Handles the reply to a probe. An older release's error frame counts as not ready.
    pub(in crate::board) fn on_ready(&mut self, cx: &mut Context, from: Id, is_ready: bool) {
        if cx.files.is_raised && !is_ready {
            return cx.notify(Notice::DropLinksTo(from));
        }
        let Some((waiting, _)) = &mut self.raise.probe else {
            return;
        };
        if !waiting.remove(&from) {
            return;
        }
        if !is_ready {
            let reason = Unavailability::RaiseNeedsUpdate(cx.name_of(&from));
            self.fail_raise(cx, reason.into());
        } else if waiting.is_empty() {
            self.raise_self(cx);
        }
    }

    pub(super) fn on_probe_failed(&mut self, cx: &mut Context, peer: &Id) {
        if self
            .raise
            .probe
            .as_ref()
            .is_some_and(|it| it.0.contains(peer))
        {
            self.fail_raise(cx, needs_boards(cx, &BTreeSet::from([*peer])));
        }
    }

    /// Follows a member that reports its raise.
    pub(super) fn on_peer_raised(&mut self, cx: &mut Context, from: Id) {
        if !self.follow(cx, cx.is_member(&from)) {
            cx.notify(Notice::DropLinksTo(from));
        }
    }

    /// Handles an authenticated board that is raised. Returns whether this board is raised now, so
    /// that their link may stay.
    pub(in crate::board) fn follow(&mut self, cx: &mut Context, is_same_ring: bool) -> bool {
        if cx.files.is_raised {
            return true;
        }
        if is_ready(cx) && (is_same_ring || cx.is_alone()) {
            self.raise_self(cx);
            return true;
        }
        self.raise.is_for_merge = true;
        if let Err(error) = self.probe(cx) {
            self.fail_raise(cx, error);
        }
        false
    }

    /// Remembers a board that is refused because it is not ready, so that `status` can name it.
    pub(in crate::board) fn note_unready(&mut self, cx: &Context, name: Name) {
        self.raise.problem = Some((HealthProblem::CannotStoreFiles(name), cx.now.time));
    }

    /// Reports a board or ring that stays apart because of the raise.
    pub(in crate::board) fn problem(&self, cx: &Context) -> Option<HealthProblem> {
        let (problem, at) = self.raise.problem.as_ref()?;
        let is_solved = match problem {
            HealthProblem::CannotStoreFiles(name) => {
                cx.linked.values().any(|it| it.contact.name == *name)
            }
            _ => cx.files.is_raised,
        };
        (!is_solved && cx.now.time.since(*at) < PROBLEM_SHOWN_TIME).then(|| problem.clone())
    }

    fn raise_self(&mut self, cx: &mut Context) {
        self.raise.probe = None;
        cx.files.is_raised = true;
        self.awaited.ignore_earlier_removals(cx);
        self.store_raise(cx);
        cx.notify(Notice::Raised);
        for other in cx.online_peers() {
            self.send(cx, other, FileMessage::Raised);
        }
        self.tick_soon(cx);
    }

    fn store_raise(&mut self, cx: &mut Context) {
        let raised = Change::Meta {
            name: META_RAISED,
            value: Some(Bytes::new()),
        };
        let batch = Batch {
            changes: vec![raised, self.awaited.change()],
            ..Batch::default()
        };
        self.raise.is_storing = true;
        cx.store(batch, StorePurpose::Raise);
    }

    pub(in crate::board) fn on_raise_stored(
        &mut self,
        cx: &mut Context,
        error: Option<StoreError>,
    ) {
        self.raise.is_storing = false;
        if let Some(error) = error {
            self.raise.retry_at = Some(cx.now.time + RETRY_TIME);
            self.tick_soon(cx);
            return self.fail_raise(cx, Unavailability::StoreFailed(error.to_string()).into());
        }
        for (id, next) in std::mem::take(&mut self.raise.calls) {
            match next {
                Some(call) => cx.notify(Notice::Resume { id, call }),
                None => cx.out.answer(id, Ok(Reply::Done)),
            }
        }
    }

    pub(super) fn tick_raise(&mut self, cx: &mut Context) {
        let now = cx.now.time;
        if self.raise.retry_at.take_if(|at| *at <= now).is_some() {
            self.store_raise(cx);
        }
        if let Some((waiting, _)) = self.raise.probe.take_if(|(_, deadline)| *deadline <= now) {
            self.fail_raise(cx, needs_boards(cx, &waiting));
        }
    }

    fn fail_raise(&mut self, cx: &mut Context, error: CallError) {
        self.raise.probe = None;
        if std::mem::take(&mut self.raise.is_for_merge) {
            let problem = HealthProblem::ApartFromFiles(error.to_string());
            self.raise.problem = Some((problem, cx.now.time));
        }
        for (call, _) in std::mem::take(&mut self.raise.calls) {
            cx.out.answer(call, Err(error.clone()));
        }
    }
}

fn needs_boards(cx: &Context, boards: &BTreeSet<Id>) -> CallError {
    Unavailability::RaiseNeedsBoards(boards.iter().map(|id| cx.name_of(id)).collect()).into()
}
