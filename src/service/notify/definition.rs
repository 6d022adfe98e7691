//! Targets and expected writes, as they are stored in the program.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::format::Format;
use crate::setting::{Setting, Table};

pub(super) const TARGETS_MAX: usize = 8;
/// The longest time between two rounds.
const PERIOD_S_MAX: u64 = 10;

/// A URL that receives notifications. The fields are in their stored order.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct Target {
    /// A problem is sent once it has lasted this long.
    pub(super) after_s: u64,
    /// The fingerprint of a certificate that no authority has signed.
    pub(super) certificate: Option<String>,
    /// Names the outbox, so that a new target inherits nothing from one with the same name.
    pub(crate) id: String,
    pub(crate) name: String,
    pub(super) service: Format,
    pub(crate) url: String,
}

impl Setting for Target {
    const TABLE: Table = Table::TARGETS;
}

/// A bucket that should be written regularly.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Expectation {
    pub(super) bucket: String,
    pub(super) every_s: u64,
    /// The time of this definition, which counts for a bucket without files.
    pub(super) time_ms: u64,
}

impl Setting for Expectation {
    const TABLE: Table = Table::EXPECTATIONS;
}

/// All definitions for notifications.
pub(super) struct Definitions {
    pub(super) targets: Vec<Target>,
    pub(super) expectations: Vec<Expectation>,
}

impl Definitions {
    pub(super) fn is_empty(&self) -> bool {
        self.targets.is_empty() && self.expectations.is_empty()
    }

    /// Returns the time between two rounds.
    pub(super) fn period(&self) -> Duration {
        let delays = self.targets.iter().map(|it| it.after_s);
        let delays = delays.chain(self.expectations.iter().map(|it| it.every_s));
        Duration::from_secs((delays.min().unwrap_or(u64::MAX) / 8).clamp(1, PERIOD_S_MAX))
    }
}
