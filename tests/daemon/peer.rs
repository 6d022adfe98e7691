//! A test peer for links: it has its own identity and performs the hello over a blocking stream.

use std::io::{ErrorKind, Read, Write};
use std::net::{SocketAddr, TcpListener, TcpStream};
use std::path::Path;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use roundel::base::member::{Contact, IncarnationId};
use roundel::proto::session::link::LinkKeys;
use roundel::proto::session::{
    Format, Handshake, HandshakeContext, HandshakeError, Step, versions,
};
use roundel::security::identity::{Identity, Signer};
use roundel::security::key::{ClusterKey, Keyring};
use roundel::security::seal::Secret;
use roundel::wire::frame::{self, Frame};
use roundel::wire::peer::{Hello, Message, PairingState, RosterDigest};
use roundel_test_support::client::Client;

use crate::process::{CLUSTER, DEADLINE};

/// Generates a new identity.
pub fn new_identity() -> Identity {
    let document = Identity::generate().expect("there is entropy");
    Identity::from_pkcs8(&document).expect("a key just made is one")
}

pub fn cluster_key() -> ClusterKey {
    ClusterKey::new(0, [7; 32])
}

/// Writes the cluster key into a board's data directory, before the board starts.
pub fn install_key(data: &Path) {
    std::fs::write(data.join("cluster.key"), cluster_key().to_text()).expect("there is room");
}

/// Feeds a message from the board into the handshake, using the cluster key.
pub fn handle(
    handshake: &mut Handshake,
    message: Message,
    identity: &Identity,
) -> Result<Step, HandshakeError> {
    let terms = HandshakeContext {
        signer: identity,
        keyring: &Keyring::new(cluster_key()),
        admits: &|_, key| key.is_some(),
    };
    handshake.handle(message, &terms)
}

/// Builds the hello of a board that has the same cluster name but is in no ring.
pub fn hello(identity: &Identity) -> Hello {
    Hello {
        versions: versions(Format::Keys..=Format::History, false),
        nonce: [7; 32],
        public_key: identity.public_key().to_vec(),
        cluster_name: CLUSTER.parse().expect("a name"),
        cluster: None,
        established_ms: 0,
        doubtful: false,
        high_water: roundel::base::version::Stamp::default(),
        wall_ms: 0,
        knowledge: RosterDigest::default(),
        kids: vec![cluster_key().kid().0],
        share: secret().share(),
        door: PairingState::Shut,
        contact: Contact {
            id: identity.id(),
            name: "stranger".parse().expect("a name"),
            boot: 1,
            life: IncarnationId([7; 16]),
            renewal: 0,
            // Nothing listens on the discard port.
            endpoint: ([127, 0, 0, 1], 9).into(),
            version: "0".into(),
        },
    }
}

fn accept(listener: &TcpListener) -> TcpStream {
    listener.set_nonblocking(true).expect("it can be polled");
    let start = Instant::now();
    loop {
        match listener.accept() {
            Ok((stream, _)) => {
                stream.set_nonblocking(false).expect("it can block");
                stream.set_read_timeout(Some(DEADLINE)).expect("a deadline");
                return stream;
            }
            Err(_) if start.elapsed() < DEADLINE => std::thread::sleep(Duration::from_millis(5)),
            Err(error) => panic!("the board does not call back: {error}"),
        }
    }
}

/// One end of a stream of frames.
pub struct Peer {
    stream: TcpStream,
    buffer: BytesMut,
    /// Link keys, available once the hello is complete.
    keys: Option<LinkKeys>,
}

impl Peer {
    /// Connects without sending anything.
    pub fn connect(to: SocketAddr) -> Self {
        Peer {
            stream: Client::new(to, DEADLINE).connect().unwrap(),
            buffer: BytesMut::new(),
            keys: None,
        }
    }

    /// Connects and completes the hello.
    pub fn greet(to: SocketAddr, identity: &Identity, mine: Hello) -> Self {
        Peer::connect(to).complete_hello(identity, mine)
    }

    /// Completes the hello and accepts the board's connection back. The board sends requests only
    /// to peers that it has reached itself.
    pub fn greet_with_callback(to: SocketAddr, identity: &Identity, mut mine: Hello) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        mine.contact.endpoint = listener.local_addr().expect("it is bound");
        let first = Peer::greet(to, identity, mine.clone());
        let stream = accept(&listener);
        drop(first);
        let buffer = BytesMut::new();
        let peer = Peer {
            stream,
            buffer,
            keys: None,
        };
        peer.complete_hello(identity, mine)
    }

    fn complete_hello(mut self, identity: &Identity, mine: Hello) -> Self {
        let mut handshake = Handshake::new(mine, secret());
        self.send(&handshake.first());
        loop {
            let message = self.receive().expect("the hello goes on");
            match handle(&mut handshake, message, identity).expect("its hello is good") {
                Step::Send(message) => self.send(&message),
                Step::Up(verified) => {
                    self.keys = verified.keys;
                    return self;
                }
            }
        }
    }

    pub fn send(&mut self, message: &Message) {
        self.send_frame(&message.encode());
    }

    fn send_frame(&mut self, frame: &[u8]) {
        let sealed = self.keys.as_mut().map(|keys| keys.seal(frame));
        self.send_bytes(sealed.as_deref().unwrap_or(frame));
    }

    /// Sends a valid frame with an arbitrary payload.
    pub fn send_payload(&mut self, kind: u8, payload: &[u8]) {
        let payload = Bytes::copy_from_slice(payload);
        self.send_frame(&Frame { kind, payload }.encode());
    }

    /// Sends raw bytes. Errors are ignored, because the board may have closed the stream.
    pub fn send_bytes(&mut self, bytes: &[u8]) {
        let _ = self.stream.write_all(bytes);
    }

    /// Returns the next message, or `None` if the board has closed the stream.
    ///
    /// # Panics
    /// On timeout, or if the board sends an invalid message.
    pub fn receive(&mut self) -> Option<Message> {
        loop {
            if let Some(frame) = frame::take(&mut self.buffer).expect("the board sends frames") {
                let frame = match &mut self.keys {
                    Some(keys) => keys.open(frame).expect("the board's tags verify"),
                    None => frame,
                };
                return Some(Message::from_frame(&frame).expect("the board sends messages"));
            }
            let mut bytes = [0; 4_096];
            match self.stream.read(&mut bytes) {
                Ok(0) => return None,
                Ok(length) => self.buffer.extend_from_slice(&bytes[..length]),
                Err(error) if error.kind() == ErrorKind::WouldBlock => {
                    panic!("the board neither answered nor closed the link")
                }
                Err(_) => return None,
            }
        }
    }

    /// Receives until a message matches `wanted`, skipping all others.
    ///
    /// # Panics
    /// If no message matches before the deadline.
    pub fn receive_until(&mut self, wanted: impl Fn(&Message) -> bool) -> Option<Message> {
        let start = Instant::now();
        loop {
            let message = self.receive()?;
            assert!(start.elapsed() < DEADLINE, "only others come: {message:?}");
            if wanted(&message) {
                return Some(message);
            }
        }
    }

    /// Receives until the board closes the link.
    pub fn wait_closed(&mut self) {
        assert!(self.receive_until(|_| false).is_none());
    }
}

/// The secret of the share in every hello of a test.
pub fn secret() -> Secret {
    Secret::new([9; 32])
}
