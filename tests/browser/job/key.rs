//! The times of a strong key, and the pages of keys.

use roundel_test_support::browser::Browser;
use serde_json::json;

use super::{as_owner, inspect};
use crate::access::call;
use crate::file::press;

/// Returns the lease of a key and the time that it has left, from the leader.
fn lease_of(browser: &Browser, key: &str) -> (u64, u64) {
    let times = &call(browser, "get_strong_times", json!([[key]]))["keys"][0];
    let [lease, left_ms] = ["lease", "left_ms"].map(|it| times[it].as_u64().unwrap());
    (lease, left_ms)
}

#[test]
fn strong_key_counts_down_through_an_edit_and_an_emptied_page_gives_way() {
    as_owner(&["attic"], |browser, _| {
        let visitor = json!({"key": "strong/visitor", "value": "in", "ttl_s": 900});
        call(browser, "put", visitor);
        browser.go("data");
        browser.wait_for_text("#items", "expires in 14 min");
        let written = browser.text("#items [data-head=Written] span");
        assert!(written.len() == 8 && written.contains(':'), "{written}");
        inspect(browser, "keys");
        let before = lease_of(browser, "strong/visitor");
        press(browser, "Edit strong/visitor");
        browser.fill("#editor-value", "out");
        browser.click("#editor-save");
        browser.wait_for_text("#bucket-done", "Stored");
        let after = lease_of(browser, "strong/visitor");
        assert!(after.0 == before.0 && after.1 < before.1, "{after:?}");

        let is_narrow = browser.run("return innerWidth") == 390;
        let page_keys = if is_narrow { 8 } else { 20 };
        for number in 0..2 * page_keys {
            call(browser, "put", json!([format!("lamp/{number:02}"), 1]));
        }
        for page in 1..3 {
            browser.click("#items-on");
            let range = format!("items {} to", page * page_keys + 1);
            browser.wait_for_text("#bucket-range", &range);
        }
        press(browser, "Edit strong/visitor");
        browser.wait_for_text("#editor[open]", "Edit item");
        for page in [2, 1] {
            browser.run("history.back()");
            browser.wait("no editor", "!document.querySelector('dialog[open]')");
            let range = format!("items {} to", page * page_keys + 1);
            browser.wait_for_text("#bucket-range", &range);
        }
        browser.click("#items-on");
        press(browser, "Remove strong/visitor");
        browser.click("#confirm-remove");
        let range = format!("items {} to {}", page_keys + 1, 2 * page_keys);
        browser.wait_for_text("#bucket-range", &range);
    });
}
