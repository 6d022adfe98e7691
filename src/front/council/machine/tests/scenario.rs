//! Single cases that seeded worlds rarely reach.

use std::time::Duration;

use roundel_base::id::Id;

use super::key::name;
use super::liar::{Forger, Lie, fetch};
use super::world::{World, pairing};
use crate::machine::{Council, Ledger, Problem, Progress, Submission};
use crate::wire::{Action, Kind, Message, ROUND_MAX, VALUE_BYTES_MAX};

/// Returns an idle council in which each site has a link to each other.
fn mesh(sites: usize) -> World {
    let mut world = World::new(0, sites);
    world.form(sites);
    for site in 0..sites {
        (0..site).for_each(|other| world.link(site, other, true));
    }
    world.rest();
    world
}

fn wait(world: &mut World, seconds: usize) {
    (0..seconds).for_each(|_| world.tick());
}

fn ledger(world: &World, site: usize) -> Ledger {
    Ledger::clone(world.machine(site).ledger().unwrap())
}

fn height(world: &World, site: usize) -> u64 {
    ledger(world, site).height()
}

fn problems(world: &World, site: usize) -> Vec<Problem> {
    world.machine(site).problems(world.now)
}

fn forger<'a>(world: &World, ledger: &'a Ledger, site: usize) -> Forger<'a> {
    Forger {
        council: world.council,
        ledger,
        site,
        round: 0,
    }
}

/// Has an empty change of site 0 decided by the sites that take part, and returns its height.
fn decide(world: &mut World) -> u64 {
    let next = height(world, 0) + 1;
    world.request(0, Action::Nothing);
    wait(world, 10);
    assert_eq!(height(world, 0), next);
    next
}

#[test]
fn block_costs_three_writes_at_most_and_its_proposer_four() {
    let mut world = mesh(4);
    let writes = |world: &World| world.sites.iter().map(|it| it.writes).sum::<usize>();
    let before = writes(&world);
    decide(&mut world);
    assert!((4..=13).contains(&(writes(&world) - before)));
}

#[test]
fn changes_beyond_600_wait_and_delay_no_other_site() {
    let mut world = mesh(2);
    let start = height(&world, 0);
    (0..630).for_each(|_| world.request(1, Action::Nothing));
    wait(&mut world, 20);
    assert_eq!(height(&world, 0) - start, 600 + 20 / 6);
    world.request(0, Action::Nothing);
    wait(&mut world, 2);
    assert!(world.clients.iter().all(|it| it.site == 1));
    wait(&mut world, 60);
    assert_eq!(height(&world, 0) - start, 600 + 82 / 6 + 1);
    world.converge();
    world.rest();
}

#[test]
fn second_certificate_of_a_height_stops_a_site_until_it_is_resumed() {
    let mut world = mesh(4);
    let before = ledger(&world, 3);
    let forger = forger(&world, &before, 3);
    let forked = decide(&mut world);
    let commit = forger.commit(world.council, forger.block(3, 0));
    world.transmit(3, 2, commit.encode());
    wait(&mut world, 1);
    world.restart(2, 0);
    let next = decide(&mut world);
    assert_eq!(problems(&world, 2), [Problem::Fork(forked)]);
    assert_eq!(height(&world, 2), forked);
    assert!(!world.oracle.has_signed(2, next));
    world.input(2, Council::resume);
    world.converge();
    let next = decide(&mut world);
    assert!(world.oracle.has_signed(2, next));
    world.rest();
}

#[test]
fn certified_block_with_a_wrong_root_stops_a_site() {
    let mut world = mesh(4);
    let before = ledger(&world, 3);
    let forger = forger(&world, &before, 3);
    let mut block = forger.block(3, 0);
    block.header.root = block.header.change;
    world.transmit(3, 2, forger.commit(world.council, block).encode());
    wait(&mut world, 1);
    assert_eq!(problems(&world, 2), [Problem::Fork(before.height() + 1)]);
    assert_eq!(ledger(&world, 2), before);
}

#[test]
fn site_in_a_new_epoch_abstains_for_three_blocks() {
    let mut world = mesh(4);
    world.recover(2, world.stores[2].rows.clone());
    for left in [3, 2, 1] {
        world.restart(2, 0);
        wait(&mut world, 1);
        assert_eq!(problems(&world, 2), [Problem::Abstaining(left)]);
        let next = decide(&mut world);
        assert!(!world.oracle.has_signed(2, next));
    }
    let next = decide(&mut world);
    assert!(world.oracle.has_signed(2, next));
    assert_eq!(problems(&world, 2), []);
}

#[test]
fn abstaining_site_that_is_needed_stalls_the_council_until_it_is_resumed() {
    let mut world = mesh(3);
    let start = height(&world, 0);
    world.recover(2, world.stores[2].rows.clone());
    world.request(0, Action::Nothing);
    wait(&mut world, 60);
    assert!(world.machine(0).is_stalled());
    let members = world.machine(0).members().into_iter();
    let absent: Vec<_> = members
        .filter(|it| it.is_absent)
        .map(|it| it.name)
        .collect();
    assert_eq!((height(&world, 0), absent), (start, vec![name(2)]));
    world.input(2, Council::resume);
    wait(&mut world, 10);
    assert_eq!(height(&world, 0), start + 1);
    world.rest();
}

#[test]
fn bottleneck_is_reported_in_a_row_and_not_in_a_circle() {
    let mut world = World::new(0, 4);
    world.form(4);
    world.rest();
    for (site, through) in [(0, 1), (1, 2), (2, 1), (3, 2)] {
        assert_eq!(problems(&world, site), [Problem::Bottleneck(name(through))]);
    }
    world.link(3, 0, true);
    world.rest();
    (0..4).for_each(|site| assert_eq!(problems(&world, site), []));
}

#[test]
fn sender_of_a_malformed_message_is_ignored_for_a_minute() {
    let mut world = mesh(2);
    let start = height(&world, 0);
    world.input(0, |it, now| it.handle_message(now, pairing(0, 1), &[0xff]));
    world.request(1, Action::Nothing);
    wait(&mut world, 59);
    assert_eq!(problems(&world, 0), [Problem::Muted(pairing(0, 1))]);
    assert_eq!(height(&world, 0), start);
    world.converge();
    world.rest();
}

#[test]
fn flood_costs_one_write_and_no_more_traffic_than_its_budget() {
    let mut world = mesh(4);
    for index in 0..8 {
        let (key, value) = (index.to_string(), [0; VALUE_BYTES_MAX][..].into());
        let (value, expect) = (Some((false, value)), None);
        world.request(0, Action::Write { key, value, expect });
    }
    world.converge();
    world.rest();
    let (before, writes) = (ledger(&world, 3), world.sites[0].writes);
    let (forger, sent_bytes) = (forger(&world, &before, 3), world.sites[0].sent_bytes);
    world.sites[3].lies = vec![Lie::Silence];
    world.oracle.faulty.insert(3);
    for _ in 0..10 {
        for _ in 0..2_000 {
            let message = forger.flood(0, &mut world.rng);
            // A proposal has a valid change, which would be decided.
            if !matches!(message, Message::Propose(_)) {
                world.transmit(3, 0, message.encode());
            }
        }
        world.run(Duration::from_secs(1));
    }
    assert_eq!(problems(&world, 0), [Problem::Lied(name(3))]);
    assert_eq!(world.sites[0].writes, writes + 1);
    // Two rounds, each with two prevotes and two votes, and the last height.
    assert!(world.machine(0).usage().0 <= 8 + 9);
    let budget = (4 << 20) + 10 * (8 << 10);
    assert!((1 << 20..=budget).contains(&(world.sites[0].sent_bytes - sent_bytes)));
    decide(&mut world);
}

/// Sends site 0 the votes of these sites for no block.
fn send_votes(world: &mut World, sites: &[usize], round: u32) {
    let before = ledger(world, 0);
    let votes = sites.iter().flat_map(|site| {
        let forger = Forger {
            round,
            ..forger(world, &before, *site)
        };
        [Kind::PreVote, Kind::Vote].map(|kind| forger.vote(kind, Id::ZERO))
    });
    let bytes = Message::Votes(votes.collect()).encode();
    world.input(0, |it, now| {
        it.handle_message(now, pairing(0, sites[0]), &bytes)
    });
    wait(world, 10);
}

#[test]
fn votes_of_one_site_in_two_cause_no_write() {
    let mut world = mesh(2);
    let writes = world.sites[0].writes;
    (0..4).for_each(|round| send_votes(&mut world, &[1], round));
    assert_eq!(world.sites[0].writes, writes);
    world.rest();
}

#[test]
fn lying_quorum_reaches_the_last_round_and_no_later_one() {
    let mut world = mesh(4);
    (1..4).for_each(|site| world.retire(site));
    send_votes(&mut world, &[1, 2, 3], ROUND_MAX);
    send_votes(&mut world, &[1, 2, 3], u32::MAX);
    assert_eq!(problems(&world, 0), [Problem::Muted(pairing(0, 1))]);
    assert_eq!(world.machine(0).record.ballot.round, ROUND_MAX);
}

#[test]
fn site_that_is_not_admitted_gets_no_state() {
    let mut world = World::new(0, 3);
    world.form(2);
    world.link(0, 2, true);
    world.sites[2].lies = vec![Lie::Replay];
    let hello = forger(&world, &ledger(&world, 0), 2).hello(0);
    world.transmit(2, 0, hello.encode());
    wait(&mut world, 1);
    world.transmit(2, 0, Message::Fetch(fetch(0)).encode());
    decide(&mut world);
    assert!(world.machine(0).application(pairing(0, 2)).is_some());
    let is_public = |message| match message {
        Message::Status(it) => !it.is_member && it.links.is_empty(),
        other => matches!(other, Message::Hello(_)),
    };
    assert!(!world.overheard.is_empty());
    assert!((world.overheard.iter()).all(|it| is_public(Message::decode(it).unwrap())));
    assert_eq!(problems(&world, 2), [Problem::NoState]);
}

#[test]
fn restarted_site_knows_its_last_outcome_and_repeats_no_earlier_change() {
    let mut world = mesh(1);
    (0..2).for_each(|_| _ = decide(&mut world));
    world.restart(0, 0);
    wait(&mut world, 1);
    let mut submit = |ticket, since| {
        let (action, since) = (Action::Nothing, Some(since));
        let submission = Submission {
            ticket,
            action,
            since,
        };
        world
            .input(0, |it, now| it.submit(now, submission))
            .unwrap()
    };
    assert_eq!(submit(1, 0), Progress::Forgotten);
    assert!(matches!(submit(2, 1), Progress::Decided(it) if it.height == 2));
    wait(&mut world, 10);
    assert_eq!(height(&world, 0), 2);
}
