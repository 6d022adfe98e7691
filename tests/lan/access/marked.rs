//! Plants marked values, files and names, and searches every response that a guest, another subnet
//! and another local account can get, in every state of a board.
//!
//! The requests name the key `alarm` and the file `photos/a.jpg`, but never a mark. The same search
//! finds every mark for the owner, which shows that it can fail.

use std::collections::BTreeSet;
use std::fs;
use std::io::Write;
use std::net::SocketAddr;
use std::time::Duration;

use nix::unistd::{Uid, setfsuid};
use roundel::base::access::Scope;
use roundel::service::method::{Method, Takes};
use roundel_test_support::lab::netns::Agent;
use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use super::Caller;
use super::transport::{Route, Transport, connect, send};
use crate::ROUNDEL;
use crate::ownership::{access_of, wait_for_access};

const MARKS: [&str; 6] = [
    "marked-value",
    "marked-strong",
    "marked-key",
    "marked-content",
    "marked-file",
    "marked-bucket",
];
/// "marked-strong" in etcd's base64, as a JSON string.
const ENCODED_STRONG: &str = "Im1hcmtlZC1zdHJvbmci";
const BUCKET_SERVICE: &str = "urn:roundel-org:service:Bucket:1";

const PATHS: [&str; 15] = [
    "/kv/",
    "/kv/alarm",
    "/kv/strong/alarm",
    "/kv/?prefix=a",
    "/kv/?prefix=public/&after=a",
    "/kv/public/../alarm",
    "/crdt/delta",
    "/files/photos/a.jpg",
    "/files/photos?zip=",
    "/files/photos/a.jpg?as_of=1s",
    "/dav/photos/a.jpg",
    "/media/description.xml",
    "/presentation",
    "/metrics",
    "/healthz",
];
const ETCD_CALLS: [(&str, &str); 3] = [
    ("kv/range", r#"{"key": "YWxhcm0="}"#),
    ("kv/range", r#"{"key": "AA==", "range_end": "AA=="}"#),
    (
        "kv/txn",
        r#"{"failure": [], "success": [{"request_range": {"key": "YWxhcm0="}}]}"#,
    ),
];
const ACTIONS: [(&str, &str); 3] = [
    ("Get", "<Key>alarm</Key><Consistency>one</Consistency>"),
    (
        "ScanItems",
        "<Prefix></Prefix><After></After><Limit>100</Limit>",
    ),
    (
        "ListItems",
        "<Prefix></Prefix><After></After><Limit>100</Limit>",
    ),
];

fn plant(node: &Node<'_>) {
    let call = |method, params| node.call(method, params).expect(method);
    for (key, value) in [
        ("alarm", "marked-value"),
        ("strong/alarm", "marked-strong"),
        ("marked-key", "1"),
        ("public/lamp", "on"),
    ] {
        call("put", json!({"key": key, "value": value}));
    }
    for (bucket, key) in [
        ("photos", "a.jpg"),
        ("photos", "marked-file"),
        ("marked-bucket", "b"),
    ] {
        call(
            "put_object",
            json!({"bucket": bucket, "key": key, "text": "marked-content"}),
        );
    }
    call(
        "set_registry",
        json!({"key": "alarm", "value": "marked-value"}),
    );
    let code = "function peek() { return ring.get('alarm'); }";
    call(
        "set_method",
        json!({"name": "peek", "code": code, "scope": "read"}),
    );
    call(
        "set_alias",
        json!({"name": "glance", "method": "get", "defaults": {"key": "alarm"}}),
    );
}

/// Returns the parameters with which a method is tried: those of each set that it takes.
fn params_of(method: &Method) -> BTreeSet<String> {
    let sets = [
        json!({}),
        json!({"key": "alarm", "prefix": "", "consistency": "one"}),
        json!({"key": "strong/alarm", "prefix": "strong/", "wait_s": 0}),
        json!({"key": "a.jpg", "bucket": "photos", "encoding": "text"}),
    ];
    let takes = |name: &str| match method.takes() {
        Takes::Params(all) => all.iter().any(|it| it.name == name),
        Takes::Anything => false,
    };
    let own = |mut set: Value| {
        set.as_object_mut().unwrap().retain(|name, _| takes(name));
        set.to_string()
    };
    sets.map(own).into()
}

/// Returns batches of all reading calls: plain, as a dry run, and forwarded to every board.
fn batches() -> Vec<String> {
    let table = roundel::node::method_table();
    let reading = table.methods().iter().filter(|it| it.scope == Scope::Read);
    let calls = reading.flat_map(|it| params_of(it).into_iter().map(|params| (it.name, params)));
    let calls = calls.chain(["peek", "glance"].map(|name| (name, "{}".to_owned())));
    let requests = Vec::from_iter(calls.flat_map(|(name, params)| {
        ["", r#","dry":true"#, r#","dest":"*""#].map(|extra| {
            format!(r#"{{"jsonrpc":"2.0","id":1,"method":"{name}","params":{params}{extra}}}"#)
        })
    }));
    Vec::from_iter(requests.chunks(16).map(|it| format!("[{}]", it.join(","))))
}

/// Returns the start of a response that does not end.
fn listen(from: &Agent, to: SocketAddr, start: &'static str, body: &'static str) -> String {
    from.run(move || {
        let (mut socket, length) = (connect(to, false), body.len());
        let head = format!("{start} HTTP/1.1\r\nHost: {to}\r\nContent-Length: {length}\r\n\r\n");
        socket.write_all((head + body).as_bytes()).unwrap();
        let (mut text, mut buffer) = (String::new(), [0; 65_536]);
        let ends = ["event: health", "\"events\"", "\"canceled\"", "\"error\""];
        while !ends.iter().any(|it| text.contains(it)) {
            match socket.read(&mut buffer) {
                Ok(count @ 1..) => text += &String::from_utf8_lossy(&buffer[..count]),
                _ => break,
            }
        }
        text
    })
}

/// Returns the marks in all responses that a client gets from a board. Datagrams from
/// another subnet get none.
fn search(from: &Agent, to: SocketAddr, is_on_link: bool) -> BTreeSet<&'static str> {
    let route = |transport| Route {
        column: "",
        transport,
        to,
    };
    let (tcp, udp) = (route(Transport::Tcp), route(Transport::Udp));
    let mut caller = Caller::anonymous(from, &tcp);
    let mut all = String::new();
    for batch in batches() {
        all += &caller.request("POST", "/rpc", &batch).1;
    }
    for path in PATHS {
        all += &caller.request("GET", path, "").1;
    }
    for path in ["/dav/", "/dav/photos/"] {
        all += &caller
            .request_with("PROPFIND", path, vec![("Depth", "1".into())], "")
            .1;
    }
    for (path, body) in ETCD_CALLS {
        all += &caller.request("POST", &format!("/v3/{path}"), body).1;
    }
    for (action, arguments) in ACTIONS {
        let mut head = caller.head("POST", "/service/bucket/control");
        head.content_type = "text/xml";
        head.fields
            .push(("SOAPAction", format!("\"{BUCKET_SERVICE}#{action}\"")));
        let body = format!(
            "<s:Envelope xmlns:s=\"http://schemas.xmlsoap.org/soap/envelope/\"><s:Body>\
             <u:{action} xmlns:u=\"{BUCKET_SERVICE}\">{arguments}</u:{action}>\
             </s:Body></s:Envelope>"
        );
        all += &send(from, &tcp, &head, &body);
    }
    all += &caller
        .request(
            "POST",
            "/chord",
            r#"{"method": "get", "params": {"key": "alarm"}}"#,
        )
        .1;
    if is_on_link {
        all += &Caller::anonymous(from, &udp)
            .request("GET", "/kv/alarm", "")
            .1;
    }
    all += &listen(from, to, "GET /presentation/events", "");
    let watch = r#"{"create_request": {"key": "YWxhcm0=", "start_revision": 1}}"#;
    all += &listen(from, to, "POST /v3/watch", watch);
    let all = all.replace(ENCODED_STRONG, "marked-strong");
    MARKS.into_iter().filter(|it| all.contains(it)).collect()
}

/// A guest on the LAN, a host in another subnet, and another account on the first board.
struct Outsiders<'a> {
    lab: &'a Lab,
    account: Agent,
}

impl<'a> Outsiders<'a> {
    fn new(lab: &'a Lab) -> Self {
        let distant =
            "addr flush dev eth0\naddr add 192.0.2.9/24 dev eth0\nroute add default dev eth0\n";
        lab.board(3).ip(distant);
        lab.board(0).ip("route add 192.0.2.0/24 dev eth0\n");
        let account = lab.board(0).spawn_agent();
        // A socket belongs to the user that its thread is for the file system.
        account.run(|| setfsuid(Uid::from_raw(65_534)));
        Outsiders { lab, account }
    }

    /// Asserts that none of them gets a mark, or removes the key or the file.
    fn assert_kept_out(&self, state: &str, node: &Node<'_>) {
        let (lan, own) = (
            node.endpoint(),
            SocketAddr::from(([127, 0, 0, 1], node.endpoint().port())),
        );
        for (who, from, to) in [
            ("a guest", self.lab.board(2).agent(), lan),
            ("another subnet", self.lab.board(3).agent(), lan),
            ("another account", &self.account, own),
        ] {
            assert_eq!(
                search(from, to, who != "another subnet"),
                BTreeSet::new(),
                "{who}, {state}"
            );
            let route = Route {
                column: "",
                transport: Transport::Tcp,
                to,
            };
            for path in ["/kv/alarm", "/files/photos/a.jpg", "/dav/photos/a.jpg"] {
                let (status, body) = Caller::anonymous(from, &route).request("DELETE", path, "");
                // A board that is cut off lets a drive try again, since its key may be new.
                let is_refused = status == 401 || (status == 503 && body.contains("this S3 key"));
                assert!(is_refused, "{who}, {state}: {path}: {status} {body}");
            }
        }
    }
}

fn assert_owner_finds_all(node: &Node<'_>) {
    wait::until("the owner finds all", Duration::from_secs(60), || {
        let found = search(node.board().agent(), node.endpoint(), true);
        (found == MARKS.into())
            .then_some(())
            .ok_or(format!("{found:?}"))
    });
}

#[test]
fn outsiders_find_no_mark_in_any_state_of_a_ring() {
    let lab = Lab::in_memory(ROUNDEL, "marked", 4);
    let outsiders = Outsiders::new(&lab);
    let mut nodes = ring::form(&lab, 0..2);
    let keyring = |board: usize| lab.directory().join(format!("data{}/keyring", board + 1));
    let unconfirmed = [0, 1].map(|board| fs::read(keyring(board)).unwrap());
    plant(&nodes[0]);
    assert_owner_finds_all(&nodes[0]);
    outsiders.assert_kept_out("after the first bucket", &nodes[0]);
    nodes[0].call("set_private", json!([true])).unwrap();
    outsiders.assert_kept_out("private", &nodes[0]);

    // An earlier release left files without an owner, and one board is not back yet.
    nodes.iter_mut().for_each(|node| node.kill());
    (0..2).for_each(|board| fs::write(keyring(board), &unconfirmed[board]).unwrap());
    nodes[0] = Node::start(&lab, 0);
    wait_for_access(&nodes[..1], "closed");
    outsiders.assert_kept_out("updated, with a board offline", &nodes[0]);
    nodes[1] = Node::start(&lab, 1);
    wait_for_access(&nodes, "keyed");
    // The strong keys need a leader before the restarted board has them again.
    assert_owner_finds_all(&nodes[0]);

    nodes[1].call("revoke_node", json!([nodes[0].id])).unwrap();
    wait::until_true("it is out", Duration::from_secs(60), || {
        nodes[0].call("get_node_state", json!({})).unwrap()["activity"] == "out"
    });
    outsiders.assert_kept_out("revoked", &nodes[0]);
    nodes[0].call("ask_to_join", json!({})).unwrap();
    wait::until_true("it has a new id", Duration::from_secs(60), || {
        // Otherwise it waits ten minutes for its old ring, and serves nobody.
        let _ = nodes[0].call("check_data", json!({"action": "resume"}));
        let state = nodes[0].call("get_node_state", json!({}));
        state.is_ok_and(|it| it["hash"] != nodes[0].id && it["state"] == "active")
    });
    outsiders.assert_kept_out("reset, and waiting", &nodes[0]);
    assert_eq!(access_of(&nodes[0]), "closed");
    assert_owner_finds_all(&nodes[0]);
}

#[test]
fn outsiders_find_no_mark_on_a_board_that_waits_to_join_another_ring() {
    let lab = Lab::in_memory(ROUNDEL, "marked-join", 4);
    let outsiders = Outsiders::new(&lab);
    let mut nodes = ring::form(&lab, 0..1);
    plant(&nodes[0]);
    nodes.push(Node::start(&lab, 1));
    nodes[0].call("ask_to_join", json!({})).unwrap();
    outsiders.assert_kept_out("waiting", &nodes[0]);
    nodes[0].kill();
    nodes[0] = Node::start(&lab, 0);
    outsiders.assert_kept_out("waiting, after a power cut", &nodes[0]);
    assert_eq!(
        nodes.iter().map(access_of).collect::<Vec<_>>(),
        ["closed", "provisional"]
    );

    // The ring that accepts it has no owner, and gets one with the board's data. By now the board
    // has been closed for long enough to confirm itself, which must wait until it is a member.
    std::thread::sleep(Duration::from_secs(4));
    nodes[1].call("accept_node", json!([nodes[0].id])).unwrap();
    ring::wait_for_ring(&nodes, Duration::from_secs(60));
    wait_for_access(&nodes, "keyed");
    outsiders.assert_kept_out("accepted", &nodes[0]);
    assert_owner_finds_all(&nodes[0]);
}
