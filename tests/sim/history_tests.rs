//! Tests of the linearizability checker, with hand-written valid and invalid histories.

use roundel_base::time::Time;

use crate::history::{
    HistoryEntry, KeyOp, Observed, Operation, StepResult, ValueId, check_linearizable,
};

fn entry(
    called: u64,
    answered: u64,
    op: Operation,
    unmet: Option<usize>,
    results: &[StepResult],
) -> HistoryEntry {
    let results = results.to_vec();
    HistoryEntry {
        called: Time(called),
        answered: Time(answered),
        op,
        observed: Some(Observed { unmet, results }),
    }
}

fn unanswered(called: u64, op: impl Into<Operation>) -> HistoryEntry {
    HistoryEntry {
        called: Time(called),
        answered: Time(u64::MAX),
        op: op.into(),
        observed: None,
    }
}

fn put(called: u64, answered: u64, value_id: ValueId) -> HistoryEntry {
    put_at(called, answered, 0, value_id)
}

fn put_at(called: u64, answered: u64, key: usize, value_id: ValueId) -> HistoryEntry {
    let op = KeyOp::Put(key, value_id).into();
    entry(called, answered, op, None, &[StepResult::Put])
}

fn get(called: u64, answered: u64, found: Option<ValueId>) -> HistoryEntry {
    get_at(called, answered, 0, found)
}

fn get_at(called: u64, answered: u64, key: usize, found: Option<ValueId>) -> HistoryEntry {
    let op = KeyOp::Get(key).into();
    entry(called, answered, op, None, &[StepResult::Found(found)])
}

/// A compare-and-swap. `from` is `None` to require a missing key.
fn swap_op(from: Option<ValueId>, to: ValueId) -> Operation {
    Operation {
        conditions: vec![(0, from)],
        ..KeyOp::Put(0, to).into()
    }
}

fn swap(called: u64, answered: u64, from: Option<ValueId>, to: ValueId) -> HistoryEntry {
    let op = swap_op(from, to);
    entry(called, answered, op, None, &[StepResult::Put])
}

fn unmet(called: u64, answered: u64, from: Option<ValueId>) -> HistoryEntry {
    let op = swap_op(from, 99);
    entry(called, answered, op, Some(0), &[])
}

fn remove(called: u64, answered: u64, existed: bool) -> HistoryEntry {
    let op = KeyOp::Remove(0).into();
    entry(called, answered, op, None, &[StepResult::Removed(existed)])
}

/// A transaction that puts a value under each key.
fn put_all_op(value_ids: [ValueId; 3]) -> Operation {
    let parts = value_ids.into_iter().enumerate();
    Operation {
        then: parts
            .map(|(key, value_id)| KeyOp::Put(key, value_id))
            .collect(),
        ..Operation::default()
    }
}

fn put_all(called: u64, answered: u64, value_ids: [ValueId; 3]) -> HistoryEntry {
    let op = put_all_op(value_ids);
    entry(called, answered, op, None, &[StepResult::Put; 3])
}

/// Reads each key in one transaction.
fn get_all(called: u64, answered: u64, found: [Option<ValueId>; 3]) -> HistoryEntry {
    let op = Operation {
        then: (0..3).map(KeyOp::Get).collect(),
        ..Operation::default()
    };
    entry(called, answered, op, None, &found.map(StepResult::Found))
}

/// A transaction that puts the second key if the first has the value `wanted`, and otherwise the
/// third.
fn choose_op(wanted: Option<ValueId>, to: ValueId) -> Operation {
    Operation {
        conditions: vec![(0, wanted)],
        then: vec![KeyOp::Put(1, to)],
        otherwise: vec![KeyOp::Put(2, to)],
    }
}

fn choose(
    called: u64,
    answered: u64,
    wanted: Option<ValueId>,
    to: ValueId,
    is_met: bool,
) -> HistoryEntry {
    let unmet = (!is_met).then_some(0);
    let op = choose_op(wanted, to);
    entry(called, answered, op, unmet, &[StepResult::Put])
}

#[test]
fn linearizable_histories_are_accepted() {
    for good in [
        vec![put(1, 2, 1), get(3, 4, Some(1))],
        // A read that is concurrent with a write may see either value.
        vec![
            put(1, 2, 1),
            put(3, 9, 2),
            get(4, 5, Some(1)),
            get(6, 7, Some(2)),
        ],
        // A write without a reply may take effect late, or never.
        vec![
            put(1, 2, 1),
            unanswered(3, KeyOp::Put(0, 2)),
            get(4, 5, Some(1)),
            get(8, 9, Some(2)),
        ],
        vec![
            put(1, 2, 1),
            unanswered(3, KeyOp::Put(0, 2)),
            get(4, 5, Some(1)),
            remove(6, 7, true),
        ],
        vec![
            swap(1, 2, None, 1),
            unmet(3, 4, None),
            swap(5, 6, Some(1), 2),
        ],
        vec![
            put(1, 9, 1),
            put(1, 9, 2),
            put(1, 9, 3),
            get(10, 11, Some(2)),
        ],
    ] {
        check_linearizable(&good).unwrap();
    }
}

#[test]
fn non_linearizable_histories_are_rejected() {
    let bad = [
        vec![put(1, 2, 1), get(3, 4, None)],
        vec![put(1, 2, 1), put(3, 4, 2), get(5, 6, Some(1))],
        vec![
            put(1, 2, 1),
            put(3, 9, 2),
            get(4, 5, Some(2)),
            get(6, 7, Some(1)),
        ],
        vec![get(1, 2, Some(1)), put(3, 4, 1)],
        vec![put(1, 2, 1), get(3, 4, Some(7))],
        vec![swap(1, 2, None, 1), swap(3, 4, None, 2)],
        vec![swap(1, 5, None, 1), swap(1, 5, None, 2)],
        vec![put(1, 2, 1), swap(3, 9, Some(1), 2), swap(3, 9, Some(1), 3)],
        vec![put(1, 2, 1), unmet(3, 4, Some(1))],
        vec![unmet(1, 2, None)],
        vec![remove(1, 2, true)],
        vec![put(1, 2, 1), remove(3, 4, false)],
        vec![put(1, 2, 1), remove(3, 9, true), remove(3, 9, true)],
        vec![put(1, 2, 1), remove(3, 4, true), get(5, 6, Some(1))],
        vec![unanswered(3, KeyOp::Put(0, 1)), get(1, 2, Some(1))],
        // Once a read has seen such a write, it has taken effect exactly once.
        vec![
            unanswered(1, KeyOp::Put(0, 1)),
            get(2, 3, Some(1)),
            get(4, 5, None),
        ],
        vec![
            unanswered(1, KeyOp::Put(0, 1)),
            get(2, 3, Some(1)),
            put(4, 5, 2),
            get(6, 7, Some(1)),
        ],
        vec![
            unanswered(1, KeyOp::Remove(0)),
            put(2, 3, 1),
            get(4, 5, None),
            get(6, 7, Some(1)),
        ],
        vec![unanswered(1, swap_op(Some(5), 6)), get(2, 3, Some(6))],
        vec![
            put(1, 4, 1),
            put(2, 5, 2),
            get(6, 7, Some(1)),
            get(8, 9, Some(2)),
        ],
    ];
    assert_eq!(bad.len(), 20);
    assert_rejected(&bad);
}

fn assert_rejected(bad: &[Vec<HistoryEntry>]) {
    for history in bad {
        assert!(check_linearizable(history).is_err(), "{history:?}");
    }
}

#[test]
fn linearizable_transactions_are_accepted() {
    let [one, two] = [[1, 2, 3], [4, 5, 6]].map(|value_ids: [ValueId; 3]| value_ids.map(Some));
    for good in [
        vec![put_all(1, 2, [1, 2, 3]), get_all(3, 4, one)],
        // A concurrent read sees all of the transaction or none of it.
        vec![
            put_all(1, 2, [1, 2, 3]),
            put_all(3, 9, [4, 5, 6]),
            get_all(4, 5, one),
            get_all(6, 7, two),
        ],
        // Reads of single keys happen at different moments.
        vec![
            put_all(1, 9, [1, 2, 3]),
            get_at(2, 3, 0, None),
            get_at(4, 5, 1, Some(2)),
        ],
        vec![
            put(1, 2, 1),
            choose(3, 4, Some(1), 2, true),
            choose(5, 6, Some(7), 3, false),
            get_all(7, 8, one),
        ],
        vec![
            unanswered(1, choose_op(None, 2)),
            get_all(2, 3, [None; 3]),
            get_all(4, 5, [None, Some(2), None]),
        ],
    ] {
        check_linearizable(&good).unwrap();
    }
}

#[test]
fn non_linearizable_transactions_are_rejected() {
    assert_rejected(&[
        // A read sees part of a transaction: after it,
        vec![
            put_all(1, 2, [1, 2, 3]),
            get_all(3, 4, [Some(1), Some(2), None]),
        ],
        // concurrently with it, or through consecutive reads of single keys.
        vec![
            put_all(1, 9, [1, 2, 3]),
            get_all(3, 4, [Some(1), None, None]),
        ],
        vec![
            put_all(1, 9, [1, 2, 3]),
            get_at(2, 3, 0, Some(1)),
            get_at(4, 5, 1, None),
        ],
        vec![
            put_at(1, 2, 0, 1),
            unanswered(3, put_all_op([4, 5, 6])),
            get_all(4, 5, [Some(1), Some(5), Some(6)]),
        ],
        // A read sees a mix of two transactions.
        vec![
            put_all(1, 9, [1, 2, 3]),
            put_all(1, 9, [4, 5, 6]),
            get_all(10, 11, [Some(1), Some(5), Some(3)]),
        ],
        // A false condition counts as met, or a true one as unmet.
        vec![put(1, 2, 1), choose(3, 4, Some(7), 2, true)],
        vec![put(1, 2, 1), choose(3, 4, Some(1), 2, false)],
        vec![
            put(1, 2, 1),
            choose(3, 9, Some(1), 2, true),
            put(3, 4, 5),
            get_all(5, 6, [Some(5), None, None]),
        ],
        // Both branches ran, or neither.
        vec![
            put(1, 2, 1),
            choose(3, 4, Some(1), 2, true),
            get_all(5, 6, [Some(1), Some(2), Some(2)]),
        ],
        vec![
            unanswered(1, choose_op(None, 2)),
            get_all(3, 4, [None, Some(2), Some(2)]),
        ],
        vec![choose(1, 2, None, 2, true), get_all(3, 4, [None; 3])],
    ]);
}

#[test]
fn operation_between_the_steps_of_a_transaction_is_rejected() {
    let both = Operation {
        then: vec![KeyOp::Get(0), KeyOp::Put(0, 1), KeyOp::Get(0)],
        ..Operation::default()
    };
    let between = |before, after| {
        let results = [
            StepResult::Found(before),
            StepResult::Put,
            StepResult::Found(after),
        ];
        entry(1, 9, both.clone(), None, &results)
    };
    assert_rejected(&[
        vec![between(None, Some(7)), put(1, 9, 7)],
        vec![between(None, None), remove(1, 9, true)],
        vec![between(Some(1), Some(1))],
        vec![
            put_all(1, 9, [1, 2, 3]),
            put_at(1, 9, 1, 7),
            get_all(2, 3, [Some(1), Some(7), None]),
        ],
    ]);
}
