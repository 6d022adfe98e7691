//! The situations of `docs/operating/recovery.md`, with the commands that it gives.

use std::fs;
use std::path::Path;
use std::time::{Duration, Instant};

use nix::sys::signal::Signal;
use nix::sys::signal::Signal::{SIGKILL, SIGTERM};
use roundel_test_support::file_campaign::block_files;
use roundel_test_support::namespace::{self, isolated};
use roundel_test_support::wait::until_true;
use roundel_test_support::{process, wait};
use serde_json::{Value, json};

use crate::card::Card;
use crate::home::{DEADLINE, Home, content, extract, files_below};

const BYTES: usize = 700_000;
const NAMES: [&str; 3] = ["a", "b", "c"];

fn fill(home: Home) -> Home {
    NAMES.iter().for_each(|name| home.upload(0, name, BYTES));
    wait_for_third_replica(&home);
    home.settle();
    home
}

/// Waits for the rest of board 0's writes, which were acknowledged once two replicas had them.
fn wait_for_third_replica(home: &Home) {
    if home.data.len() < 3 {
        return;
    }
    // A store commits in order, once it has written the files of blocks.
    until_true("every board has the blocks", DEADLINE, || {
        let count = |at: usize| block_files(&home.data[at]).len();
        count(0) == count(1) && count(1) == count(2)
    });
    let last = json!({"key": "last", "value": 1, "consistency": "all"});
    home.board(0).call("put", last).unwrap();
}

fn assert_has_all(home: &Home, at: usize) {
    until_true("every file is served", DEADLINE, || {
        NAMES.iter().all(|it| home.has_file(at, it, BYTES))
    });
}

fn assert_copied(folder: &Path) {
    for name in NAMES {
        assert!(fs::read_to_string(folder.join(name)).unwrap() == content(name, BYTES));
    }
}

fn flip(path: &Path) {
    let mut bytes = fs::read(path).unwrap();
    bytes[1_000] ^= 1;
    fs::write(path, bytes).unwrap();
}

#[test]
fn board_without_its_disk_is_named_and_then_filled() {
    isolated(|| {
        let mut home = fill(Home::formed(2));
        home.stop(1, SIGKILL);
        fs::remove_dir_all(&home.data[1]).unwrap();
        home.start(1);
        for at in [0, 1] {
            assert!(
                !home
                    .wait_for_status(at, "has taken the place of")
                    .contains("Replicated      yes")
            );
        }
        home.settle();
        home.wait_for_status(0, "Problems        none");
        home.stop(0, SIGKILL);
        assert_has_all(&home, 1);
    });
}

/// Returns a ring of two whose board 1 has stored a file while board 0 is off.
fn with_lone_write() -> Home {
    let mut home = fill(Home::formed(2));
    home.stop(0, SIGKILL);
    until_true("board 1 carries on", DEADLINE, || {
        home.cli(1, &["nodes", "--carry-on", "--yes"]).0 == Some(0)
    });
    home.upload(1, "late", BYTES);
    home
}

/// Stops both boards, and starts them with a blank disk in board 1. Its SD card stays.
fn replace_disk_while_off(home: &mut Home) {
    home.kill_all();
    fs::remove_dir_all(home.data[1].join("store")).unwrap();
    home.start_all();
    assert_has_all(home, 1);
}

#[test]
fn blank_disk_reports_files_that_only_the_dead_one_had() {
    isolated(|| {
        let mut home = with_lone_write();
        replace_disk_while_off(&mut home);
        home.stop(1, SIGKILL);
        home.start(1);
        home.wait_for_status(0, "may be lost");

        // The report outlives the next disk too.
        replace_disk_while_off(&mut home);
        home.settle();
        for at in [0, 1] {
            home.wait_for_status(at, "may be lost");
        }
        assert_eq!(home.cli(0, &["check", "--dismiss", "records"]).0, Some(0));
        home.wait_for_status(0, "Problems        none");

        // The same files are not reported again for the next disk.
        home.settle();
        replace_disk_while_off(&mut home);
        home.settle();
        home.wait_for_status(0, "Problems        none");
    });
}

#[test]
fn blank_disk_reports_nothing_once_the_other_board_has_caught_up() {
    isolated(|| {
        let mut home = with_lone_write();
        home.start(0);
        home.settle();
        replace_disk_while_off(&mut home);
        home.settle();
        assert!(home.has_file(1, "late", BYTES));
        home.wait_for_status(0, "Problems        none");
    });
}

#[test]
fn member_with_a_blank_disk_serves_no_empty_ring_unless_the_owner_asks() {
    isolated(|| {
        let mut home = fill(Home::formed(2));
        let start_blank = |home: &mut Home, at: usize| {
            fs::remove_dir_all(home.data[at].join("store")).unwrap();
            home.start(at);
            home.wait_for_status(at, "has an empty disk");
        };
        home.kill_all();
        start_blank(&mut home, 1);
        home.stop(1, SIGKILL);
        home.start(1);
        home.wait_for_status(1, "has an empty disk");
        let file = home.board(1).client().get("/files/album/a").unwrap();
        assert_eq!(file.status, 503, "{}", file.body);
        assert_eq!(home.cli(1, &["ls"]).0, Some(4));
        home.start(0);
        home.settle();
        assert_has_all(&home, 1);
        home.wait_for_status(1, "Problems        none");

        home.kill_all();
        (0..2).for_each(|at| start_blank(&mut home, at));
        assert_eq!(home.cli(0, &["check", "--resume"]).0, Some(0));
        home.settle();
        home.upload(1, "new", BYTES);
    });
}

#[test]
fn boards_that_have_left_in_turn_keep_their_data() {
    isolated(|| {
        let mut home = Home::new(3);
        fs::write(home.path("roundel.toml"), "on_terminate = 'leave'").unwrap();
        home.start_all();
        let mut home = fill(home);
        (0..3).for_each(|at| home.stop(at, SIGTERM));
        (0..2).for_each(|at| home.start(at));
        assert!(
            !home
                .wait_for_status(0, "waits for the ring")
                .contains(" yes")
        );
        assert!(
            home.cli(0, &["check", "--aside"])
                .1
                .contains("ring:album/b")
        );
        assert_eq!(home.cli(0, &["check", "--resume"]).0, Some(0));
        assert_has_all(&home, 1);
        home.wait_for_status(1, "may have come back");
        home.start(2);
        home.settle();
        assert_eq!(home.cli(2, &["check", "--accept"]).0, Some(0));
        home.wait_for_status(0, "Problems        none");
        assert_has_all(&home, 0);
    });
}

#[test]
fn dead_disk_is_named_everywhere_and_its_peer_keeps_the_data() {
    isolated(|| {
        let card = Card::new(600);
        let mut home = Home::new(2);
        home.data[0] = card.data();
        home.start_all();
        let mut home = fill(home);
        card.cut_power();
        let since = Instant::now();
        let (code, text) = home.cli(1, &["leave"]);
        assert!(code == Some(4) && text.contains("has failed"), "{text}");
        let status = home.wait_for_status(1, "The disk of board");
        println!("the peer named the disk after {:?}", since.elapsed());
        assert!(!status.contains(" yes"), "{status}");
        home.wait_for_status(0, "no working disk");
        home.wait_for_status(0, "Replicated      no: this board has no storage");
        until_true("the peer takes puts", DEADLINE, || {
            home.cli(1, &["put", "k", "v"]).0 == Some(0)
        });
        let metrics = home.board(1).client().get("/metrics").unwrap().body;
        assert!(
            metrics.contains("roundel_disk_failed{board=\"board ("),
            "{metrics}"
        );
        home.kill_all();
        home.start(1);
        assert_has_all(&home, 1);
    });
}

#[test]
fn idle_board_notices_that_its_disk_is_unmounted() {
    isolated(|| {
        let card = Card::new(600);
        let mut home = Home::new(2);
        home.data[0] = card.data();
        home.start_all();
        namespace::run("umount", &["-l", card.path().to_str().unwrap()]);
        let problems = || home.call(1, "get_node_stats", json!({}))["problems"].to_string();
        let took = until_true("the peer knows", DEADLINE, || {
            problems().contains("has failed")
        });
        println!("without a request, the peer named the disk after {took:?}");
        home.wait_for_status(0, "no working disk");
        assert!(
            !card.data().exists(),
            "no new board appears on the mount point"
        );
    });
}

#[test]
fn block_that_no_board_has_is_reported_until_its_file_is_replaced() {
    isolated(|| {
        let mut home = fill(Home::formed(2));
        assert_eq!(home.cli(0, &["check"]).0, Some(4));
        home.kill_all();
        (0..2).for_each(|at| fs::remove_file(home.first_block(at, "b")).unwrap());
        for _ in 0..2 {
            home.kill_all();
            home.start_all();
            home.wait_for_status(1, "Parts of 1 file are damaged");
        }
        let (code, text) = home.cli(0, &["check"]);
        assert!(
            code == Some(1) && text.contains("damaged: ring:album/b (5"),
            "{text}"
        );
        home.upload(0, "b", BYTES);
        home.wait_for_status(1, "Problems        none");
        assert_eq!(home.cli(0, &["check", "--now"]).0, Some(0));
    });
}

#[test]
fn leaving_board_does_not_take_the_last_good_block() {
    isolated(|| {
        let mut home = fill(Home::formed(3));
        (0..2).for_each(|at| flip(&home.first_block(at, "b")));
        let (code, text) = home.cli(2, &["leave"]);
        assert_eq!(code, Some(0), "{text}");
        home.stop(2, SIGKILL);
        assert_has_all(&home, 0);
        home.wait_for_status(0, "Problems        none");
    });
}

/// Runs restic with a key that `roundel key s3 --json` has printed.
fn restic(key: &Value, arguments: &[&str]) -> (bool, String) {
    let text = |name: &str| key[name].as_str().unwrap();
    let mut command = process::command("timeout");
    command.args([
        "60",
        "restic",
        "--no-cache",
        "-r",
        &format!("s3:{}/backup", text("endpoint")),
    ]);
    command
        .envs(key["ca_file"].as_str().map(|it| ("SSL_CERT_FILE", it)))
        .env("AWS_ACCESS_KEY_ID", text("access_key"))
        .env("AWS_SECRET_ACCESS_KEY", text("secret_key"));
    let output = command
        .env("RESTIC_PASSWORD", "secret")
        .args(arguments)
        .output()
        .unwrap();
    (output.status.success(), namespace::text(&output))
}

fn s3_status(key: &Value, method: &str, path: &str) -> String {
    let text = |name: &str| key[name].as_str().unwrap();
    let mut command = process::command("curl");
    command.args([
        "-s",
        "-o",
        "/dev/null",
        "-w",
        "%{http_code}",
        "--aws-sigv4",
        "aws:amz:roundel:s3",
    ]);
    command.args(["-H", "x-amz-content-sha256: UNSIGNED-PAYLOAD", "-X", method]);
    command.args([
        "--user",
        &format!("{}:{}", text("access_key"), text("secret_key")),
    ]);
    namespace::text(
        &command
            .arg(format!("{}{path}", text("endpoint")))
            .output()
            .unwrap(),
    )
}

#[test]
fn survivor_lists_its_files_only_for_clients_that_ask() {
    for boards in [2, 3] {
        isolated(|| {
            let mut home = fill(Home::formed(boards));
            let key = |home: &Home, more: &[&str]| -> Value {
                let (_, text) = home.cli(0, &[&["key", "s3", "--json"], more].concat());
                serde_json::from_str(text.lines().next().unwrap()).expect(&text)
            };
            let [before, after, restored] =
                ["before", "after", "restored"].map(|it| home.path(it).display().to_string());
            home.cli(0, &["cp", "-r", "ring:album", &before]);
            let ordinary = key(&home, &[]);
            assert!(restic(&ordinary, &["init"]).0 && restic(&ordinary, &["backup", &before]).0);
            wait_for_third_replica(&home);
            home.kill_all();
            home.start(0);
            home.wait_for_status(0, "is offline. Check");
            assert_has_all(&home, 0);
            let (code, text) = home.cli(0, &["cp", "-r", "ring:album", &after]);
            assert!(
                code == Some(4) && text.contains("only one board answered"),
                "{text}"
            );
            assert_copied(Path::new(&after));
            assert!(home.cli(0, &["ls", "ring:album"]).1.contains("700000\tb"));
            assert_eq!(home.cli(0, &["rm", "-r", "--yes", "ring:album"]).0, Some(4));
            let restore = key(&home, &["--restore"]);
            for (method, path, statuses) in [
                ("GET", "/album", ["503", "200"]),
                ("GET", "/album/x", ["503", "404"]),
                ("GET", "/album/a", ["200", "200"]),
            ] {
                assert_eq!(
                    [&ordinary, &restore].map(|it| s3_status(it, method, path)),
                    statuses
                );
            }
            assert_eq!(s3_status(&restore, "DELETE", "/album/a"), "403");
            let (is_done, text) = restic(
                &restore,
                &["restore", "--no-lock", "latest", "--target", &restored],
            );
            assert!(is_done, "{text}");
            assert_copied(Path::new(&format!("{restored}{before}")));
        });
    }
}

#[test]
fn survivor_serves_its_history() {
    isolated(|| {
        let mut home = Home::formed(2);
        home.upload(0, "gone", 70_000);
        assert_eq!(
            home.cli(0, &["history", "ring:album", "--keep", "1d"]).0,
            Some(0)
        );
        let time =
            home.call(0, "get_history", json!({"time": "now"}))["time"]["time_ms"].to_string();
        assert_eq!(home.cli(0, &["rm", "ring:album/gone"]).0, Some(0));
        home.stop(1, Signal::SIGKILL);
        home.wait_for_status(0, "is offline. Check");
        let copy = home.path("copy").display().to_string();
        for (arguments, expected) in [
            (&["ls", "--removed", "ring:album"][..], "70000\tgone"),
            (
                &["cp", "-r", "--as-of", &time, "ring:album", &copy],
                "copied 1 file",
            ),
        ] {
            let (code, text) = home.cli(0, arguments);
            assert!(
                text.contains(expected) && text.contains("only one board answered"),
                "{text}"
            );
            assert_eq!(code, Some(4));
        }
        assert_eq!(
            fs::read_to_string(home.path("copy/gone")).unwrap(),
            content("gone", 70_000)
        );
    });
}

/// Restores a backup into a new ring, checks it, and stops that ring.
fn assert_restores(backup: &Path) -> Home {
    let mut other = Home::formed(1);
    let (code, text) = other.cli(0, &["restore", backup.to_str().unwrap()]);
    assert_eq!(code, Some(0), "{text}");
    let values = ["k", "strong/s", "n"].map(|key| other.cli(0, &["get", key]).1.trim().to_owned());
    assert_eq!(
        (values, other.call(0, "four", json!({}))),
        (["1", "2", "3"].map(String::from), json!(4))
    );
    other.kill_all();
    other
}

#[test]
fn disks_alone_yield_files_and_a_backup_that_restores() {
    isolated(|| {
        let mut home = fill(Home::formed(2));
        let commands: [&[&str]; 3] = [
            &["put", "k", "1"],
            &["put", "strong/s", "2"],
            &["count", "n", "3"],
        ];
        commands
            .iter()
            .for_each(|it| assert_eq!(home.cli(0, it).0, Some(0)));
        let hostile = json!({"bucket": "album", "key": "../../x", "text": "x"});
        home.board(0).call("put_object", hostile).unwrap();
        home.board(0)
            .call(
                "set_method",
                json!({"name": "four", "code": "function four() { return 4; }"}),
            )
            .unwrap();
        assert_eq!(home.cli(0, &["check", "--now"]).0, Some(0));
        home.upload(0, "late", BYTES);
        let [a, b] = [0, 1].map(|at| home.data[at].clone());
        assert!(
            extract(&[&a], &home.path("out"))
                .1
                .contains("a board is running")
        );
        home.kill_all();
        assert!(extract(&[&a], &a.join("out")).1.contains("is within"));
        flip(&home.first_block(0, "b"));
        flip(&home.first_block(1, "c"));
        let times = || {
            Vec::from_iter(
                files_below(&a)
                    .into_iter()
                    .map(|it| (it.metadata().unwrap().modified().unwrap(), it)),
            )
        };
        let before = times();
        assert_eq!(extract(&[&a], &home.path("one")).0, Some(1));
        assert!(
            home.path("one/files/album/b.partial").exists()
                && home.path("one/files/album/%{}../%{}../x").exists()
        );
        assert!(extract(&[&a], &home.path("one")).1.contains("not empty"));
        assert_eq!(extract(&[&a, &b], &home.path("both")).0, Some(0));
        assert_copied(&home.path("both/files/album"));
        assert_eq!(times(), before);

        let other = assert_restores(&home.path("both/backup.jsonl"));
        assert!(
            extract(&[&a, &other.data[0]], &home.path("mixed"))
                .1
                .contains("different rings")
        );

        fs::remove_dir_all(b.join("store/db")).unwrap();
        assert_eq!(extract(&[&b], &home.path("dump")).0, Some(1));
        assert!(home.path("dump/files/album/b").exists());
        assert!(
            fs::read_to_string(&files_below(&home.path("dump/unnamed"))[0]).unwrap()
                == content("late", BYTES)
        );
    });
}

#[test]
fn store_of_a_dead_ring_is_reported_and_extracted_with_dates_and_damage() {
    isolated(|| {
        let mut home = fill(Home::formed(1));
        let dated = ["Host: localhost", "x-amz-meta-mtime: 1000000000"];
        home.board(0)
            .client()
            .request("PUT /files/album/dated", &dated, b"x")
            .unwrap();
        assert_eq!(
            home.cli(0, &["history", "ring:album", "--keep", "1d"]).0,
            Some(0)
        );
        assert_eq!(home.cli(0, &["rm", "ring:album/a"]).0, Some(0));
        home.kill_all();
        flip(&home.first_block(0, "a"));
        let previous = home.path("new/store/previous");
        fs::create_dir_all(home.path("new/store")).unwrap();
        fs::rename(home.data[0].join("store"), &previous).unwrap();
        home.data[0] = home.path("new");
        home.start(0);
        home.wait_for_status(0, "are not in this ring");
        home.kill_all();

        assert_eq!(extract(&[&home.data[0]], &home.path("none")).0, Some(1));
        let report = fs::read_to_string(home.path("none/report.txt")).unwrap();
        assert!(report.contains("previous was not read"), "{report}");
        extract(&[&previous], &home.path("saved"));
        let date = fs::metadata(home.path("saved/files/album/dated"))
            .unwrap()
            .modified();
        assert_eq!(
            date.unwrap(),
            std::time::UNIX_EPOCH + Duration::from_secs(1_000_000_000)
        );
        extract(&[&previous, "--versions".as_ref()], &home.path("old"));
        let old = files_below(&home.path("old/files"));
        let is_partial = |it: &&std::path::PathBuf| it.extension().unwrap() == "partial";
        assert_eq!(old.iter().filter(is_partial).count(), 1, "{old:?}");
    });
}

#[test]
fn revoked_board_is_no_survivor() {
    isolated(|| {
        let home = fill(Home::formed(3));
        let id = home.board(1).ready_field("id").unwrap();
        assert_eq!(home.cli(0, &["key", "revoke", &id]).0, Some(0));
        home.wait_for_status(1, "was revoked");
        for path in ["/files/album/a", "/dav/album/a"] {
            assert_eq!(
                home.board(1).client().get(path).unwrap().status,
                503,
                "{path}"
            );
        }
        assert_has_all(&home, 0);
    });
}

#[test]
fn lack_of_room_for_files_is_a_problem_until_there_is_room() {
    isolated(|| {
        let card = Card::new(600);
        let mut home = Home::new(2);
        home.data[0] = card.data();
        home.start_all();
        let home = fill(home);
        let filler = card.path().join("filler");
        namespace::run("fallocate", &["-l", "300M", filler.to_str().unwrap()]);
        home.wait_for_status(1, "only one copy");
        fs::remove_file(filler).unwrap();
        wait::until_true("the problem ends", Duration::from_secs(20), || {
            home.call(1, "get_node_stats", json!({}))["problems"] == json!([])
        });
    });
}
