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

use crate::board::context::{LoadPurpose, Notice, Phase, RecordWalk};
use crate::board::{Board, LinkId};
use roundel_base::id::Id;
use roundel_base::item::Item;
use roundel_base::limit;
use roundel_base::member::{ClusterId, Standing};
use roundel_base::object::{Object, Stored, key};
use roundel_base::store::{Load, Loaded, StoreError};
use roundel_base::time::Time;
use roundel_security::key::Kid;
use roundel_wire::peer::Message;
use roundel_wire::peer::integrity::{IntegrityMessage, Weight};

/// Beyond this many pages of records, the space that all files take stands in for the rest.
const PAGES_MAX: u32 = 32;
/// A sum is used for this long.
const SUM_LIFETIME: Duration = Duration::from_secs(2);
/// A board that has adopted a key has joined the key's ring after this time.
const ADOPTION_TIME: Duration = Duration::from_secs(60);

/// The weight of this board's ring, and what waits for it.
#[derive(Debug, Default)]
pub(in crate::board) struct Weights {
    /// The bytes and pages so far, while the store is being added up.
    walk: Option<(u64, u32, RecordWalk)>,
    /// The bytes of the store, and when the walk ended.
    sum: Option<(u64, Time)>,
    /// The weight that came with the current key. The board defends that key with it.
    adopted: Option<(Kid, u64, Time)>,
    /// The boards of other rings, with their rings and the weight that each has sent.
    peers: BTreeMap<Id, (ClusterId, Option<Weight>)>,
    /// The members that are in another ring by now, each with the ring that still lists it.
    departed: BTreeSet<(Id, ClusterId)>,
    /// The links to boards that pair.
    offers: BTreeMap<LinkId, Pairing>,
}

/// The exchange of keys on one link.
#[derive(Debug, Default)]
struct Pairing {
    /// The weight that this board has sent. Both sides compare the same two.
    sent: Option<u64>,
    /// The peer's sealed key with its number, if it came before that.
    deferred: Option<(u64, Vec<u8>)>,
}

fn weight_of(item: &Item) -> u64 {
    let Some(value) = &item.record.value else {
        return 0;
    };
    if !item.key.is_own() || key::rest(&item.key, key::BUCKETS).is_some() {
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

impl Board {
    /// Returns the ring's weight. If that is not known yet, [`Board::on_weighed`] follows.
    fn weight(&mut self) -> Option<u64> {
        let is_fresh = |(_, at): &(u64, Time)| self.cx.now.time.since(*at) < SUM_LIFETIME;
        let stored = match self.weights.sum.filter(is_fresh) {
            _ if !self.cx.data.has_records => 0,
            Some((bytes, _)) => bytes,
            None => {
                if self.weights.walk.is_none() {
                    let walk = RecordWalk::default();
                    self.cx.load(walk.load(), LoadPurpose::Weight);
                    self.weights.walk = Some((0, 0, walk));
                }
                return None;
            }
        };
        let boards = self.cx.storage_members().count().max(limit::COPIES_MAX);
        let ring = stored.saturating_mul(boards as u64) / limit::COPIES_MAX as u64;
        let replicated = self.strong.stored_bytes() + self.program.owner_bytes();
        Some(ring + replicated as u64)
    }

    pub(in crate::board) fn on_weight_loaded(&mut self, result: Result<Loaded, StoreError>) {
        let Some((mut bytes, pages, mut walk)) = self.weights.walk.take() else {
            return;
        };
        match result {
            Ok(Loaded::Page { items, next }) => {
                bytes = items.iter().map(weight_of).fold(bytes, u64::saturating_add);
                let pages = pages + u32::from(next.is_some());
                if walk.advance(&self.cx, next) {
                    let load = match pages < PAGES_MAX {
                        true => walk.load(),
                        false => Load::Usage,
                    };
                    self.weights.walk = Some((bytes, pages, walk));
                    return self.cx.load(load, LoadPurpose::Weight);
                }
            }
            Ok(Loaded::Usage(usage)) => bytes = bytes.saturating_add(usage.bytes),
            _ => {}
        }
        self.weights.sum = Some((bytes, self.cx.now.time));
        self.on_weighed();
    }

    /// Continues everything that has waited for the weight.
    fn on_weighed(&mut self) {
        for (peer, (ring, theirs)) in std::mem::take(&mut self.weights.peers) {
            self.compare_weights(peer, ring, theirs);
        }
        for link in Vec::from_iter(self.weights.offers.keys().copied()) {
            self.send_key(link, true);
            let pairing = self.weights.offers.get_mut(&link);
            if let Some((number, sealed)) = pairing.and_then(|it| it.deferred.take()) {
                self.handle_rekey(link, number, &sealed);
            }
        }
    }

    /// Returns whether this board has its ring's data, or no other online member has.
    fn represents_ring(&self) -> bool {
        let cx = &self.cx;
        let has_left =
            |id| (cx.ring_id()).is_some_and(|it| self.weights.departed.contains(&(id, it)));
        let has_data = |id: &Id| cx.standing_of(id) == Some(Standing::Member) && !has_left(*id);
        let is_partial = matches!(
            cx.standing_of(&cx.me),
            Some(Standing::Joining | Standing::Diskless)
        );
        !is_partial || !cx.online_peers().iter().any(has_data)
    }
}

/// Boards that share a key.
impl Board {
    /// Compares this ring with that of a peer. Without the peer's weight, it asks for that.
    pub(in crate::board) fn compare_weights(
        &mut self,
        peer: Id,
        other: ClusterId,
        theirs: Option<Weight>,
    ) {
        let Some(ring) = self.cx.ring_id().filter(|it| *it != other) else {
            return;
        };
        let departed = &mut self.weights.departed;
        departed.insert((peer, ring));
        departed.retain(|it| it.1 == ring && self.cx.standing_of(&it.0) == Some(Standing::Member));
        if self.cx.is_leaving() {
            // It could not yield, and would keep drawing boards into a ring that the others have
            // left. Those boards take over nothing, so its leave ends.
            if !departed.is_empty() {
                self.cx.expire_leave();
            }
            return;
        } else if self.cx.is_partial() || !self.cx.is_linked(&peer) || !self.represents_ring() {
            return;
        }
        if !self.cx.has_reached(&peer) {
            // The peer must not leave its ring for one that cannot admit it. A new link asks again.
            return self.cx.notify(Notice::CallBack(peer));
        }
        let Some(bytes) = self.weight() else {
            let known = self.weights.peers.get(&peer).filter(|it| it.0 == other);
            let theirs = theirs.or(known.and_then(|it| it.1));
            self.weights.peers.insert(peer, (other, theirs));
            return;
        };
        // Only the former ring knows which of a departed board's records were removed since.
        let is_returning =
            self.cx.data.former_ring.is_some_and(|it| it.0 == other) || ring.has_parted_from(other);
        let creator = self.keys.creator().filter(|_| self.keys.is_confirmed());
        let mine = Weight {
            ring,
            may_stay: !is_returning && !self.cx.is_stranded(),
            creator: creator.map(|id| (id, self.cx.roster_entry(&id).is_some())),
            bytes,
            is_reply: theirs.is_some(),
        };
        if theirs.is_none_or(|it| !it.is_reply) {
            let message = Message::Integrity(IntegrityMessage::Weight(Box::new(mine)));
            self.cx.send(&peer, &message);
        }
        if theirs.is_some_and(|theirs| rank(&mine, &theirs) < rank(&theirs, &mine)) {
            self.member.yield_to(&mut self.cx, &peer, other);
        }
    }
}

/// Boards that pair.
impl Board {
    /// Returns the weight to send with this board's key, or `None` if the key has to wait.
    pub(in crate::board) fn weight_for_offer(&mut self, link: LinkId) -> Option<u64> {
        let links = &self.links.links;
        self.weights.offers.retain(|id, _| links.contains_key(id));
        self.weights.offers.entry(link).or_default();
        let (kid, now) = (self.keys.keyring().current.kid(), self.cx.now.time);
        let is_valid = |it: &(Kid, u64, Time)| it.0 == kid && now.since(it.2) < ADOPTION_TIME;
        let adopted = self.weights.adopted.filter(is_valid).map(|it| it.1);
        let is_aside = self.cx.phase != Phase::Joined && self.cx.is_discarding;
        if adopted.is_none() && (is_aside || !self.represents_ring()) {
            return None;
        }
        let weight = self.weight()?.max(adopted.unwrap_or(0));
        self.weights.offers.entry(link).or_default().sent = Some(weight);
        Some(weight)
    }

    /// Returns the weight that this board has sent on a link.
    pub(in crate::board) fn sent_weight(&self, link: LinkId) -> Option<u64> {
        self.weights.offers.get(&link)?.sent
    }

    /// Keeps a peer's key until this board has sent its own. Returns whether it has to wait.
    pub(in crate::board) fn defer_offer(
        &mut self,
        link: LinkId,
        number: u64,
        sealed: &[u8],
    ) -> bool {
        let pairing = self.weights.offers.get_mut(&link);
        let Some(pairing) = pairing.filter(|it| it.sent.is_none()) else {
            return false;
        };
        pairing.deferred.get_or_insert((number, sealed.to_vec()));
        true
    }

    /// Records the weight that came with the key which this board has just adopted.
    pub(in crate::board) fn adopt_weight(&mut self, weight: u64) {
        let kid = self.keys.keyring().current.kid();
        self.weights.adopted = Some((kid, weight, self.cx.now.time));
    }

    /// Returns the weight that came with the current key, to pass on to the other members.
    pub(in crate::board) fn adopted_weight(&self) -> Option<u64> {
        let kid = self.keys.keyring().current.kid();
        self.weights.adopted.filter(|it| it.0 == kid).map(|it| it.1)
    }
}
