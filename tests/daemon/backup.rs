//! A backup of one ring, restored on another.

use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::isolated;
use roundel_test_support::process;
use roundel_test_support::wait::until;
use serde_json::{Value, json};

use crate::ROUNDEL;
use crate::keyed::{job, keyed};
use crate::process::{DEADLINE, start_board};

/// Runs the command line, and returns its exit code and all that it printed.
pub fn roundel(board: &Daemon, args: &[&str]) -> (i32, String) {
    let mut command = process::command(ROUNDEL);
    command
        .args(args)
        .args(["--node", &board.address.to_string()]);
    let output = command.output().unwrap();
    let printed = [output.stdout, output.stderr].concat();
    (
        output.status.code().unwrap(),
        String::from_utf8(printed).unwrap(),
    )
}

/// Stores an item and definitions of every kind. The trigger records each alarm under `sent/`.
fn fill(board: &Daemon) {
    board
        .call("put", json!({"key": "alarm/old", "value": 1}))
        .unwrap();
    let code =
        "function send(params, event) {\n ring.put('sent/' + (event.key ?? event.cause), 1) }";
    let program = json!({
        "methods": [{"name": "send", "code": code, "timeout": 3_000, "grant": "write"}],
        "timers": [{"name": "morning", "at": "07:30", "zone": "Asia/Jerusalem",
            "weekdays": "mon-fri", "loop": true, "method": "send", "paused": true}],
        "routes": [{"src": "morning", "dest": "echo"}],
        "aliases": [{"name": "post", "method": "send"}],
        "devices": [
            {"name": "lamp", "url": "http://127.0.0.1:9/"},
            {"name": "phone", "url": "http://127.0.0.1:9/my-topic", "headers": {"token": "sesame"}},
        ],
        "zone": "Europe/Berlin",
    });
    board.call("set_program", program).unwrap();
    let triggers = json!([
        {"name": "alarms", "prefix": "alarm/", "method": "send"},
        {"name": "news", "event": "method_added", "method": "send"},
    ]);
    board
        .call("set_program", json!({ "triggers": triggers }))
        .unwrap();
}

/// Fires the trigger once and returns all keys that it has recorded by then.
fn probe_trigger(board: &Daemon) -> Value {
    board
        .call("put", json!({"key": "alarm/probe", "value": 1}))
        .unwrap();
    until("the alarm", DEADLINE, || {
        board
            .call("get", json!({"key": "sent/alarm/probe"}))
            .map_err(|it| it.to_string())
    });
    let keys = job(board, "ring.list('sent/').items.map((it) => it.key)").unwrap();
    board
        .call("remove", json!({"key": "sent/alarm/probe"}))
        .unwrap();
    keys
}

/// Exports a filled ring with these options. Returns the file's path and the command's output.
fn backup(directory: &Path, options: &'static [&str]) -> (String, String) {
    let file = directory.join("backup").to_str().unwrap().to_owned();
    let (to, (printed, receiver)) = (file.clone(), std::sync::mpsc::channel());
    keyed(move |board| {
        fill(board);
        let (code, output_text) = roundel(board, &[&["export", &to], options].concat());
        assert_eq!(code, 0, "{output_text}");
        printed.send(output_text).unwrap();
    });
    (file, receiver.recv().unwrap())
}

#[test]
fn restore_recreates_definitions_and_fires_no_trigger() {
    let directory = tempfile::tempdir().unwrap();
    let (file, output_text) = backup(directory.path(), &["--all"]);
    for part in [
        "1 item and 8 definitions",
        "keep it private",
        "not in the backup: locks",
    ] {
        assert!(output_text.contains(part), "{output_text}");
    }
    let mode = std::fs::metadata(&file).unwrap().permissions().mode();
    assert_eq!(mode & 0o777, 0o600);
    let text = std::fs::read_to_string(&file).unwrap();
    let header: Value = serde_json::from_str(text.lines().next().unwrap()).unwrap();
    assert_eq!(
        header["program"]["devices"][1]["headers"]["token"],
        "sesame"
    );
    keyed(move |board| {
        // On the second import the triggers already exist.
        for _ in 0..2 {
            let (code, output_text) = roundel(board, &["import", &file]);
            assert_eq!(code, 0, "{output_text}");
            assert!(
                output_text.contains("8 definitions restored"),
                "{output_text}"
            );
            let restored = board.call("export_program", json!({})).unwrap();
            assert_eq!(restored["program"], header["program"]);
            assert_eq!(probe_trigger(board), json!(["sent/alarm/probe"]));
        }
        let cut: Vec<_> = text.lines().take(2).collect();
        std::fs::write(&file, cut.join("\r\n")).unwrap();
        let (code, output_text) = roundel(board, &["import", &file]);
        assert!(
            code == 1 && output_text.contains("is truncated"),
            "{output_text}"
        );
    });
}

#[test]
fn backup_without_secrets_lists_affected_devices() {
    let directory = tempfile::tempdir().unwrap();
    let (file, output_text) = backup(directory.path(), &["--all", "--no-secrets"]);
    assert!(
        output_text.contains("the secrets of devices: phone\n"),
        "{output_text}"
    );
    let text = std::fs::read_to_string(&file).unwrap();
    assert!(!text.contains("sesame") && !text.contains("my-topic"));
    let copy = file.clone();
    keyed(move |board| {
        let (code, output_text) = roundel(board, &["import", &copy]);
        assert!(
            code == 1 && output_text.contains("skipped device phone"),
            "{output_text}"
        );
        assert!(
            output_text.contains("7 definitions restored, 1 left out"),
            "{output_text}"
        );
        assert_eq!(probe_trigger(board), json!(["sent/alarm/probe"]));
    });
    isolated(|| {
        let config = directory.path().join("roundel.toml");
        std::fs::write(&config, "open = true\n").unwrap();
        let options = ["--config", config.to_str().unwrap()];
        let open = start_board(&directory.path().join("data"), &options);
        let (code, output_text) = roundel(&open, &["import", &file]);
        assert!(
            code != 0 && output_text.contains("scripts were not restored"),
            "{output_text}"
        );
        open.call("get", json!({"key": "alarm/old"}))
            .expect("the items are restored");
    });
}

#[test]
fn plain_import_fires_triggers_unless_disabled() {
    let directory = tempfile::tempdir().unwrap();
    let (file, _) = backup(directory.path(), &[]);
    assert_eq!(std::fs::read_to_string(&file).unwrap().lines().count(), 1);
    keyed(move |board| {
        fill(board);
        assert_eq!(roundel(board, &["import", "--no-triggers", &file]).0, 0);
        assert_eq!(probe_trigger(board), json!(["sent/alarm/probe"]));
        let error = job(board, "ring.put('alarm/x', 1, {triggers: false})").unwrap_err();
        assert!(
            error.to_string().contains("only an administrator"),
            "{error}"
        );
        assert_eq!(roundel(board, &["import", &file]).0, 0);
        until("the old alarm", DEADLINE, || {
            board
                .call("get", json!({"key": "sent/alarm/old"}))
                .map_err(|it| it.to_string())
        });
    });
}
