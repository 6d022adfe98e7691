//! Troubles of a board and its ring, as the machine and the store find them. `service/words` tells
//! them to people, each with what to do.

use std::time::Duration;

use crate::endpoint::{Name, SocketAddr};
use crate::id::Id;
use crate::strong::capacity::Limit;

use super::ring::GivingUp;

/// Something that an owner should know of, and may put right.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// The store could not be opened.
    StoreUnusable(String),
    /// The card was damaged or put back from a copy, and no other board was met since.
    InDoubt,
    /// The board has found no ring.
    NoRing,
    /// The board has no data partition, so it founds no ring, and has found none.
    NoRingToFound,
    /// The board has left its ring.
    Left {
        /// It handed over all that it held.
        handed_over: bool,
    },
    /// The ring that was asked does not let this board in.
    NotAdmitted(String),
    /// Members are absent.
    Absent {
        /// Their names.
        names: Vec<String>,
        /// This board is the last of two, and its writes have one copy.
        alone: bool,
        /// When the first of them is given up.
        giving_up: Option<GivingUp>,
        /// Boards that keep copies, absent ones included.
        holders: usize,
    },
    /// Too few of the boards that decide on strong keys are there.
    VotersAbsent {
        /// Who is absent.
        names: Vec<String>,
        /// Boards that decide, absent ones included.
        voters: usize,
        /// So many have to be there.
        needed: usize,
    },
    /// Too few boards that are there have the strong keys, and these may have newer ones.
    LogsAbsent(Vec<String>),
    /// A timer or a trigger fails each time on this board.
    ScriptFails {
        /// Its name.
        name: String,
        /// So often in a row.
        failures: u32,
        /// It begins again after this.
        wait: Duration,
    },
    /// The queue of this trigger was full on some board, and changes were dropped.
    TriggerOverflowed(String),
    /// Definitions name what is not defined: each one's name, and what it lacks.
    NamesUnknown(Vec<(String, String)>),
    /// There is a program, and these boards are of a release that has none.
    ProgramPassedOver(Vec<String>),
    /// Boards without protocol 5 cannot read some definitions, so scripts there run without them.
    DefinitionsUnreadable {
        /// The boards.
        boards: Vec<String>,
        /// The names of the definitions.
        definitions: Vec<String>,
    },
    /// There are strong keys, and these boards have gone back to a release that knows none.
    StrongKeysPassedOver(Vec<String>),
    /// So many strong keys of a ring that this one has met have no room here.
    StrongKeysWait(usize),
    /// Keys of an older release have no room among the strong ones.
    StrongKeysOrdinary {
        /// The first of them.
        names: Vec<String>,
        /// All of them.
        count: usize,
    },
    /// This board has no data partition, for this reason.
    Diskless(String),
    /// Another board has no data partition.
    DisklessMember(String),
    /// A board wants to join, and does not answer at its address.
    Unreached {
        /// Its name.
        name: Name,
        /// Its id.
        id: Id,
        /// Its address.
        endpoint: SocketAddr,
    },
    /// The ring is private and refuses this board, whose software cannot encrypt links.
    Unencrypted(Name),
    /// A board with this board's identity answered there, and ended.
    Clone(SocketAddr),
    /// The roster could not be stored.
    RosterNotStored(String),
    /// The cluster's keys could not be stored.
    KeysNotStored(String),
    /// So many keys lack a copy while a board is absent.
    Lacking(u64),
    /// The store is not open, or not for writes.
    Store {
        /// Its state.
        state: &'static str,
        /// The reason, and what to do.
        reason: String,
    },
    /// The medium has too little free space for puts.
    MediumFull {
        /// Free bytes.
        free_bytes: u64,
        /// Free bytes that puts need.
        needed_bytes: u64,
    },
    /// So many records failed their check.
    Corrupt(u64),
    /// A part of the store was damaged.
    Damaged {
        /// No other board had it.
        lost: bool,
    },
    /// This board accepted puts on strong keys while it ran a release without them, and their
    /// values were not adopted.
    StrongPutsNotAdopted {
        /// The first of these keys.
        names: Vec<String>,
        /// The number of all of them.
        count: usize,
    },
    /// The strong keys are close to a limit.
    StrongKeysNearLimit {
        /// The limit.
        limit: Limit,
        /// The share of it that is in use.
        percent: u64,
    },
}

/// The reason why a board should not be unplugged now.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Risk {
    /// It left without handing over.
    LeftAtOnce,
    /// It is in no ring.
    NoRing,
    /// No other board keeps copies.
    OnlyHolder,
    /// These boards are absent already.
    Absent(Vec<String>),
    /// Boards are joining or leaving.
    Unsettled,
    /// These boards take their share at the moment.
    Filling(Vec<String>),
    /// Copies are being made, of so many keys if that is known.
    Copying(Option<u64>),
}
