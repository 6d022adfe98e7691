//! The page's item editor: put, get, edit and remove as JSON, text and bytes, with pagination and
//! error messages.

use std::time::Duration;

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::process::{DEADLINE, Ring};
use roundel_test_support::browser::{Browser, ESCAPE};

const CAN_WRITE: &str = "!document.getElementById('browse-new').hidden";
const EDITOR_OPEN: &str = "document.getElementById('editor').open";

/// Waits until the editor has closed and the page shows this confirmation.
fn wait_for_confirmation(browser: &Browser, message: &str) {
    let status = format!("document.getElementById('bucket-done').innerText === {message:?}");
    browser.wait(message, &format!("!{EDITOR_OPEN} && {status}"));
}

fn select_format(browser: &Browser, name: &str) {
    browser.click(&format!("#editor-form input[value={name}]"));
}

/// Removes, through its editor, the item whose key is in the search field.
fn remove(browser: &Browser, ring: &mut Ring) {
    browser.click("#browse-get");
    browser.wait("the item", EDITOR_OPEN);
    browser.click("#editor-remove");
    browser.wait("the question", "document.getElementById('confirm').open");
    let focused = browser.run("return document.activeElement.id");
    assert_eq!(
        focused, "confirm-cancel",
        "Enter by mistake removes nothing"
    );
    browser.click("#confirm-remove");
    wait_for_confirmation(browser, "Removed lamp.");
    let gone = ring
        .board(1)
        .call("get", json!({"key": "lamp"}))
        .unwrap_err();
    assert_eq!(gone["code"], -32004);
    browser.click("#browse-get");
    browser.wait("a fault", "!document.getElementById('bucket-fault').hidden");
    assert!(
        browser
            .text("#bucket-fault")
            .contains("Nothing is stored under lamp")
    );
}

#[test]
fn item_can_be_put_read_edited_and_removed() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait(
            "an empty bucket",
            "!document.getElementById('items-empty').hidden",
        );
        browser.wait_for_text("#items-empty", "Nothing is stored yet");

        browser.wait("who may write", CAN_WRITE);
        browser.click("#browse-new");
        browser.fill("#editor-key", "lamp");
        select_format(&browser, "json");
        browser.fill("#editor-value", "{\"on\": tru}");
        browser.click("#editor-save");
        let fault = browser.text("#editor-fault");
        assert!(
            fault.contains("This is not JSON") && fault.contains("choose Text"),
            "{fault}"
        );
        // A number too large for a double, and the whitespace, are stored as typed.
        browser.fill("#editor-value", "{\"on\":  12345678901234567890123}");
        browser.capture_viewport("editor");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored lamp.");
        let read = ring.board(1).call("get", json!({"key": "lamp"})).unwrap();
        assert!(read["value"]["on"].as_f64().unwrap() > 1e22);
        browser.wait(
            "its line",
            "document.getElementById('items').innerText.includes('lamp')",
        );

        browser.fill("#browse-text", "lamp");
        browser.click("#browse-get");
        browser.wait("the item", EDITOR_OPEN);
        let value = "return document.getElementById('editor-value').value";
        assert_eq!(
            browser.run(value),
            "{\n  \"on\": 12345678901234567890123\n}",
            "laid out, and no digit of it is another"
        );
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored lamp.");
        let written = "return fetch('/rpc', {method: 'POST', headers: {'Content-Type': \
            'application/json'}, body: JSON.stringify({jsonrpc: '2.0', id: 1, method: 'get', \
            params: {key: 'lamp'}})}).then((it) => it.text())";
        let written = browser.run(written);
        let stored = "\"value\":{\"on\":12345678901234567890123}";
        assert!(written.as_str().unwrap().contains(stored), "{written}");
        browser.click("#browse-get");
        browser.wait("the item", EDITOR_OPEN);
        browser.fill("#editor-value", "off");
        select_format(&browser, "text");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored lamp.");
        let read = ring.board(2).call("get", json!({"key": "lamp"})).unwrap();
        assert_eq!(read["value"], "off");

        remove(&browser, &mut ring);
        // A missing key is also reported as HTTP 404, which the console logs.
        let console_errors = browser.console_errors();
        assert!(
            console_errors.iter().all(|it| it.contains("404")),
            "{console_errors:?}"
        );
    });
}

#[test]
fn write_without_quorum_shows_error_and_remedy() {
    exclusive(|| {
        // Three boards, because in a ring of two the survivor would keep accepting writes.
        let mut ring = Ring::of(&["calm-heron", "brave-otter", "attic"]);
        ring.board(1).kill();
        ring.board(2).kill();
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait("who may write", CAN_WRITE);
        browser.click("#browse-new");
        browser.fill("#editor-key", "lamp");
        browser.fill("#editor-value", "on");
        browser.click("#editor-save");
        browser.wait("a fault", "!document.getElementById('editor-fault').hidden");
        let fault = browser.text("#editor-fault");
        assert!(
            fault.contains("offline") || fault.contains("brave-otter"),
            "{fault}"
        );
        assert_eq!(
            browser.run(&format!("return {EDITOR_OPEN}")),
            true,
            "what was typed is kept"
        );
        browser.run("document.getElementById('editor-copies').value = 'one'");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored lamp.");
    });
}

#[test]
fn editor_warns_before_overwriting_unseen_value() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        let put = |ring: &mut Ring, value: &str| {
            let item = json!({"key": "lamp", "value": value});
            ring.board(0).call("put", item).unwrap();
        };
        let stored_value = |ring: &mut Ring| {
            let item = ring.board(0).call("get", json!({"key": "lamp"}));
            item.unwrap()["value"].as_str().unwrap().to_owned()
        };
        put(&mut ring, "old");
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait("who may write", CAN_WRITE);
        let fault = |message: &str| {
            let text = "document.getElementById('editor-fault').innerText";
            browser.wait(message, &format!("{text}.includes({message:?})"));
        };
        browser.click("#browse-new");
        browser.fill("#editor-key", "lamp");
        browser.fill("#editor-value", "new");
        browser.click("#editor-save");
        fault("There is an item under this key already");
        assert_eq!(stored_value(&mut ring), "old");
        assert_eq!(browser.text("#editor-save"), "Replace");
        // Escape does not discard unsaved input.
        browser.press(&[ESCAPE, ESCAPE]);
        fault("not stored yet");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored lamp.");
        assert_eq!(stored_value(&mut ring), "new");

        browser.fill("#browse-text", "lamp");
        browser.click("#browse-get");
        browser.wait("the item", EDITOR_OPEN);
        put(&mut ring, "of somebody else");
        browser.fill("#editor-value", "edited");
        browser.click("#editor-save");
        fault("changed while you edited it");
        assert_eq!(stored_value(&mut ring), "of somebody else");
        browser.capture_viewport("editor-replace");
        browser.click("#editor-cancel");
        assert_eq!(stored_value(&mut ring), "of somebody else");
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn binary_value_round_trips() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait("who may write", CAN_WRITE);
        browser.click("#browse-new");
        browser.fill("#editor-key", "bytes");
        select_format(&browser, "hex");
        browser.fill("#editor-value", "00 ff 8");
        browser.click("#editor-save");
        assert!(
            browser
                .text("#editor-fault")
                .contains("A byte has two hex digits")
        );
        browser.fill("#editor-value", "00 ff 80\nc3 28");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored bytes.");
        let read = ring.board(0).call("get", json!({"key": "bytes"})).unwrap();
        assert_eq!(read["value_base64"], "AP+Awyg=");
        browser.click("#items .acts button");
        browser.wait("the item", EDITOR_OPEN);
        let value = "return document.getElementById('editor-value').value";
        assert_eq!(browser.run(value), "00 ff 80 c3 28");
        select_format(&browser, "text");
        assert!(browser.text("#editor-fault").contains("not UTF-8 text"));
        assert_eq!(
            browser.run(value),
            "00 ff 80 c3 28",
            "nothing is lost by trying"
        );
        browser.assert_console_clean();
    });
}

#[test]
fn items_can_be_searched_and_paginated() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter"]);
        for number in 0..45 {
            let item = json!({"key": format!("sensor/{number:02}"), "value": number});
            ring.board(0).call("put", item).unwrap();
        }
        ring.board(0)
            .call("put", json!({"key": "lamp", "value": 1}))
            .unwrap();
        let browser = Browser::start();
        browser.open(&ring.board(1).view("data"));
        let lines = "document.querySelectorAll('#items tr').length";
        browser.wait("a page", &format!("{lines} === 20"));
        browser.fill("#browse-text", "sensor/");
        browser.click("#browse button");
        let first =
            |key: &str| format!("document.querySelector('#items th')?.innerText === {key:?}");
        browser.wait("the first of them", &first("sensor/00"));
        browser.click("#items-on");
        browser.wait("the second page", &first("sensor/20"));
        browser.click("#items-on");
        browser.wait("the last page", &format!("{lines} === 5"));
        assert!(browser.text("#bucket-range").contains("items 41 to 45"));
        assert_eq!(
            browser.run("return document.getElementById('items-on').disabled"),
            true
        );
        browser.click("#items-back");
        browser.wait("back again", &first("sensor/20"));
        browser.fill("#browse-text", "nothing/");
        browser.click("#browse button");
        browser.wait("nothing", "!document.getElementById('items-empty').hidden");
        assert!(
            browser
                .text("#items-empty")
                .contains("No key has nothing/ in it")
        );
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn substring_search_and_bulk_removal() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        for key in ["Attic/Lamp", "cellar/lamp-2", "cellar/pump", "LAMP", "z"] {
            let item = json!({"key": key, "value": 1});
            ring.board(0).call("put", item).unwrap();
        }
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait("who may write", CAN_WRITE);
        let keys = "[...document.querySelectorAll('#items th')].map((it) => it.innerText).join()";
        browser.fill("#browse-text", "lamp");
        browser.click("#browse button");
        let three = "Attic/Lamp,LAMP,cellar/lamp-2";
        browser.wait("three", &format!("{keys} === {three:?}"));
        browser.click("#items tr:nth-child(1) [type=checkbox]");
        browser.click("#items tr:nth-child(3) [type=checkbox]");
        assert_eq!(browser.text("#items-remove"), "Remove 2 items…");
        browser.click("#items-remove");
        browser.wait("the question", "document.getElementById('confirm').open");
        assert_eq!(browser.text("#confirm-keys"), "Attic/Lamp\ncellar/lamp-2");
        browser.capture_viewport("remove-several");
        browser.click("#confirm-remove");
        wait_for_confirmation(&browser, "Removed 2 items.");
        browser.wait("one", &format!("{keys} === 'LAMP'"));
        // Keyboard focus stays in the list.
        let focus = "document.activeElement?.getAttribute('aria-label')";
        browser.wait("the focus", &format!("{focus} === 'Edit LAMP'"));
        browser.press(&[roundel_test_support::browser::ENTER]);
        browser.wait("the item", EDITOR_OPEN);
        browser.fill("#editor-value", "2");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored LAMP.");
        browser.wait("the focus again", &format!("{focus} === 'Edit LAMP'"));
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn page_is_full_even_with_large_values() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        // Two such values fill one response of the board.
        let value = "v".repeat(120_000);
        for number in 0..25 {
            let item = json!({"key": format!("k{number:02}"), "value": value});
            ring.board(0).call("put", item).unwrap();
        }
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        let lines = "document.querySelectorAll('#items tr').length";
        browser.wait("a page", &format!("{lines} === 20"));
        assert!(browser.text("#bucket-range").contains("items 1 to 20"));
        browser.click("#items-on");
        browser.wait("the rest", &format!("{lines} === 5"));
        assert!(browser.text("#bucket-range").contains("items 21 to 25"));
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn similar_keys_are_displayed_distinctly() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        let long = "k".repeat(300);
        let keys = [
            "lamp",
            "lamp ",
            "la\u{202e}mp",
            &format!("{long}1"),
            &format!("{long}2"),
        ];
        for key in keys {
            let item = json!({"key": key, "value": 1});
            ring.board(0).call("put", item).unwrap();
        }
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        let lines = "document.querySelectorAll('#items tr').length";
        browser.wait("all of them", &format!("{lines} === {}", keys.len()));
        let shown = browser
            .run("return [...document.querySelectorAll('#items th')].map((it) => it.innerText)");
        let mut shown: Vec<&str> = shown
            .as_array()
            .unwrap()
            .iter()
            .map(|it| it.as_str().unwrap())
            .collect();
        assert!(
            shown.contains(&"lamp␣") && shown.contains(&"la\\u{202e}mp"),
            "{shown:?}"
        );
        assert!(shown.iter().all(|key| key.chars().count() <= 100));
        shown.sort();
        shown.dedup();
        assert_eq!(shown.len(), keys.len(), "{shown:?}");
        browser.run(
            "[...document.querySelectorAll('#items .acts button')]
                .find((it) => it.innerText === 'Remove').click()",
        );
        browser.wait("the question", "document.getElementById('confirm').open");
        assert_eq!(
            browser.text("#confirm-keys"),
            format!("{long}1"),
            "all of it"
        );
        browser.capture_viewport("remove-long-key");
    });
}

#[test]
fn backup_can_be_saved_and_restored() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        for number in 0..229 {
            let item = json!({"key": format!("k{number:03}"), "value": {"n": number}});
            ring.board(0).call("put", item).unwrap();
        }
        let bytes = json!({"key": "bytes", "value_base64": "AP+A"});
        ring.board(0).call("put", bytes).unwrap();
        let visitor = json!({"key": "strong/visitor", "value": 1, "ttl_s": 900});
        ring.board(0).call("put", visitor).unwrap();
        let lock = json!({"name": "backup", "ttl_s": 600});
        ring.board(0).call("take_lock", lock).unwrap();
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait("who may write", CAN_WRITE);
        browser.go("settings");
        browser.capture_downloads();
        browser.click("#backup-save");
        browser.wait("the file", "window.saved !== undefined");
        assert_eq!(
            browser.run("return window.saved.trim().split('\\n').length"),
            233
        );
        let status = browser.text("#backup-done");
        assert!(status.starts_with("231 items in roundel-"), "{status}");

        for key in ["k007", "bytes", "strong/visitor"] {
            let removed = ring.board(0).call("remove", json!({ "key": key }));
            removed.unwrap();
        }
        let choose = |text: &str| {
            browser.run(&format!(
                "const all = new DataTransfer();
                 all.items.add(new File([{text}], 'home.jsonl'));
                 const input = document.getElementById('backup-file');
                 input.files = all.files;
                 input.dispatchEvent(new Event('change'));"
            ));
        };
        choose("window.saved + '{\"key\": 1'");
        let status = "document.getElementById('backup-done').innerText";
        browser.wait(
            "the bad line",
            &format!("{status}.includes('Line 234 is not a valid item')"),
        );
        choose("window.saved.replace('{\"key\":', '{\"ttl\":5,\"key\":')");
        browser.wait_for_text("#sure", "are left out: ttl.");
        browser.click("#sure-go");
        browser.wait("the end", &format!("{status} === '231 items restored.'"));
        let value = |ring: &mut Ring, key: &str| ring.board(0).call("get", json!({ "key": key }));
        assert_eq!(value(&mut ring, "k007").unwrap()["value"]["n"], 7);
        assert_eq!(value(&mut ring, "bytes").unwrap()["value_base64"], "AP+A");
        let page = ring
            .board(0)
            .call("scan_items", json!({"prefix": "strong/v"}));
        assert_eq!(page.unwrap()["items"][0]["ttl_s"], 900);

        choose(
            "['old', 'new'].map((key, hours) => JSON.stringify(
               {key, value: 1, expires_ms: Date.now() + hours * 3600000})).join('\\n')",
        );
        browser.wait_for_text("#sure", "1 expired item");
        browser.click("#sure-go");
        browser.wait("the end", &format!("{status} === '1 item restored.'"));
        assert!(value(&mut ring, "new").unwrap()["expires_ms"].is_u64());
        browser.capture_page("backup", None);
        browser.assert_console_clean();
    });
}

#[test]
fn keys_update_within_a_second_and_keep_their_expiry() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "brave-otter"]);
        let visitor = json!({"key": "strong/visitor", "value": "in", "ttl_s": 900});
        until("a strong key", DEADLINE, || {
            let put = ring.board(1).call("put", visitor.clone());
            put.map_err(|error| error.to_string())
        });
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait_for_text("#items", "expires in 14 min");
        let mut lags: Vec<Duration> = (0..5)
            .map(|round| {
                let item = json!({"key": "lamp", "value": format!("round {round}")});
                ring.board(1).call("put", item).unwrap();
                let rows = "document.getElementById('items').innerText";
                browser.wait("the value", &format!("{rows}.includes('round {round}')"))
            })
            .collect();
        lags.sort();
        println!("a change on another board is shown after {lags:?}");
        assert!(lags[2] <= Duration::from_secs(1), "{lags:?}");

        browser.click("[aria-label='Edit strong/visitor']");
        browser.wait("the item", EDITOR_OPEN);
        browser.fill("#editor-value", "out");
        browser.click("#editor-save");
        wait_for_confirmation(&browser, "Stored strong/visitor.");
        let page = ring
            .board(1)
            .call("scan_items", json!({"prefix": "strong/v"}));
        let item = &page.unwrap()["items"][0];
        assert_eq!(
            (&item["value"], &item["ttl_s"]),
            (&json!("out"), &json!(900))
        );
        browser.assert_console_clean();
    });
}
