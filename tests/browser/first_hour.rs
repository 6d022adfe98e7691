//! An owner's first hour, on a phone, with boards that run from SD cards: claim the ring, give it a
//! cluster key, admit a third board, unplug and restart one, and take a backup.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::owner::set_up_lan;
use crate::process::{DEADLINE, Ring};
use roundel_test_support::browser::Browser;

const CODE: &str = "0123-4567\r\n";
const PASSWORD: &str = "correct horse";

fn has_text(id: &str, text: &str) -> String {
    format!("document.getElementById({id:?}).innerText.includes({text:?})")
}

fn is_open(id: &str) -> String {
    format!("document.getElementById({id:?}).open")
}

/// The owner has chosen to join, so a password alone does not confirm the board's own ring.
fn assert_password_leaves_the_board_waiting(browser: &Browser) {
    let body = json!({"code": CODE.trim(), "password": PASSWORD}).to_string();
    browser.run_async(&format!(
        "const done = arguments[0]; fetch('/presentation/claim', {{method: 'POST', \
         headers: {{'Content-Type': 'application/json'}}, body: {body:?}}}).then(() => done())"
    ));
    browser.run("location.reload()");
    browser.wait_for_text("#banner", "This board can also stay a ring of its own");
}

/// Opens the page, switches to HTTPS, claims the ring and waits until it has a cluster key.
fn claim(browser: &Browser, ring: &mut Ring) {
    browser.open("http://10.0.0.1:38400/presentation");
    browser.wait("a stranger", &has_text("reader-https", "Set a password"));
    browser.click("#reader-https");
    browser.wait(
        "what comes",
        &has_text("sure", "Your browser will warn you"),
    );
    browser.capture_viewport("hour-1-warning");
    browser.click("#sure-go");
    browser.wait("https", "location.protocol === 'https:'");
    browser.wait("the door", &is_open("door"));
    assert!(browser.text("#door").contains("Make this ring yours"));
    let is_code_visible = "return document.getElementById('door-code').checkVisibility()";
    assert_eq!(browser.run(is_code_visible), false, "no code is asked for");
    browser.capture_viewport("hour-2-claim");
    browser.fill("#door-new", PASSWORD);
    browser.fill("#door-again", PASSWORD);
    browser.click("#door-go");
    browser.wait("the owner", &has_text("reader-act", "Account"));
    for index in 0..ring.boards().len() {
        until("the ring has a key", DEADLINE, || {
            let state = ring.board(index).call("get_key_state", json!({}));
            match state {
                Ok(state) if state["access"] == "keyed" => Ok(()),
                other => Err(format!("{other:?}")),
            }
        });
    }
    browser.wait(
        "nothing to confirm",
        &format!("!{}", has_text("banner", "no owner yet")),
    );
}

fn put(browser: &Browser, key: &str) {
    browser.go("data");
    browser.click("#browse-new");
    browser.fill("#editor-key", key);
    browser.fill("#editor-value", "on");
    browser.click("#editor-save");
    browser.wait(
        "it is stored",
        &has_text("bucket-done", &format!("Stored {key}.")),
    );
    browser.go("overview");
}

#[test]
fn owner_sets_up_ring_from_phone() {
    exclusive(|| {
        set_up_lan();
        let mut ring = Ring::with_owner_code("lan0", &["calm-heron", "brave-otter"], CODE);
        let browser = Browser::start();
        browser.resize(390, 844);
        claim(&browser, &mut ring);
        browser.capture_page("hour-3-owner", Some(844));

        ring.add_with_owner_code("lan0", "attic", CODE);
        browser.wait("it asks", &has_text("banner", "attic asks to join"));
        browser.capture_viewport("hour-4-asks");
        until("the new board says why it is alone", DEADLINE, || {
            let page = ring.board(2).client().get("/presentation");
            let page = page.map_err(|error| error.to_string())?.body;
            page.contains("Waiting for approval")
                .then_some(())
                .ok_or(page)
        });
        browser.click("#banner button");
        browser.wait("the question", &is_open("sure"));
        browser.click("#sure-go");
        ring.settle(3);
        browser.wait(
            "three boards",
            &has_text("health-ring", "3 boards, all present"),
        );
        put(&browser, "lamp");
        browser.wait("it may be unplugged", &has_text("health-unplug", "yes"));
        browser.capture_page("hour-5-three", None);

        ring.board(1).kill();
        browser.wait(
            "it is missed",
            &has_text("banner", "brave-otter is offline"),
        );
        browser.wait_for_text("#cards", "Offline since");
        put(&browser, "written meanwhile");
        browser.capture_page("hour-6-absent", Some(844));
        ring.board(1).start();
        ring.settle(3);
        browser.wait(
            "all is well",
            &has_text("health-ring", "3 boards, all present"),
        );
        until("what it missed is there", DEADLINE, || {
            let listed = ring.board(1).call("list_items", json!({}));
            let listed = listed.map_err(|error| error.to_string())?.to_string();
            match listed.contains("written meanwhile") {
                true => Ok(()),
                false => Err(listed),
            }
        });

        browser.go("settings");
        browser.capture_downloads();
        browser.click("#backup-save");
        browser.wait("a backup", "window.saved?.split('\\n').length === 5");
        let scroll_width = browser.run("return document.documentElement.scrollWidth");
        assert_eq!(scroll_width, 390, "nothing needs scrolling sideways");
        browser.capture_page("hour-7-end", None);
        browser.assert_console_clean();
    });
}

#[test]
fn owner_code_reclaims_board_claimed_by_someone_else() {
    exclusive(|| {
        set_up_lan();
        let mut ring = Ring::with_owner_code("lan0", &["calm-heron"], CODE);
        let browser = Browser::start();
        browser.resize(390, 844);
        browser.open("https://10.0.0.1:38400/presentation");
        browser.wait("nobody owns it", &has_text("reader-act", "Set a password"));
        let claimed = browser.run_async(
            "const done = arguments[0]; fetch('/presentation/claim', {method: 'POST', \
             headers: {'Content-Type': 'application/json'}, \
             body: JSON.stringify({password: 'of a stranger'})}).then((it) => done(it.status))",
        );
        assert_eq!(claimed, 200);
        browser.command("DELETE", "/cookie", &serde_json::Value::Null);
        browser.command("POST", "/refresh", &json!({}));
        browser.wait("it has an owner", &has_text("reader-act", "Log in"));
        browser.click("#reader-act");
        browser.click("#door-other");
        assert!(browser.text("#door-note").contains("owner-code.txt"));
        browser.capture_viewport("take-back");
        browser.fill("#door-code", "0123-4567");
        browser.fill("#door-new", PASSWORD);
        browser.fill("#door-again", PASSWORD);
        browser.click("#door-go");
        browser.wait("the owner", &has_text("reader-act", "Account"));
        drop(ring.board(0).call("get_node_state", json!({})).unwrap());
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn separately_claimed_board_joins_ring_from_its_page() {
    exclusive(|| {
        set_up_lan();
        let mut ring = Ring::with_owner_code("lan0", &["calm-heron"], CODE);
        let browser = Browser::start();
        browser.resize(390, 844);
        claim(&browser, &mut ring);
        put(&browser, "lamp");
        // The second board gets its own cluster key before it is admitted.
        ring.add_with_owner_code("lan0", "attic", CODE);
        let state = "get_node_state";
        until("it runs", DEADLINE, || {
            ring.board(1)
                .call(state, json!({}))
                .map_err(|it| it.to_string())
        });
        let second = ring.board(1).page();
        let claimed = ring.board(1).call("confirm_cluster", json!({}));
        assert_eq!(claimed.expect("it is alone")["access"], "keyed");
        browser.open(&second);
        // The other board is probed at its second announcement.
        until("the other ring is reported", DEADLINE * 4, || {
            let text = browser.text("#banner");
            text.contains("Join them…").then_some(()).ok_or(text)
        });
        browser.wait_for_text("#banner", "is in another ring of this name");
        browser.click("#banner summary");
        browser.click("#banner details button:last-child");
        browser.wait_for_text("#sure-title", "Keep them apart?");
        browser.click("#sure-go");
        browser.wait("no problem", "!document.getElementById('key-apart').hidden");
        assert!(!browser.text("#banner").contains("another ring"));
        let undone = ring.board(1).call("keep_apart", json!({"undo": true}));
        undone.expect("the board's own user is an administrator");
        browser.wait_for_text("#banner", "Join them…");
        browser.capture_viewport("join-them");
        browser.click("#banner button");
        browser.wait_for_text("#sure", "gives up its password");
        browser.click("#sure-go");
        browser.wait("it asks", &has_text("banner", "Waiting for approval"));
        browser.wait_for_text("#banner", "Open that ring");
        assert_password_leaves_the_board_waiting(&browser);
        browser.open("https://10.0.0.1:38400/presentation");
        browser.wait("it asks", &has_text("banner", "attic asks to join"));
        browser.click("#banner button");
        browser.wait_for_text("#sure", "same rights");
        assert!(!browser.text("#sure").contains("erase"));
        browser.click("#sure-go");
        ring.settle(2);
        let lamp = ring.board(1).call("get", json!({"key": "lamp"}));
        assert_eq!(lamp.expect("it is there")["value"], "on");
        browser.wait("still the owner", &has_text("reader-act", "Account"));
    });
}
