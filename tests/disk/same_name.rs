//! "Two backups have the same name" in `docs/recovery.md`, with the commands that it gives.

use std::fs;

use roundel_test_support::namespace::isolated;
use serde_json::json;

use crate::home::{Home, content, files_below};

/// The sizes that tell the files of the two backups apart.
const FIRST_BYTES: usize = 100;
const SECOND_BYTES: usize = 200;

#[test]
fn history_saves_a_backup_that_one_from_an_empty_ring_has_overwritten() {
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
        // The merged bucket's history then counts as complete only from now on.
        assert_eq!(home.cli(1, &keep).0, Some(0));
        home.start(0);
        home.settle();
        assert!(home.has_file(0, "config", SECOND_BYTES));

        let (_, versions) = home.cli(0, &["ls", "--versions", "ring:album/config"]);
        assert_eq!(versions.matches("\tconfig").count(), 2, "{versions}");
        let saved = home.path("saved");
        let copy = |arguments: &[&str]| {
            let (code, text) = home.cli(0, &[&["cp", "-r"], arguments].concat());
            assert_eq!(code, Some(0), "{text}");
        };
        copy(&["--as-of", &before, "--partial", "ring:album", "ring:first"]);
        copy(&["ring:first", saved.to_str().unwrap()]);
        let names = ["config", "first"];
        assert_eq!(files_below(&saved), names.map(|it| saved.join(it)));
        for name in names {
            let text = fs::read_to_string(saved.join(name)).unwrap();
            assert_eq!(text, content(name, FIRST_BYTES));
        }
    });
}
