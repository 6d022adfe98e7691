//! Scheduler state that survives a power cut of all boards: the last firings of long timers and of
//! time-of-day timers.
//!
//! The named delays follow them in the same value.

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Scheduler;
use roundel_base::version::Version;

/// The format version: the first stored byte.
const LAYOUT: u8 = 1;

/// The persisted progress of a timer.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct StoredTimer {
    name: String,
    pub(super) version: Version,
    pub(super) number: u64,
    pub(super) has_fired: bool,
    /// The wall-clock time at which the timer last fired or started.
    pub(super) wall_ms: u64,
}

impl Scheduler {
    /// Restores the state that the store held when it opened. Unreadable data is ignored.
    pub fn restore(&mut self, bytes: &[u8]) {
        let (stored, delays): (Vec<StoredTimer>, &[u8]) = match bytes.split_first() {
            Some((&LAYOUT, rest)) => postcard::take_from_bytes(rest).unwrap_or_default(),
            _ => Default::default(),
        };
        self.delays.restore(self.started, delays);
        self.restored = stored.into_iter().map(|it| (it.name.clone(), it)).collect();
    }

    pub(super) fn to_bytes(&self) -> Bytes {
        let timers = self
            .rules
            .iter()
            .filter(|(_, it)| it.countdown.is_persisted);
        let stored = timers.map(|(name, it)| StoredTimer {
            name: name.clone(),
            version: it.version,
            number: it.countdown.number,
            has_fired: it.countdown.has_fired,
            wall_ms: it.countdown.wall_ms,
        });
        let stored: Vec<StoredTimer> = stored.collect();
        let bytes = postcard::to_vec(&(LAYOUT, stored));
        let mut bytes = bytes.expect("postcard can encode every stored timer");
        bytes.extend(self.delays.bytes());
        bytes.into()
    }
}
