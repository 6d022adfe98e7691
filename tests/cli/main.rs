//! Tests of the command line as users and scripts see it: subcommands, exit codes, input and
//! output.
//!
//! Each subcommand runs as a process against a small HTTP server that responds like a board
//! (`fake.rs`). No test searches the network: each one names its board with `--node`.

mod bench;
mod council;
mod export;
mod fake;
mod help;
mod import;
mod key;
mod merge;
mod reading;
mod remove;
mod shell;
mod site;
mod status;
mod strong;
mod supervisor;

use std::io::{Read, Write};
use std::net::TcpListener;
use std::process::{Command, Output, Stdio};

use self::fake::FakeBoard;
use roundel_test_support::process;
use serde_json::{Value, json};

/// The program that Cargo built for this target.
const ROUNDEL: &str = env!("CARGO_BIN_EXE_roundel");

fn verb_names() -> Vec<String> {
    let command = roundel::cli::command();
    let verbs = command.get_subcommands();
    verbs.map(|verb| verb.get_name().to_owned()).collect()
}

fn command(args: &[&str]) -> Command {
    let mut command = process::command(ROUNDEL);
    command
        .args(args)
        .env_remove("ROUNDEL_NODE")
        .env_remove("RUST_LOG")
        .env_remove("COLUMNS")
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::piped());
    command
}

fn roundel(args: &[&str], input: &[u8]) -> Output {
    let mut child = command(args).spawn().unwrap();
    // A subcommand that does not read its input may have closed it.
    let _ = child.stdin.take().unwrap().write_all(input);
    child.wait_with_output().unwrap()
}

fn error(code: i64, data: Value) -> String {
    format!(
        "\"error\":{}",
        json!({"code": code, "message": "Said", "data": data})
    )
}

fn result(value: Value) -> String {
    format!("\"result\":{value}")
}

fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}

fn code(output: &Output) -> i32 {
    output.status.code().unwrap()
}

#[test]
fn every_subcommand_has_help() {
    let all = text(&roundel(&["--help"], b"").stdout);
    for verb in &verb_names() {
        let output = roundel(&[verb, "--help"], b"");
        let help = text(&output.stdout);
        assert_eq!(code(&output), 0, "{verb}");
        assert!(help.contains(&format!("Usage: roundel {verb}")), "{help}");
        assert!(
            help.lines().all(|line| line.chars().count() <= 110),
            "{help}"
        );
        assert!(all.contains(&format!("  {verb} ")), "{all}");
    }
}

#[test]
fn usage_errors_exit_with_2() {
    for args in [
        &["fly"][..],
        &["put", "k"],
        &["get", "k", "--node", "a b"],
        &["call", "echo", "{nope", "--node", "127.0.0.1:9"],
        &["put", "k", "nope", "--json-value", "--node", "127.0.0.1:9"],
        &["demo", "--nodes", "2"],
        &["run", "--port", "1900", "--data", "/nonexistent"],
        &["run", "--name", "two words"],
        &["top", "--node", "127.0.0.1:9"],
        &["top", "--interval", "0", "--json", "--node", "127.0.0.1:9"],
        &["shell", "-c", "echo(", "--node", "127.0.0.1:9"],
        &["shell", "-c", "fly", "--node", "127.0.0.1:9"],
    ] {
        let output = roundel(args, b"");
        assert_eq!(code(&output), 2, "{args:?}");
        assert!(!output.stderr.is_empty(), "{args:?}");
    }
}

#[test]
fn config_error_names_line_and_closest_setting() {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), "# a board\nclutser = \"home\"\n").unwrap();
    let path = file.path().to_str().unwrap();
    let output = roundel(&["run", "--config", path, "--data", "/nonexistent"], b"");
    let printed = text(&output.stderr);
    assert_eq!(code(&output), 2);
    assert!(
        printed.contains("line 2: 'clutser'") && printed.contains("'cluster'"),
        "{printed}"
    );
    assert!(printed.contains("next: "), "{printed}");
}

#[test]
fn board_errors_map_to_exit_codes_with_next_step() {
    for (answer, exit) in [
        (-32_004, 3),
        (-32_003, 4),
        (-32_002, 5),
        (-32_601, 1),
        (-32_005, 1),
    ] {
        let fake = FakeBoard::new(move |_, _| error(answer, json!({"reason": "Because."})));
        let output = fake.run(&["get", "k"]);
        let printed = text(&output.stderr);
        assert_eq!(code(&output), exit, "{answer}");
        assert!(
            printed.contains("Because (Said)") && printed.contains("next: "),
            "{printed}"
        );
        let output = fake.run(&["get", "k", "--json"]);
        let printed: Value = serde_json::from_slice(&output.stderr).unwrap();
        assert_eq!(printed["error"]["exit"], exit);
        assert_eq!(printed["error"]["answer"]["code"], answer);
    }
}

#[test]
fn unreachable_address_exits_as_unavailable() {
    let free = TcpListener::bind("127.0.0.1:0")
        .unwrap()
        .local_addr()
        .unwrap();
    let output = roundel(&["status", "--node", &free.to_string()], b"");
    assert_eq!(code(&output), 4);
    assert!(text(&output.stderr).contains("roundel run"));
}

#[test]
fn unexpected_response_is_reported_as_not_a_board() {
    let fake = FakeBoard::new(|_, _| "\"hello\":\"world\"".to_owned());
    // The response has neither a result nor an error.
    let output = fake.run(&["scan"]);
    assert_eq!(code(&output), 1);
    assert!(
        text(&output.stderr).contains("not a board"),
        "{}",
        text(&output.stderr)
    );
}

#[test]
fn json_values_are_sent_verbatim() {
    let fake = FakeBoard::new(|_, _| {
        result(
            json!({"key": "k", "node": "ab".repeat(32), "version": "v", "acks": 2,
            "hinted": 0, "degraded": false}),
        )
    });
    for (args, sent) in [
        (
            &["put", "k", "{\"b\": 1.0,  \"a\":2}"][..],
            "\"value\":{\"b\": 1.0,  \"a\":2}",
        ),
        (&["put", "k", "-5"], "\"value\":-5"),
        (&["put", "k", "good morning"], "\"value\":\"good morning\""),
        (&["put", "--string", "k", "42"], "\"value\":\"42\""),
        (
            &["put", "--consistency", "all", "k", "1"],
            "\"consistency\":\"all\"",
        ),
    ] {
        let output = fake.run(args);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        let request = fake.requests().pop().unwrap();
        assert!(request.contains(sent), "{request}");
        assert!(!request.contains("value_base64"), "{request}");
        assert_eq!(
            text(&output.stdout),
            "stored k on 2 boards (primary abababab)\n"
        );
    }
}

#[test]
fn bytes_from_files_and_pipes_are_sent_unchanged() {
    let fake =
        FakeBoard::new(|_, _| result(json!({"key": "k", "node": "n", "version": "v", "acks": 1})));
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(file.path(), [0, 255, 10]).unwrap();
    let at = format!("@{}", file.path().display());
    assert_eq!(code(&fake.run(&["put", "k", &at])), 0);
    assert_eq!(code(&fake.run_with(&["put", "k", "-"], &[0, 255, 10])), 0);
    assert_eq!(
        code(&fake.run_with(&["put", "--json-value", "k", "-"], b"[1, 2]\n")),
        0
    );
    let requests = fake.requests();
    assert!(
        requests[0].contains("\"value_base64\":\"AP8K\""),
        "{}",
        requests[0]
    );
    assert!(
        requests[1].contains("\"value_base64\":\"AP8K\""),
        "{}",
        requests[1]
    );
    assert!(requests[2].contains("\"value\":[1, 2]"), "{}", requests[2]);
}

#[test]
fn raw_values_are_printed_unchanged() {
    use base64::Engine;
    let all: Vec<u8> = (0..=255).collect();
    let encoded = base64::prelude::BASE64_STANDARD.encode(&all);
    let fake = FakeBoard::new(move |_, params| match params["key"].as_str().unwrap() {
        "bytes" => result(json!({"key": "bytes", "value_base64": encoded})),
        "text" => result(json!({"key": "text", "value": "a\nb"})),
        "null" => result(json!({"key": "null", "value": null})),
        _ => "\"result\":{\"key\":\"k\",\"value\":{\"b\": 1.0,  \"a\":2}}".to_owned(),
    });
    let out = |args: &[&str]| {
        let output = fake.run(args);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        output.stdout
    };
    assert_eq!(out(&["get", "--raw", "bytes"]), all);
    assert_eq!(out(&["get", "bytes"]), all);
    assert_eq!(out(&["get", "--raw", "text"]), b"a\nb");
    assert_eq!(out(&["get", "text"]), b"\"a\\nb\"\n");
    assert_eq!(out(&["get", "null"]), b"null\n");
    assert_eq!(out(&["get", "any"]), b"{\"b\": 1.0,  \"a\":2}\n");
}

#[test]
fn removing_missing_key_exits_as_not_found() {
    let fake = FakeBoard::new(|_, params| {
        result(json!({"key": "k", "removed": params["key"] == "there"}))
    });
    let output = fake.run(&["remove", "there"]);
    assert_eq!(
        (code(&output), text(&output.stdout)),
        (0, "removed there\n".to_owned())
    );
    assert_eq!(code(&fake.run(&["remove", "gone"])), 3);
}

/// A fake board that serves `count` items in pages of 100.
fn bucket(count: usize, degraded: bool) -> FakeBoard {
    FakeBoard::new(move |method, params| {
        assert!(["scan_items", "list_items"].contains(&method), "{method}");
        let after = params["after"]
            .as_str()
            .map_or(0, |key| key[1..].parse().unwrap());
        let limit = params["limit"].as_u64().unwrap() as usize;
        let end = count.min(after + limit.min(100));
        let items: Vec<Value> = (after..end)
            .map(|n| json!({"key": format!("k{:05}", n + 1), "value": "x".repeat(1_000)}))
            .collect();
        let next = (end < count).then(|| format!("k{end:05}"));
        result(json!({"items": items, "next": next, "degraded": degraded}))
    })
}

#[test]
fn reverse_scan_moves_its_upper_bound() {
    let fake = FakeBoard::new(|_, params| {
        assert_eq!(
            json!([params["prefix"], params["after"], params["reverse"]]),
            json!(["k", "k0", true])
        );
        result(match params["before"].as_str() {
            Some("k9") => json!({"items": [{"key": "k2", "value": 2}], "next": "k2"}),
            _ => json!({"items": [{"key": "k1", "value": params["before"]}], "next": null}),
        })
    });
    let output = fake.run(&["scan", "k", "--after", "k0", "--before", "k9", "--reverse"]);
    assert_eq!(text(&output.stdout), "k2\t2\nk1\t\"k2\"\n");
}

#[test]
fn pagination_continues_to_end_or_limit() {
    let fake = bucket(250, false);
    let lines = |args: &[&str]| {
        let output = fake.run(args);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        text(&output.stdout)
            .lines()
            .map(str::to_owned)
            .collect::<Vec<_>>()
    };
    assert_eq!(lines(&["scan"]).len(), 250);
    let limited = lines(&["list", "--limit", "120", "--prefix", "k", "--json"]);
    assert_eq!(limited.len(), 120);
    let last: Value = serde_json::from_str(&limited[119]).unwrap();
    assert_eq!(last["key"], "k00120");
    assert!(fake.requests().pop().unwrap().contains("\"prefix\":\"k\""));
}

#[test]
fn key_import_replaces_existing_cluster_key() {
    let dir = tempfile::tempdir().unwrap();
    let data = dir.path().join("not/there/yet");
    let [file, data] = [dir.path().join("home.key"), data].map(|it| it.display().to_string());
    let key = |args: &[&str]| {
        let output = roundel(&[&["key"], args].concat(), b"");
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        text(&output.stdout)
    };
    key(&["new", &file]);
    key(&["import", &file, "--data", &data]);
    let stored = std::fs::read_to_string(format!("{data}/cluster.key")).unwrap();
    assert_eq!(stored, std::fs::read_to_string(&file).unwrap());
    // A keyring whose key was rotated seven times, on a board that never joined another ring.
    let id = "ab".repeat(32);
    let keyring = format!("roundel-keyring-1\nconfirmed yes\ncurrent 7 {id}\nrevoked {id}\n");
    std::fs::write(format!("{data}/keyring"), keyring).unwrap();
    let output = roundel(&["key", "import", &file, "--data", &data], b"");
    assert_eq!(code(&output), 0);
    assert!(text(&output.stderr).contains("if a revoked board has this key"));
    assert!(text(&output.stderr).contains("brings its data into the ring"));
    let again = roundel(&["key", "import", &file, "--data", &data], b"");
    assert_eq!(text(&again.stderr), "", "the board stays in its ring");
    assert_eq!(key(&["export", "--data", &data]), stored);
    let updated = std::fs::read_to_string(format!("{data}/keyring")).unwrap();
    assert!(updated.contains(&format!("revoked {id}")), "{updated}");
}

#[test]
fn export_preserves_symlinks_and_pipes() {
    let dir = tempfile::tempdir().unwrap();
    let [file, link, pipe] = ["file", "link", "pipe"].map(|name| dir.path().join(name));
    std::fs::write(&file, "old").unwrap();
    std::os::unix::fs::symlink("file", &link).unwrap();
    nix::unistd::mkfifo(&pipe, nix::sys::stat::Mode::S_IRWXU).unwrap();
    let export = |to: &std::path::Path| {
        let output = bucket(250, false).run(&["export", to.to_str().unwrap()]);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
    };
    export(&link);
    assert!(link.is_symlink(), "a link stays one");
    assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 250);
    let from = pipe.clone();
    let reader = std::thread::spawn(move || std::fs::read_to_string(from).unwrap());
    export(&pipe);
    assert_eq!(reader.join().unwrap().lines().count(), 250);
    let kind = std::fs::metadata(&pipe).unwrap().file_type();
    assert!(
        std::os::unix::fs::FileTypeExt::is_fifo(&kind),
        "so does a pipe"
    );
}

#[test]
fn import_reports_bad_lines_and_stores_the_rest() {
    let fake = FakeBoard::new(|_, params| {
        if params["key"] == "refused" {
            return error(-32_602, json!("the key is refused"));
        }
        result(json!({"key": "k", "node": "n", "version": "v", "acks": 1}))
    });
    let input = b"{\"key\":\"a\",\"value\":{\"n\": 1.50},\"version\":\"v\"}\n\nnonsense\n\
        {\"key\":\"refused\",\"value\":1}\n{\"key\":\"b\",\"value_base64\":\"AP8=\"}";
    let output = fake.run_with(&["import"], input);
    let printed = text(&output.stderr);
    assert_eq!(code(&output), 1);
    assert_eq!(text(&output.stdout), "2 items stored, 2 left out\n");
    assert!(printed.contains("skipped line 3"), "{printed}");
    assert!(
        printed.contains("skipped line 4: the key is refused"),
        "{printed}"
    );
    let requests = fake.requests();
    assert_eq!(requests.len(), 3);
    // Several puts are in flight at once, so their order varies.
    for wanted in ["\"value\":{\"n\": 1.50}", "\"value_base64\":\"AP8=\""] {
        let found = requests.iter().any(|request| request.contains(wanted));
        assert!(found, "{wanted} in {requests:?}");
    }
    let output = fake.run_with(&["import", "--json", "-"], b"{\"key\":\"a\",\"value\":1}\n");
    assert_eq!(text(&output.stdout), "{\"failed\":0,\"stored\":1}\n");
}

#[test]
fn closed_stdout_does_not_panic() {
    let fake = bucket(5_000, false);
    let address = fake.address.to_string();
    let mut child = command(&["scan", "--node", &address]).spawn().unwrap();
    let mut first = [0; 1];
    let mut stdout = child.stdout.take().unwrap();
    stdout.read_exact(&mut first).unwrap();
    drop(stdout);
    let output = child.wait_with_output().unwrap();
    assert_eq!((code(&output), text(&output.stderr)), (0, String::new()));
}

#[test]
fn client_reconnects_after_connection_close() {
    let fake = FakeBoard::with_headers("Connection: close\r\n", |method, _| match method {
        "get_node_state" => result(node_state()),
        _ => result(cluster_state()),
    });
    assert_eq!(code(&fake.run(&["nodes"])), 0);
    assert_eq!(fake.requests().len(), 2);
}

fn node_state() -> Value {
    json!({"name": "attic", "version": "0.1.0", "cluster": "home", "hash": "11".repeat(32),
        "addr": "10.0.0.1", "port": 38400, "state": "active"})
}

fn cluster_state() -> Value {
    let node = |name: &str, digit: char, alive: bool| {
        json!({"name": name, "version": "0.1.0", "cluster": "home",
            "hash": digit.to_string().repeat(64), "addr": "10.0.0.1", "port": 38400,
            "state": if alive { "active" } else { "stop" }, "standing": "member",
            "alive": alive, "suspect": false, "for_ms": 61000, "boot": 1,
            "location": "http://10.0.0.1:38400/description.xml"})
    };
    json!({"cluster": {"name": "home", "id": "ab".repeat(16), "settled": true, "copies": 3,
        "points": 128, "mode": "full", "nodes":
        [node("cellar\u{1b}[31m", '9', false), node("attic", '1', true)]}})
}

fn home() -> FakeBoard {
    FakeBoard::new(|method, params| match method {
        "get_node_state" => result(node_state()),
        "get_cluster_state" => result(cluster_state()),
        "get_node_stats" => result(json!({"hash": "11".repeat(32), "name": "attic",
            "uptime_ms": 5000, "state": "active", "items": 9, "tombstones": 0,
            "handover_pending": 0, "under_replicated": 4, "safe_to_unplug": false,
            "unplug_reason": "cellar is absent", "problems": ["cellar is absent; bring it back"],
            "store": "open", "counters": {}})),
        "remove_node" => result(json!({"forgotten": params["node"]})),
        "join_ring" => result(json!({"id": "11".repeat(32),
            "predecessor": {"id": "99".repeat(32), "name": "cellar", "address": null,
                "alive": true},
            "successors": []})),
        "leave_ring" => result(json!({"transferred": 5, "to": ["9"]})),
        _ => error(-32_601, Value::Null),
    })
}

#[test]
fn status_shows_replication_and_unplug_safety() {
    let printed = text(&home().run(&["status"]).stdout);
    assert!(
        printed.contains("no: replicas are missing for 4 of 9 keys"),
        "{printed}"
    );
    assert!(
        printed.contains("Safe to unplug  no: cellar is absent"),
        "{printed}"
    );
    assert!(printed.contains("bring it back"), "{printed}");
    let json: Value = serde_json::from_slice(&home().run(&["status", "--json"]).stdout).unwrap();
    assert_eq!(json["stats"]["under_replicated"], 4);
}

#[test]
fn ring_and_nodes_mark_self_and_offline_boards_without_colour() {
    for verb in ["ring", "nodes"] {
        let output = home().run(&[verb]);
        let printed = text(&output.stdout);
        assert_eq!(code(&output), 0, "{}", text(&output.stderr));
        assert!(
            printed.contains("@  attic") && printed.contains("x  cellar"),
            "{printed}"
        );
        assert!(!printed.contains('\u{1b}'), "{printed}");
    }
    let printed = text(&home().run(&["ring"]).stdout);
    assert!(printed.contains("1 of 2 present"), "{printed}");
}

#[test]
fn nodes_forget_accepts_board_name() {
    let fake = home();
    let output = fake.run(&["nodes", "--forget", "attic"]);
    assert_eq!(code(&output), 0);
    assert!(fake.requests()[1].contains(&"1".repeat(64)));
    assert_eq!(code(&home().run(&["nodes", "--forget", "roof"])), 3);
    let by_id = home().run(&["nodes", "--forget", "1111"]);
    assert!(text(&by_id.stdout).starts_with("removed attic (11111111)"));
}

#[test]
fn join_and_leave_print_their_outcome() {
    let fake = home();
    let printed = text(&fake.run(&["join", "10.0.0.9"]).stdout);
    assert_eq!(printed, "joined the ring between cellar and itself\n");
    assert!(fake.requests()[0].contains("\"sponsoring_node\":\"10.0.0.9:38400\""));
    let printed = text(&fake.run(&["leave"]).stdout);
    assert_eq!(
        printed,
        "left the ring; handed over 5 items to 1 other board\n"
    );
    assert!(fake.requests()[2].contains("\"mode\":\"orderly\""));
}

#[test]
fn call_supports_any_method_and_forwarding() {
    let fake = FakeBoard::new(|_, params| result(params.clone()));
    let output = fake.run(&["call", "echo", "{\"a\":1}", "--dest", "*", "--forward"]);
    assert_eq!(text(&output.stdout), "{\"a\":1}\n");
    let request: Value = serde_json::from_str(&fake.requests()[0]).unwrap();
    assert_eq!(
        (&request["dest"], &request["forward"]),
        (&json!("*"), &json!(true))
    );
}

#[test]
fn completions_and_man_pages_cover_every_subcommand() {
    for shell in ["bash", "zsh", "fish"] {
        let output = roundel(&["completions", shell], b"");
        assert!(text(&output.stdout).contains("export"), "{shell}");
    }
    assert!(text(&roundel(&["man"], b"").stdout).starts_with(".ie"));
    let dir = tempfile::tempdir().unwrap();
    let out = dir.path().join("man1");
    assert_eq!(
        code(&roundel(&["man", "--out", out.to_str().unwrap()], b"")),
        0
    );
    for verb in &verb_names() {
        assert!(out.join(format!("roundel-{verb}.1")).exists(), "{verb}");
    }
}

#[test]
fn top_needs_terminal_or_json() {
    let output = home().run(&["top"]);
    let printed = text(&output.stderr);
    assert_eq!(code(&output), 2);
    assert!(
        printed.contains("needs a terminal") && printed.contains("next: add --json"),
        "{printed}"
    );
    let fake = home();
    let output = fake.run(&["top", "--json"]);
    assert_eq!(code(&output), 0, "{}", text(&output.stderr));
    let json: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(json["node"]["name"], "attic");
    assert_eq!(
        json["cluster_state"]["cluster"]["nodes"][0]["for_ms"],
        61_000
    );
    assert_eq!(json["stats"]["items"], 9);
    let requests = fake.requests();
    assert_eq!(requests.len(), 2, "a batch each: {requests:?}");
    assert!(requests[1].contains("\"dest\":\"*\""), "{}", requests[1]);
    let broken = FakeBoard::new(|_, _| error(-32_003, Value::Null));
    assert_eq!(code(&broken.run(&["top", "--json"])), 4);
}

#[test]
fn manual_mentions_every_subcommand() {
    let page = std::fs::read_to_string("docs/reference/command-line.md").unwrap();
    for verb in &verb_names() {
        assert!(page.contains(&format!("`{verb}")), "{verb}");
    }
}
