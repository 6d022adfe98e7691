//! What sets triggers off: keys that clients and scripts write, and events.

use std::collections::BTreeSet;
use std::time::Duration;

use super::run::{Of, Subject, Wish};
use super::{Duties, HOPS_MAX, Mishap, On, Output, Ring, TOLD_MAX, Wake, When};
use roundel_base::call::CallId;
use roundel_base::id::Id;
use roundel_base::item::Key;
use roundel_base::program::occasion::Cause;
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

impl Duties {
    /// This board has taken a write, and answers its client once the others have heard.
    pub fn handle_touched(
        &mut self,
        now: Now,
        call: CallId,
        touch: wire::Touch,
        ring: &mut dyn Ring,
    ) {
        let names = self.touched_by(&touch.key);
        if touch.hops >= HOPS_MAX {
            names
                .iter()
                .for_each(|name| self.skip(name, Some(Mishap::Circle)));
        }
        let mut boards = BTreeSet::new();
        for name in names.into_iter().filter(|_| touch.hops < HOPS_MAX) {
            boards.extend(self.concerned(&name, &touch.key, ring));
        }
        let told: Vec<Id> = boards.iter().copied().collect();
        let is_mine = boards.remove(&self.me);
        if boards.is_empty() {
            self.out.push_back(Output::Answer(call));
        } else {
            let number = self.draw();
            for id in &boards {
                let touched = wire::Duty::Touched {
                    number,
                    touch: touch.clone(),
                    told: told.clone(),
                };
                self.send(*id, touched);
            }
            self.touches.insert(number, Waiting { call, boards });
            let until = now.time + TOUCH_TIME;
            self.wakes.insert((until, Wake::Touch(number)));
        }
        if is_mine {
            self.touched(now, &touch, &told, ring);
        }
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
            let mut order = self.order(&subject, (&[], false), ring);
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

    /// A key was written, and this board is to know.
    pub(super) fn touched(
        &mut self,
        now: Now,
        touch: &wire::Touch,
        told: &[Id],
        ring: &mut dyn Ring,
    ) {
        for name in self.touched_by(&touch.key) {
            let subject = Subject {
                name,
                of: Of::Key(touch.key.clone()),
            };
            if !self.order(&subject, (told, true), ring).contains(&self.me) {
                continue;
            }
            let (key, version) = (touch.key.clone(), touch.version);
            let cause = match touch.removed {
                true => Cause::Removed { key, version },
                false => Cause::Written { key, version },
            };
            let wish = Wish {
                told: told.to_vec(),
                ..Wish::new(cause, touch.hops, now.time)
            };
            self.want(now, subject, wish, ring);
        }
    }

    /// The triggers that wait for a key.
    fn touched_by(&self, key: &Key) -> Vec<String> {
        let waits = |when: &When| match when {
            When::Touched { prefix, .. } => key.as_str().starts_with(prefix),
            _ => false,
        };
        let defined = self.defined.iter().filter(|(_, it)| waits(&it.duty.when));
        defined.map(|(name, _)| name.clone()).collect()
    }

    /// The boards that are to hear of a write.
    fn concerned(&self, name: &str, key: &Key, ring: &mut dyn Ring) -> Vec<Id> {
        if self
            .defined
            .get(name)
            .is_some_and(|it| it.duty.on == On::Each)
        {
            return self.boards.keys().copied().collect();
        }
        let subject = Subject {
            name: name.to_owned(),
            of: Of::Key(key.clone()),
        };
        let mut order = self.order(&subject, (&[], false), ring);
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
