//! Scripts whose workers crash, cannot start, or run out of memory, queue or processor time.

use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::{Signal, kill};
use nix::unistd::Pid;
use roundel_test_support::client::Client;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{self};
use roundel_test_support::wait::until;
use serde_json::json;

use crate::ROUNDEL;
use crate::keyed::{code, job, keyed, keyed_with, reason, rpc, workers};
use crate::process::DEADLINE;

/// Returns whether a worker has run a script for long enough to get `SCHED_IDLE`.
fn has_idle_priority(worker: i32) -> bool {
    let stat = std::fs::read_to_string(format!("/proc/{worker}/stat")).unwrap_or_default();
    stat.rsplit(") ")
        .next()
        .and_then(|it| it.split(' ').nth(38))
        == Some("5")
}

/// Lets such a worker compete with the other tests for the processor. It may have ended.
fn restore_priority(worker: i32) {
    let commands = format!("chrt --other --pid 0 {worker}; renice 0 -p {worker}");
    let mut shell = std::process::Command::new("sh");
    shell.args(["-c", &commands]).output().unwrap();
}

#[test]
fn worker_crash_fails_only_its_own_run() {
    keyed(|board| {
        let endless = json!({"code": "while (true) {}", "timeout": 10_000});
        let request = json!({"jsonrpc": "2.0", "id": 1, "method": "post_job", "params": endless});
        let at = board.address;
        let run = std::thread::spawn(move || rpc(Client::new(at, DEADLINE), &request));
        let worker = until("a worker runs it", DEADLINE, || match workers(board)[..] {
            [one] if has_idle_priority(one) => Ok(one),
            ref all => Err(format!("{all:?}")),
        });
        restore_priority(worker);
        // A second run starts another worker, because this one is busy.
        assert_eq!(job(board, "1 + 1").unwrap(), 2);
        kill(Pid::from_raw(worker), Signal::SIGSEGV).expect("it is there");
        let error = run.join().expect("it is answered")["error"].clone();
        assert_eq!(code(&error), -32023, "{error}");
        assert!(reason(&error).contains("engine failed"), "{error}");
        assert_eq!(job(board, "2 + 2").unwrap(), 4);
    });
}

#[test]
fn worker_can_map_only_its_program_and_the_allowance_of_scripts() {
    /// The C library, the stack and the allocator's own tables.
    const OVERHEAD_BYTES_MAX: u64 = 24 << 20;
    keyed(|board| {
        // Blocks of many sizes, each of which takes pages of its own.
        let fill = "const all = []; for (let n = 0; n < 90; n++) \
                    all.push(new ArrayBuffer(8 * 1.125 ** n)); all.length";
        let limits = until("a worker is idle", DEADLINE, || {
            assert_eq!(job(board, fill).unwrap(), 90);
            let worker = *workers(board).first().ok_or("it has ended")?;
            std::fs::read_to_string(format!("/proc/{worker}/limits")).map_err(|it| it.to_string())
        });
        let (_, rest) = limits.split_once("Max address space").unwrap();
        let limit: u64 = rest.split_whitespace().next().unwrap().parse().unwrap();
        let program = std::fs::metadata(ROUNDEL).unwrap().len();
        let allowance = roundel::runtime::worker::PROCESS_BYTES_MAX as u64;
        assert!(
            limit <= program + allowance + OVERHEAD_BYTES_MAX,
            "{limits}"
        );
    });
}

#[test]
fn data_is_served_when_workers_cannot_start() {
    let directory = tempfile::tempdir().expect("a directory");
    let program = directory.path().join("roundel");
    let usual = ROUNDEL;
    // Not in this process, whose forks would keep the program open for writing.
    namespace::run("cp", &[usual, program.to_str().expect("the path is text")]);
    keyed_with(
        move || {
            let program = program.to_str().expect("the path is text");
            namespace::run("mount", &["--bind", program, usual]);
        },
        move |board| {
            let mode = std::fs::Permissions::from_mode(0o600);
            std::fs::set_permissions(usual, mode).expect("it is a copy");
            let error = job(board, "1 + 1").unwrap_err();
            assert_eq!(code(&error), -32020, "{error}");
            board.call("put", json!({"key": "a", "value": 1})).unwrap();
            assert_eq!(board.call("get", json!({"key": "a"})).unwrap()["value"], 1);
            let stats = board.call("get_node_stats", json!({})).unwrap();
            let problems = stats["problems"].to_string();
            assert!(problems.contains("script"), "{problems}");
            let mode = std::fs::Permissions::from_mode(0o700);
            std::fs::set_permissions(usual, mode).expect("it is a copy");
            assert_eq!(job(board, "1 + 1").unwrap(), 2);
            let stats = board.call("get_node_stats", json!({})).unwrap();
            assert_eq!(stats["problems"], json!([]), "it can again");
        },
    );
}

#[test]
fn runs_beyond_queue_limit_are_rejected() {
    keyed(|board| {
        let at = board.address;
        let runs: Vec<_> = (0..100)
            .map(|_| {
                std::thread::spawn(move || {
                    let params = json!({"code": "while (true) {}", "timeout": 50});
                    let request = json!({
                        "jsonrpc": "2.0", "id": 1, "method": "post_job", "params": params
                    });
                    rpc(Client::new(at, DEADLINE), &request)["error"].clone()
                })
            })
            .collect();
        let errors: Vec<_> = runs.into_iter().map(|run| run.join().unwrap()).collect();
        let (refused, ran): (Vec<_>, Vec<_>) = errors.iter().partition(|it| code(it) == -32003);
        assert!(ran.iter().all(|it| code(it) == -32023), "{ran:?}");
        let many = "too many scripts are waiting";
        assert!(
            refused.iter().any(|it| reason(it).contains(many)),
            "{errors:?}"
        );
        board.call("put", json!({"key": "a", "value": 1})).unwrap();
    });
}

/// Defines the method `burn` and exhausts its CPU budget.
fn burn(board: &Daemon) {
    let burn = "function burn() { while (true) {} }";
    let set = json!({"name": "burn", "code": burn, "timeout": 7_000});
    board.call("set_method", set).unwrap();
    // The CPU time of each call depends on the load of the machine.
    let mut calls = (0..20).map(|_| {
        let client = Client::new(board.address, DEADLINE);
        let call = std::thread::spawn(move || client.call("burn", json!({})).unwrap_err());
        while !call.is_finished() {
            let starved = workers(board)
                .into_iter()
                .filter(|it| has_idle_priority(*it));
            starved.for_each(restore_priority);
            std::thread::sleep(std::time::Duration::from_millis(20));
        }
        call.join().unwrap()
    });
    let error = calls.find(|error| code(error) != -32023);
    let error = error.expect("it uses up its processor time");
    assert_eq!(code(&error), -32003, "{error}");
    assert!(reason(&error).contains("processor time"), "{error}");
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn lock_timer_claim_is_released_when_run_cannot_start() {
    keyed(|board| {
        burn(board);
        let timer = json!({
            "name": "tick", "duration": 300, "loop": true, "method": "burn", "split": "lock"
        });
        board.call("set_timer", timer).unwrap();
        until("it was claimed and refused", DEADLINE, || {
            let log = board.call("get_script_log", json!({"name": "tick"}));
            let log = log.unwrap().to_string();
            log.contains("processor time").then_some(()).ok_or(log)
        });
        until("another board could claim it", DEADLINE, || {
            match board.call("get", json!({"key": "strong/script/tick"})) {
                Err(error) if code(&error) == -32004 => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    });
}

#[test]
fn exhausted_cpu_budget_blocks_method_and_skips_its_timer() {
    keyed(|board| {
        burn(board);
        // Other definitions have their own budget.
        assert_eq!(job(board, "1 + 1").unwrap(), 2);
        let timer = json!({"name": "tick", "duration": 100, "loop": true, "method": "burn"});
        board.call("set_timer", timer).unwrap();
        until("it is on record", DEADLINE, || {
            let log = board.call("get_script_log", json!({})).unwrap();
            let runs = log["runs"].as_array().unwrap();
            let skipped = runs.iter().find(|run| run["outcome"] == "skipped");
            match skipped.map(|run| (&run["cause"], run["reason"].to_string())) {
                Some((cause, reason)) if reason.contains("processor time") => {
                    assert_eq!(cause, "timer", "{log}");
                    Ok(())
                }
                _ => Err(log.to_string()),
            }
        });
        let program = board.call("get_program", json!({})).unwrap();
        let counted = program["timers"][0]["duty"]["skipped"].as_u64();
        assert!(counted.is_some_and(|it| it > 0), "{program}");
    });
}
