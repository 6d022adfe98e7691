//! Row 14: the time until twenty-nine boards have logged the failure of a killed thirtieth,
//! compared with serf. Also checks that no board is declared dead during five minutes with all
//! cores busy.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel::base::id::Id;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};

use crate::ROUNDEL;
use crate::fault::Fault;
use crate::figure::{Figure, Figures};
use crate::goal::Goal;
use crate::lan::{
    BOARDS, FORM_TIME_MAX, Log, Storage, catch_panic, form_ring, keyed_lab, time_until_logged,
};
use crate::row::{Context, Row, rotated};
use crate::serf::{self, Serf};

const NUMBER: u32 = 14;
const ALL: (&str, &str) = ("kill known by all", "s");
const P99: (&str, &str) = ("kill known, p99 of boards", "s");
const FALSE_POSITIVES: (&str, &str) = ("declared dead by mistake, all cores busy", "");
/// Kills per repetition.
const KILLS: usize = 2;
/// Timeout for all boards to detect a failure, for roundel and serf alike.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(60);

pub const ROW: Row = Row {
    numbers: &[NUMBER],
    name: "failure detection in a ring of 30",
    run,
    goals: &[
        Goal::at_most(NUMBER, ALL.0, 0.2, "serf"),
        Goal::within(NUMBER, FALSE_POSITIVES.0, 0.0),
    ],
};

type Measure = fn(&Context) -> Result<Vec<Vec<Duration>>, Fault>;

fn run(context: &Context) -> Result<Vec<Figure>, Fault> {
    let systems: [(&str, Measure); 2] = [("roundel", measure_roundel), ("serf", measure_serf)];
    let mut figures = Figures::default();
    let mut known = [Vec::new(), Vec::new()];
    for rep in context.repetitions() {
        for at in rotated(&[0, 1], rep) {
            let (system, measure) = systems[*at];
            for kill in catch_panic(|| measure(context))? {
                let last = kill.iter().max().copied().unwrap_or_default();
                figures.add(NUMBER, system, ALL, last.as_secs_f64());
                known[*at].extend(kill);
            }
        }
    }
    for ((system, _), mut known) in systems.into_iter().zip(known) {
        known.sort();
        let p99 = known[(known.len() - 1) * 99 / 100];
        figures.add(NUMBER, system, P99, p99.as_secs_f64());
    }
    let false_positives = catch_panic(|| count_false_positives(context))?;
    figures.add(NUMBER, "roundel", FALSE_POSITIVES, false_positives as f64);
    Ok(figures.into_vec())
}

/// The boards to kill, in order.
fn victims() -> impl Iterator<Item = usize> {
    (0..KILLS).map(|kill| (3 + kill * 7) % BOARDS)
}

fn log(lab: &Lab, node: &Node) -> Log {
    Log::from_end(lab.directory().join(format!("{}.log", node.name)))
}

/// Whether `line` reports the board with this short id, or any board for `None`, as offline.
fn reports_offline(line: &str, short: Option<&str>) -> bool {
    line.contains("board offline") && short.is_none_or(|short| line.contains(short))
}

fn measure_roundel(context: &Context) -> Result<Vec<Vec<Duration>>, Fault> {
    let lab = keyed_lab(context, "kill", BOARDS, Storage::Memory);
    let mut nodes = form_ring(&lab, BOARDS);
    let mut kills = Vec::new();
    for board in victims() {
        let at = nodes.iter().position(|node| node.index() == board);
        let mut victim = nodes.swap_remove(at.expect("each board has a node"));
        let short = victim.id.parse::<Id>()?.short();
        let mut logs: Vec<_> = nodes.iter().map(|node| log(&lab, node)).collect();
        let start = Instant::now();
        victim.kill();
        let absent = |line: &str| reports_offline(line, Some(&short));
        kills.push(time_until_logged(
            &mut logs,
            start,
            DETECTION_TIMEOUT,
            absent,
        )?);
        nodes.push(Node::start(&lab, board));
        ring::wait_for_ring(&nodes, FORM_TIME_MAX);
    }
    Ok(kills)
}

fn measure_serf(_: &Context) -> Result<Vec<Vec<Duration>>, Fault> {
    let lab = Lab::in_memory(ROUNDEL, "kill-serf", BOARDS);
    let start = Instant::now();
    let mut agents = Serf::exec_all(&lab, BOARDS)?;
    serf::wait_for_members(&agents, BOARDS, start, FORM_TIME_MAX)?;
    let mut kills = Vec::new();
    for board in victims() {
        let mut logs: Vec<_> = (0..BOARDS)
            .filter(|other| *other != board)
            .map(|other| agents[other].log())
            .collect();
        let name = agents[board].name.clone();
        let start = Instant::now();
        agents[board].kill()?;
        let failed = |line: &str| serf::reports_failure(line, &name);
        kills.push(time_until_logged(
            &mut logs,
            start,
            DETECTION_TIMEOUT,
            failed,
        )?);
        let start = Instant::now();
        let mut back: Vec<_> = (0..BOARDS)
            .filter(|other| *other != board)
            .map(|other| agents[other].log())
            .collect();
        agents[board] = Serf::exec(&lab, board)?;
        let rejoined = |line: &str| serf::reports_join(line, &name);
        time_until_logged(&mut back, start, FORM_TIME_MAX, rejoined)?;
    }
    Ok(kills)
}

/// Keeps every core busy and counts how often a running board is declared dead.
fn count_false_positives(context: &Context) -> Result<usize, Fault> {
    eprintln!("  all cores busy");
    let lab = keyed_lab(context, "busy", BOARDS, Storage::Memory);
    let mut nodes = form_ring(&lab, BOARDS);
    let mut logs: Vec<_> = nodes.iter().map(|node| log(&lab, node)).collect();
    let stop = Arc::new(AtomicBool::new(false));
    let cores = thread::available_parallelism()?.get();
    let spin = |stop: Arc<AtomicBool>| {
        move || {
            while !stop.load(Ordering::Relaxed) {
                std::hint::spin_loop();
            }
        }
    };
    let spinning: Vec<_> = (0..cores)
        .map(|_| thread::spawn(spin(stop.clone())))
        .collect();
    thread::sleep(context.idle / 2);
    stop.store(true, Ordering::Relaxed);
    for thread in spinning {
        thread
            .join()
            .map_err(|_| Fault::new("a thread that spins panicked"))?;
    }
    if let Some(node) = nodes
        .iter_mut()
        .find_map(|node| (!node.is_running()).then_some(node))
    {
        return Err(Fault::new(format!(
            "{} has ended: {}",
            node.name,
            node.log()
        )));
    }
    let lines = logs.iter_mut().flat_map(Log::lines);
    Ok(lines.filter(|line| reports_offline(line, None)).count())
}
