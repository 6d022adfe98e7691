//! The damage matrix: each kind of file in a data directory, each kind of damage, rings of one to
//! three, and each state of the peers.
//!
//! The oracle searches the disks for the bytes of every acknowledged write. A case fails if one
//! that is intact is not served, if a loss is not reported, or if `status` says something untrue.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::Read;
use std::os::unix::fs::{FileExt, MetadataExt, symlink};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::path::{Path, PathBuf};
use std::sync::Mutex;
use std::thread;

use memchr::memmem::{find, find_iter};
use nix::sys::signal::Signal;
use rand::SeedableRng;
use rand::seq::SliceRandom;
use roundel::runtime::store::extract::listed_tables;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::{is_long, until, until_true};
use serde_json::json;

use crate::board::copy;
use crate::card::Card;
use crate::home::{DEADLINE, Home, content, extract, files_below};

/// Part of the path of each kind of file.
const KINDS: [&str; 18] = [
    ".jnl",
    "store/db/keyspaces/0/tables/",
    "store/db/keyspaces/1/tables/",
    "store/db/keyspaces/2/tables/",
    "store/db/keyspaces/1/current",
    "store/db/keyspaces/2/v",
    "store/db/version",
    "store/large/",
    "store/format",
    "store/history",
    "store/names",
    "store/committed",
    "store/used",
    "identity.pk8",
    "keyring",
    "counters",
    "certificates",
    "lock",
];
/// More than a block of a table, so that damage to one value leaves the others verifiable.
const VALUE_BYTES: usize = 5_000;
/// One block in a file, and one in the database.
const FILE_PARTS: [usize; 2] = [512 * 1_024, 9_000];
const FILE_BYTES: usize = FILE_PARTS[0] + FILE_PARTS[1];
/// The keys and files that are only in tables, and those that are only in the journal.
const NAMES: [[&str; 3]; 2] = [["old0", "old1", "old2"], ["new0", "new1", "new2"]];
/// These files are replaced by an empty one, so that only the bucket's history has them.
const REPLACED: [&str; 2] = ["old1", "new1"];
/// Number of cases without ROUNDEL_LONG.
const SAMPLE: usize = 8;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Damage {
    FlippedBit,
    Truncated,
    Zeroed,
    Missing,
    Eio,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Peers {
    Healthy,
    Blank,
    Offline,
    Behind,
    Damaged,
}

#[derive(Clone, Copy, Debug)]
struct Case {
    kind: &'static str,
    damage: Damage,
    boards: usize,
    peers: Peers,
}

fn value(name: &str) -> String {
    content(&format!("key-{name}"), VALUE_BYTES)
}

fn write_all(home: &Home, names: [&str; 3]) {
    for name in names {
        let put = || {
            home.board(0)
                .call("put", json!({"key": name, "value": value(name)}))
        };
        until("a put", DEADLINE, || put().map_err(|it| it.to_string()));
        home.upload(0, name, FILE_BYTES);
    }
    let keep = json!({"bucket": "album", "keep_s": 86_400, "warn": false});
    if names == NAMES[0] {
        home.board(0).call("set_history", keep).unwrap();
    }
    for name in names.iter().filter(|it| REPLACED.contains(it)) {
        let empty = json!({"bucket": "album", "key": name, "text": ""});
        home.board(0).call("put_object", empty).unwrap();
    }
}

/// Returns the name of a file, with the query for its old version if it is replaced.
fn target(home: &Home, at: usize, name: &str) -> String {
    let listed = home.call(at, "list_versions", json!({"bucket": "album", "key": name}));
    let mut versions = listed["versions"].as_array().into_iter().flatten();
    match versions.find(|it| it["size"] == FILE_BYTES && REPLACED.contains(&name)) {
        Some(old) => format!("{name}?version={}", old["version"].as_str().unwrap()),
        None => name.to_owned(),
    }
}

/// Builds stopped boards with data in tables, in the journal and in the dump of names.
fn template(boards: usize, is_behind: bool) -> Home {
    let mut home = Home::formed(boards);
    write_all(&home, NAMES[0]);
    home.board(0)
        .call("put", json!({"key": "removed", "value": 1}))
        .unwrap();
    let padding = json!({"key": "padding", "value": "x".repeat(200_000)});
    until_true("the first journal is deleted", 3 * DEADLINE, || {
        (0..4).for_each(|_| drop(home.call(0, "put", padding.clone())));
        home.data
            .iter()
            .all(|it| !it.join("store/db/0.jnl").exists())
    });
    assert_eq!(home.cli(0, &["check", "--now"]).0, Some(0));
    home.board(0)
        .call("remove", json!({"key": "removed"}))
        .unwrap();
    if is_behind {
        home.stop(1, Signal::SIGKILL);
    }
    write_all(&home, NAMES[1]);
    // The file `committed` follows within two seconds, and nothing shows when it has.
    thread::sleep(DEADLINE / 20);
    home.kill_all();
    home.data.iter().for_each(|it| remove_replaced_tables(it));
    home
}

/// Removes the tables that a compaction has replaced, as the next start would. They must neither
/// take the damage nor count as an intact copy.
fn remove_replaced_tables(data: &Path) {
    for keyspace in fs::read_dir(data.join("store/db/keyspaces")).unwrap() {
        let keyspace = keyspace.unwrap().path();
        let listed = listed_tables(&keyspace).expect("an intact list");
        for table in files_below(&keyspace.join("tables")) {
            if listed.iter().all(|(path, _)| *path != table) {
                println!("replaced: {}", table.display());
                fs::remove_file(table).unwrap();
            }
        }
    }
}

/// Reads a file up to its trailing hole. An unreadable one is empty.
fn read(path: &Path) -> Vec<u8> {
    let mut bytes = Vec::new();
    let _ = File::open(path).and_then(|it| {
        (&it)
            .take(it.metadata()?.blocks() * 512)
            .read_to_end(&mut bytes)
    });
    bytes
}

/// Damages a file of a kind. Where it holds values, the one of this board's number is hit.
fn damage(home: &Home, board: usize, case: Case, dead_file: &Path) {
    let prefix = home.data[board].join(case.kind).display().to_string();
    let mut paths = files_below(&home.data[board]);
    paths.retain(|it| {
        let path = it.display().to_string();
        path.starts_with(&prefix) || (case.kind == ".jnl" && path.ends_with(case.kind))
    });
    let place = |path: &PathBuf| {
        let (bytes, targets) = (read(path), NAMES.map(|it| value(it[board])));
        let places = targets.iter().map(|it| find(&bytes, &it.as_bytes()[..40]));
        let at = places.flatten().min()? + VALUE_BYTES / 2;
        Some((path.clone(), at as u64))
    };
    let (path, at) = paths.iter().find_map(place).unwrap_or_else(|| {
        let path = paths
            .iter()
            .max_by_key(|it| (it.as_os_str().len(), *it))
            .expect("a file of each kind");
        (path.clone(), read(path).len() as u64 / 2)
    });
    let (bytes, file) = (
        read(&path),
        File::options().write(true).open(&path).unwrap(),
    );
    match case.damage {
        Damage::FlippedBit => file.write_all_at(&[bytes.get(at as usize).unwrap_or(&0) ^ 4], at),
        Damage::Truncated => file.set_len(at),
        Damage::Zeroed => file.write_all_at(&vec![0; bytes.len()], 0),
        Damage::Missing => fs::remove_file(&path),
        Damage::Eio => fs::remove_file(&path).and_then(|()| symlink(dead_file, &path)),
    }
    .unwrap();
}

/// Searches for the start of the text, because preparing a search for all of it takes far longer.
fn contains(bytes: &[u8], text: &[u8]) -> bool {
    find_iter(bytes, &text[..text.len().min(32)]).any(|at| bytes[at..].starts_with(text))
}

/// Returns, for each name, whether its key and its file are intact on these disks.
fn intact(disks: &[PathBuf]) -> Vec<[bool; 2]> {
    let files = disks.iter().flat_map(|it| files_below(it));
    let all = Vec::from_iter(files.map(|it| read(&it)));
    let has = |text: &str| all.iter().any(|it| contains(it, text.as_bytes()));
    let of_name = |name: &&str| {
        let (file, record) = (content(name, FILE_BYTES), format!("text/x-{name}"));
        let (large, small) = file.split_at(FILE_PARTS[0]);
        [
            has(&value(name)),
            [large, small, &record].into_iter().all(has),
        ]
    };
    NAMES.as_flattened().iter().map(of_name).collect()
}

fn served(home: &Home, at: usize) -> Vec<[bool; 2]> {
    let of_name = |name: &&str| {
        let read = home.call(at, "get", json!({"key": name, "consistency": "one"}));
        let path = format!("/files/album/{}", target(home, at, name));
        let file = home.board(at).client().get(&path);
        [
            read["value"] == value(name),
            file.is_ok_and(|it| it.body == content(name, FILE_BYTES)),
        ]
    };
    NAMES.as_flattened().iter().map(of_name).collect()
}

/// Checks that `roundel extract` saves everything that is intact on the first board's disk.
fn check_extract(home: &Home) {
    let (out, old) = (home.path("out"), home.path("old"));
    let expected = intact(&home.data[..1]);
    let (code, output) = extract(&[&home.data[0]], &out);
    let (old_code, _) = extract(&[&home.data[0], Path::new("--versions")], &old);
    // Content whose record is lost is in `unnamed`, and is no intact file.
    let paths = [&out, &old].map(|it| files_below(&it.join("files")));
    let files = Vec::from_iter(paths.iter().flatten().map(|it| fs::read(it).unwrap()));
    let backup = fs::read_to_string(out.join("backup.jsonl")).expect(&output);
    let of_name = |name: &&str| {
        [
            backup.contains(&value(name)),
            files.contains(&content(name, FILE_BYTES).into_bytes()),
        ]
    };
    assert_eq!(
        Vec::from_iter(NAMES.as_flattened().iter().map(of_name)),
        expected,
        "{output}"
    );
    assert!(
        code.max(old_code) == Some(1) || !expected.as_flattened().contains(&false),
        "{output}"
    );
}

/// Checks a journal that ends between the content of a file and its record.
fn check_extract_without_record(template: &Home) {
    let home = Home::new(1);
    copy(&template.data[0], &home.data[0]);
    for path in files_below(&home.data[0]) {
        let record = find(&read(&path), b"text/x-new1");
        if let Some(at) = record.filter(|_| path.extension().is_some_and(|it| it == "jnl")) {
            let file = File::options().write(true).open(path).unwrap();
            file.set_len(at as u64).unwrap();
        }
    }
    check_extract(&home);
    // Now and then, the record has reached a table, and the file keeps its name.
    let is_whole = |path: &PathBuf| read(path) == content("new1", FILE_BYTES).as_bytes();
    assert!(files_below(&home.path("old")).iter().any(is_whole));
}

/// Runs a case, and returns its outcome.
fn run(case: Case, template: &Home, dead_file: &Path) -> &'static str {
    let mut home = Home::new(case.boards);
    fs::copy(template.path("cluster.key"), home.path("cluster.key")).unwrap();
    let kept = if matches!(case.peers, Peers::Blank | Peers::Offline) {
        1
    } else {
        case.boards
    };
    for board in 0..kept {
        copy(&template.data[board], &home.data[board]);
        if board == 0 || case.peers == Peers::Damaged {
            damage(&home, board, case, dead_file);
        }
    }
    let expected = intact(&home.data);
    check_extract(&home);
    let started = if case.peers == Peers::Offline {
        1
    } else {
        case.boards
    };
    (0..started).for_each(|at| _ = home.spawn(at));
    for board in home.boards.iter_mut().flatten() {
        if !board.wait_ready_or_exit() || board.log().contains("no data partition") {
            let place = home.directory.path().to_str().unwrap();
            assert!(
                board.log().contains(place) || board.log().contains("data directory"),
                "{}",
                board.log()
            );
            assert!(
                !case.kind.contains("keyspaces") && !case.kind.contains("jnl"),
                "{}",
                board.log()
            );
            return "the board named the damage and did not use the disk";
        }
    }
    // The scrub may find damage that restarts a board.
    for _ in 0..2 {
        if case.peers == Peers::Offline || is_waiting_in_vain(&home, case) {
            home.cli(0, &["check", "--resume"]);
        }
        home.settle();
        home.cli(0, &["check", "--now"]);
    }
    home.settle();
    judge(home, &expected)
}

/// Returns whether the first board keeps waiting for a ring that no other board has. It would do so
/// for the grace time, and `status` says how to end that.
fn is_waiting_in_vain(home: &Home, case: Case) -> bool {
    let waits = || home.cli(0, &["status"]).1.contains("check --resume");
    let has_ring = case.boards > 1 && matches!(case.peers, Peers::Healthy | Peers::Behind);
    !has_ring && (0..16).all(|_| waits().then(|| thread::sleep(DEADLINE / 120)).is_some())
}

fn judge(mut home: Home, expected: &[[bool; 2]]) -> &'static str {
    // Before any download, which would reveal the damage by itself.
    let statuses = Vec::from_iter(
        home.running()
            .into_iter()
            .map(|at| home.cli(at, &["status"]).1),
    );
    let status = &statuses[0];
    assert_eq!(served(&home, 0), expected, "an avoidable loss: {status}");
    let has_returned = !home.call(0, "get", json!({"key": "removed"})).is_null();
    let is_lost = expected.as_flattened().contains(&false);
    for status in &statuses {
        let reports_loss =
            status.contains("may be lost") || status.contains("damaged on every board");
        assert!(reports_loss || !is_lost, "a loss is not reported: {status}");
        assert!(
            status.contains("come back") || !has_returned,
            "a removed key is back: {status}"
        );
        assert!(statuses.len() > 1 || !status.contains(" yes"), "{status}");
    }
    if statuses.len() > 1 {
        // The board has called itself safe to unplug.
        home.stop(0, Signal::SIGKILL);
        until_true("the others have everything", DEADLINE, || {
            served(&home, 1) == expected
        });
    }
    match (is_lost, status.contains("Problems        none")) {
        (true, _) => "data that was intact nowhere was lost, and that was reported",
        (false, false) => "nothing was lost, with a warning",
        (false, true) => "nothing was lost",
    }
}

/// Returns a seeded sample, all cases with `--long`, or those that contain `ROUNDEL_CASE`.
fn cases() -> Vec<Case> {
    use {Damage::*, Peers::*};
    let states = [Healthy, Blank, Offline, Behind, Damaged];
    let rings = [2, 3]
        .into_iter()
        .flat_map(|boards| states.map(|peers| (boards, peers)));
    let mut cases = Vec::new();
    for (boards, peers) in rings.chain([(1, Healthy)]) {
        for damage in [FlippedBit, Truncated, Zeroed, Missing, Eio] {
            cases.extend(KINDS.map(|kind| Case {
                kind,
                damage,
                boards,
                peers,
            }));
        }
    }
    cases.shuffle(&mut rand::rngs::StdRng::seed_from_u64(1));
    match std::env::var("ROUNDEL_CASE") {
        Ok(text) => cases.retain(|case| text.split('|').any(|it| format!("{case:?}").contains(it))),
        Err(_) if is_long() => {}
        Err(_) => {
            cases.retain(|case| KINDS[..8].contains(&case.kind));
            cases.truncate(SAMPLE);
        }
    }
    cases
}

#[test]
fn no_intact_data_is_lost_and_every_loss_is_reported() {
    let cases = cases();
    let threads = if cases.len() > SAMPLE { 10 } else { 4 };
    let shape = |case: &Case| (case.boards, case.peers == Peers::Behind);
    let mut templates = BTreeMap::new();
    for (boards, is_behind) in cases.iter().map(shape) {
        templates
            .entry((boards, is_behind))
            .or_insert_with(|| isolated(|| template(boards, is_behind)));
    }
    templates
        .values()
        .take(1)
        .for_each(check_extract_without_record);
    let (cases, outcomes) = (
        Mutex::new(cases),
        Mutex::new(BTreeMap::<_, Vec<Case>>::new()),
    );
    isolated(|| {
        // Every access to a file on a file system that has shut down fails with EIO.
        let card = Card::new(8);
        let dead_file = card.path().join("file");
        fs::write(&dead_file, [1; 4_096]).unwrap();
        card.cut_power();
        let work = || {
            for case in std::iter::from_fn(|| cases.lock().unwrap().pop()) {
                let run = || isolated(|| run(case, &templates[&shape(&case)], &dead_file));
                let outcome = catch_unwind(AssertUnwindSafe(run));
                let outcome = outcome
                    .inspect_err(|_| println!("failed: {case:?}"))
                    .unwrap_or("failed");
                outcomes
                    .lock()
                    .unwrap()
                    .entry(outcome)
                    .or_default()
                    .push(case);
            }
        };
        thread::scope(|scope| (0..threads).for_each(|_| drop(scope.spawn(work))));
    });
    let outcomes = outcomes.into_inner().unwrap();
    for (outcome, cases) in &outcomes {
        println!("{:>4} {outcome}", cases.len());
    }
    assert!(
        !outcomes.contains_key("failed"),
        "repeat one with ROUNDEL_CASE set to part of its line"
    );
}
