//! What clients can ask of strong keys.

use roundel_base::call::{Call, CallError, CallId, Consistency, Reply, StrongCall, StrongReply};
use roundel_base::limit;
use roundel_base::time::Now;
use roundel_wire::peer::strong::Wish;

use super::form::{self, Form, wish_of};
use super::{Strong, lead, size};
use crate::board::context::Context;

impl Strong {
    /// A client wants something of a strong key that ordinary keys have as well.
    pub(in crate::board) fn call(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CallId,
        call: &Call,
    ) -> Result<(), CallError> {
        let (form, wish) = match call {
            Call::Put { key, value, .. } => (Form::Put, form::put(key.clone(), value.clone())),
            Call::Remove { key, .. } => (Form::Remove, form::remove(key.clone())),
            Call::Get { key, consistency } => {
                let may_be_old = *consistency == Consistency::One;
                let key = key.clone();
                (Form::Get, Wish::Read { key, may_be_old })
            }
            _ => return Err(CallError::Internal("no call on a key".into())),
        };
        self.check(cx)?;
        self.meet_ring(cx, now);
        self.asks.ordinary.insert(id, call.clone());
        let wished = self.wish(cx, now, Some(id), form, wish, limit::OPERATION_TIME_MAX);
        if wished.is_err() {
            self.asks.ordinary.remove(&id);
        }
        wished?;
        self.work(cx, now);
        Ok(())
    }

    /// A client wants something that only strong keys have.
    pub(in crate::board) fn strong_call(
        &mut self,
        cx: &mut Context,
        now: Now,
        id: CallId,
        call: StrongCall,
    ) -> Result<(), CallError> {
        self.check(cx)?;
        self.meet_ring(cx, now);
        if cx.is_partial() {
            return Err(CallError::Invalid(
                "a ring in mode \"partial\" has no strong keys; found one with ring_mode = \"full\""
                    .into(),
            ));
        }
        match call {
            // Nobody has to wait for those who cannot answer.
            StrongCall::State if !self.voters(cx).can_decide => {
                let figures = self.voter.as_ref().map(|voter| lead::figures(voter));
                let view = self.view(cx, figures.unwrap_or_default());
                let reply = Reply::Strong(StrongReply::State(Box::new(view)));
                cx.out.answer(id, Ok(reply));
            }
            call => {
                let (form, mut wish, wait) = wish_of(call, now);
                if let (Form::Lock(lock), Wish::Act(request)) = (&form, &wish)
                    && !wait.is_zero()
                    && cx.has_lock_queues()
                {
                    size::check(request)?;
                    wish = lock.wait(now, true, None);
                }
                let time_max = limit::OPERATION_TIME_MAX + wait;
                self.wish(cx, now, Some(id), form, wish, time_max)?;
                self.work(cx, now);
            }
        }
        Ok(())
    }

    pub(super) fn check(&self, cx: &Context) -> Result<(), CallError> {
        cx.check_ring()?;
        match self.is_later {
            true => Err(CallError::unavailable(
                "a later release has kept strong keys on this board's card; update this board",
            )),
            false => Ok(()),
        }
    }

    /// Such names are ordinary ones here: the ring has boards of an older release, or cannot know
    /// who votes.
    pub(in crate::board) fn is_ordinary(&self, cx: &Context, now: Now) -> bool {
        let has_older = self.search.has_older(now.time) && !self.card.note.is_founded;
        cx.is_partial() || has_older || !cx.supports_strong_keys()
    }
}
