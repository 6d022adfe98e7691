//! `--once-per`: a record of the last run keeps other devices from running in the same period.
//!
//! The record is a strong key that expires after nine tenths of the period. The leader's clock thus
//! measures the period, and no two clocks are compared. The last tenth allows the next cron run to
//! come early, including the hour that a day loses to daylight saving time.
//!
//! A leader change or a power cut makes a key expire late. The record therefore also holds the
//! clock readings of the device that wrote it, and that device ignores it once they are old enough.

use std::fs;
use std::time::{Duration, Instant};

use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::client::fleet::Fleet;
use crate::client::item::Found;
use crate::failure::{Failure, Kind};
use crate::output::out::escaped;
use crate::{span, system};
use roundel_base::id::Id;
use roundel_base::strong::LOCKS;

/// A TTL is at least one whole second, and has to end before the period does.
const PERIOD_MIN: Duration = Duration::from_secs(2);
/// The maximum TTL of a key.
const PERIOD_MAX: Duration = Duration::from_secs(30 * 86_400);

/// The period of one lock, for one invocation.
pub(super) struct Period {
    key: String,
    length: Duration,
    invoked: Instant,
    /// A random id that recognises this invocation's own record after a lost reply.
    invocation: Option<u32>,
}

/// The record of a run.
#[derive(Debug, Serialize, Deserialize)]
struct RunRecord {
    /// The client that ran the command.
    holder: String,
    invocation: Option<u32>,
    ttl_s: u64,
    clocks: Clocks,
}

/// A snapshot of one device's clocks.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Clocks {
    /// Identifies the device, and thus its wall clock.
    device: Option<Id>,
    wall_ms: u64,
    /// Identifies one boot of the device, and thus its uptime clock.
    boot: Option<Id>,
    uptime_ms: u64,
}

/// Parses the argument of `--once-per`.
pub(super) fn parse(text: &str) -> Result<Duration, String> {
    let length = Some(span::parse(text)?).filter(|it| (PERIOD_MIN..=PERIOD_MAX).contains(it));
    length.ok_or_else(|| "the period must be between 2s and 30d".to_owned())
}

impl Period {
    pub(super) fn new(lock: &str, length: Duration) -> Self {
        Period {
            // Under the lock prefix, so that a backup does not restore it.
            key: format!("{LOCKS}once-per/{lock}"),
            length,
            invoked: Instant::now(),
            invocation: getrandom::u32().ok(),
        }
    }

    /// Returns a message for the user if the command has already run in this period.
    pub(super) async fn last_run(&self, fleet: &mut Fleet) -> Result<Option<String>, Failure> {
        let reply: Found = match fleet.call_hedged("get", &json!({"key": self.key})).await {
            Err(failure) if failure.kind() == Kind::NotFound => return Ok(None),
            reply => reply?,
        };
        let key = escaped(&self.key);
        let run = reply
            .value
            .and_then(|it| serde_json::from_str(it.get()).ok());
        let run: RunRecord = run.ok_or_else(|| {
            Failure::new(
                Kind::Failed,
                format!("{key} does not contain a valid --once-per record"),
                format!("remove it with `roundel remove {key}`, or use another lock name"),
            )
        })?;
        let is_own = run.invocation.is_some() && run.invocation == self.invocation;
        Ok((!is_own && !run.has_expired(&Clocks::read())).then(|| {
            format!(
                "skipped: {} already ran the command in this period (`roundel remove {key}` resets \
                 the period)",
                escaped(&run.holder)
            )
        }))
    }

    /// Records a run. The lock must be held under `lease`.
    pub(super) async fn begin(
        &self,
        fleet: &mut Fleet,
        lease: u64,
        holder: String,
    ) -> Result<(), Failure> {
        let ttl_s = ttl_s(self.length, self.invoked.elapsed());
        let run = RunRecord {
            holder,
            invocation: self.invocation,
            ttl_s,
            clocks: Clocks::read(),
        };
        let params = json!({"key": self.key, "value": run, "ttl_s": ttl_s, "held": lease});
        fleet.call_any("put", &params).await
    }

    /// Removes the record of a command that did not start, so that another device can run it.
    pub(super) async fn cancel(&self, fleet: &mut Fleet, lease: u64) {
        let params = json!({"key": self.key, "held": lease});
        // If this fails, the period passes without a run. The caller reports why the command did
        // not start.
        let _ = fleet.call_any("remove", &params).await;
    }
}

/// Returns the record's TTL. The period counts from the invocation; otherwise a wait for the lock
/// would make the next scheduled run be skipped. A long wait counts only in part, because others
/// that waited as long must still find the record.
fn ttl_s(period: Duration, waited: Duration) -> u64 {
    (period * 9 / 10 - waited.min(period / 2)).as_secs().max(1)
}

impl RunRecord {
    /// Returns whether this device's clocks prove that the record should have expired.
    fn has_expired(&self, now: &Clocks) -> bool {
        let then = &self.clocks;
        let elapsed_ms = if then.boot.is_some() && then.boot == now.boot {
            now.uptime_ms.saturating_sub(then.uptime_ms)
        } else if then.device.is_some() && then.device == now.device {
            // Clones of an SD card share a machine id. If this device wrote the record in an
            // earlier boot, its uptime is less than the time that has passed since.
            let elapsed_ms = now.wall_ms.saturating_sub(then.wall_ms);
            if elapsed_ms > now.uptime_ms {
                elapsed_ms
            } else {
                0
            }
        } else {
            0
        };
        elapsed_ms / 1_000 >= self.ttl_s.max(1)
    }
}

impl Clocks {
    fn read() -> Self {
        // Containers share their host's id files, but may have their own clocks.
        let host = nix::unistd::gethostname().unwrap_or_default();
        let namespace = fs::read_link("/proc/self/ns/time").unwrap_or_default();
        let identity = |file: &str| {
            let text = fs::read_to_string(file).ok().filter(|it| !it.is_empty())?;
            Some(Id::of(format!("{host:?} {namespace:?} {text}").as_bytes()))
        };
        let uptime = fs::read_to_string("/proc/uptime").unwrap_or_default();
        let uptime_s = uptime
            .split(' ')
            .next()
            .and_then(|it| it.parse::<f64>().ok());
        Clocks {
            device: uptime_s.and_then(|_| identity("/etc/machine-id")),
            wall_ms: system::now().as_millis() as u64,
            boot: uptime_s.and_then(|_| identity("/proc/sys/kernel/random/boot_id")),
            uptime_ms: (uptime_s.unwrap_or(0.0) * 1_000.0) as u64,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const HOUR_S: u64 = 3_600;

    fn clocks(device: &str, boot: &str, wall_h: u64, uptime_h: u64) -> Clocks {
        Clocks {
            device: Some(Id::of(device.as_bytes())),
            wall_ms: wall_h * HOUR_S * 1_000,
            boot: Some(Id::of(boot.as_bytes())),
            uptime_ms: uptime_h * HOUR_S * 1_000,
        }
    }

    #[test]
    fn record_expires_before_next_run_despite_waiting() {
        for period_s in [2, 3, 10, 60, HOUR_S, 24 * HOUR_S, PERIOD_MAX.as_secs()] {
            let period = Duration::from_secs(period_s);
            for waited in (0..=4).map(|tenths| period * tenths / 10) {
                let ttl = Duration::from_secs(ttl_s(period, waited));
                assert!(waited + ttl <= period * 9 / 10, "{period:?} {waited:?}");
            }
            assert!(ttl_s(period, 5 * period) >= period_s / 3);
        }
        let day = Duration::from_secs(24 * HOUR_S);
        assert!((21 * HOUR_S..23 * HOUR_S).contains(&ttl_s(day, Duration::ZERO)));
    }

    #[test]
    fn only_the_writing_device_can_expire_a_record_early() {
        let run = RunRecord {
            holder: String::new(),
            invocation: None,
            ttl_s: 21 * HOUR_S,
            clocks: clocks("attic", "1", 100, 50),
        };
        for (now, has_expired, case) in [
            (clocks("attic", "1", 101, 51), false, "an hour later"),
            (clocks("attic", "1", 124, 74), true, "a day later"),
            (clocks("attic", "1", 900, 51), false, "clock set forward"),
            (clocks("attic", "1", 0, 74), true, "clock set back"),
            (clocks("attic", "2", 124, 3), true, "a day, and a reboot"),
            (clocks("attic", "2", 102, 1), false, "a reboot"),
            (clocks("attic", "3", 124, 60), false, "a copied card"),
            (clocks("cellar", "4", 900, 500), false, "another device"),
        ] {
            assert_eq!(run.has_expired(&now), has_expired, "{case}");
        }
    }
}
