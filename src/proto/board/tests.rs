//! Tests of private board state that is not directly visible from outside: timers and links.

use std::time::Duration;

use super::Timer;
use super::link::LinkEvent;
use super::outbox::LinkId;
use super::world::World;
use roundel_base::health::{Problem, Release};
use roundel_base::limit;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{Hello, Message};

const SECOND: Duration = Duration::from_secs(1);

/// Returns how many of the first `boards` boards have the removal timer armed.
fn removal_timers(world: &World, boards: usize) -> usize {
    let counts = |index: &usize| world.board(*index).cx.is_armed(Timer::Removal);
    (0..boards).filter(counts).count()
}

#[test]
fn removal_timer_runs_only_while_a_board_is_offline() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.run_for(limit::GRACE_TIME * 2);
    assert_eq!(removal_timers(&world, 3), 0);
    world.kill(2);
    world.run_for(SECOND * 10);
    assert_eq!(removal_timers(&world, 2), 2);
    world.start(2);
    world.converge(&[0, 1, 2], SECOND * 20);
    assert_eq!(removal_timers(&world, 3), 0);
}

/// With the clone's contact, the original would count as rolled back, and its votes be ignored.
#[test]
fn older_link_keeps_its_own_contact_when_the_link_to_a_clone_closes() {
    let mut world = World::new(3);
    (0..2).for_each(|at| world.start(at));
    world.converge(&[0, 1], SECOND * 10);
    world.clone_card(0, 2);
    world.partition(&[&[0], &[2]]);
    let id = world.nodes[0].id;
    let linked = |world: &World| world.board(1).cx.linked.get(&id).cloned().unwrap();
    let original = linked(&world).contact.life;
    world.start(2);
    assert!((0..10_000).any(|_| {
        world.run_for(SECOND / 10_000);
        linked(&world).contact.life != original
    }));
    let link = linked(&world).link;
    world.with_board(1, |it, _| it.links.drop_link(&mut it.cx, link, true));
    assert_eq!(linked(&world).contact.life, original);
}

/// Delivers the hello of board `from` to board 0, as if it had these protocols and this version.
fn greet(world: &mut World, from: usize, versions: &[u8], version: &str) -> Hello {
    let mut hello = world.board_mut(from).new_handshake(None).mine().clone();
    (hello.versions, hello.contact.version) = (versions.to_vec(), version.into());
    let (link, remote) = (LinkId(LinkId::INCOMING | 999), world.nodes[from].endpoint);
    let frame = Frame::from_datagram(&Message::Hello(hello.clone()).encode()).unwrap();
    let now = world.board(0).cx.now;
    let board = world.board_mut(0);
    board.handle_link(now, link, LinkEvent::Accepted { remote });
    board.handle_link(now, link, LinkEvent::Frame(frame));
    assert!(!board.links.links.contains_key(&link), "the link is closed");
    while board.poll_transmit().is_some() || board.poll_link().is_some() {}
    hello
}

fn too_old(world: &World) -> Option<(Vec<String>, bool)> {
    match super::trust::release_problem(&world.board(0).cx)? {
        Problem::Release(Release::TooOld { boards, has_member }) => {
            Some((boards.iter().map(ToString::to_string).collect(), has_member))
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn board_of_an_earlier_release_is_named_until_it_is_silent_and_a_later_one_is_not() {
    let mut world = World::new(2);
    world.partition(&[&[0], &[1]]);
    world.start_all();
    world.run_for(SECOND * 5);
    greet(&mut world, 1, &[2, 13], "0.5.0");
    assert_eq!(too_old(&world), None);
    let hello = greet(&mut world, 1, &[2, 3, 4, 5, 6, 7], "0.1.0+p4.5.6.7.8.9");
    let name = format!("board1 ({})", hello.contact.id.short());
    assert_eq!(too_old(&world), Some((vec![name], false)));
    world.run_for(SECOND * 300);
    world.overview(0);
    assert_eq!(too_old(&world), None);
}

/// Anybody can send a hello, and the report of a member rolls an update back.
#[test]
fn member_counts_as_too_old_only_if_the_roster_agrees() {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], SECOND * 4);
    let mut contact = greet(&mut world, 1, &[2, 3], "0.1.0").contact;
    assert_eq!(too_old(&world), None);
    contact.renewal += 1;
    let roster = world.board_mut(0).cx.roster.as_mut().unwrap();
    roster.note_contact(contact);
    assert!(too_old(&world).is_some_and(|(boards, has_member)| boards.len() == 1 && has_member));
}

#[test]
fn member_that_is_too_old_is_removed_only_once_it_is_silent() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], SECOND * 4);
    world.partition(&[&[0, 1], &[2]]);
    let (id, grace) = (world.board(2).cx.me, world.board(0).cx.grace_time());
    let mut contact = greet(&mut world, 2, &[2, 3], "0.1.0").contact;
    contact.renewal += 100;
    let roster = world.board_mut(0).cx.roster.as_mut().unwrap();
    roster.note_contact(contact);
    for _ in 0..grace.as_secs() / 10 * 2 {
        greet(&mut world, 2, &[2, 3], "0.1.0");
        world.run_for(SECOND * 10);
    }
    assert!(world.board(0).cx.is_member(&id));
    world.run_for(grace * 2);
    assert!(!world.board(0).cx.is_member(&id));
}

impl World {
    /// Removes a board by hand as 0.2.0 did, without the mark in its entry.
    pub(in crate::board) fn remove_unmarked(&mut self, at: usize, id: roundel_base::id::Id) {
        self.with_board(at, |board, now| {
            board.cx.now = now;
            let entry = board.cx.roster_entry(&id).unwrap().clone();
            board.member.remove_offline(&mut board.cx, entry);
            board.files.stop_awaiting(&mut board.cx, &id);
            board.strong.declare_lost(&mut board.cx, &id);
            board.settle();
        });
    }
}
