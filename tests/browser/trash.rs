//! An action asks for confirmation only if the trash cannot undo it.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::access::call;
use crate::canned::{CannedBoard, CannedState};
use crate::file::{answer, choose, download, keep_no_trash, press, wait_for_rows, write};
use crate::history::{click, wait_for_trash};
use crate::layout::{AXE_VIOLATIONS, OUT_OF_REACH, axe_source};
use crate::process::{Board, Ring};

const IS_LISTED: &str = "document.getElementById('file-range').textContent !== 'Loading …'";
const NOT_YET: &str = "no trash yet. It gets one by itself once every board is updated";

/// Stores a file in the bucket `photos`.
pub fn put(board: &Board, key: &str, text: &str) {
    let params = json!({"bucket": "photos", "key": key, "text": text});
    board.call("put_object", params).unwrap();
}

/// Returns all keys of the bucket `photos`.
pub fn keys(board: &Board) -> Vec<String> {
    let params = json!({"bucket": "photos", "delimiter": ""});
    let listing = board.call("list_objects", params).unwrap();
    let objects = listing["objects"].as_array().unwrap().iter();
    Vec::from_iter(objects.map(|it| it["key"].as_str().unwrap().to_owned()))
}

/// Starts a board whose files each hold their own key, and shows them on a phone.
pub fn open_photos(keys: &[&str]) -> (Ring, Browser) {
    let (ring, browser) = (Ring::open("calm-heron"), Browser::start());
    let board = &ring.boards()[0];
    keys.iter().for_each(|key| put(board, key, key));
    browser.resize(390, 844);
    browser.open(&board.view("files/photos/"));
    wait_for_trash(&browser, "photos");
    browser.wait_for_text("#file-bar", "Trash");
    (ring, browser)
}

fn inspect(browser: &Browser, screenshot: &str) {
    browser.capture_viewport(screenshot);
    browser.run(&axe_source());
    assert_eq!(browser.run(OUT_OF_REACH), json!([]));
    assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));
}

#[test]
fn removal_does_not_ask_and_restore_brings_back_exactly_its_files() {
    exclusive(|| {
        let (ring, browser) = open_photos(&["a.txt", "trip/1", "trip/2", "trip/unwanted"]);
        let (board, all) = (&ring.boards()[0], ["a.txt", "trip/1", "trip/2"]);
        let unwanted = json!(["photos", "trip/unwanted"]);
        board.call("remove_object", unwanted).unwrap();
        let restore = |outcome: &str, text: &str| {
            browser.wait_for_text("#file-done", outcome);
            inspect(&browser, "trash-removed");
            browser.click("#file-done button");
            browser.wait_for_text("#file-done", text);
            assert_eq!(keys(board), all);
        };
        press(&browser, "Remove trip/");
        wait_for_rows(&browser, &["a.txt"]);
        restore("They are in the trash for 30 days", "2 files restored");
        wait_for_rows(&browser, &["trip/", "a.txt"]);
        browser.click("#file-all");
        browser.click("#file-remove");
        restore("3 files removed", "3 files restored");
        browser.click("#file-crumbs a");
        press(&browser, "Remove photos");
        restore("Removed the folder photos", "3 files restored");
        press(&browser, "Open photos");
        press(&browser, "Open trip/");
        wait_for_rows(&browser, &["1", "2"]);
        assert_eq!(download(&browser, "1"), "trip/1");
        inspect(&browser, "trash-button");
        browser.click("#file-trash");
        wait_for_rows(&browser, &["unwanted"]);
        inspect(&browser, "trash-view");
        browser.assert_console_clean();
    });
}

#[test]
fn row_of_a_removed_bucket_leads_to_its_files() {
    exclusive(|| {
        let (ring, browser) = open_photos(&["a.txt", "trip/1"]);
        let remove = || {
            browser.click("#file-crumbs a");
            press(&browser, "Remove photos");
            browser.wait_for_text("#file-rows .pill", "Removed");
        };
        remove();
        press(&browser, "Open photos");
        wait_for_rows(&browser, &["trip/", "a.txt"]);
        browser.wait_for_text("#file-notice", "This folder was removed");
        browser.wait_for_text("#file-range", "2 items");
        assert_eq!(browser.text("#file-fault"), "");
        assert_eq!(download(&browser, "a.txt"), "a.txt");
        inspect(&browser, "trash-removed-bucket");
        click(&browser, "An earlier time…");
        browser.save_form();
        browser.wait_for_text("#file-notice", "as they were");
        browser.wait("the listing", IS_LISTED);
        assert_eq!(browser.text("#file-fault"), "");
        browser.assert_console_clean();
        click(&browser, "Trash");
        click(&browser, "Restore all here");
        click(&browser, "Back to the current files");
        wait_for_rows(&browser, &["trip/", "a.txt"]);

        remove();
        press(&browser, "Restore photos");
        browser.wait_for_text("#file-done", "2 files restored");
        assert_eq!(keys(&ring.boards()[0]), ["a.txt", "trip/1"]);
    });
}

#[test]
fn row_of_a_removed_backup_leads_to_its_undo() {
    exclusive(|| {
        let parts = ["config".to_owned(), format!("keys/{}", "0".repeat(64))];
        let ring = Ring::open("calm-heron");
        let (board, browser) = (&ring.boards()[0], Browser::start());
        parts.iter().for_each(|key| put(board, key, key));
        browser.open(&board.view("files"));
        wait_for_trash(&browser, "photos");
        press(&browser, "Remove photos");
        browser.wait_for_text("#file-rows .pill", "Removed");
        press(&browser, "Open photos");
        browser.wait_for_text("#file-backup", "Undo damage brings them back");
        browser.wait("the listing", IS_LISTED);
        assert_eq!(browser.text("#file-fault"), "");
        click(&browser, "Undo damage…");
        browser.run("document.getElementById('field-time').value = '2021-02-03T04:05'");
        browser.save_form();
        browser.wait_for_text("#file-done", "2 parts came back");
        assert_eq!(keys(board), parts);
    });
}

#[test]
fn upload_replaces_without_a_question_and_offers_the_earlier_content() {
    exclusive(|| {
        let ((_ring, browser), local) = (open_photos(&["a.txt"]), tempfile::tempdir().unwrap());
        let replace = || {
            choose(&browser, &write(local.path(), "a.txt", "newer"));
            browser.wait_for_text("#file-done", "Replaced a.txt. The earlier content is in");
            assert_eq!(download(&browser, "a.txt"), "newer");
        };
        replace();
        inspect(&browser, "trash-replaced");
        click(&browser, "Restore");
        browser.wait_for_text("#file-done", "1 file restored");
        assert_eq!(download(&browser, "a.txt"), "a.txt");
        replace();
        click(&browser, "Keep both");
        wait_for_rows(&browser, &["a (2).txt", "a.txt"]);
        let contents = ["a.txt", "a (2).txt"].map(|it| download(&browser, it));
        assert_eq!(contents, ["a.txt", "newer"]);
        replace();
        let later = json!({"bucket": "photos", "key": "a.txt", "text": "the newest"});
        call(&browser, "put_object", later);
        click(&browser, "Restore");
        browser.wait_for_text("body", "has changed again");
        assert_eq!(download(&browser, "a.txt"), "the newest");
        browser.assert_console_clean();
    });
}

#[test]
fn page_asks_once_the_bucket_keeps_no_trash() {
    exclusive(|| {
        let (ring, browser) = open_photos(&["a.txt", "trip/1"]);
        let (board, local) = (&ring.boards()[0], tempfile::tempdir().unwrap());
        put(board, "a.txt", "newer");
        press(&browser, "Versions a.txt");
        browser.wait_for_text("#versions", "current");
        // The page has not been told of this change.
        keep_no_trash(board);
        let cancel = || answer(&browser, "This cannot be undone", "#sure-cancel");
        browser.click("#versions button");
        cancel();
        browser.click("#notice-close");
        choose(&browser, &write(local.path(), "a.txt", "newest"));
        cancel();
        for name in ["a.txt", "trip/"] {
            press(&browser, &format!("Remove {name}"));
            cancel();
        }
        assert_eq!(keys(board), ["a.txt", "trip/1"]);
        assert_eq!(download(&browser, "a.txt"), "newer");
        press(&browser, "Remove trip/");
        answer(&browser, "This removes 1 file", "#sure-go");
        wait_for_rows(&browser, &["a.txt"]);
        assert_eq!(browser.text("#file-done"), "1 file removed.");
        click(&browser, "Trash");
        browser.wait_for_text("#file-notice", "keeps no trash");
        browser.assert_console_clean();
    });
}

#[test]
fn ring_that_is_being_updated_says_that_its_trash_is_to_come() {
    exclusive(|| {
        let mut state = CannedState::ring(3);
        state.listing = json!({"buckets": [{"name": "photos", "public": false}], "folders": [],
            "objects": [{"key": "a.txt", "size": 1, "time_ms": 1}], "next": null});
        let (canned, browser) = (CannedBoard::serve(state), Browser::start());
        browser.open(&canned.page());
        browser.run("location.hash = '#/files/photos/'");
        click(&browser, "Trash");
        browser.wait_for_text("#notice[open]", NOT_YET);
        browser.click("#notice-close");
        press(&browser, "Remove a.txt");
        answer(&browser, NOT_YET, "#sure-cancel");
        browser.assert_console_clean();
    });
}

/// Shows the problem of a large trash, and records the page's requests in `sent`.
fn open_large_trash(warning: &Value) -> Browser {
    let mut state = CannedState::ring(3);
    state.alert("trash", "limit_trash", "camera", "The trash is large.");
    state.history = json!({"raised": true, "buckets": [{"name": "camera", "keep_s": 2_592_000,
        "protected": true, "warning": warning, "needed_until_ms": null, "numbered": 0}]});
    let (canned, browser) = (CannedBoard::serve(state), Browser::start());
    browser.open(&canned.page());
    browser.go("overview");
    browser.run(
        "const send = fetch; window.sent = '';
         window.fetch = (to, it) => { window.sent += it?.body; return send(to, it); }",
    );
    browser.wait_for_text("#banner", "The trash is large");
    browser.run("document.querySelectorAll('#banner details').forEach((it) => it.open = true)");
    browser
}

#[test]
fn large_trash_is_emptied_or_switched_off_unless_a_warning_is_unanswered() {
    exclusive(|| {
        let changes = r#"return ['"camera","keep_s":0', '"force":false,"versions"']
            .map((it) => sent.includes(it))"#;
        let browser = open_large_trash(&Value::Null);
        click(&browser, "Keep no trash there…");
        assert_eq!(browser.run(changes), json!([false, false]));
        answer(&browser, "dropped for good", "#sure-go");
        click(&browser, "Empty its trash…");
        answer(&browser, "3 old versions (9 kB)", "#sure-go");
        browser.wait_for_text("#file-done", "Dropped");
        assert_eq!(browser.run(changes), json!([true, true]));
        drop(browser);

        let browser = open_large_trash(&json!({"time_ms": 1, "files": 9, "by": []}));
        click(&browser, "Keep no trash there…");
        answer(&browser, "dropped for good", "#sure-go");
        answer(&browser, "may hold the only good files", "#sure-cancel");
        click(&browser, "Empty its trash…");
        browser.wait_for_text("#file-jobs", "may hold the only good files");
        assert_eq!(browser.run(changes), json!([false, false]));
    });
}
