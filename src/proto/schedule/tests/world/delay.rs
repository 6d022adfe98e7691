//! Named delays through crashes, partitions and power cuts, and their writes to disk.

use roundel_base::program::delay::{Delay, PENDING_MAX};

use super::*;

const MINUTE_MS: u64 = 60_000;
/// A delay runs within this after its deadline, if boards fail one at a time.
const LATE_MAX: Duration = Duration::from_secs(9);
/// A change reaches every board within this.
const SPREAD_TIME: Duration = Duration::from_millis(25);

/// A start or a cancellation. Its index among all is the delay's `params`.
#[derive(Debug)]
struct DelayChange {
    name: String,
    at: Time,
    /// `None` for a cancellation.
    due: Option<Time>,
}

/// Creates a ring of the first `count` boards.
fn ring_of(count: usize) -> World {
    let mut world = World::new(1, &[], Mutant::None, false);
    world.serve = Box::new(|_, _, _, _| (30, RunOutcome::Done));
    world.members = count;
    (count..BOARDS).for_each(|index| world.crash(index));
    world.run_for(10_000);
    world
}

impl World {
    fn try_set(
        &mut self,
        index: usize,
        name: &str,
        ms: Option<u64>,
        tag: usize,
    ) -> Result<(), DelayError> {
        let delay = ms.map(|duration_ms| Delay {
            duration_ms,
            method: "off".into(),
            params: Some(tag.to_string()),
        });
        self.log(|| format!("{index} sets {name} to {ms:?} as {tag}"));
        let (now, change) = (self.clock(index), (name.to_owned(), delay));
        let scheduler = &mut self.boards[index].scheduler;
        let result = scheduler.handle_delay(now, CallId(0), change, &mut Replicas);
        self.process_outputs(index);
        result
    }

    fn set(&mut self, index: usize, name: &str, ms: Option<u64>) {
        self.try_set(index, name, ms, 0).expect("there is room");
    }

    fn crash(&mut self, index: usize) {
        self.boards[index].is_up = false;
        self.schedule_detection(index, 3_000);
    }

    /// The whole seconds after `since` at which delays have run.
    fn fired(&self, since: Time) -> Vec<u64> {
        self.begun
            .iter()
            .map(|(at, ..)| at.since(since).as_secs())
            .collect()
    }

    fn pending(&self) -> usize {
        let boards = self.boards.iter().enumerate().filter(|(_, it)| it.is_up);
        boards
            .map(|(index, it)| it.scheduler.delay_views(self.clock(index)).len())
            .sum()
    }

    /// Checks the runs of one start. `next` is the time of the delay's next change.
    fn check_start(&self, tag: usize, due: Time, next: Option<Time>) -> Result<(), String> {
        let matches = |it: &Firing| match &it.cause {
            Cause::Delay { delay, .. } => delay.params == Some(tag.to_string()),
            _ => false,
        };
        let runs = self.begun.iter().filter(|(.., it)| matches(it));
        let runs: Vec<Time> = runs.map(|(at, ..)| *at).collect();
        let is_early = runs.first().is_some_and(|at| *at < due);
        let is_in_time = runs.first().is_some_and(|at| *at <= due + LATE_MAX);
        let is_missed = !is_in_time && next.is_none_or(|next| next > due + LATE_MAX);
        let is_stale = next.is_some_and(|next| runs.iter().any(|at| *at > next + SPREAD_TIME));
        // In a partition, a change from the other side may or may not replace the start.
        match is_early || self.era == 0 && (is_missed || is_stale) {
            true => Err(format!(
                "start {tag}, due at {due:?} and changed at {next:?}, ran at {runs:?}"
            )),
            false => Ok(()),
        }
    }
}

fn client(world: &mut World, changes: &mut Vec<DelayChange>, is_unique: bool) {
    let index = world.rng.random_range(0..BOARDS);
    let board = &world.boards[index];
    if !board.is_up || world.now < board.started + FOUND_TIME {
        return;
    }
    let name = match is_unique {
        true => format!("d{}", changes.len()),
        false => format!("d{}", world.rng.random_range(0..6)),
    };
    let ms = Some(world.rng.random_range(100..20_000)).filter(|ms| is_unique || ms % 7 != 0);
    world
        .try_set(index, &name, ms, changes.len())
        .expect("there is room");
    let (at, due) = (
        world.now,
        ms.map(|ms| world.now + Duration::from_millis(ms)),
    );
    changes.push(DelayChange { name, at, due });
    world.run_for(25);
}

fn play(seed: u64, is_verbose: bool) -> Result<(), String> {
    let mut world = World::new(seed, &[], Mutant::None, is_verbose);
    let without_engine = (seed % 3 == 1).then_some(seed as usize % BOARDS);
    world.serve = Box::new(move |rng, _, board, _| match rng.random_range(0..20) {
        _ if without_engine == Some(board) => (1, RunOutcome::Refused),
        0 => (4_000, RunOutcome::Failed),
        1 => (50, RunOutcome::Postponed),
        _ => (30, RunOutcome::Done),
    });
    // A board that restarts in a partition has only its wall clock to go by.
    world.sets_clocks = !seed.is_multiple_of(3);
    let (is_unique, mut changes) = (seed.is_multiple_of(2), Vec::new());
    world.play(seed.is_multiple_of(3), |world| {
        client(world, &mut changes, is_unique)
    });
    if world.era == 0 {
        world.check_once()?;
    }
    for (tag, change) in changes.iter().enumerate() {
        let next = changes[tag + 1..].iter().find(|it| it.name == change.name);
        if let Some(due) = change.due {
            world.check_start(tag, due, next.map(|it| it.at))?;
        }
    }
    let is_idle = |board: &Board| board.scheduler.poll_timeout().is_none();
    match world.pending() == 0 && world.boards.iter().all(is_idle) {
        true => Ok(()),
        false => Err("something is left at the end".into()),
    }
}

#[test]
fn delay_runs_once_and_on_time_through_crashes_and_partitions() {
    campaign(60, play);
}

#[test]
fn either_of_two_boards_runs_the_delay_when_the_other_is_lost() {
    for lost in 0..2 {
        let mut world = ring_of(2);
        world.set(lost, "hall", Some(5 * MINUTE_MS));
        world.run_for(MINUTE_MS);
        let last = world.now;
        world.set(lost, "hall", Some(5 * MINUTE_MS));
        world.run_for(MINUTE_MS);
        world.crash(lost);
        world.run_for(10 * MINUTE_MS);
        world.start(lost);
        world.run_for(20 * MINUTE_MS);
        assert_eq!(
            world.fired(last),
            [300],
            "the board that returns does not run it again"
        );
    }
}

#[test]
fn a_run_that_is_interrupted_is_repeated() {
    let mut world = ring_of(2);
    world.serve = Box::new(|_, _, _, _| (2_000, RunOutcome::Done));
    world.set(0, "hall", Some(1_000));
    world.run_for(1_500);
    world.crash(usize::from(
        world.boards[0].scheduler.run_numbers.is_empty(),
    ));
    world.run_for(MINUTE_MS);
    let again: Vec<bool> = world.begun.iter().map(|(.., it)| it.again).collect();
    assert_eq!(again, [false, true]);
}

#[test]
fn restarts_every_second_are_written_once_in_ten_minutes() {
    let mut world = ring_of(2);
    for second in 0..3_600 {
        world.set(second % 2, "hall", Some(5 * MINUTE_MS));
        world.run_for(1_000);
    }
    assert_eq!((world.boards[0].disk.1, world.boards[1].disk.1), (6, 6));
    assert!(world.begun.is_empty());
}

#[test]
fn overdue_delay_waits_for_the_second_board_of_three() {
    let mut world = ring_of(3);
    world.set(0, "hall", Some(5 * MINUTE_MS));
    world.run_for(MINUTE_MS);
    (0..3).for_each(|index| world.crash(index));
    world.run_for(60 * MINUTE_MS);
    let start = world.now;
    world.start(0);
    world.run_for(MINUTE_MS);
    assert!(world.fired(start).is_empty());
    world.start(1);
    world.run_for(MINUTE_MS);
    assert_eq!(world.fired(start).len(), 1);
}

#[test]
fn after_a_power_cut_of_the_only_board_a_delay_is_late_within_bounds_and_never_early() {
    // Minutes: the duration, until the restart, without power, and from the restart to the run.
    for (duration, restart, outage, expected) in [
        (5, 4, 1, 7.0),
        (5, 4, 60, 61.0 + 10.0 / 60.0),
        (600, 5, 30, 605.0),
        (600, 500, 30, 610.0),
    ] {
        let mut world = ring_of(1);
        world.set(0, "hall", Some(duration * MINUTE_MS));
        world.run_for(restart * MINUTE_MS);
        let last = world.now;
        world.set(0, "hall", Some(duration * MINUTE_MS));
        world.run_for(MINUTE_MS);
        world.crash(0);
        world.run_for(outage * MINUTE_MS);
        world.start(0);
        world.run_for(700 * MINUTE_MS);
        world.start(0);
        world.run_for(700 * MINUTE_MS);
        assert_eq!(world.fired(last), [f64::round(expected * 60.0) as u64]);
    }
}

#[test]
fn a_cancelled_delay_does_not_return_with_a_board_that_was_offline() {
    for other_names in [0, 600] {
        let mut world = ring_of(2);
        world.set(0, "alarm", Some(MINUTE_MS));
        world.run_for(5_000);
        world.crash(1);
        world.set(0, "alarm", None);
        for name in 0..other_names {
            world.run_for(10);
            world.set(0, &name.to_string(), Some(MINUTE_MS));
            world.set(0, &name.to_string(), None);
        }
        world.run_for(60 * MINUTE_MS);
        world.start(0);
        world.start(1);
        world.run_for(60 * MINUTE_MS);
        assert_eq!((world.begun.len(), world.pending()), (0, 0));
    }
}

#[test]
fn both_sides_of_a_partition_run_a_delay_and_the_later_start_wins() {
    let mut world = ring_of(2);
    let start = world.now;
    world.set(0, "both", Some(20_000));
    world.set(0, "later", Some(MINUTE_MS));
    world.run_for(1_000);
    world.sides[1] = 1;
    (0..2).for_each(|index| world.schedule_detection(index, 3_000));
    world.run_for(29_000);
    world.set(0, "later", Some(MINUTE_MS));
    world.run_for(10_000);
    world.set(1, "later", Some(MINUTE_MS));
    world.sides[1] = 0;
    (0..2).for_each(|index| world.schedule_detection(index, 1_000));
    world.run_for(10 * MINUTE_MS);
    assert_eq!(world.fired(start), [20, 20, 100]);
}

#[test]
fn pending_delays_are_limited_and_names_are_not() {
    let mut world = ring_of(1);
    for round in 0..5 {
        for name in 0..PENDING_MAX {
            world.set(0, &format!("{round}-{name}"), Some(1_000));
        }
        assert_eq!(
            world.try_set(0, "more", Some(1_000), 0),
            Err(DelayError::Full)
        );
        world.set(0, &format!("{round}-0"), Some(1_000));
        world.run_for(5_000);
    }
    assert_eq!(world.begun.len(), 5 * PENDING_MAX);
}
