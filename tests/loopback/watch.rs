//! `roundel watch` on ordinary keys, while its board fails.

use nix::sys::signal::Signal;
use roundel_test_support::process::{self, Process};
use roundel_test_support::wait::until_true;
use serde_json::json;

use crate::ROUNDEL;
use crate::ring::{DEADLINE, Ring};

#[test]
fn watch_moves_to_another_board_and_reports_what_it_has_missed() {
    let mut ring = Ring::with_key("watch");
    for key in ["s/gone", "s/same", "s/new"] {
        ring.put(0, key, 1);
    }
    let address = ring.boards[0].address.to_string();
    let watch = Process::spawn(process::command(ROUNDEL).args(["watch", "s/", "--node", &address]));
    let wait_for = |line: &str| until_true(line, DEADLINE, || watch.stdout().contains(line));
    wait_for("s/same 1\n");
    ring.put(1, "s/new", 2);
    wait_for("s/new 2\n");

    watch.signal(Signal::SIGSTOP);
    ring.boards[0].kill();
    ring.call(1, "remove", json!({"key": "s/gone"}));
    ring.put(1, "s/new", 3);
    watch.signal(Signal::SIGCONT);
    wait_for("s/new 3\n");
    wait_for("s/gone removed\n");
    ring.put(2, "s/new", 4);
    wait_for("s/new 4\n");
    assert_eq!(watch.stdout().matches("s/same").count(), 1);
}
