//! Named delays on a real board: how scripts use them, and which ones are rejected.

use roundel_test_support::daemon::Daemon;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::backup::roundel;
use crate::keyed::{job, keyed, reason, rpc};
use crate::process::DEADLINE;

fn define(board: &Daemon, name: &str, body: &str) {
    let code = format!("function {name}(params, event) {{ {body} }}");
    let method = json!({"name": name, "code": code, "timeout": 5_000});
    board.call("set_method", method).unwrap();
}

fn pending(board: &Daemon) -> Value {
    board.call("get_delays", json!({})).unwrap()["delays"].clone()
}

fn wait_for(board: &Daemon, key: &str) -> Value {
    until(key, DEADLINE, || {
        let item = board.call("get", json!({ "key": key }));
        item.map(|it| it["value"].clone())
            .map_err(|it| it.to_string())
    })
}

#[test]
fn script_starts_restarts_and_cancels_delay() {
    keyed(|board| {
        define(
            board,
            "off",
            "ring.put('off/' + event.name, [event.cause, params])",
        );
        let start = "ring.delay('hall', 3600000, 'off', 1); ring.delay('yard', 3600000, 'off')";
        board
            .call("post_job", json!({"code": start, "timeout": 5_000}))
            .unwrap();
        let hall = &pending(board)[0];
        assert_eq!(
            (&hall["name"], &hall["params"]),
            (&json!("hall"), &json!(1))
        );
        assert!(hall["left_ms"].as_u64() > Some(3_000_000), "{hall}");
        let change =
            "ring.delay('hall', 200, 'off', 2); [ring.cancel('yard'), ring.cancel('yard')]";
        let cancelled = board.call("post_job", json!({"code": change, "timeout": 5_000}));
        assert_eq!(cancelled.unwrap(), json!([true, false]));
        assert_eq!(wait_for(board, "off/hall"), json!(["delay", 2]));
        until("nothing is pending", DEADLINE, || {
            let pending = pending(board);
            (pending == json!([]))
                .then_some(())
                .ok_or(pending.to_string())
        });
    });
}

#[test]
fn delay_restarts_hit_neither_write_limit_nor_loop_limit() {
    keyed(|board| {
        let body = "for (let i = 0; i < 10; i++) ring.delay('hall', 3600000, 'echo'); \
                    if (params < 10) ring.delay('next', 100, 'step', params + 1); \
                    else ring.put('done', params)";
        define(board, "step", body);
        board.call("step", json!(0)).unwrap();
        assert_eq!(wait_for(board, "done"), 10);
    });
}

#[test]
fn invalid_delay_is_rejected_and_dry_run_starts_none() {
    keyed(|board| {
        let set = |change: Value| {
            let mut params = json!({"name": "a", "duration": 60_000, "method": "echo"});
            params
                .as_object_mut()
                .unwrap()
                .extend(change.as_object().unwrap().clone());
            params
        };
        board
            .call("set_alias", json!({"name": "code", "method": "post_job"}))
            .unwrap();
        for (change, hint) in [
            (json!({"duration": 5}), "milliseconds"),
            (json!({"duration": 1.5}), "milliseconds"),
            (json!({"name": "a/b"}), "from a to z"),
            (json!({"method": "missing"}), "not defined"),
            (json!({"method": "leave_ring"}), "administrator"),
            (json!({"method": "post_job"}), "takes code"),
            (json!({"method": "code"}), "takes code"),
            (json!({"params": "x".repeat(1_023)}), "1,024 bytes"),
        ] {
            let error = board.call("set_delay", set(change)).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
        }
        let params = set(json!({}));
        let dry = json!({
            "jsonrpc": "2.0", "id": 1, "method": "set_delay", "params": params, "dry": true
        });
        assert_eq!(
            rpc(board.client(), &dry)["result"]["would"][0]["method"],
            "set_delay"
        );
        assert_eq!(pending(board), json!([]));
        let error = job(board, "setTimeout(() => 1, 500)").unwrap_err();
        assert!(reason(&error).contains("ring.delay"), "{error}");
    });
}

#[test]
fn delay_and_each_trigger_values_survive_method_pause() {
    keyed(|board| {
        define(
            board,
            "note",
            "ring.put('ran/' + (event.value ?? event.cause), 1)",
        );
        let trigger = json!({"name": "t", "prefix": "door", "each": true, "method": "note"});
        board.call("set_trigger", trigger).unwrap();
        job(board, "ring.delay('off', 2000, 'note')").unwrap();
        assert_eq!(roundel(board, &["script", "pause", "note"]).0, 0);
        for value in ["open", "shut"] {
            board
                .call("put", json!({"key": "door", "value": value}))
                .unwrap();
        }
        // The earlier delay is attempted first, so it has met the paused method once this one has
        // run.
        job(
            board,
            "ring.delay('later', 2500, 'put', {key: 'passed', value: 1})",
        )
        .unwrap();
        wait_for(board, "passed");
        assert_eq!(roundel(board, &["script", "resume", "note"]).0, 0);
        for key in ["ran/delay", "ran/open", "ran/shut"] {
            wait_for(board, key);
        }
    });
}
