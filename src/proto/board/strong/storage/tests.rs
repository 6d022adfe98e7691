//! Tests of the stored log: it is loaded after each batch, after lost rows, and after compaction.

use std::collections::BTreeMap;

use roundel_base::item::{Key, Value};
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::strong::request::{Call, LeaseBinding, Request, Revision, Step, Transaction};
use roundel_base::strong::{Command, Election};
use roundel_base::time::Time;

use super::reader::RowReader;
use super::*;

/// A storage with its rows, and the log that they are expected to hold.
struct Fixture {
    rows: BTreeMap<Bytes, Bytes>,
    storage: Storage,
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

/// Returns a request of one of three boards, one that is too short for an id, or a leader's first
/// entry.
fn random_command(rng: &mut Rng) -> Command {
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

impl Fixture {
    fn new() -> Self {
        let meta = Metadata {
            ring: Some(ClusterId([1; 16])),
            ..Metadata::default()
        };
        let mut fixture = Fixture {
            rows: BTreeMap::new(),
            storage: Storage {
                meta,
                ..Storage::default()
            },
            log: Log::default(),
            state: State::new(Revision::new(0, 0)),
        };
        fixture.store(vec![Write::Vote(LogId([1; 8]), ballot(1))]);
        fixture
    }

    fn store(&mut self, writes: Vec<Write>) {
        let changes = self.storage.write(writes, &mut self.state);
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
                other => panic!("unexpected change: {other:?}"),
            }
        }
    }

    fn append(&mut self, round: u64, rng: &mut Rng) -> Write {
        let entry = Entry {
            ballot: ballot(round),
            command: random_command(rng),
        };
        self.log.push(entry.clone());
        Write::Entry(self.log.end().place, entry)
    }

    fn truncate(&mut self, index: u64) -> Write {
        self.log.cut(index);
        Write::Cut(self.log.end())
    }

    /// Loads the log as after a restart.
    fn load_log(&mut self) -> Log {
        self.load().0.entries
    }

    fn load(&mut self) -> (DurableState, State) {
        let mut reader = RowReader::default();
        reader
            .add_rows(self.rows.clone().into_iter().collect())
            .unwrap();
        let meta = self.storage.meta.clone();
        self.storage = Storage {
            meta,
            ..Storage::default()
        };
        reader.finish(&mut self.storage).unwrap().unwrap()
    }

    /// Starts a sole voter, elects it, and flushes its writes.
    fn elect(&mut self, (durable, state): (DurableState, State)) -> Voter {
        let rng = seeded([3; 32], 0);
        let election = Election::default();
        let mut voter = Voter::new(id(1), election, (durable, state), 0, [], Time::ZERO, rng);
        voter.group.end_check_in();
        voter.group.campaign();
        self.flush(&mut voter);
        assert!(voter.is_up_to_date_leader());
        voter
    }

    fn flush(&mut self, voter: &mut Voter) {
        while let Some((ticket, writes)) = voter.poll_store() {
            let changes = self.storage.write(writes, &mut voter.state);
            self.apply(changes);
            voter.handle_stored(ticket);
            voter.apply_committed().unwrap();
        }
    }

    fn segment_starts(&self) -> Vec<u64> {
        let entries = self.rows.keys().filter(|name| name[0] == SEGMENT_PREFIX);
        let index = |name: &Bytes| u64::from_be_bytes(name[1..].try_into().unwrap());
        entries.map(index).collect()
    }
}

fn contents(log: &Log) -> (Snapshot, Vec<Entry>) {
    let start = log.start().clone();
    let entries = log.after(start.end.place).unwrap().cloned().collect();
    (start, entries)
}

#[test]
fn loaded_log_equals_written_log_after_every_batch() {
    for seed in 0..200 {
        let mut rng = seeded([7; 32], seed);
        let mut fixture = Fixture::new();
        let mut round = 1;
        for _ in 0..30 {
            let mut writes = Vec::new();
            for _ in 0..rng.random_range(1..4) {
                let (start, end) = (fixture.log.start().end.place, fixture.log.end().place);
                let index = rng.random_range(start..=end);
                match rng.random_range(0..6) {
                    0 => {
                        round += 1;
                        writes.push(fixture.truncate(index));
                    }
                    1 if index > start => {
                        let start = fixture.log.snapshot(index).unwrap();
                        fixture.log.compact(start.clone());
                        writes.push(Write::Compact(start));
                    }
                    2 => writes.push(Write::Vote(LogId([1; 8]), ballot(round))),
                    _ => {
                        let count = rng.random_range(1..20);
                        writes.extend((0..count).map(|_| fixture.append(round, &mut rng)));
                    }
                }
            }
            fixture.store(writes);
            if rng.random() {
                let loaded = fixture.load_log();
                assert_eq!(contents(&loaded), contents(&fixture.log), "seed {seed}");
            }
        }
        let end = fixture.log.end().place;
        let start = fixture.log.snapshot(end).unwrap();
        fixture.store(vec![Write::Compact(start)]);
        assert!(
            fixture.segment_starts().is_empty(),
            "seed {seed}: a row was left"
        );
    }
}

#[test]
fn batch_is_one_row_that_stores_each_board_id_once() {
    let mut fixture = Fixture::new();
    let calls = (1..=50).map(|index| {
        let call = [id(index as u8 % 2).as_bytes(), &[1; 100][..]].concat();
        let entry = Entry {
            ballot: ballot(1),
            command: Command::Act(call.into()),
        };
        Write::Entry(index, entry)
    });
    fixture.store(calls.collect());
    assert_eq!(fixture.segment_starts(), [1]);
    let bytes = fixture.rows[&segment_name(1)].len();
    assert!(bytes < 50 * 106 + 3 * Id::BYTES, "{bytes} bytes");
}

#[test]
fn segments_after_a_gap_are_discarded() {
    let mut fixture = Fixture::new();
    let mut rng = seeded([8; 32], 0);
    for _ in 0..4 {
        let writes = (0..3).map(|_| fixture.append(1, &mut rng)).collect();
        fixture.store(writes);
    }
    fixture.rows.remove(&segment_name(4));
    fixture.log.cut(3);
    assert_eq!(contents(&fixture.load_log()), contents(&fixture.log));
    let writes = (0..3).map(|_| fixture.append(2, &mut rng)).collect();
    fixture.store(writes);
    assert_eq!(fixture.segment_starts(), [1, 4]);
    assert_eq!(contents(&fixture.load_log()), contents(&fixture.log));
}

#[test]
fn lost_row_does_not_join_entries_of_different_leaders() {
    let mut fixture = Fixture::new();
    let mut rng = seeded([9; 32], 0);
    let writes = (0..6).map(|_| fixture.append(1, &mut rng)).collect();
    fixture.store(writes);
    let original = contents(&fixture.log);
    let mut writes = vec![fixture.truncate(3)];
    writes.extend((0..2).map(|_| fixture.append(2, &mut rng)));
    fixture.store(writes);
    let writes = (0..2).map(|_| fixture.append(2, &mut rng)).collect();
    fixture.store(writes);
    fixture.rows.remove(&segment_name(4));
    // The later entries of the second leader do not connect to those of the first.
    assert_eq!(contents(&fixture.load_log()), original);
}

/// Returns a request that puts or removes one of 100 keys.
fn random_write(number: u64, rng: &mut Rng) -> Bytes {
    let key = Key::new(&format!("strong/{}", rng.random_range(0..100))).unwrap();
    let value = Value::Json(number.to_string().into());
    let step = match rng.random_range(0..4) {
        0 => Step::Remove(key),
        1 => Step::Put(key, value, LeaseBinding::Granted(60)),
        _ => Step::Put(key, value, LeaseBinding::Free),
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
    postcard::to_vec(&call).unwrap().into()
}

#[test]
fn keys_survive_a_restart_after_compaction() {
    let mut rng = seeded([6; 32], 0);
    let mut fixture = Fixture::new();
    let durable = DurableState::founder(id(1), &mut rng);
    let mut state = State::new(Revision::new(0, 0));
    let changes = fixture.storage.replace(&durable, &mut state);
    fixture.apply(changes);
    let mut voter = fixture.elect((durable, state));
    let mut number = 0;
    for _ in 0..3 {
        let start = voter.group.log().start().end.place;
        while voter.group.log().start().end.place == start {
            for _ in 0..100 {
                number += 1;
                voter.group.propose(random_write(number, &mut rng));
            }
            fixture.flush(&mut voter);
        }
        voter.group.propose(random_write(number + 1, &mut rng));
        number += 1;
        fixture.flush(&mut voter);
        let keys = voter.state.rows();
        let loaded = fixture.load();
        voter = fixture.elect(loaded);
        assert_eq!(voter.state.rows(), keys);
    }
}

#[test]
fn damaged_snapshot_is_not_taken_for_an_empty_one() {
    let is_valid = |bytes: &[u8]| Voter::decode_snapshot(Revision::new(0, 9), bytes).is_some();
    assert!(is_valid(&[0]), "no rows");
    for bytes in [&[][..], &[1], &[1, 1, 99, 0]] {
        assert!(!is_valid(bytes), "{bytes:?}");
    }
}
