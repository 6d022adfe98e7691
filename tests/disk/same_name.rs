//! "Two backups have the same name" in `docs/recovery.md`, with the commands that it gives.

use std::fs;

use nix::sys::signal::Signal::SIGKILL;
use roundel_test_support::namespace::isolated;
use roundel_test_support::wait::until_true;
use serde_json::json;

use crate::home::{DEADLINE, Home};

/// The sizes that tell the files of the two backups apart.
const FIRST_BYTES: usize = 100;
const SECOND_BYTES: usize = 200;

#[test]
fn undo_restores_a_backup_that_one_from_an_empty_ring_has_overwritten() {
    isolated(|| {
        let mut home = Home::formed(2);
        home.upload(0, "config", FIRST_BYTES);
        home.upload(0, "first", FIRST_BYTES);
        let keep = ["history", "ring:album", "--keep", "30d"];
        assert_eq!(home.cli(0, &keep).0, Some(0));
        home.settle();
        let now = home.call(0, "get_history", json!({"time": "now"}));
        let before = now["time"]["time_ms"].to_string();

        home.kill_all();
        fs::remove_dir_all(home.data[1].join("store")).unwrap();
        home.start(1);
        home.wait_for_status(1, "has an empty disk");
        assert_eq!(home.cli(1, &["check", "--resume"]).0, Some(0));
        home.settle();
        home.upload(1, "config", SECOND_BYTES);
        home.upload(1, "second", SECOND_BYTES);
        home.start(0);
        home.settle();
        assert!(home.has_file(0, "config", SECOND_BYTES));

        let (_, versions) = home.cli(0, &["ls", "--versions", "ring:album/config"]);
        assert_eq!(versions.matches("\tconfig").count(), 2, "{versions}");
        let undo = ["undo", "ring:album", "--as-of", &before, "--remove-new"];
        let (code, text) = home.cli(0, &[&undo[..], &["--yes"]].concat());
        assert_eq!(code, Some(0), "{text}");
        home.stop(0, SIGKILL);
        until_true("the other board has the first backup", DEADLINE, || {
            home.has_file(1, "config", FIRST_BYTES) && home.has_file(1, "first", FIRST_BYTES)
        });
        assert!(!home.has_file(1, "second", SECOND_BYTES));
    });
}
