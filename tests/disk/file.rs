//! Files on failing disks: power cuts, a full card, damaged blocks, and a store that is moved.

use std::fs;
use std::path::Path;
use std::time::Duration;

use roundel_test_support::daemon::Daemon;
use roundel_test_support::file_campaign::{self, BOARDS, Boards, FREEING_TIME_MAX, block_files};
use roundel_test_support::file_model::{
    BLOCK_BYTES, BUCKET, Content, FileModel, Outcome, Route, create_bucket, download, path,
};
use roundel_test_support::namespace::{isolated, run};
use roundel_test_support::wait::{is_long, poll, until, until_true};
use serde_json::json;

use crate::board::{self, READY_TIME_MAX};
use crate::card::Card;
use crate::ring::Ring;

/// Leaves some tens of MiB for files, beside the reserve and the space that is kept for keys.
const SMALL_CARD_MIB: u64 = 490;
const CARD_MIB: u64 = 1_024;
/// Deadline for anti-entropy to replace a block.
const REPAIR_TIME_MAX: Duration = Duration::from_secs(180);

/// Uploads a file of `blocks` full blocks, and returns the outcome.
pub fn upload(model: &mut FileModel, board: &Daemon, seed: u64, blocks: usize) -> Outcome {
    let bytes = blocks * BLOCK_BYTES;
    let content = Content { seed, bytes };
    model.put(board.client(), Route::Files, &seed.to_string(), content)
}

/// Stores the file `0`, and waits until every board has its blocks.
fn store_file(ring: &Ring, blocks: usize) -> FileModel {
    let (mut model, board) = (FileModel::default(), &ring.boards[0]);
    create_bucket(board.client());
    assert_eq!(upload(&mut model, board, 0, blocks), Outcome::Acknowledged);
    until_true("every board has the blocks", REPAIR_TIME_MAX, || {
        let mut cards = ring.cards.iter();
        cards.all(|card| block_files(&card.data()).len() == blocks)
    });
    model
}

fn flip_bit(path: &Path) {
    let mut bytes = fs::read(path).expect("our file");
    bytes[BLOCK_BYTES / 2] ^= 1;
    fs::write(path, bytes).expect("our file");
}

#[test]
fn power_cuts_lose_no_acknowledged_file() {
    let cuts = if is_long() { 200 } else { 4 };
    isolated(|| file_campaign::run(&mut Ring::form(BOARDS, 4_096), cuts, "power cuts"));
}

#[test]
fn full_card_refuses_files_but_not_keys_and_deletes_bring_the_room_back() {
    const BLOCKS: usize = 16;
    isolated(|| {
        let ring = Ring::form(1, SMALL_CARD_MIB);
        let (board, client) = (&ring.boards[0], ring.boards[0].client());
        let mut model = store_file(&ring, 2);
        let refusal = (1..=SMALL_CARD_MIB / 8)
            .map(|seed| (seed, upload(&mut model, board, seed, BLOCKS)))
            .find(|(_, outcome)| *outcome != Outcome::Acknowledged);
        let (refused, outcome) = refusal.expect("the card fills");
        assert!(refused > 2, "file {refused} is refused: {outcome:?}");
        assert_eq!(download(client, &refused.to_string()), Ok(None));

        // The refusal comes before the body, and names the board.
        let (host, target, bytes) = (board.address, path("large"), BLOCKS * BLOCK_BYTES);
        let head = format!(
            "PUT {target} HTTP/1.1\r\nHost: {host}\r\nConnection: close\r\n\
             Expect: 100-continue\r\nContent-Length: {bytes}\r\n\r\n"
        );
        let answer = client.without_waiting_for_close().exchange(head.as_bytes());
        let answer = String::from_utf8(answer.expect("it answers")).expect("text");
        assert!(answer.starts_with("HTTP/1.1 507 "), "{answer}");
        assert!(answer.contains("board-0"), "{answer}");

        let put = board.call("put", json!({"key": "lamp", "value": "x".repeat(100_000)}));
        put.expect("there is room for keys");
        for key in (1..refused).map(|seed| seed.to_string()) {
            model.check(client, &key, "on the full card");
            let deleted = model.delete(client, Route::Files, &key);
            assert_eq!(deleted, Outcome::Acknowledged);
        }
        let purged = board.call("purge_history", json!({"bucket": BUCKET, "force": true}));
        assert_eq!(
            purged.expect("a full card can purge")["versions"],
            refused - 1
        );
        let took = until_true("only file 0 has blocks", FREEING_TIME_MAX, || {
            block_files(&ring.cards[0].data()).len() <= 2
        });
        println!("the room of {} files is back after {took:?}", refused - 1);
        for seed in 1..refused - 1 {
            until_true("the room is used again", READY_TIME_MAX, || {
                upload(&mut model, board, seed, BLOCKS) == Outcome::Acknowledged
            });
        }
        for key in model.keys() {
            model.check(client, &key, "after freeing");
        }
    });
}

#[test]
fn damaged_and_missing_blocks_are_never_served_and_are_repaired() {
    isolated(|| {
        let ring = Ring::form(BOARDS, CARD_MIB);
        let model = store_file(&ring, 4);
        let paths = Vec::from_iter(block_files(&ring.cards[1].data()));
        let read_all = || Vec::from_iter(paths.iter().map(|path| fs::read(path).ok()));
        let intact = read_all();
        // The last one is a valid file, but that of another block.
        fs::copy(&paths[0], &paths[3]).expect("our files");
        flip_bit(&paths[0]);
        fs::remove_file(&paths[1]).expect("our file");
        fs::write(&paths[2], b"").expect("our file");

        let client = ring.boards[1].client();
        download(client, "0").expect("the first download gets the other boards' replicas");
        model.check(client, "0", "with damaged blocks");
        let repaired = poll(REPAIR_TIME_MAX, Duration::from_millis(200), || {
            (read_all() == intact).then_some(()).ok_or(())
        });
        assert!(repaired.is_ok(), "not repaired: {}", ring.boards[1].log());
    });
}

#[test]
fn block_that_is_damaged_on_every_board_fails_the_download_and_is_reported() {
    isolated(|| {
        let ring = Ring::form(1, CARD_MIB);
        store_file(&ring, 3);
        let last = block_files(&ring.cards[0].data()).pop_last();
        flip_bit(&last.expect("there are three"));
        let board = &ring.boards[0];
        let read = download(board.client(), "0").map(|file| file.map(|bytes| bytes.len()));
        assert!(read.is_err(), "{read:?}");
        until("the bucket is reported", READY_TIME_MAX, || {
            let state = board.call("get_file_state", json!({}));
            let state = state.map_err(|error| error.to_string())?;
            let is_named = state["damaged_buckets"] == json!([BUCKET]);
            is_named.then_some(()).ok_or_else(|| state.to_string())
        });
    });
}

/// The scripts that move a store to a USB disk copy `store` with `cp -a`, and nothing else.
#[test]
fn store_that_is_copied_to_another_disk_keeps_its_files() {
    isolated(|| {
        let mut ring = Ring::form(1, CARD_MIB);
        let mut model = store_file(&ring, 3);
        ring.crash(&[0]);
        let disk = Card::new(CARD_MIB);
        let (store, moved) = (ring.cards[0].data().join("store"), disk.data());
        board::copy(&store, &moved);
        fs::remove_dir_all(&store).expect("our directory");
        fs::create_dir(&store).expect("our directory");
        let [store, moved] = [store, moved].map(|path| path.display().to_string());
        run("mount", &["-o", "bind", &moved, &store]);
        ring.restart(&[0]);

        let board = &ring.boards[0];
        assert_eq!(upload(&mut model, board, 1, 2), Outcome::Acknowledged);
        for key in model.keys() {
            model.check(board.client(), &key, "on the other disk");
        }
    });
}
