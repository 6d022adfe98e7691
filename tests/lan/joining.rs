//! Boards that are plugged in at any time, cloned cards, and a laptop beside several rings.

use std::time::Duration;

use roundel_test_support::lab::node::{Node, StartOptions};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::{namespace, process, wait};
use serde_json::json;

use crate::ROUNDEL;
use crate::keys::give_key;

pub const TIMEOUT: Duration = Duration::from_secs(60);

/// Runs a script on a host, in the lab's directory.
pub fn shell(lab: &Lab, host: usize, script: &str) -> Result<String, String> {
    let mut shell = process::command("sh");
    shell.args([
        "-ec",
        &format!("roundel() {{ '{ROUNDEL}' \"$@\"; }}; {script}"),
    ]);
    shell
        .current_dir(lab.directory())
        .env_remove("ROUNDEL_NODE");
    shell.env("XDG_CONFIG_HOME", lab.directory());
    let output = lab.board(host).agent().run(move || shell.output().unwrap());
    match output.status.success() {
        true => Ok(namespace::text(&output)),
        false => Err(namespace::text(&output)),
    }
}

fn store(lab: &Lab, node: &Node, name: &str) {
    let script = format!("echo {name} >{name}; roundel cp {name} ring:box/; roundel put {name} 1");
    wait::until("the ring takes a file", TIMEOUT, || {
        shell(lab, node.index(), &script)
    });
}

fn assert_has_all(lab: &Lab, nodes: &[Node], names: &[&str]) {
    for (node, name) in nodes
        .iter()
        .flat_map(|node| names.iter().map(move |it| (node, it)))
    {
        let script = format!("roundel cp ring:box/{name} - | cmp - {name}; roundel get {name}");
        wait::until(name, TIMEOUT, || shell(lab, node.index(), &script));
    }
}

/// Waits until `status` on a board has the text, and returns it.
pub fn wait_status(lab: &Lab, board: usize, text: &str) -> String {
    wait::until(text, TIMEOUT, || {
        let status = shell(lab, board, "roundel status")?;
        status.contains(text).then(|| status.clone()).ok_or(status)
    })
}

/// Makes a board that has an owner of its own join the ring of another, as its status says.
pub fn join_ring(lab: &Lab, board: &Node, ring: usize) {
    wait_status(lab, board.index(), "roundel key join");
    shell(lab, board.index(), "roundel key join --yes").unwrap();
    wait_status(lab, ring, "A board is waiting");
    shell(lab, ring, &format!("roundel key accept {}", board.id)).unwrap();
}

#[test]
fn boards_that_were_tried_alone_form_one_ring_with_the_data_of_both() {
    let lab = Lab::new(ROUNDEL, "late", 2);
    for (board, name) in ["first", "second"].into_iter().enumerate() {
        let _node = Node::start(&lab, board);
        let script =
            format!("echo {name} >{name}; roundel cp {name} ring:{name}/; roundel put {name} 1");
        wait::until("it takes a file", TIMEOUT, || shell(&lab, board, &script));
    }
    let nodes = [0, 1].map(|board| Node::start(&lab, board));
    join_ring(&lab, &nodes[1], 0);
    ring::wait_for_ring(&nodes, TIMEOUT);
    let script =
        "for it in first second; do roundel cp ring:$it/$it - | cmp - $it; roundel get $it; done";
    for board in 0..2 {
        wait::until("it has both", TIMEOUT, || shell(&lab, board, script));
    }
    wait_status(&lab, 0, "Problems        none");
}

#[test]
fn waiting_boards_are_a_problem_on_both_sides_until_the_printed_command_is_run() {
    let lab = Lab::new(ROUNDEL, "waiting", 3);
    ring::form(&lab, 1..3)[0].put("brought", "1").unwrap();
    // The first board is on a LAN that it shares with strangers.
    let mut nodes = vec![Node::start_configured(&lab, 0, "n1", "pairing = false\n")];
    nodes.extend([1, 2].map(|board| Node::start(&lab, board)));
    wait_status(&lab, 0, "2 boards are waiting");
    nodes[0].call("confirm_cluster", json!({})).unwrap();
    let status = wait_status(&lab, 0, "2 boards are waiting");
    let command = status
        .split('`')
        .find(|it| it.starts_with("roundel key accept"));
    for board in [1, 2] {
        let status = wait_status(&lab, board, "all 2 new boards");
        assert!(nodes[1..].iter().all(|it| status.contains(&it.id[..8])));
        let is_misleading = status.contains("revoked") || status.contains("key confirm");
        assert!(!is_misleading, "{status}");
        assert!(!status.contains("erase that board first"), "{status}");
    }
    assert!(!status.contains("erase that board first"), "{status}");
    shell(&lab, 0, command.unwrap()).unwrap();
    ring::wait_for_ring(&nodes, TIMEOUT);
    for board in 0..3 {
        wait::until("it has the key", TIMEOUT, || {
            shell(&lab, board, "roundel get brought")
        });
        wait_status(&lab, board, "Problems        none");
    }
}

#[test]
fn confirmed_board_beside_another_ring_is_told_how_to_join_it() {
    let lab = Lab::new(ROUNDEL, "confirmed-alone", 2);
    let first = Node::start(&lab, 0);
    first.call("confirm_cluster", json!({})).unwrap();
    drop(first);
    let second = Node::start(&lab, 1);
    second.call("confirm_cluster", json!({})).unwrap();
    let first = Node::start(&lab, 0);
    // A confirmed board refuses a join code, so that must not be the only advice.
    wait::until("doctor names the step", TIMEOUT, || {
        let report = shell(&lab, 1, "roundel doctor").unwrap_or_else(|report| report);
        let advises = report.contains("has not joined their ring") && report.contains("Join them");
        advises.then_some(()).ok_or(report)
    });
    // A board is probed at its second announcement, which may be a search later.
    for (board, other) in [(0, &second), (1, &first)] {
        let status = wait::until("the other ring is reported", TIMEOUT * 3, || {
            let status = shell(&lab, board, "roundel status").unwrap_or_else(|status| status);
            match status.contains("is in another ring of this name") {
                true => Ok(status),
                false => Err(status),
            }
        });
        assert!(status.contains(&other.id[..8]), "{status}");
        assert!(!status.contains("Plug a second board"), "{status}");
    }
    shell(&lab, 0, "roundel key apart").unwrap();
    wait_status(&lab, 0, "Problems        none");
    shell(&lab, 1, "roundel key join --yes").unwrap();
    shell(&lab, 0, &format!("roundel key accept {}", second.id)).unwrap();
    ring::wait_for_ring(&[first, second], TIMEOUT * 3);
}

#[test]
fn confirmation_names_the_offline_board_which_then_waits() {
    let lab = Lab::new(ROUNDEL, "left-out", 2);
    let mut nodes = Vec::from([0, 1].map(|board| Node::start(&lab, board)));
    ring::wait_for_ring(&nodes, TIMEOUT);
    let id = nodes[1].id[..8].to_owned();
    drop(nodes.pop());
    let output = shell(&lab, 0, "roundel key confirm 2>&1").unwrap();
    assert!(
        output.contains("not confirmed") && output.contains(&id),
        "{output}"
    );
    nodes.push(Node::start(&lab, 1));
    wait_status(&lab, 0, "A board is waiting to join");
    shell(&lab, 0, &format!("roundel key accept {id}")).unwrap();
    ring::wait_for_ring(&nodes, TIMEOUT);
}

#[test]
fn waiting_board_does_not_advise_accepting_another() {
    let lab = Lab::new(ROUNDEL, "two-waiting", 3);
    let member = Node::start(&lab, 0);
    member.call("confirm_cluster", json!({})).unwrap();
    let waiting = Node::start_configured(&lab, 1, "n2", "pairing = false\n");
    let _late = Node::start(&lab, 2);
    wait::until_true("the late board asks", TIMEOUT, || {
        waiting.call("get_key_state", json!({})).unwrap()["asking"][0].is_object()
    });
    let status = wait_status(&lab, 1, "A board is waiting: this one");
    assert!(!status.contains("waiting to join this ring"), "{status}");
}

#[test]
fn board_with_a_blank_disk_accepts_a_new_board_only_once_its_ring_is_back() {
    let lab = Lab::new(ROUNDEL, "blank-waiting", 3);
    let nodes = ring::form(&lab, 0..2);
    nodes[0].call("confirm_cluster", json!({})).unwrap();
    store(&lab, &nodes[0], "old");
    drop(nodes);
    shell(&lab, 0, "rm -r data1/store").unwrap();
    let _blank = Node::spawn(&lab, 0, StartOptions::on(0));
    let new = Node::start(&lab, 2);
    let status = wait_status(&lab, 0, "waiting to join this ring");
    assert!(!status.contains("choose Accept"), "{status}");
    let refusal = shell(&lab, 0, "roundel key accept n3").unwrap_err();
    assert!(refusal.contains("has an empty disk"), "{refusal}");

    let _other = Node::start(&lab, 1);
    wait_status(&lab, 0, "choose Accept");
    shell(&lab, 0, "roundel key accept n3").unwrap();
    assert_has_all(&lab, &[new], &["old"]);
}

/// Restarts a ring of two, after one board has missed a new key and the other has lost its disk.
fn restart_with_two_faults<'a>(lab: &'a Lab, mut nodes: Vec<Node<'a>>) -> [Node<'a>; 2] {
    nodes.truncate(1);
    wait::until("the key is replaced", TIMEOUT, || {
        shell(lab, 0, "roundel key rotate --now")
    });
    drop(nodes);
    shell(lab, 0, "rm -r data1/store").unwrap();
    [
        Node::spawn(lab, 0, StartOptions::on(0)),
        Node::start(lab, 1),
    ]
}

#[test]
fn board_with_a_blank_disk_gets_the_data_of_one_that_has_missed_a_new_key() {
    let lab = Lab::new(ROUNDEL, "blank-behind", 2);
    let nodes = ring::form(&lab, 0..2);
    nodes[0].put("old", "1").unwrap();
    let _nodes = restart_with_two_faults(&lab, nodes);
    wait_status(&lab, 0, "has missed a new cluster key");
    shell(&lab, 0, "roundel check --resume; roundel key accept n2").unwrap();
    for board in 0..2 {
        wait::until("old", TIMEOUT, || shell(&lab, board, "roundel get old"));
    }
}

#[test]
fn board_with_a_blank_disk_gets_the_files_of_one_that_imports_the_new_key() {
    let lab = Lab::new(ROUNDEL, "blank-import", 2);
    let nodes = ring::form(&lab, 0..2);
    store(&lab, &nodes[0], "old");
    let [blank, behind] = restart_with_two_faults(&lab, nodes);
    wait_status(&lab, 1, "import it on every board");
    drop(behind);
    let import = "roundel key export new.key --data data1; roundel key import new.key --data data2";
    shell(&lab, 0, import).unwrap();
    assert_has_all(&lab, &[blank, Node::start(&lab, 1)], &["old"]);
}

/// Clones the first card of a ring. The board that starts first gets a newer file. No process may
/// exit, so a supervisor would have nothing to do.
fn clone_joins(count: usize, is_clone_first: bool) {
    let lab = Lab::new(ROUNDEL, &format!("clone{count}{is_clone_first}"), count + 1);
    let mut nodes = ring::form(&lab, 0..count);
    nodes[0].call("confirm_cluster", json!({})).unwrap();
    store(&lab, &nodes[0], "old");
    let id = nodes.remove(0).id.clone();
    shell(&lab, 0, &format!("cp -a data1 data{}", count + 1)).unwrap();
    let (first, second) = if is_clone_first {
        (count, 0)
    } else {
        (0, count)
    };
    nodes.push(Node::start(&lab, first));
    store(&lab, &nodes[count - 1], "newer");
    nodes.push(Node::start(&lab, second));
    let node = nodes.iter_mut().find(|it| it.index() == count).unwrap();
    node.id = wait::until("a new identity", TIMEOUT, || {
        let state = node
            .call("get_node_state", json!({}))
            .map_err(|it| it.message)?;
        let hash = state["hash"].as_str().filter(|it| *it != id);
        hash.map(str::to_owned).ok_or(state.to_string())
    });
    ring::wait_for_ring(&nodes, TIMEOUT);
    assert_has_all(&lab, &nodes, &["old", "newer"]);
    assert!(nodes.iter_mut().all(|it| it.is_running()));
    if (count, is_clone_first) != (1, true) {
        wait_status(&lab, count, "Problems        none");
    }
}

#[test]
fn clone_of_a_single_board_joins_with_its_newer_file() {
    clone_joins(1, true);
}

#[test]
fn clone_joins_a_ring_of_two_beside_its_original() {
    clone_joins(2, false);
}

#[test]
#[ignore = "a further variant: ./tests/run --long"]
fn clone_joins_rings_of_one_to_three_in_either_order() {
    for (count, is_clone_first) in [(1, false), (2, true), (3, false), (3, true)] {
        clone_joins(count, is_clone_first);
    }
}

#[test]
fn laptop_beside_two_rings_chooses_by_its_key_or_login_and_otherwise_refuses() {
    let lab = Lab::new(ROUNDEL, "choice", 4);
    (0..2).for_each(|board| give_key(&lab, board, 1));
    let nodes = ring::form(&lab, 0..2);
    let test_board = Node::start(&lab, 2);
    let refusal = shell(&lab, 3, "roundel put photo 1").unwrap_err();
    assert!(
        refusal.contains("2 rings") && refusal.contains("with 2 boards"),
        "{refusal}"
    );
    assert!(
        refusal.contains(&test_board.endpoint().to_string()),
        "{refusal}"
    );
    let script = "
        roundel search | awk 'NR > 1 { print $4 }' | uniq -c >rings
        awk '{ print $1 }' rings | sort | xargs | grep -x '1 2'
        roundel login --key data1/cluster.key
        roundel put photo 2 --cluster lab";
    shell(&lab, 3, script).unwrap();
    assert_eq!(nodes[1].call("get", json!(["photo"])).unwrap()["value"], 2);
    drop(nodes);
    let refusal = shell(&lab, 3, "roundel put photo 3 --cluster lab").unwrap_err();
    assert!(refusal.contains("that you logged in to"), "{refusal}");
    assert!(shell(&lab, 2, "roundel put photo 4 --cluster other").is_err());
    let refusal = shell(&lab, 2, "roundel doctor --cluster other").unwrap_err();
    assert!(refusal.contains("no board was found"), "{refusal}");
    assert_eq!(test_board.get("photo").unwrap_err().code, -32004);
}
