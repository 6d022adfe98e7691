//! Tests of failed handoff passes.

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

#[test]
fn only_a_failed_replica_makes_items_under_replicated() {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], Duration::from_secs(60));
    world.run_for(Duration::from_secs(5));
    let (removed, replica) = (Id::of(b"removed"), world.board(1).cx.me);
    for (failed, is_lacking) in [(removed, false), (replica, true)] {
        world.with_board(0, |board, _| {
            let (repair, cx) = (&mut board.repair, &mut board.cx);
            let failures = &mut repair.handoff.not_compared;
            failures.insert(failed, CompareError::Failed);
            repair.request_handoff(cx);
            repair.start_handoff(cx);
            assert_eq!(repair.handoff.pending().1.items > 0, is_lacking);
        });
        world.run_for(Duration::from_secs(5));
        assert_eq!(world.overview(0).health.under_replicated, 0);
    }
}
