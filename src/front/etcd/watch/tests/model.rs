//! Seeded interleavings of writes, requests, stalls and faults, checked against the leader's log.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;

use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::strong::etcd::etcd_key;

use super::fake::{Board, Client, header_revision, prefix, revisions};
use crate::wire::{RequestUnion, WatchCreateRequest, WatchResponse};

const KEYS: [&str; 5] = ["a1", "a2", "b1", "b2", "c1"];

/// A client that remembers the revision from which it would resume each watch.
struct Resumer {
    client: Client,
    /// The letter and the start of the watch that is being created.
    requested: (u8, i64),
    /// The letter of each watch, and the first revision that the client has not been told of.
    watches: BTreeMap<i64, (u8, i64)>,
    is_stalled: bool,
}

#[derive(Default)]
struct Totals {
    events: usize,
    compacted: usize,
    progress: usize,
}

impl Resumer {
    /// Checks that a response has exactly the events up to the revision in its header.
    fn check(&mut self, board: &Board, response: &WatchResponse, totals: &mut Totals) {
        let (id, end) = (response.watch_id, header_revision(response) + 1);
        assert!(end <= board.revision() + 1);
        if response.created {
            let (letter, start) = self.requested;
            assert!(start == 0 || end <= start);
            self.watches.insert(id, (letter, start.max(end)));
        } else if response.canceled {
            let (_, next) = self.watches.remove(&id).unwrap();
            assert!(end <= next || response.compact_revision == 0);
            assert!(response.compact_revision == 0 || next < response.compact_revision);
            totals.compacted += usize::from(response.compact_revision > 0);
        } else {
            for (_, (letter, next)) in
                (self.watches.iter_mut()).filter(|it| id == -1 || id == *it.0)
            {
                assert!(*next <= end);
                assert_eq!(revisions(response), logged(board, *letter, *next..end));
                *next = end;
            }
            totals.events += response.events.len();
            totals.progress += usize::from(id == -1);
        }
    }

    fn request(&mut self, board: &Board, rng: &mut Rng) {
        match rng.random_range(0..5) {
            0 => self.client.request_progress(),
            1 => self.client.cancel(rng.random_range(0..8)),
            _ => {
                let letter = b'a' + rng.random_range(0..3);
                let start_revision = match rng.random() {
                    true => 0,
                    false => board.revision() + rng.random_range(-60..4),
                };
                self.requested = (letter, start_revision);
                (self.client).send(RequestUnion::CreateRequest(WatchCreateRequest {
                    start_revision,
                    ..prefix(letter)
                }));
            }
        }
    }
}

fn logged(board: &Board, letter: u8, range: std::ops::Range<i64>) -> Vec<i64> {
    let state = board.state();
    let events = state.log.iter();
    let events = events.filter(|event| etcd_key(&event.key).unwrap().as_bytes()[0] == letter);
    let revisions = events.map(|event| event.revision.0.cast_signed());
    revisions.filter(|it| range.contains(it)).collect()
}

fn disturb(board: &Board, rng: &mut Rng, large: &Bytes) {
    match rng.random_range(0..16) {
        0 => board.change(|state| state.has_leader = rng.random_range(0..4) > 0),
        1 => board.change(|state| state.has_room = rng.random_range(0..4) > 0),
        2 => board.change(|state| state.revision.0 += 1),
        3 => board.change(|state| state.oldest.0 = state.oldest.0.max(state.revision.0 - 50)),
        4..8 => board.pass(Duration::from_millis(300)),
        _ => {
            let keys: Vec<&str> = KEYS.into_iter().filter(|_| rng.random()).collect();
            let value = large.slice(..[0, 10, large.len()][rng.random_range(0..3)]);
            board.write(&keys, (!value.is_empty()).then_some(&value));
        }
    }
}

fn run(seed: u8, totals: &mut Totals) {
    let (board, mut rng) = (Board::new(), seeded([seed; 32], 0));
    let large = Bytes::from(vec![0; 90_000]);
    let connect = |_| Resumer {
        client: board.client(false),
        requested: (0, 0),
        watches: BTreeMap::new(),
        is_stalled: false,
    };
    let mut clients: Vec<Resumer> = (0..4).map(connect).collect();
    for _ in 0..2_000 {
        let resumer = &mut clients[rng.random_range(0..4)];
        match rng.random_range(0..200) {
            0 => *resumer = connect(0),
            1..5 => resumer.is_stalled ^= true,
            5..15 if resumer.client.accepts_requests() => resumer.request(&board, &mut rng),
            15..40 => disturb(&board, &mut rng, &large),
            _ if resumer.is_stalled => {}
            _ => (resumer.client.poll().iter()).for_each(|it| resumer.check(&board, it, totals)),
        }
    }

    board.change(|state| (state.has_leader, state.has_room) = (true, true));
    for _ in 0..3 {
        board.pass(Duration::from_millis(300));
        while let Some(resumer) = clients.iter_mut().find(|it| it.client.is_woken()) {
            (resumer.client.read().iter()).for_each(|it| resumer.check(&board, it, totals));
        }
    }
    for (letter, next) in clients.iter().flat_map(|it| it.watches.values()) {
        assert_eq!(logged(&board, *letter, *next..i64::MAX), [0; 0]);
    }
    let (started, answered) = board.state().shared_reads;
    assert!(started <= answered + 1);
}

#[test]
fn every_watch_gets_the_events_of_the_log_or_is_cancelled() {
    let mut totals = Totals::default();
    for seed in 0..100 {
        println!("seed {seed}");
        run(seed, &mut totals);
    }
    assert!(totals.events > 10_000 && totals.compacted > 50 && totals.progress > 50);
}
