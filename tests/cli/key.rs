//! `roundel key`: how it resolves a board's name or id, and which requests it sends.

use serde_json::{Value, json};

use crate::{FakeBoard, cluster_state, code, error, result, roundel, text};

fn ring() -> FakeBoard {
    let asking = json!({"id": "c".repeat(64), "name": "roof", "addr": "fd00::3", "port": 38400});
    FakeBoard::new(move |method, _| match method {
        "get_cluster_state" => result(cluster_state()),
        "get_key_state" | "revoke_node" | "accept_node" | "ask_to_join" => result(json!({
            "access": "keyed", "kid": "ab", "epoch": 2, "previous": null, "window_s": 0,
            "members": 2, "asking": [asking], "code": null, "revoked": [], "tls_pin": "",
        })),
        "make_join_code" => result(json!({"code": "1234-5678", "left_s": 600, "attempts": 5})),
        _ => error(-32_601, Value::Null),
    })
}

#[test]
fn join_code_is_printed_alone() {
    let output = ring().run(&["key", "code"]);
    assert_eq!(text(&output.stdout), "1234-5678\n");
}

#[test]
fn join_says_what_the_board_gives_up_and_asks_first() {
    let fake = ring();
    let output = fake.run(&["key", "join"]);
    assert_ne!(code(&output), 0);
    assert!(text(&output.stderr).contains("gives up its password"));
    assert!(!fake.requests().concat().contains("ask_to_join"));
    assert_eq!(code(&fake.run(&["key", "join", "--yes"])), 0);
    assert!(fake.requests().concat().contains("ask_to_join"));
}

#[test]
fn waiting_board_is_shown_until_it_is_accepted() {
    let waiting = "waiting to join: roof at [fd00::3]:38400";
    assert!(text(&ring().run(&["key", "show"]).stdout).contains(waiting));
    let accepted = text(&ring().run(&["key", "accept", "roof"]).stdout);
    assert!(
        accepted.contains("epoch 2") && !accepted.contains("waiting"),
        "{accepted}"
    );
}

#[test]
fn revoke_and_accept_resolve_name_or_id_prefix() {
    for (verb, selector, id) in [
        ("revoke", "attic", '1'),
        ("revoke", "1111", '1'),
        ("accept", "roof", 'c'),
        ("accept", "CCCC", 'c'),
    ] {
        let fake = ring();
        let output = fake.run(&["key", verb, selector]);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        let request = fake.requests().pop().expect("a request");
        assert!(request.contains(&format!("{verb}_node")), "{request}");
        assert!(request.contains(&id.to_string().repeat(64)), "{request}");
    }
    let fake = ring();
    assert_eq!(
        code(&fake.run(&["key", "accept", "roof", &"d".repeat(64)])),
        0
    );
    assert_eq!(
        fake.requests()
            .iter()
            .filter(|it| it.contains("accept_node"))
            .count(),
        2
    );
    // An unlisted board can be named by its full id.
    let unlisted = "d".repeat(64);
    assert_eq!(code(&ring().run(&["key", "revoke", &unlisted])), 0);
}

#[test]
fn unknown_board_name_is_rejected() {
    for (verb, lists) in [("revoke", "roundel nodes"), ("accept", "roundel key show")] {
        let fake = ring();
        let output = fake.run(&["key", verb, "cellar"]);
        assert_eq!(code(&output), 3);
        let stderr = text(&output.stderr);
        assert!(stderr.contains(lists), "{stderr}");
        let requests = fake.requests();
        assert!(
            requests.iter().all(|it| it.contains("get_")),
            "{requests:?}"
        );
    }
}

#[test]
fn key_file_commands_print_json() {
    let directory = tempfile::tempdir().unwrap();
    let path = |name: &str| directory.path().join(name).display().to_string();
    let run = |args: &[&str]| -> Value {
        let output = roundel(&[&["key"], args, &["--json"]].concat(), b"");
        let printed = [output.stdout, output.stderr].concat();
        serde_json::from_slice(&printed).unwrap()
    };
    let (file, data) = (path("new.key"), path("data"));
    let new = run(&["new", &file]);
    assert!(new["kid"].is_string(), "{new}");
    assert_eq!(new, json!({"file": file, "kid": new["kid"], "epoch": 0}));
    assert_eq!(run(&["new", &file])["error"]["exit"], 2);
    let imported = run(&["import", &file, "--data", &data]);
    assert_eq!(imported["kid"], new["kid"]);
    assert_eq!(imported["file"], path("data/cluster.key"));
    // The keyring does not exist until the board has started.
    assert_eq!(run(&["export", "--data", &data])["error"]["exit"], 2);
}
