//! Boards that stay offline: a majority removes them, a minority never does, and they rejoin
//! without harming the data.

use std::fs;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::{self, Bucket};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;

/// Seconds that a board may be offline before it is removed.
const GRACE_SECONDS: u64 = 6;
/// Deadline for detecting a killed board: five times the goal.
const DETECTION_TIMEOUT: Duration = Duration::from_secs(15);
/// Deadline for a majority to remove an offline board.
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(40);

/// Forms a ring of five boards with a short grace time.
fn form(lab: &Lab) -> Vec<Node<'_>> {
    for board in 1..=5 {
        let path = lab.directory().join(format!("n{board}.toml"));
        let text = format!("grace_time_s = {GRACE_SECONDS}\n");
        fs::write(path, text).expect("the lab's directory is there");
    }
    ring::form(lab, 0..5)
}

#[test]
fn phi_detector_detects_kill_and_tolerates_short_pause() {
    let lab = Lab::new(ROUNDEL, "phi", 5);
    for board in 1..=5 {
        let path = lab.directory().join(format!("n{board}.toml"));
        fs::write(path, "detector = \"phi\"\n").expect("the lab's directory is there");
    }
    let mut nodes = ring::form(&lab, 0..5);
    ring::wait_until_settled(&nodes);
    let ids = ring::ids(&nodes);
    // Let the detector learn the arrival intervals. A pause shorter than its timeout must not count
    // as a failure.
    std::thread::sleep(Duration::from_secs(10));
    nodes[1].set_paused(true);
    std::thread::sleep(Duration::from_millis(600));
    nodes[1].set_paused(false);
    let interval = Duration::from_millis(100);
    wait::holds(
        "a short pause harms nobody",
        Duration::from_secs(5),
        interval,
        || nodes.iter().try_for_each(|node| node.sees_ring(&ids)),
    );
    let mut victim = nodes.remove(3);
    victim.kill();
    let (_, after) = wait::until_timed("the kill is known", DETECTION_TIMEOUT, || {
        let sees = |node: &Node| {
            let members = node.members()?;
            match members.iter().any(|(id, alive)| *id == victim.id && !alive) {
                true => Ok(()),
                false => Err(format!("{} sees it alive", node.name)),
            }
        };
        nodes.iter().try_for_each(sees)
    });
    println!("phi: a kill is known to all of five after {after:?}");
    nodes.push(Node::start(&lab, 3));
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    for node in nodes.iter().filter(|node| node.id != victim.id) {
        let log = node.log();
        let log = log.lines().filter(|line| line.contains("board offline"));
        let others = log.filter(|line| !line.contains(&victim.id[..8]));
        assert_eq!(
            others.count(),
            0,
            "{} declared another board dead",
            node.name
        );
    }
}

/// Checks that the board's roster has `count` entries.
fn has_members(node: &Node, count: usize) -> Result<(), String> {
    match node.members()?.len() {
        found if found == count => Ok(()),
        found => Err(format!("{} has {found} boards, not {count}", node.name)),
    }
}

/// Returns the number of live items, summed over all boards.
fn count_replicas(nodes: &[Node]) -> Result<u64, String> {
    let mut sum = 0;
    for node in nodes {
        let stats = node.call("get_node_stats", json!({}));
        let stats = stats.map_err(|error| format!("{}: {error:?}", node.name))?;
        sum += stats["items"].as_u64().unwrap_or(0);
    }
    Ok(sum)
}

fn has_replicas(nodes: &[Node], count: usize) -> Result<(), String> {
    match count_replicas(nodes)? {
        found if found == count as u64 => Ok(()),
        found => Err(format!("{found} copies, not {count}")),
    }
}

#[test]
fn removed_board_rejoins_without_resurrecting_deleted_keys() {
    let lab = Lab::new(ROUNDEL, "given-up", 5);
    let mut nodes = form(&lab);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 60);
    for i in 0..20 {
        nodes[0]
            .put(&format!("doomed {i}"), "v")
            .expect("five boards take it");
    }
    let wait_replicated = |nodes: &[Node], keys: usize| {
        wait::until_timed("three copies of each", REMOVAL_TIMEOUT, || {
            has_replicas(nodes, 3 * keys)
        })
        .1
    };
    wait_replicated(&nodes, 80);
    let mut killed = nodes.remove(2);
    killed.kill();
    let (_, took) = wait::until_timed("it is given up", REMOVAL_TIMEOUT, || {
        nodes.iter().try_for_each(|node| has_members(node, 4))
    });
    println!("given up {took:?} after the kill, grace time {GRACE_SECONDS} s");
    assert!(took >= Duration::from_secs(GRACE_SECONDS));
    println!(
        "three copies of each again after {:?}",
        wait_replicated(&nodes, 80)
    );
    for i in 0..20 {
        let key = json!({"key": format!("doomed {i}")});
        nodes[i % 4]
            .call("remove", key)
            .expect("four boards take it");
    }
    drop(killed);
    nodes.insert(2, Node::start(&lab, 2));
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    println!(
        "back with three copies of each after {:?}",
        wait_replicated(&nodes, 60)
    );
    bucket.check(&nodes, Duration::from_secs(20));
    bucket.check_scan(&nodes[2]);
    for i in 0..20 {
        for node in &nodes {
            let found = node.get(&format!("doomed {i}")).map_err(|error| error.code);
            assert_eq!(found, Err(ring::NOT_FOUND), "{}, doomed {i}", node.name);
        }
    }
}

#[test]
fn partitioned_minority_removes_no_board_and_rejoins() {
    let lab = Lab::new(ROUNDEL, "minority", 5);
    let nodes = form(&lab);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 60);
    lab.partition(&[&[0, 1, 2], &[3, 4]]);
    wait::until("the majority gives up the two", REMOVAL_TIMEOUT, || {
        nodes[..3].iter().try_for_each(|node| has_members(node, 3))
    });
    wait::holds(
        "the minority gives nobody up",
        Duration::from_secs(2 * GRACE_SECONDS),
        Duration::from_millis(200),
        || nodes[3..].iter().try_for_each(|node| has_members(node, 5)),
    );
    let state = nodes[3].call("get_node_stats", json!({})).expect("it runs");
    let problems = state["problems"].to_string();
    assert!(problems.contains("2 of 5 boards online"), "{problems}");
    bucket.fill(&nodes[..3], 20);
    lab.heal();
    println!(
        "one ring again after {:?}",
        ring::wait_for_ring(&nodes, Duration::from_secs(60))
    );
    bucket.check(&nodes, Duration::from_secs(60));
    bucket.check_scan(&nodes[4]);
}
