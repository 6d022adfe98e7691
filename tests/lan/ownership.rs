//! A ring is private without a setting: its first password, bucket or secret gives it an owner, and
//! it then shows the LAN only what is published.

use std::fs;
use std::time::Duration;

use roundel_test_support::lab::node::{Node, RpcError, call, leave_on_terminate};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::{namespace, process, wait};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::third_party::upnp_client;

const TIMEOUT: Duration = Duration::from_secs(60);
const UNAUTHORIZED: i64 = -32002;

pub fn access_of(node: &Node<'_>) -> String {
    let state = node.call("get_key_state", json!({})).expect("a state");
    state["access"].as_str().expect("a word").to_owned()
}

pub fn wait_for_access(nodes: &[Node<'_>], access: &str) {
    wait::until(access, TIMEOUT, || {
        let all = Vec::from_iter(nodes.iter().map(access_of));
        (all.iter().all(|it| it == access))
            .then_some(())
            .ok_or(format!("{all:?}"))
    });
}

/// Calls a method without credentials from another host.
fn as_guest(
    lab: &Lab,
    host: usize,
    node: &Node<'_>,
    method: &'static str,
    params: Value,
) -> Result<Value, RpcError> {
    let to = node.endpoint();
    lab.board(host)
        .agent()
        .run(move || call(to, method, params))
}

/// Runs a shell script on a host, for one board. Returns all that it prints.
fn shell(lab: &Lab, host: usize, node: &Node<'_>, script: &str) -> String {
    let mut shell = process::command("sh");
    let script = format!("roundel() {{ '{ROUNDEL}' \"$@\"; }}; exec 2>&1; {script}");
    shell.args(["-c", &script]).current_dir(lab.directory());
    shell.env(
        "XDG_CONFIG_HOME",
        lab.directory().join(format!("host{host}")),
    );
    shell.env("ROUNDEL_NODE", node.endpoint().to_string());
    namespace::text(&lab.board(host).agent().run(move || shell.output().unwrap()))
}

fn alerts(node: &Node<'_>) -> Vec<Value> {
    let health = node.call("get_health", json!({})).unwrap();
    health["alerts"].as_array().unwrap().clone()
}

fn wait_for_alert(node: &Node<'_>, code: &str, is_present: bool) -> Value {
    wait::until(code, TIMEOUT, || {
        let alert = alerts(node).into_iter().find(|it| it["code"] == code);
        (alert.is_some() == is_present)
            .then(|| alert.unwrap_or_default())
            .ok_or(String::new())
    })
}

fn wait_until_asking(ring: &Node<'_>, board: &Node<'_>) {
    wait::until_true("the board waits", TIMEOUT, || {
        ring.call("get_key_state", json!({})).unwrap()["asking"][0]["id"] == board.id
    });
}

#[test]
fn control_point_keeps_the_boards_the_health_and_public_keys_once_there_is_an_owner() {
    let lab = Lab::in_memory(ROUNDEL, "main-job", 5);
    let nodes = ring::form(&lab, 0..3);
    for key in ["alarm", "public/lamp"] {
        as_guest(
            &lab,
            3,
            &nodes[0],
            "put",
            json!([key, format!("value of {key}")]),
        )
        .unwrap();
    }
    let (host, client) = (lab.board(3), upnp_client());
    let bind = host.address().to_string();
    let found = host.output(&client, &["--timeout", "3", "search", "--bind", &bind]);
    let location = format!("http://{}/description.xml", nodes[1].endpoint());
    assert!(found.contains(&location), "{found}");
    let act = |action: &str| {
        let script = format!("{client} call-action {location} urn:roundel-org:service:{action}");
        shell(&lab, 3, &nodes[1], &script)
    };
    let get = |key: &str| act(&format!("Bucket:1/Get Key={key} Consistency=quorum"));
    assert!(get("alarm").contains("value of alarm"));

    let claim = "code=$(roundel key owner-code | grep -oE '[0-9A-Z]{4}(-[0-9A-Z]{4})+' | head -n 1)
        curl -s http://$ROUNDEL_NODE/presentation/claim -H 'Content-Type: application/json' \
            -d \"{\\\"code\\\": \\\"$code\\\", \\\"password\\\": \\\"a long password\\\"}\"
        echo photo | roundel cp - ring:photos/a.jpg && echo stored";
    let output = shell(&lab, 0, &nodes[0], claim);
    assert!(
        output.contains(r#""access":"keyed""#) && output.contains("stored"),
        "{output}"
    );
    wait_for_access(&nodes, "keyed");

    let boards = act("Cluster:1/GetNodes");
    assert!(nodes.iter().all(|it| boards.contains(&it.id)), "{boards}");
    assert!(act("Cluster:1/GetHealth").contains("healthy"));
    assert!(get("public/lamp").contains("value of public/lamp"));
    let refused = get("alarm");
    assert!(
        refused.contains("606") && refused.contains("roundel share keys:"),
        "{refused}"
    );
    let visitor = Node::start(&lab, 4);
    wait_until_asking(&nodes[0], &visitor);
    assert!(visitor.get("alarm").is_err());
}

#[test]
fn first_bucket_or_secret_gives_an_owner_and_a_guest_creates_none() {
    for (count, command) in [
        (1, "echo photo | roundel cp - ring:photos/a.jpg"),
        (2, "roundel key s3"),
        (5, "roundel key token --name attic --scope read"),
    ] {
        let lab = Lab::in_memory(ROUNDEL, "first", count + 1);
        let nodes = ring::form(&lab, 0..count);
        let refused = shell(&lab, count, &nodes[0], &format!("{command} || echo failed"));
        assert!(
            refused.contains("failed") && refused.contains("roundel login"),
            "{refused}"
        );
        // A counter upgrades the storage format, as a bucket does.
        as_guest(&lab, count, &nodes[0], "add_count", json!(["visits"])).unwrap();
        assert_eq!(access_of(&nodes[0]), "provisional");

        let output = shell(&lab, 0, &nodes[0], &format!("{command} && echo done"));
        assert!(
            output.contains("Later boards wait") && output.contains("done"),
            "{output}"
        );
        assert_eq!(access_of(&nodes[0]), "keyed");
        wait_for_access(&nodes, "keyed");
        ring::wait_for_ring(&nodes, TIMEOUT);
        let write = as_guest(&lab, count, &nodes[0], "add_count", json!(["visits"]));
        assert_eq!(write.unwrap_err().code, UNAUTHORIZED);
    }
}

#[test]
fn first_bucket_or_secret_names_an_offline_board_and_removes_none() {
    let lab = Lab::in_memory(ROUNDEL, "first-offline", 3);
    let mut nodes = ring::form(&lab, 0..3);
    nodes[0].call("raise_ring", json!({})).unwrap();
    // At the first attempt, the board still counts as online.
    nodes[2].kill();
    for (method, params) in [
        ("set_bucket", json!(["photos"])),
        ("create_token", json!(["a", "read"])),
    ] {
        let refusal = nodes[0].call(method, params).unwrap_err();
        assert!(refusal.message.contains("offline: n3"), "{refusal:?}");
    }
    assert_eq!(access_of(&nodes[0]), "provisional");
    nodes[2] = Node::start(&lab, 2);
    ring::wait_for_ring(&nodes, TIMEOUT);
    nodes[1].call("set_bucket", json!(["photos"])).unwrap();
    wait_for_access(&nodes, "keyed");
    ring::wait_for_ring(&nodes, TIMEOUT);
}

#[test]
fn boards_that_have_missed_the_confirmation_close_when_they_return() {
    let lab = Lab::in_memory(ROUNDEL, "missed", 6);
    leave_on_terminate(&lab, 3);
    let mut nodes = ring::form(&lab, 0..5);
    nodes[0].put("door", "1").unwrap();
    assert!(nodes[3].terminate().success());
    nodes[4].kill();
    wait::until("the ring is confirmed", TIMEOUT, || {
        (nodes[0].call("confirm_cluster", json!({}))).map_err(|it| it.message)
    });
    (3..5).for_each(|board| nodes[board] = Node::start(&lab, board));
    wait_for_access(&nodes[3..], "closed");
    // In a ring of its own, a board no longer lists the members by which it has noticed.
    let _ = nodes[3].call("check_data", json!({"action": "resume"}));
    std::thread::sleep(Duration::from_secs(2));
    nodes[3].kill();
    nodes[3] = Node::start(&lab, 3);
    for node in &nodes[3..] {
        let put = json!({"key": "door", "value": 2, "consistency": "one"});
        for (method, params) in [("list_items", json!({})), ("put", put)] {
            let refusal = as_guest(&lab, 5, node, method, params).unwrap_err();
            assert_eq!(refusal.code, UNAUTHORIZED, "{method}");
        }
    }
    wait_for_alert(&nodes[0], "boards_waiting", true);
    for node in &nodes[3..] {
        nodes[0].call("accept_node", json!([node.id])).unwrap();
    }
    ring::wait_for_ring(&nodes, TIMEOUT);
    assert_eq!(nodes[4].get("door").unwrap(), "1");
}

#[test]
fn closed_ring_waits_for_a_board_that_has_left_to_be_updated() {
    let lab = Lab::in_memory(ROUNDEL, "leaver", 3);
    leave_on_terminate(&lab, 2);
    let mut nodes = ring::form(&lab, 0..3);
    let keyring = |board: usize| lab.directory().join(format!("data{}/keyring", board + 1));
    let unconfirmed = [0, 1, 2].map(|board| fs::read(keyring(board)).unwrap());
    let photo = json!({"bucket": "photos", "key": "a.jpg", "text": "photo"});
    nodes[0].call("put_object", photo).unwrap();
    wait_for_access(&nodes, "keyed");
    assert!(nodes[2].terminate().success());
    nodes[..2].iter_mut().for_each(|node| node.kill());
    (0..3).for_each(|board| fs::write(keyring(board), &unconfirmed[board]).unwrap());

    (0..2).for_each(|board| nodes[board] = Node::start(&lab, board));
    ring::wait_for_ring(&nodes[..2], TIMEOUT);
    // A ring without former members confirms itself within half of this.
    std::thread::sleep(Duration::from_secs(12));
    assert_eq!(access_of(&nodes[0]), "closed");
    nodes[2] = Node::start(&lab, 2);
    ring::wait_for_ring(&nodes, TIMEOUT);
    wait_for_access(&nodes, "keyed");
}

#[test]
fn board_that_cannot_rule_out_files_takes_in_no_visitor() {
    let lab = Lab::in_memory(ROUNDEL, "unsure", 4);
    let mut nodes = ring::form(&lab, 0..3);
    nodes[0].call("raise_ring", json!({})).unwrap();
    wait::until_true("it has the format for files", TIMEOUT, || {
        let format = fs::read_to_string(lab.directory().join("data1/store/format"));
        format.is_ok_and(|it| it.contains('4'))
    });
    nodes.iter_mut().for_each(|node| node.kill());
    // The other two may have stored files that this board has missed.
    nodes[0] = Node::start(&lab, 0);
    nodes.push(Node::start(&lab, 3));
    wait_until_asking(&nodes[0], &nodes[3]);
    std::thread::sleep(Duration::from_secs(5));
    assert_eq!(nodes[3].members().unwrap().len(), 1);
    (1..3).for_each(|board| nodes[board] = Node::start(&lab, board));
    ring::wait_for_ring(&nodes, TIMEOUT);
    wait_for_access(&nodes, "provisional");
}

#[test]
fn refused_reads_are_one_problem_until_the_owner_decides() {
    let lab = Lab::in_memory(ROUNDEL, "publish", 3);
    let nodes = ring::form(&lab, 0..2);
    let read = |key: &str| as_guest(&lab, 2, &nodes[1], "get", json!([key]));
    let share = |arguments: &str| shell(&lab, 0, &nodes[0], &format!("roundel share {arguments}"));
    for key in ["sensor/attic", "strong/door/back", "alarm"] {
        nodes[0].put(key, "1").unwrap();
    }
    nodes[0].call("set_bucket", json!(["photos"])).unwrap();
    wait_for_access(&nodes, "keyed");
    assert!(read("sensor/attic").is_err() && read("alarm").is_err());
    let alert = wait_for_alert(&nodes[0], "reads_refused", true);
    assert_eq!(alert["details"]["prefixes"], json!(["alarm", "sensor/"]));
    let health = as_guest(&lab, 2, &nodes[1], "get_health", json!({})).unwrap();
    assert!(!health.to_string().contains("sensor/"), "{health}");

    assert!(share("keys:sensor/ --public").contains("anybody can now read"));
    share("keys:alarm --private");
    wait::until_true("it is published", TIMEOUT, || read("sensor/attic").is_ok());
    assert!(read("alarm").is_err());
    nodes
        .iter()
        .for_each(|node| drop(wait_for_alert(node, "reads_refused", false)));
    assert!(share("keys:sensor/a --private").contains("make that prefix private"));
    assert!(share("keys: --public").contains("would publish all keys"));
    assert!(share("keys:public/ --private").contains("always published"));

    // A watch that has begun gets nothing once its prefix is private again.
    share("keys:strong/door/ --public");
    let watch = |params| as_guest(&lab, 2, &nodes[0], "watch_items", params);
    let since = watch(json!({"prefix": "strong/door/"})).unwrap()["since"].clone();
    let (to, params) = (
        nodes[0].endpoint(),
        json!({"prefix": "strong/door/", "since": since, "wait_s": 8}),
    );
    let waiting = lab
        .board(2)
        .agent()
        .submit(move || call(to, "watch_items", params));
    assert_eq!(
        share("keys:strong/door/ --private").trim(),
        "published: keys:public/\npublished: keys:sensor/"
    );
    nodes[0].put("strong/door/back", "open").unwrap();
    assert_eq!(waiting.recv().unwrap().unwrap_err().code, UNAUTHORIZED);
}

#[test]
fn ring_with_files_and_no_owner_closes_reports_its_backup_and_confirms_itself() {
    let lab = Lab::in_memory(ROUNDEL, "updated", 4);
    let mut nodes = ring::form(&lab, 0..3);
    let keyring = |board: usize| lab.directory().join(format!("data{}/keyring", board + 1));
    let unconfirmed = [0, 1, 2].map(|board| fs::read(keyring(board)).unwrap());
    let photo = json!({"bucket": "photos", "key": "a.jpg", "text": "photo"});
    nodes[0].call("put_object", photo).unwrap();
    wait_for_access(&nodes, "keyed");
    nodes.iter_mut().for_each(|node| node.kill());
    (0..3).for_each(|board| fs::write(keyring(board), &unconfirmed[board]).unwrap());

    let visitor = Node::start(&lab, 3);
    (0..2).for_each(|board| nodes[board] = Node::start(&lab, board));
    wait_for_access(&nodes[..2], "closed");
    wait_until_asking(&nodes[0], &visitor);
    let upload = |node: &Node<'_>, pair: &str| {
        let curl = format!(
            "curl -s -X PUT -d x --aws-sigv4 aws:amz:roundel:s3 -u {pair} \
             -H 'x-amz-content-sha256: UNSIGNED-PAYLOAD' http://$ROUNDEL_NODE/photos/b.jpg"
        );
        shell(&lab, 0, node, &curl)
    };
    let refusal = upload(&nodes[0], "roundel:roundel");
    assert!(refusal.contains("only an open ring"), "{refusal}");
    assert_eq!(
        wait_for_alert(&nodes[1], "open_key_refused", true)["subject"],
        "photos"
    );
    let early = nodes[0].call("make_s3_key", json!(["write"])).unwrap_err();
    assert!(early.message.contains("offline: n3"), "{early:?}");
    nodes[0].call("set_bucket", json!(["videos"])).unwrap();

    nodes[2] = Node::start(&lab, 2);
    wait_for_access(&nodes, "keyed");
    ring::wait_for_ring(&nodes, TIMEOUT);
    let key = nodes[0].call("make_s3_key", json!(["write"])).unwrap();
    let part = |name: &str| key[name].as_str().unwrap().to_owned();
    assert_eq!(
        upload(
            &nodes[0],
            &format!("{}:{}", part("access_key"), part("secret_key"))
        ),
        ""
    );
    wait_for_alert(&nodes[1], "open_key_refused", false);
    assert_eq!(
        visitor.call("list_objects", json!({})).unwrap()["buckets"],
        json!([])
    );
}
