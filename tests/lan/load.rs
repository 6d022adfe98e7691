//! Rings of thirty boards: failure detection time, false positives under CPU load, and idle cost.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::{Node, call};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::process::Usage;
use roundel_test_support::wait;

use crate::ROUNDEL;

const BOARDS: usize = 30;
/// The number of boards that start at once. It is small, so that each joins the existing ring
/// instead of founding another.
const STARTED_TOGETHER: usize = 4;

/// Returns how long each survivor takes, from now, to see `victim` as offline. Polls all of them in
/// parallel, ten times a second.
fn detection_times(survivors: &[Node], victim: &str, deadline: Duration) -> Vec<Duration> {
    let start = Instant::now();
    let waiting: Vec<_> = survivors
        .iter()
        .map(|node| {
            let (to, victim) = (node.endpoint(), victim.to_owned());
            node.board().agent().submit(move || {
                while start.elapsed() < deadline {
                    let state = call(to, "get_cluster_state", serde_json::json!({}));
                    let nodes = state
                        .ok()
                        .and_then(|state| state["cluster"]["nodes"].as_array().cloned());
                    let sees_alive = |node: &serde_json::Value| {
                        node["hash"] == victim.as_str() && node["alive"] == true
                    };
                    if nodes.is_some_and(|nodes| !nodes.iter().any(sees_alive)) {
                        return Some(start.elapsed());
                    }
                    thread::sleep(Duration::from_millis(100));
                }
                None
            })
        })
        .collect();
    let known = waiting.into_iter().zip(survivors).map(|(waiting, node)| {
        let known = waiting.recv().expect("the agent lives");
        known.unwrap_or_else(|| panic!("{} does not know the kill in {deadline:?}", node.name))
    });
    known.collect()
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn all_thirty_boards_detect_a_kill_quickly() {
    let lab = Lab::new(ROUNDEL, "known", BOARDS);
    let mut nodes = ring::form(&lab, 0..BOARDS);
    let kills = if wait::is_long() { 10 } else { 3 };
    let (mut all, mut last) = (Vec::new(), Vec::new());
    for kill in 0..kills {
        let board = (kill * 7) % BOARDS;
        let position = nodes.iter().position(|node| node.index() == board);
        let mut victim = nodes.remove(position.expect("each board is killed once"));
        victim.kill();
        let known = detection_times(&nodes, &victim.id, Duration::from_secs(40));
        last.push(*known.iter().max().expect("there are survivors"));
        all.extend(known);
        nodes.push(Node::start(&lab, board));
        ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    }
    let (median, worst) = (
        wait::median_and_p99(last.clone()).0,
        wait::median_and_p99(all.clone()).1,
    );
    println!("a kill is known to all 30 after {median:?} (median of {last:?}), p99 {worst:?}");
    assert!(median <= Duration::from_secs(15) && worst <= Duration::from_secs(20));
}

/// Keeps every core busy until it is dropped.
struct CpuLoad {
    stop: Arc<AtomicBool>,
    threads: Vec<thread::JoinHandle<()>>,
}

impl CpuLoad {
    fn start() -> Self {
        let stop = Arc::new(AtomicBool::new(false));
        let cores = thread::available_parallelism().map_or(2, usize::from);
        let spin = |stop: Arc<AtomicBool>| {
            move || {
                while !stop.load(Ordering::Relaxed) {
                    std::hint::spin_loop();
                }
            }
        };
        let threads = (0..cores)
            .map(|_| thread::spawn(spin(stop.clone())))
            .collect();
        CpuLoad { stop, threads }
    }
}

impl Drop for CpuLoad {
    fn drop(&mut self) {
        self.stop.store(true, Ordering::Relaxed);
        for thread in self.threads.drain(..) {
            let _ = thread.join();
        }
    }
}

#[test]
fn no_board_is_declared_offline_while_all_cores_are_busy() {
    let lab = Lab::new(ROUNDEL, "busy", BOARDS);
    // If all boards started at once, they would found several rings. `forming` tests that case.
    let mut nodes = vec![Node::start(&lab, 0)];
    for first in (1..BOARDS).step_by(STARTED_TOGETHER) {
        let mut group = ring::spawn(&lab, first..BOARDS.min(first + STARTED_TOGETHER));
        group.iter_mut().for_each(Node::wait_ready);
        nodes.append(&mut group);
    }
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    ring::wait_until_settled(&nodes);
    let ids = ring::ids(&nodes);
    let busy = CpuLoad::start();
    let duration = Duration::from_secs(if wait::is_long() { 300 } else { 30 });
    let mut turn = 0;
    wait::holds(
        "all are alive",
        duration,
        Duration::from_millis(100),
        || {
            turn += 1;
            nodes[turn % BOARDS].sees_ring(&ids)
        },
    );
    drop(busy);
    // A false positive between two polls would show in the log.
    for node in &nodes {
        let down = node
            .log()
            .lines()
            .find(|line| line.contains("board offline"))
            .map(str::to_owned);
        assert_eq!(down, None, "{} declared somebody dead", node.name);
    }
}

#[test]
fn idle_ring_costs_little_and_writes_nothing() {
    let boards = if wait::is_long() { BOARDS } else { 5 };
    let lab = Lab::new(ROUNDEL, "idle", boards);
    let nodes = ring::form(&lab, 0..boards);
    nodes[0].put("key", "value").expect("the ring is whole");
    let usage = || -> Vec<Usage> { nodes.iter().map(|node| node.usage()).collect() };
    // A board records its first comparison with each of the others, and a round of those takes
    // 50 s. After that, joining is finished once nothing has been written for a while.
    let round_end = Instant::now() + Duration::from_secs(60);
    let (mut last, mut since) = (usage(), Instant::now());
    wait::until(
        "the writing of the start is over",
        Duration::from_secs(120),
        || {
            let present = usage();
            let same = |(a, b): (&Usage, &Usage)| a.write_bytes == b.write_bytes;
            if !present.iter().zip(&last).all(same) {
                (last, since) = (present, Instant::now());
            }
            match since.elapsed() > Duration::from_secs(10) && Instant::now() > round_end {
                true => Ok(()),
                false => Err("they still write".to_owned()),
            }
        },
    );
    let duration = Duration::from_secs(if wait::is_long() { 600 } else { 60 });
    let (before, start) = (usage(), Instant::now());
    wait::holds("nobody ends", duration, Duration::from_secs(1), || Ok(()));
    let (after, elapsed) = (usage(), start.elapsed());
    let cpu = |index: usize| (after[index].cpu - before[index].cpu).as_secs_f64();
    let cpu_max = (0..boards).map(cpu).fold(0.0, f64::max) / elapsed.as_secs_f64() * 100.0;
    let cpu_mean =
        (0..boards).map(cpu).sum::<f64>() / boards as f64 / elapsed.as_secs_f64() * 100.0;
    let most = |of: fn(&Usage) -> u64| after.iter().map(of).max().expect("there are nodes");
    let (rss_max, anon_max) = (most(|it| it.rss_bytes), most(|it| it.anon_bytes));
    let written = |index: usize| after[index].write_bytes - before[index].write_bytes;
    let written_max = (0..boards).map(written).max().expect("there are nodes");
    println!(
        "an idle node of {boards} over {elapsed:?}: {:.1} MB resident at most ({:.1} MB of it no \
         file's), {cpu_mean:.2} % of a core in the mean and {cpu_max:.2} % at most, \
         {written_max} bytes written at most",
        rss_max as f64 / 1e6,
        anon_max as f64 / 1e6
    );
    assert_eq!(written_max, 0);
    assert!(rss_max < 60_000_000 && cpu_max < 1.5);
}
