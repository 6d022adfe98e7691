//! A disk can fail without an error: a stalled USB adapter, for example, never completes a write.
//!
//! This module notices a disk that has stopped answering. It counts as failed until it answers
//! again.

use std::time::Duration;

use super::Integrity;
use crate::board::context::{Context, DataLoad, LoadPurpose};
use roundel_base::integrity::Probe;
use roundel_base::time::Time;

/// A disk that spins up needs up to 20 seconds.
const HUNG_TIME: Duration = Duration::from_secs(30);
const CHECK_INTERVAL: Duration = Duration::from_millis(500);
/// A longer time between two checks means that the process has stalled, and not its disk.
const CHECK_GAP_MAX: Duration = Duration::from_secs(10);

/// The oldest pending store and load, each with the time for which it has been the oldest.
#[derive(Debug, Default)]
pub(super) struct Hang {
    checked: Time,
    oldest: [(Option<u64>, Duration); 2],
}

impl Integrity {
    /// Returns whether the stores, and the loads, have stopped.
    pub(in crate::board) fn is_hung(&self) -> [bool; 2] {
        self.hang.oldest.map(|it| it.1 >= HUNG_TIME)
    }

    /// Checks the pending stores and loads. It needs no timer, since those of other parts suffice.
    pub(in crate::board) fn check_hang(&mut self, cx: &mut Context) {
        let gap = cx.now.time.since(self.hang.checked);
        if gap < CHECK_INTERVAL {
            return;
        }
        self.hang.checked = cx.now.time;
        // A step of a scrub may take long, and no other load waits for it.
        let load = cx.loads.iter().find(|it| {
            !matches!(
                it.1,
                LoadPurpose::Data(DataLoad::Scrub | DataLoad::Kept | DataLoad::Takeover)
            )
        });
        let ids = [
            cx.stores.iter().next().map(|it| it.0.0),
            load.map(|it| it.0.0),
        ];
        let before = self.is_hung();
        for (oldest, id) in self.hang.oldest.iter_mut().zip(ids) {
            *oldest = match id.is_some() && id == oldest.0 {
                true => (id, oldest.1 + gap.min(CHECK_GAP_MAX)),
                false => (id, Duration::ZERO),
            };
        }
        if self.is_hung() != before {
            self.probe(cx, Probe::Space);
            self.advance(cx);
        }
    }
}
