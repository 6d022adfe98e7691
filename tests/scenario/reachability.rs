//! Boards that advertise a wrong address, or cannot be reached at all.

use roundel_base::call::{Call, Consistency, Reply};
use roundel_base::health::{Membership, Problem};
use roundel_base::item::{Key, Value};

use crate::driver::World;
use crate::{SECOND, problems};

#[test]
fn boards_are_reached_at_their_real_address_whatever_they_advertise() {
    for (count, elsewhere) in [(2, 1), (2, 2), (3, 3)] {
        let mut world = World::new(count);
        for (node, advertised) in world
            .nodes
            .iter_mut()
            .zip(["127.0.0.1:38400", "[fe80::7]:38400"].iter().cycle())
        {
            node.advertised = Some(advertised.parse().unwrap());
        }
        for node in world.nodes.iter_mut().skip(elsewhere) {
            node.advertised = None;
        }
        world.start_all();
        let all: Vec<usize> = (0..count).collect();
        world.converge(&all, SECOND * 6);
        drop(world.put(0, "k", "v").unwrap());
        world.run_for(SECOND * 40);
        for at in all.iter().copied() {
            let overview = world.overview(at);
            assert!(
                overview.members.iter().all(|member| member.alive),
                "{count}, at {at}"
            );
            assert_eq!(world.get(at, "k").unwrap(), "\"v\"");
        }
        // The same holds after a restart, although routes are not persisted.
        world.kill(0);
        world.start(0);
        world.announce(0);
        world.converge(&all, SECOND * 20);
    }
}

/// If it were admitted, every write would wait for its replicas and fail.
#[test]
fn unreachable_board_is_not_admitted_and_reports_why() {
    for case in 0..8 {
        let (first, is_lower, is_together) = (case & 1, case & 2 > 0, case & 4 > 0);
        let mut worlds = std::iter::repeat_with(|| World::new(2));
        let mut world = worlds
            .find(|it| (it.nodes[1].id < it.nodes[0].id) == is_lower)
            .unwrap();
        world.nodes[1].firewalled = true;
        world.start(first);
        if !is_together {
            world.run_for(SECOND * 3);
            drop(world.put(first, "before", "v").unwrap());
        }
        world.start(1 - first);
        // The hints never expire, and the first refusal is no longer reported.
        for _ in 0..20 {
            world.run_for(SECOND * 4);
            world.announce(1);
        }
        for at in [0, 1] {
            drop(world.put(at, &format!("own{at}"), "v").unwrap());
            let overview = world.overview(at);
            assert_eq!(overview.members.len(), 1, "{case}, at {at}");
        }
        let (inside, outside) = (problems(&mut world, 0), problems(&mut world, 1));
        let there = world.nodes[1].endpoint;
        let is_unreached = |it: &Problem| match it {
            Problem::Membership(Membership::Unreached(_, endpoint)) => *endpoint == there,
            _ => false,
        };
        assert!(inside.iter().any(is_unreached), "{case}: {inside:?}");
        let why = "cannot reach this board at 10.0.0.2:38400";
        let is_refused = |it: &Problem| match it {
            Problem::Membership(Membership::NotAdmitted(it)) => it.contains(why),
            _ => false,
        };
        assert!(outside.iter().any(is_refused), "{case}: {outside:?}");
        world.nodes[1].firewalled = false;
        world.announce(1);
        world.converge(&[0, 1], SECOND * 10);
        assert_eq!(world.get(0, "own1").unwrap(), "\"v\"");
        assert_eq!(world.get(1, "own0").unwrap(), "\"v\"");
        world.run_for(SECOND * 61);
        let left = [problems(&mut world, 0), problems(&mut world, 1)].concat();
        assert!(
            !left.iter().any(|it| is_unreached(it) || is_refused(it)),
            "{left:?}"
        );
    }
}

/// A refused connection fails within a round trip, long before the board counts as offline.
#[test]
fn killed_voters_are_not_dialled_in_a_tight_loop() {
    for (count, killed) in [(2, 1), (3, 1), (3, 2), (4, 1), (4, 3)] {
        for survivor in 0..count {
            let mut world = World::new(count);
            world.start_all();
            world.converge(&Vec::from_iter(0..count), SECOND * 6);
            drop(world.put(0, "strong/a", "1").unwrap());
            world.run_for(SECOND * 20);
            (1..=killed).for_each(|offset| world.kill((survivor + offset) % count));
            let before = world.opened;
            let _ = world.put(survivor, "strong/a", "2");
            world.run_for(SECOND * 3);
            let opened = world.opened - before;
            assert!(
                opened < 150,
                "{killed} of {count} killed: {opened} connections"
            );
        }
    }
}

/// Returns five boards after a split. Board 0 has found all others again, except for `missed`.
fn healing_split(missed: &[usize]) -> World {
    let mut world = World::new(5);
    world.start_all();
    world.converge(&[0, 1, 2, 3, 4], SECOND * 10);
    world.partition(&[&[0], &[1, 2, 3, 4]]);
    world.run_for(SECOND * 10);
    world.heal();
    world.partition(&[&[0], missed]);
    world.announce(0);
    for _ in 0..10_000 {
        let members = world.overview(0).members;
        if members.iter().filter(|member| member.alive).count() + missed.len() >= 5 {
            return world;
        }
        world.run_for(SECOND / 1_000);
    }
    panic!("board 0 has not found its members");
}

/// Puts keys at board 0 while the split heals, and reads each at other boards as soon as it is
/// acknowledged. Returns the number of those keys.
fn read_puts_at_once(world: &mut World) -> usize {
    let puts = Vec::from_iter((0..40).map(|number| {
        let call = Call::Put {
            key: Key::new(&format!("k{number}")).unwrap(),
            value: Value::Json("1".into()),
            consistency: Consistency::Quorum,
            ttl_s: None,
        };
        (format!("k{number}"), world.call(0, call))
    }));
    let mut acknowledged = 0;
    for _ in 0..500 {
        world.run_for(SECOND / 100);
        world.heal();
        for (key, call) in &puts {
            if let Some(Ok(Reply::Written { coverage, .. })) = world.reply(*call) {
                assert!(coverage.acks >= 2, "{key}: {coverage:?}");
                (2..5).for_each(|at| assert_eq!(world.get(at, key), Ok("1".into()), "{key}"));
                acknowledged += 1;
            }
        }
    }
    world.converge(&[0, 1, 2, 3, 4], SECOND * 10);
    for (key, _) in &puts {
        world.put(0, key, "2").unwrap();
    }
    acknowledged
}

#[test]
fn put_of_a_board_that_is_finding_its_members_again_can_be_read_at_once() {
    read_puts_at_once(&mut healing_split(&[2, 3, 4]));
}

#[test]
fn hint_for_a_member_not_yet_found_again_does_not_overtake_a_slow_replica() {
    for pause in [SECOND / 100, SECOND] {
        let mut world = healing_split(&[4]);
        world.run_for(pause);
        world.nodes[3].store_delay = SECOND / 20;
        assert_eq!(read_puts_at_once(&mut world), 40);
    }
}
