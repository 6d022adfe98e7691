//! The words on the way from fresh boards to a file that is taken back.

use std::cell::RefCell;
use std::collections::BTreeSet;

use super::as_visitor;
use crate::backup::{COMPUTER, run, save_block};
use crate::client::{PASSWORD, next_step};
use crate::file::{press, write};

/// The technical terms of the product and its manual, as patterns. Commands to paste do not count.
const TERMS: &str = "ring,buckets?,replica\\w*,cluster,keys?,fingerprint,certificate\\w*,tokens?,\
    S3,restic,rclone,terminal,URL,ntfy,webhook,WebDAV,quorum,nodes?,scrub,repository,snapshots?,\
    JSON,API,TLS,https?,DNS,IP,port,store,sync\\w*,ZIP,off-site,sites?,automations?,id,heartbeat,\
    [0-9a-f]{64}";
const TERMS_MAX: usize = 10;
const FOR_MAKERS: [&str; 4] = ["buckets?", "replica\\w*", "cluster", "[0-9a-f]{64}"];

#[test]
fn way_to_a_file_that_is_taken_back_has_few_technical_terms() {
    as_visitor(&["attic", "cellar"], |browser, _| {
        let (directory, seen) = (tempfile::tempdir().unwrap(), RefCell::new(BTreeSet::new()));
        let root = directory.path();
        let read = |selector: &str, text: &str| {
            browser.wait_for_text(selector, text);
            let found = browser.run(&format!(
                "const shown = document.querySelector('dialog[open]')
                   ?? document.querySelector('main');
                 const skipped = [...shown.querySelectorAll('code, pre, select')];
                 skipped.forEach((it) => {{ it.style.visibility = 'hidden'; }});
                 const chosen = [...shown.querySelectorAll('option:checked')].map((it) => it.text);
                 const text = [shown.innerText, ...chosen].join(' ');
                 skipped.forEach((it) => {{ it.style.visibility = ''; }});
                 return {TERMS:?}.split(',')
                   .filter((it) => new RegExp(`\\\\b${{it}}\\\\b`, 'i').test(text))"
            ));
            let found: Vec<String> = serde_json::from_value(found).unwrap();
            println!("{text}: {found:?}");
            seen.borrow_mut().extend(found);
        };
        write(root, "home/own/tax.txt", "tax");
        run(root, COMPUTER);
        read("#door[open]", "Found 2 boards: attic, cellar.");
        browser.fill("#door-new", PASSWORD);
        browser.fill("#door-again", PASSWORD);
        browser.click("#door-go");
        read("#setup button.strong", "Use ");
        next_step(browser, "Use ");
        read("#form[open]", "Time zone");
        browser.save_form();
        next_step(browser, "Notify me");
        read("#form[open]", "Send a test");
        browser.click("#form-cancel");
        browser.click("#setup button.plain");
        next_step(browser, "Back up this computer");
        read("#form[open]", "Its name");
        save_block(browser, root, "own");
        let printed = run(root, "bash <block");
        read("#backup-state", "has arrived");
        browser.click("#notice-close");
        browser.go("backups");
        read("#computer-rows", "Good");
        browser.click("#computer-rows .days button");
        read("#form[open]", "Password");
        browser.fill("#field-password", printed.trim().lines().last().unwrap());
        browser.save_form();
        read("#opened-rows", "tax.txt");
        press(browser, "View tax.txt");
        read("#viewer-content", "tax");
        let seen = seen.into_inner();
        assert!(seen.contains("ring") && seen.len() <= TERMS_MAX, "{seen:?}");
        assert!(!FOR_MAKERS.iter().any(|it| seen.contains(*it)), "{seen:?}");
    });
}
