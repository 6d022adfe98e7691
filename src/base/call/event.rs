//! Events of a board that are worth a line in a log.

use crate::endpoint::SocketAddr;
use crate::id::Id;
use crate::item::Key;
use crate::keys::Digits;
use crate::member::{ClusterId, RingMode, Standing};
use crate::owner::Credential;
use crate::strong::Salvage;
use crate::version::Version;

/// An event that a person may want to know of.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Event {
    /// This board founded a cluster.
    Founded(ClusterId),
    /// This board joined one.
    Joined(ClusterId),
    /// The ring this board joined runs in another mode than this board would found one in.
    ModeAdopted(RingMode),
    /// Two rings became one.
    Merged {
        /// The id that survives.
        survivor: ClusterId,
        /// The one that ended.
        ended: ClusterId,
    },
    /// A board came into the roster.
    NodeAdded(Id),
    /// A board is out of the roster: it has left, or was forgotten.
    NodeRemoved(Id, Standing),
    /// The detector suspects a board.
    NodeSuspected(Id),
    /// The detector declared a board down.
    NodeDown(Id),
    /// A board is back, or was seen for the first time.
    NodeUp(Id),
    /// Another board runs with this board's card.
    ClonedCard {
        /// Where it answers.
        endpoint: SocketAddr,
        /// This board has the lower life and must stop.
        yields: bool,
    },
    /// A key was written on both sides of a split: the later write stands. Of strong keys it is the
    /// value of the ring that goes on.
    Conflict {
        /// The key.
        key: Key,
        /// The version that stands.
        kept: Version,
        /// The version that was lost.
        lost: Version,
    },
    /// The strong keys go on from this board's card, in a new epoch.
    Recovered {
        /// The log that the card had.
        from: Salvage,
        /// Strong keys in it.
        keys: usize,
    },
    /// The owner's credential that counts in this ring has come from another board, and is to be
    /// kept.
    OwnerChanged(Credential),
    /// All boards of a ring that paired by itself show these digits.
    Fingerprint {
        /// To be compared.
        digits: Digits,
        /// Boards that show them.
        members: usize,
    },
    /// This board left; the process may end.
    Departed,
}
