//! The card of a board that runs the SD card image: its buttons, and an old store.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::canned::{CannedBoard, CannedState};
use crate::process::Ring;

const LABEL: &str = "<img src=x>";

#[test]
fn each_button_of_a_board_sends_its_request_once_it_is_confirmed() {
    exclusive(|| {
        let mut state = CannedState::ring(1);
        state.machine = json!({"model": "Raspberry Pi 4", "host_name": "attic", "macs": [],
            "temperature_c": 48, "has_led": true, "storage": {"task": null, "disks": [
            {"id": "d", "name": "WD-4F2A", "model": "WD", "bytes": 9, "boot": false,
             "in_use": false, "volumes": [{"kind": "ntfs", "label": LABEL, "bytes": 9}],
             "old_stores": [{"id": "s", "bytes": 3e10, "modified_ms": 1.75e12}]}]}});
        let canned = CannedBoard::serve(state);
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.go("boards");
        for text in ["48 °C", LABEL, "30 GB, last written on", "2025", "Delete"] {
            browser.wait_for_text("#machines", text);
        }
        browser.capture_page("old-store", None);
        browser.run(
            "const send = fetch; window.sent = '';
             window.fetch = (to, it) => { window.sent += it?.body; return send(to, it); }",
        );
        let wait_sent = |text: &str| {
            let is_closed = "!document.querySelector('dialog[open]')";
            browser.wait(text, &format!("sent.includes('{text}') && {is_closed}"));
        };
        let resume = r#"use_old_store","params":{"store":"s"}"#;
        for (button, answer, request) in [
            ("[aria-label^=Blink]", "#notice-close", "blink_machine"),
            ("[aria-label^=Restart]", "#sure-go", "restart_machine"),
            ("[aria-label^=Shut]", "#sure-go", "shut_down_machine"),
            (".disks li + li button", "#sure-go", resume),
        ] {
            browser.click(button);
            browser.wait("the dialog", "document.querySelector('dialog[open]')");
            browser.click(answer);
            wait_sent(request);
        }
        browser.click(".disks li + li button + button");
        browser.fill("#field-word", "no");
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", "Nothing was deleted");
        assert_eq!(browser.run("return sent.includes('_delete')"), false);
        browser.fill("#field-word", "delete");
        browser.save_form();
        wait_sent(r#"delete_old_store","params":{"store":"s"}"#);
        browser.assert_console_clean();
    });
}

#[test]
fn board_is_retired_after_a_question_and_no_view_probes_a_disk() {
    exclusive(|| {
        let mut state = CannedState::ring(2);
        state.node(1)["version"] = json!("0.2.0+3fa9c1d");
        let canned = CannedBoard::serve(state);
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.run(
            "const send = fetch; window.sent = '';
             window.fetch = (to, it) => { window.sent += it?.body; return send(to, it); }",
        );
        browser.go("boards");
        browser.wait("the state of the data", "sent.includes('get_data_state')");
        let versions = "0.1.0 on board-000; 0.2.0+3fa9c1d on board-001";
        browser.wait_for_text("#image-versions", versions);
        browser.click("[aria-label='Retire board-001']");
        browser.wait_for_text("#sure-texts", "leaves the ring");
        assert_eq!(browser.run("return sent.includes('retire_board')"), false);
        browser.click("#sure-go");
        browser.wait_for_text("#notice-texts", "stays in the ring: its disk is full");
        let probes = r#"return /_get_data_state"(?!,"params":\{"cached":true)/.test(sent)"#;
        assert_eq!(browser.run(probes), false);
        browser.assert_console_clean();
    });
}

#[test]
fn page_says_when_a_retired_board_has_left() {
    exclusive(|| {
        for own in [false, true] {
            let (mut ring, browser) = (Ring::of(&["attic", "cellar"]), Browser::start());
            browser.open(&ring.board(0).view("boards"));
            let name = if own { "attic" } else { "cellar" };
            browser.click(&format!("[aria-label='Retire {name}']"));
            browser.wait_for_text("#sure-title", name);
            browser.click("#sure-go");
            browser.wait_for_text("#notice-texts", "It has left the ring");
        }
    });
}

#[test]
fn board_is_erased_only_once_its_name_is_typed_and_a_failure_is_shown() {
    exclusive(|| {
        let canned = CannedBoard::serve(CannedState::ring(2));
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.go("boards");
        browser.run(
            "const send = fetch; window.sent = '';
             window.fetch = (to, it) => { window.sent += it?.body; return send(to, it); }",
        );
        browser.click("[aria-label='Erase board-000']");
        browser.wait_for_text("#form-fields", "Up to 9 MB are lost.");
        browser.capture_page("erase-board", None);
        browser.fill("#field-board", "cellar");
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", "Nothing was erased");
        assert_eq!(browser.run("return sent.includes('erase_board')"), false);
        browser.fill("#field-board", "attic");
        browser.click("#form-go");
        browser.wait_for_text("#notice-texts", "its disk is full");
        assert_eq!(
            browser.run(r#"return sent.includes('"discard":true')"#),
            true
        );
        browser.assert_console_clean();
    });
}

#[test]
fn erasure_links_to_its_progress_once_the_board_has_stopped() {
    exclusive(|| {
        let canned = CannedBoard::serve(CannedState::ring(2));
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.go("boards");
        browser.run(
            "const send = fetch; let isStopped = false;
             window.fetch = (to, it) => {
               if (isStopped) return Promise.reject(new TypeError());
               isStopped = `${it?.body}`.includes('erase_board');
               return send(to, it);
             }",
        );
        browser.click("[aria-label='Erase board-000']");
        browser.wait_for_text("#form-fields", "Type attic to confirm");
        browser.fill("#field-board", "attic");
        browser.click("#form-go");
        let link = "#notice-texts a[href='http://192.0.2.7:38400/']";
        browser.wait_for_text(link, "Show the progress");
    });
}
