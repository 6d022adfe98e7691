//! From a fresh SD card to working clients, with nothing but the page: a token for the command
//! line, a webhook for a sensor, and a trigger that notifies a phone.

use std::io::{Read, Write};
use std::net::TcpListener;
use std::sync::mpsc::{Receiver, channel};
use std::thread;

use roundel_test_support::inbox::Inbox;
use roundel_test_support::namespace::exclusive;
use roundel_test_support::process;

use crate::ROUNDEL;
use crate::process::DEADLINE;
use crate::remote::RemoteBoard;
use roundel_test_support::browser::Browser;

pub const PASSWORD: &str = "correct horse";

/// Starts a mock of a notification service on this host. It passes on each request.
fn mock_phone() -> Receiver<String> {
    let listener = TcpListener::bind("10.0.0.2:8080").expect("the port is free");
    let (requests, received) = channel();
    thread::spawn(move || {
        for mut stream in listener.incoming().map_while(Result::ok) {
            let (mut request, mut buffer) = (String::new(), [0; 1_024]);
            while let Ok(length @ 1..) = stream.read(&mut buffer) {
                request += &String::from_utf8_lossy(&buffer[..length]);
                if request
                    .split_once("\r\n\r\n")
                    .is_some_and(|it| !it.1.is_empty())
                {
                    break;
                }
            }
            let _ = stream.write_all(b"HTTP/1.1 200 OK\r\nContent-Length: 0\r\n\r\n");
            let _ = requests.send(request);
        }
    });
    received
}

/// Runs a command as it was copied from the page. Returns whether it succeeded, and its output.
pub fn shell(line: &str) -> (bool, String) {
    let script = format!("roundel() {{ '{ROUNDEL}' \"$@\"; }}; {line} 2>&1");
    let output = process::command("sh").args(["-c", &script]).output();
    let output = output.expect("sh runs");
    let printed = String::from_utf8_lossy(&output.stdout).into_owned();
    (output.status.success(), printed)
}

/// Submits the open form, and returns the texts that the page then offers to copy.
pub fn create(browser: &Browser, screenshot: &str) -> Vec<String> {
    browser.click("#form-go");
    browser.wait("the secret", "document.getElementById('notice').open");
    browser.capture_viewport(screenshot);
    let texts = "[...document.querySelectorAll('#notice code')].map((it) => it.textContent)";
    let texts = serde_json::from_value(browser.run(&format!("return {texts}")));
    browser.click("#notice-close");
    browser.wait(
        "it has left the page",
        "!document.querySelector('#notice code')",
    );
    texts.expect("a list of texts")
}

/// Chooses the next step of the guided set-up.
pub fn next_step(browser: &Browser, label: &str) {
    browser.wait_for_text("#setup button.strong", label);
    browser.click("#setup button.strong");
}

/// Takes the first step, past the browser's warning.
pub fn claim(browser: &Browser) {
    claim_at(browser, "10.0.0.1");
}

pub fn claim_at(browser: &Browser, host: &str) {
    browser.open(&format!("http://{host}:38400/"));
    browser.wait_for_text("#verdict", "Needs you");
    browser.capture_page("set-up-1", None);
    next_step(browser, "Set a password");
    browser.click("#sure-go");
    browser.wait_for_text("#main-content", "ERR_CERT_AUTHORITY_INVALID");
    browser.click("#details-button");
    browser.click("#proceed-link");
    browser.wait("the form", "document.getElementById('door')?.open");
    browser.fill("#door-new", PASSWORD);
    browser.fill("#door-again", PASSWORD);
    browser.click("#door-go");
}

/// Follows the guided set-up, and skips its last step.
fn set_up(browser: &Browser) {
    claim(browser);
    next_step(browser, "Use ");
    browser.fill("#field-zone", "Europe/Berlin");
    browser.save_form();
    next_step(browser, "Notify me");
    let inbox = Inbox::serve(TcpListener::bind("10.0.0.2:0").unwrap());
    inbox.refusals.store(1, std::sync::atomic::Ordering::SeqCst);
    browser.fill("#field-url", &inbox.url);
    browser.capture_viewport("notify-form");
    browser.click("#form-go");
    browser.wait_for_text("#form-fault", "answers 503");
    assert_eq!(
        browser.console_errors().len(),
        1,
        "the browser logs the status"
    );
    browser.save_form();
    inbox.expect("test", "from attic");
    browser.wait_for_text("#summary-facts", "Problems go to webhook");
    browser.wait_for_text("#setup button.strong", "Back up this computer");
    browser.capture_page("set-up-2", None);
    browser.click("#setup button.plain");
    browser.wait("its end", "document.getElementById('setup').hidden");
}

/// Pastes the commands of each kind of credential, that may write.
fn paste_every_command(browser: &Browser) {
    let home = tempfile::tempdir().unwrap();
    let key = browser.run("return window.saved");
    std::fs::write(home.path().join("cluster.key"), key.as_str().unwrap()).unwrap();
    let paste = |lines: &[String], then: &str| {
        let (path, lines) = (home.path(), lines.join("\n"));
        let (is_done, printed) = shell(&format!(
            "cd {path:?}; export HOME=$PWD XDG_CONFIG_HOME=$PWD RESTIC_PASSWORD=secret
            curl() {{ command curl -f \"$@\"; }}; (set -ex\n{lines}\n{then})"
        ));
        assert!(is_done, "{printed}");
    };
    let copy = "roundel status | grep Verified; roundel cp cluster.key ring:files/";
    for (reach, then) in [("all", copy), ("keys", "roundel status"), ("bucket", copy)] {
        browser.click("#token-new");
        browser.fill("#field-name", &format!("pasted{reach}"));
        browser.click("#field-scope [value=write]");
        browser.click(&format!("#field-reach [value={reach}]"));
        if reach == "bucket" {
            browser.fill("#field-bucket", "files");
        }
        paste(&create(browser, "token")[1..], then);
    }
    browser.click("#s3-new");
    browser.fill("#field-name", "pasted");
    browser.click("#field-scope [value=write]");
    browser.click("#field-reach [value=all]");
    paste(&create(browser, "s3-key"), "");
    let log_in = format!(
        "roundel logout; typed() {{ echo \"$1\" | \
           script -qec \"'{ROUNDEL}' login --node 10.0.0.1\" /dev/null; }}
         typed 'battery staple' | grep 'password is wrong'; typed '{PASSWORD}'; {copy}"
    );
    for command in ["#key-command code", "#private-command code"] {
        paste(&[browser.text(command)], &log_in);
    }
}

/// Connects a drive, and lists it with what the page has shown.
fn connect_drive(browser: &Browser) {
    browser.go("files");
    browser.wait(
        "the button",
        "document.getElementById('file-drive').checkVisibility()",
    );
    browser.click("#file-drive");
    browser.fill("#field-name", "laptop-drive");
    let [url, user, password] = create(browser, "drive").try_into().expect("three texts");
    browser.go("access");
    browser.capture_downloads();
    browser.click("#authority-get");
    browser.wait_for_text("#notice[open]", "Download certificate authority");
    browser.click("[aria-label='Download certificate authority']");
    browser.wait("the file", "window.saved?.includes('CERTIFICATE')");
    browser.click("#notice-close");
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, browser.run("return window.saved").as_str().unwrap()).unwrap();
    let (is_done, text) = shell(&format!(
        "curl --cacert {:?} -fsS --anyauth -u {user}:{password} -X PROPFIND {url}",
        file.path()
    ));
    assert!(
        is_done && text.contains("<D:href>/dav/files/</D:href>"),
        "{text}"
    );
}

fn define_notification(browser: &Browser) {
    browser.go("automations");
    browser.click("#device-new");
    browser.fill("#field-name", "phone");
    browser.fill("#field-url", "http://10.0.0.2:8080/home");
    browser.save_form();
    browser.click("#script-new");
    browser.fill("#script-name", "notify");
    browser.click("#script-start option[value=phone]");
    browser.click("#script-save");
    browser.wait_for_text("#script-rows", "notify");
    browser.click("#trigger-new");
    browser.fill("#field-name", "attic-changed");
    browser.fill("#field-prefix", "attic/");
    browser.capture_viewport("trigger-form");
    browser.save_form();
}

#[test]
fn fresh_card_gets_token_webhook_and_trigger_from_page_alone() {
    exclusive(|| {
        let _board = RemoteBoard::start();
        let phone = mock_phone();
        let browser = Browser::start_checking_certificates();
        browser.resize(390, 844);
        set_up(&browser);
        assert!(!shell("roundel put lamp on --node 10.0.0.1").0);

        browser.go("access");
        browser.click("#token-new");
        browser.fill("#field-name", "Zoë's laptop");
        browser.wait_for_text("#form", "It will be called Zoes-laptop.");
        browser.click("#field-scope [value=write]");
        browser.click("#field-reach [value=all]");
        let token = create(&browser, "token");
        let (_, printed) = shell(&token[1]);
        assert!(printed.starts_with("stored lamp"), "{printed}");
        assert!(shell(&token[2]).1.contains("\"acks\":1"));

        connect_drive(&browser);
        define_notification(&browser);
        browser.go("access");
        browser.click("#hook-new");
        browser.wait("the form", "document.getElementById('form').open");
        browser.fill("#field-name", "thermometer");
        browser.fill("#field-key", "attic/temperature");
        let hook = create(&browser, "webhook");
        browser.wait_for_text("#hook-rows", "not used");
        assert!(shell(&hook[1]).1.ends_with("ok\n"));
        let message = phone.recv_timeout(DEADLINE).expect("the phone is notified");
        assert!(message.starts_with("POST /home "), "{message}");
        assert!(message.ends_with("attic/temperature is 21.5"), "{message}");
        browser.wait_for_text("#hook-rows", "used just now");

        browser.capture_downloads();
        browser.click("#key-download");
        browser.click("#sure-go");
        browser.wait("the file", "window.saved?.startsWith('roundel-key-1 ')");
        for name in ["Zoes-laptop", "thermometer"] {
            browser.wait("no dialog", "!document.querySelector('dialog[open]')");
            browser.click(&format!("[aria-label='Revoke {name}']"));
            browser.click("#sure-go");
        }
        browser.wait(
            "no webhook",
            "!document.getElementById('hook-empty').hidden",
        );
        assert!(shell(&token[1]).1.contains("has been revoked"));
        assert!(shell(&hook[1]).1.contains("no such webhook"));
        browser.assert_console_clean();
        paste_every_command(&browser);
    });
}
