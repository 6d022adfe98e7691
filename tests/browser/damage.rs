//! Undo damage on a backup whose parts were overwritten or removed with its computer's key.

use std::path::Path;

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;

use crate::backup::run;
use crate::history::{click, wait_for_trash};
use crate::remote::RemoteBoard;

/// Backs up one more day, and sends a request for every part. The key file comes last.
fn damage(root: &Path, options: &str) -> String {
    let report = if options.contains("DELETE") {
        "roundel-report.txt"
    } else {
        ""
    };
    let script = format!(
        r#"cd $backup; date +%N >~/own/later; ./run now
        {{ ./restic -q list packs | sed 's|^..|data/&/&|'
            ./restic -q list index | sed 's|^|index/|'
            ./restic -q list snapshots | sed 's|^|snapshots/|'; echo {report} config
            ./restic -q list keys | sed 's|^|keys/|'; }} >parts
        for part in $(cat parts); do
            curl -fksK login -H x-amz-content-sha256:UNSIGNED-PAYLOAD {options} \
                https://$(cat host)/${{backup##*/}}/$part
        done; ! ./run now"#
    );
    run(root, &script)
}

/// Undoes the damage with a time before the last day was backed up.
fn undo(browser: &Browser, root: &Path, time_ms: &serde_json::Value) {
    click(browser, "Undo damage…");
    browser.wait("the form", "document.querySelector('#form[open]')");
    browser.run(&format!(
        "const field = document.querySelector('#field-time'), at = new Date({time_ms});
         field.step = 'any'; field.valueAsNumber = at - at.getTimezoneOffset() * 60000"
    ));
    browser.save_form();
    browser.wait_for_text("main", "parts came back");
    run(
        root,
        "cd $backup; ./restic --no-cache check --read-data
         ./restic dump latest ~/own/later | cmp - ~/own/later",
    );
}

#[test]
fn every_day_comes_back_although_the_owner_chooses_an_early_time() {
    exclusive(|| {
        let (_board, directory) = (RemoteBoard::start(), tempfile::tempdir().unwrap());
        let (root, browser) = (directory.path(), &Browser::start_checking_certificates());
        crate::opened::back_up(browser, root);
        let bucket = run(root, "basename $backup");
        let open = || browser.run(&format!("location.hash = '#/files/{}/'", bucket.trim()));
        wait_for_trash(browser, bucket.trim());
        open();
        click(browser, "Trash settings…");
        browser.wait_for_text("#form[open]", "Warn me");
        browser.click("#form input[type=checkbox]");
        browser.save_form();
        for (options, earlier_ms) in [("-T parts", 0), ("-X DELETE", 86_400_000)] {
            let time_ms = browser.run(&format!("return Date.now() - {earlier_ms}"));
            browser.go("backups");
            let advice = damage(root, options);
            assert!(advice.contains("choose Undo damage"), "{advice}");
            browser.wait_for_text("#computer-rows", "Damaged");
            open();
            undo(browser, root, &time_ms);
        }
    });
}
