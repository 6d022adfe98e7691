//! Killed or stopped boards lose no acknowledged value.

use nix::sys::signal::Signal;
use roundel_test_support::process;
use serde_json::json;

use crate::ROUNDEL;
use crate::ring::{BOARDS, DEADLINE, Ring};

#[test]
fn values_survive_a_crash_of_the_board_that_wrote_them() {
    let mut ring = Ring::with_key("crash");
    ring.put(0, "lamp", 1);
    ring.boards[0].kill();
    assert_eq!(ring.get(1, "lamp"), 1);
    ring.put(1, "lamp", 2);
    assert_eq!(ring.get(2, "lamp"), 2);
}

#[test]
fn ordinary_and_strong_keys_survive_a_crash_of_all_boards() {
    let mut ring = Ring::with_key("outage");
    ring.put(0, "lamp", 1);
    ring.put(1, "strong/door", 2);
    ring.kill_and_restart();
    for board in 0..BOARDS {
        assert_eq!(ring.get(board, "lamp"), 1);
        assert_eq!(ring.get(board, "strong/door"), 2);
    }
}

#[test]
fn removed_strong_key_stays_removed_after_a_shutdown_of_all_boards() {
    let mut ring = Ring::with_key("shutdown");
    ring.put(0, "strong/door", 1);
    ring.put(0, "strong/lamp", 2);
    for board in 0..BOARDS {
        ring.boards[board].signal(Signal::SIGTERM);
        assert!(ring.boards[board].wait_exit(DEADLINE).success());
        if board == 0 {
            ring.call(1, "remove", json!({"key": "strong/door"}));
            let state = ring.call(1, "get_cluster_state", json!({}));
            let nodes = state["cluster"]["nodes"].as_array().unwrap();
            let members = nodes.iter().filter(|it| it["standing"] == "member");
            assert_eq!(members.count(), BOARDS, "{state}");
        }
    }
    // The board that stopped last, and has the newest data, also starts last.
    for board in 0..BOARDS {
        ring.boards[board] = ring.launches[board].start(DEADLINE);
    }
    ring.wait_until_complete();
    for board in 0..BOARDS {
        let page = ring.call(board, "scan_items", json!({"prefix": "strong/"}));
        let keys = page["items"].as_array().unwrap().iter();
        assert_eq!(Vec::from_iter(keys.map(|it| &it["key"])), ["strong/lamp"]);
    }
}

#[test]
fn the_demo_runs_to_its_end() {
    let mut demo = process::bound_command(ROUNDEL);
    let output = demo.args(["demo", "--once"]).output().unwrap();
    let [printed, errors] = [&output.stdout, &output.stderr].map(|it| String::from_utf8_lossy(it));
    assert!(output.status.success(), "{printed}{errors}");
    assert!(printed.contains("no data is lost"), "{printed}");
    assert!(printed.contains("read the file back"), "{printed}");
    let search = "SSDP for urn:roundel-org:service:Cluster:1";
    let answers = printed.matches("answered with its description at http://");
    assert!(
        printed.contains(search) && answers.count() == 3,
        "{printed}"
    );
    let action = "GetNodes on board-1: it lists board-1, board-2, board-3";
    assert!(printed.contains(action), "{printed}");
}
