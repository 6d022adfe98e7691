//! The data directories of a ring of three that an earlier release has written open, whole.
//!
//! `tests/stores/record_ring.sh` has recorded them, and says what they hold. The boards are
//! `attic`, `barn` and `cellar`, which has missed the last writes. `aunt` is the one board of their
//! site.

use std::fs;

use roundel_test_support::daemon::{Daemon, Launch};
use roundel_test_support::wait::until;
use roundel_test_support::{namespace, process};
use serde_json::{Value, json};
use tempfile::TempDir;

use crate::ROUNDEL;
use crate::release::{
    NO_DISCOVERY, call, check_history, download, find, get, repeated, reported_backup, unpack,
};
use crate::ring::{DEADLINE, free_port};

/// The releases whose ring is recorded.
pub const RINGS: [&str; 2] = ["249249f", "583784b"];
const BOARDS: [&str; 3] = ["attic", "barn", "cellar"];

/// An unpacked archive.
struct Recording {
    commit: &'static str,
    directory: TempDir,
}

impl Recording {
    fn read(&self, file: &str) -> String {
        let text = fs::read_to_string(self.directory.path().join(file)).unwrap();
        text.trim().to_owned()
    }

    fn id(&self, board: &str) -> String {
        self.read(&format!("{board}.id"))
    }

    fn start(&self, board: &str, ring: &str, site_port: u16) -> Daemon {
        let home = self.directory.path();
        let config = home.join(format!("{board}.toml"));
        fs::write(&config, format!("site_port = {site_port}\n{NO_DISCOVERY}")).unwrap();
        let daemon = Launch::new(ROUNDEL, home.join(board))
            .cluster(&format!("{ring}-{}", self.commit))
            .name(board)
            .interface("lo")
            .port(free_port())
            .option("--config", config)
            .option("--key-file", home.join(format!("{ring}.key")))
            .start(DEADLINE);
        assert_eq!(daemon.ready_field("id").unwrap(), self.id(board));
        daemon
    }
}

/// Repeats a call until its result meets a condition, and returns that result.
fn wait_for(board: &Daemon, method: &str, params: Value, is: impl Fn(&Value) -> bool) -> Value {
    until(
        &format!("the result of {method} {params}"),
        DEADLINE,
        || {
            let result = call(board, method, params.clone());
            if is(&result) {
                Ok(result)
            } else {
                Err(result.to_string())
            }
        },
    )
}

fn count(list: &Value) -> usize {
    list.as_array().unwrap().len()
}

/// Lists the board's own replicas. Unlike a `get`, this repairs none of them.
fn replicas(board: &Daemon, prefix: &str) -> Value {
    call(board, "list_items", json!({"prefix": prefix}))["items"].take()
}

/// Asserts what the board has stored about the ring. No other board may have told it.
fn check_roster(recording: &Recording, board: &Daemon) {
    let state = call(board, "get_cluster_state", json!({}));
    let nodes = &state["cluster"]["nodes"];
    assert_eq!(count(nodes), BOARDS.len(), "{state}");
    for name in BOARDS {
        let node = find(nodes, "hash", &recording.id(name));
        assert_eq!(node["standing"], "member", "{node}");
    }
    let label = &state["cluster"]["labels"][recording.id("barn")];
    assert_eq!(label, "In the barn", "{state}");
}

/// Asserts that the board knows its last scrub, and how much it keeps aside.
fn check_ledger(recording: &Recording, board: &Daemon) {
    let id = board.ready_field("id").unwrap();
    let recorded: Value = serde_json::from_str(&recording.read("data_state.json")).unwrap();
    let recorded = find(&recorded["boards"], "id", &id);
    assert!(recorded["verified_ms"].is_u64(), "{recorded}");
    let state = call(board, "get_data_state", json!({}));
    let state = find(&state["boards"], "id", &id);
    for member in ["verified_ms", "set_aside", "damage_found"] {
        assert_eq!(state[member], recorded[member], "{member}: {state}");
    }
}

/// Tells the boards each other's new addresses, and waits for their ring.
fn connect(boards: &[Daemon; 3]) {
    for (at, board) in boards.iter().enumerate() {
        for other in &boards[..at] {
            let sponsor = json!({"sponsoring_node": other.address.to_string()});
            call(board, "join_ring", sponsor);
        }
    }
    for board in boards {
        wait_for(board, "get_cluster_state", json!({}), |state| {
            let nodes = state["cluster"]["nodes"].as_array().into_iter().flatten();
            let active = nodes.filter(|it| it["state"] == "active" && it["alive"] == true);
            active.count() == boards.len() && state["cluster"]["settled"] == true
        });
    }
}

/// Asserts that `cellar` receives what it has missed, before any client has read that.
fn check_handoff([attic, _, cellar]: &[Daemon; 3]) {
    let missed = json!({"prefix": "missed/"});
    let page = wait_for(cellar, "list_items", missed, |it| count(&it["items"]) == 20);
    for number in 1..=20 {
        let item = find(&page["items"], "key", &format!("missed/{number}"));
        assert_eq!(item["value"], number);
    }
    let keys = json!({"prefix": "key/"});
    wait_for(cellar, "list_items", keys, |it| count(&it["items"]) == 19);
    // The digest also covers the records and blocks of files.
    wait_for(cellar, "get_node_stats", json!({}), |stats| {
        let digest = call(attic, "get_node_stats", json!({}))["tree_digest"].take();
        digest.is_string() && stats["tree_digest"] == digest
    });
}

fn check_data(recording: &Recording, board: &Daemon) {
    for number in (1..=20).filter(|it| *it != 2) {
        assert_eq!(get(board, &format!("key/{number}"))["value"], number);
    }
    assert_eq!(download(board, "/kv/key/2").0, 404);
    assert_eq!(get(board, "strong/door")["value"], "open");
    assert_eq!(get(board, "strong/missed")["value"], true);
    assert!(download(board, "/files/album/missed") == (200, repeated("missed")));
    check_history(board, recording.directory.path());
    let backup = reported_backup(board, "desktop");
    assert_eq!(backup["fault"]["state"], "files_unreadable", "{backup}");
}

fn check_aside([attic, _, cellar]: &[Daemon; 3]) {
    let aside = call(cellar, "check_data", json!({"action": "aside"}));
    assert_eq!(count(&aside["records"]), 4, "{aside}");
    for name in ["aside/1", "aside/2", "aside/3", "ring:album/aside"] {
        find(&aside["records"], "name", name);
    }
    assert_eq!(download(attic, "/kv/aside/1").0, 404);
    assert_eq!(download(attic, "/files/album/aside").0, 404);
    for prefix in ["aside/", "ring:album/"] {
        let restore = json!({"action": "restore", "prefix": prefix});
        call(cellar, "check_data", restore);
    }
    for number in 1..=3 {
        assert_eq!(get(attic, &format!("aside/{number}"))["value"], number);
    }
    let file = (200, repeated("aside"));
    until("the file is restored", DEADLINE, || {
        let found = download(attic, "/files/album/aside");
        (found == file).then_some(()).ok_or(found.0.to_string())
    });
}

fn check_site_settings(board: &Daemon) {
    let sites = call(board, "get_sites", json!({}));
    let site = find(&sites["sites"], "name", "aunt");
    let settings = ["paired", "allow", "rate_kib", "reach"].map(|it| &site[it]);
    let expected = json!([true, "read", 777, ["127.0.0.1:230"]]);
    assert_eq!(json!(settings), expected, "{site}");
    assert_eq!(site["shares"], json!(["diary"]), "{site}");
}

/// Asserts that a key of the council has the name of its site as its value, and a valid proof.
fn check_entry(recording: &Recording, board: &Daemon, key: &str, site: &str) {
    let entry = call(board, "get_entry", json!({"key": key}));
    assert_eq!([&entry["value"], &entry["by"]], [site, site], "{entry}");
    let proof = call(board, "get_proof", json!({"key": key}));
    assert_eq!(proof["entry"]["key"], key);
    assert_eq!(count(&proof["certificate"]["votes"]), 2, "{proof}");
    let file = recording.directory.path().join("proof.json");
    fs::write(&file, proof.to_string()).unwrap();
    let mut verify = process::command(ROUNDEL);
    verify.args([
        "council",
        "verify",
        "--council",
        &recording.read("council.id"),
    ]);
    let output = verify.arg(file).output().unwrap();
    assert!(output.status.success(), "{}", namespace::text(&output));
}

/// Asserts what the ring knows of the council, before the other site can tell it.
fn check_council(recording: &Recording, board: &Daemon) {
    check_entry(recording, board, "charger/friday", "home");
    check_entry(recording, board, "charger/sunday", "aunt");
    let entries = call(board, "list_entries", json!({}));
    assert_eq!(count(&entries["items"]), 2, "{entries}");
}

/// Asserts that the sites link again without a new pairing, copy a file and decide a key.
fn check_link(recording: &Recording, board: &Daemon) {
    let site_port = free_port();
    let aunt = recording.start("aunt", "aunt", site_port);
    let copy = |key| {
        let file = json!({"bucket": "home.diary", "key": key, "encoding": "text"});
        call(&aunt, "get_object", file)["text"].take()
    };
    assert_eq!(copy("may"), "second");
    let reach = format!("127.0.0.1:{site_port}");
    call(board, "set_site", json!({"name": "aunt", "reach": reach}));
    let file = json!({"bucket": "diary", "key": "july", "text": "new"});
    call(board, "put_object", file);
    let pass = json!({"site": "home", "share": "diary", "now": true});
    call(&aunt, "set_copy", pass);
    assert_eq!(copy("july"), "new");
    let entry = json!({"key": "charger/monday", "value": "home"});
    call(board, "put_entry", entry);
    check_entry(recording, &aunt, "charger/monday", "home");
}

fn open(commit: &'static str) {
    let directory = unpack(&format!("{commit}-ring"));
    let recording = &Recording { commit, directory };
    let boards = BOARDS.map(|name| recording.start(name, "home", free_port()));
    let [attic, _, cellar] = &boards;

    // The boards have new ports, so each is still alone with its own store.
    for board in &boards {
        check_roster(recording, board);
        check_ledger(recording, board);
    }
    assert_eq!(count(&replicas(cellar, "missed/")), 0);
    assert_eq!(count(&replicas(cellar, "key/")), 20);

    connect(&boards);
    check_handoff(&boards);
    for board in &boards {
        check_data(recording, board);
        check_site_settings(board);
        check_council(recording, board);
    }
    check_aside(&boards);
    check_link(recording, attic);
}

#[test]
fn ring_of_each_release_opens_whole() {
    std::thread::scope(|scope| {
        for commit in RINGS {
            let thread = std::thread::Builder::new().name(commit.to_owned());
            thread.spawn_scoped(scope, move || open(commit)).unwrap();
        }
    });
}
