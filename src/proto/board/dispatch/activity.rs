//! Decides what this board does now: it serves, it waits, or it is out.
//!
//! Calls, the election of the ring's address, and the overview all start from this value.

use std::time::Duration;

use super::own::uses_own_keys;
use crate::board::{Board, Phase};
use roundel_base::activity::{Activity, Wait};
use roundel_base::call::{Call, CallError, StrongCall};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::Standing;
use roundel_base::object::history::HistoryCall;
use roundel_base::object::{FileCall, key};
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
            (Activity::Out | Activity::Waits(Wait::Choice), _) => Front::Other,
            _ if self.trust.defers_to_former_ring() => Front::Other,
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
            Some(Activity::Waits(Wait::Choice)) if is_write(call) => {
                "a removal by hand has made two rings, and this one takes no writes; choose \
                 Accept on the web page of the ring that you want to keep, or see `roundel status`"
            }
            Some(Activity::Waits(Wait::Choice))
                if matches!(call, Call::Forget { .. } | Call::CarryOn) =>
            {
                "the other boards are running, but a removal by hand has made two rings; choose \
                 Accept on the web page of the ring that you want to keep, or see `roundel status`"
            }
            // The name that the client uses may turn out to mean another bucket.
            _ if self.is_naming_buckets() && writes_file(call) => {
                "this board is adding its buckets to the ring that it has joined; try again in a \
                 minute"
            }
            _ => return Ok(()),
        };
        Err(CallError::unavailable(reason))
    }

    fn is_naming_buckets(&self) -> bool {
        let data = &self.cx.data;
        data.is_importing || self.cx.now.time < data.renamed_until
    }

    /// Returns the activity if it refuses calls. Every call asks, so this visits no member.
    fn refusing(&self) -> Option<Activity> {
        if self.trust.is_out() {
            return Some(Activity::Out);
        } else if self.trust.awaits_choice(&self.cx) {
            return Some(Activity::Waits(Wait::Choice));
        }
        (self.cx.pair.state == PairState::Comparing).then_some(Activity::Waits(Wait::Comparison))
    }

    fn awaited(&self) -> Option<Wait> {
        let cx = &self.cx;
        if self.trust.awaits_acceptance(&self.cx) {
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

/// Returns the ordinary or own key that a call writes.
fn written_key(call: &Call) -> Option<&Key> {
    match call {
        Call::Put { key, .. } | Call::Remove { key, .. } | Call::Mutate { key, .. } => Some(key),
        Call::File(
            FileCall::WriteStrictly(item) | FileCall::History(HistoryCall::WriteAt(item)),
        ) => Some(&item.key),
        _ => None,
    }
}

fn writes_file(call: &Call) -> bool {
    let is_below = |letter| written_key(call).is_some_and(|it| key::rest(it, letter).is_some());
    is_below(key::OBJECTS) || is_below(key::BUCKETS)
}

fn is_write(call: &Call) -> bool {
    match call {
        Call::Strong(
            StrongCall::Transact(_) | StrongCall::Write { .. } | StrongCall::Lock { .. },
        ) => true,
        Call::Strong(StrongCall::Etcd(call)) => call.is_write(),
        _ => written_key(call).is_some(),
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
