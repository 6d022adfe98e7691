//! Files and secrets need an owner, and a ring with an owner shows the LAN only what is published.
//!
//! A new ring has no owner. The first password, bucket or secret gives it one: the board confirms
//! the ring before it stores the bucket or the secret, so no board of a visitor ever receives them.
//!
//! | Module | Purpose |
//! |---|---|
//! | `upkeep` | closes and confirms a ring that has an owner's data, but no confirmed cluster key |
//! | `published` | the keys that unauthenticated clients may read, and their refused reads |

pub mod published;
mod upkeep;

use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use serde_json::value::RawValue;
use tokio::sync::Notify;

use roundel_base::access::{Access, Scope};
use roundel_base::call::{Call, CallError, Unavailability};
use roundel_base::member::RingMode;

use crate::context::CallContext;
use crate::failure::Remedy;
use crate::method::Outcome;
use crate::method::state::awaits_admission;
use crate::{Failure, Service};

pub use published::Publication;
pub use upkeep::run;

/// The start of the result of a call that has given the ring its owner.
pub const CONFIRMED_MARK: &str = r#"{"ring_confirmed":true"#;
/// A board that joins, or another confirmation, makes an attempt fail. Both end within seconds.
const ATTEMPTS_MAX: u32 = 20;
const RETRY_DELAY: Duration = Duration::from_millis(250);
const WAITING: &str = "this board waits for another ring to accept it; accept it there, or make \
    it a ring of its own with `roundel key confirm`";

/// The state of ownership on one board.
#[derive(Default)]
pub(crate) struct OwnershipState {
    /// Held while this board confirms its ring.
    turn: tokio::sync::Mutex<()>,
    /// Signals an event of the board to the upkeep.
    wake: Notify,
    /// The store may have files, and no search for them has ended yet.
    is_searching: AtomicBool,
    refused: Mutex<published::RefusedReads>,
}

/// The ownership of a service's ring.
pub(crate) struct Ownership<'a>(pub(crate) &'a Service);

impl Ownership<'_> {
    /// Gives the ring an owner before a bucket is created, unless it has one or is open.
    pub(crate) async fn require(&self) -> Result<(), CallError> {
        match self.0.keys().access {
            Access::Provisional => self.confirm_with_all().await,
            Access::Keyed | Access::Closed | Access::Open => Ok(()),
        }
    }

    /// Runs a method. If it needs a confirmed ring and an administrator has called it, confirms the
    /// ring and runs it again. The result says so if the ring was confirmed in either way.
    pub(crate) async fn run_confirming<F: Future<Output = Outcome>>(
        &self,
        context: &CallContext,
        run: impl Fn() -> F,
    ) -> Outcome {
        let is_admin = self.0.authorize(context.caller, Scope::Admin).is_ok();
        let result = match run().await {
            Err(failure)
                if failure.remedy == Remedy::Confirm && is_admin && context.dry.is_none() =>
            {
                let cluster = self.0.overview().await?.cluster;
                if cluster.is_some_and(|it| it.mode == RingMode::Partial) {
                    return Err(failure);
                }
                self.confirm_with_all().await?;
                run().await?
            }
            outcome => outcome?,
        };
        match result.get().strip_prefix("{\"") {
            Some(members) if is_admin && self.0.keys().access == Access::Keyed => {
                RawValue::from_string(format!("{CONFIRMED_MARK},\"{members}"))
                    .map_err(|error| Failure::from(CallError::Internal(error.to_string())))
            }
            _ => Ok(result),
        }
    }

    /// Confirms the ring after its first password was stored, without the boards that are offline.
    /// If that fails, the ring is closed, and the upkeep confirms it later.
    pub(crate) async fn on_first_password(&self) {
        let is_released = (self.0.overview().await).is_ok_and(|it| it.admission.is_released);
        if !is_released && self.confirm(Call::Confirm { seen: None }).await.is_err() {
            let _ = self.call(Call::CloseRing).await;
        }
    }

    /// Returns whether the ring is known to have neither an owner nor files.
    pub(crate) fn is_blank(&self) -> bool {
        let is_undecided = self.state().is_searching.load(Ordering::Relaxed);
        !self.0.keys().access.has_owner() && !is_undecided
    }

    /// Wakes the upkeep.
    pub(crate) fn note_event(&self) {
        self.state().wake.notify_one();
    }

    /// Confirms the ring if that leaves out no member, and splits off no board that waits.
    async fn confirm_with_all(&self) -> Result<(), CallError> {
        let overview = self.0.overview().await?;
        if overview.admission.is_released || awaits_admission(self.0.env(), &overview) {
            return Err(CallError::unavailable(WAITING));
        }
        let call = Call::ConfirmAll;
        self.confirm(call).await
    }

    async fn confirm(&self, call: Call) -> Result<(), CallError> {
        let _turn = self.state().turn.lock().await;
        let mut attempts = 0;
        while matches!(self.0.keys().access, Access::Provisional | Access::Closed) {
            attempts += 1;
            match self.0.board.call(call.clone()).await {
                Ok(_) => break,
                Err(error) if attempts == ATTEMPTS_MAX || lacks_board(&error) => return Err(error),
                Err(_) => self.0.sleep(RETRY_DELAY).await,
            }
        }
        Ok(())
    }

    async fn call(&self, call: Call) -> Result<(), CallError> {
        self.0.board.call(call).await.map(drop)
    }

    fn state(&self) -> &OwnershipState {
        &self.0.shared.ownership
    }
}

fn lacks_board(error: &CallError) -> bool {
    matches!(
        error,
        CallError::NotServed {
            reason: Unavailability::OwnerNeedsBoards(_),
            ..
        }
    )
}
