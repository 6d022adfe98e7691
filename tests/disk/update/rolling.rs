//! A ring of the previous release is updated board by board, with rollbacks, while a client writes.

use std::path::Path;

use roundel_test_support::namespace::isolated;
use roundel_test_support::release::previous_binary;
use roundel_test_support::wait::until;
use serde_json::json;

use super::load::Load;
use super::ring::{DEADLINE, Format, Ring, STAYS_MEMBER};
use crate::ROUNDEL;

/// A ring with an owner reports each board of the previous release, which serves all keys to
/// unauthenticated clients.
const EXPECTED_WHILE_MIXED: [&str; 1] = ["release_without_ownership"];
/// The error of `take_lock` for a lock that is held.
const CONFLICT: i64 = -32010;

fn define_scripts(ring: &Ring) {
    let double = "function double(n) { return 2 * n }";
    let answer = "function answer(_, event) { ring.put('answer/' + event.key, event.value) }";
    ring.call(0, "set_method", json!({"name": "double", "code": double}));
    ring.call(0, "set_method", json!({"name": "answer", "code": answer}));
    let trigger = json!({"name": "bell", "prefix": "bell/", "method": "answer"});
    ring.call(0, "set_trigger", trigger);
    for at in 0..ring.size() {
        ring.wait_for(at, "get_program", json!({}), |it| {
            it["triggers"][0]["name"] == "bell"
        });
    }
}

/// Asserts that each board runs the script, and that a put through it fires the trigger.
fn assert_scripts_run(ring: &Ring, step: usize) {
    for at in 0..ring.size() {
        assert_eq!(ring.call(at, "double", json!(21)), 42);
        let key = format!("bell/{step}/{at}");
        ring.call(at, "put", json!({"key": key, "value": step}));
        let answer = ring.call(at, "get", json!({"key": format!("answer/{key}")}));
        assert_eq!(answer["value"], step);
    }
}

/// Takes a lock through each board. The next board must refuse it until the lease ends there.
fn assert_locks_exclude(ring: &Ring, step: usize) {
    for at in 0..ring.size() {
        let next = (at + 1) % ring.size();
        let mut attempt = 0;
        // A failed call may have taken its lock, so each attempt has another one.
        let (lock, held) = until("a lock is granted", DEADLINE, || {
            attempt += 1;
            let name = format!("{step}-{at}-{attempt}");
            let lock = json!({"name": name, "ttl_s": 3_600, "wait_s": 0});
            let held = ring.client(at).call("take_lock", lock.clone());
            Ok((lock, held.map_err(|it| it.to_string())?))
        });
        until("the held lock is refused", DEADLINE, || {
            let result = ring.client(next).call("take_lock", lock.clone());
            let error = result.expect_err("the lock is held");
            let is_refused = error["code"] == CONFLICT;
            is_refused.then_some(()).ok_or_else(|| error.to_string())
        });
        ring.call(next, "end_lease", json!({"lease": held["lease"]}));
        let successor = ring.call(next, "take_lock", lock);
        assert_ne!(successor["lease"], held["lease"]);
        ring.call(at, "end_lease", json!({"lease": successor["lease"]}));
    }
}

/// Counts the different versions that the boards run.
fn count_versions(ring: &Ring) -> usize {
    let version = |at| ring.call(at, "get_node_state", json!({}))["version"].take();
    let mut versions = Vec::from_iter((0..ring.size()).map(|at| version(at).to_string()));
    versions.sort();
    versions.dedup();
    versions.len()
}

fn update(size: usize, mut format: Format, config: &str) {
    let (previous, current) = (&*previous_binary(), Path::new(ROUNDEL));
    isolated(|| {
        let mut ring = Ring::start("home", 38_400, size, previous, config);
        ring.raise_to(format);
        define_scripts(&ring);
        let load = Load::start(&ring, format);
        load.assert_each_board_serves(&ring);

        // The second rollback follows the change of format that ends an update.
        let steps = [(0, current), (0, previous)]
            .into_iter()
            .chain((0..size).map(|at| (at, current)))
            .chain([(1, previous), (1, current)]);
        let mut programs = vec![previous; size];
        for (step, (at, program)) in steps.enumerate() {
            println!("step {step}: board {at} gets {}", program.display());
            ring.install(at, program);
            programs[at] = program;
            let is_updated = !programs.contains(&previous);
            let is_mixed = !is_updated && programs.contains(&current);
            assert_eq!(count_versions(&ring), 1 + usize::from(is_mixed));
            load.assert_each_board_serves(&ring);
            assert_scripts_run(&ring, step);
            assert_locks_exclude(&ring, step);
            if is_updated && format == Format::Files {
                format = Format::History;
            }
            ring.wait_for_format(format);
            ring.wait_for_no_release_problem(if is_mixed { &EXPECTED_WHILE_MIXED } else { &[] });
        }
        load.finish().assert_readable(&ring);
    });
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn three_boards_with_keys_lose_nothing() {
    update(3, Format::Keys, STAYS_MEMBER);
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn three_boards_with_files_lose_nothing() {
    update(3, Format::Files, STAYS_MEMBER);
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn three_boards_with_history_lose_nothing() {
    update(3, Format::History, STAYS_MEMBER);
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn two_boards_with_files_lose_nothing() {
    update(2, Format::Files, STAYS_MEMBER);
}

#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn five_boards_with_files_lose_nothing() {
    update(5, Format::Files, STAYS_MEMBER);
}

/// Without a setting, a board of the previous release leaves the ring when it is stopped.
#[test]
#[ignore = "builds an earlier release: ./tests/run --long"]
fn three_boards_that_leave_when_stopped_lose_nothing() {
    update(3, Format::Files, "");
}
