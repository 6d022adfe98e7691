//! Only its owner can read what the command line writes.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::Path;

use roundel_test_support::process::command;
use serde_json::json;

use crate::ROUNDEL;
use crate::ring::Ring;

/// Runs a script in a directory with the widest umask. `$0` is the program.
fn run(directory: &Path, node: &str, script: &str) -> String {
    let mut shell = command("sh");
    shell.args(["-ec", &format!("umask 0; {script}"), ROUNDEL]);
    let shell = shell.env("ROUNDEL_NODE", node).current_dir(directory);
    let output = shell.output().unwrap();
    assert!(output.status.success(), "{script}: {output:?}");
    String::from_utf8(output.stdout).unwrap()
}

/// Checks everything below a directory, and returns the number of files.
fn count_private_files(directory: &Path) -> usize {
    let count = |entry: std::io::Result<fs::DirEntry>| {
        let path = entry.unwrap().path();
        let mode = path.metadata().unwrap().permissions().mode() & 0o777;
        let (expected, files) = match path.is_dir() {
            true => (0o700, count_private_files(&path)),
            false => (0o600, 1),
        };
        assert_eq!(mode, expected, "{}", path.display());
        files
    };
    fs::read_dir(directory).unwrap().map(count).sum()
}

#[test]
fn exports_downloads_scripts_and_extractions_are_private_also_if_they_replace_a_file() {
    let mut ring = Ring::with_key("private-files");
    let temp = tempfile::tempdir().unwrap();
    let node = format!("127.0.0.1:{}", ring.boards[0].address.port());
    ring.put(0, "alarm", 1_234);
    let script = json!({"name": "greet", "code": "function greet() { return 1 }"});
    ring.call(0, "set_method", script);
    let script = r#"
        for name in photo old-export old-backup old-photo greet.js; do echo old >$name; done
        "$0" cp photo ring:photos/2026/a; rm photo; echo other >old-photo
        "$0" export export; "$0" export old-export; "$0" export >redirected
        "$0" backup --no-secrets backup; "$0" backup old-backup; "$0" backup /dev/stdout >stream
        "$0" cp ring:photos/2026/a old-photo; "$0" cp -r ring:photos deep/photos
        "$0" script pull --yes .; "$0" script pull scripts"#;
    run(temp.path(), &node, script);
    assert_eq!(count_private_files(temp.path()), 12);
    let script = r#""$0" lock job -- sh -c umask"#;
    assert_eq!(run(temp.path(), &node, script).trim(), "0000");

    ring.boards.iter_mut().for_each(|it| it.kill());
    let disks = [0, 1].map(|it| ring.data(it).display().to_string());
    let script = format!(r#""$0" extract {} --to saved/disk"#, disks.join(" "));
    run(temp.path(), &node, &script);
    assert!(temp.path().join("saved/disk/files/photos/2026/a").exists());
    assert_eq!(count_private_files(temp.path()), 15);
}
