//! A source, a ring that pulls from it, and the line between them, run step by step.

use std::collections::{BTreeMap, BTreeSet};
use std::future::{Future, poll_fn};
use std::pin::Pin;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use crate::line::{Line, Server, Slot};
use crate::oracle::{self, Oracle, Pass, Scene};
use crate::ring::{Board, Clock, FREEING_DELAY, Mutant, Shared};
use crate::source::Source;
use roundel_base::item::Record;
use roundel_base::member::ClusterId;
use roundel_base::merge;
use roundel_base::object::{BLOCK_BYTES, BucketName, Partial, Stored, key};
use roundel_base::rng::{Rng, seeded};
use roundel_base::site::{CopyProblem, CopyStatus, Share};
use roundel_base::time::{Now, Time};
use roundel_proto::object::Objects;
use roundel_site::machine::copy::{self, Host, Memory, Outcome, Plan, Response, Rules};
use roundel_site::machine::link::LinkError;
use roundel_site::wire::{Origin, Refusal, Request};

/// A pass that takes more steps than this counts as endless.
pub const STEPS_MAX: usize = 1_000_000;

type Task = Pin<Box<dyn Future<Output = (Outcome, Memory)>>>;

/// The exchange between a pass and its world.
#[derive(Default)]
struct Exchange {
    requests: Vec<(Request, Slot)>,
    status: CopyStatus,
}

struct PassHost {
    exchange: Shared<Exchange>,
    clock: Shared<Clock>,
    mutant: Option<Mutant>,
}

impl Host for PassHost {
    fn request(&self, request: Request) -> Response {
        let slot = Slot::default();
        self.exchange.get().requests.push((request, slot.clone()));
        Box::pin(poll_fn(move |_| {
            slot.get().take().map_or(Poll::Pending, Poll::Ready)
        }))
    }

    fn now(&self) -> Now {
        let mut now = self.clock.get().now();
        if self.mutant == Some(Mutant::CountDaysByDate) {
            now.time = Time(now.wall.0 * 1_000);
        }
        now
    }

    fn report(&self, status: &CopyStatus) {
        self.exchange.get().status = status.clone();
    }
}

/// A pass in progress.
struct Running {
    task: Task,
    pass: Pass,
    /// The link on which the pass began has ended.
    is_cut: bool,
    /// The key and offset of each read so far.
    reads: BTreeSet<(String, u64)>,
}

/// A board that makes passes.
#[derive(Default)]
pub struct Keeper {
    /// The outcome of the last pass that ended, and the number of its writes.
    pub last: Option<(Outcome, usize)>,
    exchange: Shared<Exchange>,
    memory: Memory,
    running: Option<Running>,
}

impl Keeper {
    pub fn status(&self) -> CopyStatus {
        self.exchange.get().status.clone()
    }
}

/// Two rings and a copy, or a restore.
pub struct World {
    pub rng: Rng,
    pub clock: Shared<Clock>,
    pub source: Source,
    pub server: Server,
    /// The ring that pulls, and two of its boards.
    pub ring: Board,
    pub keepers: [Keeper; 2],
    pub plan: Plan,
    pub line: Option<Line>,
    pub rates_kib: [u32; 2],
    pub latency: Duration,
    /// The content that may arrive a second time after an interruption, if that is checked.
    pub repeated_bytes_max: Option<u64>,
    pub mutant: Option<Mutant>,
    /// Prints each event.
    pub is_logged: bool,
    oracle: Oracle,
    passes: u64,
    /// The server has lied, so stored blocks may be wrong.
    has_lied: bool,
    /// The end of the content that has arrived of each large object, by key and entity tag.
    arrived: BTreeMap<(String, String), u64>,
}

pub fn bucket(name: &str) -> BucketName {
    BucketName::new(name).unwrap()
}

impl World {
    /// Creates a world without faults, whose share is empty.
    pub fn new(seed: u64, share: &str) -> Self {
        let (clock, share) = (Shared::<Clock>::default(), Share::parse(share).unwrap());
        let rng = |stream| seeded([stream; 32], seed);
        let board = Board::new(&clock, rng(1));
        let rules = Rules {
            old: bucket("home.copy.old"),
            max_bytes: u64::MAX,
            keep_days: 1,
            ring: ClusterId([0; 16]),
            binding: 0,
            acceptance: 0,
            is_converting: false,
        };
        World {
            rng: rng(0),
            source: Source::new(board.clone(), &clock, share.clone()),
            ring: Board::new(&clock, rng(2)),
            keepers: Default::default(),
            plan: Plan {
                origin: Origin::Share(share.clone()),
                target: Share::Bucket(bucket("home.copy")),
                rules: Some(rules),
                restore: Default::default(),
            },
            server: Server {
                board,
                share,
                lie: None,
                is_stale: false,
            },
            clock,
            line: None,
            rates_kib: [1_024; 2],
            latency: Duration::from_millis(40),
            repeated_bytes_max: Some(1 << 20),
            mutant: None,
            is_logged: false,
            oracle: Oracle::default(),
            passes: 0,
            has_lied: false,
            arrived: BTreeMap::new(),
        }
    }

    pub fn log(&self, event: std::fmt::Arguments) {
        if self.is_logged {
            println!(
                "{:>14.6} {event}",
                self.now().since(Time::ZERO).as_secs_f64()
            );
        }
    }

    pub fn now(&self) -> Time {
        self.clock.get().time
    }

    pub fn rules(&mut self) -> &mut Rules {
        self.plan.rules.as_mut().unwrap()
    }

    /// Lets an empty ring restore the copy into the source's share.
    pub fn begin_restore(&mut self, rng: Rng) {
        self.cut();
        let share = self.source.share.clone();
        self.server.board = std::mem::replace(&mut self.ring, Board::new(&self.clock, rng));
        self.server.share = std::mem::replace(&mut self.plan.target, share.clone());
        (self.plan.origin, self.plan.rules) = (Origin::Copy(share), None);
        (self.keepers, self.oracle, self.arrived) = Default::default();
    }

    /// Starts a pass on a board, unless one runs there.
    pub fn start(&mut self, index: usize) {
        if self.keepers[index].running.is_some() {
            return;
        }
        self.log(format_args!("board {index} starts a pass"));
        let (now, mut plan) = (self.now(), self.plan.clone());
        if self.line.is_none() {
            self.line = Some(Line::new(now, self.rates_kib, self.latency));
        }
        self.mutate(&mut plan);
        let keeper = &mut self.keepers[index];
        let host = PassHost {
            exchange: keeper.exchange.clone(),
            clock: self.clock.clone(),
            mutant: self.mutant,
        };
        let objects = Objects::new(self.ring.clone());
        let (status, mut memory) = (keeper.status(), keeper.memory);
        let task = async move {
            let outcome = copy::run(&objects, &host, &plan, status, &mut memory).await;
            (outcome, memory)
        };
        self.passes += 1;
        self.has_lied |= self.server.lie.is_some();
        keeper.running = Some(Running {
            task: Box::pin(task),
            pass: Pass {
                number: self.passes,
                plan: self.plan.clone(),
                began: now,
                is_held: false,
                has_rival: false,
                removable: oracle::half_of(&self.ring.store(), &bucket("home.copy")),
                kept: BTreeSet::new(),
                writes: 0,
            },
            is_cut: false,
            reads: BTreeSet::new(),
        });
        if let [Some(one), Some(other)] = self.keepers.each_mut().map(|it| it.running.as_mut()) {
            (one.pass.has_rival, other.pass.has_rival) = (true, true);
        }
    }

    /// Returns the record of the copy's unfinished object.
    pub fn partial(&self) -> Option<Partial> {
        let (store, record) = (self.ring.store(), key::partial(&bucket("home.copy")));
        store.value(&record).and_then(Partial::from_value)
    }

    fn mutate(&self, plan: &mut Plan) {
        match (self.mutant, &mut plan.rules, self.partial()) {
            (Some(Mutant::SkipRingId), Some(rules), _) => rules.ring = ClusterId([0; 16]),
            (Some(Mutant::ResumeUnderAnotherEtag), _, Some(mut partial)) => {
                if let Some(current) = self.source.current.get(&partial.key) {
                    partial.etag = current.etag.clone();
                    let record = key::partial(&bucket("home.copy"));
                    self.ring.store().set(&record, Some(partial.to_value()));
                }
            }
            _ => {}
        }
    }

    /// Runs one pass on the first board to its end.
    pub fn pass(&mut self) -> Outcome {
        self.start(0);
        assert!((0..STEPS_MAX).any(|_| !self.step()), "a pass does not end");
        self.keepers[0].last.unwrap().0
    }

    /// Does all that is due, and moves the clock on. Returns whether a pass still runs.
    pub fn step(&mut self) -> bool {
        self.clock.get().alarm = None;
        self.step_line();
        let has_requests = [0, 1].map(|index| self.step_keeper(index)).contains(&true);
        assert!(
            self.server.board.store().changes.is_empty(),
            "a response wrote"
        );
        if self.keepers.iter().all(|keeper| keeper.running.is_none()) {
            return false;
        }
        let mut clock = self.clock.get();
        let due = self
            .line
            .as_ref()
            .map(Line::next_time)
            .into_iter()
            .chain(clock.alarm)
            .min();
        if !has_requests {
            clock.time = due.expect("a pass waits for nothing").max(clock.time);
        }
        true
    }

    fn step_line(&mut self) {
        let Some(line) = &mut self.line else {
            return;
        };
        let result = line.step(&self.server, &self.clock, &mut self.rng);
        let is_silent = line.is_silent;
        for (request, bytes) in std::mem::take(&mut line.delivered) {
            self.check_repetition(request, bytes as u64);
        }
        if let Err(error) = result {
            assert!(
                is_silent && error == LinkError::Silent,
                "the link ended: {error}"
            );
            self.cut();
        }
    }

    fn check_repetition(&mut self, request: Request, bytes: u64) {
        if let Request::Read {
            key,
            etag: Some(etag),
            offset,
            ..
        } = request
        {
            let end = self.arrived.entry((key, etag)).or_default();
            // An interruption also loses the part of a block that was on its way.
            let repeated = end.saturating_sub(offset) + BLOCK_BYTES as u64;
            *end = (offset + bytes).max(*end);
            let is_within = self.repeated_bytes_max.is_none_or(|max| repeated <= max);
            assert!(is_within, "up to {repeated} bytes travelled twice");
        }
    }

    /// Polls a pass. Returns whether it has made requests.
    fn step_keeper(&mut self, index: usize) -> bool {
        let Some(mut running) = self.keepers[index].running.take() else {
            return false;
        };
        let polled = running
            .task
            .as_mut()
            .poll(&mut Context::from_waker(Waker::noop()));
        let requests = std::mem::take(&mut self.keepers[index].exchange.get().requests);
        let (has_requests, status) = (!requests.is_empty(), self.keepers[index].status());
        for (request, slot) in requests {
            self.send(&mut running, request, slot);
        }
        self.check_writes(&mut running.pass);
        running.pass.is_held = matches!(status.problem, Some(CopyProblem::Held(_)));
        let Poll::Ready((outcome, memory)) = polled else {
            self.keepers[index].running = Some(running);
            return has_requests;
        };
        self.log(format_args!(
            "board {index} ends its pass: {outcome:?}, {status:?}"
        ));
        if let (Outcome::Whole, Some(rules)) = (outcome, &running.pass.plan.rules) {
            self.oracle.acceptance = rules.acceptance;
        }
        let keeper = &mut self.keepers[index];
        (keeper.memory, keeper.last) = (memory, Some((outcome, running.pass.writes)));
        has_requests
    }

    fn send(&mut self, running: &mut Running, request: Request, slot: Slot) {
        if let Some(rules) = &running.pass.plan.rules
            && self.oracle.bound.is_none_or(|it| it.0 < rules.binding)
        {
            self.oracle.bound = Some((rules.binding, rules.ring));
        }
        if let Request::Read { key, offset, .. } = &request {
            self.log(format_args!("read {key:.40} at {offset}"));
            let is_first = running.reads.insert((key.clone(), *offset));
            let is_honest = !self.has_lied && self.source.history.contains_key(key);
            assert!(
                is_first || !is_honest,
                "{key} was fetched twice in one pass"
            );
        }
        match &mut self.line {
            Some(line) if !running.is_cut => line.request(request, slot),
            _ => *slot.get() = Some(Err(Refusal::Closed)),
        }
    }

    fn check_writes(&mut self, pass: &mut Pass) {
        let changes = std::mem::take(&mut self.ring.store().changes);
        for change in changes {
            let verb = if change.after.is_some() {
                "put"
            } else {
                "remove"
            };
            self.log(format_args!(
                "pass {}: {verb} {:.80}",
                pass.number,
                change.key.as_str()
            ));
            if pass.is_held && key::rest(&change.key, key::PARTIALS).is_some() {
                // A held pass drops an unfinished replacement.
                self.arrived.clear();
            }
            let scene = Scene {
                now: self.now(),
                store: &self.ring.store(),
                source: &self.source,
            };
            self.oracle.check(&scene, pass, &change);
        }
    }

    /// Ends the link.
    pub fn cut(&mut self) {
        self.log(format_args!("the link ends"));
        self.line = None;
        for running in self.keepers.iter_mut().filter_map(|it| it.running.as_mut()) {
            running.is_cut = true;
        }
    }

    /// Makes the line lose all that is sent from now on.
    pub fn silence(&mut self) {
        self.log(format_args!("the line is silent"));
        self.line.iter_mut().for_each(|line| line.is_silent = true);
    }

    /// Restarts a board, which drops its pass and its memory.
    pub fn kill(&mut self, index: usize) {
        self.log(format_args!("board {index} is killed"));
        self.keepers[index] = Keeper::default();
        self.cut();
        self.lose_unstored_blocks();
    }

    /// Stops the passes for so long that their holds expire.
    pub fn stall(&mut self) {
        self.log(format_args!("the boards stall"));
        self.cut();
        self.lose_unstored_blocks();
        let end = self.now() + 2 * FREEING_DELAY;
        self.clock.get().time = end;
        // A ring frees nothing while a board stalls, so the calls under way take effect first.
        self.step();
        self.wait(Duration::ZERO);
    }

    /// Allows for the two blocks that may have arrived while a third was being stored.
    fn lose_unstored_blocks(&mut self) {
        self.repeated_bytes_max = self.repeated_bytes_max.map(|_| 2 << 20);
    }

    /// Lets time pass without a link. Then frees all that may be freed.
    pub fn wait(&mut self, duration: Duration) {
        self.cut();
        let end = self.now() + duration;
        self.clock.get().time = end;
        self.ring.store().free_blocks();
        self.server.board.store().free_blocks();
    }

    /// Checks the content of all objects of the copy.
    pub fn check_content(&self) {
        if let (Share::Bucket(target), Some(rules)) = (&self.plan.target, &self.plan.rules) {
            oracle::check_all(&self.ring.store(), &self.source, target, &rules.old);
        }
    }

    /// Checks that the target has exactly what the source has.
    pub fn check_equal(&self) {
        let (store, current) = (self.ring.store(), &self.source.current);
        let Share::Bucket(target) = &self.plan.target else {
            assert_eq!(store.records.len(), current.len(), "keys are missing");
            let original = self.source.board.store();
            for (key, record) in &store.records {
                let shown = |it: &Record| {
                    let value = merge::shown(it.value.clone().unwrap(), &it.version);
                    (value, merge::kind_of(&it.version))
                };
                assert!(
                    shown(record) == shown(&original.records[key]),
                    "{key} differs"
                );
            }
            return;
        };
        let objects = store.objects(target);
        assert!(objects.keys().eq(current.keys()), "the keys differ");
        for ((key, object), written) in objects.iter().zip(current.values()) {
            assert_eq!(object.etag(), written.etag, "{key} is outdated");
            oracle::check_visible(&store, &self.source, key, object);
        }
    }
}
