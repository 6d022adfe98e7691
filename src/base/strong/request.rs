//! What is asked of the strong keys, and what becomes of it.

use std::collections::BTreeMap;

use serde::{Deserialize, Serialize};

use super::End;
use crate::id::Id;
use crate::item::{Key, Value};
use crate::member::ClusterId;
use crate::version::{Stamp, Version};

/// Counts what was decided. It names a version of a key, and the lease that was granted with it.
#[derive(
    Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize,
)]
pub struct Revision(pub u64);

/// Bits of a revision that count the places of a log.
const PLACE_BITS: u32 = 40;

impl Revision {
    /// That of a place in the log of an epoch.
    pub fn new(epoch: u16, place: u64) -> Self {
        Revision(u64::from(epoch) << PLACE_BITS | place)
    }
}

impl From<Revision> for Version {
    /// As people see it. No board has drawn it.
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

/// A call, as its board had it decided. It may be decided twice and runs once.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Call {
    /// The board that asks.
    pub board: Id,
    /// How often that has started. Calls of an earlier start are not run: nobody waits for them.
    pub start: u64,
    /// Which of its calls this is.
    pub number: u64,
    /// It has the answers to all calls up to this one.
    pub heard: u64,
    /// What it wants.
    pub request: Request,
}

/// What a call wants.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Request {
    /// Steps that run together, or not at all.
    Transact(Transaction),
    /// The leases are over: what goes with them is removed.
    End(Vec<Revision>),
    /// Values that were kept as ordinary ones under such names. Those of keys that are there
    /// already are passed over. After the last of them nobody looks for more.
    Adopt {
        /// The values.
        items: Vec<(Key, Value)>,
        /// These were all.
        is_last: bool,
    },
    /// Keys of a ring that has ended.
    Inherit(Legacy),
    /// So many quarters of these leases have passed since they were renewed last.
    Pass(Vec<(Revision, u8)>),
}

/// A part of what a ring had that has ended. Each of its voters hands on what its own card has.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Legacy {
    /// The ring.
    pub ring: ClusterId,
    /// Where the log ended that the keys are from. Of two voters the one that ended later knows
    /// more.
    pub end: LegacyEnd,
    /// The part begins after this key; none: with the first one.
    pub after: Option<Key>,
    /// It ends with this key; none: there are no more.
    pub until: Option<Key>,
    /// All keys there were between the two.
    pub items: Vec<(Key, Value)>,
}

/// Where a log ended, with the epoch that it belongs to.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct LegacyEnd {
    /// Later ones displace earlier ones.
    pub epoch: u16,
    /// The end.
    pub end: End,
}

/// A key of a ring that has ended for which the ring that goes on had another value, which stands.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Standing {
    /// The key.
    pub key: Key,
    /// The version that stands.
    pub kept: Revision,
}

/// Steps that run together.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Transaction {
    /// All of these have to hold for `then`.
    pub conditions: Vec<Condition>,
    /// What is done.
    pub then: Vec<Step>,
    /// What is done if a condition does not hold.
    pub otherwise: Vec<Step>,
}

/// A condition.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Condition {
    /// The key has this version; none: there is no such key.
    Version(Key, Option<Revision>),
    /// The lease is not over.
    Held(Revision),
}

/// What a value goes with.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Tie {
    /// It stays until it is removed.
    Free,
    /// It goes with a new lease of so many seconds. All such puts of a transaction share that of
    /// the first.
    Granted(u32),
    /// It goes with a lease that was granted before.
    Lease(Revision),
}

/// One step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Step {
    /// Puts a value under a key.
    Put(Key, Value, Tie),
    /// Reads a key.
    Get(Key),
    /// Removes a key.
    Remove(Key),
}

/// What became of a call.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Answer {
    /// The steps have run.
    Done {
        /// The version of whatever was put, and the name of the lease that was granted.
        revision: Revision,
        /// The first condition that did not hold, with the version that stands there now.
        /// `otherwise` has run then.
        unmet: Option<(Condition, Option<Revision>)>,
        /// A result for each step.
        results: Vec<Outcome>,
    },
    /// Nothing has run: a step names a lease that is over.
    Over(Revision),
    /// Nothing has run: what it puts does not fit.
    Full,
    /// So many of the leases were still running.
    Ended(usize),
    /// The keys of a ring that has ended are here, but for these.
    Inherited(Vec<Standing>),
}

/// What became of a step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Outcome {
    /// The value is there.
    Put,
    /// What is under the key.
    Found(Option<(Value, Revision)>),
    /// Whether there was such a key.
    Removed(bool),
}

/// How long a key stays that goes with a lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Tenure {
    /// Seconds that the lease was granted for.
    pub ttl_s: u32,
    /// The lease is a lock's: the key means nothing without its holder.
    pub is_locked: bool,
}

/// What somebody who watches is told.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seen {
    /// Each key with its value, if it has one, and the revision of its last change.
    pub items: Vec<(Key, Option<Value>, Revision)>,
    /// For `whole`: names of keys among them that are ordinary ones: there was no room for them.
    pub ordinary: Vec<Key>,
    /// For `whole`: those among them that go with a lease.
    pub leased: BTreeMap<Key, Tenure>,
    /// These are keys as they are, not changes: others that the watcher knows of are gone.
    pub whole: bool,
    /// What to ask for next.
    pub since: Revision,
    /// For `whole`: there are more keys after this one.
    pub next: Option<Key>,
}
