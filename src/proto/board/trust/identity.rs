//! Two running boards with one identity, because one SD card is a clone of the other.
//!
//! ```text
//! meet ──▶ the lower rank yields ──marks its store──▶ restarts with a new identity
//!      ──▶ sets its records aside ──▶ joins as a new board ──▶ restores what the ring lacks
//! ```
//!
//! The rank is evidence, most important first:
//!
//! 1. the store has moved to other hardware less often, so it is the original;
//! 2. it is not in quarantine, so no peer has found it outdated;
//! 3. it has the later checkpoint (`member/lineage`), so it is the store that the ring knows;
//! 4. the board is in a ring with others.
//!
//! A card that is only moved meets no second board, and keeps its identity. Whichever board yields,
//! it keeps its cluster key, its blocks and its definitions, and `integrity` judges its records as
//! those of a previous store. What it has written apart only adds to the ring. An outdated original
//! is resynchronised like a restored card.

use std::collections::BTreeMap;

use bytes::Bytes;
use serde::{Deserialize, Serialize};

use super::Trust;
use crate::board::context::{AsideReason, Context, DataEvent, FormerStore, Notice, StorePurpose};
use crate::board::link::{Links, State};
use crate::board::outbox::LinkId;
use crate::roster::Roster;
use roundel_base::call::Event;
use roundel_base::endpoint::{SocketAddr, with_port};
use roundel_base::id::Id;
use roundel_base::integrity::META_LINEAGE;
use roundel_base::pair::{META_MANDATE, META_WRITTEN};
use roundel_base::store::{Batch, Change, META_AWAITED, META_DAMAGE, META_ROSTER};
use roundel_base::version::Stamp;
use roundel_wire::peer::Hello;

/// Meta name of the [`Record`].
const META_IDENTITY: &str = "identity";
/// The metas that describe a member, and do not apply to the new board.
const MEMBER_METAS: [&str; 5] = [
    META_AWAITED,
    META_DAMAGE,
    META_LINEAGE,
    META_MANDATE,
    META_WRITTEN,
];

/// The stored history of a board's identity: its hardware, its moves and a pending change.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
struct Record {
    /// The hardware of the last start.
    hardware: Option<Id>,
    /// How often this identity has started on other hardware than before.
    moves: u16,
    /// The newest timestamp at the last move. A clone shares no later record with its original.
    moved_at: Option<Stamp>,
    /// The identity that this store has yielded to its clone, until it has joined under another.
    yielded: Option<Id>,
}

/// The evidence by which this board keeps or yields its identity.
#[derive(Debug, Default)]
pub(super) struct Identity {
    hardware: Option<Id>,
    record: Record,
}

/// The membership's view of this board's store, which a hello reports.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) struct StoreState {
    pub(in crate::board) is_outdated: bool,
    pub(in crate::board) is_quarantined: bool,
    pub(in crate::board) has_yielded: bool,
    /// The number of the last checkpoint.
    pub(in crate::board) checkpoint: u64,
}

/// The result of a link to a clone, which listens at the given address.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) enum CloneVerdict {
    /// Only a link that this board opens can decide.
    Reopen(SocketAddr),
    Stays(SocketAddr),
    Yields(SocketAddr),
    /// The clone's link decides, or the keyring must be persisted first.
    Waits,
}

impl Trust {
    pub(in crate::board) fn set_hardware(&mut self, hardware: Id) {
        self.identity.hardware = Some(hardware);
    }

    /// Restores and updates the record. If the store belongs to an identity that this board has
    /// yielded, returns that, and removes the metas that went with it.
    pub(in crate::board) fn open_identity(
        &mut self,
        cx: &mut Context,
        metas: &mut BTreeMap<String, Bytes>,
    ) -> Option<Id> {
        let stored = metas.get(META_IDENTITY);
        let stored: Record =
            (stored.and_then(|it| postcard::from_bytes(it).ok())).unwrap_or_default();
        let former = stored.yielded.filter(|_| {
            let roster = metas.get(META_ROSTER).map(|it| Roster::from_bytes(it));
            matches!(roster, Some(Ok((roster, _))) if roster.entry(&cx.me).is_none())
        });
        let hardware = self.identity.hardware.or(stored.hardware);
        let has_moved = stored.hardware.is_some() && stored.hardware != hardware;
        self.identity.record = Record {
            hardware,
            moves: match stored.yielded.is_some_and(|id| id != cx.me) {
                true => 0,
                false => stored.moves.saturating_add(has_moved.into()),
            },
            moved_at: match has_moved && former.is_none() {
                true => Some(cx.clock.high_water()),
                false => stored
                    .moved_at
                    .filter(|_| stored.yielded.is_none() || former.is_some()),
            },
            yielded: former,
        };
        cx.moved_to = hardware.filter(|_| self.identity.record.moves > 0);
        let outdated = former.iter().flat_map(|_| MEMBER_METAS);
        let outdated = outdated.filter(|name| metas.remove(*name).is_some());
        let removals = Vec::from_iter(outdated.map(|name| Change::Meta { name, value: None }));
        if self.identity.record != stored || !removals.is_empty() {
            self.store_identity(cx, removals, None);
        }
        former
    }

    /// Begins to take over the store that this board had under its `former` identity. Peers
    /// have `confirmed` its records up to that timestamp.
    pub(in crate::board) fn take_over_own_store(
        &mut self,
        cx: &mut Context,
        former: Id,
        confirmed: Stamp,
    ) {
        // A peer that has confirmed later records may have been a clone too.
        let moved_at = self.identity.record.moved_at;
        let confirmed = confirmed.min(moved_at.unwrap_or(confirmed));
        // The clone of a board that was alone has no confirmed records, but shares the old ones.
        let apart_since = moved_at.filter(|_| confirmed == Stamp(0));
        cx.discard(AsideReason::Damaged);
        let event = DataEvent::TakenFrom(FormerStore {
            board: former,
            confirmed,
            apart_since: apart_since.unwrap_or(confirmed),
        });
        cx.notify(Notice::Data(event));
    }

    /// Returns the number that this board's hello compares with that of a clone.
    pub(super) fn identity_rank(&self, cx: &Context, store: &StoreState) -> u64 {
        if store.has_yielded {
            return 0;
        }
        let is_current = !store.is_quarantined && !cx.is_resyncing;
        let checkpoint = store.checkpoint.min(u32::MAX.into());
        let stays = u16::MAX - self.identity.record.moves;
        u64::from(stays) << 34
            | u64::from(is_current) << 33
            | checkpoint << 1
            | u64::from(!cx.is_alone())
    }

    /// Handles a link to a peer with this board's id, and closes it.
    pub(in crate::board) fn handle_clone(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        hello: &Hello,
    ) -> Option<CloneVerdict> {
        let link = links.links.get(&id)?;
        let State::Hello(handshake) = &link.state else {
            return None;
        };
        let (mine, theirs) = (handshake.mine(), &hello.contact);
        let endpoint = with_port(link.remote, theirs.endpoint.port());
        // Both ends compare the same two hellos, so exactly one of them yields.
        let yields = (mine.established_ms, mine.contact.life) < (hello.established_ms, theirs.life);
        // Ranks may change between two links. So only one board's links count, and it opens one at
        // a time.
        let is_opener = mine.contact.life > theirs.life;
        let counts = is_opener == (id.0 & LinkId::INCOMING == 0);
        links.drop_link(cx, id, true);
        Some(match counts {
            false if is_opener => CloneVerdict::Reopen(endpoint),
            true if !yields => CloneVerdict::Stays(endpoint),
            true if self.is_keyring_settled() => CloneVerdict::Yields(endpoint),
            _ => CloneVerdict::Waits,
        })
    }

    /// Gives up this board's identity, which the board at `endpoint` has used.
    pub(in crate::board) fn yield_identity(&mut self, cx: &mut Context, endpoint: SocketAddr) {
        self.identity.record.yielded = Some(cx.me);
        self.store_identity(cx, Vec::new(), Some(Box::new(endpoint)));
    }

    fn store_identity(
        &mut self,
        cx: &mut Context,
        mut changes: Vec<Change>,
        clone: Option<Box<SocketAddr>>,
    ) {
        let record = postcard::to_vec(&self.identity.record).ok();
        changes.push(Change::Meta {
            name: META_IDENTITY,
            value: record.map(Bytes::from),
        });
        let batch = Batch {
            changes,
            high_water: None,
            patient: clone.is_none(),
        };
        cx.store(batch, StorePurpose::Identity(clone));
    }
}

/// Asks the node for a new identity, once the store is marked. If that write has failed, the
/// new board offers all its records to the ring instead of judging them.
pub(in crate::board) fn on_yield_stored(cx: &mut Context, endpoint: SocketAddr) {
    let yields = true;
    let event = Event::ClonedCard { endpoint, yields };
    cx.out.events.push_back(event);
}
