//! A board starts even on a completely full card.

use std::fs::{self, File};
use std::io::Write;
use std::path::Path;

use roundel_test_support::namespace::isolated;
use serde_json::json;

use crate::board::{READY_TIME_MAX, kill_board, launch};
use crate::card::Card;

/// Enough for a store, its reserve, and the free space that puts require.
const CARD_MIB: u64 = 400;

/// Fills the file system to the last byte.
fn fill(directory: &Path) {
    let mut file = File::create(directory.join("others")).expect("there is room");
    for size in [1 << 20, 1 << 10] {
        let piece = vec![1; size];
        while file.write_all(&piece).is_ok() {}
    }
    let _ = file.sync_all();
}

#[test]
fn board_on_full_card_starts_serves_reads_and_uses_reserve_for_removes() {
    isolated(|| {
        let card = Card::new(CARD_MIB);
        let reserve = card.data().join("store/reserve");
        for has_reserve in [true, false] {
            let board = launch(&card.data()).start(READY_TIME_MAX);
            for key in ["a", "b"] {
                let put = board.call("put", json!({"key": key, "value": key}));
                put.expect("there is room");
            }
            assert!(reserve.exists(), "{}", board.log());
            kill_board(board);
            if !has_reserve {
                fs::remove_file(&reserve).expect("our file");
            }
            fill(&card.path());
            let board = launch(&card.data()).start(READY_TIME_MAX);
            let call = |method, key| board.call(method, json!({"key": key, "value": 1}));
            let got = board.call("get", json!({"key": "a"}));
            assert_eq!(got.map(|it| it["value"].clone()), Ok(json!("a")));
            assert!(call("put", "c").is_err());
            let remove = board.call("remove", json!({"key": "b"}));
            assert_eq!(remove.is_ok(), has_reserve, "{remove:?}");
            let stats = board.call("get_node_stats", json!({}));
            let problems = stats.expect("it says how it is")["problems"].to_string();
            assert!(problems.contains("Free some space"), "{problems}");
            kill_board(board);
            fs::remove_file(card.path().join("others")).expect("our file");
        }
    });
}
