//! The card "Data check": the owner starts a scrub, and sees which file is damaged.

use std::fs;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::process::Ring;

#[test]
fn scrub_names_the_damaged_file_as_text() {
    exclusive(|| {
        let mut ring = Ring::open("attic");
        let board = ring.board(0);
        board
            .call("set_bucket", json!({"bucket": "album"}))
            .unwrap();
        let file = json!({"bucket": "album", "key": "<b>a.txt", "text": "x".repeat(100_000)});
        board.call("put_object", file).unwrap();
        for directory in fs::read_dir(board.data_dir().join("store/large")).unwrap() {
            for block in fs::read_dir(directory.unwrap().path())
                .into_iter()
                .flatten()
            {
                fs::write(block.unwrap().path(), "damaged").unwrap();
            }
        }
        let browser = Browser::start();
        browser.open(&board.view("boards"));
        browser.wait_for_text("#check-state", "not checked completely yet");
        browser.wait_for_text("#check-state", "Check now");
        browser.click("#check-state button");
        browser.click("#sure-go");
        browser.wait_for_text("#check-state", "album/<b>a.txt");
        browser.wait_for_text("#check-state", "last checked");
        browser.capture_page("data-check", None);
        browser.assert_console_clean();
    });
}
