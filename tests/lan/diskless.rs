//! A board with a read-only data directory: it joins the ring and serves clients, and no operation
//! is degraded when it goes offline.

use std::fs;
use std::process::Command;
use std::time::Duration;

use nix::sched::{CloneFlags, unshare};
use roundel_test_support::lab::node::{Node, StartOptions, leave_on_terminate};
use roundel_test_support::lab::{Lab, ring};
use roundel_test_support::wait;
use serde_json::{Value, json};

use crate::ROUNDEL;

/// Deadline for the other boards to mark a board offline.
const OFFLINE_TIMEOUT: Duration = Duration::from_secs(15);

/// Gives a board a read-only data directory and a small tmpfs. The mounts belong to the mount
/// namespace of the board's thread, and disappear with it.
fn make_read_only(lab: &Lab, board: usize) {
    let data = lab.directory().join(StartOptions::on(board).data);
    fs::create_dir_all(&data).expect("the lab's directory is there");
    let data = data.display().to_string();
    lab.board(board).agent().run(move || {
        unshare(CloneFlags::CLONE_NEWNS).expect("root may make namespaces");
        for arguments in [
            vec!["--make-rprivate", "/"],
            vec!["-t", "tmpfs", "-o", "size=24m", "tmpfs", "/dev/shm"],
            vec!["--bind", &data, &data],
            vec!["-o", "remount,bind,ro", &data],
        ] {
            let status = Command::new("mount").args(&arguments).status();
            assert!(status.expect("mount runs").success(), "{arguments:?}");
        }
    });
}

/// Returns the membership state of board `id` as `node` sees it, and whether it is online.
fn member_state(node: &Node, id: &str) -> Result<(String, bool), String> {
    let state = node.call("get_cluster_state", json!({}));
    let state = state.map_err(|error| format!("{}: {error:?}", node.name))?;
    let nodes = state["cluster"]["nodes"].as_array().cloned();
    let found = nodes.into_iter().flatten().find(|it| it["hash"] == id);
    let found = found.ok_or_else(|| format!("{} does not list it", node.name))?;
    let standing = found["standing"].as_str().unwrap_or_default().to_owned();
    Ok((standing, found["alive"] == true))
}

/// Waits until all `nodes` list board `id` as diskless, and as online or offline.
fn wait_for_diskless(nodes: &[Node], id: &str, online: bool, deadline: Duration) -> Duration {
    let check = || {
        nodes
            .iter()
            .try_for_each(|node| match member_state(node, id)? {
                (standing, alive) if standing == "diskless" && alive == online => Ok(()),
                other => Err(format!("{} sees {other:?}", node.name)),
            })
    };
    wait::until_timed("it is seen as diskless", deadline, check).1
}

fn stats(node: &Node) -> Value {
    node.call("get_node_stats", json!({})).expect("stats")
}

#[test]
fn diskless_board_serves_clients_and_its_loss_degrades_nothing() {
    let lab = Lab::new(ROUNDEL, "diskless", 4);
    let nodes = ring::form(&lab, 0..3);
    make_read_only(&lab, 3);
    let mut diskless = Node::start(&lab, 3);
    let took = wait_for_diskless(&nodes, &diskless.id, true, ring::SETTLE_TIMEOUT);
    println!("in the ring {took:?} after it was ready");
    for i in 0..40 {
        diskless.put(&format!("k{i}"), "v").expect("three boards");
    }
    for i in 0..40 {
        assert_eq!(diskless.get(&format!("k{i}")).expect("a value"), "v");
    }
    for node in &nodes {
        wait::until("every board holds each", ring::SETTLE_TIMEOUT, || {
            let items = stats(node)["items"].clone();
            (items == 40).then_some(()).ok_or(items.to_string())
        });
    }
    let own = stats(&diskless);
    assert_eq!(
        (&own["items"], &own["store"]),
        (&json!(0), &json!("diskless"))
    );
    assert_eq!(own["safe_to_unplug"], true);
    // Other boards also report that it is diskless.
    let at = nodes[0].endpoint().to_string();
    let output = lab.board(0).output(ROUNDEL, &["nodes", "--node", &at]);
    let line = output.lines().find(|line| line.contains(&diskless.name));
    let line = line.unwrap_or_else(|| panic!("{output}"));
    assert!(line.contains('!') && line.contains("diskless"), "{output}");
    let output = lab.board(0).output(ROUNDEL, &["status", "--node", &at]);
    assert!(output.contains("has no working disk"), "{output}");

    let id = diskless.id.clone();
    diskless.kill();
    let took = wait_for_diskless(&nodes, &id, false, OFFLINE_TIMEOUT);
    println!("absent {took:?} after the kill");
    for (i, node) in nodes.iter().cycle().take(30).enumerate() {
        let put = json!({"key": format!("k{i}"), "value": "w", "consistency": "all"});
        let put = node.call("put", put).expect("nothing is missing");
        assert_ne!(put["degraded"], true, "{put}");
        let scan = node
            .call("scan_items", json!({"limit": 5}))
            .expect("a page");
        assert_ne!(scan["degraded"], true, "{scan}");
    }
    wait::until("it is not missed", ring::SETTLE_TIMEOUT, || {
        let reason = stats(&nodes[0])["unplug_reason"].clone();
        (reason == "").then_some(()).ok_or(reason.to_string())
    });

    leave_on_terminate(&lab, 3);
    let mut again = Node::start(&lab, 3);
    assert_eq!(again.id, id, "the machine was up all the time");
    wait_for_diskless(&nodes, &id, true, ring::SETTLE_TIMEOUT);
    assert_eq!(again.get("k3").expect("a value"), "w");
    assert!(again.terminate().success());
    wait::until("it has left", ring::SETTLE_TIMEOUT, || {
        nodes
            .iter()
            .try_for_each(|node| match member_state(node, &id) {
                Ok(seen) => Err(format!("{} sees {seen:?}", node.name)),
                Err(_) => Ok(()),
            })
    });
    let data = lab.directory().join(StartOptions::on(3).data);
    let left = fs::read_dir(&data).expect("a directory").count();
    assert_eq!(left, 0, "nothing is written to the directory");
}
