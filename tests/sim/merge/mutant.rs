//! The mutants of merged values. The driver rewrites the record of a board's change on its way to
//! the replicas, into the one that a faulty writer would have computed from the same read.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use roundel_base::call::Consistency;
use roundel_base::item::{Item, Key, Record};
use roundel_base::merge::{self, Actor, BoardTag, Lane, Merged};
use roundel_base::store::{Batch, Change};
use roundel_base::version::{Stamp, Version};
use roundel_wire::peer::Message;

use super::history::Status;
use crate::mutant::Mutant;
use crate::process::frame_of;
use crate::world::World;

/// The changes that the mutant has seen.
#[derive(Default)]
pub struct Rewrites {
    /// By key, board and timestamp: the version of a change, and the record that replaces it. Other
    /// records with that timestamp are the results of joins, and stay as they are.
    changes: BTreeMap<(Key, usize, Stamp), (Version, Record)>,
    /// The first numbers of all lanes.
    lanes: BTreeSet<(Key, Actor, u64)>,
}

impl Mutant {
    pub fn rewrites_lanes(self) -> bool {
        matches!(
            self,
            Mutant::FoldedAfterQuorum | Mutant::ForgottenLaneExtended
        )
    }
}

impl World {
    /// Applies the mutant to a message that a board sends.
    pub fn rewrite_frame(&mut self, node: usize, bytes: Bytes) -> Bytes {
        let Ok(Message::ReplicaWrite(mut write)) = Message::from_frame(&frame_of(&bytes)) else {
            return bytes;
        };
        self.rewrite_item(node, &mut write.item);
        Message::ReplicaWrite(write).encode()
    }

    /// Applies the mutant to the changes that a board stores.
    pub fn rewrite_batch(&mut self, node: usize, batch: &mut Batch) {
        for change in &mut batch.changes {
            if let Change::Merge(item) = change {
                self.rewrite_item(node, item);
            }
        }
    }

    fn rewrite_item(&mut self, node: usize, item: &mut Item) {
        let version = item.record.version;
        if !merge::is_written_by(&version, &self.nodes[node].card.id()) {
            return;
        }
        let faulty = self.faulty_record(node, item);
        let faulty = faulty.unwrap_or_else(|| item.record.clone());
        let rewrites = &mut self.merge_clients().rewrites.changes;
        let change = rewrites.entry((item.key.clone(), node, version.stamp));
        let (original, faulty) = change.or_insert((version, faulty));
        if *original == version {
            item.record = faulty.clone();
        }
    }

    fn faulty_record(&mut self, node: usize, item: &Item) -> Option<Record> {
        let cluster = self.nodes[node].running.as_ref()?.cluster?;
        let tag = BoardTag::new(&self.nodes[node].card.id(), cluster);
        let mut state = Merged::of(&item.record)?;
        let is_latest = |lane: &Lane| lane.last == item.record.version.stamp;
        let mut own = state.parts.iter_mut().filter(|it| tag.owns(&it.actor));
        let part = own.find(|part| part.lanes.last().is_some_and(is_latest))?;
        let mut newest = part.lanes.pop()?;
        let lanes = &mut self.merge_clients().rewrites.lanes;
        let is_opened = lanes.insert((item.key.clone(), part.actor, newest.from));
        let mutant = self.mutant;
        let spanned = match mutant {
            Mutant::FoldedAfterQuorum if self.has_read_quorum(node, &item.key) => {
                newest.from = 0;
                std::mem::take(&mut part.lanes)
            }
            // The board has opened a lane, because it does not remember the one before.
            Mutant::ForgottenLaneExtended if is_opened => {
                vec![part.lanes.pop()?]
            }
            _ => return None,
        };
        for lane in spanned {
            newest.from = newest.from.min(lane.from);
            newest.plus += lane.plus;
            newest.minus += lane.minus;
        }
        part.lanes.push(newest);
        state.to_record()
    }

    /// Whether a board's running change of a key has read a quorum: its clients have asked for one,
    /// and at most one board of three or more is out of reach.
    fn has_read_quorum(&mut self, node: usize, key: &Key) -> bool {
        let is_cut = |to: usize| self.network.is_cut(node, to) || self.network.is_cut(to, node);
        let reached = self.up().into_iter().filter(|to| !is_cut(*to)).count();
        let is_connected = reached >= (self.faults.nodes - 1).max(2);
        let histories = self.merge_clients().keys.iter().filter(|it| it.key == *key);
        let operations = histories.flat_map(|it| &it.operations);
        let mut running = operations.filter(|it| it.node == node && it.status == Status::Pending);
        is_connected && running.all(|it| it.consistency != Consistency::One)
    }
}
