//! Calls that wait: `watch_items` for a change, and `take_lock` for its lock.
//!
//! Such a call holds no work permit while it waits, and counts against the limits on waits
//! (`quota`). That also holds when its `dest` names other boards.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use serde_json::json;

use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_wire::jsonrpc::{Dest, Json, Request};

use super::watches::Watch;
use crate::asker::Asker;
use crate::method::{Args, Outcome, watches_one_key};
use crate::program::params_of;
use crate::quota::Connection;
use crate::race;
use crate::{Backend, Failure, Service};

/// A client that closes its side of the connection within this time may only have finished sending,
/// as `nc` does, and still reads the answer.
const HALF_CLOSE_TIME: Duration = Duration::from_millis(200);

/// Returns whether the board may keep a call waiting for longer than an operation takes.
fn may_wait(call: &Call) -> bool {
    match call {
        // Without `since`, or with `after`, a watch is answered with a page at once.
        Call::Strong(StrongCall::Watch {
            since, after, wait, ..
        }) => since.is_some() && after.is_none() && *wait > Duration::ZERO,
        Call::Strong(StrongCall::Lock { wait, .. }) => *wait > Duration::ZERO,
        _ => false,
    }
}

impl<B: Backend> Service<B> {
    /// Has the board carry out a call of a method.
    pub(crate) async fn call_board(&self, call: Call, args: &Args<'_>) -> Result<Reply, Failure> {
        match may_wait(&call) {
            // Boxed, so that the future of every other call stays small.
            true => {
                let is_exact = watches_one_key(&call, args);
                Box::pin(self.call_waiting(call, is_exact)).await
            }
            false => Ok(self.board.call(call).await?),
        }
    }

    /// Runs a request that has a `dest` or a quorum.
    pub(crate) async fn ask_other_boards(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        let is_redirected =
            matches!(request.dest, Dest::Node(_)) && !request.forward && !request.is_for_several();
        let call = self
            .waiting_call(request)
            .filter(|(call, _)| may_wait(call) && !is_redirected);
        let Some((call, is_exact)) = call else {
            return self.spread(request, asker).await;
        };
        self.permit_request(request, asker.caller)?;
        let Some(watch) = Watch::of(&call) else {
            self.keep_copies(&call);
            return self.waiting(self.spread(request, asker)).await;
        };
        // Every board sees the same changes. So the watch waits here, where its client is charged,
        // and the other boards are asked once there is something to tell.
        let mut params = json!({"prefix": watch.prefix, "since": watch.since.0, "wait_s": 0});
        if is_exact {
            params["exact"] = true.into();
        }
        let text = params.to_string();
        self.call_waiting(call, is_exact).await?;
        let params = Json::parse(&text).ok();
        let request = Request {
            params: params.map(params_of).unwrap_or_default(),
            params_text: params,
            ..request.clone()
        };
        self.spread(&request, asker).await
    }

    /// Runs a request on the boards that it names.
    async fn spread(&self, request: &Request<'_>, asker: &Asker) -> Outcome {
        if request.is_for_several() || request.dest == Dest::All {
            self.begin_heavy_work().await?;
        }
        match request.is_for_several() {
            true => self.several(request, asker).await,
            false => self.dispatch(request, asker).await,
        }
    }

    async fn call_waiting(&self, call: Call, is_exact: bool) -> Result<Reply, Failure> {
        self.keep_copies(&call);
        match Watch::of(&call) {
            // The slot is kept until there is a permit: it bounds the replies that are in memory.
            Some(watch) if is_exact => Ok(self.waiting(self.watch_key(watch)).await?.0),
            Some(watch) => Ok(self.waiting(self.watch(watch)).await?.0),
            None => {
                let connection = self.ticket.as_ref().and_then(|it| it.connection());
                self.waiting(self.wait_for_lock(call, connection)).await
            }
        }
    }

    /// Waits for a lock. Releases it at once if the client has hung up in the meantime, because it
    /// would otherwise block the other waiters for its whole ttl.
    async fn wait_for_lock(
        &self,
        call: Call,
        connection: Option<Arc<dyn Connection>>,
    ) -> Result<Reply, Failure> {
        let mut taken = pin!(self.board.call(call));
        if let Some(reply) = race(taken.as_mut(), self.sleep(HALF_CLOSE_TIME)).await {
            return Ok(reply?);
        }
        let connection = connection.filter(|connection| !connection.is_closed());
        let reply = taken.await?;
        if let Reply::Strong(StrongReply::Lease { lease, .. }) = reply
            && connection.is_some_and(|connection| connection.is_closed())
        {
            self.board
                .call(Call::Strong(StrongCall::End(lease)))
                .await?;
            let reason = "the connection was closed during the wait, so the lock was released";
            return Err(CallError::unavailable(reason).into());
        }
        Ok(reply)
    }

    /// Runs `wait` as a waiting call, and then waits for a work permit again.
    async fn waiting<T>(
        &self,
        wait: impl Future<Output = Result<T, Failure>>,
    ) -> Result<T, Failure> {
        let Some(ticket) = &self.ticket else {
            return wait.await;
        };
        let pause = ticket.wait()?;
        let result = wait.await;
        drop(pause);
        ticket.resume().await;
        result
    }

    /// Charges the parts of the request that the call has copied.
    fn keep_copies(&self, call: &Call) {
        match call {
            Call::Strong(StrongCall::Lock { key, value, .. }) => {
                self.keep(key.as_str().len() + value.bytes().len());
            }
            Call::Strong(StrongCall::Watch { prefix, .. }) => self.keep(2 * prefix.len()),
            _ => {}
        }
    }
}
