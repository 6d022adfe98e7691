//! `roundel site` between two rings of one board each, driven only through the commands.

use std::fs;
use std::io::Write;
use std::path::Path;
use std::process::Stdio;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::Value;

use crate::ROUNDEL;
use crate::process::DEADLINE;

/// The outcome of a command.
#[derive(Debug)]
struct Printed {
    code: i32,
    stdout: String,
    stderr: String,
}

fn start_ring(directory: &Path, cluster: &str, port: u16, key_byte: u8) -> Daemon {
    let key = directory.join(format!("{cluster}.key"));
    fs::write(&key, ClusterKey::new(1, [key_byte; 32]).to_text()).unwrap();
    let launch = Launch::new(ROUNDEL, directory.join(cluster)).cluster(cluster);
    let launch = launch.interface("lo").port(port).option("--key-file", key);
    let board = launch.start(DEADLINE);
    wait_for(&board, "put ready 1", "stored");
    board
}

fn run(board: &Daemon, line: &str, input: &str) -> Printed {
    let mut command = process::command("timeout");
    command.args(["60", ROUNDEL]).args(line.split(' '));
    command.env("ROUNDEL_NODE", board.address.to_string());
    command.stdout(Stdio::piped()).stderr(Stdio::piped());
    let mut child = command.stdin(Stdio::piped()).spawn().unwrap();
    let stdin = child.stdin.take();
    stdin.unwrap().write_all(input.as_bytes()).unwrap();
    let output = child.wait_with_output().unwrap();
    Printed {
        code: output.status.code().unwrap(),
        stdout: String::from_utf8(output.stdout).unwrap(),
        stderr: String::from_utf8(output.stderr).unwrap(),
    }
}

/// Checks a command's exit code, and a part of its result or its error.
#[track_caller]
fn check(board: &Daemon, line: &str, code: i32, part: &str) {
    let it = run(board, line, "");
    let text = if code == 0 { &it.stdout } else { &it.stderr };
    assert!(it.code == code && text.contains(part), "{line}: {it:?}");
}

/// Repeats a command until its result contains `part`.
fn wait_for(board: &Daemon, line: &str, part: &str) {
    until(&format!("{line}: {part}"), DEADLINE, || {
        let printed = run(board, line, "");
        let is_there = printed.stdout.contains(part);
        is_there.then_some(()).ok_or(format!("{printed:?}"))
    });
}

fn pair(home: &Daemon, aunt: &Daemon) {
    let invited = run(home, "site invite aunt --reach 127.0.0.1:38480", "");
    assert!(invited.stderr.contains("TCP port 38480"), "{invited:?}");
    let invitation = invited.stdout.strip_suffix('\n').unwrap();
    assert!(invitation.starts_with("roundel-site-1:") && !invitation.contains([' ', '\n']));
    check(home, "site", 0, "aunt: invited");

    let (start, end) = invitation.split_at(invitation.len() / 2);
    check(aunt, &format!("site add {start}"), 1, "mistyped");
    let added = run(aunt, "site add -", &format!("{start}\n  {end}\n"));
    assert_eq!(added.stdout, "paired with home (1 board)\n", "{added:?}");
    check(aunt, &format!("site add {invitation} --name b"), 1, "used");
    wait_for(home, "site list", "aunt: linked");
    wait_for(aunt, "site", "home: linked");
}

fn keep_a_copy(home: &Daemon, aunt: &Daemon) {
    assert_eq!(run(home, "cp - ring:photos/a.txt", "beach").code, 0);
    check(home, "site share uncle photos", 3, "uncle");
    check(home, "site share aunt photos", 0, "shared photos with aunt");
    wait_for(aunt, "site", "roundel site keep home photos --max SIZE");
    check(aunt, "site keep home diary --max 1M", 3, "diary");
    check(aunt, "site keep home photos", 1, "--max");
    check(
        aunt,
        "site keep home photos --max 1M",
        0,
        "ring:home.photos",
    );
    wait_for(aunt, "site", "ring:home.photos: complete, 1 file (5 B)");
    wait_for(home, "site", "kept at aunt: complete, 1 file (5 B)");
    check(aunt, "cp ring:home.photos/a.txt -", 0, "beach");
    let state: Value = serde_json::from_str(&run(aunt, "site --json", "").stdout).unwrap();
    assert_eq!(state["sites"][0]["copies"][0]["max_bytes"], 1 << 20);
}

fn restore_a_replaced_file(home: &Daemon, aunt: &Daemon) {
    assert_eq!(run(home, "cp - ring:photos/a.txt", "mountain").code, 0);
    check(aunt, "site keep home photos --now", 0, "keeping");
    wait_for(aunt, "cp ring:home.photos/a.txt -", "mountain");
    let restored = "restored 1 file (5 B) from aunt to ring:photos.old";
    check(home, "site restore aunt photos --old", 0, restored);
    check(home, "ls -r ring:photos.old", 0, "/a.txt");
}

#[test]
fn two_rings_pair_copy_call_and_restore() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let home = &start_ring(directory.path(), "home", 38_400, 1);
        let aunt = &start_ring(directory.path(), "aunt", 38_500, 2);
        pair(home, aunt);
        keep_a_copy(home, aunt);

        let call = "call get_node_state --dest @aunt";
        check(home, call, 5, "--allow");
        check(aunt, "site set home --allow read --rate 1M", 0, "changed");
        wait_for(home, call, r#""cluster":"aunt""#);
        check(aunt, "site", 0, "calls allowed: read; up to 1024 KiB/s");

        check(home, "site restore aunt photos", 1, "--to");
        check(home, "site restore aunt diary", 3, "diary");
        check(home, "rm ring:photos/a.txt", 0, "removed");
        let restored = "restored 1 file (5 B) from aunt to ring:photos";
        check(home, "site restore aunt", 0, restored);
        check(home, "cp ring:photos/a.txt -", 0, "beach");
        check(
            home,
            "site restore aunt photos --stop",
            0,
            "stopped restoring",
        );
        check(home, "site restore uncle", 3, "uncle");
        restore_a_replaced_file(home, aunt);
        let script = r#"job ring.call("echo",[],{dest:"@aunt"})"#;
        check(home, script, 1, "neither a site nor a script");

        check(aunt, "site remove home --json", 0, r#"{"name":"home"}"#);
        wait_for(home, "site", "aunt: no link");
        check(aunt, "cp ring:home.photos/a.txt -", 0, "mountain");
    });
}

/// Shares the whole ring, and returns the key on its sheet.
fn keep_everything(home: &Daemon, aunt: &Daemon) -> String {
    assert_eq!(run(home, "cp - ring:photos/a.txt", "beach").code, 0);
    check(home, "put lamp 1", 0, "stored");
    check(home, "site sheet aunt", 1, "share");
    let shared = run(home, "site share aunt", "");
    assert!(
        shared.stderr.contains("`roundel site sheet aunt`"),
        "{shared:?}"
    );
    let sheet = run(home, "site sheet aunt", "");
    assert!(sheet.stderr.contains("--confirm"), "{sheet:?}");
    check(home, "site", 0, "print its key with");
    check(home, "site sheet aunt --confirm", 0, &sheet.stdout);
    check(home, "site", 0, "you have confirmed the sheet");
    check(aunt, "site keep home --max 10M", 0, "keeping a copy");
    wait_for(home, "site", "photos: 1 file (5 B), as of");
    assert_eq!(run(home, "cp - ring:photos/b.txt", "hills").code, 0);
    check(home, "site copy-now aunt", 0, "asked aunt");
    wait_for(home, "site", "kept at aunt: complete, 2 files (10 B)");
    check(home, "site", 0, "encrypted, so aunt cannot read it");
    check(aunt, "site", 0, "photos in ring:home.photos: 2 files");
    let mut lines = sheet.stdout.lines();
    let key = lines.find_map(|it| it.strip_prefix("Key of the copy:"));
    key.unwrap().trim().to_owned()
}

#[test]
fn new_ring_restores_everything_with_the_sheet_and_names_what_it_skips() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let home = start_ring(directory.path(), "home", 38_400, 1);
        let aunt = &start_ring(directory.path(), "aunt", 38_500, 2);
        pair(&home, aunt);
        let key = keep_everything(&home, aunt);
        let kept = || run(aunt, "ls -r ring:home.photos", "").stdout;
        let before = kept();
        assert_eq!(run(&home, "cp - ring:diary/c.txt", "secret").code, 0);
        for line in [
            "site share aunt diary --stop",
            "mv ring:diary/c.txt ring:photos/",
            "site copy-now aunt",
        ] {
            assert_eq!(run(&home, line, "").code, 0, "{line}");
        }
        wait_for(&home, "site", "only at home: diary, 1 file in photos");
        until("the keeper has the next root", DEADLINE, || {
            let now = kept();
            (now != before).then_some(()).ok_or(now)
        });
        drop(home);

        let new = &start_ring(directory.path(), "new", 38_400, 3);
        check(new, "put lamp 2", 0, "stored");
        let invitation = run(new, "site invite aunt --reach 127.0.0.1:38480", "").stdout;
        assert_eq!(run(aunt, "site add - --name home", &invitation).code, 0);
        wait_for(new, "site", "a restore needs the earlier ring's");
        check(new, "site restore aunt", 2, "--password-file");
        let restore = "site restore aunt --password-file /dev/stdin";
        let wrong = run(new, restore, "wrong\n");
        assert!(
            wrong.code == 1 && wrong.stderr.contains("password"),
            "{wrong:?}"
        );
        assert!(!run(new, "site", "").stdout.contains("restore of"));

        let skipped = run(new, restore, &format!("{}\r\n", key.to_uppercase()));
        for part in [
            "restored 2 files (10 B)",
            "never had 1 file",
            "lamp",
            "ring:restore-report/",
        ] {
            assert!(
                skipped.code == 1 && skipped.stderr.contains(part),
                "{skipped:?}"
            );
        }
        check(new, "cp ring:photos/b.txt -", 0, "hills");
        check(new, "ls -r ring:restore-report", 0, "keys/lamp");
        wait_for(new, "site", "kept at aunt: complete");
        check(new, "site sheet aunt", 0, &key);
    });
}

#[test]
fn keys_of_a_whole_ring_come_back_with_strong_keys_and_scripts() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let home = &start_ring(directory.path(), "home", 38_400, 1);
        let aunt = &start_ring(directory.path(), "aunt", 38_500, 2);
        pair(home, aunt);
        let script =
            r#"call set_method {"name":"answer","code":"function/**/answer(){return(42)}"}"#;
        check(home, script, 0, "answer");
        // Without other keys, the removals would hold the copy.
        for key in ["strong/code", "strong/a", "strong/b", "a", "b"] {
            check(home, &format!("put {key} 7"), 0, "stored");
        }
        keep_everything(home, aunt);
        check(home, "remove strong/code", 0, "removed");
        check(home, "remove lamp", 0, "removed");
        assert_eq!(
            run(home, r#"call remove_method {"name":"answer"}"#, "").code,
            0
        );
        check(
            home,
            "site restore aunt keys:",
            0,
            "restored the keys and scripts",
        );
        for (line, value) in [
            ("get strong/code", "7"),
            ("get lamp", "1"),
            ("call answer", "42"),
        ] {
            check(home, line, 0, value);
        }
        check(
            home,
            "site",
            0,
            "restore of keys and scripts from aunt: done",
        );
    });
}
