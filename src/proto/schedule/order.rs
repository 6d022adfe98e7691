//! The order in which boards take a run. Every board computes it independently.

use super::run::{RunKey, RunKind};
use super::{NOTIFIED_MAX, On, Ring, Scheduler};
use roundel_base::id::Id;
use roundel_base::time::Now;
use roundel_wire::peer::schedule as wire;

/// The number of boards in an order. Several are needed, since some may refuse a run.
const ORDER_MAX: usize = 8;

impl Scheduler {
    /// Ranks the online boards by SHA-256(name ‖ id), which spreads the rules over them.
    pub(super) fn ranked(&self, name: &str) -> Vec<Id> {
        ranked(name, self.boards.keys())
    }

    /// Returns the boards that may execute a run, the responsible one first. `notified` lists the
    /// boards that know of the run; if it is empty, all do. With `trusts_sender`, the listed boards
    /// are assumed to be online.
    pub(super) fn order(
        &self,
        run_key: &RunKey,
        notified: &[Id],
        trusts_sender: bool,
        ring: &mut dyn Ring,
    ) -> Vec<Id> {
        if run_key.kind == RunKind::Delay {
            return self.ranked(&run_key.name);
        }
        let Some(rule) = self.rules.get(&run_key.name) else {
            return Vec::new();
        };
        let is_online = |id: &Id| match notified.contains(id) {
            true => trusts_sender || self.boards.contains_key(id),
            false => notified.is_empty() && self.boards.contains_key(id),
        };
        let mut order = match (rule.schedule.on, &run_key.kind) {
            (On::Board(id), _) => vec![id],
            (On::Each, _) | (On::One, RunKind::Own(_)) => vec![self.me],
            (On::One, RunKind::Key(key) | RunKind::Change(key, _)) => ring.copies(key),
            (On::One, RunKind::Timer | RunKind::Delay | RunKind::Event { .. }) => {
                rule.order.clone()
            }
        };
        order.retain(is_online);
        if order.is_empty() && rule.schedule.on == On::One && run_key.key().is_some() {
            // None of the key's replicas is online and able to run the rule.
            order = match notified {
                [] => rule.order.clone(),
                notified => ranked(&run_key.name, notified.iter()),
            };
            order.retain(is_online);
        }
        order
    }

    /// Whether this board is responsible for firing the timer.
    pub(super) fn is_first(&self, name: &str) -> bool {
        let Some(rule) = self.rules.get(name) else {
            return false;
        };
        match rule.schedule.on {
            On::Board(id) => id == self.me && self.boards.contains_key(&id),
            On::Each => self.boards.contains_key(&self.me),
            On::One => rule.order.first() == Some(&self.me),
        }
    }

    /// Recomputes the orders after boards came or went. Boards that moved up into the first three
    /// are sent the timers' progress by the first board that already had it.
    pub(super) fn update_order(&mut self, now: Now, lost: &[Id]) {
        let names: Vec<String> = self.rules.keys().cloned().collect();
        let mut notified: Vec<(Id, wire::TimerProgress)> = Vec::new();
        for name in names {
            let order = self.ranked(&name);
            let Some(rule) = self.rules.get_mut(&name) else {
                continue;
            };
            let before = std::mem::replace(&mut rule.order, order);
            if rule.schedule.on != On::One || !rule.is_timer() {
                continue;
            }
            let informed = before.into_iter().take(NOTIFIED_MAX);
            let informed: Vec<Id> = informed.filter(|id| !lost.contains(id)).collect();
            if informed.first().is_some_and(|id| *id != self.me) {
                continue;
            }
            let new = rule.order.iter().take(NOTIFIED_MAX);
            let new = new.filter(|id| **id != self.me && !informed.contains(id));
            let Some(progress) = rule.countdown.progress(now, &name, rule.version) else {
                continue;
            };
            notified.extend(new.map(|id| (*id, progress.clone())));
        }
        notified.sort_by_key(|(id, _)| *id);
        for counts in notified.chunk_by(|(one, _), (other, _)| one == other) {
            let to = counts[0].0;
            let counts = counts
                .iter()
                .map(|(_, progress)| progress.clone())
                .collect();
            self.send(to, wire::ScheduleMessage::Counts(counts));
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
