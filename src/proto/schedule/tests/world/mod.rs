//! A simulation of five schedulers, a network with delays, and a service that runs the due firings.
//!
//! Boards crash, restart and are partitioned. Each detects changes of the others independently, at
//! most three seconds later. A seed always gives the same run. `queue` simulates bursts of writes
//! in the same world, and `delay` named delays.

mod delay;
mod queue;

use std::collections::{BTreeMap, BTreeSet};

use super::super::*;
use super::{WALL_MS, id};
use roundel_base::program::firing::Cause;
use roundel_base::program::{Author, Authority, Definition, Entry, Kind, Slot};
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;

const BOARDS: usize = 5;
const TICK_MS: u64 = 20_000;
const END: Time = Time(300_000_000);
/// No faults are injected and no keys are written after this time.
const CALM: Time = Time(200_000_000);
const KEYS: u64 = 4;
/// The time within which reconnected boards have detected each other.
const FOUND_TIME: Duration = Duration::from_millis(1_100);

/// A bug that is injected on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    None,
    /// The announcement of a run reaches no board.
    BegunNotSent,
    /// A board counts down on its wall clock, which may be set.
    WallClock,
    /// A restarted board considers its timers due.
    FiresAtOnce,
}

pub fn timer(ms: u64, again: bool) -> Schedule {
    Schedule {
        when: When::After { ms, again },
        on: On::One,
        retry: false,
        split: Split::Both,
    }
}

pub fn trigger(prefix: &str) -> Schedule {
    Schedule {
        when: When::Touched {
            prefix: prefix.to_owned(),
            sweep: false,
        },
        ..timer(0, true)
    }
}

/// Builds a program of these rules, defined at `wall_ms`.
pub fn program(rules: &[(&str, Schedule)], wall_ms: u64) -> Program {
    let author = Author {
        by: Authority::Key,
        key: [0; 8],
        board: id(0),
    };
    let entries = rules.iter().map(|(name, schedule)| {
        let slot = Slot {
            shelf: Namespace::Named,
            name: (*name).to_owned(),
        };
        let definition = Definition {
            kind: Kind::Timer,
            author,
            text: String::new(),
            duty: Some(schedule.clone()),
        };
        let version = Version {
            stamp: Stamp::new(wall_ms, 0),
            node: id(0),
        };
        let definition = Some(definition);
        (
            slot,
            Entry {
                version,
                definition,
            },
        )
    });
    Program {
        entries: entries.collect(),
        ..Program::default()
    }
}

enum SimEvent {
    Message(Id, wire::ScheduleMessage),
    /// The board detects the current state of another one.
    Detect(usize),
    Ended(u64, RunOutcome),
    Program,
}

struct Board {
    scheduler: Scheduler,
    start: u64,
    is_up: bool,
    sees: BTreeMap<Id, u64>,
    /// When the board last started.
    started: Time,
    /// The stored bytes, and the number of writes.
    disk: (Bytes, usize),
}

/// The simulated service. Returns the duration in milliseconds and the outcome of a firing on a
/// board.
type Serve = Box<dyn FnMut(&mut Rng, Time, usize, &Firing) -> (u64, RunOutcome)>;

struct World {
    /// The number of boards in the roster, online or not.
    members: usize,
    now: Time,
    rng: Rng,
    mutant: Mutant,
    /// Print each event.
    is_verbose: bool,
    boards: Vec<Board>,
    /// The partition that each board is in.
    sides: [u8; BOARDS],
    /// The number of times that the ring was partitioned.
    era: u32,
    /// The sides of the last partition, and the time until which boards may not know that it has
    /// healed.
    last_partition: ([u8; BOARDS], Time),
    program: Program,
    queue: BTreeMap<(Time, u64), (usize, u64, SimEvent)>,
    /// The arrival time of the last message on each link.
    links: BTreeMap<(Id, usize), Time>,
    counter: u64,
    /// The runs that started, each with its time, era and side.
    begun: Vec<(Time, (u32, u8), Firing)>,
    /// The last version of each key, and when it was written.
    written: BTreeMap<u64, (u64, Time)>,
    /// The offset of each board's wall clock, in milliseconds.
    wall_off_ms: [u64; BOARDS],
    /// A crash also sets some board's wall clock two hours ahead.
    sets_clocks: bool,
    serve: Serve,
    misfires: Vec<Misfire>,
}

/// A fixed placement of keys, regardless of which boards are online.
struct Replicas;

impl Ring for Replicas {
    fn copies(&mut self, key: &Key) -> Vec<Id> {
        let first = usize::from(key.as_str().as_bytes()[0]);
        (0..3)
            .map(|next| id(((first + next) % BOARDS) as u8))
            .collect()
    }
}

/// Simulates a seed. The error describes the failed check.
pub fn run(seed: u64, mutant: Mutant, is_verbose: bool) -> Result<(), String> {
    let care = Schedule {
        retry: true,
        ..trigger("")
    };
    let rules = [
        ("tick", timer(TICK_MS, true)),
        ("watch", trigger("")),
        ("care", care),
    ];
    let mut world = World::new(seed, &rules, mutant, is_verbose);
    world.play(seed.is_multiple_of(3), World::write);
    world.check()
}

/// Fails with the seeds for which `run` returns an error. Runs a tenth of `seeds`, or all with
/// `ROUNDEL_LONG`. `ROUNDEL_SEEDS` sets another number, and `ROUNDEL_SEED` runs one verbosely.
pub fn campaign(seeds: u64, run: impl Fn(u64, bool) -> Result<(), String>) {
    let seeds = std::env::var_os("ROUNDEL_LONG").map_or(seeds.div_ceil(10), |_| seeds);
    let number = |name| std::env::var(name).ok().and_then(|it| it.parse().ok());
    let one: Option<u64> = number("ROUNDEL_SEED");
    let seeds = one.map_or(0..number("ROUNDEL_SEEDS").unwrap_or(seeds), |it| it..it + 1);
    let problems =
        seeds.filter_map(|it| Some(format!("seed {it}: {}", run(it, one.is_some()).err()?)));
    let problems: Vec<String> = problems.collect();
    assert!(
        problems.is_empty(),
        "{}\n  replay: run this test with ROUNDEL_SEED=N and --nocapture",
        problems.join("\n")
    );
}

impl World {
    /// Creates five connected boards with these rules.
    fn new(seed: u64, rules: &[(&str, Schedule)], mutant: Mutant, is_verbose: bool) -> World {
        let mut world = World {
            members: BOARDS,
            now: Time::ZERO,
            rng: seeded([7; 32], seed),
            mutant,
            is_verbose,
            boards: Vec::new(),
            sides: [0; BOARDS],
            era: 0,
            last_partition: ([0; BOARDS], Time::ZERO),
            program: program(rules, WALL_MS),
            queue: BTreeMap::new(),
            links: BTreeMap::new(),
            counter: 0,
            begun: Vec::new(),
            written: BTreeMap::new(),
            wall_off_ms: [0; BOARDS],
            serve: Box::new(|rng, _, _, _| match rng.random_range(0..10) {
                0 => (4_000, RunOutcome::Done),
                _ => (30, RunOutcome::Done),
            }),
            sets_clocks: true,
            misfires: Vec::new(),
        };
        let all: BTreeMap<Id, u64> = (0..BOARDS).map(|it| (id(it as u8), 1)).collect();
        let boards = (0..BOARDS).map(|index| Board {
            scheduler: Scheduler::new(id(index as u8), Time::ZERO),
            start: 1,
            is_up: true,
            sees: all.clone(),
            started: Time::ZERO,
            disk: Default::default(),
        });
        world.boards = boards.collect();
        for index in 0..BOARDS {
            world.detect(index, index);
            world.load_program(index);
        }
        world
    }

    fn log(&self, what: impl FnOnce() -> String) {
        if self.is_verbose {
            println!("{:>11.6} {}", self.now.0 as f64 / 1e6, what());
        }
    }

    fn clock(&self, index: usize) -> Now {
        let wall_ms = WALL_MS + self.now.0 / 1_000 + self.wall_off_ms[index];
        let time = match self.mutant {
            Mutant::WallClock => self.now + Duration::from_millis(self.wall_off_ms[index]),
            _ => self.now,
        };
        Now {
            time,
            wall: WallTime(wall_ms),
        }
    }

    fn schedule(&mut self, after_ms: u64, to: usize, event: SimEvent) {
        self.counter += 1;
        let at = self.now + Duration::from_millis(after_ms);
        let start = self.boards[to].start;
        self.queue.insert((at, self.counter), (to, start, event));
    }

    /// Interleaves faults and client actions until `CALM`, then runs to the end.
    fn play(&mut self, splits: bool, mut client: impl FnMut(&mut World)) {
        let mut fault = Time(self.rng.random_range(5_000_000..25_000_000));
        let mut write = Time(1_000_000);
        while fault.min(write) < END {
            self.run_until(fault.min(write));
            let (next, pause) = if fault <= write {
                self.inject_fault(splits);
                (&mut fault, 8_000_000..30_000_000)
            } else {
                client(self);
                (&mut write, 1_000..3_000_000)
            };
            *next = match self.now >= CALM {
                true => END,
                false => Time(self.now.0 + self.rng.random_range(pause)),
            };
        }
        self.run_until(END);
    }

    fn run_for(&mut self, ms: u64) {
        self.run_until(self.now + Duration::from_millis(ms));
    }

    /// Delivers messages and timeouts.
    fn run_until(&mut self, until: Time) {
        loop {
            let boards = self.boards.iter().enumerate();
            let timeouts = boards.filter(|(_, board)| board.is_up);
            let timeouts = timeouts.filter_map(|(index, board)| {
                let ahead = self.clock(index).time.since(self.now);
                let due = board.scheduler.poll_timeout()?.since(Time::ZERO);
                Some((Time::ZERO + due.saturating_sub(ahead), index))
            });
            let timeout = timeouts.min();
            let arrival = self.queue.first_key_value().map(|((at, _), _)| *at);
            let next = timeout.map(|(at, _)| at).into_iter().chain(arrival);
            self.now = self.now.max(next.fold(until, Time::min));
            if self.now >= until {
                return;
            } else if arrival.is_some_and(|at| at <= self.now) {
                self.deliver_next();
            } else if let Some((_, index)) = timeout {
                let now = self.clock(index);
                self.boards[index]
                    .scheduler
                    .handle_timeout(now, &mut Replicas);
                self.process_outputs(index);
            }
        }
    }

    /// Crashes or restarts a board, partitions or heals the ring, or sets a clock.
    fn inject_fault(&mut self, splits: bool) {
        if self.sides != [0; BOARDS] {
            self.last_partition = (self.sides, self.now + FOUND_TIME);
            self.sides = [0; BOARDS];
            self.log(|| "healed".into());
            (0..BOARDS).for_each(|index| self.schedule_detection(index, 1_000));
        } else if splits && self.now < CALM && self.rng.random_bool(0.3) {
            let side = self.rng.random_range(1..BOARDS);
            self.sides = std::array::from_fn(|index| u8::from(index < side));
            self.era += 1;
            self.log(|| format!("split {:?}", self.sides));
            return (0..BOARDS).for_each(|index| self.schedule_detection(index, 3_000));
        }
        let down = self.boards.iter().position(|board| !board.is_up);
        if let Some(index) = down {
            self.start(index);
        } else if self.now < CALM {
            let index = self.rng.random_range(0..BOARDS);
            self.boards[index].is_up = false;
            self.log(|| format!("{index} dies"));
            self.wall_off_ms[self.counter as usize % BOARDS] +=
                7_200_000 * u64::from(self.sets_clocks);
            if self.rng.random_bool(0.3) {
                // The board restarts before the others have noticed.
                self.start(index);
            }
            self.schedule_detection(index, 3_000);
        }
    }

    fn start(&mut self, index: usize) {
        let now = self.clock(index).time;
        self.log(|| format!("{index} starts"));
        let board = &mut self.boards[index];
        board.start += 1;
        (board.is_up, board.started) = (true, self.now);
        board.scheduler = Scheduler::new(id(index as u8), now);
        board.scheduler.restore(&board.disk.0);
        board.sees = BTreeMap::new();
        self.detect(index, index);
        self.schedule(300, index, SimEvent::Program);
        self.schedule_detection(index, 1_000);
        for other in 0..BOARDS {
            let wait = self.rng.random_range(50..800);
            self.schedule(wait, index, SimEvent::Detect(other));
        }
    }

    /// Makes every board detect a board's state, each after its own delay.
    fn schedule_detection(&mut self, about: usize, ms_max: u64) {
        for index in 0..BOARDS {
            let wait = self.rng.random_range(50..ms_max);
            self.schedule(wait, index, SimEvent::Detect(about));
        }
    }

    fn detect(&mut self, index: usize, about: usize) {
        let now = self.clock(index);
        let other = &self.boards[about];
        let there = (other.is_up && self.sides[about] == self.sides[index]).then_some(other.start);
        let board = &mut self.boards[index];
        match there {
            Some(start) => board.sees.insert(id(about as u8), start),
            None => board.sees.remove(&id(about as u8)),
        };
        let has_majority = board.sees.len() * 2 > self.members;
        let sees = board.sees.clone();
        board
            .scheduler
            .handle_boards(now, sees, has_majority, &mut Replicas);
        self.log(|| format!("{index} finds {about} {there:?}"));
        self.process_outputs(index);
    }

    fn load_program(&mut self, index: usize) {
        let now = self.clock(index);
        let board = &mut self.boards[index];
        board
            .scheduler
            .handle_program(now, &self.program, &mut Replicas);
        if self.mutant == Mutant::FiresAtOnce && board.start > 1 {
            let (slot, _, defined) = self.program.definitions().next().expect("a timer");
            assert_eq!(slot.name, "care");
            let due = wire::TimerProgress {
                name: "tick".into(),
                defined,
                number: u64::MAX / 2,
                left_ms: Some(0),
            };
            let message = wire::ScheduleMessage::Counts(vec![due]);
            board
                .scheduler
                .handle_message(now, id(9), message, &mut Replicas);
        }
        self.process_outputs(index);
    }

    /// A client writes a key at some board.
    fn write(&mut self) {
        let index = self.rng.random_range(0..BOARDS);
        // A board that has not loaded its program serves no clients.
        if !self.boards[index].is_up || self.boards[index].scheduler.is_idle() {
            return;
        }
        self.counter += 1;
        let key = self.rng.random_range(0..KEYS);
        let version = Version {
            stamp: Stamp(self.counter),
            node: id(index as u8),
        };
        let write = wire::KeyChange {
            key: Key::new(&format!("{key}")).expect("a key"),
            version,
            removed: false,
            hops: 0,
        };
        self.written.insert(key, (self.counter, self.now));
        let now = self.clock(index);
        let rules = &mut self.boards[index].scheduler;
        rules.handle_touched(now, CallId(self.counter), write, &mut Replicas);
        self.process_outputs(index);
    }

    fn deliver_next(&mut self) {
        let Some((_, (to, start, event))) = self.queue.pop_first() else {
            return;
        };
        let now = self.clock(to);
        let board = &mut self.boards[to];
        if !board.is_up || board.start != start {
            return;
        }
        match event {
            SimEvent::Message(from, message) => {
                board
                    .scheduler
                    .handle_message(now, from, message, &mut Replicas);
            }
            SimEvent::Detect(about) => return self.detect(to, about),
            SimEvent::Ended(number, ended) => {
                board
                    .scheduler
                    .handle_ran(now, number, ended, &mut Replicas);
            }
            SimEvent::Program => return self.load_program(to),
        }
        self.process_outputs(to);
    }

    fn process_outputs(&mut self, index: usize) {
        let me = id(index as u8);
        self.boards[index].scheduler.check_invariants();
        while let Some(output) = self.boards[index].scheduler.poll() {
            if let Output::Keep(bytes) = &output {
                let disk = &mut self.boards[index].disk;
                *disk = (bytes.clone(), disk.1 + 1);
            }
            let Output::Send(to, message) = output else {
                continue;
            };
            let there = (0..BOARDS).find(|it| id(*it as u8) == to).expect("a board");
            if let (Mutant::BegunNotSent, wire::ScheduleMessage::Begun { number, .. }) =
                (self.mutant, &message)
            {
                let heard = wire::ScheduleMessage::Heard {
                    number: *number,
                    is_taken: false,
                };
                self.schedule(1, index, SimEvent::Message(to, heard));
                continue;
            }
            if !self.boards[there].is_up || self.sides[there] != self.sides[index] {
                continue;
            }
            let wait = Duration::from_micros(self.rng.random_range(100..20_000));
            let last = self.links.entry((me, there)).or_default();
            *last = (self.now + wait).max(*last);
            let (at, start) = (*last, self.boards[there].start);
            self.counter += 1;
            self.log(|| format!("{index} to {there}, at {}: {message:?}", at.0));
            let event = SimEvent::Message(me, message);
            self.queue.insert((at, self.counter), (there, start, event));
        }
        let misfires = std::iter::from_fn(|| self.boards[index].scheduler.poll_misfire());
        self.misfires.extend(misfires);
        while let Some(firing) = self.boards[index].scheduler.poll_due() {
            let (ms, ended) = (self.serve)(&mut self.rng, self.now, index, &firing);
            self.schedule(ms, index, SimEvent::Ended(firing.number, ended));
            if matches!(ended, RunOutcome::Refused | RunOutcome::Postponed) {
                self.log(|| format!("{index} {ended:?} {firing:?}"));
                continue;
            }
            let sides = if self.now < self.last_partition.1 {
                self.last_partition.0
            } else {
                self.sides
            };
            let side = (self.era, sides[index]);
            self.log(|| format!("{index} runs {firing:?}"));
            self.begun.push((self.now, side, firing));
        }
    }
}

/// The checks at the end of a simulation.
impl World {
    /// Checks that each firing started once on each side of a partition, unless it was marked as a
    /// retry.
    fn check_once(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let first = self.begun.iter().filter(|(_, _, it)| !it.again);
        for (at, side, firing) in first {
            if !seen.insert((firing.name.clone(), firing.cause.clone(), *side)) {
                let (name, cause) = (&firing.name, &firing.cause);
                return Err(format!(
                    "{name} began twice, at {}: {cause:?}",
                    at.0 as f64 / 1e6
                ));
            }
        }
        Ok(())
    }

    fn check(&self) -> Result<(), String> {
        self.check_once()?;
        if self.era > 0 {
            // A write during a partition may be reported to no reachable board.
            return Ok(());
        }
        self.check_last_writes()?;
        self.check_ticks()
    }

    /// Checks that the newest version of each key promptly fired the trigger with `retry`.
    fn check_last_writes(&self) -> Result<(), String> {
        for (key, (stamp, written)) in &self.written {
            let mut begun = self.begun.iter().filter(|(_, _, it)| it.name == "care");
            let matches = |cause: &Cause| match cause {
                Cause::Written { version, .. } => version.stamp.0 == *stamp,
                _ => false,
            };
            let at = begun
                .find(|(_, _, it)| matches(&it.cause))
                .map(|(at, ..)| *at);
            let late = at.map(|at| at.since(*written));
            if late.is_none_or(|late| late > Duration::from_secs(9)) {
                let written = written.0 as f64 / 1e6;
                return Err(format!("key {key}, written at {written}: {late:?}"));
            }
        }
        Ok(())
    }

    /// Checks that the timer fired each time, never early, and at most five seconds late.
    fn check_ticks(&self) -> Result<(), String> {
        let ticks = self.begun.iter().filter(|(_, _, it)| it.name == "tick");
        let ticks: Vec<f64> = ticks.map(|(at, ..)| at.0 as f64 / 1e6).collect();
        let period = TICK_MS as f64 / 1e3;
        let mut last = 0.0;
        for at in &ticks {
            let number = ((at + 0.2) / period).floor();
            let late = at - number * period;
            if number <= last || late > 5.0 {
                return Err(format!("firing {number} is {late} s late: {ticks:?}"));
            }
            last = number;
        }
        // A board that crashes while announcing a run leaves a firing that never runs.
        let count = (END.0 as f64 / 1e6 / period) as usize - 3;
        match ticks.len() >= count {
            true => Ok(()),
            false => Err(format!("only {} firings: {ticks:?}", ticks.len())),
        }
    }
}
