//! Data from the network is displayed as text, never as markup: keys and values on a real board,
//! and names, states and events from a fake one.

use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::canned::{CannedBoard, CannedState};
use crate::process::Ring;
use roundel_test_support::browser::Browser;

const HOSTILE: &str = "<img src=x onerror=\"window.hit=1\"><script>window.hit=2</script>'&amp;";

/// Asserts that the markup created no element and ran no script.
fn assert_harmless(browser: &Browser) {
    let found = browser.run("return document.querySelectorAll('img, body script').length");
    assert_eq!(found, 0);
    assert_eq!(browser.run("return window.hit ?? null"), json!(null));
    browser.assert_console_clean();
}

#[test]
fn markup_in_keys_and_values_is_shown_as_text() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron"]);
        let item = json!({"key": HOSTILE, "value": HOSTILE});
        ring.board(0).call("put", item).unwrap();
        let browser = Browser::start();
        browser.open(&ring.board(0).view("data"));
        browser.wait(
            "its line",
            "document.querySelectorAll('#items tr').length === 1",
        );
        assert_eq!(browser.text("#items th"), HOSTILE);
        browser.click("#items .acts button");
        browser.wait("the item", "document.getElementById('editor').open");
        assert_eq!(
            browser.run("return document.getElementById('editor-value').value"),
            HOSTILE
        );
        browser.click("#editor-remove");
        assert_eq!(browser.text("#confirm-keys"), HOSTILE);
        browser.click("#confirm-cancel");
        browser.click("#editor-cancel");
        browser.go("boards");
        browser.click("#board-details summary");
        browser.fill("#lookup-key", HOSTILE);
        browser.click("#lookup button");
        browser.wait("an owner", "document.querySelector('.board.owner')");
        assert!(browser.text("#lookup-answer").contains("<img src=x"));
        let label = "Küche <img src=x onerror=\"window.hit=1\">";
        browser.click("[aria-label='Label calm-heron']");
        browser.fill("#field-label", label);
        browser.save_form();
        for place in ["#name", "#boards-rows", "#cards"] {
            browser.wait_for_text(place, label);
        }
        let state = ring.board(0).call("get_node_state", json!({})).unwrap();
        assert_eq!(state["name"], "calm-heron");
        assert_harmless(&browser);
    });
}

#[test]
fn unexpected_names_states_and_events_are_shown_as_text() {
    exclusive(|| {
        let mut state = CannedState::ring(5);
        state.node(1)["name"] = json!(HOSTILE);
        state.node(1)["addr"] = json!("javascript:window.hit=3//");
        state.node(2)["standing"] = json!("diskless");
        state.node(3)["state"] = json!(HOSTILE);
        state.stats["store"] = json!("<b>melted</b>");
        state.alert(HOSTILE, HOSTILE, HOSTILE, HOSTILE);
        let node = state.node(1)["hash"].clone();
        state.events(&[
            json!({"number": 1, "uptime_ms": 5, "time_ms": null, "event": "eclipse",
            "node": node, "text": HOSTILE}),
        ]);
        let canned = CannedBoard::serve(state);
        let browser = Browser::start();
        browser.open(&canned.page());
        browser.wait(
            "five boards",
            "document.querySelectorAll('.board').length === 5",
        );
        browser.wait(
            "a fault",
            "document.getElementById('health-wrong').innerText.includes('img')",
        );
        assert!(browser.text("#boards-rows").contains("<img src=x"));
        assert!(browser.text("#boards-rows").contains("diskless"));
        assert_eq!(browser.text("#health-store"), "<b>melted</b>");
        assert!(browser.text("#events").contains("<script>"));
        let faults = "return document.querySelectorAll('.board[data-tone=bad]').length";
        assert_eq!(
            browser.run(faults),
            2,
            "an unknown standing or state is a fault"
        );
        let links = "return [...document.querySelectorAll('#boards-rows a')]\
            .every((link) => link.protocol === 'http:')";
        assert_eq!(browser.run(links), true);
        browser.capture_page("hostile", None);
        assert_harmless(&browser);
    });
}
