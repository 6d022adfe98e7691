//! The navigation, the set-up, and what a person gets when a session or a link has ended.

use std::net::TcpListener;

use roundel_test_support::browser::Browser;
use roundel_test_support::inbox::Inbox;
use serde_json::json;

use super::{as_owner, inspect, log_in, reload};
use crate::access::call;
use crate::client::{PASSWORD, next_step, shell};
use crate::file::{press, wait_for_rows};

const NEXT_PASSWORD: &str = "battery staple";

/// Changes the password in a session of its own.
fn change_password(old: &str, new: &str) {
    let jar = tempfile::NamedTempFile::new().unwrap();
    let post = |path, body| {
        let jar = jar.path().display();
        format!(
            "curl -fksS -b {jar} -c {jar} --json '{body}' {}/{path}",
            super::PAGE
        )
    };
    let login = post("login", json!({"password": old}));
    let change = post("password", json!({"password": old, "new_password": new}));
    let (is_done, printed) = shell(&format!("{login} && {change}"));
    assert!(is_done, "{printed}");
}

fn put_file(browser: &Browser, key: &str) {
    let file = json!({"bucket": "letters", "key": key, "text": "dear"});
    call(browser, "put_object", file);
}

#[test]
fn ended_session_asks_for_the_login_and_keeps_unfinished_work_hidden() {
    as_owner(&["attic"], |browser, _| {
        put_file(browser, "to-the-bank.txt");
        browser.run("location.hash = '#/files/letters/'");
        wait_for_rows(browser, &["to-the-bank.txt"]);
        change_password(PASSWORD, NEXT_PASSWORD);
        browser.wait_for_text("#door[open]", "Your session has ended");
        let is_cleared = "return !document.body.textContent.includes('to-the-bank')";
        assert_eq!(browser.run(is_cleared), true);
        log_in(browser, NEXT_PASSWORD);
        wait_for_rows(browser, &["to-the-bank.txt"]);

        browser.go("data");
        browser.click("#browse-new");
        browser.fill("#editor-key", "note");
        browser.fill("#editor-value", "unfinished");
        change_password(NEXT_PASSWORD, PASSWORD);
        browser.wait_for_text("#door[open]", "Your session has ended");
        assert_eq!(browser.text("main") + &browser.text("#editor"), "");
        log_in(browser, PASSWORD);
        browser.click("#editor-save");
        browser.wait_for_text("#items", "unfinished");

        browser.click("#account-leave");
        browser.wait_for_text("#reader-act", "Log in");
        let is_cleared = "return !document.body.textContent.includes('to-the-bank')";
        assert_eq!(browser.run(is_cleared), true);
    });
}

#[test]
fn back_undoes_one_step_and_failures_are_sentences() {
    as_owner(&["attic"], |browser, _| {
        let back = || browser.command("POST", "/back", &json!({}));
        let scripts = "return performance.getEntriesByType('resource')
            .map((it) => new URL(it.name).pathname).filter((it) => it.endsWith('.js'))";
        assert_eq!(browser.run(scripts), json!(["/presentation/page.js"]));
        put_file(browser, "2026/tax.txt");
        put_file(browser, "rent.txt");
        browser.run("location.hash = '#/files/letters/'");
        wait_for_rows(browser, &["2026/", "rent.txt"]);
        browser.fill("#file-search", "tax");
        wait_for_rows(browser, &["2026/tax.txt"]);
        press(browser, "View 2026/tax.txt");
        browser.wait_for_text("#viewer[open]", "dear");
        back();
        browser.wait("the list", "!document.getElementById('viewer').open");
        browser.go("access");
        back();
        browser.wait_for_text("#file-range", "1 item");
        back();
        wait_for_rows(browser, &["2026/", "rent.txt"]);

        // The board's reason names a command.
        browser.go("sites");
        browser.run(
            "const send = fetch;
             window.fetch = (to, it) => send(to, {...it, body: it?.body?.replace(
               '\"get_sites\",\"params\":{}',
               `\"remove_node\",\"params\":{\"node\":\"${'07'.repeat(32)}\"}`)})",
        );
        browser.wait_for_text("#site-fault", "Boards shows what you can do");
        assert!(!browser.text("#site-fault").contains("roundel"));
        browser.click("#site-fault summary");
        browser.wait_for_text("#site-fault", "roundel nodes");

        let link = call(browser, "share_object", json!(["letters", "rent.txt"]))["url"].take();
        call(browser, "end_shares", json!({}));
        browser.command("DELETE", "/cookie", &serde_json::Value::Null);
        browser.open(&format!("https://10.0.0.1:38400{}", link.as_str().unwrap()));
        browser.wait_for_text("main p", "This link has expired or was ended");
    });
}

#[test]
fn skipped_steps_stay_skipped_and_a_target_has_a_name() {
    as_owner(&["attic"], |browser, _| {
        let shown = "return [...document.querySelectorAll('nav :is(a, button)')]
            .filter((it) => it.checkVisibility()).map((it) => it.textContent).join(' ')";
        let rest = match browser.run("return innerWidth") == 390 {
            true => "More",
            false => "Boards Sites Keys Automations Access",
        };
        let views = format!("Overview Backups Files Settings {rest}");
        assert_eq!(browser.run(shown), views);
        browser.click("#setup button.plain");
        reload(browser);
        next_step(browser, "Notify me");
        let inbox = Inbox::serve(TcpListener::bind("10.0.0.2:0").unwrap());
        browser.fill("#field-url", &inbox.url);
        browser.fill("#field-name", "Anna’s phone");
        browser.save_form();
        browser.wait_for_text("#summary-facts", "Problems go to Annas-phone");
        browser.run("document.querySelector('#more button').click()");
        inspect(browser, "navigation");

        browser.go("settings");
        browser.click("#notify-new");
        browser.fill("#field-url", "http://10.0.0.2:9/other");
        browser.fill("#field-name", "Annas-phone");
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", "is taken");
    });
}
