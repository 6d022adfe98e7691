//! Folders of photos on a board of another host: thumbnails, dates, and how much fits on a phone.

use std::fs::File;
use std::time::{Duration, Instant, UNIX_EPOCH};

use roundel_test_support::browser::{Browser, ESCAPE};
use roundel_test_support::namespace::exclusive;
use serde_json::json;

use crate::access::call;
use crate::client::claim;
use crate::file::{choose, press, wait_for_rows};
use crate::layout::{AXE_VIOLATIONS, OUT_OF_REACH, axe_source};
use crate::remote::RemoteBoard;

const PAGE: &str = "https://10.0.0.1:38400/presentation";
/// Whether every thumbnail in view is drawn.
const IS_DRAWN: &str =
    "document.querySelector('canvas') && [...document.querySelectorAll('canvas')]
    .every((it) => it.width || it.getBoundingClientRect().top >= innerHeight)";
/// The number of thumbnails with the sun in the upper left.
const UPRIGHT: &str = "[...document.querySelectorAll('.drawn')].filter((it) => it.getContext('2d')
    .getImageData(it.width / 3, it.height / 4, 1, 1).data.every((it) => it > 235)).length";
/// The number of rows above the navigation bar of a phone.
const IN_VIEW: &str = "return [...document.querySelectorAll('#file-rows tr')].filter((it) =>
    it.getBoundingClientRect().bottom <= document.querySelector('nav').offsetTop).length";

fn open_bucket() -> (RemoteBoard, Browser) {
    let (board, browser) = (RemoteBoard::start(), Browser::start_checking_certificates());
    claim(&browser);
    browser.wait_for_text("#setup button.strong", "Use ");
    call(&browser, "set_bucket", json!(["photos"]));
    browser.run(include_str!("camera.js"));
    (board, browser)
}

fn store(browser: &Browser, arguments: &str) {
    browser.run_async(&format!("storePhoto({arguments}).then(arguments[0])"));
}

/// Returns the bytes that this host has received from the board.
fn received_bytes() -> u64 {
    let table = std::fs::read_to_string("/proc/thread-self/net/dev").unwrap();
    let (_, counters) = table.split_once("lan1:").unwrap();
    counters.split_whitespace().next().unwrap().parse().unwrap()
}

fn store_camera_roll(browser: &Browser) -> usize {
    let count = std::env::var_os("ROUNDEL_LONG").map_or(150, |_| 5_000);
    (0..11).for_each(|it| store(browser, &format!("'2019/IMG_{it:04}.JPG', {it}, 4e6")));
    for it in 11..count {
        let (from, to) = (
            format!("2019/IMG_{:04}.JPG", it % 11),
            format!("photos/2019/IMG_{it:04}.JPG"),
        );
        call(browser, "copy_object", json!(["photos", from, to]));
    }
    count
}

#[test]
fn first_screen_of_camera_photos_reads_only_previews_and_fits_a_phone() {
    exclusive(|| {
        let (_board, browser) = open_bucket();
        let count = store_camera_roll(&browser);
        browser.resize(1_440, 900);
        browser.open("about:blank");
        let (began, before) = (Instant::now(), received_bytes());
        browser.open(&format!("{PAGE}#/files/photos/2019/"));
        browser.wait("the first screen", IS_DRAWN);
        let time = began.elapsed();
        browser.wait_for_text("#file-range", "1 to 96 of");
        let bytes = received_bytes() - before;
        println!("the first screen of {count} photos: {time:.2?}, {bytes} bytes");
        assert!(bytes < 5_000_000);
        let drawn = browser.run("return document.querySelectorAll('.drawn').length");
        assert!((24..60).contains(&drawn.as_u64().unwrap()), "{drawn}");
        assert_eq!(browser.run(&format!("return {UPRIGHT}")), drawn);

        browser.run(&axe_source());
        for (layout, rows_min) in [("grid", 12), ("list", 8)] {
            for (width, height, scheme) in [(1_440, 900, "light"), (390, 844, "dark")] {
                browser.resize(width, height);
                browser.emulate_media("prefers-color-scheme", scheme);
                browser.capture_page(&format!("photos-{layout}-{width}"), Some(height.into()));
            }
            let rows = browser.run(IN_VIEW).as_u64().unwrap();
            assert!(rows >= rows_min, "{rows} in the {layout}");
            browser.click("[aria-label='Actions for IMG_0003.JPG']");
            browser.capture_viewport(&format!("photos-{layout}-menu"));
            assert_eq!(browser.run(OUT_OF_REACH), json!([]));
            assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]));
            browser.press(&[ESCAPE]);
            assert!(!browser.text("#file-rows").contains("Rename"));
            browser.click("#file-layout");
        }
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn picture_without_a_preview_is_read_whole_and_a_damaged_one_keeps_its_icon() {
    exclusive(|| {
        let (_board, browser) = open_bucket();
        store(
            &browser,
            "'a.jpg', 0, 1e5, {damage: (it) => [it[0], it[1], it[2].fill(255, 4), it[5]]}",
        );
        store(&browser, "'b.jpg', 0, 30");
        store(
            &browser,
            "'c.jpg', 5, 1e5, {damage: (it) => it.with(3, new Uint8Array(it[3].size))}",
        );
        // The browser turns these by itself, which verifies the test's own orientations.
        (0..8).for_each(|it| {
            store(
                &browser,
                &format!("'d{it}.jpg', {it}, 1e5, {{hasPreview: false}}"),
            )
        });
        browser.open(&format!("{PAGE}#/files/photos/"));
        browser.wait(
            "the thumbnails",
            "document.querySelectorAll('.drawn').length >= 9",
        );
        assert_eq!(browser.run(&format!("return {UPRIGHT}")), 9);
        browser.capture_viewport("photos-damaged");
        browser.assert_console_clean();
    });
}

#[test]
fn new_folder_stays_and_an_upload_keeps_its_date() {
    exclusive(|| {
        let ((_board, browser), local) = (open_bucket(), tempfile::tempdir().unwrap());
        browser.open(&format!("{PAGE}#/files/photos/"));
        browser.wait_for_text("#file-empty", "Drop files");
        browser.click("#file-new-folder");
        browser.fill("#field-name", "empty");
        browser.save_form();
        browser.wait_for_text("#file-empty", "Drop files");
        browser.click("#file-crumbs li:nth-child(2) a");
        wait_for_rows(&browser, &["empty/"]);

        let path = local.path().join("letter");
        let noon = UNIX_EPOCH + Duration::from_secs(1_557_144_000);
        File::create(&path).unwrap().set_modified(noon).unwrap();
        choose(&browser, &path);
        press(&browser, "Rename letter");
        browser.fill("#field-name", "moved");
        browser.save_form();
        wait_for_rows(&browser, &["empty/", "moved"]);
        browser.wait_for_text("#file-rows", "2019-05-0");
        call(&browser, "set_bucket", json!(["photos", true]));
        let zip = local.path().join("all.zip");
        let (_, listed) = crate::client::shell(&format!(
            "curl -so {zip:?} 10.0.0.1:38400/files/photos?zip && python3 -m zipfile -l {zip:?}"
        ));
        assert!(
            listed.contains("2019-05-06") && listed.contains("empty/"),
            "{listed}"
        );
    });
}
