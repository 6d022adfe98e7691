//! Checks every value that a client has seen, and the final one, against the history of its key.
//!
//! An operation is *due* in a reply if both had a full quorum in one ring, and it ended before the
//! other began. In the final value, every acknowledged operation is due.
//!
//! - A value includes every write that is due, none that was refused, and none twice.
//! - An element or field is present unless a removal may have seen each of its writes. It is absent
//!   if a removal that is due has seen them all. A field never shows a write that was overwritten.
//! - A put or remove of the key that is due has ended the writes before it, and concurrent changes
//!   of the same value. It ends no value that was created later.
//!
//! The exceptions are those of a put: see [`Circumstances`].

use roundel_base::merge::Kind;
use roundel_base::version::Stamp;

use super::history::{Action, Content, KeyHistory, NAMES, Operation, Status};

/// The events of a world that limit what an acknowledgement promises.
#[derive(Debug)]
pub struct Circumstances {
    /// An SD card has lost data, perhaps the only replica of a write.
    pub is_card_damaged: bool,
    /// An SD card was restored, and the boards that could have noticed have restarted. Its keys
    /// return if their tombstones were collected.
    pub is_restore_unnoticed: bool,
    /// This board was removed while it was offline. It brings back only the writes that it made
    /// after it noticed the partition, and may have had the only replica of another.
    pub removed_board: Option<usize>,
    /// Several rings existed. One may collect a tombstone while another still has the value.
    pub had_other_ring: bool,
    /// Later timestamps come from a wrong clock. Such a timestamp is replaced by one that no
    /// client learns, so its order to a concurrent put or remove is open.
    pub future: Stamp,
}

/// A value, and the operation that saw it. The final value has none.
struct View<'a> {
    history: &'a KeyHistory,
    circumstances: &'a Circumstances,
    reader: Option<&'a Operation>,
    content: &'a Content,
}

/// Checks all replies for a key, and its final value.
pub fn check_key(
    history: &KeyHistory,
    last: &Content,
    circumstances: &Circumstances,
) -> Result<(), String> {
    let replies = history.operations.iter();
    let replies = replies.filter_map(|it| Some((Some(it), it.saw.as_ref()?)));
    for (reader, content) in [(None, last)].into_iter().chain(replies) {
        let view = View {
            history,
            circumstances,
            reader,
            content,
        };
        let checked = view.check_writes();
        let checked =
            checked.and_then(|()| (0..NAMES.len()).try_for_each(|it| view.check_name(it)));
        checked.map_err(|violation| match reader {
            Some(reader) => format!("{}: {violation}\n  in the reply to {reader:?}", history.key),
            None => format!("{}: {violation}\n  in the final {content:?}", history.key),
        })?;
    }
    Ok(())
}

/// Whether the quorums guarantee that `later` has seen `earlier`.
fn precedes(earlier: &Operation, later: &Operation) -> bool {
    let is_strict = earlier.is_strict && later.is_strict;
    is_strict && earlier.cluster == later.cluster && earlier.ended < later.started
}

fn has_seen(operation: &Operation, write: &Operation) -> bool {
    let seen = operation.saw.as_ref().zip(write.slot);
    seen.is_some_and(|(content, slot)| content.slots.has(slot))
}

fn may_have_seen(operation: &Operation, write: &Operation) -> bool {
    match operation.status {
        Status::Acknowledged => has_seen(operation, write),
        Status::Pending | Status::Unknown => write.started < operation.ended,
        Status::Refused => false,
    }
}

impl View<'_> {
    /// The operations that may have affected the value.
    fn operations(&self) -> impl Iterator<Item = &Operation> {
        let until = self.reader.map_or(u64::MAX, |reader| reader.ended);
        let all = self.history.operations.iter();
        all.filter(move |it| it.started < until && it.status != Status::Refused)
    }

    fn includes(&self, write: &Operation) -> bool {
        write.slot.is_some_and(|slot| self.content.slots.has(slot))
    }

    /// Whether a put or remove with a timestamp from a wrong clock may have overwritten the result
    /// of an operation. If that write then loses a conflict, an older value replaces both.
    fn may_be_overruled(&self, operation: &Operation) -> bool {
        let future = self.circumstances.future;
        let is_ahead = |reset: &Operation| reset.ends_until.is_none_or(|until| until > future);
        let mut resets = self.operations().filter(|it| it.action.is_reset());
        self.history.reset_max > future
            && resets.any(|it| {
                !std::ptr::eq(it, operation) && is_ahead(it) && it.ended > operation.started
            })
    }

    fn is_due(&self, operation: &Operation) -> bool {
        if self.may_be_overruled(operation) {
            return false;
        }
        let Some(reader) = self.reader else {
            let removed = self.circumstances.removed_board;
            let is_at_risk = self.circumstances.is_card_damaged
                || removed.is_some_and(|board| board != operation.node || !operation.is_degraded);
            return operation.status == Status::Acknowledged
                && (operation.cards > 1 || !is_at_risk);
        };
        std::ptr::eq(operation, reader) || precedes(operation, reader)
    }

    fn check_writes(&self) -> Result<(), String> {
        for index in &self.history.slots {
            let write = &self.history.operations[*index];
            if !self.includes(write) {
                let is_hidden = Some(write.kind) < self.content.kind;
                // A value that is created concurrently takes the place of a plain one.
                let is_replaced = write.action == Action::Put && self.content.kind.is_some();
                if self.is_due(write) && !is_hidden && !is_replaced && !self.may_be_ended(write) {
                    return Err(format!("an acknowledged write is lost: {write:?}"));
                }
            } else if write.status == Status::Refused {
                return Err(format!("a refused write was applied: {write:?}"));
            } else if let Some(reset) = self.operations().find(|it| self.has_ended(it, write)) {
                return Err(format!(
                    "a removed write is back: {write:?}\n  after {reset:?}"
                ));
            }
        }
        Ok(())
    }

    /// Whether a put or remove of the key may have ended a write.
    fn may_be_ended(&self, write: &Operation) -> bool {
        let reset_max = self.history.reset_max;
        let is_restamped = reset_max > self.circumstances.future;
        // A write that reached no store shared its commit with the put that ended it.
        let born = write.born.map_or(Stamp(0), |(earliest, _)| earliest);
        let resets = self.operations().filter(|it| it.action.is_reset());
        let mut others = resets.filter(|it| !std::ptr::eq(*it, write));
        others.any(|reset| match reset.ends_until {
            Some(until) if until > self.circumstances.future => true,
            _ if precedes(reset, write) => false,
            _ if born > self.circumstances.future => true,
            Some(until) if !is_restamped => born <= until,
            _ => born <= reset_max,
        })
    }

    /// Whether `reset` is a put or remove of the key that must have ended a write.
    fn has_ended(&self, reset: &Operation, write: &Operation) -> bool {
        let (Some(until), Some((_, born))) = (reset.ends_until, write.born) else {
            return false;
        };
        if std::ptr::eq(reset, write) || !self.is_due(reset) {
            return false;
        }
        let Circumstances { future, .. } = self.circumstances;
        let was_apart = self.circumstances.had_other_ring
            || self.circumstances.removed_board.is_some()
            || self.circumstances.is_restore_unnoticed;
        let is_collected = was_apart && self.history.dropped.iter().any(|it| *it >= until);
        let is_covered = born <= until && write.started < reset.ended;
        until.max(born) <= *future && !is_collected && (is_covered || precedes(write, reset))
    }

    fn check_name(&self, name: usize) -> Result<(), String> {
        let of_kind = || {
            let all = self.operations();
            all.filter(|it| Some(it.kind) == self.content.kind)
        };
        let writes = || of_kind().filter(|it| it.action == Action::Write(name));
        let removals = || of_kind().filter(|it| it.action == Action::Discard(name));
        let included = || writes().filter(|it| self.includes(it));
        // As in `may_be_ended`: a put or remove from a wrong clock may end any later change.
        let is_ahead = |it: &Operation| it.ends_until > Some(self.circumstances.future);
        let is_reliable = !self
            .operations()
            .any(|it| it.action.is_reset() && is_ahead(it));
        let is_gone = |write: &Operation| {
            let others = included().filter(|it| it.slot != write.slot);
            let mut later = removals()
                .filter(|it| is_reliable && self.is_due(it))
                .chain(others);
            later.any(|it| has_seen(it, write))
        };
        let may_be_gone = |write: &Operation| {
            let ended = writes().filter(|it| !self.includes(it) && self.may_be_ended(it));
            removals().chain(ended).any(|it| may_have_seen(it, write))
        };
        let text = NAMES[name];
        match self.content.names.get(&name) {
            Some(shown) => {
                let mut candidates = included().filter(|it| shown.is_none() || it.slot == *shown);
                match candidates.any(|write| !is_gone(write)) {
                    true => Ok(()),
                    false => Err(format!("{text} is back after a removal or a later write")),
                }
            }
            None if self.content.kind == Some(Kind::Counter) => Ok(()),
            None => match included().find(|write| !may_be_gone(write)) {
                Some(write) => Err(format!("{text} is lost, though no removal saw {write:?}")),
                None => Ok(()),
            },
        }
    }
}
