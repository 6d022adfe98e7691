//! Targets and expected writes, as they are stored in the program.
//!
//! They have the kind of webhooks. Older releases replicate them, and skip them as unreadable.

use std::time::Duration;

use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};

use roundel_base::program::{Namespace, Program, Slot};

use super::format::Format;

/// The prefixes of the slots.
pub(super) const TARGET: &str = "notify/";
pub(super) const EXPECTATION: &str = "expect/";
/// The longest time between two rounds.
const PERIOD_S_MAX: u64 = 10;

/// A URL that receives notifications.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Target {
    pub(super) name: String,
    /// Names the outbox, so that a new target inherits nothing from one with the same name.
    pub(super) id: String,
    pub(super) url: String,
    pub(super) service: Format,
    /// A problem is sent once it has lasted this long.
    pub(super) after_s: u64,
    /// The fingerprint of a certificate that no authority has signed.
    pub(super) certificate: Option<String>,
}

/// A bucket that should be written regularly.
#[derive(Clone, Serialize, Deserialize)]
pub(super) struct Expectation {
    pub(super) bucket: String,
    pub(super) every_s: u64,
    /// The time of this definition, which counts for a bucket without files.
    pub(super) time_ms: u64,
}

/// All definitions for notifications.
pub(super) struct Definitions {
    pub(super) targets: Vec<Target>,
    pub(super) expectations: Vec<Expectation>,
}

impl Definitions {
    pub(super) fn read(program: &Program) -> Self {
        Definitions {
            targets: read_all(program, TARGET),
            expectations: read_all(program, EXPECTATION),
        }
    }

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

pub(super) fn slot(prefix: &str, name: &str) -> Slot {
    Slot {
        shelf: Namespace::Setting,
        name: format!("{prefix}{name}"),
    }
}

fn read_all<T: DeserializeOwned>(program: &Program, prefix: &str) -> Vec<T> {
    let is_own = |slot: &Slot| slot.shelf == Namespace::Setting && slot.name.starts_with(prefix);
    let own = program.definitions().filter(|it| is_own(it.0));
    own.filter_map(|it| serde_json::from_str(&it.1.text).ok())
        .collect()
}
