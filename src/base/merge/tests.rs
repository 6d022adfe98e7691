//! The laws of the join over generated histories, and the behaviour of each mutation.

use bytes::Bytes;
use proptest::prelude::*;

use super::*;
use crate::id::Id;
use crate::item::{Record, Value};
use crate::member::ClusterId;
use crate::store::Outcome;
use crate::version::{Stamp, Version};

/// A board with its own replica of one key.
#[derive(Clone)]
struct Replica {
    id: Id,
    writer: Writer,
    record: Option<Record>,
}

impl Replica {
    fn new(number: u8) -> Self {
        let id = Id::of(&[number]);
        let writer = Writer {
            board: BoardTag::new(&id, ClusterId([0; 16])),
            remembered: None,
            number_min: 0,
            is_complete: false,
        };
        Replica {
            id,
            writer,
            record: None,
        }
    }

    fn try_change(&mut self, mutation: Mutation, at: u64) -> Result<bool, MergeError> {
        mutation.check()?;
        self.writer.number_min = time(at).0;
        let applied = self
            .writer
            .apply(self.record.as_ref(), &mutation, time(at))?;
        self.record = applied.record;
        Ok(applied.is_changed)
    }

    fn change(&mut self, mutation: Mutation, at: u64) -> Record {
        self.try_change(mutation, at).unwrap();
        self.record.clone().unwrap()
    }

    fn receive(&mut self, record: &Record) {
        let joined = self.record.as_ref().map(|own| join(own, record));
        self.record = Some(joined.unwrap_or(record.clone()));
    }

    fn plain(&self, text: Option<&'static str>, at: u64) -> Record {
        Record {
            version: Version {
                stamp: time(at),
                node: self.id,
            },
            value: text.map(|text| Value::Json(text.into())),
        }
    }
}

fn time(ms: u64) -> Stamp {
    Stamp::new(ms, 0)
}

fn text(record: &Record) -> String {
    let value = record.value.clone().map(|it| shown(it, &record.version));
    value.map_or("removed".into(), |it| {
        String::from_utf8(it.bytes().to_vec()).unwrap()
    })
}

fn names(names: &[&str]) -> Vec<String> {
    names.iter().map(|name| name.to_string()).collect()
}

fn field(name: &str, json: &str) -> Mutation {
    Mutation::SetFields(vec![(name.into(), Bytes::from(json.to_owned()))])
}

fn lanes(record: &Record) -> usize {
    Merged::of(record).unwrap().lanes().count()
}

/// Runs steps of (board, action, argument), and returns every record that any board held.
fn history(kinds: &[Kind; 3], steps: &[(usize, u8, u8)]) -> Vec<Record> {
    let mut boards = [0, 1, 2].map(Replica::new);
    let mut all: Vec<Record> = vec![boards[0].plain(None, 0)];
    for (at, &(board, action, argument)) in (1..).zip(steps) {
        let (kind, board) = (kinds[board], &mut boards[board]);
        let name = (argument % 3).to_string();
        let mutation = match (action, kind) {
            (0..=4, Kind::Counter) => Some(Mutation::Count(i64::from(argument) - 100)),
            (0..=2, Kind::Set) => Some(Mutation::AddElements(vec![name])),
            (3..=4, Kind::Set) => Some(Mutation::RemoveElements(vec![name])),
            (0..=2, Kind::Map) => Some(field(&name, &at.to_string())),
            (3..=4, Kind::Map) => Some(Mutation::RemoveFields(vec![name])),
            _ => None,
        };
        match (mutation, action) {
            (Some(mutation), _) => drop(board.try_change(mutation, at)),
            (_, 5) => board.receive(&board.plain((argument < 64).then_some("1"), at)),
            (_, 6) => board.writer.remembered = None,
            // A board's own replica has all its changes.
            (_, 7) => board.writer.is_complete ^= true,
            _ => board.receive(&all[usize::from(argument) % all.len()]),
        }
        all.extend(board.record.clone());
    }
    all
}

fn histories() -> impl Strategy<Value = Vec<Record>> {
    let kind = || proptest::sample::select(&Kind::ALL[..]);
    let kinds = prop_oneof![3 => kind().prop_map(|it| [it; 3]), 1 => [kind(), kind(), kind()]];
    let steps = proptest::collection::vec((0..3usize, 0..12u8, any::<u8>()), 1..40);
    (kinds, steps).prop_map(|(kinds, steps)| history(&kinds, &steps))
}

proptest! {
    #[test]
    fn join_is_commutative_associative_and_idempotent(
        all in histories(),
        picks in proptest::collection::vec(any::<[prop::sample::Index; 3]>(), 20),
    ) {
        for pick in picks {
            let [a, b, c] = pick.map(|index| index.get(&all));
            prop_assert_eq!(join(a, b), join(b, a));
            prop_assert_eq!(join(&join(a, b), c), join(a, &join(b, c)));
            prop_assert_eq!(join(&join(a, b), b), join(a, b));
            if let Some(state) = Merged::of(a) {
                prop_assert_eq!(state.clone().join(state.clone()), state.clone());
                prop_assert_eq!(state.clone().validated(), Ok(state));
            }
        }
    }

    #[test]
    fn deltas_in_any_order_and_repeated_give_one_result(
        (all, shuffled) in histories().prop_flat_map(|all| {
            (Just(all.clone()), Just([all.clone(), all].concat()).prop_shuffle())
        }),
    ) {
        // Each actor's part travels as a delta of its own.
        let receive = |records: &[Record]| {
            let mut peer = Replica::new(9);
            for record in records {
                let deltas = match Merged::of(record) {
                    Some(Merged { since, parts }) => Vec::from_iter(parts.into_iter().map(|part| {
                        Mutation::Join(Merged { since, parts: vec![part] })
                    })),
                    None => vec![Mutation::Assign {
                        value: record.value.clone(),
                        stamp: record.version.stamp,
                    }],
                };
                for delta in deltas {
                    peer.change(delta, 1_000);
                }
            }
            peer.record.unwrap()
        };
        prop_assert_eq!(receive(&all), receive(&shuffled));
        let whole = all.iter().cloned().reduce(|a, b| join(&a, &b)).unwrap();
        prop_assert_eq!(text(&receive(&shuffled)), text(&whole));
    }

    #[test]
    fn counts_on_stale_records_count_once(
        steps in prop::collection::vec((0..3usize, any::<prop::sample::Index>(), 0..4u8), 1..50),
    ) {
        let mut boards = [0, 1, 2].map(Replica::new);
        let mut all = vec![boards[0].plain(None, 0)];
        for (bit, (board, base, mode)) in steps.iter().enumerate() {
            let board = &mut boards[*board];
            board.record = Some(base.get(&all).clone());
            board.writer.is_complete = *mode == 0;
            if *mode == 0 {
                all.iter().for_each(|record| board.receive(record));
            } else if *mode == 1 {
                board.writer.remembered = None;
            }
            all.push(board.change(Mutation::Count(1 << bit), bit as u64 + 1));
        }
        let whole = all.into_iter().reduce(|a, b| join(&a, &b)).unwrap();
        prop_assert_eq!(text(&whole), ((1u64 << steps.len()) - 1).to_string());
    }

    #[test]
    fn damaged_records_do_not_panic(all in histories(), at: prop::sample::Index, byte: u8) {
        for record in all.iter().filter(|it| kind_of(&it.version).is_some()) {
            let mut bytes = record.value.as_ref().unwrap().bytes().to_vec();
            *at.get_mut(&mut bytes) = byte;
            let value = Some(Value::Binary(bytes.into()));
            let mut board = Replica::new(0);
            board.record = Some(Record { value, ..record.clone() });
            for mutation in [Mutation::Count(1), Mutation::AddElements(names(&["a"]))] {
                let _ = board.clone().try_change(mutation, 100);
            }
            board.receive(all.last().unwrap());
            let joined = board.record.unwrap();
            let _ = joined.value.map(|value| shown(value, &joined.version));
        }
    }
}

#[test]
fn add_survives_a_removal_that_did_not_see_it() {
    let (mut a, mut b) = (Replica::new(0), Replica::new(1));
    b.receive(&a.change(Mutation::AddElements(names(&["y", "x", "x"])), 1));
    let added = a.change(Mutation::AddElements(names(&["x"])), 2);
    let removed = b.change(Mutation::RemoveElements(names(&["x", "y"])), 3);
    assert_eq!(text(&added), r#"["x","y"]"#);
    assert_eq!(text(&removed), "[]");
    assert_eq!(text(&join(&added, &removed)), r#"["x"]"#);
}

#[test]
fn latest_write_of_each_field_is_shown_with_its_exact_text() {
    let (mut a, mut b) = (Replica::new(0), Replica::new(1));
    a.change(field("both", "1"), 1);
    b.change(field("both", "2.50"), 2);
    let one = a.change(field("a\"\n", "{ }"), 3);
    let joined = join(&one, b.record.as_ref().unwrap());
    assert_eq!(text(&joined), r#"{"a\"\n":{ },"both":2.50}"#);
}

#[test]
fn remove_ends_the_value_that_existed_and_spares_a_later_one() {
    let (mut a, mut b) = (Replica::new(0), Replica::new(1));
    a.change(Mutation::Count(1), 1);
    let tombstone = b.plain(None, 2);
    let concurrent = a.change(Mutation::Count(2), 3);
    assert_eq!(join(&concurrent, &tombstone), tombstone);
    // This board has seen neither, as after the tombstone was collected.
    let later = b.change(Mutation::Count(4), 4);
    assert_eq!(text(&join(&join(&later, &concurrent), &tombstone)), "4");
}

#[test]
fn put_that_ends_a_later_change_is_stored_and_repeated() {
    let mut a = Replica::new(0);
    a.change(Mutation::Count(1), 1);
    let stored = a.change(Mutation::Count(1), 5);
    let (slow, late) = (a.plain(Some("0"), 3), a.plain(Some("0"), 6));
    let newer = Outcome::Newer(stored.version);
    assert_eq!(apply_to_stored(&stored, &slow), (Some(slow), newer));
    assert_eq!(
        apply_to_stored(&stored, &late),
        (Some(late), Outcome::Stored)
    );
}

#[test]
fn wrong_type_names_the_type_of_the_key() {
    let (mut a, mut b) = (Replica::new(0), Replica::new(1));
    a.change(Mutation::Count(1), 1);
    let error = a.try_change(field("f", "1"), 2).unwrap_err().to_string();
    assert!(
        error.contains("holds a counter (pncounter), not a map"),
        "{error}"
    );
    b.receive(&b.plain(Some("1"), 1));
    let error = b.try_change(Mutation::Count(1), 2).unwrap_err().to_string();
    assert!(error.contains("holds a plain value"), "{error}");
}

#[test]
fn greater_of_two_concurrent_types_is_shown() {
    let set = Replica::new(0).change(Mutation::AddElements(names(&["x"])), 1);
    let joined = join(&set, &Replica::new(1).change(Mutation::Count(1), 2));
    assert_eq!(kind_of(&joined.version), Some(Kind::Set));
    assert_eq!(text(&joined), r#"["x"]"#);
}

#[test]
fn counter_stays_in_range_and_may_count_back_into_it() {
    let (mut a, mut b) = (Replica::new(0), Replica::new(1));
    a.change(Mutation::Count(COUNT_MAX), 1);
    for by in [1, i64::MAX, i64::MIN] {
        assert_eq!(
            a.try_change(Mutation::Count(by), 2),
            Err(MergeError::OutOfRange)
        );
    }
    let other = b.change(Mutation::Count(COUNT_MAX), 3);
    let mut delta = Merged::of(&other).unwrap();
    assert_eq!(
        a.try_change(Mutation::Join(delta.clone()), 3),
        Err(MergeError::OutOfRange)
    );
    delta.parts[0].lanes[0].plus = i64::MAX as u64;
    assert_eq!(
        Replica::new(2).try_change(Mutation::Join(delta), 3),
        Err(MergeError::OutOfRange)
    );
    a.receive(&other);
    assert_eq!(
        text(&a.change(Mutation::Count(-1), 4)),
        (2 * COUNT_MAX - 1).to_string()
    );
    // The sums of a lane pass 2^64.
    for (at, by) in (5..5_005).zip([-COUNT_MAX, COUNT_MAX].into_iter().cycle()) {
        b.change(Mutation::Count(by), at);
    }
    assert_eq!(text(b.record.as_ref().unwrap()), COUNT_MAX.to_string());
}

#[test]
fn full_set_refuses_adds_and_accepts_removals_and_joins() {
    let fill = |number: u8| {
        let mut board = Replica::new(number);
        let add = |at: u64| Mutation::AddElements(vec![format!("{number}{at:01000}")]);
        let error = (1..100).find_map(|at| board.try_change(add(at), at).err());
        assert!(error.unwrap().to_string().contains("separate key"));
        board
    };
    let mut board = fill(0);
    board.receive(&fill(1).record.unwrap());
    let removal = Mutation::RemoveElements(vec![format!("1{:01000}", 1)]);
    assert_eq!(board.try_change(removal.clone(), 200), Ok(true));
    assert_eq!(board.try_change(removal, 201), Ok(false));
    assert!(text(&board.record.unwrap()).len() > RECORD_BYTES_MAX);
}

#[test]
fn escapes_count_towards_the_size() {
    let elements = (0..16).map(|at| format!("{at}{}", "\0".repeat(1_000)));
    let refused = Replica::new(0).try_change(Mutation::AddElements(elements.collect()), 1);
    assert!(matches!(refused, Err(MergeError::TooLarge { .. })));
}

#[test]
fn lanes_of_restarts_are_folded_by_a_complete_read() {
    let mut board = Replica::new(0);
    for at in 1..=3 {
        board.writer.remembered = None;
        assert_eq!(lanes(&board.change(Mutation::Count(1), at)), at as usize);
    }
    assert_eq!(lanes(&board.change(Mutation::Count(1), 4)), 3);
    let before = board.record.clone().unwrap();
    assert_eq!(board.writer.lanes_after_change(&before), 3);
    board.writer.is_complete = true;
    let folded = board.change(Mutation::Count(1), 5);
    assert_eq!((lanes(&folded), text(&folded)), (1, "5".into()));
    assert_eq!(join(&before, &folded), folded);
    assert_eq!(board.writer.lanes_after_change(&folded), 1);
}

#[test]
fn replace_restores_a_value_and_ends_the_previous_one() {
    let contents = [
        "-7",
        r#"["a","b"]"#,
        r#"{"a":1.0,"b":null}"#,
        "0",
        "[]",
        "{}",
    ];
    for (kind, json) in Kind::ALL.into_iter().cycle().zip(contents) {
        let old = Replica::new(1).change(field("old", "1"), 1);
        let replace = |json: &'static str| Mutation::Replace {
            kind,
            json: json.into(),
        };
        let mut board = Replica::new(0);
        board.change(replace(json), 2);
        let joined = join(&old, &board.change(replace(json), 3));
        assert_eq!(
            (kind_of(&joined.version), &*text(&joined)),
            (Some(kind), json)
        );
        assert_eq!(replace("1.5").check(), Err(MergeError::WrongShape(kind)));
    }
}

#[test]
fn restamped_record_does_not_count_twice_with_its_original() {
    let original = Replica::new(0).change(Mutation::Count(3), 9_000);
    let moved = restamped(original.clone(), time(10), &|stamp| stamp > time(100));
    assert_eq!(moved.version.stamp, time(10));
    assert_eq!(text(&join(&moved, &original)), "3");
    let tombstone = Replica::new(1).plain(None, 11);
    assert_eq!(join(&moved, &tombstone), tombstone);
}

#[test]
fn overlapping_foreign_lanes_are_refused() {
    let delta = |ranges: &[(u64, u64)]| {
        let lane = |&(from, to): &(u64, u64)| Lane {
            from,
            to,
            plus: 1,
            minus: 0,
            born: time(1),
            last: time(1),
        };
        let part = |range| Part {
            kind: Kind::Counter,
            actor: Actor::named("peer"),
            lanes: vec![lane(range)],
            entries: Vec::new(),
        };
        Mutation::Join(Merged {
            since: Stamp(0),
            parts: ranges.iter().map(part).collect(),
        })
    };
    let mut board = Replica::new(0);
    let stored = board.change(delta(&[(6, 9), (1, 5)]), 2);
    for bad in [
        &[(20, 25), (25, 30)][..],
        &[(3, 7)],
        &[(12, 11)],
        &[(10, u64::MAX)],
    ] {
        let refused = board.try_change(delta(bad), 3);
        assert!(
            matches!(refused, Err(MergeError::InvalidDelta(_))),
            "{bad:?}"
        );
    }
    assert_eq!(board.record, Some(stored));
}

/// Stores hold this encoding, so it must never change.
#[test]
fn stored_form_is_stable() {
    let record = Replica::new(0).change(field("f", "1"), 1);
    let bytes = record.value.as_ref().unwrap().bytes();
    let hex: String = bytes.iter().map(|byte| format!("{byte:02x}")).collect();
    let encoded = "0001026e340b9cff0bf6e8e67bccf0f4736492018080048080040000808004808004\
                   018080040166018080040131";
    let version =
        "0000000000010000-ff6d65726765026e340b9cff00000000000100003f645b7ebe65ac2624009d92";
    assert_eq!((&*hex, &*record.version.to_string()), (encoded, version));
}
