//! The host of a machine: it loads and stores the rows, sends the messages, and may fail.

use std::collections::VecDeque;
use std::sync::Arc;

use roundel_base::id::Id;
use roundel_base::rng::RngExt;
use roundel_base::time::Time;

use super::key::{Key, seat, verify};
use super::liar::Lie;
use super::world::{Event, World, pairing};
use crate::machine::{Config, Council, Ledger, Rows, Transmit, Write};
use crate::wire::{Message, SNAPSHOT_BYTES_MAX};

/// The strong keys of a ring.
#[derive(Clone)]
pub(super) struct Store {
    pub(super) rows: Rows,
    pub(super) epoch: Id,
    /// The version of the record's row.
    pub(super) version: u64,
}

impl Store {
    pub(super) fn new(write: &Write) -> Self {
        Store {
            rows: write.transactions(usize::MAX).remove(0),
            epoch: Id::ZERO,
            version: 1,
        }
    }
}

pub(super) struct Transaction {
    store: usize,
    expected: u64,
    rows: Rows,
    /// The ledgers that are durable with it.
    ledgers: Vec<Arc<Ledger>>,
}

pub(super) struct Board {
    pub(super) site: usize,
    store: usize,
    pub(super) council: Option<Council>,
    pub(super) timeout: Option<Time>,
    /// Counts the times that the board has stopped.
    pub(super) life: u32,
    is_retired: bool,
    version: u64,
    write: VecDeque<Transaction>,
    /// The ledgers that no write has yet.
    ledgers: Vec<Arc<Ledger>>,
    height: Option<u64>,
}

impl Board {
    pub(super) fn new(site: usize, store: usize) -> Self {
        Board {
            site,
            store,
            council: None,
            timeout: None,
            life: 0,
            is_retired: false,
            version: 0,
            write: VecDeque::new(),
            ledgers: Vec::new(),
            height: None,
        }
    }
}

impl World {
    /// Creates a machine from the stored rows, with the key of any board that may drive.
    pub(super) fn start(&mut self, index: usize) {
        let board = &mut self.boards[index];
        if board.is_retired || board.council.is_some() {
            return;
        }
        let (site, store) = (board.site, &self.stores[board.store]);
        let drivers = &self.sites[site].drivers;
        let driver = drivers[self.rng.random_range(0..drivers.len())];
        let config = Config {
            council: self.council,
            epoch: store.epoch,
            signer: Box::new(Key::new(site, driver)),
            verify,
            keys: seat(site, drivers).keys,
        };
        let council = Council::new(self.now, config, &store.rows);
        if let Some(ledger) = council.ledger() {
            self.oracle.check_ledger(ledger);
        }
        (board.council, board.version) = (Some(council), store.version);
        self.sites[site].starts += 1;
        let neighbours = self.neighbours(site);
        self.input(index, |it, now| {
            (neighbours.iter()).for_each(|other| it.handle_link(now, pairing(site, *other), true));
        });
    }

    /// Drops a machine with all that it has not stored or sent, and creates another one later.
    pub(super) fn restart(&mut self, index: usize, pause_ms_max: u64) {
        let board = &mut self.boards[index];
        if self.is_traced {
            println!("{:?} board {index} of site {} stops", self.now, board.site);
        }
        *board = Board {
            life: board.life + 1,
            is_retired: board.is_retired,
            ..Board::new(board.site, board.store)
        };
        self.schedule(pause_ms_max, Event::Start(index));
    }

    pub(super) fn retire(&mut self, index: usize) {
        self.boards[index].is_retired = true;
        self.restart(index, 0);
    }

    /// Starts another board of a site: over the same store, or over a copy as a twin.
    pub(super) fn add_board(&mut self, site: usize, is_twin: bool) {
        let store = if is_twin { self.stores.len() } else { site };
        self.stores
            .extend(is_twin.then(|| self.stores[site].clone()));
        self.boards.push(Board::new(site, store));
        self.start(self.boards.len() - 1);
    }

    /// Returns whether a board exchanges a message with a site. Twins divide the sites among them.
    pub(super) fn reaches(&mut self, index: usize, other: usize) -> bool {
        let site = self.boards[index].site;
        !self.sites[site].lies.contains(&Lie::Twins)
            || (index == site) == other.is_multiple_of(2)
            || self.chance(0.2)
    }

    /// Gives a running machine an input, and carries out its outputs.
    pub(super) fn input<T>(
        &mut self,
        index: usize,
        input: impl FnOnce(&mut Council, Time) -> T,
    ) -> Option<T> {
        let board = &mut self.boards[index];
        let (site, council) = (&mut self.sites[board.site], board.council.as_mut()?);
        let result = input(council, self.now);
        let height = council.ledger.as_ref().map(|it| it.height());
        if std::mem::replace(&mut board.height, height) != height {
            board.ledgers.extend(council.ledger.clone());
        }
        // Two heights, each with four rounds of three steps, and two statements of each seat.
        let (statements, snapshot_bytes) = council.usage();
        let is_bounded = statements <= 2 * 4 * 3 * 2 * self.stores.len()
            && snapshot_bytes <= self.stores.len() * SNAPSHOT_BYTES_MAX;
        assert!(is_bounded, "{} holds too much", board.site);
        let (write, transmits) = (council.poll_store(), drain(council));
        board.timeout = council.poll_timeout();
        if let Some(write) = write {
            assert!(board.write.is_empty(), "two writes at once");
            site.writes += 1;
            let transactions = write.transactions(site.bytes_max).into_iter().zip(0..);
            board
                .write
                .extend(transactions.map(|(rows, count)| Transaction {
                    store: board.store,
                    expected: board.version + count,
                    rows,
                    ledgers: Vec::new(),
                }));
            board.write.back_mut().unwrap().ledgers = std::mem::take(&mut board.ledgers);
            let event = Event::Store(index, board.life);
            self.schedule(self.faults.write_ms_max, event);
        }
        self.send(index, transmits);
        Some(result)
    }

    fn send(&mut self, index: usize, transmits: Vec<Transmit>) {
        let (site, mut checked) = (self.boards[index].site, None);
        for Transmit { to, bytes } in transmits {
            let to = usize::from(to.as_bytes()[0] + to.as_bytes()[1]) - site;
            self.sites[site].sent_bytes += bytes.len();
            if !self.sites[site].lies.is_empty() {
                self.lie(index, to, &bytes);
                continue;
            }
            if checked.replace(bytes.clone()).as_ref() != Some(&bytes) {
                let message = Message::decode(&bytes).expect("a valid message");
                if !self.oracle.faulty.contains(&site) {
                    self.oracle.check_message(site, &message);
                }
            }
            self.transmit(site, to, bytes);
        }
    }

    /// Runs the next transaction of a board's write. A fault may precede or follow it, or delay it
    /// until after the board has taken it for failed.
    pub(super) fn store(&mut self, index: usize) {
        let transaction = self.boards[index].write.pop_front().unwrap();
        if self.chance(self.faults.crash) {
            match self.rng.random_range(0..5) {
                0 | 1 => {}
                2 | 3 => _ = self.apply(transaction),
                _ => self.schedule(2_000, Event::Late(transaction)),
            }
            return self.restart(index, 1_500);
        } else if !self.apply(transaction) {
            return self.restart(index, 3_000);
        }
        let board = &mut self.boards[index];
        board.version += 1;
        if board.write.is_empty() {
            self.input(index, Council::handle_stored);
        } else {
            let event = Event::Store(index, board.life);
            self.schedule(self.faults.write_ms_max / 4, event);
        }
    }

    /// Applies a transaction, and returns false if the record has another version.
    pub(super) fn apply(&mut self, transaction: Transaction) -> bool {
        let store = &mut self.stores[transaction.store];
        if store.version != transaction.expected && self.is_version_expected {
            return false;
        }
        store.version += 1;
        store.rows.extend(transaction.rows);
        store.rows.retain(|_, value| value.is_some());
        (transaction.ledgers.iter()).for_each(|it| self.oracle.check_ledger(it));
        true
    }

    /// Replaces a site's rows in a new epoch, as a recovery of its strong keys does.
    pub(super) fn recover(&mut self, site: usize, rows: Rows) {
        let store = &mut self.stores[site];
        (store.rows, store.epoch) = (rows, Id::of(store.epoch.as_bytes()));
        store.version += 1 << 32;
        self.restart(site, 0);
    }
}

fn drain(council: &mut Council) -> Vec<Transmit> {
    std::iter::from_fn(|| council.poll_transmit()).collect()
}
