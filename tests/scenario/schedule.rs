//! Timers and triggers: which board runs them, and what happens when that board fails.

use std::collections::BTreeSet;
use std::time::Duration;

use crate::driver::World;
use crate::{SECOND, admit_outsider, all, formed, pair_and_outsider};
use roundel_base::call::{Call, Reply, StrongCall};
use roundel_base::item::{Key, Value};
use roundel_base::program::delay::Delay;
use roundel_base::program::firing::{Cause, RunOutcome};
use roundel_base::program::{
    Author, Authority, Definition, Kind, Namespace, On, Schedule, Slot, Split, When,
};
use roundel_base::strong::request::{LeaseBinding, Step, Transaction};
use roundel_wire::peer::Message;

pub fn define(world: &mut World, name: &str, when: When) {
    let author = Author {
        by: Authority::Key,
        key: [0; 8],
        board: world.nodes[0].id,
    };
    let definition = Definition {
        kind: Kind::Timer,
        author,
        text: "{}".into(),
        duty: Some(Schedule {
            when,
            on: On::One,
            retry: false,
            split: Split::Both,
        }),
    };
    let slot = Slot {
        shelf: Namespace::Named,
        name: name.to_owned(),
    };
    let define = Call::Define(vec![(slot, Some(definition))]);
    world.request(0, define).expect("it is defined");
}

/// Runs the world and completes each firing at once. Returns the board, the time in seconds and the
/// cause of each.
pub fn serve(world: &mut World, time: Duration) -> Vec<(usize, f64, Cause)> {
    let until = world.now + time;
    let mut ran = Vec::new();
    while world.now < until {
        world.run_for(Duration::from_millis(10));
        for (at, firing) in std::mem::take(&mut world.due) {
            ran.push((at, world.now.0 as f64 / 1e6, firing.cause));
            if world.is_running(at) {
                let (number, outcome) = (firing.number, RunOutcome::Done);
                world.call(
                    at,
                    Call::Ran {
                        number,
                        ended: outcome,
                    },
                );
            }
        }
    }
    ran
}

/// Puts a key as the service does, which notifies the triggers before it replies.
fn put(world: &mut World, at: usize, key: &str) {
    let Ok(Reply::Written { version, .. }) = world.put(at, key, "v") else {
        panic!("the ring takes a put");
    };
    let touched = Call::Touched {
        key: Key::new(key).expect("a key"),
        version,
        removed: false,
        hops: 0,
    };
    let before = world.now;
    world.request(at, touched).expect("it is taken notice of");
    assert!(world.now.since(before) <= Duration::from_millis(200));
}

#[test]
fn timer_runs_on_one_board_and_fails_over() {
    let mut world = formed(5);
    define(
        &mut world,
        "tick",
        When::After {
            ms: 10_000,
            again: true,
        },
    );
    let ran = serve(&mut world, SECOND * 35);
    let boards: BTreeSet<usize> = ran.iter().map(|(at, ..)| *at).collect();
    assert_eq!((ran.len(), boards.len()), (3, 1), "{ran:?}");
    let first = ran[0].0;
    world.kill(first);
    let ran = serve(&mut world, SECOND * 30);
    let boards: BTreeSet<usize> = ran.iter().map(|(at, ..)| *at).collect();
    assert_eq!((ran.len(), boards.len()), (3, 1), "{ran:?}");
    assert!(!boards.contains(&first));
    world.start(first);
    let ran = serve(&mut world, SECOND * 40);
    assert_eq!(ran.len(), 4, "{ran:?}");
    assert_eq!(
        ran.last().map(|(at, ..)| *at),
        Some(first),
        "it is first again"
    );
    let gap = ran.windows(2).map(|pair| pair[1].1 - pair[0].1);
    assert!(gap.clone().all(|gap| (gap - 10.0).abs() < 0.5), "{ran:?}");
}

#[test]
fn one_shot_timer_is_removed_from_every_board() {
    let mut world = formed(3);
    define(
        &mut world,
        "once",
        When::After {
            ms: 5_000,
            again: false,
        },
    );
    world.run_for(SECOND / 10);
    assert_eq!(world.nodes[2].program.definitions().count(), 1);
    assert_eq!(serve(&mut world, SECOND * 30).len(), 1);
    for at in all(3) {
        assert_eq!(
            world.nodes[at].program.definitions().count(),
            0,
            "board {at}"
        );
    }
}

#[test]
fn put_fires_its_trigger_once_on_the_primary() {
    let mut world = formed(5);
    let prefix = "lamp/".to_owned();
    define(
        &mut world,
        "watch",
        When::Touched {
            prefix,
            sweep: false,
        },
    );
    for number in 0..20 {
        let (key, at) = (format!("lamp/{number}"), number % 5);
        put(&mut world, at, &key);
        put(&mut world, at, &format!("door/{number}"));
        let ran = serve(&mut world, SECOND);
        let [(there, _, Cause::Written { key: of, .. })] = &ran[..] else {
            panic!("one run of {key}, not {ran:?}");
        };
        assert_eq!(of.as_str(), key);
        let target = roundel_base::call::Target::Key(of.clone());
        let Ok(Reply::Lookup { copies, .. }) = world.request(0, Call::FindSuccessor(Some(target)))
        else {
            panic!("a key has copies");
        };
        assert_eq!(world.nodes[*there].id, copies[0].id);
    }
}

#[test]
fn sweep_visits_every_key_once_and_again_after_a_failover() {
    let mut world = formed(3);
    world.fill(0, "lamp/", 30);
    world.fill(0, "door/", 5);
    let prefix = "lamp/".to_owned();
    define(
        &mut world,
        "make",
        When::Touched {
            prefix,
            sweep: true,
        },
    );
    let ran = serve(&mut world, SECOND * 15);
    let keys = |ran: &[(usize, f64, Cause)]| {
        let keys = ran.iter().map(|(_, _, cause)| match cause {
            Cause::Sweep { key, .. } => key.clone(),
            other => panic!("{other:?}"),
        });
        keys.collect::<BTreeSet<Key>>()
    };
    assert_eq!((ran.len(), keys(&ran).len()), (30, 30));
    world.kill(2);
    let anew = serve(&mut world, SECOND * 20);
    let there = ran.iter().filter(|(at, ..)| *at == 2).cloned();
    assert_eq!(keys(&anew), keys(&there.collect::<Vec<_>>()));
}

#[test]
fn only_digests_are_sent_when_no_rule_is_defined() {
    let mut world = formed(3);
    define(
        &mut world,
        "tick",
        When::After {
            ms: 60_000,
            again: false,
        },
    );
    serve(&mut world, SECOND * 90);
    world.run_for(SECOND * 30);
    world.sent.clear();
    world.run_for(SECOND * 60);
    let sent = world
        .sent
        .get(&Message::PROGRAM)
        .copied()
        .unwrap_or_default();
    assert!(sent < 2_000, "{sent} bytes: only digests");
}

#[test]
fn expired_key_fires_its_trigger_once_despite_log_replay() {
    for count in 1..=3 {
        let mut world = formed(count);
        let when = When::Changed {
            prefix: "strong/".into(),
            sweep: false,
            each: false,
            expired: true,
        };
        define(&mut world, "watchdog", when);
        let key = Key::new("strong/alive").expect("a key");
        let put = |world: &mut World| {
            let step = Step::Put(
                key.clone(),
                Value::Json("1".into()),
                LeaseBinding::Granted(10),
            );
            let transaction = Transaction {
                then: vec![step],
                ..Transaction::default()
            };
            let call = Call::Strong(StrongCall::Transact(transaction));
            world.request(0, call).expect("the ring takes a put");
        };
        put(&mut world);
        assert_eq!(serve(&mut world, SECOND * 7), []);
        put(&mut world);
        assert_eq!(serve(&mut world, SECOND * 7), [], "it was renewed");
        let ran = serve(&mut world, SECOND * 10);
        assert!(matches!(&ran[..], [(.., Cause::Expired { .. })]), "{ran:?}");
        (0..count).for_each(|at| world.kill(at));
        world.start_all();
        assert_eq!(serve(&mut world, SECOND * 20), []);
        world.get(0, "strong/alive").expect_err("it is gone");
        assert_eq!(serve(&mut world, SECOND * 5), []);
    }
}

#[test]
fn delays_of_an_admitted_board_are_discarded() {
    let mut world = pair_and_outsider();
    for (at, name) in [(0, "ours"), (2, "planted")] {
        let delay = Some(Box::new(Delay {
            duration_ms: 86_400_000,
            method: "put".into(),
            params: None,
        }));
        let name = name.to_owned();
        world.request(at, Call::SetDelay { name, delay }).unwrap();
    }
    admit_outsider(&mut world);
    for _ in 0..2 {
        world.run_for(SECOND * 15);
        for at in all(3) {
            let Ok(Reply::Delays(delays)) = world.request(at, Call::Delays) else {
                panic!("board {at} lists no delays");
            };
            let names: Vec<_> = delays.iter().map(|it| it.name.as_str()).collect();
            assert_eq!(names, ["ours"], "board {at}");
        }
        world.kill(2);
        world.start(2);
    }
}

#[test]
fn delay_runs_once_after_either_or_both_of_two_boards_fail() {
    for lost in [&[0][..], &[1], &[0, 1]] {
        let mut world = formed(2);
        let delay = Delay {
            duration_ms: 30_000,
            method: "off".into(),
            params: None,
        };
        let (name, delay) = ("hall".to_owned(), Some(Box::new(delay)));
        let set = world.request(lost[0], Call::SetDelay { name, delay });
        set.expect("it is started");
        assert_eq!(serve(&mut world, SECOND * 5), []);
        lost.iter().for_each(|at| world.kill(*at));
        let early = serve(&mut world, SECOND * 24);
        let in_time = serve(&mut world, SECOND * 2);
        lost.iter().for_each(|at| world.start(*at));
        let late = serve(&mut world, SECOND * 60);
        let counts = [early.len(), in_time.len(), late.len()];
        let expected = if lost.len() == 1 {
            [0, 1, 0]
        } else {
            [0, 0, 1]
        };
        assert_eq!(counts, expected, "without {lost:?}");
    }
}
