//! Scripts on real boards: a timer whose board fails, a power cut of all boards, and a trigger that
//! runs once.

use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keys::give_key;

/// Deadline for another board to take over. That takes up to five seconds, plus the time to detect
/// the failure.
const TAKEOVER_TIMEOUT: Duration = Duration::from_secs(40);

/// Forms a keyed ring of three boards.
pub fn form_keyed_ring(lab: &Lab) -> Vec<Node<'_>> {
    (0..3).for_each(|board| give_key(lab, board, 7));
    let nodes: Vec<_> = (0..3).map(|board| Node::start(lab, board)).collect();
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    ring::wait_until_settled(&nodes);
    nodes
}

pub fn define(node: &Node, method: &str, params: Value) {
    node.call(method, params)
        .expect("an administrator defines it");
}

/// Returns the keys under `prefix`, as read by `node`.
fn keys(node: &Node, prefix: &str) -> Vec<String> {
    let page = node.call("scan_items", json!({ "prefix": prefix }));
    let page = page.unwrap_or_default();
    let items = page["items"].as_array().cloned().unwrap_or_default();
    let keys = items.iter().filter_map(|item| item["key"].as_str());
    keys.map(str::to_owned).collect()
}

pub fn wait_for_keys(node: &Node, prefix: &str, count: usize) -> Vec<String> {
    let check = || match keys(node, prefix) {
        keys if keys.len() >= count => Ok(keys),
        keys => Err(format!("{keys:?}")),
    };
    wait::until("runs of a script", TAKEOVER_TIMEOUT, check)
}

#[test]
fn timer_fails_over_and_survives_power_cut() {
    let lab = Lab::new(ROUNDEL, "script-timer", 3);
    let mut nodes = form_keyed_ring(&lab);
    let tick = "function tick() { ring.put('tick/' + Date.now() + '/' + ring.me.id, 1) }";
    define(
        &nodes[0],
        "set_method",
        json!({"name": "tick", "code": tick}),
    );
    let timer = json!({"name": "clock", "duration": 1_000, "loop": true, "method": "tick"});
    define(&nodes[1], "set_timer", timer);
    let ticks = wait_for_keys(&nodes[2], "tick/", 3);
    let runner = |tick: &String| tick.rsplit('/').next().unwrap_or_default().to_owned();
    let first = runner(&ticks[0]);
    assert!(
        ticks.iter().all(|tick| runner(tick) == first),
        "one board runs it: {ticks:?}"
    );
    let ids = nodes.iter().map(|node| {
        let state = node.call("get_node_state", json!({}));
        state.expect("it is there")["hash"].clone()
    });
    let board = ids.collect::<Vec<_>>().iter().position(|id| *id == first);
    let board = board.expect("it is one of them");
    nodes[board].kill();
    let other = (board + 1) % 3;
    let check = || {
        let ticks = keys(&nodes[other], "tick/");
        match ticks.iter().any(|tick| runner(tick) != first) {
            true => Ok(ticks),
            false => Err(format!("{} ticks", ticks.len())),
        }
    };
    let (_, took) = wait::until_timed("another board runs it", TAKEOVER_TIMEOUT, check);
    println!("another board runs the timer after {took:?}");
    // The definitions survive a power cut of all boards.
    nodes.iter_mut().for_each(|node| node.kill());
    let nodes: Vec<_> = (0..3).map(|board| Node::start(&lab, board)).collect();
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    let before = keys(&nodes[0], "tick/").len();
    wait_for_keys(&nodes[0], "tick/", before + 2);
}

#[test]
fn put_fires_its_trigger_once_per_ring() {
    let lab = Lab::new(ROUNDEL, "script-trigger", 3);
    let nodes = form_keyed_ring(&lab);
    let code = "function seen(params, event) { \
                ring.put('seen/' + event.key + '/' + event.value + '/' + Math.random(), 1) }";
    define(
        &nodes[0],
        "set_method",
        json!({"name": "seen", "code": code}),
    );
    let trigger = json!({"name": "watch", "prefix": "door/", "method": "seen"});
    define(&nodes[0], "set_trigger", trigger);
    let has_trigger = |node: &Node| {
        let program = node.call("get_program", json!({})).unwrap_or_default();
        let triggers = program["triggers"].as_array().map_or(0, Vec::len);
        (triggers == 1)
            .then_some(())
            .ok_or_else(|| program.to_string())
    };
    for node in &nodes {
        wait::until("the trigger is everywhere", TAKEOVER_TIMEOUT, || {
            has_trigger(node)
        });
    }
    for (turn, node) in nodes.iter().cycle().take(9).enumerate() {
        let put = json!({"key": format!("door/{turn}"), "value": turn});
        node.call("put", put).expect("it is stored");
    }
    let seen = wait_for_keys(&nodes[1], "seen/", 9);
    std::thread::sleep(Duration::from_secs(2));
    assert_eq!(keys(&nodes[1], "seen/").len(), 9, "each once: {seen:?}");
}

/// Returns how many boards `node` considers offline.
fn count_offline(node: &Node) -> Result<usize, String> {
    let members = node.members()?;
    Ok(members.iter().filter(|(_, alive)| !alive).count())
}

#[test]
fn scripts_control_fingers_and_failure_detection_and_receive_warnings() {
    let lab = Lab::new(ROUNDEL, "script-strategy", 3);
    for board in 1..=3 {
        let path = lab.directory().join(format!("n{board}.toml"));
        let text = "structure = \"script\"\ndetector = \"script\"\n";
        std::fs::write(path, text).expect("the lab's directory is there");
    }
    let mut nodes = form_keyed_ring(&lab);
    let methods = [
        ("structure", "({me, boards}) { return [boards[1]] }"),
        // Without this script a board is marked offline two seconds after it dies.
        ("suspect", "({unanswered}) { return unanswered > 12 }"),
        (
            "heed",
            "({text}) { ring.put('warned/' + ring.me.id + '/' + text, 1) }",
        ),
    ];
    for (name, code) in methods {
        let method = json!({"name": name, "code": format!("function {name}{code}")});
        define(&nodes[0], "set_method", method);
    }
    define(
        &nodes[0],
        "set_route",
        json!({"src": "log_occurred", "dest": "heed"}),
    );
    for node in &nodes {
        let check = || {
            let fingers = node.call("get_ring_fingers", json!({}));
            let fingers = fingers.map_err(|error| format!("{error:?}"))?;
            let rows = fingers["fingers"].as_array().map(Vec::len);
            (rows == Some(1))
                .then_some(())
                .ok_or_else(|| fingers.to_string())
        };
        wait::until("the table of the script", TAKEOVER_TIMEOUT, check);
    }
    nodes[2].kill();
    let left = &nodes[..2];
    let pause = Duration::from_millis(200);
    wait::holds("they are patient", Duration::from_secs(4), pause, || {
        let absent = count_offline(&left[0])? + count_offline(&left[1])?;
        (absent == 0)
            .then_some(())
            .ok_or_else(|| absent.to_string())
    });
    wait::until("their patience ends", TAKEOVER_TIMEOUT, || {
        let absent = count_offline(&left[0])? + count_offline(&left[1])?;
        (absent == 2)
            .then_some(())
            .ok_or_else(|| absent.to_string())
    });
    let warned = wait_for_keys(&nodes[0], "warned/", 2);
    for node in left {
        let own = format!("warned/{}/board offline", node.id);
        assert!(warned.iter().any(|key| key.starts_with(&own)), "{warned:?}");
    }
}

/// Waits until the board's script log has a run of the timer `clock` with this outcome.
fn wait_for_outcome(node: &Node, outcome: &str) {
    let check = || {
        let log = node.call("get_script_log", json!({"name": "clock"}));
        let log = log.map_err(|error| format!("{error:?}"))?;
        let mut runs = log["runs"].as_array().into_iter().flatten();
        runs.any(|run| run["outcome"] == outcome)
            .then_some(())
            .ok_or(log.to_string())
    };
    wait::until(outcome, TAKEOVER_TIMEOUT, check);
}

#[test]
fn interrupted_run_and_runs_on_both_sides_of_partition_are_logged() {
    let lab = Lab::new(ROUNDEL, "script-split", 3);
    let nodes = form_keyed_ring(&lab);
    let code = "function slow() { const end = Date.now() + 4000; while (Date.now() < end); }";
    define(
        &nodes[0],
        "set_method",
        json!({"name": "slow", "code": code, "timeout": 9_000}),
    );
    let timer = json!({"name": "clock", "duration": 6_000, "loop": true, "method": "slow"});
    define(&nodes[0], "set_timer", timer);
    let program = nodes[0]
        .call("get_program", json!({}))
        .expect("it is there");
    let first = &program["timers"][0]["duty"]["board"];
    let runner = nodes.iter().position(|node| *first == node.id.as_str());
    let runner = runner.expect("one of them runs it");
    wait_for_outcome(&nodes[runner], "runs");
    lab.set_cable(runner, false);
    let other = &nodes[(runner + 1) % 3];
    wait_for_outcome(other, "interrupted");
    let program = other.call("get_program", json!({})).expect("it is there");
    let next = &program["timers"][0]["duty"]["board"];
    let successor = nodes.iter().find(|node| *next == node.id.as_str());
    let successor = successor.expect("another takes over");
    wait_for_outcome(successor, "done");
    lab.set_cable(runner, true);
    wait_for_outcome(successor, "split");
}
