//! Five boards with their duties, a network that delays, and a service that runs what is due.
//!
//! Boards die, come back and are split. Each finds out about the others by itself, at most three
//! seconds later. What a seed draws is the same in every run. `queue` plays bursts of writes in
//! the same world, and `delay` named delays.

mod delay;
mod queue;

use std::collections::{BTreeMap, BTreeSet};

use super::super::*;
use super::{WALL_MS, id};
use roundel_base::program::occasion::Cause;
use roundel_base::program::{Author, By, Definition, Entry, Kind, Slot};
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;

const BOARDS: usize = 5;
const TICK_MS: u64 = 20_000;
const END: Time = Time(300_000_000);
/// Nothing happens to boards after this, and no key is written.
const CALM: Time = Time(200_000_000);
const KEYS: u64 = 4;
/// Boards that reach each other again have found that out.
const FOUND_TIME: Duration = Duration::from_millis(1_100);

/// What is wrong with a world on purpose.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mutant {
    None,
    /// Nobody hears that a run begins.
    BegunUntold,
    /// A board counts on its wall clock, which somebody sets.
    WallClock,
    /// A board that comes back thinks its timers due.
    FiresAtOnce,
}

pub fn timer(ms: u64, again: bool) -> Duty {
    Duty {
        when: When::After { ms, again },
        on: On::One,
        retry: false,
        split: Split::Both,
    }
}

pub fn trigger(prefix: &str) -> Duty {
    Duty {
        when: When::Touched {
            prefix: prefix.to_owned(),
            sweep: false,
        },
        ..timer(0, true)
    }
}

/// A program of these duties, defined at that time.
pub fn program(duties: &[(&str, Duty)], wall_ms: u64) -> Program {
    let author = Author {
        by: By::Key,
        key: [0; 8],
        board: id(0),
    };
    let entries = duties.iter().map(|(name, duty)| {
        let slot = Slot {
            shelf: Shelf::Named,
            name: (*name).to_owned(),
        };
        let definition = Definition {
            kind: Kind::Timer,
            author,
            text: String::new(),
            duty: Some(duty.clone()),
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

enum Happening {
    Message(Id, wire::Duty),
    /// The board finds out how another one is.
    Look(usize),
    Ended(u64, Ended),
    Program,
}

struct Board {
    duties: Duties,
    start: u64,
    is_up: bool,
    sees: BTreeMap<Id, u64>,
    /// When it last started.
    started: Time,
    /// What it has stored, and how often it has.
    disk: (Bytes, usize),
}

/// What the service does with an occasion on a board: after how many milliseconds it ends, and how.
type Serve = Box<dyn FnMut(&mut Rng, Time, usize, &Occasion) -> (u64, Ended)>;

struct World {
    now: Time,
    rng: Rng,
    mutant: Mutant,
    /// What happens is printed.
    is_verbose: bool,
    boards: Vec<Board>,
    /// The side of each board.
    sides: [u8; BOARDS],
    /// Counts how often the ring was split.
    era: u32,
    /// The sides that boards were on when they last knew of it, and until when they may not know
    /// that the ring is one again.
    apart: ([u8; BOARDS], Time),
    program: Program,
    queue: BTreeMap<(Time, u64), (usize, u64, Happening)>,
    /// When the last message of one board to another arrives.
    links: BTreeMap<(Id, usize), Time>,
    drawn: u64,
    /// What began: when, and in which era on which side.
    begun: Vec<(Time, (u32, u8), Occasion)>,
    /// The last version of each key, and when it was written.
    written: BTreeMap<u64, (u64, Time)>,
    /// Wall clocks that were set, by milliseconds.
    wall_off_ms: [u64; BOARDS],
    /// A crash also sets some board's wall clock two hours ahead.
    sets_clocks: bool,
    serve: Serve,
    incidents: Vec<Incident>,
}

/// The copies of keys, whoever is there.
struct Copies;

impl Ring for Copies {
    fn copies(&mut self, key: &Key) -> Vec<Id> {
        let first = usize::from(key.as_str().as_bytes()[0]);
        (0..3)
            .map(|next| id(((first + next) % BOARDS) as u8))
            .collect()
    }
}

/// Plays a seed; an error says what was wrong.
pub fn run(seed: u64, mutant: Mutant, is_verbose: bool) -> Result<(), String> {
    let care = Duty {
        retry: true,
        ..trigger("")
    };
    let duties = [
        ("tick", timer(TICK_MS, true)),
        ("watch", trigger("")),
        ("care", care),
    ];
    let mut world = World::new(seed, &duties, mutant, is_verbose);
    world.play(seed.is_multiple_of(3), World::write);
    world.check()
}

/// Fails with the seeds that `run` finds something wrong with. `ROUNDEL_SEEDS` sets their number,
/// and `ROUNDEL_SEED` plays one aloud.
fn campaign(seeds: u64, run: impl Fn(u64, bool) -> Result<(), String>) {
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
    /// Five boards that see each other and have this program.
    fn new(seed: u64, duties: &[(&str, Duty)], mutant: Mutant, is_verbose: bool) -> World {
        let mut world = World {
            now: Time::ZERO,
            rng: seeded([7; 32], seed),
            mutant,
            is_verbose,
            boards: Vec::new(),
            sides: [0; BOARDS],
            era: 0,
            apart: ([0; BOARDS], Time::ZERO),
            program: program(duties, WALL_MS),
            queue: BTreeMap::new(),
            links: BTreeMap::new(),
            drawn: 0,
            begun: Vec::new(),
            written: BTreeMap::new(),
            wall_off_ms: [0; BOARDS],
            serve: Box::new(|rng, _, _, _| match rng.random_range(0..10) {
                0 => (4_000, Ended::Done),
                _ => (30, Ended::Done),
            }),
            sets_clocks: true,
            incidents: Vec::new(),
        };
        let all: BTreeMap<Id, u64> = (0..BOARDS).map(|it| (id(it as u8), 1)).collect();
        let boards = (0..BOARDS).map(|index| Board {
            duties: Duties::new(id(index as u8), Time::ZERO),
            start: 1,
            is_up: true,
            sees: all.clone(),
            started: Time::ZERO,
            disk: Default::default(),
        });
        world.boards = boards.collect();
        for index in 0..BOARDS {
            world.look(index, index);
            world.hand_program(index);
        }
        world
    }

    fn tell(&self, what: impl FnOnce() -> String) {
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

    fn schedule(&mut self, after_ms: u64, to: usize, happening: Happening) {
        self.drawn += 1;
        let at = self.now + Duration::from_millis(after_ms);
        let start = self.boards[to].start;
        self.queue.insert((at, self.drawn), (to, start, happening));
    }

    /// Has faults and clients take turns until the calm, and goes on to the end.
    fn play(&mut self, splits: bool, mut client: impl FnMut(&mut World)) {
        let mut fault = Time(self.rng.random_range(5_000_000..25_000_000));
        let mut write = Time(1_000_000);
        while fault.min(write) < END {
            self.run_until(fault.min(write));
            let (next, pause) = if fault <= write {
                self.befall(splits);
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
                let due = board.duties.poll_timeout()?.since(Time::ZERO);
                Some((Time::ZERO + due.saturating_sub(ahead), index))
            });
            let timeout = timeouts.min();
            let arrival = self.queue.first_key_value().map(|((at, _), _)| *at);
            let next = timeout.map(|(at, _)| at).into_iter().chain(arrival);
            self.now = self.now.max(next.fold(until, Time::min));
            if self.now >= until {
                return;
            } else if arrival.is_some_and(|at| at <= self.now) {
                self.happen();
            } else if let Some((_, index)) = timeout {
                let now = self.clock(index);
                self.boards[index].duties.handle_timeout(now, &mut Copies);
                self.carry_out(index);
            }
        }
    }

    /// A board dies or comes back, the ring is split or healed, or a clock is set.
    fn befall(&mut self, splits: bool) {
        if self.sides != [0; BOARDS] {
            self.apart = (self.sides, self.now + FOUND_TIME);
            self.sides = [0; BOARDS];
            self.tell(|| "healed".into());
            (0..BOARDS).for_each(|index| self.notice(index, 1_000));
        } else if splits && self.now < CALM && self.rng.random_bool(0.3) {
            let side = self.rng.random_range(1..BOARDS);
            self.sides = std::array::from_fn(|index| u8::from(index < side));
            self.era += 1;
            self.tell(|| format!("split {:?}", self.sides));
            return (0..BOARDS).for_each(|index| self.notice(index, 3_000));
        }
        let down = self.boards.iter().position(|board| !board.is_up);
        if let Some(index) = down {
            self.start(index);
        } else if self.now < CALM {
            let index = self.rng.random_range(0..BOARDS);
            self.boards[index].is_up = false;
            self.tell(|| format!("{index} dies"));
            self.wall_off_ms[self.drawn as usize % BOARDS] +=
                7_200_000 * u64::from(self.sets_clocks);
            if self.rng.random_bool(0.3) {
                // Back before the others have noticed.
                self.start(index);
            }
            self.notice(index, 3_000);
        }
    }

    fn start(&mut self, index: usize) {
        let now = self.clock(index).time;
        self.tell(|| format!("{index} starts"));
        let board = &mut self.boards[index];
        board.start += 1;
        (board.is_up, board.started) = (true, self.now);
        board.duties = Duties::new(id(index as u8), now);
        board.duties.restore(&board.disk.0);
        board.sees = BTreeMap::new();
        self.look(index, index);
        self.schedule(300, index, Happening::Program);
        self.notice(index, 1_000);
        for other in 0..BOARDS {
            let wait = self.rng.random_range(50..800);
            self.schedule(wait, index, Happening::Look(other));
        }
    }

    /// The others find out about a board, each in its time.
    fn notice(&mut self, about: usize, ms_max: u64) {
        for index in 0..BOARDS {
            let wait = self.rng.random_range(50..ms_max);
            self.schedule(wait, index, Happening::Look(about));
        }
    }

    fn look(&mut self, index: usize, about: usize) {
        let now = self.clock(index);
        let other = &self.boards[about];
        let there = (other.is_up && self.sides[about] == self.sides[index]).then_some(other.start);
        let board = &mut self.boards[index];
        match there {
            Some(start) => board.sees.insert(id(about as u8), start),
            None => board.sees.remove(&id(about as u8)),
        };
        let has_majority = board.sees.len() * 2 > BOARDS;
        let sees = board.sees.clone();
        board
            .duties
            .handle_boards(now, sees, has_majority, &mut Copies);
        self.tell(|| format!("{index} finds {about} {there:?}"));
        self.carry_out(index);
    }

    fn hand_program(&mut self, index: usize) {
        let now = self.clock(index);
        let board = &mut self.boards[index];
        board.duties.handle_program(now, &self.program, &mut Copies);
        if self.mutant == Mutant::FiresAtOnce && board.start > 1 {
            let (slot, _, defined) = self.program.definitions().next().expect("a timer");
            assert_eq!(slot.name, "care");
            let due = wire::Count {
                name: "tick".into(),
                defined,
                number: u64::MAX / 2,
                left_ms: Some(0),
            };
            let told = wire::Duty::Counts(vec![due]);
            board.duties.handle_message(now, id(9), told, &mut Copies);
        }
        self.carry_out(index);
    }

    /// A client writes a key at some board.
    fn write(&mut self) {
        let index = self.rng.random_range(0..BOARDS);
        // A board that has not read its program serves nobody.
        if !self.boards[index].is_up || self.boards[index].duties.is_idle() {
            return;
        }
        self.drawn += 1;
        let key = self.rng.random_range(0..KEYS);
        let version = Version {
            stamp: Stamp(self.drawn),
            node: id(index as u8),
        };
        let touch = wire::Touch {
            key: Key::new(&format!("{key}")).expect("a key"),
            version,
            removed: false,
            hops: 0,
        };
        self.written.insert(key, (self.drawn, self.now));
        let now = self.clock(index);
        let duties = &mut self.boards[index].duties;
        duties.handle_touched(now, CallId(self.drawn), touch, &mut Copies);
        self.carry_out(index);
    }

    fn happen(&mut self) {
        let Some((_, (to, start, happening))) = self.queue.pop_first() else {
            return;
        };
        let now = self.clock(to);
        let board = &mut self.boards[to];
        if !board.is_up || board.start != start {
            return;
        }
        match happening {
            Happening::Message(from, message) => {
                board.duties.handle_message(now, from, message, &mut Copies);
            }
            Happening::Look(about) => return self.look(to, about),
            Happening::Ended(number, ended) => {
                board.duties.handle_ran(now, number, ended, &mut Copies);
            }
            Happening::Program => return self.hand_program(to),
        }
        self.carry_out(to);
    }

    fn carry_out(&mut self, index: usize) {
        let me = id(index as u8);
        self.boards[index].duties.check_invariants();
        while let Some(output) = self.boards[index].duties.poll() {
            if let Output::Keep(bytes) = &output {
                let disk = &mut self.boards[index].disk;
                *disk = (bytes.clone(), disk.1 + 1);
            }
            let Output::Send(to, message) = output else {
                continue;
            };
            let there = (0..BOARDS).find(|it| id(*it as u8) == to).expect("a board");
            if let (Mutant::BegunUntold, wire::Duty::Begun { number, .. }) = (self.mutant, &message)
            {
                let heard = wire::Duty::Heard {
                    number: *number,
                    is_taken: false,
                };
                self.schedule(1, index, Happening::Message(to, heard));
                continue;
            }
            if !self.boards[there].is_up || self.sides[there] != self.sides[index] {
                continue;
            }
            let wait = Duration::from_micros(self.rng.random_range(100..20_000));
            let last = self.links.entry((me, there)).or_default();
            *last = (self.now + wait).max(*last);
            let (at, start) = (*last, self.boards[there].start);
            self.drawn += 1;
            self.tell(|| format!("{index} to {there}, at {}: {message:?}", at.0));
            let happening = Happening::Message(me, message);
            self.queue
                .insert((at, self.drawn), (there, start, happening));
        }
        let incidents = std::iter::from_fn(|| self.boards[index].duties.poll_incident());
        self.incidents.extend(incidents);
        while let Some(occasion) = self.boards[index].duties.poll_due() {
            let (ms, ended) = (self.serve)(&mut self.rng, self.now, index, &occasion);
            self.schedule(ms, index, Happening::Ended(occasion.number, ended));
            if matches!(ended, Ended::Refused | Ended::Postponed) {
                self.tell(|| format!("{index} {ended:?} {occasion:?}"));
                continue;
            }
            let sides = if self.now < self.apart.1 {
                self.apart.0
            } else {
                self.sides
            };
            let side = (self.era, sides[index]);
            self.tell(|| format!("{index} runs {occasion:?}"));
            self.begun.push((self.now, side, occasion));
        }
    }
}

/// What must hold at the end.
impl World {
    /// Each occasion has begun once on each side of a split, unless it said that it began again.
    fn check_once(&self) -> Result<(), String> {
        let mut seen = BTreeSet::new();
        let first = self.begun.iter().filter(|(_, _, it)| !it.again);
        for (at, side, occasion) in first {
            if !seen.insert((occasion.name.clone(), occasion.cause.clone(), *side)) {
                let (name, cause) = (&occasion.name, &occasion.cause);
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
            // What is written as the ring splits may be told to nobody who is left.
            return Ok(());
        }
        self.check_last_writes()?;
        self.check_ticks()
    }

    /// The newest version of each key has set off the trigger that begins again, soon after.
    fn check_last_writes(&self) -> Result<(), String> {
        for (key, (stamp, written)) in &self.written {
            let mut begun = self.begun.iter().filter(|(_, _, it)| it.name == "care");
            let is_it = |cause: &Cause| match cause {
                Cause::Written { version, .. } => version.stamp.0 == *stamp,
                _ => false,
            };
            let at = begun
                .find(|(_, _, it)| is_it(&it.cause))
                .map(|(at, ..)| *at);
            let late = at.map(|at| at.since(*written));
            if late.is_none_or(|late| late > Duration::from_secs(9)) {
                let written = written.0 as f64 / 1e6;
                return Err(format!("key {key}, written at {written}: {late:?}"));
            }
        }
        Ok(())
    }

    /// The timer has fired each time, never early, and within five seconds of a death.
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
        // A board that dies as it tells others of a run leaves one that never came about.
        let count = (END.0 as f64 / 1e6 / period) as usize - 3;
        match ticks.len() >= count {
            true => Ok(()),
            false => Err(format!("only {} firings: {ticks:?}", ticks.len())),
        }
    }
}
