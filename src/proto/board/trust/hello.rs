//! The link handshake: builds this board's hello, decides which peers to admit, and dispatches
//! incoming frames.

use std::cell::Cell;

use super::separation::needs_sides;
use crate::board::Board;
use crate::board::context::Phase;
use crate::board::link::session::LinkSession;
use crate::board::link::{LinkEvent, Received, State};
use crate::board::outbox::LinkId;
use crate::keyring::Admission;
use crate::session::link::LinkKeys;
use crate::session::version::FEATURE_REMOVALS;
use crate::session::{
    self, AuthenticatedPeer, Format, Handshake, HandshakeContext, HandshakeError, Step,
};
use roundel_base::endpoint::{SocketAddr, with_port};
use roundel_base::health;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::time::{Now, WallTime};
use roundel_security::key::{ClusterKey, Kid};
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

    /// Records that the running image is no longer on trial, so that the board may be raised.
    pub fn handle_trial_end(&mut self) {
        self.cx.is_on_trial = false;
    }

    pub(in crate::board) fn new_handshake(&mut self, wanted: Option<&Id>) -> Handshake {
        let mut versions = session::versions(self.cx.formats(), self.cx.has_aes_instructions);
        versions.extend(self.cx.has_removals().then_some(FEATURE_REMOVALS));
        let hello = Hello {
            versions,
            nonce: self.cx.rng.random(),
            public_key: self.signer.public_key().to_vec(),
            cluster_name: self.cx.settings.cluster_name.clone(),
            cluster: match self.cx.phase {
                Phase::Joined => self
                    .cx
                    .roster
                    .as_ref()
                    .map(|roster| roster.cluster().clone()),
                _ => None,
            },
            established_ms: self.identity_rank(),
            high_water: self.cx.clock.high_water(),
            wall_ms: self.cx.unguessed_now().wall.0,
            knowledge: self.cx.gossip_digest(),
            doubtful: self.member.has_outdated_store(),
            kids: self.kids(),
            share: self.keys.secret().share(),
            door: self.pairing_state_for(wanted),
            contact: self.cx.my_contact(),
        };
        Handshake::new(hello, self.keys.secret().clone())
    }

    fn start_handshake(&mut self, id: LinkId) {
        let link = self.links.links.get(&id);
        let wanted = link.and_then(|link| link.wanted);
        let handshake = self.new_handshake(wanted.as_ref());
        self.links.send_hello(&mut self.cx, id, handshake);
    }

    fn handle_link_frame(&mut self, id: LinkId, frame: Frame) {
        match self.links.receive(&mut self.cx, id, frame) {
            None => {}
            Some(Received::Hello(message)) => self.handle_hello(id, message),
            Some(Received::Pairing(message)) => match message {
                Message::Rekey { number, sealed } => self.handle_rekey(id, number, &sealed),
                Message::Code(step) => self.handle_code_step(id, &step),
                _ => self.links.drop_link(&mut self.cx, id, true),
            },
            Some(Received::Sides(Message::Rekey { number, sealed })) => {
                self.handle_rekey(id, number, &sealed);
            }
            Some(Received::Sides(message)) => self.handle_side(id, message),
            Some(Received::Peer(peer, message)) => {
                self.cx.detector.heard(self.cx.now.time, &peer);
                match message {
                    Message::Rekey { number, sealed } => self.handle_rekey(id, number, &sealed),
                    Message::Owner { number, sealed } => {
                        self.handle_credential(id, peer, number, &sealed);
                    }
                    Message::Privacy { privacy, is_stored } => {
                        self.handle_privacy(id, peer, privacy, is_stored);
                    }
                    Message::Rekeyed { kid } => self.handle_key_ack(peer, kid),
                    message => self.handle_message(peer, message),
                }
            }
        }
    }

    /// Handles the next handshake message.
    pub(in crate::board) fn handle_hello(&mut self, id: LinkId, message: Message) {
        let Some(link) = self.links.links.get_mut(&id) else {
            return;
        };
        let (remote, is_probe) = (
            link.remote,
            link.wanted.is_none() && id.0 & LinkId::INCOMING == 0,
        );
        let State::Hello(mut handshake) = std::mem::replace(&mut link.state, State::Opening) else {
            return;
        };
        if let Some((signer, refusal)) = handshake.refusal_in(&message, |id| self.believes(id)) {
            self.handle_refusal(signer, refusal);
            return self.links.drop_link(&mut self.cx, id, true);
        }
        let hello = match &message {
            Message::Hello(hello) => Some(hello.clone()),
            _ => None,
        };
        let pairing_state = handshake.mine().door;
        if let Some(hello) = &hello {
            if self.has_parted_from(hello) {
                return self.links.drop_link(&mut self.cx, id, true);
            }
            self.note_attempt(hello);
            self.note_closed_ring(hello);
            self.note_other_ring(hello, with_port(remote, hello.contact.endpoint.port()));
        }
        let has_room = self.has_room_for_code();
        let grounds = Cell::new(None);
        let mut step = handshake.handle(
            message,
            &HandshakeContext {
                signer: self.signer.as_ref(),
                keyring: self.keys.keyring(),
                admits: &|hello, key| {
                    grounds.set(self.admission(hello, key, pairing_state));
                    (grounds.get()).is_some_and(|how| how != Admission::Code || has_room)
                },
            },
        );
        if has_room && grounds.get() == Some(Admission::Code) {
            self.note_code_link(id);
        }
        if let (Err(error), Some(hello)) = (&step, &hello)
            && let Some(refusal) = self.turn_down(&mut handshake, hello, remote, error)
        {
            step = Ok(Step::Send(Box::new(refusal)));
        }
        if let Some(link) = self.links.links.get_mut(&id) {
            link.state = State::Hello(handshake);
        }
        let is_other = hello.as_ref().is_some_and(|it| it.contact.id != self.cx.me);
        if is_probe && is_other {
            self.member.rule_out_clone_at(&mut self.cx, remote);
        }
        self.apply_handshake_step(id, step);
    }

    /// Records the hello of a board that is not admitted. Returns the refusal to send, if any.
    fn turn_down(
        &mut self,
        handshake: &mut Handshake,
        hello: &Hello,
        remote: SocketAddr,
        error: &HandshakeError,
    ) -> Option<Message> {
        let id = hello.contact.id;
        match error {
            HandshakeError::Key if !self.is_out() => {
                let endpoint = with_port(remote, hello.contact.endpoint.port());
                match self.may_return(hello) {
                    true => self.keys.list_as_waiting(self.cx.now.time, hello, endpoint),
                    false => self
                        .keys
                        .record_join_request(self.cx.now.time, hello, endpoint),
                }
            }
            HandshakeError::Release { .. } => {
                self.note_refused_release(hello);
                return None;
            }
            // The link ends before the board proves anything, so its name is not verified.
            HandshakeError::Format if self.cx.format() > Format::of(hello) => {
                let board = health::Board::new(id, Some(hello.contact.name.as_str()));
                self.files.note_unready(&self.cx, board);
                return None;
            }
            _ => return None,
        }
        Some(handshake.refuse(hello.clone(), self.refusal_for(&id)?, self.signer.as_ref()))
    }

    /// Decides on what grounds the sender of a hello is admitted. `key` is the newest common one.
    fn admission(
        &self,
        hello: &Hello,
        key: Option<&ClusterKey>,
        mine: PairingState,
    ) -> Option<Admission> {
        // The sender was accepted by a ring to which this board has yet to be admitted.
        let has_moved = matches!(mine, PairingState::Window | PairingState::Asks)
            && matches!(hello.door, PairingState::Closed | PairingState::Shut)
            && (hello.cluster.as_ref()).is_some_and(|it| !self.cx.is_own_ring(&it.id));
        let id = &hello.contact.id;
        let is_member = self.cx.is_member(id) && !has_moved;
        let admission = match self.keys.is_accepted(id) && self.may_return(hello) {
            true => (!self.keys.is_revoked(id)).then_some(Admission::Member),
            false => self.keys.admission(hello, key, mine, is_member),
        };
        let admission =
            admission.or_else(|| self.may_compare(hello, key).then_some(Admission::Separated));
        // A board that is out only listens for the news that its revocation came from a thief.
        admission.filter(|how| !self.is_out() || (*how == Admission::Member && key.is_none()))
    }

    /// Returns whether an acceptance lets a former member in with the key that it has.
    fn may_return(&self, hello: &Hello) -> bool {
        self.is_returning(hello) && !self.has_other_owner(hello)
    }

    fn apply_handshake_step(&mut self, id: LinkId, step: Result<Step, HandshakeError>) {
        match step {
            Ok(Step::Send(message)) => self.cx.out.transmit(id, &message),
            Ok(Step::Up(verified)) => self.complete_handshake(id, *verified),
            Err(error) => {
                let Some(link) = self.links.links.get(&id) else {
                    return;
                };
                tracing::debug!(remote = %link.remote, %error, "hello refused");
                if error == HandshakeError::Ourselves {
                    self.links.note_own_address(id);
                }
                self.cx.counters.count("hellos_refused");
                self.links.drop_link(&mut self.cx, id, true);
            }
        }
    }

    /// Completes the handshake. The link is then up, or becomes a pairing link if the boards share
    /// no key yet.
    pub(in crate::board) fn complete_handshake(&mut self, id: LinkId, verified: AuthenticatedPeer) {
        let AuthenticatedPeer {
            hello,
            keys,
            context,
        } = verified;
        let peer = hello.contact.id;
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let State::Hello(handshake) = &link.state else {
            return;
        };
        let endpoint = with_port(link.remote, hello.contact.endpoint.port());
        let pairing_state = handshake.mine().door;
        let needs_sides = needs_sides(handshake.mine(), &hello);
        // A clone needs the current key before it gives up the identity that entitles it to that.
        let lacks_key = peer == self.cx.me && handshake.mine().kids.first() != hello.kids.first();
        let keys = keys.filter(|_| !lacks_key);
        let kid = keys.as_ref().map(LinkKeys::kid);
        let key = kid.and_then(|kid| self.keys.keyring().find(&kid));
        let Some(admission) = self.admission(&hello, key, pairing_state) else {
            // The keyring has changed since the peer's hello.
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if admission == Admission::Member && self.keys.is_accepted(&peer) && self.may_return(&hello)
        {
            self.keys.readmit(&peer);
        }
        self.cx.too_old.retain(|it| it.0 != peer);
        let up = keys.is_some();
        if up && Format::of(&hello) > Format::Keys && !self.follow_raised(&hello) {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        if let Some(link) = self.links.links.get_mut(&id) {
            link.session = Some(LinkSession {
                keys,
                admission,
                context,
                share: hello.share,
                kids: hello.kids.clone(),
                current: hello.kids.first().copied(),
                sent: 0,
                received: 0,
                was_in_ring: false,
                last_key_sent: None,
                revoked: 0,
                endpoint,
                credential: None,
                is_same_ring: (hello.cluster.as_ref())
                    .is_some_and(|it| self.cx.is_own_ring(&it.id)),
                has_removals: hello.versions.contains(&FEATURE_REMOVALS),
                is_confirmed: hello.door == PairingState::Shut,
                is_untrusted: kid.is_some_and(|kid| self.keys.is_compromised(&kid)),
                privacy_sent: None,
            });
            if !up {
                link.state = State::Pairing(peer);
            }
        }
        if up && needs_sides {
            return self.send_side(id, hello);
        } else if admission == Admission::Separated {
            return self.links.drop_link(&mut self.cx, id, true);
        }
        self.start_link(id, hello, kid);
        self.begin_code(id, pairing_state);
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
    pub(in crate::board) fn start_link(&mut self, id: LinkId, hello: Hello, kid: Option<Kid>) {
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
        self.clear_exclusions(&peer);
        self.end_separation_from(&peer);
        self.keys.record_joined(&peer, &kid);
        self.check_paired_members(&peer);
        self.send_privacy(id);
        self.on_link_up(id, hello);
        self.send_key(id, unconfirmed);
        self.send_credential(id, &peer);
        self.program.compare_with(&mut self.cx, &peer);
        self.files.send_awaited(&mut self.cx, peer);
    }

    fn on_link_up(&mut self, id: LinkId, hello: Hello) {
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let (peer, remote) = (hello.contact.id, link.remote);
        self.member
            .lineage
            .on_link(&mut self.cx, id, &hello.contact);
        self.integrity.on_link(&mut self.cx, &hello.contact);
        self.links.mark_up(&mut self.cx, id, &hello);
        let clocks = &mut self.cx.peer_clocks;
        clocks.note(self.cx.now.time, peer, WallTime(hello.wall_ms));
        if !self.cx.is_future(hello.high_water) {
            self.cx.clock.observe_high_water(hello.high_water);
        }
        self.member.on_peer_up(&mut self.cx, remote, hello);
        self.pair.on_reachable(&mut self.cx, &peer);
    }

    /// Returns the ids of this board's cluster keys, the current one first.
    pub(in crate::board) fn kids(&self) -> Vec<[u8; 8]> {
        self.keys.keyring().keys().map(|key| key.kid().0).collect()
    }

    pub(in crate::board) fn pairing_state(&self) -> PairingState {
        self.keys
            .pairing_state(self.cx.now.time, self.cx.is_alone())
    }

    /// Returns the pairing state to announce to the `wanted` board. An accepted board must take
    /// this board's key, so this board must not appear to be asking for one too.
    pub(in crate::board) fn pairing_state_for(&self, wanted: Option<&Id>) -> PairingState {
        match self.pairing_state() {
            PairingState::Window | PairingState::Asks
                if wanted.is_some_and(|id| self.keys.is_accepted(id)) =>
            {
                PairingState::Closed
            }
            pairing_state => pairing_state,
        }
    }
}
