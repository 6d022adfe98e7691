//! Invitations, the site port, and what an owner is told when no link can be made.

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::ring::UNAVAILABLE;
use roundel_test_support::lab::router::Internet;
use serde_json::{Value, json};

use super::home::{Home, SITE_PORT, assert_error, until};
use crate::ROUNDEL;

const INVALID_PARAMS: i64 = -32_602;

#[test]
fn site_port_is_open_only_for_invited_sites_and_an_invitation_works_once() {
    let internet = Internet::new(ROUNDEL, "site-pairing");
    let labs = [("home", 2), ("aunt", 1), ("uncle", 1)];
    let labs = labs.map(|(name, boards)| Home::lab(&format!("site-pairing-{name}"), boards));
    let home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    let uncle = Home::start(&internet, &labs[2], "uncle", 3);
    assert!(!home.nodes.iter().any(listens));

    let invitation = home.invite("aunt");
    wait_for_listeners(&home, true);
    let add = |guest: &Home, text: &Value| guest.try_call("add_site", json!({"invitation": text}));
    assert_error(add(&aunt, &invitation), UNAVAILABLE, &SITE_PORT.to_string());
    home.forward_site_port();
    let text = invitation.as_str().unwrap();
    for mistyped in mistype(text) {
        assert_error(add(&aunt, &json!(mistyped)), INVALID_PARAMS, "mistyped");
    }
    assert_eq!(aunt.call("get_sites", json!({}))["sites"], json!([]));

    // The failures have not used up the invitation, and a mail program may wrap it.
    let wrapped = format!(" {}\r\n {}\n", &text[..40], &text[40..]);
    aunt.accept(&home, &json!(wrapped));
    assert!(!aunt.nodes.iter().any(listens));
    assert_error(add(&uncle, &invitation), INVALID_PARAMS, "used");
    let withdrawn = home.invite("uncle");
    home.call("remove_site", json!({"name": "uncle"}));
    assert_error(add(&uncle, &withdrawn), INVALID_PARAMS, "withdrawn");
    assert_eq!(uncle.call("get_sites", json!({}))["sites"], json!([]));

    home.call("remove_site", json!({"name": "aunt"}));
    aunt.wait_for_site("home", |site| site["linked"] == false);
    wait_for_listeners(&home, false);
}

#[test]
fn invitation_works_if_the_port_opens_just_after_it_is_used() {
    let internet = Internet::new(ROUNDEL, "site-late");
    let labs = ["site-late-home", "site-late-aunt"].map(|test| Home::lab(test, 1));
    let home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    let invitation = home.invite("aunt");
    let refuse_first = format!(
        "add table ip late; add chain ip late input {{ type filter hook input priority 0; }}; \
         add rule ip late input tcp dport {SITE_PORT} numgen inc mod 1000000 0 counter \
         reject with tcp reset"
    );
    let board = home.nodes[0].board();
    board.output("nft", &[&refuse_first]);
    aunt.accept(&home, &invitation);
    assert!(
        board
            .output("nft", &["list ruleset"])
            .contains("packets 1 ")
    );
}

#[test]
fn status_names_the_port_to_forward_when_a_link_cannot_be_made() {
    let internet = Internet::new(ROUNDEL, "site-status");
    let labs = ["site-status-home", "site-status-aunt"].map(|test| Home::lab(test, 1));
    let mut home = Home::start(&internet, &labs[0], "home", 1);
    let aunt = Home::start(&internet, &labs[1], "aunt", 2);
    home.forward_site_port();
    home.pair(&aunt);

    home.router.remove_forwards();
    assert!(home.nodes[0].terminate().success());
    home.nodes[0] = Node::start(&labs[0], 0);
    let port = SITE_PORT.to_string();
    home.wait_for_problem(&["aunt", &port]);
    aunt.wait_for_problem(&["home", &port]);
}

/// Returns the invitation with a wrong character, with a missing one, and without its end.
fn mistype(text: &str) -> [String; 3] {
    let (start, end) = text.split_at(text.len() / 2);
    let wrong = if end.starts_with('A') { 'B' } else { 'A' };
    [
        format!("{start}{wrong}{}", &end[1..]),
        format!("{start}{}", &end[1..]),
        start.to_owned(),
    ]
}

/// Returns whether the board's host has a listener on the site port.
fn listens(node: &Node) -> bool {
    let sockets = node.board().output("ss", &["-Hltn"]);
    let has_port = |port: u16| sockets.contains(&format!(":{port} "));
    assert!(has_port(node.endpoint().port()), "{sockets}");
    has_port(SITE_PORT)
}

fn wait_for_listeners(home: &Home, expected: bool) {
    for node in &home.nodes {
        until(&format!("listening on the site port is {expected}"), || {
            let is_reached = listens(node) == expected;
            is_reached.then_some(()).ok_or_else(|| node.name.clone())
        });
    }
}
