//! Tests of an operation's attempts: a reply counts only for the attempt that it answers.

use super::*;
use crate::board::world::World;
use roundel_base::call::Call;

/// Number of attempts after which an 8-bit attempt number would wrap around.
const WRAP_AROUND: u32 = 256;

/// Starts a put on board 0 of a ring of three, in which replies to board 0 are delayed.
fn start_unanswered_put() -> (World, CallId, u64) {
    let mut world = World::new(3);
    world.start_all();
    world.converge(&[0, 1, 2], Duration::from_secs(4));
    world.run_for(Duration::from_secs(1));
    for replica in [1, 2] {
        world.lag.insert((replica, 0), Duration::from_secs(10));
    }
    let put = Call::Put {
        key: Key::new("k").unwrap(),
        value: Value::Json("1".into()),
        consistency: Consistency::Quorum,
        ttl_s: None,
    };
    let call = world.call(0, put);
    let running = &world.board(0).bucket.operations.running;
    let id = *running.keys().next().expect("the put runs");
    (world, call, id)
}

fn attempt(world: &World, id: u64) -> u32 {
    world.board(0).bucket.operations.running[&id].attempt
}

/// Delivers a replica's reply to one attempt to board 0.
fn answer(world: &mut World, replica: usize, tag: u64, result: WriteResult) {
    let from = world.nodes[replica].id;
    world.with_board(0, |board, now| {
        board.cx.now = now;
        let bucket = &mut board.bucket;
        bucket.on_write_reply(&mut board.cx, from, tag, result);
    });
}

/// Restarts the put by simulating a roster mismatch and a completed exchange.
fn restart_put(world: &mut World, id: u64) {
    let last = tag(id, attempt(world, id));
    answer(world, 2, last, WriteResult::OtherView);
    world.with_board(0, |board, now| {
        board.cx.now = now;
        let operation = board.bucket.operations.running.get_mut(&id);
        operation.expect("the put runs").retries = 0;
        board.bucket.retry_operation(&mut board.cx, id);
    });
}

#[test]
fn reply_to_old_attempt_is_ignored() {
    let (mut world, call, id) = start_unanswered_put();
    let first = attempt(&world, id);
    for _ in 0..WRAP_AROUND {
        restart_put(&mut world, id);
    }
    assert_eq!(attempt(&world, id), first + WRAP_AROUND);
    answer(&mut world, 1, tag(id, first), WriteResult::Stored);
    world.run_for(Duration::from_millis(5));
    assert!(world.reply(call).is_none(), "no copy has the last attempt");
    answer(
        &mut world,
        1,
        tag(id, first + WRAP_AROUND),
        WriteResult::Stored,
    );
    world.run_for(Duration::from_millis(5));
    assert!(matches!(world.reply(call), Some(Ok(Reply::Written { .. }))));
}

#[test]
fn put_out_of_attempts_is_unknown_at_its_deadline() {
    let (mut world, call, id) = start_unanswered_put();
    world.with_board(0, |board, _| {
        let operation = board.bucket.operations.running.get_mut(&id);
        operation.expect("the put runs").attempt = ATTEMPTS_MAX;
    });
    restart_put(&mut world, id);
    assert_eq!(attempt(&world, id), ATTEMPTS_MAX);
    world.run_for(limit::OPERATION_TIME_MAX);
    assert!(matches!(
        world.reply(call),
        Some(Err(CallError::Unavailable {
            outcome: Some(WriteOutcome::Unknown),
            ..
        }))
    ));
}

#[test]
fn put_backs_off_while_rosters_differ() {
    let (mut world, _, id) = start_unanswered_put();
    let first = attempt(&world, id);
    let until = world.now + (limit::OPERATION_TIME_MAX - Duration::from_millis(100));
    let mut refused = 0;
    while world.now < until {
        let last = attempt(&world, id);
        if refused != last {
            refused = last;
            answer(&mut world, 2, tag(id, last), WriteResult::OtherView);
            // The rosters are exchanged at once, and still differ.
            world.with_board(0, |board, now| {
                board.cx.now = now;
                board.bucket.retry_operation(&mut board.cx, id)
            });
        }
        world.run_for(Duration::from_millis(1));
    }
    let attempts = attempt(&world, id) - first;
    assert!((10..=35).contains(&attempts), "{attempts} attempts");
}

#[test]
fn finished_operation_leaves_no_timer() {
    let (mut world, call, id) = start_unanswered_put();
    let current = tag(id, attempt(&world, id));
    answer(&mut world, 1, current, WriteResult::Stored);
    world.run_for(Duration::from_millis(100));
    assert!(matches!(world.reply(call), Some(Ok(Reply::Written { .. }))));
    let bucket = &world.board(0).bucket;
    assert!(bucket.poll_timeout().is_some(), "one replica is awaited");
    assert_eq!(bucket.operations.bytes, 1);

    answer(&mut world, 2, current, WriteResult::Stored);
    let bucket = &world.board(0).bucket;
    assert_eq!(bucket.poll_timeout(), None);
    assert_eq!(bucket.operations.bytes, 0);
}
