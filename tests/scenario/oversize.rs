//! Requests and replies that exceed a frame: every board refuses them at once or pages them. A
//! timestamp at the end of its range is a similar boundary input.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{Call, CallError, Reply, StrongCall, StrongReply};
use roundel_base::item::Value;
use roundel_base::limit::{KEY_BYTES_MAX, MESSAGE_BYTES_MAX, VALUE_BYTES_MAX};
use roundel_base::strong::request::{LeaseBinding, Revision, Step, Transaction, WatchPage};
use roundel_base::time::WallTime;
use roundel_base::version::Stamp;
use roundel_proto::clock::hybrid::Hybrid;
use roundel_wire::frame::Frame;
use roundel_wire::peer::{EncodeError, Message, Refusal, RingCall, RingReply};

use crate::driver::World;
use crate::strong::{key, wait_for_voters};
use crate::{SECOND, all, formed};

fn three_voters() -> World {
    let mut world = formed(3);
    world.put(0, "strong/first", "1").unwrap();
    wait_for_voters(&mut world, 0, &all(3));
    world
}

fn value(bytes: usize) -> Value {
    Value::Binary(Bytes::from(vec![7; bytes]))
}

fn strong_call(world: &mut World, at: usize, call: StrongCall) -> Result<StrongReply, CallError> {
    match world.request_within(at, Call::Strong(call), SECOND)? {
        Reply::Strong(reply) => Ok(reply),
        other => panic!("{other:?}"),
    }
}

fn lock(name: &str, bytes: usize) -> StrongCall {
    StrongCall::Lock {
        key: key(&format!("strong/lock/{name}")),
        value: value(bytes),
        ttl_s: 600,
        wait: Duration::ZERO,
    }
}

fn transact(then: Vec<Step>) -> StrongCall {
    StrongCall::Transact(Transaction {
        then,
        ..Transaction::default()
    })
}

fn watch(world: &mut World, at: usize, since: Option<Revision>) -> WatchPage {
    let (prefix, after, wait) = ("strong/k".into(), None, Duration::ZERO);
    match strong_call(
        world,
        at,
        StrongCall::Watch {
            prefix,
            since,
            after,
            wait,
        },
    ) {
        Ok(StrongReply::Seen(page)) => page,
        other => panic!("{other:?}"),
    }
}

#[test]
fn lock_accepts_a_value_up_to_the_value_limit() {
    let mut world = three_voters();
    for at in 0..3 {
        for bytes in [VALUE_BYTES_MAX + 1, 1_048_466, 2 * MESSAGE_BYTES_MAX] {
            let refused = strong_call(&mut world, at, lock("large", bytes));
            assert!(matches!(refused, Err(CallError::TooLarge { got, .. }) if got == bytes));
        }
        strong_call(&mut world, at, lock(&at.to_string(), VALUE_BYTES_MAX)).unwrap();
    }
}

#[test]
fn a_transaction_cannot_read_back_more_than_a_frame() {
    let mut world = three_voters();
    for at in 0..3 {
        let reads = |count: usize| {
            let mut steps = vec![Step::Put(
                key("strong/a"),
                value(400_000),
                LeaseBinding::Free,
            )];
            steps.extend(vec![Step::Get(key("strong/a")); count]);
            transact(steps)
        };
        let refused = strong_call(&mut world, at, reads(63));
        assert!(matches!(refused, Err(CallError::TooLarge { .. })));
        assert_eq!(world.get(at, "strong/a"), Err(CallError::NotFound));
        strong_call(&mut world, at, reads(2)).unwrap();
        world.remove(at, "strong/a").unwrap();
    }
}

#[test]
fn watch_reports_the_removed_keys_when_a_large_lease_ends() {
    for (count, is_whole) in [(900, false), (1_020, true)] {
        let mut world = three_voters();
        let Ok(StrongReply::Lease { lease, .. }) = strong_call(&mut world, 0, lock("a", 1)) else {
            panic!("the lock is free");
        };
        let name = |number: usize| format!("strong/k{number:0>0$}", KEY_BYTES_MAX - 8);
        let put = |number| Step::Put(key(&name(number)), value(1), LeaseBinding::Lease(lease));
        for steps in (0..count).map(put).collect::<Vec<_>>().chunks(60) {
            strong_call(&mut world, 0, transact(steps.to_vec())).unwrap();
        }
        world.put(0, "strong/kept", "1").unwrap();
        let before = watch(&mut world, 0, None).since;
        strong_call(&mut world, 0, StrongCall::End(lease)).unwrap();
        for at in 0..3 {
            let page = watch(&mut world, at, Some(before));
            assert_eq!((page.whole, &page.next), (is_whole, &None));
            match is_whole {
                true => assert!(page.items.iter().map(|it| &it.0).eq([&key("strong/kept")])),
                false => assert_eq!(page.items.iter().filter(|it| it.1.is_none()).count(), count),
            }
            assert_eq!(watch(&mut world, at, Some(page.since)).items, []);
        }
    }
}

#[test]
fn a_reply_that_exceeds_a_frame_reaches_its_caller_as_an_error() {
    let mut world = formed(2);
    let request = Bytes::from_static(b"{}");
    let id = world.call(
        0,
        Call::Relay {
            dest: world.nodes[1].id,
            request,
        },
    );
    world.forwarded_reply = Some(Bytes::from(vec![b' '; MESSAGE_BYTES_MAX]));
    world.run_for(SECOND / 10);
    let error = world.reply(id).expect("no timeout is awaited").unwrap_err();
    assert!(error.to_string().contains("reply is too large"), "{error}");
    assert_eq!(world.counter(1, "messages_too_large"), 1);
}

#[test]
fn a_message_that_exceeds_a_frame_is_an_error_and_no_panic() {
    let call = |bytes| Message::RingCall {
        call: 1,
        body: RingCall::Relay(vec![0; bytes].into()),
    };
    // The call id, the variant and the length take five bytes.
    assert!(call(MESSAGE_BYTES_MAX - 5).try_encode().is_ok());
    let message = call(MESSAGE_BYTES_MAX - 4);
    let error = message.try_encode().unwrap_err();
    assert_eq!(
        error,
        EncodeError::TooLarge {
            got: MESSAGE_BYTES_MAX + 1
        }
    );
    let Some(Refusal::Local(Message::RingReply { call: 1, body })) = message.refusal(error) else {
        panic!("the caller is told");
    };
    assert!(matches!(body, RingReply::Refused(_)));
    let sent = Message::from_frame(&Frame::from_datagram(&message.encode()).unwrap());
    assert!(matches!(sent, Ok(Message::Error { .. })));
}

#[test]
fn clock_still_advances_after_receiving_the_highest_stamp() {
    for receive in [Hybrid::observe, Hybrid::observe_high_water] {
        let mut clock = Hybrid::default();
        receive(&mut clock, Stamp(u64::MAX));
        assert!(clock.draw(WallTime(0)) < clock.draw(WallTime(0)));
    }
}
