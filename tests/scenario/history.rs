//! Revisions that clients kept from a history of the strong keys that was lost.

use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::strong::request::{Condition, LeaseBinding, Revision, Step, WatchPage};

use super::lock::lock;
use super::strong::{key, leader, text, wait_for_voters};
use super::{SECOND, formed};
use crate::driver::World;

fn watch(world: &mut World, at: usize, since: Option<Revision>) -> WatchPage {
    let call = StrongCall::Watch {
        prefix: "strong/a".into(),
        since,
        after: None,
        wait: SECOND,
    };
    match world.request(at, Call::Strong(call)) {
        Ok(Reply::Strong(StrongReply::Seen(page))) => page,
        other => panic!("{other:?}"),
    }
}

fn put_if(world: &mut World, at: usize, condition: Condition) -> Result<Reply, CallError> {
    let call = StrongCall::Write {
        conditions: vec![condition],
        step: Step::Put(key("strong/a"), text("stale"), LeaseBinding::Free),
    };
    world.request(at, Call::Strong(call))
}

#[test]
fn revisions_from_a_lost_sd_card_match_nothing_after_a_restore() {
    for is_clock_unset in [false, true] {
        let (old, new) = (0, 1);
        let mut world = World::new(2);
        let start = |world: &mut World, board: usize, value| {
            world.nodes[board].is_clock_unset = is_clock_unset;
            world.start(board);
            world.converge(&[board], SECOND * 10);
            world.put(board, "strong/a", value).unwrap();
            lock(world, board, 600, Duration::ZERO).unwrap()
        };
        let lease = start(&mut world, old, "lost");
        let before = watch(&mut world, old, None);
        let version = Condition::Version(key("strong/a"), Some(before.items[0].2));
        world.kill(old);

        // Repeat the same calls in the same order, then write beyond the old history's last
        // revision.
        start(&mut world, new, "restored");
        for _ in 0..10 {
            let page = watch(&mut world, new, Some(before.since));
            assert!(page.whole, "{page:?}");
            assert_eq!(page.items[0].1, Some(text("restored")));
            world.put(new, "strong/b", "1").unwrap();
        }
        for condition in [Condition::Held(lease), version] {
            let put = put_if(&mut world, new, condition);
            assert!(matches!(put, Err(CallError::Unmet { .. })), "{put:?}");
        }
        let renewed = world.request(new, Call::Strong(StrongCall::Renew(lease)));
        assert_eq!(renewed, Err(CallError::Over(lease.0)));
    }
}

#[test]
fn a_watcher_that_is_ahead_of_the_log_is_sent_all_keys() {
    let mut world = formed(1);
    world.put(0, "strong/a", "1").unwrap();
    let current = watch(&mut world, 0, None);
    let ahead = Revision(current.since.0 + 1);
    assert_eq!(watch(&mut world, 0, Some(ahead)), current);
    assert!(!watch(&mut world, 0, Some(current.since)).whole);
}

#[test]
fn watcher_drops_a_write_that_was_lost_in_a_recovery() {
    let mut world = formed(2);
    world.put(0, "strong/a", "kept").unwrap();
    wait_for_voters(&mut world, 0, &[0, 1]);
    let lost = leader(&mut world, 0);
    let survivor = 1 - lost;
    world.run_for(SECOND);
    world.kill(survivor);
    world.run_for(SECOND * 5);
    world.put(lost, "strong/a", "lost").unwrap();
    let since = watch(&mut world, lost, None).since;

    world.kill(lost);
    world.start(survivor);
    world.run_for(SECOND * 10);
    let id = world.nodes[lost].id;
    world.request(survivor, Call::Forget { id }).unwrap();
    world.run_for(SECOND * 5);
    let page = watch(&mut world, survivor, Some(since));
    assert!(page.whole, "{page:?}");
    assert_eq!(page.items[0].1, Some(text("kept")));
}
