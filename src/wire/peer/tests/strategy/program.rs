//! Proptest strategies for messages about the program.

use proptest::collection::vec;
use proptest::option;
use proptest::prelude::*;

use super::{bytes, id, key, text, version};
use crate::peer::program::{Body, Entry, Program, WireSlot};
use crate::peer::schedule::{DelayState, KeyChange, Run, ScheduleMessage, TimerProgress};
use roundel_base::item::Value;
use roundel_base::member::ClusterId;
use roundel_base::program::delay::Delay;
use roundel_base::program::firing::{Cause, Change};

fn slot() -> impl Strategy<Value = WireSlot> {
    (any::<u8>(), text(12)).prop_map(|(shelf, name)| WireSlot { shelf, name })
}

fn entry() -> impl Strategy<Value = Entry> {
    (slot(), version(), option::of(bytes(80))).prop_map(|(place, version, body)| Entry {
        place,
        version,
        body,
    })
}

fn body() -> impl Strategy<Value = Body> {
    prop_oneof![
        any::<[u8; 16]>().prop_map(Body::Compare),
        Just(Body::Heard),
        vec((slot(), version()), 0..4).prop_map(Body::Held),
        vec(slot(), 0..4).prop_map(Body::Want),
        (vec(entry(), 0..4), any::<(bool, bool)>()).prop_map(|(entries, (told_all, more))| {
            Body::Entries {
                entries,
                told_all,
                more,
            }
        }),
        schedule_message().prop_map(|duty| Body::Duty(Box::new(duty))),
    ]
}

fn change() -> impl Strategy<Value = Change> {
    prop_oneof![
        bytes(40).prop_map(|json| Change::Written(Value::Json(json))),
        Just(Change::Removed),
        Just(Change::Expired),
    ]
}

fn delay() -> impl Strategy<Value = Delay> {
    let parts = (any::<u64>(), text(12), option::of(text(20)));
    parts.prop_map(|(duration_ms, method, params)| Delay {
        duration_ms,
        method,
        params,
    })
}

fn delay_state() -> impl Strategy<Value = DelayState> {
    let parts = (text(12), version(), option::of((delay(), any::<u64>())));
    (parts, any::<bool>()).prop_map(|((name, version, pending), is_estimate)| DelayState {
        name,
        version,
        pending,
        is_estimate,
    })
}

fn cause() -> impl Strategy<Value = Cause> {
    prop_oneof![
        (version(), delay()).prop_map(|(version, delay)| Cause::Delay { version, delay }),
        (key(), version()).prop_map(|(key, version)| Cause::Expired { key, version }),
        (key(), version(), change()).prop_map(|(key, version, change)| Cause::Changed {
            key,
            version,
            change
        }),
        any::<u64>().prop_map(|number| Cause::Timer { number }),
        (key(), version()).prop_map(|(key, version)| Cause::Written { key, version }),
        (key(), version()).prop_map(|(key, version)| Cause::Removed { key, version }),
        (key(), version()).prop_map(|(key, version)| Cause::Sweep { key, version }),
        (text(9), option::of(id()), any::<u64>()).prop_map(|(name, board, number)| {
            Cause::Event {
                name,
                board,
                number,
            }
        }),
    ]
}

fn run() -> impl Strategy<Value = Run> {
    (text(12), cause(), any::<(u8, bool)>()).prop_map(|(name, cause, (hops, again))| Run {
        name,
        cause,
        hops,
        again,
    })
}

fn key_change() -> impl Strategy<Value = KeyChange> {
    (key(), version(), any::<(bool, u8)>()).prop_map(|(key, version, it)| KeyChange {
        key,
        version,
        removed: it.0,
        hops: it.1,
    })
}

fn schedule_message() -> impl Strategy<Value = ScheduleMessage> {
    let count = (text(12), version(), any::<(u64, Option<u64>)>());
    let count = count.prop_map(|(name, defined, (number, left_ms))| TimerProgress {
        name,
        defined,
        number,
        left_ms,
    });
    prop_oneof![
        (any::<u64>(), key_change(), vec(id(), 0..3)).prop_map(|(number, touch, told)| {
            ScheduleMessage::Touched {
                number,
                touch,
                told,
            }
        }),
        (any::<(u64, Option<u64>)>(), run()).prop_map(|((number, left_ms), run)| {
            ScheduleMessage::Begun {
                number,
                run,
                left_ms,
            }
        }),
        any::<(u64, bool)>()
            .prop_map(|(number, is_taken)| ScheduleMessage::Heard { number, is_taken }),
        run().prop_map(ScheduleMessage::Ended),
        (run(), vec(id(), 0..3)).prop_map(|(run, without)| ScheduleMessage::Take { run, without }),
        vec(count, 0..3).prop_map(ScheduleMessage::Counts),
        (any::<u64>(), key_change(), change(), vec(id(), 0..3)).prop_map(
            |(number, touch, change, told)| ScheduleMessage::Changed {
                number,
                touch,
                change,
                told,
            }
        ),
        any::<u64>().prop_map(|number| ScheduleMessage::Blocked { number }),
        text(12).prop_map(ScheduleMessage::Overflowed),
        text(12).prop_map(ScheduleMessage::Behind),
        (text(12), any::<u32>()).prop_map(|(name, count)| ScheduleMessage::Fails(name, count)),
        (any::<Option<u64>>(), vec(delay_state(), 0..3))
            .prop_map(|(number, states)| ScheduleMessage::Delays { number, states }),
    ]
}

pub fn program() -> impl Strategy<Value = Program> {
    (any::<[u8; 16]>(), body()).prop_map(|(ring, body)| Program {
        ring: ClusterId(ring),
        body,
    })
}
