//! The causes of trigger runs: keys and files that are written, keys that expire, and events.
//!
//! The board that sees a change notifies the first boards of the run's order (`order.rs`). The
//! first of them runs the trigger, and the others stand by in case it fails. `hops` counts the runs
//! that led to a change, so that triggers which fire each other stop at `HOPS_MAX`.

use std::collections::BTreeSet;
use std::time::Duration;

use super::run::{RunKey, RunKind, RunRequest};
use super::{HOPS_MAX, MisfireReason, NOTIFIED_MAX, On, Output, Ring, Scheduler, Wake, When};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::object::{self, ObjectName};
use roundel_base::program::firing::{Cause, Change};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::schedule as wire;

/// The longest time that a writing client waits for the notified boards to acknowledge.
const NOTIFY_TIMEOUT: Duration = Duration::from_millis(200);
/// The prefix of the names of events that every board sees.
const SHARED_EVENTS: &str = "node_";

/// A write whose client waits for the notifications to be acknowledged.
#[derive(Debug)]
pub(super) struct PendingWrite {
    call: CallId,
    /// The boards that have not acknowledged.
    boards: BTreeSet<Id>,
}

/// A trigger that waits for a key.
struct Listener {
    name: String,
    /// The trigger runs for every change.
    each: bool,
}

impl Scheduler {
    /// Handles a write on this board. The client gets its reply once the other boards are notified.
    pub fn handle_touched(
        &mut self,
        now: Now,
        call: CallId,
        write: wire::KeyChange,
        ring: &mut dyn Ring,
    ) {
        self.notify_boards(now, Some(call), &write, None, ring);
    }

    /// Like [`Scheduler::handle_touched`] for a put, with the value for triggers with `each`.
    pub fn handle_wrote(
        &mut self,
        now: Now,
        call: CallId,
        (write, value): (wire::KeyChange, Value),
        ring: &mut dyn Ring,
    ) {
        let change = Change::Written(value);
        self.notify_boards(now, Some(call), &write, Some(&change), ring);
    }

    /// Handles this board's removal of a key whose lease ran out.
    pub fn handle_expired(&mut self, now: Now, key: Key, version: Version, ring: &mut dyn Ring) {
        self.notify_boards(
            now,
            None,
            &removal(key, version),
            Some(&Change::Expired),
            ring,
        );
    }

    /// Handles this board's removal of a key for a client that does not wait for the triggers.
    pub fn handle_removed(&mut self, now: Now, key: Key, version: Version, ring: &mut dyn Ring) {
        self.notify_boards(now, None, &removal(key, version), None, ring);
    }

    /// Notifies the boards that may have to run a trigger for a change. `call` waits for them.
    fn notify_boards(
        &mut self,
        now: Now,
        call: Option<CallId>,
        write: &wire::KeyChange,
        change: Option<&Change>,
        ring: &mut dyn Ring,
    ) {
        let mut boards = BTreeSet::new();
        for Listener { name, .. } in self.listeners(&write.key, change) {
            match write.hops < HOPS_MAX {
                true => boards.extend(self.boards_to_notify(&name, &write.key, ring)),
                false => self.skip(&name, Some(MisfireReason::Circle)),
            }
        }
        let notified: Vec<Id> = boards.iter().copied().collect();
        let is_mine = boards.remove(&self.me);
        let number = self.next_number();
        for id in &boards {
            let (write, notified) = (write.clone(), notified.clone());
            let message = match change.cloned() {
                Some(change) => wire::ScheduleMessage::Changed {
                    number,
                    touch: write,
                    change,
                    told: notified,
                },
                None => wire::ScheduleMessage::Touched {
                    number,
                    touch: write,
                    told: notified,
                },
            };
            self.send(*id, message);
        }
        if let Some(call) = call {
            self.reply_when_acked(now, call, number, boards);
        }
        if is_mine {
            self.on_key_change(now, write, change, &notified, ring);
        }
    }

    /// Replies to a call once these boards have acknowledged the message with this number.
    pub(super) fn reply_when_acked(
        &mut self,
        now: Now,
        call: CallId,
        number: u64,
        boards: BTreeSet<Id>,
    ) {
        if boards.is_empty() {
            return self.out.push_back(Output::Answer(call));
        }
        self.pending_writes
            .insert(number, PendingWrite { call, boards });
        let until = now.time + NOTIFY_TIMEOUT;
        self.wakes.insert((until, Wake::WriteTimeout(number)));
    }

    /// Handles an event that occurred on this board.
    pub fn handle_raised(
        &mut self,
        now: Now,
        event: &str,
        board: Option<Id>,
        hops: u8,
        ring: &mut dyn Ring,
    ) {
        let waits = |when: &When| matches!(when, When::Event(name) if name == event);
        let names = self.rules.iter().filter(|(_, it)| waits(&it.schedule.when));
        let names: Vec<(String, On)> = names
            .map(|(name, it)| (name.clone(), it.schedule.on))
            .collect();
        for (name, on) in names {
            if hops >= HOPS_MAX {
                self.skip(&name, Some(MisfireReason::Circle));
                continue;
            }
            let number = self.next_number();
            let shared = board.filter(|_| event.starts_with(SHARED_EVENTS) && on == On::One);
            let run_kind = match shared {
                Some(board) => RunKind::Event {
                    event: event.to_owned(),
                    board,
                },
                None => RunKind::Own(number),
            };
            let cause = Cause::Event {
                name: event.to_owned(),
                board,
                number,
            };
            let request = RunRequest {
                // A board does not see itself come or go.
                excluded: shared.into_iter().collect(),
                ..RunRequest::new(cause, hops, now.time)
            };
            let run_key = RunKey {
                name,
                kind: run_kind,
            };
            let mut order = self.order(&run_key, &[], false, ring);
            order.retain(|id| !request.excluded.contains(id));
            // A board that has just started sees all others come online, although they were there
            // before.
            let is_relevant = shared.is_none() || self.is_settled(now);
            if is_relevant && order.iter().take(NOTIFIED_MAX).any(|id| *id == self.me) {
                self.enqueue(now, run_key, request, ring);
            }
        }
    }

    /// Handles an existing key that this board must sweep, because the trigger is new or this board
    /// has become the key's primary.
    pub fn handle_swept(
        &mut self,
        now: Now,
        name: &str,
        (key, version): (Key, Version),
        ring: &mut dyn Ring,
    ) {
        let run_key = RunKey {
            name: name.to_owned(),
            kind: RunKind::Key(key.clone()),
        };
        let request = RunRequest {
            is_quiet: true,
            is_assigned: true,
            ..RunRequest::new(Cause::Sweep { key, version }, 0, now.time)
        };
        if self.runs.get(&run_key).is_none_or(|run| run.is_idle()) {
            self.enqueue(now, run_key, request, ring);
        }
    }

    /// Queues the triggers for a change of a key that this board was notified of.
    pub(super) fn on_key_change(
        &mut self,
        now: Now,
        write: &wire::KeyChange,
        change: Option<&Change>,
        notified: &[Id],
        ring: &mut dyn Ring,
    ) {
        let change = change.or(write.removed.then_some(&Change::Removed));
        for Listener { name, each } in self.listeners(&write.key, change) {
            let (key, version) = (write.key.clone(), write.version);
            // A board that does not know the trigger yet sends no value, so the newest one is read.
            let cause = match change.cloned() {
                Some(change) if each => Cause::Changed {
                    key,
                    version,
                    change,
                },
                Some(Change::Expired) => Cause::Expired { key, version },
                Some(Change::Removed) => Cause::Removed { key, version },
                Some(Change::Written(_)) | None => Cause::Written { key, version },
            };
            let run_key = RunKey::for_cause(&name, &cause);
            let order = self.order(&run_key, notified, true, ring);
            if order.iter().take(NOTIFIED_MAX).any(|id| *id == self.me) {
                let request = RunRequest {
                    notified: notified.to_vec(),
                    ..RunRequest::new(cause, write.hops, now.time)
                };
                self.enqueue(now, run_key, request, ring);
            }
        }
    }

    /// Returns the triggers that wait for this change of a key or a file.
    fn listeners(&self, key: &Key, change: Option<&Change>) -> Vec<Listener> {
        let file = object::key::object_name(key);
        let is_below = |prefix: &str| !key.is_own() && key.as_str().starts_with(prefix);
        let listeners = self.rules.iter().filter_map(|(name, rule)| {
            let (matches, each, expired) = match &rule.schedule.when {
                When::Touched { prefix, .. } => (is_below(prefix), false, false),
                When::Changed {
                    prefix,
                    each,
                    expired,
                    ..
                } => (is_below(prefix), *each, *expired),
                When::Object { bucket, prefix } => {
                    let is_watched = |it: &ObjectName| {
                        it.bucket().as_str() == bucket && it.key().starts_with(prefix)
                    };
                    (file.as_ref().is_some_and(is_watched), false, false)
                }
                _ => return None,
            };
            let is_wanted = expired || change != Some(&Change::Expired);
            (matches && is_wanted).then(|| Listener {
                name: name.clone(),
                each,
            })
        });
        listeners.collect()
    }

    /// Returns the boards that must be notified of a write.
    fn boards_to_notify(&self, name: &str, key: &Key, ring: &mut dyn Ring) -> Vec<Id> {
        if (self.rules.get(name)).is_some_and(|it| it.schedule.on == On::Each) {
            return self.boards.keys().copied().collect();
        }
        let run_key = RunKey {
            name: name.to_owned(),
            kind: RunKind::Key(key.clone()),
        };
        let mut order = self.order(&run_key, &[], false, ring);
        order.truncate(NOTIFIED_MAX);
        order
    }

    /// Stops waiting for a board that has acknowledged a write or gone offline.
    pub(super) fn on_write_ack(&mut self, number: u64, board: &Id) {
        if let Some(pending) = self.pending_writes.get_mut(&number) {
            pending.boards.remove(board);
            if pending.boards.is_empty() {
                self.reply_to_write(number);
            }
        }
    }

    pub(super) fn reply_to_write(&mut self, number: u64) {
        if let Some(pending) = self.pending_writes.remove(&number) {
            self.out.push_back(Output::Answer(pending.call));
        }
    }
}

fn removal(key: Key, version: Version) -> wire::KeyChange {
    wire::KeyChange {
        key,
        version,
        removed: true,
        hops: 0,
    }
}
