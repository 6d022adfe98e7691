//! The page after failures: the card "Data check", and the files of the only board left.

use std::fs;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until_true;
use serde_json::json;

use crate::process::{DEADLINE, Ring};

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
        browser.open(&board.view("boards/details"));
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

#[test]
fn only_board_left_lists_its_buckets_with_a_warning() {
    exclusive(|| {
        let mut ring = Ring::of(&["attic", "cellar"]);
        ring.board(0)
            .call("set_bucket", json!({"bucket": "album"}))
            .unwrap();
        let browser = Browser::start();
        until_true("the boards are in sync", DEADLINE, || {
            ring.board(0).call("get_node_stats", json!({})).unwrap()["replicated"] == "yes"
        });
        ring.board(1).kill();
        until_true("the board answers alone", DEADLINE, || {
            let listed = ring
                .board(0)
                .call("list_objects", json!({"degraded": true}));
            listed.is_ok_and(|it| it["synced_ms"].is_u64())
        });
        browser.open(&ring.board(0).view("data/files"));
        browser.wait_for_text("#file-fault", "Only this board answers");
        browser.wait_for_text("#files", "album");
    });
}
