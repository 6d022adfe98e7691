//! Strong keys on real boards: a counter that loses no increment, a lock around a command, and a
//! watch that outlives its board.

use std::fs;
use std::net::SocketAddr;
use std::path::Path;
use std::process::{Child, Stdio};
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::{Node, call};
use roundel_test_support::lab::{Board, Lab, ring};
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::ROUNDEL;

/// Number of times that a board is killed and restarted.
const CYCLES: usize = 8;
const CYCLES_LONG: usize = 200;
/// Deadline for writes to resume after a kill: five times the goal, to allow for a busy machine.
pub const RESUME_TIMEOUT: Duration = Duration::from_secs(10);
/// Number of leaders that are stopped gracefully, one after another.
const STOPS: usize = 3;
/// Longest allowed write during a graceful stop, allowing for a busy machine.
const STOP_TIME_MAX: Duration = Duration::from_millis(700);
const CONDITION_FAILED: i64 = -32_010;

/// Starts `boards` boards and waits until they form a settled ring.
pub fn form_ring(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
    let nodes: Vec<_> = (0..boards).map(|board| Node::start(lab, board)).collect();
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    ring::wait_until_settled(&nodes);
    nodes
}

/// Waits until `count` voters are serving strong keys, and returns their ids.
pub fn wait_for_voters(node: &Node, count: usize) -> Vec<String> {
    let check = || {
        let state = node.call("get_strong_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        let voters = state["voters"].as_array().cloned().unwrap_or_default();
        let ids = voters.iter().filter_map(Value::as_str).map(str::to_owned);
        let ids: Vec<String> = ids.collect();
        match ids.len() == count && state["state"] == "deciding" {
            true => Ok(ids),
            false => Err(state.to_string()),
        }
    };
    wait::until("voters", Duration::from_secs(30), check)
}

/// Results of a client that increments a counter.
#[derive(Debug, Default)]
struct CounterStats {
    acknowledged: u64,
    /// Increments whose outcome is unknown.
    unknown: u64,
    slowest: Duration,
}

/// Increments a counter by compare-and-swap until stopped, rotating through the boards. No
/// increment is sent twice.
fn increment_until(to: &[SocketAddr], stop: &AtomicBool) -> CounterStats {
    let mut count = CounterStats::default();
    let mut since = Instant::now();
    for turn in 0.. {
        let at = to[turn % to.len()];
        if stop.load(Ordering::Relaxed) {
            return count;
        }
        let (number, version) = match call(at, "get", json!({"key": "strong/count"})) {
            Ok(got) => (got["value"].as_u64().unwrap_or(0), got["version"].clone()),
            Err(error) if error.code == -32_004 => (0, Value::Null),
            Err(_) => continue,
        };
        let step = json!({"key": "strong/count", "value": number + 1, "expect": version});
        match call(at, "put", step) {
            Ok(_) => {
                count.acknowledged += 1;
                count.slowest = count.slowest.max(since.elapsed());
                since = Instant::now();
            }
            Err(error) if error.code == CONDITION_FAILED => {}
            Err(_) => count.unknown += 1,
        }
    }
    count
}

/// Repeatedly runs a command under a lock. The command appends its lease to `file` when it begins
/// and when it ends.
fn lock_repeatedly(to: &[SocketAddr], file: &Path, stop: &AtomicBool) {
    let work = r#"echo $ROUNDEL_LEASE 0 >> "$0"; sleep 0.3; echo $ROUNDEL_LEASE 1 >> "$0""#;
    let turns = to.iter().cycle();
    for at in turns.take_while(|_| !stop.load(Ordering::Relaxed)) {
        let mut lock = process::command(ROUNDEL);
        lock.args(["lock", "turn", "--ttl", "5s", "--wait", "10s", "--node"]);
        lock.args([&at.to_string(), "--", "sh", "-c", work])
            .arg(file);
        // An attempt through a dead board is expected to fail.
        lock.output().expect("it is the program");
    }
}

/// Asserts that no lock holder wrote after a later one had begun, and that no lease was granted
/// twice.
fn assert_mutual_exclusion(file: &Path, least: usize) {
    let text = fs::read_to_string(file).expect("somebody had the lock");
    let numbers = |line: &str| {
        line.split(' ')
            .map(|it| it.parse().expect("a number"))
            .collect()
    };
    let lines: Vec<Vec<u64>> = text.lines().map(numbers).collect();
    for pair in lines.windows(2) {
        assert!(pair[0] < pair[1], "two holders: {pair:?}");
    }
    let holders = lines.iter().filter(|line| line[1] == 0).count();
    println!("{holders} holders of a lock, one after the other");
    assert!(holders >= least, "the lock went round: {holders}");
}

#[test]
fn counter_loses_no_increment_and_lock_stays_exclusive_under_kills() {
    let lab = Lab::new(ROUNDEL, "strong-count", 3);
    let mut nodes = form_ring(&lab, 3);
    nodes[0]
        .call("put", json!({"key": "strong/a", "value": 1}))
        .expect("it is decided");
    wait_for_voters(&nodes[0], 3);
    let stop = Arc::new(AtomicBool::new(false));
    let to: Vec<_> = nodes.iter().map(Node::endpoint).collect();
    let clients: Vec<_> = (0..3)
        .map(|board| {
            let (agent, stop, mut to) = (lab.board(board).spawn_agent(), stop.clone(), to.clone());
            to.rotate_left(board);
            thread::spawn(move || agent.run(move || increment_until(&to, &stop)))
        })
        .collect();
    let turns = lab.directory().join("turns");
    let holders = [0, 1].map(|board| {
        let (to, turns, stop) = (to.clone(), turns.clone(), stop.clone());
        let agent = lab.board(board).spawn_agent();
        thread::spawn(move || agent.run(move || lock_repeatedly(&to, &turns, &stop)))
    });
    let cycles = if wait::is_long() { CYCLES_LONG } else { CYCLES };
    for cycle in 0..cycles {
        // A kill can leave a lease without a holder, and each election restarts its time. So the
        // next kill waits until the lock has been taken again.
        let holders = || fs::read_to_string(&turns).map_or(0, |it| it.matches(" 0\n").count());
        let before = holders();
        thread::sleep(Duration::from_millis(700));
        wait::until_true("the lock is taken again", 2 * RESUME_TIMEOUT, || {
            holders() > before
        });
        let board = cycle * 2 % 3;
        nodes[board].kill();
        thread::sleep(Duration::from_millis(1_300));
        nodes[board] = Node::start(&lab, board);
    }
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    stop.store(true, Ordering::Relaxed);
    let counts: Vec<CounterStats> = clients
        .into_iter()
        .map(|it| it.join().expect("it counts"))
        .collect();
    for holder in holders {
        holder.join().expect("it takes turns");
    }
    assert_mutual_exclusion(&turns, cycles);
    let got = nodes[1]
        .call("get", json!({"key": "strong/count"}))
        .expect("it is there");
    let number = got["value"].as_u64().expect("a number");
    println!("{number} after {cycles} kills: {counts:?}");
    let acknowledged: u64 = counts.iter().map(|count| count.acknowledged).sum();
    let unknown: u64 = counts.iter().map(|count| count.unknown).sum();
    assert!(
        (acknowledged..=acknowledged + unknown).contains(&number),
        "{number}, {counts:?}"
    );
    assert!(acknowledged > 10 * cycles as u64, "it went on: {counts:?}");
    let slowest = counts.iter().map(|count| count.slowest).max();
    assert!(slowest < Some(RESUME_TIMEOUT), "{slowest:?}");
}

fn spawn(board: &Board, arguments: &[&str]) -> Child {
    let mut command = process::command(ROUNDEL);
    command.args(arguments).stdout(Stdio::null());
    let spawned = board.agent().run(move || command.spawn());
    spawned.expect("it is the program")
}

#[test]
fn lock_moves_to_waiter_after_holder_is_unplugged_without_overlap() {
    let lab = Lab::new(ROUNDEL, "strong-lock", 3);
    let nodes = form_ring(&lab, 3);
    nodes[0]
        .call("put", json!({"key": "strong/a", "value": 1}))
        .expect("it is decided");
    wait_for_voters(&nodes[0], 3);
    // The critical section logs when it is entered and when it is left.
    let log = lab.directory().join("log");
    let script = format!(
        "trap 'echo $1 out $ROUNDEL_LEASE >> {0}; exit 0' TERM\n\
         echo $1 in $ROUNDEL_LEASE >> {0}\nsleep 60 & wait",
        log.display()
    );
    let file = lab.directory().join("work.sh");
    fs::write(&file, script).expect("a file");
    let file = file.to_str().expect("a path").to_owned();
    let work = |board: usize| {
        let (at, name) = (nodes[board].endpoint().to_string(), board.to_string());
        let lock = ["lock", "backup", "--ttl", "5s", "--wait", "2m", "--node"];
        let command = [&at, "--", "sh", &file, &name];
        spawn(lab.board(board), &[&lock[..], &command[..]].concat())
    };
    let lines = || -> Vec<String> {
        let text = fs::read_to_string(&log).unwrap_or_default();
        text.lines().map(str::to_owned).collect()
    };
    let wait_for = |count: usize| {
        let check = || match lines() {
            lines if lines.len() >= count => Ok(lines),
            lines => Err(format!("{lines:?}")),
        };
        wait::until("lines of the log", Duration::from_secs(40), check)
    };
    let mut first = work(0);
    wait_for(1);
    let mut second = work(1);
    thread::sleep(Duration::from_secs(7));
    assert_eq!(lines().len(), 1, "the first renews it");
    // Unplug the holder. It must end its command before the other one begins.
    lab.set_cable(0, false);
    let lines = wait_for(3);
    let words: Vec<Vec<&str>> = lines.iter().map(|line| line.split(' ').collect()).collect();
    let order: Vec<_> = words.iter().map(|words| (words[0], words[1])).collect();
    assert_eq!(order, [("0", "in"), ("0", "out"), ("1", "in")]);
    let lease = |line: usize| words[line][2].parse::<u64>().expect("a number");
    assert!(lease(2) > lease(0), "a fence: {lines:?}");
    let ended = first.wait().expect("our child");
    assert_eq!(ended.code(), Some(6), "it has lost the lock");
    second.kill().expect("our child");
    second.wait().expect("our child");
    lab.set_cable(0, true);
}

#[test]
fn watch_survives_crash_of_its_board() {
    let lab = Lab::new(ROUNDEL, "strong-watch", 3);
    let mut nodes = form_ring(&lab, 3);
    nodes[1]
        .call("put", json!({"key": "strong/a", "value": 1}))
        .expect("it is decided");
    wait_for_voters(&nodes[1], 3);
    let seen = lab.directory().join("seen");
    let run = format!("cat >> {0}; echo \" $ROUNDEL_KEY\" >> {0}", seen.display());
    let at = nodes[0].endpoint().to_string();
    let watch = ["watch", "strong/", "--node", &at, "--", "sh", "-c", &run];
    let mut watcher = spawn(lab.board(2), &watch);
    let wait_for = |text: &str| {
        let check = || {
            let all = fs::read_to_string(&seen).unwrap_or_default();
            all.contains(text).then_some(()).ok_or(all)
        };
        wait::until(text, Duration::from_secs(30), check)
    };
    wait_for("1 strong/a");
    nodes[1]
        .call("put", json!({"key": "strong/b", "value": 2}))
        .expect("it is decided");
    wait_for("2 strong/b");
    nodes[0].kill();
    let put = || {
        let put = nodes[1].call("put", json!({"key": "strong/c", "value": 3}));
        put.map_err(|error| format!("{error:?}"))
    };
    wait::until("a put", RESUME_TIMEOUT, put);
    wait_for("3 strong/c");
    watcher.kill().expect("our child");
    watcher.wait().expect("our child");
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn graceful_leader_stop_does_not_interrupt_writes() {
    for boards in [2, 3] {
        let lab = Lab::new(ROUNDEL, &format!("strong-stop-{boards}"), boards);
        let mut nodes = form_ring(&lab, boards);
        nodes[0]
            .call("put", json!({"key": "strong/count", "value": 0}))
            .expect("it is decided");
        for _ in 0..STOPS {
            wait_for_voters(&nodes[0], boards);
            let state = nodes[0].call("get_strong_state", json!({}));
            let leader = state.expect("it decides")["leader"].clone();
            let leads = |node: &Node| leader == node.id.as_str();
            let stopped = nodes.iter().position(leads).expect("a board leads");
            let other = (stopped + 1) % boards;
            let stop = Arc::new(AtomicBool::new(false));
            let (to, until) = ([nodes[other].endpoint()], stop.clone());
            let agent = lab.board(other).spawn_agent();
            let client = thread::spawn(move || agent.run(move || increment_until(&to, &until)));
            thread::sleep(Duration::from_millis(500));
            nodes[stopped].terminate();
            // Without a handoff of the casting vote, writes would resume after three seconds, or
            // never.
            thread::sleep(Duration::from_secs(1));
            stop.store(true, Ordering::Relaxed);
            let count = client.join().expect("it counts");
            println!("{boards} boards without {stopped}: {count:?}");
            assert_eq!(count.unknown, 0, "{count:?}");
            assert!(count.slowest < STOP_TIME_MAX, "{count:?}");
            nodes[stopped] = Node::start(&lab, stopped);
        }
    }
}
