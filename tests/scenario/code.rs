//! One-time join codes: boards that join with one, and attackers that fail to.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply};
use roundel_base::code::JoinCode;
use roundel_base::endpoint::SocketAddr;
use roundel_base::keys::{CodeView, KeyView};
use roundel_base::limit;
use roundel_proto::board::{LinkEvent, LinkId};
use roundel_proto::keyring::Admission;
use roundel_proto::session::{Handshake, HandshakeContext, Step};
use roundel_security::identity::{Identity, Signer};
use roundel_security::key::{ClusterKey, Keyring};
use roundel_wire::frame::Frame;
use roundel_wire::peer::{CodeStep, Hello, Message, PairingState};

use crate::SECOND;
use crate::driver::World;
use crate::key::{current_kid, is_one_ring};

/// A board tries a code for at most 30 s.
const ENTER_TIMEOUT: Duration = Duration::from_secs(31);

/// All boards but the last form a ring with the owner's cluster key. The last has no key, and
/// does not pair.
fn ring_and_newcomer(count: usize) -> World {
    let mut world = World::new(count);
    (0..count - 1).for_each(|index| world.start(index));
    world.run_for(SECOND * 3);
    world.key = None;
    world.nodes[count - 1].pairs = false;
    world.start(count - 1);
    world.run_for(SECOND * 5);
    assert_eq!(world.overview(count - 1).members.len(), 1);
    world
}

fn make_code(world: &mut World, index: usize) -> JoinCode {
    match world.request(index, Call::MakeCode) {
        Ok(Reply::Code { code, view }) => {
            assert_eq!((view.left, view.attempts), (limit::JOIN_CODE_TIME, 5));
            code
        }
        other => panic!("{other:?}"),
    }
}

fn key_state(world: &mut World, index: usize) -> KeyView {
    match world.request(index, Call::KeyState) {
        Ok(Reply::Keys(view)) => *view,
        other => panic!("{other:?}"),
    }
}

fn attempts(world: &mut World, index: usize) -> Option<u8> {
    let code: Option<CodeView> = key_state(world, index).code;
    code.map(|code| code.attempts)
}

fn enter_code(world: &mut World, index: usize, code: &JoinCode) -> Result<Reply, CallError> {
    let code = code.clone();
    world.request_within(index, Call::EnterCode { code }, ENTER_TIMEOUT)
}

/// A code that differs in its last digit.
fn other_than(code: &JoinCode) -> JoinCode {
    let mut text = code.text();
    let last = text.pop().unwrap();
    text.push(if last == '9' { '0' } else { '9' });
    text.parse().unwrap()
}

fn error_text(result: &Result<Reply, CallError>) -> String {
    match result {
        Err(error) => error.to_string(),
        Ok(reply) => panic!("it is refused, not {reply:?}"),
    }
}

#[test]
fn board_that_does_not_pair_joins_by_code() {
    let mut world = ring_and_newcomer(4);
    let code = make_code(&mut world, 1);
    let start = world.now;
    let reply = enter_code(&mut world, 3, &code).unwrap();
    let Reply::Keys(view) = reply else {
        panic!("{reply:?}")
    };
    assert_eq!(view.current.kid, current_kid(&world, 0).to_string());
    assert!(world.now.since(start) < SECOND * 3);
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3]));
    assert!(world.board(3).keys().is_confirmed());
    assert_eq!(attempts(&mut world, 1), None, "it is void");
    // No other board is waiting to be admitted.
    assert_eq!(world.board(1).keys().join_requests().count(), 0);
}

#[test]
fn board_that_pairs_joins_by_code() {
    let mut world = World::new(3);
    world.start(0);
    world.start(1);
    world.run_for(SECOND * 3);
    world.key = None;
    world.start(2);
    world.run_for(SECOND * 2);
    let code = make_code(&mut world, 0);
    enter_code(&mut world, 2, &code).unwrap();
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
}

#[test]
fn unconfirmed_ring_admits_by_code() {
    let mut world = World::new(3);
    world.key = None;
    world.nodes[2].pairs = false;
    world.start_all();
    world.run_for(SECOND * 4);
    assert!(is_one_ring(&mut world, &[0, 1]));
    let code = make_code(&mut world, 1);
    enter_code(&mut world, 2, &code).unwrap();
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
}

/// A member with two addresses may be reached at both.
#[test]
fn code_uses_one_attempt_on_two_links() {
    for (member, newcomer) in [(0, 1), (1, 0)] {
        for delay_ms in (0..500).step_by(25) {
            let mut world = World::new(2);
            world.delays.network = Duration::from_millis(50);
            world.start(member);
            world.run_for(SECOND * 3);
            let code = make_code(&mut world, member);
            world.key = None;
            world.partition(&[&[0], &[1]]);
            world.start(newcomer);
            world.run_for(SECOND * 3);
            world.heal();
            world.announce(member);
            world.run_for(SECOND * 3);
            let wrong = other_than(&code);
            let call = world.call(newcomer, Call::EnterCode { code: wrong });
            world.run_for(Duration::from_millis(delay_ms));
            let first_address = world.nodes[member].endpoint;
            world.nodes[member].endpoint.set_port(9);
            world.announce(member);
            world.run_for(SECOND * 4);
            let refused = error_text(&world.reply(call).unwrap());
            assert!(refused.contains("left: 4"), "{delay_ms} ms: {refused}");
            world.nodes[member].endpoint = first_address;
            world.announce(member);
            enter_code(&mut world, newcomer, &code).unwrap();
        }
    }
}

#[test]
fn wrong_codes_are_reported_and_a_correct_sixth_attempt_fails() {
    let mut world = ring_and_newcomer(3);
    let code = make_code(&mut world, 0);
    let wrong = other_than(&code);
    for left in (0..5).rev() {
        let start = world.now;
        let error_text = error_text(&enter_code(&mut world, 2, &wrong));
        let expected = match left {
            0 => "the code is wrong, and no attempts are left".to_owned(),
            left => format!("the code is wrong, attempts left: {left}"),
        };
        assert!(error_text.starts_with(&expected), "{error_text}");
        assert!(error_text.contains("roundel key code"), "{error_text}");
        assert!(world.now.since(start) < SECOND * 4);
        assert_eq!(attempts(&mut world, 0), Some(left));
    }
    let refused = error_text(&enter_code(&mut world, 2, &code));
    assert!(refused.contains("has a valid join code"), "{refused}");
    assert_eq!(world.overview(2).members.len(), 1);
    assert_ne!(current_kid(&world, 2), current_kid(&world, 0));
    // The board keeps requesting admission, and a new code admits it.
    let code = make_code(&mut world, 0);
    enter_code(&mut world, 2, &code).unwrap();
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2]));
}

#[test]
fn new_code_ends_that_of_another_board() {
    let mut world = ring_and_newcomer(4);
    make_code(&mut world, 0);
    world.run_for(SECOND);
    let second = make_code(&mut world, 2);
    enter_code(&mut world, 3, &second).unwrap();
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 2, 3]));
    assert_eq!(attempts(&mut world, 2), None);
    assert_eq!(attempts(&mut world, 0), None);
}

#[test]
fn entered_code_is_tried_against_a_code_created_later() {
    let mut world = ring_and_newcomer(3);
    // The future code is unknown, so enter one that will not match.
    let call = world.call(
        2,
        Call::EnterCode {
            code: "0000-0000".parse().unwrap(),
        },
    );
    world.run_for(SECOND * 7);
    assert!(world.reply(call).is_none(), "it goes on asking");
    make_code(&mut world, 1);
    world.run_for(SECOND * 8);
    let reply = world.reply(call).expect("it was told");
    assert!(
        error_text(&reply).starts_with("the code is wrong"),
        "{reply:?}"
    );
    assert_eq!(attempts(&mut world, 1), Some(4));
}

#[test]
fn restart_invalidates_the_code() {
    let mut world = ring_and_newcomer(3);
    let code = make_code(&mut world, 0);
    world.kill(0);
    world.start(0);
    world.run_for(SECOND * 5);
    assert_eq!(attempts(&mut world, 0), None);
    let start = world.now;
    let refused = error_text(&enter_code(&mut world, 2, &code));
    assert!(refused.contains("has a valid join code"), "{refused}");
    assert_eq!(world.now.since(start), limit::JOIN_CODE_TRIED_MAX);
    assert_eq!(world.overview(2).members.len(), 1);
}

#[test]
fn code_expires_after_ten_minutes() {
    let mut world = ring_and_newcomer(3);
    let code = make_code(&mut world, 0);
    world.run_for(limit::JOIN_CODE_TIME - SECOND);
    assert_eq!(attempts(&mut world, 0), Some(5));
    world.run_for(SECOND);
    assert_eq!(attempts(&mut world, 0), None);
    assert!(!world.board(0).keys().codes.is_open());
    assert!(enter_code(&mut world, 2, &code).is_err());
}

#[test]
fn board_with_a_pending_code_accepts_no_key_from_another_ring() {
    let mut world = World::new(4);
    world.start(0);
    world.start(1);
    world.key = Some(ClusterKey::new(0, [8; 32]));
    world.start(2);
    world.run_for(SECOND * 3);
    world.key = None;
    world.start(3);
    world.kill(3);
    world.start(3);
    world.run_for(SECOND * 3);
    let code = make_code(&mut world, 0);
    // The rogue ring is reachable first, and would hand out its key at once.
    world.partition(&[&[0, 1], &[2, 3]]);
    let call = world.call(3, Call::EnterCode { code });
    let id = world.nodes[3].id;
    world.request(2, Call::Accept { id }).unwrap();
    world.announce(2);
    world.run_for(SECOND * 6);
    assert_ne!(current_kid(&world, 3), current_kid(&world, 2));
    world.heal();
    world.run_for(SECOND * 15);
    world.reply(call).expect("it is answered").unwrap();
    world.run_for(SECOND * 10);
    assert!(is_one_ring(&mut world, &[0, 1, 3]));
}

#[test]
fn board_with_a_confirmed_key_or_a_ring_refuses_to_enter_a_code() {
    let mut world = ring_and_newcomer(3);
    let code = make_code(&mut world, 0);
    let refused = error_text(&enter_code(&mut world, 1, &code));
    assert!(refused.contains("roundel key import"), "{refused}");
    assert_eq!(attempts(&mut world, 0), Some(5));
    let mut world = World::new(2);
    world.key = None;
    world.start_all();
    world.run_for(SECOND * 2);
    let refused = error_text(&enter_code(&mut world, 1, &code));
    assert!(refused.contains("a ring of 2 boards"), "{refused}");
}

/// Opens streams to boards from an attacker's address.
struct Dialer {
    next: u64,
}

impl Dialer {
    fn open(&mut self, world: &mut World, index: usize) -> (LinkId, Vec<Frame>) {
        self.next += 1;
        let remote = SocketAddr::from(([10, 66, 0, 1], 40_000 + self.next as u16));
        let (link, frames) = world.dial(index, remote);
        (link, frames.expect("it is open"))
    }
}

fn frame(message: &Message) -> Frame {
    Frame::from_datagram(&message.encode()).unwrap()
}

fn code_steps(frames: &[Frame]) -> Vec<CodeStep> {
    let messages = frames.iter().map(|it| Message::from_frame(it).unwrap());
    let steps = messages.filter_map(|message| match message {
        Message::Code(step) => Some(step),
        _ => None,
    });
    steps.collect()
}

/// Performs a keyless handshake as `attacker`, mirroring the board's hello except for the identity
/// and the pairing state. Returns the link and the board's last frames, or `None` if the board
/// closed the link.
fn handshake_as(
    world: &mut World,
    dialer: &mut Dialer,
    index: usize,
    attacker: &Identity,
    pairing: PairingState,
) -> Option<(LinkId, Vec<Frame>)> {
    let (link, frames) = dialer.open(world, index);
    let Ok(Message::Hello(theirs)) = Message::from_frame(&frames[0]) else {
        panic!("a board says hello first")
    };
    let mut mine: Hello = theirs.clone();
    mine.nonce = [dialer.next as u8; 32];
    mine.public_key = attacker.public_key().to_vec();
    mine.contact.id = attacker.id();
    mine.kids = vec![[9; 8]];
    mine.share = roundel_security::seal::Secret::new([9; 32]).share();
    mine.door = pairing;
    let keyring = Keyring::new(ClusterKey::new(0, [9; 32]));
    let terms = HandshakeContext {
        signer: attacker,
        keyring: &keyring,
        admits: &|_, _| true,
    };
    let mut handshake = Handshake::new(mine, roundel_security::seal::Secret::new([9; 32]));
    let Ok(Step::Send(ack)) = handshake.handle(Message::Hello(theirs), &terms) else {
        panic!("a hello is acknowledged")
    };
    let event = LinkEvent::Frame(frame(&handshake.first()));
    let frames = world.inject(index, link, event)?;
    for frame in frames {
        let message = Message::from_frame(&frame).unwrap();
        let step = handshake.handle(message, &terms).unwrap();
        assert!(matches!(step, Step::Up(_)), "{step:?}");
    }
    let frames = world.inject(index, link, LinkEvent::Frame(frame(&ack)))?;
    Some((link, frames))
}

fn attacker() -> Identity {
    Identity::from_pkcs8(&Identity::generate().unwrap()).unwrap()
}

#[test]
fn man_in_the_middle_joins_neither_side_and_uses_up_the_attempts() {
    let mut world = ring_and_newcomer(3);
    world.partition(&[&[0, 1], &[2]]);
    let code = make_code(&mut world, 0);
    let (mut dialer, middleman) = (Dialer { next: 0 }, attacker());
    for left in (0..5).rev() {
        world.call(2, Call::EnterCode { code: code.clone() });
        let (to_newcomer, frames) =
            handshake_as(&mut world, &mut dialer, 2, &middleman, PairingState::Shut)
                .expect("a newcomer tries");
        let (to_member, _) =
            handshake_as(&mut world, &mut dialer, 0, &middleman, PairingState::Code)
                .expect("a code is under way");
        // Forward each side's steps to the other unchanged.
        let mut steps = code_steps(&frames);
        assert!(matches!(steps[..], [CodeStep::Share(_)]), "{steps:?}");
        let mut passed = Vec::new();
        let mut ends = [(0, to_member), (2, to_newcomer)].into_iter().cycle();
        while let [step] = &steps[..] {
            passed.push(step.clone());
            let (index, link) = ends.next().unwrap();
            let event = LinkEvent::Frame(frame(&Message::Code(step.clone())));
            let Some(frames) = world.inject(index, link, event) else {
                break;
            };
            let none_is_a_key = |it: &Frame| it.kind != 0x1a;
            assert!(frames.iter().all(none_is_a_key), "no key goes out");
            steps = code_steps(&frames);
        }
        let [
            CodeStep::Share(_),
            CodeStep::Share(_),
            CodeStep::Tag(_),
            CodeStep::Refused { left: now_left },
        ] = passed[..]
        else {
            panic!("{passed:?}")
        };
        assert_eq!(now_left, left);
        assert_eq!(attempts(&mut world, 0), Some(left));
    }
    assert_eq!(
        handshake_as(&mut world, &mut dialer, 0, &middleman, PairingState::Code),
        None
    );
    // The code is used up for the owner as well.
    world.heal();
    assert!(enter_code(&mut world, 2, &code).is_err());
    assert_ne!(current_kid(&world, 2), current_kid(&world, 0));
}

/// Relays frames between two boards. `flip` names a step of the code exchange and a bit to flip in
/// it. Returns the number of steps relayed.
fn relay(world: &mut World, dialer: &mut Dialer, flip: Option<(usize, usize)>) -> usize {
    relay_with(world, dialer, flip, |_, _| ())
}

/// Like `relay`, but calls `before` with the number of each step before relaying it.
fn relay_with(
    world: &mut World,
    dialer: &mut Dialer,
    flip: Option<(usize, usize)>,
    mut before: impl FnMut(&mut World, usize),
) -> usize {
    let (to_member, hello_of_member) = dialer.open(world, 0);
    let (to_newcomer, hello_of_newcomer) = dialer.open(world, 1);
    let ends = [(0, to_member), (1, to_newcomer)];
    let mut queue = std::collections::VecDeque::new();
    queue.extend(hello_of_member.into_iter().map(|frame| (1, frame)));
    queue.extend(hello_of_newcomer.into_iter().map(|frame| (0, frame)));
    let mut passed = 0;
    while let Some((to, mut frame)) = queue.pop_front() {
        if frame.kind == 0x1e {
            before(world, passed);
            if let Some((step, bit)) = flip.filter(|(step, _)| *step == passed) {
                let mut payload = frame.payload.to_vec();
                payload[(bit / 8) % frame.payload.len()] ^= 1 << (bit % 8);
                frame.payload = payload.into();
                assert_eq!(step, passed);
            }
            passed += 1;
        }
        let (index, link) = ends[to];
        match world.inject(index, link, LinkEvent::Frame(frame)) {
            Some(frames) => queue.extend(frames.into_iter().map(|frame| (1 - to, frame))),
            None => {
                let (index, link) = ends[1 - to];
                world.inject(index, link, LinkEvent::Closed);
                break;
            }
        }
    }
    passed
}

#[test]
fn flipped_bit_in_any_step_admits_no_board() {
    let mut world = ring_and_newcomer(2);
    world.partition(&[&[0], &[1]]);
    let mut dialer = Dialer { next: 0 };
    let before = current_kid(&world, 1);
    // A step is its kind and 32 bytes. Try each of the first bits, then a sample.
    let bits = (0..16).chain((16..33 * 8).step_by(13));
    for (step, bit) in (0..4).flat_map(|step| bits.clone().map(move |bit| (step, bit))) {
        let code = make_code(&mut world, 0);
        world.call(1, Call::EnterCode { code });
        let passed = relay(&mut world, &mut dialer, Some((step, bit)));
        assert!(passed > step, "step {step} was sent");
        assert_eq!(current_kid(&world, 1), before, "step {step}, bit {bit}");
        assert_eq!(world.board(1).keys().codes.proved(), None);
        // Only the last step follows the newcomer's proof.
        assert_eq!(attempts(&mut world, 0).is_none(), step == 3);
    }
    let code = make_code(&mut world, 0);
    world.call(1, Call::EnterCode { code });
    assert_eq!(relay(&mut world, &mut dialer, None), 4);
    assert_eq!(
        current_kid(&world, 1),
        current_kid(&world, 0),
        "untouched, it is in"
    );
}

/// A peer with a replaced key would get a full link, not one that is restricted to the code
/// exchange.
#[test]
fn replaced_key_with_a_pending_code_is_not_admitted() {
    let mut world = ring_and_newcomer(3);
    make_code(&mut world, 0);
    let (_, frames) = Dialer { next: 0 }.open(&mut world, 1);
    let Ok(Message::Hello(mut hello)) = Message::from_frame(&frames[0]) else {
        panic!("a board says hello first")
    };
    hello.contact.id = attacker().id();
    hello.door = PairingState::Code;
    world.request(0, Call::Rotate { without: None }).unwrap();
    assert_eq!(attempts(&mut world, 0), None, "a rotation ends the code");
    make_code(&mut world, 0);
    let keys = world.board(0).keys();
    let replaced = keys.keyring().previous.as_ref();
    assert!(replaced.is_some());
    let admission = |key| keys.admission(&hello, key, PairingState::Shut, false);
    assert_eq!(admission(replaced), None);
    assert_eq!(admission(None), Some(Admission::Code));
}

#[test]
fn board_revoked_during_the_code_exchange_is_not_admitted() {
    let mut world = ring_and_newcomer(2);
    world.partition(&[&[0], &[1]]);
    let code = make_code(&mut world, 0);
    world.call(1, Call::EnterCode { code });
    let id = world.nodes[1].id;
    let mut dialer = Dialer { next: 0 };
    let revoked = relay_with(&mut world, &mut dialer, None, |world, passed| {
        if passed == 2 {
            let without = Some(id);
            world.request(0, Call::Rotate { without }).unwrap();
        }
    });
    assert_eq!(revoked, 3, "the newcomer's tag is the last step");
    assert_ne!(current_kid(&world, 1), current_kid(&world, 0));
    assert_eq!(world.board(1).keys().codes.proved(), None);
}

#[test]
fn unauthenticated_code_links_are_limited_and_expire() {
    let mut world = ring_and_newcomer(2);
    let (mut dialer, attacker) = (Dialer { next: 0 }, attacker());
    // No code exists yet.
    assert_eq!(
        handshake_as(&mut world, &mut dialer, 0, &attacker, PairingState::Code),
        None
    );
    make_code(&mut world, 0);
    for _ in 0..limit::JOIN_CODE_LINKS_MAX {
        handshake_as(&mut world, &mut dialer, 0, &attacker, PairingState::Code)
            .expect("there is room");
    }
    assert_eq!(
        handshake_as(&mut world, &mut dialer, 0, &attacker, PairingState::Code),
        None
    );
    // A hello with any other pairing state is refused as usual.
    for pairing in [
        PairingState::Asks,
        PairingState::Window,
        PairingState::Closed,
        PairingState::Shut,
    ] {
        assert_eq!(
            handshake_as(&mut world, &mut dialer, 0, &attacker, pairing),
            None
        );
    }
    assert_eq!(attempts(&mut world, 0), Some(5), "none has tried");
    world.run_for(limit::LINK_OPEN_TIME_MAX + SECOND);
    assert!(world.unauthenticated_links(0) <= 1);
    handshake_as(&mut world, &mut dialer, 0, &attacker, PairingState::Code)
        .expect("there is room again");
    assert!(world.board(0).keys().join_requests().count() <= 2);
}
