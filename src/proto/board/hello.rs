//! Hellos: how this board introduces itself on a link, whom it lets in, and where what arrives
//! goes.

use std::cell::Cell;

use super::Board;
use super::context::Phase;
use super::link::talk::Talk;
use super::link::{Heard, LinkEvent, State};
use super::outbox::LinkId;
use crate::keyring::Admission;
use crate::session::link::LinkKeys;
use crate::session::{Believed, Handshake, HandshakeError, Step, Terms, VERSION_ENCRYPTED};
use roundel_base::call::Event;
use roundel_base::endpoint::SocketAddr;
use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::time::{Now, WallTime};
use roundel_security::key::Kid;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Door, Hello, Message};

impl Board {
    /// Something happened to a stream.
    pub fn handle_link(&mut self, now: Now, id: LinkId, event: LinkEvent) {
        self.cx.now = now;
        match event {
            LinkEvent::Opened => self.greet_on(id),
            LinkEvent::Accepted { remote } => {
                if self.links.accept(&mut self.cx, id, remote) {
                    self.greet_on(id);
                }
            }
            LinkEvent::Frame(frame) => self.link_frame(id, frame),
            LinkEvent::Closed => self.links.drop_link(&mut self.cx, id, false),
        }
        self.settle();
    }

    /// The board at the other end of a stream has proved who it is.
    pub fn is_proved(&self, id: LinkId) -> bool {
        let link = self.links.links.get(&id);
        link.is_some_and(|link| matches!(link.state, State::Up(_)))
    }

    fn hello(&mut self, wanted: Option<&Id>) -> Handshake {
        Handshake::new(Hello {
            versions: self.cx.protocols.clone(),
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
            established_ms: self.member.membership.established_ms(self.cx.now.time),
            high_water: self.cx.clock.high_water(),
            wall_ms: self.cx.now.wall.0,
            knowledge: self.cx.knowledge(),
            doubtful: self.member.is_doubtful(),
            kids: self.kids(),
            share: self.keys.secret().share(),
            door: self.door_to(wanted),
            contact: self.cx.my_contact(),
        })
        .with_secret(self.keys.secret().clone())
    }

    fn greet_on(&mut self, id: LinkId) {
        let link = self.links.links.get(&id);
        let wanted = link.and_then(|link| link.wanted);
        let handshake = self.hello(wanted.as_ref());
        self.links.greet(&mut self.cx, id, handshake);
    }

    fn link_frame(&mut self, id: LinkId, frame: Frame) {
        match self.links.receive(&mut self.cx, id, frame) {
            None => {}
            Some(Heard::Hello(message)) => self.link_hello(id, message),
            Some(Heard::Stranger(message)) => match message {
                Message::Rekey { number, sealed } => self.rekeyed(id, number, &sealed),
                Message::Code(step) => self.code_step(id, &step),
                _ => self.links.drop_link(&mut self.cx, id, true),
            },
            Some(Heard::Peer(peer, message)) => {
                self.cx.detector.heard(self.cx.now.time, &peer);
                match message {
                    Message::Rekey { number, sealed } => self.rekeyed(id, number, &sealed),
                    Message::Owner { number, sealed } => {
                        self.owner_heard(id, peer, number, &sealed);
                    }
                    Message::Privacy { privacy, is_stored } => {
                        self.privacy_received(id, peer, privacy, is_stored);
                    }
                    Message::Rekeyed { kid } => self.rekey_held(peer, kid),
                    message => self.handle_message(peer, message),
                }
            }
        }
    }

    /// The next message of a hello.
    pub(super) fn link_hello(&mut self, id: LinkId, message: Message) {
        let Some(link) = self.links.links.get_mut(&id) else {
            return;
        };
        let remote = link.remote;
        let State::Hello(mut handshake) = std::mem::replace(&mut link.state, State::Opening) else {
            return;
        };
        let hello = match &message {
            Message::Hello(hello) => Some(hello.clone()),
            _ => None,
        };
        let door = handshake.mine().door;
        let room = self.has_room_for_code();
        let proving = Cell::new(false);
        let step = handshake.handle(
            message,
            &Terms {
                signer: self.signer.as_ref(),
                keyring: self.keys.keyring(),
                admits: &|hello, key| {
                    let member = self.cx.is_member(&hello.contact.id);
                    let how = self.keys.admission(hello, key, door, member);
                    proving.set(room && how == Some(Admission::Code));
                    proving.get() || how.is_some_and(|how| how != Admission::Code)
                },
            },
        );
        if proving.get() {
            self.note_code_link(id);
        }
        if let (Err(HandshakeError::Key), Some(hello)) = (&step, &hello) {
            let endpoint = SocketAddr::new(remote.ip(), hello.contact.endpoint.port());
            self.keys.note_asking(self.cx.now.time, hello, endpoint);
        }
        if let Some(link) = self.links.links.get_mut(&id) {
            link.state = State::Hello(handshake);
        }
        // Without our acknowledgement an older board sends no values in the clear. Its own
        // acknowledgement still arrives and proves who it is.
        if step.is_err() || !hello.is_some_and(|hello| self.refuses_as_unencrypted(&hello)) {
            self.hello_step(id, step);
        }
    }

    fn hello_step(&mut self, id: LinkId, step: Result<Step, HandshakeError>) {
        match step {
            Ok(Step::Send(message)) => self.cx.out.transmit(id, &message),
            Ok(Step::Up(believed)) => self.link_believed(id, *believed),
            Err(error) => {
                let Some(link) = self.links.links.get(&id) else {
                    return;
                };
                tracing::debug!(remote = %link.remote, %error, "hello refused");
                if error == HandshakeError::Ourselves {
                    self.links.note_ourselves(id);
                }
                self.cx.counters.count("hellos_refused");
                self.links.drop_link(&mut self.cx, id, true);
            }
        }
    }

    /// The hello is over: the link is up, or the two may come to hold one key.
    pub(super) fn link_believed(&mut self, id: LinkId, believed: Believed) {
        let Believed {
            hello,
            keys,
            context,
        } = believed;
        let peer = hello.contact.id;
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let State::Hello(handshake) = &link.state else {
            return;
        };
        let endpoint = SocketAddr::new(link.remote.ip(), hello.contact.endpoint.port());
        let door = handshake.mine().door;
        let can_encrypt = handshake.is_common(&hello, VERSION_ENCRYPTED);
        let kid = keys.as_ref().map(LinkKeys::kid);
        let key = kid.and_then(|kid| self.keys.keyring().find(&kid));
        let member = self.cx.is_member(&peer);
        let Some(admission) = self.keys.admission(&hello, key, door, member) else {
            // The keys have changed since its hello.
            return self.links.drop_link(&mut self.cx, id, true);
        };
        if self.refuses_as_unencrypted(&hello) {
            self.note_unencrypted(&hello);
            return self.links.drop_link(&mut self.cx, id, true);
        }
        let up = keys.is_some();
        if let Some(link) = self.links.links.get_mut(&id) {
            link.talk = Some(Talk {
                keys,
                admission,
                context,
                share: hello.share,
                kids: hello.kids.clone(),
                current: hello.kids.first().copied(),
                told: 0,
                heard: 0,
                settled: false,
                last: None,
                revoked: 0,
                endpoint,
                owner: None,
                can_encrypt,
                is_untrusted: kid.is_some_and(|kid| self.keys.is_compromised(&kid)),
                privacy_sent: None,
            });
            if !up {
                link.state = State::Pairing(peer);
            }
        }
        self.start_link(id, hello, kid);
        self.begin_code(id, door);
    }

    /// Sends the first messages after the hello. `kid` names the key that both boards have proved.
    fn start_link(&mut self, id: LinkId, hello: Hello, kid: Option<Kid>) {
        let (peer, unconfirmed) = (hello.contact.id, hello.door != Door::Shut);
        let Some(kid) = kid else {
            return self.tell_key(id, unconfirmed);
        };
        self.keys.came_in(&peer, &kid);
        self.send_privacy(id);
        self.link_up(id, hello);
        self.tell_key(id, unconfirmed);
        self.tell_owner(id, &peer);
        self.program.met(&mut self.cx, &peer);
    }

    fn link_up(&mut self, id: LinkId, hello: Hello) {
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let (peer, remote) = (hello.contact.id, link.remote);
        if peer == self.cx.me {
            self.meet_clone(id, &hello);
            return self.links.drop_link(&mut self.cx, id, true);
        }
        self.links.up(&mut self.cx, id, &hello);
        let clocks = &mut self.cx.peer_clocks;
        clocks.note(self.cx.now.time, peer, WallTime(hello.wall_ms));
        if !self.cx.is_future(hello.high_water) {
            self.cx.clock.hear(hello.high_water);
        }
        self.member.peer_up(&mut self.cx, remote, hello);
    }

    /// The board at the other end has this one's card.
    fn meet_clone(&mut self, id: LinkId, hello: &Hello) {
        let Some(link) = self.links.links.get(&id) else {
            return;
        };
        let State::Hello(handshake) = &link.state else {
            return;
        };
        let (mine, endpoint) = (handshake.mine(), link.remote);
        // Both ends compare the same two hellos, so exactly one of them yields.
        let (ours, other) = (mine.contact.life, hello.contact.life);
        let yields = (mine.established_ms, ours) < (hello.established_ms, other);
        let event = Event::ClonedCard { endpoint, yields };
        self.cx.out.events.push_back(event);
        if !yields {
            let at = SocketAddr::new(endpoint.ip(), hello.contact.endpoint.port());
            self.cx.counters.clone_seen(self.cx.now.time, at);
            let member = &mut self.member;
            member.outlast_clone(&mut self.cx, &hello.contact);
        }
    }

    /// The names of this board's keys, the one it signs with first.
    pub(super) fn kids(&self) -> Vec<[u8; 8]> {
        self.keys.keyring().keys().map(|key| key.kid().0).collect()
    }

    pub(super) fn door(&self) -> Door {
        self.keys.door(self.cx.now.time, self.cx.is_alone())
    }

    /// The door that is shown to a board this one looks for. Who is let in is to take the key, and
    /// not to wait for one that asks as well.
    pub(super) fn door_to(&self, wanted: Option<&Id>) -> Door {
        match self.door() {
            Door::Window | Door::Asks if wanted.is_some_and(|id| self.keys.is_accepted(id)) => {
                Door::Closed
            }
            door => door,
        }
    }
}
