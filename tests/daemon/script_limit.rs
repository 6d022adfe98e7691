//! The limits on writes, memory and time apply however a script or a built-in method is invoked.

use std::time::Duration;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::keyed::{code, job, keyed, reason, rpc, workers};
use crate::process::DEADLINE;

#[test]
fn write_limit_applies_to_timers_and_routes_calling_put() {
    keyed(|board| {
        let timer = |name| json!({"name": name, "duration": 100, "loop": true});
        let mut direct = timer("direct");
        direct["method"] = "put".into();
        direct["params"] = json!({"key": "a", "value": 1});
        let mut routed = timer("routed");
        routed["method"] = "echo".into();
        routed["params"] = json!({"key": "b", "value": 1});
        let program = json!({
            "timers": [direct, routed],
            "routes": [{"src": "routed", "dest": "put"}],
        });
        board.call("set_program", program).unwrap();
        for name in ["direct", "routed"] {
            until("a write is refused", 4 * DEADLINE, || {
                let log = board.call("get_script_log", json!({"name": name})).unwrap();
                let is_refused = log.to_string().contains("60 times a minute");
                is_refused.then_some(()).ok_or(log.to_string())
            });
        }
        board.call("put", json!({"key": "a", "value": 2})).unwrap();
    });
}

#[test]
fn nested_jobs_share_one_memory_limit() {
    keyed(|board| {
        let code = "const held = new Uint8Array(params.mib << 20).fill(1); \
                    const inner = {...params, depth: params.depth - 1}; \
                    (inner.depth ? ring.call('post_job', \
                      {code: params.code, params: inner, timeout: 5000}) : 0) + held[0]";
        let nest = |depth: u32, mib: u32| {
            let params = json!({"code": code, "depth": depth, "mib": mib});
            let job = json!({"code": code, "params": params, "timeout": 5_000});
            board.call("post_job", job)
        };
        for (depth, mib) in [(5, 12), (5, 4), (2, 9)] {
            let error = nest(depth, mib).unwrap_err();
            assert!(reason(&error).contains("16 MiB"), "{error}");
        }
        assert_eq!(nest(5, 2).unwrap(), 5);
        assert_eq!(nest(1, 14).unwrap(), 1);
    });
}

#[test]
fn condition_has_the_time_of_any_other_run() {
    keyed(|board| {
        let put_if = |cond: &str| {
            let params = json!({"key": "k", "value": 1});
            json!({"jsonrpc": "2.0", "id": 1, "method": "put", "params": params, "cond": cond})
        };
        // A busy board leaves its workers without the processor for a while.
        job(board, "1").unwrap();
        let worker = Pid::from_raw(workers(board)[0]);
        kill(worker, Signal::SIGSTOP).unwrap();
        let resumed = std::thread::spawn(move || {
            std::thread::sleep(Duration::from_millis(250));
            kill(worker, Signal::SIGCONT)
        });
        let answer = rpc(board.client(), &put_if("params.value == 1"));
        assert!(answer.get("result").is_some(), "{answer}");
        resumed.join().unwrap().expect("the worker is still there");

        let answer = rpc(board.client(), &put_if("(() => { for (;;); })()"));
        assert_eq!(code(&answer["error"]), -32010, "{answer}");
        assert!(reason(&answer["error"]).contains("1000 ms"), "{answer}");
    });
}
