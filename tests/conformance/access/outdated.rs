//! Definitions in a ring that has a board without protocol 5.

use std::sync::Arc;

use roundel::base::access::Access;
use roundel::base::call::Call;
use roundel::base::program::{Entry, Program};
use roundel::base::version::{Stamp, Version};
use roundel::security::key::Keyring;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{Harness, from_local, harness_with, key, keyed_harness, rpc_request};

async fn call(harness: &Harness, method: &str, params: &Value) -> String {
    let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let answer = harness.handle(&from_local(rpc_request(&request))).await;
    String::from_utf8(answer.body.to_vec()).unwrap()
}

fn set_outdated(harness: &Harness, names: &[&str]) {
    harness.unserved.board.state().outdated = names.iter().map(|it| it.parse().unwrap()).collect();
}

#[tokio::test]
async fn a_definition_that_an_older_board_cannot_run_is_refused() {
    let harness = keyed_harness();
    let timer = |zone| json!({"name": "t", "at": "07:30", "zone": zone});
    let paused = json!({"name": "t", "at": "07:30", "zone": "Asia/Tokyo", "paused": true});
    let weekly = json!({"name": "bins", "at": "07:30", "weekdays": "thu"});
    set_outdated(&harness, &["attic"]);
    for (method, params) in [
        ("set_timer", weekly.clone()),
        ("set_timer", timer("Europe/Berlin")),
        ("set_timer", timer("IST-2IDT,M3.4.4/26,M10.5.0")),
        ("set_timer", paused),
        (
            "set_trigger",
            json!({"name": "t", "prefix": "", "each": true}),
        ),
        (
            "set_device",
            json!({"name": "d", "url": "http://a/", "user": "u", "password": "p"}),
        ),
        ("set_program", json!({"zone": "CET-1"})),
        ("set_program", json!({ "timers": [weekly] })),
    ] {
        let answer = call(&harness, method, &params).await;
        assert!(answer.contains("older software on attic"), "{answer}");
    }
    let answer = call(&harness, "set_timer", &timer("CET-1")).await;
    assert!(answer.contains("\"result\""), "{answer}");
}

#[tokio::test]
async fn after_a_rollback_a_newer_definition_is_reported_and_can_be_paused() {
    let program = watch::Sender::new(Arc::new(Program::default()));
    let receiver = program.subscribe();
    let harness = harness_with(Access::Keyed, Some(Keyring::new(key(1))), |env| {
        env.program = receiver;
    });
    let mut weekly = json!({"name": "bins", "at": "07:30", "weekdays": "thu"});
    call(&harness, "set_timer", &weekly).await;
    let Some(Call::Define(mut changes)) = harness.unserved.board.state().calls.pop() else {
        panic!("nothing was defined");
    };
    let (slot, definition) = changes.remove(0);
    let node = harness.unserved.board.state().id;
    let version = Version {
        stamp: Stamp(1),
        node,
    };
    program.send_replace(Arc::new(Program {
        entries: [(
            slot,
            Entry {
                version,
                definition,
            },
        )]
        .into(),
        ..Program::default()
    }));
    let warning = "attic cannot use these definitions: bins";
    let stats = call(&harness, "get_node_stats", &json!({})).await;
    assert!(!stats.contains(warning), "{stats}");
    set_outdated(&harness, &["attic"]);
    let stats = call(&harness, "get_node_stats", &json!({})).await;
    assert!(stats.contains(warning), "{stats}");
    weekly["paused"] = true.into();
    let answer = call(&harness, "set_timer", &weekly).await;
    assert!(answer.contains("\"result\""), "{answer}");
}
