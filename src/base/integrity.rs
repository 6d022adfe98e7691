//! The values with which boards probe their disks, scrub their data and report the results.
//!
//! `proto/board/integrity` describes the protocol.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Range;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::id::Id;
use crate::item::Key;
use crate::member::{ClusterId, IncarnationId};
use crate::object::{Extent, Object};
use crate::object::{StoreUsage, Usage, key};

/// Meta name of the sync horizons, the position of the scrub, and the state of losses.
pub const META_INTEGRITY: &str = "integrity";
/// Meta name of the list of damaged files.
pub const META_LOST_FILES: &str = "lost_files";
/// Meta name of the [`FileReplicaChoice`]: empty for two, and the byte 3 for three.
pub const META_TWO_REPLICAS: &str = "two_replicas";
/// Meta name of the checkpoints of this store, and of the last one of each other board.
pub const META_LINEAGE: &str = "lineage";
/// Meta name by which a store reports that it holds a previous store to take over.
pub const META_PREVIOUS: &str = "previous";
/// The file with the id and the name of a store's board.
pub const BOARD_FILE: &str = "board";

/// A state that a store has durably reached.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Checkpoint {
    /// The ring that the board was in.
    pub ring: ClusterId,
    /// The start of the board, which no copy of the store can repeat.
    pub life: IncarnationId,
    /// Rises with each checkpoint of the store.
    pub number: u64,
}

/// How thoroughly a disk is probed. Each level includes the ones before it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Probe {
    /// Queries the free space, which does not wake a sleeping disk.
    Space,
    /// Reads a file past the page cache.
    Read,
    /// Writes and syncs a file.
    Write,
}

/// The result of a probe that passed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskState {
    /// Puts are refused for lack of space.
    pub is_full: bool,
    /// Blocks of files are refused for lack of space.
    pub is_full_for_files: bool,
    /// Bytes that the store occupies.
    pub bytes: u64,
    /// An estimate of the number of items, which is not too low.
    pub items: u64,
    /// Identifies the file system, so that a move to another disk is noticed.
    pub file_system: u64,
}

/// Something that the store noticed without being asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum DiskEvent {
    /// A damaged block of a file was dropped, so that repair replaces it.
    BlockDropped,
    /// The same for a block whose file is gone, which need not be the disk's fault.
    BlockMissing,
    /// The disk failed a probe, for this reason.
    Failed(String),
}

/// One step of a scrub. A pass begins with `Records`, and the store names each next step.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum ScrubStep {
    /// Compares all records with the stored hash tree.
    Records,
    /// Verifies the next table or journal after the one of this name.
    Database(String),
    /// Verifies the next blocks after this key.
    Blocks(Key),
    /// Not part of a pass: updates the dump of the records of files.
    DumpNames,
    /// Not part of a pass: deletes the damaged databases that were kept for `roundel extract`.
    DeleteDamaged,
    /// Not part of a pass: brings back the kept blocks that a live record needs, and deletes those
    /// that no record needs. With `true`, it also keeps apart those that only records need which
    /// are set aside. Answered with the bytes that are kept.
    KeptBlocks(bool),
    /// Not part of a pass: a step of taking over a previous store.
    Takeover(TakeoverStep),
}

/// The steps of taking over a previous store, in order.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum TakeoverStep {
    /// Answered with rows: its roster, its [`META_INTEGRITY`] and its [`BOARD_FILE`].
    Identify,
    /// Verifies and takes the next blocks after this key.
    Blocks(Key),
    /// Sets aside the records that this store lacks. Answered with their newest timestamp.
    Records,
    /// Deletes it.
    Delete,
}

/// A problem with the data or the disk of one board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Finding {
    /// The disk or the store failed, for this reason.
    DiskFailed(String),
    /// The disk refuses puts.
    DiskFull,
    /// The disk refuses blocks of files, and they get fewer replicas than the owner wants.
    DiskFullForFiles,
    /// Part of the store was damaged, and the repair has not ended.
    Repairing,
    /// Records were set aside, and no other board is known to have received them.
    Undecided,
    /// This many records were restored without proof that they had not been removed.
    Restored(u64),
    /// Records may have been lost, and no other board is known to have had them.
    RecordsLost,
    /// This many files lack a block on every board.
    FilesDamaged(u64),
    /// No scrub has ended within 45 days of running time.
    Unverified,
    /// The board of this name was removed without a handoff, which left fewer replicas than before.
    BoardRemoved(String),
    /// The disk refuses blocks of files, and enough other boards take them. This is no problem.
    FullAsAccepted,
    /// This many files have a block that no online board has.
    FilesOffline(u64),
    /// This many records that the ring has removed are kept, with this many bytes of blocks. This
    /// is a problem only while a disk is full.
    Kept(u64, u64),
}

/// The problems and the scrub progress of one board.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct DataState {
    /// The current problems.
    pub findings: Vec<Finding>,
    /// The progress of the current pass of the scrub, if one has begun.
    pub scrub_percent: Option<u8>,
    /// Work that an [`Action`] started has not ended.
    pub is_busy: bool,
    /// The last audit of files could not ask every board.
    pub is_incomplete: bool,
    /// The end of the last complete pass, in milliseconds since 1970.
    pub verified_ms: Option<u64>,
    /// How often damage was found on this disk.
    pub damage_count: u64,
    /// Records that are set aside, as of the last time that they were examined.
    pub aside_count: u64,
    /// As [`DiskState::items`].
    pub items: u64,
}

/// A file that lacks blocks on every board.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct DamagedFile {
    /// `BUCKET/KEY`.
    pub name: String,
    /// The lost bytes. The last range may include intact ones if there are many gaps. Empty if an
    /// offline board may have them.
    pub lost: Vec<Range<u64>>,
}

/// The action that a board runs before it reports its [`DataState`].
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum Action {
    /// Nothing.
    Report,
    /// Probes its disk with a read.
    Probe,
    /// Probes its disk with a write.
    ProbeWrite,
    /// Like `Probe`, and also lists its damaged files.
    List,
    /// Starts a scrub at full speed, unless one is running.
    Scrub,
    /// Stops reporting past losses, and releases what it kept because of them.
    Accept,
    /// Restores the records that are set aside and whose [`shown_name`] has this prefix.
    Restore(String),
    /// Stores whether the owner accepts two replicas for files, or wants three.
    AcceptTwoReplicas(bool),
    /// Stops reporting one kind of past event, and deletes nothing.
    Dismiss(Dismissal),
}

/// A past event that is reported until the owner has dismissed it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Dismissal {
    /// [`Finding::BoardRemoved`]: the owner accepts the smaller ring.
    Board,
    /// [`Finding::RecordsLost`] and [`Finding::Restored`].
    Records,
    /// [`Finding::FilesDamaged`].
    Files,
    /// A failed update of the board that receives the call. Its service keeps track of that.
    Update,
}

/// The files of which a board has the record, but cannot get the content.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct IncompleteFiles {
    /// The number of files that need an offline board.
    pub count: u64,
    /// The first few of them.
    pub names: Vec<String>,
    /// Their content, and that of the damaged files.
    pub missing: Arc<BTreeSet<Extent>>,
    /// The owner has chosen to carry on without them, so clients are told that they do not exist.
    pub are_hidden: bool,
    /// A digest of the missing packs of each restic repository, by its `BUCKET/FOLDER/`.
    pub repositories: BTreeMap<String, u128>,
}

impl IncompleteFiles {
    /// Returns whether clients are told that this file does not exist.
    pub fn hides(&self, object: &Object) -> bool {
        self.are_hidden && self.includes(object)
    }

    /// Returns whether some of this file's content is missing.
    pub fn includes(&self, object: &Object) -> bool {
        let mut parts = object.content.parts().iter();
        parts.any(|part| self.missing.contains(&part.extent))
    }
}

/// The replicas that the owner wants for files that do not fit on three boards.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum FileReplicaChoice {
    /// Two suffice, and the owner is told once when files get no third.
    #[default]
    Unset,
    /// Two suffice.
    Two,
    /// Fewer than three are a problem.
    Three,
}

/// The space for files on one storage member.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoardSpace {
    /// The board's name and short id.
    pub name: String,
    /// `None` if the board has not answered.
    pub usage: Option<StoreUsage>,
    /// The board takes no blocks.
    pub is_full: bool,
    /// The bytes that a board which has not answered had when it last did, if it was full then.
    pub last_full_bytes: Option<u64>,
}

/// How many replicas the files have. The figures follow from the space that each board uses.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct FileReplicas {
    /// The space for files.
    pub usage: Usage,
    /// The bytes that have one replica on the boards that answered, those that have two, and so on
    /// up to the number that the ring keeps.
    pub bytes_by_replicas: Vec<u64>,
    /// The same for the bytes that still fit.
    pub room_by_replicas: Vec<u64>,
    /// The ring has three boards or more, two of them have room, and two replicas suffice.
    pub accepts_two: bool,
    /// The owner's choice, as the answering board knows it.
    pub choice: FileReplicaChoice,
    /// The storage members.
    pub boards: Vec<BoardSpace>,
}

/// One board's answer in a survey.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct BoardData {
    /// The board's id.
    pub id: Id,
    /// The board's name and short id.
    pub name: String,
    /// Its state, or the reason why that is unknown.
    pub state: Result<DataState, &'static str>,
    /// Its damaged files, for [`Action::List`].
    pub files: Vec<DamagedFile>,
}

/// Returns the name under which the owner knows a record: a key, or `ring:BUCKET/KEY` for a file.
/// Other own keys have none.
pub fn shown_name(key: &Key) -> Option<String> {
    match key.is_own() {
        true => Some(format!("ring:{}", key::rest(key, key::OBJECTS)?)),
        false => Some(key.to_string()),
    }
}
