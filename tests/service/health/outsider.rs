//! The advice about another ring.

use roundel_base::outsider::MergeStep;
use serde_json::{Value, json};

use super::table::call_first;
use super::{FAULTS, FIRST, SECOND_BOARD, in_ring, read, settle};
use crate::client::insist;

async fn alert() -> Value {
    read(FIRST).await["alerts"][0].clone()
}

#[test]
fn only_the_board_that_should_join_is_offered_that_step() {
    in_ring(1, async || {
        for (step, advice, may_join) in [
            (MergeStep::JoinHere, "on the page of board0", true),
            (MergeStep::JoinThere, "on the page of attic", false),
            (MergeStep::JoinEither, "without your backups", true),
            (MergeStep::ImportEverywhere, "every board of", false),
            (MergeStep::Import, "the board that you are adding", false),
        ] {
            FAULTS.with_borrow_mut(|it| it.other_ring = Some((1, step)));
            let alert = alert().await;
            assert!(
                alert["advice"].as_str().unwrap().contains(advice),
                "{alert}"
            );
            assert!(alert["headline"].as_str().unwrap().starts_with("attic"));
            assert_eq!(alert["details"]["join"].is_string(), may_join);
            assert_eq!(read(FIRST).await["note"], Value::Null);
        }
    });
}

#[test]
fn keeping_apart_covers_that_ring_only_and_survives_a_restart() {
    in_ring(2, async || {
        let see = |ring| {
            FAULTS.with_borrow_mut(|it| it.other_ring = Some((ring, MergeStep::JoinThere)));
        };
        see(1);
        let kept = call_first("keep_apart", json!({}), None).await;
        assert_eq!(kept, 200);
        settle().await;
        for board in [FIRST, SECOND_BOARD] {
            board.kill();
            board.start();
        }
        settle().await;
        assert_eq!(alert().await, Value::Null);
        assert_eq!(read(FIRST).await["kept_apart"], true);
        see(2);
        assert_eq!(alert().await["kind"], "other_ring");
        see(1);
        insist(0, "keep_apart", json!({"undo": true})).await;
        settle().await;
        assert_eq!(alert().await["kind"], "other_ring");
    });
}
