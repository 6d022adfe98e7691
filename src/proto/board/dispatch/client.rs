//! Dispatches each client call to the part that handles it.

use super::own::{reads_history_record, uses_own_keys};
use crate::board::bucket::{Form, check_mutation};
use crate::board::context::{CallPurpose, Context};
use crate::board::trust::Absence;
use crate::board::{Board, chord};
use crate::session::Format;
use roundel_base::call::{Call, CallError, CallId, LeaveMode, Reply, StrongCall};
use roundel_base::id::Id;
use roundel_base::strong::etcd::EtcdCall;
use roundel_base::strong::is_strong;
use roundel_base::time::Now;

impl Board {
    /// Handles a client call. The reply comes from [`Board::poll_reply`].
    pub fn handle_call(&mut self, now: Now, id: CallId, call: Call) {
        self.cx.now = now;
        self.cx.counters.count("calls");
        self.run_call(id, call);
        self.settle();
    }

    /// Starts a call, and answers it if it is complete at once.
    pub(super) fn run_call(&mut self, id: CallId, call: Call) {
        let allowed = self.check_activity(&call);
        match allowed.and_then(|()| self.dispatch(id, call)) {
            Ok(Some(reply)) => self.cx.out.answer(id, Ok(reply)),
            Ok(None) => {}
            Err(error) => self.cx.out.answer(id, Err(error)),
        }
    }

    // Long function: one arm for each call.
    fn dispatch(&mut self, id: CallId, call: Call) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        match call {
            Call::Get { key, consistency } if reads_history_record(&key, consistency) => {
                self.read_nearest(id, key)
            }
            _ if !cx.files.is_raised && uses_own_keys(&call) => {
                self.answer_without_files(&call).map(Some)
            }
            Call::Strong(StrongCall::Etcd(ref etcd)) if needs_raise(cx, etcd) => {
                self.files.raise_ring(cx, id, Some(Box::new(call)))
            }
            Call::Put { .. } | Call::Mutate { .. } if self.bucket.needs_format_5(cx, &call) => {
                let next = Some(Box::new(call));
                self.files.raise_to(cx, id, Format::Readings, next)
            }
            Call::PrepareReadings => self.files.raise_for_history(cx, id, Format::Readings),
            Call::Follow(request) => self.follow.begin(cx, id, request).map(|()| None),
            Call::File(call) => self.call_file(id, call),
            Call::Resume => {
                self.member.stop_waiting(cx);
                Ok(Some(Reply::Done))
            }
            Call::Replicas => self.files.ask_usage(cx, id, true),
            Call::Pair => {
                self.pair.advance(cx);
                Ok(Some(Reply::Pair(cx.pair.state)))
            }
            Call::TestUplink => {
                self.uplink.test(cx);
                Ok(Some(Reply::Done))
            }
            Call::CarryOn => self.pair.carry_on(cx).map(|()| Some(Reply::Done)),
            Call::DismissRemarks => self.program.dismiss_remarks(cx, id),
            Call::Claims { call, is_strict } => self.call_claims(id, *call, is_strict),
            Call::RotateNow => self.rotate(id, None, true).map(|()| None),
            Call::ConfirmAll => self.confirm(id, None, Absence::Fail).map(|()| None),
            Call::CloseRing => {
                self.trust.close_ring();
                self.trust.answer_when_stored(cx, id);
                Ok(None)
            }
            Call::ResumePairing => {
                self.trust.suspend_pairing(false);
                Ok(Some(Reply::Done))
            }
            Call::StartNewRing => self.reset(id, false).map(|()| None),
            Call::Excluded => Ok(Some(Reply::Excluded(self.trust.excluded_boards(cx)))),
            Call::OtherRings => Ok(Some(Reply::OtherRings(self.trust.list_other_rings(cx)))),
            Call::Survey(_)
            | Call::ListAside(_)
            | Call::Audit
            | Call::Incomplete
            | Call::Survivor => self.integrity.handle_call(cx, id, call),
            Call::Overview => Ok(Some(self.overview())),
            Call::Join { sponsor } => self.member.join(cx, id, sponsor),
            // In mode `partial`, no board knows all others, so all keys are ordinary ones.
            Call::Put { ref key, .. }
            | Call::Remove { ref key, .. }
            | Call::Get { ref key, .. }
                if is_strong(key) && !cx.is_partial() =>
            {
                let result = self.strong.handle_key_call(cx, id, &call);
                result.map(|()| None)
            }
            Call::Put { .. } | Call::Remove { .. } | Call::Get { .. } => {
                self.call_ordinary(id, call)
            }
            Call::StrongTimes(keys) => Ok(Some(self.strong.times_reply(cx, keys))),
            Call::Strong(call) => {
                let result = self.strong.handle_strong_call(cx, id, call);
                result.map(|()| None)
            }
            Call::ListItems(page) => self.bucket.list(cx, id, page),
            Call::ScanItems(page) => self.scan(id, page, Form::Shown),
            Call::ScanRecords(page) => self.scan(id, page, Form::Stored),
            Call::Mutate { .. } => self.call_mutate(id, call),
            Call::FindSuccessor(Some(target)) if cx.is_partial() => {
                self.chord.look_up(cx, id, target, true)
            }
            Call::FindPredecessor(Some(target)) if cx.is_partial() => {
                self.chord.look_up(cx, id, target, false)
            }
            Call::Stabilize if cx.is_partial() => self.chord.stabilize_partial(cx, id),
            Call::FixFingers if cx.is_partial() => self.chord.fix_finger_partial(cx, id),
            Call::FindSuccessor(target) => self.chord.find(cx, target, true).map(Some),
            Call::FindPredecessor(target) => self.chord.find(cx, target, false).map(Some),
            Call::Fingers => self.chord.fingers(cx).map(Some),
            Call::Stabilize => chord::stabilize(cx).map(Some),
            Call::InitFingers => self.chord.init_fingers(cx).map(Some),
            Call::FixFingers => self.chord.fix_fingers(cx).map(Some),
            Call::Notify { node } => self.chord.handle_notify(cx, node).map(Some),
            Call::Leave(LeaveMode::Orderly) => self.member.leave(cx, Some(id)),
            Call::Leave(LeaveMode::Immediate) => self.member.leave_immediately(cx).map(Some),
            Call::Pause => {
                if self.bucket.flush_before_stop(cx, id) {
                    return Ok(None);
                }
                self.pair.resign(cx);
                self.strong.prepare_stop(cx, id);
                Ok(None)
            }
            Call::Forget { id } => self.remove_board(&id).map(Some),
            Call::KeyState => Ok(Some(self.trust.key_state(cx))),
            Call::Accept { id } => self.accept(id).map(Some),
            Call::AskIn => self.request_admission(id).map(|()| None),
            Call::Refuse { id } => {
                self.trust.refuse(id);
                Ok(Some(self.trust.key_state(cx)))
            }
            Call::MakeCode => self.trust.make_code(cx).map(Some),
            Call::EnterCode { code } => self.trust.enter_code(cx, &mut self.links, id, code),
            Call::Confirm { seen } => self.confirm(id, seen, Absence::LeaveOut).map(|()| None),
            Call::Rotate { without } => self.rotate(id, without, false).map(|()| None),
            Call::SetPrivate(is_on) => {
                let unlinked = self.trust.set_private(cx, &mut self.links, id, is_on)?;
                self.connect(unlinked);
                Ok(None)
            }
            Call::Define(changes) => {
                let defined = self.program.define(cx, id, changes);
                defined.map(|()| None)
            }
            Call::Touched { .. }
            | Call::Wrote { .. }
            | Call::Parallel { .. }
            | Call::SetDelay { .. }
            | Call::Delays
            | Call::Raised { .. }
            | Call::Ran { .. }
            | Call::Duties => {
                self.scheduler.handle_call(cx, id, call);
                Ok(None)
            }
            Call::Relay { dest, request } => self.forward(CallPurpose::Forward(id), dest, request),
            Call::RelayToSite { dest, request } => {
                self.forward(CallPurpose::ForwardToSite(id), dest, request)
            }
        }
    }

    /// Handles a [`Call::Mutate`]. The first valid change of a merged value raises the ring,
    /// because format 2 has no merged values.
    fn call_mutate(&mut self, id: CallId, call: Call) -> Result<Option<Reply>, CallError> {
        let cx = &mut self.cx;
        if let Call::Mutate { key, mutation, .. } = &call {
            check_mutation(cx, key, mutation)?;
            if !cx.files.is_raised && mutation.kind().is_some() {
                return self.files.raise_ring(cx, id, Some(Box::new(call)));
            }
        }
        match call {
            Call::Mutate {
                key,
                mutation,
                consistency,
            } => self.bucket.mutate(cx, id, key, mutation, consistency),
            _ => Err(CallError::Internal("the call is not a mutation".into())),
        }
    }

    pub(super) fn remove_board(&mut self, id: &Id) -> Result<Reply, CallError> {
        let removed = self.member.remove_board(&mut self.cx, id);
        let was_awaited = self.files.stop_awaiting(&mut self.cx, id);
        let reply = match removed {
            // The board was already removed from the roster, but is still waited for.
            Err(CallError::UnknownNode(_)) if was_awaited || self.strong.depends_on(id) => {
                Reply::Done
            }
            removed => removed?,
        };
        self.strong.declare_lost(&mut self.cx, id);
        Ok(reply)
    }

    /// Handles a put, get or remove of an ordinary (not strong) key.
    pub(super) fn call_ordinary(
        &mut self,
        id: CallId,
        call: Call,
    ) -> Result<Option<Reply>, CallError> {
        let (cx, bucket) = (&mut self.cx, &mut self.bucket);
        match call {
            Call::Put {
                key,
                value,
                consistency,
                ttl_s,
            } => {
                if key.is_own() {
                    self.files.note_write(cx, &key, &value);
                }
                bucket.put(cx, id, key, (value, ttl_s), consistency)
            }
            Call::Remove { key, consistency } => bucket.remove(cx, id, key, consistency),
            Call::Get { key, consistency } => bucket.get(cx, id, key, consistency),
            _ => Err(CallError::Internal(
                "the call is not an operation on a key".into(),
            )),
        }
    }
}

/// Returns whether a call of etcd's API is the first valid write of a ring.
fn needs_raise(cx: &Context, call: &EtcdCall) -> bool {
    !cx.files.is_raised && !cx.is_partial() && call.is_write() && call.check().is_ok()
}
