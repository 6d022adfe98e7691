//! The smallest disk must not stop the whole ring. For example, two boards have large disks, and
//! the third only its SD card.
//!
//! This module tracks which boards have no room for files.
//!
//! Such a board keeps its keys, records and vote, and the others stop sending it blocks. That is a
//! problem, unless the owner accepts two replicas for files and the ring can give them that many.

use bytes::Bytes;

use super::{Integrity, has_reports, replica_count};
use crate::board::context::{Context, DataStore, Notice, StorePurpose};
use roundel_base::id::Id;
use roundel_base::integrity::{Action, Finding, META_TWO_REPLICAS};
use roundel_base::store::{Batch, Change};
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::IntegrityMessage;

/// Asks a board that has refused a block for its report.
pub(super) fn ask_for_room(cx: &mut Context, board: &Id) {
    if has_reports(cx, board) {
        let (request, action) = (0, Action::Report);
        cx.send(
            board,
            &Message::Integrity(IntegrityMessage::Ask { request, action }),
        );
    }
}

/// Returns whether a block that one replica lacks still has two.
fn has_three_replicas(cx: &Context) -> bool {
    replica_count(cx).min(cx.storage_member_ids().len()) >= 3
}

impl Integrity {
    /// Returns the finding of this board's disk if it is full for files.
    pub(super) fn room_finding(&self, cx: &Context) -> Finding {
        let is_only = cx.data.without_room.iter().all(|id| *id == cx.me);
        match self.accepts_two_replicas && is_only && has_three_replicas(cx) {
            true => Finding::FullAsAccepted,
            false => Finding::DiskFullForFiles,
        }
    }

    pub(super) fn accept_two_replicas(&mut self, cx: &mut Context, accepts: bool) {
        self.accepts_two_replicas = accepts;
        let (name, value) = (META_TWO_REPLICAS, accepts.then(Bytes::new));
        let batch = Batch {
            changes: vec![Change::Meta { name, value }],
            ..Batch::default()
        };
        cx.store(batch, StorePurpose::Data(DataStore::FileReplicas));
    }

    /// Tells the other parts which boards have no room, and starts the repair of one that has room
    /// again.
    pub(super) fn publish_room(&mut self, cx: &mut Context) {
        let findings = self.all_findings(cx).into_iter().filter(|(_, finding)| {
            use Finding::{DiskFull, DiskFullForFiles, FullAsAccepted};
            matches!(finding, DiskFull | DiskFullForFiles | FullAsAccepted) && cx.files.is_raised
        });
        let (full, findings): (Vec<Id>, Vec<Finding>) = findings.unzip();
        cx.data.accepts_two_replicas = match findings[..] {
            [] => self.accepts_two_replicas && has_three_replicas(cx),
            [Finding::FullAsAccepted] => true,
            _ => false,
        };
        for id in std::mem::replace(&mut cx.data.without_room, full) {
            if cx.data.without_room.contains(&id) || !cx.is_online(&id) {
                continue;
            } else if id != cx.me {
                cx.notify(Notice::HasRoom(id));
            } else if self.end_all_horizons(cx.clock.high_water()) {
                // The others must confirm again that this board has everything.
                self.save(cx);
                self.broadcast(cx);
            }
        }
    }

    /// Returns the other boards without room, if this one may have the last replica of a block.
    pub(super) fn sole_replica_risk(&self, cx: &Context) -> Option<Vec<Id>> {
        let full = cx.data.without_room.iter().filter(|id| **id != cx.me);
        let full: Vec<Id> = full.copied().collect();
        let is_sole = !full.is_empty()
            && full.len() + 1 >= replica_count(cx).min(cx.storage_member_ids().len());
        is_sole.then_some(full)
    }
}
