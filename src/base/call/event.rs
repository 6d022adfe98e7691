//! Events of a board that are worth a line in a log.

use crate::endpoint::SocketAddr;
use crate::id::Id;
use crate::item::Key;
use crate::keys::Digits;
use crate::member::{ClusterId, RingMode, Standing};
use crate::owner::Credential;
use crate::strong::RecoverySource;
use crate::version::Version;

/// An event that a person may want to know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This board founded a cluster.
    Founded(ClusterId),
    /// This board joined a cluster.
    Joined(ClusterId),
    /// The ring that this board joined runs in a different mode than this board is configured for.
    ModeAdopted(RingMode),
    /// Two rings merged.
    Merged {
        /// The id of the surviving cluster.
        survivor: ClusterId,
        /// The id of the cluster that ended.
        ended: ClusterId,
    },
    /// A board was added to the roster.
    NodeAdded(Id),
    /// A board has left or was removed from the roster.
    NodeRemoved(Id, Standing),
    /// The detector suspects a board.
    NodeSuspected(Id),
    /// The detector declared a board down.
    NodeDown(Id),
    /// A board is back, or was seen for the first time.
    NodeUp(Id),
    /// Another board runs with a clone of this board's SD card.
    ClonedCard {
        /// The other board's address.
        endpoint: SocketAddr,
        /// This board lost the tie-break and must stop.
        yields: bool,
    },
    /// A key was written on both sides of a partition. The later write wins; for strong keys, the
    /// value of the surviving ring wins.
    Conflict {
        /// The conflicting key.
        key: Key,
        /// The winning version.
        kept: Version,
        /// The version that was lost.
        lost: Version,
    },
    /// The strong keys were recovered from this board's log, in a new epoch.
    Recovered {
        /// The condition of the log that this board had.
        from: RecoverySource,
        /// The number of strong keys recovered.
        keys: usize,
    },
    /// The ring's current owner credential was received from another board and must be stored.
    OwnerChanged(Credential),
    /// All boards of an automatically paired ring show this fingerprint.
    Fingerprint {
        /// The digits that the owner should compare.
        digits: Digits,
        /// The number of boards that show them.
        members: usize,
    },
    /// This board left; the process may end.
    Departed,
}
