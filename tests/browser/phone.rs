//! The backups of phones, and what the forms under Backups leave behind.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::access::call;
use crate::client::{claim, create, shell};
use crate::file::{answer, press};
use crate::remote::RemoteBoard;

/// Runs a test in the view Backups of a ring that has an owner.
fn with_backups(test: impl FnOnce(&Browser) + Send) {
    exclusive(|| {
        let (_board, browser) = (RemoteBoard::start(), Browser::start_checking_certificates());
        claim(&browser);
        browser.wait_for_text("#setup button.strong", "Use ");
        browser.resize(390, 844);
        browser.go("backups");
        test(&browser);
    });
}

/// Submits the open form, and uploads a photo to the parts of the address. Returns the bucket.
fn connect(browser: &Browser, photo: &str) -> String {
    browser.wait_for_text("#form[open]", "Its name");
    let shown = create(browser, "phone-steps");
    let [url, user, password, server, port, directory] = &shown[..] else {
        panic!("{shown:?}");
    };
    assert_eq!(format!("https://{server}:{port}{directory}"), *url);
    let upload = format!("curl -fskX PUT -u {user}:{password} -d {photo} {url}IMG_0001.jpg");
    assert!(shell(&upload).0);
    directory.rsplit('/').nth(1).unwrap().to_owned()
}

fn list(browser: &Browser, method: &str, member: &str) -> Vec<Value> {
    serde_json::from_value(call(browser, method, json!({}))[member].take()).unwrap()
}

#[test]
fn each_phone_gets_a_private_bucket_and_its_card_ends_only_by_retire() {
    with_backups(|browser| {
        call(
            browser,
            "set_bucket",
            json!({"bucket": "phone", "public": true}),
        );
        let [first, second] = ["anna", "ben"].map(|photo| {
            browser.click("#file-phone");
            connect(browser, photo)
        });
        let buckets = list(browser, "list_objects", "buckets");
        let private = buckets.iter().filter(|it| it["public"] == false);
        assert_eq!(private.count(), 2, "{buckets:?}");

        press(browser, &format!("Retire…: {first}"));
        answer(browser, "is kept", "#sure-go");
        press(browser, &format!("Set it up again: {first}"));
        answer(browser, "What writes this backup?", "#sure-go");
        assert_eq!(connect(browser, "anna"), first);

        call(browser, "remove_object", json!([second, "IMG_0001.jpg"]));
        call(browser, "remove_bucket", json!([second]));
        browser.wait_for_text("#computer-rows", "Its folder was removed");
        press(browser, &format!("Repair: {second}"));
        browser.wait_for_text("#notice[open]", "as Removed");
        browser.click("#notice-close");
        press(browser, &format!("Retire…: {second}"));
        answer(browser, "Its key is revoked", "#sure-go");
        let cards = "document.querySelectorAll('#computer-rows > li').length === 1";
        browser.wait("one card", cards);
        browser.wait_for_text("#computer-rows", "Files arrive");
    });
}

#[test]
fn refused_form_leaves_no_bucket_and_no_key() {
    with_backups(|browser| {
        for button in ["#file-phone", "#file-computer", "#file-connect"] {
            browser.click(button);
            browser.wait_for_text("#form[open]", "Warn me");
            if button == "#file-connect" {
                browser.fill("#field-name", "nas");
            }
            browser.fill("#field-days", "999");
            browser.click("#form-go");
            browser.wait_for_text("#form-fault", "up to 400");
            browser.click("#form-cancel");
            assert_eq!(json!(list(browser, "list_objects", "buckets")), json!([]));
            assert_eq!(json!(list(browser, "list_s3_keys", "keys")), json!([]));
        }
    });
}

#[test]
fn sheet_gets_a_key_only_when_it_is_printed() {
    with_backups(|browser| {
        call(browser, "set_bucket", json!(["laptop"]));
        for key in ["config".to_owned(), format!("keys/{}", "0a".repeat(32))] {
            let file = json!({"bucket": "laptop", "key": key, "text": "a"});
            call(browser, "put_object", file);
        }
        browser.run(
            "window.printed = [];
             window.print = () => printed.push(document.querySelector('#sheet').innerText)",
        );
        for (prints, keys) in [(0, 0), (1, 1), (2, 1)] {
            press(browser, "Recovery sheet: laptop");
            browser.wait_for_text("#sheet[open]", "Password of the backup");
            if prints > 0 {
                browser.click("#sheet-print");
                let last = format!("printed[{prints} - 1]?.includes('AWS_SECRET_ACCESS_KEY')");
                browser.wait("a printed key", &last);
            }
            browser.click("#sheet-close");
            assert_eq!(list(browser, "list_s3_keys", "keys").len(), keys);
        }
    });
}
