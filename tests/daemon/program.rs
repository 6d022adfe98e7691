//! The program of a real board: it survives pull, push and pause, and all its runs are logged.

use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keyed::{endless_job, keyed, reason, script};
use crate::process::{DEADLINE, start_board};

/// Defines a method from the body of its function.
fn define(board: &Daemon, name: &str, body: &str) {
    let code = format!("function {name}(params, event) {{ {body} }}");
    board
        .call("set_method", json!({"name": name, "code": code}))
        .unwrap();
}

fn runs(board: &Daemon, name: &str) -> Vec<Value> {
    let log = board.call("get_script_log", json!({"name": name})).unwrap();
    log["runs"].as_array().unwrap().clone()
}

pub fn wait_for(board: &Daemon, name: &str, outcome: &str, count: usize) -> Value {
    until(outcome, DEADLINE, || {
        let runs = runs(board, name);
        let mut matching = runs.iter().filter(|run| run["outcome"] == outcome);
        matching.nth(count - 1).cloned().ok_or(format!("{runs:?}"))
    })
}

#[test]
fn route_order_survives_pause_pull_and_push() {
    keyed(|board| {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        script(board, &["pull", path]);
        assert_eq!(script(board, &["push", path]), "no changes\n");
        for name in ["b", "a"] {
            define(board, name, &format!("return '{name}'"));
            board
                .call("set_route", json!({"src": "echo", "dest": name}))
                .unwrap();
        }
        let last = || board.call("echo", json!(1)).unwrap();
        for which in ["--all", "echo>b"] {
            script(board, &["pause", which]);
            script(board, &["resume", which]);
            assert_eq!(last(), "a", "{which}");
        }
        script(board, &["pull", "--yes", path]);
        assert_eq!(script(board, &["push", path]), "no changes\n");
        board.call("set_program", json!({"replace": true})).unwrap();
        script(board, &["push", path]);
        assert_eq!(last(), "a");
        let reversed = json!([{"src": "echo", "dest": "a"}, {"src": "echo", "dest": "b"}]);
        board
            .call("set_program", json!({"routes": reversed}))
            .unwrap();
        assert_eq!(last(), "b");
    });
}

#[test]
fn device_secret_survives_pull_and_push_and_is_bound_to_url() {
    keyed(|board| {
        let lamp = TcpListener::bind("127.0.0.1:0").unwrap();
        let url = format!("http://{}/", lamp.local_addr().unwrap());
        let device = |url, token| json!({"name": "lamp", "url": url, "headers": {"token": token}});
        board.call("set_device", device(&*url, "sesame")).unwrap();
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().to_str().unwrap();
        script(board, &["pull", path]);
        let pulled = std::fs::read_to_string(directory.path().join("program.json"));
        assert!(!pulled.unwrap().contains("sesame"));
        assert_eq!(script(board, &["push", path]), "no changes\n");
        let error = board
            .call("set_device", device("http://127.0.0.1:9/", "…"))
            .unwrap_err();
        assert!(reason(&error).contains("give the real value"), "{error}");
        script(board, &["pause", "lamp"]);
        script(board, &["resume", "lamp"]);
        let server = std::thread::spawn(move || {
            let (mut stream, _) = lamp.accept().unwrap();
            let lines = BufReader::new(&stream).lines().map(Result::unwrap);
            let head: Vec<_> = lines.take_while(|line| !line.is_empty()).collect();
            stream
                .write_all(b"HTTP/1.1 204 No Content\r\n\r\n")
                .unwrap();
            head
        });
        define(board, "wake", "return ring.request('lamp').status");
        assert_eq!(board.call("wake", json!({})).unwrap(), 204);
        assert!(
            server
                .join()
                .unwrap()
                .iter()
                .any(|it| it.ends_with(": sesame"))
        );
    });
}

#[test]
fn conflicting_or_invalid_definition_changes_nothing() {
    keyed(|board| {
        define(board, "wake", "return 1");
        let before = board.call("get_program", json!({}));
        let broken = json!([{"name": "f", "code": "function f( {"}]);
        for (method, params, hint) in [
            (
                "set_timer",
                json!({"name": "wake", "duration": 900}),
                "another kind",
            ),
            (
                "set_route",
                json!({"src": "wake", "dest": "nobody.f"}),
                "[node.]method",
            ),
            (
                "set_program",
                json!({"replace": true, "dry": "true"}),
                "true or false",
            ),
            (
                "set_program",
                json!({"methods": broken, "dry": true}),
                "line 1",
            ),
        ] {
            let error = board.call(method, params).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
        }
        assert_eq!(board.call("get_program", json!({})), before);
    });
}

#[test]
fn redefined_lock_timer_fires_immediately() {
    keyed(|board| {
        let timer = json!({"name": "tick", "duration": 100, "loop": true, "split": "lock"});
        board.call("set_timer", timer).unwrap();
        wait_for(board, "tick", "done", 5);
        script(board, &["pause", "tick"]);
        let before = runs(board, "tick").len();
        script(board, &["resume", "tick"]);
        wait_for(board, "tick", "done", before + 2);
        let log = script(board, &["log", "tick"]);
        assert!(!log.contains("another board"), "{log}");
    });
}

#[test]
fn every_trigger_outcome_is_logged_under_its_name() {
    keyed(|board| {
        define(board, "fine", "");
        define(board, "again", "ring.put(event.key, 1)");
        board
            .call("set_route", json!({"src": "piped", "dest": "nothing"}))
            .unwrap();
        for (name, method, outcome) in [
            ("coded", "fine", "done"),
            ("built-in", "echo", "done"),
            ("piped", "fine", "failed"),
            ("circle", "again", "skipped"),
        ] {
            let trigger = json!({"name": name, "prefix": name, "method": method});
            board.call("set_trigger", trigger).unwrap();
            board.call("put", json!({"key": name, "value": 1})).unwrap();
            assert_eq!(wait_for(board, name, outcome, 1)["cause"], "written");
            let list = script(board, &["list"]);
            let row = list.lines().find(|row| row.starts_with(name)).unwrap();
            assert!(row.contains(&format!("{outcome} on ")), "{list}");
        }
    });
}

#[test]
fn push_raises_method_events_and_noop_remove_fires_nothing() {
    keyed(|board| {
        let triggers = json!([
            {"name": "added", "event": "method_added"},
            {"name": "changed", "prefix": "strong/"},
        ]);
        board
            .call("set_program", json!({"triggers": triggers}))
            .unwrap();
        let methods = json!([{"name": "f", "code": "function f() {}"}]);
        board
            .call("set_program", json!({"methods": methods}))
            .unwrap();
        wait_for(board, "added", "done", 1);
        let nothing = json!({"then": [{"remove": {"key": "strong/a"}}]});
        board.call("transact", nothing).unwrap();
        board
            .call("remove", json!({"key": "strong/a", "expect": null}))
            .unwrap();
        let put = board
            .call("put", json!({"key": "strong/a", "value": 1}))
            .unwrap();
        assert_eq!(wait_for(board, "changed", "done", 1)["cause"], "written");
        board
            .call(
                "remove",
                json!({"key": "strong/a", "expect": put["version"]}),
            )
            .unwrap();
        assert_eq!(wait_for(board, "changed", "done", 2)["cause"], "removed");
    });
}

#[test]
fn endless_printing_leaves_bounded_log() {
    keyed(|board| {
        for _ in 0..6 {
            endless_job(board, "for (;;) print('')").unwrap_err();
        }
        let log = board.call("get_script_log", json!({})).unwrap();
        let lines = log["lines"].as_array().unwrap().len();
        assert!((1..=8_192).contains(&lines), "{lines}");
    });
}

#[test]
fn script_test_accepts_any_function_declaration() {
    keyed(|board| {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("add.js");
        for code in [
            "function  add(n) { return n + 1 }",
            "const add = n => n + 1",
            "function added(n) { return n + 1 }; added(params)",
        ] {
            std::fs::write(&file, code).unwrap();
            let printed = script(board, &["test", file.to_str().unwrap(), "--params", "1"]);
            assert_eq!(printed, "2\n", "{code}");
        }
    });
}

#[test]
fn round_style_routes_run_after_call_and_at_startup() {
    isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let (key, data) = (directory.path().join("key"), directory.path().join("data"));
        std::fs::write(&key, ClusterKey::new(3, [0x5a; 32]).to_text()).unwrap();
        let start = || start_board(&data, &["--key-file", key.to_str().unwrap()]);
        let board = start();
        define(&board, "read", "return [1, 2]");
        define(&board, "count", "return params.length");
        let routes = ["read", "_node_pre_activated", "_post_activated"]
            .map(|src| json!({"src": format!("local.{src}"), "dest": "local.count"}));
        board
            .call("set_program", json!({"routes": routes}))
            .unwrap();
        assert_eq!(board.call("read", json!({})).unwrap(), 2);
        drop(board);
        let board = start();
        wait_for(&board, "count", "done", 2);
        let runs = runs(&board, "count");
        for cause in ["pre_activate", "post_activated"] {
            assert!(runs.iter().any(|run| run["cause"] == cause), "{runs:?}");
        }
    });
}

#[test]
fn shell_accepts_round_syntax_and_omitted_methods_give_hint() {
    keyed(|board| {
        define(board, "next", "return params + 1");
        let calls = r#"next(0, 1); next(., 2); echo(0, "a"); echo(., "a")"#;
        let mut shell = process::command(ROUNDEL);
        shell.args([
            "shell",
            "--json",
            "-c",
            calls,
            "--node",
            &board.address.to_string(),
        ]);
        let output = shell.output().unwrap();
        assert_eq!(output.stdout, b"2\n3\n\"a\"\n[\"a\"]\n", "{output:?}");
        for (method, hint) in [("exec", "post_job"), ("add_node", "roundel run")] {
            let error = board.call(method, json!({})).unwrap_err();
            assert!(reason(&error).contains(hint), "{error}");
        }
    });
}

#[test]
fn rule_with_undefined_name_is_reported_until_defined() {
    keyed(|board| {
        let problems = || board.call("get_node_stats", json!({})).unwrap()["problems"].to_string();
        define(board, "wake", "");
        let timer = json!({"name": "morning", "at": "07:30", "loop": true, "method": "wakeup"});
        let reply = board.call("set_timer", timer).unwrap();
        let warning = reply["warning"].as_str().unwrap_or_default();
        assert!(
            warning.contains("'wakeup' is defined; did you mean 'wake'?"),
            "{reply}"
        );
        for (name, src) in [
            ("a", "node_down"),
            ("b", "morning"),
            ("c", "put"),
            ("d", "evening"),
        ] {
            let route = json!({"name": name, "src": src, "dest": "all.wake"});
            let reply = board.call("set_route", route).unwrap();
            assert_eq!(reply["warning"].is_string(), name == "d", "{reply}");
        }
        assert_eq!(problems().matches(" needs ").count(), 2, "{}", problems());
        board
            .call("set_alias", json!({"name": "wakeup", "method": "wake"}))
            .unwrap();
        define(board, "evening", "");
        assert!(!problems().contains(" needs "), "{}", problems());
        board
            .call("remove_method", json!({"name": "wake"}))
            .unwrap();
        assert!(problems().contains("and 1 more"), "{}", problems());
    });
}

#[test]
fn editing_method_code_keeps_its_settings() {
    keyed(|board| {
        let file = tempfile::NamedTempFile::new().unwrap();
        let path = file.path().to_str().unwrap();
        std::fs::write(path, "function f() { return 2 }").unwrap();
        let old = json!({"name": "f", "code": "function f() {}", "timeout": 2_500,
            "parallel": true, "scope": "read", "grant": "write", "paused": true});
        let settings = || {
            let program = board.call("get_program", json!({})).unwrap();
            let members = ["timeout", "parallel", "scope", "grant", "paused"];
            json!(members.map(|member| program["methods"][0][member].clone()))
        };
        let defaults = json!([1_000, null, "write", null, null]);
        board.call("set_method", old.clone()).unwrap();
        assert!(script(board, &["set", "f", path]).contains("it is paused"));
        assert_eq!(settings(), json!([2_500, true, "read", "write", true]));
        script(board, &["resume", "f"]);
        script(board, &["set", "f", path, "--timeout", "900"]);
        assert_eq!(settings(), json!([900, true, "read", "write", null]));
        assert_eq!(board.call("f", json!({})).unwrap(), 2);
        script(board, &["set", "f", path, "--reset"]);
        assert_eq!(settings(), defaults);
        board.call("set_method", old).unwrap();
        define(board, "f", "");
        assert_eq!(settings(), defaults);
    });
}
