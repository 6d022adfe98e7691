//! `roundel cp`, `ls`, `rm`, `share` and `key s3` against real boards.

use std::collections::BTreeMap;
use std::fs;
use std::io::{Read, Write};
use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::{Command, Stdio};

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use roundel_test_support::wait::until_true;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::backup::roundel;
use crate::keyed::keyed;
use crate::process::{DEADLINE, start_board};

fn command(board: &Daemon, args: &[&str]) -> Command {
    let mut command = process::command(ROUNDEL);
    command.args(args);
    command.env("ROUNDEL_NODE", board.address.to_string());
    command
}

/// Runs a command that must exit with `code` and print `text`.
#[track_caller]
fn expect(board: &Daemon, args: &[&str], code: i32, text: &str) {
    let (found, printed) = roundel(board, args);
    assert!(
        found == code && printed.contains(text),
        "{found}: {printed}"
    );
}

pub fn put(board: &Daemon, bucket: &str, key: &str, text: &str) {
    let params = json!({"bucket": bucket, "key": key, "text": text});
    board.call("put_object", params).unwrap();
}

/// Returns the entity tag of each key of a bucket.
fn etags(board: &Daemon, bucket: &str) -> BTreeMap<String, String> {
    let (code, printed) = roundel(board, &["ls", "-r", "--json", bucket]);
    assert_eq!(code, 0, "{printed}");
    let rows = printed.lines().map(|it| serde_json::from_str(it).unwrap());
    let text = |value: &Value| value.as_str().unwrap().to_owned();
    rows.map(|row: Value| (text(&row["key"]), text(&row["etag"])))
        .collect()
}

fn wait_for_ring(board: &Daemon, boards: usize) {
    until_true("the ring has settled", DEADLINE * 2, || {
        let state = board.call("get_cluster_state", json!({})).unwrap();
        let nodes = state["cluster"]["nodes"].as_array().unwrap();
        let are_active = nodes.iter().all(|node| node["state"] == "active");
        nodes.len() == boards && are_active && state["cluster"]["settled"] == true
    });
}

fn names_in(folder: &Path) -> Vec<String> {
    let entries = fs::read_dir(folder).unwrap();
    let names = entries.map(|it| it.unwrap().file_name().into_string().unwrap());
    let mut names: Vec<_> = names.collect();
    names.sort();
    names
}

fn text(path: &Path) -> &str {
    path.to_str().unwrap()
}

fn content(bytes: u32) -> Vec<u8> {
    (0..bytes / 4).flat_map(u32::to_le_bytes).collect()
}

#[test]
fn unusual_keys_survive_a_copy_down_and_up() {
    keyed(|board| {
        let long = "é".repeat(400);
        let keys = [
            "a",
            "a.txt",
            "a/",
            "a//b",
            "a/b",
            ".",
            "..",
            "../up",
            "x/../../up",
            "/abs",
            "/",
            "a+b (1)",
            "Ünï",
            "line\nfeed\u{1b}[2J",
            "%{0A}",
            "a%{file}",
            "%{part}1",
            "100%",
            "-",
            "?x=1#y",
            &long,
        ];
        for key in keys {
            put(board, "odd", key, key);
        }
        let parent = tempfile::tempdir().unwrap();
        let folder = parent.path().join("down");
        let copied = format!("copied {} files", keys.len());
        expect(board, &["cp", "-r", "ring:odd", text(&folder)], 0, &copied);
        assert_eq!(names_in(parent.path()), ["down"]);
        for (path, key) in [("a+b (1)", "a+b (1)"), ("Ünï", "Ünï"), ("a%{file}", "a")] {
            assert_eq!(fs::read_to_string(folder.join(path)).unwrap(), key);
        }
        expect(
            board,
            &["cp", "-r", text(&folder), "ring:again"],
            0,
            &copied,
        );
        expect(board, &["cp", "-r", "ring:odd", "ring:third"], 0, &copied);
        let original = etags(board, "ring:odd");
        assert_eq!(original.len(), keys.len());
        assert_eq!(etags(board, "ring:again"), original);
        assert_eq!(etags(board, "ring:third"), original);
        let (_, listing) = roundel(board, &["ls", "-r", "ring:odd"]);
        assert!(listing.lines().count() == keys.len() && !listing.contains('\u{1b}'));
        let removed = format!("removed {} files", keys.len());
        expect(board, &["rm", "-r", "ring:odd"], 0, &removed);
        expect(board, &["ls", "ring:odd"], 3, "does not exist");
    });
}

#[test]
fn links_in_the_target_are_reported_and_not_followed() {
    keyed(|board| {
        for key in ["folder/x", "file", "plain/x", "good"] {
            put(board, "links", key, "new");
        }
        let (target, outside) = (tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap());
        let (target, outside) = (target.path(), outside.path());
        fs::write(outside.join("file"), "old").unwrap();
        symlink(outside, target.join("folder")).unwrap();
        symlink(outside.join("file"), target.join("file")).unwrap();
        fs::write(target.join("plain"), "old").unwrap();
        let down = ["cp", "-r", "ring:links", text(target)];
        expect(board, &down, 1, "3 files could not be copied");
        assert_eq!(names_in(outside), ["file"]);
        assert_eq!(fs::read(outside.join("file")).unwrap(), b"old");
        assert_eq!(fs::read(target.join("good")).unwrap(), b"new");
        assert_eq!(names_in(target), ["file", "folder", "good", "plain"]);

        fs::write(target.join("good%{file}"), "same key").unwrap();
        let up = ["cp", "-r", text(target), "ring:back"];
        expect(board, &up, 1, "another file also has the key 'good'");
        expect(board, &up, 1, "2 already equal, 2 skipped, 1 failed");
        assert_eq!(
            etags(board, "ring:back")["good"],
            etags(board, "ring:links")["good"]
        );
    });
}

#[test]
fn only_files_that_differ_are_copied() {
    keyed(|board| {
        let folder = tempfile::tempdir().unwrap();
        let (large, small) = (folder.path().join("large"), folder.path().join("small"));
        fs::write(&large, content(1_300_000)).unwrap();
        fs::write(&small, "one").unwrap();
        fs::write(folder.path().join("empty"), "").unwrap();
        let up = ["cp", "-r", text(folder.path()), "ring:sync/in"];
        let down = ["cp", "-r", "ring:sync/in", text(folder.path())];
        expect(board, &up, 0, "copied 3 files");
        expect(board, &down, 0, "copied 0 files, 3 already equal");
        expect(
            board,
            &["history", "ring:sync", "--keep", "30d", "--yes"],
            0,
            "30 days",
        );
        fs::write(&small, "two").unwrap();
        expect(board, &up, 0, "copied 1 file (3 B)");
        fs::write(&large, vec![0; 1_300_000]).unwrap();
        expect(
            board,
            &down,
            1,
            "copied 0 files, 2 already equal, 1 skipped",
        );
        let down = [&down[..], &["--yes"]].concat();
        expect(board, &down, 0, "copied 1 file (1.2 MiB)");
        assert!(fs::read(&large).unwrap() == content(1_300_000));

        expect(
            board,
            &["cp", "ring:sync/none", text(&small)],
            3,
            "roundel ls",
        );
        assert_eq!(fs::read(&small).unwrap(), b"two");
        assert_eq!(names_in(folder.path()), ["empty", "large", "small"]);
        expect(board, &["status"], 0, "1.2 MiB stored");
        expect(board, &["top", "--json"], 0, "\"files\":{");
        expect(
            board,
            &["export"],
            0,
            "1.2 MiB of files (save them with `roundel cp -r",
        );
        expect(
            board,
            &["backup"],
            0,
            "1.2 MiB of files (save them with `roundel cp -r",
        );
    });
}

#[test]
fn a_pipe_is_stored_only_if_it_reaches_its_end() {
    keyed(|board| {
        let data = content(3_000_000);
        for (name, is_killed) in [("ring:pipes/cut", true), ("ring:pipes/whole", false)] {
            let mut upload = command(board, &["cp", "-q", "-", name]);
            let mut upload = upload.stdin(Stdio::piped()).spawn().unwrap();
            upload.stdin.as_mut().unwrap().write_all(&data).unwrap();
            if is_killed {
                upload.kill().unwrap();
            }
            assert_eq!(upload.wait().unwrap().success(), !is_killed);
        }
        let output = command(board, &["cp", "ring:pipes/whole", "-"]).output();
        assert!(output.unwrap().stdout == data);
        assert!(etags(board, "ring:pipes").keys().eq(["whole"]));
    });
}

#[test]
fn removal_takes_only_what_is_named() {
    keyed(|board| {
        for key in ["a", "a/b", "a/c/d", "ab", "b"] {
            put(board, "trash", key, "x");
        }
        expect(board, &["ls", "ring:trash/a/"], 0, "a/b\n\tfolder\ta/c/\n");
        expect(board, &["rm", "ring:trash"], 2, "add -r");
        expect(board, &["rm", "ring:trash/a/c"], 2, "add -r");
        expect(board, &["rm", "ring:trash/b", "ring:trash/c"], 3, "nothing");
        expect(board, &["rm", "-r", "ring:trash/a"], 0, "removed 3 files");
        expect(
            board,
            &["rm", "-f", "ring:trash/b", "ring:trash/c"],
            0,
            "1 file",
        );
        assert!(etags(board, "ring:trash").keys().eq(["ab"]));
        expect(board, &["rm", "-r", "ring:trash/"], 0, "removed 1 file");
        expect(board, &["rm", "ring:trash"], 0, "1 bucket");
        expect(board, &["ls"], 0, "roundel scan");
    });
}

#[test]
fn arguments_that_could_lose_a_file_are_refused() {
    keyed(|board| {
        put(board, "here", "a/x", "1");
        put(board, "here", "b/x", "2");
        for (line, reason) in [
            (
                "cp ring:here/a/x ring:here/b/x ring:here/c",
                "into a folder",
            ),
            ("cp ring:here/a/x ring:here/b/x ring:here/c/", "two files"),
            ("cp -r ring:here ring:here/a", "contains the other"),
            ("cp -r ring:here -", "standard output"),
            ("cp - ring:here/", "no file name"),
            ("cp a b", "neither side"),
            ("share ring:here/a/x --public", "whole bucket"),
        ] {
            expect(board, &line.split(' ').collect::<Vec<_>>(), 2, reason);
        }
        assert_eq!(etags(board, "ring:here").len(), 2);
    });
}

#[test]
fn share_prints_a_link_and_marks_only_existing_buckets() {
    keyed(|board| {
        put(board, "shared", "a b", "hello");
        let output = command(board, &["share", "ring:shared/a b"]).output();
        let link = String::from_utf8(output.unwrap().stdout).unwrap();
        let path = link
            .trim()
            .strip_prefix(&format!("http://{}", board.address));
        let path = path.filter(|path| path.contains('?')).expect(&link);
        assert_eq!(board.client().get(path).unwrap().body, "hello");
        expect(board, &["share", "ring:shared", "--public"], 0, "is public");
        expect(board, &["ls"], 0, "public\tring:shared");
        expect(
            board,
            &["share", "ring:shared", "--private"],
            0,
            "is private",
        );
        expect(
            board,
            &["share", "ring:shard", "--public"],
            3,
            "does not exist",
        );
    });
}

#[test]
fn a_shell_can_evaluate_all_output_of_key_s3() {
    keyed(|board| {
        let script = r#"set -eu
            eval "$("$0" key s3 --bucket backup --scope read --name nightly)"
            eval "$("$0" key s3 --list)"
            sh -c 'echo "$AWS_ACCESS_KEY_ID $AWS_DEFAULT_REGION $AWS_ENDPOINT_URL"'"#;
        let mut shell = process::command("sh");
        shell.args(["-c", script, ROUNDEL]);
        let output = shell.env("ROUNDEL_NODE", board.address.to_string());
        let output = output.output().unwrap();
        let printed = String::from_utf8_lossy(&output.stdout);
        let (key, rest) = printed.split_once(' ').unwrap_or_default();
        assert_eq!(
            rest,
            format!("roundel http://{}\n", board.address),
            "{output:?}"
        );
        expect(
            board,
            &["key", "s3", "--list"],
            0,
            &format!("{key}  read   backup"),
        );
        expect(board, &["key", "s3", "--remove", key], 0, "removed");
        expect(board, &["key", "s3", "--list"], 0, "no S3 keys");
    });
}

#[test]
fn forgetting_a_removed_board_ends_the_wait_for_it() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let config = directory.path().join("roundel.toml");
        fs::write(
            &config,
            "grace_time_s = 2
",
        )
        .unwrap();
        let start = |name| start_board(&directory.path().join(name), &["--config", text(&config)]);
        let (first, _second, mut third) = (start("first"), start("second"), start("third"));
        wait_for_ring(&first, 3);
        put(&first, "kept", "a", "x");
        let id = third.ready_field("id").unwrap();
        third.kill();
        wait_for_ring(&first, 2);
        let short = &id[..8];
        expect(&first, &["status"], 0, "no space is freed");
        expect(&first, &["nodes", "--forget", short], 0, "removed");
        until_true("the wait has ended", DEADLINE, || {
            !roundel(&first, &["status"]).1.contains("no space is freed")
        });
        expect(&first, &["status"], 0, "two copies are left of three");
        expect(&first, &["nodes", "--forget", short], 3, "no board matches");
    });
}

/// With the cluster key, so that the derived token and the pinned TLS are used on both boards.
#[test]
fn a_download_continues_on_another_board() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let path = |name: &str| directory.path().join(name);
        let key = path("cluster.key");
        fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        let start = |name| start_board(&path(name), &["--key-file", text(&key)]);
        let (mut first, second) = (start("first"), start("second"));
        wait_for_ring(&first, 2);
        // More than the buffers of the sockets and of the board can hold.
        let data = content(32_000_000);
        fs::write(path("film"), &data).unwrap();
        let film = path("film");
        expect(
            &second,
            &["cp", text(&film), "ring:films"],
            0,
            "copied 1 file",
        );

        let mut download = command(&first, &["cp", "ring:films/film", "-", "--key", text(&key)]);
        let download = download.stdout(Stdio::piped()).stderr(Stdio::piped());
        let mut download = download.spawn().unwrap();
        let mut received = vec![0; 1_000];
        let stdout = download.stdout.as_mut().unwrap();
        stdout.read_exact(&mut received).unwrap();
        first.kill();
        let output = download.wait_with_output().unwrap();
        let notes = String::from_utf8_lossy(&output.stderr);
        assert!(output.status.success(), "{notes}");
        assert!(
            notes.contains(&format!("trying {}", second.address)),
            "{notes}"
        );
        received.extend(output.stdout);
        assert!(received == data);
    });
}
