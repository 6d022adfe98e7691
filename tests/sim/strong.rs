//! Strong keys under every fault: five clients, each asking one thing after the other. What they
//! were told has to have one order (`order`), and no lock has two holders (`lock`).

use std::time::Duration;

use roundel_base::call::{Call, CallError, CallId, Rejection, Reply, Trouble, Unavailability};
use roundel_base::item::Key;
use roundel_base::strong::Election::{Paxos, Raft};
use roundel_base::time::Time;

use crate::campaign::{Outcome, calm, run_life};
use crate::dice::Dice;
use crate::fault::Faults;
use crate::lock::Lockers;
use crate::mutant::Mutant;
use crate::order::Writers;
use crate::world::{Happening, World};

pub const CLIENTS: usize = 5;
/// A client that has heard nothing goes on after this.
pub const PATIENCE: Duration = Duration::from_secs(12);
/// The world is looked at this often.
pub const TICK: Duration = Duration::from_millis(5);
/// Faults go on at most until then.
const MISCHIEF_UNTIL: Time = Time(240 * 1_000_000);
/// All boards are in one ring by then.
const FORMED_BY: Time = Time(60 * 1_000_000);
/// Once every fault has ended, clients get what they want within this.
const HEALED_WITHIN: Duration = Duration::from_secs(15);

/// The owner of strong keys that stand still looks at a board this often.
const LOOK_TIME: Duration = Duration::from_secs(6);

/// The grace time, and a minute.
const DOUBT_TIME_MAX: Duration = Duration::from_secs(660);

/// The clients of a world.
pub trait Clients {
    /// Every client that has its answer asks something else.
    fn go_on(&mut self, world: &mut World);
    /// They have asked enough.
    fn have_asked(&self) -> bool;
    /// They get what they want, and have since then.
    fn are_served(&self, since: Time) -> bool;
    /// # Panics
    /// When they were told what cannot be.
    fn check(&mut self);
}

/// A call that a client waits for.
#[derive(Debug)]
pub struct Asked {
    pub call: CallId,
    pub called: Time,
    node: usize,
    life: u64,
    patience: Duration,
}

/// What has become of it.
#[derive(Debug)]
pub enum Heard {
    /// It may still be answered.
    Nothing,
    /// Nobody will answer.
    Silence,
    Answer(Result<Reply, CallError>),
}

impl Asked {
    pub fn new(world: &mut World, node: usize, call: Call, patience: Duration) -> Asked {
        world.repeat(node, &call);
        Asked {
            called: world.now,
            call: world.call(node, call, None),
            node,
            life: world.life_of(node),
            patience,
        }
    }

    pub fn hear(&self, world: &mut World) -> Heard {
        let mut replies = world.replies.iter();
        if let Some(place) = replies.position(|(call, _)| *call == self.call) {
            return Heard::Answer(world.replies.swap_remove(place).1);
        }
        let is_gone = world.life_of(self.node) != self.life || !world.nodes[self.node].is_up();
        match is_gone || world.now.since(self.called) > self.patience {
            true => Heard::Silence,
            false => Heard::Nothing,
        }
    }
}

/// Runs one seed whose clients use single keys.
pub fn run(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, Writers::of_keys())
}

/// Runs one seed whose clients use three keys together.
pub fn run_transactions(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, Writers::of_transactions())
}

/// Runs one seed whose clients use locks.
pub fn run_locks(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    run_with(seed, mutant, verbose, Lockers::default())
}

/// Runs one seed in which any cards die. Writes may be lost with them, but strong keys go on.
pub fn run_ruins(seed: u64, mutant: Mutant, verbose: bool) -> Outcome {
    let mut faults = draw(seed);
    faults.nodes = 2 + (seed % 4) as usize;
    (faults.is_ruinous, faults.weights.damage) = (true, 4);
    run_life(seed, faults, mutant, verbose, |world| {
        live(world, &mut Writers::of_keys());
    })
}

fn draw(seed: u64) -> Faults {
    let mut faults = Faults::draw(&mut Dice::new(seed.rotate_left(32)));
    faults.nodes = 1 + (seed % 5) as usize;
    faults.elections = [[Paxos, Paxos], [Paxos, Raft], [Raft, Raft]][(seed % 3) as usize];
    faults
}

fn run_with(seed: u64, mutant: Mutant, verbose: bool, mut clients: impl Clients) -> Outcome {
    let mut faults = draw(seed);
    // What one card alone had nobody can keep, and a card of a small home may have been the one.
    faults.weights.damage *= u32::from(faults.nodes == 5);
    run_life(seed, faults, mutant, verbose, |world| {
        live(world, &mut clients);
        clients.check();
    })
}

/// The life of a world whose clients use strong keys alone.
fn live(world: &mut World, clients: &mut impl Clients) {
    world.start_all();
    world.run_until(Time(8_000_000));
    while !world.is_one_ring() {
        assert!(world.now < FORMED_BY, "the boards do not find each other");
        world.run_for(Duration::from_secs(1));
    }
    world.mischief = true;
    world.schedule(Duration::ZERO, Happening::Mischief);
    world.second_ring = None;
    while !clients.have_asked() && world.now < MISCHIEF_UNTIL {
        world.run_for(TICK);
        clients.go_on(world);
        // A board whose card was lost has found nobody and begun a ring. That has an order of its
        // own, and of what both wrote one is left when they meet.
        if world.second_ring.is_some() {
            return;
        }
    }
    let is_ruinous = world.faults.is_ruinous;
    calm(world);
    if is_ruinous {
        outwait_doubt(world);
    }
    let healed = world.now;
    let mut are_served = false;
    let mut until = healed + HEALED_WITHIN + PATIENCE;
    let mut looks = healed + LOOK_TIME;
    while !are_served || world.now.since(healed) < Duration::from_secs(5) {
        world.run_for(TICK);
        clients.go_on(world);
        if world.second_ring.is_some() {
            break;
        }
        if !are_served && world.now >= looks {
            let began = world.now;
            if !follow_advice(world) {
                break;
            }
            // Clients have asked nothing meanwhile.
            until = until + world.now.since(began);
            looks = world.now + LOOK_TIME;
        }
        are_served |= clients.are_served(healed);
        assert!(
            are_served || world.now <= until,
            "strong keys stand still after all faults have ended"
        );
    }
}

/// A damaged board that meets nobody of its ring is in none until the grace time is over.
fn outwait_doubt(world: &mut World) {
    let until = world.now + DOUBT_TIME_MAX;
    world.run_for(Duration::from_secs(1));
    for node in world.up() {
        while world
            .overview(node)
            .is_some_and(|it| it.health.troubles.contains(&Trouble::InDoubt))
        {
            assert!(world.now < until, "board {node} stays in doubt");
            world.run_for(Duration::from_secs(1));
        }
    }
}

/// The owner tries a key, and does what the error says about boards that will not be back. False:
/// every card that had the ring's data is lost, and the advice is to begin a new ring.
fn follow_advice(world: &mut World) -> bool {
    let up = world.up();
    let Some(node) = world.dice.pick(&up) else {
        return true;
    };
    let get = Call::Get {
        key: Key::new("strong/owner").expect("a key"),
        consistency: Default::default(),
    };
    let Some(Err(CallError::NotServed {
        reason: Unavailability::NoQuorum(timeout),
        ..
    })) = world.ask(node, get, PATIENCE)
    else {
        return true;
    };
    let advises_removal = timeout.to_string().contains("--forget");
    for id in timeout.offline.into_iter().filter(|_| advises_removal) {
        let boards = world.nodes.iter().filter(|it| it.card.id() == id);
        if boards.flat_map(|it| &it.running).all(|it| it.departed) {
            let answer = world.ask(node, Call::Forget { id }, PATIENCE);
            world.tell(|| format!("{node} is told to forget {id:?}: {answer:?}"));
            if let Some(Err(CallError::Rejected(Rejection::LastReplica(_)))) = answer {
                return false;
            }
        }
    }
    true
}
