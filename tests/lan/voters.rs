//! The voters of strong keys on one to five real boards, with unplugged cables, power cuts, boards
//! that never return, and corrupt disks.

use std::fs;
use std::thread;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::{self, UNAVAILABLE};
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::strong::{RESUME_TIMEOUT, form_ring, wait_for_voters};
use crate::{ROUNDEL, corruption};

/// Seconds that a board may be offline, in the tests that remove one.
const GRACE_SECONDS: u64 = 6;
const REMOVAL_TIMEOUT: Duration = Duration::from_secs(40);
/// Deadline for a spare board to become a voter, which it does after a minute.
const PROMOTION_TIMEOUT: Duration = Duration::from_secs(100);
/// How long a board without a quorum is polled.
const REFUSED_TIME: Duration = Duration::from_secs(12);

/// The acknowledged writes: one key for each step of a test.
#[derive(Default)]
struct AcknowledgedWrites(Vec<String>);

impl AcknowledgedWrites {
    /// Puts a new key, retrying until the board accepts it. Returns the result of the call.
    fn put(&mut self, node: &Node, step: &str) -> Value {
        let key = format!("strong/{step}");
        let put = || {
            let put = node.call("put", json!({"key": key, "value": step}));
            put.map_err(|error| format!("{error:?}"))
        };
        let (answer, took) = wait::until_timed(step, RESUME_TIMEOUT, put);
        println!("{step}: written after {took:?}");
        self.0.push(step.to_owned());
        answer
    }

    /// Asserts that every board serves every acknowledged write.
    fn check(&self, nodes: &[Node]) {
        for node in nodes {
            for step in &self.0 {
                let get = || {
                    let got = node.get(&format!("strong/{step}"));
                    got.map_err(|error| format!("{}: {error:?}", node.name))
                };
                let got = wait::until(step, RESUME_TIMEOUT, get);
                assert_eq!(got, *step, "{}", node.name);
            }
        }
    }
}

/// Asserts that the board commits nothing, and that its error names the `offline` boards and the
/// remedy.
fn assert_no_quorum(node: &Node, offline: &[&str]) {
    let attempt = || {
        let put = node.call("put", json!({"key": "strong/refused", "value": 1}));
        let error = put.expect_err("it cannot decide");
        assert_eq!(error.code, UNAVAILABLE, "{error:?}");
        Ok(error.message)
    };
    // The first errors may come before the board has detected the failure.
    let is_named = || {
        let message: Result<String, String> = attempt();
        let message = message?;
        let has_all = offline.iter().all(|name| message.contains(name));
        let is_complete = has_all && message.contains("nodes --forget");
        is_complete.then_some(()).ok_or(message)
    };
    wait::until("it says what to do", REFUSED_TIME, is_named);
    let pause = Duration::from_millis(200);
    wait::holds("it decides nothing", REFUSED_TIME, pause, || {
        attempt().map(drop)
    });
}

fn index_of(nodes: &[Node], id: &str) -> usize {
    let place = nodes.iter().position(|node| node.id == id);
    place.expect("it is one of them")
}

fn leader(nodes: &[Node]) -> usize {
    let attempt = || {
        let state = nodes[0].call("get_strong_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        let leader = state["leader"].as_str().map(str::to_owned);
        leader.ok_or_else(|| state.to_string())
    };
    index_of(nodes, &wait::until("a leader", RESUME_TIMEOUT, attempt))
}

/// Kills all boards at once and restarts them.
fn cut_the_power<'a>(lab: &'a Lab, nodes: &mut Vec<Node<'a>>) {
    let boards: Vec<usize> = nodes.iter().map(Node::index).collect();
    nodes.iter_mut().for_each(|node| node.kill());
    *nodes = ring::spawn(lab, boards);
    nodes.iter_mut().for_each(Node::wait_ready);
    ring::wait_for_ring(nodes, ring::SETTLE_TIMEOUT);
}

/// Removes a board with `roundel nodes --forget`, as its owner would.
fn remove_board(lab: &Lab, at: &Node, name: &str) {
    let mut forget = process::command(&lab.program);
    forget.args([
        "nodes",
        "--forget",
        name,
        "--node",
        &at.endpoint().to_string(),
    ]);
    let done = at.board().agent().run(move || forget.output());
    let done = done.expect("it is the program");
    assert!(done.status.success(), "{done:?}");
}

/// Kills all boards, and flips a bit near the end of the journal on the `damaged` ones.
fn kill_and_corrupt(lab: &Lab, nodes: &mut [Node], damaged: &[usize], mark: &str) {
    for value in [mark, "after it", "at the end"] {
        let put = json!({"key": "ordinary", "value": value, "consistency": "all"});
        nodes[0].call("put", put).expect("all are there");
    }
    nodes.iter_mut().for_each(|node| node.kill());
    for board in damaged {
        let store = lab.directory().join(format!("data{}/store/db", board + 1));
        corruption::flip_bit(&store, mark);
    }
}

/// Forms a ring with a short grace time.
fn form_with_short_grace<'a>(lab: &'a Lab, boards: usize) -> Vec<Node<'a>> {
    for board in 1..=boards {
        let path = lab.directory().join(format!("n{board}.toml"));
        let text = format!("grace_time_s = {GRACE_SECONDS}\n");
        fs::write(path, text).expect("the lab's directory is there");
    }
    form_ring(lab, boards)
}

#[test]
fn single_voter_commits_before_and_after_power_cut() {
    let lab = Lab::new(ROUNDEL, "voters-1", 1);
    let mut nodes = form_ring(&lab, 1);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    assert_eq!(wait_for_voters(&nodes[0], 1), [nodes[0].id.clone()]);
    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    written.check(&nodes);
}

#[test]
fn of_two_voters_only_the_one_with_casting_vote_commits_alone() {
    let lab = Lab::new(ROUNDEL, "voters-2", 2);
    let mut nodes = form_ring(&lab, 2);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    let order = |nodes: &[Node]| {
        let voters = wait_for_voters(&nodes[0], 2);
        (index_of(nodes, &voters[0]), index_of(nodes, &voters[1]))
    };
    let (first, second) = order(&nodes);
    lab.set_cable(second, false);
    let answer = written.put(&nodes[first], "without the second");
    assert_eq!(answer["degraded"], true, "one card has it: {answer}");
    lab.set_cable(second, true);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    let (first, second) = order(&nodes);
    written.check(&nodes);

    lab.set_cable(first, false);
    assert_no_quorum(&nodes[second], &[&nodes[first].name]);
    written.put(&nodes[first], "the first, alone");
    lab.set_cable(first, true);
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    order(&nodes);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    written.check(&nodes);

    // The first voter's card is lost for good. Once the owner removes it, the second continues.
    let (first, second) = order(&nodes);
    nodes[first].kill();
    assert_no_quorum(&nodes[second], &[&nodes[first].name]);
    remove_board(&lab, &nodes[second], &nodes[first].id);
    nodes.remove(first);
    written.put(&nodes[0], "the second, alone");
    assert_eq!(wait_for_voters(&nodes[0], 1), [nodes[0].id.clone()]);
    written.check(&nodes);
}

#[test]
fn three_voters_survive_one_failure_and_remove_offline_voter() {
    let lab = Lab::new(ROUNDEL, "voters-3", 3);
    let mut nodes = form_with_short_grace(&lab, 3);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 3);
    let victim = leader(&nodes);
    let (next, last) = ((victim + 1) % 3, (victim + 2) % 3);
    lab.set_cable(victim, false);
    written.put(&nodes[next], "without the leader");
    // With two of the three unplugged there is no quorum.
    lab.set_cable(last, false);
    assert_no_quorum(&nodes[next], &[&nodes[last].name]);
    lab.set_cable(victim, true);
    lab.set_cable(last, true);
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    wait_for_voters(&nodes[next], 3);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    wait_for_voters(&nodes[0], 3);
    written.check(&nodes);

    let victim = leader(&nodes);
    let mut killed = nodes.remove(victim);
    killed.kill();
    written.put(&nodes[0], "one is gone");
    let is_removed = || {
        let voters = voters_of(&nodes[0])?;
        let of_these = voters.iter().all(|id| nodes.iter().any(|it| it.id == *id));
        (voters.len() == 2 && of_these)
            .then_some(())
            .ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("the rest vote", REMOVAL_TIMEOUT, is_removed);
    println!("given up, and the rest vote, after {took:?}");
    written.put(&nodes[1], "two are left");
    drop(killed);
    nodes.insert(victim, Node::start(&lab, victim));
    ring::wait_for_ring(&nodes, ring::SETTLE_TIMEOUT);
    wait_for_voters(&nodes[0], 3);
    written.check(&nodes);
}

#[test]
fn two_voters_recover_when_casting_voter_or_both_are_corrupted() {
    let lab = Lab::new(ROUNDEL, "voters-damaged", 2);
    let mut nodes = form_ring(&lab, 2);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    for (epoch, cards) in [(2, 1), (3, 2)] {
        let voters = wait_for_voters(&nodes[0], 2);
        let damaged: Vec<_> = voters[..cards]
            .iter()
            .map(|id| index_of(&nodes, id))
            .collect();
        kill_and_corrupt(
            &lab,
            &mut nodes,
            &damaged,
            &format!("rots on {cards} cards"),
        );
        nodes = form_ring(&lab, 2);
        written.put(&nodes[0], &format!("with {cards} damaged"));
        written.check(&nodes);
        let state = nodes[1].call("get_strong_state", json!({}));
        assert_eq!(state.expect("it is there")["epoch"], epoch);
    }
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn recovery_waits_for_expired_voter_until_owner_removes_it() {
    let lab = Lab::new(ROUNDEL, "voters-awaited", 3);
    let mut nodes = form_with_short_grace(&lab, 3);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 3);
    kill_and_corrupt(&lab, &mut nodes, &[1], "rots on one card");
    let lost = nodes[2].id[..8].to_owned();
    nodes = (0..2).map(|board| Node::start(&lab, board)).collect();
    wait::until("it is given up", REMOVAL_TIMEOUT, || {
        let state = nodes[0].call("get_cluster_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        let boards = state["cluster"]["nodes"].to_string();
        (!boards.contains(&lost)).then_some(()).ok_or(boards)
    });
    assert_no_quorum(&nodes[0], &[&lost]);
    remove_board(&lab, &nodes[0], &lost);
    written.put(&nodes[1], "two are left");
    written.check(&nodes);
}

fn voters_of(node: &Node) -> Result<Vec<String>, String> {
    let state = node.call("get_strong_state", json!({}));
    let state = state.map_err(|error| format!("{error:?}"))?;
    let voters = state["voters"].as_array().cloned().unwrap_or_default();
    let ids = voters.iter().filter_map(Value::as_str).map(str::to_owned);
    Ok(ids.collect())
}

#[test]
fn spare_board_replaces_offline_voter() {
    let lab = Lab::new(ROUNDEL, "voters-4", 4);
    let mut nodes = form_ring(&lab, 4);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    let voters = wait_for_voters(&nodes[0], 3);
    let spare = nodes.iter().position(|node| !voters.contains(&node.id));
    let spare = nodes[spare.expect("one of four")].id.clone();
    let victim = leader(&nodes);
    nodes[victim].kill();
    let left = nodes.remove(victim);
    written.put(&nodes[0], "without the leader");
    let has_vote = || {
        let voters = voters_of(&nodes[0])?;
        let is_done = voters.contains(&spare) && !voters.contains(&left.id);
        is_done.then_some(()).ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("the spare one votes", PROMOTION_TIMEOUT, has_vote);
    println!("the spare one votes after {took:?}");
    // Another board may fail once the old voters no longer count. The change has two steps, so wait
    // for the second.
    thread::sleep(Duration::from_secs(1));
    let victim = leader(&nodes);
    nodes[victim].kill();
    nodes.remove(victim);
    written.put(&nodes[0], "two are left");
    written.check(&nodes);
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn five_voters_survive_two_failures() {
    let lab = Lab::new(ROUNDEL, "voters-5", 5);
    let mut nodes = form_with_short_grace(&lab, 5);
    let mut written = AcknowledgedWrites::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 5);
    let victim = leader(&nodes);
    let other = (victim + 1) % 5;
    lab.set_cable(victim, false);
    lab.set_cable(other, false);
    let next = (victim + 2) % 5;
    written.put(&nodes[next], "without two, the leader among them");
    lab.set_cable(victim, true);
    lab.set_cable(other, true);
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    wait_for_voters(&nodes[0], 5);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    wait_for_voters(&nodes[0], 5);
    written.check(&nodes);

    let victim = leader(&nodes);
    nodes[victim].kill();
    let killed = nodes.remove(victim);
    let is_removed = || {
        let voters = voters_of(&nodes[0])?;
        (voters.len() == 3 && !voters.contains(&killed.id))
            .then_some(())
            .ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("three of the rest vote", REMOVAL_TIMEOUT, is_removed);
    println!("given up, and three of the rest vote, after {took:?}");
    written.put(&nodes[0], "four are left");
    written.check(&nodes);
}
