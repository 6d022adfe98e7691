//! Scripts on the page: tried before they are saved, and their runs on any board.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::driver::Browser;
use crate::process::{Board, DEADLINE, Ring};

fn done(board: &Board, method: &str, params: Value) -> Value {
    let call = || board.call(method, params.clone());
    until(method, DEADLINE, || {
        call().map_err(|error| error.to_string())
    })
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
    exclusive(|| {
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
    exclusive(|| {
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

#[test]
fn an_edit_keeps_the_settings_and_a_backup_holds_the_scripts() {
    exclusive(|| {
        let code = "function wake(params, event) { ring.put('sent/' + event.key, 1) }";
        let (ring, browser) = programmed(&["attic"], code);
        let board = &ring.boards()[0];
        done(board, "put", json!({"key": "alarm/old", "value": 1}));
        let program = json!({
            "triggers": [{"name": "alarms", "prefix": "alarm/", "method": "wake"}],
            "timers": [{"name": "bins", "at": "07:30", "zone": "Europe/Berlin", "loop": true,
                "weekdays": "thu", "method": "echo"}],
            "devices": [{"name": "phone", "url": "http://127.0.0.1:9/my-topic"}],
        });
        done(board, "set_program", program);
        browser.shows("#script-rows", "every thu at 07:30 Europe/Berlin");
        browser.click("[aria-label='Edit wake']");
        let method = json!({"name": "wake", "code": code, "timeout": 2_500, "parallel": true});
        done(board, "set_method", method);
        browser.write("#script-code", &format!("{code} // edited"));
        browser.click("#script-save");
        browser.shows("#script-done", "wake is saved");
        browser.click("#script-zone-set");
        browser.click("#sure-go");
        browser.shows("#script-zone", "Date follows");
        let before = done(board, "export_program", json!({}));
        let wake = &before["program"]["methods"][0];
        assert_eq!(
            (&wake["timeout"], &wake["parallel"]),
            (&json!(2_500), &json!(true))
        );

        browser.run(
            "const make = URL.createObjectURL;
             URL.createObjectURL = (blob) => { window.saved = blob; return make.call(URL, blob); }",
        );
        browser.click("#backup-save");
        browser.shows("#bucket-done", "1 item and 4 definitions in roundel-");
        browser.shows("#bucket-done", "Not in it: locks");
        browser.picture("backup-scripts", None);
        done(board, "set_program", json!({"replace": true, "zone": ""}));
        // The second time, the trigger is already there.
        for _ in 0..2 {
            browser.run(
                "document.getElementById('bucket-done').textContent = '';
                 const all = new DataTransfer();
                 all.items.add(new File([window.saved], 'home.jsonl'));
                 const input = document.getElementById('backup-file');
                 input.files = all.files;
                 input.dispatchEvent(new Event('change'));",
            );
            browser.wait("the question", "document.getElementById('sure').open");
            browser.click("#sure-go");
            browser.shows("#bucket-done", "1 item and 4 definitions restored.");
            assert_eq!(done(board, "export_program", json!({})), before);
        }
        done(board, "put", json!({"key": "alarm/new", "value": 1}));
        done(board, "get", json!({"key": "sent/alarm/new"}));
        assert!(board.call("get", json!({"key": "sent/alarm/old"})).is_err());
        browser.assert_quiet();
    });
}
