//! Sessions between boards (hellos, link frames and datagrams) under an attacker that has recorded
//! all traffic but has no key. A board must accept only what was really sent, and only once.
//!
//! The first byte of an input selects hellos, a link or datagrams. Commands of six bytes follow:
//! action, message, offset (two bytes), mutation (see [`Command::mutate`]) and value. The boards
//! also seal frames with mutated payloads, so that the parsers behind the tag are reached: a board
//! that has the key may still send invalid data.

use std::collections::BTreeSet;
use std::sync::OnceLock;

use bytes::Bytes;
use roundel::base::id::Id;
use roundel::base::member::{Contact, IncarnationId};
use roundel::base::version::Stamp;
use roundel::proto::session::datagram::{Datagrams, Party};
use roundel::proto::session::link::LinkKeys;
use roundel::proto::session::{Format, Handshake, HandshakeContext, Step, versions};
use roundel::security::cipher::Algorithm;
use roundel::security::identity::{Identity, Signer};
use roundel::security::key::{ClusterKey, Keyring};
use roundel::security::seal::Secret;
use roundel::wire::frame::Frame;
use roundel::wire::peer::{Hello, Message, PairingState, RosterDigest};

const COMMAND_BYTES: usize = 6;
const COMMANDS_MAX: usize = 64;
const WINDOW: u64 = roundel::base::limit::SEQUENCE_WINDOW;

/// One action of the attacker or of a board.
#[derive(Clone, Copy)]
struct Command {
    action: u8,
    index: u8,
    offset: u16,
    mutation: u8,
    byte: u8,
}

impl Command {
    fn read(bytes: &[u8; COMMAND_BYTES]) -> Self {
        Command {
            action: bytes[0],
            index: bytes[1],
            offset: u16::from_be_bytes([bytes[2], bytes[3]]),
            mutation: bytes[4],
            byte: bytes[5],
        }
    }

    /// Picks an element of a non-empty list.
    fn choose<'a, T>(&self, from: &'a [T]) -> &'a T {
        &from[usize::from(self.index) % from.len()]
    }

    /// Mutates a frame. 0: unchanged, 1: set a byte, 2: flip bits, 3: truncate, 4: insert a byte,
    /// 5: change the type.
    fn mutate(&self, frame: &Frame) -> Frame {
        let mut bytes = frame.payload.to_vec();
        let mut kind = frame.kind;
        let place = usize::from(self.offset);
        match self.mutation % 6 {
            1 if !bytes.is_empty() => {
                let place = place % bytes.len();
                bytes[place] = self.byte;
            }
            2 if !bytes.is_empty() => {
                let place = place % bytes.len();
                bytes[place] ^= self.byte;
            }
            3 => bytes.truncate(place % (bytes.len() + 1)),
            4 => bytes.insert(place % (bytes.len() + 1), self.byte),
            5 => kind = self.byte,
            _ => {}
        }
        Frame {
            kind,
            payload: bytes.into(),
        }
    }
}

fn key(number: u8) -> ClusterKey {
    ClusterKey::new(u32::from(number), [number; 32])
}

fn identities() -> &'static [Identity; 2] {
    static CACHE: OnceLock<[Identity; 2]> = OnceLock::new();
    CACHE.get_or_init(|| {
        [0, 1].map(|_| {
            let document = Identity::generate().expect("there is entropy");
            Identity::from_pkcs8(&document).expect("it was just made")
        })
    })
}

fn hello(board: usize, kids: &[u8], pairing: PairingState) -> Hello {
    let identity = &identities()[board];
    let number = board as u8 + 1;
    Hello {
        versions: versions(Format::Keys..=Format::History, false),
        nonce: [number; 32],
        public_key: identity.public_key().to_vec(),
        cluster_name: "home".parse().expect("a name"),
        cluster: None,
        established_ms: 0,
        knowledge: RosterDigest::default(),
        doubtful: false,
        high_water: Stamp::default(),
        wall_ms: 0,
        kids: kids.iter().map(|number| key(*number).kid().0).collect(),
        share: Secret::new([number; 32]).share(),
        door: pairing,
        contact: Contact {
            id: identity.id(),
            name: "board".parse().expect("a name"),
            boot: 1,
            life: IncarnationId([number; 16]),
            renewal: 0,
            endpoint: "192.0.2.1:38400".parse().expect("an address"),
            version: "0".into(),
        },
    }
}

fn frame_of(message: &Message) -> Frame {
    Frame::from_datagram(&message.encode()).expect("our own frame")
}

/// Frames that boards send each other, one for each type.
fn genuine() -> &'static [Frame] {
    static CACHE: OnceLock<Vec<Frame>> = OnceLock::new();
    CACHE.get_or_init(|| {
        let swim = Message::Swim {
            knowledge: RosterDigest(7),
            wall_ms: 8,
            packet: Bytes::from_static(b"packet"),
        };
        let mut frames = vec![
            frame_of(&swim),
            frame_of(&Message::Hello(hello(0, &[1], PairingState::Shut))),
        ];
        let payload = Bytes::from_static(&[0; 24]);
        frames.extend(
            [0x02, 0x03]
                .into_iter()
                .chain(0x10..0x20)
                .map(|kind| Frame {
                    kind,
                    payload: payload.clone(),
                }),
        );
        frames
    })
}

/// Runs the input's commands in the mode that its first byte selects.
pub fn session(input: &[u8]) {
    let Some((mode, rest)) = input.split_first() else {
        return;
    };
    let commands = rest
        .as_chunks::<COMMAND_BYTES>()
        .0
        .iter()
        .take(COMMANDS_MAX);
    let commands: Vec<Command> = commands.map(Command::read).collect();
    match mode % 3 {
        0 => hellos(mode / 3, &commands),
        1 => link(&commands),
        _ => datagrams(&commands),
    }
}

/// Two boards perform a handshake through the attacker. `keys` selects which cluster keys they
/// share.
fn hellos(keys: u8, commands: &[Command]) {
    let (key_numbers, pairing): ([&[u8]; 2], PairingState) = match keys % 4 {
        0 => ([&[1], &[1]], PairingState::Shut),
        1 => ([&[2, 1], &[1]], PairingState::Shut),
        2 => ([&[1], &[2]], PairingState::Window),
        _ => ([&[1], &[2]], PairingState::Shut),
    };
    let ring = |numbers: &[u8]| Keyring {
        previous: numbers.get(1).map(|number| key(*number)),
        ..Keyring::new(key(numbers[0]))
    };
    let rings = key_numbers.map(ring);
    let mine = [
        hello(0, key_numbers[0], pairing),
        hello(1, key_numbers[1], pairing),
    ];
    let mut sides = [0, 1].map(|it| {
        Some(Handshake::new(
            mine[it].clone(),
            Secret::new(mine[it].nonce),
        ))
    });
    let mut sent: Vec<Frame> = mine
        .iter()
        .cloned()
        .map(Message::Hello)
        .map(|it| frame_of(&it))
        .collect();
    let mut up: Vec<[u8; 32]> = Vec::new();
    for command in commands {
        let Ok(message) = Message::from_frame(&command.mutate(command.choose(&sent))) else {
            continue;
        };
        let board = usize::from(command.action % 2);
        let Some(mut side) = sides[board].take() else {
            continue;
        };
        let terms = HandshakeContext {
            signer: &identities()[board],
            keyring: &rings[board],
            admits: &|hello, key| key.is_some() || hello.door == PairingState::Window,
        };
        match side.handle(message, &terms) {
            Ok(Step::Send(answer)) => {
                sent.push(frame_of(&answer));
                sides[board] = Some(side);
            }
            Ok(Step::Up(verified)) => {
                assert_eq!(
                    verified.hello,
                    mine[1 - board],
                    "a forged hello is believed"
                );
                assert_ne!(keys % 4, 3, "it holds no key");
                assert_eq!(verified.keys.is_some(), keys % 4 < 2);
                up.push(verified.context);
            }
            // The link is closed.
            Err(_) => {}
        }
    }
    assert!(up.windows(2).all(|pair| pair[0] == pair[1]));
}

/// One direction of a link: a frame is accepted only if it is the next one and is unmodified.
fn link(commands: &[Command]) {
    let (a, b) = (Id::of(b"a"), Id::of(b"b"));
    let end = |digests| LinkKeys::new(&key(1), &[1; 32], Algorithm::ChaCha20Poly1305, digests);
    let (mut from, mut to) = (end([&a, &b]), end([&b, &a]));
    let (mut plain, mut sealed): (Vec<Frame>, Vec<Frame>) = (vec![], vec![]);
    let mut next = 0;
    for command in commands {
        if command.action % 4 == 0 || sealed.is_empty() {
            let frame = command.mutate(command.choose(genuine()));
            let bytes = from.seal(&frame.encode());
            sealed.push(Frame::from_datagram(&bytes).expect("our own frame"));
            plain.push(frame);
            continue;
        }
        let frame = match command.action % 4 {
            1 => sealed.get(next).unwrap_or(&sealed[0]).clone(),
            _ => command.mutate(command.choose(&sealed)),
        };
        if command.action % 4 == 3 {
            assert!(from.open(frame).is_err(), "a frame came back and was taken");
            continue;
        }
        let expected = sealed.get(next) == Some(&frame);
        let opened = to.open(frame);
        assert_eq!(opened.is_ok(), expected, "frame {next}: {opened:?}");
        if let Ok(opened) = opened {
            assert_eq!(opened, plain[next]);
            let _ = Message::from_frame(&opened);
            next += 1;
        }
    }
}

/// A datagram that was sent, with the data that decides whether it must be accepted.
struct SentDatagram {
    plain: Frame,
    sealed: Frame,
    incarnations: [u8; 2],
    key: u8,
    number: u64,
}

/// A sender and a receiver with their incarnations, the datagrams sent, and the sequence numbers
/// accepted.
struct Pair {
    incarnations: [u8; 2],
    signed_with: u8,
    receiver_keys: [u8; 2],
    from: Datagrams,
    to: Datagrams,
    sent: Vec<SentDatagram>,
    count: u64,
    accepted: BTreeSet<u64>,
}

fn party(board: u8, incarnation: u8) -> Party {
    Party {
        id: Id::of(&[board]),
        life: IncarnationId([incarnation; 16]),
    }
}

impl Pair {
    /// Sends a datagram after `lost` others that never arrive.
    fn send(&mut self, plain: Frame, lost: u64) {
        let (to, key) = (party(1, self.incarnations[1]), key(self.signed_with));
        let mut bytes = Bytes::new();
        for _ in 0..=lost {
            bytes = self.from.seal(to, &key, &plain.encode());
            self.count += 1;
        }
        self.sent.push(SentDatagram {
            plain,
            sealed: Frame::from_datagram(&bytes).expect("our own frame"),
            incarnations: self.incarnations,
            key: self.signed_with,
            number: self.count - 1,
        });
    }

    fn deliver(&mut self, command: &Command) {
        let original = command.choose(&self.sent);
        let frame = command.mutate(&original.sealed);
        let ring = Keyring {
            previous: Some(key(self.receiver_keys[1])),
            ..Keyring::new(key(self.receiver_keys[0]))
        };
        let highest = self.accepted.last().copied().unwrap_or(0);
        let expected = frame == original.sealed
            && original.incarnations == self.incarnations
            && self.receiver_keys.contains(&original.key)
            && !self.accepted.contains(&original.number)
            && original.number + WINDOW > highest;
        let opened = self.to.open(party(0, self.incarnations[0]), &ring, frame);
        assert_eq!(opened.is_ok(), expected, "{}: {opened:?}", original.number);
        if let Ok(opened) = opened {
            assert_eq!(opened, original.plain);
            let _ = Message::from_frame(&opened);
            self.accepted.insert(original.number);
        }
    }

    /// Starts a board's next incarnation. Does nothing once the counter is exhausted, since an
    /// incarnation must not repeat.
    fn restart(&mut self, board: usize) {
        let Some(incarnation) = self.incarnations[board].checked_add(1) else {
            return;
        };
        self.incarnations[board] = incarnation;
        self.accepted.clear();
        let fresh = Datagrams::new(party(board as u8, incarnation));
        match board {
            0 => (self.from, self.count) = (fresh, 0),
            _ => self.to = fresh,
        }
    }
}

/// Datagrams from one board to another, with restarts, key changes and losses.
fn datagrams(commands: &[Command]) {
    let mut pair = Pair {
        incarnations: [1, 1],
        signed_with: 1,
        receiver_keys: [1, 2],
        from: Datagrams::new(party(0, 1)),
        to: Datagrams::new(party(1, 1)),
        sent: vec![],
        count: 0,
        accepted: BTreeSet::new(),
    };
    for command in commands {
        let lost = u64::from(command.offset) % (2 * WINDOW);
        match command.action % 6 {
            0 => pair.send(command.mutate(command.choose(genuine())), 0),
            1 => pair.send(command.mutate(command.choose(genuine())), lost),
            2 | 3 if !pair.sent.is_empty() => pair.deliver(command),
            4 => pair.restart(usize::from(command.index % 2)),
            5 => match command.index % 3 {
                0 => pair.signed_with = command.byte % 4,
                place => pair.receiver_keys[usize::from(place) - 1] = command.byte % 4,
            },
            _ => {}
        }
    }
}
