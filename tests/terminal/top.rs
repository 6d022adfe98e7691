//! `roundel top`: its view of a ring, and restoring the terminal on exit.

use nix::sys::signal::Signal;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until;
use serde_json::Value;

use crate::board::{DEADLINE, ring, roundel};
use crate::pty::Pty;

/// Escape sequence that leaves the alternate screen.
const SCREEN_LEFT: &str = "\u{1b}[?1049l";
/// Escape sequence that shows the cursor.
const CURSOR_SHOWN: &str = "\u{1b}[?25h";
/// Green, the colour of a healthy board.
const COLOUR: &str = "\u{1b}[38;5;2";

fn assert_terminal_restored(shown: &str) {
    let end = &shown[shown
        .rfind(SCREEN_LEFT)
        .unwrap_or_else(|| panic!("{shown:?}"))..];
    assert!(end.contains(CURSOR_SHOWN), "{end:?}");
}

#[test]
fn top_shows_ring_live_and_restores_terminal() {
    isolated(|| {
        let mut boards = ring();
        let mut top = Pty::start(&["top"], (110, 36), &[]);
        top.wait_for_screen(&[
            "roundel  cluster terminal  seen from attic at 127.0.0.1:38400",
            "3 of 3 boards online",
            "@  attic",
            "o  cellar",
            "o  roof",
            "127.0.0.1:38402",
            "q quit",
            "started monitoring",
        ]);
        top.type_text("h");
        top.wait_for_screen(&["PgUp, PgDn       scroll them by a page"]);
        top.type_text("h");
        boards[1].kill();
        top.wait_for_screen(&["cellar is offline", "2 of 3 boards online", "x  cellar"]);
        boards[2].kill();
        top.wait_for_screen(&["roof is offline", "1 of 3 boards online"]);
        // Kill the last board too, so that there is none to fail over to.
        boards[0].kill();
        top.wait_for_screen(&["NO ANSWER for", "trying again"]);
        boards[0].restart();
        top.wait_for_screen(&["the board is responding again"]);
        top.type_text("q");
        let (status, shown) = top.wait_for_exit();
        assert!(status.success(), "{status}");
        assert!(shown.contains(COLOUR), "{shown:?}");
        assert_terminal_restored(&shown);
    });
}

#[test]
fn top_lists_voters_and_reports_lost_quorum() {
    isolated(|| {
        let mut boards = ring();
        let (code, _, errors) = roundel(&["put", "strong/door", "1"]);
        assert_eq!(code, 0, "{errors}");
        let mut top = Pty::start(&["top"], (260, 36), &[]);
        until("all three vote", DEADLINE, || {
            let screen = top.screen();
            let mut lines = screen.lines();
            let line = lines.find(|line| line.starts_with("strong keys: voters are"));
            let is_named = |name| line.is_some_and(|line| line.contains(name));
            let are_named = ["attic", "cellar", "roof"].into_iter().all(is_named);
            are_named.then_some(()).ok_or(screen)
        });
        boards[1].kill();
        boards[2].kill();
        top.wait_for_screen(&[
            "no quorum: too few are online",
            "Strong keys and locks are unavailable",
            "roundel nodes --forget NAME",
        ]);
        let (_, state, _) = roundel(&["call", "get_strong_state"]);
        assert!(
            state.contains(r#""reason":"Strong keys and locks are unavailable"#),
            "{state}"
        );
        top.type_text("q");
        assert!(top.wait_for_exit().0.success());
    });
}

#[test]
fn top_fails_over_to_another_board() {
    isolated(|| {
        let mut boards = ring();
        let mut top = Pty::start(&["top"], (110, 36), &[]);
        top.wait_for_screen(&["seen from attic at 127.0.0.1:38400", "3 of 3 boards online"]);
        boards[0].kill();
        top.wait_for_screen(&[
            "no answer: ",
            "switched to ",
            "attic is offline",
            "2 of 3 boards online",
        ]);
        // Whichever of the two took over, top fails over from it to the last board.
        let cellar = top.screen().contains("seen from cellar at 127.0.0.1:38401");
        let (victim, last) = match cellar {
            true => (1, "seen from roof at 127.0.0.1:38402"),
            false => (2, "seen from cellar at 127.0.0.1:38401"),
        };
        boards[victim].kill();
        top.wait_for_screen(&[last, "1 of 3 boards online"]);
        top.type_text("q");
        assert!(top.wait_for_exit().0.success());
    });
}

#[test]
fn top_handles_signals_small_screens_and_json() {
    isolated(|| {
        let _boards = ring();
        for signal in [Signal::SIGTERM, Signal::SIGINT, Signal::SIGHUP] {
            let top = Pty::start(&["top"], (40, 12), &[("NO_COLOR", "1")]);
            top.wait_for_screen(&["@  attic", "o  cellar", "o  roof", "NAME", "q quit"]);
            top.signal(signal);
            let (status, shown) = top.wait_for_exit();
            assert!(status.success(), "{signal}: {status}");
            assert!(!shown.contains(COLOUR), "{shown:?}");
            assert_terminal_restored(&shown);
        }
        // A serial console reports no size.
        let mut top = Pty::start(&["top", "--interval", "2"], (0, 0), &[]);
        top.wait_for_screen(&["@  attic", "o  cellar", "o  roof"]);
        top.type_text("\u{3}");
        let (status, shown) = top.wait_for_exit();
        assert!(status.success(), "{status}");
        assert_terminal_restored(&shown);
        let (code, json, errors) = roundel(&["top", "--json"]);
        assert_eq!(code, 0, "{errors}");
        let json: Value = serde_json::from_str(&json).expect("one JSON object");
        assert_eq!(json["node"]["name"], "attic");
        let boards = json["boards"].as_array().expect("every board is asked");
        assert_eq!(boards.len(), 3, "{json}");
        assert!(
            boards
                .iter()
                .all(|board| board["result"]["uptime_ms"].is_u64()),
            "{json}"
        );
    });
}
