//! The raise: the one-time change of a ring to store format 4, for files and their history. The
//! last release raised a ring only to format 3, which lacks the history. A board that joins such a
//! ring takes its format, and the service raises it after the update.
//!
//! Format 5 follows in the same way, with the first expiring value or history of keys.
//!
//! A new ring is raised when it first needs an own key. A board is *ready* unless its image is on
//! trial, because a rollback must still open the store.
//!
//! 1. The board that is asked probes every member. One that is offline or not ready ends the call.
//! 2. It raises itself: the store changes its format, and the hello lists no earlier one.
//! 3. Every board that is raised tells all members, which raise themselves. So does a board that
//!    meets a raised member's hello. The store commits in order, and refuses own keys before its
//!    raise, so no link has to wait.
//!
//! A board that is not ready has no format in common with a raised one, and stays outside with
//! its data. A ring that meets a raised ring raises itself first, and stays apart until it can.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::Files;
use crate::board::context::{Context, Notice, StorePurpose};
use crate::session::Format;
use roundel_base::call::{Call, CallError, CallId, Rejection, Reply, Unavailability};
use roundel_base::health::{Board, Problem, Release};
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::store::{
    Batch, Change, META_AWAITED, META_HISTORY, META_RAISED, META_READINGS, StoreError,
};
use roundel_base::time::Time;
use roundel_wire::peer::file::FileMessage;

/// Members have this long to answer a probe.
const PROBE_TIME_MAX: Duration = Duration::from_secs(4);
/// Delay before a raise that could not be stored is repeated.
const RETRY_TIME: Duration = Duration::from_secs(10);
/// A board or ring that stays apart is reported for this long. It tries again more often.
const PROBLEM_SHOWN_TIME: Duration = Duration::from_secs(120);

impl Format {
    pub(in crate::board) fn is_reached(self, cx: &Context) -> bool {
        cx.format() >= self
    }

    /// Returns whether this board has the format, or is ready for it.
    pub(super) fn is_allowed(self, cx: &Context) -> bool {
        self.is_reached(cx) || !(cx.is_on_trial || cx.is_partial())
    }
}

/// The state of the raise on this board.
#[derive(Debug, Default)]
pub(super) struct Raise {
    /// The members that have not answered the probe, and the deadline.
    probe: Option<(BTreeSet<Id>, Time)>,
    /// The format that the probe asks about.
    format: Format,
    /// The calls that wait for the raise, each with the call to run afterwards, if any.
    calls: Vec<(CallId, Option<Box<Call>>)>,
    is_storing: bool,
    retry_at: Option<Time>,
    /// The probe was started by a meeting with a raised ring.
    is_for_merge: bool,
    problem: Option<(Release, Time)>,
}

impl Raise {
    pub(super) fn is_busy(&self) -> bool {
        self.probe.is_some() || self.retry_at.is_some()
    }
}

impl Files {
    /// Resumes as a raised board.
    pub(in crate::board) fn restore(&mut self, cx: &mut Context, metas: &BTreeMap<String, Bytes>) {
        cx.files.is_raised = true;
        cx.files.has_history = metas.contains_key(META_HISTORY);
        cx.files.has_readings = metas.contains_key(META_READINGS);
        self.awaited.restore(metas.get(META_AWAITED));
        self.note_garbage(cx);
    }

    /// Raises the ring for a client that needs own keys, and then runs `next`. With `next`, it must
    /// not be raised yet. Format 3 suffices, so such a ring needs no board that is offline.
    pub(in crate::board) fn raise_ring(
        &mut self,
        cx: &mut Context,
        call: CallId,
        next: Option<Box<Call>>,
    ) -> Result<Option<Reply>, CallError> {
        let format = match cx.files.is_raised {
            true => Format::Files,
            false => Format::History,
        };
        self.raise_to(cx, call, format, next)
    }

    /// Raises the ring unless it has the format, and then runs `next`.
    pub(in crate::board) fn raise_to(
        &mut self,
        cx: &mut Context,
        call: CallId,
        format: Format,
        next: Option<Box<Call>>,
    ) -> Result<Option<Reply>, CallError> {
        if format.is_reached(cx) && !self.raise.is_storing {
            return Ok(Some(Reply::Done));
        }
        self.probe(cx, format)?;
        self.raise.calls.push((call, next));
        Ok(None)
    }

    /// Raises the ring before a change to the settings of a history, which every member must
    /// receive.
    pub(in crate::board) fn raise_for_history(
        &mut self,
        cx: &mut Context,
        call: CallId,
        format: Format,
    ) -> Result<Option<Reply>, CallError> {
        let offline = Vec::from_iter(cx.offline_members().iter().map(|id| cx.name_of(id)));
        if offline.is_empty() {
            return self.raise_to(cx, call, format, None);
        }
        let subject = match format {
            Format::Readings => "a history",
            _ => "a trash",
        };
        Err(CallError::unavailable(format!(
            "the settings of {subject} change only while all boards are online (offline: {}); \
             reconnect them, or remove them with `roundel nodes --forget NAME`",
            offline.join(", ")
        )))
    }

    /// Probes the members, unless a raise is in progress.
    fn probe(&mut self, cx: &mut Context, format: Format) -> Result<(), CallError> {
        cx.check_ring()?;
        if format.is_reached(cx) {
            return Ok(());
        } else if self.raise.probe.is_some() {
            let is_covered = self.raise.format >= format;
            return is_covered.then_some(()).ok_or(Unavailability::Busy.into());
        }
        match format {
            Format::Readings => cx.check_readings()?,
            _ if cx.is_partial() => return Err(Rejection::FilesNeedFullMode.into()),
            _ => {}
        }
        if !format.is_allowed(cx) {
            return Err(Unavailability::RaiseNeedsUpdate(cx.name_of(&cx.me)).into());
        }
        let mut offline = cx.offline_members();
        // A board that was joining may have gone to the other ring, and would be awaited for ever.
        offline
            .retain(|id| !self.raise.is_for_merge || cx.standing_of(id) != Some(Standing::Joining));
        if !offline.is_empty() {
            return Err(needs_boards(cx, &offline));
        }
        let others: BTreeSet<Id> = cx.online_peers().into_iter().collect();
        if others.is_empty() {
            self.raise_self(cx, format);
            return Ok(());
        }
        for other in &others {
            let probe = match format {
                Format::Keys | Format::Files => FileMessage::Probe,
                Format::History => FileMessage::ProbeHistory,
                Format::Readings => FileMessage::ProbeReadings,
            };
            self.send(cx, *other, probe);
        }
        self.raise.probe = Some((others, cx.now.time + PROBE_TIME_MAX));
        self.raise.format = format;
        self.tick_soon(cx);
        Ok(())
    }

    /// Handles a board that is ready for this format.
    pub(super) fn on_ready(&mut self, cx: &mut Context, from: Id, format: Format) {
        if let Some((waiting, _)) = &mut self.raise.probe
            && format == self.raise.format
            && waiting.remove(&from)
            && waiting.is_empty()
        {
            self.raise_self(cx, format);
        }
    }

    /// Handles a board that is not ready.
    pub(super) fn on_unready(&mut self, cx: &mut Context, from: Id, format: Format) {
        if self
            .raise
            .probe
            .as_ref()
            .is_some_and(|it| it.0.contains(&from))
        {
            let reason = Unavailability::RaiseNeedsUpdate(cx.name_of(&from));
            self.fail_raise(cx, reason.into());
        } else if format.is_reached(cx) {
            cx.notify(Notice::DropLinksTo(from));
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
    pub(super) fn on_peer_raised(&mut self, cx: &mut Context, from: Id, format: Format) {
        if !self.follow(cx, format, cx.is_member(&from)) {
            cx.notify(Notice::DropLinksTo(from));
        }
    }

    /// Handles an authenticated board that has this format. Returns whether this board has it now,
    /// so that their link may stay.
    pub(in crate::board) fn follow(
        &mut self,
        cx: &mut Context,
        format: Format,
        is_same_ring: bool,
    ) -> bool {
        if format.is_reached(cx) {
            return true;
        }
        if format.is_allowed(cx) && (is_same_ring || cx.is_alone()) {
            self.raise_self(cx, format);
            return true;
        }
        if self.raise.probe.is_none() || self.raise.format == format {
            self.raise.is_for_merge = true;
            if let Err(error) = self.probe(cx, format) {
                self.fail_raise(cx, error);
            }
        }
        false
    }

    /// Remembers a board that is refused because it is not ready, so that `status` can name it.
    pub(in crate::board) fn note_unready(&mut self, cx: &Context, board: Board) {
        self.raise.problem = Some((Release::WithoutFormat(board), cx.now.time));
    }

    /// Reports a board or ring that stays apart because of the raise.
    pub(in crate::board) fn problem(&self, cx: &Context) -> Option<Problem> {
        let (problem, at) = self.raise.problem.as_ref()?;
        let is_solved = match problem {
            Release::WithoutFormat(board) => cx.linked.keys().any(|id| board.is(id)),
            _ => false,
        };
        (!is_solved && cx.now.time.since(*at) < PROBLEM_SHOWN_TIME).then(|| problem.clone().into())
    }

    fn raise_self(&mut self, cx: &mut Context, format: Format) {
        self.raise.probe.take_if(|_| self.raise.format <= format);
        let is_apart = |it: &mut (Release, Time)| matches!(it.0, Release::CannotMerge(_));
        self.raise.problem.take_if(is_apart);
        cx.files.has_history |= format >= Format::History;
        cx.files.has_readings |= format >= Format::Readings;
        if !std::mem::replace(&mut cx.files.is_raised, true) {
            self.awaited.ignore_earlier_removals(cx);
        }
        self.store_raise(cx);
        cx.notify(Notice::Raised);
        for other in cx.online_peers() {
            let raised = match format {
                Format::Keys | Format::Files => FileMessage::Raised,
                Format::History => FileMessage::RaisedForHistory,
                Format::Readings => FileMessage::RaisedForReadings,
            };
            self.send(cx, other, raised);
        }
        self.tick_soon(cx);
    }

    fn store_raise(&mut self, cx: &mut Context) {
        let meta = |name| Change::Meta {
            name,
            value: Some(Bytes::new()),
        };
        let mut changes = vec![meta(META_RAISED), self.awaited.change()];
        changes.extend(cx.files.has_history.then(|| meta(META_HISTORY)));
        changes.extend(cx.files.has_readings.then(|| meta(META_READINGS)));
        let batch = Batch::new(changes);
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
        if self.raise.probe.is_some() {
            return;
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
            let problem = Release::CannotMerge(error.to_string());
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
