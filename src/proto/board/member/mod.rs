//! Boards must agree on who stores the data, without an administrator. For example, a third board
//! is plugged in, receives its share, and is removed again when it has died.
//!
//! Membership: founding, joining, merging, leaving and removing boards.
//!
//! ```text
//! Alone ──hint of a lower id──▶ waits for it to found ──▶ join request
//!   │ ──a member replies──────▶ join request ──admitted──▶ Joining ──has its ranges──▶ Member
//!   ╰──no lower id within FOUND_DELAY──▶ founds ──durable──▶ Member
//! Member ──leave──▶ Leaving ──everything handed off──▶ Left
//! Member ──meets a ring that stays──▶ join request there (`merge`)
//! ```
//!
//! A joiner requests its items from every storage member, whose `repair` part sends them. It
//! becomes a member once a read quorum of each of its ranges has reported completion. A restarted
//! board resumes its membership at once and sends the same request. It keeps its vote meanwhile,
//! because the writes that it holds were acknowledged.

mod bootstrap;
mod catch_up;
mod census;
mod departed;
mod diskless;
mod gossip;
mod join;
mod leave;
mod lineage;
mod merge;
mod partition;
mod quarantine;
mod removal;
mod rollback;
mod weight;

pub(super) use rollback::is_corruption;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::context::{
    AsideReason, BOOTSTRAP_PERIOD, CallPurpose, Context, DataEvent, LEAVE_CONFIRM_TIME, Leaving,
    Notice, Phase, StorePurpose, Timer,
};
use crate::detector::{Detector, Finding, Peer};
use crate::roster::absence::{Absence, majority};
use crate::roster::{Changes, Roster};
use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::endpoint::{SocketAddr, with_port};
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Cluster, ClusterId, Contact, Entry, Standing};
use roundel_base::rate::Backoff;
use roundel_base::rng::RngExt;
use roundel_base::store::DAMAGE_EMPTIED;
use roundel_base::time::{Now, Time};
use roundel_base::version::Stamp;
use roundel_wire::peer::{Hello, Message, RangePage, RingCall, RingReply, RosterState, Suspicion};

/// Maximum number of links that a board without a ring opens at once.
const PROBES_MAX: usize = 4;
/// The delays before reconnecting to offline members.
const RECONNECT: Backoff = Backoff::new(Duration::from_millis(500), Duration::from_secs(8));
/// Time after which an unanswered join request may be repeated.
const JOIN_REQUEST_TIMEOUT: Duration = Duration::from_millis(1_500);
/// A refusal is reported for this long. While its cause persists, it is renewed more often.
const REFUSED_TIME: Duration = Duration::from_secs(60);
/// Timeout of a client's join call.
const JOIN_TIME_MAX: Duration = Duration::from_secs(5);
/// Roster changes within this time are combined into one round of range requests.
const RANGE_REQUEST_DELAY: Duration = Duration::from_millis(20);
/// Interval at which range requests are repeated to storage members that have not completed them.
const RANGE_REQUEST_PERIOD: Duration = Duration::from_millis(1_000);

#[derive(Debug, Clone)]
struct DiscoveredBoard {
    endpoint: SocketAddr,
    last_seen: Time,
    first_seen: Time,
    /// The board is diskless, so it will not found a ring.
    diskless: bool,
    /// The links that a raise closes, which is no sign that the hint is wrong.
    expected_failures: u8,
}

/// The board's membership state.
#[derive(Debug, Default)]
pub(in crate::board) struct Membership {
    discovered: BTreeMap<Id, DiscoveredBoard>,
    since: Time,
    joining: Option<(Id, Time)>,
    /// When this board last learnt of a joining board.
    last_admission: Time,
    /// Number of redirects during the current join.
    join_hops: u32,
    join_call: Option<CallId>,
    /// The reason and time of the last refusal of a join or a merge.
    pub(in crate::board) refused: Option<(String, Time)>,
    join_address: Option<SocketAddr>,
    founding: bool,
    /// This board has met a ring before it had one. If it founds one, the other must survive.
    has_met_ring: bool,
    /// The store is new and has had no roster, but the one before was in a ring with other boards.
    pub(in crate::board) has_new_disk: bool,
    /// The owner has made this board a new ring, so it does not wait for its former one.
    pub(in crate::board) wants_own_ring: bool,
    /// The delay between reconnects. `None` stands for the first of [`RECONNECT`].
    reconnect: Option<Backoff>,
    /// Storage members that were sent a range request, with the time of the latest one.
    requested: BTreeMap<Id, Time>,
    /// Storage members that have confirmed sending everything that this board should hold.
    confirmed: BTreeSet<Id>,
    /// The driver requested a stop, so the leave ends with an event even if a call started it.
    stopping: bool,
    /// Deadline of the join call.
    join_deadline: Time,
    range_request: u64,
    leave_deadline: Time,
    /// This board's previous address, which is probed for a clone first.
    clone_probe: Option<SocketAddr>,
    /// This board has yielded to a clone and is about to restart. It must not raise its boot count:
    /// the failure detectors of its peers would then ignore the board that stays.
    pub(in crate::board) has_yielded: bool,
    absence: Absence,
    census: Option<census::Census>,
    /// The sponsor to retry and when. In mode `partial` this is set if another board was joining at
    /// the same position.
    join_retry: Option<(Id, Time)>,
    partition: partition::PartitionState,
    quarantine: quarantine::Quarantine,
    yielding: merge::Yielding,
    /// The ring has other storage members, even if the roster in a damaged store lists none.
    pub(super) had_others: bool,
    /// The number of this start according to this board's own records.
    own_boot: u64,
    /// A later start of this board that was seen at another address, which may now be unused.
    seen_elsewhere: Option<Contact>,
    /// The last contact that another board had for this one, if that was not of this start.
    rival_contact: Option<Contact>,
    /// Another board's roster has listed this incarnation.
    is_known: bool,
    /// The latest timestamp that each board has acknowledged to this one.
    acknowledged: BTreeMap<Id, Stamp>,
    /// Boards that were in quarantine and are not yet confirmed to hold all their items.
    resyncing: BTreeSet<Id>,
    /// The store has items but no roster entry for this board, as after the loss of its identity.
    brings_items: bool,
}

/// The membership part of a board, including roster gossip.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) membership: Membership,
    gossip: gossip::Gossip,
    pub(super) lineage: lineage::Lineage,
    weights: weight::Weights,
}

impl Membership {
    /// Returns the reason if a join request was refused recently.
    pub(in crate::board) fn recent_refusal(&self, now: Time) -> Option<&str> {
        let refused = self.refused.as_ref();
        let recent = refused.filter(|(_, at)| now.since(*at) < REFUSED_TIME);
        recent.map(|(reason, _)| reason.as_str())
    }

    pub(in crate::board) fn hinted(&self, id: &Id) -> Option<SocketAddr> {
        self.discovered
            .get(id)
            .map(|discovered| discovered.endpoint)
    }

    pub(in crate::board) fn is_quarantined(&self) -> bool {
        self.quarantine.is_active()
    }

    /// Returns whether a board was in quarantine and may still be empty.
    pub(in crate::board) fn is_resyncing(&self, id: &Id) -> bool {
        self.resyncing.contains(id)
    }

    /// Records that a damaged peer has all items, although it never asked this board for them.
    pub(in crate::board) fn end_resync_of(&mut self, id: &Id) {
        self.resyncing.remove(id);
    }
}

impl Member {
    /// Starts membership from the stored roster and damage flag.
    pub(in crate::board) fn begin(
        &mut self,
        cx: &mut Context,
        roster: Option<Roster>,
        damage: Option<Bytes>,
    ) {
        self.membership.since = cx.now.time;
        cx.phase = Phase::Alone;
        cx.data.has_records = cx.clock.high_water() > Stamp(0);
        let has_lost_roster = roster.is_none() && damage.is_some() && self.membership.had_others;
        let known = roster.filter(|roster| roster.cluster().name == cx.settings.cluster_name);
        if let Some(mut roster) = known {
            let last = roster.contact(&cx.me).map(|contact| contact.endpoint);
            self.membership.clone_probe = last.filter(|at| *at != cx.settings.endpoint);
            self.raise_boot_above(cx, roster.contact(&cx.me));
            self.membership.own_boot = cx.settings.boot;
            roster.note_contact(cx.my_contact());
            for contact in roster.state().contacts {
                if contact.id != cx.me {
                    self.note_hint(cx.now, contact.id, contact.endpoint);
                }
            }
            let standing = roster.entry(&cx.me).map(|entry| entry.standing);
            cx.roster = Some(roster.around(cx.me));
            match (standing, &damage) {
                (Some(standing), Some(flag)) if standing.belongs() => {
                    self.resume_after_damage(cx, flag);
                }
                (Some(_), Some(flag)) if flag != DAMAGE_EMPTIED => self.discard_damaged(cx),
                (Some(standing), None) if standing.belongs() => self.resume(cx),
                // The store lacks some items, but holds nothing out of date.
                (Some(Standing::Left), _) => cx.discard(AsideReason::Left),
                (Some(_), _) => self.start_as_removed(cx),
                (None, _) => {}
            }
        }
        let mine = cx.roster_entry(&cx.me);
        self.membership.brings_items = mine.is_none() && cx.data.has_records;
        if has_lost_roster {
            self.membership.quarantine = quarantine::Quarantine::Discarding;
            cx.discard(AsideReason::Damaged);
        } else if damage.is_some() && !mine.is_some_and(|mine| mine.standing.belongs()) {
            // A non-member needs no quarantine.
            self.end_quarantine(cx);
        }
        if let Some(endpoint) = self.membership.clone_probe {
            cx.open_link(endpoint, None);
        }
        cx.arm(cx.now.time + Duration::from_millis(1), Timer::Bootstrap);
        cx.arm(cx.now.time + Duration::from_millis(1), Timer::Reconnect);
        cx.arm(cx.now.time + BOOTSTRAP_PERIOD, Timer::Gossip);
    }

    /// Raises the boot count above a start that other boards have seen and this board does not
    /// remember, because its counters were lost. Otherwise they would ignore its contact as stale.
    pub(in crate::board) fn raise_boot_above(&mut self, cx: &mut Context, seen: Option<&Contact>) {
        let Some(seen) = seen.filter(|seen| seen.boot >= cx.settings.boot) else {
            return;
        };
        let mine = (cx.settings.boot, cx.detector.me().renewal);
        let ours = seen.life == cx.settings.life;
        if self.membership.has_yielded
            || (seen.boot, seen.renewal, !ours) <= (mine.0, mine.1, false)
        {
            return;
        }
        cx.settings.boot = seen.boot + 1;
        self.reset_detector(cx, 0);
        cx.counters.count("boots_raised");
    }

    /// Raises the boot count above that of a clone that yields, so that this board's contact
    /// supersedes the clone's.
    pub(in crate::board) fn supersede_clone(&mut self, cx: &mut Context, clone: &Contact) {
        let mine = (cx.settings.boot, cx.detector.me().renewal);
        let other = clone.life != cx.settings.life;
        let is_behind = (mine.0, mine.1, false) < (clone.boot, clone.renewal, other);
        if is_behind && !self.membership.has_yielded {
            cx.settings.boot = clone.boot + 1;
            cx.detector.set_boot(cx.now.time, cx.settings.boot);
            self.contact_changed(cx);
        }
    }

    /// Replaces the failure detector with an empty one for this start's identity.
    pub(in crate::board) fn reset_detector(&mut self, cx: &mut Context, renewal: u32) {
        let me = Peer {
            id: cx.me,
            boot: cx.settings.boot,
            renewal,
            endpoint: cx.settings.endpoint,
        };
        let seed = cx.rng.random();
        let rng = roundel_base::rng::seeded(seed, 1);
        cx.detector = Detector::new(me, rng, cx.settings.suspicion.fresh());
    }

    /// Completes a founding or a leave once the roster is durable.
    pub(in crate::board) fn on_roster_durable(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.membership.founding) {
            let Some(roster) = &cx.roster else {
                return;
            };
            let id = roster.cluster().id;
            cx.phase = Phase::Joined;
            cx.pointers = None;
            cx.out.events.push_back(Event::Founded(id));
            cx.notify(Notice::RingFounded);
            for peer in cx.linked_peers() {
                cx.push_roster(&peer, CallPurpose::Exchange);
            }
        }
        self.finish_leave(cx);
    }

    /// Handles the hello of a peer whose link has come up.
    pub(in crate::board) fn on_peer_up(
        &mut self,
        cx: &mut Context,
        remote: SocketAddr,
        hello: Hello,
    ) {
        let peer = hello.contact.id;
        if !cx.is_online(&peer) {
            cx.linked_at = Some(cx.now.time);
        }
        cx.learn(hello.contact.clone());
        self.note_hint(
            cx.now,
            peer,
            with_port(remote, hello.contact.endpoint.port()),
        );
        match (cx.phase.clone(), &hello.cluster) {
            (Phase::Alone, Some(theirs)) if self.is_left_ring(cx, theirs.id) => {}
            (Phase::Alone, Some(_)) => self.request_join(cx, &peer),
            (Phase::Alone, None) => {
                if hello.doubtful {
                    self.on_quarantined_peer(cx, &peer);
                }
                self.announce_diskless(cx, &peer);
                cx.rearm(cx.now.time, Timer::Bootstrap);
            }
            (Phase::Joined, theirs) => {
                let was_rolled_back =
                    self.detect_lost_write(cx, &hello) || self.has_lost_start(cx, &hello.contact);
                let Some(roster) = cx.roster.as_ref() else {
                    return;
                };
                let mine = roster.cluster().clone();
                if was_rolled_back || hello.doubtful {
                    self.membership.resyncing.insert(peer);
                }
                if was_rolled_back {
                    // The peer must learn of its rollback before it receives any request.
                    cx.push_roster(&peer, CallPurpose::Exchange);
                    return;
                }
                if roster.has(&peer) {
                    self.on_member_up(cx, &hello.contact);
                    self.on_member_hello(cx, &peer);
                    if cx.is_rejoining() {
                        cx.notify(Notice::HandoffUrgent);
                    }
                }
                match theirs {
                    Some(theirs) if theirs.id != mine.id => {
                        self.handle_other_ring(cx, &peer, &mine, theirs);
                    }
                    Some(_) if hello.knowledge != cx.gossip_digest() => cx.compare_rosters(&peer),
                    Some(_) => {}
                    None if cx.is_stranded() => self.announce_diskless(cx, &peer),
                    // The peer is in no ring, so offer it this one.
                    None => cx.push_roster(&peer, CallPurpose::Exchange),
                }
            }
            _ => {}
        }
    }

    fn on_member_up(&mut self, cx: &mut Context, contact: &Contact) {
        let was_online = cx.is_online(&contact.id);
        let newer = cx
            .roster
            .as_mut()
            .is_some_and(|r| r.note_contact(contact.clone()));
        let peer = Peer::from(contact);
        cx.detector.add(cx.now.time, peer.clone());
        if !cx.detector.is_alive(&contact.id) || !was_online {
            cx.detector.announce(cx.now.time, peer);
        }
        if newer {
            self.persist_roster(cx);
        }
    }

    /// Handles a finding of the failure detector. A member that went down or came back must be
    /// synced with again.
    pub(in crate::board) fn handle_finding(&mut self, cx: &mut Context, finding: Finding) {
        if matches!(finding, Finding::Up(_) | Finding::Down(_)) {
            self.update_offline(cx);
        }
        match finding {
            Finding::Up(id) => {
                cx.pointers = None;
                cx.counters.up(cx.now.time, id);
                self.end_partition_span(cx, &id);
                if cx.roster.as_ref().is_some_and(|roster| roster.has(&id)) {
                    cx.notify(Notice::PeerOnline(id));
                    cx.out.events.push_back(Event::NodeUp(id));
                    if self.membership.partition.is_unconfirmed(&id) {
                        cx.notify(Notice::Lagging(id));
                    }
                    if cx.is_storage_member(&id) {
                        cx.notify(Notice::HandoffUrgent);
                    }
                    cx.rearm(
                        cx.now.time + Duration::from_millis(20),
                        Timer::RequestRanges,
                    );
                }
            }
            Finding::Down(id) if cx.is_partial() && !cx.is_member(&id) => {
                cx.pointers = None;
            }
            Finding::Down(id) => {
                cx.pointers = None;
                cx.counters.down(cx.now.time, id);
                cx.notify(Notice::DropLinksTo(id));
                let standing = cx.standing_of(&id);
                if standing != Some(Standing::Diskless) {
                    self.on_storage_member_down(cx, id);
                }
                if standing.is_some_and(Standing::belongs) {
                    cx.out.events.push_back(Event::NodeDown(id));
                    self.partition_from(cx, id);
                    cx.notify(Notice::ReplicaDown(id));
                    if cx.is_storage_member(&id) {
                        cx.notify(Notice::HandoffWanted);
                    }
                    self.membership.reconnect = None;
                    cx.rearm(cx.now.time + Duration::from_millis(500), Timer::Reconnect);
                }
            }
            Finding::Renewed(_) => self.contact_changed(cx),
            Finding::Suspected(id) => {
                if cx.roster.as_ref().is_some_and(|roster| roster.has(&id)) {
                    cx.out.events.push_back(Event::NodeSuspected(id));
                }
            }
            Finding::Voted(suspicion) => self.send_suspicion(cx, &suspicion),
        }
    }

    /// Handles the failure of a past, present or future storage member. Its earlier confirmations
    /// are void.
    fn on_storage_member_down(&mut self, cx: &mut Context, id: Id) {
        self.membership.confirmed.remove(&id);
        self.membership.requested.remove(&id);
        // A board that was revoked while online goes down after its removal, and never syncs again.
        if cx.standing_of(&id) != Some(Standing::Forgotten) {
            cx.unsynced.insert(id);
        }
        if !cx.is_diskless() {
            let split = cx.offline_storage_peers().len() >= cx.write_quorum();
            cx.was_split |= split;
        }
        cx.notify(Notice::CompareReplicas);
    }

    fn send_suspicion(&mut self, cx: &mut Context, suspicion: &Suspicion) {
        use super::outbox::{Route, Transmit};
        let bytes = Message::Suspect(suspicion.clone()).encode();
        // Every voter notifies the same members, starting at the suspect, so that the votes
        // accumulate there.
        let mut members = cx.online_peers();
        let first = members.partition_point(|id| *id < suspicion.board.id);
        members.rotate_left(first);
        members.truncate(limit::SUSPECT_FANOUT_MAX);
        for member in members {
            let contact = cx.roster_contact(&member);
            if let Some(contact) = contact {
                let to = Route::Datagram(contact.endpoint, member);
                cx.out.transmits.push_back(Transmit {
                    to,
                    bytes: bytes.clone(),
                    after: None,
                });
            }
        }
    }

    /// Announces again a member that is linked but still counts as down. Its own announcement was a
    /// datagram, and may have used a key that the receiver did not know yet. In a ring of two no
    /// other board would repeat it.
    fn reannounce_member(&mut self, cx: &mut Context, id: &Id) {
        let contact = cx.roster_contact(id);
        if let Some(contact) = contact.cloned() {
            self.on_member_up(cx, &contact);
        }
    }

    /// Reconnects to offline members, with exponential backoff.
    pub(in crate::board) fn reconnect(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined {
            return;
        }
        let mut offline: Vec<Id> = cx.offline_members().into_iter().collect();
        if offline.is_empty() {
            return;
        }
        while offline.len() > PROBES_MAX * 8 {
            let pick = cx.rng.random_range(0..offline.len());
            offline.swap_remove(pick);
        }
        for id in offline {
            let hinted = self.membership.hinted(&id);
            let contact = cx.roster_contact(&id).map(|c| c.endpoint);
            for endpoint in hinted.into_iter().chain(contact).take(2) {
                if !cx.is_linked(&id) {
                    cx.open_link(endpoint, Some(id));
                } else {
                    cx.compare_rosters(&id);
                    self.reannounce_member(cx, &id);
                }
            }
        }
        let backoff = self.membership.reconnect.get_or_insert(RECONNECT);
        let wait = backoff.advance().as_millis() as u64;
        let wait = cx.jitter_ms(wait / 2, wait);
        cx.rearm(cx.now.time + wait, Timer::Reconnect);
    }
}
