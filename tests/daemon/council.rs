//! A council of one site on a real board: entries, limits, proofs and restarts.

use std::fs;
use std::thread;
use std::time::{Duration, Instant};

use roundel::council::wire::{ENTRIES_MAX, ENTRY_BYTES_MAX, VALUE_BYTES_MAX};
use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process::{self, Process};
use roundel_test_support::wait::{holds, is_long, until, until_true};
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::backup::roundel;
use crate::keyed::{code, keyed, reason};
use crate::process::{DEADLINE, start_logging};

/// Runs a subcommand, checks its exit code and a part of its output, and returns the output.
#[track_caller]
fn check(board: &Daemon, line: &str, exit: i32, part: &str) -> String {
    let words: Vec<_> = ["council"].into_iter().chain(line.split(' ')).collect();
    let (code, printed) = roundel(board, &words);
    assert!(code == exit && printed.contains(part), "{line}: {printed}");
    printed
}

/// Founds a council as ann, and returns its id.
fn found(board: &Daemon) -> String {
    let printed = check(board, "found --as ann", 0, "this site is ann");
    printed.lines().next().unwrap().to_owned()
}

/// Puts a value, and returns its version.
fn put(board: &Daemon, key: &str, value: impl Into<Value>) -> Result<u64, Value> {
    let decided = board.call("put_entry", json!({"key": key, "value": value.into()}))?;
    Ok(decided["version"].as_u64().unwrap())
}

/// Returns a JSON string that takes this many bytes with its quotes.
fn text_of(bytes: usize) -> String {
    "x".repeat(bytes - 2)
}

/// Runs `verify` on a file with this content. Returns the exit code and all that it printed.
fn verify(content: &[u8], id: &str, options: &[&str]) -> (i32, String) {
    let file = tempfile::NamedTempFile::new().unwrap();
    fs::write(file.path(), content).unwrap();
    let mut command = process::command(ROUNDEL);
    command.args(["council", "verify", "--council", id]);
    let output = command.args(options).arg(file.path()).output().unwrap();
    let printed = String::from_utf8([output.stdout, output.stderr].concat());
    (output.status.code().unwrap(), printed.unwrap())
}

#[test]
fn entries_are_put_read_watched_and_removed() {
    keyed(|board| {
        found(board);
        let first = put(board, "a/1", "one").unwrap();
        let mut command = process::command(ROUNDEL);
        command.args(["council", "watch", "a/", "--node"]);
        let watch = Process::spawn(command.arg(board.address.to_string()));
        let wait_for = |line: &str| until_true(line, DEADLINE, || watch.stdout().ends_with(line));
        wait_for("a/1\tann\t\"one\"\n");

        let agreed = format!("agreed at height {} by 1 of 1 site\n", first + 1);
        check(board, "put b null --new", 0, &agreed);
        assert_eq!(check(board, "get b", 0, ""), "null\n");
        assert_eq!(check(board, "get a/1 --raw", 0, ""), "one");
        check(board, "get a/1 --consistency all --json", 0, "\"ann\"");
        check(board, "put a/1 2 --new", 6, "");
        check(board, &format!("put a/1 2 --expect {}", first + 1), 6, "");
        check(board, &format!("put a/1 2 --expect {first}"), 0, "agreed");
        wait_for("a/1\tann\t2\n");
        assert_eq!(check(board, "list", 0, ""), "a/1\tann\t2\nb\tann\tnull\n");
        assert_eq!(check(board, "list --limit 1", 0, ""), "a/1\tann\t2\n");
        check(board, "status", 0, "ann  this site; 1 board, 2 keys");
        let own = board.call("scan_items", json!({})).unwrap();
        assert_eq!(own["items"], json!([]), "the ring's keys are separate");

        let stale = board.call("remove_entry", json!({"key": "a/1", "expect": first}));
        let stale = stale.unwrap_err();
        let now = board.call("get_entry", json!({"key": "a/1"})).unwrap();
        assert_eq!(code(&stale), -32_010);
        assert_eq!(stale["data"]["version"], now["version"]);
        check(board, "remove a/1", 0, "removed a/1: agreed at height");
        wait_for("a/1\t\tremoved\n");
        assert_eq!(watch.stdout().lines().count(), 3);
        for line in ["remove a/1", "get a/1", "prove a/1"] {
            check(board, line, 3, "roundel council list");
        }
    });
}

#[test]
fn invalid_parameters_are_refused_without_a_decision() {
    keyed(|board| {
        let id = found(board);
        let height = || board.call("get_council", json!({})).unwrap()["height"].clone();
        let before = height();
        let with = |name: &str, value: Value| json!({"key": "k", "value": 1, name: value});
        for (method, params) in [
            ("put_entry", with("ttl_s", json!(60))),
            ("put_entry", with("lease", json!(1))),
            ("put_entry", with("expect", json!("soon"))),
            ("put_entry", with("expect", json!(-1))),
            ("put_entry", with("value_base64", json!("AA=="))),
            ("put_entry", json!({"key": "k"})),
            ("put_entry", json!({"key": "", "value": 1})),
            ("put_entry", json!({"key": "k", "value_base64": "!"})),
            ("remove_entry", json!({})),
            ("get_entry", json!({"key": "k", "consistency": "most"})),
            ("list_entries", json!({"limit": 0})),
            ("watch_entries", json!({"since": 0, "wait_s": 61})),
            ("get_proof", json!({})),
            ("found_council", json!({})),
            ("join_council", json!({"site": "bob", "id": "9f2c"})),
            ("move_council", json!({})),
            ("move_council", json!({"dismiss": "bob", "resume": true})),
            ("move_council", json!({"dismiss": "Bob!"})),
        ] {
            let error = board.call(method, params.clone()).unwrap_err();
            assert_eq!(code(&error), -32_602, "{method} {params}: {error}");
        }
        assert_eq!(height(), before);
        check(board, &format!("join bob {id}"), 1, "council");
        check(board, "admit bob", 3, "bob");
        check(board, "dismiss bob", 3, "no member has this name");
        check(board, "dismiss ann", 1, "1 to 13 members");
        check(board, "resume", 0, "resumed");
        check(board, "agree 99", 3, "motion");
    });
}

#[test]
fn sizes_of_keys_and_values_are_limited() {
    keyed(|board| {
        found(board);
        let refused = |key: &str, bytes| code(&put(board, key, text_of(bytes)).unwrap_err());
        assert_eq!(refused("k", VALUE_BYTES_MAX + 1), -32_005);
        assert_eq!(refused(&"k".repeat(1_025), 2), -32_005);
        let key = |index: usize| format!("{index:01024}");
        let count = ENTRY_BYTES_MAX / (1_024 + VALUE_BYTES_MAX);
        for index in 0..count {
            put(board, &key(index), text_of(VALUE_BYTES_MAX)).unwrap();
        }
        let room = ENTRY_BYTES_MAX % (1_024 + VALUE_BYTES_MAX);
        assert_eq!(refused("k", room), -32_005);
        put(board, "k", text_of(room - 1)).unwrap();
        put(board, &key(0), text_of(VALUE_BYTES_MAX)).expect("a replacement takes no more room");
        check(board, "put l 1", 1, "128 KiB");
    });
}

#[test]
fn number_of_keys_is_limited() {
    keyed(|board| {
        found(board);
        for index in 0..ENTRIES_MAX {
            put(board, &index.to_string(), 1).unwrap();
        }
        let error = put(board, "more", 1).unwrap_err();
        assert!(code(&error) == -32_005 && reason(&error).contains("256"));
        assert_eq!(check(board, "list", 0, "").lines().count(), ENTRIES_MAX);
        put(board, "0", 2).unwrap();
        check(board, "remove 1", 0, "removed");
        put(board, "more", 1).unwrap();
    });
}

#[test]
#[ignore = "makes 600 changes and waits for more: ./tests/run --long"]
fn changes_above_the_rate_wait() {
    keyed(|board| {
        let start = Instant::now();
        found(board);
        // After the first 600, one change is allowed every 6 s.
        let is_slowed = (1..=700_u64).any(|count| {
            let before = Instant::now();
            put(board, "k", count).unwrap();
            assert!(count <= 601 + start.elapsed().as_secs() / 6, "{count}");
            count > 600 && before.elapsed() > Duration::from_secs(4)
        });
        assert!(is_slowed);
    });
}

#[test]
fn proof_is_valid_as_people_save_it_and_invalid_once_changed() {
    keyed(|board| {
        let id = &found(board);
        let version = put(board, "Küche\u{1b}", "ann").unwrap();
        let bytes = json!({"key": "bytes", "value_base64": "AP8="});
        board.call("put_entry", bytes).unwrap();
        let line = check(board, "prove Küche\u{1b}", 0, "certificate");
        let binary = check(board, "prove bytes", 0, "certificate");
        check(board, "remove Küche\u{1b}", 0, "removed");

        let height = version + 1;
        let valid = format!(
            "valid: signed by 1 of 1 site\nkey:     Küche\\u{{1b}}\nholder:  ann\n\
             version: {version}\nheight:  {height}\nvalue:   \"ann\"\n"
        );
        let proof: Value = serde_json::from_str(&line).unwrap();
        let windows = format!("\u{feff}{proof:#}\n").replace('\n', "\r\n");
        let wide = |to: fn(u16) -> [u8; 2]| windows.encode_utf16().flat_map(to).collect();
        let response = json!({"jsonrpc": "2.0", "result": proof, "id": 1}).to_string();
        let texts = [line.clone(), windows.clone(), response].map(String::into_bytes);
        let encodings = [wide(u16::to_le_bytes), wide(u16::to_be_bytes)];
        for content in texts.into_iter().chain(encodings) {
            assert_eq!(verify(&content, id, &[]), (0, valid.clone()));
        }
        let printed = verify(binary.as_bytes(), id, &["--json"]).1;
        let expected = json!({"key": "bytes", "value_base64": "AP8=", "by": "ann",
            "version": height, "height": height, "signers": 1, "sites": 1});
        assert_eq!(printed.parse::<Value>().unwrap(), expected);

        let assert_invalid = |proof: &Value, id: &str| {
            let (code, printed) = verify(proof.to_string().as_bytes(), id, &[]);
            assert!(code == 1 && printed.starts_with("roundel: the proof is not valid: "));
        };
        assert_invalid(&proof, &"0".repeat(64));
        for (pointer, value) in [
            ("/entry/key", json!("Keller")),
            ("/entry/by", json!("bob")),
            ("/entry/version", json!(height)),
            ("/entry/value_base64", json!("ImJvYiI=")),
            ("/block/height", json!(height + 1)),
            ("/certificate/votes", json!([])),
            ("/path", json!([])),
        ] {
            let mut changed = proof.clone();
            *changed.pointer_mut(pointer).unwrap() = value;
            assert_invalid(&changed, id);
        }
    });
}

#[test]
fn council_survives_a_kill_and_writes_nothing_while_idle() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let (key, data) = (directory.path().join("key"), directory.path().join("data"));
        fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        let options = ["--key-file", key.to_str().unwrap()];
        let mut board = start_logging(&data, &options, "roundel=info");
        let id = found(&board);
        let version = put(&board, "k", 1).unwrap();
        board.kill();

        let board = &start_logging(&data, &options, "roundel=info");
        let entry = until("the council runs again", DEADLINE, || {
            let entry = board.call("get_entry", json!({"key": "k"}));
            entry.map_err(|error| error.to_string())
        });
        assert_eq!(
            (&entry["value"], &entry["version"]),
            (&json!(1), &json!(version))
        );
        assert_eq!(put(board, "k", 2), Ok(version + 1));
        let proof = check(board, "prove k", 0, "certificate");
        assert_eq!(verify(proof.as_bytes(), &id, &[]).0, 0);

        let revision = || board.call("get_strong_state", json!({})).unwrap()["revision"].clone();
        let before = revision();
        assert!(before.is_u64(), "{before}");
        // The long run outlasts the first repetitions of an undecided height.
        let time = Duration::from_secs(if is_long() { 20 } else { 2 });
        holds("no write", time, Duration::from_millis(200), || {
            board.call("get_council", json!({})).unwrap();
            board.call("get_proof", json!({"key": "k"})).unwrap();
            let now = revision();
            (now == before).then_some(()).ok_or(format!("at {now}"))
        });
    });
}

#[test]
fn full_strong_keys_are_reported_and_a_change_waits_for_space() {
    keyed(|board| {
        found(board);
        let mut count = 0;
        for bytes in [500_000, 30_000, 2_000] {
            let fill = |n| json!({"key": format!("strong/{n}"), "value": text_of(bytes)});
            count = (count..count + 20)
                .find(|n| board.call("put", fill(*n)).is_err())
                .unwrap();
        }
        thread::scope(|scope| {
            let waiting = scope.spawn(|| put(board, "k", text_of(VALUE_BYTES_MAX)));
            until_true("the status names the cause", DEADLINE, || {
                let printed = check(board, "status", 0, "");
                printed.contains("counts as offline") && printed.contains("strong keys are full")
            });
            check(board, "get k", 3, "no such key");
            board.call("remove", json!({"key": "strong/0"})).unwrap();
            let version = waiting.join().unwrap().unwrap();
            let entry = board.call("get_entry", json!({"key": "k"})).unwrap();
            assert_eq!(entry["version"], version);
        });
        assert!(!check(board, "status", 0, "").contains("problem"));
    });
}

#[test]
fn council_is_left_and_founded_again() {
    keyed(|board| {
        let mut ids = Vec::new();
        for leave in ["leave", "leave --force"] {
            check(board, "status", 0, "this ring has no council");
            for line in ["put k 1", "get k", "list", "watch", "prove k", "leave"] {
                check(board, line, 1, "council found");
            }
            ids.push(found(board));
            check(board, "list", 0, "no such keys");
            check(board, "put k 1", 0, "agreed");
            check(board, leave, 0, "left the council");
        }
        assert_ne!(ids[0], ids[1]);
        assert_eq!(check(board, "status --json", 0, ""), "{\"id\":null}\n");
    });
}
