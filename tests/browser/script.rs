//! Scripts on the page: tried before they are saved, and their runs on any board.

use serde_json::{Value, json};

use crate::driver::Browser;
use crate::namespace::alone;
use crate::process::{Board, Ring, until};

fn done(board: &Board, method: &str, params: Value) -> Value {
    let call = || board.call(method, params.clone());
    until(method, || call().map_err(|error| error.to_string())).0
}

/// A ring that takes definitions and has one, and the page of its first board.
fn programmed(names: &[&str], code: &str) -> (Ring, Browser) {
    let ring = Ring::of(names);
    let board = &ring.boards()[0];
    done(board, "confirm_cluster", json!({}));
    done(board, "set_method", json!({"name": "wake", "code": code}));
    let browser = Browser::start();
    browser.open(&board.page());
    browser.shows("#script-rows", "wake");
    (ring, browser)
}

#[test]
fn a_method_is_tried_without_a_change_and_saved_without_a_loss() {
    alone(|| {
        let (ring, browser) = programmed(&["attic"], "function wake() { return 1 }");
        let board = &ring.boards()[0];
        browser.click("#script-new");
        browser.click("#script-try");
        browser.shows("#script-fault", "a name");
        browser.write("#script-name", "wake");
        browser.click("#script-save");
        browser.shows("#script-fault", "wake is defined already");
        browser.write("#script-name", "dim");
        browser.write("#script-code", "function dim(n) {\n return n +* 1 }");
        browser.click("#script-save");
        browser.shows("#script-fault", "Line 2");

        let code = "function dim(n) { print('<b>to', n); ring.put('lamp', n); return 2 * n }";
        browser.write("#script-code", code);
        browser.write("#script-params", "21");
        browser.click("#script-try");
        for text in [
            "Answers 42",
            r#"would put {"key":"lamp","value":21}"#,
            "<b>to 21",
        ] {
            browser.shows("#script-result", text);
        }
        browser.view("script-editor");
        let lamp = board.call("get", json!({"key": "lamp"}));
        assert_eq!(lamp.unwrap_err()["code"], -32_004);
        browser.click("#script-save");
        browser.shows("#script-rows", "dim");
        assert_eq!(board.call("dim", json!(4)), Ok(json!(8)));

        browser.click("[aria-label='Edit wake']");
        browser.write("#script-code", "");
        browser.click("#script-save");
        browser.shows("#script-fault", "no code");
        assert_eq!(board.call("wake", json!({})), Ok(json!(1)));
    });
}

#[test]
fn a_timer_that_fails_on_another_board_shows_by_itself() {
    alone(|| {
        let code = "function wake() { print('<img src=x>'); throw new Error('no lamp') }";
        let (ring, browser) = programmed(&["attic", "cellar"], code);
        let cellar = &ring.boards()[1];
        let id = &done(cellar, "get_node_state", json!({}))["hash"];
        let timer = json!({"name": "morning", "duration": 1_000, "loop": true, "method": "wake",
            "dest": id});
        done(cellar, "set_timer", timer);
        let failed = "failed on cellar: line 1: Error: no lamp";
        browser.shows("#script-rows tr:nth-child(2)", failed);
        browser.click("#script-log summary");
        browser.shows("#script-runs", "wake (timer, morning");
        browser.shows("#script-runs", "<img src=x>");
        browser.view("script-runs");
        browser.assert_quiet();
    });
}
