//! Scripts on the page: dry runs before saving, and the log of runs on any board.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{Board, DEADLINE, Ring};
use roundel_test_support::browser::{Browser, ESCAPE};

fn call_until_ok(board: &Board, method: &str, params: Value) -> Value {
    let call = || board.call(method, params.clone());
    until(method, DEADLINE, || {
        call().map_err(|error| error.to_string())
    })
}

/// Starts a confirmed ring with one method, `wake`, and opens the page of its first board.
fn ring_with_method(names: &[&str], code: &str) -> (Ring, Browser) {
    let ring = Ring::of(names);
    let board = &ring.boards()[0];
    call_until_ok(board, "confirm_cluster", json!({}));
    call_until_ok(board, "set_method", json!({"name": "wake", "code": code}));
    let browser = Browser::start();
    browser.open(&board.view("automations"));
    browser.wait_for_text("#script-rows", "wake");
    (ring, browser)
}

#[test]
fn dry_run_changes_nothing_and_save_protects_existing_method() {
    exclusive(|| {
        let (ring, browser) = ring_with_method(&["attic"], "function wake() { return 1 }");
        let board = &ring.boards()[0];
        browser.click("#script-new");
        browser.click("#script-try");
        browser.wait_for_text("#script-editor-fault", "a name");
        browser.fill("#script-name", "wake");
        browser.click("#script-save");
        browser.wait_for_text("#script-editor-fault", "wake is defined already");
        browser.fill("#script-name", "dim");
        browser.fill("#script-code", "function dim(n) {\n return n +* 1 }");
        browser.click("#script-save");
        browser.wait_for_text("#script-editor-fault", "Line 2");

        let code = "function dim(n) { print('<b>to', n); ring.put('lamp', n); return 2 * n }";
        browser.fill("#script-code", code);
        browser.press(&[ESCAPE, ESCAPE, ESCAPE]);
        browser.wait_for_text("#script-editor[open] .fault", "not stored yet");
        browser.fill("#script-params", "21");
        browser.click("#script-try");
        for text in [
            "Returns 42",
            r#"would put {"key":"lamp","value":21}"#,
            "<b>to 21",
        ] {
            browser.wait_for_text("#script-result", text);
        }
        browser.capture_viewport("script-editor");
        let lamp = board.call("get", json!({"key": "lamp"}));
        assert_eq!(lamp.unwrap_err()["code"], -32_004);
        browser.click("#script-save");
        browser.wait_for_text("#script-rows", "dim");
        assert_eq!(board.call("dim", json!(4)), Ok(json!(8)));

        browser.click("[aria-label='Edit wake']");
        browser.fill("#script-code", "");
        browser.click("#script-save");
        browser.wait_for_text("#script-editor-fault", "no code");
        assert_eq!(board.call("wake", json!({})), Ok(json!(1)));
    });
}

#[test]
fn timer_failure_on_other_board_appears_without_reload() {
    exclusive(|| {
        let code = "function wake() { print('<img src=x>'); throw new Error('no lamp') }";
        let (ring, browser) = ring_with_method(&["attic", "cellar"], code);
        let cellar = &ring.boards()[1];
        let id = &call_until_ok(cellar, "get_node_state", json!({}))["hash"];
        let timer = json!({"name": "morning", "duration": 1_000, "loop": true, "method": "wake",
            "dest": id});
        call_until_ok(cellar, "set_timer", timer);
        let failed = "failed on cellar: line 1: Error: no lamp";
        browser.wait_for_text("#script-rows tr:nth-child(2)", failed);
        browser.click("#script-log summary");
        browser.wait_for_text("#script-runs", "wake (timer, morning");
        browser.wait_for_text("#script-runs", "<img src=x>");
        browser.capture_viewport("script-runs");
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn edit_preserves_settings_and_backup_includes_scripts() {
    exclusive(|| {
        let code = "function wake(params, event) { ring.put('sent/' + event.key, 1) }";
        let (ring, browser) = ring_with_method(&["attic"], code);
        let board = &ring.boards()[0];
        call_until_ok(board, "put", json!({"key": "alarm/old", "value": 1}));
        let program = json!({
            "triggers": [{"name": "alarms", "prefix": "alarm/", "method": "wake"}],
            "timers": [{"name": "bins", "at": "07:30", "zone": "Europe/Berlin", "loop": true,
                "weekdays": "thu", "method": "echo"}],
            "devices": [{"name": "phone", "url": "http://127.0.0.1:9/my-topic"}],
        });
        call_until_ok(board, "set_program", program);
        browser.wait_for_text("#script-rows", "every thu at 07:30 Europe/Berlin");
        browser.click("[aria-label='Edit wake']");
        let method = json!({"name": "wake", "code": code, "timeout": 2_500, "parallel": true});
        call_until_ok(board, "set_method", method);
        browser.fill("#script-code", &format!("{code} // edited"));
        browser.click("#script-save");
        browser.wait_for_text("#script-done", "wake is saved");
        browser.go("settings");
        browser.wait_for_text("#zone-actions", "Use ");
        browser.click("#zone-actions button");
        browser.save_form();
        browser.wait_for_text("#zone-state", "Scripts and new timers use");
        let before = call_until_ok(board, "export_program", json!({}));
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
        browser.wait_for_text("#backup-done", "1 item and 4 definitions in roundel-");
        browser.wait_for_text("#backup-done", "Not included: locks");
        browser.capture_page("backup-scripts", None);
        call_until_ok(board, "set_program", json!({"replace": true, "zone": ""}));
        // On the second restore the trigger already exists.
        for _ in 0..2 {
            browser.run(
                "document.getElementById('backup-done').textContent = '';
                 const all = new DataTransfer();
                 all.items.add(new File([window.saved], 'home.jsonl'));
                 const input = document.getElementById('backup-file');
                 input.files = all.files;
                 input.dispatchEvent(new Event('change'));",
            );
            browser.wait("the question", "document.getElementById('sure').open");
            browser.click("#sure-go");
            browser.wait_for_text("#backup-done", "1 item and 4 definitions restored.");
            assert_eq!(call_until_ok(board, "export_program", json!({})), before);
        }
        call_until_ok(board, "put", json!({"key": "alarm/new", "value": 1}));
        call_until_ok(board, "get", json!({"key": "sent/alarm/new"}));
        assert!(board.call("get", json!({"key": "sent/alarm/old"})).is_err());
        browser.assert_console_clean();
    });
}

#[test]
fn forms_define_timers_and_keep_what_they_do_not_show() {
    exclusive(|| {
        let (ring, browser) = ring_with_method(&["attic"], "function wake() { return 1 }");
        let board = &ring.boards()[0];
        let device = json!({"name": "plug", "url": "http://127.0.0.1:9/secret-path",
            "user": "admin", "password": "hunter22", "headers": {"X-Key": "abcd"}});
        let timer = json!({"name": "poll", "duration": 90_000, "loop": true, "method": "wake",
            "params": [9_007_199_254_740_993_u64], "retry": true, "dest": "*"});
        let trigger = json!({"name": "merge", "event": "merged", "method": "wake"});
        let program = json!({"devices": [device], "timers": [timer], "triggers": [trigger]});
        call_until_ok(board, "set_program", program);
        let before = call_until_ok(board, "export_program", json!({}));
        for name in ["plug", "poll", "merge"] {
            browser.wait_for_text("#script-rows", name);
            browser.click(&format!("[aria-label='Edit {name}']"));
            browser.save_form();
        }
        assert_eq!(call_until_ok(board, "export_program", json!({})), before);

        browser.click("#timer-new");
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", "Name");
        browser.fill("#field-name", "morning");
        browser.fill("#field-zone", "Europe/Berlin");
        browser.click("#field-weekdays [value=sun]");
        browser.capture_viewport("timer-form");
        browser.save_form();
        let when = "every mon, tue, wed, thu, fri, sat at 07:00 Europe/Berlin";
        browser.wait_for_text("#script-rows", when);
        browser.assert_console_clean();
    });
}
