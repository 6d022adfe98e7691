//! The names that the Files view gives: no file shares one with a folder, and an accent has one
//! spelling.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;

use crate::file::{choose, download, drop_paths, press, wait_for_rows, write};
use crate::history::click;
use crate::trash::{keys, open_photos};

/// As a Mac stores it, and as a keyboard types it.
const STORED: &str = "Ma\u{308}rz";
const TYPED: &str = "M\u{e4}rz";

/// Fills a field of the open form with each text, expects its refusal, and cancels the form.
fn assert_refused(browser: &Browser, field: &str, cases: &[(&str, &str)]) {
    for (text, refusal) in cases {
        browser.fill(field, text);
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", refusal);
    }
    browser.click("#form-cancel");
}

#[test]
fn file_and_folder_never_get_one_name() {
    exclusive(|| {
        let stored = ["old/notes/1", "old/trip", "notes", "trip/1"];
        let ((ring, browser), local) = (open_photos(&stored), tempfile::tempdir().unwrap());
        let (board, local) = (&ring.boards()[0], local.path());
        let before = keys(board);
        click(&browser, "New folder");
        let cases = [("notes", "notes is a file"), ("old/trip/a", "trip is a")];
        assert_refused(&browser, "#field-name", &cases);
        press(&browser, "Rename notes");
        assert_refused(&browser, "#field-name", &[("trip", "folder trip exists")]);
        press(&browser, "Rename trip/");
        let cases = [("notes", "notes is a file"), ("old", "exists already")];
        assert_refused(&browser, "#field-name", &cases);
        press(&browser, "Move notes");
        let cases = [("old", "folder old/notes exists"), ("notes", "is a file")];
        assert_refused(&browser, "#field-key", &cases);
        press(&browser, "Move trip/");
        let cases = [("old", "old/trip is a file"), ("trip/a", "into itself")];
        assert_refused(&browser, "#field-key", &cases);
        assert_eq!(keys(board), before);

        let files = ["trip", "fine", TYPED].map(|it| write(local, it, "new"));
        let folders = ["notes", STORED].map(|it| {
            write(local, &format!("{it}/1"), "new");
            local.join(it)
        });
        let dropped = Vec::from_iter(files.iter().chain(&folders).map(|it| it.as_path()));
        drop_paths(&browser, &dropped);
        let refused = format!("Not uploaded: trip, {TYPED}, notes/1.");
        browser.wait_for_text("#file-jobs", &refused);
        browser.wait_for_text("#file-done", "Uploaded 2 files");
        let mut expected = [before, vec!["fine".into(), format!("{STORED}/1")]].concat();
        expected.sort();
        assert_eq!(keys(board), expected);
        browser.assert_console_clean();
    });
}

#[test]
fn rename_changes_only_the_name() {
    exclusive(|| {
        let (ring, browser) = open_photos(&["trip/IMG_1.jpg", "trip/b.jpg", "trip/c.tar.gz"]);
        press(&browser, "Open trip/");
        press(&browser, "Rename IMG_1.jpg");
        browser.capture_viewport("name-rename");
        let cases = [("b", "trip/b.jpg exists"), ("../a", "choose Move")];
        assert_refused(&browser, "#field-name", &cases);
        for (old, field, text, new) in [
            ("IMG_1.jpg", "name", "Beach", "Beach.jpg"),
            ("Beach.jpg", "name", "St. Ives 8.5", "St. Ives 8.5.jpg"),
            ("St. Ives 8.5.jpg", "name", "Sea.jpg", "Sea.jpg"),
            ("Sea.jpg", "extension", "jpeg", "Sea.jpeg"),
            ("c.tar.gz", "name", "d", "d.tar.gz"),
        ] {
            press(&browser, &format!("Rename {old}"));
            browser.fill(&format!("#field-{field}"), text);
            browser.save_form();
            browser.wait_for_text("#file-done", &format!("Renamed to photos/trip/{new}."));
        }
        let expected = ["trip/Sea.jpeg", "trip/b.jpg", "trip/d.tar.gz"];
        assert_eq!(keys(&ring.boards()[0]), expected);
        assert_eq!(download(&browser, "Sea.jpeg"), "trip/IMG_1.jpg");
        assert_eq!(download(&browser, "b.jpg"), "trip/b.jpg");
        browser.assert_console_clean();
    });
}

#[test]
fn typed_accent_reaches_the_name_that_a_mac_has_stored() {
    exclusive(|| {
        let stored = |name: &str| format!("{STORED}/{name}");
        let (ring, browser) = open_photos(&[&stored(STORED), "b", "c/1"]);
        let (board, local) = (&ring.boards()[0], tempfile::tempdir().unwrap());
        write(local.path(), &format!("{TYPED}/a"), "new");
        drop_paths(&browser, &[&local.path().join(TYPED)]);
        browser.wait_for_text("#file-done", "Uploaded 1 file");
        press(&browser, "Rename c/");
        assert_refused(&browser, "#field-name", &[(TYPED, "exists already")]);
        press(&browser, "Move b");
        browser.fill("#field-key", TYPED);
        browser.save_form();
        browser.wait_for_text("#file-done", "1 file moved");
        click(&browser, "New folder");
        browser.fill("#field-name", TYPED);
        browser.save_form();
        wait_for_rows(&browser, &["a", "b", STORED]);
        choose(
            &browser,
            &write(local.path(), &format!("d/{TYPED}"), "newer"),
        );
        browser.wait_for_text("#file-done", "Replaced");
        assert_eq!(download(&browser, STORED), "newer");
        let expected = [stored(STORED), stored("a"), stored("b"), "c/1".into()];
        assert_eq!(keys(board), expected);
        browser.assert_console_clean();
    });
}
