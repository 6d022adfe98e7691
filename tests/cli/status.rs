//! `roundel status` when a board's state changes between its calls.

use super::*;

#[test]
fn board_that_has_just_begun_to_wait_is_shown_as_waiting() {
    for subject in [Some("attic"), None] {
        let fake = FakeBoard::new(move |method, _| match method {
            "get_node_state" => result(node_state()),
            "get_cluster_state" => result(cluster_state()),
            "get_node_stats" => result(json!({"hash": "11".repeat(32), "name": "attic",
                "uptime_ms": 5000, "state": "active", "items": 0, "tombstones": 0,
                "handover_pending": 0, "under_replicated": 0, "safe_to_unplug": true,
                "problems": [], "store": "open", "counters": {}})),
            "get_health" => {
                result(json!({"alerts": [{"kind": "board_waiting", "subject": subject}]}))
            }
            _ => error(-32_601, Value::Null),
        });
        let printed = text(&fake.run(&["status"]).stdout);
        let is_waiting = printed.contains("while this board waits");
        assert_eq!(is_waiting, subject.is_some(), "{printed}");
    }
}
