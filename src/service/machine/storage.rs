//! The list of a board's disks, in the form in which root publishes it and clients get it.

use serde::{Deserialize, Serialize};

/// The disks, as `medium-inventory.sh` lists them.
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Storage {
    pub(crate) disks: Vec<Disk>,
    /// The running or the last change of the disks since the boot.
    pub(crate) task: Option<Task>,
    /// The state of the board's own store: `working`, `failing` or `missing`.
    #[serde(default)]
    state: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Disk {
    /// Differs for each boot and each time that a disk is plugged in.
    pub(crate) id: String,
    /// The owner types this to confirm that the disk is erased.
    pub(crate) name: String,
    model: String,
    bytes: u64,
    pub(crate) boot: bool,
    pub(crate) in_use: bool,
    volumes: Vec<Volume>,
    pub(crate) old_stores: Vec<OldStore>,
}

/// A partition, or a file system on the whole disk.
#[derive(Clone, Debug, Serialize, Deserialize)]
struct Volume {
    /// The type of its file system; empty if that is unknown.
    kind: String,
    label: String,
    bytes: u64,
}

/// A store that this board does not use, such as that of its previous SD card.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct OldStore {
    pub(crate) id: String,
    bytes: u64,
    /// The time of its last write, since 1970.
    modified_ms: u64,
    /// One of the kinds in `medium-store.sh`.
    #[serde(default)]
    kind: String,
    /// The name of the board that has last used it; empty if that is unknown.
    #[serde(default)]
    board: String,
}

#[derive(Clone, Debug, Serialize, Deserialize)]
pub(crate) struct Task {
    pub(crate) state: TaskState,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TaskState {
    Running,
    Done,
    Failed,
}
