//! Tests of the backoff between failed handoff passes.

use super::*;
use crate::board::world::World;

#[test]
fn passes_back_off_while_rosters_differ() {
    let mut world = World::new(1);
    world.start(0);
    world.run_for(Duration::from_secs(1));
    world.with_board(0, |board, _| {
        let first = board.repair.next_pass_delay(&mut board.cx, true, true);
        assert!(first <= OTHER_VIEW_TIME * 5 / 4);
        let minute = Duration::from_secs(60);
        let mut passed = first;
        let mut passes = 1;
        while passed < minute {
            passed += board.repair.next_pass_delay(&mut board.cx, true, true);
            passes += 1;
        }
        assert!((15..40).contains(&passes), "{passes} passes a minute");
        board.repair.next_pass_delay(&mut board.cx, false, false);
        assert!(board.repair.next_pass_delay(&mut board.cx, true, true) <= OTHER_VIEW_TIME * 5 / 4);
    });
}
