//! Counters, sets and maps on the page: the editor, backups, and a webhook that counts.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::client::{create, shell};
use crate::layout::{AXE_VIOLATIONS, LOW_CONTRAST, OUT_OF_REACH, axe_source};
use crate::process::{Board, DEADLINE, Ring};
use roundel_test_support::browser::{Browser, ENTER, ESCAPE};

const MARKUP: &str = "<img src=x onerror=alert(1)>";

/// Returns the type and the value of a key.
fn stored(board: &Board, key: &str) -> Value {
    let item = board.call("get", json!({ "key": key })).unwrap();
    json!([item["type"], item["value"]])
}

fn new_item(browser: &Browser, key: &str, kind: &str) {
    browser.click("#browse-new");
    browser.fill("#editor-key", key);
    browser.click(&format!("#editor-type option[value='{kind}']"));
}

fn edit(browser: &Browser, key: &str) {
    let button = format!("#items [aria-label='Edit {key}']");
    browser.wait(key, &format!("document.querySelector({button:?})"));
    browser.click(&button);
    browser.wait("the editor", "document.getElementById('editor').open");
}

fn wait_for_total(browser: &Browser, total: &str) {
    let shown = "document.getElementById('merged-total').innerText";
    browser.wait(total, &format!("{shown} === {total:?}"));
}

fn set_field(browser: &Browser, name: &str, value: &str) {
    browser.fill("#merged-input", name);
    browser.fill("#merged-value", value);
    browser.press(&[ENTER]);
}

/// Checks the layout on a phone in dark colours and on a desktop in light ones, with screenshots.
fn check_layout(browser: &Browser, name: &str) {
    for (width, height, scheme) in [(360, 740, "dark"), (1_280, 900, "light")] {
        browser.resize(width, height);
        browser.emulate_media("prefers-color-scheme", scheme);
        browser.capture_viewport(&format!("merged-{name}-{width}"));
        assert_eq!(browser.run(OUT_OF_REACH), json!([]), "{name} {width}");
        assert_eq!(browser.run(LOW_CONTRAST), json!([]), "{name} {width}");
    }
}

fn counter_adds_to_other_counts(browser: &Browser, board: &Board) {
    new_item(browser, "visitors", "pncounter");
    browser.fill("#merged-input", "1.5");
    browser.click("#editor-save");
    browser.wait_for_text("#editor-fault", "whole number");
    browser.fill("#merged-input", "1200");
    browser.click("#editor-save");
    wait_for_total(browser, "1,200");
    let count = json!({"key": "visitors", "by": 40});
    board.call("add_count", count).unwrap();
    browser.fill("#merged-input", "6");
    browser.click("#merged-subtract");
    wait_for_total(browser, "1,234");
    check_layout(browser, "counter");
    browser.click("#editor-cancel");
    assert_eq!(stored(board, "visitors"), json!(["pncounter", 1_234]));
    let focused = "document.activeElement.ariaLabel";
    browser.wait("the focus", &format!("{focused} === 'Edit visitors'"));
}

fn set_shows_and_keeps_other_elements(browser: &Browser, board: &Board) {
    new_item(browser, "shopping", "orset");
    browser.fill("#merged-input", "milk");
    browser.press(&[ENTER]);
    wait_for_total(browser, "1 element");
    let elements = json!({"key": "shopping", "elements": ["42", "bread", MARKUP]});
    board.call("add_elements", elements).unwrap();
    wait_for_total(browser, "4 elements");
    assert!(browser.text("#merged-rows").contains(MARKUP));
    check_layout(browser, "set");
    browser.click("#merged-rows [aria-label='Remove milk']");
    wait_for_total(browser, "3 elements");
    browser.fill("#merged-input", "tea");
    browser.press(&[ESCAPE]);
    browser.wait_for_text("#editor-fault", "choose Close to discard");
    browser.click("#editor-cancel");
    let expected = json!(["orset", ["42", MARKUP, "bread"]]);
    assert_eq!(stored(board, "shopping"), expected);
}

fn map_changes_one_field_at_a_time(browser: &Browser, board: &Board) {
    let fields = json!({"__proto__": "a name", "two\nlines": 1, "on": true});
    let fields = json!({"key": "lamp", "fields": fields});
    board.call("set_fields", fields).unwrap();
    edit(browser, "lamp");
    wait_for_total(browser, "3 fields");
    set_field(browser, "colour", "{\"red\": 1");
    browser.wait_for_text("#editor-fault", "not valid");
    set_field(browser, "colour", "warm white");
    wait_for_total(browser, "4 fields");
    browser.click("#merged-rows [aria-label^='Edit two']");
    browser.fill("#merged-value", "[12345678901234567890123]");
    check_layout(browser, "map");
    browser.run(&axe_source());
    assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));
    browser.click("#editor-save");
    browser.wait_for_text("#merged-rows", "[12345678901234567890123]");
    browser.click("#merged-rows [aria-label='Remove on']");
    wait_for_total(browser, "3 fields");
    browser.click("#editor-cancel");
    let lamp = stored(board, "lamp");
    assert_eq!(lamp[0], "lwwmap");
    assert_eq!(lamp[1]["colour"], "warm white");
    assert!(lamp[1]["two\nlines"].is_array(), "{lamp}");
}

fn backup_keeps_types_and_totals(browser: &Browser, board: &Board) {
    // More elements than one call can add.
    for half in [0..50, 50..100] {
        let elements: Vec<String> = half.map(|number| format!("tag {number}")).collect();
        let elements = json!({"key": "tags", "elements": elements});
        board.call("add_elements", elements).unwrap();
    }
    let all = || ["lamp", "shopping", "tags", "visitors"].map(|key| stored(board, key));
    let saved = all();
    browser.go("settings");
    browser.capture_downloads();
    browser.click("#backup-save");
    browser.wait("the file", "window.saved !== undefined");
    board.call("remove", json!({"key": "tags"})).unwrap();
    let plain = json!({"key": "lamp", "value": "off"});
    board.call("put", plain).unwrap();
    let count = json!({"key": "visitors", "by": 1});
    board.call("add_count", count).unwrap();
    browser.run(
        "const all = new DataTransfer();
         all.items.add(new File([window.saved], 'home.jsonl'));
         const input = document.getElementById('backup-file');
         input.files = all.files;
         input.dispatchEvent(new Event('change'));",
    );
    browser.wait("the question", "document.getElementById('sure').open");
    browser.click("#sure-go");
    browser.wait_for_text("#backup-done", "4 items restored.");
    assert_eq!(all(), saved);
    browser.go("data");
}

fn plain_value_replaces_counter_only_after_warning(browser: &Browser, board: &Board) {
    let count = |key: &str| board.call("add_count", json!({"key": key, "by": 1}));
    let door = json!({"key": "door", "value": 7});
    board.call("put", door).unwrap();
    edit(browser, "door");
    // The key becomes a counter while its plain value is being edited.
    board.call("remove", json!({"key": "door"})).unwrap();
    count("door").unwrap();
    browser.click("#editor-save");
    browser.wait_for_text("#editor-fault", "This key holds a counter");
    browser.click("#editor-cancel");
    assert_eq!(stored(board, "door"), json!(["pncounter", 1]));

    new_item(browser, "door", "");
    browser.fill("#editor-value", "shut");
    browser.click("#editor-save");
    browser.wait_for_text("#editor-fault", "This key holds a counter");
    assert_eq!(count("door").unwrap()["value"], 2);
    browser.click("#editor-save");
    browser.wait_for_text("#bucket-done", "Stored door.");
    assert_eq!(stored(board, "door"), json!([null, "shut"]));

    new_item(browser, "door", "pncounter");
    browser.click("#editor-save");
    browser.wait_for_text("#editor-fault", "plain value");
    browser.click("#editor-cancel");
    assert_eq!(stored(board, "door"), json!([null, "shut"]));
}

fn webhook_counts(browser: &Browser, board: &Board) {
    until("the ring is confirmed", DEADLINE, || {
        let confirmed = board.call("confirm_cluster", json!({}));
        confirmed.map_err(|error| error.to_string())
    });
    browser.go("access");
    browser.click("#hook-new");
    browser.wait("the form", "document.getElementById('form').open");
    browser.fill("#field-name", "gate");
    browser.append("#field-kind", "Adds");
    browser.fill("#field-count", "visitors");
    browser.capture_viewport("merged-webhook-form");
    let hook = create(browser, "merged-webhook");
    browser.wait_for_text("#hook-rows", "Counts in visitors");
    for command in [hook[1].clone(), format!("curl '{}?by=5'", hook[0])] {
        let (_, printed) = shell(&command);
        assert!(printed.ends_with("ok\n"), "{printed}");
    }
    assert_eq!(stored(board, "visitors"), json!(["pncounter", 1_240]));
    browser.go("data");
}

fn unconfirmed_count_is_not_called_safe_to_repeat(browser: &Browser, board: &mut Board) {
    edit(browser, "visitors");
    board.kill();
    browser.click("#editor-save");
    browser.wait_for_text("#editor-fault", "Check the total before you repeat it");
}

/// Checks that a visitor, whose page is on the Overview, sees a map but no way to change it.
pub fn visitor_can_only_view(browser: &Browser, board: &Board) {
    let fields = json!({"key": "public/heating", "fields": {"target": 21}});
    board.call("set_fields", fields).unwrap();
    browser.go("data");
    browser.wait_for_text("#items", "public/heating");
    browser.click("#items [aria-label='View public/heating']");
    browser.wait_for_text("#editor-title", "View map");
    browser.wait_for_text("#merged-rows", "21");
    browser.capture_viewport("merged-visitor");
    let controls = "return [...document.querySelectorAll('#editor :is(button, input, select)')]
        .filter((it) => it.checkVisibility() && !it.readOnly).map((it) => it.innerText)";
    assert_eq!(browser.run(controls), json!(["Close"]));
    browser.click("#editor-cancel");
    browser.go("overview");
}

/// One scenario, because starting a browser takes longer than most of its steps.
#[test]
fn merged_values_keep_their_type_through_edits_backups_and_webhooks() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        let board = ring.board(0);
        let browser = Browser::start();
        browser.open(&board.view("data"));
        browser.wait("the list", "!document.getElementById('browse-new').hidden");
        counter_adds_to_other_counts(&browser, board);
        set_shows_and_keeps_other_elements(&browser, board);
        map_changes_one_field_at_a_time(&browser, board);
        let kinds = "[...document.querySelectorAll('#items .kind')].map((it) => it.innerText)";
        browser.wait("types", &format!("{kinds}.join() === 'map,set,counter'"));
        check_layout(&browser, "list");
        backup_keeps_types_and_totals(&browser, board);
        browser.assert_console_clean();
        plain_value_replaces_counter_only_after_warning(&browser, board);
        webhook_counts(&browser, board);
        unconfirmed_count_is_not_called_safe_to_repeat(&browser, board);
    });
}
