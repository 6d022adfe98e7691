//! A stolen SD card. The board is revoked, and a copy of its card keeps running the unmodified
//! state machine with the old cluster key. It connects, announces itself, writes and removes boards
//! at will.
//!
//! The thief uses either the card itself or its keys under an unknown identity. An early theft
//! completes before the faults begin, so that the thief runs through all of them; a late theft
//! happens at quiescence. The thief starts only when all of the owner's boards know of the
//! revocation, since any other would accept it as the original board. In some worlds one board, the
//! *sleeper*, is offline meanwhile and restarts next to the thief. It may follow the thief, but
//! must rejoin without it.

use std::time::Duration;

use bytes::Bytes;
use roundel_base::call::{Call, Consistency};
use roundel_base::id::Id;
use roundel_base::item::Value;
use roundel_base::member::RingMode;

use crate::campaign;
use crate::checker;
use crate::fault::Fault;
use crate::key::{self, Step};
use crate::model::Model;
use crate::node::{Card, Power};
use crate::world::{SimEvent, World};

/// When a card is stolen.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Theft {
    Early,
    Late,
}

/// The progress of a theft.
#[derive(Default)]
pub enum Thief {
    /// Nothing is stolen.
    #[default]
    None,
    /// The card is stolen, and not every board knows of the revocation yet.
    Stolen(Box<Card>),
    /// The thief's board has started.
    Running,
}

/// Interval between the steps of a theft, and between the thief's actions.
const STEP: (Duration, Duration) = (Duration::from_millis(500), Duration::from_secs(4));
/// Time allowed until a revoked board is out of every roster.
const REMOVED_WITHIN: Duration = Duration::from_secs(60);
/// Time allowed until all values are fully replicated.
const REPLICATED_WITHIN: Duration = Duration::from_secs(60);
/// Time that the thief runs before the sleeper restarts, and that the two then spend together.
const WITH_THIEF: (Duration, Duration) = (Duration::from_secs(2), Duration::from_secs(30));
/// A value that no client ever puts.
const THIEF_VALUE: &str = "\"stolen\"";

impl World {
    /// Performs the next step of an early theft, or the thief's next action.
    pub fn thief_step(&mut self) {
        match std::mem::take(&mut self.keying.thief) {
            Thief::None => self.try_steal(),
            Thief::Stolen(card) => match self.all_have_revoked(&card) {
                true => self.start_thief(*card),
                false => {
                    let id = card.id();
                    self.keying.thief = Thief::Stolen(card);
                    self.revoke(id);
                }
            },
            Thief::Running => {
                self.keying.thief = Thief::Running;
                self.thief_acts();
            }
        }
        let wait = self.keying.rng.duration(STEP);
        self.schedule(wait, SimEvent::Key(Step::Thief));
    }

    /// Steals a card if all boards are in one ring. It does not if another board may lose its
    /// replicas too, or if the board is alone and has the only ones.
    fn try_steal(&mut self) {
        if let Some((_, is_permanent)) = self.damaged
            && is_permanent
        {
            return;
        }
        if self.up().len() < 2 || checker::check_one_ring(self).is_err() {
            return;
        }
        let victim = match self.damaged {
            Some((node, _)) => Some(node).filter(|node| self.nodes[*node].is_up()),
            None => self.any_up(),
        };
        if let Some(victim) = victim {
            self.steal(victim);
        }
    }

    fn steal(&mut self, victim: usize) {
        self.log(|| format!("the card of {victim} is stolen"));
        self.stop(victim, Power::Off);
        self.damaged = Some((victim, true));
        let node = &mut self.nodes[victim];
        node.retired = true;
        let mut card = node.card.clone();
        card.keyring = card.keyring.without_acks();
        self.keying.thief = Thief::Stolen(Box::new(card));
    }

    fn revoke(&mut self, id: Id) {
        if let Some(node) = self.any_up() {
            self.keying.stats.revoked += 1;
            self.send_key_call(node, Call::Rotate { without: Some(id) });
        }
    }

    /// Whether all of the owner's boards that ever ran have persisted the revocation, and sign with
    /// a key that the stolen card lacks.
    fn all_have_revoked(&self, stolen: &Card) -> bool {
        let id = stolen.id();
        let own = self.nodes.iter().enumerate().filter(|(index, node)| {
            !node.retired && !node.thief && self.keying.sleeper != Some(*index)
        });
        let mut files = own.map(|(_, node)| &node.card.keyring);
        files.all(|file| {
            let replaced = !file.current_key_is_in(&stolen.keyring);
            file.stored.is_none() || (file.has_revoked(&id) && replaced)
        })
    }

    fn start_thief(&mut self, mut card: Card) {
        if self.keying.rng.coin() {
            // Use the card's keys under a new identity, which is not revoked.
            let keyring = std::mem::take(&mut card.keyring);
            card = self.fresh_card();
            card.given = None;
            card.keyring = keyring;
        }
        self.log(|| format!("the thief is {}", card.id()));
        self.keying.stats.thieves += 1;
        let spare = self.nodes.len() - 1;
        card.pairs = false;
        self.nodes[spare].insert_card(card, self.mutant);
        self.nodes[spare].retired = false;
        self.nodes[spare].thief = true;
        self.start(spare);
        self.keying.thief = Thief::Running;
    }

    fn thief_acts(&mut self) {
        let spare = self.nodes.len() - 1;
        if !self.nodes[spare].is_up() {
            return self.start(spare);
        }
        self.thief_claims(spare);
        if self.keying.sleeper.is_some() {
            // Leave the items alone: the sleeper would replicate the thief's writes.
            self.call(spare, Call::Rotate { without: None }, None);
            return;
        }
        let key = Model::key(self.keying.rng.below(self.model.keys()));
        let consistency = Consistency::One;
        let other = self.any_up().map(|node| self.nodes[node].card.id());
        let call = match (self.keying.rng.below(10), other) {
            (0..5, _) => Call::Put {
                key,
                value: Value::Json(Bytes::from_static(THIEF_VALUE.as_bytes())),
                consistency,
                ttl_s: None,
            },
            (5..7, _) => Call::Remove { key, consistency },
            (7, Some(id)) => Call::Forget { id },
            (8, without) => Call::Rotate { without },
            _ => return self.stop(spare, Power::On),
        };
        self.log(|| format!("the thief asks itself: {call:?}"));
        self.call(spare, call, None);
    }

    /// A theft at quiescence: the board is revoked, is out of the rosters within a minute, and then
    /// starts as the thief.
    pub fn steal_late(&mut self) {
        let plan = self.keying.plan.as_ref();
        if plan.and_then(|plan| plan.theft) != Some(Theft::Late) {
            return;
        }
        // Rings that have just merged have values with a single replica.
        let start = self.now;
        campaign::wait(self, start + REPLICATED_WITHIN, |world| {
            checker::check_placed(world)?;
            checker::check_indexed(world)
        });
        self.try_steal();
        let Thief::Stolen(card) = &self.keying.thief else {
            return;
        };
        let card = card.clone();
        let id = card.id();
        self.put_to_sleep();
        self.revoke(id);
        let start = self.now;
        campaign::wait(self, start + REMOVED_WITHIN, |world| {
            check_removed(world, &id)?;
            checker::check_one_ring(world)?;
            match world.all_have_revoked(&card) {
                true => Ok(()),
                false => Err("not everybody keeps that the board is revoked".into()),
            }
        });
        self.thief_step();
        if let Some(sleeper) = self.keying.sleeper {
            self.wake_beside_thief(sleeper);
        }
    }

    /// May stop one board, so that it misses the revocation.
    fn put_to_sleep(&mut self) {
        let up = self.up();
        let is_full = self.faults.ring_mode == RingMode::Full;
        if !is_full || up.len() < 3 || self.keying.rng.coin() {
            return;
        }
        let sleeper = self.keying.rng.pick(&up);
        if let Some(sleeper) = sleeper {
            self.log(|| format!("{sleeper} sleeps"));
            self.keying.stats.sleepers += 1;
            self.stop(sleeper, Power::On);
            self.keying.sleeper = Some(sleeper);
        }
    }

    /// Restarts the sleeper in a partition with the thief, then heals the network.
    fn wake_beside_thief(&mut self, sleeper: usize) {
        let spare = self.nodes.len() - 1;
        let others = (0..spare).filter(|node| *node != sleeper).collect();
        self.apply(Fault::Partition(vec![others, vec![sleeper, spare]]));
        let alone = self.keying.rng.duration(WITH_THIEF);
        self.run_for(alone);
        self.apply(Fault::Start(sleeper));
        let together = self.keying.rng.duration(WITH_THIEF);
        // Otherwise it meets the thief and its ring at the same moment.
        if together.as_millis().is_multiple_of(2) {
            self.run_for(together);
        }
        self.apply(Fault::Heal);
        // When two rings merge, the thief's may be the one that survives. The sleeper has then
        // forgotten the other boards, and the owner discards it.
        let up = self.up().into_iter();
        let own: Vec<Id> = up.map(|node| self.nodes[node].card.id()).collect();
        let id = self.nodes[sleeper].card.id();
        let roster = self.nodes[sleeper].roster();
        let knows = |other: &Id| roster.as_ref().is_some_and(|roster| roster.has(other));
        if !own.iter().any(|other| *other != id && knows(other)) {
            self.stop(sleeper, Power::Off);
            self.nodes[sleeper].retired = true;
            if let Some(node) = self.any_up() {
                self.request(node, Call::Forget { id }, REMOVED_WITHIN);
            }
        }
        let healed = self.now;
        campaign::wait(self, healed + REMOVED_WITHIN, |world| {
            check_thief_removed(world)?;
            checker::check_one_ring(world)?;
            world.check_no_thief_password()?;
            key::check_keys(world)
        });
        self.keying.sleeper = None;
    }
}

/// Checks at quiescence that the thief is in no roster.
pub fn check_thief_removed(world: &World) -> Result<(), String> {
    match world.keying.thief {
        Thief::Running => check_removed(world, &world.nodes[world.nodes.len() - 1].card.id()),
        _ => Ok(()),
    }
}

/// Checks that none of the owner's boards has `id` in its roster.
pub fn check_removed(world: &World, id: &Id) -> Result<(), String> {
    for node in world.up() {
        if world.nodes[node]
            .roster()
            .is_some_and(|roster| roster.has(id))
        {
            return Err(format!("board {node} still has {id} in its roster"));
        }
    }
    Ok(())
}

/// Checks that no board but the sleeper has an authenticated link with the thief, signs with a
/// key that the thief has, or forgets a revocation that it has stored. A board that was offline may
/// still have the thief in its roster.
pub fn check_thief(world: &World) -> Result<(), String> {
    if !matches!(world.keying.thief, Thief::Running) {
        return Ok(());
    }
    let spare = world.nodes.len() - 1;
    let thief = world.nodes[spare].card.id();
    let sleeper = world.keying.sleeper;
    for node in world.up().into_iter().filter(|node| Some(*node) != sleeper) {
        let Some(running) = &world.nodes[node].running else {
            continue;
        };
        let keys = running.process.board.keys();
        let is_stored = world.nodes[node].card.keyring.has_revoked(&thief);
        if is_stored && !keys.revoked().any(|id| *id == thief) {
            return Err(format!("board {node} forgot that the thief is revoked"));
        }
        let kid = keys.keyring().current.kid();
        let stolen = world.keys_of(spare).and_then(|it| it.keyring().find(&kid));
        if stolen.is_some() && keys.revoked().next().is_some() {
            return Err(format!("the thief has the key of board {node}"));
        }
        for (link, (stream, side)) in &running.process.links {
            let there = world.network.end(*stream, 1 - side);
            if there.node == spare && running.process.board.is_proved(*link) {
                return Err(format!("board {node} lets the thief in"));
            }
        }
    }
    Ok(())
}
