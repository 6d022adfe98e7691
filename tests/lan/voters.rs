//! Who decides on strong keys, on one, two, three, four and five real boards: one is unplugged, the
//! other is, the power fails for all, one never comes back, cards are damaged.

use std::fs;
use std::thread;
use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::{self, UNAVAILABLE};
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::strong::{GONE_ON_MAX, ring_of, wait_for_voters};
use crate::{ROUNDEL, damage};

/// Seconds a board may be absent where one is given up.
const GRACE_SECONDS: u64 = 6;
const GIVEN_UP_MAX: Duration = Duration::from_secs(40);
/// A spare board takes a vote after a minute.
const SPARE_MAX: Duration = Duration::from_secs(100);
/// Whoever cannot decide is asked for so long.
const REFUSED_TIME: Duration = Duration::from_secs(12);

/// What was acknowledged: a key for each step of a test.
#[derive(Default)]
struct Written(Vec<String>);

impl Written {
    /// Puts a key that was not there, as soon as the board takes it. What it answered.
    fn put(&mut self, node: &Node, step: &str) -> Value {
        let key = format!("strong/{step}");
        let put = || {
            let put = node.call("put", json!({"key": key, "value": step}));
            put.map_err(|error| format!("{error:?}"))
        };
        let (answer, took) = wait::until_timed(step, GONE_ON_MAX, put);
        println!("{step}: written after {took:?}");
        self.0.push(step.to_owned());
        answer
    }

    /// All of it is there, on each board.
    fn check(&self, nodes: &[Node]) {
        for node in nodes {
            for step in &self.0 {
                let get = || {
                    let got = node.get(&format!("strong/{step}"));
                    got.map_err(|error| format!("{}: {error:?}", node.name))
                };
                let got = wait::until(step, GONE_ON_MAX, get);
                assert_eq!(got, *step, "{}", node.name);
            }
        }
    }
}

/// It decides nothing, and says who is missing and what to do.
fn refuses(node: &Node, absent: &[&str]) {
    let look = || {
        let put = node.call("put", json!({"key": "strong/refused", "value": 1}));
        let error = put.expect_err("it cannot decide");
        assert_eq!(error.code, UNAVAILABLE, "{error:?}");
        Ok(error.message)
    };
    // The first answers may be from before it knew.
    let is_named = || {
        let said: Result<String, String> = look();
        let said = said?;
        let has_all = absent.iter().all(|name| said.contains(name));
        let is_whole = has_all && said.contains("nodes --forget");
        is_whole.then_some(()).ok_or(said)
    };
    wait::until("it says what to do", REFUSED_TIME, is_named);
    let pause = Duration::from_millis(200);
    wait::holds("it decides nothing", REFUSED_TIME, pause, || {
        look().map(drop)
    });
}

fn place(nodes: &[Node], id: &str) -> usize {
    let place = nodes.iter().position(|node| node.id == id);
    place.expect("it is one of them")
}

fn leader(nodes: &[Node]) -> usize {
    let look = || {
        let state = nodes[0].call("get_strong_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        let leader = state["leader"].as_str().map(str::to_owned);
        leader.ok_or_else(|| state.to_string())
    };
    place(nodes, &wait::until("a leader", GONE_ON_MAX, look))
}

/// The power fails for all boards at once, and comes back.
fn cut_the_power<'a>(lab: &'a Lab, nodes: &mut Vec<Node<'a>>) {
    let boards: Vec<usize> = nodes.iter().map(Node::index).collect();
    nodes.iter_mut().for_each(|node| node.kill());
    *nodes = ring::exec(lab, boards);
    nodes.iter_mut().for_each(Node::wait_ready);
    ring::wait_for_ring(nodes, ring::SETTLED_MAX);
}

/// The owner strikes a board off.
fn forget(lab: &Lab, at: &Node, called: &str) {
    let mut forget = process::command(&lab.program);
    forget.args([
        "nodes",
        "--forget",
        called,
        "--node",
        &at.endpoint().to_string(),
    ]);
    let done = at.board().agent().run(move || forget.output());
    let done = done.expect("it is the program");
    assert!(done.status.success(), "{done:?}");
}

/// The power fails for all boards, and a bit rots near the end of the journals of these.
fn fail_and_damage(lab: &Lab, nodes: &mut [Node], damaged: &[usize], mark: &str) {
    for value in [mark, "after it", "at the end"] {
        let put = json!({"key": "ordinary", "value": value, "consistency": "all"});
        nodes[0].call("put", put).expect("all are there");
    }
    nodes.iter_mut().for_each(|node| node.kill());
    for board in damaged {
        let store = lab.directory().join(format!("data{}/store/db", board + 1));
        damage::flip(&store, mark);
    }
}

/// Boards with a short grace time.
fn impatient<'a>(lab: &'a Lab, boards: usize) -> Vec<Node<'a>> {
    for board in 1..=boards {
        let path = lab.directory().join(format!("n{board}.toml"));
        let text = format!("grace_time_s = {GRACE_SECONDS}\n");
        fs::write(path, text).expect("the lab's directory is there");
    }
    ring_of(lab, boards)
}

#[test]
fn one_board_decides_alone_before_and_after_a_power_cut() {
    let lab = Lab::new(ROUNDEL, "voters-1", 1);
    let mut nodes = ring_of(&lab, 1);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    assert_eq!(wait_for_voters(&nodes[0], 1), [nodes[0].id.clone()]);
    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    written.check(&nodes);
}

#[test]
fn of_two_boards_the_one_with_the_casting_vote_goes_on() {
    let lab = Lab::new(ROUNDEL, "voters-2", 2);
    let mut nodes = ring_of(&lab, 2);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    let order = |nodes: &[Node]| {
        let voters = wait_for_voters(&nodes[0], 2);
        (place(nodes, &voters[0]), place(nodes, &voters[1]))
    };
    let (first, second) = order(&nodes);
    lab.set_cable(second, false);
    let answer = written.put(&nodes[first], "without the second");
    assert_eq!(answer["degraded"], true, "one card has it: {answer}");
    lab.set_cable(second, true);
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
    let (first, second) = order(&nodes);
    written.check(&nodes);

    lab.set_cable(first, false);
    refuses(&nodes[second], &[&nodes[first].name]);
    written.put(&nodes[first], "the first, alone");
    lab.set_cable(first, true);
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
    order(&nodes);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    written.check(&nodes);

    // The first one's card is lost for good: its owner says so, and the second goes on.
    let (first, second) = order(&nodes);
    nodes[first].kill();
    refuses(&nodes[second], &[&nodes[first].name]);
    forget(&lab, &nodes[second], &nodes[first].id);
    nodes.remove(first);
    written.put(&nodes[0], "the second, alone");
    assert_eq!(wait_for_voters(&nodes[0], 1), [nodes[0].id.clone()]);
    written.check(&nodes);
}

#[test]
fn three_boards_go_on_without_any_one_and_give_up_who_stays_away() {
    let lab = Lab::new(ROUNDEL, "voters-3", 3);
    let mut nodes = impatient(&lab, 3);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 3);
    let gone = leader(&nodes);
    let (next, last) = ((gone + 1) % 3, (gone + 2) % 3);
    lab.set_cable(gone, false);
    written.put(&nodes[next], "without the leader");
    // Two of three are cut off from each other and from the third: nobody decides.
    lab.set_cable(last, false);
    refuses(&nodes[next], &[&nodes[last].name]);
    lab.set_cable(gone, true);
    lab.set_cable(last, true);
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    wait_for_voters(&nodes[next], 3);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    wait_for_voters(&nodes[0], 3);
    written.check(&nodes);

    let gone = leader(&nodes);
    let mut away = nodes.remove(gone);
    away.kill();
    written.put(&nodes[0], "one is gone");
    let is_given_up = || {
        let voters = voters_of(&nodes[0])?;
        let of_these = voters.iter().all(|id| nodes.iter().any(|it| it.id == *id));
        (voters.len() == 2 && of_these)
            .then_some(())
            .ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("the rest vote", GIVEN_UP_MAX, is_given_up);
    println!("given up, and the rest vote, after {took:?}");
    written.put(&nodes[1], "two are left");
    drop(away);
    nodes.insert(gone, Node::start(&lab, gone));
    ring::wait_for_ring(&nodes, ring::SETTLED_MAX);
    wait_for_voters(&nodes[0], 3);
    written.check(&nodes);
}

#[test]
fn two_boards_go_on_by_themselves_when_the_casting_card_is_damaged_or_both_are() {
    let lab = Lab::new(ROUNDEL, "voters-damaged", 2);
    let mut nodes = ring_of(&lab, 2);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    for (epoch, cards) in [(2, 1), (3, 2)] {
        let voters = wait_for_voters(&nodes[0], 2);
        let damaged: Vec<_> = voters[..cards].iter().map(|id| place(&nodes, id)).collect();
        fail_and_damage(
            &lab,
            &mut nodes,
            &damaged,
            &format!("rots on {cards} cards"),
        );
        nodes = ring_of(&lab, 2);
        written.put(&nodes[0], &format!("with {cards} damaged"));
        written.check(&nodes);
        let state = nodes[1].call("get_strong_state", json!({}));
        assert_eq!(state.expect("it is there")["epoch"], epoch);
    }
}

#[test]
fn a_voter_that_the_ring_gave_up_is_waited_for_until_its_owner_strikes_it_off() {
    let lab = Lab::new(ROUNDEL, "voters-awaited", 3);
    let mut nodes = impatient(&lab, 3);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 3);
    fail_and_damage(&lab, &mut nodes, &[1], "rots on one card");
    let lost = nodes[2].id[..8].to_owned();
    nodes = (0..2).map(|board| Node::start(&lab, board)).collect();
    wait::until("it is given up", GIVEN_UP_MAX, || {
        let state = nodes[0].call("get_cluster_state", json!({}));
        let state = state.map_err(|error| format!("{error:?}"))?;
        let boards = state["cluster"]["nodes"].to_string();
        (!boards.contains(&lost)).then_some(()).ok_or(boards)
    });
    refuses(&nodes[0], &[&lost]);
    forget(&lab, &nodes[0], &lost);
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
fn of_four_boards_the_spare_one_takes_the_vote_of_one_that_is_gone() {
    let lab = Lab::new(ROUNDEL, "voters-4", 4);
    let mut nodes = ring_of(&lab, 4);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    let voters = wait_for_voters(&nodes[0], 3);
    let spare = nodes.iter().position(|node| !voters.contains(&node.id));
    let spare = nodes[spare.expect("one of four")].id.clone();
    let gone = leader(&nodes);
    nodes[gone].kill();
    let left = nodes.remove(gone);
    written.put(&nodes[0], "without the leader");
    let has_vote = || {
        let voters = voters_of(&nodes[0])?;
        let is_done = voters.contains(&spare) && !voters.contains(&left.id);
        is_done.then_some(()).ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("the spare one votes", SPARE_MAX, has_vote);
    println!("the spare one votes after {took:?}");
    // So another may go, once the old voters are not asked any longer: the change has two steps.
    thread::sleep(Duration::from_secs(1));
    let gone = leader(&nodes);
    nodes[gone].kill();
    nodes.remove(gone);
    written.put(&nodes[0], "two are left");
    written.check(&nodes);
}

#[test]
fn five_boards_go_on_without_any_two() {
    let lab = Lab::new(ROUNDEL, "voters-5", 5);
    let mut nodes = impatient(&lab, 5);
    let mut written = Written::default();
    written.put(&nodes[0], "first");
    wait_for_voters(&nodes[0], 5);
    let gone = leader(&nodes);
    let other = (gone + 1) % 5;
    lab.set_cable(gone, false);
    lab.set_cable(other, false);
    let next = (gone + 2) % 5;
    written.put(&nodes[next], "without two, the leader among them");
    lab.set_cable(gone, true);
    lab.set_cable(other, true);
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    wait_for_voters(&nodes[0], 5);
    written.check(&nodes);

    cut_the_power(&lab, &mut nodes);
    written.put(&nodes[0], "after the power cut");
    wait_for_voters(&nodes[0], 5);
    written.check(&nodes);

    let gone = leader(&nodes);
    nodes[gone].kill();
    let away = nodes.remove(gone);
    let is_given_up = || {
        let voters = voters_of(&nodes[0])?;
        (voters.len() == 3 && !voters.contains(&away.id))
            .then_some(())
            .ok_or_else(|| format!("{voters:?}"))
    };
    let (_, took) = wait::until_timed("three of the rest vote", GIVEN_UP_MAX, is_given_up);
    println!("given up, and three of the rest vote, after {took:?}");
    written.put(&nodes[0], "four are left");
    written.check(&nodes);
}
