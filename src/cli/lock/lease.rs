//! The lease of a lock, as its holder knows it: taken, renewed, given back.

use std::time::Duration;

use serde::Deserialize;
use serde_json::json;
use tokio::time::{Instant, sleep, sleep_until, timeout, timeout_at};

use super::Args;
use crate::failure::{Failure, Kind};
use crate::fleet::Fleet;
use crate::out::shown;

/// A board waits so long for a lock.
const WAIT_S_MAX: u64 = 30;
const ANSWER_TIME_MAX: Duration = Duration::from_secs(WAIT_S_MAX + 10);
/// A call that no board could answer is tried again after this.
const AGAIN_TIME: Duration = Duration::from_millis(500);
/// A lock that cannot be given back within this is left to its time.
const RETURN_TIME_MAX: Duration = Duration::from_secs(2);

#[derive(Debug, Deserialize)]
struct Granted {
    lease: u64,
}

/// A lock that is held.
pub(super) struct Lease {
    fleet: Fleet,
    pub(super) number: u64,
    ttl: Duration,
    /// Nobody else has it before then.
    until: Instant,
}

impl Lease {
    /// Takes the lock that the arguments name. More than a third of its time is left then.
    pub(super) async fn take(args: &Args) -> Result<Self, Failure> {
        let mut lease = Lease {
            fleet: Fleet::connect(&args.client, ANSWER_TIME_MAX).await?,
            number: 0,
            ttl: Duration::from_secs(args.ttl.as_secs()),
            until: Instant::now(),
        };
        let give_up = Instant::now() + args.wait.unwrap_or_default();
        loop {
            let Err(failure) = lease.ask(&args.name, give_up).await else {
                return Ok(lease);
            };
            match (failure.kind(), Instant::now() < give_up) {
                // It was over before this program heard of it.
                (Kind::NotFound, _) | (Kind::Unmet, true) => {}
                (Kind::Unavailable, true) => sleep(AGAIN_TIME).await,
                (Kind::Unmet, false) => return Err(taken(&shown(&args.name))),
                _ => return Err(failure),
            }
        }
    }

    async fn ask(&mut self, name: &str, give_up: Instant) -> Result<(), Failure> {
        let host = nix::unistd::gethostname().unwrap_or_default();
        let holder = format!("{}:{}", host.to_string_lossy(), std::process::id());
        // Rounded up: each attempt is written to the voters' cards.
        let left = give_up.saturating_duration_since(Instant::now());
        let wait_s = (left.as_secs_f64().ceil() as u64).min(WAIT_S_MAX);
        let ttl_s = self.ttl.as_secs();
        let params = json!({"name": name, "ttl_s": ttl_s, "wait_s": wait_s, "value": holder});
        let granted: Granted = self.fleet.call("take_lock", &params).await?;
        self.number = granted.lease;
        // It may have been granted at any time since it was asked for. A renewal tells how long it
        // is held.
        let renewed = timeout(self.ttl / 2, self.renew()).await;
        renewed.unwrap_or_else(|_| {
            Err(Failure::new(
                Kind::Unavailable,
                "the lock was granted, and no board confirmed it in time; nothing was run",
                "`roundel status` says who decides on locks; run it again, with a longer --ttl",
            ))
        })
    }

    async fn renew(&mut self) -> Result<(), Failure> {
        let asked = Instant::now();
        let params = json!({"lease": self.number});
        self.fleet.call_any("renew_lease", &params).await?;
        self.until = asked + self.ttl;
        Ok(())
    }

    /// Renews it until that fails. Returns how long it was sure to last from then on.
    pub(super) async fn keep(&mut self) -> Duration {
        let third = self.ttl / 3;
        loop {
            let last = self.until - third;
            sleep_until(last - third).await;
            match timeout_at(last, self.renew()).await {
                Ok(Ok(())) => continue,
                Ok(Err(failure)) if failure.kind() != Kind::NotFound => {
                    sleep_until(last.min(Instant::now() + AGAIN_TIME)).await;
                    if Instant::now() < last {
                        continue;
                    }
                }
                _ => {}
            }
            return self.until.saturating_duration_since(Instant::now());
        }
    }

    /// Frees the lock for the next holder.
    pub(super) async fn end(mut self) {
        let params = json!({"lease": self.number});
        let _ = timeout(RETURN_TIME_MAX, self.fleet.call_any("end_lease", &params)).await;
    }
}

fn taken(name: &str) -> Failure {
    Failure::new(
        Kind::Unmet,
        format!("another holds the lock '{name}'"),
        format!("`roundel get strong/lock/{name}` says who; --wait 5m waits for it"),
    )
}
