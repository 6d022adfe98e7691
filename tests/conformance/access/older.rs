//! Definitions in a ring that has a board without protocol 5.

use std::sync::Arc;

use roundel::base::access::Access;
use roundel::base::call::Call;
use roundel::base::program::{Entry, Program};
use roundel::base::version::{Stamp, Version};
use roundel::security::key::Keyring;
use serde_json::{Value, json};
use tokio::sync::watch;

use super::{House, from_here, house, key, posted};

async fn call(house: &House, method: &str, params: &Value) -> String {
    let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let answer = house.answer(&from_here(posted(&request))).await;
    String::from_utf8(answer.body.to_vec()).unwrap()
}

#[tokio::test]
async fn a_definition_that_an_older_board_cannot_run_is_refused_and_after_a_rollback_reported() {
    let program = watch::Sender::new(Arc::new(Program::default()));
    let receiver = program.subscribe();
    let house = house(Access::Keyed, Some(Keyring::new(key(1))), |facts| {
        facts.program = receiver;
    });
    let set_outdated = |names: &[&str]| {
        house.alone.board.state().outdated = names.iter().map(|it| it.parse().unwrap()).collect();
    };
    let timer = |zone| json!({"name": "t", "at": "07:30", "zone": zone});
    let weekly = json!({"name": "bins", "at": "07:30", "weekdays": "thu"});
    set_outdated(&["attic"]);
    for (method, params) in [
        ("set_timer", weekly.clone()),
        ("set_timer", timer("Europe/Berlin")),
        ("set_timer", timer("IST-2IDT,M3.4.4/26,M10.5.0")),
        ("set_program", json!({"zone": "CET-1"})),
        ("set_program", json!({ "timers": [weekly] })),
    ] {
        let answer = call(&house, method, &params).await;
        assert!(answer.contains("older software on attic"), "{answer}");
    }
    assert!(
        call(&house, "set_timer", &timer("CET-1"))
            .await
            .contains("\"result\"")
    );

    set_outdated(&[]);
    assert!(
        call(&house, "set_timer", &weekly)
            .await
            .contains("\"result\"")
    );
    let Some(Call::Define(mut changes)) = house.alone.board.state().calls.pop() else {
        panic!("nothing was defined");
    };
    let (slot, definition) = changes.remove(0);
    let node = house.alone.board.state().id;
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
    assert!(
        !call(&house, "get_node_state", &json!({}))
            .await
            .contains(warning)
    );
    set_outdated(&["attic"]);
    let state = call(&house, "get_node_state", &json!({})).await;
    assert!(state.contains(warning), "{state}");
    let paused = json!({"name": "bins", "at": "07:30", "weekdays": "thu", "paused": true});
    assert!(
        call(&house, "set_timer", &paused)
            .await
            .contains("\"result\"")
    );
}
