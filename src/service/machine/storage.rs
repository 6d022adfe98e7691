//! The list of a board's disks, in the form in which root publishes it and clients get it.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

/// The disks, as `medium-inventory.sh` lists them.
#[derive(Clone, Debug, Default, Serialize, Deserialize, JsonSchema)]
pub struct Storage {
    pub(crate) disks: Vec<Disk>,
    /// The running or the last change of the disks since the boot.
    pub(crate) task: Option<Task>,
    /// The state of the board's own store: `working`, `failing` or `missing`.
    #[serde(default)]
    state: String,
}

impl Storage {
    /// Returns whether the board's own store can be read and written.
    pub(crate) fn is_working(&self) -> bool {
        self.state == "working"
    }

    /// Returns whether the store is on the SD card, although a disk without any volume is attached.
    pub(crate) fn has_unused_disk(&self) -> bool {
        let is_busy = self
            .task
            .as_ref()
            .is_some_and(|it| it.state == TaskState::Running);
        let mut disks = self.disks.iter().filter(|it| !it.boot);
        !is_busy
            && self.is_working()
            && disks.clone().all(|it| !it.in_use)
            && disks.any(|it| it.volumes.is_empty() && it.old_stores.is_empty())
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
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
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
struct Volume {
    /// The type of its file system; empty if that is unknown.
    kind: String,
    label: String,
    bytes: u64,
}

/// A store that this board does not use, such as that of its previous SD card.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct OldStore {
    pub(crate) id: String,
    pub(crate) bytes: u64,
    /// The time of its last write, since 1970.
    modified_ms: u64,
    /// One of the kinds in `medium-store.sh`.
    #[serde(default)]
    kind: String,
    /// The name of the board that has last used it; empty if that is unknown.
    #[serde(default)]
    board: String,
}

impl OldStore {
    /// Returns whether the store is another board's, or too damaged to tell.
    pub(crate) fn may_be_foreign(&self) -> bool {
        matches!(self.kind.as_str(), "other" | "damaged")
    }
}

#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub(crate) struct Task {
    pub(crate) state: TaskState,
    pub(crate) text: String,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "lowercase")]
pub(crate) enum TaskState {
    Running,
    Done,
    Failed,
}
