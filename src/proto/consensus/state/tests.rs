//! Tests of the state machine, by example and against a simple model.

use std::collections::BTreeMap;

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::item::{Key, Value};
use roundel_base::member::ClusterId;
use roundel_base::rng::{Rng, RngExt, seeded};
use roundel_base::strong::LogPosition;
use roundel_base::strong::request::{
    Answer, Call, Condition, EpochPosition, LeaseBinding, MergeChunk, MergeConflict, Outcome,
    Request, Revision, Step, Transaction,
};

use super::{BYTES_MAX, State, Unreadable};

fn key(text: &str) -> Key {
    Key::new(text).expect("a key")
}

fn value(text: &str) -> Value {
    Value::Json(Bytes::copy_from_slice(text.as_bytes()))
}

fn put(name: &str, text: &str, binding: LeaseBinding) -> Step {
    Step::Put(key(name), value(text), binding)
}

fn done(revision: u64, results: Vec<Outcome>) -> Answer {
    Answer::Done {
        revision: Revision(revision),
        unmet: None,
        results,
    }
}

/// A state, and the board that sends it calls.
struct Client {
    state: State,
    number: u64,
}

impl Client {
    fn new() -> Self {
        Client {
            state: State::new(Revision(0)),
            number: 0,
        }
    }

    fn call(&self, request: Request) -> Call {
        Call {
            board: Id::ZERO,
            start: 1,
            number: self.number + 1,
            heard: self.number.saturating_sub(1),
            request,
        }
    }

    fn apply(&mut self, call: &Call) {
        let entry = postcard::to_vec(call).expect("a call");
        let revision = Revision(self.state.revision().0 + 1);
        self.state.apply(revision, &entry).expect("it is readable");
        self.state.check_invariants();
    }

    fn submit(&mut self, request: Request) -> Answer {
        let call = self.call(request);
        self.apply(&call);
        self.number += 1;
        self.state
            .answer(Id::ZERO, self.number)
            .expect("it ran")
            .clone()
    }

    fn run(&mut self, conditions: Vec<Condition>, then: Vec<Step>) -> Answer {
        self.submit(Request::Transact(Transaction {
            conditions,
            then,
            otherwise: vec![Step::Get(key("strong/a"))],
        }))
    }
}

#[test]
fn raise_counts_even_from_an_earlier_boot() {
    let mut client = Client::new();
    client.submit(Request::End(Vec::new()));
    let raise = client.call(Request::Raise);
    client.apply(&Call { start: 0, ..raise });
    assert!(client.state.is_raised());
}

#[test]
fn unmet_condition_reports_the_current_revision() {
    let mut client = Client::new();
    let is_new = Condition::Version(key("strong/a"), None);
    let first = client.run(
        vec![is_new.clone()],
        vec![put("strong/a", "1", LeaseBinding::Free)],
    );
    assert_eq!(first, done(1, vec![Outcome::Put]));
    let second = client.run(
        vec![is_new.clone()],
        vec![put("strong/a", "2", LeaseBinding::Free)],
    );
    let found = Outcome::Found(Some((value("1"), Revision(1))));
    assert_eq!(
        second,
        Answer::Done {
            revision: Revision(2),
            unmet: Some((is_new, Some(Revision(1)))),
            results: vec![found],
        }
    );
}

#[test]
fn call_committed_twice_is_applied_once() {
    let mut client = Client::new();
    let call = client.call(Request::Transact(Transaction {
        then: vec![put("strong/a", "1", LeaseBinding::Free)],
        ..Transaction::default()
    }));
    client.apply(&call);
    client.apply(&call);
    assert_eq!(
        client.state.get(&key("strong/a")),
        Some((&value("1"), Revision(1)))
    );
    // The same holds after the result was acknowledged, and after the board has restarted.
    client.number = 1;
    client.run(vec![], vec![Step::Remove(key("strong/a"))]);
    let mut later = client.call(Request::End(vec![]));
    (later.start, later.number, later.heard) = (2, 1, 0);
    client.apply(&later);
    client.apply(&call);
    assert_eq!(client.state.get(&key("strong/a")), None);
}

#[test]
fn removing_a_lock_ends_its_lease_and_attached_keys() {
    let mut client = Client::new();
    let lock = |holder| put("strong/lock/backup", holder, LeaseBinding::Granted(15));
    let is_free = Condition::Version(key("strong/lock/backup"), None);
    client.run(vec![is_free.clone()], vec![lock("1")]);
    let lease = Revision(1);
    assert_eq!(client.state.lease(lease), Some(15));
    client.run(
        vec![Condition::Held(lease)],
        vec![put("strong/a", "1", LeaseBinding::Lease(lease))],
    );
    // The holder may change the value without ending the lease.
    client.run(
        vec![],
        vec![put("strong/lock/backup", "2", LeaseBinding::Lease(lease))],
    );
    assert_eq!(client.state.lease(lease), Some(15));
    client.run(vec![], vec![Step::Remove(key("strong/lock/backup"))]);
    assert_eq!(client.state.lease(lease), None);
    assert_eq!(client.state.get(&key("strong/a")), None);
    // The next holder has a higher lease id, and the previous one can no longer write.
    assert_eq!(
        client.run(vec![is_free], vec![lock("3")]),
        done(5, vec![Outcome::Put])
    );
    let late = client.run(
        vec![Condition::Held(lease)],
        vec![put("strong/a", "1", LeaseBinding::Free)],
    );
    assert!(
        matches!(late, Answer::Done { unmet: Some(_), .. }),
        "{late:?}"
    );
    let late = client.run(
        vec![],
        vec![put("strong/a", "1", LeaseBinding::Lease(lease))],
    );
    assert_eq!(late, Answer::Over(lease));
    assert_eq!(
        client.submit(Request::End(vec![Revision(5), lease])),
        Answer::Ended(1)
    );
    assert_eq!(client.state.get(&key("strong/lock/backup")), None);
}

#[test]
fn full_state_refuses_puts_and_accepts_removes() {
    let mut client = Client::new();
    let large = "1".repeat(64 * 1_024);
    let mut count = 0;
    let last = loop {
        let name = format!("strong/{count}");
        match client.run(vec![], vec![put(&name, &large, LeaseBinding::Free)]) {
            Answer::Done { .. } => count += 1,
            other => break other,
        }
    };
    assert_eq!(last, Answer::Full);
    assert_eq!(count, BYTES_MAX / (large.len() + "strong/999".len()));
    let replaced = client.run(vec![], vec![put("strong/0", "2", LeaseBinding::Free)]);
    assert!(matches!(replaced, Answer::Done { .. }));
    client.run(vec![], vec![Step::Remove(key("strong/1"))]);
    let after = client.run(vec![], vec![put("strong/new", &large, LeaseBinding::Free)]);
    assert!(matches!(after, Answer::Done { .. }));
}

#[test]
fn entry_of_a_later_release_is_not_skipped() {
    let mut state = State::new(Revision(4));
    let call = Client::new().call(Request::End(Vec::new()));
    let mut longer = postcard::to_vec(&call).expect("a call");
    longer.push(1);
    for entry in [&[9; 80], &longer[..]] {
        assert_eq!(state.apply(Revision(5), entry), Err(Unreadable));
    }
    assert_eq!(state.revision(), Revision(4));
}

fn random_binding(rng: &mut Rng, revision: Revision) -> LeaseBinding {
    match rng.random_range(0..4) {
        0 => LeaseBinding::Granted(15),
        1 => LeaseBinding::Lease(Revision(rng.random_range(0..=revision.0))),
        _ => LeaseBinding::Free,
    }
}

fn random_step(rng: &mut Rng, revision: Revision) -> Step {
    let key = key(["strong/a", "strong/b", "strong/c/1", "strong/c/2"][rng.random_range(0..4)]);
    match rng.random_range(0..4) {
        0 => Step::Remove(key),
        1 => Step::Get(key),
        _ => {
            let text = rng.random::<u8>().to_string();
            Step::Put(key, value(&text), random_binding(rng, revision))
        }
    }
}

fn random_request(rng: &mut Rng, revision: Revision) -> Request {
    if rng.random_ratio(1, 8) {
        return Request::End(vec![Revision(rng.random_range(0..=revision.0))]);
    }
    let count = rng.random_range(1..5);
    let steps = (0..count).map(|_| random_step(rng, revision));
    Request::Transact(Transaction {
        then: steps.collect(),
        ..Transaction::default()
    })
}

/// Storage that is written occasionally, and a watcher that polls occasionally, both match the
/// state.
#[test]
fn stored_rows_and_watchers_match_the_state() {
    for seed in 0..200 {
        let mut rng = seeded([0; 32], seed);
        let mut client = Client::new();
        let mut stored = BTreeMap::new();
        let (mut mirror, mut next) = (BTreeMap::new(), None);
        for _ in 0..60 {
            let request = random_request(&mut rng, client.state.revision());
            client.submit(request);
            if rng.random_ratio(1, 6) {
                for (name, row) in client.state.take_rows() {
                    match row {
                        Some(row) => stored.insert(name, row),
                        None => stored.remove(&name),
                    };
                }
                let revision = client.state.revision();
                let loaded = State::load(revision, stored.clone()).expect("its own rows");
                loaded.check_invariants();
                assert_eq!(loaded.items, client.state.items, "seed {seed}");
                assert_eq!(loaded.leases, client.state.leases, "seed {seed}");
                assert_eq!(loaded.results, client.state.results, "seed {seed}");
                let copy = State::load(revision, client.state.rows()).expect("its own rows");
                assert_eq!(copy.rows(), loaded.rows(), "seed {seed}");
                // After a restart, a board sends its watchers all keys once.
                if rng.random() {
                    client.state = loaded;
                }
            }
            if rng.random_ratio(1, 6) {
                // A page of one key, or of all keys.
                let bytes_max = if rng.random() { 1 } else { 10_000 };
                let mut page = client.state.changes("strong/c/", next, bytes_max);
                if page.whole {
                    mirror.clear();
                }
                while !page.whole && page.since < client.state.revision() {
                    let more = client
                        .state
                        .changes("strong/c/", Some(page.since), bytes_max);
                    page.since = more.since;
                    page.items.extend(more.items);
                }
                while let Some(after) = page.next.take() {
                    let more = client.state.page("strong/c/", Some(&after), bytes_max);
                    page.next = more.next;
                    page.items.extend(more.items);
                }
                for (key, value, revision) in page.items {
                    match value {
                        Some(value) => mirror.insert(key, (value, revision)),
                        None => mirror.remove(&key),
                    };
                }
                next = Some(page.since);
                let items = client.state.items.iter();
                let below = items.filter(|(key, _)| key.as_str().starts_with("strong/c/"));
                let below =
                    below.map(|(key, item)| (key.clone(), (item.value.clone(), item.revision)));
                assert_eq!(mirror, below.collect(), "seed {seed}");
            }
        }
    }
}

/// Builds the chunk that a voter of a merged ring sends if its log has `index` entries.
fn merge_chunk(index: u64, part: (Option<&str>, Option<&str>), items: &[(&str, &str)]) -> Request {
    let end = LogPosition {
        place: index,
        ..LogPosition::default()
    };
    let items = items.iter().map(|(name, text)| (key(name), value(text)));
    Request::Inherit(MergeChunk {
        ring: ClusterId([1; 16]),
        end: EpochPosition { epoch: 1, end },
        after: part.0.map(key),
        until: part.1.map(key),
        items: items.collect(),
    })
}

const ALL: (Option<&str>, Option<&str>) = (None, None);

impl Client {
    /// Formats the keys as `NAME=VALUE`, after reloading the state from its rows.
    fn dump(&mut self) -> String {
        let loaded = State::load(self.state.revision(), self.state.rows());
        let loaded = loaded.expect("rows of ours");
        assert_eq!(loaded.merges, self.state.merges);
        let items = loaded.items.iter();
        let shown = items.map(|(key, item)| {
            let text = String::from_utf8_lossy(item.value.bytes()).into_owned();
            format!("{}={text}", key.as_str())
        });
        shown.collect::<Vec<_>>().join(" ")
    }
}

#[test]
fn later_log_of_a_merged_ring_wins_in_any_order() {
    let (old, new) = ([("a", "1"), ("b", "1")], [("a", "2"), ("c", "2")]);
    for is_old_first in [true, false] {
        let mut client = Client::new();
        let mut offers = [merge_chunk(5, ALL, &old), merge_chunk(7, ALL, &new)];
        if !is_old_first {
            offers.reverse();
        }
        for offer in offers.clone().into_iter().chain(offers) {
            assert_eq!(client.submit(offer), Answer::Inherited(Vec::new()));
        }
        assert_eq!(client.dump(), "a=2 c=2", "{is_old_first}");
    }
}

#[test]
fn client_writes_survive_a_repeated_import() {
    let mut client = Client::new();
    let old = [("a", "1"), ("b", "1"), ("c", "1")];
    client.run(vec![], vec![put("c", "own", LeaseBinding::Free)]);
    let kept = client.state.get(&key("c")).expect("it is there").1;
    let conflict = MergeConflict {
        key: key("c"),
        kept,
    };
    let answer = client.submit(merge_chunk(5, ALL, &old));
    assert_eq!(answer, Answer::Inherited(vec![conflict]));
    client.run(
        vec![],
        vec![Step::Remove(key("a")), put("b", "own", LeaseBinding::Free)],
    );
    client.run(vec![], vec![Step::Remove(key("c"))]);
    for index in [5, 4, 7] {
        let answer = client.submit(merge_chunk(index, ALL, &old));
        assert_eq!(answer, Answer::Inherited(Vec::new()));
        assert_eq!(client.dump(), "b=own", "{index}");
    }
}

#[test]
fn oversized_chunk_is_refused_whole_and_fits_later() {
    let mut client = Client::new();
    let large = "x".repeat(BYTES_MAX / 16);
    for number in 0..15 {
        client.run(
            vec![],
            vec![put(&format!("own{number}"), &large, LeaseBinding::Free)],
        );
    }
    let offer = merge_chunk(5, ALL, &[("a", &large), ("b", "1")]);
    assert_eq!(client.submit(offer.clone()), Answer::Full);
    assert_eq!(client.state.get(&key("b")), None);
    client.run(vec![], vec![Step::Remove(key("own0"))]);
    assert_eq!(client.submit(offer), Answer::Inherited(Vec::new()));
    assert!(client.state.get(&key("a")).is_some() && client.state.get(&key("b")).is_some());
}

#[test]
fn chunks_of_several_logs_give_the_latest_of_each_range() {
    let mut client = Client::new();
    // Only the first chunk of the later log arrives.
    client.submit(merge_chunk(7, (None, Some("b")), &[("a", "2"), ("b", "2")]));
    client.submit(merge_chunk(
        5,
        (None, Some("c")),
        &[("a", "1"), ("b", "1"), ("c", "1")],
    ));
    client.submit(merge_chunk(5, (Some("c"), None), &[("d", "1"), ("e", "1")]));
    assert_eq!(client.dump(), "a=2 b=2 c=1 d=1 e=1");
    client.submit(merge_chunk(6, (Some("b"), Some("d")), &[("d", "3")]));
    assert_eq!(client.dump(), "a=2 b=2 d=3 e=1");
    client.submit(merge_chunk(7, (Some("b"), None), &[("c", "2"), ("e", "2")]));
    assert_eq!(client.dump(), "a=2 b=2 c=2 e=2");
    let parts = &client.state.merges.rings[&ClusterId([1; 16])];
    assert_eq!(parts.count(), 1, "{parts:?}");
}

#[test]
fn only_the_latest_merged_rings_are_tracked() {
    let mut client = Client::new();
    for ring in 0..20 {
        let Request::Inherit(mut offer) = merge_chunk(5, ALL, &[("a", "1")]) else {
            panic!("an offer");
        };
        offer.ring = ClusterId([ring; 16]);
        client.submit(Request::Inherit(offer));
    }
    let merges = &client.state.merges;
    let rings: Vec<_> = merges.rings.keys().map(|ring| ring.0[0]).collect();
    assert_eq!(rings, (12..20).collect::<Vec<_>>());
    assert_eq!(merges.keys.len(), 8);
    assert_eq!(client.dump(), "a=1");
}
