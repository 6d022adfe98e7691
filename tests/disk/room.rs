//! Disks of unequal size, a disk without inodes, and the syncs of a group of blocks.

use std::fs::{self, File};
use std::path::PathBuf;
use std::time::Duration;

use nix::fcntl::{FallocateFlags, fallocate};
use nix::sys::statvfs::statvfs;
use roundel_test_support::daemon::Daemon;
use roundel_test_support::file_campaign::{Boards, block_files};
use roundel_test_support::file_model::{FileModel, Outcome, create_bucket};
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::wait::{until, until_true};
use serde_json::json;

use crate::board::{READY_TIME_MAX, launch, run_cli};
use crate::card::Card;
use crate::file::upload;
use crate::io_error::Fault;
use crate::ring::Ring;

const TIME_MAX: Duration = Duration::from_secs(120);
/// Free bytes that leave room for some ten blocks, beside the reserve and the space for keys.
const FREE_BYTES: u64 = (48 + 96 + 256 + 6) << 20;

fn wait_for_status(board: &Daemon, texts: &[&str]) {
    until("`status` is as expected", TIME_MAX, || {
        let (_, status) = run_cli(board, &["status"]);
        let status = Vec::from_iter(status.split_whitespace()).join(" ");
        let has_all = texts.iter().all(|text| status.contains(text));
        has_all.then_some(()).ok_or(status)
    });
}

/// Leaves [`FREE_BYTES`] on a card, and returns the file that takes the rest.
fn fill(card: &Card) -> PathBuf {
    let ballast = card.path().join("ballast");
    let free_bytes = statvfs(&card.path()).map(|it| it.blocks_available() * it.fragment_size());
    let length = (free_bytes.unwrap() - FREE_BYTES) as i64;
    fallocate(
        File::create(&ballast).unwrap(),
        FallocateFlags::empty(),
        0,
        length,
    )
    .unwrap();
    ballast
}

#[test]
fn full_board_that_is_left_alone_names_its_missing_files_and_the_offline_board_first() {
    isolated(|| {
        let (mut ring, mut model) = (Ring::form(2, 1_024), FileModel::default());
        create_bucket(ring.boards[0].client());
        ring.crash(&[1]);
        wait_for_status(&ring.boards[0], &["Backups have stopped"]);
        assert_eq!(
            upload(&mut model, &ring.boards[0], 0, 200),
            Outcome::Acknowledged
        );
        fill(&ring.cards[1]);
        ring.restart(&[1]);
        wait_for_status(&ring.boards[1], &["New files get only one copy"]);
        ring.crash(&[0]);
        wait_for_status(&ring.boards[1], &["Backups have stopped"]);
        let (_, text) = run_cli(&ring.boards[1], &["nodes", "--carry-on", "--yes"]);
        assert!(text.contains("has all of 1 file."), "{text}");
        let film = ring.cards[1].path().join("film");
        fs::write(&film, vec![1; 20 << 20]).unwrap();
        let (_, text) = run_cli(
            &ring.boards[1],
            &["cp", film.to_str().unwrap(), "ring:films/"],
        );
        assert!(
            text.contains("frees no space until this is solved"),
            "{text}"
        );
    });
}

#[test]
fn small_card_joins_two_large_disks_and_catches_up_once_it_has_room() {
    const BLOCKS: usize = 60;
    isolated(|| {
        let (mut ring, mut model) = (Ring::form(3, 1_024), FileModel::default());
        create_bucket(ring.boards[0].client());
        assert_eq!(
            upload(&mut model, &ring.boards[0], 0, BLOCKS),
            Outcome::Acknowledged
        );
        let old = ring.boards[2].call("get_node_state", json!({})).unwrap();
        ring.crash(&[2]);
        until("the old board is removed", TIME_MAX, || {
            let removed = ring.boards[0].call("remove_node", json!({"node": old["hash"]}));
            removed.map_err(|error| error.to_string())
        });
        ring.cards[2] = Card::new(1_024);
        let ballast = fill(&ring.cards[2]);
        ring.restart(&[2]);

        let small = &ring.boards[2];
        assert_eq!(upload(&mut model, small, 1, BLOCKS), Outcome::Acknowledged);
        small
            .call(
                "put",
                json!({"key": "lamp", "value": 1, "consistency": "all"}),
            )
            .unwrap();
        let figures = "MiB with two replicas; no room on board-2";
        for board in &ring.boards {
            let healthy = ["files on at least 2", "Safe to unplug yes", "Problems none"];
            wait_for_status(board, &[&healthy[..], &[figures]].concat());
        }
        model.check(small.client(), "0", "through the small board");
        assert_eq!(
            run_cli(small, &["check", "--file-replicas", "1"]).0,
            Some(2)
        );
        assert_eq!(
            run_cli(small, &["check", "--file-replicas", "3"]).0,
            Some(0)
        );
        for board in &ring.boards {
            wait_for_status(board, &["Replicated no", "--file-replicas 2", figures]);
        }

        fs::remove_file(ballast).unwrap();
        until_true("the small board catches up", TIME_MAX, || {
            block_files(&ring.cards[2].data()).len() == 2 * BLOCKS
        });
        wait_for_status(small, &["each on 3 boards Safe to unplug yes"]);
    });
}

#[test]
fn ring_that_depends_on_two_full_cards_says_so_until_one_is_retired() {
    isolated(|| {
        let (mut ring, mut model) = (Ring::form(4, 1_024), FileModel::default());
        create_bucket(ring.boards[0].client());
        ring.crash(&[2, 3]);
        ring.cards[2..].iter().for_each(|card| _ = fill(card));
        ring.restart(&[2, 3]);
        assert_eq!(
            upload(&mut model, &ring.boards[0], 0, 200),
            Outcome::Acknowledged
        );
        wait_for_status(
            &ring.boards[0],
            &["stop while two of them are off", "(estimated)"],
        );

        ring.crash(&[1, 2, 3]);
        let offline = [1, 2, 3].map(|at| format!("board-{at} for"));
        wait_for_status(&ring.boards[0], &offline.each_ref().map(String::as_str));
        let (code, text) = run_cli(&ring.boards[0], &["nodes", "--forget", "board-3"]);
        assert!(
            code == Some(2) && text.contains("only on boards that are offline"),
            "{text}"
        );
        ring.restart(&[1, 2, 3]);
        wait_for_status(&ring.boards[0], &["stop while two of them are off"]);

        let (code, text) = run_cli(&ring.boards[3], &["leave"]);
        assert_eq!(code, Some(0), "{text}");
        wait_for_status(&ring.boards[0], &["Problems none"]);
        ring.crash(&[2, 3]);
        model.check(ring.boards[0].client(), "0", "without the cards");
        until_true("files are listed", TIME_MAX, || {
            run_cli(&ring.boards[0], &["ls", "ring:"]).0 == Some(0)
        });
    });
}

#[test]
fn refilled_blocks_survive_a_power_cut_as_soon_as_the_board_has_joined() {
    const BLOCKS: usize = 100;
    isolated(|| {
        let (mut ring, mut model) = (Ring::form(2, 1_024), FileModel::default());
        create_bucket(ring.boards[0].client());
        assert_eq!(
            upload(&mut model, &ring.boards[0], 0, BLOCKS),
            Outcome::Acknowledged
        );
        let old = ring.boards[1].call("get_node_state", json!({})).unwrap();
        ring.crash(&[1]);
        until("the old board is removed", TIME_MAX, || {
            let removed = ring.boards[0].call("remove_node", json!({"node": old["hash"]}));
            removed.map_err(|error| error.to_string())
        });
        ring.cards[1] = Card::new(1_024);
        ring.restart(&[1]);
        ring.crash(&[1, 0]);
        let contents = |card: &Card| {
            let files = block_files(&card.data()).into_iter();
            Vec::from_iter(files.map(|it| fs::read(it).unwrap()))
        };
        let refilled = contents(&ring.cards[1]);
        assert!(refilled.len() == BLOCKS && refilled == contents(&ring.cards[0]));
    });
}

#[test]
fn disk_without_inodes_refuses_files_but_not_keys() {
    isolated(|| {
        let temp = tempfile::tempdir().unwrap();
        let image = temp.path().join("image");
        File::create(&image).unwrap().set_len(1 << 30).unwrap();
        run(
            "mkfs.ext4",
            &["-q", "-F", "-N", "256", &image.display().to_string()],
        );
        let card = Card::open(temp.path());
        let (board, mut model) = (
            launch(&card.data()).start(READY_TIME_MAX),
            FileModel::default(),
        );
        create_bucket(board.client());
        let refused =
            (0..64).find(|it| upload(&mut model, &board, *it, 4) != Outcome::Acknowledged);
        assert!(refused > Some(8), "{refused:?}");
        // The number of inodes that are left depends on the files of the database.
        assert!((64..72).any(|it| upload(&mut model, &board, it, 1) != Outcome::Acknowledged));
        assert!(statvfs(&card.path()).unwrap().files_available() > 10);
        board
            .call("put", json!({"key": "lamp", "value": 1}))
            .unwrap();
        wait_for_status(&board, &["The ring is full"]);
    });
}

#[test]
fn block_whose_sync_or_writeback_fails_gets_no_record() {
    for call in ["fdatasync", "fsync", "sync_file_range"] {
        isolated(|| {
            let (ring, mut model) = (Ring::form(1, 1_024), FileModel::default());
            let board = &ring.boards[0];
            create_bucket(board.client());
            // The sweep takes in valid files without a record, so it must be over. It begins with
            // the first block, and removes this file last.
            let leftover = ring.cards[0].data().join("store/large/ff/leftover.new");
            fs::create_dir(leftover.parent().unwrap()).unwrap();
            File::create(&leftover).unwrap();
            assert_eq!(upload(&mut model, board, 2, 1), Outcome::Acknowledged);
            until_true("the sweep ends", TIME_MAX, || !leftover.exists());
            let stored = || board.call("get_file_state", json!({})).unwrap()["bytes"].clone();
            let (before, files) = (stored(), block_files(&ring.cards[0].data()));
            let fault = Fault::start(board, &format!("{call}:error=EIO"));
            assert_ne!(upload(&mut model, board, 0, 6), Outcome::Acknowledged);
            assert_eq!(stored(), before, "{call}");
            // Only the sync of the directory follows the renames.
            assert!(
                call == "fsync" || block_files(&ring.cards[0].data()) == files,
                "{call}"
            );
            drop(fault);
            until_true("the disk works again", TIME_MAX, || {
                upload(&mut model, board, 1, 6) == Outcome::Acknowledged
            });
        });
    }
}
