//! Cluster keys: pairing, admission by id and by join code, boards with a different key, rotation
//! under load, and revocation.

use std::fs;
use std::path::PathBuf;
use std::time::{Duration, Instant};

use roundel_test_support::lab::node::Node;
use roundel_test_support::lab::writer::Load;
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;

const FORM_TIMEOUT: Duration = Duration::from_secs(15);
/// Deadline for a revoked board to be out of the ring.
const REVOKE_TIMEOUT: Duration = Duration::from_secs(60);

fn data(lab: &Lab, board: usize) -> PathBuf {
    let path = lab.directory().join(format!("data{}", board + 1));
    fs::create_dir_all(&path).expect("the lab's directory is there");
    path
}

/// Writes the board's `cluster.key`, with the byte `key` repeated as the secret.
pub fn give_key(lab: &Lab, board: usize, key: u8) {
    let text = format!("roundel-key-1 0 {}\n", format!("{key:02x}").repeat(32));
    fs::write(data(lab, board).join("cluster.key"), text).expect("there is room");
}

fn state(node: &Node) -> Value {
    node.call("get_key_state", json!({}))
        .expect("keys are told")
}

/// Asserts that all boards report the same current key and that their keyring files are private.
/// Returns the key id.
fn assert_one_key(lab: &Lab, nodes: &[Node]) -> String {
    use std::os::unix::fs::PermissionsExt;
    let kids: Vec<Value> = nodes
        .iter()
        .map(|node| state(node)["kid"].clone())
        .collect();
    assert!(kids.iter().all(|kid| *kid == kids[0]), "{kids:?}");
    for node in nodes {
        let path = data(lab, node.index()).join("keyring");
        let mode = fs::metadata(&path)
            .expect("it is kept")
            .permissions()
            .mode();
        assert_eq!(mode & 0o777, 0o600, "{}", path.display());
    }
    kids[0].as_str().expect("a key has a name").to_owned()
}

#[test]
fn boards_without_key_pair_and_keep_key_after_restart() {
    let lab = Lab::in_memory(ROUNDEL, "pair", 3);
    let mut nodes = ring::form(&lab, 0..3);
    let paired = assert_one_key(&lab, &nodes);
    assert_eq!(state(&nodes[0])["access"], "provisional");
    nodes[1]
        .call("confirm_cluster", json!({}))
        .expect("confirmed");
    wait::until("every board knows", Duration::from_secs(5), || {
        let open = nodes.iter().find(|node| state(node)["access"] != "keyed");
        open.map_or(Ok(()), |node| Err(node.name.clone()))
    });
    // Confirming replaces the key, so an eavesdropper on the pairing does not have it.
    let kid = assert_one_key(&lab, &nodes);
    assert_ne!(kid, paired);
    for node in &mut nodes {
        node.kill();
    }
    drop(nodes);
    let nodes = ring::form(&lab, 0..3);
    assert_eq!(assert_one_key(&lab, &nodes), kid);
    assert_eq!(state(&nodes[2])["access"], "keyed");
}

/// Runs the command line on the board and returns its output.
fn run_cli(node: &Node, words: &[&str]) -> String {
    let at = node.endpoint().to_string();
    let words = [words, &["--node", &at]].concat();
    node.board().output(ROUNDEL, &words)
}

/// Waits until every board's status shows the same fingerprint, and returns it. Also checks the
/// number of boards.
fn wait_for_fingerprint(nodes: &[Node]) -> String {
    let (digits, took) =
        wait::until_timed("every board shows the same digits", FORM_TIMEOUT, || {
            let shown = nodes.iter().map(|node| {
                let text = run_cli(node, &["status", "--json"]);
                let status: Value = serde_json::from_str(&text).expect("it prints JSON");
                assert_eq!(status["node"]["members"], nodes.len(), "{text}");
                status["node"]["fingerprint"].clone()
            });
            let shown: Vec<Value> = shown.collect();
            match shown[0].as_str() {
                Some(digits) if shown.iter().all(|it| *it == shown[0]) => Ok(digits.to_owned()),
                _ => Err(format!("{shown:?}")),
            }
        });
    println!("{digits} on {} boards after {took:?}", nodes.len());
    digits
}

#[test]
fn boards_that_pair_show_one_fingerprint_until_it_is_confirmed() {
    let lab = Lab::in_memory(ROUNDEL, "fingerprint", 4);
    let mut nodes = ring::form(&lab, 0..3);
    let first = wait_for_fingerprint(&nodes);
    for node in &nodes {
        let shown = run_cli(node, &["key", "show"]);
        assert!(
            shown.contains(&format!("fingerprint: {first}, 3 boards")),
            "{shown}"
        );
        let status = run_cli(node, &["status"]);
        assert!(
            status.contains(&format!("fingerprint {first}, 3 boards; every board")),
            "{status}"
        );
        let log = node.log();
        let line = format!("fingerprint {first} (boards: 3)");
        assert!(log.contains(&line), "{log}");
    }
    // Restart one board. Its `ready` line has the member count, and the fingerprint changes on all
    // boards.
    nodes[1].kill();
    nodes.remove(1);
    nodes.insert(1, Node::start(&lab, 1));
    let ready = &nodes[1].ready;
    assert!(ready.contains(" access=provisional key="), "{ready}");
    // A fingerprint follows if pairing has finished by then.
    assert!(ready.split(' ').any(|it| it == "members=3"), "{ready}");
    ring::wait_for_ring(&nodes, FORM_TIMEOUT);
    wait::until("there are other digits", FORM_TIMEOUT, || {
        let shown = state(&nodes[0])["fingerprint"].clone();
        match shown != first && !shown.is_null() {
            true => Ok(()),
            false => Err(shown.to_string()),
        }
    });
    let second = wait_for_fingerprint(&nodes);
    nodes.push(Node::start(&lab, 3));
    ring::wait_for_ring(&nodes, FORM_TIMEOUT);
    let third = wait_for_fingerprint(&nodes);
    assert!(
        first != second && second != third,
        "{first} {second} {third}"
    );
    let outdated = nodes[0].call("confirm_cluster", json!({"fingerprint": second}));
    let outdated = outdated.expect_err("a fourth board has come in");
    assert!(outdated.message.contains(&third), "{outdated:?}");
    let confirmed = run_cli(&nodes[2], &["key", "confirm"]);
    assert!(
        confirmed.starts_with(&format!(
            "confirmed: fingerprint {third}, 4 boards\nkeyed: cluster key "
        )),
        "{confirmed}"
    );
    wait::until("nobody shows any", FORM_TIMEOUT, || {
        let states: Vec<Value> = nodes.iter().map(state).collect();
        let done = |it: &Value| it["access"] == "keyed" && it["fingerprint"].is_null();
        match states.iter().all(done) {
            true => Ok(()),
            false => Err(format!("{states:?}")),
        }
    });
    assert_one_key(&lab, &nodes);
}

#[test]
fn late_board_is_accepted_by_id() {
    let lab = Lab::in_memory(ROUNDEL, "accept", 3);
    let mut nodes = ring::form(&lab, 0..2);
    nodes[0]
        .call("confirm_cluster", json!({}))
        .expect("confirmed");
    nodes.push(Node::start(&lab, 2));
    let id = nodes[2].id.clone();
    wait::until("it asks", FORM_TIMEOUT, || {
        let asking = state(&nodes[0])["asking"].to_string();
        asking.contains(&id).then_some(()).ok_or(asking)
    });
    let members = nodes[0].members().expect("it answers");
    assert_eq!(members.len(), 2, "{members:?}");
    nodes[0]
        .call("accept_node", json!({"node": id}))
        .expect("accepted");
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    assert_one_key(&lab, &nodes);
}

/// Runs a `roundel` command on a board over loopback. Returns its output and exit code.
fn run_cli_with_exit_code(lab: &Lab, node: &Node, words: &str) -> (String, String) {
    let binary = ROUNDEL;
    let at = format!("127.0.0.1:{}", node.endpoint().port());
    let line = format!("{binary} {words} --node {at}; echo $?");
    let output = lab.board(node.index()).output("sh", &["-c", &line]);
    let code = output.lines().rfind(|line| line.parse::<u8>().is_ok());
    let code = code.unwrap_or_else(|| panic!("{output}")).to_owned();
    (output, code)
}

#[test]
fn new_board_joins_a_keyed_ring_by_code() {
    let lab = Lab::in_memory(ROUNDEL, "code", 4);
    (0..3).for_each(|board| give_key(&lab, board, 7));
    let mut nodes = ring::form(&lab, 0..3);
    nodes.push(Node::start(&lab, 3));
    let (output, exit) = run_cli_with_exit_code(&lab, &nodes[1], "key code");
    let code = output
        .lines()
        .find(|line| line.contains('-'))
        .expect("a code");
    let code = code.to_owned();
    assert!(exit == "0" && code.len() == 9, "{output}");
    // Try a wrong code first.
    let wrong = code.replace(&code[8..], if code.ends_with('9') { "0" } else { "9" });
    let start = Instant::now();
    let (output, exit) = run_cli_with_exit_code(&lab, &nodes[3], &format!("key enter {wrong}"));
    println!("a wrong code is told after {:?}: {output}", start.elapsed());
    assert_eq!(exit, "1", "{output}");
    assert!(output.contains("attempts left: 4"), "{output}");
    assert!(
        output.contains("`roundel key code` on a board of the ring"),
        "{output}"
    );
    for (words, expected) in [("key show", "attempts left: 4"), ("status", "Join code")] {
        let (output, _) = run_cli_with_exit_code(&lab, &nodes[1], words);
        assert!(output.contains(expected), "{output}");
        assert!(!output.contains(&code), "{output}");
    }
    let members = nodes[0].members().expect("it answers");
    assert_eq!(members.len(), 3, "{members:?}");
    // A join code is never sent over the LAN in clear text, even to a client with the cluster key.
    let at = nodes[1].endpoint().to_string();
    let binary = ROUNDEL;
    let file = data(&lab, 1).join("cluster.key");
    let arguments = ["call", "make_join_code", "--node", &at, "--key"];
    let arguments = [&arguments[..], &[file.to_str().expect("a path")]].concat();
    let output = lab.board(0).output(binary, &arguments);
    assert!(output.contains("others could read"), "{output}");
    let start = Instant::now();
    let (output, exit) = run_cli_with_exit_code(&lab, &nodes[3], &format!("key enter {code}"));
    println!(
        "a board is in by its code after {:?}: {output}",
        start.elapsed()
    );
    assert!(exit == "0" && output.starts_with("keyed"), "{output}");
    ring::wait_for_ring(&nodes, Duration::from_secs(30));
    println!("the ring is whole after {:?}", start.elapsed());
    assert_one_key(&lab, &nodes);
    assert_eq!(state(&nodes[1])["code"], Value::Null, "it is void");
    let (output, exit) = run_cli_with_exit_code(&lab, &nodes[3], &format!("key enter {code}"));
    assert!(exit == "1" && output.contains("next:"), "{output}");
}

#[test]
fn board_with_another_key_or_none_is_not_admitted() {
    let lab = Lab::in_memory(ROUNDEL, "strange", 4);
    give_key(&lab, 0, 1);
    give_key(&lab, 1, 1);
    give_key(&lab, 2, 2);
    let nodes = ring::form(&lab, 0..2);
    let others = [Node::start(&lab, 2), Node::start(&lab, 3)];
    let interval = Duration::from_millis(200);
    wait::holds("nobody mixes", Duration::from_secs(10), interval, || {
        for (node, count) in nodes
            .iter()
            .map(|n| (n, 2))
            .chain(others.iter().map(|n| (n, 1)))
        {
            let members = node.members()?;
            if members.len() != count {
                return Err(format!("{}: {members:?}", node.name));
            }
        }
        Ok(())
    });
    nodes[0].put("k", "v").expect("a board itself may write");
    let missing = others[0].get("k").expect_err("it is another ring's");
    assert_eq!(missing.code, -32004, "{missing:?}");
}

#[test]
fn key_rotation_under_load_fails_no_call_and_revoked_board_stays_out() {
    let lab = Lab::in_memory(ROUNDEL, "rotate", 5);
    (0..5).for_each(|board| give_key(&lab, board, 7));
    let mut nodes = ring::form(&lab, 0..5);
    ring::wait_until_settled(&nodes);
    let before = assert_one_key(&lab, &nodes);
    let load = Load::start("rotation", &nodes);
    std::thread::sleep(Duration::from_secs(1));
    for at in [0, 3] {
        let start = Instant::now();
        let reply = nodes[at].call("rotate_key", json!({})).expect("rotated");
        println!("rotated over 5 boards in {:?}", start.elapsed());
        assert_eq!(reply["waiting"], json!([]), "{reply}");
        std::thread::sleep(Duration::from_secs(1));
    }
    let outcome = load.stop();
    println!("{} puts, refused {:?}", outcome.keys.len(), outcome.refused);
    assert!(outcome.refused.is_empty() && outcome.keys.len() > 50);
    assert_ne!(assert_one_key(&lab, &nodes), before);
    assert_eq!(state(&nodes[4])["epoch"], 2);
    // Treat one board as stolen.
    let stolen = nodes.remove(2);
    let start = Instant::now();
    nodes[0]
        .call("revoke_node", json!({"node": stolen.id}))
        .expect("revoked");
    ring::wait_for_ring(&nodes, REVOKE_TIMEOUT);
    println!("a board is revoked after {:?}", start.elapsed());
    let interval = Duration::from_millis(200);
    wait::holds("it stays out", Duration::from_secs(10), interval, || {
        let members = nodes[1].members()?;
        let inside = members.iter().any(|(id, _)| *id == stolen.id);
        (!inside && members.len() == 4)
            .then_some(())
            .ok_or(format!("{members:?}"))
    });
    assert_ne!(
        state(&stolen)["kid"].as_str(),
        Some(assert_one_key(&lab, &nodes).as_str())
    );
    outcome.check("after a rotation and a revocation", &nodes);
}

/// The leak depended on the order of two connections, so `--long` tries it 100 times.
#[test]
fn revoked_board_gets_no_key_from_a_board_that_missed_the_revocation() {
    let rounds = if std::env::var_os("ROUNDEL_LONG").is_some() {
        25
    } else {
        1
    };
    std::thread::scope(|scope| {
        for _ in 0..4 {
            scope.spawn(|| (0..rounds).for_each(|_| revoke_while_a_board_is_off()));
        }
    });
}

fn revoke_while_a_board_is_off() {
    let lab = Lab::in_memory(ROUNDEL, "missed", 3);
    (0..3).for_each(|board| give_key(&lab, board, 1));
    let mut nodes = ring::form(&lab, 0..3);
    let mut thief = nodes.remove(2);
    // A board that hears of its revocation rotates no key.
    thief.kill();
    nodes[1].kill();
    let key = nodes[0].call("revoke_node", json!([thief.id])).unwrap()["kid"].take();
    nodes[0].kill();
    let thief = Node::start(&lab, 2);
    for _ in 0..5 {
        thief.call("rotate_key", json!({})).unwrap();
    }
    let nodes = [Node::start(&lab, 0), Node::start(&lab, 1)];
    ring::wait_for_ring(&nodes, REVOKE_TIMEOUT);
    assert_eq!(assert_one_key(&lab, &nodes), key);
    wait::holds(
        "the thief lacks the key",
        Duration::from_secs(1),
        Duration::from_millis(200),
        || {
            let stolen = state(&thief).to_string();
            (!stolen.contains(&key.to_string()))
                .then_some(())
                .ok_or(stolen)
        },
    );
}

/// The call ends its own credentials, and then waits for the silent board.
#[test]
fn slow_revocation_reports_its_success() {
    let lab = Lab::in_memory(ROUNDEL, "slowrevoke", 4);
    (0..4).for_each(|board| give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..3);
    let (at, key) = (
        nodes[0].endpoint().to_string(),
        data(&lab, 3).join("cluster.key"),
    );
    let words = [
        "key",
        "revoke",
        &nodes[2].id,
        "--node",
        &at,
        "--key",
        key.to_str().unwrap(),
    ];
    nodes[1..].iter().for_each(|node| node.set_paused(true));
    let printed = lab.board(3).output(ROUNDEL, &words);
    nodes[1..].iter().for_each(|node| node.set_paused(false));
    assert!(
        printed.contains(&format!("revoked: {}", nodes[2].id)),
        "{printed}"
    );
    assert!(printed.contains("download the new key"), "{printed}");
    let again = lab.board(3).output(ROUNDEL, &words);
    assert!(again.contains("do not rely on this attempt"), "{again}");
}

#[test]
fn slow_revocation_in_a_batch_or_in_bson_reports_its_success() {
    for notation in ["json", "bson"] {
        let lab = Lab::in_memory(ROUNDEL, "slowbatch", 3);
        (0..3).for_each(|board| give_key(&lab, board, 1));
        let (nodes, board) = (ring::form(&lab, 0..3), lab.board(0));
        let key = data(&lab, 0).join("cluster.key").display().to_string();
        let token = board.output(
            ROUNDEL,
            &[
                "key",
                "token",
                "--scope",
                "admin",
                "--key",
                &key,
                "--node",
                "127.0.0.1:38400",
            ],
        );
        let token = token.split_whitespace().next().unwrap();
        let call =
            json!({"jsonrpc": "2.0", "id": 1, "method": "_revoke_node", "params": [nodes[2].id]});
        let body = match notation {
            "json" => json!([call]).to_string().into_bytes(),
            _ => bson::doc! {"jsonrpc": "2.0", "id": 1, "method": "_revoke_node",
            "params": [&nodes[2].id]}
            .to_vec()
            .unwrap(),
        };
        let file = lab.directory().join("request");
        std::fs::write(&file, body).unwrap();
        nodes[1..].iter().for_each(|node| node.set_paused(true));
        let answer = board.output(
            "curl",
            &[
                "-s",
                "-H",
                &format!("Authorization: Bearer {token}"),
                "-H",
                &format!("Content-Type: application/{notation}"),
                "-H",
                "Accept: application/json",
                "--data-binary",
                &format!("@{}", file.display()),
                "http://127.0.0.1:38400/rpc",
            ],
        );
        nodes[1..].iter().for_each(|node| node.set_paused(false));
        assert!(answer.contains("\"result\""), "{notation}: {answer}");
    }
}
