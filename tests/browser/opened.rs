//! A backup that the owner opens on a phone, to take files from it.
//!
//! The screenshot `opened-search-390` is copied into this folder for the manual.

use std::fs;
use std::path::Path;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::backup::{COMPUTER, run, save_block};
use crate::client::claim;
use crate::file::{press, write};
use crate::layout::axe_source;
use crate::process::DEADLINE;
use crate::remote::RemoteBoard;

const MARKUP: &str = "<img src=x onerror=window.hit=1>";

/// The letter changes on three days, and is deleted before today's backup.
const DAYS: &str = r#"
    for day in 1 2 3; do
        echo "version $day" >~/own/Papers/Résumé.txt
        $backup/restic backup -q --time "2026-03-0$day 12:00:00" ~/own
    done; rm ~/own/Papers/Résumé.txt"#;

/// Checks the view and saves its screenshots, and continues at the width of a phone.
fn inspect(browser: &Browser, name: &str) {
    crate::family::inspect(browser, &format!("opened-{name}"));
    browser.resize(390, 844);
    let overflow = browser.run("return document.documentElement.scrollWidth - innerWidth");
    assert!(overflow.as_i64().unwrap() <= 0, "{name}");
}

/// Waits until the browser has saved a download under this name, and takes it.
pub fn take_download(root: &Path, name: &str) -> Vec<u8> {
    let path = root.join("downloads").join(name);
    let partial = path.with_added_extension("crdownload");
    until(name, DEADLINE, || {
        // Chromium creates an empty file of this name, and then renames the partial file over it.
        let is_complete = path.exists() && !partial.exists();
        is_complete.then_some(()).ok_or("not saved".to_owned())
    });
    let bytes = fs::read(&path).unwrap();
    fs::remove_file(path).unwrap();
    bytes
}

pub fn back_up(browser: &Browser, root: &Path) -> String {
    write(root, &format!("home/own/{MARKUP}"), "markup");
    write(root, "home/own/Papers/tax.txt", "tax");
    fs::create_dir(root.join("home/own/Pictures")).unwrap();
    let pictures = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/browser");
    run(
        root,
        &format!("{COMPUTER}; cp {pictures}/*.png ~/own/Pictures"),
    );
    claim(browser);
    browser.wait_for_text("#setup button.strong", "Use ");
    browser.go("backups");
    browser.click("#file-computer");
    save_block(browser, root, "own");
    let printed = run(root, "bash <block");
    browser.wait_for_text("#backup-state", "has arrived");
    browser.click("[aria-label='Recovery sheet']");
    browser.click("#sheet-confirm");
    browser.click("#notice-close");
    run(root, DAYS);
    printed.trim().lines().last().unwrap().to_owned()
}

fn open(browser: &Browser, password: &str) {
    browser.wait_for_text("#computer-rows button.strong", "Open");
    inspect(browser, "card");
    let height = browser.run("return document.querySelector('#computer-rows li').offsetHeight");
    assert!(height.as_u64().unwrap() < 844 / 3, "{height}");
    browser.click("#computer-rows .days button");
    browser.wait_for_text("#form[open]", "This board sees the password");
    browser.fill("#field-password", "correct horse");
    browser.click("#form-go");
    browser.wait_for_text("#form-fault", "not the one that you log in with");
    assert_eq!(browser.console_errors().len(), 1, "it logs the status");
    inspect(browser, "password");
    browser.fill("#field-password", password);
    browser.save_form();
    browser.wait_for_text("#opened-rows", MARKUP);
    assert!(
        !browser
            .run("return document.querySelector('#field-password')?.value ?? ''")
            .as_str()
            .unwrap()
            .contains(password)
    );
    inspect(browser, "folder");
}

fn download_each_version(browser: &Browser, root: &Path) {
    browser.fill("#opened-search", "resume");
    browser.wait_for_text("#opened-rows", "Last backed up on Tue 3 Mar 2026");
    inspect(browser, "search");
    press(browser, "Versions of Résumé.txt");
    browser.wait_for_text("#versions", "Sun 1 Mar 2026");
    inspect(browser, "versions");
    for (row, day) in [(1, 3), (2, 2), (3, 1)] {
        browser.click(&format!("#versions li:nth-child({row}) a"));
        let text = format!("version {day}\n");
        assert_eq!(take_download(root, "Résumé.txt"), text.as_bytes());
    }
    browser.click("#notice-close");
    press(browser, "Show the folder of Résumé.txt");
    browser.wait_for_text("#opened-rows", "tax.txt");
    browser.command("POST", "/back", &json!({}));
    browser.wait_for_text("#opened-crumbs", "Found on all days");
    press(browser, "Show the folder of Résumé.txt");
    browser.wait_for_text("#opened-rows", "tax.txt");
    browser.click("#opened-system option[value=windows]");
    let link = browser.run("return document.getElementById('opened-zip').href");
    assert!(link.to_string().contains("system=windows"), "{link}");
    browser.click("#opened-zip");
    fs::write(
        root.join("got.zip"),
        take_download(root, "Papers 2026-03-03.zip"),
    )
    .unwrap();
    run(
        root,
        "python3 -m zipfile -e got.zip got; grep 'version 3' got/Résumé.txt",
    );
}

fn view_a_picture(browser: &Browser) {
    browser.click("#opened-crumbs a");
    browser.click("#opened-rows a[href$='Pictures/']");
    browser.wait_for_text("#opened-layout", "List");
    inspect(browser, "pictures");
    press(browser, "View page.png");
    browser.wait(
        "the picture",
        "document.querySelector('#viewer img').naturalWidth > 0",
    );
    browser.command("POST", "/back", &json!({}));
    browser.wait("the folder", "!document.getElementById('viewer').open");
    assert!(browser.text("#opened-crumbs").contains("Pictures"));
}

/// The owner who misses files must not land in the run that has lost them.
fn open_the_good_run_of_a_day(browser: &Browser, root: &Path, password: &str) {
    run(root, "rm -r ~/own/Pictures; $backup/run now | grep SHRUNK");
    browser.go("backups");
    browser.wait_for_text("#computer-rows", "get them back before you repair");
    browser.click("#computer-rows .days button:last-of-type");
    browser.fill("#field-password", password);
    browser.save_form();
    browser.wait_for_text("#opened-day", "may lack files");
    browser.wait_for_text("#opened-rows", "Pictures");
}

#[test]
fn owner_finds_a_deleted_file_on_a_phone_and_downloads_each_version() {
    exclusive(|| {
        let (_board, directory) = (RemoteBoard::start(), tempfile::tempdir().unwrap());
        let (root, browser) = (directory.path(), Browser::start_checking_certificates());
        browser.resize(390, 844);
        let downloads = json!({"behavior": "allow", "downloadPath": root.join("downloads")});
        browser.devtools("Browser.setDownloadBehavior", downloads);
        let password = back_up(&browser, root);
        browser.run(&axe_source());
        open(&browser, &password);
        download_each_version(&browser, root);
        view_a_picture(&browser);

        let route = browser.run("return location.hash");
        browser.click("#opened-close");
        browser.wait_for_text("#computer-rows", "Good");
        browser.run(&format!("location.hash = {route}"));
        browser.wait_for_text("#opened-locked", "This backup is closed");
        assert_eq!(
            browser.run("return document.querySelector('#opened-rows tr')"),
            Value::Null
        );
        inspect(&browser, "closed");

        let bucket = run(root, "basename $backup");
        browser.run(&format!(
            "location.hash = '#/files/{}/data/'",
            bucket.trim()
        ));
        browser.wait_for_text("#file-backup", "This is a backup");
        assert_eq!(browser.text("#file-rows").trim(), "");
        inspect(&browser, "bucket");
        open_the_good_run_of_a_day(&browser, root, &password);
        assert_eq!(browser.run("return window.hit"), Value::Null);
        browser.assert_console_clean();
    });
}
