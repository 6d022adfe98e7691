//! A board whose log was damaged in the middle: its store opened in its past.
//!
//! What such a board holds may have been overwritten or removed since, and the tombstones that
//! would tell may be gone from everywhere; its vote would bring it back. To the ring it is as good
//! as lost (one of the boards that may be lost, `reliability` of an acknowledged write), so it
//! drops what it holds and is filled by the others. It keeps its id and its place in the roster.
//!
//! ```text
//! opens damaged ──▶ Doubting ──meets a board of a ring──▶ Discarding ──empty──▶ member, no vote
//!                      │  so many doubt that they may hold the           until everybody that may
//!                      │  only copies, or nobody is met for the          hold its items was heard
//!                      ▼  grace time
//!                   member with what it holds
//! ```
//!
//! While in doubt it belongs to its roster and answers nobody. A board that is alone in its roster
//! keeps what it has: nobody could fill it, and nobody collected anything without it. Where the
//! store says that others kept copies, that roster is older than the ring. Such a board is in doubt
//! too, and asks to be admitted like a new one once it is empty.

use bytes::Bytes;

use super::*;
use roundel_base::store::{Batch, Change, DAMAGE_EMPTIED, META_DAMAGE, META_OTHERS, META_ROSTER};

/// So long a board in doubt listens for others that are, before it drops anything: a supply that
/// failed for all may have harmed many logs at once.
const LISTEN_TIME: Duration = Duration::from_secs(3);
/// Members are tried again after this.
const LOOK_PERIOD: Duration = Duration::from_secs(1);

/// How far a board is whose log was damaged.
#[derive(Debug, Default, PartialEq, Eq)]
pub(super) enum Doubt {
    /// It was not, or all is well again.
    #[default]
    No,
    /// Looking for others.
    Doubting {
        since: Time,
        /// Members that are in doubt as well.
        others: BTreeSet<Id>,
        /// Somebody is in a ring.
        met: bool,
        /// Members are tried again then.
        look: Time,
    },
    /// Dropping what it holds.
    Discarding,
}

impl Doubt {
    /// Nothing here is to be served or believed.
    pub(in crate::board) fn is_deep(&self) -> bool {
        matches!(self, Doubt::Doubting { .. } | Doubt::Discarding)
    }
}

impl Member {
    /// What this board holds is its past, and it says so in its hello.
    pub(in crate::board) fn is_doubtful(&self) -> bool {
        matches!(self.membership.doubt, Doubt::Doubting { .. })
    }

    /// The roster on flash has this board as a member, and the store carries this mark.
    pub(in crate::board) fn resume_after_damage(&mut self, cx: &mut Context, mark: &[u8]) {
        cx.counters.count("logs_damaged");
        let is_alone = self.is_alone_on_paper(cx) && !self.membership.had_others;
        if is_alone || cx.is_diskless() {
            self.doubt_ends(cx);
            self.resume(cx);
        } else if mark == DAMAGE_EMPTIED {
            cx.is_emptied = true;
            self.resume(cx);
        } else {
            cx.is_emptied = false;
            self.membership.doubt = Doubt::Doubting {
                since: cx.now.time,
                others: BTreeSet::new(),
                met: false,
                look: cx.now.time,
            };
        }
    }

    /// No other holder is in the roster, which a damaged store may have from before others came.
    fn is_alone_on_paper(&self, cx: &Context) -> bool {
        cx.holder_ids() == [cx.me]
    }

    /// What goes to the medium with the roster. A board in doubt has an old one, and says nothing.
    pub(in crate::board) fn note_others(&mut self, cx: &mut Context) -> Option<Change> {
        if self.membership.doubt.is_deep() {
            return None;
        }
        self.membership.had_others = cx.holder_ids().iter().any(|id| *id != cx.me);
        Some(Change::Meta {
            name: META_OTHERS,
            value: self.membership.had_others.then(Bytes::new),
        })
    }

    /// Struck off or gone by its own roster, and damaged: there is nothing it may offer.
    pub(in crate::board) fn damaged_while_gone(&mut self, cx: &mut Context) {
        cx.counters.count("logs_damaged");
        cx.apart = None;
        self.membership.apart.unconfirmed.clear();
        self.persist_roster(cx);
        cx.discard();
    }

    /// A board that is in no ring says that it is in doubt too.
    pub(in crate::board) fn meet_doubtful(&mut self, cx: &mut Context, peer: &Id) {
        let belongs = self.belongs(cx, peer) || self.is_alone_on_paper(cx);
        if let Doubt::Doubting { others, .. } = &mut self.membership.doubt
            && belongs
        {
            others.insert(*peer);
            cx.rearm(cx.now.time, Timer::Consider);
        }
    }

    /// A board that is in a ring was met. Whether this one is in doubt, and joins nothing yet.
    pub(in crate::board) fn meets_ring_in_doubt(&mut self) -> bool {
        if let Doubt::Doubting { met, .. } = &mut self.membership.doubt {
            *met = true;
        }
        self.membership.doubt.is_deep()
    }

    /// The next step of a board in doubt.
    pub(in crate::board) fn consider_doubt(&mut self, cx: &mut Context) {
        let lost_max = cx.write_quorum().saturating_sub(1);
        match &self.membership.doubt {
            Doubt::No => return,
            Doubt::Doubting {
                since, others, met, ..
            } => {
                let waited = cx.now.time.since(*since);
                if others.len() + 1 > lost_max.max(1) || waited >= cx.settings.grace_time {
                    cx.counters.count("doubts_dismissed");
                    self.doubt_ends(cx);
                    self.resume_linked(cx);
                    return;
                }
                if *met && waited >= LISTEN_TIME {
                    self.membership.doubt = Doubt::Discarding;
                    cx.discard();
                }
            }
            Doubt::Discarding if cx.is_discarding => {}
            Doubt::Discarding => {
                cx.counters.count("stores_emptied");
                if self.is_alone_on_paper(cx) {
                    return self.forget_ring(cx);
                }
                self.membership.doubt = Doubt::No;
                cx.is_emptied = true;
                self.note_damage(cx, Some(Bytes::from_static(DAMAGE_EMPTIED)));
                self.resume_linked(cx);
                return;
            }
        }
        self.look_for_members(cx);
        cx.rearm(cx.now.time + CONSIDER_PERIOD, Timer::Consider);
    }

    /// Its roster names nobody who could fill it: it belongs to nothing, and asks those it meets.
    fn forget_ring(&mut self, cx: &mut Context) {
        cx.roster = None;
        cx.view = None;
        cx.pointers = None;
        self.membership.doubt = Doubt::No;
        self.store_metas(cx, &[(META_ROSTER, None), (META_DAMAGE, None)]);
        cx.notify(Notice::DropLinks);
        cx.rearm(cx.now.time, Timer::Consider);
    }

    /// Opens links to those who were heard of or belong.
    fn look_for_members(&mut self, cx: &mut Context) {
        match &mut self.membership.doubt {
            Doubt::Doubting { look, .. } if *look <= cx.now.time => {
                *look = cx.now.time + LOOK_PERIOD
            }
            _ => return,
        }
        let heard = self.membership.heard.iter();
        let heard: Vec<(Id, SocketAddr)> = heard.map(|(id, h)| (*id, h.endpoint)).collect();
        let known = cx.roster.iter().flat_map(|roster| roster.state().contacts);
        let known: Vec<(Id, SocketAddr)> = known.map(|c| (c.id, c.endpoint)).collect();
        for (id, endpoint) in heard.into_iter().chain(known) {
            if id != cx.me && !cx.is_linked(&id) {
                cx.open_link_unless_busy(endpoint, Some(id), PROBES_MAX);
            }
        }
    }

    /// A member again, with links that are up already.
    fn resume_linked(&mut self, cx: &mut Context) {
        self.resume(cx);
        for peer in cx.linked_peers() {
            // Whoever held this board to be absent does not speak first.
            if let Some(contact) = cx.introduced(&peer).filter(|_| self.belongs(cx, &peer)) {
                self.member_up(cx, &contact);
            }
            cx.push_roster(&peer, CallPurpose::Exchange);
        }
    }

    fn belongs(&self, cx: &Context, id: &Id) -> bool {
        cx.roster.as_ref().is_some_and(|roster| roster.has(id))
    }

    /// All that this board should hold was heard of.
    pub(in crate::board) fn doubt_ends(&mut self, cx: &mut Context) {
        self.membership.doubt = Doubt::No;
        cx.is_emptied = false;
        self.note_damage(cx, None);
    }

    pub(in crate::board) fn note_damage(&mut self, cx: &mut Context, value: Option<Bytes>) {
        self.store_metas(cx, &[(META_DAMAGE, value)]);
    }

    fn store_metas(&mut self, cx: &mut Context, metas: &[(&'static str, Option<Bytes>)]) {
        let change = |(name, value): &(&'static str, Option<Bytes>)| Change::Meta {
            name,
            value: value.clone(),
        };
        let batch = Batch {
            changes: metas.iter().map(change).collect(),
            high_water: None,
            patient: false,
        };
        cx.store(batch, StorePurpose::Mark);
    }
}
