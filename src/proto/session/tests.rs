//! Tests of the handshake, and the hellos that other tests of sessions use.

use std::ops::RangeInclusive;

use super::*;
use roundel_base::member::{Contact, IncarnationId};
use roundel_security::identity::Identity;
use roundel_wire::peer::{PairingState, RosterDigest};

pub(super) fn identity() -> Identity {
    Identity::from_pkcs8(&Identity::generate().unwrap()).unwrap()
}

pub(super) fn hello(identity: &Identity, incarnation: u8) -> Hello {
    Hello {
        versions: any_format(false),
        nonce: [incarnation; 32],
        public_key: identity.public_key().to_vec(),
        cluster_name: "home".parse().unwrap(),
        cluster: None,
        established_ms: 0,
        doubtful: false,
        high_water: roundel_base::version::Stamp::default(),
        wall_ms: 0,
        knowledge: RosterDigest::default(),
        kids: vec![key(1).kid().0],
        share: Secret::new([incarnation; 32]).share(),
        door: PairingState::Shut,
        contact: Contact {
            id: identity.id(),
            name: "board".parse().unwrap(),
            boot: 1,
            life: IncarnationId([incarnation; 16]),
            renewal: 0,
            endpoint: "127.0.0.1:38400".parse().unwrap(),
            version: "0".into(),
        },
    }
}

fn any_format(has_aes_instructions: bool) -> Vec<u8> {
    versions(Format::Keys..=Format::History, has_aes_instructions)
}

fn start(hello: Hello) -> Handshake {
    let secret = Secret::new(hello.nonce);
    Handshake::new(hello, secret)
}

fn key(number: u32) -> ClusterKey {
    ClusterKey::new(number, [number as u8; 32])
}

/// Delivers a message to a side that holds these keys.
fn deliver(
    side: &mut Handshake,
    identity: &Identity,
    keyring: &Keyring,
    message: Message,
) -> Result<Step, HandshakeError> {
    let context = HandshakeContext {
        signer: identity,
        keyring,
        admits: &|hello, key| key.is_some() || hello.door == PairingState::Window,
    };
    side.handle(message, &context)
}

type HandshakeResult = Result<Box<AuthenticatedPeer>, HandshakeError>;

/// Runs the handshake on both sides, each with its keys, and returns both results.
fn run(a: (&Identity, Hello, &Keyring), b: (&Identity, Hello, &Keyring)) -> [HandshakeResult; 2] {
    let (mut left, mut right) = (start(a.1), start(b.1));
    let from_left = deliver(&mut left, a.0, a.2, right.first());
    let from_right = deliver(&mut right, b.0, b.2, left.first());
    let finish = |side: &mut Handshake, own: &Result<Step, _>, other: &Result<Step, _>, who| {
        let (identity, keyring): (&Identity, &Keyring) = who;
        match (own, other) {
            (Ok(_), Ok(Step::Send(message))) => {
                match deliver(side, identity, keyring, *message.clone())? {
                    Step::Up(peer) => Ok(peer),
                    Step::Send(_) => Err(HandshakeError::Order),
                }
            }
            (Err(error), _) => Err(HandshakeError::clone(error)),
            (Ok(_), _) => Err(HandshakeError::Order),
        }
    };
    [
        finish(&mut left, &from_left, &from_right, (a.0, a.2)),
        finish(&mut right, &from_right, &from_left, (b.0, b.2)),
    ]
}

fn error(result: &HandshakeResult) -> HandshakeError {
    result.as_ref().unwrap_err().clone()
}

#[test]
fn boards_with_a_common_key_authenticate_each_other() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let [left, right] = run((&a, hello(&a, 1), &ring), (&b, hello(&b, 2), &ring));
    let (mut left, mut right) = (left.unwrap(), right.unwrap());
    assert_eq!((&left.hello, &right.hello), (&hello(&b, 2), &hello(&a, 1)));
    assert_eq!(left.context, right.context);
    let (from, to) = (left.keys.as_mut().unwrap(), right.keys.as_mut().unwrap());
    let frame = left_frame();
    let sealed = from.seal(&frame.encode());
    let received = roundel_wire::frame::Frame::from_datagram(&sealed).unwrap();
    assert_eq!(to.open(received), Ok(frame));
}

fn listing(identity: &Identity, incarnation: u8, versions: &[u8]) -> Hello {
    Hello {
        versions: versions.to_vec(),
        ..hello(identity, incarnation)
    }
}

#[test]
fn links_use_the_best_cipher_that_both_ends_list() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let (aes, plain) = (any_format(true), any_format(false));
    for (mine, theirs, expected) in [
        (&aes, &aes, Algorithm::Aes256Gcm),
        (&aes, &plain, Algorithm::ChaCha20Poly1305),
        (&plain, &plain, Algorithm::ChaCha20Poly1305),
    ] {
        let (mine, theirs) = (listing(&a, 1, mine), listing(&b, 2, theirs));
        let ends = run((&a, mine, &ring), (&b, theirs, &ring));
        let [mut from, mut to] = ends.map(|end| end.unwrap().keys.unwrap());
        assert_eq!((from.algorithm(), to.algorithm()), (expected, expected));
        let sealed = from.seal(&left_frame().encode());
        let is_readable = sealed.windows(7).any(|part| part == b"payload");
        assert!(!is_readable);
        let received = roundel_wire::frame::Frame::from_datagram(&sealed).unwrap();
        assert_eq!(to.open(received), Ok(left_frame()));
    }
}

#[test]
fn removing_a_feature_from_a_hello_on_its_way_ends_the_link() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let mut left = start(listing(&a, 1, &any_format(true)));
    let mut right = start(listing(&b, 2, &any_format(true)));
    deliver(&mut left, &a, &ring, Message::Hello(hello(&b, 2))).unwrap();
    let Ok(Step::Send(ack)) = deliver(&mut right, &b, &ring, Message::Hello(hello(&a, 1))) else {
        panic!("a hello is answered")
    };
    let refused = deliver(&mut left, &a, &ring, *ack).unwrap_err();
    assert_eq!(refused, HandshakeError::Key);
}

#[test]
fn a_share_of_low_order_ends_the_link() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let mut weak = listing(&b, 2, &any_format(false));
    weak.share = [0; 32];
    let mine = listing(&a, 1, &any_format(false));
    let [left, _] = run((&a, mine, &ring), (&b, weak, &ring));
    assert_eq!(error(&left), HandshakeError::Share);
}

fn left_frame() -> roundel_wire::frame::Frame {
    roundel_wire::frame::Frame {
        kind: 0x13,
        payload: bytes::Bytes::from_static(b"payload"),
    }
}

#[test]
fn newest_common_key_is_used_and_foreign_key_is_refused() {
    let (a, b) = (identity(), identity());
    let behind = Keyring::new(key(1));
    let ahead = Keyring {
        previous: Some(key(1)),
        ..Keyring::new(key(2))
    };
    let mut newer = hello(&b, 2);
    newer.kids = vec![key(2).kid().0, key(1).kid().0];
    let [left, _] = run((&a, hello(&a, 1), &behind), (&b, newer.clone(), &ahead));
    assert_eq!(left.unwrap().keys.unwrap().kid(), key(1).kid());
    let foreign = Keyring::new(key(9));
    let mut other = hello(&a, 1);
    other.kids = vec![key(9).kid().0];
    let [left, right] = run((&a, other, &foreign), (&b, newer, &ahead));
    assert_eq!(error(&left), HandshakeError::Key);
    assert_eq!(error(&right), HandshakeError::Key);
}

#[test]
fn claiming_a_key_without_holding_it_is_refused() {
    let (a, b) = (identity(), identity());
    let (ring, none) = (Keyring::new(key(1)), Keyring::new(key(9)));
    // The liar's hello claims that it holds the key and that its pairing window is open.
    let mut liar = hello(&b, 2);
    liar.door = PairingState::Window;
    let mut honest = hello(&a, 1);
    honest.door = PairingState::Window;
    let [left, _] = run((&a, honest.clone(), &ring), (&b, liar.clone(), &none));
    assert_eq!(error(&left), HandshakeError::Key);
    // A MAC under a key with the same id but different bytes does not verify either.
    let mut side = start(honest);
    deliver(&mut side, &a, &ring, Message::Hello(liar.clone())).unwrap();
    let mut forger = start(liar);
    let forged = deliver(&mut forger, &b, &ring, side.first()).unwrap();
    let Step::Send(forged) = forged else {
        panic!("a hello is answered")
    };
    let Message::HelloAck { signature, mac } = *forged else {
        panic!("by a signature")
    };
    for bit in 0..256 {
        let mut mac = mac.unwrap();
        mac[bit / 8] ^= 1 << (bit % 8);
        let mut side = start(side.mine().clone());
        deliver(&mut side, &a, &ring, forger.first()).unwrap();
        let ack = Message::HelloAck {
            signature: signature.clone(),
            mac: Some(mac),
        };
        assert_eq!(
            deliver(&mut side, &a, &ring, ack).unwrap_err(),
            HandshakeError::Key
        );
    }
}

#[test]
fn boards_without_a_common_key_connect_if_both_admit_it() {
    let (a, b) = (identity(), identity());
    let rings = [1, 2].map(|number| Keyring::new(key(number)));
    let mut hellos = [hello(&a, 1), hello(&b, 2)];
    hellos[1].kids = vec![key(2).kid().0];
    hellos
        .iter_mut()
        .for_each(|it| it.door = PairingState::Window);
    let [one, two] = hellos.clone();
    let [left, right] = run((&a, one, &rings[0]), (&b, two, &rings[1]));
    assert!(left.unwrap().keys.is_none() && right.unwrap().keys.is_none());
    hellos[1].door = PairingState::Shut;
    let [one, two] = hellos;
    let [left, _] = run((&a, one, &rings[0]), (&b, two, &rings[1]));
    assert_eq!(error(&left), HandshakeError::Key);
}

#[test]
fn claiming_another_boards_id_is_refused() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let mut forged = hello(&b, 2);
    forged.contact.id = a.id();
    let [left, _] = run((&a, hello(&a, 1), &ring), (&b, forged, &ring));
    assert_eq!(error(&left), HandshakeError::Id);
    let stolen = hello(&a, 2);
    let c = identity();
    let [left, _] = run((&c, hello(&c, 1), &ring), (&b, stolen, &ring));
    assert_eq!(error(&left), HandshakeError::Signature);
}

#[test]
fn acknowledgement_of_another_link_is_refused() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let mut first = start(hello(&b, 2));
    let ack = deliver(&mut first, &b, &ring, Message::Hello(hello(&a, 1))).unwrap();
    let mut fresh = hello(&a, 1);
    fresh.nonce = [9; 32];
    let mut second = start(fresh);
    deliver(&mut second, &a, &ring, Message::Hello(hello(&b, 2))).unwrap();
    let Step::Send(ack) = ack else {
        panic!("a hello is answered by a signature")
    };
    let refused = deliver(&mut second, &a, &ring, *ack).unwrap_err();
    assert_eq!(refused, HandshakeError::Key);
}

#[test]
fn other_cluster_and_wrong_order_end_the_link() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    let mut other = hello(&b, 2);
    other.cluster_name = "work".parse().unwrap();
    let [left, _] = run((&a, hello(&a, 1), &ring), (&b, other, &ring));
    assert!(matches!(error(&left), HandshakeError::OtherCluster { .. }));
    let early = Message::HelloAck {
        signature: vec![],
        mac: None,
    };
    let mut side = start(hello(&a, 1));
    let refused = deliver(&mut side, &a, &ring, early).unwrap_err();
    assert_eq!(refused, HandshakeError::Order);
    let mut side = start(hello(&a, 1));
    let refused = deliver(&mut side, &a, &ring, Message::Hello(hello(&a, 1))).unwrap_err();
    assert_eq!(refused, HandshakeError::Ourselves);
}

/// The hellos of 0.2.0, at each store format, on trial and not.
const LAST_RELEASE: [(&[u8], RangeInclusive<Format>); 5] = [
    (&[2, 3, 5, 6], Format::Keys..=Format::Keys),
    (&[2, 3, 4, 5, 6, 7], Format::Keys..=Format::History),
    (&[4, 5, 6], Format::Files..=Format::Files),
    (&[4, 5, 6, 7], Format::Files..=Format::History),
    (&[5, 6, 7], Format::History..=Format::History),
];

#[test]
fn hello_lists_what_the_last_release_lists() {
    for (listed, formats) in LAST_RELEASE {
        assert_eq!(versions(formats, false), [listed, &[PROTOCOL]].concat());
    }
    let version = crate::migrate::hello::version_string("0.3.0+3fa9c1d");
    assert_eq!(version, "0.3.0+3fa9c1d+p4.5.6.7.8.9.10");
}

#[test]
fn last_release_links_if_it_can_have_the_same_format() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    for (listed, theirs) in LAST_RELEASE {
        for (_, mine) in LAST_RELEASE {
            let mut last = listing(&b, 2, listed);
            last.contact.version = "0.2.0+3fa9c1d+p4.5.6.7.8.9.10".into();
            assert_eq!(Format::of(&last), *theirs.start());
            let is_common = mine.contains(theirs.start()) || theirs.contains(mine.start());
            let own = listing(&a, 1, &versions(mine, false));
            let [left, _] = run((&a, own, &ring), (&b, last, &ring));
            assert_eq!(left.err(), (!is_common).then_some(HandshakeError::Format));
        }
    }
}

#[test]
fn earlier_release_is_refused_before_it_gets_an_answer() {
    let (a, b, ring) = (identity(), identity(), Keyring::new(key(1)));
    for (listed, version) in [
        (&[2][..], "0.1.0"),
        (&[2, 3, 4, 5], "0.1.0+p4.5"),
        (&[7, 5, 6], "0.1.0+p4.5.6.7.8.9"),
    ] {
        let mut earlier = listing(&b, 2, listed);
        earlier.contact.version = version.into();
        let step = deliver(&mut start(hello(&a, 1)), &a, &ring, Message::Hello(earlier));
        let got = "0.1.0".into();
        assert_eq!(step.unwrap_err(), HandshakeError::Release { got });
    }
}
