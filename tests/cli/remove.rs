//! `roundel remove --prefix` and `--all`: confirmation, paging and failures.

use std::collections::BTreeSet;
use std::fs::File;

use super::*;

/// A fake board with `count` keys in pages of 100. The key `k00001` is a lock, and the removal of
/// `failing` fails.
fn board(count: usize, degraded: bool, failing: &'static str) -> FakeBoard {
    FakeBoard::new(move |method, params| match method {
        "remove" if params["key"] == failing => error(-32_003, Value::Null),
        "remove" => result(json!({"key": params["key"], "removed": true})),
        _ => {
            let after = params["after"].as_str();
            let after = after.map_or(0, |key| key[1..].parse().unwrap());
            let end = count.min(after + 100);
            let item = |n| json!({"key": format!("k{n:05}"), "value": 1, "locked": n == 1});
            let items: Vec<Value> = (after + 1..=end).map(item).collect();
            let next = (end < count).then(|| format!("k{end:05}"));
            result(json!({"items": items, "next": next, "degraded": degraded}))
        }
    })
}

fn removed_keys(fake: &FakeBoard) -> BTreeSet<String> {
    let requests = fake.requests().into_iter();
    requests
        .map(|request| serde_json::from_str::<Value>(&request).unwrap())
        .filter(|request| request["method"] == "remove")
        .map(|request| request["params"]["key"].as_str().unwrap().to_owned())
        .collect()
}

#[test]
fn prefix_removal_covers_every_page_and_skips_locks() {
    let fake = board(251, false, "");
    let output = fake.run(&["remove", "--prefix", "k", "--yes"]);
    assert_eq!(code(&output), 0, "{output:?}");
    assert_eq!(
        text(&output.stdout),
        "removed 250 keys with the prefix 'k'\n"
    );
    assert!(text(&output.stderr).contains("skipping 1 key in use by a lock"));
    assert!(fake.requests()[0].contains(r#""prefix":"k""#));
    let expected: BTreeSet<_> = (2..=251).map(|n| format!("k{n:05}")).collect();
    assert_eq!(removed_keys(&fake), expected);
    let output = board(3, false, "").run(&["remove", "--all", "-y", "--json"]);
    let printed: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(printed, json!({"matched": 2, "removed": 2, "locked": 1}));
}

#[test]
fn nothing_is_removed_by_accident() {
    let fake = board(3, false, "");
    for (args, message) in [
        (&["remove", "--prefix", "k"][..], "2 keys with the prefix"),
        (&["remove", "--all"], "add --yes"),
        (&["remove", "--prefix", "", "--yes"], "the prefix is empty"),
        (&["remove", "--prefix", "--yes"], "a value is required"),
        (&["remove", "--yes"], "required"),
        (&["remove", "k", "--all", "--yes"], "cannot be used with"),
        (
            &["remove", "--all", "-y", "--expect", "v"],
            "cannot be used",
        ),
    ] {
        let output = fake.run_with(args, b"yes\n");
        assert_eq!(code(&output), 2, "{args:?}");
        assert!(text(&output.stderr).contains(message), "{output:?}");
    }
    assert!(removed_keys(&fake).is_empty());
}

#[test]
fn only_yes_on_the_terminal_confirms() {
    for (answer, exit, removed) in [("y\n", 0, 2), ("\n", 1, 0), ("no\n", 1, 0), ("\x04", 1, 0)] {
        let fake = board(3, false, "");
        let pty = nix::pty::openpty(None, None).unwrap();
        let mut terminal = File::from(pty.master);
        terminal.write_all(answer.as_bytes()).unwrap();
        let output = command(&["remove", "--prefix", "k"])
            .env("ROUNDEL_NODE", fake.address.to_string())
            .stdin(pty.slave.try_clone().unwrap())
            .stderr(pty.slave.try_clone().unwrap())
            .output();
        assert_eq!(code(&output.unwrap()), exit, "{answer:?}");
        assert_eq!(removed_keys(&fake).len(), removed, "{answer:?}");
        File::from(pty.slave).write_all(b"$").unwrap();
        let shown = terminal_text_until(terminal, b'$');
        assert!(
            shown.contains("Remove 2 keys with the prefix 'k'?"),
            "{shown}"
        );
    }
}

fn terminal_text_until(terminal: File, end: u8) -> String {
    let mut shown = Vec::new();
    std::io::BufRead::read_until(&mut std::io::BufReader::new(terminal), end, &mut shown).unwrap();
    text(&shown)
}

#[test]
fn unfinished_removal_does_not_exit_with_success() {
    let remove = |fake: &FakeBoard| fake.run(&["remove", "--prefix", "k", "--yes"]);
    assert_eq!(code(&remove(&board(0, false, ""))), 3);
    assert_eq!(code(&remove(&board(0, true, ""))), 4);
    let output = remove(&board(2, true, ""));
    assert_eq!(code(&output), 4);
    assert_eq!(text(&output.stdout), "removed 1 key with the prefix 'k'\n");
    let failing = board(50, false, "k00003");
    let output = remove(&failing);
    assert_eq!(code(&output), 4);
    assert!(text(&output.stderr).contains("stopped at the key 'k00003'"));
    let removed = format!("removed {} keys", removed_keys(&failing).len() - 1);
    assert!(text(&output.stdout).starts_with(&removed), "{output:?}");
}
