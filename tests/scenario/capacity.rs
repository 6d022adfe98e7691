//! Strong keys near their limits: warnings, errors, and the room that is reserved for locks.

use std::ops::Range;
use std::time::Duration;

use roundel_base::call::{Call, CallError, Reply, StrongCall};
use roundel_base::health::{Problem, Strong};
use roundel_base::item::Value;
use roundel_base::strong::capacity::Limit;
use roundel_base::strong::request::{LeaseBinding, Step, Transaction};

use super::strong::{key, leader, put_with_ttl, text, wait_for_voters};
use super::{SECOND, all, formed, problems};
use crate::driver::World;

fn write(name: &str, value: Value, binding: LeaseBinding) -> Call {
    Call::Strong(StrongCall::Write {
        conditions: Vec::new(),
        step: Step::Put(key(name), value, binding),
    })
}

fn with_ttl(number: u64) -> Call {
    write(
        &format!("strong/{number}"),
        text("1"),
        LeaseBinding::Granted(3_600),
    )
}

fn take_lock(world: &mut World, at: usize, number: u64) -> Result<Reply, CallError> {
    let call = StrongCall::Lock {
        key: key(&format!("strong/lock/{number}")),
        value: text("me"),
        ttl_s: 600,
        wait: Duration::ZERO,
    };
    world.request(at, Call::Strong(call))
}

/// Puts keys with a ttl in bursts from all boards. Returns the errors.
fn fill_leases(world: &mut World, numbers: Range<u64>) -> Vec<CallError> {
    let mut errors = Vec::new();
    for burst in numbers.collect::<Vec<_>>().chunks(300) {
        let boards = world.nodes.len();
        let call = |number: &u64| world.call(*number as usize % boards, with_ttl(*number));
        let calls: Vec<_> = burst.iter().map(call).collect();
        world.run_for(SECOND);
        let replies = calls.into_iter().map(|call| world.reply(call));
        errors.extend(replies.filter_map(|reply| reply.expect("it is answered").err()));
    }
    errors
}

fn warning(limit: Limit, percent: u64) -> [Problem; 1] {
    [Problem::Strong(Strong::NearLimit(limit, percent))]
}

#[test]
fn keys_with_a_ttl_trigger_a_warning_and_leave_room_for_locks() {
    let mut world = formed(4);
    world.put(0, "strong/first", "1").unwrap();
    assert_eq!(fill_leases(&mut world, 0..3_276), []);
    assert_eq!(problems(&mut world, 0), []);
    assert_eq!(fill_leases(&mut world, 3_276..3_277), []);
    for board in all(4) {
        assert_eq!(problems(&mut world, board), warning(Limit::Leases, 80));
    }

    // The last burst crosses the limit while none of its puts is applied.
    let reserved = Limit::Leases.reserved();
    let errors = fill_leases(&mut world, 3_277..4_177);
    let full = CallError::NoRoom(Limit::Leases);
    assert_eq!(errors, vec![full.clone(); 81 + reserved as usize]);
    assert!(full.to_string().contains("4096 leases"), "{full}");
    put_with_ttl(&mut world, 1, "strong/0", 3_600);
    world
        .put(2, "strong/plain", "1")
        .expect("it needs no lease");
    for number in 0..reserved {
        take_lock(&mut world, number as usize % 4, number).expect("its room is reserved");
    }
    assert_eq!(take_lock(&mut world, 0, reserved), Err(full));

    for numbers in (0..900).collect::<Vec<_>>().chunks(60) {
        let remove = |number| Step::Remove(key(&format!("strong/{number}")));
        let transaction = Transaction {
            then: numbers.iter().map(remove).collect(),
            ..Transaction::default()
        };
        let call = Call::Strong(StrongCall::Transact(transaction));
        world.request(0, call).unwrap();
    }
    world.run_for(SECOND);
    for board in all(4) {
        assert_eq!(problems(&mut world, board), []);
    }
}

#[test]
fn the_last_keys_are_reserved_for_locks() {
    let mut world = formed(1);
    let usable = Limit::Keys.max() - Limit::Keys.reserved();
    for numbers in (0..usable).collect::<Vec<_>>().chunks(64) {
        let put = |number| {
            Step::Put(
                key(&format!("strong/{number}")),
                text("1"),
                LeaseBinding::Free,
            )
        };
        let transaction = Transaction {
            then: numbers.iter().map(put).collect(),
            ..Transaction::default()
        };
        let call = Call::Strong(StrongCall::Transact(transaction));
        world.request(0, call).unwrap();
    }
    assert_eq!(problems(&mut world, 0), warning(Limit::Keys, 99));
    let refused = world.put(0, "strong/more", "1");
    assert_eq!(refused, Err(CallError::NoRoom(Limit::Keys)));
    assert_eq!(world.get(0, "strong/more"), Err(CallError::NotFound));
    take_lock(&mut world, 0, 0).expect("its room is reserved");
    world.put(0, "strong/0", "2").expect("it replaces a key");
}

#[test]
fn every_board_names_the_byte_limit() {
    let mut world = formed(2);
    world.put(0, "strong/a", "1").unwrap();
    wait_for_voters(&mut world, 0, &all(2));
    let current = leader(&mut world, 0);
    let follower = 1 - current;
    let large = |number| {
        let value = Value::Binary(vec![0; 523_000].into());
        write(&format!("strong/{number}"), value, LeaseBinding::Free)
    };
    for number in 0..15 {
        world.request(current, large(number)).unwrap();
    }
    let refused = world.request(current, large(15));
    assert_eq!(refused, Err(CallError::NoRoom(Limit::Bytes)));
    assert_eq!(world.request(follower, large(15)), refused);
    assert_eq!(problems(&mut world, current), warning(Limit::Bytes, 93));
    world
        .request(follower, large(0))
        .expect("it replaces a value");
}
