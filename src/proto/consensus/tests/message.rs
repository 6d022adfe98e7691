//! Tests that send individual messages to one board.

use bytes::Bytes;

use roundel_base::id::Id;
use roundel_base::rng::seeded;
use roundel_base::strong::{Ballot, Command, Entry, LogId, LogPosition, Snapshot, Voter, Voters};
use roundel_wire::peer::strong::Consensus;

use crate::consensus::{DurableState, Election, Event, Group, Log, Write};

fn id(board: u8) -> Id {
    Id::from_bytes([board; Id::BYTES])
}

fn voter(board: u8) -> Voter {
    Voter {
        board: id(board),
        log: LogId([board; 8]),
    }
}

fn ballot(round: u64, board: u8) -> Ballot {
    Ballot {
        round,
        board: id(board),
    }
}

fn voters(before: &[u8], now: &[u8]) -> Command {
    let logs = |boards: &[u8]| boards.iter().map(|board| voter(*board)).collect();
    Command::Voters(Voters {
        before: logs(before),
        now: logs(now),
    })
}

fn entry(ballot: Ballot, command: Command) -> Entry {
    Entry { ballot, command }
}

/// Creates board 1 with a log, after its check-in.
fn board(election: Election, promised: Ballot, entries: Vec<Entry>) -> Group {
    let durable = DurableState {
        log: voter(1).log,
        promised,
        entries: Log::new(Snapshot::default(), entries),
    };
    let mut group = Group::new(id(1), election, durable, [], [], seeded([0; 32], 0));
    group.end_check_in();
    group
}

/// Completes all pending writes and returns them.
fn store(group: &mut Group) -> Vec<Write> {
    let mut writes = Vec::new();
    while let Some((ticket, batch)) = group.poll_store() {
        writes.extend(batch);
        group.handle_stored(ticket);
    }
    writes
}

fn sent(group: &mut Group) -> Vec<(Id, Consensus)> {
    std::iter::from_fn(|| group.poll_send())
        .map(|send| (send.to, send.message))
        .collect()
}

/// Makes board 1 campaign. It has the first of three entries. Board 2 has two more, the last of
/// which changes the voters.
fn campaign_against_a_better_log(election: Election, later: &[u8]) -> Group {
    let first = ballot(1, 2);
    let log = vec![entry(first, voters(&[], &[1, 2, 3]))];
    let mut group = board(election, first, log);
    group.campaign();
    store(&mut group);
    let tail = vec![
        entry(first, voters(&[], &[1, 2, 3])),
        entry(first, Command::Begin),
        entry(first, voters(&[1, 2, 3], later)),
    ];
    let end = LogPosition {
        ballot: first,
        place: 3,
    };
    group.handle(
        id(2),
        Consensus::Vote {
            ballot: ballot(2, 1),
            voter: voter(2),
            end,
            from: 0,
            tail,
        },
    );
    group
}

#[test]
fn founder_commits_alone_and_sends_nothing() {
    let mut rng = seeded([0; 32], 0);
    let durable = DurableState::founder(id(1), &mut rng);
    let mut group = Group::new(id(1), Election::Paxos, durable, [], [], rng);
    group.campaign();
    store(&mut group);
    assert!(group.is_leading());
    let index = group.propose(Bytes::from_static(b"a")).expect("it leads");
    assert!(group.commit_index() < index, "its card has not returned");
    store(&mut group);
    assert_eq!(group.commit_index(), index);
    assert!(group.read(7));
    assert_eq!(group.poll_event(), Some(Event::Read(7)));
    assert_eq!(sent(&mut group), []);
    assert_eq!(store(&mut group), [], "a read writes nothing");
}

#[test]
fn candidate_adopts_a_better_log_or_withdraws() {
    let group = campaign_against_a_better_log(Election::Paxos, &[1, 2]);
    assert!(group.is_leading());
    assert_eq!(
        group.log().end().place,
        4,
        "three entries, and that it begins"
    );
    let group = campaign_against_a_better_log(Election::Raft, &[1, 2]);
    assert!(!group.is_leading());
    assert_eq!(group.log().end().place, 1);
}

/// Boards 4 and 5 may have committed more than board 2 knows.
#[test]
fn candidate_needs_a_quorum_of_the_adopted_log() {
    let group = campaign_against_a_better_log(Election::Paxos, &[3, 4, 5]);
    assert!(!group.is_leading());
}

#[test]
fn leader_commits_older_entries_with_one_of_its_own() {
    let mut group = campaign_against_a_better_log(Election::Paxos, &[1, 2, 3]);
    store(&mut group);
    let appended = |index| Consensus::Appended {
        ballot: ballot(2, 1),
        voter: voter(2),
        matched: Some(index),
        hint: 0,
        round: 0,
    };
    group.handle(id(2), appended(3));
    assert_eq!(
        group.commit_index(),
        0,
        "another log can still displace what two boards have"
    );
    group.handle(id(2), appended(4));
    assert_eq!(group.commit_index(), 4);
}

#[test]
fn snapshot_replaces_a_diverged_log() {
    let (old, new) = (ballot(1, 1), ballot(2, 2));
    let mut log = vec![entry(old, voters(&[], &[1, 2, 3]))];
    log.extend((0..5).map(|_| entry(old, Command::Act(Bytes::from_static(b"lost")))));
    let mut group = board(Election::Paxos, old, log);
    let snapshot = Snapshot {
        end: LogPosition {
            ballot: new,
            place: 3,
        },
        voters: Voters::default(),
    };
    let state = Bytes::from_static(b"keys");
    group.handle(
        id(2),
        Consensus::Install {
            ballot: new,
            voter: voter(2),
            snapshot: snapshot.clone(),
            state: state.clone(),
            round: 1,
        },
    );
    assert_eq!(group.log().end(), snapshot.end);
    let writes = store(&mut group);
    assert_eq!(writes.last(), Some(&Write::Begin(snapshot, state)));
}

/// Builds messages that no correct voter sends.
fn invalid_messages(end: LogPosition) -> Vec<Consensus> {
    let (ballot, voter) = (end.ballot, voter(2));
    let far = LogPosition {
        ballot: self::ballot(u64::MAX, 9),
        place: u64::MAX,
    };
    let strange = vec![entry(far.ballot, Command::Begin)];
    let append = |ballot, before, entries| Consensus::Append {
        ballot,
        voter,
        kept: far,
        before,
        entries,
        decided: u64::MAX,
        round: u64::MAX,
    };
    let start = LogPosition {
        ballot,
        place: u64::MAX,
    };
    vec![
        Consensus::RequestVote {
            ballot: far.ballot,
            voter,
            end: far,
            decided: 0,
        },
        append(self::ballot(1, 3), end, vec![entry(ballot, Command::Begin)]),
        append(ballot, far, Vec::new()),
        append(ballot, end, strange.clone()),
        Consensus::Vote {
            ballot,
            voter,
            end: far,
            from: u64::MAX,
            tail: strange,
        },
        Consensus::Appended {
            ballot,
            voter,
            matched: Some(u64::MAX),
            hint: u64::MAX,
            round: u64::MAX,
        },
        Consensus::Install {
            ballot,
            voter,
            snapshot: Snapshot {
                end: start,
                voters: Voters::default(),
            },
            state: Bytes::new(),
            round: 0,
        },
    ]
}

#[test]
fn invalid_messages_change_nothing() {
    let first = ballot(1, 2);
    let log = vec![entry(first, voters(&[], &[1, 2, 3]))];
    let mut group = board(Election::Paxos, first, log);
    let before = group.log().clone();
    for message in invalid_messages(before.end()) {
        group.handle(id(2), message);
        store(&mut group);
        assert_eq!(group.log(), &before);
    }
    group.campaign();
    let request = sent(&mut group).pop().map(|(_, message)| message);
    let Some(Consensus::RequestVote { ballot, .. }) = request else {
        panic!("{request:?}");
    };
    assert_eq!(ballot, self::ballot(2, 1), "the next one");
}
