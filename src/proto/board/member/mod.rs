//! Belonging: founding, joining, merging, leaving, forgetting.
//!
//! ```text
//! Alone ──hint of a lower id──▶ waits for it to found ──▶ asks to join
//!   │ ──a member answers──────▶ asks to join ──admitted──▶ Joining ──has its ranges──▶ Member
//!   ╰──nobody lower within FOUND_DELAY──▶ founds ──durable──▶ Member
//! Member ──leave──▶ Leaving ──everything handed over──▶ Left
//! Member of the higher cluster ──meets the lower──▶ asks to join there (merge)
//! ```
//!
//! A joiner asks every holder for what it should have (`repair` answers) and becomes a member
//! once a read quorum of each of its ranges has said that was all. A board that comes back from
//! flash is in its ring at once and asks the same, without losing its vote: what it holds was
//! acknowledged.

mod absent;
mod alone;
mod apart;
mod behind;
mod census;
mod diskless;
mod doubt;
mod gossip;
mod join;
mod leave;
mod past;

use std::collections::BTreeSet;
use std::time::Duration;

use bytes::Bytes;

use super::context::{
    CONSIDER_PERIOD, CallPurpose, Context, LEAVE_CONFIRM_TIME, Leaving, Notice, Phase,
    StorePurpose, Timer,
};
use crate::detector::{Detector, Finding, Peer};
use crate::roster::absence::{Absence, majority};
use crate::roster::{Changes, Roster};
use roundel_base::call::{CallError, CallId, Event, Reply};
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::member::{Cluster, ClusterId, Contact, Entry, Standing};
use roundel_base::rng::RngExt;
use roundel_base::store::DAMAGE_EMPTIED;
use roundel_base::table::Table;
use roundel_base::time::{Now, Time};
use roundel_base::version::Stamp;
use roundel_wire::peer::{Hello, Message, RangePage, RingCall, RingReply, RosterState, Suspicion};

/// Links opened at once by a board alone.
const PROBES_MAX: usize = 4;
/// Absent members are tried again after this, doubling up to the second figure.
const RECONNECT_MS: (u64, u64) = (500, 8_000);
/// A request to join is answered within this, or another is made.
const JOIN_PATIENCE: Duration = Duration::from_millis(1_500);
/// A refusal is told for so long; as long as it stands it is heard again sooner.
const REFUSED_TIME: Duration = Duration::from_secs(60);
/// A call to join is answered within this.
const JOIN_TIME_MAX: Duration = Duration::from_secs(5);
/// Changes of the roster within this time make one round of asking.
const ASK_DELAY: Duration = Duration::from_millis(20);
/// Holders that have not answered are asked again after this.
const ASK_PERIOD: Duration = Duration::from_millis(1_000);

#[derive(Debug, Clone)]
struct Heard {
    endpoint: SocketAddr,
    at: Time,
    first: Time,
    /// It said that it has nothing to keep copies on, so it founds nothing.
    diskless: bool,
}

/// Where the board is with belonging.
#[derive(Debug)]
pub(in crate::board) struct Membership {
    heard: Table<Id, Heard>,
    since: Time,
    /// In a ring without a break since then.
    established: Option<Time>,
    joining: Option<(Id, Time)>,
    /// Times this board was sent on to another since it began to ask.
    join_hops: u32,
    join_call: Option<CallId>,
    /// Why the ring that was asked last did not admit this board, and when it said so.
    refused: Option<(String, Time)>,
    join_address: Option<SocketAddr>,
    founding: bool,
    reconnect_ms: u64,
    /// Holders that have been asked, and when last.
    asked: Table<Id, Time>,
    /// Holders that have confirmed everything this board should have of them.
    answered: BTreeSet<Id>,
    /// Told to stop: the event says when it is done, whoever asked first.
    stopping: bool,
    /// A call to join is given up then.
    join_until: Time,
    ask: u64,
    leave_until: Time,
    /// The own address to be asked for a clone before anything else.
    clone_probe: Option<SocketAddr>,
    absence: Absence,
    census: Option<census::Census>,
    /// Mode `partial`: another board was joining at this one's place; whom to ask again, and when.
    again: Option<(Id, Time)>,
    apart: apart::Apartness,
    doubt: doubt::Doubt,
    /// Others keep copies too, whatever the roster of a damaged store says.
    pub(super) had_others: bool,
    /// The number of this start, by all that this board remembers.
    counted: u64,
    /// Another board was seen with this one's card, at an address where nobody may be any more.
    seen_elsewhere: Option<Contact>,
    /// Another board's roster has had this start in it.
    is_known: bool,
    /// How often members that nobody knows were asked for the key of today.
    pub(super) questions: u32,
    /// The latest stamp of what each board has acknowledged to this one.
    acknowledged: Table<Id, Stamp>,
    /// Others that were in doubt, until they have been found to hold all they should.
    doubted: BTreeSet<Id>,
}

/// Belonging to a ring, and how rosters travel.
#[derive(Debug, Default)]
pub(super) struct Member {
    pub(super) membership: Membership,
    gossip: gossip::Gossip,
}

impl Default for Membership {
    fn default() -> Self {
        Membership {
            heard: Table::new(),
            since: Time::ZERO,
            established: None,
            joining: None,
            join_hops: 0,
            join_call: None,
            refused: None,
            join_address: None,
            founding: false,
            reconnect_ms: RECONNECT_MS.0,
            asked: Table::new(),
            answered: BTreeSet::new(),
            stopping: false,
            join_until: Time::ZERO,
            ask: 0,
            leave_until: Time::ZERO,
            clone_probe: None,
            absence: Absence::default(),
            census: None,
            again: None,
            apart: apart::Apartness::default(),
            doubt: doubt::Doubt::default(),
            had_others: false,
            counted: 0,
            seen_elsewhere: None,
            is_known: false,
            questions: 0,
            acknowledged: Table::new(),
            doubted: BTreeSet::new(),
        }
    }
}

impl Membership {
    /// How long this board has been in a ring since it started.
    pub(in crate::board) fn established_ms(&self, now: Time) -> u64 {
        let since = self.established.map(|at| now.since(at));
        since.map_or(0, |time| (time.as_millis() as u64).max(1))
    }

    fn establish(&mut self, now: Now) {
        self.established.get_or_insert(now.time);
    }

    /// Why another ring has just refused to admit this board.
    pub(in crate::board) fn refused_lately(&self, now: Time) -> Option<&str> {
        let refused = self.refused.as_ref();
        let recent = refused.filter(|(_, at)| now.since(*at) < REFUSED_TIME);
        recent.map(|(reason, _)| reason.as_str())
    }

    pub(in crate::board) fn hinted(&self, id: &Id) -> Option<SocketAddr> {
        self.heard.get(id).map(|heard| heard.endpoint)
    }

    pub(in crate::board) fn is_in_doubt(&self) -> bool {
        self.doubt.is_deep()
    }

    /// It was in doubt, and may hold nothing yet.
    pub(in crate::board) fn is_doubted(&self, id: &Id) -> bool {
        self.doubted.contains(id)
    }
}

impl Member {
    /// The store is open and held this roster.
    pub(in crate::board) fn begin(
        &mut self,
        cx: &mut Context,
        roster: Option<Roster>,
        damage: Option<Bytes>,
    ) {
        self.membership.since = cx.now.time;
        cx.phase = Phase::Alone;
        let known = roster.filter(|roster| roster.cluster().name == cx.settings.cluster_name);
        if let Some(mut roster) = known {
            let last = roster.contact(&cx.me).map(|contact| contact.endpoint);
            self.membership.clone_probe = last.filter(|at| *at != cx.settings.endpoint);
            self.rise_above(cx, roster.contact(&cx.me));
            self.membership.counted = cx.settings.boot;
            roster.note_contact(cx.my_contact());
            for contact in roster.state().contacts {
                if contact.id != cx.me {
                    self.note_hint(cx.now, contact.id, contact.endpoint);
                }
            }
            let standing = roster.entry(&cx.me).map(|entry| entry.standing);
            cx.roster = Some(roster.around(cx.me));
            match (standing, &damage) {
                (Some(standing), Some(mark)) if standing.belongs() => {
                    self.resume_after_damage(cx, mark);
                }
                (Some(_), Some(mark)) if mark != DAMAGE_EMPTIED => self.damaged_while_gone(cx),
                (Some(standing), None) if standing.belongs() => self.resume(cx),
                // It lacks something and has nothing that is out of date.
                (Some(Standing::Left), _) => cx.discard(),
                (Some(_), _) => self.struck_off_at_start(cx),
                (None, _) => {}
            }
        }
        let mine = cx.roster_entry(&cx.me);
        if damage.is_some() && !mine.is_some_and(|mine| mine.standing.belongs()) {
            // Nothing is left to doubt.
            self.doubt_ends(cx);
        }
        if let Some(endpoint) = self.membership.clone_probe {
            cx.open_link(endpoint, None);
        }
        cx.arm(cx.now.time + Duration::from_millis(1), Timer::Consider);
        cx.arm(cx.now.time + Duration::from_millis(1), Timer::Reconnect);
        cx.arm(cx.now.time + CONSIDER_PERIOD, Timer::Gossip);
    }

    /// Others have seen a start of this board that it does not remember (its counters were lost):
    /// it counts on from there, or they would take it for an old rumour of itself.
    pub(in crate::board) fn rise_above(&mut self, cx: &mut Context, seen: Option<&Contact>) {
        let Some(seen) = seen.filter(|seen| seen.boot >= cx.settings.boot) else {
            return;
        };
        let mine = (cx.settings.boot, cx.detector.me().renewal);
        let ours = seen.life == cx.settings.life;
        if (seen.boot, seen.renewal, !ours) <= (mine.0, mine.1, false) {
            return;
        }
        cx.settings.boot = seen.boot + 1;
        self.renew_detector(cx, 0);
        cx.counters.count("boots_raised");
    }

    /// A clone of this board's card yields: what it told the others about this board gives way.
    pub(in crate::board) fn outlast_clone(&mut self, cx: &mut Context, clone: &Contact) {
        let mine = (cx.settings.boot, cx.detector.me().renewal);
        let other = clone.life != cx.settings.life;
        if (mine.0, mine.1, false) < (clone.boot, clone.renewal, other) {
            cx.settings.boot = clone.boot + 1;
            cx.detector.set_boot(cx.now.time, cx.settings.boot);
            self.contact_changed(cx);
        }
    }

    /// A detector that knows nobody, under this start's identity.
    pub(in crate::board) fn renew_detector(&mut self, cx: &mut Context, renewal: u32) {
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

    /// The roster is on flash.
    pub(in crate::board) fn roster_is_durable(&mut self, cx: &mut Context) {
        if std::mem::take(&mut self.membership.founding) {
            let Some(roster) = &cx.roster else {
                return;
            };
            let id = roster.cluster().id;
            cx.phase = Phase::Joined;
            self.membership.establish(cx.now);
            cx.pointers = None;
            cx.out.events.push_back(Event::Founded(id));
            cx.notify(Notice::RingFounded);
            for peer in cx.linked_peers() {
                cx.push_roster(&peer, CallPurpose::Exchange);
            }
        }
        self.finish_leave(cx);
    }

    /// A link is up: this is who is at the other end.
    pub(in crate::board) fn peer_up(&mut self, cx: &mut Context, remote: SocketAddr, hello: Hello) {
        let peer = hello.contact.id;
        cx.learn(hello.contact.clone());
        self.note_hint(
            cx.now,
            peer,
            SocketAddr::new(remote.ip(), hello.contact.endpoint.port()),
        );
        match (cx.phase.clone(), &hello.cluster) {
            (Phase::Alone, Some(_)) => self.ask_to_join(cx, &peer),
            (Phase::Alone, None) => {
                if hello.doubtful {
                    self.meet_doubtful(cx, &peer);
                }
                self.tell_diskless(cx, &peer);
                cx.rearm(cx.now.time, Timer::Consider);
            }
            (Phase::Joined, theirs) => {
                let has_forgotten = self.has_forgotten_a_write(cx, &hello)
                    || self.has_forgotten_a_start(cx, &hello.contact);
                let Some(roster) = cx.roster.as_ref() else {
                    return;
                };
                let mine = roster.cluster().clone();
                if has_forgotten || hello.doubtful {
                    self.membership.doubted.insert(peer);
                }
                if has_forgotten {
                    // Before anything is asked of it.
                    cx.push_roster(&peer, CallPurpose::Exchange);
                    return;
                }
                if roster.has(&peer) {
                    self.member_up(cx, &hello.contact);
                    self.hello_heard(cx, &peer);
                    if cx.is_returning() {
                        cx.notify(Notice::HandoverHurried);
                    }
                }
                match theirs {
                    Some(theirs) if theirs.id != mine.id => {
                        self.meet_other_cluster(cx, &peer, &mine, theirs);
                    }
                    Some(_) if hello.knowledge != cx.knowledge() => cx.compare_rosters(&peer),
                    Some(_) => {}
                    None if cx.is_stranded() => self.tell_diskless(cx, &peer),
                    // It belongs to nothing: this is where it can join.
                    None => cx.push_roster(&peer, CallPurpose::Exchange),
                }
            }
            _ => {}
        }
    }

    fn member_up(&mut self, cx: &mut Context, contact: &Contact) {
        let was_present = cx.is_present(&contact.id);
        let newer = cx
            .roster
            .as_mut()
            .is_some_and(|r| r.note_contact(contact.clone()));
        let peer = Peer::from(contact);
        cx.detector.add(cx.now.time, peer.clone());
        if !cx.detector.is_alive(&contact.id) || !was_present {
            cx.detector.announce(cx.now.time, peer);
        }
        if newer {
            self.persist_roster(cx);
        }
        self.membership.establish(cx.now);
    }

    /// A member came back or was declared down: its answers are asked for again.
    pub(in crate::board) fn handle_finding(&mut self, cx: &mut Context, finding: Finding) {
        if matches!(finding, Finding::Up(_) | Finding::Down(_)) {
            self.count_absence(cx);
        }
        match finding {
            Finding::Up(id) => {
                cx.pointers = None;
                cx.counters.up(cx.now.time, id);
                self.together_with(cx, &id);
                if cx.roster.as_ref().is_some_and(|roster| roster.has(&id)) {
                    cx.notify(Notice::HeardOf(id));
                    cx.out.events.push_back(Event::NodeUp(id));
                    if self.membership.apart.is_unconfirmed(&id) {
                        cx.notify(Notice::Lagging(id));
                    }
                    if cx.is_holder(&id) {
                        cx.notify(Notice::HandoverHurried);
                    }
                    cx.rearm(cx.now.time + Duration::from_millis(20), Timer::Ask);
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
                    self.holder_down(cx, id);
                }
                if standing.is_some_and(Standing::belongs) {
                    cx.out.events.push_back(Event::NodeDown(id));
                    self.apart_from(cx, id);
                    cx.notify(Notice::CopyGone(id));
                    if cx.is_holder(&id) {
                        cx.notify(Notice::HandoverWanted);
                    }
                    self.membership.reconnect_ms = RECONNECT_MS.0;
                    cx.rearm(cx.now.time + Duration::from_millis(500), Timer::Reconnect);
                }
            }
            Finding::Renewed(_) => self.contact_changed(cx),
            Finding::Suspected(id) => {
                if cx.roster.as_ref().is_some_and(|roster| roster.has(&id)) {
                    cx.out.events.push_back(Event::NodeSuspected(id));
                }
            }
            Finding::Voted(suspicion) => self.tell_of_suspicion(cx, &suspicion),
        }
    }

    /// A board that holds copies (or did, or may) went down: what it had and heard is in doubt.
    fn holder_down(&mut self, cx: &mut Context, id: Id) {
        self.membership.answered.remove(&id);
        self.membership.asked.remove(&id);
        cx.unheard.insert(id);
        if !cx.is_diskless() {
            let split = cx.absent_holders().len() >= cx.write_quorum();
            cx.was_split |= split;
        }
        cx.notify(Notice::CopiesInDoubt);
    }

    fn tell_of_suspicion(&mut self, cx: &mut Context, suspicion: &Suspicion) {
        use super::outbox::{Route, Transmit};
        let bytes = Message::Suspect(suspicion.clone()).encode();
        // Every voter tells the same members, those from the suspect on, so that the votes meet.
        let mut members = cx.present_others();
        let first = members.partition_point(|id| *id < suspicion.board.id);
        members.rotate_left(first);
        members.truncate(limit::SUSPECT_TOLD_MAX);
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

    /// A member is linked and counts as down: the word that it is back went by datagram, and may
    /// have come under a key that was not known there yet. In a ring of two nobody else tells it.
    fn greet_again(&mut self, cx: &mut Context, id: &Id) {
        let contact = cx.roster_contact(id);
        if let Some(contact) = contact.cloned() {
            self.member_up(cx, &contact);
        }
    }

    /// Tries absent members again, ever less often.
    pub(in crate::board) fn reconnect(&mut self, cx: &mut Context) {
        if cx.phase != Phase::Joined {
            return;
        }
        let mut absent: Vec<Id> = cx.absent_members().into_iter().collect();
        if absent.is_empty() {
            return;
        }
        while absent.len() > PROBES_MAX * 8 {
            let pick = cx.rng.random_range(0..absent.len());
            absent.swap_remove(pick);
        }
        for id in absent {
            let hinted = self.membership.hinted(&id);
            let contact = cx.roster_contact(&id).map(|c| c.endpoint);
            for endpoint in hinted.into_iter().chain(contact).take(2) {
                if !cx.is_linked(&id) {
                    cx.open_link(endpoint, Some(id));
                } else {
                    cx.compare_rosters(&id);
                    self.greet_again(cx, &id);
                }
            }
        }
        let wait = self.membership.reconnect_ms;
        self.membership.reconnect_ms = (wait * 2).min(RECONNECT_MS.1);
        let wait = cx.jitter_ms(wait / 2, wait);
        cx.rearm(cx.now.time + wait, Timer::Reconnect);
    }
}
