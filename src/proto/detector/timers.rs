//! foca's timers, coalesced so that an idle board wakes once per probe. Other periodic timers wait
//! for the next probe, and the timeout of an answered probe is run early.

use std::collections::BTreeMap;

use foca::Timer;

use super::Peer;
use roundel_base::id::Id;
use roundel_base::time::Time;

/// The armed timers, ordered by deadline.
#[derive(Debug, Default)]
pub(super) struct Timers {
    armed: BTreeMap<(Time, u64), Timer<Peer>>,
    sequence: u64,
}

impl Timers {
    pub(super) fn arm(&mut self, at: Time, timer: Timer<Peer>) {
        self.sequence += 1;
        self.armed.insert((at, self.sequence), timer);
    }

    /// Removes the timers that are due and returns them in the order that foca requires.
    pub(super) fn take_due(&mut self, now: Time) -> Vec<Timer<Peer>> {
        let later = self.armed.split_off(&(now, u64::MAX));
        let due = std::mem::replace(&mut self.armed, later);
        let mut due: Vec<_> = due.into_values().collect();
        due.sort();
        due
    }

    /// Returns whether a direct probe of the board is pending, with indirect probes to follow.
    pub(super) fn is_probed(&self, board: &Id) -> bool {
        self.armed.values().any(|timer| is_probe_of(timer, board))
    }

    /// Removes and returns the timer that ends the direct probe of the board.
    pub(super) fn take_probe_of(&mut self, board: &Id) -> Option<Timer<Peer>> {
        let mut armed = self.armed.iter();
        let (key, _) = armed.find(|(_, timer)| is_probe_of(timer, board))?;
        let key = *key;
        self.armed.remove(&key)
    }

    /// Returns when to wake for [`Timers::take_due`]: at the next probe timer, if there is one.
    pub(super) fn poll_timeout(&self) -> Option<Time> {
        let mut armed = self.armed.iter();
        let probe = armed.find(|(_, timer)| {
            matches!(
                timer,
                Timer::ProbeRandomMember(_) | Timer::SendIndirectProbe { .. }
            )
        });
        let next = probe.or_else(|| self.armed.first_key_value());
        next.map(|((at, _), _)| *at)
    }
}

fn is_probe_of(timer: &Timer<Peer>, board: &Id) -> bool {
    matches!(timer, Timer::SendIndirectProbe { probed_id, .. } if probed_id.id == *board)
}
