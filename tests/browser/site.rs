//! The Sites view: two rings pair, and one keeps a single bucket, as for a ring of an earlier
//! release. `fire` has the copy of a whole ring, and a fake board here has its rare states.

use std::fs;
use std::path::Path;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::canned::{CannedBoard, CannedState};
use crate::layout::{AXE_VIOLATIONS, LOW_CONTRAST, OUT_OF_REACH, axe_source};
use crate::process::DEADLINE;
use roundel_test_support::browser::Browser;

const CARDS: &str = "#site-cards";
/// At the lowest rate, these files take half a minute.
const FILES: usize = 12;
const FILE_BYTES: usize = 20_000;

fn start_ring(directory: &Path, cluster: &str, port: u16, key_byte: u8) -> Daemon {
    let key = directory.join(format!("{cluster}.key"));
    fs::write(&key, ClusterKey::new(1, [key_byte; 32]).to_text()).unwrap();
    let launch = Launch::new(ROUNDEL, directory.join(cluster)).cluster(cluster);
    let launch = launch.interface("lo").port(port).option("--key-file", key);
    launch.start(DEADLINE)
}

fn open(browser: &Browser, board: &Daemon) {
    browser.open(&format!("http://{}/presentation#/sites", board.address));
    let is_ready = "document.body.classList.contains('loaded')";
    browser.wait("the page", is_ready);
}

/// Clicks the button with this accessible name, and waits for the dialog that it opens.
pub fn choose(browser: &Browser, name: &str) {
    let selector = format!("button[aria-label='{name}']");
    browser.wait(name, &format!("document.querySelector({selector:?})"));
    browser.click(&selector);
    browser.wait("a dialog", "document.querySelector('dialog[open]')");
}

fn set_rate(browser: &Browser, site: &str, rate_kib: &str) {
    choose(browser, &format!("Settings: {site}"));
    browser.fill("#field-rate", rate_kib);
    browser.save_form();
    browser.wait_for_text(CARDS, &format!("up to {rate_kib} KiB/s"));
}

/// Checks the view on a phone and on the narrowest screen with the views' links at the top.
pub fn check_layout(browser: &Browser, name: &str) {
    browser.run(&axe_source());
    for (width, scheme) in [(360, "dark"), (1_040, "light")] {
        browser.resize(width, 800);
        browser.emulate_media("prefers-color-scheme", scheme);
        browser.capture_page(&format!("sites-{name}-{width}"), None);
        assert_eq!(browser.run(OUT_OF_REACH), json!([]), "{name} {width}");
        assert_eq!(browser.run(LOW_CONTRAST), json!([]), "{name} {width}");
        let violations = browser.run_async(AXE_VIOLATIONS);
        assert_eq!(violations, json!([]), "{name} {width}");
    }
}

/// Pairs the rings, and leaves the browser on the aunt's page.
fn pair_and_share(browser: &Browser, home: &Daemon, aunt: &Daemon) {
    open(browser, home);
    browser.click("#site-invite");
    browser.fill("#field-name", "aunt");
    browser.fill("#field-reach", "127.0.0.1:38480");
    browser.capture_viewport("sites-invite");
    browser.save_form();
    browser.wait_for_text("#notice", "forward TCP port 38480");
    let invitation = browser.text("#notice code");
    browser.click("#notice-close");
    browser.wait_for_text(CARDS, "Invitation not used yet");
    for share in ["photos", "keys:<img src=x>"] {
        home.call("set_site", json!({"name": "aunt", "share": share}))
            .unwrap();
    }
    browser.wait_for_text(CARDS, "photos");

    open(browser, aunt);
    browser.click("#site-add");
    browser.fill("#field-invitation", &invitation[..40]);
    browser.click("#form-go");
    browser.wait_for_text("#form-fault", "mistyped");
    let errors = browser.console_errors();
    assert!(errors.iter().all(|it| it.contains("400")), "{errors:?}");
    browser.fill("#field-invitation", &invitation);
    browser.save_form();
    browser.wait_for_text(CARDS, "Linked");
    browser.wait_for_text(CARDS, "keys:<img src=x>");
}

fn keep_a_copy(browser: &Browser) {
    set_rate(browser, "home", "8");
    choose(browser, "Keep a copy: photos");
    browser.fill("#field-max", "0.5");
    browser.save_form();
    browser.wait("progress", "document.querySelector('.site progress')");
    browser.wait_for_text(CARDS, "Last complete copy: none yet");
    browser.wait_for_text(
        CARDS,
        "left, limited by the rate of 8 KiB/s in your settings",
    );
    check_layout(browser, "copying");
    set_rate(browser, "home", "256");
    browser.wait_for_text(CARDS, "Complete: 12 files, 240 kB");
    browser.wait_for_text(CARDS, "just now");
}

#[test]
fn rings_pair_copy_and_restore_from_their_pages() {
    exclusive(|| {
        let directory = tempfile::tempdir().unwrap();
        let home = &start_ring(directory.path(), "home", 38_400, 1);
        let aunt = &start_ring(directory.path(), "aunt", 38_500, 2);
        let browser = &Browser::start();
        for number in 0..FILES {
            // Removing duplicates is no loss.
            let text = format!("{number:x<FILE_BYTES$}");
            let file = json!({"bucket": "photos", "key": number.to_string(), "text": text});
            until("a file is stored", DEADLINE, || {
                let stored = home.call("put_object", file.clone());
                stored.map_err(|error| error.to_string())
            });
        }
        pair_and_share(browser, home, aunt);
        keep_a_copy(browser);
        choose(browser, "Change: photos");
        browser.fill("#field-days", "7");
        browser.click("#form-go");
        crate::file::answer(browser, "dropped for good", "#sure-go");
        browser.wait("no dialog", "!document.querySelector('dialog[open]')");
        let before_ms = browser.run("return Date.now()");

        for number in 1..FILES {
            let file = json!({"bucket": "photos", "key": number.to_string()});
            home.call("remove_object", file).unwrap();
        }
        browser.click("[aria-label='Copy now: photos']");
        browser.wait_for_text(CARDS, "Held");
        check_layout(browser, "held");
        choose(browser, "Accept removals: photos");
        browser.click("#sure-go");
        browser.wait_for_text(CARDS, "Complete: 1 file, 20 kB");

        open(browser, home);
        browser.wait_for_text(CARDS, "1 file, 20 kB");
        choose(browser, "Restore: photos");
        browser.fill("#field-to", "rescued");
        browser.run(&format!(
            "const field = document.querySelector('#field-time'), at = new Date({before_ms});
             field.step = 'any'; field.valueAsNumber = at - at.getTimezoneOffset() * 60000"
        ));
        browser.save_form();
        browser.wait_for_text(CARDS, "Restored: 12 files, 240 kB");

        choose(browser, "Settings: aunt");
        browser.click("#form-remove");
        browser.click("#sure-go");
        browser.wait("no sites", "!document.querySelector('.site')");
        browser.assert_console_clean();
    });
}

/// Returns a whole ring's row with 110 buckets, and these members.
fn whole_ring(more: Value) -> Value {
    let part = |share: &str, title: &str| {
        json!({"share": share, "title": title, "bucket": format!("aunt.{share}"), "objects": 3,
            "bytes": 3_000, "lacking": 0, "lacking_bytes": 0, "whole_at": 1_700_000_000_000_u64,
            "running": false, "held": false, "readable": share == "b007"})
    };
    let names = (0..109).map(|number| format!("b{number:03}"));
    let mut parts = Vec::from_iter(names.map(|it| part(&it, &it)));
    parts.extend([
        part("wedding", "wedding"),
        part("keys:", "keys and scripts"),
    ]);
    (parts[109]["objects"], parts[109]["bytes"]) = (json!(0), json!(0));
    parts[109]["whole_at"] = Value::Null;
    let mut row = json!({"share": "*", "objects": 327, "bytes": 327_000, "old_bytes": 0,
        "max_bytes": 1e9, "lacking": 0, "lacking_bytes": 0, "left_s": null, "limited_by": null,
        "whole_at": 1_700_000_000_000_u64, "problem": null, "parts": parts});
    (row.as_object_mut().unwrap()).extend(more.as_object().unwrap().clone());
    row
}

#[test]
fn rows_of_a_large_ring_say_what_is_missing_readable_and_skipped() {
    exclusive(|| {
        let restore = json!({"restore": true, "done": true, "missing": 0, "skipped": 1,
            "missing_parts": ["wedding"], "report": "restore-report/2027-01-08/",
            "problem": "The copy had nothing of wedding. Skipped: <img src=x>."});
        let encryption = json!({"has_sheet": false, "has_password": false, "is_locked": false,
            "readable": ["b007"], "waits_for": "keeper"});
        let mut state = CannedState::ring(1);
        state.sites = json!({"port": 38_480, "sites": [{"name": "aunt", "paired": true,
            "linked": true, "allow": "none", "shares_ring": true, "left_out": [], "shares": [],
            "offered": [], "copies": [], "remote_copies": [], "encryption": encryption,
            "remote_ring_copy": whole_ring(json!({})), "ring_copy": whole_ring(json!({})),
            "ring_restore": whole_ring(restore)}]});
        let (board, browser) = (CannedBoard::serve(state), &Browser::start());
        browser.open(&board.page());
        browser.go("sites");
        browser.wait_for_text(CARDS, "110 folders, keys and scripts (1 not complete)");
        let shown = browser.text(CARDS);
        for part in [
            "aunt can still read b007. Encryption begins once aunt is updated.",
            "Restored in part",
            "Skipped: <img src=x>.",
        ] {
            assert!(shown.contains(part), "{part}: {shown}");
        }
        for part in ["Complete", "Restored:", "b100"] {
            assert!(!shown.contains(part), "{part}: {shown}");
        }
        check_layout(browser, "large");

        browser.click("#site-of-aunt_in summary");
        let first = browser.text("#site-of-aunt_in .parts li");
        assert_eq!(first.trim(), "wedding\n0 files, 0 B, not complete yet");
        browser.wait_for_text("#site-of-aunt_in", "; not encrypted");
        let buttons = "return document.querySelectorAll('.parts button').length";
        assert_eq!(
            browser.run(buttons),
            108,
            "the encrypted buckets with files"
        );
        check_layout(browser, "large-open");
        browser.assert_console_clean();
        let follow = "[...document.querySelectorAll('.site button')]
            .find((it) => it.textContent.includes('report')).click(); return location.hash";
        assert_eq!(browser.run(follow), "#/files/restore-report/2027-01-08/");
    });
}
