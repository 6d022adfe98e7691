//! Restores one or all SD cards from a backup, and checks a board's claim that it is safe to
//! unplug.

use std::time::Duration;

use roundel_base::id::Id;

use crate::checker::Placements;
use crate::fault::Fault;
use crate::model::Model;
use crate::node::{Card, Power};
use crate::rng::SimRng;
use crate::world::{SimEvent, World};

/// Time within which all boards notice that one was damaged. Failure detection takes a few seconds,
/// and a process may be paused meanwhile.
const NOTICED_WITHIN: Duration = Duration::from_secs(20);

/// One in this many worlds restores all of its SD cards.
const WORLDS_PER_BACKUP: u64 = 4;

/// Copies of all SD cards, with the simulator's state at that moment.
pub struct Backup {
    cards: Vec<(Card, bool)>,
    model: Model,
    lost: Vec<Id>,
    damaged: Option<(usize, bool)>,
    confirmed: bool,
}

impl World {
    /// Schedules the backup and the restore of a random SD card, or of all cards.
    pub fn plan_restore(&mut self, seed: u64) {
        let mut rng = SimRng::new(!seed);
        let node = rng.below(self.faults.nodes);
        let copied = rng.between(11, 100);
        let restored = copied + rng.between(1, 80);
        let theft = self.keying.plan.as_ref().and_then(|plan| plan.theft);
        let faults = match seed.is_multiple_of(WORLDS_PER_BACKUP) && theft.is_none() {
            true => [Fault::CopyAll, Fault::PutAllBack],
            false => [Fault::Copy(node), Fault::PutBack(node)],
        };
        for (at, fault) in [copied, restored].into_iter().zip(faults) {
            self.schedule(Duration::from_secs(at), SimEvent::FollowUp(fault));
        }
        self.checks_unplug = true;
    }

    /// Backs up an SD card. The copy of a running board's card holds only what was durable.
    pub fn back_up_card(&mut self, node: usize) {
        let mut card = self.nodes[node].card.clone();
        card.disk.cut_power(&mut self.rng);
        self.card_backup = Some((node, card));
    }

    /// Backs up all SD cards at the same moment.
    pub fn back_up_all(&mut self) {
        let mut cards = Vec::new();
        for node in &self.nodes {
            let mut card = node.card.clone();
            card.disk.cut_power(&mut self.rng);
            card.keyring = card.keyring.without_acks();
            cards.push((card, node.retired));
        }
        self.backup = Some(Backup {
            cards,
            model: self.model.snapshot(),
            lost: self.lost.clone(),
            damaged: self.damaged,
            confirmed: self.keying.confirmed,
        });
    }

    /// Restores all SD cards. Writes after the backup are lost, and all earlier ones must be
    /// present.
    pub fn restore_all(&mut self) {
        let Some(backup) = self.backup.take() else {
            return;
        };
        for index in 0..self.nodes.len() {
            self.stop(index, Power::Off);
        }
        self.model = backup.model;
        self.lost = backup.lost;
        self.damaged = backup.damaged;
        self.keying.confirmed = backup.confirmed;
        self.placements = Placements::default();
        self.last_data_loss = self.now;
        for (index, (card, retired)) in backup.cards.into_iter().enumerate() {
            self.nodes[index].insert_card(card, self.mutant);
            self.nodes[index].retired = retired;
            self.follow_up((200, 20_000), Fault::Start(index));
        }
    }

    pub fn restore_card(&mut self, node: usize) {
        let is_ours =
            |(of, card): &(usize, Card)| *of == node && card.id() == self.nodes[node].card.id();
        let is_alone = self.damaged.is_none() && self.nodes[node].is_up();
        let copy = self
            .card_backup
            .take()
            .filter(|copy| is_alone && is_ours(copy));
        let Some((_, mut card)) = copy else {
            return;
        };
        if !self.may_be_damaged(node) {
            return;
        }
        self.damaged = Some((node, true));
        self.last_data_loss = self.now;
        self.stop(node, Power::Off);
        card.may_lack_key = true;
        self.nodes[node].insert_card(card, self.mutant);
        self.follow_up((200, 20_000), Fault::Start(node));
    }

    /// Checks that a board that reports itself safe to unplug is not the only one to store an
    /// acknowledged value.
    pub fn check_safe_to_unplug(&mut self) -> Result<(), String> {
        let up = self.up();
        let recently = self.now.since(self.last_data_loss) < NOTICED_WITHIN;
        let Some(index) = self.check_rng.pick(&up).filter(|_| !recently) else {
            return Ok(());
        };
        let is_paused = self.nodes[index].paused_until + NOTICED_WITHIN > self.now;
        let is_safe = |it: roundel_base::call::Overview| it.health.risk.is_none();
        if is_paused || !self.overview(index).is_some_and(is_safe) {
            return Ok(());
        }
        for number in 0..self.model.keys() {
            let expected = self.model.expected(number);
            let Some(expected) = expected.filter(|it| it.is_put && !it.may_be_removed) else {
                continue;
            };
            let key = Model::key(number);
            let own = self
                .nodes
                .iter()
                .enumerate()
                .filter(|(_, node)| !node.thief);
            let mut others = own.filter(|(other, _)| *other != index);
            if !others.any(|(_, node)| node.satisfies(&key, &expected)) {
                return Err(format!(
                    "board {index} calls itself safe to unplug, and alone has {key}"
                ));
            }
        }
        Ok(())
    }
}
