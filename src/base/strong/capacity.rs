//! The capacity of the strong keys, and how much of it is in use.

use std::fmt;

use serde::{Deserialize, Serialize};

/// A board warns when this share of a limit is in use.
const WARNING_PERCENT: u64 = 80;

/// One of the limits of the strong keys.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Limit {
    /// The number of keys.
    Keys,
    /// The total bytes of all keys and values.
    Bytes,
    /// The number of leases. Each key with a time to live has one.
    Leases,
}

impl Limit {
    /// All limits.
    pub const ALL: [Limit; 3] = [Limit::Keys, Limit::Bytes, Limit::Leases];

    /// The limit's value. It affects the results of log entries, so it must be the same in every
    /// release.
    pub const fn max(self) -> u64 {
        match self {
            Limit::Keys => 16_384,
            Limit::Bytes => 8 * 1_024 * 1_024,
            Limit::Leases => 4_096,
        }
    }

    /// The part of the maximum that only locks can use.
    pub const fn reserved(self) -> u64 {
        match self {
            Limit::Keys | Limit::Leases => 64,
            Limit::Bytes => 64 * 1_024,
        }
    }

    /// Tells the owner how to make room.
    pub const fn remedy(self) -> &'static str {
        match self {
            Limit::Keys => "remove strong keys that are no longer needed",
            Limit::Bytes => "remove large strong keys, or store their values under other names",
            Limit::Leases => "remove keys that have a ttl, or put them with a shorter one",
        }
    }
}

impl fmt::Display for Limit {
    /// Writes the maximum with its unit.
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (max, reserved) = (self.max(), self.reserved());
        match self {
            Limit::Keys => write!(f, "{max} keys ({reserved} are reserved for locks)"),
            Limit::Bytes => {
                let (max, reserved) = (max >> 20, reserved >> 10);
                write!(f, "{max} MiB ({reserved} KiB are reserved for locks)")
            }
            Limit::Leases => write!(
                f,
                "{max} leases (each key with a ttl has one; {reserved} are reserved for locks)"
            ),
        }
    }
}

/// A number of keys, bytes and leases, as they count against each [`Limit`].
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Usage {
    /// The number of keys.
    pub keys: u64,
    /// The total bytes of the keys and values.
    pub bytes: u64,
    /// The number of leases.
    pub leases: u64,
}

impl Usage {
    /// The amount that counts against a limit.
    pub fn of(&self, limit: Limit) -> u64 {
        match limit {
            Limit::Keys => self.keys,
            Limit::Bytes => self.bytes,
            Limit::Leases => self.leases,
        }
    }

    /// Returns the percentage of a limit that is in use, if that calls for a warning.
    pub fn warning(&self, limit: Limit) -> Option<u64> {
        let percent = self.of(limit).saturating_mul(100) / limit.max();
        (percent >= WARNING_PERCENT).then_some(percent)
    }

    /// The sum of both amounts.
    #[must_use]
    pub fn plus(self, other: Usage) -> Usage {
        self.combine(other, u64::saturating_add)
    }

    /// The difference of both amounts, and zero where it would be negative.
    #[must_use]
    pub fn minus(self, other: Usage) -> Usage {
        self.combine(other, u64::saturating_sub)
    }

    fn combine(self, other: Usage, operation: impl Fn(u64, u64) -> u64) -> Usage {
        Usage {
            keys: operation(self.keys, other.keys),
            bytes: operation(self.bytes, other.bytes),
            leases: operation(self.leases, other.leases),
        }
    }
}
