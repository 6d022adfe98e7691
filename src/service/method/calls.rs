//! The part of the service with which a method makes its call on the board.

use roundel_base::call::{Call, Overview, Reply};

use super::{Effect, Method, Outcome, Part, unexpected_reply};
use crate::context::CallContext;
use crate::{BoardHandle, Environment, Service};

/// Options of a call that the service applies, and the board does not see.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct CallOptions {
    /// The write fires no triggers. Needs the scope admin while the ring has triggers.
    pub skips_triggers: bool,
    /// The prefix of a watch is the whole name of a key, and changes of other keys do not end the
    /// wait. The reply can still list such keys.
    pub watches_one_key: bool,
}

/// The board, as one method may call it.
pub(crate) struct Calls<'a> {
    service: &'a Service,
    method: &'static Method,
}

impl<'a> Calls<'a> {
    pub(crate) fn env(&self) -> &'a Environment {
        self.service.env()
    }

    /// Returns the board, for the further steps of a call that has been checked.
    pub(crate) fn board(&self) -> &'a BoardHandle {
        self.service.board()
    }

    /// Checks a call against the caller's limits, and makes it. A dry run simulates it.
    pub(crate) async fn call(&self, call: Call, context: &CallContext) -> Outcome<Reply> {
        self.call_with(call, CallOptions::default(), context).await
    }

    pub(crate) async fn call_with(
        &self,
        call: Call,
        options: CallOptions,
        context: &CallContext,
    ) -> Outcome<Reply> {
        let Calls { service, method } = *self;
        if let Some(dry) = &context.dry {
            return Box::pin(service.simulation(dry).call(method, call, context)).await;
        } else if method.effect == Effect::ReplacesKey {
            Box::pin(service.secrets().prepare_rotation(&call)).await;
        }
        Ok(service.call_board(method, call, options, context).await?)
    }

    pub(crate) async fn overview(&self, context: &CallContext) -> Outcome<Box<Overview>> {
        match self.call(Call::Overview, context).await? {
            Reply::Overview(overview) => Ok(overview),
            _ => Err(unexpected_reply()),
        }
    }
}

impl<'a> Part<'a> for Calls<'a> {
    fn of(service: &'a Service, method: &'static Method) -> Self {
        Calls { service, method }
    }
}
