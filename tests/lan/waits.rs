//! Waiting calls (watches and locks) from other hosts: they have their own limits and delay no
//! other call.

use std::fs::{self, File};
use std::net::{SocketAddr, UdpSocket};
use std::process::{Child, Stdio};
use std::time::Duration;

use roundel::service::quota::{WAITS_MAX, WAITS_PER_SOURCE_MAX};
use roundel_test_support::client::{Client, request};
use roundel_test_support::lab::node::{REQUEST_TIMEOUT, binary, call};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::{process, wait};
use serde_json::json;

use crate::ROUNDEL;
use crate::flood::{ATTACKER, LAPTOP, MEMORY_MAX, MemoryCgroup, lab, resident_bytes};
use crate::keys::give_key;
use crate::pending::{Pending, TIMEOUT, expect, post, watch, zeromq};

const REFUSAL: &str = "too many calls are waiting";

fn send_all(lab: &Lab, to: SocketAddr, requests: Vec<(u8, Vec<u8>)>) -> Vec<Pending> {
    lab.board(ATTACKER).agent().run(move || {
        let send = |(from, bytes): &(u8, Vec<u8>)| Pending::send(*from, to, bytes);
        requests.iter().map(send).collect()
    })
}

/// Asserts that the laptop is served the page and a batch.
fn assert_served(lab: &Lab, to: SocketAddr) {
    lab.board(LAPTOP).agent().run(move || {
        let batch = json!([request("echo", json!([1]))]).to_string();
        for (method, path, body) in [("GET", "/presentation", ""), ("POST", "/rpc", &batch)] {
            let answer = Client::new(to, REQUEST_TIMEOUT).send_json(method, path, body.as_bytes());
            assert_eq!(answer.expect("an answer").status, 200, "{path}");
        }
    });
}

/// Starts the command line on the laptop; its output goes to the file `name`.
fn start(lab: &Lab, name: &str, niceness: u8, arguments: &[&str]) -> Child {
    let output = File::create(lab.directory().join(name)).expect("the lab's directory is there");
    let mut command = process::command("nice");
    command.args(["-n", &niceness.to_string(), &binary(ROUNDEL)]);
    command.args(arguments).stdin(Stdio::piped());
    command
        .stderr(output.try_clone().expect("a file"))
        .stdout(output);
    let child = lab.board(LAPTOP).agent().run(move || command.spawn());
    child.expect("the program starts")
}

fn wait_for_output(lab: &Lab, name: &str, text: &str) {
    wait::until(text, TIMEOUT, || {
        let output = fs::read_to_string(lab.directory().join(name)).unwrap_or_default();
        output.contains(text).then_some(()).ok_or(output)
    });
}

#[test]
fn wait_limits_refuse_only_waits_and_change_wakes_all_watchers() {
    let lab = lab("waits");
    let nodes = ring::form(&lab, 0..2);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    nodes[0].put("strong/other", "0").expect("a put");
    let plain = watch(&nodes[0], "strong/dest");
    let mut relayed = plain.clone();
    (relayed["dest"], relayed["forward"]) = (json!(nodes[1].id), json!(true));
    let mut everywhere = plain.clone();
    everywhere["dest"] = json!("*");
    let forms = [&plain, &relayed, &everywhere, &json!([plain])];
    let mut forms = forms
        .map(|it| post(to, "/rpc", "", &it.to_string()))
        .to_vec();
    forms.push(zeromq(b"", &[&[plain.to_string().as_bytes()]]));
    let requests_from = |from, count| {
        forms
            .iter()
            .cycle()
            .take(count)
            .map(move |it| (from, it.clone()))
    };

    let mut pending = send_all(
        &lab,
        to,
        requests_from(1, WAITS_PER_SOURCE_MAX + 4).collect(),
    );
    expect(&mut pending, REFUSAL, 4);
    for from in 2..=5 {
        pending.extend(send_all(
            &lab,
            to,
            requests_from(from, WAITS_MAX / 5).collect(),
        ));
    }
    let refused = pending.len() - WAITS_MAX;
    expect(&mut pending, REFUSAL, refused);
    assert_served(&lab, to);
    let put = request("put", json!({"key": "strong/other", "value": 1})).to_string();
    let mut put = send_all(&lab, to, vec![(1, post(to, "/rpc", "", &put))]);
    expect(&mut put, "200 OK", 1);
    expect(&mut pending, "\"items\"", 0);

    nodes[1].put("strong/dest", "changed").expect("a put");
    expect(&mut pending, "changed", WAITS_MAX);
    let peak = resident_bytes(&nodes[0]).1;
    println!("waits: {peak} bytes resident at most");
    assert!(peak < MEMORY_MAX / 4 * 3, "{peak} bytes");
}

#[test]
fn waiting_locks_and_datagrams_hold_no_work_permit() {
    let lab = lab("waiting-locks");
    let nodes = ring::form(&lab, 0..1);
    let to = nodes[0].endpoint();
    nodes[0].put("strong/other", "0").expect("a put");
    let lock = json!({"name": "door", "ttl_s": 60, "wait_s": 30});
    nodes[0]
        .call("take_lock", lock.clone())
        .expect("it is free");
    let datagram = post(to, "/rpc", "", &watch(&nodes[0], "strong/udp").to_string());
    let socket = lab.board(ATTACKER).agent().run(move || {
        let socket = UdpSocket::bind("10.77.8.1:0").expect("its own address");
        for _ in 0..40 {
            socket.send_to(&datagram, to).expect("it is sent");
        }
        // Datagrams are read in order: once this one is answered, the others are waiting.
        let echo = post(to, "/rpc", "", &request("echo", json!([1])).to_string());
        socket.send_to(&echo, to).expect("it is sent");
        socket.set_read_timeout(Some(TIMEOUT)).expect("a socket");
        socket.recv(&mut [0; 1_500]).expect("an answer");
        socket
    });
    let lock = post(to, "/rpc", "", &request("take_lock", lock).to_string());
    let mut locks = send_all(&lab, to, vec![(1, lock); WAITS_PER_SOURCE_MAX]);
    expect(&mut locks, REFUSAL, 40);
    assert_served(&lab, to);
    let put = move || call(to, "put", json!({"key": "strong/udp", "value": "changed"}));
    lab.board(LAPTOP).agent().run(put).expect("a put");
    for _ in 0..40 {
        let mut answer = [0; 1_500];
        let length = socket.recv(&mut answer).expect("an answer");
        assert!(String::from_utf8_lossy(&answer[..length]).contains("changed"));
    }
}

#[test]
fn many_tls_watchers_do_not_cost_a_lock_on_the_same_host_its_lease() {
    const WATCHERS: usize = 80;
    const TTL: Duration = Duration::from_secs(6);
    let lab = lab("watchers");
    give_key(&lab, 0, 1);
    let key = lab.directory().join("laptop.key");
    fs::copy(lab.directory().join("data1/cluster.key"), &key).expect("a copy");
    fs::set_permissions(&key, std::os::unix::fs::PermissionsExt::from_mode(0o600)).expect("ours");
    let nodes = ring::form(&lab, 0..1);
    nodes[0].put("strong/lamp", "off").expect("a put");
    (nodes[0].call("set_published", json!(["strong/lamp", true]))).expect("the owner may");
    let (to, key) = (nodes[0].endpoint().to_string(), key.display().to_string());
    let signed = ["--node", &to, "--tls", &nodes[0].id, "--key", &key];
    // The command ends when `Child::wait` closes its input.
    let command = ["--", "sh", "-c", "echo held; cat"];
    let ttl = format!("{}s", TTL.as_secs());
    let arguments = [&["lock", "door", "--ttl", &ttl], &signed[..], &command].concat();
    let mut lock = start(&lab, "lock", 0, &arguments);
    wait_for_output(&lab, "lock", "held");
    let names: Vec<_> = (0..WATCHERS).map(|it| format!("watch{it}")).collect();
    let watchers = names.iter().enumerate().map(|(index, name)| {
        let target = &signed[..if index % 2 == 0 { 4 } else { 6 }];
        // Unlike a real laptop, this one shares its cores with the board, and must leave it some.
        start(
            &lab,
            name,
            19,
            &[&["watch", "strong/lamp"], target].concat(),
        )
    });
    let watchers: Vec<_> = watchers.collect();
    names.iter().for_each(|it| wait_for_output(&lab, it, "off"));
    assert_served(&lab, nodes[0].endpoint());
    std::thread::sleep(TTL);
    assert!(
        lock.wait().expect("our child").success(),
        "the lease was lost: {:?}",
        fs::read_to_string(lab.directory().join("lock"))
    );
    nodes[0].put("strong/lamp", "bright").expect("a put");
    names
        .iter()
        .for_each(|it| wait_for_output(&lab, it, "bright"));
    for mut watcher in watchers {
        watcher.kill().expect("our child");
        watcher.wait().expect("our child");
    }
}

#[test]
fn large_waiting_calls_are_limited_with_and_without_async_responses() {
    let lab = lab("posted");
    let mut nodes = ring::form(&lab, 0..1);
    let _cgroup = MemoryCgroup::around(&nodes[0]);
    let to = nodes[0].endpoint();
    nodes[0].put("strong/other", "0").expect("a put");
    let padded = watch(&nodes[0], "strong/lamp").to_string() + &" ".repeat(1_000_000);
    let send = |from, fields: &str, texts: [&str; 2], count| {
        let bytes = post(to, "/rpc", fields, &padded);
        let mut counts = [0, 0];
        for _ in 0..count {
            let mut pending = send_all(&lab, to, vec![(from, bytes.clone())]);
            let index = wait::until("an answer", TIMEOUT, || {
                let found = texts.iter().position(|text| pending[0].has_received(text));
                found.ok_or_else(String::new)
            });
            counts[index] += 1;
        }
        counts
    };
    let texts = [
        "202 Accepted",
        "too many responses are waiting to be posted",
    ];
    let location = |last| format!("X-Async-Location: http://10.77.8.{last}:9/\r\n");
    assert_eq!(send(1, &location(1), texts, 150), [6, 144]);
    assert_eq!(send(2, &location(2), texts, 1), [1, 0], "another source");
    let mut waiting = send_all(&lab, to, vec![(3, post(to, "/rpc", "", &padded)); 5]);
    expect(&mut waiting, "waiting calls hold too much memory", 3);
    assert_served(&lab, to);
    assert!(nodes[0].is_running() && resident_bytes(&nodes[0]).1 < MEMORY_MAX / 2);
}

#[test]
fn watches_of_a_council_count_as_waiting_calls_and_a_change_wakes_them() {
    let lab = lab("council-waits");
    give_key(&lab, 0, 1);
    let nodes = ring::form(&lab, 0..1);
    let (node, to) = (&nodes[0], nodes[0].endpoint());
    let at_board = |method, params| node.call(method, params).expect(method);
    at_board("found_council", json!({}));
    at_board("set_published", json!(["", true]));
    let since = at_board("put_entry", json!({"key": "a", "value": 1}))["version"].take();
    let watch = request("watch_entries", json!({"since": since, "wait_s": 60})).to_string();
    let watches = vec![(1, post(to, "/rpc", "", &watch)); WAITS_PER_SOURCE_MAX + 4];
    let mut pending = send_all(&lab, to, watches);
    expect(&mut pending, REFUSAL, 4);
    assert_served(&lab, to);
    at_board("put_entry", json!({"key": "a", "value": "changed"}));
    expect(&mut pending, "\"changed\"", WAITS_PER_SOURCE_MAX);
}
