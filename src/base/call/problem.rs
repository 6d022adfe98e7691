//! Problems of a running board and its ring, as the state machine and the store detect them. The
//! service describes each one to people, with a remedy.

use std::time::Duration;

use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::integrity::Finding;
use crate::strong::capacity::Limit;

use super::ring::RemovalProgress;

/// A problem that the owner should know of and may be able to fix.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum HealthProblem {
    /// The store could not be opened.
    StoreUnusable(String),
    /// The board is quarantined: its storage was damaged or restored from a backup, and it has met
    /// no other board since.
    InDoubt,
    /// The board has found no ring.
    NoRing,
    /// The board has found no ring, and cannot found one because it has no data partition.
    NoRingToFound,
    /// The board has left its ring.
    Left {
        /// Whether the board handed off all its items.
        handed_over: bool,
    },
    /// The ring refused to admit this board.
    NotAdmitted(String),
    /// Members are offline.
    Absent {
        /// Their names.
        names: Vec<String>,
        /// This board is the last of two, so its writes have one replica.
        alone: bool,
        /// The progress of the earliest automatic removal.
        giving_up: Option<RemovalProgress>,
        /// The number of storage members, including offline ones.
        holders: usize,
    },
    /// Too few voters of the strong keys are online.
    VotersAbsent {
        /// The names of the offline voters.
        names: Vec<String>,
        /// The number of voters, including offline ones.
        voters: usize,
        /// The number of voters that must be online.
        needed: usize,
    },
    /// Too few online boards have the strong keys, and these offline boards may have newer ones.
    LogsAbsent(Vec<String>),
    /// A timer or a trigger keeps failing on this board.
    ScriptFails {
        /// The name of the timer or trigger.
        name: String,
        /// The number of consecutive failures.
        failures: u32,
        /// The time until the next attempt.
        wait: Duration,
    },
    /// The queue of this trigger was full on some board, and changes were dropped.
    TriggerOverflowed(String),
    /// Definitions refer to undefined names. Each pair is a definition and the name that it lacks.
    NamesUnknown(Vec<(String, String)>),
    /// The ring has a program, and these boards run a release that does not support programs.
    ProgramPassedOver(Vec<String>),
    /// Boards without protocol 5 cannot read some definitions, so scripts there run without them.
    DefinitionsUnreadable {
        /// The names of the boards.
        boards: Vec<String>,
        /// The names of the definitions.
        definitions: Vec<String>,
    },
    /// The ring has strong keys, and these boards were rolled back to a release that does not
    /// support them.
    StrongKeysPassedOver(Vec<String>),
    /// This many strong keys of a merged ring are waiting for room in this one.
    StrongKeysWait(usize),
    /// Keys written by an older release do not fit into the strong keys.
    StrongKeysOrdinary {
        /// The first of these keys.
        names: Vec<String>,
        /// The total number of these keys.
        count: usize,
    },
    /// This board has no data partition, for this reason.
    Diskless(String),
    /// Another board has no data partition.
    DisklessMember(String),
    /// A board wants to join, but does not respond at its address.
    Unreached {
        /// The board's name.
        name: Name,
        /// The board's id.
        id: Id,
        /// The board's address.
        endpoint: SocketAddr,
    },
    /// The ring is private and refuses this board, whose software cannot encrypt links.
    Unencrypted(Name),
    /// This board is raised, and refuses the board of this name, which cannot be raised.
    CannotStoreFiles(Name),
    /// This ring cannot be raised for this reason, so it stays apart from a raised one.
    ApartFromFiles(String),
    /// A board with this board's identity responded at this address, and has stopped.
    Clone(SocketAddr),
    /// The roster could not be stored.
    RosterNotStored(String),
    /// The cluster keys could not be stored.
    KeysNotStored(String),
    /// This many keys are under-replicated while a board is offline.
    Lacking(u64),
    /// The store is not open, or is read-only.
    Store {
        /// The store's state.
        state: &'static str,
        /// The reason and the remedy.
        reason: String,
    },
    /// The disk has too little free space for puts.
    MediumFull {
        /// Free bytes.
        free_bytes: u64,
        /// Free bytes that puts need.
        needed_bytes: u64,
    },
    /// This many records failed their checksum.
    Corrupt(u64),
    /// A part of the store was damaged.
    Damaged {
        /// No other board had the damaged data.
        lost: bool,
    },
    /// This board accepted puts on strong keys while it ran a release without them, and their
    /// values were not adopted.
    StrongPutsNotAdopted {
        /// The first of these keys.
        names: Vec<String>,
        /// The total number of these keys.
        count: usize,
    },
    /// The strong keys are close to a limit.
    StrongKeysNearLimit {
        /// The limit concerned.
        limit: Limit,
        /// The percentage of the limit that is in use.
        percent: u64,
    },
    /// A site has no link, or a copy is not complete. Holds the description and the remedy.
    Site(String),
    /// A problem with the data or the disk of a board.
    Data {
        /// The board's name, or `None` for this board.
        board: Option<String>,
        /// The problem.
        finding: Finding,
    },
    /// The board has not found its ring. It has left that, was removed, or has a new disk.
    AwaitsRing {
        /// The names of the ring's storage members.
        names: Vec<String>,
        /// The time until the board continues without them; [`Duration::MAX`] with a new disk.
        wait: Duration,
    },
    /// Another board answers at the address of an offline member.
    Replaced {
        /// The name of the offline member.
        old: String,
        /// The name of the board in its place.
        new: String,
    },
}

/// The reason why a board should not be unplugged now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Risk {
    /// The board left without a handoff.
    LeftAtOnce,
    /// The board is in no ring.
    NoRing,
    /// No other board stores replicas.
    OnlyHolder,
    /// These boards are already offline.
    Absent(Vec<String>),
    /// Boards are joining or leaving.
    Unsettled,
    /// These boards are still fetching their share of the data.
    Filling(Vec<String>),
    /// Replicas are being restored. Carries the number of keys, if known.
    Copying(Option<u64>),
    /// The disks of these boards are full or have failed.
    Unwritable(Vec<String>),
    /// These boards have not confirmed that their disks work and their data is in sync.
    Unconfirmed(Vec<String>),
}
