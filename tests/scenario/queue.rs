//! Clients that wait for a lock acquire it in order of arrival, whichever board they use.

use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Reply, StrongCall, StrongReply};
use roundel_base::strong::request::Revision;

use super::lock::lock;
use super::strong::{key, leader, text, voters, wait_for_voters};
use super::{SECOND, all, formed};
use crate::driver::World;

const TICK: Duration = Duration::from_millis(20);
const WAIT: Duration = Duration::from_secs(30);

/// A client with a pending lock call.
#[derive(Clone, Copy)]
struct Waiter {
    client: usize,
    board: usize,
    call: CallId,
}

fn wait(world: &mut World, client: usize, board: usize, wait: Duration) -> Waiter {
    let call = StrongCall::Lock {
        key: key("strong/lock/backup"),
        value: text(&client.to_string()),
        ttl_s: 600,
        wait,
    };
    let call = world.call(board, Call::Strong(call));
    Waiter {
        client,
        board,
        call,
    }
}

/// Client 0 arrives at the first of `boards`, client 1 at the second, and so on.
fn line_up(world: &mut World, boards: &[usize]) -> Vec<Waiter> {
    let arrive = |(client, board): (usize, &usize)| {
        let waiter = wait(world, client, *board, WAIT);
        world.run_for(TICK * 5);
        waiter
    };
    boards.iter().enumerate().map(arrive).collect()
}

/// Runs until a waiter has the lock, and removes it from `waiters`. A client whose wait times out
/// calls again.
fn next_holder(
    world: &mut World,
    waiters: &mut Vec<Waiter>,
    time_max: Duration,
) -> Option<(Waiter, Revision)> {
    let until = world.now + time_max;
    while world.now < until {
        for position in 0..waiters.len() {
            let Waiter { client, board, .. } = waiters[position];
            match world.reply(waiters[position].call) {
                None => {}
                Some(Ok(Reply::Strong(StrongReply::Lease { lease, .. }))) => {
                    return Some((waiters.remove(position), lease));
                }
                Some(Err(CallError::Unmet { .. })) => {
                    waiters[position] = wait(world, client, board, WAIT);
                }
                other => panic!("{other:?}"),
            }
        }
        world.run_for(TICK);
    }
    None
}

fn release(world: &mut World, at: usize, lease: Revision) {
    world
        .request(at, Call::Strong(StrongCall::End(lease)))
        .unwrap();
}

/// Lets each waiter take and release the lock. Returns the clients in the order of their turns.
fn drain(world: &mut World, mut waiters: Vec<Waiter>, turn_time_max: Duration) -> Vec<usize> {
    let turns = 0..waiters.len();
    let turn = |_| {
        let (holder, lease) = next_holder(world, &mut waiters, turn_time_max).expect("a turn");
        release(world, holder.board, lease);
        holder.client
    };
    turns.map(turn).collect()
}

/// A ring of three voters in which the lock is held, and the holder's lease.
fn ring_with_held_lock() -> (World, Revision) {
    let mut world = formed(3);
    let lease = lock(&mut world, 0, 600, Duration::ZERO).unwrap();
    wait_for_voters(&mut world, 0, &all(3));
    (world, lease)
}

#[test]
fn nine_clients_in_a_loop_take_turns_on_all_boards() {
    // In a ring of four, one board is not a voter.
    for count in [3, 4] {
        let mut world = formed(count);
        let first = lock(&mut world, 0, 600, Duration::ZERO).unwrap();
        world.run_for(SECOND * 3);
        let boards: Vec<_> = (0..9).map(|client| client % count).collect();
        let mut waiters = line_up(&mut world, &boards);
        release(&mut world, 0, first);
        for turn in 0..45 {
            let (holder, lease) = next_holder(&mut world, &mut waiters, SECOND / 2).unwrap();
            assert_eq!(holder.client, turn % 9);
            release(&mut world, holder.board, lease);
            waiters.push(wait(&mut world, holder.client, holder.board, WAIT));
        }
    }
}

#[test]
fn a_client_that_calls_again_keeps_its_position() {
    let (mut world, lease) = ring_with_held_lock();
    let mut waiters = line_up(&mut world, &[1, 2]);
    assert!(next_holder(&mut world, &mut waiters, SECOND * 20).is_none());
    // The others call again after this one has arrived.
    waiters.push(wait(&mut world, 2, 0, WAIT));
    assert!(next_holder(&mut world, &mut waiters, SECOND * 20).is_none());
    release(&mut world, 0, lease);
    assert_eq!(drain(&mut world, waiters, SECOND), [0, 1, 2]);
}

#[test]
fn client_that_does_not_wait_cannot_jump_the_queue() {
    let (mut world, lease) = ring_with_held_lock();
    let at = leader(&mut world, 0);
    let waiters = line_up(&mut world, &[(at + 1) % 3]);
    world.call(at, Call::Strong(StrongCall::End(lease)));
    let refused = lock(&mut world, at, 600, Duration::ZERO);
    assert!(
        matches!(refused, Err(CallError::Unmet { .. })),
        "{refused:?}"
    );
    assert_eq!(drain(&mut world, waiters, SECOND), [0]);
}

#[test]
fn timed_out_waiter_blocks_no_other_client() {
    let (mut world, lease) = ring_with_held_lock();
    let refused = lock(&mut world, 1, 600, SECOND);
    assert!(
        matches!(refused, Err(CallError::Unmet { .. })),
        "{refused:?}"
    );
    release(&mut world, 0, lease);
    lock(&mut world, 2, 600, Duration::ZERO).expect("nobody waits");
}

#[test]
fn the_waiters_of_an_unplugged_board_cost_the_others_one_turn() {
    let (mut world, lease) = ring_with_held_lock();
    let at = leader(&mut world, 0);
    let (unplugged, other) = ((at + 1) % 3, (at + 2) % 3);
    let mut waiters = line_up(&mut world, &[unplugged, unplugged, unplugged, other, at]);
    world.partition(&[&[unplugged], &[at, other]]);
    release(&mut world, at, lease);
    waiters.retain(|waiter| waiter.board != unplugged);
    assert_eq!(drain(&mut world, waiters, SECOND * 3 / 2), [3, 4]);
}

#[test]
fn a_client_that_moves_to_another_board_keeps_its_position() {
    let (mut world, lease) = ring_with_held_lock();
    let at = leader(&mut world, 0);
    let (failed, other) = ((at + 1) % 3, (at + 2) % 3);
    let mut waiters = line_up(&mut world, &[failed, other]);
    world.kill(failed);
    world.run_for(SECOND * 5);
    waiters[0] = wait(&mut world, 0, at, WAIT);
    world.run_for(SECOND);
    release(&mut world, at, lease);
    assert_eq!(drain(&mut world, waiters, SECOND), [0, 1]);
}

#[test]
fn a_change_of_leader_loses_no_waiter() {
    let (mut world, lease) = ring_with_held_lock();
    let old = leader(&mut world, 0);
    let others = [(old + 1) % 3, (old + 2) % 3];
    let waiters = line_up(&mut world, &others.repeat(2));
    world.kill(old);
    release(&mut world, others[0], lease);
    assert_ne!(
        voters(&mut world, others[0]).leader,
        Some(world.nodes[old].id)
    );
    let mut served = drain(&mut world, waiters, SECOND * 3);
    served.sort_unstable();
    assert_eq!(served, [0, 1, 2, 3]);
}

#[test]
fn a_full_queue_refuses_more_waiters() {
    let (mut world, _) = ring_with_held_lock();
    let calls = (0..1_030).map(|client| wait(&mut world, client, client % 3, WAIT).call);
    let calls: Vec<_> = calls.collect();
    world.run_for(SECOND / 2);
    let replies = calls.into_iter().filter_map(|call| world.reply(call));
    let reasons: Vec<_> = replies.map(|it| it.unwrap_err().to_string()).collect();
    assert_eq!(reasons.len(), 6);
    assert!(reasons[0].contains("1024 per lock"), "{reasons:?}");
}
