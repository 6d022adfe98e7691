//! Cards as they are read after each batch, after losses, and once entries have given way to keys.

use std::collections::BTreeMap;

use roundel_base::item::{Key, Value};
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::strong::request::{Call, Request, Step, Tie, Transaction};
use roundel_base::strong::{Command, Election};
use roundel_base::time::Time;

use super::super::voter::Voter;
use super::*;

/// A card, and the log that it is to have.
struct Bench {
    rows: BTreeMap<Bytes, Bytes>,
    card: Card,
    log: Log,
    state: State,
}

fn id(board: u8) -> Id {
    Id::from_bytes([board; Id::BYTES])
}

fn ballot(round: u64) -> Ballot {
    let board = id(round as u8 % 3);
    Ballot { round, board }
}

/// A call of one of three boards, one that is too short to name any, or the start of a leader.
fn command(rng: &mut Rng) -> Command {
    let call = match rng.random_range(0..8) {
        0 => return Command::Begin,
        1 => Bytes::from_static(b"short"),
        board => {
            let rest = vec![rng.random(); rng.random_range(0..200)];
            [id(board % 3).as_bytes(), &rest[..]].concat().into()
        }
    };
    Command::Act(call)
}

impl Bench {
    fn new() -> Self {
        let note = Note {
            ring: Some(ClusterId([1; 16])),
            ..Note::default()
        };
        let mut bench = Bench {
            rows: BTreeMap::new(),
            card: Card {
                note,
                ..Card::default()
            },
            log: Log::default(),
            state: State::new(Revision::new(0, 0)),
        };
        bench.store(vec![Write::Vote(LogId([1; 8]), ballot(1))]);
        bench
    }

    fn store(&mut self, writes: Vec<Write>) {
        let changes = self.card.write(writes, &mut self.state);
        self.apply(changes);
    }

    fn apply(&mut self, changes: Vec<Change>) {
        for change in changes {
            match change {
                Change::Row { name, value } => match value {
                    Some(value) => _ = self.rows.insert(name, value),
                    None => _ = self.rows.remove(&name),
                },
                Change::ClearRows => self.rows.clear(),
                Change::Meta { .. } => {}
                other => panic!("a card has no {other:?}"),
            }
        }
    }

    fn append(&mut self, round: u64, rng: &mut Rng) -> Write {
        let entry = Entry {
            ballot: ballot(round),
            command: command(rng),
        };
        self.log.push(entry.clone());
        Write::Entry(self.log.end().place, entry)
    }

    fn cut(&mut self, place: u64) -> Write {
        self.log.cut(place);
        Write::Cut(self.log.end())
    }

    /// As after a restart.
    fn read(&mut self) -> Log {
        self.read_all().0.entries
    }

    fn read_all(&mut self) -> (Kept, State) {
        let mut reading = Reading::default();
        reading
            .take(self.rows.clone().into_iter().collect())
            .unwrap();
        let note = self.card.note.clone();
        self.card = Card {
            note,
            ..Card::default()
        };
        reading.finish(&mut self.card).unwrap().unwrap()
    }

    /// A voter that decides alone leads, and has nothing left to write.
    fn lead(&mut self, (kept, state): (Kept, State)) -> Voter {
        let rng = seeded([3; 32], 0);
        let election = Election::default();
        let mut voter = Voter::new(id(1), election, (kept, state), 0, [], Time::ZERO, rng);
        voter.group.stop_asking();
        voter.group.campaign();
        self.settle(&mut voter);
        assert!(voter.is_current());
        voter
    }

    fn settle(&mut self, voter: &mut Voter) {
        while let Some((ticket, writes)) = voter.poll_store() {
            let changes = self.card.write(writes, &mut voter.state);
            self.apply(changes);
            voter.stored(ticket);
            voter.follow().unwrap();
        }
    }

    fn names(&self) -> Vec<u64> {
        let entries = self.rows.keys().filter(|name| name[0] == ENTRY);
        let place = |name: &Bytes| u64::from_be_bytes(name[1..].try_into().unwrap());
        entries.map(place).collect()
    }
}

fn parts(log: &Log) -> (Snapshot, Vec<Entry>) {
    let start = log.start().clone();
    let entries = log.after(start.end.place).unwrap().cloned().collect();
    (start, entries)
}

#[test]
fn a_card_reads_as_the_log_that_was_written_to_it_after_every_batch() {
    for seed in 0..200 {
        let mut rng = seeded([7; 32], seed);
        let mut bench = Bench::new();
        let mut round = 1;
        for _ in 0..30 {
            let mut writes = Vec::new();
            for _ in 0..rng.random_range(1..4) {
                let (start, end) = (bench.log.start().end.place, bench.log.end().place);
                let place = rng.random_range(start..=end);
                match rng.random_range(0..6) {
                    0 => {
                        round += 1;
                        writes.push(bench.cut(place));
                    }
                    1 if place > start => {
                        let start = bench.log.snapshot(place).unwrap();
                        bench.log.compact(start.clone());
                        writes.push(Write::Compact(start));
                    }
                    2 => writes.push(Write::Vote(LogId([1; 8]), ballot(round))),
                    _ => {
                        let count = rng.random_range(1..20);
                        writes.extend((0..count).map(|_| bench.append(round, &mut rng)));
                    }
                }
            }
            bench.store(writes);
            if rng.random() {
                let read = bench.read();
                assert_eq!(parts(&read), parts(&bench.log), "seed {seed}");
            }
        }
        let end = bench.log.end().place;
        let start = bench.log.snapshot(end).unwrap();
        bench.store(vec![Write::Compact(start)]);
        assert!(bench.names().is_empty(), "seed {seed}: a row was left");
    }
}

#[test]
fn a_batch_is_one_row_that_names_each_board_once() {
    let mut bench = Bench::new();
    let calls = (1..=50).map(|place| {
        let call = [id(place as u8 % 2).as_bytes(), &[1; 100][..]].concat();
        let entry = Entry {
            ballot: ballot(1),
            command: Command::Act(call.into()),
        };
        Write::Entry(place, entry)
    });
    bench.store(calls.collect());
    assert_eq!(bench.names(), [1]);
    let bytes = bench.rows[&entry_name(1)].len();
    assert!(bytes < 50 * 106 + 3 * Id::BYTES, "{bytes} bytes");
}

#[test]
fn what_lies_behind_a_gap_never_comes_back() {
    let mut bench = Bench::new();
    let mut rng = seeded([8; 32], 0);
    for _ in 0..4 {
        let writes = (0..3).map(|_| bench.append(1, &mut rng)).collect();
        bench.store(writes);
    }
    bench.rows.remove(&entry_name(4));
    bench.log.cut(3);
    assert_eq!(parts(&bench.read()), parts(&bench.log));
    let writes = (0..3).map(|_| bench.append(2, &mut rng)).collect();
    bench.store(writes);
    assert_eq!(bench.names(), [1, 4]);
    assert_eq!(parts(&bench.read()), parts(&bench.log));
}

#[test]
fn a_lost_row_does_not_bring_back_what_was_cut_off() {
    let mut bench = Bench::new();
    let mut rng = seeded([9; 32], 0);
    let writes = (0..6).map(|_| bench.append(1, &mut rng)).collect();
    bench.store(writes);
    let past = parts(&bench.log);
    let mut writes = vec![bench.cut(3)];
    writes.extend((0..2).map(|_| bench.append(2, &mut rng)));
    bench.store(writes);
    let writes = (0..2).map(|_| bench.append(2, &mut rng)).collect();
    bench.store(writes);
    bench.rows.remove(&entry_name(4));
    // The entries of the first leader are no beginning for those of the second.
    assert_eq!(parts(&bench.read()), past);
}

/// One of a few keys is put, or removed.
fn call(number: u64, rng: &mut Rng) -> Bytes {
    let key = Key::new(&format!("strong/{}", rng.random_range(0..100))).unwrap();
    let value = Value::Json(number.to_string().into());
    let step = match rng.random_range(0..4) {
        0 => Step::Remove(key),
        1 => Step::Put(key, value, Tie::Granted(60)),
        _ => Step::Put(key, value, Tie::Free),
    };
    let call = Call {
        board: id(1),
        start: 1,
        number,
        heard: number - 1,
        request: Request::Transact(Transaction {
            then: vec![step],
            ..Transaction::default()
        }),
    };
    postcard::to_allocvec(&call).unwrap().into()
}

#[test]
fn keys_are_whole_after_a_restart_when_the_entries_that_made_them_are_gone() {
    let mut rng = seeded([6; 32], 0);
    let mut bench = Bench::new();
    let kept = Kept::founder(id(1), &mut rng);
    let mut state = State::new(Revision::new(0, 0));
    let changes = bench.card.begin(&kept, &mut state);
    bench.apply(changes);
    let mut voter = bench.lead((kept, state));
    let mut number = 0;
    for _ in 0..3 {
        let start = voter.group.log().start().end.place;
        while voter.group.log().start().end.place == start {
            for _ in 0..100 {
                number += 1;
                voter.group.act(call(number, &mut rng));
            }
            bench.settle(&mut voter);
        }
        voter.group.act(call(number + 1, &mut rng));
        number += 1;
        bench.settle(&mut voter);
        let keys = voter.state.rows();
        let read = bench.read_all();
        voter = bench.lead(read);
        assert_eq!(voter.state.rows(), keys);
    }
}
