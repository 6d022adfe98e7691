//! Takes a link through its handshake, and dispatches its frames. `trust` decides each step.

use crate::board::Board;
use crate::board::context::{DataEvent, Phase, Timer};
use crate::board::link::{LinkEvent, Received, State};
use crate::board::outbox::LinkId;
use crate::board::trust::{self, CloneVerdict, HelloOutcome, RETRY_TIME, SideOutcome, StoreState};
use crate::keyring::Admission;
use crate::session::{AuthenticatedPeer, Format, Handshake};
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::time::{Now, WallTime};
use roundel_base::version::Stamp;
use roundel_security::key::Kid;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Hello, Message, PairingState};

impl Board {
    /// Handles an event on a stream.
    pub fn handle_link(&mut self, now: Now, id: LinkId, event: LinkEvent) {
        self.cx.now = now;
        match event {
            LinkEvent::Opened => self.start_handshake(id),
            LinkEvent::Accepted { remote } => {
                if self.links.accept(&mut self.cx, id, remote) {
                    self.start_handshake(id);
                }
            }
            LinkEvent::Frame(frame) => self.handle_link_frame(id, frame),
            LinkEvent::Closed => self.links.drop_link(&mut self.cx, id, false),
        }
        self.settle();
    }

    /// Returns whether the peer on a stream is authenticated.
    pub fn is_proved(&self, id: LinkId) -> bool {
        let link = self.links.links.get(&id);
        link.is_some_and(|link| matches!(link.state, State::Up(_) | State::Sides(..)))
    }

    pub(in crate::board) fn new_handshake(&mut self, wanted: Option<&Id>) -> Handshake {
        let store = StoreState {
            is_outdated: self.member.has_outdated_store(),
            is_quarantined: self.member.membership.is_quarantined(),
            has_yielded: self.member.membership.has_yielded,
            checkpoint: self.member.lineage.last_number(),
        };
        self.trust.new_handshake(&mut self.cx, wanted, store)
    }

    fn start_handshake(&mut self, id: LinkId) {
        let link = self.links.links.get(&id);
        let wanted = link.and_then(|link| link.wanted);
        let handshake = self.new_handshake(wanted.as_ref());
        self.links.send_hello(&mut self.cx, id, handshake);
    }

    fn handle_link_frame(&mut self, id: LinkId, frame: Frame) {
        let (cx, links) = (&mut self.cx, &mut self.links);
        match links.receive(cx, id, frame) {
            None => {}
            Some(Received::Hello(message)) => self.handle_hello(id, message),
            Some(Received::Pairing(message)) => match message {
                Message::Rekey { number, sealed } => self.handle_rekey(id, number, &sealed),
                Message::Code(step) => {
                    if self.trust.handle_code_step(cx, links, id, &step) {
                        self.send_key(id, true);
                    }
                }
                _ => links.drop_link(cx, id, true),
            },
            Some(Received::Sides(Message::Rekey { number, sealed })) => {
                self.handle_rekey(id, number, &sealed);
            }
            Some(Received::Sides(message)) => self.handle_side(id, message),
            Some(Received::Peer(peer, message)) => {
                cx.detector.heard(cx.now.time, &peer);
                match message {
                    Message::Rekey { number, sealed } => self.handle_rekey(id, number, &sealed),
                    Message::Owner { number, sealed } => {
                        let unlinked = self
                            .trust
                            .handle_credential(cx, links, id, peer, number, &sealed);
                        self.connect(unlinked);
                    }
                    Message::Privacy { privacy, is_stored } => {
                        self.trust
                            .handle_privacy(cx, links, id, peer, privacy, is_stored);
                    }
                    Message::Rekeyed { kid } => {
                        self.trust.handle_key_ack(peer, kid);
                        self.rotate_if_acked();
                    }
                    message => self.handle_message(peer, message),
                }
            }
        }
    }

    fn handle_hello(&mut self, id: LinkId, message: Message) {
        let cx = &mut self.cx;
        match self.trust.handle_hello(cx, &mut self.links, id, message) {
            None => {}
            Some(HelloOutcome::Revoked) => self.pair.start_waiting(cx),
            Some(HelloOutcome::Step {
                step,
                unready,
                probed,
            }) => {
                if let Some(board) = unready {
                    self.files.note_unready(cx, board);
                }
                if let Some(remote) = probed {
                    self.member.rule_out_clone_at(cx, remote);
                }
                if let Some(verified) = trust::apply_handshake_step(cx, &mut self.links, id, step) {
                    self.complete_handshake(id, verified);
                }
            }
        }
    }

    /// Completes the handshake. The link is then up, or becomes a pairing link if the boards share
    /// no key yet.
    fn complete_handshake(&mut self, id: LinkId, verified: AuthenticatedPeer) {
        let cx = &mut self.cx;
        let Some(terms) = self.trust.admit_peer(cx, &mut self.links, id, &verified) else {
            return;
        };
        let is_raised = terms.kid.is_some() && Format::of(&verified.hello) > Format::Keys;
        if is_raised && !self.follow_raised(&verified.hello) {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        let (cx, links) = (&mut self.cx, &mut self.links);
        let hello = self.trust.begin_session(cx, links, id, verified, terms);
        if terms.needs_sides {
            let credentials = self.program.credentials();
            let horizon = self.integrity.horizon_for(&hello.contact.id);
            self.trust
                .send_side(cx, links, id, hello, credentials, horizon);
        } else if terms.admission == Admission::Separated {
            links.drop_link(cx, id, true);
        } else {
            self.start_link(id, hello, terms.kid);
            self.trust
                .begin_code(&mut self.cx, &mut self.links, id, terms.pairing_state);
        }
    }

    /// Raises this board because a peer is raised. Returns whether it could.
    fn follow_raised(&mut self, hello: &Hello) -> bool {
        let (mine, theirs) = (self.cx.ring_id(), hello.cluster.as_ref().map(|it| it.id));
        let format = Format::of(hello);
        let is_new = self.cx.phase == Phase::Alone && !format.is_reached(&self.cx);
        let is_same_ring = theirs.is_some() && mine == theirs;
        // A member that has merged into a raised ring could never answer this ring's probe.
        let is_member = is_same_ring || self.cx.is_member(&hello.contact.id);
        let has_followed = self.files.follow(&mut self.cx, format, is_member);
        if is_new && theirs.is_some() && has_followed {
            self.member.expect_reconnect(&mut self.cx);
        }
        has_followed
    }

    /// Sends the first messages after the hello. `kid` names the key that both boards have proved.
    fn start_link(&mut self, id: LinkId, hello: Hello, kid: Option<Kid>) {
        let (peer, unconfirmed) = (hello.contact.id, hello.door != PairingState::Shut);
        let Some(kid) = kid else {
            return self.send_key(id, unconfirmed);
        };
        if peer == self.cx.me {
            return self.handle_clone(id, &hello);
        }
        if (self.links.session(id)).is_some_and(|it| it.admission == Admission::Accepted) {
            // The key comes before the roster, in which a confirmation may have removed the board.
            self.send_key(id, unconfirmed);
        }
        self.trust.note_linked(&mut self.cx, &peer, &kid);
        self.check_paired_members(&peer);
        self.trust.send_privacy(&mut self.cx, &mut self.links, id);
        self.on_link_up(id, hello);
        self.send_key(id, unconfirmed);
        self.trust
            .send_credential(&mut self.cx, &mut self.links, id, &peer);
        self.program.compare_with(&mut self.cx, &peer);
        self.files.send_awaited(&mut self.cx, peer);
    }

    fn on_link_up(&mut self, id: LinkId, hello: Hello) {
        let cx = &mut self.cx;
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let (peer, remote) = (hello.contact.id, link.remote);
        self.member.lineage.on_link(cx, id, &hello.contact);
        self.integrity.on_link(cx, &hello.contact);
        self.links.mark_up(cx, id, &hello);
        let clocks = &mut cx.peer_clocks;
        clocks.note(cx.now.time, peer, WallTime(hello.wall_ms));
        if !cx.is_future(hello.high_water) {
            cx.clock.observe_high_water(hello.high_water);
        }
        self.member.on_peer_up(cx, remote, hello);
        self.pair.on_reachable(cx, &peer);
    }

    fn handle_clone(&mut self, id: LinkId, hello: &Hello) {
        let cx = &mut self.cx;
        let Some(verdict) = self.trust.handle_clone(cx, &mut self.links, id, hello) else {
            return;
        };
        self.handle_data_event(DataEvent::MetClone);
        match verdict {
            _ if self.member.membership.has_yielded => {}
            CloneVerdict::Reopen(endpoint) => self.links.open_link(&mut self.cx, endpoint, None),
            CloneVerdict::Stays(endpoint) => {
                let yields = false;
                let event = Event::ClonedCard { endpoint, yields };
                self.cx.out.events.push_back(event);
                self.member.supersede_clone(&mut self.cx, &hello.contact);
            }
            CloneVerdict::Yields(endpoint) => self.yield_identity(endpoint),
            CloneVerdict::Waits => {}
        }
    }

    pub(super) fn yield_identity(&mut self, endpoint: SocketAddr) {
        self.member.membership.has_yielded = true;
        self.trust.yield_identity(&mut self.cx, endpoint);
    }

    fn handle_side(&mut self, id: LinkId, message: Message) {
        let cx = &mut self.cx;
        match self.trust.handle_side(cx, &mut self.links, id, message) {
            None => {}
            Some(SideOutcome::OneRing(hello, kid)) => self.start_link(id, *hello, kid),
            Some(SideOutcome::SendKey) => self.send_key(id, false),
            // If this fails, it is tried again at the next meeting.
            Some(SideOutcome::Accept(peer)) => _ = self.accept_other_side(&peer),
            Some(SideOutcome::Part(sponsor, horizon, return_to)) => {
                self.part(sponsor, horizon, return_to)
            }
        }
    }

    /// Leaves this side of the ring for that of `sponsor`.
    fn part(&mut self, sponsor: Id, horizon: Option<Stamp>, return_to: Option<Kid>) {
        let cx = &mut self.cx;
        let is_busy = cx.is_leaving() || cx.is_discarding || !cx.is_member(&cx.me);
        if is_busy || cx.phase != Phase::Joined || !self.strong.retire_own_log(cx) {
            return cx.rearm(cx.now.time + RETRY_TIME, Timer::Connect(sponsor));
        }
        let Some((endpoint, side)) = self.trust.part(cx, sponsor, return_to) else {
            return;
        };
        self.program.keep_revocations(cx);
        self.scheduler.drop_delays(cx);
        self.integrity.note_parting(cx, horizon);
        self.leave_side(&side);
        self.trust.set_outranked(&mut self.cx, false);
        self.links.drop_links(&mut self.cx);
        self.links.open_link(&mut self.cx, endpoint, Some(sponsor));
    }

    /// Makes this board a ring of its own, which yields to its present one, except to `side`.
    pub(super) fn leave_side(&mut self, side: &[Id]) {
        self.trust.note_parted(&self.cx);
        self.files.forget_awaited(&mut self.cx);
        self.member.part(&mut self.cx, side);
    }
}
