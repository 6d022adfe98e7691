//! Jobs that an owner does to their end: from another host, over HTTPS, with a login, and by
//! keyboard where a control has a name. They run at the width of a phone, and with `--long` also
//! at that of a laptop.

mod automation;
mod board;
mod key;
mod reading;
mod session;
mod word;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::is_long;
use serde_json::json;

use crate::client::PASSWORD;
use crate::layout::{AXE_VIOLATIONS, OUT_OF_REACH, axe_source};
use crate::remote::RemoteBoard;

const PAGE: &str = "https://10.0.0.1:38400/presentation";

/// Runs a job at each width, on a fresh ring without an owner.
fn as_visitor(names: &'static [&str], job: impl Fn(&Browser, &RemoteBoard) + Sync) {
    let sizes = [(390, 844), (1_440, 900)];
    for (width, height) in sizes.into_iter().take(if is_long() { 2 } else { 1 }) {
        exclusive(|| {
            let (boards, browser) = (RemoteBoard::start_ring(names), Browser::start());
            browser.resize(width, height);
            browser.open(&format!("{PAGE}?enter"));
            job(&browser, &boards);
        });
    }
}

/// The same, once the visitor has set the first password.
fn as_owner(names: &'static [&str], job: impl Fn(&Browser, &RemoteBoard) + Sync) {
    as_visitor(names, |browser, boards| {
        browser.wait_for_text("#door-boards", &format!("Found {} board", names.len()));
        browser.fill("#door-new", PASSWORD);
        browser.fill("#door-again", PASSWORD);
        browser.click("#door-go");
        browser.wait_for_text("#setup button.strong", "Use ");
        job(browser, boards);
    });
}

fn log_in(browser: &Browser, password: &str) {
    browser.wait_for_text("#door[open]", "Log in");
    browser.fill("#door-password", password);
    browser.click("#door-go");
    browser.wait_for_text("#reader-act", "Account");
}

fn reload(browser: &Browser) {
    browser.command("POST", "/refresh", &json!({}));
}

/// Checks what is shown, in both colour schemes, and saves screenshots.
fn inspect(browser: &Browser, name: &str) {
    if browser.run("return 'axe' in window") == false {
        browser.run(&axe_source());
    }
    let width = browser.run("return innerWidth");
    for scheme in ["dark", "light"] {
        browser.emulate_media("prefers-color-scheme", scheme);
        assert_eq!(browser.run_async(AXE_VIOLATIONS), json!([]), "{name}");
        browser.capture_viewport(&format!("job-{name}-{width}-{scheme}"));
    }
    assert_eq!(browser.run(OUT_OF_REACH), json!([]), "{name}");
}
