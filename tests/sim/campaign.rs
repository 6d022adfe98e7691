//! Runs one seed from start to quiescence, and campaigns of many seeds on two threads.

use std::cell::{Cell, RefCell};
use std::panic::{self, AssertUnwindSafe};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, Once};
use std::time::Duration;

use roundel_base::call::{Call, CallError};
use roundel_base::limit;
use roundel_base::time::Time;

use crate::checker;
use crate::fault::{Fault, Faults};
use crate::key::{self, KeyStats};
use crate::mutant::Mutant;
use crate::rng::SimRng;
use crate::script;
use crate::thief;
use crate::world::{SimEvent, World};

/// Start and end of the faults, and end of a run, in virtual seconds.
const NEMESIS_FROM: u64 = 10;
const NEMESIS_UNTIL: u64 = 200;
const END: u64 = 300;
/// Time allowed from the end of all faults until there is one ring.
const ONE_RING_WITHIN: Duration = Duration::from_secs(30);
/// Time for boards to agree on a cluster key by themselves, before the owner gives it to the rest.
const PAIRED_WITHIN: Duration = Duration::from_secs(15);
const EQUAL_WITHIN: Duration = Duration::from_secs(60);
/// Timeout of a request after the faults have ended.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(10);
/// Time for the effects of the last reads to finish.
const SETTLE_TIME: Duration = Duration::from_secs(3);
/// Number of worlds that run in parallel.
const THREADS: usize = 2;

/// The result of one run.
#[derive(Debug)]
pub struct Outcome {
    pub trace: u64,
    pub steps: u64,
    pub operations: usize,
    pub key_stats: KeyStats,
    /// The violated invariant, if any.
    pub violation: Option<String>,
}

/// The totals of a campaign.
#[derive(Debug, Default)]
pub struct Totals {
    pub runs: usize,
    pub steps: u64,
    pub operations: usize,
    pub key_stats: KeyStats,
    pub failures: Vec<(u64, String)>,
}

/// Runs one seed with all faults and cluster key events.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_as(seed, mutant, verbose, World::plan_key_events)
}

/// Runs one seed with a preinstalled cluster key and no key events.
pub fn run_keyed(seed: u64, verbose: bool) -> Outcome {
    run_as(seed, Mutant::None, verbose, |_| ())
}

/// Runs one seed in which an SD card may be restored from a backup.
pub fn run_restored(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_as(seed, mutant, verbose, |world| {
        world.plan_key_events();
        world.plan_restore(seed);
    })
}

/// Runs one seed in a ring of two boards, where the remaining board continues alone. Storage is
/// never damaged, since it may hold the only replica.
pub fn run_pair(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    faults.nodes = 2;
    faults.weights.damage = 0;
    run_with(seed, faults, mutant, verbose, World::plan_key_events)
}

/// A function that runs one seed, given the mutant and whether to print events.
pub type Run = fn(u64, Mutant, bool) -> Outcome;

fn run_as(seed: u64, mutant: Mutant, verbose: bool, draw: impl Fn(&mut World)) -> Outcome {
    let faults = Faults::draw(&mut SimRng::new(seed.rotate_left(32)));
    run_with(seed, faults, mutant, verbose, draw)
}

fn run_with(
    seed: u64,
    faults: Faults,
    mutant: Mutant,
    verbose: bool,
    draw: impl Fn(&mut World),
) -> Outcome {
    run_workload(seed, faults, mutant, verbose, |world| {
        draw(world);
        default_workload(world);
    })
}

/// Runs `workload` in a new world, and reports a panic as a violation.
pub fn run_workload(
    seed: u64,
    faults: Faults,
    mutant: Mutant,
    verbose: bool,
    workload: impl FnOnce(&mut World),
) -> Outcome {
    let mut world = World::new(seed, faults, mutant);
    world.verbose = verbose;
    let violation = catch(|| workload(&mut world));
    let violation =
        violation.map(|message| format!("at {:.6} s: {message}", world.now.0 as f64 / 1e6));
    Outcome {
        trace: world.trace,
        steps: world.steps,
        operations: world.model.operations.len(),
        key_stats: std::mem::take(&mut world.keying.stats),
        violation,
    }
}

fn seconds(seconds: u64) -> Time {
    Time(seconds * 1_000_000)
}

fn default_workload(world: &mut World) {
    world.log(|| format!("{:?}", world.faults));
    world.start_all();
    world.run_until(seconds(NEMESIS_FROM / 2));
    world.start_clients();
    world.run_until(seconds(NEMESIS_FROM));
    world.nemesis_on = true;
    world.schedule(Duration::ZERO, SimEvent::Nemesis);
    world.run_until(seconds(NEMESIS_UNTIL));
    end_faults(world);
    check_quiescent(world);
    world.run_until(seconds(END));
    // Tombstones may be in the middle of collection at any moment.
    let until = world.now + EQUAL_WITHIN;
    wait(world, until, |world| {
        checker::check_placed(world)?;
        checker::check_equal(world)
    });
    check(key::check_keys(world));
}

fn check(result: Result<(), String>) {
    if let Err(violation) = result {
        panic!("{violation}");
    }
}

/// Ends every fault and restarts every board.
pub fn end_faults(world: &mut World) {
    world.nemesis_on = false;
    let quiet = Faults::none(world.faults.nodes);
    world.faults = Faults {
        keys: world.faults.keys,
        think_time: world.faults.think_time,
        ring_mode: world.faults.ring_mode,
        elections: world.faults.elections,
        ..quiet
    };
    world.apply(Fault::Heal);
    for node in 0..world.nodes.len() {
        if world.nodes[node].thief {
            continue;
        }
        world.nodes[node].clock_off_ms = 0;
        if world.mutant != Mutant::SyncSkipped {
            world.apply(Fault::Lie(node, false));
        }
        world.apply(Fault::Full(node, false));
        world.apply(Fault::Slow(node, Duration::ZERO));
        world.resume(node);
        world.replace_unreadable(node);
        world.apply(Fault::Start(node));
    }
}

/// Does what the owner would after the faults, and waits for one ring with equal replicas.
pub fn recover(world: &mut World) {
    world.run_for(Duration::from_secs(5));
    world.clients_on = false;
    // Wait for pending calls first: a read that is concurrent with a write may miss it.
    wait(
        world,
        Time(world.now.0 + REQUEST_TIMEOUT.as_micros() as u64),
        |world| {
            let nodes = world.nodes.iter().filter_map(|node| node.running.as_ref());
            let waiting: usize = nodes.map(|running| running.waiting.len()).sum();
            (waiting == 0)
                .then_some(())
                .ok_or(format!("{waiting} calls wait"))
        },
    );
    let mut healed_at = Time(world.now.0 - 5_000_000);
    if world.keying.plan.is_some() {
        world.run_until(healed_at + PAIRED_WITHIN);
        world.owner_gives_keys();
        healed_at = world.now;
    }
    form_one_ring(world, healed_at);
    // Remove the boards with lost SD cards, as the owner would, and wait until no roster has them.
    for id in std::mem::take(&mut world.lost) {
        let up = world.up();
        if let Some(node) = world.rng.pick(&up) {
            world.request(node, Call::Forget { id }, REQUEST_TIMEOUT);
        }
        let asked = world.now;
        wait(world, asked + REQUEST_TIMEOUT, |world| {
            thief::check_removed(world, &id)
        });
    }
    world.steal_late();
    let removed_at = world.now;
    wait(world, removed_at + EQUAL_WITHIN, |world| {
        checker::check_placed(world)?;
        checker::check_indexed(world)
    });
}

/// Checks the quiescent state: one ring, equal replicas, no acknowledged write lost and no removed
/// key back.
fn check_quiescent(world: &mut World) {
    recover(world);
    // There are no more writes, so the first reply must be correct.
    for key in 0..world.model.keys() {
        let answered = Cell::new(None);
        let until = world.now + REQUEST_TIMEOUT;
        wait(world, until, |world| {
            match script::read_all(world, key)? {
                // A replica that has just started may still be catching up.
                Err(error @ (CallError::Unavailable { .. } | CallError::NotServed { .. })) => {
                    Err(format!("{error:?}"))
                }
                answer => {
                    answered.set(Some(answer));
                    Ok(())
                }
            }
        });
        let answer = answered.take().expect("it waited for one");
        check(world.model.check_final_read(key, &answer));
    }
    // The reads have repaired the values that storage had lost.
    let read = world.now;
    wait(world, read + EQUAL_WITHIN, |world| {
        checker::check_equal(world)
    });
    world.run_for(SETTLE_TIME);
}

fn form_one_ring(world: &mut World, healed_at: Time) {
    // An offline board cannot confirm a handoff. A leaving board therefore waits for the lost board
    // too, until its leave times out.
    let leaving = match !world.lost.is_empty() && checker::is_any_leaving(world) {
        true => limit::LEAVE_TIME_MAX,
        false => Duration::ZERO,
    };
    wait(world, healed_at + ONE_RING_WITHIN + leaving, |world| {
        let ring = checker::check_one_ring(world).and_then(|()| key::check_keys(world));
        if world.now.0.is_multiple_of(1_000_000) {
            world.rejoin();
        }
        ring
    });
}

/// Runs until `condition` holds, and panics if it does not by `until`.
pub fn wait(world: &mut World, until: Time, condition: impl Fn(&mut World) -> Result<(), String>) {
    loop {
        match condition(world) {
            Ok(()) => return,
            Err(violation) if world.now >= until => panic!("not in time: {violation}"),
            Err(_) => world.run_for(Duration::from_millis(100)),
        }
    }
}

/// Runs seeds on two threads until all have run or `failures_max` have failed.
pub fn run_many(seeds: &[u64], run: Run, mutant: Mutant, failures_max: usize) -> Totals {
    let next = AtomicUsize::new(0);
    let stop = AtomicBool::new(false);
    let totals = Mutex::new(Totals::default());
    std::thread::scope(|scope| {
        for _ in 0..THREADS {
            scope.spawn(|| {
                while !stop.load(Ordering::Relaxed) {
                    let index = next.fetch_add(1, Ordering::Relaxed);
                    let Some(&seed) = seeds.get(index) else {
                        return;
                    };
                    let outcome = run(seed, mutant, false);
                    let mut totals = totals.lock().unwrap();
                    totals.runs += 1;
                    totals.steps += outcome.steps;
                    totals.operations += outcome.operations;
                    totals.key_stats.add(&outcome.key_stats);
                    if let Some(violation) = outcome.violation {
                        if mutant == Mutant::None {
                            println!("{}", failure_message(seed, &violation));
                        }
                        totals.failures.push((seed, violation));
                    }
                    if totals.failures.len() >= failures_max {
                        stop.store(true, Ordering::Relaxed);
                    }
                }
            });
        }
    });
    totals.into_inner().unwrap()
}

/// The message for a failing seed, with the command that replays it.
pub fn failure_message(seed: u64, violation: &str) -> String {
    format!(
        "seed {seed} {violation}\n  replay: ROUNDEL_SEED={seed} cargo test --release \
         -p roundel-proto --test sim replay -- --nocapture"
    )
}

thread_local! {
    /// The panic message on this thread, while `catch` is active.
    static CAUGHT: RefCell<Option<String>> = const { RefCell::new(None) };
}

/// Runs a closure and returns its panic message, if it panics.
fn catch(run: impl FnOnce()) -> Option<String> {
    static HOOK: Once = Once::new();
    HOOK.call_once(|| {
        let default_hook = panic::take_hook();
        panic::set_hook(Box::new(move |info| {
            let caught = CAUGHT.with_borrow_mut(|caught| match caught {
                Some(text) => {
                    *text = info.to_string();
                    true
                }
                None => false,
            });
            if !caught {
                default_hook(info);
            }
        }));
    });
    CAUGHT.set(Some(String::new()));
    let result = panic::catch_unwind(AssertUnwindSafe(run));
    let message = CAUGHT.take().unwrap_or_default();
    result.is_err().then_some(message)
}
