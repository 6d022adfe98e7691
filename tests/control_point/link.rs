//! A strict third-party control point on another host uses a ring with an owner through a link.

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Board, Lab, ring};
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::action::{BUCKET, call};
use crate::client::{BackgroundProgram, TIMEOUT, upnp_client};
use crate::event::event_values;

/// Forms a ring with an owner on the first two hosts. The control points run on the third.
pub fn owned_ring(lab: &Lab) -> Vec<Node<'_>> {
    let nodes = ring::form(lab, 0..2);
    until("the ring has an owner", TIMEOUT, || {
        let made = nodes[0].call("create_token", json!({"name": "a", "scope": "read"}));
        made.map_err(|error| format!("{error:?}"))
    });
    nodes
}

/// Creates a link at the first board, and returns its URL at the second.
pub fn create_link(lab: &Lab, nodes: &[Node], scope: &str, prefix: &str) -> String {
    let params = json!({"name": scope, "scope": scope, "prefix": prefix});
    let made = nodes[0].call("create_link", params).unwrap();
    let path = made["path"].as_str().unwrap();
    let url = format!("http://{}{path}", nodes[1].endpoint());
    wait_for_answer(lab, &[&url], "<UDN>");
    url
}

/// Waits until the output of curl contains `expected`, and returns it.
fn wait_for_answer(lab: &Lab, arguments: &[&str], expected: &str) -> String {
    until(expected, TIMEOUT, || {
        let arguments = [&["-si", "--max-time", "5"], arguments].concat();
        match lab.board(2).output("curl", &arguments) {
            output if output.contains(expected) => Ok(output),
            output => Err(output),
        }
    })
}

/// Subscribes to `Bucket`, and waits for the first event.
pub fn subscribe(lab: &Lab, name: &str, url: &str) -> BackgroundProgram {
    let arguments = ["--strict", "subscribe", url, BUCKET];
    let client = BackgroundProgram::start(lab, 2, name, &upnp_client(), &arguments);
    client.wait_until("the first event", |output| {
        !event_values(output, "ItemCount").is_empty()
    });
    client
}

/// Calls an action of `Bucket`. `line` has its name and its arguments.
pub fn act(lab: &Lab, url: &str, line: &str) -> Result<Value, String> {
    act_on(lab.board(2), url, line)
}

/// The same, from any host.
pub fn act_on(host: &Board, url: &str, line: &str) -> Result<Value, String> {
    let words = Vec::from_iter(line.split(' '));
    let action = format!("{BUCKET}/{}", words[0]);
    call(host, url, &action, &words[1..])
}

#[test]
fn link_reaches_only_its_prefix_and_only_from_the_lan() {
    let lab = Lab::new(ROUNDEL, "cp-link", 3);
    let nodes = owned_ring(&lab);
    let [read, write] = ["read", "write"].map(|it| create_link(&lab, &nodes, it, "lamp/"));
    let put = |key| format!("Put Key={key} Value=1 ValueBytes= Consistency=all");
    let get = |key| format!("Get Key={key} Consistency=quorum");
    let scan = |prefix| format!("ScanItems Prefix={prefix} After= Limit=0");
    act(&lab, &write, &put("lamp/hall")).unwrap();
    assert_eq!(act(&lab, &read, &get("lamp/hall")).unwrap()["Value"], "1");
    let items = act(&lab, &read, &scan("lamp/")).unwrap()["Items"].to_string();
    assert!(items.contains("lamp/hall"), "{items}");
    for (url, line) in [
        (&read, put("lamp/hall")),
        (&write, put("door")),
        (&write, get("door")),
        (&write, scan("")),
    ] {
        let output = act(&lab, url, &line).unwrap_err();
        assert!(output.contains("606 (this link has the scope"), "{output}");
    }

    let udn = |url: &str| {
        let description = wait_for_answer(&lab, &[url], "<UDN>");
        assert_eq!(description.matches("<service>").count(), 1);
        description.split("UDN>").nth(1).unwrap().to_owned()
    };
    let [first, second] = [0, 1].map(|at| nodes[at].endpoint().to_string());
    assert_eq!(udn(&read), udn(&read.replace(&second, &first)));
    assert_ne!(udn(&read), udn(&write));
    let ring = write.replace("description.xml", "service/ring/control");
    wait_for_answer(&lab, &["-d", "", &ring], "only the service Bucket");
    wait_for_answer(&lab, &["-H", "Via: 1.1 proxy", &read], "through a proxy");

    // An address beyond the LAN, as if a router forwarded the port.
    lab.board(2).ip("address add 203.0.113.9/32 dev eth0");
    let route = format!("route add 203.0.113.9 via {}", lab.board(2).address());
    lab.board(1).ip(&route);
    let far = ["--interface", "203.0.113.9", &read];
    wait_for_answer(&lab, &far, "from this board's LAN");

    wait_for_answer(
        &lab,
        &[&format!("{write}?[1-400]")],
        "429 Too Many Requests",
    );
    wait_for_answer(&lab, &[&read], "200 OK");

    let secret = write.split('/').nth(4).unwrap();
    let shown = ["get_credentials", "export_program", "get_node_events"]
        .map(|method| nodes[1].call(method, json!({})).unwrap().to_string());
    let logs = nodes.iter().map(|node| node.log());
    assert!(!logs.chain(shown).any(|text| text.contains(secret)));

    nodes[0].call("set_private", json!({"on": true})).unwrap();
    wait_for_answer(&lab, &[&read], "this ring is private");
    let local = nodes[1].board().output("curl", &["-s", &read]);
    assert!(local.contains("this ring is private"), "{local}");
}

#[test]
fn revocation_ends_a_link_and_its_subscriptions() {
    let lab = Lab::new(ROUNDEL, "cp-revoke", 3);
    let mut nodes = owned_ring(&lab);
    let [kept, revoked] = ["read", "write"].map(|it| create_link(&lab, &nodes, it, "lamp/"));
    let clients = [("kept", &kept), ("revoked", &revoked)].map(|it| subscribe(&lab, it.0, it.1));
    let name = json!({"name": "write"});
    nodes[0].call("revoke_link", name).unwrap();
    wait_for_answer(&lab, &[&revoked], "no such link");
    let before = clients[1].output();
    for key in ["lamp/a", "lamp/b"] {
        let count = event_values(&clients[0].output(), "ItemCount").len();
        nodes[0].put(key, "on").unwrap();
        clients[0].wait_until("the other link gets an event", |output| {
            event_values(output, "ItemCount").len() > count
        });
    }
    assert_eq!(clients[1].output(), before);
    assert!(nodes[1].terminate().success(), "no subscription delays it");
}

#[test]
fn control_point_that_never_cancels_is_not_locked_out() {
    let lab = Lab::new(ROUNDEL, "cp-ninth", 3);
    let node = Node::start(&lab, 0);
    let url = crate::client::location(&node);
    for run in 0..3 {
        let (name, arguments) = (format!("run-{run}"), ["--strict", "subscribe", &url, "*"]);
        let client = BackgroundProgram::start(&lab, 2, &name, &upnp_client(), &arguments);
        client.wait_until("an event of each service", |output| {
            let mut variables = ["MemberCount", "State", "ItemCount", "Port"].iter();
            variables.all(|it| !event_values(output, it).is_empty())
        });
    }
}
