//! Trigger queues and named delays on real boards.

use std::time::Duration;

use roundel_test_support::lab::Lab;
use roundel_test_support::lab::node::Node;
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::script::{define, form_keyed_ring, wait_for_keys};

/// Waits until every board has a trigger.
fn wait_for_trigger(nodes: &[Node]) {
    for node in nodes {
        wait::until("the trigger is everywhere", Duration::from_secs(40), || {
            let program = node.call("get_program", json!({})).unwrap_or_default();
            let is_there = program["triggers"][0].is_object();
            is_there.then_some(()).ok_or_else(|| program.to_string())
        });
    }
}

#[test]
fn trigger_runs_once_per_write_and_delay_survives_two_of_three_crashes() {
    let lab = Lab::new(ROUNDEL, "automation", 3);
    let mut nodes = form_keyed_ring(&lab);
    let code = "function seen(params, event) { \
                ring.put(['seen', event.key, Date.now(), event.value].join('/'), 1) }";
    let program = json!({
        "methods": [{"name": "seen", "code": code, "timeout": 10_000}],
        "triggers": [{"name": "watch", "prefix": "door/", "each": true, "method": "seen"}],
    });
    define(&nodes[0], "set_program", program);
    wait_for_trigger(&nodes);
    for (turn, node) in nodes.iter().cycle().take(40).enumerate() {
        let put = json!({"key": format!("door/{}", turn % 10), "value": turn / 10});
        define(node, "put", put);
    }
    let seen = wait_for_keys(&nodes[1], "seen/", 40);
    let values: String = seen.iter().filter_map(|key| key.chars().last()).collect();
    assert_eq!(values, "0123".repeat(10), "{seen:?}");

    // Some of these names have their primary among the two boards that are killed.
    let names = ["a", "b", "c", "d", "e", "f"];
    for name in names {
        let params = json!({"key": name, "value": 1});
        let delay =
            json!({"name": name, "duration": 5_000, "method": "set_registry", "params": params});
        define(&nodes[0], "set_delay", delay);
    }
    nodes[..2].iter_mut().for_each(|node| node.kill());
    for name in names {
        wait::until("the last board runs it", Duration::from_secs(40), || {
            let found = nodes[2].call("get_registry", json!({ "key": name }));
            found.map_err(|error| format!("{error:?}"))
        });
    }
}
