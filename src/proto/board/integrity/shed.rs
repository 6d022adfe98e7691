//! A full board cannot even record a removal, for example after another program has filled its
//! disk.
//!
//! A board whose disk has no room left for records gives up blocks that two other boards have.
//!
//! It stops as soon as records fit. Blocks need much more free space, so they do not come back.

use std::time::Duration;

use super::aside::is_member;
use super::lookup::{KEYS_MAX, Lookup};
use crate::board::context::{Context, DataLoad, DataStore, LoadPurpose, StorePurpose};
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::object::key;
use roundel_base::store::{Batch, Change, ItemFilter, Load, Loaded, StoreError};
use roundel_base::time::Time;

/// The other boards that must have a block.
const REPLICAS_MIN: usize = 2;
/// A smaller block is in the database, where dropping it frees nothing for a long time.
const BYTES_MIN: usize = 64 * 1_024;
/// The pause after a page, in which the disk is probed, and after the last page.
const PAUSES: (Duration, Duration) = (Duration::from_secs(3), Duration::from_secs(60));

/// The position of the walk over the local blocks.
#[derive(Debug, Default)]
pub(super) struct Shed {
    pub(super) lookup: Lookup,
    /// The drops that the lookup decides on.
    drops: Vec<Change>,
    after: Option<Key>,
    is_loading: bool,
    not_before: Time,
}

/// Returns the members that give up no block because this one has it: those with room, and full
/// ones with a lower id.
fn keepers(cx: &Context) -> Vec<Id> {
    let mut peers = cx.online_storage_peers();
    peers.retain(|id| match cx.data.without_room.contains(id) {
        true => *id < cx.me,
        false => !cx.data.unwritable.contains(id),
    });
    peers
}

impl Shed {
    pub(super) fn advance(&mut self, cx: &mut Context, is_full: bool) {
        let now = cx.now.time;
        if (!is_full && self.drops.is_empty()) || self.is_loading || !self.lookup.is_done(now) {
            return;
        }
        let (keepers, rows) = (keepers(cx), std::mem::take(&mut self.lookup).answers);
        let is_settled = is_member(cx) && cx.roster.as_ref().is_some_and(|it| it.is_settled());
        let confirmed = self.drops.drain(..).zip(rows).filter(|(_, answers)| {
            let holders = answers
                .iter()
                .filter(|it| it.1.version().is_some() && keepers.contains(&it.0));
            is_settled && holders.count() >= REPLICAS_MIN
        });
        let changes = Vec::from_iter(confirmed.map(|it| it.0));
        if !changes.is_empty() {
            cx.counters
                .count_many("items_dropped", changes.len() as u64);
            cx.store(Batch::new(changes), StorePurpose::Data(DataStore::Shed));
        } else if is_full
            && is_settled
            && cx.files.is_raised
            && keepers.len() >= REPLICAS_MIN
            && now >= self.not_before
        {
            self.is_loading = true;
            let load = Load::Heads {
                after: self.after.take().or_else(|| Some(key::before(key::BLOCKS))),
                prefix: key::BLOCKS.to_owned(),
                which: ItemFilter::Own,
                items_max: KEYS_MAX,
                whole_max: 0,
            };
            cx.load(load, LoadPurpose::Data(DataLoad::Shed));
        }
    }

    pub(super) fn on_page(&mut self, cx: &mut Context, result: Result<Loaded, StoreError>) {
        if let (Ok(Loaded::Heads { heads, next }), Some(view)) = (result, cx.view()) {
            self.after = next;
            for (key, head) in heads.into_iter().filter(|it| it.1.size >= Some(BYTES_MIN)) {
                let (point, full) = (key.point(), cx.data.without_room.len());
                let mut boards = view.target(&point);
                boards.extend(view.overflow(&point).take(full));
                self.lookup.add(cx, &key, &boards);
                self.drops.push(Change::Drop {
                    key,
                    version: head.version,
                });
            }
        }
        let pause = if self.after.is_some() {
            PAUSES.0
        } else {
            PAUSES.1
        };
        (self.is_loading, self.not_before) = (false, cx.now.time + pause);
    }
}
