//! The outcomes and limits of changes, and the Merkle tree.

use roundel_base::id::Id;

use super::key::{name, seat};
use crate::machine::Outcome;
use crate::machine::proof::{path, root};
use crate::machine::state::State;
use crate::wire::{Action, Change, Charter, PathStep, Subject};

fn council(sites: usize) -> State {
    let mut state = State::founded(Charter {
        previous: Id::ZERO,
        seats: vec![seat(0, &[0])],
    });
    for site in 1..sites {
        pass(&mut state, &Subject::Admit(seat(site, &[0])));
    }
    state
}

fn change(state: &State, site: usize, action: Action) -> Change {
    let account = state.members.accounts.get(&name(site));
    Change {
        site: name(site),
        serial: account.map_or(0, |it| it.serial),
        ticket: 0,
        action,
    }
}

fn run(state: &mut State, site: usize, action: Action) -> Outcome {
    let next = state.apply(&change(state, site, action)).unwrap();
    *state = next.state;
    next.outcome
}

/// Lets the first sites agree to a motion until it has passed.
fn pass(state: &mut State, subject: &Subject) {
    let charter = state.charter.clone();
    for site in 0..=charter.seats.len() * 2 / 3 {
        assert_eq!(state.charter, charter);
        run(state, site, Action::Move(subject.clone()));
    }
    assert_ne!(state.charter, charter);
}

fn write(key: &str, bytes: Option<usize>, expect: Option<u64>) -> Action {
    Action::Write {
        key: key.into(),
        value: bytes.map(|it| (false, vec![0; it][..].into())),
        expect,
    }
}

fn put(key: &str, bytes: usize) -> Action {
    write(key, Some(bytes), None)
}

fn counted(motion: u64, agreed: u8, needed: u8) -> Outcome {
    Outcome::Counted {
        motion,
        agreed,
        needed,
    }
}

#[test]
fn only_the_next_change_of_a_member_applies() {
    let mut state = council(2);
    let first = change(&state, 1, Action::Nothing);
    assert_eq!(run(&mut state, 1, Action::Nothing), Outcome::Done);
    assert!(state.apply(&first).is_none());
    assert!(state.apply(&change(&state, 2, Action::Nothing)).is_none());
    let last = change(&state, 1, Action::Leave);
    run(&mut state, 1, Action::Leave);
    pass(&mut state, &Subject::Admit(seat(1, &[0])));
    assert!(state.apply(&first).is_none() && state.apply(&last).is_none());
}

#[test]
fn key_belongs_to_its_site_until_it_is_removed() {
    let state = &mut council(2);
    assert_eq!(run(state, 0, write("a", None, None)), Outcome::Missing);
    assert_eq!(run(state, 0, put("a", 1)), Outcome::Done);
    let held = Outcome::Held(name(0), state.height);
    assert_eq!(run(state, 1, put("a", 1)), held);
    assert_eq!(run(state, 1, write("a", None, None)), held);
    assert_eq!(run(state, 0, write("a", None, None)), Outcome::Done);
    assert_eq!(run(state, 1, put("a", 1)), Outcome::Done);
    assert_eq!(run(state, 1, Action::Leave), Outcome::Done);
    assert!(state.entries.is_empty());
}

#[test]
fn write_needs_the_expected_version() {
    let state = &mut council(1);
    assert_eq!(
        run(state, 0, write("a", Some(1), Some(1))),
        Outcome::Unexpected(0)
    );
    assert_eq!(run(state, 0, write("a", Some(1), Some(0))), Outcome::Done);
    assert_eq!(
        run(state, 0, write("a", Some(1), Some(0))),
        Outcome::Unexpected(2)
    );
    assert_eq!(
        run(state, 0, write("a", None, Some(3))),
        Outcome::Unexpected(2)
    );
    assert_eq!(run(state, 0, write("a", None, Some(2))), Outcome::Done);
}

#[test]
fn site_holds_256_keys() {
    let state = &mut council(2);
    (0..256).for_each(|key| assert_eq!(run(state, 0, put(&key.to_string(), 1)), Outcome::Done));
    assert_eq!(run(state, 0, put("more", 0)), Outcome::Full);
    assert_eq!(run(state, 0, put("7", 2)), Outcome::Done);
    assert_eq!(run(state, 1, put("more", 0)), Outcome::Done);
}

#[test]
fn site_holds_128_kib_of_keys_and_values() {
    let state = &mut council(2);
    (10..42).for_each(|key| assert_eq!(run(state, 0, put(&key.to_string(), 4_094)), Outcome::Done));
    assert_eq!(run(state, 0, put("a", 0)), Outcome::Full);
    assert_eq!(run(state, 0, put("10", 4_095)), Outcome::Full);
    assert_eq!(run(state, 0, put("10", 4_093)), Outcome::Done);
    assert_eq!(run(state, 0, put("a", 0)), Outcome::Done);
    assert_eq!(run(state, 1, put("b", 4_096)), Outcome::Done);
}

#[test]
fn motion_counts_each_site_once_and_passes_with_more_than_two_thirds() {
    let state = &mut council(4);
    let (motion, number) = (Action::Move(Subject::Dismiss(name(3))), state.height + 1);
    assert_eq!(run(state, 0, motion.clone()), counted(number, 1, 3));
    assert_eq!(run(state, 0, Action::Agree(number)), counted(number, 1, 3));
    assert_eq!(run(state, 1, motion.clone()), counted(number, 2, 3));
    assert_eq!(run(state, 2, Action::Agree(number)), counted(number, 3, 3));
    assert_eq!(run(state, 2, Action::Agree(number)), Outcome::NoMotion);
    assert_eq!(run(state, 0, motion), Outcome::NoSeat);
}

#[test]
fn new_motion_of_a_site_replaces_its_open_one() {
    let state = &mut council(4);
    let number = state.height + 1;
    run(state, 0, Action::Move(Subject::Dismiss(name(2))));
    run(state, 0, Action::Move(Subject::Dismiss(name(3))));
    assert_eq!(run(state, 1, Action::Agree(number)), Outcome::NoMotion);
    assert_eq!(
        run(state, 1, Action::Agree(number + 1)),
        counted(number + 1, 2, 3)
    );
}

#[test]
fn new_boards_keep_the_keys_of_a_seat_and_void_its_agreements() {
    let state = &mut council(5);
    run(state, 3, put("a", 1));
    let number = state.height + 1;
    run(state, 4, Action::Move(Subject::Dismiss(name(0))));
    run(state, 3, Action::Agree(number));
    pass(state, &Subject::Admit(seat(3, &[7])));
    assert_eq!(state.charter.seat(&name(3)), Some(&seat(3, &[7])));
    assert_eq!(state.entries["a"].entry.by, name(3));
    assert_eq!(run(state, 1, Action::Agree(number)), counted(number, 2, 4));
}

#[test]
fn council_has_one_to_thirteen_seats() {
    let state = &mut council(1);
    assert_eq!(run(state, 0, Action::Leave), Outcome::SeatCount);
    assert_eq!(
        run(state, 0, Action::Move(Subject::Dismiss(name(0)))),
        Outcome::SeatCount
    );
    let state = &mut council(12);
    let (late, number) = (
        Action::Move(Subject::Admit(seat(13, &[0]))),
        state.height + 1,
    );
    run(state, 11, late.clone());
    pass(state, &Subject::Admit(seat(12, &[0])));
    assert_eq!(run(state, 0, late), Outcome::SeatCount);
    (0..7).for_each(|site| _ = run(state, site, Action::Agree(number)));
    assert_eq!(run(state, 7, Action::Agree(number)), Outcome::SeatCount);
    pass(state, &Subject::Admit(seat(12, &[1])));
    assert_eq!(state.charter.seats.len(), 13);
}

#[test]
fn site_replaces_its_boards_16_times_without_a_motion() {
    let state = &mut council(2);
    let set = |board| Action::SetKeys(seat(1, &[board]).keys);
    (1..=16).for_each(|board| assert_eq!(run(state, 1, set(board)), Outcome::Done));
    let charter = state.charter.clone();
    assert_eq!(run(state, 1, set(16)), Outcome::Done);
    assert_eq!(run(state, 1, set(17)), Outcome::AmendmentCount);
    assert_eq!(state.charter, charter);
    pass(state, &Subject::Admit(seat(1, &[17])));
    assert_eq!(run(state, 1, set(18)), Outcome::Done);
}

#[test]
fn charter_changes_512_times() {
    let state = &mut council(2);
    let subject = Subject::Admit(seat(1, &[0]));
    (1..512).for_each(|_| pass(state, &subject));
    let set = Action::SetKeys(seat(1, &[1]).keys);
    for action in [Action::Move(subject), set, Action::Leave] {
        assert_eq!(run(state, 1, action), Outcome::AmendmentCount);
    }
    assert_eq!(run(state, 1, put("a", 1)), Outcome::Done);
}

fn node(left: Id, right: Id) -> Id {
    Id::of(&[&[1][..], left.as_bytes(), right.as_bytes()].concat())
}

#[test]
fn path_of_each_leaf_leads_to_the_root_for_all_sizes() {
    for size in (1..=70_usize).chain([255, 256, 257, 13 * 256 + 1]) {
        let leaves: Vec<Id> = (0..size).map(|it| Id::of(&it.to_be_bytes())).collect();
        // Joining neighbours level by level gives the tree of RFC 6962 too.
        let mut level = leaves.clone();
        while level.len() > 1 {
            let pairs = level.chunks(2).map(|it| it.iter().copied().reduce(node));
            level = pairs.flatten().collect();
        }
        assert_eq!(root(&leaves), level[0]);
        for index in (0..size).rev().step_by(1 + size / 71 * 8) {
            let steps = path(&leaves, index);
            let top = steps.iter().fold(leaves[index], |hash, step| match *step {
                PathStep::Left(left) => node(left, hash),
                PathStep::Right(right) => node(hash, right),
            });
            assert!(top == level[0] && steps.len() <= 12, "{index} of {size}");
        }
    }
}
