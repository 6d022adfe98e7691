//! The service state of a board, and the boards that its ring has excluded.
//!
//! The layers share these values, but they are not part of the stable interface.
//! `proto/board/activity` computes them.

use crate::endpoint::Name;
use crate::id::Id;

/// The counter in which an overview carries the [`Activity`], unless the board serves.
const COUNTER: &str = "activity";

/// The service state of a board.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Activity {
    /// The board serves keys and files.
    #[default]
    Serves,
    /// The board cannot serve all keys and files, or is not admitted to its ring.
    Waits(Wait),
    /// A member has proved that the ring has revoked it.
    Out,
}

/// The condition for which a board waits.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wait {
    /// Its store, or a ring to be in.
    Ring,
    /// The owner's acceptance, because it was removed and has missed a new cluster key.
    Acceptance,
    /// Any board that has all the data.
    Data,
    /// The decision, within seconds, whether one board of two carries on alone.
    Decision,
    /// The other board of two, or the owner's word to carry on without it.
    Peer,
    /// The comparison of the files that two boards have each written alone.
    Comparison,
    /// Enough online boards to list the files.
    Quorum,
}

/// Each activity with its name in the API. The index is the value of [`COUNTER`].
const ALL: [(Activity, &str); 9] = [
    (Activity::Serves, "serves"),
    (Activity::Out, "out"),
    (Activity::Waits(Wait::Ring), "waits_for_ring"),
    (Activity::Waits(Wait::Acceptance), "waits_for_acceptance"),
    (Activity::Waits(Wait::Data), "waits_for_data"),
    (Activity::Waits(Wait::Decision), "waits_for_decision"),
    (Activity::Waits(Wait::Peer), "waits_for_peer"),
    (Activity::Waits(Wait::Comparison), "waits_for_comparison"),
    (Activity::Waits(Wait::Quorum), "waits_for_quorum"),
];

impl Activity {
    /// Returns the activity that the counters of an overview report.
    pub fn of(counters: &[(&str, u64)]) -> Self {
        let counter = counters.iter().find(|(name, _)| *name == COUNTER);
        let known = counter.and_then(|(_, index)| ALL.get(*index as usize));
        known.map_or(Activity::Serves, |(activity, _)| *activity)
    }

    /// Returns the counter that [`Activity::of`] reads.
    pub fn counter(self) -> Option<(&'static str, u64)> {
        (self != Activity::Serves).then(|| (COUNTER, self.index() as u64))
    }

    /// Returns the name in the API.
    pub fn as_str(self) -> &'static str {
        ALL[self.index()].1
    }

    fn index(self) -> usize {
        let index = ALL.iter().position(|(activity, _)| *activity == self);
        index.expect("every activity is listed")
    }
}

/// The reason why a board of this ring takes no part in it.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exclusion {
    /// The board has left or was removed.
    Removed,
    /// It is never admitted again.
    Revoked,
    /// It is a member, but has another cluster key.
    OtherKey,
}

/// A board that takes no part in its ring.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExcludedBoard {
    /// The board's id.
    pub id: Id,
    /// Its last name in the ring.
    pub name: Option<Name>,
    /// The reason.
    pub exclusion: Exclusion,
    /// It keeps trying to connect. That is not authenticated.
    pub is_running: bool,
}

/// The calls about cluster keys for which the released `Call` has no variant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum KeyCall {
    /// Rotates the cluster key, and ends all earlier ones at once.
    RotateNow,
    /// Confirms the ring, but only if every member takes the new cluster key.
    ConfirmAll,
    /// Closes a ring that is not confirmed, because it has an owner's files or password.
    Close,
    /// Lets a board pair that has waited for a search for files, which has found none.
    ResumePairing,
    /// Makes a board that is out a ring of its own.
    StartNewRing,
    /// Lists the [`ExcludedBoard`]s.
    Excluded,
    /// Lists the [`Outsiders`](crate::outsider::Outsiders).
    Outsiders,
}
