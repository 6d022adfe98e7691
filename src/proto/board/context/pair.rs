//! The decisions of the `pair` part, as the other parts apply them.

use std::time::Duration;

use super::Context;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::member::Standing;
use roundel_base::object::key;
use roundel_base::pair::{META_WRITTEN, PairState};
use roundel_base::store::{Batch, Change};
use roundel_wire::peer::PlacementDigest;

/// In a ring of two, the remaining board accepts writes alone after this time. Until then the other
/// board may just be restarting.
pub(in crate::board) const ALONE_TIME: Duration = Duration::from_secs(3);
/// The grace time of a joiner whose absence stops the files.
const JOINER_GRACE_TIME: Duration = Duration::from_secs(15);

/// One board of two that writes without the other.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(in crate::board) struct Lone {
    pub(in crate::board) survivor: Id,
    /// The board that is offline, or has resigned.
    pub(in crate::board) absent: Id,
}

/// The state of a ring of two.
#[derive(Debug, Default)]
pub(in crate::board) struct PairFlags {
    pub(in crate::board) state: PairState,
    pub(in crate::board) lone: Option<Lone>,
    /// The absent board is online, and has resigned for lack of room. It may still vote.
    pub(in crate::board) is_absent_full: bool,
    /// An online board is paired or mandated, so a listing that includes it is complete.
    pub(in crate::board) has_complete_replica: bool,
    /// No record of a file is exchanged, because a removal could replace a file that is needed.
    pub(in crate::board) is_guarded: bool,
    /// The peer, if writes without it are recorded.
    pub(in crate::board) tracked: Option<Id>,
    /// The board that may lack this one's writes of files.
    pub(in crate::board) written_without: Option<Id>,
    /// The boards with which the files were compared after the last such write, or in this rejoin.
    pub(in crate::board) compared: Vec<Id>,
}

/// Returns the digest of a request to the survivor alone, which it refuses once its peer is back.
pub(in crate::board) fn lone_digest(agreement: PlacementDigest) -> PlacementDigest {
    PlacementDigest(!agreement.0)
}

impl Context {
    /// Returns the two boards that hold the data, if there are exactly two. Joiners hold none yet.
    pub(in crate::board) fn pair_boards(&self) -> Option<[Id; 2]> {
        let roster = self.roster.as_ref().filter(|_| !self.is_partial())?;
        let mut all = roster
            .holders()
            .filter(|it| it.standing != Standing::Joining);
        let boards = [all.next()?.id, all.next()?.id];
        (all.next().is_none() && roster.cluster().copies >= 2).then_some(boards)
    }

    /// Returns the time after which the offline boards are removed. A single board cannot list its
    /// files while its joiner is offline, and can take no mandate either.
    pub(in crate::board) fn grace_time(&self) -> Duration {
        let is_joining = |id: &Id| self.standing_of(id) == Some(Standing::Joining);
        let holders = self.storage_members().filter(|id| !is_joining(id));
        match self.files.is_raised
            && holders.eq([self.me])
            && self.offline_members().iter().all(is_joining)
        {
            true => self.settings.grace_time.min(JOINER_GRACE_TIME),
            false => self.settings.grace_time,
        }
    }

    /// Returns the board of two that writes alone. Otherwise both would refuse every write, and no
    /// third board can have newer data. Until they reconnect, each write has one replica. Of two
    /// writes to a key, the later one wins.
    pub(in crate::board) fn lone(&self) -> Option<Lone> {
        if self.pair.lone.is_some() {
            return self.pair.lone;
        }
        let (survivor, mut members) = (self.me, self.storage_members());
        let absent = match [members.next(), members.next(), members.next()] {
            [Some(first), Some(second), None] if first == self.me => second,
            [Some(first), Some(second), None] if second == self.me => first,
            _ => return None,
        };
        let is_down = self
            .counters
            .is_down_for(self.now.time, &absent, ALONE_TIME);
        (self.settings.writes_alone && !self.is_partial() && is_down)
            .then_some(Lone { survivor, absent })
    }

    pub(in crate::board) fn may_write_alone(&self) -> bool {
        self.lone().is_some()
    }

    /// Returns the survivor, if it is the only replica of the files.
    pub(in crate::board) fn mandated_survivor(&self) -> Option<Id> {
        let is_mandated = matches!(self.pair.state, PairState::Mandated(_));
        let lone = self.pair.lone.filter(|_| is_mandated);
        lone.map(|it| it.survivor)
    }

    /// Returns whether a request of another board is for this one alone, or `None` if that board
    /// must try again.
    pub(in crate::board) fn check_request(
        &mut self,
        key: &Key,
        theirs: PlacementDigest,
    ) -> Option<bool> {
        let mine = self.agreement([key]);
        if theirs == mine {
            return (!(self.pair.is_guarded && key.is_own())).then_some(false);
        }
        let is_survivor = self.pair.lone.is_some_and(|it| it.survivor == self.me);
        (is_survivor && theirs == lone_digest(mine)).then_some(true)
    }

    /// Records, in the batch of a file that is written alone, that the peer lacks it.
    pub(in crate::board) fn note_lone_write(&mut self, key: &Key, batch: &mut Batch) {
        if let Some(peer) = self.pair.tracked
            && key::rest(key, key::OBJECTS).is_some()
        {
            self.pair.written_without = Some(peer);
            self.pair.compared.clear();
            batch.changes.insert(0, self.written_meta());
            self.notify(super::Notice::Pair);
        }
    }

    pub(in crate::board) fn written_meta(&self) -> Change {
        Change::Meta {
            name: META_WRITTEN,
            value: (self.pair.written_without).map(|id| id.as_bytes().to_vec().into()),
        }
    }
}
