//! Strong keys on real boards: counters that nobody loses a step of, a lock around a command, and a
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

/// Boards that are killed and come back, one after the other.
const CYCLES: usize = 8;
const CYCLES_LONG: usize = 200;
/// Writes go on within this of a kill: five times the goal, on a busy machine.
pub const GONE_ON_MAX: Duration = Duration::from_secs(10);
/// Leaders that are told to stop, one after the other.
const STOPS: usize = 3;
/// A write takes no longer while that happens, on a busy machine.
const STOP_TIME_MAX: Duration = Duration::from_millis(700);
const UNMET: i64 = -32_010;

/// Boards that have found each other.
pub fn ring_of(lab: &Lab, boards: usize) -> Vec<Node<'_>> {
    let nodes: Vec<_> = (0..boards).map(|board| Node::start(lab, board)).collect();
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    ring::wait_until_settled(&nodes);
    nodes
}

/// The names of the boards that decide on strong keys, once there are so many.
pub fn wait_for_voters(node: &Node, count: usize) -> Vec<String> {
    let look = || {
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
    wait::until("voters", Duration::from_secs(30), look)
}

/// What a client that counts has seen.
#[derive(Debug, Default)]
struct Count {
    sure: u64,
    /// Steps that nobody has answered for.
    open: u64,
    slowest: Duration,
}

/// Adds one to a number again and again, whichever board there is, and never the same step twice.
fn count(to: &[SocketAddr], stop: &AtomicBool) -> Count {
    let mut count = Count::default();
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
                count.sure += 1;
                count.slowest = count.slowest.max(since.elapsed());
                since = Instant::now();
            }
            Err(error) if error.code == UNMET => {}
            Err(_) => count.open += 1,
        }
    }
    count
}

/// Works under a lock again and again, and writes the lease into a file when it begins and ends.
fn take_turns(to: &[SocketAddr], file: &Path, stop: &AtomicBool) {
    let work = r#"echo $ROUNDEL_LEASE 0 >> "$0"; sleep 0.3; echo $ROUNDEL_LEASE 1 >> "$0""#;
    let turns = to.iter().cycle();
    for at in turns.take_while(|_| !stop.load(Ordering::Relaxed)) {
        let mut lock = process::command(ROUNDEL);
        lock.args(["lock", "turn", "--ttl", "5s", "--wait", "10s", "--node"]);
        lock.args([&at.to_string(), "--", "sh", "-c", work])
            .arg(file);
        // A turn that begins at a dead board fails.
        lock.output().expect("it is the program");
    }
}

/// No holder wrote a line after a later one had begun, and no lease was given twice.
fn assert_one_at_a_time(file: &Path, least: usize) {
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
fn no_step_is_lost_and_no_lock_held_twice_while_boards_are_killed() {
    let lab = Lab::new(ROUNDEL, "strong-count", 3);
    let mut nodes = ring_of(&lab, 3);
    nodes[0]
        .call("put", json!({"key": "strong/a", "value": 1}))
        .expect("it is decided");
    wait_for_voters(&nodes[0], 3);
    let stop = Arc::new(AtomicBool::new(false));
    let to: Vec<_> = nodes.iter().map(Node::endpoint).collect();
    let clients: Vec<_> = (0..3)
        .map(|board| {
            let (agent, stop, mut to) = (lab.board(board).visitor(), stop.clone(), to.clone());
            to.rotate_left(board);
            thread::spawn(move || agent.run(move || count(&to, &stop)))
        })
        .collect();
    let turns = lab.directory().join("turns");
    let holders = [0, 1].map(|board| {
        let (to, turns, stop) = (to.clone(), turns.clone(), stop.clone());
        let agent = lab.board(board).visitor();
        thread::spawn(move || agent.run(move || take_turns(&to, &turns, &stop)))
    });
    let cycles = if wait::is_long() { CYCLES_LONG } else { CYCLES };
    for cycle in 0..cycles {
        thread::sleep(Duration::from_millis(700));
        let board = cycle * 2 % 3;
        nodes[board].kill();
        thread::sleep(Duration::from_millis(1_300));
        nodes[board] = Node::start(&lab, board);
    }
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    stop.store(true, Ordering::Relaxed);
    let counts: Vec<Count> = clients
        .into_iter()
        .map(|it| it.join().expect("it counts"))
        .collect();
    for holder in holders {
        holder.join().expect("it takes turns");
    }
    assert_one_at_a_time(&turns, cycles / 2);
    let got = nodes[1]
        .call("get", json!({"key": "strong/count"}))
        .expect("it is there");
    let number = got["value"].as_u64().expect("a number");
    println!("{number} after {cycles} kills: {counts:?}");
    let sure: u64 = counts.iter().map(|count| count.sure).sum();
    let open: u64 = counts.iter().map(|count| count.open).sum();
    assert!(
        (sure..=sure + open).contains(&number),
        "{number}, {counts:?}"
    );
    assert!(sure > 10 * cycles as u64, "it went on: {counts:?}");
    let slowest = counts.iter().map(|count| count.slowest).max();
    assert!(slowest < Some(GONE_ON_MAX), "{slowest:?}");
}

fn spawn(board: &Board, arguments: &[&str]) -> Child {
    let mut command = process::command(ROUNDEL);
    command.args(arguments).stdout(Stdio::null());
    let spawned = board.agent().run(move || command.spawn());
    spawned.expect("it is the program")
}

#[test]
fn a_lock_goes_to_the_other_board_and_never_has_two_holders() {
    let lab = Lab::new(ROUNDEL, "strong-lock", 3);
    let nodes = ring_of(&lab, 3);
    nodes[0]
        .call("put", json!({"key": "strong/a", "value": 1}))
        .expect("it is decided");
    wait_for_voters(&nodes[0], 3);
    // What the lock guards: whoever comes in says so, and when it goes.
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
        let look = || match lines() {
            lines if lines.len() >= count => Ok(lines),
            lines => Err(format!("{lines:?}")),
        };
        wait::until("lines of the log", Duration::from_secs(40), look)
    };
    let mut first = work(0);
    wait_for(1);
    let mut second = work(1);
    thread::sleep(Duration::from_secs(7));
    assert_eq!(lines().len(), 1, "the first renews it");
    // The holder's cable is out: it ends its work before the other begins.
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
fn a_watch_goes_on_through_the_death_of_its_board() {
    let lab = Lab::new(ROUNDEL, "strong-watch", 3);
    let mut nodes = ring_of(&lab, 3);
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
        let look = || {
            let all = fs::read_to_string(&seen).unwrap_or_default();
            all.contains(text).then_some(()).ok_or(all)
        };
        wait::until(text, Duration::from_secs(30), look)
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
    wait::until("a put", GONE_ON_MAX, put);
    wait_for("3 strong/c");
    watcher.kill().expect("our child");
    watcher.wait().expect("our child");
}

#[test]
fn a_board_that_is_told_to_stop_interrupts_nobody() {
    for boards in [2, 3] {
        let lab = Lab::new(ROUNDEL, &format!("strong-stop-{boards}"), boards);
        for board in 1..=boards {
            let file = lab.directory().join(format!("n{board}.toml"));
            fs::write(file, "on_terminate = \"stop\"\n").expect("a file");
        }
        let mut nodes = ring_of(&lab, boards);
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
            let agent = lab.board(other).visitor();
            let client = thread::spawn(move || agent.run(move || count(&to, &until)));
            thread::sleep(Duration::from_millis(500));
            nodes[stopped].terminate();
            // Without the casting vote it would go on after three seconds, or never.
            thread::sleep(Duration::from_secs(1));
            stop.store(true, Ordering::Relaxed);
            let count = client.join().expect("it counts");
            println!("{boards} boards without {stopped}: {count:?}");
            assert_eq!(count.open, 0, "{count:?}");
            assert!(count.slowest < STOP_TIME_MAX, "{count:?}");
            nodes[stopped] = Node::start(&lab, stopped);
        }
    }
}
