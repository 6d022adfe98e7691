//! "Two backups have the same name" in `docs/recovery.md`, with the commands that it gives.

use std::fs;

use roundel_test_support::namespace::isolated;

use crate::home::{Home, content};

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

        home.kill_all();
        fs::remove_dir_all(home.data[1].join("store")).unwrap();
        home.start(1);
        home.wait_for_status(1, "has an empty disk");
        assert_eq!(home.cli(1, &["check", "--resume"]).0, Some(0));
        home.settle();
        home.upload(1, "config", SECOND_BYTES);
        home.upload(1, "second", SECOND_BYTES);
        assert_eq!(home.cli(1, &keep).0, Some(0));
        home.start(0);
        home.settle();
        assert!(home.has_file(0, "config", SECOND_BYTES));

        let (_, versions) = home.cli(0, &["ls", "--versions", "ring:album/config"]);
        let size = format!("\t{FIRST_BYTES}\t");
        let first = versions.lines().find(|it| it.contains(&size));
        let id = first.and_then(|it| it.split('\t').nth(2)).expect(&versions);
        let [saved, config] = ["saved", "saved/config"].map(|it| home.path(it));
        for arguments in [
            &["cp", "-r", "ring:album", saved.to_str().unwrap()][..],
            &[
                "cp",
                "--version-id",
                id,
                "ring:album/config",
                config.to_str().unwrap(),
            ],
        ] {
            let (code, text) = home.cli(0, arguments);
            assert_eq!(code, Some(0), "{text}");
        }
        for name in ["config", "first"] {
            let text = fs::read_to_string(saved.join(name)).unwrap();
            assert_eq!(text, content(name, FIRST_BYTES));
        }
    });
}
