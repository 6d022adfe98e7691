//! The message log on the page: new lines appear without a reload and are displayed as text.

use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::process::Ring;
use roundel_test_support::browser::Browser;

#[test]
fn page_shows_message_log_when_enabled() {
    exclusive(|| {
        let ring = Ring::tolerant("calm-heron", "relay.on = true\n");
        let board = &ring.boards()[0];
        let log = |text: &str| {
            board
                .call("log_message", json!({"text": text}))
                .expect("it is on")
        };
        log("the door is open");
        let browser = Browser::start();
        browser.open(&board.view("settings"));
        let list = "document.getElementById('messages').innerText";
        browser.wait("a message", &format!("{list}.includes('the door is open')"));
        log("<img src=x onerror=alert(1)>");
        browser.wait("markup as text", &format!("{list}.includes('<img src=x')"));
        let first = browser.text("#messages li:first-child");
        assert!(first.contains("<img"), "the newest is first: {first}");
        browser.capture_page("messages", None);
        browser.assert_console_clean();
    });
}

#[test]
fn page_hides_message_log_when_disabled() {
    exclusive(|| {
        let ring = Ring::of(&["calm-heron"]);
        let browser = Browser::start();
        browser.open(&ring.boards()[0].view("settings"));
        browser.wait(
            "the page",
            "document.getElementById('link').dataset.link === 'live'",
        );
        let hidden = browser.run("return document.getElementById('message-log').hidden");
        assert_eq!(hidden, true);
    });
}
