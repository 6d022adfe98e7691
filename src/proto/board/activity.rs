//! Decides what this board does now: it serves, it waits, or it is out.
//!
//! Calls, the election of the ring's address, and the overview all start from this value.

use std::time::Duration;

use super::own::uses_own_keys;
use super::{Board, Phase};
use roundel_base::activity::{Activity, Wait};
use roundel_base::call::{Call, CallError};
use roundel_base::id::Id;
use roundel_base::member::Standing;
use roundel_base::pair::{Front, PairState};

/// One board of two knows by then whether it waits, which has a gentler remedy than a removal.
const DECISION_TIME: Duration = Duration::from_secs(5);

impl Board {
    /// Returns what this board does now.
    pub fn activity(&self) -> Activity {
        let waits = || self.awaited().map(Activity::Waits);
        self.refusing().or_else(waits).unwrap_or(Activity::Serves)
    }

    /// Returns this board's part in serving the ring's name and address.
    pub fn front(&self) -> Front {
        match (self.activity(), self.pair.front(&self.cx)) {
            (Activity::Out, _) => Front::Other,
            _ if self.defers_to_former_ring() => Front::Other,
            (Activity::Waits(Wait::Acceptance), Front::Serving) => Front::Yielding,
            (_, elected) => elected,
        }
    }

    /// Fails if the activity rules a call out. Otherwise the call's own quorum decides.
    pub(super) fn check_activity(&self, call: &Call) -> Result<(), CallError> {
        let reason = match self.refusing() {
            Some(Activity::Out) if !is_allowed_when_out(call) => {
                "this board was revoked, and serves nothing; use another board of the ring. \
                 `roundel status` says how to use this one again"
            }
            Some(Activity::Waits(Wait::Comparison)) if uses_own_keys(call) => {
                "the boards are comparing the files that each has written alone; try again in a \
                 minute"
            }
            _ => return Ok(()),
        };
        Err(CallError::unavailable(reason))
    }

    /// Returns the activity if it refuses calls. Every call asks, so this visits no member.
    fn refusing(&self) -> Option<Activity> {
        if self.is_out() {
            return Some(Activity::Out);
        }
        (self.cx.pair.state == PairState::Comparing).then_some(Activity::Waits(Wait::Comparison))
    }

    fn awaited(&self) -> Option<Wait> {
        let cx = &self.cx;
        if self.awaits_acceptance() {
            return Some(Wait::Acceptance);
        } else if cx.phase != Phase::Joined {
            return Some(Wait::Ring);
        }
        let is_holder = |id: &Id| cx.standing_of(id) != Some(Standing::Joining);
        let holder_count = cx.storage_members().filter(is_holder).count();
        let (offline, offline_joiners): (Vec<Id>, Vec<Id>) =
            cx.offline_storage_peers().into_iter().partition(is_holder);
        let is_decided = |id: &Id| {
            let since = cx.counters.since.get(id).unwrap_or(&cx.started);
            cx.now.time.since(*since) >= DECISION_TIME
        };
        let lacks_quorum = offline.len() > usize::from(holder_count > 2)
            || (holder_count == 1 && offline_joiners.iter().any(is_decided));
        match cx.pair.state {
            _ if offline.len() == holder_count => Some(Wait::Data),
            PairState::Waiting { .. } => Some(Wait::Peer),
            PairState::Deciding => Some(Wait::Decision),
            PairState::Mandated(_) => None,
            _ if holder_count == 2 && !offline.iter().all(is_decided) => Some(Wait::Decision),
            _ => (lacks_quorum && cx.files.is_raised).then_some(Wait::Quorum),
        }
    }
}

/// A board that is out reports its state, stops, and starts afresh.
fn is_allowed_when_out(call: &Call) -> bool {
    matches!(
        call,
        Call::Overview
            | Call::KeyState
            | Call::Pause
            | Call::AskIn
            | Call::TestUplink
            | Call::StartNewRing
            | Call::Excluded
            | Call::CloseRing
    )
}
