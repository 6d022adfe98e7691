//! The purposes of timers, loads, stores and calls, by which `dispatch` finds their part.

use super::{DataLoad, DataStore};
use crate::board::outbox::LinkId;
use roundel_base::call::CallId;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::pointer::QueryId;
use roundel_base::version::Stamp;
use roundel_wire::peer::PlacementDigest;
use roundel_wire::peer::block::Comparing;

/// A timer. Handlers check the current state and ignore a timer that is obsolete.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(in crate::board) enum Timer {
    LinkOpen(LinkId),
    LinkIdle,
    RingCall(u64),
    Bootstrap,
    Connect(Id),
    Reconnect,
    Gossip,
    FlushGossip,
    Handoff,
    RequestRanges,
    LeaveDeadline,
    PersistRoster,
    RingTick,
    EnterRing,
    Removal,
    Pace,
    AntiEntropy,
    Comparison(u64),
    HintReview,
    Discard,
    Keys,
    KeyringRetry,
    /// A revoked board takes a new identity.
    Reset,
    Rotation,
    Privacy,
    VerifyUnknown,
    Code,
    CallBack,
    Strong,
    Files,
    Integrity,
    Pair,
    Uplink,
    Program,
    Schedule,
    Sweep,
    Expiry,
    /// The buffered readings are written.
    Readings,
    Follow,
}

/// The items of a page that the scanning board already holds.
#[derive(Clone, Debug)]
pub(in crate::board) struct PeerPage {
    /// The last key of that page. `None` means to the end.
    pub(in crate::board) until: Option<Key>,
    /// The first eight bytes of each item's digest.
    pub(in crate::board) digests: Vec<[u8; 8]>,
}

/// The purpose of a pending load.
#[derive(Clone, Debug)]
pub(in crate::board) enum LoadPurpose {
    LocalRead(u64),
    PeerRead {
        from: Id,
        operation: u64,
    },
    List(CallId),
    PeerList {
        from: Id,
        call: u64,
    },
    /// A page for a board that already holds some of its items.
    PeerDiffering {
        from: Id,
        call: u64,
        peer_page: PeerPage,
    },
    /// A large value of such a page.
    PeerValue {
        task: u64,
        position: usize,
        key: Key,
    },
    ScanLocal(u64),
    HandoffPage,
    /// The value for this write of a handoff.
    HandoffItem(u64),
    Discard,
    VersionCheck {
        task: u64,
        position: u32,
    },
    SyncBegin(u64),
    SyncAnswer {
        from: Id,
        operation: u64,
        request: Box<Comparing>,
        /// The request came as a `BlockMessage`.
        names_ranges: bool,
    },
    TombstoneCount,
    TombstonePage,
    /// An item whose timestamp is too far in the future.
    Restamp(Key),
    StrongRows,
    /// A page of records or blocks for a freeing cycle.
    Scan {
        leader: Id,
        cycle: u64,
    },
    /// A read that only this board answers.
    OwnRecord(CallId, Key),
    Usage {
        from: Id,
    },
    Data(DataLoad),
    /// A page of files for the comparison with this number.
    Rescue(u64),
    /// A page of keys for triggers.
    Sweep,
    /// A page of keys that may have a deadline.
    Expiry,
    /// A step of adding up the data for a merge.
    Weight,
}

/// A write that this board accepted, as a replica or as a hint for an offline board.
#[derive(Clone, Debug)]
pub(in crate::board) struct AcceptedWrite {
    /// The key that was written.
    pub(in crate::board) key: Key,
    /// The timestamp of the write.
    pub(in crate::board) stamp: Stamp,
    /// The write is a hint for an offline board.
    pub(in crate::board) hint: bool,
    /// The placement digest of the key at the time of the write (`View::agreement`).
    pub(in crate::board) agreement: PlacementDigest,
}

/// The purpose of a pending store.
#[derive(Clone, Debug)]
pub(in crate::board) enum StorePurpose {
    LocalWrite {
        operation: u64,
        attempt: u32,
        accepted: AcceptedWrite,
    },
    PeerWrite {
        from: Id,
        operation: u64,
        accepted: AcceptedWrite,
    },
    Roster,
    Dropped(usize),
    Discarded,
    Collected,
    /// The metas that record damage to the store.
    DamageFlag,
    /// The record of the identity, with the address of the clone to which this board yields.
    Identity(Option<Box<SocketAddr>>),
    /// The removal of the program, with which a revoked board begins its reset.
    Reset,
    /// The checkpoints, with the one that is new.
    Lineage(Option<Box<roundel_base::integrity::Checkpoint>>),
    /// A batch of the consensus machine.
    Strong(u64),
    StrongMeta,
    /// The grant that allows the given board to found the voter group.
    StrongGrant(Id),
    StrongFounded,
    Raise,
    Awaited,
    /// A step of a freeing cycle.
    Scan {
        leader: Id,
        cycle: u64,
    },
    Program,
    Data(DataStore),
    /// The mandate of a pair.
    Pair,
    /// The files that the comparison with this number brings back.
    Rescue(u64),
    /// The progress of long timers.
    Schedule,
}

/// The purpose of a ring call.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(in crate::board) enum CallPurpose {
    Join,
    Exchange,
    RemovalVote,
    /// A step of a census.
    Census,
    /// A roster exchange after a replica refused this operation.
    ExchangeFor(u64),
    List {
        scan: u64,
    },
    /// A step of the walk before a scan.
    Walk {
        scan: u64,
    },
    Forward(CallId),
    /// Like `Forward`, for a request that the other board passes on to a site.
    ForwardToSite(CallId),
    /// A pointer request in mode `partial`.
    Pointers(QueryId),
    /// An operation that is delegated to its coordinator.
    Delegate(u64),
    /// A page of files for the comparison with this number.
    Rescue(u64),
}
