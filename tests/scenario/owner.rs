//! Scenarios of the owner's credential: it reaches every board, the newer stands, and a board that
//! is let in does not bring its own owner along.

use crate::SECOND;
use crate::driver::{Captured, World};
use roundel_base::call::{Call, Event};
use roundel_base::limit;
use roundel_base::member::ClusterId;
use roundel_base::owner::Credential;

fn credential(version: u64, phc: &str) -> Credential {
    Credential {
        version,
        phc: phc.to_owned(),
    }
}

/// Frames that carried a credential.
fn told(world: &mut World) -> usize {
    let captured = world.captured.iter().flatten();
    let owners =
        captured.filter(|it| matches!(it, Captured::Frame(_, _, frame) if frame.kind == 0x1c));
    owners.count()
}

fn formed(count: usize) -> World {
    let mut world = World::new(count);
    world.start_all();
    world.run_for(SECOND * 5);
    assert_eq!(world.overview(0).members.len(), count);
    world
}

fn all_know(world: &World, boards: impl IntoIterator<Item = usize>, known: &Credential) -> bool {
    let mut boards = boards.into_iter();
    boards.all(|index| owner(world, index) == Some(known))
}

/// The credential that a board keeps.
fn owner(world: &World, index: usize) -> Option<&Credential> {
    world.nodes[index].medium.owner.as_ref()
}

#[test]
fn a_new_password_reaches_every_board_at_once_and_is_to_be_kept_there() {
    let mut world = formed(7);
    let first = credential(1, "first");
    world.set_owner(3, &first);
    world.run_for(SECOND);
    assert!(all_know(&world, 0..7, &first));
    for index in 0..7 {
        let told = (index, Event::OwnerChanged(first.clone()));
        let times = world.events.iter().filter(|event| **event == told).count();
        assert_eq!(times, usize::from(index != 3), "board {index}");
    }
    let second = credential(2, "second");
    world.set_owner(5, &second);
    world.run_for(SECOND);
    assert!(all_know(&world, 0..7, &second));
}

#[test]
fn the_credential_is_never_on_the_wire_as_it_is() {
    let mut world = formed(3);
    world.captured = Some(Vec::new());
    world.set_owner(0, &credential(1, "$argon2id$secret"));
    world.run_for(SECOND * 30);
    assert!(all_know(&world, 0..3, &credential(1, "$argon2id$secret")));
    assert_eq!(
        told(&mut world),
        4,
        "to two boards, and by them to each other"
    );
    let clear = |payload: &[u8]| payload.windows(6).any(|window| window == b"secret");
    let captured = world.captured.unwrap_or_default();
    assert!(!captured.iter().any(|it| match it {
        Captured::Frame(_, _, frame) => clear(&frame.payload),
        Captured::Datagram(_, bytes) => clear(bytes),
    }));
}

#[test]
fn a_board_that_was_away_learns_it_when_it_is_back() {
    let mut world = formed(3);
    world.partition(&[&[0, 1], &[2]]);
    let changed = credential(1, "changed");
    world.set_owner(0, &changed);
    world.run_for(SECOND * 30);
    assert!(all_know(&world, 0..2, &changed) && owner(&world, 2).is_none());
    world.heal();
    world.run_for(SECOND * 40);
    assert!(all_know(&world, 0..3, &changed));
}

#[test]
fn of_two_changes_on_both_sides_of_a_split_one_stands_everywhere() {
    let mut world = formed(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.set_owner(0, &credential(1, "here"));
    world.set_owner(2, &credential(1, "there"));
    world.run_for(SECOND * 10);
    world.heal();
    world.run_for(SECOND * 60);
    assert!(all_know(&world, 0..4, &credential(1, "there")));
}

#[test]
fn a_board_that_joins_takes_the_rings_owner_whatever_its_own_says() {
    let mut world = World::new(3);
    world.start(0);
    world.start(1);
    world.run_for(SECOND * 5);
    world.set_owner(0, &credential(1, "ring"));
    world.run_for(SECOND);
    world.partition(&[&[0, 1], &[2]]);
    world.start(2);
    world.set_owner(2, &credential(9, "newcomer"));
    world.run_for(SECOND * 5);
    world.heal();
    (0..3).for_each(|index| world.announce(index));
    world.run_for(SECOND * 60);
    assert_eq!(world.overview(0).members.len(), 3);
    let owners: Vec<_> = (0..3).map(|index| owner(&world, index)).collect();
    // Which of two rings joins the other is up to their ids: the one that stays has its owner.
    let joined = |index| {
        let mut events = world.events.iter();
        events.any(|(at, event)| *at == index && matches!(event, Event::Merged { .. }))
    };
    let expected = match joined(2) {
        true => credential(1, "ring"),
        false => credential(9, "newcomer"),
    };
    assert!(
        owners.iter().all(|owner| *owner == Some(&expected)),
        "{owners:?}"
    );
}

#[test]
fn an_owner_of_a_lone_board_is_that_of_a_ring_without_one() {
    let mut world = World::new(2);
    world.start(0);
    world.set_owner(0, &credential(4, "alone"));
    world.start(1);
    world.run_for(SECOND * 10);
    (0..2).for_each(|index| world.announce(index));
    world.run_for(SECOND * 30);
    assert_eq!(world.overview(0).members.len(), 2);
    let known = owner(&world, 0).unwrap();
    assert_eq!(known.phc, "alone");
    assert!(all_know(&world, 0..2, known));
}

#[test]
fn with_nothing_new_nothing_is_told_again() {
    let mut world = formed(3);
    world.set_owner(0, &credential(1, "kept"));
    world.run_for(SECOND * 60);
    world.captured = Some(Vec::new());
    world.run_for(SECOND * 100);
    assert_eq!(told(&mut world), 0);
}

/// What a board is before it meets the other.
#[derive(Clone, Copy, Debug)]
struct Before {
    is_claimed: bool,
    is_keyed: bool,
    has_items: bool,
}

impl Before {
    fn of(bits: u32) -> Self {
        Before {
            is_claimed: bits & 1 != 0,
            is_keyed: bits & 2 != 0,
            has_items: bits & 4 != 0,
        }
    }

    fn prepare(self, world: &mut World, at: usize, name: &str) -> Credential {
        let owner = credential(1 + 4 * at as u64, name);
        if self.is_claimed {
            world.set_owner(at, &owner);
        }
        if self.is_keyed {
            world.ask(at, Call::Confirm { seen: None }).unwrap();
        }
        if self.has_items {
            drop(world.put(at, name, "1").unwrap());
            drop(world.put(at, &format!("removed {name}"), "1").unwrap());
            assert!(world.remove(at, &format!("removed {name}")).unwrap());
        }
        owner
    }
}

fn cluster(world: &mut World, at: usize) -> ClusterId {
    world.overview(at).cluster.expect("it belongs to one").id
}

/// Each pair of a ring and a new board. Which of the two clusters has the lower id is drawn anew
/// each time.
#[test]
fn whoever_lets_a_board_in_keeps_the_ring_and_its_owner() {
    for round in 0..64 {
        let (host, guest) = (Before::of(round % 8), Before::of(round / 8));
        let mut world = World::new(2);
        world.key = None;
        world.partition(&[&[0], &[1]]);
        world.start_all();
        world.run_for(limit::PAIRING_TIME + SECOND);
        let hosts = host.prepare(&mut world, 0, "host");
        let guests = guest.prepare(&mut world, 1, "guest");
        let ours = cluster(&mut world, 0);
        let kid = world.board(0).keys().keyring().current.kid();
        if guest.is_keyed {
            // It has a key of its own, and asks nobody unless its owner wants it to.
            world.ask(1, Call::AskIn).unwrap();
        }
        world.heal();
        world.announce(1);
        world.run_for(SECOND * 5);
        let id = world.nodes[1].id;
        world.ask(0, Call::Accept { id }).unwrap();
        world.run_for(SECOND * 5);
        (0..2).for_each(|index| world.announce(index));
        world.converge(&[0, 1], SECOND * 30);
        world.run_for(SECOND * 5);
        let pair = format!("{host:?} lets in {guest:?}");
        for at in [0, 1] {
            assert_eq!(cluster(&mut world, at), ours, "{pair}");
            assert_eq!(
                world.board(at).keys().keyring().current.kid(),
                kid,
                "{pair}"
            );
            assert_eq!(world.get(at, "host").is_ok(), host.has_items, "{pair}");
            assert_eq!(world.get(at, "guest").is_ok(), guest.has_items, "{pair}");
            for removed in ["removed host", "removed guest"] {
                assert!(world.get(at, removed).is_err(), "{pair}");
            }
        }
        let expected = host.is_claimed.then_some("host");
        for at in [0, 1] {
            let known = owner(&world, at).map(|it| it.phc.as_str());
            assert_eq!(known, expected, "{pair}, at {at}: {hosts:?} {guests:?}");
        }
    }
}

/// The new board is the one that lets in: its window is open still, and the other's is not.
#[test]
fn a_new_board_lets_in_one_that_asks() {
    let mut world = World::new(2);
    world.key = None;
    world.start(1);
    world.run_for(limit::PAIRING_TIME + SECOND);
    drop(world.put(1, "guest", "1").unwrap());
    world.start(0);
    world.run_for(SECOND * 5);
    let (id, kid) = (world.nodes[1].id, crate::key::current(&world, 0));
    world.ask(0, Call::Accept { id }).unwrap();
    world.converge(&[0, 1], SECOND * 30);
    assert_eq!(crate::key::current(&world, 1), kid);
    assert_eq!(world.get(0, "guest").unwrap(), "\"1\"");
}

/// A keyed ring of board 0, and fresh cards that have paired with each other out of its reach.
fn ring_and_fresh_cards(count: usize) -> World {
    let mut world = World::new(count);
    world.start(0);
    world.key = None;
    world.partition(&[&[0], &(1..count).collect::<Vec<_>>()]);
    (1..count).for_each(|index| world.start(index));
    world.run_for(SECOND * 10);
    world
}

fn accept(world: &mut World, card: usize) {
    world.heal();
    world.announce(card);
    world.run_for(SECOND * 2);
    let id = world.nodes[card].id;
    world.ask(0, Call::Accept { id }).unwrap();
    for _ in 0..6 {
        world.run_for(SECOND * 10);
        (0..world.nodes.len()).for_each(|index| world.announce(index));
    }
}

/// Which of the two rings survives the merge depends on ids that are drawn for each round.
#[test]
fn paired_cards_that_somebody_claimed_bring_no_password_into_a_keyed_ring() {
    for round in 0..16 {
        let mut world = ring_and_fresh_cards(3);
        let ours = (round % 2 == 0).then(|| credential(1, "owner"));
        ours.iter().for_each(|ours| world.set_owner(0, ours));
        world.set_owner(2, &credential(7, "stranger"));
        world.run_for(SECOND);
        assert!(all_know(&world, 1..3, &credential(7, "stranger")));
        accept(&mut world, 1);
        for at in 0..3 {
            let key = crate::key::current(&world, at);
            assert_eq!(key, crate::key::current(&world, 0), "round {round}");
            let known = owner(&world, at).map(|it| &it.phc);
            assert_eq!(
                known,
                ours.as_ref().map(|it| &it.phc),
                "round {round}, {at}"
            );
        }
    }
}

#[test]
fn an_accepted_card_brings_no_invitation_join_code_or_former_key() {
    let mut world = ring_and_fresh_cards(2);
    let id = roundel_base::id::Id::of(b"a stranger's board");
    let former = crate::key::current(&world, 1);
    world.ask(1, Call::Accept { id }).unwrap();
    world.ask(1, Call::MakeCode).unwrap();
    accept(&mut world, 1);
    assert_eq!(world.overview(0).members.len(), 2);
    let keys = world.board(1).keys();
    assert!(!keys.is_accepted(&id) && !keys.codes.is_open());
    assert!(keys.callers().find(&former).is_none());
}

#[test]
fn a_key_file_voids_the_password_once_and_a_rotation_keeps_it() {
    let mut world = World::new(1);
    let key = world.key.take();
    world.start(0);
    world.set_owner(0, &credential(7, "stranger"));
    world.kill(0);
    world.key = key;
    world.start(0);
    world.run_for(SECOND * 5);
    assert_eq!(owner(&world, 0), None);
    world.set_owner(0, &credential(1, "owner"));
    world.ask(0, Call::Rotate { without: None }).unwrap();
    world.kill(0);
    world.start(0);
    assert!(all_know(&world, [0], &credential(1, "owner")));
}
