//! Tests of the checkers: bugs that a faulty driver, clock or store simulates from outside. They
//! show that a checker notices wrong output. `tests/mutant` removes rules from the product itself.

use std::collections::BTreeMap;

use roundel_base::id::Id;
use roundel_base::version::{Stamp, Version};
use roundel_proto::keyring::StoredKeyring;

/// The bug to simulate.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Mutant {
    /// No bug: the product as it is.
    #[default]
    None,
    /// The store reports a write as durable before it has synced.
    SyncSkipped,
    /// The driver forges the replicas' replies, so writes that never left the board are
    /// acknowledged.
    QuorumSkipped,
    /// Timestamps come from the wall clock, and stores keep whichever write arrives last.
    WallClock,
    /// A request that arrives twice is run twice.
    Duplicates,
    /// Stores drop tombstones as soon as they are written.
    TombstonesDropped,
    /// The driver reports a keyring as persisted without writing it.
    KeyringSkipped,
    /// A start reads the keyring without its revoked boards.
    RevocationsForgotten,
    /// A board removes every peer that seems offline from the roster.
    PlacementByLiveness,
    /// A new leader treats every lease as expired.
    LeasesForgotten,
    /// A deposed leader ends leases by its own timers, ignoring later renewals.
    LeasesOfThePast,
    /// A put ignores the condition that its lease is live.
    HeldIgnored,
    /// A transfer commits its record however long ago it last held its extents.
    HoldsIgnored,
    /// A freeing cycle considers only the extents that its leader knows.
    FiltersLost,
    /// A conditional write removes its claim without expecting the claim's revision.
    ClaimRemovedBlindly,
    /// A put resets the `create_revision` of its key.
    CreateRevisionReset,
    /// The pages of a reply that exceeds a frame are read at two revisions.
    PagesOfTwoRevisions,
    /// A page of events ends within a revision.
    RevisionSplit,
    /// The steps of a transaction before the one that fails are applied.
    TxnHalfApplied,
    /// The `version` of a key counts its puts before the entry `Raise`.
    VersionsBeforeRaise,
    /// A change of a merged value folds the board's lanes although only a quorum was read.
    FoldedAfterQuorum,
    /// A change extends the board's newest lane in the record, which need not be the last it wrote.
    ForgottenLaneExtended,
}

impl Mutant {
    /// The keyring as a start reads it under this mutant.
    pub fn read_keyring(self, stored: Option<StoredKeyring>) -> Option<StoredKeyring> {
        let mut stored = stored?;
        if self == Mutant::RevocationsForgotten {
            stored.revoked.clear();
        }
        Some(stored)
    }
}

/// Maps the timestamps of a board's own writes to its wall-clock time.
#[derive(Clone, Debug)]
pub struct Restamps {
    me: Id,
    changed: BTreeMap<Version, Version>,
}

impl Restamps {
    pub fn new(me: Id) -> Restamps {
        Restamps {
            me,
            changed: BTreeMap::new(),
        }
    }

    pub fn restamp(&mut self, version: Version, wall_ms: u64) -> Version {
        if version.node != self.me {
            return version;
        }
        let wanted = Version {
            stamp: Stamp::new(wall_ms, version.stamp.counter()),
            ..version
        };
        let changed = *self.changed.entry(version).or_insert(wanted);
        self.changed.insert(changed, changed);
        changed
    }
}
