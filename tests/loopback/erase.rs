//! A board that is erased keeps nothing, and one that is reset keeps no credential of its ring.

use std::fs;
use std::path::Path;

use roundel_test_support::process::command;
use roundel_test_support::wait::{until, until_true};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::ring::{DEADLINE, Ring};
use crate::s3::send;

/// Runs the program, and returns its exit code and all its output.
fn roundel(arguments: &str) -> (i32, String) {
    let output = command(ROUNDEL).args(arguments.split(' ')).output();
    let output = output.unwrap();
    let text = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
    (output.status.code().unwrap(), text)
}

#[track_caller]
fn assert_says(arguments: &str, code: i32, text: &str) {
    let result = roundel(arguments);
    assert!(result.0 == code && result.1.contains(text), "{result:?}");
}

fn node(ring: &Ring, board: usize) -> String {
    format!("--node 127.0.0.1:{}", ring.boards[board].address.port())
}

/// Confirms the ring, stores a file of several blocks, and returns the S3 key.
fn upload(ring: &Ring) -> Value {
    ring.call(0, "confirm_cluster", json!({}));
    let key = ring.call(0, "make_s3_key", json!({"scope": "write"}));
    for (path, body) in [("/photos", ""), ("/photos/a", &"photo".repeat(500_000))] {
        until_true(path, DEADLINE, || {
            send(&ring.boards[0], &key, "PUT", path, body).status == 200
        });
    }
    key
}

#[track_caller]
fn assert_erased(data: &Path) {
    let names = fs::read_dir(data)
        .unwrap()
        .map(|it| it.unwrap().file_name());
    assert_eq!(Vec::from_iter(names), ["lock"]);
    assert_says(&format!("extract {} --list", data.display()), 3, "no store");
}

/// Returns a ring of two with a file, whose board 1 is revoked and knows it.
fn with_revoked_board(test: &str) -> (Ring, Value) {
    let ring = Ring::unconfigured(test, 2);
    let key = upload(&ring);
    let script = json!({"name": "greet", "code": "function greet() { return 1 }"});
    ring.call(0, "set_method", script);
    ring.call(1, "greet", json!({}));
    let id = ring.call(1, "get_node_state", json!({}))["hash"].take();
    ring.call(0, "revoke_node", json!({"node": id}));
    until_true("the board is out", DEADLINE, || {
        ring.call(1, "get_node_state", json!({}))["activity"] == "out"
    });
    (ring, key)
}

#[test]
fn member_hands_its_data_over_and_stays_away_once_it_is_erased() {
    let mut ring = Ring::unconfigured("erase-member", 2);
    let key = upload(&ring);
    let erase = format!("erase {}", node(&ring, 1));
    assert_says(&erase, 2, "add --yes");
    let other = ring.call(0, "get_node_state", json!({}))["hash"].take();
    let params = json!({"node": other, "discard": true});
    ring.boards[1].call("erase_board", params).unwrap_err();

    assert_says(&format!("{erase} --yes"), 0, "the board is erased");
    assert_erased(&ring.data(1));
    assert!(ring.boards[1].is_running());
    assert_eq!(ring.boards[1].client().get("/").unwrap().status, 410);
    assert_says(
        &format!("status {}", node(&ring, 1)),
        4,
        "this board is erased",
    );
    assert_eq!(ring.call(0, "get_node_state", json!({}))["members"], 1);
    let photo = send(&ring.boards[0], &key, "GET", "/photos/a", "");
    assert_eq!(photo.body.len(), 2_500_000);

    // The other board now has the only replica.
    let params = json!({"node": other});
    ring.boards[0].call("erase_board", params).unwrap_err();
    let erase = format!("erase {} --yes", node(&ring, 0));
    assert_says(&erase, 2, "MB of keys and files");
    assert_says(&format!("{erase} --discard"), 0, "the board is erased");
    assert_erased(&ring.data(0));
}

#[test]
fn retired_board_leaves_and_keeps_its_data_and_the_last_one_stays() {
    let ring = Ring::unconfigured("retire", 2);
    let key = upload(&ring);
    let progress = |at| ring.call(at, "get_erasure", json!({}))["progress"].take();
    ring.call(1, "retire_board", json!({}));
    until_true("the board has left", DEADLINE, || {
        progress(1)["state"] == "idle" && ring.call(0, "get_node_state", json!({}))["members"] == 1
    });
    assert!(ring.data(1).join("store/large").exists());
    let photo = send(&ring.boards[0], &key, "GET", "/photos/a", "");
    assert_eq!(photo.body.len(), 2_500_000);
    ring.call(0, "retire_board", json!({}));
    until_true("the last board refuses", DEADLINE, || {
        progress(0)["state"] == "failed"
    });
}

#[test]
fn board_that_has_left_is_erased_without_loss_unless_it_left_at_once() {
    let ring = Ring::with_key("erase-left");
    upload(&ring);
    assert_says(&format!("leave {}", node(&ring, 2)), 0, "`roundel erase`");
    assert_says(&format!("erase {} --yes", node(&ring, 2)), 0, "has left");
    assert_erased(&ring.data(2));
    ring.call(1, "leave_ring", json!({"mode": "immediate"}));
    assert_says(&format!("erase {} --yes", node(&ring, 1)), 2, "--discard");
}

#[test]
fn member_that_cannot_hand_over_is_not_erased_while_it_runs_or_is_stopped() {
    let mut ring = Ring::unconfigured("erase-stopped", 2);
    upload(&ring);
    ring.boards[1].kill();
    // At first the other board still counts as online, and the leave fails.
    let erase = format!("erase {} --yes --discard", node(&ring, 0));
    assert_says(&erase, 1, "nothing was erased");
    assert_says(&erase, 1, "switch them on");
    let [running, stopped] = [0, 1].map(|it| format!("erase --data {}", ring.data(it).display()));
    assert_says(&format!("{running} --yes --discard"), 1, "is running");
    assert_says(&format!("{stopped} --yes"), 2, "was in a ring");
    assert_says(&format!("{stopped} --discard"), 2, "add --yes");
    assert_says(&format!("{stopped}/store --yes --discard"), 3, "no board");
    let extract = format!("extract {} --list", ring.data(1).display());
    assert!(roundel(&extract).1.contains("photos/a"));
    assert_says(&format!("{stopped} --yes --discard"), 0, "is erased");
    assert_erased(&ring.data(1));
}

#[test]
fn interrupted_erasure_is_finished_at_the_next_start() {
    let mut ring = Ring::unconfigured("erase-cut", 1);
    upload(&ring);
    let id = ring.boards[0].ready_field("id");
    ring.boards[0].kill();
    fs::write(ring.data(0).join("erasing"), "").unwrap();
    fs::remove_dir_all(ring.data(0).join("store/db")).unwrap();
    let mut board = ring.launches[0].spawn(DEADLINE);
    board.wait_for_log("This board is erased");
    assert_erased(&ring.data(0));
    assert!(board.is_running() && board.ready_line().is_none());
    board.kill();
    assert_ne!(ring.launches[0].start(DEADLINE).ready_field("id"), id);
}

#[test]
fn board_whose_data_survives_behind_a_link_is_not_called_erased() {
    let ring = Ring::unconfigured("erase-link", 1);
    upload(&ring);
    let snapshot = ring.data(9);
    fs::hard_link(ring.data(0).join("identity.pk8"), &snapshot).unwrap();
    let identity = fs::read(&snapshot).unwrap();
    let (code, text) = roundel(&format!("erase {} --yes --discard", node(&ring, 0)));
    assert!(code == 0 && text.contains("not fully erased"), "{text}");
    assert!(!text.contains("board is erased"), "{text}");
    ring.boards[0].wait_for_log("keeps its data under another name");
    assert_erased(&ring.data(0));
    assert_eq!(fs::read(&snapshot).unwrap(), identity);
}

#[test]
fn revoked_board_and_waiting_board_are_erased() {
    let (ring, _) = with_revoked_board("erase-revoked");
    let erase = format!("erase {} --yes", node(&ring, 1));
    assert_says(&erase, 2, "--discard");
    assert_says(&format!("{erase} --discard"), 0, "the board is erased");
    assert_erased(&ring.data(1));

    let mut ring = ring;
    ring.boards[1].kill();
    ring.boards[1] = ring.launches[1].start(DEADLINE);
    until_true("the board waits", DEADLINE, || {
        ring.call(0, "get_key_state", json!({}))["asking"][0].is_object()
    });
    assert_says(&format!("{erase} --discard"), 0, "the board is erased");
    assert_erased(&ring.data(1));
}

#[test]
fn reset_board_refuses_the_s3_key_of_its_former_ring() {
    for option in ["", " --join"] {
        let (ring, key) = with_revoked_board(&format!("reset{}", option.len()));
        let (node, saved) = (node(&ring, 1), ring.data(9));
        // The manual advises this for the last board of a ring.
        assert_says(&format!("script pull {} {node}", saved.display()), 0, "");
        assert!(saved.join("greet.js").exists());
        assert_says(&format!("key reset {node}{option}"), 0, "S3 keys");
        until("the board has restarted", DEADLINE, || {
            let response = ring.boards[1]
                .client()
                .try_call("get_node_state", json!({}));
            let state = response.map_err(|it| it.to_string())?.unwrap_or_default();
            let is_reset = state["activity"].as_str().is_some_and(|it| it != "out");
            is_reset.then_some(()).ok_or(state.to_string())
        });
        until_true("the backup is refused", DEADLINE, || {
            let status = send(&ring.boards[1], &key, "PUT", "/photos/b", "b").status;
            assert_ne!(status, 200);
            status == 403
        });
        ring.boards[1].call("greet", json!({})).unwrap_err();
    }
}

#[test]
fn board_is_erased_through_another_as_the_page_does() {
    let ring = Ring::with_key("erase-forwarded");
    let id = ring.call(2, "get_node_state", json!({}))["hash"].take();
    let request = json!({"jsonrpc": "2.0", "id": 1, "method": "erase_board",
        "params": {"node": id, "discard": false}, "dest": id, "forward": true});
    let response = ring.boards[0].client().post(request.to_string().as_bytes());
    assert_eq!(response.json()["result"]["accepted"], true, "{response:?}");
    ring.boards[2].wait_for_log("This board is erased");
    assert_erased(&ring.data(2));
}
