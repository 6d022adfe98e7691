//! Limits of a single request on strong keys, and the constructors that enforce them.
//!
//! Every front end builds its requests with these constructors. The limits of the strong keys as a
//! whole are in [`capacity`](super::capacity).

use std::ops::RangeInclusive;
use std::time::Duration;

use super::request::{Condition, LeaseBinding, Step, Transaction};
use crate::limit;

/// The maximum number of steps and conditions in a transaction.
pub const STEPS_MAX: usize = 64;
/// The range of a key's time to live in seconds: up to thirty days.
pub const TTL_S: RangeInclusive<u64> = 1..=30 * 86_400;
/// The range of a lock's lease time in seconds.
pub const LOCK_TTL_S: RangeInclusive<u64> = 5..=3_600;
const LOCK_TTL_S_DEFAULT: u32 = 15;
/// The range of the time for which a call waits for a lock, in seconds.
pub const LOCK_WAIT_S: RangeInclusive<u64> = 0..=30;
/// The range of the time for which a watch waits for a change, in seconds.
pub const WATCH_WAIT_S: RangeInclusive<u64> = 0..=60;
const WATCH_WAIT_S_DEFAULT: u64 = 30;

/// A number of seconds lies outside its range.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error("parameter '{name}' must be a whole number from {min} to {max}")]
pub struct OutOfRange {
    /// The name of the parameter.
    pub name: &'static str,
    /// The smallest valid value.
    pub min: u64,
    /// The largest valid value.
    pub max: u64,
}

/// A transaction has too many steps and conditions, or too many bytes of values.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a transaction is limited to {STEPS_MAX} steps and conditions and {kib} KiB of values; split \
     it",
    kib = limit::VALUE_BYTES_MAX / 1_024
)]
pub struct TransactionTooLarge {
    /// The number of steps and conditions.
    pub steps: usize,
    /// The total bytes of the values.
    pub bytes: usize,
}

impl Transaction {
    /// Creates a transaction that runs `then` if all conditions hold, and `otherwise` if not.
    ///
    /// # Errors
    /// When it has more than [`STEPS_MAX`] steps and conditions, or its values together exceed
    /// [`limit::VALUE_BYTES_MAX`]. Both branches count.
    pub fn new(
        conditions: Vec<Condition>,
        then: Vec<Step>,
        otherwise: Vec<Step>,
    ) -> Result<Self, TransactionTooLarge> {
        let steps = conditions.len() + then.len() + otherwise.len();
        let transaction = Transaction {
            conditions,
            then,
            otherwise,
        };
        let bytes = transaction.value_bytes();
        match steps > STEPS_MAX || bytes > limit::VALUE_BYTES_MAX {
            true => Err(TransactionTooLarge { steps, bytes }),
            false => Ok(transaction),
        }
    }

    /// Returns the bytes of the values in both branches.
    pub fn value_bytes(&self) -> usize {
        let bytes = |step: &Step| match step {
            Step::Put(_, value, _) => value.bytes().len(),
            Step::Get(_) | Step::Remove(_) => 0,
        };
        self.then.iter().chain(&self.otherwise).map(bytes).sum()
    }
}

impl LeaseBinding {
    /// Binds a value to a new lease of `ttl_s` seconds.
    ///
    /// # Errors
    /// When `ttl_s` lies outside [`TTL_S`].
    pub fn with_ttl(ttl_s: u64) -> Result<Self, OutOfRange> {
        check("ttl_s", ttl_s, TTL_S).map(|ttl_s| LeaseBinding::Granted(ttl_s as u32))
    }
}

/// Returns the lease time of a lock in seconds; 15 if none is requested.
///
/// # Errors
/// When `ttl_s` lies outside [`LOCK_TTL_S`].
pub fn lock_ttl_s(ttl_s: Option<u64>) -> Result<u32, OutOfRange> {
    let ttl_s = ttl_s.unwrap_or(LOCK_TTL_S_DEFAULT.into());
    check("ttl_s", ttl_s, LOCK_TTL_S).map(|ttl_s| ttl_s as u32)
}

/// Returns how long a call waits for a lock; not at all if no time is requested.
///
/// # Errors
/// When `wait_s` lies outside [`LOCK_WAIT_S`].
pub fn lock_wait(wait_s: Option<u64>) -> Result<Duration, OutOfRange> {
    check("wait_s", wait_s.unwrap_or(0), LOCK_WAIT_S).map(Duration::from_secs)
}

/// Returns how long a watch waits for a change; 30 seconds if no time is requested.
///
/// # Errors
/// When `wait_s` lies outside [`WATCH_WAIT_S`].
pub fn watch_wait(wait_s: Option<u64>) -> Result<Duration, OutOfRange> {
    check(
        "wait_s",
        wait_s.unwrap_or(WATCH_WAIT_S_DEFAULT),
        WATCH_WAIT_S,
    )
    .map(Duration::from_secs)
}

fn check(name: &'static str, value: u64, range: RangeInclusive<u64>) -> Result<u64, OutOfRange> {
    let (min, max) = (*range.start(), *range.end());
    match range.contains(&value) {
        true => Ok(value),
        false => Err(OutOfRange { name, min, max }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::item::{Key, Value};
    use crate::strong::request::Revision;

    fn put(bytes: usize) -> Step {
        let value = Value::Binary(vec![0; bytes].into());
        Step::Put(Key::new("strong/a").unwrap(), value, LeaseBinding::Free)
    }

    #[test]
    fn conditions_and_both_branches_count_towards_the_limits() {
        let held = || vec![Condition::Held(Revision(1)); 2];
        assert!(Transaction::new(held(), vec![put(0); 31], vec![put(0); 31]).is_ok());
        let error = Transaction::new(held(), vec![put(0); 31], vec![put(0); 32]).unwrap_err();
        assert_eq!(
            error.to_string(),
            "a transaction is limited to 64 steps and conditions and 512 KiB of values; split it"
        );
        let half = limit::VALUE_BYTES_MAX / 2;
        assert!(Transaction::new(vec![], vec![put(half)], vec![put(half)]).is_ok());
        assert!(Transaction::new(vec![], vec![put(half)], vec![put(half + 1)]).is_err());
    }

    #[test]
    fn times_are_checked_at_both_ends_and_have_defaults() {
        assert_eq!(LeaseBinding::with_ttl(1), Ok(LeaseBinding::Granted(1)));
        assert_eq!(
            LeaseBinding::with_ttl(2_592_000),
            Ok(LeaseBinding::Granted(2_592_000))
        );
        for ttl_s in [0, 2_592_001, u64::MAX] {
            let text = LeaseBinding::with_ttl(ttl_s).unwrap_err().to_string();
            assert_eq!(
                text,
                "parameter 'ttl_s' must be a whole number from 1 to 2592000"
            );
        }
        let ttls = [None, Some(4), Some(5), Some(3_600), Some(3_601)];
        let expected = [Some(15), None, Some(5), Some(3_600), None];
        assert_eq!(ttls.map(|it| lock_ttl_s(it).ok()), expected);
        assert_eq!(lock_wait(None), Ok(Duration::ZERO));
        assert!(lock_wait(Some(30)).is_ok() && lock_wait(Some(31)).is_err());
        assert_eq!(watch_wait(None), Ok(Duration::from_secs(30)));
        assert!(watch_wait(Some(60)).is_ok() && watch_wait(Some(61)).is_err());
    }
}
