//! A ring of two boards in memory that handles client calls and messages from a member.
//!
//! Rosters and the messages between voters are excluded. A member that falsifies those breaks
//! consensus itself, and a board stops on purpose when it detects that.

#[path = "../driver/mod.rs"]
#[allow(dead_code, unused_imports, reason = "the scenarios use the rest")]
mod driver;

use std::time::Duration;

use bytes::Bytes;
use roundel::base::call::{Call, Consistency, PageRequest, StrongCall};
use roundel::base::item::{Key, Value};
use roundel::base::strong::request::Revision;
use roundel::wire::frame::Frame;
use roundel::wire::peer::{Message, RingCall, RingReply};

use super::machine::{Step, steps};
use driver::World;

/// Runs the steps; every call must be answered.
pub fn board(bytes: &[u8]) {
    let mut world = World::new(2);
    world.start_all();
    world.converge(&[0, 1], Duration::from_secs(4));
    let mut calls = Vec::new();
    for step in steps(bytes) {
        let at = usize::from(step.source & 1);
        if step.kind & 0x80 != 0 {
            calls.extend(call(&step).map(|call| world.call(at, call)));
        } else if let Some(message) = message(&step) {
            world.send_as(at, 1 - at, &message);
        }
        world.run_for(step.pause / 200);
    }
    for _ in 0..30 {
        calls.retain(|call| world.reply(*call).is_none());
        if calls.is_empty() {
            return;
        }
        world.run_for(Duration::from_secs(1));
    }
    panic!("calls without an answer: {calls:?}");
}

fn message(step: &Step<'_>) -> Option<Message> {
    let (kind, payload) = (step.kind, Bytes::copy_from_slice(step.payload));
    match Message::from_frame(&Frame { kind, payload }).ok()? {
        Message::RingCall {
            body: RingCall::Roster { .. } | RingCall::GiveUp { .. },
            ..
        }
        | Message::RingReply {
            body: RingReply::Roster(_),
            ..
        }
        | Message::Strong(_) => None,
        // These close the link or are not sent on one.
        Message::Rekey { .. } | Message::Owner { .. } | Message::Code(_) => None,
        message => Some(message),
    }
}

fn call(step: &Step<'_>) -> Option<Call> {
    let name = String::from_utf8_lossy(step.payload);
    let prefix = if step.source & 2 == 0 { "strong/" } else { "" };
    let key = Key::new(&format!("{prefix}{name}")).ok()?;
    // Mostly small, sometimes around the limits of a value and of a frame.
    let sizes = [512 << 10, (512 << 10) + 1, (1 << 20) - 110];
    let size = sizes.get(usize::from(step.source >> 2).wrapping_sub(61));
    let value = Value::Binary(vec![0; size.copied().unwrap_or(1)].into());
    let (consistency, wait) = (
        Consistency::Quorum,
        Duration::from_millis(step.source.into()),
    );
    let revision = Revision::new(1, u64::from(step.source >> 2));
    let prefix = prefix.to_owned();
    Some(match step.kind & 7 {
        0 => Call::Put {
            key,
            value,
            consistency,
            ttl_s: None,
        },
        1 => Call::Get { key, consistency },
        2 => Call::Remove { key, consistency },
        3 => Call::ScanItems(PageRequest {
            prefix,
            after: Some(key),
            limit: 3,
            ..PageRequest::default()
        }),
        4 => Call::Strong(StrongCall::Lock {
            key,
            value,
            ttl_s: 5,
            wait,
        }),
        5 => Call::Strong(StrongCall::Watch {
            prefix,
            since: Some(revision),
            after: None,
            wait,
        }),
        6 => Call::Strong(StrongCall::End(revision)),
        _ => Call::Strong(StrongCall::Renew(revision)),
    })
}
