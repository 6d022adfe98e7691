//! `roundel council` against a fake board: the parameters that it sends, and the states and errors
//! that need several sites. `tests/daemon` verifies real proofs.

use roundel_test_support::process::Process;
use roundel_test_support::wait::until_true;

use super::*;

const ID: &str = "9f2c000000000000000000000000000000000000000000000000000000000000";

fn run(fake: &FakeBoard, line: &str) -> Output {
    let words = ["council"].into_iter().chain(line.split_whitespace());
    fake.run(&words.collect::<Vec<_>>())
}

fn council() -> Value {
    json!({
        "id": ID, "name": "ann", "board": "attic", "height": 41, "needed": 3,
        "sites": [
            {"name": "ann", "boards": 3, "entries": 1},
            {"name": "bob", "boards": 1, "entries": 2, "linked": true, "lied": {"height": 7}},
            {"name": "cem", "boards": 1, "entries": 0, "heard_ago_s": 7_200},
            {"name": "dora", "boards": 1, "entries": 0, "heard_ago_s": null},
        ],
        "motions": [
            {"number": 38, "by": "cem", "admit": "bob", "board_ids": ["b0"], "agreed": ["cem"]},
            {"number": 39, "by": "ann", "dismiss": "bob", "agreed": ["ann", "dora"]},
        ],
        "applicants": ["eve"], "problem": "bob lied\u{1b}[2J\nlinked",
    })
}

#[test]
fn only_the_given_options_are_sent() {
    let fake = FakeBoard::new(|_, _| result(json!({"items": [], "removed": true})));
    let join = format!("join ann {ID}");
    let lines = [
        ("put k hi", r#"put_entry {"key":"k","value":"hi"}"#),
        ("put k -", r#"put_entry {"key":"k","value_base64":""}"#),
        (
            "put k -1 --new",
            r#"put_entry {"key":"k","value":-1,"expect":null}"#,
        ),
        (
            "put k 1 --string --expect 4",
            r#"put_entry {"key":"k","value":"1","expect":4}"#,
        ),
        ("remove k", r#"remove_entry {"key":"k"}"#),
        (
            "get k --consistency all",
            r#"get_entry {"key":"k","consistency":"all"}"#,
        ),
        (
            "list a/ --limit 2",
            r#"list_entries {"prefix":"a/","limit":2}"#,
        ),
        ("found", "found_council {}"),
        ("found --as ann", r#"found_council {"as":"ann"}"#),
        (
            &join,
            &format!(r#"join_council {{"site":"ann","id":"{ID}"}}"#),
        ),
        ("admit b --as c", r#"move_council {"admit":"b","as":"c"}"#),
        ("dismiss b", r#"move_council {"dismiss":"b"}"#),
        ("agree 2", r#"move_council {"agree":2}"#),
        ("resume", r#"move_council {"resume":true}"#),
        ("leave --force", r#"leave_council {"force":true}"#),
    ];
    for (line, expected) in lines {
        let output = run(&fake, &format!("{line} --json"));
        assert_eq!(code(&output), 0, "{line}: {output:?}");
        let (method, params) = expected.split_once(' ').unwrap();
        let sent: Value = serde_json::from_str(&fake.requests().pop().unwrap()).unwrap();
        assert_eq!(sent["method"], method);
        assert_eq!(sent["params"], params.parse::<Value>().unwrap(), "{line}");
    }
}

#[test]
fn invalid_input_sends_nothing() {
    let fake = FakeBoard::new(|_, _| result(Value::Null));
    for line in [
        "join ann 9f2c",
        "agree two",
        "put k 1 --expect 1.0",
        "put k 1 --expect 1 --new",
        "put k 1 --ttl 5s",
        "put k nope --json-value",
    ] {
        assert_eq!(code(&run(&fake, line)), 2, "{line}");
    }
    let large = fake.run_with(&["council", "put", "k", "-"], &[0; 4_097]);
    assert!(text(&large.stderr).contains("at most 4 KiB"), "{large:?}");
    assert!(fake.requests().is_empty());
}

#[test]
fn put_reports_the_decision() {
    for (signers, printed) in [
        (json!(3), "agreed at height 41 by 3 of 4 sites\n"),
        (Value::Null, "agreed at height 41\n"),
    ] {
        let decided = json!({"key": "k", "version": 41, "signers": signers, "sites": 4});
        let fake = FakeBoard::new(move |_, _| result(decided.clone()));
        assert_eq!(text(&run(&fake, "put k 1").stdout), printed);
    }
}

#[test]
fn errors_point_to_the_commands_of_the_council() {
    let unknown = json!({"reason": "bob is offline", "outcome": "unknown", "absent": ["bob"]});
    let taken = json!({"reason": "it is ann's\u{1b}", "key": "k", "by": "ann", "version": 4});
    let advised = json!({"reason": "no council; found one"});
    for (number, data, exit, part) in [
        (-32_003, unknown, 4, "offline\n  next: the change may still"),
        (-32_010, taken, 6, "\\u{1b}\n  next: `roundel council get"),
        (-32_004, Value::Null, 3, "roundel council list"),
        (-32_602, advised, 1, "no council\n  next: found one"),
        (-32_002, Value::Null, 5, "--key FILE"),
    ] {
        let fake = FakeBoard::new(move |_, _| error(number, data.clone()));
        let output = run(&fake, "put k 1");
        assert_eq!(code(&output), exit, "{output:?}");
        assert!(text(&output.stderr).contains(part), "{output:?}");
    }
}

#[test]
fn status_shows_members_motions_and_problems() {
    let fake = FakeBoard::new(|_, _| result(council()));
    let expected = format!(
        "council {ID}
this site is ann; height 41; a change needs 3 of 4 sites; run by board attic
  ann   this site; 3 boards, 1 key
  bob   linked; 1 board, 2 keys; signed conflicting messages
  cem   no direct link, last message 2 h 0 min ago; 1 board, 0 keys
  dora  no direct link, no message yet; 1 board, 0 keys
motion 38 by cem, to replace the boards of the existing member bob; agreed: cem
  board b0
  to agree: roundel council agree 38
motion 39 by ann, to dismiss bob; agreed: ann, dora
eve asks to join
  to open a motion: roundel council admit eve
problem: bob lied\\u{{1b}}[2J\\nlinked
"
    );
    for line in ["", "status"] {
        assert_eq!(text(&run(&fake, line).stdout), expected);
    }
}

#[test]
fn motions_say_when_they_replace_the_boards_of_a_member() {
    let fake = FakeBoard::new(|method, _| match method {
        "get_council" => result(council()),
        _ => result(json!({"motion": 38, "passed": false, "agreed": 2, "needed": 3})),
    });
    let replace = "replace the boards of the existing member bob";
    for (line, subject) in [
        ("admit eve", "admit eve"),
        ("admit bob --as eve", "admit eve"),
        ("admit bob --as bob", replace),
        ("admit eve --as bob", replace),
        ("agree 38", replace),
        ("dismiss bob", "dismiss bob"),
    ] {
        let expected = format!("motion 38 to {subject} is open: 2 agreed, 3 needed\n");
        assert_eq!(text(&run(&fake, line).stdout), expected, "{line}");
    }
    let printed = text(&run(&fake, "admit eve --as bob --json").stdout);
    assert!(printed.contains(r#""replaces":true"#), "{printed}");
}

#[test]
fn list_follows_pages_and_escapes_what_a_site_chose() {
    let fake = FakeBoard::new(|_, params| {
        let item = match params["after"].is_null() {
            true => json!({"key": "a\n\u{1b}", "value": "\u{202e}", "by": "ann", "version": 1}),
            false => json!({"key": "b", "value_base64": "AAE=", "by": "bob", "version": 2}),
        };
        result(json!({"items": [item], "next": "a"}))
    });
    let printed = text(&run(&fake, "list --consistency all").stdout);
    let expected = "a\\n\\u{1b}\tann\t\"\\u{202e}\"\nb\tbob\t<2 bytes>\n";
    assert_eq!(printed, expected);
    let requests = fake.requests().concat();
    assert_eq!(requests.matches("consistency").count(), 1, "{requests}");
}

#[test]
fn watch_derives_changes_from_a_full_listing() {
    let entry = |key: &str, n: u64| json!({"key": key, "value": n, "by": "ann", "version": n});
    let fake = FakeBoard::new(move |method, params| {
        let (items, since) = match (method, params["since"].as_u64()) {
            ("watch_entries", None) => (json!([entry("a", 1), entry("b", 2), entry("c", 3)]), 3),
            ("watch_entries", _) => (json!([entry("a", 1), entry("c", 9)]), 9),
            _ => return result(cluster_state()),
        };
        result(json!({"items": items, "since": since, "whole": true, "next": null}))
    });
    let address = fake.address.to_string();
    let watch = Process::spawn(&mut command(&["council", "watch", "--node", &address]));
    let deadline = std::time::Duration::from_secs(15);
    until_true("a removal", deadline, || watch.stdout().contains("removed"));
    let expected = "a\tann\t1\nb\tann\t2\nc\tann\t3\nc\tann\t9\nb\t\tremoved\n";
    assert_eq!(watch.stdout(), expected);
}

#[test]
fn proof_is_printed_in_ascii() {
    let proof = json!({"entry": {"key": "Küche/🔌\u{7f}"}});
    let sent = proof.clone();
    let printed = run(&FakeBoard::new(move |_, _| result(sent.clone())), "prove k").stdout;
    assert!(printed.is_ascii(), "{}", text(&printed));
    assert_eq!(serde_json::from_slice::<Value>(&printed).unwrap(), proof);
}

#[test]
fn verify_names_the_cause_of_unusable_input() {
    for (file, input, cause) in [
        ("-", &b" \r\n"[..], "it is empty"),
        ("-", b"{\"entry\":", "EOF while parsing"),
        ("-", b"{}", "missing field `entry`"),
        ("-", b"{\"\\u001b\":1}", "unknown field `\\u{1b}`"),
        ("-", b"\xff\xfe{\0}", "damaged UTF-16"),
        ("-", b"{\"K\xfcche\"", "not UTF-8"),
        ("/dev/zero", b"", "exceeds 16 MiB"),
        ("/no/such/file", b"", "/no/such/file cannot be read"),
    ] {
        let output = roundel(&["council", "verify", file, "--council", ID], input);
        assert_eq!((code(&output), output.stdout.len()), (1, 0), "{output:?}");
        assert!(text(&output.stderr).contains(cause), "{output:?}");
    }
    assert_eq!(code(&roundel(&["council", "verify", "-"], b"")), 2);
}
