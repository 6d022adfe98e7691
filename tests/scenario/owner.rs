//! The owner's credential: it reaches every board, the newer one wins, and an admitted board does
//! not bring its own.

use crate::SECOND;
use crate::driver::{Captured, World};
use roundel_base::call::{Call, Event};
use roundel_base::member::ClusterId;
use roundel_base::owner::Credential;

pub fn credential(version: u64, phc: &str) -> Credential {
    Credential {
        version,
        phc: phc.to_owned(),
    }
}

/// Counts the captured frames that carried a credential.
fn credential_frames(world: &mut World) -> usize {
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

fn all_store(world: &World, boards: impl IntoIterator<Item = usize>, known: &Credential) -> bool {
    let mut boards = boards.into_iter();
    boards.all(|index| owner(world, index) == Some(known))
}

/// The credential that a board has stored.
fn owner(world: &World, index: usize) -> Option<&Credential> {
    world.nodes[index].storage.owner.as_ref()
}

#[test]
fn new_password_reaches_and_is_stored_on_every_board() {
    let mut world = formed(7);
    let first = credential(1, "first");
    world.set_owner(3, &first);
    world.run_for(SECOND);
    assert!(all_store(&world, 0..7, &first));
    for index in 0..7 {
        let changed = (index, Event::OwnerChanged(first.clone()));
        let times = world
            .events
            .iter()
            .filter(|event| **event == changed)
            .count();
        assert_eq!(times, usize::from(index != 3), "board {index}");
    }
    let second = credential(2, "second");
    world.set_owner(5, &second);
    world.run_for(SECOND);
    assert!(all_store(&world, 0..7, &second));
}

#[test]
fn credential_is_never_sent_in_clear_text() {
    let mut world = formed(3);
    world.captured = Some(Vec::new());
    world.set_owner(0, &credential(1, "$argon2id$secret"));
    world.run_for(SECOND * 30);
    assert!(all_store(&world, 0..3, &credential(1, "$argon2id$secret")));
    assert_eq!(
        credential_frames(&mut world),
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
fn partitioned_board_receives_the_credential_on_return() {
    let mut world = formed(3);
    world.partition(&[&[0, 1], &[2]]);
    let changed = credential(1, "changed");
    world.set_owner(0, &changed);
    world.run_for(SECOND * 30);
    assert!(all_store(&world, 0..2, &changed) && owner(&world, 2).is_none());
    world.heal();
    world.run_for(SECOND * 40);
    assert!(all_store(&world, 0..3, &changed));
}

#[test]
fn concurrent_password_changes_converge_after_a_partition() {
    let mut world = formed(4);
    world.partition(&[&[0, 1], &[2, 3]]);
    world.set_owner(0, &credential(1, "here"));
    world.set_owner(2, &credential(1, "there"));
    world.run_for(SECOND * 10);
    world.heal();
    world.run_for(SECOND * 60);
    assert!(all_store(&world, 0..4, &credential(1, "there")));
}

#[test]
fn joining_board_adopts_the_rings_credential_over_its_own() {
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
    // The ids decide which ring joins the other. The surviving ring's owner wins.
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
fn ring_without_an_owner_adopts_the_credential_of_a_lone_board() {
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
    assert!(all_store(&world, 0..2, known));
}

#[test]
fn unchanged_credential_is_not_sent_again() {
    let mut world = formed(3);
    world.set_owner(0, &credential(1, "kept"));
    world.run_for(SECOND * 60);
    world.captured = Some(Vec::new());
    world.run_for(SECOND * 100);
    assert_eq!(credential_frames(&mut world), 0);
}

/// The state of a board before it meets the other.
#[derive(Clone, Copy, Debug)]
struct Setup {
    is_claimed: bool,
    is_keyed: bool,
    has_items: bool,
}

impl Setup {
    fn of(bits: u32) -> Self {
        Setup {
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
            world.request(at, Call::Confirm { seen: None }).unwrap();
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

/// Tries every combination of host and guest. Which cluster has the lower id is random in each
/// round.
#[test]
fn admitting_board_keeps_its_key_its_owner_and_if_confirmed_or_heavier_its_ring() {
    for round in 0..64 {
        let (host, guest) = (Setup::of(round % 8), Setup::of(round / 8));
        let mut world = World::new(2);
        world.key = None;
        world.nodes.iter_mut().for_each(|it| it.pairs = false);
        world.partition(&[&[0], &[1]]);
        world.start_all();
        world.run_for(SECOND * 4);
        let hosts = host.prepare(&mut world, 0, "host");
        let guests = guest.prepare(&mut world, 1, "guest");
        let ours = cluster(&mut world, 0);
        let kid = world.board(0).keys().keyring().current.kid();
        if guest.is_keyed {
            // A board with a confirmed key requests admission only if its owner tells it to.
            world.request(1, Call::AskIn).unwrap();
        }
        world.heal();
        world.announce(1);
        world.run_for(SECOND * 5);
        let id = world.nodes[1].id;
        world.request(0, Call::Accept { id }).unwrap();
        world.run_for(SECOND * 5);
        (0..2).for_each(|index| world.announce(index));
        world.converge(&[0, 1], SECOND * 30);
        world.run_for(SECOND * 5);
        let pair = format!("{host:?} lets in {guest:?}");
        // The guest's key is the longer one, so its ring has more data.
        let stays = host.is_keyed || !guest.has_items;
        for at in [0, 1] {
            assert_eq!(cluster(&mut world, at) == ours, stays, "{pair}");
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

/// Here the new board admits the other, which does not pair.
#[test]
fn new_board_can_admit_an_older_one() {
    let mut world = World::new(2);
    world.key = None;
    world.nodes[1].pairs = false;
    world.start(1);
    world.run_for(SECOND * 4);
    drop(world.put(1, "guest", "1").unwrap());
    world.start(0);
    world.run_for(SECOND * 5);
    let (id, kid) = (world.nodes[1].id, crate::key::current_kid(&world, 0));
    world.request(0, Call::Accept { id }).unwrap();
    world.converge(&[0, 1], SECOND * 30);
    assert_eq!(crate::key::current_kid(&world, 1), kid);
    assert_eq!(world.get(0, "guest").unwrap(), "\"1\"");
}

/// Board 0 as a keyed ring, and fresh boards that have paired with each other in a partition.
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
    world.request(0, Call::Accept { id }).unwrap();
    for _ in 0..6 {
        world.run_for(SECOND * 10);
        (0..world.nodes.len()).for_each(|index| world.announce(index));
    }
}

/// Which ring survives the merge depends on ids that are random in each round.
#[test]
fn claimed_paired_boards_bring_no_password_into_a_keyed_ring() {
    for round in 0..16 {
        let mut world = ring_and_fresh_cards(3);
        let ours = (round % 2 == 0).then(|| credential(1, "owner"));
        ours.iter().for_each(|ours| world.set_owner(0, ours));
        world.set_owner(2, &credential(7, "stranger"));
        world.run_for(SECOND);
        assert!(all_store(&world, 1..3, &credential(7, "stranger")));
        accept(&mut world, 1);
        accept(&mut world, 2);
        for at in 0..3 {
            let key = crate::key::current_kid(&world, at);
            assert_eq!(key, crate::key::current_kid(&world, 0), "round {round}");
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
fn only_accepted_boards_of_a_paired_group_get_the_key() {
    use crate::key::{current_kid, is_one_ring};
    for round in 0..8 {
        let mut world = ring_and_fresh_cards(4);
        drop(world.put(3, "brought", "1").unwrap());
        accept(&mut world, 1);
        world.kill(1);
        world.start(1);
        if round % 2 == 1 {
            // The others keep asking after a reboot.
            (2..4).for_each(|index| world.kill(index));
            (2..4).for_each(|index| world.start(index));
        }
        world.run_for(SECOND * 30);
        assert!(is_one_ring(&mut world, &[0, 1]));
        assert_eq!(world.get(0, "brought").unwrap(), "\"1\"");
        assert_ne!(current_kid(&world, 2), current_kid(&world, 0));

        // Board 2 still lists the board that accepts it as a member.
        let id = world.nodes[2].id;
        world.request(1, Call::Accept { id }).unwrap();
        world.converge(&[0, 1, 2], SECOND * 60);
        assert_ne!(current_kid(&world, 3), current_kid(&world, 0));
        accept(&mut world, 3);
        assert!(is_one_ring(&mut world, &[0, 1, 2, 3]));
    }
}

#[test]
fn paired_boards_that_are_accepted_at_once_join_with_their_data() {
    for _ in 0..16 {
        let mut world = ring_and_fresh_cards(3);
        drop(world.put(1, "brought", "1").unwrap());
        drop(world.put(1, "strong/brought", "2").unwrap());
        let id = world.nodes[2].id;
        world.request(0, Call::Accept { id }).unwrap();
        let id = world.nodes[1].id;
        world.request(0, Call::Accept { id }).unwrap();
        world.heal();
        world.announce(0);
        world.run_for(SECOND * 60);
        assert!(crate::key::is_one_ring(&mut world, &[0, 1, 2]));
        assert_eq!(world.get(0, "brought").unwrap(), "\"1\"");
        assert_eq!(world.get(0, "strong/brought").unwrap(), "\"2\"");
    }
}

#[test]
fn accepted_board_brings_no_invitation_join_code_or_former_key() {
    let mut world = ring_and_fresh_cards(2);
    let id = roundel_base::id::Id::of(b"a stranger's board");
    let former = crate::key::current_kid(&world, 1);
    world.request(1, Call::Accept { id }).unwrap();
    world.request(1, Call::MakeCode).unwrap();
    accept(&mut world, 1);
    assert_eq!(world.overview(0).members.len(), 2);
    let keys = world.board(1).keys();
    assert!(!keys.is_accepted(&id) && !keys.codes.is_open());
    assert!(keys.client_keyring().find(&former).is_none());
}

#[test]
fn key_file_clears_the_password_once_and_a_rotation_keeps_it() {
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
    world.request(0, Call::Rotate { without: None }).unwrap();
    world.kill(0);
    world.start(0);
    assert!(all_store(&world, [0], &credential(1, "owner")));
}
