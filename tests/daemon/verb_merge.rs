//! The verbs for counters, sets and maps against a real board.

use roundel_test_support::daemon::Daemon;
use roundel_test_support::process;

use crate::backup::roundel;
use crate::keyed::keyed;

/// Runs each command, and checks its exit code and a part of its output.
fn check(board: &Daemon, steps: &[(&str, i32, &str)]) {
    for (line, exit, part) in steps {
        let (code, printed) = roundel(board, &line.split(' ').collect::<Vec<_>>());
        assert!(code == *exit && printed.contains(part), "{line}: {printed}");
    }
}

#[test]
fn import_restores_types_and_replaces_instead_of_adding() {
    keyed(|board| {
        let dir = tempfile::tempdir().unwrap();
        let file = dir.path().join("backup").display().to_string();
        let (backup, restore) = (format!("backup {file}"), format!("restore {file}"));
        let steps = [
            ("count n -3", 0, "-3\n"),
            ("add set b a a", 0, "[\"a\",\"b\"]\n"),
            ("add empty a", 0, "[\"a\"]\n"),
            ("discard empty a", 0, "[]\n"),
            ("field map a 1.50", 0, "{\"a\":1.50}\n"),
            ("put plain 5", 0, "stored"),
            (&backup, 0, "5 items"),
            ("count n 100", 0, "97\n"),
            ("add set c", 0, "\"c\""),
            ("remove map", 0, "removed"),
            (&restore, 1, "3 items stored, 2 left out"),
            (&format!("{restore} --yes"), 0, "5 items stored, 0 left out"),
            (&restore, 0, "5 items stored, 0 left out"),
            ("scan --json --prefix n", 0, "\"type\":\"pncounter\""),
            ("count n 1", 0, "-2\n"),
            ("discard set a", 0, "[\"b\"]\n"),
            ("add empty z", 0, "[\"z\"]\n"),
            ("field map b on", 0, "{\"a\":1.50,\"b\":\"on\"}\n"),
            ("field map a --remove", 0, "{\"b\":\"on\"}\n"),
            ("count plain 1", 1, "plain value"),
            ("add n a", 1, "counter"),
        ];
        check(board, &steps);
    });
}

#[test]
fn webhook_from_the_command_line_counts_until_it_is_removed() {
    keyed(|board| {
        let (_, url) = roundel(board, &["key", "hook", "bell", "--count", "rings"]);
        let request = || {
            let mut curl = process::command("curl");
            curl.args(["-sf", "--noproxy", "*", url.trim()]);
            curl.output().unwrap().status.success()
        };
        assert!(request() && request(), "{url}");
        let steps = [
            ("get rings", 0, "2\n"),
            ("key hook --list", 0, "bell  counts in rings"),
            ("key hook bell --remove", 0, "removed the webhook bell"),
        ];
        check(board, &steps);
        assert!(!request());
    });
}
