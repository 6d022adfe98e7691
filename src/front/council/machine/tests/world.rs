//! Sites, the links between them, and virtual time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::time::Time;

use super::board::{Board, Store, Transaction};
use super::client::Client;
use super::key::{number, seat};
use super::liar::Lie;
use super::oracle::Oracle;
use crate::machine::{Council, Problem, Write};
use crate::wire::{Action, Charter, Message, Statement, Subject};

/// The probabilities of faults, and the longest delays.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct Faults {
    pub(super) loss: f64,
    pub(super) repetition: f64,
    pub(super) delay_ms_max: u64,
    pub(super) write_ms_max: u64,
    /// A board dies, or its write fails, at a transaction.
    pub(super) crash: f64,
}

pub(super) struct Site {
    /// The boards that may run the council.
    pub(super) drivers: Vec<u8>,
    pub(super) lies: Vec<Lie>,
    /// The argument of [`Write::transactions`].
    pub(super) bytes_max: usize,
    pub(super) starts: usize,
    pub(super) writes: usize,
    pub(super) sent_bytes: usize,
}

pub(super) enum Event {
    /// A message from one site arrives at another.
    Message(usize, usize, Bytes),
    Link(usize, usize, bool),
    Start(usize),
    /// The next transaction of a board's write, unless the board has restarted since this count.
    Store(usize, u32),
    /// A transaction that was reported as failed reaches its store.
    Late(Transaction),
}

pub(super) struct World {
    pub(super) now: Time,
    pub(super) rng: Rng,
    pub(super) council: Id,
    pub(super) faults: Faults,
    pub(super) sites: Vec<Site>,
    /// The first board of each site has the site's number, and so has its store.
    pub(super) boards: Vec<Board>,
    pub(super) stores: Vec<Store>,
    /// The stores check the version of the record.
    pub(super) is_version_expected: bool,
    /// The links that are up, each in both directions.
    pub(super) links: BTreeSet<(usize, usize)>,
    pub(super) clients: Vec<Client>,
    pub(super) oracle: Oracle,
    /// The messages that liars have received.
    pub(super) overheard: Vec<Bytes>,
    pub(super) is_traced: bool,
    events: BTreeMap<(Time, u64), Event>,
    event_count: u64,
}

/// Returns the id of the pairing between two sites.
pub(super) fn pairing(one: usize, other: usize) -> Id {
    let mut bytes = [0; Id::BYTES];
    (bytes[0], bytes[1]) = (one.min(other) as u8, one.max(other) as u8);
    Id::from_bytes(bytes)
}

impl World {
    /// Creates sites without links. Site 0 has founded a council, and the others ask to join it.
    pub(super) fn new(seed: u64, sites: usize) -> Self {
        let first = Charter {
            previous: Id::of(&seed.to_be_bytes()),
            seats: vec![seat(0, &[0, 1])],
        };
        let write = |site| match site {
            0 => Write::found(first.clone(), Id::ZERO),
            _ => Write::join(Id::ZERO),
        };
        let site = |_| Site {
            drivers: vec![0, 1],
            lies: Vec::new(),
            bytes_max: usize::MAX,
            starts: 0,
            writes: 0,
            sent_bytes: 0,
        };
        let mut world = World {
            now: Time::ZERO,
            rng: seeded([7; 32], seed),
            council: first.hash(),
            faults: Faults::default(),
            sites: (0..sites).map(site).collect(),
            boards: (0..sites).map(|it| Board::new(it, it)).collect(),
            stores: (0..sites).map(|it| Store::new(&write(it))).collect(),
            is_version_expected: true,
            links: BTreeSet::new(),
            clients: Vec::new(),
            oracle: Oracle::new(first.hash(), seat(0, &[0, 1])),
            overheard: Vec::new(),
            is_traced: false,
            events: BTreeMap::new(),
            event_count: 0,
        };
        (0..sites).for_each(|board| world.start(board));
        world
    }

    /// Links the first sites in a row, and admits one after the other.
    pub(super) fn form(&mut self, members: usize) {
        for site in 1..members {
            self.link(site - 1, site, true);
            for voter in 0..=(site * 2 / 3) {
                self.request(voter, Action::Move(Subject::Admit(seat(site, &[0, 1]))));
            }
            self.converge();
            assert!(self.oracle.is_member(site), "{site} is not admitted");
        }
    }

    /// Returns the machine of a site's first board.
    pub(super) fn machine(&self, site: usize) -> &Council {
        self.boards[site].council.as_ref().unwrap()
    }

    pub(super) fn chance(&mut self, probability: f64) -> bool {
        probability > 0.0 && self.rng.random_bool(probability)
    }

    /// Schedules an event after a random delay.
    pub(super) fn schedule(&mut self, delay_ms_max: u64, event: Event) {
        let at = self.now + Duration::from_millis(1 + self.rng.random_range(0..=delay_ms_max));
        self.event_count += 1;
        self.events.insert((at, self.event_count), event);
    }

    pub(super) fn link(&mut self, one: usize, other: usize, is_up: bool) {
        if one == other || self.links.contains(&(one, other)) == is_up {
            return;
        }
        for link in [(one, other), (other, one)] {
            match is_up {
                true => self.links.insert(link),
                false => self.links.remove(&link),
            };
        }
        for board in 0..self.boards.len() {
            if [one, other].contains(&self.boards[board].site) {
                self.input(board, |it, now| {
                    it.handle_link(now, pairing(one, other), is_up)
                });
            }
        }
    }

    pub(super) fn neighbours(&self, site: usize) -> Vec<usize> {
        let links = self.links.range((site, 0)..(site + 1, 0));
        links.map(|it| it.1).collect()
    }

    /// Puts a message on a link, which may lose, repeat and delay it.
    pub(super) fn transmit(&mut self, from: usize, to: usize, bytes: Bytes) {
        let faults = self.faults;
        if !self.links.contains(&(from, to)) || self.chance(faults.loss) {
            return;
        }
        if self.chance(faults.repetition) {
            self.schedule(
                4 * faults.delay_ms_max,
                Event::Message(from, to, bytes.clone()),
            );
        }
        self.schedule(faults.delay_ms_max, Event::Message(from, to, bytes));
    }

    fn deliver(&mut self, from: usize, to: usize, bytes: &Bytes) {
        if !self.links.contains(&(from, to)) {
            return;
        }
        if self.is_traced {
            println!("{:?} {from} to {to}: {}", self.now, describe(bytes));
        }
        if self.sites[to].lies.contains(&Lie::Replay) {
            self.overheard.push(bytes.clone());
        }
        // A late part of an earlier snapshot may spoil the current one.
        let is_honest = self.sites[from].lies.is_empty();
        let is_innocent = || is_honest && !matches!(Message::decode(bytes), Ok(Message::Part(..)));
        for board in 0..self.boards.len() {
            if self.boards[board].site == to && self.reaches(board, from) {
                self.input(board, |it, now| {
                    let muted = |it: &Council| it.peers[&pairing(from, to)].muted_until;
                    let before = muted(it);
                    it.handle_message(now, pairing(from, to), bytes);
                    assert!(muted(it) == before || !is_innocent(), "{to} mutes {from}");
                });
            }
        }
    }

    /// Handles the events and timers of this much time.
    pub(super) fn run(&mut self, time: Duration) {
        let end = self.now + time;
        for _ in 0..1_000_000 {
            let timers = self.boards.iter().enumerate();
            let timer = timers
                .filter_map(|(board, it)| Some((it.timeout?, board)))
                .min();
            let event = self.events.first_key_value().map(|it| it.0.0);
            match timer.filter(|(at, _)| *at <= event.unwrap_or(end).min(end)) {
                Some((at, board)) => {
                    self.now = self.now.max(at);
                    self.input(board, Council::handle_timeout);
                }
                None if event.is_some_and(|at| at <= end) => {
                    let ((at, _), event) = self.events.pop_first().unwrap();
                    self.now = at;
                    self.handle(event);
                }
                None => return self.now = end,
            }
        }
        panic!("the sites are busy without end");
    }

    fn handle(&mut self, event: Event) {
        match event {
            Event::Message(from, to, bytes) => self.deliver(from, to, &bytes),
            Event::Link(one, other, is_up) => self.link(one, other, is_up),
            Event::Start(board) => self.start(board),
            Event::Store(board, life) if self.boards[board].life == life => self.store(board),
            Event::Store(..) => {}
            Event::Late(transaction) => _ = self.apply(transaction),
        }
    }

    /// Runs one second, in which clients poll and liars act.
    pub(super) fn tick(&mut self) {
        self.poll_clients();
        (0..self.boards.len()).for_each(|board| self.act(board));
        self.run(Duration::from_secs(1));
    }

    /// Returns the members that do not lie.
    pub(super) fn honest_members(&self) -> Vec<usize> {
        let is_honest = |it: &usize| self.sites[*it].lies.is_empty() && self.oracle.is_member(*it);
        (0..self.sites.len()).filter(is_honest).collect()
    }

    fn has_converged(&self) -> bool {
        self.honest_members().into_iter().all(|site| {
            let ledger = self.boards[site].council.as_ref().and_then(Council::ledger);
            ledger.is_some_and(|it| it.height() == self.oracle.model().height)
                && self.clients.iter().all(|it| it.site != site)
        })
    }

    /// Runs until the honest members have answered their clients, and have the latest state.
    pub(super) fn converge(&mut self) {
        // Two of the longest pauses between repetitions.
        for _ in 0..1_200 {
            if self.has_converged() {
                return;
            }
            self.tick();
        }
        panic!("no convergence\n{}", self.summary());
    }

    /// Stops all sites but the honest members. Those must then come to rest, with the same state.
    pub(super) fn rest(&mut self) {
        let members = self.honest_members();
        self.clients.clear();
        for board in 0..self.boards.len() {
            if !members.contains(&self.boards[board].site) {
                self.retire(board);
            }
        }
        for (one, other) in self.links.clone() {
            self.link(
                one,
                other,
                members.contains(&one) && members.contains(&other),
            );
        }
        self.run(Duration::from_secs(1_200));
        let is_idle = self.events.is_empty() && self.boards.iter().all(|it| it.timeout.is_none());
        assert!(
            is_idle && self.has_converged(),
            "no rest\n{}",
            self.summary()
        );
        for problem in members
            .iter()
            .flat_map(|it| self.machine(*it).problems(self.now))
        {
            match problem {
                Problem::Lied(site) => assert!(self.oracle.faulty.contains(&number(&site))),
                Problem::Abstaining(_) | Problem::Bottleneck(_) => {}
                problem => panic!("{problem:?} remains"),
            }
        }
    }

    fn summary(&self) -> String {
        let line = |board: &Board| {
            let state = board.council.as_ref().map(|it| {
                let (ballot, height) = (&it.record.ballot, it.ledger().map(|it| it.height()));
                let step = (ballot.height, ballot.round, ballot.votes.len());
                (height, step, it.pool.len(), it.problems(self.now))
            });
            format!(
                "site {}: {state:?}, timer {:?}\n",
                board.site, board.timeout
            )
        };
        let clients: Vec<_> = self.clients.iter().map(|it| it.site).collect();
        self.boards.iter().map(line).collect::<String>() + &format!("clients at {clients:?}")
    }
}

fn describe(bytes: &[u8]) -> String {
    let brief = |it: &Statement| (it.kind, it.height, it.round, it.hash.short());
    match Message::decode(bytes) {
        Ok(Message::Votes(votes)) => {
            let votes: Vec<_> = votes
                .iter()
                .map(|it| (it.seat, brief(&it.statement)))
                .collect();
            format!("{votes:?}")
        }
        Ok(Message::Propose(it)) => format!("{:?}", brief(&it.statement())),
        other => format!("{other:?}").chars().take(140).collect(),
    }
}
