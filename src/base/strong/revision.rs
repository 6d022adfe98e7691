//! Revisions: the numbers of the committed entries.

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::version::{Stamp, Version};

/// Numbers the committed entries. A revision identifies a version of a key, and the lease that was
/// granted with it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Revision(pub u64);

/// The bits of a revision that hold the log index.
const INDEX_BITS: u32 = 40;

impl Revision {
    /// Returns the revision of a log index in an epoch.
    pub fn new(epoch: u16, index: u64) -> Self {
        Revision(u64::from(epoch) << INDEX_BITS | index)
    }

    /// Returns the epoch of the revision.
    pub fn epoch(self) -> u16 {
        (self.0 >> INDEX_BITS) as u16
    }
}

impl From<Revision> for Version {
    /// Converts a revision to the version that clients see. Its board id is zero.
    fn from(revision: Revision) -> Self {
        Version {
            stamp: Stamp(revision.0),
            node: Id::ZERO,
        }
    }
}

impl From<Version> for Revision {
    fn from(version: Version) -> Self {
        Revision(version.stamp.0)
    }
}
