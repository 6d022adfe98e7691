//! The plan of an erasure names what a leave does not hand over.

use serde_json::json;

use crate::client::insist;
use crate::executor::sleep;
use crate::world::{SECOND, add_ring, run, with};

#[test]
fn member_with_records_set_aside_needs_consent_to_discard_them() {
    run(1, 1, async {
        let ring = add_ring(2).await;
        insist(ring, "put", json!({"key": "k", "value": 1})).await;
        sleep(SECOND).await;
        for has_aside in [false, true] {
            let plan = &insist(ring, "get_erasure", json!({})).await["plan"];
            assert_eq!([&plan["leaves"], &plan["discards"]], [true, has_aside]);
            with(|world| {
                for node in &mut world.rings[ring].nodes {
                    node.storage.aside = node.storage.items.clone();
                }
            });
        }
    });
}

#[test]
fn plan_warns_of_programs_that_use_the_board_and_if_only_one_board_stays() {
    run(1, 1, async {
        for size in 1..=3 {
            let erasure = insist(add_ring(size).await, "get_erasure", json!({})).await;
            let warnings = erasure["plan"]["warnings"].to_string();
            assert_eq!(warnings.contains("only one board"), size == 2, "{warnings}");
            assert_eq!(warnings.contains("uses its address"), size > 1);
        }
    });
}
