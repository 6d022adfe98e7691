//! Tokens and webhooks that one board creates, used from another host at the other boards.

use std::time::Duration;

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;

/// Waits until the output of curl on the lab's last host contains `expected`.
fn wait_for_answer(lab: &Lab, arguments: &[&str], expected: &str) {
    wait::until(expected, Duration::from_secs(20), || {
        let arguments = [&["-sk", "--max-time", "5"], arguments].concat();
        let output = lab.board(2).output("curl", &arguments);
        output.contains(expected).then_some(()).ok_or(output)
    });
}

fn create_hook(node: &Node) -> String {
    let made = node.call("create_hook", json!({"name": "sensor", "key": "t"}));
    made.unwrap()["path"].as_str().unwrap().to_owned()
}

#[test]
fn revoked_token_and_webhook_stop_working_on_every_board() {
    let lab = Lab::new(ROUNDEL, "revoke-token", 3);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..2);
    let made = nodes[0].call("create_token", json!({"name": "laptop", "scope": "write"}));
    let bearer = format!(
        "Authorization: Bearer {}",
        made.unwrap()["token"].as_str().unwrap()
    );
    let at = nodes[1].endpoint();
    let hook = format!("http://{at}{}?value=1", create_hook(&nodes[0]));
    let put = [
        "-X",
        "PUT",
        "-d",
        "1",
        "-H",
        &bearer,
        &format!("https://{at}/kv/a"),
    ];
    wait_for_answer(&lab, &put, "\"acks\"");
    wait_for_answer(&lab, &[&hook], "ok\n");

    // The second board misses the revocation, and learns of it when it returns.
    lab.partition(&[&[0], &[1, 2]]);
    for (method, name) in [("revoke_token", "laptop"), ("revoke_hook", "sensor")] {
        nodes[0].call(method, json!({ "name": name })).unwrap();
    }
    lab.heal();
    wait_for_answer(&lab, &put, "has been revoked");
    wait_for_answer(&lab, &[&hook], "no such webhook");
}

#[test]
fn webhook_serves_only_the_lan_and_returns_no_data() {
    let lab = Lab::new(ROUNDEL, "hook-lan", 3);
    give_key(&lab, 0, 1);
    let nodes = ring::form(&lab, 0..1);
    let hook = format!("http://{}{}", nodes[0].endpoint(), create_hook(&nodes[0]));
    nodes[0].call("set_private", json!({"on": true})).unwrap();
    wait_for_answer(&lab, &[&format!("{hook}?value=near")], "ok\n");

    // An address beyond the LAN, as if a router forwarded the port.
    lab.board(2).ip("address add 203.0.113.9/32 dev eth0");
    let route = format!("route add 203.0.113.9 via {}", lab.board(2).address());
    lab.board(0).ip(&route);
    let far = ["--interface", "203.0.113.9", &format!("{hook}?value=far")];
    wait_for_answer(&lab, &far, "from this board's LAN");
    assert_eq!(nodes[0].get("t").unwrap(), "near");
}
