//! Persistence of delays, which matters in a ring of one board and after a power cut of all boards.
//!
//! Starting, changing or ending a delay causes a write. Restarting a delay does not, as long as the
//! deadline moves no more than [`MARGIN`] past the stored one. A board that restores a delay adds
//! that margin, but never counts more than the whole duration. A restored delay may therefore end
//! late but never early, and a delay that is restarted constantly costs one write per margin.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use super::{Delays, Entry, Pending};
use crate::schedule::timer::is_clock_set;
use crate::schedule::{Scheduler, Wake};
use roundel_base::time::{Now, Time, UNSET_BELOW_MS};
use roundel_base::version::Stamp;
use roundel_wire::peer::schedule::DelayState;

/// How far restarting a delay may move its deadline past the stored one without a write.
const MARGIN: Duration = Duration::from_secs(600);
/// Changes within this time share one write.
const WRITE_TIME: Duration = Duration::from_secs(2);
/// A restored delay waits at least this long after the board starts, because other boards may know
/// that it has finished.
const RESTORED_TIME: Duration = Duration::from_secs(10);
/// How often a restored delay checks whether the wall clock has been set.
const CLOCK_TIME: Duration = Duration::from_secs(10);

/// The state of a pending delay on disk.
#[derive(Clone, Copy, Debug)]
pub(super) enum Disk {
    /// This deadline is stored.
    Due(Time),
    /// The disk has no deadline that covers a restart of the delay.
    Stale,
    /// The delay was read from disk, and the time without power has not been deducted yet.
    Restored {
        /// The wall clock when it was written.
        written_ms: u64,
        /// The longest time that can have been left then.
        left: Duration,
    },
}

/// The layout on disk.
#[derive(Serialize, Deserialize)]
struct Snapshot {
    wall_ms: u64,
    horizon: Stamp,
    states: Vec<DelayState>,
}

/// The state of the writes of all delays.
#[derive(Debug, Default)]
pub(super) struct Store {
    /// The last snapshot.
    bytes: Vec<u8>,
    /// No write is made before this.
    next: Time,
}

impl Pending {
    /// Deducts the time without power, once the wall clock is set. Returns when to try again.
    pub(super) fn apply_wall_clock(&mut self, now: Now) -> Option<Time> {
        let Disk::Restored { written_ms, left } = self.disk else {
            return None;
        };
        // A clock that is behind the snapshot has not been set since the start either.
        let Some(elapsed_ms) = now
            .wall
            .0
            .checked_sub(written_ms)
            .filter(|_| is_clock_set(now))
        else {
            return Some(now.time + CLOCK_TIME);
        };
        let left = left.saturating_sub(Duration::from_millis(elapsed_ms));
        (self.due, self.disk) = (self.due.min(now.time + left), Disk::Stale);
        None
    }
}

impl Delays {
    /// The bytes to store; empty in a ring that has never had a delay.
    pub(in crate::schedule) fn bytes(&self) -> &[u8] {
        &self.store.bytes
    }

    /// Restores the stored delays, on a board that booted at `started`.
    pub(in crate::schedule) fn restore(&mut self, started: Time, bytes: &[u8]) {
        let Ok(snapshot) = postcard::from_bytes::<Snapshot>(bytes) else {
            return;
        };
        (self.horizon, self.store.bytes) = (snapshot.horizon, bytes.to_vec());
        for state in snapshot.states {
            let pending = state.pending.filter(|(delay, _)| delay.is_valid());
            let pending = pending.map(|(delay, left_ms)| {
                let duration = Duration::from_millis(delay.duration_ms);
                let left = Duration::from_millis(left_ms).min(duration) + MARGIN;
                let written_ms = snapshot.wall_ms;
                Pending {
                    delay,
                    due: started + left.min(duration),
                    is_estimate: true,
                    not_before: started + RESTORED_TIME,
                    disk: match written_ms >= UNSET_BELOW_MS {
                        true => Disk::Restored { written_ms, left },
                        false => Disk::Stale,
                    },
                    wake: None,
                }
            });
            let version = state.version;
            self.entries.insert(state.name, Entry { version, pending });
        }
    }
}

impl Scheduler {
    /// Schedules a write, unless the disk covers the change from `old` to `new`.
    pub(super) fn store_change(
        &mut self,
        now: Time,
        old: Option<&Pending>,
        new: Option<&mut Pending>,
    ) {
        match (old, new) {
            (None, None) => {}
            (Some(old), Some(new))
                if old.delay == new.delay
                    && matches!(old.disk, Disk::Due(due) if new.due <= due + MARGIN) =>
            {
                new.disk = old.disk;
            }
            _ => {
                let next = &mut self.delays.store.next;
                *next = now.max(*next);
                self.wakes.insert((*next, Wake::StoreDelays));
            }
        }
    }

    /// Writes all delays.
    pub(in crate::schedule) fn store_delays(&mut self, now: Now) {
        let delays = &mut self.delays;
        if now.time < delays.store.next {
            return;
        }
        let entries = delays.entries.iter();
        let snapshot = Snapshot {
            wall_ms: now.wall.0,
            horizon: delays.horizon,
            states: entries.map(|(name, it)| it.state(now.time, name)).collect(),
        };
        delays.store = Store {
            bytes: postcard::to_vec(&snapshot).expect("postcard can encode every snapshot"),
            next: now.time + WRITE_TIME,
        };
        for pending in delays
            .entries
            .values_mut()
            .filter_map(|it| it.pending.as_mut())
        {
            if !matches!(pending.disk, Disk::Restored { .. }) {
                pending.disk = Disk::Due(pending.due);
            }
        }
        self.is_dirty = true;
    }
}
