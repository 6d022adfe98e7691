//! The fault configuration of a world, and the faults that can be injected at a point in time.

use std::time::Duration;

use roundel_base::member::RingMode;
use roundel_base::strong::Election;

use crate::rng::SimRng;

/// The fault configuration of a world. Probabilities are per million, and pairs of durations are
/// ranges.
#[derive(Clone, Debug)]
pub struct Faults {
    /// Number of boards.
    pub nodes: usize,
    /// Probability that a datagram is lost.
    pub loss: u32,
    /// Probability that a datagram arrives twice.
    pub duplication: u32,
    /// One-way latency of a datagram or frame.
    pub delay: (Duration, Duration),
    /// Probability that a datagram is delayed by `reordering_delay`, so that others overtake it.
    pub reordering: u32,
    pub reordering_delay: (Duration, Duration),
    /// Probability that a stream stalls briefly, as after a lost TCP segment.
    pub stall: u32,
    /// Probability that a discovery hint is lost.
    pub hint_loss: u32,
    pub hint_delay: (Duration, Duration),
    /// Interval between a board's discovery searches.
    pub search: (Duration, Duration),
    /// How late timers fire.
    pub timer_lag: (Duration, Duration),
    /// Latency of a flush.
    pub flush: (Duration, Duration),
    /// Probability that a flush fails (EIO).
    pub flush_error: u32,
    /// Window within which the boards start.
    pub start_spread: Duration,
    /// Interval between injected faults. `None` injects none.
    pub interval: Option<(Duration, Duration)>,
    /// Relative frequency of each kind of injected fault.
    pub weights: Weights,
    /// Offset to which clocks jump. One clock in 2038 and one that is unset can outvote the others.
    pub clock_off_ms: i64,
    /// Interval between client operations.
    pub think_time: (Duration, Duration),
    /// Number of keys in use.
    pub keys: usize,
    /// Mode of the ring.
    pub ring_mode: RingMode,
    /// Election algorithm of the boards with even and with odd indexes.
    pub elections: [Election; 2],
    /// Whether any SD card may be damaged, repeatedly, in rings of any size.
    pub damages_any: bool,
}

/// Relative frequencies of the injected faults.
#[derive(Clone, Debug, Default)]
pub struct Weights {
    pub kill: u32,
    pub power_cut: u32,
    pub pause: u32,
    pub partition: u32,
    pub one_way: u32,
    pub partial: u32,
    pub break_streams: u32,
    pub clock: u32,
    pub full: u32,
    pub slow: u32,
    pub leave: u32,
    pub crash_all: u32,
    /// Faults that destroy a board's replicas. At most one board per run suffers them, unless
    /// `damages_any` is set.
    pub damage: u32,
}

/// A fault injected at a point in time. A `usize` is the index of a board.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Fault {
    /// `kill -9`: the process dies and the system stays up.
    Kill(usize),
    PowerCut(usize),
    Start(usize),
    /// SIGSTOP for the given time.
    Pause(usize, Duration),
    /// Cuts all paths between boards of different groups.
    Partition(Vec<Vec<usize>>),
    /// Cuts the path from the first board to the second.
    Cut(usize, usize),
    /// Restores every path.
    Heal,
    /// Resets every stream between the two boards.
    Break(usize, usize),
    /// Sets the wall clock's offset from the true time, in milliseconds.
    Clock(usize, i64),
    Full(usize, bool),
    /// Sets the extra latency of a flush.
    Slow(usize, Duration),
    /// Sets whether the disk acknowledges flushes without performing them.
    Lie(usize, bool),
    Rot(usize),
    /// Replaces the SD card by a blank one with a new identity.
    LoseCard(usize),
    /// Backs up the board's SD card.
    Copy(usize),
    /// Powers the board off and restores its SD card from the backup.
    PutBack(usize),
    /// Like `Copy` and `PutBack`, for all SD cards at once.
    CopyAll,
    PutAllBack,
    /// Starts another board with a copy of this board's SD card.
    CloneCard(usize),
    Leave(usize),
    /// Asks the first board to join through the second.
    Join(usize, usize),
    /// Gives the board another network address.
    Move(usize),
}

/// Offsets from the world's true time to 1970 and to 2038.
pub const TO_1970_MS: i64 = -1_790_000_000_000;
pub const TO_2038_MS: i64 = 2_147_483_647_000 - 1_790_000_000_000;

fn us(low: u64, high: u64) -> (Duration, Duration) {
    (Duration::from_micros(low), Duration::from_micros(high))
}

fn ms(low: u64, high: u64) -> (Duration, Duration) {
    us(low * 1_000, high * 1_000)
}

impl Faults {
    /// A healthy LAN and healthy disks.
    pub fn none(nodes: usize) -> Faults {
        Faults {
            nodes,
            loss: 0,
            duplication: 0,
            delay: us(150, 900),
            reordering: 0,
            reordering_delay: ms(1, 30),
            stall: 0,
            hint_loss: 0,
            hint_delay: ms(1, 100),
            search: ms(20_000, 40_000),
            timer_lag: us(0, 1_000),
            flush: us(500, 6_000),
            flush_error: 0,
            start_spread: Duration::from_secs(2),
            interval: None,
            weights: Weights::default(),
            clock_off_ms: TO_1970_MS,
            think_time: ms(50, 500),
            keys: 16,
            ring_mode: RingMode::Full,
            elections: [Election::Paxos; 2],
            damages_any: false,
        }
    }

    /// Draws a random configuration. Each kind of fault is enabled by a coin toss, so that worlds
    /// differ in their kinds of faults and not only in timing.
    pub fn draw(rng: &mut SimRng) -> Faults {
        let mut faults = Faults::none(5);
        let mut some = |high: u64| match rng.coin() {
            true => rng.below(high as usize) as u32 + 1,
            false => 0,
        };
        faults.loss = some(40_000);
        faults.duplication = some(40_000);
        faults.reordering = some(100_000);
        faults.stall = some(10_000);
        faults.hint_loss = some(600_000);
        faults.flush_error = some(2_000);
        faults.weights = Weights {
            kill: some(10),
            power_cut: some(10),
            pause: some(10),
            partition: some(10),
            one_way: some(6),
            partial: some(6),
            break_streams: some(4),
            clock: some(4),
            full: some(4),
            slow: some(4),
            leave: some(3),
            crash_all: some(2),
            damage: some(4),
        };
        if rng.coin() {
            faults.delay = us(150, rng.between(1_000, 20_000));
        }
        if rng.coin() {
            faults.flush = us(500, rng.between(6_000, 60_000));
        }
        if rng.coin() {
            faults.timer_lag = us(0, rng.between(1_000, 40_000));
        }
        faults.interval = Some(ms(500, rng.between(4_000, 40_000)));
        if rng.coin() {
            faults.clock_off_ms = TO_2038_MS;
        }
        faults.think_time = ms(20, rng.between(100, 1_000));
        faults.keys = rng.between(2, 32) as usize;
        faults
    }
}
