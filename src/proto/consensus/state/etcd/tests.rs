//! Tests of what a comparison with etcd cannot show: limits, stored rows, the raise, and the
//! leases of roundel's own API.

use bytes::Bytes;

use roundel_base::item::{Key, Value};
use roundel_base::strong::capacity::Limit;
use roundel_base::strong::etcd::{
    DeleteRange, EtcdCall, EtcdError, EtcdResult, EventQuery, KeyRange, KeyValue, LeaseId, Op,
    OpResult, Put, PutLease, Range, Txn, strong_key,
};
use roundel_base::strong::request::{Answer, LeaseBinding, Request, Revision, Step, Transaction};

use super::super::State;

fn key(name: &str) -> Key {
    strong_key(name.as_bytes()).unwrap()
}

fn put(name: &str, bytes: usize, lease: PutLease) -> Op {
    Op::Put(Put {
        key: key(name),
        value: Some(Value::Binary(vec![7; bytes].into())),
        lease,
        prev_kv: false,
    })
}

fn delete(keys: KeyRange, prev_kv: bool) -> Op {
    Op::DeleteRange(DeleteRange { keys, prev_kv })
}

fn range(keys: KeyRange, revision: Revision) -> Op {
    Op::Range(Box::new(Range {
        keys,
        revision: revision.0 as i64,
        ..Range::default()
    }))
}

fn txn(success: Vec<Op>) -> Txn {
    Txn {
        success,
        ..Txn::default()
    }
}

fn run(state: &mut State, request: Request) -> Answer {
    state.skip_entry(Revision(state.revision().0 + 1));
    state.execute(request)
}

fn call(state: &mut State, call: EtcdCall) -> Result<EtcdResult, EtcdError> {
    match run(state, Request::Etcd(call)) {
        Answer::Etcd(_, result) => result,
        other => panic!("{other:?}"),
    }
}

fn write(state: &mut State, ops: Vec<Op>) -> Result<EtcdResult, EtcdError> {
    call(state, EtcdCall::Txn(txn(ops)))
}

fn own_put(state: &mut State, key: Key, binding: LeaseBinding) -> Answer {
    let then = vec![Step::Put(key, Value::Binary(Bytes::new()), binding)];
    let transaction = Transaction {
        then,
        ..Transaction::default()
    };
    run(state, Request::Transact(transaction))
}

fn raised() -> State {
    let mut state = State::new(Revision::new(1, 0));
    run(&mut state, Request::Raise);
    state
}

fn read_at(state: &State, revision: Revision) -> Result<Vec<KeyValue>, EtcdError> {
    match state.read_txn(&Txn::of(range(KeyRange::all(), revision)))? {
        EtcdResult::Txn(mut results) => match results.pop() {
            Some(OpResult::Range { kvs, .. }) => Ok(kvs),
            other => panic!("{other:?}"),
        },
        other => panic!("{other:?}"),
    }
}

fn read(state: &State) -> Vec<KeyValue> {
    read_at(state, Revision(0)).unwrap()
}

fn events_from(start: Revision) -> EventQuery {
    EventQuery {
        keys: KeyRange::all(),
        start,
        prev_kv: true,
        wait: Default::default(),
    }
}

#[test]
fn versions_count_from_the_raise_and_earlier_rows_keep_the_released_layout() {
    let mut state = State::new(Revision::new(1, 0));
    own_put(&mut state, key("a"), LeaseBinding::Free);
    own_put(&mut state, key("a"), LeaseBinding::Free);
    let second = state.revision();
    let released = (Value::Binary(Bytes::new()), second, None::<Revision>);
    let rows: Vec<Bytes> = state.rows().into_iter().map(|(_, row)| row).collect();
    assert_eq!(rows, [postcard::to_vec(&released).unwrap()]);

    run(&mut state, Request::Raise);
    own_put(&mut state, key("a"), LeaseBinding::Free);
    let kv = &read(&state)[0];
    assert_eq!((kv.create_revision, kv.version), (second, 2));
}

#[test]
fn stored_rows_restore_versions_and_grants() {
    let mut state = raised();
    for id in [-5, 9] {
        let id = Some(LeaseId(id));
        call(&mut state, EtcdCall::Grant { id, ttl_s: 900 }).unwrap();
    }
    for _ in 0..3 {
        write(&mut state, vec![put("a", 1, PutLease::Attach(LeaseId(-5)))]).unwrap();
    }
    let changed = state.take_rows().into_iter();
    let changed: Vec<_> = changed.map(|(name, row)| (name, row.unwrap())).collect();
    for rows in [changed, state.rows()] {
        let mut loaded = State::load(state.revision(), rows).unwrap();
        loaded.check_invariants();
        assert!(loaded.is_raised());
        assert_eq!(read(&loaded), read(&state));
        assert_eq!(loaded.lease_ids(), [LeaseId(-5), LeaseId(9)]);
        let next = Revision(state.revision().0 + 1);
        let lost = loaded.events(&events_from(state.revision()));
        assert_eq!(lost, Err(EtcdError::Compacted(next)));
        call(&mut loaded, EtcdCall::Revoke(LeaseId(-5))).unwrap();
        assert_eq!(read(&loaded), []);
    }
}

#[test]
fn ttl_key_is_refreshed_when_all_leases_are_in_use_once_the_ring_is_raised() {
    let mut state = State::new(Revision::new(1, 0));
    let with_ttl = LeaseBinding::Granted(60);
    for number in 0..Limit::Leases.max() {
        own_put(&mut state, key(&number.to_string()), with_ttl);
    }
    assert_eq!(own_put(&mut state, key("7"), with_ttl), Answer::Full);
    run(&mut state, Request::Raise);
    let refreshed = own_put(&mut state, key("7"), with_ttl);
    assert!(matches!(refreshed, Answer::Done { .. }), "{refreshed:?}");
    assert_eq!(state.usage().leases, Limit::Leases.max());
    assert_eq!(own_put(&mut state, key("new"), with_ttl), Answer::Full);
    let grant = EtcdCall::Grant { id: None, ttl_s: 5 };
    assert_eq!(
        call(&mut state, grant),
        Err(EtcdError::NoRoom(Limit::Leases))
    );
}

#[test]
fn failed_transaction_writes_nothing() {
    let mut state = raised();
    for number in 0..15 {
        let large = put(&format!("large{number}"), 512 * 1_024, PutLease::None);
        write(&mut state, vec![large]).unwrap();
    }
    let before = state.rows();
    let small = || put("a", 1, PutLease::None);
    let cases = [
        (
            put("b", 512 * 1_024 - 1, PutLease::None),
            EtcdError::NoRoom(Limit::Bytes),
        ),
        (
            put("b", 1, PutLease::Attach(LeaseId(3))),
            EtcdError::LeaseNotFound,
        ),
        (put("b", 1, PutLease::Keep), EtcdError::KeyNotFound),
        (
            range(KeyRange::all(), Revision(0)),
            EtcdError::ReplyTooLarge(512 * 1_024),
        ),
        (
            range(KeyRange::single("b"), state.revision()),
            EtcdError::PastReadInWrite,
        ),
    ];
    for (failing, error) in cases {
        assert_eq!(write(&mut state, vec![small(), failing]), Err(error));
        assert_eq!(state.rows(), before);
    }
    let largest = delete(KeyRange::single("large0"), true);
    write(&mut state, vec![largest]).expect("a reply has room for one key");
}

#[test]
fn work_of_a_transaction_is_bounded() {
    let mut state = raised();
    for number in 0..2_000 {
        own_put(&mut state, key(&number.to_string()), LeaseBinding::Free);
    }
    let count = Op::Range(Box::new(Range {
        keys: KeyRange::all(),
        count_only: true,
        ..Range::default()
    }));
    assert!(state.read_txn(&txn(vec![count.clone(); 60])).is_ok());
    let many = state.read_txn(&txn(vec![count; 128]));
    assert_eq!(many, Err(EtcdError::TooManyKeys));
    let read = |times| state.read_txn(&txn(vec![range(KeyRange::all(), Revision(0)); times]));
    assert!(read(16).is_ok());
    assert_eq!(read(17), Err(EtcdError::TooManyKeys));
}

#[test]
fn history_drops_values_first_and_never_serves_part_of_a_revision() {
    let mut state = raised();
    let first = Revision(state.revision().0 + 1);
    assert!(state.events(&events_from(Revision(1))).is_ok());
    for _ in 0..23 {
        write(&mut state, vec![put("a", 500_000, PutLease::None)]).unwrap();
    }
    let Err(EtcdError::Compacted(oldest)) = state.events(&events_from(first)) else {
        panic!("more than 10 MiB of earlier values are kept");
    };
    assert_eq!(oldest.0, first.0 + 3);
    let page = state.events(&events_from(oldest)).unwrap();
    assert_eq!((page.events.len(), page.next.0), (1, oldest.0 + 1));
    assert_eq!(page.events[0].prev.as_ref().unwrap().version, 3);
    assert_eq!(
        read_at(&state, Revision(oldest.0 - 1)).unwrap()[0].version,
        3
    );
    assert_eq!(read_at(&state, first), Err(EtcdError::Compacted(oldest)));
    assert!(!state.changes("", Some(first), usize::MAX).whole);

    for number in 0..5_000 {
        own_put(&mut state, key(&number.to_string()), LeaseBinding::Free);
    }
    write(&mut state, vec![delete(KeyRange::all(), false)]).unwrap();
    let next = Revision(state.revision().0 + 1);
    let removals = state.events(&events_from(state.revision()));
    assert_eq!(removals, Err(EtcdError::Compacted(next)));
}

#[test]
fn end_of_a_ttl_key_does_not_disturb_the_other_steps() {
    let mut state = raised();
    own_put(&mut state, key("first"), LeaseBinding::Granted(60));
    let lease = PutLease::Attach(LeaseId(state.revision().0 as i64));
    write(
        &mut state,
        vec![put("kept", 1, lease), put("lost", 1, lease)],
    )
    .unwrap();
    let first = delete(KeyRange::single("first"), false);
    write(&mut state, vec![first, put("kept", 1, PutLease::None)]).unwrap();
    state.check_invariants();
    let kvs = read(&state);
    let left: Vec<_> = kvs.iter().map(|kv| (kv.key.as_str(), kv.version)).collect();
    assert_eq!(left, [("strong/kept", 2)]);
    assert_eq!(
        state.removed_at(state.revision()),
        [key("lost"), key("first")]
    );
}

#[test]
fn own_keys_and_their_leases_are_invisible() {
    let mut state = raised();
    own_put(
        &mut state,
        Key::own("strong/claim").unwrap(),
        LeaseBinding::Granted(60),
    );
    let lease = LeaseId(state.revision().0 as i64);
    own_put(&mut state, Key::new("strong/").unwrap(), LeaseBinding::Free);
    assert_eq!((read(&state), state.lease_ids()), (vec![], vec![]));
    assert_eq!(state.events(&events_from(Revision(1))).unwrap().events, []);
    assert_eq!(
        call(&mut state, EtcdCall::Revoke(lease)),
        Err(EtcdError::LeaseNotFound)
    );
    write(&mut state, vec![delete(KeyRange::all(), false)]).unwrap();
    assert_eq!(state.usage().keys, 2);
}

#[test]
fn deeply_nested_entry_is_refused_without_recursion() {
    // Each level is a transaction without comparisons whose only step is the next level.
    let mut entry = postcard::to_vec(&200_000u32).unwrap();
    entry.extend([3, 0, 1, 0].repeat(200_000));
    assert!(postcard::from_bytes::<Txn>(&entry).is_err());
    let shallow = [2, 3, 0, 1, 0, 3, 0, 0, 0];
    let nested = Txn::of(Op::Txn(Txn::default()));
    assert_eq!(postcard::from_bytes::<Txn>(&shallow), Ok(nested));
}
