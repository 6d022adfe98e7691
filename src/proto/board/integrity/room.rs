//! The smallest disk must not stop the whole ring. For example, two boards have large disks, and
//! the third only its SD card.
//!
//! This module tracks which boards have no room for files.
//!
//! Such a board keeps its keys, its records, its vote and the blocks that it has. Further blocks
//! overflow to the other boards (`bucket/overflow.rs`, `repair/item.rs`). That is a problem only if
//! they get fewer replicas than the owner wants, which is two unless the owner asks for three.

use bytes::Bytes;

use super::{Integrity, replica_count};
use crate::board::context::{Context, DataStore, Notice, StorePurpose};
use roundel_base::id::Id;
use roundel_base::integrity::{Action, FileReplicaChoice, Finding, META_TWO_REPLICAS};
use roundel_base::store::Batch;
use roundel_wire::peer::Message;
use roundel_wire::peer::file::FileMessage;
use roundel_wire::peer::integrity::IntegrityMessage;

/// The value of [`META_TWO_REPLICAS`] for [`FileReplicaChoice::Three`].
const THREE: &[u8] = &[3];

/// Asks a board that has refused a block for its report.
pub(super) fn ask_for_room(cx: &mut Context, board: &Id) {
    let (request, action) = (0, Action::Report);
    cx.send(
        board,
        &Message::Integrity(IntegrityMessage::Ask { request, action }),
    );
}

/// Returns the choice that the value of [`META_TWO_REPLICAS`] records.
pub(super) fn stored_choice(value: Option<&Bytes>) -> FileReplicaChoice {
    match value {
        None => FileReplicaChoice::Unset,
        Some(value) if value == THREE => FileReplicaChoice::Three,
        Some(_) => FileReplicaChoice::Two,
    }
}

/// Stores the owner's choice of the replicas for files.
pub(super) fn choose_replicas(cx: &mut Context, accepts_two: bool) {
    let value = Bytes::from_static(if accepts_two { &[] } else { THREE });
    cx.data.file_replicas = stored_choice(Some(&value));
    let batch = Batch::meta(META_TWO_REPLICAS, Some(value));
    cx.store(batch, StorePurpose::Data(DataStore::FileReplicas));
}

/// Returns the finding of this board's disk if it is full for files.
pub(super) fn room_finding(cx: &Context) -> Finding {
    let wanted = match cx.data.file_replicas {
        FileReplicaChoice::Three => replica_count(cx),
        FileReplicaChoice::Unset | FileReplicaChoice::Two => replica_count(cx).min(2),
    };
    let others = cx.boards_with_room().filter(|id| *id != cx.me);
    match others.count() >= wanted {
        true => Finding::FullAsAccepted,
        false => Finding::DiskFullForFiles,
    }
}

/// Starts a survey if blocks may have overflowed. No comparison of hash trees would repair them.
pub(super) fn repair_overflow(cx: &mut Context) {
    if !cx.data.without_room.is_empty() {
        cx.notify(Notice::HandoffWanted);
    }
}

/// Returns the other boards, if none has room. Otherwise each block has three replicas, or one on
/// every board with room.
pub(super) fn sole_replica_risk(cx: &Context) -> Option<Vec<Id>> {
    let full = cx.data.without_room.iter().filter(|id| **id != cx.me);
    let full: Vec<Id> = full.copied().collect();
    let is_sole = cx.boards_with_room().all(|id| id == cx.me);
    (is_sole && !full.is_empty()).then_some(full)
}

impl Integrity {
    /// Tells the other parts which boards have no room, and starts the repairs that a change needs.
    pub(super) fn publish_room(&mut self, cx: &mut Context) {
        let findings = self.all_findings(cx).into_iter().filter(|(_, finding)| {
            use Finding::{DiskFull, DiskFullForFiles, FullAsAccepted};
            matches!(finding, DiskFull | DiskFullForFiles | FullAsAccepted) && cx.files.is_raised
        });
        let full = Vec::from_iter(findings.map(|it| it.0));
        let before = std::mem::replace(&mut cx.data.without_room, full);
        if before != cx.data.without_room {
            repair_overflow(cx);
        }
        // The ring's figures need the bytes on a full board while it is offline.
        let newly_full = cx.data.without_room.iter().copied();
        for id in Vec::from_iter(newly_full.filter(|id| *id != cx.me && !before.contains(id))) {
            cx.send(&id, &Message::File(FileMessage::AskUsage));
        }
        for id in before {
            if cx.data.without_room.contains(&id) || !cx.is_online(&id) {
                continue;
            }
            cx.notify(Notice::HasRoom(id));
            if id == cx.me && self.end_all_horizons(cx.clock.high_water()) {
                // The others must confirm again that this board has everything.
                self.save(cx);
                self.broadcast(cx);
            }
        }
    }
}
