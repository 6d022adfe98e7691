//! "Two backups have the same name" in `docs/operating/recovery.md`, with the commands that it
//! gives.

use std::fs;

use roundel_test_support::namespace::isolated;

use crate::home::{Home, content};

/// The sizes that tell the files of the two backups apart.
const FIRST_BYTES: usize = 100;
const SECOND_BYTES: usize = 200;
const KEEP: [&str; 4] = ["history", "ring:album", "--keep", "30d"];

/// Returns a ring of two with the first backup in a bucket with history.
fn with_first_backup() -> Home {
    let home = Home::formed(2);
    home.upload(0, "config", FIRST_BYTES);
    home.upload(0, "first", FIRST_BYTES);
    assert_eq!(home.cli(0, &KEEP).0, Some(0));
    home.settle();
    home
}

#[test]
fn backup_from_a_ring_on_an_empty_disk_is_not_mixed_with_the_old_one() {
    isolated(|| {
        let mut home = with_first_backup();
        home.kill_all();
        fs::remove_dir_all(home.data[1].join("store")).unwrap();
        home.start(1);
        home.wait_for_status(1, "has an empty disk");
        assert_eq!(home.cli(1, &["check", "--resume"]).0, Some(0));
        home.settle();
        home.upload(1, "config", SECOND_BYTES);
        home.upload(1, "second", SECOND_BYTES);
        assert_eq!(home.cli(1, &KEEP).0, Some(0));
        home.start(0);
        home.wait_for_status(0, "album-");
        home.settle();

        // The ring with more data keeps the name.
        let (_, buckets) = home.cli(0, &["ls"]);
        let mut words = buckets.split(|it: char| it.is_whitespace() || ":/".contains(it));
        let renamed = words.find(|it| it.starts_with("album-")).expect(&buckets);
        for (bucket, name, bytes) in [
            ("album", "second", SECOND_BYTES),
            (renamed, "first", FIRST_BYTES),
        ] {
            let (from, saved) = (format!("ring:{bucket}"), home.path(name));
            let (code, text) = home.cli(0, &["cp", "-r", &from, saved.to_str().unwrap()]);
            assert_eq!(code, Some(0), "{text}");
            assert_eq!(fs::read_dir(&saved).unwrap().count(), 2);
            for name in ["config", name] {
                let text = fs::read_to_string(saved.join(name)).unwrap();
                assert_eq!(text, content(name, bytes));
            }
        }
    });
}

#[test]
fn history_saves_a_backup_that_an_earlier_release_has_mixed_with_another() {
    isolated(|| {
        let home = with_first_backup();
        home.upload(1, "config", SECOND_BYTES);
        home.upload(1, "second", SECOND_BYTES);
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
