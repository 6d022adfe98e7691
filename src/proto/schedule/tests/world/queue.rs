//! The queues of triggers: bursts of writes, slow and failing runs, overflows, crashes and
//! partitions.

use roundel_base::item::Value;
use roundel_base::program::firing::Change;

use super::*;

/// A change runs within this, whatever happens to one board at a time.
const LATE_MAX: Duration = Duration::from_secs(40);

fn each(retry: bool) -> Schedule {
    let when = When::Changed {
        prefix: String::new(),
        sweep: false,
        each: true,
        expired: true,
    };
    Schedule {
        when,
        retry,
        ..trigger("")
    }
}

/// Creates a world without faults, in which every run takes `ms` and has the outcome that `ended`
/// returns.
fn calm(
    schedule: Schedule,
    ms: u64,
    ended: impl Fn(Time, usize, &Firing) -> RunOutcome + 'static,
) -> World {
    let mut world = World::new(1, &[("t", schedule)], Mutant::None, false);
    world.serve = Box::new(move |_, now, board, firing| (ms, ended(now, board, firing)));
    world.run_for(10_000);
    world
}

fn key_of(firing: &Firing) -> (&str, u64) {
    let (key, version) = firing.cause.key().expect("a key is the cause");
    (key.as_str(), version.stamp.0)
}

impl World {
    /// Writes `bytes` bytes to a key at a board. Returns the timestamp of the write.
    fn put(&mut self, index: usize, key: &str, bytes: usize) -> u64 {
        self.counter += 1;
        let stamp = self.counter;
        let write = wire::KeyChange {
            key: Key::new(key).expect("a key"),
            version: Version {
                stamp: Stamp(stamp),
                node: id(index as u8),
            },
            removed: false,
            hops: 0,
        };
        let value = Value::Binary(vec![stamp as u8; bytes].into());
        self.log(|| format!("{index} takes {key} at {stamp}"));
        let now = self.clock(index);
        let rules = &mut self.boards[index].scheduler;
        rules.handle_wrote(now, CallId(stamp), (write, value), &mut Replicas);
        self.process_outputs(index);
        stamp
    }

    /// The keys and timestamps that a trigger has run for, in order.
    fn ran(&self, name: &str) -> Vec<(&str, u64)> {
        let own = self.begun.iter().filter(|(.., it)| it.name == name);
        own.map(|(.., firing)| key_of(firing)).collect()
    }

    fn count(&self, matches: impl Fn(&Misfire) -> bool) -> usize {
        self.misfires.iter().filter(|it| matches(it)).count()
    }

    fn failures(&self, index: usize) -> u32 {
        self.boards[index].scheduler.views(self.clock(index))[0].failures
    }

    fn check_drained(&self) -> Result<(), String> {
        let mut left = self.boards.iter().flat_map(|it| it.scheduler.runs.iter());
        left.next()
            .map_or(Ok(()), |it| Err(format!("left in a queue: {it:?}")))
    }

    /// Checks that the changes of a key started in the order of their versions, each with its own
    /// value.
    fn check_order(&self, name: &str) -> Result<(), String> {
        let mut last = BTreeMap::new();
        for (at, _, firing) in self.begun.iter().filter(|(.., it)| it.name == name) {
            let (key, stamp) = key_of(firing);
            let value = Change::Written(Value::Binary(vec![stamp as u8].into()));
            let has_value =
                matches!(&firing.cause, Cause::Changed { change, .. } if *change == value);
            if !has_value || last.insert(key, stamp) > Some(stamp) {
                return Err(format!("out of order at {at:?}: {firing:?}"));
            }
        }
        Ok(())
    }

    /// The writes for which a trigger has not begun in time. A later write counts if `is_merged`.
    fn missed<'a>(&self, name: &str, writes: &'a [Write], is_merged: bool) -> Vec<&'a Write> {
        let own = self.begun.iter().filter(|(.., it)| it.name == name);
        let mut begun = BTreeMap::new();
        for (at, _, firing) in own {
            begun.entry(key_of(firing)).or_insert(*at);
        }
        let has_run = |write: &Write| {
            let newest = if is_merged { u64::MAX } else { write.stamp };
            let mut runs = begun.range((&*write.key, write.stamp)..=(&*write.key, newest));
            runs.any(|(_, at)| at.since(write.at) <= LATE_MAX)
        };
        writes.iter().filter(|write| !has_run(write)).collect()
    }
}

#[derive(Debug)]
struct Write {
    key: String,
    stamp: u64,
    at: Time,
}

/// Makes one write or a burst of them, each after the previous one was acknowledged.
fn burst(world: &mut World, writes: &mut Vec<Write>) {
    let count = if world.rng.random_bool(0.15) { 25 } else { 1 };
    for _ in 0..count {
        let index = world.rng.random_range(0..BOARDS);
        let board = &world.boards[index];
        if !board.is_up || world.now < board.started + FOUND_TIME {
            continue;
        }
        // A write that is sent to boards which are already partitioned reaches none of them.
        let side = |it: &Id| {
            (0..BOARDS)
                .find(|other| id(*other as u8) == *it)
                .map(|it| world.sides[it])
        };
        let is_informed = board
            .sees
            .keys()
            .all(|it| side(it) == Some(world.sides[index]));
        let is_healing = world.now < world.last_partition.1;
        let key = world.rng.random_range(0..8).to_string();
        let (stamp, at) = (world.put(index, &key, 1), world.now);
        // A change that only one board holds is lost with that board.
        let replicas = Replicas.copies(&Key::new(&key).expect("a key"));
        let backed = replicas
            .iter()
            .filter(|it| world.boards[index].sees.contains_key(it));
        if is_informed && !is_healing && backed.count() >= 2 {
            writes.push(Write { key, stamp, at });
        }
        world.run_for(21);
    }
}

fn play(seed: u64, is_verbose: bool) -> Result<(), String> {
    let newest = Schedule {
        retry: true,
        ..trigger("")
    };
    let rules = [
        ("each", each(true)),
        ("once", each(false)),
        ("newest", newest),
    ];
    let mut world = World::new(seed, &rules, Mutant::None, is_verbose);
    let splits = seed.is_multiple_of(3);
    let without_engine = (seed % 3 == 1).then_some(seed as usize % BOARDS);
    world.serve = Box::new(move |rng, _, board, _| match rng.random_range(0..50) {
        _ if without_engine == Some(board) => (1, RunOutcome::Refused),
        0 => (100, RunOutcome::Failed),
        1..5 => (50, RunOutcome::Postponed),
        _ => (rng.random_range(5..400), RunOutcome::Done),
    });
    let mut writes = Vec::new();
    world.play(splits, |world| burst(world, &mut writes));
    world.check_once()?;
    if world.era == 0 {
        world.check_order("each")?;
        world.check_order("once")?;
        world.check_drained()?;
    }
    for (name, is_merged) in [("each", false), ("newest", true)] {
        if let Some(write) = world.missed(name, &writes, is_merged).first() {
            return Err(format!("{name} missed {write:?}"));
        }
    }
    // Without `retry`, a run is lost if its board crashes as it starts, and that is recorded.
    let missed = world.missed("once", &writes, false);
    let on_record =
        |it: &Misfire| it.name == "once" && matches!(it.mishap, MisfireReason::Interrupted(_));
    match world.era > 0 || missed.len() <= world.count(on_record) {
        true => Ok(()),
        false => Err(format!("once missed {missed:?}")),
    }
}

#[test]
fn every_change_runs_once_and_in_order_through_crashes_and_partitions() {
    campaign(30, play);
}

#[test]
fn a_burst_counts_as_one_failure_and_delays_no_other_key() {
    let is_failing = |now: Time| now < Time(11_500_000);
    let mut world = calm(trigger(""), 5, move |now, _, _| match is_failing(now) {
        true => RunOutcome::Failed,
        false => RunOutcome::Done,
    });
    for sensor in 0..12 {
        world.put(0, &format!("2/{sensor}"), 1);
        world.run_for(100);
    }
    world.run_for(400);
    assert_eq!((world.ran("t").len(), world.failures(0)), (12, 1));
    for sensor in 0..13 {
        world.put(0, &format!("2/{sensor}"), 1);
    }
    world.run_for(1_000);
    assert_eq!((world.ran("t").len(), world.failures(0)), (25, 0));
}

#[test]
fn a_queue_of_changes_that_all_fail_is_a_series_of_failures() {
    let mut world = calm(each(false), 5, |_, _, _| RunOutcome::Failed);
    for _ in 0..100 {
        world.put(0, "2/sensor", 1);
    }
    world.run_for(20_000);
    assert!(world.failures(0) >= 3, "{}", world.failures(0));
}

#[test]
fn every_board_reports_a_failing_trigger_until_it_succeeds() {
    let fails = |_, _, firing: &_| match key_of(firing).0 {
        "2/good" => RunOutcome::Done,
        _ => RunOutcome::Failed,
    };
    let mut world = calm(trigger(""), 5, fails);
    let failing = |world: &World| {
        let boards = world.boards.iter().enumerate();
        let counts = boards.map(|(index, it)| it.scheduler.failing(world.clock(index)).count());
        counts.sum::<usize>()
    };
    for _ in 0..5 {
        world.put(0, "2/bad", 1);
        world.run_for(20_000);
    }
    assert_eq!(failing(&world), BOARDS);
    world.run_for(3_600_000);
    world.put(0, "2/good", 1);
    world.run_for(1_000);
    assert_eq!(failing(&world), 0);
}

#[test]
fn a_failing_key_delays_only_itself_until_a_method_is_edited() {
    let mut world = calm(trigger(""), 5, |_, _, firing| match key_of(firing).0 {
        "2/bad" => RunOutcome::Failed,
        _ => RunOutcome::Done,
    });
    for _ in 0..100 {
        world.put(0, "2/bad", 1);
        world.put(0, "2/good", 1);
        world.run_for(1_000);
    }
    let count = |world: &World, key| world.ran("t").iter().filter(|it| it.0 == key).count();
    assert_eq!((count(&world, "2/good"), count(&world, "2/bad")), (100, 7));
    assert_eq!(
        world.failures(0),
        7,
        "good runs of other keys do not hide it"
    );
    let mut method = program(&[("m", trigger(""))], WALL_MS).entries;
    for definition in method.values_mut().filter_map(|it| it.definition.as_mut()) {
        (definition.kind, definition.duty) = (Kind::Method, None);
    }
    world.program.entries.extend(method);
    (0..BOARDS).for_each(|index| world.load_program(index));
    world.run_for(100);
    assert_eq!((count(&world, "2/bad"), world.failures(0)), (8, 1));
}

#[test]
fn a_key_that_a_board_has_passed_on_runs_again_without_delay() {
    let mut world = calm(trigger(""), 30, |_, board, _| match board {
        0 => RunOutcome::Refused,
        _ => RunOutcome::Done,
    });
    for round in 1..=2 {
        (0..20).for_each(|key| _ = world.put(3, &format!("2/{key}"), 1));
        world.run_for(8_000);
        assert_eq!(world.ran("t").len(), round * 20);
    }
    world.check_drained().unwrap();
}

#[test]
fn a_parallel_method_runs_four_keys_at_a_time_and_one_change_of_each() {
    let mut world = calm(each(false), 1_000, |_, _, _| RunOutcome::Done);
    let now = world.clock(0);
    world.boards[0]
        .scheduler
        .handle_parallel(now, "t", &mut Replicas);
    for key in ["2a", "2a", "2b", "2c", "2d", "2e"] {
        world.put(0, key, 1);
    }
    world.run_for(500);
    let keys: BTreeSet<&str> = world.ran("t").iter().map(|it| it.0).collect();
    assert_eq!(
        (world.ran("t").len(), keys),
        (4, ["2a", "2b", "2c", "2d"].into())
    );
}

#[test]
fn a_trigger_that_falls_behind_is_reported_before_it_drops_and_until_it_catches_up() {
    let behind = |world: &World| {
        let boards = world.boards.iter().enumerate();
        let views = boards.map(|(index, it)| it.scheduler.behind(world.clock(index)).count());
        views.sum::<usize>()
    };
    // Runs that keep up, runs that start late, and queues that are half full of runs or of bytes.
    for (changes, bytes, run_ms, wait_ms, reports) in [
        (20, 1, 1_000, 35_000, 0),
        (60, 1, 1_000, 35_000, BOARDS),
        (600, 1, 5, 500, BOARDS),
        (3, 500_000, 5, 500, BOARDS),
    ] {
        let mut world = calm(each(false), run_ms, |_, _, _| RunOutcome::Done);
        (0..changes).for_each(|_| _ = world.put(0, "2", bytes));
        world.run_for(wait_ms);
        assert_eq!(behind(&world), reports, "{changes} changes");
        world.run_for(130_000);
        assert_eq!((world.ran("t").len(), behind(&world)), (changes, 0));
    }
}

#[test]
fn a_full_queue_drops_the_newest_changes_and_every_board_reports_it() {
    for (bytes, fit) in [(1, run::TRIGGER_RUNS_MAX), (500_000, 4)] {
        let mut world = calm(each(false), 5, |_, _, _| RunOutcome::Done);
        let overflowed = |world: &World| {
            let boards = world.boards.iter().enumerate();
            let views =
                boards.map(|(index, it)| it.scheduler.overflowed(world.clock(index)).count());
            views.sum::<usize>()
        };
        let stamps: Vec<u64> = (0..fit).map(|_| world.put(0, "2", bytes)).collect();
        assert_eq!(overflowed(&world), 0);
        (0..3).for_each(|_| _ = world.put(0, "2", bytes));
        world.run_for(100_000);
        assert!(world.ran("t").iter().map(|it| it.1).eq(stamps));
        assert_eq!(world.count(|it| it.mishap == MisfireReason::Full), 3);
        assert_eq!(overflowed(&world), BOARDS);
        world.check_drained().unwrap();
        world.run_for(24 * 3_600_000);
        assert_eq!(overflowed(&world), 0);
    }
}

#[test]
fn a_restarted_board_waits_for_the_changes_that_it_has_lost() {
    let mut world = calm(each(true), 1_000, |_, _, _| RunOutcome::Done);
    (0..8).for_each(|_| _ = world.put(3, "2", 1));
    world.run_for(500);
    world.start(0);
    world.run_for(2_000);
    let last = world.put(3, "2", 1);
    world.run_for(20_000);
    world.check_order("t").unwrap();
    assert_eq!(world.ran("t").len(), 10, "the interrupted one runs again");
    assert_eq!(world.ran("t").last(), Some(&("2", last)));
}
