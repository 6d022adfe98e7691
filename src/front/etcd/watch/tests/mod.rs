//! Scenarios for the watches of one board, against a fake leader.

mod fake;
mod model;

use std::time::Duration;

use bytes::Bytes;

use roundel_base::member::ClusterId;
use roundel_base::strong::request::Revision;
use roundel_service::quota::ETCD_WATCHES_MAX;

use self::fake::{Board, Client, header_revision, prefix, revisions};
use super::hub::RETRY_DELAY;
use super::stream::{PROGRESS_TICKS, TICK};
use super::window::WINDOW_BYTES_MAX;
use crate::wire::{Code, EventType, FilterType, RequestUnion, WatchCreateRequest};

const LARGE_BYTES: usize = 100_000;

fn from(start_revision: i64, letter: u8) -> WatchCreateRequest {
    WatchCreateRequest {
        start_revision,
        ..prefix(letter)
    }
}

/// Writes several times what the window keeps, while `reader` keeps the hub going.
fn overflow_window(board: &Board, reader: &mut Client, key: &str) -> Vec<i64> {
    let value = Bytes::from(vec![0; LARGE_BYTES]);
    let write = |_| {
        let revision = board.write(&[key], Some(&value));
        reader.read_all();
        assert!(board.hub.lock().window_bytes() < WINDOW_BYTES_MAX + 3 * LARGE_BYTES);
        revision
    };
    (0..30).map(write).collect()
}

#[test]
fn all_watchers_share_one_read_and_a_write_wakes_few_of_them() {
    let board = Board::new();
    let mut idle = board.client(false);
    assert_eq!(idle.read_all(), []);
    assert_eq!(board.state().shared_reads, (0, 0));
    drop(idle);

    let mut clients: Vec<Client> = (b'a'..=b'z').map(|it| board.watcher(it)).collect();
    assert_eq!(board.state().shared_reads, (1, 0));
    clients
        .iter_mut()
        .for_each(|it| assert_eq!(it.read(), None));
    let revision = board.put("m");
    assert_eq!(clients.iter().filter(|it| it.is_woken()).count(), 2);
    for (index, client) in clients.iter_mut().enumerate() {
        let expected = Vec::from_iter((index == 12).then_some(revision));
        assert_eq!(client.revisions(), expected);
    }
    assert_eq!(board.state().shared_reads, (2, 1));
    assert_eq!(board.state().own_reads, 0);
}

#[test]
fn creating_and_cancelling_watches_leaves_at_most_one_read_at_the_leader() {
    let board = Board::new();
    for _ in 0..20 {
        drop(board.watcher(b'a'));
    }
    assert_eq!(board.state().shared_reads, (1, 0));
    board.put("a");
    board.pass(Duration::from_secs(60));
    assert_eq!(board.client(false).read_all(), []);
    assert_eq!(board.state().shared_reads.0, 1);

    let mut client = board.watcher(b'a');
    let revision = board.put("a");
    assert_eq!(client.revisions(), [revision]);
}

#[test]
fn a_client_that_stalls_delays_nobody_and_then_reads_for_itself() {
    let board = Board::new();
    let (mut slow, mut quiet) = (board.watcher(b'a'), board.watcher(b'q'));
    let mut reader = board.watcher(b'a');
    let written = overflow_window(&board, &mut reader, "a");
    assert_eq!(quiet.revisions(), [0; 0]);
    assert_eq!(board.state().own_reads, 0);

    assert_eq!(slow.revisions(), written);
    let own_reads = board.state().own_reads;
    assert!(own_reads > 0);
    let revision = board.put("a");
    assert_eq!(slow.revisions(), [revision]);
    assert_eq!(board.state().own_reads, own_reads);
}

#[test]
fn the_shared_read_continues_when_the_streams_chosen_for_it_stall_or_end() {
    let board = Board::new();
    let mut clients: Vec<Client> = (0..5).map(|_| board.watcher(b'a')).collect();
    clients
        .iter_mut()
        .for_each(|it| assert_eq!(it.read(), None));
    let first = board.put("a");
    assert!(!clients[2].is_woken());
    board.pass(TICK);
    assert_eq!(clients[2].revisions(), [first]);

    let mut clients = [clients.remove(2), board.watcher(b'a'), board.watcher(b'a')];
    clients
        .iter_mut()
        .for_each(|it| assert_eq!(it.read(), None));
    let second = board.put("a");
    let [oldest, mut middle, newest] = clients;
    assert!(!middle.is_woken());
    drop((oldest, newest));
    assert_eq!(middle.revisions(), [second]);
}

#[test]
fn a_watch_that_the_history_has_passed_is_cancelled_as_compacted() {
    let board = Board::new();
    let (mut slow, mut reader) = (board.watcher(b'a'), board.watcher(b'a'));
    let written = overflow_window(&board, &mut reader, "a");
    board.change(|state| state.oldest = Revision(written[5].cast_unsigned()));
    let [response] = &slow.read_all()[..] else {
        panic!("not one response");
    };
    assert!(response.canceled && response.events.is_empty());
    assert_eq!(response.compact_revision, written[5]);

    assert!(!slow.create(from(written[5], b'a')).canceled);
    assert_eq!(slow.revisions(), written[5..]);
}

#[test]
fn when_the_shared_read_is_compacted_every_watch_learns_it() {
    let board = Board::new();
    let mut client = board.watcher(b'a');
    board.put("a");
    let last = board.put("a");
    board.change(|state| state.oldest = state.revision);
    let compacted: Vec<i64> = (client.read_all().iter().map(|it| it.compact_revision)).collect();
    assert_eq!(compacted, [last]);
}

#[test]
fn the_limit_of_watches_holds_and_clients_that_never_read_take_no_memory() {
    let board = Board::new();
    let mut stalled: Vec<Client> = (1..ETCD_WATCHES_MAX).map(|_| board.watcher(b'a')).collect();
    let mut reader = board.watcher(b'a');
    let refused = reader.create(prefix(b'b'));
    assert!(refused.canceled && refused.watch_id == -1);
    assert!(refused.cancel_reason.contains("too many watches"));

    overflow_window(&board, &mut reader, "a");
    assert_eq!(board.state().own_reads, 0);
    stalled.pop();
    assert!(!reader.create(prefix(b'b')).canceled);
    drop((stalled, reader));
    assert_eq!(board.hub.lock().window_bytes(), 0);
}

#[test]
fn a_large_revision_is_one_response_and_its_header_stops_before_the_next() {
    let board = Board::new();
    let mut client = board.watcher(b'a');
    let value = Bytes::from(vec![0; LARGE_BYTES]);
    let first = board.write(&["a1", "a2", "a3", "a4"], Some(&value));
    let second = board.put("a5");
    let responses = client.read_all();
    let events: Vec<_> = responses.iter().map(revisions).collect();
    assert_eq!(events, [vec![first; 4], vec![second]]);
    assert!((first..second).contains(&header_revision(&responses[0])));
}

#[test]
fn the_header_of_a_new_watch_lies_before_its_first_event() {
    let board = Board::new();
    let (old, current) = (board.put("a"), board.put("a"));
    let mut client = board.client(false);
    assert_eq!(header_revision(&client.create(prefix(b'a'))), current);
    let future = client.create(from(current + 3, b'a'));
    assert_eq!(header_revision(&future), current);
    assert_eq!(header_revision(&client.create(from(old, b'a'))), old - 1);
    assert_eq!(client.revisions(), [old, current]);

    let (early, late) = (board.put("a"), board.put("a"));
    let responses = client.read_all();
    let of = |id| responses.iter().filter(move |it| it.watch_id == id);
    assert!(of(0).flat_map(revisions).eq([early, late]));
    assert!(of(future.watch_id).flat_map(revisions).eq([late]));
}

#[test]
fn another_ring_or_epoch_cancels_every_watch_as_compacted() {
    let changes: [fn(&mut fake::State); 2] = [
        |state| (state.ring, state.revision) = (ClusterId([2; 16]), Revision::new(1, 3)),
        |state| state.revision = Revision::new(2, 3),
    ];
    for change in changes {
        let board = Board::new();
        let mut clients = [board.watcher(b'a'), board.watcher(b'b')];
        board.change(change);
        board.pass(Duration::from_secs(10));
        for client in &mut clients {
            let compacted = client.read_all().into_iter().map(|it| it.compact_revision);
            assert!(compacted.eq([board.revision()]));
        }
        clients[0].create(prefix(b'a'));
        let revision = board.put("a");
        assert_eq!(clients[0].revisions(), [revision]);
    }
}

#[test]
fn a_watch_that_resumes_in_a_later_epoch_is_cancelled_as_compacted() {
    let board = Board::new();
    let mut client = board.client(false);
    client.create(from(Revision::new(2, 3).0.cast_signed(), b'a'));
    assert_eq!(client.read().unwrap().compact_revision, board.revision());
}

#[test]
fn a_late_reply_of_the_former_ring_cancels_nothing() {
    let board = Board::new();
    let mut late = board.client(false);
    late.send(RequestUnion::CreateRequest(prefix(b'a')));
    assert_eq!(late.poll(), None);
    board.change(|state| state.ring = ClusterId([2; 16]));
    let mut early = board.watcher(b'a');
    assert!(late.read().unwrap().created);
    let revision = board.put("a");
    assert_eq!(early.revisions(), [revision]);
    assert_eq!(late.revisions(), [revision]);
}

#[test]
fn without_a_leader_only_streams_that_require_one_end() {
    let board = Board::new();
    let (mut patient, mut strict) = (board.watcher(b'a'), board.client(true));
    strict.create(prefix(b'a'));
    board.change(|state| state.has_leader = false);
    assert_eq!((patient.read_all(), strict.read_all()), (vec![], vec![]));
    assert_eq!(strict.error.unwrap().message, "etcdserver: no leader");
    patient.send(RequestUnion::CreateRequest(prefix(b'b')));
    assert_eq!(patient.read_all(), []);

    board.change(|state| state.has_leader = true);
    let revision = board.put("a");
    board.pass(RETRY_DELAY);
    assert_eq!(patient.revisions(), [revision]);
    let revision = board.put("b");
    assert_eq!(patient.revisions(), [revision]);
}

#[test]
fn a_stream_ends_with_its_token_whether_or_not_it_has_events() {
    let board = Board::new();
    let mut clients = [board.watcher(b'a'), board.watcher(b'b')];
    board.change(|state| state.is_token_valid = false);
    board.put("a");
    assert_eq!(clients[0].read_all(), []);
    board.pass(TICK);
    assert_eq!(clients[1].read_all(), []);
    for client in clients {
        assert_eq!(client.error.unwrap().code, Code::Unauthenticated);
    }
}

#[test]
fn events_wait_while_the_client_holds_too_much_memory() {
    let board = Board::new();
    let mut client = board.watcher(b'a');
    board.change(|state| state.has_room = false);
    let revision = board.put("a");
    assert_eq!(client.revisions(), [0; 0]);
    board.change(|state| state.has_room = true);
    board.pass(RETRY_DELAY);
    assert_eq!(client.revisions(), [revision]);
}

#[test]
fn progress_follows_all_events_and_names_the_current_revision() {
    let board = Board::new();
    let written: Vec<i64> = (0..20).map(|_| board.put("a")).collect();
    let mut client = board.watcher(b'b');
    client.create(from(written[0], b'a'));
    board.change(|state| state.revision.0 += 5);
    client.request_progress();
    let mut responses = client.read_all();
    let progress = responses.pop().unwrap();
    assert_eq!(progress.watch_id, -1);
    assert_eq!(header_revision(&progress), board.revision());
    assert!(responses.iter().flat_map(revisions).eq(written));

    client.create(from(board.revision() + 9, b'c'));
    client.request_progress();
    assert_eq!(client.read_all(), []);
}

#[test]
fn only_quiet_watches_that_want_it_are_notified_every_ten_minutes() {
    let board = Board::new();
    let mut client = board.watcher(b'a');
    let [_, quiet] = b"bc".map(|letter| {
        let request = WatchCreateRequest {
            progress_notify: true,
            ..prefix(letter)
        };
        client.create(request).watch_id
    });
    let revision = board.put("b");
    assert_eq!(client.revisions(), [revision]);
    let mut notified = Vec::new();
    for tick in 1..=PROGRESS_TICKS {
        board.pass(TICK);
        let responses = client.read_all().into_iter();
        notified.extend(responses.map(|it| (tick, it.watch_id, header_revision(&it))));
    }
    assert_eq!(notified, [(PROGRESS_TICKS, quiet, revision)]);
}

#[test]
fn each_watch_gets_its_own_filters_and_previous_values() {
    let board = Board::new();
    let mut client = board.watcher(b'a');
    client.create(WatchCreateRequest {
        filters: vec![FilterType::Noput.into()],
        prev_kv: true,
        ..prefix(b'a')
    });
    board.put("a");
    board.write(&["a"], None);
    let mut seen = Vec::new();
    for response in client.read_all() {
        let events = response.events.into_iter();
        let id = response.watch_id;
        seen.extend(events.map(|it| (id, it.r#type(), it.prev_kv.map(|prev| prev.value))));
    }
    seen.sort_by_key(|event| event.0);
    let expected = [
        (0, EventType::Put, None),
        (0, EventType::Delete, None),
        (1, EventType::Delete, Some("value".into())),
    ];
    assert_eq!(seen, expected);
}

#[test]
fn ids_are_unique_and_invalid_requests_leave_the_stream_open() {
    let board = Board::new();
    let mut client = board.client(false);
    let with_id = |watch_id| WatchCreateRequest {
        watch_id,
        ..prefix(b'a')
    };
    let ids = [1, 0, 0].map(|id| client.create(with_id(id)).watch_id);
    assert_eq!(ids, [1, 0, 2]);
    let empty = WatchCreateRequest {
        key: "z".into(),
        ..prefix(b'a')
    };
    for request in [with_id(2), with_id(-1), from(-5, b'a'), empty] {
        let response = client.create(request);
        assert!(response.canceled && response.watch_id == -1, "{response:?}");
    }
    for (id, responses) in [(0, 1), (2, 1), (2, 0)] {
        client.cancel(id);
        assert_eq!(client.read_all().len(), responses);
    }
    let revision = board.put("a");
    assert_eq!(client.revisions(), [revision]);
}
