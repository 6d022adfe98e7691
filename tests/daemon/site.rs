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
