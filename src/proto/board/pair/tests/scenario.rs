//! Chosen faults of a pair.

use super::*;
use crate::object::folder::{Lock, Refused};
use crate::roster::Roster;
use roundel_base::pair::Front;
use roundel_base::store::META_ROSTER;

pub(super) fn with_file(seed: u64) -> Home {
    let mut home = Home::new(seed, seed % 2 == 1);
    home.put(0, "old", 1).unwrap();
    home
}

/// Asserts that a board lists, writes and removes files, and knows which do not exist.
pub(super) fn assert_serves(home: &mut Home, at: usize) {
    home.put(at, "new", 2).unwrap();
    assert_eq!(home.list(at), Some(["new".into(), "old".into()].into()));
    assert_eq!(home.get(at, "old"), Ok(1));
    home.remove(at, "new").unwrap();
    assert_eq!(home.get(at, "new"), Err(ObjectError::NoSuchKey));
}

/// Removes a board as the owner did with 0.2.0, which counts as an automatic removal.
pub(super) fn forget(home: &mut Home, at: usize, other: usize) {
    let id = home.world.nodes[other].id;
    home.world.remove_unmarked(at, id);
    home.wait(1);
}

#[test]
fn healthy_pair_probes_the_router_once_a_minute_and_stores_nothing() {
    let mut home = with_file(0);
    home.wait(300);
    let counts = |it: &World| (it.commits, it.sent[&INTEGRITY_FRAME]);
    let before = counts(&home.world);
    home.wait(300);
    assert_eq!(counts(&home.world), before);
    assert!(home.world.nodes.iter().all(|it| it.router_probes <= 11));
}

#[test]
fn silent_or_missing_router_is_known_before_a_board_dies() {
    let mut home = with_file(0);
    for (reaches_router, expected) in [(Some(false), Some(3)), (Some(true), None), (None, Some(0))]
    {
        home.world.nodes[0].reaches_router = reaches_router;
        home.wait(90);
        let misses = home.world.overview(0).router_misses;
        assert_eq!(misses.map(|it| it.min(3)), expected);
    }
}

#[test]
fn survivor_serves_after_a_stop_or_a_death_and_keeps_its_mandate_without_the_router() {
    for (at, cause) in [
        (0, MandateCause::Resigned),
        (1, MandateCause::Resigned),
        (0, MandateCause::Silent),
        (1, MandateCause::Silent),
    ] {
        let mut home = with_file(at as u64);
        match cause {
            MandateCause::Resigned => home.stop(1 - at),
            _ => {
                home.world.kill(1 - at);
                home.wait(14);
                assert_eq!((home.state(at), home.list(at)), (PairState::Deciding, None));
                assert_eq!(home.get(at, "old"), Ok(1));
                home.wait(2);
            }
        }
        assert_serves(&mut home, at);
        home.world.kill(at);
        home.unplug(at);
        home.world.start(at);
        home.wait(3);
        assert_eq!(home.state(at), PairState::Mandated(cause));
        assert_serves(&mut home, at);
        home.reunite();
        assert!(!home.reports_returns());
    }
}

#[test]
fn board_that_starts_alone_waits_for_the_owner() {
    let mut home = with_file(1);
    assert!(!home.carry_on(0));
    (0..2).for_each(|at| home.world.kill(at));
    home.world.start(0);
    home.wait(60);
    assert!(matches!(
        home.state(0),
        PairState::Waiting { synced_ms: Some(_) }
    ));
    assert_eq!(
        (home.list(0), home.world.board(0).front()),
        (None, Front::Yielding)
    );
    home.put(0, "new", 3).unwrap();
    assert!(home.carry_on(0));
    assert_serves(&mut home, 0);
    assert_eq!(home.world.board(0).front(), Front::Serving);
}

#[test]
fn mandate_ends_with_damage_an_older_release_or_the_setting() {
    let faults: [fn(&mut World); 3] = [
        |world| world.lose_table(0),
        |world| world.refuses_alone = true,
        |world| {
            let stored = world.nodes[0].storage.metas[META_ROSTER].clone();
            let (mut roster, rest) = Roster::from_bytes(&stored).unwrap();
            let mut own = roster.contact(&world.nodes[0].id).unwrap().clone();
            (own.version, own.renewal) = ("0.1.0+p4.5.6.7".into(), own.renewal + 1);
            roster.note_contact(own);
            let stored = [&roster.to_bytes(), rest].concat();
            world.nodes[0]
                .storage
                .metas
                .insert(META_ROSTER, stored.into());
        },
    ];
    for fault in faults {
        let mut home = with_file(0);
        home.stop(1);
        home.world.kill(0);
        fault(&mut home.world);
        home.world.start(0);
        home.wait(20);
        assert!(home.list(0).is_none() && !home.has_meta(0, META_MANDATE));
    }
}

#[test]
fn hung_disk_is_left_out_after_30_seconds_and_used_again() {
    for (at, seconds) in [(0, 20), (0, 60), (1, 60)] {
        let mut home = with_file(at as u64);
        home.world.nodes[at].hung_until = home.world.now + SECOND * seconds;
        home.world.put(at, "key", "v").unwrap_err();
        for _ in 0..28 {
            home.wait(1);
            assert!(seconds > 20 || home.is_paired());
        }
        let mut problems = home.world.overview(1 - at).health.problems.into_iter();
        let is_named =
            problems.any(|it| matches!(it, Problem::Disk(roundel_base::health::Disk::Failed(..))));
        assert_eq!(is_named, seconds > 20);
        for through in [0, 1] {
            assert_serves(&mut home, through);
            home.world.put(through, "key", "v").unwrap();
        }
        home.reunite();
    }
}

#[test]
fn diskless_board_serves_through_the_survivor_and_leaves_no_entry() {
    let mut home = with_file(1);
    home.stop(1);
    (home.world.nodes[2].diskless, home.world.nodes[2].endpoint) =
        (true, home.world.nodes[1].endpoint);
    home.world.start(2);
    home.wait(5);
    assert_serves(&mut home, 2);
    home.world.put(2, "key", "v").unwrap();
    assert_eq!(
        [0, 2].map(|at| home.world.board(at).front()),
        [Front::Serving, Front::Other]
    );
    home.world.kill(2);
    home.reunite();
    home.wait(5);
    assert_eq!(home.world.overview(0).members.len(), 2);
}

#[test]
fn replacement_may_join_before_or_after_the_dead_board_is_removed() {
    for removal in [0, 10] {
        let mut home = with_file(0);
        home.stop(1);
        home.wait(5);
        for second in 0..20 {
            if second == removal {
                forget(&mut home, 0, 1);
            } else if second == 3 {
                home.world.start(2);
            }
            assert_serves(&mut home, 0);
            home.world.put(0, "key", "v").unwrap();
            if second > 5 {
                assert_serves(&mut home, 2);
            }
            home.wait(1);
        }
        home.stop(0);
        assert_serves(&mut home, 2);
    }
}

#[test]
fn survivor_serves_again_soon_after_its_replacement_dies_while_joining() {
    for is_removed_first in [true, false] {
        let mut home = with_file(0);
        home.stop(1);
        home.wait(5);
        if is_removed_first {
            forget(&mut home, 0, 1);
        }
        home.world.start(2);
        let id = home.world.nodes[2].id;
        let standing = (0..50_000).find_map(|_| {
            home.world.run_for(std::time::Duration::from_millis(1));
            home.world.board(0).cx.standing_of(&id)
        });
        assert_eq!(standing, Some(roundel_base::member::Standing::Joining));
        home.world.kill(2);
        if !is_removed_first {
            home.wait(5);
            forget(&mut home, 0, 1);
        }
        home.wait(30);
        assert_serves(&mut home, 0);
        home.world.start(2);
        home.wait(30);
        home.stop(0);
        assert_serves(&mut home, 2);
    }
}

#[test]
fn ring_of_three_becomes_a_pair_and_survives_a_second_loss() {
    let mut home = with_file(0);
    home.world.start(2);
    home.wait(10);
    home.world.kill(0);
    home.wait(620);
    home.world.kill(1);
    home.wait(16);
    assert_serves(&mut home, 2);
}

#[test]
fn last_board_of_three_serves_keys_after_a_restart() {
    let mut home = with_file(0);
    home.world.start(2);
    home.world.put(0, "key", "v").unwrap();
    home.wait(10);
    (0..3).for_each(|at| home.world.kill(at));
    home.world.start(0);
    home.wait(10);
    assert_eq!(home.world.get(0, "key").unwrap(), "\"v\"");
    assert!(home.world.get(0, "other").unwrap_err().is_unavailable());
}

/// Has board 0 add a file and board 1 remove one, each alone, with or without removing the other.
fn diverged(seed: u64, forgets: [bool; 2]) -> Home {
    let mut home = with_file(seed);
    home.world.put(0, "strong/key", "v").unwrap();
    home.wait(6);
    for at in [0, 1] {
        (0..2).for_each(|it| home.world.kill(it));
        home.world.start(at);
        home.wait(8);
        match forgets[at] {
            true => forget(&mut home, at, 1 - at),
            false => assert!(home.carry_on(at)),
        }
        home.put(at, &format!("own{at}"), 5).unwrap();
        if at == 1 {
            home.remove(1, "old").unwrap();
            // A board without a peer collects its tombstones and frees the blocks.
            home.wait(if seed % 4 < 2 { 0 } else { 120 });
        }
    }
    home
}

fn assert_has_union(home: &mut Home) {
    home.reunite();
    for at in [0, 1] {
        assert_eq!(
            ["old", "own0", "own1"].map(|it| home.get(at, it)),
            [Ok(1), Ok(5), Ok(5)]
        );
    }
    assert!(home.reports_returns());
}

#[test]
fn board_that_was_removed_unmarked_rejoins_with_the_files_of_both() {
    for seed in 0..8 {
        for forgets in [[true, false], [false, true]] {
            println!("{seed} {forgets:?}");
            let mut home = diverged(seed, forgets);
            assert_has_union(&mut home);
            home.wait(10);
            home.world.put(0, "strong/key", "w").unwrap();
            assert_eq!(home.world.get(1, "strong/key").unwrap(), "\"w\"");
        }
    }
}

#[test]
fn power_cut_at_any_step_of_a_reunion_loses_no_file() {
    let stride = if std::env::var_os("ROUNDEL_LONG").is_some() {
        1
    } else {
        7
    };
    for (seed, forgets) in [
        (0, [false; 2]),
        (1, [false; 2]),
        (3, [true, false]),
        (2, [false, true]),
    ] {
        let is_complete = (0..1_000).step_by(stride).any(|number| {
            println!("{seed} {forgets:?}, step {number}");
            let mut home = diverged(seed, forgets);
            home.start_both();
            let _ = (0..number / 3).all(|_| home.step());
            let is_last = home.is_paired();
            [&[0][..], &[1], &[0, 1]][number % 3]
                .iter()
                .for_each(|at| home.world.kill(*at));
            assert_has_union(&mut home);
            is_last
        });
        assert!(is_complete);
    }
}

#[test]
fn comparison_covers_many_pages_and_leaves_locks_of_restic_out() {
    let (mut home, lock) = (with_file(0), format!("locks/{}", "a".repeat(64)));
    let names = Vec::from_iter((0..2_100).map(|it| format!("f{it}")).chain([lock.clone()]));
    for key in names.iter().map(|it| name(it)) {
        home.run(0, async move |it| {
            it.put_empty(&key, 0, &Condition::None).await
        })
        .unwrap();
    }
    home.world.partition(&[&[0], &[1]]);
    home.wait(17);
    for (number, key) in names.iter().enumerate() {
        home.remove(number % 2, key).unwrap();
        home.put(0, &format!("e{}", number % 50), 3).unwrap();
    }
    home.reunite();
    for key in names {
        assert_eq!(home.get(1, &key).is_ok(), key != lock, "{key}");
    }
}

#[test]
fn locks_and_own_claims_work_without_the_tie_breaker_and_those_of_clients_do_not() {
    let mut home = with_file(0);
    home.world.put(0, "strong/key", "v").unwrap();
    home.wait(10);
    let first = home.world.overview(0).strong.voters[0];
    let at = usize::from(home.world.nodes[0].id == first);
    home.world.kill(1 - at);
    home.wait(17);
    home.run(at, async |it| {
        let (name, absent) = (name("claimed"), Condition::Absent);
        assert!(matches!(
            it.put_empty(&name, 0, &absent).await,
            Err(ObjectError::Ring(_))
        ));
        let own = it.with_local_claims();
        own.put_empty(&name, 0, &absent).await.unwrap();
        assert_eq!(
            own.put_empty(&name, 0, &absent).await,
            Err(ObjectError::PreconditionFailed)
        );
        let mut lock = Lock {
            id: [0; 16],
            bucket: "album".into(),
            key: "old".into(),
            is_deep: false,
            is_shared: false,
            holder: String::new(),
            owner: String::new(),
            timeout_s: 600,
        };
        assert_eq!(own.lock(&mut lock).await, Ok(Ok(())));
        assert_eq!(own.lock(&mut lock).await, Ok(Err(Refused::Conflict)));
    });
    home.reunite();
    assert_eq!(home.run(at, async |it| it.locks(None).await), Ok(vec![]));
}

#[test]
fn tie_breaker_commits_strong_keys_while_the_other_disk_hangs() {
    let mut home = with_file(0);
    home.world.put(0, "strong/key", "v").unwrap();
    home.wait(10);
    let first = home.world.overview(0).strong.voters[0];
    let at = usize::from(home.world.nodes[0].id != first);
    home.world.nodes[1 - at].hung_until = home.world.now + SECOND * 60;
    home.world.put(at, "key", "v").unwrap_err();
    home.wait(30);
    home.world.put(at, "strong/key", "w").unwrap();
    home.wait(100);
    assert_eq!(home.world.overview(at).strong.voters.len(), 2);
}

#[test]
fn joiner_does_not_vote_out_the_peer_of_a_waiting_board() {
    let mut home = with_file(0);
    home.stop(1);
    home.put(0, "alone", 2).unwrap();
    home.world.kill(0);
    home.world.start(1);
    home.world.start(2);
    home.wait(700);
    assert_eq!([home.list(1), home.list(2)], [None, None]);
}

#[test]
fn file_beats_its_removal_after_the_owner_has_split_a_ring_of_three() {
    for case in 0..8 {
        let (remover, forgets_both) = (case % 2, case / 2 % 2 == 1);
        let mut home = with_file(case as u64 / 4);
        home.world.start(2);
        home.wait(10);
        home.world.kill(0);
        home.wait(10);
        for at in [1, 0] {
            home.put(at, &format!("own{at}"), 5).unwrap();
            if at == remover {
                home.remove(at, "old").unwrap();
            }
            if at == 1 {
                (1..3).for_each(|it| home.world.kill(it));
                home.world.start(0);
                home.wait(8);
                forget(&mut home, 0, 1);
                match forgets_both {
                    true => forget(&mut home, 0, 2),
                    false => assert!(home.carry_on(0)),
                }
            }
        }
        (1..3).for_each(|it| home.world.start(it));
        home.wait(60);
        home.world.converge(&[0, 1, 2], SECOND * 60);
        let found = ["old", "own0", "own1"].map(|it| home.get(0, it));
        assert_eq!(found, [Ok(1), Ok(5), Ok(5)], "case {case}");
    }
}

#[test]
fn boards_that_have_removed_each_other_unmarked_are_two_rings_also_without_failover() {
    for seed in 0..8 {
        let mut home = with_file(seed);
        for at in [0, 1] {
            home.world
                .with_board(at, |it, _| it.pair.is_off = seed >= 4);
        }
        home.world.partition(&[&[0], &[1]]);
        home.wait(10);
        for at in [0, 1] {
            forget(&mut home, at, 1 - at);
            home.put(at, &format!("own{at}"), 5).unwrap();
        }
        home.remove(1, "old").unwrap();
        home.heal();
        home.world.accept_separated(0, 1);
        home.wait(30);
        for at in [0, 1] {
            assert_eq!(home.list(at).map(|it| it.len()), Some(3), "seed {seed}");
            assert!(!home.has_meta(at, roundel_base::pair::META_WRITTEN));
        }
    }
}

#[test]
fn pruned_file_returns_that_was_written_just_before_the_boards_parted() {
    for case in 0..8 {
        let (writer, is_forgotten) = (case % 2, case / 2 % 2 == 1);
        let mut home = with_file(case as u64 / 4);
        home.wait(10);
        home.put(writer, "pack", 2).unwrap();
        home.world.kill(1);
        home.wait(20);
        home.put(0, "snapshot", 3).unwrap();
        home.world.kill(0);
        home.world.start(1);
        home.wait(8);
        assert!(home.carry_on(1));
        home.world.start(2);
        home.wait(10);
        if is_forgotten {
            forget(&mut home, 1, 0);
        }
        home.remove(1, "pack").unwrap();
        home.wait(2_000);
        home.world.start(0);
        home.wait(60);
        home.world.converge(&[0, 1, 2], SECOND * 60);
        let found = ["old", "pack", "snapshot"].map(|it| home.get(2, it));
        assert_eq!(found, [Ok(1), Ok(2), Ok(3)], "case {case}");
    }
}

#[test]
fn board_takes_over_soon_after_both_have_lost_their_route() {
    let mut home = with_file(0);
    home.unplug(0);
    (0..2).for_each(|at| home.world.nodes[at].reaches_router = None);
    home.wait(10);
    home.reunite();
    home.world.kill(1);
    home.wait(17);
    assert_serves(&mut home, 0);
}

#[test]
fn put_in_flight_survives_a_change_of_address() {
    for at in [0, 1] {
        let mut home = with_file(0);
        let put = Call::Put {
            key: roundel_base::item::Key::new("lamp").unwrap(),
            value: roundel_base::item::Value::Json("1".into()),
            consistency: roundel_base::call::Consistency::Quorum,
            ttl_s: None,
        };
        let (call, endpoint) = (home.world.call(0, put), home.world.nodes[at].endpoint);
        home.world.with_board(at, |board, now| {
            board.cx.settings.endpoint.set_port(1);
            board.handle_endpoint(now, endpoint);
        });
        home.wait(1);
        home.world.reply(call).unwrap().unwrap();
    }
}

#[test]
fn record_of_lone_writes_ends_when_two_new_boards_have_joined_at_once() {
    let mut world = World::new(4);
    (0..2).for_each(|at| world.start(at));
    world.converge(&[0, 1], SECOND * 10);
    let mut home = Home { world, tasks: 0 };
    home.run(0, async |it| it.create_bucket(&bucket(), 0).await.unwrap());
    home.world.kill(1);
    home.wait(10);
    forget(&mut home, 0, 1);
    home.put(0, "alone", 1).unwrap();
    assert!(home.has_meta(0, META_WRITTEN));
    (2..4).for_each(|at| home.world.start(at));
    home.world.converge(&[0, 2, 3], SECOND * 30);
    home.wait(10);
    assert!(!home.has_meta(0, META_WRITTEN));
}
