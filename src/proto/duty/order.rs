//! Which board comes first, as every board finds by itself.

use super::run::{Of, Subject};
use super::{Duties, On, Ring, TOLD_MAX, When};
use roundel_base::id::Id;
use roundel_base::time::Now;
use roundel_wire::peer::duty as wire;

/// Boards of an order that are kept: some of them may have refused.
const ORDER_MAX: usize = 8;

impl Duties {
    /// The boards that are there, by SHA-256(name ‖ id), so that duties are spread over them.
    pub(super) fn ranked(&self, name: &str, when: &When) -> Vec<Id> {
        ranked(name, self.boards.keys().filter(|id| self.can_run(id, when)))
    }

    /// A board without protocol 5 cannot read the newer kinds of definitions.
    pub(super) fn can_run(&self, id: &Id, when: &When) -> bool {
        let is_released = matches!(
            when,
            When::After { .. } | When::At { .. } | When::Touched { .. } | When::Event(_)
        );
        is_released || !self.outdated.contains(id)
    }

    /// The boards that may run this, the one that does first. `told`: those who know of it; nobody:
    /// all do. A board that `believes` takes it from whoever told them that they are there.
    pub(super) fn order(
        &self,
        subject: &Subject,
        told: &[Id],
        believes: bool,
        ring: &mut dyn Ring,
    ) -> Vec<Id> {
        if subject.of == Of::Delay {
            let boards = self.boards.keys().filter(|id| !self.outdated.contains(id));
            return ranked(&subject.name, boards);
        }
        let Some(defined) = self.defined.get(&subject.name) else {
            return Vec::new();
        };
        let is_there = |id: &Id| match told.contains(id) {
            _ if !self.can_run(id, &defined.duty.when) => false,
            true => believes || self.boards.contains_key(id),
            false => told.is_empty() && self.boards.contains_key(id),
        };
        let mut order = match (defined.duty.on, &subject.of) {
            (On::Board(id), _) => vec![id],
            (On::Each, _) | (On::One, Of::Own(_)) => vec![self.me],
            (On::One, Of::Key(key) | Of::Change(key, _)) => ring.copies(key),
            (On::One, Of::Timer | Of::Delay | Of::Event { .. }) => defined.order.clone(),
        };
        order.retain(is_there);
        if order.is_empty() && defined.duty.on == On::One && subject.key().is_some() {
            // None of its copies is there, or can run it.
            order = match told {
                [] => defined.order.clone(),
                told => ranked(&subject.name, told.iter()),
            };
            order.retain(is_there);
        }
        order
    }

    /// This board runs the timer.
    pub(super) fn is_first(&self, name: &str) -> bool {
        let Some(defined) = self.defined.get(name) else {
            return false;
        };
        match defined.duty.on {
            On::Board(id) => id == self.me && self.boards.contains_key(&id),
            On::Each => self.boards.contains_key(&self.me),
            On::One => defined.order.first() == Some(&self.me),
        }
    }

    /// Boards came or went: whoever has come to be among the first three is told how far timers
    /// are, by the first of those who knew it.
    pub(super) fn put_in_order(&mut self, now: Now, gone: &[Id]) {
        let names: Vec<String> = self.defined.keys().cloned().collect();
        let mut told: Vec<(Id, wire::Count)> = Vec::new();
        for name in names {
            let order = self.ranked(&name, &self.defined[&name].duty.when);
            let Some(defined) = self.defined.get_mut(&name) else {
                continue;
            };
            let before = std::mem::replace(&mut defined.order, order);
            if defined.duty.on != On::One || !defined.is_timer() {
                continue;
            }
            let knew = before.into_iter().take(TOLD_MAX);
            let knew: Vec<Id> = knew.filter(|id| !gone.contains(id)).collect();
            if knew.first().is_some_and(|id| *id != self.me) {
                continue;
            }
            let new = defined.order.iter().take(TOLD_MAX);
            let new = new.filter(|id| **id != self.me && !knew.contains(id));
            let Some(count) = defined.count.told(now, &name, defined.version) else {
                continue;
            };
            told.extend(new.map(|id| (*id, count.clone())));
        }
        told.sort_by_key(|(id, _)| *id);
        for counts in told.chunk_by(|(one, _), (other, _)| one == other) {
            let to = counts[0].0;
            let counts = counts.iter().map(|(_, count)| count.clone()).collect();
            self.send(to, wire::Duty::Counts(counts));
        }
    }
}

fn ranked<'a>(name: &str, boards: impl Iterator<Item = &'a Id>) -> Vec<Id> {
    let rank = |id: &Id| Id::of(&[name.as_bytes(), id.as_bytes()].concat());
    let mut boards: Vec<(Id, Id)> = boards.map(|id| (rank(id), *id)).collect();
    boards.sort_unstable();
    boards.truncate(ORDER_MAX);
    boards.into_iter().map(|(_, id)| id).collect()
}
