//! Ring formation: 3 and 30 boards at once, a late joiner, an orderly leave, and the time to the
//! first response.

use std::time::{Duration, Instant};

use roundel_test_support::client::Client;
use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::{Node, REQUEST_TIMEOUT, StartOptions};
use roundel_test_support::lab::ring::{self, Bucket};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;

/// Returns the time from the first exec until every board sees all others and has the right
/// successor, as the median over `rounds` fresh labs.
fn time_to_form(boards: usize, rounds: usize, deadline: Duration) -> Duration {
    let mut times = Vec::new();
    for _ in 0..rounds {
        let lab = Lab::in_memory(ROUNDEL, "form", boards);
        let start = Instant::now();
        let mut nodes = ring::spawn(&lab, 0..boards);
        nodes.iter_mut().for_each(Node::wait_ready);
        ring::wait_for_ring(&nodes, deadline);
        times.push(start.elapsed());
    }
    let (median, _) = wait::median_and_p99(times.clone());
    println!("{boards} boards form a ring: median {median:?} of {times:?}");
    median
}

fn rounds() -> usize {
    if wait::is_long() { 5 } else { 3 }
}

#[test]
fn three_boards_form_a_ring() {
    assert!(time_to_form(3, rounds(), Duration::from_secs(15)) <= Duration::from_secs(5));
}

#[test]
fn thirty_boards_started_together_form_a_ring() {
    assert!(time_to_form(30, rounds(), Duration::from_secs(40)) <= Duration::from_secs(10));
}

#[test]
fn late_board_joins_quickly() {
    let lab = Lab::new(ROUNDEL, "late", 6);
    let mut nodes = ring::form(&lab, 0..5);
    let start = Instant::now();
    nodes.push(Node::start(&lab, 5));
    ring::wait_for_ring(&nodes, Duration::from_secs(15));
    println!("a sixth board is in the ring after {:?}", start.elapsed());
    assert!(start.elapsed() <= Duration::from_secs(5));
}

#[test]
fn orderly_leave_loses_nothing() {
    let lab = Lab::new(ROUNDEL, "leave", 5);
    let mut nodes = ring::form(&lab, 0..5);
    let mut bucket = Bucket::default();
    bucket.fill(&nodes, 100);
    while nodes.len() > 2 {
        let mut leaver = nodes.remove(0);
        let left = leaver.call("leave_ring", json!({"mode": "orderly"}));
        let left = left.expect("an orderly leave succeeds in a whole ring");
        assert!(left["transferred"].is_u64(), "{left}");
        let leaver_ids = ring::ids([&leaver]);
        for node in &nodes {
            wait::until(
                "the leaver is out of the roster",
                ring::SETTLE_TIMEOUT,
                || {
                    let members = node.members()?;
                    match members.iter().any(|(id, _)| *id == leaver_ids[0]) {
                        true => Err(format!("{} still lists it", node.name)),
                        false => Ok(()),
                    }
                },
            );
        }
        leaver.kill();
        ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
        bucket.check(&nodes, Duration::from_secs(10));
        bucket.check_scan(&nodes[0]);
    }
}

#[test]
fn first_http_response_comes_soon_after_start() {
    let lab = Lab::new(ROUNDEL, "answer", 1);
    let mut times = Vec::new();
    for _ in 0..5 {
        let mut node = Node::spawn(&lab, 0, StartOptions::on(0));
        let to = (lab.board(0).address(), 38_400).into();
        let answer = wait::until("the first answer", Duration::from_secs(5), || {
            let request = move || Client::new(to, REQUEST_TIMEOUT).get("/healthz");
            lab.board(0)
                .agent()
                .run(request)
                .map_err(|error| error.to_string())
        });
        times.push(node.age());
        assert!(matches!(answer.status, 200 | 503), "{answer:?}");
        node.wait_ready();
        assert!(node.terminate().success());
    }
    let (median, _) = wait::median_and_p99(times.clone());
    println!("exec to first HTTP answer: median {median:?} of {times:?}");
    assert!(median <= Duration::from_millis(250));
}
