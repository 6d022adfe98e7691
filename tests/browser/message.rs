//! The message log on the page: lines come by themselves, and stay text.

use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::driver::Browser;
use crate::process::Ring;

#[test]
fn the_page_shows_the_message_log_of_a_board_that_keeps_one() {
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
        browser.open(&board.page());
        let list = "document.getElementById('messages').innerText";
        browser.wait("a message", &format!("{list}.includes('the door is open')"));
        log("<img src=x onerror=alert(1)>");
        browser.wait("markup as text", &format!("{list}.includes('<img src=x')"));
        let first = browser.text("#messages li:first-child");
        assert!(first.contains("<img"), "the newest is first: {first}");
        browser.picture("messages", None);
        browser.assert_quiet();
    });
}

#[test]
fn the_page_of_any_other_board_has_no_messages() {
    exclusive(|| {
        let ring = Ring::of(&["calm-heron"]);
        let browser = Browser::start();
        browser.open(&ring.boards()[0].page());
        browser.wait(
            "the page",
            "document.getElementById('link').dataset.link === 'live'",
        );
        let hidden = browser.run("return document.getElementById('message-log').hidden");
        assert_eq!(hidden, true);
    });
}
