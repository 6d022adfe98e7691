//! History in the Files view: the switch, the trash, versions, an earlier time and the warning.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::file::{answer, download, press, wait_for_rows};
use crate::process::Ring;

const MARKUP: &str = "<img src=x onerror=window.hit=1>";
const NAMES: [&str; 3] = [MARKUP, "a.txt", "beach.svg"];
const PHOTO: &str = "<svg xmlns='http://www.w3.org/2000/svg' width='900' height='600'>\
    <circle cx='450' cy='300' r='280' fill='teal'/></svg>";

/// Clicks the button with this text, once no dialog is open.
fn click(browser: &Browser, text: &str) {
    let button = format!(
        "[...document.querySelectorAll('button')].find((it) => it.textContent === {text:?} \
         && it.checkVisibility())"
    );
    browser.wait(
        text,
        &format!("!document.querySelector('dialog[open]') && {button}"),
    );
    browser.run(&format!("{button}.click()"));
}

fn restore_photo_from_trash(browser: &Browser) {
    press(browser, "Remove beach.svg");
    answer(browser, "restore from the trash for 30 days", "#sure-go");
    wait_for_rows(browser, &NAMES[..2]);
    click(browser, "Trash");
    wait_for_rows(browser, &["beach.svg"]);
    browser.capture_viewport("history-trash");
    press(browser, "View beach.svg");
    browser.wait(
        "the photo",
        "document.querySelector('#viewer img').naturalWidth === 900",
    );
    browser.click("#viewer-close");
    press(browser, "Restore beach.svg");
    answer(browser, "brings back 1 removed file", "#sure-go");
    browser.wait_for_text("#file-empty", "The trash has nothing");
    click(browser, "Back to the current files");
    wait_for_rows(browser, &NAMES);
    assert_eq!(download(browser, "beach.svg"), PHOTO);
}

fn empty_trash(browser: &Browser, is_allowed: bool) {
    click(browser, "Trash");
    click(browser, "Empty the trash…");
    if is_allowed {
        answer(browser, "files of the whole bucket", "#sure-go");
        browser.wait_for_text("#file-done", "Dropped");
    } else {
        browser.wait_for_text("#file-jobs", "may hold the only good files");
    }
    click(browser, "Back to the current files");
}

#[test]
fn owner_restores_a_photo_a_version_and_a_whole_bucket() {
    exclusive(|| {
        let ring = Ring::open("calm-heron");
        let board = &ring.boards()[0];
        let put = |key: &str, text: &str| {
            let params = json!({"bucket": "photos", "key": key, "text": text});
            board.call("put_object", params).unwrap();
        };
        NAMES
            .into_iter()
            .zip(["one", "two", PHOTO])
            .for_each(|(key, text)| put(key, text));
        let browser = Browser::start();
        browser.open(&board.view("files/photos/"));
        click(&browser, "Keep history…");
        browser.wait_for_text("#form", "Older releases of roundel cannot open it");
        browser.capture_viewport("history-switch");
        browser.save_form();
        restore_photo_from_trash(&browser);

        put(MARKUP, "newer");
        press(&browser, &format!("Versions {MARKUP}"));
        browser.wait_for_text("#versions", "5 B · current");
        browser.capture_viewport("history-versions");
        browser.click("#versions button");
        browser.wait_for_text("#file-done", "Restored");
        assert_eq!(download(&browser, MARKUP), "one");

        click(&browser, "Go back in time…");
        browser.wait_for_text("#form", "History reaches back to");
        browser.capture_viewport("history-time");
        browser.run("document.getElementById('field-time').value = '2001-02-03T04:05'");
        browser.click("#form-go");
        browser.wait_for_text("#form", "Choose a time between");
        browser.click("#form-cancel");

        NAMES
            .iter()
            .for_each(|key| put(key, &format!("encrypted {key}")));
        board
            .call("set_history", json!({"bucket": "photos", "now": true}))
            .unwrap();
        browser.resize(390, 844);
        browser.go("overview");
        click(&browser, "Review and undo");
        browser.wait_for_text("#file-notice", "3 files were replaced or removed");
        browser.capture_viewport("history-warning");
        empty_trash(&browser, false);
        click(&browser, "Show them as they were");
        browser.wait_for_text("#file-rows", &format!("{} B", PHOTO.len()));
        assert_eq!(download(&browser, "a.txt"), "two");
        click(&browser, "Restore all here…");
        answer(&browser, "It gives 3 files the content of", "#sure-go");
        browser.wait_for_text("#file-done", "3 files restored");
        click(&browser, "Back to the current files");
        browser.wait(
            "no warning",
            "document.getElementById('file-notice').hidden",
        );
        empty_trash(&browser, true);
        let versions = board.call("list_versions", json!(["photos"])).unwrap();
        assert_eq!(versions["versions"].as_array().unwrap().len(), NAMES.len());
        wait_for_rows(&browser, &NAMES);
        assert_eq!(download(&browser, "beach.svg"), PHOTO);
        assert_eq!(browser.run("return window.hit"), Value::Null);
        browser.assert_console_clean();
    });
}
