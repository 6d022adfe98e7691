//! What a buyer finds in the raw image of a disk after an erasure, also with a power cut in the
//! middle. Nothing here is discarded, so only overwriting can remove a mark.

use std::fs::{self, File};
use std::io::{BufRead, BufReader, Write};
use std::path::Path;
use std::process::Stdio;
use std::time::Instant;

use roundel::security::key::ClusterKey;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::namespace::{self, isolated, run};
use roundel_test_support::process::command;
use roundel_test_support::wait::until_true;
use serde_json::json;
use tempfile::TempDir;

use crate::ROUNDEL;
use crate::board::{READY_TIME_MAX, kill_board, launch, run_cli};
use crate::card::Card;

/// The content of every photo, over and over.
const MARK: &str = "a private photo\n";

/// A disk with ext4's default reserve for root, whose raw image can be searched.
struct Disk {
    card: Card,
    directory: TempDir,
}

impl Disk {
    fn new(size: &str) -> Self {
        let directory = tempfile::tempdir().unwrap();
        let image = directory.path().join("image").display().to_string();
        run("mkfs.ext4", &["-q", "-b", "4096", &image, size]);
        let card = Card::open(directory.path());
        Disk { card, directory }
    }

    /// Returns which of the texts the raw image has.
    fn has<const N: usize>(&self, texts: [&str; N]) -> [bool; N] {
        run("sync", &["-f", self.card.path().to_str().unwrap()]);
        let image = self.directory.path().join("image");
        texts.map(|text| {
            let mut grep = command("grep");
            grep.args(["-qazF", "-e", text.trim()]).arg(&image);
            let code = grep.env("LC_ALL", "C").status().unwrap().code();
            assert!(matches!(code, Some(0 | 1)), "{code:?}");
            code == Some(0)
        })
    }
}

/// Writes `text` to a new file until the disk is full.
fn fill(path: &Path, text: &str) {
    let mut file = File::create(path).unwrap();
    for bytes in [1 << 20, 1 << 12] {
        let piece = text.repeat(bytes / text.len());
        while file.write_all(piece.as_bytes()).is_ok() {}
        file.sync_all().unwrap();
    }
}

/// Starts a board with the ring's cluster key.
fn start(data: &Path) -> Daemon {
    fs::create_dir_all(data).unwrap();
    let key = ClusterKey::new(0, [7; 32]).to_text();
    fs::write(data.join("cluster.key"), key).unwrap();
    launch(data).start(READY_TIME_MAX)
}

/// Stores ten photos of many sizes and an S3 key, and returns the key's secret.
fn plant(board: &Daemon) -> String {
    let photos = tempfile::tempdir().unwrap();
    for number in 0..10 {
        let path = photos.path().join(number.to_string());
        fs::write(path, MARK.repeat(300 << number)).unwrap();
    }
    let arguments = ["cp", "-r", photos.path().to_str().unwrap(), "ring:photos/"];
    until_true("the photos are stored", READY_TIME_MAX, || {
        run_cli(board, &arguments).0 == Some(0)
    });
    let key = board.call("make_s3_key", json!({"scope": "write"}));
    key.unwrap()["secret_key"].as_str().unwrap().to_owned()
}

/// Erases a running board, and checks its disk.
fn assert_erases(board: Daemon, disk: &Disk, secret: &str) {
    assert_eq!(disk.has([MARK, secret]), [true, true]);
    let (code, text) = run_cli(&board, &["erase", "--yes", "--discard"]);
    assert!(
        code == Some(0) && text.contains("board is erased"),
        "{text}"
    );
    assert!(text.contains("earlier may still be recoverable"), "{text}");
    kill_board(board);
    assert_eq!(disk.has([MARK, secret]), [false, false]);
}

#[test]
fn member_leaves_neither_photos_nor_secrets() {
    isolated(|| {
        let (disk, elsewhere) = (Disk::new("600M"), tempfile::tempdir().unwrap());
        let board = start(&disk.card.data());
        // While a board joins, repair may rewrite a new block, and so leave it in the free space.
        let secret = plant(&board);
        let other = start(elsewhere.path());
        until_true("the ring has settled", READY_TIME_MAX, || {
            let state = other.call("get_cluster_state", json!({})).unwrap();
            state["cluster"]["nodes"][1].is_object() && state["cluster"]["settled"] == true
        });
        assert_erases(board, &disk, &secret);
    });
}

#[test]
fn full_disk_is_erased_and_keeps_the_files_of_its_owner() {
    isolated(|| {
        let disk = Disk::new("600M");
        let board = start(&disk.card.data());
        let secret = plant(&board);
        // The board could make room with it.
        fs::remove_file(disk.card.data().join("store/reserve")).unwrap();
        let letter = disk.card.path().join("letter");
        fill(&letter, "the owner's own\n");
        assert_erases(board, &disk, &secret);
        assert!(fs::read(letter).unwrap().starts_with(b"the owner's own"));
    });
}

#[test]
fn overwriting_continues_after_a_power_cut_and_covers_old_stores() {
    isolated(|| {
        let disk = Disk::new("600M");
        let data = disk.card.data();
        let board = start(&data);
        let secret = plant(&board);
        kill_board(board);
        let store = data.join("store").display().to_string();
        let previous = format!("{store}/previous");
        fs::create_dir(&previous).unwrap();
        run("cp", &["-al", &format!("{store}/large"), &previous]);
        fill(&data.join("store/previous/block"), MARK);
        assert_eq!(disk.has([MARK, &secret]), [true, true]);

        let mut erase = command(ROUNDEL);
        let erase = erase.args(["erase", "--yes", "--discard", "--data"]);
        let erase = erase.arg(&data).stderr(Stdio::piped()).spawn().unwrap();
        let began = Instant::now();
        while data.join("identity.pk8").exists() && began.elapsed() < READY_TIME_MAX {
            std::thread::yield_now();
        }
        disk.card.cut_power();
        let output = erase.wait_with_output().unwrap();
        assert!(!output.status.success(), "{}", namespace::text(&output));
        disk.card.remount();
        assert_eq!(disk.has([MARK]), [true]);

        let board = launch(&data).spawn(READY_TIME_MAX);
        board.wait_for_log("This board is erased");
        kill_board(board);
        assert_eq!(disk.has([MARK, &secret]), [false, false]);
    });
}

#[test]
fn free_space_with_both_reserves_and_the_journal_is_overwritten_across_a_power_cut() {
    isolated(|| {
        let (disk, name) = (Disk::new("400M"), "a private name");
        let root = disk.card.path();
        fs::write(root.join("letter"), "the owner's own").unwrap();
        // Over the years, any block may have held a photo.
        let script = "echo 0 >/sys/fs/ext4/$(basename $(findmnt -no SOURCE $0))/reserved_clusters";
        run("sh", &["-c", script, root.to_str().unwrap()]);
        fs::create_dir(root.join("store")).unwrap();
        fill(&root.join("store").join(name), MARK);
        fs::remove_dir_all(root.join("store")).unwrap();
        disk.card.remount();
        assert_eq!(disk.has([MARK, name]), [true, true]);

        let overwrite = |mount: &Path| {
            let mut overwrite = command(ROUNDEL);
            overwrite.arg("overwrite-free-space").arg(mount);
            let mut child = overwrite.stdout(Stdio::piped()).spawn().unwrap();
            let lines = BufReader::new(child.stdout.take().unwrap()).lines();
            (child, lines.map(|it| it.unwrap().parse::<u64>().unwrap()))
        };
        let (mut child, percents) = overwrite(&root.join("lost+found"));
        assert!(percents.count() == 0 && !child.wait().unwrap().success());

        let (mut child, mut percents) = overwrite(&root);
        assert!(percents.any(|it| it > 55));
        disk.card.cut_power();
        assert!(percents.all(|it| it < 100) && !child.wait().unwrap().success());
        disk.card.remount();
        assert_eq!(disk.has([MARK]), [true]);

        let (mut child, percents) = overwrite(&root);
        let percents = Vec::from_iter(percents);
        assert!(child.wait().unwrap().success() && percents.is_sorted());
        assert!(
            percents[0] >= 49 && percents.ends_with(&[100]),
            "{percents:?}"
        );
        assert_eq!(disk.has([MARK, name]), [false, false]);
        assert_eq!(fs::read(root.join("letter")).unwrap(), b"the owner's own");
        assert_eq!(fs::read_dir(&root).unwrap().count(), 2);
        disk.card.check();
    });
}
