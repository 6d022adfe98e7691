//! `roundel shell` against real boards, with scripts and interactively.

use std::fs;
use std::os::unix::fs::PermissionsExt;

use nix::sys::signal::Signal;
use roundel_test_support::namespace::isolated;
use serde_json::Value;

use crate::board::{Board, ring, roundel};
use crate::pty::Pty;

#[test]
fn shell_works_with_scripts_and_interactively() {
    isolated(|| {
        let _boards = ring();
        check_scripts();
        check_prompt();
    });
}

/// A signal ends the shell while a line is being typed, and the terminal settings are restored.
#[test]
fn shell_restores_terminal_after_signal() {
    isolated(|| {
        let _board = Board::start("attic", 38_400);
        let state = tempfile::tempdir().expect("there is room");
        let path = state.path().to_str().expect("a plain path");
        for signal in [Signal::SIGTERM, Signal::SIGHUP] {
            let mut shell = Pty::start(&["shell"], (100, 30), &[("XDG_STATE_HOME", path)]);
            shell.wait_for_output(&["Ctrl-D to exit", "attic> "]);
            shell.type_at_prompt("put half a li");
            shell.wait_for_output(&["half a li"]);
            shell.signal(signal);
            let (status, shown) = shell.wait_for_exit();
            assert!(status.success(), "{signal}: {status}");
            let last = shown.rfind("\u{1b}[?2004").map(|at| &shown[at..]);
            assert!(
                last.is_none_or(|last| last.starts_with("\u{1b}[?2004l")),
                "{shown:?}"
            );
        }
    });
}

fn check_scripts() {
    let script = "put({\"key\": \"lamp\", \"value\": {\"on\": true}}); use cellar; get lamp";
    let (code, printed, errors) = roundel(&["shell", "-c", script]);
    assert_eq!(code, 0, "{errors}");
    assert!(printed.contains("using cellar"), "{printed}");
    assert!(printed.ends_with("{\"on\": true}\n"), "{printed}");

    let (code, printed, errors) = roundel(&["shell", "-c", "get_node_state(*)"]);
    assert_eq!(code, 0, "{errors}");
    let all: Vec<Value> = serde_json::from_str(&printed).expect("an array");
    assert_eq!(all.len(), 3, "{printed}");

    for object in ["roof", "127.0.0.1:38402"] {
        let (code, printed, errors) =
            roundel(&["shell", "-c", &format!("get_node_state({object})")]);
        assert_eq!(code, 0, "{errors}");
        let state: Value = serde_json::from_str(&printed).expect("an object");
        assert_eq!(state["name"], "roof");
    }

    let (code, printed, errors) =
        roundel(&["shell", "--interface", "lo", "-c", "search; use roof; list"]);
    assert_eq!(code, 0, "{errors}");
    assert!(
        printed.contains(">  roof") && printed.contains("attic"),
        "{printed}"
    );

    let (code, _, errors) = roundel(&["shell", "-c", "get nothing; remove lamp"]);
    assert_eq!(code, 3, "{errors}");
    assert!(
        errors.contains("[-32004]") && errors.contains("next: "),
        "{errors}"
    );
    let (code, _, errors) = roundel(&["shell", "--keep-going", "-c", "get nothing; remove lamp"]);
    assert_eq!(code, 3, "{errors}");
    assert_eq!(roundel(&["get", "lamp"]).0, 3, "the second command was run");
}

fn check_prompt() {
    let state = tempfile::tempdir().expect("there is room");
    let path = state.path().to_str().expect("a plain path");
    let mut shell = Pty::start(&["shell"], (100, 30), &[("XDG_STATE_HOME", path)]);
    shell.wait_for_output(&["Ctrl-D to exit", "attic> "]);
    shell.type_at_prompt("put tree 5\r");
    shell.wait_for_output(&["stored tree on "]);
    // An open bracket continues the command on the next line.
    shell.type_at_prompt("echo({\r\"a\":\r1234321})\r");
    shell.wait_for_output(&["\"a\"\u{1b}[0m: 1234321"]);
    // Tab completes the names of boards and methods.
    shell.type_at_prompt("use cel\t\r");
    // An empty prompt.
    let fresh = "cellar> \r";
    shell.wait_for_output(&["using cellar", fresh]);
    let offset = shell.output().len();
    shell.type_at_prompt("get_node_con\t)\r");
    let name = "\"name\"\u{1b}[0m: \u{1b}[32m\"cellar\"\u{1b}[0m";
    shell.wait_for_output_after(offset, &[name, fresh]);
    // Ctrl-C discards the line, and an error does not end the shell.
    shell.type_at_prompt("get never");
    shell.wait_for_output(&["never"]);
    let offset = shell.output().len();
    shell.type_text("\u{3}");
    shell.wait_for_output_after(offset, &[fresh]);
    shell.type_at_prompt("get nothing\r");
    shell.wait_for_output_after(offset, &["[-32004]", "next: "]);
    shell.type_at_prompt("\u{4}");
    let (status, shown) = shell.wait_for_exit();
    assert!(status.success(), "{status}: {shown:?}");
    assert!(!shown.contains("stored under 'never'"), "{shown:?}");

    let history = state.path().join("roundel/shell_history");
    let text = fs::read_to_string(&history).expect("a history");
    assert!(
        text.contains("put tree 5") && !text.contains("never"),
        "{text}"
    );
    let mode = fs::metadata(&history)
        .expect("it is there")
        .permissions()
        .mode();
    assert_eq!(mode & 0o777, 0o600);

    let mut again = Pty::start(&["shell"], (100, 30), &[("XDG_STATE_HOME", path)]);
    again.wait_for_output(&["attic> "]);
    again.type_at_prompt("\u{1b}[A\r");
    again.wait_for_output(&["[-32004]"]);
    again.type_at_prompt("exit\r");
    assert!(again.wait_for_exit().0.success());
}
