//! Ring mode `partial` with real processes. The ring is larger than one neighbourhood, so pointers
//! must be learned, lookups take several hops, and operations are routed to the replicas.

use std::time::{Duration, Instant};

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::lab::ring::{self, Bucket};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;

/// More than the 17 boards of one neighbourhood.
const BOARDS: usize = 20;
/// Number of neighbours that a board knows on each side.
const SIDE: usize = 8;
const FORM_TIMEOUT: Duration = Duration::from_secs(90);

fn start(lab: &Lab, board: usize) -> Node<'_> {
    let start = StartOptions {
        ring_mode: Some("partial"),
        ..StartOptions::on(board)
    };
    Node::spawn(lab, board, start)
}

/// Checks that the board knows exactly its neighbourhood, all online and settled, and that its
/// pointers are correct.
fn sees_neighbourhood(node: &Node, ring: &[String]) -> Result<(), String> {
    let at = ring.iter().position(|id| *id == node.id);
    let at = at.ok_or_else(|| format!("{} is not expected", node.name))?;
    let around = |k: usize| ring[(at + k) % ring.len()].clone();
    let before = ring.len() - SIDE;
    let mut near: Vec<String> = (0..=SIDE).chain(before..ring.len()).map(around).collect();
    near.sort();
    near.dedup();
    let state = node.call("get_cluster_state", json!({}));
    let state = state.map_err(|error| format!("{}: {error:?}", node.name))?;
    let mut alive: Vec<String> = node.members()?.into_iter().map(|(id, _)| id).collect();
    alive.sort();
    let all_online = node.members()?.iter().all(|(_, alive)| *alive);
    let cluster = &state["cluster"];
    if !all_online || alive != near || cluster["settled"] != true || cluster["mode"] != "partial" {
        let known = alive.iter().filter(|id| near.contains(id)).count();
        let all = near.len();
        let settled = &cluster["settled"];
        return Err(format!(
            "{} knows {known} of {all} neighbours, present: {all_online}, settled: {settled}",
            node.name
        ));
    }
    let fingers = node.call("get_ring_fingers", json!({}));
    let fingers = fingers.map_err(|error| format!("{}: {error:?}", node.name))?;
    let id_of = |node: &Value| node["id"].as_str().unwrap_or_default().to_owned();
    let successors = fingers["successors"].as_array().cloned();
    let successors: Vec<String> = successors.unwrap_or_default().iter().map(id_of).collect();
    let expected: Vec<String> = (1..=SIDE).map(around).collect();
    let predecessor = id_of(&fingers["predecessor"]);
    if successors == expected && predecessor == around(ring.len() - 1) {
        return Ok(());
    }
    let distance = |id: &String| (0..ring.len()).find(|k| around(*k) == *id);
    Err(format!(
        "in a ring of {}, the successors are {:?} places ahead, and the predecessor is {:?}",
        ring.len(),
        successors.iter().map(distance).collect::<Vec<_>>(),
        distance(&predecessor)
    ))
}

fn wait_for_ring(nodes: &[Node]) -> Duration {
    let start = Instant::now();
    let mut ring = ring::ids(nodes);
    ring.sort();
    for node in nodes {
        let left = FORM_TIMEOUT.saturating_sub(start.elapsed());
        let what = format!("the neighbourhood of {}", node.name);
        wait::until(&what, left, || sees_neighbourhood(node, &ring));
    }
    start.elapsed()
}

/// Looks up three ids from every board and checks the results. Returns the total and the maximum
/// number of hops.
fn check_lookups(nodes: &[Node]) -> (usize, usize) {
    let (mut hops_max, mut sum) = (0, 0);
    for origin in nodes {
        for target in [&nodes[0], &nodes[nodes.len() / 2], &nodes[nodes.len() - 1]] {
            let found = origin.call("find_ring_successor", json!({"id": target.id}));
            let found = found.unwrap_or_else(|error| panic!("{}: {error:?}", origin.name));
            assert_eq!(found["id"], json!(target.id), "{} looks up", origin.name);
            let hops = found["hops"].as_u64().expect("hops are told") as usize;
            hops_max = hops_max.max(hops);
            sum += hops;
        }
    }
    (sum, hops_max)
}

#[test]
fn partial_ring_of_twenty_keeps_every_key_through_kill_and_leave() {
    let lab = Lab::in_memory(ROUNDEL, "partial", BOARDS);
    let begun = Instant::now();
    let mut nodes: Vec<Node> = (0..BOARDS).map(|board| start(&lab, board)).collect();
    nodes.iter_mut().for_each(Node::wait_ready);
    wait_for_ring(&nodes);
    println!("{BOARDS} boards form in {:?}", begun.elapsed());
    let (hops, hops_max) = check_lookups(&nodes);
    let lookups = BOARDS * 3;
    println!("{lookups} lookups: {hops} hops in all, {hops_max} at most");

    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 4 * BOARDS);
    bucket.check(&nodes, Duration::from_secs(60));
    bucket.check_scan(&nodes[3]);

    let mut killed = nodes.remove(7);
    killed.kill();
    bucket.check(&nodes, Duration::from_secs(60));
    let mut back = start(&lab, 7);
    back.wait_ready();
    nodes.insert(7, back);
    println!("killed board is back after {:?}", wait_for_ring(&nodes));
    bucket.check(&nodes, Duration::from_secs(60));

    let left = nodes.remove(12);
    let answer = left.call("leave_ring", json!({"mode": "orderly"}));
    let answer = answer.unwrap_or_else(|error| panic!("leave: {error:?}"));
    println!("left: {answer}");
    println!("ring closed after {:?}", wait_for_ring(&nodes));
    bucket.check(&nodes, Duration::from_secs(60));
    bucket.check_scan(&nodes[0]);
    println!("{} keys, none lost", bucket.len());
}
