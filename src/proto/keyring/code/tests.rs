//! Tests of the code exchange between two state machines, without links.

use std::time::Duration;

use super::*;
use roundel_base::rng::seeded;

const START: Time = Time::ZERO;

fn code(text: &str) -> JoinCode {
    text.parse().unwrap()
}

fn parties(newcomer: &str) -> Parties {
    Parties {
        newcomer: Id::of(newcomer.as_bytes()),
        member: Id::of(b"member"),
        context: *Id::of(format!("link of {newcomer}").as_bytes()).as_bytes(),
    }
}

fn member(text: &str) -> Codes {
    let mut codes = Codes::default();
    codes.make(START, code(text));
    codes
}

fn newcomer(text: &str) -> Codes {
    let mut codes = Codes::default();
    codes.enter(code(text));
    codes
}

/// One side of a link.
struct Side<'a> {
    codes: &'a mut Codes,
    parties: Parties,
    proof: Option<Proof>,
    rng: Rng,
}

impl<'a> Side<'a> {
    fn new(codes: &'a mut Codes, parties: Parties, seed: u8) -> Self {
        Side {
            codes,
            parties,
            proof: None,
            rng: seeded([seed; 32], 0),
        }
    }

    fn begin(&mut self) -> Option<CodeStep> {
        let (proof, step) = self.codes.begin(self.parties, &mut self.rng)?;
        self.proof = Some(proof);
        Some(step)
    }

    /// Handles a message, consuming the stored state of the exchange.
    fn handle(&mut self, now: Time, step: &CodeStep) -> Step {
        let proof = self.proof.take();
        self.codes
            .handle(now, self.parties, proof, step, &mut self.rng)
    }

    /// Handles a message that must continue the exchange, and returns the reply.
    fn exchange(&mut self, now: Time, step: &CodeStep) -> CodeStep {
        match self.handle(now, step) {
            Step::Send(proof, step) => {
                self.proof = Some(proof);
                step
            }
            other => panic!("there is more to come, not {other:?}"),
        }
    }
}

/// Runs a complete attempt at time `now`. Returns the member's and the newcomer's final steps.
fn attempt(member: &mut Codes, newcomer: &mut Codes, now: Time, name: &str) -> (Step, Step) {
    let parties = parties(name);
    let (mut a, mut b) = (
        Side::new(newcomer, parties, 1),
        Side::new(member, parties, 2),
    );
    let share = a.begin().expect("it may be tried");
    let answer = match b.handle(now, &share) {
        Step::Send(proof, step) => {
            b.proof = Some(proof);
            step
        }
        Step::Refuse(message) => {
            let after = a.handle(now, &message);
            return (Step::Refuse(message), after);
        }
        other => panic!("a share is answered or refused, not {other:?}"),
    };
    let tag = a.exchange(now, &answer);
    let outcome = b.handle(now, &tag);
    let after = match &outcome {
        Step::LetIn(message) | Step::Refuse(message) => a.handle(now, message),
        other => panic!("a tag is judged, not {other:?}"),
    };
    (outcome, after)
}

fn left(step: &Step) -> u8 {
    match step {
        Step::Refuse(CodeStep::Refused { left }) => *left,
        other => panic!("it is refused, not {other:?}"),
    }
}

#[test]
fn right_code_admits_one_board_only() {
    let (mut b, mut a) = (member("1234-5678"), newcomer("12345678"));
    let (admitted, proved) = attempt(&mut b, &mut a, START, "a");
    assert!(
        matches!(admitted, Step::LetIn(CodeStep::Tag(_))),
        "{admitted:?}"
    );
    assert!(matches!(proved, Step::Proved), "{proved:?}");
    assert_eq!(a.proved(), Some(Id::of(b"member")));
    assert_eq!((b.view(START), b.is_open()), (None, false));
    let mut second = newcomer("12345678");
    let (refused, _) = attempt(&mut b, &mut second, START, "c");
    assert_eq!(left(&refused), 0);
    assert_eq!(second.verdict(), Some(Verdict::UsedUp));
}

#[test]
fn only_one_of_two_concurrent_attempts_succeeds() {
    let (mut b, mut one, mut two) = (
        member("1234-5678"),
        newcomer("1234-5678"),
        newcomer("1234-5678"),
    );
    let mut first = Side::new(&mut one, parties("one"), 1);
    let mut second = Side::new(&mut two, parties("two"), 2);
    let mut proofs = Vec::new();
    let mut tags = Vec::new();
    for side in [&mut first, &mut second] {
        let mut member_side = Side::new(&mut b, side.parties, 3);
        let share = side.begin().unwrap();
        let answer = member_side.exchange(START, &share);
        proofs.push(member_side.proof.take());
        tags.push(side.exchange(START, &answer));
    }
    let mut outcomes = Vec::new();
    for ((proof, tag), name) in proofs.into_iter().zip(&tags).zip(["one", "two"]) {
        let mut member_side = Side::new(&mut b, parties(name), 3);
        member_side.proof = proof;
        outcomes.push(member_side.handle(START, tag));
    }
    assert!(matches!(outcomes[0], Step::LetIn(_)));
    assert_eq!(left(&outcomes[1]), 0);
}

#[test]
fn exactly_five_wrong_codes_use_it_up() {
    let mut b = member("1234-5678");
    for (spent, name) in ["a", "b", "c", "d", "e"].iter().enumerate() {
        assert!(b.is_open(), "after {spent}");
        let mut wrong = newcomer("0000-0000");
        let (refused, _) = attempt(&mut b, &mut wrong, START, name);
        let now_left = 4 - spent as u8;
        assert_eq!(left(&refused), now_left);
        let expected = Verdict::Wrong {
            left: Some(now_left),
        };
        assert_eq!(wrong.verdict(), Some(expected));
    }
    assert!(!b.is_open());
    assert_eq!(b.view(START).unwrap().attempts, 0, "the owner sees it");
    let mut right = newcomer("1234-5678");
    assert_eq!(left(&attempt(&mut b, &mut right, START, "f").0), 0);
    assert_eq!(right.proved(), None);
}

#[test]
fn the_fifth_attempt_may_be_the_right_one() {
    let mut b = member("1234-5678");
    for name in ["a", "b", "c", "d"] {
        attempt(&mut b, &mut newcomer("0000-0000"), START, name);
    }
    let (admitted, _) = attempt(&mut b, &mut newcomer("1234-5678"), START, "e");
    assert!(matches!(admitted, Step::LetIn(_)), "{admitted:?}");
}

#[test]
fn aborted_exchange_uses_an_attempt() {
    let mut b = member("1234-5678");
    for _ in 0..5 {
        let mut a = newcomer("0000-0000");
        let share = Side::new(&mut a, parties("a"), 1).begin().unwrap();
        let mut member_side = Side::new(&mut b, parties("a"), 2);
        member_side.exchange(START, &share);
    }
    let (refused, _) = attempt(&mut b, &mut newcomer("1234-5678"), START, "c");
    assert_eq!(left(&refused), 0);
}

#[test]
fn invalid_share_uses_no_attempt() {
    let mut b = member("1234-5678");
    let no_point = (0..=255u8).map(|first| {
        let mut share = [0x5a; 32];
        share[0] = first;
        share
    });
    let mut ended = 0;
    for share in no_point {
        let mut fresh = member("1234-5678");
        let mut member_side = Side::new(&mut fresh, parties("a"), 2);
        if matches!(
            member_side.handle(START, &CodeStep::Share(share)),
            Step::End
        ) {
            ended += 1;
            let mut member_side = Side::new(&mut b, parties("a"), 2);
            member_side.handle(START, &CodeStep::Share(share));
        }
    }
    assert!(ended > 50, "{ended}");
    assert_eq!(b.view(START).unwrap().attempts, 5);
}

#[test]
fn code_expires_after_exactly_ten_minutes() {
    let end = START + limit::JOIN_CODE_TIME;
    let before = Time(end.0 - 1);
    let mut b = member("1234-5678");
    assert_eq!(b.poll_timeout(), Some(end));
    b.handle_timeout(before);
    assert_eq!(b.view(before).unwrap().left, Duration::from_micros(1));
    let (refused, _) = attempt(&mut b, &mut newcomer("1234-5678"), end, "a");
    assert_eq!(left(&refused), 0);
    let (admitted, _) = attempt(&mut b, &mut newcomer("1234-5678"), before, "b");
    assert!(matches!(admitted, Step::LetIn(_)), "{admitted:?}");
    // A late tag is refused as well, and the code is wiped.
    let mut b = member("1234-5678");
    let mut a = newcomer("1234-5678");
    let (mut newcomer_side, mut member_side) = (
        Side::new(&mut a, parties("a"), 1),
        Side::new(&mut b, parties("a"), 2),
    );
    let share = newcomer_side.begin().unwrap();
    let answer = member_side.exchange(before, &share);
    let tag = newcomer_side.exchange(before, &answer);
    assert_eq!(left(&member_side.handle(end, &tag)), 0);
    b.handle_timeout(end);
    assert_eq!((b.view(end), b.is_open()), (None, false));
    assert_eq!(b.poll_timeout(), None);
}

#[test]
fn new_code_replaces_the_old_and_ends_its_exchanges() {
    let (mut b, mut a) = (member("1234-5678"), newcomer("1234-5678"));
    let mut newcomer_side = Side::new(&mut a, parties("a"), 1);
    let share = newcomer_side.begin().unwrap();
    let mut member_side = Side::new(&mut b, parties("a"), 2);
    let answer = member_side.exchange(START, &share);
    let tag = newcomer_side.exchange(START, &answer);
    let proof = member_side.proof.take();
    b.make(START, code("8765-4321"));
    let mut member_side = Side::new(&mut b, parties("a"), 2);
    member_side.proof = proof;
    assert_eq!(left(&member_side.handle(START, &tag)), 0);
    assert_eq!(b.view(START).unwrap().attempts, 5, "the new one is whole");
    let (refused, _) = attempt(&mut b, &mut newcomer("1234-5678"), START, "b");
    assert_eq!(left(&refused), 4);
    let (admitted, _) = attempt(&mut b, &mut newcomer("8765-4321"), START, "c");
    assert!(matches!(admitted, Step::LetIn(_)), "{admitted:?}");
}

#[test]
fn newcomer_tries_each_member_once_and_five_at_most() {
    let mut a = newcomer("1234-5678");
    for number in 0..5 {
        let parties = Parties {
            member: Id::of(&[number]),
            ..parties("a")
        };
        // A fake member, which has a different code.
        let mut b = member("0000-0000");
        let (mut newcomer_side, mut member_side) =
            (Side::new(&mut a, parties, 1), Side::new(&mut b, parties, 2));
        let share = newcomer_side.begin().expect("it may be tried");
        let answer = member_side.exchange(START, &share);
        newcomer_side.exchange(START, &answer);
        assert!(!a.may_try(&parties.member), "once a board");
        assert!(Side::new(&mut a, parties, 1).begin().is_none());
    }
    let sixth = Parties {
        member: Id::of(b"sixth"),
        ..parties("a")
    };
    assert!(Side::new(&mut a, sixth, 1).begin().is_none());
    a.enter(code("1234-5678"));
    assert!(Side::new(&mut a, sixth, 1).begin().is_some());
}

#[test]
fn unexpected_steps_and_fake_members_end_the_link() {
    let mut b = member("1234-5678");
    for step in [CodeStep::Tag([0; 32]), CodeStep::Refused { left: 3 }] {
        let mut member_side = Side::new(&mut b, parties("a"), 2);
        assert!(
            matches!(member_side.handle(START, &step), Step::End),
            "{step:?}"
        );
    }
    assert_eq!(b.view(START).unwrap().attempts, 5);
    // A member that has not proved the code is rejected, whatever it sends.
    let mut a = newcomer("1234-5678");
    let mut newcomer_side = Side::new(&mut a, parties("a"), 1);
    newcomer_side.begin().unwrap();
    assert!(matches!(
        newcomer_side.handle(START, &CodeStep::Tag([0; 32])),
        Step::End
    ));
    let share = newcomer_side.begin().unwrap();
    let mut member_side = Side::new(&mut b, parties("a"), 2);
    let answer = member_side.exchange(START, &share);
    let tag = newcomer_side.exchange(START, &answer);
    // The newcomer's own tag is reflected back.
    assert!(matches!(newcomer_side.handle(START, &tag), Step::End));
    assert_eq!(a.proved(), None);
    assert_eq!(a.verdict(), Some(Verdict::Wrong { left: None }));
}

#[test]
fn entering_a_new_code_ends_earlier_exchanges() {
    let (mut b, mut a) = (member("1234-5678"), newcomer("1234-5678"));
    let (admitted, tag, proof) = {
        let mut newcomer_side = Side::new(&mut a, parties("a"), 1);
        let share = newcomer_side.begin().unwrap();
        let mut member_side = Side::new(&mut b, parties("a"), 2);
        let answer = member_side.exchange(START, &share);
        let tag = newcomer_side.exchange(START, &answer);
        let admitted = member_side.handle(START, &tag);
        (admitted, tag, newcomer_side.proof.take())
    };
    let Step::LetIn(message) = admitted else {
        panic!("{tag:?} is right")
    };
    a.enter(code("8765-4321"));
    let mut newcomer_side = Side::new(&mut a, parties("a"), 1);
    newcomer_side.proof = proof;
    assert!(matches!(newcomer_side.handle(START, &message), Step::End));
    assert_eq!((a.proved(), a.verdict()), (None, None));
}
