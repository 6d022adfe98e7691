//! Blocking calls: `watch_items` waits for a change, and `take_lock` for its lock.
//!
//! Such a call holds no work permit while it waits, and counts against the limits on waits
//! (`quota`). That also holds when its `dest` names other boards.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use roundel_base::access::Caller;
use roundel_base::call::{Call, CallError, FollowRequest, Reply, StrongCall, StrongReply};

use super::error::ExecuteError;
use super::watches::Watch;
use crate::Service;
use crate::quota::{Connection, Overload};
use crate::race;

/// A client that closes its side of the connection within this time may only have finished sending,
/// as `nc` does, and still reads the answer.
const HALF_CLOSE_TIME: Duration = Duration::from_millis(200);

/// Returns whether the board may keep a call waiting for longer than an operation takes.
pub(crate) fn may_wait(call: &Call) -> bool {
    match call {
        // A watch without `since`, or with `after`, returns a page at once.
        Call::Strong(StrongCall::Watch {
            since, after, wait, ..
        }) => since.is_some() && after.is_none() && *wait > Duration::ZERO,
        Call::Follow(request) => request.wait > Duration::ZERO,
        Call::Strong(StrongCall::Lock { wait, .. }) => *wait > Duration::ZERO,
        _ => false,
    }
}

impl Service {
    pub(crate) async fn call_waiting(
        &self,
        call: Call,
        is_exact: bool,
        caller: Caller,
    ) -> Result<Reply, ExecuteError> {
        self.charge_copies(&call);
        if let Call::Follow(_) = call {
            let wait = async { Ok::<_, ExecuteError>(self.board.call(call.clone()).await?) };
            let reply = self.run_waiting(wait).await?;
            self.publication().check_call(caller, &call)?;
            return Ok(reply);
        }
        let Some(watch) = Watch::of(&call) else {
            let connection = self.ticket.as_ref().and_then(|it| it.connection());
            return self.run_waiting(self.wait_for_lock(call, connection)).await;
        };
        // The slot is held until there is a permit: it bounds the replies that are in memory.
        let (reply, _) = match is_exact {
            true => self.run_waiting(self.watch_key(watch)).await?,
            false => self.run_waiting(self.watch(watch)).await?,
        };
        // The ring may have got an owner meanwhile, or the prefix may be private again.
        self.publication().check_call(caller, &call)?;
        Ok(reply)
    }

    /// Waits for a lock. Releases it at once if the client has disconnected in the meantime,
    /// because it would otherwise block the other waiters for its whole ttl.
    async fn wait_for_lock(
        &self,
        call: Call,
        connection: Option<Arc<dyn Connection>>,
    ) -> Result<Reply, ExecuteError> {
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
    pub async fn run_waiting<T, E: From<Overload>>(
        &self,
        wait: impl Future<Output = Result<T, E>>,
    ) -> Result<T, E> {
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
    pub(crate) fn charge_copies(&self, call: &Call) {
        match call {
            Call::Strong(StrongCall::Lock { key, value, .. }) => {
                self.retain_bytes(key.as_str().len() + value.bytes().len());
            }
            Call::Follow(FollowRequest { prefix, .. })
            | Call::Strong(StrongCall::Watch { prefix, .. }) => self.retain_bytes(2 * prefix.len()),
            _ => {}
        }
    }
}
