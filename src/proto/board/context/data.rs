//! What the `integrity` part and the other parts tell each other.

use serde::{Deserialize, Serialize};

use roundel_base::id::Id;
use roundel_base::integrity::FileReplicaChoice;
use roundel_base::member::{ClusterId, Entry};
use roundel_base::time::Time;
use roundel_base::version::Stamp;

/// The reason why a board sets its records aside.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub(in crate::board) enum AsideReason {
    /// The store was damaged, or restored from a backup.
    Damaged,
    /// The ring removed the board.
    Removed,
    /// The board left after a complete handoff.
    Left,
    /// Like `Left`, and the owner has told it which ring to join.
    Moved,
    /// The board yields to another ring. Earlier releases store a timestamp here.
    Yielded(Stamp),
}

/// The store that a board had under a former identity.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) struct FormerStore {
    pub(in crate::board) board: Id,
    /// Its ring had confirmed its records up to this timestamp.
    pub(in crate::board) confirmed: Stamp,
    /// Later records may have been written apart from that ring.
    pub(in crate::board) apart_since: Stamp,
}

/// An event that concerns the integrity of the data.
#[derive(Debug)]
pub(in crate::board) enum DataEvent {
    PeerOnline,
    PeerOffline(Id),
    /// An entry of the roster has changed.
    Entry(Entry),
    /// The roster or this board's place in it has changed.
    MembersChanged,
    /// One board of two has been left alone, or its state has changed since.
    PairChanged,
    /// The store was found damaged or rolled back.
    Damaged,
    /// Follows `Damaged` if another copy of the store has run in its place.
    RolledBack,
    /// Another running board has the identity of this one.
    MetClone,
    /// The store may have lost records since it last met the current store of this board.
    LostSince(Id),
    /// The damaged store is served as it is, without a verdict on its records.
    DamageKept,
    /// The local records are about to be set aside.
    SettingAside(AsideReason),
    /// The board leaves its ring for this one, and must set its records aside first.
    Yielding(ClusterId),
    /// Another ring has accepted this board. Until it joins, it is alone in a ring with this id.
    /// The label is that of the ring which it had before.
    Accepted(ClusterId, String),
    /// The records that are set aside belong to a former identity of this board.
    TakenFrom(FormerStore),
    /// Records up to this timestamp are being set aside.
    SetAside(Stamp),
    /// After its removal, the local board has given this one a record with this timestamp.
    BroughtBack(Id, Stamp),
    /// This many files or strong keys, which another board may have removed, are about to return.
    Revived(u64),
    /// A handoff has given this board all local items that it should hold.
    SentAll(Id),
    /// Another board has finished sending what the local one asked for.
    ReceivedAll,
    /// This board has refused a block of a file, perhaps for lack of room.
    BlockRefused(Id),
    /// A periodic comparison with this board found no difference.
    Equal(Id),
}

/// The purpose of a load of the `integrity` part.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) enum DataLoad {
    /// Whether any record is set aside at the start.
    Start,
    Probe,
    /// A page for the review with this number.
    Aside(u64),
    /// A read of a lookup.
    Version(u64),
    Scrub,
    /// A page of records for the audit.
    Files,
    Kept,
    Takeover,
    /// A page of the blocks that a full board may give up.
    Shed,
    /// A page of the records that are set aside before a merge.
    Stage,
}

/// The purpose of a store of the `integrity` part.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) enum DataStore {
    Ledger,
    /// A page of the review with this number.
    Verdicts(u64),
    LostFiles,
    FileReplicas,
    Shed,
    Stage,
}

/// What the other parts need to know about the state of the data.
#[derive(Debug, Default)]
pub(in crate::board) struct DataFlags {
    /// The store may have records in effect, other than blocks.
    pub(in crate::board) has_records: bool,
    /// Records from another ring have yet to be added, so this board has not finished joining.
    pub(in crate::board) is_importing: bool,
    /// A bucket has just been renamed, and a write for its old name may be under way until then.
    pub(in crate::board) renamed_until: Time,
    /// A key that no replica has may still be restored, so "not found" would be a guess.
    pub(in crate::board) is_in_doubt: bool,
    /// No block may be freed, because a record that refers to it may return.
    pub(in crate::board) holds_blocks: bool,
    /// No block is offered to its other replicas, because the ring may have removed its file.
    pub(in crate::board) withholds_blocks: bool,
    /// The records that are set aside have their own copies of their blocks.
    pub(in crate::board) keeps_blocks_apart: bool,
    /// No block is requested, because a previous store on this disk may have it.
    pub(in crate::board) is_taking_blocks: bool,
    /// The offline boards without which no file lacks a block; `None` stands for any board.
    pub(in crate::board) dispensable: Option<Vec<Id>>,
    /// This board has records that only its ring can judge, so it does not found another at once.
    pub(in crate::board) awaits_ring: bool,
    /// The ring whose records this board restored elsewhere, and their newest timestamp.
    pub(in crate::board) former_ring: Option<(ClusterId, Stamp)>,
    /// This board is alone, and some files have content that only the other one has.
    pub(in crate::board) lacks_content: bool,
    /// This board's disk has failed or does not answer.
    pub(in crate::board) has_failed: bool,
    /// The time up to which this board has the writes of the offline ones, in milliseconds since
    /// 1970.
    pub(in crate::board) synced_ms: Option<u64>,
    /// Online boards whose disks are full or have failed.
    pub(in crate::board) unwritable: Vec<Id>,
    /// Online boards, including this one, that have reported no room for blocks of files.
    pub(in crate::board) without_room: Vec<Id>,
    pub(in crate::board) file_replicas: FileReplicaChoice,
    /// The most items that any board is known to hold, roughly.
    pub(in crate::board) items_max: u64,
}
