//! The link handshake: builds this board's hello, and decides which peers to admit.

use std::cell::Cell;

use super::Trust;
use super::identity::StoreState;
use super::separation::needs_sides;
use crate::board::context::{Context, Phase};
use crate::board::link::session::LinkSession;
use crate::board::link::{Links, State};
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
use roundel_security::key::{ClusterKey, Kid};
use roundel_wire::peer::{Hello, Message, PairingState};

/// The effect of a handshake message.
pub(in crate::board) enum HelloOutcome {
    /// A member has signed this board's revocation, and all links are closed.
    Revoked,
    /// The handshake has taken a step, for [`apply_handshake_step`].
    Step {
        step: Result<Step, HandshakeError>,
        /// The sender, if it lacks this board's format.
        unready: Option<health::Board>,
        /// The address that was probed for a clone, if another board has answered there.
        probed: Option<SocketAddr>,
    },
}

/// The terms on which an authenticated peer is admitted to a link.
#[derive(Clone, Copy, Debug)]
pub(in crate::board) struct Terms {
    pub(in crate::board) admission: Admission,
    /// The key that both boards have proved. Without one, the link is only for pairing.
    pub(in crate::board) kid: Option<Kid>,
    /// The pairing state in this board's hello.
    pub(in crate::board) pairing_state: PairingState,
    pub(in crate::board) needs_sides: bool,
    endpoint: SocketAddr,
}

impl Trust {
    pub(in crate::board) fn new_handshake(
        &mut self,
        cx: &mut Context,
        wanted: Option<&Id>,
        store: StoreState,
    ) -> Handshake {
        let mut versions = session::versions(cx.formats(), cx.has_aes_instructions);
        versions.extend(cx.has_removals().then_some(FEATURE_REMOVALS));
        let hello = Hello {
            versions,
            nonce: cx.rng.random(),
            public_key: self.signer.public_key().to_vec(),
            cluster_name: cx.settings.cluster_name.clone(),
            cluster: match cx.phase {
                Phase::Joined => cx.roster.as_ref().map(|roster| roster.cluster().clone()),
                _ => None,
            },
            established_ms: self.identity_rank(cx, &store),
            high_water: cx.clock.high_water(),
            wall_ms: cx.unguessed_now().wall.0,
            knowledge: cx.gossip_digest(),
            doubtful: store.is_outdated,
            kids: self.kids(),
            share: self.keys.secret().share(),
            door: self.pairing_state_for(cx, wanted),
            contact: cx.my_contact(),
        };
        Handshake::new(hello, self.keys.secret().clone())
    }

    /// Handles the next handshake message.
    pub(in crate::board) fn handle_hello(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        message: Message,
    ) -> Option<HelloOutcome> {
        let link = links.links.get_mut(&id)?;
        let remote = link.remote;
        let is_probe = link.wanted.is_none() && id.0 & LinkId::INCOMING == 0;
        let State::Hello(mut handshake) = std::mem::replace(&mut link.state, State::Opening) else {
            return None;
        };
        if let Some((signer, refusal)) = handshake.refusal_in(&message, |id| self.believes(cx, id))
        {
            let is_revoked = self.handle_refusal(cx, links, signer, refusal);
            links.drop_link(cx, id, true);
            return is_revoked.then_some(HelloOutcome::Revoked);
        }
        let hello = match &message {
            Message::Hello(hello) => Some(hello.clone()),
            _ => None,
        };
        let pairing_state = handshake.mine().door;
        if let Some(hello) = &hello {
            if self.has_parted_from(cx, hello) {
                links.drop_link(cx, id, true);
                return None;
            }
            self.note_attempt(cx, hello);
            self.note_closed_ring(cx, hello);
            self.note_other_ring(cx, hello, with_port(remote, hello.contact.endpoint.port()));
        }
        let has_room = self.has_room_for_code(links);
        let grounds = Cell::new(None);
        let mut step = handshake.handle(
            message,
            &HandshakeContext {
                signer: self.signer.as_ref(),
                keyring: self.keys.keyring(),
                admits: &|hello, key| {
                    grounds.set(self.admission(cx, hello, key, pairing_state));
                    (grounds.get()).is_some_and(|how| how != Admission::Code || has_room)
                },
            },
        );
        if has_room && grounds.get() == Some(Admission::Code) {
            self.note_code_link(id);
        }
        if let (Err(error), Some(hello)) = (&step, &hello)
            && let Some(refusal) = self.turn_down(cx, &mut handshake, hello, remote, error)
        {
            step = Ok(Step::Send(Box::new(refusal)));
        }
        if let Some(link) = links.links.get_mut(&id) {
            link.state = State::Hello(handshake);
        }
        let is_other = hello.as_ref().is_some_and(|it| it.contact.id != cx.me);
        let lacks_format = matches!(step, Err(HandshakeError::Format));
        let unready = hello.filter(|it| lacks_format && cx.format() > Format::of(it));
        let unready = unready.map(|it| it.contact);
        Some(HelloOutcome::Step {
            step,
            // The link ends before the board proves anything, so its name is not verified.
            unready: unready.map(|it| health::Board::new(it.id, Some(it.name.as_str()))),
            probed: (is_probe && is_other).then_some(remote),
        })
    }

    /// Records the hello of a board that is not admitted. Returns the refusal to send, if any.
    fn turn_down(
        &mut self,
        cx: &mut Context,
        handshake: &mut Handshake,
        hello: &Hello,
        remote: SocketAddr,
        error: &HandshakeError,
    ) -> Option<Message> {
        let id = hello.contact.id;
        match error {
            HandshakeError::Key if !self.is_out() => {
                let endpoint = with_port(remote, hello.contact.endpoint.port());
                match self.may_return(cx, hello) {
                    true => self.keys.list_as_waiting(cx.now.time, hello, endpoint),
                    false => self.keys.record_join_request(cx.now.time, hello, endpoint),
                }
            }
            HandshakeError::Release { .. } => {
                self.note_refused_release(cx, hello);
                return None;
            }
            _ => return None,
        }
        Some(handshake.refuse(
            hello.clone(),
            self.refusal_for(cx, &id)?,
            self.signer.as_ref(),
        ))
    }

    /// Decides on what grounds the sender of a hello is admitted. `key` is the newest common one.
    fn admission(
        &self,
        cx: &Context,
        hello: &Hello,
        key: Option<&ClusterKey>,
        mine: PairingState,
    ) -> Option<Admission> {
        // The sender was accepted by a ring to which this board has yet to be admitted.
        let has_moved = matches!(mine, PairingState::Window | PairingState::Asks)
            && matches!(hello.door, PairingState::Closed | PairingState::Shut)
            && (hello.cluster.as_ref()).is_some_and(|it| !cx.is_own_ring(&it.id));
        let id = &hello.contact.id;
        let is_member = cx.is_member(id) && !has_moved;
        let admission = match self.keys.is_accepted(id) && self.may_return(cx, hello) {
            true => (!self.keys.is_revoked(id)).then_some(Admission::Member),
            false => self.keys.admission(hello, key, mine, is_member),
        };
        let admission = admission.or_else(|| {
            self.may_compare(cx, hello, key)
                .then_some(Admission::Separated)
        });
        // A board that is out only listens for the news that its revocation came from a thief.
        admission.filter(|how| !self.is_out() || (*how == Admission::Member && key.is_none()))
    }

    /// Returns whether an acceptance lets a former member in with the key that it has.
    fn may_return(&self, cx: &Context, hello: &Hello) -> bool {
        self.is_returning(cx, hello) && !self.has_other_owner(hello)
    }

    /// Admits the peer of a complete handshake, or closes its link.
    pub(in crate::board) fn admit_peer(
        &mut self,
        cx: &mut Context,
        links: &mut Links,
        id: LinkId,
        verified: &AuthenticatedPeer,
    ) -> Option<Terms> {
        let (hello, link) = (&verified.hello, links.links.get(&id)?);
        let State::Hello(handshake) = &link.state else {
            return None;
        };
        let (peer, mine) = (hello.contact.id, handshake.mine());
        // A clone needs the current key before it gives up the identity that entitles it to that.
        let lacks_key = peer == cx.me && mine.kids.first() != hello.kids.first();
        let kid = verified
            .keys
            .as_ref()
            .filter(|_| !lacks_key)
            .map(LinkKeys::kid);
        let key = kid.and_then(|kid| self.keys.keyring().find(&kid));
        let Some(admission) = self.admission(cx, hello, key, mine.door) else {
            // The keyring has changed since the peer's hello.
            links.drop_link(cx, id, true);
            return None;
        };
        if admission == Admission::Member
            && self.keys.is_accepted(&peer)
            && self.may_return(cx, hello)
        {
            self.keys.readmit(&peer);
        }
        cx.too_old.retain(|it| it.0 != peer);
        Some(Terms {
            admission,
            kid,
            pairing_state: mine.door,
            needs_sides: kid.is_some() && needs_sides(mine, hello),
            endpoint: with_port(link.remote, hello.contact.endpoint.port()),
        })
    }

    /// Gives the link of an admitted peer its session. Returns the peer's hello.
    pub(in crate::board) fn begin_session(
        &self,
        cx: &Context,
        links: &mut Links,
        id: LinkId,
        verified: AuthenticatedPeer,
        terms: Terms,
    ) -> Hello {
        let hello = verified.hello;
        if let Some(link) = links.links.get_mut(&id) {
            link.session = Some(LinkSession {
                keys: verified.keys.filter(|_| terms.kid.is_some()),
                admission: terms.admission,
                context: verified.context,
                share: hello.share,
                kids: hello.kids.clone(),
                current: hello.kids.first().copied(),
                sent: 0,
                received: 0,
                was_in_ring: false,
                last_key_sent: None,
                revoked: 0,
                endpoint: terms.endpoint,
                credential: None,
                is_same_ring: (hello.cluster.as_ref()).is_some_and(|it| cx.is_own_ring(&it.id)),
                has_removals: hello.versions.contains(&FEATURE_REMOVALS),
                is_confirmed: hello.door == PairingState::Shut,
                is_untrusted: terms.kid.is_some_and(|kid| self.keys.is_compromised(&kid)),
                privacy_sent: None,
            });
            if terms.kid.is_none() {
                link.state = State::Pairing(hello.contact.id);
            }
        }
        hello
    }

    /// Records that a link to `peer` comes up under the key `kid`.
    pub(in crate::board) fn note_linked(&mut self, cx: &mut Context, peer: &Id, kid: &Kid) {
        self.clear_exclusions(cx, peer);
        self.end_separation_from(cx, peer);
        self.keys.record_joined(peer, kid);
    }

    /// Returns the ids of this board's cluster keys, the current one first.
    pub(super) fn kids(&self) -> Vec<[u8; 8]> {
        self.keys.keyring().keys().map(|key| key.kid().0).collect()
    }

    pub(super) fn pairing_state(&self, cx: &Context) -> PairingState {
        self.keys.pairing_state(cx.now.time, cx.is_alone())
    }

    /// Returns the pairing state to announce to the `wanted` board. An accepted board must take
    /// this board's key, so this board must not appear to be asking for one too.
    fn pairing_state_for(&self, cx: &Context, wanted: Option<&Id>) -> PairingState {
        match self.pairing_state(cx) {
            PairingState::Window | PairingState::Asks
                if wanted.is_some_and(|id| self.keys.is_accepted(id)) =>
            {
                PairingState::Closed
            }
            pairing_state => pairing_state,
        }
    }
}

/// Sends the next message of a handshake, or closes its link. Returns the peer after the last
/// step.
pub(in crate::board) fn apply_handshake_step(
    cx: &mut Context,
    links: &mut Links,
    id: LinkId,
    step: Result<Step, HandshakeError>,
) -> Option<AuthenticatedPeer> {
    match step {
        Ok(Step::Send(message)) => cx.out.transmit(id, &message),
        Ok(Step::Up(verified)) => return Some(*verified),
        Err(error) => {
            let link = links.links.get(&id)?;
            tracing::debug!(remote = %link.remote, %error, "hello refused");
            if error == HandshakeError::Ourselves {
                links.note_own_address(id);
            }
            cx.counters.count("hellos_refused");
            links.drop_link(cx, id, true);
        }
    }
    None
}
