//! An owner's first hour with boards that run from cards, on a phone: claimed, given a key, a third
//! board let in, one unplugged and back, and a copy of everything taken.

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::json;

use crate::driver::Browser;
use crate::owner::lan;
use crate::process::{DEADLINE, Ring};

const CODE: &str = "0123-4567\r\n";
const PASSWORD: &str = "correct horse";

fn says(id: &str, words: &str) -> String {
    format!("document.getElementById({id:?}).innerText.includes({words:?})")
}

fn is_open(id: &str) -> String {
    format!("document.getElementById({id:?}).open")
}

/// From the address on the phone to the owner of a ring with a key.
fn claim(browser: &Browser, ring: &mut Ring) {
    browser.open("http://10.0.0.1:38400/presentation");
    browser.wait("a stranger", &says("reader-https", "Claim over https"));
    browser.click("#reader-https");
    browser.wait("what comes", &says("sure", "Your browser will warn you"));
    browser.view("hour-1-warning");
    browser.click("#sure-go");
    browser.wait("https", "location.protocol === 'https:'");
    browser.wait("nobody owns it", &says("reader-act", "Claim"));
    browser.click("#reader-act");
    browser.wait("the door", &is_open("door"));
    assert!(browser.text("#door").contains("Make this ring yours"));
    let asks = "return document.getElementById('door-code').checkVisibility()";
    assert_eq!(browser.run(asks), false, "no code is asked for");
    browser.view("hour-2-claim");
    browser.write("#door-new", PASSWORD);
    browser.write("#door-again", PASSWORD);
    browser.click("#door-go");
    browser.wait("the owner", &says("reader-act", "Account"));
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
        "nothing to be done",
        "document.getElementById('banner').hidden",
    );
}

fn put(browser: &Browser, key: &str) {
    browser.click("#browse-new");
    browser.write("#editor-key", key);
    browser.write("#editor-value", "on");
    browser.click("#editor-save");
    browser.wait(
        "it is stored",
        &says("bucket-done", &format!("Stored {key}.")),
    );
}

#[test]
fn the_first_hour_of_an_owner_with_a_phone() {
    exclusive(|| {
        lan();
        let mut ring = Ring::of_cards("lan0", &["calm-heron", "brave-otter"], CODE);
        let browser = Browser::start();
        browser.size(390, 844);
        claim(&browser, &mut ring);
        browser.picture("hour-3-owner", Some(844));

        ring.add_card("lan0", "attic", CODE);
        browser.wait("it asks", &says("banner", "attic asks to come in"));
        browser.view("hour-4-asks");
        browser.click("#banner button");
        browser.wait("the question", &is_open("sure"));
        browser.click("#sure-go");
        ring.settle(3);
        browser.wait(
            "three boards",
            &says("health-ring", "3 boards, all present"),
        );
        put(&browser, "lamp");
        browser.wait("it may be unplugged", &says("health-unplug", "yes"));
        browser.picture("hour-5-three", None);

        ring.board(1).kill();
        browser.wait("it is missed", &says("banner", "brave-otter is absent"));
        put(&browser, "written meanwhile");
        browser.picture("hour-6-absent", Some(844));
        ring.board(1).start();
        ring.settle(3);
        browser.wait("all is well", &says("health-ring", "3 boards, all present"));
        until("what it missed is there", DEADLINE, || {
            let listed = ring.board(1).call("list_items", json!({}));
            let listed = listed.map_err(|error| error.to_string())?.to_string();
            match listed.contains("written meanwhile") {
                true => Ok(()),
                false => Err(listed),
            }
        });

        browser.capture_downloads();
        browser.click("#backup-save");
        browser.wait("a backup", "window.saved?.split('\\n').length === 5");
        let across = browser.run("return document.documentElement.scrollWidth");
        assert_eq!(across, 390, "nothing needs scrolling sideways");
        browser.picture("hour-7-end", None);
        browser.assert_quiet();
    });
}

#[test]
fn a_board_that_a_stranger_claimed_is_taken_back_with_its_card() {
    exclusive(|| {
        lan();
        let mut ring = Ring::of_cards("lan0", &["calm-heron"], CODE);
        let browser = Browser::start();
        browser.size(390, 844);
        browser.open("https://10.0.0.1:38400/presentation");
        browser.wait("nobody owns it", &says("reader-act", "Claim"));
        let claimed = browser.run_async(
            "const done = arguments[0]; fetch('/presentation/claim', {method: 'POST', \
             headers: {'Content-Type': 'application/json'}, \
             body: JSON.stringify({password: 'of a stranger'})}).then((it) => done(it.status))",
        );
        assert_eq!(claimed, 200);
        browser.command("DELETE", "/cookie", &serde_json::Value::Null);
        browser.command("POST", "/refresh", &json!({}));
        browser.wait("it has an owner", &says("reader-act", "Log in"));
        browser.click("#reader-act");
        browser.click("#door-other");
        assert!(browser.text("#door-note").contains("owner-code.txt"));
        browser.view("take-back");
        browser.write("#door-code", "0123-4567");
        browser.write("#door-new", PASSWORD);
        browser.write("#door-again", PASSWORD);
        browser.click("#door-go");
        browser.wait("the owner", &says("reader-act", "Account"));
        drop(ring.board(0).call("get_node_state", json!({})).unwrap());
    });
}

#[test]
fn a_board_that_was_claimed_by_itself_joins_the_other_from_its_page() {
    exclusive(|| {
        lan();
        let mut ring = Ring::of_cards("lan0", &["calm-heron"], CODE);
        let browser = Browser::start();
        browser.size(390, 844);
        claim(&browser, &mut ring);
        put(&browser, "lamp");
        // The second one is opened and claimed before anybody lets it in.
        ring.add_card("lan0", "attic", CODE);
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
        browser.wait("what is there", &says("banner", "In another ring here: "));
        browser.view("join-them");
        browser.click("#banner button");
        browser.click("#sure-go");
        browser.wait(
            "it asks",
            &says("banner", "accept it on the page of that ring"),
        );
        browser.open("https://10.0.0.1:38400/presentation");
        browser.wait("it asks", &says("banner", "attic asks to come in"));
        browser.click("#banner button");
        browser.click("#sure-go");
        ring.settle(2);
        let lamp = ring.board(1).call("get", json!({"key": "lamp"}));
        assert_eq!(lamp.expect("it is there")["value"], "on");
        browser.wait("still the owner", &says("reader-act", "Account"));
    });
}
