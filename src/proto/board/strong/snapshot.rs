//! Messages between voters that are too long for a frame: all keys, for a voter that has none, or
//! an oversized log entry that an older release accepted. They go in parts. The next one is sent
//! when the one before has come.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::limit;
use roundel_base::strong::{Command, Entry};
use roundel_base::time::{Now, Time};
use roundel_wire::peer::strong::{Body, Consensus, Part};

use super::Strong;
use crate::board::context::Context;

/// Bytes of a message that goes as it is.
const WHOLE_BYTES_MAX: usize = limit::MESSAGE_BYTES_MAX - 1_024;
/// All keys and what is remembered of calls.
const BYTES_MAX: u32 = 64 * 1_024 * 1_024;
/// A message of which no part was taken for so long begins anew.
const STALLED_TIME: Duration = Duration::from_secs(2);

#[derive(Debug)]
struct Outgoing {
    number: u64,
    bytes: Bytes,
    moved: Time,
}

#[derive(Debug)]
struct Incoming {
    number: u64,
    bytes: Vec<u8>,
}

/// Messages of which a part is on its way, one for each board.
#[derive(Debug, Default)]
pub(super) struct Parts {
    outgoing: BTreeMap<Id, Outgoing>,
    incoming: BTreeMap<Id, Incoming>,
}

impl Parts {
    /// A long message to this board is on its way.
    pub(super) fn is_busy(&self, now: Time, to: &Id) -> bool {
        let outgoing = self.outgoing.get(to);
        outgoing.is_some_and(|it| now.since(it.moved) < STALLED_TIME)
    }
}

fn act_bytes(entry: &Entry) -> usize {
    match &entry.command {
        Command::Act(call) => call.len(),
        Command::Begin | Command::Voters(_) => 0,
    }
}

fn part(number: u64, bytes: &Bytes, from: u32) -> Body {
    let start = bytes.len().min(from as usize);
    let end = bytes.len().min(start + limit::PAGE_BYTES_MAX);
    Body::Part(Part {
        number,
        from,
        length: bytes.len() as u32,
        bytes: bytes.slice(start..end),
    })
}

impl Strong {
    /// The body of a message to a voter, or its first part.
    pub(super) fn wrap(&mut self, cx: &mut Context, now: Now, to: Id, message: Consensus) -> Body {
        let length = match &message {
            Consensus::Install { state, .. } => state.len(),
            Consensus::Append { entries, .. } | Consensus::Vote { tail: entries, .. } => {
                entries.iter().map(act_bytes).sum()
            }
            _ => 0,
        };
        if length < WHOLE_BYTES_MAX {
            return Body::Consensus(Box::new(message));
        }
        let bytes = postcard::to_allocvec(&message);
        let bytes = Bytes::from(bytes.expect("a message has a plain form"));
        let number = cx.out.draw();
        let first = part(number, &bytes, 0);
        let outgoing = Outgoing {
            number,
            bytes,
            moved: now.time,
        };
        self.parts.outgoing.insert(to, outgoing);
        first
    }

    pub(super) fn part_taken(
        &mut self,
        cx: &mut Context,
        now: Now,
        by: Id,
        (number, from): (u64, u32),
    ) {
        let Some(outgoing) = self.parts.outgoing.get_mut(&by) else {
            return;
        };
        if outgoing.number != number {
            return;
        }
        outgoing.moved = now.time;
        if from as usize >= outgoing.bytes.len() {
            self.parts.outgoing.remove(&by);
            return;
        }
        let next = part(number, &outgoing.bytes, from);
        self.say(cx, now, by, next);
    }

    /// Another part is there. The message, once it is whole.
    pub(super) fn take_part(
        &mut self,
        cx: &mut Context,
        now: Now,
        from: Id,
        part: &Part,
    ) -> Option<Consensus> {
        if part.length > BYTES_MAX {
            return None;
        }
        if part.from == 0 {
            let incoming = Incoming {
                number: part.number,
                bytes: Vec::new(),
            };
            self.parts.incoming.insert(from, incoming);
        }
        let incoming = self.parts.incoming.get_mut(&from)?;
        let is_next = incoming.number == part.number
            && incoming.bytes.len() == part.from as usize
            && incoming.bytes.len() + part.bytes.len() <= part.length as usize
            && !part.bytes.is_empty();
        if !is_next {
            return None;
        }
        incoming.bytes.extend_from_slice(&part.bytes);
        let length = incoming.bytes.len() as u32;
        let whole = (length == part.length).then(|| std::mem::take(&mut incoming.bytes));
        let taken = Body::Taken {
            number: part.number,
            from: length,
        };
        self.say(cx, now, from, taken);
        let whole = whole?;
        self.parts.incoming.remove(&from);
        postcard::from_bytes(&whole).ok()
    }
}
