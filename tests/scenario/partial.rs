//! Mode `partial`: boards that know only their neighbourhood form one ring, and a value put at one
//! board can be read at any other.

use std::time::Duration;

use crate::SECOND;
use crate::driver::World;
use roundel_base::call::{Call, Consistency, Event, LeaveMode, Reply, Target};
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::limit;
use roundel_base::member::RingMode;

/// Whether the pointers of `boards` form one ring, each knows its neighbourhood, and none is
/// joining or leaving.
fn is_ideal(world: &mut World, boards: &[usize]) -> bool {
    let mut ring: Vec<(Id, usize)> = boards.iter().map(|i| (world.nodes[*i].id, *i)).collect();
    ring.sort_unstable();
    let ids: Vec<Id> = ring.iter().map(|(id, _)| *id).collect();
    let near = (2 * limit::NEIGHBOURS_PER_SIDE + 1).min(boards.len());
    ring.iter().enumerate().all(|(at, (_, board))| {
        let overview = world.overview(*board);
        let count = limit::SUCCESSORS_MAX.min(boards.len() - 1);
        let after: Vec<Id> = (1..=count).map(|k| ids[(at + k) % ids.len()]).collect();
        let before = ids[(at + ids.len() - 1) % ids.len()];
        overview.settled
            && overview.successors == after
            && overview.predecessor == before
            && overview.members.len() == near
            && overview
                .members
                .iter()
                .all(|m| m.alive && ids.contains(&m.id))
    })
}

fn wait_ideal(world: &mut World, boards: &[usize], time_max: Duration) {
    let until = world.now + time_max;
    while !is_ideal(world, boards) {
        if world.now >= until {
            for board in boards {
                let o = world.overview(*board);
                let s: Vec<String> = o.successors.iter().map(Id::short).collect();
                let m: Vec<String> = (o.members.iter())
                    .map(|m| format!("{}{:?}{}", m.id.short(), m.standing, u8::from(m.alive)))
                    .collect();
                println!(
                    "{board} {} pred {} succ {s:?} members {m:?}",
                    o.id.short(),
                    o.predecessor.short()
                );
            }
            panic!("no ideal ring after {time_max:?}");
        }
        world.run_for(SECOND / 5);
    }
}

fn formed(count: usize) -> (World, Vec<usize>) {
    start_ring(World::new(count))
}

/// Starts all boards, and waits until they form one ring.
fn start_ring(mut world: World) -> (World, Vec<usize>) {
    world.ring_mode = RingMode::Partial;
    world.start_all();
    let all: Vec<usize> = (0..world.nodes.len()).collect();
    wait_ideal(&mut world, &all, SECOND * 60);
    (world, all)
}

fn put_many(world: &mut World, boards: &[usize], count: usize) {
    for key in 0..count {
        let at = boards[key % boards.len()];
        let put = world.put(at, &format!("key{key}"), "v");
        assert!(put.is_ok(), "put of key{key} at {at}: {put:?}");
    }
}

fn get_many(world: &mut World, boards: &[usize], count: usize) {
    for key in 0..count {
        let at = boards[(key * 7 + 3) % boards.len()];
        let got = world.get(at, &format!("key{key}"));
        assert_eq!(got.as_deref(), Ok("\"v\""), "key{key} at {at}");
    }
}

#[test]
fn sixteen_boards_form_one_ring_and_any_board_serves_any_key() {
    let (mut world, all) = formed(16);
    put_many(&mut world, &all, 64);
    get_many(&mut world, &all, 64);
    assert_eq!(world.remove(3, "key5"), Ok(true));
    assert!(world.get(9, "key5").is_err());
}

#[test]
fn forty_boards_form_one_ring_and_any_board_serves_any_key() {
    let (mut world, all) = formed(40);
    put_many(&mut world, &all, 80);
    get_many(&mut world, &all, 80);
    let mut expected: Vec<String> = (0..80).map(|key| format!("key{key}")).collect();
    expected.sort();
    assert_eq!(world.scan_keys(17), expected);
    for board in [0, 11, 39] {
        let target = Some(Target::Id(world.nodes[20].id));
        let found = world.request(board, Call::FindSuccessor(target));
        let Ok(Reply::Lookup {
            node, path, hops, ..
        }) = found
        else {
            panic!("no lookup: {found:?}");
        };
        assert_eq!(node.id, world.nodes[20].id);
        assert_eq!(path.len(), hops + 1);
        assert_eq!(path.first(), Some(&world.nodes[board].id));
    }
}

#[test]
fn anti_entropy_between_neighbours_repairs_lost_keys() {
    let (mut world, all) = formed(24);
    put_many(&mut world, &all, 60);
    world.run_for(SECOND * 5);
    let replicas = |world: &World, key: &Key| {
        let nodes = world.nodes.iter().enumerate();
        let holds = nodes.filter(|(_, node)| node.storage.items.contains_key(key));
        holds.map(|(index, _)| index).collect::<Vec<usize>>()
    };
    world.sent.clear();
    world.run_for(SECOND * 120);
    let bytes: usize = [0x02, 0x03]
        .iter()
        .filter_map(|kind| world.sent.get(kind))
        .sum();
    println!("two minutes of comparing 24 boards in mode partial: {bytes} bytes");
    assert!(bytes > 0, "neighbours are compared");
    assert!(bytes < 24 * 10_000, "{bytes} bytes");
    // Three boards far apart silently lose all their data, without a restart.
    let keys: Vec<Key> = (0..60)
        .map(|n| Key::new(&format!("key{n}")).unwrap())
        .collect();
    let before: Vec<Vec<usize>> = keys.iter().map(|key| replicas(&world, key)).collect();
    assert!(
        before.iter().all(|holders| holders.len() == 3),
        "{before:?}"
    );
    let mut ring: Vec<usize> = all.clone();
    ring.sort_by_key(|board| world.nodes[*board].id);
    let mut lost = 0;
    for board in [ring[2], ring[10], ring[18]] {
        lost += std::mem::take(&mut world.nodes[board].storage.items).len();
    }
    assert!(lost > 0);
    world.run_for(SECOND * 130);
    let after: Vec<Vec<usize>> = keys.iter().map(|key| replicas(&world, key)).collect();
    assert_eq!(after, before);
}

#[test]
fn keys_of_a_killed_board_survive_and_it_comes_back() {
    let (mut world, all) = formed(24);
    put_many(&mut world, &all, 60);
    world.kill(7);
    world.run_for(SECOND * 8);
    let rest: Vec<usize> = all.iter().copied().filter(|i| *i != 7).collect();
    get_many(&mut world, &rest, 60);
    let put = world.put(1, "while-away", "w");
    assert!(put.is_ok(), "{put:?}");
    world.start(7);
    wait_ideal(&mut world, &all, SECOND * 30);
    get_many(&mut world, &all, 60);
    assert_eq!(world.get(7, "while-away").as_deref(), Ok("\"w\""));
}

#[test]
fn ring_recovers_after_every_board_restarts() {
    let (mut world, all) = formed(24);
    put_many(&mut world, &all, 40);
    for board in &all {
        world.kill(*board);
    }
    world.run_for(SECOND * 3);
    for board in &all {
        world.start(*board);
    }
    wait_ideal(&mut world, &all, SECOND * 30);
    get_many(&mut world, &all, 40);
}

#[test]
fn orderly_and_immediate_leave_and_a_late_join_keep_every_key() {
    let (mut world, all) = formed(24);
    put_many(&mut world, &all, 60);
    let left = world.request_within(5, Call::Leave(LeaveMode::Orderly), SECOND * 60);
    assert!(matches!(left, Ok(Reply::Left { .. })), "{left:?}");
    let rest: Vec<usize> = all.iter().copied().filter(|i| *i != 5).collect();
    wait_ideal(&mut world, &rest, SECOND * 30);
    get_many(&mut world, &rest, 60);
    let left = world.request(9, Call::Leave(LeaveMode::Immediate));
    assert!(matches!(left, Ok(Reply::Left { .. })), "{left:?}");
    let rest: Vec<usize> = rest.into_iter().filter(|i| *i != 9).collect();
    world.run_for(SECOND * 8);
    get_many(&mut world, &rest, 60);
    let sponsor = world.nodes[rest[0]].endpoint;
    for board in [5, 9] {
        let joined = world.request_within(board, Call::Join { sponsor }, SECOND * 20);
        assert!(matches!(joined, Ok(Reply::Joined { .. })), "{joined:?}");
    }
    wait_ideal(&mut world, &all, SECOND * 30);
    get_many(&mut world, &all, 60);
}

#[test]
fn partitioned_ring_merges_after_healing() {
    let (mut world, all) = formed(24);
    put_many(&mut world, &all, 40);
    let (left, right) = all.split_at(12);
    world.partition(&[left, right]);
    world.run_for(SECOND * 20);
    world.heal();
    wait_ideal(&mut world, &all, SECOND * 30);
    get_many(&mut world, &all, 40);
}

#[test]
fn joining_board_adopts_the_mode_of_the_ring() {
    let mut world = World::new(2);
    world.ring_mode = RingMode::Partial;
    world.start(0);
    world.run_for(SECOND * 2);
    world.ring_mode = RingMode::Full;
    world.start(1);
    wait_ideal(&mut world, &[0, 1], SECOND * 10);
    let cluster = world.overview(1).cluster.map(|cluster| cluster.mode);
    assert_eq!(cluster, Some(RingMode::Partial));
    let adopted = (1, Event::ModeAdopted(RingMode::Partial));
    assert!(world.events.contains(&adopted));
    let put = Call::Put {
        key: Key::new("k").unwrap(),
        value: Value::Json(bytes::Bytes::from_static(b"1")),
        consistency: Consistency::All,
        ttl_s: None,
    };
    assert!(world.request(1, put).is_ok());
}

#[test]
fn no_acknowledged_write_is_lost_while_boards_join_and_crash() {
    let mut world = World::new(30);
    world.ring_mode = RingMode::Partial;
    let early: Vec<usize> = (0..20).collect();
    for board in &early {
        world.start(*board);
    }
    wait_ideal(&mut world, &early, SECOND * 60);
    let mut acknowledged = Vec::new();
    for round in 0..60 {
        match round {
            5..15 => world.start(round + 15),
            // Only one board is offline at a time.
            20 | 35 => world.kill(round - 17),
            30 | 45 => world.start(round - 27),
            _ => {}
        }
        let key = format!("key{round}");
        let at = [0, 1, 2, 19][round % 4];
        if world.put(at, &key, "v").is_ok() {
            acknowledged.push(key);
        }
        world.run_for(SECOND / 2);
    }
    let all: Vec<usize> = (0..30).collect();
    wait_ideal(&mut world, &all, SECOND * 60);
    assert!(
        acknowledged.len() >= 55,
        "{} of 60 puts",
        acknowledged.len()
    );
    for (index, key) in acknowledged.iter().enumerate() {
        for at in [index % 30, (index * 11 + 7) % 30] {
            let got = world.get(at, key);
            assert_eq!(got.as_deref(), Ok("\"v\""), "{key} at {at}");
        }
    }
}

#[test]
fn separately_founded_rings_merge_and_an_idle_ring_writes_nothing() {
    let mut world = World::new(20);
    world.ring_mode = RingMode::Partial;
    let all: Vec<usize> = (0..20).collect();
    let (left, right) = all.split_at(10);
    world.partition(&[left, right]);
    world.start_all();
    wait_ideal(&mut world, left, SECOND * 60);
    wait_ideal(&mut world, right, SECOND * 60);
    put_many(&mut world, left, 20);
    assert!(world.put(15, "right", "v").is_ok());
    world.heal();
    for board in &all {
        world.announce(*board);
    }
    wait_ideal(&mut world, &all, SECOND * 60);
    get_many(&mut world, &all, 20);
    assert_eq!(world.get(2, "right").as_deref(), Ok("\"v\""));
    world.run_for(SECOND * 20);
    let commits = world.commits;
    world.run_for(SECOND * 60);
    assert_eq!(world.commits, commits, "commits of a ring at rest");
}

#[test]
fn neighbours_with_different_rosters_exchange_them_rarely() {
    // The positions of the boards decide how many fingers each must look up, so they are fixed.
    let lines = include_str!("../sim/identity.txt").lines().take(24);
    let keys = lines.map(|line| hex::decode(line).expect("an identity is hex"));
    let (mut world, all) = start_ring(World::with_keys(&Vec::from_iter(keys)));
    put_many(&mut world, &all, 60);
    world.run_for(SECOND * 20);
    world.sent.clear();
    world.run_for(SECOND * 60);
    // Seven requests a second maintain the pointers. Rosters are compared every 8 to 12 seconds,
    // which costs 150 bytes a second in replies, and nothing is pushed.
    let bytes_of = |kind: u8| world.sent.get(&kind).copied().unwrap_or_default();
    let calls = bytes_of(0x13) / all.len() / 60;
    let replies = bytes_of(0x14) / all.len() / 60;
    println!("{calls} bytes of calls and {replies} of replies, a board and second");
    assert!(calls < 500, "{calls} bytes of calls a board and second");
    assert!(
        replies < 5_000,
        "{replies} bytes of replies a board and second"
    );
    assert_eq!(bytes_of(0x19), 0, "nothing is handed over");
    // Equal replicas cost two small frames per anti-entropy round.
    let compared = bytes_of(0x02) + bytes_of(0x03);
    assert!(compared / all.len() / 60 < 20, "{compared} bytes");
    for board in all {
        assert_eq!(world.counter(board, "views_heard"), 0);
    }
}

/// For each key, the boards that store a value or a tombstone.
fn holders(world: &World, keys: usize) -> Vec<Vec<usize>> {
    let holders = |key: usize| {
        let key = Key::new(&format!("key{key}")).unwrap();
        let nodes = world.nodes.iter().enumerate();
        let holds = nodes.filter(|(_, node)| node.storage.items.contains_key(&key));
        holds.map(|(index, _)| index).collect()
    };
    (0..keys).map(holders).collect()
}

fn counter_sum(world: &mut World, boards: &[usize], name: &str) -> u64 {
    boards.iter().map(|board| world.counter(*board, name)).sum()
}

/// A ring that removes offline boards after ten seconds and collects tombstones after five.
fn formed_with_short_timeouts(count: usize) -> (World, Vec<usize>) {
    let mut world = World::new(count);
    world.ring_mode = RingMode::Partial;
    world.grace_time = SECOND * 10;
    world.tombstone_age = SECOND * 5;
    world.start_all();
    let all: Vec<usize> = (0..count).collect();
    wait_ideal(&mut world, &all, SECOND * 60);
    (world, all)
}

#[test]
fn offline_board_is_removed_and_resurrects_nothing() {
    let (mut world, all) = formed_with_short_timeouts(24);
    put_many(&mut world, &all, 40);
    let offline = holders(&world, 40)[0][0];
    world.kill(offline);
    world.run_for(SECOND * 8);
    let rest: Vec<usize> = all.iter().copied().filter(|i| *i != offline).collect();
    assert_eq!(counter_sum(&mut world, &rest, "boards_given_up"), 0);
    world.run_for(SECOND * 30);
    assert_eq!(counter_sum(&mut world, &rest, "boards_given_up"), 1);
    wait_ideal(&mut world, &rest, SECOND * 30);
    // Its keys are on three other boards again.
    for (key, boards) in holders(&world, 40).iter().enumerate() {
        let there = boards.iter().filter(|board| **board != offline).count();
        assert_eq!(there, 3, "key{key} on {boards:?}");
    }
    let key = "key0";
    assert_eq!(world.remove(rest[0], key), Ok(true));
    world.run_for(SECOND * 90);
    assert_eq!(
        holders(&world, 40)[0],
        [offline],
        "its tombstones are collected"
    );
    world.start(offline);
    wait_ideal(&mut world, &all, SECOND * 60);
    world.run_for(SECOND * 20);
    for board in &all {
        assert!(world.get(*board, key).is_err(), "{key} at {board}");
    }
    assert!(holders(&world, 40)[0].is_empty());
}

#[test]
fn minority_removes_no_board_even_with_whole_neighbourhoods() {
    let (mut world, all) = formed_with_short_timeouts(24);
    put_many(&mut world, &all, 40);
    let mut ring = all.clone();
    ring.sort_by_key(|board| world.nodes[*board].id);
    let dead = ring[3];
    let is_of_few = |at: &usize| matches!(at, 0..6 | 12..16 | 20);
    let pick = |wanted: bool| -> Vec<usize> {
        let side = (0..24).filter(|at| is_of_few(at) == wanted);
        side.map(|at| ring[at])
            .filter(|board| *board != dead)
            .collect()
    };
    let (few, many) = (pick(true), pick(false));
    world.kill(dead);
    world.partition(&[&few, &many]);
    world.run_for(SECOND * 40);
    assert_eq!(counter_sum(&mut world, &few, "boards_given_up"), 0);
    assert!(counter_sum(&mut world, &few, "censuses_of_a_minority") > 0);
    assert!(counter_sum(&mut world, &many, "boards_given_up") > 0);
    world.heal();
    world.start(dead);
    for board in &all {
        world.announce(*board);
    }
    wait_ideal(&mut world, &all, SECOND * 90);
    get_many(&mut world, &all, 40);
}

#[test]
fn tombstones_are_collected_once_the_neighbourhood_confirms_them() {
    let (mut world, all) = formed_with_short_timeouts(20);
    put_many(&mut world, &all, 30);
    for key in 0..20 {
        assert_eq!(world.remove(3, &format!("key{key}")), Ok(true));
    }
    world.run_for(SECOND * 120);
    let left = holders(&world, 30);
    assert!(left[..20].iter().all(Vec::is_empty), "{left:?}");
    assert!(
        left[20..].iter().all(|boards| boards.len() == 3),
        "{left:?}"
    );
    let commits = world.commits;
    world.run_for(SECOND * 60);
    assert_eq!(world.commits, commits, "commits of a ring at rest");
}

#[test]
fn nothing_is_lost_when_ten_times_as_many_boards_join_at_once() {
    let mut world = World::new(33);
    world.ring_mode = RingMode::Partial;
    for board in 0..3 {
        world.start(board);
    }
    wait_ideal(&mut world, &[0, 1, 2], SECOND * 60);
    put_many(&mut world, &[0, 1, 2], 40);
    for board in 3..33 {
        world.start(board);
    }
    let all: Vec<usize> = (0..33).collect();
    wait_ideal(&mut world, &all, SECOND * 60);
    world.run_for(SECOND * 10);
    let left = holders(&world, 40);
    assert!(left.iter().all(|boards| boards.len() == 3), "{left:?}");
    get_many(&mut world, &all, 40);
}
