//! The forms under Access give what they say, and a replacement has the rights of the old secret.

use roundel_test_support::browser::Browser;
use roundel_test_support::namespace::exclusive;
use serde_json::{Value, json};

use crate::client::{PASSWORD, claim, create, shell};
use crate::file::answer;
use crate::remote::RemoteBoard;

const ORIGIN: &str = "https://10.0.0.1:38400";

/// Presses a button of the problem that has this text.
pub fn press(browser: &Browser, problem: &str, label: &str) {
    let button = format!(
        "[...document.querySelectorAll('#banner button')].find((it) => it.textContent === \
         '{label}' && it.closest('[data-tone]').textContent.includes('{problem}'))"
    );
    browser.wait(problem, &format!("{button} !== undefined"));
    browser.run(&format!("{button}.click()"));
}

/// Calls a method in the owner's session.
pub fn call(browser: &Browser, method: &str, params: Value) -> Value {
    let request = json!({"jsonrpc": "2.0", "id": 1, "method": method, "params": params});
    let mut response = browser.run_async(&format!(
        "fetch('/rpc', {{method: 'POST', headers: {{'Content-Type': 'application/json'}}, \
         body: JSON.stringify({request})}}).then((it) => it.json()).then(arguments[0])"
    ));
    assert!(response["error"].is_null(), "{response}");
    response["result"].take()
}

/// Returns those of some requests that succeed with these options of curl.
fn allowed(options: &str, files: &str) -> String {
    let requests = [
        ("read-attic", "", "kv/attic/lamp".to_owned()),
        ("read-key", "", "kv/lamp".to_owned()),
        ("write-key", "-X PUT -d on", "kv/lamp".to_owned()),
        ("read-photos", "", format!("{files}/photos/a")),
        ("read-papers", "", format!("{files}/papers/a")),
        ("write-photos", "-X PUT -d on", format!("{files}/photos/a")),
    ];
    let requests = requests.iter().filter(|(_, request, path)| {
        (files == "files" || path.starts_with(files))
            && shell(&format!("curl -fsk {options} {request} {ORIGIN}/{path}")).0
    });
    Vec::from_iter(requests.map(|it| it.0)).join(" ")
}

/// Submits the form of a token, and returns what that token may do.
fn create_token(browser: &Browser) -> String {
    let token = &create(browser, "access-token")[0];
    allowed(&format!("-H 'Authorization: Bearer {token}'"), "files")
}

fn chosen(browser: &Browser) -> Value {
    browser.run("return [...document.querySelectorAll('#form select')].map((it) => it.value)")
}

fn assert_forms_preselect_little(browser: &Browser) {
    for (button, choices, missing) in [
        ("#token-new", ["read", "prefix", "30"], "Prefix"),
        ("#s3-new", ["read", "bucket", "restic"], "Bucket"),
    ] {
        browser.click(button);
        browser.fill("#field-name", "hasty");
        assert_eq!(chosen(browser).as_array().unwrap()[..3], choices);
        browser.click("#form-go");
        browser.wait_for_text("#form-fault", missing);
        browser.click("#form-cancel");
    }
}

fn assert_tokens_and_their_replacements_do_what_the_form_says(browser: &Browser) {
    #[rustfmt::skip]
    let cases = [
        ("read", "prefix", "read-attic"),
        ("read", "bucket", "read-photos"),
        ("read", "keys", "read-attic read-key"),
        ("read", "all", "read-attic read-key read-photos read-papers"),
        ("write", "bucket", "read-photos write-photos"),
        ("write", "all", "read-attic read-key write-key read-photos read-papers write-photos"),
    ];
    for (scope, reach, rights) in cases {
        browser.click("#token-new");
        browser.fill("#field-name", &format!("{scope}-{reach}"));
        browser.click(&format!("#field-scope [value={scope}]"));
        browser.click(&format!("#field-reach [value={reach}]"));
        match reach {
            "prefix" => browser.fill("#field-prefix", "attic/"),
            "bucket" => browser.fill("#field-bucket", "photos"),
            _ => {}
        }
        assert_eq!(create_token(browser), rights, "{scope} {reach}");
        browser.wait_for_text("#token-rows", &format!("{scope}-{reach}"));
        browser.click(&format!("[aria-label='Replace {scope}-{reach}']"));
        assert_eq!(create_token(browser), rights, "{scope} {reach} again");
        browser.wait_for_text("#token-rows", &format!("{scope}-{reach}-2"));
    }
    call(
        browser,
        "create_token",
        json!({"name": "plain", "scope": "read"}),
    );
    browser.wait_for_text("#token-rows", "all keys, and no private files");
    browser.click("[aria-label='Replace plain']");
    assert_eq!(create_token(browser), "read-attic read-key");
}

/// Replaces the key as after a leak, and accepts the certificate of the new authority.
pub fn replace_cluster_key(browser: &Browser) {
    browser.click("#key-replace");
    browser.save_form();
    browser.wait_for_text("#notice[open]", "new certificate authority");
    answer(browser, "Reload this page", "#sure-go");
    browser.wait_for_text("#main-content", "ERR_CERT_AUTHORITY_INVALID");
    browser.click("#details-button");
    let errors = browser.console_errors();
    assert!(
        errors.iter().all(|it| it.contains("ERR_CERT")),
        "{errors:?}"
    );
    browser.click("#proceed-link");
}

fn replace_s3_keys(browser: &Browser) {
    for (name, rights) in [
        ("viewer", "read-photos"),
        ("reader", "read-photos read-papers"),
    ] {
        browser.click(&format!("[aria-label='Replace {name}']"));
        browser.wait_for_text("#form[open]", "same rights: Read only");
        let shown = create(browser, "access-replacement");
        assert!(shown[2].contains("BEGIN CERTIFICATE"), "the new authority");
        let pair = shown[..2].join(":");
        assert_eq!(allowed(&format!("-u {pair}"), "dav"), rights);
        browser.wait_for_text("#s3-rows", &format!("{name}-2"));
        browser.click(&format!("[aria-label='Revoke {name}']"));
        answer(browser, "stops working", "#sure-go");
    }
}

fn replace_webhook(browser: &Browser) {
    browser.click("[aria-label='Replace shed']");
    browser.wait_for_text("#form[open]", "Writes shed/");
    let lines = create(browser, "access-webhook");
    assert!(shell(&lines[1]).1.ends_with("ok\n"));
    call(browser, "get", json!({"key": "shed/temp"}));
    browser.wait_for_text("#hook-rows", "shed-2");
    browser.click("[aria-label='Revoke shed']");
    answer(browser, "stops working", "#sure-go");
}

fn create_and_revoke_link(browser: &Browser) {
    browser.click("#link-new");
    browser.fill("#field-name", "panel");
    browser.fill("#field-prefix", "lamp/");
    let url = &create(browser, "access-link")[0];
    assert!(shell(&format!("curl -s {url}")).1.contains("(panel)"));
    browser.wait_for_text("#link-rows", "Read only · keys lamp/");
    browser.click("[aria-label='Revoke panel']");
    answer(browser, "stops working", "#sure-go");
    browser.wait_for_text("#link-empty:not([hidden])", "No links yet");
}

#[test]
fn forms_give_what_they_say_and_replacements_keep_their_rights() {
    exclusive(|| {
        let _board = RemoteBoard::start();
        let browser = &Browser::start_checking_certificates();
        claim(browser);
        browser.wait_for_text("#setup button.strong", "Use ");
        for (bucket, key) in [("photos", "lamp"), ("papers", "attic/lamp")] {
            call(browser, "set_bucket", json!({"bucket": bucket}));
            call(
                browser,
                "put_object",
                json!({"bucket": bucket, "key": "a", "text": "a"}),
            );
            call(browser, "put", json!({"key": key, "value": 1}));
        }
        browser.go("access");
        assert_forms_preselect_little(browser);
        assert_tokens_and_their_replacements_do_what_the_form_says(browser);

        for (name, bucket) in [("viewer", Some("photos")), ("reader", None)] {
            call(
                browser,
                "make_s3_key",
                json!({"name": name, "scope": "read", "bucket": bucket}),
            );
        }
        for name in ["bell", "gate", "shed"] {
            call(
                browser,
                "create_hook",
                json!({"name": name, "prefix": format!("{name}/")}),
            );
        }
        replace_cluster_key(browser);
        browser.wait_for_text("#hook-rows", "OLDER THAN A REVOCATION");
        browser.wait_for_text("#s3-rows", "OLDER THAN A REVOCATION");
        browser.capture_page("access-exposed", None);
        replace_s3_keys(browser);
        replace_webhook(browser);
        create_and_revoke_link(browser);

        browser.go("overview");
        press(browser, "2 webhooks", "Keep…");
        browser.click("#field-ids [value='hook/bell']");
        browser.save_form();
        press(browser, "1 webhook", "Keep…");
        answer(browser, "Keep gate?", "#sure-go");
        press(browser, "guess your password", "Change the password…");
        browser.wait("the form", "document.getElementById('door').open");
        browser.fill("#door-password", PASSWORD);
        browser.fill("#door-new", "battery staple");
        browser.fill("#door-again", "battery staple");
        browser.click("#door-go");
        let overview = "document.getElementById('banner').textContent";
        browser.wait(
            "no problem",
            &format!("!{overview}.includes('Whoever has')"),
        );
    });
}

#[test]
fn refused_reads_are_published_with_one_question_and_a_guest_then_sees_only_those() {
    exclusive(|| {
        let _board = RemoteBoard::start();
        let browser = &Browser::start_checking_certificates();
        claim(browser);
        browser.wait_for_text("#setup button.strong", "Use ");
        for key in ["alarm", "public/lamp", "sensor/attic"] {
            call(browser, "put", json!({"key": key, "value": 1}));
        }
        let reads = |key| shell(&format!("curl -fs http://10.0.0.1:38400/kv/{key}")).0;
        assert!(!reads("sensor/attic"));
        press(browser, "may not read the keys", "Publish…");
        browser.click("#form-go");
        answer(browser, "These are sensor/attic.", "#sure-go");
        browser.go("access");
        browser.wait_for_text("#published-rows", "sensor/");
        assert!(reads("sensor/attic") && !reads("alarm"));
        browser.go("overview");
        press(browser, "alarm", "Keep private…");
        answer(browser, "alarm", "#sure-go");
        let banner = "document.getElementById('banner').textContent";
        browser.wait("no problem", &format!("!{banner}.includes('may not read')"));

        browser.open("http://10.0.0.1:38400/presentation#/data");
        browser.wait_for_text("#items", "sensor/attic");
        let shown = browser.text("#bucket");
        assert!(
            shown.contains("public/lamp") && !shown.contains("alarm"),
            "{shown}"
        );
    });
}
