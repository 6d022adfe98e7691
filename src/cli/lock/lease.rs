//! The client side of a lock's lease: acquiring, renewing and releasing it.

use std::time::Duration;

use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::Args;
use super::period::Period;
use crate::client::fleet::Fleet;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;
use crate::supervisor::{Deadline, GRACE};
use roundel_service::method::strong::Leased;

/// The longest that a board waits for a lock in one call, in seconds.
const WAIT_S_MAX: u64 = 30;
/// With `--once-per`, the minimum wait for the lock. If another client has just acquired the lock,
/// this gives it time to record its run.
const RECORD_WAIT: Duration = Duration::from_secs(2);
/// The delay before retrying a renewal that no board could serve.
const RENEW_RETRY_DELAY: Duration = Duration::from_millis(500);
/// Timeout for releasing the lock. After that the lease is left to expire.
const RELEASE_TIMEOUT: Duration = Duration::from_secs(2);

/// The outcome of acquiring a lock.
pub(super) enum Acquisition {
    /// The lock is held, and the command should run.
    Held(Box<Lease>),
    /// The command has already run in this period; holds the message to print.
    Skipped(String),
}

/// The lease of a held lock.
pub(super) struct Lease {
    fleet: Fleet,
    pub(super) number: u64,
    ttl: Duration,
    /// No other client can hold the lock before this instant.
    expires: Instant,
    period: Option<Period>,
}

impl Lease {
    /// Acquires the lock that the arguments name. On success, more than a third of its TTL remains.
    pub(super) async fn acquire(args: &Args) -> Result<Acquisition, Failure> {
        let period = args.once_per.map(|it| Period::new(&args.name, it));
        let wait_until = Instant::now() + args.wait.unwrap_or_default();
        let mut lease = Lease {
            fleet: Fleet::connect_until(&args.client, Some(wait_until)).await?,
            number: 0,
            ttl: Duration::from_secs(args.ttl.as_secs()),
            expires: Instant::now(),
            period,
        };
        loop {
            let failure = match lease.attempt(&args.name, wait_until).await {
                Ok(None) => return Ok(Acquisition::Held(Box::new(lease))),
                Ok(Some(reason)) => return Ok(Acquisition::Skipped(reason)),
                Err(failure) => failure,
            };
            match (failure.kind(), Instant::now() < wait_until) {
                // `NotFound` means that the lease expired before this client learned of it.
                (Kind::NotFound, _) | (Kind::Unmet, true) => {}
                (Kind::Unavailable, true) => {
                    if timeout_at(wait_until, lease.fleet.recover(&failure))
                        .await
                        .is_err()
                    {
                        return Err(failure);
                    }
                }
                (Kind::Unmet, false) => return Err(held_by_other(&escaped(&args.name))),
                _ => return Err(failure),
            }
        }
    }

    /// Makes one attempt to acquire the lock. Returns `Some` with the reason if the command is to
    /// be skipped.
    async fn attempt(
        &mut self,
        name: &str,
        wait_until: Instant,
    ) -> Result<Option<String>, Failure> {
        if self.period.is_none() {
            return self.request_lock(name, wait_until).await.map(|()| None);
        }
        if let Some(reason) = self.last_run().await? {
            return Ok(Some(reason));
        }
        if let Err(failure) = self
            .request_lock(name, wait_until.max(Instant::now() + RECORD_WAIT))
            .await
        {
            return match failure.kind() {
                Kind::Unmet => self.last_run().await?.map(Some).ok_or(failure),
                _ => Err(failure),
            };
        }
        let recorded = self.begin_period().await;
        if !matches!(recorded, Ok(None)) {
            self.release().await;
        }
        recorded
    }

    async fn request_lock(&mut self, name: &str, wait_until: Instant) -> Result<(), Failure> {
        let (ttl_s, holder) = (self.ttl.as_secs(), holder());
        let params =
            |wait_s| json!({"name": name, "ttl_s": ttl_s, "wait_s": wait_s, "value": holder});
        // Rounded up to avoid extra attempts, each of which is written to the voters' SD cards.
        let wait_s = || {
            let left = wait_until.saturating_duration_since(Instant::now());
            (left.as_secs_f64().ceil() as u64).min(WAIT_S_MAX)
        };
        let granted: Leased = self.fleet.call_waiting("take_lock", wait_s, params).await?;
        self.number = granted.lease;
        // The lock may have been granted at any time since the request. Only a renewal establishes
        // how long it is held.
        let renewed = timeout(self.ttl / 2, self.renew()).await;
        renewed.unwrap_or_else(|_| Err(unconfirmed()))
    }

    async fn last_run(&mut self) -> Result<Option<String>, Failure> {
        match &self.period {
            Some(period) => period.last_run(&mut self.fleet).await,
            None => Ok(None),
        }
    }

    /// Records this run, unless a previous holder has already recorded one for the period.
    async fn begin_period(&mut self) -> Result<Option<String>, Failure> {
        let deadline = self.deadline().at;
        let last_run = timeout_at(deadline, self.last_run()).await;
        let last_run = last_run.unwrap_or_else(|_| Err(unconfirmed()))?;
        let (None, Some(period)) = (&last_run, &self.period) else {
            return Ok(last_run);
        };
        let recorded = period.begin(&mut self.fleet, self.number, holder());
        let recorded = timeout_at(deadline, recorded).await;
        let recorded = recorded.unwrap_or_else(|_| Err(unconfirmed()));
        if recorded.is_err() {
            self.cancel_period().await;
        }
        recorded.map(|()| None)
    }

    /// Frees the period for another device, because the command did not start.
    pub(super) async fn cancel_period(&mut self) {
        if let Some(period) = &self.period {
            let _ = timeout(RELEASE_TIMEOUT, period.cancel(&mut self.fleet, self.number)).await;
        }
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        let sent_at = Instant::now();
        let params = json!({"lease": self.number});
        self.fleet.call_any("renew_lease", &params).await?;
        self.expires = sent_at + self.ttl;
        Ok(())
    }

    /// Returns the command's deadline without a renewal. It is terminated with a third of the lease
    /// left, and killed within half of that third.
    pub(super) fn deadline(&self) -> Deadline {
        Deadline {
            at: self.expires - self.ttl / 3,
            grace: GRACE.min(self.ttl / 6),
        }
    }

    /// Renews the lease until that fails, and passes each new deadline to `renewed`.
    pub(super) async fn keep_alive(&mut self, renewed: impl Fn(Deadline)) {
        loop {
            let deadline = self.deadline().at;
            let due = deadline - self.ttl / 3;
            if Instant::now() < due {
                let _ = timeout_at(due, self.fleet.refresh()).await;
                sleep_until(due).await;
            }
            match timeout_at(deadline, self.renew()).await {
                Ok(Ok(())) => renewed(self.deadline()),
                Ok(Err(failure)) if failure.kind() != Kind::NotFound => {
                    sleep_until(deadline.min(Instant::now() + RENEW_RETRY_DELAY)).await;
                    if Instant::now() >= deadline {
                        return;
                    }
                }
                _ => return,
            }
        }
    }

    /// Releases the lock for the next holder.
    pub(super) async fn release(&mut self) {
        let params = json!({"lease": self.number});
        let _ = timeout(RELEASE_TIMEOUT, self.fleet.call_any("end_lease", &params)).await;
    }
}

fn holder() -> String {
    let host = nix::unistd::gethostname().unwrap_or_default();
    format!("{}:{}", host.to_string_lossy(), std::process::id())
}

fn unconfirmed() -> Failure {
    Failure::new(
        Kind::Unavailable,
        "the lock was granted but not confirmed in time, so the command was not run",
        "check the voters with `roundel status`, then try again with a longer --ttl",
    )
}

fn held_by_other(name: &str) -> Failure {
    Failure::new(
        Kind::Unmet,
        format!("the lock '{name}' is held by another client"),
        format!(
            "add --wait 5m to wait for it, or run `roundel get strong/lock/{name}` to see the \
            holder"
        ),
    )
}
