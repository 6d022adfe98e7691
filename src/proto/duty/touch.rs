//! The causes of trigger runs: keys that clients and scripts write, keys that expire, and events.

use std::collections::BTreeSet;
use std::time::Duration;

use super::run::{Of, Subject, Wish};
use super::{Duties, HOPS_MAX, Mishap, On, Output, Ring, TOLD_MAX, Wake, When};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::program::occasion::{Cause, Change};
use roundel_base::time::Now;
use roundel_base::version::Version;
use roundel_wire::peer::duty as wire;

/// A client that writes waits no longer for the boards that are to hear of it.
const TOUCH_TIME: Duration = Duration::from_millis(200);
/// Begins the names of events that every board sees.
const SHARED_EVENTS: &str = "node_";

/// A write whose client waits.
#[derive(Debug)]
pub(super) struct Waiting {
    call: CallId,
    /// These have not heard.
    boards: BTreeSet<Id>,
}

/// A trigger that waits for a key.
struct Listener {
    name: String,
    /// The trigger runs for every change.
    each: bool,
}

impl Duties {
    /// This board has taken a write, and answers its client once the others have heard.
    pub fn handle_touched(
        &mut self,
        now: Now,
        call: CallId,
        touch: wire::Touch,
        ring: &mut dyn Ring,
    ) {
        self.spread(now, Some(call), &touch, None, ring);
    }

    /// Like [`Duties::handle_touched`] for a put, with the value for triggers with `each`.
    pub fn handle_wrote(
        &mut self,
        now: Now,
        call: CallId,
        (touch, value): (wire::Touch, Value),
        ring: &mut dyn Ring,
    ) {
        let change = Change::Written(value);
        self.spread(now, Some(call), &touch, Some(&change), ring);
    }

    /// This board has removed a key whose lease ran out.
    pub fn handle_expired(&mut self, now: Now, key: Key, version: Version, ring: &mut dyn Ring) {
        let touch = wire::Touch {
            key,
            version,
            removed: true,
            hops: 0,
        };
        self.spread(now, None, &touch, Some(&Change::Expired), ring);
    }

    /// Tells the boards that may have to run a trigger for a change. `call` waits for them.
    fn spread(
        &mut self,
        now: Now,
        call: Option<CallId>,
        touch: &wire::Touch,
        change: Option<&Change>,
        ring: &mut dyn Ring,
    ) {
        let mut boards = BTreeSet::new();
        for Listener { name, .. } in self.listeners(&touch.key, change) {
            match touch.hops < HOPS_MAX {
                true => boards.extend(self.concerned(&name, &touch.key, ring)),
                false => self.skip(&name, Some(Mishap::Circle)),
            }
        }
        let told: Vec<Id> = boards.iter().copied().collect();
        let is_mine = boards.remove(&self.me);
        let number = self.draw();
        for id in &boards {
            let (touch, told) = (touch.clone(), told.clone());
            let message = match change.filter(|_| !self.outdated.contains(id)).cloned() {
                Some(change) => wire::Duty::Changed {
                    number,
                    touch,
                    change,
                    told,
                },
                None => wire::Duty::Touched {
                    number,
                    touch,
                    told,
                },
            };
            self.send(*id, message);
        }
        if let Some(call) = call {
            self.answer_when_heard(now, call, number, boards);
        }
        if is_mine {
            self.touched(now, touch, change, &told, ring);
        }
    }

    /// Answers a call once these boards have acknowledged the message with this number.
    pub(super) fn answer_when_heard(
        &mut self,
        now: Now,
        call: CallId,
        number: u64,
        boards: BTreeSet<Id>,
    ) {
        if boards.is_empty() {
            return self.out.push_back(Output::Answer(call));
        }
        self.touches.insert(number, Waiting { call, boards });
        let until = now.time + TOUCH_TIME;
        self.wakes.insert((until, Wake::Touch(number)));
    }

    /// Something has happened on this board.
    pub fn handle_raised(
        &mut self,
        now: Now,
        event: &str,
        board: Option<Id>,
        hops: u8,
        ring: &mut dyn Ring,
    ) {
        let waits = |when: &When| matches!(when, When::Event(name) if name == event);
        let names = self.defined.iter().filter(|(_, it)| waits(&it.duty.when));
        let names: Vec<(String, On)> = names.map(|(name, it)| (name.clone(), it.duty.on)).collect();
        for (name, on) in names {
            if hops >= HOPS_MAX {
                self.skip(&name, Some(Mishap::Circle));
                continue;
            }
            let number = self.draw();
            let shared = board.filter(|_| event.starts_with(SHARED_EVENTS) && on == On::One);
            let of = match shared {
                Some(board) => Of::Event {
                    event: event.to_owned(),
                    board,
                },
                None => Of::Own(number),
            };
            let cause = Cause::Event {
                name: event.to_owned(),
                board,
                number,
            };
            let wish = Wish {
                // It does not see itself come or go.
                without: shared.into_iter().collect(),
                ..Wish::new(cause, hops, now.time)
            };
            let subject = Subject { name, of };
            let mut order = self.order(&subject, &[], false, ring);
            order.retain(|id| !wish.without.contains(id));
            // A board that has just started sees all others come, who were there before.
            let is_news = shared.is_none() || self.is_settled(now);
            if is_news && order.iter().take(TOLD_MAX).any(|id| *id == self.me) {
                self.want(now, subject, wish, ring);
            }
        }
    }

    /// A key is there, and this board has to see to it: the trigger is new, or the key's first copy
    /// has come to lie here.
    pub fn handle_swept(
        &mut self,
        now: Now,
        name: &str,
        (key, version): (Key, Version),
        ring: &mut dyn Ring,
    ) {
        let subject = Subject {
            name: name.to_owned(),
            of: Of::Key(key.clone()),
        };
        let wish = Wish {
            is_quiet: true,
            is_assigned: true,
            ..Wish::new(Cause::Sweep { key, version }, 0, now.time)
        };
        if self.runs.get(&subject).is_none_or(|run| run.is_idle()) {
            self.want(now, subject, wish, ring);
        }
    }

    /// A key has changed, and this board is to know.
    pub(super) fn touched(
        &mut self,
        now: Now,
        touch: &wire::Touch,
        change: Option<&Change>,
        told: &[Id],
        ring: &mut dyn Ring,
    ) {
        let change = change.or(touch.removed.then_some(&Change::Removed));
        for Listener { name, each } in self.listeners(&touch.key, change) {
            let (key, version) = (touch.key.clone(), touch.version);
            // A board that does not know the trigger yet sends no value: the newest one is read.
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
            let subject = Subject::of(&name, &cause);
            let order = self.order(&subject, told, true, ring);
            if order.iter().take(TOLD_MAX).any(|id| *id == self.me) {
                let wish = Wish {
                    told: told.to_vec(),
                    ..Wish::new(cause, touch.hops, now.time)
                };
                self.want(now, subject, wish, ring);
            }
        }
    }

    /// The triggers that wait for this change of a key.
    fn listeners(&self, key: &Key, change: Option<&Change>) -> Vec<Listener> {
        let listeners = self.defined.iter().filter_map(|(name, defined)| {
            let (prefix, each, expired) = match &defined.duty.when {
                When::Touched { prefix, .. } => (prefix, false, false),
                When::Changed {
                    prefix,
                    each,
                    expired,
                    ..
                } => (prefix, *each, *expired),
                _ => return None,
            };
            let is_wanted = expired || change != Some(&Change::Expired);
            (is_wanted && key.as_str().starts_with(prefix)).then(|| Listener {
                name: name.clone(),
                each,
            })
        });
        listeners.collect()
    }

    /// The boards that are to hear of a write.
    fn concerned(&self, name: &str, key: &Key, ring: &mut dyn Ring) -> Vec<Id> {
        if let Some(defined) = self.defined.get(name).filter(|it| it.duty.on == On::Each) {
            let boards = self.boards.keys().copied();
            return boards
                .filter(|id| self.can_run(id, &defined.duty.when))
                .collect();
        }
        let subject = Subject {
            name: name.to_owned(),
            of: Of::Key(key.clone()),
        };
        let mut order = self.order(&subject, &[], false, ring);
        order.truncate(TOLD_MAX);
        order
    }

    /// A board has heard of a write, or is gone.
    pub(super) fn touch_heard(&mut self, number: u64, board: &Id) {
        if let Some(waiting) = self.touches.get_mut(&number) {
            waiting.boards.remove(board);
            if waiting.boards.is_empty() {
                self.answer_touch(number);
            }
        }
    }

    pub(super) fn answer_touch(&mut self, number: u64) {
        if let Some(waiting) = self.touches.remove(&number) {
            self.out.push_back(Output::Answer(waiting.call));
        }
    }
}
