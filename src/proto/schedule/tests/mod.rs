//! Scheduler tests: unit tests, and a simulation of five boards (`world`).

mod world;

use super::*;
use roundel_base::program::firing::Cause;
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;
use world::{Mutant, campaign, program, run, timer, trigger};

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

struct NoReplicas;

impl Ring for NoReplicas {
    fn copies(&mut self, _: &Key) -> Vec<Id> {
        Vec::new()
    }
}

/// Creates the scheduler of a single board with these rules.
fn single_board(rules: &[(&str, Schedule)]) -> Scheduler {
    let mut scheduler = Scheduler::new(id(0), Time::ZERO);
    scheduler.handle_boards(at(0.0), BTreeMap::from([(id(0), 1)]), true, &mut NoReplicas);
    let program = program(rules, WALL_MS);
    scheduler.handle_program(at(0.0), &program, &mut NoReplicas);
    scheduler
}

/// Advances the time to `until`, and ends each due run at once.
fn run_until(scheduler: &mut Scheduler, until: f64, ended: RunOutcome) -> Vec<(f64, Firing)> {
    let mut ran = Vec::new();
    while let Some(due) = scheduler
        .poll_timeout()
        .filter(|due| *due <= at(until).time)
    {
        let now = at(due.0 as f64 / 1e6);
        scheduler.handle_timeout(now, &mut NoReplicas);
        while let Some(firing) = scheduler.poll_due() {
            scheduler.handle_ran(now, firing.number, ended, &mut NoReplicas);
            ran.push((due.0 as f64 / 1e6, firing));
        }
        scheduler.check_invariants();
    }
    ran
}

fn times(ran: &[(f64, Firing)]) -> Vec<f64> {
    ran.iter().map(|(at, _)| *at).collect()
}

#[test]
fn each_firing_runs_once_through_crashes_and_restarts() {
    campaign(SEEDS, |seed, is_verbose| {
        run(seed, Mutant::None, is_verbose).map(drop)
    });
}

#[test]
fn replay() {
    let seed = std::env::var("ROUNDEL_SEED").ok();
    let seed = seed.map(|seed| seed.parse().expect("ROUNDEL_SEED is a number"));
    run(seed.unwrap_or(0), Mutant::None, seed.is_some()).unwrap();
}

#[test]
fn each_mutant_is_caught() {
    for mutant in [Mutant::BegunNotSent, Mutant::WallClock, Mutant::FiresAtOnce] {
        let caught = (0..SEEDS).find_map(|seed| run(seed, mutant, false).err());
        assert!(caught.is_some(), "{mutant:?} was never caught");
    }
}

#[test]
fn idle_scheduler_sets_no_timeout() {
    let mut scheduler = single_board(&[]);
    assert_eq!((scheduler.poll_timeout(), scheduler.poll()), (None, None));
    scheduler.handle_raised(at(1.0), "node_down", Some(id(4)), 0, &mut NoReplicas);
    assert_eq!((scheduler.poll_timeout(), scheduler.poll()), (None, None));
}

#[test]
fn second_outage_of_a_board_fires_again() {
    let alert = Schedule {
        when: When::Event("node_down".into()),
        ..timer(0, false)
    };
    let mut scheduler = single_board(&[("alert", alert)]);
    for (time, fires) in [(60.0, true), (62.0, false), (120.0, true)] {
        scheduler.handle_raised(at(time), "node_down", Some(id(4)), 0, &mut NoReplicas);
        let firing = scheduler.poll_due();
        assert_eq!(firing.is_some(), fires, "at {time}");
        if let Some(firing) = firing {
            scheduler.handle_ran(at(time), firing.number, RunOutcome::Done, &mut NoReplicas);
        }
    }
}

#[test]
fn timer_fires_after_its_duration_and_repeats() {
    let mut scheduler = single_board(&[("tick", timer(5_000, true))]);
    let ran = run_until(&mut scheduler, 21.0, RunOutcome::Done);
    assert_eq!(times(&ran), [5.0, 10.0, 15.0, 20.0]);
}

#[test]
fn one_shot_timer_is_removed() {
    let mut scheduler = single_board(&[("once", timer(5_000, false))]);
    let ran = run_until(&mut scheduler, 100.0, RunOutcome::Done);
    assert_eq!(times(&ran), [5.0]);
    let version = ran[0].1.version;
    let expire = Output::Expire("once".into(), version);
    assert!(std::iter::from_fn(|| scheduler.poll()).any(|it| it == expire));
}

#[test]
fn failing_timer_backs_off() {
    let mut scheduler = single_board(&[("tick", timer(1_000, true))]);
    let ran = run_until(&mut scheduler, 40.0, RunOutcome::Failed);
    assert_eq!(times(&ran), [1.0, 2.0, 4.0, 8.0, 16.0, 32.0]);
    let view = &scheduler.views(at(40.0))[0];
    assert_eq!((view.failures, view.waits_ms), (6, Some(24_000)));
    assert_eq!(view.skipped, 34);
    let good = run_until(&mut scheduler, 66.0, RunOutcome::Done);
    assert_eq!(times(&good), [64.0, 65.0, 66.0]);
}

#[test]
fn run_without_an_outcome_times_out() {
    let mut scheduler = single_board(&[("tick", timer(10_000, true))]);
    let mut begun = Vec::new();
    while let Some(due) = scheduler.poll_timeout().filter(|due| *due < at(90.0).time) {
        scheduler.handle_timeout(at(due.0 as f64 / 1e6), &mut NoReplicas);
        begun.extend(scheduler.poll_due().map(|_| due.0 / 1_000_000));
    }
    assert_eq!(begun, [10, 80]);
    assert_eq!(scheduler.views(at(90.0))[0].skipped, 6);
    assert_eq!(misfires(&mut scheduler), [MisfireReason::Overlap; 6]);
}

#[test]
fn newest_version_of_a_key_waits_and_loops_end() {
    let mut scheduler = single_board(&[("watch", trigger("lamp/"))]);
    let key = Key::new("lamp/1").unwrap();
    let write = |stamp, hops| wire::KeyChange {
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
        scheduler.handle_touched(at(1.0), call, write(stamp, 0), &mut NoReplicas);
        assert_eq!(scheduler.poll(), Some(Output::Answer(call)));
    }
    let first = scheduler.poll_due().unwrap();
    assert_eq!(scheduler.poll_due(), None);
    scheduler.handle_ran(at(2.0), first.number, RunOutcome::Done, &mut NoReplicas);
    let last = scheduler.poll_due().unwrap();
    let stamp = |firing: &Firing| match &firing.cause {
        Cause::Written { version, .. } => version.stamp.0,
        other => panic!("{other:?}"),
    };
    assert_eq!((stamp(&first), stamp(&last), last.late_ms), (1, 4, 1_000));
    scheduler.handle_ran(at(2.0), last.number, RunOutcome::Done, &mut NoReplicas);
    scheduler.handle_touched(at(3.0), CallId(9), write(9, HOPS_MAX), &mut NoReplicas);
    assert_eq!(scheduler.poll_due(), None);
    assert_eq!(scheduler.views(at(3.0))[0].skipped, 1);
    assert_eq!(misfires(&mut scheduler), [MisfireReason::Circle]);
}

#[test]
fn missed_time_of_day_runs_once_after_a_restart() {
    let schedule = Schedule {
        when: When::At {
            minute: 0,
            zone: "UTC0".into(),
            again: true,
        },
        ..timer(0, true)
    };
    let rules = [("morning", schedule)];
    let mut scheduler = single_board(&rules);
    let stored = std::iter::from_fn(|| scheduler.poll()).find_map(|it| match it {
        Output::Keep(stored) => Some(stored),
        _ => None,
    });
    // Three days later.
    let later = |seconds: f64| Now {
        time: at(seconds).time,
        wall: WallTime(at(seconds).wall.0 + 3 * 86_400_000),
    };
    let mut scheduler = Scheduler::new(id(0), Time::ZERO);
    scheduler.restore(&stored.unwrap());
    scheduler.handle_boards(
        later(0.0),
        BTreeMap::from([(id(0), 2)]),
        true,
        &mut NoReplicas,
    );
    scheduler.handle_program(later(0.0), &program(&rules, WALL_MS), &mut NoReplicas);
    assert_eq!(scheduler.poll_due(), None, "others may know that it ran");
    let due = scheduler.poll_timeout().unwrap();
    scheduler.handle_timeout(later(due.0 as f64 / 1e6), &mut NoReplicas);
    let firing = scheduler.poll_due().unwrap();
    assert!(firing.late_ms > 60_000 && firing.late_ms < 86_400_000);
    scheduler.handle_ran(
        later(11.0),
        firing.number,
        RunOutcome::Done,
        &mut NoReplicas,
    );
    scheduler.handle_timeout(later(80.0), &mut NoReplicas);
    assert_eq!(scheduler.poll_due(), None, "once");
}

#[test]
fn missed_firing_waits_three_minutes_at_most_for_a_majority() {
    let when = When::At {
        minute: 0,
        zone: "UTC0".into(),
        again: true,
    };
    let daily = Schedule {
        when,
        ..timer(0, true)
    };
    let later = |seconds: u32| Now {
        time: at(seconds.into()).time,
        wall: WallTime(at(seconds.into()).wall.0 + 3 * 86_400_000),
    };
    for schedule in [daily, timer(3_600_000, true)] {
        let rules = [("job", schedule)];
        let mut before = single_board(&rules);
        let stored = std::iter::from_fn(|| before.poll()).find_map(|output| match output {
            Output::Keep(stored) => Some(stored),
            _ => None,
        });
        for (majority_s, expected_s) in [(65, 65), (999, 180)] {
            let mut scheduler = Scheduler::new(id(0), Time::ZERO);
            scheduler.restore(stored.as_ref().unwrap());
            scheduler.handle_program(later(0), &program(&rules, WALL_MS), &mut NoReplicas);
            let fired_s = (0..300).find(|&second| {
                if [0, majority_s].contains(&second) {
                    let boards = BTreeMap::from([(id(0), 2)]);
                    scheduler.handle_boards(later(second), boards, second > 0, &mut NoReplicas);
                }
                scheduler.handle_timeout(later(second), &mut NoReplicas);
                scheduler.poll_due().is_some()
            });
            assert_eq!(fired_s, Some(expected_s));
        }
    }
}

#[test]
fn power_cut_resumes_long_timers_and_restarts_short_ones() {
    let rules = [
        ("long", timer(4 * 3_600_000, true)),
        ("short", timer(60_000, true)),
    ];
    let mut scheduler = single_board(&rules);
    let stored = std::iter::from_fn(|| scheduler.poll()).last();
    let Some(Output::Keep(stored)) = stored else {
        panic!("the long one is kept");
    };
    let hour = 3_600.0;
    let later = |seconds: f64| Now {
        time: at(seconds).time,
        wall: at(seconds + hour).wall,
    };
    let mut scheduler = Scheduler::new(id(0), Time::ZERO);
    scheduler.restore(&stored);
    scheduler.handle_boards(
        later(0.0),
        BTreeMap::from([(id(0), 2)]),
        true,
        &mut NoReplicas,
    );
    scheduler.handle_program(later(0.0), &program(&rules, WALL_MS), &mut NoReplicas);
    let views = scheduler.views(later(0.0));
    let left: Vec<Option<u64>> = views.iter().map(|view| view.next_ms).collect();
    assert_eq!(left, [Some(3 * 3_600_000), Some(60_000)]);
}

#[test]
fn board_started_just_after_a_time_of_day_waits_for_the_others() {
    let minute = (WALL_MS / 60_000 + 1) % 1_440;
    let when = When::At {
        minute: minute as u16,
        zone: "UTC0".into(),
        again: true,
    };
    let rules = [(
        "morning",
        Schedule {
            when,
            ..timer(0, true)
        },
    )];
    let mut scheduler = single_board(&rules);
    let Some(Output::Keep(stored)) = std::iter::from_fn(|| scheduler.poll()).last() else {
        panic!("a time of day is kept");
    };
    let later = |seconds: u64| Now {
        time: Time(seconds * 1_000_000),
        wall: WallTime((WALL_MS / 60_000 + 1) * 60_000 + (5 + seconds) * 1_000),
    };
    let mut scheduler = Scheduler::new(id(0), Time::ZERO);
    scheduler.restore(&stored);
    scheduler.handle_boards(
        later(0),
        BTreeMap::from([(id(0), 2)]),
        true,
        &mut NoReplicas,
    );
    scheduler.handle_program(later(0), &program(&rules, WALL_MS), &mut NoReplicas);
    scheduler.handle_timeout(later(9), &mut NoReplicas);
    assert_eq!(scheduler.poll_due(), None);
    scheduler.handle_timeout(later(10), &mut NoReplicas);
    assert!(scheduler.poll_due().is_some());
}

#[test]
fn a_weekly_timer_fires_once_a_week() {
    let when = When::Weekly {
        minute: 0,
        zone: "Europe/Berlin".into(),
        weekdays: roundel_base::program::Weekdays(1),
        again: true,
    };
    let mut scheduler = single_board(&[(
        "monday",
        Schedule {
            when,
            ..timer(0, true)
        },
    )]);
    let mut firings = Vec::new();
    for hour in 1..=14 * 24 {
        let now = at(f64::from(hour) * 3_600.0);
        scheduler.handle_timeout(now, &mut NoReplicas);
        if let Some(firing) = scheduler.poll_due() {
            firings.push(hour);
            scheduler.handle_ran(now, firing.number, RunOutcome::Done, &mut NoReplicas);
        }
    }
    assert_eq!(firings, [firings[0], firings[0] + 7 * 24]);
}

#[test]
fn board_without_a_clock_reports_it() {
    let schedule = Schedule {
        when: When::At {
            minute: 0,
            zone: "UTC0".into(),
            again: true,
        },
        ..timer(0, true)
    };
    let mut scheduler = Scheduler::new(id(0), Time::ZERO);
    let unset = |seconds: u64| Now {
        time: Time(seconds * 1_000_000),
        wall: WallTime(seconds * 1_000),
    };
    scheduler.handle_boards(
        unset(0),
        BTreeMap::from([(id(0), 1)]),
        true,
        &mut NoReplicas,
    );
    scheduler.handle_program(
        unset(0),
        &program(&[("night", schedule)], 0),
        &mut NoReplicas,
    );
    scheduler.handle_timeout(unset(90_000), &mut NoReplicas);
    assert_eq!(scheduler.poll_due(), None);
    let view = &scheduler.views(unset(90_000))[0];
    assert_eq!((view.lacks_clock, view.next_ms), (true, None));
}

#[test]
fn refused_run_passes_to_the_next_board() {
    let boards = BTreeMap::from([(id(0), 1), (id(1), 1)]);
    let program = program(&[("tick", timer(1_000, true))], WALL_MS);
    let mut schedulers = [0, 1].map(|number| {
        let mut scheduler = Scheduler::new(id(number), Time::ZERO);
        scheduler.handle_boards(at(0.0), boards.clone(), true, &mut NoReplicas);
        scheduler.handle_program(at(0.0), &program, &mut NoReplicas);
        scheduler
    });
    let first = usize::from(schedulers[1].is_first("tick"));
    schedulers[first].handle_timeout(at(1.0), &mut NoReplicas);
    let exchange = |schedulers: &mut [Scheduler; 2]| {
        for from in [first, 1 - first, first, 1 - first] {
            while let Some(output) = schedulers[from].poll() {
                if let Output::Send(_, message) = output {
                    let by = schedulers[from].me;
                    schedulers[1 - from].handle_message(at(1.0), by, message, &mut NoReplicas);
                }
            }
        }
    };
    exchange(&mut schedulers);
    let firing = schedulers[first].poll_due().unwrap();
    schedulers[first].handle_ran(at(1.0), firing.number, RunOutcome::Refused, &mut NoReplicas);
    exchange(&mut schedulers);
    let taken = schedulers[1 - first].poll_due().unwrap();
    assert_eq!(taken.cause, firing.cause);
    assert_eq!(schedulers[first].poll_due(), None);
    let other = &schedulers[1 - first];
    assert_eq!(
        other.views(at(1.0 + SECOND.as_secs_f64()))[0].runs_on,
        Some(other.me)
    );
}

fn misfires(scheduler: &mut Scheduler) -> Vec<MisfireReason> {
    std::iter::from_fn(|| Some(scheduler.poll_misfire()?.mishap)).collect()
}

/// Sets board 1 online with this boot count, or offline for `None`.
fn set_peer(scheduler: &mut Scheduler, seconds: f64, start: Option<u64>) {
    let boards = [(id(0), 1)].into_iter().chain(start.map(|it| (id(1), it)));
    scheduler.handle_boards(at(seconds), boards.collect(), true, &mut NoReplicas);
}

#[test]
fn run_on_a_lost_board_is_reported() {
    let mut scheduler = single_board(&[("tick", timer(5_000, true))]);
    set_peer(&mut scheduler, 1.0, Some(1));
    let run = wire::Run {
        name: "tick".into(),
        cause: Cause::Timer { number: 1 },
        hops: 0,
        again: false,
    };
    scheduler.on_remote_begun(at(5.0), id(1), 1, &run, Some(5_000), &mut NoReplicas);
    set_peer(&mut scheduler, 6.0, None);
    assert_eq!(
        misfires(&mut scheduler),
        [MisfireReason::Interrupted(id(1))]
    );
}

#[test]
fn runs_during_a_partition_are_reported_but_not_during_a_restart() {
    let reported = |until: f64, start: u64| {
        let mut scheduler = single_board(&[("tick", timer(5_000, true))]);
        set_peer(&mut scheduler, 1.0, Some(1));
        set_peer(&mut scheduler, 2.0, None);
        run_until(&mut scheduler, until, RunOutcome::Done);
        set_peer(&mut scheduler, until, Some(start));
        misfires(&mut scheduler)
    };
    assert_eq!(reported(12.0, 1), [MisfireReason::Split(id(1))]);
    assert_eq!(reported(12.0, 2), []);
    assert_eq!(reported(3.0, 1), [], "nothing was due");
}

#[test]
fn next_firing_on_another_board_is_in_the_future() {
    let on = On::Board(id(1));
    let mut scheduler = single_board(&[(
        "tick",
        Schedule {
            on,
            ..timer(5_000, true)
        },
    )]);
    set_peer(&mut scheduler, 0.0, Some(1));
    assert_eq!(scheduler.views(at(21.0))[0].next_ms, Some(4_000));
}
