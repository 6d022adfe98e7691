//! The past of a bucket in the Files view: the trash, versions, an earlier time and the warning.

use nix::sched::{CloneFlags, unshare};
use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::{self, exclusive};
use roundel_test_support::process;
use roundel_test_support::wait::until_true;
use serde_json::{Value, json};

use crate::access::call;
use crate::file::{answer, download, press, wait_for_rows};
use crate::process::{DEADLINE, Ring};

const MARKUP: &str = "<img src=x onerror=window.hit=1>";
const NAMES: [&str; 3] = [MARKUP, "a.txt", "beach.svg"];
const PHOTO: &str = "<svg xmlns='http://www.w3.org/2000/svg' width='900' height='600'>\
    <circle cx='450' cy='300' r='280' fill='teal'/></svg>";

/// Clicks the button with this text, once no dialog is open.
pub fn click(browser: &Browser, text: &str) {
    let button = format!(
        "[...document.querySelectorAll('button')].find((it) => it.textContent === {text:?} \
         && (it.closest('.menu') ?? it).checkVisibility())"
    );
    browser.wait(
        text,
        &format!("!document.querySelector('dialog[open]') && {button}"),
    );
    browser.run(&format!("{button}.click()"));
}

/// Waits until the trash of a bucket covers all its files.
pub fn wait_for_trash(browser: &Browser, bucket: &str) {
    until_true("the trash covers the files", DEADLINE, || {
        let state = call(browser, "get_history", json!([bucket]));
        state["buckets"][0]["protected"] == true
    });
}

fn restore_photo_from_trash(browser: &Browser) {
    press(browser, "Remove beach.svg");
    browser.wait_for_text("#file-done", "It is in the trash for 30 days");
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
    browser.wait_for_text("#file-empty", "The trash has nothing");
    click(browser, "Back to the current files");
    wait_for_rows(browser, &NAMES);
    assert_eq!(download(browser, "beach.svg"), PHOTO);
}

fn go_back_too_far(browser: &Browser) {
    click(browser, "Trash");
    click(browser, "An earlier time…");
    browser.wait_for_text("#form", "The trash reaches back to");
    browser.run(
        "const field = document.getElementById('field-time');
         field.value = '2021-02-03T04:05';
         field.dispatchEvent(new Event('input', { bubbles: true }))",
    );
    browser.click("#form-go");
    browser.wait_for_text("#form", "Choose a time between");
    browser.capture_viewport("history-time");
    browser.click("#field-isPartial");
    browser.click("#form-go");
    browser.wait_for_text("#file-notice", "as far as they have not expired");
    click(browser, "Back to the current files");
}

fn empty_trash(browser: &Browser, offer: Option<&str>) {
    click(browser, "Trash");
    empty_history(browser, offer);
    click(browser, "Back to the current files");
}

fn empty_history(browser: &Browser, offer: Option<&str>) {
    click(browser, "Empty the trash…");
    if let Some(offer) = offer {
        answer(browser, offer, "#sure-go");
        browser.wait_for_text("#file-done", "Dropped");
    } else {
        browser.wait_for_text("#file-jobs", "may hold the only good files");
    }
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
        wait_for_trash(&browser, "photos");
        restore_photo_from_trash(&browser);

        put(MARKUP, "newer");
        press(&browser, &format!("Versions {MARKUP}"));
        browser.wait_for_text("#versions", "5 B · current");
        browser.capture_viewport("history-versions");
        browser.click("#versions button");
        browser.wait_for_text("#file-done", "Restored");
        assert_eq!(download(&browser, MARKUP), "one");

        go_back_too_far(&browser);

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
        click(&browser, "Trash");
        empty_history(&browser, None);
        click(&browser, "Hour by hour");
        browser.wait_for_text("#changes", "replaced");
        browser.capture_viewport("history-changes");
        browser.click("#notice-close");
        click(&browser, "Back to the current files");
        click(&browser, "Show them as they were");
        browser.wait_for_text("#file-rows", &format!("{} B", PHOTO.len()));
        assert_eq!(download(&browser, "a.txt"), "two");
        click(&browser, "Restore all here");
        browser.wait_for_text("#file-done", "3 files restored");
        click(&browser, "Back to the current files");
        browser.wait(
            "no warning",
            "document.getElementById('file-notice').hidden",
        );
        empty_trash(&browser, Some("when the undone change began"));
        empty_trash(&browser, Some("files of the whole top folder"));
        let versions = board.call("list_versions", json!(["photos"])).unwrap();
        assert_eq!(versions["versions"].as_array().unwrap().len(), NAMES.len());
        wait_for_rows(&browser, &NAMES);
        assert_eq!(download(&browser, "beach.svg"), PHOTO);
        assert_eq!(browser.run("return window.hit"), Value::Null);
        browser.assert_console_clean();
    });
}

/// A large prune warns, and is ignored. Three backups later, everything is overwritten, and junk
/// fills the ring.
const ATTACK: &str = r#"
    "$R" history --default --keep 30d; restic init; mkdir papers
    for day in 1 2 3; do head -c 2M /dev/urandom >papers/0; restic backup papers; done
    restic forget --keep-last 1 --prune
    "$R" history ring:backup --now | grep warning
    for day in 1 2 3; do head -c 90k /dev/urandom >papers/$day; restic backup papers; done
    "$R" cp -r ring:backup loot; find loot -type f -exec shred -n1 {} +
    "$R" cp -r loot/. ring:backup/
    for n in $(seq 40); do head -c 4M /dev/urandom | "$R" cp - ring:backup/$n 2>said || break; done
    grep room said; if grep -e --purge said; then exit 1; fi"#;
const CHECK: &str = "restic check --read-data; test $(restic list snapshots | wc -l) = 4
    restic restore latest --target back; diff -r papers back/papers";

#[test]
fn owner_undoes_an_attack_on_a_full_ring_after_an_ignored_warning() {
    exclusive(|| {
        unshare(CloneFlags::CLONE_NEWNS).unwrap();
        let (mut ring, home) = (Ring::open("calm-heron"), tempfile::tempdir().unwrap());
        let board = ring.board(0);
        let (address, data) = (board.address().to_string(), board.data_dir());
        let shell = |script: &str| {
            let mut shell = process::command("bash");
            shell.args(["-euxc", script]).arg(&data).current_dir(&home);
            shell.envs([
                ("R", crate::ROUNDEL),
                ("ROUNDEL_NODE", &address),
                ("RESTIC_PASSWORD", "a"),
            ]);
            let output = shell.output().unwrap();
            assert!(output.status.success(), "{}", namespace::text(&output));
        };
        board.kill();
        shell("mount --make-rprivate /; mount -t tmpfs -o size=440m,mode=700 tmpfs $0");
        board.start();
        ring.settle(1);
        let login = "eval \"$($R key s3)\"
            restic() { command restic --no-cache -r s3:http://$ROUNDEL_NODE/backup $lock $@; }";
        shell(&format!("{login}; lock=; {ATTACK}"));

        let browser = Browser::start();
        browser.open(&ring.board(0).view("files/backup/"));
        empty_history(&browser, None);
        browser.wait_for_text("#file-notice", "undo the earliest of the others");
        browser.capture_viewport("history-warnings");
        browser.wait_for_text("#file-backup", "This is a backup");
        click(&browser, "I meant that…");
        answer(&browser, "This warning ends", "#sure-go");
        browser.wait(
            "one warning",
            "document.querySelectorAll('#file-notice p').length === 1",
        );
        click(&browser, "Undo");
        answer(&browser, "no part of the backup", "#sure-go");
        browser.wait_for_text("#file-done", "parts came back");
        wait_for_rows(&browser, &[]);
        empty_history(&browser, Some("when the undone change began"));
        shell(&format!("{login}; lock=--no-lock; {CHECK}; umount -l $0"));
        browser.assert_console_clean();
    });
}
