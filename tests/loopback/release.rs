//! A data directory that an earlier release has written opens, whole.
//!
//! `tests/stores/record.sh` has recorded one for each release, and says what it holds. The board is
//! alone, so no other board can repair what it fails to read.

use std::fs;
use std::path::Path;

use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::ROUNDEL;
use crate::release_ring::RINGS;
use crate::ring::{DEADLINE, free_port};

const STORES: &str = concat!(env!("CARGO_MANIFEST_DIR"), "/tests/stores");
/// Settings for a recorded board. Another run of its test has a board with the same identity.
pub const NO_DISCOVERY: &str = "[ssdp]\nlisten = false\nsearch = false\nadvertise = false\n";

/// Asserts what a release has stored beyond its predecessor, given the unpacked archive.
type Check = fn(&Daemon, &Path);

/// The releases, oldest first.
const RELEASES: [(&str, Check); 7] = [
    ("c721e6b", check_keys),
    ("9c1cefa", check_strong_keys_and_scripts),
    ("9736fbc", check_files_and_credentials),
    ("9a3e26c", check_history),
    ("59581f1", check_failover),
    ("249249f", check_authors),
    ("583784b", check_backups),
];

pub fn call(board: &Daemon, method: &str, params: Value) -> Value {
    let attempt = || board.call(method, params.clone());
    until(method, DEADLINE, || attempt().map_err(|it| it.to_string()))
}

pub fn get(board: &Daemon, key: &str) -> Value {
    call(board, "get", json!({"key": key}))
}

/// Returns the status and the body.
pub fn download(board: &Daemon, path: &str) -> (u16, String) {
    let response = board.client().get(path).unwrap();
    (response.status, response.body)
}

/// Returns the element of a list whose `member` has this value.
pub fn find(list: &Value, member: &str, value: &str) -> Value {
    let mut elements = list.as_array().into_iter().flatten();
    let found = elements.find(|it| it[member] == value).cloned();
    found.unwrap_or_else(|| panic!("no {member} is {value}: {list}"))
}

/// The output of `yes LINE | head -c 400000`.
pub fn repeated(line: &str) -> String {
    let line = format!("{line}\n");
    line.chars().cycle().take(400_000).collect()
}

fn check_keys(board: &Daemon, home: &Path) {
    let id = fs::read_to_string(home.join("id")).unwrap();
    assert_eq!(board.ready_field("id").unwrap(), id.trim());
    for number in 3..=100 {
        assert_eq!(get(board, &format!("key/{number}"))["value"], number);
    }
    assert_eq!(get(board, "key/1")["value"], "replaced");
    assert_eq!(download(board, "/kv/key/2").0, 404);
    assert_eq!(get(board, "Küche")["value_base64"], "AAEC/w==");
    assert!(download(board, "/kv/large") == (200, repeated("value 30")));
}

fn check_strong_keys_and_scripts(board: &Daemon, _: &Path) {
    assert_eq!(get(board, "strong/door")["value"], "open");
    assert_eq!(call(board, "double", json!(21)), 42);
}

fn check_files_and_credentials(board: &Daemon, home: &Path) {
    let video = ["part 1", "part 2", "part 3"].map(repeated).concat();
    assert!(download(board, "/files/album/2026/video") == (200, video));
    assert_eq!(download(board, "/files/album/note").1, "hello");
    assert_eq!(download(board, "/files/album/removed").0, 404);
    assert_eq!(get(board, "counter")["value"], 7);
    assert_eq!(get(board, "set")["value"], json!(["eggs"]));
    assert_eq!(get(board, "map")["value"], json!({"jam": 2}));
    let keys = call(board, "list_s3_keys", json!({}));
    assert_eq!(find(&keys["keys"], "name", "laptop")["scope"], "write");
    let hook: Value = serde_json::from_slice(&fs::read(home.join("hook.json")).unwrap()).unwrap();
    let url = format!("{}?value=1", hook["path"].as_str().unwrap());
    assert_eq!(download(board, &url).0, 200);
}

fn versions(board: &Daemon, key: &str) -> Vec<Value> {
    let mut page = call(
        board,
        "list_versions",
        json!({"bucket": "diary", "key": key}),
    );
    serde_json::from_value(page["versions"].take()).unwrap()
}

pub fn check_history(board: &Daemon, _: &Path) {
    let oldest = |key| {
        let id = versions(board, key).pop().unwrap()["version"].take();
        let path = format!("/files/diary/{key}?version={}", id.as_str().unwrap());
        download(board, &path).1
    };
    assert_eq!(download(board, "/files/diary/may").1, "second");
    assert_eq!(oldest("may"), "first");
    assert_eq!(download(board, "/files/diary/june").0, 404);
    assert_eq!(oldest("june"), "removed");
    let notifications = call(board, "get_notifications", json!({}));
    assert_eq!(notifications["targets"][0]["name"], "pager");
}

fn check_failover(board: &Daemon, _: &Path) {
    let failover = call(board, "get_failover", json!({}));
    assert!(failover.to_string().contains("ring.example"), "{failover}");
}

fn check_authors(board: &Daemon, _: &Path) {
    let author = versions(board, "july")[0]["author"].to_string();
    assert!(author.contains("phone"), "{author}");
}

/// Returns the backup in a bucket, and asserts that it has the report of its job.
pub fn reported_backup(board: &Daemon, bucket: &str) -> Value {
    let backups = call(board, "get_backups", json!({}));
    let backup = find(&backups["backups"], "bucket", bucket);
    let report = ["kind", "computer", "good_ms", "files", "bytes"].map(|it| &backup[it]);
    let expected = json!(["job", bucket, 1_767_225_600_000_u64, 12, 3_456]);
    assert_eq!(json!(report), expected, "{backup}");
    backup
}

fn check_backups(board: &Daemon, _: &Path) {
    let desktop = reported_backup(board, "desktop");
    assert_eq!(desktop["fault"]["state"], "files_unreadable", "{desktop}");
    assert_eq!(desktop["keys"][0]["name"], "desktop", "{desktop}");
    assert_eq!(desktop["needs_sheet"], false, "{desktop}");
    let retired = reported_backup(board, "old-laptop");
    assert_eq!(retired["state"], "retired", "{retired}");
    assert_eq!(retired["keys"], json!([]), "{retired}");
}

/// Unpacks `tests/stores/NAME.tar.gz`.
pub fn unpack(name: &str) -> TempDir {
    let directory = tempfile::tempdir().unwrap();
    let mut tar = process::command("tar");
    tar.args([
        "--no-same-owner",
        "-xzf",
        &format!("{STORES}/{name}.tar.gz"),
    ]);
    assert!(tar.current_dir(&directory).status().unwrap().success());
    directory
}

/// Opens the store of the last of `releases` twice, and runs the checks of all of them.
fn open(releases: &[(&str, Check)]) {
    let (commit, _) = releases.last().unwrap();
    let directory = unpack(commit);
    let home = directory.path();
    fs::write(home.join("roundel.toml"), NO_DISCOVERY).unwrap();
    let launch = Launch::new(ROUNDEL, home.join("data"))
        .cluster(&format!("release-{commit}"))
        .interface("lo")
        .port(free_port())
        .option("--config", home.join("roundel.toml"))
        .option("--key-file", home.join("cluster.key"));
    for start in ["first", "second"] {
        println!("the {start} start on the store of {commit}");
        let mut board = launch.start(DEADLINE);
        releases.iter().for_each(|(_, check)| check(&board, home));
        call(&board, "put", json!({"key": start, "value": true}));
        assert_eq!(get(&board, "first")["value"], true);
        let state = call(&board, "get_data_state", json!({}));
        assert_eq!(state["boards"][0]["damage_found"], 0, "{state}");
        board.kill();
    }
}

#[test]
fn store_of_each_release_opens_whole() {
    let files = fs::read_dir(STORES).unwrap().map(|it| it.unwrap().path());
    let archives = files.filter(|it| it.extension().is_some_and(|it| it == "gz"));
    assert_eq!(archives.count(), RELEASES.len() + RINGS.len());
    std::thread::scope(|scope| {
        for last in 0..RELEASES.len() {
            scope.spawn(move || open(&RELEASES[..=last]));
        }
    });
}
