//! Expiry and the history of keys, through the command line and scripts.

use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;
use roundel_test_support::wait::until_true;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::backup::roundel;
use crate::dry_run::dry_run;
use crate::keyed::{job, keyed};
use crate::process::{DEADLINE, start_board};

/// Runs a command, and checks its exit code and a part of what it prints.
fn expect(board: &Daemon, line: &str, code: i32, text: &str) -> String {
    let (actual, printed) = roundel(board, &Vec::from_iter(line.split(' ')));
    assert!(
        actual == code && printed.contains(text),
        "{line}: {actual}: {printed}"
    );
    printed
}

#[test]
fn history_options_are_checked() {
    keyed(|board| {
        let run = |line: &str, code, text| expect(board, line, code, text);
        run("history keys:s/a", 3, "--keep 30d");
        run("history keys:s/ --buffer 60s", 2, "add --keep");
        run("history keys:s/ --keep 6m", 2, "6mo");
        run("history keys:s/ --keep 1d --buffer 1h", 2, "10 minutes");
        run("history keys:s/ --keep 1d --no-warn", 2, "only to a bucket");
        run("history ring:photos --last 1", 2, "keys:NAME");
        run(
            "history keys:s/a --purge --last 1",
            2,
            "cannot be used with",
        );
    });
}

#[test]
fn history_is_kept_read_and_purged() {
    keyed(|board| {
        let run = |line: &str, code, text| expect(board, line, code, text);
        run(
            "history keys:s/ --keep 30d",
            0,
            "keys:s/ keeps every value for 30 days\n",
        );
        run("history", 0, "keys:s/ keeps every value");
        run("history --json", 0, r#""prefixes":[{"#);
        for value in [r#"{"t":1}"#, r#"{"t":2}"#, "=1+1"] {
            run(&format!("put s/a {value}"), 0, "stored");
        }
        run("put s/ab 1", 0, "stored");
        let table = run("history keys:s/a --after 1h --until now", 0, "VALUE");
        assert_eq!(table.matches(r#"{"t":"#).count(), 2, "{table}");
        assert_eq!(
            run("history keys:s/a --last 1 --csv", 0, ",'=1+1\n")
                .lines()
                .count(),
            2
        );
        run(
            "history keys:s/a --step 36500d --field t --json",
            0,
            r#""mean":1.5"#,
        );
        run("history keys:s/a --step 36500d --field t", 0, "1.5");
        run("history keys:s/a --until 1h", 0, "no values");
        run("history keys:s/a --until today", 0, "=1+1");
        run("history keys:s/a --after 1h --until 2h", 2, "ends before");
        run("history keys:s/a --after soon", 1, "not a valid time");
        let reader = json!({"name": "reader", "scope": "read", "prefix": "s/"});
        let token = board.call("create_token", reader).unwrap()["token"].take();
        let token = token.as_str().unwrap();
        run(
            &format!("history keys:s/a --after 1h --token {token}"),
            0,
            "=1+1",
        );

        run("export", 0, "not in the export: the history");
        run("backup", 0, "the history of keys");
        assert!(!run("export --prefix other", 0, "").contains("history"));

        run("history keys:s/ --keep 1d", 2, "--yes");
        run("history keys:s/a --keep 1d", 2, "--yes");
        run(
            "history keys:s/ --buffer 60s",
            0,
            "30 days, buffered for up to 1 minute",
        );
        let caveat = || board.call("get_node_stats", json!({})).unwrap()["unplug_caveat"].take();
        assert_eq!(caveat(), Value::Null);
        run("put s/b 1", 0, "buffered s/b");
        assert!(caveat().to_string().contains("buffered readings are lost"));
        run("history keys:s/ --keep 0", 0, "keeps no further values");
        run("history keys:s/a --purge", 2, "--yes");
        run(
            "history keys:s/a --purge --exact --yes",
            0,
            "dropped 3 past values",
        );
        run("history keys:s/ --purge --yes --json", 0, r#"{"purged":2}"#);
    });
}

#[test]
fn deadline_survives_export_and_import_and_nothing_expired_returns() {
    keyed(|board| {
        let directory = tempfile::tempdir().unwrap();
        let file = directory.path().join("items").display().to_string();
        let deadline = |key| {
            board
                .call("get", json!({"key": key}))
                .map(|it| it["expires_ms"].as_u64().unwrap())
        };
        expect(board, "put long 1 --ttl 1h", 0, "stored");
        expect(board, "get long --times", 0, " UTC, expires 20");
        expect(board, "put short 1 --ttl 3s", 0, "stored");
        expect(board, &format!("export {file}"), 0, "2 items");
        let before = deadline("long").unwrap();
        until_true("expiry", DEADLINE, || deadline("short").is_err());
        expect(board, "remove long", 0, "");
        expect(
            board,
            &format!("import {file}"),
            0,
            "1 item stored, 0 left out, 1 expired",
        );
        assert!(deadline("short").is_err());
        assert!(deadline("long").unwrap().abs_diff(before) < 2_000);
    });
}

#[test]
fn extract_keeps_deadlines_and_leaves_expired_values_out() {
    roundel_test_support::namespace::isolated(|| {
        let directory = tempfile::tempdir().unwrap();
        let (data, to) = (directory.path().join("data"), directory.path().join("to"));
        let mut board = start_board(&data, &[]);
        expect(&board, "put long 1 --ttl 1h", 0, "stored");
        let deadline = board.call("get", json!({"key": "long"})).unwrap()["expires_ms"].take();
        expect(&board, "put short 1 --ttl 1s", 0, "stored");
        board.kill();
        board.wait();
        // The deadline passes while no board runs that could remove the value.
        std::thread::sleep(Duration::from_millis(1_100));
        let mut extract = process::command(ROUNDEL);
        let output = extract
            .arg("extract")
            .arg(data)
            .arg("--to")
            .arg(&to)
            .output();
        let lines = std::fs::read_to_string(to.join("backup.jsonl"));
        let lines = lines.unwrap_or_else(|_| panic!("{output:?}"));
        let items = lines
            .lines()
            .map(|it| serde_json::from_str::<Value>(it).unwrap());
        let items = Vec::from_iter(items.filter(|it| it["key"].is_string()));
        assert_eq!(
            items,
            [json!({"key": "long", "value": 1, "expires_ms": deadline})]
        );
    });
}

#[test]
fn script_puts_with_a_ttl_and_reads_history_also_in_a_dry_run() {
    keyed(|board| {
        expect(board, "history keys:s/ --keep 1d", 0, "keeps");
        job(
            board,
            "ring.put('s/a', 4); ring.put('s/a', new Uint8Array([7]))",
        )
        .unwrap();
        let code = "ring.put('k', 1, {ttl_s: 60}); var found = ring.call('get', ['k']);
            [Math.round((found.expires_ms - found.written_ms) / 1e4),
             ring.history('s/a').readings.map(it => it.value[0] ?? it.value),
             ring.history('s/a', {step_ms: 1e13}).steps[0].mean]";
        let dry = dry_run(board, "post_job", json!({"code": code, "timeout": 5_000}));
        assert_eq!(dry["result"]["result"], json!([6, [4, 7], 4]), "{dry}");
        assert!(board.call("get", json!({"key": "k"})).is_err());
        assert_eq!(job(board, code).unwrap(), json!([6, [4, 7], 4]));
    });
}

#[test]
fn trigger_runs_when_an_ordinary_key_expires() {
    keyed(|board| {
        let code = "function note(params, event) { ring.put('saw/' + event.cause, event.key) }";
        let program = json!({"methods": [{"name": "note", "code": code}],
            "triggers": [{"name": "t", "prefix": "alive/", "expired": true, "method": "note"}]});
        board.call("set_program", program).unwrap();
        job(board, "ring.put('alive/a', 1, {ttl_s: 1})").unwrap();
        let has_run = || board.call("get", json!({"key": "saw/expired"})).is_ok();
        until_true("the run", DEADLINE, has_run);
    });
}
