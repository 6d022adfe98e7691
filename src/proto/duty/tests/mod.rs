//! Duties in a small world of five boards (`world`), and one by one.

mod world;

use super::*;
use roundel_base::program::occasion::Cause;
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;
use world::{Mutant, program, run, timer, trigger};

const SECOND: Duration = Duration::from_secs(1);
const WALL_MS: u64 = 1_790_000_000_000;
const SEEDS: u64 = 300;

fn id(number: u8) -> Id {
    Id::of(&[number])
}

fn at(seconds: f64) -> Now {
    Now {
        time: Time((seconds * 1e6) as u64),
        wall: WallTime(WALL_MS + (seconds * 1e3) as u64),
    }
}

struct Nowhere;

impl Ring for Nowhere {
    fn copies(&mut self, _: &Key) -> Vec<Id> {
        Vec::new()
    }
}

/// One board alone, with this program.
fn alone(duties: &[(&str, Duty)]) -> Duties {
    let mut machine = Duties::new(id(0), Time::ZERO);
    machine.handle_boards(at(0.0), BTreeMap::from([(id(0), 1)]), true, &mut Nowhere);
    let program = program(duties, WALL_MS);
    machine.handle_program(at(0.0), &program, &mut Nowhere);
    machine
}

/// Runs what is due until then, and answers each run at once.
fn pass(machine: &mut Duties, until: f64, ended: Ended) -> Vec<(f64, Occasion)> {
    let mut ran = Vec::new();
    while let Some(due) = machine.poll_timeout().filter(|due| *due <= at(until).time) {
        let now = at(due.0 as f64 / 1e6);
        machine.handle_timeout(now, &mut Nowhere);
        while let Some(occasion) = machine.poll_due() {
            machine.handle_ran(now, occasion.number, ended, &mut Nowhere);
            ran.push((due.0 as f64 / 1e6, occasion));
        }
        machine.check_invariants();
    }
    ran
}

fn times(ran: &[(f64, Occasion)]) -> Vec<f64> {
    ran.iter().map(|(at, _)| *at).collect()
}

#[test]
fn boards_that_die_and_come_back_run_each_occasion_once() {
    let seeds = std::env::var("ROUNDEL_SEEDS").ok();
    let seeds = seeds.and_then(|seeds| seeds.parse().ok());
    let seeds = 0..seeds.unwrap_or(SEEDS);
    let problems = seeds.filter_map(|seed| Some((seed, run(seed, Mutant::None, false).err()?)));
    let problems: Vec<String> = problems
        .map(|(seed, problem)| format!("seed {seed}: {problem}"))
        .collect();
    assert!(
        problems.is_empty(),
        "{}\n  replay: ROUNDEL_SEED=N cargo test -p roundel-proto duty::tests::replay -- \
         --nocapture",
        problems.join("\n")
    );
}

#[test]
fn replay() {
    let seed = std::env::var("ROUNDEL_SEED").ok();
    let seed = seed.map(|seed| seed.parse().expect("ROUNDEL_SEED is a number"));
    run(seed.unwrap_or(0), Mutant::None, seed.is_some()).unwrap();
}

#[test]
fn each_mutant_is_caught() {
    for mutant in [Mutant::BegunUntold, Mutant::WallClock, Mutant::FiresAtOnce] {
        let caught = (0..SEEDS).find_map(|seed| run(seed, mutant, false).err());
        assert!(caught.is_some(), "{mutant:?} was never caught");
    }
}

#[test]
fn nothing_is_waited_for_without_timers_and_triggers() {
    let mut machine = alone(&[]);
    assert_eq!((machine.poll_timeout(), machine.poll()), (None, None));
    machine.handle_raised(at(1.0), "node_down", Some(id(4)), 0, &mut Nowhere);
    assert_eq!((machine.poll_timeout(), machine.poll()), (None, None));
}

#[test]
fn a_timer_fires_after_its_duration_and_again() {
    let mut machine = alone(&[("tick", timer(5_000, true))]);
    let ran = pass(&mut machine, 21.0, Ended::Done);
    assert_eq!(times(&ran), [5.0, 10.0, 15.0, 20.0]);
}

#[test]
fn a_timer_that_fires_once_is_to_be_removed() {
    let mut machine = alone(&[("once", timer(5_000, false))]);
    let ran = pass(&mut machine, 100.0, Ended::Done);
    assert_eq!(times(&ran), [5.0]);
    let version = ran[0].1.version;
    let expire = Output::Expire("once".into(), version);
    assert!(std::iter::from_fn(|| machine.poll()).any(|it| it == expire));
}

#[test]
fn a_timer_that_fails_waits_longer_each_time() {
    let mut machine = alone(&[("tick", timer(1_000, true))]);
    let ran = pass(&mut machine, 40.0, Ended::Failed);
    assert_eq!(times(&ran), [1.0, 2.0, 4.0, 8.0, 16.0, 32.0]);
    let view = &machine.views(at(40.0))[0];
    assert_eq!((view.failures, view.waits_ms), (6, Some(24_000)));
    assert_eq!(view.skipped, 34);
    let good = pass(&mut machine, 66.0, Ended::Done);
    assert_eq!(times(&good), [64.0, 65.0, 66.0]);
}

#[test]
fn a_run_of_which_nothing_is_heard_is_given_up() {
    let mut machine = alone(&[("tick", timer(10_000, true))]);
    let mut begun = Vec::new();
    while let Some(due) = machine.poll_timeout().filter(|due| *due < at(90.0).time) {
        machine.handle_timeout(at(due.0 as f64 / 1e6), &mut Nowhere);
        begun.extend(machine.poll_due().map(|_| due.0 / 1_000_000));
    }
    assert_eq!(begun, [10, 80]);
    assert_eq!(machine.views(at(90.0))[0].skipped, 6);
    assert_eq!(mishaps(&mut machine), [Mishap::Overlap; 6]);
}

#[test]
fn of_a_keys_versions_the_newest_waits_and_circles_end() {
    let mut machine = alone(&[("watch", trigger("lamp/"))]);
    let key = Key::new("lamp/1").unwrap();
    let touch = |stamp, hops| wire::Touch {
        key: key.clone(),
        version: Version {
            stamp: Stamp(stamp),
            node: id(0),
        },
        removed: false,
        hops,
    };
    for stamp in 1..5 {
        let call = CallId(stamp);
        machine.handle_touched(at(1.0), call, touch(stamp, 0), &mut Nowhere);
        assert_eq!(machine.poll(), Some(Output::Answer(call)));
    }
    let first = machine.poll_due().unwrap();
    assert_eq!(machine.poll_due(), None);
    machine.handle_ran(at(2.0), first.number, Ended::Done, &mut Nowhere);
    let last = machine.poll_due().unwrap();
    let stamp = |occasion: &Occasion| match &occasion.cause {
        Cause::Written { version, .. } => version.stamp.0,
        other => panic!("{other:?}"),
    };
    assert_eq!((stamp(&first), stamp(&last), last.late_ms), (1, 4, 1_000));
    machine.handle_ran(at(2.0), last.number, Ended::Done, &mut Nowhere);
    machine.handle_touched(at(3.0), CallId(9), touch(9, HOPS_MAX), &mut Nowhere);
    assert_eq!(machine.poll_due(), None);
    assert_eq!(machine.views(at(3.0))[0].skipped, 1);
    assert_eq!(mishaps(&mut machine), [Mishap::Circle]);
}

#[test]
fn a_time_of_day_that_all_boards_missed_runs_once_when_they_are_back() {
    let duty = Duty {
        when: When::At {
            minute: 0,
            zone: "UTC0".into(),
            again: true,
        },
        ..timer(0, true)
    };
    let duties = [("morning", duty)];
    let mut machine = alone(&duties);
    let kept = std::iter::from_fn(|| machine.poll()).find_map(|it| match it {
        Output::Keep(kept) => Some(kept),
        _ => None,
    });
    // Three days later.
    let later = |seconds: f64| Now {
        time: at(seconds).time,
        wall: WallTime(at(seconds).wall.0 + 3 * 86_400_000),
    };
    let mut machine = Duties::new(id(0), Time::ZERO);
    machine.restore(&kept.unwrap());
    machine.handle_boards(later(0.0), BTreeMap::from([(id(0), 2)]), true, &mut Nowhere);
    machine.handle_program(later(0.0), &program(&duties, WALL_MS), &mut Nowhere);
    assert_eq!(machine.poll_due(), None, "others may know that it ran");
    let due = machine.poll_timeout().unwrap();
    machine.handle_timeout(later(due.0 as f64 / 1e6), &mut Nowhere);
    let occasion = machine.poll_due().unwrap();
    assert!(occasion.late_ms > 60_000 && occasion.late_ms < 86_400_000);
    machine.handle_ran(later(11.0), occasion.number, Ended::Done, &mut Nowhere);
    machine.handle_timeout(later(80.0), &mut Nowhere);
    assert_eq!(machine.poll_due(), None, "once");
}

#[test]
fn a_long_timer_goes_on_after_a_power_cut_and_a_short_one_begins_anew() {
    let duties = [
        ("long", timer(4 * 3_600_000, true)),
        ("short", timer(60_000, true)),
    ];
    let mut machine = alone(&duties);
    let kept = std::iter::from_fn(|| machine.poll()).last();
    let Some(Output::Keep(kept)) = kept else {
        panic!("the long one is kept");
    };
    let hour = 3_600.0;
    let later = |seconds: f64| Now {
        time: at(seconds).time,
        wall: at(seconds + hour).wall,
    };
    let mut machine = Duties::new(id(0), Time::ZERO);
    machine.restore(&kept);
    machine.handle_boards(later(0.0), BTreeMap::from([(id(0), 2)]), true, &mut Nowhere);
    machine.handle_program(later(0.0), &program(&duties, WALL_MS), &mut Nowhere);
    let views = machine.views(later(0.0));
    let left: Vec<Option<u64>> = views.iter().map(|view| view.next_ms).collect();
    assert_eq!(left, [Some(3 * 3_600_000), Some(60_000)]);
}

#[test]
fn a_board_that_starts_just_after_a_time_of_day_waits_for_news_of_it() {
    let minute = (WALL_MS / 60_000 + 1) % 1_440;
    let when = When::At {
        minute: minute as u16,
        zone: "UTC0".into(),
        again: true,
    };
    let duties = [(
        "morning",
        Duty {
            when,
            ..timer(0, true)
        },
    )];
    let mut machine = alone(&duties);
    let Some(Output::Keep(kept)) = std::iter::from_fn(|| machine.poll()).last() else {
        panic!("a time of day is kept");
    };
    let later = |seconds: u64| Now {
        time: Time(seconds * 1_000_000),
        wall: WallTime((WALL_MS / 60_000 + 1) * 60_000 + (5 + seconds) * 1_000),
    };
    let mut machine = Duties::new(id(0), Time::ZERO);
    machine.restore(&kept);
    machine.handle_boards(later(0), BTreeMap::from([(id(0), 2)]), true, &mut Nowhere);
    machine.handle_program(later(0), &program(&duties, WALL_MS), &mut Nowhere);
    machine.handle_timeout(later(9), &mut Nowhere);
    assert_eq!(machine.poll_due(), None);
    machine.handle_timeout(later(10), &mut Nowhere);
    assert!(machine.poll_due().is_some());
}

#[test]
fn a_weekly_timer_fires_once_a_week() {
    let when = When::Weekly {
        minute: 0,
        zone: "Europe/Berlin".into(),
        weekdays: roundel_base::program::Weekdays(1),
        again: true,
    };
    let mut machine = alone(&[(
        "monday",
        Duty {
            when,
            ..timer(0, true)
        },
    )]);
    let mut firings = Vec::new();
    for hour in 1..=14 * 24 {
        let now = at(f64::from(hour) * 3_600.0);
        machine.handle_timeout(now, &mut Nowhere);
        if let Some(occasion) = machine.poll_due() {
            firings.push(hour);
            machine.handle_ran(now, occasion.number, Ended::Done, &mut Nowhere);
        }
    }
    assert_eq!(firings, [firings[0], firings[0] + 7 * 24]);
}

#[test]
fn a_board_without_a_clock_says_that_it_waits_for_one() {
    let duty = Duty {
        when: When::At {
            minute: 0,
            zone: "UTC0".into(),
            again: true,
        },
        ..timer(0, true)
    };
    let mut machine = Duties::new(id(0), Time::ZERO);
    let unset = |seconds: u64| Now {
        time: Time(seconds * 1_000_000),
        wall: WallTime(seconds * 1_000),
    };
    machine.handle_boards(unset(0), BTreeMap::from([(id(0), 1)]), true, &mut Nowhere);
    machine.handle_program(unset(0), &program(&[("night", duty)], 0), &mut Nowhere);
    machine.handle_timeout(unset(90_000), &mut Nowhere);
    assert_eq!(machine.poll_due(), None);
    let view = &machine.views(unset(90_000))[0];
    assert_eq!((view.lacks_clock, view.next_ms), (true, None));
}

#[test]
fn a_run_that_a_board_refuses_goes_to_the_next() {
    let boards = BTreeMap::from([(id(0), 1), (id(1), 1)]);
    let program = program(&[("tick", timer(1_000, true))], WALL_MS);
    let mut machines = [0, 1].map(|number| {
        let mut machine = Duties::new(id(number), Time::ZERO);
        machine.handle_boards(at(0.0), boards.clone(), true, &mut Nowhere);
        machine.handle_program(at(0.0), &program, &mut Nowhere);
        machine
    });
    let first = usize::from(machines[1].is_first("tick"));
    machines[first].handle_timeout(at(1.0), &mut Nowhere);
    let exchange = |machines: &mut [Duties; 2]| {
        for from in [first, 1 - first, first, 1 - first] {
            while let Some(output) = machines[from].poll() {
                if let Output::Send(_, message) = output {
                    let by = machines[from].me;
                    machines[1 - from].handle_message(at(1.0), by, message, &mut Nowhere);
                }
            }
        }
    };
    exchange(&mut machines);
    let occasion = machines[first].poll_due().unwrap();
    machines[first].handle_ran(at(1.0), occasion.number, Ended::Refused, &mut Nowhere);
    exchange(&mut machines);
    let taken = machines[1 - first].poll_due().unwrap();
    assert_eq!(taken.cause, occasion.cause);
    assert_eq!(machines[first].poll_due(), None);
    let other = &machines[1 - first];
    assert_eq!(
        other.views(at(1.0 + SECOND.as_secs_f64()))[0].runs_on,
        Some(other.me)
    );
}

fn mishaps(machine: &mut Duties) -> Vec<Mishap> {
    std::iter::from_fn(|| Some(machine.poll_incident()?.mishap)).collect()
}

/// Board 1 is there since that start, or is not.
fn meet(machine: &mut Duties, seconds: f64, start: Option<u64>) {
    let boards = [(id(0), 1)].into_iter().chain(start.map(|it| (id(1), it)));
    machine.handle_boards(at(seconds), boards.collect(), true, &mut Nowhere);
}

#[test]
fn a_run_whose_board_is_gone_is_reported() {
    let mut machine = alone(&[("tick", timer(5_000, true))]);
    meet(&mut machine, 1.0, Some(1));
    let run = wire::Run {
        name: "tick".into(),
        cause: Cause::Timer { number: 1 },
        hops: 0,
        again: false,
    };
    machine.begun_there(at(5.0), id(1), 1, &run, Some(5_000), &mut Nowhere);
    meet(&mut machine, 6.0, None);
    assert_eq!(mishaps(&mut machine), [Mishap::Interrupted(id(1))]);
}

#[test]
fn runs_during_a_split_are_reported_and_those_during_a_restart_are_not() {
    let reported = |until: f64, start: u64| {
        let mut machine = alone(&[("tick", timer(5_000, true))]);
        meet(&mut machine, 1.0, Some(1));
        meet(&mut machine, 2.0, None);
        pass(&mut machine, until, Ended::Done);
        meet(&mut machine, until, Some(start));
        mishaps(&mut machine)
    };
    assert_eq!(reported(12.0, 1), [Mishap::Split(id(1))]);
    assert_eq!(reported(12.0, 2), []);
    assert_eq!(reported(3.0, 1), [], "nothing was due");
}

#[test]
fn the_next_firing_on_another_board_lies_ahead() {
    let on = On::Board(id(1));
    let mut machine = alone(&[(
        "tick",
        Duty {
            on,
            ..timer(5_000, true)
        },
    )]);
    meet(&mut machine, 0.0, Some(1));
    assert_eq!(machine.views(at(21.0))[0].next_ms, Some(4_000));
}
