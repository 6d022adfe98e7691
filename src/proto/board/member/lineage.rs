//! A boot count cannot expose every old store. For example, a card is restored from a backup, and
//! started alone until its count has passed the one that its peers remember.
//!
//! This module detects a store that was replaced by a copy of itself, however often that has
//! started since.
//!
//! A store records a *checkpoint* in each start in which it meets its peers, and again after
//! writes, sooner than a tombstone can be collected. Each peer stores the last one, and names it
//! first on every new link. A store that does not know it is an earlier copy, or the original of a
//! copy that has run in its place. Either is quarantined, as in `rollback`.
//!
//! A store that has lost anything since the checkpoint that a peer names may lack what it had
//! confirmed to that peer's store, so it is no witness for it.

use std::collections::{BTreeMap, VecDeque};

use serde::{Deserialize, Serialize};

use super::*;
use crate::board::outbox::LinkId;
use roundel_base::integrity::{Checkpoint, META_LINEAGE};
use roundel_base::member::IncarnationId;
use roundel_base::store::{Batch, Change};
use roundel_wire::peer::integrity::IntegrityMessage;

/// The starts that a store remembers.
const STARTS_MAX: usize = 64;
/// The largest ring whose boards exchange checkpoints. A larger one would need too many links.
const BOARDS_MAX: usize = 16;
/// The interval of the checks, which run on the timers of other parts.
const TICK: Duration = Duration::from_millis(250);

/// The value of the meta [`META_LINEAGE`].
#[derive(Debug, Default, Serialize, Deserialize)]
struct Stored {
    /// The last checkpoint of each start, oldest first.
    own: VecDeque<Checkpoint>,
    /// Checkpoints up to this number may have been dropped from `own`.
    floor: u64,
    /// The store may have lost records since the checkpoints up to this number.
    lost_at: u64,
    /// After a loss that is already known: the peers that have been sent a checkpoint since. The
    /// others may name any, so that one rollback causes one quarantine.
    told_since_loss: Option<BTreeSet<Id>>,
    seen: BTreeMap<Id, Checkpoint>,
}

/// The checkpoints of a board and of its peers.
#[derive(Debug, Default)]
pub(in crate::board) struct Lineage {
    stored: Stored,
    /// The last durable checkpoint of this start, and the peers that were sent it.
    current: Option<Checkpoint>,
    sent: BTreeSet<Id>,
    /// The start in which each peer has last named a checkpoint. No running store is replaced, so
    /// only the first of a start counts; a later one may be that of a clone.
    checked: BTreeMap<Id, Option<IncarnationId>>,
    /// The newest timestamp at the last checkpoint, and the earliest time of the next.
    last: (Stamp, Time),
    next_tick: Time,
}

impl Stored {
    fn includes(&self, seen: &Checkpoint) -> bool {
        let covers = |it: &Checkpoint| it.life == seen.life && it.number >= seen.number;
        seen.number <= self.floor || self.own.iter().any(covers)
    }

    fn last_number(&self) -> u64 {
        self.own
            .iter()
            .fold(self.floor, |most, it| most.max(it.number))
    }

    fn add(&mut self, checkpoint: Checkpoint) {
        self.own.retain(|it| it.life != checkpoint.life);
        self.own.push_back(checkpoint);
        if self.own.len() > STARTS_MAX {
            self.floor = self
                .floor
                .max(self.own.pop_front().map_or(0, |it| it.number));
        }
    }
}

impl Lineage {
    pub(in crate::board) fn open(&mut self, cx: &Context, stored: Option<&Bytes>) {
        self.stored = stored
            .and_then(|it| postcard::from_bytes(it).ok())
            .unwrap_or_default();
        if cx.clock.high_water() == Stamp(0) {
            self.last.1 = cx.now.time + cx.settings.tombstone_age / 2;
        }
    }

    /// Returns the number of this store's latest checkpoint.
    pub(in crate::board) fn last_number(&self) -> u64 {
        self.stored.last_number()
    }

    fn save(&self, cx: &mut Context, reached: Option<Checkpoint>) {
        let (name, value) = (
            META_LINEAGE,
            postcard::to_vec(&self.stored).ok().map(Bytes::from),
        );
        let batch = Batch::deferred(vec![Change::Meta { name, value }]);
        cx.store(batch, StorePurpose::Lineage(reached.map(Box::new)));
    }

    /// Handles a store that is known to have lost its latest state.
    pub(in crate::board) fn on_loss(&mut self, cx: &mut Context) {
        self.stored.told_since_loss = Some(BTreeSet::new());
        self.renew(cx);
    }

    /// Makes all checkpoints so far stand for a state that this store may have lost.
    fn renew(&mut self, cx: &mut Context) {
        self.stored.lost_at = self.stored.last_number();
        (self.current, self.last) = Default::default();
        self.save(cx, None);
    }

    /// Names a peer's last checkpoint, before anything else is sent on its new link.
    pub(in crate::board) fn on_link(&mut self, cx: &mut Context, link: LinkId, peer: &Contact) {
        self.sent.remove(&peer.id);
        if let Some(seen) = self.stored.seen.get(&peer.id) {
            cx.out
                .transmit(link, &Message::Integrity(IntegrityMessage::Seen(*seen)));
        }
    }

    pub(in crate::board) fn on_reached(&mut self, cx: &mut Context, from: Id, reached: Checkpoint) {
        let seen = &mut self.stored.seen;
        let is_current = cx
            .linked_contact(&from)
            .is_some_and(|it| it.life == reached.life);
        if is_current && cx.is_storage_member(&from) && seen.insert(from, reached) != Some(reached)
        {
            seen.retain(|id, _| cx.roster_entry(id).is_some());
            self.save(cx, None);
        }
    }

    pub(in crate::board) fn on_durable(&mut self, checkpoint: Checkpoint) {
        self.current = Some(checkpoint);
        self.sent.clear();
    }

    /// Stores a checkpoint if one is due, and sends the last one to the peers that lack it.
    pub(in crate::board) fn tick(&mut self, cx: &mut Context) {
        let (now, newest) = (cx.now.time, cx.clock.high_water());
        if now < self.next_tick {
            return;
        }
        self.next_tick = now + TICK;
        let is_small = !cx.is_partial() && cx.storage_members().nth(BOARDS_MAX).is_none();
        let Some(ring) = cx
            .ring_id()
            .filter(|_| is_small && cx.phase == Phase::Joined && cx.is_storage_member(&cx.me))
        else {
            return;
        };
        // A peer that has sent its items has named its checkpoint before.
        let mut peers = cx.online_storage_peers();
        peers.retain(|id| !cx.unsynced.contains(id));
        if newest != self.last.0 && now >= self.last.1 && !peers.is_empty() {
            self.last = (newest, now + cx.settings.tombstone_age / 2);
            let number = self.stored.last_number();
            let checkpoint = Checkpoint {
                ring,
                life: cx.settings.life,
                number: number.saturating_add(1),
            };
            self.stored.add(checkpoint);
            self.stored.told_since_loss.take_if(|told| {
                told.extend(&peers);
                cx.storage_members()
                    .all(|id| id == cx.me || told.contains(&id))
            });
            self.save(cx, Some(checkpoint));
        } else if let Some(current) = self.current {
            for peer in peers.into_iter().filter(|id| self.sent.insert(*id)) {
                cx.send(
                    &peer,
                    &Message::Integrity(IntegrityMessage::Reached(current)),
                );
            }
        }
    }
}

impl Member {
    /// Compares the checkpoint that a peer has of this board with those of the store.
    pub(in crate::board) fn check_lineage(&mut self, cx: &mut Context, from: Id, seen: Checkpoint) {
        let lineage = &mut self.lineage;
        let life = cx.linked_contact(&from).map(|it| it.life);
        lineage.checked.retain(|id, _| cx.is_member(id));
        let is_first = lineage.checked.insert(from, life) != Some(life);
        let is_known = lineage.stored.includes(&seen);
        if !is_known || seen.number <= lineage.stored.lost_at {
            cx.notify(Notice::Data(DataEvent::LostSince(from)));
        }
        if is_known || cx.is_diskless() {
            return;
        }
        lineage.stored.add(seen);
        let is_expected = lineage
            .stored
            .told_since_loss
            .as_ref()
            .is_some_and(|it| !it.contains(&from));
        let serves = cx.phase == Phase::Joined && cx.is_member(&cx.me) && !cx.is_leaving();
        if !is_first || is_expected {
            lineage.renew(cx);
        } else if serves && (cx.is_own_ring(&seen.ring) || cx.is_member(&from)) {
            self.membership.had_others = true;
            self.enter_quarantine(cx, &cx.my_contact());
            // This board may be a clone whose original still runs.
            if let Some(endpoint) = self.membership.clone_probe {
                cx.open_link(endpoint, None);
            }
        } else {
            lineage.on_loss(cx);
        }
    }
}
