//! The lease of a lock, as its holder knows it: taken, renewed, given back.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep_until, timeout, timeout_at};

use super::Args;
use super::period::Period;
use crate::client::fleet::Fleet;
use crate::failure::{Failure, Kind};
use crate::output::out::shown;
use crate::supervisor::{Deadline, GRACE};

/// A board waits so long for a lock.
const WAIT_S_MAX: u64 = 30;
/// With `--once-per` a lock is waited for at least this long, so that a holder that started at the
/// same moment has recorded its run.
const RECORD_TIME: Duration = Duration::from_secs(2);
/// A renewal that no board could answer is tried again after this.
const AGAIN_TIME: Duration = Duration::from_millis(500);
/// A lock that cannot be given back within this is left to its time.
const RETURN_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Deserialize)]
struct Granted {
    lease: u64,
}

/// The result of asking for a lock.
pub(super) enum Taken {
    /// The command is to run.
    Held(Box<Lease>),
    /// The command has run in this period, as the sentence says.
    Skipped(String),
}

/// A lock that is held.
pub(super) struct Lease {
    fleet: Fleet,
    pub(super) number: u64,
    ttl: Duration,
    /// Nobody else has it before then.
    until: Instant,
    period: Option<Period>,
}

impl Lease {
    /// Takes the lock that the arguments name. More than a third of its time is left then.
    pub(super) async fn take(args: &Args) -> Result<Taken, Failure> {
        let period = args.once_per.map(|it| Period::new(&args.name, it));
        let give_up = Instant::now() + args.wait.unwrap_or_default();
        let mut lease = Lease {
            fleet: Fleet::connect_until(&args.client, Some(give_up)).await?,
            number: 0,
            ttl: Duration::from_secs(args.ttl.as_secs()),
            until: Instant::now(),
            period,
        };
        loop {
            let failure = match lease.attempt(&args.name, give_up).await {
                Ok(None) => return Ok(Taken::Held(Box::new(lease))),
                Ok(Some(reason)) => return Ok(Taken::Skipped(reason)),
                Err(failure) => failure,
            };
            match (failure.kind(), Instant::now() < give_up) {
                // It was over before this program heard of it.
                (Kind::NotFound, _) | (Kind::Unmet, true) => {}
                (Kind::Unavailable, true) => {
                    if timeout_at(give_up, lease.fleet.recover(&failure))
                        .await
                        .is_err()
                    {
                        return Err(failure);
                    }
                }
                (Kind::Unmet, false) => return Err(taken(&shown(&args.name))),
                _ => return Err(failure),
            }
        }
    }

    /// Takes the lock, or returns why the command is skipped.
    async fn attempt(&mut self, name: &str, give_up: Instant) -> Result<Option<String>, Failure> {
        if self.period.is_none() {
            return self.ask(name, give_up).await.map(|()| None);
        }
        if let Some(reason) = self.last_run().await? {
            return Ok(Some(reason));
        }
        if let Err(failure) = self
            .ask(name, give_up.max(Instant::now() + RECORD_TIME))
            .await
        {
            return match failure.kind() {
                Kind::Unmet => self.last_run().await?.map(Some).ok_or(failure),
                _ => Err(failure),
            };
        }
        let begun = self.begin_period().await;
        if !matches!(begun, Ok(None)) {
            self.end().await;
        }
        begun
    }

    async fn ask(&mut self, name: &str, give_up: Instant) -> Result<(), Failure> {
        let (ttl_s, holder) = (self.ttl.as_secs(), holder());
        let params =
            |wait_s| json!({"name": name, "ttl_s": ttl_s, "wait_s": wait_s, "value": holder});
        // Rounded up: each attempt is written to the voters' cards.
        let wait_s = || {
            let left = give_up.saturating_duration_since(Instant::now());
            (left.as_secs_f64().ceil() as u64).min(WAIT_S_MAX)
        };
        let granted: Granted = self.fleet.call_waiting("take_lock", wait_s, params).await?;
        self.number = granted.lease;
        // It may have been granted at any time since it was asked for. A renewal tells how long it
        // is held.
        let renewed = timeout(self.ttl / 2, self.renew()).await;
        renewed.unwrap_or_else(|_| Err(unconfirmed()))
    }

    async fn last_run(&mut self) -> Result<Option<String>, Failure> {
        match &self.period {
            Some(period) => period.last_run(&mut self.fleet).await,
            None => Ok(None),
        }
    }

    /// Records this run, unless a holder before this one has recorded its own.
    async fn begin_period(&mut self) -> Result<Option<String>, Failure> {
        let last = self.deadline().at;
        let last_run = timeout_at(last, self.last_run()).await;
        let last_run = last_run.unwrap_or_else(|_| Err(unconfirmed()))?;
        let (None, Some(period)) = (&last_run, &self.period) else {
            return Ok(last_run);
        };
        let begun = period.begin(&mut self.fleet, self.number, holder());
        let begun = timeout_at(last, begun).await;
        let begun = begun.unwrap_or_else(|_| Err(unconfirmed()));
        if begun.is_err() {
            self.cancel_period().await;
        }
        begun.map(|()| None)
    }

    /// Leaves the period to another device, because the command did not start.
    pub(super) async fn cancel_period(&mut self) {
        if let Some(period) = &self.period {
            let _ = timeout(RETURN_TIME_MAX, period.cancel(&mut self.fleet, self.number)).await;
        }
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        let asked = Instant::now();
        let params = json!({"lease": self.number});
        self.fleet.call_any("renew_lease", &params).await?;
        self.until = asked + self.ttl;
        Ok(())
    }

    /// Without a renewal the command is ended while a third of the lease is left, and killed
    /// within half of that third.
    pub(super) fn deadline(&self) -> Deadline {
        Deadline {
            at: self.until - self.ttl / 3,
            grace: GRACE.min(self.ttl / 6),
        }
    }

    /// Renews it until that fails, and passes each new deadline to `renewed`.
    pub(super) async fn keep(&mut self, renewed: impl Fn(Deadline)) {
        loop {
            let last = self.deadline().at;
            let due = last - self.ttl / 3;
            if Instant::now() < due {
                let _ = timeout_at(due, self.fleet.refresh()).await;
                sleep_until(due).await;
            }
            match timeout_at(last, self.renew()).await {
                Ok(Ok(())) => renewed(self.deadline()),
                Ok(Err(failure)) if failure.kind() != Kind::NotFound => {
                    sleep_until(last.min(Instant::now() + AGAIN_TIME)).await;
                    if Instant::now() >= last {
                        return;
                    }
                }
                _ => return,
            }
        }
    }

    /// Frees the lock for the next holder.
    pub(super) async fn end(&mut self) {
        let params = json!({"lease": self.number});
        let _ = timeout(RETURN_TIME_MAX, self.fleet.call_any("end_lease", &params)).await;
    }
}

fn holder() -> String {
    let host = nix::unistd::gethostname().unwrap_or_default();
    format!("{}:{}", host.to_string_lossy(), std::process::id())
}

fn unconfirmed() -> Failure {
    Failure::new(
        Kind::Unavailable,
        "the lock was granted, and no board confirmed it in time; nothing was run",
        "`roundel status` says who decides on locks; run it again, with a longer --ttl",
    )
}

fn taken(name: &str) -> Failure {
    Failure::new(
        Kind::Unmet,
        format!("another holds the lock '{name}'"),
        format!("`roundel get strong/lock/{name}` says who; --wait 5m waits for it"),
    )
}
