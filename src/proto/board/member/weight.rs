//! When two rings meet, chance must not decide which one keeps its cluster key, its scripts and its
//! strong values. For example, a board that was tried for five minutes meets the family's ring.
//!
//! The *weight* of a ring is the bytes of its keys, files and scripts. Removed data does not count.
//! The heavier ring stays, unless the other one is confirmed and has accepted its board.
//!
//! A board adds up its store only when it meets another ring. Boards that pair send the result with
//! their keys, and boards that share a key in a message. A board that is still joining has only a
//! part of the data, and leaves the comparison to the other members.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use super::Member;
use crate::board::context::{Context, LoadPurpose, Notice, Phase, RecordWalk};
use roundel_base::id::Id;
use roundel_base::item::Item;
use roundel_base::limit;
use roundel_base::member::{ClusterId, Standing};
use roundel_base::object::{Object, Stored, key};
use roundel_base::reading::segment;
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::{IntegrityMessage, Weight};

/// Beyond this many pages of records, the space that all files take stands in for the rest.
const PAGES_MAX: u32 = 32;
/// A sum is used for this long.
const SUM_LIFETIME: Duration = Duration::from_secs(2);

/// The boards of other rings, with their rings and the weight that each has sent.
type OtherRings = BTreeMap<Id, (ClusterId, Option<Weight>)>;

/// The weight of this board's ring, and what waits for it.
#[derive(Debug, Default)]
pub(super) struct Weights {
    /// The bytes and pages so far, while the store is being added up.
    walk: Option<(u64, u32, RecordWalk)>,
    /// The bytes of the store, and when the walk ended.
    sum: Option<(u64, Time)>,
    peers: OtherRings,
    /// The members that are in another ring by now, each with the ring that still lists it.
    departed: BTreeSet<(Id, ClusterId)>,
}

fn weight_of(item: &Item) -> u64 {
    let Some(value) = &item.record.value else {
        return 0;
    };
    let has_letter = |letter| key::rest(&item.key, letter).is_some();
    if !item.key.is_own() || has_letter(key::BUCKETS) || has_letter(segment::LETTER) {
        return item.bytes() as u64;
    }
    let object = key::rest(&item.key, key::OBJECTS).and_then(|_| Object::from_value(value));
    object.map_or(0, |it| {
        it.size().saturating_add(item.key.as_str().len() as u64)
    })
}

/// Returns the rank of a ring beside another. The higher one stays.
fn rank(one: &Weight, other: &Weight) -> impl Ord + use<> {
    // A board that a confirmed ring has accepted has a key that was generated in that ring.
    let has_accepted = (one.creator.zip(other.creator))
        .is_some_and(|((id, is_ours), theirs)| is_ours && theirs == (id, false));
    (one.may_stay, has_accepted, one.bytes, Reverse(one.ring))
}

impl Member {
    /// Returns the ring's weight, or starts to add up the store. `replicated_bytes` is the size of
    /// the strong keys and the program.
    fn weight(&mut self, cx: &mut Context, replicated_bytes: usize) -> Option<u64> {
        let is_fresh = |(_, at): &(u64, Time)| cx.now.time.since(*at) < SUM_LIFETIME;
        let stored = match self.weights.sum.filter(is_fresh) {
            _ if !cx.data.has_records => 0,
            Some((bytes, _)) => bytes,
            None => {
                if self.weights.walk.is_none() {
                    let walk = RecordWalk::default();
                    cx.load(walk.load(), LoadPurpose::Weight);
                    self.weights.walk = Some((0, 0, walk));
                }
                return None;
            }
        };
        let boards = cx.storage_members().count().max(limit::COPIES_MAX);
        let ring = stored.saturating_mul(boards as u64) / limit::COPIES_MAX as u64;
        Some(ring + replicated_bytes as u64)
    }

    /// Adds up a page. After the last one, returns the comparisons that have waited for the sum.
    pub(in crate::board) fn on_weight_loaded(
        &mut self,
        cx: &mut Context,
        result: Result<Loaded, StoreError>,
    ) -> Option<OtherRings> {
        let (mut bytes, pages, mut walk) = self.weights.walk.take()?;
        match result {
            Ok(Loaded::Page { items, next }) => {
                bytes = items.iter().map(weight_of).fold(bytes, u64::saturating_add);
                let pages = pages + u32::from(next.is_some());
                if walk.advance(cx, next) {
                    let load = match pages < PAGES_MAX {
                        true => walk.load(),
                        false => Load::Usage,
                    };
                    self.weights.walk = Some((bytes, pages, walk));
                    cx.load(load, LoadPurpose::Weight);
                    return None;
                }
            }
            Ok(Loaded::Usage(usage)) => bytes = bytes.saturating_add(usage.bytes),
            _ => {}
        }
        self.weights.sum = Some((bytes, cx.now.time));
        Some(std::mem::take(&mut self.weights.peers))
    }

    /// Returns the weight to send to a board that pairs, or `None` if the key has to wait.
    /// `has_adopted` says that this board defends the key of a ring that it has yet to join.
    pub(in crate::board) fn weight_for_pairing(
        &mut self,
        cx: &mut Context,
        has_adopted: bool,
        replicated_bytes: usize,
    ) -> Option<u64> {
        let is_aside = cx.phase != Phase::Joined && cx.is_discarding;
        if !has_adopted && (is_aside || !self.represents_ring(cx)) {
            return None;
        }
        self.weight(cx, replicated_bytes)
    }

    /// Returns whether this board has its ring's data, or no other online member has.
    fn represents_ring(&self, cx: &Context) -> bool {
        let has_left =
            |id| (cx.ring_id()).is_some_and(|it| self.weights.departed.contains(&(id, it)));
        let has_data = |id: &Id| cx.standing_of(id) == Some(Standing::Member) && !has_left(*id);
        let is_partial = matches!(
            cx.standing_of(&cx.me),
            Some(Standing::Joining | Standing::Diskless)
        );
        !is_partial || !cx.online_peers().iter().any(has_data)
    }

    /// Compares this ring with that of a peer. Without the peer's weight, it asks for that.
    /// `creator` verifies which board has generated the confirmed cluster key.
    pub(in crate::board) fn compare_weights(
        &mut self,
        cx: &mut Context,
        peer: Id,
        other: ClusterId,
        theirs: Option<Weight>,
        replicated_bytes: usize,
        creator: impl FnOnce() -> Option<Id>,
    ) {
        let Some(ring) = cx.ring_id().filter(|it| *it != other) else {
            return;
        };
        let departed = &mut self.weights.departed;
        departed.insert((peer, ring));
        departed.retain(|it| it.1 == ring && cx.standing_of(&it.0) == Some(Standing::Member));
        if cx.is_leaving() {
            // It could not yield, and would keep drawing boards into a ring that the others have
            // left. Those boards take over nothing, so its leave ends.
            if !departed.is_empty() {
                cx.expire_leave();
            }
            return;
        } else if cx.is_partial() || !cx.is_linked(&peer) || !self.represents_ring(cx) {
            return;
        }
        if !cx.has_reached(&peer) {
            // The peer must not leave its ring for one that cannot admit it. A new link asks again.
            return cx.notify(Notice::CallBack(peer));
        }
        let Some(bytes) = self.weight(cx, replicated_bytes) else {
            let known = self.weights.peers.get(&peer).filter(|it| it.0 == other);
            let theirs = theirs.or(known.and_then(|it| it.1));
            self.weights.peers.insert(peer, (other, theirs));
            return;
        };
        // Only the former ring knows which of a departed board's records were removed since.
        let is_returning =
            cx.data.former_ring.is_some_and(|it| it.0 == other) || ring.has_parted_from(other);
        let mine = Weight {
            ring,
            may_stay: !is_returning && !cx.is_stranded(),
            creator: creator().map(|id| (id, cx.roster_entry(&id).is_some())),
            bytes,
            is_reply: theirs.is_some(),
        };
        if theirs.is_none_or(|it| !it.is_reply) {
            let message = Message::Integrity(IntegrityMessage::Weight(Box::new(mine)));
            cx.send(&peer, &message);
        }
        if theirs.is_some_and(|theirs| rank(&mine, &theirs) < rank(&theirs, &mine)) {
            self.yield_to(cx, &peer, other);
        }
    }
}
