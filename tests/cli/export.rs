//! Exports, imports and scans, also while part of the ring is offline.

use super::*;

#[test]
fn incomplete_or_empty_export_preserves_previous_backup() {
    use std::os::unix::fs::PermissionsExt;
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("b");
    let export = |count, degraded| bucket(count, degraded).run(&["export", path.to_str().unwrap()]);
    let lines = |name| {
        let text = std::fs::read_to_string(dir.path().join(name)).unwrap();
        text.lines().count()
    };
    assert_eq!((code(&export(2, true)), lines("b")), (4, 2));
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o640)).unwrap();
    assert_eq!((code(&export(9, false)), lines("b")), (0, 9));
    assert_eq!(path.metadata().unwrap().permissions().mode() & 0o777, 0o600);
    let output = export(3, true);
    assert!(text(&output.stderr).contains("b.incomplete"));
    assert_eq!(
        (code(&output), lines("b"), lines("b.incomplete")),
        (4, 9, 3)
    );
    std::fs::set_permissions(&path, std::fs::Permissions::from_mode(0o644)).unwrap();
    for _ in 0..2 {
        assert_eq!(code(&export(0, false)), 0);
        assert_eq!((lines("b"), lines("b.previous")), (0, 9));
    }
    assert_eq!((code(&export(1, false)), code(&export(0, false))), (0, 0));
    assert_eq!((lines("b.previous"), lines("b.previous.2")), (9, 1));
    for name in ["b.incomplete", "b.previous"] {
        let mode = dir.path().join(name).metadata().unwrap().permissions();
        assert_eq!(mode.mode() & 0o777, 0o600);
    }
}

#[test]
fn export_preserves_redirected_stdout_and_dangling_symlink() {
    let dir = tempfile::tempdir().unwrap();
    let path = |name| dir.path().join(name);
    let lines = |name| std::fs::read_to_string(path(name)).unwrap().lines().count();
    let fake = bucket(3, false);
    std::fs::write(path("log"), "earlier\n").unwrap();
    let log = std::fs::File::options().append(true).open(path("log"));
    let mut export = command(&["export", "/dev/stdout", "--node", &fake.address.to_string()]);
    assert!(
        export
            .stdout(log.unwrap())
            .output()
            .unwrap()
            .status
            .success()
    );
    assert_eq!(lines("log"), 4);
    std::os::unix::fs::symlink("target", path("link")).unwrap();
    assert_eq!(
        code(&fake.run(&["export", path("link").to_str().unwrap()])),
        0
    );
    assert!(path("link").is_symlink() && lines("target") == 3);
}

#[test]
fn backup_with_damaged_header_stores_nothing() {
    let oversized = format!(r#"{{"backup":1,"created":"{}"}}"#, "x".repeat(5_000_000));
    for header in [
        r#"{"backup":1,"program":{,}}"#,
        r#" { "backup": "1"}"#,
        &oversized,
    ] {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(&file, format!("{header}\n{{\"key\":\"a\",\"value\":1}}\n")).unwrap();
        let fake = FakeBoard::new(|_, _| result(Value::Null));
        let output = fake.run(&["import", file.path().to_str().unwrap()]);
        assert!(
            text(&output.stderr).contains("header of the backup"),
            "{output:?}"
        );
        assert_eq!(code(&output), 2);
        assert!(!fake.requests().concat().contains("\"put\""));
    }
}

#[test]
fn incomplete_scan_does_not_report_no_keys() {
    let stderr = |degraded| text(&bucket(0, degraded).run(&["scan"]).stderr);
    assert!(stderr(false).contains("no such keys"));
    assert!(!stderr(true).contains("no such keys") && stderr(true).contains("may be missing"));
}

#[test]
fn export_is_complete_or_reports_failure() {
    let dir = tempfile::tempdir().unwrap();
    let path = dir.path().join("all.jsonl");
    let file = path.to_str().unwrap();
    assert_eq!(code(&bucket(250, false).run(&["export", file])), 0);
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 250);
    let output = bucket(5, true).run(&["export"]);
    assert_eq!(code(&output), 4);
    assert_eq!(text(&output.stdout).lines().count(), 5);
    let broken = FakeBoard::new(|_, _| error(-32_003, Value::Null));
    assert_eq!(code(&broken.run(&["export", file])), 4);
    let names: Vec<_> = std::fs::read_dir(dir.path()).unwrap().collect();
    assert_eq!(names.len(), 1, "no part of a file is left");
    assert_eq!(std::fs::read_to_string(&path).unwrap().lines().count(), 250);
}

#[test]
fn importing_empty_input_says_so() {
    let fake = FakeBoard::new(|_, _| result(Value::Null));
    for (input, is_empty) in [("", true), ("\n \n", true), ("nonsense\n", false)] {
        let output = fake.run_with(&["import"], input.as_bytes());
        let says_empty = text(&output.stderr).contains("the input is empty");
        assert_eq!((says_empty, code(&output) == 0), (is_empty, is_empty));
    }
}

#[test]
fn json_summary_names_the_file_and_stays_out_of_the_export() {
    let file = tempfile::NamedTempFile::new().unwrap();
    let path = file.path().to_str().unwrap();
    let output = bucket(3, false).run(&["export", path, "--json"]);
    let summary: Value = serde_json::from_slice(&output.stdout).unwrap();
    assert_eq!(summary, json!({"file": path, "items": 3, "complete": true}));
    for destination in ["-", "/dev/stdout"] {
        let output = bucket(3, false).run(&["export", destination, "--json"]);
        assert_eq!(text(&output.stdout).lines().count(), 3);
    }
}
