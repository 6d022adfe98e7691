//! Ownership on the page: an unauthenticated client on the LAN can only read, the code from the
//! console claims the board over HTTPS, and only the password logs the owner in.

use std::process::Command;

use roundel_test_support::namespace::exclusive;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::process::{DEADLINE, Ring};
use roundel_test_support::browser::Browser;

const KEY: [u8; 32] = [7; 32];
const PASSWORD: &str = "correct horse";
const CAN_WRITE: &str = "document.body.classList.contains('admin')";
const LOGIN_OPEN: &str = "document.getElementById('door').open";
const LOGIN_ERROR: &str = "!document.getElementById('door-fault').hidden";

/// Sets up 10.0.0.1 for a board. Connections to it come from 10.0.0.2, like those from another
/// machine on the LAN.
pub fn set_up_lan() {
    for line in [
        "link add lan0 type veth peer name lan1",
        "address add 10.0.0.1/24 dev lan0",
        "address add 10.0.0.2/24 dev lan0",
        // Disable IPv6 link-local addresses at both ends. They appear two seconds later, and the
        // browser would take that for a network change and abort its requests.
        "link set lan0 addrgenmode none",
        "link set lan1 addrgenmode none",
        "link set lan0 up",
        "link set lan1 up",
        "route replace local 10.0.0.1 dev lo src 10.0.0.2 table local",
    ] {
        let output = Command::new("ip").args(line.split(' ')).output();
        let output = output.expect("ip runs (iproute2)");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "ip {line}: {errors}");
    }
}

fn has_role(role: &str) -> String {
    format!("document.getElementById('reader-word').textContent === {role:?}")
}

/// Waits for the claim code. A board logs it once it is ready, which is after it becomes a member.
fn claim_code(ring: &mut Ring) -> String {
    until("a code is logged", DEADLINE, || {
        let log = ring.board(0).log();
        let plain = log.replace("\u{1b}[3mcode\u{1b}[0m\u{1b}[2m=\u{1b}[0m", "code=");
        let code = plain
            .split_once("code=")
            .and_then(|(_, rest)| rest.get(..9));
        code.map(str::to_owned).ok_or(log)
    })
}

/// Sends a put from a script in the page and returns the response.
fn put(browser: &Browser) -> Value {
    let answer = browser.run_async(
        "const done = arguments[0]; fetch('/rpc', {method: 'POST', \
         headers: {'Content-Type': 'application/json'}, body: JSON.stringify({jsonrpc: '2.0', \
         id: 1, method: 'put', params: {key: 'lamp', value: 'on'}})})\
         .then((it) => it.text()).then(done, (error) => done(String(error)))",
    );
    serde_json::from_str(answer.as_str().expect("a text")).expect("an answer of JSON-RPC")
}

fn claim(browser: &Browser, ring: &mut Ring) {
    browser.click("#reader-act");
    browser.wait("the door", LOGIN_OPEN);
    browser.fill("#door-code", "0000-0000");
    browser.fill("#door-new", PASSWORD);
    browser.fill("#door-again", "correct hose");
    browser.click("#door-go");
    assert!(
        browser
            .text("#door-fault")
            .contains("two new passwords differ")
    );
    browser.fill("#door-again", PASSWORD);
    browser.click("#door-go");
    let wrong = "document.getElementById('door-fault').innerText.includes('code is wrong')";
    browser.wait("a wrong code", wrong);
    browser.capture_viewport("claim");
    browser.fill("#door-code", &claim_code(ring).to_lowercase());
    browser.click("#door-go");
    browser.wait(
        "the owner",
        &format!("!{LOGIN_OPEN} && {}", has_role("owner")),
    );
}

#[test]
fn visitor_is_read_only_and_owner_claims_and_logs_in_over_https() {
    exclusive(|| {
        set_up_lan();
        let mut ring = Ring::on_interface("lan0", "attic", Some(KEY));
        let browser = Browser::start();
        browser.open("http://10.0.0.1:38400/presentation");
        browser.wait("a stranger", &has_role("read only"));
        assert_eq!(browser.run(&format!("return {CAN_WRITE}")), false);
        assert_eq!(put(&browser)["error"]["code"], -32002);
        browser.capture_page("stranger", Some(700));
        crate::merged::visitor_can_only_view(&browser, ring.board(0));
        let act = "return document.getElementById('reader-act').checkVisibility()";
        assert_eq!(browser.run(act), false, "no password without TLS");
        browser.click("#reader-https");
        browser.click("#sure-go");
        browser.wait("https", "location.protocol === 'https:'");
        browser.wait("it is claimed here", &has_role("read only"));
        browser.wait("the form opens by itself", LOGIN_OPEN);
        browser.click("#door-cancel");
        assert_eq!(browser.run(act), true);

        claim(&browser, &mut ring);
        browser.wait("what the owner may", CAN_WRITE);
        assert!(put(&browser)["result"].is_object());
        assert_eq!(
            browser.run("return document.cookie"),
            "",
            "no script reads it"
        );
        browser.command("POST", "/refresh", &json!({}));
        browser.wait("the owner, still", &has_role("owner"));
        browser.wait("what the owner may", CAN_WRITE);
        browser.capture_page("owner", Some(700));

        browser.click("#reader-act");
        browser.capture_viewport("account");
        browser.click("#account-leave");
        browser.wait("logged out", &has_role("read only"));
        assert_eq!(browser.run(&format!("return {CAN_WRITE}")), false);
        assert_eq!(put(&browser)["error"]["code"], -32002);

        browser.click("#reader-act");
        browser.wait("the door", LOGIN_OPEN);
        browser.fill("#door-password", "battery staple");
        browser.click("#door-go");
        browser.wait("a fault", LOGIN_ERROR);
        let fault = browser.text("#door-fault");
        assert!(
            fault.contains("The password is wrong; try again"),
            "{fault}"
        );
        browser.capture_viewport("login");
        browser.fill("#door-password", PASSWORD);
        browser.click("#door-go");
        browser.wait(
            "the owner",
            &format!("!{LOGIN_OPEN} && {}", has_role("owner")),
        );
        browser.resize(360, 740);
        browser.capture_page("owner-phone", Some(740));
        // Rejected requests also have HTTP status 401, which the console logs.
        let console_errors = browser.console_errors();
        assert!(
            console_errors.iter().all(|it| it.contains("401")),
            "{console_errors:?}"
        );
    });
}

#[test]
fn private_ring_shows_only_login_to_visitors() {
    exclusive(|| {
        set_up_lan();
        let mut ring = Ring::on_interface("lan0", "attic", Some(KEY));
        let browser = Browser::start();
        browser.open("https://10.0.0.1:38400/presentation");
        browser.wait("a visitor", &has_role("read only"));
        claim(&browser, &mut ring);
        browser.go("access");
        browser.click("#private-switch");
        browser.capture_viewport("private-question");
        browser.click("#sure-go");
        browser.wait_for_text("#private-state", "On:");
        assert!(put(&browser)["result"].is_object());
        browser.capture_page("private", Some(700));

        browser.click("#account-leave");
        let locked = "document.getElementById('locked')?.checkVisibility() && \
                      document.getElementById('reader-act').checkVisibility()";
        browser.wait("the login page", locked);
        assert!(!browser.text("body").contains("lamp"));
        browser.capture_page("private-locked", Some(400));
        browser.click("#reader-act");
        browser.wait("the login", LOGIN_OPEN);
        browser.fill("#door-password", PASSWORD);
        browser.click("#door-go");
        browser.go("data");
        browser.wait_for_text("#items", "lamp");
        browser.go("access");
        browser.click("#private-switch");
        browser.click("#sure-go");
        browser.wait_for_text("#private-state", "anybody can see");
    });
}

/// Claims a board over loopback, with the request that the page sends.
fn claim_locally(ring: &mut Ring) {
    let body = json!({"code": claim_code(ring), "password": PASSWORD}).to_string();
    let client = ring.board(0).client();
    let answer = client.send_json("POST", "/presentation/claim", body.as_bytes());
    let answer = answer.expect("an answer");
    assert_eq!(answer.status, 200, "{answer:?}");
}

#[test]
fn first_password_confirms_the_ring_and_works_on_any_board() {
    exclusive(|| {
        let mut ring = Ring::of(&["attic", "cellar", "kitchen"]);
        claim_locally(&mut ring);
        let browser = Browser::start();
        browser.open(&ring.board(1).page());
        let known = "document.getElementById('reader-act').innerText === 'Log in'";
        browser.wait("the owner is known here", known);
        browser.click("#reader-act");
        browser.wait("the door", LOGIN_OPEN);
        browser.fill("#door-password", PASSWORD);
        browser.click("#door-go");
        browser.wait(
            "the owner",
            &format!("!{LOGIN_OPEN} && {}", has_role("owner")),
        );
        browser.wait("no banner", "document.getElementById('banner').hidden");
        for index in 0..3 {
            until("the board is keyed", DEADLINE, || {
                let state = ring.board(index).call("get_key_state", json!({}));
                match state {
                    Ok(state) if state["access"] == "keyed" => Ok(()),
                    other => Err(format!("{other:?}")),
                }
            });
        }
        browser.assert_console_clean();
    });
}

/// A claimed board with a cluster key, and a second board that requests to join it.
fn claimed_ring_with_newcomer() -> Ring {
    let mut ring = Ring::on_interface("lo", "attic", Some(KEY));
    claim_locally(&mut ring);
    ring.add("newcomer");
    ring
}

#[test]
fn join_request_is_accepted_from_page() {
    exclusive(|| {
        let mut ring = claimed_ring_with_newcomer();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        let has_request = "document.getElementById('banner').innerText.includes('newcomer asks')";
        browser.wait("it asks", has_request);
        assert_eq!(ring.board(0).nodes().expect("it answers").len(), 1);
        browser.capture_page("asks", Some(600));
        browser.click("#banner button");
        browser.wait("the question", "document.getElementById('sure').open");
        browser.click("#sure-go");
        let shown = "document.querySelectorAll('#cards .card').length === 2";
        browser.wait("it is in", shown);
        browser.wait("nobody asks", "document.getElementById('banner').hidden");
        ring.settle(2);
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn join_request_is_refused_from_page() {
    exclusive(|| {
        let mut ring = claimed_ring_with_newcomer();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        let has_request = "document.getElementById('banner').innerText.includes('newcomer asks')";
        browser.wait("it asks", has_request);
        browser.click("#banner button:nth-of-type(2)");
        let refuse = "document.getElementById('sure-go').innerText === 'Refuse'";
        browser.wait("the question", refuse);
        browser.click("#sure-go");
        browser.wait("nobody asks", &format!("!{has_request}"));
        // The refused board stays hidden after a reload.
        browser.open(&ring.board(0).page());
        browser.wait("who may write", CAN_WRITE);
        assert_eq!(browser.run(&format!("return {has_request}")), false);
        assert_eq!(ring.board(0).nodes().expect("it answers").len(), 1);
        browser.assert_console_clean();
    });
}

#[test]
fn join_code_from_page_admits_board() {
    exclusive(|| {
        let mut ring = claimed_ring_with_newcomer();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        let banner = "document.getElementById('banner').innerText";
        browser.wait("the offer", &format!("{banner}.includes('asks to join')"));
        browser.click("#banner button");
        browser.wait("the question", "document.getElementById('sure').open");
        browser.click("#sure-other");
        browser.click("#sure-go");
        let shown = format!("/Join code \\d{{4}}-\\d{{4}}: on the new board/.test({banner})");
        browser.wait("the code", &shown);
        browser.capture_page("join-code", Some(600));
        let code = browser.run(&format!("return {banner}.match(/\\d{{4}}-\\d{{4}}/)[0]"));
        let entered = ring.board(1).call("enter_join_code", json!({"code": code}));
        assert_eq!(entered.expect("it is in")["access"], "keyed");
        let shown = "document.querySelectorAll('#cards .card').length === 2";
        browser.wait("it is in", shown);
        browser.wait("nobody asks", "document.getElementById('banner').hidden");
        ring.settle(2);
        browser.assert_console_clean();
    });
}

#[test]
fn unconfirmed_ring_shows_banner() {
    exclusive(|| {
        let mut ring = Ring::of(&["attic"]);
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        let banner = "document.getElementById('banner').innerText";
        browser.wait(
            "the banner",
            &format!("{banner}.includes('no owner yet, so everyone on this network')"),
        );
        browser.wait("it is on the board itself", &has_role("may write"));
        browser.capture_page("provisional", Some(600));
        browser.assert_console_clean();
    });
}

#[test]
fn open_ring_shows_red_banner_with_and_without_scripts() {
    exclusive(|| {
        let mut ring = Ring::open("attic");
        let message = "This ring is open: anyone who can reach it can change everything in it.";
        let answer = ring.board(0).client().get("/presentation");
        let document = answer.expect("it answers").body;
        let row = format!("<div data-tone=\"bad\"><p>{message}</p></div>");
        assert!(document.contains(&row), "the document says so: {document}");
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        let banner = "document.getElementById('banner')";
        browser.wait(
            "the way out",
            &format!("{banner}.innerText.includes('open = true')"),
        );
        browser.wait(
            "what it is",
            &format!("{banner}.innerText.includes({message:?})"),
        );
        let red = "const row = document.querySelector('#banner > div'); \
            const [r, g, b] = getComputedStyle(row.firstChild).color.match(/\\d+/g).map(Number); \
            return row.checkVisibility() && r > g + 60 && r > b + 60 \
                && !row.querySelector('button')";
        assert_eq!(
            browser.run(red),
            json!(true),
            "it is red, and cannot be confirmed away"
        );
        browser.capture_page("open", Some(600));
        browser.assert_console_clean();
    });
}

#[test]
fn startup_problem_shows_banner_with_and_without_scripts() {
    exclusive(|| {
        let mut ring = Ring::tolerant("attic", "\nport = \"<b>\"\n");
        let message = "config.toml, line 2: port = \"<b>\" is not valid";
        let answer = ring.board(0).client().get("/presentation");
        let document = answer.expect("it answers").body;
        let escaped = message.replace('<', "&lt;").replace('>', "&gt;");
        let escaped = escaped.replace('"', "&quot;");
        assert!(
            document.contains(&escaped),
            "the document says so: {document}"
        );
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait("it is on the board itself", &has_role("may write"));
        let row = "document.querySelector('#banner > div[data-tone=bad]')";
        browser.wait(
            "the banner",
            &format!("{row}.checkVisibility() && {row}.innerText.includes({message:?})"),
        );
        let listed = "document.getElementById('health-wrong').innerText";
        browser.wait("it is wrong", &format!("{listed}.includes({message:?})"));
        browser.capture_page("problems", Some(600));
        browser.assert_console_clean();
    });
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn removed_board_is_not_offered_as_a_ring_to_join() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "attic"]);
        until("the ring is confirmed", DEADLINE, || {
            let confirmed = ring.board(0).call("confirm_cluster", json!({}));
            confirmed.map_err(|it| it.to_string())
        });
        ring.board(1).kill();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait_for_text("#banner", "attic is offline");
        browser.click("#banner summary");
        browser.click("#banner details button");
        browser.wait_for_text("#sure-title", "Remove attic?");
        browser.click("#sure-go");
        browser.wait_for_text("#banner", "attic was removed");
        // The page looks for other rings every four seconds.
        roundel_test_support::wait::holds("no offer", DEADLINE / 3, DEADLINE / 30, || {
            let text = browser.text("#banner");
            (!text.contains("Join them")).then_some(()).ok_or(text)
        });
    });
}

#[test]
fn first_password_names_the_offline_board_that_it_leaves_out() {
    exclusive(|| {
        let mut ring = Ring::of(&["calm-heron", "attic"]);
        ring.board(1).kill();
        let browser = Browser::start();
        browser.open(&ring.board(0).page());
        browser.wait_for_text("#banner", "attic is offline");
        browser.click("#reader-act");
        browser.wait_for_text("#door-boards", "Offline, and so not included: attic.");
        browser.fill("#door-code", &claim_code(&mut ring));
        for field in ["#door-new", "#door-again"] {
            browser.fill(field, PASSWORD);
        }
        browser.click("#door-go");
        browser.wait_for_text("#banner", "attic was removed");
    });
}
